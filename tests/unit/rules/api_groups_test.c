/* Tests that replicas converge on the same API rule groups, regardless of which replica received
 * each change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "rules/api_groups.h"

#define NOW INT64_C(1700000000000)
#define DAY (INT64_C(24) * 3600 * 1000)

/* Sets a group at NOW + at milliseconds. An empty text deletes the group. */
static void set_group_at(struct api_groups *g, const char *space, const char *name,
                         const char *text, wall_ms at)
{
    struct buf updates = { 0 };
    struct err err;
    assert_true(
        api_groups_set(g, str_c(space), str_c(name), str_c(text), NOW + at, &updates, &err));
    assert_true(updates.n > 0);
    buf_deinit(&updates);
}

/* Exchanges messages between two replicas until neither responds, and returns their number. */
static int exchange(struct api_groups *x, struct api_groups *y, wall_ms at)
{
    struct api_groups *peer[] = { x, y };
    struct buf output = { 0 };
    struct err err;
    int n = 0;
    api_groups_summary(x, NOW + at, &output);
    for (; output.n && n < 10; n++) {
        struct buf response = { 0 };
        assert_true(
            api_groups_receive(peer[(n + 1) % 2], buf_view(&output), NOW + at, &response, &err));
        buf_deinit(&output);
        output = response;
    }
    buf_deinit(&output);
    return n;
}

static void synchronize_replicas(struct api_groups *x, struct api_groups *y, wall_ms at)
{
    (void)exchange(x, y, at);
    (void)exchange(y, x, at);
    assert_int_equal(exchange(x, y, at), 1); /* The summary gets no response. */
}

/* Checks the text of a group. NULL means that the group must not exist. */
static void expect_group_text(const struct api_groups *g, const char *space, const char *name,
                              const char *text)
{
    const struct api_group *x = api_groups_get(g, str_c(space), str_c(name));
    assert_true(text ? x && str_eq(x->text, str_c(text)) : !x);
}

/* The last argument of each change is its time. The later version of "a" wins. The versions of
 * "same" have equal times, and both replicas must choose the same one. */
static void ruler_api_merge_keeps_newest_version_of_each_rule_group(void **state)
{
    struct api_groups x = { 0 }, y = { 0 };
    (void)state;
    set_group_at(&x, "s", "a", "old\n", 0);
    set_group_at(&y, "s", "a", "new\n", 5);
    set_group_at(&x, "s", "b", "of x\n", 1);
    set_group_at(&y, "s", "c", "of y\n", 2);
    set_group_at(&x, "t", "same", "1\n", 3);
    set_group_at(&y, "t", "same", "2\n", 3);
    synchronize_replicas(&x, &y, 10);
    struct api_groups *both[] = { &x, &y };
    for (size_t i = 0; i < 2; i++) {
        expect_group_text(both[i], "s", "a", "new\n");
        expect_group_text(both[i], "s", "b", "of x\n");
        expect_group_text(both[i], "s", "c", "of y\n");
        expect_group_text(both[i], "t", "same", "2\n");
    }
    api_groups_deinit(&x);
    api_groups_deinit(&y);
}

static void deleted_rule_group_is_not_restored_by_peer(void **state)
{
    struct api_groups x = { 0 }, y = { 0 }, late = { 0 };
    (void)state;
    set_group_at(&x, "s", "a", "a\n", 0);
    synchronize_replicas(&x, &y, 1);
    synchronize_replicas(&x, &late, 1);

    /* An empty text deletes the group. `late` misses the deletion and reconnects after six days. */
    set_group_at(&y, "s", "a", "", 2);
    synchronize_replicas(&x, &y, 3);
    expect_group_text(&x, "s", "a", NULL);
    synchronize_replicas(&late, &x, 6 * DAY);
    expect_group_text(&late, "s", "a", NULL);

    /* Once it is saved and more than a week old, the tombstone is removed. */
    struct str space;
    while (api_groups_unsaved(&x, &space))
        assert_true(str_eq(space, STR("s")));
    struct buf summary = { 0 };
    api_groups_summary(&x, NOW + 8 * DAY, &summary);
    buf_deinit(&summary);
    assert_int_equal(x.n, 0);
    api_groups_deinit(&x);
    api_groups_deinit(&y);
    api_groups_deinit(&late);
}

/* The second change is made with a clock that is 1000 ms behind the time of the first. */
static void ruler_api_change_after_clock_rollback_still_wins(void **state)
{
    struct api_groups x = { 0 }, y = { 0 };
    (void)state;
    set_group_at(&x, "s", "a", "first\n", 1000);
    synchronize_replicas(&x, &y, 1000);
    set_group_at(&y, "s", "a", "second\n", 0);
    synchronize_replicas(&x, &y, 1000);
    expect_group_text(&x, "s", "a", "second\n");
    api_groups_deinit(&x);
    api_groups_deinit(&y);
}

static void ruler_api_namespace_is_saved_as_one_file(void **state)
{
    struct api_groups x = { 0 };
    struct buf out = { 0 };
    struct str space;
    (void)state;
    set_group_at(&x, "a b/c", "2", "name: \"2\"\nrules: []\n", 0);
    set_group_at(&x, "a b/c", "1", "name: \"1\"\nrules:\n- expr: |-\n    a\n\n    b\n", 0);
    assert_true(api_groups_unsaved(&x, &space));
    assert_false(api_groups_unsaved(&x, &space));
    assert_true(api_groups_write_yaml(&x, STR("a b/c"), STR("groups"), &out));
    assert_true(str_eq(buf_view(&out), STR("\"groups\":\n- name: \"1\"\n  rules:\n  - expr: |-\n   "
                                           "   a\n\n      b\n- name: \"2\"\n  rules: []\n")));

    /* An unknown namespace writes nothing. File names are percent-encoded. */
    buf_reset(&out);
    assert_false(api_groups_write_yaml(&x, STR("a"), STR("groups"), &out));
    api_groups_file_name(STR("a b/../c-1_"), &out);
    assert_true(str_eq(buf_view(&out), STR("a%20b%2F%2E%2E%2Fc-1_")));
    buf_deinit(&out);
    api_groups_deinit(&x);
}

static void ruler_api_rejects_invalid_names_and_times(void **state)
{
    struct api_groups x = { 0 }, far = { 0 };
    struct buf updates = { 0 }, response = { 0 };
    struct err err = { 0 };
    (void)state;
    assert_false(api_groups_set(&x, STR("s"), STR_EMPTY, STR("a"), NOW, &updates, &err));
    char name[300];
    memset(name, 'n', sizeof name);
    assert_false(
        api_groups_set(&x, str_of(name, sizeof name), STR("g"), STR("a"), NOW, &updates, &err));
    assert_int_equal(updates.n, 0);

    /* Updates from a peer with impossible times are ignored without an error. */
    assert_true(
        api_groups_set(&far, STR("s"), STR("g"), STR("a"), NOW + 400 * DAY, &updates, &err));
    assert_true(api_groups_receive(&x, buf_view(&updates), NOW, &response, &err));
    assert_true(api_groups_receive(&x,
                                   STR("\21\12\1s\22\1g\30\x80\x80\x80\x80\x80\x80\x80\x80\x80\1"),
                                   NOW, &response, &err)); /* deleted at INT64_MIN */
    assert_int_equal(x.n, 0);

    /* A truncated message is an error. */
    assert_false(api_groups_receive(&x, str_of(updates.p, updates.n - 1), NOW, &response, &err));
    buf_deinit(&updates);
    buf_deinit(&response);
    api_groups_deinit(&far);
    api_groups_deinit(&x);
}

/* Returns the error text for setting a group, or an empty string on success. */
static const char *rejection_text(struct api_groups *g, struct str space, struct str name,
                                  struct str text)
{
    static struct err err;
    struct buf updates = { 0 };
    bool ok = api_groups_set(g, space, name, text, NOW, &updates, &err);
    assert_int_equal(updates.n > 0, ok);
    buf_deinit(&updates);
    return ok ? "" : err.text;
}

static void ruler_api_limits_can_be_reached_but_not_exceeded(void **state)
{
    static const char too_many[] =
        "there are too many groups (at most 10000, of 67108864 bytes together)";
    struct api_groups g = { 0 };
    struct buf x = { 0 };
    (void)state;
    buf_fill(&x, 'x', API_GROUP_BYTES_MAX + 1);

    /* A namespace name may have 240 bytes and a group name 1024. An empty result means success. */
    assert_string_equal(
        rejection_text(&g, str_of(x.p, 240), str_of(x.p, 1024), str_of(x.p, API_GROUP_BYTES_MAX)),
        "");
    assert_string_equal(rejection_text(&g, str_of(x.p, 241), STR("g"), STR("t")),
                        "the name of the namespace is too long");
    assert_string_equal(rejection_text(&g, STR("s"), str_of(x.p, 1025), STR("t")),
                        "the name of the group is too long");
    assert_string_equal(rejection_text(&g, STR("s"), STR("g"), buf_view(&x)),
                        "a group may have 1048576 bytes");
    assert_string_equal(rejection_text(&g, STR("s"), STR("g"), STR("\xff")),
                        "a group must be UTF-8");
    assert_string_equal(rejection_text(&g, STR_EMPTY, STR("g"), STR("t")),
                        "a namespace and a group must have names");
    assert_string_equal(rejection_text(&g, STR("\xff"), STR("g"), STR("t")),
                        "the names of a namespace and a group must be UTF-8");
    assert_string_equal(rejection_text(&g, STR("s"), STR("\xff"), STR("t")),
                        "the names of a namespace and a group must be UTF-8");

    /* Replacing the large group releases its bytes. */
    assert_string_equal(rejection_text(&g, str_of(x.p, 240), str_of(x.p, 1024), STR("abc")), "");
    assert_int_equal(g.bytes, 3);

    /* Leave room for two bytes in total. A replacement of the same size still fits. */
    g.bytes = API_GROUPS_BYTES_MAX - 2;
    assert_string_equal(rejection_text(&g, STR("s"), STR("g"), STR("12")), "");
    assert_string_equal(rejection_text(&g, STR("s"), STR("g"), STR("34")), "");
    assert_string_equal(rejection_text(&g, STR("s"), STR("g"), STR("123")), too_many);
    api_groups_deinit(&g);

    /* At the maximum number of groups, existing ones can still be changed. */
    for (int i = 0; i <= API_GROUPS_MAX; i++) {
        buf_reset(&x);
        buf_printf(&x, "%05d", i);
        assert_string_equal(rejection_text(&g, STR("s"), buf_view(&x), STR("t")),
                            i < API_GROUPS_MAX ? "" : too_many);
    }
    assert_string_equal(rejection_text(&g, STR("s"), STR("00000"), STR("changed")), "");
    api_groups_deinit(&g);
    buf_deinit(&x);
}

/* Replaces `to` with the saved file of `from`, as after a restart at NOW + at milliseconds. */
static void load_saved_groups(const struct api_groups *from, struct api_groups *to, wall_ms at)
{
    struct buf file = { 0 };
    struct err err;
    api_groups_deinit(to);
    api_groups_write(from, &file);
    assert_true(api_groups_read(to, buf_view(&file), NOW + at, &err));
    buf_deinit(&file);
}

/* The table has one tombstone (an empty text) and one live group. y.n counts both. */
static void ruler_api_tombstones_are_kept_for_a_week_and_until_saved(void **state)
{
    struct api_groups x = { 0 }, y = { 0 };
    struct buf out = { 0 };
    struct str space;
    (void)state;
    set_group_at(&x, "s", "gone", "", 0);
    set_group_at(&x, "t", "there", "t\n", 0);

    /* Loading ignores entries that are more than a day in the future. */
    load_saved_groups(&x, &y, -DAY - 1);
    assert_int_equal(y.n, 0);
    load_saved_groups(&x, &y, -DAY);
    assert_int_equal(y.n, 2);

    /* Loading drops a tombstone that is more than a week old. */
    load_saved_groups(&x, &y, 7 * DAY + 1);
    assert_int_equal(y.n, 1);
    load_saved_groups(&x, &y, 7 * DAY);
    assert_false(api_groups_write_yaml(&y, STR("s"), STR("groups"), &out));

    /* Writing a summary removes old tombstones, but only after their namespace has been saved. */
    api_groups_summary(&y, NOW + 8 * DAY, &out);
    assert_int_equal(y.n, 2);
    assert_true(api_groups_unsaved(&y, &space) && str_eq(space, STR("s")));
    assert_true(api_groups_unsaved(&y, &space) && str_eq(space, STR("t")));
    api_groups_summary(&y, NOW + 7 * DAY, &out);
    assert_int_equal(y.n, 2);
    api_groups_summary(&y, NOW + 7 * DAY + 1, &out);
    assert_int_equal(y.n, 1);
    buf_deinit(&out);
    api_groups_deinit(&x);
    api_groups_deinit(&y);
}

/* x sends a summary, y answers with a listing, and x sends the groups that y needs. The empty
 * replica `listener` receives that last message, to show that it contains only "newer". */
static void peer_receives_only_missing_rule_groups(void **state)
{
    struct api_groups x = { 0 }, y = { 0 }, listener = { 0 };
    struct buf summary = { 0 }, listing = { 0 }, reported = { 0 }, nothing = { 0 };
    struct err err;
    (void)state;
    set_group_at(&x, "s", "same", "1\n", 0), set_group_at(&y, "s", "same", "1\n", 0);
    set_group_at(&x, "s", "older", "1\n", 0), set_group_at(&y, "s", "older", "2\n", 1);
    set_group_at(&x, "s", "newer", "1\n", 1), set_group_at(&y, "s", "newer", "1\n", 0);
    api_groups_summary(&x, NOW, &summary);
    assert_true(api_groups_receive(&y, buf_view(&summary), NOW, &listing, &err));
    assert_true(api_groups_receive(&x, buf_view(&listing), NOW, &reported, &err));
    assert_true(api_groups_receive(&listener, buf_view(&reported), NOW, &nothing, &err));
    assert_true(listener.n == 1 && nothing.n == 0);
    expect_group_text(&listener, "s", "newer", "1\n");
    api_groups_deinit(&y);
    assert_int_equal(exchange(&x, &y, 0), 3); /* An empty replica receives all groups. */
    assert_int_equal(y.n, 3);

    /* A truncated message fails and gets no response. */
    assert_false(api_groups_receive(&y, STR("\x01\x08"), NOW, &nothing, &err));
    assert_int_equal(nothing.n, 0);
    buf_deinit(&summary);
    buf_deinit(&listing);
    buf_deinit(&reported);
    api_groups_deinit(&x);
    api_groups_deinit(&y);
    api_groups_deinit(&listener);
}

static void repeated_rule_group_update_changes_nothing(void **state)
{
    struct api_groups x = { 0 }, y = { 0 };
    struct buf file = { 0 }, response = { 0 };
    struct str space;
    struct err err;
    (void)state;
    set_group_at(&x, "s", "first", "1\n", 1 - NOW); /* The earliest valid time. */
    api_groups_write(&x, &file);

    /* Only the first read of the file leaves a change to save. */
    for (int i = 0; i < 2; i++) {
        assert_true(api_groups_read(&y, buf_view(&file), NOW, &err));
        assert_int_equal(api_groups_unsaved(&y, &space), i == 0);
    }

    /* An update for a new group is ignored if it has no time. */
    assert_true(api_groups_receive(&y, STR("\11\12\1s\22\1g\42\1t"), NOW, &response,
                                   &err)); /* without a time */
    assert_int_equal(y.n, 1);

    /* A local change gets a time 1 ms after the version that it replaces. */
    set_group_at(&y, "s", "first", "0\n",
                 1 - NOW); /* This has the same time and would lose a tie. */
    assert_int_equal(y.v[0]->at, 2);
    buf_deinit(&file);
    api_groups_deinit(&x);
    api_groups_deinit(&y);
}

/* A response is limited to 4 MiB, so five groups of 1 MiB need two exchanges. */
static void many_rule_groups_are_sent_to_peer_in_several_rounds(void **state)
{
    struct api_groups x = { 0 }, y = { 0 };
    struct buf text = { 0 };
    (void)state;
    buf_fill(&text, 'x', API_GROUP_BYTES_MAX);
    for (char name[] = "a"; *name <= 'e'; ++*name)
        set_group_at(&x, "s", name, text.p, 0);
    (void)exchange(&x, &y, 0);
    assert_int_equal(y.n, 4);
    (void)exchange(&x, &y, 0);
    assert_int_equal(y.n, 5);
    buf_deinit(&text);
    api_groups_deinit(&x);
    api_groups_deinit(&y);
    assert_true(y.n == 0 && y.bytes == 0);
}

/* Reads a corrupt copy of the file of `original`, and returns the number of groups that remain. */
static size_t read_corrupt(const struct api_groups *original, struct str file)
{
    struct api_groups g = { 0 };
    struct err err = { 0 };
    assert_false(api_groups_read(&g, file, NOW, &err));
    assert_int_equal(err.code, ERR_CORRUPT);
    for (size_t i = 0; i < g.n; i++) {
        const struct api_group *x = api_groups_get(original, g.v[i]->space, g.v[i]->name);
        assert_true(x && str_eq(x->text, g.v[i]->text) && x->at == g.v[i]->at);
    }

    const size_t n = g.n;
    api_groups_deinit(&g);
    return n;
}

static void corrupt_groups_file_is_detected_and_intact_groups_are_kept(void **state)
{
    struct api_groups x = { 0 }, y = { 0 };
    struct buf file = { 0 };
    (void)state;
    load_saved_groups(&x, &y, 0); /* A table without groups is not an empty file. */
    set_group_at(&x, "s", "a", "first\n", 0);
    set_group_at(&x, "s", "b", "second\n", 0);
    api_groups_write(&x, &file);

    /* Every truncation and every flipped bit is detected. read_corrupt() checks for ERR_CORRUPT and
     * returns the number of intact groups. */
    for (size_t n = 0; n < file.n; n++)
        assert_true(read_corrupt(&x, str_of(file.p, n)) < 2);
    for (size_t bit = 0; bit < 8 * file.n; bit++) {
        file.p[bit / 8] ^= (char)(1 << bit % 8);
        (void)read_corrupt(&x, buf_view(&file));
        file.p[bit / 8] ^= (char)(1 << bit % 8);
    }

    /* Damage to one group leaves the other. A zeroed file leaves none. */
    *strstr(file.p, "first") = 'w';
    assert_int_equal(read_corrupt(&x, buf_view(&file)), 1);
    memset(file.p, 0, file.n);
    assert_int_equal(read_corrupt(&x, buf_view(&file)), 0);
    buf_deinit(&file);
    api_groups_deinit(&x);
}

/* The file is one length-prefixed protobuf record: namespace "s", name "g", time 1 and text "t". */
static void groups_file_without_checksums_is_read(void **state)
{
    struct api_groups g = { 0 };
    struct err err;
    (void)state;
    assert_true(api_groups_read(&g, STR("\13\12\1s\22\1g\30\1\42\1t"), NOW, &err));
    expect_group_text(&g, "s", "g", "t");
    api_groups_deinit(&g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ruler_api_merge_keeps_newest_version_of_each_rule_group),
        cmocka_unit_test(deleted_rule_group_is_not_restored_by_peer),
        cmocka_unit_test(ruler_api_change_after_clock_rollback_still_wins),
        cmocka_unit_test(ruler_api_namespace_is_saved_as_one_file),
        cmocka_unit_test(ruler_api_rejects_invalid_names_and_times),
        cmocka_unit_test(ruler_api_limits_can_be_reached_but_not_exceeded),
        cmocka_unit_test(ruler_api_tombstones_are_kept_for_a_week_and_until_saved),
        cmocka_unit_test(peer_receives_only_missing_rule_groups),
        cmocka_unit_test(corrupt_groups_file_is_detected_and_intact_groups_are_kept),
        cmocka_unit_test(groups_file_without_checksums_is_read),
        cmocka_unit_test(repeated_rule_group_update_changes_nothing),
        cmocka_unit_test(many_rule_groups_are_sent_to_peer_in_several_rounds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
