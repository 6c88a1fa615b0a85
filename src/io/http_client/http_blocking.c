#include "io/http_client/http_blocking.h"

#include "base/lock.h"
#include "base/mem.h"

#define STOP_POLL_MS 50

struct line {
    struct line *next;
    struct loop *loop;
    struct http_client *client;
};
struct http_blocking {
    struct lock lock; /* guards free. Rank: 1 */
    struct line *free;
    struct buf name, user_agent;
};

/* One run, and of each call what its owner had put there. */
struct run {
    struct line *line;
    const _Atomic bool *stop;
    size_t left;
};
struct wrapped {
    struct run *run;
    struct http_call own;
    bool ended;
};

static struct line *take_line(struct http_blocking *b)
{
    lock_take(&b->lock);
    struct line *l = b->free;
    if (l)
        b->free = l->next;
    lock_give(&b->lock);
    if (!l) {
        l = MEM_NEW(struct line);
        l->loop = loop_new(b->name.p);
        l->client = http_client_new(
            l->loop, &(struct http_client_options){ .user_agent = buf_view(&b->user_agent) });
    }
    loop_turn(l->loop, 0); /* it belongs to this thread now */
    return l;
}

static void give_line(struct http_blocking *b, struct line *l)
{
    lock_take(&b->lock);
    l->next = b->free;
    b->free = l;
    lock_give(&b->lock);
}

static void ended(void *arg, const struct http_result *r)
{
    struct wrapped *w = arg;
    struct http_result whole = *r;
    whole.arrived &= r->err.code == ERR_NONE;
    w->ended = true;
    if (--w->run->left == 0)
        loop_stop(w->run->line->loop);
    w->own.done(w->own.arg, &whole);
}

static bool piece(void *arg, struct str bytes)
{
    const struct wrapped *w = arg;
    return w->own.piece(w->own.arg, bytes);
}

static void sent(void *arg, size_t n)
{
    const struct wrapped *w = arg;
    w->own.sent(w->own.arg, n);
}

static void look(void *arg)
{
    struct run *run = arg;
    if (atomic_load(run->stop))
        loop_stop(run->line->loop);
}

bool http_blocking_run(struct http_blocking *b, struct http_call *const *calls, size_t n,
                       const _Atomic bool *stop)
{
    struct run run = { .line = take_line(b), .stop = stop, .left = n };
    struct loop_timer timer = { .fire = look, .arg = &run };
    struct wrapped *v = mem_alloc_array(n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        v[i] = (struct wrapped){ .run = &run, .own = *calls[i] };
        calls[i]->piece = calls[i]->piece ? piece : NULL;
        calls[i]->sent = calls[i]->sent ? sent : NULL;
        calls[i]->done = ended;
        calls[i]->arg = &v[i];
        http_client_send(run.line->client, calls[i]);
    }
    if (stop)
        loop_timer_every(run.line->loop, &timer, STOP_POLL_MS);
    if (n)
        loop_run(run.line->loop);
    loop_timer_stop(run.line->loop, &timer);
    for (size_t i = 0; i < n; i++)
        if (!v[i].ended)
            http_client_cancel(run.line->client, calls[i]);
    mem_free(v);
    give_line(b, run.line);
    return run.left == 0;
}

static void keep_ending(void *arg, const struct http_result *r)
{
    *(struct http_ending *)arg = (struct http_ending){ r->arrived, r->status, r->err };
}

bool http_blocking_ask(struct http_blocking *b, struct http_call *call, const _Atomic bool *stop,
                       struct http_ending *out)
{
    struct http_call *const calls[] = { call };
    *out = (struct http_ending){ 0 };
    call->done = keep_ending;
    call->arg = out;
    return http_blocking_run(b, calls, 1, stop);
}

static void stop_loop(void *arg)
{
    loop_stop(arg);
}

bool http_blocking_pause(struct http_blocking *b, int64_t ms, const _Atomic bool *stop)
{
    struct line *l = take_line(b);
    struct run run = { .line = l, .stop = stop };
    struct loop_timer end = { .fire = stop_loop, .arg = l->loop },
                      poll = { .fire = look, .arg = &run };
    loop_timer_in(l->loop, &end, ms);
    loop_timer_every(l->loop, &poll, STOP_POLL_MS);
    loop_run(l->loop);
    loop_timer_stop(l->loop, &end);
    loop_timer_stop(l->loop, &poll);
    give_line(b, l);
    return !atomic_load(stop);
}

struct http_blocking *http_blocking_new(const char *name, struct str user_agent)
{
    struct http_blocking *b = MEM_NEW(struct http_blocking);
    lock_init(&b->lock);
    buf_c(&b->name, name);
    buf_str(&b->user_agent, user_agent);
    return b;
}

void http_blocking_free(struct http_blocking *b)
{
    if (!b)
        return;
    while (b->free) {
        struct line *l = b->free;
        b->free = l->next;
        http_client_free(l->client);
        loop_free(l->loop);
        mem_free(l);
    }
    lock_deinit(&b->lock);
    buf_deinit(&b->name);
    buf_deinit(&b->user_agent);
    mem_free(b);
}
