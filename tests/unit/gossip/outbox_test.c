/* Tests the per-member queues of messages that are too large for a packet and go over TCP. */
#include "unit/gossip/local_node.h"

static void broadcast_oversized_silence(void)
{
    broadcast("sil", filler(800));
}

static struct str large_message(size_t number)
{
    return concat(str_c(numbered("message ", number)), filler(GOSSIP_PACKET_BUDGET));
}

/* Returns the number of messages to a member that wait or are in transfer. */
static size_t backlog_of(const char *name)
{
    return outbox_backlog(node_find(local.gossip, str_c(name)));
}

/* The silence goes to three members over TCP. One transfer completes, and two never connect. */
static void transfers_that_time_out_are_counted_and_freed(void **state)
{
    (void)state;
    add_alertmanagers(3);
    broadcast_oversized_silence();

    complete_transfer(outgoing_stream(0), "sil");
    advance_ms(TCP_TIMEOUT_MS);

    assert_int_equal(counter_with_label(local.stats.oversized_sent, "sil"), 1);
    assert_int_equal(counter_with_label(local.stats.oversized_failed, "sil"), 2);
    assert_int_equal(open_streams(), 0);
    assert_int_equal(outbox_bytes(), 0);
}

/* memberlist does not acknowledge a message over TCP. The recipient just closes the connection.
 * `bytes` is the connection error or the response. Only the successful transfer, which takes 10 s,
 * is recorded in the duration histogram. */
static void transfer_succeeds_only_if_peer_closes_without_response(void **state)
{
    (void)state;
    enum { BUCKET_UP_TO_10_S = 10 };
    const struct {
        bool connects;
        enum gossip_event_kind end;
        struct str bytes;
        bool succeeds;
    } cases[] = {
        { .connects = true, .end = GOSSIP_STREAM_CLOSED, .succeeds = true },
        { .connects = true, .end = GOSSIP_STREAM_CLOSED, .bytes = STR("connection reset") },
        { .connects = true, .end = GOSSIP_STREAM_BYTES, .bytes = STR("an error message") },
        { .connects = false, .end = GOSSIP_STREAM_CLOSED },
        { .connects = false, .end = GOSSIP_STREAM_EOF },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_node_without_probes(default_config());
        add_alertmanager("a", host(2));
        broadcast_oversized_silence();
        const uint64_t stream = expect_effect(GOSSIP_DIAL)->stream;
        advance_ms(TCP_TIMEOUT_MS - 1000);
        if (cases[i].connects) {
            handle_event(GOSSIP_STREAM_OPENED, .stream = stream);
            advance_ms(1000); /* Connecting has renewed the timeout. */
        }

        handle_event(cases[i].end, .stream = stream, .bytes = cases[i].bytes);

        const struct histogram *durations =
            histogram_with_label(local.stats.oversize_seconds, "sil");
        assert_int_equal(durations->buckets[BUCKET_UP_TO_10_S], cases[i].succeeds);
        assert_int_equal(counter_with_label(local.stats.oversized_sent, "sil"), cases[i].succeeds);
        assert_int_equal(counter_with_label(local.stats.oversized_failed, "sil"),
                         !cases[i].succeeds);
    }
}

/* Returns the stream that the last step dialled to an address. */
static uint64_t stream_dialled_to(struct gossip_addr addr)
{
    for (size_t i = 0; i < local.out.count; i++) {
        const struct gossip_effect *effect = &local.out.effects[i];
        if (effect->kind == GOSSIP_DIAL && gossip_addr_eq(effect->addr, addr))
            return effect->stream;
    }
    fail_msg("the last step did not dial %s", addr_text(addr));
    return 0;
}

/* The connections to "stalled" never open. Its messages occupy its GOSSIP_OUTBOX_STREAMS
 * connections and then queue up, while "healthy" receives all 20. */
static void stalled_member_does_not_delay_others(void **state)
{
    (void)state;
    add_alertmanager("healthy", host(2));
    add_alertmanager("stalled", host(3));

    for (unsigned i = 0; i < 20; i++) {
        broadcast_oversized_silence();
        complete_transfer(stream_dialled_to(host(2)), "sil");
        advance_ms(GOSSIP_FLUSH_SLOW_MS);
    }

    assert_int_equal(counter_with_label(local.stats.oversized_sent, "sil"), 20);
    assert_int_equal(backlog_of("healthy"), 0);
    assert_int_equal(backlog_of("stalled"), 20);
    assert_int_equal(open_streams(), GOSSIP_OUTBOX_STREAMS);

    /* The backlog is freed when the stalled member is declared dead. */
    mark_dead("stalled");
    advance_ms(TCP_TIMEOUT_MS);
    assert_int_equal(outbox_bytes(), 0);
    assert_int_equal(open_streams(), 0);
}

/* Sends two broadcasts after an idle second, and returns how long the second one has to wait. */
static int64_t measure_flush_gap_ms(void)
{
    advance_ms(1000);
    broadcast("tocsin.y", STR("sent at once"));
    broadcast("tocsin.y", STR("waits for the next flush"));
    return ms_to_deadline();
}

/* Each large message occupies one of the member's TCP connections, and none completes. Once all are
 * in use, broadcasts are collected for longer before they are sent. */
static void flushes_slow_down_while_all_streams_of_a_member_are_busy(void **state)
{
    (void)state;
    add_tocsin("t", host(2));

    for (unsigned i = 0; i < GOSSIP_OUTBOX_STREAMS - 1; i++)
        send_to_member("t", "tocsin.x", large_message(i));
    assert_int_equal(measure_flush_gap_ms(), GOSSIP_FLUSH_GAP_MS);

    send_to_member("t", "tocsin.x", large_message(GOSSIP_OUTBOX_STREAMS));
    assert_int_equal(measure_flush_gap_ms(), GOSSIP_FLUSH_SLOW_MS);
}

/* The outbox is a member's queue of TCP messages. A dropped silence counts in Alertmanager's metric
 * for oversized messages, and a dropped tocsin message in a separate one. */
static void full_outbox_drops_new_messages_and_delivers_the_others(void **state)
{
    (void)state;
    enum { CAPACITY = GOSSIP_OUTBOX_STREAMS + GOSSIP_OUTBOX_MAX };
    add_tocsin("t", host(2));
    for (unsigned i = 0; i < CAPACITY; i++)
        send_to_member("t", "tocsin.x", large_message(i));

    send_to_member("t", "tocsin.x", large_message(CAPACITY));
    broadcast_oversized_silence();
    advance_ms(GOSSIP_FLUSH_SLOW_MS);

    assert_int_equal(counter_get(&local.stats.outbox_dropped), 1);
    assert_int_equal(counter_with_label(local.stats.oversized_dropped, "sil"), 1);
    for (unsigned i = 0; i < CAPACITY; i++)
        assert_bytes_equal(complete_transfer(outgoing_stream(i), "tocsin.x"), large_message(i));
    assert_int_equal(open_streams(), 0);
    assert_int_equal(outbox_bytes(), 0);
}

/* A member's queue of TCP messages is a ring buffer. Twice its capacity passes through it, with 20
 * messages outstanding throughout. */
static void outbox_keeps_order_when_its_ring_wraps_around(void **state)
{
    (void)state;
    enum { BACKLOG = 20 };
    add_tocsin("t", host(2));
    for (unsigned i = 0; i < BACKLOG; i++)
        send_to_member("t", "tocsin.x", large_message(i));

    for (unsigned i = 0; i < 2 * GOSSIP_OUTBOX_MAX; i++) {
        send_to_member("t", "tocsin.x", large_message(BACKLOG + i));
        assert_bytes_equal(complete_transfer(outgoing_stream(i), "tocsin.x"), large_message(i));
    }

    assert_int_equal(backlog_of("t"), BACKLOG);
}

static void member_that_leaves_and_returns_has_an_empty_outbox(void **state)
{
    (void)state;
    add_tocsin("t", host(2));
    for (unsigned i = 0; i < 20; i++)
        send_to_member("t", "tocsin.x", large_message(i));

    /* Only the transfers that have begun continue. */
    receive_leave("t");
    for (unsigned i = 0; i < GOSSIP_OUTBOX_STREAMS; i++)
        assert_bytes_equal(complete_transfer(outgoing_stream(i), "tocsin.x"), large_message(i));
    assert_int_equal(outbox_bytes(), 0);

    receive_alive("t", .addr = host(2), .incarnation = 2, .meta = STR(GOSSIP_META));
    send_to_member("t", "tocsin.x", large_message(99));
    assert_bytes_equal(complete_transfer(stream_dialled_to(host(2)), "tocsin.x"),
                       large_message(99));
}

/* The silence needs one TCP connection more than the node may open. The last member is dialled as
 * soon as another connection ends. */
static void member_blocked_by_dial_limit_gets_next_free_stream(void **state)
{
    (void)state;
    add_alertmanagers(GOSSIP_DIALS_MAX + 1);
    broadcast_oversized_silence();
    assert_int_equal(count_effects(GOSSIP_DIAL), GOSSIP_DIALS_MAX);

    fail_connection(outgoing_stream(0), "reset");

    assert_int_equal(count_effects(GOSSIP_DIAL), 1);
}

/* Both recipients leave and are forgotten while their transfers are still open. An error on such a
 * transfer is not counted as a failure. */
static void transfer_may_outlive_its_recipient_and_the_local_node(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.tcp_timeout_ms = 2 * GOSSIP_TO_DEAD_MS;
    start_node(config);
    add_alertmanagers(2);
    broadcast_oversized_silence();
    receive_leave("am0");
    receive_leave("am1");
    advance_ms(GOSSIP_TO_DEAD_MS + 5000);
    assert_int_equal(gossip_nodes_count(local.gossip), 1);

    fail_connection(outgoing_stream(0), "reset");

    assert_int_equal(counter_with_label(local.stats.oversized_failed, "sil"), 0);
    assert_true(outbox_bytes() > 0); /* The teardown must free the other transfer. */
}

/* A blob is a message that is queued for TCP. The test leaves room for 10 bytes of key and data:
 * "sil" with 7 bytes fits, and the other two are one byte too long. */
static void message_over_the_total_limit_is_counted_under_its_key(void **state)
{
    (void)state;
    local.gossip->tcp.blob_bytes = GOSSIP_OUTBOX_BYTES_MAX - 10;

    struct blob *fitting = outbox_blob_new(local.gossip, STR("sil"), filler(7));
    assert_non_null(fitting);
    outbox_blob_release(local.gossip, fitting);

    assert_null(outbox_blob_new(local.gossip, STR("sil"), filler(8)));
    assert_int_equal(counter_with_label(local.stats.oversized_dropped, "sil"), 1);
    assert_int_equal(counter_get(&local.stats.outbox_dropped), 0);

    assert_null(outbox_blob_new(local.gossip, STR("tocsin.x"), filler(3)));
    assert_int_equal(counter_with_label(local.stats.oversized_dropped, "sil"), 1);
    assert_int_equal(counter_get(&local.stats.outbox_dropped), 1);
}

/* The key and the data exceed the limit by one byte. The size is checked first, so the data needs
 * no real memory. */
static void message_larger_than_memberlist_accepts_is_dropped(void **state)
{
    (void)state;
    const struct str key = STR("sil");
    const struct str never_read = str_of("", GOSSIP_STATE_BYTES_MAX - key.n + 1);

    assert_null(outbox_blob_new(local.gossip, key, never_read));
}

/* The limit on a member's waiting bytes equals one message. Of five further tocsin messages, two
 * are queued and three are dropped. A silence is queued despite the limit. */
static void backlog_limit_drops_only_tocsin_messages(void **state)
{
    (void)state;
    const struct str message = large_message(0);
    struct gossip_config config = default_config();
    config.backlog_bytes_max = user_stream("tocsin.x", message).n;
    start_node_without_probes(config);
    add_tocsin("t", host(2));
    for (unsigned i = 0; i < GOSSIP_OUTBOX_STREAMS; i++)
        send_to_member("t", "tocsin.x", message);

    /* All streams are busy. The second waiting message takes the backlog over the limit. */
    for (unsigned i = 0; i < 5; i++)
        send_to_member("t", "tocsin.x", message);
    assert_int_equal(counter_get(&local.stats.outbox_dropped), 3);
    assert_int_equal(backlog_of("t"), GOSSIP_OUTBOX_STREAMS + 2);

    broadcast_oversized_silence();
    advance_ms(GOSSIP_FLUSH_SLOW_MS);
    assert_int_equal(backlog_of("t"), GOSSIP_OUTBOX_STREAMS + 3);
}

static void count_oversize_series(void *arg, const struct metric_sample *sample)
{
    unsigned *count = arg;
    if (strstr(sample->desc->name, "oversize"))
        (*count)++;
}

/* The metrics are the sent, failed and dropped counters and the duration histogram. Each has a
 * series for silences ("sil") and one for the notification log ("nfl"). */
static void four_oversize_metrics_exist_for_both_keys_from_start(void **state)
{
    (void)state;
    struct metric_registry *registry = metric_registry_new();
    metric_registry_add(registry, gossip_metrics, gossip_metrics_count, &local.stats, NULL, NULL);

    unsigned series = 0;
    metric_registry_walk(registry, count_oversize_series, &series);

    assert_int_equal(series, 4 * 2);
    metric_registry_free(registry);
}

#define TEST(function)                                                                             \
    cmocka_unit_test_setup_teardown(function, set_up_node_without_probes, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(transfers_that_time_out_are_counted_and_freed),
        TEST(transfer_succeeds_only_if_peer_closes_without_response),
        TEST(stalled_member_does_not_delay_others),
        TEST(flushes_slow_down_while_all_streams_of_a_member_are_busy),
        TEST(full_outbox_drops_new_messages_and_delivers_the_others),
        TEST(outbox_keeps_order_when_its_ring_wraps_around),
        TEST(member_that_leaves_and_returns_has_an_empty_outbox),
        TEST(member_blocked_by_dial_limit_gets_next_free_stream),
        TEST(transfer_may_outlive_its_recipient_and_the_local_node),
        TEST(message_over_the_total_limit_is_counted_under_its_key),
        TEST(message_larger_than_memberlist_accepts_is_dropped),
        TEST(backlog_limit_drops_only_tocsin_messages),
        TEST(four_oversize_metrics_exist_for_both_keys_from_start),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
