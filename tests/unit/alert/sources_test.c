/* Tests the per-source records of an alert: the algebra of the merge, and the status that the
 * records imply. The expected values come from docs/formats/alerts.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "lib/alert_records.h"

enum { ANONYMOUS = 0, A = 1, B = 3, GROUP = 5, PEER_GROUP_SOURCE = 77 };

static struct wire_time at(int64_t s)
{
    return (struct wire_time){ 1000000 + s, 0 };
}

/* ---- Properties of the merge ---- */

/* The ranges are small, so that ties are frequent in every key of the order. */
static struct alert_version random_version(struct rng *rng, uint64_t sources)
{
    return (struct alert_version){ .source = rng_below(rng, sources),
                                   .group = rng_below(rng, 2),
                                   .episode = (wall_ms)rng_below(rng, 2),
                                   .updated_at = at((int64_t)rng_below(rng, 2)),
                                   .ends_at = at((int64_t)rng_below(rng, 2)),
                                   .keep_until = (wall_ms)rng_below(rng, 9),
                                   .content = rng_below(rng, 2),
                                   .timeout = rng_below(rng, 2),
                                   .resolved = rng_below(rng, 2) };
}

static struct alert_reports *random_set(struct rng *rng, uint64_t sources)
{
    struct alert_reports *set = NULL;
    for (uint64_t n = 1 + rng_below(rng, 2 * sources); n > 0; n--) {
        const struct alert_version v = random_version(rng, sources);
        (void)alert_sources_merge(&set, &v);
    }
    return set;
}

static struct alert_reports *join(const struct alert_reports *a, const struct alert_reports *b)
{
    struct alert_reports *set = NULL;
    for (size_t i = 0; i < a->n + b->n; i++)
        (void)alert_sources_merge(&set, i < a->n ? &a->v[i].version : &b->v[i - a->n].version);
    return set;
}

/* A source that a full set has dropped loses its keep_until, so that is compared only below the
 * limit. The fields are compared one by one, so that a key missing from the order is noticed. */
static void assert_same(const struct alert_reports *a, const struct alert_reports *b)
{
    assert_int_equal(a->n, b->n);
    assert_true(a->n <= ALERT_SOURCES_MAX);
    for (size_t i = 0; i < a->n; i++) {
        const struct alert_version *x = &a->v[i].version, *y = &b->v[i].version;
        assert_true(x->source == y->source && x->group == y->group && x->episode == y->episode);
        assert_true(wire_time_cmp(x->updated_at, y->updated_at) == 0 &&
                    wire_time_cmp(x->ends_at, y->ends_at) == 0);
        assert_true(x->content == y->content && x->timeout == y->timeout &&
                    x->resolved == y->resolved);
        assert_true(a->n == ALERT_SOURCES_MAX || x->keep_until == y->keep_until);
    }
}

static void merge_is_commutative_associative_and_idempotent(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    for (int round = 0; round < 4000; round++) {
        const uint64_t sources = round % 20 ? 3 : 2 * ALERT_SOURCES_MAX;
        struct alert_reports *a = random_set(&rng, sources), *b = random_set(&rng, sources),
                             *c = random_set(&rng, sources);
        struct alert_reports *ab = join(a, b), *ba = join(b, a), *bc = join(b, c), *aa = join(a, a);
        struct alert_reports *ab_c = join(ab, c), *a_bc = join(a, bc);

        assert_same(ab, ba);
        assert_same(ab_c, a_bc);
        assert_same(aa, a);

        struct alert_reports *all[] = { a, b, c, ab, ba, bc, aa, ab_c, a_bc };
        for (size_t i = 0; i < ARRAY_LEN(all); i++)
            alert_sources_free(all[i]);
    }
}

/* ---- Through the store ---- */

static const struct label name = { STR_INIT("alertname"), STR_INIT("X") };

static struct alert_store *new_store(void)
{
    return alert_store_new(&(struct alert_store_options){ 0 });
}

static struct alert_spec spec_of(uint64_t source, int64_t now, int64_t ends)
{
    return (struct alert_spec){ .labels = { &name, 1 },
                                .starts_at = at(0),
                                .ends_at = at(ends),
                                .updated_at = at(now),
                                .source = source };
}

static struct alert_slot *slot(struct alert_store *st)
{
    return alert_store_get(st, labels_fingerprint((struct labels){ &name, 1 }));
}

static enum alert_state put(struct alert_store *st, struct alert_spec spec)
{
    (void)alert_store_put(st, spec.updated_at, &spec, &(struct alert_slot *){ NULL });
    return slot(st) ? alert_slot_state(slot(st), spec.updated_at) : ALERT_RESOLVED;
}

/* Reports from the source, at `now`, that the alert lasts until `ends`. */
static enum alert_state report(struct alert_store *st, uint64_t source, int64_t now, int64_t ends)
{
    return put(st, spec_of(source, now, ends));
}

static struct alert_spec rule_spec(int64_t now, int64_t ends)
{
    struct alert_spec spec = spec_of(0, now, ends);
    spec.group = GROUP;
    return spec;
}

/* Merges the record of the same rule group on another replica. */
static void peer_rule(struct alert_store *st, int64_t now, int64_t updated, int64_t ends)
{
    struct alert_spec spec = rule_spec(updated, ends);
    spec.source = PEER_GROUP_SOURCE;
    (void)merge_spec(st, at(now), &spec, &(struct alert_slot *){ NULL });
}

static bool inhibits(struct alert_store *st, int64_t now, int64_t target_started)
{
    struct alert_spec spec = spec_of(0, now, now + 1);
    spec.starts_at = at(target_started);
    const struct alert_slot target = { .value = alert_new(NULL, &spec) };
    bool result = alert_slot_may_inhibit(slot(st), &target, at(now));
    alert_release(target.value);
    return result;
}

static void stores_agree_on_any_order_of_the_same_records(void **state)
{
    (void)state;
    enum { RECORDS = 6, NOW = 5 };
    struct rng rng;
    rng_seed(&rng, 2);
    for (int round = 0; round < 2000; round++) {
        struct alert_spec specs[RECORDS];
        for (size_t i = 0; i < RECORDS; i++) {
            specs[i] = spec_of(rng_below(&rng, 4), (int64_t)rng_below(&rng, 6),
                               (int64_t)rng_below(&rng, 10));
            specs[i].group = specs[i].source == 3 ? GROUP : 0;
            specs[i].starts_at = at(-(int64_t)rng_below(&rng, 3));
            specs[i].generator_url = rng_below(&rng, 2) ? STR("u") : STR("v");
        }

        struct alert_store *one = new_store(), *other = new_store();
        struct alert_slot *x, *y;
        for (size_t i = 0; i < RECORDS; i++)
            (void)merge_spec(one, at(NOW), &specs[i], &x);
        for (size_t i = 0; i < 2 * RECORDS; i++)
            (void)merge_spec(other, at(NOW),
                             &specs[i < RECORDS ? rng_below(&rng, RECORDS) : 2 * RECORDS - 1 - i],
                             &y);

        assert_same(x->sources, y->sources);
        assert_int_equal(alert_sources_hash(x->sources, at(NOW)),
                         alert_sources_hash(y->sources, at(NOW)));
        assert_true(wire_time_cmp(x->value->starts_at, y->value->starts_at) == 0 &&
                    str_eq(x->value->schema->generator_url, y->value->schema->generator_url));
        for (int64_t t = NOW; t < 12; t++) {
            assert_int_equal(alert_slot_state(x, at(t)), alert_slot_state(y, at(t)));
            assert_int_equal(inhibits(one, t, 0), inhibits(other, t, 0));
        }
        alert_store_free(one);
        alert_store_free(other);
    }
}

static void alert_fires_until_every_source_resolves_or_expires(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 100);
    assert_int_equal(report(st, A, 10, 9), ALERT_FIRING);
    assert_int_equal(alert_slot_state(slot(st), at(99)), ALERT_FIRING);
    assert_int_equal(alert_slot_state(slot(st), at(100)), ALERT_RESOLVED);
    assert_int_equal(report(st, B, 80, 79), ALERT_RESOLVED);
    alert_store_free(st);
}

static void anonymous_resolution_ends_earlier_records_only(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 240);
    assert_int_equal(report(st, ANONYMOUS, 10, 9), ALERT_RESOLVED);
    assert_int_equal(report(st, A, 11, 251), ALERT_FIRING);
    alert_store_free(st);
}

static void alert_inhibits_only_while_latest_record_is_firing(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 240);
    assert_true(inhibits(st, 3, 3));
    (void)report(st, A, 10, 9);
    assert_false(inhibits(st, 10, 3));
    (void)report(st, B, 20, 260);
    assert_true(inhibits(st, 20, 3));
    assert_false(inhibits(st, 260, 3));
    alert_store_free(st);
}

static void copy_record(struct alert_store *from, struct alert_store *to,
                        const struct alert_spec *content, int64_t now)
{
    const struct alert_report copy = { .version = slot(from)->sources->v[0].version,
                                       .has_content = true,
                                       .content = *content };
    (void)alert_store_merge(to, at(now), &(struct alert_update){ slot(from)->fp, &copy, 1 },
                            ALERT_FROM_PEER, &(struct alert_slot *){ NULL });
}

static void correction_supersedes_resent_future_start(void **state)
{
    (void)state;
    const int64_t corrected_ends[] = { 4000, 12 };
    for (size_t i = 0; i < ARRAY_LEN(corrected_ends); i++) {
        struct alert_store *a = new_store(), *b = new_store();
        struct alert_spec early = spec_of(A, 10, 1000);
        const struct alert_spec corrected = spec_of(A, 16, corrected_ends[i]);
        early.starts_at = at(900);
        (void)put(a, early);
        copy_record(a, b, &early, 10);

        /* The re-send to b extends nothing, so it is not broadcast. */
        early.updated_at = at(13);
        (void)put(b, early);
        (void)put(a, corrected);
        copy_record(a, b, &corrected, 16);
        assert_int_equal(slot(b)->ends_at.s, corrected.ends_at.s);
        alert_store_free(a);
        alert_store_free(b);
    }
}

static void new_firing_supersedes_old_resolution_on_a_clock_that_is_behind(void **state)
{
    (void)state;
    struct alert_store *behind = new_store();
    struct alert_spec firing = spec_of(A, -200, 340);
    const struct alert_spec resolution = spec_of(A, 20, 19);
    firing.starts_at = at(60);
    (void)put(behind, firing);
    (void)merge_spec(behind, at(-195), &resolution, &(struct alert_slot *){ NULL });
    assert_int_equal(alert_slot_state(slot(behind), at(120)), ALERT_FIRING);
    alert_store_free(behind);
}

static void restored_alert_inhibits_only_older_alerts(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    const struct alert_spec saved = spec_of(A, 10, 250), also_restored = spec_of(A, 15, 255),
                            confirmed = spec_of(A, 25, 265);
    (void)merge_spec_from(st, at(30), &saved, ALERT_FROM_DISK, &s);
    (void)alert_store_restored(st, at(20), at(30));
    assert_true(inhibits(st, 31, 20));
    assert_false(inhibits(st, 31, 21));

    (void)merge_spec(st, at(31), &also_restored, &s);
    assert_false(inhibits(st, 31, 21));
    (void)merge_spec(st, at(31), &confirmed, &s);
    assert_true(inhibits(st, 31, 21));
    alert_store_free(st);
}

static void cutoff_is_replicated_with_the_record(void **state)
{
    (void)state;
    struct alert_store *restarted = new_store(), *empty = new_store();
    struct alert_slot *s;
    const struct alert_spec saved = spec_of(A, 10, 250);
    (void)merge_spec_from(restarted, at(30), &saved, ALERT_FROM_DISK, &s);
    (void)alert_store_restored(restarted, at(20), at(30));

    struct buf message = { 0 };
    struct arena arena;
    struct alert_record record;
    struct str bytes;
    arena_init(&arena, ARENA_NO_LIMIT);
    alert_record_write(&message, s->fp, s->sources, ALERT_WRITE_ALL);
    struct str rest = buf_view(&message);
    assert_true(alert_snapshot_next(&rest, &bytes));
    assert_true(alert_record_parse(&arena, bytes, &record, &(struct err){ 0 }));
    (void)alert_store_merge(empty, at(31), &record.update, ALERT_FROM_PEER, &s);

    assert_true(inhibits(empty, 31, 20));
    assert_false(inhibits(empty, 31, 21));
    (void)report(empty, A, 32, 272);
    assert_true(inhibits(empty, 32, 21));

    arena_deinit(&arena);
    buf_deinit(&message);
    alert_store_free(restarted);
    alert_store_free(empty);
}

static void expired_rule_alert_is_held_until_a_later_resolution(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)put(st, rule_spec(1, 100));
    assert_int_equal(alert_slot_state(slot(st), at(100)), ALERT_UNCERTAIN);
    assert_int_equal(alert_slot_state(slot(st), at(100 + ALERT_HOLD_MS / 1000)), ALERT_RESOLVED);
    assert_false(inhibits(st, 100, 0));
    (void)alert_store_gc(st, ALERT_GC_ALL, at(5000), &(uint32_t){ 0 }, SIZE_MAX);

    /* An update that was delayed past its own end is not a resolution. */
    struct alert_spec delayed = rule_spec(5000, 200);
    delayed.active = true;
    assert_int_equal(put(st, delayed), ALERT_UNCERTAIN);

    peer_rule(st, 5000, 0, 0);
    assert_int_equal(alert_slot_state(slot(st), at(5000)), ALERT_UNCERTAIN);
    peer_rule(st, 5000, 9000, 9000); /* The clock of the peer is ahead. */
    assert_int_equal(alert_slot_state(slot(st), at(5000)), ALERT_RESOLVED);
    alert_store_free(st);
}

static void rule_resolution_stays_when_the_clock_is_set_back(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    assert_int_equal(put(st, rule_spec(500, 740)), ALERT_FIRING);
    assert_int_equal(put(st, rule_spec(600, 600)), ALERT_RESOLVED);
    alert_store_clock_set_back(st, at(100));
    assert_int_equal(alert_slot_state(slot(st), at(100)), ALERT_RESOLVED);
    alert_store_free(st);
}

static void pending_extends_but_never_starts_an_alert(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_spec pending = rule_spec(1, 300);
    pending.pending = pending.active = true;
    pending.starts_at = at(-5);
    assert_int_equal(put(st, pending), ALERT_RESOLVED);

    (void)put(st, rule_spec(2, 100));
    pending.updated_at = at(150);
    assert_int_equal(put(st, pending), ALERT_FIRING);
    assert_int_equal(slot(st)->value->starts_at.s, at(0).s);

    /* After its own resolution, the rule must wait for `for` again. */
    peer_rule(st, 151, 151, 200);
    (void)put(st, rule_spec(160, 160));
    pending.updated_at = at(170);
    (void)put(st, pending);
    assert_int_equal(alert_slot_state(slot(st), at(200)), ALERT_RESOLVED);
    alert_store_free(st);
}

static void start_time_stays_while_sources_change(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_spec later = spec_of(B, 60, 300);
    later.starts_at = at(50);
    (void)report(st, A, 1, 240);
    (void)put(st, later);
    assert_int_equal(slot(st)->value->starts_at.s, at(0).s);
    alert_store_free(st);
}

static void rule_adopts_earlier_start_of_a_record_that_is_not_shown(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_spec own = rule_spec(5, 100);
    own.starts_at = at(2);
    put(st, own);
    peer_rule(st, 6, 4, 100);
    own.updated_at = at(7);
    put(st, own);
    assert_int_equal(slot(st)->value->starts_at.s, at(0).s);
    alert_store_free(st);
}

static void sender_is_not_the_source_that_a_full_set_drops(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    for (uint64_t i = 0; i < 2 * ALERT_SOURCES_MAX; i++) {
        struct alert_spec ended = spec_of(100 + i, 10, 9);
        ended.starts_at = at(8);
        (void)put(st, ended);
    }
    assert_int_equal(report(st, A, 10, 250), ALERT_FIRING);
    assert_int_equal(slot(st)->sources->n, ALERT_SOURCES_MAX);
    alert_store_free(st);
}

static bool saves(struct alert_store *st, uint64_t source, int64_t now, int64_t ends)
{
    struct buf out = { 0 };
    (void)report(st, source, now, ends);
    alert_record_write(&out, slot(st)->fp, slot(st)->sources, ALERT_WRITE_UNSAVED);
    bool saved = out.n > 0;
    buf_deinit(&out);
    return saved;
}

static void renewal_is_saved_after_a_third_of_the_lifetime(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    assert_true(saves(st, A, 0, 240));
    assert_false(saves(st, A, 60, 300));
    assert_false(saves(st, A, 80, 320));
    assert_true(saves(st, A, 81, 321));
    assert_false(saves(st, A, 82, 322));

    /* A long lifetime does not allow a long lag. */
    assert_true(saves(st, A, 83, 9000));
    assert_false(saves(st, A, 84, 9120));
    assert_true(saves(st, A, 85, 9121));

    /* While the sources disagree, the order of their updates matters. */
    assert_true(saves(st, B, 86, 86));
    assert_true(saves(st, A, 87, 9121));
    alert_store_free(st);
}

static void renewal_that_is_dated_in_the_future_is_saved(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    assert_true(saves(st, ANONYMOUS, 500, 4100));

    /* After the clock is set back, each re-send is dated just after the first record. */
    assert_true(saves(st, ANONYMOUS, 10, 3610));
    assert_true(saves(st, ANONYMOUS, 498, 4098));
    assert_false(saves(st, ANONYMOUS, 499, 4099));
    alert_store_free(st);
}

static void anonymous_report_with_a_new_start_is_saved(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    assert_true(saves(st, ANONYMOUS, 0, 3600));
    assert_false(saves(st, ANONYMOUS, 10, 3610));

    /* The merge keeps the first start, so only the times of the record change. */
    struct alert_spec again = spec_of(ANONYMOUS, 20, 3620);
    again.starts_at = at(20);
    (void)put(st, again);
    assert_true(saves(st, ANONYMOUS, 20, 3620));

    again.starts_at = again.updated_at = at(21);
    (void)put(st, again);
    assert_false(saves(st, ANONYMOUS, 21, 3620));
    alert_store_free(st);
}

static void hash_ignores_renewals_but_not_state_or_content(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)report(st, A, 0, 240);
    const uint64_t hash = alert_sources_hash(slot(st)->sources, at(1));
    (void)report(st, A, 60, 300);
    assert_int_equal(alert_sources_hash(slot(st)->sources, at(61)), hash);
    assert_int_not_equal(alert_sources_hash(slot(st)->sources, at(300)), hash);
    assert_int_equal(alert_sources_hash(slot(st)->sources, at(360)), 0);

    struct alert_spec changed = spec_of(A, 70, 310);
    changed.generator_url = STR("other");
    (void)put(st, changed);
    assert_int_not_equal(alert_sources_hash(slot(st)->sources, at(71)), hash);
    alert_store_free(st);
}

static void gc_keeps_resolution_that_contradicts_a_firing_source(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)report(st, 9, 0, 10);
    (void)report(st, A, 1, 9000);
    (void)merge_spec(st, at(2), &(struct alert_spec[]){ spec_of(B, 2, 2) }[0],
                     &(struct alert_slot *){ NULL });
    (void)alert_store_gc(st, ALERT_GC_ALL, at(5000), &(uint32_t){ 0 }, SIZE_MAX);
    assert_int_equal(slot(st)->sources->n, 2);
    assert_false(inhibits(st, 5000, 0));

    (void)report(st, A, 5001, 9000);
    (void)alert_store_gc(st, ALERT_GC_ALL, at(5002), &(uint32_t){ 0 }, SIZE_MAX);
    assert_int_equal(slot(st)->sources->n, 1);
    alert_store_free(st);
}

/* The expected values were calculated from docs/internals/replication.md, with libxxhash. */
static void identifiers_and_hashes_match_the_specification(void **state)
{
    const struct label summary = { STR("summary"), STR("down") };
    const struct alert_spec spec = { .annotations = { &summary, 1 },
                                     .generator_url = STR("http://p/graph?g0.expr=up"),
                                     .starts_at = { 1700000000, 5 },
                                     .starts_offset_s = 3600,
                                     .ends_offset_s = -3600 };
    const struct alert_version version = { .source = alert_source_of_url(spec.generator_url),
                                           .content = alert_content_hash(&spec),
                                           .ends_at = at(100) };
    struct alert_reports *set = NULL;
    (void)state;
    assert_int_equal(alert_source_of_group(7, 9), UINT64_C(0x8ff34785799e5cbb));
    assert_int_equal(version.source, UINT64_C(0x743e755b3f6f2ded));
    assert_int_equal(version.content, UINT64_C(0xe63fd1b63b291396));

    assert_non_null(alert_sources_merge(&set, &version));
    assert_int_equal(alert_sources_hash(set, at(0)), UINT64_C(0xfc96b381ee5ddf5e));
    alert_sources_free(set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(merge_is_commutative_associative_and_idempotent),
        cmocka_unit_test(stores_agree_on_any_order_of_the_same_records),
        cmocka_unit_test(alert_fires_until_every_source_resolves_or_expires),
        cmocka_unit_test(anonymous_resolution_ends_earlier_records_only),
        cmocka_unit_test(alert_inhibits_only_while_latest_record_is_firing),
        cmocka_unit_test(correction_supersedes_resent_future_start),
        cmocka_unit_test(new_firing_supersedes_old_resolution_on_a_clock_that_is_behind),
        cmocka_unit_test(restored_alert_inhibits_only_older_alerts),
        cmocka_unit_test(cutoff_is_replicated_with_the_record),
        cmocka_unit_test(expired_rule_alert_is_held_until_a_later_resolution),
        cmocka_unit_test(rule_resolution_stays_when_the_clock_is_set_back),
        cmocka_unit_test(pending_extends_but_never_starts_an_alert),
        cmocka_unit_test(start_time_stays_while_sources_change),
        cmocka_unit_test(rule_adopts_earlier_start_of_a_record_that_is_not_shown),
        cmocka_unit_test(sender_is_not_the_source_that_a_full_set_drops),
        cmocka_unit_test(renewal_is_saved_after_a_third_of_the_lifetime),
        cmocka_unit_test(renewal_that_is_dated_in_the_future_is_saved),
        cmocka_unit_test(anonymous_report_with_a_new_start_is_saved),
        cmocka_unit_test(hash_ignores_renewals_but_not_state_or_content),
        cmocka_unit_test(gc_keeps_resolution_that_contradicts_a_firing_source),
        cmocka_unit_test(identifiers_and_hashes_match_the_specification),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
