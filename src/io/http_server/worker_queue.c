/* Threads for work that would delay other requests if it ran on a pool thread. Each queue
 * alternates between client addresses.
 *
 * - "http-heavy" handles requests with a large body, and starts one only after the previous one is
 *   finished. Decoding such a body can take seconds and many times its size in memory.
 * - "http-response" produces the first chunk of streamed responses, which often prepares the whole
 *   response. It is used only while that is slow, because a short response is not worth two thread
 *   switches.
 * - "http-slow" handles all other requests except health checks, but only while some handlers are
 *   slow. For example, hundreds of requests with large regular expressions would otherwise block a
 *   pool thread. */
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"

enum {
    SLOW_MS = 3,          /* A first chunk that takes this long activates its queue. */
    SLOW_HANDLER_MS = 20, /* A handler that takes this long activates its queue. */
    SLOW_KEPT_MS = 10000, /* An activated queue stays in use for this long. */
};

void worker_queue_init(struct worker_queue *queue, struct http_server *s, const char *name,
                       void (*work)(struct exchange *x), bool until_finished)
{
    mutex_init(&queue->lock);
    pthread_cond_init(&queue->changed, NULL);
    queue->server = s;
    queue->name = name;
    queue->work = work;
    queue->until_finished = until_finished;
}

void worker_queue_deinit(struct worker_queue *queue)
{
    mutex_deinit(&queue->lock);
    pthread_cond_destroy(&queue->changed);
}

/* Removes the first exchange from an address other than the one served last, or else the first
 * exchange. */
static struct exchange *next_exchange(struct worker_queue *queue)
{
    struct exchange **at = &queue->first;
    while (*at && ip_eq(&(*at)->client_ip, &queue->last))
        at = &(*at)->next_free;
    if (!*at)
        at = &queue->first;

    struct exchange *x = *at;
    if (x) {
        *at = x->next_free;
        queue->last = x->client_ip;
    }
    return x;
}

static void queue_main(void *arg)
{
    struct worker_queue *queue = arg;
    struct exchange *x;
    mutex_lock(&queue->lock);
    while ((x = next_exchange(queue)) || !queue->stop) {
        if (!x) {
            pthread_cond_wait(&queue->changed, &queue->lock.m);
            continue;
        }

        queue->busy = queue->until_finished;
        mutex_unlock(&queue->lock);
        queue->work(x); /* x must not be used after this call. */
        mutex_lock(&queue->lock);
        while (queue->busy && !queue->stop)
            pthread_cond_wait(&queue->changed, &queue->lock.m);
    }

    mutex_unlock(&queue->lock);
}

bool worker_queue_submit(struct worker_queue *queue, struct exchange *x)
{
    struct err err;
    mutex_lock(&queue->lock);
    bool accepted = !queue->stop && (queue->thread.started ||
                                     thread_start_deep(&queue->thread, queue->name,
                                                       HTTP_STACK_BYTES, queue_main, queue, &err));

    if (accepted) {
        struct exchange **at = &queue->first;
        while (*at)
            at = &(*at)->next_free;
        x->next_free = NULL;
        *at = x;
        pthread_cond_broadcast(&queue->changed);
    }
    mutex_unlock(&queue->lock);
    return accepted;
}

void worker_queue_resume(struct worker_queue *queue)
{
    mutex_lock(&queue->lock);
    queue->busy = false;
    pthread_cond_broadcast(&queue->changed);
    mutex_unlock(&queue->lock);
}

void worker_queue_stop(struct worker_queue *queue)
{
    mutex_lock(&queue->lock);
    queue->stop = true;
    pthread_cond_broadcast(&queue->changed);
    mutex_unlock(&queue->lock);
    thread_join(&queue->thread);
}

/* ---- Work functions ---- */

static void record_duration(struct worker_queue *queue, int64_t began, int64_t slow_ms)
{
    int64_t now = clock_mono().ms;
    if (now - began >= slow_ms)
        atomic_store_explicit(&queue->needed_until_ms, now + SLOW_KEPT_MS, memory_order_relaxed);
}

bool worker_queue_is_needed(struct worker_queue *queue)
{
    int64_t until = atomic_load_explicit(&queue->needed_until_ms, memory_order_relaxed);
    return until && clock_mono().ms < until;
}

void handle_timed(struct exchange *x)
{
    struct http_server *s = x->server;
    struct worker_queue *queue = x->heavy ? &s->heavy : &s->slow;
    int64_t began = clock_mono().ms;
    s->config.handle(s->config.arg, &x->pub); /* The handler may have freed x. */
    record_duration(queue, began, SLOW_HANDLER_MS);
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

bool pull_first_chunk(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    int64_t began = clock_mono().ms;
    if (!x->pulled)
        x->pull_ok = res->pull(res->pull_arg, &x->chunk, &x->chunk_is_last);
    x->pulled = true;
    record_duration(&x->server->responses, began, SLOW_MS);
    return x->pull_ok;
}
