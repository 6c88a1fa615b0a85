/* Everything that a replica knows about one alert, except for its labels and content: the last
 * report of each source, and the current incident. docs/concepts/alert-status.md states the rules
 * that this module implements.
 *
 *                 end that may be false                  time, or a certain end
 *      FIRING ------------------------------> UNCERTAIN ------------------------> RESOLVED
 *       | ^ ^    the source fired throughout     |  |                               ^  |
 *       | | '------------------------------------'  | any other firing report:      |  |
 *       | '-----------------------------------------+-------- a new incident -------|--'
 *       '--------------------------- a certain end ---------------------------------'
 *
 * Reports are replicated. They are totally ordered, and a merge keeps the greater report of each
 * source, so the order of messages does not matter. What a replica concludes from its own downtime,
 * rules or configuration is in struct alert_local, which peers never adopt.
 *
 * The functions are pure, and a set must be used by one thread at a time. */
#ifndef TOCSIN_ALERT_REPORTS_H
#define TOCSIN_ALERT_REPORTS_H

#include "alert/alert.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ALERT_SOURCES_MAX 64

/* The most escalation timers of one alert that are stored on disk and accepted from peers. */
#define ALERT_ESCALATIONS_MAX 256

/* The longest time for which an alert stays uncertain while its source cannot report. */
#define ALERT_GRACE_MS_MAX (INT64_C(24) * 60 * 60 * 1000)

/* A report that ended longer ago than this is of interest only to a replica that has the alert. */
#define ALERT_RECENT_MS 60000

/* Replicas whose clocks differ by more than this do not exchange alerts. */
#define ALERT_CLOCK_TOLERANCE_MS 5000

enum alert_state { ALERT_FIRING, ALERT_UNCERTAIN, ALERT_RESOLVED };

/* The last report of one source. */
struct alert_report {
    uint64_t source;   /* 0 for the anonymous source. */
    uint64_t group;    /* See alert_spec.group. */
    wall_ms starts_at; /* As the source reported it. */

    /* The time of receipt, advanced past all reports that the receiving replica had. */
    struct wire_time updated_at;
    struct wire_time ends_at;
    uint32_t interval_ms; /* See alert_spec.interval_ms. */
    bool timeout;         /* ends_at was derived from resolve_timeout. */
    bool resolved;        /* ends_at had passed on receipt. */
    bool is_copy;         /* It came from a peer. This field is not replicated. */
};

/* The current or last incident. All times are 0 if the alert is not known to have fired. */
struct alert_incident {
    wall_ms seen_at;  /* When a replica first received it. */
    wall_ms began_at; /* Acknowledgements from this time on cover it. Not after seen_at. */
    wall_ms after;    /* The receipt of the last resolution that separated two incidents. */

    /* A notification from before this time was about an earlier incident, whose resolution the
     * notification log may lack. */
    wall_ms reopened_at;
};

/* The timer from which the escalation steps of one route count. See dispatch/derived.c. */
struct alert_escalation {
    uint64_t route;
    wall_ms started_at; /* 0 while the timer is not running. */
    wall_ms reset_at;   /* An earlier start no longer counts. */
};

/* This replica's own observations and conclusions. The first three fields are persisted. */
struct alert_local {
    wall_ms received_at; /* When a sender last reported to this replica, or 0. */
    wall_ms grace_until; /* An alert that is not firing is uncertain until this time. */

    /* If not 0, the firing reports stopped counting at this time. A newer report clears it. */
    wall_ms withdrawn_at;

    /* If not 0, the rule was pending at this time, and its next evaluation lacked the alert. */
    wall_ms pending_ended_at;

    wall_ms pending_until;   /* A rule is pending or failing, and reports again by this time. */
    bool pending_throughout; /* The rule has been so without a break since the alert last fired. */
    bool withheld;           /* Alertmanager may have notified an end that this replica has not. */
    bool resolution_held;    /* A group keeps the alert to notify its resolution later. */
    bool is_restored;        /* The newest report was read from the disk. */
    bool is_reevaluated; /* Its rule has been removed, or evaluated on fresh samples, since then. */
    bool is_private;     /* The newest report could not be dated, so peers do not get it. */
};

/* What has yet to be journaled and broadcast. The store maintains it. */
struct alert_unsaved {
    wall_ms saved_end;    /* The end time that the journal and the peers have. */
    wall_ms content_due;  /* When the content must be written, or 0 if it is unchanged. */
    bool needs_broadcast; /* A change has originated on this replica. */
};

struct alert_reports {
    struct alert_incident incident;
    struct alert_escalation *escalations;
    uint32_t escalations_count;

    /* The reports must be kept until this time, because a peer may still have one that they
     * supersede. */
    wall_ms keep_until;
    wall_ms content_at; /* The time of the report that provided the content. */
    struct alert_local local;
    struct alert_unsaved unsaved;
    uint32_t n;
    struct alert_report v[]; /* Sorted by source. */
};

/* Returns how long to wait for the next report of a source that reports at this interval. It allows
 * for one missed evaluation and for a slow one. */
static inline int64_t alert_report_wait_ms(uint32_t interval_ms)
{
    return 2 * (int64_t)interval_ms + 2000;
}

/* Returns an empty set. alert_reports_free() accepts NULL. */
struct alert_reports *alert_reports_new(void);
void alert_reports_free(struct alert_reports *set);

/* Returns the report of a source, or NULL. */
const struct alert_report *alert_reports_find(const struct alert_reports *set, uint64_t source);

/* Returns the report with the latest update, or NULL if the set is empty. */
const struct alert_report *alert_reports_newest(const struct alert_reports *set);

/* Returns the escalation timer of a route, or NULL. The second function creates a missing one. The
 * result is valid until the set changes. */
struct alert_escalation *alert_reports_escalation(const struct alert_reports *set, uint64_t route);
struct alert_escalation *alert_reports_add_escalation(struct alert_reports *set, uint64_t route);

/* ---- Status ---- */

/* The status that a set implies. It stays valid as time passes, until the set changes. */
struct alert_status {
    struct wire_time ends_at; /* The alert fires until this time. */
    wall_ms disputed_until;   /* Until then, a source may still object to another's resolution. */
    wall_ms uncertain_until;  /* Not before disputed_until. */
};

/* Derives the status. An empty set is resolved. */
struct alert_status alert_reports_status(const struct alert_reports *set, struct wire_time now);
enum alert_state alert_reports_state(const struct alert_reports *set, struct wire_time now);

/* Returns the time from the receipt of a report to its end, in milliseconds. */
int64_t alert_report_lifetime_ms(const struct alert_report *report);

/* Returns true if only peers have received the current incident from a sender. */
bool alert_reports_is_copy(const struct alert_reports *set);

/* Returns a hash of what affects the status at `now`, except for the times that every re-send
 * changes. It is 0 if the alert was resolved more than ALERT_RECENT_MS ago. The hash is part of the
 * anti-entropy protocol. */
uint64_t alert_reports_hash(const struct alert_reports *set, struct wire_time now);

/* ---- Changes. A function that takes the address of a set may reallocate it. ---- */

/* Advances the times of a sender's report so that it supersedes everything in the set, even if a
 * peer's clock is a little ahead. */
void alert_report_date_after(struct alert_report *report, const struct alert_reports *set);

/* Returns true if the set would accept the report. */
bool alert_reports_accepts(const struct alert_reports *set, const struct alert_report *report);

/* Applies a sender's report, which the set must accept. Returns true if it starts a new
 * incident. */
bool alert_reports_receive(struct alert_reports **set, struct wire_time now,
                           const struct alert_report *report);

/* Notes that a rule with this evaluation interval has the alert as pending since active_at, or
 * could not be evaluated. That never starts or prolongs a firing. */
void alert_reports_note_pending(struct alert_reports *set, struct wire_time now, wall_ms active_at,
                                uint32_t interval_ms);

/* Returns true if a set that is not empty was recorded with a clock that is ahead. */
bool alert_reports_are_from_future(const struct alert_reports *set, struct wire_time now);

/* Merges a peer's set. Returns true if anything changed. */
bool alert_reports_merge(struct alert_reports **set, struct wire_time now,
                         const struct alert_reports *peer);

/* Merges a set that this replica has written to its disk. */
void alert_reports_restore(struct alert_reports **set, struct wire_time now,
                           const struct alert_reports *stored);

/* Moves the times that this replica has recorded into the past if they are in the future, which
 * happens when its clock was ahead. The reports then supersede nothing that is current. */
void alert_reports_correct_clock(struct alert_reports *set, struct wire_time now);

/* Removes the reports that no longer affect the status, but never the newest. */
void alert_reports_prune(struct alert_reports *set, struct wire_time now);

#endif
