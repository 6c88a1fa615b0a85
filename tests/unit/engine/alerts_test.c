/* Tests how the engine treats the alerts of rule groups and peers, tombstones, and alerts that a
 * limit has rejected. The expected behaviour is that of internals/alert-status.md. */
#include "unit/engine/engine_fixture.h"

#include "engine/alert_digest.h"

enum { RULE_GROUP = 5, OTHER_RULE_GROUP = 7, PEER_SOURCE = 99 };
enum { EVALUATION_INTERVAL_MS = 1000, LIFETIME_MS = 8000, GC_INTERVAL_MS = 1000 };

/* ---- Rule groups ---- */

/* One evaluation of a rule group. Its alerts have the instances "0", "1" and so on. */
struct evaluation {
    uint64_t group;
    size_t alerts;
    bool pending;       /* The alerts are pending instead of firing. */
    bool partial;       /* Further parts of the evaluation follow. */
    bool stale_samples; /* The targets have not been scraped since the start. */
    uint64_t rule_engine_restarts;
};

/* Submits a message of the rule engine with its alerts, and runs for one evaluation interval. */
static void publish(struct alert_publication publication, const struct alert_spec *specs,
                    size_t specs_count)
{
    struct api_call *call = alerts_request(specs, specs_count);
    call->request.publication = &publication;
    submit_request(call);
    run_for_ms(EVALUATION_INTERVAL_MS);
}

/* Submits the result of one rule group evaluation, and runs for one evaluation interval. */
static void evaluate(struct evaluation evaluation)
{
    struct alert_spec *specs = alert_specs(evaluation.alerts, LIFETIME_MS);
    for (size_t i = 0; i < evaluation.alerts; i++) {
        specs[i].group = evaluation.group;
        specs[i].active = true;
        specs[i].pending = evaluation.pending;
        specs[i].interval_ms = EVALUATION_INTERVAL_MS;
    }

    const struct alert_publication publication = { .group = evaluation.group,
                                                   .complete = !evaluation.partial,
                                                   .fresh = !evaluation.stale_samples,
                                                   .run = evaluation.rule_engine_restarts };
    publish(publication, specs, evaluation.alerts);
}

/* Tells the engine that this is the only configured rule group, and runs for one evaluation
 * interval. */
static void load_only_rule_group(uint64_t group)
{
    const struct alert_publication publication = { .configured = &group,
                                                   .configured_count = 1,
                                                   .fresh = true };
    publish(publication, NULL, 0);
}

static void receive_rule_alert_from_peer(const char *instance, uint64_t group)
{
    struct alert_spec *spec = alert_spec(instance, LIFETIME_MS);
    spec->group = group;
    spec->source = PEER_SOURCE;
    receive_alert_from_peer(spec);
}

/* A rule group fires the alerts "0" and "1", which a restart restores from disk. Later evaluations
 * find only "0". Alert "1" becomes stale (neither firing nor resolved) only after a complete
 * evaluation of its own group on fresh samples. */
static void copy_stops_firing_only_after_complete_fresh_evaluation(void **state)
{
    (void)state;
    start_engine();
    load_only_rule_group(RULE_GROUP);
    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 2 });
    restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);
    load_only_rule_group(RULE_GROUP);

    /* Each of these lacks alert 1, but none proves that it has ended. */
    evaluate((struct evaluation){ .group = OTHER_RULE_GROUP, .alerts = 0 });
    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1, .partial = true });
    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1, .stale_samples = true });
    assert_int_equal(alert_state("1"), ALERT_FIRING);

    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1 });
    assert_int_equal(alert_state("0"), ALERT_FIRING);
    assert_int_equal(alert_state("1"), ALERT_STALE);
}

/* After a restart, the rule's `for` period begins again, so nothing renews the restored alert "0".
 * It fires until it expires, is stale (left out of notifications) for one more lifetime, and is
 * then resolved. */
static void alert_of_pending_rule_is_stale_for_a_lifetime(void **state)
{
    (void)state;
    start_engine();
    load_only_rule_group(RULE_GROUP);
    const int64_t expiry_ms = fixture->now_ms + LIFETIME_MS;
    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1 });
    restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);
    const struct evaluation pending_again = {
        .group = RULE_GROUP, .alerts = 1, .pending = true, .rule_engine_restarts = 1
    };

    while (fixture->now_ms < expiry_ms + LIFETIME_MS - EVALUATION_INTERVAL_MS) {
        evaluate(pending_again);
        assert_int_equal(alert_state("0"),
                         fixture->now_ms < expiry_ms ? ALERT_FIRING : ALERT_STALE);
    }

    evaluate(pending_again);
    assert_int_equal(alert_state("0"), ALERT_RESOLVED);
}

/* A restarted rule that does not find its alert may only lack samples. The alert is stale for one
 * lifetime. */
static void alert_absent_after_restart_is_stale_for_a_lifetime(void **state)
{
    (void)state;
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_engine();
        evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1 });
        restart_engine(source, /*downtime_ms=*/100);
        const int64_t restarted_ms = fixture->now_ms;
        load_only_rule_group(RULE_GROUP);
        assert_int_equal(alert_state("0"), ALERT_FIRING);

        evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 0 });
        assert_int_equal(alert_state("0"), ALERT_STALE);

        run_until_ms(restarted_ms + LIFETIME_MS - 1);
        assert_int_equal(alert_state("0"), ALERT_STALE);

        run_for_ms(1);
        assert_int_equal(alert_state("0"), ALERT_RESOLVED);
    }
}

/* A peer's rule fires an alert that the local evaluation of the same group does not find. That must
 * not end the peer's alert. */
static void rule_alert_of_peer_is_resolved_only_once_it_has_expired(void **state)
{
    (void)state;
    start_engine();
    load_only_rule_group(RULE_GROUP);
    receive_rule_alert_from_peer("0", RULE_GROUP);

    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 0 });
    assert_int_equal(alert_state("0"), ALERT_FIRING);

    run_for_ms(LIFETIME_MS);
    assert_int_equal(alert_state("0"), ALERT_RESOLVED);
}

static void alert_of_a_group_that_a_reload_removes_fires_until_it_expires(void **state)
{
    (void)state;
    start_engine();
    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1 });

    load_only_rule_group(OTHER_RULE_GROUP);
    run_for_ms(LIFETIME_MS / 2);
    assert_int_equal(alert_state("0"), ALERT_FIRING);

    run_for_ms(LIFETIME_MS / 2);
    assert_int_equal(alert_state("0"), ALERT_RESOLVED);
}

/* A rule group is identified by the hash of its name and by its shard. */
#define PEER_GROUP_HASH UINT64_MAX

/* Restores a peer's rule alert, evaluates a local group without it, and returns its state. */
static enum alert_state state_of_restored_peer_alert(uint16_t peer_shard, uint16_t own_shard,
                                                     uint64_t own_group_hash)
{
    reset_fixture();
    fixture->options.shard = own_shard;
    start_engine();
    receive_rule_alert_from_peer("0", rule_groups_id(PEER_GROUP_HASH, peer_shard));
    run_for_ms(EVALUATION_INTERVAL_MS);
    restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);

    const uint64_t own_group = rule_groups_id(own_group_hash, own_shard);
    load_only_rule_group(own_group);
    evaluate((struct evaluation){ .group = own_group, .alerts = 0 });
    return alert_state("0");
}

/* A peer's rule alert is restored from disk, and the local rules do not produce it. It becomes
 * stale if both replicas are in the same shard, whether or not its rule group is configured here.
 * Another shard scrapes other targets, so a local evaluation proves nothing about its alerts. */
static void restored_peer_alert_stops_firing_only_within_its_shard(void **state)
{
    (void)state;
    static const uint16_t shards[] = { 0, 1, 2, UINT16_MAX };
    for (size_t own = 0; own < ARRAY_LEN(shards); own++) {
        for (size_t peer = 0; peer < ARRAY_LEN(shards); peer++) {
            const enum alert_state with_same_group =
                state_of_restored_peer_alert(shards[peer], shards[own], PEER_GROUP_HASH);
            const enum alert_state with_other_group =
                state_of_restored_peer_alert(shards[peer], shards[own], OTHER_RULE_GROUP);

            const enum alert_state expected = own == peer ? ALERT_STALE : ALERT_FIRING;
            assert_int_equal(with_same_group, expected);
            assert_int_equal(with_other_group, expected);
        }
    }
}

/* A rule fires alert "0" and then ends it for lack of data. The engine's first effect must report
 * that change, with the time since which the data is missing. */
static void end_caused_by_failed_scrape_is_reported_with_its_time(void **state)
{
    (void)state;
    start_engine();
    evaluate((struct evaluation){ .group = RULE_GROUP, .alerts = 1 });
    struct alert_spec *ended = alert_spec("0", /*lifetime_ms=*/0);
    ended->group = RULE_GROUP;
    ended->no_data = true;

    alert_engine_submit(fixture->engine, now(), &alerts_request(ended, 1)->request);

    const struct engine_effect *effect = &alert_engine_output(fixture->engine)->v[0];
    assert_int_equal(effect->kind, ENGINE_EFFECT_ALERT);
    assert_int_equal(effect->no_data_since, wire_time_to_ms(now().wall));
}

/* ---- Tombstones ---- */

/* Fires and resolves alert A, collects it so that only its tombstone remains, and restarts.
 * Returns the firing version. */
static const struct alert_spec *restart_with_tombstone(void)
{
    fixture->options.alerts_gc_ms = GC_INTERVAL_MS;
    start_engine();
    const struct alert_spec *firing = alert_spec("A", /*lifetime_ms=*/HOUR_MS);
    receive_alert_from_peer(firing);
    run_for_ms(10);
    resolve_alert("A");
    run_for_ms(2 * GC_INTERVAL_MS);
    restart_engine(FROM_SNAPSHOT, /*downtime_ms=*/100);
    return firing;
}

/* A tombstone records the resolution of an alert that was garbage collected. Even after a restart,
 * it must keep a peer's older, firing version from bringing the alert back. */
static void restored_tombstone_rejects_outdated_alert_from_peer(void **state)
{
    (void)state;
    const struct alert_spec *outdated = restart_with_tombstone();

    receive_alert_from_peer(outdated);

    assert_int_equal(alerts_count(), 0);
}

/* A tombstone records the resolution of an alert that was garbage collected, here alert A. Sending
 * it to a peer on which A still fires must resolve A there. */
static void restored_tombstone_resolves_the_alert_on_a_peer(void **state)
{
    (void)state;
    const fingerprint fp = labels_fingerprint(restart_with_tombstone()->labels);
    const struct alert_reports *tombstone =
        alert_store_tombstone(alert_engine_alerts(fixture->engine), fp);
    struct buf record = { 0 };
    alert_record_write(&record, fp, tombstone, /*content=*/NULL, ALERT_TO_PEERS);

    /* A second engine has missed the resolution. */
    reset_fixture();
    start_engine();
    receive_alert_from_peer(alert_spec("A", /*lifetime_ms=*/HOUR_MS));
    run_for_ms(3000);
    receive_alert_records(buf_view(&record));

    assert_int_equal(alert_state("A"), ALERT_RESOLVED);
    buf_deinit(&record);
}

/* ---- Alerts from peers ---- */

/* Remembering an alert that exceeded a limit keeps the replica from fetching it again and again. */
static void rejected_peer_alerts_are_remembered_until_the_next_gc(void **state)
{
    (void)state;
    enum { ACCEPTED = 20, TOTAL = 40 };
    fixture->options.alerts.per_alertname_limit = ACCEPTED;
    fixture->options.alerts_gc_ms = GC_INTERVAL_MS;
    start_engine();
    const struct alert_spec *specs = alert_specs(TOTAL, /*lifetime_ms=*/HOUR_MS);

    receive_alert_records(encode_alerts(specs, TOTAL));
    for (size_t i = 0; i < TOTAL; i++) {
        const bool was_rejected =
            alert_engine_was_rejected(fixture->engine, labels_fingerprint(specs[i].labels));
        assert_int_equal(was_rejected, i >= ACCEPTED);
    }

    run_for_ms(GC_INTERVAL_MS);
    assert_false(
        alert_engine_was_rejected(fixture->engine, labels_fingerprint(specs[TOTAL - 1].labels)));
}

static void truncated_peer_record_fails_after_earlier_ones_are_merged(void **state)
{
    (void)state;
    start_engine();
    struct str records = encode_alerts(alert_specs(2, LIFETIME_MS), 2);
    records.n--;

    struct err err = { 0 };
    assert_false(alert_engine_merge_alerts(fixture->engine, now(), &records, &err));

    assert_int_equal(err.code, ERR_CORRUPT);
    assert_int_equal(alerts_count(), 1);
}

static void corrupt_peer_record_stops_the_merge(void **state)
{
    (void)state;
    start_engine();
    const struct str record_without_body = STR("\x01\x08");
    const struct str parts[] = { record_without_body,
                                 encode_alerts(alert_spec("A", LIFETIME_MS), 1) };
    struct str records = arena_concat(&fixture->arena, parts, ARRAY_LEN(parts));

    assert_false(alert_engine_merge_alerts(fixture->engine, now(), &records, &(struct err){ 0 }));

    assert_int_equal(alerts_count(), 0);
}

/* ---- The digest that replicas compare ---- */

static uint64_t hash_of_all_alerts(void)
{
    return alert_digest_hash(alert_engine_digest(fixture->engine), /*bucket=*/0, /*count=*/1);
}

/* Replicas compare a hash of their alerts to find differences. It is 0 without alerts, and returns
 * to its earlier value once B has expired and been collected. */
static void digest_follows_posts_and_garbage_collection(void **state)
{
    (void)state;
    fixture->options.alerts_gc_ms = GC_INTERVAL_MS;
    start_engine();
    assert_int_equal(hash_of_all_alerts(), 0);

    fire_alert("A");
    const uint64_t hash_of_a = hash_of_all_alerts();
    assert_int_not_equal(hash_of_a, 0);

    post_alert("B", /*lifetime_ms=*/500);
    assert_int_not_equal(hash_of_all_alerts(), hash_of_a);

    run_for_ms(2 * GC_INTERVAL_MS);
    assert_int_equal(hash_of_all_alerts(), hash_of_a);
}

static void alert_affects_only_its_own_bucket_of_the_digest(void **state)
{
    (void)state;
    start_engine();

    fire_alert("A");

    const size_t own_bucket = alert_digest_bucket(find_alert("A")->fp, ALERT_DIGEST_BUCKETS);
    for (size_t bucket = 0; bucket < ALERT_DIGEST_BUCKETS; bucket++) {
        const uint64_t hash =
            alert_digest_hash(alert_engine_digest(fixture->engine), bucket, ALERT_DIGEST_BUCKETS);
        assert_int_equal(hash != 0, bucket == own_bucket);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(copy_stops_firing_only_after_complete_fresh_evaluation),
        ENGINE_TEST(alert_of_pending_rule_is_stale_for_a_lifetime),
        ENGINE_TEST(alert_absent_after_restart_is_stale_for_a_lifetime),
        ENGINE_TEST(rule_alert_of_peer_is_resolved_only_once_it_has_expired),
        ENGINE_TEST(alert_of_a_group_that_a_reload_removes_fires_until_it_expires),
        ENGINE_TEST(restored_peer_alert_stops_firing_only_within_its_shard),
        ENGINE_TEST(end_caused_by_failed_scrape_is_reported_with_its_time),
        ENGINE_TEST(restored_tombstone_rejects_outdated_alert_from_peer),
        ENGINE_TEST(restored_tombstone_resolves_the_alert_on_a_peer),
        ENGINE_TEST(rejected_peer_alerts_are_remembered_until_the_next_gc),
        ENGINE_TEST(truncated_peer_record_fails_after_earlier_ones_are_merged),
        ENGINE_TEST(corrupt_peer_record_stops_the_merge),
        ENGINE_TEST(digest_follows_posts_and_garbage_collection),
        ENGINE_TEST(alert_affects_only_its_own_bucket_of_the_digest),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
