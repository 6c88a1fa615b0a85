/* The disk thread performs the alert engine's jobs (engine/engine.h). A stalled disk
 * therefore delays acknowledgements, but never a probe, a flush or a notification.
 *
 * Jobs run in the order in which they were posted, except that other jobs may run between the parts
 * of a snapshot. The thread also measures the free space, because that call can block too. The
 * functions must be called on the owner's thread. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_DISK_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_DISK_THREAD_H

#include "base/err.h"
#include "engine/engine.h"
#include "io/os/loop.h"
#include "io/os/mailbox.h"

/* The message that carries a job. The owner provides one for each job that may be outstanding. */
struct disk_message {
    struct mailbox_message envelope;
    struct engine_job *job;
};

/* The state of the file system that holds the storage directory. It is nearly full if less than a
 * tenth of it and less than 1 GiB is available, or if it is about to run out of inodes. */
struct disk_stats {
    struct gauge available_bytes, nearly_full;
};
extern const struct metric_desc disk_metrics[];
extern const size_t disk_metrics_count;

/* Sets the bytes that are available in dir, for struct volume. Returns false if the file system
 * reports no size. It may be called on any thread. */
bool disk_measure_free(struct str dir, uint64_t *free_bytes);

struct disk_thread;

/* Starts the thread, which keeps *stats up to date for dir until it is stopped. `done` is called on
 * the owner's loop for each finished job. Returns NULL with err set on failure. */
MUST_CHECK struct disk_thread *disk_thread_start(struct loop *owner, struct str dir,
                                                 struct disk_stats *stats,
                                                 void (*done)(void *arg, struct engine_job *job),
                                                 void *arg, struct err *err);

/* Runs storage_lock_acquire() on the thread and waits for its result. If the disk hangs, it fails
 * with ERR_IO after ENGINE_REQUEST_TIMEOUT_MS, and the attempt continues. The lock must therefore
 * outlive the thread. Call it once, before the first job. */
MUST_CHECK bool disk_thread_lock(struct disk_thread *disk, struct storage_lock *lock,
                                 struct err *err);

/* Queues a job. The message must stay valid until `done` is called for it. */
void disk_thread_post(struct disk_thread *disk, struct disk_message *message);

/* Finishes the posted jobs, joins the thread and frees it. disk may be NULL. */
void disk_thread_stop(struct disk_thread *disk);

#endif
