/* Tests the alert store: merging, garbage collection, limits, restarts and suspensions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/store.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/rng.h"
#include "lib/alert_records.h"
#include "lib/alloc_count.h"
#include "lib/assert_values.h"

#include <stdio.h>

static struct wire_time at_s(int64_t seconds)
{
    return (struct wire_time){ 1000000 + seconds, 0 };
}

static struct wire_time at_ms(int64_t ms)
{
    return wire_time_add_ms(at_s(0), ms);
}

static struct alert_store *store;
static struct alert_slot *slot; /* The slot that the last update has returned. */

static int setup(void **state)
{
    (void)state;
    store = alert_store_new(&(struct alert_store_options){ 0 });
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    alert_store_free(store);
    return 0;
}

static void reset_fixture(void)
{
    teardown(NULL);
    setup(NULL);
}

static void use_options(struct alert_store_options options)
{
    alert_store_free(store);
    store = alert_store_new(&options);
}

/* Each time may be given in seconds or in milliseconds. The default is 0. */
struct test_alert {
    const char *name, *instance; /* The defaults are "A" and none. */
    int64_t starts_s, received_s, ends_s;
    int64_t received_ms, ends_ms;
    uint64_t source;
};

/* The labels of the result are valid until the end of the enclosing block. */
#define ALERT(...) spec_of((struct test_alert){ __VA_ARGS__ }, (struct label[2]){ 0 })

static struct alert_spec spec_of(struct test_alert alert, struct label labels[2])
{
    static const struct label annotations[] = { { STR_INIT("runbook"), STR_INIT("wiki") },
                                                { STR_INIT("summary"), STR_INIT("down") } };
    labels[0] = (struct label){ STR("alertname"), str_c(alert.name ? alert.name : "A") };
    if (alert.instance)
        labels[1] = (struct label){ STR("instance"), str_c(alert.instance) };
    return (struct alert_spec){
        .labels = { labels, alert.instance ? 2 : 1 },
        .annotations = { annotations, 2 },
        .generator_url = STR("http://prom/g"),
        .starts_at = at_s(alert.starts_s),
        .updated_at = at_ms(alert.received_s * 1000 + alert.received_ms),
        .ends_at = at_ms(alert.ends_s * 1000 + alert.ends_ms),
        .source = alert.source,
    };
}

/* Delivers an alert directly from its sender. */
static enum alert_change post(struct alert_spec alert)
{
    return alert_store_put(store, alert.updated_at, &alert, &slot);
}

static enum alert_change merge_from_peer(struct wire_time now, struct alert_spec alert)
{
    return merge_spec(store, now, &alert, &slot);
}

/* Updates the gauge of used memory, and returns its value. */
static size_t recount_used_bytes(void)
{
    alert_store_reserve(store, (struct alert_reserve){ 0 });
    return (size_t)gauge_get(&alert_store_stats(store)->used_bytes);
}

static void collect_garbage(struct wire_time now)
{
    uint32_t cursor = 0;
    const bool slots_remain = alert_store_gc(store, ALERT_GC_REGULAR, now, &cursor,
                                             /*slots_max=*/SIZE_MAX);
    assert_false(slots_remain);
}

static void unchanged_resend_moves_times_and_allocates_nothing(void **state)
{
    (void)state;
    assert_int_equal(post(ALERT(.received_s = 0, .ends_s = 240)), ALERT_NEW);

    const struct alert *value = slot->value;
    post(ALERT(.received_s = 30, .ends_s = 270));
    uint64_t version = alert_store_version(store);
    uint64_t allocations = alloc_count();

    assert_int_equal(post(ALERT(.received_s = 60, .ends_s = 300)), ALERT_RESENT);
    assert_int_equal(alloc_count() - allocations, 0);
    assert_ptr_equal(slot->value, value);
    assert_time_equal(slot->ends_at, at_s(300));
    assert_time_equal(slot->updated_at, at_s(60));
    assert_true(alert_store_version(store) > version);
}

static void changed_annotation_replaces_the_value(void **state)
{
    (void)state;
    post(ALERT(.received_s = 0, .ends_s = 240));
    struct alert_spec changed = ALERT(.received_s = 60, .ends_s = 300);
    changed.annotations = (struct labels){ &(struct label){ STR("summary"), STR("new") }, 1 };

    assert_int_equal(post(changed), ALERT_EDITED);

    struct label annotation;
    struct alert_walk walk = alert_walk_annotations(slot->value);
    assert_true(alert_walk_next(&walk, &annotation));
    assert_str(annotation.name, "summary");
    assert_str(annotation.value, "new");
}

static void resolution_and_return_are_changes(void **state)
{
    (void)state;
    post(ALERT(.received_s = 0, .ends_s = 240));

    assert_int_equal(post(ALERT(.received_s = 50, .ends_s = 50)), ALERT_CHANGED);
    assert_int_equal(alert_slot_state(slot, at_s(50)), ALERT_RESOLVED);
    assert_int_equal(post(ALERT(.starts_s = 60, .received_s = 60, .ends_s = 300)),
                     ALERT_FIRES_AGAIN);
    assert_int_equal(alert_slot_state(slot, at_s(60)), ALERT_FIRING);
}

/* The newer alert is received at 100 s. */
static void overlapping_alerts_keep_the_earlier_start_and_merge_ends(void **state)
{
    (void)state;
    static const struct {
        int64_t old_end_s, new_end_s, merged_end_s;
        bool old_end_is_timeout;
    } cases[] = {
        /* Both fire. The later end wins, unless it came from resolve_timeout. */
        { .old_end_s = 300, .new_end_s = 200, .merged_end_s = 300 },
        { .old_end_s = 300, .new_end_s = 200, .merged_end_s = 200, .old_end_is_timeout = true },
        /* The newer alert is a resolution. */
        { .old_end_s = 300, .new_end_s = 90, .merged_end_s = 90 },
        /* Both have ended, and the later end wins. */
        { .old_end_s = 95, .new_end_s = 90, .merged_end_s = 95 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct alert_spec old =
            ALERT(.starts_s = 0, .received_s = 10, .ends_s = cases[i].old_end_s);
        old.timeout = cases[i].old_end_is_timeout;
        post(old);

        post(ALERT(.starts_s = 20, .received_s = 100, .ends_s = cases[i].new_end_s));

        assert_time_equal(slot->ends_at, at_s(cases[i].merged_end_s));
        assert_time_equal(slot->value->starts_at, at_s(0));
    }
}

static void ranges_that_do_not_overlap_replace(void **state)
{
    (void)state;
    post(ALERT(.received_s = 0, .ends_s = 10));
    post(ALERT(.starts_s = 20, .received_s = 20, .ends_s = 300));

    assert_int_equal(slot->value->starts_at.s, at_s(20).s);
}

/* A resolution that is posted here at 60 s must override a peer's firing that is dated 63 s. The
 * store dates it after that firing. */
static void direct_update_wins_despite_clock_skew(void **state)
{
    (void)state;
    struct alert_spec ahead = ALERT(.received_s = 63, .ends_s = 400);
    merge_from_peer(at_s(59), ahead); /* a peer whose clock is 4 s ahead */

    post(ALERT(.received_s = 60, .ends_s = 60));

    assert_int_equal(alert_slot_state(slot, at_s(60)), ALERT_RESOLVED);
    assert_true(wire_time_cmp(slot->updated_at, at_s(63)) > 0);
}

/* Among reports from peers, the one received last wins, even over one with a later end. If they
 * were received at the same time, the later end wins. */
static void peers_copies_win_by_updated_at_then_by_end(void **state)
{
    (void)state;
    struct alert_spec first = ALERT(.received_s = 100, .ends_s = 300);
    struct alert_spec older = ALERT(.received_s = 99, .ends_s = 900);

    assert_int_equal(merge_from_peer(at_s(100), first), ALERT_NEW);
    assert_int_equal(merge_from_peer(at_s(100), first), ALERT_IGNORED);

    merge_from_peer(at_s(100), older);
    assert_int_equal(slot->ends_at.s, at_s(300).s);

    struct alert_spec longer = ALERT(.received_s = 100, .ends_s = 301);
    assert_int_equal(merge_from_peer(at_s(100), longer), ALERT_RESENT);

    /* A record without content renews a known alert, but cannot create one. */
    const struct alert_spec later = ALERT(.received_s = 101, .ends_s = 350);
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct alert_update update = *update_of_spec(&arena, &later);
    update.content = NULL;

    assert_int_equal(alert_store_merge(store, at_s(100), &update, ALERT_FROM_PEER, &slot),
                     ALERT_RESENT);
    assert_int_equal(slot->ends_at.s, at_s(350).s);

    update.fp = 12345;
    assert_int_equal(alert_store_merge(store, at_s(100), &update, ALERT_FROM_PEER, &slot),
                     ALERT_UNKNOWN);
    assert_null(slot);
    arena_deinit(&arena);
}

/* A group holds a reference until it has sent the resolution. */
/* Posts a report of one firing, and returns the state of its alert. */
static enum alert_state post_firing(int64_t received_s, int64_t ends_s, bool is_from_prometheus)
{
    struct label labels[2];
    struct alert_spec spec =
        spec_of((struct test_alert){ .received_s = received_s, .ends_s = ends_s }, labels);
    spec.source = alert_source_of_sender(STR("http://p/graph?g0.expr=up"), STR("::1"), at_s(0));
    spec.is_from_prometheus = is_from_prometheus;
    post(spec);
    return alert_slot_state(slot, spec.updated_at);
}

/* The clock of the sender is ten minutes behind. */
static void renewals_of_a_slow_prometheus_fire(void **state)
{
    (void)state;
    assert_int_equal(post_firing(600, 240, true), ALERT_RESOLVED);
    for (int64_t sent_s = 60; sent_s <= 600; sent_s += 60)
        assert_int_equal(post_firing(600 + sent_s, 240 + sent_s, true), ALERT_FIRING);
    assert_int_equal(alert_slot_state(slot, at_s(1439)), ALERT_FIRING);
    assert_int_equal(alert_slot_state(slot, at_s(1440)), ALERT_RESOLVED);

    for (int64_t received_s = 1260; received_s <= 1500; received_s += 60)
        assert_int_equal(post_firing(received_s, 660, true), ALERT_RESOLVED);
}

static void backlog_and_other_senders_do_not_fire_ended_reports(void **state)
{
    (void)state;
    for (int64_t ends_s = 240; ends_s <= 480; ends_s += 60)
        assert_int_equal(post_firing(600, ends_s, true), ALERT_RESOLVED);
    for (int64_t now_s = 660; now_s <= 900; now_s += 60)
        assert_int_equal(post_firing(now_s, now_s - 1, false), ALERT_RESOLVED);
}

static void referenced_alert_is_not_collected(void **state)
{
    (void)state;
    post(ALERT(.received_s = 0, .ends_s = 10));
    alert_slot_retain(slot);

    collect_garbage(at_s(9000));

    assert_ptr_equal(alert_store_next(store, &(uint32_t){ 0 }), slot);

    alert_slot_release(slot);
    collect_garbage(at_s(9000));

    assert_int_equal(alert_store_count(store), 0);
}

/* The alert is resolved at 10 s and then collected. The store remembers the resolution, so it
 * ignores a peer's old firing report but accepts a new firing. */
static void old_record_does_not_revive_collected_alert(void **state)
{
    (void)state;
    const struct alert_spec recorded = ALERT(.received_s = 0, .ends_s = 3000);
    const struct alert_spec again = ALERT(.starts_s = 40, .received_s = 40, .ends_s = 3000);

    assert_int_equal(merge_from_peer(at_s(0), recorded), ALERT_NEW);

    post(ALERT(.received_s = 10, .ends_s = 10));

    for (int64_t now = 20; now <= 30; now += 10) {
        collect_garbage(at_s(now));

        assert_int_equal(merge_from_peer(at_s(now), recorded), ALERT_IGNORED);
        assert_int_equal(alert_store_count(store), 0);
    }

    assert_int_equal(merge_from_peer(at_s(40), again), ALERT_NEW);
}

/* A collected alert that was resolved early leaves a tombstone, which stops a peer's old copy from
 * reviving it. The 2000 tombstones fill their share to within 512 bytes, and at least 400 fit. */
static void tombstones_take_an_eighth_of_the_budget(void **state)
{
    (void)state;
    enum { BUDGET_BYTES = 1 << 20 };
    use_options((struct alert_store_options){ .bytes_max = BUDGET_BYTES });
    char name[16];

    for (int i = 0; i < 2000; i++) {
        snprintf(name, sizeof name, "%d", i);
        post(ALERT(.name = name, .received_s = 0, .ends_s = 3000));
        post(ALERT(.name = name, .received_s = 10, .ends_s = 10));
        alert_store_gc(store, ALERT_GC_EARLY, at_s(20), /*cursor=*/&(uint32_t){ 0 },
                       /*slots_max=*/SIZE_MAX);
    }

    assert_in_range(recount_used_bytes(), BUDGET_BYTES / 8 - 512, BUDGET_BYTES / 8);
    assert_in_range(counter_get(&alert_store_stats(store)->tombstones_dropped), 1, 1600);

    collect_garbage(at_s(4000));

    assert_int_equal(recount_used_bytes(), 0);
}

static size_t callback_calls;
static void count_callback(void *arg, struct alert_slot *freed)
{
    (void)arg;
    freed->cache[ALERT_CACHE_DISPATCH] = NULL;
    callback_calls++;
}

/* Other modules can attach a cache entry to an alert. Only B has one, so only B causes a
 * callback. */
static void cache_owner_is_called_when_slot_is_freed(void **state)
{
    (void)state;
    callback_calls = 0;
    alert_store_on_end(store, ALERT_CACHE_DISPATCH, count_callback, NULL);
    post(ALERT(.received_s = 0, .ends_s = 10));
    post(ALERT(.name = "B", .received_s = 0, .ends_s = 10));
    slot->cache[ALERT_CACHE_DISPATCH] = slot;

    collect_garbage(at_s(10));

    assert_int_equal(callback_calls, 1);
}

static void limit_rejects_unless_earliest_alert_has_resolved(void **state)
{
    (void)state;
    use_options((struct alert_store_options){ .per_alertname_limit = 2 });
    assert_int_equal(post(ALERT(.instance = "brief", .received_s = 0, .ends_s = 10)), ALERT_NEW);
    assert_int_equal(post(ALERT(.instance = "second", .received_s = 1, .ends_s = 300)), ALERT_NEW);
    assert_int_equal(post(ALERT(.instance = "third", .received_s = 2, .ends_s = 300)),
                     ALERT_REJECTED);
    assert_int_equal(post(ALERT(.instance = "fourth", .received_s = 3, .ends_s = 300)),
                     ALERT_REJECTED);
    assert_int_equal(counter_get(&alert_store_stats(store)->limited), 2);

    /* The brief alert no longer counts, but stays visible until it is collected. */
    assert_int_equal(post(ALERT(.instance = "late", .received_s = 20, .ends_s = 300)), ALERT_NEW);
    assert_int_equal(alert_store_count(store), 3);

    /* Another name has its own limit. */
    assert_int_equal(post(ALERT(.name = "B", .received_s = 20, .ends_s = 300)), ALERT_NEW);

    /* The replaced alert cannot fire again, but one that still counts can. */
    assert_int_equal(
        post(ALERT(.instance = "brief", .starts_s = 30, .received_s = 30, .ends_s = 600)),
        ALERT_REJECTED);
    assert_int_equal(post(ALERT(.instance = "late", .received_s = 40, .ends_s = 40)),
                     ALERT_CHANGED);
    assert_int_equal(post(ALERT(.instance = "late", .received_s = 50, .ends_s = 600)),
                     ALERT_FIRES_AGAIN);
}

/* The process is down from 100 s to 700 s. An alert that expired then may only have missed its
 * re-sends. It is stale: it neither fires nor is resolved. */
static void alerts_expired_during_downtime_are_stale(void **state)
{
    (void)state;
    static const struct {
        int64_t ends_s;
        enum alert_state state;
    } cases[] = {
        { .ends_s = 90, .state = ALERT_RESOLVED }, /* The sender resolved it. */
        { .ends_s = 97, .state = ALERT_RESOLVED }, /* It expired while the process ran. */
        { .ends_s = 300, .state = ALERT_STALE },
        { .ends_s = 1400, .state = ALERT_FIRING },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        post(ALERT(.received_s = 95, .ends_s = cases[i].ends_s));

        alert_store_restored(store, /*alive=*/at_s(100), /*now=*/at_s(700));

        assert_int_equal(alert_slot_state(slot, at_s(700)), cases[i].state);
    }
}

/* The alert expires during a downtime from 100 s to 700 s, so it is stale and not resolved.
 * ALERT_FIRES_AGAIN, instead of ALERT_NEW, shows that the collection has kept it. */
static void stale_alert_is_not_collected_and_can_fire_again(void **state)
{
    (void)state;
    post(ALERT(.received_s = 95, .ends_s = 300));
    alert_store_restored(store, /*alive=*/at_s(100), /*now=*/at_s(700));

    collect_garbage(at_s(700));

    assert_int_equal(post(ALERT(.received_s = 710, .ends_s = 1000)), ALERT_FIRES_AGAIN);
    assert_int_equal(alert_slot_state(slot, at_s(710)), ALERT_FIRING);
}

/* The grace is the time that a sender gets to re-send an alert that expired while the process was
 * down. The lifetime runs from the receipt to endsAt. */
static void downtime_grace_is_one_lifetime_up_to_five_minutes(void **state)
{
    (void)state;
    static const struct {
        int64_t lifetime_s, grace_s;
    } cases[] = {
        { .lifetime_s = 200, .grace_s = 200 },
        { .lifetime_s = 500, .grace_s = 300 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        post(ALERT(.received_s = 95, .ends_s = 95 + cases[i].lifetime_s));

        alert_store_restored(store, /*alive=*/at_s(100), /*now=*/at_s(700));

        assert_int_equal(alert_slot_state(slot, at_s(700 + cases[i].grace_s - 1)), ALERT_STALE);
        assert_int_equal(alert_slot_state(slot, at_s(700 + cases[i].grace_s)), ALERT_RESOLVED);
    }
}

/* The previous process last ran at 1000 ms, and the next one starts at back_ms. An alert that fired
 * then is stale when it expires. */
static void downtime_marks_expired_and_expiring_alerts_stale(void **state)
{
    (void)state;
    static const struct {
        int64_t received_ms, ends_ms, back_ms;
        enum alert_state after_end;
    } cases[] = {
        /* It ends before or during the downtime. */
        { .ends_ms = 1000, .back_ms = 2000, .after_end = ALERT_RESOLVED },
        { .ends_ms = 1001, .back_ms = 2000, .after_end = ALERT_STALE },
        { .ends_ms = 2000, .back_ms = 2000, .after_end = ALERT_STALE },
        /* A resolution is certain, but an expiry is not. */
        { .received_ms = 1500, .ends_ms = 1500, .back_ms = 2000, .after_end = ALERT_RESOLVED },
        { .received_ms = 1499, .ends_ms = 1500, .back_ms = 2000, .after_end = ALERT_STALE },
        /* It expires after the restart. */
        { .ends_ms = 61001, .back_ms = 2000, .after_end = ALERT_STALE },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        post(ALERT(.received_ms = cases[i].received_ms, .ends_ms = cases[i].ends_ms));
        const uint64_t version = alert_store_version(store);

        alert_store_restored(store, /*alive=*/at_ms(1000), /*now=*/at_ms(cases[i].back_ms));

        const struct wire_time ended = at_ms(max_i64(cases[i].ends_ms, cases[i].back_ms));
        assert_int_equal(alert_slot_state(slot, ended), cases[i].after_end);
        if (cases[i].after_end == ALERT_STALE)
            assert_true(alert_store_version(store) > version);
    }
}

static bool is_found_by_label(const struct alert_slot *alert, struct str name)
{
    const uint32_t *indexes;
    const size_t count =
        alert_store_candidates(store, name, alert_label_value(alert->value, name), &indexes);
    assert_true(count < 4 * alert_store_slots(store)); /* Stale entries do not pile up. */
    for (size_t i = 0; i < count; i++)
        if (indexes[i] == alert->index)
            return true;
    return false;
}

/* Fires and resolves alerts at random. The label index must then find each firing alert by both of
 * its labels. */
static void label_index_names_every_alert_through_churn(void **state)
{
    (void)state;
    enum { ALERTS = 300, END_S = 6000 };
    static const char *const names[] = { "A", "B", "C" };
    struct alert_slot *firing[ALERTS] = { 0 };
    struct rng rng;
    rng_seed(&rng, 4);
    for (int now_s = 0; now_s < END_S; now_s++) {
        const int number = (int)rng_below(&rng, ALERTS);
        const bool fires = rng_below(&rng, 2);
        char instance[16];
        (void)snprintf(instance, sizeof instance, "i%d", number);
        post(ALERT(.name = names[number % 3], .instance = instance, .starts_s = now_s - 1,
                   .received_s = now_s, .ends_s = fires ? now_s + 10000 : now_s));
        firing[number] = fires ? slot : NULL;

        if (now_s % 50 == 0) {
            uint32_t cursor = 0;
            while (alert_store_gc(store, ALERT_GC_REGULAR, at_s(now_s), &cursor, /*slots_max=*/64))
                continue;
        }
    }
    collect_garbage(at_s(END_S));

    size_t firing_count = 0;
    for (size_t i = 0; i < ARRAY_LEN(firing); i++) {
        if (!firing[i])
            continue;
        firing_count++;
        assert_true(is_found_by_label(firing[i], STR("alertname")));
        assert_true(is_found_by_label(firing[i], STR("instance")));
    }
    assert_int_equal(alert_store_count(store), firing_count);
    const uint32_t *indexes;
    assert_int_equal(alert_store_candidates(store, STR("alertname"), STR("none"), &indexes), 0);
}

/* A resolution waited in a socket while the process was suspended. The sender has since reported
 * the alert as firing to a peer. */
static void backlog_resolution_loses_to_later_peer_update(void **state)
{
    (void)state;
    const struct alert_spec queued = ALERT(.source = 1, .received_s = 100, .ends_s = 50);
    const struct alert_spec firing = ALERT(.source = 1, .received_s = 90, .ends_s = 130);
    for (int peer_is_first = 0; peer_is_first < 2; peer_is_first++) {
        reset_fixture();
        alert_store_resumed(store, /*since=*/at_s(10), /*now=*/at_s(100));

        if (peer_is_first)
            merge_from_peer(at_s(100), firing);
        post(queued);
        merge_from_peer(at_s(100), firing);
        assert_int_equal(alert_slot_state(slot, at_s(100)), ALERT_FIRING);

        /* Five seconds later, a request no longer counts as queued. */
        alert_store_put(store, at_s(105), &queued, &slot);
        assert_int_equal(alert_slot_state(slot, at_s(100)), ALERT_RESOLVED);
    }
}

/* A re-send, its resolution and a new firing waited in separate sockets while the process was
 * frozen. The new firing wins in any order, until it is resolved too. */
static void backlog_resolution_and_restart_apply_in_any_order(void **state)
{
    (void)state;
    const struct alert_spec renewal = ALERT(.source = 1, .received_s = 100, .ends_s = 260);
    const struct alert_spec resolution = ALERT(.source = 1, .received_s = 100, .ends_s = 30);
    const struct alert_spec new_firing =
        ALERT(.source = 3, .starts_s = 70, .received_s = 100, .ends_s = 310);
    const struct {
        struct alert_spec order[3];
    } cases[] = {
        { .order = { renewal, resolution, new_firing } },
        { .order = { renewal, new_firing, resolution } },
        { .order = { new_firing, renewal, resolution } },
        { .order = { resolution, renewal, new_firing } },
        { .order = { resolution, new_firing, renewal } },
        { .order = { new_firing, resolution, renewal } },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        alert_store_resumed(store, /*since=*/at_s(1), /*now=*/at_s(100));

        for (size_t k = 0; k < ARRAY_LEN(cases[i].order); k++)
            post(cases[i].order[k]);
        assert_time_equal(slot->ends_at, new_firing.ends_at);

        post(ALERT(.source = new_firing.source, .received_s = 100, .ends_s = 90));
        assert_int_equal(alert_slot_state(slot, at_s(100)), ALERT_RESOLVED);
    }
}

/* A report that differs only in its end, and in whether that came from resolve_timeout, counts as a
 * re-send. Both values are still stored. */
static void timeout_flag_and_end_are_no_change(void **state)
{
    (void)state;
    for (int is_timeout = 0; is_timeout < 2; is_timeout++) {
        reset_fixture();
        merge_from_peer(at_ms(1), ALERT(.received_ms = 1, .ends_s = 8));
        struct alert_spec renewal = ALERT(.received_ms = 2, .ends_s = 9);
        renewal.timeout = is_timeout;

        assert_int_equal(merge_from_peer(at_ms(2), renewal), ALERT_RESENT);
        assert_int_equal(slot->timeout, is_timeout);
        assert_time_equal(slot->ends_at, at_s(9));
    }
}

/* Each case alters one field of a re-send: the start, a time zone, the generator URL, or the
 * number, name or value of the annotations. The store must report a change instead of a re-send. */
static void any_other_difference_is_a_change(void **state)
{
    (void)state;
    const struct alert_spec renewal = ALERT(.received_ms = 2, .ends_s = 9);
    const struct label *old = renewal.annotations.v;
    struct alert_spec changed[7];
    for (size_t i = 0; i < ARRAY_LEN(changed); i++)
        changed[i] = renewal;
    changed[0].starts_at = at_ms(-1);
    changed[1].starts_offset_s = 3600;
    changed[2].ends_offset_s = 3600;
    changed[3].generator_url = STR("other");
    changed[4].annotations.n = 1;
    changed[5].annotations.v = (struct label[]){ old[0], { STR("title"), old[1].value } };
    changed[6].annotations.v = (struct label[]){ old[0], { old[1].name, STR("slow") } };

    for (size_t i = 0; i < ARRAY_LEN(changed); i++) {
        reset_fixture();
        merge_from_peer(at_ms(1), ALERT(.received_ms = 1, .ends_s = 8));

        assert_int_equal(merge_from_peer(at_ms(2), changed[i]), ALERT_EDITED);
        assert_false(slot->timeout);
        assert_time_equal(slot->ends_at, at_s(9));
    }
}

/* A tombstone remembers the resolution of a collected alert. It lasts five minutes beyond the
 * original end, to cover re-sends that this replica has missed. */
static void tombstone_blocks_older_records_5_minutes_past_original_end(void **state)
{
    (void)state;
    enum { ORIGINAL_END_MS = 9000, KEPT_UNTIL_MS = ORIGINAL_END_MS + 300000 };
    enum { BEFORE_RESOLUTION = 2, AFTER_RESOLUTION = 5 };
    static const struct {
        int64_t now_ms, received_ms;
        enum alert_change change;
    } cases[] = {
        { .now_ms = KEPT_UNTIL_MS - 1, .received_ms = BEFORE_RESOLUTION, .change = ALERT_IGNORED },
        { .now_ms = KEPT_UNTIL_MS - 1, .received_ms = AFTER_RESOLUTION, .change = ALERT_NEW },
        { .now_ms = KEPT_UNTIL_MS, .received_ms = BEFORE_RESOLUTION, .change = ALERT_NEW },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        merge_from_peer(at_ms(1), ALERT(.received_ms = 1, .ends_ms = ORIGINAL_END_MS));
        assert_int_equal(post(ALERT(.received_ms = 3, .ends_ms = 3)), ALERT_CHANGED);

        /* A peer that never saw the alert fire resolves it too. */
        merge_from_peer(at_ms(4), ALERT(.received_ms = 4, .ends_ms = 3));
        collect_garbage(at_ms(5));
        collect_garbage(at_ms(cases[i].now_ms));

        const struct alert_spec firing = ALERT(.received_ms = cases[i].received_ms, .ends_s = 900);
        assert_int_equal(merge_from_peer(at_ms(cases[i].now_ms), firing), cases[i].change);
    }
}

/* Sets the generator URL, and the source that the API derives from it. */
static struct alert_spec sent_by(const char *url, struct alert_spec alert)
{
    alert.generator_url = str_c(url);
    alert.source =
        alert_source_of_sender(alert.generator_url, /*address=*/STR_EMPTY, alert.starts_at);
    return alert;
}

/* The alert has fired since 70 s. A resolution from a Prometheus server belongs to an earlier
 * firing if it ends more than 5 s before that. Other clients always resolve the alert. */
static void resolution_of_earlier_firing_is_ignored(void **state)
{
    (void)state;
    static const char server_a[] = "http://a/graph?g0.expr=up";
    static const char server_b[] = "http://b/graph?g0.expr=up";
    static const struct {
        const char *fired_by, *ended_by;
        int64_t starts_s, ends_ms;
        enum alert_state state;
    } cases[] = {
        { .fired_by = server_a, .ended_by = server_a, .ends_ms = 64999, .state = ALERT_FIRING },
        { .fired_by = server_a, .ended_by = server_b, .ends_ms = 65000, .state = ALERT_RESOLVED },
        { .fired_by = server_a,
          .ended_by = server_a,
          .starts_s = 70,
          .ends_ms = 70000,
          .state = ALERT_RESOLVED },
        { .fired_by = server_a, .ended_by = server_b, .ends_ms = 30000, .state = ALERT_FIRING },
        { .fired_by = "script", .ended_by = "script", .ends_ms = 30000, .state = ALERT_RESOLVED },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct alert_spec firing = ALERT(.starts_s = 70, .received_s = 70, .ends_s = 310);
        const struct alert_spec resolution =
            ALERT(.starts_s = cases[i].starts_s, .received_s = 80, .ends_ms = cases[i].ends_ms);
        for (int through_peer = 0; through_peer < 2; through_peer++) {
            reset_fixture();
            merge_from_peer(at_s(70), sent_by(cases[i].fired_by, firing));

            if (through_peer)
                merge_from_peer(at_s(80), sent_by(cases[i].ended_by, resolution));
            else
                post(sent_by(cases[i].ended_by, resolution));

            assert_int_equal(alert_slot_state(slot, at_s(80)), cases[i].state);
        }
    }
}

enum { GROUP = 7, OTHER_GROUP = 8 };

/* A marker records that a group has sent the alert's resolved notification. */
static void notified_marker_lasts_until_the_second_gc(void **state)
{
    (void)state;
    merge_from_peer(at_s(0), ALERT(.ends_s = 9));
    alert_store_mark_notified(store, slot, GROUP);
    assert_false(alert_store_was_notified(store, slot, OTHER_GROUP));

    collect_garbage(at_s(0));
    assert_true(alert_store_was_notified(store, slot, GROUP));

    collect_garbage(at_s(0));
    assert_false(alert_store_was_notified(store, slot, GROUP));
}

/* A marker of eight bytes records that a group has sent the alert's resolved notification. It is
 * saved and loaded into a new store, where it applies until the alert fires with a new start. */
static void restored_notified_marker_lasts_until_a_new_incident(void **state)
{
    (void)state;
    struct buf markers = { 0 };
    merge_from_peer(at_s(0), ALERT(.ends_s = 9));
    alert_store_mark_notified(store, slot, GROUP);
    alert_store_write_notified(store, &markers);
    assert_int_equal(markers.n, sizeof(uint64_t));
    assert_bytes(buf_view(&markers), buf_view(alert_store_new_notified(store)));

    reset_fixture();
    merge_from_peer(at_s(0), ALERT(.ends_s = 9));
    alert_store_restore_notified(store, buf_view(&markers));
    assert_true(alert_store_was_notified(store, slot, GROUP));

    merge_from_peer(at_s(10), ALERT(.starts_s = 10, .received_s = 10, .ends_s = 19));
    assert_false(alert_store_was_notified(store, slot, GROUP));
    buf_deinit(&markers);
}

/* Two expired alerts occupy slots 0 and 1, and `slot` points to the second. They are collected one
 * at a time. A third alert then reuses a free slot. */
static void slot_indexes_are_dense_and_find_only_stored_slots(void **state)
{
    (void)state;
    post(ALERT(.name = "First", .ends_s = 10));
    post(ALERT(.name = "Second", .ends_s = 10));
    const uint64_t version = alert_store_version(store);
    uint32_t cursor = 0;

    bool slots_remain = alert_store_gc(store, ALERT_GC_REGULAR, at_s(10), &cursor, /*slots_max=*/1);
    assert_true(slots_remain);
    assert_true(alert_store_version(store) > version);
    assert_null(alert_store_at(store, 0));
    assert_ptr_equal(alert_store_at(store, 1), slot);
    assert_null(alert_store_at(store, 2));

    slots_remain = alert_store_gc(store, ALERT_GC_REGULAR, at_s(10), &cursor, /*slots_max=*/1);
    assert_false(slots_remain);
    assert_null(alert_store_at(store, 1));

    post(ALERT(.name = "Third", .received_s = 10, .ends_s = 99));
    assert_true(slot->index < 2);
    assert_int_equal(alert_store_slots(store), 2);
}

/* The first alert takes the only place for its name, until an update moves its end to 5 ms. The
 * other alert is rejected twice before then, which the counter for its name shows. */
static void limit_frees_capacity_on_earlier_end(void **state)
{
    (void)state;
    use_options((struct alert_store_options){ .per_alertname_limit = 1, .names_in_metrics = true });
    struct alert_spec other = ALERT(.instance = "other", .received_ms = 2, .ends_ms = 90000);

    merge_from_peer(at_ms(1), ALERT(.received_ms = 1, .ends_ms = 90000));

    assert_int_equal(merge_from_peer(at_ms(2), other), ALERT_REJECTED);

    merge_from_peer(at_ms(3), ALERT(.received_ms = 3, .ends_ms = 5));
    assert_int_equal(merge_from_peer(at_ms(4), other), ALERT_REJECTED);
    assert_int_equal(merge_from_peer(at_ms(5), other), ALERT_NEW);
    assert_true(gauge_get(&alert_store_stats(store)->limit) == 1);
    assert_int_equal(counter_get(metric_vec_counter(alert_store_stats(store)->limited_named,
                                                    &other.labels.v[0].value)),
                     2);
}

/* The second alert lies within the first, and arrives at the same instant. The first one's start
 * and end are kept with their UTC offsets. updated_at advances by 1 ns to order the two updates. */
static void merge_keeps_time_zones_and_advances_updated_at(void **state)
{
    (void)state;
    struct alert_spec first = ALERT(.received_ms = 5, .ends_ms = 9000);
    struct alert_spec second = ALERT(.received_ms = 5, .ends_ms = 8000);
    first.starts_offset_s = 3600;
    first.ends_offset_s = 7200;
    second.starts_at = at_ms(1);
    const uint64_t version = alert_store_version(store);

    post(first);

    assert_true(alert_store_version(store) > version);
    assert_int_equal(post(second), ALERT_RESENT);
    assert_int_equal(slot->value->starts_offset_s, 3600);
    assert_int_equal(slot->value->ends_offset_s, 7200);
    assert_int_equal(wire_time_sub_ns(slot->updated_at, at_ms(5)), 1);
}

/* A firing report that is older than the resolution is ignored. The merge sets `slot` to the
 * resolved alert while that is stored, and to NULL after it has been collected. */
static void ignored_update_has_a_slot_only_while_the_alert_is_stored(void **state)
{
    (void)state;
    const struct alert_spec old = ALERT(.received_ms = 1, .ends_ms = 9000);
    merge_from_peer(at_ms(1), old);
    merge_from_peer(at_ms(2), ALERT(.received_ms = 2, .ends_ms = 2));

    assert_int_equal(merge_from_peer(at_ms(3), old), ALERT_IGNORED);
    assert_ptr_equal(slot, alert_store_get(store, labels_fingerprint(old.labels)));

    collect_garbage(at_ms(3));
    assert_int_equal(merge_from_peer(at_ms(3), old), ALERT_IGNORED);
    assert_null(slot);
}

static void collected_alert_leaves_label_index(void **state)
{
    (void)state;
    enum { ALERTS = 20, STILL_FIRING = 3 };
    for (int i = 0; i < ALERTS; i++) {
        char instance[16];
        (void)snprintf(instance, sizeof instance, "%d", i);
        post(ALERT(.name = "A", .instance = instance, .ends_s = i < STILL_FIRING ? 99 : 10));
    }

    collect_garbage(at_s(10));

    const uint32_t *indexes;
    assert_int_equal(alert_store_candidates(store, STR("alertname"), STR("A"), &indexes),
                     STILL_FIRING);
    assert_int_equal(alert_store_candidates(store, STR("instance"), STR("3"), &indexes), 0);
}

static uint64_t allocations_to_store_an_alert(void)
{
    const uint64_t before = alloc_count();
    merge_from_peer(at_ms(0), ALERT(.ends_ms = 1));
    return alloc_count() - before;
}

/* A schema holds the label names that alerts share, and takes one allocation. The first collection
 * frees the alert, and the second one its schema. */
static void gc_releases_unused_schemas(void **state)
{
    (void)state;
    (void)allocations_to_store_an_alert();
    collect_garbage(at_ms(1));
    const uint64_t with_known_schema = allocations_to_store_an_alert();

    collect_garbage(at_ms(1));
    collect_garbage(at_ms(1));

    assert_int_equal(allocations_to_store_an_alert(), with_known_schema + 1);
}

/* Modules use stamps to tell the generations of their cache entries apart. */
static void stamps_are_never_zero_and_never_the_same(void **state)
{
    (void)state;
    const uint64_t first = alert_store_stamp(store);

    assert_true(first != 0);
    assert_true(alert_store_stamp(store) != first);
    alert_store_free(NULL);
}

/* Each module (owner) can attach a cache entry to an alert. All entries are set here, but only one
 * owner registers a callback, so freeing the alert causes one call. */
static void each_cache_entry_has_its_own_optional_callback(void **state)
{
    (void)state;
    for (enum alert_cache_owner owner = 0; owner < ALERT_CACHE_OWNERS; owner++) {
        callback_calls = 0;
        alert_store_on_end(store, owner, count_callback, NULL);
        merge_from_peer(at_ms(0), ALERT(.received_ms = 0, .ends_ms = 1));
        for (size_t i = 0; i < ALERT_CACHE_OWNERS; i++)
            slot->cache[i] = store;

        reset_fixture(); /* This frees the store. */

        assert_int_equal(callback_calls, 1);
    }
}

/* At UTC+1, the second end would be written with the year 10000, which clients cannot parse. It is
 * moved back by the offset. */
static void end_keeps_a_four_digit_year_in_its_time_zone(void **state)
{
    (void)state;
    const int64_t end_of_year_9999_s = 253402300799;
    struct alert_spec alert = ALERT(.received_s = 0);
    alert.ends_offset_s = 3600;

    alert.ends_at.s = end_of_year_9999_s - 3600;
    post(alert);
    assert_time_equal(slot->ends_at, alert.ends_at);

    alert.ends_at.s++;
    post(alert);
    assert_int_equal(slot->ends_at.s, alert.ends_at.s - 3600);
}

/* A peer's resolution without labels cannot create the alert. It is remembered as a tombstone, so
 * that an older firing report that arrives later is ignored. */
static void resolution_of_an_unknown_alert_becomes_a_tombstone(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct alert_spec resolution = ALERT(.received_s = 10, .ends_s = 10);
    struct alert_update update = *update_of_spec(&arena, &resolution);
    update.content = NULL;

    assert_int_equal(alert_store_merge(store, at_s(10), &update, ALERT_FROM_PEER, &slot),
                     ALERT_UNKNOWN);

    size_t cursor = 0;
    fingerprint found = 0;
    assert_non_null(alert_store_next_tombstone(store, &cursor, &found));
    assert_int_equal(found, update.fp);
    assert_int_equal(merge_from_peer(at_s(11), ALERT(.received_s = 5, .ends_s = 240)),
                     ALERT_IGNORED);
    arena_deinit(&arena);
}

/* The tombstone of a collected alert keeps only its reports, so it is much smaller than the
 * alert. */
static void tombstone_memory_is_released_when_the_alert_returns(void **state)
{
    (void)state;
    post(ALERT(.received_s = 10, .ends_s = 10));
    const size_t alert_bytes = recount_used_bytes();
    collect_garbage(at_s(20));
    assert_in_range(recount_used_bytes(),
                    sizeof(struct alert_reports) + sizeof(struct alert_report), alert_bytes / 2);
    /* A clock correction counts each tombstone again, which must not leak any bytes. */
    alert_store_clock_set_back(store, at_s(15), /*step_ms=*/5000);

    post(ALERT(.received_s = 30, .ends_s = 240));

    assert_int_equal(recount_used_bytes(), alert_bytes);
}

/* The second regular collection would drop the marker of a sent resolved notification, but an
 * early one, which only frees memory, does not count. */
static void notified_marker_survives_early_collections(void **state)
{
    (void)state;
    post(ALERT(.ends_s = 240));
    alert_store_mark_notified(store, slot, GROUP);
    collect_garbage(at_s(0));

    uint32_t cursor = 0;
    const bool slots_remain = alert_store_gc(store, ALERT_GC_EARLY, at_s(0), &cursor,
                                             /*slots_max=*/SIZE_MAX);
    assert_false(slots_remain);

    assert_true(alert_store_was_notified(store, slot, GROUP));
}

/* An alert with a rule group comes from the local rule engine. The store derives its source from
 * the process ID, the group and the start time. */
static void report_of_a_rule_is_attributed_to_this_process(void **state)
{
    (void)state;
    use_options((struct alert_store_options){ .process_id = 42 });
    struct alert_spec alert = ALERT(.ends_s = 240);
    alert.group = GROUP;

    post(alert);

    assert_int_equal(slot->reports->v[0].source, alert_source_of_group(42, GROUP, alert.starts_at));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(unchanged_resend_moves_times_and_allocates_nothing),
        TEST(changed_annotation_replaces_the_value),
        TEST(resolution_and_return_are_changes),
        TEST(overlapping_alerts_keep_the_earlier_start_and_merge_ends),
        TEST(ranges_that_do_not_overlap_replace),
        TEST(direct_update_wins_despite_clock_skew),
        TEST(peers_copies_win_by_updated_at_then_by_end),
        TEST(renewals_of_a_slow_prometheus_fire),
        TEST(backlog_and_other_senders_do_not_fire_ended_reports),
        TEST(referenced_alert_is_not_collected),
        TEST(old_record_does_not_revive_collected_alert),
        TEST(tombstones_take_an_eighth_of_the_budget),
        TEST(cache_owner_is_called_when_slot_is_freed),
        TEST(limit_rejects_unless_earliest_alert_has_resolved),
        TEST(alerts_expired_during_downtime_are_stale),
        TEST(stale_alert_is_not_collected_and_can_fire_again),
        TEST(downtime_grace_is_one_lifetime_up_to_five_minutes),
        TEST(downtime_marks_expired_and_expiring_alerts_stale),
        TEST(label_index_names_every_alert_through_churn),
        TEST(backlog_resolution_loses_to_later_peer_update),
        TEST(backlog_resolution_and_restart_apply_in_any_order),
        TEST(timeout_flag_and_end_are_no_change),
        TEST(any_other_difference_is_a_change),
        TEST(tombstone_blocks_older_records_5_minutes_past_original_end),
        TEST(resolution_of_earlier_firing_is_ignored),
        TEST(notified_marker_lasts_until_the_second_gc),
        TEST(restored_notified_marker_lasts_until_a_new_incident),
        TEST(slot_indexes_are_dense_and_find_only_stored_slots),
        TEST(limit_frees_capacity_on_earlier_end),
        TEST(merge_keeps_time_zones_and_advances_updated_at),
        TEST(ignored_update_has_a_slot_only_while_the_alert_is_stored),
        TEST(collected_alert_leaves_label_index),
        TEST(gc_releases_unused_schemas),
        TEST(stamps_are_never_zero_and_never_the_same),
        TEST(each_cache_entry_has_its_own_optional_callback),
        TEST(end_keeps_a_four_digit_year_in_its_time_zone),
        TEST(resolution_of_an_unknown_alert_becomes_a_tombstone),
        TEST(tombstone_memory_is_released_when_the_alert_returns),
        TEST(notified_marker_survives_early_collections),
        TEST(report_of_a_rule_is_attributed_to_this_process),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
