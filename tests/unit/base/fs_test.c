/* Tests the file and directory operations on the in-memory file system, with injected faults. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/fs.h"
#include "lib/memfs.h"

static int setup(void **state)
{
    *state = memfs_new();
    memfs_put(*state, STR("data/file"), STR("old"));
    return 0;
}

static int teardown(void **state)
{
    memfs_free(*state);
    return 0;
}

static bool file_has_content(struct memfs *m, const char *path, struct str want)
{
    struct buf b = { 0 };
    bool same = memfs_get(m, str_c(path), &b) && str_eq(buf_view(&b), want);
    buf_deinit(&b);
    return same;
}

/* The fixture's data/file contains "old", which exactly fits the limit of 3 bytes and is
 * appended. */
static void a_file_is_read_whole(void **state)
{
    struct memfs *m = *state;
    struct err err;
    struct buf b = { 0 };
    buf_c(&b, "before ");
    assert_true(fs_read_file(memfs_fs(m), STR("data/file"), 3, &b, &err));
    assert_string_equal(b.p, "before old");
    buf_deinit(&b);
}

/* The fixture's data/file has 3 bytes, and the limit is 2. */
static void reading_file_over_size_limit_fails_and_keeps_the_buffer(void **state)
{
    struct memfs *m = *state;
    struct err err;
    struct buf b = { 0 };
    buf_c(&b, "x");
    assert_false(fs_read_file(memfs_fs(m), STR("data/file"), 2, &b, &err));
    assert_int_equal(err.code, ERR_LIMIT);
    assert_string_equal(b.p, "x");
    assert_false(fs_read_file(memfs_fs(m), STR("data/none"), 2, &b, &err));
    assert_int_equal(err.code, ERR_NOT_FOUND);
    assert_string_equal(err.text, "open data/none: no such file or directory");
    buf_deinit(&b);
}

/* Stops the disk after 0, 1, 2, ... operations and crashes it, until the replacement succeeds. The
 * file must have the old or the new content, and the new one after a success. UINT64_MAX stops the
 * disk at once. Seed 0 loses all unsynced data, and the other seeds lose a random part. */
static void replace_file_is_atomic_at_every_crash_point(void **state)
{
    (void)state;
    const struct str new = STR("the new content");
    for (uint64_t stop = 0;; stop++) {
        for (uint64_t seed = 0; seed < 5; seed++) {
            struct memfs *m = memfs_new();
            memfs_put(m, STR("data/file"), STR("old"));
            struct memfs_faults faults = { .stop_after_ops = stop ? stop : UINT64_MAX };
            memfs_set_faults(m, &faults);
            struct err err;
            bool ok = fs_replace_file(memfs_fs(m), STR("data/file"), new, &err);
            struct rng rng;
            rng_seed(&rng, seed);
            memfs_crash(m, seed ? &rng : NULL);
            bool is_new = file_has_content(m, "data/file", new);
            assert_true(is_new || file_has_content(m, "data/file", STR("old")));
            if (ok)
                assert_true(is_new);
            memfs_free(m);
            if (ok && seed == 4)
                return;
        }
        assert_true(stop < 50);
    }
}

/* The fixture's data/file uses 3 of the disk's 10 bytes, so a temporary file of 10 bytes does not
 * fit. */
static void replacing_a_file_on_a_full_disk_keeps_the_old_one(void **state)
{
    struct memfs *m = *state;
    struct memfs_faults faults = { .capacity_bytes = 10 };
    memfs_set_faults(m, &faults);
    struct err err;
    assert_false(fs_replace_file(memfs_fs(m), STR("data/file"), STR("0123456789"), &err));
    assert_int_equal(err.code, ERR_LIMIT);
    assert_true(file_has_content(m, "data/file", STR("old")));
    assert_false(fs_exists(memfs_fs(m), STR("data/file.tmp")));
    memfs_set_faults(m, NULL);
    assert_true(fs_replace_file(memfs_fs(m), STR("data/file"), STR("0123456789"), &err));
    assert_true(file_has_content(m, "data/file", STR("0123456789")));
}

static void directory_trees_are_made_and_removed(void **state)
{
    struct memfs *m = *state;
    struct fs *fs = memfs_fs(m);
    struct err err;
    assert_true(fs_mkdir_all(fs, STR("/a/b/c"), &err));
    assert_true(fs_mkdir_all(fs, STR("/a/b/c"), &err));
    memfs_put(m, STR("a/b/f"), STR("1"));
    memfs_put(m, STR("a/b/c/g"), STR("2"));
    assert_true(fs_exists(fs, STR("a/b/c/g")));
    assert_true(fs_remove_tree(fs, STR("a/b"), &err));
    assert_false(fs_exists(fs, STR("a/b/c/g")));
    assert_false(fs_exists(fs, STR("a/b")));
    assert_true(fs_exists(fs, STR("a")));
    assert_true(fs_remove_tree(fs, STR("nowhere"), &err));

    /* The fixture's data/file is a regular file, so it cannot have a subdirectory. */
    assert_false(fs_mkdir_all(fs, STR("data/file/x"), &err));
}

static void unsynced_file_changes_are_lost_in_a_crash(void **state)
{
    struct memfs *m = *state;
    struct fs *fs = memfs_fs(m);
    struct err err;
    struct fs_file *f;
    assert_true(fs->open(fs, STR("data/new"), FS_WRITE | FS_CREATE, &f, &err));
    assert_true(fs->write(fs, f, 0, "abc", 3, &err));
    assert_true(fs->sync(fs, f, &err));
    assert_true(fs->sync_dir(fs, STR("data"), &err));
    assert_true(fs->write(fs, f, 3, "def", 3, &err));
    assert_true(file_has_content(m, "data/new", STR("abcdef")));
    memfs_crash(m, NULL);
    assert_true(file_has_content(m, "data/new", STR("abc")));

    /* A file that was opened before the crash is no longer usable. */
    assert_false(fs->write(fs, f, 3, "def", 3, &err));
    fs->close(fs, f);
}

static void second_lock_on_a_file_fails(void **state)
{
    struct memfs *m = *state;
    struct fs *fs = memfs_fs(m);
    struct err err;
    struct fs_file *a, *b;
    assert_true(fs->open(fs, STR("data/file"), FS_READ, &a, &err));
    assert_true(fs->open(fs, STR("data/file"), FS_READ, &b, &err));
    assert_true(fs->lock(fs, a, &err));
    assert_false(fs->lock(fs, b, &err));
    assert_int_equal(err.code, ERR_CONFLICT);
    fs->close(fs, a);
    assert_true(fs->lock(fs, b, &err));
    fs->close(fs, b);
}

static void path_splits_into_directory_and_name(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        { "a/b/c", "a/b", "c" }, { "c", ".", "c" }, { "/c", "/", "c" }, { "a/", "a", "" }
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_true(str_eq(fs_dir_of(str_c(cases[i][0])), str_c(cases[i][1])));
        assert_true(str_eq(fs_name_of(str_c(cases[i][0])), str_c(cases[i][2])));
    }
}

static bool report_size_zero(struct fs *fs, struct fs_file *f, uint64_t *size, struct err *err)
{
    (void)fs, (void)f, (void)err;
    *size = 0;
    return true;
}

static void file_without_size_is_read_to_end_within_limit(void **state)
{
    struct memfs *m = memfs_new();
    struct buf text = { 0 }, b = { 0 };
    struct err err;
    (void)state;
    buf_fill(&text, 'x', 10000);
    memfs_put(m, STR("f"), buf_view(&text));
    assert_false(fs_read_file(memfs_fs(m), STR("f"), 9999, &b, &err));
    assert_string_equal(err.text, "f: size of 10000 bytes exceeds the limit of 9999");

    /* With a reported size of 0, as in /proc, the limit must be enforced while reading. */
    memfs_fs(m)->size = report_size_zero;
    assert_false(fs_read_file(memfs_fs(m), STR("f"), 9999, &b, &err));
    assert_string_equal(err.text, "f: size exceeds the limit of 9999 bytes");
    assert_int_equal(b.n, 0);
    assert_true(fs_read_file(memfs_fs(m), STR("f"), 10000, &b, &err));
    assert_string_equal(b.p, text.p);
    buf_deinit(&text);
    buf_deinit(&b);
    memfs_free(m);
}

static void replace_file_succeeds_with_leftover_temp_file(void **state)
{
    struct memfs *m = memfs_new();
    struct err err;
    (void)state;
    memfs_put(m, STR("f.tmp"), STR("half of something"));
    assert_true(fs_replace_file(memfs_fs(m), STR("f"), STR("new"), &err));
    assert_true(file_has_content(m, "f", STR("new")));
    assert_false(fs_replace_file(memfs_fs(m), STR("none/f"), STR("new"), &err));
    assert_int_equal(err.code, ERR_NOT_FOUND);
    memfs_free(m);
}

/* A tree with 64 levels below its root is removed. One with 65 is an error, and its root
 * remains. */
static void remove_tree_limits_depth_and_reports_errors(void **state)
{
    (void)state;
    for (size_t depth = 64; depth <= 65; depth++) {
        struct memfs *m = memfs_new();
        struct buf path = { 0 };
        struct err err = { 0 };
        for (size_t i = 0; i <= depth; i++)
            buf_c(&path, i ? "/d" : "d");
        assert_true(fs_mkdir_all(memfs_fs(m), STR_EMPTY, &err) &&
                    fs_mkdir_all(memfs_fs(m), buf_view(&path), &err));

        /* Creating directories fails while the disk rejects every operation. */
        memfs_set_faults(m, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
        assert_false(fs_mkdir_all(memfs_fs(m), STR("e/f"), &err));
        memfs_set_faults(m, NULL);
        assert_int_equal(fs_remove_tree(memfs_fs(m), STR("d"), &err), depth == 64);
        assert_int_equal(fs_exists(memfs_fs(m), STR("d")), depth > 64);
        assert_true(depth == 64 ||
                    str_ends(err_text(&err), STR("/d: more than 64 directories deep")));
        buf_deinit(&path);
        memfs_free(m);
    }
}

static bool (*real_read)(struct fs *fs, struct fs_file *f, uint64_t at, void *p, size_t n,
                         size_t *got, struct err *err);

static bool fail_read_after_offset_zero(struct fs *fs, struct fs_file *f, uint64_t at, void *p,
                                        size_t n, size_t *got, struct err *err)
{
    return at == 0 ? real_read(fs, f, at, p, n, got, err) : err_set(err, ERR_IO, "bad sector");
}

static bool fail_listing(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    (void)fs, (void)path, (void)out;
    return err_set(err, ERR_IO, "no list");
}

static void file_read_and_list_errors_are_reported_without_changes(void **state)
{
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct buf b = { 0 };
    struct err err;
    (void)state;
    memfs_put(m, STR("d/f"), STR("abc"));
    real_read = fs->read;
    fs->read = fail_read_after_offset_zero;
    fs->list = fail_listing;
    assert_false(fs_read_file(fs, STR("d/f"), 9, &b, &err));
    assert_string_equal(err.text, "bad sector");
    assert_string_equal(b.p, "");
    assert_false(fs_remove_tree(fs, STR("d"), &err));
    assert_string_equal(err.text, "no list");

    /* A failed sync keeps the old content and removes the temporary file. */
    memfs_set_faults(m, &(struct memfs_faults){ .fail_sync_at = 1 });
    assert_false(fs_replace_file(fs, STR("d/f"), STR("new"), &err));
    assert_true(file_has_content(m, "d/f", STR("abc")) && !fs_exists(fs, STR("d/f.tmp")));
    buf_deinit(&b);
    memfs_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(path_splits_into_directory_and_name),
        cmocka_unit_test_setup_teardown(a_file_is_read_whole, setup, teardown),
        cmocka_unit_test_setup_teardown(reading_file_over_size_limit_fails_and_keeps_the_buffer,
                                        setup, teardown),
        cmocka_unit_test(replace_file_is_atomic_at_every_crash_point),
        cmocka_unit_test_setup_teardown(replacing_a_file_on_a_full_disk_keeps_the_old_one, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(directory_trees_are_made_and_removed, setup, teardown),
        cmocka_unit_test_setup_teardown(unsynced_file_changes_are_lost_in_a_crash, setup, teardown),
        cmocka_unit_test_setup_teardown(second_lock_on_a_file_fails, setup, teardown),
        cmocka_unit_test(file_without_size_is_read_to_end_within_limit),
        cmocka_unit_test(replace_file_succeeds_with_leftover_temp_file),
        cmocka_unit_test(remove_tree_limits_depth_and_reports_errors),
        cmocka_unit_test(file_read_and_list_errors_are_reported_without_changes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
