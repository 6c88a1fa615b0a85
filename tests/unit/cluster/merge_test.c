/* What peers say, in slices, and by which clock. */
#include "unit/cluster/engine_fixture.h"

#include "gossip/gossip.h"

#define AHEAD                                                                                      \
    "WARN A peer's clock is ahead of this one, or this one is behind; run NTP on all replicas "    \
    "seconds="
#define AGREE "INFO The clocks of the replicas agree again minutes=10"

static size_t entries(struct world *w)
{
    return nflog_count(keeper_nflog(w->k));
}

/* One silence of exactly so many bytes. */
static struct str silence_of_size(struct world *w, size_t bytes)
{
    struct str s = peer_silences(w, 1, 0, 0, bytes - 100);
    s = peer_silences(w, 1, 0, 0, bytes - 100 - (s.n - bytes));
    assert_int_equal(s.n, bytes);
    return s;
}

static void news_count_at_once_are_written_and_passed_on_once(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct str silences = peer_silences(&w, 2, 0, 0, 1), log = peer_entries(&w, 0, 3, 0);
    for (int i = 0; i < 2; i++) {
        hear(&w, "sil", silences);
        assert_int_equal(count(&w), 2);
        assert_true(deadline(&w) > w.now_ms); /* the dispatcher has heard of them */
        run(&w, 10, true);
        hear(&w, "nfl", log);
        hear(&w, "nfl", STR_EMPTY);
        hear(&w, "unknown", log);
        run(&w, 10, true);
    }
    EXPECT(&w, "@0 relay sil; write(silence*2); @10 relay nfl; write(nflog*3)");
    assert_true(str_eq(buf_view(&w.said), log));
    restart(&w, 0);
    assert_int_equal(count(&w), 2);
    assert_int_equal(entries(&w), 3);
    end(&w);
}

static void only_what_fits_in_half_a_packet_is_passed_on(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    hear(&w, "sil", silence_of_size(&w, GOSSIP_RELAY_BYTES_MAX));
    run(&w, 10, true);
    hear(&w, "sil", silence_of_size(&w, GOSSIP_RELAY_BYTES_MAX + 1));
    EXPECT(&w, "@0 relay sil; write(silence); @10 write(silence)");
    end(&w);
}

static void a_state_of_more_than_64_kib_waits_for_a_step(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    hear(&w, "sil", silence_of_size(&w, 65536));
    assert_int_equal(count(&w), 1);
    hear(&w, "sil", silence_of_size(&w, 65537));
    assert_int_equal(count(&w), 1);
    assert_true(deadline(&w) < 0);
    step(&w);
    assert_int_equal(count(&w), 2);
    hear(&w, "sil", silence_of_size(&w, 65537)); /* is freed with the keeper */
    end(&w);
}

static void states_are_merged_one_after_the_other_a_slice_a_step(void **state)
{
    (void)state;
    static const size_t after_step[] = { 501, 1001, 1501, 2001, 2501, 2502 };
    struct world w;
    begin(&w);
    for (size_t from = 0; from <= 2502; from += 2502) {
        hear(&w, "nfl", peer_entries(&w, from, 501, 0));
        hear(&w, "nfl", peer_entries(&w, from + 501, 2001, 0));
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

static void peers_count_as_heard_when_what_they_said_is_merged(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    configure(&w, 2);
    feed(&w, (struct dispatch_event){ .kind = DISPATCH_PAUSED });
    hear(&w, "nfl", peer_entries(&w, 0, 1001, 0));
    keeper_heard(w.k, now(&w), w.hear);
    while (entries(&w) < 1001) {
        assert_true(dispatch_is_hearing(keeper_dispatch(w.k)));
        step(&w);
    }
    run(&w, 1, true);
    assert_false(dispatch_is_hearing(keeper_dispatch(w.k)));
    feed(&w, (struct dispatch_event){ .kind = DISPATCH_PAUSED });
    assert_true(dispatch_is_hearing(keeper_dispatch(w.k)));
    keeper_heard(w.k, now(&w), w.hear);
    assert_false(dispatch_is_hearing(keeper_dispatch(w.k)));
    end(&w);
}

static void claims_go_to_the_dispatcher_as_far_as_they_can_be_read(void **state)
{
    (void)state;
    struct world w;
    struct claim_batch batch = { 0 };
    begin(&w);
    configure(&w, 2);
    const struct counter *heard = &dispatch_notify_stats(keeper_dispatch(w.k))->claims_heard;
    for (uint64_t key = 1; key <= 3; key++)
        assert_true(claim_batch_add(
            &batch, &(struct claim_message){ .kind = CLAIM_FAIL, .key = key, .holder = STR("b") }));
    hear(&w, "other", buf_view(&batch.bytes));
    hear(&w, CLAIMS_MESH_KEY, buf_view(&batch.bytes));
    assert_int_equal(counter_get(heard), 3);
    EXPECT(&w, "");
    hear(&w, CLAIMS_MESH_KEY, str_sub(buf_view(&batch.bytes), 0, 30));
    assert_int_equal(counter_get(heard), 5);
    EXPECT(&w, "@0 DEBUG claims that cannot be read bytes=30");
    claim_batch_deinit(&batch);
    end(&w);
}

/* ---- Clocks ---- */

static double ahead_seconds(struct world *w)
{
    keeper_collect(w->k, now(w));
    return gauge_get(&keeper_stats(w->k)->clock_ahead_seconds);
}

static bool is_active(struct world *w, struct str id)
{
    return silence_state_at(silence_store_get(keeper_silences(w->k), id), now(w).wall) ==
           SILENCE_ACTIVE;
}

static void every_kind_of_record_tells_of_a_clock_that_is_five_seconds_ahead(void **state)
{
    (void)state;
    for (int kind = 0; kind < 3; kind++) {
        struct world w;
        begin(&w);
        for (int64_t ahead_ms = KEEPER_SKEW_MS - 1; ahead_ms <= KEEPER_SKEW_MS; ahead_ms++) {
            struct alert_spec *spec = alert_of(&w, "A", HOUR_MS);
            spec->updated_at = wall_at(ahead_ms);
            if (kind == 0)
                merge_alert(&w, spec);
            else
                hear(&w, kind == 1 ? "sil" : "nfl",
                     kind == 1 ? peer_silences(&w, 1, ahead_ms, 60000, 1)
                               : peer_entries(&w, 0, 1, ahead_ms));
            assert_true(ahead_seconds(&w) == (ahead_ms == KEEPER_SKEW_MS ? 5 : 0));
            assert_int_equal(str_contains(buf_view(&w.trace), STR(AHEAD "5")),
                             ahead_ms == KEEPER_SKEW_MS);
        }
        end(&w);
    }
}

static void a_clock_that_is_ahead_is_told_once_and_forgotten_ten_minutes_after_it_was_last_seen(
    void **state)
{
    (void)state;
    struct world w;
    prepare(&w);
    w.options.clustered = false;
    start(&w);
    hear(&w, "nfl", peer_entries(&w, 0, 1, 7500));
    run(&w, 2000, true);
    hear(&w, "nfl", peer_entries(&w, 1, 1, 9000));
    run(&w, 2000, true);
    hear(&w, "nfl", peer_entries(&w, 2, 1, 6000));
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

static void a_silence_that_has_begun_by_a_peers_clock_has_begun_here(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct str soon = make_silence(&w, 90000), later = make_silence(&w, 91500);
    hear(&w, "nfl", peer_entries(&w, 0, 1, 90000));
    assert_true(is_active(&w, soon));
    run(&w, 1999, true); /* it looks each second */
    assert_false(is_active(&w, later));
    run(&w, 1, true);
    assert_true(is_active(&w, later));
    assert_true(is_active(&w, make_silence(&w, 80000)));
    hear(&w, "sil", peer_silences(&w, 1, 0, 80000, 1));
    keeper_collect(w.k, now(&w));
    assert_true(gauge_get(&silence_store_stats(keeper_silences(w.k))->active) == 4);
    end(&w);
}

static void a_clock_that_is_more_than_ten_minutes_ahead_is_not_heeded(void **state)
{
    (void)state;
    for (int64_t ahead_ms = 600000; ahead_ms <= 600001; ahead_ms++) {
        struct world w;
        begin(&w);
        hear(&w, "nfl", peer_entries(&w, 0, 1, 5000));
        struct str id = make_silence(&w, 60000);
        hear(&w, "nfl", peer_entries(&w, 1, 1, ahead_ms));
        assert_int_equal(is_active(&w, id), ahead_ms == 600000);
        run(&w, 5000, true);
        assert_int_equal(deadline(&w), ahead_ms == 600000 ? 6000 : INHIBIT_GC_INTERVAL_MS);
        end(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(news_count_at_once_are_written_and_passed_on_once),
        cmocka_unit_test(only_what_fits_in_half_a_packet_is_passed_on),
        cmocka_unit_test(a_state_of_more_than_64_kib_waits_for_a_step),
        cmocka_unit_test(states_are_merged_one_after_the_other_a_slice_a_step),
        cmocka_unit_test(peers_count_as_heard_when_what_they_said_is_merged),
        cmocka_unit_test(claims_go_to_the_dispatcher_as_far_as_they_can_be_read),
        cmocka_unit_test(every_kind_of_record_tells_of_a_clock_that_is_five_seconds_ahead),
        cmocka_unit_test(
            a_clock_that_is_ahead_is_told_once_and_forgotten_ten_minutes_after_it_was_last_seen),
        cmocka_unit_test(a_silence_that_has_begun_by_a_peers_clock_has_begun_here),
        cmocka_unit_test(a_clock_that_is_more_than_ten_minutes_ahead_is_not_heeded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
