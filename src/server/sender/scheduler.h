/* Decides when an attempt starts, in which sender process, and what follows if that process fails.
 * docs/developers/internals/isolation.md gives the rules and their reasons.
 *
 * The functions perform no I/O. One thread at a time may use a scheduler. */
#ifndef TOCSIN_SERVER_SENDER_SCHEDULER_H
#define TOCSIN_SERVER_SENDER_SCHEDULER_H

#include "base/map.h"
#include "resource/memory_policy.h"

#include <sys/queue.h>

/* Lanes separate the attempts that may have crashed a sender from the others. Attempts normally run
 * in LANE_SHARED. They move to LANE_SUSPECTS if their process fails, and to LANE_REPEATED if that
 * happens again or no other attempt can have caused it. LANE_TESTS is for previews and receiver
 * tests. Each lane has its own process if there is enough memory. */
enum lane { LANE_SHARED, LANE_SUSPECTS, LANE_REPEATED, LANE_TESTS, LANES };

/* The stages of a task, in order. A task may skip stages. It returns to TASK_WAITING only if it is
 * removed and added again. */
enum task_stage {
    TASK_WAITING,
    TASK_ASSIGNED,  /* It has a process, which has not read it yet. */
    TASK_BEGUN,     /* The process works on it. */
    TASK_DEFERRED,  /* Its rendering waits for a file or an SMTP session. */
    TASK_RENDERED,  /* It waits for a connection. */
    TASK_CONNECTED, /* It waits for the receiver. */
};

/* The scheduler's state for one notification attempt. The caller owns the struct. It must zero the
 * struct and set the input fields before it first calls scheduler_add(). */
struct task {
    /* Input fields. A delivery is one group at one integration. */
    uint64_t integration, delivery; /* Identifying hashes, which change with each reload. */
    bool is_first;                  /* This is the first notification of its group. */
    uint64_t topic;                 /* A hash of its alert name, if it is a first notification. */
    int64_t render_bytes;           /* The estimated memory that rendering needs. */
    bool is_test;                   /* This is a preview or a receiver test. */
    bool was_shed;                  /* The attempt was interrupted earlier to free memory. */

    /* The scheduler sets the remaining fields. */
    enum task_stage stage;
    enum lane process; /* The process that runs the task. Not valid in TASK_WAITING. */
    struct task_queue *queue;
    TAILQ_ENTRY(task) link; /* In its queue while it waits, and then in its process. */
    mono_ms queued_at;
    int64_t estimated_us, used_us; /* CPU time. */
    uint64_t turn;                 /* Its scheduler_turn.number in LANE_REPEATED, or else 0. */
    bool is_guaranteed;            /* It started despite a memory shortage, and is never shed. */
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
    int64_t held_bytes;    /* The estimated memory of all assigned tasks. */
    int64_t waiting_count;

    /* The remaining fields are private. */
    struct map64 queues, suspicions;
    struct int_map64 topics; /* The number of waiting first notifications for each topic. */
    TAILQ_HEAD(, task_queue) backlog; /* The queues that have waiting tasks. */
    int64_t virtual_us;
    mono_ms suspicions_until;
    struct memory_usage usage;
    int64_t large_bytes, reserve_bytes; /* Held by large tasks, and by small guaranteed ones. */
    int64_t unallocated_bytes;          /* The part of held_bytes that is not allocated yet. */
    int64_t unmeasured_bytes;           /* Task memory that `usage` may not include yet. */
    int64_t last_lead_us;               /* That of the latest task to start. */

    /* The tasks of LANE_REPEATED start in batches, called turns. Each failure halves the size of
     * the batch, until the task that causes the failure runs alone. */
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

/* scheduler_add() queues a task. scheduler_remove() removes a task at any stage, after which it may
 * be added again. */
void scheduler_add(struct scheduler *scheduler, mono_ms now, struct task *task);
void scheduler_remove(struct scheduler *scheduler, struct task *task);

/* Assigns a process to the next task and returns the task, or NULL if none may start. Call it after
 * every event, and at least once a second while tasks wait. */
struct task *scheduler_next(struct scheduler *scheduler, mono_ms now);

/* Records that an assigned task has reached at least `stage`, and used a further cpu_us. */
void scheduler_record_progress(struct scheduler *scheduler, struct task *task,
                               enum task_stage stage, int64_t cpu_us);

/* Returns the bytes that the memory policy may reclaim by interrupting a task that has waited
 * waited_ms for its receiver. Returns 0 if the task must not be interrupted. */
size_t scheduler_sheddable_bytes(const struct task *task, int64_t waited_ms);

/* Records that a task has succeeded, which returns its delivery and integration to LANE_SHARED. */
void scheduler_record_success(struct scheduler *scheduler, const struct task *task);

/* Records that a process has crashed or hung, or was killed for its memory. The caller must then
 * remove its tasks, and add those again whose has_failed is false. */
void scheduler_record_failure(struct scheduler *scheduler, mono_ms now, enum lane process);

/* Asserts that the sums agree with the tasks, and are within their limits. */
void scheduler_check(const struct scheduler *scheduler);

#endif
