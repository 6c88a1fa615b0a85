/* Alerts and groups of a view as requests select and write them: shared by the lists of /api/v2 and by their summaries.
 *
 * Ownership: everything is in the arena of the request, but for what listing_end() gives back. */
#ifndef TOCSIN_SERVER_API_LISTING_INT_H
#define TOCSIN_SERVER_API_LISTING_INT_H

#include "base/json/writer.h"
#include "server/api/api.h"

struct listed_group {
    const struct dispatch_group_row *row;
    uint32_t *alerts; /* rows that passed, in order */
    size_t alerts_count;
};

/* Alerts come in batches: many have the same times. */
struct written_time {
    struct wire_time t;
    int32_t offset_s;
    struct buf text;
};

struct listing {
    const struct api *api;
    struct arena *arena;
    struct dispatch_view *view;
    struct wire_time now;
    struct matchers filters;
    const struct config *config;     /* retained; may be NULL */
    struct regex *receiver;          /* NULL: any */
    struct matchers receiver_labels; /* empty: any */
    bool active, silenced, inhibited, muted;
    bool groups_wanted;
    bool prepared;
    struct arena labels; /* of the alert that is looked at */

    bool *matches; /* by row, the first `matched`: what the filters say; NULL: ask them */
    size_t matched;
    const bool *route_passes; /* by route index */
    uint32_t *rows;           /* /alerts: what is listed */
    size_t rows_count;
    struct listed_group *groups;
    size_t groups_count;
    const struct str **receivers_of; /* by row: where its receivers begin, /groups only */
    uint32_t *receivers_count;
    size_t at;       /* next to write */
    size_t alert_at; /* in the group that is being written */
    bool inside_group;
    struct json_writer json;
    struct written_time ends_at, starts_at, updated_at;
};

/* Reads filter, receiver and the flags of states. False: answered. */
MUST_CHECK bool listing_begin(struct api_call *c, struct listing *l);
void listing_end(void *listing);
/* The answer to API_GROUPS, for who cannot do without a view. False: as api_ask_ok(). */
MUST_CHECK bool listing_take_groups(struct listing *l, struct api_ask *q, void (*end)(void *state));
/* Which receivers and rows pass, once l->view is there. */
void listing_prepare(struct listing *l);
/* By time and matchers; neither by state nor by receiver. */
bool listing_concerns(struct listing *l, const struct dispatch_alert_row *row);
/* As GET /alerts has it, into l->json; group NULL: outside of one. */
void listing_write_alert(struct listing *l, uint32_t row, const struct dispatch_group_row *group);

/* summary.c: ids, which are written as fingerprints are. Sibling routes with the same matchers share their groups' keys. */
uint64_t listing_group_id(struct str key, struct str receiver);
MUST_CHECK bool listing_parse_id(struct str text, uint64_t *id);
/* 1 to 5000; *limit stays if it is not given. False: answered. */
MUST_CHECK bool listing_param_limit(struct api_call *c, int64_t *limit);
/* 0 if it is not given. False: answered. */
MUST_CHECK bool listing_param_id(struct api_call *c, struct str name, uint64_t *id);
/* The labels that the matchers with `=` of the filter spell. */
struct labels listing_filter_labels(struct listing *l);

/* Of an alert's event its labels; of a notification those of its group. */
struct labels listing_event_labels(struct arena *a, const struct history_event *e);
/* " of 3 alerts (1 resolved)" */
void listing_event_counts(struct buf *out, const struct history_event *e);

#endif
