/* What the ways of receiving share. Thread: any. */
#ifndef TOCSIN_LONGTERM_REMOTE_RECEIVE_RECEIVER_INT_H
#define TOCSIN_LONGTERM_REMOTE_RECEIVE_RECEIVER_INT_H

#include "longterm/remote/receive.h"

const struct receiver_options *receiver_options_of(const struct receiver *r);
void receiver_count(struct receiver *r,
                    const struct write_answer *a); /* what was written, for metrics */

#endif
