/* Periodically uploads TSDB blocks to the bucket.
 *
 * A round uploads at most one block, so rounds follow each other immediately until one finds
 * nothing to do. Only then is the bucket listed. Uploads come first because the bucket will
 * eventually hold the only copy of those blocks. */
#include "server/services/uploader.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/clock_io.h"
#include "io/os/periodic_task.h"
#include "longterm/store_gateway/bucketstore.h"

#define ROUND_INTERVAL_MS 30000
#define SYNC_INTERVAL_MS  (15 * 60 * 1000)
#define LABELS_RETRY_MS   1000
#define DIR_POLL_MS       250

struct uploader {
    struct uploader_options options;
    struct shipper *shipper;
    struct periodic_task periodic;
    _Atomic bool store_is_stale; /* The store may not have listed all uploaded blocks yet. */

    /* The remaining fields belong to the uploader's thread. */
    mono_ms next_round, next_sync;
    int64_t dir_mtime_ms; /* The modification time of the directory before the last round. */
};

/* Lists the bucket if that is due. A failed attempt stays due. */
static void sync_store(struct uploader *uploader)
{
    struct err err = { 0 };
    if (clock_mono().ms >= uploader->next_sync.ms) {
        if (!bucket_store_sync(uploader->options.store, clock_wall_ms(), &err)) {
            if (err.code != ERR_CANCELLED)
                log_warn("Failed to list blocks in bucket, retrying", LOG_ERR(&err));
            return;
        }
        uploader->next_sync = mono_add(clock_mono(), SYNC_INTERVAL_MS);
    }
    atomic_store(&uploader->store_is_stale, false);
}

/* Uploads the next block, and returns whether there was one. */
static bool upload_block(struct uploader *uploader, struct labels external)
{
    struct err err = { 0 };
    bool uploaded = false;

    /* The shipper releases a block during the round, so the flag must be set before it. */
    const bool was_stale =
        atomic_exchange(&uploader->store_is_stale, uploader->options.store != NULL);
    if (!shipper_round(uploader->shipper, external, clock_wall_ms(), &uploaded, &err) &&
        err.code != ERR_CANCELLED)
        log_warn("Failed to upload blocks, retrying", LOG_ERR(&err));

    if (uploaded)
        uploader->next_sync = clock_mono();
    else
        atomic_store(&uploader->store_is_stale, was_stale);
    return uploaded;
}

/* Runs one round and returns the delay until the next. */
static int64_t run_round(struct uploader *uploader)
{
    struct arena a;
    struct labels external;
    arena_init(&a, ARENA_NO_LIMIT);
    const bool has_labels = uploader->options.external_labels(uploader->options.arg, &a, &external);
    const bool uploaded = has_labels && upload_block(uploader, external);
    if (has_labels && uploader->options.store &&
        bucket_store_set_owner(uploader->options.store, external))
        uploader->next_sync = clock_mono();
    arena_deinit(&a);

    if (!has_labels)
        return LABELS_RETRY_MS;
    if (uploaded)
        return 0;
    if (uploader->options.store)
        sync_store(uploader);
    return ROUND_INTERVAL_MS;
}

static int64_t run_scheduled(void *arg)
{
    return run_round(arg);
}

/* Runs a round when it is due or the directory has changed. */
static int64_t run_watching(void *arg)
{
    struct uploader *uploader = arg;
    struct fs *fs = uploader->options.shipper.fs;
    struct fs_stat st;
    struct err ignored; /* The round reports an unreadable directory. */
    const int64_t mtime_ms =
        fs->stat(fs, uploader->options.shipper.dir, &st, &ignored) ? st.mtime_ms : 0;
    if (mtime_ms == uploader->dir_mtime_ms && clock_mono().ms < uploader->next_round.ms)
        return DIR_POLL_MS;

    uploader->dir_mtime_ms = mtime_ms;
    const int64_t delay_ms = run_round(uploader);
    uploader->next_round = mono_add(clock_mono(), delay_ms);
    return min_i64(delay_ms, DIR_POLL_MS);
}

bool uploader_holds_block(void *arg, const struct ulid *id, int level, enum tsdb_end how)
{
    struct uploader *uploader = arg;
    (void)level;

    /* Retention (TSDB_DROPPED) also keeps a block that cannot be uploaded because of an overlap,
     * and keeps all blocks until the store has listed the latest uploads. */
    return shipper_needs(uploader->shipper, id) ||
           (how == TSDB_DROPPED &&
            (shipper_is_stuck(uploader->shipper, id) || atomic_load(&uploader->store_is_stale)));
}

/* ---- life cycle ---- */

struct uploader *uploader_new(const struct uploader_options *options)
{
    struct uploader *uploader = MEM_NEW(struct uploader);
    uploader->options = *options;
    uploader->shipper = shipper_new(&options->shipper);
    return uploader;
}

bool uploader_start(struct uploader *uploader, struct err *err)
{
    return !uploader ||
           periodic_task_start(&uploader->periodic, "ship",
                               uploader->options.shipper.staged ? run_watching : run_scheduled,
                               uploader, err);
}

void uploader_stop(struct uploader *uploader)
{
    if (!uploader)
        return;
    bucket_stop(uploader->options.shipper.bucket);
    periodic_task_stop(&uploader->periodic);
}

void uploader_free(struct uploader *uploader)
{
    if (!uploader)
        return;
    shipper_free(uploader->shipper);
    mem_free(uploader);
}
