/* Tests the merging of peer state in slices and the handling of clock skew. */
#include "unit/cluster/engine_fixture.h"

#include "gossip/gossip.h"

#define AHEAD                                                                                      \
    "WARN A peer's clock is ahead of this one, or this one is behind; run NTP on all replicas "    \
    "seconds="
#define AGREE "INFO The clocks of the replicas agree again minutes=10"

static size_t entries(struct fixture *w)
{
    return nflog_count(alert_engine_nflog(w->k));
}

/* One silence of exactly so many bytes. */
static struct str silence_of_size(struct fixture *w, size_t bytes)
{
    struct str s = peer_silences(w, 1, 0, 0, bytes - 100);
    s = peer_silences(w, 1, 0, 0, bytes - 100 - (s.n - bytes));
    assert_int_equal(s.n, bytes);
    return s;
}

static void peer_updates_are_applied_journaled_and_relayed_once(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct str silences = peer_silences(&w, 2, 0, 0, 1), log = peer_entries(&w, 0, 3, 0);
    for (int i = 0; i < 2; i++) {
        receive_from_peer(&w, "sil", silences);
        assert_int_equal(count(&w), 2);
        assert_true(deadline(&w) > w.now_ms); /* The dispatcher has already processed them. */
        run(&w, 10, true);
        receive_from_peer(&w, "nfl", log);
        receive_from_peer(&w, "nfl", STR_EMPTY);
        receive_from_peer(&w, "unknown", log);
        run(&w, 10, true);
    }
    EXPECT(&w, "@0 relay sil; write(silence*2); @10 relay nfl; write(nflog*3)");
    assert_true(str_eq(buf_view(&w.last_broadcast), log));
    restart(&w, 0);
    assert_int_equal(count(&w), 2);
    assert_int_equal(entries(&w), 3);
    end(&w);
}

static void only_messages_up_to_half_a_packet_are_relayed(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    receive_from_peer(&w, "sil", silence_of_size(&w, GOSSIP_RELAY_BYTES_MAX));
    run(&w, 10, true);
    receive_from_peer(&w, "sil", silence_of_size(&w, GOSSIP_RELAY_BYTES_MAX + 1));
    EXPECT(&w, "@0 relay sil; write(silence); @10 write(silence)");
    end(&w);
}

static void state_over_64_kib_is_queued(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    receive_from_peer(&w, "sil", silence_of_size(&w, 65536));
    assert_int_equal(count(&w), 1);
    receive_from_peer(&w, "sil", silence_of_size(&w, 65537));
    assert_int_equal(count(&w), 1);
    assert_true(deadline(&w) < 0);
    step(&w);
    assert_int_equal(count(&w), 2);
    receive_from_peer(&w, "sil",
                      silence_of_size(&w, 65537)); /* The queued state is freed with the engine. */
    end(&w);
}

static void queued_states_are_merged_in_order_one_slice_per_step(void **state)
{
    (void)state;
    static const size_t after_step[] = { 501, 1001, 1501, 2001, 2501, 2502 };
    struct fixture w;
    begin(&w);
    for (size_t from = 0; from <= 2502; from += 2502) {
        receive_from_peer(&w, "nfl", peer_entries(&w, from, 501, 0));
        receive_from_peer(&w, "nfl", peer_entries(&w, from + 501, 2001, 0));
        assert_int_equal(entries(&w), from + 500);
        for (size_t i = 0; i < ARRAY_LEN(after_step); i++) {
            assert_true(deadline(&w) < 0);
            step(&w);
            assert_int_equal(entries(&w), from + after_step[i]);
        }
        assert_true(deadline(&w) > 0);
    }
    end(&w);
}

static void state_pull_completes_after_queued_merges(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    configure(&w, 2);
    feed(&w, (struct dispatch_event){ .kind = DISPATCH_PAUSED });
    receive_from_peer(&w, "nfl", peer_entries(&w, 0, 1001, 0));
    alert_engine_pull_done(w.k, now(&w), w.pull_id);
    while (entries(&w) < 1001) {
        assert_true(dispatch_is_syncing(alert_engine_dispatch(w.k)));
        step(&w);
    }
    run(&w, 1, true);
    assert_false(dispatch_is_syncing(alert_engine_dispatch(w.k)));
    feed(&w, (struct dispatch_event){ .kind = DISPATCH_PAUSED });
    assert_true(dispatch_is_syncing(alert_engine_dispatch(w.k)));
    alert_engine_pull_done(w.k, now(&w), w.pull_id);
    assert_false(dispatch_is_syncing(alert_engine_dispatch(w.k)));
    end(&w);
}

static void lease_messages_are_dispatched_until_decode_error(void **state)
{
    (void)state;
    struct fixture w;
    struct lease_batch batch = { 0 };
    begin(&w);
    configure(&w, 2);
    const struct counter *heard =
        &dispatch_notify_stats(alert_engine_dispatch(w.k))->lease_messages_received;
    for (uint64_t key = 1; key <= 3; key++)
        assert_true(lease_batch_add(
            &batch,
            &(struct lease_message){ .kind = LEASE_RELEASE, .key = key, .holder = STR("b") }));
    receive_from_peer(&w, "other", buf_view(&batch.bytes));
    receive_from_peer(&w, LEASE_GOSSIP_KEY, buf_view(&batch.bytes));
    assert_int_equal(counter_get(heard), 3);
    EXPECT(&w, "");
    receive_from_peer(&w, LEASE_GOSSIP_KEY, str_sub(buf_view(&batch.bytes), 0, 30));
    assert_int_equal(counter_get(heard), 5);
    EXPECT(&w, "@0 DEBUG Failed to decode lease messages bytes=30");
    lease_batch_deinit(&batch);
    end(&w);
}

/* ---- Clocks ---- */

static double ahead_seconds(struct fixture *w)
{
    alert_engine_update_gauges(w->k, now(w));
    return gauge_get(&alert_engine_stats(w->k)->clock_ahead_seconds);
}

static bool is_active(struct fixture *w, struct str id)
{
    return silence_state_at(silence_store_get(alert_engine_silences(w->k), id), now(w).wall) ==
           SILENCE_ACTIVE;
}

static void each_record_kind_reveals_clock_skew(void **state)
{
    (void)state;
    for (int kind = 0; kind < 3; kind++) {
        struct fixture w;
        begin(&w);
        for (int64_t ahead_ms = ENGINE_SKEW_MS - 1; ahead_ms <= ENGINE_SKEW_MS; ahead_ms++) {
            struct alert_spec *spec = alert_of(&w, "A", HOUR_MS);
            spec->updated_at = wall_at(ahead_ms);
            if (kind == 0)
                merge_alert(&w, spec);
            else
                receive_from_peer(&w, kind == 1 ? "sil" : "nfl",
                                  kind == 1 ? peer_silences(&w, 1, ahead_ms, 60000, 1)
                                            : peer_entries(&w, 0, 1, ahead_ms));
            assert_true(ahead_seconds(&w) == (ahead_ms == ENGINE_SKEW_MS ? 5 : 0));
            assert_int_equal(str_contains(buf_view(&w.trace), STR(AHEAD "5")),
                             ahead_ms == ENGINE_SKEW_MS);
        }
        end(&w);
    }
}

static void clock_skew_is_logged_once_and_expires_after_10_minutes(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.clustered = false;
    start(&w);
    receive_from_peer(&w, "nfl", peer_entries(&w, 0, 1, 7500));
    run(&w, 2000, true);
    receive_from_peer(&w, "nfl", peer_entries(&w, 1, 1, 9000));
    run(&w, 2000, true);
    receive_from_peer(&w, "nfl", peer_entries(&w, 2, 1, 6000));
    assert_true(ahead_seconds(&w) == 9);
    run(&w, 700000, true);
    EXPECT(
        &w,
        "@0 " AHEAD
        "7.5; write(nflog); @1000 sync; @2000 write(nflog); @3000 sync; @4000 write(nflog); @5000 "
        "sync; @604000 " AGREE);
    assert_true(ahead_seconds(&w) == 0);
    assert_int_equal(deadline(&w), INHIBIT_GC_INTERVAL_MS);
    end(&w);
}

static void silence_started_by_peer_clock_is_active_locally(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct str soon = make_silence(&w, 90000), later = make_silence(&w, 91500);
    receive_from_peer(&w, "nfl", peer_entries(&w, 0, 1, 90000));
    assert_true(is_active(&w, soon));
    run(&w, 1999, true); /* The check runs every second. */
    assert_false(is_active(&w, later));
    run(&w, 1, true);
    assert_true(is_active(&w, later));
    assert_true(is_active(&w, make_silence(&w, 80000)));
    receive_from_peer(&w, "sil", peer_silences(&w, 1, 0, 80000, 1));
    alert_engine_update_gauges(w.k, now(&w));
    assert_true(gauge_get(&silence_store_stats(alert_engine_silences(w.k))->active) == 4);
    end(&w);
}

static void clock_over_ten_minutes_ahead_is_ignored(void **state)
{
    (void)state;
    for (int64_t ahead_ms = 600000; ahead_ms <= 600001; ahead_ms++) {
        struct fixture w;
        begin(&w);
        receive_from_peer(&w, "nfl", peer_entries(&w, 0, 1, 5000));
        struct str id = make_silence(&w, 60000);
        receive_from_peer(&w, "nfl", peer_entries(&w, 1, 1, ahead_ms));
        assert_int_equal(is_active(&w, id), ahead_ms == 600000);
        run(&w, 5000, true);
        assert_int_equal(deadline(&w), ahead_ms == 600000 ? 6000 : INHIBIT_GC_INTERVAL_MS);
        end(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(peer_updates_are_applied_journaled_and_relayed_once),
        cmocka_unit_test(only_messages_up_to_half_a_packet_are_relayed),
        cmocka_unit_test(state_over_64_kib_is_queued),
        cmocka_unit_test(queued_states_are_merged_in_order_one_slice_per_step),
        cmocka_unit_test(state_pull_completes_after_queued_merges),
        cmocka_unit_test(lease_messages_are_dispatched_until_decode_error),
        cmocka_unit_test(each_record_kind_reveals_clock_skew),
        cmocka_unit_test(clock_skew_is_logged_once_and_expires_after_10_minutes),
        cmocka_unit_test(silence_started_by_peer_clock_is_active_locally),
        cmocka_unit_test(clock_over_ten_minutes_ahead_is_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
