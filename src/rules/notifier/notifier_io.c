/* Delivers queued alerts to the Alertmanagers over HTTP.
 *
 * Each entry of `alertmanagers` in the configuration is a section. A section has any number of
 * endpoints. An endpoint is a URL with a queue and at most one request in flight.
 *
 * - F1: An endpoint retains the configuration with which it sends, and switches to a new one only
 *   between requests.
 * - F2: An endpoint that is `leaving` accepts no new alerts. It is freed when its queue is drained.
 * - F3: A section adopts a new configuration only together with the targets that discovery returns
 *   for it. Sections are identified by position. After a reload, a position may belong to another
 *   entry, whose credentials must not be sent to the old endpoints. */
#include "rules/notifier/notifier_io.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "discovery/discovery.h"
#include "io/http_client/http_client.h"
#include "io/os/loop.h"

struct notifier_stats {
    struct metric_vec *latency, *latency_histogram, *errors, *sent, *dropped, *queue_length;
    struct gauge queue_capacity, discovered;
    struct counter pushed, popped, overflowed; /* Alerts, summed over all queues. */
    struct counter undelivered;                /* Alerts that no Alertmanager accepted. */
};

struct section {
    struct str name; /* The discovery consumer name, such as "config-0". */
    const struct alertmanager_config *config,
        /* `config` is NULL until the first discovery update, and each update sets it to `next`
         * (F3). */
        *next;
    void *owner;        /* Keeps `config` alive. The notifier's owner keeps `next` alive. */
    struct arena arena; /* Holds the URLs. */
    struct notifier_targets targets;
};

struct endpoint {
    struct notifier_io *io;
    struct endpoint *next;
    size_t section;
    struct str url;
    bool leaving;
    struct notifier_queue queue;
    const struct alertmanager_config *config;
    void *owner; /* Keeps `config` alive. */

    struct http_call call; /* In flight if `sending`, its number of alerts, is positive. */
    size_t sending;
    struct buf body;
    struct stopwatch watch;
    bool fails; /* The last request failed. */

    struct counter *errors, *sent, *dropped;
    struct gauge *queue_length;
    struct histogram *latency, *latency_histogram;
};

struct notifier_io {
    struct notifier_io_options o;
    struct http_client *client;
    struct discovery *discovery;
    struct section *sections;
    size_t sections_count;
    struct arena names; /* Holds the section names, which discovery borrows. */
    void *owner;
    struct endpoint *endpoints;
    struct notifier_stats stats;
};

static const double latency_bounds[] = { 0.01, 0.1, 1, 10 },
                    latency_quantiles[] = { 0.5, 0.9, 0.99 };

#define ENDPOINT_VEC(kind, field, name, help)                                                      \
    METRIC_VEC(kind, struct notifier_stats, field, name, help, "alertmanager")

static const struct metric_desc metrics[] = {
    METRIC_QUANTILES_VEC(struct notifier_stats, latency, "prometheus_notifications_latency_seconds",
                         "Response time of an Alertmanager to a batch of alerts, as a summary.",
                         "alertmanager", latency_quantiles),
    METRIC_HIST_VEC(struct notifier_stats, latency_histogram,
                    "prometheus_notifications_latency_histogram_seconds",
                    "Response time of an Alertmanager to a batch of alerts, as a histogram.",
                    "alertmanager", latency_bounds),
    ENDPOINT_VEC(COUNTER, errors, "prometheus_notifications_errors_total",
                 "Alerts in requests to an Alertmanager that failed."),
    ENDPOINT_VEC(COUNTER, sent, "prometheus_notifications_sent_total",
                 "Alerts posted to an Alertmanager."),
    ENDPOINT_VEC(COUNTER, dropped, "prometheus_notifications_dropped_total",
                 "Alerts that did not reach an Alertmanager because its queue overflowed or the "
                 "request failed."),
    ENDPOINT_VEC(GAUGE, queue_length, "prometheus_notifications_queue_length",
                 "Alerts waiting to be posted to an Alertmanager."),
    METRIC(GAUGE, struct notifier_stats, queue_capacity, "prometheus_notifications_queue_capacity",
           "Alerts that the queue for each Alertmanager can hold."),
    METRIC(GAUGE, struct notifier_stats, discovered,
           "prometheus_notifications_alertmanagers_discovered",
           "Alertmanagers to which alerts are currently sent."),
};

/* The same measurements under the names that the Thanos ruler exports. */
static const struct metric_desc ruler_metrics[] = {
    METRIC(COUNTER, struct notifier_stats, pushed, "thanos_alert_queue_alerts_pushed_total",
           "Alerts added to the queues of all Alertmanagers."),
    METRIC(COUNTER, struct notifier_stats, popped, "thanos_alert_queue_alerts_popped_total",
           "Alerts removed from the queues of all Alertmanagers for sending."),
    METRIC(COUNTER, struct notifier_stats, overflowed, "thanos_alert_queue_alerts_dropped_total",
           "Alerts lost because a queue overflowed."),
    METRIC(GAUGE, struct notifier_stats, queue_capacity, "thanos_alert_queue_capacity",
           "Alerts that the queue for each Alertmanager can hold."),
    ENDPOINT_VEC(GAUGE, queue_length, "thanos_alert_queue_length",
                 "Alerts waiting to be posted to an Alertmanager."),
    ENDPOINT_VEC(COUNTER, sent, "thanos_alert_sender_alerts_sent_total",
                 "Alerts posted to an Alertmanager."),
    ENDPOINT_VEC(COUNTER, errors, "thanos_alert_sender_errors_total",
                 "Alerts in requests to an Alertmanager that failed."),
    METRIC(COUNTER, struct notifier_stats, undelivered, "thanos_alert_sender_alerts_dropped_total",
           "Alerts that no Alertmanager accepted."),
    METRIC_HIST_VEC(struct notifier_stats, latency_histogram, "thanos_alert_sender_latency_seconds",
                    "Response time of an Alertmanager to a batch of alerts.", "alertmanager",
                    latency_bounds),
};

/* Replaces the reference in *held with a new reference to `owner`. Either may be NULL. */
static void replace_owner(struct notifier_io *f, void **held, void *owner)
{
    if (owner)
        f->o.retain(owner);
    if (*held)
        f->o.release(*held);
    *held = owner;
}

/* ---- Endpoints ---- */

static void endpoint_configure(struct endpoint *p)
{
    struct notifier_io *f = p->io;
    ASSERT(!p->leaving && !p->sending);                                       /* F1, F2 */
    ASSERT(p->section < f->sections_count && f->sections[p->section].config); /* F3 */
    replace_owner(f, &p->owner, f->sections[p->section].owner);
    p->config = f->sections[p->section].config;
}

static void endpoint_new(struct notifier_io *f, size_t section, struct str url)
{
    struct endpoint *p = MEM_NEW(struct endpoint);
    p->io = f;
    p->section = section;
    p->url = str_of(mem_dup(url.p, url.n), url.n);
    p->queue.capacity = f->o.queue_capacity;

    p->errors = metric_vec_counter(f->stats.errors, &url);
    p->sent = metric_vec_counter(f->stats.sent, &url);
    p->dropped = metric_vec_counter(f->stats.dropped, &url);
    p->queue_length = metric_vec_gauge(f->stats.queue_length, &url);
    p->latency = metric_vec_histogram(f->stats.latency, &url);
    p->latency_histogram = metric_vec_histogram(f->stats.latency_histogram, &url);

    p->next = f->endpoints;
    f->endpoints = p;
    endpoint_configure(p);
}

static void endpoint_free(struct endpoint *p)
{
    struct notifier_io *f = p->io;
    struct endpoint **link = &f->endpoints;
    bool shared = false; /* Another section may use the same URL and its metrics. */
    while (*link != p)
        link = &(*link)->next;
    *link = p->next;

    for (const struct endpoint *o = f->endpoints; o; o = o->next)
        shared = shared || str_eq(o->url, p->url);
    struct metric_vec *const all[] = { f->stats.latency, f->stats.latency_histogram,
                                       f->stats.errors,  f->stats.sent,
                                       f->stats.dropped, f->stats.queue_length };
    for (size_t i = 0; !shared && i < ARRAY_LEN(all); i++)
        metric_vec_remove(all[i], &p->url);

    notifier_queue_deinit(&p->queue);
    f->o.release(p->owner);
    buf_deinit(&p->body);
    mem_free((void *)(uintptr_t)p->url.p);
    mem_free(p);
}

static void endpoint_send(struct endpoint *p);

/* Returns true if all endpoints are failing and p is the first. Only that endpoint counts
 * undelivered alerts, so that each is counted once. */
static bool counts_undelivered(const struct endpoint *p)
{
    for (const struct endpoint *o = p->io->endpoints; o; o = o->next)
        if (!o->fails)
            return false;
    return p == p->io->endpoints;
}

/* Records the outcome of a request and starts the next one. */
static void sent(void *arg, const struct http_result *r)
{
    struct endpoint *p = arg;
    size_t n = p->sending;
    bool ok = r->arrived && r->status / 100 == 2;
    ASSERT(n > 0 && n <= p->io->o.batch);

    p->sending = 0;
    p->fails = !ok;

    if (ok) {
        counter_add_shared(p->sent, n);
        histogram_observe(p->latency, stopwatch_seconds(p->watch));
        histogram_observe(p->latency_histogram, stopwatch_seconds(p->watch));
    } else {
        struct err err = r->err;
        if (r->arrived)
            err_set(&err, ERR_UNAVAILABLE, "bad response status %d %.*s", r->status,
                    STR_ARG(http_status_text(r->status)));
        log_error("Failed to send alerts to Alertmanager", LOG_STR("component", STR("notifier")),
                  LOG_STR("alertmanager", p->url), LOG_INT("count", n), LOG_ERR(&err));
        counter_add_shared(p->errors, n);
        counter_add_shared(p->dropped, n);
        if (counts_undelivered(p))
            counter_add(&p->io->stats.undelivered, n);
    }

    endpoint_send(p);
}

/* Sends the next batch unless a request is in flight. Frees the endpoint if it is leaving and its
 * queue is empty. */
static void endpoint_send(struct endpoint *p)
{
    static const struct http_header json = { STR_INIT("Content-Type"),
                                             STR_INIT("application/json") };
    struct notifier_io *f = p->io;

    if (p->sending)
        return;
    if (p->queue.n == 0) {
        if (p->leaving)
            endpoint_free(p);
        return;
    }

    if (!p->leaving)
        endpoint_configure(p);
    buf_reset(&p->body);
    p->sending = notifier_queue_pop_batch(&p->queue, f->o.batch, &p->body);
    counter_add(&f->stats.popped, p->sending);
    gauge_set(p->queue_length, (double)p->queue.n);

    p->watch = stopwatch_start();
    p->call = (struct http_call){ .method = STR("POST"),
                                  .url = p->url,
                                  .headers = &json,
                                  .headers_count = 1,
                                  .body = buf_view(&p->body),
                                  .config = &p->config->http,
                                  .timeout_ms = p->config->timeout_ms,
                                  .done = sent,
                                  .arg = p };
    http_client_send(f->client, &p->call);
}

static void endpoint_drain(struct endpoint *p)
{
    p->leaving = true;
    endpoint_send(p);
}

/* ---- Discovery updates ---- */

static struct endpoint *find_endpoint(const struct notifier_io *f, size_t section, struct str url)
{
    for (struct endpoint *p = f->endpoints; p; p = p->next)
        if (p->section == section && !p->leaving && str_eq(p->url, url))
            return p;
    return NULL;
}

/* Updates the gauge of discovered Alertmanagers and calls the change callback. */
static void count_discovered(struct notifier_io *f)
{
    size_t n = 0;
    for (size_t i = 0; i < f->sections_count; i++)
        n += f->sections[i].targets.urls_count;
    gauge_set(&f->stats.discovered, (double)n);
    f->o.moved(f->o.arg);
}

/* Handles new targets for a section: adopts its pending configuration, creates endpoints for new
 * URLs and drains the others. Releases `set`. */
static void updated(void *arg, struct str consumer, const struct target_set *set)
{
    struct notifier_io *f = arg;
    struct err err = { 0 };
    size_t at = 0;
    while (at < f->sections_count && !str_eq(f->sections[at].name, consumer))
        at++;
    if (at == f->sections_count) {
        target_set_release(set);
        return;
    }

    struct section *s = &f->sections[at];
    replace_owner(f, &s->owner, f->owner);
    s->config = s->next;
    arena_reset(&s->arena);
    notifier_targets_build(s->config, set, &s->arena, &s->targets, &err);
    target_set_release(set);

    if (err.code != ERR_NONE)
        log_error("Failed to build Alertmanager URLs from discovered targets",
                  LOG_STR("component", STR("notifier")), LOG_ERR(&err));

    for (size_t i = 0; i < s->targets.urls_count; i++)
        if (!find_endpoint(f, at, s->targets.urls[i]))
            endpoint_new(f, at, s->targets.urls[i]);
    for (struct endpoint *p = f->endpoints, *next; p; p = next) {
        next = p->next;
        if (p->section == at && !p->leaving &&
            !str_among(s->targets.urls, s->targets.urls_count, p->url))
            endpoint_drain(p);
    }

    count_discovered(f);
}

/* ---- Configuration ---- */

static void section_deinit(struct notifier_io *f, struct section *s)
{
    replace_owner(f, &s->owner, NULL);
    arena_deinit(&s->arena);
}

void notifier_io_apply(struct notifier_io *f, const struct alerting_config *c, void *owner)
{
    size_t n = c->alertmanagers_count, before_count = f->sections_count;
    struct discovery_consumer *consumers = mem_alloc_array(n, sizeof *consumers);
    struct section *before = f->sections;
    f->sections = mem_alloc_array(n, sizeof *f->sections);
    f->sections_count = n;
    replace_owner(f, &f->owner, owner);

    for (size_t i = 0; i < n; i++) {
        struct section *s = &f->sections[i];
        if (i < before_count) {
            *s = before[i]; /* The old targets stay in use until the next discovery update (F3). */
        } else {
            arena_init(&s->arena, ARENA_NO_LIMIT);
            s->name = arena_printf(&f->names, "config-%zu", i);
        }
        s->next = &c->alertmanagers[i];
        consumers[i] = (struct discovery_consumer){ .name = s->name,
                                                    .configs = &c->alertmanagers[i].discovery,
                                                    .retain = f->o.retain,
                                                    .release = f->o.release,
                                                    .owner = owner };
    }

    for (size_t i = n; i < before_count; i++)
        section_deinit(f, &before[i]);
    for (struct endpoint *p = f->endpoints, *next; p; p = next) {
        next = p->next;
        if (p->section >= n && !p->leaving)
            endpoint_drain(p);
    }

    discovery_apply(f->discovery, consumers, n);
    mem_free(consumers);
    mem_free(before);
    count_discovered(f);
}

/* ---- Alerts ---- */

void notifier_io_send(struct notifier_io *f, const struct alert_spec *alerts, size_t n)
{
    struct arena a;
    arena_init_recycled(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < f->sections_count; i++) {
        const struct alertmanager_config *c = f->sections[i].config;
        if (!c)
            continue;

        struct alert_spec *relabeled = arena_alloc_array(&a, n, sizeof *relabeled);
        size_t kept = notifier_relabel(c->alert_relabel, c->alert_relabel_count,
                                       (struct labels){ 0 }, &a, alerts, n, relabeled);
        struct notifier_alert **texts =
            arena_alloc_array(&a, kept, sizeof(struct notifier_alert *));
        for (size_t k = 0; k < kept; k++)
            texts[k] = notifier_alert_new(&relabeled[k]);

        for (struct endpoint *p = f->endpoints, *next; kept && p; p = next) {
            next = p->next;
            if (p->section != i || p->leaving)
                continue;
            size_t dropped = notifier_queue_add(&p->queue, texts, kept);
            if (dropped)
                log_warn("Alert notification queue full, dropping alerts",
                         LOG_STR("component", STR("notifier")), LOG_STR("alertmanager", p->url),
                         LOG_INT("count", dropped));

            counter_add_shared(p->dropped, dropped);
            counter_add(&f->stats.pushed, kept);
            counter_add(&f->stats.overflowed, dropped);
            gauge_set(p->queue_length, (double)p->queue.n);
            endpoint_send(p);
        }

        for (size_t k = 0; k < kept; k++)
            notifier_alert_release(texts[k]);
    }
    arena_deinit(&a);
}

bool notifier_io_idle(const struct notifier_io *f)
{
    for (const struct endpoint *p = f->endpoints; p; p = p->next)
        if (p->sending || p->queue.n)
            return false;
    return true;
}

void notifier_io_targets(const struct notifier_io *f, struct arena *a, struct notifier_targets *out)
{
    size_t urls = 0, dropped = 0;
    for (size_t i = 0; i < f->sections_count; i++) {
        urls += f->sections[i].targets.urls_count;
        dropped += f->sections[i].targets.dropped_count;
    }

    *out =
        (struct notifier_targets){ .urls = arena_alloc_array(a, urls, sizeof *out->urls),
                                   .dropped = arena_alloc_array(a, dropped, sizeof *out->dropped) };

    for (size_t i = 0; i < f->sections_count; i++) {
        const struct notifier_targets *p = &f->sections[i].targets;
        for (size_t k = 0; k < p->urls_count; k++)
            out->urls[out->urls_count++] = arena_str(a, p->urls[k]);
        for (size_t k = 0; k < p->dropped_count; k++)
            out->dropped[out->dropped_count++] = arena_str(a, p->dropped[k]);
    }
}

/* ---- Creation and destruction ---- */

struct notifier_io *notifier_io_new(const struct notifier_io_options *options)
{
    struct notifier_io *f = MEM_NEW(struct notifier_io);
    ASSERT(options->batch > 0); /* A request with no alerts would look like no request. */
    f->o = *options;
    arena_init(&f->names, ARENA_NO_LIMIT);

    f->client = http_client_new(options->loop,
                                &(struct http_client_options){ .user_agent = options->user_agent,
                                                               .dns_pool = DNS_POOL_ALERTING });
    f->discovery = discovery_new(&(struct discovery_options){ .loop = options->loop,
                                                              .fs = options->fs,
                                                              .user_agent = options->user_agent,
                                                              .purpose = "notify",
                                                              .stats = options->discovery_stats,
                                                              .updated = updated,
                                                              .arg = f });

    metric_stats_init(metrics, ARRAY_LEN(metrics), &f->stats);
    metric_registry_add(options->registry, metrics, ARRAY_LEN(metrics), &f->stats, NULL, NULL);
    if (options->is_ruler)
        metric_registry_add(options->registry, ruler_metrics, ARRAY_LEN(ruler_metrics), &f->stats,
                            NULL, NULL);
    gauge_set(&f->stats.queue_capacity, (double)options->queue_capacity);
    return f;
}

void notifier_io_free(struct notifier_io *f)
{
    if (!f)
        return;

    discovery_free(f->discovery);
    for (struct endpoint *p = f->endpoints; p; p = p->next) {
        http_client_cancel(f->client, &p->call);
        counter_add_shared(p->dropped, p->queue.n + p->sending);
    }
    while (f->endpoints)
        endpoint_free(f->endpoints);

    http_client_free(f->client);
    for (size_t i = 0; i < f->sections_count; i++)
        section_deinit(f, &f->sections[i]);
    replace_owner(f, &f->owner, NULL);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &f->stats);
    arena_deinit(&f->names);
    mem_free(f->sections);
    mem_free(f);
}
