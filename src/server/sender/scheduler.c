/* Tasks wait in queues that share the CPU by fair queueing: the task that would finish first in
 * virtual time starts first (Demers, Keshav and Shenker, "Analysis and Simulation of a Fair
 * Queueing Algorithm", 1989). When a task starts, its queue is charged the estimated CPU time. The
 * time that the sender process reports later replaces the estimate.
 *
 * Each integration has separate queues for each lane, and for small and large tasks. The first
 * notifications of groups have their own queues, so that they do not wait behind updates during an
 * alert storm. A new such queue starts every FIRST_PERIOD_MS, so that a new group does not wait
 * behind the first notifications of the storm either. The groups of a storm share a few alert
 * names, so a first notification about a name that no other is waiting with goes before them. */
#include "server/sender/scheduler.h"

#include "base/mem.h"
#include "base/minmax.h"

enum {
    BACKLOG_US_MAX = 2000,
    FIRST_LEAD_US = 2000,
    NEW_TOPIC_LEAD_US = 2 * FIRST_LEAD_US,
    FIRST_PERIOD_MS = 5000,
    RENDERED_BYTES_PER_US = 100,
    UNCONNECTED_MAX = 32, /* As many requests as the HTTP client starts per loop iteration. */
    CONNECTION_BYTES = 96 << 10,
    RESERVE_PERCENT = 4,
    SLOW_MS = 2000,
    STALLED_MS = 15000,
    SUSPICION_MS = 10 * 60 * 1000,
    REPEATS_MAX = 3,
    TURN_DOUBLINGS_MAX = 6,
};

/* A queue exists as long as any of its tasks is waiting or is assigned to a process. */
struct task_queue {
    uint64_t key;
    enum lane lane;
    bool is_large;
    int64_t lead_us; /* How far its tasks are moved ahead. */
    struct task_list waiting;
    TAILQ_ENTRY(task_queue) link;
    int64_t finish_us; /* The virtual time at which its started tasks end. */
    int64_t last_us;   /* The cost of its last rendering, or -1. */
    int64_t unrendered_us, unconnected, held_bytes;
};

/* Records that a delivery or an integration may have caused a process to fail. Its tasks run in
 * `lane` until the record expires or one of them succeeds. */
struct suspicion {
    enum lane lane;
    int64_t failures, turn_size_max;
    mono_ms until;
};

/* ---- suspicions ---- */

static struct suspicion suspicion_of(const struct scheduler *scheduler, mono_ms now,
                                     const struct task *task)
{
    const uint64_t keys[] = { task->delivery, task->integration };
    for (size_t i = 0; i < ARRAY_LEN(keys) && !task->is_test; i++) {
        const struct suspicion *found = map64_get(&scheduler->suspicions, keys[i]);
        if (found && mono_before(now, found->until))
            return *found;
    }
    return (struct suspicion){ .lane = task->is_test ? LANE_TESTS : LANE_SHARED };
}

static void suspect(struct scheduler *scheduler, mono_ms now, uint64_t key, struct suspicion value)
{
    value.until = scheduler->suspicions_until = mono_add(now, SUSPICION_MS);
    mem_free(map64_put(&scheduler->suspicions, key, mem_dup(&value, sizeof value)));
}

static void free_suspicions(struct scheduler *scheduler)
{
    for (size_t i = 0, cursor = 0; i < scheduler->suspicions.count; i++)
        mem_free(map64_next(&scheduler->suspicions, &cursor));
    map64_deinit(&scheduler->suspicions);
}

void scheduler_record_success(struct scheduler *scheduler, const struct task *task)
{
    mem_free(map64_remove(&scheduler->suspicions, task->delivery));
    mem_free(map64_remove(&scheduler->suspicions, task->integration));
}

void scheduler_record_failure(struct scheduler *scheduler, mono_ms now, enum lane process)
{
    /* Count the tasks that may have caused the failure: those that had begun in the latest turn.
     * Outside LANE_REPEATED, every task has turn 0, so all that had begun are counted. */
    struct task *first = TAILQ_FIRST(&scheduler->processes[process].tasks);
    uint64_t turn = 0;
    int64_t blamed = 0;
    for (const struct task *task = first; task; task = TAILQ_NEXT(task, link)) {
        if (task->stage < TASK_BEGUN || task->turn < turn)
            continue;
        blamed = task->turn == turn ? blamed + 1 : 1;
        turn = task->turn;
    }

    for (struct task *task = first; task; task = TAILQ_NEXT(task, link)) {
        task->has_failed = task->is_test;
        if (task->stage < TASK_BEGUN || task->is_test)
            continue;
        const bool was_alone = task->turn == turn && blamed == 1;
        const bool is_repeated = task->turn == turn && task->queue->lane != LANE_SHARED;
        struct suspicion suspicion = suspicion_of(scheduler, now, task);
        suspicion.lane = was_alone || is_repeated ? LANE_REPEATED : LANE_SUSPECTS;
        suspicion.failures++;
        suspicion.turn_size_max = (blamed + 1) / 2;
        suspect(scheduler, now, task->delivery, suspicion);
        if (was_alone)
            suspect(scheduler, now, task->integration, (struct suspicion){ .lane = LANE_SUSPECTS });
        task->has_failed = was_alone || suspicion.failures > REPEATS_MAX;
    }
}

/* ---- tasks ---- */

static int64_t bytes_of(const struct task *task)
{
    return task->render_bytes + CONNECTION_BYTES;
}

static int64_t percent_of_limit(const struct scheduler *scheduler, int64_t percent)
{
    return (int64_t)(scheduler->usage.limit_bytes / 100) * percent;
}

/* Adds an assigned task to the memory and CPU totals, or subtracts it if sign is -1. */
static void account(struct scheduler *scheduler, const struct task *task, int64_t sign)
{
    struct task_queue *queue = task->queue;
    const int64_t bytes = sign * bytes_of(task);
    queue->held_bytes += bytes;
    scheduler->held_bytes += bytes;
    scheduler->large_bytes += queue->is_large ? bytes : 0;
    scheduler->reserve_bytes += task->is_guaranteed && !queue->is_large ? bytes : 0;
    if (task->turn == scheduler->turn.number)
        scheduler->turn.running += sign;
    if (task->stage < TASK_DEFERRED)
        scheduler->processes[task->process].backlog_us += sign * task->estimated_us;
    if (task->stage < TASK_RENDERED) {
        queue->unrendered_us += sign * task->estimated_us;
        scheduler->unallocated_bytes += sign * task->render_bytes;
    }
    if (task->stage < TASK_CONNECTED) {
        queue->unconnected += sign;
        scheduler->unallocated_bytes += sign * CONNECTION_BYTES;
    }
}

void scheduler_add(struct scheduler *scheduler, mono_ms now, struct task *task)
{
    if (!mono_before(now, scheduler->suspicions_until))
        free_suspicions(scheduler);
    const enum lane lane = suspicion_of(scheduler, now, task).lane;
    const bool is_large = bytes_of(task) > percent_of_limit(scheduler, 1);
    const uint64_t period = task->is_first ? 1 + (uint64_t)now.ms / FIRST_PERIOD_MS : 0;
    int64_t lead_us = 0;
    if (task->is_first)
        lead_us = int_map64_add(&scheduler->topics, task->topic, 1) == 1 ? NEW_TOPIC_LEAD_US
                                                                         : FIRST_LEAD_US;
    const uint64_t parts[] = { task->integration, lane, is_large, period, (uint64_t)lead_us };
    const uint64_t key = str_hash(str_of((const char *)parts, sizeof parts), 0);
    struct task_queue *queue = map64_get(&scheduler->queues, key);
    if (!queue) {
        queue = MEM_NEW(struct task_queue);
        *queue = (struct task_queue){ key, lane, is_large, lead_us, .last_us = -1 };
        TAILQ_INIT(&queue->waiting);
        (void)map64_put(&scheduler->queues, key, queue);
    }

    task->stage = TASK_WAITING;
    task->queue = queue;
    task->queued_at = now;
    if (TAILQ_EMPTY(&queue->waiting)) {
        queue->finish_us = max_i64(queue->finish_us, scheduler->virtual_us);
        TAILQ_INSERT_TAIL(&scheduler->backlog, queue, link);
    }
    TAILQ_INSERT_TAIL(&queue->waiting, task, link);
    scheduler->waiting_count++;
}

static void stop_waiting(struct scheduler *scheduler, struct task *task)
{
    scheduler->waiting_count--;
    if (task->is_first)
        (void)int_map64_add(&scheduler->topics, task->topic, -1);
    TAILQ_REMOVE(&task->queue->waiting, task, link);
    if (TAILQ_EMPTY(&task->queue->waiting))
        TAILQ_REMOVE(&scheduler->backlog, task->queue, link);
}

void scheduler_remove(struct scheduler *scheduler, struct task *task)
{
    if (task->stage == TASK_WAITING) {
        stop_waiting(scheduler, task);
    } else {
        account(scheduler, task, -1);
        TAILQ_REMOVE(&scheduler->processes[task->process].tasks, task, link);
    }
    if (task->queue->held_bytes == 0 && TAILQ_EMPTY(&task->queue->waiting))
        mem_free(map64_remove(&scheduler->queues, task->queue->key));
}

void scheduler_record_progress(struct scheduler *scheduler, struct task *task,
                               enum task_stage stage, int64_t cpu_us)
{
    task->used_us += cpu_us;
    task->queue->finish_us += cpu_us;
    if (task->stage < TASK_RENDERED && stage >= TASK_RENDERED) {
        task->queue->finish_us -= task->estimated_us;
        task->queue->last_us = task->used_us;
    }
    account(scheduler, task, -1);
    task->stage = stage > task->stage ? stage : task->stage;
    account(scheduler, task, 1);
}

size_t scheduler_sheddable_bytes(const struct task *task, int64_t waited_ms)
{
    const bool is_alone = task->queue->held_bytes == bytes_of(task);
    if (task->is_guaranteed || task->is_test || waited_ms < (is_alone ? STALLED_MS : SLOW_MS))
        return 0;
    return (size_t)bytes_of(task);
}

/* ---- choosing the next task ---- */

/* Returns whether a consumer that holds held_bytes may take `bytes` more. */
static bool has_room(const struct scheduler *scheduler, enum memory_class class, int64_t held_bytes,
                     int64_t bytes)
{
    return memory_decide(class, (uint64_t)held_bytes,
                         (uint64_t)(scheduler->unmeasured_bytes + bytes),
                         scheduler->usage) == MEMORY_GRANT;
}

/* Returns whether a task may use the higher memory threshold: its queue has no task in progress,
 * and it has not been shed before. The threshold for other tasks is well below the level at which
 * shedding begins, so that starting them does not cause shedding. */
static bool is_preferred(const struct task *task)
{
    return task->queue->held_bytes == 0 && !task->was_shed;
}

static bool fits(const struct scheduler *scheduler, const struct task *task)
{
    return has_room(scheduler, is_preferred(task) ? MEMORY_SMALL : MEMORY_QUERIES,
                    task->queue->held_bytes, bytes_of(task));
}

static bool has_memory(const struct scheduler *scheduler, const struct task *task)
{
    const struct task_queue *queue = task->queue;
    if (fits(scheduler, task))
        return true;
    if (queue->is_large)
        return scheduler->large_bytes <= bytes_of(task) / 4;
    const int64_t percent = is_preferred(task) ? RESERVE_PERCENT : RESERVE_PERCENT / 2;
    return scheduler->reserve_bytes + bytes_of(task) <= percent_of_limit(scheduler, percent);
}

static enum lane process_for(const struct scheduler *scheduler, mono_ms now, enum lane lane)
{
    for (; lane == LANE_SUSPECTS || lane == LANE_REPEATED; lane--) {
        const struct scheduler_process *process = &scheduler->processes[lane];
        if (process->exists ||
            (!mono_before(now, process->unavailable_until) &&
             has_room(scheduler, MEMORY_SMALL, /*held_bytes=*/0, scheduler->process_bytes)))
            break;
    }
    return lane;
}

static int64_t turn_length_ms(struct suspicion suspicion)
{
    return INT64_C(1000) << min_i64(suspicion.failures, TURN_DOUBLINGS_MAX);
}

static bool turn_has_ended(const struct scheduler_turn *turn, mono_ms now)
{
    return turn->running == 0 || !mono_before(now, turn->ends_at);
}

/* Returns whether a task may start if there is memory for it. */
static bool is_ready(const struct scheduler *scheduler, mono_ms now, const struct task *task)
{
    const struct task_queue *queue = task->queue;
    const enum lane process = process_for(scheduler, now, queue->lane);
    if (scheduler->processes[process].backlog_us >= BACKLOG_US_MAX ||
        queue->unrendered_us >= BACKLOG_US_MAX || queue->unconnected >= UNCONNECTED_MAX)
        return false;
    if (queue->lane != LANE_REPEATED)
        return true;

    const struct suspicion suspicion = suspicion_of(scheduler, now, task);
    if (!turn_has_ended(&scheduler->turn, now))
        return scheduler->turn.started < min_i64(scheduler->turn.size_max, suspicion.turn_size_max);
    return process == LANE_REPEATED || TAILQ_EMPTY(&scheduler->processes[process].tasks) ||
           now.ms - task->queued_at.ms >= turn_length_ms(suspicion);
}

static int64_t cost_us(const struct task *task)
{
    return max_i64(task->queue->last_us, task->render_bytes / RENDERED_BYTES_PER_US);
}

/* Returns the virtual time at which a task would end. The result is never before the current
 * virtual time, so a queue that was blocked gains credit for at most one task. */
static int64_t finish_us(const struct scheduler *scheduler, const struct task *task)
{
    return max_i64(task->queue->finish_us + cost_us(task), scheduler->virtual_us);
}

/* Returns the sort key of a task; the lowest starts first. A task has its lead only if the previous
 * task had a smaller one. That keeps first notifications from starving other tasks. */
static int64_t rank_us(const struct scheduler *scheduler, const struct task *task)
{
    const int64_t lead_us = task->queue->lead_us;
    return finish_us(scheduler, task) - (lead_us > scheduler->last_lead_us ? lead_us : 0);
}

/* Returns the task that would end first among those that may start, or NULL. */
static struct task *find_next(const struct scheduler *scheduler, mono_ms now)
{
    struct task *best = NULL;
    int64_t passing_bytes_max = INT64_MAX;
    for (const struct task_queue *queue = TAILQ_FIRST(&scheduler->backlog); queue;
         queue = TAILQ_NEXT(queue, link)) {
        struct task *task = TAILQ_FIRST(&queue->waiting);
        if (!is_ready(scheduler, now, task) ||
            (queue->is_large && bytes_of(task) + queue->held_bytes > passing_bytes_max))
            continue;

        /* If a large task lacks memory, only much smaller tasks from later queues may overtake it.
         * Otherwise they could keep taking the memory that it is waiting for. */
        if (queue->is_large && queue->held_bytes == 0 && !fits(scheduler, task))
            passing_bytes_max = bytes_of(task) / 4;
        if ((!best || rank_us(scheduler, task) < rank_us(scheduler, best)) &&
            has_memory(scheduler, task))
            best = task;
    }
    return best;
}

/* Adds a task to the current turn, or to a new one if that has ended. Returns the turn's number. */
static uint64_t join_turn(struct scheduler_turn *turn, mono_ms now, struct suspicion suspicion)
{
    if (turn_has_ended(turn, now))
        *turn = (struct scheduler_turn){ .number = turn->number + 1, .size_max = INT64_MAX };
    turn->started++;
    turn->size_max = min_i64(turn->size_max, suspicion.turn_size_max);
    turn->ends_at = mono_max(turn->ends_at, mono_add(now, turn_length_ms(suspicion)));
    return turn->number;
}

struct task *scheduler_next(struct scheduler *scheduler, mono_ms now)
{
    /* A suspicion may have begun or ended while the task waited. */
    struct task *task = find_next(scheduler, now);
    while (task && suspicion_of(scheduler, now, task).lane != task->queue->lane) {
        scheduler_remove(scheduler, task);
        scheduler_add(scheduler, now, task);
        task = find_next(scheduler, now);
    }
    if (!task)
        return NULL;

    struct task_queue *queue = task->queue;
    TAILQ_REMOVE(&scheduler->backlog, queue, link);
    TAILQ_INSERT_TAIL(&scheduler->backlog, queue, link);
    stop_waiting(scheduler, task);
    task->stage = TASK_ASSIGNED;
    task->process = process_for(scheduler, now, queue->lane);
    task->is_guaranteed = !fits(scheduler, task);
    task->used_us = 0;
    task->turn = 0;
    if (queue->lane == LANE_REPEATED)
        task->turn = join_turn(&scheduler->turn, now, suspicion_of(scheduler, now, task));

    /* The first rendering of a queue may be slow. Assume that it fills the backlog of the process,
     * so that no other task is assigned to wait behind it. */
    task->estimated_us = queue->last_us < 0 ? BACKLOG_US_MAX : cost_us(task);
    const int64_t start_us = finish_us(scheduler, task) - cost_us(task);
    scheduler->virtual_us = max_i64(scheduler->virtual_us, start_us);
    queue->finish_us = start_us + task->estimated_us;

    scheduler->last_lead_us = queue->lead_us;
    scheduler->unmeasured_bytes += bytes_of(task);
    scheduler->processes[task->process].exists = true;
    TAILQ_INSERT_TAIL(&scheduler->processes[task->process].tasks, task, link);
    account(scheduler, task, 1);
    return task;
}

/* ---- the scheduler ---- */

void scheduler_init(struct scheduler *scheduler, struct memory_usage usage)
{
    *scheduler = (struct scheduler){ .usage = usage, .turn.number = 1 };
    TAILQ_INIT(&scheduler->backlog);
    for (size_t i = 0; i < LANES; i++)
        TAILQ_INIT(&scheduler->processes[i].tasks);
}

void scheduler_deinit(struct scheduler *scheduler)
{
    scheduler_check(scheduler);
    ASSERT(scheduler->queues.count == 0);
    map64_deinit(&scheduler->queues);
    int_map64_deinit(&scheduler->topics);
    free_suspicions(scheduler);
}

void scheduler_set_memory(struct scheduler *scheduler, struct memory_usage usage)
{
    scheduler->usage = usage;
    scheduler->unmeasured_bytes = scheduler->unallocated_bytes;
}

void scheduler_check(const struct scheduler *scheduler)
{
    int64_t held_bytes = 0, in_turn = 0;
    for (enum lane process = 0; process < LANES; process++) {
        int64_t backlog_us = 0;
        const struct task *first = TAILQ_FIRST(&scheduler->processes[process].tasks);
        for (const struct task *task = first; task; task = TAILQ_NEXT(task, link)) {
            ASSERT(task->stage > TASK_WAITING && task->is_test == (process == LANE_TESTS));
            ASSERT(process <= task->queue->lane && task->queue->unconnected <= UNCONNECTED_MAX);
            held_bytes += bytes_of(task);
            in_turn += task->turn == scheduler->turn.number;
            backlog_us += task->stage < TASK_DEFERRED ? task->estimated_us : 0;
        }
        ASSERT(backlog_us == scheduler->processes[process].backlog_us);
    }
    ASSERT(held_bytes == scheduler->held_bytes && scheduler->unallocated_bytes <= held_bytes);
    ASSERT(in_turn == scheduler->turn.running && in_turn <= scheduler->turn.size_max);
    ASSERT(scheduler->reserve_bytes <= percent_of_limit(scheduler, RESERVE_PERCENT));
}
