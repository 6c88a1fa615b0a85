/* Which names are asked of whom, and what the answers do to the targets. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

#define FOUND        "\x81\x80"
#define CUT          "\x83\x80"
#define FAILURE      "\x81\x82"
#define NO_SUCH_NAME "\x81\x83"
#define TARGET       "{__address__=\"10.0.0.1:9\", __meta_dns_name=\"a\"}\n"

/* `name` as on the wire, without its last byte. */
static void answer(struct hand *h, const char *server, const char *name, const char *flags)
{
    struct ask *asked = hand_take(h, server);
    struct str question = str_sub(asked->body, 12, strlen(name) + 5);
    struct buf b = { 0 };
    bool found = strcmp(flags, FOUND) == 0;
    assert_string_equal(question.p, name);
    buf_str(&b, str_sub(asked->body, 0, 2));
    buf_c(&b, flags);
    buf_append(&b, found ? "\0\1\0\1\0\0\0\0" : "\0\1\0\0\0\0\0\0", 8);
    buf_str(&b, question);
    buf_str(&b, found ? STR("\300\14\0\1\0\1\0\0\0\1\0\4\12\0\0\1") : STR_EMPTY);
    hand_answer(h, asked, 200, NULL, NULL, buf_view(&b));
    buf_deinit(&b);
}

static void targets_stay_through_failures_and_go_with_their_name(void **state)
{
    struct hand h;
    (void)state;
    hand_begin(&h, &dns_kind, "{names: [a], type: A, port: 9}");
    memfs_put(h.files, STR("/etc/resolv.conf"),
              STR("# search no\nnameserver 1.1.1.1\nnameserver ::1\nsearch x y.\n"));
    hand_start(&h);
    answer(&h, "1.1.1.1:53", "\1a\1x", NO_SUCH_NAME);
    answer(&h, "1.1.1.1:53", "\1a\1y", FAILURE);
    answer(&h, "[::1]:53", "\1a\1y", CUT);
    answer(&h, "[::1]:53", "\1a\1y", FOUND);
    assert_string_equal(hand_targets(&h), TARGET);

    hand_wake(&h);
    answer(&h, "1.1.1.1:53", "\1a\1x", FAILURE);
    answer(&h, "[::1]:53", "\1a\1x", FAILURE);
    answer(&h, "1.1.1.1:53", "\1a\1y", NO_SUCH_NAME);
    answer(&h, "1.1.1.1:53", "\1a", NO_SUCH_NAME);
    assert_string_equal(hand_targets(&h), TARGET);

    hand_wake(&h);
    answer(&h, "1.1.1.1:53", "\1a\1x", NO_SUCH_NAME);
    answer(&h, "1.1.1.1:53", "\1a\1y", NO_SUCH_NAME);
    answer(&h, "1.1.1.1:53", "\1a", NO_SUCH_NAME);
    assert_string_equal(hand_targets(&h), "");
    hand_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        targets_stay_through_failures_and_go_with_their_name) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
