/* Tests the selection of recipients, protocol version handling and the queues of outgoing messages.
 */
#include "unit/gossip/one_node.h"

static struct one o;

static int start(void **state)
{
    (void)state;
    one_new(&o);
    one_no_probes(&o);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_free(&o);
    return 0;
}

/* ---- recipients ---- */

static bool is_other(const struct gossip *g, const struct node *n, const void *arg)
{
    (void)arg;
    return n != g->self;
}

static void node_selection_is_uniform_without_duplicates(void **state)
{
    (void)state;
    for (unsigned others = 4; others <= 12; others += 8) {
        unsigned times[12] = { 0 };
        one_add_members(&o, 0, others, false);
        for (unsigned round = 0; round < 1000 * others / 2; round++) {
            struct node *picked[2];
            assert_int_equal(nodes_pick(o.g, 2, is_other, NULL, picked), 2);
            assert_true(picked[0] != picked[1]);
            times[picked[0]->addr.ip[3] - 100]++;
            times[picked[1]->addr.ip[3] - 100]++;
        }
        for (unsigned i = 0; i < others; i++)
            assert_in_range(times[i], 890, 1110);
    }
}

static void shuffle_is_uniform(void **state)
{
    (void)state;
    unsigned times[3][3] = { 0 };
    one_add_members(&o, 0, 2, false);
    for (unsigned round = 0; round < 6000; round++) {
        struct node *first = o.g->nodes[0], *second = o.g->nodes[1];
        nodes_shuffle(o.g);
        times[first->index][second->index]++;
    }
    for (size_t i = 0; i < 9; i++)
        assert_in_range(times[i / 3][i % 3], i % 4 ? 890 : 0, i % 4 ? 1110 : 0);
}

static void new_node_gets_random_table_position(void **state)
{
    (void)state;
    unsigned last = 0;
    for (unsigned i = 0; i < 40; i++) {
        one_add_members(&o, i, 1, false);
        last += gossip_addr_eq(o.g->nodes[i + 1]->addr, one_addr(100 + i));
    }
    assert_in_range(last, 0, 10);
}

/* ---- protocol versions ---- */

static void node_is_accepted_only_with_compatible_versions(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 7 * 7 * 7 + 8; i++) {
        const unsigned k = i - 7 * 7 * 7;
        const char protocol[VSN_BYTES] = { (char)(i % 7), (char)(i / 7 % 7), (char)(i / 49) },
                   delegate[] = { 1, 5, 2, k & 1, k >> 1 & 1, k >> 2 & 1 };
        const char *v = i < 7 * 7 * 7 ? protocol : delegate;
        char name[16];
        snprintf(name, sizeof name, "n%u", i);
        one_alive_full(&o, str_c(name), one_addr(100 + i), 1, STR_EMPTY, str_of(v, VSN_BYTES));
        assert_int_equal(one_node_state(&o, name) == GOSSIP_ALIVE,
                         v[0] <= 2 && v[1] >= 2 && v[2] >= v[0] && v[2] <= v[1] && v[2] >= 1 &&
                             v[2] <= 5 && v[3] == 0 && v[5] == 0);
        one_forget(&o);
    }
}

/* Returns a bit for each of the addresses 2 and 3 that received a packet with a checksum in the
 * last step, and two higher bits for packets without one. */
static unsigned checksums(void)
{
    unsigned seen = 0;
    for (const struct gossip_effect *e = o.out.effects; e < o.out.effects + o.out.count; e++)
        if (e->kind == GOSSIP_SEND_PACKET)
            seen |= (e->bytes.p[0] == MSG_HAS_CRC ? 1u : 4u) << (e->addr.ip[3] - 2);
    return seen;
}

static void packet_has_crc_if_all_recipients_support_it(void **state)
{
    (void)state;
    one_tocsin(&o, "new", 2);
    one_command(&o, GOSSIP_BROADCAST, STR("sil"), STR("x"));
    assert_int_equal(checksums(), 1);
    one_step(&o, &(struct gossip_event){ .kind = GOSSIP_SEND,
                                         .name = STR("new"),
                                         .key = STR("tocsin.x"),
                                         .bytes = STR("x") });
    assert_int_equal(checksums(), 1);
    one_alive_full(&o, STR("old"), one_addr(3), 1, STR_EMPTY, STR("\1\4\2\0\0\0"));
    one_pass(&o, 200);
    assert_int_equal(checksums(), 1 | 8);
    one_command(&o, GOSSIP_BROADCAST, STR("sil"), STR("y"));
    assert_int_equal(checksums(), 4 | 8);
}

static void ping_to_suspect_has_crc_if_supported(void **state)
{
    for (unsigned old = 0; old < 2; old++) {
        stop(state);
        one_new(&o);
        one_alive_full(&o, STR("a"), one_addr(2), 1, STR_EMPTY,
                       old ? STR("\1\4\2\0\0\0") : STR("\1\5\2\0\0\0"));
        one_pass(&o, 800);
        one_failure(&o, MSG_SUSPECT, "a", "b", 1);
        timer_disarm(&o.g->timers, &o.g->broadcast.tick_timer.entry);
        one_forget(&o);
        one_pass(&o, 200);
        assert_true(one_sent(&o, MSG_PING) == 1 && checksums() == (old ? 4 : 1));
    }
}

static void datagram_over_64_kib_is_dropped(void **state)
{
    (void)state;
    static const char zeros[GOSSIP_PACKET_BYTES_MAX];
    for (size_t more = 0; more < 2; more++) {
        one_user(&o, STR("k"), str_of(zeros, GOSSIP_PACKET_BYTES_MAX - 8 + more));
        assert_int_equal(one_effects(&o, GOSSIP_DELIVER), !more);
        assert_int_equal(counter_get(&o.stats.packets_dropped_bad), more);
    }
    one_packet(&o, one_addr(2), STR_EMPTY);
    assert_true(counter_get(&o.stats.packets_dropped_bad) == 2 &&
                counter_get(&o.stats.packets_received) == 3);
}

/* ---- queues ---- */

static void full_pending_list_is_flushed_immediately(void **state)
{
    (void)state;
    const struct str record = STR("twenty-eight bytes of record");
    one_tocsin(&o, "t", 2);
    for (unsigned i = 0; i <= GOSSIP_QUEUE_MAX;
         i++) { /* the first goes at once, and the gap begins */
        one_command(&o, GOSSIP_BROADCAST, STR("tocsin.x"), record);
        assert_int_equal(o.out.count > 0, i % GOSSIP_QUEUE_MAX == 0);
    }
    assert_false(timer_is_armed(&o.g->broadcast.flush_timer.entry));
}

static void send_long(unsigned number)
{
    char bytes[1500] = { 0 };
    memcpy(bytes, &number, sizeof number);
    one_step(&o, &(struct gossip_event){ .kind = GOSSIP_SEND,
                                         .name = STR("t"),
                                         .key = STR("tocsin.x"),
                                         .bytes = str_of(bytes, sizeof bytes) });
}

/* Opens and ends the stream, and returns the number of the message that was written. */
static unsigned receive_long(uint64_t stream)
{
    struct stream_reader r = { .accepted = true };
    struct str key, data;
    unsigned number;
    one_stream(&o, GOSSIP_STREAM_OPENED, stream, STR_EMPTY);
    buf_str(&r.raw, one_effect(&o, GOSSIP_WRITE)->bytes);
    assert_true(stream_read(&r, &o.seal) == STREAM_DONE && gossip_part_decode(r.tail, &key, &data));
    memcpy(&number, data.p, sizeof number);
    stream_reader_deinit(&r);
    one_stream(&o, GOSSIP_STREAM_EOF, stream, STR_EMPTY);
    return number;
}

static void outbox_keeps_order_and_resets_after_member_leaves(void **state)
{
    (void)state;
    enum { WAITING = 20, SENT = GOSSIP_OUTBOX_MAX + 190 };
    one_tocsin(&o, "t", 2);
    for (unsigned i = 0; i < WAITING + SENT; i++) {
        send_long(i);
        if (i >= WAITING)
            assert_int_equal(receive_long(1 + 2 * (i - WAITING)), i - WAITING);
    }
    assert_int_equal(outbox_backlog(node_find(o.g, STR("t"))), WAITING);
    one_failure(&o, MSG_DEAD, "t", "t", 1);
    for (unsigned i = SENT; i < SENT + GOSSIP_OUTBOX_STREAMS; i++)
        assert_int_equal(receive_long(1 + 2 * i), i);
    assert_int_equal(o.g->tcp.blob_bytes, 0);
    one_alive_full(&o, STR("t"), one_addr(2), 2, STR(GOSSIP_META), (struct str){ NULL, 0 });
    send_long(7);
    assert_int_equal(receive_long(one_effect(&o, GOSSIP_DIAL)->stream), 7);
}

static void dropped_message_is_counted_under_its_key(void **state)
{
    (void)state;
    const struct str sil = STR("sil");
    o.g->tcp.blob_bytes = GOSSIP_OUTBOX_BYTES_MAX - 10;
    outbox_blob_release(o.g, outbox_blob_new(o.g, sil, STR("1234567")));
    assert_null(outbox_blob_new(o.g, sil, STR("12345678")));
    assert_true(counter_get(gossip_stats_by_key(o.stats.oversized_dropped, sil)) == 1 &&
                counter_get(&o.stats.outbox_dropped) == 0);
    assert_null(outbox_blob_new(o.g, STR("tocsin.x"), STR("123")));
    assert_true(counter_get(gossip_stats_by_key(o.stats.oversized_dropped, sil)) == 1 &&
                counter_get(&o.stats.outbox_dropped) == 1);
    o.g->tcp.blob_bytes = 0;

    /* The data is never read. */
    assert_null(outbox_blob_new(o.g, sil, str_of("", GOSSIP_STATE_BYTES_MAX - 2)));
}

static void backlog_limit_drops_only_own_messages(void **state)
{
    (void)state;
    one_alive_full(&o, STR("t"), one_addr(2), 1, STR(GOSSIP_META), (struct str){ NULL, 0 });
    struct node *n;
    assert_int_equal(nodes_pick(o.g, 1, is_other, NULL, &n), 1);
    struct blob *own = outbox_blob_new(o.g, STR("tocsin.x"), STR("data")),
                *silences = outbox_blob_new(o.g, STR("sil"), STR("data"));
    o.g->config.backlog_bytes_max = own->bytes.n;
    node_extra(n)->outbox.streams = GOSSIP_OUTBOX_STREAMS; /* All connections are stalled. */

    for (size_t i = 0; i < 5; i++)
        outbox_put(o.g, n, own);
    assert_int_equal(counter_get(&o.stats.outbox_dropped), 3);
    outbox_put(o.g, n, silences);
    assert_int_equal(outbox_backlog(n), GOSSIP_OUTBOX_STREAMS + 3);

    node_extra(n)->outbox.streams = 0;
    outbox_blob_release(o.g, own);
    outbox_blob_release(o.g, silences);
}

static void count_series(void *arg, const struct metric_sample *m)
{
    *(unsigned *)arg += strstr(m->desc->name, "oversize") != NULL;
}

static void upstream_key_series_exist_from_start(void **state)
{
    (void)state;
    struct metric_registry *r = metric_registry_new();
    unsigned series = 0;
    metric_registry_add(r, gossip_metrics, gossip_metrics_count, &o.stats, NULL, NULL);
    metric_registry_walk(r, count_series, &series);
    assert_int_equal(series, 2 * 4);
    metric_registry_free(r);
}

#define T(f) cmocka_unit_test_setup_teardown(f, start, stop)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(node_selection_is_uniform_without_duplicates),
        T(shuffle_is_uniform),
        T(new_node_gets_random_table_position),
        T(node_is_accepted_only_with_compatible_versions),
        T(packet_has_crc_if_all_recipients_support_it),
        T(ping_to_suspect_has_crc_if_supported),
        T(datagram_over_64_kib_is_dropped),
        T(full_pending_list_is_flushed_immediately),
        T(outbox_keeps_order_and_resets_after_member_leaves),
        T(dropped_message_is_counted_under_its_key),
        T(backlog_limit_drops_only_own_messages),
        T(upstream_key_series_exist_from_start),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
