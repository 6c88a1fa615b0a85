/* The state of the comparison. compare.c records it, judge.c and timers.c derive verdicts from
 * it, and incidents.c counts the incidents. */
#ifndef TOCSIN_SHADOW_COMPARE_INT_H
#define TOCSIN_SHADOW_COMPARE_INT_H

#include "base/map.h"
#include "shadow/compare.h"

/* An event can take one poll to be fetched, one to be sampled, and a poll may be late. */
enum { LAG_POLLS = 3 };

/* One log entry of one side. */
struct logged {
    struct logged *previous; /* The next older entry of the same side and timeline, or NULL. */
    wall_ms at, expires_at;
    struct shadow_route route;
    bool is_initial; /* It is from before the first poll. */
    bool is_pending;
    size_t firing_count, resolved_count;
    uint64_t hashes[]; /* The firing and then the resolved alerts. Each part is sorted. */
};

/* The entries for one group and integration. */
struct timeline {
    struct buf key;
    struct buf group_key, receiver, integration;
    uint64_t group; /* A hash of the receiver and the group key. */
    struct logged *latest[SIDES];
};

/* A state that lasts until the next change. Before its first change, an alert has the state 0. */
struct state_change {
    wall_ms at;
    unsigned state;
};

struct tracked_alert {
    wall_ms began_at, updated_at, sampled_at;
    wall_ms first_began_at; /* The earliest began_at of any sample. */
    wall_ms postponed_at;   /* The last sample that had was_postponed, or 0. */
    wall_ms active_at;      /* The last sample that found it firing, stale or newly started. */
    bool is_builtin;
    struct buf labels, destinations;
    uint64_t *groups; /* The timeline.group hash of each of its destinations. */
    size_t groups_count, groups_capacity;
    struct state_change *changes; /* Oldest first, and never empty. */
    size_t changes_count, changes_capacity;
};

struct period {
    wall_ms from, to; /* Both are included. */
};

struct period_list {
    struct period *v; /* Oldest first. */
    size_t n, capacity;
};

/* A period in which a group of the shadow had firing alerts, whether muted or not. */
struct activity {
    struct activity *previous; /* The group's previous period, or NULL. */
    wall_ms began_at;          /* The start of its first alert, according to the sender. */
    struct period sampled;
    wall_ms reported_at; /* The last report of a resolved alert before the next activity, or 0. */
};

struct shadow_compare {
    struct shadow_compare_options options;
    struct map timelines;    /* By the key of the notification log. */
    struct map64 alerts;     /* By hash. */
    struct map64 paged;      /* The state of incidents.c, by receiver and alert. */
    struct map64 activities; /* Maps timeline.group to the latest struct activity. */
    wall_ms stepped_at;
    size_t logged_bytes;
    int64_t flush_ms_max; /* The largest flush_ms of any entry so far. */

    wall_ms first_poll_at, polled_at; /* 0 before the first successful poll. */
    struct buf poll_error;
    size_t members_count; /* The largest number so far. */
    uint64_t members_hash;
    struct period_list gaps;
    struct period_list restarts; /* A member of production may have lacked alerts. */
};

/* The strings are static or belong to the arena that was passed to shadow_judge(). */
struct judgement {
    enum shadow_verdict verdict;
    const char *reason;
    const struct tracked_alert *alert; /* May be NULL. */
};

/* Returns true if two entries list the same alerts. */
bool shadow_same_alerts(const struct logged *a, const struct logged *b);

/* Returns true if the entry, which may be NULL, lists the alert as firing. */
bool shadow_lists_firing(const struct logged *entry, uint64_t hash);

/* Returns true if a period of the list overlaps with `period`. */
bool shadow_periods_overlap(const struct period_list *list, struct period period);

/* Returns the verdict on an entry of `side` that has no equal on the other side. */
struct judgement shadow_judge(const struct shadow_compare *compare, const struct timeline *timeline,
                              enum shadow_side side, const struct logged *entry,
                              struct arena *arena);

enum timer_evidence {
    TIMERS_BETWEEN_FLUSHES,  /* The other side may have had no flush while the alert waited. */
    TIMERS_FLUSH_NEAR_END,   /* Its flush was due within the sampling delay of the wait's end. */
    TIMERS_FLUSH_WAS_DUE,    /* With the shadow's settings, the other side had to flush. */
    TIMERS_SHORTER_WAIT,     /* Production notified before the shadow's group_wait had passed. */
    TIMERS_EARLY_FLUSH,      /* Production notified that early, but its group may be older. */
    TIMERS_FREQUENT_FLUSHES, /* Production flushed twice within the shadow's group_interval. */
    TIMERS_UNKNOWN,
};

/* Checks whether the group timers explain why `side` notified of an alert in `entry` and the other
 * side did not. `waiting` is the period in which the alert was firing and not muted, without a
 * notification from the other side. */
enum timer_evidence shadow_check_timers(const struct shadow_compare *compare,
                                        const struct timeline *timeline, enum shadow_side side,
                                        const struct logged *entry, struct period waiting);

/* Notes which alerts the latest entry of a side adds and removes, and reports an incident of which
 * both sides have now notified. */
void shadow_incidents_add_entry(struct shadow_compare *compare, struct str receiver,
                                enum shadow_side side, const struct logged *entry);

/* Reports the incidents of which only one side has notified, if their window ended by
 * known_until. */
void shadow_incidents_count(const struct shadow_compare *compare, wall_ms known_until);

/* Forgets the incidents that began before the horizon and are over. */
void shadow_incidents_age(struct shadow_compare *compare, wall_ms horizon);

#endif
