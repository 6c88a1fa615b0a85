#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

static void a_changed_folder_is_read_again(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &file_kind, "{files: [/t/*.json, /t/x.yml], refresh_interval: 1m}");
    memfs_put(h.files, STR("/t/a.json"),
              STR("[{\"targets\": [\"a:1\", \"b:2\"], \"labels\": {\"env\": \"x\"}}, {\"targets\": "
                  "[\"c:3\"]}]"));
    memfs_put(h.files, STR("/t/x.yml"), STR("- targets: [d:4]\n"));
    hand_start(&h);
    assert_string_equal(hand_targets(&h),
                        "{__address__=\"a:1\", __meta_filepath=\"/t/a.json\", env=\"x\"}\n"
                        "{__address__=\"b:2\", __meta_filepath=\"/t/a.json\", env=\"x\"}\n"
                        "{__address__=\"c:3\", __meta_filepath=\"/t/a.json\"}\n"
                        "{__address__=\"d:4\", __meta_filepath=\"/t/x.yml\"}\n");
    struct ask *folder = hand_take(&h, "/t/"), *other = hand_take(&h, "/t/");
    hand_wake(&h); /* what changed before the folder was watched */
    assert_int_equal(h.now.ms, 1050);
    assert_int_equal(h.m->wake.ms, 61000);
    memfs_put(h.files, STR("/t/a.json"), STR("[{\"targets\": [\"a:9\"]}]"));
    assert_true(h.m->type->piece(hand_enter(&h), folder, STR_EMPTY));
    hand_wake(&h);
    assert_string_equal(hand_targets(&h), "{__address__=\"a:9\", __meta_filepath=\"/t/a.json\"}\n"
                                          "{__address__=\"d:4\", __meta_filepath=\"/t/x.yml\"}\n");
    (void)other;
    hand_end(&h);
}

static void a_bad_file_keeps_what_it_said_and_a_removed_one_does_not(void **state)
{
    struct hand h;
    struct err err = { 0 };
    (void)state;
    hand_begin(&h, &file_kind, "{files: [/t/*.json]}");
    memfs_put(h.files, STR("/t/a.json"), STR("[{\"targets\": [\"a:1\"]}]"));
    hand_start(&h);
    memfs_put(h.files, STR("/t/a.json"), STR("[{\"targets\": [\"b:1\"]}, null]"));
    hand_wake(&h);
    assert_string_equal(hand_targets(&h), "{__address__=\"a:1\", __meta_filepath=\"/t/a.json\"}\n");
    assert_int_equal(counter_get(&h.world.stats->file_read_errors), 1);
    struct fs *fs = memfs_fs(h.files);
    assert_true(fs->remove(fs, STR("/t/a.json"), &err));
    hand_wake(&h);
    assert_string_equal(hand_targets(&h), "");
    hand_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_changed_folder_is_read_again),
        cmocka_unit_test(a_bad_file_keeps_what_it_said_and_a_removed_one_does_not),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
