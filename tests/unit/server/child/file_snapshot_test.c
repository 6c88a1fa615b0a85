/* Tests that a decoded snapshot shows the files as they were when the original read them. */
#include "server/child/file_snapshot.h"

#include "base/glob.h"
#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void check_file(struct fs *fs, const char *path, const char *expected)
{
    struct buf text = { 0 };
    struct err err;
    assert_true(fs_read_file(fs, str_c(path), /*limit_bytes=*/100, &text, &err));
    assert_string_equal(buf_view(&text).p, expected);
    buf_deinit(&text);
}

static size_t count_matches(struct fs *fs, const char *pattern)
{
    struct buf names = { 0 };
    struct err err;
    size_t n = 0;
    assert_true(glob_list(fs, str_c(pattern), &names, &err));
    for (size_t i = 0; i < names.n; i++)
        n += names.p[i] == 0;
    buf_deinit(&names);
    return n;
}

static void config_file_snapshot_hides_later_changes_until_cleared(void **state)
{
    (void)state;
    struct memfs *disk = memfs_new();
    struct file_snapshot *original = file_snapshot_new(memfs_fs(disk)),
                         *copy = file_snapshot_new(memfs_fs(disk));
    struct buf encoded = { 0 };
    struct err err;
    memfs_put(disk, STR("/rules/a.yml"), STR("old"));
    memfs_put(disk, STR("/rules/empty.yml"), STR(""));

    struct fs *fs = file_snapshot_fs(original);
    assert_int_equal(count_matches(fs, "/rules/*.yml"), 2);
    assert_int_equal(count_matches(fs, "/absent/*.yml") + count_matches(fs, "/late.yml"), 0);
    check_file(fs, "/rules/a.yml", "old");
    check_file(fs, "/rules/empty.yml", "");
    assert_false(fs_read_file(fs, STR("/absent/b.yml"), /*limit_bytes=*/100, &encoded, &err));
    file_snapshot_encode(original, &encoded);

    static const char *const paths[] = { "/rules/a.yml", "/rules/empty.yml", "/rules/b.yml",
                                         "/absent/b.yml", "/late.yml" };
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        memfs_put(disk, str_c(paths[i]), STR("new"));

    fs = file_snapshot_fs(copy);
    file_snapshot_decode(copy, buf_view(&encoded));
    assert_int_equal(count_matches(fs, "/rules/*.yml"), 2);
    assert_int_equal(count_matches(fs, "/absent/*.yml") + count_matches(fs, "/late.yml"), 0);
    check_file(fs, "/rules/a.yml", "old");
    check_file(fs, "/rules/empty.yml", "");
    check_file(fs, "/absent/b.yml", "new"); /* The failed read was not remembered. */

    file_snapshot_decode(copy, STR_EMPTY);
    assert_int_equal(count_matches(fs, "/rules/*.yml"), 3);
    check_file(fs, "/rules/a.yml", "new");

    buf_deinit(&encoded);
    file_snapshot_free(original);
    file_snapshot_free(copy);
    memfs_free(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(config_file_snapshot_hides_later_changes_until_cleared),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
