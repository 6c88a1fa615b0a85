/* One entry of remote_write.
 *
 * FE1  Samples of a series are always on the same shard, and a shard has one request under way: so they arrive in order.
 * FE2  The number of shards changes only when nothing is on its way, and reading is past what an earlier process had sent.
 * FE3  A shard's place is that of its oldest item that was not taken yet; without one it is where reading goes on.
 * FE4  A request is sent by the configuration of its shard, which takes a new one between two attempts.
 * FE5  Shards wait for each other at the horizon: a far end refuses what is an hour older than the newest that it has.
 *
 * Bounds: queue_config.capacity items a shard, and the request that is under way. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_QUEUE_MANAGER_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_QUEUE_MANAGER_INT_H

#include "longterm/remote/send/post_io.h"
#include "longterm/remote/send/progress_int.h"
#include "longterm/remote/send/sharding_int.h"
#include "longterm/remote/send/stats_int.h"
#include "longterm/remote/sender_io.h"

struct remote_sender {
    struct remote_sender_options o;
    struct http_client *client;
    struct symtab *texts;
    struct message_writer writer;
    struct family_table families;
    mono_ms families_at;
    struct sender_stats stats;
    struct far_end **far;
    size_t far_count;
    bool applied; /* a configuration was: files of entries are this process's own */
    struct moving_rate in;
    struct loop_timer look, gather;
    struct loop_call wake;
    /* Of the committing threads. */
    atomic_bool woken, active;
    _Atomic uint64_t came; /* items since the last look */
    _Atomic int64_t newest_t;
};
/* What targets say is asked for again if it is old. */
void sender_refresh_families(struct remote_sender *s, int64_t age_ms);

struct shard {
    struct far_end *to;
    size_t number;
    struct out_batch *first, *last, *sending;
    size_t batches;                /* first .. last */
    struct message_result message; /* of what is being sent */
    struct post post;
    void *owner; /* of post.config */
    struct stopwatch watch;
    struct item_place resume, doubt; /* what an earlier process had sent, and what it was sending */
    int64_t newest_t;
};

struct far_end {
    struct remote_sender *sender;
    const struct remote_write_config *config;
    void *owner;
    struct str name, url; /* in metrics and logs; owned */
    struct str hash;      /* of the configuration; owned */
    struct sign_in *sign_in;
    bool v2;
    struct series_table series;
    struct progress_file file;
    struct far_stats stats;
    uint64_t pending[OUT_KINDS];
    int64_t highest_t, highest_sent_t;

    /* reading */
    struct tail *tail;
    struct tail_batch record;
    bool has_record, blocked, resuming;
    size_t item;             /* next of the record */
    struct tail_place place; /* behind the last record */
    int64_t horizon;         /* a later sample is read when all before it were taken (FE5) */
    bool at_horizon;
    struct loop_timer more;

    /* sending */
    struct shard **shards;
    size_t shards_count, shards_next; /* shards_next: as soon as nothing is on its way */
    struct out_batch *spare;
    uint32_t batches_opened;
    struct loop_timer deadline;
    bool flushing;
    struct moving_rate dropped, sent, busy;
    mono_ms sent_at, no_resharding_until, warned_at;

    /* metadata of version 1.0 */
    struct post metadata;
    void *metadata_owner;
    size_t metadata_cursor, metadata_count;
    struct loop_timer metadata_timer;
};

/* It goes on from `before`; without shards there, from the end of the log. `path` is that of its file. The caller has checked the
 * configuration. */
struct far_end *far_end_new(struct remote_sender *s, const struct remote_write_config *c,
                            struct labels external, void *owner, struct str name, struct str hash,
                            struct str path, struct progress *before);
/* The same configuration in new memory: secrets may differ. */
void far_end_configure(struct far_end *f, const struct remote_write_config *c,
                       struct labels external, void *owner);
void far_end_free(struct far_end *f);
void far_end_pump(struct far_end *f); /* there may be something to read */
void far_end_look(struct far_end *f); /* every SHARDING_LOOK_MS */
void far_end_flush(struct far_end *f);
bool far_end_is_through(const struct far_end *f);
struct str far_end_shown_url(struct str url); /* without its password; the caller's */

/* ---- shard_io.c ---- */

void shards_make(struct far_end *f, size_t n,
                 const struct progress *before); /* before: what the file said; may be NULL */
void shards_free(struct far_end *f);
bool shards_idle(const struct far_end *f); /* nothing waits, nothing is on its way */
/* Sends what is due, arms the timer for what will be, and shows how much waits. */
void shards_go(struct far_end *f);
void shards_configure(struct far_end *f); /* after far_end_configure() */
static inline struct shard *shard_of(const struct far_end *f, const struct out_series *s)
{
    return f->shards[f->shards_count > 1 ? s->hash % f->shards_count
                                         : 0]; /* spares most far ends the division */
}
struct out_batch *shard_waiting_with(
    const struct far_end *f,
    const struct out_series *s); /* its newest sample; NULL: that has left */
void shards_hold(const struct far_end *f, uint32_t segment); /* out_batch_hold() */
/* The batch that the item at `place` goes to; NULL: the shard is full. */
struct out_batch *shard_room(struct shard *s, struct item_place place);
struct item_place far_end_place(const struct far_end *f); /* where reading goes on */
struct shard_progress shard_progress_of(const struct shard *s);
struct progress far_end_progress(const struct far_end *f); /* the caller's */
void far_end_save(struct far_end *f);                      /* the whole file */
/* The post goes by the configuration that is in force from now on; *owner holds a reference of it. */
void far_end_adopt(const struct far_end *f, struct post *p, void **owner);
void far_end_note(const struct far_end *f); /* all places, into the file that is there */

/* ---- metadata_io.c ---- */

void metadata_start(struct far_end *f);
void metadata_configure(struct far_end *f);
void metadata_stop(struct far_end *f);

#endif
