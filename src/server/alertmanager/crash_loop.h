/* Detects a crash loop of the main process, and decides on safe mode.
 *
 * Alertmanager loses its alerts in a crash, so an alert that triggers a bug is gone afterwards.
 * tocsin would restore that alert from its disk or its peers, and crash again. After repeated
 * crashes, it therefore starts without its stored alerts and history, and takes none from its peers
 * for a while. docs/developers/formats/crashes.md specifies the file and the rule. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_CRASH_LOOP_H
#define TOCSIN_SERVER_ALERTMANAGER_CRASH_LOOP_H

#include "base/clock.h"
#include "base/fs.h"

/* Describes one run of the server. */
struct crash_record {
    wall_ms crashed_at; /* 0 unless the run ended by a fault signal. */
    wall_ms started_at;
    wall_ms safe_until; /* The end of the latest safe mode, or 0. */
    int64_t crashes;    /* The consecutive runs before this one that crashed early. */
    bool is_running;    /* The run has not shut down. It stays set after a crash or a kill. */
};

struct crash_decision {
    struct crash_record run; /* The new run, which is in safe mode until run.safe_until. */
    bool sets_alerts_aside;  /* The stored alerts must not be loaded. */
    bool is_clean_start;     /* The previous run shut down, or there was none. */
};

/* Decides how a run that starts at `now` begins. `last` is the previous run, or all zeros. Its
 * fields may have any value. The function is pure. */
struct crash_decision crash_loop_decide(struct crash_record last, wall_ms now);

/* Decides from the record in the storage directory `dir`, replaces that record, and has a crash of
 * this process added to it. If alerts are set aside, it keeps their files in `dir`/crashed and
 * removes the history. Errors are logged and never prevent the start.
 *
 * Must be called at most once, on the main thread, after the directory is locked and before stored
 * state is read. */
struct crash_decision crash_loop_begin(struct fs *fs, struct str dir, wall_ms now);

/* Adds to the record that this run has shut down. It does nothing unless crash_loop_begin() has
 * opened the record, and logs an error. May be called on any thread that can wait for the disk,
 * while the directory is still locked. */
void crash_loop_end(void);

#endif
