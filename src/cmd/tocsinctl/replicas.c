/* One view over several replicas. Lists of the API are merged by what names an item: its fingerprint or its id. Replicas that agree are
 * silent; what they differ in is said on stderr, so that stdout stays what one server would have answered. */
#include "cmd/tocsinctl/ctl.h"

#include "base/mem.h"

#define ANSWER_MS       5000 /* the others' answers are not kept back longer by one that is gone */
#define DIFFERENCES_MAX 10   /* told one by one */

struct item {
    struct str key, state, name, raw;
    size_t replica;
};

struct view {
    struct ctl *c;
    const char *key_name;
    struct str *urls;
    bool *answered;
    size_t replicas_count;
    struct item *items;
    size_t count, capacity;
    size_t differences;
};

static bool read_item(struct view *v, struct item *out)
{
    const struct ctl_member members[] = {
        { v->key_name, .text = &out->key },
        { "status.state", .text = &out->state },
        { "labels.alertname", .text = &out->name },
        { "comment", .text = &out->name },
        { 0 },
    };
    return ctl_read_json(v->c->arena, out->raw, members, &v->c->err);
}

static bool add_items(struct view *v, struct str body, size_t replica)
{
    struct json_reader r;
    struct str raw;
    json_reader_init(&r, body, v->c->arena);
    if (jr_array(&r))
        while (jr_element(&r) && jr_raw(&r, &raw)) {
            ARENA_RESERVE(v->c->arena, v->items, v->capacity, v->count + 1);
            v->items[v->count] = (struct item){ .raw = raw, .replica = replica };
            if (!read_item(v, &v->items[v->count++]))
                return false;
        }
    return jr_finish(&r, &v->c->err);
}

static int by_key(const void *left, const void *right)
{
    const struct item *a = left, *b = right;
    int order = str_cmp(a->key, b->key);
    return order ? order : a->replica < b->replica ? -1 : a->replica > b->replica;
}

/* The same item as n replicas have it, in their order. What has expired is kept for a time that each replica chooses. */
static void compare(struct view *v, const struct item *same, size_t n)
{
    struct buf text = { 0 };
    bool states_differ = false;
    size_t k = 0;
    for (size_t i = 1; i < n; i++)
        states_differ = states_differ || !str_eq(same[i].state, same[0].state);
    for (size_t i = 0; i < v->replicas_count; i++) {
        bool here = k < n && same[k].replica == i;
        if (v->answered[i] && !here && !str_eq(same[0].state, STR("expired")))
            buf_printf(&text, "%snot at %.*s", text.n ? ", " : "", STR_ARG(v->urls[i]));
        else if (here && states_differ)
            buf_printf(&text, "%s%.*s at %.*s", text.n ? ", " : "", STR_ARG(same[k].state),
                       STR_ARG(v->urls[i]));
        k += here;
    }
    if (text.n && v->differences++ < DIFFERENCES_MAX)
        ctl_warn(v->c,
                 arena_printf(v->c->arena, "replicas differ: %.*s %.*s: %.*s", STR_ARG(same[0].key),
                              STR_ARG(same[0].name), STR_ARG(buf_view(&text))));
    buf_deinit(&text);
}

static struct str merge(struct view *v)
{
    struct buf out = { 0 };
    mem_sort(v->items, v->count, sizeof *v->items, by_key);
    buf_byte(&out, '[');
    for (size_t i = 0, n; i < v->count; i += n) {
        for (n = 1; i + n < v->count && str_eq(v->items[i + n].key, v->items[i].key);)
            n++;
        compare(v, &v->items[i], n);
        if (i)
            buf_byte(&out, ',');
        buf_str(&out, v->items[i].raw);
    }
    buf_byte(&out, ']');
    if (v->differences > DIFFERENCES_MAX)
        ctl_warn(v->c, arena_printf(v->c->arena, "replicas differ in %zu more",
                                    v->differences - DIFFERENCES_MAX));
    return arena_str_take(v->c->arena, &out);
}

/* All are asked at once. False: none has answered, and err is the last one's. */
static bool ask(struct view *v, struct str path, const char *shown, const char *operation)
{
    struct ctl *c = v->c;
    struct ctl_request **asked =
        arena_alloc_array(c->arena, v->replicas_count, sizeof(struct ctl_request *));
    bool any = false;
    ctl_client_hurry(c, ANSWER_MS);
    for (size_t i = 0; i < v->replicas_count; i++) {
        v->urls[i] = ctl_use_server(c, i);
        asked[i] = ctl_api_begin(c, "GET", path, STR_EMPTY);
    }
    for (size_t i = 0; i < v->replicas_count; i++) {
        while (!asked[i]->done)
            ctl_api_wait(c);
        struct err err = asked[i]->err;
        v->answered[i] =
            asked[i]->ok && ctl_answer_ok(&asked[i]->answer, "GET", path, shown, operation, &err);
        if (v->answered[i] && !any)
            ctl_use_server(c, i); /* for what the verb asks next */
        any = any || v->answered[i];
        if (!v->answered[i]) {
            ctl_warn(c, arena_printf(c->arena, "no answer from %.*s: %s", STR_ARG(v->urls[i]),
                                     err.text));
            c->err = err;
        } else if (!add_items(v, asked[i]->answer.body, i)) {
            return false;
        }
    }
    return any;
}

bool ctl_replicas_get(struct ctl *c, struct str path, const char *shown, const char *operation,
                      const char *key, struct str *body)
{
    if (!ctl_connect(c))
        return false;
    size_t n = ctl_servers_count(c);
    if (n == 1)
        return ctl_api_ok(c, "GET", path, STR_EMPTY, shown, operation, body);
    struct view v = { .c = c, .key_name = key, .replicas_count = n };
    v.urls = arena_alloc_array(c->arena, n, sizeof *v.urls);
    v.answered = arena_alloc_array(c->arena, n, sizeof *v.answered);
    if (!ask(&v, path, shown, operation))
        return false;
    *body = merge(&v);
    return true;
}
