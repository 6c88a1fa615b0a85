/* The log of what happened (alert/history/history.h), fed with what the alert thread does, and its file: `<storage.path>/history` and,
 * once that is half as large as memory, the one before it as `history.old`. A thread of its own writes, a moment after the event:
 * a killed process loses less than HISTORY_DELAY_MS of it, a disk that hangs holds nobody.
 *
 * Thread: the alert thread's, but for start and stop. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_HISTORY_LOG_H
#define TOCSIN_SERVER_ALERTMANAGER_HISTORY_LOG_H

#include "alert/history/history.h"
#include "base/err.h"
#include "base/fs.h"
#include "cluster/engine.h"
#include "dispatch/nflog/lease.h"
#include "dispatch/notify/pipeline.h"
#include "io/os/loop.h"

#define HISTORY_DELAY_MS 200
#define HISTORY_MESH_KEY                                                                           \
    "tocsin.event" /* what the other replicas are told: notifications and silences */
#define HISTORY_ASK_KEY "tocsin.event.ask" /* one that has come is asked what it did meanwhile */

struct history_log;
/* Reads the files; a damaged or unreadable one is told and left behind. Before `owner` runs. retention_ms 0: nothing is kept. */
MUST_CHECK struct history_log *history_log_start(struct loop *owner, struct fs *fs, struct str dir,
                                                 int64_t retention_ms, struct err *err);
/* `tell` gets, on the alert thread, what is for the other replicas: for one, or, if `to` is empty, for all. */
typedef void history_tell_fn(void *arg, struct str to, struct str key, struct str bytes);
void history_log_on_news(struct history_log *l, history_tell_fn *tell, void *arg);
void history_log_hear(struct history_log *l, wall_ms now, struct str key,
                      struct str bytes);      /* from one of them */
void history_log_stop(struct history_log *l); /* writes what is left; NULL is fine */

void history_log_notice(struct history_log *l, wall_ms now, const struct notify_notice *n);
void history_log_alert(struct history_log *l, wall_ms now, const struct alert *a, bool fires,
                       wall_ms ended);
void history_log_silence(struct history_log *l, wall_ms now, const struct silence_change *c);
void history_log_members(struct history_log *l, wall_ms now, const struct claim_members *members);
struct history_view *history_log_view(struct history_log *l, wall_ms now);
/* For a core that adds events itself; NULL if none are kept. After its steps history_log_catch_up() sends them to the file. */
struct history *history_log_core(struct history_log *l);
void history_log_catch_up(struct history_log *l);

#endif
