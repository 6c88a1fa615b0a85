/* Tests the notification pipeline: filtering, deduplication, retries, metrics and events. A
 * delivery is the part of a flush that goes to one integration. */
#include "unit/notify/pipeline/pipeline_fixture.h"

#include "lib/replicated_state.h"
#include "notify/pipeline/notifier_int.h"
#include "notify/receivers_config.h"
#include "silence/ack.h"

#include <math.h>

static void store_silence(const struct silence_spec *spec)
{
    struct silence_changes changes;
    char id[SILENCE_ID_TEXT];
    struct err err;
    assert_true(
        silence_store_set(fixture.silences, wall_now(), spec, &fixture.rng, id, &changes, &err));
    silence_store_apply(fixture.silences, &changes);
    silence_changes_deinit(&changes);
}

static struct matchers alertname_equals(const char *alertname)
{
    struct matcher *matcher = ARENA_NEW(&fixture.arena, struct matcher);
    *matcher =
        (struct matcher){ .op = MATCH_EQ, .name = STR("alertname"), .value = str_c(alertname) };
    return (struct matchers){ .v = matcher, .n = 1 };
}

/* Silences an alertname for one hour. */
static void silence(const char *alertname)
{
    const struct matchers matchers = alertname_equals(alertname);
    store_silence(&(struct silence_spec){ .sets = &matchers,
                                          .sets_count = 1,
                                          .starts_at = wall_now(),
                                          .ends_at = wire_time_add_ms(wall_now(), HOUR_MS) });
}

/* Collects expired log entries and completes a flush of the alerts. Returns the reason of the
 * notification, or NOTIFY_REASON_NONE if nothing was sent. */
static enum notify_reason flush_and_deliver(struct alert_slot **alerts, size_t count)
{
    size_t cursor = 0;
    nflog_gc(fixture.log, wall_now(), &cursor, /*count_max=*/SIZE_MAX);
    const size_t attempt = fixture.attempts_count;
    flush_alerts(alerts, count);

    enum notify_reason reason = NOTIFY_REASON_NONE;
    if (fixture.attempts_count > attempt) {
        reason = notification_of_attempt(attempt)->reason;
        attempt_succeeds(attempt);
    }
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    return reason;
}
#define FLUSH_AND_DELIVER(...) flush_and_deliver(ARRAY_AND_LENGTH(struct alert_slot *, __VA_ARGS__))

/* ---- Deduplication ---- */

static void success_is_logged_and_not_repeated(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");

    FLUSH(alert);
    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(notification_of_attempt(0)->reason, NOTIFY_REASON_FIRST);
    assert_int_equal(notification_of_attempt(0)->alerts_count, 1);
    assert_false(notification_of_attempt(0)->alerts[0].resolved);
    assert_int_equal(take_flush_result(), NO_FINISHED_FLUSH);

    attempt_succeeds(0);
    assert_int_equal(fixture.log_records, 1);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);

    FLUSH(alert);
    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(webhook_counter(metrics()->notifications), 1);
}

/* Attempts 0 and 1 go to webhooks 0 and 1. Only the success enters the notification log, so the
 * second flush sends to webhook 1 alone. */
static void next_flush_repeats_only_the_failed_integration(void **state)
{
    (void)state;
    set_webhooks_count(2);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    assert_int_equal(fixture.attempts_count, 2);
    attempt_succeeds(0);
    attempt_fails_permanently(1, "status 400");
    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_int_equal(fixture.log_records, 1);

    FLUSH(alert);

    assert_int_equal(fixture.attempts_count, 3);
    assert_int_equal(fixture.attempts[2].integration->idx, 1);
}

/* The resolution is not sent, but it gets the second notification log record. The next firing
 * therefore counts as a first notification. */
static void without_send_resolved_the_log_is_written_and_nothing_sent(void **state)
{
    (void)state;
    fixture.webhooks[0].send_resolved = false;
    FLUSH_AND_DELIVER(fire("A"));

    FLUSH(resolve("A"));

    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(fixture.log_records, 2);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(webhook_counter(metrics()->notifications), 2); /* The resolution counts too. */
    assert_int_equal(FLUSH_AND_DELIVER(fire("A")), NOTIFY_REASON_FIRST);
}

/* Replaces the notification log, and the notifier that refers to it. */
static void use_log_retention_ms(int64_t retention_ms)
{
    struct nflog *old_log = fixture.log;
    fixture.log = nflog_new(retention_ms);
    USE_OPTIONS(.peer_timeout_ms = PEER_TIMEOUT_MS);
    nflog_free(old_log);
}

/* Each flush first collects expired notification log entries. If the entry expired with the
 * retention, the unchanged alert would be sent again before the repeat interval of one hour. */
static void short_retention_does_not_shorten_repeat_interval(void **state)
{
    (void)state;
    const int64_t retentions_ms[] = { 1000, 10 * MINUTE_MS, REPEAT_INTERVAL_MS };
    for (size_t i = 0; i < ARRAY_LEN(retentions_ms); i++) {
        reset_fixture();
        use_log_retention_ms(retentions_ms[i]);
        struct alert_slot *alert = fire("A");
        assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_FIRST);

        while (elapsed_ms() < REPEAT_INTERVAL_MS) {
            run_for_ms(MINUTE_MS);
            assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_NONE);
        }

        run_for_ms(MINUTE_MS);
        assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_REPEAT);
    }
}

static void entry_lives_four_flush_timeouts_if_retention_is_shorter(void **state)
{
    (void)state;
    use_log_retention_ms(1000);
    struct alert_slot *alert = fire("A");

    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_FIRST);

    struct nflog_entry entry;
    assert_true(nflog_query(fixture.log, &fixture.arena, LOG_KEY, &entry));
    assert_int_equal(wire_time_to_ms(entry.expires_at) - wire_time_to_ms(entry.timestamp),
                     4 * FLUSH_TIMEOUT_MS);
}

/* Delivers alerts whose hashes differ only in the given bits, and then flushes subsets of them. */
static void expect_subsets_are_deduplicated(size_t count, uint64_t random_bits)
{
    struct alert_slot **alerts = fire_numbered_alerts(count);
    for (size_t i = 0; i < count; i++) {
        struct alert *writable = discard_const(alerts[i]->value);
        writable->nflog_hash = rng_u64(&fixture.rng) & random_bits;
    }
    flush_and_deliver(alerts, count);

    const size_t stride = 1 + count / 32; /* Try at most 32 single alerts. */
    for (size_t i = 0; i < count; i += stride)
        FLUSH(alerts[i]);
    const size_t half = count / 2;
    flush_alerts(alerts + half, count - half);

    assert_int_equal(fixture.attempts_count, 1);
}

/* Deduplication sorts the hashes. The sizes and bit patterns cover the paths of that sort. */
static void subset_of_logged_alerts_is_never_sent_again(void **state)
{
    (void)state;
    static const size_t counts[] = { 2, 3, 32, 33, 300 };
    static const uint64_t random_bits[] = { UINT64_MAX, 0xFF, 0xFF00000000000000,
                                            0x8000000000010100, 0xFF00FF };
    for (size_t i = 0; i < ARRAY_LEN(counts); i++) {
        for (size_t k = 0; k < ARRAY_LEN(random_bits); k++) {
            reset_fixture();
            expect_subsets_are_deduplicated(counts[i], random_bits[k]);
        }
    }
}

/* ---- Retries and errors ---- */

static void retry_backoff_counts_from_attempt_end(void **state)
{
    (void)state;
    FLUSH(fire("A"));

    /* The first backoff is between 250 and 750 ms. */
    attempt_fails_temporarily(0, "status 503");
    run_for_ms(249);
    assert_int_equal(fixture.attempts_count, 1);
    run_for_ms(750 - 249);
    assert_int_equal(fixture.attempts_count, 2);

    /* The second is between 375 and 1125 ms, however long the attempt took. */
    jump_clock_ms(5000);
    attempt_fails_temporarily(1, "status 503");
    run_for_ms(374);
    assert_int_equal(fixture.attempts_count, 2);
    run_for_ms(1125 - 374);
    assert_int_equal(fixture.attempts_count, 3);
}

static void retries_count_as_one_notification_and_log_the_error_once(void **state)
{
    (void)state;
    FLUSH(fire("A"));

    for (size_t attempt = 0; attempt < 2; attempt++) {
        attempt_fails_temporarily(attempt, "status 503");
        run_for_ms(ms_until_next_timer());
    }
    attempt_succeeds(2);

    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(fixture.notices[NOTIFY_NOTICE_RETRY], 1);
    assert_int_equal(fixture.notices[NOTIFY_NOTICE_RECOVERED], 1);
    assert_int_equal(webhook_counter(metrics()->notifications), 1);
}

/* Returns the next backoff, which the notifier draws from 50% to 150% of the interval. It uses a
 * copy of the random generator, so the notifier still gets the same number. */
static int64_t predict_backoff_ms(double interval_ms)
{
    struct rng copy = fixture.rng;
    return (int64_t)(interval_ms * (0.5 + rng_unit(&copy)));
}

/* Fifteen attempts each fail after 100 ms. That is enough for the backoff interval, which starts at
 * 500 ms, to reach its maximum. */
static void backoff_grows_by_half_up_to_a_minute(void **state)
{
    (void)state;
    fixture.flush_spec.timeout_ms = HOUR_MS;
    FLUSH(fire("A"));

    double interval_ms = 500;
    for (size_t attempt = 0; attempt < 15; attempt++) {
        const int64_t backoff_ms = predict_backoff_ms(interval_ms);
        run_for_ms(100);
        attempt_fails_temporarily(attempt, "status 503");
        assert_int_equal(ms_until_next_timer(), backoff_ms);
        assert_int_equal(notifier_next_dedup_time(fixture.notifier).ms,
                         fixture.now.ms + backoff_ms);

        run_for_ms(backoff_ms);
        const struct notify_attempt *retry = &fixture.attempts[attempt + 1];
        assert_int_equal(retry->number, fixture.attempts[attempt].number + 1);
        /* Every retry reuses the notification of the first attempt. */
        assert_ptr_equal(retry->notification, notification_of_attempt(0));
        interval_ms = fmin(interval_ms * 1.5, MINUTE_MS);
    }
}

static void each_distinct_error_is_reported(void **state)
{
    (void)state;
    FLUSH(fire("A"));

    attempt_fails_temporarily(0, "status 503");
    run_for_ms(FIRST_BACKOFF_MAX_MS);
    attempt_fails_temporarily(1, "status 502");

    assert_int_equal(fixture.notices[NOTIFY_NOTICE_RETRY], 2);
}

static void unrecoverable_error_ends_the_flush(void **state)
{
    (void)state;
    FLUSH(fire("A"));

    attempt_fails_permanently(0, "status 400");

    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_string_equal(fixture.last_error,
                        "team/webhook[0]: notify retry canceled due to unrecoverable error "
                        "after 1 attempts: status 400");
    assert_int_equal(notifications_failed_total("clientError"), 1);
    assert_int_equal(fixture.log_records, 0);
}

/* The second attempt fails only because the flush has timed out, so the flush reports the earlier
 * status 503 as the cause. */
static void deadline_ends_the_retries_with_the_last_error(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    jump_clock_ms(FLUSH_TIMEOUT_MS - 1000);
    attempt_fails_temporarily(0, "status 503");

    run_for_ms(2000); /* The retry is still open at the deadline. */
    attempt_fails_temporarily(1, "context deadline exceeded");

    /* As in Alertmanager, the count includes the attempt that was not made. */
    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_string_equal(fixture.last_error,
                        "team/webhook[0]: notify retry canceled after 3 attempts: status 503");
    assert_int_equal(notifications_failed_total("serverError"), 1);
}

/* The only attempt is still open when the flush times out. The count of 2 in the message includes
 * the retry that was not made. */
static void deadline_without_error_reports_context_deadline(void **state)
{
    (void)state;
    FLUSH(fire("A"));

    jump_clock_ms(FLUSH_TIMEOUT_MS);
    attempt_fails_temporarily(0, "context deadline exceeded");

    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_string_equal(fixture.last_error,
                        "team/webhook[0]: notify retry canceled after 2 attempts: "
                        "context deadline exceeded");
    assert_int_equal(notifications_failed_total("contextDeadlineExceeded"), 1);
}

/* Both webhooks respond only at the flush timeout, after being reported as stalled (no response for
 * 15s). The success still enters the notification log, and the failure is final. */
static void result_at_deadline_is_logged_but_not_retried(void **state)
{
    (void)state;
    set_webhooks_count(2);
    FLUSH(fire("A"));
    run_for_ms(FLUSH_TIMEOUT_MS);
    forget_earlier_effects();

    attempt_succeeds(0);
    attempt_fails_temporarily(1, "status 503");

    EXPECT_EFFECTS("at 60000 ms: report end of stall\n"
                   "at 60000 ms: report success\n"
                   "at 60000 ms: write log entry\n"
                   "at 60000 ms: report failed delivery\n"
                   "at 60000 ms: report failed flush\n");
}

/* Webhook 1 fails at once. Webhook 0 does not respond, so it is reported as stalled after 15s and
 * fails at the flush timeout of 60s. The flush ends only then, with both errors. */
static void flush_error_has_one_line_per_integration(void **state)
{
    (void)state;
    set_webhooks_count(2);
    FLUSH(fire("A"));

    attempt_fails_permanently(1, "status 400");
    assert_int_equal(take_flush_result(), NO_FINISHED_FLUSH);
    run_for_ms(FLUSH_TIMEOUT_MS);
    FINISH_ATTEMPT(0, .outcome = SEND_RETRY, .reason = SEND_REASON_DEADLINE, .error = STR("late"));

    EXPECT_EFFECTS("at 0 ms: start attempt 1\n"
                   "at 0 ms: start attempt 1\n"
                   "at 0 ms: report failed delivery\n"
                   "at 15000 ms: write log entry\n"
                   "at 15000 ms: report stall\n"
                   "at 60000 ms: report failed delivery\n"
                   "at 60000 ms: report failed flush\n");
    assert_string_equal(fixture.last_error,
                        "team/webhook[1]: notify retry canceled due to unrecoverable error "
                        "after 1 attempts: status 400\n"
                        "team/webhook[0]: notify retry canceled after 2 attempts: "
                        "context deadline exceeded");
}

/* The notification to a fallback receiver quotes this cause. */
static void flush_describes_its_latest_failure(void **state)
{
    (void)state;
    static const struct {
        struct notify_result result;
        const char *cause;
    } cases[] = {
        { { .outcome = SEND_RETRY, .reason = SEND_REASON_SERVER }, "server error" },
        { { .outcome = SEND_FAIL, .reason = SEND_REASON_AUTH }, "access denied" },
        { { .outcome = SEND_FAIL, .reason = SEND_REASON_OTHER }, "permanent error" },
        { { .outcome = SEND_RETRY, .reason = SEND_REASON_OTHER }, "connection or protocol error" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        const struct notify_flush *flush = FLUSH(fire("A"));

        finish_attempt(0, cases[i].result);

        assert_string_equal(notify_flush_failure(flush).integration, "webhook");
        assert_string_equal(notify_flush_failure(flush).cause, cases[i].cause);
    }
}

/* No attempt has the ID 99. The notifier requests no action, and the real attempt stays in
 * flight. */
static void result_of_unknown_attempt_is_ignored(void **state)
{
    (void)state;
    FLUSH(fire("A"));
    const struct notify_result unknown = { .attempt = 99, .outcome = SEND_DONE };

    notifier_result(fixture.notifier, fixture.now, wall_now(), &unknown, &fixture.effects);

    assert_int_equal(fixture.effects.n, 0);
    assert_true(gauge_get(&metrics()->in_flight) == 1);
}

/* An attempt is reported as stalled if it has no response in this time, which is the next timer. */
static void stall_timeout_is_peer_timeout_with_default_and_minimum(void **state)
{
    (void)state;
    static const struct {
        int64_t peer_timeout_ms, stalls_after_ms;
    } cases[] = {
        { .peer_timeout_ms = 0, .stalls_after_ms = 15000 },
        { .peer_timeout_ms = 1, .stalls_after_ms = 4000 },
        { .peer_timeout_ms = 5000, .stalls_after_ms = 5000 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        USE_OPTIONS(.peer_timeout_ms = cases[i].peer_timeout_ms);

        FLUSH(fire("A"));

        assert_int_equal(ms_until_next_timer(), cases[i].stalls_after_ms);
    }
}

/* An attempt stalls if it has no response for 15s. Two attempts each fail after 16s with the same
 * error, and the third succeeds. Only the first stall and the first error are reported. */
static void stall_and_recovery_are_each_reported_once(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 0, .settled = true);
    FLUSH(fire("A"));

    for (size_t attempt = 0; attempt < 2; attempt++) {
        run_for_ms(PEER_TIMEOUT_MS + 1000);
        attempt_fails_temporarily(attempt, "status 503");
        run_for_ms(ms_until_next_timer());
    }
    attempt_succeeds(2);

    /* The backoffs of 601 and 765 ms follow from the fixture's random seed. */
    EXPECT_EFFECTS("at 0 ms: start attempt 1\n"
                   "at 15000 ms: write log entry\n"
                   "at 15000 ms: report stall\n"
                   "at 16000 ms: report error before retry\n"
                   "at 16601 ms: start attempt 2\n"
                   "at 33366 ms: start attempt 3\n"
                   "at 33366 ms: report end of stall\n"
                   "at 33366 ms: report successful retry\n"
                   "at 33366 ms: write log entry\n");
}

/* ---- Silences and time intervals ---- */

static void silenced_alerts_are_omitted_and_flush_succeeds(void **state)
{
    (void)state;
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    silence("A");

    FLUSH_AND_DELIVER(a, b);
    assert_int_equal(notification_of_attempt(0)->alerts_count, 1);
    assert_int_equal(a->mark, ALERT_SUPPRESSED);
    assert_int_equal(b->mark, ALERT_ACTIVE);

    /* A flush of only the silenced alert sends nothing. Both flushes count it as suppressed. */
    FLUSH(a);
    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(counter_get(&metrics()->suppressed_silence), 2);
}

/* At position 1, a flush waits one peer timeout (15s) before it sends. The silence is created 5s
 * into that wait. */
static void silence_during_peer_wait_prevents_the_notification(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);
    FLUSH(fire("A"));
    run_for_ms(5000);

    silence("A");
    run_for_ms(PEER_TIMEOUT_MS);

    assert_int_equal(fixture.attempts_count, 0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* Alertmanager retries the notification that it has built. */
static void retry_keeps_an_alert_that_was_silenced_meanwhile(void **state)
{
    (void)state;
    FLUSH(fire_for_ms("Expiring", 1), fire("Silenced"));
    silence("Silenced");

    run_for_ms(2000);
    attempt_fails_temporarily(0, "status 503");
    run_for_ms(1000);

    assert_int_equal(notification_of_attempt(1)->alerts_count, 2);
    /* The other alert keeps the state that it had when the flush began. */
    assert_false(notification_of_attempt(1)->alerts[0].resolved);
}

static const struct interval_range ALL_DAYS = { 1, 31 };
static const struct time_interval ALWAYS = { .days_of_month = {
                                                 .v = &ALL_DAYS, .n = 1, .present = true } };
static const struct time_interval NEVER = { .days_of_month = { .n = 0, .present = true } };

/* A named entry of time_intervals, with the given items. */
#define INTERVAL(name, ...) { str_c(name), ARRAY_AND_LENGTH(struct time_interval, __VA_ARGS__) }

static void set_mute_intervals(const struct notify_window *intervals, size_t count)
{
    fixture.flush_spec.mute = intervals;
    fixture.flush_spec.mute_count = count;
}

static void set_active_intervals(const struct notify_window *intervals, size_t count)
{
    fixture.flush_spec.active = intervals;
    fixture.flush_spec.active_count = count;
}

/* Returns the names of the time intervals that have muted a flush. */
static const char *muted_by(const struct notify_flush *flush)
{
    size_t count;
    bool was_checked;
    const struct str *names = notify_flush_muted_by(flush, &count, &was_checked);
    const char *text = was_checked ? "" : "not checked";
    for (size_t i = 0; i < count; i++)
        text = FORMAT("%s%s%.*s", text, i > 0 ? ", " : "", STR_ARG(names[i]));
    return text;
}

/* An item ALWAYS matches at any time, and NEVER at none. The interval "twice" has two matching
 * items, so its name is listed twice. */
static void mute_interval_is_reported_once_per_matching_item(void **state)
{
    (void)state;
    const struct notify_window intervals[] = { INTERVAL("twice", ALWAYS, ALWAYS),
                                               INTERVAL("once", NEVER, ALWAYS) };
    set_mute_intervals(intervals, ARRAY_LEN(intervals));
    set_active_intervals(intervals, ARRAY_LEN(intervals)); /* Muting takes precedence. */

    const struct notify_flush *flush = FLUSH(fire("A"));

    assert_string_equal(muted_by(flush), "twice, twice, once");
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(counter_get(&metrics()->suppressed_mute_time), 1);
    assert_int_equal(fixture.attempts_count, 0);
}

static void route_outside_all_active_intervals_is_muted_by_each(void **state)
{
    (void)state;
    char first_name[] = "first";
    const struct notify_window intervals[] = { INTERVAL(first_name, NEVER),
                                               INTERVAL("second", NEVER) };
    set_active_intervals(intervals, ARRAY_LEN(intervals));

    const struct notify_flush *flush = FLUSH(fire("A"));
    first_name[0] = 'x'; /* The flush must have copied the names. */

    assert_string_equal(muted_by(flush), "first, second");
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(counter_get(&metrics()->suppressed_active_time), 1);
    assert_int_equal(counter_get(&metrics()->suppressed_mute_time), 0);
    assert_int_equal(fixture.attempts_count, 0);
}

static void route_inside_any_active_interval_is_notified(void **state)
{
    (void)state;
    const struct notify_window active[] = { INTERVAL("past", NEVER),
                                            INTERVAL("current", NEVER, ALWAYS),
                                            INTERVAL("future", NEVER) };
    const struct notify_window mute[] = { INTERVAL("past", NEVER) };
    set_active_intervals(active, ARRAY_LEN(active));
    set_mute_intervals(mute, ARRAY_LEN(mute));

    FLUSH(fire("A"));

    assert_int_equal(fixture.attempts_count, 1);
}

/* ---- Acknowledgements ---- */

static void acknowledge_for_ms(const struct alert_slot *alert, int64_t duration_ms)
{
    const struct ack_spec ack = { .alerts = &alert->fp,
                                  .starts = &alert->began_at,
                                  .alerts_count = 1,
                                  .created_at = wall_now(),
                                  .expires_at = wire_time_add_ms(wall_now(), duration_ms),
                                  .created_by = STR("ann"),
                                  .comment = STR_EMPTY };
    const struct silence_spec spec = ack_encode(&fixture.arena, &ack);
    store_silence(&spec);
}

/* The acknowledgement lasts ten repeat intervals. It allows the first notification and suppresses
 * nine repeats. The tenth repeat is due after it has expired. */
static void ack_stops_repeats_until_it_expires(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    acknowledge_for_ms(alert, 10 * REPEAT_INTERVAL_MS);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_FIRST);

    for (int repeat = 0; repeat < 9; repeat++) {
        run_for_ms(REPEAT_INTERVAL_MS + 1);
        assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_NONE);
    }
    assert_int_equal(counter_get(&metrics()->repeats_acknowledged), 9);
    /* One record is for the notification, and one extends the lifetime of its entry. */
    assert_int_equal(fixture.log_records, 2);

    run_for_ms(REPEAT_INTERVAL_MS);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_FIRST);
}

/* The acknowledged alert ends after five repeat intervals without a repeat. Its notification log
 * entry must last until then, because a resolution is sent only for a logged firing. */
static void ack_keeps_the_resolved_notification(void **state)
{
    (void)state;
    struct alert_slot *alert = fire_for_ms("A", 5 * REPEAT_INTERVAL_MS);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_FIRST);
    acknowledge_for_ms(alert, 10 * REPEAT_INTERVAL_MS);
    run_for_ms(REPEAT_INTERVAL_MS + 1);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_NONE);

    /* A log entry normally expires after two repeat intervals. */
    run_for_ms(4 * REPEAT_INTERVAL_MS);

    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_ALL_RESOLVED);
}

/* Only A is acknowledged, so B causes a notification when it joins the group, and later a
 * repeat. */
static void ack_does_not_hold_back_other_alerts_of_the_group(void **state)
{
    (void)state;
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    assert_int_equal(FLUSH_AND_DELIVER(a), NOTIFY_REASON_FIRST);
    acknowledge_for_ms(a, 10 * REPEAT_INTERVAL_MS);

    run_for_ms(1000);
    assert_int_equal(FLUSH_AND_DELIVER(a, b), NOTIFY_REASON_NEW_ALERTS);

    run_for_ms(REPEAT_INTERVAL_MS + 1);
    assert_int_equal(FLUSH_AND_DELIVER(a, b), NOTIFY_REASON_REPEAT);

    /* A silenced alert is not part of the notification, so it needs no acknowledgement. */
    run_for_ms(REPEAT_INTERVAL_MS + 1);
    silence("B");
    assert_int_equal(FLUSH_AND_DELIVER(a, b), NOTIFY_REASON_NONE);
}

/* ---- Waiting for the cluster ---- */

static void flush_waits_until_the_cluster_has_settled(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 1, .settled = false);
    FLUSH(fire("A"));
    run_for_ms(5000);
    assert_int_equal(fixture.attempts_count, 0);

    SET_CLUSTER(.members = 1, .settled = true);
    run_notifier_once();

    assert_int_equal(fixture.attempts_count, 1);
}

/* Both flushes wait for the cluster to settle. By then the flush of A has timed out, while the
 * flush of B is only 1 ms old and still succeeds. */
static void flush_that_times_out_before_settling_stays_failed(void **state)
{
    (void)state;
    set_webhooks_count(0); /* A flush then finishes as soon as it may run. */
    SET_CLUSTER(.members = 1, .settled = false);
    FLUSH(fire("A"));
    run_for_ms(FLUSH_TIMEOUT_MS - 1);
    FLUSH(fire("B"));
    run_for_ms(1);

    SET_CLUSTER(.members = 1, .settled = true);
    run_notifier_once();

    assert_string_equal(fixture.last_error, "context deadline exceeded");
    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK); /* This is the flush of B. */
}

/* Before it sends, a replica waits one peer timeout (15s) for each member ahead of it. */
static void peer_wait_grows_with_the_position_up_to_two_minutes(void **state)
{
    (void)state;
    static const struct {
        size_t members, position;
        int64_t wait_ms;
    } cases[] = {
        { .members = 2, .position = 1, .wait_ms = PEER_TIMEOUT_MS },
        /* This replica is not in the list of members. */
        { .members = 2, .position = 2, .wait_ms = 2 * PEER_TIMEOUT_MS },
        /* An untrusted peer may announce members that never send, so the wait is limited. */
        { .members = 201, .position = 200, .wait_ms = 8 * PEER_TIMEOUT_MS },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.members = cases[i].members, .position = cases[i].position, .settled = true);
        FLUSH(fire("A"));

        run_for_ms(cases[i].wait_ms - 1);
        assert_int_equal(fixture.attempts_count, 0);

        run_for_ms(1);
        assert_int_equal(fixture.attempts_count, 1);
    }
}

/* A flush waits one peer timeout per position in the cluster. The position changes 1s into the
 * wait, which must neither lengthen nor shorten it. */
static void peer_wait_is_that_of_the_position_at_the_start(void **state)
{
    (void)state;
    static const struct {
        size_t at_start, later;
        int64_t wait_ms;
    } cases[] = {
        { .at_start = 1, .later = 2, .wait_ms = PEER_TIMEOUT_MS },
        { .at_start = 2, .later = 1, .wait_ms = 2 * PEER_TIMEOUT_MS },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.members = cases[i].at_start + 1, .position = cases[i].at_start,
                    .settled = true);
        FLUSH(fire("A"));
        run_for_ms(1000);

        SET_CLUSTER(.members = cases[i].later + 1, .position = cases[i].later, .settled = true);
        run_pending_work();

        assert_int_equal(fixture.attempts_count, 0);
        run_for_ms(ms_until_next_timer());
        assert_int_equal(fixture.attempts_count, 1);
        assert_int_equal(elapsed_ms(), cases[i].wait_ms);
    }
}

static void one_millisecond_peer_timeout_still_allows_attempt(void **state)
{
    (void)state;
    USE_OPTIONS(.peer_timeout_ms = 1);
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);

    FLUSH(fire("A"));
    run_for_ms(2);

    EXPECT_EFFECTS("at 1 ms: start attempt 1\n");
}

/* At position 1, a flush waits one peer timeout (15s) before it sends. The alert has already been
 * delivered, so the second flush finishes without the clock advancing. */
static void flush_with_nothing_to_send_skips_the_peer_wait(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    FLUSH_AND_DELIVER(alert);
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);

    FLUSH(alert);

    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* As in Alertmanager, the resolution closes the incident of a pager, so the next page opens one. */
static void resolution_is_sent_even_if_alert_refires_in_peer_wait(void **state)
{
    (void)state;
    static const struct {
        bool refires;
    } cases[] = { { .refires = false }, { .refires = true } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        FLUSH_AND_DELIVER(fire("A"));
        SET_CLUSTER(.members = 3, .position = 1, .settled = true);
        FLUSH(resolve("A"));
        run_for_ms(2000);

        if (cases[i].refires)
            fire("A");
        run_for_ms(PEER_TIMEOUT_MS);

        assert_int_equal(fixture.attempts_count, 2);
        assert_true(notification_of_attempt(1)->alerts[0].resolved);
    }
}

/* ---- Notifications by peers ---- */

/* At position 1, a flush waits one peer timeout (15s) before it sends. A peer sends the alert 1 ms
 * before that, so the flush succeeds at once without an attempt. */
static void entry_from_a_peer_ends_the_wait(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    run_for_ms(PEER_TIMEOUT_MS - 1);

    peer_notifies(alert);

    assert_int_equal(fixture.attempts_count, 0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* One replica delivers A and exports its notification log. A second replica merges that log while
 * its own flush of A waits for the peer timeout, and then has nothing to send. */
static void log_of_one_notifier_suppresses_another(void **state)
{
    (void)state;
    FLUSH_AND_DELIVER(fire("A"));
    const struct replicated_state first_log = nflog_replica(fixture.log);
    struct buf full_state = { 0 };
    replica_encode_all(&first_log, &full_state);
    reset_fixture(); /* Continue as the second replica. */
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);
    FLUSH(fire("A"));

    nflog_replica(fixture.log)
        .merge(fixture.log, wall_now(), buf_view(&full_state), /*records_max=*/SIZE_MAX,
               /*changed=*/NULL, /*arg=*/NULL);
    run_for_ms(PEER_TIMEOUT_MS);

    assert_int_equal(fixture.attempts_count, 0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    buf_deinit(&full_state);
}

/* During the backoff, a notification log entry for the alert appears without waking the notifier.
 * The retry must find it and send nothing. */
static void log_is_checked_before_every_retry(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    attempt_fails_temporarily(0, "status 503");

    ADD_LOG_ENTRY(.timestamp = wall_now(), .firing = &alert->value->nflog_hash, .firing_count = 1);
    run_for_ms(FIRST_BACKOFF_MAX_MS);

    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* The attempt may be waiting for DNS or a connection, and would then send a duplicate. Withdrawing
 * it cancels the request unless it has been sent. It counts as failed only if it was open for
 * 15s. */
static void open_attempt_is_withdrawn_after_peer_notifies(void **state)
{
    (void)state;
    static const struct {
        int64_t open_for_ms;
        uint64_t failed_requests;
    } cases[] = {
        { .open_for_ms = 2000, .failed_requests = 0 },
        { .open_for_ms = PEER_TIMEOUT_MS, .failed_requests = 1 }, /* It has stalled. */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.members = 3, .position = 0, .settled = true);
        struct alert_slot *alert = fire("A");
        FLUSH(alert);
        run_for_ms(cases[i].open_for_ms);
        assert_int_equal(fixture.withdrawals, 0);

        peer_notifies(alert);
        assert_int_equal(fixture.withdrawals, 1);
        assert_int_equal(take_flush_result(), NO_FINISHED_FLUSH);

        attempt_ends_as_cancelled(0);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
        assert_int_equal(fixture.attempts_count, 1);
        assert_int_equal(webhook_counter(metrics()->requests_failed), cases[i].failed_requests);
    }
}

/* A peer sends the alert while this replica's attempt is open, so the attempt is withdrawn. It
 * never ends, and the stall timer at 15s must not withdraw it again. */
static void attempt_superseded_by_peer_is_withdrawn_once(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 0, .settled = true);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    run_for_ms(1000);

    peer_notifies(alert);
    run_for_ms(20000);

    EXPECT_EFFECTS("at 0 ms: start attempt 1\n"
                   "at 1000 ms: withdraw attempt\n"
                   "at 15000 ms: report stall\n");
}

/* The attempt has had no response for 15s, but is still needed because nobody has sent B. */
static void stalled_attempt_continues_if_peer_sent_only_part(void **state)
{
    (void)state;
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    FLUSH(a, b);
    run_for_ms(PEER_TIMEOUT_MS);

    peer_notifies(a);

    assert_int_equal(fixture.cancellations, 0);
    assert_int_equal(fixture.withdrawals, 0);
}

/* This replica sends A, or A and B, while a peer also notifies. If the contents differ, it is
 * unknown which the receiver got last, so the next flush sends again. */
static void success_overlapping_a_different_notification_is_repeated(void **state)
{
    (void)state;
    static const struct {
        size_t sent_count;
        const char *peer_sends;
        bool repeated;
    } cases[] = {
        { .sent_count = 1, .peer_sends = "A", .repeated = false },
        { .sent_count = 2, .peer_sends = "A", .repeated = true },
        { .sent_count = 1, .peer_sends = "B", .repeated = true },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.members = 3, .position = 0, .settled = true);
        struct alert_slot *alerts[] = { fire("A"), fire("B") };
        flush_alerts(alerts, cases[i].sent_count);
        run_for_ms(1000);
        peer_notifies(fire(cases[i].peer_sends));
        run_for_ms(1000);
        attempt_succeeds(0);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);

        flush_alerts(alerts, cases[i].sent_count);

        assert_int_equal(fixture.attempts_count, cases[i].repeated ? 2 : 1);
    }
}

/* Extends the expiry of the log entry, as a peer does when it skips an acknowledged repeat. */
static void extend_log_entry(void)
{
    struct nflog_entry entry;
    struct buf record = { 0 };
    assert_true(nflog_query(fixture.log, &fixture.arena, LOG_KEY, &entry));
    nflog_extend(fixture.log, wall_now(), &entry, /*min_life_ms=*/INT64_C(1000) * HOUR_MS, &record);
    assert_true(record.n > 0);
    buf_deinit(&record);
}

/* The log entry changes during the attempt, but no peer has sent anything in that time. */
static void success_overlapping_an_entry_extension_is_not_repeated(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 0, .settled = true);
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    peer_notifies(a);
    run_for_ms(1000);
    FLUSH(a, b);

    extend_log_entry();
    run_for_ms(1000);
    attempt_succeeds(0);

    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(FLUSH_AND_DELIVER(a, b), NOTIFY_REASON_NONE);
}

/* While this replica waits to resolve A, a peer pages the newer alert B. The resolution, which
 * would be the second attempt, is needed only if the peer has not included it. */
static void flush_older_than_peer_entry_does_not_resolve_group_twice(void **state)
{
    (void)state;
    static const struct {
        bool peer_resolved_it;
        size_t attempts;
    } cases[] = {
        { .peer_resolved_it = true, .attempts = 1 },
        { .peer_resolved_it = false, .attempts = 2 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        FLUSH_AND_DELIVER(fire("A"));
        SET_CLUSTER(.members = 3, .position = 1, .settled = true);
        struct alert_slot *resolved = resolve("A");
        FLUSH(resolved);
        run_for_ms(2000);

        const struct alert_slot *newer = fire("B");
        ADD_LOG_ENTRY(.timestamp = wall_now(), .firing = &newer->value->nflog_hash,
                      .firing_count = 1, .resolved = &resolved->value->nflog_hash,
                      .resolved_count = cases[i].peer_resolved_it ? 1 : 0);
        run_for_ms(PEER_TIMEOUT_MS);

        assert_int_equal(fixture.attempts_count, cases[i].attempts);
    }
}

/* A retry normally sends the states from the start of its flush, which could contradict the
 * peer. */
static void peer_entry_newer_than_the_flush_refreshes_alert_states(void **state)
{
    (void)state;
    static const struct {
        int64_t newer_by_ms;
        bool b_resolved;
        enum notify_reason reason;
    } cases[] = {
        { .newer_by_ms = 0, .b_resolved = false, .reason = NOTIFY_REASON_NEW_ALERTS },
        { .newer_by_ms = 1, .b_resolved = true, .reason = NOTIFY_REASON_SOME_RESOLVED },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct alert_slot *a = fire("A");
        struct alert_slot *b = fire("B");
        FLUSH(a, b);
        attempt_fails_temporarily(0, "status 503");

        run_for_ms(cases[i].newer_by_ms);
        resolve("B");
        peer_notifies(a);
        run_for_ms(FIRST_BACKOFF_MAX_MS);

        assert_int_equal(notification_of_attempt(1)->reason, cases[i].reason);
        assert_int_equal(notification_of_attempt(1)->alerts[1].resolved, cases[i].b_resolved);
    }
}

/* A log entry that is newer than the flush makes it read its alerts again. One that is dated in the
 * future must not do so at every retry, so both attempts share one notification. */
static void entry_from_fast_clock_does_not_rebuild_every_retry(void **state)
{
    (void)state;
    ADD_LOG_ENTRY(.timestamp = wire_time_add_ms(wall_now(), MINUTE_MS));
    FLUSH(fire("A"), resolve("B"));

    attempt_fails_temporarily(0, "status 503");
    run_for_ms(FIRST_BACKOFF_MAX_MS);

    assert_ptr_equal(notification_of_attempt(1), notification_of_attempt(0));
}

/* The entry was written while the clock was 100 hours ahead, so its true age is unknown. */
static void entry_from_fast_clock_does_not_postpone_repeats(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    ADD_LOG_ENTRY(.timestamp = wire_time_add_ms(wall_now(), 100 * HOUR_MS),
                  .firing = &alert->value->nflog_hash, .firing_count = 1);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_REPEAT);

    run_for_ms(REPEAT_INTERVAL_MS - MINUTE_MS);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_NONE);
    run_for_ms(2 * MINUTE_MS);
    assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_REPEAT);
}

/* ---- Alerts after a restart. One that expired during the downtime is stale. ---- */

static void restart_after_downtime_ms(int64_t downtime_ms)
{
    const struct wire_time stopped_at = wall_now();
    jump_clock_ms(downtime_ms);
    alert_store_restored(fixture.alerts, stopped_at, wall_now());
}

/* Alert A expires while the process is down, so it is unknown whether it still fires. Neither
 * webhook gets it, as firing or as resolved, until it is renewed. */
static void stale_alert_is_left_out_until_it_fires(void **state)
{
    (void)state;
    set_webhooks_count(2);
    fixture.webhooks[1].send_resolved = false;
    struct alert_slot *stale = fire_for_ms("A", 40000);
    struct alert_slot *firing = fire("B");
    restart_after_downtime_ms(60000);
    assert_int_equal(FLUSH_AND_DELIVER(stale), NOTIFY_REASON_NONE);

    FLUSH(stale, firing);
    for (size_t attempt = 0; attempt < 2; attempt++) {
        assert_int_equal(notification_of_attempt(attempt)->alerts_count, 1);
        assert_ptr_equal(notification_of_attempt(attempt)->alerts[0].alert, firing->value);
        attempt_succeeds(attempt);
    }

    FLUSH(stale); /* This does not resolve the group either. */
    assert_int_equal(fixture.attempts_count, 2);

    FLUSH(fire("A"), firing);
    assert_int_equal(fixture.attempts_count, 4);
}

/* Alert A expires while the process is down, so it is stale. A peer's log entry that lists it as
 * resolved ends it. The other hashes stand for unrelated alerts. */
static void stale_alert_resolves_if_peer_notified_its_end(void **state)
{
    (void)state;
    static const struct {
        int64_t logged_at_ms;
        bool lists_alert;
        enum alert_state expected;
    } cases[] = {
        { .logged_at_ms = 50000, .lists_alert = true, .expected = ALERT_RESOLVED },
        { .logged_at_ms = 40000, .lists_alert = true, .expected = ALERT_RESOLVED },
        { .logged_at_ms = 40000, .lists_alert = false, .expected = ALERT_STALE },
        /* The entry is not newer than the alert, so it is about an earlier incident. */
        { .logged_at_ms = 0, .lists_alert = true, .expected = ALERT_STALE },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct alert_slot *expired = fire_for_ms("A", 40000);
        struct alert_slot *firing = fire("B");
        restart_after_downtime_ms(60000);
        const uint64_t hash = expired->value->nflog_hash;
        const uint64_t listed = cases[i].lists_alert ? hash : hash + 4;
        const uint64_t unsorted[] = { hash + 1, hash + 2, hash - 1, hash + 3, listed, hash - 2 };
        ADD_LOG_ENTRY(.timestamp = wall_at_ms(cases[i].logged_at_ms), .resolved = unsorted,
                      .resolved_count = ARRAY_LEN(unsorted));

        FLUSH(expired, firing);

        assert_int_equal(alert_slot_state(expired, wall_now()), cases[i].expected);
        assert_int_equal(notification_of_attempt(0)->alerts_count, 1); /* It has only B. */
    }
}

#define PROMETHEUS_URL "http://prometheus/graph?g0.expr=up"

/* Posts or renews an alert that began ten minutes before the test, and is valid for four. */
static struct alert_slot *renew_old_alert(const char *generator_url)
{
    return store_alert(
        "A", (struct alert_spec){ .generator_url = str_c(generator_url),
                                  .starts_at = wall_at_ms(-10 * MINUTE_MS),
                                  .ends_at = wire_time_add_ms(wall_now(), 4 * MINUTE_MS) });
}

/* The replica has missed the resolution, but the log shows that a peer has sent it. */
static void restored_alert_with_logged_resolution_waits_for_a_renewal(void **state)
{
    (void)state;
    static const struct {
        const char *generator_url;
        int64_t logged_at_ms;
    } cases[] = {
        { .generator_url = PROMETHEUS_URL, .logged_at_ms = 1 },
        { .generator_url = PROMETHEUS_URL, .logged_at_ms = 10000 },
        { .generator_url = PROMETHEUS_URL, .logged_at_ms = 20000 },
        { .generator_url = "http://script", .logged_at_ms = 10000 },
    };

    /* The alert is posted at 0s and the replica restarts. The flush at 20s sends nothing, whatever
     * the alert's source. A renewal proves that it still fires, so it is then sent. */
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct alert_slot *alert = renew_old_alert(cases[i].generator_url);
        restart_after_downtime_ms(1);
        run_for_ms(20000 - elapsed_ms());

        ADD_LOG_ENTRY(.timestamp = wall_at_ms(cases[i].logged_at_ms),
                      .resolved = &alert->value->nflog_hash, .resolved_count = 1);
        assert_int_equal(FLUSH_AND_DELIVER(alert), NOTIFY_REASON_NONE);

        FLUSH(renew_old_alert(cases[i].generator_url));
        assert_int_equal(fixture.attempts_count, 1);
        assert_false(notification_of_attempt(0)->alerts[0].resolved);
    }
}

/* The flush at 20s finds a resolution in the notification log. That stops the page only if it shows
 * that this alert ended while the replica was down, which none of these cases does. */
static void logged_resolution_that_proves_nothing_does_not_stop_a_page(void **state)
{
    (void)state;
    static const struct {
        bool restarts;
        int64_t logged_at_ms;
        bool of_other_alert;
    } cases[] = {
        { .restarts = false, .logged_at_ms = 10000 }, /* This process has missed nothing. */
        { .restarts = true, .logged_at_ms = 0 },      /* It is not newer than the renewal. */
        { .restarts = true, .logged_at_ms = 20001 },  /* The peer's clock is ahead. */
        { .restarts = true, .logged_at_ms = 10000, .of_other_alert = true },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct alert_slot *alert = renew_old_alert(PROMETHEUS_URL);
        const struct alert_slot *logged = cases[i].of_other_alert ? fire("Other") : alert;
        if (cases[i].restarts)
            restart_after_downtime_ms(1);
        run_for_ms(20000 - elapsed_ms());
        ADD_LOG_ENTRY(.timestamp = wall_at_ms(cases[i].logged_at_ms),
                      .resolved = &logged->value->nflog_hash, .resolved_count = 1);

        FLUSH(alert);

        assert_int_equal(fixture.attempts_count, 1);
        assert_false(notification_of_attempt(0)->alerts[0].resolved);
    }
}

/* ---- Holds, during which a replica catches up with its peers after a suspension ---- */

/* A hold stops all sending while a replica fetches what it has missed from its peers. Here that is
 * a silence, so the page is never sent. */
static void held_pipeline_starts_no_attempt(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 0, .settled = true);
    hold_pipeline();
    FLUSH(fire("A"));
    run_for_ms(2000);
    assert_int_equal(fixture.attempts_count, 0);

    silence("A");
    release_pipeline();
    run_notifier_once();

    assert_int_equal(fixture.attempts_count, 0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* Alert B expires during the hold, so it is sent as resolved, after the usual peer wait of 15s. */
static void hold_refreshes_alert_states_and_keeps_the_peer_wait(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);
    FLUSH(fire("A"), fire_for_ms("B", 8000));
    run_for_ms(7500);
    release_pipeline(); /* This has no effect without a hold. */

    hold_pipeline();
    run_for_ms(1000);
    release_pipeline();
    run_for_ms(6500);

    EXPECT_EFFECTS("at 15000 ms: start attempt 1\n");
    assert_true(notification_of_attempt(0)->alerts[1].resolved);
}

/* Sending is on hold from 2s to 5s, and the flush starts at 6s. If the hold has delayed it, its
 * peer wait is backdated, because the first replica could send in the meantime. */
static void flush_delayed_by_a_hold_counts_that_time_as_peer_wait(void **state)
{
    (void)state;
    static const struct {
        int64_t due_at_ms, waits_from_ms;
    } cases[] = {
        { .due_at_ms = 1000, .waits_from_ms = 2000 }, /* Due before the hold. */
        { .due_at_ms = 3000, .waits_from_ms = 3000 }, /* Due during the hold. */
        { .due_at_ms = 5000, .waits_from_ms = 6000 }, /* Late for another reason. */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.members = 3, .position = 1, .settled = true);
        run_for_ms(2000);
        hold_pipeline();
        run_for_ms(3000);
        release_pipeline();
        run_for_ms(1000);

        fixture.flush_spec.tick = wall_at_ms(cases[i].due_at_ms);
        FLUSH(fire("A"));

        assert_int_equal(elapsed_ms() + ms_until_next_timer(),
                         cases[i].waits_from_ms + PEER_TIMEOUT_MS);
    }
}

/* The flush has checked the silences of B when sending is put on hold to catch up with the peers.
 * The silence for B that arrives then must still apply. */
static void flush_held_midway_checks_silences_again(void **state)
{
    (void)state;
    enum { BUDGET_FOR_ALL_BUT_LAST_CHECK = 5 }; /* Two stages visit each of three alerts. */
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    struct alert_slot *c = fire("C");
    silence("A");
    QUEUE_FLUSH(a, b, c);
    run_step_with_budget(BUDGET_FOR_ALL_BUT_LAST_CHECK);
    assert_int_equal(fixture.attempts_count, 0);

    hold_pipeline();
    silence("B");
    release_pipeline();
    run_notifier_once();

    assert_int_equal(fixture.notices[NOTIFY_NOTICE_FLUSHING], 1);
    EXPECT_EFFECTS("at 0 ms: start attempt 1\n");
    assert_int_equal(notification_of_attempt(0)->alerts_count, 1);
    assert_ptr_equal(notification_of_attempt(0)->alerts[0].alert, c->value);

    /* The log entry has what was sent. */
    attempt_succeeds(0);
    FLUSH(b, c);
    assert_int_equal(fixture.attempts_count, 1);
}

/* Sending stays on hold until the flush times out. The webhook was never tried, so its metrics do
 * not change. */
static void delivery_held_until_deadline_fails_without_being_counted(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);
    FLUSH(fire("A"));

    hold_pipeline();
    run_for_ms(PEER_TIMEOUT_MS + FLUSH_TIMEOUT_MS);

    /* The deadline is the peer wait of 15s plus the flush timeout of 60s. */
    EXPECT_EFFECTS("at 75000 ms: report failed flush\n");
    assert_string_equal(fixture.last_error, "context deadline exceeded");
    assert_int_equal(webhook_counter(metrics()->notifications), 0);
    assert_int_equal(notifications_failed_total("contextDeadlineExceeded"), 0);
}

/* The process is frozen for 40s, and then holds its pipeline to catch up with its peers. The
 * response may be waiting to be read, so the receiver gets 4s more before it is reported as
 * stalled. */
static void suspension_does_not_stall_attempt(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 0, .settled = true);
    FLUSH(fire("A"));

    jump_clock_ms(40000);
    hold_pipeline();
    run_for_ms(1000);
    release_pipeline();
    run_for_ms(3000);

    EXPECT_EFFECTS("at 0 ms: start attempt 1\n"
                   "at 44000 ms: write log entry\n"
                   "at 44000 ms: report stall\n");
}

/* The hold signals that the process was frozen. The response may then be as old as the attempt, so
 * its log entry is dated 0s and does not replace a newer one of a peer. */
static void success_read_after_suspension_is_logged_with_attempt_time(void **state)
{
    (void)state;
    static const struct {
        bool peer_notifies;
        int64_t entry_at_ms;
        size_t own_records;
    } cases[] = {
        { .peer_notifies = false, .entry_at_ms = 0, .own_records = 1 },
        { .peer_notifies = true, .entry_at_ms = 5000, .own_records = 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct alert_slot *alert = fire("A");
        FLUSH(alert);
        run_for_ms(5000);
        hold_pipeline();
        if (cases[i].peer_notifies)
            peer_notifies(alert);

        attempt_succeeds(0);

        struct wire_time entry_at;
        assert_true(nflog_timestamp(fixture.log, LOG_KEY, &entry_at));
        assert_int_equal(wire_time_cmp(entry_at, wall_at_ms(cases[i].entry_at_ms)), 0);
        assert_int_equal(fixture.log_records, cases[i].own_records);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    }
}

/* A clock that was behind is corrected during an attempt, which looks like a frozen process and
 * causes a hold. The existing log entry looks newer than the attempt, but was known before it, so
 * the success must replace it. */
static void success_read_after_suspension_replaces_entry_known_before(void **state)
{
    (void)state;
    ADD_LOG_ENTRY(.timestamp = wire_time_add_ms(wall_now(), 20000));
    FLUSH(fire("A"));

    hold_pipeline();
    attempt_succeeds(0);

    assert_int_equal(fixture.log_records, 1);
}

/* This replica sends A and B, and its process is frozen before it reads the response. Meanwhile a
 * peer sends only A. B makes the two notifications differ, so their order at the receiver matters.
 *
 * An attempt that was open for only 1s before the freeze is assumed to have arrived at once. The
 * peer's notification is then the last one and needs no repeat. An attempt that had no response for
 * PEER_TIMEOUT_MS has stalled, and the kernel may have delivered it during the freeze. The order is
 * then unknown, so the next flush must send A again. */
static void stalled_success_during_suspension_causes_a_repeat(void **state)
{
    (void)state;
    static const struct {
        int64_t open_for_ms;
        bool repeated;
    } cases[] = {
        { .open_for_ms = 1000, .repeated = false },
        { .open_for_ms = PEER_TIMEOUT_MS, .repeated = true },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.members = 3, .position = 0, .settled = true);
        struct alert_slot *a = fire("A");
        struct alert_slot *b = fire("B");
        FLUSH(a, b);
        run_for_ms(cases[i].open_for_ms);

        /* The clock jump is the freeze. On resuming, the replica holds its pipeline and receives
         * the peer's log entry. */
        jump_clock_ms(9000);
        hold_pipeline();
        peer_notifies(a);

        /* The response is read during the hold, just after the time of the peer's entry. */
        run_for_ms(10);
        attempt_succeeds(0);
        release_pipeline();

        /* The next flush has the same alert as the peer's, long before the repeat interval ends. */
        run_for_ms(500);
        FLUSH(a);

        assert_int_equal(fixture.attempts_count, cases[i].repeated ? 2 : 1);
    }
}

/* ---- Flushes that a reload abandons ---- */

/* A reload abandons the flush, but its request stays in flight. The flush of the rebuilt group
 * waits for the result, and so avoids a duplicate. */
static void abandoned_attempt_is_awaited_and_still_logged(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    abandon_at_reload(FLUSH(alert));

    FLUSH(alert);
    run_for_ms(1000);
    assert_int_equal(fixture.attempts_count, 1);

    attempt_succeeds(0);
    assert_int_equal(fixture.log_records, 1);
    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    /* The abandoned one is not reported. */
    assert_int_equal(take_flush_result(), NO_FINISHED_FLUSH);
}

/* The request from before the reload never gets a response. The new flush of the group waits 4s for
 * it, then cancels it and starts its own first attempt. */
static void abandoned_attempt_delays_the_next_by_at_most_4s(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    abandon_at_reload(FLUSH(alert));

    FLUSH(alert);
    run_for_ms(5000);
    hold_pipeline(); /* This wakes the delivery, which must not cancel twice. */
    release_pipeline();
    run_notifier_once();
    attempt_ends_as_cancelled(0);

    EXPECT_EFFECTS("at 0 ms: start attempt 1\n"
                   "at 4000 ms: cancel attempt\n"
                   "at 4000 ms: start attempt 1\n");
}

/* The attempt from before the reload counts as stalled after the peer timeout. That is 1s after the
 * new flush begins, so the new flush does not wait the usual 4s. */
static void abandoned_attempt_delays_the_next_only_until_it_stalls(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    abandon_at_reload(FLUSH(alert));
    run_for_ms(PEER_TIMEOUT_MS - 1000);

    FLUSH(alert);
    run_for_ms(1000);

    assert_int_equal(fixture.attempts_count, 2);
}

/* At position 1, a flush waits one peer timeout (15s) before it sends. A reload during that wait
 * cancels the flush, which sends nothing and returns no result. */
static void abandoned_flush_that_waits_ends_at_once(void **state)
{
    (void)state;
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);

    abandon_at_reload(FLUSH(fire("A")));
    run_for_ms(FLUSH_TIMEOUT_MS);

    EXPECT_EFFECTS("at 0 ms: report cancelled flush\n");
    assert_int_equal(take_flush_result(), NO_FINISHED_FLUSH);
}

/* A reload abandons a flush with two open attempts. Their temporary errors would normally be
 * retried, but now both count as cancelled notifications. */
static void failed_abandoned_attempt_is_not_retried(void **state)
{
    (void)state;
    set_webhooks_count(2);
    abandon_at_reload(FLUSH(fire("A")));
    forget_earlier_effects();

    attempt_fails_temporarily(0, "status 503");
    attempt_fails_temporarily(1, "status 503");
    run_for_ms(2 * FLUSH_TIMEOUT_MS);

    /* The entries record that the pages were attempted. */
    EXPECT_EFFECTS("at 0 ms: write log entry\n"
                   "at 0 ms: write log entry\n"
                   "at 0 ms: report cancelled flush\n");
    assert_int_equal(notifications_failed_total("contextCanceled"), 2);
}

/* Both webhooks have a request in flight, which the reload leaves open. The shutdown must request
 * one cancellation for each. */
static void shutdown_cancels_every_open_attempt(void **state)
{
    (void)state;
    set_webhooks_count(2);
    abandon_at_reload(FLUSH(fire("A")));

    notifier_cancel_all(fixture.notifier, &fixture.effects);

    /* The order is unspecified, so compare the sums of the IDs. */
    const struct notify_effect *effects = fixture.effects.v;
    assert_int_equal(effects[0].attempt.id + effects[1].attempt.id,
                     fixture.attempts[0].id + fixture.attempts[1].id);
    collect_effects();
    assert_int_equal(fixture.cancellations, 2);
}

/* Three finished flushes wait to be collected. The first, middle or last is abandoned, and a fourth
 * is added. notifier_done() must return the other three in their original order. */
static void flushes_finish_in_order_except_abandoned_ones(void **state)
{
    (void)state;
    for (size_t abandoned = 0; abandoned < 3; abandoned++) {
        reset_fixture();
        set_webhooks_count(0); /* A flush then finishes as soon as it runs. */
        struct notify_flush *flushes[4];
        for (size_t i = 0; i < 3; i++)
            flushes[i] = FLUSH(fire("A"));

        abandon_at_reload(flushes[abandoned]);
        flushes[3] = FLUSH(fire("A"));

        for (size_t i = 0; i < 4; i++) {
            if (i == abandoned)
                continue;
            assert_ptr_equal(notifier_done(fixture.notifier), flushes[i]);
            assert_true(notify_flush_ok(flushes[i]));
            assert_ptr_equal(notify_flush_owner(flushes[i]), fixture.flush_spec.owner);
        }
        assert_null(notifier_done(fixture.notifier));
        EXPECT_EFFECTS("");
    }
}

/* Three flushes are queued but have not run. The first, middle or last is abandoned, and a fourth
 * is queued. The remaining three succeed, and no flush keeps a reference to the alert. */
static void abandoning_queued_flush_leaves_others_running(void **state)
{
    (void)state;
    for (size_t abandoned = 0; abandoned < 3; abandoned++) {
        reset_fixture();
        set_webhooks_count(0); /* A flush then finishes as soon as it runs. */
        struct alert_slot *alert = fire("A");
        struct notify_flush *flushes[3];
        for (size_t i = 0; i < 3; i++)
            flushes[i] = QUEUE_FLUSH(alert);

        abandon_at_reload(flushes[abandoned]);
        QUEUE_FLUSH(alert);
        assert_int_equal(notifier_backlog(fixture.notifier), 3);
        run_for_ms(2 * FLUSH_TIMEOUT_MS);

        EXPECT_EFFECTS("at 0 ms: report cancelled flush\n");
        assert_string_equal(fixture.last_error, "context canceled");
        for (size_t i = 0; i < 3; i++)
            assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
        assert_int_equal(alert->refs, 0);
    }
}

/* Three flushes of one group are in their peer wait, and two are abandoned, in every order. The
 * peer's notification must still end the third. */
static void remaining_flush_of_a_group_still_sees_peer_entries(void **state)
{
    (void)state;
    static const size_t abandon_orders[][2] = { { 0, 1 }, { 0, 2 }, { 1, 0 },
                                                { 1, 2 }, { 2, 0 }, { 2, 1 } };
    for (size_t i = 0; i < ARRAY_LEN(abandon_orders); i++) {
        reset_fixture();
        SET_CLUSTER(.members = 3, .position = 1, .settled = true);
        struct alert_slot *alert = fire("A");
        struct notify_flush *flushes[3];
        for (size_t k = 0; k < 3; k++)
            flushes[k] = FLUSH(alert);

        abandon_at_reload(flushes[abandon_orders[i][0]]);
        abandon_at_reload(flushes[abandon_orders[i][1]]);
        peer_notifies(alert);

        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
        assert_int_equal(notifier_deadline(fixture.notifier).ms, MONO_NEVER.ms);
    }
}

/* A reload abandons a flush in each of five stages. No reference, result or timer may remain. Only
 * the flush in backoff has had an error, so only it counts as a failed notification. */
static void abandoned_flush_leaves_no_state_at_any_stage(void **state)
{
    (void)state;
    enum { UNSETTLED, IN_PEER_WAIT, IN_BACKOFF, IN_FLIGHT, FINISHED };
    for (int stage = UNSETTLED; stage <= FINISHED; stage++) {
        reset_fixture();
        SET_CLUSTER(.members = 2, .position = stage == IN_PEER_WAIT ? 1 : 0,
                    .settled = stage != UNSETTLED);
        struct alert_slot *alert = fire("A");
        struct notify_flush *flush = FLUSH(alert);
        if (stage == IN_BACKOFF)
            attempt_fails_temporarily(0, "status 503");
        if (stage == FINISHED)
            attempt_succeeds(0);

        abandon_at_reload(flush);
        if (stage == IN_FLIGHT) {
            assert_null(notify_flush_owner(flush));
            attempt_succeeds(0);
        }
        release_attempts();

        assert_int_equal(alert->refs, 0);
        assert_false(refcount_is_shared(&fixture.receivers.refs));
        assert_int_equal(take_flush_result(), NO_FINISHED_FLUSH);
        assert_int_equal(notifier_deadline(fixture.notifier).ms, MONO_NEVER.ms);
        assert_int_equal(notifications_failed_total("serverError"), stage == IN_BACKOFF ? 1 : 0);
    }
}

/* The open attempt of the second webhook keeps the abandoned flush alive. The first webhook has
 * failed, and no later event may start its retry. */
static void abandoned_retry_stays_idle_while_other_webhook_sends(void **state)
{
    (void)state;
    static const struct {
        bool retry_is_queued;
    } cases[] = { { .retry_is_queued = false }, { .retry_is_queued = true } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        set_webhooks_count(2);
        struct alert_slot *alert = fire("A");
        struct notify_flush *flush = FLUSH(alert);
        attempt_fails_temporarily(0, "status 503");
        if (cases[i].retry_is_queued) {
            hold_pipeline(); /* Used only to put the waiting retry into the run queue. */
            release_pipeline();
        }

        abandon_at_reload(flush);
        assert_int_equal(notifier_next_dedup_time(fixture.notifier).ms, MONO_NEVER.ms);

        /* Each of these events wakes the deliveries that are waiting. */
        SET_CLUSTER(.members = 2, .position = 0, .settled = true);
        peer_notifies(alert);
        flush_group(1);
        attempt_succeeds(2);
        run_for_ms(5000);

        assert_int_equal(fixture.attempts_count, 4); /* One for each group and webhook. */
    }
}

/* Detaching lets a flush continue while its group, the owner, is rebuilt. It is refused before the
 * flush has reached its integrations, and for an additional flush, which only sends late
 * resolutions. */
static void only_a_regular_flush_with_deliveries_can_be_detached(void **state)
{
    (void)state;
    struct notify_flush *regular = QUEUE_FLUSH(fire("A"));
    assert_false(notify_flush_detach(regular));

    run_pending_work();
    assert_true(notify_flush_detach(regular));
    assert_null(notify_flush_owner(regular));

    fixture.flush_spec.is_additional = true;
    struct notify_flush *additional = FLUSH(fire("B"));
    assert_false(notify_flush_detach(additional));
}

/* ---- Notification contents ---- */

/* The caller overwrites its labels before the flush runs, which must not affect the notification.
 * The receiver, the group key and the external URL are the fixture's defaults. */
static void notification_has_copies_of_the_group_properties(void **state)
{
    (void)state;
    struct label group_label = { STR("cluster"), STR("eu") };
    struct label route_label = { STR("tier"), STR("gold") };
    fixture.flush_spec.group_labels = (struct labels){ .v = &group_label, .n = 1 };
    fixture.flush_spec.route_labels = (struct labels){ .v = &route_label, .n = 1 };

    QUEUE_FLUSH(fire("A"));
    group_label.value = STR("overwritten");
    route_label.value = STR("overwritten");
    run_notifier_once();

    const struct notification *notification = notification_of_attempt(0);
    ASSERT_STR(labels_get(notification->group_labels, STR("cluster")), "eu");
    ASSERT_STR(labels_get(notification->route_labels, STR("tier")), "gold");
    ASSERT_STR(notification->receiver, "team");
    ASSERT_STR(notification->group_key, "{}:{}");
    ASSERT_STR(notification->external_url, "http://am");
    assert_int_equal(wire_time_cmp(notification->now, wall_now()), 0);
}

/* Attempt 0 goes to webhook 0, which has send_resolved by default, and attempt 1 to webhook 1. */
static void resolved_alerts_are_listed_only_with_send_resolved(void **state)
{
    (void)state;
    set_webhooks_count(2);
    fixture.webhooks[1].send_resolved = false;

    FLUSH(fire("A"), resolve("B"));

    assert_int_equal(notification_of_attempt(0)->alerts_count, 2);
    assert_int_equal(notification_of_attempt(1)->alerts_count, 1);
}

/* is_change marks an alert that has begun or resolved since the previous notification. The first
 * notification of a group marks none. */
static void update_marks_the_alerts_that_have_changed(void **state)
{
    (void)state;
    FLUSH_AND_DELIVER(fire("Steady"), fire("Ends"));
    assert_false(notification_of_attempt(0)->alerts[0].is_change);

    FLUSH_AND_DELIVER(fire("Steady"), resolve("Ends"));
    assert_false(notification_of_attempt(1)->alerts[0].is_change);
    assert_true(notification_of_attempt(1)->alerts[1].is_change);

    FLUSH_AND_DELIVER(fire("Steady"), fire("Begins"));
    assert_false(notification_of_attempt(2)->alerts[0].is_change);
    assert_true(notification_of_attempt(2)->alerts[1].is_change);
}

/* A renewal reuses the stored alert object, which has the original end. The resolution must have
 * the renewed one. */
static void expired_alert_is_sent_with_the_end_of_its_last_renewal(void **state)
{
    (void)state;
    struct alert_slot *alert = fire_for_ms("A", 100000);
    FLUSH_AND_DELIVER(alert);
    run_for_ms(50000);
    const struct alert_spec renewal = { .starts_at = alert->value->starts_at,
                                        .ends_at = wall_at_ms(150000) };
    const struct alert *original = alert->value;
    assert_ptr_equal(store_alert("A", renewal)->value, original);

    run_for_ms(101000);
    FLUSH(alert);

    const struct notification_alert *sent = &notification_of_attempt(1)->alerts[0];
    assert_true(sent->resolved);
    assert_int_equal(wire_time_cmp(sent->ends_at, renewal.ends_at), 0);
}

/* An integration keeps data between notifications, such as the ID of a Slack message. */
static void receiver_data_carries_over_until_the_next_incident(void **state)
{
    (void)state;
    const struct nflog_value message_id = { .key = STR("ts"), .kind = NFLOG_STR, .s = STR("42") };
    const struct notify_result success = { .outcome = SEND_DONE,
                                           .data = &message_id,
                                           .data_count = 1 };

    FLUSH(fire("A"));
    assert_int_equal(notification_of_attempt(0)->data_count, 0);
    finish_attempt(0, success);

    FLUSH(fire("A"), fire("B"));
    assert_int_equal(notification_of_attempt(1)->reason, NOTIFY_REASON_NEW_ALERTS);
    assert_int_equal(notification_of_attempt(1)->data_count, 1);
    ASSERT_STR(notification_of_attempt(1)->data[0].s, "42");
    finish_attempt(1, success);

    FLUSH(resolve("A"), resolve("B"));
    finish_attempt(2, success);
    FLUSH(fire("A"));
    assert_int_equal(notification_of_attempt(3)->reason, NOTIFY_REASON_FIRST);
    assert_int_equal(notification_of_attempt(3)->data_count, 0);
}

/* An integration returns data with its success. The notification log stores the data and passes it
 * to the next notification of the same group. */
static void receiver_data_of_every_kind_round_trips(void **state)
{
    (void)state;
    const struct nflog_value data[] = {
        { .key = STR("string"), .kind = NFLOG_STR, .s = STR("x") },
        { .key = STR("integer"), .kind = NFLOG_INT, .i = -3 },
        { .key = STR("double"), .kind = NFLOG_DOUBLE, .d = 0.5 },
    };
    FLUSH(fire("A"));
    FINISH_ATTEMPT(0, .outcome = SEND_DONE, .data = data, .data_count = ARRAY_LEN(data));

    FLUSH(fire("B"));

    assert_int_equal(notification_of_attempt(1)->data_count, ARRAY_LEN(data));
    for (size_t i = 0; i < ARRAY_LEN(data); i++) {
        const struct nflog_value *restored = &notification_of_attempt(1)->data[i];
        assert_true(str_eq(restored->key, data[i].key));
        assert_int_equal(restored->kind, data[i].kind);
        assert_true(str_eq(restored->s, data[i].s));
        assert_int_equal(restored->i, data[i].i);
        assert_true(restored->d == data[i].d);
    }
}

/* ---- mute_action: send_resolved_when_muted. See also mute_action_test.c. ---- */

/* The resolution of a silenced alert needs the message ID that its page has stored. */
static void muted_resolution_has_the_receiver_data(void **state)
{
    (void)state;
    const struct nflog_value message_id = { .key = STR("ts"), .kind = NFLOG_STR, .s = STR("42") };
    fixture.webhooks[0].resolves_muted = true;
    FLUSH(fire("A"), fire("B"));
    FINISH_ATTEMPT(0, .outcome = SEND_DONE, .data = &message_id, .data_count = 1);
    silence("A");
    silence("B");
    run_for_ms(1000);
    FLUSH(fire("A"), fire("B"));
    assert_int_equal(fixture.attempts_count, 1);

    run_for_ms(1000);
    FLUSH(resolve("A"), resolve("B"));

    assert_int_equal(notification_of_attempt(1)->reason, NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(notification_of_attempt(1)->data_count, 1);
    ASSERT_STR(notification_of_attempt(1)->data[0].s, "42");
}

/* While this replica waits to resolve the silenced alert A, a peer pages A and B. The resolution
 * would close the pager's incident although B fires, so it is not sent. */
static void muted_resolution_does_not_close_a_newer_page_of_a_peer(void **state)
{
    (void)state;
    fixture.webhooks[0].resolves_muted = true;
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    FLUSH_AND_DELIVER(a);
    SET_CLUSTER(.members = 3, .position = 1, .settled = true);
    silence("A");
    FLUSH(resolve("A"));
    run_for_ms(1000);

    const uint64_t both[] = { a->value->nflog_hash, b->value->nflog_hash };
    ADD_LOG_ENTRY(.timestamp = wall_now(), .firing = both, .firing_count = 2);
    run_for_ms(PEER_TIMEOUT_MS);

    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* This replica pages A while a peer pages B. The receiver may have either as firing, so with
 * send_resolved_when_muted it gets both resolutions despite the silences. */
static void muted_alerts_of_overlapping_notifications_are_all_resolved(void **state)
{
    (void)state;
    fixture.webhooks[0].resolves_muted = true;
    struct alert_slot *a = fire("A");
    struct alert_slot *b = fire("B");
    silence("B");
    FLUSH(a, b);
    run_for_ms(1000);
    peer_notifies(b);
    run_for_ms(1000);
    attempt_succeeds(0);

    silence("A");
    run_for_ms(1000);
    FLUSH(resolve("A"), resolve("B"));

    assert_int_equal(notification_of_attempt(1)->reason, NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(notification_of_attempt(1)->alerts_count, 2);
}

/* With send_resolved_when_muted, attempt 1 has the resolution of the silenced alert and the new
 * alert. The silenced alert fires again during the backoff, so the retry has only the new one. */
static void retry_drops_muted_resolution_of_an_alert_that_refires(void **state)
{
    (void)state;
    fixture.webhooks[0].resolves_muted = true;
    FLUSH_AND_DELIVER(fire("Muted"));
    silence("Muted");
    FLUSH(resolve("Muted"), fire("New"));
    assert_int_equal(notification_of_attempt(1)->alerts_count, 2);
    attempt_fails_temporarily(1, "status 503");

    run_for_ms(1);
    fire("Muted");
    run_for_ms(FIRST_BACKOFF_MAX_MS);

    assert_int_equal(notification_of_attempt(2)->alerts_count, 1);
}

/* ---- Notices, from which log messages and the history are written ---- */

/* A budget of one alert only starts the flush. Its notice also counts the silenced alert A. */
static void start_of_flush_is_reported_with_all_its_alerts(void **state)
{
    (void)state;
    silence("A");
    QUEUE_FLUSH(fire("A"), fire("B"), fire("C"));

    notifier_step(fixture.notifier, fixture.now, wall_now(), /*budget=*/1, &fixture.effects);

    assert_int_equal(fixture.effects.n, 1);
    assert_int_equal(fixture.effects.v[0].notice.kind, NOTIFY_NOTICE_FLUSHING);
    assert_int_equal(fixture.effects.v[0].notice.alerts, 3);
}

/* Returns alerts with the names 0 to count - 1, of which the even ones are resolved. */
static struct alert_slot **alternately_resolved_and_firing(size_t count)
{
    struct alert_slot **alerts = fire_numbered_alerts(count);
    for (size_t i = 0; i < count; i += 2)
        resolve(FORMAT("%zu", i));
    return alerts;
}

/* A notice is the data for a log message and a history event. It counts the unmuted alerts, those
 * that max_alerts has cut, and the resolved ones among those sent. Its list has a limited
 * length. */
static void success_notice_counts_and_lists_the_alerts(void **state)
{
    (void)state;
    enum { UNMUTED = NOTIFY_LISTED_MAX + 1, MAX_ALERTS = 4 };
    fixture.webhooks[0].alerts_max = MAX_ALERTS;
    struct alert_slot **alerts = alternately_resolved_and_firing(UNMUTED + 1);
    silence(FORMAT("%d", UNMUTED)); /* The last alert. */
    flush_alerts(alerts, UNMUTED + 1);

    const struct notify_result success = { .attempt = fixture.attempts[0].id,
                                           .outcome = SEND_DONE,
                                           .seconds = 0.5 };
    notifier_result(fixture.notifier, fixture.now, wall_now(), &success, &fixture.effects);

    const struct notify_notice *notice = &fixture.effects.v[0].notice;
    assert_true(gauge_get(&metrics()->in_flight) == 0);
    assert_int_equal(notice->kind, NOTIFY_NOTICE_SENT);
    assert_int_equal(notice->attempts, 1);
    assert_true(notice->seconds == 0.5);
    ASSERT_STR(notice->group_key, "{}:{}");
    ASSERT_STR(notice->receiver, "team");
    ASSERT_STR(notice->integration, "webhook[0]");

    assert_int_equal(notice->alerts, UNMUTED);
    assert_int_equal(notice->cut, UNMUTED - MAX_ALERTS);
    assert_int_equal(notice->resolved, MAX_ALERTS / 2);
    assert_int_equal(notice->listed_count, NOTIFY_LISTED_MAX);
    for (size_t i = 0; i < NOTIFY_LISTED_MAX; i++) {
        assert_int_equal(notice->listed[i].fp, alerts[i]->fp);
        assert_int_equal(notice->listed[i].resolved, i % 2 == 0);
    }
}

/* ---- Metrics ---- */

/* Appends a series of an integration as the line "name{label values} value". The value of a
 * histogram is the number of observations between 1 and 5 seconds. */
static void write_series(void *text, const struct metric_sample *sample)
{
    if (!sample->desc->vec_labels)
        return;
    buf_printf(text, "%s{", sample->desc->name);
    for (size_t i = 0; i < sample->labels_count; i++)
        buf_printf(text, "%s%.*s", i > 0 ? "," : "", STR_ARG(sample->label_values[i]));
    buf_printf(text, "} %g\n",
               sample->histogram ? (double)sample->histogram->buckets[1] : sample->value);
}

/* Counts the series whose line "name{label values} value" contains `part`.
 * `table` is notify_metrics or notify_metrics_named, which have the same length. */
static size_t count_series_containing(const struct metric_desc *table, const char *part)
{
    struct metric_registry *registry = metric_registry_new();
    struct buf text = { 0 };
    metric_registry_add(registry, table, notify_metrics_count, metrics(), NULL, NULL);
    metric_registry_walk(registry, write_series, &text);

    size_t count = 0;
    struct str unread = buf_view(&text), line;
    while (unread.n > 0 && str_split(&unread, '\n', &line))
        count += str_contains(line, str_c(part));
    metric_registry_free(registry);
    buf_deinit(&text);
    return count;
}

/* Three counters, the latency, and a failure counter for each reason. */
enum { SERIES_PER_INTEGRATION = 4 + SEND_REASONS };

/* The fixture has one receiver. Its two webhooks share one set of series, and every other
 * integration type has a set too. "} 0" matches the series whose value is zero. */
static void series_of_all_integration_types_start_at_zero(void **state)
{
    (void)state;
    set_webhooks_count(2);

    notifier_configure(fixture.notifier, &fixture.receivers); /* As at each reload. */

    assert_int_equal(count_series_containing(notify_metrics, "{webhook"), SERIES_PER_INTEGRATION);
    assert_int_equal(count_series_containing(notify_metrics, "} 0"),
                     RECEIVER_KINDS * SERIES_PER_INTEGRATION);
    assert_true(gauge_get(&metrics()->receivers) == 1);
    assert_true(gauge_get(&metrics()->integrations) == 2);
}

/* One webhook succeeds at once. The other is denied access after three requests and 2 s. */
static void send_one_success_and_one_auth_error(void)
{
    set_webhooks_count(2);
    FLUSH(fire("A"));
    attempt_succeeds(0);
    FINISH_ATTEMPT(1, .outcome = SEND_FAIL, .reason = SEND_REASON_AUTH, .error = STR("status 401"),
                   .requests = 3, .seconds = 2);
}

/* One webhook succeeds with one request, and the other fails after three requests and 2s. The
 * latency line shows only the bucket from 1s to 5s, which has that failure. */
static void series_count_attempts_and_survive_a_reload(void **state)
{
    (void)state;
    static const char *const expected[] = {
        "alertmanager_notifications_total{webhook} 2",
        "alertmanager_notifications_failed_total{webhook,authError} 1",
        "alertmanager_notification_requests_total{webhook} 4",
        "alertmanager_notification_requests_failed_total{webhook} 1",
        "alertmanager_notification_latency_seconds{webhook} 1",
    };
    send_one_success_and_one_auth_error();

    notifier_configure(fixture.notifier, &fixture.receivers); /* As at each reload. */

    for (size_t i = 0; i < ARRAY_LEN(expected); i++)
        assert_int_equal(count_series_containing(notify_metrics, expected[i]), 1);
}

/* Of the two webhooks of "team", one succeeds with one request, and the other fails after three
 * requests and 2s. The latency line shows only the bucket from 1s to 5s. */
static void series_with_receiver_names_restart_at_zero_on_reload(void **state)
{
    (void)state;
    static const char *const expected[] = {
        "alertmanager_notifications_total{webhook,team} 2",
        "alertmanager_notifications_failed_total{webhook,team,authError} 1",
        "alertmanager_notification_requests_total{webhook,team} 4",
        "alertmanager_notification_requests_failed_total{webhook,team} 1",
        "alertmanager_notification_latency_seconds{webhook,team} 1",
    };
    USE_OPTIONS(.receiver_names_in_metrics = true);
    send_one_success_and_one_auth_error();
    for (size_t i = 0; i < ARRAY_LEN(expected); i++)
        assert_int_equal(count_series_containing(notify_metrics_named, expected[i]), 1);

    notifier_configure(fixture.notifier, &fixture.receivers); /* As at each reload. */

    assert_int_equal(count_series_containing(notify_metrics_named, "{webhook,team"),
                     SERIES_PER_INTEGRATION);
    assert_int_equal(count_series_containing(notify_metrics_named, "} 0"), SERIES_PER_INTEGRATION);
}

/* ---- The event recorder ---- */

/* Consumes the next event, which must have the given type, and returns its JSON. */
static struct str expect_event(struct str *unread, enum event_type expected)
{
    enum event_type type;
    struct str json;
    assert_true(events_next(unread, &type, &json));
    assert_int_equal(type, expected);
    return json;
}

/* Adds an inhibition rule and fires its source alert, which is returned. */
static struct alert_slot *fire_alert_that_inhibits(const char *target_alertname)
{
    struct inhibit_rule *rule = ARENA_NEW(&fixture.arena, struct inhibit_rule);
    rule->source = alertname_equals("Source");
    rule->target = alertname_equals(target_alertname);
    inhibitor_free(fixture.flush_spec.inhibitor);
    fixture.flush_spec.inhibitor = inhibitor_new(rule, 1, fixture.alerts);

    struct alert_slot *source = fire("Source");
    inhibitor_put(fixture.flush_spec.inhibitor, source);
    return source;
}

static void flush_marks_inhibited_and_silenced_alerts_as_muted(void **state)
{
    (void)state;
    struct alert_slot *source = fire_alert_that_inhibits("Inhibited");
    silence("Silenced");

    const struct notify_flush *flush = FLUSH(fire("Inhibited"), source, fire("Silenced"));

    size_t count;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &count);
    assert_int_equal(count, 3);
    assert_true(alerts[0].muted);
    assert_false(alerts[1].muted);
    assert_true(alerts[2].muted);
    assert_int_equal(counter_get(&metrics()->suppressed_inhibition), 1);
}

/* One alert is inhibited, and another matches 17 silences, of which only 16 get an event. The
 * source of the inhibition is sent, and its notification event lists the other two as muted. */
static void mute_events_are_recorded_and_notification_lists_them(void **state)
{
    (void)state;
    enum { SILENCE_EVENTS_PER_ALERT_MAX = 16 };
    struct event_lines events = { 0 };
    USE_OPTIONS(.events = &events);
    struct alert_slot *source = fire_alert_that_inhibits("Inhibited");
    struct alert_slot *inhibited = fire("Inhibited");
    struct alert_slot *silenced = fire("Silenced");
    silence("Inhibited"); /* This has no event, because inhibition is checked first. */
    for (size_t i = 0; i < SILENCE_EVENTS_PER_ALERT_MAX + 1; i++)
        silence("Silenced");

    FLUSH_AND_DELIVER(inhibited, source, silenced);

    struct str unread = buf_view(&events.lines);
    expect_event(&unread, EVENT_INHIBITION_MUTED);
    for (size_t i = 0; i < SILENCE_EVENTS_PER_ALERT_MAX; i++)
        expect_event(&unread, EVENT_SILENCE_MUTED);
    const struct str json = expect_event(&unread, EVENT_NOTIFICATION);
    assert_int_equal(unread.n, 0);

    const char *muted =
        FORMAT("\"mutedAlerts\":[{\"fingerprint\":\"%llu\"},{\"fingerprint\":\"%llu\"}]",
               (unsigned long long)inhibited->fp, (unsigned long long)silenced->fp);
    assert_true(str_contains(json, str_c(muted)));
    buf_deinit(&events.lines);
}

/* The fixture has a repeat interval of one hour, and its clock is at Unix time 1767225600.5. */
static void notification_event_describes_route_and_flush(void **state)
{
    (void)state;
    struct event_lines events = { 0 };
    USE_OPTIONS(.events = &events);
    const struct matchers route_matchers = alertname_equals("A");
    fixture.flush_spec.matchers = &route_matchers;

    FLUSH_AND_DELIVER(fire("A"));

    struct str unread = buf_view(&events.lines);
    const struct str json = expect_event(&unread, EVENT_NOTIFICATION);
    assert_int_equal(unread.n, 0);
    assert_true(str_contains(json, STR("\"pattern\":\"A\"")));
    assert_true(str_contains(json, STR("\"firingAlerts\"")));
    assert_true(str_contains(json, STR("\"repeatInterval\":\"3600s\"")));
    assert_true(str_contains(json, STR("\"reason\":\"NOTIFY_REASON_FIRST_NOTIFICATION\"")));
    assert_true(str_contains(json, STR("\"flushId\":\"1767225600500\""))); /* The time in ms. */
    buf_deinit(&events.lines);
}

/* ---- The budget of a step, which is measured in alerts ---- */

/* The budget limits how many alerts a step processes. The flush is due at once (deadline 0), but
 * with no budget it has no effects and does not even check its time intervals. */
static void step_without_budget_does_nothing(void **state)
{
    (void)state;
    const struct notify_flush *flush = QUEUE_FLUSH(fire("A"));
    assert_int_equal(notifier_deadline(fixture.notifier).ms, 0);

    notifier_step(fixture.notifier, fixture.now, wall_now(), /*budget=*/0, &fixture.effects);

    assert_int_equal(fixture.effects.n, 0);
    assert_string_equal(muted_by(flush), "not checked");
}

/* Three webhooks each fail once. A step with a work budget of 1 then starts only one retry. */
static void step_runs_no_more_deliveries_than_budget(void **state)
{
    (void)state;
    set_webhooks_count(3);
    FLUSH(fire("A"));
    for (size_t attempt = 0; attempt < 3; attempt++)
        attempt_fails_temporarily(attempt, "status 503");
    jump_clock_ms(10000); /* All three retries are due. */

    for (size_t retries = 1; retries <= 3; retries++) {
        run_step_with_budget(1);
        assert_int_equal(fixture.attempts_count, 3 + retries);
    }
}

/* Runs a flush and checks its number of steps. Two stages (inhibition and silences) each
 * visit every alert. The rest of the work takes one to three more steps. */
static void flush_in_expected_steps(struct alert_slot **alerts, size_t count)
{
    queue_flush(alerts, count);
    size_t steps = 0;
    while (ms_until_next_timer() <= 0) {
        run_notifier_once();
        steps++;
    }

    const size_t full_steps = 2 * count / STEP_BUDGET;
    assert_in_range(steps, full_steps + 1, full_steps + 3);
}

/* A flush is spread over steps that each visit about 1000 alerts, but sends one notification with
 * all of them. A second flush of the same alerts in reverse order sends nothing. */
static void large_group_is_sliced_and_deduplicated_in_any_order(void **state)
{
    (void)state;
    static const size_t counts[] = { 32, 100, 8193 }; /* One step builds up to 8192 alerts. */
    for (size_t i = 0; i < ARRAY_LEN(counts); i++) {
        reset_fixture();
        const size_t count = counts[i];
        struct alert_slot **alerts = alternately_resolved_and_firing(count);
        struct alert_slot **reversed =
            arena_alloc_array(&fixture.arena, count, sizeof(struct alert_slot *));
        for (size_t k = 0; k < count; k++)
            reversed[k] = alerts[count - 1 - k];

        flush_in_expected_steps(alerts, count);
        assert_int_equal(notification_of_attempt(0)->alerts_count, count);
        attempt_succeeds(0);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);

        flush_in_expected_steps(reversed, count);
        assert_int_equal(fixture.attempts_count, 1);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    }
}

struct retry_conditions {
    size_t alerts;
    int64_t after_ms;
    bool was_held;
};

/* Makes two retries due, and returns how many of them one step with this budget starts. */
static size_t retries_started(struct retry_conditions conditions, size_t budget)
{
    reset_fixture();
    set_webhooks_count(2);
    flush_alerts(fire_numbered_alerts(conditions.alerts), conditions.alerts);
    attempt_fails_temporarily(0, "status 503");
    attempt_fails_temporarily(1, "status 503");
    jump_clock_ms(conditions.after_ms);
    if (conditions.was_held) {
        hold_pipeline();
        release_pipeline();
    }

    const size_t attempts_before = fixture.attempts_count;
    run_step_with_budget(budget);
    return fixture.attempts_count - attempts_before;
}

/* The work of one call of the notifier is limited by a budget, in which examining one alert costs
 * 1. Cheaper passes cost a quarter per alert, and a retry has a fixed cost of 2. */
static void retry_is_charged_per_alert_examined(void **state)
{
    (void)state;
    enum {
        ALERTS = 40,
        DEDUP_COST = 2 + ALERTS / 4,

        /* After a hold, the alerts are read and compared again, and the notification is rebuilt. */
        REBUILD_COST = ALERTS + (1 + ALERTS / 4) + ALERTS / 4,
    };
    static const struct {
        struct retry_conditions conditions;
        size_t cost;
    } cases[] = {
        { { .alerts = ALERTS, .after_ms = 999 }, DEDUP_COST },
        { { .alerts = ALERTS, .after_ms = 1000 }, DEDUP_COST },
        { { .alerts = ALERTS, .after_ms = 999, .was_held = true }, DEDUP_COST + REBUILD_COST },
    };

    /* The second retry starts only if the first has left some of the budget. */
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(retries_started(cases[i].conditions, cases[i].cost), 1);
        assert_int_equal(retries_started(cases[i].conditions, cases[i].cost + 1), 2);
    }
}

/* ---- Memory ---- */

static void count_call(void *context)
{
    int *calls = context;
    (*calls)++;
}

static void receivers_are_freed_with_last_reference(void **state)
{
    (void)state;
    int frees = 0;
    struct notify_receivers receivers = { .context = &frees, .free = count_call };
    refcount_init(&receivers.refs);
    notify_receivers_retain(&receivers);

    notify_receivers_release(&receivers);
    assert_int_equal(frees, 0);

    notify_receivers_release(&receivers);
    assert_int_equal(frees, 1);
}

static void freeing_null_does_nothing(void **state)
{
    (void)state;
    notify_receivers_release(NULL);
    notifier_free(NULL);
}

static void reset_frees_effect_strings(void **state)
{
    (void)state;
    struct notify_out effects;
    memset(&effects, 0xFF, sizeof effects); /* Initialization must not rely on zeroed memory. */
    notify_out_init(&effects);
    notify_out_add(&effects, NOTIFY_RECORD)->bytes = arena_str(&effects.arena, STR("record"));

    notify_out_reset(&effects);

    assert_int_equal(effects.n, 0);
    assert_int_equal(effects.arena.used_bytes, 0);
    assert_int_equal(notify_out_add(&effects, NOTIFY_STATUS)->bytes.n, 0);
    notify_out_deinit(&effects);
    notify_out_deinit(&effects); /* A second call is harmless. */
}

/* The flush is freed while the attempt of the second webhook is still open. */
static void freed_flush_leaves_no_attempt_or_timer(void **state)
{
    (void)state;
    set_webhooks_count(2);
    struct notify_flush *flush = FLUSH(fire("A"));
    attempt_succeeds(0);

    notify_flush_free(fixture.notifier, flush);

    assert_true(gauge_get(&metrics()->in_flight) == 0);
    assert_int_equal(notifier_deadline(fixture.notifier).ms, MONO_NEVER.ms);
}

/* The notification log calls the notifier for each merged entry. If notifier_free() left that
 * callback in place, AddressSanitizer would report a use after free. */
static void log_does_not_call_a_freed_notifier(void **state)
{
    (void)state;
    notifier_free(fixture.notifier);
    fixture.notifier = NULL;

    merge_entry_of_peer(fire("A"));
}

/* The last two flushes read the same notification log entry and send nothing, so they must use the
 * same amount of the notifier's scratch arena. */
static void scratch_memory_does_not_grow_across_flushes(void **state)
{
    (void)state;
    struct alert_slot *alert = fire("A");
    FLUSH_AND_DELIVER(alert);
    FLUSH(alert);
    const size_t bytes_before = fixture.notifier->scratch.used_bytes;

    FLUSH(alert);

    assert_int_equal(fixture.notifier->scratch.used_bytes, bytes_before);
}

static void page_that_is_too_large_is_sent_again_without_resolved_alerts(void **state)
{
    (void)state;
    FLUSH(fire("old"));
    attempt_succeeds(0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    run_for_ms(MINUTE_MS);
    FLUSH(resolve("old"), fire("new"));

    FINISH_ATTEMPT(1, .outcome = SEND_FAIL, .reason = SEND_REASON_CLIENT, .http_status = 413);

    assert_int_equal(notification_of_attempt(2)->alerts_count, 1);
    assert_false(notification_of_attempt(2)->alerts[0].resolved);
    attempt_succeeds(2);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    FLUSH(resolve("old"), fire("new"));
    assert_int_equal(fixture.attempts_count, 3);
}

static void resolution_that_is_too_large_keeps_the_alerts_that_were_notified(void **state)
{
    (void)state;
    struct alert_slot *old = fire("old");
    FLUSH(old);
    attempt_succeeds(0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    fire("brief");
    run_for_ms(MINUTE_MS);
    FLUSH(resolve("old"), resolve("brief"));

    FINISH_ATTEMPT(1, .outcome = SEND_FAIL, .reason = SEND_REASON_CLIENT, .http_status = 413);

    assert_int_equal(notification_of_attempt(2)->alerts_count, 1);
    assert_int_equal(notification_of_attempt(2)->alerts[0].alert->fp, old->fp);
}

static void lasting_rejection_drops_the_resolved_alerts(void **state)
{
    (void)state;
    FLUSH(fire("old"));
    attempt_succeeds(0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    run_for_ms(MINUTE_MS);
    fixture.flush_spec.follows_failure = true;
    FLUSH(resolve("old"), fire("new"));

    attempt_fails_permanently(1, "status 400");

    assert_int_equal(notification_of_attempt(2)->alerts_count, 1);
    assert_false(notification_of_attempt(2)->alerts[0].resolved);
}

/* Alertmanager gives up after status 400, but it has no stored resolutions after a restart. */
static void other_rejection_drops_only_resolutions_from_before_a_restart(void **state)
{
    (void)state;
    for (size_t restarts = 0; restarts < 2; restarts++) {
        reset_fixture();
        FLUSH(fire("old"));
        attempt_succeeds(0);
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
        struct alert_slot *old = resolve("old");
        run_for_ms(MINUTE_MS);
        if (restarts)
            alert_store_restored(fixture.alerts, wall_now(), wall_now());
        FLUSH(old, fire("new"));

        attempt_fails_permanently(1, "status 400");

        assert_int_equal(fixture.attempts_count, 2 + restarts);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(page_that_is_too_large_is_sent_again_without_resolved_alerts),
        TEST(resolution_that_is_too_large_keeps_the_alerts_that_were_notified),
        TEST(lasting_rejection_drops_the_resolved_alerts),
        TEST(other_rejection_drops_only_resolutions_from_before_a_restart),
        TEST(success_is_logged_and_not_repeated),
        TEST(next_flush_repeats_only_the_failed_integration),
        TEST(without_send_resolved_the_log_is_written_and_nothing_sent),
        TEST(short_retention_does_not_shorten_repeat_interval),
        TEST(entry_lives_four_flush_timeouts_if_retention_is_shorter),
        TEST(subset_of_logged_alerts_is_never_sent_again),
        TEST(retry_backoff_counts_from_attempt_end),
        TEST(retries_count_as_one_notification_and_log_the_error_once),
        TEST(backoff_grows_by_half_up_to_a_minute),
        TEST(each_distinct_error_is_reported),
        TEST(unrecoverable_error_ends_the_flush),
        TEST(deadline_ends_the_retries_with_the_last_error),
        TEST(deadline_without_error_reports_context_deadline),
        TEST(result_at_deadline_is_logged_but_not_retried),
        TEST(flush_error_has_one_line_per_integration),
        TEST(flush_describes_its_latest_failure),
        TEST(result_of_unknown_attempt_is_ignored),
        TEST(stall_timeout_is_peer_timeout_with_default_and_minimum),
        TEST(stall_and_recovery_are_each_reported_once),
        TEST(silenced_alerts_are_omitted_and_flush_succeeds),
        TEST(silence_during_peer_wait_prevents_the_notification),
        TEST(retry_keeps_an_alert_that_was_silenced_meanwhile),
        TEST(mute_interval_is_reported_once_per_matching_item),
        TEST(route_outside_all_active_intervals_is_muted_by_each),
        TEST(route_inside_any_active_interval_is_notified),
        TEST(ack_stops_repeats_until_it_expires),
        TEST(ack_keeps_the_resolved_notification),
        TEST(ack_does_not_hold_back_other_alerts_of_the_group),
        TEST(flush_waits_until_the_cluster_has_settled),
        TEST(flush_that_times_out_before_settling_stays_failed),
        TEST(peer_wait_grows_with_the_position_up_to_two_minutes),
        TEST(peer_wait_is_that_of_the_position_at_the_start),
        TEST(one_millisecond_peer_timeout_still_allows_attempt),
        TEST(flush_with_nothing_to_send_skips_the_peer_wait),
        TEST(resolution_is_sent_even_if_alert_refires_in_peer_wait),
        TEST(entry_from_a_peer_ends_the_wait),
        TEST(log_of_one_notifier_suppresses_another),
        TEST(log_is_checked_before_every_retry),
        TEST(open_attempt_is_withdrawn_after_peer_notifies),
        TEST(attempt_superseded_by_peer_is_withdrawn_once),
        TEST(stalled_attempt_continues_if_peer_sent_only_part),
        TEST(success_overlapping_a_different_notification_is_repeated),
        TEST(success_overlapping_an_entry_extension_is_not_repeated),
        TEST(flush_older_than_peer_entry_does_not_resolve_group_twice),
        TEST(peer_entry_newer_than_the_flush_refreshes_alert_states),
        TEST(entry_from_fast_clock_does_not_rebuild_every_retry),
        TEST(entry_from_fast_clock_does_not_postpone_repeats),
        TEST(stale_alert_is_left_out_until_it_fires),
        TEST(stale_alert_resolves_if_peer_notified_its_end),
        TEST(restored_alert_with_logged_resolution_waits_for_a_renewal),
        TEST(logged_resolution_that_proves_nothing_does_not_stop_a_page),
        TEST(held_pipeline_starts_no_attempt),
        TEST(hold_refreshes_alert_states_and_keeps_the_peer_wait),
        TEST(flush_delayed_by_a_hold_counts_that_time_as_peer_wait),
        TEST(flush_held_midway_checks_silences_again),
        TEST(delivery_held_until_deadline_fails_without_being_counted),
        TEST(suspension_does_not_stall_attempt),
        TEST(success_read_after_suspension_is_logged_with_attempt_time),
        TEST(success_read_after_suspension_replaces_entry_known_before),
        TEST(stalled_success_during_suspension_causes_a_repeat),
        TEST(abandoned_attempt_is_awaited_and_still_logged),
        TEST(abandoned_attempt_delays_the_next_by_at_most_4s),
        TEST(abandoned_attempt_delays_the_next_only_until_it_stalls),
        TEST(abandoned_flush_that_waits_ends_at_once),
        TEST(failed_abandoned_attempt_is_not_retried),
        TEST(shutdown_cancels_every_open_attempt),
        TEST(flushes_finish_in_order_except_abandoned_ones),
        TEST(abandoning_queued_flush_leaves_others_running),
        TEST(remaining_flush_of_a_group_still_sees_peer_entries),
        TEST(abandoned_flush_leaves_no_state_at_any_stage),
        TEST(abandoned_retry_stays_idle_while_other_webhook_sends),
        TEST(only_a_regular_flush_with_deliveries_can_be_detached),
        TEST(notification_has_copies_of_the_group_properties),
        TEST(resolved_alerts_are_listed_only_with_send_resolved),
        TEST(update_marks_the_alerts_that_have_changed),
        TEST(expired_alert_is_sent_with_the_end_of_its_last_renewal),
        TEST(receiver_data_carries_over_until_the_next_incident),
        TEST(receiver_data_of_every_kind_round_trips),
        TEST(muted_resolution_has_the_receiver_data),
        TEST(muted_resolution_does_not_close_a_newer_page_of_a_peer),
        TEST(muted_alerts_of_overlapping_notifications_are_all_resolved),
        TEST(retry_drops_muted_resolution_of_an_alert_that_refires),
        TEST(start_of_flush_is_reported_with_all_its_alerts),
        TEST(success_notice_counts_and_lists_the_alerts),
        TEST(series_of_all_integration_types_start_at_zero),
        TEST(series_count_attempts_and_survive_a_reload),
        TEST(series_with_receiver_names_restart_at_zero_on_reload),
        TEST(flush_marks_inhibited_and_silenced_alerts_as_muted),
        TEST(mute_events_are_recorded_and_notification_lists_them),
        TEST(notification_event_describes_route_and_flush),
        TEST(step_without_budget_does_nothing),
        TEST(step_runs_no_more_deliveries_than_budget),
        TEST(large_group_is_sliced_and_deduplicated_in_any_order),
        TEST(retry_is_charged_per_alert_examined),
        TEST(receivers_are_freed_with_last_reference),
        TEST(freeing_null_does_nothing),
        TEST(reset_frees_effect_strings),
        TEST(freed_flush_leaves_no_attempt_or_timer),
        TEST(log_does_not_call_a_freed_notifier),
        TEST(scratch_memory_does_not_grow_across_flushes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
