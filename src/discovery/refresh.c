/* Runs the step function of a polling provider at each refresh interval.
 *
 * Invariants:
 * - R1: Either a refresh is running, or the next one is due at m->wake, but never both.
 * - R2: Groups are published only when the refresh succeeds. A failed refresh changes nothing.
 * - R3: The requests, responses, JSON documents and arena of a refresh live until it ends.
 * - R4: At most CONCURRENT_REQUESTS_MAX requests are in flight, because APIs reject clients that
 *   send too many. Requests start in creation order. */
#include "discovery/refresh.h"

#include "base/json/tree.h"
#include "base/json/xml.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "base/url/url.h"
#include "io/auth/credentials.h"

#include <stdarg.h>

#define REFRESH_MS_DEFAULT      60000 /* Used if the configured interval is 0. */
#define CONCURRENT_REQUESTS_MAX 16

struct cache_entry {
    char *text; /* The name, followed by the value. */
    size_t name_bytes, value_bytes;
};

struct refresher {
    struct mechanism m; /* Must be the first member. */
    struct cache_entry cache[REFRESH_CACHE_MAX];
    size_t cache_count;
    struct credential_provider *credentials; /* NULL until it is first needed. */
    struct refresh current;
    struct arena arena;
    struct stopwatch watch;
    mono_ms due;
    struct sd_request **requests; /* All requests of the current refresh. */
    size_t requests_count, requests_capacity, round_start, open;
    size_t released; /* Number of requests passed to the I/O driver. */
    size_t bytes;    /* Total size of the response bodies. */
    json_t **documents;
    size_t documents_count, documents_capacity;
    const struct target_group **groups; /* The groups that the current refresh has produced. */
    size_t groups_count, groups_capacity;
};

static struct refresher *refresher_of(const struct refresh *r)
{
    return (struct refresher *)r->m; /* The mechanism is the first member. */
}

/* ---- Running a refresh ---- */
static void reset_refresh(struct refresher *f)
{
    for (size_t i = 0; i < f->documents_count; i++)
        json_decref(f->documents[i]);
    for (size_t i = 0; i < f->requests_count; i++)
        if (f->requests[i]->user_data || i >= f->released)
            sd_request_free(f->requests[i]);
        else
            mechanism_cancel_request(&f->m, f->requests[i]);
    for (size_t i = 0; i < f->groups_count; i++)
        target_group_release(f->groups[i]);

    f->documents_count = f->requests_count = f->groups_count = f->open = f->round_start =
        f->released = f->bytes = 0;
    arena_reset(&f->arena);
}

/* Replaces all the mechanism's groups with those of this refresh. */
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

/* Records metrics, publishes the groups or logs the error, and schedules the next refresh. */
static void finish_refresh(struct refresher *f, bool ok)
{
    struct mechanism *m = &f->m;
    struct discovery_stats *stats = m->env->stats;
    const struct str labels[] = { m->consumer, str_c(m->kind->name) };
    double seconds = stopwatch_seconds(f->watch);
    histogram_observe(metric_vec_histogram(stats->refresh_duration, labels), seconds);
    histogram_observe(metric_vec_histogram(stats->refresh_duration_histogram, labels), seconds);
    struct counter *failures = metric_vec_counter(stats->refresh_failures, labels);

    if (ok) {
        publish(f);
    } else {
        counter_add_shared(failures, 1);
        log_error("Service discovery failed to refresh its targets", LOG_ERR(&f->current.err),
                  LOG_CSTR("discovery", m->kind->name), LOG_STR("config", m->consumer));
    }

    reset_refresh(f);
    int64_t interval = m->config->refresh_ms > 0 ? m->config->refresh_ms : REFRESH_MS_DEFAULT;
    f->due = mono_add(f->due.ms ? f->due : m->now, interval);
    if (mono_before(f->due, m->now))
        f->due = m->now;
    m->wake = f->due;
}

/* Passes the next queued request to the I/O driver. */
static void release_next(struct refresher *f)
{
    if (f->released == f->requests_count)
        return;
    struct sd_request *a = f->requests[f->released++];
    a->next = f->m.requests;
    f->m.requests = a;
}

/* Calls the step function until it finishes or has requests to wait for. */
static void run_rounds(struct refresher *f)
{
    struct refresh *r = &f->current;
    for (;;) {
        r->err.code = ERR_NONE;
        enum refresh_next next = f->m.kind->refresh(r, &r->err);
        r->round++;
        if (next != REFRESH_PENDING) {
            bool ok = next == REFRESH_DONE &&
                      (r->targets.targets_count == 0 || refresh_put(r, &r->targets, &r->err));
            if (!ok && r->failures)
                counter_add_shared(r->failures, 1);
            finish_refresh(f, ok);
            return;
        }

        if (f->requests_count > REFRESH_REQUESTS_MAX) {
            err_set(&r->err, ERR_LIMIT, "more than %d requests are needed", REFRESH_REQUESTS_MAX);
            finish_refresh(f, false);
            return;
        }

        r->completed_count = f->requests_count - f->round_start;
        r->completed = arena_alloc_array(&f->arena, r->completed_count, sizeof *r->completed);

        /* Copy the pointers, because the request array can be reallocated while the step function
         * reads responses. */
        for (size_t i = 0; i < r->completed_count; i++)
            r->completed[i] = f->requests[f->round_start + i];

        f->round_start = f->requests_count;
        f->open = r->completed_count;
        for (size_t i = 0; i < CONCURRENT_REQUESTS_MAX; i++)
            release_next(f);
        if (f->open)
            return;
    }
}

static void begin_refresh(struct mechanism *m)
{
    struct refresher *f = (struct refresher *)m;
    f->watch = stopwatch_start();
    f->current = (struct refresh){ .m = m, .config = m->config, .arena = &f->arena };
    group_builder_init(&f->current.targets, &f->arena, str_c(m->kind->name));
    run_rounds(f);
}

static void start(struct mechanism *m)
{
    struct refresher *f = (struct refresher *)m;
    arena_init(&f->arena, ARENA_NO_LIMIT);
    begin_refresh(m);
}

static void on_response(struct mechanism *m, struct sd_request *a)
{
    struct refresher *f = (struct refresher *)m;
    a->user_data = f; /* Mark the request as completed. */
    f->bytes += a->response.body.n;
    if (f->bytes > REFRESH_BYTES_MAX) {
        buf_deinit(&a->response.body);
        a->response.arrived = false;
        err_set(&a->response.err, ERR_LIMIT, "the responses exceed %zu MiB",
                REFRESH_BYTES_MAX >> 20);
    }

    release_next(f);
    if (--f->open == 0)
        run_rounds(f);
}

static void stop(struct mechanism *m)
{
    struct refresher *f = (struct refresher *)m;
    reset_refresh(f);
    arena_deinit(&f->arena);
    mem_free(f->requests);
    mem_free(f->documents);
    mem_free(f->groups);
    credential_provider_free(f->credentials);
    for (size_t i = 0; i < f->cache_count; i++)
        mem_free(f->cache[i].text);
}

const struct mechanism_type refresh_mechanism = {
    .size = sizeof(struct refresher),
    .start = start,
    .wake = begin_refresh,
    .on_response = on_response,
    .stop = stop,
};

/* ---- Helpers for step functions ---- */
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

struct str refresh_join_commas(struct refresh *r, struct str_list texts)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < texts.n; i++)
        buf_printf(&b, "%s%.*s", i ? "," : "", STR_ARG(texts.v[i]));
    return arena_str_take(r->arena, &b);
}

struct sd_request *refresh_get(struct refresh *r, struct str url)
{
    struct sd_request *a = refresh_request(r, SD_REQUEST_HTTP, url);
    a->timeout_ms = r->m->config->refresh_ms;
    return a;
}

struct sd_request *refresh_request(struct refresh *r, enum sd_request_kind kind, struct str url)
{
    struct refresher *f = refresher_of(r);
    struct sd_request *a = mechanism_request(r->m, kind, url);
    r->m->requests = a->next; /* Unlink the request until release_next() starts it. */
    a->next = NULL;
    MEM_RESERVE(f->requests, f->requests_capacity, f->requests_count + 1);
    f->requests[f->requests_count++] = a;
    return a;
}

struct sd_request *refresh_getf(struct refresh *r, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str url = arena_vprintf(r->arena, fmt, ap);
    va_end(ap);
    return refresh_get(r, url);
}

bool refresh_body(struct refresh *r, size_t i, struct str *body, struct err *err)
{
    ASSERT(i < r->completed_count);
    if (!sd_response_check(&r->completed[i]->response, err))
        return false;
    *body = buf_view(&r->completed[i]->response.body);
    return true;
}

json_t *refresh_own(struct refresh *r, json_t *document)
{
    struct refresher *f = refresher_of(r);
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
        if (http_url_parse(r->arena, r->completed[i]->url, &url, &(struct err){ 0 }))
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

struct target_labels *refresh_target(struct refresh *r)
{
    return group_builder_add_target(&r->targets);
}

void refresh_put_group(struct refresh *r, const struct target_group *g)
{
    struct refresher *f = refresher_of(r);
    MEM_RESERVE(f->groups, f->groups_capacity, f->groups_count + 1);
    f->groups[f->groups_count++] = g;
}

bool refresh_put(struct refresh *r, struct group_builder *g, struct err *err)
{
    const struct target_group *made = group_builder_finish(g, err);
    if (made)
        refresh_put_group(r, made);
    return made != NULL;
}

void refresh_put_unchanged(struct refresh *r, struct str source)
{
    const struct target_group *before = map_get(&r->m->groups, source);
    if (before)
        refresh_put_group(r, target_group_retain(before));
}

static struct cache_entry *find_cache_entry(struct refresher *f, struct str name)
{
    for (size_t i = 0; i < f->cache_count; i++)
        if (str_eq(name, str_of(f->cache[i].text, f->cache[i].name_bytes)))
            return &f->cache[i];
    return NULL;
}

void refresh_cache_set(struct refresh *r, struct str name, struct str text)
{
    struct refresher *f = refresher_of(r);
    struct cache_entry *k = find_cache_entry(f, name);
    if (!k) /* If the cache is full, overwrite its last entry. */
        k = &f->cache[f->cache_count < REFRESH_CACHE_MAX ? f->cache_count++
                                                         : REFRESH_CACHE_MAX - 1];

    struct buf b = { 0 };
    buf_str(&b, name);
    buf_str(&b, text);
    mem_free(k->text);
    *k = (struct cache_entry){ .name_bytes = name.n, .value_bytes = text.n };
    size_t n;
    k->text = buf_take(&b, &n);
}

struct str refresh_cache_get(const struct refresh *r, struct str name)
{
    const struct cache_entry *k = find_cache_entry(refresher_of(r), name);
    return k ? str_of(k->text + k->name_bytes, k->value_bytes) : STR_EMPTY;
}

struct credential_provider *refresh_credentials(struct refresh *r)
{
    struct refresher *f = refresher_of(r);
    if (!f->credentials)
        f->credentials = credential_provider_new();
    return f->credentials;
}

void label_put_object(struct target_labels *l, const char *prefix, const json_t *object)
{
    const char *key;
    size_t key_bytes;
    json_t *value;
    json_object_keylen_foreach ((json_t *)(uintptr_t)object, key, key_bytes, value)
        label_put_key(l, prefix, str_of(key, key_bytes), js_text(value));
}

void label_put_paths(struct target_labels *l, const struct label_path *paths, size_t n,
                     const json_t *object)
{
    for (size_t i = 0; i < n; i++)
        label_put(l, paths[i].label, js_scalar(l->group->arena, js_at(object, paths[i].path)));
}
