/* Tests the configuration, startup and effect list of a gossip instance. */
#include "unit/gossip/local_node.h"

/* ---- Configuration ---- */

static void expect_rejected(struct gossip_config config, const char *error)
{
    struct gossip_stats stats = { 0 };
    struct err err;
    assert_null(gossip_new(&config, &stats, &err));
    assert_string_equal(err.text, error);
}

/* create_node() fails the test if the configuration is rejected. The strings have their maximum
 * lengths, and the durations have their minimum. */
static void config_at_its_limits_is_accepted(void **state)
{
    (void)state;
    create_node((struct gossip_config){
        .name = filler(255),
        .label = filler(255),
        .meta = filler(512),
        .advertise.ip_bytes = 16,
        .gossip_interval_ms = 1,
        .probe_interval_ms = 1,
        .probe_timeout_ms = 1,
        .tcp_timeout_ms = 1,
    });

    assert_int_equal(gauge_get(&local.stats.enabled), 1);
}

static void invalid_name_is_rejected(void **state)
{
    (void)state;
    const struct str names[] = { STR_EMPTY, filler(256), STR("\xff") };
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct gossip_config config = default_config();
        config.name = names[i];
        expect_rejected(config, "node name must be 1 to 255 bytes of UTF-8");
    }
}

static void invalid_meta_label_or_address_is_rejected(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.meta = filler(513);
    expect_rejected(config, "node meta data is longer than 512 bytes");

    config = default_config();
    config.label = filler(256);
    expect_rejected(config, "label is longer than 255 bytes");

    config = default_config();
    config.advertise.ip_bytes = 0;
    expect_rejected(config, "no advertise address");
}

static void zero_interval_or_timeout_is_rejected(void **state)
{
    (void)state;
    struct gossip_config config;
    int64_t *const durations[] = { &config.gossip_interval_ms, &config.probe_interval_ms,
                                   &config.probe_timeout_ms, &config.tcp_timeout_ms };
    for (size_t i = 0; i < ARRAY_LEN(durations); i++) {
        config = default_config();
        *durations[i] = 0;
        expect_rejected(config, "intervals and timeouts of the cluster must be positive");
    }
}

static void keyring_without_nonces_is_rejected(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.keyring = new_keyring(SECRET_KEY);
    config.nonce = NULL;

    expect_rejected(config, "encryption without a source of nonces");
    gossip_keyring_free(config.keyring);
}

static void config_strings_are_copied(void **state)
{
    (void)state;
    char name[] = "name", meta[] = "meta", label[] = "label";
    struct gossip_config config = default_config();
    config.name = str_c(name);
    config.meta = str_c(meta);
    config.label = str_c(label);
    create_node(config);

    name[0] = meta[0] = label[0] = '?';
    handle_event(GOSSIP_START);

    assert_true(record_of("name").is_self);
    assert_false(record_of("name").tocsin);
    assert_text_equal(record_of("name").meta, "meta");

    /* A packet with the original label, preceded by its length, is still accepted. */
    receive_gossip(concat(STR(TYPE_LABEL "\5label"), user_packet("sil", STR("x"))));
    expect_effect(GOSSIP_DELIVER);
}

static void peer_info_metric_has_the_local_name(void **state)
{
    (void)state;
    assert_int_equal(gauge_get(metric_vec_gauge(local.stats.peer_info, &STR("self"))), 1);
}

/* ---- Startup ---- */

static void packet_before_start_is_ignored(void **state)
{
    (void)state;
    create_node(default_config());

    receive_gossip(user_packet("sil", STR("x")));

    expect_no_effects();
    assert_int_equal(gossip_deadline(local.gossip).ms, MONO_NEVER.ms);
}

/* The fixture has already started the node. */
static void second_start_is_ignored(void **state)
{
    (void)state;
    handle_event(GOSSIP_START);

    expect_no_effects();
}

static void keyring_set_before_start_is_used(void **state)
{
    (void)state;
    create_node(default_config());
    handle_event(GOSSIP_KEYRING, .keyring = new_keyring(SECRET_KEY));
    handle_event(GOSSIP_START);

    receive_gossip(user_packet("sil", STR("not encrypted")));

    assert_int_equal(counter_get(&local.stats.packets_dropped_crypt), 1);
    assert_contains(gossip_problem(local.gossip, GOSSIP_PROBLEM_KEY), "encryption does not match");
}

/* A change of metadata on a running node would raise its incarnation number to 2. */
static void metadata_set_before_start_is_the_first_announcement(void **state)
{
    (void)state;
    create_node(default_config());

    handle_event(GOSSIP_SET_META, .bytes = STR("early"));
    handle_event(GOSSIP_START);

    assert_text_equal(record_of("self").meta, "early");
    assert_int_equal(record_of("self").incarnation, 1);
}

/* The same packet, encrypted with the new key, is dropped before the key change and delivered after
 * it. */
static void new_keyring_replaces_old_one(void **state)
{
    (void)state;
    const char *const new_key = "fedcba9876543210";
    const struct seal sender = { .keyring = new_keyring(new_key), .nonce = constant_nonce };
    struct buf packet = { 0 };
    packet_seal(&sender, &local.scratch, &packet, user_packet("sil", STR("x")), /*crc=*/false);
    gossip_keyring_free(sender.keyring);

    handle_event(GOSSIP_KEYRING, .keyring = new_keyring(SECRET_KEY));
    receive_gossip(buf_view(&packet));
    assert_int_equal(count_effects(GOSSIP_DELIVER), 0);

    handle_event(GOSSIP_KEYRING, .keyring = new_keyring(new_key));
    receive_gossip(buf_view(&packet));
    assert_int_equal(count_effects(GOSSIP_DELIVER), 1);
    assert_int_equal(counter_get(&local.stats.packets_dropped_crypt), 1);
    buf_deinit(&packet);
}

/* At 7 ms, the clock is still below the minimum gap between two sends. The first update must not
 * wait for that gap: it enters the gossip queue at once, and the tick follows a full interval
 * later. */
static void first_flush_is_immediate_and_ticks_align_to_start(void **state)
{
    (void)state;
    create_node(default_config());
    local.now.ms = 7;
    handle_event(GOSSIP_START);

    broadcast("sil", STR_EMPTY);

    assert_int_equal(gauge_get(&local.stats.messages_queued), 1);
    assert_int_equal(ms_to_deadline(), GOSSIP_INTERVAL_MS);
}

/* The timer fires 43 ms late. The next tick is a full interval after that, and does not catch
 * up. */
static void late_gossip_tick_shifts_the_next_one(void **state)
{
    (void)state;
    local.now.ms += GOSSIP_INTERVAL_MS + 43;
    handle_event(GOSSIP_TIMER);

    assert_int_equal(ms_to_deadline(), GOSSIP_INTERVAL_MS);
}

/* ---- Effects ---- */

/* The list grows with 20 large updates. The strings of its earliest effects must survive that. */
static void effects_stay_valid_until_the_list_is_reset(void **state)
{
    (void)state;
    const struct str record = filler(5000);
    const struct gossip_event update = { .kind = GOSSIP_PACKET,
                                         .bytes = user_packet("sil", record) };

    /* The list still holds the effect of GOSSIP_START. */
    for (unsigned i = 0; i < 20; i++)
        gossip_step(local.gossip, local.now, &update, &local.out);

    assert_int_equal(local.out.count, 1 + 20);
    assert_text_equal(expect_effect(GOSSIP_MEMBER_JOINED)->name, "self");
    assert_text_equal(expect_effect(GOSSIP_MEMBER_JOINED)->bytes, GOSSIP_META);
    assert_text_equal(expect_effect(GOSSIP_DELIVER)->key, "sil");
    assert_bytes_equal(expect_effect(GOSSIP_DELIVER)->bytes, record);
    assert_string_equal(expect_effect(GOSSIP_DELIVER)->name.p, "");
}

static void cleanup_accepts_null_and_an_empty_list(void **state)
{
    (void)state;
    gossip_free(NULL);
    gossip_out_deinit(&local.out);
    gossip_out_deinit(&local.out);
}

/* Each packet claims the local node's name for another address 17 times, and each claim would log a
 * warning. The second packet shows that the limit applies per event. */
static void each_event_logs_at_most_16_messages(void **state)
{
    (void)state;
    const struct str name_conflict = alive_message("self", .addr = host(2), .incarnation = 1);

    for (unsigned i = 0; i < 2; i++) {
        receive_gossip(compound_of(17, name_conflict));
        assert_int_equal(count_effects(GOSSIP_LOG), 16);
    }
}

/* GOSSIP_COMPARE only serves to open a connection, whose failure is logged with a long error
 * text. */
static void log_message_is_cut_to_511_bytes(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    handle_event(GOSSIP_COMPARE);

    fail_connection(expect_effect(GOSSIP_DIAL)->stream, filler(600).p);

    assert_int_equal(expect_effect(GOSSIP_LOG)->bytes.n, 511);
}

/* One token is added every 10 ms. Each row takes all tokens that are available at its time. Taking
 * one at 29 ms must not delay the refill at 30 ms. */
static void token_bucket_starts_full_and_refills_to_capacity(void **state)
{
    (void)state;
    enum { REFILL_MS = 10, CAPACITY = 3 };
    static const struct {
        int64_t at_ms;
        unsigned tokens;
    } bursts[] = {
        { .at_ms = 0, .tokens = CAPACITY }, { .at_ms = 9, .tokens = 0 },
        { .at_ms = 10, .tokens = 1 },       { .at_ms = 29, .tokens = 1 },
        { .at_ms = 30, .tokens = 1 },       { .at_ms = 1000, .tokens = CAPACITY },
    };
    mono_ms bucket = { 0 };

    for (size_t i = 0; i < ARRAY_LEN(bursts); i++) {
        const mono_ms now = { bursts[i].at_ms };
        for (unsigned token = 0; token < bursts[i].tokens; token++)
            assert_true(token_bucket_consume(&bucket, now, REFILL_MS, CAPACITY));
        assert_false(token_bucket_consume(&bucket, now, REFILL_MS, CAPACITY));
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up_node, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(config_at_its_limits_is_accepted),
        TEST(invalid_name_is_rejected),
        TEST(invalid_meta_label_or_address_is_rejected),
        TEST(zero_interval_or_timeout_is_rejected),
        TEST(keyring_without_nonces_is_rejected),
        TEST(config_strings_are_copied),
        TEST(peer_info_metric_has_the_local_name),
        TEST(packet_before_start_is_ignored),
        TEST(second_start_is_ignored),
        TEST(keyring_set_before_start_is_used),
        TEST(metadata_set_before_start_is_the_first_announcement),
        TEST(new_keyring_replaces_old_one),
        TEST(first_flush_is_immediate_and_ticks_align_to_start),
        TEST(late_gossip_tick_shifts_the_next_one),
        TEST(effects_stay_valid_until_the_list_is_reset),
        TEST(cleanup_accepts_null_and_an_empty_list),
        TEST(each_event_logs_at_most_16_messages),
        TEST(log_message_is_cut_to_511_bytes),
        TEST(token_bucket_starts_full_and_refills_to_capacity),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
