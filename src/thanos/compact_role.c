/* `tocsin compact`: the compactor over one bucket, in the place of `thanos compact`. Once, or with --wait again and again.
 *
 * Rounds run on a thread of their own, so that signals, probes and /metrics never wait for one. Exit codes: 0 all is done; 1 something
 * failed, or a group was set aside. With --wait it goes on whatever happens, and thanos_compact_halted says that people are needed. */
#include "thanos/role.h"

#include "base/log.h"
#include "compactor/compactor.h"
#include "compactor/plan.h"
#include "crypto/aead.h"
#include "io/clock_io.h"
#include "io/fs_posix.h"
#include "io/writable.h"
#include "model/duration.h"
#include "process/loop_thread.h"
#include "promql/promql.h"
#include "thanos/role_bucket.h"

struct compact_options_given {
    struct role_options common;
    struct role_bucket_options bucket;
    struct str data_dir;
    int64_t consistency_delay_ns, wait_interval_ns, delete_delay_ms, cleanup_interval_ns, progress_interval_ns;
    int64_t retention_raw_ms, retention_5m_ms, retention_1h_ms;
    bool wait, downsampling_disabled, vertical, halt_on_error, accept_malformed_index, skip_out_of_order;
    int64_t max_compaction_level, index_bytes_max;
    int64_t concurrency, downsample_concurrency, fetch_concurrency, meta_concurrency, files_concurrency;
    struct str dedup_func, hash_func, discovery;
    struct str_list replica_labels, series_retention;
    struct str min_time, max_time;
    struct str relabel, relabel_file;
    struct role_web_options web;
    struct str bucket_web_label;
    int64_t viewer_interval_ns, viewer_timeout_ns;
    bool web_disabled, admin_disabled;
};

#define F(kind, field, name, fallback, help, ...) ROLE_FLAG(struct compact_options_given, kind, field, name, fallback, help, __VA_ARGS__)
static const struct flag flags[] = {
    ROLE_FLAGS(struct compact_options_given, common),
    ROLE_BUCKET_FLAGS(struct compact_options_given, bucket),
    F(STR, data_dir, "data-dir", "./data", "Data directory in which to cache blocks and process compactions."),
    F(GO_DURATION, consistency_delay_ns, "consistency-delay", "30m", "Minimum age of fresh (non-compacted) blocks before they are being processed."),
    F(PROM_DURATION, retention_raw_ms, "retention.resolution-raw", "0d", "How long to retain raw samples in bucket. Setting this to 0d will retain samples of this resolution forever."),
    F(PROM_DURATION, retention_5m_ms, "retention.resolution-5m", "0d", "How long to retain samples of resolution 1 (5 minutes) in bucket. Setting this to 0d will retain samples of this resolution forever."),
    F(PROM_DURATION, retention_1h_ms, "retention.resolution-1h", "0d", "How long to retain samples of resolution 2 (1 hour) in bucket. Setting this to 0d will retain samples of this resolution forever."),
    F(STRS, series_retention, "retention.series", NULL, "How long to retain some series, in every resolution: a duration and a selector, such as '7d {__name__=~\"debug_.+\"}'. Once a block is older than that, it is written again without them. May be repeated.", .placeholder = "RULE"),
    F(BOOL, wait, "wait", "false", "Do not exit after all compactions have been processed and wait for new work.", .letter = 'w'),
    F(GO_DURATION, wait_interval_ns, "wait-interval", "5m", "Wait interval between consecutive compaction runs and bucket refreshes. Only works when --wait flag specified."),
    F(BOOL, downsampling_disabled, "downsampling.disable", "false", "Disables downsampling. Queries over long ranges then read every sample."),
    F(PROM_DURATION, delete_delay_ms, "delete-delay", "48h", "Time before a block marked for deletion is deleted from bucket. With 0s blocks are deleted straight away, which can fail queries that still read them."),
    F(STRS, replica_labels, "deduplication.replica-label", NULL, "Label to treat as a replica indicator of blocks that are then merged into one. This cannot be undone. May be repeated, or a comma separated list.", .placeholder = "LABEL"),
    F(ENUM, dedup_func, "deduplication.func", "", "How overlapping blocks are merged: \"\" keeps every sample of all, \"penalty\" stays with one replica as long as it has samples.", .choices = ",penalty"),
    F(ENUM, hash_func, "hash-func", "", "Hash function to use when calculating the hashes of produced files. Possible values are: \"\", \"SHA256\".", .choices = ",SHA256"),
    F(STR, min_time, "min-time", "0000-01-01T00:00:00Z", "Start of time range limit to compact: RFC 3339, or a duration relative to current time, such as -1d."),
    F(STR, max_time, "max-time", "9999-12-31T23:59:59Z", "End of time range limit to compact: RFC 3339, or a duration relative to current time, such as -1d."),
    F(STR, relabel, "selector.relabel-config", "", "Relabeling rules that choose blocks by their external labels and __block_id."),
    F(STR, relabel_file, "selector.relabel-config-file", "", "Path to a file with relabeling rules that choose blocks.", .placeholder = "<file-path>"),
    F(I64, meta_concurrency, "block-meta-fetch-concurrency", "32", "Number of block metadata files that are fetched at the same time."),
    F(ENUM, discovery, "block-discovery-strategy", "concurrent", "Accepted for compatibility: one list of all objects is asked for.", .choices = "concurrent,recursive", .inactive = true),
    F(I64, files_concurrency, "block-files-concurrency", "1", "Accepted for compatibility.", .inactive = true),
    F(I64, concurrency, "compact.concurrency", "1", "Number of groups that are compacted, and of blocks that are downsampled, at the same time."),
    F(I64, fetch_concurrency, "compact.blocks-fetch-concurrency", "1", "Accepted for compatibility.", .inactive = true),
    F(I64, downsample_concurrency, "downsample.concurrency", "1", "The same as --compact.concurrency; the larger one counts."),
    F(GO_DURATION, cleanup_interval_ns, "compact.cleanup-interval", "5m", "Accepted for compatibility: marked blocks are deleted between any two compactions.", .inactive = true),
    F(GO_DURATION, progress_interval_ns, "compact.progress-interval", "5m", "Accepted for compatibility.", .inactive = true),
    F(BOOL, vertical, "compact.enable-vertical-compaction", "false", "Allow overlaps and merge them. This cannot be undone.", .hidden = true),
    F(BYTES, index_bytes_max, "compact.block-max-index-size", "64GB", "Maximum index size for the resulted block during any compaction.", .hidden = true),
    F(BOOL, skip_out_of_order, "compact.skip-block-with-out-of-order-chunks", "false", "Accepted for compatibility: such chunks are put in order.", .hidden = true, .inactive = true),
    F(BOOL, halt_on_error, "debug.halt-on-error", "true", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(BOOL, accept_malformed_index, "debug.accept-malformed-index", "false", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(I64, max_compaction_level, "debug.max-compaction-level", "4", "Maximum compaction level: 0=1h, 1=2h, 2=8h, 3=48h, 4=336h.", .hidden = true),
    ROLE_WEB_FLAGS(struct compact_options_given, web),
    F(STR, bucket_web_label, "bucket-web-label", "", "Accepted for compatibility.", .inactive = true),
    F(GO_DURATION, viewer_interval_ns, "block-viewer.global.sync-block-interval", "1m", "Accepted for compatibility.", .inactive = true),
    F(GO_DURATION, viewer_timeout_ns, "block-viewer.global.sync-block-timeout", "5m", "Accepted for compatibility.", .inactive = true),
    F(BOOL, web_disabled, "web.disable", "false", "Accepted for compatibility: there is no block viewer.", .inactive = true),
    F(BOOL, admin_disabled, "disable-admin-operations", "false", "Accepted for compatibility.", .inactive = true),
};
static const struct command command = { .flags = flags, .flags_count = ARRAY_LEN(flags) };

struct compact_role {
    const struct compact_options_given *o;
    struct role_process process;
    struct role_bucket bucket;
    struct role_selector selector;
    struct str_list replica_labels;
    struct series_retention *series_retention;
    size_t series_retention_count;
    struct compactor *compactor;
    struct loop *loop; /* of the rounds */
    struct loop_thread rounds;
    struct loop_timer next;
    struct err err; /* of the start, or of the only round */
    int64_t concurrency;
    bool failed;
};

/* ---- rounds ---- */

static void run_round(void *arg)
{
    struct compact_role *r = arg;
    struct err err = { 0 };
    const bool ok = compactor_round(r->compactor, &err);
    if (atomic_load(&r->process.ending)) /* it was cut short */
        return;
    if (!ok)
        log_error("compaction round failed; what failed is tried again", LOG_ERR(&err));
    if (compactor_aside(r->compactor))
        log_error("groups or blocks are set aside: they need people", LOG_INT("count", compactor_aside(r->compactor)));
    if (r->o->wait) {
        loop_timer_in(r->loop, &r->next, r->o->wait_interval_ns / 1000000);
        return;
    }
    r->failed = !ok || compactor_aside(r->compactor);
    r->err = !ok ? err : (struct err){ 0 };
    role_process_end(&r->process);
}

/* ---- start ---- */

#define LEAST_RAW_MS (40 * INT64_C(3600000))
#define LEAST_5M_MS  (240 * INT64_C(3600000))

static bool check(const struct compact_options_given *o, struct err *err)
{
    if (str_eq(o->dedup_func, STR("penalty")) && o->replica_labels.n == 0)
        return err_set(err, ERR_INVALID, "penalty based deduplication needs at least one replica label specified");
    if (o->wait && o->wait_interval_ns <= 0)
        return err_set(err, ERR_INVALID, "--wait-interval must be greater than 0");
    if (o->max_compaction_level < 0 || o->max_compaction_level >= PLAN_LEVELS)
        return err_set(err, ERR_INVALID, "level is bigger then default set of %d", PLAN_LEVELS);
    if (!o->downsampling_disabled && o->retention_raw_ms && o->retention_raw_ms < LEAST_RAW_MS)
        return err_set(err, ERR_INVALID, "raw resolution must be higher than the minimum block size after which 5m resolution downsampling will occur (40 hours)");
    if (!o->downsampling_disabled && o->retention_5m_ms && o->retention_5m_ms < LEAST_5M_MS)
        return err_set(err, ERR_INVALID, "5m resolution retention must be higher than the minimum block size after which 1h resolution downsampling will occur (10 days)");
    return true;
}

/* "7d up{job="x"}" */
static bool read_series_rule(struct arena *a, struct str text, struct series_retention *rule, struct err *err)
{
    struct str selector = str_trim(text), duration;
    bool ok = str_split(&selector, ' ', &duration) && selector.n ? duration_parse(duration, &rule->keep_ms, err)
                                                                 : err_set(err, ERR_INVALID, "a duration and a selector are expected");
    rule->text = text;
    ok = ok && promql_parse_selector(a, selector, &rule->matchers, err);
    if (ok && rule->matchers.n == 0) /* that is what --retention.resolution-raw is for */
        ok = err_set(err, ERR_INVALID, "the selector has no matcher");
    return ok || err_wrap(err, "--retention.series=%.*s", STR_ARG(text));
}

static bool check_series_rule(const struct series_retention *rule, const struct str_list *replica_labels, struct err *err)
{
    for (size_t i = 0; i < rule->matchers.n; i++)
        if (str_list_has(replica_labels, rule->matchers.v[i].name))
            return err_set(err, ERR_INVALID, "--retention.series=%.*s names a label that deduplication takes away", STR_ARG(rule->text));
    return true;
}

static bool read_series_rules(struct compact_role *r, struct err *err)
{
    const struct str_list *rules = &r->o->series_retention;
    r->series_retention = arena_alloc_array(r->process.arena, rules->n, sizeof *r->series_retention);
    for (size_t i = 0; i < rules->n; i++) {
        if (!read_series_rule(r->process.arena, rules->v[i], &r->series_retention[i], err))
            return false;
        r->series_retention_count++;
        if (!check_series_rule(&r->series_retention[i], &r->replica_labels, err))
            return false;
    }
    return true;
}

static bool make_compactor(struct compact_role *r, struct err *err)
{
    const struct compact_options_given *o = r->o;
    uint64_t seed;
    crypto_random(&seed, sizeof seed);
    r->concurrency = o->concurrency > o->downsample_concurrency ? o->concurrency : o->downsample_concurrency;
    r->replica_labels = role_split_lists(r->process.arena, &o->replica_labels);
    if (!read_series_rules(r, err) || !writable_folder(o->data_dir, err))
        return false;
    struct compactor_options c = {
        .bucket = r->bucket.bucket, .fs = fs_posix(), .dir = o->data_dir, .now = clock_wall_ms, .seed = seed,
        .parallel = role_bucket_parallel, .parallel_arg = &r->bucket,
        .workers = role_workers, .workers_arg = &r->concurrency, .replica_labels = r->replica_labels,
        .vertical = o->vertical || r->replica_labels.n > 0, .penalty = str_eq(o->dedup_func, STR("penalty")),
        .downsamples = !o->downsampling_disabled, .hashes = o->hash_func.n > 0, .level_max = (int)o->max_compaction_level,
        .index_bytes_max = (uint64_t)o->index_bytes_max, .retention_ms = { o->retention_raw_ms, o->retention_5m_ms, o->retention_1h_ms },
        .series_retention = r->series_retention, .series_retention_count = r->series_retention_count,
        .delete_delay_ms = o->delete_delay_ms,
        .filter = { .delay_ms = o->consistency_delay_ns / 1000000 },
    };
    if (!role_time("min-time", o->min_time, &c.filter.mint, &c.filter.mint_moves, err) ||
        !role_time("max-time", o->max_time, &c.filter.maxt, &c.filter.maxt_moves, err) ||
        !role_selector_read(&r->selector, o->relabel, o->relabel_file, err))
        return false;
    c.filter.rules = r->selector.rules;
    c.filter.rules_count = r->selector.count;
    r->compactor = compactor_new(&c);
    metric_registry_add(r->process.registry, compactor_metrics, compactor_metrics_count, compactor_stats(r->compactor), NULL, NULL);
    return true;
}

static bool start(struct compact_role *r, struct err *err)
{
    if (!check(r->o, err) || !role_bucket_open(&r->bucket, &r->o->bucket, r->process.registry, "compact", (int)r->o->meta_concurrency, err) ||
        !make_compactor(r, err) || !role_process_open(&r->process, err))
        return false;
    log_info("starting compact node");
    role_process_ready(&r->process, true);
    loop_timer_in(r->loop, &r->next, 0);
    return loop_thread_start(&r->rounds, "compact", r->loop, err);
}

static int run(const struct command_line *cl)
{
    struct compact_role r = { .o = cl->values, .loop = loop_new("compact"), .next = { .fire = run_round, .arg = &r } };
    role_process_init(&r.process, cl);
    const bool started = start(&r, &r.err);
    if (started) {
        role_process_wait(&r.process);
        compactor_stop(r.compactor);
        bucket_stop(r.bucket.bucket);
        loop_thread_stop(&r.rounds);
    }
    if (!started || (r.failed && r.err.code != ERR_NONE)) /* what was set aside has been told */
        log_error("running compact failed", LOG_ERR(&r.err));
    role_process_close(&r.process);
    loop_free(r.loop);
    compactor_free(r.compactor);
    role_bucket_close(&r.bucket);
    role_selector_release(&r.selector);
    for (size_t i = 0; i < r.series_retention_count; i++)
        matchers_deinit(&r.series_retention[i].matchers);
    return started && !r.failed ? 0 : 1;
}

const struct role compact_role = {
    .name = "compact",
    .help = "Continuously compacts blocks in an object store bucket.",
    .flags = &command,
    .options_bytes = sizeof(struct compact_options_given),
    .run = run,
};
