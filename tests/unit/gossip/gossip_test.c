/* Tests the configuration, startup and effect list of a gossip instance. */
#include "unit/gossip/one_node.h"

#include "base/crypto/aead.h"

static struct one o;

static void config_is_accepted_up_to_its_limits(void **state)
{
    (void)state;
    static const char *const texts[] = { "node name must be 1 to 255 bytes of UTF-8",
                                         "node meta data is longer than 512 bytes",
                                         "label is longer than 255 bytes", "no advertise address",
                                         "intervals and timeouts of the cluster must be positive" };
    static const size_t message[] = { 0, 0, 0, 1, 2, 3, 4, 4, 4, 4 };
    static const char zeros[513];
    struct gossip_config most = one_config(), v[ARRAY_LEN(message)];
    struct gossip_stats stats = { 0 };
    struct err err;
    most.name = most.label = str_of(zeros, 255);
    most.meta = str_of(zeros, 512);
    most.advertise.ip_bytes = 16;
    most.gossip_interval_ms = most.probe_interval_ms = most.probe_timeout_ms = most.tcp_timeout_ms =
        1;
    struct gossip *g = gossip_new(&most, &stats, &err);
    assert_true(g && gauge_get(&stats.enabled) == 1);
    gossip_free(g);
    for (size_t i = 0; i < ARRAY_LEN(v); i++)
        v[i] = most;
    v[0].name.n = 0;
    v[1].name.n++;
    v[2].name = STR("\xff");
    v[3].meta.n++;
    v[4].label.n++;
    v[5].advertise.ip_bytes = 0;
    v[6].gossip_interval_ms = v[7].probe_interval_ms = v[8].probe_timeout_ms = v[9].tcp_timeout_ms =
        0;
    for (size_t i = 0; i < ARRAY_LEN(v); i++) {
        assert_null(gossip_new(&v[i], &stats, &err));
        assert_string_equal(err.text, texts[message[i]]);
    }
}

static void events_before_start_are_ignored_and_effects_persist(void **state)
{
    (void)state;
    struct gossip_config config = one_config();
    struct gossip_stats stats = { 0 };
    struct gossip_out out = { 0 };
    struct err err;
    static char packet[5000] = "\x08\x0a\1k\x12\x81\x27";
    const struct gossip_event received = { .kind = GOSSIP_PACKET,
                                           .bytes = { packet, sizeof packet } };
    struct gossip *g = gossip_new(&config, &stats, &err);
    gossip_step(g, (mono_ms){ 1 }, &received, &out);
    assert_true(out.count == 0 && gossip_deadline(g).ms == MONO_NEVER.ms);
    for (int i = 0; i < 2; i++)
        gossip_step(g, (mono_ms){ 1 }, &(struct gossip_event){ .kind = GOSSIP_START }, &out);
    for (int i = 0; i < 20; i++)
        gossip_step(g, (mono_ms){ 1 }, &received, &out);
    assert_true(out.count == 21 && str_eq(out.effects[0].name, STR("self")) &&
                str_eq(out.effects[0].bytes, STR(GOSSIP_META)));
    assert_true(str_eq(out.effects[1].key, STR("k")) &&
                out.effects[1].bytes.n == sizeof packet - 7 && out.effects[1].name.p[0] == 0);
    gossip_free(g);
    gossip_out_deinit(&out);
}

static void logs_per_event_are_limited_in_count_and_length(void **state)
{
    (void)state;
    struct buf alive = { 0 }, packet = { 0 };
    struct packet_parts parts = { 0 };
    one_new(&o);
    assert_true(gauge_get(metric_vec_gauge(o.stats.peer_info, &(struct str){ "self", 4 })) == 1);
    msg_alive_encode(&alive,
                     &(struct msg_alive){ .node = STR("self"),
                                          .addr = STR("\1\2\3\4"),
                                          .incarnation = 1,
                                          .vsn = { (const char *)msg_local_vsn, VSN_BYTES } });
    for (int i = 0; i <= GOSSIP_LOGS_MAX; i++)
        packet_parts_add(&parts, PART_HAS_TYPE, buf_view(&alive));
    for (int i = 0; i < 2; i++) {
        one_packet(&o, one_addr(2), packet_parts_join(&parts, &packet));
        assert_int_equal(one_effects(&o, GOSSIP_LOG), GOSSIP_LOGS_MAX);
    }
    one_alive(&o, "a", 2, 1);
    one_command(&o, GOSSIP_COMPARE, STR_EMPTY, STR_EMPTY);
    buf_fill(&alive, 'x', 600);
    one_stream(&o, GOSSIP_STREAM_CLOSED, 1, str_from(buf_view(&alive), 100));
    assert_int_equal(one_effect(&o, GOSSIP_LOG)->bytes.n, 511);
    packet_parts_deinit(&parts);
    buf_deinit(&alive);
    buf_deinit(&packet);
    one_free(&o);
}

static void no_nonce(void *arg, uint8_t nonce[12])
{
    (void)arg;
    memset(nonce, 0, 12);
}

static void keyring_needs_nonces_and_may_precede_start(void **state)
{
    (void)state;
    struct gossip_config config = one_config();
    struct gossip_stats stats = { 0 };
    struct gossip_out out = { 0 };
    struct err err;
    struct gossip_keyring *keyring = config.keyring =
        gossip_keyring_of(&STR("0123456789abcdef"), 1, &err);
    assert_null(gossip_new(&config, &stats, &err));
    assert_string_equal(err.text, "encryption without a source of nonces");
    config.keyring = NULL;
    config.nonce = no_nonce;
    struct gossip *g = gossip_new(&config, &stats, &err);
    gossip_step(g, (mono_ms){ 1 },
                &(struct gossip_event){ .kind = GOSSIP_KEYRING, .keyring = keyring }, &out);
    gossip_step(g, (mono_ms){ 1 }, &(struct gossip_event){ .kind = GOSSIP_START }, &out);
    gossip_step(g, (mono_ms){ 1 },
                &(struct gossip_event){ .kind = GOSSIP_PACKET, .bytes = STR("\x08\x0a\1k") }, &out);
    assert_int_equal(counter_get(&stats.packets_dropped_crypt), 1);
    gossip_free(g);
    gossip_free(NULL);
    gossip_out_deinit(&out);
    gossip_out_deinit(&out);
}

static void config_strings_are_copied(void **state)
{
    (void)state;
    char texts[] = "namemetalabel";
    struct gossip_config config = one_config();
    struct gossip_stats stats = { 0 };
    struct gossip_out out = { 0 };
    struct gossip_member m;
    struct err err;
    config.name = str_of(texts, 4);
    config.meta = str_of(texts + 4, 4);
    config.label = str_c(texts + 8);
    struct gossip *g = gossip_new(&config, &stats, &err);
    memset(texts, 0, sizeof texts);
    gossip_step(g, (mono_ms){ 1 }, &(struct gossip_event){ .kind = GOSSIP_START }, &out);
    gossip_node_at(g, 0, &m);
    assert_true(str_eq(m.name, STR("name")) && str_eq(m.meta, STR("meta")) && m.is_self &&
                !m.tocsin);
    gossip_step(
        g, (mono_ms){ 1 },
        &(struct gossip_event){ .kind = GOSSIP_PACKET, .bytes = STR("\xf4\5label\x08\x0a\1k") },
        &out);
    assert_int_equal(out.effects[1].kind, GOSSIP_DELIVER);
    gossip_free(g);
    gossip_out_deinit(&out);
}

static void token_bucket_starts_full_and_refills_to_capacity(void **state)
{
    (void)state;
    static const struct {
        int64_t at_ms;
        unsigned taken;
    } bursts[] = { { 0, 3 }, { 9, 0 }, { 10, 1 }, { 29, 1 }, { 30, 1 }, { 1000, 3 } };
    mono_ms ration = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(bursts); i++) {
        unsigned taken = 0;
        for (int k = 0; k < 5; k++)
            taken += token_bucket_consume(&ration, (mono_ms){ bursts[i].at_ms }, 10, 3);
        assert_int_equal(taken, bursts[i].taken);
    }
}

static void ticks_align_to_start_and_first_flush_is_immediate(void **state)
{
    (void)state;
    struct gossip_config config = one_config();
    struct gossip_stats stats = { 0 };
    struct gossip_out out = { 0 };
    struct err err;
    struct gossip *g = gossip_new(&config, &stats, &err);
    gossip_step(g, (mono_ms){ 7 }, &(struct gossip_event){ .kind = GOSSIP_START }, &out);
    gossip_step(g, (mono_ms){ 7 },
                &(struct gossip_event){ .kind = GOSSIP_BROADCAST, .key = STR("sil") }, &out);
    assert_true(gossip_deadline(g).ms == 207 && gauge_get(&stats.messages_queued) == 1);
    gossip_step(g, (mono_ms){ 250 }, &(struct gossip_event){ .kind = GOSSIP_TIMER },
                &out); /* A late tick shifts later ones. */
    assert_int_equal(gossip_deadline(g).ms, 450);
    gossip_free(g);
    gossip_out_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(config_is_accepted_up_to_its_limits),
        cmocka_unit_test(events_before_start_are_ignored_and_effects_persist),
        cmocka_unit_test(logs_per_event_are_limited_in_count_and_length),
        cmocka_unit_test(keyring_needs_nonces_and_may_precede_start),
        cmocka_unit_test(config_strings_are_copied),
        cmocka_unit_test(token_bucket_starts_full_and_refills_to_capacity),
        cmocka_unit_test(ticks_align_to_start_and_first_flush_is_immediate),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
