/* Remote write as a part of the process: the sender (longterm/remote/sender_io.h) on a thread of its own, "remote", which hears of every
 * commit to the store.
 *
 * Thread: start and stop on main. */
#ifndef TOCSIN_SERVER_REMOTE_WRITE_REMOTE_WRITE_H
#define TOCSIN_SERVER_REMOTE_WRITE_REMOTE_WRITE_H

#include "scrape/scrape.h"
#include "server/lifecycle/process.h"
#include "tsdb/tsdb.h"

struct remote_sending;
/* Before anybody writes to the store. */
MUST_CHECK bool remote_sending_start(const struct process *p, struct tsdb *db,
                                     struct remote_sending **out, struct err *err);
/* Whose targets say what metrics mean; NULL: they are about to go. */
void remote_sending_targets(struct remote_sending *r, struct scrape_pools *pools);
/* Once nobody writes any more: what is there is sent within --storage.remote.flush-deadline. NULL is fine. */
void remote_sending_stop(struct remote_sending *r);

#endif
