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
 *   the check phase and are included.
 *
 * libuv allows one poll for each descriptor, which must be freed before the descriptor is closed.
 * Other threads do not call libuv. They write to the loop's eventfd, because a thread that libuv
 * 1.44 wakes spins until the waking thread has returned from its system call. */
#include "io/os/loop.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/minmax.h"
#include "io/os/clock_io.h"
#include "io/os/progress.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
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
    mono_ms timer_fd_deadline; /* MONO_NEVER if timer_fd is disarmed. */
    uv_poll_t wake;
    int wake_fd;
    atomic_uint waking_threads; /* Those that may still use wake_fd. */
    TAILQ_HEAD(, loop_waker) wakers;
    struct loop_waker *next_waker; /* The position of on_wake(). */
    struct loop_waker own_waker;   /* For `posted` and `stop`. */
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

mono_ms loop_now(struct loop *loop)
{
    if (!loop->now_valid) {
        loop->now = clock_mono();
        loop->now_valid = true;
    }
    return loop->now;
}

static void calls_add(struct calls *queue, struct loop_call *call)
{
    ASSERT(call->run != NULL);
    call->next = NULL;
    if (queue->last)
        queue->last->next = call;
    else
        queue->head = call;
    queue->last = call;
}

/* Removes call, which must be in the queue. */
static void calls_remove(struct calls *queue, struct loop_call *call)
{
    struct loop_call *previous = NULL;
    for (struct loop_call *at = queue->head; at != call; at = at->next)
        previous = at;

    if (previous)
        previous->next = call->next;
    else
        queue->head = call->next;
    if (queue->last == call)
        queue->last = previous;
    call->next = NULL;
}

static void run_first(struct loop *loop, struct calls *queue)
{
    struct loop_call *call = queue->head;
    calls_remove(queue, call);
    loop->now_valid = false;
    call->run(call->arg);
}

static void run_calls(struct loop *loop, struct calls *queue)
{
    while (queue->head)
        run_first(loop, queue);
}

static void run_deferred(struct loop *loop)
{
    run_calls(loop, &loop->deferred);
}

static void receive_posted(struct loop *loop)
{
    struct loop_call *stack = atomic_exchange_explicit(&loop->posted, NULL, memory_order_acquire);
    struct loop_call *list = NULL;
    while (stack) { /* Reverse the stack to get posting order. */
        struct loop_call *next = stack->next;
        stack->next = list;
        list = stack;
        stack = next;
    }

    while (list) {
        struct loop_call *call = list;
        list = call->next;
        calls_add(&loop->received, call);
    }
}

static void run_posted(struct loop *loop)
{
    receive_posted(loop);
    while (loop->received.head) {
        run_first(loop, &loop->received);
        run_deferred(loop);
    }
}

/* Fires the timers that were due on entry. A timer armed during this call waits for the next
 * iteration. */
static void run_timers(struct loop *loop)
{
    mono_ms now = clock_mono();
    uint64_t order_end = loop->timers.queue.next_order;
    struct timer_entry *due;

    while ((due = timer_pop(&loop->timers, now)) != NULL) {
        struct loop_timer *timer = container_of(due, struct loop_timer, entry);
        if (due->queued.order >= order_end) {
            timer_arm(&loop->timers, due, timer_deadline(due));
            break;
        }
        loop->now_valid = false;
        if (timer->period_ms > 0) {
            mono_ms next = mono_add(timer_deadline(due), timer->period_ms);
            timer_arm(&loop->timers, due,
                      mono_before(next, now) ? mono_add(now, timer->period_ms) : next);
        }
        timer->fire(timer->arg);
        run_deferred(loop);
    }
}

void loop_iteration_begin(struct loop *loop)
{
    loop->now_valid = false;
    if (loop->iteration_start_ns == 0)
        loop->iteration_start_ns = clock_mono_ns();
}

void loop_waker_add(struct loop *loop, struct loop_waker *waker)
{
    waker->loop = loop;
    TAILQ_INSERT_TAIL(&loop->wakers, waker, entry);
}

void loop_waker_remove(struct loop_waker *waker)
{
    struct loop *loop = waker->loop;
    if (loop->next_waker == waker)
        loop->next_waker = TAILQ_NEXT(waker, entry);
    TAILQ_REMOVE(&loop->wakers, waker, entry);
}

void loop_wake(struct loop_waker *waker)
{
    struct loop *loop = waker->loop;
    atomic_fetch_add(&loop->waking_threads, 1);
    if (atomic_exchange(&waker->state, LOOP_WAKE_SENT) != LOOP_WAKE_SENT) {
        const int rc = eventfd_write(loop->wake_fd, 1);
        ASSERT(rc == 0);
    }
    atomic_fetch_sub(&loop->waking_threads, 1);
}

void loop_wake_later(struct loop_waker *waker)
{
    enum loop_wake_state expected = LOOP_WAKE_NONE;
    (void)atomic_compare_exchange_strong(&waker->state, &expected, LOOP_WAKE_DEFERRED);
}

/* Runs the pending wakers whose state is at most `highest`. */
static void run_wakers(struct loop *loop, enum loop_wake_state highest)
{
    for (struct loop_waker *waker = TAILQ_FIRST(&loop->wakers); waker; waker = loop->next_waker) {
        loop->next_waker = TAILQ_NEXT(waker, entry);
        const enum loop_wake_state state = atomic_load(&waker->state);
        if (state == LOOP_WAKE_NONE || state > highest)
            continue;

        /* An exchange, unlike a store, also makes the work of a concurrent sender visible. */
        (void)atomic_exchange(&waker->state, LOOP_WAKE_NONE);
        loop_iteration_begin(loop);
        waker->run(waker->arg);
    }
}

static void on_wake(uv_poll_t *handle, [[maybe_unused]] int status, [[maybe_unused]] int events)
{
    struct loop *loop = handle->data;
    (void)eventfd_read(loop->wake_fd, &(eventfd_t){ 0 });
    run_wakers(loop, LOOP_WAKE_SENT);
}

static void on_own_wake(void *arg)
{
    struct loop *loop = arg;
    run_posted(loop);
    if (atomic_load_explicit(&loop->stop, memory_order_acquire))
        uv_stop(&loop->uv);
}

/* Only the wake-up is needed here, because the check phase fires the timers. The descriptor need
 * not be read: the next deadline is a later one, and setting that resets it. */
static void on_timer([[maybe_unused]] uv_poll_t *handle, [[maybe_unused]] int status,
                     [[maybe_unused]] int events)
{
}

static void arm_timer_fd(struct loop *loop, mono_ms deadline)
{
    if (deadline.ms == loop->timer_fd_deadline.ms)
        return;
    struct itimerspec setting = { 0 }; /* disarmed */
    if (deadline.ms != MONO_NEVER.ms) {
        const int64_t ms = max_i64(deadline.ms, 0);
        setting.it_value.tv_sec = ms / 1000;

        /* Add a nanosecond, because a zero value would disarm the timer. */
        setting.it_value.tv_nsec = ms % 1000 * 1000000 + 1;
    }

    int rc = timerfd_settime(loop->timer_fd, TFD_TIMER_ABSTIME, &setting, NULL);
    ASSERT(rc == 0);
    loop->timer_fd_deadline = deadline;
}

static void iteration_end(struct loop *loop)
{
    if (loop->iteration_start_ns == 0)
        return;
    if (loop->lag)
        histogram_observe(loop->lag, (double)(clock_mono_ns() - loop->iteration_start_ns) / 1e9);
    loop->iteration_start_ns = 0;
}

/* Runs after libuv's I/O callbacks in each iteration. */
static void on_check(uv_check_t *handle)
{
    struct loop *loop = handle->data;
    loop_iteration_begin(loop);
    run_wakers(loop, LOOP_WAKE_DEFERRED);
    run_deferred(loop);
    run_timers(loop);
}

/* libuv does not sleep while an idle handle is active. */
static void stay_awake(uv_idle_t *handle)
{
    (void)handle;
}

/* Runs the remaining queued calls and arms the timer before libuv sleeps. */
static void on_prepare(uv_prepare_t *handle)
{
    struct loop *loop = handle->data;
    run_deferred(loop);
    while (loop->at_end.head) {
        run_calls(loop, &loop->at_end);
        run_deferred(loop);
    }

    mono_ms next = timer_next(&loop->timers);
    if (next.ms != MONO_NEVER.ms && next.ms <= clock_mono().ms) {
        uv_idle_start(&loop->awake, stay_awake);
    } else {
        uv_idle_stop(&loop->awake);
        arm_timer_fd(loop, next);
    }

    iteration_end(loop);
    loop->now_valid = false;
}

struct loop *loop_new(const char *name)
{
    struct loop *loop = MEM_NEW(struct loop);
    loop->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    loop->timer_fd_deadline = MONO_NEVER;
    loop->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    int rc = loop->timer_fd < 0 || loop->wake_fd < 0 ? -errno : uv_loop_init(&loop->uv);

    /* A lack of resources is an operational error, so it is logged and not asserted. */
    if (rc != 0) {
        struct err err = { 0 };
        err_errno(&err, -rc, "event loop %s", name);
        log_error("Failed to create event loop, exiting", LOG_ERR(&err));
        log_flush();
        _exit(1);
    }

    rc = uv_poll_init(&loop->uv, &loop->timer, loop->timer_fd) |
         uv_poll_init(&loop->uv, &loop->wake, loop->wake_fd) |
         uv_prepare_init(&loop->uv, &loop->prepare) | uv_check_init(&loop->uv, &loop->check) |
         uv_idle_init(&loop->uv, &loop->awake);
    ASSERT(rc == 0);
    loop->timer.data = loop;
    loop->wake.data = loop;
    loop->prepare.data = loop;
    loop->check.data = loop;
    rc = uv_poll_start(&loop->timer, UV_READABLE, on_timer) |
         uv_poll_start(&loop->wake, UV_READABLE, on_wake) |
         uv_prepare_start(&loop->prepare, on_prepare) | uv_check_start(&loop->check, on_check);
    ASSERT(rc == 0);
    TAILQ_INIT(&loop->wakers);
    loop->own_waker = (struct loop_waker){ .run = on_own_wake, .arg = loop };
    loop_waker_add(loop, &loop->own_waker);
    loop->owner = pthread_self();
    return loop;
}

struct loop *loop_new_timed(const char *name)
{
    struct loop *loop = loop_new(name);
    loop->lag = metric_vec_histogram(lag, &(struct str){ name, strlen(name) });
    return loop;
}

static void on_heartbeat(void *arg)
{
    progress_record(arg);
}

struct loop *loop_new_monitored(const char *name)
{
    struct loop *loop = loop_new_timed(name);
    loop->monitored_as = name;
    loop->heartbeat = (struct loop_timer){ .fire = on_heartbeat, .arg = &loop->progress };
    return loop;
}

static void assert_closing(uv_handle_t *handle, void *arg)
{
    (void)arg;
    ASSERT(uv_is_closing(handle)); /* This fails if a poll is still open. */
}

void loop_free(struct loop *loop)
{
    if (!loop)
        return;
    while (atomic_load(&loop->waking_threads) > 0)
        sched_yield();
    loop_waker_remove(&loop->own_waker);
    ASSERT(TAILQ_EMPTY(&loop->wakers)); /* This fails if a mailbox is still open. */
    uv_close((uv_handle_t *)&loop->timer, NULL);
    uv_close((uv_handle_t *)&loop->wake, NULL);
    uv_close((uv_handle_t *)&loop->prepare, NULL);
    uv_close((uv_handle_t *)&loop->check, NULL);
    uv_close((uv_handle_t *)&loop->awake, NULL);
    uv_walk(&loop->uv, assert_closing, NULL);

    /* Run the callbacks of the closed handles. */
    while (uv_run(&loop->uv, UV_RUN_NOWAIT) != 0)
        continue;
    timer_heap_deinit(&loop->timers);
    close(loop->timer_fd);
    close(loop->wake_fd);
    int rc = uv_loop_close(&loop->uv);
    ASSERT(rc == 0);
    mem_free(loop);
}

void loop_run(struct loop *loop)
{
    loop->owner = pthread_self();
    if (loop->monitored_as) {
        progress_start(&loop->progress, loop->monitored_as);
        loop_timer_every(loop, &loop->heartbeat, PROGRESS_INTERVAL_MS);
    }

    while (!atomic_load_explicit(&loop->stop, memory_order_acquire))
        uv_run(&loop->uv, UV_RUN_DEFAULT);
    iteration_end(loop);
    atomic_store_explicit(&loop->stop, false, memory_order_relaxed);

    if (loop->monitored_as) {
        loop_timer_stop(loop, &loop->heartbeat);
        progress_stop(&loop->progress);
    }
}

void loop_stop(struct loop *loop)
{
    atomic_store_explicit(&loop->stop, true, memory_order_release);
    loop_wake(&loop->own_waker);
}

/* The timer only has to end the wait in loop_run_once(). */
static void on_wait_timeout(void *arg)
{
    (void)arg;
}

void loop_run_once(struct loop *loop, int64_t timeout_ms)
{
    loop->owner = pthread_self();
    if (timeout_ms == 0) {
        uv_run(&loop->uv, UV_RUN_NOWAIT);
        return;
    }
    struct loop_timer limit = { .fire = on_wait_timeout };
    if (timeout_ms > 0)
        loop_timer_in(loop, &limit, timeout_ms);
    uv_run(&loop->uv, UV_RUN_ONCE);
    loop_timer_stop(loop, &limit);
}

struct uv_loop_s *loop_uv(struct loop *loop)
{
    return &loop->uv;
}

void loop_timer_at(struct loop *loop, struct loop_timer *timer, mono_ms deadline)
{
    ASSERT(timer->fire != NULL);
    timer->period_ms = 0;
    timer_arm(&loop->timers, &timer->entry, deadline);
}

void loop_timer_in(struct loop *loop, struct loop_timer *timer, int64_t delay_ms)
{
    loop_timer_at(loop, timer, mono_add(clock_mono(), max_i64(delay_ms, 0)));
}

void loop_timer_every(struct loop *loop, struct loop_timer *timer, int64_t period_ms)
{
    ASSERT(period_ms > 0);
    loop_timer_in(loop, timer, period_ms);
    timer->period_ms = period_ms;
}

void loop_timer_stop(struct loop *loop, struct loop_timer *timer)
{
    timer_disarm(&loop->timers, &timer->entry);
}

void loop_defer(struct loop *loop, struct loop_call *call)
{
    calls_add(&loop->deferred, call);
}

void loop_at_iteration_end(struct loop *loop, struct loop_call *call)
{
    calls_add(&loop->at_end, call);
}

void loop_post(struct loop *loop, struct loop_call *call)
{
    ASSERT(call->run != NULL);
    struct loop_call *head = atomic_load_explicit(&loop->posted, memory_order_relaxed);
    do {
        call->next = head;
    } while (!atomic_compare_exchange_weak_explicit(&loop->posted, &head, call,
                                                    memory_order_release, memory_order_relaxed));

    /* If the stack was not empty, a wake-up is already pending. */
    if (!head)
        loop_wake(&loop->own_waker);
}

void loop_post_cancel(struct loop *loop, struct loop_call *call)
{
    /* The wake-up that loop_post() has sent still runs the other calls. */
    receive_posted(loop);
    calls_remove(&loop->received, call);
}

static void on_poll(uv_poll_t *handle, int status, int events)
{
    struct loop_poll *poll = (struct loop_poll *)handle;
    struct loop *loop = handle->data;
    loop_iteration_begin(loop);
    unsigned ready_events = 0;

    /* libuv stops watching a socket that has an error. Resume, because the owner has yet to read
     * the error. */
    if (status < 0 && poll->events)
        uv_poll_start(handle, poll->events, on_poll);
    if (status < 0 || (events & UV_DISCONNECT))
        ready_events |= LOOP_HANGUP;
    if (events & UV_READABLE)
        ready_events |= LOOP_READ;
    if (events & UV_WRITABLE)
        ready_events |= LOOP_WRITE;
    poll->ready(poll->arg, ready_events);
    run_deferred(loop);
}

struct loop_poll *loop_poll_new(struct loop *loop, int fd,
                                void (*ready)(void *arg, unsigned events), void *arg)
{
    struct loop_poll *poll = MEM_NEW(struct loop_poll);
    int rc = uv_poll_init(&loop->uv, &poll->uv, fd);
    ASSERT(rc == 0);
    poll->uv.data = loop;
    poll->ready = ready;
    poll->arg = arg;
    return poll;
}

void loop_poll_set(struct loop_poll *poll, unsigned events)
{
    int uv_events = 0;
    if (events & LOOP_READ)
        uv_events |= UV_READABLE;
    if (events & LOOP_WRITE)
        uv_events |= UV_WRITABLE;
    if (events & LOOP_HANGUP)
        uv_events |= UV_DISCONNECT;

    /* Avoid removing the descriptor from epoll and adding it again. */
    if (uv_events == poll->events)
        return;

    poll->events = uv_events;
    int rc = uv_events ? uv_poll_start(&poll->uv, uv_events, on_poll) : uv_poll_stop(&poll->uv);
    ASSERT(rc == 0);
}

static void poll_closed(uv_handle_t *handle)
{
    mem_free((struct loop_poll *)handle);
}

void loop_poll_free(struct loop_poll *poll)
{
    if (!poll)
        return;
    uv_poll_stop(&poll->uv);
    uv_close((uv_handle_t *)&poll->uv, poll_closed);
}
