/* `event_recorder`: lines of dispatch/notify/events.h go to files, webhooks, Kafka and standard output. A thread of its own does it, so that none of
 * them holds up an alert; what it cannot take is dropped and counted.
 *
 * A file is opened for each batch: one that was moved away is begun anew. A webhook has so many requests at a time, further
 * attempts after a wait that doubles, and a bounded line before it. After a reload the webhooks of before still send what they have;
 * what Kafka has not taken then within seconds is dropped.
 *
 * Thread: any, unless said. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_EVENT_RECORDER_H
#define TOCSIN_SERVER_ALERTMANAGER_EVENT_RECORDER_H

#include "base/buf.h"
#include "base/err.h"
#include "base/metric.h"
#include "server/config/config.h"
#include "server/lifecycle/process.h"

struct event_recorder;
MUST_CHECK struct event_recorder *event_recorder_start(const struct process *p, struct err *err);
/* What is queued is still sent, for a few seconds. Joins. NULL is fine. */
void event_recorder_stop(struct event_recorder *r);
/* The outputs from now on; takes a reference of its own. */
void event_recorder_configure(struct event_recorder *r, const struct config *c);
void event_recorder_take(struct event_recorder *r, struct buf *lines); /* taken over: empty then */

#endif
