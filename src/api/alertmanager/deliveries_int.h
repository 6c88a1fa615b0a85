/* Determines the result of the last notification of a group, for each integration of its receiver,
 * its escalation steps and its fallbacks.
 *
 * The notification log has the successes of all replicas, including Alertmanager peers, however
 * many events the history has dropped. Only the history has the failures. The newer result counts.
 *
 * An index belongs to one request, and is used on the threads for reads. */
#ifndef TOCSIN_API_ALERTMANAGER_DELIVERIES_INT_H
#define TOCSIN_API_ALERTMANAGER_DELIVERIES_INT_H

#include "api/alertmanager/listing_int.h"
#include "base/map.h"

/* The results, from the worst to the best. */
enum delivery_state {
    DELIVERY_STATE_FAILED,
    DELIVERY_STATE_NONE,    /* No attempt is known. */
    DELIVERY_STATE_EARLIER, /* The last notification is older than all alerts of the group. */
    DELIVERY_STATE_SENT,
};
struct delivery_result {
    const struct route *route; /* The group's route, or one that is derived from it. */
    const struct notify_integration *integration;
    enum delivery_state state;
    wall_ms at;       /* 0 for DELIVERY_STATE_NONE. */
    struct str error; /* For DELIVERY_STATE_FAILED. */
};

enum delivery_flag { DELIVERY_UNDELIVERED, DELIVERY_ESCALATED, DELIVERY_FALLBACK, DELIVERY_FLAGS };

/* The results of one group. A derived route has them only after an attempt to notify it. */
struct group_deliveries {
    struct delivery_result *v;
    size_t n;
    bool flags[DELIVERY_FLAGS];
    wall_ms last_at; /* The last attempt for a receiver that the listing selects, or 0. */
};

/* The caller zeroes the index and sets the first three fields. */
struct delivery_index {
    struct listing *listing;      /* Borrowed. Its view and its selected routes must be set. */
    struct nflog_digest logged;   /* Owned. */
    struct history_view *history; /* Owned. */

    bool is_built;
    struct map64 attempts;   /* The last attempt, by nflog_key_hash(). */
    struct map integrations; /* The status of each integration in the history, by name. */
    struct buf group_key, text;
};
void delivery_index_deinit(struct delivery_index *index);

/* Returns the results of a group of the view. They are valid as long as the index. */
const struct group_deliveries *delivery_index_find(struct delivery_index *index,
                                                   const struct dispatch_group_row *group);

/* Writes the members `deliveries` and `deliveriesTotal` to the listing's response. If several
 * groups use an integration, it has their worst result. */
void delivery_index_write_results(struct delivery_index *index,
                                  const struct group_deliveries *const *groups, size_t n);

/* Writes the member `integrations`, with the last attempt of each integration and the number of
 * current groups for which it is failing. */
void delivery_index_write_integrations(struct delivery_index *index);

#endif
