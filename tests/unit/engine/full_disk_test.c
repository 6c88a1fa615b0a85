/* Tests the journal's reserve through the alert engine, which keeps silences in it on a full
 * disk. */
#include "unit/engine/engine_fixture.h"

/* The reserve is a file that is allocated at startup, so it can still be written on a full disk. */
enum { RESERVE_BYTES = 1000 };

static void start_engine_and_fill_disk(void)
{
    fixture->options.reserve_bytes = RESERVE_BYTES;
    fixture->options.maintenance_ms = 500;
    start_engine();
    fill_disk();
}

/* Creates silences until one gets a warning, and returns the number that were saved. */
static size_t fill_reserve(void)
{
    for (size_t accepted = 0;; accepted++) {
        struct api_call *call = request_new_silence();
        finish_pending_work();
        assert_true(accepted < RESERVE_BYTES);
        assert_true(call->request.ok);
        if (call->request.is_unsaved)
            return accepted;
    }
}

static void power_failure_on_full_disk(void)
{
    crash_engine();
    lose_unsynced_data();
    fill_disk();

    start_engine();
}

/* On a full disk, new silences and expiries go to a preallocated reserve file. Each power failure
 * restarts the engine with the disk still full. */
static void silences_survive_restarts_on_a_full_disk(void **state)
{
    (void)state;
    start_engine_and_fill_disk();
    fire_alert("a");
    struct str first = create_silence();
    run_for_ms(3000); /* Snapshots and test writes fail meanwhile. */

    power_failure_on_full_disk();
    assert_int_equal(silences_count(), 1);

    create_silence();
    struct api_call *expire = request_silence_expiry(first);
    run_for_ms(1);
    assert_true(expire->request.ok);

    power_failure_on_full_disk();
    assert_int_equal(silences_count(), 2);
    assert_int_equal(silence_state(first), SILENCE_EXPIRED);
}

/* On a full disk, silences go to a preallocated reserve file until that is full too. A snapshot on
 * the repaired disk empties the reserve, so it accepts as many again. Both sets must survive a
 * power failure. */
static void exhausted_reserve_warns_until_a_snapshot_empties_it(void **state)
{
    (void)state;
    start_engine_and_fill_disk();
    const size_t capacity = fill_reserve();
    assert_true(capacity > 1);

    repair_disk();
    run_for_ms(3000);
    fill_disk();
    assert_int_equal(fill_reserve(), capacity);

    power_failure_on_full_disk();
    assert_int_equal(silences_count(), 2 * capacity + 1); /* The snapshot saved one more. */
}

static void peer_silence_is_written_to_the_reserve_once(void **state)
{
    (void)state;
    start_engine_and_fill_disk();

    receive_from_peer(SILENCES_KEY, encode_silences(1));
    run_for_ms(30000); /* The journal write is retried every second. */
    power_failure_on_full_disk();

    assert_int_equal(silences_count(), 1);
    assert_true(fill_reserve() > 1); /* The retries have not used up the reserve. */
}

static void full_disk_with_a_reserve_is_logged_as_such(void **state)
{
    (void)state;
    start_engine_and_fill_disk();

    create_silence();

    assert_string_equal(fixture->log.p,
                        "Disk is full; alerts are kept in memory, silences use reserved space\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(silences_survive_restarts_on_a_full_disk),
        ENGINE_TEST(exhausted_reserve_warns_until_a_snapshot_empties_it),
        ENGINE_TEST(peer_silence_is_written_to_the_reserve_once),
        ENGINE_TEST(full_disk_with_a_reserve_is_logged_as_such),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
