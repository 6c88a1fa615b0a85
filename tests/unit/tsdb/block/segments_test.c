/* Tests chunk segment files: their format, file boundaries, corruption, and page eviction during
 * scans.
 *
 * The expected bytes and offsets are calculated from docs/developers/formats/tsdb.md. A file has a
 * header of 8 bytes. A chunk has its length, its encoding, its data and a checksum, which is 6
 * bytes more than its data if that is shorter than 128 bytes. */
#include "unit/tsdb/block/fixture.h"

#include "base/wire/crc.h"
#include "tsdb/block/segments.h"

#define BLOCK  STR("b")
#define HEADER "85bd40dd 01 000000 " /* The magic number, the version and padding. */

enum { HEADER_BYTES = 8, CHUNKS_MAX = 8 };

static uint64_t chunk_ref(uint64_t file_index, uint64_t offset)
{
    return file_index << 32 | offset;
}

/* Returns the contents of a file with one short chunk. */
static struct str segment_with_chunk(unsigned encoding, const char *data)
{
    const struct str body = text_of("%c%s", (char)encoding, data);
    const uint32_t checksum = crc32c(0, body.p, body.n);
    return bytes_of(text_of(HEADER "%02zx %s %08x", strlen(data), hex_of(body), checksum).p);
}

/* ---- Writing ---- */

struct test_series {
    size_t chunks_count;
    size_t chunk_sizes[CHUNKS_MAX];
};

struct written_block {
    struct chunk_bytes chunks[CHUNKS_MAX];
    uint64_t refs[CHUNKS_MAX];
    size_t chunks_count, files_count;
};

/* The chunks of a block have the encodings 1, 2, 3 and so on, and their data begins with "abc". */
static bool write_series(struct segments_writer *writer, const struct test_series *series,
                         struct written_block *block)
{
    static const char data[200] = "abcdefghij";
    const size_t first = block->chunks_count;
    for (size_t i = 0; i < series->chunks_count; i++) {
        block->chunks[first + i].encoding = (uint8_t)(first + i + 1);
        block->chunks[first + i].bytes = str_of(data, series->chunk_sizes[i]);
    }
    block->chunks_count += series->chunks_count;
    return segments_write(writer, &block->chunks[first], series->chunks_count, &block->refs[first],
                          &w.err);
}

/* Checks that the files have the written chunks and nothing else, and counts the files. */
static bool read_back(struct written_block *block)
{
    struct segments_reader reader;
    if (!segments_open(&reader, w.fs, BLOCK, &w.err))
        return false;
    block->files_count = reader.files_count;

    uint64_t total_bytes = HEADER_BYTES * reader.files_count;
    for (size_t i = 0; i < block->chunks_count; i++) {
        struct chunk_bytes chunk;
        assert_true(segments_chunk(&reader, block->refs[i], &chunk, &w.err));
        assert_int_equal(chunk.encoding, block->chunks[i].encoding);
        assert_bytes(chunk.bytes, block->chunks[i].bytes);
        total_bytes += segments_chunk_bytes(&chunk);
    }
    assert_int_equal(reader.bytes, total_bytes);

    segments_close(&reader);
    assert_null(reader.files);
    return true;
}

/* Writes a new block with this limit on the size of a file, and reads it back. Returns false after
 * an I/O error. */
static bool write_block(const struct test_series *series, size_t series_count, uint64_t limit_bytes,
                        struct written_block *block)
{
    *block = (struct written_block){ 0 };
    reset_directory("b");
    struct segments_writer writer;
    bool ok = segments_writer_open(&writer, w.fs, BLOCK, &w.err);
    assert_int_equal(writer.limit_bytes, 512 << 20);
    writer.limit_bytes = limit_bytes;

    for (size_t i = 0; ok && i < series_count; i++)
        ok = write_series(&writer, &series[i], block);
    ok = ok && segments_writer_finish(&writer, &w.err);
    if (ok)
        assert_null(writer.fs);
    segments_writer_abandon(&writer);
    return ok && read_back(block);
}

static void block_without_series_has_no_file(void **state)
{
    (void)state;
    struct written_block block;

    assert_true(write_block(/*series=*/NULL, /*series_count=*/0, /*limit_bytes=*/40, &block));

    assert_int_equal(block.files_count, 0);
}

/* The writer estimates a chunk as its data and 10 bytes. The first series ends at offset 16, so it
 * expects the second to end at 40. */
static const struct test_series two_series[] = {
    { .chunks_count = 1, .chunk_sizes = { 2 } },
    { .chunks_count = 2, .chunk_sizes = { 2, 2 } },
};

static void series_that_fits_stays_in_the_current_file(void **state)
{
    (void)state;
    struct written_block block;

    assert_true(write_block(two_series, ARRAY_LEN(two_series), /*limit_bytes=*/40, &block));

    assert_int_equal(block.files_count, 1);
    assert_int_equal(block.refs[0], chunk_ref(0, 8));
    assert_int_equal(block.refs[1], chunk_ref(0, 16));
    assert_int_equal(block.refs[2], chunk_ref(0, 24));
}

static void series_that_does_not_fit_starts_a_new_file(void **state)
{
    (void)state;
    struct written_block block;

    assert_true(write_block(two_series, ARRAY_LEN(two_series), /*limit_bytes=*/39, &block));

    assert_int_equal(block.files_count, 2);
    assert_int_equal(block.refs[0], chunk_ref(0, 8));
    assert_int_equal(block.refs[1], chunk_ref(1, 8));
    assert_int_equal(block.refs[2], chunk_ref(1, 16));
}

/* The writer expects the second chunk to end at offset 28. */
static const struct test_series long_series[] = { { .chunks_count = 3,
                                                    .chunk_sizes = { 2, 2, 2 } } };

static void series_larger_than_a_file_is_split(void **state)
{
    (void)state;
    struct written_block block;

    assert_true(write_block(long_series, ARRAY_LEN(long_series), /*limit_bytes=*/28, &block));

    assert_int_equal(block.files_count, 2);
    assert_int_equal(block.refs[0], chunk_ref(0, 8));
    assert_int_equal(block.refs[1], chunk_ref(0, 16));
    assert_int_equal(block.refs[2], chunk_ref(1, 8));
}

static void chunk_that_does_not_fit_starts_a_new_file(void **state)
{
    (void)state;
    struct written_block block;

    assert_true(write_block(long_series, ARRAY_LEN(long_series), /*limit_bytes=*/27, &block));

    assert_int_equal(block.files_count, 3);
    assert_int_equal(block.refs[0], chunk_ref(0, 8));
    assert_int_equal(block.refs[1], chunk_ref(1, 8));
    assert_int_equal(block.refs[2], chunk_ref(2, 8));
}

static void chunk_larger_than_the_limit_gets_its_own_file(void **state)
{
    (void)state;
    const struct test_series series[] = {
        { .chunks_count = 1, .chunk_sizes = { 128 } },
        { .chunks_count = 0 },
        { .chunks_count = 1, .chunk_sizes = { 200 } },
        { .chunks_count = 1, .chunk_sizes = { 0 } },
    };
    struct written_block block;

    assert_true(write_block(series, ARRAY_LEN(series), /*limit_bytes=*/20, &block));

    assert_int_equal(block.files_count, 3);
    assert_int_equal(block.refs[0], chunk_ref(0, 8));
    assert_int_equal(block.refs[1], chunk_ref(1, 8));
    assert_int_equal(block.refs[2], chunk_ref(2, 8));
}

static void chunk_length_of_128_takes_a_second_byte(void **state)
{
    (void)state;
    const struct test_series series[] = { { .chunks_count = 3, .chunk_sizes = { 127, 128, 0 } } };
    struct written_block block;

    assert_true(write_block(series, ARRAY_LEN(series), /*limit_bytes=*/999, &block));

    assert_int_equal(block.files_count, 1);
    assert_int_equal(block.refs[0], chunk_ref(0, 8));
    assert_int_equal(block.refs[1], chunk_ref(0, 141));
    assert_int_equal(block.refs[2], chunk_ref(0, 276));
}

static void finished_files_are_numbered_and_survive_a_crash(void **state)
{
    (void)state;
    const struct test_series series[] = {
        { .chunks_count = 1, .chunk_sizes = { 2 } },
        { .chunks_count = 1, .chunk_sizes = { 3 } },
    };
    struct written_block block;
    assert_true(write_block(series, ARRAY_LEN(series), /*limit_bytes=*/20, &block));
    assert_true(w.fs->sync_dir(w.fs, BLOCK, &w.err));
    assert_true(w.fs->sync_dir(w.fs, STR("."), &w.err));

    memfs_crash(w.disk, NULL);

    assert_string_equal(listing("b/chunks"), "000001 000002 ");
    assert_bytes(file(STR("b/chunks/000001")), segment_with_chunk(/*encoding=*/1, "ab"));
    assert_bytes(file(STR("b/chunks/000002")), segment_with_chunk(/*encoding=*/2, "abc"));
}

static bool write_three_files(void)
{
    struct written_block block;
    return write_block(two_series, ARRAY_LEN(two_series), /*limit_bytes=*/20, &block);
}

static void every_failed_file_system_call_is_reported(void **state)
{
    (void)state;
    const size_t file_calls = 3 * 3;           /* Three for each file. */
    const size_t write_calls = 2 + file_calls; /* The directory is created and synced. */
    const size_t read_calls = 1 + file_calls;  /* The directory is listed. */

    assert_int_equal(check_each_fault_is_reported(write_three_files), write_calls + read_calls);
}

static void chunk_larger_than_the_buffer_reports_a_write_error_at_once(void **state)
{
    (void)state;
    const struct str data = str_of(arena_alloc(&w.arena, FILE_OUT_BUFFER), FILE_OUT_BUFFER);
    const struct chunk_bytes chunk = { .encoding = 1, .bytes = data };
    struct segments_writer writer;
    uint64_t ref;
    reset_directory("b");
    assert_true(segments_writer_open(&writer, w.fs, BLOCK, &w.err));

    w.calls_to_fault = 2; /* The first call creates the file. */

    assert_rejected(segments_write(&writer, &chunk, 1, &ref, &w.err), ERR_IO, "fault");
    segments_writer_abandon(&writer);
}

/* ---- Opening ---- */

static void put_first_and_third_file(void)
{
    memfs_put(w.disk, STR("b/chunks/000001"), bytes_of(HEADER));
    memfs_put(w.disk, STR("b/chunks/000003"), bytes_of(HEADER));
}

static void file_whose_name_is_not_a_number_is_ignored(void **state)
{
    (void)state;
    struct segments_reader reader;
    put_first_and_third_file();
    memfs_put(w.disk, STR("b/chunks/000001.tmp"), STR("x"));

    assert_true(segments_open(&reader, w.fs, BLOCK, &w.err));

    assert_int_equal(reader.files_count, 2);
    segments_close(&reader);
}

static void file_with_an_invalid_header_is_rejected(void **state)
{
    (void)state;
    static const struct {
        const char *header, *error;
    } cases[] = {
        { "85bd40dd 01 0000", "b/chunks/000002: invalid segment header: invalid size" },
        { "85bd40de 01 000000", "b/chunks/000002: invalid magic number 85bd40de" },
        { "85bd40dd 02 000000", "b/chunks/000002: invalid chunk format version 2" },
    };
    put_first_and_third_file();

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct segments_reader reader;
        memfs_put(w.disk, STR("b/chunks/000002"), bytes_of(cases[i].header));
        assert_rejected(segments_open(&reader, w.fs, BLOCK, &w.err), ERR_CORRUPT, cases[i].error);
    }
}

static size_t missing_files_count;

static bool list_missing_files(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    (void)fs, (void)path, (void)err;
    for (size_t i = 0; i < missing_files_count; i++)
        buf_append(out, "1", sizeof "1");
    return true;
}

static void block_with_too_many_files_is_rejected(void **state)
{
    (void)state;
    struct segments_reader reader;
    w.fs->list = list_missing_files;

    /* At the limit, the reader goes on to open the first file. */
    missing_files_count = SEGMENTS_MAX;
    assert_false(segments_open(&reader, w.fs, BLOCK, &w.err));
    assert_int_equal(w.err.code, ERR_NOT_FOUND);

    missing_files_count = SEGMENTS_MAX + 1;
    assert_rejected(segments_open(&reader, w.fs, BLOCK, &w.err), ERR_LIMIT,
                    "b: 100001 chunk files");
}

/* ---- Reading a chunk ---- */

#define FIRST_CHUNK chunk_ref(1, HEADER_BYTES)
#define TOO_SHORT   "segment doesn't include enough bytes to read the chunk"

/* The reader fetches the longest possible length field, and then the chunk with such a field. */
enum { LENGTH_BYTES_MAX = 5, OVERHEAD_BYTES_MAX = 10 };

struct chunk_read {
    bool ok;
    struct chunk_bytes chunk;
    size_t fetches;
    uint64_t last_fetch_bytes;
};

static bool record_fetch(void *arg, size_t file_index, uint64_t offset, uint64_t bytes,
                         struct err *err)
{
    struct chunk_read *result = arg;
    assert_int_equal(chunk_ref(file_index, offset), FIRST_CHUNK);
    if (result->fetches == 0)
        assert_int_equal(bytes, LENGTH_BYTES_MAX);
    result->fetches++;
    result->last_fetch_bytes = bytes;
    return is_sound(err);
}

/* Reads from a block in object storage that has two files, of which `segment` is the second. */
static struct chunk_read read_chunk(struct str segment, uint64_t ref)
{
    struct chunk_read result = { 0 };
    struct file_map files[2] = { [1].map = { (const uint8_t *)segment.p, segment.n } };
    const struct segments_reader reader = {
        .files = files, .files_count = 2, .fetch = record_fetch, .fetch_arg = &result
    };
    result.ok = segments_chunk(&reader, ref, &result.chunk, &w.err);
    return result;
}

static void expect_chunk_is_read(unsigned encoding, const char *data)
{
    const struct chunk_read result = read_chunk(segment_with_chunk(encoding, data), FIRST_CHUNK);
    assert_true(result.ok);
    assert_int_equal(result.chunk.encoding, encoding);
    assert_text(result.chunk.bytes, data);
    assert_int_equal(result.fetches, 2);
    assert_int_equal(result.last_fetch_bytes, strlen(data) + OVERHEAD_BYTES_MAX);
}

static void expect_corrupt(struct chunk_read result, size_t fetches, const char *error)
{
    assert_rejected(result.ok, ERR_CORRUPT, error);
    assert_int_equal(result.fetches, fetches);
}

static void chunk_is_fetched_after_its_length(void **state)
{
    (void)state;
    expect_chunk_is_read(/*encoding=*/1, "ab");
    expect_chunk_is_read(/*encoding=*/3, "");
}

static void reference_outside_the_chunks_is_rejected_without_a_fetch(void **state)
{
    (void)state;
    const struct str segment = segment_with_chunk(/*encoding=*/1, "ab");
    const uint64_t in_third_file = chunk_ref(2, 0);
    const uint64_t in_header = FIRST_CHUNK - 1;

    expect_corrupt(read_chunk(segment, in_third_file), /*fetches=*/0,
                   "chunk segment 2 out of range");
    expect_corrupt(read_chunk(segment, in_header), /*fetches=*/0, TOO_SHORT " size data field");
}

static void truncated_chunk_is_rejected(void **state)
{
    (void)state;
    const struct str segment = segment_with_chunk(/*encoding=*/1, "ab");
    const struct str within_length = str_sub(segment, 0, HEADER_BYTES + LENGTH_BYTES_MAX - 1);
    const struct str after_length = str_sub(segment, 0, HEADER_BYTES + LENGTH_BYTES_MAX);
    const struct str within_checksum = str_sub(segment, 0, segment.n - 1);

    expect_corrupt(read_chunk(within_length, FIRST_CHUNK), /*fetches=*/0,
                   TOO_SHORT " size data field");
    expect_corrupt(read_chunk(after_length, FIRST_CHUNK), /*fetches=*/2, TOO_SHORT);
    expect_corrupt(read_chunk(within_checksum, FIRST_CHUNK), /*fetches=*/2, TOO_SHORT);
    assert_int_equal(read_chunk(after_length, FIRST_CHUNK).last_fetch_bytes,
                     strlen("ab") + OVERHEAD_BYTES_MAX);
}

static void chunk_with_an_unterminated_length_is_rejected(void **state)
{
    (void)state;
    const struct str segment = bytes_of(HEADER "ffffffffffffffffffffffffffffffff");

    expect_corrupt(read_chunk(segment, FIRST_CHUNK), /*fetches=*/1, TOO_SHORT);
}

static void chunk_with_damaged_data_fails_its_checksum(void **state)
{
    (void)state;
    enum { ENCODING_AT = 9, DATA_AT = 10, CHECKSUM_AT = 12 };
    const struct str segment = corrupted(segment_with_chunk(/*encoding=*/1, "ab"), DATA_AT);
    const uint32_t stored = get_be32(segment.p + CHECKSUM_AT);
    const uint32_t actual = crc32c(0, segment.p + ENCODING_AT, CHECKSUM_AT - ENCODING_AT);

    expect_corrupt(read_chunk(segment, FIRST_CHUNK), /*fetches=*/2,
                   text_of("checksum mismatch expected:%x, actual:%x", stored, actual).p);
}

static void failed_fetch_ends_the_read_with_its_error(void **state)
{
    (void)state;
    const struct str segment = segment_with_chunk(/*encoding=*/1, "ab");

    for (size_t failing_fetch = 1; failing_fetch <= 2; failing_fetch++) {
        w.calls_to_fault = failing_fetch;
        const struct chunk_read result = read_chunk(segment, FIRST_CHUNK);
        assert_rejected(result.ok, ERR_IO, "fault");
        assert_int_equal(result.fetches, failing_fetch);
    }
}

/* ---- Eviction during a scan ---- */

/* An eviction starts MARGIN_BYTES before the range that was read. The positions in these tests
 * count from that offset, so that the start of the file cuts off no eviction. */
enum { MARGIN_BYTES = 256 << 10, SHORT_FILE_END = 150, MIB = 1 << 20 };
enum { LONG_FILE, SHORT_FILE };

struct test_scan {
    struct file_map files[2];
    struct segments_reader reader;
    struct segments_scan state;
};

static struct test_scan *start_scan(size_t trail_bytes)
{
    struct test_scan *scan = ARENA_NEW(&w.arena, struct test_scan);
    scan->files[LONG_FILE] = (struct file_map){ .fs = w.fs, .map.n = 1024 * MIB };
    scan->files[SHORT_FILE] =
        (struct file_map){ .fs = w.fs, .map.n = MARGIN_BYTES + SHORT_FILE_END };
    scan->reader = (struct segments_reader){ .files = scan->files, .files_count = 2 };
    scan->state = (struct segments_scan){ .trail_bytes = trail_bytes };
    return scan;
}

static void scan_at(struct test_scan *scan, uint64_t file_index, uint64_t position)
{
    segments_scan_at(&scan->reader, &scan->state, chunk_ref(file_index, MARGIN_BYTES + position));
}

static void end_scan(struct test_scan *scan)
{
    segments_scan_end(&scan->reader, &scan->state);
}

/* Checks that only this range and its margin were evicted since the last check. */
static void expect_eviction(int from, int to)
{
    assert_string_equal(taken(&w.forgotten), text_of("%d+%d ", from, MARGIN_BYTES + to - from).p);
}

static void expect_no_eviction(void)
{
    assert_string_equal(taken(&w.forgotten), "");
}

static void scan_without_a_read_evicts_nothing(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/100);

    end_scan(scan);
    expect_no_eviction();
}

static void short_scan_evicts_nothing(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/100);

    scan_at(scan, LONG_FILE, 10);
    scan_at(scan, LONG_FILE, 109);
    end_scan(scan);
    expect_no_eviction();
}

static void long_scan_evicts_as_it_advances_and_when_it_ends(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/100);

    scan_at(scan, LONG_FILE, 10);
    scan_at(scan, LONG_FILE, 110);
    expect_eviction(10, 110);

    scan_at(scan, LONG_FILE, 209);
    end_scan(scan);
    expect_eviction(110, 209);
}

static void repeated_and_earlier_reads_do_not_advance_a_scan(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/100);

    scan_at(scan, LONG_FILE, 10);
    scan_at(scan, LONG_FILE, 110);
    expect_eviction(10, 110);

    scan_at(scan, LONG_FILE, 110);
    scan_at(scan, LONG_FILE, 210);
    expect_eviction(110, 210);

    scan_at(scan, LONG_FILE, 5);
    scan_at(scan, LONG_FILE, 50);
    end_scan(scan);
    expect_eviction(210, 210);
}

static void eviction_stops_at_the_end_of_the_file(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/100);

    scan_at(scan, LONG_FILE, 10);
    scan_at(scan, SHORT_FILE, 60);
    scan_at(scan, SHORT_FILE, 200);
    expect_eviction(60, SHORT_FILE_END);

    scan_at(scan, LONG_FILE, 300);
    end_scan(scan);
    expect_eviction(200, SHORT_FILE_END);
}

static void scan_starts_again_in_another_file(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/100);

    scan_at(scan, LONG_FILE, 10);
    scan_at(scan, LONG_FILE, 110);
    expect_eviction(10, 110);

    scan_at(scan, SHORT_FILE, 120);
    expect_eviction(110, 110);

    end_scan(scan);
    expect_no_eviction();
}

static void default_scan_below_1_mib_evicts_nothing(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/0);

    scan_at(scan, LONG_FILE, 0);
    scan_at(scan, LONG_FILE, MIB - 1);
    end_scan(scan);
    expect_no_eviction();
}

static void default_scan_evicts_after_1_mib(void **state)
{
    (void)state;
    struct test_scan *scan = start_scan(/*trail_bytes=*/0);

    scan_at(scan, LONG_FILE, 0);
    scan_at(scan, LONG_FILE, MIB);
    expect_eviction(0, MIB);

    end_scan(scan);
    expect_eviction(MIB, MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(block_without_series_has_no_file),
        FIXTURE_TEST(series_that_fits_stays_in_the_current_file),
        FIXTURE_TEST(series_that_does_not_fit_starts_a_new_file),
        FIXTURE_TEST(series_larger_than_a_file_is_split),
        FIXTURE_TEST(chunk_that_does_not_fit_starts_a_new_file),
        FIXTURE_TEST(chunk_larger_than_the_limit_gets_its_own_file),
        FIXTURE_TEST(chunk_length_of_128_takes_a_second_byte),
        FIXTURE_TEST(finished_files_are_numbered_and_survive_a_crash),
        FIXTURE_TEST(every_failed_file_system_call_is_reported),
        FIXTURE_TEST(chunk_larger_than_the_buffer_reports_a_write_error_at_once),
        FIXTURE_TEST(file_whose_name_is_not_a_number_is_ignored),
        FIXTURE_TEST(file_with_an_invalid_header_is_rejected),
        FIXTURE_TEST(block_with_too_many_files_is_rejected),
        FIXTURE_TEST(chunk_is_fetched_after_its_length),
        FIXTURE_TEST(reference_outside_the_chunks_is_rejected_without_a_fetch),
        FIXTURE_TEST(truncated_chunk_is_rejected),
        FIXTURE_TEST(chunk_with_an_unterminated_length_is_rejected),
        FIXTURE_TEST(chunk_with_damaged_data_fails_its_checksum),
        FIXTURE_TEST(failed_fetch_ends_the_read_with_its_error),
        FIXTURE_TEST(scan_without_a_read_evicts_nothing),
        FIXTURE_TEST(short_scan_evicts_nothing),
        FIXTURE_TEST(long_scan_evicts_as_it_advances_and_when_it_ends),
        FIXTURE_TEST(repeated_and_earlier_reads_do_not_advance_a_scan),
        FIXTURE_TEST(eviction_stops_at_the_end_of_the_file),
        FIXTURE_TEST(scan_starts_again_in_another_file),
        FIXTURE_TEST(default_scan_below_1_mib_evicts_nothing),
        FIXTURE_TEST(default_scan_evicts_after_1_mib),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
