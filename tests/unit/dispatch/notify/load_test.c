/* Tests the pause of an integration after status 429. The expected times follow from RFC 9110,
 * section 10.2.3, and from the flush timeout of one minute. */
#include "unit/dispatch/notify/pipeline_fixture.h"

#include "base/minmax.h"

static int set_up(void **state)
{
    static struct fixture w;
    begin(&w, 1);
    mark(&w);
    *state = &w;
    return 0;
}

static int tear_down(void **state)
{
    end(*state);
    return 0;
}

/* Responds to the latest attempt with status 429, which a webhook classifies as permanent. */
static void rate_limit(struct fixture *w, int64_t retry_after_ms)
{
    result(w, (struct notify_result){ .outcome = SEND_FAIL,
                                      .reason = SEND_REASON_RATE_LIMITED,
                                      .error = STR("429"),
                                      .retry_after_ms = retry_after_ms });
}

static void first_attempts_resume_before_retries_and_speed_up(void **state)
{
    struct fixture *w = *state;
    assert_true(new_group_tries(w, 0));
    rate_limit(w, 5000);
    assert_string_equal(w->error, "429; this integration is paused for 5s");
    for (int i = 1; i < 5; i++)
        assert_false(new_group_tries(w, i));
    advance(w, 4999);
    assert_int_equal(w->attempts_count, 1);
    advance(w, 1);

    static const size_t started[] = { 2, 4, 6, 6, 6 };
    for (size_t i = 0; i < ARRAY_LEN(started); i++) {
        assert_int_equal(w->attempts_count, started[i]);
        assert_int_equal(w->attempts[1 + i].notification->group_key.p[3], "12340"[i]);
        report_result(w, 1 + i, SEND_DONE, "");
        assert_int_equal(outcome(w), 1);
    }
    for (int i = 5; i < 15; i++)
        assert_true(new_group_tries(w, i));
    assert_int_equal(counter_get(&notifier_stats(w->nt)->pauses), 1);
}

static void pause_without_retry_after_backs_off(void **state)
{
    struct fixture *w = *state;
    assert_true(new_group_tries(w, 0));
    for (int64_t backoff_ms = 500; backoff_ms < 10000; backoff_ms += backoff_ms / 2) {
        rate_limit(w, 0);
        const int64_t pause_ms = notifier_deadline(w->nt).ms - w->now.ms;
        assert_in_range(pause_ms, min_i64(backoff_ms / 2, 4000), min_i64(backoff_ms * 3 / 2, 4000));
        advance(w, pause_ms);
    }
}

static void pause_ends_with_the_flush_that_caused_it(void **state)
{
    struct fixture *w = *state;
    assert_true(new_group_tries(w, 0));
    rate_limit(w, INT64_MAX);
    advance(w, 59999);
    assert_false(new_group_tries(w, 1));
    advance(w, 1);
    assert_true(outcome(w) == 0 && failed(w, "rateLimited") == 1);
    assert_int_equal(w->attempts_count, 2);
}

static void pause_affects_only_its_integration(void **state)
{
    struct fixture *w = *state;
    w->receiver.n = 2;
    assert_true(new_group_tries(w, 0));
    rate_limit(w, 5000);
    assert_true(new_group_tries(w, 1));
    assert_true(w->attempts_count == 3 && w->attempts[2].integration->idx == 0);
    assert_int_equal(w->withdrawals, 0);
}

static void reload_ends_the_pause(void **state)
{
    struct fixture *w = *state;
    struct notify_flush *f = flush(w, put(w, "A", HOUR_MS));
    rate_limit(w, 50000);
    notifier_abandon(w->nt, f, &w->out);
    notifier_configure(w->nt, &w->receivers);
    assert_true(new_group_tries(w, 1) && new_group_tries(w, 2));
}

static void response_under_an_old_configuration_pauses_nothing(void **state)
{
    struct fixture *w = *state;
    notifier_abandon(w->nt, flush(w, put(w, "A", HOUR_MS)), &w->out);
    notifier_configure(w->nt, &w->receivers);
    rate_limit(w, 50000);
    assert_true(new_group_tries(w, 1));
}

/* The first request after the pause hangs. */
static void withdrawn_attempt_is_repeated_although_another_hangs(void **state)
{
    struct fixture *w = *state;
    assert_true(new_group_tries(w, 0) && new_group_tries(w, 1));
    rate_limit(w, 1000);
    assert_int_equal(w->withdrawals, 1);
    respond_because(w, 0, SEND_RETRY, SEND_REASON_CANCELED, "context canceled");
    mark(w);
    advance(w, 10000);
    EXPECT(w, "@1000 attempt 2; @5000 attempt 2");
}

static void other_failures_do_not_delay_other_groups(void **state)
{
    struct fixture *w = *state;
    for (int i = 0; i < 50; i++) {
        assert_true(new_group_tries(w, i));
        report_result(w, (size_t)i, SEND_RETRY, "503");
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(first_attempts_resume_before_retries_and_speed_up),
        TEST(pause_without_retry_after_backs_off),
        TEST(pause_ends_with_the_flush_that_caused_it),
        TEST(pause_affects_only_its_integration),
        TEST(reload_ends_the_pause),
        TEST(response_under_an_old_configuration_pauses_nothing),
        TEST(withdrawn_attempt_is_repeated_although_another_hangs),
        TEST(other_failures_do_not_delay_other_groups),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
