/* Implements the parts that all mechanisms share: requests, response checks and the map of target
 * groups. */
#include "discovery/mechanism.h"

#include "base/mem.h"
#include "discovery/refresh.h"

/* ---- Requests ---- */

struct sd_request *mechanism_request(struct mechanism *m, enum sd_request_kind kind, struct str url)
{
    struct sd_request *a = MEM_NEW(struct sd_request);
    arena_init(&a->arena, ARENA_NO_LIMIT);
    a->kind = kind;
    a->url = arena_str(&a->arena, url);
    a->method = STR("GET");
    a->http = &m->config->http;
    a->next = m->requests;
    m->requests = a;
    return a;
}

void sd_request_add_header(struct sd_request *a, const char *name, struct str value)
{
    ARENA_RESERVE(&a->arena, a->headers, a->headers_capacity, a->headers_count + 1);
    a->headers[a->headers_count++] =
        (struct http_header){ str_c(name), arena_str(&a->arena, value) };
}

void sd_request_set_post(struct sd_request *a, const char *content_type, struct str body)
{
    a->method = STR("POST");
    a->body = body;
    sd_request_add_header(a, "Content-Type", str_c(content_type));
}

void sd_request_free(struct sd_request *a)
{
    if (!a)
        return;
    buf_deinit(&a->response.body);
    arena_deinit(&a->arena);
    mem_free(a);
}

static void free_requests(struct sd_request **first)
{
    for (struct sd_request *a; (a = *first) != NULL;) {
        *first = a->next;
        sd_request_free(a);
    }
}

void mechanism_cancel_request(struct mechanism *m, struct sd_request *a)
{
    for (struct sd_request **at = &m->requests; *at; at = &(*at)->next)
        if (*at == a) { /* The I/O driver has not started this request, so it can be freed now. */
            *at = a->next;
            sd_request_free(a);
            return;
        }

    a->next = m->dropped;
    m->dropped = a;
}

struct str sd_response_header(const struct sd_response *r, struct str name)
{
    return http_header_get(r->headers, r->headers_count, name);
}

bool sd_response_check(const struct sd_response *r, struct err *err)
{
    if (!r->arrived)
        return err_copy(err, &r->err);
    return r->status == 200 || err_set(err, ERR_UNAVAILABLE, "server returned HTTP status %d %.*s",
                                       r->status, STR_ARG(http_status_text(r->status)));
}

bool sd_response_check_json(const struct sd_response *r, struct err *err)
{
    struct str type = str_trim(sd_response_header(r, STR("Content-Type"))),
               rest = str_from(type, 16);
    bool json = str_eq_nocase(str_sub(type, 0, 16), STR("application/json"));
    if (json && rest.n && rest.p[0] == ';') {
        rest = str_trim(str_from(rest, 1));
        json = str_eq_nocase(rest, STR("charset=utf-8")) ||
               str_eq_nocase(rest, STR("charset=\"utf-8\""));
    } else {
        json = json && rest.n == 0;
    }

    return json || err_set(err, ERR_INVALID, "unsupported content type %s", bind_quote(type).text);
}

/* ---- Lifecycle ---- */
struct mechanism *mechanism_new(const struct discovery_kind *kind,
                                const struct provider_config *config,
                                const struct mechanism_env *env, struct str consumer)
{
    const struct mechanism_type *type = kind->refresh ? &refresh_mechanism : kind->mechanism;
    struct mechanism *m = mem_alloc(type->size);
    m->type = type;
    m->kind = kind;
    m->config = config;
    m->env = env;
    m->consumer = (struct str){ mem_dup(consumer.p, consumer.n), consumer.n };
    m->wake = MONO_NEVER;
    rng_seed(&m->rng, env->seed ^ str_hash(consumer, config->line));
    return m;
}

void mechanism_stop(struct mechanism *m)
{
    if (m->type->stop)
        m->type->stop(m);
}

void mechanism_free(struct mechanism *m)
{
    if (!m)
        return;
    free_requests(&m->requests);
    free_requests(&m->dropped);

    const struct target_group *g;
    for (size_t i = 0; (g = map_next(&m->groups, &i)) != NULL;)
        target_group_release(g);
    map_deinit(&m->groups);

    mem_free((void *)(uintptr_t)m->consumer.p);
    mem_free(m);
}

/* ---- Sharing ---- */

void mechanism_affect(struct mechanism *m, struct mechanism *other)
{
    if (other == m || other->is_affected)
        return;

    other->now = m->now;
    other->wall = m->wall;
    other->is_affected = true;
    other->next_affected = m->affected;
    m->affected = other;
}

bool mechanism_yaml_eq(const struct yaml_node *a, const struct yaml_node *b)
{
    if (a == b)
        return true;
    if (a->kind != b->kind || a->n != b->n || !str_eq(a->text, b->text))
        return false;

    bool eq = true;
    for (size_t i = 0; eq && i < a->n; i++) {
        if (a->kind != YAML_MAPPING) {
            eq = mechanism_yaml_eq(a->items[i], b->items[i]);
            continue;
        }
        const struct yaml_node *other = mechanism_yaml_eq(a->pairs[i].key, b->pairs[i].key)
                                            ? b->pairs[i].value
                                            : yaml_get(b, a->pairs[i].key->text);
        eq = other && mechanism_yaml_eq(a->pairs[i].value, other);
    }
    return eq;
}

/* ---- Groups ---- */

void mechanism_put_group(struct mechanism *m, const struct target_group *g)
{
    const struct target_group *before = map_get(&m->groups, g->source);
    if (g->targets_count == 0) {
        mechanism_drop_group(m, g->source);
        target_group_release(g);
        return;
    }

    if (before && target_group_eq(before, g)) {
        target_group_release(g);
        return;
    }

    /* The map key points into the group, so the old entry must be removed before the old group is
     * released. */
    if (before)
        map_remove(&m->groups, before->source);
    map_put(&m->groups, g->source, (void *)(uintptr_t)g);
    target_group_release(before);
    m->changed = true;
}

void mechanism_drop_group(struct mechanism *m, struct str source)
{
    const struct target_group *before = map_remove(&m->groups, source);
    if (!before)
        return;
    target_group_release(before);
    m->changed = true;
}

struct str mechanism_getenv(const struct mechanism_env *w, const char *name)
{
    struct str wanted = str_c(name);
    for (const char *const *e = w->environ; e && *e; e++) {
        struct str pair = str_c(*e);
        if (str_starts(pair, wanted) && pair.n > wanted.n && pair.p[wanted.n] == '=')
            return str_from(pair, wanted.n + 1);
    }
    return STR_EMPTY;
}

bool mechanism_read_file(const struct mechanism_env *w, struct arena *a, struct str path,
                         size_t bytes_max, struct str *text, struct err *err)
{
    struct buf b = { 0 };
    bool ok = fs_read_file(w->fs, path, bytes_max, &b, err);
    if (ok)
        *text = arena_str(a, buf_view(&b));
    buf_deinit(&b);
    return ok;
}

struct str url_without_slash(struct str url)
{
    while (str_ends(url, STR("/")))
        url.n--;
    return url;
}
