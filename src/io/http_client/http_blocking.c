/* Implements blocking calls by running a pooled event loop on the calling thread until the calls
 * have ended. */
#include "io/http_client/http_blocking.h"

#include "base/lock.h"
#include "base/mem.h"
#include "resource/query_context.h"

#define STOP_POLL_MS 50

struct pooled_client {
    struct pooled_client *next;
    struct loop *loop;
    struct http_client *client;
    uint64_t resets; /* The pool's count when this client was last used. */
};
struct http_blocking {
    struct mutex lock; /* Protects the free list. Rank 9. */
    struct pooled_client *free;
    struct buf name, user_agent;
    _Atomic uint64_t resets;
};

/* The state of one blocking wait. */
struct run {
    struct pooled_client *pooled;
    const _Atomic bool *stop;
    size_t remaining;
};

/* Saves the caller's callbacks, which are replaced while the call runs. */
struct wrapped_call {
    struct run *run;
    struct http_call original;
    bool ended;
};

static struct pooled_client *acquire_client(struct http_blocking *pool)
{
    mutex_lock(&pool->lock);
    struct pooled_client *pooled = pool->free;
    if (pooled)
        pool->free = pooled->next;
    mutex_unlock(&pool->lock);

    if (!pooled) {
        pooled = MEM_NEW(struct pooled_client);
        pooled->loop = loop_new(pool->name.p);
        pooled->client = http_client_new(
            pooled->loop,
            &(struct http_client_options){ .user_agent = buf_view(&pool->user_agent) });
    }
    loop_run_once(pooled->loop,
                  /*timeout_ms=*/0); /* Running one iteration makes this thread the loop's owner. */

    const uint64_t resets = atomic_load(&pool->resets);
    if (pooled->resets != resets)
        http_client_reset(pooled->client);
    pooled->resets = resets;
    return pooled;
}

static void release_client(struct http_blocking *pool, struct pooled_client *pooled)
{
    mutex_lock(&pool->lock);
    pooled->next = pool->free;
    pool->free = pooled;
    mutex_unlock(&pool->lock);
}

static void on_call_done(void *arg, const struct http_result *result)
{
    struct wrapped_call *wrapped = arg;
    struct http_result reported = *result;
    if (result->err.code != ERR_NONE)
        reported.arrived = false;
    wrapped->ended = true;
    wrapped->run->remaining--;
    if (wrapped->run->remaining == 0)
        loop_stop(wrapped->run->pooled->loop);
    wrapped->original.done(wrapped->original.arg, &reported);
}

static bool forward_body_chunk(void *arg, struct str bytes)
{
    const struct wrapped_call *wrapped = arg;
    return wrapped->original.on_body_chunk(wrapped->original.arg, bytes);
}

static void forward_progress(void *arg, size_t n)
{
    const struct wrapped_call *wrapped = arg;
    wrapped->original.sent(wrapped->original.arg, n);
}

static bool is_interrupted(const struct run *run)
{
    return (run->stop && atomic_load(run->stop)) || query_context_is_done();
}

static void poll_interruption(void *arg)
{
    struct run *run = arg;
    if (is_interrupted(run))
        loop_stop(run->pooled->loop);
}

/* Runs the loop until it is stopped or the caller is interrupted. */
static void wait_in_loop(struct run *run)
{
    struct loop_timer poll = { .fire = poll_interruption, .arg = run };
    loop_timer_every(run->pooled->loop, &poll, STOP_POLL_MS);
    query_context_begin_wait();
    loop_run(run->pooled->loop);
    query_context_end_wait();
    loop_timer_stop(run->pooled->loop, &poll);
}

bool http_blocking_run(struct http_blocking *pool, struct http_call *const *calls, size_t n,
                       const _Atomic bool *stop)
{
    /* Calls that each end before the first poll must not continue forever. */
    if (query_context_is_done())
        return false;

    struct run run = { .pooled = acquire_client(pool), .stop = stop, .remaining = n };
    struct wrapped_call *wrapped = mem_alloc_array(n, sizeof *wrapped);

    for (size_t i = 0; i < n; i++) {
        wrapped[i] = (struct wrapped_call){ .run = &run, .original = *calls[i] };
        calls[i]->on_body_chunk = calls[i]->on_body_chunk ? forward_body_chunk : NULL;
        calls[i]->sent = calls[i]->sent ? forward_progress : NULL;
        calls[i]->done = on_call_done;
        calls[i]->arg = &wrapped[i];
        http_client_send(run.pooled->client, calls[i]);
    }

    if (n)
        wait_in_loop(&run);

    for (size_t i = 0; i < n; i++)
        if (!wrapped[i].ended)
            http_client_cancel(run.pooled->client, calls[i]);
    mem_free(wrapped);
    release_client(pool, run.pooled);
    return run.remaining == 0;
}

static void store_result(void *arg, const struct http_result *result)
{
    *(struct http_blocking_result *)arg =
        (struct http_blocking_result){ result->arrived, result->status, result->err };
}

bool http_blocking_request(struct http_blocking *pool, struct http_call *call,
                           const _Atomic bool *stop, struct http_blocking_result *out)
{
    struct http_call *const calls[] = { call };
    *out = (struct http_blocking_result){ 0 };
    call->done = store_result;
    call->arg = out;
    return http_blocking_run(pool, calls, 1, stop);
}

static void stop_loop(void *arg)
{
    loop_stop(arg);
}

bool http_blocking_pause(struct http_blocking *pool, int64_t ms, const _Atomic bool *stop)
{
    struct pooled_client *pooled = acquire_client(pool);
    struct run run = { .pooled = pooled, .stop = stop };
    struct loop_timer end = { .fire = stop_loop, .arg = pooled->loop };
    loop_timer_in(pooled->loop, &end, ms);
    wait_in_loop(&run);
    loop_timer_stop(pooled->loop, &end);
    release_client(pool, pooled);
    return !is_interrupted(&run);
}

struct http_blocking *http_blocking_new(const char *name, struct str user_agent)
{
    struct http_blocking *pool = MEM_NEW(struct http_blocking);
    mutex_init(&pool->lock);
    buf_c(&pool->name, name);
    buf_str(&pool->user_agent, user_agent);
    return pool;
}

void http_blocking_reset(struct http_blocking *pool)
{
    atomic_fetch_add(&pool->resets, 1);
}

void http_blocking_free(struct http_blocking *pool)
{
    if (!pool)
        return;
    while (pool->free) {
        struct pooled_client *pooled = pool->free;
        pool->free = pooled->next;
        http_client_free(pooled->client);
        loop_free(pooled->loop);
        mem_free(pooled);
    }
    mutex_deinit(&pool->lock);
    buf_deinit(&pool->name);
    buf_deinit(&pool->user_agent);
    mem_free(pool);
}
