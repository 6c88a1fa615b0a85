/* Cluster membership and message dissemination, compatible with the hashicorp/memberlist protocol
 * that Alertmanager 0.25 to 0.35 use. Membership follows SWIM and Lifeguard; see members.c and
 * probe.c. The module carries opaque bytes under keys and knows nothing about silences or alerts.
 *
 * The module is a state machine without I/O. Its owner (gossip_io.c or a simulator) calls
 * gossip_step() for each event, performs the effects that were appended to `out`, and sends
 * GOSSIP_TIMER at gossip_deadline(). The module reads no clock, and all randomness except
 * encryption nonces derives from the seed.
 *
 * Alertmanager's keys "sil" and "nfl" go to every member. A key that starts with
 * GOSSIP_TOCSIN_PREFIX is a tocsin extension. Its messages go directly to members whose metadata
 * identifies them as tocsin, and it is part of a push/pull only between such members. A key that
 * starts with GOSSIP_ALERT_PREFIX is exchanged only between nodes that share alerts
 * (gossip_meta_sharing()). A restricted node exchanges these keys only with some hosts
 * (restriction.c), and `tocsin` is false in the effects and queries about the others.
 *
 * limits.h bounds nodes, streams, stream bytes, queues, decompressed sizes and nesting. Input that
 * exceeds a limit is dropped and counted. External input never reaches an assertion.
 *
 * gossip_new() copies its configuration. The bytes of an event are borrowed for the call. The bytes
 * of an effect are valid until the next gossip_step() or gossip_out_reset(). An instance must be
 * used only on the gossip thread. Times are monotonic milliseconds. */
#ifndef TOCSIN_GOSSIP_GOSSIP_H
#define TOCSIN_GOSSIP_GOSSIP_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/str.h"
#include "base/url/ip.h"
#include "gossip/meta.h"
#include "resource/memory_policy.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define GOSSIP_TOCSIN_PREFIX "tocsin." /* The prefix of keys that only tocsin nodes understand. */

#define GOSSIP_ALERT_PREFIX GOSSIP_TOCSIN_PREFIX "alert" /* The prefix of keys that carry alerts. */

/* A received update that changed the local state is relayed once, unmodified, if it is no longer
 * than this. The sender has already sent longer updates to every member over TCP. */
#define GOSSIP_RELAY_BYTES_MAX 700

/* ---- addresses ---- */

struct gossip_addr {
    /* Only the first ip_bytes are used. The form is kept as received, so an IPv4 address differs
     * from its IPv4-mapped form, as it does in memberlist. */
    uint8_t ip[16];
    uint8_t ip_bytes; /* 4 or 16, or 0 for no address. */
    uint16_t port;
};

#define GOSSIP_ADDR_TEXT_MAX 64 /* The size of the longest "[v6]:port", including its NUL. */

/* Compare two addresses, with and without their ports. */
bool gossip_addr_eq(struct gossip_addr a, struct gossip_addr b);
bool gossip_addr_same_host(struct gossip_addr a, struct gossip_addr b);

/* Convert between gossip addresses and IP addresses. */
struct gossip_addr gossip_addr_of(struct ip ip, uint16_t port);
struct ip gossip_addr_ip(struct gossip_addr a);
struct gossip_addr gossip_addr_v4(uint32_t ip_host_order, uint16_t port);

/* Parses a literal IP address and a port, such as "1.2.3.4:9094" or "[::1]:9094". IPv4 and
 * IPv4-mapped forms both yield 4 bytes. Returns false if the text is invalid. */
MUST_CHECK bool gossip_addr_parse(struct str text, struct gossip_addr *addr);

/* Formats an address as Go does. The result points into `text` and is NUL-terminated. */
struct str gossip_addr_text(struct gossip_addr addr, char text[GOSSIP_ADDR_TEXT_MAX]);

/* ---- keys for encryption ---- */

/* An immutable list of keys of 16, 24 or 32 bytes. The first key encrypts, and all keys decrypt. To
 * rotate keys, the owner passes a new keyring with GOSSIP_KEYRING. */
struct gossip_keyring;

/* Parses a key file with one base64 key per line, primary key first. Blank lines and lines that
 * start with # are skipped. Returns NULL with ERR_INVALID for a duplicate key, a wrong length,
 * invalid base64 or a file without keys. The error names the line. The caller owns the result. */
MUST_CHECK struct gossip_keyring *gossip_keyring_parse(struct str file, struct err *err);

/* Replaces *keys with the results of mac_derive_key() for all keys, the primary one first. */
struct guarded;
void gossip_keyring_derive(const struct gossip_keyring *keyring, struct str purpose,
                           struct guarded *keys);

/* Creates a keyring from 1 to 64 raw keys. Returns NULL and sets err if a key is unusable. */
MUST_CHECK struct gossip_keyring *gossip_keyring_of(const struct str *keys, size_t count,
                                                    struct err *err);

/* Wipes the keys and frees the keyring. keyring may be NULL. */
void gossip_keyring_free(struct gossip_keyring *keyring);

/* ---- configuration ---- */

struct gossip_config {
    struct str name; /* The local node's name: 1 to 255 bytes of UTF-8. */

    /* The address that peers connect to. Its port is the default for messages that have none. */
    struct gossip_addr advertise;

    /* Encoded metadata (meta.h), or empty to appear as an Alertmanager node. At most 512 bytes. */
    struct str meta;
    struct str label; /* At most 255 bytes. */
    uint64_t seed;

    /* The number of new nodes that are admitted in a burst without a challenge ping (admission.c).
     * If it is 0, or if there is a keyring, all are admitted, as in memberlist. */
    size_t unverified_burst;

    /* tocsin's own keys are exchanged only with loopback and the hosts of GOSSIP_SET_PEERS. */
    bool is_restricted;

    /* The number of --cluster.peer flags. It determines the gossip fanout and how often user
     * messages are retransmitted. */
    size_t peers_configured;

    /* tocsin's own messages to a member are dropped while more than this many bytes wait for it. 0
     * leaves only the limits in limits.h. */
    size_t backlog_bytes_max;
    struct memory_policy *memory; /* The input of streams is charged here, unless it is NULL. */
    int64_t gossip_interval_ms, probe_interval_ms, probe_timeout_ms, pushpull_interval_ms,
        tcp_timeout_ms;

    /* gossip_new() takes ownership on success. NULL disables encryption. */
    struct gossip_keyring *keyring;

    /* Generates a nonce, which must never repeat but may be predictable. Required with a keyring.
     */
    void (*nonce)(void *arg, uint8_t nonce[12]);
    void *nonce_arg;
};

/* Returns the defaults of the flags. The caller sets the name, address, label and seed. */
struct gossip_config gossip_config_default(void);

/* ---- statistics ---- */

struct gossip_stats {
    struct gauge enabled, members, health_score, messages_queued;
    struct counter messages_pruned, name_conflicts;
    struct counter received_full, received_update, received_size_full, received_size_update;
    struct counter sent_full, sent_update, sent_size_full, sent_size_update;
    struct metric_vec *alive_messages, *pings_seconds, *peer_info;
    struct metric_vec *oversized_sent, *oversized_failed, *oversized_dropped, *oversize_seconds;
    struct counter packets_received, packets_sent, packets_dropped_label, packets_dropped_crypt,
        packets_dropped_bad;
    struct counter streams_dropped_label, streams_dropped_crypt, streams_dropped_bad,
        streams_rejected;
    struct counter nodes_rejected, merges_rejected, outbox_dropped, alerts_ignored;
};
extern const struct metric_desc gossip_metrics[];
extern const size_t gossip_metrics_count;

/* Creates the metric vectors and the series that exist from startup. */
void gossip_stats_init(struct gossip_stats *stats);
void gossip_stats_deinit(struct gossip_stats *stats);

/* ---- events ---- */

enum gossip_event_kind {
    GOSSIP_START,         /* Must be the first event, and is sent once. */
    GOSSIP_TIMER,         /* gossip_deadline() has been reached. */
    GOSSIP_PACKET,        /* The datagram `bytes` arrived from addr. */
    GOSSIP_PACKET_FAILED, /* A datagram to addr could not be sent. */
    /* A connection from addr was accepted. `stream` is even and is never reused. */
    GOSSIP_STREAM_ACCEPTED,
    GOSSIP_STREAM_OPENED, /* A GOSSIP_DIAL succeeded. */
    GOSSIP_STREAM_BYTES,  /* `bytes` arrived on `stream`. */
    GOSSIP_STREAM_EOF,    /* The peer will send no more on `stream`. */
    /* `stream` has closed or failed to connect. `bytes` is the error, or empty for a normal close.
     */
    GOSSIP_STREAM_CLOSED,
    /* Broadcasts `bytes` under `key`. Alertmanager's keys take one length-delimited record, and
     * tocsin's keys take any message. `relay` marks an update that was received from a peer. */
    GOSSIP_BROADCAST,
    /* Sends `bytes` under `key` to the tocsin node `name` only, over TCP if `reliable` is set. */
    GOSSIP_SEND,
    /* Responds to GOSSIP_NEED_STATE `tag`. `bytes` is an encoded FullState, and next_cursor is the
     * cursor of the next page, or 0 if this one is the last. */
    GOSSIP_STATE,
    /* Joins the cluster by a push/pull with addr. GOSSIP_JOINED reports the result with `tag`. */
    GOSSIP_JOIN,
    /* Fetches missed updates now, by push/pulls with several Alertmanager and tocsin members. If
     * `tag` is not 0, GOSSIP_COMPARED reports when all of them have ended. */
    GOSSIP_COMPARE,
    GOSSIP_LEAVE,     /* Announces that the local node leaves. GOSSIP_LEFT reports completion. */
    GOSSIP_KEYRING,   /* Replaces the keyring and takes ownership of `keyring`. */
    GOSSIP_SET_META,  /* Replaces the local node's metadata with `bytes` and announces it. */
    GOSSIP_SET_PEERS, /* `addrs` has the current addresses of all configured peers. */
};

/* An input to gossip_step(). The kind determines which fields are used. */
struct gossip_event {
    enum gossip_event_kind kind;
    bool relay, reliable;
    struct gossip_addr addr;
    uint64_t stream, tag, next_cursor;
    struct str key, name, bytes;
    struct gossip_keyring *keyring;
    const struct gossip_addr *addrs;
    size_t addrs_count;
};

/* ---- effects ---- */

/* The part of the owner's state that one push/pull carries. It begins at `cursor`, and exceeds
 * `bytes` only for a record that fits no page. The first page has cursor 0, and the owner chooses
 * the other values. They pass through peers, so the owner must accept any value. */
struct gossip_page {
    uint64_t cursor;
    size_t bytes;
};
#define GOSSIP_CURSOR_END UINT64_MAX /* The page is empty and the last. */

enum gossip_effect_kind {
    GOSSIP_SEND_PACKET, /* Send `bytes` to addr from the bound socket. */
    /* Connect `stream` (odd) to addr, and report GOSSIP_STREAM_OPENED or _CLOSED. */
    GOSSIP_DIAL,
    GOSSIP_WRITE, /* Write `bytes` to `stream`. */
    GOSSIP_CLOSE, /* Close `stream` after pending writes, and report no further events for it. */
    GOSSIP_ABORT, /* Close `stream` immediately, and report no further events for it. */
    /* `bytes` arrived under `key` from addr, in a push/pull if `full` is set, otherwise in a user
     * message. */
    GOSSIP_DELIVER,
    GOSSIP_NEED_STATE, /* Respond with GOSSIP_STATE `tag`, for `page`. */
    /* The node `name` at addr, possibly the local one, became a member. `bytes` is its metadata. */
    GOSSIP_MEMBER_JOINED,
    /* The node `name` is no longer a member. If `dead` is set, it failed. Otherwise it announced
     * that it was leaving. */
    GOSSIP_MEMBER_LEFT,
    GOSSIP_MEMBER_UPDATED, /* A member's metadata changed. */
    GOSSIP_JOINED, /* The GOSSIP_JOIN `tag` has ended. Unless `ok` is set, `bytes` is the error. */
    GOSSIP_COMPARED, /* The GOSSIP_COMPARE `tag` has ended. */
    GOSSIP_LEFT,     /* The leave message was transmitted, or timed out. */
    GOSSIP_LOG,      /* Log `bytes` at `level`. */
};

/* An output of gossip_step(). The kind determines which fields are used. */
struct gossip_effect {
    enum gossip_effect_kind kind;
    enum log_level level;
    bool ok, full, dead, tocsin, is_self;
    struct gossip_addr addr;
    uint64_t stream, tag;
    struct str key, name, bytes;
    struct gossip_page page;
};

/* The effects that the owner must perform, in order. A zero-initialized list is empty. */
struct gossip_out {
    struct gossip_effect *effects;
    size_t count, capacity;
    struct arena bytes; /* Holds the strings of the effects. */
};

/* Empties the list and keeps its capacity. */
void gossip_out_reset(struct gossip_out *out);
void gossip_out_deinit(struct gossip_out *out);

/* ---- life cycle ---- */

struct gossip;

/* Creates an instance. Returns NULL with ERR_INVALID if a setting is out of range.
 *
 * stats must outlive the instance, and instances on one thread may share it. A simulation may pass
 * zeroed stats, in which case the metric vectors are not updated. */
MUST_CHECK struct gossip *gossip_new(const struct gossip_config *config, struct gossip_stats *stats,
                                     struct err *err);
void gossip_free(struct gossip *gossip);

/* Processes one event and the timers that are due, and appends the resulting effects to `out`.
 * `now` must never decrease. The call does a bounded amount of work and never blocks. */
void gossip_step(struct gossip *gossip, mono_ms now, const struct gossip_event *event,
                 struct gossip_out *out);

/* Returns the time at which the owner must send GOSSIP_TIMER. It may be in the past. */
mono_ms gossip_deadline(const struct gossip *gossip);

/* ---- queries ---- */

/* The state of a node. GOSSIP_GONE means that it left gracefully. */
enum gossip_state { GOSSIP_ALIVE, GOSSIP_SUSPECT, GOSSIP_DEAD, GOSSIP_GONE };

struct gossip_member {
    struct str name, meta; /* Valid until the next step. */
    struct gossip_addr addr;
    enum gossip_state state;
    uint32_t incarnation;
    bool tocsin, is_self;
    bool tcp_fallback; /* Probes by UDP fail, so messages to the node are also sent over TCP. */
};

/* Returns the number of known nodes, including dead and departed ones that have not expired. */
size_t gossip_nodes_count(const struct gossip *gossip);

/* Returns the number of alive and suspect nodes, including the local one. */
size_t gossip_members_count(const struct gossip *gossip);

/* Describes node i, where i < gossip_nodes_count(). The order is arbitrary. */
void gossip_node_at(const struct gossip *gossip, size_t i, struct gossip_member *member);

/* Describes the node with this name. Returns false if there is none. */
MUST_CHECK bool gossip_node_find(const struct gossip *gossip, struct str name,
                                 struct gossip_member *member);

enum gossip_problem {
    GOSSIP_PROBLEM_LABEL,    /* A node with another label sends to the local one. */
    GOSSIP_PROBLEM_KEY,      /* A node with other encryption keys sends to the local one. */
    GOSSIP_PROBLEM_ADDRESS,  /* A running node advertises the local node's address. */
    GOSSIP_PROBLEM_UNLISTED, /* A member is not a configured peer. Only peer.h reports this. */
    GOSSIP_PROBLEMS
};

/* Returns the description of a misconfiguration that was observed within the last minute, or an
 * empty string. It is valid until the next step. */
struct str gossip_problem(const struct gossip *gossip, enum gossip_problem kind);

/* Returns a number that grows whenever a problem or a node's tcp_fallback changes. */
uint64_t gossip_status_version(const struct gossip *gossip);

/* ---- user state framing ---- */

/* Appends the protobuf message Part {1 key, 2 data}. */
void gossip_part_encode(struct buf *out, struct str key, struct str data);

/* Decodes a Part. *key and *data point into `part`. Returns false if it is malformed. */
MUST_CHECK bool gossip_part_decode(struct str part, struct str *key, struct str *data);

/* Appends one Part to a FullState. An empty buffer is an empty FullState. */
void gossip_full_state_add(struct buf *out, struct str key, struct str data);

/* Decodes the first Part of the FullState *rest and advances *rest. Returns false at the end, and
 * also sets *bad if the input is malformed. */
MUST_CHECK bool gossip_full_state_next(struct str *rest, struct str *key, struct str *data,
                                       bool *bad);

/* Returns whether the key starts with GOSSIP_TOCSIN_PREFIX. */
bool gossip_key_is_tocsin(struct str key);

#endif
