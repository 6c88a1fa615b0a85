/* Decides when an attempt starts, in which sender process, and what follows if that process fails.
 * docs/developers/internals/isolation.md gives the rules and their reasons.
 *
 * The functions perform no I/O. One thread at a time may use a scheduler. */
#ifndef TOCSIN_SERVER_SENDER_SCHEDULER_H
#define TOCSIN_SERVER_SENDER_SCHEDULER_H

#include "base/map.h"
#include "base/memory_policy.h"

#include <sys/queue.h>

/* A lane is a class of attempts. It has its own process if there is room for one. */
enum lane { LANE_SHARED, LANE_SUSPECTS, LANE_REPEATED, LANE_TESTS, LANES };

/* A task only moves forward, and may skip stages, until it ends or its process fails. */
enum task_stage {
    TASK_WAITING,
    TASK_ASSIGNED,  /* It has a process, which has not read it yet. */
    TASK_BEGUN,     /* The process works on it. */
    TASK_DEFERRED,  /* Its rendering waits for a file or an SMTP session. */
    TASK_RENDERED,  /* It waits for a connection. */
    TASK_CONNECTED, /* It waits for the receiver. */
};

/* An attempt. The caller owns it, sets the first six fields and zeroes the others. */
struct task {
    uint64_t integration, delivery; /* Hashes that change with a reload. */
    bool is_first;                  /* It is the first notification of its group. */
    int64_t render_bytes;           /* The estimated memory for its rendering. */
    bool is_test;
    bool was_shed; /* It has given up its memory before. */

    enum task_stage stage;
    enum lane process; /* Valid unless it is waiting. */
    struct task_queue *queue;
    TAILQ_ENTRY(task) link; /* In its queue while it waits, and then in its process. */
    mono_ms queued_at;
    int64_t estimated_us, used_us; /* CPU time. */
    uint64_t turn;                 /* 0 outside of LANE_REPEATED. */
    bool is_guaranteed;            /* It started although it did not fit. */
    bool has_failed;               /* See scheduler_record_failure(). */
};
TAILQ_HEAD(task_list, task);

struct scheduler {
    struct scheduler_process {
        bool exists;               /* Set with its first task. The caller clears it at the exit. */
        mono_ms unavailable_until; /* The caller sets this if the process cannot be started. */
        struct task_list tasks;
        int64_t backlog_us; /* The estimated CPU time until it can read another task. */
    } processes[LANES];
    int64_t process_bytes; /* The caller's estimate of the memory for a further process. */
    int64_t held_bytes;    /* The estimates of all tasks that have a process. */
    int64_t waiting_count;

    /* The remaining fields are private. */
    struct map64 queues, suspicions;
    TAILQ_HEAD(, task_queue) backlog; /* The queues that have waiting tasks. */
    int64_t virtual_us;
    mono_ms suspicions_until;
    struct memory_usage usage;
    int64_t large_bytes, reserve_bytes; /* Parts of held_bytes. */
    int64_t unallocated_bytes;          /* What the tasks have yet to allocate. */
    int64_t unmeasured_bytes;           /* What `usage` may lack. */
    bool last_was_first;                /* The latest task to start had is_first set. */
    struct scheduler_turn {
        uint64_t number;
        int64_t started, running, size_max;
        mono_ms ends_at;
    } turn;
};

/* A scheduler must not be moved, and must have no tasks when it is deinitialized. */
void scheduler_init(struct scheduler *scheduler, struct memory_usage usage);
void scheduler_deinit(struct scheduler *scheduler);

/* Records a new measurement of the server's memory. */
void scheduler_set_memory(struct scheduler *scheduler, struct memory_usage usage);

/* Queue a task, and remove one at any stage. A removed task may be added again. */
void scheduler_add(struct scheduler *scheduler, mono_ms now, struct task *task);
void scheduler_remove(struct scheduler *scheduler, struct task *task);

/* Assigns a process to the next task and returns the task, or NULL if none may start. Call it after
 * every event, and at least once a second while tasks wait. */
struct task *scheduler_next(struct scheduler *scheduler, mono_ms now);

/* Records that an assigned task has reached at least `stage`, and used a further cpu_us. */
void scheduler_record_progress(struct scheduler *scheduler, struct task *task,
                               enum task_stage stage, int64_t cpu_us);

/* Returns the memory that a task must give up on demand after waiting so long for its receiver. */
size_t scheduler_sheddable_bytes(const struct task *task, int64_t waited_ms);

/* Ends the suspicion against the delivery and the integration of a task. */
void scheduler_record_success(struct scheduler *scheduler, const struct task *task);

/* Records that a process has crashed or hung, or was killed for its memory. The caller must then
 * remove its tasks, and add those again whose has_failed is false. */
void scheduler_record_failure(struct scheduler *scheduler, mono_ms now, enum lane process);

/* Asserts that the sums agree with the tasks, and are within their limits. */
void scheduler_check(const struct scheduler *scheduler);

#endif
