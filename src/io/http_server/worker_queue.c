/* Work that would hold up everybody else's requests if a worker did it, on threads of their own:
 *
 *   "http-heavy"   handles requests with a long body, one at a time until each is finished: reading one can take seconds, and
 *                  many times its size in memory.
 *   "http-answer"  makes the first piece of answers that are pulled, where the whole answer is often prepared. Only while that
 *                  takes long: a list of a few alerts is not worth the way to another thread and back.
 *   "http-slow"    handles all other requests but vital ones, only while some take long: a few kilobytes of regular expressions do,
 *                  and hundreds of them in one turn would keep everybody waiting.
 *
 * In all addresses take turns. */
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"

enum {
    SLOW_MS = 3,          /* a first piece that takes so long, */
    SLOW_HANDLER_MS = 20, /* or a handler so long, makes the next ones go by their own thread, */
    SLOW_KEPT_MS = 10000, /* for so long */
};

void lane_init(struct lane *l, struct http_server *s, const char *name,
               void (*work)(struct exchange *x), bool until_finished)
{
    lock_init(&l->lock);
    pthread_cond_init(&l->changed, NULL);
    l->server = s;
    l->name = name;
    l->work = work;
    l->until_finished = until_finished;
}

void lane_deinit(struct lane *l)
{
    lock_deinit(&l->lock);
    pthread_cond_destroy(&l->changed);
}

static struct exchange *next_exchange(struct lane *l)
{
    struct exchange **at = &l->first;
    while (*at && ip_eq(&(*at)->holder, &l->last))
        at = &(*at)->next_free;
    if (!*at)
        at = &l->first;
    struct exchange *x = *at;
    if (x) {
        *at = x->next_free;
        l->last = x->holder;
    }
    return x;
}

static void run(void *arg)
{
    struct lane *l = arg;
    struct exchange *x;
    lock_take(&l->lock);
    while ((x = next_exchange(l)) || !l->stop) {
        if (!x) {
            pthread_cond_wait(&l->changed, &l->lock.m);
            continue;
        }
        l->busy = l->until_finished;
        lock_give(&l->lock);
        l->work(x); /* it is gone */
        lock_take(&l->lock);
        while (l->busy && !l->stop)
            pthread_cond_wait(&l->changed, &l->lock.m);
    }
    lock_give(&l->lock);
}

bool lane_take(struct lane *l, struct exchange *x)
{
    struct err err;
    lock_take(&l->lock);
    bool taken =
        !l->stop && (l->thread.started ||
                     thread_start_deep(&l->thread, l->name, HTTP_STACK_BYTES, run, l, &err));
    if (taken) {
        struct exchange **at = &l->first;
        while (*at)
            at = &(*at)->next_free;
        x->next_free = NULL;
        *at = x;
        pthread_cond_broadcast(&l->changed);
    }
    lock_give(&l->lock);
    return taken;
}

void lane_go_on(struct lane *l)
{
    lock_take(&l->lock);
    l->busy = false;
    pthread_cond_broadcast(&l->changed);
    lock_give(&l->lock);
}

void lane_stop(struct lane *l)
{
    lock_take(&l->lock);
    l->stop = true;
    pthread_cond_broadcast(&l->changed);
    lock_give(&l->lock);
    thread_join(&l->thread);
}

/* ---- what they do ---- */

static void note_time(struct lane *l, int64_t began, int64_t slow_ms)
{
    int64_t now = clock_mono().ms;
    if (now - began >= slow_ms)
        atomic_store_explicit(&l->needed_until_ms, now + SLOW_KEPT_MS, memory_order_relaxed);
}

bool lane_is_needed(struct lane *l)
{
    int64_t until = atomic_load_explicit(&l->needed_until_ms, memory_order_relaxed);
    return until && clock_mono().ms < until;
}

void handle_timed(struct exchange *x)
{
    struct http_server *s = x->server;
    struct lane *l = x->heavy ? &s->heavy : &s->slow;
    int64_t began = clock_mono().ms;
    s->config.handle(s->config.arg, &x->pub); /* x may be gone */
    note_time(l, began, SLOW_HANDLER_MS);
}

void handle_work(struct exchange *x)
{
    if (atomic_load(&x->server->stopping) || atomic_load(&x->state) == EXCHANGE_ABANDONED) {
        http_response_text(&x->pub.response, 503, STR("text/plain; charset=utf-8"),
                           STR("Service Unavailable\n"));
        http_exchange_finish(&x->pub);
        return;
    }
    handle_timed(x);
}

bool first_piece(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    int64_t began = clock_mono().ms;
    if (!x->pulled)
        x->pull_ok = res->pull(res->pull_arg, &x->piece, &x->piece_last);
    x->pulled = true;
    note_time(&x->server->answers, began, SLOW_MS);
    return x->pull_ok;
}
