/* The I/O driver of the gossip module. It runs the state machines of gossip.h and peer.h on the
 * event loop of the gossip thread. It uses UDP and TCP on one port, or TLS over TCP only, and
 * resolves peer names with DNS. It corresponds to memberlist's net_transport.go and Alertmanager's
 * cluster/cluster.go and tls_transport.go.
 *
 * gossip_io_open() binds the port, so that a port in use fails startup early. gossip_io_start()
 * joins the cluster. gossip_io_leave() announces the departure, and the `left` callback reports its
 * completion.
 *
 * The open, start and free functions must be called on the loop's thread or before the loop runs.
 * Commands pass through a bounded mailbox and may be called from any thread. They copy their
 * arguments unless documented otherwise. Callbacks run on the loop's thread, must not block, and
 * may call commands. Their arguments are valid only during the call. */
#ifndef TOCSIN_GOSSIP_GOSSIP_IO_H
#define TOCSIN_GOSSIP_GOSSIP_IO_H

#include "gossip/gossip.h"
#include "gossip/peer.h"

struct loop;
struct tls_client;
struct tls_server;
struct gossip_io;

struct gossip_io_stats { /* These counters change only when TLS is enabled. */
    struct counter tls_packet_bytes_sent, tls_packet_bytes_received, tls_streams_sent,
        tls_streams_received;
    struct counter tls_read_errors, tls_write_errors_packet, tls_write_errors_stream;
};
extern const struct metric_desc gossip_io_metrics[];
extern const size_t gossip_io_metrics_count;

struct gossip_io_events {
    /* Delivers bytes that arrived under a key, in a push/pull if `full` is set, otherwise in a user
     * message. "sil" and "nfl" carry records of replicated state. The format under a tocsin key is
     * defined by the module that uses the key. */
    void (*deliver)(void *arg, struct str key, struct str bytes, bool full);

    /* Requests the local state for a push/pull. The owner responds by calling
     * gossip_io_provide_state() with `tag`. If `own` is set, the state includes tocsin's keys. */
    void (*need_state)(void *arg, uint64_t tag, bool own);

    /* Reports that a member, possibly the local node, joined, changed its metadata or left.
     * May be NULL. */
    void (*member)(void *arg, struct str name, bool joined, const struct gossip_meta *meta,
                   bool is_self);

    /* Reports a change of the members, the position or readiness. */
    void (*view)(void *arg, const struct peer_view *view);

    /* Reports PEER_STARTED with ERR_NONE, or an error that must fail startup. */
    void (*started)(void *arg, const struct err *err);
    void (*left)(void *arg); /* Reports that the leave message was transmitted or timed out. */

    /* Reports that gossip_io_compare() has ended and all received state was delivered. */
    void (*compared)(void *arg, uint64_t tag);
    void *arg;
};

struct gossip_io_options { /* gossip_io_open() copies the options, except where noted. */
    struct loop *loop;
    struct str bind;      /* --cluster.listen-address: an optional literal IP address and a port. */
    struct str advertise; /* --cluster.advertise-address, or empty to detect it. */
    bool allow_public_advertise;
    struct str name; /* --cluster.peer-name, or empty to generate a ULID. */
    struct str label;
    const struct str *peers;
    size_t peers_count;
    int64_t gossip_interval_ms, pushpull_interval_ms, tcp_timeout_ms, probe_timeout_ms,
        probe_interval_ms;
    int64_t resolve_timeout_ms, settle_timeout_ms, reconnect_interval_ms, reconnect_timeout_ms;

    /* --cluster.peer-timeout, which determines how long a failed peer keeps its position (peer.h).
     */
    int64_t peer_timeout_ms;
    size_t backlog_bytes_max;       /* See struct gossip_config. */
    struct gossip_keyring *keyring; /* Ownership is transferred, even on failure. May be NULL. */
    struct tls_client *tls_client;  /* Set both or neither. Both are retained. */
    struct tls_server *tls_server;

    /* Peers must have a key or a client certificate, so new nodes need no verification. */
    bool authenticated;

    /* The initial metadata. Peers show its host name in place of a generated name. Unless
     * meta.tocsin is set, the node appears to be an Alertmanager. */
    struct gossip_meta meta;
    struct gossip_stats *stats; /* All statistics must outlive the driver. */
    struct peer_stats *peer_stats;
    struct gossip_io_stats *io_stats;
    struct gossip_io_events events;
};
struct gossip_io_options gossip_io_options_default(void);

/* Creates the driver and binds its sockets. Returns NULL with ERR_INVALID for an invalid address,
 * name, label or peer, ERR_IO if binding fails, or ERR_UNAVAILABLE if there is no address to
 * advertise. */
MUST_CHECK struct gossip_io *gossip_io_open(const struct gossip_io_options *options,
                                            struct err *err);
void gossip_io_start(struct gossip_io *io);

/* Frees the driver without leaving the cluster. No thread may send further commands. io may be
 * NULL. */
void gossip_io_free(struct gossip_io *io);

/* Returns the advertised address. If port 0 was configured, it has the port that was bound. */
struct gossip_addr gossip_io_advertised(const struct gossip_io *io);
struct str gossip_io_name(const struct gossip_io *io);

/* Returns a warning about the listen or advertise address for the caller to log, or an empty
 * string. */
struct str gossip_io_warning(const struct gossip_io *io);

/* ---- commands ---- */

/* Broadcasts bytes to all members that understand the key (GOSSIP_BROADCAST). They are one local
 * record or, with `relay`, a delivered update of at most GOSSIP_RELAY_BYTES_MAX that changed the
 * local state.
 *
 * This and the other commands return false if the mailbox is full or closed. A later push/pull
 * repairs a lost broadcast. */
bool gossip_io_broadcast(struct gossip_io *io, struct str key, struct str bytes, bool relay);

/* Sends bytes to the tocsin member `name` only. */
bool gossip_io_send(struct gossip_io *io, struct str name, struct str key, struct str bytes);

/* Like gossip_io_send(), but always over TCP, so that the message arrives where UDP is blocked or
 * large packets are lost. It is still dropped if the connection fails or the member's queue is full.
 * Messages may arrive out of order. */
bool gossip_io_send_reliable(struct gossip_io *io, struct str name, struct str key,
                             struct str bytes);

/* Replaces the local node's metadata and announces it. The mailbox limit does not apply. */
bool gossip_io_set_meta(struct gossip_io *io, const struct gossip_meta *meta);

/* Responds to need_state. Takes over the memory of *state and leaves it empty. The mailbox limit
 * does not apply. */
void gossip_io_provide_state(struct gossip_io *io, uint64_t tag, struct buf *state);

/* Starts push/pulls to fetch missed updates (GOSSIP_COMPARE). */
bool gossip_io_compare(struct gossip_io *io, uint64_t tag);

/* Returns how often the process was suspended for over a second, for example by a signal or a VM
 * migration. The driver detects this from its regular timer. The count includes a suspension from
 * which the gossip thread has not woken yet, so another thread can check it before acting. */
uint64_t gossip_io_pauses(const struct gossip_io *io, mono_ms now);

/* Stops reconnecting to peers and announces that the local node leaves. */
bool gossip_io_leave(struct gossip_io *io);

/* Replaces the keyring. Takes ownership only if it returns true. */
bool gossip_io_set_keyring(struct gossip_io *io, struct gossip_keyring *keyring);

/* Retains new TLS contexts for future connections. Has no effect if TLS is not enabled. */
bool gossip_io_set_tls(struct gossip_io *io, struct tls_client *client, struct tls_server *server);

#endif
