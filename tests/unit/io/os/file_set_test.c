/* Tests reading files on worker threads. A FIFO without a writer stands for a file that hangs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/os/clock_io.h"
#include "io/os/file_set.h"
#include "io/os/fs_posix.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static struct loop *loop;
static char directory[] = "/tmp/file_set_test.XXXXXX";

struct reading {
    struct file_set *set;
    struct str path;
    bool done;
    struct err err;
};

static void on_done(void *arg)
{
    struct reading *reading = arg;
    assert_false(reading->done);
    reading->done = true;
}

static void start_reading(struct reading *reading, const char *path)
{
    const struct file_source sources[] = { { .path = STR_EMPTY }, { .path = str_c(path) } };
    *reading = (struct reading){ .path = str_c(path) };
    reading->set = file_set_read(loop, sources, ARRAY_LEN(sources), on_done, reading);
    assert_false(reading->done);
}

/* Waits for the set, and returns the content of its file or the text of the error. */
static const char *result_of(struct reading *reading)
{
    mono_ms deadline = mono_add(clock_mono(), 60000);
    while (!reading->done) {
        assert_true(mono_before(clock_mono(), deadline));
        loop_run_once(loop, 100);
    }
    struct str text;
    return file_set_get(reading->set, reading->path, &text, &reading->err) ? text.p
                                                                           : reading->err.text;
}

static void replace(const char *path, const char *text)
{
    struct err err;
    assert_true(fs_replace_file(fs_posix(), str_c(path), str_c(text), &err));
}

/* Two reads of an unchanged file share one copy of its content. A read after a change returns the
 * new content, and earlier results stay valid. */
static void each_async_file_read_returns_the_current_content(void **state)
{
    (void)state;
    struct reading first, same, changed;
    replace("secret", "one");
    start_reading(&first, "secret");
    assert_string_equal(result_of(&first), "one");
    start_reading(&same, "secret");
    assert_ptr_equal(result_of(&same), result_of(&first));

    replace("secret", "two");
    start_reading(&changed, "secret");
    assert_string_equal(result_of(&changed), "two");
    assert_string_equal(result_of(&first), "one");

    file_set_free(first.set);
    file_set_free(same.set);
    file_set_free(changed.set);
}

static void async_file_read_reports_unreadable_files(void **state)
{
    (void)state;
    const char *const cases[][2] = {
        { "absent", "open absent: no such file or directory" },
        { ".", "read .: is a directory" },
        { "/dev/zero", "/dev/zero: size exceeds the limit of 1048576 bytes" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct reading reading;
        start_reading(&reading, cases[i][0]);
        assert_string_equal(result_of(&reading), cases[i][1]);
        file_set_free(reading.set);
    }
}

static void cancelled_async_file_read_gets_no_callback(void **state)
{
    (void)state;
    struct reading freed, kept;
    replace("secret", "one");
    start_reading(&freed, "secret");
    file_set_free(freed.set);
    start_reading(&kept, "secret");
    assert_string_equal(result_of(&kept), "one");
    assert_false(freed.done);
    file_set_free(kept.set);
}

/* Reading a FIFO without a writer hangs. Twice as many such reads as there are workers must not
 * block the read of another file. They time out, and the path works again once it is a regular
 * file. */
static void hanging_file_read_delays_only_its_users_until_replaced(void **state)
{
    (void)state;
    static struct reading hanging[2 * FILE_SET_WORKERS_MAX];
    struct reading reading;
    replace("secret", "one");
    assert_int_equal(mkfifo("fifo", 0600), 0);
    for (size_t i = 0; i < ARRAY_LEN(hanging); i++)
        start_reading(&hanging[i], "fifo");

    start_reading(&reading, "secret");
    assert_string_equal(result_of(&reading), "one");
    file_set_free(reading.set);
    for (size_t i = 0; i < ARRAY_LEN(hanging); i++) {
        assert_string_equal(result_of(&hanging[i]), "read fifo: i/o timeout");
        assert_int_equal(hanging[i].err.code, ERR_TIMEOUT);
        file_set_free(hanging[i].set);
    }

    /* The first sets may still join the read that is being interrupted. */
    replace("fifo", "rotated");
    bool rotated = false;
    for (int tries = 0; !rotated; tries++) {
        assert_true(tries < 3);
        start_reading(&reading, "fifo");
        rotated = strcmp(result_of(&reading), "rotated") == 0;
        file_set_free(reading.set);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_async_file_read_returns_the_current_content),
        cmocka_unit_test(async_file_read_reports_unreadable_files),
        cmocka_unit_test(cancelled_async_file_read_gets_no_callback),
        cmocka_unit_test(hanging_file_read_delays_only_its_users_until_replaced),
    };
    if (!mkdtemp(directory) || chdir(directory) != 0)
        return 1;
    loop = loop_new("test");

    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    loop_free(loop);
    return fs_remove_tree(fs_posix(), str_c(directory), &(struct err){ 0 }) ? failed : 1;
}
