/* R1  A look is under way or the next one is due at m->wake, never both.
 * R2  Groups that were put wait until the look is done; a failed look changes nothing.
 * R3  Asks, answers, JSON and the arena of a look live until it ends.
 * R4  At most ASKS_AT_ONCE of a look's asks are under way, in their order: APIs refuse who asks too much. */
#include "discovery/refresh.h"

#include "base/json/xml.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "base/url/url.h"
#include "discovery/json.h"

#include <stdarg.h>

#define REFRESH_MS_USUAL 60000 /* where the configuration says 0 */
#define ASKS_AT_ONCE     16

struct kept {
    char *text; /* the name, then the value */
    size_t name_bytes, value_bytes;
};
struct refresher {
    struct mechanism m; /* first */
    struct kept kept[REFRESH_KEPT_MAX];
    size_t kept_count;
    struct refresh look;
    struct arena arena;
    struct stopwatch watch;
    mono_ms due;
    struct ask **asks; /* of the whole look */
    size_t asks_count, asks_capacity, round_start, open;
    size_t released; /* of the asks: those that the edge has seen, or will next */
    size_t bytes;    /* of answers */
    json_t **documents;
    size_t documents_count, documents_capacity;
    const struct target_group **groups; /* put in this look */
    size_t groups_count, groups_capacity;
};

static struct refresher *of(const struct refresh *r)
{
    return (struct refresher *)r->m; /* the mechanism is its first member */
}

/* ---- The look ---- */

static void forget_look(struct refresher *f)
{
    for (size_t i = 0; i < f->documents_count; i++)
        json_decref(f->documents[i]);
    for (size_t i = 0; i < f->asks_count; i++)
        if (f->asks[i]->who || i >= f->released)
            ask_free(f->asks[i]);
        else
            mechanism_drop_ask(&f->m, f->asks[i]);
    for (size_t i = 0; i < f->groups_count; i++)
        target_group_release(f->groups[i]);
    f->documents_count = f->asks_count = f->groups_count = f->open = f->round_start = f->released =
        f->bytes = 0;
    arena_reset(&f->arena);
}

/* The groups of this look take the place of all others. */
static void publish(struct refresher *f)
{
    struct mechanism *m = &f->m;
    struct map now = { 0 };
    for (size_t i = 0; i < f->groups_count; i++)
        map_put(&now, f->groups[i]->source, f);
    const struct target_group *g,
        **gone = arena_alloc_array(&f->arena, m->groups.count, sizeof *gone);
    size_t gone_count = 0;
    for (size_t i = 0; (g = map_next(&m->groups, &i)) != NULL;)
        if (!map_get(&now, g->source))
            gone[gone_count++] = g;
    map_deinit(&now);
    for (size_t i = 0; i < gone_count; i++)
        mechanism_drop_group(m, gone[i]->source);
    for (size_t i = 0; i < f->groups_count; i++)
        mechanism_put_group(m, f->groups[i]);
    f->groups_count = 0;
    m->received = true;
}

static void end_look(struct refresher *f, bool ok)
{
    struct mechanism *m = &f->m;
    struct discovery_stats *stats = m->world->stats;
    const struct str labels[] = { m->consumer, str_c(m->kind->name) };
    double seconds = stopwatch_seconds(f->watch);
    histogram_observe(metric_vec_histogram(stats->refresh_duration, labels), seconds);
    histogram_observe(metric_vec_histogram(stats->refresh_duration_histogram, labels), seconds);
    struct counter *failures = metric_vec_counter(stats->refresh_failures, labels);
    if (ok) {
        publish(f);
    } else {
        counter_add_shared(failures, 1);
        log_error("Unable to refresh target groups", LOG_ERR(&f->look.err),
                  LOG_CSTR("discovery", m->kind->name), LOG_STR("config", m->consumer));
    }
    forget_look(f);
    int64_t interval = m->config->refresh_ms > 0 ? m->config->refresh_ms : REFRESH_MS_USUAL;
    f->due = mono_add(f->due.ms ? f->due : m->now, interval);
    if (mono_before(f->due, m->now))
        f->due = m->now;
    m->wake = f->due;
}

static void release_next(struct refresher *f)
{
    if (f->released == f->asks_count)
        return;
    struct ask *a = f->asks[f->released++];
    a->next = f->m.asks;
    f->m.asks = a;
}

static void run(struct refresher *f)
{
    struct refresh *r = &f->look;
    for (;;) {
        r->err.code = ERR_NONE;
        enum refresh_next next = f->m.kind->refresh(r, &r->err);
        r->round++;
        if (next != REFRESH_ASK) {
            bool ok = next == REFRESH_DONE &&
                      (r->targets.targets_count == 0 || refresh_put(r, &r->targets, &r->err));
            if (!ok && r->failures)
                counter_add_shared(r->failures, 1);
            end_look(f, ok);
            return;
        }
        if (f->asks_count > REFRESH_ASKS_MAX) {
            err_set(&r->err, ERR_LIMIT, "more than %d requests are needed", REFRESH_ASKS_MAX);
            end_look(f, false);
            return;
        }
        r->answers_count = f->asks_count - f->round_start;
        r->answers = arena_alloc_array(&f->arena, r->answers_count, sizeof *r->answers);
        for (size_t i = 0; i < r->answers_count;
             i++) /* a copy: f->asks moves when a step asks while it reads */
            r->answers[i] = f->asks[f->round_start + i];
        f->round_start = f->asks_count;
        f->open = r->answers_count;
        for (size_t i = 0; i < ASKS_AT_ONCE; i++)
            release_next(f);
        if (f->open)
            return;
    }
}

static void look(struct mechanism *m)
{
    struct refresher *f = (struct refresher *)m;
    f->watch = stopwatch_start();
    f->look = (struct refresh){ .m = m, .config = m->config, .arena = &f->arena };
    group_draft_init(&f->look.targets, &f->arena, str_c(m->kind->name));
    run(f);
}

static void start(struct mechanism *m)
{
    struct refresher *f = (struct refresher *)m;
    arena_init(&f->arena, ARENA_NO_LIMIT);
    look(m);
}

static void answer(struct mechanism *m, struct ask *a)
{
    struct refresher *f = (struct refresher *)m;
    a->who = f; /* ours now */
    f->bytes += a->answer.body.n;
    if (f->bytes > REFRESH_BYTES_MAX) {
        buf_deinit(&a->answer.body);
        a->answer.arrived = false;
        err_set(&a->answer.err, ERR_LIMIT, "the answers hold more than %zu MiB",
                REFRESH_BYTES_MAX >> 20);
    }
    release_next(f);
    if (--f->open == 0)
        run(f);
}

static void stop(struct mechanism *m)
{
    struct refresher *f = (struct refresher *)m;
    forget_look(f);
    arena_deinit(&f->arena);
    mem_free(f->asks);
    mem_free(f->documents);
    mem_free(f->groups);
    for (size_t i = 0; i < f->kept_count; i++)
        mem_free(f->kept[i].text);
}

const struct mechanism_type refresh_mechanism = {
    .size = sizeof(struct refresher),
    .start = start,
    .wake = look,
    .answer = answer,
    .stop = stop,
};

/* ---- For step functions ---- */

const char *refresh_segment(struct refresh *r, struct str text)
{
    struct buf b = { 0 };
    http_path_escape(&b, text);
    return arena_str_take(r->arena, &b).p;
}

struct str refresh_url_with(struct refresh *r, struct str url, const char *name, struct str value)
{
    struct buf b = { 0 };
    if (value.n == 0)
        return url;
    buf_str(&b, url);
    buf_printf(&b, "%c%s=", str_find_byte(url, '?') == STR_NPOS ? '?' : '&', name);
    http_query_escape(&b, value);
    return arena_str_take(r->arena, &b);
}

struct str refresh_commas(struct refresh *r, struct str_list texts)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < texts.n; i++)
        buf_printf(&b, "%s%.*s", i ? "," : "", STR_ARG(texts.v[i]));
    return arena_str_take(r->arena, &b);
}

struct ask *refresh_get(struct refresh *r, struct str url)
{
    struct ask *a = refresh_ask(r, ASK_HTTP, url);
    a->timeout_ms = r->m->config->refresh_ms;
    return a;
}

struct ask *refresh_ask(struct refresh *r, enum ask_kind kind, struct str url)
{
    struct refresher *f = of(r);
    struct ask *a = mechanism_ask(r->m, kind, url);
    r->m->asks = a->next; /* until it is released */
    a->next = NULL;
    MEM_RESERVE(f->asks, f->asks_capacity, f->asks_count + 1);
    f->asks[f->asks_count++] = a;
    return a;
}

struct ask *refresh_getf(struct refresh *r, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str url = arena_vprintf(r->arena, fmt, ap);
    va_end(ap);
    return refresh_get(r, url);
}

bool refresh_body(struct refresh *r, size_t i, struct str *body, struct err *err)
{
    ASSERT(i < r->answers_count);
    if (!answer_check(&r->answers[i]->answer, err))
        return false;
    *body = buf_view(&r->answers[i]->answer.body);
    return true;
}

json_t *refresh_own(struct refresh *r, json_t *document)
{
    struct refresher *f = of(r);
    MEM_RESERVE(f->documents, f->documents_capacity, f->documents_count + 1);
    f->documents[f->documents_count++] = document;
    return document;
}

const json_t *refresh_json(struct refresh *r, size_t i, struct err *err)
{
    struct str body;
    if (!refresh_body(r, i, &body, err))
        return NULL;
    json_t *document = js_parse(body, err);
    if (!document) {
        struct http_url url;
        struct buf shown = { 0 };
        if (http_url_parse(r->arena, r->answers[i]->url, &url, &(struct err){ 0 }))
            http_url_write_redacted(&shown, &url);
        err_wrap(err, "%.*s", STR_ARG(buf_view(&shown)));
        buf_deinit(&shown);
        return NULL;
    }
    return refresh_own(r, document);
}

const json_t *refresh_array(struct refresh *r, size_t i, struct err *err)
{
    const json_t *document = refresh_json(r, i, err);
    return document && js_expect(document, JSON_ARRAY, err) ? document : NULL;
}

const struct xml_node *refresh_xml(struct refresh *r, size_t i, struct err *err)
{
    struct str body;
    return refresh_body(r, i, &body, err) ? xml_parse(r->arena, body, err) : NULL;
}

json_t *refresh_index(struct refresh *r, const json_t *array, const char *key)
{
    json_t *index = refresh_own(r, json_object());
    for (size_t i = 0; i < json_array_size(array); i++) {
        struct str name = js_str(json_array_get(array, i), key);
        json_object_setn_nocheck(index, name.p, name.n, json_array_get(array, i));
    }
    return index;
}

struct label_draft *refresh_target(struct refresh *r)
{
    return group_draft_target(&r->targets);
}

void refresh_put_group(struct refresh *r, const struct target_group *g)
{
    struct refresher *f = of(r);
    MEM_RESERVE(f->groups, f->groups_capacity, f->groups_count + 1);
    f->groups[f->groups_count++] = g;
}

bool refresh_put(struct refresh *r, struct group_draft *g, struct err *err)
{
    const struct target_group *made = group_draft_finish(g, err);
    if (made)
        refresh_put_group(r, made);
    return made != NULL;
}

void refresh_put_same(struct refresh *r, struct str source)
{
    const struct target_group *before = map_get(&r->m->groups, source);
    if (before)
        refresh_put_group(r, target_group_retain(before));
}

static struct kept *find_kept(struct refresher *f, struct str name)
{
    for (size_t i = 0; i < f->kept_count; i++)
        if (str_eq(name, str_of(f->kept[i].text, f->kept[i].name_bytes)))
            return &f->kept[i];
    return NULL;
}

void refresh_keep(struct refresh *r, struct str name, struct str text)
{
    struct refresher *f = of(r);
    struct kept *k = find_kept(f, name);
    if (!k) /* the last one gives way where there are too many */
        k = &f->kept[f->kept_count < REFRESH_KEPT_MAX ? f->kept_count++ : REFRESH_KEPT_MAX - 1];
    struct buf b = { 0 };
    buf_str(&b, name);
    buf_str(&b, text);
    mem_free(k->text);
    *k = (struct kept){ .name_bytes = name.n, .value_bytes = text.n };
    size_t n;
    k->text = buf_take(&b, &n);
}

struct str refresh_kept(const struct refresh *r, struct str name)
{
    const struct kept *k = find_kept(of(r), name);
    return k ? str_of(k->text + k->name_bytes, k->value_bytes) : STR_EMPTY;
}

void label_put_object(struct label_draft *l, const char *prefix, const json_t *object)
{
    const char *key;
    size_t key_bytes;
    json_t *value;
    json_object_keylen_foreach ((json_t *)(uintptr_t)object, key, key_bytes, value)
        label_put_key(l, prefix, str_of(key, key_bytes), js_text(value));
}

void label_put_paths(struct label_draft *l, const struct label_path *paths, size_t n,
                     const json_t *object)
{
    for (size_t i = 0; i < n; i++)
        label_put(l, paths[i].label, js_scalar(l->group->arena, js_at(object, paths[i].path)));
}
