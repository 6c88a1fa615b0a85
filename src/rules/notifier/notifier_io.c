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
#include "base/minmax.h"
#include "base/stopwatch.h"
#include "discovery/discovery.h"
#include "io/http_client/credential_fetcher.h"
#include "io/http_client/http_client.h"
#include "io/os/clock_io.h"
#include "io/os/loop.h"

struct notifier_stats {
    struct metric_vec *latency, *latency_histogram, *errors, *sent, *dropped, *queue_length;
    struct gauge queue_capacity, discovered;
    struct counter pushed, popped, overflowed; /* Alerts, summed over all queues. */
    struct counter undelivered;                /* Alerts that no Alertmanager accepted. */
};

struct section {
    struct str name; /* The discovery consumer name, such as "config-0". */
    const struct alertmanager_config *config;
    /* `config` is NULL until the first discovery update, and each update sets it to `next`
         * (F3). */
    const struct alertmanager_config *next;
    void *owner;        /* Keeps `config` alive. The notifier's owner keeps `next` alive. */
    struct arena arena; /* Holds the URLs. */
    struct notifier_targets targets;

    /* Until discovery has found an endpoint or that there is none, alerts wait in `early`. */
    bool is_discovered;
    struct notifier_queue early;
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
    struct http_header headers[1 + SIGV4_HEADERS_MAX];

    struct {
        struct credential_fetcher *fetcher; /* NULL unless `config` has a sigv4 section. */
        struct credential_waiter waiter;
        struct arena arena; /* Holds the signature headers of the current request. */
        struct loop_timer failure_timer;
        struct err failure;
    } signing;

    struct counter *errors, *sent, *dropped;
    struct gauge *queue_length;
    struct histogram *latency, *latency_histogram;
};

struct notifier_io {
    struct notifier_io_options options;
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
static void replace_owner(struct notifier_io *notifier, void **held, void *owner)
{
    if (owner)
        notifier->options.retain(owner);
    if (*held)
        notifier->options.release(*held);
    *held = owner;
}

/* ---- Endpoints ---- */

static void endpoint_configure(struct endpoint *endpoint)
{
    struct notifier_io *notifier = endpoint->io;
    ASSERT(!endpoint->leaving && !endpoint->sending); /* F1, F2 */
    ASSERT(endpoint->section < notifier->sections_count &&
           notifier->sections[endpoint->section].config); /* F3 */
    if (endpoint->config == notifier->sections[endpoint->section].config)
        return;

    credential_fetcher_free(endpoint->signing.fetcher);
    endpoint->signing.fetcher = NULL;
    replace_owner(notifier, &endpoint->owner, notifier->sections[endpoint->section].owner);
    endpoint->config = notifier->sections[endpoint->section].config;
    if (endpoint->config->sigv4)
        endpoint->signing.fetcher = credential_fetcher_new(notifier->client, notifier->options.fs);
}

static void endpoint_new(struct notifier_io *notifier, size_t section, struct str url)
{
    struct endpoint *endpoint = MEM_NEW(struct endpoint);
    endpoint->io = notifier;
    endpoint->section = section;
    endpoint->url = str_of(mem_dup(url.p, url.n), url.n);
    endpoint->queue.capacity = notifier->options.queue_capacity;
    arena_init(&endpoint->signing.arena, ARENA_NO_LIMIT);

    endpoint->errors = metric_vec_counter(notifier->stats.errors, &url);
    endpoint->sent = metric_vec_counter(notifier->stats.sent, &url);
    endpoint->dropped = metric_vec_counter(notifier->stats.dropped, &url);
    endpoint->queue_length = metric_vec_gauge(notifier->stats.queue_length, &url);
    endpoint->latency = metric_vec_histogram(notifier->stats.latency, &url);
    endpoint->latency_histogram = metric_vec_histogram(notifier->stats.latency_histogram, &url);

    endpoint->next = notifier->endpoints;
    notifier->endpoints = endpoint;
    endpoint_configure(endpoint);
}

static void endpoint_free(struct endpoint *endpoint)
{
    struct notifier_io *notifier = endpoint->io;
    struct endpoint **link = &notifier->endpoints;
    bool shared = false; /* Another section may use the same URL and its metrics. */
    while (*link != endpoint)
        link = &(*link)->next;
    *link = endpoint->next;

    for (const struct endpoint *other = notifier->endpoints; other; other = other->next)
        shared = shared || str_eq(other->url, endpoint->url);
    struct metric_vec *const all[] = { notifier->stats.latency, notifier->stats.latency_histogram,
                                       notifier->stats.errors,  notifier->stats.sent,
                                       notifier->stats.dropped, notifier->stats.queue_length };
    for (size_t i = 0; !shared && i < ARRAY_LEN(all); i++)
        metric_vec_remove(all[i], &endpoint->url);

    loop_timer_stop(notifier->options.loop, &endpoint->signing.failure_timer);
    credential_fetcher_free(endpoint->signing.fetcher);
    arena_deinit(&endpoint->signing.arena);
    notifier_queue_deinit(&endpoint->queue);
    notifier->options.release(endpoint->owner);
    buf_deinit(&endpoint->body);
    mem_free(discard_const(endpoint->url.p));
    mem_free(endpoint);
}

static void endpoint_send(struct endpoint *endpoint);

/* Returns true if all endpoints are failing and endpoint is the first. Only that endpoint counts
 * undelivered alerts, so that each is counted once. */
static bool counts_undelivered(const struct endpoint *endpoint)
{
    for (const struct endpoint *other = endpoint->io->endpoints; other; other = other->next)
        if (!other->fails)
            return false;
    return endpoint == endpoint->io->endpoints;
}

/* Records the outcome of a request and starts the next one. */
static void on_response(void *arg, const struct http_result *result)
{
    struct endpoint *endpoint = arg;
    size_t n = endpoint->sending;
    struct err err = result->err;
    const bool has_response =
        result->arrived &&
        delivery_check_redirects(&(struct delivery_rules){ 0 }, &result->redirects, &err);
    const bool ok = has_response && result->status / 100 == 2;
    ASSERT(n > 0 && n <= endpoint->io->options.batch);

    endpoint->sending = 0;
    endpoint->fails = !ok;

    if (ok) {
        counter_add_shared(endpoint->sent, n);
        histogram_observe(endpoint->latency, stopwatch_seconds(endpoint->watch));
        histogram_observe(endpoint->latency_histogram, stopwatch_seconds(endpoint->watch));
    } else {
        if (has_response)
            err_set(&err, ERR_UNAVAILABLE, "bad response status %d %.*s", result->status,
                    STR_ARG(http_status_text(result->status)));
        log_error("Failed to send alerts to Alertmanager", LOG_STR("component", STR("notifier")),
                  LOG_STR("alertmanager", endpoint->url), LOG_INT("count", n), LOG_ERR(&err));
        counter_add_shared(endpoint->errors, n);
        counter_add_shared(endpoint->dropped, n);
        if (counts_undelivered(endpoint))
            counter_add(&endpoint->io->stats.undelivered, n);
    }

    endpoint_send(endpoint);
}

/* Appends the SigV4 headers to those of the endpoint's call. Credentials must be available. */
static void sign_call(struct endpoint *endpoint)
{
    struct http_call *call = &endpoint->call;
    struct arena *arena = &endpoint->signing.arena;
    struct http_url url;
    arena_reset(arena);
    if (!http_url_parse(arena, call->url, &url, &(struct err){ 0 }))
        return; /* Sending the request will report the invalid URL. */

    /* A renewal can replace the credentials while the request is in flight. */
    const struct credentials credentials = credentials_copy(
        arena, credential_provider_value(credential_fetcher_provider(endpoint->signing.fetcher)));
    const struct str service = endpoint->config->sigv4->service_name;
    const struct sigv4_request request = { .method = call->method,
                                           .url = &url,
                                           .headers = call->headers,
                                           .headers_count = call->headers_count,
                                           .body = call->body,
                                           .region = credentials.aws_region,
                                           .service = service.n ? service : STR("aps"),
                                           .now = clock_wall() };
    call->headers_count +=
        sigv4_sign(arena, &request, &credentials.aws, endpoint->headers + request.headers_count);
}

static void post_batch(struct endpoint *endpoint)
{
    endpoint->headers[0] = (struct http_header){ STR("Content-Type"), STR("application/json") };
    endpoint->call = (struct http_call){ .method = STR("POST"),
                                         .url = endpoint->url,
                                         .headers = endpoint->headers,
                                         .headers_count = 1,
                                         .body = buf_view(&endpoint->body),
                                         .config = &endpoint->config->http,
                                         .timeout_ms = endpoint->config->timeout_ms,
                                         .done = on_response,
                                         .arg = endpoint };
    if (endpoint->config->sigv4)
        sign_call(endpoint);
    http_client_send(endpoint->io->client, &endpoint->call);
}

static void report_signing_failure(void *arg)
{
    struct endpoint *endpoint = arg;
    on_response(endpoint, &(struct http_result){ .err = endpoint->signing.failure });
}

static void on_credentials(void *arg, const struct err *err)
{
    struct endpoint *endpoint = arg;
    if (!err) {
        post_batch(endpoint);
        return;
    }

    /* on_response() may free the fetcher, which is not allowed inside this callback. */
    endpoint->signing.failure = *err;
    endpoint->signing.failure_timer =
        (struct loop_timer){ .fire = report_signing_failure, .arg = endpoint };
    loop_timer_in(endpoint->io->options.loop, &endpoint->signing.failure_timer, 0);
}

/* Returns true if AWS credentials are available. Otherwise on_credentials() gets the outcome. */
static bool credentials_ready(struct endpoint *endpoint)
{
    /* Requests for credentials do not use the Alertmanager's TLS, header or proxy settings. */
    static const struct http_client_config http = { .proxy.proxy_from_environment = true };
    const struct credential_source source = { .aws = endpoint->config->sigv4, .http = &http };
    endpoint->signing.waiter =
        (struct credential_waiter){ .ready = on_credentials, .arg = endpoint };
    return credential_fetcher_ready(endpoint->signing.fetcher, &source, &endpoint->signing.waiter);
}

/* Sends the next batch unless a request is in flight. Frees the endpoint if it is leaving and its
 * queue is empty. */
static void endpoint_send(struct endpoint *endpoint)
{
    struct notifier_io *notifier = endpoint->io;

    if (endpoint->sending)
        return;
    if (endpoint->queue.n == 0) {
        if (endpoint->leaving)
            endpoint_free(endpoint);
        return;
    }

    /* A leaving endpoint keeps its configuration, because its section may be gone or changed. */
    if (!endpoint->leaving)
        endpoint_configure(endpoint);
    buf_reset(&endpoint->body);
    endpoint->sending =
        notifier_queue_pop_batch(&endpoint->queue, notifier->options.batch, &endpoint->body);
    counter_add(&notifier->stats.popped, endpoint->sending);
    gauge_set(endpoint->queue_length, (double)endpoint->queue.n);

    endpoint->watch = stopwatch_start();
    if (!endpoint->config->sigv4 || credentials_ready(endpoint))
        post_batch(endpoint);
}

/* Queues alerts for each endpoint of a section. */
static void section_send(struct notifier_io *notifier, size_t section,
                         struct notifier_alert *const *texts, size_t n)
{
    for (struct endpoint *endpoint = notifier->endpoints; n && endpoint;
         endpoint = endpoint->next) {
        if (endpoint->section != section || endpoint->leaving)
            continue;
        size_t dropped = notifier_queue_add(&endpoint->queue, texts, n);
        if (dropped)
            log_warn("Alert notification queue full, dropping alerts",
                     LOG_STR("component", STR("notifier")), LOG_STR("alertmanager", endpoint->url),
                     LOG_INT("count", dropped));

        counter_add_shared(endpoint->dropped, dropped);
        counter_add(&notifier->stats.pushed, n);
        counter_add(&notifier->stats.overflowed, dropped);
        gauge_set(endpoint->queue_length, (double)endpoint->queue.n);
        endpoint_send(endpoint);
    }
}

static void endpoint_drain(struct endpoint *endpoint)
{
    endpoint->leaving = true;
    endpoint_send(endpoint);
}

/* ---- Discovery updates ---- */

static struct endpoint *find_endpoint(const struct notifier_io *notifier, size_t section,
                                      struct str url)
{
    for (struct endpoint *endpoint = notifier->endpoints; endpoint; endpoint = endpoint->next)
        if (endpoint->section == section && !endpoint->leaving && str_eq(endpoint->url, url))
            return endpoint;
    return NULL;
}

/* Updates the gauge of discovered Alertmanagers and calls the change callback. */
static void count_discovered(struct notifier_io *notifier)
{
    size_t n = 0;
    for (size_t i = 0; i < notifier->sections_count; i++)
        n += notifier->sections[i].targets.urls_count;
    gauge_set(&notifier->stats.discovered, (double)n);
    notifier->options.moved(notifier->options.arg);
}

/* Handles new targets for a section: adopts its pending configuration, creates endpoints for new
 * URLs and drains the others. Releases `set`. */
static void on_targets(void *arg, struct str consumer, const struct target_set *set)
{
    struct notifier_io *notifier = arg;
    struct err err = { 0 };
    size_t index = 0;
    while (index < notifier->sections_count && !str_eq(notifier->sections[index].name, consumer))
        index++;
    if (index == notifier->sections_count) {
        target_set_release(set);
        return;
    }

    struct section *section = &notifier->sections[index];
    replace_owner(notifier, &section->owner, notifier->owner);
    section->config = section->next;
    arena_reset(&section->arena);
    notifier_targets_build(section->config, set, &section->arena, &section->targets, &err);
    section->is_discovered |= set->is_complete || section->targets.urls_count > 0;
    target_set_release(set);

    if (err.code != ERR_NONE)
        log_error("Failed to build Alertmanager URLs from discovered targets",
                  LOG_STR("component", STR("notifier")), LOG_ERR(&err));

    for (size_t i = 0; i < section->targets.urls_count; i++)
        if (!find_endpoint(notifier, index, section->targets.urls[i]))
            endpoint_new(notifier, index, section->targets.urls[i]);
    for (struct endpoint *endpoint = notifier->endpoints, *next; endpoint; endpoint = next) {
        next = endpoint->next;
        if (endpoint->section == index && !endpoint->leaving &&
            !str_among(section->targets.urls, section->targets.urls_count, endpoint->url))
            endpoint_drain(endpoint);
    }

    struct notifier_queue *early = &section->early;
    if (section->is_discovered && early->n) {
        const size_t before_wrap = min_size(early->n, early->room - early->first);
        section_send(notifier, index, early->v + early->first, before_wrap);
        section_send(notifier, index, early->v, early->n - before_wrap);
        notifier_queue_deinit(early);
    }
    count_discovered(notifier);
}

/* ---- Configuration ---- */

static void section_deinit(struct notifier_io *notifier, struct section *section)
{
    notifier_queue_deinit(&section->early);
    replace_owner(notifier, &section->owner, NULL);
    arena_deinit(&section->arena);
}

void notifier_io_apply(struct notifier_io *notifier, const struct alerting_config *config,
                       void *owner)
{
    size_t n = config->alertmanagers_count, before_count = notifier->sections_count;
    struct discovery_consumer *consumers = mem_alloc_array(n, sizeof *consumers);
    struct section *before = notifier->sections;
    notifier->sections = mem_alloc_array(n, sizeof *notifier->sections);
    notifier->sections_count = n;
    replace_owner(notifier, &notifier->owner, owner);

    for (size_t i = 0; i < n; i++) {
        struct section *section = &notifier->sections[i];
        if (i < before_count) {
            *section =
                before[i]; /* The old targets stay in use until the next discovery update (F3). */
            notifier_queue_deinit(&section->early); /* They may be meant for another entry. */
        } else {
            section->early.capacity = notifier->options.queue_capacity;
            arena_init(&section->arena, ARENA_NO_LIMIT);
            section->name = arena_printf(&notifier->names, "config-%zu", i);
        }
        section->next = &config->alertmanagers[i];
        consumers[i] = (struct discovery_consumer){ .name = section->name,
                                                    .configs = &config->alertmanagers[i].discovery,
                                                    .retain = notifier->options.retain,
                                                    .release = notifier->options.release,
                                                    .owner = owner };
    }

    for (size_t i = n; i < before_count; i++)
        section_deinit(notifier, &before[i]);
    for (struct endpoint *endpoint = notifier->endpoints, *next; endpoint; endpoint = next) {
        next = endpoint->next;
        if (endpoint->section >= n && !endpoint->leaving)
            endpoint_drain(endpoint);
    }

    discovery_apply(notifier->discovery, consumers, n);
    mem_free(consumers);
    mem_free(before);
    count_discovered(notifier);
}

/* ---- Alerts ---- */

void notifier_io_send(struct notifier_io *notifier, const struct alert_spec *alerts, size_t n)
{
    struct arena arena;
    arena_init_recycled(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < notifier->sections_count; i++) {
        struct section *section = &notifier->sections[i];
        const struct alertmanager_config *config =
            section->is_discovered ? section->config : section->next;
        struct alert_spec *relabeled = arena_alloc_array(&arena, n, sizeof *relabeled);
        size_t kept =
            notifier_relabel(config->alert_relabel, config->alert_relabel_count,
                             /*external=*/(struct labels){ 0 }, &arena, alerts, n, relabeled);
        struct notifier_alert **texts =
            arena_alloc_array(&arena, kept, sizeof(struct notifier_alert *));
        for (size_t k = 0; k < kept; k++)
            texts[k] = notifier_alert_new(&relabeled[k]);

        if (section->is_discovered)
            section_send(notifier, i, texts, kept);
        else
            counter_add(&notifier->stats.overflowed,
                        notifier_queue_add(&section->early, texts, kept));

        for (size_t k = 0; k < kept; k++)
            notifier_alert_release(texts[k]);
    }
    arena_deinit(&arena);
}

bool notifier_io_idle(const struct notifier_io *notifier)
{
    for (const struct endpoint *endpoint = notifier->endpoints; endpoint; endpoint = endpoint->next)
        if (endpoint->sending || endpoint->queue.n)
            return false;
    return true;
}

void notifier_io_targets(const struct notifier_io *notifier, struct arena *arena,
                         struct notifier_targets *out)
{
    size_t urls = 0, dropped = 0;
    for (size_t i = 0; i < notifier->sections_count; i++) {
        urls += notifier->sections[i].targets.urls_count;
        dropped += notifier->sections[i].targets.dropped_count;
    }

    *out = (struct notifier_targets){ .urls = arena_alloc_array(arena, urls, sizeof *out->urls),
                                      .dropped =
                                          arena_alloc_array(arena, dropped, sizeof *out->dropped) };

    for (size_t i = 0; i < notifier->sections_count; i++) {
        const struct notifier_targets *targets = &notifier->sections[i].targets;
        for (size_t k = 0; k < targets->urls_count; k++)
            out->urls[out->urls_count++] = arena_str(arena, targets->urls[k]);
        for (size_t k = 0; k < targets->dropped_count; k++)
            out->dropped[out->dropped_count++] = arena_str(arena, targets->dropped[k]);
    }
}

/* ---- Creation and destruction ---- */

struct notifier_io *notifier_io_new(const struct notifier_io_options *options)
{
    struct notifier_io *notifier = MEM_NEW(struct notifier_io);
    ASSERT(options->batch > 0); /* A request with no alerts would look like no request. */
    notifier->options = *options;
    arena_init(&notifier->names, ARENA_NO_LIMIT);

    notifier->client = http_client_new(
        options->loop, &(struct http_client_options){ .user_agent = options->user_agent,
                                                      .dns_pool = DNS_POOL_ALERTING });
    notifier->discovery =
        discovery_new(&(struct discovery_options){ .loop = options->loop,
                                                   .fs = options->fs,
                                                   .user_agent = options->user_agent,
                                                   .purpose = "notify",
                                                   .stats = options->discovery_stats,
                                                   .updated = on_targets,
                                                   .arg = notifier });

    metric_stats_init(metrics, ARRAY_LEN(metrics), &notifier->stats);
    metric_registry_add(options->registry, metrics, ARRAY_LEN(metrics), &notifier->stats, NULL,
                        NULL);
    if (options->is_ruler)
        metric_registry_add(options->registry, ruler_metrics, ARRAY_LEN(ruler_metrics),
                            &notifier->stats, NULL, NULL);
    gauge_set(&notifier->stats.queue_capacity, (double)options->queue_capacity);
    return notifier;
}

void notifier_io_free(struct notifier_io *notifier)
{
    if (!notifier)
        return;

    discovery_free(notifier->discovery);
    for (struct endpoint *endpoint = notifier->endpoints; endpoint; endpoint = endpoint->next) {
        http_client_cancel(notifier->client, &endpoint->call);
        counter_add_shared(endpoint->dropped, endpoint->queue.n + endpoint->sending);
    }
    while (notifier->endpoints)
        endpoint_free(notifier->endpoints);

    http_client_free(notifier->client);
    for (size_t i = 0; i < notifier->sections_count; i++)
        section_deinit(notifier, &notifier->sections[i]);
    replace_owner(notifier, &notifier->owner, NULL);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &notifier->stats);
    arena_deinit(&notifier->names);
    mem_free(notifier->sections);
    mem_free(notifier);
}
