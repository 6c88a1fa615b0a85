/* `tocsin store`: the blocks of a bucket behind StoreAPI, in the place of `thanos store`. The bucket is looked through on a thread of its own,
 * every --sync-block-duration; it is ready once that was done for the first time. */
#include "thanos/role.h"

#include "base/log.h"
#include "bucketstore/bucketstore.h"
#include "io/clock_io.h"
#include "io/fs_posix.h"
#include "io/writable.h"
#include "process/loop_thread.h"
#include "process/store_server.h"
#include "thanos/role_bucket.h"
#include "thanos/role_grpc.h"

struct store_options_given {
    struct role_options common;
    struct role_bucket_options bucket;
    struct role_grpc_options grpc;
    struct str data_dir, min_time, max_time, relabel, relabel_file;
    int64_t sync_ns, consistency_delay_ms, marks_delay_ms, concurrency, sync_concurrency, meta_concurrency;
    int64_t index_cache_bytes, chunk_pool_bytes;
    struct str web_label, index_cache, index_cache_file, caching_bucket, caching_bucket_file, request_log, request_log_file, discovery, lazy_strategy;
    int64_t matchers_max, touched_max, old_samples_max, downloaded_max, posting_sampling, lazy_idle_ns, batch, chunk_bytes, series_bytes;
    double key_ratio;
    bool lazy, lazy_postings, cached_headers, web_disabled, admin_disabled;
    struct role_web_options web;
};

#define F(kind, field, name, fallback, help, ...) ROLE_FLAG(struct store_options_given, kind, field, name, fallback, help, __VA_ARGS__)
static const struct flag flags[] = {
    ROLE_FLAGS(struct store_options_given, common),
    ROLE_GRPC_FLAGS(struct store_options_given, grpc),
    ROLE_BUCKET_FLAGS(struct store_options_given, bucket),
    F(STR, data_dir, "data-dir", "./data", "Local data directory used for caching purposes (index-header, in-mem cache items and meta.jsons). If removed, no data will be lost, just store will have to rebuild the cache."),
    F(GO_DURATION, sync_ns, "sync-block-duration", "15m", "Repeat interval for syncing the blocks between local and remote view."),
    F(I64, sync_concurrency, "block-sync-concurrency", "20", "Accepted for compatibility: blocks are opened when they are asked for.", .inactive = true),
    F(I64, meta_concurrency, "block-meta-fetch-concurrency", "32", "Number of block metadata files that are fetched at the same time."),
    F(ENUM, discovery, "block-discovery-strategy", "concurrent", "Accepted for compatibility: one list of all objects is asked for.", .choices = "concurrent,recursive", .inactive = true),
    F(STR, min_time, "min-time", "0000-01-01T00:00:00Z", "Start of time range limit to serve: RFC 3339, or a duration relative to current time, such as -1d."),
    F(STR, max_time, "max-time", "9999-12-31T23:59:59Z", "End of time range limit to serve: RFC 3339, or a duration relative to current time, such as -1d."),
    F(STR, relabel, "selector.relabel-config", "", "Relabeling rules that choose blocks by their external labels and __block_id."),
    F(STR, relabel_file, "selector.relabel-config-file", "", "Path to a file with relabeling rules that choose blocks.", .placeholder = "<file-path>"),
    F(PROM_DURATION, consistency_delay_ms, "consistency-delay", "0s", "Minimum age of all blocks before they are being read."),
    F(PROM_DURATION, marks_delay_ms, "ignore-deletion-marks-delay", "24h", "Blocks that were marked for deletion longer ago are not served."),
    F(I64, concurrency, "store.grpc.series-max-concurrency", "20", "Maximum number of concurrent calls."),
    F(I64, touched_max, "store.grpc.touched-series-limit", "0", "The older name of --store.limits.request-series."),
    F(I64, old_samples_max, "store.grpc.series-sample-limit", "0", "The older name of --store.limits.request-samples."),
    F(BYTES, downloaded_max, "store.grpc.downloaded-bytes-limit", "0", "Accepted for compatibility.", .inactive = true),
    F(BOOL, cached_headers, "cache-index-header", "true", "Accepted for compatibility: indexes are mapped files.", .inactive = true),
    F(I64, matchers_max, "matcher-cache-size", "0", "Accepted for compatibility.", .inactive = true),
    F(BYTES, index_cache_bytes, "index-cache-size", "250MB", "Accepted for compatibility: indexes are mapped files.", .inactive = true),
    F(STR, index_cache, "index-cache.config", "", "Accepted for compatibility.", .inactive = true),
    F(STR, index_cache_file, "index-cache.config-file", "", "Accepted for compatibility.", .inactive = true),
    F(STR, caching_bucket, "store.caching-bucket.config", "", "Accepted for compatibility.", .inactive = true),
    F(STR, caching_bucket_file, "store.caching-bucket.config-file", "", "Accepted for compatibility.", .inactive = true),
    F(BYTES, chunk_pool_bytes, "chunk-pool-size", "2GB", "Accepted for compatibility: chunks are mapped files.", .inactive = true),
    F(BOOL, lazy, "store.enable-index-header-lazy-reader", "false", "Accepted for compatibility: it always is.", .inactive = true),
    F(GO_DURATION, lazy_idle_ns, "store.index-header-lazy-reader-idle-timeout", "5m", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(BOOL, lazy_postings, "store.enable-lazy-expanded-postings", "false", "Accepted for compatibility.", .inactive = true),
    F(F64, key_ratio, "store.posting-group-max-key-series-ratio", "100", "Accepted for compatibility.", .inactive = true),
    F(ENUM, lazy_strategy, "store.index-header-lazy-download-strategy", "eager", "Accepted for compatibility.", .choices = "eager,lazy", .inactive = true),
    F(I64, posting_sampling, "store.index-header-posting-offsets-in-mem-sampling", "32", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(I64, batch, "debug.series-batch-size", "0", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(I64, chunk_bytes, "debug.estimated-max-chunk-size", "0", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(I64, series_bytes, "debug.estimated-max-series-size", "0", "Accepted for compatibility.", .hidden = true, .inactive = true),
    F(STR, request_log, "request.logging-config", "", "Accepted for compatibility.", .inactive = true),
    F(STR, request_log_file, "request.logging-config-file", "", "Accepted for compatibility.", .inactive = true),
    F(BOOL, web_disabled, "web.disable", "false", "Accepted for compatibility: there is no block viewer.", .inactive = true),
    F(STR, web_label, "bucket-web-label", "", "Accepted for compatibility: there is no block viewer.", .inactive = true),
    F(BOOL, admin_disabled, "disable-admin-operations", "false", "Accepted for compatibility: there is no block viewer.", .inactive = true),
    ROLE_WEB_FLAGS(struct store_options_given, web),
};
static const struct command command = { .flags = flags, .flags_count = ARRAY_LEN(flags) };

struct store_role {
    const struct store_options_given *o;
    struct role_process process;
    struct role_bucket bucket;
    struct role_selector selector;
    struct bucket_store *store;
    struct store_server *server;
    struct loop *loop; /* of the rounds */
    struct loop_thread rounds;
    struct loop_timer next;
};

#define RETRY_MS 5000 /* while it was never done */

static void run_round(void *arg)
{
    struct store_role *r = arg;
    struct err err = { 0 };
    const bool ok = bucket_store_sync(r->store, clock_wall_ms(), &err);
    if (atomic_load(&r->process.ending))
        return;
    if (ok)
        role_process_ready(&r->process, true);
    else
        log_error("syncing blocks failed; it is tried again", LOG_ERR(&err));
    loop_timer_in(r->loop, &r->next, atomic_load(&r->process.ready) ? r->o->sync_ns / 1000000 : RETRY_MS);
}

static bool open_store(struct store_role *r, struct err *err)
{
    const struct store_options_given *o = r->o;
    struct bucket_store_options s = { .bucket = r->bucket.bucket, .fs = fs_posix(), .folder = o->data_dir, .parallel = role_bucket_parallel,
                                      .parallel_arg = &r->bucket, .registry = r->process.registry };
    s.filter = (struct block_filter){ .delay_ms = o->consistency_delay_ms, .deletion_delay_s = o->marks_delay_ms / 1000, .rules = r->selector.rules,
                                      .rules_count = r->selector.count };
    if (!role_time("min-time", o->min_time, &s.filter.mint, &s.filter.mint_moves, err) ||
        !role_time("max-time", o->max_time, &s.filter.maxt, &s.filter.maxt_moves, err) || !writable_folder(o->data_dir, err) ||
        !fs_mkdir_all(s.fs, o->data_dir, err))
        return false;
    const wall_ms now = clock_wall_ms();
    if (s.filter.mint + (s.filter.mint_moves ? now : 0) > s.filter.maxt + (s.filter.maxt_moves ? now : 0))
        return err_set(err, ERR_INVALID, "--min-time can't be greater than --max-time");
    if (o->sync_ns <= 0)
        return err_set(err, ERR_INVALID, "--sync-block-duration must be greater than 0");
    r->store = bucket_store_new(&s);
    struct role_grpc_options grpc = o->grpc;
    grpc.series_max = grpc.series_max ? grpc.series_max : o->touched_max;
    grpc.samples_max = grpc.samples_max ? grpc.samples_max : o->old_samples_max;
    r->server = role_grpc_start(&grpc, bucket_store_source(r->store), o->concurrency, err);
    return r->server != NULL;
}

static int run(const struct command_line *cl)
{
    struct store_role r = { .o = cl->values, .loop = loop_new("sync"), .next = { .fire = run_round, .arg = &r } };
    struct err err = { 0 };
    role_process_init(&r.process, cl);
    loop_timer_in(r.loop, &r.next, 0);
    bool ok = role_bucket_open(&r.bucket, &r.o->bucket, r.process.registry, "store", (int)r.o->meta_concurrency, &err) &&
              role_selector_read(&r.selector, r.o->relabel, r.o->relabel_file, &err) && role_process_open(&r.process, &err) &&
              open_store(&r, &err) && loop_thread_start(&r.rounds, "sync", r.loop, &err);
    if (ok) {
        role_process_wait(&r.process);
        bucket_stop(r.bucket.bucket);
    } else {
        log_error("running command failed", LOG_ERR(&err));
    }
    loop_thread_stop(&r.rounds);
    loop_free(r.loop);
    store_server_stop(r.server);
    role_process_close(&r.process);
    bucket_store_free(r.store);
    role_selector_release(&r.selector);
    role_bucket_close(&r.bucket);
    return ok ? 0 : 1;
}

const struct role store_role = {
    .name = "store", .help = "serves the blocks of a bucket to queriers", .flags = &command, .options_bytes = sizeof(struct store_options_given), .run = run,
};
