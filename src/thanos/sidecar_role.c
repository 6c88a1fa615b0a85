/* `tocsin sidecar`: beside a Prometheus, in the place of `thanos sidecar`. It answers StoreAPI with what Prometheus has, and ships its blocks.
 *
 * Two threads beside the loop: one asks Prometheus who it is every --prometheus.get_config_interval, one looks for new blocks. StoreAPI is
 * served once the external labels are known, and the process is ready for as long as Prometheus answers and has some. */
#include "thanos/role.h"

#include "base/lock.h"
#include "base/log.h"
#include "http/url.h"
#include "io/clock_io.h"
#include "io/fs_posix.h"
#include "io/http_blocking.h"
#include "io/thread.h"
#include "process/store_server.h"
#include "shipper/shipper.h"
#include "thanos/prometheus_api.h"
#include "thanos/reloader.h"
#include "thanos/role_bucket.h"
#include "thanos/role_grpc.h"

#define GLANCE_EVERY_MS   250
#define SHIP_EVERY_MS     30000
#define SERIES_CONCURRENT 20

struct sidecar_options {
    struct role_options common;
    struct role_grpc_options grpc;
    struct role_bucket_options bucket;
    struct str url, client, client_file, tsdb_path, min_time, meta_file, hash_func;
    int64_t ready_timeout_ns, config_interval_ns, config_timeout_ns;
    bool upload_compacted, ignore_block_size, go_on, skip_corrupted;
    int64_t upload_concurrency;
    struct str request_log, request_log_file;
    struct str reload_config, reload_output, reload_method, reload_process;
    struct str_list reload_rules;
    int64_t reload_watch_ns, reload_retry_ns;
};

#define F(kind, field, name, fallback, help, ...) ROLE_FLAG(struct sidecar_options, kind, field, name, fallback, help, __VA_ARGS__)
static const struct flag flags[] = {
    ROLE_FLAGS(struct sidecar_options, common),
    ROLE_GRPC_FLAGS(struct sidecar_options, grpc),
    F(STR, url, "prometheus.url", "http://localhost:9090", "URL at which to reach Prometheus's API. For better performance use local network."),
    F(GO_DURATION, ready_timeout_ns, "prometheus.ready_timeout", "10m", "Accepted for compatibility: Prometheus is waited for as long as it takes.", .inactive = true),
    F(GO_DURATION, config_interval_ns, "prometheus.get_config_interval", "30s", "How often to get Prometheus config"),
    F(GO_DURATION, config_timeout_ns, "prometheus.get_config_timeout", "30s", "Timeout for getting Prometheus config"),
    F(STR, client_file, "prometheus.http-client-file", "", "Path to YAML file that says how Prometheus is reached: credentials, TLS, proxy.", .placeholder = "<file-path>"),
    F(STR, client, "prometheus.http-client", "", "The same in YAML, in place of a file.", .placeholder = "<content>"),
    F(STR, tsdb_path, "tsdb.path", "./data", "Data directory of TSDB."),
    F(STR, reload_config, "reloader.config-file", "", "Config file watched by the reloader."),
    F(STR, reload_output, "reloader.config-envsubst-file", "", "Output file for environment variable substituted config file."),
    F(STRS, reload_rules, "reloader.rule-dir", NULL, "Rule directories for the reloader to refresh (repeated field)."),
    F(GO_DURATION, reload_watch_ns, "reloader.watch-interval", "3m", "Controls how often reloader re-reads config and rules, beside when they change."),
    F(GO_DURATION, reload_retry_ns, "reloader.retry-interval", "5s", "Controls how often reloader retries config reload in case of error."),
    F(ENUM, reload_method, "reloader.method", "http", "Method used to reload the configuration.", .choices = "http,signal"),
    F(STR, reload_process, "reloader.process-name", "prometheus", "Executable name used to match the process being reloaded when using the signal method."),
    F(STR, request_log, "request.logging-config", "", "Accepted for compatibility.", .inactive = true),
    F(STR, request_log_file, "request.logging-config-file", "", "Accepted for compatibility.", .inactive = true),
    ROLE_BUCKET_FLAGS(struct sidecar_options, bucket),
    F(BOOL, upload_compacted, "shipper.upload-compacted", "false", "If true shipper will try to upload compacted blocks as well, but for those that the bucket has in smaller ones."),
    F(BOOL, ignore_block_size, "shipper.ignore-unequal-block-size", "false", "Upload although Prometheus may compact blocks before they are in the bucket.", .hidden = true),
    F(BOOL, go_on, "shipper.allow-out-of-order-uploads", "false", "Go on with newer blocks when one cannot be uploaded.", .hidden = true),
    F(BOOL, skip_corrupted, "shipper.skip-corrupted-blocks", "false", "Accepted for compatibility: it always does, and says so.", .hidden = true, .inactive = true),
    F(STR, meta_file, "shipper.meta-file-name", "thanos.shipper.json", "the file to store shipper metadata in"),
    F(I64, upload_concurrency, "shipper.upload-concurrency", "0", "Accepted for compatibility: large files go in parts, several at once.", .inactive = true),
    F(ENUM, hash_func, "hash-func", "", "Specify which hash function to use when calculating the hashes of produced files.", .choices = ",SHA256"),
    F(STR, min_time, "min-time", "0000-01-01T00:00:00Z", "Start of time range limit to serve: RFC 3339, or a duration relative to current time, such as -1d."),
};
static const struct command command = { .flags = flags, .flags_count = ARRAY_LEN(flags) };

struct sidecar_stats {
    struct gauge up, heard;
};
static const struct metric_desc descs[] = {
    METRIC(GAUGE, struct sidecar_stats, up, "thanos_sidecar_prometheus_up", "Boolean indicator whether the sidecar can reach its Prometheus peer."),
    METRIC(GAUGE, struct sidecar_stats, heard, "thanos_sidecar_last_heartbeat_success_time_seconds",
           "Timestamp of the last successful heartbeat in seconds."),
};

struct sidecar {
    const struct sidecar_options *o;
    struct role_process process;
    struct role_bucket bucket;
    struct yaml_doc client_doc;
    struct role_client client;
    struct http_blocking *line;
    struct prometheus_api *api;
    struct shipper *shipper;
    struct store_server *server;
    bool cannot_serve;
    struct reloader *reloader;
    struct thread watcher, uploader, reloading;
    struct loop_call known; /* the external labels are */
    struct sidecar_stats stats;
    int64_t mint_given;
    bool mint_moves;
    struct lock lock; /* guards what follows. Rank: 10 */
    struct labels labels; /* labels_dup() */
    int64_t mint;
    _Atomic bool stop, serving;
    bool flags_fit, told; /* the watcher's */
    struct err failed; /* what was logged last */
};

/* ---- StoreAPI ---- */

static wall_ms min_time(const struct sidecar *s)
{
    return s->mint_given + (s->mint_moves ? clock_wall_ms() : 0);
}

static struct labels copy_identity(struct sidecar *s, struct arena *a, int64_t *mint)
{
    lock_take(&s->lock);
    struct labels ls = labels_copy(a, s->labels);
    if (mint)
        *mint = s->mint > min_time(s) ? s->mint : min_time(s);
    lock_give(&s->lock);
    return ls;
}

static bool open_parts(void *arg, struct arena *a, const struct store_request *q, struct store_part **v, size_t *n, struct strs *warnings,
                       struct err *err)
{
    struct sidecar *s = arg;
    const wall_ms mint = min_time(s);
    struct store_part *part = ARENA_NEW(a, struct store_part);
    (void)warnings;
    (void)err;
    part->external = copy_identity(s, a, NULL);
    part->querier = prometheus_api_querier(s->api, a, q->mint > mint ? q->mint : mint, q->maxt);
    *v = part;
    *n = 1;
    return true;
}

static void tell(void *arg, struct arena *a, struct store_info *out)
{
    struct sidecar *s = arg;
    struct store_span *span = ARENA_NEW(a, struct store_span);
    span->labels = copy_identity(s, a, &span->mint);
    span->maxt = INT64_MAX;
    *out = (struct store_info){ .component = STR("sidecar"), .spans = span, .spans_count = 1, .mint = span->mint, .maxt = span->maxt,
                                .has_store = true, .strips_replicas = true, .has_rules = true, .has_metadata = true, .has_targets = true,
                                .has_exemplars = true, .has_status = true };
}

static bool ask(void *arg, struct arena *a, struct str path, struct str *data, struct labels *external, struct err *err)
{
    struct sidecar *s = arg;
    *external = copy_identity(s, a, NULL);
    return prometheus_api_get(s->api, a, path, data, err);
}

/* On the loop: the first labels have come. */
static void serve(void *arg)
{
    struct sidecar *s = arg;
    struct err err;
    const struct store_source source = { .open = open_parts, .info = tell, .ask = ask, .arg = s, .is_leaf = true };
    if (s->server || atomic_load(&s->stop))
        return;
    s->server = role_grpc_start(&s->o->grpc, source, SERIES_CONCURRENT, &err);
    if (!s->server) {
        log_error("StoreAPI cannot be served", LOG_ERR(&err));
        s->cannot_serve = true;
        role_process_end(&s->process);
        return;
    }
    atomic_store(&s->serving, true);
    role_process_ready(&s->process, true);
}

/* ---- Prometheus ---- */

/* Blocks that Prometheus compacts before they are shipped would be missing in the bucket. */
static bool check_flags(struct sidecar *s, struct arena *a, struct err *err)
{
    struct str delay, shortest, longest, own = arena_printf(a, "%.*s/%.*s", STR_ARG(s->o->tsdb_path), STR_ARG(s->o->meta_file));
    if (!prometheus_api_flag(s->api, a, STR("storage.tsdb.delay-compact-file.path"), &delay, err) ||
        !prometheus_api_flag(s->api, a, STR("storage.tsdb.min-block-duration"), &shortest, err) ||
        !prometheus_api_flag(s->api, a, STR("storage.tsdb.max-block-duration"), &longest, err))
        return false;
    if (delay.n && !str_eq(http_path_clean(a, delay), http_path_clean(a, own)))
        return err_set(err, ERR_INVALID, "Prometheus is told --storage.tsdb.delay-compact-file.path=%.*s, but the list of uploads is %.*s",
                       STR_ARG(delay), STR_ARG(own));
    if (!delay.n && !str_eq(shortest, longest) && !s->o->ignore_block_size)
        return err_set(err, ERR_INVALID,
                       "found that TSDB Max time is %.*s and Min time is %.*s. Compaction needs to be disabled (storage.tsdb.min-block-duration = "
                       "storage.tsdb.max-block-duration)", STR_ARG(longest), STR_ARG(shortest));
    if (!str_eq(shortest, STR("2h")))
        log_warn("found that TSDB block time is not 2h. Only 2h block time is recommended.", LOG_STR("block-time", shortest));
    return true;
}

static bool ask_identity(struct sidecar *s, struct arena *a, struct err *err)
{
    struct labels labels;
    int64_t mint;
    if (s->bucket.bucket && !s->flags_fit && !(s->flags_fit = check_flags(s, a, err)))
        return false;
    if (!prometheus_api_lowest_time(s->api, &mint, err) || !prometheus_api_external_labels(s->api, a, &labels, err))
        return false;
    if (labels.n == 0)
        return err_set(err, ERR_INVALID, "no external labels are configured in Prometheus; they have to say whose samples these are");
    lock_take(&s->lock);
    struct labels before = s->labels;
    bool same = labels_eq(before, labels);
    s->labels = labels_dup(labels);
    s->mint = mint;
    lock_give(&s->lock);
    labels_free(before);
    if (!same) {
        struct buf text = { 0 };
        labels_write_prometheus(&text, labels);
        log_info("successfully loaded prometheus external labels", LOG_STR("external_labels", buf_view(&text)));
        buf_deinit(&text);
    }
    return true;
}

static void look(struct sidecar *s)
{
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    bool up = ask_identity(s, &a, &err);
    arena_deinit(&a);
    gauge_set(&s->stats.up, up);
    if (up) {
        gauge_set(&s->stats.heard, (double)clock_wall_ms() / 1000);
        s->failed = (struct err){ 0 };
        if (atomic_load(&s->serving))
            role_process_ready(&s->process, true);
        else if (!s->told)
            loop_post(s->process.loop, &s->known);
        s->told = true;
        return;
    }
    role_process_ready(&s->process, false);
    if (err.code != ERR_CANCELLED && !str_eq(err_text(&s->failed), err_text(&err))) /* once */
        log_warn("Prometheus does not say what is needed; it is asked again", LOG_ERR(&err));
    s->failed = err;
}

static void watch(void *arg)
{
    struct sidecar *s = arg;
    do
        look(s);
    while (http_blocking_pause(s->line, s->o->config_interval_ns / 1000000, &s->stop));
}

/* ---- blocks ---- */

static int64_t folder_changed(const struct sidecar *s)
{
    struct fs_stat st;
    struct err ignored;
    return fs_posix()->stat(fs_posix(), s->o->tsdb_path, &st, &ignored) ? st.mtime_ms : 0;
}

/* A new block does not wait for the next round: Prometheus may not keep it for long. False: the sidecar ends. */
static bool await_blocks(struct sidecar *s, int64_t changed, int64_t most_ms)
{
    for (int64_t waited = 0; waited < most_ms; waited += GLANCE_EVERY_MS)
        if (!http_blocking_pause(s->line, GLANCE_EVERY_MS, &s->stop) || folder_changed(s) != changed)
            break;
    return !atomic_load(&s->stop);
}

static void upload(void *arg)
{
    struct sidecar *s = arg;
    bool more = false, known;
    int64_t changed;
    do {
        struct arena a;
        struct err err;
        arena_init(&a, ARENA_NO_LIMIT);
        struct labels labels = copy_identity(s, &a, NULL);
        known = labels.n > 0;
        changed = folder_changed(s);
        if (known && !shipper_round(s->shipper, labels, clock_wall_ms(), &more, &err) && err.code != ERR_CANCELLED)
            log_warn("shipping blocks failed; it is tried again", LOG_ERR(&err));
        arena_deinit(&a);
    } while (await_blocks(s, changed, more ? 0 : known ? SHIP_EVERY_MS : 1000));
}

/* ---- life ---- */

static bool read_client(struct sidecar *s, struct err *err)
{
    const struct sidecar_options *o = s->o;
    struct str yaml;
    struct binding b = { .arena = s->process.arena, .ignores_unknown = true };
    bool ok = role_text(s->process.arena, "prometheus.http-client", o->client, o->client_file, &yaml, err) && yaml_parse(&s->client_doc, yaml, err) &&
              bind_document(&b, &role_client_bind, s->client_doc.root, &s->client, err) && http_client_config_check(&b, &s->client.http, err) &&
              http_client_config_check_build(&s->client.http, err);
    return ok || err_wrap(err, "--prometheus.http-client");
}

static bool open_bucket(struct sidecar *s, struct err *err)
{
    const struct sidecar_options *o = s->o;
    if (o->bucket.config.n == 0 && o->bucket.config_file.n == 0) {
        log_info("no supported bucket was configured, uploads will be disabled");
        return true;
    }
    if (!role_bucket_open(&s->bucket, &o->bucket, s->process.registry, "sidecar", 1, err))
        return false;
    const struct shipper_options ship = { .fs = fs_posix(), .dir = o->tsdb_path, .file_name = o->meta_file, .bucket = s->bucket.bucket,
                                          .source = STR("sidecar"), .staged = true, .compacted = o->upload_compacted, .go_on = o->go_on,
                                          .hashes = o->hash_func.n > 0, .registry = s->process.registry };
    s->shipper = shipper_new(&ship);
    return true;
}

static bool start(struct sidecar *s, struct err *err)
{
    const struct sidecar_options *o = s->o;
    if (!role_time("min-time", o->min_time, &s->mint_given, &s->mint_moves, err) || !read_client(s, err) || !open_bucket(s, err))
        return false;
    const struct prometheus_api_options api = { .line = s->line, .url = o->url, .http = &s->client.http, .timeout_ms = o->config_timeout_ns / 1000000,
                                                .stop = &s->stop };
    s->api = prometheus_api_new(s->process.arena, &api);
    metric_registry_add(s->process.registry, descs, ARRAY_LEN(descs), &s->stats, NULL, NULL);
    const struct reloader_options reload = {
        .fs = fs_posix(), .config_file = o->reload_config, .output_file = o->reload_output, .rule_dirs = o->reload_rules,
        .watch_ms = o->reload_watch_ns / 1000000, .retry_ms = o->reload_retry_ns / 1000000, .api = s->api, .line = s->line, .stop = &s->stop,
        .process_name = str_eq(o->reload_method, STR("signal")) ? o->reload_process : STR_EMPTY, .registry = s->process.registry,
    };
    s->reloader = reloader_new(s->process.arena, &reload);
    return role_process_open(&s->process, err) && thread_start(&s->watcher, "prometheus", watch, s, err) &&
           (!s->reloader || thread_start(&s->reloading, "reload", reloader_run, s->reloader, err)) &&
           (!s->shipper || thread_start(&s->uploader, "ship", upload, s, err));
}

static void stop(struct sidecar *s)
{
    atomic_store(&s->stop, true);
    if (s->bucket.bucket)
        bucket_stop(s->bucket.bucket);
    thread_join(&s->watcher);
    thread_join(&s->uploader);
    thread_join(&s->reloading);
    loop_turn(s->process.loop, 0); /* `known` may have been posted */
    store_server_stop(s->server);
    role_process_close(&s->process);
    shipper_free(s->shipper);
    role_bucket_close(&s->bucket);
    http_blocking_free(s->line);
    labels_free(s->labels);
    lock_deinit(&s->lock);
    yaml_doc_deinit(&s->client_doc);
}

static int run(const struct command_line *cl)
{
    struct sidecar s = { .o = cl->values };
    struct err err = { 0 };
    s.known = (struct loop_call){ .run = serve, .arg = &s };
    lock_init(&s.lock);
    role_process_init(&s.process, cl);
    s.line = http_blocking_new("sidecar", STR("thanos-sidecar/" TOCSIN_VERSION));
    bool ok = start(&s, &err);
    if (ok)
        role_process_wait(&s.process);
    else
        log_error("running command failed", LOG_ERR(&err));
    stop(&s);
    return ok && !s.cannot_serve ? 0 : 1;
}

const struct role sidecar_role = {
    .name = "sidecar", .help = "beside a Prometheus: StoreAPI over what it has, its blocks into a bucket", .flags = &command,
    .options_bytes = sizeof(struct sidecar_options), .run = run,
};
