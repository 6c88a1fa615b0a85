/* Where answers of the alert thread are worked on that take long: sums over all alerts, walks through the history. However many
 * pages are open, no notification waits for them.
 *
 * Thread: one caller at a time. Bounds: one answer for each open request. */
#ifndef TOCSIN_ALERTMANAGER_READER_THREAD_H
#define TOCSIN_ALERTMANAGER_READER_THREAD_H

#include "api/backend.h"

struct reader_thread;
struct reader_thread *reader_thread_start(struct err *err);
/* Calls q->done() there. */
void reader_thread_hand(struct reader_thread *r, struct api_ask *q);
/* After all that it was handed; frees it. NULL is fine. */
void reader_thread_stop(struct reader_thread *r);

#endif
