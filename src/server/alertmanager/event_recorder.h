/* Implements the `event_recorder` configuration: it writes events (notify/pipeline/events.h) to
 * files, webhooks, Kafka and standard output. It has its own thread, so no output can delay an
 * alert. Events that do not fit into a queue are dropped and counted.
 *
 * A file is opened for each batch, so it is recreated after log rotation. A webhook has a limited
 * number of concurrent requests, a bounded queue, and retries with exponential backoff. After a
 * reload, the queued events of webhooks are still sent, and old Kafka producers get a few
 * seconds to deliver theirs.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_EVENT_RECORDER_H
#define TOCSIN_SERVER_ALERTMANAGER_EVENT_RECORDER_H

#include "base/buf.h"
#include "base/err.h"
#include "base/metric.h"
#include "config/alertmanager/alertmanager_config.h"
#include "server/runtime/process.h"

struct event_recorder;

/* Starts the thread without any outputs. Returns NULL with err set on failure. */
MUST_CHECK struct event_recorder *event_recorder_start(const struct process *process,
                                                       struct err *err);

/* Sends queued events for up to a few seconds, joins the thread and frees the recorder. recorder
 * may be NULL. */
void event_recorder_stop(struct event_recorder *recorder);

/* Replaces the outputs with those of config. The recorder retains config. */
void event_recorder_configure(struct event_recorder *recorder, const struct config *config);

/* Queues encoded events. It takes over the buffer's content and leaves it empty. */
void event_recorder_submit(struct event_recorder *recorder, struct buf *lines);

#endif
