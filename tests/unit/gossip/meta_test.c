/* Tests node metadata and its announcement. The expected bytes follow formats/gossip.md: "tc",
 * a version byte, the host name, a newline, and protobuf fields. */
#include "unit/gossip/local_node.h"

#define CAPABILITIES_FIELD     FIELD_1_VARINT
#define DELIVERY_HASH_FIELD    "\x11" /* Field 2, with eight little-endian bytes. */
#define SHARING_DISABLED_FIELD FIELD_3_VARINT

/* Nodes share alerts if their configurations have the same delivery hash. */
#define OWN_HASH   UINT64_C(0x0807060504030201)
#define OTHER_HASH UINT64_C(0x0707070707070707)

static struct gossip_meta replica_with(uint64_t delivery_hash)
{
    return (struct gossip_meta){ .tocsin = true,
                                 .hostname = STR("web-1"),
                                 .capabilities = GOSSIP_CAPABILITY_ALERT_RECORDS,
                                 .delivery_hash = delivery_hash };
}

static struct str encoded(struct gossip_meta meta)
{
    struct buf out = { 0 };
    gossip_meta_encode(&out, &meta);
    return temporary(&out);
}

static void set_local_meta(struct gossip_meta meta)
{
    handle_event(GOSSIP_SET_META, .bytes = encoded(meta));
}

/* ---- The format ---- */

/* An Alertmanager has no metadata. That of tocsin is "tc", version 1, the host name, a newline and
 * protobuf fields: here the capability for alert records (0x08) and OWN_HASH in little-endian
 * order. */
static void encoding_matches_the_format(void **state)
{
    (void)state;
    assert_text_equal(encoded((struct gossip_meta){ .tocsin = false, .hostname = STR("web-1") }),
                      "");
    assert_text_equal(encoded(replica_with(OWN_HASH)),
                      "tc\1web-1\n" CAPABILITIES_FIELD "\x08" DELIVERY_HASH_FIELD
                      "\1\2\3\4\5\6\7\x08");
}

static void disabled_sharing_is_encoded_and_decoded(void **state)
{
    (void)state;
    const struct str bytes = encoded(
        (struct gossip_meta){ .tocsin = true, .hostname = STR("a"), .sharing_disabled = true });

    assert_text_equal(bytes, "tc\1a\n" SHARING_DISABLED_FIELD "\1");
    assert_true(gossip_meta_decode(bytes).sharing_disabled);
}

static void host_name_is_cut_at_a_newline_and_after_64_bytes(void **state)
{
    (void)state;
    const struct gossip_meta two_lines = { .tocsin = true, .hostname = STR("a\nb") };
    const struct gossip_meta too_long = { .tocsin = true, .hostname = filler(65) };

    assert_text_equal(encoded(two_lines), "tc\1a\n");
    assert_bytes_equal(gossip_meta_decode(encoded(too_long)).hostname, filler(64));
}

/* The last input has only two of the hash's eight bytes, which also discards the valid field before
 * it. */
static void missing_or_truncated_fields_leave_only_the_host_name(void **state)
{
    (void)state;
    const struct str inputs[] = {
        STR("tc\1web"),
        STR("tc\1web\n"),
        STR("tc\1web\n" CAPABILITIES_FIELD "\2" DELIVERY_HASH_FIELD "\1\2"),
    };
    for (size_t i = 0; i < ARRAY_LEN(inputs); i++) {
        const struct gossip_meta meta = gossip_meta_decode(inputs[i]);

        assert_true(meta.tocsin);
        assert_text_equal(meta.hostname, "web");
        assert_int_equal(meta.capabilities, 0);
        assert_int_equal(meta.delivery_hash, 0);
    }
}

/* The metadata has version 2, the undefined capability bit 0x40 and the undefined protobuf field
 * 4. */
static void later_version_with_unknown_bits_and_fields_is_decoded(void **state)
{
    (void)state;
    const struct gossip_meta meta =
        gossip_meta_decode(STR("tc\2web\n" CAPABILITIES_FIELD "\x41" FIELD_4_BYTES "\3new"));

    assert_true(meta.tocsin);
    assert_int_equal(meta.capabilities, 0x41);
}

/* The metadata of tocsin starts with "tc" and a nonzero version byte. These inputs are empty, have
 * version 0, end before the version, and have another prefix. */
static void foreign_metadata_describes_an_alertmanager(void **state)
{
    (void)state;
    assert_false(gossip_meta_decode(STR_EMPTY).tocsin);
    assert_false(gossip_meta_decode(STR("tc\0")).tocsin);
    assert_false(gossip_meta_decode(str_sub(STR("tc\1"), 0, 2)).tocsin);
    assert_int_equal(gossip_meta_decode(STR("xy\1\n" CAPABILITIES_FIELD "\1")).capabilities, 0);
}

static void capabilities_and_sharing_have_their_api_names(void **state)
{
    (void)state;
    assert_string_equal(gossip_capability_name(GOSSIP_CAPABILITY_SENDER_STATUS), "sender-status");
    assert_string_equal(gossip_capability_name(GOSSIP_CAPABILITY_ALERT_RECORDS), "alert-records");
    assert_null(gossip_capability_name(UINT64_C(1) << 40));
    assert_string_equal(gossip_sharing_name(GOSSIP_SHARING_CONFIG_DIFFERS),
                        "different-configuration");
}

/* ---- Announcements ---- */

/* Each announcement of new metadata raises the node's incarnation number, which starts at 1.
 * Setting the same metadata again must not raise it, and the peer's metadata is unaffected. */
static void changed_metadata_is_announced_at_once_and_only_once(void **state)
{
    (void)state;
    add_tocsin("peer", host(2));

    set_local_meta(replica_with(OWN_HASH));
    assert_true(expect_effect(GOSSIP_MEMBER_UPDATED)->is_self);
    assert_int_equal(count_sent_alive("self", /*incarnation=*/2), 1);

    set_local_meta(replica_with(OWN_HASH));
    assert_int_equal(record_of("self").incarnation, 2);
    assert_text_equal(record_of("peer").meta, GOSSIP_META);
}

/* The incarnation starts at 1. The new metadata and the refuted suspicion each add one. */
static void refutation_keeps_the_changed_metadata(void **state)
{
    (void)state;
    set_local_meta(replica_with(OWN_HASH));

    mark_suspect("self");

    assert_int_equal(record_of("self").incarnation, 3);
    assert_bytes_equal(record_of("self").meta, encoded(replica_with(OWN_HASH)));
}

/* Announcing the new metadata would make the node alive again. */
static void metadata_change_after_leaving_is_ignored(void **state)
{
    (void)state;
    handle_event(GOSSIP_LEAVE);

    set_local_meta(replica_with(OWN_HASH));

    assert_int_equal(record_of("self").state, GOSSIP_GONE);
}

/* ---- Sharing alerts ---- */

/* Two replicas share alerts if both support it and their configurations have the same delivery
 * hash. A hash of 0 is unknown: it prevents sharing, but does not prove a difference. */
static void sharing_needs_the_capability_and_equal_hashes(void **state)
{
    (void)state;
    const struct gossip_meta own = replica_with(OWN_HASH);
    struct gossip_meta disabled = own;
    disabled.sharing_disabled = true;
    struct gossip_meta with_unknown_capability = own;
    with_unknown_capability.capabilities |= 0x40;
    const struct {
        struct gossip_meta peer;
        enum gossip_sharing sharing;
        bool known_to_differ;
    } cases[] = {
        { .peer = { .tocsin = false }, .sharing = GOSSIP_SHARING_UNSUPPORTED },
        { .peer = { .tocsin = true }, .sharing = GOSSIP_SHARING_UNSUPPORTED },
        { .peer = disabled, .sharing = GOSSIP_SHARING_DISABLED },
        { .peer = replica_with(OTHER_HASH),
          .sharing = GOSSIP_SHARING_CONFIG_DIFFERS,
          .known_to_differ = true },
        { .peer = replica_with(/*delivery_hash=*/0), .sharing = GOSSIP_SHARING_CONFIG_DIFFERS },
        { .peer = with_unknown_capability, .sharing = GOSSIP_SHARING_ACTIVE },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(gossip_meta_sharing(&own, &cases[i].peer), cases[i].sharing);
        assert_int_equal(gossip_meta_sharing(&cases[i].peer, &own), cases[i].sharing);
        assert_int_equal(gossip_meta_differs(&own, &cases[i].peer), cases[i].known_to_differ);
    }
}

/* Broadcasts an alert and then sends it to each node. Checks that only `recipient` is contacted. */
static void expect_alert_reaches_only(const char *recipient, struct str alert)
{
    drain_gossip_queues();
    broadcast("tocsin.alert", alert);
    assert_int_equal(local.out.count, 1);
    assert_addr_equal(local.out.effects[0].addr, record_of(recipient).addr);

    for (unsigned i = 0; i < gossip_nodes_count(local.gossip); i++) {
        struct gossip_member node;
        gossip_node_at(local.gossip, i, &node);
        const char *name = copy_of(node.name).p;
        send_to_member(name, "tocsin.alert", alert);
        assert_int_equal(local.out.count, strcmp(name, recipient) == 0 ? 1 : 0);
    }
}

/* A sharing group consists of the tocsin nodes that announce the same configuration hash. */
static void alerts_are_sent_only_within_the_sharing_group(void **state)
{
    (void)state;
    receive_alive("same", .addr = host(2), .incarnation = 1,
                  .meta = encoded(replica_with(OWN_HASH)));
    receive_alive("other", .addr = host(3), .incarnation = 1,
                  .meta = encoded(replica_with(OTHER_HASH)));
    add_tocsin("without-capability", host(4));
    add_alertmanager("alertmanager", host(5));

    set_local_meta(replica_with(OWN_HASH));
    expect_alert_reaches_only("same", STR("fits a packet"));
    expect_alert_reaches_only("same", filler(2 * GOSSIP_PACKET_BUDGET));

    set_local_meta(replica_with(OTHER_HASH));
    expect_alert_reaches_only("other", STR("fits a packet"));
}

/* Nodes share alerts only if they announce that capability and the same configuration hash. Neither
 * node announces a hash here, which must not count as a match. */
static void nodes_without_a_sharing_group_exchange_no_alerts(void **state)
{
    (void)state;
    add_tocsin("without-capability", host(2));

    broadcast("tocsin.alert", STR("x"));

    expect_no_effects();
}

/* On the wire, the key of an alert ends in the hash of the sender's configuration. Three messages
 * are ignored: one before the local node has a hash, one without a hash, and one with another hash.
 * The matching message is delivered without the suffix. */
static void only_alerts_of_the_own_sharing_group_are_delivered(void **state)
{
    (void)state;
    receive_gossip(user_packet("tocsin.alert@0000000000000000", STR("x")));
    set_local_meta(replica_with(0xaaaa));
    receive_gossip(user_packet("tocsin.alert", STR("x")));
    receive_gossip(user_packet("tocsin.alert.digest@000000000000bbbb", STR("x")));
    assert_int_equal(counter_get(&local.stats.alerts_ignored), 3);
    expect_no_effects();

    receive_gossip(user_packet("tocsin.alert.digest@000000000000aaaa", STR("x")));
    assert_text_equal(expect_effect(GOSSIP_DELIVER)->key, "tocsin.alert.digest");
}

static struct gossip_meta combined_with(uint64_t delivery_hash)
{
    struct gossip_meta meta = replica_with(delivery_hash);
    meta.is_combined = true;
    return meta;
}

static void combined_servers_share_alerts_whatever_their_hashes(void **state)
{
    (void)state;
    receive_alive("combined", .addr = host(2), .incarnation = 1,
                  .meta = encoded(combined_with(OTHER_HASH)));
    receive_alive("alerting-only", .addr = host(3), .incarnation = 1,
                  .meta = encoded(replica_with(OTHER_HASH)));
    set_local_meta(combined_with(OWN_HASH));

    expect_alert_reaches_only("combined", STR("fits a packet"));
    receive_gossip(user_packet("tocsin.alert.digest@000000000000bbbb", STR("x")));
    assert_text_equal(expect_effect(GOSSIP_DELIVER)->key, "tocsin.alert.digest");
}

#define TEST(function)                                                                             \
    cmocka_unit_test_setup_teardown(function, set_up_node_without_probes, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(encoding_matches_the_format),
        TEST(disabled_sharing_is_encoded_and_decoded),
        TEST(host_name_is_cut_at_a_newline_and_after_64_bytes),
        TEST(missing_or_truncated_fields_leave_only_the_host_name),
        TEST(later_version_with_unknown_bits_and_fields_is_decoded),
        TEST(foreign_metadata_describes_an_alertmanager),
        TEST(capabilities_and_sharing_have_their_api_names),
        TEST(changed_metadata_is_announced_at_once_and_only_once),
        TEST(refutation_keeps_the_changed_metadata),
        TEST(metadata_change_after_leaving_is_ignored),
        TEST(sharing_needs_the_capability_and_equal_hashes),
        TEST(alerts_are_sent_only_within_the_sharing_group),
        TEST(combined_servers_share_alerts_whatever_their_hashes),
        TEST(nodes_without_a_sharing_group_exchange_no_alerts),
        TEST(only_alerts_of_the_own_sharing_group_are_delivered),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
