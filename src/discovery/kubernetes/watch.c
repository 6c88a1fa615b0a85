/* Implements the list and watch protocol of the Kubernetes API.
 *
 * Invariants:
 * - W1: For a leader, exactly one of these holds: a request is in flight, the watch waits for the credential
 *   plugin, or `retry` is the time of the next request.
 * - W2: An object that is missing from a list is deleted only when the list is complete.
 * - W3: The resource version advances only with an event that is handled, so a broken watch skips
 *   nothing.
 * - W4: An error in a watch leads to a new list, because resuming from the same version would
 *   repeat the error. Status 429 is an exception, to avoid loading a busy server.
 * - W5: Only a successful watch resets the backoff. Otherwise successful lists and failing watches
 *   would alternate every second. */
#include "discovery/kubernetes/watch.h"

#include "base/json/tree.h"
#include "base/log.h"

#include <stdio.h>

#define PAGE           500
#define BACKOFF_MS_MIN 800
#define BACKOFF_MS_MAX 30000

/* The watch timeout is random, between this value and twice this value. */
#define WATCH_S_MIN    300
#define WATCH_GRACE_MS 30000

/* A watch that ends sooner than this without events is retried with backoff. */
#define SHORT_WATCH_MS  1000
#define LIST_TIMEOUT_MS 60000
#define IDLE_TIMEOUT_MS 180000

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

static void set_text(struct buf *b, struct str text)
{
    buf_reset(b);
    buf_str(b, text);
}

/* ---- Sending requests ---- */
static void send_request(struct k8s_watch *w)
{
    struct k8s_plugin *plugin = w->client->plugin;
    w->retry = w->idle_check = MONO_NEVER;
    w->awaits_plugin = plugin && !k8s_plugin_ready(plugin, w->m);
    if (w->awaits_plugin)
        return;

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
        else if (!w->bypass_cache)
            buf_c(&url, "&resourceVersion=0"); /* Allow a response from the API server's cache. */
    }

    if (w->selector && w->selector->label.n)
        http_form_add(&url, "labelSelector", w->selector->label);
    if (w->selector && w->selector->field.n)
        http_form_add(&url, "fieldSelector", w->selector->field);

    w->request = mechanism_request(w->m, SD_REQUEST_HTTP, buf_view(&url));
    buf_deinit(&url);
    w->request->http = w->client->http;
    w->request->streamed = true;
    w->request->accept_gzip = w->stage == K8S_LIST;
    w->request->user_data = w;
    w->request->timeout_ms =
        w->stage == K8S_WATCH ? seconds * 1000 + WATCH_GRACE_MS : LIST_TIMEOUT_MS;
    sd_request_add_header(w->request, "Accept", STR("application/json"));
    if (plugin) {
        k8s_plugin_authorize(plugin, w->request);
        w->credentials = plugin->generation;
    }

    w->since = w->last_received = w->m->now;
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

/* ---- Sharing ---- */

static bool can_share(const struct k8s_watch *a, const struct k8s_watch *b)
{
    static const struct kubernetes_selector all;
    const struct kubernetes_selector *x = a->selector ? a->selector : &all,
                                     *y = b->selector ? b->selector : &all;
    return a->resource == b->resource &&
           (!resources[a->resource].namespaced || str_eq(a->namespace, b->namespace)) &&
           str_eq(x->label, y->label) && str_eq(x->field, y->field) &&
           k8s_client_eq(a->client, b->client);
}

static struct k8s_watch *find_leader(const struct k8s_watch *w)
{
    struct k8s_watch *const *leaders = w->m->env->kubernetes_watches;
    struct k8s_watch *leader = leaders ? *leaders : NULL;
    while (leader && !can_share(leader, w))
        leader = leader->next_leader;
    return leader;
}

/* Makes w the leader of itself and of the watches that follow it in the list. */
static void become_leader(struct k8s_watch *w)
{
    struct k8s_watch **leaders = w->m->env->kubernetes_watches;
    for (struct k8s_watch *user = w; user; user = user->next_follower)
        user->leader = w;
    if (leaders) {
        w->next_leader = *leaders;
        *leaders = w;
    }
}

/* Removes the leader w from the shared list. Its first follower, if there is one, takes over the
 * objects and sends the next request with its own client. An incomplete list starts again. */
static void resign(struct k8s_watch *w)
{
    struct k8s_watch **link = w->m->env->kubernetes_watches, *successor = w->next_follower;
    if (link) {
        while (*link != w)
            link = &(*link)->next_leader;
        *link = w->next_leader;
    }
    if (!successor)
        return;

    mechanism_affect(w->m, successor->m);
    become_leader(successor);
    successor->objects = w->objects;
    w->objects = (struct map){ 0 };
    successor->synced = w->synced;
    successor->list = w->list;
    successor->bypass_cache = w->bypass_cache;
    successor->stage = w->stage;
    set_text(&successor->version, buf_view(&w->version));
    if (successor->stage == K8S_LIST)
        begin_list(successor);

    /* The request waits for a wake-up, because the same reload may stop the successor too. */
    successor->retry = successor->m->wake = w->m->now;
}

static void stop_following(struct k8s_watch *w)
{
    struct k8s_watch **link = &w->leader->next_follower;
    while (*link != w)
        link = &(*link)->next_follower;
    *link = w->next_follower;
}

/* Reports a change to the leader w and to its followers. */
static void report_change(struct k8s_watch *w, const struct k8s_object *before,
                          const struct k8s_object *now)
{
    for (struct k8s_watch *user = w; user; user = user->next_follower) {
        mechanism_affect(w->m, user->m);
        user->changed(user, before, now);
    }
}

static void mark_synced(struct k8s_watch *w)
{
    w->synced = true;
    for (struct k8s_watch *user = w; user; user = user->next_follower) {
        mechanism_affect(w->m, user->m);
        user->became_synced(user);
    }
}

const struct map *k8s_watch_objects(const struct k8s_watch *w)
{
    return &w->leader->objects;
}

bool k8s_watch_is_synced(const struct k8s_watch *w)
{
    return w->leader->synced;
}

/* ---- Scheduling ---- */

void k8s_watch_start(struct k8s_watch *w)
{
    w->leader = find_leader(w);
    if (w->leader) {
        w->next_follower = w->leader->next_follower;
        w->leader->next_follower = w;
        w->retry = w->idle_check = MONO_NEVER;
        return;
    }

    become_leader(w);
    begin_list(w);
    send_request(w);
}

mono_ms k8s_watch_next(const struct k8s_watch *w)
{
    return w->request ? w->idle_check : w->retry;
}

void k8s_watch_wake(struct k8s_watch *w)
{
    mono_ms until = mono_add(w->last_received, IDLE_TIMEOUT_MS);
    if (w->request && mono_before(w->m->now, until)) {
        w->idle_check = until;
        return;
    }

    if (w->request) {
        log_warn("Kubernetes watch received no data, reconnecting",
                 LOG_CSTR("resource", resources[w->resource].name),
                 LOG_CSTR("discovery", "kubernetes"), LOG_STR("config", w->m->consumer));
        mechanism_cancel_request(w->m, w->request);
        w->request = NULL;
    }

    send_request(w);
}

/* Schedules a retry with exponential backoff and jitter. */
static void retry(struct k8s_watch *w)
{
    int64_t ms = w->backoff_ms ? 2 * w->backoff_ms : BACKOFF_MS_MIN;
    w->backoff_ms = ms < BACKOFF_MS_MAX ? ms : BACKOFF_MS_MAX;
    w->retry = mono_add(w->m->now,
                        w->backoff_ms + (int64_t)rng_below(&w->m->rng, (uint64_t)w->backoff_ms));
}

void k8s_watch_on_plugin_finished(struct k8s_watch *w, bool succeeded)
{
    if (!w->awaits_plugin)
        return;

    w->awaits_plugin = false;
    if (succeeded)
        send_request(w);
    else
        retry(w);
}

/* ---- Objects ---- */

/* Stores an object, takes ownership of it and reports the change. New objects beyond
 * K8S_OBJECTS_MAX are discarded and counted, and a warning is logged once per list. */
static void store(struct k8s_watch *w, struct k8s_object *now)
{
    struct k8s_object *before = map_remove(&w->objects, now->key);
    if (!before && w->objects.count == K8S_OBJECTS_MAX) {
        counter_add_shared(&w->m->env->stats->kubernetes_objects_dropped, 1);
        if (w->overflowed_list != w->list)
            log_warn("Too many Kubernetes objects, ignoring further ones",
                     LOG_CSTR("resource", resources[w->resource].name),
                     LOG_INT("limit", K8S_OBJECTS_MAX), LOG_CSTR("discovery", "kubernetes"),
                     LOG_STR("config", w->m->consumer));
        w->overflowed_list = w->list;
        k8s_object_free(now);
        return;
    }

    now->listed = w->list;
    map_put(&w->objects, now->key, now);

    /* A repeated list also returns unchanged objects. */
    if (!before || !str_eq(before->version, now->version))
        report_change(w, before, now);
    k8s_object_free(before);
}

static void remove_object(struct k8s_watch *w, struct str key)
{
    struct k8s_object *before = map_remove(&w->objects, key);
    if (before)
        report_change(w, before, NULL);
    k8s_object_free(before);
}

/* Logs invalid data and marks the watch as broken. Returns false, which ends the request. */
static bool reject_response(struct k8s_watch *w, const struct err *err)
{
    w->broken = true;
    log_warn("Invalid response from the Kubernetes API", LOG_ERR(err),
             LOG_CSTR("resource", resources[w->resource].name), LOG_CSTR("discovery", "kubernetes"),
             LOG_STR("config", w->m->consumer));
    return false;
}

static bool handle_item(void *arg, struct str text)
{
    struct k8s_watch *w = arg;
    struct err err = { 0 };
    json_t *json = k8s_parse_object(text, &err);
    struct k8s_object *o = json ? k8s_object_new(w->resource, json, &err) : NULL;
    json_decref(json);
    if (!o)
        return reject_response(w, &err);
    store(w, o);
    return true;
}

static bool handle_error(struct k8s_watch *w, const json_t *status)
{
    struct err err = { 0 };
    struct str reason = js_str(status, "reason");
    w->gone = js_i64(status, "code") == 410 || str_eq(reason, STR("Expired")) ||
              str_eq(reason, STR("Gone"));
    if (w->gone || js_i64(status, "code") == 429)
        return false;
    err_set(&err, ERR_UNAVAILABLE, "%.*s", STR_ARG(js_str(status, "message")));
    return reject_response(w, &err);
}

static bool handle_event(void *arg, struct str text)
{
    struct k8s_watch *w = arg;
    struct err err = { 0 };
    json_t *json = k8s_parse_event(text, &err);
    if (!json)
        return reject_response(w, &err);

    struct str type = js_str(json, "type");
    const json_t *object = json_object_get(json, "object");
    bool ok = true;

    /* A rejected request returns a bare Status object instead of an ERROR event. */
    if (str_eq(type, STR("ERROR")) || str_eq(js_str(json, "kind"), STR("Status"))) {
        ok = handle_error(w, object ? object : json);
    } else if (str_eq(type, STR("BOOKMARK"))) {
        set_text(&w->version, js_str(json_object_get(object, "metadata"), "resourceVersion"));
        if (w->idle_check.ms == MONO_NEVER.ms)
            w->idle_check = mono_add(w->m->now, IDLE_TIMEOUT_MS);
    } else {
        struct k8s_object *o = k8s_object_new(w->resource, object, &err);
        ok = o || reject_response(w, &err);
        if (o) {
            set_text(&w->version, o->version);
            if (str_eq(type, STR("DELETED"))) {
                remove_object(w, o->key);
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

bool k8s_watch_on_data(struct k8s_watch *w, struct str bytes)
{
    w->last_received = w->m->now;
    return json_split_feed(&w->split, bytes, w->stage == K8S_WATCH ? handle_event : handle_item, w);
}

/* ---- Completing a list or watch ---- */
static void remove_unlisted(struct k8s_watch *w)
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
        remove_object(w, keys[i]);
    arena_deinit(&scratch);
}

/* Reads the resource version and the continue token from the text around the items. */
static bool end_page(struct k8s_watch *w, struct err *err)
{
    json_t *json = js_parse(buf_view(&w->split.rest), err);
    const json_t *meta = json_object_get(json, "metadata");
    struct str version = js_str(meta, "resourceVersion");
    if (json && version.n == 0)
        err_set(err, ERR_INVALID, "a list has no resourceVersion");
    bool ok = json && version.n;

    if (ok) {
        set_text(&w->version, version);
        set_text(&w->next_page, js_str(meta, "continue"));
    }
    json_decref(json);
    return ok;
}

/* Checks a list response. On failure, adds the server's message to err, such as "pods is
 * forbidden". */
static bool check_list(struct k8s_watch *w, const struct sd_response *r, struct err *err)
{
    struct err ignored = { 0 };
    if (sd_response_check(r, err))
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
        send_request(w);
        return;
    }

    w->bypass_cache = false;
    w->stage = K8S_WATCH;
    remove_unlisted(w);
    if (!w->synced)
        mark_synced(w);
    send_request(w);
}

static void count_response(struct k8s_watch *w, const struct sd_response *r)
{
    char code[16];
    snprintf(code, sizeof code, "%d", r->status);
    const struct str label = r->status ? str_c(code) : STR("<error>");
    counter_add_shared(metric_vec_counter(w->m->env->stats->kubernetes_requests, &label), 1);
}

static void fail(struct k8s_watch *w, const struct err *err)
{
    counter_add_shared(&w->m->env->stats->kubernetes_failures, 1);
    log_error("Failed to list or watch Kubernetes objects", LOG_ERR(err),
              LOG_CSTR("resource", resources[w->resource].name),
              LOG_CSTR("discovery", "kubernetes"), LOG_STR("config", w->m->consumer));
    retry(w);
}

/* Decides whether to resume a finished watch or to list again, and whether to back off first. */
static void end_watch(struct k8s_watch *w, const struct sd_response *r)
{
    struct err err = { 0 };
    bool rejected = r->status && r->status != 200, expired = w->gone || r->status == 410;
    bool unproductive = r->status == 200 && w->events == 0 && w->backoff_ms > BACKOFF_MS_MIN &&
                        w->m->now.ms - w->since.ms < SHORT_WATCH_MS;

    if (r->status != 429 && (rejected || expired || w->broken || unproductive))
        begin_list(w);
    w->broken = false;
    w->bypass_cache = expired;

    if (rejected && !expired) {
        (void)!sd_response_check(r, &err);
        fail(w, &err);
    } else if (w->events || w->m->now.ms - w->since.ms >= SHORT_WATCH_MS) {
        /* The watch ended normally, as it does every few minutes. */
        w->backoff_ms = 0;
        send_request(w);
    } else if (r->status) {
        retry(w);
    } else {
        fail(w, &r->err);
    }
}

void k8s_watch_on_response(struct k8s_watch *w)
{
    struct sd_request *a = w->request;
    const struct sd_response *r = &a->response;
    struct err err = { 0 };
    w->request = NULL;
    count_response(w, r);
    if (r->status == 401 && w->client->plugin)
        k8s_plugin_invalidate(w->client->plugin, w->credentials);

    if (w->stage == K8S_WATCH) {
        end_watch(w, r);
    } else if (check_list(w, r, &err)) {
        end_list(w);
    } else {
        /* Status 410 means that the continue token has expired. */
        w->bypass_cache = r->status == 410;
        begin_list(w);
        fail(w, &err);
    }

    sd_request_free(a);
}

void k8s_watch_stop(struct k8s_watch *w)
{
    struct k8s_object *o;
    if (w->leader == w)
        resign(w);
    else
        stop_following(w);

    if (w->request)
        mechanism_cancel_request(w->m, w->request);
    for (size_t i = 0; (o = map_next(&w->objects, &i)) != NULL;)
        k8s_object_free(o);
    map_deinit(&w->objects);
    json_split_deinit(&w->split);
    buf_deinit(&w->version);
    buf_deinit(&w->next_page);
}
