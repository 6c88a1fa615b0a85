/* Decides which samples a replica copies from which peer, and who waits for that. The design is in
 * docs/developers/internals/sample-copy.md.
 *
 * The functions do no I/O, and a plan belongs to one thread. Times are Unix milliseconds, and both
 * ends of a period are inclusive. */
#ifndef TOCSIN_LONGTERM_COPY_PLAN_H
#define TOCSIN_LONGTERM_COPY_PLAN_H

#include "base/buf.h"
#include "base/clock.h"
#include "tsdb/block/tombstones.h"

/* The most periods that are read or written. Only the newest are kept. */
#define COPY_PERIODS_MAX 256

/* Scrapes and evaluations that began within this time may not have been committed. */
#define COPY_COMMIT_MS 3000

/* Adds the periods of a text with lines of the form "FROM TO". Other lines are ignored. */
void copy_periods_decode(struct str text, struct intervals *periods);

/* Appends such a text. */
void copy_periods_encode(struct buf *out, const struct intervals *periods);

/* What a server reports about itself. */
struct copy_state {
    uint64_t shard;   /* A hash of --cluster.shard and the external labels that replicas share. */
    uint64_t replica; /* A hash of all external labels. */
    wall_ms now;
    wall_ms oldest;           /* Its oldest sample, or INT64_MAX if it has none. */
    struct intervals missing; /* The owner of the struct frees it. */
    bool is_waiting;          /* Its rules wait for a period that a peer has. */
};

enum copy_peer_kind {
    COPY_PEER_UNKNOWN, /* It has never responded. */
    COPY_PEER_REPLICA,
    COPY_PEER_OTHER, /* It has other targets, or its version cannot serve a copy. */
};

struct copy_peer {
    struct buf host;
    enum copy_peer_kind kind;
    struct copy_state state; /* From the last response of a replica. */
    bool is_reachable;       /* It is a member of the cluster, and responded to the last probe. */
    mono_ms listed_at;       /* When it was last a member. */
    mono_ms probe_at;
    struct intervals copied; /* The windows that it has supplied, completely or not. */
    struct intervals failed; /* The windows that are not requested again until the next retry. */
};

struct copy_plan {
    struct intervals missing;

    /* This part of `missing` is copied in one piece when it has passed. It is empty if mint is
     * greater than maxt. */
    struct interval deferred;
    wall_ms started_at;
    int64_t recent_window_ms, old_window_ms;
    struct copy_peer *peers;
    size_t peers_count, peers_capacity;
};

/* Frees the periods and the peers. */
void copy_plan_deinit(struct copy_plan *plan);

/* Sets the hosts of the members that may be replicas. A replica that has left is remembered for 15
 * minutes, so that the loss of its samples is reported. This invalidates pointers to peers. */
void copy_plan_set_members(struct copy_plan *plan, mono_ms now, struct str_list hosts);

/* Forgets the missing periods before a time, for example the limit of retention. */
void copy_plan_forget_before(struct copy_plan *plan, wall_ms time);

/* Returns the peer from which to copy next and sets *window, or returns NULL. */
struct copy_peer *copy_plan_next(const struct copy_plan *plan, struct interval *window);

/* Records that a window has been copied. peer->state must be the one that came with it. */
void copy_plan_copied(struct copy_plan *plan, struct copy_peer *peer, struct interval window);

struct copy_outlook {
    struct intervals remaining; /* What a peer has, or may have. The caller frees it. */
    bool rules_should_wait;     /* A peer that is not waiting itself can supply some of that. */
    bool has_complete_source;   /* A reachable peer does not lack all of it too. */
    bool is_stuck;              /* Some of it is only on unreachable or failing peers. */
};

/* Returns what is left to copy. */
struct copy_outlook copy_plan_outlook(const struct copy_plan *plan);

#endif
