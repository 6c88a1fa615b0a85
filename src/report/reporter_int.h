/* The state of the reporter, and the functions that its files share on the alert thread. */
#ifndef TOCSIN_REPORT_REPORTER_INT_H
#define TOCSIN_REPORT_REPORTER_INT_H

#include "base/heap.h"
#include "report/reporter.h"

/* Like struct last_attempt, but it owns the text. */
struct attempt_times {
    wall_ms sent_at, failed_at;
    struct buf error;
};

struct destination {
    struct destination_name name;
    struct str receiver, type; /* Parts of the name, and the labels of the series. */
    size_t refs;               /* The routes and the records that use it. */
    bool is_configured;
    bool send_resolved;
    uint64_t alerts_max;
    struct attempt_times last;

    /* The state of repairs.c. A time is 0 if there was no such event. */
    uint16_t settings_hash, recorded_hash;
    wall_ms recorded_at, changed_at, tested_at;
    struct buf test_error; /* Empty if the last test succeeded. */

    /* Describe the last failure since the start, for the built-in alert. */
    enum err_cause failure_cause;
    int failure_http_status;

    /* The latest warning of a delivered notification. Later successes do not clear it, because a
     * mistake may show only with certain alerts. */
    struct buf sent_warning;
    wall_ms sent_warning_at;

    /* The series, which a receiver's destinations of one type share. They need is_exposed. */
    bool is_exposed;
    struct counter *counts[OUTCOMES], *undelivered;
    struct histogram *delay;

    /* One group whose attempts have failed since failing_since, while no attempt of this
     * integration succeeded. After failing_until, the next group that fails takes its place. */
    uint64_t failing_group; /* The hash of its key. */
    mono_ms failing_since, failing_until;
    bool has_warned; /* It has raised the warning, and no replica has succeeded since. */
};

/* The destinations of a route, in the order of its integrations. There is at least one. */
struct route_destinations {
    struct destination **v;
    size_t n;
};

/* What the reporter keeps for an aggregation group. */
struct observed_group {
    const struct group *group;
    const struct route *route;
    uint64_t api_id;                /* notification_group_id() */
    struct attempt_times *attempts; /* One for each destination of the route. */
    size_t attempts_count;
    bool has_new_incidents; /* An alert may be neither notified nor muted yet. */
    bool has_new_members;   /* Alerts were added since the last flush. */
};

/* Returns NULL if group is NULL. */
static inline struct observed_group *observed_group_of(const struct group *group)
{
    return group ? dispatch_group_info(group).observed : NULL;
}

struct destinations {
    struct map64 by_id;
    struct route_destinations *by_route;
    size_t routes_count;
    struct map64 groups; /* Maps a notification_group_id() to a current group. */

    /* The receivers that have ever failed, by name. They and their names are in the arena. */
    struct map failing;
    struct arena arena;
    size_t failing_integrations; /* The sum over all receivers. */
    bool warnings_changed;
    bool has_unrecorded_settings; /* reporter_repairs_step() may have work. */

    struct buf text;
    struct outcome_stats stats;
};

struct outcomes {
    struct map64 latest;       /* Maps a labels_nflog_hash() to the last unsettled record. */
    struct timer_heap endings; /* One for each of the records that has ended. */
    struct map64 unread;       /* The api_id of each group whose log entries the next step reads. */
    bool is_restoring;         /* The first configuration is being loaded. */

    wall_ms started_at;    /* The time of the first configuration. */
    wall_ms records_since; /* The notifications from this time on were known at startup. */

    /* Until this time, a peer's notification may have gone unnoticed. */
    wall_ms interrupted_until;
    size_t peers_count, peers_count_max;
    uint64_t deaths_count; /* See struct dispatch_event. */
    struct arena scratch, text_scratch;

    /* While renew_before is set, the open records from this cursor on are being checked. */
    wall_ms renew_before;
    size_t renew_cursor;

    history_event_fn *share; /* See reporter_share_ended_incidents(). */
    void *share_arg;
};

/* The state of muting_events.c. */
struct muting_review {
    uint64_t *words; /* A bit for each slot whose muting may have changed. */
    size_t words_count, words_capacity;
    size_t cursor;       /* The slot at which the next slice starts. */
    size_t marked_count; /* The marks from the label index since the last slice. */
    bool has_marks, marks_all;
    bool has_new_silences; /* next_silence_at may be outdated. */
    mono_ms paused_until;
    size_t changes_count;   /* Those of inhibiting alerts in the current step. */
    unsigned postponements; /* Of the next slice, because of such changes. */
    struct map64 causes;    /* From an inhibiting alert to its text, while there are marks. */
    struct arena cause_texts;
    wall_ms next_silence_at;
    int64_t minute;          /* When the time intervals were last checked, in Unix minutes. */
    uint64_t intervals_hash; /* Identifies those that contained it. */
};

struct reporter {
    const struct dispatch *dispatcher;
    struct alert_store *alerts;
    struct silence_store *silences;
    struct silencer *silencer;
    struct nflog *log;
    struct history *history; /* May be NULL. */
    int64_t peer_timeout_ms;

    /* Those of the dispatcher. They are NULL before its first configuration. */
    const struct dispatch_config *config;
    struct inhibitor *inhibitor;
    bool is_running; /* All stored alerts are routed, and the dispatcher has not been stopped. */

    struct destinations destinations;
    struct outcomes outcomes;
    struct muting_review muting;

    struct arena scratch;
    struct buf text;
    mono_ms now; /* Time of the dispatcher's last step. */
    struct wire_time wall;
};

/* ---- history_events.c ---- */

/* Adds a change of an alert as of now, with its labels. The history must be enabled. */
void reporter_history_add(struct reporter *reporter, const struct alert_slot *slot,
                          struct history_event event);

/* Adds that an alert is firing, unless the history has that. */
void reporter_history_add_firing(struct reporter *reporter, const struct alert_slot *slot);

/* Adds the firing alerts of a flush to the history if it lacks them. A flush can start in the step
 * that received its alerts, before they were recorded. */
void reporter_history_flush_started(struct reporter *reporter, const struct notify_alert *alerts,
                                    size_t n);

/* Adds to the history which alerts of a finished flush have resolved or are firing again. */
void reporter_history_flush_done(struct reporter *reporter, const struct group *group,
                                 const struct notify_alert *alerts, size_t n);

/* ---- muting_events.c ---- */

void reporter_muting_init(struct reporter *reporter);
void reporter_muting_deinit(struct reporter *reporter);

/* Report that the muting of one alert, or of any, may differ from what the history has. */
void reporter_muting_mark(struct reporter *reporter, const struct alert_slot *slot);
void reporter_muting_mark_all(struct reporter *reporter);

/* Returns the evidence in the text of a HISTORY_MUTED event. That is REASON_NOT_DUE for a silence
 * that is known to have ended before `until`. */
enum outcome_reason reporter_muting_reason(const struct reporter *reporter, struct str cause,
                                           wall_ms until);

/* Records a slice of the changes of muting, if that is due. */
void reporter_muting_step(struct reporter *reporter);
mono_ms reporter_muting_deadline(const struct reporter *reporter);

/* ---- repairs.c ---- */

/* Returns true if the history lacks the settings of a destination, and needs them. */
bool reporter_repairs_needs_record(const struct destination *to);

/* Returns true if neither a notification nor a test has succeeded since the last failure. */
bool reporter_repairs_is_due(const struct destination *to);

/* Applies a HISTORY_SETTINGS event of this replica. */
void reporter_repairs_adopt_settings(struct reporter *reporter, const struct history_event *event);
void reporter_repairs_step(struct reporter *reporter);

/* ---- outcome_text.c ---- */

/* Capture the text of an incident if it is needed: when its record begins, when a flush of its
 * alert starts, and before its first notification, of the time `at`, enters the record. */
void reporter_text_began(struct reporter *reporter, struct incident_record *record,
                         const struct alert *alert);
void reporter_text_flushing(struct reporter *reporter, struct incident_record *record,
                            const struct alert *alert);
void reporter_text_notified(struct reporter *reporter, struct incident_record *record, wall_ms at);

/* Keep the texts of long incidents from expiring: that of a record that has just been written for
 * the last time, and from time to time those of all open records. */
void reporter_text_settled(struct reporter *reporter, const struct incident_record *record);
void reporter_text_step(struct reporter *reporter);

/* ---- destinations.c ---- */

void reporter_destinations_init(struct destinations *all);
void reporter_destinations_deinit(struct destinations *all);

/* Replaces the destinations of the routes, and forgets the groups. */
void reporter_destinations_configure(struct destinations *all,
                                     const struct dispatch_config *config);

/* Returns the destination of an integration on the route of a group key, or NULL. */
struct destination *reporter_destination_find(struct destinations *all, struct str key,
                                              const struct nflog_receiver *receiver);
void reporter_destination_release(struct destinations *all, struct destination *to);

/* Creates the series of a configured destination, unless they exist. An idle receiver has none. */
void reporter_destination_expose(struct destinations *all, struct destination *to);

/* Notes an attempt of any replica for the destination and for its group. */
void reporter_destination_attempted(struct destinations *all, struct destination *to,
                                    struct str group_key, struct last_attempt attempt);

/* Raises or extends the warning about the destination's receiver. */
void reporter_destination_warn(struct destinations *all, struct destination *to, mono_ms now);

/* Notes a failure of this replica, and warns if the failures have lasted long enough. */
void reporter_destination_failed(struct destinations *all, struct destination *to, mono_ms now,
                                 const struct notify_failed_attempt *attempt);

/* Implements notify_observer.health_changed. The argument is the reporter. */
void reporter_destination_health_changed(void *arg, struct str name, bool is_failing);

/* ---- outcomes.c ---- */

/* Returns the callbacks with which the pipeline reports attempts. */
struct notify_observer reporter_outcomes_observer(struct reporter *reporter);

/* Report that the first configuration is active, and that all stored alerts are routed. After the
 * first configuration, the latter restores their records from the history. */
void reporter_outcomes_start(struct reporter *reporter);
void reporter_outcomes_loaded(struct reporter *reporter);

/* Begins or ends a record if the alert's period has opened or closed. */
void reporter_outcomes_follow(struct reporter *reporter, const struct alert_slot *slot,
                              bool has_new_groups);

/* Ends the record of an alert that is dropped while its period is open. */
void reporter_outcomes_forget(struct reporter *reporter, const struct alert_slot *slot);

/* Applies the log entries of a group, which may have arrived before its alerts did. */
void reporter_outcomes_read_log(struct reporter *reporter, const struct observed_group *group);

/* Reports the alerts of a flush that may have to notify some of them for the first time. */
void reporter_outcomes_flush_started(struct reporter *reporter, const struct notify_alert *alerts,
                                     size_t n);

/* Applies what a flush has found, after it has applied muting and again when it ends. */
void reporter_outcomes_flushed(struct reporter *reporter, struct observed_group *group,
                               const struct notify_flush *flush);

/* Report DISPATCH_PEERS, and the end of a suspension. */
void reporter_outcomes_set_peers(struct reporter *reporter, const struct dispatch_event *event);
void reporter_outcomes_resumed(struct reporter *reporter, wall_ms paused_at);

/* Copies the evidence at a destination for the unresolved alerts of a group into the arena. */
void reporter_outcomes_of_group(const struct reporter *reporter, const struct observed_group *group,
                                const struct destination *to, struct arena *arena,
                                struct group_attempt *out);

/* Stores the open records again that are in the older half of the history, in the next steps. */
void reporter_outcomes_renew(struct reporter *reporter);

/* Settles a slice of the records whose timers in outcomes.endings have fired. */
void reporter_outcomes_step(struct reporter *reporter);

/* Settles all records that have ended, at shutdown. */
void reporter_outcomes_stop(struct reporter *reporter);
void reporter_outcomes_deinit(struct reporter *reporter);

#endif
