/* Tests how a gossip node connects the protocol, the peer layer, the network and its owner. */
#include "unit/gossip/wire.h"

#include "gossip/node.h"

enum { DIALS_MAX = 16 };

static struct {
    struct gossip_node *node;
    struct gossip_stats stats;
    struct peer_stats peer_stats;
    mono_ms now;
} local;

/* What the node has passed to its callbacks. */
static struct {
    struct buf owner_calls; /* One line for each call, except those of `view`. */
    struct buf log;
    struct peer_view view; /* The latest one. */
    unsigned views, lookups;
    uint64_t lookup_tag;
    struct gossip_effect dials[DIALS_MAX];
    size_t dials_count;
} reported;

static void on_deliver(void *arg, struct str key, struct str bytes, bool full)
{
    (void)arg;
    buf_printf(&reported.owner_calls, "%s %.*s=%.*s\n", full ? "state" : "update", STR_ARG(key),
               STR_ARG(bytes));
}

static void on_need_state(void *arg, uint64_t tag, struct gossip_page page)
{
    (void)arg;
    (void)tag;
    (void)page;
    buf_c(&reported.owner_calls, "state requested\n");
}

static void on_member(void *arg, struct str name, bool joined, const struct gossip_meta *meta,
                      bool is_self)
{
    (void)arg;
    if (!is_self)
        buf_printf(&reported.owner_calls, "%s %.*s %s\n", meta->tocsin ? "tocsin" : "alertmanager",
                   STR_ARG(name), joined ? "joined" : "left");
}

static void on_view(void *arg, const struct peer_view *view)
{
    (void)arg;
    reported.view = *view;
    reported.views++;
}

static void on_started(void *arg, const struct err *err)
{
    (void)arg;
    buf_printf(&reported.owner_calls, "%s\n", err->code == ERR_NONE ? "started" : err->text);
}

static void on_left(void *arg)
{
    (void)arg;
    buf_c(&reported.owner_calls, "leave completed\n");
}

static void on_compared(void *arg, uint64_t tag)
{
    (void)arg;
    buf_printf(&reported.owner_calls, "comparison %u completed\n", (unsigned)tag);
}

static void on_network_effect(void *arg, const struct gossip_effect *effect)
{
    (void)arg;
    if (effect->kind != GOSSIP_DIAL)
        return;
    assert_true(reported.dials_count < DIALS_MAX);
    reported.dials[reported.dials_count++] = *effect;
}

static void on_lookup(void *arg, uint64_t tag, struct str name, uint16_t port)
{
    (void)arg;
    assert_text_equal(name, "am");
    assert_int_equal(port, CLUSTER_PORT);
    reported.lookup_tag = tag;
    reported.lookups++;
}

static void on_log(void *arg, enum log_level level, struct str text)
{
    (void)arg;
    (void)level;
    buf_printf(&reported.log, "%.*s\n", STR_ARG(text));
}

/* These macros check the lines that were added since their last use. */
#define expect_owner_calls(lines) assert_text_equal(temporary(&reported.owner_calls), lines)
#define expect_log_lines(lines)   assert_text_equal(temporary(&reported.log), lines)

#define handle_event(...)                                                                          \
    gossip_node_step(local.node, local.now, &(struct gossip_event){ .kind = __VA_ARGS__ })

static struct gossip_node_config default_config(void)
{
    struct gossip_node_config config = {
        .gossip = gossip_config_default(),
        .peer = peer_config_default(),
        .stats = &local.stats,
        .peer_stats = &local.peer_stats,
        .events = { .deliver = on_deliver,
                    .need_state = on_need_state,
                    .member = on_member,
                    .view = on_view,
                    .started = on_started,
                    .left = on_left,
                    .compared = on_compared },
        .network = { .perform = on_network_effect, .resolve = on_lookup, .log = on_log },
    };
    config.gossip.name = config.peer.name = STR("self");
    config.gossip.advertise = config.peer.advertise = host(1);
    return config;
}

static void start_node(struct gossip_node_config config)
{
    struct err err;
    local.node = gossip_node_new(&config, &err);
    assert_non_null(local.node);
    handle_event(GOSSIP_START);
}

static void start_without_peers(void)
{
    start_node(default_config());
    expect_owner_calls("started\n");
    expect_log_lines("Waiting for gossip to settle...\n");
}

/* Starts with --cluster.peer=am:9094. The lookup of that name is pending afterwards. */
static void start_with_named_peer(void)
{
    struct gossip_node_config config = default_config();
    config.peer.peers = &STR("am:9094");
    config.peer.peers_count = 1;
    start_node(config);
    assert_int_equal(reported.lookups, 1);
}

static int tear_down(void **state)
{
    gossip_node_free(local.node);
    buf_deinit(&reported.owner_calls);
    buf_deinit(&reported.log);
    memset(&local, 0, sizeof local);
    memset(&reported, 0, sizeof reported);
    return free_temporaries(state);
}

static void advance_ms(int64_t duration_ms)
{
    const mono_ms end = mono_add(local.now, duration_ms);
    while (!mono_before(end, gossip_node_deadline(local.node))) {
        local.now = mono_max(local.now, gossip_node_deadline(local.node));
        handle_event(GOSSIP_TIMER);
        assert_true(mono_before(local.now, gossip_node_deadline(local.node)));
    }
    local.now = end;
}

static void receive_gossip(struct str message)
{
    handle_event(GOSSIP_PACKET, .addr = host(99), .bytes = message);
}

/* Completes the latest lookup with up to two addresses: host(2) and host(3). */
static void lookup_returns_addresses(size_t count)
{
    const struct gossip_addr addrs[] = { host(2), host(3) };
    gossip_node_resolved(local.node, local.now, reported.lookup_tag, addrs, count,
                         /*error=*/STR_EMPTY);
}

static void lookup_fails(void)
{
    gossip_node_resolved(local.node, local.now, reported.lookup_tag, NULL, 0, STR("no such host"));
}

static uint64_t latest_stream_to(struct gossip_addr addr)
{
    uint64_t stream = 0;
    for (size_t i = 0; i < reported.dials_count; i++)
        if (gossip_addr_eq(reported.dials[i].addr, addr))
            stream = reported.dials[i].stream;
    assert_int_not_equal(stream, 0);
    return stream;
}

/* Plays the peer in the push/pull of a join: the connection opens, the application (the node's
 * owner) supplies an empty state, and the response arrives. */
static void join_succeeds(struct gossip_addr addr, struct str response)
{
    const uint64_t stream = latest_stream_to(addr);
    handle_event(GOSSIP_STREAM_OPENED, .stream = stream);
    expect_owner_calls("state requested\n");
    handle_event(GOSSIP_STATE, .tag = stream);
    handle_event(GOSSIP_STREAM_BYTES, .stream = stream, .bytes = response);
}

static void join_fails(struct gossip_addr addr, struct str error)
{
    handle_event(GOSSIP_STREAM_CLOSED, .stream = latest_stream_to(addr), .bytes = error);
}

/* ---- Startup ---- */

/* The protocol layer rejects an empty name, and the peer layer rejects port 0. The leak checker
 * verifies that the keyring is freed after the failure. */
static void error_of_either_layer_fails_the_creation(void **state)
{
    (void)state;
    struct err err;
    struct gossip_node_config config = default_config();
    config.gossip.name = STR_EMPTY;
    config.gossip.keyring = new_keyring(SECRET_KEY);
    assert_null(gossip_node_new(&config, &err));
    assert_contains(err_text(&err), "node name");

    config = default_config();
    config.peer.peers = &STR("am:0");
    config.peer.peers_count = 1;
    assert_null(gossip_node_new(&config, &err));
    assert_contains(err_text(&err), "invalid port");
}

/* The application must have the cluster's silences before it sees "started". The view is the member
 * list that it receives, in which "self" sorts after "a" and "b". */
static void join_reports_members_and_state_before_the_start(void **state)
{
    (void)state;
    const struct node_report nodes[] = {
        { .name = "a", .addr = host(2), .incarnation = 1 },
        { .name = "b", .addr = host(3), .incarnation = 1, .meta = STR(GOSSIP_META) },
    };
    start_with_named_peer();
    lookup_returns_addresses(1);
    reported.views = 0;

    join_succeeds(host(2), push_pull_message(.nodes = nodes, .nodes_count = 2,
                                             .state = full_state("sil", STR("x"))));

    expect_owner_calls("alertmanager a joined\n"
                       "tocsin b joined\n"
                       "state sil=x\n"
                       "started\n");
    assert_int_equal(reported.views, 1); /* One event reports one view. */
    assert_int_equal(reported.view.members_count, 3);
    assert_int_equal(reported.view.position, 2);
}

/* The DNS lookup of --cluster.peer=am:9094 succeeds, but has no addresses. The error is reported
 * when the time for resolving peers is over. */
static void name_without_addresses_fails_the_start(void **state)
{
    (void)state;
    start_with_named_peer();
    lookup_returns_addresses(0);

    advance_ms(peer_config_default().resolve_timeout_ms);

    expect_owner_calls("unable to initialize gossip mesh: no address for peer am:9094\n");
}

/* The lookup takes 50 ms, and the peer never responds. Startup completes when the join times
 * out. */
static void join_timeout_counts_from_the_lookup_result(void **state)
{
    (void)state;
    start_with_named_peer();
    local.now.ms += 50;
    lookup_returns_addresses(1);

    advance_ms(gossip_config_default().tcp_timeout_ms - 1);
    expect_owner_calls("");
    advance_ms(1);
    expect_owner_calls("started\n");
}

/* With the default settings, a node whose member list does not change settles after 10 s. */
static void view_reports_readiness_after_settling(void **state)
{
    (void)state;
    start_without_peers();

    advance_ms(9999);
    assert_false(reported.view.ready);
    advance_ms(1);
    assert_true(reported.view.ready);
}

/* ---- Joining by name: after a failed lookup, a second one supplies the addresses ---- */

/* Fails the DNS lookup at startup, so that the node looks the peer up again in order to join it.
 * That lookup returns host(2) and host(3), and both are dialled. */
static void start_joining_two_addresses_by_name(void)
{
    start_with_named_peer();
    lookup_fails();
    assert_int_equal(reported.lookups, 2);
    lookup_returns_addresses(2);
    assert_int_equal(reported.dials_count, 2);
}

/* Both the DNS lookup at startup and the one for the join fail. The node logs the error and starts
 * alone. */
static void join_by_name_fails_with_the_lookup_error(void **state)
{
    (void)state;
    start_with_named_peer();

    lookup_fails();
    lookup_fails();

    assert_contains(buf_view(&reported.log), "through a configured peer: no such host\n");
    expect_owner_calls("started\n");
}

/* The peer's name resolves to two addresses. Startup waits for both results, and logs no failure
 * because one has succeeded. */
static void join_by_name_succeeds_if_any_address_does(void **state)
{
    (void)state;
    start_joining_two_addresses_by_name();

    join_succeeds(host(2), empty_push_pull());
    expect_owner_calls("");
    join_fails(host(3), STR("refused"));

    expect_owner_calls("started\n");
    expect_log_lines("Waiting for gossip to settle...\n");
}

static void join_by_name_fails_with_150_bytes_of_the_last_error(void **state)
{
    (void)state;
    start_joining_two_addresses_by_name();

    join_fails(host(2), STR("refused"));
    join_fails(host(3), filler(151));

    const struct str expected = concat(STR("a configured peer: "), concat(filler(150), STR("\n")));
    assert_contains(buf_view(&reported.log), expected.p);
    expect_owner_calls("started\n");
}

/* Two configured peers have two addresses each. Startup completes only when all four connections
 * have failed, and each peer is logged with the error of its own last connection. */
static void overlapping_joins_by_name_have_separate_results(void **state)
{
    (void)state;
    const struct str peers[] = { STR("am:9094"), STR("am:9094") };
    struct gossip_node_config config = default_config();
    config.peer.peers = peers;
    config.peer.peers_count = 2;
    start_node(config);
    advance_ms(config.peer.resolve_timeout_ms); /* Both peers are now joined by name. */
    lookup_returns_addresses(2);
    reported.lookup_tag--; /* This selects the lookup of the other peer. */
    lookup_returns_addresses(2);

    /* Dials 0 and 1 belong to one peer, and 2 and 3 to the other. The failures alternate. */
    static const struct {
        size_t dial;
        const char *error;
    } failures[] = { { 0, "refused" }, { 2, "refused" }, { 1, "reset" }, { 3, "unreachable" } };
    buf_reset(&reported.log);
    for (size_t i = 0; i < ARRAY_LEN(failures); i++) {
        expect_owner_calls("");
        handle_event(GOSSIP_STREAM_CLOSED, .stream = reported.dials[failures[i].dial].stream,
                     .bytes = str_c(failures[i].error));
    }

    expect_owner_calls("started\n");
    expect_log_lines("Failed to join the cluster through a configured peer: reset\n"
                     "Failed to join the cluster through a configured peer: unreachable\n"
                     "Waiting for gossip to settle...\n");
}

/* The teardown frees the node while two connections are pending. The test fails through the leak
 * checker. */
static void node_may_be_freed_during_a_join_by_name(void **state)
{
    (void)state;
    start_joining_two_addresses_by_name();
}

/* ---- A running node ---- */

/* The owner is the application that receives the node's callbacks. A member without metadata is an
 * Alertmanager. When it announces tocsin's metadata, it is reported as joined again. */
static void member_changes_reach_the_owner_the_log_and_the_metrics(void **state)
{
    (void)state;
    start_without_peers();

    receive_gossip(alive_message("a", .addr = host(2), .incarnation = 1));
    expect_owner_calls("alertmanager a joined\n");
    expect_log_lines("Peer a has joined the cluster\nMember a joined\n");

    receive_gossip(alive_message("a", .addr = host(2), .incarnation = 2, .meta = STR(GOSSIP_META)));
    expect_owner_calls("tocsin a joined\n");
    assert_int_equal(counter_get(&local.peer_stats.updated), 1);

    receive_gossip(dead_message("a", .from = "b", .incarnation = 2));
    expect_owner_calls("tocsin a left\n");
    assert_contains(buf_view(&reported.log),
                    "Peer a is missing: it stopped responding\nMember a left\n");
    assert_int_equal(reported.view.members_count, 1);
}

/* The view is the sorted member list that the application receives, so members[0] is "a". */
static void view_has_the_metadata_without_the_host_name(void **state)
{
    (void)state;
    struct buf meta = { 0 };
    gossip_meta_encode(
        &meta, &(struct gossip_meta){ .tocsin = true, .hostname = STR("web"), .delivery_hash = 7 });
    start_without_peers();

    receive_gossip(alive_message("a", .addr = host(2), .incarnation = 1, .meta = temporary(&meta)));

    assert_int_equal(reported.view.members[0].meta.delivery_hash, 7);
    assert_text_equal(reported.view.members[0].meta.hostname, "");
}

/* The direct ping to "a" times out, but an indirect one succeeds. The member list that the
 * application receives (the view) must show that "a", its first entry, now needs TCP. */
static void view_reports_the_fallback_to_tcp(void **state)
{
    (void)state;
    const struct gossip_config defaults = gossip_config_default();
    start_without_peers();
    receive_gossip(alive_message("a", .addr = host(2), .incarnation = 1));
    advance_ms(defaults.probe_interval_ms + defaults.probe_timeout_ms);

    receive_gossip(ack_message(.seq = 1)); /* Another host relays the ack of the first probe. */

    assert_true(reported.view.members[0].tcp_fallback);
}

/* The packet has the cluster label "other", and the local node has none. The view is the cluster
 * status that the application receives. */
static void problem_reaches_the_view_and_the_log(void **state)
{
    (void)state;
    start_without_peers();

    receive_gossip(STR(TYPE_LABEL "\5other"));

    assert_contains(reported.view.problems[GOSSIP_PROBLEM_LABEL], "cluster label differs");
    assert_contains(buf_view(&reported.log), "cluster label differs");
}

/* GOSSIP_COMPARE exchanges the full state with peers, and completes at once without any. Neither
 * event changes the member list (the view), so it is not reported again. */
static void update_and_comparison_reach_the_owner_without_a_view(void **state)
{
    (void)state;
    start_without_peers();
    reported.views = 0;

    receive_gossip(user_packet("sil", STR("x")));
    handle_event(GOSSIP_COMPARE, .tag = 7);

    expect_owner_calls("update sil=x\ncomparison 7 completed\n");
    expect_log_lines("");
    assert_int_equal(reported.views, 0);
}

/* The failed join would normally be retried. After leaving, the dial and the DNS lookup from
 * startup must remain the only ones. */
static void leave_is_reported_and_stops_reconnecting(void **state)
{
    (void)state;
    start_with_named_peer();
    lookup_returns_addresses(1);
    join_fails(host(2), STR("refused"));
    expect_owner_calls("started\n");
    buf_reset(&reported.log);

    handle_event(GOSSIP_LEAVE);
    advance_ms(60000);

    expect_owner_calls("leave completed\n");
    expect_log_lines("");
    assert_int_equal(reported.dials_count, 1);
    assert_int_equal(reported.lookups, 1);
}

/* Starting and leaving would call all three callbacks. */
static void optional_callbacks_may_be_null(void **state)
{
    (void)state;
    struct gossip_node_config config = default_config();
    config.events.member = NULL;
    config.events.started = NULL;
    config.events.left = NULL;

    start_node(config);
    handle_event(GOSSIP_LEAVE);

    assert_int_equal(counter_get(&local.peer_stats.left), 1);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, NULL, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(error_of_either_layer_fails_the_creation),
        TEST(join_reports_members_and_state_before_the_start),
        TEST(name_without_addresses_fails_the_start),
        TEST(join_timeout_counts_from_the_lookup_result),
        TEST(view_reports_readiness_after_settling),
        TEST(join_by_name_fails_with_the_lookup_error),
        TEST(join_by_name_succeeds_if_any_address_does),
        TEST(join_by_name_fails_with_150_bytes_of_the_last_error),
        TEST(overlapping_joins_by_name_have_separate_results),
        TEST(node_may_be_freed_during_a_join_by_name),
        TEST(member_changes_reach_the_owner_the_log_and_the_metrics),
        TEST(view_has_the_metadata_without_the_host_name),
        TEST(view_reports_the_fallback_to_tcp),
        TEST(problem_reaches_the_view_and_the_log),
        TEST(update_and_comparison_reach_the_owner_without_a_view),
        TEST(leave_is_reported_and_stops_reconnecting),
        TEST(optional_callbacks_may_be_null),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
