/* Tests the alert engine on a small volume. Alertmanager stores no alerts, so no number of them may
 * keep a silence from being saved. */
#include "unit/engine/engine_fixture.h"

enum { VOLUME_BYTES = 4 << 20, ALERT_BYTES = 20000 };

/* Numbers of alerts that take a fifth of the volume, and more than all of it. */
enum { FITTING = 40, STORM = 250 };

static uint64_t volume_bytes;

static bool measure_free(struct str dir, uint64_t *free_bytes)
{
    (void)dir;
    *free_bytes = volume_bytes - min_u64(volume_bytes, memfs_bytes(fixture->disk));
    return true;
}

static void resize_volume(uint64_t bytes)
{
    volume_bytes = bytes;
    fixture->options.measure_free = measure_free;
    memfs_set_faults(fixture->disk, &(struct memfs_faults){ .capacity_bytes = bytes });
}

static void start_on_small_volume(void)
{
    resize_volume(VOLUME_BYTES);
    start_standalone_engine();
}

/* Posts alerts of about 20 kB with the instances "0", "1" and so on, one per request. */
static void post_large_alerts(size_t count, int64_t lifetime_ms)
{
    const struct label text = { STR("text"), text_of_length(ALERT_BYTES) };
    struct alert_spec *specs = alert_specs(count, lifetime_ms);
    for (size_t i = 0; i < count; i++) {
        specs[i].annotations = (struct labels){ &text, 1 };
        const struct api_call *call = submit_alerts(&specs[i], 1);
        run_for_ms(5);
        assert_true(call->request.ok);
    }
}

static bool stores_alerts(void)
{
    return gauge_get(&alert_engine_stats(fixture->engine)->alerts_memory_only) == 0;
}

static bool exists(const char *path)
{
    return fs_exists(memfs_fs(fixture->disk), str_c(path));
}

/* 40 alerts of 20 kB resolve and fire five times, which posts twice the size of the 4 MiB volume.
 * Nothing may be logged, and a restart must restore all of them, up to the last one, "39". */
static void alerts_that_fit_survive_any_number_of_changes(void **state)
{
    (void)state;
    start_on_small_volume();
    for (int round = 0; round < 5; round++) {
        post_large_alerts(FITTING, /*lifetime_ms=*/0);
        post_large_alerts(FITTING, /*lifetime_ms=*/HOUR_MS);
    }
    assert_int_equal(fixture->log.n, 0);

    crash_and_restart();
    assert_int_equal(alerts_count(), FITTING);
    assert_int_equal(alert_state("39"), ALERT_FIRING);
}

/* 5 MB of alerts exceed the 4 MiB volume. The engine keeps them in memory, logs that once, and
 * still saves the silence. A restart must not restore the alerts that were written earlier, because
 * they could be outdated. */
static void storm_stays_in_memory_and_leaves_no_outdated_alerts(void **state)
{
    (void)state;
    start_on_small_volume();
    post_large_alerts(STORM, /*lifetime_ms=*/HOUR_MS);
    create_silence();
    run_for_ms(2 * MINUTE_MS);

    assert_int_equal(alerts_count(), STORM);
    assert_false(effects_contain("snapshot write"));
    assert_int_equal(counter_get(&alert_engine_stats(fixture->engine)->failures), 0);
    assert_true(str_contains(alert_engine_disk_error(fixture->engine), STR("only in memory")));
    assert_string_equal(fixture->log.p,
                        "The volume has no room for the alerts; they are kept only in memory\n");

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(alerts_count(), 0);
    assert_int_equal(silences_count(), 1);
}

/* The storm exceeds the volume, so alerts are kept only in memory. After it has expired, the engine
 * must save the one alert that still fires. */
static void alerts_are_stored_again_after_the_storm(void **state)
{
    (void)state;
    start_on_small_volume();
    post_large_alerts(STORM, /*lifetime_ms=*/MINUTE_MS);
    fire_alert("lasting");
    assert_false(stores_alerts());

    run_for_ms(2 * MINUTE_MS);
    assert_true(stores_alerts());
    assert_string_equal(fixture->log.p,
                        "The volume has no room for the alerts; they are kept only in memory\n"
                        "Alerts are stored on the volume again\n");
    assert_true(memfs_bytes(fixture->disk) < VOLUME_BYTES / 10);

    crash_and_restart();
    assert_int_equal(alert_state("lasting"), ALERT_FIRING);
}

/* The storm exceeds the volume, so it is kept only in memory. Once the volume has grown, the engine
 * must save the alerts without another post. */
static void alerts_are_stored_again_on_an_enlarged_volume(void **state)
{
    (void)state;
    start_on_small_volume();
    post_large_alerts(STORM, /*lifetime_ms=*/HOUR_MS);
    run_for_ms(MINUTE_MS);

    resize_volume(10 * VOLUME_BYTES);
    run_for_ms(MINUTE_MS);

    crash_and_restart();
    assert_int_equal(alerts_count(), STORM);
}

/* The alerts expire after one minute. Most of their disk space must be free a minute later, long
 * before the periodic snapshot at 1000 s. */
static void ended_alerts_free_their_space_before_maintenance(void **state)
{
    (void)state;
    start_on_small_volume();
    post_large_alerts(FITTING, /*lifetime_ms=*/MINUTE_MS);

    run_for_ms(2 * MINUTE_MS);

    assert_true(memfs_bytes(fixture->disk) < FITTING * ALERT_BYTES / 4);
}

/* The engine restarts on a volume that its own files fill completely. It must load the alerts into
 * memory, free their disk space, and save the silence in a snapshot. */
static void volume_that_is_full_at_startup_is_repaired(void **state)
{
    (void)state;
    start_standalone_engine();
    post_large_alerts(STORM, /*lifetime_ms=*/HOUR_MS);
    const struct str id = create_silence();
    crash_engine();
    memfs_put(fixture->disk, STR("data/history"), text_of_length(10000));
    resize_volume(memfs_bytes(fixture->disk));

    start_engine();
    run_for_ms(3000);

    assert_int_equal(alerts_count(), STORM);
    assert_true(str_contains(file_contents("data/silences"), id));
    assert_true(memfs_bytes(fixture->disk) < volume_bytes / 10);
}

/* The shutdown snapshot finds the disk full. Deleting the history file makes enough room for both
 * the silence and the alert. fill_disk() acts like a quota here, because the measurement still
 * finds free space. */
static void full_disk_costs_the_history_before_the_alerts(void **state)
{
    (void)state;
    start_on_small_volume();
    fire_alert("A");
    const struct str id = create_silence();
    memfs_put(fixture->disk, STR("data/history"), text_of_length(10000));
    fill_disk();

    restart_engine(FROM_SNAPSHOT, /*downtime_ms=*/0);

    assert_true(str_contains(file_contents("data/silences"), id));
    assert_false(exists("data/history"));
    assert_int_equal(alerts_count(), 1);
}

/* The shutdown snapshot finds either no free space, or 1000 bytes, which suffice only for the
 * silence. Both times, the engine gives up the stored alerts and saves the silence. */
static void full_disk_costs_the_alerts_before_the_silences(void **state)
{
    (void)state;
    for (uint64_t free_bytes = 0; free_bytes <= 1000; free_bytes += 1000) {
        reset_fixture();
        start_on_small_volume();
        post_large_alerts(FITTING, /*lifetime_ms=*/HOUR_MS);
        const struct str id = create_silence();
        limit_free_disk_bytes(free_bytes);

        restart_engine(FROM_SNAPSHOT, /*downtime_ms=*/0);

        assert_true(str_contains(file_contents("data/silences"), id));
        assert_int_equal(alerts_count(), 0);
    }
}

/* A large journal causes a snapshot, which frees its space. This file takes half of the volume but
 * only resembles a segment, so a snapshot would free nothing. */
static void unknown_file_causes_no_snapshots(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("data/journal.1.copy"), text_of_length(VOLUME_BYTES / 2));
    start_on_small_volume();

    run_for_ms(MINUTE_MS);

    EXPECT_NO_EFFECTS();
}

/* At shutdown, the first disk job must already save the silence. The 5 MB of alerts are written in
 * jobs of less than 1 MiB each, which together form a complete snapshot. */
static void final_snapshot_writes_silences_and_then_small_pieces(void **state)
{
    (void)state;
    start_standalone_engine();
    post_large_alerts(STORM, /*lifetime_ms=*/HOUR_MS);
    const struct str id = create_silence();

    alert_engine_stop(fixture->engine, now());
    while (!alert_engine_is_done(fixture->engine)) {
        stall_disk_for_ms(0);
        assert_true(fixture->jobs[0]->files[ENGINE_FILE_ALERTS].bytes.n < 1 << 20);
        complete_disk_job();
        assert_true(str_contains(file_contents("data/silences"), id));
    }

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(alerts_count(), STORM);
}

/* The shutdown snapshot writes 5 MB of alerts in pieces, and its fifth write fails. No partial file
 * may remain, and the restart restores all alerts from the journal. */
static void failed_piece_loses_no_alerts(void **state)
{
    (void)state;
    start_standalone_engine();
    post_large_alerts(STORM, /*lifetime_ms=*/HOUR_MS);
    memfs_set_faults(fixture->disk, &(struct memfs_faults){ .fail_write_at = 5 });

    restart_engine(FROM_SNAPSHOT, /*downtime_ms=*/0);

    assert_false(exists("data/alerts") || exists("data/alerts.tmp"));
    assert_int_equal(alerts_count(), STORM);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(alerts_that_fit_survive_any_number_of_changes),
        ENGINE_TEST(storm_stays_in_memory_and_leaves_no_outdated_alerts),
        ENGINE_TEST(alerts_are_stored_again_after_the_storm),
        ENGINE_TEST(alerts_are_stored_again_on_an_enlarged_volume),
        ENGINE_TEST(ended_alerts_free_their_space_before_maintenance),
        ENGINE_TEST(volume_that_is_full_at_startup_is_repaired),
        ENGINE_TEST(full_disk_costs_the_history_before_the_alerts),
        ENGINE_TEST(full_disk_costs_the_alerts_before_the_silences),
        ENGINE_TEST(unknown_file_causes_no_snapshots),
        ENGINE_TEST(final_snapshot_writes_silences_and_then_small_pieces),
        ENGINE_TEST(failed_piece_loses_no_alerts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
