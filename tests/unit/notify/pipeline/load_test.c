/* Tests the pause of retries after status 429. The expected times follow from RFC 9110,
 * section 10.2.3, and from the flush timeout of one minute. */
#include "unit/notify/pipeline/pipeline_fixture.h"

/* A retry_after_ms of 0 omits the header. */
static void attempt_gets_429(size_t index, int64_t retry_after_ms)
{
    FINISH_ATTEMPT(index, .outcome = SEND_RETRY, .reason = SEND_REASON_RATE_LIMITED,
                   .error = STR("status 429"), .retry_after_ms = retry_after_ms);
}

/* Two groups send to the same webhook. Group 0 would retry within 750 ms, but the Retry-After that
 * group 1 receives delays both retries by 5s. */
static void retry_after_pauses_the_retries_of_all_groups(void **state)
{
    (void)state;
    flush_group(0);
    flush_group(1);
    attempt_fails_temporarily(0, "status 503");

    attempt_gets_429(1, /*retry_after_ms=*/5000);
    assert_string_equal(fixture.last_error, "status 429; retries are paused for 5s");
    run_for_ms(4999);
    assert_int_equal(fixture.attempts_count, 2);

    run_for_ms(1);
    assert_int_equal(fixture.attempts_count, 4);
}

/* Retry-After pauses only retries. Groups 2 and 3 still start their first attempts, and the open
 * attempt of group 1 is not withdrawn. */
static void pause_never_delays_a_first_attempt(void **state)
{
    (void)state;
    flush_group(0);
    flush_group(1);
    attempt_gets_429(0, /*retry_after_ms=*/5000);

    flush_group(2);
    flush_group(3);

    assert_int_equal(fixture.attempts_count, 4);
    assert_int_equal(fixture.withdrawals, 0);
}

static void status_429_without_retry_after_has_the_ordinary_backoff(void **state)
{
    (void)state;
    flush_group(0);

    attempt_gets_429(0, /*retry_after_ms=*/0);

    assert_int_equal(counter_get(&metrics()->pauses), 0);
    assert_in_range(ms_until_next_timer(), FIRST_BACKOFF_MIN_MS, FIRST_BACKOFF_MAX_MS);
}

/* An integration may report status 429 as a permanent failure, as Alertmanager's webhook does. The
 * flush then fails without a retry. */
static void permanent_status_429_ends_the_delivery(void **state)
{
    (void)state;
    flush_group(0);

    FINISH_ATTEMPT(0, .outcome = SEND_FAIL, .reason = SEND_REASON_RATE_LIMITED,
                   .error = STR("status 429"));

    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_int_equal(notifications_failed_total("rateLimited"), 1);
}

static void responses_to_one_burst_count_as_one_pause(void **state)
{
    (void)state;
    for (size_t group = 0; group < 10; group++)
        flush_group(group);

    for (size_t attempt = 0; attempt < 10; attempt++)
        attempt_gets_429(attempt, /*retry_after_ms=*/1000);

    assert_int_equal(counter_get(&metrics()->pauses), 1);
    assert_int_equal(webhook_counter(metrics()->requests_failed), 10);
}

/* However long Retry-After is, other groups wait only until the rejected flush times out. */
static void pause_ends_with_the_flush_that_caused_it(void **state)
{
    (void)state;
    flush_group(0);
    attempt_gets_429(0, /*retry_after_ms=*/INT64_MAX);
    run_for_ms(FLUSH_TIMEOUT_MS / 2);
    flush_group(1);
    attempt_fails_temporarily(1, "status 503");
    run_for_ms(FLUSH_TIMEOUT_MS / 2 - 1);
    assert_int_equal(fixture.attempts_count, 2);

    run_for_ms(1);

    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_int_equal(notifications_failed_total("rateLimited"), 1);
    assert_int_equal(fixture.attempts_count, 3);
}

/* Webhook 1 is paused for 5s. Webhook 0 still retries after its ordinary backoff. */
static void pause_affects_only_its_integration(void **state)
{
    (void)state;
    set_webhooks_count(2);
    flush_group(0);
    attempt_gets_429(1, /*retry_after_ms=*/5000);
    attempt_fails_temporarily(0, "status 503");

    run_for_ms(FIRST_BACKOFF_MAX_MS);

    assert_int_equal(fixture.attempts_count, 3);
    assert_int_equal(fixture.attempts[2].integration->idx, 0);
}

/* After the reload, the retry starts within its ordinary backoff instead of after 50s. */
static void reload_ends_the_pause(void **state)
{
    (void)state;
    flush_group(0);
    attempt_gets_429(0, /*retry_after_ms=*/50000);

    notifier_configure(fixture.notifier, &fixture.receivers);
    run_for_ms(FIRST_BACKOFF_MAX_MS);

    assert_int_equal(fixture.attempts_count, 2);
}

/* The request was sent before the reload, and its Retry-After arrives afterwards. */
static void response_under_an_old_configuration_pauses_nothing(void **state)
{
    (void)state;
    abandon_at_reload(FLUSH(fire("A")));
    notifier_configure(fixture.notifier, &fixture.receivers);

    attempt_gets_429(0, /*retry_after_ms=*/50000);

    assert_int_equal(counter_get(&metrics()->pauses), 0);
}

/* However many groups have received status 503, the next group starts its attempt at once. */
static void other_failures_do_not_delay_other_groups(void **state)
{
    (void)state;
    for (size_t group = 0; group < 50; group++) {
        flush_group(group);

        assert_int_equal(fixture.attempts_count, group + 1);
        attempt_fails_temporarily(group, "status 503");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(retry_after_pauses_the_retries_of_all_groups),
        TEST(pause_never_delays_a_first_attempt),
        TEST(status_429_without_retry_after_has_the_ordinary_backoff),
        TEST(permanent_status_429_ends_the_delivery),
        TEST(responses_to_one_burst_count_as_one_pause),
        TEST(pause_ends_with_the_flush_that_caused_it),
        TEST(pause_affects_only_its_integration),
        TEST(reload_ends_the_pause),
        TEST(response_under_an_old_configuration_pauses_nothing),
        TEST(other_failures_do_not_delay_other_groups),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
