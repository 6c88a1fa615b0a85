/* The private state of the alert engine, and the functions that its source files share. Everything
 * except the last four runs on the alert thread. A file calls only those below it in this list.
 *
 *      engine.c          events, garbage collection of alerts and the lifecycle
 *      restore.c         the storage directory at startup
 *      completion.c      finished and stalled disk jobs, and the requests that wait for them
 *      attach.c          merging a directory that has become usable
 *      snapshot.c        maintenance and snapshots
 *      merge.c           silences and notification log entries from peers
 *      silences.c        silence requests
 *      heartbeats.c      heartbeats and their alerts
 *      pages.c           the alerts of pages
 *      alerts.c          alerts from senders, rule groups and peers
 *      dispatcher.c      steps of the dispatcher
 *      journal_writer.c  journal batches and test writes
 *      disk_state.c      whether the disk is unusable
 *      space.c           whether the alerts fit the volume
 *      effects.c         the engine's output
 *      disk_job.c        the work of the disk thread
 *      directory.c       reading the directory of a running engine
 *      lock.c            the lock of the directory
 *      volume.c          the budget of the volume */
#ifndef TOCSIN_ENGINE_ENGINE_INT_H
#define TOCSIN_ENGINE_ENGINE_INT_H

#include "base/mem.h"
#include "base/steady_clock.h"
#include "base/stopwatch.h"
#include "engine/alert_digest.h"
#include "engine/directory_int.h"
#include "engine/engine.h"

#include <stdatomic.h>

enum journal_type { /* The types of journal records. See docs/developers/formats/journal.md. */
                    JOURNAL_SILENCE = 1,
                    JOURNAL_NFLOG = 2,
                    JOURNAL_ALERT = 3,
                    JOURNAL_ALERTS = 4,
                    /* Padding that tests whether a write of this size succeeds. */
                    JOURNAL_TEST_WRITE = 5,
                    /* Like JOURNAL_ALERTS, for the record kinds that format version 1 does not
                     * have. */
                    JOURNAL_SOURCES = 6,
};

enum { GATHER_MS = 2 };       /* The longest that a batch waits for more records. */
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
    size_t merged_bytes;
};

/* The phases of a snapshot, in the order in which they run. */
enum snapshot_phase {
    SNAP_IDLE,
    SNAP_GC_SILENCES,
    SNAP_GC_NFLOG,
    SNAP_SILENCES,
    SNAP_NFLOG,
    SNAP_ALERTS,
    SNAP_TOMBSTONES,
    SNAP_TIMERS,
    SNAP_WRITING
};

/* The saving and broadcasting of alert records (alerts.c). */
struct engine_saving {
    mono_ms scan_at, scanned_at; /* The next and the last start of engine_scan_alerts(). */
    uint32_t scan_cursor;        /* 0 unless a scan is in progress. */
    struct buf disk_records, peer_records; /* Encoded, but not yet journaled or broadcast. */
};

/* The garbage collection of alerts (engine.c). */
struct engine_alert_gc {
    mono_ms regular_at;
    mono_ms early_at; /* The next early collection while the memory budget is tight. */
    enum { GC_IDLE, GC_REGULAR, GC_EARLY } state; /* Memory pressure starts an early one. */
    uint32_t cursor;
    uint64_t over_budget_logged; /* The number of rejected alerts that have been logged. */
};

/* The configured heartbeats (heartbeats.c). */
struct engine_heartbeats {
    struct heartbeat *v;
    size_t n;
    struct notify_receivers *owner; /* Keeps their configuration alive. */
    mono_ms step_at;                /* When engine_heartbeats_step() is due. */
};

/* The progress of pages.c. */
struct engine_pages {
    struct notify_receivers *receivers; /* Retained, for the external URL. */
    uint64_t version;                   /* That of the struct page_list at the last step. */
    mono_ms step_at;
};

/* The schedule of journal batches and syncs (journal_writer.c). */
struct engine_writer {
    struct engine_request_list waiting; /* Requests that wait for a write, in ticket order. */
    uint64_t sync_ticket;               /* Batches are synced until this record is written. */
    uint64_t written_ticket;            /* The last record that was written. */
    bool unsynced;                      /* Data has been written but not synced. */
    bool gathering; /* The next batch waits for more records, at most until gather_until. */
    mono_ms gather_until;
    size_t gather_count; /* The number of requests that the last synced batch completed. */
    mono_ms sync_at;     /* The next sync, test write or ALERT_RECORD_SAVED record. */
    mono_ms saved_at;    /* The last ALERT_RECORD_SAVED record. */
    mono_ms written_at;  /* The last successful write. */
};

/* Each state leads to the next, or back to the first when no job is overdue any more. */
enum disk_latency {
    DISK_RESPONSIVE,
    DISK_STALLED,   /* A job has taken longer than ENGINE_STALL_MS. */
    DISK_TIMED_OUT, /* A job or a request has waited for ENGINE_REQUEST_TIMEOUT_MS. */
};

/* The last failure. Only a successful write ends it. */
enum disk_fault {
    DISK_OK,
    DISK_FULL, /* The reserve still takes the silences. */
    DISK_FAILING,
    DISK_LOCKED, /* By another process. */
};

/* The jobs and the health of the disk (disk_state.c, journal_writer.c and completion.c). */
struct engine_disk {
    struct engine_job jobs[ENGINE_JOB_KINDS];
    bool outstanding[ENGINE_JOB_KINDS]; /* The disk thread has the job. */
    mono_ms posted_at[ENGINE_JOB_KINDS];
    enum disk_fault fault;
    enum disk_latency latency;
    bool records_dropped; /* Since the last successful write. */
    mono_ms stall_check_at;
    size_t test_write_bytes; /* The size of the next test write, based on the write that failed. */
    struct buf error;        /* Describes the fault. */

    /* An unusable disk is reported until the changes of that period are saved. */
    bool needs_snapshot;         /* The journal may lack some of them. */
    uint64_t unsaved_ticket;     /* The last of their records. */
    _Atomic int64_t alert_at_ms; /* The monotonic start of the alert. Any thread may read it. */
};

/* The engine's access to the storage directory (attach.c). */
struct engine_attach {
    enum { DIRECTORY_DETACHED, DIRECTORY_MERGING, DIRECTORY_ATTACHED } state;
    uint64_t count;         /* How often the engine has become attached. */
    _Atomic uint64_t epoch; /* See alert_engine_directory_epoch(). */
    mono_ms retry_at;
    bool was_last_attempt;          /* The latest attempt began during the shutdown. */
    struct directory_reader reader; /* ENGINE_JOB_ATTACH lends it to the disk thread. */

    /* The progress of the merge. */
    struct str unmerged[REPLICATED_STATES];
    bool merges_alerts;
    size_t alerts_cursor;
};

enum alert_storage { ALERTS_STORED, ALERTS_IN_MEMORY, ALERTS_RETURNING };

/* The use of the volume (space.c). */
struct engine_space {
    enum alert_storage storage;
    struct volume_budget budget;
    uint64_t alerts_bytes, journal_bytes; /* The sizes of the files. */
    uint64_t needed_bytes; /* The part of alerts_bytes for which engine_alert_is_needed() held. */
    uint64_t state_bytes;  /* The silences and the notification log, as last encoded. */
    mono_ms measure_at;    /* The first disk job from then on measures the volume. */
    mono_ms review_at;     /* The next estimate of the size of the alerts. */
    uint32_t estimates;
};

/* The progress of maintenance and of its snapshot (snapshot.c). */
struct engine_snapshot {
    enum snapshot_phase phase;
    mono_ms next_at;
    bool is_requested; /* A snapshot is needed that has not rotated the journal yet. */
    bool has_failed;   /* The outcome of the last snapshot. */
    /* The position within the phase. Each phase uses one of these. */
    uint64_t record_cursor;
    uint32_t alert_cursor;
    size_t cursor;
    size_t silences_bytes, nflog_bytes;
    struct alert_sums sums;
    uint32_t alerts_sum;                   /* The checksum of the pieces so far. */
    uint64_t needed_bytes, optional_bytes; /* The encoded alerts, by engine_alert_is_needed(). */
    struct steady_clock clock;
    struct stopwatch phase_watch;
    double phase_seconds[SNAP_WRITING];
};

struct alert_engine {
    struct alert_engine_options options;
    enum { ENGINE_RUNNING, ENGINE_STOPPING, ENGINE_STOPPED } state;

    /* The alerting state. */
    struct alert_store *alerts;
    struct rule_groups *rule_groups;
    struct silence_store *silences;
    struct nflog *nflog;
    struct dispatch *dispatch;
    struct reporter *reporter;
    struct engine_heartbeats heartbeats;
    struct engine_pages pages;
    struct engine_alert_gc gc;

    /* Persistence. */
    struct fs *fs;
    struct engine_attach attach;
    struct arena paths;
    struct journal *journal;
    struct engine_writer writer;
    struct engine_disk disk;
    struct volume volume;
    struct engine_space space;
    struct engine_saving saving;
    struct engine_snapshot snapshot;

    /* State from peers. */
    struct replicated_state replicated[REPLICATED_STATES];
    struct merge_entry *merge_queue, **merge_queue_last;
    struct alert_digest *digest;
    uint8_t *rejected_filter; /* The Bloom filter of alerts.c, or NULL if it is empty. */

    struct engine_output out;
    struct alert_engine_stats stats;
    struct buf scratch;        /* Holds the record that is being encoded. */
    struct arena record_arena; /* Holds the records that are being decoded. */
};

/* ---- effects.c ---- */

/* Appends an empty effect and returns it. The pointer is valid until the next effect is added. */
struct engine_effect *engine_add_effect(struct alert_engine *engine, enum engine_effect_kind kind);

/* Emits a broadcast or relay effect with a copy of bytes, unless clustering is disabled. */
void engine_emit_record(struct alert_engine *engine, enum engine_effect_kind kind, struct str key,
                        struct str bytes);

/* Completes a request. */
void engine_respond(struct alert_engine *engine, struct engine_request *request, bool ok);

/* Completes a request successfully although its records have not been written. */
void engine_respond_from_memory(struct alert_engine *engine, struct engine_request *request);

/* ---- disk_job.c ---- */

/* Closes and removes the unfinished alerts file of a snapshot job, if there is one. */
void engine_job_discard_pieces(struct engine_job *job);

/* ---- space.c ---- */

/* Computes the budget from a new measurement. */
void engine_space_set_usage(struct alert_engine *engine, const struct volume_usage *usage);

/* Stops storing alerts until they fit again. */
void engine_space_exhausted(struct alert_engine *engine);

/* Returns true if a record about alerts may be journaled. Calls engine_space_exhausted() if it does
 * not fit. */
bool engine_space_admit_record(struct alert_engine *engine, size_t bytes);

/* Returns false for a resolved alert that no group holds. Garbage collection could free it at any
 * time, so a snapshot may omit it. */
bool engine_alert_is_needed(const struct alert_slot *slot, struct wire_time now);

/* Returns the space that a snapshot may spend on such alerts and on tombstones. */
uint64_t engine_space_optional_bytes_max(const struct alert_engine *engine);

/* Reports a successful snapshot, and the size of the needed alerts in it. */
void engine_space_snapshot_written(struct alert_engine *engine, uint64_t needed_bytes);

/* Requests a snapshot if that frees space or stores the alerts again. Call it only when due. */
void engine_space_step(struct alert_engine *engine, struct engine_time now);
mono_ms engine_space_deadline(const struct alert_engine *engine);

/* ---- disk_state.c ---- */

/* Returns true if a silence cannot be stored in time, so that no request waits for the disk. */
bool engine_disk_is_unusable(const struct alert_engine *engine);

/* Allows writes. The engine must hold the lock and have the content of the directory. */
void engine_set_attached(struct alert_engine *engine);

/* Stops all writes, and schedules the next attempt of attach.c. */
void engine_detach(struct alert_engine *engine, struct engine_time now, const struct err *why);

/* Records a failed write or sync. batch may be NULL if no silence was being written. */
void engine_write_failed(struct alert_engine *engine, struct engine_time now, const struct err *why,
                         const struct journal_batch *batch);

/* Updates the gauge and the condition of the built-in alert. */
void engine_publish_disk_state(struct alert_engine *engine, struct engine_time now);

/* ---- dispatcher.c ---- */

/* Runs a step of the dispatcher and journals its changes. event may be NULL, as for
 * dispatch_step(). */
void engine_run_dispatcher(struct alert_engine *engine, struct engine_time now,
                           const struct dispatch_event *event);

/* Brings the next engine_scan_alerts() forward to `at`, unless it is earlier already.
 * INT64_MAX has no effect. */
void engine_scan_alerts_by(struct alert_engine *engine, struct engine_time now, wall_ms at);

/* ---- alerts.c ---- */

/* Passes at most DISPATCH_ALERTS_MAX alerts to the dispatcher, and saves and reports the
 * changes. */
void engine_apply_alerts(struct alert_engine *engine, struct engine_time now,
                         struct dispatch_alert *alerts, size_t n, enum alert_origin origin);

/* Stores and journals the alerts of a request, and sets its over_budget. The caller responds. */
void engine_store_alerts(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request);

/* Stores an alert that the engine itself has created, as if a client had sent it. */
void engine_put_own_alert(struct alert_engine *engine, struct engine_time now,
                          const struct alert_spec *spec);

/* Performs one slice of the scan that applies rule_groups_review() and saves deferred changes. */
void engine_scan_alerts(struct alert_engine *engine, struct engine_time now);
mono_ms engine_scan_deadline(const struct alert_engine *engine);

/* Lets anti-entropy fetch the alerts that a limit has rejected again. */
void engine_forget_rejected_alerts(struct alert_engine *engine);

/* ---- heartbeats.c ---- */

/* Replaces the heartbeats with those of config, or removes them if it is NULL. */
void engine_heartbeats_configure(struct alert_engine *engine, const struct dispatch_config *config);

/* Records the heartbeats that a request pings or that its alerts match. */
void engine_heartbeats_receive(struct alert_engine *engine, struct engine_time now,
                               const struct engine_request *request);

/* Fires, renews and resolves the HeartbeatMissed alerts. */
void engine_heartbeats_step(struct alert_engine *engine, struct engine_time now);
void engine_heartbeats_update_gauges(struct alert_engine *engine, struct engine_time now);

/* ---- pages.c ---- */

/* Takes the external URL from config, which is NULL at the end. */
void engine_pages_configure(struct alert_engine *engine, const struct dispatch_config *config);

/* Fires and resolves the alerts of pages. Call it only when due. */
void engine_pages_step(struct alert_engine *engine, struct engine_time now);
mono_ms engine_pages_deadline(const struct alert_engine *engine);

/* ---- journal_writer.c ---- */

struct engine_request *engine_request_list_pop(struct engine_request_list *list);

/* Buffers the record of a change that has already been applied. If the buffer is full, or the
 * volume has no room for alerts, the record is dropped and a later snapshot covers it. */
void engine_journal_append(struct alert_engine *engine, enum journal_type type, struct str record);

/* Buffers the record of a silence request. The request completes after the sync, or at once if the
 * disk is unusable. */
void engine_journal_silence(struct alert_engine *engine, struct engine_request *request,
                            struct str record);

/* Encodes an ALERT_RECORD_SAVED record. The result points into the engine's scratch buffer. */
struct str engine_saved_record(struct alert_engine *engine, struct engine_time now);

/* Queues the request until the most recent record is written. */
void engine_await_write(struct alert_engine *engine, struct engine_request *request);

/* Returns the start time of the oldest outstanding write or sync, or MONO_NEVER. */
mono_ms engine_oldest_job_time(const struct alert_engine *engine);

/* Hands the job of this kind to the disk thread. It must not be outstanding. */
void engine_post_job(struct alert_engine *engine, struct engine_time now,
                     enum engine_job_kind kind);
/* Starts the periodic sync or test write if it is due. */
void engine_disk_step(struct alert_engine *engine, struct engine_time now);
mono_ms engine_disk_deadline(const struct alert_engine *engine);

/* ---- completion.c ---- */

/* Detects a stalled write or sync, and completes the requests that have waited too long. */
void engine_check_stall(struct alert_engine *engine, struct engine_time now);

/* ---- silences.c ---- */

/* Validates, applies, broadcasts and journals a silence request. */
void engine_change_silence(struct alert_engine *engine, struct engine_time now,
                           struct engine_request *request);

/* ---- attach.c ---- */

/* Starts an attempt to lock and read the directory, or merges a slice. Call it only when due. */
void engine_attach_step(struct alert_engine *engine, struct engine_time now);
mono_ms engine_attach_deadline(const struct alert_engine *engine);
void engine_attach_job_done(struct alert_engine *engine, struct engine_time now,
                            const struct engine_job *job);

/* ---- merge.c ---- */

/* Merges and journals one slice of checked records, and returns the remaining bytes. */
struct str engine_merge_slice(struct alert_engine *engine, struct engine_time now,
                              const struct replicated_state *replicated, struct str bytes,
                              bool *changed);

void engine_merge_step(struct alert_engine *engine, struct engine_time now);
void engine_merge_queue_free(struct alert_engine *engine);

/* ---- snapshot.c ---- */

/* Starts a snapshot unless one is in progress. */
void engine_snapshot_start(struct alert_engine *engine);
void engine_snapshot_step(struct alert_engine *engine, struct engine_time now);

/* Continues with the next piece, or ends the snapshot. */
void engine_snapshot_job_done(struct alert_engine *engine, struct engine_time now,
                              struct engine_job *job);
mono_ms engine_snapshot_deadline(const struct alert_engine *engine);

/* Observes the clock, and returns whether expired silences and log entries may be deleted. */
bool engine_trusts_clock(struct alert_engine *engine, struct engine_time now);

#endif
