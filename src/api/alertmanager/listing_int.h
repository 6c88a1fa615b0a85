/* Filters and encodes the alerts and groups of a dispatcher view. The list endpoints of /api/v2 and
 * the summaries below /api/v2/tocsin share this code.
 *
 * A listing lives in the request's arena, except for the resources that listing_end() releases. One
 * thread uses it at a time. */
#ifndef TOCSIN_API_ALERTMANAGER_LISTING_INT_H
#define TOCSIN_API_ALERTMANAGER_LISTING_INT_H

#include "api/api.h"
#include "base/json/writer.h"

struct listed_group {
    const struct dispatch_group_row *row;
    uint32_t *alerts; /* Indexes of the view's alerts that passed the filters, in output order. */
    size_t alerts_count;
};

/* Caches the last formatted time. Alerts arrive in batches, so many have equal times. */
struct written_time {
    struct wire_time t;
    int32_t offset_s;
    struct buf text;
};

struct listing {
    const struct api_call *call;
    const struct api *api;
    struct arena *arena;
    struct dispatch_view *view;
    struct wire_time now;
    struct matchers filters;
    bool lists_uncertain;            /* Expired alerts are included while they are uncertain. */
    const struct config *config;     /* Retained. It may be NULL. */
    struct regex *receiver;          /* NULL matches any receiver. */
    struct matchers receiver_labels; /* An empty list matches any receiver. */
    bool active, silenced, inhibited, muted;
    bool groups_wanted;
    bool prepared;
    struct arena labels; /* Scratch space for the labels of the current alert. */

    const bool *route_passes; /* Indexed by route: whether its receiver passes the filters. */
    uint32_t *rows;           /* For /alerts: the indexes of the alerts to write. */
    size_t rows_count;
    struct listed_group *groups;
    size_t groups_count;
    const struct str **receivers_of; /* For /alerts/groups: the receiver names of each alert. */
    uint32_t *receivers_count;
    size_t at;       /* The next alert or group to write. */
    size_t alert_at; /* The next alert within the current group. */
    bool inside_group;
    struct json_writer json;
    struct written_time ends_at, starts_at, updated_at;
};

/* Parses the filter, receiver and state parameters into a zeroed listing. On failure, responds with
 * 400 and returns false. On success, the caller must call listing_end(). */
MUST_CHECK bool listing_begin(struct api_call *c, struct listing *l);
void listing_end(void *listing);

/* Stores the view from an API_GROUPS result. If the operation failed or the dispatcher has not
 * loaded, calls end, responds with 503 and returns false. */
MUST_CHECK bool listing_take_groups(struct listing *l, struct api_op *q, void (*end)(void *state));

/* Selects the routes, alerts and groups that pass the filters. Call it after setting l->view. */
void listing_prepare(struct listing *l);

/* Returns true if the alert is firing and matches the label filters. State and receiver filters are
 * not applied. */
bool listing_matches(struct listing *l, const struct dispatch_alert_row *row);

/* Writes an alert to l->json in the format of GET /alerts. group is NULL outside a group. */
void listing_write_alert(struct listing *l, uint32_t row, const struct dispatch_group_row *group);

/* Returns the ID of a group. It includes the receiver because sibling routes with equal matchers
 * have equal group keys. */
uint64_t listing_group_id(struct str key, struct str receiver);

/* Parses a group ID or fingerprint of up to 16 hexadecimal digits. */
MUST_CHECK bool listing_parse_id(struct str text, uint64_t *id);

/* Parses the limit parameter (1 to 5000) and leaves *limit unchanged if it is absent. On failure,
 * responds with 400 and returns false. */
MUST_CHECK bool listing_param_limit(struct api_call *c, int64_t *limit);

/* Parses an ID parameter and sets *id to 0 if it is absent. On failure, responds with 400 and
 * returns false. */
MUST_CHECK bool listing_param_id(struct api_call *c, struct str name, uint64_t *id);

/* Returns the labels that the filter's equality matchers specify. */
struct labels listing_filter_labels(struct listing *l);

/* Returns the alert's labels for an alert event, and the group's labels for a notification event.
 */
struct labels listing_event_labels(struct arena *a, const struct history_event *e);

/* Appends the alert counts of an event, such as " for 3 alerts (1 resolved)". */
void listing_event_counts(struct buf *out, const struct history_event *e);

#endif
