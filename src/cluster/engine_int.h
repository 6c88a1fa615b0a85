/* The private state of the alert engine, and the functions that its source files share. The fields
 * are grouped by the file that modifies them. Everything runs on the alert thread.
 *
 *      engine.c          events, effects and the dispatcher
 *      alerts.c          alerts from senders, rule groups and peers
 *      heartbeats.c      heartbeats and their alerts
 *      journal_writer.c  journal batches, waiting requests and disk failures
 *      silences.c        planning and committing silence requests
 *      merge.c           state received from peers
 *      snapshot.c        garbage collection and snapshots
 *      restore.c         the storage directory at startup */
#ifndef TOCSIN_CLUSTER_ENGINE_INT_H
#define TOCSIN_CLUSTER_ENGINE_INT_H

#include "base/map.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "cluster/engine.h"

enum journal_type { /* The types of journal records. See docs/formats/journal.md. */
                    JOURNAL_SILENCE = 1,
                    JOURNAL_NFLOG = 2,
                    JOURNAL_ALERT = 3,
                    JOURNAL_ALERTS = 4,
                    /* Padding that tests whether a write of this size succeeds. */
                    JOURNAL_TEST_WRITE = 5,
                    /* Like JOURNAL_ALERTS, for the record kinds that format version 1 does not have. */
                    JOURNAL_SOURCES = 6,
};

enum { SLICE_RECORDS = 500 }; /* The most records that one step merges or garbage-collects. */

struct engine_request_list { /* A FIFO queue of requests. */
    struct engine_request *first, **last;
    size_t n;
};

/* An entry of the merge queue, which holds peer state that is too large to merge in one step. */
struct merge_entry {
    struct merge_entry *next;
    const struct replicated_state *replica;
    struct buf bytes;
    size_t at;
};

/* The phases of a snapshot, in the order in which they run. */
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
};

struct alert_engine {
    struct alert_engine_options o;
    struct fs *fs;
    struct fs_file *lock;
    struct alert_store *alerts;
    struct silence_store *silences;
    struct nflog *nflog;
    struct dispatch *dispatch;
    struct replicated_state replicas[2];
    struct engine_output out;
    struct alert_engine_stats stats;
    struct buf scratch;
    bool stopping, done;

    /* Owned by alerts.c. */
    struct rule_groups *rule_groups;
    mono_ms scan_at, scanned_at; /* The next and the last start of engine_scan_alerts(). */
    uint32_t scan_cursor;        /* 0 unless a scan is in progress. */
    uint8_t *rejected;           /* The filter of rejected alerts, or NULL if it is empty. */
    struct buf disk_records, peer_records;
    struct arena record_arena;

    /* Owned by heartbeats.c. */
    struct heartbeat *heartbeats;
    size_t heartbeats_count;
    struct notify_receivers *heartbeats_owner; /* Keeps their configuration alive. */
    mono_ms heartbeats_at;                     /* When engine_heartbeats_step() is due. */

    /* Owned by journal_writer.c. */
    struct journal *journal;
    struct engine_job jobs[ENGINE_JOB_KINDS];
    bool job_out[ENGINE_JOB_KINDS];
    mono_ms job_since[ENGINE_JOB_KINDS];
    bool has_command; /* A silence record was proposed since the last batch. */
    bool unsynced;    /* Data has been written but not synced. */
    bool lossy;       /* Records were dropped, so only a snapshot can persist the full state. */
    struct engine_request_list waiting; /* Requests that wait for a write, in ticket order. */
    size_t gather_count; /* The number of requests that the last synced batch completed. */
    mono_ms gather_until, sync_at, saved_at, written_at;
    bool gathering;
    bool failing;   /* The last write failed. */
    bool stalled;   /* A job has taken longer than ENGINE_STALL_MS. */
    bool timed_out; /* The requests that waited for the stalled job have timed out. */
    mono_ms stall_check_at;
    size_t test_write_bytes; /* The size of the next test write, based on the write that failed. */
    struct buf disk_error;

    /* Owned by silences.c. */
    struct map busy; /* Maps a silence ID to the uncommitted request that changes it. */
    struct engine_request_list blocked; /* Requests for an ID that is in busy. */

    /* Owned by merge.c. */
    struct merge_entry *merge_queue, **merge_queue_last;

    /* Owned by snapshot.c. */
    enum snapshot_phase phase;
    uint64_t settle_ticket;
    uint64_t replica_cursor;
    uint32_t alert_cursor;
    size_t cursor;
    struct stopwatch phase_watch;
    double phase_seconds[SNAP_WRITING];
    mono_ms maintenance_at, gc_at;
    bool snapshot_again; /* Another snapshot must start when the current one ends. */
    uint32_t gc_cursor;
    bool gc_under_way, gc_early;
    mono_ms tight_gc_at;         /* The next early collection while the memory budget is tight. */
    uint64_t over_budget_logged; /* The number of rejected alerts that have been logged. */
    struct arena arena;          /* Holds the file paths. */
};

/* ---- engine.c ---- */

/* Appends an empty effect and returns it. The pointer is valid until the next effect is added. */
struct engine_effect *engine_add_effect(struct alert_engine *engine, enum engine_effect_kind kind);

/* Emits a broadcast or relay effect with a copy of bytes, unless clustering is disabled. */
void engine_emit_record(struct alert_engine *engine, enum engine_effect_kind kind, struct str key,
                        struct str bytes);

/* Completes a request. */
void engine_respond(struct alert_engine *engine, struct engine_request *request, bool ok);

/* Emits a log effect. The fields are copied, but text must be a static string. */
#define ENGINE_LOG(engine, level, text, ...)                                                       \
    engine_log(engine, level, text, (const struct log_field[]){ __VA_ARGS__ },                     \
               sizeof((const struct log_field[]){ __VA_ARGS__ }) / sizeof(struct log_field))
void engine_log(struct alert_engine *engine, enum log_level level, const char *text,
                const struct log_field *fields, size_t n);

/* ---- alerts.c ---- */

/* Stores the alerts of a request and responds once their records are written. */
void engine_put_alerts(struct alert_engine *engine, struct engine_time now,
                       struct engine_request *request);

/* Stores an alert that the engine itself has created, as if a client had sent it. */
void engine_put_own_alert(struct alert_engine *engine, struct engine_time now,
                          const struct alert_spec *spec);

/* Schedules a scan for the changes that the store has deferred since the last call. */
void engine_schedule_saves(struct alert_engine *engine, struct engine_time now);

/* Performs one slice of the scan that applies rule_groups_review() and saves deferred changes. */
void engine_scan_alerts(struct alert_engine *engine, struct engine_time now);
mono_ms engine_scan_deadline(const struct alert_engine *engine);

/* Reports that a garbage collection of alerts has ended. */
void engine_alerts_collected(struct alert_engine *engine);

/* ---- heartbeats.c ---- */

/* Replaces the heartbeats with those of config, or removes them if it is NULL. */
void engine_heartbeats_configure(struct alert_engine *engine, const struct dispatch_config *config);

/* Records the heartbeats that a request pings or that its alerts match. */
void engine_heartbeats_receive(struct alert_engine *engine, struct engine_time now,
                               const struct engine_request *request);

/* Fires, renews and resolves the HeartbeatMissed alerts. */
void engine_heartbeats_step(struct alert_engine *engine, struct engine_time now);
void engine_heartbeats_update_gauges(struct alert_engine *engine, struct engine_time now);

/* ---- journal_writer.c ---- */

void engine_request_list_push(struct engine_request_list *l, struct engine_request *request);
struct engine_request *engine_request_list_pop(struct engine_request_list *l);

/* Buffers the record of a change that has already been applied. If the buffer is full, the record
 * is dropped and a later snapshot covers it. */
void engine_journal_append(struct alert_engine *engine, enum journal_type type, struct str record);

/* Encodes an ALERT_RECORD_SAVED record. The result points into the engine's scratch buffer. */
struct str engine_saved_record(struct alert_engine *engine, struct engine_time now);

/* Queues the request until the record with its ticket is written. Posted alerts wait for the most
 * recent record. */
void engine_await_write(struct alert_engine *engine, struct engine_request *request);

/* Returns the start time of the oldest outstanding write or sync, or MONO_NEVER. */
mono_ms engine_oldest_job_time(const struct alert_engine *engine);

/* Enters or stays in the failing state after a write of the given size has failed. */
void engine_disk_failed(struct alert_engine *engine, const struct err *why, size_t bytes);
void engine_post_job(struct alert_engine *engine, struct engine_time now,
                     enum engine_job_kind kind);
void engine_disk_step(struct alert_engine *engine, struct engine_time now);
mono_ms engine_disk_deadline(const struct alert_engine *engine);

/* ---- silences.c ---- */

/* Validates a silence request and proposes its records to the journal. */
void engine_plan_silence(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request);

/* Applies, broadcasts and acknowledges a silence request whose records are synced. */
void engine_commit_silence(struct alert_engine *engine, struct engine_request *request);

/* Fails a silence request and discards its planned changes. */
void engine_reject(struct alert_engine *engine, struct engine_request *request, enum err_code code,
                   const char *why);

/* Plans again the requests that waited for another request on the same silence. */
void engine_plan_blocked(struct alert_engine *engine, struct engine_time now);

/* ---- merge.c ---- */

void engine_merge_step(struct alert_engine *engine, struct engine_time now);
void engine_merge_queue_free(struct alert_engine *engine);

/* ---- snapshot.c ---- */

/* Starts a snapshot unless one is in progress. */
void engine_snapshot_start(struct alert_engine *engine);
void engine_snapshot_step(struct alert_engine *engine, struct engine_time now);
void engine_snapshot_done(struct alert_engine *engine, struct engine_time now,
                          struct engine_job *job);
mono_ms engine_snapshot_deadline(const struct alert_engine *engine);

#endif
