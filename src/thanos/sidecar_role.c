/* Implements `tocsin sidecar`, the replacement for `thanos sidecar`. It serves the data of a
 * Prometheus over the StoreAPI and uploads its blocks.
 *
 * One thread polls Prometheus, one uploads new blocks, and one runs the reloader. The StoreAPI
 * starts once the external labels are known. The process is ready while Prometheus responds and has
 * external labels. While it is not ready, Info calls fail, so that queriers use the other
 * replicas. */
#include "thanos/role.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/minmax.h"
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

struct sidecar_flags {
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
    ROLE_FLAG(struct sidecar_flags, kind, field, name, fallback, help, __VA_ARGS__)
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

    ROLE_BUCKET_FLAGS(struct sidecar_flags, bucket),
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

    ROLE_GRPC_FLAGS(struct sidecar_flags, grpc),

    ROLE_FLAGS(struct sidecar_flags, common),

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
static const struct metric_desc metrics[] = {
    METRIC(GAUGE, struct sidecar_stats, up, "thanos_sidecar_prometheus_up",
           "1 if Prometheus responded to the sidecar's latest health check, otherwise 0."),
    METRIC(GAUGE, struct sidecar_stats, last_heartbeat,
           "thanos_sidecar_last_heartbeat_success_time_seconds",
           "Unix time at which Prometheus last responded to the sidecar's health check."),
};

struct sidecar {
    const struct sidecar_flags *options;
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
    struct loop_call start_call; /* Posted when the external labels are first known. */
    struct sidecar_stats stats;

    int64_t min_time_ms; /* --min-time */
    bool min_time_is_relative;

    struct mutex lock;    /* Protects `labels` and `mint`. Rank 9. */
    struct labels labels; /* Owned; created by labels_dup(). */
    int64_t mint;         /* The oldest sample of Prometheus. */

    _Atomic bool stop;    /* Cancels the requests to Prometheus. */
    _Atomic bool serving; /* The StoreAPI server has started. */

    /* These fields belong to the monitor thread. */
    bool flags_valid, start_posted;
    mono_ms next_fetch;    /* When `labels` and `mint` are fetched again. */
    struct err last_error; /* The error that was logged last. */
};

/* ---- StoreAPI ---- */

static wall_ms min_time(const struct sidecar *sidecar)
{
    return sidecar->min_time_ms + (sidecar->min_time_is_relative ? clock_wall_ms() : 0);
}

/* Returns the external labels in the arena. If mint is not NULL, it receives the time of the
 * oldest sample that the sidecar serves. */
static struct labels copy_identity(struct sidecar *sidecar, struct arena *a, int64_t *mint)
{
    mutex_lock(&sidecar->lock);
    struct labels labels = labels_copy(a, sidecar->labels);
    if (mint)
        *mint = max_i64(sidecar->mint, min_time(sidecar));
    mutex_unlock(&sidecar->lock);
    return labels;
}

static bool open_parts(void *arg, struct arena *a, const struct store_request *request,
                       struct store_part **parts, size_t *n, struct strs *warnings, struct err *err)
{
    struct sidecar *sidecar = arg;
    const wall_ms mint = min_time(sidecar);
    struct store_part *part = ARENA_NEW(a, struct store_part);
    (void)warnings;
    (void)err;
    part->external = copy_identity(sidecar, a, /*mint=*/NULL);
    part->querier =
        prometheus_api_querier(sidecar->api, a, max_i64(request->mint, mint), request->maxt);
    *parts = part;
    *n = 1;
    return true;
}

static void describe_store(void *arg, struct arena *a, struct store_info *out)
{
    struct sidecar *sidecar = arg;
    struct store_span *span = ARENA_NEW(a, struct store_span);
    span->labels = copy_identity(sidecar, a, &span->mint);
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
                                .is_unready = !role_is_ready(&sidecar->context) };
}

static bool get_prometheus_api(void *arg, struct arena *a, struct str path, struct str *data,
                               struct labels *external, struct err *err)
{
    struct sidecar *sidecar = arg;
    *external = copy_identity(sidecar, a, /*mint=*/NULL);
    return prometheus_api_get(sidecar->api, a, path, data, err);
}

/* Starts the StoreAPI server on the main loop once the external labels are known. */
static void start_store_api(void *arg)
{
    struct sidecar *sidecar = arg;
    struct err err;
    if (runtime_is_quitting(sidecar->context.runtime))
        return;

    if (!role_grpc_start(&sidecar->grpc, &err)) {
        log_error("Failed to start the StoreAPI server", LOG_ERR(&err));
        runtime_fail(sidecar->context.runtime);
        return;
    }

    atomic_store(&sidecar->serving, true);
    role_set_ready(&sidecar->context, /*ready=*/true);
}

/* ---- Prometheus ---- */

/* Checks that Prometheus does not compact blocks before they are uploaded, which would leave gaps
 * in the bucket. */
static bool check_prometheus_flags(struct sidecar *sidecar, struct arena *a, struct err *err)
{
    struct str delay_file, min_duration, max_duration;
    const struct str upload_list = arena_printf(
        a, "%.*s/%.*s", STR_ARG(sidecar->options->tsdb_path), STR_ARG(sidecar->options->meta_file));
    if (!prometheus_api_flag(sidecar->api, a, STR("storage.tsdb.delay-compact-file.path"),
                             &delay_file, err) ||
        !prometheus_api_flag(sidecar->api, a, STR("storage.tsdb.min-block-duration"), &min_duration,
                             err) ||
        !prometheus_api_flag(sidecar->api, a, STR("storage.tsdb.max-block-duration"), &max_duration,
                             err))
        return false;

    if (delay_file.n && !str_eq(http_path_clean(a, delay_file), http_path_clean(a, upload_list)))
        return err_set(err, ERR_INVALID,
                       "Prometheus runs with --storage.tsdb.delay-compact-file.path=%.*s, but the "
                       "list of uploads is %.*s",
                       STR_ARG(delay_file), STR_ARG(upload_list));
    if (!delay_file.n && !str_eq(min_duration, max_duration) &&
        !sidecar->options->ignore_block_size)
        return err_set(
            err, ERR_INVALID,
            "Prometheus may compact blocks before they are uploaded: its maximum block duration is "
            "%.*s and its "
            "minimum is %.*s. Compaction needs to be disabled by giving both flags the same value",
            STR_ARG(max_duration), STR_ARG(min_duration));

    if (!str_eq(min_duration, STR("2h")))
        log_warn("Set --storage.tsdb.min-block-duration=2h in Prometheus, because the compactor "
                 "expects blocks of two hours",
                 LOG_STR("block-time", min_duration));
    return true;
}

/* Fetches and stores the external labels of Prometheus and the time of its oldest sample. */
static bool fetch_identity(struct sidecar *sidecar, struct arena *a, struct err *err)
{
    struct labels labels;
    int64_t mint;
    if (sidecar->bucket.bucket && !sidecar->flags_valid) {
        if (!check_prometheus_flags(sidecar, a, err))
            return false;
        sidecar->flags_valid = true;
    }
    if (!prometheus_api_lowest_time(sidecar->api, &mint, err) ||
        !prometheus_api_external_labels(sidecar->api, a, &labels, err))
        return false;
    if (labels.n == 0)
        return err_set(err, ERR_INVALID,
                       "no external labels are configured in Prometheus; they are required to "
                       "identify its samples");

    mutex_lock(&sidecar->lock);
    struct labels before = sidecar->labels;
    bool same = labels_eq(before, labels);
    sidecar->labels = labels_dup(labels);
    sidecar->mint = mint;
    mutex_unlock(&sidecar->lock);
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

/* Fetches the external labels and the oldest timestamp if they are due or the last check failed.
 * Otherwise, it makes only the cheaper health check. */
static bool check_prometheus(struct sidecar *sidecar, struct arena *a, struct err *err)
{
    if (sidecar->last_error.code == ERR_NONE && mono_before(clock_mono(), sidecar->next_fetch))
        return prometheus_api_check_health(sidecar->api, err);

    sidecar->next_fetch = mono_add(clock_mono(), sidecar->options->config_interval_ns / 1000000);
    return fetch_identity(sidecar, a, err);
}

/* Checks Prometheus and updates the readiness. The first success starts the StoreAPI server. */
static int64_t poll_prometheus(void *arg)
{
    struct sidecar *sidecar = arg;
    const int64_t fetch_ms = sidecar->options->config_interval_ns / 1000000;
    const int64_t interval_ms = min_i64(fetch_ms, HEALTH_CHECK_MS);
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    bool up = check_prometheus(sidecar, &a, &err);
    arena_deinit(&a);

    gauge_set(&sidecar->stats.up, up);
    if (up) {
        gauge_set(&sidecar->stats.last_heartbeat, (double)clock_wall_ms() / 1000);
        sidecar->last_error = (struct err){ 0 };
        if (atomic_load(&sidecar->serving))
            role_set_ready(&sidecar->context, /*ready=*/true);
        else if (!sidecar->start_posted)
            loop_post(runtime_loop(sidecar->context.runtime), &sidecar->start_call);
        sidecar->start_posted = true;
        return interval_ms;
    }

    role_set_ready(&sidecar->context, /*ready=*/false);

    /* A repeated error is logged only once. */
    if (err.code != ERR_CANCELLED && !str_eq(err_text(&sidecar->last_error), err_text(&err)))
        log_warn("Failed to get a usable configuration from Prometheus, will retry", LOG_ERR(&err));
    sidecar->last_error = err;
    return interval_ms;
}

static bool start_monitor(void *arg, struct err *err)
{
    struct sidecar *sidecar = arg;
    return periodic_task_start(&sidecar->monitor, "prometheus", poll_prometheus, sidecar, err);
}

/* Cancels all requests to Prometheus, including those of the reloader and of StoreAPI calls. */
static void cancel_requests(void *arg)
{
    atomic_store(&((struct sidecar *)arg)->stop, true);
}

static void stop_monitor(void *arg)
{
    struct sidecar *sidecar = arg;
    periodic_task_stop(&sidecar->monitor);

    /* Run a queued start_store_api(), which does nothing during a shutdown. */
    loop_run_once(runtime_loop(sidecar->context.runtime), 0);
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
    *out = copy_identity(arg, a, /*mint=*/NULL);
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

static bool read_client(struct sidecar *sidecar, struct err *err)
{
    const struct sidecar_flags *options = sidecar->options;
    struct str yaml;
    struct binding b = { .arena = sidecar->context.arena, .ignores_unknown = true };
    bool ok =
        role_read_text(sidecar->context.arena, "prometheus.http-client", options->client,
                       options->client_file, &yaml, err) &&
        yaml_parse(&sidecar->client_doc, yaml, err) &&
        bind_document(&b, &role_client_bind, sidecar->client_doc.root, &sidecar->client, err) &&
        http_client_config_check(&b, &sidecar->client.http, err) &&
        http_client_config_check_build(&sidecar->client.http, err);
    role_client_warn(&sidecar->client);
    return ok || err_wrap(err, "--prometheus.http-client");
}

static bool open_bucket(struct sidecar *sidecar, struct err *err)
{
    const struct sidecar_flags *options = sidecar->options;
    if (options->bucket.config.n == 0 && options->bucket.config_file.n == 0) {
        log_info("No object storage bucket is configured, block uploads are disabled");
        return true;
    }

    if (!role_bucket_open(&sidecar->bucket, &options->bucket, sidecar->context.registry, "sidecar",
                          /*concurrency=*/1, err))
        return false;
    const struct shipper_options shipper = { .fs = fs_posix(),
                                             .dir = options->tsdb_path,
                                             .file_name = options->meta_file,
                                             .bucket = sidecar->bucket.bucket,
                                             .source = STR("sidecar"),
                                             .staged = true,
                                             .compacted = options->upload_compacted,
                                             .allow_out_of_order = options->allow_out_of_order,
                                             .hashes = options->hash_func.n > 0,
                                             .registry = sidecar->context.registry };
    sidecar->uploader = uploader_new(&(struct uploader_options){
        .shipper = shipper, .external_labels = external_labels, .arg = sidecar });
    return true;
}

/* Checks the flags and creates the Prometheus client, the uploader and the reloader. */
static bool configure(struct sidecar *sidecar, struct err *err)
{
    const struct sidecar_flags *options = sidecar->options;
    if (!role_parse_time("min-time", options->min_time, &sidecar->min_time_ms,
                         &sidecar->min_time_is_relative, err) ||
        !read_client(sidecar, err) || !open_bucket(sidecar, err))
        return false;

    const struct prometheus_api_options api = { .client = sidecar->http_client,
                                                .url = options->url,
                                                .http = &sidecar->client.http,
                                                .timeout_ms = options->config_timeout_ns / 1000000,
                                                .stop = &sidecar->stop };
    sidecar->api = prometheus_api_new(sidecar->context.arena, &api);
    metric_registry_add(sidecar->context.registry, metrics, ARRAY_LEN(metrics), &sidecar->stats,
                        NULL, NULL);

    const struct reloader_options reload = {
        .fs = fs_posix(),
        .config_file = options->reload_config,
        .output_file = options->reload_output,
        .rule_dirs = options->reload_rules,
        .watch_ms = options->reload_watch_ns / 1000000,
        .retry_ms = options->reload_retry_ns / 1000000,
        .api = sidecar->api,
        .process_name =
            str_eq(options->reload_method, STR("signal")) ? options->reload_process : STR_EMPTY,
        .registry = sidecar->context.registry,
    };
    sidecar->reloader = reloader_new(sidecar->context.arena, &reload);
    return true;
}

static int run_components(struct sidecar *sidecar)
{
    const struct sidecar_flags *options = sidecar->options;
    sidecar->http.context = &sidecar->context;
    sidecar->grpc = (struct role_grpc){ .context = &sidecar->context,
                                        .options = options->grpc,
                                        .source = { .open = open_parts,
                                                    .info = describe_store,
                                                    .api_get = get_prometheus_api,
                                                    .arg = sidecar,
                                                    .is_leaf = true },
                                        .concurrency = SERIES_CONCURRENT };

    const struct component components[] = {
        role_http_component(&sidecar->http),
        { &sidecar->grpc, .drain = role_grpc_stop,
          .free = role_grpc_free }, /* start_store_api() starts this server. */
        { sidecar, start_monitor, .drain = cancel_requests, .stop = stop_monitor },
        { sidecar->reloader, start_reloader, .stop = stop_reloader },
        { sidecar->uploader, start_uploader, .stop = stop_uploader },
    };

    /* Uploads are staged and recorded in the TSDB directory. The expanded configuration is replaced
     * by a rename, which requires access to its directory. */
    const struct str dirs[] = {
        sidecar->uploader ? options->tsdb_path : STR_EMPTY,
        role_bucket_dir(&sidecar->bucket),
        options->reload_config.n && options->reload_output.n ? fs_dir_of(options->reload_output)
                                                             : STR_EMPTY,
    };
    return role_run(&sidecar->context,
                    (struct runtime_mode){ .components = components,
                                           .components_count = ARRAY_LEN(components),
                                           .writable_dirs = { dirs, ARRAY_LEN(dirs) } });
}

static int run(const struct command_line *command_line)
{
    struct sidecar sidecar = { .options = command_line->values };
    struct err err = { 0 };
    sidecar.start_call = (struct loop_call){ .run = start_store_api, .arg = &sidecar };
    mutex_init(&sidecar.lock);
    role_context_init(&sidecar.context, command_line, /*reload=*/NULL);
    sidecar.http_client = http_blocking_new("sidecar", STR("thanos-sidecar/" TOCSIN_VERSION));
    const int code =
        configure(&sidecar, &err) ? run_components(&sidecar) : role_report_failure(&err);

    uploader_free(sidecar.uploader);
    role_bucket_close(&sidecar.bucket);
    http_blocking_free(sidecar.http_client);
    labels_free(sidecar.labels);
    mutex_deinit(&sidecar.lock);
    yaml_doc_deinit(&sidecar.client_doc);
    role_context_deinit(&sidecar.context);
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
    .options_bytes = sizeof(struct sidecar_flags),
    .run = run,
};
