/*     section (alertmanagers[i]) 1 --- n place (a URL): queue, at most one request
 *
 * F1  A place holds the configuration that it sends by, and takes a new one between two requests.
 * F2  A place that is `leaving` gets nothing new, sends what it has, and goes.
 * F3  A section takes a new configuration only together with the places that discovery names for it. Sections go by their number, which
 *     after a reload may be another's, whose credentials are not for these places. */
#include "rules/notifier/notifier_io.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "discovery/discovery.h"
#include "io/http_client/http_client.h"
#include "io/os/loop.h"

struct forward_stats {
    struct metric_vec *latency, *latency_histogram, *errors, *sent, *dropped, *queue_length;
    struct gauge queue_capacity, discovered;
    struct counter pushed, popped, overflown; /* alerts, in all queues */
    struct counter untold;                    /* that no Alertmanager took */
};

struct section {
    struct str name; /* "config-0" */
    const struct alertmanager_config *config,
        *next;          /* F3; config is NULL until discovery has spoken */
    void *owner;        /* of config; next is the forward_io's owner's */
    struct arena arena; /* of places */
    struct forward_places places;
};

struct place {
    struct forward_io *io;
    struct place *next;
    size_t section;
    struct str url;
    bool leaving;
    struct forward_queue queue;
    const struct alertmanager_config *config;
    void *owner; /* of config */

    struct http_call call; /* under way if sending > 0 */
    size_t sending;
    struct buf body;
    struct stopwatch watch;
    bool fails; /* the last request did */

    struct counter *errors, *sent, *dropped;
    struct gauge *queue_length;
    struct histogram *latency, *latency_histogram;
};

struct forward_io {
    struct forward_io_options o;
    struct http_client *client;
    struct discovery *discovery;
    struct section *sections;
    size_t sections_count;
    struct arena names; /* of sections; discovery keeps them */
    void *owner;
    struct place *places;
    struct forward_stats stats;
};

static const double latency_bounds[] = { 0.01, 0.1, 1, 10 },
                    latency_quantiles[] = { 0.5, 0.9, 0.99 };

#define PLACE_VEC(kind, field, name, help)                                                         \
    METRIC_VEC(kind, struct forward_stats, field, name, help, "alertmanager")

static const struct metric_desc metrics[] = {
    METRIC_QUANTILES_VEC(struct forward_stats, latency, "prometheus_notifications_latency_seconds",
                         "Response time of an Alertmanager to a batch of alerts, as a summary.",
                         "alertmanager", latency_quantiles),
    METRIC_HIST_VEC(struct forward_stats, latency_histogram,
                    "prometheus_notifications_latency_histogram_seconds",
                    "Response time of an Alertmanager to a batch of alerts, as a histogram.",
                    "alertmanager", latency_bounds),
    PLACE_VEC(COUNTER, errors, "prometheus_notifications_errors_total",
              "Alerts in requests to an Alertmanager that failed."),
    PLACE_VEC(COUNTER, sent, "prometheus_notifications_sent_total",
              "Alerts posted to an Alertmanager."),
    PLACE_VEC(COUNTER, dropped, "prometheus_notifications_dropped_total",
              "Alerts that did not reach an Alertmanager because its queue overflowed or the "
              "request failed."),
    PLACE_VEC(GAUGE, queue_length, "prometheus_notifications_queue_length",
              "Alerts waiting to be posted to an Alertmanager."),
    METRIC(GAUGE, struct forward_stats, queue_capacity, "prometheus_notifications_queue_capacity",
           "Alerts that the queue for each Alertmanager can hold."),
    METRIC(GAUGE, struct forward_stats, discovered,
           "prometheus_notifications_alertmanagers_discovered",
           "Alertmanagers to which alerts are currently sent."),
};

/* The same under other names: thanos pkg/alert/alert.go. */
static const struct metric_desc ruler_metrics[] = {
    METRIC(COUNTER, struct forward_stats, pushed, "thanos_alert_queue_alerts_pushed_total",
           "Alerts added to the queues of all Alertmanagers."),
    METRIC(COUNTER, struct forward_stats, popped, "thanos_alert_queue_alerts_popped_total",
           "Alerts removed from the queues of all Alertmanagers for sending."),
    METRIC(COUNTER, struct forward_stats, overflown, "thanos_alert_queue_alerts_dropped_total",
           "Alerts lost because a queue overflowed."),
    METRIC(GAUGE, struct forward_stats, queue_capacity, "thanos_alert_queue_capacity",
           "Alerts that the queue for each Alertmanager can hold."),
    PLACE_VEC(GAUGE, queue_length, "thanos_alert_queue_length",
              "Alerts waiting to be posted to an Alertmanager."),
    PLACE_VEC(COUNTER, sent, "thanos_alert_sender_alerts_sent_total",
              "Alerts posted to an Alertmanager."),
    PLACE_VEC(COUNTER, errors, "thanos_alert_sender_errors_total",
              "Alerts in requests to an Alertmanager that failed."),
    METRIC(COUNTER, struct forward_stats, untold, "thanos_alert_sender_alerts_dropped_total",
           "Alerts that no Alertmanager accepted."),
    METRIC_HIST_VEC(struct forward_stats, latency_histogram, "thanos_alert_sender_latency_seconds",
                    "Response time of an Alertmanager to a batch of alerts.", "alertmanager",
                    latency_bounds),
};

/* Either owner may be NULL. */
static void hold(struct forward_io *f, void **held, void *owner)
{
    if (owner)
        f->o.retain(owner);
    if (*held)
        f->o.release(*held);
    *held = owner;
}

/* ---- places ---- */

static void place_configure(struct place *p)
{
    struct forward_io *f = p->io;
    ASSERT(!p->leaving && !p->sending);                                       /* F1, F2 */
    ASSERT(p->section < f->sections_count && f->sections[p->section].config); /* F3 */
    hold(f, &p->owner, f->sections[p->section].owner);
    p->config = f->sections[p->section].config;
}

static void place_new(struct forward_io *f, size_t section, struct str url)
{
    struct place *p = MEM_NEW(struct place);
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
    p->next = f->places;
    f->places = p;
    place_configure(p);
}

static void place_free(struct place *p)
{
    struct forward_io *f = p->io;
    struct place **link = &f->places;
    bool shared = false; /* another section tells the same Alertmanager */
    while (*link != p)
        link = &(*link)->next;
    *link = p->next;
    for (const struct place *o = f->places; o; o = o->next)
        shared = shared || str_eq(o->url, p->url);
    struct metric_vec *const all[] = { f->stats.latency, f->stats.latency_histogram,
                                       f->stats.errors,  f->stats.sent,
                                       f->stats.dropped, f->stats.queue_length };
    for (size_t i = 0; !shared && i < ARRAY_LEN(all); i++)
        metric_vec_remove(all[i], &p->url);
    forward_queue_deinit(&p->queue);
    f->o.release(p->owner);
    buf_deinit(&p->body);
    mem_free((void *)(uintptr_t)p->url.p);
    mem_free(p);
}

static void place_send(struct place *p);

/* While all fail, the first of them counts for all. */
static bool nobody_takes(const struct place *p)
{
    for (const struct place *o = p->io->places; o; o = o->next)
        if (!o->fails)
            return false;
    return p == p->io->places;
}

static void sent(void *arg, const struct http_result *r)
{
    struct place *p = arg;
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
        log_error("Error sending alerts", LOG_STR("component", STR("notifier")),
                  LOG_STR("alertmanager", p->url), LOG_INT("count", n), LOG_ERR(&err));
        counter_add_shared(p->errors, n);
        counter_add_shared(p->dropped, n);
        if (nobody_takes(p))
            counter_add(&p->io->stats.untold, n);
    }
    place_send(p);
}

/* The next batch, if there is one and nothing is on its way. The place may be gone afterwards. */
static void place_send(struct place *p)
{
    static const struct http_header json = { STR_INIT("Content-Type"),
                                             STR_INIT("application/json") };
    struct forward_io *f = p->io;
    if (p->sending)
        return;
    if (p->queue.n == 0) {
        if (p->leaving)
            place_free(p);
        return;
    }
    if (!p->leaving)
        place_configure(p);
    buf_reset(&p->body);
    p->sending = forward_queue_take(&p->queue, f->o.batch, &p->body);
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

static void place_leave(struct place *p)
{
    p->leaving = true;
    place_send(p);
}

/* ---- what discovery says ---- */

static struct place *find(const struct forward_io *f, size_t section, struct str url)
{
    for (struct place *p = f->places; p; p = p->next)
        if (p->section == section && !p->leaving && str_eq(p->url, url))
            return p;
    return NULL;
}

static void count_discovered(struct forward_io *f)
{
    size_t n = 0;
    for (size_t i = 0; i < f->sections_count; i++)
        n += f->sections[i].places.urls_count;
    gauge_set(&f->stats.discovered, (double)n);
    f->o.moved(f->o.arg);
}

static void updated(void *arg, struct str consumer, const struct target_set *set)
{
    struct forward_io *f = arg;
    struct err err = { 0 };
    size_t at = 0;
    while (at < f->sections_count && !str_eq(f->sections[at].name, consumer))
        at++;
    if (at == f->sections_count) {
        target_set_release(set);
        return;
    }
    struct section *s = &f->sections[at];
    hold(f, &s->owner, f->owner);
    s->config = s->next;
    arena_reset(&s->arena);
    forward_places(s->config, set, &s->arena, &s->places, &err);
    target_set_release(set);
    if (err.code != ERR_NONE)
        log_error("Creating discovered Alertmanagers failed", LOG_STR("component", STR("notifier")),
                  LOG_ERR(&err));
    for (size_t i = 0; i < s->places.urls_count; i++)
        if (!find(f, at, s->places.urls[i]))
            place_new(f, at, s->places.urls[i]);
    for (struct place *p = f->places, *next; p; p = next) {
        next = p->next;
        if (p->section == at && !p->leaving &&
            !str_among(s->places.urls, s->places.urls_count, p->url))
            place_leave(p);
    }
    count_discovered(f);
}

/* ---- configuration ---- */

static void section_deinit(struct forward_io *f, struct section *s)
{
    hold(f, &s->owner, NULL);
    arena_deinit(&s->arena);
}

void forward_io_apply(struct forward_io *f, const struct alerting_config *c, void *owner)
{
    size_t n = c->alertmanagers_count, before_count = f->sections_count;
    struct discovery_consumer *consumers = mem_alloc_array(n, sizeof *consumers);
    struct section *before = f->sections;
    f->sections = mem_alloc_array(n, sizeof *f->sections);
    f->sections_count = n;
    hold(f, &f->owner, owner);
    for (size_t i = 0; i < n; i++) {
        struct section *s = &f->sections[i];
        if (i < before_count) {
            *s = before[i]; /* what was known of it stays until discovery has said something new */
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
    for (struct place *p = f->places, *next; p; p = next) {
        next = p->next;
        if (p->section >= n && !p->leaving)
            place_leave(p);
    }
    discovery_apply(f->discovery, consumers, n);
    mem_free(consumers);
    mem_free(before);
    count_discovered(f);
}

/* ---- alerts ---- */

void forward_io_send(struct forward_io *f, const struct alert_spec *alerts, size_t n)
{
    struct arena a;
    arena_init_recycled(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < f->sections_count; i++) {
        const struct alertmanager_config *c = f->sections[i].config;
        if (!c)
            continue;
        struct alert_spec *theirs = arena_alloc_array(&a, n, sizeof *theirs);
        size_t kept = forward_relabel(c->alert_relabel, c->alert_relabel_count,
                                      (struct labels){ 0 }, &a, alerts, n, theirs);
        struct forward_text **texts = arena_alloc_array(&a, kept, sizeof(struct forward_text *));
        for (size_t k = 0; k < kept; k++)
            texts[k] = forward_text_new(&theirs[k]);
        for (struct place *p = f->places, *next; kept && p; p = next) {
            next = p->next;
            if (p->section != i || p->leaving)
                continue;
            size_t dropped = forward_queue_add(&p->queue, texts, kept);
            if (dropped)
                log_warn("Alert notification queue full, dropping alerts",
                         LOG_STR("component", STR("notifier")), LOG_STR("alertmanager", p->url),
                         LOG_INT("count", dropped));
            counter_add_shared(p->dropped, dropped);
            counter_add(&f->stats.pushed, kept);
            counter_add(&f->stats.overflown, dropped);
            gauge_set(p->queue_length, (double)p->queue.n);
            place_send(p);
        }
        for (size_t k = 0; k < kept; k++)
            forward_text_release(texts[k]);
    }
    arena_deinit(&a);
}

bool forward_io_idle(const struct forward_io *f)
{
    for (const struct place *p = f->places; p; p = p->next)
        if (p->sending || p->queue.n)
            return false;
    return true;
}

void forward_io_places(const struct forward_io *f, struct arena *a, struct forward_places *out)
{
    size_t urls = 0, dropped = 0;
    for (size_t i = 0; i < f->sections_count; i++) {
        urls += f->sections[i].places.urls_count;
        dropped += f->sections[i].places.dropped_count;
    }
    *out =
        (struct forward_places){ .urls = arena_alloc_array(a, urls, sizeof *out->urls),
                                 .dropped = arena_alloc_array(a, dropped, sizeof *out->dropped) };
    for (size_t i = 0; i < f->sections_count; i++) {
        const struct forward_places *p = &f->sections[i].places;
        for (size_t k = 0; k < p->urls_count; k++)
            out->urls[out->urls_count++] = arena_str(a, p->urls[k]);
        for (size_t k = 0; k < p->dropped_count; k++)
            out->dropped[out->dropped_count++] = arena_str(a, p->dropped[k]);
    }
}

/* ---- life ---- */

struct forward_io *forward_io_new(const struct forward_io_options *options)
{
    struct forward_io *f = MEM_NEW(struct forward_io);
    ASSERT(options->batch > 0); /* `sending` says that a request is under way */
    f->o = *options;
    arena_init(&f->names, ARENA_NO_LIMIT);
    f->client = http_client_new(options->loop,
                                &(struct http_client_options){ .user_agent = options->user_agent });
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

void forward_io_free(struct forward_io *f)
{
    if (!f)
        return;
    discovery_free(f->discovery);
    for (struct place *p = f->places; p; p = p->next) {
        http_client_cancel(f->client, &p->call);
        counter_add_shared(p->dropped, p->queue.n + p->sending);
    }
    while (f->places)
        place_free(f->places);
    http_client_free(f->client);
    for (size_t i = 0; i < f->sections_count; i++)
        section_deinit(f, &f->sections[i]);
    hold(f, &f->owner, NULL);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &f->stats);
    arena_deinit(&f->names);
    mem_free(f->sections);
    mem_free(f);
}
