/* Tests TCP streams: push/pull, TCP pings, user messages, error handling and resource limits. In a
 * push/pull, two nodes exchange their node lists and their replicated state. */
#include "unit/gossip/local_node.h"

#include "lib/fake_memory.h"

#define PEER host(2)

static void expect_join_failed(const char *error)
{
    const struct gossip_effect *result = expect_effect(GOSSIP_JOINED);
    assert_false(result->ok);
    assert_text_equal(result->bytes, error);
    assert_addr_equal(result->addr, PEER);
}

/* Delivers the bytes one at a time, and checks that none but the last has an effect. */
static void receive_bytewise(uint64_t stream, struct str bytes)
{
    for (size_t i = 0; i < bytes.n; i++) {
        expect_no_effects();
        receive_bytes(stream, str_sub(bytes, i, 1));
    }
}

/* ---- Responding to a push/pull ---- */

/* The node responds with its own state first, so that it does not echo what the peer has just
 * sent. */
static void push_pull_request_is_merged_after_the_response(void **state)
{
    (void)state;
    const struct node_report peer = { .name = "a", .addr = PEER, .incarnation = 1 };
    const struct str own_state = full_state("nfl", STR("ours"));
    const struct str request = push_pull_message(.join = true, .nodes = &peer, .nodes_count = 1,
                                                 .state = full_state("sil", STR("theirs")));

    receive_bytewise(accept_stream(PEER), request);
    assert_false(is_known("a"));
    provide_state(own_state);

    const struct stream_message response = written_message();
    assert_int_equal(response.type, MSG_PUSH_PULL);
    assert_true(response.header.join);
    assert_int_equal(response.header.nodes, 1); /* It lists only the local node. */
    assert_bytes_equal(response.payload, own_state);

    const struct gossip_effect *delivered = expect_effect(GOSSIP_DELIVER);
    assert_true(delivered->full);
    assert_text_equal(delivered->key, "sil");
    assert_text_equal(delivered->bytes, "theirs");
    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);
    expect_effect(GOSSIP_CLOSE);
    assert_int_equal(open_streams(), 0);
}

/* The peer sent the same silences ("sil") as the local node has, so the response leaves that key
 * empty. The peer did not send "tocsin.x", which is returned in full. */
static void response_omits_a_key_whose_records_equal_the_request(void **state)
{
    (void)state;
    const struct str records = STR("\3one\3two"); /* Each has a length prefix. */
    receive_request(PEER, push_pull_message(.state = full_state("sil", records)));

    provide_state(concat(full_state("sil", records), full_state("tocsin.x", records)));

    assert_bytes_equal(written_message().payload,
                       concat(full_state("sil", STR_EMPTY), full_state("tocsin.x", records)));
}

/* Above 1 MiB, the output buffer is handed over instead of copied. The second round checks that the
 * node can still respond after that. */
static void response_of_several_megabytes_is_complete(void **state)
{
    (void)state;
    const struct str own_state = full_state("sil", filler(2 * MIB));

    for (unsigned i = 0; i < 2; i++) {
        receive_request(PEER, empty_push_pull());
        provide_state(own_state);

        assert_bytes_equal(written_message().payload, own_state);
    }
}

/* GOSSIP_STATE supplies the local state, after which the node writes its response. Like the
 * request, that is not marked as a join. */
static void half_closed_stream_still_gets_its_response(void **state)
{
    (void)state;
    const uint64_t stream = receive_request(PEER, empty_push_pull());
    receive_eof(stream);

    handle_event(GOSSIP_STATE, .tag = stream);

    assert_false(written_message().header.join);
}

static void state_provided_after_the_timeout_is_dropped(void **state)
{
    (void)state;
    const uint64_t stream = receive_request(PEER, empty_push_pull());
    advance_ms(TCP_TIMEOUT_MS);

    handle_event(GOSSIP_STATE, .tag = stream, .bytes = STR("late"));

    expect_no_effects();
}

/* ---- Joining ---- */

static void join_succeeds_and_adds_only_the_alive_nodes(void **state)
{
    (void)state;
    const struct node_report nodes[] = {
        { .name = "alive", .addr = host(2), .incarnation = 1 },
        { .name = "gone", .addr = host(3), .incarnation = 1, .state = GOSSIP_GONE },
        { .name = "suspect", .addr = host(4), .incarnation = 1, .state = GOSSIP_SUSPECT },
    };
    const uint64_t stream = send_join_request();
    assert_true(written_message().header.join);

    receive_bytes(stream, push_pull_message(.nodes = nodes, .nodes_count = ARRAY_LEN(nodes)));

    assert_true(expect_effect(GOSSIP_JOINED)->ok);
    assert_int_equal(expect_effect(GOSSIP_JOINED)->tag, JOIN_TAG);
    assert_int_equal(record_of("alive").state, GOSSIP_ALIVE);
    assert_false(is_known("gone"));
    assert_false(is_known("suspect"));
}

static void join_reports_up_to_200_bytes_of_a_remote_error(void **state)
{
    (void)state;
    join_with_response(error_message(STR("no way")));
    expect_join_failed("remote error: no way");

    join_with_response(error_message(filler(201)));
    expect_join_failed(concat(STR("remote error: "), filler(200)).p);
}

static void join_fails_if_the_response_is_no_push_pull(void **state)
{
    (void)state;
    const uint64_t stream = send_join_request();

    receive_bytes(stream, ack_message(.seq = 1));

    expect_join_failed("received invalid msgType, expected pushPullMsg");
    assert_int_equal(expect_effect(GOSSIP_ABORT)->stream, stream);
    assert_int_equal(count_effects(GOSSIP_COMPARED), 0);
}

/* The header announces one node, but none follows. */
static void join_fails_if_the_compressed_response_is_incomplete(void **state)
{
    (void)state;
    join_with_response(compressed(push_pull_header(.nodes = 1)));

    expect_join_failed("message is truncated");
}

static void join_fails_if_the_peer_closes_without_a_response(void **state)
{
    (void)state;
    receive_eof(send_join_request());

    expect_join_failed("EOF");
}

static void refused_connection_fails_the_join_but_keeps_the_member(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);
    handle_event(GOSSIP_JOIN, .addr = PEER);

    fail_connection(expect_effect(GOSSIP_DIAL)->stream, "connection refused");

    expect_join_failed("connection refused");
    assert_int_equal(record_of("a").state, GOSSIP_ALIVE);
}

static void join_fails_if_connecting_times_out(void **state)
{
    (void)state;
    handle_event(GOSSIP_JOIN, .addr = PEER);

    advance_ms(TCP_TIMEOUT_MS);

    expect_join_failed("i/o timeout");
    assert_int_equal(open_streams(), 0);
}

/* The phases are connecting, waiting for the local state (GOSSIP_STATE), and waiting for the
 * response. */
static void each_phase_of_a_push_pull_has_the_full_timeout(void **state)
{
    (void)state;
    handle_event(GOSSIP_JOIN, .addr = PEER);
    const uint64_t stream = expect_effect(GOSSIP_DIAL)->stream;

    advance_ms(TCP_TIMEOUT_MS - 1);
    handle_event(GOSSIP_STREAM_OPENED, .stream = stream);
    advance_ms(TCP_TIMEOUT_MS - 1);
    handle_event(GOSSIP_STATE, .tag = stream);
    advance_ms(TCP_TIMEOUT_MS - 1);
    receive_bytes(stream, empty_push_pull());

    assert_true(expect_effect(GOSSIP_JOINED)->ok);
}

/* The local state and the peer's bytes arrive before the connection is open. The connection is then
 * reported as open twice, and only the first report has an effect. */
static void push_pull_ignores_events_of_other_phases(void **state)
{
    (void)state;
    handle_event(GOSSIP_JOIN, .addr = PEER);
    const uint64_t stream = expect_effect(GOSSIP_DIAL)->stream;

    handle_event(GOSSIP_STATE, .tag = stream);
    expect_no_effects();
    receive_bytes(stream, STR("too early"));
    expect_no_effects();

    handle_event(GOSSIP_STREAM_OPENED, .stream = stream);
    expect_effect(GOSSIP_NEED_STATE);
    handle_event(GOSSIP_STREAM_OPENED, .stream = stream);
    expect_no_effects();
}

static void sent_state_is_counted(void **state)
{
    (void)state;
    handle_event(GOSSIP_JOIN, .addr = PEER);
    const uint64_t stream = complete_dial();

    provide_state(filler(5));

    assert_int_equal(expect_effect(GOSSIP_WRITE)->stream, stream);
    assert_int_equal(counter_get(&local.stats.sent_full), 1);
    assert_int_equal(counter_get(&local.stats.sent_size_full), 5);
}

static void events_for_a_closed_stream_are_ignored(void **state)
{
    (void)state;
    static const enum gossip_event_kind kinds[] = { GOSSIP_STREAM_OPENED, GOSSIP_STREAM_BYTES,
                                                    GOSSIP_STREAM_EOF, GOSSIP_STREAM_CLOSED };
    const uint64_t stream = send_join_request();
    receive_bytes(stream, STR_EMPTY);
    handle_event(GOSSIP_STREAM_CLOSED, .stream = stream);

    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        handle_event(kinds[i], .stream = stream, .bytes = STR("x"));
        expect_no_effects();
    }
}

/* ---- Merging ---- */

/* The peer may only have been partitioned from a node that it lists as dead. */
static void listed_state_is_adopted_except_that_dead_means_suspect(void **state)
{
    (void)state;
    enum { UNKNOWN_STATE = 4 };
    static const struct {
        int64_t listed;
        enum gossip_state recorded;
    } cases[] = {
        { .listed = GOSSIP_DEAD, .recorded = GOSSIP_SUSPECT },
        { .listed = GOSSIP_SUSPECT, .recorded = GOSSIP_SUSPECT },
        { .listed = GOSSIP_GONE, .recorded = GOSSIP_GONE },
        { .listed = UNKNOWN_STATE, .recorded = GOSSIP_ALIVE },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct node_report entry = {
            .name = numbered("n", i), .addr = PEER, .incarnation = 1, .state = cases[i].listed
        };
        add_tocsin(entry.name, entry.addr);

        join_with_response(push_pull_message(.nodes = &entry, .nodes_count = 1));

        assert_int_equal(record_of(entry.name).state, cases[i].recorded);
    }
}

/* A node listed as dead becomes the local node's own suspicion. One that has left (GOSSIP_GONE) is
 * gossiped as reporting its own death, which is how memberlist announces a leave. */
static void merged_failures_are_gossiped_with_their_reporter(void **state)
{
    (void)state;
    const struct node_report nodes[] = {
        { .name = "am0", .addr = PEER, .incarnation = 1, .state = GOSSIP_DEAD },
        { .name = "am1", .addr = PEER, .incarnation = 1, .state = GOSSIP_GONE },
    };
    add_alertmanagers(2);

    join_with_response(push_pull_message(.nodes = nodes, .nodes_count = ARRAY_LEN(nodes)));
    advance_ms(GOSSIP_INTERVAL_MS);

    assert_bytes_equal(first_sent(MSG_SUSPECT).body,
                       body_of(suspect_message("am0", .from = "self", .incarnation = 1)));
    assert_bytes_equal(first_sent(MSG_DEAD).body,
                       body_of(dead_message("am1", .from = "am1", .incarnation = 1)));
}

static void request_lists_every_record_with_its_state(void **state)
{
    (void)state;
    add_tocsins(3);
    mark_suspect("tocsin0");
    receive_leave("tocsin1");

    send_join_request();

    const struct stream_message request = written_message();
    const char *const names[] = { "self", "tocsin0", "tocsin1", "tocsin2" };
    assert_int_equal(request.header.nodes, ARRAY_LEN(names));
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct gossip_member record = record_of(names[i]);
        const struct node_report expected = { .name = names[i],
                                              .addr = record.addr,
                                              .incarnation = 1,
                                              .meta = STR(GOSSIP_META),
                                              .state = record.state };
        assert_true(str_find(request.node_list, node_list_entry(expected)) != STR_NPOS);
    }
}

static void corrupt_state_is_delivered_up_to_the_error(void **state)
{
    (void)state;
    const struct str truncated_part = STR(FIELD_1_BYTES "\5");
    const struct str corrupt = concat(full_state("sil", STR("x")), truncated_part);

    join_with_response(push_pull_message(.state = corrupt));

    expect_log(LOG_WARN, "Failed to decode full state received from peer");
    assert_int_equal(count_effects(GOSSIP_DELIVER), 1);
    assert_addr_equal(expect_effect(GOSSIP_DELIVER)->addr, PEER);
    assert_int_equal(counter_get(&local.stats.received_full), 1);
    assert_int_equal(counter_get(&local.stats.received_size_full), corrupt.n);
}

/* Joins a peer that sends a state and lists two nodes: an ordinary one, and one with these
 * versions. Checks that a rejected response changes nothing. */
static bool merges_list_with(enum gossip_state node_state, struct str versions)
{
    const struct node_report nodes[] = {
        { .name = "ordinary", .addr = PEER, .incarnation = 1 },
        { .name = "other",
          .addr = host(3),
          .incarnation = 1,
          .state = node_state,
          .vsn = versions },
    };
    start_node(default_config());

    join_with_response(push_pull_message(.nodes = nodes, .nodes_count = ARRAY_LEN(nodes),
                                         .state = full_state("sil", STR("x"))));

    const bool merged = expect_effect(GOSSIP_JOINED)->ok;
    assert_int_equal(is_known("ordinary"), merged);
    assert_int_equal(count_effects(GOSSIP_DELIVER), merged ? 1 : 0);
    assert_int_equal(counter_get(&local.stats.merges_rejected), merged ? 0 : 1);
    return merged;
}

/* The local node uses protocol version 2 and application version 0. */
static void listed_alive_node_must_understand_the_versions_in_use(void **state)
{
    (void)state;
    assert_true(merges_list_with(GOSSIP_ALIVE, VERSIONS(.oldest = 2, .newest = 2, .in_use = 2)));

    assert_false(merges_list_with(GOSSIP_ALIVE, VERSIONS(.oldest = 3, .newest = 5, .in_use = 3)));
    assert_false(merges_list_with(GOSSIP_ALIVE, VERSIONS(.oldest = 1, .newest = 1, .in_use = 1)));
    assert_false(merges_list_with(GOSSIP_ALIVE,
                                  VERSIONS(.oldest = 1, .newest = 5, .in_use = 2, .app_oldest = 1,
                                           .app_newest = 1, .app_in_use = 1)));
    expect_log(LOG_WARN,
               "Ignoring full state received from peer: protocol versions have no common range");
}

/* The local node understands the protocol versions 1 to 5 and application version 0. */
static void listed_dead_node_only_needs_to_use_an_understood_version(void **state)
{
    (void)state;
    assert_true(merges_list_with(GOSSIP_DEAD, VERSIONS(.oldest = 3, .newest = 5, .in_use = 3)));
    assert_true(merges_list_with(GOSSIP_DEAD, VERSIONS(.oldest = 1, .newest = 1, .in_use = 1)));
    assert_true(merges_list_with(GOSSIP_DEAD, VERSIONS(.oldest = 1, .newest = 6, .in_use = 5)));

    assert_false(merges_list_with(GOSSIP_DEAD, VERSIONS(.oldest = 1, .newest = 6, .in_use = 6)));
    assert_false(merges_list_with(GOSSIP_DEAD, VERSIONS(.oldest = 1, .newest = 5, .in_use = 2,
                                                        .app_newest = 1, .app_in_use = 1)));
}

/* The only listed node requires protocol version 6. The local node understands 1 to 5. */
static void list_that_only_the_local_node_cannot_use_is_rejected(void **state)
{
    (void)state;
    const struct node_report newer = { .name = "a",
                                       .addr = PEER,
                                       .incarnation = 1,
                                       .vsn = VERSIONS(.oldest = 6, .newest = 6, .in_use = 6) };

    join_with_response(push_pull_message(.nodes = &newer, .nodes_count = 1));

    expect_join_failed("protocol versions have no common range");
}

static void listed_node_with_truncated_versions_prevents_the_merge(void **state)
{
    (void)state;
    for (unsigned length = 0; length < VSN_BYTES; length++) {
        assert_false(merges_list_with(GOSSIP_DEAD, str_sub(DEFAULT_VERSIONS, 0, length)));
        expect_join_failed("a node has no protocol version");
    }
}

/* ---- States of several pages, each of which takes one push/pull ---- */

/* A large state is exchanged in pages. A cursor is an opaque number that identifies a page: a
 * request names the page that it wants, and a response the one that follows. */
static struct str push_pull_with_cursor(uint64_t cursor)
{
    struct buf state = { 0 };
    if (cursor != 0)
        gossip_full_state_add_cursor(&state, cursor);
    return push_pull_message(.state = temporary(&state));
}

/* Describes one outgoing push/pull. A next cursor of 0 means that the page is the last. */
struct page_exchange {
    uint64_t own_cursor, peer_cursor; /* The pages that the node must request. */
    uint64_t own_next, peer_next;     /* The cursors that its owner and the peer return. */
};

/* Runs the push/pull that the last step dialled, and returns the size limit of the local page. */
#define expect_page_exchange(...) run_page_exchange((struct page_exchange){ __VA_ARGS__ })
static size_t run_page_exchange(struct page_exchange exchange)
{
    const uint64_t stream = complete_dial();
    const struct gossip_page page = expect_effect(GOSSIP_NEED_STATE)->page;
    assert_int_equal(page.cursor, exchange.own_cursor);

    handle_event(GOSSIP_STATE, .tag = stream, .next_cursor = exchange.own_next);
    assert_int_equal(gossip_full_state_cursor(written_message().payload), exchange.peer_cursor);

    receive_bytes(stream, push_pull_with_cursor(exchange.peer_next));
    return page.bytes;
}

/* A large state is exchanged in pages, which opaque cursors identify. The peer requests page 7. The
 * test supplies it with GOSSIP_STATE and names 9 as the next, which the response passes on. */
static void response_is_the_requested_page_with_the_next_cursor(void **state)
{
    (void)state;
    const uint64_t stream = receive_request(PEER, push_pull_with_cursor(7));
    assert_int_equal(expect_effect(GOSSIP_NEED_STATE)->page.cursor, 7);
    assert_int_equal(expect_effect(GOSSIP_NEED_STATE)->page.bytes, GOSSIP_PAGE_BYTES);

    handle_event(GOSSIP_STATE, .tag = stream, .next_cursor = 9);
    assert_int_equal(gossip_full_state_cursor(written_message().payload), 9);
    assert_int_equal(count_effects(GOSSIP_LOG), 0);
}

/* An Alertmanager never requests a second page, so its first must be as large as possible. */
static void first_page_is_small_if_the_request_lists_only_tocsins(void **state)
{
    (void)state;
    const struct node_report nodes[] = {
        { .name = "tocsin", .addr = PEER, .meta = STR(GOSSIP_META) },
        { .name = "alertmanager", .addr = host(3) },
    };

    receive_request(PEER, push_pull_message(.nodes = nodes, .nodes_count = 1));
    assert_int_equal(expect_effect(GOSSIP_NEED_STATE)->page.bytes, GOSSIP_PAGE_BYTES);

    receive_request(PEER, push_pull_message(.nodes = nodes, .nodes_count = 2));
    assert_int_equal(expect_effect(GOSSIP_NEED_STATE)->page.bytes, GOSSIP_UPSTREAM_PAGE_BYTES);
}

/* GOSSIP_COMPARE exchanges the full state, one page per push/pull. The local state has two pages
 * (cursors 0 and 5), and the peer's has three (0, 70 and 80), so the last push is empty. */
static void comparison_ends_when_both_states_are_complete(void **state)
{
    (void)state;
    add_tocsin("a", PEER);
    handle_event(GOSSIP_COMPARE, .tag = 42);

    expect_page_exchange(.own_next = 5, .peer_next = 70);
    assert_int_equal(count_effects(GOSSIP_COMPARED), 0);
    expect_page_exchange(.own_cursor = 5, .peer_cursor = 70, .peer_next = 80);
    expect_page_exchange(.own_cursor = GOSSIP_CURSOR_END, .peer_cursor = 80);

    assert_int_equal(count_effects(GOSSIP_DIAL), 0);
    assert_int_equal(expect_effect(GOSSIP_COMPARED)->tag, 42);
}

/* Alertmanager knows no pages. It gets each in an ordinary push/pull, as large as it accepts. */
static void alertmanager_is_pushed_all_pages_without_a_cursor(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);
    handle_event(GOSSIP_COMPARE);

    const size_t page_bytes = expect_page_exchange(.own_next = 5);
    expect_page_exchange(.own_cursor = 5, .peer_cursor = 0);

    assert_int_equal(page_bytes, GOSSIP_UPSTREAM_PAGE_BYTES);
    assert_int_equal(count_effects(GOSSIP_DIAL), 0);
}

/* The peer is recorded as an Alertmanager, but only tocsin returns the cursor of a next page. It
 * therefore gets tocsin's smaller pages. */
static void peer_that_returns_a_cursor_is_paged_like_a_tocsin(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);
    handle_event(GOSSIP_COMPARE);

    expect_page_exchange(.own_next = 5, .peer_next = 70);
    expect_page_exchange(.own_cursor = 5, .peer_cursor = 70, .own_next = 6);
    const size_t page_bytes =
        expect_page_exchange(.own_cursor = 6, .peer_cursor = GOSSIP_CURSOR_END);

    assert_int_equal(page_bytes, GOSSIP_PAGE_BYTES);
}

/* The join succeeds with the first page of the state. The second page reports no further result. */
static void join_reports_its_result_only_after_the_first_page(void **state)
{
    (void)state;
    handle_event(GOSSIP_JOIN, .addr = PEER, .tag = JOIN_TAG);

    expect_page_exchange(.own_next = 5, .peer_next = 70);
    assert_true(expect_effect(GOSSIP_JOINED)->ok);

    expect_page_exchange(.own_cursor = 5, .peer_cursor = 70);
    expect_only_effect(GOSSIP_CLOSE);
}

/* In each exchange, the local state has a second page, and a dial shows that it will be sent. That
 * is skipped if the peer is already being sent one, unless a caller waits for completion. */
static void second_paged_exchange_with_a_peer_needs_a_waiting_caller(void **state)
{
    (void)state;
    add_tocsin("a", PEER);
    handle_event(GOSSIP_JOIN, .addr = PEER);
    expect_page_exchange(.own_next = 5);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1); /* This second page stays in progress. */

    handle_event(GOSSIP_JOIN, .addr = PEER);
    expect_page_exchange(.own_next = 5);
    assert_int_equal(count_effects(GOSSIP_DIAL), 0);

    handle_event(GOSSIP_JOIN, .addr = host(3)); /* Other peers are not affected. */
    expect_page_exchange(.own_next = 5);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1);

    handle_event(GOSSIP_COMPARE, .tag = 42); /* The caller waits for this tag. */
    expect_page_exchange(.own_next = 5);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1);
}

/* A nonzero next_cursor means that the state did not fit into the response. Alertmanager never asks
 * for the rest, so the first such response in a row logs a warning. */
static void partial_responses_to_alertmanager_warn_when_they_begin(void **state)
{
    (void)state;
    static const struct {
        bool partial;
        size_t warnings;
    } responses[] = {
        { .partial = false, .warnings = 0 }, { .partial = true, .warnings = 1 },
        { .partial = true, .warnings = 0 },  { .partial = false, .warnings = 0 },
        { .partial = true, .warnings = 1 },
    };
    for (size_t i = 0; i < ARRAY_LEN(responses); i++) {
        const uint64_t stream = receive_request(PEER, empty_push_pull());

        handle_event(GOSSIP_STATE, .tag = stream, .next_cursor = responses[i].partial ? 5 : 0);

        assert_int_equal(count_effects(GOSSIP_LOG), responses[i].warnings);
    }
}

/* ---- GOSSIP_COMPARE, which fetches missed updates on request ---- */

static void comparison_without_members_completes_at_once(void **state)
{
    (void)state;
    handle_event(GOSSIP_COMPARE, .tag = 4);

    assert_int_equal(expect_only_effect(GOSSIP_COMPARED)->tag, 4);
}

/* An Alertmanager may have sent an update to only one member, so many must be asked for their
 * state. A tocsin node sends its updates to all. */
static void comparison_dials_up_to_8_alertmanagers_and_2_tocsins(void **state)
{
    (void)state;
    add_alertmanagers(3);
    add_tocsins(4);
    handle_event(GOSSIP_COMPARE, .tag = 1);
    assert_int_equal(count_effects(GOSSIP_DIAL), 3 + 2);

    add_alertmanagers(9);
    handle_event(GOSSIP_COMPARE, .tag = 2);
    assert_int_equal(count_effects(GOSSIP_DIAL), 8 + 2);
}

/* GOSSIP_COMPARE asks for a push/pull with the member. The first never completes. After 1500 ms its
 * host may be gone, so another is allowed. */
static void running_push_pull_prevents_another_for_1500_ms(void **state)
{
    (void)state;
    add_tocsin("a", PEER);
    handle_event(GOSSIP_COMPARE);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1);

    advance_ms(1499);
    handle_event(GOSSIP_COMPARE);
    assert_int_equal(count_effects(GOSSIP_DIAL), 0);

    advance_ms(1);
    handle_event(GOSSIP_COMPARE);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1);
}

/* A comparison (GOSSIP_COMPARE) starts push/pulls to fetch missed updates. Neither a join with
 * another host nor the transfer of an oversized silence replaces the push/pull with "alive". */
static void comparison_skips_suspects_and_disregards_other_streams(void **state)
{
    (void)state;
    add_alertmanager("alive", host(3));
    add_alertmanager("suspect", host(4));
    mark_suspect("suspect");
    handle_event(GOSSIP_JOIN, .addr = host(5));
    broadcast("sil", filler(1000)); /* This opens a stream to each member. */

    handle_event(GOSSIP_COMPARE);

    assert_addr_equal(expect_only_effect(GOSSIP_DIAL)->addr, host(3));
}

/* A caller that wants the effect GOSSIP_COMPARED at the end passes a nonzero tag. */
static void comparison_without_a_tag_reports_no_result(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);
    handle_event(GOSSIP_COMPARE);
    const uint64_t stream = complete_dial();
    provide_state(STR_EMPTY);
    assert_false(written_message().header.join);

    receive_bytes(stream, empty_push_pull());

    assert_int_equal(expect_only_effect(GOSSIP_CLOSE)->stream, stream);
    assert_int_equal(counter_get(&local.stats.received_full),
                     0); /* An empty state is not counted. */
}

/* Two comparisons each start a push/pull with both members. Completion of the one with tag 5
 * depends only on its own two streams, even if they fail. */
static void comparison_completes_when_its_own_last_stream_ends(void **state)
{
    (void)state;
    add_alertmanagers(2);
    handle_event(GOSSIP_JOIN, .addr = PEER, .tag = 5); /* The tags of joins are unrelated. */
    handle_event(GOSSIP_COMPARE);
    const uint64_t untagged = expect_effect(GOSSIP_DIAL)->stream;
    handle_event(GOSSIP_COMPARE, .tag = 5);
    assert_int_equal(local.out.count, 2);
    const uint64_t first = local.out.effects[0].stream;
    const uint64_t last = local.out.effects[1].stream;

    handle_event(GOSSIP_STREAM_CLOSED, .stream = untagged);
    assert_int_equal(count_effects(GOSSIP_COMPARED), 0);
    handle_event(GOSSIP_STREAM_CLOSED, .stream = first);
    assert_int_equal(count_effects(GOSSIP_COMPARED), 0);

    handle_event(GOSSIP_STREAM_CLOSED, .stream = last);
    assert_int_equal(expect_effect(GOSSIP_COMPARED)->tag, 5);
    assert_contains(expect_effect(GOSSIP_LOG)->bytes, ":9094 failed: EOF");
}

/* ---- Push/pulls that the node starts by itself ---- */

/* Advances the clock to the next push/pull, and returns the time that has passed. */
static int64_t wait_for_push_pull_ms(void)
{
    const mono_ms began = local.now;
    advance_until_effect(GOSSIP_DIAL);
    return local.now.ms - began.ms;
}

static void periodic_push_pulls_begin_at_a_random_offset(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);

    assert_in_range(wait_for_push_pull_ms(), PUSH_PULL_INTERVAL_MS, 2 * PUSH_PULL_INTERVAL_MS);
    assert_int_equal(wait_for_push_pull_ms(), PUSH_PULL_INTERVAL_MS);
}

/* As in memberlist, each doubling of the cluster beyond 32 nodes adds one interval. */
static void push_pull_interval_scales_above_32_nodes(void **state)
{
    (void)state;
    static const struct {
        unsigned nodes, intervals;
    } cases[] = {
        { .nodes = 32, .intervals = 1 },
        { .nodes = 33, .intervals = 2 },
        { .nodes = 64, .intervals = 2 },
        { .nodes = 65, .intervals = 3 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        add_alertmanagers(cases[i].nodes - 1);
        wait_for_push_pull_ms(); /* This one was scheduled for the previous size. */

        assert_int_equal(wait_for_push_pull_ms(), cases[i].intervals * PUSH_PULL_INTERVAL_MS);
    }
}

/* Returns how many push/pulls a new node starts in 100 ms. None completes, so each leaves a
 * stream. */
static size_t push_pulls_in_100_ms(int64_t interval_ms)
{
    struct gossip_config config = default_config();
    config.pushpull_interval_ms = interval_ms;
    start_node(config);
    add_alertmanager("a", PEER);
    advance_ms(100);
    return open_streams();
}

static void zero_interval_disables_push_pulls(void **state)
{
    (void)state;
    assert_int_equal(push_pulls_in_100_ms(/*interval_ms=*/0), 0);
    assert_int_equal(push_pulls_in_100_ms(/*interval_ms=*/1), 100);
}

static void mark_alive_again(const char *name)
{
    receive_alive(name, .addr = record_of(name).addr,
                  .incarnation = record_of(name).incarnation + 1);
}

/* A node that was suspect or dead may have missed updates, so its recovery starts a push/pull. A
 * flapping node gets only GOSSIP_RESYNC_BURST of them at once. */
static void recovered_node_gets_a_rate_limited_push_pull(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);

    for (unsigned i = 0; i < 5; i++) {
        mark_suspect("a");
        mark_alive_again("a");
    }
    assert_int_equal(open_streams(), GOSSIP_RESYNC_BURST);

    advance_ms(GOSSIP_RESYNC_EVERY_MS);
    mark_dead("a");
    mark_alive_again("a");
    assert_addr_equal(expect_effect(GOSSIP_DIAL)->addr, PEER);
}

/* A node that is new, or returns after leaving, fetches the state through its own join. The local
 * node therefore opens no stream to it. */
static void new_or_returning_node_gets_no_push_pull(void **state)
{
    (void)state;
    add_alertmanager("a", PEER);
    receive_leave("a");
    mark_alive_again("a");

    assert_int_equal(open_streams(), 0);
}

static void expect_failed_dial_is_only_logged(void)
{
    fail_connection(expect_effect(GOSSIP_DIAL)->stream, "reset");
    expect_only_effect(GOSSIP_LOG);
    expect_log(LOG_DEBUG, "Full state exchange with peer 10.0.0.2:9094 failed: reset");
}

/* The node starts one push/pull when the suspect recovers, and one on its timer. No caller waits
 * for either, so a failed connection is only logged. */
static void recovery_and_periodic_push_pulls_report_no_result(void **state)
{
    (void)state;
    add_tocsin("a", PEER);
    mark_suspect("a");

    mark_alive_again("a");
    expect_failed_dial_is_only_logged();

    wait_for_push_pull_ms();
    expect_failed_dial_is_only_logged();
}

/* ---- Pings and user messages ---- */

static void tcp_ping_is_acked_unless_it_names_another_node(void **state)
{
    (void)state;
    receive_request(PEER, ping_message(.node = STR("self"), .seq = 77));
    assert_bytes_equal(written_message().body,
                       body_of(ack_message(.seq = 77, .payload_nil = true)));

    receive_request(PEER, ping_message(.node = STR_EMPTY, .seq = 78));
    assert_int_equal(written_message().type, MSG_ACK);

    receive_request(PEER, ping_message(.node = STR("other"), .seq = 79));
    expect_only_effect(GOSSIP_CLOSE);
}

static void user_message_is_delivered_and_counted(void **state)
{
    (void)state;
    receive_request(PEER, user_stream("sil", STR("record")));

    const struct gossip_effect *delivered = expect_effect(GOSSIP_DELIVER);
    assert_false(delivered->full);
    assert_text_equal(delivered->key, "sil");
    assert_text_equal(delivered->bytes, "record");
    assert_int_equal(counter_get(&local.stats.received_update), 1);
    assert_int_equal(counter_get(&local.stats.received_size_update),
                     encoded_part("sil", STR("record")).n);
}

/* An empty payload is not counted as an update. The payload "x" is counted, but cannot be
 * decoded. */
static void empty_or_malformed_user_message_is_not_delivered(void **state)
{
    (void)state;
    receive_request(PEER, user_stream_header(/*payload_bytes=*/0));
    expect_only_effect(GOSSIP_CLOSE);
    assert_int_equal(counter_get(&local.stats.received_update), 0);

    receive_request(PEER, concat(user_stream_header(/*payload_bytes=*/1), STR("x")));
    expect_only_effect(GOSSIP_CLOSE);
    assert_int_equal(counter_get(&local.stats.received_update), 1);
}

/* Restarts the local node with a cluster label and a key, which may be NULL. */
static void start_node_with_secrets(const char *label, const char *key)
{
    struct gossip_config config = default_config();
    config.label = str_c(label);
    config.keyring = key ? new_keyring(key) : NULL;
    start_node(config);
}

static void user_message_is_decoded_bytewise_through_all_layers(void **state)
{
    (void)state;
    static const struct {
        const char *label, *key;
    } cases[] = {
        { .label = "" },
        { .label = "prod" },
        { .label = "", .key = SECRET_KEY },
        { .label = "prod", .key = SECRET_KEY },
    };
    const struct str record = filler(300);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_node_with_secrets(cases[i].label, cases[i].key);
        struct buf sealed = { 0 };
        packet_seal_stream(&local.seal, &local.scratch, &sealed, user_stream("sil", record),
                           /*opening=*/true);

        receive_bytewise(accept_stream(PEER), temporary(&sealed));

        assert_bytes_equal(expect_effect(GOSSIP_DELIVER)->bytes, record);
        expect_effect(GOSSIP_CLOSE);
    }
}

/* ---- Invalid requests ---- */

#define PROD_LABEL TYPE_LABEL "\4prod"

struct dropped_stream {
    struct str request;
    bool then_eof;
    const struct counter *counter;
    const char *response; /* The error text, or NULL if the node must not respond. */
};

/* Sends a request to a new node with the label "prod" and this key. Checks the response, and that
 * the stream is closed and counted once. */
#define expect_dropped(key, ...) check_dropped(key, (struct dropped_stream){ __VA_ARGS__ })
static void check_dropped(const char *key, struct dropped_stream expected)
{
    start_node_with_secrets("prod", key);

    const uint64_t stream = receive_request(PEER, expected.request);
    if (expected.then_eof) {
        expect_no_effects();
        receive_eof(stream);
    }

    if (expected.response)
        assert_bytes_equal(written_message().body,
                           body_of(error_message(str_c(expected.response))));
    else
        assert_int_equal(count_effects(GOSSIP_WRITE), 0);
    assert_int_equal(local.out.effects[local.out.count - 1].kind, GOSSIP_CLOSE);
    assert_int_equal(open_streams(), 0);

    /* A wrong label or key is a misconfiguration, which is also logged. */
    const uint64_t misconfigured = counter_get(&local.stats.streams_dropped_label) +
                                   counter_get(&local.stats.streams_dropped_crypt);
    assert_int_equal(counter_get(expected.counter), 1);
    assert_int_equal(misconfigured + counter_get(&local.stats.streams_dropped_bad), 1);
    assert_int_equal(count_effects(GOSSIP_LOG), misconfigured);
}

#define NO_KEY NULL

/* The node's cluster label is "prod". The requests have an empty label, another label, and none. */
static void wrong_label_is_dropped_without_response(void **state)
{
    (void)state;
    const struct str requests[] = { STR(TYPE_LABEL "\0"), STR(TYPE_LABEL "\4test"),
                                    STR(TYPE_PUSH_PULL) };
    for (size_t i = 0; i < ARRAY_LEN(requests); i++)
        expect_dropped(NO_KEY, .request = requests[i],
                       .counter = &local.stats.streams_dropped_label);
}

static void encryption_error_gets_an_error_response(void **state)
{
    (void)state;
    const struct counter *counter = &local.stats.streams_dropped_crypt;

    expect_dropped(NO_KEY, .request = STR(PROD_LABEL TYPE_ENCRYPT), .counter = counter,
                   .response = "Remote state is encrypted and encryption is not configured");
    expect_dropped(SECRET_KEY, .request = STR(PROD_LABEL TYPE_PUSH_PULL), .counter = counter,
                   .response = "Encryption is configured but remote state is not encrypted");
    expect_dropped(SECRET_KEY, .request = STR(PROD_LABEL TYPE_ENCRYPT SIZE_OVER_40_MIB),
                   .counter = counter, .response = "Remote node state is larger than limit");
    expect_dropped(SECRET_KEY, .request = STR(PROD_LABEL TYPE_ENCRYPT "\0\0\0\4junk"),
                   .counter = counter, .response = "No installed keys could decrypt the message");
}

static void compression_error_gets_an_error_response(void **state)
{
    (void)state;
    const struct {
        struct str body;
        const char *error;
    } cases[] = {
        { STR(MAP_OF_1 KEY_ALGO "\7"), "Cannot decompress unknown algorithm 7" },
        { STR(MAP_OF_1 KEY_BUF FIXSTR(1, "x")), "lzw: invalid code" },
        { STR(INVALID_MSGPACK), "msgpack decode error" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_dropped(NO_KEY, .request = concat(STR(PROD_LABEL TYPE_COMPRESS), cases[i].body),
                       .counter = &local.stats.streams_dropped_bad, .response = cases[i].error);
}

static void invalid_content_is_dropped_without_response(void **state)
{
    (void)state;
    const struct str contents[] = {
        STR(TYPE_UNKNOWN),
        STR(TYPE_SUSPECT EMPTY_MAP), /* It is valid only in a packet. */
        STR(COMPRESSED_NOTHING),
        STR(TYPE_PUSH_PULL INVALID_MSGPACK),
        STR(TYPE_PUSH_PULL MAP_OF_1 KEY_NODES MINUS_ONE),
        STR(TYPE_USER MAP_OF_1 KEY_USER_MSG_LEN MINUS_ONE),
        push_pull_header(.nodes = GOSSIP_STATE_NODES_MAX + 1),
        push_pull_header(.user_state_bytes = GOSSIP_STREAM_BYTES_MAX + 1),
        user_stream_header(GOSSIP_STREAM_BYTES_MAX + 1),
        concat(STR(TYPE_PING INVALID_MSGPACK), filler(4 * KIB)),
    };
    for (size_t i = 0; i < ARRAY_LEN(contents); i++)
        expect_dropped(NO_KEY, .request = concat(STR(PROD_LABEL), contents[i]),
                       .counter = &local.stats.streams_dropped_bad);
}

/* The requests end inside the cluster label, right after it, inside the encrypted data, and inside
 * the message itself. */
static void early_eof_gets_a_response_only_between_label_and_content(void **state)
{
    (void)state;
    const struct counter *counter = &local.stats.streams_dropped_bad;

    expect_dropped(NO_KEY, .request = STR(TYPE_LABEL "\4pr"), .then_eof = true, .counter = counter);
    expect_dropped(NO_KEY, .request = STR(PROD_LABEL), .then_eof = true, .counter = counter,
                   .response = "unexpected EOF");
    expect_dropped(SECRET_KEY, .request = STR(PROD_LABEL TYPE_ENCRYPT SIZE_40_MIB),
                   .then_eof = true, .counter = counter, .response = "unexpected EOF");
    expect_dropped(NO_KEY, .request = STR(PROD_LABEL TYPE_PUSH_PULL), .then_eof = true,
                   .counter = counter);
}

/* The first stream ends without data, and the second carries an ack, which is no request. */
static void stream_without_a_request_is_closed_and_not_counted(void **state)
{
    (void)state;
    receive_eof(accept_stream(PEER));
    expect_only_effect(GOSSIP_CLOSE);

    receive_request(PEER, ack_message(.seq = 1));
    expect_only_effect(GOSSIP_CLOSE);

    assert_int_equal(open_streams(), 0);
    assert_int_equal(counter_get(&local.stats.streams_dropped_bad), 0);
}

/* ---- Decompression, which proceeds in slices of 512 KiB ---- */

/* Returns a user message of a few KiB that expands to two full slices and a short one. */
static struct str message_of_three_slices(void)
{
    return compressed(user_stream("sil", filler(1100 * KIB)));
}

/* The node expands about 512 KiB (a slice) per step, so 2 MiB take several steps. The peer closes
 * its side meanwhile. GOSSIP_NEED_STATE shows that the request was still decoded. */
static void decompression_takes_a_step_per_slice_and_survives_eof(void **state)
{
    (void)state;
    const struct str request = compressed(push_pull_message(.state = filler(4 * 512 * KIB)));
    const mono_ms began = local.now;

    receive_eof(receive_request(PEER, request));
    advance_until_effect(GOSSIP_NEED_STATE);

    assert_in_range(local.now.ms - began.ms, 3, 4); /* The steps are 1 ms apart. */
}

/* To stay responsive, the node expands only about 512 KiB (a slice) per step. Each first slice is
 * expanded on arrival, and the remaining ones take three timer steps. */
static void streams_share_one_full_slice_per_step(void **state)
{
    (void)state;
    const struct str message = message_of_three_slices();
    const uint64_t first = receive_request(PEER, message);
    const uint64_t second = receive_request(PEER, message);

    /* Neither further bytes nor an orderly close affects a complete message. */
    receive_bytes(first, STR("surplus"));
    handle_event(GOSSIP_STREAM_CLOSED, .stream = second);
    assert_int_equal(open_streams(), 2);

    /* The short last slice of one stream may share a step with a full slice of the other. */
    static const size_t deliveries_by_step[] = { 0, 1, 1 };
    for (size_t i = 0; i < ARRAY_LEN(deliveries_by_step); i++) {
        assert_int_equal(ms_to_deadline(), 1);
        advance_to_deadline();
        assert_int_equal(count_effects(GOSSIP_DELIVER), deliveries_by_step[i]);
    }
}

static void stream_that_fails_during_decompression_leaves_no_timer(void **state)
{
    (void)state;
    const int64_t idle_deadline_ms = ms_to_deadline();
    const uint64_t stream = receive_request(PEER, message_of_three_slices());

    fail_connection(stream, "reset");

    assert_int_equal(open_streams(), 0);
    assert_int_equal(ms_to_deadline(), idle_deadline_ms);
}

/* ---- Limits ---- */

static void idle_accepted_streams_time_out(void **state)
{
    (void)state;
    for (unsigned i = 0; i < GOSSIP_STREAMS_MAX; i++)
        accept_stream(PEER);

    local.now.ms += TCP_TIMEOUT_MS;
    handle_event(GOSSIP_TIMER);

    assert_int_equal(count_effects(GOSSIP_ABORT), GOSSIP_STREAMS_MAX);
    assert_int_equal(open_streams(), 0);
}

/* One host holds 60 of the 128 streams, and another the rest. The latter loses one, so a flood of
 * connections cannot displace other hosts. */
static void stream_over_the_limit_evicts_oldest_idle_of_busiest_host(void **state)
{
    (void)state;
    const struct gossip_addr quieter_host = host(2), busiest_host = host(3);
    for (unsigned i = 0; i < 60; i++)
        accept_stream(quieter_host);
    receive_request(busiest_host, empty_push_pull()); /* This stream is not idle. */
    const uint64_t oldest_idle = accept_stream(busiest_host);
    while (open_streams() < GOSSIP_STREAMS_MAX) {
        accept_stream(busiest_host);
        expect_no_effects();
    }

    const uint64_t newest = accept_stream(host(4));

    assert_int_equal(expect_only_effect(GOSSIP_ABORT)->stream, oldest_idle);
    assert_true(is_stream_open(newest));
    assert_int_equal(counter_get(&local.stats.streams_rejected), 1);
}

/* Each push/pull stays open until the test supplies the local state with GOSSIP_STATE. */
static void push_pulls_leave_one_stream_for_other_requests(void **state)
{
    (void)state;
    uint64_t waiting = 0;
    for (unsigned i = 0; i < GOSSIP_STREAMS_MAX - 1; i++) {
        waiting = receive_request(PEER, empty_push_pull());
        expect_only_effect(GOSSIP_NEED_STATE);
    }

    receive_request(PEER, empty_push_pull());
    expect_only_effect(GOSSIP_CLOSE);
    assert_int_equal(counter_get(&local.stats.streams_rejected), 1);

    /* Completing a push/pull makes room for the next. */
    handle_event(GOSSIP_STATE, .tag = waiting);
    receive_request(PEER, empty_push_pull());
    expect_only_effect(GOSSIP_NEED_STATE);
}

/* The push/pulls wait for the local state, and the last stream is still being decompressed. */
static void stream_over_the_limit_is_rejected_if_none_is_idle(void **state)
{
    (void)state;
    send_join_request(); /* An outgoing stream is neither counted nor evicted. */
    for (unsigned i = 0; i < GOSSIP_STREAMS_MAX - 1; i++)
        receive_request(PEER, empty_push_pull());
    receive_request(PEER, message_of_three_slices());

    const uint64_t newest = accept_stream(host(3));

    assert_int_equal(expect_only_effect(GOSSIP_ABORT)->stream, newest);
    assert_int_equal(open_streams(), 1 + GOSSIP_STREAMS_MAX);
    assert_int_equal(counter_get(&local.stats.streams_rejected), 1);
}

static void stream_with_an_identifier_in_use_is_rejected(void **state)
{
    (void)state;
    const uint64_t stream = accept_stream(PEER);

    handle_event(GOSSIP_STREAM_ACCEPTED, .stream = stream);

    assert_int_equal(expect_only_effect(GOSSIP_ABORT)->stream, stream);
    assert_int_equal(counter_get(&local.stats.streams_rejected), 1);
}

static struct memory_policy *start_node_with_memory_limit(uint64_t limit_bytes)
{
    struct gossip_config config = default_config();
    config.memory = fake_memory_replace(limit_bytes);
    start_node_without_probes(config);
    return config.memory;
}

/* Seven unfinished requests of 15 MiB fit into the memory limit. When other memory use exceeds the
 * limit, the node closes (sheds) all but that of the cluster member. */
static void streams_of_unknown_hosts_are_shed_under_pressure(void **state)
{
    (void)state;
    struct memory_policy *memory = start_node_with_memory_limit(256 * MIB);
    const struct str unfinished =
        concat(push_pull_header(.user_state_bytes = GOSSIP_STREAM_BYTES_MAX), filler(15 * MIB));
    add_alertmanager("member", PEER);
    const uint64_t member_stream = receive_request(PEER, unfinished);
    for (unsigned i = 0; i < 6; i++)
        receive_request(host(66), unfinished);
    assert_int_equal(open_streams(), 7);

    memory_set_other_process(memory, 400 * MIB);
    advance_ms(100);

    assert_int_equal(open_streams(), 1);
    assert_true(is_stream_open(member_stream));
}

/* An unknown host holds six unfinished requests when memory use rises above the limit. A member's
 * request must then close (shed) at least one of them without waiting for a timer, so fewer than
 * seven streams remain. */
static void input_on_another_stream_aborts_a_shed_stream_at_once(void **state)
{
    (void)state;
    struct memory_policy *memory = start_node_with_memory_limit(256 * MIB);
    const struct str unfinished =
        concat(push_pull_header(.user_state_bytes = GOSSIP_STREAM_BYTES_MAX), filler(15 * MIB));
    add_alertmanager("member", PEER);
    for (unsigned i = 0; i < 6; i++)
        receive_request(host(66), unfinished);
    assert_int_equal(open_streams(), 6);
    memory_set_other_process(memory, 400 * MIB);

    const uint64_t member_stream = receive_request(PEER, unfinished);

    assert_true(is_stream_open(member_stream));
    assert_in_range(open_streams(), 1, 6);
}

/* A stream that has buffered CLIENT_SMALL_BYTES may be closed under memory pressure, which the node
 * checks every 50 ms. Below that size, the next timer is the ordinary gossip tick. */
static void only_a_stream_with_much_input_is_polled_for_shedding(void **state)
{
    (void)state;
    start_node_with_memory_limit(256 * MIB);
    const struct str request = user_stream("sil", filler(2 * CLIENT_SMALL_BYTES));

    const uint64_t stream = receive_request(PEER, str_sub(request, 0, CLIENT_SMALL_BYTES - 1));
    assert_int_equal(ms_to_deadline(), GOSSIP_INTERVAL_MS);

    receive_bytes(stream, STR("x"));
    assert_int_equal(ms_to_deadline(), 50);
}

/* The memory limit is used up. The message is small enough to be exempt on the wire, but not once
 * it is decompressed. */
static void stream_is_charged_for_its_decompressed_size(void **state)
{
    (void)state;
    struct memory_policy *memory = start_node_with_memory_limit(10 * MIB);
    memory_set_other_process(memory, 10 * MIB);

    const uint64_t stream = receive_request(PEER, message_of_three_slices());

    assert_int_equal(expect_only_effect(GOSSIP_ABORT)->stream, stream);
    assert_int_equal(counter_get(&local.stats.streams_rejected), 1);
}

#define TEST(function)                                                                             \
    cmocka_unit_test_setup_teardown(function, set_up_node_without_probes, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(push_pull_request_is_merged_after_the_response),
        TEST(response_omits_a_key_whose_records_equal_the_request),
        TEST(response_of_several_megabytes_is_complete),
        TEST(half_closed_stream_still_gets_its_response),
        TEST(state_provided_after_the_timeout_is_dropped),
        TEST(join_succeeds_and_adds_only_the_alive_nodes),
        TEST(join_reports_up_to_200_bytes_of_a_remote_error),
        TEST(join_fails_if_the_response_is_no_push_pull),
        TEST(join_fails_if_the_compressed_response_is_incomplete),
        TEST(join_fails_if_the_peer_closes_without_a_response),
        TEST(refused_connection_fails_the_join_but_keeps_the_member),
        TEST(join_fails_if_connecting_times_out),
        TEST(each_phase_of_a_push_pull_has_the_full_timeout),
        TEST(push_pull_ignores_events_of_other_phases),
        TEST(sent_state_is_counted),
        TEST(events_for_a_closed_stream_are_ignored),
        TEST(listed_state_is_adopted_except_that_dead_means_suspect),
        TEST(merged_failures_are_gossiped_with_their_reporter),
        TEST(request_lists_every_record_with_its_state),
        TEST(corrupt_state_is_delivered_up_to_the_error),
        TEST(listed_alive_node_must_understand_the_versions_in_use),
        TEST(listed_dead_node_only_needs_to_use_an_understood_version),
        TEST(list_that_only_the_local_node_cannot_use_is_rejected),
        TEST(listed_node_with_truncated_versions_prevents_the_merge),
        TEST(response_is_the_requested_page_with_the_next_cursor),
        TEST(first_page_is_small_if_the_request_lists_only_tocsins),
        TEST(comparison_ends_when_both_states_are_complete),
        TEST(alertmanager_is_pushed_all_pages_without_a_cursor),
        TEST(peer_that_returns_a_cursor_is_paged_like_a_tocsin),
        TEST(join_reports_its_result_only_after_the_first_page),
        TEST(second_paged_exchange_with_a_peer_needs_a_waiting_caller),
        TEST(partial_responses_to_alertmanager_warn_when_they_begin),
        TEST(comparison_without_members_completes_at_once),
        TEST(comparison_dials_up_to_8_alertmanagers_and_2_tocsins),
        TEST(running_push_pull_prevents_another_for_1500_ms),
        TEST(comparison_skips_suspects_and_disregards_other_streams),
        TEST(comparison_without_a_tag_reports_no_result),
        TEST(comparison_completes_when_its_own_last_stream_ends),
        TEST(periodic_push_pulls_begin_at_a_random_offset),
        TEST(push_pull_interval_scales_above_32_nodes),
        TEST(zero_interval_disables_push_pulls),
        TEST(recovered_node_gets_a_rate_limited_push_pull),
        TEST(new_or_returning_node_gets_no_push_pull),
        TEST(recovery_and_periodic_push_pulls_report_no_result),
        TEST(tcp_ping_is_acked_unless_it_names_another_node),
        TEST(user_message_is_delivered_and_counted),
        TEST(empty_or_malformed_user_message_is_not_delivered),
        TEST(user_message_is_decoded_bytewise_through_all_layers),
        TEST(wrong_label_is_dropped_without_response),
        TEST(encryption_error_gets_an_error_response),
        TEST(compression_error_gets_an_error_response),
        TEST(invalid_content_is_dropped_without_response),
        TEST(early_eof_gets_a_response_only_between_label_and_content),
        TEST(stream_without_a_request_is_closed_and_not_counted),
        TEST(decompression_takes_a_step_per_slice_and_survives_eof),
        TEST(streams_share_one_full_slice_per_step),
        TEST(stream_that_fails_during_decompression_leaves_no_timer),
        TEST(idle_accepted_streams_time_out),
        TEST(stream_over_the_limit_evicts_oldest_idle_of_busiest_host),
        TEST(push_pulls_leave_one_stream_for_other_requests),
        TEST(stream_over_the_limit_is_rejected_if_none_is_idle),
        TEST(stream_with_an_identifier_in_use_is_rejected),
        TEST(streams_of_unknown_hosts_are_shed_under_pressure),
        TEST(input_on_another_stream_aborts_a_shed_stream_at_once),
        TEST(only_a_stream_with_much_input_is_polled_for_shedding),
        TEST(stream_is_charged_for_its_decompressed_size),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
