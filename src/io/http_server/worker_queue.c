/* The threads of one request class. They run handlers and produce streamed bodies, so that the pool
 * threads only move bytes. A thread is started when work arrives and all others are busy.
 *
 * - A request that is in progress continues before a new one starts, which limits how many hold
 *   memory.
 * - Otherwise the queue alternates between client addresses. New requests of one address leave the
 *   last thread to other addresses and to requests in progress.
 * - Only one request with a large body is in progress at a time, because decoding can take many
 *   times its size in memory. */
#include "io/http_server/http_server_int.h"

void worker_queue_init(struct worker_queue *queue, const char *name, size_t threads_max)
{
    ASSERT(threads_max <= QUEUE_THREADS_MAX);
    mutex_init(&queue->lock);
    pthread_cond_init(&queue->changed, NULL);
    TAILQ_INIT(&queue->waiting);
    queue->name = name;
    queue->threads_max = threads_max;
}

void worker_queue_deinit(struct worker_queue *queue)
{
    mutex_deinit(&queue->lock);
    pthread_cond_destroy(&queue->changed);
}

static struct worker_queue *queue_of(const struct exchange *x)
{
    return &x->server->queues[x->entry.class];
}

static bool starts_large_request(const struct exchange *x)
{
    return x->task == TASK_START && x->body.n >= LARGE_BODY_BYTES;
}

static bool must_wait(const struct worker_queue *queue, const struct exchange *x)
{
    if (x->task != TASK_START || queue->stop)
        return false;
    size_t own_threads = 0;
    for (size_t i = 0; i < queue->busy_count; i++)
        own_threads += ip_eq(&queue->running[i], &x->client_ip);
    return own_threads + 1 >= queue->threads_max ||
           (starts_large_request(x) && queue->has_large_request);
}

static void remove_running(struct worker_queue *queue, const struct ip *client_ip)
{
    size_t i = 0;
    while (!ip_eq(&queue->running[i], client_ip))
        i++;
    queue->running[i] = queue->running[--queue->busy_count];
}

/* Returns the exchange to run next, or NULL if none can run now. */
static struct exchange *next_exchange(const struct worker_queue *queue)
{
    struct exchange *first = NULL;
    for (struct exchange *x = TAILQ_FIRST(&queue->waiting); x; x = TAILQ_NEXT(x, queue_link)) {
        if (must_wait(queue, x))
            continue;
        if (x->task == TASK_CONTINUE || !ip_eq(&x->client_ip, &queue->last))
            return x;
        if (!first)
            first = x;
    }
    return first;
}

static void dequeue(struct worker_queue *queue, struct exchange *x)
{
    TAILQ_REMOVE(&queue->waiting, x, queue_link);
    queue->waiting_count--;
    x->task = TASK_NONE;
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

        if (starts_large_request(x))
            x->is_large_request = queue->has_large_request = true;
        queue->last = x->client_ip;
        dequeue(queue, x);

        const struct ip client_ip = x->client_ip;
        queue->running[queue->busy_count++] = client_ip;
        mutex_unlock(&queue->lock);
        x->run(x->run_arg); /* x must not be used after this call. */
        mutex_lock(&queue->lock);
        remove_running(queue, &client_ip);
    }
    mutex_unlock(&queue->lock);
}

void worker_queue_submit(struct exchange *x, enum exchange_task task, void (*run)(void *arg),
                         void *arg)
{
    struct worker_queue *queue = queue_of(x);
    struct err err;
    mutex_lock(&queue->lock);
    const bool all_busy = queue->busy_count + queue->waiting_count >= queue->threads_count;
    if (all_busy && !queue->stop && queue->threads_count < queue->threads_max &&
        thread_start_deep(&queue->threads[queue->threads_count], queue->name, HTTP_STACK_BYTES,
                          queue_main, queue, &err))
        queue->threads_count++;

    if (queue->stop || queue->threads_count == 0) {
        mutex_unlock(&queue->lock);
        run(arg);
        return;
    }

    x->task = task;
    x->run = run;
    x->run_arg = arg;
    if (task == TASK_CONTINUE)
        TAILQ_INSERT_HEAD(&queue->waiting, x, queue_link);
    else
        TAILQ_INSERT_TAIL(&queue->waiting, x, queue_link);
    queue->waiting_count++;
    pthread_cond_signal(&queue->changed);
    mutex_unlock(&queue->lock);
}

bool worker_queue_withdraw(struct exchange *x, enum exchange_task task)
{
    struct worker_queue *queue = queue_of(x);
    mutex_lock(&queue->lock);
    const bool is_waiting = x->task == task;
    if (is_waiting)
        dequeue(queue, x);
    mutex_unlock(&queue->lock);
    return is_waiting;
}

void worker_queue_end_large_request(struct exchange *x)
{
    if (!x->is_large_request)
        return;
    struct worker_queue *queue = queue_of(x);
    mutex_lock(&queue->lock);
    x->is_large_request = queue->has_large_request = false;
    pthread_cond_signal(&queue->changed);
    mutex_unlock(&queue->lock);
}

void worker_queue_stop(struct worker_queue *queue)
{
    mutex_lock(&queue->lock);
    queue->stop = true;
    pthread_cond_broadcast(&queue->changed);
    mutex_unlock(&queue->lock);
    for (size_t i = 0; i < queue->threads_count; i++)
        thread_join(&queue->threads[i]);
}
