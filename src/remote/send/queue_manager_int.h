/* The queue manager reads the WAL for one remote_write entry and distributes the items to shards,
 * which send them. All functions must be called on the sender thread.
 *
 * Invariants:
 * - FE1: A series always maps to the same shard, and a shard has at most one request in flight. The
 *   samples of a series therefore arrive in order.
 * - FE2: The number of shards changes only when all shards are idle and reading has passed
 *   everything that an earlier process sent.
 * - FE3: The progress of a shard is the position of its oldest unacknowledged item, or the read
 *   position if it has none.
 * - FE4: A request uses the configuration that its shard references. A shard adopts a new
 *   configuration only between attempts.
 * - FE5: Shards wait for each other at a timestamp called the horizon, because an endpoint rejects
 *   samples that are an hour older than its newest one.
 * - FE6: A request is given up only if it fails both before and after several probes with other
 *   samples have succeeded (probe_io.c). After status 500, that applies only to the backlog from
 *   before a restart or a new URL, which never shares a batch with later samples. After a denial,
 *   the request is halved first (halving_io.c).
 * - FE7: While an endpoint's rate limit is below the load, the oldest samples are skipped, unless
 *   retry_on_http_429 is true (rate_limit_int.h).
 *
 * Each shard buffers about queue_config.capacity items in addition to the request in flight. */
#ifndef TOCSIN_REMOTE_SEND_QUEUE_MANAGER_INT_H
#define TOCSIN_REMOTE_SEND_QUEUE_MANAGER_INT_H

#include "remote/send/later_samples_io.h"
#include "remote/send/post_io.h"
#include "remote/send/progress_int.h"
#include "remote/send/rate_limit_int.h"
#include "remote/send/sharding_int.h"
#include "remote/send/stats_int.h"
#include "remote/sender_io.h"

struct remote_sender {
    struct remote_sender_options options;
    struct http_client *client;
    struct symtab *texts;
    struct message_writer writer;
    struct family_table families;
    mono_ms families_at;
    struct sender_stats stats;
    struct queue_manager **queues;
    size_t queues_count;
    struct predecessors *removed; /* The entries that recent reloads have removed. */

    /* A configuration has been applied, so the progress files were written by this process. */
    bool applied;

    struct moving_rate in;
    struct wal_history history;
    struct loop_timer tick, gather;
    struct loop_call wake;

    /* The remaining fields are shared with the threads that commit samples. */
    atomic_bool woken, active;
    _Atomic uint64_t committed_items; /* Items committed since the last rate update. */
    _Atomic int64_t newest_t;
};

/* Fetches metadata from the scrape targets again if the table is at least age_ms old. */
void sender_refresh_families(struct remote_sender *sender, int64_t age_ms);

enum probe_state { PROBE_UNTESTED, PROBE_PROBING, PROBE_PROVEN };

/* The failures that may apply to all requests, or only to some. */
enum refusal {
    REFUSAL_ERROR,  /* Status 500 or a redirect, which can depend on the age of the samples. */
    REFUSAL_DENIAL, /* Status 401, 403, 404 or 408, which a firewall can make depend on anything. */
    REFUSAL_NONE,
};

/* The evidence that a shard has about its request in flight (FE6). */
struct probe {
    enum probe_state state;
    enum refusal refusal; /* The failure of the last attempt. */
    int64_t refused_ms;   /* For how long the request has failed in that way. */
    mono_ms failed_at;
    unsigned accepted; /* The probes that have succeeded in a row. */
    bool follows_loss; /* The previous request was given up. */
    struct probe_contents contents;
    struct post post;
    struct loop_timer timer; /* Starts `post`. */
    int status;              /* The status with which the last probe failed. */
};

struct shard {
    struct queue_manager *manager;
    size_t number;
    struct out_batch *first, *last, *sending;
    size_t batches;                /* The length of the queue from `first` to `last`. */
    struct message_result message; /* Describes the request in flight. */
    struct post post;
    void *owner; /* A reference that keeps post.config alive. */
    struct stopwatch watch;
    struct probe probe;
    struct halving {
        size_t losses;     /* The parts that were given up. */
        bool has_accepted; /* The endpoint has accepted a part of the batch. */
    } halving;
    bool is_rate_limited; /* The last failed attempt falls under FE7. */

    /* The progress saved by an earlier process: the acknowledged position, and the end of its
     * request in flight. */
    struct item_position resume, in_flight_end;
    int64_t newest_t;
};

/* The state of reading the WAL. */
struct queue_reader {
    struct tail *tail;
    struct tail_batch record;
    bool has_record;
    size_t item;                   /* The index of the next item in `record`. */
    struct tail_position position; /* The position after the last record read. */
    bool blocked;                  /* Reading has paused until a request ends. */
    bool skipping;                 /* `record` is skipped because of a rate limit (FE7). */
    bool resuming;                 /* Reading is before the end of what an earlier process sent. */

    /* A later sample is read only after all earlier items have been sent (FE5). */
    int64_t horizon;
    bool at_horizon;
    struct loop_timer timer; /* Continues reading after a yield or an error. */
};

/* The measurements from which the number of shards is chosen. See struct sharding_view. */
struct queue_resharding {
    struct moving_rate dropped, sent, busy;
    struct moving_rate expanded; /* The items that conversion to classic histograms adds. */
    mono_ms sent_at;             /* The end of the last request. */
    mono_ms not_before;          /* A retry postpones resharding until this time. */
};

/* The state of the metadata requests of version 1.0. */
struct queue_metadata {
    struct post post;
    void *owner;   /* A reference that keeps post.config alive. */
    size_t cursor; /* The position in the family table. */
    size_t count;  /* The number of families in the current request. */
    struct loop_timer timer;
};

/* The state that the probes of all shards share. */
struct queue_probing {
    struct refusal_state {
        struct later_samples *finder; /* NULL unless it was used recently. */
        mono_ms used_at;
        uint64_t accepted_window; /* The last window of which a probe was accepted, or 0. */
        bool has_given_up;        /* A request was given up or halved. */
        mono_ms given_up_at;
    } of[REFUSAL_NONE];

    /* The losses since the last log message. */
    uint64_t unlogged_count;
    struct err last_refusal;
    mono_ms log_due_at;
};

struct queue_manager {
    struct remote_sender *sender;
    const struct remote_write_config *config;
    void *owner;
    struct str name, url; /* Owned copies for metrics and log messages. The URL is redacted. */
    struct str hash;      /* The hash of the configuration, also owned. */
    struct progress_owner identity;
    struct remote_auth *auth;
    bool v2;
    struct series_table series;
    struct progress_file file;
    bool has_logged_save_error; /* Since the last tick. Requests continue on a full disk. */
    struct queue_stats stats;
    uint64_t pending[OUT_KINDS];
    int64_t highest_t, highest_sent_t;

    struct queue_reader reader;

    /* State for sending. */
    struct shard **shards;

    /* shards_next takes effect as soon as all shards are idle. */
    size_t shards_count, shards_next;
    struct out_batch *spare;
    uint32_t batches_opened;
    struct loop_timer deadline;
    bool flushing;
    mono_ms warned_at; /* When a retry was last logged. */

    /* The end of the samples that were waiting at a restart or a change of the URL (FE6). */
    struct tail_position inherited_end;
    struct rate_limit rate_limit;
    int64_t unread_items;  /* Those committed minus those read, since the queue manager started. */
    size_t accepted_count; /* The requests that were accepted since the last tick. */
    struct queue_probing probing;
    struct queue_resharding resharding;
    struct queue_metadata metadata;
};

/* What the sender determines for an entry of the configuration. */
struct queue_start {
    struct str name, hash;
    struct str path; /* The progress file. */
    struct progress_owner identity;
    struct progress *before; /* Without shards, sending starts at the end of the WAL. */
    struct tail_position inherited_end;
};

/* Creates a queue manager for a configuration that the caller has checked, and retains `owner`. The
 * strings of `start` are copied. */
struct queue_manager *queue_manager_new(struct remote_sender *sender,
                                        const struct remote_write_config *config,
                                        struct labels external, void *owner,
                                        const struct queue_start *start);

/* Switches to a reloaded copy of the same configuration, in which only secrets may differ. */
void queue_manager_configure(struct queue_manager *manager,
                             const struct remote_write_config *config, struct labels external,
                             void *owner);
void queue_manager_free(struct queue_manager *manager);

/* Reads new WAL records and sends the batches that are due. */
void queue_manager_pump(struct queue_manager *manager);

/* Updates the rates, decides on resharding and saves progress. Call it every SHARDING_INTERVAL_MS,
 * with the number of items that were committed in that time. */
void queue_manager_tick(struct queue_manager *manager, uint64_t committed_items);

/* Sends batches from now on without waiting for them to fill. */
void queue_manager_flush(struct queue_manager *manager);

/* Returns whether everything has been sent, except for items held up by failing requests or an
 * unreadable WAL. */
bool queue_manager_is_drained(const struct queue_manager *manager);

/* Returns url with its password hidden. The caller frees the result. */
struct str queue_manager_redact_url(struct str url);

/* ---- shard_io.c ---- */

/* Replaces the shards, which must be idle, with n new ones. `before` is their saved progress, or
 * NULL. */
void shards_make(struct queue_manager *manager, size_t n, const struct progress *before);
void shards_free(struct queue_manager *manager);

/* Returns whether no batch is queued or in flight. */
bool shards_idle(const struct queue_manager *manager);

/* Sends the batches that are due, arms the timer for the next deadline and updates the gauges. */
void shards_send_due(struct queue_manager *manager);

/* Calls post_reload() for each shard. */
void shards_configure(struct queue_manager *manager);

/* Returns the shard of a series. The common case of one shard avoids the division. */
static inline struct shard *shard_of(const struct queue_manager *manager,
                                     const struct out_series *series)
{
    return manager->shards[manager->shards_count > 1 ? series->hash % manager->shards_count : 0];
}

/* Returns the queued batch that has the newest sample of series, or NULL if that batch has left the
 * queue. */
struct out_batch *shard_queued_batch_of(const struct queue_manager *manager,
                                        const struct out_series *series);

/* Calls out_batch_hold() for all batches that are queued or in flight. */
void shards_hold(const struct queue_manager *manager, uint32_t segment);

/* Returns the batch for the item at the given position, and opens one if necessary. Returns NULL if
 * the shard is full. */
struct out_batch *shard_batch_for(struct shard *shard, struct item_position position);

/* Returns the position of the next item to be read. */
struct item_position queue_manager_position(const struct queue_manager *manager);
struct shard_progress shard_progress_of(const struct shard *shard);

/* Returns the position of the oldest item that any shard has not sent. */
struct item_position shards_oldest(const struct queue_manager *manager);

/* Returns the progress of all shards. The caller releases it with progress_deinit(). */
struct progress queue_manager_progress(const struct queue_manager *manager);

/* Rewrites the progress file. A failure is logged. */
void queue_manager_save(struct queue_manager *manager);

/* Encodes a batch, without the samples before `oldest`, as the body of post. */
void queue_manager_encode(struct queue_manager *manager, struct out_batch *batch, int64_t oldest,
                          struct post *post, struct message_result *result);

/* Switches post to the current configuration. *owner holds the reference that keeps it alive. */
void queue_manager_adopt_config(const struct queue_manager *manager, struct post *post,
                                void **owner);

/* Updates the entries of all shards in the progress file, and rewrites it if that failed before. */
void queue_manager_update_progress(struct queue_manager *manager);

/* ---- probe_io.c ---- */

/* Initializes shard->probe after shard->post. */
void probe_init(struct shard *shard);
void probe_deinit(struct probe *probe);

/* Decides what follows a failed attempt of the shard's request. */
enum post_verdict probe_judge_request(struct shard *shard, int status);

/* Records how the request of a shard has ended. */
void probe_end_request(struct shard *shard, const struct post_result *result);

/* Adds the request in flight to the losses that are logged. */
void probe_count_loss(struct shard *shard, const struct err *refusal);

/* Logs the losses at a limited rate, and frees what probes no longer need. Call it regularly. */
void probes_tick(struct queue_manager *manager);

/* Logs the remaining losses and frees the shared state. */
void probes_stop(struct queue_manager *manager);

/* ---- halving_io.c ---- */

/* Returns true if the request in flight, which has got this status, is large enough to halve. */
bool halving_is_possible(const struct shard *shard, int status);

/* Records how the request of a shard has ended. Returns true if it has replaced shard->sending by
 * its halves, which are then still to be sent. Call it before probe_end_request(). */
bool halving_end_request(struct shard *shard, const struct post_result *result);

/* ---- metadata_io.c ---- */

/* These start the periodic metadata requests, update their authentication after a reload, and stop
 * them. */
void metadata_start(struct queue_manager *manager);
void metadata_configure(struct queue_manager *manager);
void metadata_stop(struct queue_manager *manager);

#endif
