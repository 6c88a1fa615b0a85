/* What the alert half remembers, and what may be said of it before it is safe. The keeper owns the alert store, the silences,
 * the notification log and the dispatcher over them, and knows what of each is on the disk:
 *
 *     event, now -> keeper_...() -> effects (keeper_out), keeper_deadline()
 *
 * The rule. A silence, its edit and its expiry are in force, passed on and answered once their record is synced, all three at
 * the same moment; refused, they leave no trace. Alerts and log entries are facts: they count at once, are written before the
 * answer and synced within KEEPER_SYNC_MS, and when the disk refuses them they are kept in memory until it does not.
 *
 * Every ask is answered within KEEPER_ANSWER_MS, whatever the disk does. Recovery is by itself: while the disk is in trouble it
 * is tried each KEEPER_SYNC_MS, and a snapshot then takes the place of what it may have lost.
 *
 * Nothing here reads a clock, blocks, or works longer than a slice. The disk's work is a struct keeper_job that some other
 * thread performs. Thread: the alert thread, unless something else is said. */
#ifndef TOCSIN_CLUSTER_ENGINE_H
#define TOCSIN_CLUSTER_ENGINE_H

#include "alert/record.h"
#include "alert/store.h"
#include "base/fs.h"
#include "base/log.h"
#include "cluster/journal/journal.h"
#include "dispatch/dispatch.h"
#include "dispatch/nflog/nflog.h"
#include "model/replica.h"
#include "silence/silence.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define KEEPER_SYNC_MS   1000
#define KEEPER_ANSWER_MS 4000 /* clients are promised 5 s */
#define KEEPER_STALL_MS  1000 /* a disk that takes longer is told of */
#define KEEPER_SKEW_MS   5000 /* so is a clock that differs by more */

struct keeper_now { /* one instant by both clocks */
    mono_ms mono;
    struct wire_time wall;
};

struct keeper_options {
    struct alert_store_options alerts;
    struct silence_options silences;
    int64_t retention_ms; /* of the notification log */
    struct dispatch_options dispatch;
    struct rng rng; /* ids of silences */
    int64_t maintenance_ms, alerts_gc_ms;
    size_t
        trouble_bytes_max; /* kept for a disk in trouble; a snapshot has what is beyond. 0: 8 MiB */
    bool clustered;        /* what changes is news for peers */
};

/* ---- Asks ---- */

enum keeper_what { KEEPER_PUT_ALERTS, KEEPER_SET_SILENCE, KEEPER_EXPIRE_SILENCE };
struct
    keeper_ask { /* the caller's, with all that it points to, until it is answered by KEEPER_ANSWER */
    enum keeper_what what;
    void *user;
    const struct alert_spec *specs; /* KEEPER_PUT_ALERTS */
    size_t specs_count;
    const struct silence_spec *silence; /* KEEPER_SET_SILENCE */
    struct str id;                      /* KEEPER_EXPIRE_SILENCE */
    char *id_out;                       /* KEEPER_SET_SILENCE: SILENCE_ID_TEXT bytes */
    bool ok;
    struct err *err; /* ERR_IO: it could not be written. Else as silence_store_set() */

    /* the keeper's */
    struct keeper_ask *next;
    uint64_t ticket;
    mono_ms since;
    struct silence_changes changes;
};

/* ---- The disk's work ---- */

enum keeper_job_kind { KEEPER_WRITE, KEEPER_SYNC, KEEPER_SNAPSHOT, KEEPER_JOBS };
enum keeper_file_kind { KEEPER_FILE_SILENCES, KEEPER_FILE_NFLOG, KEEPER_FILE_ALERTS, KEEPER_FILES };
struct keeper_file {
    struct str path;
    struct buf bytes;
};
struct keeper_job {
    enum keeper_job_kind kind;
    struct fs *fs;
    struct journal *journal;
    struct journal_batch batch; /* KEEPER_WRITE */
    bool sync;
    struct keeper_file
        files[KEEPER_FILES]; /* KEEPER_SNAPSHOT: replaced one by one, then the journal is folded */
    size_t files_done;
    uint64_t drop_before; /* segments below this one are covered by the snapshot */
    double seconds;       /* that a snapshot took */
    bool ok;
    struct err err;
};
/* Does a part of the job; true while there is more, which may be done after other jobs. The disk thread. */
bool keeper_job_step(struct keeper_job *job);

/* ---- Effects ---- */

enum keeper_effect_kind {
    KEEPER_ANSWER,    /* ask: it is the caller's again */
    KEEPER_BROADCAST, /* key, bytes: news for the peers */
    KEEPER_RELAY,     /* the same, heard from one of them */
    KEEPER_DISK, /* job: to be performed after those before it, and given back by keeper_job_done() */
    KEEPER_CHANGED, /* change: a silence that is in force now, or over */
    KEEPER_ALERT, /* alert, fires: a new one, or one of which something else is said than before */
    KEEPER_LOG,   /* level, text, fields: one line */
};
struct keeper_effect {
    enum keeper_effect_kind kind;
    struct keeper_ask *ask;
    struct str key, bytes;
    struct keeper_job *job;
    struct silence_change change; /* valid until the reset */
    const struct alert *alert;    /* the same */
    bool fires;
    wall_ms ended; /* unless it fires: when it ran out, or the first replica heard of its end */
    enum log_level level;
    const char *text;
    const struct log_field *fields;
    size_t fields_count;
};
/* Everything since the last reset. Of the dispatcher's effects, NOTIFY_RECORD and NOTIFY_RECORD_AGAIN are for the peers only:
 * what goes into the journal is there. */
struct keeper_out {
    struct notify_out notify;
    struct keeper_effect *v;
    size_t n, capacity;
    struct arena arena;
};

struct keeper_stats {
    struct gauge stalled_seconds, clock_ahead_seconds, clock_off_seconds;
    struct counter failures;
};
extern const struct metric_desc keeper_metrics[];
extern const size_t keeper_metrics_count;

/* ---- Life ---- */

struct keeper;
struct keeper *keeper_new(const struct keeper_options *options, mono_ms now);
void keeper_free(
    struct keeper
        *k); /* no job is out. Asks that still wait are forgotten: keeper_end() answers them */
/* Takes the folder and restores what is in it; makes it if need be. `owner` says to others who has it. Before the first event.
 * Errors: the folder is another process's, cannot be written, or holds a snapshot that cannot be read. A disk that is full is
 * none: the alert half works without. */
MUST_CHECK bool keeper_open(struct keeper *k, struct fs *fs, struct str dir, struct str owner,
                            struct keeper_now now, struct err *err);
/* The end is near: further asks are refused, and a last snapshot is made. keeper_is_done() says when. */
void keeper_stop(struct keeper *k, struct keeper_now now);
bool keeper_is_stopping(const struct keeper *k);
bool keeper_is_done(const struct keeper *k);
void keeper_end(struct keeper *k); /* refuses who still waits */

struct keeper_out *keeper_out(struct keeper *k);
void keeper_out_reset(struct keeper *k);

/* ---- Events ---- */

void keeper_ask(struct keeper *k, struct keeper_now now, struct keeper_ask *ask);
/* Any event of the dispatcher's but alerts. NULL: a silence may have changed its state. DISPATCH_SHORT collects alerts, too. */
void keeper_feed(struct keeper *k, struct keeper_now now, const struct dispatch_event *ev);
/* Alerts that a peer told of. */
void keeper_merge_alerts(struct keeper *k, struct keeper_now now, struct dispatch_alert *alerts,
                         size_t n);
/* Who says that alerts fire, by a peer; and a source that is dead (alert/store.h, voices). */
void keeper_hear_voices(struct keeper *k, struct keeper_now now, const struct alert_record *record);
void keeper_silence_source(struct keeper *k, struct keeper_now now, uint64_t source);
/* Now and then, for the source that only this node hears: alert_store_repeat_voice(). */
void keeper_repeat_voice(struct keeper *k, struct keeper_now now, uint64_t source,
                         enum alert_repeat which);
/* What a peer says under a key; bytes are taken over. Records have passed their replica's check. */
void keeper_hear(struct keeper *k, struct keeper_now now, struct str key, struct buf *bytes);
/* All that peers were asked for by NOTIFY_HEAR `id` has been heard. */
void keeper_heard(struct keeper *k, struct keeper_now now, uint64_t id);
void keeper_job_done(struct keeper *k, struct keeper_now now, struct keeper_job *job);
/* keeper_deadline() has come. */
void keeper_step(struct keeper *k, struct keeper_now now);
/* The end of a turn in which anything happened: what it left for the disk goes there as one batch, or a moment later. */
void keeper_flush(struct keeper *k, struct keeper_now now);
mono_ms keeper_deadline(const struct keeper *k); /* in the past while there is work left */
/* Has the disk taken anything lately? If not, it is tried. For readiness probes of a node that is idle. */
void keeper_probe(struct keeper *k, struct keeper_now now);

/* ---- What it keeps ---- */

/* Why a silence would be refused now; empty: it would not. Valid until the next event. */
struct str keeper_trouble(const struct keeper *k);
void keeper_collect(struct keeper *k,
                    struct keeper_now now); /* gauges that need a walk, or the time */
struct keeper_stats *keeper_stats(struct keeper *k);
struct alert_store *keeper_alerts(struct keeper *k);
struct silence_store *keeper_silences(struct keeper *k);
struct nflog *keeper_nflog(struct keeper *k);
struct dispatch *keeper_dispatch(struct keeper *k);
const struct replica *keeper_replica(const struct keeper *k,
                                     struct str key); /* any thread; NULL: none has this key */

#endif
