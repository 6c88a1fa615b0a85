/* Tests the retries after a mail server has refused a recipient. The expected times are those of the
 * manual: the other recipients wait at most 35 seconds, and the refused ones are retried until the
 * flush ends. The fixture's webhook stands for an email integration. */
#include "unit/notify/pipeline/pipeline_fixture.h"

static const struct notify_attempt *last_attempt(void)
{
    return &fixture.attempts[fixture.attempts_count - 1];
}

static void refuse_last_attempt(void)
{
    FINISH_ATTEMPT(fixture.attempts_count - 1, .outcome = SEND_RETRY, .has_refusal = true,
                   .error = STR("554 denied"));
}

/* Runs until another attempt starts. Returns false if the notifier has nothing left to do. */
static bool await_attempt(void)
{
    const size_t before = fixture.attempts_count;
    while (fixture.attempts_count == before) {
        if (!mono_before(notifier_deadline(fixture.notifier), MONO_NEVER))
            return false;
        run_for_ms(ms_until_next_timer() > 0 ? ms_until_next_timer() : 0);
    }
    return true;
}

/* Refuses each attempt after duration_ms, until one skips the recipient and succeeds. */
static void deliver_to_the_others(int64_t duration_ms)
{
    for (bool skips = false; !skips;) {
        const size_t count = fixture.attempts_count;
        skips = last_attempt()->recipients.skips_refused;
        assert_int_equal(last_attempt()->recipients.settled.n, 0);
        run_for_ms(duration_ms);
        if (!skips)
            refuse_last_attempt();
        assert_true(skips || fixture.attempts_count > count || await_attempt());
    }
    FINISH_ATTEMPT(fixture.attempts_count - 1, .outcome = SEND_DONE, .has_refusal = true,
                   .rejected_recipients = STR("pager@y"), .settled_recipients = STR("team@x\n"));
}

static void others_get_the_mail_in_35_s_and_before_the_deadline(void **state)
{
    (void)state;
    static const struct {
        int64_t timeout_ms, duration_ms, sent_ms_min, sent_ms_max;
    } rows[] = {
        { 5 * MINUTE_MS, 10, 30000, 35000 },
        { 5 * MINUTE_MS, 5000, 20000, 35000 },
        { 10000, 10, 4000, 9000 },
        { 10000, 4000, 4000, 9000 },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        reset_fixture();
        fixture.flush_spec.timeout_ms = rows[i].timeout_ms;
        FLUSH(fire("A"));

        deliver_to_the_others(rows[i].duration_ms);

        assert_in_range(elapsed_ms(), rows[i].sent_ms_min, rows[i].sent_ms_max);
        assert_int_equal(fixture.log_records, 1);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    }
}

/* The peers have had no turn at a refusal while the mail server was down. */
static void wait_begins_at_the_first_refusal(void **state)
{
    (void)state;
    fixture.flush_spec.timeout_ms = 5 * MINUTE_MS;
    FLUSH(fire("A"));
    while (elapsed_ms() < 40000) {
        attempt_fails_temporarily(fixture.attempts_count - 1, "connection refused");
        assert_true(await_attempt());
    }
    const int64_t refused_ms = elapsed_ms();

    deliver_to_the_others(/*duration_ms=*/0);

    assert_in_range(elapsed_ms() - refused_ms, 30000, 35000);
}

static void refused_recipients_are_retried_until_the_deadline(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    deliver_to_the_others(/*duration_ms=*/0);

    int64_t last_ms = 0;
    while (await_attempt()) {
        ASSERT_STR(last_attempt()->recipients.settled, "team@x\n");
        last_ms = elapsed_ms();
        refuse_last_attempt();
    }

    assert_in_range(last_ms, FLUSH_TIMEOUT_MS - 2000, FLUSH_TIMEOUT_MS - 1);
    assert_non_null(strstr(fixture.last_error, "gave up on the refused recipients"));
    assert_int_equal(notifications_failed_total("other"), 1);
    assert_int_equal(webhook_counter(metrics()->requests), fixture.attempts_count);
}

static void follow_up_ends_when_all_recipients_have_the_mail(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    deliver_to_the_others(/*duration_ms=*/0);

    assert_true(await_attempt());
    FINISH_ATTEMPT(fixture.attempts_count - 1, .outcome = SEND_DONE, .has_refusal = true,
                   .settled_recipients = STR("team@x\nlead@y\n"));
    assert_true(await_attempt());
    ASSERT_STR(last_attempt()->recipients.settled, "team@x\nlead@y\n");
    attempt_succeeds(fixture.attempts_count - 1);

    assert_false(await_attempt());
    assert_int_equal(fixture.log_records, 1);
    assert_int_equal(fixture.notices[NOTIFY_NOTICE_FLUSH_FAILED], 0);
}

static void newer_log_entry_ends_the_follow_up(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    deliver_to_the_others(/*duration_ms=*/0);
    run_for_ms(100);

    peer_notifies(fire("B"));

    assert_false(await_attempt());
}

static void follow_up_continues_while_its_integration_is_configured(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    deliver_to_the_others(/*duration_ms=*/0);

    notifier_configure(fixture.notifier, &fixture.receivers);
    assert_true(await_attempt());
    refuse_last_attempt();

    set_webhooks_count(0);
    notifier_configure(fixture.notifier, &fixture.receivers);
    assert_false(await_attempt());
}

static void shutdown_cancels_the_attempt_of_a_follow_up(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    deliver_to_the_others(/*duration_ms=*/0);
    assert_true(await_attempt());

    notifier_cancel_all(fixture.notifier, &fixture.effects);
    attempt_ends_as_cancelled(fixture.attempts_count - 1);

    assert_int_equal(fixture.cancellations, 1);
    assert_false(await_attempt());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(others_get_the_mail_in_35_s_and_before_the_deadline),
        TEST(wait_begins_at_the_first_refusal),
        TEST(refused_recipients_are_retried_until_the_deadline),
        TEST(follow_up_ends_when_all_recipients_have_the_mail),
        TEST(newer_log_entry_ends_the_follow_up),
        TEST(follow_up_continues_while_its_integration_is_configured),
        TEST(shutdown_cancels_the_attempt_of_a_follow_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
