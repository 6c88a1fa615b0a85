/* Tests the WAL end to end. Records must be read back as written, corruption must be truncated
 * after the last complete record, and a full disk must only delay writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/rng.h"
#include "lib/memfs.h"
#include "tsdb/wal/checkpoint_int.h"
#include "tsdb/wal/record_int.h"
#include "tsdb/wal/wal_int.h"

#include <stdio.h>

#define DIR STR("wal")

static void put(struct wal *w, struct str record, enum wal_compression how)
{
    struct buf packed = { 0 };
    struct err err = { 0 };
    struct wal_item item = wal_pack(record, how, &packed);
    assert_true(wal_log(w, &item, 1, &err));
    buf_deinit(&packed);
}

/* Builds a record that contains its number. The length varies from a few bytes to several pages. */
static struct str numbered(struct buf *b, uint32_t i)
{
    buf_reset(b);
    buf_be32(b, i);
    buf_fill(b, (char)i,
             i % 7 == 0   ? 100000
             : i % 5 == 0 ? WAL_PAGE_BYTES - WAL_FRAGMENT_HEADER - 4
                          : i * 37 % 3000);
    return buf_view(b);
}

/* Returns how many numbered records can be read in order from 0, and reports whether corruption
 * stopped the read. */
static uint32_t count_records(struct fs *fs, bool *corrupted, uint32_t *segment,
                              uint64_t *record_end)
{
    struct wal_segments s;
    struct wal_reader r;
    struct err err = { 0 };
    struct str record;
    bool got = true;
    uint32_t n = 0;
    *corrupted = false;
    assert_true(wal_segments_list(fs, DIR, &s, &err));
    if (s.n == 0)
        return 0;
    assert_true(wal_reader_open(&r, fs, DIR, s.v[0], s.v[s.n - 1], 0, &err));
    while (got) {
        if (!wal_reader_next(&r, &record, &got, &err)) {
            assert_int_equal(err.code, ERR_CORRUPT);
            *corrupted = true;
            break;
        }
        if (got) {
            assert_true(record.n >= 4);
            assert_int_equal(get_be32(record.p), n);
            n++;
        }
    }
    *segment = r.segment;
    *record_end = r.record_end;
    wal_reader_close(&r);
    wal_segments_deinit(&s);
    return n;
}

static void write_numbered(struct memfs *m, uint32_t n, enum wal_compression how,
                           uint64_t segment_bytes)
{
    struct wal w;
    struct err err = { 0 };
    struct buf b = { 0 };
    struct wal_options o = { .segment_bytes = segment_bytes };
    assert_true(wal_open(&w, memfs_fs(m), DIR, &o, &err));
    for (uint32_t i = 0; i < n; i++)
        put(&w, numbered(&b, i), how);
    wal_close(&w, &err);
    buf_deinit(&b);
}

static void wal_records_round_trip_across_pages_and_segments(void **state)
{
    (void)state;
    static const enum wal_compression ways[] = { WAL_PLAIN, WAL_SNAPPY, WAL_ZSTD };
    for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
        struct memfs *m = memfs_new();
        bool corrupted;
        uint32_t segment;
        uint64_t end;
        write_numbered(m, 300, ways[i], 4 * WAL_PAGE_BYTES);
        assert_int_equal(count_records(memfs_fs(m), &corrupted, &segment, &end), 300);
        assert_false(corrupted);
        memfs_free(m);
    }
}

/* Damages one byte at a time, at irregular steps through a segment of 40 records. Either all
 * records are still read, or the reader reports corruption and the repair keeps those before it. */
static void every_flipped_wal_byte_is_found_and_repaired(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct buf whole = { 0 };
    struct err err = { 0 };
    bool corrupted;
    uint32_t segment;
    uint64_t end;
    write_numbered(m, 40, WAL_SNAPPY, 64 * WAL_PAGE_BYTES);
    assert_true(memfs_get(m, STR("wal/00000000"), &whole));
    for (size_t at = 0; at < whole.n; at += 1 + at % 211) {
        struct buf bad = { 0 };
        buf_str(&bad, buf_view(&whole));
        bad.p[at] = (char)(bad.p[at] ^ 0x15);
        memfs_put(m, STR("wal/00000000"), buf_view(&bad));
        uint32_t before = count_records(fs, &corrupted, &segment, &end);
        if (corrupted) {
            assert_true(wal_repair(fs, DIR, segment, end, &err));
            assert_int_equal(count_records(fs, &corrupted, &segment, &end), before);
            assert_false(corrupted);
        } else {
            assert_int_equal(before, 40);
        }
        buf_deinit(&bad);
    }
    buf_deinit(&whole);
    memfs_free(m);
}

/* Cuts the segment at every 997th byte. A longer prefix never has fewer records, and its repair
 * needs no free space. */
static void wal_truncation_keeps_prefix_and_is_repaired_on_full_disk(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct buf whole = { 0 };
    struct err err = { 0 };
    bool corrupted;
    uint32_t segment, last = 0;
    uint64_t end;
    write_numbered(m, 40, WAL_PLAIN, 64 * WAL_PAGE_BYTES);
    assert_true(memfs_get(m, STR("wal/00000000"), &whole));
    for (size_t n = 0; n < whole.n; n += 997) {
        memfs_put(m, STR("wal/00000000"), str_of(whole.p, n));
        uint32_t got = count_records(fs, &corrupted, &segment, &end);
        assert_true(got >= last);
        last = got;
        if (corrupted) {
            memfs_set_faults(m, &(struct memfs_faults){ .capacity_bytes = n });
            assert_true(wal_repair(fs, DIR, segment, end, &err));
            assert_int_equal(count_records(fs, &corrupted, &segment, &end), got);
            assert_false(corrupted);
        }
    }
    buf_deinit(&whole);
    memfs_free(m);
}

static void small_wal_backlog_is_flushed_with_next_successful_batch(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct wal w;
    struct err err = { 0 };
    assert_true(wal_open(&w, memfs_fs(m), DIR, NULL, &err));
    memfs_set_faults(m, &(struct memfs_faults){ .capacity_bytes = memfs_bytes(m) + 1 });
    put(&w, STR("first"), WAL_PLAIN);
    assert_true(atomic_load(&w.is_stalled));
    memfs_set_faults(m, NULL);
    put(&w, STR("second"), WAL_PLAIN);
    assert_false(atomic_load(&w.is_stalled));
    wal_close(&w, &err);
    memfs_free(m);
}

static void full_disk_keeps_wal_batches_in_memory_up_to_the_bound(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct wal w;
    struct err err = { 0 };
    struct buf b = { 0 };
    struct wal_options o = { .segment_bytes = 4 * WAL_PAGE_BYTES, .pending_max_bytes = 400000 };
    bool corrupted;
    uint32_t segment, n = 0;
    uint64_t end;
    assert_true(wal_open(&w, fs, DIR, &o, &err));
    for (; n < 10; n++)
        put(&w, numbered(&b, n), WAL_PLAIN);

    /* Leave 5000 bytes of disk space, and log until the buffer is full as well. */
    memfs_set_faults(m, &(struct memfs_faults){ .capacity_bytes = memfs_bytes(m) + 5000 });
    for (;; n++) {
        struct wal_item item = { numbered(&b, n), WAL_PLAIN, NULL };
        if (!wal_log(&w, &item, 1, &err))
            break;
        assert_true(n < 1000);
    }
    assert_int_equal(err.code, ERR_LIMIT);
    assert_true(atomic_load(&w.is_stalled));
    assert_true(n > 12);

    /* With space available again, every accepted record must reach the disk in order. */
    memfs_set_faults(m, NULL);
    assert_true(wal_maintain(&w, &err));
    assert_false(atomic_load(&w.is_stalled));
    for (uint32_t k = 0; k < 30; k++, n++)
        put(&w, numbered(&b, n), WAL_PLAIN);
    wal_close(&w, &err);
    assert_int_equal(count_records(fs, &corrupted, &segment, &end), n);
    assert_false(corrupted);
    buf_deinit(&b);
    memfs_free(m);
}

static void partial_wal_write_is_retried(void **state)
{
    (void)state;
    for (uint64_t at = 1; at < 12; at++) {
        struct memfs *m = memfs_new();
        struct wal w;
        struct err err = { 0 };
        struct buf b = { 0 };
        bool corrupted;
        uint32_t segment;
        uint64_t end;
        assert_true(wal_open(&w, memfs_fs(m), DIR, NULL, &err));
        memfs_set_faults(m, &(struct memfs_faults){
                                .fail_write_at = at, .fail_write_keep = 700, .fail_writes = 2 });
        for (uint32_t i = 0; i < 150; i++)
            put(&w, numbered(&b, i), WAL_PLAIN);
        wal_close(&w, &err);
        assert_int_equal(count_records(memfs_fs(m), &corrupted, &segment, &end), 150);
        assert_false(corrupted);
        buf_deinit(&b);
        memfs_free(m);
    }
}

/* Damage to new bytes (way 0) is found by the next periodic check. Damage to bytes that were
 * already checked is found by the final check (way 1), or by a later periodic one (way 2). */
static void wal_check_reads_new_bytes_and_periodically_whole_segment(void **state)
{
    (void)state;
    for (int way = 0; way < 3; way++) {
        const bool in_the_new = way == 0, last = way == 1;
        struct memfs *m = memfs_new();
        struct fs *fs = memfs_fs(m);
        struct wal w;
        struct err err = { 0 };
        struct buf b = { 0 };
        struct fs_file *f;
        uint32_t segment;
        buf_fill(&b, 1, 17u << 20); /* At this size, every third check reads the whole segment. */
        assert_true(wal_open(&w, fs, DIR, NULL, &err));
        put(&w, buf_view(&b), WAL_PLAIN);
        assert_false(wal_find_corruption(&w, WAL_CHECK_PERIODIC, &segment));
        put(&w, STR("new"), WAL_PLAIN);
        assert_true(fs->open(fs, WAL_SEGMENT_PATH(DIR, 0), FS_WRITE, &f, &err));
        assert_true(fs->write(fs, f, in_the_new ? w.at - 1 : 100, "?", 1, &err));
        fs->close(fs, f);
        assert_int_equal(
            wal_find_corruption(&w, last ? WAL_CHECK_FINAL : WAL_CHECK_PERIODIC, &segment),
            in_the_new || last);
        for (int i = 0; i < 2; i++)
            assert_true(wal_find_corruption(&w, WAL_CHECK_PERIODIC, &segment));
        wal_close(&w, &err);
        buf_deinit(&b);
        memfs_free(m);
    }
}

static uint32_t only_segment(struct fs *fs)
{
    struct wal_segments s;
    struct err err = { 0 };
    assert_true(wal_segments_list(fs, DIR, &s, &err));
    uint32_t number = s.n == 1 ? s.v[0] : UINT32_MAX;
    wal_segments_deinit(&s);
    return number;
}

/* The writing process is killed, the next process runs maintenance, and then the power fails. */
static void wal_segments_of_previous_run_are_durable_after_maintenance(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct wal w;
    struct err err = { 0 };
    struct buf b = { 0 };
    bool corrupted;
    uint32_t segment;
    uint64_t end;
    assert_true(wal_open(&w, memfs_fs(m), DIR, NULL, &err) &&
                memfs_fs(m)->sync_dir(memfs_fs(m), STR("."), &err));
    for (uint32_t i = 0; i < 20; i++)
        put(&w, numbered(&b, i), WAL_PLAIN);
    memfs_set_faults(m, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    wal_close(&w, &err);
    memfs_set_faults(m, NULL);
    assert_true(wal_open(&w, memfs_fs(m), DIR, NULL, &err));
    assert_true(wal_maintain(&w, &err));
    memfs_crash(m, NULL);
    wal_close(&w, &err);
    assert_int_equal(count_records(memfs_fs(m), &corrupted, &segment, &end), 20);
    buf_deinit(&b);
    memfs_free(m);
}

static void first_wal_segment_comes_after_the_checkpoint(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct wal w;
    struct err err = { 0 };
    assert_true(fs_mkdir_all(fs, STR("wal/checkpoint.00000003"), &err));
    assert_true(wal_open(&w, fs, DIR, NULL, &err));
    wal_close(&w, &err);
    assert_int_equal(only_segment(fs), 4);
    memfs_free(m);
}

static void wal_segments_covered_by_checkpoint_are_removed(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct wal w;
    struct err err = { 0 };
    write_numbered(m, 3, WAL_PLAIN, /*segment_bytes=*/0); /* segment 0 */
    assert_true(fs_mkdir_all(fs, STR("wal/checkpoint.00000007"), &err));
    assert_true(wal_open(&w, fs, DIR, NULL, &err));
    wal_close(&w, &err);
    assert_int_equal(only_segment(fs), 8);
    memfs_free(m);
}

static void wal_segments_that_reach_past_the_checkpoint_stay(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct wal_segments s;
    struct err err = { 0 };
    for (int i = 0; i < 3; i++)
        write_numbered(m, 3, WAL_PLAIN, /*segment_bytes=*/0); /* segments 0, 1, 2 */
    assert_true(fs_mkdir_all(fs, STR("wal/checkpoint.00000001"), &err));
    write_numbered(m, 3, WAL_PLAIN, /*segment_bytes=*/0);
    assert_true(wal_segments_list(fs, DIR, &s, &err));
    assert_int_equal(s.n, 4);
    assert_int_equal(s.v[3], 3);
    wal_segments_deinit(&s);
    memfs_free(m);
}

/* ---- records ---- */

static void wal_records_decode_to_what_was_encoded(void **state)
{
    (void)state;
    struct buf b = { 0 };
    struct err err = { 0 };
    struct record r = { 0 };
    struct label l[] = { { STR("__name__"), STR("x") }, { STR("le"), STR("0.5") } };
    struct labels ls = { l, 2 };
    record_begin(&b, RECORD_SERIES);
    record_series_item(&b, 7, ls);
    record_series_item(&b, 9, (struct labels){ l, 1 });
    assert_true(record_decode(&r, buf_view(&b), &err));
    assert_int_equal(r.type, RECORD_SERIES);
    assert_int_equal(r.n, 2);
    assert_true(labels_eq(r.series[0].labels, ls));
    buf_reset(&b);
    record_samples_begin(&b, RECORD_SAMPLES, 1000, 5000);
    record_sample_item(&b, 1000, 5000, 3, INT64_MIN, 42);
    record_sample_item(&b, 1000, 5000, UINT64_MAX, INT64_MAX, 43);
    assert_true(record_decode(&r, buf_view(&b), &err));
    assert_int_equal(r.n, 2);
    assert_true(r.samples[0].ref == 3 && r.samples[0].t == INT64_MIN && r.samples[0].v == 42);
    assert_true(r.samples[1].ref == UINT64_MAX && r.samples[1].t == INT64_MAX);
    int64_t deltas[] = { 1, -1, 5 };
    struct histogram_span spans[] = { { -3, 2 }, { 4, 1 } };
    struct int_histogram h = { .hint = RESET_GAUGE,
                               .schema = 3,
                               .zero_threshold = 0.25,
                               .zero_count = 2,
                               .count = 9,
                               .sum = -1.5,
                               .positive = { spans, 2, deltas, 3 } };
    buf_reset(&b);
    record_samples_begin(&b, RECORD_HISTOGRAMS, 5, 100);
    record_histogram_item(&b, 5, 100, 5, 100, &h, NULL);
    assert_true(record_decode(&r, buf_view(&b), &err));
    assert_int_equal(r.n, 1);
    assert_true(int_histogram_eq(r.histograms[0].h, &h));
    assert_int_equal(r.histograms[0].h->hint, RESET_GAUGE);
    record_deinit(&r);
    buf_deinit(&b);
}

static void truncated_wal_records_are_corrupt_and_unknown_are_skipped(void **state)
{
    (void)state;
    struct buf b = { 0 };
    struct record r = { 0 };
    struct label l[] = { { STR("__name__"), STR("x") } };
    record_begin(&b, RECORD_SERIES);
    record_series_item(&b, 7, (struct labels){ l, 1 });
    for (size_t n = 2; n < b.n; n++) {
        struct err err = { 0 };
        assert_false(record_decode(&r, str_of(b.p, n), &err));
        assert_int_equal(err.code, ERR_CORRUPT);
    }
    struct err err = { 0 };
    assert_true(record_decode(&r, STR("\x01"), &err)); /* no items */
    assert_true(record_decode(&r,
                              STR("\xc8"
                                  "abc"),
                              &err));
    assert_int_equal(r.type, RECORD_UNKNOWN);
    record_deinit(&r);
    buf_deinit(&b);
}

/* ---- checkpoints ---- */

static bool keep_even(void *arg, uint64_t ref)
{
    (void)arg;
    return ref % 2 == 0;
}

/* Segments 0 to 3 each have one series (1 to 4), its metadata, and samples at the times 0 to 9. A
 * checkpoint of the first three keeps only the even series 2. Samples are filtered by time alone,
 * which leaves 3 * 4 from time 6 on. */
static void wal_checkpoint_keeps_live_series_and_newer_samples(void **state)
{
    (void)state;
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct wal w;
    struct err err = { 0 };
    struct buf b = { 0 };
    assert_true(wal_open(&w, fs, DIR, NULL, &err));
    for (uint64_t ref = 1; ref <= 4; ref++) {
        struct label l[] = { { STR("__name__"), STR("x") },
                             { STR("i"), str_of("1234" + ref - 1, 1) } };
        buf_reset(&b);
        record_begin(&b, RECORD_SERIES);
        record_series_item(&b, ref, (struct labels){ l, 2 });
        put(&w, buf_view(&b), WAL_SNAPPY);
        buf_reset(&b);
        record_begin(&b, RECORD_METADATA);
        record_metadata_item(&b, ref,
                             &(struct series_metadata){ SERIES_COUNTER, STR("s"), STR("help") });
        put(&w, buf_view(&b), WAL_PLAIN);
        buf_reset(&b);
        record_samples_begin(&b, RECORD_SAMPLES, ref, 0);
        for (int64_t t = 0; t < 10; t++)
            record_sample_item(&b, ref, 0, ref, t, 1);
        put(&w, buf_view(&b), WAL_PLAIN);
        assert_true(wal_cut(&w, &err));
    }
    wal_close(&w, &err);
    struct wal_times unknown = { 0 }, new_times = { 0 };
    struct checkpoint_plan plan = { .fs = fs,
                                    .dir = DIR,
                                    .upto = 2,
                                    .mint = 6,
                                    .tombstones_mint = 6,
                                    .keep = keep_even,
                                    .wal_times = &unknown,
                                    .checkpoint_times = &new_times };
    memfs_set_faults(m, &(struct memfs_faults){ .fail_sync_at = 1 });

    /* A failed sync must fail the checkpoint. Otherwise the segments would be removed in favor of a
     * checkpoint that a power failure can lose. */
    assert_false(checkpoint_write(&plan, &err));
    assert_true(checkpoint_write(&plan, &err));
    wal_times_deinit(&new_times);
    struct wal_reader r;
    struct str record;
    struct record rec = { 0 };
    bool got = true, found;
    uint32_t number;
    size_t series = 0, samples = 0, metadata = 0;
    assert_true(checkpoint_last(fs, DIR, &found, &number, &err));
    assert_true(found && number == 2);
    struct str dir = CHECKPOINT_PATH(DIR, 2);
    assert_true(wal_reader_open(&r, fs, dir, 0, 0, 0, &err));
    while (got) {
        assert_true(wal_reader_next(&r, &record, &got, &err));
        if (!got)
            break;
        assert_true(record_decode(&rec, record, &err));
        for (size_t i = 0; i < rec.n && rec.type == RECORD_SAMPLES; i++)
            assert_true(rec.samples[i].t >= 6);
        series += rec.type == RECORD_SERIES ? rec.n : 0;
        samples += rec.type == RECORD_SAMPLES ? rec.n : 0;
        metadata += rec.type == RECORD_METADATA ? rec.n : 0;
    }
    assert_int_equal(series, 1);
    assert_int_equal(samples, 12);
    assert_int_equal(metadata, 1);
    wal_reader_close(&r);
    record_deinit(&rec);
    buf_deinit(&b);
    memfs_free(m);
}

/* Writes a WAL of several megabytes with drifting timestamps. It has records of samples and
 * exemplars; some span a long time range, and some are written without one. */
static void write_drifting_wal(struct memfs *m, struct wal_times *times)
{
    struct wal w;
    struct err err = { 0 };
    struct buf b = { 0 }, packed = { 0 };
    struct rng rng;
    struct wal_options o = { .segment_bytes = 40 * WAL_PAGE_BYTES };
    rng_seed(&rng, /*seed=*/3);
    assert_true(wal_open(&w, memfs_fs(m), DIR, &o, &err));
    for (int64_t n = 0; n < 3000; n++) {
        int64_t t0 = n + (int64_t)rng_below(&rng, 400), spread = rng_below(&rng, 8) ? 1 : 500;
        struct wal_bounds bounds = WAL_BOUNDS_NONE;
        enum record_type type = rng_below(&rng, 6) ? RECORD_SAMPLES : RECORD_EXEMPLARS;
        buf_reset(&b);
        buf_reset(&packed);
        record_samples_begin(&b, type, 1, t0);
        for (uint64_t ref = 1; ref < 250; ref++) {
            int64_t t = t0 + (int64_t)rng_below(&rng, (uint64_t)spread);
            struct exemplar e = { .t = t, .value = (double)n };
            wal_bounds_add(&bounds, t);
            if (type == RECORD_SAMPLES)
                record_sample_item(&b, 1, t0, ref, t, rng_u64(&rng));
            else
                record_exemplar_item(&b, 1, t0, ref, &e);
        }
        struct wal_item item = wal_pack(buf_view(&b),
                                        rng_below(&rng, 3) ? WAL_SNAPPY
                                        : n % 2            ? WAL_ZSTD
                                                           : WAL_PLAIN,
                                        &packed);
        item.bounds = rng_below(&rng, 200) ? &bounds : NULL;
        assert_true(wal_log(&w, &item, 1, &err));
    }
    wal_times_now(&w, times);
    wal_close(&w, &err);
    buf_deinit(&b);
    buf_deinit(&packed);
}

struct kept {
    uint64_t n, sum, records;
};

/* Returns what a replay from mint onward would load from the segments in dir. */
static struct kept kept_in(struct memfs *m, struct str dir, int64_t mint)
{
    struct wal_segments s;
    struct wal_reader r;
    struct err err = { 0 };
    struct str bytes;
    struct record rec = { 0 };
    struct kept k = { 0 };
    bool got = true;
    assert_true(wal_segments_list(memfs_fs(m), dir, &s, &err) && s.n);
    assert_true(wal_reader_open(&r, memfs_fs(m), dir, s.v[0], s.v[s.n - 1], 0, &err));
    while (got) {
        assert_true(wal_reader_next(&r, &bytes, &got, &err));
        if (!got)
            break;
        assert_true(record_decode(&rec, bytes, &err));
        k.records++;
        for (size_t i = 0; i < rec.n; i++) {
            int64_t t = rec.type == RECORD_SAMPLES ? rec.samples[i].t : rec.exemplars[i].exemplar.t;
            uint64_t v = rec.type == RECORD_SAMPLES ? rec.samples[i].v
                                                    : f64_bits(rec.exemplars[i].exemplar.value);
            uint64_t ref = rec.type == RECORD_SAMPLES ? rec.samples[i].ref : rec.exemplars[i].ref;
            k.n += t >= mint;
            k.sum +=
                t >= mint ? (v ^ (uint64_t)t * 31 ^ ref * 1009) * UINT64_C(0x9E3779B97F4A7C15) : 0;
        }
    }
    wal_reader_close(&r);
    wal_segments_deinit(&s);
    record_deinit(&rec);
    return k;
}

/* Writes five successive checkpoints with rising mint, without and with the time index. Each must
 * have the same count and checksum of items as the original segments filtered by that mint. */
static void wal_checkpoint_with_time_index_matches_full_decode(void **state)
{
    (void)state;
    static const int64_t mints[] = { 0, 700, 1500, 2600, 9000 };
    struct memfs *m = memfs_new();
    struct wal_times noted = { 0 }, unknown = { 0 };
    struct err err = { 0 };
    write_drifting_wal(m, &noted);
    assert_true(noted.n > 8);
    for (int by_times = 0; by_times < 2; by_times++) {
        struct memfs *own = memfs_new();
        struct wal_times same = { 0 }, last = { 0 };
        write_drifting_wal(own, &same);
        wal_times_deinit(&same);
        uint32_t upto = 0;
        for (size_t i = 0; i < ARRAY_LEN(mints); i++, upto++) {
            struct checkpoint_plan plan = { .fs = memfs_fs(own),
                                            .dir = DIR,
                                            .upto = upto,
                                            .mint = mints[i],
                                            .tombstones_mint = mints[i],
                                            .keep = keep_even,
                                            .wal_times = by_times ? &noted : &unknown,
                                            .checkpoint_times = &last };
            plan.first = i ? upto : 0;
            assert_true(checkpoint_write(&plan, &err));
            if (!by_times)
                wal_times_deinit(&last);
            struct kept want = { 0 };
            for (uint32_t k = 0; k <= upto; k++) { /* Read the WAL itself, one segment at a time. */
                struct memfs *one = memfs_new();
                struct buf bytes = { 0 };
                assert_true(memfs_get(m, WAL_SEGMENT_PATH(DIR, k), &bytes));
                memfs_put(one, WAL_SEGMENT_PATH(DIR, 0), buf_view(&bytes));
                struct kept part = kept_in(one, DIR, mints[i]);
                want.n += part.n;
                want.sum += part.sum;
                buf_deinit(&bytes);
                memfs_free(one);
            }
            struct kept got = kept_in(own, CHECKPOINT_PATH(DIR, upto), INT64_MIN);
            assert_int_equal(got.n, want.n);
            assert_int_equal(got.sum, want.sum);
        }
        wal_times_deinit(&last);
        memfs_free(own);
    }
    wal_times_deinit(&noted);
    memfs_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wal_records_round_trip_across_pages_and_segments),
        cmocka_unit_test(every_flipped_wal_byte_is_found_and_repaired),
        cmocka_unit_test(wal_truncation_keeps_prefix_and_is_repaired_on_full_disk),
        cmocka_unit_test(small_wal_backlog_is_flushed_with_next_successful_batch),
        cmocka_unit_test(full_disk_keeps_wal_batches_in_memory_up_to_the_bound),
        cmocka_unit_test(partial_wal_write_is_retried),
        cmocka_unit_test(wal_check_reads_new_bytes_and_periodically_whole_segment),
        cmocka_unit_test(wal_segments_of_previous_run_are_durable_after_maintenance),
        cmocka_unit_test(first_wal_segment_comes_after_the_checkpoint),
        cmocka_unit_test(wal_segments_covered_by_checkpoint_are_removed),
        cmocka_unit_test(wal_segments_that_reach_past_the_checkpoint_stay),
        cmocka_unit_test(wal_records_decode_to_what_was_encoded),
        cmocka_unit_test(truncated_wal_records_are_corrupt_and_unknown_are_skipped),
        cmocka_unit_test(wal_checkpoint_keeps_live_series_and_newer_samples),
        cmocka_unit_test(wal_checkpoint_with_time_index_matches_full_decode),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
