/* Tests that silence requests are applied at once, and confirmed after the sync. */
#include "unit/engine/engine_fixture.h"

static void expect_last_broadcast_has_silence(struct str id)
{
    struct buf record = { 0 };
    silence_record_append(&record, silence_store_get(alert_engine_silences(fixture->engine), id));
    assert_true(str_eq(buf_view(&fixture->last_broadcast), buf_view(&record)));
    buf_deinit(&record);
}

/* Changes the matcher of a silence, which expires it and creates a new one. */
static struct api_call *request_silence_replacement(struct str id)
{
    struct api_call *call = silence_request(id);
    call->matcher.value = STR("other");
    return submit_request(call);
}

static void silence_is_confirmed_only_after_it_is_synced(void **state)
{
    (void)state;
    start_engine();

    const struct api_call *call = request_new_silence();
    EXPECT_EFFECTS("at 0 ms: silence created\n"
                   "at 0 ms: broadcast silences\n"
                   "at 0 ms: journal write and sync: silence\n");
    assert_int_equal(silences_count(), 1);

    complete_disk_job();
    EXPECT_EFFECTS("at 0 ms: request succeeds\n");
    expect_last_broadcast_has_silence(returned_id(call));
    assert_true(next_step_ms() > 0); /* The dispatcher has already processed it. */
}

/* Changing a silence's matchers expires it and creates a new one. Both changes share one journal
 * record, so that a crash cannot separate them. */
static void replacement_is_one_journal_record_and_two_broadcasts(void **state)
{
    (void)state;
    start_engine();
    const struct str old_id = create_silence();
    run_for_ms(10);

    const struct api_call *call = request_silence_replacement(old_id);
    run_for_ms(10);
    EXPECT_EFFECTS("at 10 ms: silence expired\n"
                   "at 10 ms: broadcast silences\n"
                   "at 10 ms: silence created\n"
                   "at 10 ms: broadcast silences\n"
                   "at 10 ms: journal write and sync: silence\n"
                   "at 10 ms: request succeeds\n");
    expect_last_broadcast_has_silence(returned_id(call));

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(silence_state(old_id), SILENCE_EXPIRED);
    assert_int_equal(silence_state(returned_id(call)), SILENCE_ACTIVE);
}

/* The second expiry changes nothing, but its client must be able to rely on the response too. */
static void repeated_expiry_is_not_confirmed_before_the_first(void **state)
{
    (void)state;
    start_engine();
    const struct str id = create_silence();
    run_for_ms(10);

    request_silence_expiry(id);
    stall_disk_for_ms(10);
    request_silence_expiry(id);
    EXPECT_EFFECTS("at 10 ms: silence expired\n"
                   "at 10 ms: broadcast silences\n"
                   "at 10 ms: journal write and sync: silence\n");

    finish_pending_work();
    EXPECT_EFFECTS("at 20 ms: request succeeds\n"
                   "at 20 ms: journal write and sync: silence\n"
                   "at 20 ms: request succeeds\n");
}

static void expiry_of_unknown_silence_fails_without_a_write(void **state)
{
    (void)state;
    start_engine();

    const struct api_call *call = request_silence_expiry(STR("unknown"));

    assert_int_equal(call->err.code, ERR_NOT_FOUND);
    EXPECT_EFFECTS("at 0 ms: request fails: silence not found\n");
}

static void invalid_silence_fails_without_a_write(void **state)
{
    (void)state;
    start_engine();
    struct api_call *call = silence_request(NEW_SILENCE);
    call->spec.starts_at = wire_time_add_ms(call->spec.ends_at, HOUR_MS);

    submit_request(call);

    assert_int_equal(call->err.code, ERR_INVALID);
    EXPECT_EFFECTS(
        "at 0 ms: request fails: invalid silence: end time must not be before start time\n");
}

/* The update finds the silence expired, and creates a new one as Alertmanager does. */
static void unconfirmed_changes_of_one_silence_apply_in_order(void **state)
{
    (void)state;
    start_engine();
    const struct str id = create_silence();
    run_for_ms(1);

    request_silence_expiry(id);
    stall_disk_for_ms(1);
    const struct api_call *update = request_silence_update(id);
    run_for_ms(10);

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(silence_state(id), SILENCE_EXPIRED);
    assert_int_equal(silence_state(returned_id(update)), SILENCE_ACTIVE);
}

static void unconfirmed_silence_counts_towards_the_limit(void **state)
{
    (void)state;
    fixture->options.silences.silences_max = 1;
    start_engine();
    request_new_silence();

    assert_int_equal(request_new_silence()->err.code, ERR_LIMIT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(silence_is_confirmed_only_after_it_is_synced),
        ENGINE_TEST(replacement_is_one_journal_record_and_two_broadcasts),
        ENGINE_TEST(repeated_expiry_is_not_confirmed_before_the_first),
        ENGINE_TEST(expiry_of_unknown_silence_fails_without_a_write),
        ENGINE_TEST(invalid_silence_fails_without_a_write),
        ENGINE_TEST(unconfirmed_changes_of_one_silence_apply_in_order),
        ENGINE_TEST(unconfirmed_silence_counts_towards_the_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
