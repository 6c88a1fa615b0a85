/* Fetches the history events that a replica missed while it was stopped or cut off.
 *
 * When a peer joins, the replica reads that peer's history page by page, oldest first, and inserts
 * the notification and silence events that it lacks. It asks one peer at a time and has one request
 * outstanding, so the work is spread over many short steps.
 *
 * Each replica records the firing, resolution and outcome of an alert itself, at its own time,
 * so copies of these events are not equal. They are fetched only for the downtime, which lasts from
 * the time that history_open_gap() returns until the first peer joins. Each part of it is taken
 * from a single peer, without the changes that the history has at about the same time. The record
 * of an incident from the downtime can be written later. Records merge, so any peer may supply
 * those. The texts follow the other events of each page, and come from a single peer too.
 *
 * A peer whose clock differs from the local one supplies nothing.
 *
 * formats/history.md describes the messages. The thread that owns the history calls all
 * functions. */
#ifndef TOCSIN_ALERT_HISTORY_CATCH_UP_H
#define TOCSIN_ALERT_HISTORY_CATCH_UP_H

#include "alert/history/history.h"

/* The time to wait for a page before the request is repeated. */
#define HISTORY_CATCH_UP_RETRY_MS 2000

struct history_catch_up;

/* Creates the state for a history that has just been restored, and borrows the history. */
struct history_catch_up *history_catch_up_new(struct history *history, wall_ms now,
                                              int64_t retention_ms);
void history_catch_up_free(struct history_catch_up *catch_up);

/* Queues a peer that has joined, and copies its name. Its alert events are used only if
 * shares_alerts is true. */
void history_catch_up_add_peer(struct history_catch_up *catch_up, wall_ms now, struct str name,
                               bool shares_alerts);

/* Removes a peer that has left from the queue, if it is there. */
void history_catch_up_remove_peer(struct history_catch_up *catch_up, struct str name);

/* Appends the next request of the replica `self`, or repeats the last one. Returns the name of the
 * peer to send it to, which is valid until the next call of any function, or an empty string if no
 * peer is left. A peer that has not responded to several requests is skipped. */
struct str history_catch_up_request(struct history_catch_up *catch_up, wall_ms now, struct str self,
                                    struct buf *request);

/* Returns the end of the downtime that a peer's request asks about, or 0 if it has none. */
wall_ms history_catch_up_requested_until(struct str request);

/* Appends the page that a peer's request asks for. Returns the peer's name, which points into the
 * request, or an empty string if the request is malformed. */
struct str history_catch_up_respond(const struct history *history, wall_ms now, struct str self,
                                    struct str request, struct buf *page);

/* Inserts the events of a page. Returns false, and changes nothing, if the page is not the response
 * to the outstanding request. */
bool history_catch_up_receive(struct history_catch_up *catch_up, wall_ms now, struct str page);

/* Inserts the events of a broadcast. That includes the record of an incident if it began before
 * this replica joined, and comes from a peer that shares alerts. */
void history_catch_up_receive_broadcast(struct history_catch_up *catch_up, wall_ms now,
                                        struct str events);

#endif
