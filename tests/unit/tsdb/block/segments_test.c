/* Tests chunk segment files: their format, file boundaries, corruption, and page eviction during
 * scans. */
#include "unit/tsdb/block/fixture.h"

#include "base/wire/crc.h"
#include "tsdb/block/segments.h"

#define HEADER "85bd40dd 01 000000 "

/* Returns the bytes of `head` and `summed`, followed by the CRC-32C of `summed`. */
static struct str segment_of(const char *head, const char *summed)
{
    const struct str bytes = bytes_of(summed);
    return bytes_of(text_of("%s %s %08x", head, summed, crc32c(0, bytes.p, bytes.n)).p);
}

/* Writes series whose chunks have the given sizes, such as "2 3|4", and reads them back. Appends
 * "file:offset" for each chunk. */
static bool write_series(uint64_t limit_bytes, const char *series, struct buf *places)
{
    static const char text[200] = "abcdefghij";
    struct segments_writer x;
    struct segments_reader r;
    struct chunk_bytes v[8], got;
    uint64_t refs[8], bytes = 0;
    size_t n = 0;
    reset_directory("b");
    bool ok = segments_writer_open(&x, w.fs, STR("b"), &w.err);
    assert_int_equal(x.limit_bytes, 512 << 20);
    x.limit_bytes = limit_bytes;
    for (struct str rest = str_c(series), one, size; ok && str_split(&rest, '|', &one);) {
        const size_t from = n;
        for (; next_fragment(&one, ' ', &size); n++)
            v[n] = (struct chunk_bytes){ (uint8_t)(n + 1), { text, (size_t)integer(size) } };
        ok = segments_write(&x, v + from, n - from, refs + from, &w.err);
    }
    ok = ok && segments_writer_finish(&x, &w.err);
    assert_true(!ok || !x.fs);
    segments_writer_abandon(&x);
    if (!ok || !segments_open(&r, w.fs, STR("b"), &w.err))
        return false;
    for (size_t i = 0; i < n; i++) {
        assert_true(segments_chunk(&r, refs[i], &got, &w.err) && got.encoding == i + 1 &&
                    str_eq(got.bytes, v[i].bytes));
        buf_printf(places, "%u:%u ", (unsigned)(refs[i] >> 32), (unsigned)refs[i]);
        bytes += segments_chunk_bytes(&got);
    }
    assert_int_equal(r.bytes, bytes + 8 * r.files_count);
    buf_printf(places, "in %zu", r.files_count);
    segments_close(&r);
    assert_null(r.files);
    return true;
}

/* `series` lists chunk sizes, with "|" between series. `places` has "file:offset" for each chunk,
 * and the number of files. The file header has 8 bytes. A chunk has 6 bytes of overhead, but the
 * size estimate assumes 10. */
static void series_stays_in_one_chunk_segment_file_where_it_fits(void **state)
{
    (void)state;
    static const struct {
        uint64_t limit_bytes;
        const char *series, *places;
    } cases[] = {
        { 40, "", "in 0" },
        { 40, "2|2 2", "0:8 0:16 0:24 in 1" },
        { 39, "2|2 2", "0:8 1:8 1:16 in 2" },
        { 28, "2 2 2", "0:8 0:16 1:8 in 2" },
        { 27, "2 2 2", "0:8 1:8 2:8 in 3" },
        { 20, "128||200|0", "0:8 1:8 2:8 in 3" },
        { 999, "127 128 0", "0:8 0:141 0:276 in 1" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf places = { 0 };
        assert_true(write_series(cases[i].limit_bytes, cases[i].series, &places));
        assert_string_equal(taken(&places), cases[i].places);
    }
}

/* Chunks of 2 and 3 bytes need two files with a limit of 20 bytes. After a crash, each file still
 * has the header and its chunk: length, encoding, data and checksum. */
static void chunk_segment_files_are_numbered_and_durable(void **state)
{
    (void)state;
    assert_true(write_series(/*limit_bytes=*/20, "2|3", &w.forgotten));
    assert_true(w.fs->sync_dir(w.fs, STR("b"), &w.err) && w.fs->sync_dir(w.fs, STR("."), &w.err));
    memfs_crash(w.disk, NULL);
    assert_string_equal(listing("b/chunks"), "000001 000002 ");
    assert_bytes(file(STR("b/chunks/000001")), segment_of(HEADER "02", "01 'ab'"));
    assert_bytes(file(STR("b/chunks/000002")), segment_of(HEADER "03", "02 'abc'"));
}

static bool write_three_files(void)
{
    return write_series(/*limit_bytes=*/20, "2|2 2", &w.forgotten);
}

static void chunk_segment_io_errors_are_reported(void **state)
{
    (void)state;

    /* Writing takes two directory calls and three calls per file. Reading takes one listing and
     * three calls per file. */
    assert_int_equal(check_each_fault_is_reported(write_three_files), 2 + 3 * 3 + 1 + 3 * 3);

    /* A chunk that overflows the buffer reports the write error at once. */
    struct segments_writer x;
    const struct chunk_bytes large = {
        1, { arena_alloc(&w.arena, FILE_OUT_BUFFER), FILE_OUT_BUFFER }
    };
    assert_true(segments_writer_open(&x, w.fs, STR("b"), &w.err));
    w.calls_to_fault = 2;
    assert_rejected(segments_write(&x, &large, 1, &(uint64_t){ 0 }, &w.err), ERR_IO, "fault");
    segments_writer_abandon(&x);
}

static void chunk_segment_needs_header_and_other_files_are_ignored(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "85bd40dd 01 0000", "b/chunks/000002: invalid segment header: invalid size" },
        { "85bd40de 01 000000", "b/chunks/000002: invalid magic number 85bd40de" },
        { "85bd40dd 02 000000", "b/chunks/000002: invalid chunk format version 2" },
    };
    struct segments_reader r;
    memfs_put(w.disk, STR("b/chunks/000001"), bytes_of(HEADER));
    memfs_put(w.disk, STR("b/chunks/000001.tmp"), STR("x"));
    memfs_put(w.disk, STR("b/chunks/000003"), bytes_of(HEADER));
    assert_true(segments_open(&r, w.fs, STR("b"), &w.err) && r.files_count == 2);
    segments_close(&r);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        memfs_put(w.disk, STR("b/chunks/000002"), bytes_of(cases[i][0]));
        assert_rejected(segments_open(&r, w.fs, STR("b"), &w.err), ERR_CORRUPT, cases[i][1]);
    }
}

static size_t names_listed;

static bool list_many(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    (void)fs, (void)path, (void)err;
    for (size_t i = 0; i < names_listed; i++)
        buf_append(out, "1", 2);
    return true;
}

/* The directory lists files that do not exist. ERR_NOT_FOUND therefore shows that SEGMENTS_MAX
 * names passed the limit. */
static void chunk_segment_file_count_is_limited(void **state)
{
    (void)state;
    struct segments_reader r;
    w.fs->list = list_many;
    names_listed = SEGMENTS_MAX;
    assert_false(segments_open(&r, w.fs, STR("b"), &w.err));
    assert_int_equal(w.err.code, ERR_NOT_FOUND);
    names_listed++;
    assert_rejected(segments_open(&r, w.fs, STR("b"), &w.err), ERR_LIMIT, "b: 100001 chunk files");
}

static bool fetch(void *arg, size_t file_index, uint64_t at, uint64_t n, struct err *err)
{
    buf_printf(arg, "%zu:%u+%u ", file_index, (unsigned)at, (unsigned)n);
    return is_sound(err);
}

/* Reads a chunk from the second of two files. Returns the fetched ranges and the result as text. */
static const char *chunk_at(struct str bytes, uint64_t ref)
{
    struct buf b = { 0 };
    struct file_map files[2] = { [1].map = { (const uint8_t *)bytes.p, bytes.n } };
    const struct segments_reader r = {
        .files = files, .files_count = 2, .fetch = fetch, .fetch_arg = &b
    };
    struct chunk_bytes c;
    if (segments_chunk(&r, (UINT64_C(1) << 32) + ref, &c, &w.err))
        buf_printf(&b, "%u %.*s", c.encoding, STR_ARG(c.bytes));
    else
        buf_printf(&b, "%s%s", w.err.code == ERR_CORRUPT ? "corrupt: " : "", w.err.text);
    return taken(&b);
}

#define TOO_SHORT "corrupt: segment doesn't include enough bytes to read the chunk"

/* The segment has one chunk at offset 8, with encoding 1 and the data "ab". A result lists the
 * fetches as "file:offset+length", first for the size field and then for the chunk, followed by the
 * chunk or the error. */
static void chunk_is_fetched_and_bounds_and_checksum_verified(void **state)
{
    (void)state;
    const struct str good = segment_of(HEADER "02", "01 'ab'"), wrong = corrupted(good, 10);
    assert_string_equal(chunk_at(good, 8), "1:8+5 1:8+12 1 ab");
    assert_string_equal(chunk_at(segment_of(HEADER "00", "03"), 8), "1:8+5 1:8+10 3 ");
    assert_string_equal(chunk_at(good, UINT64_C(1) << 32), "corrupt: chunk segment 2 out of range");
    assert_string_equal(chunk_at(good, 7), TOO_SHORT " size data field");
    assert_string_equal(chunk_at(str_sub(good, 0, 12), 8), TOO_SHORT " size data field");
    assert_string_equal(chunk_at(str_sub(good, 0, 13), 8), "1:8+5 1:8+12 " TOO_SHORT);
    assert_string_equal(chunk_at(str_sub(good, 0, 15), 8), "1:8+5 1:8+12 " TOO_SHORT);
    assert_string_equal(chunk_at(bytes_of(HEADER "ffffffffffffffffffffffffffffffff"), 8),
                        "1:8+5 " TOO_SHORT);
    assert_string_equal(chunk_at(wrong, 8),
                        text_of("1:8+5 1:8+12 corrupt: checksum mismatch expected:%x, actual:%x",
                                get_be32(good.p + 12), crc32c(0, wrong.p + 9, 3))
                            .p);
    w.calls_to_fault = 1;
    assert_string_equal(chunk_at(good, 8), "1:8+5 fault");
    w.calls_to_fault = 2;
    assert_string_equal(chunk_at(good, 8), "1:8+5 1:8+12 fault");
}

/* `places` are the positions of a scan as "file:offset", and `forgotten` the evicted ranges as
 * "offset+length". Eviction starts once the scan has advanced by trail_bytes, or 1 MiB if that is
 * 0. Positions are relative to 256 KiB, because each eviction starts that much earlier. The second
 * file ends at 150. */
static void only_long_chunk_scans_evict_mapped_pages(void **state)
{
    (void)state;
    enum { BASE = 262144 };
    static const struct {
        size_t trail_bytes;
        const char *places, *forgotten;
    } cases[] = {
        { 100, "", "" },
        { 100, "0:10 0:109", "" },
        { 100, "0:10 0:110 0:209", "10+262244 110+262243 " },
        { 100, "0:10 0:110 0:110 0:210 0:5 0:50", "10+262244 110+262244 210+262144 " },
        { 100, "0:10 1:60 1:200 0:300", "60+262234 200+262094 " },
        { 100, "0:10 0:110 1:120", "10+262244 110+262144 " },
        { 0, "0:0 0:1048575", "" },
        { 0, "0:0 0:1048576", "0+1310720 1048576+262144 " },
    };
    struct file_map files[] = { { .fs = w.fs, .map.n = 1 << 30 },
                                { .fs = w.fs, .map.n = BASE + 150 } };
    const struct segments_reader r = { .files = files, .files_count = 2 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct segments_scan s = { .trail_bytes = cases[i].trail_bytes };
        for (struct str rest = str_c(cases[i].places), one; next_fragment(&rest, ' ', &one);)
            segments_scan_at(&r, &s,
                             (uint64_t)(one.p[0] - '0') << 32 |
                                 (uint64_t)(BASE + integer(str_from(one, 2))));
        segments_scan_end(&r, &s);
        assert_string_equal(taken(&w.forgotten), cases[i].forgotten);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(series_stays_in_one_chunk_segment_file_where_it_fits),
        FIXTURE_TEST(chunk_segment_files_are_numbered_and_durable),
        FIXTURE_TEST(chunk_segment_io_errors_are_reported),
        FIXTURE_TEST(chunk_segment_needs_header_and_other_files_are_ignored),
        FIXTURE_TEST(chunk_segment_file_count_is_limited),
        FIXTURE_TEST(chunk_is_fetched_and_bounds_and_checksum_verified),
        FIXTURE_TEST(only_long_chunk_scans_evict_mapped_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
