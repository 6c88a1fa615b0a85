/* Batches outgoing lease messages briefly, so that a burst of groups needs few packets. The outbox
 * holds one batch for broadcasts and one for each peer that was addressed since the last flush. It
 * must be used on the alert thread. */
#ifndef TOCSIN_CLUSTER_LEASE_OUTBOX_H
#define TOCSIN_CLUSTER_LEASE_OUTBOX_H

#include "dispatch/nflog/lease_message.h"

struct lease_outbox {
    /* Sends a batch to the named peer, or to all peers that support leases if `to` is empty. */
    void (*send)(void *arg, struct str to, struct str bytes);
    void *arg;
    struct lease_batch all;
    struct lease_outbox_target *targets;
    size_t count, capacity;
};

/* Adds a message for the named peer, or for all peers if `to` is empty. If the batch is full, it is
 * sent first. */
void lease_outbox_add(struct lease_outbox *o, struct str to, const struct lease_message *m);

/* Sends all batches that are not empty. */
void lease_outbox_flush(struct lease_outbox *o);
bool lease_outbox_is_empty(const struct lease_outbox *o);
void lease_outbox_deinit(struct lease_outbox *o);

#endif
