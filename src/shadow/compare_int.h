/* The state of the comparison. compare.c records the log entries and sample.c the alerts.
 * incidents.c and timers.c apply the rules. A time of 0 means that the event has not happened.
 *
 * Invariants, which check_invariants() in compare.c asserts after each step:
 * 1. The step has consumed the input of every incident, and no group points into the view.
 * 2. An incident that is known only from log entries (starts_at is 0) is SAMPLED_ABSENT, and
 *    unsampled_count is the number of these incidents.
 * 3. An incident with a finding has been counted.
 * 4. Only a firing or resolved incident that is not muted waits for a resolution.
 * 5. The firing alerts of each log entry are sorted.
 * 6. An alert that the step has sampled has an incident in each of its destinations. That keeps
 *    those groups allocated until the next step uses them. */
#ifndef TOCSIN_SHADOW_COMPARE_INT_H
#define TOCSIN_SHADOW_COMPARE_INT_H

#include "base/map.h"
#include "shadow/compare.h"

/* The time within which a sender repeats its alerts to a server that has just started. Prometheus
 * needs up to two minutes with its default settings. */
enum { RESEND_MS = 150 * 1000 };

/* The latest log entry of one side. */
struct logged {
    wall_ms at, expires_at;
    uint64_t *firing; /* Sorted. */
    size_t firing_count;
};

/* The log of one group and integration. */
struct integration_log {
    struct integration_log *next;
    struct buf type; /* For example "webhook". */
    uint32_t index;
    uint64_t integration_hash; /* Of the receiver, the type and the index. */
    struct logged latest[SIDES];

    /* For timers.c: production's entries in the current group_interval. */
    wall_ms interval_began_at;
    size_t interval_entries;
    int64_t frequent_lead;
};

/* The state of an alert in one group of the shadow. Of several routes, the greatest applies. */
enum sampled_state {
    SAMPLED_ABSENT, /* It is unknown, stale or routed elsewhere, or it has ended and is muted. */
    SAMPLED_RESOLVED,
    SAMPLED_MUTED,
    SAMPLED_FIRING, /* It fires and is not muted. */
};

struct alert_sample {
    enum sampled_state state;
    wall_ms starts_at;        /* According to the sender. It identifies the incident. */
    wall_ms notifiable_at;    /* The latest time at which it may have fired without being muted. */
    const char *muted_reason; /* A static sentence, or NULL if the alert is not muted. */
};

/* The latest incident of one alert in one group. */
struct incident {
    uint64_t hash; /* labels_nflog_hash() */

    /* The input of the next step. */
    struct alert_sample sample;
    bool has_new_entry[SIDES];

    enum sampled_state state;
    wall_ms state_since, starts_at, notifiable_at;
    const char *muted_reason; /* The latest one. */
    wall_ms notified_at;      /* The latest entry of either side that lists the alert as firing. */
    wall_ms agreed_at;        /* The latest step at which both logs had the current state. */
    wall_ms impossible_at;    /* A notification by production that rule 4 has yet to decide. */
    bool follows_gap;         /* Its flush may have been in a gap. */

    /* These start again with each incident. */
    struct incident_result {
        bool was_notified[SIDES];
        bool needs_resolution; /* Its latest firing outlasted the window, so rule 3 applies. */
        bool is_counted, has_finding;
    } result;
};

struct group_timers {
    int64_t wait_ms, interval_ms, repeat_ms;
};

/* A group key and a receiver that either side uses. */
struct compared_group {
    struct buf receiver, key;
    struct integration_log *logs;
    struct map64 incidents; /* By the hash of the alert. */

    /* NULL unless the current step has routed an alert here. It points into the view. */
    const struct notify_receiver *configured;

    /* The shadow's settings. Until an alert is routed here, they are those of the root route. */
    struct group_timers timers;
    uint64_t route_hash; /* Of the route's ID, or 0 if no route or several routes lead here. */
    wall_ms timers_changed_at;

    /* For timers.c. */
    wall_ms active_at;  /* When one of its alerts last fired or was reported. */
    wall_ms created_at; /* The first sample after its latest creation. */
    struct group_creation {
        wall_ms after;     /* The sample before that, or 0 once group_wait has been checked. */
        wall_ms starts_at; /* The earliest start of its alerts. */
        wall_ms notified_at[SIDES];
    } creation;
    uint64_t example; /* An alert that production has notified. */
    wall_ms entry_at; /* An entry of production whose life has yet to be checked. */
    int64_t entry_life_ms;
};

/* A route of an alert, and the group to which it leads. */
struct routed_group {
    const struct route *route;
    struct compared_group *group;
};

struct tracked_alert {
    struct buf labels, receivers; /* As text, for findings. */
    uint64_t sampled_step;
    wall_ms starts_at, sampled_at;
    bool was_firing, is_builtin;

    /* The latest step at which production had notified the alert in a group that the shadow does
     * not use for it, by whether rule 4 had decided that. */
    uint64_t misrouted_step, maybe_misrouted_step;

    /* These are valid only if the latest step has sampled the alert. */
    struct routed_group *destinations;
    size_t destinations_count;
};

struct shadow_compare {
    struct shadow_compare_options options;
    struct map64 groups;                         /* By a hash of the receiver and the group key. */
    struct map64 alerts;                         /* By labels_nflog_hash(). */
    struct int_map64 wait_leads, interval_leads; /* For timers.c, by route_hash. */
    size_t unsampled_count; /* The incidents that are known only from log entries. */

    /* By integration_hash, the time of production's latest entry in any group. */
    struct int_map64 delivered_at;

    /* The hashes of the IDs of production's silences. The polls fill polled_silences, which
     * replaces production_silences at the next step if one of them has succeeded. */
    struct int_map64 production_silences, polled_silences;
    bool has_new_poll;

    struct route_tree *routes; /* Retained. NULL before the first step. */
    wall_ms reloaded_at;
    uint64_t step; /* The number of the current step, from 1. */
    wall_ms now, previous_step_at;

    wall_ms first_poll_at, polled_at;
    wall_ms observed_since; /* The end of the latest gap. */
    wall_ms polling_since;  /* The first poll, or the latest that followed an interruption. */
    wall_ms members_changed_at;
    struct buf poll_error;
    size_t members_count; /* The largest number so far. */
    uint64_t members_hash;
};

/* ---- compare.c ---- */

/* Return the tolerance and a group's window, which internals/shadow.md defines. */
int64_t shadow_tolerance_ms(const struct shadow_compare *compare);
int64_t shadow_window_ms(const struct shadow_compare *compare, const struct compared_group *group);

/* Return the record, which is created if necessary and belongs to the comparison. */
struct compared_group *shadow_group_of(struct shadow_compare *compare, struct str receiver,
                                       struct str key);
struct incident *shadow_incident_of(struct compared_group *group, uint64_t hash);

/* Adds the names of the group, the integration and the alert to a finding, and reports it. log is
 * NULL if the finding applies to the whole receiver. */
void shadow_emit_finding(const struct shadow_compare *compare, const struct compared_group *group,
                         const struct integration_log *log, uint64_t hash,
                         struct shadow_finding finding);

/* ---- sample.c ---- */

/* Sets incident.sample for every alert of the view in each of its groups. */
void shadow_sample_alerts(struct shadow_compare *compare, const struct dispatch_view *view,
                          const struct silence_view *silences);

/* ---- incidents.c ---- */

/* Consumes the input of an incident, applies the rules, and adds the incident to *progress if it is
 * undecided. Returns false if its record is no longer needed. */
bool shadow_incident_step(const struct shadow_compare *compare, const struct compared_group *group,
                          struct incident *incident, struct shadow_progress *progress);

/* Counts an incident that is undecided as not fully observed. */
void shadow_incident_abandon(const struct shadow_compare *compare,
                             const struct compared_group *group, struct incident *incident);

/* ---- timers.c ---- */

/* Records that an alert of the group, which began at starts_at, fired or was reported at
 * active_at. */
void shadow_timers_add_alert(const struct shadow_compare *compare, struct compared_group *group,
                             wall_ms starts_at, wall_ms active_at);

/* Examines a new entry, before it replaces the latest one of its side in log. */
void shadow_timers_add_entry(struct shadow_compare *compare, struct compared_group *group,
                             struct integration_log *log, enum shadow_side side,
                             const struct nflog_entry *entry);

/* Reports the differences in the group's timers that are now certain. Returns false if the group
 * has been inactive for so long that its next alert would create it again. */
bool shadow_timers_step(struct shadow_compare *compare, struct compared_group *group);

#endif
