/* Batches samples during WAL replay and distributes them to worker threads (see
 * replay_workers_io.h).
 *
 * - T1: Each segment of series slots has a replay buffer. A full buffer becomes a batch for the
 *   worker that owns the segment, so the batches of a segment are applied in order.
 * - T2: The series structs and newest chunk pieces of a segment take less than a megabyte, so they
 *   stay in the CPU cache while a batch is applied. The first batches of the segments have
 *   different sizes. Scrapes fill all buffers at the same rate, so they would otherwise become full
 *   together, and the reading thread and the workers would alternately wait for each other.
 * - T3: Timestamps are stored as 32-bit differences from the first in the batch. A timestamp that
 *   does not fit starts a new batch.
 *
 * A buffer holds BATCH samples, which is about an eighth of the memory of its series. Each worker
 * queues at most BATCHES_WAITING batches. */
#include "tsdb/head/replay_workers_io.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/cond.h"
#include "io/os/thread.h"

#define BATCH           8192
#define PHASES          8 /* The number of different first batch sizes (T2); must divide BATCH. */
#define BATCHES_WAITING 4
#define PREFETCH        8
#define THREADS_MAX     16

struct staged {
    uint64_t v;
    int32_t t_delta;
    uint32_t index; /* The index of the series within its segment. */
};
struct batch {
    struct batch *next;
    uint32_t segment;
    uint32_t n, limit;
    int64_t base_t;
    struct staged v[BATCH];
};
struct replay_buffer {
    struct batch *batch; /* NULL if the buffer is empty. */
    uint32_t limit;      /* The size of its next batch. */
};
struct worker {
    struct replay_workers *pool;
    struct thread thread;
    struct batch *first, *last; /* The queue of batches, oldest first. */
    size_t waiting;             /* Its length, including the batch that is being applied. */
    struct cond changed;        /* Signaled when `waiting` or `ending` changes. */
    struct wal_bounds times;    /* The time range of the accepted samples. */
};
struct replay_workers {
    struct head *head;
    struct replay_buffer *buffers; /* Indexed by segment. */
    size_t buffers_count;
    struct mutex lock; /* Protects the worker queues, `spare` and `ending`. Rank 9. */
    struct batch *spare;
    bool ending;
    struct worker workers[THREADS_MAX];
    unsigned threads;
    struct worker calling_thread; /* Collects the time range if there are no workers. */
};

/* ---- applying ---- */

static void apply_batch(struct head *head, const struct batch *batch, struct worker *worker)
{
    ASSERT(batch->n > 0 && batch->n <= batch->limit);
    struct head_series *segment = head_at(head, batch->segment * SERIES_PER_SEGMENT);
    struct wal_bounds times = worker->times;

    for (uint32_t i = 0; i < batch->n; i++) {
        const struct staged *sample = &batch->v[i];
        struct head_series *series = &segment[sample->index];
        uint32_t slot = batch->segment * SERIES_PER_SEGMENT + sample->index;
        int64_t t = batch->base_t + sample->t_delta;

        if (i + 2 * PREFETCH < batch->n)
            __builtin_prefetch(&segment[batch->v[i + 2 * PREFETCH].index], 1);
        if (i + PREFETCH < batch->n)
            series_prefetch(&segment[batch->v[i + PREFETCH].index]);
        if (series_append_float(head, series, slot, t, sample->v, /*commit=*/0))
            wal_bounds_add(&times, t);
    }
    worker->times = times;
}

static void worker_main(void *arg)
{
    struct worker *worker = arg;
    struct replay_workers *pool = worker->pool;
    mutex_lock(&pool->lock);
    for (;;) {
        while (!worker->first && !pool->ending)
            cond_wait(&worker->changed, &pool->lock);
        struct batch *batch = worker->first;
        if (!batch)
            break;

        mutex_unlock(&pool->lock);
        apply_batch(pool->head, batch, worker);

        mutex_lock(&pool->lock);
        worker->first = batch->next;
        ASSERT(worker->waiting > 0);
        worker->waiting--;
        batch->next = pool->spare;
        pool->spare = batch;
        cond_broadcast(&worker->changed);
    }
    mutex_unlock(&pool->lock);
}

/* ---- dispatching ---- */

/* Waits until the worker has at most `waiting` batches. The caller holds the lock. */
static void wait_until(struct replay_workers *pool, struct worker *worker, size_t waiting)
{
    while (worker->waiting > waiting)
        cond_wait(&worker->changed, &pool->lock);
}

static struct worker *worker_for(struct replay_workers *pool, uint32_t segment)
{
    return &pool->workers[segment % pool->threads];
}

/* Queues the buffered batch of a segment for its worker, or applies it if there are no workers. */
static void dispatch_batch(struct replay_workers *pool, uint32_t segment)
{
    struct batch *batch = pool->buffers[segment].batch;
    ASSERT(batch->segment == segment); /* T1 */
    pool->buffers[segment].batch = NULL;

    if (pool->threads == 0) {
        apply_batch(pool->head, batch, &pool->calling_thread);
        batch->next = pool->spare;
        pool->spare = batch;
        return;
    }

    struct worker *worker = worker_for(pool, segment);
    mutex_lock(&pool->lock);
    wait_until(pool, worker, BATCHES_WAITING - 1);

    batch->next = NULL;
    if (worker->first)
        worker->last->next = batch;
    else
        worker->first = batch;
    worker->last = batch;
    worker->waiting++;
    cond_broadcast(&worker->changed);
    mutex_unlock(&pool->lock);
}

static struct batch *new_batch(struct replay_workers *pool, uint32_t segment, int64_t base_t)
{
    ASSERT(!pool->buffers[segment].batch);
    mutex_lock(&pool->lock);
    struct batch *batch = pool->spare;
    if (batch)
        pool->spare = batch->next;
    mutex_unlock(&pool->lock);

    if (!batch)
        batch = mem_realloc(NULL, sizeof *batch);

    batch->segment = segment;
    batch->n = 0;
    batch->limit = pool->buffers[segment].limit;
    ASSERT(batch->limit > 0 && batch->limit <= BATCH);
    batch->base_t = base_t;
    pool->buffers[segment] = (struct replay_buffer){ batch, BATCH };
    return batch;
}

static void reserve_buffers(struct replay_workers *pool, uint32_t segment)
{
    size_t n = mem_grow(pool->buffers_count, (size_t)segment + 1);
    pool->buffers = mem_realloc_array(pool->buffers, n, sizeof *pool->buffers);

    /* Stagger the sizes of the first batches, so that the buffers do not fill up together (T2). */
    for (size_t i = pool->buffers_count; i < n; i++)
        pool->buffers[i] =
            (struct replay_buffer){ NULL, BATCH / PHASES * (1 + (uint32_t)i % PHASES) };
    pool->buffers_count = n;
}

void replay_workers_put(struct replay_workers *pool, uint32_t slot, int64_t t, uint64_t v)
{
    uint32_t segment = slot / SERIES_PER_SEGMENT;
    if (UNLIKELY(segment >= pool->buffers_count))
        reserve_buffers(pool, segment);

    struct batch *batch = pool->buffers[segment].batch;
    int64_t t_delta = 0;
    if (UNLIKELY(batch &&
                 (batch->n == batch->limit || __builtin_sub_overflow(t, batch->base_t, &t_delta) ||
                  t_delta != (int32_t)t_delta))) {
        dispatch_batch(pool, segment);
        batch = NULL;
        t_delta = 0;
    }

    if (UNLIKELY(!batch))
        batch = new_batch(pool, segment, t);
    batch->v[batch->n++] = (struct staged){ v, (int32_t)t_delta, slot % SERIES_PER_SEGMENT };
}

void replay_workers_flush_series(struct replay_workers *pool, uint32_t slot)
{
    uint32_t segment = slot / SERIES_PER_SEGMENT;
    if (segment < pool->buffers_count && pool->buffers[segment].batch)
        dispatch_batch(pool, segment);
    if (pool->threads == 0)
        return;
    struct worker *worker = worker_for(pool, segment);
    mutex_lock(&pool->lock);
    wait_until(pool, worker, 0);
    mutex_unlock(&pool->lock);
}

/* ---- lifecycle ---- */

static void worker_init(struct replay_workers *pool, struct worker *worker)
{
    worker->pool = pool;
    worker->times = WAL_BOUNDS_NONE;
    cond_init(&worker->changed);
}

struct replay_workers *replay_workers_start(struct head *head, unsigned threads)
{
    struct replay_workers *pool = MEM_NEW(struct replay_workers);
    struct err ignored;
    pool->head = head;
    mutex_init(&pool->lock);
    worker_init(pool, &pool->calling_thread);

    threads = min_u32(threads, THREADS_MAX);
    for (unsigned i = 0; i < threads; i++) {
        worker_init(pool, &pool->workers[i]);
        if (!thread_start(&pool->workers[i].thread, "tsdb-replay", worker_main, &pool->workers[i],
                          &ignored)) {
            cond_deinit(&pool->workers[i].changed); /* Continue with fewer workers. */
            break;
        }
        pool->threads++;
    }
    return pool;
}

void replay_workers_finish(struct replay_workers *pool, struct wal_bounds *times)
{
    for (size_t i = 0; i < pool->buffers_count; i++) {
        if (pool->buffers[i].batch)
            dispatch_batch(pool, (uint32_t)i);
    }

    mutex_lock(&pool->lock);
    pool->ending = true;
    for (unsigned i = 0; i < pool->threads; i++)
        cond_broadcast(&pool->workers[i].changed);
    mutex_unlock(&pool->lock);

    wal_bounds_join(times, pool->calling_thread.times);
    for (unsigned i = 0; i < pool->threads; i++) {
        struct worker *worker = &pool->workers[i];
        thread_join(&worker->thread);
        ASSERT(!worker->first && worker->waiting == 0);
        cond_deinit(&worker->changed);
        wal_bounds_join(times, worker->times);
    }

    for (struct batch *batch = pool->spare, *next; batch; batch = next) {
        next = batch->next;
        mem_free(batch);
    }
    cond_deinit(&pool->calling_thread.changed);
    mutex_deinit(&pool->lock);
    mem_free(pool->buffers);
    mem_free(pool);
}
