/* Tests how file_sd handles changed, invalid and removed files. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static void file_sd_rereads_files_when_directory_changes(void **state)
{
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &file_kind, "{files: [/t/*.json, /t/x.yml], refresh_interval: 1m}");
    memfs_put(h.files, STR("/t/a.json"),
              STR("[{\"targets\": [\"a:1\", \"b:2\"], \"labels\": {\"env\": \"x\"}}, {\"targets\": "
                  "[\"c:3\"]}]"));
    memfs_put(h.files, STR("/t/x.yml"), STR("- targets: [d:4]\n"));
    sd_fixture_start(&h);
    assert_string_equal(sd_fixture_targets(&h), "{__address__=\"a:1\", "
                                                "__meta_filepath=\"/t/a.json\", "
                                                "env=\"x\"}\n"
                                                "{__address__=\"b:2\", "
                                                "__meta_filepath=\"/t/a.json\", "
                                                "env=\"x\"}\n"
                                                "{__address__=\"c:3\", "
                                                "__meta_filepath=\"/t/a.json\"}\n"
                                                "{__address__=\"d:4\", "
                                                "__meta_filepath=\"/t/x.yml\"}\n");

    struct sd_request *directory = sd_fixture_pop_request(&h, "/t/"),
                      *other = sd_fixture_pop_request(&h, "/t/");
    sd_fixture_wake(&h); /* The second scan catches changes made before the watch started. */
    /* The clock starts at 1000 ms. That scan follows after 50 ms, and the refresh after 1m. */
    assert_int_equal(h.now.ms, 1050);
    assert_int_equal(h.mechanism->wake.ms, 61000);

    /* Change a file and deliver a notification for its directory. */
    memfs_put(h.files, STR("/t/a.json"), STR("[{\"targets\": [\"a:9\"]}]"));
    assert_true(h.mechanism->type->on_data(sd_fixture_enter(&h), directory, STR_EMPTY));
    sd_fixture_wake(&h);
    assert_string_equal(sd_fixture_targets(&h), "{__address__=\"a:9\", "
                                                "__meta_filepath=\"/t/a.json\"}\n"
                                                "{__address__=\"d:4\", "
                                                "__meta_filepath=\"/t/x.yml\"}\n");
    (void)other;
    sd_fixture_end(&h);
}

static void file_sd_keeps_targets_of_invalid_but_not_removed_file(void **state)
{
    struct sd_fixture fixture;
    struct err err = { 0 };
    (void)state;
    sd_fixture_begin(&fixture, &file_kind, "{files: [/t/*.json]}");
    memfs_put(fixture.files, STR("/t/a.json"), STR("[{\"targets\": [\"a:1\"]}]"));
    sd_fixture_start(&fixture);

    /* The null group makes the whole file invalid. */
    memfs_put(fixture.files, STR("/t/a.json"), STR("[{\"targets\": [\"b:1\"]}, null]"));
    sd_fixture_wake(&fixture);
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"a:1\", __meta_filepath=\"/t/a.json\"}\n");
    assert_int_equal(counter_get(&fixture.env.stats->file_read_errors), 1);

    struct fs *fs = memfs_fs(fixture.files);
    assert_true(fs->remove(fs, STR("/t/a.json"), &err));
    sd_fixture_wake(&fixture);
    assert_string_equal(sd_fixture_targets(&fixture), "");
    sd_fixture_end(&fixture);
}

static bool fail_to_list(struct fs *, struct str, struct buf *, struct err *err)
{
    return err_set(err, ERR_IO, "too many open files");
}

static void file_sd_keeps_targets_while_listing_fails(void **)
{
    struct sd_fixture fixture;
    sd_fixture_begin(&fixture, &file_kind, "{files: [/t/*.json]}");
    memfs_put(fixture.files, STR("/t/a.json"), STR("[{\"targets\": [\"a:1\"]}]"));
    sd_fixture_start(&fixture);

    memfs_fs(fixture.files)->list = fail_to_list;
    sd_fixture_wake(&fixture);
    assert_string_equal(sd_fixture_targets(&fixture),
                        "{__address__=\"a:1\", __meta_filepath=\"/t/a.json\"}\n");
    sd_fixture_end(&fixture);
}

static void file_sd_lacks_source_while_a_file_is_absent_or_invalid(void **state)
{
    (void)state;
    struct sd_fixture fixture;
    sd_fixture_begin(&fixture, &file_kind, "{files: [/t/*.json, /t/x.yml]}");
    memfs_put(fixture.files, STR("/t/x.yml"), STR("- targets: [d:4]"));
    sd_fixture_start(&fixture);
    assert_true(fixture.mechanism->lacks_source);

    memfs_put(fixture.files, STR("/t/a.json"), STR("[{"));
    sd_fixture_wake(&fixture);
    assert_true(fixture.mechanism->lacks_source);

    memfs_put(fixture.files, STR("/t/a.json"), STR("[]"));
    sd_fixture_wake(&fixture);
    assert_false(fixture.mechanism->lacks_source);
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(file_sd_keeps_targets_while_listing_fails),
        cmocka_unit_test(file_sd_lacks_source_while_a_file_is_absent_or_invalid),
        cmocka_unit_test(file_sd_rereads_files_when_directory_changes),
        cmocka_unit_test(file_sd_keeps_targets_of_invalid_but_not_removed_file),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
