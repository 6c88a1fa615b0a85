/* Tests the event loop's timers, calls, polling and lag metric. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/os/clock_io.h"
#include "io/os/loop.h"
#include "io/os/thread.h"
#include "lib/metrics_seen.h"

#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

struct trace {
    struct loop *loop;
    char text[64];
    size_t n;
    struct loop_timer timer;
    int left;
};

static void add(struct trace *t, char c)
{
    assert_true(t->n + 1 < sizeof t->text);
    t->text[t->n++] = c;
}

struct step {
    struct loop_timer timer;
    struct loop_call call;
    struct trace *trace;
    char name;
};

static void fire(void *arg)
{
    struct step *s = arg;
    add(s->trace, s->name);
    if (s->name == 'z')
        loop_stop(s->trace->loop);
}

static void timers_fire_by_deadline_then_by_order_of_arming(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new("test") };
    struct step s[5];
    memset(s, 0, sizeof s);
    mono_ms now = clock_mono();
    const int64_t at[] = { 3, 1, 1, 2, 4 };
    const char names[] = "abcdz";
    for (size_t i = 0; i < 5; i++) {
        s[i].trace = &t;
        s[i].name = names[i];
        s[i].timer = (struct loop_timer){ .fire = fire, .arg = &s[i] };
        loop_timer_at(t.loop, &s[i].timer, mono_add(now, at[i]));
    }
    loop_timer_stop(t.loop, &s[3].timer);
    loop_run(t.loop);
    assert_string_equal(t.text, "bcaz");
    loop_free(t.loop);
}

struct lateness {
    struct loop *loop;
    int64_t fired_ns;
};

static void note_time(void *arg)
{
    struct lateness *l = arg;
    l->fired_ns = clock_mono_ns();
    loop_stop(l->loop);
}

/* The loop goes to sleep late in a millisecond, where a timer with millisecond resolution would
 * fire late. The best of many runs counts, because the machine may be busy. */
static void timer_has_sub_millisecond_precision(void **state)
{
    (void)state;
    struct lateness l = { .loop = loop_new("test") };
    struct loop_timer timer = { .fire = note_time, .arg = &l };
    int64_t best_ns = INT64_MAX;
    for (int i = 0; i < 50; i++) {
        while (clock_mono_ns() % 1000000 < 800000)
            continue;
        mono_ms due = mono_add(clock_mono(), 2);
        loop_timer_at(l.loop, &timer, due);
        loop_run(l.loop);
        int64_t late_ns = l.fired_ns - due.ms * 1000000;
        assert_true(late_ns >= 0);
        best_ns = late_ns < best_ns ? late_ns : best_ns;
    }
    assert_true(best_ns < 500000);
    loop_free(l.loop);
}

static void tick(void *arg)
{
    struct trace *t = arg;
    add(t, 't');
    if (--t->left == 0) {
        loop_timer_stop(t->loop, &t->timer);
        loop_stop(t->loop);
    }
}

static void periodic_timers_fire_until_stopped(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new("test"), .left = 3 };
    t.timer = (struct loop_timer){ .fire = tick, .arg = &t };
    loop_timer_every(t.loop, &t.timer, 1);
    loop_run(t.loop);
    assert_string_equal(t.text, "ttt");
    loop_free(t.loop);
}

static void rearm_for_now(void *arg)
{
    struct trace *t = arg;
    add(t, 'r');
    if (--t->left > 0)
        loop_timer_in(t->loop, &t->timer, 0);
}

static void rearming_timer_does_not_starve_other_events(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new("test"), .left = 2 };
    struct step other = { .trace = &t, .name = 'o', .timer = { .fire = fire, .arg = &other } };
    t.timer = (struct loop_timer){ .fire = rearm_for_now, .arg = &t };
    loop_timer_in(t.loop, &t.timer, 0);
    loop_timer_in(t.loop, &other.timer, 0);
    while (t.n < 3)
        loop_run_once(t.loop, 1000);
    assert_string_equal(t.text, "ror");
    loop_free(t.loop);
}

static void post_many(void *arg)
{
    struct step *steps = arg;
    for (size_t i = 0; i < 3; i++)
        loop_post(steps[i].trace->loop, &steps[i].call);
}

static void calls_posted_to_event_loop_run_in_order(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new("test") };
    struct step s[3];
    memset(s, 0, sizeof s);
    for (size_t i = 0; i < 3; i++)
        s[i] =
            (struct step){ .trace = &t, .name = "abz"[i], .call = { .run = fire, .arg = &s[i] } };
    struct thread th = { 0 };
    struct err err;
    assert_true(thread_start(&th, "poster", post_many, s, &err));
    loop_run(t.loop);
    thread_join(&th);
    assert_string_equal(t.text, "abz");
    loop_free(t.loop);
}

static void defer_other(void *arg)
{
    struct step *s = arg;
    add(s->trace, '1');
    loop_defer(s->trace->loop, &s->call);
    add(s->trace, '2');
}

static void deferred_calls_run_in_same_event_loop_iteration(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new("test") };
    struct step s = { .trace = &t, .name = 'd', .call = { .run = fire, .arg = &s } };
    s.timer = (struct loop_timer){ .fire = defer_other, .arg = &s };
    loop_timer_in(t.loop, &s.timer, 0);
    loop_run_once(t.loop, 1000);
    assert_string_equal(t.text, "12d");
    loop_free(t.loop);
}

static void end_and_defer(void *arg)
{
    struct step *s = arg; /* two of them: what is deferred, and what comes at the end */
    loop_at_iteration_end(s[0].trace->loop, &s[1].call);
    loop_defer(s[0].trace->loop, &s[0].call);
    add(s[0].trace, '1');
}

static void event_loop_runs_end_hook_once_after_callbacks(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new("test") };
    struct step s[3];
    memset(s, 0, sizeof s);
    for (size_t i = 0; i < 3; i++)
        s[i] =
            (struct step){ .trace = &t, .name = "det"[i], .call = { .run = fire, .arg = &s[i] } };
    s[0].timer = (struct loop_timer){ .fire = end_and_defer, .arg = s };
    s[2].timer = (struct loop_timer){ .fire = fire, .arg = &s[2] };
    loop_timer_in(t.loop, &s[0].timer, 0);
    loop_timer_in(t.loop, &s[2].timer, 0);
    loop_run_once(t.loop, 1000);
    loop_run_once(t.loop, 0);
    loop_run_once(t.loop, 0);
    assert_string_equal(t.text, "1dte");
    loop_free(t.loop);
}

struct pipe_watch {
    struct loop *loop;
    struct loop_poll *poll;
    int fds[2];
    unsigned events;
};

static void readable(void *arg, unsigned events)
{
    struct pipe_watch *w = arg;
    w->events |= events;
    loop_poll_free(w->poll); /* from within its own callback */
    w->poll = NULL;
}

static void fd_watcher_reports_readable_and_can_be_freed_in_callback(void **state)
{
    (void)state;
    struct pipe_watch w = { .loop = loop_new("test") };
    assert_int_equal(pipe(w.fds), 0);
    w.poll = loop_poll_new(w.loop, w.fds[0], readable, &w);
    loop_poll_set(w.poll, LOOP_READ);
    loop_run_once(w.loop, 0);
    assert_int_equal(w.events, 0);
    assert_int_equal(write(w.fds[1], "x", 1), 1);
    loop_run_once(w.loop, 1000);
    assert_int_equal(w.events, LOOP_READ);
    loop_free(w.loop);
    close(w.fds[0]);
    close(w.fds[1]);
}

static void event_loop_measures_lag_caused_by_slow_callback(void **state)
{
    (void)state;
    struct trace t = { .loop = loop_new_timed("slow") };
    struct step s = { .trace = &t, .name = 'z', .timer = { .fire = fire, .arg = &s } };
    loop_timer_in(t.loop, &s.timer, 0);
    loop_run(t.loop);
    assert_true(metric_seen("tocsin_loop_lag_seconds", "slow") >= 1);
    assert_true(isnan(metric_seen("tocsin_loop_lag_seconds", "test"))); /* which is not timed */
    loop_free(t.loop);
}

static void count_call(void *counter)
{
    ++*(int *)counter;
}

static void cancelled_call_posted_to_event_loop_does_not_run(void **state)
{
    (void)state;
    struct loop *l = loop_new("test");
    int runs[3] = { 0 };
    struct loop_call calls[3];
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        calls[i] = (struct loop_call){ .run = count_call, .arg = &runs[i] };
        loop_post(l, &calls[i]);
        if (i == 1)
            loop_post_cancel(l, &calls[i]);
    }
    loop_run_once(l, 0);
    assert_memory_equal(runs, ((int[]){ 1, 0, 1 }), sizeof runs);
    loop_free(l);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(timers_fire_by_deadline_then_by_order_of_arming),
        cmocka_unit_test(timer_has_sub_millisecond_precision),
        cmocka_unit_test(periodic_timers_fire_until_stopped),
        cmocka_unit_test(rearming_timer_does_not_starve_other_events),
        cmocka_unit_test(calls_posted_to_event_loop_run_in_order),
        cmocka_unit_test(cancelled_call_posted_to_event_loop_does_not_run),
        cmocka_unit_test(deferred_calls_run_in_same_event_loop_iteration),
        cmocka_unit_test(event_loop_runs_end_hook_once_after_callbacks),
        cmocka_unit_test(fd_watcher_reports_readable_and_can_be_freed_in_callback),
        cmocka_unit_test(event_loop_measures_lag_caused_by_slow_callback),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
