/* Tests a TSDB whose clock is set back or forward. The expected values are the samples that were
 * written: those with a correct time stay, and those from the future block nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/memfs.h"
#include "tsdb/db_int.h"
#include "tsdb/tools.h"

#define START  INT64_C(1700006400000) /* A multiple of the block duration. */
#define SECOND INT64_C(1000)
#define MINUTE (60 * SECOND)
#define HOUR   (60 * MINUTE)
#define DAY    (24 * HOUR)

/* Samples have one of these values, by the clock that dated them. */
enum { RIGHT = 1, WRONG = 2 };

static struct {
    struct memfs *fs;
    struct tsdb_options options;
    struct tsdb *db;
    int64_t time, error; /* The true time, and how far the clock is ahead of it. */
    size_t written;      /* The samples with the value RIGHT. */
} f;

static wall_ms now(void)
{
    return f.time + f.error;
}

static void open_tsdb(void)
{
    struct err err = { 0 };
    assert_true(tsdb_open(&f.options, now(), &f.db, &err));
    assert_false(tsdb_follow_clock(f.db, now(), 0));
}

static void restart(void)
{
    tsdb_close(f.db);
    f.time += SECOND;
    open_tsdb();
}

static void begin(struct tsdb_options options)
{
    f.fs = memfs_new();
    f.options = options;
    f.options.fs = memfs_fs(f.fs);
    f.options.dir = STR("d");
    f.options.retention_ms = 15 * DAY;
    f.time = START;
    f.error = 0;
    f.written = 0;
    open_tsdb();
}

static void end(void)
{
    tsdb_close(f.db);
    memfs_free(f.fs);
}

static enum append_status append(const char *name, int64_t t, double value)
{
    struct appender *appender;
    struct err err = { 0 };
    const struct label label = { STR("__name__"), str_c(name) };
    series_ref ref = 0;
    assert_true(storage_appender(tsdb_storage(f.db), NULL, &appender, &err));
    const enum append_status status =
        append_sample(appender, &ref, &(struct labels){ &label, 1 }, t, value);
    assert_true(append_commit(appender, &err));
    return status;
}

/* Runs like a server that stores one sample each minute. All of them must be accepted. */
static void run_for(int64_t duration)
{
    for (const int64_t until = f.time + duration; f.time < until;) {
        const int value = f.error ? WRONG : RIGHT;
        f.time += MINUTE;
        assert_false(tsdb_follow_clock(f.db, now(), MINUTE));
        assert_int_equal(append("m", now() + value, value), APPEND_OK);
        f.written += f.error == 0;
        tsdb_maintain(f.db, now(), NULL);
    }
}

static size_t count_in(struct querier *querier, double value)
{
    struct matcher name = { .op = MATCH_EQ, .name = STR("__name__"), .value = STR("m") };
    struct series_set *set;
    struct series *series;
    struct err err = { 0 };
    size_t found = 0;
    assert_true(querier_select(querier, &(struct matchers){ &name, 1 }, NULL, &set, &err));
    while (series_set_next(set, &series, &err) && series) {
        struct columns columns = { 0 };
        assert_true(series_read(series, 0, INT64_MAX, &columns, &err));
        for (size_t i = 0; i < columns.n; i++)
            found += columns.v[i] == value;
        columns_deinit(&columns);
    }
    return found;
}

static size_t count(double value)
{
    struct arena arena;
    struct querier *querier;
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(storage_querier(tsdb_storage(f.db), &arena, 0, INT64_MAX, &querier, &err));
    const size_t found = count_in(querier, value);
    querier_close(querier);
    arena_deinit(&arena);
    return found;
}

/* Changes the clock, either while the TSDB runs or while it is closed. */
static void set_error(int64_t error, bool restarts)
{
    f.error = error;
    if (restarts)
        restart();
}

static void assert_no_blocks_overlap(void)
{
    for (size_t i = 1; i < f.db->blocks_count; i++)
        assert_true(f.db->blocks[i - 1]->meta.maxt <= f.db->blocks[i]->meta.mint);
}

/* The bits of a variant select the restarts, the snapshot and the out-of-order window. */
static void clock_that_was_ahead_costs_no_correct_sample(void **state)
{
    (void)state;
    const int64_t errors[] = { 8 * MINUTE, 2 * HOUR, 30 * DAY };
    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        for (unsigned variant = 0; variant < 16; variant++) {
            begin((struct tsdb_options){ .snapshot_on_shutdown = variant & 4,
                                         .out_of_order_ms = variant & 8 ? 5 * MINUTE : 0 });
            run_for(3 * HOUR + 10 * MINUTE);
            set_error(errors[i], variant & 1);
            run_for(MINUTE);
            if (variant & 8)
                assert_int_equal(append("m", now() - SECOND, WRONG), APPEND_OK);
            run_for(MINUTE);
            set_error(0, variant & 2);
            run_for(2 * MINUTE);
            assert_int_equal(count(RIGHT), f.written);

            restart();
            run_for(3 * HOUR);
            restart();
            assert_int_equal(count(RIGHT), f.written);
            assert_int_equal(count(WRONG), 0);
            assert_no_blocks_overlap();
            end();
        }
    }
}

/* The blocks of the first two hours are in the past by then, and the later ones are not. */
static void blocks_from_the_future_are_set_aside(void **state)
{
    (void)state;
    begin((struct tsdb_options){ 0 });
    f.error = 7 * HOUR + 30 * MINUTE;
    run_for(10 * HOUR);
    set_error(0, /*restarts=*/false);
    run_for(8 * HOUR);
    restart();
    assert_int_equal(count(RIGHT), f.written);
    assert_int_equal(count(WRONG), 150);
    end();
}

/* A jump ahead makes the head write the block of the current range early, and that may have been
 * uploaded. */
static void block_of_a_continued_range_supersedes_the_early_one(void **state)
{
    (void)state;
    begin((struct tsdb_options){ 0 });
    run_for(HOUR);
    f.error = DAY;
    run_for(MINUTE);
    assert_int_equal(f.db->blocks_count, 1);
    const struct ulid early = f.db->blocks[0]->meta.ulid;

    f.error = 0;
    run_for(4 * HOUR);
    const struct block_meta *meta = &f.db->blocks[0]->meta;
    assert_true(meta->level == 1 && meta->maxt == START + 2 * HOUR && meta->sources_count == 2);
    assert_true(ulid_eq(&meta->sources[0], &early) || ulid_eq(&meta->sources[1], &early));
    assert_true(ulid_time(&meta->ulid) <= now());
    end();
}

static void samples_return_after_a_clock_that_was_behind(void **state)
{
    (void)state;
    const int64_t errors[] = { -90 * MINUTE, -4 * HOUR, DAY - START };
    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        for (unsigned variant = 0; variant < 4; variant++) {
            begin((struct tsdb_options){ .snapshot_on_shutdown = true });
            run_for(6 * HOUR);
            set_error(errors[i], variant & 1);
            run_for(MINUTE);
            assert_true(count(RIGHT) < f.written);
            set_error(0, variant & 2);
            run_for(4 * HOUR);
            restart();

            /* The samples of the minute that the wrong clock passed through stay aside. */
            assert_in_range(count(RIGHT), f.written - 1, f.written);
            end();
        }
    }
}

/* Each wrong clock runs for a minute, and the samples of that minute may stay aside. */
static void samples_return_after_a_clock_that_is_corrected_in_steps(void **state)
{
    (void)state;
    const int64_t errors[] = { -DAY, -50 * MINUTE, -5 * MINUTE, 2 * HOUR };
    constexpr size_t ERRORS = ARRAY_LEN(errors);
    for (size_t steps = 0; steps < ERRORS * ERRORS * ERRORS; steps++) {
        const bool restarts = steps % 3 != 0;
        begin((struct tsdb_options){ .snapshot_on_shutdown = steps % 3 == 2 });
        run_for(3 * HOUR + 20 * MINUTE);
        for (size_t i = 0, rest = steps; i < 3; i++, rest /= ERRORS) {
            set_error(errors[rest % ERRORS], restarts);
            run_for(MINUTE);
        }
        set_error(0, restarts);
        run_for(MINUTE);
        assert_in_range(count(RIGHT), f.written - 3, f.written);

        run_for(2 * HOUR);
        restart();
        assert_in_range(count(RIGHT), f.written - 3, f.written);
        end();
    }
}

/* The block of the first import ends in the head. That of the second would expire all others. */
static void import_costs_no_sample_of_the_server(void **state)
{
    (void)state;
    const int64_t offsets[] = { -MINUTE, 30 * DAY };
    for (size_t i = 0; i < ARRAY_LEN(offsets); i++) {
        struct arena arena;
        struct rng rng;
        struct err err = { 0 };
        struct appender *appender;
        struct tsdb_block_info info;
        const struct label label = { STR("__name__"), STR("m") };
        arena_init(&arena, ARENA_NO_LIMIT);
        rng_seed(&rng, 1);
        begin((struct tsdb_options){ 0 });
        run_for(4 * HOUR + 30 * MINUTE);

        struct tsdb_builder *builder =
            tsdb_builder_new(f.options.fs, f.options.dir, 2 * HOUR, now(), &rng, &err);
        assert_true(tsdb_builder_appender(builder, &appender, &err));
        assert_int_equal(append_sample(appender, &(series_ref){ 0 }, &(struct labels){ &label, 1 },
                                       now() + offsets[i], WRONG),
                         APPEND_OK);
        assert_true(append_commit(appender, &err));
        assert_true(tsdb_builder_finish(builder, &arena, &info, &err));

        for (int round = 0; round < 3; round++) {
            restart();
            run_for(2 * HOUR);
            assert_int_equal(count(RIGHT), f.written);
            assert_int_equal(count(WRONG), 1);
        }
        end();
        arena_deinit(&arena);
    }
}

static void sample_of_a_fast_sender_causes_no_rewind(void **state)
{
    (void)state;
    begin((struct tsdb_options){ 0 });
    run_for(MINUTE);
    f.time += 5 * MINUTE;
    assert_int_equal(append("m", now() + 10 * MINUTE, WRONG), APPEND_OK);
    assert_false(tsdb_follow_clock(f.db, now(), 5 * MINUTE));
    restart();
    assert_int_equal(count(WRONG), 1);
    end();
}

static void out_of_order_block_from_the_future_expires_nothing(void **state)
{
    (void)state;
    begin((struct tsdb_options){ .out_of_order_ms = HOUR });
    run_for(4 * HOUR);
    f.error = 30 * DAY;
    assert_int_equal(append("m", now(), WRONG), APPEND_OK);
    assert_int_equal(append("m", now() - SECOND, WRONG), APPEND_OK);
    run_for(59 * MINUTE);
    assert_int_equal(count(RIGHT), f.written);
    end();
}

static void rewind_waits_for_appenders_and_briefly_for_queries(void **state)
{
    (void)state;
    struct arena arena;
    struct querier *querier;
    struct appender *appender, *rejected;
    struct err err = { 0 };
    begin((struct tsdb_options){ 0 });
    run_for(5 * MINUTE);
    f.error = HOUR;
    run_for(MINUTE);
    f.error = 0;

    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(storage_querier(tsdb_storage(f.db), &arena, 0, INT64_MAX, &querier, &err));
    assert_true(storage_appender(tsdb_storage(f.db), NULL, &appender, &err));
    assert_true(tsdb_follow_clock(f.db, now(), 0));
    assert_true(tsdb_follow_clock(f.db, now(), 20 * SECOND));
    assert_false(storage_appender(tsdb_storage(f.db), NULL, &rejected, &err));
    assert_int_equal(err.code, ERR_UNAVAILABLE);

    append_rollback(appender);
    assert_true(tsdb_follow_clock(f.db, now(), 0));
    assert_int_equal(count_in(querier, RIGHT), 5);
    assert_false(tsdb_follow_clock(f.db, now(), 10 * SECOND));
    querier_close(querier);
    arena_deinit(&arena);
    run_for(MINUTE);
    assert_int_equal(count(RIGHT), 6);
    end();
}

static void rewind_on_a_full_disk_is_reported_and_retried(void **state)
{
    (void)state;
    begin((struct tsdb_options){ 0 });
    run_for(5 * MINUTE);
    f.error = 8 * MINUTE;
    run_for(MINUTE);
    f.error = 0;

    memfs_set_faults(f.fs, &(struct memfs_faults){ .capacity_bytes = memfs_bytes(f.fs) });
    assert_false(tsdb_follow_clock(f.db, now(), 0));
    assert_true(tsdb_get_health(f.db).is_ahead_of_clock);
    assert_int_equal(count(RIGHT), 5);

    memfs_set_faults(f.fs, NULL);
    run_for(MINUTE);
    assert_false(tsdb_get_health(f.db).is_ahead_of_clock);
    assert_int_equal(count(RIGHT), 6);
    end();
}

static void rewind_survives_a_power_failure_at_every_step(void **state)
{
    (void)state;
    for (uint64_t step = 1, steps = UINT64_MAX; step <= steps; step++) {
        begin((struct tsdb_options){ 0 });
        run_for(5 * MINUTE);
        f.error = DAY;
        run_for(2 * MINUTE);
        f.error = 0;
        memfs_write_back(f.fs);

        const uint64_t before = memfs_ops(f.fs);
        memfs_set_faults(f.fs, &(struct memfs_faults){ .stop_after_ops = step });
        tsdb_follow_clock(f.db, now(), 0);
        if (memfs_ops(f.fs) - before < step)
            steps = step;
        tsdb_close(f.db);
        memfs_crash(f.fs, NULL);

        open_tsdb();
        run_for(MINUTE);
        assert_int_equal(count(RIGHT), f.written);
        assert_int_equal(count(WRONG), 0);
        end();
    }
}

static void checkpoints_drop_the_samples_that_were_set_aside(void **state)
{
    (void)state;
    for (int is_agent = 0; is_agent < 2; is_agent++) {
        begin((struct tsdb_options){ .agent_mode = is_agent });
        run_for(MINUTE);
        f.error = 365 * DAY;
        run_for(MINUTE);
        f.error = 0;
        run_for(MINUTE);
        restart();
        run_for(12 * HOUR);

        /* The records of a series that the WAL no longer has would count as unknown. */
        restart();
        assert_int_equal(counter_get(&f.db->head.stats.unknown_refs), 0);
        for (size_t i = 0; i < f.db->head.checkpoint_times.n; i++)
            assert_true(f.db->head.checkpoint_times.v[i].bounds.maxt <= now() + 1);
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(clock_that_was_ahead_costs_no_correct_sample),
        cmocka_unit_test(blocks_from_the_future_are_set_aside),
        cmocka_unit_test(block_of_a_continued_range_supersedes_the_early_one),
        cmocka_unit_test(samples_return_after_a_clock_that_was_behind),
        cmocka_unit_test(samples_return_after_a_clock_that_is_corrected_in_steps),
        cmocka_unit_test(import_costs_no_sample_of_the_server),
        cmocka_unit_test(sample_of_a_fast_sender_causes_no_rewind),
        cmocka_unit_test(out_of_order_block_from_the_future_expires_nothing),
        cmocka_unit_test(rewind_waits_for_appenders_and_briefly_for_queries),
        cmocka_unit_test(rewind_on_a_full_disk_is_reported_and_retried),
        cmocka_unit_test(rewind_survives_a_power_failure_at_every_step),
        cmocka_unit_test(checkpoints_drop_the_samples_that_were_set_aside),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
