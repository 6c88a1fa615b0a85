/* Implements `tocsin sidecar`, the replacement for `thanos sidecar`. It serves the data of a
 * Prometheus over the StoreAPI and uploads its blocks.
 *
 * One thread polls Prometheus, one uploads new blocks, and one runs the reloader. The StoreAPI starts
 * once the external labels are known. The process is ready while Prometheus responds and has external
 * labels. While it is not ready, Info calls fail, so that queriers use the other replicas. */
#include "thanos/role.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/url/url.h"
#include "io/http_client/http_blocking.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/periodic_task.h"
#include "server/services/uploader.h"
#include "thanos/prometheus_api.h"
#include "thanos/reloader.h"
#include "thanos/role_bucket.h"
#include "thanos/role_grpc.h"
#include "thanos/role_http.h"

#define SERIES_CONCURRENT 20
#define HEALTH_CHECK_MS   5000 /* The longest interval between two requests to Prometheus. */

struct sidecar_options {
    struct role_options common;
    struct role_grpc_options grpc;
    struct role_bucket_options bucket;
    struct str url, client, client_file, tsdb_path, min_time, meta_file, hash_func;
    int64_t ready_timeout_ns, config_interval_ns, config_timeout_ns;
    bool upload_compacted, ignore_block_size, allow_out_of_order, skip_corrupted;
    int64_t upload_concurrency;
    struct str request_log, request_log_file;
    struct str reload_config, reload_output, reload_method, reload_process;
    struct str_list reload_rules;
    int64_t reload_watch_ns, reload_retry_ns;
};

#define F(kind, field, name, fallback, help, ...)                                                  \
    ROLE_FLAG(struct sidecar_options, kind, field, name, fallback, help, __VA_ARGS__)
static const struct flag flags[] = {
    FLAGS_HEADING("Prometheus"),
    F(STR, url, "prometheus.url", "http://localhost:9090",
      "Base URL of the Prometheus server that this sidecar accompanies.", .placeholder = "URL"),
    F(GO_DURATION, config_interval_ns, "prometheus.get_config_interval", "30s",
      "How often to fetch the external labels from Prometheus. In between, the sidecar checks "
      "every 5 seconds that Prometheus responds."),
    F(GO_DURATION, config_timeout_ns, "prometheus.get_config_timeout", "30s",
      "Deadline for fetching the external labels and for the health check."),
    F(STR, client_file, "prometheus.http-client-file", "",
      "YAML file with the credentials, TLS and proxy settings for requests to Prometheus.",
      .placeholder = "FILE"),
    F(STR, client, "prometheus.http-client", "", "Inline form of --prometheus.http-client-file.",
      .placeholder = "YAML"),
    F(STR, tsdb_path, "tsdb.path", "./data",
      "TSDB directory of Prometheus, from which blocks are uploaded.", .placeholder = "DIR"),
    F(STR, min_time, "min-time", "0000-01-01T00:00:00Z",
      "Do not serve data from before this time. Give an RFC 3339 timestamp or an offset from now, "
      "such as -1d.",
      .placeholder = "TIME"),

    FLAGS_HEADING("Reloading Prometheus"),
    F(STR, reload_config, "reloader.config-file", "", "Reload Prometheus when this file changes.",
      .placeholder = "FILE"),
    F(STR, reload_output, "reloader.config-envsubst-file", "",
      "Write a copy of --reloader.config-file here, with each $(NAME) replaced by that environment "
      "variable. Prometheus should load the copy.",
      .placeholder = "FILE"),
    F(STRS, reload_rules, "reloader.rule-dir", NULL,
      "Reload Prometheus when a file in this directory changes. Repeatable.", .placeholder = "DIR"),
    F(GO_DURATION, reload_watch_ns, "reloader.watch-interval", "3m",
      "How often to check the files in case a change notification was missed."),
    F(GO_DURATION, reload_retry_ns, "reloader.retry-interval", "5s",
      "How long to wait before retrying a failed reload."),
    F(ENUM, reload_method, "reloader.method", "http",
      "How to trigger a reload: \"http\" posts to /-/reload and \"signal\" sends SIGHUP.",
      .choices = "http,signal"),
    F(STR, reload_process, "reloader.process-name", "prometheus",
      "Name of the process that receives SIGHUP with --reloader.method=signal."),

    ROLE_BUCKET_FLAGS(struct sidecar_options, bucket),
    F(BOOL, upload_compacted, "shipper.upload-compacted", "false",
      "Also upload blocks that Prometheus has compacted, unless they overlap blocks in the "
      "bucket."),
    F(BOOL, ignore_block_size, "shipper.ignore-unequal-block-size", "false",
      "Upload even though Prometheus has local compaction enabled and may merge a block before it "
      "is uploaded.",
      .hidden = true),
    F(BOOL, allow_out_of_order, "shipper.allow-out-of-order-uploads", "false",
      "Continue with newer blocks when an upload fails.", .hidden = true),
    F(STR, meta_file, "shipper.meta-file-name", "thanos.shipper.json",
      "Name of the file in the TSDB directory that lists the uploaded blocks."),
    F(ENUM, hash_func, "hash-func", "",
      "Set to SHA256 to record a checksum of each uploaded file in meta.json.",
      .choices = ",SHA256"),

    ROLE_GRPC_FLAGS(struct sidecar_options, grpc),

    ROLE_FLAGS(struct sidecar_options, common),

    /* The help lists inactive flags under a heading of their own. */
    F(GO_DURATION, ready_timeout_ns, "prometheus.ready_timeout", "10m",
      "The sidecar waits for Prometheus indefinitely.", .inactive = true),
    F(STR, request_log, "request.logging-config", "", "Requests are not logged.", .inactive = true),
    F(STR, request_log_file, "request.logging-config-file", "", "Requests are not logged.",
      .inactive = true),
    F(BOOL, skip_corrupted, "shipper.skip-corrupted-blocks", "false",
      "A corrupt block is always logged and skipped.", .hidden = true, .inactive = true),
    F(I64, upload_concurrency, "shipper.upload-concurrency", "0",
      "Large files are always uploaded in parallel parts.", .inactive = true),
};
static const struct command command = {
    .flags = flags,
    .flags_count = ARRAY_LEN(flags),
    .examples = "% --tsdb.path=/prometheus --objstore.config-file=bucket.yml",
};

struct sidecar_stats {
    struct gauge up, last_heartbeat;
};
static const struct metric_desc descs[] = {
    METRIC(GAUGE, struct sidecar_stats, up, "thanos_sidecar_prometheus_up",
           "1 if Prometheus responded to the sidecar's latest health check, otherwise 0."),
    METRIC(GAUGE, struct sidecar_stats, last_heartbeat,
           "thanos_sidecar_last_heartbeat_success_time_seconds",
           "Unix time at which Prometheus last responded to the sidecar's health check."),
};

struct sidecar {
    const struct sidecar_options *o;
    struct role_context context;
    struct role_http http;
    struct role_bucket bucket;
    struct yaml_doc client_doc;
    struct role_client client;
    struct http_blocking *http_client;
    struct prometheus_api *api;
    struct role_grpc grpc;
    struct uploader *uploader; /* NULL without a bucket. */
    struct reloader *reloader; /* NULL if there are no files to watch. */
    struct periodic_task monitor;
    struct loop_call known; /* Posted when the external labels are first known. */
    struct sidecar_stats stats;
    int64_t mint_given;
    bool mint_moves;
    struct mutex lock;    /* Protects `labels` and `mint`. Rank: 10. */
    struct labels labels; /* Owned; created by labels_dup(). */
    int64_t mint;
    _Atomic bool stop, serving;
    bool flags_valid, start_posted; /* These fields belong to the monitor thread. */
    mono_ms next_fetch;             /* When the identity is fetched again. */
    struct err failed;              /* The error that was logged last. */
};

/* ---- StoreAPI ---- */

static wall_ms min_time(const struct sidecar *s)
{
    return s->mint_given + (s->mint_moves ? clock_wall_ms() : 0);
}

static struct labels copy_identity(struct sidecar *s, struct arena *a, int64_t *mint)
{
    mutex_lock(&s->lock);
    struct labels ls = labels_copy(a, s->labels);
    if (mint)
        *mint = s->mint > min_time(s) ? s->mint : min_time(s);
    mutex_unlock(&s->lock);
    return ls;
}

static bool open_parts(void *arg, struct arena *a, const struct store_request *q,
                       struct store_part **v, size_t *n, struct strs *warnings, struct err *err)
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

static void get_info(void *arg, struct arena *a, struct store_info *out)
{
    struct sidecar *s = arg;
    struct store_span *span = ARENA_NEW(a, struct store_span);
    span->labels = copy_identity(s, a, &span->mint);
    span->maxt = INT64_MAX;
    *out = (struct store_info){ .component = STR("sidecar"),
                                .spans = span,
                                .spans_count = 1,
                                .mint = span->mint,
                                .maxt = span->maxt,
                                .has_store = true,
                                .strips_replicas = true,
                                .has_rules = true,
                                .has_metadata = true,
                                .has_targets = true,
                                .has_exemplars = true,
                                .has_status = true,
                                .is_unready = !role_is_ready(&s->context) };
}

static bool get_prometheus_api(void *arg, struct arena *a, struct str path, struct str *data,
                               struct labels *external, struct err *err)
{
    struct sidecar *s = arg;
    *external = copy_identity(s, a, NULL);
    return prometheus_api_get(s->api, a, path, data, err);
}

/* Starts the StoreAPI server on the main loop once the external labels are known. */
static void serve(void *arg)
{
    struct sidecar *s = arg;
    struct err err;
    if (runtime_is_quitting(s->context.runtime))
        return;

    if (!role_grpc_start(&s->grpc, &err)) {
        log_error("Failed to start the StoreAPI server", LOG_ERR(&err));
        runtime_fail(s->context.runtime);
        return;
    }

    atomic_store(&s->serving, true);
    role_set_ready(&s->context, true);
}

/* ---- Prometheus ---- */

/* Checks that Prometheus does not compact blocks before they are uploaded, which would leave gaps
 * in the bucket. */
static bool check_flags(struct sidecar *s, struct arena *a, struct err *err)
{
    struct str delay, shortest, longest,
        own = arena_printf(a, "%.*s/%.*s", STR_ARG(s->o->tsdb_path), STR_ARG(s->o->meta_file));
    if (!prometheus_api_flag(s->api, a, STR("storage.tsdb.delay-compact-file.path"), &delay, err) ||
        !prometheus_api_flag(s->api, a, STR("storage.tsdb.min-block-duration"), &shortest, err) ||
        !prometheus_api_flag(s->api, a, STR("storage.tsdb.max-block-duration"), &longest, err))
        return false;

    if (delay.n && !str_eq(http_path_clean(a, delay), http_path_clean(a, own)))
        return err_set(err, ERR_INVALID,
                       "Prometheus runs with --storage.tsdb.delay-compact-file.path=%.*s, but the "
                       "list of uploads is %.*s",
                       STR_ARG(delay), STR_ARG(own));
    if (!delay.n && !str_eq(shortest, longest) && !s->o->ignore_block_size)
        return err_set(
            err, ERR_INVALID,
            "Prometheus may compact blocks before they are uploaded: its maximum block duration is "
            "%.*s and its "
            "minimum is %.*s. Compaction needs to be disabled by giving both flags the same value",
            STR_ARG(longest), STR_ARG(shortest));

    if (!str_eq(shortest, STR("2h")))
        log_warn("Set --storage.tsdb.min-block-duration=2h in Prometheus, because the compactor "
                 "expects blocks of two hours",
                 LOG_STR("block-time", shortest));
    return true;
}

static bool fetch_identity(struct sidecar *s, struct arena *a, struct err *err)
{
    struct labels labels;
    int64_t mint;
    if (s->bucket.bucket && !s->flags_valid && !(s->flags_valid = check_flags(s, a, err)))
        return false;
    if (!prometheus_api_lowest_time(s->api, &mint, err) ||
        !prometheus_api_external_labels(s->api, a, &labels, err))
        return false;
    if (labels.n == 0)
        return err_set(err, ERR_INVALID,
                       "no external labels are configured in Prometheus; they are required to "
                       "identify its samples");

    mutex_lock(&s->lock);
    struct labels before = s->labels;
    bool same = labels_eq(before, labels);
    s->labels = labels_dup(labels);
    s->mint = mint;
    mutex_unlock(&s->lock);
    labels_free(before);

    if (!same) {
        struct buf text = { 0 };
        labels_write_prometheus(&text, labels);
        log_info("Loaded external labels from Prometheus",
                 LOG_STR("external_labels", buf_view(&text)));
        buf_deinit(&text);
    }
    return true;
}

/* Fetches the identity if it is due or the last check failed, and otherwise makes a cheaper request. */
static bool check_prometheus(struct sidecar *s, struct arena *a, struct err *err)
{
    if (s->failed.code == ERR_NONE && mono_before(clock_mono(), s->next_fetch))
        return prometheus_api_check_health(s->api, err);

    s->next_fetch = mono_add(clock_mono(), s->o->config_interval_ns / 1000000);
    return fetch_identity(s, a, err);
}

static int64_t poll_prometheus(void *arg)
{
    struct sidecar *s = arg;
    const int64_t fetch_ms = s->o->config_interval_ns / 1000000;
    const int64_t interval_ms = fetch_ms < HEALTH_CHECK_MS ? fetch_ms : HEALTH_CHECK_MS;
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    bool up = check_prometheus(s, &a, &err);
    arena_deinit(&a);

    gauge_set(&s->stats.up, up);
    if (up) {
        gauge_set(&s->stats.last_heartbeat, (double)clock_wall_ms() / 1000);
        s->failed = (struct err){ 0 };
        if (atomic_load(&s->serving))
            role_set_ready(&s->context, true);
        else if (!s->start_posted)
            loop_post(runtime_loop(s->context.runtime), &s->known);
        s->start_posted = true;
        return interval_ms;
    }

    role_set_ready(&s->context, false);

    /* A repeated error is logged only once. */
    if (err.code != ERR_CANCELLED && !str_eq(err_text(&s->failed), err_text(&err)))
        log_warn("Failed to get a usable configuration from Prometheus, will retry", LOG_ERR(&err));
    s->failed = err;
    return interval_ms;
}

static bool start_monitor(void *arg, struct err *err)
{
    struct sidecar *s = arg;
    return periodic_task_start(&s->monitor, "prometheus", poll_prometheus, s, err);
}

/* Cancels all requests to Prometheus, including those of the reloader and of StoreAPI calls. */
static void cancel_requests(void *arg)
{
    atomic_store(&((struct sidecar *)arg)->stop, true);
}

static void stop_monitor(void *arg)
{
    struct sidecar *s = arg;
    periodic_task_stop(&s->monitor);
    loop_run_once(runtime_loop(s->context.runtime), 0); /* The `known` call may still be queued. */
}

static bool start_reloader(void *reloader, struct err *err)
{
    return reloader_start(reloader, err);
}

static void stop_reloader(void *reloader)
{
    reloader_stop(reloader);
}

/* ---- blocks ---- */

static bool external_labels(void *arg, struct arena *a, struct labels *out)
{
    *out = copy_identity(arg, a, NULL);
    return out->n > 0;
}

static bool start_uploader(void *uploader, struct err *err)
{
    return uploader_start(uploader, err);
}

static void stop_uploader(void *uploader)
{
    uploader_stop(uploader);
}

/* ---- startup and shutdown ---- */

static bool read_client(struct sidecar *s, struct err *err)
{
    const struct sidecar_options *o = s->o;
    struct str yaml;
    struct binding b = { .arena = s->context.arena, .ignores_unknown = true };
    bool ok = role_text(s->context.arena, "prometheus.http-client", o->client, o->client_file,
                        &yaml, err) &&
              yaml_parse(&s->client_doc, yaml, err) &&
              bind_document(&b, &role_client_bind, s->client_doc.root, &s->client, err) &&
              http_client_config_check(&b, &s->client.http, err) &&
              http_client_config_check_build(&s->client.http, err);
    role_client_warn(&s->client);
    return ok || err_wrap(err, "--prometheus.http-client");
}

static bool open_bucket(struct sidecar *s, struct err *err)
{
    const struct sidecar_options *o = s->o;
    if (o->bucket.config.n == 0 && o->bucket.config_file.n == 0) {
        log_info("No object storage bucket is configured, block uploads are disabled");
        return true;
    }

    if (!role_bucket_open(&s->bucket, &o->bucket, s->context.registry, "sidecar", 1, err))
        return false;
    const struct shipper_options ship = { .fs = fs_posix(),
                                          .dir = o->tsdb_path,
                                          .file_name = o->meta_file,
                                          .bucket = s->bucket.bucket,
                                          .source = STR("sidecar"),
                                          .staged = true,
                                          .compacted = o->upload_compacted,
                                          .allow_out_of_order = o->allow_out_of_order,
                                          .hashes = o->hash_func.n > 0,
                                          .registry = s->context.registry };
    s->uploader = uploader_new(&(struct uploader_options){
        .shipper = ship, .external_labels = external_labels, .arg = s });
    return true;
}

static bool configure(struct sidecar *s, struct err *err)
{
    const struct sidecar_options *o = s->o;
    if (!role_time("min-time", o->min_time, &s->mint_given, &s->mint_moves, err) ||
        !read_client(s, err) || !open_bucket(s, err))
        return false;

    const struct prometheus_api_options api = { .client = s->http_client,
                                                .url = o->url,
                                                .http = &s->client.http,
                                                .timeout_ms = o->config_timeout_ns / 1000000,
                                                .stop = &s->stop };
    s->api = prometheus_api_new(s->context.arena, &api);
    metric_registry_add(s->context.registry, descs, ARRAY_LEN(descs), &s->stats, NULL, NULL);

    const struct reloader_options reload = {
        .fs = fs_posix(),
        .config_file = o->reload_config,
        .output_file = o->reload_output,
        .rule_dirs = o->reload_rules,
        .watch_ms = o->reload_watch_ns / 1000000,
        .retry_ms = o->reload_retry_ns / 1000000,
        .api = s->api,
        .process_name = str_eq(o->reload_method, STR("signal")) ? o->reload_process : STR_EMPTY,
        .registry = s->context.registry,
    };
    s->reloader = reloader_new(s->context.arena, &reload);
    return true;
}

static int run_components(struct sidecar *s)
{
    const struct sidecar_options *o = s->o;
    s->http.context = &s->context;
    s->grpc = (struct role_grpc){ .context = &s->context,
                                  .options = o->grpc,
                                  .source = { .open = open_parts,
                                              .info = get_info,
                                              .api_get = get_prometheus_api,
                                              .arg = s,
                                              .is_leaf = true },
                                  .concurrency = SERIES_CONCURRENT };

    const struct component components[] = {
        role_http_component(&s->http),
        { &s->grpc, .drain = role_grpc_stop,
          .free = role_grpc_free }, /* serve() starts this server. */
        { s, start_monitor, .drain = cancel_requests, .stop = stop_monitor },
        { s->reloader, start_reloader, .stop = stop_reloader },
        { s->uploader, start_uploader, .stop = stop_uploader },
    };

    /* Uploads are staged and recorded in the TSDB directory. The expanded configuration is replaced
     * by a rename, which requires access to its directory. */
    const struct str dirs[] = {
        s->uploader ? o->tsdb_path : STR_EMPTY,
        role_bucket_dir(&s->bucket),
        o->reload_config.n && o->reload_output.n ? fs_dir_of(o->reload_output) : STR_EMPTY,
    };
    return role_run(&s->context,
                    (struct runtime_mode){ .components = components,
                                           .components_count = ARRAY_LEN(components),
                                           .writable_dirs = { dirs, ARRAY_LEN(dirs) } });
}

static int run(const struct command_line *cl)
{
    struct sidecar s = { .o = cl->values };
    struct err err = { 0 };
    s.known = (struct loop_call){ .run = serve, .arg = &s };
    mutex_init(&s.lock);
    role_context_init(&s.context, cl, NULL);
    s.http_client = http_blocking_new("sidecar", STR("thanos-sidecar/" TOCSIN_VERSION));
    const int code = configure(&s, &err) ? run_components(&s) : role_report_failure(&err);

    uploader_free(s.uploader);
    role_bucket_close(&s.bucket);
    http_blocking_free(s.http_client);
    labels_free(s.labels);
    mutex_deinit(&s.lock);
    yaml_doc_deinit(&s.client_doc);
    role_context_deinit(&s.context);
    return code;
}

const struct role sidecar_role = {
    .name = "sidecar",
    .help =
        "Upload a Prometheus server's blocks and serve its data.\n\n"
        "The sidecar runs next to Prometheus. It serves the data of that server over the "
        "StoreAPI, copies finished blocks to a bucket, and can reload Prometheus when its files "
        "change. It accepts the flags of \"thanos sidecar\".",
    .flags = &command,
    .options_bytes = sizeof(struct sidecar_options),
    .run = run,
};
