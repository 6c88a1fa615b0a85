/* Tests one replica against a scripted gossip side. The expected behaviour is that of
 * cluster/replica.h and docs/developers/internals/replication.md. tests/sim/replica_sim tests whole
 * clusters. */
#include "unit/cluster/replica_fixture.h"

/* ---- Startup and shutdown ---- */

static void expect_phase(const char *expected)
{
    static const char *const phases[] = { "starting", "syncing", "active" };
    assert_string_equal(replica_phase_name(replica_phase(local.replica)).p, expected);
    for (size_t i = 0; i < ARRAY_LEN(phases); i++) {
        const bool is_current = strcmp(phases[i], expected) == 0;
        assert_int_equal(labeled_metric("tocsin_replica_phase", phases[i]), is_current);
    }
}

static void standalone_replica_is_active_at_once_and_never_gossips(void **state)
{
    (void)state;
    local.options.engine.clustered = false;

    start_replica();
    finish_replica_work();
    expect_phase("active");
    assert_int_equal(replica_deadline(local.replica).ms - now().mono.ms,
                     STARTUP_STANDALONE_TICK_MS);

    fire_local_alert("A");
    run_replica_for_ms(GROUP_WAIT_MS);
    assert_true(effects_contain("notify 1 alert"));
    assert_int_equal(local.sent_count, 0);
    assert_true(isnan(metric("tocsin_alert_sync_rejected_total")));
}

/* A membership view counts only once it includes the replica itself, as that of report_no_peers()
 * does. */
static void replica_without_peers_is_active_once_gossip_settles(void **state)
{
    (void)state;
    start_replica();
    assert_true(str_eq(replica_view(local.replica)->name, STR("local")));

    report_view((struct peer_view){ .ready = true, .members_count = 0 });
    expect_phase("starting");

    report_no_peers();
    expect_phase("active");
}

/* compared() reports that the push/pull of silences and the notification log has finished. The
 * replica then waits STARTUP_ALERTS_MS for the alerts of its peers. */
static void replica_with_peers_is_active_after_pulling_their_state(void **state)
{
    (void)state;
    start_replica();

    report_peer(tocsin_member("peer"));
    expect_phase("syncing");
    assert_int_equal(metric("tocsin_replica_syncs_total"), 1);

    local.gossip.compared(&local.port, sent_push_pull(0)->event.tag);
    run_replica_for_ms(STARTUP_ALERTS_MS - 1);
    expect_phase("syncing");

    run_replica_for_ms(1);
    expect_phase("active");
}

/* The push/pull has finished and the wait for alerts is over, but the peer's notification log is
 * merged in several steps. The replica becomes active only after the last. */
static void replica_stays_syncing_while_pulled_state_is_merged(void **state)
{
    (void)state;
    start_replica();
    report_peer(tocsin_member("peer"));
    local.gossip.compared(&local.port, sent_push_pull(0)->event.tag);
    queue_message(NFLOG_KEY, encode_nflog_entries(1001)); /* They need three slices. */
    process_inbox();

    fixture->now_ms += STARTUP_ALERTS_MS;
    send_event(REPLICA_TIMER);
    expect_phase("syncing");

    finish_replica_work();
    expect_phase("active");
}

/* The push/pull never finishes, so the replica gives up waiting after STARTUP_SYNC_MS. */
static void overdue_notification_is_sent_exactly_when_syncing_ends(void **state)
{
    (void)state;
    start_replica();
    fire_local_alert("A");
    run_replica_for_ms(GROUP_WAIT_MS);

    report_peer(alertmanager_member("second"));
    run_replica_for_ms(STARTUP_SYNC_MS - 1);
    assert_false(effects_contain("notify"));

    run_replica_for_ms(1);
    assert_true(effects_contain("notify 1 alert"));
}

/* A peer may have sent the notification while this process was frozen. The replica therefore
 * requests the peer's state first, and sends only when that request has timed out. */
static void suspended_replica_catches_up_before_it_notifies(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));
    fire_local_alert("A");
    run_replica_for_ms(GROUP_WAIT_MS - 1000);
    clear_sent();

    fixture->now_ms += 2000; /* The flush becomes due while the process is suspended. */
    run_replica_for_ms(STARTUP_SYNC_MS - 1);
    assert_non_null(sent_push_pull(0));
    assert_non_null(first_alert_digest());
    assert_false(effects_contain("notify"));

    run_replica_for_ms(1000);
    assert_true(effects_contain("notify 1 alert"));
}

static void clock_that_is_set_back_corrects_the_times_of_alerts(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));
    fire_local_alert("A");

    local.clock_offset_ms = -MINUTE_MS;
    finish_replica_work();

    const struct wire_time clock = wire_time_add_ms(now().wall, local.clock_offset_ms);
    assert_true(wire_time_cmp(find_alert("A")->updated_at, clock) <= 0);
}

/* REPLICA_QUIESCE is the first stage of a graceful shutdown. */
static void quiesced_replica_starts_no_notification(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));
    fire_local_alert("A");

    send_event(REPLICA_QUIESCE);
    run_replica_for_ms(2 * GROUP_WAIT_MS);

    assert_false(effects_contain("notify"));
}

static void stopped_replica_is_done_after_its_snapshot(void **state)
{
    (void)state;
    start_replica();

    send_event(REPLICA_STOP);
    assert_false(replica_is_done(local.replica));

    finish_replica_work();
    EXPECT_EFFECTS("at 0 ms: snapshot write\n");
    assert_true(replica_is_done(local.replica));
}

static void closing_completes_the_requests_that_wait_for_the_disk(void **state)
{
    (void)state;
    start_replica();
    struct api_call *call = silence_request(NEW_SILENCE);
    step_replica((struct replica_event){ .kind = REPLICA_REQUEST, .request = &call->request });

    send_event(REPLICA_CLOSE);

    EXPECT_EFFECTS("at 0 ms: silence created\n"
                   "at 0 ms: request succeeds with a warning\n");
}

/* ---- Members ---- */

/* Returns the metadata that the replica has announced since the previous call. */
static struct gossip_meta take_announced_metadata(void)
{
    const struct sent_event *sent = find_sent(GOSSIP_SET_META, /*key=*/"", /*index=*/0);
    assert_non_null(sent);
    clear_sent();
    return gossip_meta_decode(sent->event.bytes);
}

/* The delivery hash covers the routes, receivers and other settings that decide notifications.
 * Replicas share alerts only if their hashes are equal. */
static void configuration_is_announced_in_the_node_metadata(void **state)
{
    (void)state;
    start_replica();

    const struct gossip_meta meta = take_announced_metadata();
    assert_true(str_eq(meta.hostname, STR("local-host")));
    assert_int_equal(meta.capabilities, GOSSIP_CAPABILITIES);
    assert_int_equal(meta.delivery_hash, DELIVERY_HASH);
    assert_false(meta.sharing_disabled);
}

static void delivery_hash_of_zero_is_announced_as_one(void **state)
{
    (void)state;
    fixture->config.delivery_hash = 0; /* In the metadata, 0 means that there is no hash. */

    start_replica();

    assert_int_equal(take_announced_metadata().delivery_hash, 1);
}

static void safe_mode_disables_sharing_until_it_ends(void **state)
{
    (void)state;
    local.options.safe_mode = true;
    start_replica();
    assert_true(take_announced_metadata().sharing_disabled);

    send_event(REPLICA_END_SAFE_MODE);
    assert_false(take_announced_metadata().sharing_disabled);
}

static void end_of_safe_mode_does_not_override_disabled_sharing(void **state)
{
    (void)state;
    local.options.safe_mode = true;
    local.options.sharing_disabled = true;
    start_replica_without_config();

    send_event(REPLICA_END_SAFE_MODE);
    assert_int_equal(local.sent_count, 0); /* There is no configuration to announce yet. */

    load_config();
    assert_true(take_announced_metadata().sharing_disabled);
}

/* Without tocsin's gossip extensions, the replica rejects a peer's alerts and expects no status
 * from it. It broadcasts its notification log, but no metadata and no tocsin messages. */
static void replica_without_extensions_behaves_like_an_alertmanager(void **state)
{
    (void)state;
    local.options.extensions = false;
    start_replica();
    report_peer(tocsin_member("peer"));

    receive_peer_alert("from peer");
    assert_null(find_alert("from peer"));
    assert_int_equal(metric("tocsin_alert_sync_rejected_total"), 1);
    assert_false(local.sender_order->v[1].sends_status);

    fire_local_alert("A");
    run_replica_for_ms(GROUP_WAIT_MS);
    assert_non_null(first_broadcast(NFLOG_KEY));
    for (size_t i = 0; i < local.sent_count; i++) {
        assert_int_not_equal(local.sent[i].event.kind, GOSSIP_SET_META);
        assert_false(gossip_key_is_tocsin(local.sent[i].event.key));
    }
}

/* The positions of the members in report_mixed_cluster(). */
enum { ALERTMANAGER, OTHER_CONFIG, SELF, OLD_VERSION, WITHOUT_UDP, MIXED_MEMBERS };

/* Reports four peers: an Alertmanager, and tocsin replicas with another configuration, of a version
 * that cannot share alerts, and reachable only by TCP. Only the last one shares alerts. */
static void report_mixed_cluster(void)
{
    struct peer_member members[] = { [ALERTMANAGER] = alertmanager_member("alertmanager"),
                                     [OTHER_CONFIG] = tocsin_member("different"),
                                     [SELF] = tocsin_member("local"),
                                     [OLD_VERSION] = tocsin_member("old"),
                                     [WITHOUT_UDP] = tocsin_member("tcp") };
    members[OTHER_CONFIG].meta.delivery_hash++;
    members[OLD_VERSION].meta.capabilities = 0;
    members[WITHOUT_UDP].tcp_fallback = true;
    report_view((struct peer_view){ .ready = true,
                                    .members = members,
                                    .members_count = MIXED_MEMBERS,
                                    .failed_count = 3,
                                    .problems = { [GOSSIP_PROBLEM_LABEL] = STR("wrong label") } });
}

/* report_mixed_cluster() reports five members, three failed peers and a wrong cluster label. The
 * replica's view must have all of that, and mark the peer with another configuration. */
static void view_describes_each_member(void **state)
{
    (void)state;
    start_replica();

    report_mixed_cluster();

    const struct replica_view *view = replica_view(local.replica);
    assert_true(view->ready);
    assert_int_equal(view->members_count, MIXED_MEMBERS);
    assert_int_equal(view->failed_count, 3);
    assert_true(str_eq(view->problems[GOSSIP_PROBLEM_LABEL], STR("wrong label")));
    assert_true(str_eq(view->members[ALERTMANAGER].host, STR("alertmanager:9094")));
    assert_int_equal(view->members[OTHER_CONFIG].sharing, GOSSIP_SHARING_CONFIG_DIFFERS);
    assert_int_equal(view->members[WITHOUT_UDP].capabilities, GOSSIP_CAPABILITIES);
}

static void view_does_not_borrow_the_strings_of_the_gossip_side(void **state)
{
    (void)state;
    start_replica();
    char text[] = "original";
    struct peer_member member = { .name = str_c(text), .address = str_c(text) };

    report_view((struct peer_view){ .members = &member,
                                    .members_count = 1,
                                    .problems = { [GOSSIP_PROBLEM_LABEL] = str_c(text) } });
    text[0] = 'X';

    const struct replica_view *view = replica_view(local.replica);
    assert_true(str_eq(view->members[0].name, STR("original")));
    assert_true(str_eq(view->members[0].address, STR("original")));
    assert_true(str_eq(view->members[0].host, STR("original")));
    assert_true(str_eq(view->problems[GOSSIP_PROBLEM_LABEL], STR("original")));
}

/* The four peers are an Alertmanager and an old tocsin (both unsupported), one with another
 * configuration, and one that shares alerts but is reachable only by TCP. Gossip also reports a
 * wrong cluster label. */
static void gauges_count_the_peers_by_their_state(void **state)
{
    (void)state;
    start_replica();

    report_mixed_cluster();

    assert_int_equal(labeled_metric("tocsin_cluster_peers", "active"), 1);
    assert_int_equal(labeled_metric("tocsin_cluster_peers", "different-configuration"), 1);
    assert_int_equal(labeled_metric("tocsin_cluster_peers", "unsupported"), 2);
    assert_int_equal(labeled_metric("tocsin_cluster_peers", "disabled"), 0);
    assert_int_equal(metric("tocsin_cluster_tcp_fallback_peers"), 1);
    assert_int_equal(labeled_metric("tocsin_cluster_misconfigured", "label"), 1);
    assert_int_equal(labeled_metric("tocsin_cluster_misconfigured", "key"), 0);
}

/* The sender order decides which replica notifies first. Current tocsin peers report their progress
 * in a status message, which the others cannot send. */
static void sender_order_expects_a_status_only_from_capable_peers(void **state)
{
    (void)state;
    start_replica();

    report_mixed_cluster();

    const struct sender_member *members = local.sender_order->v;
    assert_int_equal(local.sender_order->self, SELF);
    assert_false(members[ALERTMANAGER].sends_status);
    assert_false(members[OLD_VERSION].sends_status);
    assert_true(members[WITHOUT_UDP].sends_status);
    assert_false(members[WITHOUT_UDP].differs);
    assert_true(members[OTHER_CONFIG].differs);
    assert_true(str_eq(local.display_names[SELF], STR("local:9094")));
}

static void report_peer_with_delivery_hash(uint64_t hash)
{
    struct peer_member peer = tocsin_member("peer");
    peer.meta.delivery_hash = hash;
    report_peer(peer);
}

/* The delivery hash covers the settings that decide notifications, and the local one is
 * DELIVERY_HASH. A difference is logged once, however often it is reported. The clock stays at
 * 5000 ms after the startup. */
static void differing_configuration_is_logged_at_its_start_and_end(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));

    report_peer_with_delivery_hash(0); /* A peer has no hash while it starts. */
    report_peer_with_delivery_hash(DELIVERY_HASH);
    EXPECT_NO_EFFECTS();

    report_peer_with_delivery_hash(DELIVERY_HASH + 1);
    report_peer_with_delivery_hash(DELIVERY_HASH + 1);
    EXPECT_EFFECTS(
        "at 5000 ms: log WARN: Not sharing alerts with a peer because its routes, receivers, "
        "inhibition rules, time intervals or templates differ peer=peer:9094\n");

    report_peer_with_delivery_hash(DELIVERY_HASH);
    EXPECT_EFFECTS("at 5000 ms: log INFO: Sharing alerts with a peer whose configuration now "
                   "matches peer=peer:9094\n");
}

/* When a peer's configuration starts to differ, alerts known only from peers stop firing here. The
 * replica at once asks the remaining peer, which may still have them. */
static void differing_peer_withdraws_copies_until_others_confirm_them(void **state)
{
    (void)state;
    struct peer_member members[] = { tocsin_member("changing"), tocsin_member("local"),
                                     tocsin_member("unchanged") };
    const struct peer_view view = { .ready = true, .members = members, .members_count = 3 };
    start_replica();
    report_view(view);
    receive_peer_alert("copy");
    fire_local_alert("own");
    run_replica_for_ms(5000);
    clear_sent();

    members[0].meta.delivery_hash++;
    report_view(view);

    assert_int_not_equal(alert_state("copy"), ALERT_FIRING);
    assert_int_equal(alert_state("own"), ALERT_FIRING);
    assert_true(str_eq(first_alert_digest()->event.name, STR("unchanged")));
}

/* Returns true if the alert will be forgotten at its endsAt, without a resolution. */
static bool is_orphan(const char *instance)
{
    return find_alert(instance)->reports->local.is_orphan;
}

/* The only peer supplies an alert and then leaves. The alert keeps firing as an orphan, which is
 * forgotten at its endsAt without a resolved notification. */
static void lost_peer_gets_no_digests_and_its_alerts_are_orphans(void **state)
{
    (void)state;
    const struct peer_member peer = tocsin_member("peer");
    start_active_replica_with(peer);
    receive_peer_alert("A");

    local.gossip.member(&local.port, peer.name, /*joined=*/false, &peer.meta, /*is_self=*/false);
    report_no_peers();
    run_replica_for_ms(ALERT_SYNC_INTERVAL_MS);

    assert_null(first_alert_digest());
    assert_int_equal(alert_state("A"), ALERT_FIRING);
    assert_true(is_orphan("A"));
}

/* ---- Messages about alerts ---- */

/* A message about alerts begins with the sender's clock, as big-endian Unix milliseconds. */
static void new_alert_is_broadcast_with_the_local_time(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));

    fire_local_alert("A");

    const struct gossip_event *broadcast = &first_broadcast(ENGINE_ALERT_RECORDS_KEY)->event;
    assert_int_equal(get_be64(broadcast->bytes.p), wire_time_to_ms(now().wall));
    assert_false(broadcast->relay);
}

static void digest_is_sent_reliably_to_the_peer_once_per_interval(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));

    run_replica_for_ms(ALERT_SYNC_INTERVAL_MS);

    assert_int_equal(first_alert_digest()->at_ms, ALERT_SYNC_INTERVAL_MS);
    assert_true(first_alert_digest()->event.reliable);
    assert_true(str_eq(first_alert_digest()->event.name, STR("peer")));
    assert_null(find_sent(GOSSIP_SEND, ALERT_SYNC_DIGEST, /*index=*/1));
}

/* The peer's digest (the hashes of its alerts) shows that it lacks A. The replica answers with a
 * list of its alerts, from which the peer can fetch. */
static void differing_digest_of_a_peer_gets_a_list_at_once(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));
    fire_local_alert("A");
    struct buf digest = { 0 };
    buf_c(&digest, "\3\4peer"); /* The protocol version, and the sender's name with its length. */
    buf_le32(&digest, 1);       /* The round. */
    buf_le64(&digest, 0);       /* The hash of an empty store. */

    receive_message(ALERT_SYNC_DIGEST, with_timestamp(buf_view(&digest), /*clock_ahead_ms=*/0));

    assert_non_null(find_sent(GOSSIP_SEND, ALERT_SYNC_LIST, /*index=*/0));
    buf_deinit(&digest);
}

static void message_from_a_clock_more_than_5s_off_is_discarded(void **state)
{
    (void)state;
    static const struct {
        int64_t clock_ahead_ms;
        bool accepted;
    } cases[] = {
        { -5001, .accepted = false },
        { -5000, .accepted = true },
        { 5000, .accepted = true },
        { 5001, .accepted = false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_replica();
        start_replica();
        run_replica_for_ms(1000);
        receive_peer_alert("earlier");

        receive_message(ENGINE_ALERT_RECORDS_KEY, alert_message("skewed", cases[i].clock_ahead_ms));

        assert_int_equal(find_alert("skewed") != NULL, cases[i].accepted);
        assert_int_equal(metric("tocsin_alert_sync_mistimed_total"), cases[i].accepted ? 0 : 1);

        /* A discarded message may have renewed the earlier alert, so its expiry may be false. */
        assert_int_equal(is_orphan("earlier"), !cases[i].accepted);
    }
}

static void message_without_a_complete_timestamp_is_discarded(void **state)
{
    (void)state;
    start_replica();
    const struct str timestamp = with_timestamp(STR_EMPTY, /*clock_ahead_ms=*/0);

    receive_message(ENGINE_ALERT_RECORDS_KEY, timestamp);
    assert_int_equal(metric("tocsin_alert_sync_mistimed_total"), 0);

    receive_message(ENGINE_ALERT_RECORDS_KEY, str_sub(timestamp, 0, timestamp.n - 1));
    assert_int_equal(metric("tocsin_alert_sync_mistimed_total"), 1);
}

static void truncated_alert_record_is_logged_and_counted(void **state)
{
    (void)state;
    start_replica();
    struct str message = alert_message("A", /*clock_ahead_ms=*/0);
    message.n--;

    receive_message(ENGINE_ALERT_RECORDS_KEY, message);

    EXPECT_EFFECTS(
        "at 0 ms: log DEBUG: Failed to decode alert from peer err=alert record is truncated\n");
    assert_int_equal(metric("tocsin_alert_sync_rejected_total"), 1);
}

static void large_alert_message_is_merged_in_slices(void **state)
{
    (void)state;
    enum { ALERTS = 2 * DISPATCH_ALERTS_MAX + 1 };
    start_replica_without_config();
    const struct str records = encode_alerts(alert_specs(ALERTS, /*lifetime_ms=*/HOUR_MS), ALERTS);
    const struct str message = with_timestamp(records, /*clock_ahead_ms=*/0);

    queue_message(ENGINE_ALERT_RECORDS_KEY, message);
    process_inbox();
    assert_int_equal(alerts_count(), DISPATCH_ALERTS_MAX);

    finish_replica_work();
    assert_int_equal(alerts_count(), ALERTS);

    /* LeakSanitizer checks that an unfinished message is freed with the replica. */
    queue_message(ENGINE_ALERT_RECORDS_KEY, message);
    process_inbox();
}

/* The first message fills the queue exactly. The second is still accepted, because the queue is not
 * yet over its limit. The third is dropped. */
static void alert_messages_are_dropped_while_the_queue_is_over_its_limit(void **state)
{
    (void)state;
    const struct str first = alert_message("A", /*clock_ahead_ms=*/0);
    local.options.queue_bytes_max = first.n;
    start_replica();

    queue_message(ENGINE_ALERT_RECORDS_KEY, first);
    queue_message(ENGINE_ALERT_RECORDS_KEY, alert_message("at the limit", /*clock_ahead_ms=*/0));
    queue_message(ENGINE_ALERT_RECORDS_KEY, alert_message("over the limit", /*clock_ahead_ms=*/0));
    finish_replica_work();
    assert_int_equal(alerts_count(), 2);
    assert_int_equal(metric("tocsin_alert_sync_dropped_total"), 1);

    receive_peer_alert("after the queue has drained");
    assert_int_equal(alerts_count(), 3);
}

/* ---- Other messages ---- */

static void silence_from_a_peer_is_merged_and_relayed(void **state)
{
    (void)state;
    start_replica();
    const struct str silence = encode_silences(1);

    receive_message(SILENCES_KEY, silence);

    assert_int_equal(silences_count(), 1);
    assert_true(first_broadcast(SILENCES_KEY)->event.relay);
    assert_true(str_eq(first_broadcast(SILENCES_KEY)->event.bytes, silence));
}

static void malformed_silence_from_a_peer_is_logged(void **state)
{
    (void)state;
    start_replica();

    receive_message(SILENCES_KEY, STR("garbage"));

    assert_true(effects_contain(
        "WARN: Failed to merge state received from peer component=cluster key=sil"));
}

/* The driver is the code that runs the replica. It handles other messages, such as history
 * events. */
static void message_with_an_unknown_key_is_passed_to_the_driver(void **state)
{
    (void)state;
    start_replica();

    receive_message("tocsin.history", STR("event"));

    assert_true(str_eq(local.delivered_key, STR("tocsin.history")));
    assert_true(str_eq(local.delivered_bytes, STR("event")));
}

static bool intercept_silences(void *arg, struct str key, struct str bytes)
{
    (void)arg;
    (void)bytes;
    return str_eq(key, STR(SILENCES_KEY));
}

static void intercepted_message_does_not_reach_the_replica(void **state)
{
    (void)state;
    local.port.intercept = intercept_silences;
    start_replica();

    receive_message(SILENCES_KEY, encode_silences(1));
    receive_message(NFLOG_KEY, encode_nflog_entries(1));

    assert_int_equal(silences_count(), 0);
    assert_int_equal(nflog_entries_count(), 1);
}

static void on_gossip_started(void *arg, const struct err *err)
{
    (void)arg;
    (void)err;
    function_called();
}

static void on_gossip_left(void *arg)
{
    (void)arg;
    function_called();
}

static void start_and_leave_of_gossip_are_passed_to_the_driver(void **state)
{
    (void)state;
    local.port.started = on_gossip_started;
    local.port.left = on_gossip_left;
    start_replica();

    expect_function_call(on_gossip_started);
    local.gossip.started(&local.port, &(struct err){ 0 });

    expect_function_call(on_gossip_left);
    local.gossip.left(&local.port);
}

/* ---- The state that a push/pull transfers ---- */

enum { PUSH_PULL_TAG = 7, LARGE_PAGE_BYTES = 1 << 20 };

static const struct gossip_event *sent_state_page(size_t index)
{
    const struct sent_event *sent = find_sent(GOSSIP_STATE, "", index);
    assert_non_null(sent);
    return &sent->event;
}

static struct gossip_event request_state_page(struct gossip_page page)
{
    clear_sent();
    local.gossip.need_state(&local.port, PUSH_PULL_TAG, page);
    finish_replica_work();
    assert_int_equal(sent_state_page(0)->tag, PUSH_PULL_TAG);
    return *sent_state_page(0);
}

/* Returns the size of the records that a page of the state has under a key. */
static size_t record_bytes_in(struct str page, const char *wanted_key)
{
    struct str key, records;
    bool is_malformed = false;
    size_t bytes = 0;
    while (gossip_full_state_next(&page, &key, &records, &is_malformed))
        if (str_eq(key, str_c(wanted_key)))
            bytes += records.n;
    assert_false(is_malformed);
    return bytes;
}

static void small_state_is_one_page_with_the_notification_log_first(void **state)
{
    (void)state;
    start_replica();
    const struct str entry = encode_nflog_entries(1);
    const struct str silence = encode_silences(1);
    receive_message(NFLOG_KEY, entry);
    receive_message(SILENCES_KEY, silence);

    const struct gossip_event page =
        request_state_page((struct gossip_page){ .bytes = LARGE_PAGE_BYTES });

    struct buf expected = { 0 };
    gossip_full_state_add(&expected, STR(NFLOG_KEY), entry);
    gossip_full_state_add(&expected, STR(SILENCES_KEY), silence);
    assert_true(str_eq(page.bytes, buf_view(&expected)));
    assert_int_equal(page.next_cursor, 0);
    buf_deinit(&expected);
}

/* The state has one notification log entry and five silences of about 70 kB. For each page size,
 * the expected number of pages must contain all of it and end with the cursor 0. */
static void large_state_is_divided_into_pages_without_loss(void **state)
{
    (void)state;
    static const struct {
        size_t page_bytes, pages;
    } cases[] = {
        { .page_bytes = LARGE_PAGE_BYTES, .pages = 1 },
        { .page_bytes = 150000, .pages = 3 },
        { .page_bytes = 1, .pages = 6 }, /* A page has at least one record. */
    };
    start_replica();
    const struct str entry = encode_nflog_entries(1);
    const struct str silences =
        encode_custom_silences((struct peer_silences){ .count = 5, .comment_bytes = 70000 });
    receive_message(NFLOG_KEY, entry);
    receive_message(SILENCES_KEY, silences);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct gossip_page request = { .bytes = cases[i].page_bytes };
        size_t nflog_bytes = 0, silence_bytes = 0;
        for (size_t number = 1; number <= cases[i].pages; number++) {
            const struct gossip_event page = request_state_page(request);
            nflog_bytes += record_bytes_in(page.bytes, NFLOG_KEY);
            silence_bytes += record_bytes_in(page.bytes, SILENCES_KEY);
            request.cursor = page.next_cursor;
        }

        assert_int_equal(request.cursor, 0);
        assert_int_equal(nflog_bytes, entry.n);
        assert_int_equal(silence_bytes, silences.n);
    }
}

/* The first request takes two steps to encode, and the second asks for an empty page. The responses
 * must still be sent in the order of the requests. */
static void pages_for_two_peers_are_encoded_one_after_the_other(void **state)
{
    (void)state;
    start_replica();
    const struct gossip_page two_slices = { .bytes = LARGE_PAGE_BYTES };
    const struct gossip_page empty = { .cursor = GOSSIP_CURSOR_END };

    local.gossip.need_state(&local.port, /*tag=*/1, two_slices);
    local.gossip.need_state(&local.port, /*tag=*/2, empty);
    finish_replica_work();

    assert_int_equal(sent_state_page(0)->tag, 1);
    assert_int_equal(sent_state_page(1)->tag, 2);
    assert_int_equal(sent_state_page(1)->bytes.n, 0);
}

/* A peer sends state and requests the next page of a push/pull. The replica responds only after it
 * has merged that state, which takes two steps. */
static void later_page_waits_until_received_state_is_merged(void **state)
{
    (void)state;
    start_replica();
    clear_sent();

    queue_message(NFLOG_KEY, encode_nflog_entries(501)); /* They need two slices. */
    local.gossip.need_state(&local.port, PUSH_PULL_TAG,
                            (struct gossip_page){ .cursor = GOSSIP_CURSOR_END });
    process_inbox();
    assert_int_equal(local.sent_count, 0);

    finish_replica_work();
    assert_int_equal(sent_state_page(0)->tag, PUSH_PULL_TAG);
}

/* ---- Push/pulls that prevent duplicate notifications ---- */

/* A replica that waits behind an Alertmanager pulls its notification log, in case a broadcast was
 * lost. It pulls lead_ms before its own turn to send, and again when a third of that remains. The
 * lead is three quarters of the peer timeout, but from 600 ms to 3 s. */
static void waiting_replica_pulls_twice_before_its_turn(void **state)
{
    (void)state;
    static const struct {
        int64_t peer_timeout_ms, lead_ms;
    } cases[] = {
        { .peer_timeout_ms = 15000, .lead_ms = 3000 },
        { .peer_timeout_ms = 2000, .lead_ms = 1500 },
        { .peer_timeout_ms = 700, .lead_ms = 600 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_replica();
        local.options.engine.dispatch.peer_timeout_ms = cases[i].peer_timeout_ms;
        start_active_replica_with(alertmanager_member("earlier"));
        const int64_t turn_ms = fixture->now_ms + GROUP_WAIT_MS + cases[i].peer_timeout_ms;

        fire_local_alert("A");
        run_replica_until_ms(turn_ms);

        assert_int_equal(sent_push_pull(0)->at_ms, turn_ms - cases[i].lead_ms);
        assert_int_equal(sent_push_pull(1)->at_ms, turn_ms - cases[i].lead_ms / 3);
        assert_null(sent_push_pull(2));
    }
}

/* This replica notifies first, while an Alertmanager waits for the peer timeout. The replica pushes
 * its notification log in case the broadcast was lost. It does so 3 s before the Alertmanager's
 * turn, but not in the first half of its wait. */
static void notification_log_is_pushed_to_a_waiting_alertmanager(void **state)
{
    (void)state;
    static const struct {
        int64_t peer_timeout_ms, pushed_after_ms;
    } cases[] = {
        { .peer_timeout_ms = 7000, .pushed_after_ms = 4000 },
        { .peer_timeout_ms = 5000, .pushed_after_ms = 2500 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_replica();
        local.options.engine.dispatch.peer_timeout_ms = cases[i].peer_timeout_ms;
        start_active_replica_with(alertmanager_member("second"));

        fire_local_alert("A");
        run_replica_for_ms(MINUTE_MS);

        const int64_t notified_ms = first_broadcast(NFLOG_KEY)->at_ms;
        assert_int_equal(sent_push_pull(0)->at_ms, notified_ms + cases[i].pushed_after_ms);
        assert_null(sent_push_pull(1));
    }
}

/* A and B are in separate groups, which are notified 5 s apart. After each notification, the
 * replica pushes its notification log to the waiting Alertmanager to prevent a duplicate. */
static void later_notification_gets_a_push_of_its_own(void **state)
{
    (void)state;
    start_active_replica_with(alertmanager_member("second"));

    fire_local_alert("A");
    run_replica_for_ms(5000);
    fire_local_alert("B");
    run_replica_for_ms(MINUTE_MS);

    assert_int_equal(sent_push_pull(1)->at_ms - sent_push_pull(0)->at_ms, 5000);
}

/* The only Alertmanager is replaced by tocsin. The replica then broadcasts its log entry and its
 * sender status, and needs no push/pull to prevent a duplicate notification. */
static void notification_log_is_not_pushed_once_all_peers_run_tocsin(void **state)
{
    (void)state;
    start_active_replica_with(alertmanager_member("peer"));
    report_peer(tocsin_member("peer"));

    fire_local_alert("A");
    run_replica_for_ms(MINUTE_MS);

    assert_non_null(first_broadcast(NFLOG_KEY));
    assert_non_null(first_broadcast(SENDER_STATUS_GOSSIP_KEY));
    assert_null(sent_push_pull(0));
}

/* ---- Status messages ---- */

/* Checks that the next status is broadcast after exactly delay_ms, and returns it. */
static struct replica_status expect_status_after_ms(int64_t delay_ms)
{
    clear_sent();
    run_replica_for_ms(delay_ms);
    const struct sent_event *sent = first_broadcast(PEER_STATUS_GOSSIP_KEY);
    assert_non_null(sent);
    assert_int_equal(sent->at_ms, fixture->now_ms);

    struct replica_status status;
    assert_true(peer_status_decode(sent->event.bytes, &status));
    return status;
}

/* Expects the status that follows a change after a short delay, ahead of the periodic one. */
static struct replica_status expect_early_status(void)
{
    return expect_status_after_ms(PEER_STATUS_DELAY_MS);
}

static void status_is_broadcast_once_per_interval(void **state)
{
    (void)state;
    local.options.engine.shard = 4;
    start_active_replica_with(tocsin_member("peer"));
    fire_local_alert("A");

    expect_status_after_ms(PEER_STATUS_INTERVAL_MS - fixture->now_ms);
    const struct replica_status status = expect_status_after_ms(PEER_STATUS_INTERVAL_MS);

    assert_true(str_eq(status.address, STR("local:9094")));
    assert_true(str_eq(status.version, STR("1.2.3")));
    assert_true(str_eq(status.phase, STR("active")));
    assert_int_equal(status.config, CONFIG_HASH);
    assert_int_equal(status.shard, 4);
    assert_int_equal(status.alerts_count, 1);
}

static void each_change_of_the_status_is_broadcast_early(void **state)
{
    (void)state;
    local.options.safe_mode = true;
    start_active_replica_with(tocsin_member("peer"));

    step_replica((struct replica_event){ .kind = REPLICA_RELOADED, .reload_failed = true });
    assert_true(expect_early_status().reload_failed);

    step_replica((struct replica_event){ .kind = REPLICA_RULES, .rules = { .count = 9 } });
    assert_int_equal(expect_early_status().rules.count, 9);

    fixture->config.hash++;
    load_config();
    assert_int_equal(expect_early_status().config, CONFIG_HASH + 1);

    send_event(REPLICA_END_SAFE_MODE);
    assert_false(expect_early_status().safe_mode);

    call_replica(silence_request(NEW_SILENCE));
    assert_int_equal(expect_early_status().silences_count, 1);

    receive_message(SILENCES_KEY, encode_silences(1));
    assert_int_equal(expect_early_status().silences_count, 2);

    report_peer(tocsin_member("new peer"));
    expect_early_status();
}

static void status_is_broadcast_when_the_replica_becomes_active(void **state)
{
    (void)state;
    start_replica();

    report_peer(tocsin_member("peer"));
    assert_true(str_eq(expect_early_status().phase, STR("syncing")));

    run_replica_until_ms(STARTUP_SYNC_MS);
    assert_true(str_eq(expect_early_status().phase, STR("active")));
}

/* The status counts the silence once it is created. Another status follows 1 ms after its end,
 * without waiting for the periodic one. */
static void status_is_broadcast_just_after_a_silence_ends(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));
    const int64_t ends_ms = fixture->now_ms + 3000;
    struct api_call *call = silence_request(NEW_SILENCE);
    call->spec.ends_at = wall_time_at_ms(ends_ms);

    call_replica(call);
    assert_int_equal(expect_early_status().silences_count, 1);

    assert_int_equal(expect_status_after_ms(ends_ms + 1 - fixture->now_ms).silences_count, 0);
}

static void status_reports_a_disk_failure_that_a_probe_has_found(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));
    run_replica_until_ms(PEER_STATUS_INTERVAL_MS);
    fill_disk();

    send_event(REPLICA_PROBE_DISK);

    const struct replica_status status = expect_status_after_ms(PEER_STATUS_INTERVAL_MS);
    assert_true(str_contains(status.problem, STR("no space left")));
}

static void replica_does_not_borrow_the_strings_of_its_options(void **state)
{
    (void)state;
    char text[] = "original";
    local.options.name = str_c(text);
    local.options.hostname = str_c(text);
    local.options.version = str_c(text);
    start_replica_without_config();

    text[0] = 'X';
    load_config();

    size_t count;
    const struct replica_status *own =
        replica_statuses(local.replica, now(), &fixture->arena, &count);
    assert_true(str_eq(own->name, STR("original")));
    assert_true(str_eq(own->version, STR("original")));
    assert_true(str_eq(take_announced_metadata().hostname, STR("original")));
}

static void replica_without_peers_broadcasts_no_status(void **state)
{
    (void)state;
    start_replica();
    report_no_peers();

    run_replica_for_ms(2 * PEER_STATUS_INTERVAL_MS);

    assert_null(first_broadcast(PEER_STATUS_GOSSIP_KEY));
}

static void quiesced_replica_broadcasts_one_last_status(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));

    send_event(REPLICA_QUIESCE);
    assert_non_null(first_broadcast(PEER_STATUS_GOSSIP_KEY));

    clear_sent();
    send_event(REPLICA_RELOADED);
    run_replica_for_ms(PEER_STATUS_INTERVAL_MS);
    assert_null(first_broadcast(PEER_STATUS_GOSSIP_KEY));
}

static void receive_peer_status(int64_t clock_ahead_ms)
{
    const struct replica_status status = { .name = STR("peer") };
    struct buf message = { 0 };
    peer_status_encode(&message, &status, wire_time_to_ms(now().wall) + clock_ahead_ms,
                       PEER_STATUS_STAYING);
    receive_message(PEER_STATUS_GOSSIP_KEY, buf_view(&message));
    buf_deinit(&message);
}

static void peer_status_is_listed_and_sets_the_skew_gauge(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));

    receive_peer_status(/*clock_ahead_ms=*/2500);

    size_t count;
    const struct replica_status *statuses =
        replica_statuses(local.replica, now(), &fixture->arena, &count);
    assert_int_equal(count, 2);
    assert_true(statuses[0].self);
    assert_true(statuses[0].tocsin);
    assert_int_equal(statuses[1].clock_ms, 2500);
    assert_true(metric("tocsin_peer_clock_skew_seconds") == 2.5);
}

static void run_status_interval_with_skew_ms(int64_t skew_ms)
{
    receive_peer_status(skew_ms);
    run_replica_for_ms(PEER_STATUS_INTERVAL_MS);
}

/* The skew is checked every 15 s. The 4999 ms in the second interval resets the count, so the
 * warning comes at the fourth check (60 s). It is not repeated, and the sixth check (90 s) logs the
 * recovery. */
static void skew_of_5s_in_two_consecutive_intervals_is_logged_once(void **state)
{
    (void)state;
    start_active_replica_with(tocsin_member("peer"));

    run_status_interval_with_skew_ms(5000);
    run_status_interval_with_skew_ms(4999);
    run_status_interval_with_skew_ms(5000);
    EXPECT_NO_EFFECTS();

    run_status_interval_with_skew_ms(5000);
    run_status_interval_with_skew_ms(5000);
    EXPECT_EFFECTS("at 60000 ms: log WARN: The local clock differs from the clock of a peer; run "
                   "NTP on all replicas seconds=5\n");

    run_status_interval_with_skew_ms(4999);
    EXPECT_EFFECTS("at 90000 ms: log INFO: The clocks of the replicas agree again seconds=4.999\n");
}

/* ---- Messages that need no step of their own ---- */

static bool status_may_wait(struct sender_status status)
{
    struct buf bytes = { 0 };
    sender_status_encode(&bytes, &status);
    queue_message(SENDER_STATUS_GOSSIP_KEY, buf_view(&bytes));
    buf_deinit(&bytes);
    const bool may_wait = replica_message_may_wait(local.inbox[local.inbox_count - 1]);
    process_inbox();
    return may_wait;
}

static void status_is_urgent_only_if_it_can_make_the_replica_act(void **state)
{
    (void)state;
    start_replica();
    struct sender_status status = { .name = STR("peer"), .ready = true, .is_idle = true };
    assert_false(status_may_wait(status));
    status.clock += 1000;
    assert_true(status_may_wait(status));

    status.is_idle = false;
    assert_false(status_may_wait(status));
    status.items[status.items_count++] = (struct sender_item){ 7, SENDER_SENDING };
    assert_true(status_may_wait(status));

    status.items[0].state = SENDER_FAILED;
    assert_false(status_may_wait(status));
    assert_true(status_may_wait(status));
    status.ready = false;
    assert_false(status_may_wait(status));
}

static void log_entry_may_wait_and_its_repetition_is_dropped(void **state)
{
    (void)state;
    start_replica();
    const struct str entry = encode_nflog_entries(1);

    queue_message(NFLOG_KEY, entry);
    queue_message(NFLOG_KEY, entry);

    assert_int_equal(local.inbox_count, 1);
    assert_true(replica_message_may_wait(local.inbox[0]));
    process_inbox();
    assert_int_equal(nflog_entries_count(), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        REPLICA_TEST(standalone_replica_is_active_at_once_and_never_gossips),
        REPLICA_TEST(replica_without_peers_is_active_once_gossip_settles),
        REPLICA_TEST(replica_with_peers_is_active_after_pulling_their_state),
        REPLICA_TEST(replica_stays_syncing_while_pulled_state_is_merged),
        REPLICA_TEST(overdue_notification_is_sent_exactly_when_syncing_ends),
        REPLICA_TEST(suspended_replica_catches_up_before_it_notifies),
        REPLICA_TEST(clock_that_is_set_back_corrects_the_times_of_alerts),
        REPLICA_TEST(quiesced_replica_starts_no_notification),
        REPLICA_TEST(stopped_replica_is_done_after_its_snapshot),
        REPLICA_TEST(closing_completes_the_requests_that_wait_for_the_disk),
        REPLICA_TEST(configuration_is_announced_in_the_node_metadata),
        REPLICA_TEST(delivery_hash_of_zero_is_announced_as_one),
        REPLICA_TEST(safe_mode_disables_sharing_until_it_ends),
        REPLICA_TEST(end_of_safe_mode_does_not_override_disabled_sharing),
        REPLICA_TEST(replica_without_extensions_behaves_like_an_alertmanager),
        REPLICA_TEST(view_describes_each_member),
        REPLICA_TEST(view_does_not_borrow_the_strings_of_the_gossip_side),
        REPLICA_TEST(gauges_count_the_peers_by_their_state),
        REPLICA_TEST(sender_order_expects_a_status_only_from_capable_peers),
        REPLICA_TEST(differing_configuration_is_logged_at_its_start_and_end),
        REPLICA_TEST(differing_peer_withdraws_copies_until_others_confirm_them),
        REPLICA_TEST(lost_peer_gets_no_digests_and_its_alerts_are_orphans),
        REPLICA_TEST(new_alert_is_broadcast_with_the_local_time),
        REPLICA_TEST(digest_is_sent_reliably_to_the_peer_once_per_interval),
        REPLICA_TEST(differing_digest_of_a_peer_gets_a_list_at_once),
        REPLICA_TEST(message_from_a_clock_more_than_5s_off_is_discarded),
        REPLICA_TEST(message_without_a_complete_timestamp_is_discarded),
        REPLICA_TEST(truncated_alert_record_is_logged_and_counted),
        REPLICA_TEST(large_alert_message_is_merged_in_slices),
        REPLICA_TEST(alert_messages_are_dropped_while_the_queue_is_over_its_limit),
        REPLICA_TEST(silence_from_a_peer_is_merged_and_relayed),
        REPLICA_TEST(malformed_silence_from_a_peer_is_logged),
        REPLICA_TEST(message_with_an_unknown_key_is_passed_to_the_driver),
        REPLICA_TEST(intercepted_message_does_not_reach_the_replica),
        REPLICA_TEST(start_and_leave_of_gossip_are_passed_to_the_driver),
        REPLICA_TEST(small_state_is_one_page_with_the_notification_log_first),
        REPLICA_TEST(large_state_is_divided_into_pages_without_loss),
        REPLICA_TEST(pages_for_two_peers_are_encoded_one_after_the_other),
        REPLICA_TEST(later_page_waits_until_received_state_is_merged),
        REPLICA_TEST(waiting_replica_pulls_twice_before_its_turn),
        REPLICA_TEST(notification_log_is_pushed_to_a_waiting_alertmanager),
        REPLICA_TEST(later_notification_gets_a_push_of_its_own),
        REPLICA_TEST(notification_log_is_not_pushed_once_all_peers_run_tocsin),
        REPLICA_TEST(status_is_broadcast_once_per_interval),
        REPLICA_TEST(each_change_of_the_status_is_broadcast_early),
        REPLICA_TEST(status_is_broadcast_when_the_replica_becomes_active),
        REPLICA_TEST(status_is_broadcast_just_after_a_silence_ends),
        REPLICA_TEST(status_reports_a_disk_failure_that_a_probe_has_found),
        REPLICA_TEST(replica_does_not_borrow_the_strings_of_its_options),
        REPLICA_TEST(replica_without_peers_broadcasts_no_status),
        REPLICA_TEST(quiesced_replica_broadcasts_one_last_status),
        REPLICA_TEST(peer_status_is_listed_and_sets_the_skew_gauge),
        REPLICA_TEST(skew_of_5s_in_two_consecutive_intervals_is_logged_once),
        REPLICA_TEST(status_is_urgent_only_if_it_can_make_the_replica_act),
        REPLICA_TEST(log_entry_may_wait_and_its_repetition_is_dropped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
