/* Tests the files in chunks_head: their format, the detection of corruption, and the buffering of
 * chunks while writes fail. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "lib/memfs.h"
#include "tsdb/head/mapper_int.h"
#include "unit/tsdb/hex.h"

#define HEADER "0130bc91 01 000000 "
#define PLACE  "0000000000000007 000000000000000a 0000000000000014 "
#define CHUNK  PLACE "81 03 000278" /* The checksum follows. */
#define ZEROS  "0000000000000000 0000000000000000 0000000000000000 "

enum { CHUNK_BYTES = 33 };

static struct memfs *disk;
static struct mapper m;
static struct buf text, scratch;
static struct err err;

static int setup(void **state)
{
    (void)state;
    disk = memfs_new();
    m.fs = NULL;
    return 0;
}

static void close_mapper(void)
{
    if (m.fs)
        mapper_close(&m);
    m.fs = NULL;
}

static int teardown(void **state)
{
    (void)state;
    close_mapper();
    memfs_free(disk);
    buf_deinit(&text);
    buf_deinit(&scratch);
    return 0;
}

static bool reopen_mapper(bool read_only)
{
    close_mapper();
    if (!mapper_open(&m, memfs_fs(disk), STR("c"), read_only, &err))
        m.fs = NULL;
    return m.fs != NULL;
}

static uint64_t chunk_ref_at(uint32_t file, uint32_t offset)
{
    return (uint64_t)file << 32 | offset;
}

/* Writes a chunk of n bytes: a header that claims two samples, padded with the letter x. */
static uint64_t write_chunk(size_t n)
{
    buf_reset(&text);
    buf_be16(&text, 2);
    buf_fill(&text, 'x', n - 2);
    return mapper_write(
        &m,
        &(struct mapped_chunk){
            .series_ref = 7, .mint = 10, .maxt = 20, .encoding = 1, .out_of_order = true },
        buf_view(&text));
}

/* Checks that the chunk at ref has n bytes as written, and does not point into the write buffer. */
static void assert_chunk(uint64_t ref, size_t n)
{
    uint8_t encoding;
    struct str bytes;
    buf_c(&scratch, "of another");
    assert_true(mapper_read(&m, ref, &scratch, &encoding, &bytes, &err));
    assert_true(encoding == 1 && bytes.n == n && get_be16(bytes.p) == 2 && bytes.p[n - 1] == 'x');
    assert_true(m.pending.n == 0 || bytes.p < m.pending.p || bytes.p >= m.pending.p + m.pending.n);
}

static void assert_unreadable(uint64_t ref, const char *why)
{
    uint8_t encoding;
    struct str bytes;
    assert_false(mapper_read(&m, ref, &scratch, &encoding, &bytes, &err));
    assert_string_equal(err.text, why);
}

/* Checks the files in the directory, listed as "name:size". */
static void assert_files(const char *wanted)
{
    struct fs *fs = memfs_fs(disk);
    struct buf names = { 0 };
    struct str name;
    struct fs_stat st;
    buf_reset(&text);
    assert_true(fs->list(fs, STR("c"), &names, &err));
    for (struct str rest = buf_view(&names); file_names_next(&rest, &name);) {
        assert_true(fs->stat(fs, PATH("c/%.*s", STR_ARG(name)), &st, &err));
        buf_printf(&text, "%s%.*s:%d", text.n ? " " : "", STR_ARG(name), (int)st.size_bytes);
    }
    assert_string_equal(buf_view(&text).p, wanted);
    buf_deinit(&names);
}

/* Creates a file from hex. A # stands for the checksum of the bytes since the header or the
 * previous checksum. */
static void create_hex_file(const char *path, const char *hex)
{
    struct buf b = { 0 };
    struct str piece;
    size_t from = 8;
    for (struct str rest = str_c(hex); str_split(&rest, '#', &piece);) {
        buf_unhex(&b, PATH("%.*s", STR_ARG(piece)).p);
        if (piece.p[piece.n] == '#') {
            buf_be32(&b, crc32c(0, b.p + from, b.n - from));
            from = b.n;
        }
    }
    memfs_put(disk, str_c(path), buf_view(&b));
    buf_deinit(&b);
}

static void note(void *arg, const struct mapped_chunk *c)
{
    buf_printf(arg, "%d[%d,%d] at %llx: of %u%s; ", (int)c->series_ref, (int)c->mint, (int)c->maxt,
               (unsigned long long)c->ref, c->encoding, c->out_of_order ? ", late" : "");
}

/* Two chunks with 3 bytes of data stay buffered until the mapper closes, so the file has only its
 * 8-byte header at first. In the expected bytes, "#" is a checksum. */
static void head_chunk_file_has_header_and_checksummed_chunks(void **state)
{
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/false));
    assert_files("");
    assert_int_equal(write_chunk(3), chunk_ref_at(1, 8));
    assert_int_equal(write_chunk(3), chunk_ref_at(1, 8 + CHUNK_BYTES));
    assert_int_equal(mapper_pending_bytes(&m), 2 * CHUNK_BYTES);
    assert_files("000001:8");
    close_mapper();
    create_hex_file("wanted", HEADER CHUNK "#" CHUNK "#");
    buf_reset(&text);
    assert_true(memfs_get(disk, STR("c/000001"), &text) &&
                memfs_get(disk, STR("wanted"), &scratch));
    assert_true(str_eq(buf_view(&text), buf_view(&scratch)));
}

/* Each case is { contents of the second of three files, chunks found, error }. PLACE is series 7
 * with the times 10 and 20. The encoding (plus 0x80 if out of order), length, data and checksum (#)
 * follow it. */
static void head_chunk_scan_stops_at_zeros_and_reports_corruption(void **state)
{
    static const char *const cases[][3] = {
        { HEADER, "", "" },
        { HEADER "00", "", "" },
        { HEADER PLACE "01 04 01027878 #", "7[10,20] at 200000008: of 1; ", "" },
        { HEADER PLACE "82 04 00027878 #" PLACE "03 04 00017878 # 0000",
          "7[10,20] at 200000008: of 2, late; 7[10,20] at 20000002a: of 3; ", "" },
        { HEADER PLACE "01 02 0002 #" ZEROS ZEROS, "7[10,20] at 200000008: of 1; ", "" },
        { HEADER "01", "", "head chunk file has some unread data" },
        { HEADER CHUNK "#", "", "head chunk file has some unread data" },
        { HEADER ZEROS "01 04 00027878 #", "", "head chunk file has some unread data" },
        { HEADER ZEROS ZEROS "01", "", "head chunk file has some unread data" },
        { HEADER PLACE "01 05 00027878 #", "", "head chunk file ends inside a chunk" },
        { HEADER PLACE "01 01 00 #" ZEROS, "", "head chunk file ends inside a chunk" },
        { "0130bc92 01 000000", "", "c/000002: invalid magic number 130bc92" },
        { "0130bc91 02 000000", "", "c/000002: invalid chunk format version 2" },
    };
    (void)state;
    create_hex_file("c/000001", HEADER);
    create_hex_file("c/000003", HEADER);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint32_t bad = 0;
        create_hex_file("c/000002", cases[i][0]);
        assert_true(reopen_mapper(/*read_only=*/false));
        buf_reset(&text);
        assert_int_equal(mapper_walk(&m, note, &text, &bad, &err), !*cases[i][2]);
        assert_string_equal(buf_view(&text).p, cases[i][1]);
        assert_int_equal(bad, *cases[i][2] ? 2 : 0);
        if (bad)
            assert_string_equal(
                err.text,
                PATH("iterate on on-disk chunks: corruption in head chunk file c/000002: %s",
                     cases[i][2])
                    .p);
    }
    create_hex_file("c/000002", HEADER PLACE "01 04 00027878 00000001");
    assert_true(reopen_mapper(/*read_only=*/false));
    assert_false(mapper_walk(&m, note, &text, &(uint32_t){ 0 }, &err));
    assert_non_null(strstr(err.text, "c/000002: checksum mismatch expected:1, actual:"));
}

/* Each case adds one file next to the valid file 9. A read-only open must change nothing. `files`
 * lists "name:size" after a writable open, which removes a temporary file, or a last file without a
 * magic number. A NULL read_only_error means the same as `error`. */
static void opening_head_chunks_removes_temp_files_and_rejects_torn(void **state)
{
    static const struct {
        const char *name, *hex, *files, *error, *read_only_error;
    } cases[] = {
        { "c/000010", "0130bc", "9:8", "",
          "c/000010: invalid head chunk file header: invalid size" },
        { "c/000010", "00000000 01 000000", "9:8", "", "c/000010: invalid magic number 0" },
        { "c/000010", "0130bc91", "000010:4 9:8",
          "c/000010: invalid head chunk file header: invalid size", NULL },
        { "c/000008", "0130bc91 01 0000", "000008:7 9:8",
          "c/000008: invalid head chunk file header: invalid size", NULL },
        { "c/000010", HEADER, "000010:8 9:8", "", NULL },
        { "c/000011", HEADER, "000011:8 9:8",
          "found unsequential head chunk files c/000009 (index: 9) and c/000011 (index: 11)",
          NULL },
        { "c/000010.tmp", HEADER, "9:8", "", NULL },
        { "c/x.tmp", "00", "9:8 x.tmp:1", "", NULL },
        { "c/000010.old", "00", "000010.old:1 9:8", "", NULL },
    };
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/true));
    assert_false(fs_exists(memfs_fs(disk), STR("c")));
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_true(fs_remove_tree(memfs_fs(disk), STR("c"), &err));
        create_hex_file("c/9", HEADER);
        create_hex_file(cases[i].name, cases[i].hex);
        const uint64_t ops = memfs_ops(disk);
        assert_string_equal(reopen_mapper(/*read_only=*/true) ? "" : err.text,
                            cases[i].read_only_error ? cases[i].read_only_error : cases[i].error);
        assert_int_equal(memfs_ops(disk), ops);
        assert_string_equal(reopen_mapper(/*read_only=*/false) ? "" : err.text, cases[i].error);
        assert_files(cases[i].files);
    }
}

/* The chunks are read from the write buffer (stage 0), from the open file after a flush (1), and
 * from a mapping after reopening (2). References that are not the start of a chunk fail in every
 * stage. */
static void head_chunk_is_read_from_buffer_open_file_and_mapping(void **state)
{
    static const size_t sizes[] = { 3, 992, 993, 994, 5000, 4 };
    uint64_t refs[ARRAY_LEN(sizes)];
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/false));
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++)
        refs[i] = write_chunk(sizes[i]);
    const uint64_t end = refs[ARRAY_LEN(sizes) - 1] + 34;
    for (int stage = 0; stage < 3; stage++) {
        for (size_t i = 0; i < ARRAY_LEN(sizes); i++)
            assert_chunk(refs[i], sizes[i]);
        assert_int_equal(m.files[0]->map.p != NULL, stage == 2);
        assert_unreadable(chunk_ref_at(1, 7), "head chunk file index 1 does not exist on disk");
        assert_unreadable(chunk_ref_at(3, 8), "head chunk file index 3 does not exist on disk");
        assert_unreadable(end, stage < 2 ? "head chunk reference past the end of file 1"
                                         : "head chunk at 8178 of file 1 is corrupt");
        assert_unreadable(end - 25, stage < 2 ? "head chunk ends inside its header"
                                              : "head chunk at 8153 of file 1 is corrupt");
        assert_unreadable(chunk_ref_at(1, 9), stage < 2 ? "head chunk: checksum mismatch"
                                                        : "head chunk at 9 of file 1 is corrupt");
        assert_true(stage == 0 ? mapper_flush(&m, &err) : reopen_mapper(/*read_only=*/false));
        assert_int_equal(mapper_pending_bytes(&m), 0);
    }
}

static bool no_mapping(struct fs *fs, struct fs_file *f, struct fs_map *map, struct err *why)
{
    (void)fs, (void)f;
    *map = (struct fs_map){ (const uint8_t *)"x", 1 };
    return err_set(why, ERR_IO, "no mapping");
}

/* The file has a valid chunk at offset 8, headers with huge lengths at 41 and 70, and a chunk with
 * a truncated checksum at 99. It is read through a mapping, and then with mapping disabled. */
static void head_chunk_longer_than_its_file_is_rejected(void **state)
{
    (void)state;
    create_hex_file("c/000001",
                    HEADER CHUNK "#" PLACE "01 80808040" PLACE "01 81808040" CHUNK "000000");
    assert_true(reopen_mapper(/*read_only=*/false));
    assert_unreadable(chunk_ref_at(1, 99), "head chunk at 99 of file 1 is corrupt");
    assert_true(reopen_mapper(/*read_only=*/false));
    memfs_fs(disk)->map = no_mapping;
    assert_chunk(chunk_ref_at(1, 8), 3);
    assert_unreadable(chunk_ref_at(1, 70), "head chunk ends inside its header");
    assert_unreadable(chunk_ref_at(1, 99), "head chunk reference past the end of file 1");
    memfs_set_faults(disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    assert_unreadable(chunk_ref_at(1, 8), "memfs read: input/output error");
}

static void head_chunk_file_is_synced_before_next_is_created(void **state)
{
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/false));
    assert_true(memfs_fs(disk)->sync_dir(memfs_fs(disk), STR("."), &err));

    /* A file has room for two chunks of 3 bytes, but not for one of 3 and one of 4. */
    m.file_bytes_max = 8 + CHUNK_BYTES + 3 + 34;
    write_chunk(3);
    assert_true(mapper_flush(&m, &err));
    assert_int_equal(write_chunk(3), chunk_ref_at(1, 8 + CHUNK_BYTES));
    assert_int_equal(write_chunk(3), chunk_ref_at(2, 8));
    assert_int_equal(write_chunk(4), chunk_ref_at(3, 8));

    /* A flush does not sync, so the crash loses only the chunk in the open file 3. */
    const uint64_t syncs = memfs_syncs(disk);
    assert_true(mapper_flush(&m, &err));
    assert_int_equal(memfs_syncs(disk), syncs);
    memfs_crash(disk, NULL);
    assert_files("000001:74 000002:41 000003:8");
    assert_true(reopen_mapper(/*read_only=*/false) && mapper_flush(&m, &err));
    assert_int_equal(memfs_syncs(disk), syncs);
    assert_int_equal(write_chunk(3), chunk_ref_at(4, 8));
}

static void failed_head_chunk_write_is_retried_every_257th_chunk(void **state)
{
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/false));

    /* With 32 bytes of overhead, this chunk is one byte short of filling the buffer. */
    write_chunk(MAPPER_BUFFER_BYTES - 32 - 1);
    assert_int_equal(mapper_pending_bytes(&m), MAPPER_BUFFER_BYTES - 1);
    assert_true(mapper_flush(&m, &err));

    /* This one fills it, and the write fails. */
    memfs_set_faults(disk, &(struct memfs_faults){ .fail_write_at = 1 });
    const uint64_t first = write_chunk(MAPPER_BUFFER_BYTES - 32), writes = memfs_writes(disk);
    assert_true(m.stalled);

    /* The truncation requests a new file, which must wait until the retry has succeeded. */
    mapper_truncate(&m, 1);
    for (int i = 0; i < 256; i++)
        assert_int_equal(write_chunk(3) >> 32, 1);
    assert_int_equal(memfs_writes(disk), writes);
    assert_chunk(first, MAPPER_BUFFER_BYTES - 32);
    write_chunk(3);
    assert_int_equal(mapper_pending_bytes(&m), 0);
    assert_chunk(first, MAPPER_BUFFER_BYTES - 32);
    assert_int_equal(write_chunk(3), chunk_ref_at(2, 8));
}

/* The write or the sync of the first file's header fails. No file remains, and the chunks are read
 * from memory. A later flush writes the header and both chunks. */
static void failed_head_chunk_file_creation_cleans_up_and_buffers(void **state)
{
    static const struct memfs_faults faults[] = { { .fail_write_at = 1, .fail_writes = 2 },
                                                  { .fail_sync_at = 1 } };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        assert_true(reopen_mapper(/*read_only=*/false) && mapper_remove_from(&m, 0, &err));
        memfs_set_faults(disk, &faults[i]);
        assert_int_equal(write_chunk(MAPPER_BUFFER_BYTES), chunk_ref_at(1, 8));
        assert_int_equal(write_chunk(3), chunk_ref_at(1, 8 + MAPPER_BUFFER_BYTES + 32));
        assert_true(m.stalled && !mapper_watch(&m));
        assert_files("");
        assert_chunk(chunk_ref_at(1, 8), MAPPER_BUFFER_BYTES);
        assert_true(i == 1 || !mapper_flush(&m, &err));
        assert_true(mapper_flush(&m, &err));
        assert_files("000001:524361");
    }
}

/* The truncation requests a new file. Each fault hits another step of the switch, so file 1 ends up
 * with five chunks: 8 + 5 * 33 = 173 bytes. */
static void failed_head_chunk_file_rotation_keeps_using_open_file(void **state)
{
    static const struct memfs_faults faults[] = {
        { .fail_sync_at = 1 }, { .fail_sync_at = 2 }, { .fail_write_at = 2 }, { .fail_write_at = 1 }
    };
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/false));
    write_chunk(3);
    mapper_truncate(&m, 1);
    for (uint32_t i = 0; i < ARRAY_LEN(faults); i++) {
        memfs_set_faults(disk, &faults[i]);
        assert_int_equal(write_chunk(3), chunk_ref_at(1, 8 + (i + 1) * CHUNK_BYTES));
    }
    assert_true(mapper_flush(&m, &err));
    assert_int_equal(write_chunk(3), chunk_ref_at(2, 8));
    assert_files("000001:173 000002:8");
}

/* A truncation removes the files below a number, except for the newest, and makes the next chunk
 * start a new file. Files are listed as "name:size". */
static void removed_head_chunk_files_stay_readable_until_freed(void **state)
{
    (void)state;
    assert_true(reopen_mapper(/*read_only=*/false));
    for (uint32_t i = 1; i <= 4; i++) {
        assert_int_equal(write_chunk(3), chunk_ref_at(i, 8));
        mapper_truncate(&m, 1);
    }
    mapper_truncate(&m, 2);
    assert_files("000002:41 000003:41 000004:8");
    mapper_truncate(&m, 9);
    assert_files("000004:8");
    for (uint32_t i = 1; i <= 4; i++)
        assert_chunk(chunk_ref_at(i, 8), 3);
    mapper_free_dropped(&m);
    assert_unreadable(chunk_ref_at(3, 8), "head chunk file index 3 does not exist on disk");
    assert_true(reopen_mapper(/*read_only=*/false));
    mapper_truncate(&m, 9);
    assert_int_equal(write_chunk(3), chunk_ref_at(5, 8));
    assert_chunk(chunk_ref_at(4, 8), 3);
}

static void head_chunk_files_are_removed_newest_first_unless_read_only(void **state)
{
    (void)state;
    for (int i = 1; i <= 4; i++)
        create_hex_file(PATH("c/%06d", i).p, HEADER);

    /* A read-only mapper accepts all changes but leaves the four files as they are. */
    assert_true(reopen_mapper(/*read_only=*/true) && mapper_remove_from(&m, 3, &err));
    mapper_truncate(&m, 9);
    assert_int_equal(write_chunk(3), chunk_ref_at(3, 8));
    assert_true(mapper_flush(&m, &err));
    assert_chunk(chunk_ref_at(3, 8), 3);
    assert_true(reopen_mapper(/*read_only=*/false));
    assert_files("000001:8 000002:8 000003:8 000004:8");
    assert_true(mapper_remove_from(&m, 4, &err));

    /* The disk fails after one removal, which must be that of file 3. */
    memfs_set_faults(disk, &(struct memfs_faults){ .stop_after_ops = 1 });
    assert_false(mapper_remove_from(&m, 1, &err));
    memfs_set_faults(disk, NULL);
    assert_files("000001:8 000002:8");
}

/* mapper_watch() replaces a lost or short file with a header and one invalid byte, 9 bytes in all.
 * It returns true if it has just found a removed file and no truncated one. An I/O error does not
 * count as a loss. */
static void missing_or_short_head_chunk_file_is_marked_corrupt_once(void **state)
{
    (void)state;
    for (int i = 1; i <= 3; i++)
        create_hex_file(PATH("c/%06d", i).p, HEADER CHUNK "#");
    assert_true(reopen_mapper(/*read_only=*/false) && !mapper_watch(&m));
    assert_true(fs_remove_tree(memfs_fs(disk), STR("c/000002"), &err));
    memfs_set_faults(disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    assert_false(mapper_watch(&m));
    memfs_set_faults(disk, NULL);
    assert_true(mapper_watch(&m));
    assert_true(memfs_get(disk, STR("c/000002"), &scratch));
    buf_reset(&text);
    assert_true(str_eq(buf_view(&scratch), buf_unhex(&text, HEADER "ff")));
    const uint64_t ops = memfs_ops(disk);
    assert_false(mapper_watch(&m));
    assert_int_equal(memfs_ops(disk), ops);
    assert_true(fs_remove_tree(memfs_fs(disk), STR("c"), &err));
    create_hex_file("c/000003", HEADER CHUNK "000000");
    assert_false(mapper_watch(&m));
    assert_files("000001:9 000002:9 000003:9");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(head_chunk_file_has_header_and_checksummed_chunks, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(head_chunk_scan_stops_at_zeros_and_reports_corruption,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(opening_head_chunks_removes_temp_files_and_rejects_torn,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(head_chunk_is_read_from_buffer_open_file_and_mapping, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(head_chunk_longer_than_its_file_is_rejected, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(head_chunk_file_is_synced_before_next_is_created, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(failed_head_chunk_write_is_retried_every_257th_chunk, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(failed_head_chunk_file_creation_cleans_up_and_buffers,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(failed_head_chunk_file_rotation_keeps_using_open_file,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(removed_head_chunk_files_stay_readable_until_freed, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(head_chunk_files_are_removed_newest_first_unless_read_only,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(missing_or_short_head_chunk_file_is_marked_corrupt_once,
                                        setup, teardown),
    };
    log_set_fd(-1);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
