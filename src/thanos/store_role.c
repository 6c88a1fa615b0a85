/* Implements `tocsin store`, the replacement for `thanos store`, which serves the blocks of a
 * bucket over the StoreAPI. A separate thread lists the bucket every --sync-block-duration. The
 * process is ready after the first successful sync. */
#include "thanos/role.h"

#include "base/log.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/periodic_task.h"
#include "io/os/writable.h"
#include "longterm/store_gateway/bucketstore.h"
#include "thanos/role_bucket.h"
#include "thanos/role_grpc.h"
#include "thanos/role_http.h"

struct store_flags {
    struct role_options common;
    struct role_bucket_options bucket;
    struct role_grpc_options grpc;
    struct str data_dir, min_time, max_time, relabel, relabel_file;
    int64_t sync_ns, consistency_delay_ms, marks_delay_ms, concurrency, sync_concurrency,
        meta_concurrency;
    int64_t index_cache_bytes, chunk_pool_bytes;
    struct str web_label, index_cache, index_cache_file, caching_bucket, caching_bucket_file,
        request_log, request_log_file, discovery, lazy_strategy;
    int64_t matchers_max, touched_max, old_samples_max, downloaded_max, posting_sampling,
        lazy_idle_ns, batch, chunk_bytes, series_bytes;
    double key_ratio;
    bool lazy, lazy_postings, cached_headers, web_disabled, admin_disabled;
    struct role_no_web_options no_web;
};

#define F(kind, field, name, fallback, help, ...)                                                  \
    ROLE_FLAG(struct store_flags, kind, field, name, fallback, help, __VA_ARGS__)
#define MMAP_HELP "Block files are memory-mapped from --data-dir."
static const struct flag flags[] = {
    ROLE_BUCKET_FLAGS(struct store_flags, bucket),
    F(STR, data_dir, "data-dir", "./data",
      "Directory that caches indexes and chunks from the bucket. Its contents can be deleted while "
      "the gateway is stopped.",
      .placeholder = "DIR"),
    F(GO_DURATION, sync_ns, "sync-block-duration", "15m",
      "How often to list the bucket for new and deleted blocks."),
    F(I64, meta_concurrency, "block-meta-fetch-concurrency", "32",
      "Number of meta.json files to download in parallel."),

    FLAGS_HEADING("Block selection"),
    F(STR, min_time, "min-time", "0000-01-01T00:00:00Z",
      "Do not serve data from before this time. Give an RFC 3339 timestamp or an offset from now, "
      "such as -1d.",
      .placeholder = "TIME"),
    F(STR, max_time, "max-time", "9999-12-31T23:59:59Z",
      "Do not serve data from after this time. Give an RFC 3339 timestamp or an offset from now, "
      "such as -1d.",
      .placeholder = "TIME"),
    F(PROM_DURATION, consistency_delay_ms, "consistency-delay", "0s",
      "Ignore a new block until it is this old. Use it with buckets that are only eventually "
      "consistent."),
    F(PROM_DURATION, marks_delay_ms, "ignore-deletion-marks-delay", "24h",
      "Stop serving a block this long after it gets a deletion mark. Keep it below the compactor's "
      "--delete-delay."),
    F(STR, relabel_file, "selector.relabel-config-file", "",
      "YAML file of relabeling rules that keep or drop blocks by their external labels and "
      "__block_id.",
      .placeholder = "FILE"),
    F(STR, relabel, "selector.relabel-config", "", "Inline form of --selector.relabel-config-file.",
      .placeholder = "YAML"),

    ROLE_GRPC_FLAGS(struct store_flags, grpc),
    F(I64, concurrency, "store.grpc.series-max-concurrency", "20",
      "Number of StoreAPI requests that may be served at once. 0 selects 1024."),
    F(I64, touched_max, "store.grpc.touched-series-limit", "0",
      "Older name of --store.limits.request-series."),
    F(I64, old_samples_max, "store.grpc.series-sample-limit", "0",
      "Older name of --store.limits.request-samples."),

    ROLE_FLAGS(struct store_flags, common),
    ROLE_NO_WEB_FLAGS(struct store_flags, no_web),

    /* The help lists inactive flags under a heading of their own. */
    F(I64, sync_concurrency, "block-sync-concurrency", "20",
      "A block is opened when a query first needs it.", .inactive = true),
    F(ENUM, discovery, "block-discovery-strategy", "concurrent",
      "The bucket is always read with one recursive listing.", .choices = "concurrent,recursive",
      .inactive = true),
    F(BYTES, downloaded_max, "store.grpc.downloaded-bytes-limit", "0",
      "Use the --store.limits flags to bound a request.", .inactive = true),
    F(BOOL, cached_headers, "cache-index-header", "true", MMAP_HELP, .inactive = true),
    F(I64, matchers_max, "matcher-cache-size", "0", "Matchers are not cached.", .inactive = true),
    F(BYTES, index_cache_bytes, "index-cache-size", "250MB", MMAP_HELP, .inactive = true),
    F(STR, index_cache, "index-cache.config", "", MMAP_HELP, .inactive = true),
    F(STR, index_cache_file, "index-cache.config-file", "", MMAP_HELP, .inactive = true),
    F(STR, caching_bucket, "store.caching-bucket.config", "", MMAP_HELP, .inactive = true),
    F(STR, caching_bucket_file, "store.caching-bucket.config-file", "", MMAP_HELP,
      .inactive = true),
    F(BYTES, chunk_pool_bytes, "chunk-pool-size", "2GB", MMAP_HELP, .inactive = true),
    F(BOOL, lazy, "store.enable-index-header-lazy-reader", "false",
      "A block is opened when a query first needs it.", .inactive = true),
    F(GO_DURATION, lazy_idle_ns, "store.index-header-lazy-reader-idle-timeout", "5m", MMAP_HELP,
      .hidden = true, .inactive = true),
    F(BOOL, lazy_postings, "store.enable-lazy-expanded-postings", "false",
      "Index lookups are not tunable.", .inactive = true),
    F(F64, key_ratio, "store.posting-group-max-key-series-ratio", "100",
      "Index lookups are not tunable.", .inactive = true),
    F(ENUM, lazy_strategy, "store.index-header-lazy-download-strategy", "eager",
      "A block is opened when a query first needs it.", .choices = "eager,lazy", .inactive = true),
    F(I64, posting_sampling, "store.index-header-posting-offsets-in-mem-sampling", "32",
      "Index lookups are not tunable.", .hidden = true, .inactive = true),
    F(I64, batch, "debug.series-batch-size", "0", "Index lookups are not tunable.", .hidden = true,
      .inactive = true),
    F(I64, chunk_bytes, "debug.estimated-max-chunk-size", "0", MMAP_HELP, .hidden = true,
      .inactive = true),
    F(I64, series_bytes, "debug.estimated-max-series-size", "0", MMAP_HELP, .hidden = true,
      .inactive = true),
    F(STR, request_log, "request.logging-config", "", "Requests are not logged.", .inactive = true),
    F(STR, request_log_file, "request.logging-config-file", "", "Requests are not logged.",
      .inactive = true),
    F(BOOL, web_disabled, "web.disable", "false", "There is no block viewer.", .inactive = true),
    F(STR, web_label, "bucket-web-label", "", "There is no block viewer.", .inactive = true),
    F(BOOL, admin_disabled, "disable-admin-operations", "false", "There is no block viewer.",
      .inactive = true),
};
static const struct command command = {
    .flags = flags,
    .flags_count = ARRAY_LEN(flags),
    .examples = "% --objstore.config-file=bucket.yml --data-dir=cache",
};

struct store_stats {
    struct histogram series_wait;
};
static const double wait_bounds[] = { 0.01, 0.1, 0.3, 0.6, 1, 3, 6, 9, 20, 30, 60, 120 };
static const struct metric_desc metrics[] = {
    METRIC(HISTOGRAM, struct store_stats, series_wait,
           "thanos_bucket_store_series_gate_duration_seconds",
           "Time that Series calls waited because of --store.grpc.series-max-concurrency."),
};

struct store_role {
    const struct store_flags *options;
    struct role_context context;
    struct role_http http;
    struct role_bucket bucket;
    struct role_selector selector;
    struct bucket_store *store;
    struct role_grpc grpc;
    struct periodic_task sync;
    struct store_stats stats;
};

#define RETRY_MS 5000 /* The retry interval until the first sync succeeds. */

/* ---- syncing ---- */

static int64_t sync_blocks(void *arg)
{
    struct store_role *role = arg;
    struct err err = { 0 };
    const bool ok = bucket_store_sync(role->store, clock_wall_ms(), &err);
    if (runtime_is_quitting(role->context.runtime))
        return PERIODIC_SUSPEND;

    if (ok)
        role_set_ready(&role->context, /*ready=*/true);
    else
        log_error("Failed to refresh the list of blocks in the bucket, retrying", LOG_ERR(&err));
    return role_is_ready(&role->context) ? role->options->sync_ns / 1000000 : RETRY_MS;
}

static bool start_syncing(void *arg, struct err *err)
{
    struct store_role *role = arg;
    return periodic_task_start(&role->sync, "sync", sync_blocks, role, err);
}

/* Stopping the bucket also ends the StoreAPI calls that wait for it. */
static void stop_syncing(void *arg)
{
    struct store_role *role = arg;
    bucket_stop(role->bucket.bucket);
    periodic_task_stop(&role->sync);
}

/* ---- startup ---- */

/* Checks the flags that select blocks and creates the store. It does not read the bucket yet. */
static bool open_store(void *arg, struct err *err)
{
    struct store_role *role = arg;
    const struct store_flags *options = role->options;
    struct bucket_store_options store_options = { .bucket = role->bucket.bucket,
                                                  .fs = fs_posix(),
                                                  .dir = options->data_dir,
                                                  .parallel = role_bucket_parallel,
                                                  .parallel_arg = &role->bucket,
                                                  .registry = role->context.registry };
    store_options.filter =
        (struct block_filter){ .delay_ms = options->consistency_delay_ms,
                               .deletion_delay_s = options->marks_delay_ms / 1000,
                               .rules = role->selector.rules,
                               .rules_count = role->selector.count };

    if (!role_parse_time("min-time", options->min_time, &store_options.filter.mint,
                         &store_options.filter.mint_moves, err) ||
        !role_parse_time("max-time", options->max_time, &store_options.filter.maxt,
                         &store_options.filter.maxt_moves, err) ||
        !writable_dir(options->data_dir, err) ||
        !fs_mkdir_all(store_options.fs, options->data_dir, err))
        return false;

    const wall_ms now = clock_wall_ms();
    if (store_options.filter.mint + (store_options.filter.mint_moves ? now : 0) >
        store_options.filter.maxt + (store_options.filter.maxt_moves ? now : 0))
        return err_set(err, ERR_INVALID, "--min-time can't be greater than --max-time");
    if (options->sync_ns <= 0)
        return err_set(err, ERR_INVALID, "--sync-block-duration must be greater than 0");

    role->store = bucket_store_new(&store_options);
    role->grpc.source = bucket_store_source(role->store);
    return true;
}

static void free_store(void *arg)
{
    bucket_store_free(((struct store_role *)arg)->store);
}

static bool configure(struct store_role *role, struct err *err)
{
    const struct store_flags *options = role->options;
    struct role_grpc_options grpc = options->grpc;
    /* The older --store.grpc.* flags apply if the --store.limits.* flags are not set. */
    grpc.series_max = grpc.series_max ? grpc.series_max : options->touched_max;
    grpc.samples_max = grpc.samples_max ? grpc.samples_max : options->old_samples_max;
    role->grpc = (struct role_grpc){ .context = &role->context,
                                     .options = grpc,
                                     .concurrency = options->concurrency,
                                     .series_wait = &role->stats.series_wait };
    histogram_init(&role->stats.series_wait, wait_bounds, ARRAY_LEN(wait_bounds));
    metric_registry_add(role->context.registry, metrics, ARRAY_LEN(metrics), &role->stats, NULL,
                        NULL);
    role->http.context = &role->context;

    return role_bucket_open(&role->bucket, &options->bucket, role->context.registry, "store",
                            (int)options->meta_concurrency, err) &&
           role_selector_read(&role->selector, options->relabel, options->relabel_file, err);
}

static int run_components(struct store_role *role)
{
    const struct component components[] = {
        { role, open_store, .free = free_store },
        role_http_component(&role->http),
        role_grpc_component(&role->grpc),
        { role, .serve = start_syncing, .drain = stop_syncing },
    };
    return role_run(&role->context,
                    (struct runtime_mode){ .components = components,
                                           .components_count = ARRAY_LEN(components),
                                           .writable_dirs = { &role->options->data_dir, 1 } });
}

static int run(const struct command_line *command_line)
{
    struct store_role role = { .options = command_line->values };
    struct err err = { 0 };
    role_context_init(&role.context, command_line, /*reload=*/NULL);
    const int code = configure(&role, &err) ? run_components(&role) : role_report_failure(&err);

    role_selector_release(&role.selector);
    role_bucket_close(&role.bucket);
    role_context_deinit(&role.context);
    return code;
}

const struct role store_role = {
    .name = "store",
    .help = "Serve the blocks in a bucket to queriers.\n\n"
            "The store gateway downloads the parts of a block that queries need and serves them "
            "over the StoreAPI. It accepts the flags of \"thanos store\".",
    .flags = &command,
    .options_bytes = sizeof(struct store_flags),
    .run = run,
};
