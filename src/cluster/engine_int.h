/* The keeper's state, grouped by the file that changes it, and what the files do for each other:
 *
 *     engine.c     events and effects, the dispatcher's step
 *     disk.c       what is written when, who waits for it, a disk in trouble
 *     silences.c   commands about silences: planned, written, in force
 *     merge.c      what peers say, and by which clock
 *     snapshot.c   collection, the files
 *     restore.c    the folder at start */
#ifndef TOCSIN_CLUSTER_ENGINE_INT_H
#define TOCSIN_CLUSTER_ENGINE_INT_H

#include "base/map.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "cluster/engine.h"

enum journal_type { /* docs/formats/journal.md */
                    JOURNAL_SILENCE = 1,
                    JOURNAL_NFLOG = 2,
                    JOURNAL_ALERT = 3,
                    JOURNAL_ALERTS = 4,
                    JOURNAL_TRIAL = 5, /* nothing: does the disk take this much? */
};

enum { SLICE_RECORDS = 500 }; /* merged or collected in one go */

struct ask_list { /* oldest first */
    struct keeper_ask *first, **last;
    size_t n;
};

struct heard { /* a peer's state that is being merged */
    struct heard *next;
    const struct replica *replica;
    struct buf bytes;
    size_t at;
    uint64_t answers; /* not 0: nothing to merge, but the end of the answer to this NOTIFY_HEAR */
};

enum snapshot_phase {
    SNAP_IDLE,
    SNAP_GC_SILENCES,
    SNAP_GC_NFLOG,
    SNAP_SETTLE,
    SNAP_SILENCES,
    SNAP_NFLOG,
    SNAP_ALERTS,
    SNAP_TIMERS,
    SNAP_WRITING
}; /* one after the other */

struct keeper {
    struct keeper_options o;
    struct fs *fs;
    struct fs_file *lock;
    struct alert_store *alerts;
    struct silence_store *silences;
    struct nflog *nflog;
    struct dispatch *dispatch;
    struct replica replicas[2];
    struct keeper_out out;
    struct keeper_stats stats;
    struct buf scratch, scratch_times;
    bool stopping, done;

    /* disk.c */
    struct journal *journal;
    struct keeper_job jobs[KEEPER_JOBS];
    bool job_out[KEEPER_JOBS];
    mono_ms job_since[KEEPER_JOBS];
    bool has_command;        /* came since the last batch */
    bool unsynced;           /* something was written and not synced */
    bool lossy;              /* records were left out: only a snapshot has everything */
    struct ask_list waiting; /* by ticket */
    size_t gather_count;     /* how many the last synced batch answered */
    mono_ms gather_until, sync_at, saved_at, written_at;
    bool gathering;
    bool failing;  /* the last write was refused */
    bool hanging;  /* a job takes longer than KEEPER_STALL_MS */
    bool given_up; /* who waited for it was answered */
    mono_ms look_at;
    size_t trial_bytes; /* as much as was refused */
    struct buf trouble;

    /* silences.c */
    struct map busy;         /* id -> the ask that is about to change it */
    struct ask_list blocked; /* by it */

    /* merge.c */
    struct heard *heard, **heard_last;
    int64_t ahead_ms; /* the most that a peer's clock was, lately */
    mono_ms ahead_seen;
    mono_ms begin_at; /* silences that have begun by that clock are looked for */

    /* snapshot.c */
    enum snapshot_phase phase;
    uint64_t settle_ticket;
    uint64_t replica_cursor;
    uint32_t alert_cursor;
    size_t cursor;
    struct stopwatch phase_watch;
    double phase_seconds[SNAP_WRITING];
    mono_ms maintenance_at, gc_at;
    bool fold_again; /* once the one that is under way has ended */
    uint32_t gc_cursor;
    bool gc_under_way, gc_early;
    struct arena arena; /* paths */
};

/* ---- engine.c ---- */

struct keeper_effect *keeper_effect(struct keeper *k, enum keeper_effect_kind kind);
void keeper_say(struct keeper *k, enum keeper_effect_kind kind, struct str key,
                struct str bytes); /* copied */
void keeper_answer(struct keeper *k, struct keeper_ask *ask, bool ok);
#define KEEPER_TELL(k, level, text, ...)                                                           \
    keeper_tell(k, level, text, (const struct log_field[]){ __VA_ARGS__ },                         \
                sizeof((const struct log_field[]){ __VA_ARGS__ }) / sizeof(struct log_field))
void keeper_tell(struct keeper *k, enum log_level level, const char *text,
                 const struct log_field *fields, size_t n);

/* ---- disk.c ---- */

void keeper_ask_add(struct ask_list *l, struct keeper_ask *ask);
struct keeper_ask *keeper_ask_take(struct ask_list *l);
/* A fact: it happened, and is written when that is possible. */
void keeper_note(struct keeper *k, enum journal_type type, struct str record);
struct str keeper_saved_record(struct keeper *k,
                               struct keeper_now now); /* "alive until now"; in k->scratch */
/* Answers once the record numbered by ask->ticket, or for alerts the last one noted, is written. */
void keeper_wait(struct keeper *k, struct keeper_ask *ask);
mono_ms keeper_oldest_job(
    const struct keeper
        *k); /* since when the journal waits for the disk; MONO_NEVER: it does not */
/* Trouble begins, or goes on; `bytes` were refused. */
void keeper_disk_failed(struct keeper *k, const struct err *why, size_t bytes);
void keeper_post(struct keeper *k, struct keeper_now now, enum keeper_job_kind kind);
void keeper_disk_step(struct keeper *k, struct keeper_now now);
mono_ms keeper_disk_deadline(const struct keeper *k);

/* ---- silences.c ---- */

void keeper_plan(struct keeper *k, struct keeper_now now, struct keeper_ask *ask);
void keeper_carry_out(struct keeper *k, struct keeper_ask *ask);
void keeper_refuse(struct keeper *k, struct keeper_ask *ask, enum err_code code, const char *why);
void keeper_plan_blocked(struct keeper *k,
                         struct keeper_now now); /* who waited for another command */

/* ---- merge.c ---- */

void keeper_peers_step(struct keeper *k, struct keeper_now now);
void keeper_compare_clocks(struct keeper *k, struct keeper_now now, struct wire_time written);
/* Those that have begun by the clock of a peer that is ahead. */
void keeper_begin_silences(struct keeper *k, struct keeper_now now);
void keeper_peers_free(struct keeper *k);

/* ---- snapshot.c ---- */

void keeper_maintain(struct keeper *k); /* begins a snapshot, if none is under way */
void keeper_snapshot_step(struct keeper *k, struct keeper_now now);
void keeper_snapshot_done(struct keeper *k, struct keeper_now now, struct keeper_job *job);
mono_ms keeper_snapshot_deadline(const struct keeper *k);

#endif
