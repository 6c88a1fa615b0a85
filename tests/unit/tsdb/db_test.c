/* tsdb/db: which blocks go, which stop the start, and what is said and counted of them. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "block/file.h"
#include "block/meta.h"
#include "lib/memfs.h"
#include "tsdb/db_int.h"

#define NOW      INT64_C(1700006400000)
#define MINUTE   INT64_C(60000)
#define RANGE_MS (20 * MINUTE)

struct world {
    struct memfs *fs;
    struct tsdb_options o;
    struct tsdb *db;
};

static void write_at(struct world *w, int64_t t)
{
    struct label name = { STR("__name__"), STR("m") };
    struct appender *a;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(tsdb_storage(w->db), NULL, &a, &err));
    assert_int_equal(append_sample(a, &ref, &(struct labels){ &name, 1 }, t, 1), APPEND_OK);
    assert_true(append_commit(a, &err));
}

/* Two hours of samples, of which five blocks are made and merged up to that length. */
static struct world begin(int64_t block_max_ms)
{
    struct world w = { .fs = memfs_new() };
    struct err err = { 0 };
    w.o = (struct tsdb_options){ .fs = memfs_fs(w.fs), .dir = STR("d"), .block_ms = RANGE_MS, .block_max_ms = block_max_ms, .seed = 7 };
    assert_true(tsdb_open(&w.o, NOW, &w.db, &err));
    for (int64_t t = NOW; t < NOW + 120 * MINUTE; t += MINUTE)
        write_at(&w, t);
    tsdb_maintain(w.db, NOW, NULL);
    return w;
}

static void a_corrupted_block_is_named_with_its_own_damage(void **state)
{
    struct world w = begin(3 * RANGE_MS);
    struct buf meta = { 0 };
    struct err err = { 0 };
    (void)state;
    const struct block_meta *merged = &w.db->blocks[0]->meta;
    assert_true(merged->parents_count > 0);
    const struct ulid replaced = merged->parents[0].ulid;
    assert_true(memfs_get(w.fs, PATH("d/%s/meta.json", merged->ulid.text), &meta));
    tsdb_close(w.db);

    /* The damage of one that was merged into another is forgiven. */
    memfs_put(w.fs, PATH("d/%s/meta.json", replaced.text), buf_view(&meta));
    memfs_put(w.fs, PATH("d/%s/index", replaced.text), STR("short"));
    memfs_put(w.fs, STR("d/7ZZZZZZZZZZZZZZZZZZZZZZZZZ/meta.json"), buf_view(&meta));
    memfs_put(w.fs, STR("d/7ZZZZZZZZZZZZZZZZZZZZZZZZZ/index"), PATH("%0100d", 0));
    assert_false(tsdb_open(&w.o, NOW, &w.db, &err));
    assert_non_null(strstr(err.text, "corrupted block 7ZZZZZZZZZZZZZZZZZZZZZZZZZ"));
    assert_non_null(strstr(err.text, "invalid magic number 30303030"));
    buf_deinit(&meta);
    memfs_free(w.fs);
}

static void retention_is_counted_once_under_the_limit_that_was_passed(void **state)
{
    (void)state;
    for (int by_size = 0; by_size < 2; by_size++) {
        struct world w = begin(RANGE_MS);
        struct err err = { 0 };
        assert_int_equal(w.db->blocks_count, 5);
        tsdb_reconfigure(w.db, 0, (by_size ? 5 : 2) * RANGE_MS, by_size ? 1 : 1u << 30, 0);
        assert_true(tsdb_reload(w.db, &err));
        assert_true(tsdb_reload(w.db, &err));
        assert_int_equal(w.db->blocks_count, by_size ? 0 : 2);
        assert_int_equal(counter_get(&w.db->stats.retention_size_deletions), by_size);
        assert_int_equal(counter_get(&w.db->stats.retention_time_deletions), !by_size);
        tsdb_close(w.db);
        memfs_free(w.fs);
    }
}

static void a_merge_of_blocks_that_overlap_is_counted_as_vertical(void **state)
{
    struct world w = begin(3 * RANGE_MS);
    (void)state;
    assert_int_equal(counter_get(&w.db->stats.vertical_compactions), 0);
    tsdb_reconfigure(w.db, 300 * MINUTE, 0, 0, 0);
    write_at(&w, NOW + 1);
    write_at(&w, NOW + 135 * MINUTE); /* late samples become blocks when the head does */
    tsdb_maintain(w.db, NOW, NULL);
    assert_int_equal(counter_get(&w.db->stats.vertical_compactions), 1);
    tsdb_close(w.db);
    memfs_free(w.fs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_corrupted_block_is_named_with_its_own_damage),
        cmocka_unit_test(retention_is_counted_once_under_the_limit_that_was_passed),
        cmocka_unit_test(a_merge_of_blocks_that_overlap_is_counted_as_vertical),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
