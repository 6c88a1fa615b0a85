/* Tests which names dns_sd sends to which servers, and how the responses change the targets. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

#define FOUND        "\x81\x80"
#define CUT          "\x83\x80"
#define FAILURE      "\x81\x82"
#define NO_SUCH_NAME "\x81\x83"
#define TARGET       "{__address__=\"10.0.0.1:9\", __meta_dns_name=\"a\"}\n"

/* Responds to a query. `name` is in wire format, without the final zero byte. */
static void respond(struct sd_fixture *h, const char *server, const char *name, const char *flags)
{
    struct sd_request *asked = sd_fixture_pop_request(h, server);
    struct str question = str_sub(asked->body, 12, strlen(name) + 5);
    struct buf b = { 0 };
    bool found = strcmp(flags, FOUND) == 0;
    assert_string_equal(question.p, name);
    buf_str(&b, str_sub(asked->body, 0, 2));
    buf_c(&b, flags);
    buf_append(&b, found ? "\0\1\0\1\0\0\0\0" : "\0\1\0\0\0\0\0\0", 8);
    buf_str(&b, question);
    buf_str(&b, found ? STR("\300\14\0\1\0\1\0\0\0\1\0\4\12\0\0\1") : STR_EMPTY);
    sd_fixture_respond(h, asked, 200, NULL, NULL, buf_view(&b));
    buf_deinit(&b);
}

static void targets_survive_failures_but_not_nxdomain(void **state)
{
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &dns_kind, "{names: [a], type: A, port: 9}");
    memfs_put(h.files, STR("/etc/resolv.conf"),
              STR("# search no\nnameserver 1.1.1.1\nnameserver ::1\nsearch x y.\n"));
    sd_fixture_start(&h);
    respond(&h, "1.1.1.1:53", "\1a\1x", NO_SUCH_NAME);
    respond(&h, "1.1.1.1:53", "\1a\1y", FAILURE);
    respond(&h, "[::1]:53", "\1a\1y", CUT);
    respond(&h, "[::1]:53", "\1a\1y", FOUND);
    assert_string_equal(sd_fixture_targets(&h), TARGET);

    sd_fixture_wake(&h);
    respond(&h, "1.1.1.1:53", "\1a\1x", FAILURE);
    respond(&h, "[::1]:53", "\1a\1x", FAILURE);
    respond(&h, "1.1.1.1:53", "\1a\1y", NO_SUCH_NAME);
    respond(&h, "1.1.1.1:53", "\1a", NO_SUCH_NAME);
    assert_string_equal(sd_fixture_targets(&h), TARGET);

    sd_fixture_wake(&h);
    respond(&h, "1.1.1.1:53", "\1a\1x", NO_SUCH_NAME);
    respond(&h, "1.1.1.1:53", "\1a\1y", NO_SUCH_NAME);
    respond(&h, "1.1.1.1:53", "\1a", NO_SUCH_NAME);
    assert_string_equal(sd_fixture_targets(&h), "");
    sd_fixture_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        targets_survive_failures_but_not_nxdomain) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
