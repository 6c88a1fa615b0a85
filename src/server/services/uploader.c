/* Periodically uploads TSDB blocks to the bucket.
 *
 * A round uploads at most one block, so rounds follow each other immediately until one finds
 * nothing to do. Only then is the bucket listed. Uploads come first because the bucket will
 * eventually hold the only copy of those blocks. */
#include "server/services/uploader.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/periodic_task.h"
#include "longterm/store_gateway/bucketstore.h"

#define ROUND_INTERVAL_MS 30000
#define SYNC_INTERVAL_MS  (15 * 60 * 1000)
#define LABELS_RETRY_MS   1000
#define DIR_POLL_MS       250

struct uploader {
    struct uploader_options o;
    struct shipper *shipper;
    struct periodic_task periodic;
    _Atomic bool store_is_stale; /* The store may not have listed all uploaded blocks yet. */

    /* The remaining fields belong to the uploader's thread. */
    mono_ms next_round, next_sync;
    int64_t dir_mtime_ms; /* The modification time of the directory before the last round. */
};

/* Lists the bucket if that is due. A failed attempt stays due. */
static void sync_store(struct uploader *u)
{
    struct err err = { 0 };
    if (clock_mono().ms >= u->next_sync.ms) {
        if (!bucket_store_sync(u->o.store, clock_wall_ms(), &err)) {
            if (err.code != ERR_CANCELLED)
                log_warn("Failed to list blocks in bucket, retrying", LOG_ERR(&err));
            return;
        }
        u->next_sync = mono_add(clock_mono(), SYNC_INTERVAL_MS);
    }
    atomic_store(&u->store_is_stale, false);
}

/* Uploads the next block, and returns whether there was one. */
static bool upload_block(struct uploader *u, struct labels external)
{
    struct err err = { 0 };
    bool uploaded = false;

    /* The shipper releases a block during the round, so the flag must be set before it. */
    const bool was_stale = atomic_exchange(&u->store_is_stale, u->o.store != NULL);
    if (!shipper_round(u->shipper, external, clock_wall_ms(), &uploaded, &err) &&
        err.code != ERR_CANCELLED)
        log_warn("Failed to upload blocks, retrying", LOG_ERR(&err));

    if (uploaded)
        u->next_sync = clock_mono();
    else
        atomic_store(&u->store_is_stale, was_stale);
    return uploaded;
}

/* Runs one round and returns the delay until the next. */
static int64_t run_round(struct uploader *u)
{
    struct arena a;
    struct labels external;
    arena_init(&a, ARENA_NO_LIMIT);
    const bool has_labels = u->o.external_labels(u->o.arg, &a, &external);
    const bool uploaded = has_labels && upload_block(u, external);
    arena_deinit(&a);

    if (!has_labels)
        return LABELS_RETRY_MS;
    if (uploaded)
        return 0;
    if (u->o.store)
        sync_store(u);
    return ROUND_INTERVAL_MS;
}

static int64_t run_scheduled(void *arg)
{
    return run_round(arg);
}

/* Runs a round when it is due or the directory has changed. */
static int64_t run_watching(void *arg)
{
    struct uploader *u = arg;
    struct fs *fs = u->o.shipper.fs;
    struct fs_stat st;
    struct err ignored; /* The round reports an unreadable directory. */
    const int64_t mtime_ms = fs->stat(fs, u->o.shipper.dir, &st, &ignored) ? st.mtime_ms : 0;
    if (mtime_ms == u->dir_mtime_ms && clock_mono().ms < u->next_round.ms)
        return DIR_POLL_MS;

    u->dir_mtime_ms = mtime_ms;
    const int64_t delay_ms = run_round(u);
    u->next_round = mono_add(clock_mono(), delay_ms);
    return delay_ms < DIR_POLL_MS ? delay_ms : DIR_POLL_MS;
}

bool uploader_holds_block(void *uploader, const struct ulid *id, int level, enum tsdb_end how)
{
    struct uploader *u = uploader;
    (void)level;
    return shipper_needs(u->shipper, id) ||
           (how == TSDB_DROPPED &&
            (shipper_is_stuck(u->shipper, id) || atomic_load(&u->store_is_stale)));
}

/* ---- life cycle ---- */

struct uploader *uploader_new(const struct uploader_options *o)
{
    struct uploader *u = MEM_NEW(struct uploader);
    u->o = *o;
    u->shipper = shipper_new(&o->shipper);
    return u;
}

bool uploader_start(struct uploader *u, struct err *err)
{
    return !u || periodic_task_start(&u->periodic, "ship",
                                     u->o.shipper.staged ? run_watching : run_scheduled, u, err);
}

void uploader_stop(struct uploader *u)
{
    if (!u)
        return;
    bucket_stop(u->o.shipper.bucket);
    periodic_task_stop(&u->periodic);
}

void uploader_free(struct uploader *u)
{
    if (!u)
        return;
    shipper_free(u->shipper);
    mem_free(u);
}
