#include "discovery/providers/bearer.h"

#include "base/num.h"
#include "io/auth/oauth.h"

#define FILE_BYTES_MAX (1u << 20)

const struct http_client_config bearer_http = { .follow_redirects = true,
                                                .proxy = { .proxy_from_environment = true } };

/* If there is a token, the look's lists carry it. */
static bool token_needed(struct refresh *r)
{
    int64_t until = 0;
    struct str authorization = refresh_kept(r, STR("authorization"));
    if (!num_parse_i64(refresh_kept(r, STR("authorized until")), 10, &until) ||
        wire_time_to_ms(r->m->wall) >= until)
        return true;
    lists_header(r, "Authorization", arena_str(r->arena, authorization));
    return false;
}

static enum refresh_next ask_token(struct refresh *r, bearer_request *request, struct err *err)
{
    struct token_request q = { 0 };
    if (!request(r, &q, err))
        return REFRESH_FAILED;
    struct ask *a = refresh_get(r, q.url);
    a->http = &bearer_http;
    if (q.more.name.n)
        ask_header(a, q.more.name.p, q.more.value);
    if (q.form.n)
        ask_post(a, "application/x-www-form-urlencoded", q.form);
    return REFRESH_ASK;
}

static bool take_token(struct refresh *r, struct err *err)
{
    const struct answer *a = &r->answers[0]->answer;
    struct oauth_token token;
    if (!a->arrived)
        return err_copy(err, &a->err);
    if (!oauth_parse(r->arena, a->status, answer_header(a, STR("Content-Type")), buf_view(&a->body),
                     &token, err))
        return false;
    int64_t now = wire_time_to_ms(r->m->wall), left = token.lifetime_ms - OAUTH_EXPIRY_DELTA_MS;
    int64_t until = left < INT64_MAX / 2 ? now + left : INT64_MAX;
    refresh_keep(r, STR("authorization"), token.authorization);
    refresh_keep(r, STR("authorized until"), arena_printf(r->arena, "%lld", (long long)until));
    lists_header(r, "Authorization", token.authorization);
    return true;
}

enum refresh_next bearer_refresh(struct refresh *r, bearer_request *request,
                                 enum refresh_next (*look)(struct refresh *r, struct err *err),
                                 struct err *err)
{
    if (r->round == 0 && token_needed(r))
        return ask_token(r, request, err);
    if (!r->lists && !take_token(r, err))
        return REFRESH_FAILED;
    enum refresh_next next = look(r, err);
    for (size_t i = 0; next == REFRESH_FAILED && i < r->answers_count; i++)
        if (r->answers[i]->answer.status == 401)
            refresh_keep(r, STR("authorized until"), STR("0"));
    return next;
}

struct str bearer_environment(void *look, const char *name)
{
    const struct refresh *r = look;
    return world_env(r->m->world, name);
}

bool bearer_file(void *look, struct str path, struct str *text, struct err *err)
{
    const struct refresh *r = look;
    return world_read(r->m->world, r->arena, path, FILE_BYTES_MAX, text, err);
}

struct token_world bearer_world(struct refresh *r)
{
    return (
        struct token_world){ r->arena, r->m->wall, STR_EMPTY, r, bearer_environment, bearer_file };
}
