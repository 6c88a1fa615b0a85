/* Merges the alert or silence lists of several replicas. An item is identified by its fingerprint
 * or ID, and the copy from the first replica that has it is used. Differences between replicas are
 * reported on stderr, so that stdout has the same format as with a single server. */
#include "cmd/tocsinctl/ctl.h"

#include "base/mem.h"

/* An unreachable replica delays the result by at most this time. */
#define RESPONSE_TIMEOUT_MS 5000
#define DIFFERENCES_MAX     10 /* Further differences are only counted. */

struct item {
    struct str key, state, name, raw;
    size_t replica;
};

struct view {
    struct ctl *c;
    const char *key_name;
    struct str *urls;
    bool *responded;
    size_t replicas_count;
    struct item *items;
    size_t count, capacity;
    size_t differences;
};

/* Adds the items in the response of one replica. */
static bool add_items(struct view *v, struct str body, size_t replica)
{
    struct arena *arena = v->c->arena;
    struct str_list texts;
    if (!ctl_json_split(v->c, body, &texts))
        return false;

    for (size_t i = 0; i < texts.n; i++) {
        json_t *object = ctl_json_parse(texts.v[i], &v->c->err);
        if (!object)
            return false;

        /* Warnings describe an alert by its name and a silence by its comment. */
        const json_t *labels = js_at(object, "labels");
        ARENA_RESERVE(arena, v->items, v->capacity, v->count + 1);
        v->items[v->count++] = (struct item){
            .key = js_copy(arena, object, v->key_name),
            .state = js_copy(arena, js_at(object, "status"), "state"),
            .name =
                labels ? js_copy(arena, labels, "alertname") : js_copy(arena, object, "comment"),
            .raw = texts.v[i],
            .replica = replica,
        };
        json_decref(object);
    }
    return true;
}

static int by_key(const void *left, const void *right)
{
    const struct item *a = left, *b = right;
    int order = str_cmp(a->key, b->key);
    return order ? order : a->replica < b->replica ? -1 : a->replica > b->replica;
}

/* Warns if an item is missing from a replica or its states differ. `same` holds its n copies in
 * replica order. A missing expired silence is not reported, because each replica has its own
 * retention. */
static void report_differences(struct view *v, const struct item *same, size_t n)
{
    struct buf text = { 0 };
    bool states_differ = false;
    size_t k = 0;
    for (size_t i = 1; i < n; i++)
        states_differ = states_differ || !str_eq(same[i].state, same[0].state);

    for (size_t i = 0; i < v->replicas_count; i++) {
        bool present = k < n && same[k].replica == i;
        if (v->responded[i] && !present && !str_eq(same[0].state, STR("expired")))
            buf_printf(&text, "%smissing on %.*s", text.n ? ", " : "", STR_ARG(v->urls[i]));
        else if (present && states_differ)
            buf_printf(&text, "%s%.*s on %.*s", text.n ? ", " : "", STR_ARG(same[k].state),
                       STR_ARG(v->urls[i]));
        k += present;
    }

    if (text.n && v->differences++ < DIFFERENCES_MAX)
        ctl_warn(v->c,
                 arena_printf(v->c->arena, "replicas differ: %.*s %.*s: %.*s", STR_ARG(same[0].key),
                              STR_ARG(same[0].name), STR_ARG(buf_view(&text))));
    buf_deinit(&text);
}

/* Returns a JSON array with one copy of each item, sorted by key. */
static struct str merge(struct view *v)
{
    struct buf out = { 0 };
    mem_sort(v->items, v->count, sizeof *v->items, by_key);

    buf_byte(&out, '[');
    for (size_t i = 0, n; i < v->count; i += n) {
        for (n = 1; i + n < v->count && str_eq(v->items[i + n].key, v->items[i].key);)
            n++;
        report_differences(v, &v->items[i], n);
        if (i)
            buf_byte(&out, ',');
        buf_str(&out, v->items[i].raw);
    }
    buf_byte(&out, ']');

    if (v->differences > DIFFERENCES_MAX)
        ctl_warn(v->c, arena_printf(v->c->arena, "replicas differ in %zu more items",
                                    v->differences - DIFFERENCES_MAX));
    return arena_str_take(v->c->arena, &out);
}

/* Sends the request to all replicas concurrently and collects their items. Returns false if a
 * response is malformed, or if all replicas fail, in which case c->err has the last error. */
static bool fetch_from_all(struct view *v, struct str path, const char *path_pattern,
                           const char *operation)
{
    struct ctl *c = v->c;
    struct ctl_request **requests =
        arena_alloc_array(c->arena, v->replicas_count, sizeof(struct ctl_request *));
    bool any = false;

    ctl_client_limit_deadline(c, RESPONSE_TIMEOUT_MS);
    for (size_t i = 0; i < v->replicas_count; i++) {
        v->urls[i] = ctl_use_server(c, i);
        requests[i] = ctl_api_begin(c, "GET", path, STR_EMPTY);
    }

    for (size_t i = 0; i < v->replicas_count; i++) {
        while (!requests[i]->done)
            ctl_api_wait(c);
        struct err err = requests[i]->err;
        v->responded[i] = requests[i]->ok && ctl_response_check(&requests[i]->response, "GET", path,
                                                                path_pattern, operation, &err);

        if (v->responded[i] && !any)
            ctl_use_server(c, i); /* Later requests go to the first replica that responded. */
        any = any || v->responded[i];
        if (!v->responded[i]) {
            ctl_warn(c, arena_printf(c->arena, "request to %.*s failed: %s", STR_ARG(v->urls[i]),
                                     err.text));
            c->err = err;
        } else if (!add_items(v, requests[i]->response.body, i)) {
            return false;
        }
    }
    return any;
}

bool ctl_replicas_get(struct ctl *c, struct str path, const char *path_pattern,
                      const char *operation, const char *key, struct str *body)
{
    if (!ctl_connect(c))
        return false;
    size_t n = ctl_servers_count(c);
    if (n == 1)
        return ctl_api_ok(c, "GET", path, STR_EMPTY, path_pattern, operation, body);

    struct view v = { .c = c, .key_name = key, .replicas_count = n };
    v.urls = arena_alloc_array(c->arena, n, sizeof *v.urls);
    v.responded = arena_alloc_array(c->arena, n, sizeof *v.responded);

    if (!fetch_from_all(&v, path, path_pattern, operation))
        return false;
    *body = merge(&v);
    return true;
}
