/* Implements `tocsin compact`, the replacement for `thanos compact`. It runs one round of the
 * compactor, or repeats rounds with --wait.
 *
 * Rounds run on their own thread, so that they never delay signals, probes or /metrics. The exit
 * code is 1 if an operation failed or a group was quarantined, and 0 otherwise. With --wait, the
 * process continues after errors, and thanos_compact_halted shows that an operator must intervene.
 */
#include "thanos/role.h"

#include "base/crypto/aead.h"
#include "base/log.h"
#include "base/minmax.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "io/os/periodic_task.h"
#include "io/os/writable.h"
#include "longterm/compact/compactor.h"
#include "longterm/compact/plan.h"
#include "thanos/role_bucket.h"
#include "thanos/role_http.h"

struct compact_flags {
    struct role_options common;
    struct role_bucket_options bucket;
    struct str data_dir;
    int64_t consistency_delay_ns, wait_interval_ns, delete_delay_ms, cleanup_interval_ns,
        progress_interval_ns;
    int64_t retention_raw_ms, retention_5m_ms, retention_1h_ms;
    bool wait, downsampling_disabled, vertical, halt_on_error, accept_malformed_index,
        skip_out_of_order;
    int64_t max_compaction_level, index_bytes_max;
    int64_t concurrency, downsample_concurrency, fetch_concurrency, meta_concurrency,
        files_concurrency;
    struct str dedup_func, hash_func, discovery;
    struct str_list replica_labels;
    struct str min_time, max_time;
    struct str relabel, relabel_file;
    struct role_no_web_options no_web;
    struct str bucket_web_label;
    int64_t viewer_interval_ns, viewer_timeout_ns;
    bool web_disabled, admin_disabled;
};

#define F(kind, field, name, fallback, help, ...)                                                  \
    ROLE_FLAG(struct compact_flags, kind, field, name, fallback, help, __VA_ARGS__)
static const struct flag flags[] = {
    ROLE_BUCKET_FLAGS(struct compact_flags, bucket),
    F(STR, data_dir, "data-dir", "./data",
      "Scratch directory. It needs room for the input and output blocks of the compactions that "
      "run at once.",
      .placeholder = "DIR"),
    F(I64, meta_concurrency, "block-meta-fetch-concurrency", "32",
      "Number of meta.json files to download in parallel."),
    F(ENUM, hash_func, "hash-func", "",
      "Set to SHA256 to record a checksum of each uploaded file in meta.json.",
      .choices = ",SHA256"),

    FLAGS_HEADING("Block selection"),
    F(STR, min_time, "min-time", "0000-01-01T00:00:00Z",
      "Ignore blocks that end before this time. Give an RFC 3339 timestamp or an offset from now, "
      "such as -1d.",
      .placeholder = "TIME"),
    F(STR, max_time, "max-time", "9999-12-31T23:59:59Z",
      "Ignore blocks that start after this time. Give an RFC 3339 timestamp or an offset from now, "
      "such as -1d.",
      .placeholder = "TIME"),
    F(GO_DURATION, consistency_delay_ns, "consistency-delay", "30m",
      "Ignore an uncompacted block until it is this old, so that its upload has finished."),
    F(STR, relabel_file, "selector.relabel-config-file", "",
      "YAML file of relabeling rules that keep or drop blocks by their external labels and "
      "__block_id.",
      .placeholder = "FILE"),
    F(STR, relabel, "selector.relabel-config", "", "Inline form of --selector.relabel-config-file.",
      .placeholder = "YAML"),

    FLAGS_HEADING("Compaction and downsampling"),
    F(BOOL, wait, "wait", "false",
      "Keep running, and process the bucket again after every --wait-interval. Without this flag "
      "the compactor exits after one pass.",
      .letter = 'w'),
    F(GO_DURATION, wait_interval_ns, "wait-interval", "5m",
      "Time from one pass over the bucket to the next, with --wait."),
    F(I64, concurrency, "compact.concurrency", "1",
      "Number of compaction or downsampling jobs to run in parallel."),
    F(I64, downsample_concurrency, "downsample.concurrency", "1",
      "Alias of --compact.concurrency. The larger of the two values applies."),
    F(BOOL, downsampling_disabled, "downsampling.disable", "false",
      "Do not create blocks with 5m and 1h resolution. Queries over long ranges then read raw "
      "samples."),
    F(STRS, replica_labels, "deduplication.replica-label", NULL,
      "Merge blocks that differ only in this external label, and remove the label. This cannot be "
      "undone. Repeatable; accepts a list separated by commas.",
      .placeholder = "LABEL"),
    F(ENUM, dedup_func, "deduplication.func", "",
      "How to merge overlapping series. The empty default keeps every sample. \"penalty\" follows "
      "one replica and switches to another at a gap.",
      .choices = ",penalty"),
    F(BOOL, vertical, "compact.enable-vertical-compaction", "false",
      "Merge blocks whose time ranges overlap. This cannot be undone.", .hidden = true),
    F(BYTES, index_bytes_max, "compact.block-max-index-size", "64GB",
      "Do not plan a compaction whose index would exceed this size.", .hidden = true),
    F(I64, max_compaction_level, "debug.max-compaction-level", "4",
      "Longest block range to create: 0 is 1h, 1 is 2h, 2 is 8h, 3 is 2d and 4 is 14d.",
      .hidden = true),

    FLAGS_HEADING("Retention"),
    F(PROM_DURATION, retention_raw_ms, "retention.resolution-raw", "0d",
      "Delete blocks of raw samples that are older than this. 0d never deletes them."),
    F(PROM_DURATION, retention_5m_ms, "retention.resolution-5m", "0d",
      "Delete blocks with 5m resolution that are older than this. 0d never deletes them."),
    F(PROM_DURATION, retention_1h_ms, "retention.resolution-1h", "0d",
      "Delete blocks with 1h resolution that are older than this. 0d never deletes them."),
    F(PROM_DURATION, delete_delay_ms, "delete-delay", "48h",
      "How long a block stays in the bucket after it gets a deletion mark. Store gateways need "
      "this time to switch to its replacement; 0s can make running queries fail."),

    ROLE_FLAGS(struct compact_flags, common),
    ROLE_NO_WEB_FLAGS(struct compact_flags, no_web),

    /* The help lists inactive flags under a heading of their own. */
    F(ENUM, discovery, "block-discovery-strategy", "concurrent",
      "The bucket is always read with one recursive listing.", .choices = "concurrent,recursive",
      .inactive = true),
    F(I64, files_concurrency, "block-files-concurrency", "1",
      "Transfers of block files are not tunable.", .inactive = true),
    F(I64, fetch_concurrency, "compact.blocks-fetch-concurrency", "1",
      "Transfers of block files are not tunable.", .inactive = true),
    F(GO_DURATION, cleanup_interval_ns, "compact.cleanup-interval", "5m",
      "Marked blocks are deleted between compactions.", .inactive = true),
    F(GO_DURATION, progress_interval_ns, "compact.progress-interval", "5m",
      "The backlog metrics are updated during each pass.", .inactive = true),
    F(BOOL, skip_out_of_order, "compact.skip-block-with-out-of-order-chunks", "false",
      "Out-of-order chunks are sorted during compaction.", .hidden = true, .inactive = true),
    F(BOOL, halt_on_error, "debug.halt-on-error", "true",
      "A faulty group is quarantined and the others continue.", .hidden = true, .inactive = true),
    F(BOOL, accept_malformed_index, "debug.accept-malformed-index", "false",
      "A block with a corrupt index is quarantined.", .hidden = true, .inactive = true),
    F(STR, bucket_web_label, "bucket-web-label", "", "There is no block viewer.", .inactive = true),
    F(GO_DURATION, viewer_interval_ns, "block-viewer.global.sync-block-interval", "1m",
      "There is no block viewer.", .inactive = true),
    F(GO_DURATION, viewer_timeout_ns, "block-viewer.global.sync-block-timeout", "5m",
      "There is no block viewer.", .inactive = true),
    F(BOOL, web_disabled, "web.disable", "false", "There is no block viewer.", .inactive = true),
    F(BOOL, admin_disabled, "disable-admin-operations", "false", "There is no block viewer.",
      .inactive = true),
};
static const struct command command = {
    .flags = flags,
    .flags_count = ARRAY_LEN(flags),
    .examples = "% --objstore.config-file=bucket.yml --wait --retention.resolution-raw=90d",
};

struct compact_role {
    const struct compact_flags *options;
    struct role_context context;
    struct role_http http;
    struct role_bucket bucket;
    struct role_selector selector;
    struct str_list replica_labels;
    struct compactor *compactor;
    struct periodic_task rounds;
    int64_t concurrency;
};

/* ---- rounds ---- */

/* Runs one pass over the bucket. Without --wait, its result becomes the exit code. */
static int64_t run_round(void *arg)
{
    struct compact_role *role = arg;
    struct err err = { 0 };
    const bool ok = compactor_round(role->compactor, &err);
    if (runtime_is_quitting(role->context.runtime)) /* Shutdown interrupted the round. */
        return PERIODIC_SUSPEND;

    if (!ok)
        log_error("Compactor run failed", LOG_ERR(&err));
    if (compactor_quarantined_count(role->compactor))
        log_error("Compaction is halted for corrupt or overlapping blocks until they are repaired "
                  "or deleted",
                  LOG_INT("count", compactor_quarantined_count(role->compactor)));

    if (role->options->wait)
        return role->options->wait_interval_ns / 1000000;

    if (!ok || compactor_quarantined_count(role->compactor))
        runtime_fail(role->context.runtime);
    else
        runtime_quit(role->context.runtime);
    return PERIODIC_SUSPEND;
}

static bool start_rounds(void *arg, struct err *err)
{
    struct compact_role *role = arg;
    log_info("Starting the bucket compactor");
    return periodic_task_start(&role->rounds, "compact", run_round, role, err);
}

static void stop_rounds(void *arg)
{
    struct compact_role *role = arg;
    compactor_stop(role->compactor);
    bucket_stop(role->bucket.bucket);
    periodic_task_stop(&role->rounds);
}

/* ---- start ---- */

/* A block is downsampled only once it covers this long a range. With a shorter retention, its data
 * would be deleted first. */
#define RETENTION_RAW_MS_MIN (40 * INT64_C(3600000))
#define RETENTION_5M_MS_MIN  (240 * INT64_C(3600000))

static bool check_options(const struct compact_flags *options, struct err *err)
{
    if (str_eq(options->dedup_func, STR("penalty")) && options->replica_labels.n == 0)
        return err_set(err, ERR_INVALID,
                       "penalty based deduplication needs at least one replica label specified");
    if (options->wait && options->wait_interval_ns <= 0)
        return err_set(err, ERR_INVALID, "--wait-interval must be greater than 0");
    if (options->max_compaction_level < 0 || options->max_compaction_level >= PLAN_LEVELS)
        return err_set(err, ERR_INVALID, "level is bigger then default set of %d", PLAN_LEVELS);
    if (!options->downsampling_disabled && options->retention_raw_ms &&
        options->retention_raw_ms < RETENTION_RAW_MS_MIN)
        return err_set(err, ERR_INVALID,
                       "raw resolution must be higher than the minimum block size after which 5m "
                       "resolution downsampling will occur (40 hours)");
    if (!options->downsampling_disabled && options->retention_5m_ms &&
        options->retention_5m_ms < RETENTION_5M_MS_MIN)
        return err_set(err, ERR_INVALID,
                       "5m resolution retention must be higher than the minimum block size after "
                       "which 1h resolution downsampling will occur (10 days)");
    return true;
}

/* Parses the flags that select blocks, and creates the compactor. */
static bool create_compactor(struct compact_role *role, struct err *err)
{
    const struct compact_flags *options = role->options;
    uint64_t seed;
    crypto_random(&seed, sizeof seed);
    role->concurrency = max_i64(options->concurrency, options->downsample_concurrency);
    role->replica_labels = role_split_lists(role->context.arena, &options->replica_labels);

    if (!writable_dir(options->data_dir, err))
        return false;
    struct compactor_options compactor_options = {
        .bucket = role->bucket.bucket,
        .fs = fs_posix(),
        .dir = options->data_dir,
        .now = clock_wall_ms,
        .seed = seed,
        .parallel = role_bucket_parallel,
        .parallel_arg = &role->bucket,
        .workers = role_workers,
        .workers_arg = &role->concurrency,
        .replica_labels = role->replica_labels,
        .vertical = options->vertical || role->replica_labels.n > 0,
        .penalty = str_eq(options->dedup_func, STR("penalty")),
        .downsamples = !options->downsampling_disabled,
        .hashes = options->hash_func.n > 0,
        .level_max = (int)options->max_compaction_level,
        .index_bytes_max = (uint64_t)options->index_bytes_max,
        .retention_ms = { options->retention_raw_ms, options->retention_5m_ms,
                          options->retention_1h_ms },
        .delete_delay_ms = options->delete_delay_ms,
        .filter = { .delay_ms = options->consistency_delay_ns / 1000000 },
    };

    if (!role_parse_time("min-time", options->min_time, &compactor_options.filter.mint,
                         &compactor_options.filter.mint_moves, err) ||
        !role_parse_time("max-time", options->max_time, &compactor_options.filter.maxt,
                         &compactor_options.filter.maxt_moves, err) ||
        !role_selector_read(&role->selector, options->relabel, options->relabel_file, err))
        return false;
    compactor_options.filter.rules = role->selector.rules;
    compactor_options.filter.rules_count = role->selector.count;

    role->compactor = compactor_new(&compactor_options);
    metric_registry_add(role->context.registry, compactor_metrics, compactor_metrics_count,
                        compactor_stats(role->compactor), NULL, NULL);
    return true;
}

static bool configure(struct compact_role *role, struct err *err)
{
    role->http.context = &role->context;
    return check_options(role->options, err) &&
           role_bucket_open(&role->bucket, &role->options->bucket, role->context.registry,
                            "compact", (int)role->options->meta_concurrency, err) &&
           create_compactor(role, err);
}

static int run_components(struct compact_role *role)
{
    const struct component components[] = {
        role_http_component(&role->http),
        role_ready_component(&role->context),
        { role, .serve = start_rounds, .drain = stop_rounds },
    };
    const struct str dirs[] = { role->options->data_dir, role_bucket_dir(&role->bucket) };
    return role_run(&role->context,
                    (struct runtime_mode){ .components = components,
                                           .components_count = ARRAY_LEN(components),
                                           .writable_dirs = { dirs, ARRAY_LEN(dirs) } });
}

static int run(const struct command_line *command_line)
{
    struct compact_role role = { .options = command_line->values };
    struct err err = { 0 };
    role_context_init(&role.context, command_line, /*reload=*/NULL);
    const int code = configure(&role, &err) ? run_components(&role) : role_report_failure(&err);

    compactor_free(role.compactor);
    role_bucket_close(&role.bucket);
    role_selector_release(&role.selector);
    role_context_deinit(&role.context);
    return code;
}

const struct role compact_role = {
    .name = "compact",
    .help = "Compact, downsample and expire the blocks in a bucket.\n\n"
            "The compactor merges small blocks into larger ones, adds copies with 5m and 1h "
            "resolution, and deletes data that has passed its retention. It accepts the flags of "
            "\"thanos compact\".",
    .flags = &command,
    .options_bytes = sizeof(struct compact_flags),
    .run = run,
};
