/* Compares interval sets with a plain array of timestamps, and tests the tombstones file format. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/tombstones.h"

#include "base/rng.h"
#include "base/wire/crc.h"

enum { MOMENTS = 64 };

/* Adds eight random intervals, some of them empty, and compares lookups with the array gone[].
 * Cutting the set at 30 must not change the answers from that time on. */
static void tombstone_intervals_match_a_set_of_timestamps(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, /*seed=*/3);
    for (int round = 0; round < 300; round++) {
        struct intervals s = { 0 };
        bool gone[MOMENTS + 1] = { false };
        for (int k = 0; k < 8; k++) {
            int64_t mint = (int64_t)rng_below(&rng, MOMENTS),
                    maxt = mint - 1 + (int64_t)rng_below(&rng, 6);
            intervals_add(&s, (struct interval){ mint, maxt });
            for (int64_t t = mint; t <= maxt && t < MOMENTS; t++)
                gone[t] = true;
        }
        for (size_t i = 1; i < s.n; i++)
            assert_true(s.v[i - 1].maxt + 1 < s.v[i].mint); /* Sorted and not adjacent. */
        for (int64_t t = 0; t < MOMENTS; t++) {
            assert_int_equal(intervals_contain(&s, t, t), gone[t]);
            assert_int_equal(intervals_overlap(&s, t, t + 1),
                             gone[t] || intervals_contain(&s, t + 1, t + 1));
            if (t + 1 < MOMENTS)
                assert_int_equal(intervals_contain(&s, t, t + 1), gone[t] && gone[t + 1]);
        }
        intervals_cut(&s, 30);
        for (size_t i = 0; i < s.n; i++)
            assert_true(s.v[i].maxt >= 30);
        for (int64_t t = 30; t < MOMENTS; t++)
            assert_int_equal(intervals_contain(&s, t, t), gone[t]);
        intervals_deinit(&s);
    }
}

static void tombstone_file_round_trips_and_corruption_is_detected(void **state)
{
    (void)state;
    struct tombstones t = { 0 }, back = { 0 };
    struct buf b = { 0 };
    struct err err = { 0 };
    tombstones_add(&t, 7, (struct interval){ INT64_MIN, -5 });
    tombstones_add(&t, 7, (struct interval){ 0, 9 });
    tombstones_add(&t, UINT64_MAX, (struct interval){ 3, INT64_MAX });
    tombstones_encode(&t, &b);
    assert_true(tombstones_decode(buf_view(&b), &back, &err));
    assert_int_equal(tombstones_count(&back), 3);
    assert_true(intervals_contain(tombstones_get(&back, 7), INT64_MIN, -5) &&
                intervals_contain(tombstones_get(&back, 7), 0, 9));
    assert_true(intervals_contain(tombstones_get(&back, UINT64_MAX), 3, INT64_MAX));
    assert_null(tombstones_get(&back, 8));
    tombstones_deinit(&back);
    for (size_t i = 0; i < b.n; i++) {
        b.p[i] ^= 1;
        assert_false(tombstones_decode(buf_view(&b), &back, &err));
        assert_int_equal(err.code, ERR_CORRUPT);
        tombstones_deinit(&back);
        b.p[i] ^= 1;
    }
    tombstones_deinit(&t);
    buf_deinit(&b);
}

/* Returns a tombstones file: the magic number, the version, the given entries and their
 * checksum. */
static struct str file_of(const char *entries)
{
    const struct str bytes = bytes_of(entries);
    return bytes_of(text_of("0130ba30 01 %s %08x", entries, crc32c(0, bytes.p, bytes.n)).p);
}

/* An entry is a series reference and two zigzag varints, so -1..1 is "01 02" and 3..3 is "06 06".
 * The empty interval of series 8 is not stored. */
static void tombstone_file_bytes_match_format(void **state)
{
    (void)state;
    struct tombstones t = { 0 };
    assert_true(tombstones_write(w.fs, STR("."), &t, &w.err));
    assert_bytes(file(STR("tombstones")), file_of(""));
    tombstones_add(&t, 7, (struct interval){ 3, 3 });
    tombstones_add(&t, 7, (struct interval){ -1, 1 });
    tombstones_add(&t, 8, (struct interval){ 1, 0 });
    assert_null(tombstones_get(&t, 8));
    struct tombstones clone = tombstones_clone(&t);
    tombstones_deinit(&t);
    assert_true(tombstones_write(w.fs, STR("."), &clone, &w.err));
    assert_bytes(file(STR("tombstones")), file_of("07 01 02  07 06 06"));
    w.calls_to_fault = 1;
    assert_rejected(tombstones_write(w.fs, STR("."), &clone, &w.err), ERR_IO, "fault");
    tombstones_deinit(&clone);
}

static void missing_tombstone_file_is_empty_and_corrupt_one_is_named(void **state)
{
    (void)state;
    const struct {
        struct str bytes;
        const char *text;
    } cases[] = {
        { str_sub(file_of(""), 0, 8), "b/tombstones: tombstones header: invalid size" },
        { corrupted(file_of(""), 3), "b/tombstones: invalid magic number 130ba31" },
        { bytes_of("0130ba30 02 00000000"), "b/tombstones: invalid tombstone format 2" },
        { corrupted(file_of("07 01 02"), 5), "b/tombstones: checksum did not match" },
        { file_of("07 01 02  07 06"), "b/tombstones: tombstones end inside an entry" },
    };
    struct tombstones t;
    memset(&t, 1, sizeof t);
    assert_true(tombstones_read(w.fs, STR("b"), &t, &w.err) && tombstones_count(&t) == 0);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        memfs_put(w.disk, STR("b/tombstones"), cases[i].bytes);
        assert_rejected(tombstones_read(w.fs, STR("b"), &t, &w.err), ERR_CORRUPT, cases[i].text);
    }
    memfs_put(w.disk, STR("b/tombstones"), file_of(""));
    assert_true(tombstones_read(w.fs, STR("b"), &t, &w.err));
}

static void tombstone_intervals_merge_at_int64_limits(void **state)
{
    (void)state;
    struct intervals s = { 0 };
    intervals_add(&s, (struct interval){ INT64_MIN, INT64_MAX });
    intervals_add(&s, (struct interval){ INT64_MAX, INT64_MAX });
    intervals_add(&s, (struct interval){ INT64_MIN, INT64_MIN });
    assert_true(s.n == 1 && intervals_contain(&s, INT64_MIN, INT64_MAX));
    intervals_deinit(&s);
    assert_true(!s.v && !intervals_overlap(NULL, 0, 0) && !intervals_contain(NULL, 0, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(tombstone_intervals_match_a_set_of_timestamps),
        FIXTURE_TEST(tombstone_file_round_trips_and_corruption_is_detected),
        FIXTURE_TEST(tombstone_file_bytes_match_format),
        FIXTURE_TEST(missing_tombstone_file_is_empty_and_corrupt_one_is_named),
        FIXTURE_TEST(tombstone_intervals_merge_at_int64_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
