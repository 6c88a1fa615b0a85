/* Runs the step function of a polling provider at each refresh interval.
 *
 * Invariants:
 * - R1: Either a refresh is running, or the next one is due at mechanism.wake, but never both.
 * - R2: Groups are published only when the refresh succeeds. A failed refresh changes nothing.
 * - R3: The requests, responses, JSON documents and arena of a refresh live until it ends.
 * - R4: At most refresh.concurrency requests are in flight, because APIs reject clients that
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

#define REFRESH_MS_DEFAULT  60000 /* Used if the configured interval is 0. */
#define CONCURRENCY_DEFAULT 16

struct cache_entry {
    char *text; /* The name, followed by the value. */
    size_t name_bytes, value_bytes;
};

struct refresher {
    struct mechanism mechanism; /* Must be the first member. */
    struct cache_entry cache[REFRESH_CACHE_MAX];
    size_t cache_count;
    struct credential_provider *credentials; /* NULL until it is first needed. */
    struct refresh current;
    struct arena arena;
    struct stopwatch watch;
    mono_ms due;
    struct sd_request **requests; /* All requests of the current refresh. */
    size_t requests_count, requests_capacity;
    size_t round_start; /* The index of the first request of the next round. */
    size_t outstanding; /* Number of requests of this round that have not completed. */
    size_t released;    /* Number of requests passed to the I/O driver. */
    size_t bytes;       /* Total size of the response bodies. */
    json_t **documents;
    size_t documents_count, documents_capacity;
    const struct target_group **groups; /* The groups that the current refresh has produced. */
    size_t groups_count, groups_capacity;
};

static struct refresher *refresher_of(const struct refresh *refresh)
{
    return (struct refresher *)refresh->mechanism; /* The mechanism is the first member. */
}

/* ---- Running a refresh ---- */

static void reset_refresh(struct refresher *refresher)
{
    for (size_t i = 0; i < refresher->documents_count; i++)
        json_decref(refresher->documents[i]);

    /* A completed request has user_data. Only those in flight belong to the I/O driver. */
    for (size_t i = 0; i < refresher->requests_count; i++)
        if (refresher->requests[i]->user_data || i >= refresher->released)
            sd_request_free(refresher->requests[i]);
        else
            mechanism_cancel_request(&refresher->mechanism, refresher->requests[i]);
    for (size_t i = 0; i < refresher->groups_count; i++)
        target_group_release(refresher->groups[i]);

    refresher->documents_count = 0;
    refresher->requests_count = 0;
    refresher->groups_count = 0;
    refresher->outstanding = 0;
    refresher->round_start = 0;
    refresher->released = 0;
    refresher->bytes = 0;
    arena_reset(&refresher->arena);
}

/* Replaces all the mechanism's groups with those of this refresh. */
static void publish(struct refresher *refresher)
{
    struct mechanism *mechanism = &refresher->mechanism;
    struct map sources = { 0 }; /* A set: the values only have to be non-NULL. */
    for (size_t i = 0; i < refresher->groups_count; i++)
        map_put(&sources, refresher->groups[i]->source, refresher);

    const struct target_group *group;
    const struct target_group **gone =
        arena_alloc_array(&refresher->arena, mechanism->groups.count, sizeof *gone);
    size_t gone_count = 0;
    for (size_t i = 0; (group = map_next(&mechanism->groups, &i)) != NULL;)
        if (!map_get(&sources, group->source))
            gone[gone_count++] = group;
    map_deinit(&sources);

    for (size_t i = 0; i < gone_count; i++)
        mechanism_drop_group(mechanism, gone[i]->source);

    for (size_t i = 0; i < refresher->groups_count; i++)
        mechanism_put_group(mechanism, refresher->groups[i]);
    refresher->groups_count = 0;
    mechanism->received = true;
}

/* Records metrics, publishes the groups or logs the error, and schedules the next refresh. */
static void finish_refresh(struct refresher *refresher, bool ok)
{
    struct mechanism *mechanism = &refresher->mechanism;
    struct discovery_stats *stats = mechanism->env->stats;
    const struct str labels[] = { mechanism->consumer, str_c(mechanism->kind->name) };
    double seconds = stopwatch_seconds(refresher->watch);
    histogram_observe(metric_vec_histogram(stats->refresh_duration, labels), seconds);
    histogram_observe(metric_vec_histogram(stats->refresh_duration_histogram, labels), seconds);
    struct counter *failures = metric_vec_counter(stats->refresh_failures, labels);

    if (ok) {
        publish(refresher);
    } else {
        counter_add_shared(failures, 1);
        log_error("Service discovery failed to refresh its targets",
                  LOG_ERR(&refresher->current.err), LOG_CSTR("discovery", mechanism->kind->name),
                  LOG_STR("config", mechanism->consumer));
    }

    reset_refresh(refresher);
    int64_t interval =
        mechanism->config->refresh_ms > 0 ? mechanism->config->refresh_ms : REFRESH_MS_DEFAULT;
    /* The interval counts from the previous due time, which is 0 after the first refresh. If this
     * refresh took longer than the interval, the next one starts at once. */
    refresher->due = mono_add(refresher->due.ms ? refresher->due : mechanism->now, interval);
    refresher->due = mono_max(refresher->due, mechanism->now);
    mechanism->wake = refresher->due;
}

/* Passes the next queued request to the I/O driver. */
static void release_next(struct refresher *refresher)
{
    if (refresher->released == refresher->requests_count)
        return;
    struct sd_request *request = refresher->requests[refresher->released++];
    request->next = refresher->mechanism.requests;
    refresher->mechanism.requests = request;
}

/* Calls the step function until it finishes or has requests to wait for. */
static void run_rounds(struct refresher *refresher)
{
    struct refresh *refresh = &refresher->current;
    for (;;) {
        refresh->err.code = ERR_NONE;
        enum refresh_next next = refresher->mechanism.kind->refresh(refresh, &refresh->err);
        refresh->round++;
        if (next != REFRESH_PENDING) {
            bool ok =
                next == REFRESH_DONE && (refresh->targets.targets_count == 0 ||
                                         refresh_put(refresh, &refresh->targets, &refresh->err));
            if (!ok && refresh->failures)
                counter_add_shared(refresh->failures, 1);
            finish_refresh(refresher, ok);
            return;
        }

        if (refresher->requests_count > REFRESH_REQUESTS_MAX) {
            err_set(&refresh->err, ERR_LIMIT, "more than %d requests are needed",
                    REFRESH_REQUESTS_MAX);
            finish_refresh(refresher, /*ok=*/false);
            return;
        }

        refresh->completed_count = refresher->requests_count - refresher->round_start;
        refresh->completed = arena_alloc_array(&refresher->arena, refresh->completed_count,
                                               sizeof *refresh->completed);

        /* Copy the pointers, because the request array can be reallocated while the step function
         * reads responses. */
        for (size_t i = 0; i < refresh->completed_count; i++)
            refresh->completed[i] = refresher->requests[refresher->round_start + i];

        refresher->round_start = refresher->requests_count;
        refresher->outstanding = refresh->completed_count;
        for (size_t i = 0; i < refresh->concurrency && i < refresh->completed_count; i++)
            release_next(refresher);
        if (refresher->outstanding)
            return;
    }
}

static void begin_refresh(struct mechanism *mechanism)
{
    struct refresher *refresher = (struct refresher *)mechanism;
    refresher->watch = stopwatch_start();
    refresher->current = (struct refresh){ .mechanism = mechanism,
                                           .config = mechanism->config,
                                           .concurrency = CONCURRENCY_DEFAULT,
                                           .arena = &refresher->arena };
    group_builder_init(&refresher->current.targets, &refresher->arena,
                       str_c(mechanism->kind->name));
    run_rounds(refresher);
}

static void start(struct mechanism *mechanism)
{
    struct refresher *refresher = (struct refresher *)mechanism;
    arena_init(&refresher->arena, ARENA_NO_LIMIT);
    begin_refresh(mechanism);
}

static void on_response(struct mechanism *mechanism, struct sd_request *request)
{
    struct refresher *refresher = (struct refresher *)mechanism;
    request->user_data = refresher; /* Mark the request as completed. */
    refresher->bytes += request->response.body.n;
    if (refresher->bytes > REFRESH_BYTES_MAX) {
        buf_deinit(&request->response.body);
        request->response.arrived = false;
        err_set(&request->response.err, ERR_LIMIT, "the responses exceed %zu MiB",
                REFRESH_BYTES_MAX >> 20);
    }

    release_next(refresher);
    refresher->outstanding--;
    if (refresher->outstanding == 0)
        run_rounds(refresher);
}

static void stop(struct mechanism *mechanism)
{
    struct refresher *refresher = (struct refresher *)mechanism;
    reset_refresh(refresher);
    arena_deinit(&refresher->arena);
    mem_free(refresher->requests);
    mem_free(refresher->documents);
    mem_free(refresher->groups);
    credential_provider_free(refresher->credentials);
    for (size_t i = 0; i < refresher->cache_count; i++)
        mem_free(refresher->cache[i].text);
}

const struct mechanism_type refresh_mechanism = {
    .size = sizeof(struct refresher),
    .start = start,
    .wake = begin_refresh,
    .on_response = on_response,
    .stop = stop,
};

/* ---- Helpers for step functions ---- */

const char *refresh_segment(struct refresh *refresh, struct str text)
{
    struct buf b = { 0 };
    http_path_escape(&b, text);
    return arena_str_take(refresh->arena, &b).p;
}

struct str refresh_url_with(struct refresh *refresh, struct str url, const char *name,
                            struct str value)
{
    struct buf b = { 0 };
    if (value.n == 0)
        return url;
    buf_str(&b, url);
    buf_printf(&b, "%c%s=", str_find_byte(url, '?') == STR_NPOS ? '?' : '&', name);
    http_query_escape(&b, value);
    return arena_str_take(refresh->arena, &b);
}

struct sd_request *refresh_get(struct refresh *refresh, struct str url)
{
    struct sd_request *request = refresh_request(refresh, SD_REQUEST_HTTP, url);
    request->timeout_ms = refresh->mechanism->config->refresh_ms;
    return request;
}

struct sd_request *refresh_request(struct refresh *refresh, enum sd_request_kind kind,
                                   struct str url)
{
    struct refresher *refresher = refresher_of(refresh);
    struct sd_request *request = mechanism_request(refresh->mechanism, kind, url);
    refresh->mechanism->requests =
        request->next; /* Unlink the request until release_next() starts it. */
    request->next = NULL;
    MEM_RESERVE(refresher->requests, refresher->requests_capacity, refresher->requests_count + 1);
    refresher->requests[refresher->requests_count++] = request;
    return request;
}

struct sd_request *refresh_getf(struct refresh *refresh, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str url = arena_vprintf(refresh->arena, fmt, ap);
    va_end(ap);
    return refresh_get(refresh, url);
}

bool refresh_body(struct refresh *refresh, size_t i, struct str *body, struct err *err)
{
    ASSERT(i < refresh->completed_count);
    if (!sd_response_check(&refresh->completed[i]->response, err))
        return false;
    *body = buf_view(&refresh->completed[i]->response.body);
    return true;
}

json_t *refresh_own(struct refresh *refresh, json_t *document)
{
    struct refresher *refresher = refresher_of(refresh);
    MEM_RESERVE(refresher->documents, refresher->documents_capacity,
                refresher->documents_count + 1);
    refresher->documents[refresher->documents_count++] = document;
    return document;
}

const json_t *refresh_json(struct refresh *refresh, size_t i, struct err *err)
{
    struct str body;
    if (!refresh_body(refresh, i, &body, err))
        return NULL;

    json_t *document = js_parse(body, err);
    if (!document) {
        struct http_url url;
        struct buf shown = { 0 };
        if (http_url_parse(refresh->arena, refresh->completed[i]->url, &url, &(struct err){ 0 }))
            http_url_write_redacted(&shown, &url);
        err_wrap(err, "%.*s", STR_ARG(buf_view(&shown)));
        buf_deinit(&shown);
        return NULL;
    }

    return refresh_own(refresh, document);
}

const json_t *refresh_array(struct refresh *refresh, size_t i, struct err *err)
{
    const json_t *document = refresh_json(refresh, i, err);
    return document && js_expect(document, JSON_ARRAY, err) ? document : NULL;
}

const struct xml_node *refresh_xml(struct refresh *refresh, size_t i, struct err *err)
{
    struct str body;
    if (!refresh_body(refresh, i, &body, err))
        return NULL;

    /* The page of a proxy can be well-formed, and would be read as a list without targets. */
    const struct xml_node *root = xml_parse(refresh->arena, body, err);
    if (root && str_eq_nocase(root->name, STR("html"))) {
        err_set(err, ERR_INVALID, "the response is an HTML page");
        return NULL;
    }
    return root;
}

json_t *refresh_index(struct refresh *refresh, const json_t *array, const char *key)
{
    json_t *index = refresh_own(refresh, json_object());
    for (size_t i = 0; i < json_array_size(array); i++) {
        struct str name = js_str(json_array_get(array, i), key);
        json_object_setn_nocheck(index, name.p, name.n, json_array_get(array, i));
    }
    return index;
}

struct target_labels *refresh_target(struct refresh *refresh)
{
    return group_builder_add_target(&refresh->targets);
}

void refresh_put_group(struct refresh *refresh, const struct target_group *group)
{
    struct refresher *refresher = refresher_of(refresh);
    MEM_RESERVE(refresher->groups, refresher->groups_capacity, refresher->groups_count + 1);
    refresher->groups[refresher->groups_count++] = group;
}

bool refresh_put(struct refresh *refresh, struct group_builder *builder, struct err *err)
{
    const struct target_group *made = group_builder_finish(builder, err);
    if (made)
        refresh_put_group(refresh, made);
    return made != NULL;
}

void refresh_put_unchanged(struct refresh *refresh, struct str source)
{
    const struct target_group *before = map_get(&refresh->mechanism->groups, source);
    if (before)
        refresh_put_group(refresh, target_group_retain(before));
}

static struct cache_entry *find_cache_entry(struct refresher *refresher, struct str name)
{
    for (size_t i = 0; i < refresher->cache_count; i++)
        if (str_eq(name, str_of(refresher->cache[i].text, refresher->cache[i].name_bytes)))
            return &refresher->cache[i];
    return NULL;
}

void refresh_cache_set(struct refresh *refresh, struct str name, struct str text)
{
    struct refresher *refresher = refresher_of(refresh);
    struct cache_entry *entry = find_cache_entry(refresher, name);
    if (!entry) {
        /* If the cache is full, its last entry is overwritten. */
        if (refresher->cache_count < REFRESH_CACHE_MAX)
            refresher->cache_count++;
        entry = &refresher->cache[refresher->cache_count - 1];
    }

    struct buf b = { 0 };
    buf_str(&b, name);
    buf_str(&b, text);
    mem_free(entry->text);
    *entry = (struct cache_entry){ .name_bytes = name.n, .value_bytes = text.n };
    size_t n;
    entry->text = buf_take(&b, &n);
}

struct str refresh_cache_get(const struct refresh *refresh, struct str name)
{
    const struct cache_entry *entry = find_cache_entry(refresher_of(refresh), name);
    return entry ? str_of(entry->text + entry->name_bytes, entry->value_bytes) : STR_EMPTY;
}

struct credential_provider *refresh_credentials(struct refresh *refresh)
{
    struct refresher *refresher = refresher_of(refresh);
    if (!refresher->credentials)
        refresher->credentials = credential_provider_new();
    return refresher->credentials;
}

void sd_label_put_object(struct target_labels *labels, const char *prefix, const json_t *object)
{
    const char *key;
    size_t key_bytes;
    json_t *value;
    json_object_keylen_foreach (discard_const(object), key, key_bytes, value)
        sd_label_put_key(labels, prefix, str_of(key, key_bytes), js_text(value));
}

void sd_label_put_paths(struct target_labels *labels, const struct label_path *paths, size_t n,
                        const json_t *object)
{
    for (size_t i = 0; i < n; i++)
        sd_label_put(labels, paths[i].label,
                     js_scalar(labels->group->arena, js_at(object, paths[i].path)));
}
