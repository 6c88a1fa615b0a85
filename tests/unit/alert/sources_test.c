/* Tests alerts that several sources report, directly or through peers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/store.h"

enum { A = 1, B = 2, ANONYMOUS = 0 };

static struct wire_time at(int64_t s)
{
    return (struct wire_time){ 1000000 + s, 0 };
}

static const struct label name = { STR_INIT("alertname"), STR_INIT("X") };

/* Reports from the source, at `now`, that the alert lasts until `ends`. */
static enum alert_state report(struct alert_store *st, uint64_t source, int64_t now, int64_t ends)
{
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .starts_at = at(0),
                                     .ends_at = at(ends),
                                     .updated_at = at(now),
                                     .source = source };
    struct alert_slot *s;
    (void)alert_store_put(st, at(now), &spec, &s);
    return alert_slot_state(s, at(now));
}

static struct alert_store *new_store(void)
{
    const struct alert_store_options o = { 0 };
    return alert_store_new(&o);
}

static void single_source_resolves_its_alert(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    assert_int_equal(report(st, A, 1, 240), ALERT_FIRING);
    assert_int_equal(report(st, A, 10, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void alert_resolves_when_no_source_is_firing(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 240);
    assert_int_equal(report(st, A, 10, 9), ALERT_FIRING);
    assert_int_equal(report(st, A, 70, 9), ALERT_FIRING);
    assert_int_equal(report(st, B, 80, 79), ALERT_RESOLVED);
    alert_store_free(st);
}

static void inactive_source_counts_until_its_end_time(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 100);
    assert_int_equal(report(st, A, 10, 9), ALERT_FIRING);
    assert_int_equal(
        alert_slot_state(alert_store_get(st, labels_fingerprint((struct labels){ &name, 1 })),
                         at(101)),
        ALERT_RESOLVED);
    assert_int_equal(report(st, A, 130, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void latest_anonymous_update_wins(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 240);
    assert_int_equal(report(st, ANONYMOUS, 10, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void failed_source_is_ignored(void **state)
{
    struct alert_store *st = new_store();
    uint32_t cursor = 0;
    (void)state;
    (void)report(st, A, 1, 240);
    (void)report(st, B, 2, 240);
    (void)report(st, A, 10, 9);
    assert_non_null(alert_store_remove_source(st, at(20), B, &cursor));
    alert_store_free(st);
}

static void outdated_peer_does_not_resolve_alert(void **state)
{
    struct alert_store *st = new_store();
    struct alert_slot *s;
    const struct alert_spec ended = {
        .labels = { &name, 1 }, .starts_at = at(0), .ends_at = at(9), .updated_at = at(10)
    };
    (void)state;
    (void)report(st, A, 1, 240);
    assert_int_equal(alert_store_merge(st, at(10), &ended, &s), ALERT_OLDER);
    (void)report(st, A, 11, 10);
    assert_int_equal(alert_slot_state(s, at(12)), ALERT_RESOLVED);
    alert_store_free(st);
}

/* Each of two nodes resolves the alert before it receives the other's resolution. */
static void concurrent_resolutions_resolve_alert(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)report(st, A, 1, 240);
    struct alert_source_update update = { alert_store_source_updates(st)->v[0].fp, B,
                                          wire_time_to_ms(at(240)) };
    assert_false(alert_store_merge_source(st, at(2), &update));
    assert_int_equal(report(st, A, 10, 9), ALERT_FIRING);
    update.ends_at = wire_time_to_ms(at(10));
    assert_true(alert_store_merge_source(st, at(11), &update));
    alert_store_free(st);
}

static void source_start_end_and_renewal_are_broadcast(void **state)
{
    struct alert_store *st = new_store();
    struct alert_source_updates *updates = alert_store_source_updates(st);
    (void)state;
    for (int64_t t = 0; t <= 600; t += 60)
        (void)report(st, A, t, t + 240);
    assert_in_range(updates->n, 4, 6);
    size_t before = updates->n;
    (void)report(st, A, 610, 609);
    (void)report(st, A, 670, 609);
    assert_int_equal(updates->n, before + 1);
    alert_store_free(st);
}

/* By default, a rule re-sends slightly later than every two minutes, with a validity of four. */
static void source_renewal_is_broadcast_well_before_expiry(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    for (int64_t t = 0; t <= 600; t += 120)
        (void)report(st, A, t + (t == 0), t + 240);
    assert_int_equal(alert_store_source_updates(st)->n, 6);
    alert_store_free(st);
}

static bool report_via_peer(struct alert_store *st, uint64_t source, int64_t now, int64_t ends)
{
    return alert_store_merge_source(
        st, at(now),
        &(struct alert_source_update){ labels_fingerprint((struct labels){ &name, 1 }), source,
                                       wire_time_to_ms(at(ends)) });
}

static void source_is_rebroadcast_after_a_third_of_validity(void **state)
{
    (void)state;
    static const struct {
        int64_t now, ends;
        bool broadcast;
    } words[] = { { 0, 100, true }, { 33, 133, false }, { 34, 134, true },
                  { 60, 60, true }, { 61, 60, false },  { 62, 70, true } };
    struct alert_store *st = new_store();
    struct alert_source_updates *updates = alert_store_source_updates(st);
    for (size_t i = 0; i < ARRAY_LEN(words); i++, updates->n = 0) {
        (void)report(st, A, words[i].now, words[i].ends);
        assert_int_equal(updates->n, words[i].broadcast);

        /* The end is one millisecond later, so that the source does not expire before its alert. */
        if (updates->n)
            assert_int_equal(updates->v[0].ends_at,
                             wire_time_to_ms(at(words[i].ends)) + (words[i].ends > words[i].now));
    }
    assert_false(report_via_peer(st, A, 63, 500));
    (void)report(st, A, 69, 169); /* Peers already know a later end. */
    assert_int_equal(updates->n, 0);
    alert_store_free(st);
}

static void alert_lasts_until_latest_source_end(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)report(st, A, 1, 900);
    assert_false(report_via_peer(st, B, 2, 100) || report_via_peer(st, 3, 2, 200) ||
                 report_via_peer(st, 4, 2, 150) || report_via_peer(st, ANONYMOUS, 2, 999));

    /* An anonymous update removes no source. */
    assert_int_equal(report(st, ANONYMOUS, 3, 900), ALERT_FIRING);
    assert_int_equal(report(st, A, 10, 10), ALERT_FIRING);
    assert_int_equal(wire_time_cmp(alert_store_at(st, 0)->ends_at, at(200)), 0);
    assert_null(alert_store_remove_source(st, at(20), 3, &(uint32_t){ 0 }));
    assert_false(report_via_peer(st, 4, 20, 20));

    /* The source had already expired. */
    assert_null(alert_store_remove_source(st, at(100), B, &(uint32_t){ 0 }));
    assert_true(report_via_peer(st, 4, 101, 101));
    assert_false(report_via_peer(st, 4, 200, 200)); /* The alert has expired too. */
    alert_store_free(st);
}

/* The last node whose rule reports the alert as firing fails at 50. */
static void node_failure_resolves_only_after_current_resolution(void **state)
{
    (void)state;
    static const struct {
        int64_t heard, ends, began, woke;
        bool is_over;
    } rows[] = { { 30, 30, 10, 0, true },  { 30, 40, 10, 0, false },  { 30, 30, 35, 0, false },
                 { 30, 30, 10, 27, true }, { 30, 30, 10, 29, false }, { 30, 30, 10, 45, false } };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct alert_store *st = new_store();
        struct alert_slot *s;
        const struct alert_spec theirs = { .labels = { &name, 1 },
                                           .starts_at = at(rows[i].began),
                                           .ends_at = at(900),
                                           .updated_at = at(48) };
        (void)report(st, A, rows[i].heard, rows[i].ends);
        if (rows[i].woke)
            alert_store_mark_sources_stale(st, at(rows[i].woke));
        assert_int_equal(alert_store_merge(st, at(48), &theirs, &s), ALERT_CHANGED);
        assert_false(report_via_peer(st, B, 48, 900));
        assert_int_equal(alert_store_remove_source(st, at(50), B, &(uint32_t){ 0 }) != NULL,
                         rows[i].is_over);
        alert_store_free(st);
    }
}

static enum alert_change report_pending(struct alert_store *st, int64_t now, int64_t ends)
{
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .starts_at = at(now),
                                     .ends_at = at(ends),
                                     .updated_at = at(now),
                                     .pending = true,
                                     .source = A };
    struct alert_slot *s;
    return alert_store_put(st, at(now), &spec, &s);
}

static enum alert_change withdraw(struct alert_store *st, int64_t now)
{
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .starts_at = at(now),
                                     .ends_at = at(now),
                                     .updated_at = at(now),
                                     .pending = true,
                                     .withdrawn = true,
                                     .source = A };
    struct alert_slot *s;
    return alert_store_put(st, at(now), &spec, &s);
}

static void pending_end_resolves_sole_source_and_creates_no_alert(void **state)
{
    (void)state;
    for (int other = 0; other < 2; other++) {
        struct alert_store *st = new_store();
        assert_int_equal(report_pending(st, 1, 1), ALERT_OLDER);
        assert_int_equal(alert_store_count(st), 0);
        (void)report(st, other ? B : ANONYMOUS, 2, 200);
        (void)report_pending(st, 50, 290);
        (void)withdraw(st, 55);
        assert_int_equal(report_pending(st, 60, 60), other ? ALERT_RESENT : ALERT_CHANGED);
        assert_int_equal(alert_slot_state(alert_store_at(st, 0), at(60)),
                         other ? ALERT_FIRING : ALERT_RESOLVED);
        assert_int_equal(report_via_peer(st, B, 70, 70), other);
        alert_store_free(st);
    }
}

static void pending_extends_but_never_starts_an_alert(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    assert_int_equal(report_pending(st, 1, 240), ALERT_OLDER);
    assert_int_equal(alert_store_count(st), 0);
    (void)report(st, ANONYMOUS, 2, 100);
    const struct alert_slot *s = alert_store_at(st, 0);
    assert_int_equal(report_pending(st, 50, 290), ALERT_RESENT); /* with the start that it had */
    assert_int_equal(withdraw(st, 60), ALERT_OLDER);
    assert_int_equal(wire_time_cmp(s->ends_at, at(290)), 0);
    const struct alert_source_updates *updates = alert_store_source_updates(st);
    assert_true(updates->n == 2 && updates->v[1].ends_at == wire_time_to_ms(at(60)));

    /* No source has resolved the alert directly on this node. */
    assert_false(report_via_peer(st, B, 70, 70));
    assert_int_equal(report_pending(st, 290, 530), ALERT_OLDER);
    assert_int_equal(alert_slot_state(s, at(290)), ALERT_RESOLVED);
    assert_int_equal(alert_store_restored(st, at(100), at(300)), 1);
    assert_int_equal(report_pending(st, 301, 540), ALERT_OLDER);
    alert_store_free(st);
}

static void indirect_resolutions_are_left_to_peers(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    (void)report(st, ANONYMOUS, 1, 900);
    assert_false(report_via_peer(st, A, 2, 900) || report_via_peer(st, A, 3, 3) ||
                 report_via_peer(st, B, 4, 900));
    assert_int_equal(
        alert_store_merge_times(st, at(5), alert_store_at(st, 0)->fp, at(5), at(5), &s),
        ALERT_CHANGED);
    (void)report(st, A, 6, 900);
    assert_int_equal(alert_store_merge_times(st, at(7), s->fp, at(7), at(7), &s), ALERT_OLDER);
    assert_int_equal(alert_store_merge_times(st, at(7), s->fp, at(800), at(7), &s), ALERT_RESENT);
    assert_int_equal(report(st, A, 8, 8), ALERT_RESOLVED);
    alert_store_free(st);
}

static void source_65_only_replaces_a_resolved_source(void **state)
{
    (void)state;
    for (int64_t now = 99; now <= 100; now++) {
        struct alert_store *st = new_store();
        (void)report(st, A, 1, 900);
        for (uint64_t source = 2; source <= 64; source++)
            assert_false(report_via_peer(st, source, 2, source == 30 ? 100 : 200));
        assert_false(report_via_peer(st, 65, now, 500));
        assert_int_equal(report(st, A, 110, 110), ALERT_FIRING);
        assert_int_equal(alert_store_at(st, 0)->ends_at.s, at(now == 100 ? 500 : 200).s);
        alert_store_free(st);
    }
}

static void reports_before_resume_do_not_override_peer(void **state)
{
    (void)state;
    for (int64_t received = 10; received <= 11; received++) {
        struct alert_store *st = new_store();
        struct alert_slot *s = NULL;
        (void)report(st, A, received, 900);
        alert_store_mark_sources_stale(st, at(10));
        assert_int_equal(
            alert_store_merge_times(st, at(20), alert_store_at(st, 0)->fp, at(20), at(20), &s),
            received == 10 ? ALERT_CHANGED : ALERT_OLDER);
        alert_store_free(st);
    }
}

static void end_from_other_source_is_explicit_and_revives_nothing(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    const struct alert_spec guessed = { .labels = { &name, 1 },
                                        .ends_at = at(300),
                                        .updated_at = at(1),
                                        .timeout = true,
                                        .source = A };
    (void)alert_store_put(st, at(1), &guessed, &s);
    assert_false(report_via_peer(st, B, 2, 100));
    const struct alert_spec ended = {
        .labels = { &name, 1 }, .ends_at = at(9), .updated_at = at(10), .source = A
    };
    assert_int_equal(alert_store_put(st, at(10), &ended, &s), ALERT_RESENT);
    assert_false(s->timeout);
    assert_false(report_via_peer(st, B, 101, 900)); /* The alert has already expired. */
    assert_int_equal(report(st, A, 102, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void failed_source_resolves_only_alerts_it_kept_firing(void **state)
{
    (void)state;
    static const struct {
        int64_t other_ends, dies;
        uint64_t dead;
        bool ends;
    } cases[] = { { 20, 20, B, true },
                  { 21, 20, B, false },
                  { 20, 20, 9, false },
                  { 20, 239, B, true },
                  { 20, 240, B, false } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct alert_store *st = new_store();
        (void)report(st, A, 1, 900);
        assert_false(report_via_peer(st, B, 2, 240) ||
                     report_via_peer(st, 3, 2, cases[i].other_ends));
        (void)report(st, A, 10, 10);
        (void)report(st, ANONYMOUS, 11, 900);
        assert_int_equal(alert_store_remove_source(st, at(cases[i].dies), cases[i].dead,
                                                   &(uint32_t){ 0 }) != NULL,
                         cases[i].ends);
        assert_null(alert_store_remove_source(st, at(cases[i].dies), cases[i].dead,
                                              &(uint32_t){ 0 })); /* The source has been removed. */
        alert_store_free(st);
    }
}

static void untracked_source_is_not_broadcast(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    for (uint64_t source = 1; source <= 65; source++)
        (void)report(st, source, 1, 900);
    assert_int_equal(alert_store_source_updates(st)->n, 64);
    (void)report(st, 1, 10, 10);
    (void)report(st, 65, 10, 900); /* The source replaces a resolved one and is new to the peers. */
    assert_int_equal(alert_store_source_updates(st)->n, 66);
    (void)report(st, 65, 11, 900);
    assert_int_equal(alert_store_source_updates(st)->n, 66);
    alert_store_free(st);
}

static void peer_resolution_resolves_first_and_last_source(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    (void)report(st, ANONYMOUS, 1, 900);
    assert_false(report_via_peer(st, A, 2, 900) || report_via_peer(st, B, 2, 900));
    assert_int_equal(
        alert_store_merge_times(st, at(5), alert_store_at(st, 0)->fp, at(5), at(5), &s),
        ALERT_CHANGED);
    (void)report(st, 3, 6, 900);
    assert_int_equal(report(st, 3, 8, 8), ALERT_RESOLVED);
    alert_store_free(st);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(single_source_resolves_its_alert),
        cmocka_unit_test(alert_resolves_when_no_source_is_firing),
        cmocka_unit_test(inactive_source_counts_until_its_end_time),
        cmocka_unit_test(latest_anonymous_update_wins),
        cmocka_unit_test(failed_source_is_ignored),
        cmocka_unit_test(outdated_peer_does_not_resolve_alert),
        cmocka_unit_test(concurrent_resolutions_resolve_alert),
        cmocka_unit_test(source_start_end_and_renewal_are_broadcast),
        cmocka_unit_test(source_renewal_is_broadcast_well_before_expiry),
        cmocka_unit_test(source_is_rebroadcast_after_a_third_of_validity),
        cmocka_unit_test(alert_lasts_until_latest_source_end),
        cmocka_unit_test(node_failure_resolves_only_after_current_resolution),
        cmocka_unit_test(pending_end_resolves_sole_source_and_creates_no_alert),
        cmocka_unit_test(pending_extends_but_never_starts_an_alert),
        cmocka_unit_test(indirect_resolutions_are_left_to_peers),
        cmocka_unit_test(source_65_only_replaces_a_resolved_source),
        cmocka_unit_test(reports_before_resume_do_not_override_peer),
        cmocka_unit_test(end_from_other_source_is_explicit_and_revives_nothing),
        cmocka_unit_test(failed_source_resolves_only_alerts_it_kept_firing),
        cmocka_unit_test(untracked_source_is_not_broadcast),
        cmocka_unit_test(peer_resolution_resolves_first_and_last_source),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
