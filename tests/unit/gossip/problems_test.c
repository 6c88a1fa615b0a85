/* Tests the detection of misconfigured peers. */
#include "unit/gossip/local_node.h"

#define MESSAGE_WITH_OTHER_LABEL STR(TYPE_LABEL "\4blue" TYPE_NACK EMPTY_MAP)
#define LOCAL_ADDRESS            host(1)

static void wrong_label_is_reported_and_logged(void **state)
{
    (void)state;
    const uint64_t version_before = gossip_status_version(local.gossip);

    receive_packet(host(2), MESSAGE_WITH_OTHER_LABEL);

    const struct str problem = gossip_problem(local.gossip, GOSSIP_PROBLEM_LABEL);
    assert_contains(problem, "from 10.0.0.2 because its cluster label");
    expect_log(LOG_WARN, problem.p);
    assert_int_equal(counter_get(&local.stats.packets_dropped_label), 1);
    assert_true(gossip_status_version(local.gossip) > version_before);
}

static void lasting_problem_is_logged_once_a_minute(void **state)
{
    (void)state;
    receive_packet(host(2), MESSAGE_WITH_OTHER_LABEL);

    advance_ms(59999);
    receive_request(host(3), MESSAGE_WITH_OTHER_LABEL);
    assert_int_equal(count_effects(GOSSIP_LOG), 0);

    advance_ms(1);
    receive_request(host(3), MESSAGE_WITH_OTHER_LABEL);
    assert_int_equal(count_effects(GOSSIP_LOG), 1);
    assert_contains(gossip_problem(local.gossip, GOSSIP_PROBLEM_LABEL), "from 10.0.0.3 ");
}

static void problem_expires_after_a_minute_without_evidence(void **state)
{
    (void)state;
    receive_packet(host(2), MESSAGE_WITH_OTHER_LABEL);
    const uint64_t version_before = gossip_status_version(local.gossip);

    advance_ms(59999);
    assert_contains(gossip_problem(local.gossip, GOSSIP_PROBLEM_LABEL), "cluster label");

    advance_ms(1);
    assert_text_equal(gossip_problem(local.gossip, GOSSIP_PROBLEM_LABEL), "");
    assert_true(gossip_status_version(local.gossip) > version_before);
}

static void encrypted_stream_without_a_key_is_reported(void **state)
{
    (void)state;
    receive_request(host(2), STR(TYPE_ENCRYPT));

    assert_contains(gossip_problem(local.gossip, GOSSIP_PROBLEM_KEY),
                    "TOCSIN_CLUSTER_SECRET_KEY_FILE");
}

/* Another member has the local node's address and does not answer a suspicion. That is no conflict,
 * because its record may describe the previous process at this address. */
static void silent_node_at_the_local_address_is_not_reported(void **state)
{
    (void)state;
    add_alertmanager("other", LOCAL_ADDRESS);
    mark_suspect("other");

    assert_text_equal(gossip_problem(local.gossip, GOSSIP_PROBLEM_ADDRESS), "");
}

/* Another member has the local node's address. It answers a suspicion with a higher incarnation,
 * which proves that it is running and that the conflict is real. */
static void node_at_the_local_address_is_reported_when_it_refutes(void **state)
{
    (void)state;
    add_alertmanager("other", LOCAL_ADDRESS);
    mark_suspect("other");

    receive_alive("other", .addr = LOCAL_ADDRESS, .incarnation = 2);

    assert_contains(gossip_problem(local.gossip, GOSSIP_PROBLEM_ADDRESS),
                    "other advertises the same address");
}

static void receive_ping_from(const char *name, struct gossip_addr advertised)
{
    receive_gossip(ping_message(.seq = 1, .node = STR("self"), .source_node = str_c(name),
                                .source_addr = ip_of(advertised), .source_port = advertised.port));
}

/* A ping proves an address conflict only if it comes from a known member other than the local node
 * ("self") and advertises the local address. */
static void only_ping_of_another_known_node_reports_the_address(void **state)
{
    (void)state;
    add_alertmanager("other", LOCAL_ADDRESS);

    receive_ping_from("self", LOCAL_ADDRESS);
    receive_ping_from("unknown", LOCAL_ADDRESS);
    receive_ping_from("other", host(2));
    assert_text_equal(gossip_problem(local.gossip, GOSSIP_PROBLEM_ADDRESS), "");

    receive_ping_from("other", LOCAL_ADDRESS);
    assert_contains(gossip_problem(local.gossip, GOSSIP_PROBLEM_ADDRESS),
                    "other advertises the same address");
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up_node, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(wrong_label_is_reported_and_logged),
        TEST(lasting_problem_is_logged_once_a_minute),
        TEST(problem_expires_after_a_minute_without_evidence),
        TEST(encrypted_stream_without_a_key_is_reported),
        TEST(silent_node_at_the_local_address_is_not_reported),
        TEST(node_at_the_local_address_is_reported_when_it_refutes),
        TEST(only_ping_of_another_known_node_reports_the_address),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
