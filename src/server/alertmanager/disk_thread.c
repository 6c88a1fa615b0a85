/* The disk thread performs the file operations of the alert thread. Jobs arrive in one mailbox and
 * return through another, so the owner never blocks. */
#include "server/alertmanager/disk_thread.h"

#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/disk_space.h"
#include "io/os/loop_thread.h"

#define JOBS_MAX 1024

#define MEASURE_INTERVAL_MS 10000

const struct metric_desc disk_metrics[] = {
    METRIC(GAUGE, struct disk_stats, available_bytes, "tocsin_storage_available_bytes",
           "Space that is available on the file system of --storage.path."),
    METRIC(
        GAUGE, struct disk_stats, nearly_full, "tocsin_storage_nearly_full",
        "1 if the file system of --storage.path has less than 10% and less than 1 GiB available, "
        "or almost no free inodes."),
};
const size_t disk_metrics_count = ARRAY_LEN(disk_metrics);

/* The call of disk_thread_lock(). The owner may read the result once is_done is set. */
struct lock_attempt {
    struct loop_call call;
    struct storage_lock *lock;
    struct mutex mutex; /* Protects is_done. Rank 9. */
    struct cond finished;
    bool is_done, ok;
    struct err err;
};

struct disk_thread {
    struct loop *loop;
    struct loop_thread thread;
    struct mailbox *inbox, *outbox;
    void (*done)(void *arg, struct engine_job *job);
    void *arg;
    struct buf dir;
    struct disk_stats *stats;
    struct loop_timer measure_timer;
    struct lock_attempt attempt;
};

bool disk_measure_free(struct str dir, uint64_t *free_bytes)
{
    struct disk_space space;
    const bool ok = disk_space_measure(dir, &space) && space.total_bytes > 0;
    *free_bytes = space.available_bytes;
    return ok;
}

static void measure_space(void *arg)
{
    struct disk_thread *disk = arg;
    struct disk_space space;
    loop_timer_in(disk->loop, &disk->measure_timer, MEASURE_INTERVAL_MS);
    if (!disk_space_measure(buf_view(&disk->dir), &space))
        return;

    gauge_set(&disk->stats->available_bytes, (double)space.available_bytes);
    gauge_set(&disk->stats->nearly_full, space.is_nearly_full);
}

static void perform(void *arg, struct mailbox_message *envelope)
{
    struct disk_thread *disk = arg;
    struct disk_message *message = container_of(envelope, struct disk_message, envelope);

    /* Requeue an unfinished job behind the others. During shutdown the inbox is closed, and the job
     * is finished here. */
    while (engine_job_step(message->job))
        if (mailbox_post_response(disk->inbox, &message->envelope))
            return;

    /* The cause may be a full disk, which the gauges should show at once. */
    if (!message->job->ok)
        measure_space(disk);
    if (!mailbox_post_response(disk->outbox, &message->envelope))
        ASSERT(!"the owner of the disk thread stops it before it closes its own mailbox");
}

static void deliver_completion(void *arg, struct mailbox_message *m)
{
    struct disk_thread *disk = arg;
    disk->done(disk->arg, container_of(m, struct disk_message, envelope)->job);
}

struct disk_thread *disk_thread_start(struct loop *owner, struct str dir, struct disk_stats *stats,
                                      void (*done)(void *arg, struct engine_job *job), void *arg,
                                      struct err *err)
{
    struct disk_thread *disk = MEM_NEW(struct disk_thread);
    disk->loop = loop_new("disk");
    disk->done = done;
    disk->arg = arg;
    buf_str(&disk->dir, dir);
    disk->stats = stats;
    mutex_init(&disk->attempt.mutex);
    cond_init(&disk->attempt.finished);
    disk->measure_timer = (struct loop_timer){ .fire = measure_space, .arg = disk };

    disk->inbox = mailbox_new(disk->loop, "disk", JOBS_MAX, perform, disk);
    disk->outbox = mailbox_new(owner, "disk-done", JOBS_MAX, deliver_completion, disk);
    if (loop_thread_start(&disk->thread, "disk", disk->loop, err))
        return disk;
    disk_thread_stop(disk);
    return NULL;
}

static void acquire_lock(void *arg)
{
    struct disk_thread *disk = arg;
    struct lock_attempt *attempt = &disk->attempt;
    attempt->ok = storage_lock_acquire(attempt->lock, &attempt->err);
    measure_space(disk); /* The directory may not have existed before. */

    mutex_lock(&attempt->mutex);
    attempt->is_done = true;
    cond_signal(&attempt->finished);
    mutex_unlock(&attempt->mutex);
}

bool disk_thread_lock(struct disk_thread *disk, struct storage_lock *lock, struct err *err)
{
    struct lock_attempt *attempt = &disk->attempt;
    attempt->lock = lock;
    attempt->call = (struct loop_call){ .run = acquire_lock, .arg = disk };
    loop_post(disk->loop, &attempt->call);

    const mono_ms deadline = mono_add(clock_mono(), ENGINE_REQUEST_TIMEOUT_MS);
    mutex_lock(&attempt->mutex);
    while (!attempt->is_done && cond_wait_until(&attempt->finished, &attempt->mutex, deadline))
        continue;
    const bool is_done = attempt->is_done;
    mutex_unlock(&attempt->mutex);

    if (!is_done)
        return err_set(err, ERR_IO, "the disk is unresponsive");
    return attempt->ok || err_copy(err, &attempt->err);
}

void disk_thread_post(struct disk_thread *disk, struct disk_message *message)
{
    /* The queue is bounded, because the owner has at most one job of each kind outstanding. */
    if (!mailbox_post_response(disk->inbox, &message->envelope))
        ASSERT(!"posted to a disk thread that was stopped");
}

static void end_loop(void *arg)
{
    struct disk_thread *disk = arg;
    mailbox_close(disk->inbox); /* Closing the inbox performs the jobs that are still queued. */
    loop_stop(disk->loop);
}

void disk_thread_stop(struct disk_thread *disk)
{
    if (!disk)
        return;
    loop_thread_stop_by(&disk->thread, end_loop, disk);

    /* This delivers the last completions on the calling thread, which is the owner's. */
    mailbox_close(disk->outbox);
    mailbox_free(disk->outbox);
    mailbox_free(disk->inbox);
    loop_free(disk->loop);
    mutex_deinit(&disk->attempt.mutex);
    cond_deinit(&disk->attempt.finished);
    buf_deinit(&disk->dir);
    mem_free(disk);
}
