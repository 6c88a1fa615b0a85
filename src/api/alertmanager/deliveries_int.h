/* Reports the last attempts of current groups, for the cards and the Status page, and encodes the
 * records of incidents.
 *
 * An index belongs to one request, and is used on the threads for reads. */
#ifndef TOCSIN_API_ALERTMANAGER_DELIVERIES_INT_H
#define TOCSIN_API_ALERTMANAGER_DELIVERIES_INT_H

#include "api/alertmanager/listing_int.h"
#include "base/map.h"

/* The results, from the worst to the best. */
enum delivery_status {
    DELIVERY_STATE_FAILED,
    DELIVERY_STATE_UNKNOWN, /* The accepted message may not have had the alerts. */
    DELIVERY_STATE_NONE,    /* No attempt is known. */
    DELIVERY_STATE_EARLIER, /* The receiver has an earlier incident as firing. */
    DELIVERY_STATE_SENT,
};
struct delivery_result {
    const struct route *route; /* The group's route, or one that is derived from it. */
    const struct notify_integration *integration;
    enum delivery_status state;
    wall_ms at;       /* 0 for DELIVERY_STATE_NONE. */
    struct str error; /* For DELIVERY_STATE_FAILED and DELIVERY_STATE_UNKNOWN. */
    bool is_partial;  /* For DELIVERY_STATE_SENT: some of the alerts were in no message. */
};

enum delivery_flag { DELIVERY_UNDELIVERED, DELIVERY_ESCALATED, DELIVERY_FALLBACK, DELIVERY_FLAGS };

/* The results of one group. A derived route has them only after an attempt to notify it. */
struct group_deliveries {
    const struct dispatch_group_row *group;
    struct delivery_result *v;
    size_t n;
    bool flags[DELIVERY_FLAGS];
    wall_ms last_at; /* The last attempt for a receiver that the listing selects, or 0. */
};

struct delivery_index {
    struct listing *listing; /* Borrowed. Its view must be set. */
    struct reporter_attempts attempts;
    struct map64 by_id;       /* Maps the ID of a struct group_attempt to it. */
    struct int_map64 reasons; /* Maps that ID, XORed with a fingerprint, to the alert's evidence. */
    bool *is_shown; /* Scratch space with one element for each alert of the view, or NULL. */
    struct buf text;
};

/* Returns an index of the result of API_ATTEMPTS, which it borrows. */
struct delivery_index delivery_index_of(struct listing *listing, struct reporter_attempts attempts);
void delivery_index_deinit(struct delivery_index *index);

/* Returns a name such as "pager/webhook[0]", which is valid until the index is used again. */
struct str delivery_index_name(struct delivery_index *index, const struct route *route,
                               const struct notify_integration *integration);

/* Returns the results for the firing alerts of a group, in the listing's arena. */
struct group_deliveries *delivery_index_find(struct delivery_index *index,
                                             const struct dispatch_group_row *group);

/* Writes the members `deliveries` and `deliveriesTotal` to the listing's response. If several
 * groups use an integration, it has their worst result. Only the evidence for `alerts` counts,
 * which are indexes in the view. */
void delivery_index_write_results(struct delivery_index *index,
                                  const struct group_deliveries *const *groups, size_t n,
                                  const uint32_t *alerts, size_t alerts_count);

/* Writes the member `integrations`, with the last attempt of each integration and the number of
 * current groups for which it is failing. */
void delivery_index_write_integrations(struct delivery_index *index);

/* Adds the records in op->history and op->deliveries.incidents to the set. `only` is as for
 * incident_set_add_event(), and the view is restricted to those alerts. The result is incomplete if
 * the call is cancelled. */
void api_read_incidents(const struct api_op *op, const struct map64 *only,
                        struct incident_set *set);

/* Returns the longest value that an equality of the filter requires, which may be empty. */
struct str api_filter_longest_value(const struct matchers *filter);

/* Returns the outcome of a delivery as reports show it, which may also be "waiting". */
struct str api_outcome_name(const struct incident_record *record,
                            const struct incident_delivery *delivery);

/* Returns true if a message of the time `at` came after the first notification of a delivery. The
 * event of that first one has a slightly later time than its record. */
static inline bool api_is_repeat(const struct incident_delivery *delivery, wall_ms at)
{
    const int64_t margin_ms = 5000;
    return delivery->notified_at && at - margin_ms > delivery->notified_at;
}

/* Writes the members of an object for the record. Its outcome is that of the delivery `deciding`.
 * `attempts` is NULL, or has one element for each delivery of the record. */
void api_write_incident(struct json_writer *w, const struct incident_record *record,
                        const struct incident_delivery *deciding,
                        const struct last_attempt *attempts);

/* Writes the members `annotations` and `generatorURL` for an incident. They come from `recorded` if
 * that has found a text, which adds `capturedAt` and `annotationsOmitted`, and otherwise from the
 * alert. If that is NULL too, nothing is written. */
void api_write_text(struct json_writer *w, const struct history_text_query *recorded,
                    const struct alert *alert, struct arena *arena);

/* What a report about the period from `from` to `to` lacks. */
struct history_omissions {
    wall_ms from, to;
    struct history_extent extent;

    /* The reports of alerts that limits have dropped in the period, and when. */
    uint64_t dropped_count;
    wall_ms dropped_from, dropped_to;
};

/* Counts the event if it is a HISTORY_DROPPED of the period. Events must be added oldest first. */
void api_omissions_add(struct history_omissions *omissions, const struct history_event *event);

/* Writes the member `warnings` with a sentence for each omission, unless there is none. */
void api_omissions_write(const struct history_omissions *omissions, struct arena *arena,
                         struct json_writer *w);

#endif
