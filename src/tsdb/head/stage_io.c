/* Batches samples during WAL replay and distributes them to worker threads (see stage_io.h).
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
#include "tsdb/head/stage_io.h"

#include "base/mem.h"
#include "io/os/thread.h"

#define BATCH           8192
#define PHASES          8 /* The number of different first batch sizes (T2); must divide BATCH. */
#define BATCHES_WAITING 4
#define PREFETCH        8
#define THREADS_MAX     16

struct staged {
    uint64_t v;
    int32_t dt;
    uint32_t index; /* The index of the series within its segment. */
};
struct batch {
    struct batch *next;
    uint32_t segment;
    uint32_t n, limit;
    int64_t t0;
    struct staged v[BATCH];
};
struct replay_buffer {
    struct batch *batch; /* NULL if the buffer is empty. */
    uint32_t limit;      /* The size of its next batch. */
};
struct worker {
    struct stage *st;
    struct thread thread;
    struct batch *first, *last; /* The queue of batches, oldest first. */
    size_t waiting;             /* Its length, including the batch that is being applied. */
    pthread_cond_t changed;     /* Signaled when `waiting` or `ending` changes. */
    struct wal_bounds times;    /* The time range of the accepted samples. */
};
struct stage {
    struct head *h;
    struct replay_buffer *buffers; /* Indexed by segment. */
    size_t buffers_count;
    struct mutex lock; /* Protects the worker queues, `spare` and `ending` (rank 50). */
    struct batch *spare;
    bool ending;
    struct worker workers[THREADS_MAX];
    unsigned threads;
    struct worker own; /* Collects the time range when the calling thread applies the batches. */
};

/* ---- applying ---- */

static void apply_batch(struct head *h, const struct batch *b, struct worker *worker)
{
    ASSERT(b->n > 0 && b->n <= b->limit);
    struct head_series *segment = head_at(h, b->segment * SERIES_PER_SEGMENT);
    struct wal_bounds times = worker->times;

    for (uint32_t i = 0; i < b->n; i++) {
        const struct staged *x = &b->v[i];
        struct head_series *s = &segment[x->index];
        uint32_t slot = b->segment * SERIES_PER_SEGMENT + x->index;
        int64_t t = b->t0 + x->dt;

        if (i + 2 * PREFETCH < b->n)
            __builtin_prefetch(&segment[b->v[i + 2 * PREFETCH].index], 1);
        if (i + PREFETCH < b->n)
            series_prefetch(&segment[b->v[i + PREFETCH].index]);
        if (series_append_float(h, s, slot, t, x->v, 0))
            wal_bounds_add(&times, t);
    }
    worker->times = times;
}

static void worker_main(void *arg)
{
    struct worker *w = arg;
    struct stage *st = w->st;
    mutex_lock(&st->lock);
    for (;;) {
        while (!w->first && !st->ending)
            pthread_cond_wait(&w->changed, &st->lock.m);
        struct batch *b = w->first;
        if (!b)
            break;

        mutex_unlock(&st->lock);
        apply_batch(st->h, b, w);

        mutex_lock(&st->lock);
        w->first = b->next;
        ASSERT(w->waiting > 0);
        w->waiting--;
        b->next = st->spare;
        st->spare = b;
        pthread_cond_broadcast(&w->changed);
    }
    mutex_unlock(&st->lock);
}

/* ---- dispatching ---- */

/* Waits until the worker has at most `waiting` batches. The caller holds the lock. */
static void wait_until(struct stage *st, struct worker *w, size_t waiting)
{
    while (w->waiting > waiting)
        pthread_cond_wait(&w->changed, &st->lock.m);
}

static struct worker *worker_for(struct stage *st, uint32_t segment)
{
    return &st->workers[segment % st->threads];
}

/* Queues the buffered batch of a segment for its worker, or applies it if there are no workers. */
static void dispatch_batch(struct stage *st, uint32_t segment)
{
    struct batch *b = st->buffers[segment].batch;
    ASSERT(b->segment == segment); /* T1 */
    st->buffers[segment].batch = NULL;

    if (st->threads == 0) {
        apply_batch(st->h, b, &st->own);
        b->next = st->spare;
        st->spare = b;
        return;
    }

    struct worker *w = worker_for(st, segment);
    mutex_lock(&st->lock);
    wait_until(st, w, BATCHES_WAITING - 1);

    b->next = NULL;
    if (w->first)
        w->last->next = b;
    else
        w->first = b;
    w->last = b;
    w->waiting++;
    pthread_cond_broadcast(&w->changed);
    mutex_unlock(&st->lock);
}

static struct batch *new_batch(struct stage *st, uint32_t segment, int64_t t0)
{
    ASSERT(!st->buffers[segment].batch);
    mutex_lock(&st->lock);
    struct batch *b = st->spare;
    if (b)
        st->spare = b->next;
    mutex_unlock(&st->lock);

    if (!b)
        b = mem_realloc(NULL, sizeof *b);

    b->segment = segment;
    b->n = 0;
    b->limit = st->buffers[segment].limit;
    ASSERT(b->limit > 0 && b->limit <= BATCH);
    b->t0 = t0;
    st->buffers[segment] = (struct replay_buffer){ b, BATCH };
    return b;
}

static void reserve_buffers(struct stage *st, uint32_t segment)
{
    size_t n = mem_grow(st->buffers_count, (size_t)segment + 1);
    st->buffers = mem_realloc_array(st->buffers, n, sizeof *st->buffers);
    for (size_t i = st->buffers_count; i < n; i++)
        st->buffers[i] =
            (struct replay_buffer){ NULL, BATCH / PHASES * (1 + (uint32_t)i % PHASES) };
    st->buffers_count = n;
}

void stage_put(struct stage *st, uint32_t slot, int64_t t, uint64_t v)
{
    uint32_t segment = slot / SERIES_PER_SEGMENT;
    if (UNLIKELY(segment >= st->buffers_count))
        reserve_buffers(st, segment);

    struct batch *b = st->buffers[segment].batch;
    int64_t dt = 0;
    if (UNLIKELY(b && (b->n == b->limit || __builtin_sub_overflow(t, b->t0, &dt) ||
                       dt != (int32_t)dt))) {
        dispatch_batch(st, segment);
        b = NULL;
        dt = 0;
    }

    if (UNLIKELY(!b))
        b = new_batch(st, segment, t);
    b->v[b->n++] = (struct staged){ v, (int32_t)dt, slot % SERIES_PER_SEGMENT };
}

void stage_flush_series(struct stage *st, uint32_t slot)
{
    uint32_t segment = slot / SERIES_PER_SEGMENT;
    if (segment < st->buffers_count && st->buffers[segment].batch)
        dispatch_batch(st, segment);
    if (st->threads == 0)
        return;
    struct worker *w = worker_for(st, segment);
    mutex_lock(&st->lock);
    wait_until(st, w, 0);
    mutex_unlock(&st->lock);
}

/* ---- lifecycle ---- */

static void worker_init(struct stage *st, struct worker *w)
{
    w->st = st;
    w->times = WAL_BOUNDS_NONE;
    pthread_cond_init(&w->changed, NULL);
}

struct stage *stage_new(struct head *h, unsigned threads)
{
    struct stage *st = MEM_NEW(struct stage);
    struct err ignored;
    st->h = h;
    mutex_init(&st->lock);
    worker_init(st, &st->own);

    threads = threads < THREADS_MAX ? threads : THREADS_MAX;
    for (unsigned i = 0; i < threads; i++) {
        worker_init(st, &st->workers[i]);
        if (!thread_start(&st->workers[i].thread, "tsdb-replay", worker_main, &st->workers[i],
                          &ignored)) {
            pthread_cond_destroy(&st->workers[i].changed); /* Continue with fewer workers. */
            break;
        }
        st->threads++;
    }
    return st;
}

void stage_free(struct stage *st, struct wal_bounds *times)
{
    for (size_t i = 0; i < st->buffers_count; i++) {
        if (st->buffers[i].batch)
            dispatch_batch(st, (uint32_t)i);
    }

    mutex_lock(&st->lock);
    st->ending = true;
    for (unsigned i = 0; i < st->threads; i++)
        pthread_cond_broadcast(&st->workers[i].changed);
    mutex_unlock(&st->lock);

    wal_bounds_join(times, st->own.times);
    for (unsigned i = 0; i < st->threads; i++) {
        struct worker *w = &st->workers[i];
        thread_join(&w->thread);
        ASSERT(!w->first && w->waiting == 0);
        pthread_cond_destroy(&w->changed);
        wal_bounds_join(times, w->times);
    }

    for (struct batch *b = st->spare, *next; b; b = next) {
        next = b->next;
        mem_free(b);
    }
    pthread_cond_destroy(&st->own.changed);
    mutex_deinit(&st->lock);
    mem_free(st->buffers);
    mem_free(st);
}
