/* Tests the active query file: reporting unfinished queries, slot sizes and write errors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/memfs.h"
#include "promql/active_query_tracker.h"

static void collect_query(void *arg, struct str json)
{
    buf_str(arg, json);
    buf_byte(arg, '\n');
}

static void unfinished_queries_are_reported_at_next_start(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct active_query_tracker *l;
    struct err err = { 0 };
    struct buf seen = { 0 };
    assert_true(fs_mkdir_all(fs, STR("d"), &err));
    assert_true(
        active_query_tracker_open(fs, STR("d"), /*slots=*/2, collect_query, &seen, &l, &err));
    assert_int_equal(seen.n, 0);

    /* Two queries take both slots, so the third gets SIZE_MAX and is not recorded. */
    size_t a = active_query_tracker_begin(l, STR("up"), 5000),
           b = active_query_tracker_begin(l, STR("rate(x[\"5m\"])"), 6000);
    assert_int_equal(active_query_tracker_begin(l, STR("third"), 7000), SIZE_MAX);
    assert_int_not_equal(a, b);

    /* Only the first query ends. The second is reported when the file is opened again. */
    active_query_tracker_end(l, a);
    active_query_tracker_close(l);
    assert_true(
        active_query_tracker_open(fs, STR("d"), /*slots=*/2, collect_query, &seen, &l, &err));
    assert_string_equal(seen.p, "{\"query\":\"rate(x[\\\"5m\\\"])\",\"timestamp_sec\":6}\n");
    active_query_tracker_close(l);
    buf_deinit(&seen);
    memfs_free(m);
}

/* A slot has 1000 bytes and is padded with NULs. AROUND is the size of the JSON around the query.
 * Each row has the length of a query and the length that is stored: the longest query that fits,
 * one byte more, and a very long one. */
static void long_query_is_shortened_to_fit_the_active_query_log(void **state)
{
    enum { AROUND = sizeof "{\"query\":\"\",\"timestamp_sec\":1000}," - 1 };
    static const size_t rows[][2] = { { 999 - AROUND, 999 - AROUND },
                                      { 1000 - AROUND, (1000 - AROUND) / 2 },
                                      { 5000, 500 } };
    struct memfs *m = memfs_new();
    struct active_query_tracker *l;
    struct err err = { 0 };
    struct buf query = { 0 }, want = { 0 }, got = { 0 };
    (void)state;
    memfs_put(m, STR("d/queries.active"), STR("[{left, and shown to nobody}"));
    assert_true(active_query_tracker_open(memfs_fs(m), STR("d"), ARRAY_LEN(rows) + 1, NULL, NULL,
                                          &l, &err));
    buf_fill(&query, 'x', 5000);
    buf_byte(&want, '[');
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(active_query_tracker_begin(l, str_of(query.p, rows[i][0]), 1000999), i);
        buf_printf(&want, "{\"query\":\"%.*s\",\"timestamp_sec\":1000},", (int)rows[i][1], query.p);
        buf_fill(&want, '\0', 1000 - AROUND - rows[i][1]);
    }

    /* The spare slot is cleared and can be reused when its query ends. */
    for (int round = 0; round < 2; round++) {
        assert_int_equal(active_query_tracker_begin(l, str_of(query.p, rows[0][0]), 1000999),
                         ARRAY_LEN(rows));
        active_query_tracker_end(l, ARRAY_LEN(rows));
    }

    /* Ending a query that got no slot has no effect. */
    active_query_tracker_end(l, SIZE_MAX);
    buf_fill(&want, '\0', 1000);
    assert_true(memfs_get(m, STR("d/queries.active"), &got) &&
                str_eq(buf_view(&got), buf_view(&want)));
    active_query_tracker_close(l);
    buf_deinit(&query);
    buf_deinit(&want);
    buf_deinit(&got);
    memfs_free(m);
}

/* The old file has a 1000-byte slot without JSON, which is skipped, and the truncated entry "{cut".
 * Opening fails on a write error, and then on a missing directory. */
static void unwritable_active_query_log_still_reports_old_queries(void **state)
{
    struct memfs *m = memfs_new();
    struct active_query_tracker *l = NULL;
    struct err err = { 0 };
    struct buf file = { 0 }, seen = { 0 };
    (void)state;
    buf_printf(&file, "[%-1000s{cut", "no entry");
    memfs_put(m, STR("d/queries.active"), buf_view(&file));
    memfs_set_faults(m, &(struct memfs_faults){ .fail_write_at = 1 });
    assert_false(active_query_tracker_open(memfs_fs(m), STR("d"), /*slots=*/1, collect_query, &seen,
                                           &l, &err));
    assert_false(active_query_tracker_open(memfs_fs(m), STR("nowhere"), /*slots=*/1, collect_query,
                                           &seen, &l, &err));
    assert_string_equal(seen.p, "{cut\n");
    assert_null(l);
    active_query_tracker_close(l);
    buf_deinit(&file);
    buf_deinit(&seen);
    memfs_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(unfinished_queries_are_reported_at_next_start),
        cmocka_unit_test(long_query_is_shortened_to_fit_the_active_query_log),
        cmocka_unit_test(unwritable_active_query_log_still_reports_old_queries),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
