/* Tests the detection of misconfigured peers. */
#include "one_node.h"

#include "base/crypto/aead.h"

static struct one o;

static bool has_problem(enum gossip_problem kind, const char *text)
{
    return strstr(gossip_problem(o.g, kind).p, text) != NULL;
}

static void wrong_label_is_logged_once_a_minute_and_expires(void **state)
{
    (void)state;
    one_new(&o);
    one_packet(&o, one_addr(2), STR("\xf4\4blue\1"));
    assert_true(has_problem(GOSSIP_PROBLEM_LABEL, "from 10.0.0.2 because its cluster label"));
    one_expect_log(&o, LOG_WARN, gossip_problem(o.g, GOSSIP_PROBLEM_LABEL).p);

    for (int seconds = 15; seconds <= 60; seconds += 15) {
        one_pass(&o, 15000);
        one_stream(&o, GOSSIP_STREAM_BYTES, one_accept(&o, 3), STR("\xf4\4blue\1"));
        assert_int_equal(one_effects(&o, GOSSIP_LOG), seconds == 60);
    }
    assert_true(has_problem(GOSSIP_PROBLEM_LABEL, "from 10.0.0.3 "));

    const uint64_t version = gossip_status_version(o.g);
    one_pass(&o, 60000);
    assert_int_equal(gossip_problem(o.g, GOSSIP_PROBLEM_LABEL).n, 0);
    assert_true(gossip_status_version(o.g) > version);
    one_free(&o);
}

static void encrypted_stream_without_a_key_is_reported(void **state)
{
    (void)state;
    one_new(&o);
    one_stream(&o, GOSSIP_STREAM_BYTES, one_accept(&o, 2), STR("\x0a\0\0\0\1x"));
    assert_true(has_problem(GOSSIP_PROBLEM_KEY, "--cluster.secret-key-file"));
    one_free(&o);
}

static void shared_address_is_reported_only_for_a_running_node(void **state)
{
    (void)state;
    for (int pings = 0; pings < 2; pings++) {
        one_new(&o);

        /* This also describes the previous process at the local address. */
        one_alive(&o, "twin", 1, 1);
        one_failure(&o, MSG_SUSPECT, "twin", "b", 1);
        assert_int_equal(gossip_problem(o.g, GOSSIP_PROBLEM_ADDRESS).n, 0);

        struct buf ping = { 0 };
        msg_ping_encode(&ping, &(struct msg_ping){ .seq = 1,
                                                   .node = STR("self"),
                                                   .source_node = STR("twin"),
                                                   .source_addr = STR("\x0a\0\0\1"),
                                                   .source_port = 9094 });
        if (pings)
            one_packet(&o, one_addr(2), buf_view(&ping));
        else
            one_alive(&o, "twin", 1, 2);
        assert_true(has_problem(GOSSIP_PROBLEM_ADDRESS, "twin advertises the same address"));
        buf_deinit(&ping);
        one_free(&o);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wrong_label_is_logged_once_a_minute_and_expires),
        cmocka_unit_test(encrypted_stream_without_a_key_is_reported),
        cmocka_unit_test(shared_address_is_reported_only_for_a_running_node),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
