/* Implements the event loop. libuv waits for I/O, and timers are kept in a separate heap.
 *
 * - Before the loop sleeps, one timerfd is armed for the earliest deadline. libuv's timers count
 *   whole milliseconds from the start of the sleep and can fire a millisecond late, which a
 *   receiver could observe. While a timer is already due, an idle handle prevents sleeping.
 * - Other threads push calls onto the lock-free stack `posted`. The owner detaches the whole stack
 *   and runs the calls in posting order.
 * - A callback may free or disarm any timer or poll. Timers are popped one at a time, and a poll
 *   stays allocated until libuv has closed its handle.
 * - Lag is measured from the first callback after a sleep to the next prepare phase. Timers run in
 *   the check phase and are included. */
#include "io/os/loop.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "io/os/clock_io.h"
#include "io/os/progress.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/timerfd.h>
#include <unistd.h>
#include <uv.h>

static const double lag_bounds[] = { 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.02, 0.025,
                                     0.05,   0.1,   0.25,   0.5,   1,    2.5,  5 };
static struct metric_vec *lag;
METRIC_GLOBAL(HISTOGRAM, lag, "tocsin_loop_lag_seconds",
              "Duration of one iteration of a thread's event loop. Events on that thread can "
              "be delayed by this much.",
              .vec_labels = "loop", .bounds = lag_bounds, .bounds_count = ARRAY_LEN(lag_bounds));

struct calls { /* A FIFO queue of calls. */
    struct loop_call *head, *last;
};

struct loop {
    uv_loop_t uv;
    uv_poll_t timer;
    int timer_fd;
    mono_ms armed; /* The deadline of timer_fd, or MONO_NEVER if it is disarmed. */
    uv_async_t wake;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t awake;
    struct timer_heap timers;
    struct calls deferred, at_end;
    struct calls received; /* Posted calls that the owner has detached but not run. */
    _Atomic(struct loop_call *) posted;
    atomic_bool stop;
    pthread_t owner;
    int64_t iteration_start_ns; /* This is 0 while the loop sleeps. */
    mono_ms now;
    bool now_valid;
    struct histogram *lag; /* may be NULL */

    const char *monitored_as; /* NULL if the loop does not record its progress. */
    struct progress progress;
    struct loop_timer heartbeat;
};

struct loop_poll {
    uv_poll_t uv; /* Must be first, because callbacks cast the handle to this struct. */
    int events;   /* The libuv events being watched. */
    void (*ready)(void *arg, unsigned events);
    void *arg;
};

mono_ms loop_now(struct loop *l)
{
    if (!l->now_valid) {
        l->now = clock_mono();
        l->now_valid = true;
    }
    return l->now;
}

static void calls_add(struct calls *q, struct loop_call *c)
{
    ASSERT(c->run != NULL);
    c->next = NULL;
    *(q->last ? &q->last->next : &q->head) = c;
    q->last = c;
}

/* Removes c, which must be in the queue. */
static void calls_remove(struct calls *q, struct loop_call *c)
{
    struct loop_call *previous = NULL;
    for (struct loop_call *at = q->head; at != c; at = at->next)
        previous = at;

    *(previous ? &previous->next : &q->head) = c->next;
    if (q->last == c)
        q->last = previous;
    c->next = NULL;
}

static void run_first(struct loop *l, struct calls *q)
{
    struct loop_call *c = q->head;
    calls_remove(q, c);
    l->now_valid = false;
    c->run(c->arg);
}

static void run_calls(struct loop *l, struct calls *q)
{
    while (q->head)
        run_first(l, q);
}

static void run_deferred(struct loop *l)
{
    run_calls(l, &l->deferred);
}

static void receive_posted(struct loop *l)
{
    struct loop_call *stack = atomic_exchange_explicit(&l->posted, NULL, memory_order_acquire),
                     *list = NULL;
    while (stack) { /* Reverse the stack to get posting order. */
        struct loop_call *next = stack->next;
        stack->next = list;
        list = stack;
        stack = next;
    }

    while (list) {
        struct loop_call *c = list;
        list = c->next;
        calls_add(&l->received, c);
    }
}

static void run_posted(struct loop *l)
{
    receive_posted(l);
    while (l->received.head) {
        run_first(l, &l->received);
        run_deferred(l);
    }
}

/* Fires the timers that were due on entry. A timer armed during this call waits for the next
 * iteration. */
static void run_timers(struct loop *l)
{
    mono_ms now = clock_mono();
    uint64_t order_end = l->timers.next_order;
    struct timer_entry *e;

    while ((e = timer_pop(&l->timers, now)) != NULL) {
        struct loop_timer *t = container_of(e, struct loop_timer, entry);
        if (e->order >= order_end) {
            timer_arm(&l->timers, e, e->deadline);
            break;
        }
        l->now_valid = false;
        if (t->period_ms > 0) {
            mono_ms next = mono_add(e->deadline, t->period_ms);
            timer_arm(&l->timers, e, mono_before(next, now) ? mono_add(now, t->period_ms) : next);
        }
        t->fire(t->arg);
        run_deferred(l);
    }
}

void loop_iteration_begin(struct loop *l)
{
    l->now_valid = false;
    if (l->iteration_start_ns == 0)
        l->iteration_start_ns = clock_mono_ns();
}

static void on_wake(uv_async_t *h)
{
    struct loop *l = h->data;
    loop_iteration_begin(l);
    run_posted(l);
    if (atomic_load_explicit(&l->stop, memory_order_acquire))
        uv_stop(&l->uv);
}

static void on_timer(uv_poll_t *h, int status, int events)
{
    /* Only the wake-up is needed here. The check phase fires the timers. */
    struct loop *l = h->data;
    uint64_t times;
    (void)status;
    (void)events;
    ssize_t n = read(l->timer_fd, &times, sizeof times);
    ASSERT(n == sizeof times || errno == EAGAIN);
    l->armed = MONO_NEVER;
}

static void arm_timer_fd(struct loop *l, mono_ms deadline)
{
    if (deadline.ms == l->armed.ms)
        return;
    struct itimerspec at = { 0 }; /* disarmed */
    if (deadline.ms != MONO_NEVER.ms) {
        const int64_t ms = deadline.ms > 0 ? deadline.ms : 0;
        at.it_value.tv_sec = ms / 1000;

        /* Add a nanosecond, because a zero value would disarm the timer. */
        at.it_value.tv_nsec = ms % 1000 * 1000000 + 1;
    }

    int rc = timerfd_settime(l->timer_fd, TFD_TIMER_ABSTIME, &at, NULL);
    ASSERT(rc == 0);
    l->armed = deadline;
}

static void iteration_end(struct loop *l)
{
    if (l->iteration_start_ns == 0)
        return;
    if (l->lag)
        histogram_observe(l->lag, (double)(clock_mono_ns() - l->iteration_start_ns) / 1e9);
    l->iteration_start_ns = 0;
}

/* Runs after libuv's I/O callbacks in each iteration. */
static void on_check(uv_check_t *h)
{
    struct loop *l = h->data;
    loop_iteration_begin(l);
    run_deferred(l);
    run_timers(l);
}

static void stay_awake(uv_idle_t *h)
{
    (void)h;
}

/* Runs the remaining queued calls and arms the timer before libuv sleeps. */
static void on_prepare(uv_prepare_t *h)
{
    struct loop *l = h->data;
    run_deferred(l);
    while (l->at_end.head) {
        run_calls(l, &l->at_end);
        run_deferred(l);
    }

    mono_ms next = timer_next(&l->timers);
    if (next.ms != MONO_NEVER.ms && next.ms <= clock_mono().ms) {
        uv_idle_start(&l->awake, stay_awake);
    } else {
        uv_idle_stop(&l->awake);
        arm_timer_fd(l, next);
    }

    iteration_end(l);
    l->now_valid = false;
}

struct loop *loop_new(const char *name)
{
    struct loop *l = MEM_NEW(struct loop);
    l->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    l->armed = MONO_NEVER;
    int rc = l->timer_fd < 0 ? -errno : uv_loop_init(&l->uv);

    /* A lack of resources is an operational error, so it is logged and not asserted. */
    if (rc != 0) {
        struct err err = { 0 };
        err_errno(&err, -rc, "event loop %s", name);
        log_error("Failed to create event loop, exiting", LOG_ERR(&err));
        log_flush();
        _exit(1);
    }

    rc = uv_poll_init(&l->uv, &l->timer, l->timer_fd) | uv_async_init(&l->uv, &l->wake, on_wake) |
         uv_prepare_init(&l->uv, &l->prepare) | uv_check_init(&l->uv, &l->check) |
         uv_idle_init(&l->uv, &l->awake);
    ASSERT(rc == 0);
    l->timer.data = l->wake.data = l->prepare.data = l->check.data = l;
    rc = uv_poll_start(&l->timer, UV_READABLE, on_timer) |
         uv_prepare_start(&l->prepare, on_prepare) | uv_check_start(&l->check, on_check);
    ASSERT(rc == 0);
    l->owner = pthread_self();
    return l;
}

struct loop *loop_new_timed(const char *name)
{
    struct loop *l = loop_new(name);
    l->lag = metric_vec_histogram(lag, &(struct str){ name, strlen(name) });
    return l;
}

static void on_heartbeat(void *arg)
{
    progress_record(arg);
}

struct loop *loop_new_monitored(const char *name)
{
    struct loop *l = loop_new_timed(name);
    l->monitored_as = name;
    l->heartbeat = (struct loop_timer){ .fire = on_heartbeat, .arg = &l->progress };
    return l;
}

static void assert_closing(uv_handle_t *h, void *arg)
{
    (void)arg;
    ASSERT(uv_is_closing(h)); /* This fails if a poll or a mailbox is still open. */
}

void loop_free(struct loop *l)
{
    if (!l)
        return;
    uv_close((uv_handle_t *)&l->timer, NULL);
    uv_close((uv_handle_t *)&l->wake, NULL);
    uv_close((uv_handle_t *)&l->prepare, NULL);
    uv_close((uv_handle_t *)&l->check, NULL);
    uv_close((uv_handle_t *)&l->awake, NULL);
    uv_walk(&l->uv, assert_closing, NULL);

    /* Run the callbacks of the closed handles. */
    while (uv_run(&l->uv, UV_RUN_NOWAIT) != 0)
        continue;
    timer_heap_deinit(&l->timers);
    close(l->timer_fd);
    int rc = uv_loop_close(&l->uv);
    ASSERT(rc == 0);
    mem_free(l);
}

void loop_run(struct loop *l)
{
    l->owner = pthread_self();
    if (l->monitored_as) {
        progress_start(&l->progress, l->monitored_as);
        loop_timer_every(l, &l->heartbeat, PROGRESS_INTERVAL_MS);
    }

    while (!atomic_load_explicit(&l->stop, memory_order_acquire))
        uv_run(&l->uv, UV_RUN_DEFAULT);
    iteration_end(l);
    atomic_store_explicit(&l->stop, false, memory_order_relaxed);

    if (l->monitored_as) {
        loop_timer_stop(l, &l->heartbeat);
        progress_stop(&l->progress);
    }
}

void loop_stop(struct loop *l)
{
    atomic_store_explicit(&l->stop, true, memory_order_release);
    uv_async_send(&l->wake);
}

static void on_wait_timeout(void *arg)
{
    (void)arg;
}

void loop_run_once(struct loop *l, int64_t timeout_ms)
{
    l->owner = pthread_self();
    if (timeout_ms == 0) {
        uv_run(&l->uv, UV_RUN_NOWAIT);
        return;
    }
    struct loop_timer limit = { .fire = on_wait_timeout };
    if (timeout_ms > 0)
        loop_timer_in(l, &limit, timeout_ms);
    uv_run(&l->uv, UV_RUN_ONCE);
    loop_timer_stop(l, &limit);
}

struct uv_loop_s *loop_uv(struct loop *l)
{
    return &l->uv;
}

void loop_timer_at(struct loop *l, struct loop_timer *t, mono_ms deadline)
{
    ASSERT(t->fire != NULL);
    t->period_ms = 0;
    timer_arm(&l->timers, &t->entry, deadline);
}

void loop_timer_in(struct loop *l, struct loop_timer *t, int64_t delay_ms)
{
    loop_timer_at(l, t, mono_add(clock_mono(), delay_ms > 0 ? delay_ms : 0));
}

void loop_timer_every(struct loop *l, struct loop_timer *t, int64_t period_ms)
{
    ASSERT(period_ms > 0);
    loop_timer_in(l, t, period_ms);
    t->period_ms = period_ms;
}

void loop_timer_stop(struct loop *l, struct loop_timer *t)
{
    timer_disarm(&l->timers, &t->entry);
}

void loop_defer(struct loop *l, struct loop_call *c)
{
    calls_add(&l->deferred, c);
}

void loop_at_iteration_end(struct loop *l, struct loop_call *c)
{
    calls_add(&l->at_end, c);
}

void loop_post(struct loop *l, struct loop_call *c)
{
    ASSERT(c->run != NULL);
    struct loop_call *head = atomic_load_explicit(&l->posted, memory_order_relaxed);
    do {
        c->next = head;
    } while (!atomic_compare_exchange_weak_explicit(&l->posted, &head, c, memory_order_release,
                                                    memory_order_relaxed));
    if (!head)
        uv_async_send(&l->wake);
}

void loop_post_cancel(struct loop *l, struct loop_call *c)
{
    /* The wake-up that loop_post() has sent still runs the other calls. */
    receive_posted(l);
    calls_remove(&l->received, c);
}

static void on_poll(uv_poll_t *h, int status, int events)
{
    struct loop_poll *p = (struct loop_poll *)h;
    struct loop *l = h->data;
    loop_iteration_begin(l);
    unsigned e = 0;

    /* libuv stops watching a socket that has an error. Resume, because the owner has yet to read
     * the error. */
    if (status < 0 && p->events)
        uv_poll_start(h, p->events, on_poll);
    if (status < 0 || (events & UV_DISCONNECT))
        e |= LOOP_HANGUP;
    if (events & UV_READABLE)
        e |= LOOP_READ;
    if (events & UV_WRITABLE)
        e |= LOOP_WRITE;
    p->ready(p->arg, e);
    run_deferred(l);
}

struct loop_poll *loop_poll_new(struct loop *l, int fd, void (*ready)(void *arg, unsigned events),
                                void *arg)
{
    struct loop_poll *p = MEM_NEW(struct loop_poll);
    int rc = uv_poll_init(&l->uv, &p->uv, fd);
    ASSERT(rc == 0);
    p->uv.data = l;
    p->ready = ready;
    p->arg = arg;
    return p;
}

void loop_poll_set(struct loop_poll *p, unsigned events)
{
    int e = 0;
    if (events & LOOP_READ)
        e |= UV_READABLE;
    if (events & LOOP_WRITE)
        e |= UV_WRITABLE;
    if (events & LOOP_HANGUP)
        e |= UV_DISCONNECT;

    /* Avoid removing the descriptor from epoll and adding it again. */
    if (e == p->events)
        return;

    p->events = e;
    int rc = e ? uv_poll_start(&p->uv, e, on_poll) : uv_poll_stop(&p->uv);
    ASSERT(rc == 0);
}

static void poll_closed(uv_handle_t *h)
{
    mem_free((struct loop_poll *)h);
}

void loop_poll_free(struct loop_poll *p)
{
    if (!p)
        return;
    uv_poll_stop(&p->uv);
    uv_close((uv_handle_t *)&p->uv, poll_closed);
}
