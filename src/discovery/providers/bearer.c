/* Obtains bearer tokens and stores them, with their expiry time, in the refresh cache. */
#include "discovery/providers/bearer.h"

#include "base/num.h"
#include "io/auth/oauth.h"

#define FILE_BYTES_MAX (1u << 20)

const struct http_client_config bearer_http = { .follow_redirects = true,
                                                .proxy = { .proxy_from_environment = true } };

/* Returns true if no valid token is cached. Otherwise adds the token to this refresh's list
 * requests. */
static bool token_needed(struct refresh *r)
{
    int64_t until = 0;
    struct str authorization = refresh_cache_get(r, STR("authorization"));
    if (!num_parse_i64(refresh_cache_get(r, STR("authorized until")), 10, &until) ||
        wire_time_to_ms(r->m->wall) >= until)
        return true;
    pagination_add_header(r, "Authorization", arena_str(r->arena, authorization));
    return false;
}

static enum refresh_next request_token(struct refresh *r, bearer_request *request, struct err *err)
{
    struct token_request q = { 0 };
    if (!request(r, &q, err))
        return REFRESH_FAILED;
    struct sd_request *a = refresh_get(r, q.url);
    a->http = &bearer_http;
    if (q.more.name.n)
        sd_request_add_header(a, q.more.name.p, q.more.value);
    if (q.form.n)
        sd_request_set_post(a, "application/x-www-form-urlencoded", q.form);
    return REFRESH_PENDING;
}

/* Parses the token response, caches the token and adds it to this refresh's list requests. */
static bool store_token(struct refresh *r, struct err *err)
{
    const struct sd_response *a = &r->completed[0]->response;
    struct oauth_token token;
    if (!a->arrived)
        return err_copy(err, &a->err);
    if (!oauth_parse(r->arena, a->status, sd_response_header(a, STR("Content-Type")),
                     buf_view(&a->body), &token, err))
        return false;

    int64_t now = wire_time_to_ms(r->m->wall), left = token.lifetime_ms - OAUTH_EXPIRY_DELTA_MS;
    int64_t until = left < INT64_MAX / 2 ? now + left : INT64_MAX;
    refresh_cache_set(r, STR("authorization"), token.authorization);
    refresh_cache_set(r, STR("authorized until"), arena_printf(r->arena, "%lld", (long long)until));
    pagination_add_header(r, "Authorization", token.authorization);
    return true;
}

enum refresh_next bearer_refresh(struct refresh *r, bearer_request *request,
                                 enum refresh_next (*step)(struct refresh *r, struct err *err),
                                 struct err *err)
{
    if (r->round == 0 && token_needed(r))
        return request_token(r, request, err);
    if (!r->lists && !store_token(r, err))
        return REFRESH_FAILED;

    enum refresh_next next = step(r, err);
    for (size_t i = 0; next == REFRESH_FAILED && i < r->completed_count; i++)
        if (r->completed[i]->response.status == 401)
            refresh_cache_set(r, STR("authorized until"), STR("0"));
    return next;
}

struct str bearer_environment(void *context, const char *name)
{
    const struct refresh *r = context;
    return mechanism_getenv(r->m->env, name);
}

bool bearer_file(void *context, struct str path, struct str *text, struct err *err)
{
    const struct refresh *r = context;
    return mechanism_read_file(r->m->env, r->arena, path, FILE_BYTES_MAX, text, err);
}

struct token_env bearer_token_env(struct refresh *r)
{
    return (
        struct token_env){ r->arena, r->m->wall, STR_EMPTY, r, bearer_environment, bearer_file };
}
