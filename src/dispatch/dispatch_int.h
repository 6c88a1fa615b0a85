/* Internal structures of the dispatcher, shared by its source files.
 * They belong to the alert thread unless noted otherwise. */
#ifndef TOCSIN_DISPATCH_DISPATCH_INT_H
#define TOCSIN_DISPATCH_DISPATCH_INT_H

#include "base/heap.h"
#include "base/map.h"
#include "base/refcount.h"
#include "dispatch/dispatch.h"
#include "dispatch/members.h"
#include "notify/announce/announcer.h"

/* Calls a function of the struct dispatch_observer, if there is one. */
#define OBSERVE(dispatcher, callback, ...)                                                         \
    do {                                                                                           \
        const struct dispatch_observer *observer = &(dispatcher)->options.observer;                \
        if (observer->callback)                                                                    \
            observer->callback(observer->arg, __VA_ARGS__);                                        \
    } while (0)

/* The immutable part of a group, in one reference-counted allocation that views share. */
struct group_identity {
    struct refcount refs;
    struct labels labels;
    struct str key;
};

/* Which Alertmanager would have a group, in ascending order. One that does not would create it at
 * the next report, and flush it after group_wait. */
enum group_presence { GROUP_NOWHERE, GROUP_ON_PEER, GROUP_HERE };

/* See group.c for the diagram. */
enum group_state {
    GROUP_WAITING,      /* Its timer is armed. */
    GROUP_DUE,          /* Its timer has fired. */
    GROUP_QUEUED,       /* It is due and in a struct due_queue. */
    GROUP_FLUSHING,     /* A flush is in progress, and the timer is armed for the next. */
    GROUP_FLUSHING_DUE, /* The timer has fired during a flush. */
    GROUP_RETIRED,      /* It belongs to a previous configuration. */
    GROUP_STATES
};

/* An aggregation group. */
struct group {
    struct timer_entry timer; /* Fires at the next flush. */
    const struct route *route;
    fingerprint fp;  /* Fingerprint of the group labels. */
    uint64_t id;     /* dispatch_group_id(); stable across restarts and reloads. */
    uint64_t log_id; /* dispatch_log_id(); sibling routes can share it. */
    struct group_identity *identity;
    struct members members;
    int64_t members_bytes;      /* The memory for rendering them. */
    struct heap_entry by_size;  /* See struct group_memory. */
    size_t index;               /* Index in dispatch.groups. */
    struct notify_flush *flush; /* The flush in progress, or NULL. */
    enum group_state state;
    bool flushed;     /* It has been flushed at least once. */
    bool is_rerouted; /* Stored alerts have joined it under a configuration that is new to them. */

    /* The last flush failed. It is retried at once after a restart, which may have fixed the cause.
     */
    bool failed;

    enum group_presence presence;
    bool fired_since_flush; /* An alert has started firing since the last flush began. */

    /* If set, the next flush is the first after a restart, and the timer then returns to the
     * schedule of regular_tick (G5 in group.c). */
    bool is_out_of_turn;
    mono_ms regular_tick;
    wall_ms checked_at, checked_before; /* The starts of the last two flushes, or 0. */
    wall_ms needed_at; /* Since when the last flush has had something to send, or 0. */
    mono_ms tick;      /* Scheduled time of the timer that has fired. */
    struct group *next_due;
    struct str *muted_by; /* Names of time intervals, in one allocation; NULL if not muted. */
    size_t muted_by_count;
    void *observed; /* Belongs to the observer. */

    /* For the group of a derived route; see derived.c. */
    wall_ms failing_since; /* Since when delivery to the primary is overdue, or 0. */
    bool
        is_off_duty; /* It is a member or one of its steps, which was off duty at the last flush. */
    wall_ms duty_since;  /* Otherwise, since when that member was on duty then, or 0. */
    bool was_dormant;    /* See dispatch_derived_is_dormant(). That was so at the last flush. */
    mono_ms batch_until; /* Alerts that reach their step before this time wait for it. */

    /* The primary's latest failure. A reload or restart forgets it until the next attempt. */
    struct notification_failure primary_failure;
};

/* Caches the routes of an alert and its group at each route, or NULL where it is in none. The
 * alert's slot points to the entry. Entries are stored in slot order because views scan all of
 * them. */
struct route_cache_entry {
    const struct route_set *set;
    union {
        struct group *one; /* Used if set->n_all <= 1. */
        struct group **many;
    } u;
    uint32_t bytes;       /* What the alert adds to the members_bytes of its groups. */
    uint32_t charged;     /* Its charge when `bytes` was computed. */
    uint32_t stamp;       /* The entry is stale unless this equals dispatch.stamp. */
    uint32_t groups : 31; /* Number of groups that are not NULL. */
    uint32_t is_many : 1;
};
#define ROUTE_CACHE_CHUNK 1024

/* The due groups of one route, either those before their first flush or the others. Queues that are
 * not empty take turns, so a route with thousands of due groups does not delay another route. */
struct due_queue {
    struct group *first, *last;
    struct due_queue *next;
};

/* The routes of one slot, matched in advance. They apply while the slot has this fingerprint. */
struct matched_routes {
    fingerprint fp;
    const struct route_set *set; /* NULL if the slot was not in use. */
};

/* A configuration whose routes are being matched while the previous one is still active. */
struct next_config {
    struct dispatch_config config;
    struct router *router;          /* NULL if there is no such configuration. */
    struct matched_routes *matched; /* Indexed by slot. It is kept until the groups are rebuilt. */
    uint32_t matched_count, cursor;
};

enum phase {
    PHASE_IDLE,    /* There is no configuration yet. */
    PHASE_LOADING, /* Stored alerts are being routed incrementally; nothing is flushed. */
    PHASE_RUNNING,
    PHASE_STOPPED,
};

enum { OLD_INHIBITORS_MAX = 4 };

/* What the groups contribute to the memory budget of alerts. */
struct group_memory {
    size_t bytes;                  /* The estimated peak, without the members. */
    struct heap by_size;           /* The groups with integrations. The key is -members_bytes. */
    struct alert_reserve previous; /* It applies until the groups are rebuilt. */
};

/* Queues that are not empty, in the order of their turns. */
struct due_turns {
    struct due_queue *first, *last;
};

/* The groups that wait for their flush to start. First and later flushes alternate, so a new group
 * waits for one later flush, and a flood of new groups leaves every other turn to the old ones. */
struct due_groups {
    struct due_queue *queues; /* Two per route. */
    struct due_turns first_flushes, later_flushes;
    bool later_flush_is_next;
};

/* The state of departed.c. */
struct departures {
    struct map64 by_log;            /* Maps a log ID to its struct departure. */
    struct int_map64 groups_by_log; /* Maps one to the number of groups that have it. */
    struct timer_heap timers;

    /* The search of the log that follows each configuration. */
    bool is_searching;
    uint32_t alert_cursor;
    size_t entry_cursor;
    struct int_map64 fingerprints; /* By labels_nflog_hash(). */
    struct map receivers;          /* By name. */
};

/* A shift of a rotation. It is valid while the overrides have this version. */
struct known_shift {
    uint64_t overrides_version;
    struct str member, next_member;
    wall_ms from, until, on_duty_since;
};

/* The state of view.c. */
struct dispatch_views {
    struct dispatch_view *latest; /* Retained, or NULL. */
    uint64_t built_count;
};

struct dispatch {
    struct dispatch_options options;
    struct alert_store *alerts;
    struct silence_store *silences;
    struct silencer *silencer;
    struct nflog *log;
    struct notifier *notifier;
    struct announcer *announcer;
    struct alert_store *announced; /* See announcer_new(). */

    /* The configuration and the state that is derived from it. */
    struct dispatch_config config;
    bool reloaded_only_metrics; /* A combined server's last reload left the delivery unchanged. */
    struct inhibitor *inhibitor;
    struct router *router;
    struct map64 *by_route; /* Per route, maps the fingerprint of group labels to the group. */
    uint32_t stamp;

    /* Chunks of ROUTE_CACHE_CHUNK entries, indexed by slot. */
    struct route_cache_entry **route_cache;
    size_t route_cache_chunks;

    /* Inhibitors of previous configurations, which are freed incrementally. */
    struct inhibitor *old_inhibitors[OLD_INHIBITORS_MAX];
    size_t old_inhibitors_count;

    enum phase phase;
    struct next_config next;
    uint32_t load_cursor;

    /* At most this many alerts, none of them below unrouted_cursor, still have to be routed. */
    size_t unrouted_count;
    uint32_t unrouted_cursor;
    struct group **groups;
    size_t groups_count, groups_capacity;

    struct group_memory memory;
    uint64_t rank_steps;    /* The cost of ranking the alerts of the current event. */
    struct group **retired; /* Groups of previous configurations, freed incrementally. */
    size_t retired_count;
    struct map64 detached_flushes; /* By group ID; see D6 in dispatch.c. */
    struct timer_heap timers;
    struct due_groups due;
    struct departures departures;
    struct map64 shifts; /* Maps the address of a rotation to its allocated current shift. */

    bool settled;
    bool has_peers;
    bool held;                    /* See DISPATCH_HOLD. */
    mono_ms start_at;             /* End of the start delay. */
    struct map64 timers_restored; /* Group ID to struct restored_timer. */
    struct buf timer_records;     /* See dispatch_timer_records(). */
    uint64_t version;             /* Incremented when groups, members or muting intervals change. */
    struct dispatch_views views;

    struct arena scratch;
    struct buf text;
    mono_ms now; /* Time of the current step. */
    struct wire_time wall;
    struct dispatch_stats stats;
    struct inhibit_stats inhibit_stats;
};

/* The timer that a group had before a restart or reload. */
struct restored_timer {
    struct wire_time due;
    bool flushed;
    bool reload;     /* The timer comes from a reload in this process. */
    uint64_t config; /* Otherwise, the hash of the configuration it was saved with. */
    wall_ms failing_since;
};

/* ---- rank.c ---- */

/* Ranks a new alert while memory is short. The argument is the dispatcher. */
alert_rank_fn dispatch_rank_alert;

/* ---- group.c ---- */

/* Changes the state of a group. No other function does. */
void dispatch_group_set_state(struct group *group, enum group_state state);

/* Returns true if the timer has fired for a flush that has not started yet. */
bool dispatch_group_is_due(const struct group *group);

/* Takes the flush in progress away from a group, and returns it. */
struct notify_flush *dispatch_group_take_flush(struct group *group);

/* Adds an alert to its group at each matching route where it is not a member yet, creating groups
 * as needed. `origin` and `change` describe the update that caused this. An alert that was stored
 * earlier is routed as ALERT_FROM_DISK and ALERT_RESENT. */
void dispatch_group_route(struct dispatch *dispatcher, struct alert_slot *slot,
                          enum alert_origin origin, enum alert_change change);

/* The progress callback of every flush, whose argument is the dispatcher and whose owner is the
 * group. */
notify_progress_fn dispatch_group_progress;

/* Marks the group as due for the flush scheduled at `tick`, and queues it unless a flush is in
 * progress. */
void dispatch_group_make_due(struct dispatch *dispatcher, struct group *group, mono_ms tick);

/* Brings the next flush of the group forward to `at`, unless it is earlier already. */
void dispatch_group_flush_by(struct dispatch *dispatcher, struct group *group, mono_ms at);

/* Applies a finding of a flush of the group to an alert. Returns true if that changed anything. */
bool dispatch_group_report(struct dispatch *dispatcher, const struct group *group,
                           struct alert_slot *slot, struct alert_event event);

/* If time intervals mute the last flush of a group, returns an unmuted group of `member` that has
 * the same log entries, or escalation steps with the same state. Otherwise returns nullptr. */
enum group_duty { DUTY_LOG, DUTY_STEPS };
struct group *dispatch_group_reliever(const struct dispatch *dispatcher, const struct group *group,
                                      const struct alert_slot *member, enum group_duty duty);

/* Journals the timer of the group. */
void dispatch_group_save(struct dispatch *dispatcher, const struct group *group);

/* Returns the group with these labels at the route, or NULL. route may belong to an older tree. */
struct group *dispatch_group_find(const struct dispatch *dispatcher, const struct route *route,
                                  fingerprint labels);

/* Dequeues the next due group, or returns NULL. The caller must then start its flush. */
struct group *dispatch_group_pop_due(struct dispatch *dispatcher);
void dispatch_group_start_flush(struct dispatch *dispatcher, struct group *group);

/* Return a member and the group as a flush gets them, without what derived.c adds. */
struct notify_alert dispatch_group_describe_member(const struct dispatch *dispatcher,
                                                   const struct group *group,
                                                   struct alert_slot *slot, struct wire_time now);
struct notify_flush_spec dispatch_group_spec(struct dispatch *dispatcher, struct group *group);

/* Applies the outcome of the flush. Frees the group if no alert remains in it. */
void dispatch_group_flush_done(struct dispatch *dispatcher, struct group *group,
                               struct notify_flush *flush);

/* Frees a group of a previous configuration, to which only stale cache entries still point. Its
 * timer is saved for the group that may replace it. */
void dispatch_group_free_retired(struct dispatch *dispatcher, struct group *group);

/* Returns a group ID that is the same in every process, so that it can be stored in files. */
uint64_t dispatch_group_id(struct str route_id, fingerprint labels);

/* Clears the route cache entry of the slot, if it has one. */
void dispatch_route_cache_clear(struct alert_slot *slot);

/* Returns the group at each route of the entry's set, or NULL where the alert is in none. */
struct group **dispatch_route_cache_groups(struct route_cache_entry *cached);

/* Returns an ID for the log entries of a group. */
uint64_t dispatch_log_id(struct str group_key, struct str receiver);

/* Returns a copy with one reference. */
struct group_identity *dispatch_group_identity_new(struct labels labels, struct str key);

/* Drops a reference, on any thread. */
void dispatch_group_identity_release(struct group_identity *identity);

/* Returns the route cache entry of the slot, or NULL if it has none or a stale one. */
struct route_cache_entry *dispatch_route_cache_get(const struct dispatch *dispatcher,
                                                   const struct alert_slot *slot);

/* ---- derived.c ---- */

/* Schedules the flush for a member of a derived group that has been updated, or added if is_new is
 * set. */
void dispatch_derived_alert_updated(struct dispatch *dispatcher, struct group *group,
                                    struct alert_slot *slot, bool is_new);

/* Schedules the following flush of a derived group whose flush is starting. */
void dispatch_derived_flush_started(struct dispatch *dispatcher, struct group *group,
                                    struct notify_alert *alerts, size_t n);

/* Adds to the spec of a derived group's flush what only such a group has. */
void dispatch_derived_complete_spec(const struct dispatch *dispatcher, const struct group *group,
                                    struct notify_flush_spec *spec);

/* Makes the steps of a firing alert start again, if its acknowledgement has ended after the
 * last. */
void dispatch_derived_rewind_steps(struct dispatch *dispatcher, const struct group *group,
                                   struct alert_slot *slot);

/* Flushes the groups of the routes that are derived from that of a group. */
void dispatch_derived_flush_now(struct dispatch *dispatcher, const struct group *group);

/* Applies the outcome of any group's flush to its own timer and to its fallback. */
void dispatch_derived_flush_done(struct dispatch *dispatcher, struct group *group,
                                 const struct notify_flush *flush);

/* Whether the receiver of a group is on duty. Only a member and its steps can be off. */
struct duty {
    bool is_off;
    bool is_next;         /* It is off, and has the next shift. */
    wall_ms since, until; /* From when it has been on duty, and when the shift ends, or 0. */
};
struct duty dispatch_derived_duty_at(const struct dispatch *dispatcher, const struct group *group,
                                     wall_ms at);

/* Returns true if the route belongs to a member that is off duty until after the next flush. Alerts
 * do not join its groups, and stay there only while they are open. */
bool dispatch_derived_is_dormant(struct dispatch *dispatcher, const struct route *route);

/* Returns what a group has been sent, including the members of its rotation. It is valid until
 * dispatch.scratch is reset. */
struct notify_known dispatch_derived_read_known(struct dispatch *dispatcher,
                                                const struct group *group);

/* Returns true if a derived group that is on duty notifies an alert at a time. */
bool dispatch_derived_selects_at(const struct dispatch *dispatcher, const struct group *group,
                                 const struct alert_slot *slot, struct wire_time at);

/* Returns when a derived group is flushed because an alert becomes due, or 0. */
wall_ms dispatch_derived_flush_due(const struct dispatch *dispatcher, const struct group *group,
                                   const struct alert_slot *slot);

/* Discounts the notifications from an earlier run of the steps, and from an earlier shift. */
void dispatch_derived_reopen(const struct dispatch *dispatcher, const struct group *group,
                             struct duty duty, struct notify_alert *alert);

/* Discounts the notifications of a firing alert whose steps an unmuted flush at a later time would
 * start again or resume. */
void dispatch_derived_foresee_steps(const struct dispatch *dispatcher, const struct group *group,
                                    struct wire_time at, struct notify_alert *alert);

/* The callbacks of a flush, whose argument is the dispatcher and whose owner is the group. */
notify_select_fn dispatch_derived_select;
notify_progress_fn dispatch_derived_progress;

/* ---- departed.c ---- */

/* Forgets all departed alerts and groups, and abandons the flushes that no group owns. */
void dispatch_departed_reset(struct dispatch *dispatcher, struct notify_out *out);

/* Does one slice of the search, and starts some of the flushes that are due. */
void dispatch_departed_step(struct dispatch *dispatcher);

/* Appends the alerts that have departed from a group to the n in *alerts, which comes from
 * mem_alloc(), and returns their number. */
size_t dispatch_departed_append(struct dispatch *dispatcher, uint64_t log_id,
                                struct notify_alert **alerts, size_t n);

/* Notes that an alert has joined a group, from which it may have departed before. */
void dispatch_departed_return(struct dispatch *dispatcher, const struct group *group,
                              struct alert_slot *slot);

/* Releases the departed alerts of a finished flush that are no longer open. `group` is NULL if the
 * flush has no others. */
void dispatch_departed_flush_done(struct dispatch *dispatcher, const struct group *group,
                                  const struct notify_flush *flush);

/* ---- view.c ---- */

/* Releases the latest view if the alerts, silences or groups have changed since it was built. */
void dispatch_view_drop_outdated(struct dispatch *dispatcher);

#endif
