/* The inside of the mesh, shared by this folder's files.
 *
 *   gossip.c   life cycle, events, timers          members.c  membership state machine
 *   nodes.c    node table                           probe.c    failure detector
 *   ping.c     responses to pings, indirect pings   broadcast.c   gossip tick, sending at once, packets
 *   stream.c streams: push/pull, pings, user      outbox.c   messages by TCP, one member's after another
 *   admission.c new names that have to answer before they are members
 *
 * One step at a time is in progress; g->now and g->out belong to it. */
#ifndef TOCSIN_GOSSIP_GOSSIP_INT_H
#define TOCSIN_GOSSIP_GOSSIP_INT_H

#include "gossip/gossip.h"
#include "gossip/limits.h"
#include "gossip/message_int.h"
#include "gossip/packet_int.h"
#include "gossip/queue_int.h"

#include "base/arena.h"
#include "base/heap.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/rng.h"

#include <stdarg.h>
#include <stdio.h>

#define RETRANSMIT_MULT   4
#define GOSSIP_TO_DEAD_MS 30000
#define PUSH_PULL_SCALE   32 /* nodes, above which push/pulls become rarer */

struct gtimer {
    struct timer_entry entry;
    void (*fire)(struct gossip *g, struct gtimer *t);
};
static inline void gtimer_in(struct timer_heap *h, struct gtimer *t, mono_ms now, int64_t ms)
{
    timer_arm(h, &t->entry, mono_add(now, ms < 0 ? 0 : ms));
}

/* A ration: `most` at once, and one more each every_ms. *full_at is when all of it would be there again; zeroed, it is. */
static inline bool ration_take(mono_ms *full_at, mono_ms now, int64_t every_ms, size_t most)
{
    ASSERT(most > 0);
    mono_ms from = mono_before(*full_at, now) ? now : *full_at;
    if (from.ms - now.ms > every_ms * (int64_t)(most - 1))
        return false;
    *full_at = mono_add(from, every_ms);
    return true;
}

/* ---- nodes ------------------------------------------------------------------------------------------------------- */

/* A suspicion is as short as it can be once this many further nodes have reported it. */
#define SUSPICION_CONFIRMATIONS 2

/* The suspicion of a node. It began at node->changed. */
struct suspicion {
    struct gtimer timer; /* declares the node dead */
    struct node *node;
    int64_t shortest_ms;
    unsigned confirmations_wanted; /* 0 in a cluster that is too small to confirm */
    unsigned reporters_count;
    uint64_t reporters[1 + SUSPICION_CONFIRMATIONS]; /* hashes of their names */
};

/* A member that is said to have left, and then to live elsewhere, while its old address is asked (admission.c). */
struct move {
    struct gtimer timer;
    struct node *node;
    struct buf alive; /* the message that told of the new address */
    uint32_t seq;     /* of the last ping */
    unsigned pings;
};

struct blob;
struct outbox {
    struct blob **ring; /* GOSSIP_OUTBOX_MAX */
    size_t head, count;
    unsigned streams;
};

/* Few nodes have one of these at a time. */
struct node_extra {
    struct suspicion *suspicion;
    struct move *move;
    struct outbox outbox;
};

struct node {
    struct gossip_addr addr;
    uint8_t vsn[VSN_BYTES];
    uint8_t state; /* enum gossip_state */
    uint8_t name_bytes;
    bool tocsin;
    bool
        ended; /* refused a stream since it was heard of last: a process that is only paused would not */
    uint16_t meta_bytes;
    uint32_t incarnation;
    uint32_t at;     /* in g->nodes */
    char *meta;      /* owned, unless it is shared with g->self */
    mono_ms changed; /* when the state became what it is */
    struct node_extra *extra;
    char name[];
};
static inline struct str node_name(const struct node *n)
{
    return str_of(n->name, n->name_bytes);
}
static inline struct str node_meta(const struct node *n)
{
    return str_of(n->meta ? n->meta : "", n->meta_bytes);
}
static inline struct str node_ip(const struct node *n)
{
    return str_of((const char *)n->addr.ip, n->addr.ip_bytes);
}
static inline bool node_is_member(const struct node *n)
{
    return n->state == GOSSIP_ALIVE || n->state == GOSSIP_SUSPECT;
}

/* The versions of the membership protocol that introduced optional features. */
enum protocol_feature { PROTOCOL_TCP_PING = 3, PROTOCOL_NACK = 4, PROTOCOL_CRC = 5 };
static inline bool node_supports(const struct node *n, enum protocol_feature feature)
{
    return n->vsn[1] >= feature;
}

/* ---- probe ------------------------------------------------------------------------------------------------------- */

/* probe.c has the state diagram. */
enum probe_phase { PROBE_IDLE, PROBE_DIRECT, PROBE_INDIRECT, PROBE_TCP_ONLY, PROBE_PHASES };

struct probe {
    struct gtimer tick;
    bool tick_deferred; /* a tick fell due during the current probe */
    size_t cursor;      /* index in g->nodes of the next candidate */

    /* The current probe. */
    enum probe_phase phase;
    struct gtimer timer; /* ends the phase */
    struct node *node;   /* the target; NULL exactly in PROBE_IDLE */
    uint32_t seq;
    mono_ms started, deadline;
    int nacks_requested, nacks_received;
    bool send_failed; /* the socket rejected the direct ping */
    uint64_t stream;  /* of the TCP ping while it is open, otherwise 0 */
};

/* ---- strangers --------------------------------------------------------------------------------------------------- */

struct stranger {
    uint64_t name;    /* its hash */
    struct buf alive; /* the message that told of it; empty: a free place */
    uint32_t seq;     /* of the ping; 0: not asked yet */
    mono_ms asked;
};
struct strangers {
    struct stranger *waiting; /* GOSSIP_WAITING_MAX, a ring */
    struct map64 by_name;     /* who waits, by the hash of its name */
    struct map64 moves;       /* struct move, by the number of its ping */
    size_t next;
    struct gtimer timer;
    mono_ms words; /* the ration of names that are taken at their word */
};

/* ---- streams ------------------------------------------------------------------------------------------------------ */

enum stream_role { STREAM_ACCEPTED, STREAM_PUSH_PULL, STREAM_PING, STREAM_USER };
enum stream_phase {
    STREAM_DIALLING, /* ours: waiting for OPENED */
    STREAM_STATE,    /* waiting for the owner's state */
    STREAM_READING,  /* waiting for the other side's bytes */
};

struct stream {
    uint64_t id;
    enum stream_role role;
    enum stream_phase phase;
    struct gtimer timer;
    struct gtimer again; /* the reader has more to do */
    struct gossip_addr addr;
    struct stream_reader reader;
    bool join;               /* push/pull by GOSSIP_JOIN: tell tag how it went */
    bool own;                /* push/pull: tocsin's own keys go along */
    bool accepted_push_pull; /* counts in g->push_pulls */
    uint64_t tag;
    mono_ms start;
    struct blob *blob; /* STREAM_USER */
    struct node *node; /* STREAM_USER: whose outbox; NULL once reaped */
};

/* A message by TCP to several members: sealed once, counted. */
struct blob {
    unsigned refs;
    struct str key;   /* for the metrics */
    struct buf bytes; /* what is written on the stream */
};

/* ---- user messages that wait to be sent at once -------------------------------------------------------------------- */

#define BATCH_KEY                                                                                  \
    GOSSIP_OWN_PREFIX                                                                              \
    "batch" /* a Part whose data is a FullState of several, between tocsin nodes by TCP */

struct fresh {
    struct str key, data; /* behind the struct */
    bool bulk;            /* goes by TCP; set when it is sent */
};
struct fresh_list {
    struct fresh **items;
    size_t count, capacity, bytes;
};

/* ---- the mesh -------------------------------------------------------------------------------------------------------- */

struct gossip {
    struct gossip_config config; /* its texts are copies, in `texts` */
    struct arena texts;
    struct gossip_stats *stats;
    struct seal seal;
    struct rng rng;
    uint64_t hash_seed;

    mono_ms now;            /* of the step */
    struct gossip_out *out; /* of the step; NULL outside */
    struct timer_heap timers;

    struct node **nodes;
    size_t nodes_count, nodes_capacity, members_count;
    struct map by_name;
    struct node *self;
    uint32_t seq;
    unsigned health;
    unsigned gossip_nodes;

    struct queue membership, user;
    struct fresh_list fresh, own; /* upstream's keys, tocsin's own */
    struct gtimer flush_timer;
    mono_ms flushed_at;

    struct gtimer gossip_timer, push_pull_timer, prune_timer, leave_timer;
    mono_ms gossip_beat; /* one of the moments to gossip at; the others are whole intervals away */
    struct probe probe;
    struct map64 relays; /* by the number of our ping */
    struct strangers strangers;
    bool believing; /* the list in hand is taken whole: W4 */

    struct map64 streams; /* by id */
    uint64_t next_stream;
    size_t streams_accepted, push_pulls, user_streams, stream_bytes;
    size_t blob_bytes;

    bool started;
    bool state_warned;
    unsigned replies; /* to the packet in hand */
    unsigned logs;    /* lines of the step */
    bool sliced;      /* the step has read a slice of one stream: others wait for the next */
    struct gossip_addr packet_from;
    mono_ms stranger_replies, heals; /* rations */

    struct packet_scratch scratch;
    struct packet_parts parts;
    struct buf message, packet, body, sealed; /* scratch */
};

static inline struct buf *new_message(struct gossip *g)
{
    buf_reset(&g->message);
    return &g->message;
}

/* effects.c */
void out_begin(struct gossip *g,
               struct gossip_out *out); /* effects go there until g->out is NULL again */
struct gossip_effect *effect_add(struct gossip *g, enum gossip_effect_kind kind);
struct str effect_bytes(struct gossip *g,
                        struct str s);      /* a copy that lives as long as the effects */
struct str effect_sealed(struct gossip *g); /* the same of g->sealed, which is emptied */
void effect_log(struct gossip *g, enum log_level level, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* nodes.c */
/* Returns the record with this name, in any state, or NULL. */
struct node *node_find(const struct gossip *g, struct str name);
/* Returns a member with this address, or NULL. Takes linear time. */
struct node *node_by_addr(const struct gossip *g, struct gossip_addr addr);
/* Returns n->extra, which is allocated on first use. */
struct node_extra *node_extra(struct node *n);
/* Adds a record for a new name at a random position. It is GOSSIP_GONE until its first transition. */
struct node *node_add(struct gossip *g, struct str name);
/* Stores a copy of the node's metadata and derives n->tocsin from it. */
void node_set_meta(struct gossip *g, struct node *n, struct str meta);
/* Stores up to k distinct random nodes that pass the filter in `picked`, and returns their number. */
typedef bool node_filter(const struct gossip *g, const struct node *n, const void *arg);
size_t members_pick(struct gossip *g, size_t k, node_filter *accept, const void *arg,
                    struct node **picked);
/* Puts g->nodes into a new random order. */
void nodes_shuffle(struct gossip *g);
/* Frees the records of nodes that failed or left over GOSSIP_TO_DEAD_MS ago. No probe may be running. */
void nodes_expire(struct gossip *g);
void nodes_deinit(struct gossip *g);

/* members.c */
/* Creates and announces the local node. */
void members_start(struct gossip *g);
/* Apply a membership message. A malformed or outdated message is ignored. */
void members_alive(struct gossip *g, const struct msg_alive *m);
void members_suspect(struct gossip *g, const struct msg_accuse *m);
void members_dead(struct gossip *g, const struct msg_accuse *m);
/* Records that a connection to addr was refused, which means that the process there has exited. */
void members_refused(struct gossip *g, struct gossip_addr addr);
/* Appends the node list of a push/pull, which has g->nodes_count entries. */
void members_encode(const struct gossip *g, struct buf *out);
/* Returns whether every live node, known or in the list, understands the protocol versions that all nodes use. If not, *why is a
 * static text and the list must not be merged. */
bool members_compatible(const struct gossip *g, struct str nodes, const char **why);
/* Applies each entry of a peer's node list. */
void members_merge(struct gossip *g, struct str nodes);
/* Announces that the local node leaves. Further calls have no effect. */
void members_leave(struct gossip *g);
/* Adds GOSSIP_LEFT once that announcement is fully transmitted or no member remains. Called after each step. */
void members_poll_leave(struct gossip *g);
/* Returns the duration of a fully confirmed suspicion in a table of `nodes` records. */
int64_t suspicion_timeout_ms(size_t nodes, int64_t probe_interval_ms);
/* Returns the duration of a suspicion, from its beginning, that has some of the wanted confirmations. */
int64_t suspicion_duration_ms(int64_t shortest_ms, unsigned confirmations, unsigned wanted);

/* probe.c */
void probe_start(struct gossip *g);
/* Pass an event to the current probe. An event that does not belong to it is ignored. */
void probe_ack(struct gossip *g, uint32_t seq);
void probe_nack(struct gossip *g, uint32_t seq);
void probe_packet_failed(struct gossip *g, struct gossip_addr to);
/* Reports the end of the current probe's TCP ping. The caller frees the stream. */
void probe_tcp_result(struct gossip *g, uint64_t stream, bool acked);
/* Changes the local health score, within its range of 0 (healthy) to 7. */
void health_add(struct gossip *g, int delta);

/* ping.c */
/* Returns the sequence number for a new ping. It is never 0. */
uint32_t ping_next_seq(struct gossip *g);
/* Encodes a ping from the local node to the node `name` into g->message, and returns a view of it. */
struct str ping_encode(struct gossip *g, struct str name, uint32_t seq);
/* Pings an unverified address and returns the sequence number, which is random so that only a host that receives the ping can
 * respond. The ack is passed to strangers_ack(). */
uint32_t ping_challenge(struct gossip *g, struct str name, struct gossip_addr to);
/* Handle a message of the packet from g->packet_from. */
void ping_received(struct gossip *g, const struct msg_ping *m);
void ping_indirect_received(struct gossip *g, const struct msg_indirect_ping *m);
void ping_ack_received(struct gossip *g, uint32_t seq);
void ping_deinit(struct gossip *g);

/* admission.c */
void strangers_start(struct gossip *g);
/* Whether a new name becomes a member now; else it waits until it has answered. */
bool strangers_admit(struct gossip *g, const struct msg_alive *m);
/* Whether a node that has left may have another address now; else that is decided once its old one has been asked. */
bool strangers_let_move(struct gossip *g, struct node *n, const struct msg_alive *m);
void strangers_move_over(struct gossip *g, struct node *n);
bool strangers_ack(struct gossip *g, uint32_t seq); /* was it one of theirs? */
void strangers_deinit(struct gossip *g);

/* broadcast.c */
void spread_start(struct gossip *g);
/* Returns how often a message is transmitted in a cluster of `nodes`: mult * ceil(log10(nodes + 1)). */
uint32_t transmit_limit(unsigned mult, size_t nodes);
void spread_packet(struct gossip *g, struct gossip_addr from, struct str datagram);
/* A message by packet, with what the queues have piggybacked if there is room. */
void spread_send(struct gossip *g, struct gossip_addr to, struct str message, bool piggyback);
void spread_send_parts(struct gossip *g, struct gossip_addr to,
                       bool crc); /* g->parts, and nothing of the queues */
void spread_broadcast(struct gossip *g, struct str key, struct str data, bool relay);
void spread_direct(struct gossip *g, struct str name, struct str key, struct str data);
void spread_user(struct gossip *g, struct gossip_addr from,
                 struct str payload); /* a Part arrived */
void spread_arm(struct gossip *g);    /* after a step: the next gossip, if anything is queued */
void spread_full_state(struct gossip *g, struct gossip_addr from, struct str state);
void spread_deinit(struct gossip *g);
/* May something be sent to an address that no member has? It counts. */
bool spread_stranger(struct gossip *g);

/* stream.c */
void exchange_start(struct gossip *g);
void exchange_join(struct gossip *g, struct gossip_addr to, uint64_t tag);
/* A node that we had lost is back: compare states now, not when the interval happens to choose it. */
void exchange_heal(struct gossip *g, const struct node *n);
void exchange_compare(struct gossip *g, uint64_t tag);
void exchange_accepted(struct gossip *g, uint64_t id, struct gossip_addr from);
void exchange_opened(struct gossip *g, uint64_t id);
void exchange_bytes(struct gossip *g, uint64_t id, struct str bytes);
void exchange_eof(struct gossip *g, uint64_t id);
void exchange_closed(struct gossip *g, uint64_t id, struct str why);
void exchange_refused(struct gossip *g, uint64_t id, struct str why);
void exchange_state(struct gossip *g, uint64_t tag, struct str state);
/* Opens a TCP ping to the probed node; returns its stream, which exchange_abort() ends without a result. */
uint64_t exchange_ping(struct gossip *g, const struct node *n, uint32_t seq, mono_ms deadline);
void exchange_abort(struct gossip *g, uint64_t id);
bool exchange_user(struct gossip *g, struct node *n, struct blob *b);
void exchange_forget_node(struct gossip *g, const struct node *n);
void exchange_deinit(struct gossip *g);

/* outbox.c */
struct blob *blob_new(struct gossip *g, struct str key,
                      struct str data); /* one reference; NULL: over a bound */
void blob_release(struct gossip *g, struct blob *b);
void outbox_put(struct gossip *g, struct node *n, struct blob *b); /* retains */
void outbox_sent(struct gossip *g, struct node *n, struct blob *b, bool ok, int64_t ms);
size_t outbox_backlog(const struct node *n);
void outbox_drop(struct gossip *g, struct node *n);

/* user_state.c */
/* The answer to a push/pull: our FullState, where a part has the same records as theirs without its data. Between nodes that
 * agree, which is nearly always, only one of the two states travels. */
void full_state_answer(struct buf *out, struct str own, struct str theirs, uint64_t seed);

/* stats.c */
struct counter *stats_by_key(struct metric_vec *v, struct str key);

#endif
