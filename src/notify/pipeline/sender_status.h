/* The message with which a replica reports to its peers that it is running, and which deliveries it
 * is sending or has failed. docs/developers/formats/sender-order.md specifies it.
 *
 * The functions are pure and may be called on any thread. */
#ifndef TOCSIN_NOTIFY_PIPELINE_SENDER_STATUS_H
#define TOCSIN_NOTIFY_PIPELINE_SENDER_STATUS_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"

#define SENDER_STATUS_GOSSIP_KEY "tocsin.sender"

/* With this many items and the longest name, a status still fits into one packet. */
#define SENDER_ITEMS_MAX 100

/* The default of --cluster.failover-timeout. */
#define SENDER_FAILOVER_TIMEOUT_MS 1000

struct sender_member {
    struct str name;
    bool sends_status; /* It runs a version of tocsin that has this protocol. */
    bool differs;      /* Its routes or receivers differ from this replica's. */
};

/* The cluster as known to the alert thread, including this replica, sorted by name. */
struct sender_members {
    const struct sender_member *v;
    size_t n;
    size_t self; /* The index of this replica in v. */
};

enum sender_state {
    SENDER_SENDING = 1,
    SENDER_FAILED = 2,
    SENDER_QUEUE = 3,
    SENDER_UNLISTED = 5,
};

struct sender_item {
    uint64_t key;  /* sender_key() of a delivery, or of an integration from state 3 on. */
    uint8_t state; /* enum sender_state. Other values have no effect. */
};

struct sender_status {
    struct str name;
    bool ready;
    bool is_idle; /* The replica does not need frequent statuses from its peers. */
    wall_ms clock;
    size_t items_count;
    struct sender_item items[SENDER_ITEMS_MAX];
};

/* Returns the FNV-1a hash of a notification log key, which is the same on every replica. */
uint64_t sender_key(struct str nflog_key);

/* Appends the encoded status to out. */
void sender_status_encode(struct buf *out, const struct sender_status *status);

/* Decodes a message and sorts its items by key. The name points into bytes. Returns false if the
 * message is malformed or has more than SENDER_ITEMS_MAX items. */
MUST_CHECK bool sender_status_decode(struct str bytes, struct sender_status *status);

/* Returns a hash of all that can make a peer act at once, which excludes the clock and the items
 * in SENDER_SENDING. */
uint64_t sender_status_summary(const struct sender_status *status);

/* Returns the item with this key in a decoded status, or NULL. */
const struct sender_item *sender_status_find(const struct sender_status *status, uint64_t key);

#endif
