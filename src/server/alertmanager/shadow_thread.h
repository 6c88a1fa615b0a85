/* The shadow thread polls production, passes its silences to the alert thread, runs the comparison
 * (shadow/compare.h) and saves the report. Unless noted, the functions must be called on the main
 * thread. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_SHADOW_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_SHADOW_THREAD_H

#include "base/json/writer.h"
#include "engine/engine.h"
#include "server/alertmanager/alert_thread.h"

/* Returns a thread that is not running yet, but already accepts shadow_thread_observe(). */
struct shadow_thread *shadow_thread_new(const struct process *process);

/* Loads the report from the storage directory, which `alerts` has locked, and starts polling. Fails
 * if the gossip credentials are invalid or the thread cannot be started. */
MUST_CHECK bool shadow_thread_start(struct shadow_thread *shadow, struct alert_thread *alerts,
                                    struct err *err);

/* Queues a copy of the notification log that the shadow has restored, because the shadow does not
 * notify those alerts again. Must be called before the alert thread starts. */
void shadow_thread_restore_log(struct shadow_thread *shadow, struct nflog *log);

/* Queues copies of the log records and errors among the effects of the engine's last step. Must be
 * called on the alert thread. */
void shadow_thread_observe(struct shadow_thread *shadow, struct alert_engine *engine);

/* See shadow_report_write_json(). It may be called on any thread once the thread has started. */
void shadow_thread_write_report(struct shadow_thread *shadow, wall_ms since,
                                struct json_writer *writer);

/* Joins the thread and saves the report, before the alert thread stops. shadow may be NULL. */
void shadow_thread_stop(struct shadow_thread *shadow);

/* Frees shadow, which may be NULL. The alert thread must have stopped. */
void shadow_thread_free(struct shadow_thread *shadow);

#endif
