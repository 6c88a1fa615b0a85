/* Tests the event loop's timers, calls, polling and lag metric. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buf.h"
#include "io/os/clock_io.h"
#include "io/os/loop.h"
#include "io/os/thread.h"
#include "lib/metrics_seen.h"

#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

static struct loop *loop;
static struct buf trace; /* The events so far, separated by commas. */

static int set_up(void **state)
{
    (void)state;
    loop = loop_new("test");
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    loop_free(loop);
    buf_deinit(&trace);
    return 0;
}

/* Appends the name of an event to the trace. The event "stop" also stops the loop. */
static void record(void *name)
{
    buf_printf(&trace, "%s%s", trace.n ? ", " : "", (const char *)name);
    if (strcmp(name, "stop") == 0)
        loop_stop(loop);
}
#define RECORD(name) record((char[]){ name })
#define TIMER_THAT_RECORDS(name)                                                                   \
    {                                                                                              \
        .fire = record, .arg = (char[])                                                            \
        {                                                                                          \
            name                                                                                   \
        }                                                                                          \
    }
#define CALL_THAT_RECORDS(name)                                                                    \
    {                                                                                              \
        .run = record, .arg = (char[])                                                             \
        {                                                                                          \
            name                                                                                   \
        }                                                                                          \
    }

static void timers_fire_by_deadline_then_by_order_of_arming(void **state)
{
    (void)state;
    struct loop_timer late = TIMER_THAT_RECORDS("late");
    struct loop_timer early = TIMER_THAT_RECORDS("early");
    struct loop_timer equally_early = TIMER_THAT_RECORDS("equally early");
    struct loop_timer cancelled = TIMER_THAT_RECORDS("cancelled");
    struct loop_timer stop = TIMER_THAT_RECORDS("stop");
    const mono_ms now = clock_mono();
    loop_timer_at(loop, &late, mono_add(now, 3));
    loop_timer_at(loop, &early, mono_add(now, 1));
    loop_timer_at(loop, &equally_early, mono_add(now, 1));
    loop_timer_at(loop, &cancelled, mono_add(now, 2));
    loop_timer_at(loop, &stop, mono_add(now, 4));
    loop_timer_stop(loop, &cancelled);

    loop_run(loop);

    assert_string_equal(trace.p, "early, equally early, late, stop");
}

static void store_time_and_stop(void *fired_ns)
{
    *(int64_t *)fired_ns = clock_mono_ns();
    loop_stop(loop);
}

/* The loop goes to sleep late in a millisecond, where a timer with millisecond resolution would
 * fire late. The best of many runs counts, because the machine may be busy. */
static void timer_has_sub_millisecond_precision(void **state)
{
    (void)state;
    enum { NS_IN_MS = 1000000 };
    int64_t fired_ns = 0, least_delay_ns = INT64_MAX;
    struct loop_timer timer = { .fire = store_time_and_stop, .arg = &fired_ns };

    for (int run = 0; run < 50; run++) {
        while (clock_mono_ns() % NS_IN_MS < NS_IN_MS * 8 / 10)
            continue;
        const mono_ms due = mono_add(clock_mono(), 2);
        loop_timer_at(loop, &timer, due);
        loop_run(loop);

        const int64_t delay_ns = fired_ns - due.ms * NS_IN_MS;
        assert_true(delay_ns >= 0);
        if (delay_ns < least_delay_ns)
            least_delay_ns = delay_ns;
    }
    assert_true(least_delay_ns < NS_IN_MS / 2);
}

struct countdown {
    struct loop_timer timer;
    int remaining;
};

static void tick_and_stop_at_zero(void *arg)
{
    struct countdown *countdown = arg;
    RECORD("tick");
    if (--countdown->remaining == 0) {
        loop_timer_stop(loop, &countdown->timer);
        loop_stop(loop);
    }
}

static void periodic_timers_fire_until_stopped(void **state)
{
    (void)state;
    struct countdown countdown = { .timer = { .fire = tick_and_stop_at_zero, .arg = &countdown },
                                   .remaining = 3 };
    loop_timer_every(loop, &countdown.timer, 1);

    loop_run(loop);

    assert_string_equal(trace.p, "tick, tick, tick");
}

static void tick_and_rearm_for_now(void *arg)
{
    struct countdown *countdown = arg;
    RECORD("tick");
    if (--countdown->remaining > 0)
        loop_timer_in(loop, &countdown->timer, 0);
}

/* The countdown timer records "tick" and rearms itself with no delay. The other timer, which is
 * already due, must fire before the second tick. */
static void rearming_timer_does_not_starve_other_events(void **state)
{
    (void)state;
    struct countdown countdown = { .timer = { .fire = tick_and_rearm_for_now, .arg = &countdown },
                                   .remaining = 2 };
    struct loop_timer other = TIMER_THAT_RECORDS("other");
    loop_timer_in(loop, &countdown.timer, 0);
    loop_timer_in(loop, &other, 0);

    while (countdown.remaining > 0)
        loop_run_once(loop, 1000);

    assert_string_equal(trace.p, "tick, other, tick");
}

static void post_three_calls(void *arg)
{
    struct loop_call *calls = arg;
    for (size_t i = 0; i < 3; i++)
        loop_post(loop, &calls[i]);
}

static void calls_posted_to_event_loop_run_in_order(void **state)
{
    (void)state;
    struct loop_call calls[] = { CALL_THAT_RECORDS("first"), CALL_THAT_RECORDS("second"),
                                 CALL_THAT_RECORDS("stop") };
    struct thread poster = { 0 };
    struct err err;

    assert_true(thread_start(&poster, "poster", post_three_calls, calls, &err));
    loop_run(loop);
    thread_join(&poster);

    assert_string_equal(trace.p, "first, second, stop");
}

static void cancelled_call_posted_to_event_loop_does_not_run(void **state)
{
    (void)state;
    struct loop_call first = CALL_THAT_RECORDS("first");
    struct loop_call cancelled = CALL_THAT_RECORDS("cancelled");
    struct loop_call last = CALL_THAT_RECORDS("last");
    loop_post(loop, &first);
    loop_post(loop, &cancelled);
    loop_post_cancel(loop, &cancelled);
    loop_post(loop, &last);

    loop_run_once(loop, 0);

    assert_string_equal(trace.p, "first, last");
}

static void defer_call(void *call)
{
    RECORD("timer begins");
    loop_defer(loop, call);
    RECORD("timer ends");
}

static void deferred_calls_run_in_same_event_loop_iteration(void **state)
{
    (void)state;
    struct loop_call deferred = CALL_THAT_RECORDS("deferred");
    struct loop_timer timer = { .fire = defer_call, .arg = &deferred };
    loop_timer_in(loop, &timer, 0);

    loop_run_once(loop, 1000);

    assert_string_equal(trace.p, "timer begins, timer ends, deferred");
}

struct later_calls {
    struct loop_call end_hook, deferred;
};

static void schedule_later_calls(void *arg)
{
    struct later_calls *calls = arg;
    loop_at_iteration_end(loop, &calls->end_hook);
    loop_defer(loop, &calls->deferred);
    RECORD("first timer");
}

/* The first timer registers the end hook and defers a call. The hook runs after all callbacks of
 * that iteration, and not in the next two iterations. */
static void event_loop_runs_end_hook_once_after_callbacks(void **state)
{
    (void)state;
    struct later_calls calls = { .end_hook = CALL_THAT_RECORDS("end hook"),
                                 .deferred = CALL_THAT_RECORDS("deferred") };
    struct loop_timer first = { .fire = schedule_later_calls, .arg = &calls };
    struct loop_timer second = TIMER_THAT_RECORDS("second timer");
    loop_timer_in(loop, &first, 0);
    loop_timer_in(loop, &second, 0);

    loop_run_once(loop, 1000);
    loop_run_once(loop, 0);
    loop_run_once(loop, 0);

    assert_string_equal(trace.p, "first timer, deferred, second timer, end hook");
}

struct watcher {
    struct loop_poll *poll;
    unsigned events;
};

static void store_events_and_free_poll(void *arg, unsigned events)
{
    struct watcher *watcher = arg;
    watcher->events |= events;
    loop_poll_free(watcher->poll);
    watcher->poll = NULL;
}

static void fd_watcher_reports_readable_and_can_be_freed_in_callback(void **state)
{
    (void)state;
    int pipe_fds[2];
    assert_int_equal(pipe(pipe_fds), 0);
    struct watcher watcher = { 0 };
    watcher.poll = loop_poll_new(loop, pipe_fds[0], store_events_and_free_poll, &watcher);
    loop_poll_set(watcher.poll, LOOP_READ);

    loop_run_once(loop, 0);
    assert_int_equal(watcher.events, 0);

    assert_int_equal(write(pipe_fds[1], "x", 1), 1);
    loop_run_once(loop, 1000);
    assert_int_equal(watcher.events, LOOP_READ);

    close(pipe_fds[0]);
    close(pipe_fds[1]);
}

static void only_a_timed_event_loop_reports_its_lag(void **state)
{
    (void)state;
    loop_free(loop); /* This one is named "test" and is not timed. */
    loop = loop_new_timed("timed");
    struct loop_timer stop = TIMER_THAT_RECORDS("stop");
    loop_timer_in(loop, &stop, 0);

    loop_run(loop);

    assert_true(metric_seen("tocsin_loop_lag_seconds", "timed") >= 1);
    assert_true(isnan(metric_seen("tocsin_loop_lag_seconds", "test")));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(timers_fire_by_deadline_then_by_order_of_arming),
        TEST(timer_has_sub_millisecond_precision),
        TEST(periodic_timers_fire_until_stopped),
        TEST(rearming_timer_does_not_starve_other_events),
        TEST(calls_posted_to_event_loop_run_in_order),
        TEST(cancelled_call_posted_to_event_loop_does_not_run),
        TEST(deferred_calls_run_in_same_event_loop_iteration),
        TEST(event_loop_runs_end_hook_once_after_callbacks),
        TEST(fd_watcher_reports_readable_and_can_be_freed_in_callback),
        TEST(only_a_timed_event_loop_reports_its_lag),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
