/* Tests the circuit breaker (dispatch/notify/circuit_breaker.c) through the dispatcher, with many
 * groups that share one failing receiver. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/alert_fixture.h"

#include <stdio.h>

#define HOUR_MS 3600000
#define GROUPS  500
static const char config[] =
    "route: {receiver: r, group_by: [alertname], group_wait: 1s, group_interval: 10m}\n"
    "receivers: [{name: r, webhook_configs: [{url: 'http://x'}]}]\n";

struct receiver {
    const struct alert_fixture *w;
    int64_t up_at_ms;   /* Time since the start of the test. */
    const char *never;  /* Key of a group that is always rejected, or NULL. */
    const char *always; /* Key of a group that is accepted even while the receiver is down. */
    bool hangs;
    size_t requested, never_requested;
};

static enum send_outcome receive(void *arg, struct alert_fixture_sent *s, int64_t *delay_ms)
{
    struct receiver *r = arg;
    *delay_ms = r->hangs ? HOUR_MS : 5;
    r->requested++;
    if (r->always && str_eq(s->group_key, str_c(r->always)))
        return SEND_DONE;
    if (r->never && str_eq(s->group_key, str_c(r->never))) {
        r->never_requested++;
        return SEND_RETRY;
    }
    return s->at_ms < r->up_at_ms ? SEND_RETRY : SEND_DONE;
}

static void begin(struct alert_fixture *w, struct receiver *r)
{
    alert_fixture_init(w, 1);
    r->w = w;
    w->respond = receive;
    w->respond_arg = r;
    alert_fixture_configure(w, config);
}

static void post(struct alert_fixture *w, size_t from, size_t to)
{
    char labels[40];
    for (size_t i = from; i < to; i++) {
        (void)snprintf(labels, sizeof labels, "alertname=A%zu", i);
        alert_fixture_post(w, labels, HOUR_MS);
    }
}

static size_t succeeded(const struct alert_fixture *w)
{
    size_t n = 0;
    for (size_t i = 0; i < w->sent_count; i++)
        n += w->sent[i].responded && w->sent[i].outcome == SEND_DONE;
    return n;
}

static void failing_receiver_gets_twenty_attempts_per_second(void **state)
{
    (void)state;
    struct alert_fixture w;
    struct receiver r = { .up_at_ms = HOUR_MS };
    begin(&w, &r);
    post(&w, 0, GROUPS);
    alert_fixture_run(&w, 2000);
    size_t first = r.requested;

    /* Each group was tried once before the breaker opened. */
    assert_in_range(first, GROUPS, GROUPS + 40);
    alert_fixture_run(&w, 60000);
    assert_in_range(r.requested - first, 60, 60 * 20 + 1);
    alert_fixture_deinit(&w);
}

static void recovered_receiver_gets_all_alert_groups_within_a_second(void **state)
{
    (void)state;
    struct alert_fixture w;
    struct receiver r = { .up_at_ms = 60000 };
    begin(&w, &r);
    post(&w, 0, GROUPS);
    alert_fixture_run(&w, 60000);
    assert_int_equal(succeeded(&w), 0);
    alert_fixture_run(&w, 2000);
    assert_int_equal(succeeded(&w), GROUPS);
    assert_int_equal(w.records, GROUPS);
    alert_fixture_deinit(&w);
}

/* A group that becomes due while the receiver is down enters its backoff and is not lost. */
static void skipped_alert_group_is_sent_when_receiver_recovers(void **state)
{
    (void)state;
    struct alert_fixture w;
    struct receiver r = { .up_at_ms = 60000 };
    begin(&w, &r);
    post(&w, 0, 100);
    alert_fixture_run(&w, 20000);
    size_t before = r.requested;
    post(&w, 100, 200);
    alert_fixture_run(&w, 2000);
    assert_in_range(r.requested - before, 1, 45); /* These are probes, for any group. */
    alert_fixture_run(&w, 40000);
    assert_int_equal(succeeded(&w), 200);
    alert_fixture_deinit(&w);
}

static void rejected_notification_is_tried_at_most_twice_as_often(void **state)
{
    (void)state;
    struct alert_fixture w;
    struct receiver r = { .up_at_ms = 0, .never = "{}:{alertname=\"A0\"}" };
    begin(&w, &r);
    post(&w, 0, 1);
    for (size_t i = 1; i < GROUPS; i++) { /* a success every 100 ms */
        post(&w, i, i + 1);
        alert_fixture_run(&w, 100);
    }
    alert_fixture_run(&w, 1500);
    assert_int_equal(succeeded(&w), GROUPS - 1);

    /* A backoff of 0.5 s that grows by 1.5, with jitter, gives about nine attempts in 50 s. */
    assert_in_range(r.never_requested, 5, 24);
    alert_fixture_deinit(&w);
}

static void new_alert_group_does_not_wait_behind_failing_ones(void **state)
{
    (void)state;
    struct alert_fixture w;
    struct receiver r = { .up_at_ms = HOUR_MS, .always = "{}:{alertname=\"A0\"}" };
    begin(&w, &r);
    post(&w, 1, GROUPS);
    alert_fixture_run(&w, 5000);
    post(&w, 0, 1);
    alert_fixture_run(&w, 1010);
    assert_int_equal(succeeded(&w), 1);
    alert_fixture_deinit(&w);
}

/* The failing groups are constantly due and use every probe that they are allowed. */
static void new_alert_group_is_tried_at_once_on_failing_receiver(void **state)
{
    (void)state;
    for (int64_t later_ms = 0; later_ms < 50; later_ms += 10) {
        struct alert_fixture w;
        struct receiver r = { .up_at_ms = HOUR_MS, .always = "{}:{alertname=\"A0\"}" };
        begin(&w, &r);
        post(&w, 1, GROUPS);
        alert_fixture_run(&w, 6000 + later_ms);
        post(&w, 0, 1);
        alert_fixture_run(&w, 1010);
        assert_int_equal(succeeded(&w), 1);
        alert_fixture_deinit(&w);
    }
}

static void reload_does_not_wait_for_stalled_notification(void **state)
{
    (void)state;
    static const int64_t reload_ms[] = { 3000, 19000 }; /* Before and after the attempt stalls. */
    for (size_t i = 0; i < ARRAY_LEN(reload_ms); i++) {
        struct alert_fixture w;
        struct receiver r = { .hangs = true };
        begin(&w, &r);
        post(&w, 0, 1);
        alert_fixture_run(&w, reload_ms[i]);
        r.hangs = false;
        alert_fixture_configure(&w, config);
        alert_fixture_run(&w, 20000 - reload_ms[i]);
        assert_int_equal(w.sent_count, 2);
        assert_true(w.sent[0].cancelled);
        assert_int_equal(w.records, 1);
        alert_fixture_deinit(&w);
    }
}

static void reload_resets_receiver_circuit_breaker(void **state)
{
    (void)state;
    struct alert_fixture w;
    struct receiver r = { .up_at_ms = HOUR_MS };
    begin(&w, &r);
    post(&w, 0, 100);
    alert_fixture_run(&w, 30000);
    r.up_at_ms = 0;
    size_t before = succeeded(&w);
    alert_fixture_configure(&w, config);
    alert_fixture_run(&w, 1500);
    assert_int_equal(before, 0);
    assert_int_equal(succeeded(&w), 100);
    alert_fixture_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failing_receiver_gets_twenty_attempts_per_second),
        cmocka_unit_test(recovered_receiver_gets_all_alert_groups_within_a_second),
        cmocka_unit_test(skipped_alert_group_is_sent_when_receiver_recovers),
        cmocka_unit_test(rejected_notification_is_tried_at_most_twice_as_often),
        cmocka_unit_test(new_alert_group_does_not_wait_behind_failing_ones),
        cmocka_unit_test(new_alert_group_is_tried_at_once_on_failing_receiver),
        cmocka_unit_test(reload_does_not_wait_for_stalled_notification),
        cmocka_unit_test(reload_resets_receiver_circuit_breaker),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
