#include "unit/gossip/one_node.h"

enum { AT_WORD = 3 };
static struct one o;

static int start(void **state)
{
    (void)state;
    struct gossip_config config = one_config();
    config.at_word = AT_WORD;
    one_new_with(&o, &config);
    one_no_probes(&o);
    return 0;
}
static int stop(void **state)
{
    (void)state;
    one_free(&o);
    return 0;
}

static void flood(const char *prefix, size_t n)
{
    char name[32];
    for (size_t i = 0; i < n; i++) {
        snprintf(name, sizeof name, "%s%zu", prefix, i);
        one_alive(&o, name, (unsigned)(1000 + i), 1);
        one_forget(&o);
    }
}

/* Answers the last ping that was sent to `name`. */
static bool answer(const char *name)
{
    for (size_t i = o.sent_count; i-- > 0;) {
        struct msg_ping ping;
        if (o.sent[i].type != MSG_PING || !msg_ping_decode(buf_view(&o.sent[i].body), &ping) ||
            !str_eq(ping.node, str_c(name)))
            continue;
        struct msg_ack ack = { .seq = ping.seq, .payload_nil = true };
        struct buf b = { 0 };
        msg_ack_encode(&b, &ack);
        one_packet(&o, one_addr(5), buf_view(&b));
        buf_deinit(&b);
        return true;
    }
    return false;
}

static void a_few_are_members_at_their_word(void **state)
{
    (void)state;
    flood("f", 500);
    assert_int_equal(gossip_nodes_count(o.g), 1 + AT_WORD);
}

static void a_stranger_is_a_member_once_it_has_answered(void **state)
{
    (void)state;
    flood("f", 3000);
    one_pass(&o, 20);
    one_forget(&o);
    one_alive(&o, "real", 5, 1);
    assert_int_equal(one_node_state(&o, "real"), -1);
    assert_null(one_effect(&o, GOSSIP_MEMBER_JOINED));
    one_pass(&o, 20); /* the newest is asked first */
    assert_true(answer("real"));
    assert_int_equal(one_node_state(&o, "real"), GOSSIP_ALIVE);
    assert_non_null(one_effect(&o, GOSSIP_MEMBER_JOINED));
}

static void an_answer_that_nobody_asked_for_makes_no_member(void **state)
{
    (void)state;
    flood("f", AT_WORD);
    one_alive(&o, "late", 5, 1);
    for (uint32_t seq = 0; seq < 1000; seq++) {
        struct msg_ack ack = { .seq = seq, .payload_nil = true };
        struct buf b = { 0 };
        msg_ack_encode(&b, &ack);
        one_packet(&o, one_addr(5), buf_view(&b));
        buf_deinit(&b);
    }
    assert_int_equal(one_node_state(&o, "late"), -1);
}

static void strangers_are_not_passed_on(void **state)
{
    (void)state;
    flood("f", 100);
    one_pass(&o, 3000);
    struct msg_alive m;
    for (size_t i = 0; i < o.sent_count; i++)
        if (o.sent[i].type == MSG_ALIVE && msg_alive_decode(buf_view(&o.sent[i].body), &m))
            assert_true(str_eq(m.node, STR("self")) || m.node.n == 2); /* f0, f1, f2 */
}

/* A stranger says for `b`, which lives at 5, that it has left, and then that it is at 6. */
static void say_that_it_moved(void)
{
    one_alive(&o, "b", 5, 1);
    one_accuse(&o, MSG_DEAD, "b", "b", 1);
    one_alive(&o, "b", 6, 2);
}
static struct gossip_addr address_of(const char *name)
{
    struct gossip_member m;
    assert_true(one_node(&o, name, &m));
    return m.addr;
}

static void who_still_answers_has_not_moved(void **state)
{
    (void)state;
    say_that_it_moved();
    assert_true(answer("b"));
    one_pass(&o, 5000);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(5)));
    one_alive(&o, "b", 5, 2); /* what it says when it hears that it has left */
    assert_int_equal(one_node_state(&o, "b"), GOSSIP_ALIVE);
    one_alive(&o, "b", 6, 3);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(5)));
}

static void who_has_left_may_come_back_elsewhere(void **state)
{
    (void)state;
    say_that_it_moved();
    assert_int_equal(one_node_state(&o, "b"), GOSSIP_GONE);
    one_pass(&o, 2000);
    assert_int_equal(one_node_state(&o, "b"), GOSSIP_ALIVE);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(6)));
}

static void an_answer_without_a_number_is_none_for_who_was_not_asked_yet(void **state)
{
    (void)state;
    struct buf b = { 0 };
    flood("f", AT_WORD + 2); /* the last waits for its turn to be asked */
    msg_ack_encode(&b, &(struct msg_ack){ .seq = 0 });
    one_packet(&o, one_addr(5), buf_view(&b));
    assert_int_equal(gossip_nodes_count(o.g), 1 + AT_WORD);
    buf_deinit(&b);
}

static void one_more_is_taken_at_its_word_each_ten_seconds_and_none_are_saved_up(void **state)
{
    (void)state;
    one_pass(&o, 50000);
    flood("f", AT_WORD + 1);
    one_pass(&o, 9999);
    flood("g", 1);
    assert_int_equal(gossip_nodes_count(o.g), 1 + AT_WORD);
    one_pass(&o, 2);
    flood("h", 2);
    assert_int_equal(gossip_nodes_count(o.g), 2 + AT_WORD);
}

static void strangers_are_asked_each_ten_milliseconds_and_again_after_five_seconds(void **state)
{
    (void)state;
    flood("f", AT_WORD);
    for (int i = 0; i < 3; i++)
        one_alive(&o, (const char *[]){ "a", "b", "c" }[i], 5, 1);
    one_pass(&o, 19);
    assert_int_equal(one_sent(&o, MSG_PING), 2);
    assert_false(answer("b"));
    one_pass(&o, 4980);
    assert_int_equal(one_sent(&o, MSG_PING), 3);
    one_alive(&o, "a", 5, 1);
    one_pass(&o, 1);
    assert_int_equal(one_sent(&o, MSG_PING), 3);
    one_alive(&o, "a", 5, 1);
    assert_int_equal(one_sent(&o, MSG_PING), 4);
    assert_true(answer("a") && answer("c"));
    assert_int_equal(gossip_nodes_count(o.g), 3 + AT_WORD);
    one_alive(&o, "d", 5, 1); /* no answer makes it credulous */
    assert_int_equal(one_node_state(&o, "d"), -1);
}

static void who_waits_longest_gives_its_place_and_may_ask_again(void **state)
{
    (void)state;
    flood("f", AT_WORD);
    one_alive(&o, "first", 5, 1);
    flood("g", GOSSIP_WAITING_MAX - 1);
    assert_int_equal(counter_get(&o.stats.nodes_refused), 0);
    flood("h", 1);
    one_alive(&o, "first", 5, 1);
    assert_int_equal(counter_get(&o.stats.nodes_refused), 2);
    one_pass(&o, 10);
    assert_true(answer("first"));
    assert_int_equal(one_node_state(&o, "first"), GOSSIP_ALIVE);
}

static void an_old_address_is_asked_three_times_however_often_the_move_is_told(void **state)
{
    (void)state;
    say_that_it_moved();
    one_alive(&o, "b", 7, 3);
    one_pass(&o, 1499);
    assert_int_equal(one_sent(&o, MSG_PING), 3);
    assert_true(gossip_addr_eq(one_sent_first(&o, MSG_PING)->to, one_addr(5)) &&
                one_node_state(&o, "b") == GOSSIP_GONE);
    one_pass(&o, 1);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(6)));
    assert_true(answer("b")); /* too late */
}

static void who_knows_nobody_believes_the_member_that_it_joins(void **state)
{
    (void)state;
    struct buf b = { 0 };
    for (unsigned round = 0; round < 2; round++, buf_reset(&b)) {
        one_step(&o, &(struct gossip_event){ .kind = GOSSIP_JOIN, .addr = one_addr(2), .tag = 1 });
        const uint64_t id = one_effect(&o, GOSSIP_DIAL)->stream;
        one_stream(&o, GOSSIP_STREAM_OPENED, id, STR_EMPTY);
        one_state(&o, id, STR_EMPTY);
        msg_push_pull_encode(&b, &(struct msg_push_pull){ .nodes = 10 });
        for (unsigned i = 0; i < 10; i++)
            msg_node_encode(&b, &(struct msg_node){
                                    .name = { (char[]){ (char)('a' + round), (char)('a' + i) }, 2 },
                                    .addr = STR("\1\2\3\4"),
                                    .incarnation = 1,
                                    .vsn = { (const char *)vsn_own, VSN_BYTES } });
        one_stream(&o, GOSSIP_STREAM_BYTES, id, buf_view(&b));
        assert_int_equal(gossip_nodes_count(o.g), 11 + round * AT_WORD);
    }
    buf_deinit(&b);
}

static void a_version_of_more_than_six_bytes_is_taken_of_strangers_and_of_who_moves(void **state)
{
    (void)state;
    const struct str vsn = STR("\1\5\2\0\0\0more");
    one_alive(&o, "b", 5, 1);
    flood("f", AT_WORD);
    one_alive_full(&o, STR("new"), one_addr(7), 1, STR_EMPTY, vsn);
    one_pass(&o, 20);
    assert_true(answer("new"));
    assert_int_equal(one_node_state(&o, "new"), GOSSIP_ALIVE);
    one_accuse(&o, MSG_DEAD, "b", "b", 1);
    one_alive_full(&o, STR("b"), one_addr(6), 2, STR_EMPTY, vsn);
    one_pass(&o, 1500);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(6)));
}

static void only_the_last_ping_to_an_old_address_can_be_answered(void **state)
{
    (void)state;
    say_that_it_moved();
    struct msg_ping first;
    assert_true(msg_ping_decode(buf_view(&one_sent_first(&o, MSG_PING)->body), &first));
    assert_int_equal(o.sent_count, 1); /* who may not be there is told no news */
    one_pass(&o, 500);
    assert_false(strangers_ack(o.g, first.seq));
}

static void with_a_key_everybody_is_taken_at_its_word(void **state)
{
    (void)state;
    struct gossip_keyring any = { 0 };
    const struct msg_alive m = { .node = STR("a"), .vsn = { (const char *)vsn_own, VSN_BYTES } };
    flood("f", AT_WORD);
    o.g->seal.keyring = &any;
    const bool admitted = strangers_admit(o.g, &m);
    o.g->seal.keyring = NULL;
    assert_true(admitted);
}

static void who_has_answered_waits_no_more(void **state)
{
    (void)state;
    flood("f", AT_WORD);
    one_alive(&o, "a", 5, 1);
    assert_true(answer("a"));
    assert_int_equal(o.g->strangers.by_name.count, 0);
    assert_true(answer("a")); /* again: for nobody */
    assert_int_equal(o.out.count, 0);
    flood("g", GOSSIP_WAITING_MAX);
    assert_int_equal(counter_get(&o.stats.nodes_refused), 0); /* its place was free */
}

static void who_knows_somebody_does_not_believe_the_member_that_it_joins(void **state)
{
    (void)state;
    struct buf b = { 0 };
    one_alive(&o, "a", 2, 1);
    one_step(&o, &(struct gossip_event){ .kind = GOSSIP_JOIN, .addr = one_addr(2), .tag = 1 });
    one_stream(&o, GOSSIP_STREAM_OPENED, 1, STR_EMPTY);
    one_state(&o, 1, STR_EMPTY);
    msg_push_pull_encode(&b, &(struct msg_push_pull){ .nodes = AT_WORD });
    for (size_t i = 0; i < AT_WORD; i++)
        msg_node_encode(&b, &(struct msg_node){ .name = { "xxx", 1 + i },
                                                .addr = STR("\1\2\3\4"),
                                                .incarnation = 1,
                                                .vsn = { (const char *)vsn_own, VSN_BYTES } });
    one_stream(&o, GOSSIP_STREAM_BYTES, 1, buf_view(&b));
    assert_int_equal(gossip_nodes_count(o.g), 1 + AT_WORD);
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_few_are_members_at_their_word, start, stop),
        cmocka_unit_test_setup_teardown(a_stranger_is_a_member_once_it_has_answered, start, stop),
        cmocka_unit_test_setup_teardown(an_answer_that_nobody_asked_for_makes_no_member, start,
                                        stop),
        cmocka_unit_test_setup_teardown(strangers_are_not_passed_on, start, stop),
        cmocka_unit_test_setup_teardown(who_still_answers_has_not_moved, start, stop),
        cmocka_unit_test_setup_teardown(who_has_left_may_come_back_elsewhere, start, stop),
        cmocka_unit_test_setup_teardown(
            an_answer_without_a_number_is_none_for_who_was_not_asked_yet, start, stop),
        cmocka_unit_test_setup_teardown(
            one_more_is_taken_at_its_word_each_ten_seconds_and_none_are_saved_up, start, stop),
        cmocka_unit_test_setup_teardown(
            strangers_are_asked_each_ten_milliseconds_and_again_after_five_seconds, start, stop),
        cmocka_unit_test_setup_teardown(who_waits_longest_gives_its_place_and_may_ask_again, start,
                                        stop),
        cmocka_unit_test_setup_teardown(
            an_old_address_is_asked_three_times_however_often_the_move_is_told, start, stop),
        cmocka_unit_test_setup_teardown(who_knows_nobody_believes_the_member_that_it_joins, start,
                                        stop),
        cmocka_unit_test_setup_teardown(
            a_version_of_more_than_six_bytes_is_taken_of_strangers_and_of_who_moves, start, stop),
        cmocka_unit_test_setup_teardown(only_the_last_ping_to_an_old_address_can_be_answered, start,
                                        stop),
        cmocka_unit_test_setup_teardown(with_a_key_everybody_is_taken_at_its_word, start, stop),
        cmocka_unit_test_setup_teardown(who_has_answered_waits_no_more, start, stop),
        cmocka_unit_test_setup_teardown(
            who_knows_somebody_does_not_believe_the_member_that_it_joins, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
