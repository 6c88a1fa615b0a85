/* The record of an incident: when it began and ended, and who was notified, or why nobody was.
 * internals/outcomes.md has the rules.
 *
 * The reporter collects the evidence (outcomes.c) and writes it to the history. This header has
 * what it shares with the reports. Its functions may be called on any thread. */
#ifndef TOCSIN_REPORT_OUTCOMES_H
#define TOCSIN_REPORT_OUTCOMES_H

#include "alert/history/texts.h"
#include "base/map.h"
#include "base/metric.h"

enum outcome {
    OUTCOME_NOTIFIED,
    OUTCOME_MUTED,
    OUTCOME_MISSED,
    OUTCOME_UNKNOWN,
    OUTCOME_BRIEF, /* The incident ended before its first flush. */
    OUTCOMES
};

/* Returns the name of an outcome in the API and in metrics. */
struct str outcome_name(enum outcome outcome);

/* The evidence for an outcome, from the weakest to the strongest. The history stores the values. */
enum outcome_reason {
    REASON_NOT_DUE, /* The destination has had no reason to notify, and has no outcome. */
    REASON_DISCARDED,
    REASON_NO_RECEIVER,
    REASON_NO_FLUSH,
    REASON_WAITING,
    REASON_BEHIND_FAILURE,
    REASON_LISTED_EARLIER,
    REASON_TIME_INTERVAL,
    REASON_INHIBITED,
    REASON_SILENCED,
    REASON_FAILED,
    REASON_TRUNCATED,
    REASON_TOO_LONG,
    REASON_UNANSWERED,
    REASON_MAYBE_TRUNCATED,
    REASON_REDIRECTED,
    REASON_TEMPLATE_ERROR,
    REASON_NOTIFIED,
    OUTCOME_REASONS
};

/* Returns a clause that explains the reason. */
const char *outcome_reason_text(enum outcome_reason reason);

/* Returns true if the reason is that attempts have failed. */
bool outcome_reason_is_failure(enum outcome_reason reason);

/* Returns true if the reason is that an accepted message may not have had the alert. */
bool outcome_reason_is_defect(enum outcome_reason reason);

/* Why a record may lack a notification. A merge keeps the lesser value. The history stores it. */
enum outcome_gap { GAP_NONE, GAP_INTERRUPTED, GAP_BEFORE_RECORDS, GAP_IN_PROGRESS, OUTCOME_GAPS };

/* Returns a clause that explains a gap other than GAP_NONE. */
const char *outcome_gap_text(enum outcome_gap gap);

/* How the part of a derivation begins that leads from a rotation to one of its members. */
#define DERIVATION_OF_MEMBER STR("/rotation{to=\"")

struct destination_name {
    struct str integration; /* Such as "pager/webhook[0]", or "pager/none[0]" if there is none. */
    struct str derivation;  /* See route_derivation_of_key(). */
};

/* Returns true if both names are those of one destination. */
bool destination_eq(const struct destination_name *a, const struct destination_name *b);

/* Returns a hash that identifies a destination. */
uint64_t destination_id(struct destination_name name);

/* Returns a copy of the name and its strings in the arena. */
struct destination_name *destination_copy(struct arena *arena, struct destination_name name);

/* Returns the receiver of a name such as "pager/webhook[0]". It points into that name. */
struct str destination_receiver(struct str integration);

/* What became of an incident at one destination. */
struct incident_delivery {
    const struct destination_name *to;
    enum outcome_reason reason;
    wall_ms notified_at; /* The first notification, or 0. */
    const char *error;   /* That of the first attempt that failed for this reason, or NULL. */
    bool is_muted;       /* The alert was muted after a failure, so nothing is owed. Not stored. */
};

struct incident_record {
    fingerprint fp;
    wall_ms began_at;
    wall_ms reported_at; /* The first report, or 0 if its time is not known. */
    wall_ms ended_at;    /* 0 if no end is on record. */
    struct incident_delivery *deliveries;
    uint32_t deliveries_count;
    enum outcome_gap gap;
    bool has_new_routes; /* The reporter has yet to add their destinations. */
    bool is_shared;      /* A peer may have fetched it before it was settled. Not stored. */
    bool is_firing;      /* Set by reporter_read_incident(). The history does not store it. */

    /* For the reporter: a hash of the annotations that were last captured or 0, and the last
     * flush that had to notify the incident. Not stored. */
    uint32_t text_hash;
    wall_ms text_flushed_at;

    /* For the reporter: the start of a later incident that was settled first, or 0. Evidence from
     * that time on does not belong to this record. Not stored. */
    wall_ms superseded_at;

    wall_ms renewed_at; /* For the reporter: when it was last stored again, or 0. Not stored. */

    struct incident_record *older; /* The previous incident of the alert, or NULL. */
};

/* Returns the delivery to a destination, or NULL. */
struct incident_delivery *incident_find(const struct incident_record *record,
                                        const struct destination_name *to);

/* Returns the delivery that decides the outcome of the incident, which is the first notification
 * if there was one. If `receiver` is not empty, only its deliveries count. Returns NULL if there is
 * none. */
const struct incident_delivery *incident_deciding(const struct incident_record *record,
                                                  struct str receiver);

/* Like incident_deciding(), for the deliveries that pass a test. */
typedef bool incident_delivery_test(const void *arg, const struct incident_record *record,
                                    const struct incident_delivery *delivery);
const struct incident_delivery *incident_deciding_among(const struct incident_record *record,
                                                        incident_delivery_test *counts,
                                                        const void *arg);

/* Returns the time of the incident's first notification, or 0. */
wall_ms incident_notified_at(const struct incident_record *record);

/* Returns the query for the text of an incident. next_began_at is the start of the alert's next
 * one, or INT64_MAX. */
struct history_text_query incident_text_query(const struct incident_record *record,
                                              wall_ms next_began_at);

/* Returns the outcome of one of the record's deliveries. */
enum outcome incident_outcome(const struct incident_record *record,
                              const struct incident_delivery *delivery);

/* Returns true if the alert still fires, and the delivery waits for a flush or for an attempt that
 * succeeds. Reports show that in place of the outcome. */
bool incident_is_waiting(const struct incident_record *record,
                         const struct incident_delivery *delivery);

/* Appends a clause with the reason for the outcome, its error, and the gap if that matters. */
void incident_write_reason(struct buf *out, const struct incident_record *record,
                           const struct incident_delivery *delivery);

/* Returns the time from the first report to the notification, or -1 if it is not known. */
int64_t incident_delay_ms(const struct incident_record *record,
                          const struct incident_delivery *delivery);

/* Returns true if two records of one alert are about the same incident. */
bool incident_overlaps(const struct incident_record *a, const struct incident_record *b);

/* Returns the start that reports show with the outcome of `deciding`. An incident without a
 * notification starts with its first report. Its sender can name an earlier start, and the alert
 * may have been notified since then as another incident. */
wall_ms incident_shown_start(const struct incident_record *record,
                             const struct incident_delivery *deciding);

/* Encodes the record as one or more events of the time `now`, and calls `visit` with each. */
void incident_to_events(const struct incident_record *record, wall_ms now, history_event_fn *visit,
                        void *arg);

/* Adds the record as an event of the time `now`, on the thread that owns the history. */
void incident_add_to_history(struct history *history, wall_ms now,
                             const struct incident_record *record);

/* Decodes an event into the arena. The names point into the event. Returns false if the event is of
 * another kind or malformed. */
MUST_CHECK bool incident_from_event(const struct history_event *event, struct arena *arena,
                                    struct incident_record *record);

/* Merged records. */
struct incident_set {
    struct arena *arena;
    struct map64 latest; /* Maps a fingerprint to the last record of the alert. */
    struct arena scratch;
    struct map64 names; /* Maps a destination_id() to the one copy of its name. */
};

/* The records are allocated in the arena, and remain valid after incident_set_deinit(). */
void incident_set_init(struct incident_set *set, struct arena *arena);
void incident_set_deinit(struct incident_set *set);

/* Merges a copy of the record into the set. Older incidents should be added first. */
void incident_set_add(struct incident_set *set, const struct incident_record *record);

/* Merges the record of an event, if it has one and its fingerprint is a key of `only`. That may be
 * NULL for all alerts. */
void incident_set_add_event(struct incident_set *set, const struct history_event *event,
                            const struct map64 *only);

/* The last attempts of any replica at one integration. A time is 0 if there was none. */
struct last_attempt {
    wall_ms sent_at, failed_at;
    struct str error;
};

struct outcome_stats {
    struct metric_vec *incidents, *undelivered, *delay;
};
extern const struct metric_desc outcome_metrics[];
extern const size_t outcome_metrics_count;

#endif
