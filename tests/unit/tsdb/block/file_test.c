/* Tests buffered output, mapped input, paths and file names. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/file.h"

static struct file_out open_with_4_byte_buffer(void)
{
    struct file_out o;
    assert_true(file_out_open(&o, w.fs, STR("f"), &w.err));
    assert_int_equal(o.buffer_bytes, 128 * 1024);
    o.buffer_bytes = 4;
    return o;
}

static void block_file_paths_are_formatted_and_truncated(void **state)
{
    (void)state;
    struct path p = { 0 };
    assert_text(path_set(&p, "%s/%d", "a", 1), "a/1");
    assert_text(path_set(&p, "b"), "b");
    path_deinit(&p);
    assert_null(p.text.p);
    assert_text(PATH("%s/%d", "a", 1), "a/1");
    assert_int_equal(PATH("%5000d", 1).n, 4096);
}

static void block_file_output_is_buffered_until_full(void **state)
{
    (void)state;
    memfs_put(w.disk, STR("f"), STR("what was there before"));
    struct file_out o = open_with_4_byte_buffer();
    char memory[8];
    file_out_append(&o, "ab", 2);
    file_out_append(&o, "cd", 2);
    assert_text(file(STR("f")), "");
    file_out_append(&o, "e", 1);
    assert_int_equal(file_out_size(&o), 5);
    assert_text(file_out_read(&o, 1, memory, 3), "bcd");
    assert_text(file(STR("f")), "abcd");

    /* Reading bytes that are still buffered causes the second write. */
    assert_text(file_out_read(&o, 1, memory, 4), "bcde");
    assert_text(file_out_read(&o, 3, memory, 8), "de");
    assert_text(file_out_read(&o, 5, memory, 8), "");
    assert_int_equal(memfs_writes(w.disk), 2);
    file_out_append(&o, "f", 1);
    assert_true(file_out_finish(&o, &w.err));
    assert_null(o.file);
    file_out_abandon(&o);
    memfs_crash(w.disk, NULL);
    assert_text(file(STR("f")), "abcdef");
}

/* The second write to disk fails. Nothing is read, written or synced after that. */
static void block_file_keeps_first_write_error(void **state)
{
    (void)state;
    struct file_out o = open_with_4_byte_buffer();
    char memory[8];
    w.calls_to_fault = 2;
    for (int i = 0; i < 4; i++)
        file_out_append(&o, "abc", 3);
    assert_text(file_out_read(&o, 0, memory, 3), "");
    assert_rejected(file_out_finish(&o, &w.err), ERR_IO, "fault");
    assert_text(file(STR("f")), "abc");
    assert_int_equal(memfs_syncs(w.disk), 0);
}

static void truncated_block_file_is_detected(void **state)
{
    (void)state;
    struct file_out o = open_with_4_byte_buffer();
    char memory[8];
    file_out_append(&o, "abcd", 4);
    assert_text(file_out_read(&o, 0, memory, 8), "abcd");
    assert_true(w.fs->truncate(w.fs, o.file, 3, &w.err));
    assert_text(file_out_read(&o, 2, memory, 8), "");
    assert_rejected(file_out_finish(&o, &w.err), ERR_IO,
                    "file is shorter than the data written to it");
}

static bool map_file(void)
{
    struct file_map m;
    if (!file_map_open(&m, w.fs, STR("f"), &w.err))
        return false;
    file_map_detach(&m);
    assert_null(m.file);
    assert_text(str_of((const char *)m.map.p, m.map.n), file(STR("f")).p);
    file_map_close(&m);
    assert_null(m.fs);
    file_map_close(&m);
    return true;
}

/* The counts are file system calls: open, size and map. An empty file needs no map call. */
static void only_non_empty_block_files_are_mapped(void **state)
{
    (void)state;
    memfs_put(w.disk, STR("f"), STR("a"));
    assert_int_equal(check_each_fault_is_reported(map_file), 3);
    memfs_put(w.disk, STR("f"), STR(""));
    assert_int_equal(check_each_fault_is_reported(map_file), 2);
}

/* Each eviction starts 256 KiB (262144 bytes) early and is clamped to the file. w.forgotten lists
 * the ranges as "offset+length". A range beyond the file, or a file system without `forget`, adds
 * none. */
static void mapped_file_eviction_includes_earlier_pages(void **state)
{
    (void)state;
    const struct file_map m = { .fs = w.fs, .map.n = 1000000 };
    file_map_evict(&m, 5, 9);
    file_map_evict(&m, 262145, 300000);
    file_map_evict(&m, 362144, UINT64_MAX);
    file_map_evict(&m, 1262144, UINT64_MAX);
    w.fs->forget = NULL;
    file_map_evict(&m, 5, 9);
    assert_string_equal(taken(&w.forgotten), "0+9 1+299999 100000+900000 ");
}

/* A numeric name has at most 20 digits and fits an int32_t. "-" marks a rejected name. */
static void block_file_names_are_iterated_and_parsed_as_numbers(void **state)
{
    (void)state;
    struct str rest = STR("000012\0"
                          "2147483647\0"
                          "2147483648\0"
                          "00000000000000000007\0"
                          "000000000000000000007\0"
                          "1.tmp\0"
                          "a"),
               name;
    struct buf b = { 0 };
    for (uint32_t n; file_names_next(&rest, &name);)
        buf_str(&b, file_name_number(name, &n) ? text_of("%u ", n) : STR("- "));
    assert_string_equal(taken(&b), "12 2147483647 - 7 - - - ");
    rest = STR("");
    assert_false(file_names_next(&rest, &name));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(block_file_paths_are_formatted_and_truncated),
        FIXTURE_TEST(block_file_output_is_buffered_until_full),
        FIXTURE_TEST(block_file_keeps_first_write_error),
        FIXTURE_TEST(truncated_block_file_is_detected),
        FIXTURE_TEST(only_non_empty_block_files_are_mapped),
        FIXTURE_TEST(mapped_file_eviction_includes_earlier_pages),
        FIXTURE_TEST(block_file_names_are_iterated_and_parsed_as_numbers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
