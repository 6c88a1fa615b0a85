/* Implements blocking calls by running a pooled event loop on the calling thread until the calls
 * have ended. */
#include "io/http_client/http_blocking.h"

#include "base/lock.h"
#include "base/mem.h"

#define STOP_POLL_MS 50

struct pooled_client {
    struct pooled_client *next;
    struct loop *loop;
    struct http_client *client;
};
struct http_blocking {
    struct mutex lock; /* Protects the free list. Lock rank: 1. */
    struct pooled_client *free;
    struct buf name, user_agent;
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
    struct http_call own;
    bool ended;
};

static struct pooled_client *acquire_client(struct http_blocking *b)
{
    mutex_lock(&b->lock);
    struct pooled_client *l = b->free;
    if (l)
        b->free = l->next;
    mutex_unlock(&b->lock);

    if (!l) {
        l = MEM_NEW(struct pooled_client);
        l->loop = loop_new(b->name.p);
        l->client = http_client_new(
            l->loop, &(struct http_client_options){ .user_agent = buf_view(&b->user_agent) });
    }
    loop_run_once(l->loop, 0); /* Running one iteration makes this thread the loop's owner. */
    return l;
}

static void release_client(struct http_blocking *b, struct pooled_client *l)
{
    mutex_lock(&b->lock);
    l->next = b->free;
    b->free = l;
    mutex_unlock(&b->lock);
}

static void on_call_done(void *arg, const struct http_result *r)
{
    struct wrapped_call *w = arg;
    struct http_result whole = *r;
    whole.arrived &= r->err.code == ERR_NONE;
    w->ended = true;
    if (--w->run->remaining == 0)
        loop_stop(w->run->pooled->loop);
    w->own.done(w->own.arg, &whole);
}

static bool forward_body_chunk(void *arg, struct str bytes)
{
    const struct wrapped_call *w = arg;
    return w->own.on_body_chunk(w->own.arg, bytes);
}

static void forward_progress(void *arg, size_t n)
{
    const struct wrapped_call *w = arg;
    w->own.sent(w->own.arg, n);
}

static void poll_stop_flag(void *arg)
{
    struct run *run = arg;
    if (atomic_load(run->stop))
        loop_stop(run->pooled->loop);
}

bool http_blocking_run(struct http_blocking *b, struct http_call *const *calls, size_t n,
                       const _Atomic bool *stop)
{
    struct run run = { .pooled = acquire_client(b), .stop = stop, .remaining = n };
    struct loop_timer timer = { .fire = poll_stop_flag, .arg = &run };
    struct wrapped_call *v = mem_alloc_array(n, sizeof *v);

    for (size_t i = 0; i < n; i++) {
        v[i] = (struct wrapped_call){ .run = &run, .own = *calls[i] };
        calls[i]->on_body_chunk = calls[i]->on_body_chunk ? forward_body_chunk : NULL;
        calls[i]->sent = calls[i]->sent ? forward_progress : NULL;
        calls[i]->done = on_call_done;
        calls[i]->arg = &v[i];
        http_client_send(run.pooled->client, calls[i]);
    }

    if (stop)
        loop_timer_every(run.pooled->loop, &timer, STOP_POLL_MS);
    if (n)
        loop_run(run.pooled->loop);
    loop_timer_stop(run.pooled->loop, &timer);

    for (size_t i = 0; i < n; i++)
        if (!v[i].ended)
            http_client_cancel(run.pooled->client, calls[i]);
    mem_free(v);
    release_client(b, run.pooled);
    return run.remaining == 0;
}

static void store_result(void *arg, const struct http_result *r)
{
    *(struct http_blocking_result *)arg =
        (struct http_blocking_result){ r->arrived, r->status, r->err };
}

bool http_blocking_request(struct http_blocking *b, struct http_call *call,
                           const _Atomic bool *stop, struct http_blocking_result *out)
{
    struct http_call *const calls[] = { call };
    *out = (struct http_blocking_result){ 0 };
    call->done = store_result;
    call->arg = out;
    return http_blocking_run(b, calls, 1, stop);
}

static void stop_loop(void *arg)
{
    loop_stop(arg);
}

bool http_blocking_pause(struct http_blocking *b, int64_t ms, const _Atomic bool *stop)
{
    struct pooled_client *l = acquire_client(b);
    struct run run = { .pooled = l, .stop = stop };
    struct loop_timer end = { .fire = stop_loop, .arg = l->loop },
                      poll = { .fire = poll_stop_flag, .arg = &run };
    loop_timer_in(l->loop, &end, ms);
    loop_timer_every(l->loop, &poll, STOP_POLL_MS);
    loop_run(l->loop);
    loop_timer_stop(l->loop, &end);
    loop_timer_stop(l->loop, &poll);
    release_client(b, l);
    return !atomic_load(stop);
}

struct http_blocking *http_blocking_new(const char *name, struct str user_agent)
{
    struct http_blocking *b = MEM_NEW(struct http_blocking);
    mutex_init(&b->lock);
    buf_c(&b->name, name);
    buf_str(&b->user_agent, user_agent);
    return b;
}

void http_blocking_free(struct http_blocking *b)
{
    if (!b)
        return;
    while (b->free) {
        struct pooled_client *l = b->free;
        b->free = l->next;
        http_client_free(l->client);
        loop_free(l->loop);
        mem_free(l);
    }
    mutex_deinit(&b->lock);
    buf_deinit(&b->name);
    buf_deinit(&b->user_agent);
    mem_free(b);
}
