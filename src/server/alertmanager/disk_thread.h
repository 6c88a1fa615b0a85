/* The disk thread: the keeper's jobs (cluster/engine.h), off everybody else's path. A disk that hangs delays acknowledgements,
 * never a probe, a flush or a webhook.
 *
 * Jobs are done in order, but for those of several parts: others go in between. Thread: post from the owner's loop. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_DISK_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_DISK_THREAD_H

#include "base/err.h"
#include "cluster/engine.h"
#include "io/os/loop.h"
#include "io/os/mailbox.h"

struct disk_mail { /* the owner's, one for each job that may be out */
    struct mail mail;
    struct keeper_job *job;
};

struct disk_thread;
/* Answers go to `done` on `owner`'s loop. */
MUST_CHECK struct disk_thread *disk_thread_start(struct loop *owner,
                                                 void (*done)(void *arg, struct keeper_job *job),
                                                 void *arg, struct err *err);
void disk_thread_post(struct disk_thread *d, struct disk_mail *m);
void disk_thread_stop(struct disk_thread *d); /* after the jobs that were posted; joins */

#endif
