/* Tests the POSIX implementation of the file system interface. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/os/fs_posix.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static char dir[64];

static int make_dir(void **state)
{
    (void)state;
    snprintf(dir, sizeof dir, "/tmp/fs_posix_test.XXXXXX");
    return mkdtemp(dir) ? 0 : -1;
}

static int remove_dir(void **state)
{
    (void)state;
    struct err err;
    return fs_remove_tree(fs_posix(), str_c(dir), &err) ? 0 : -1;
}

/* Returns the path of `name` in the test directory. The last four results stay valid. */
static char *path(const char *name)
{
    static char p[4][128];
    static unsigned at;
    char *out = p[at++ % 4];
    snprintf(out, sizeof p[0], "%s/%s", dir, name);
    return out;
}

static struct fs_file *open_file(const char *name, unsigned flags)
{
    struct fs *fs = fs_posix();
    struct fs_file *file = NULL;
    struct err err;
    if (!fs->open(fs, str_c(path(name)), flags, &file, &err))
        fail_msg("%s", err.text);
    return file;
}

static void written_file_data_is_read_back_at_its_offset(void **state)
{
    (void)state;
    struct fs *fs = fs_posix();
    struct err err;
    struct fs_file *file = open_file("a", FS_READ | FS_WRITE | FS_CREATE);
    char got[16];
    size_t n;
    uint64_t size;

    assert_true(fs->write(fs, file, /*offset=*/3, "xyz", 3, &err));
    assert_true(fs->sync(fs, file, &err));
    assert_true(fs->read(fs, file, 0, got, sizeof got, &n, &err));
    assert_int_equal(n, 6);
    assert_memory_equal(got, "\0\0\0xyz", 6);
    assert_true(fs->truncate(fs, file, 4, &err));
    assert_true(fs->size(fs, file, &size, &err));
    assert_int_equal(size, 4);

    struct fs_map mapping;
    assert_true(fs->map(fs, file, &mapping, &err));
    assert_int_equal(mapping.n, 4);
    assert_int_equal(mapping.p[3], 'x');
    fs->unmap(fs, &mapping);
    fs->close(fs, file);
}

static void released_mapped_pages_keep_their_content(void **state)
{
    (void)state;
    struct fs *fs = fs_posix();
    struct err err;
    struct fs_file *file = open_file("mapped", FS_READ | FS_WRITE | FS_CREATE);
    struct buf content = { 0 };
    size_t page_bytes = (size_t)sysconf(_SC_PAGESIZE), sum_before = 0, sum_after = 0;

    /* The 64 pages are filled with their numbers, from 1 to 64. */
    for (size_t i = 0; i < 64 * page_bytes; i++)
        buf_byte(&content, (char)(i / page_bytes + 1));
    assert_true(fs->write(fs, file, /*offset=*/0, content.p, content.n, &err));

    struct fs_map mapping;
    assert_true(fs->map(fs, file, &mapping, &err));
    for (size_t i = 0; i < mapping.n; i += page_bytes)
        sum_before += mapping.p[i];
    fs->forget(fs, &mapping, 1, 50 * page_bytes);
    fs->forget(fs, &mapping, 0, 1); /* Less than a page has no effect. */
    for (size_t i = 0; i < mapping.n; i += page_bytes)
        sum_after += mapping.p[i];
    assert_int_equal(sum_before, 64 * 65 / 2);
    assert_int_equal(sum_after, sum_before);

    fs->unmap(fs, &mapping);
    fs->close(fs, file);
    buf_deinit(&content);
}

static void file_append_ignores_offset(void **state)
{
    (void)state;
    struct fs *fs = fs_posix();
    struct err err;
    struct buf b = { 0 };
    struct fs_file *file = open_file("log", FS_WRITE | FS_CREATE | FS_APPEND);
    assert_true(fs->write(fs, file, /*offset=*/0, "one", 3, &err));
    assert_true(fs->write(fs, file, /*offset=*/0, "two", 3, &err));
    fs->close(fs, file);
    assert_true(fs_read_file(fs, str_c(path("log")), 100, &b, &err));
    assert_string_equal(b.p, "onetwo");
    buf_deinit(&b);
}

static void file_system_error_texts_match_go(void **state)
{
    (void)state;
    struct fs *fs = fs_posix();
    struct fs_file *file;
    struct fs_stat st;
    struct err err;
    char want[256];

    assert_false(fs->open(fs, str_c(path("nope")), FS_READ, &file, &err));
    snprintf(want, sizeof want, "open %s: no such file or directory", path("nope"));
    assert_string_equal(err.text, want);
    assert_int_equal(err.code, ERR_NOT_FOUND);
    assert_false(fs->stat(fs, str_c(path("nope")), &st, &err));

    snprintf(want, sizeof want, "stat %s: no such file or directory", path("nope"));
    assert_string_equal(err.text, want);

    /* A path that contains a NUL byte is rejected. */
    assert_false(fs->open(fs, str_of("a\0b", 3), FS_READ, &file, &err));

    file = open_file("x", FS_WRITE | FS_CREATE | FS_EXCLUSIVE);
    fs->close(fs, file);
    assert_false(fs->open(fs, str_c(path("x")), FS_WRITE | FS_CREATE | FS_EXCLUSIVE, &file, &err));
    assert_int_equal(err.code, ERR_CONFLICT);
}

/* Creating a directory twice succeeds. A listing consists of sorted, NUL-terminated names. */
static void directories_are_made_listed_in_order_and_removed(void **state)
{
    (void)state;
    struct fs *fs = fs_posix();
    struct err err;
    struct buf b = { 0 };
    assert_true(fs->mkdir(fs, str_c(path("d")), &err));
    assert_true(fs->mkdir(fs, str_c(path("d")), &err));

    fs->close(fs, open_file("d/b", FS_WRITE | FS_CREATE));
    fs->close(fs, open_file("d/a", FS_WRITE | FS_CREATE));
    assert_true(fs->link(fs, str_c(path("d/a")), str_c(path("d/c")), &err));
    assert_true(fs->rename(fs, str_c(path("d/c")), str_c(path("d/e")), &err));
    assert_true(fs->sync_dir(fs, str_c(path("d")), &err));
    assert_true(fs->list(fs, str_c(path("d")), &b, &err));
    assert_int_equal(b.n, 6);
    assert_memory_equal(b.p, "a\0b\0e\0", 6);
    buf_deinit(&b);

    assert_false(fs->remove(fs, str_c(path("d")), &err));
    assert_non_null(strstr(err.text, "directory not empty"));
    assert_true(fs_remove_tree(fs, str_c(path("d")), &err));
}

/* Directories of procfs do not support fsync(). */
static void sync_dir_succeeds_when_unsupported(void **state)
{
    (void)state;
    struct err err = { 0 };
    assert_true(fs_posix()->sync_dir(fs_posix(), STR("/proc"), &err));
}

static void file_lock_that_another_process_holds_is_a_conflict(void **state)
{
    (void)state;
    struct fs *fs = fs_posix();
    struct err err;
    struct fs_file *f = open_file("lock", FS_READ | FS_WRITE | FS_CREATE);
    assert_true(fs->lock(fs, f, &err));

    pid_t child = fork();
    if (child == 0) {
        struct fs_file *g;
        bool rejected = fs->open(fs, str_c(path("lock")), FS_READ | FS_WRITE, &g, &err) &&
                        !fs->lock(fs, g, &err) && err.code == ERR_CONFLICT;
        _exit(rejected ? 0 : 1);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    fs->close(fs, f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(written_file_data_is_read_back_at_its_offset),
        cmocka_unit_test(released_mapped_pages_keep_their_content),
        cmocka_unit_test(file_append_ignores_offset),
        cmocka_unit_test(file_system_error_texts_match_go),
        cmocka_unit_test(directories_are_made_listed_in_order_and_removed),
        cmocka_unit_test(sync_dir_succeeds_when_unsupported),
        cmocka_unit_test(file_lock_that_another_process_holds_is_a_conflict),
    };
    return cmocka_run_group_tests(tests, make_dir, remove_dir);
}
