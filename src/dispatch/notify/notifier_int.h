/* The engine's own structs: a flush, its runs (one per integration), the notifier. Shared by notifier.c (queues, events,
 * life cycle), stages.c (what a stage does) and metrics.c. */
#ifndef TOCSIN_DISPATCH_NOTIFY_NOTIFIER_INT_H
#define TOCSIN_DISPATCH_NOTIFY_NOTIFIER_INT_H

#include "base/heap.h"
#include "base/map.h"
#include "dispatch/notify/pipeline.h"

enum stage_result {
    STAGE_PASS, /* on to the next stage */
    STAGE_END,  /* nothing is left to say: a success */
    STAGE_WAIT, /* for a timer, an answer or an event: it has been arranged */
    STAGE_MORE, /* the slice is used up: again at the next step */
};

/* A place in a queue of things that can go on. */
struct work {
    struct work *next;
    bool queued;
};
struct work_queue {
    struct work *first, *last;
};

/* What is to be said, as hashes: in flush order for the log, sorted for the decision. */
struct hash_lists {
    uint64_t *log_firing, *log_resolved, *firing, *resolved, *held;
    size_t log_firing_count, resolved_count, firing_count, held_count;
    struct wire_time taken; /* when the alerts were looked at */
};

#define OVERDUE_ALONE_MS 15000 /* upstream's peer timeout, where there are no peers */
#define TURNS_MAX                                                                                  \
    8 /* that are waited for: a stranger can answer for hundreds of members, each with a turn before ours */

struct run {
    struct work work;
    struct timer_entry timer;
    struct notify_flush *flush;
    const struct notify_integration *integration;
    struct str key; /* of the log entry */
    uint64_t claim; /* claim_key(key) */
    uint64_t way;   /* the same without the group: of the integration, over reloads */
    struct run *same, **same_prev; /* runs with this claim key */
    size_t stage;                  /* in the table */
    bool begun;                    /* the wait stage has been entered */
    bool undecided;   /* a peer's entry came under its key since it was decided, or it never was */
    bool look;        /* what was seen of the alerts is old: to be looked at again */
    size_t left;      /* the flush's, when it looked last */
    mono_ms muted_at; /* when it asked for silences last */
    size_t place;     /* own position when it began, as upstream counts it */
    uint32_t serial;  /* of the question to the other replicas that is open; 0: none */
    uint32_t last_serial;     /* of the last one */
    bool due;                 /* asked because its own time is near */
    mono_ms asked_at, ask_at; /* first, again */
    int64_t ask_gap_ms;
    mono_ms go_until;      /* it may try, nobody else is at it */
    mono_ms busy_until;    /* somebody else is */
    mono_ms offered_until; /* the lender has offered its turn to others first; 0: it has not */
    mono_ms sent_at;       /* the attempt in flight, or when it last stood in line */
    bool overdue;          /* the same */
    bool called_off;       /* the same: somebody else has said it meanwhile, or will */
    bool cancelled;        /* and it is not waited for, even if its request has left */
    bool given_up;         /* the same: cancelled for a new one at its own time */
    bool slept;            /* the same: this process was stopped meanwhile */
    bool counted;          /* passed dedup once: alertmanager_notifications_total */
    bool over, ok;
    mono_ms begun_at;
    uint64_t attempt;      /* in flight; 0: none */
    uint32_t attempts;     /* made */
    uint32_t tries;        /* attempts, and those that were spared */
    bool admitted;         /* no outage stands against the next attempt */
    bool woken;            /* the next attempt is made before its back-off is over */
    struct outage *outage; /* in whose list it waits; NULL: none */
    struct run *outage_prev, *outage_next;
    mono_ms attempt_at, next_at;
    struct wire_time attempt_wall; /* attempt_at */
    double backoff_ms;
    enum send_reason reason; /* of last_error */
    struct buf last_error;   /* of the last attempt that failed in time; empty: none */
    enum notify_reason why;
    const struct hash_lists *hashes;
    struct wire_time
        looked_for; /* timestamp of the entry for which the alerts were looked at again */
    const uint8_t *
        states; /* enum alert_state of each of the flush's alerts, if looked at again; NULL: as they were */
    struct notification *n;
    struct wire_time n_entry;       /* timestamp of the entry that n was made for */
    size_t built;                   /* how many of the flush's alerts have been looked at for n */
    const struct nflog_value *data; /* what the attempt left for the entry: in the flush's arena */
    size_t data_count;
};

struct notify_flush {
    struct work work;
    struct timer_entry timer; /* its deadline */
    struct notifier *nt;
    struct notify_flush *next, *prev; /* all flushes */
    struct notify_flush *next_done;
    void *owner;
    bool begun, abandoned, over, ok;
    struct notify_receivers *receivers;
    const struct notify_receiver *receiver;
    struct arena arena;
    struct str group_key;
    struct labels group_labels, route_labels;
    const struct matchers *matchers;
    const struct notify_window *active, *mute;
    size_t active_count, mute_count;
    int64_t repeat_interval_ms;
    struct wire_time tick;
    mono_ms deadline;
    struct inhibitor *inhibitor;
    struct notify_alert *alerts;
    size_t alerts_count, left; /* left: not muted */
    size_t stage, cursor;
    struct str *muted_by;
    size_t muted_by_count, muted_by_capacity;
    bool time_ran;
    struct hash_lists hashes; /* of what is left */
    struct wire_time taken;   /* when the group was looked at */
    struct run *runs;
    size_t runs_count, runs_open;
    struct buf errors; /* of the runs, one a line */
};

struct notifier {
    struct notify_options options;
    struct alert_store *alerts;
    struct silencer *silencer;
    struct nflog *log;
    struct rng *rng;
    struct claims *claims;
    struct claim_members members; /* names are copies */
    size_t lender;                /* index of the first that takes part in claims */
    size_t place;                 /* own position as upstream counts it: who failed has none */
    bool lender_silent;           /* it did not answer the last question */
    bool alone;                   /* nobody else takes part in claims */
    bool settled, held;
    mono_ms back_until; /* the lender is new, or was paused: it asks, too, and lends nothing */
    struct work_queue flushes, runs;
    struct timer_heap run_timers, flush_timers,
        overdue_timers; /* overdue: of runs with an attempt in flight */
    struct notify_flush *all, *done, **done_last;
    struct map64 by_attempt; /* struct run */
    struct map64 by_claim;   /* first of the runs with this key */
    struct map64 outages;    /* struct outage by the address of its notify_integration */
    struct map64 ways;       /* struct way by run->way */
    uint64_t last_attempt;
    uint32_t last_serial;
    struct arena scratch; /* of one step of a flush or run */
    struct buf text;
    struct notify_stats stats;
};

/* What a stage is given. */
struct stage_call {
    struct notifier *nt;
    mono_ms now;
    struct wire_time wall;
    size_t *budget;
    struct notify_out *out;
};
struct stage {
    enum stage_result (*flush)(struct stage_call *c, struct notify_flush *f); /* once per flush */
    enum stage_result (*run)(struct stage_call *c, struct run *r); /* once per integration */
};
enum {
    AT_SETTLE,
    AT_INHIBIT,
    AT_TIME,
    AT_SILENCE,
    AT_HASH,
    AT_WAIT /* the first of a run */,
    AT_DEDUP,
    AT_SEND,
    AT_RECORD,
    STAGES
};
extern const struct stage notify_stages[STAGES];
/* A copy of a receiver's data, with its texts. */
const struct nflog_value *notify_data_copy(struct arena *a, const struct nflog_value *data,
                                           size_t n);

/* Has a peer said all that the attempt in flight says? */
bool notify_is_said(struct stage_call *c, struct run *r);
void notify_notice(struct notify_out *out, enum notify_notice_kind kind,
                   const struct notify_flush *f, const struct run *r, struct str err);
/* Ascending, duplicates stay. Linear in n: a group may have 100,000 alerts. scratch is used up to n words. */
void notify_sort_hashes(struct arena *scratch, uint64_t *v, size_t n);
/* Of what is logged under the key; WIRE_TIME_ZERO: nothing. */
static inline struct wire_time notify_entry_time(const struct notifier *nt, struct str key)
{
    struct wire_time t;
    return nflog_timestamp(nt->log, key, &t) ? t : WIRE_TIME_ZERO;
}

void notify_work_push(struct work_queue *q, struct work *w);
void notify_wake_twins(struct notifier *nt,
                       uint64_t claim); /* all runs under the key that are not in flight */

/* Turns (lease_protocol.c). When the run wants to act: to try, or to ask whether it may. */
int64_t notify_turns_ms(const struct notifier *nt,
                        size_t place); /* how long who stands there waits for those before it */
mono_ms notify_turn_planned(const struct run *r); /* its first attempt, by upstream's timetable */
mono_ms notify_turn_due(struct stage_call *c, struct run *r);
bool notify_turn_asks(const struct stage_call *c, const struct run *r); /* would it have to ask? */
/* When it may try, as far as is known: now, or when to call again. Asks. */
mono_ms notify_turn_ask(struct stage_call *c, struct run *r);
/* Will the others get the lender's turn first, since its way to the receiver hangs? Once in a flush. */
bool notify_turn_is_offered_first(const struct stage_call *c, const struct run *r);
void notify_turn_begin(struct stage_call *c, struct run *r);   /* an attempt begins */
void notify_turn_overdue(struct stage_call *c, struct run *r); /* its time is over */
void notify_turn_paused(struct notifier *nt, mono_ms now,
                        struct run *r); /* this process was stopped meanwhile */
void notify_turn_end(struct stage_call *c, struct run *r, const struct notify_result *res);
void notify_turn_spared(struct stage_call *c, struct run *r);
void notify_ways_end(struct notifier *nt);

/* Integrations that fail (circuit_breaker.c). May an attempt be made now? */
bool notify_outage_admits(struct notifier *nt, mono_ms now, const struct run *r);
void notify_outage_failed(struct notifier *nt, const struct run *r, enum send_reason reason,
                          struct str error);
void notify_outage_succeeded(struct notifier *nt, mono_ms now,
                             const struct run *r); /* wakes some of who waits */
void notify_outage_tell(const struct notifier *nt,
                        struct run *r); /* its last error becomes that of the integration */
void notify_outage_join(struct notifier *nt,
                        struct run *r);  /* it backs off, and would like to be woken */
void notify_outage_leave(struct run *r); /* fine if it is in no list */
void notify_outages_end(struct notifier *nt);
/* The attempt that is due counts as failed although it is not made, since the integration fails. */
void notify_spare(struct stage_call *c, struct run *r);

void notify_count_notification(struct notifier *nt, const struct run *r);
void notify_count_failed(struct notifier *nt, const struct run *r, enum send_reason reason);
void notify_count_attempt(struct notifier *nt, const struct run *r,
                          const struct notify_result *res);

#endif
