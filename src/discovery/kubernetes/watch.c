/* W1  Exactly one of two: an ask is under way, or `retry` says when the next begins.
 * W2  An object that a list does not have is deleted when the list is complete, never before.
 * W3  A version is taken over only after its event has been handled, so that nothing is skipped when a watch breaks.
 * W4  After an error in a watch comes a list: from the same version on it would meet the same again. But a busy server is spared that.
 * W5  Only a watch that worked ends the back-off: else lists that succeed and watches that fail would take turns every second. */
#include "discovery/kubernetes/watch.h"

#include "base/log.h"
#include "discovery/json.h"

#include <stdio.h>

#define PAGE            500
#define BACKOFF_MS_MIN  800
#define BACKOFF_MS_MAX  30000
#define WATCH_S_MIN     300 /* up to twice that */
#define WATCH_GRACE_MS  30000
#define SHORT_WATCH_MS  1000 /* one that ends sooner and brings nothing is not repeated at once */
#define LIST_TIMEOUT_MS 60000
#define SILENCE_MS      180000

static const struct {
    const char *api, *name;
    bool namespaced;
} resources[K8S_RESOURCES] = {
    [K8S_PODS] = { "/api/v1", "pods", true },
    [K8S_NODES] = { "/api/v1", "nodes", false },
    [K8S_SERVICES] = { "/api/v1", "services", true },
    [K8S_ENDPOINTS] = { "/api/v1", "endpoints", true },
    [K8S_ENDPOINTSLICES] = { "/apis/discovery.k8s.io/v1", "endpointslices", true },
    [K8S_INGRESSES] = { "/apis/networking.k8s.io/v1", "ingresses", true },
    [K8S_NAMESPACES] = { "/api/v1", "namespaces", false },
    [K8S_REPLICASETS] = { "/apis/apps/v1", "replicasets", true },
    [K8S_JOBS] = { "/apis/batch/v1", "jobs", true },
};

static void put(struct buf *b, struct str text)
{
    buf_reset(b);
    buf_str(b, text);
}

/* ---- Asking ---- */

static void ask(struct k8s_watch *w)
{
    struct buf url = { 0 };
    int64_t seconds = WATCH_S_MIN + (int64_t)rng_below(&w->m->rng, WATCH_S_MIN);
    buf_str(&url, w->client->server);
    buf_c(&url, resources[w->resource].api);
    if (resources[w->resource].namespaced && w->namespace.n) {
        buf_c(&url, "/namespaces/");
        http_path_escape(&url, w->namespace);
    }
    buf_printf(&url, "/%s?", resources[w->resource].name);
    if (w->stage == K8S_WATCH) {
        buf_printf(&url, "allowWatchBookmarks=true&timeoutSeconds=%lld&watch=true",
                   (long long)seconds);
        http_form_add(&url, "resourceVersion", buf_view(&w->version));
    } else {
        buf_printf(&url, "limit=%d", PAGE);
        if (w->next_page.n)
            http_form_add(&url, "continue", buf_view(&w->next_page));
        else if (!w->list_is_new)
            buf_c(&url, "&resourceVersion=0"); /* what the server has in memory will do */
    }
    if (w->selector && w->selector->label.n)
        http_form_add(&url, "labelSelector", w->selector->label);
    if (w->selector && w->selector->field.n)
        http_form_add(&url, "fieldSelector", w->selector->field);
    w->ask = mechanism_ask(w->m, ASK_HTTP, buf_view(&url));
    buf_deinit(&url);
    w->ask->http = w->client->http;
    w->ask->streamed = true;
    w->ask->who = w;
    w->ask->timeout_ms = w->stage == K8S_WATCH ? seconds * 1000 + WATCH_GRACE_MS : LIST_TIMEOUT_MS;
    ask_header(w->ask, "Accept", STR("application/json"));
    w->retry = w->silence = MONO_NEVER;
    w->since = w->heard = w->m->now;
    w->events = 0;
    json_split_reset(&w->split, w->stage == K8S_WATCH ? SPLIT_VALUES : SPLIT_ITEMS);
}

static void begin_list(struct k8s_watch *w)
{
    w->stage = K8S_LIST;
    w->list++;
    w->gone = w->broken = false;
    buf_reset(&w->next_page);
}

void k8s_watch_start(struct k8s_watch *w)
{
    begin_list(w);
    ask(w);
}

mono_ms k8s_watch_next(const struct k8s_watch *w)
{
    return w->ask ? w->silence : w->retry;
}

void k8s_watch_wake(struct k8s_watch *w)
{
    mono_ms until = mono_add(w->heard, SILENCE_MS);
    if (w->ask && mono_before(w->m->now, until)) {
        w->silence = until;
        return;
    }
    if (w->ask) {
        log_warn("The Kubernetes API is silent, asking again",
                 LOG_CSTR("resource", resources[w->resource].name),
                 LOG_CSTR("discovery", "kubernetes"), LOG_STR("config", w->m->consumer));
        mechanism_drop_ask(w->m, w->ask);
    }
    ask(w);
}

/* Again, later than the last time. */
static void retry(struct k8s_watch *w)
{
    int64_t ms = w->backoff_ms ? 2 * w->backoff_ms : BACKOFF_MS_MIN;
    w->backoff_ms = ms < BACKOFF_MS_MAX ? ms : BACKOFF_MS_MAX;
    w->retry = mono_add(w->m->now,
                        w->backoff_ms + (int64_t)rng_below(&w->m->rng, (uint64_t)w->backoff_ms));
}

/* ---- Objects ---- */

static void store(struct k8s_watch *w, struct k8s_object *now)
{
    struct k8s_object *before = map_remove(&w->objects, now->key);
    if (!before && w->objects.count == K8S_OBJECTS_MAX) {
        k8s_object_free(now);
        return;
    }
    now->listed = w->list;
    map_put(&w->objects, now->key, now);
    if (!before || !str_eq(before->version, now->version)) /* a list repeats what we have */
        w->changed(w, before, now);
    k8s_object_free(before);
}

static void forget(struct k8s_watch *w, struct str key)
{
    struct k8s_object *before = map_remove(&w->objects, key);
    if (before)
        w->changed(w, before, NULL);
    k8s_object_free(before);
}

/* A value that is no object ends what is under way. */
static bool refuse(struct k8s_watch *w, const struct err *err)
{
    w->broken = true;
    log_warn("Bad answer of the Kubernetes API", LOG_ERR(err),
             LOG_CSTR("resource", resources[w->resource].name), LOG_CSTR("discovery", "kubernetes"),
             LOG_STR("config", w->m->consumer));
    return false;
}

static bool take_item(void *arg, struct str text)
{
    struct k8s_watch *w = arg;
    struct err err = { 0 };
    json_t *json = js_parse(text, &err);
    struct k8s_object *o = json ? k8s_object_new(w->resource, json, &err) : NULL;
    json_decref(json);
    if (!o)
        return refuse(w, &err);
    store(w, o);
    return true;
}

static bool take_error(struct k8s_watch *w, const json_t *status)
{
    struct err err = { 0 };
    struct str reason = js_str(status, "reason");
    w->gone = js_i64(status, "code") == 410 || str_eq(reason, STR("Expired")) ||
              str_eq(reason, STR("Gone"));
    if (w->gone || js_i64(status, "code") == 429)
        return false;
    err_set(&err, ERR_UNAVAILABLE, "%.*s", STR_ARG(js_str(status, "message")));
    return refuse(w, &err);
}

static bool take_event(void *arg, struct str text)
{
    struct k8s_watch *w = arg;
    struct err err = { 0 };
    json_t *json = js_parse(text, &err);
    if (!json)
        return refuse(w, &err);
    struct str type = js_str(json, "type");
    const json_t *object = json_object_get(json, "object");
    bool ok = true;
    if (str_eq(type, STR("ERROR")) ||
        str_eq(js_str(json, "kind"), STR("Status"))) { /* the latter where it was refused */
        ok = take_error(w, object ? object : json);
    } else if (str_eq(type, STR("BOOKMARK"))) {
        put(&w->version, js_str(json_object_get(object, "metadata"), "resourceVersion"));
        if (w->silence.ms == MONO_NEVER.ms)
            w->silence = mono_add(w->m->now, SILENCE_MS);
    } else {
        struct k8s_object *o = k8s_object_new(w->resource, object, &err);
        ok = o || refuse(w, &err);
        if (o) {
            put(&w->version, o->version);
            if (str_eq(type, STR("DELETED"))) {
                forget(w, o->key);
                k8s_object_free(o);
            } else {
                store(w, o);
            }
        }
    }
    w->events += ok;
    json_decref(json);
    return ok;
}

bool k8s_watch_piece(struct k8s_watch *w, struct str bytes)
{
    w->heard = w->m->now;
    return json_split_feed(&w->split, bytes, w->stage == K8S_WATCH ? take_event : take_item, w);
}

/* ---- The end of a list, of a watch ---- */

static void forget_unlisted(struct k8s_watch *w)
{
    struct arena scratch;
    struct k8s_object *o;
    size_t n = 0;
    arena_init(&scratch, ARENA_NO_LIMIT);
    struct str *keys = arena_alloc_array(&scratch, w->objects.count, sizeof *keys);
    for (size_t i = 0; (o = map_next(&w->objects, &i)) != NULL;)
        if (o->listed != w->list)
            keys[n++] = arena_str(&scratch, o->key);
    for (size_t i = 0; i < n; i++)
        forget(w, keys[i]);
    arena_deinit(&scratch);
}

/* What stood around the items: the version, and whether there are more. */
static bool end_page(struct k8s_watch *w, struct err *err)
{
    json_t *json = js_parse(buf_view(&w->split.rest), err);
    const json_t *meta = json_object_get(json, "metadata");
    struct str version = js_str(meta, "resourceVersion");
    if (json && version.n == 0)
        err_set(err, ERR_INVALID, "a list has no resourceVersion");
    bool ok = json && version.n;
    if (ok) {
        put(&w->version, version);
        put(&w->next_page, js_str(meta, "continue"));
    }
    json_decref(json);
    return ok;
}

/* `pods is forbidden: User "x" cannot list resource "pods"...`: it stands in the answer. */
static bool check_list(struct k8s_watch *w, const struct answer *r, struct err *err)
{
    struct err ignored = { 0 };
    if (answer_check(r, err))
        return end_page(w, err);
    json_t *json = r->arrived ? js_parse(buf_view(&w->split.rest), &ignored) : NULL;
    struct str why = js_str(json, "message");
    if (why.n) {
        struct err status = *err;
        err_set(err, status.code, "%s: %.*s", status.text, STR_ARG(why));
    }
    json_decref(json);
    return false;
}

static void end_list(struct k8s_watch *w)
{
    if (w->next_page.n) {
        ask(w);
        return;
    }
    w->list_is_new = false;
    w->stage = K8S_WATCH;
    forget_unlisted(w);
    w->synced = true;
    ask(w);
}

static void count(struct k8s_watch *w, const struct answer *r)
{
    char code[16];
    snprintf(code, sizeof code, "%d", r->status);
    const struct str label = r->status ? str_c(code) : STR("<error>");
    counter_add_shared(metric_vec_counter(w->m->world->stats->kubernetes_requests, &label), 1);
}

static void fail(struct k8s_watch *w, const struct err *err)
{
    counter_add_shared(&w->m->world->stats->kubernetes_failures, 1);
    log_error("Failed to list or watch", LOG_ERR(err),
              LOG_CSTR("resource", resources[w->resource].name),
              LOG_CSTR("discovery", "kubernetes"), LOG_STR("config", w->m->consumer));
    retry(w);
}

static void end_watch(struct k8s_watch *w, const struct answer *r)
{
    struct err err = { 0 };
    bool refused = r->status && r->status != 200, forgotten = w->gone || r->status == 410;
    bool in_vain = r->status == 200 && w->events == 0 && w->backoff_ms > BACKOFF_MS_MIN &&
                   w->m->now.ms - w->since.ms < SHORT_WATCH_MS;
    if (r->status != 429 && (refused || forgotten || w->broken || in_vain))
        begin_list(w);
    w->broken = false;
    w->list_is_new = forgotten;
    if (refused && !forgotten) {
        (void)!answer_check(r, &err);
        fail(w, &err);
    } else if (w->events || w->m->now.ms - w->since.ms >=
                                SHORT_WATCH_MS) { /* it ended as they do after some minutes */
        w->backoff_ms = 0;
        ask(w);
    } else if (r->status) {
        retry(w);
    } else {
        fail(w, &r->err);
    }
}

void k8s_watch_answer(struct k8s_watch *w)
{
    struct ask *a = w->ask;
    const struct answer *r = &a->answer;
    struct err err = { 0 };
    w->ask = NULL;
    count(w, r);
    if (w->stage == K8S_WATCH) {
        end_watch(w, r);
    } else if (check_list(w, r, &err)) {
        end_list(w);
    } else {
        w->list_is_new = r->status == 410; /* a page that took too long */
        begin_list(w);
        fail(w, &err);
    }
    ask_free(a);
}

void k8s_watch_stop(struct k8s_watch *w)
{
    struct k8s_object *o;
    if (w->ask)
        mechanism_drop_ask(w->m, w->ask);
    for (size_t i = 0; (o = map_next(&w->objects, &i)) != NULL;)
        k8s_object_free(o);
    map_deinit(&w->objects);
    json_split_deinit(&w->split);
    buf_deinit(&w->version);
    buf_deinit(&w->next_page);
}
