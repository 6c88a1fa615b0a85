/* Tests how the engine treats publications of rule groups, tombstones and alerts that a limit has
 * rejected. The expected behaviour is that of docs/concepts/alert-status.md. */
#include "unit/cluster/engine_fixture.h"

#include "cluster/engine_int.h"

enum { GROUP = 5, OTHER_GROUP = 7, PEER_SOURCE = 99, INTERVAL_MS = 1000, LIFETIME_MS = 8000 };

/* The state of the rule engine. */
static uint64_t engine_run;
static bool is_fresh = true;

static void submit_publication(struct fixture *w, struct alert_publication p,
                               const struct alert_spec *specs, size_t n)
{
    p.run = engine_run;
    p.fresh = is_fresh;
    struct test_request *q = arena_alloc(&w->arena, sizeof *q);
    *q = (struct test_request){ .request = { .kind = ENGINE_PUT_ALERTS,
                                             .specs = specs,
                                             .specs_count = n,
                                             .publication = &p } };
    ask(w, q);
    run(w, INTERVAL_MS, true);
}

/* Publishes the alerts of instances 0 to n - 1 as one part of an evaluation. */
static void publish(struct fixture *w, uint64_t group, size_t n, bool complete)
{
    struct alert_spec *specs = alerts_of(w, n, LIFETIME_MS);
    for (size_t i = 0; i < n; i++) {
        specs[i].group = group;
        specs[i].active = true;
        specs[i].interval_ms = INTERVAL_MS;
    }
    submit_publication(w, (struct alert_publication){ .group = group, .complete = complete }, specs,
                       n);
}

/* Publishes an evaluation of GROUP in which instance 0 has been pending since active_ms. */
static void publish_pending(struct fixture *w, int64_t active_ms)
{
    struct alert_spec *spec = alert_of(w, "0", LIFETIME_MS);
    spec->group = GROUP;
    spec->interval_ms = INTERVAL_MS;
    spec->starts_at = wall_at(active_ms);
    spec->pending = spec->active = true;
    submit_publication(w, (struct alert_publication){ .group = GROUP, .complete = true }, spec, 1);
}

static void configure_only(struct fixture *w, uint64_t group)
{
    submit_publication(w, (struct alert_publication){ .configured = &group, .configured_count = 1 },
                       NULL, 0);
}

static enum alert_state state_of(struct fixture *w, const char *instance)
{
    return alert_slot_state(slot_of(w, instance), now(w).wall);
}

static void expiry_is_an_end_only_after_a_complete_fresh_evaluation(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    configure_only(&w, GROUP);
    publish(&w, GROUP, 2, true);
    run(&w, LIFETIME_MS, true);
    publish(&w, OTHER_GROUP, 0, true);
    publish(&w, GROUP, 1, false);
    is_fresh = false;
    publish(&w, GROUP, 1, true);
    is_fresh = true;
    assert_int_equal(state_of(&w, "1"), ALERT_UNCERTAIN);

    publish(&w, GROUP, 1, true);
    assert_int_equal(state_of(&w, "0"), ALERT_FIRING);
    assert_int_equal(state_of(&w, "1"), ALERT_RESOLVED);
    end(&w);
}

static void alert_of_pending_or_failing_rule_stays_uncertain(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    configure_only(&w, GROUP);
    publish(&w, GROUP, 1, true);
    engine_run++;
    for (int i = 0; i < 20; i++) {
        publish_pending(&w, /*active_ms=*/0);
        assert_int_equal(state_of(&w, "0"),
                         w.now_ms < INTERVAL_MS + LIFETIME_MS ? ALERT_FIRING : ALERT_UNCERTAIN);
    }
    for (int i = 0; i < 6; i++)
        publish(&w, GROUP, 0, true);
    assert_int_equal(state_of(&w, "0"), ALERT_RESOLVED);
    end(&w);
}

/* In each case the rule reports a later start, but only an absence shows that the alert has ended. */
static void one_evaluation_without_a_pending_alert_resolves_it(void **state)
{
    (void)state;
    enum { ABSENCE, RESTART, RELOAD, RESTORED_FOR_STATE, CAUSES };
    for (int cause = 0; cause < CAUSES; cause++) {
        struct fixture w;
        begin(&w);
        configure_only(&w, GROUP);
        publish(&w, GROUP, 1, true);
        while (w.now_ms < 2 * LIFETIME_MS)
            publish_pending(&w, /*active_ms=*/0);

        if (cause == RESTART)
            engine_run++;
        if (cause == RELOAD)
            configure_only(&w, GROUP);
        if (cause != RESTORED_FOR_STATE)
            publish(&w, GROUP, 0, true);

        const int64_t active_ms = w.now_ms;
        publish_pending(&w, active_ms);
        publish_pending(&w, active_ms);
        assert_int_equal(state_of(&w, "0"), cause == ABSENCE ? ALERT_RESOLVED : ALERT_UNCERTAIN);
        end(&w);
    }
}

static void alert_absent_after_restart_is_uncertain_for_a_lifetime(void **state)
{
    (void)state;
    for (int snapshot = 0; snapshot < 2; snapshot++) {
        struct fixture w;
        begin(&w);
        publish(&w, GROUP, 1, true);
        if (snapshot)
            alert_engine_stop(w.k, now(&w));
        run(&w, 10, true);
        rng_seed(&w.options.rng, 12345);
        restart(&w, 100);
        configure_only(&w, GROUP);

        assert_int_equal(state_of(&w, "0"), ALERT_FIRING);
        publish(&w, GROUP, 0, true);
        assert_int_equal(state_of(&w, "0"), ALERT_UNCERTAIN);
        run(&w, LIFETIME_MS - 2 * INTERVAL_MS - 1, true);
        assert_int_equal(state_of(&w, "0"), ALERT_UNCERTAIN);
        run(&w, 1, true);
        assert_int_equal(state_of(&w, "0"), ALERT_RESOLVED);
        end(&w);
    }
}

static void record_of_another_replica_is_resolved_once_it_expires(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    configure_only(&w, GROUP);
    struct alert_spec *theirs = alert_of(&w, "0", LIFETIME_MS);
    theirs->group = GROUP;
    theirs->source = PEER_SOURCE;
    merge_alert(&w, theirs);
    publish(&w, GROUP, 0, true);
    assert_int_equal(state_of(&w, "0"), ALERT_FIRING);

    run(&w, LIFETIME_MS, true);
    assert_int_equal(state_of(&w, "0"), ALERT_UNCERTAIN);
    publish(&w, GROUP, 0, true);
    assert_int_equal(state_of(&w, "0"), ALERT_RESOLVED);
    end(&w);
}

static void alerts_of_removed_group_resolve_when_they_expire(void **state)
{
    (void)state;
    for (int removed = 0; removed < 2; removed++) {
        struct fixture w;
        begin(&w);
        publish(&w, GROUP, 1, true);
        configure_only(&w, removed ? OTHER_GROUP : GROUP);
        run(&w, LIFETIME_MS / 2, true);
        assert_int_equal(state_of(&w, "0"), ALERT_FIRING);
        run(&w, LIFETIME_MS, true);
        assert_int_equal(state_of(&w, "0"), removed ? ALERT_RESOLVED : ALERT_UNCERTAIN);
        end(&w);
    }
}

static void expired_record_is_resolved_only_within_its_shard(void **state)
{
    (void)state;
    static const uint16_t shards[] = { 0, 1, 2, UINT16_MAX };
    for (size_t i = 0; i < ARRAY_LEN(shards); i++)
        for (size_t k = 0; k < ARRAY_LEN(shards); k++)
            for (int removed = 0; removed < 2; removed++) {
                struct fixture w;
                prepare(&w);
                w.options.shard = shards[i];
                start(&w);

                struct alert_spec *theirs = alert_of(&w, "0", LIFETIME_MS);
                theirs->group = rule_groups_id(UINT64_MAX, shards[k]);
                theirs->source = PEER_SOURCE;
                merge_alert(&w, theirs);

                const uint64_t own = rule_groups_id(removed ? OTHER_GROUP : UINT64_MAX, shards[i]);
                configure_only(&w, own);
                run(&w, 2 * LIFETIME_MS, true);
                publish(&w, own, 0, true);
                assert_int_equal(state_of(&w, "0"), i == k ? ALERT_RESOLVED : ALERT_UNCERTAIN);
                end(&w);
            }
}

static void tombstone_survives_restart_and_resolves_alert_of_peer(void **state)
{
    (void)state;
    struct fixture w, peer;
    prepare(&w);
    w.options.alerts_gc_ms = 1000;
    start(&w);
    const struct alert_spec *firing = alert_of(&w, "A", HOUR_MS);
    merge_alert(&w, firing);
    run(&w, 10, true);
    put_alert(&w, "A", 0);
    run(&w, 2000, true);
    alert_engine_stop(w.k, now(&w));
    run(&w, 10, true);
    restart(&w, 100);
    merge_alert(&w, firing);
    assert_int_equal(alerts_count(&w), 0);

    begin(&peer);
    merge_alert(&peer, firing);
    run(&peer, 3000, true);
    struct buf records = { 0 };
    assert_true(alert_engine_sync_store(w.k).encode(w.k, slot_of(&peer, "A")->fp, &records));
    assert_true(alert_engine_merge_alerts(peer.k, now(&peer), &(struct str){ records.p, records.n },
                                          &(struct err){ 0 }));
    assert_int_equal(state_of(&peer, "A"), ALERT_RESOLVED);
    buf_deinit(&records);
    end(&peer);
    end(&w);
}

static void rejected_alert_is_not_fetched_until_the_next_gc(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.alerts.per_alertname_limit = 1;
    w.options.alerts_gc_ms = 1000;
    start(&w);
    const struct alert_spec *specs = alerts_of(&w, 2, HOUR_MS);
    const struct alert_sync_store store = alert_engine_sync_store(w.k);
    merge_alert(&w, &specs[0]);
    merge_alert(&w, &specs[1]);
    assert_false(store.was_rejected(store.arg, labels_fingerprint(specs[0].labels)));
    assert_true(store.was_rejected(store.arg, labels_fingerprint(specs[1].labels)));

    run(&w, 1100, true);
    assert_false(store.was_rejected(store.arg, labels_fingerprint(specs[1].labels)));
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(expiry_is_an_end_only_after_a_complete_fresh_evaluation),
        cmocka_unit_test(alert_of_pending_or_failing_rule_stays_uncertain),
        cmocka_unit_test(one_evaluation_without_a_pending_alert_resolves_it),
        cmocka_unit_test(alert_absent_after_restart_is_uncertain_for_a_lifetime),
        cmocka_unit_test(record_of_another_replica_is_resolved_once_it_expires),
        cmocka_unit_test(alerts_of_removed_group_resolve_when_they_expire),
        cmocka_unit_test(expired_record_is_resolved_only_within_its_shard),
        cmocka_unit_test(tombstone_survives_restart_and_resolves_alert_of_peer),
        cmocka_unit_test(rejected_alert_is_not_fetched_until_the_next_gc),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
