/* Tests the file format of WAL segment summaries, and the batches that replace a removed segment.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "model/storage/memory.h"
#include "tsdb/wal_summary_int.h"
#include "unit/tsdb/hex.h"

#define WINDOW_MS  INT64_C(600000)
#define IN_OUTLINE (UINT64_C(1) << 63)

/* A series is { fingerprint, reference, first time, last time }. The file has a magic string, the
 * newest time (31), and each fingerprint with three zigzag deltas to the previous series. */
static void wal_segment_summary_has_newest_time_deltas_and_checksum(void **state)
{
    static const struct wal_summary_series series[] = { { 0xaa, 5, 10, 30 },
                                                        { 0xbb, 3, 8, 31 },
                                                        { 0xcc, 4, 9, 9 } };
    struct wal_summary o = { 0 };
    struct buf got = { 0 }, wanted = { 0 };
    struct err err = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(series); i++)
        wal_summary_add(&o, series[i]);
    buf_c(&got, "before");
    wal_summary_encode(&o, &got);
    buf_erase_front(&got, strlen("before"));
    wal_summary_deinit(&o);
    buf_c(&wanted, "tocsinO1");
    buf_unhex(&wanted, "000000000000001f  00000000000000aa 0a 14 3c  00000000000000bb 03 03 02  "
                       "00000000000000cc 02 02 2b");
    buf_be32(&wanted, crc32c(0, wanted.p, wanted.n));
    assert_true(str_eq(buf_view(&got), buf_view(&wanted)));
    assert_int_equal(wal_summary_newest((const uint8_t *)got.p), 31);
    assert_true(wal_summary_decode(buf_view(&got), &o, &err) && o.n == ARRAY_LEN(series));
    assert_memory_equal(o.v, series, sizeof series);
    wal_summary_deinit(&o);

    /* Every truncation and every damaged byte is detected. The shortest valid file has 20 bytes. */
    for (size_t i = 0; i < got.n; i++) {
        o.n = 1;
        assert_false(wal_summary_decode(str_of(got.p, i), &o, &err));
        assert_string_equal(err.text, i < 20 ? "not a WAL segment summary"
                                             : "WAL segment summary is corrupt");
        got.p[i] ^= 1;
        assert_false(wal_summary_decode(buf_view(&got), &o, &err));
        assert_string_equal(err.text,
                            i < 8 ? "not a WAL segment summary" : "WAL segment summary is corrupt");
        assert_true(err.code == ERR_CORRUPT && o.n == 0);
        got.p[i] ^= 1;
    }

    /* A truncated entry is rejected even with a valid checksum. */
    buf_truncate(&wanted, wanted.n - 5);
    buf_be32(&wanted, crc32c(0, wanted.p, wanted.n));
    assert_false(wal_summary_decode(buf_view(&wanted), &o, &err));
    buf_deinit(&got);
    buf_deinit(&wanted);
}

static struct labels series_of(unsigned i)
{
    static struct label v[] = { { STR_INIT("__name__"), STR_INIT("m") },
                                { STR_INIT("i"), STR_INIT("") } };
    v[1].value = str_of("0123456789" + i, 1);
    return (struct labels){ v, 2 };
}

/* Stores n samples of a series, `step` apart and starting at t. */
static void store_samples(struct storage *st, unsigned series, int64_t t, int64_t n, int64_t step)
{
    const struct labels ls = series_of(series);
    struct appender *a;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(st, NULL, &a, &err));
    for (int64_t i = 0; i < n; i++)
        assert_true(append_sample(a, &ref, &ls, t + i * step, 1) == APPEND_OK);
    assert_true(append_commit(a, &err));
}

static void add_summary_series(struct wal_summary *o, unsigned series, uint64_t ref, int64_t first,
                               int64_t last)
{
    wal_summary_add(
        o, (struct wal_summary_series){ labels_fingerprint(series_of(series)), ref, first, last });
}

/* Checks each nonempty batch, described as window.index, reference, and first timestamp + sample
 * count. */
static void assert_batches(struct storage *st, struct wal_summary *o,
                           const struct tail_position *from, size_t limit, const char *wanted)
{
    struct wal_summary_reader *r = wal_summary_reader_new(st, o, 7, from);
    struct buf text = { 0 };
    struct tail_batch b;
    struct err err = { 0 };
    assert_true(o->n == 0 && !o->v);
    for (bool got = true; got && limit > 0; limit -= b.series_count) {
        assert_true(wal_summary_reader_next(r, &b, &got, &err));
        assert_true(b.segment == 7 && b.at.segment == 7 &&
                    b.next.offset - b.at.offset == (from && b.series_count));
        if (b.series_count)
            buf_printf(&text, "%s%u.%u %d@%lld+%zu", text.n ? ", " : "",
                       (uint32_t)((b.at.offset & ~IN_OUTLINE) >> 32), (uint32_t)b.at.offset,
                       (int)b.series->ref, b.samples_count ? (long long)b.samples->t : 0,
                       b.samples_count);
    }
    assert_string_equal(buf_view(&text).p, wanted);
    wal_summary_reader_free(r);
    buf_deinit(&text);
}

/* Series 0 to 3 have a sample every 300000 ms, two per window. The summary lists series 1 under the
 * references 11 and 12, series 3 under 13, and series 9, which is not stored. A batch is printed as
 * "window.index reference@first-time+samples". */
static void wal_summary_reads_series_in_its_range_under_each_ref(void **state)
{
    static const struct {
        struct tail_position from;
        const char *batches;
    } cases[] = {
        /* A position outside this summary, which is of segment 7, reads all of it. */
        { { 7, 100 },
          "0.0 11@300000+2, 0.1 13@600000+1, 1.0 11@900000+1, 1.1 12@1200000+1, 2.0 12@1500000+1" },
        { { 6, IN_OUTLINE | 1 },
          "0.0 11@300000+2, 0.1 13@600000+1, 1.0 11@900000+1, 1.1 12@1200000+1, 2.0 12@1500000+1" },
        /* A position inside it resumes there. */
        { { 7, IN_OUTLINE | UINT64_C(1) << 32 | 1 }, "1.1 12@1200000+1, 2.0 12@1500000+1" },
        /* Without a position, only the series are returned. */
        { { 0, 0 }, "0.0 11@0+0, 0.0 12@0+0, 0.0 13@0+0" },
    };
    struct storage *st = memory_storage_new();
    struct wal_summary o = { 0 };
    (void)state;
    for (unsigned i = 0; i < 4; i++)
        store_samples(st, i, 0, 8, WINDOW_MS / 2);
    assert_batches(st, &o, &cases[0].from, /*limit=*/SIZE_MAX, "");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        add_summary_series(&o, 1, 12, 1200000, 1500000);
        add_summary_series(&o, 3, 13, 600000, 600000);
        add_summary_series(&o, 1, 11, 300000, 900000);
        add_summary_series(&o, 9, 14, 600000, 600000);
        assert_batches(st, &o, cases[i].from.segment ? &cases[i].from : NULL, /*limit=*/SIZE_MAX,
                       cases[i].batches);
    }
    memory_storage_free(st);
}

/* The summary spans 2 * 65536 default windows, so the windows are doubled and hold two samples
 * each. A batch is printed as "window.index reference@first-time+samples". */
static void wal_summary_widens_time_windows_to_stay_within_65536(void **state)
{
    struct storage *st = memory_storage_new();
    struct wal_summary o = { 0 };
    (void)state;
    store_samples(st, 0, 0, 5, WINDOW_MS);
    add_summary_series(&o, 0, 1, 0, 65536 * 2 * WINDOW_MS);
    assert_batches(st, &o, &(struct tail_position){ 7, 0 }, /*limit=*/2,
                   "0.0 1@0+2, 1.0 1@1200000+2");
    memory_storage_free(st);
}

/* Ten entries for series 0 yield 1.1 million samples. Series 1 has the same metric name and must
 * still be read, with its one sample in the range 0..5. */
static void wal_summary_reader_continues_metric_after_a_full_batch(void **state)
{
    struct storage *st = memory_storage_new();
    struct wal_summary o = { 0 };
    (void)state;
    store_samples(st, 0, 0, 110000, 1);
    store_samples(st, 1, 5, 2, 1);
    for (int i = 0; i < 10; i++)
        add_summary_series(&o, 0, 1, 0, 109999);
    add_summary_series(&o, 1, 2, 0, 5);
    struct wal_summary_reader *r =
        wal_summary_reader_new(st, &o, 7, &(struct tail_position){ 7, 0 });
    struct tail_batch b;
    struct err err = { 0 };
    size_t samples[3] = { 0 };
    for (bool got = true; got;) {
        assert_true(wal_summary_reader_next(r, &b, &got, &err));
        samples[b.series_count ? b.series->ref : 0] += b.samples_count;
    }
    assert_true(samples[1] == 10 * 110000 && samples[2] == 1);
    wal_summary_reader_free(r);
    memory_storage_free(st);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wal_segment_summary_has_newest_time_deltas_and_checksum),
        cmocka_unit_test(wal_summary_reads_series_in_its_range_under_each_ref),
        cmocka_unit_test(wal_summary_widens_time_windows_to_stay_within_65536),
        cmocka_unit_test(wal_summary_reader_continues_metric_after_a_full_batch),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
