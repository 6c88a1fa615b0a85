/* Tests the membership state machine and the node table: alive, suspect and dead messages, expiry
 * and leaving. Only a node itself raises its incarnation number, to refute a report about it. */
#include "unit/gossip/local_node.h"

/* ---- Alive messages ---- */

static void local_node_starts_as_a_member_with_incarnation_one(void **state)
{
    (void)state;
    assert_true(expect_effect(GOSSIP_MEMBER_JOINED)->is_self);
    assert_int_equal(record_of("self").incarnation, 1);
    assert_int_equal(gossip_members_count(local.gossip), 1);
    assert_int_equal(counter_with_label(local.stats.alive_messages, "self"), 1);
}

/* A node without metadata is taken for an Alertmanager. The next gossip tick sends its
 * announcement, and that of the local node, to the only peer. */
static void alive_of_unknown_node_joins_and_is_gossiped(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 1);
    assert_text_equal(expect_effect(GOSSIP_MEMBER_JOINED)->name, "a");
    assert_false(expect_effect(GOSSIP_MEMBER_JOINED)->tocsin);

    advance_ms(GOSSIP_INTERVAL_MS);
    assert_int_equal(count_sent_alive("a", /*incarnation=*/1), 1);
    assert_int_equal(count_sent_alive("self", /*incarnation=*/1), 1);
}

static void unknown_node_may_start_at_any_incarnation_but_zero(void **state)
{
    (void)state;
    receive_alive("zero", .addr = host(2), .incarnation = 0);
    receive_alive("highest", .addr = host(3), .incarnation = UINT32_MAX);

    assert_false(is_known("zero"));
    assert_int_equal(record_of("highest").incarnation, UINT32_MAX);
}

/* The incarnation is a counter that only the node itself raises, so a higher one proves that it
 * lives. */
static void only_a_newer_incarnation_refutes_a_suspicion(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 5);
    mark_suspect("a");

    receive_alive("a", .addr = host(2), .incarnation = 5);
    assert_int_equal(record_of("a").state, GOSSIP_SUSPECT);

    receive_alive("a", .addr = host(2), .incarnation = 6);
    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);
}

static void alive_messages_are_counted_by_peer(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 1);
    receive_alive("a", .addr = host(2), .incarnation = 1);

    assert_int_equal(counter_with_label(local.stats.alive_messages, "a"), 2);
}

/* The metadata of a tocsin node starts with "tc" and a nonzero version byte. */
static void changed_metadata_is_an_update_that_identifies_tocsin(void **state)
{
    (void)state;
    const struct {
        struct str meta;
        bool tocsin;
    } cases[] = {
        { .meta = STR("tc\2more"), .tocsin = true }, { .meta = STR("tc"), .tocsin = false },
        { .meta = STR("tc\1"), .tocsin = true },     { .meta = STR("tc\0"), .tocsin = false },
        { .meta = STR("tx\1"), .tocsin = false },    { .meta = STR(""), .tocsin = false },
    };
    add_alertmanager("a", host(2));

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        receive_alive("a", .addr = host(2), .incarnation = record_of("a").incarnation + 1,
                      .meta = cases[i].meta);

        const struct gossip_effect *update = expect_only_effect(GOSSIP_MEMBER_UPDATED);
        assert_int_equal(update->tocsin, cases[i].tocsin);
        assert_bytes_equal(update->bytes, cases[i].meta);
        assert_addr_equal(update->addr, host(2));
        assert_false(update->is_self);
    }
}

static void new_incarnation_with_same_metadata_is_no_update(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    receive_alive("a", .addr = host(2), .incarnation = 99);

    expect_no_effects();
}

/* A name must be 1 to 255 bytes of UTF-8, and metadata may have 512 bytes. The counts include the
 * local node. */
static void alive_with_invalid_name_or_metadata_is_ignored(void **state)
{
    (void)state;
    const char *const invalid_utf8 = "\xff\xfe";

    add_alertmanager("", host(2));
    add_alertmanager(invalid_utf8, host(2));
    add_alertmanager(filler(256).p, host(2));
    receive_alive("a", .addr = host(2), .incarnation = 1, .meta = filler(513));
    assert_int_equal(gossip_nodes_count(local.gossip), 1);

    receive_alive(filler(255).p, .addr = host(2), .incarnation = 1, .meta = filler(512));
    assert_int_equal(gossip_nodes_count(local.gossip), 2);
}

static void full_node_table_rejects_new_nodes(void **state)
{
    (void)state;
    /* Each step checks the whole table in a debug build, so a packet announces many nodes. */
    enum { NODES_PER_PACKET = 64 };
    struct packet_parts parts = { 0 };
    struct buf packet = { 0 };
    for (unsigned i = 0; i < GOSSIP_NODES_MAX + NODES_PER_PACKET; i++) {
        packet_parts_add(&parts, PART_HAS_TYPE,
                         alive_message(numbered("n", i), .addr = host(2 + i), .incarnation = 1));
        if (parts.count == NODES_PER_PACKET) {
            receive_gossip(packet_parts_join(&parts, &packet));
            packet_parts_reset(&parts);
        }
    }

    /* The local node occupies one record. */
    assert_int_equal(gossip_nodes_count(local.gossip), GOSSIP_NODES_MAX);
    assert_int_equal(counter_get(&local.stats.nodes_rejected), NODES_PER_PACKET + 1);
    packet_parts_deinit(&parts);
    buf_deinit(&packet);
}

/* ---- Protocol versions ---- */

/* Announces a new node with these protocol versions, and returns true if it is accepted. */
static bool admits_node_with(struct str versions)
{
    const char *name = numbered("n", gossip_nodes_count(local.gossip));
    receive_alive(name, .addr = host(2), .incarnation = 1, .vsn = versions);
    return is_known(name);
}

static void node_with_truncated_version_field_is_ignored(void **state)
{
    (void)state;
    for (unsigned length = 0; length < VSN_BYTES; length++)
        assert_false(admits_node_with(str_sub(DEFAULT_VERSIONS, 0, length)));
}

/* The local node understands the versions 1 to 5 and uses 2. */
static void node_is_admitted_if_both_understand_the_used_versions(void **state)
{
    (void)state;
    for (uint8_t oldest = 0; oldest <= 7; oldest++) {
        for (uint8_t newest = 0; newest <= 7; newest++) {
            for (uint8_t in_use = 0; in_use <= 7; in_use++) {
                const bool understands_local = oldest <= 2 && 2 <= newest;
                const bool understands_itself = oldest <= in_use && in_use <= newest;
                const bool is_understood = 1 <= in_use && in_use <= 5;

                const bool admitted = admits_node_with(
                    VERSIONS(.oldest = oldest, .newest = newest, .in_use = in_use));

                assert_int_equal(admitted,
                                 understands_local && understands_itself && is_understood);
            }
        }
    }
}

/* memberlist also negotiates a version for the application's messages. Alertmanager uses only 0. */
static void node_is_admitted_only_with_application_version_zero(void **state)
{
    (void)state;
    for (uint8_t oldest = 0; oldest <= 1; oldest++) {
        for (uint8_t newest = 0; newest <= 3; newest++) {
            for (uint8_t in_use = 0; in_use <= 2; in_use++) {
                const struct str versions =
                    VERSIONS(.oldest = 1, .newest = 5, .in_use = 2, .app_oldest = oldest,
                             .app_newest = newest, .app_in_use = in_use);

                assert_int_equal(admits_node_with(versions), oldest == 0 && in_use == 0);
            }
        }
    }
}

/* ---- A known name at another address ---- */

static void member_name_at_another_address_is_a_conflict(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    receive_alive("a", .addr = host(3), .incarnation = 9);

    assert_addr_equal(record_of("a").addr, host(2));
    assert_int_equal(counter_get(&local.stats.name_conflicts), 1);
    expect_log(LOG_WARN,
               "Peer name a is in use at 10.0.0.2:9094, ignoring the node at 10.0.0.3:9094");
}

static void dead_node_may_return_at_another_address(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    mark_dead("a");

    receive_alive("a", .addr = host(3), .incarnation = 9);

    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);
    assert_addr_equal(record_of("a").addr, host(3));
    assert_int_equal(counter_get(&local.stats.name_conflicts), 0);
}

/* A restarted process counts its incarnations from 1 again. */
static void departed_node_may_move_with_a_lower_incarnation(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 3);
    receive_leave("a");

    receive_alive("a", .addr = host(3), .incarnation = 1);

    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);
    assert_addr_equal(record_of("a").addr, host(3));
}

/* No probe is acked. Within 9 s the old address is declared dead, and the remembered new one
 * replaces it. The node must not move back when that one fails too. */
static void restarted_node_moves_once_its_old_address_has_failed(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 5);

    /* The new process announces itself only once, while the old record is still alive. */
    receive_alive("a", .addr = host(3), .incarnation = 1);
    advance_ms(9000);
    assert_addr_equal(record_of("a").addr, host(3));

    advance_ms(8000);
    assert_addr_equal(record_of("a").addr, host(3));
}

/* The second address is remembered in case "a" has restarted there. The ack from the first address
 * shows that it has not. */
static void successful_probe_discards_the_conflicting_address(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 5);
    receive_alive("a", .addr = host(3), .incarnation = 1);

    const uint32_t seq = advance_to_next_probe();
    receive_packet(host(2), ack_message(.seq = seq));

    /* The node does not move even when later probes fail. */
    advance_ms(16000);
    assert_addr_equal(record_of("a").addr, host(2));
}

/* The announcement comes from another node with the same name. Refuting it would raise the local
 * node's incarnation number from its initial value of 1. */
static void own_name_at_other_address_is_conflict_not_refuted(void **state)
{
    (void)state;
    receive_alive("self", .addr = host(7), .incarnation = 100);

    assert_int_equal(counter_get(&local.stats.name_conflicts), 1);
    assert_int_equal(record_of("self").incarnation, 1);
}

/* The two forms print alike, but are stored and compared as received. Announcing "a" with the other
 * form is therefore a name conflict. */
static void ipv4_mapped_address_differs_from_plain_ipv4(void **state)
{
    (void)state;
    /* This is ::ffff:10.0.0.2, the mapped form of host(2). */
    const struct gossip_addr mapped = { .ip = { [10] = 0xff, 0xff, 10, 0, 0, 2 },
                                        .ip_bytes = 16,
                                        .port = CLUSTER_PORT };
    add_alertmanager("a", host(2));

    receive_alive("a", .addr = mapped, .incarnation = 2);
    assert_int_equal(counter_get(&local.stats.name_conflicts), 1);

    add_alertmanager("b", mapped);
    assert_addr_equal(record_of("b").addr, mapped);
    assert_string_equal(addr_text(mapped), "10.0.0.2:9094");
}

/* ---- Reports about the local node ---- */

/* A node refutes a report by announcing a higher incarnation number than the report has. Being
 * suspected also worsens its health score, which is 0 for a healthy node. */
static void suspicion_of_self_is_refuted_with_the_next_incarnation(void **state)
{
    (void)state;
    receive_suspect("self", .from = "a", .incarnation = 1);
    assert_int_equal(record_of("self").incarnation, 2);
    assert_int_equal(record_of("self").state, GOSSIP_ALIVE);
    assert_int_equal(health_score(), 1);

    receive_suspect("self", .from = "a", .incarnation = 3);
    assert_int_equal(record_of("self").incarnation, 4);
}

/* A node refutes a report by announcing itself with the report's incarnation number plus one. */
static void refutation_of_own_death_is_gossiped(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    receive_dead("self", .from = "a", .incarnation = 40);
    advance_ms(GOSSIP_INTERVAL_MS);

    assert_int_equal(record_of("self").incarnation, 41);
    assert_int_equal(count_sent_alive("self", /*incarnation=*/41), 1);
}

/* The local node, "self" at host(1), starts with incarnation 1. It refutes a wrong announcement
 * about itself by taking that announcement's incarnation plus one. */
static void alive_about_self_is_refuted_if_current_and_different(void **state)
{
    (void)state;
    const struct str own_meta = STR(GOSSIP_META);

    /* An echo of the node's own announcement needs no refutation. */
    receive_alive("self", .addr = host(1), .incarnation = 1, .meta = own_meta);
    assert_int_equal(record_of("self").incarnation, 1);

    receive_alive("self", .addr = host(1), .incarnation = 1, .meta = STR("wrong"));
    assert_int_equal(record_of("self").incarnation, 2);

    /* The same report is outdated now. */
    receive_alive("self", .addr = host(1), .incarnation = 1, .meta = STR("wrong"));
    assert_int_equal(record_of("self").incarnation, 2);

    /* The protocol versions are wrong. */
    receive_alive("self", .addr = host(1), .incarnation = 2, .meta = own_meta,
                  .vsn = VERSIONS_UP_TO(4));
    assert_int_equal(record_of("self").incarnation, 3);

    /* The content is right, but the incarnation is ahead of the node's own. */
    receive_alive("self", .addr = host(1), .incarnation = 7, .meta = own_meta);
    assert_int_equal(record_of("self").incarnation, 8);
    assert_int_equal(health_score(), 3); /* Each refutation adds one. */
}

/* Accepting such a report would exhaust the node's incarnation numbers and lock it out. */
static void own_incarnation_far_ahead_is_ignored(void **state)
{
    (void)state;
    const uint32_t highest_accepted = 1 + GOSSIP_INCARNATIONS_MAX;

    receive_dead("self", .from = "a", .incarnation = UINT32_MAX);
    receive_alive("self", .addr = host(1), .incarnation = highest_accepted + 1);
    assert_int_equal(record_of("self").incarnation, 1);

    receive_alive("self", .addr = host(1), .incarnation = highest_accepted);
    assert_int_equal(record_of("self").incarnation, highest_accepted + 1);
}

/* A refutation normally uses the reported incarnation plus one, which would overflow to 0. */
static void own_incarnation_does_not_wrap_around(void **state)
{
    (void)state;
    local.gossip->self->incarnation = UINT32_MAX - 1;

    receive_suspect("self", .from = "a", .incarnation = UINT32_MAX);

    assert_int_equal(record_of("self").incarnation, UINT32_MAX);
}

/* ---- Suspicion ---- */

/* How long a node stays suspect before it is declared dead, in a cluster of four to ten. Each
 * further reporter confirms the suspicion and shortens it, by memberlist's Lifeguard formula: 24 s
 * - 20 s * log(confirmations + 1) / log(3). */
enum { UNCONFIRMED_MS = 24000, CONFIRMED_ONCE_MS = 11381, CONFIRMED_TWICE_MS = 4000 };

static void expect_dead_after_ms(const char *name, int64_t duration_ms)
{
    advance_ms(duration_ms - 1);
    assert_int_equal(record_of(name).state, GOSSIP_SUSPECT);
    advance_ms(1);
    assert_int_equal(record_of(name).state, GOSSIP_DEAD);
}

/* Four nodes are the fewest in which a suspicion can be confirmed twice. */
static void form_cluster_of_four(void)
{
    disable_probes();
    add_alertmanager("a", host(2));
    add_alertmanager("b", host(3));
    add_alertmanager("c", host(4));
}

/* memberlist waits 4 * max(1, log10(nodes)) probe intervals, with three decimals of the
 * logarithm. */
static void shortest_suspicion_grows_with_the_cluster_size(void **state)
{
    (void)state;
    assert_int_equal(members_suspicion_timeout_ms(/*nodes=*/3, PROBE_INTERVAL_MS), 4000);
    assert_int_equal(members_suspicion_timeout_ms(/*nodes=*/10, PROBE_INTERVAL_MS), 4000);
    assert_int_equal(members_suspicion_timeout_ms(/*nodes=*/11, PROBE_INTERVAL_MS), 4 * 1041);
    assert_int_equal(members_suspicion_timeout_ms(/*nodes=*/50, PROBE_INTERVAL_MS), 4 * 1698);
    assert_int_equal(members_suspicion_timeout_ms(/*nodes=*/100, PROBE_INTERVAL_MS), 8000);
}

/* Too few nodes exist to confirm the suspicion twice, so the shortest timeout applies at once. */
static void suspicion_in_three_node_cluster_lasts_4s(void **state)
{
    (void)state;
    disable_probes();
    add_alertmanager("a", host(2));
    add_alertmanager("b", host(3));

    mark_suspect("a");
    assert_int_equal(gauge_get(&local.stats.members), 3);

    expect_dead_after_ms("a", 4000);
    expect_log(LOG_INFO, "Peer a did not respond in time and is considered down (reporters: 1)");
    assert_int_equal(gauge_get(&local.stats.members), 2);
}

/* With a single reporter, the node is declared dead after 24 s instead of the minimum of 4 s. */
static void unconfirmed_suspicion_lasts_six_times_longer(void **state)
{
    (void)state;
    form_cluster_of_four();

    mark_suspect("a");

    expect_dead_after_ms("a", UNCONFIRMED_MS);
}

/* The shortened timeout counts from the first report, which was 1000 ms earlier. */
static void second_reporter_shortens_the_suspicion(void **state)
{
    (void)state;
    form_cluster_of_four();
    receive_suspect("a", .from = "b", .incarnation = 1);
    advance_ms(1000);

    receive_suspect("a", .from = "b", .incarnation = 1); /* A repetition does not count. */
    receive_suspect("a", .from = "c", .incarnation = 1);

    expect_dead_after_ms("a", CONFIRMED_ONCE_MS - 1000);
}

static void three_reporters_give_shortest_suspicion(void **state)
{
    (void)state;
    form_cluster_of_four();

    for (unsigned i = 0; i < 3; i++)
        receive_suspect("a", .from = numbered("reporter", i), .incarnation = 1);

    expect_dead_after_ms("a", CONFIRMED_TWICE_MS);
}

/* The shortened timeout counts from the first report, so it has already passed. */
static void late_third_reporter_ends_suspicion_immediately(void **state)
{
    (void)state;
    form_cluster_of_four();
    mark_suspect("a");
    advance_ms(CONFIRMED_TWICE_MS + 500);

    receive_suspect("a", .from = "b", .incarnation = 1);
    receive_suspect("a", .from = "c", .incarnation = 1);

    assert_int_equal(record_of("a").state, GOSSIP_DEAD);
}

/* Only these reports affect the timeout. Each is passed on four times, like any membership
 * message. */
static void only_the_first_three_distinct_reporters_are_gossiped(void **state)
{
    (void)state;
    static const struct {
        const char *from;
        size_t transmissions;
    } reports[] = {
        { .from = "first", .transmissions = 4 },  { .from = "first", .transmissions = 0 },
        { .from = "second", .transmissions = 4 }, { .from = "third", .transmissions = 4 },
        { .from = "fourth", .transmissions = 0 },
    };
    form_cluster_of_four();

    for (size_t i = 0; i < ARRAY_LEN(reports); i++) {
        forget_sent();
        receive_suspect("a", .from = reports[i].from, .incarnation = 1);
        advance_ms(3 * GOSSIP_INTERVAL_MS);

        assert_int_equal(count_sent(MSG_SUSPECT), reports[i].transmissions);
    }
}

static void failure_of_unknown_node_is_ignored(void **state)
{
    (void)state;
    receive_suspect("unknown", .from = "b", .incarnation = 1);
    receive_dead("unknown", .from = "b", .incarnation = 1);

    assert_false(is_known("unknown"));
}

/* Incarnation 6 is older than the recorded 7. UINT32_MAX is more than GOSSIP_INCARNATIONS_MAX
 * ahead, and would leave the node no higher number for a refutation. */
static void report_that_is_outdated_or_far_ahead_is_ignored(void **state)
{
    (void)state;
    receive_alive("a", .addr = host(2), .incarnation = 7);

    receive_suspect("a", .from = "b", .incarnation = 6);
    receive_suspect("a", .from = "b", .incarnation = UINT32_MAX);
    receive_dead("a", .from = "b", .incarnation = UINT32_MAX);
    receive_alive("a", .addr = host(2), .incarnation = UINT32_MAX);

    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);
    assert_int_equal(record_of("a").incarnation, 7);
}

static void failure_report_sets_the_recorded_incarnation(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    receive_suspect("a", .from = "b", .incarnation = 3);
    assert_int_equal(record_of("a").incarnation, 3);

    /* This report is older than the suspicion, so it is ignored. */
    receive_dead("a", .from = "b", .incarnation = 2);
    assert_int_equal(record_of("a").state, GOSSIP_SUSPECT);

    receive_dead("a", .from = "b", .incarnation = 6);
    assert_int_equal(record_of("a").incarnation, 6);
}

static void report_with_overlong_reporter_name_is_ignored(void **state)
{
    (void)state;
    const char *longest = filler(GOSSIP_NAME_BYTES_MAX).p;
    const char *too_long = filler(GOSSIP_NAME_BYTES_MAX + 1).p;
    add_alertmanager("a", host(2));

    receive_suspect("a", .from = too_long, .incarnation = 1);
    receive_dead("a", .from = too_long, .incarnation = 1);
    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);

    receive_suspect("a", .from = longest, .incarnation = 1);
    assert_int_equal(record_of("a").state, GOSSIP_SUSPECT);
    receive_dead("a", .from = longest, .incarnation = 1);
    assert_int_equal(record_of("a").state, GOSSIP_DEAD);
}

/* ---- Dead and departed nodes ---- */

/* memberlist announces a graceful leave as a dead message from the node itself. A later report by
 * another node must not turn that state, GOSSIP_GONE, into a failure. */
static void node_that_reports_its_own_death_has_left_for_good(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    receive_dead("a", .from = "a", .incarnation = 1);
    assert_false(expect_effect(GOSSIP_MEMBER_LEFT)->dead);
    assert_int_equal(record_of("a").state, GOSSIP_GONE);

    receive_dead("a", .from = "b", .incarnation = 1);
    assert_int_equal(record_of("a").state, GOSSIP_GONE);
}

static void dead_node_ignores_later_failure_reports(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    receive_dead("a", .from = "b", .incarnation = 1);
    assert_true(expect_effect(GOSSIP_MEMBER_LEFT)->dead);

    receive_leave("a");
    receive_suspect("a", .from = "b", .incarnation = 9);

    assert_int_equal(record_of("a").state, GOSSIP_DEAD);
    assert_int_equal(gossip_members_count(local.gossip), 1);
}

/* No member remains to receive the message that "a" has left, so it stays in the gossip queue. */
static void departed_node_expires_with_its_queued_message_after_30s(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    receive_leave("a");

    advance_ms(30000);
    assert_int_equal(record_of("a").state, GOSSIP_GONE);
    assert_true(queue_has(&local.gossip->broadcast.membership, STR("a")));

    advance_ms(PROBE_INTERVAL_MS); /* Expiry runs on a probe tick. */
    assert_false(is_known("a"));
    assert_false(queue_has(&local.gossip->broadcast.membership, STR("a")));
}

/* Looking up a removed series creates it again, so a value of 0 shows the removal. */
static void expired_node_loses_its_metric_series(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    histogram_observe(histogram_with_label(local.stats.pings_seconds, "a"), 0);
    mark_dead("a");

    advance_ms(GOSSIP_TO_DEAD_MS);
    assert_int_equal(record_of("a").state, GOSSIP_DEAD);
    advance_ms(PROBE_INTERVAL_MS);

    assert_false(is_known("a"));
    assert_int_equal(counter_with_label(local.stats.alive_messages, "a"), 0);
    assert_int_equal(histogram_with_label(local.stats.pings_seconds, "a")->buckets[0], 0);
}

/* ---- Leaving ---- */

/* A node leaves by gossiping a dead message about itself. With one peer, each gossip tick makes one
 * of the four transmissions. */
static void leave_completes_after_four_transmissions(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    const mono_ms began = local.now;

    handle_event(GOSSIP_LEAVE);
    assert_int_equal(count_effects(GOSSIP_LEFT), 0);
    advance_until_effect(GOSSIP_LEFT);

    assert_int_equal(local.now.ms - began.ms, 4 * GOSSIP_INTERVAL_MS);
    assert_int_equal(count_sent(MSG_DEAD), 4);
    assert_bytes_equal(first_sent(MSG_DEAD).body,
                       body_of(dead_message("self", .from = "self", .incarnation = 1)));
}

static void leave_completes_when_all_other_members_have_left(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    handle_event(GOSSIP_LEAVE);

    receive_leave("a");

    expect_effect(GOSSIP_LEFT);
}

static void leave_without_members_completes_immediately(void **state)
{
    (void)state;
    handle_event(GOSSIP_LEAVE);

    expect_effect(GOSSIP_LEFT);
}

/* The long gossip interval keeps the announcement from being sent before the timeout. */
static void unsent_leave_times_out_after_10s_and_is_reported_once(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.gossip_interval_ms = 60000;
    start_node_without_probes(config);
    add_alertmanager("a", host(2));

    handle_event(GOSSIP_LEAVE);
    advance_ms(5000);
    handle_event(GOSSIP_LEAVE); /* A second request does not extend the wait. */
    assert_int_equal(ms_to_deadline(), 5000);
    advance_to_deadline();
    assert_int_equal(count_effects(GOSSIP_LEFT), 1);

    receive_leave("a");
    assert_int_equal(count_effects(GOSSIP_LEFT), 0);
}

/* Other departed nodes are forgotten after GOSSIP_TO_DEAD_MS, but the local record must remain. A
 * refutation of any of the reports would raise its incarnation number. */
static void departed_local_node_neither_expires_nor_refutes(void **state)
{
    (void)state;
    handle_event(GOSSIP_LEAVE);
    advance_ms(2 * GOSSIP_TO_DEAD_MS);

    receive_alive("self", .addr = host(1), .incarnation = 50);
    receive_alive("self", .addr = host(7), .incarnation = 2);
    receive_dead("self", .from = "a", .incarnation = 5);

    assert_int_equal(record_of("self").state, GOSSIP_GONE);
    assert_int_equal(record_of("self").incarnation, 1);
}

/* ---- Dissemination ---- */

/* The number of transmissions is the multiplier times the number of decimal digits of `nodes`. */
static void transmit_limit_grows_with_each_digit_of_cluster_size(void **state)
{
    (void)state;
    assert_int_equal(broadcast_transmit_limit(/*mult=*/4, /*nodes=*/1), 4);
    assert_int_equal(broadcast_transmit_limit(/*mult=*/4, /*nodes=*/9), 4);
    assert_int_equal(broadcast_transmit_limit(/*mult=*/4, /*nodes=*/10), 8);
    assert_int_equal(broadcast_transmit_limit(/*mult=*/3, /*nodes=*/9), 3);
    assert_int_equal(broadcast_transmit_limit(/*mult=*/3, /*nodes=*/100), 9);
}

static void membership_message_is_transmitted_four_times(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    add_alertmanager("b", host(3));

    advance_ms(5000);

    assert_int_equal(count_sent_alive("b", /*incarnation=*/1), 4);
}

/* Broadcasts a message that LZW would shorten, and returns true if its packet is compressed. */
static bool is_broadcast_compressed(void)
{
    const struct str record = filler(500);
    advance_ms(GOSSIP_FLUSH_GAP_MS);
    broadcast("sil", record);
    return expect_effect(GOSSIP_SEND_PACKET)->bytes.n < record.n;
}

static void messages_are_compressed_only_with_an_alertmanager(void **state)
{
    (void)state;
    add_tocsin("tocsin", host(2));
    assert_false(is_broadcast_compressed());

    add_alertmanager("alertmanager", host(3));
    assert_true(is_broadcast_compressed());

    receive_leave("alertmanager");
    assert_false(is_broadcast_compressed());
}

/* ---- The node table ---- */

/* A suspect node is still a member, and a dead one is not. */
static void address_lookup_finds_only_members(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    mark_suspect("a");
    assert_non_null(node_by_addr(local.gossip, host(2)));

    mark_dead("a");
    assert_null(node_by_addr(local.gossip, host(2)));
}

/* The tolerance is about 3.5 standard deviations, and the seed is fixed. */
static void expect_about_1000(unsigned count)
{
    assert_in_range(count, 890, 1110);
}

static bool is_other_node(const struct gossip *gossip, const struct node *node, const void *arg)
{
    (void)arg;
    return node != gossip->self;
}

/* Picks two random members so often that each is expected 1000 times. */
static void expect_uniform_pairs(unsigned members)
{
    unsigned times_picked[16] = { 0 }; /* By position in the node table. */
    add_alertmanagers(members);

    for (unsigned round = 0; round < 1000 * members / 2; round++) {
        struct node *pair[2];
        assert_int_equal(nodes_pick(local.gossip, /*wanted=*/2, is_other_node, /*arg=*/NULL, pair),
                         2);
        assert_ptr_not_equal(pair[0], pair[1]);
        times_picked[pair[0]->index]++;
        times_picked[pair[1]->index]++;
    }

    for (unsigned i = 0; i < gossip_nodes_count(local.gossip); i++)
        if (i != local.gossip->self->index)
            expect_about_1000(times_picked[i]);
}

static void node_selection_is_uniform_without_duplicates(void **state)
{
    (void)state;
    expect_uniform_pairs(/*members=*/4);
    expect_uniform_pairs(/*members=*/12);
}

/* The selection walks the table with a stride, which must not share a factor with its size of
 * 12. */
static void selection_of_all_members_returns_each_once(void **state)
{
    (void)state;
    struct node *picked[11];
    add_alertmanagers(ARRAY_LEN(picked));

    for (unsigned round = 0; round < 50; round++) {
        assert_int_equal(nodes_pick(local.gossip, ARRAY_LEN(picked), is_other_node, NULL, picked),
                         ARRAY_LEN(picked));
        for (size_t i = 0; i < ARRAY_LEN(picked); i++)
            for (unsigned earlier = 0; earlier < i; earlier++)
                assert_ptr_not_equal(picked[i], picked[earlier]);
    }
}

static void shuffle_of_three_nodes_gives_six_orders_equally_often(void **state)
{
    (void)state;
    unsigned orders[3][3] = { 0 }; /* By the new positions of the first two nodes. */
    add_alertmanagers(2);

    for (unsigned round = 0; round < 6000; round++) {
        const struct node *first = local.gossip->nodes[0];
        const struct node *second = local.gossip->nodes[1];
        nodes_shuffle(local.gossip);
        assert_int_not_equal(first->index, second->index);
        orders[first->index][second->index]++;
    }

    for (unsigned first = 0; first < 3; first++)
        for (unsigned second = 0; second < 3; second++)
            if (first != second)
                expect_about_1000(orders[first][second]);
}

/* The table gives the probe order, and a new node gets a random position. Appending would place all
 * 40 last. */
static void new_node_is_rarely_placed_last_in_the_table(void **state)
{
    (void)state;
    unsigned times_last = 0;

    for (unsigned i = 0; i < 40; i++) {
        const char *name = numbered("n", i);
        add_alertmanager(name, host(100 + i));
        struct gossip_member last;
        gossip_node_at(local.gossip, gossip_nodes_count(local.gossip) - 1, &last);
        if (str_eq(last.name, str_c(name)))
            times_last++;
    }

    assert_in_range(times_last, 0, 10);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up_node, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(local_node_starts_as_a_member_with_incarnation_one),
        TEST(alive_of_unknown_node_joins_and_is_gossiped),
        TEST(unknown_node_may_start_at_any_incarnation_but_zero),
        TEST(only_a_newer_incarnation_refutes_a_suspicion),
        TEST(alive_messages_are_counted_by_peer),
        TEST(changed_metadata_is_an_update_that_identifies_tocsin),
        TEST(new_incarnation_with_same_metadata_is_no_update),
        TEST(alive_with_invalid_name_or_metadata_is_ignored),
        TEST(full_node_table_rejects_new_nodes),
        TEST(node_with_truncated_version_field_is_ignored),
        TEST(node_is_admitted_if_both_understand_the_used_versions),
        TEST(node_is_admitted_only_with_application_version_zero),
        TEST(member_name_at_another_address_is_a_conflict),
        TEST(dead_node_may_return_at_another_address),
        TEST(departed_node_may_move_with_a_lower_incarnation),
        TEST(restarted_node_moves_once_its_old_address_has_failed),
        TEST(successful_probe_discards_the_conflicting_address),
        TEST(own_name_at_other_address_is_conflict_not_refuted),
        TEST(ipv4_mapped_address_differs_from_plain_ipv4),
        TEST(suspicion_of_self_is_refuted_with_the_next_incarnation),
        TEST(refutation_of_own_death_is_gossiped),
        TEST(alive_about_self_is_refuted_if_current_and_different),
        TEST(own_incarnation_far_ahead_is_ignored),
        TEST(own_incarnation_does_not_wrap_around),
        TEST(shortest_suspicion_grows_with_the_cluster_size),
        TEST(suspicion_in_three_node_cluster_lasts_4s),
        TEST(unconfirmed_suspicion_lasts_six_times_longer),
        TEST(second_reporter_shortens_the_suspicion),
        TEST(three_reporters_give_shortest_suspicion),
        TEST(late_third_reporter_ends_suspicion_immediately),
        TEST(only_the_first_three_distinct_reporters_are_gossiped),
        TEST(failure_of_unknown_node_is_ignored),
        TEST(report_that_is_outdated_or_far_ahead_is_ignored),
        TEST(failure_report_sets_the_recorded_incarnation),
        TEST(report_with_overlong_reporter_name_is_ignored),
        TEST(node_that_reports_its_own_death_has_left_for_good),
        TEST(dead_node_ignores_later_failure_reports),
        TEST(departed_node_expires_with_its_queued_message_after_30s),
        TEST(expired_node_loses_its_metric_series),
        TEST(leave_completes_after_four_transmissions),
        TEST(leave_completes_when_all_other_members_have_left),
        TEST(leave_without_members_completes_immediately),
        TEST(unsent_leave_times_out_after_10s_and_is_reported_once),
        TEST(departed_local_node_neither_expires_nor_refutes),
        TEST(transmit_limit_grows_with_each_digit_of_cluster_size),
        TEST(membership_message_is_transmitted_four_times),
        TEST(messages_are_compressed_only_with_an_alertmanager),
        TEST(address_lookup_finds_only_members),
        TEST(node_selection_is_uniform_without_duplicates),
        TEST(selection_of_all_members_returns_each_once),
        TEST(shuffle_of_three_nodes_gives_six_orders_equally_often),
        TEST(new_node_is_rarely_placed_last_in_the_table),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
