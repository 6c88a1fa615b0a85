/* Tests two engines on one directory, as in a rolling update, and a disk that returns with other
 * content. No silence may be lost, and the successor must send nothing that a new Alertmanager in
 * its place would not send, unless its predecessor still owed that notification. */
#include "unit/engine/engine_fixture.h"

/* The engine that the fixture is not operating. It does not run meanwhile. */
static struct alert_engine *other_engine;

static void switch_engines(void)
{
    run_for_ms(2);
    struct alert_engine *current = fixture->engine;
    fixture->engine = other_engine;
    other_engine = current;
    clear_effects();
}

static void start_predecessor(void)
{
    other_engine = NULL;
    fixture->options.dispatch.peer_timeout_ms = 0;
    start_standalone_engine();
    configure_route();
}

static void start_successor(void)
{
    switch_engines();
    rng_seed(&fixture->options.rng, 99);
    start_engine();
    configure_route();
}

/* Stops or kills the engine that the fixture is operating, and continues with the other. */
static void end_engine(enum restore_source leaves)
{
    if (leaves == FROM_SNAPSHOT)
        alert_engine_stop(fixture->engine, now());
    switch_engines();
    assert_true(leaves == FROM_JOURNAL || alert_engine_is_done(other_engine));
    alert_engine_free(other_engine);
}

static bool report_no_space(struct str dir, uint64_t *free_bytes)
{
    (void)dir;
    *free_bytes = 0;
    return true;
}

/* The owner of these files would repair, copy or delete each of them. */
static void engine_without_the_lock_reads_but_changes_nothing(void **state)
{
    (void)state;
    start_predecessor();
    create_silence();
    memfs_put(fixture->disk, STR("data/journal.7"), STR("torn"));
    memfs_put(fixture->disk, STR("data/nflog"), STR("damaged"));
    memfs_put(fixture->disk, STR("data/alerts"), STR("tocsin-alerts\n\x09 newer"));
    memfs_put(fixture->disk, STR("data/alerts.tmp"), STR("unfinished"));
    memfs_put(fixture->disk, STR("data/history"), STR("exceeds the budget"));
    fixture->options.measure_free = report_no_space;
    fixture->options.reserve_bytes = 1000;
    fixture->options.maintenance_ms = 5000;
    memfs_fs(fixture->disk)->map = NULL; /* The owner could truncate a mapped file. */
    const uint64_t operations = memfs_ops(fixture->disk);

    start_successor();
    assert_int_equal(silences_count(), 1);
    assert_true(request_new_silence()->request.is_unsaved);
    fire_alert("A");
    run_for_ms(MINUTE_MS);
    assert_int_equal(alert_engine_directory_epoch(fixture->engine), 0);
    end_engine(FROM_SNAPSHOT);

    assert_int_equal(memfs_ops(fixture->disk), operations);
}

static void lock_raises_the_alert_after_five_minutes(void **state)
{
    (void)state;
    start_predecessor();
    start_successor();

    run_for_ms(5 * MINUTE_MS - 1);
    assert_false(disk_alert_is_due());
    run_for_ms(1);
    assert_true(disk_alert_is_due());
    assert_int_equal(counter_get(&alert_engine_stats(fixture->engine)->failures), 0);

    alert_engine_free(other_engine);
    run_for_ms(2000);
    assert_false(disk_alert_is_due());
}

static void takeover_keeps_the_changes_of_both_engines(void **state)
{
    (void)state;
    enum { MANY = 1200 }; /* More than two slices of the merge. */
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_predecessor();
        const struct str first = create_silence(), second = create_silence();
        start_successor();
        request_silence_expiry(first);
        create_silence();
        switch_engines();
        request_silence_expiry(second);
        receive_from_peer(SILENCES_KEY, encode_silences(MANY));
        receive_from_peer(NFLOG_KEY, encode_nflog_entries(MANY));
        run_for_ms(10);

        end_engine(source);
        run_for_ms(2000);

        lose_unsynced_data();
        crash_and_restart();
        assert_int_equal(silences_count(), 3 + MANY);
        assert_int_equal(nflog_entries_count(), MANY);
        assert_int_equal(silence_state(first), SILENCE_EXPIRED);
        assert_int_equal(silence_state(second), SILENCE_EXPIRED);
    }
}

static void shutdown_takes_a_lock_that_was_just_released(void **state)
{
    (void)state;
    start_predecessor();
    start_successor();
    create_silence();
    alert_engine_free(other_engine);

    restart_engine(FROM_SNAPSHOT, /*downtime_ms=*/0);

    assert_int_equal(silences_count(), 1);
}

/* Two alerts wait for their first notification when the successor starts. A third arrives later,
 * and its sender never reaches the successor. */
static void successor_repeats_no_notification_of_its_predecessor(void **state)
{
    (void)state;
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_predecessor();
        fire_alert("notified");
        run_for_ms(10);
        fire_alert("resolved");
        start_successor();
        assert_int_equal(alerts_count(), 0);
        switch_engines();
        resolve_alert("resolved");
        post_alert("expires", 3 * MINUTE_MS);
        run_for_ms(MINUTE_MS);
        assert_int_equal(alert_state("notified"), ALERT_FIRING);

        end_engine(source);
        run_for_ms(15 * MINUTE_MS);

        assert_false(effects_contain("notify"));
        assert_int_equal(alert_state("notified"), ALERT_FIRING);
        assert_int_equal(alert_state("resolved"), ALERT_RESOLVED);
    }
}

static void successor_sends_the_page_that_its_predecessor_owed(void **state)
{
    (void)state;
    start_predecessor();
    fire_alert("A");
    start_successor();

    alert_engine_free(other_engine);
    run_for_ms(GROUP_WAIT_MS + 5000);

    assert_true(effects_contain("notify 1 alert"));
}

/* The resolution arrives before or during the overlap, and the predecessor ends before or after
 * its next flush. The receiver needs one resolution, and a page when the alert fires again. */
static void takeover_resolves_once_and_pages_for_a_recurrence(void **state)
{
    (void)state;
    static const struct {
        enum restore_source source;
        bool ends_in_overlap, is_flushed;
    } cases[] = {
        { .source = FROM_JOURNAL },
        { .source = FROM_SNAPSHOT },
        { .source = FROM_JOURNAL, .ends_in_overlap = true },
        { .source = FROM_SNAPSHOT, .is_flushed = true },
        { .source = FROM_JOURNAL, .ends_in_overlap = true, .is_flushed = true },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        start_predecessor();
        fire_alert("A");
        run_for_ms(GROUP_WAIT_MS + GROUP_INTERVAL_MS - 10000);
        if (!cases[i].ends_in_overlap)
            resolve_alert("A");
        start_successor();
        switch_engines();
        if (cases[i].ends_in_overlap)
            resolve_alert("A");
        run_for_ms(cases[i].is_flushed ? 20000 : 2000);
        assert_int_equal(effects_contain("notify"), cases[i].is_flushed);

        end_engine(cases[i].source);
        run_for_ms(GROUP_INTERVAL_MS);
        assert_int_equal(effects_contain("notify"), !cases[i].is_flushed);

        clear_effects();
        fire_alert("A");
        run_for_ms(GROUP_WAIT_MS + 5000);
        assert_true(effects_contain("notify 1 alert"));
    }
}

static void stored_resolution_does_not_end_a_later_firing(void **state)
{
    (void)state;
    start_predecessor();
    fire_alert("A");
    run_for_ms(1000);
    resolve_alert("A");
    start_successor();
    fire_alert("A");

    alert_engine_free(other_engine);
    run_for_ms(GROUP_WAIT_MS + 5000);

    assert_int_equal(alert_state("A"), ALERT_FIRING);
    assert_true(effects_contain("notify 1 alert"));
}

static void resolution_at_the_successor_ends_the_stored_alert(void **state)
{
    (void)state;
    start_predecessor();
    fire_alert("A");
    start_successor();
    resolve_alert("A");

    alert_engine_free(other_engine);
    run_for_ms(MINUTE_MS);

    assert_false(effects_contain("notify"));
}

/* An acknowledgement names the start of the incident. This sender gives a new one in each post. */
static void takeover_restores_the_start_of_an_incident(void **state)
{
    (void)state;
    start_predecessor();
    fire_alert("A");
    const wall_ms began_at = find_alert("A")->began_at;
    run_for_ms(MINUTE_MS);
    start_successor();
    struct alert_spec *again = alert_spec("A", HOUR_MS);
    again->starts_at = now().wall;
    submit_alerts(again, 1);

    alert_engine_free(other_engine);
    run_for_ms(2000);

    assert_int_equal(find_alert("A")->began_at, began_at);
}

static void alerts_of_a_long_suspended_predecessor_are_not_merged(void **state)
{
    (void)state;
    start_predecessor();
    fire_alert("A");
    start_successor();
    run_for_ms(10 * MINUTE_MS);

    alert_engine_free(other_engine);
    run_for_ms(2000);

    assert_int_equal(alerts_count(), 0);
}

static void oversized_alerts_do_not_prevent_the_takeover(void **state)
{
    (void)state;
    start_predecessor();
    fire_alerts(2000);
    fixture->options.alerts.bytes_max = 400000;
    start_successor();
    switch_engines();
    create_silence();

    end_engine(FROM_JOURNAL);
    run_for_ms(2000);

    assert_int_equal(alerts_count(), 0);
    assert_int_equal(silences_count(), 1);
}

static void takeover_preserves_damaged_and_newer_files(void **state)
{
    (void)state;
    const struct str newer = STR("tocsin-alerts\n\x09 newer");
    const struct str parts[] = { encode_silences(2), STR("damaged") };
    const struct str damaged = arena_concat(&fixture->arena, parts, ARRAY_LEN(parts));
    start_predecessor();
    start_successor();
    memfs_put(fixture->disk, STR("data/alerts"), newer);
    memfs_put(fixture->disk, STR("data/silences"), damaged);

    alert_engine_free(other_engine);
    run_for_ms(2000);

    assert_int_equal(silences_count(), 2);
    assert_true(str_eq(file_contents("data/alerts.newer"), newer));
    assert_true(str_eq(file_contents("data/silences.damaged"), damaged));
}

static void returning_disk_is_merged_before_it_is_overwritten(void **state)
{
    (void)state;
    start_engine();
    memfs_set_faults(fixture->disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    create_silence();
    run_for_ms(5000);

    memfs_put(fixture->disk, STR("data/silences"), encode_silences(2));
    repair_disk();
    run_for_ms(2000);

    crash_and_restart();
    assert_int_equal(silences_count(), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(engine_without_the_lock_reads_but_changes_nothing),
        ENGINE_TEST(lock_raises_the_alert_after_five_minutes),
        ENGINE_TEST(takeover_keeps_the_changes_of_both_engines),
        ENGINE_TEST(shutdown_takes_a_lock_that_was_just_released),
        ENGINE_TEST(successor_repeats_no_notification_of_its_predecessor),
        ENGINE_TEST(successor_sends_the_page_that_its_predecessor_owed),
        ENGINE_TEST(takeover_resolves_once_and_pages_for_a_recurrence),
        ENGINE_TEST(stored_resolution_does_not_end_a_later_firing),
        ENGINE_TEST(resolution_at_the_successor_ends_the_stored_alert),
        ENGINE_TEST(takeover_restores_the_start_of_an_incident),
        ENGINE_TEST(alerts_of_a_long_suspended_predecessor_are_not_merged),
        ENGINE_TEST(oversized_alerts_do_not_prevent_the_takeover),
        ENGINE_TEST(takeover_preserves_damaged_and_newer_files),
        ENGINE_TEST(returning_disk_is_merged_before_it_is_overwritten),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
