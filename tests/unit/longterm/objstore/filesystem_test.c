/* Tests the bucket that is stored in a local directory. */
#include "longterm/objstore/bucket.h"

#include "lib/memfs.h"
#include "lib/spy_bucket.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct names {
    struct buf text;
    uint64_t bytes;
};

static bool note(void *arg, const struct bucket_object *object, struct err *err)
{
    struct names *names = arg;
    (void)err;
    buf_str(&names->text, object->name);
    buf_byte(&names->text, ' ');
    names->bytes += object->size_bytes;
    return true;
}

static void assert_str(struct str got, struct str want)
{
    if (!str_eq(got, want))
        fail_msg("got \"%.*s\", not \"%.*s\"", STR_ARG(got), STR_ARG(want));
}

static void expect_list(struct bucket *bucket, struct str directory, bool recursive,
                        struct str want)
{
    struct names names = { 0 };
    struct err err;
    assert_true(bucket_list(bucket, directory, recursive, note, &names, &err));
    assert_str(buf_view(&names.text), want);
    buf_deinit(&names.text);
}

static void put(struct bucket *bucket, struct str name, struct str bytes)
{
    struct err err;
    assert_true(bucket_put(bucket, name, bytes, &err));
}

static void filesystem_bucket_objects_are_listed_read_and_removed(void **state)
{
    (void)state;
    struct memfs *disk = memfs_new();
    struct bucket *bucket = bucket_in_dir(memfs_fs(disk), STR("a/bucket/"));
    struct buf out = { 0 };
    struct err err;
    bool there;

    expect_list(bucket, STR_EMPTY, /*recursive=*/false, STR_EMPTY);
    put(bucket, STR("X/chunks/000001"), STR("0123456789"));
    put(bucket, STR("X/meta.json"), STR("{}"));
    put(bucket, STR("top"), STR("t"));
    expect_list(bucket, STR_EMPTY, /*recursive=*/false, STR("X/ top "));
    expect_list(bucket, STR("X/"), /*recursive=*/false, STR("X/chunks/ X/meta.json "));
    expect_list(bucket, STR_EMPTY, /*recursive=*/true, STR("X/chunks/000001 X/meta.json top "));

    /* Reads append to the buffer, and stop at the end of the object. */
    assert_true(bucket_get(bucket, STR("X/chunks/000001"), /*offset=*/3, /*length=*/4, &out, &err));
    assert_str(buf_view(&out), STR("3456"));
    assert_true(
        bucket_get(bucket, STR("X/chunks/000001"), /*offset=*/8, /*length=*/100, &out, &err));
    assert_str(buf_view(&out), STR("345689"));

    /* Reading a missing object fails, but removing it succeeds. */
    assert_false(bucket_get(bucket, STR("Y/meta.json"), 0, BUCKET_TO_END, &out, &err));
    assert_int_equal(err.code, ERR_NOT_FOUND);
    assert_true(bucket_remove(bucket, STR("Y/meta.json"), &err));
    assert_true(bucket_remove_dir(bucket, STR("X"), &err));
    assert_true(bucket_exists(bucket, STR("X/meta.json"), &there, &err));
    assert_false(there);
    expect_list(bucket, STR_EMPTY, /*recursive=*/false, STR("top "));
    buf_deinit(&out);
    bucket_free(bucket);
    memfs_free(disk);
}

/* Both buckets use the same directory. `bucket` has a prefix, and `all` shows the real names. */
static void bucket_prefix_is_hidden_from_caller(void **state)
{
    (void)state;
    struct memfs *disk = memfs_new();
    struct bucket *bucket = bucket_in_dir(memfs_fs(disk), STR("b")),
                  *all = bucket_in_dir(memfs_fs(disk), STR("b"));
    buf_c(&bucket->prefix, "tenant/one/");
    put(bucket, STR("X/meta.json"), STR("{}"));
    put(all, STR("Y"), STR("other"));
    expect_list(bucket, STR_EMPTY, /*recursive=*/false, STR("X/ "));
    expect_list(bucket, STR("X"), /*recursive=*/false, STR("X/meta.json "));
    expect_list(all, STR_EMPTY, /*recursive=*/true, STR("Y tenant/one/X/meta.json "));
    bucket_free(bucket);
    bucket_free(all);
    memfs_free(disk);
}

static void stopped_bucket_rejects_operations(void **state)
{
    (void)state;
    struct memfs *disk = memfs_new();
    struct bucket *bucket = bucket_in_dir(memfs_fs(disk), STR("b"));
    struct err err;
    bucket_stop(bucket);
    assert_false(bucket_put(bucket, STR("X"), STR("x"), &err));
    assert_int_equal(err.code, ERR_CANCELLED);
    bucket_free(bucket);
    memfs_free(disk);
}

/* ---- Scenario commands, on a file system that logs calls and injects faults ---- */

static struct bucket *in_directory;

static void print_failure(bool ok, const struct err *err)
{
    if (!ok)
        scenario_print_err(err);
}

static void directory(void)
{
    bucket_free(in_directory);
    in_directory = bucket_in_dir(site.fs, scenario_word(1));
}

/* put NAME TEXT; upload NAME PATH; download NAME PATH; delete NAME */
static void change(void)
{
    const struct str verb = scenario_word(0), name = scenario_word(1), other = scenario_word(2);
    struct err err;
    print_failure(
        str_eq(verb, STR("put"))        ? bucket_put(in_directory, name, other, &err)
        : str_eq(verb, STR("upload"))   ? bucket_put_file(in_directory, name, site.fs, other, &err)
        : str_eq(verb, STR("download")) ? bucket_get_file(in_directory, name, site.fs, other, &err)
                                        : bucket_remove(in_directory, name, &err),
        &err);
}

/* get NAME [--at=OFFSET] [--bytes=N]: reads an object, and prints the number of bytes read and the
 * last ten of them. */
static void get(void)
{
    struct buf out = { 0 };
    struct err err;
    print_failure(bucket_get(in_directory, scenario_word(1), (uint64_t)scenario_number("at", 0),
                             (uint64_t)scenario_number("bytes", -1), &out, &err),
                  &err);
    scenario_print("%zu bytes: %s.", out.n,
                   str_from(buf_view(&out), out.n > 10 ? out.n - 10 : 0).p);
    buf_deinit(&out);
}

static bool print_object(void *arg, const struct bucket_object *object, struct err *err)
{
    (void)arg;
    scenario_print("%.*s: %llu bytes at %lld", STR_ARG(object->name),
                   (unsigned long long)object->size_bytes, (long long)object->modified_ms);
    return !scenario_has("one") || err_set(err, ERR_LIMIT, "enough");
}

static void head(void)
{
    struct bucket_object object = { .name = scenario_word(1) };
    struct err err;
    print_failure(bucket_stat(in_directory, object.name, &object, &err) &&
                      print_object(NULL, &object, &err),
                  &err);
}

/* list DIRECTORY [--recursive] [--one]: prints the objects. With --one, the callback fails after
 * the first object. */
static void list(void)
{
    struct err err;
    print_failure(bucket_list(in_directory, scenario_word(1), scenario_has("recursive"),
                              print_object, NULL, &err),
                  &err);
}

static void stop(void)
{
    bucket_stop(in_directory);
}

static void begin(void)
{
    spy_bucket_begin();
    site.stop = stop;
    in_directory = bucket_in_dir(site.fs, STR("b"));
}

static void end(void)
{
    bucket_free(in_directory);
    spy_bucket_end();
}

static const struct scenario_command commands[] = {
    { "directory", directory }, { "put", change },
    { "upload", change },       { "download", change },
    { "delete", change },       { "get", get },
    { "head", head },           { "list", list },
    SPY_BUCKET_COMMANDS,        { 0 },
};

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(filesystem_bucket_objects_are_listed_read_and_removed),
        cmocka_unit_test(bucket_prefix_is_hidden_from_caller),
        cmocka_unit_test(stopped_bucket_rejects_operations),
    };
    static const char *const paths[] = { "tests/unit/longterm/objstore/filesystem.scn", NULL };
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths) || failed;
}
