/* Tests the label index by comparing it with a plain table while alerts are added and removed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/label_index_int.h"
#include "base/rng.h"

#include <stdio.h>

enum { SLOTS = 300, VALUES = 7, MANY = 3000 };

struct fixture {
    struct label_index x;
    struct alert *alerts[MANY]; /* NULL: not in the index */
};

static bool has(void *arg, uint32_t slot, uint32_t hash)
{
    const struct fixture *w = arg;
    return w->alerts[slot] && alert_label_index_has(w->alerts[slot], hash);
}

static struct alert *alert_of(unsigned team, uint32_t own)
{
    char team_text[12], own_text[12];
    snprintf(team_text, sizeof team_text, "t%u", team);
    snprintf(own_text, sizeof own_text, "o%u", own);
    struct label l[] = { { STR("own"), str_c(own_text) }, { STR("team"), str_c(team_text) } };
    const struct alert_spec spec = { .labels = { l, 2 } };
    return alert_new(NULL, &spec);
}

static bool found(const struct label_index *x, struct str name, struct str value, uint32_t slot,
                  size_t *n)
{
    const uint32_t *v;
    *n = alert_label_index_find(x, name, value, &v);
    for (size_t i = 0; i < *n; i++)
        if (v[i] == slot)
            return true;
    return false;
}

static void every_alert_is_found_by_each_of_its_labels(void **state)
{
    (void)state;
    struct fixture w = { 0 };
    struct rng rng;
    size_t n, living = 0;
    rng_seed(&rng, 5);
    for (int round = 0; round < 20000; round++) {
        uint32_t slot = (uint32_t)rng_below(&rng, SLOTS);
        struct alert *a = w.alerts[slot];
        if (a) {
            /* The store also unlists a slot before removing it from the index. */
            w.alerts[slot] = NULL;
            alert_label_index_remove(&w.x, a, slot, has, &w);
            alert_release(a);
        } else {
            w.alerts[slot] = alert_of((unsigned)rng_below(&rng, VALUES), slot);
            alert_label_index_add(&w.x, w.alerts[slot], slot);
        }
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        if (w.alerts[slot]) {
            living++;
            assert_true(
                found(&w.x, STR("team"), alert_label_value(w.alerts[slot], STR("team")), slot, &n));
            assert_true(n <= 2 * SLOTS); /* X2 */
            assert_true(
                found(&w.x, STR("own"), alert_label_value(w.alerts[slot], STR("own")), slot, &n));
        }
    assert_true(living > SLOTS / 4);
    for (uint32_t slot = 0; slot < SLOTS; slot++)
        if (w.alerts[slot]) {
            struct alert *a = w.alerts[slot];
            w.alerts[slot] = NULL;
            alert_label_index_remove(&w.x, a, slot, has, &w);
            alert_release(a);
        }
    for (size_t i = 0; i < LABEL_INDEX_SHARDS; i++)
        assert_int_equal(w.x.shards[i].count, 0);
    alert_label_index_deinit(&w.x);
}

static void unknown_label_finds_nothing(void **state)
{
    (void)state;
    struct fixture w = { 0 };
    size_t n;
    assert_false(found(&w.x, STR("team"), STR("t1"), 0, &n));
    w.alerts[3] = alert_of(1, 3);
    alert_label_index_add(&w.x, w.alerts[3], 3);
    assert_true(found(&w.x, STR("team"), STR("t1"), 3, &n));
    assert_int_equal(n, 1);
    (void)found(&w.x, STR("team"), STR("t2"), 3, &n);
    assert_int_equal(n, 0);

    /* Name and value must not be hashed as one string. */
    (void)found(&w.x, STR("t1"), STR("team"), 3, &n);
    assert_int_equal(n, 0);
    alert_release(w.alerts[3]);
    alert_label_index_deinit(&w.x);
}

static void add(struct fixture *w, unsigned team, uint32_t slot)
{
    w->alerts[slot] = alert_of(team, slot);
    alert_label_index_add(&w->x, w->alerts[slot], slot);
}

static void drop(struct fixture *w, uint32_t slot)
{
    struct alert *a = w->alerts[slot];
    w->alerts[slot] = NULL;
    alert_label_index_remove(&w->x, a, slot, has, w);
    alert_release(a);
}

static size_t named(const struct fixture *w, const char *team)
{
    const uint32_t *v;
    return alert_label_index_find(&w->x, STR("team"), str_c(team), &v);
}

static void list_is_swept_when_over_half_and_over_16_are_stale(void **state)
{
    (void)state;
    static const struct {
        uint32_t alerts, swept_at;
    } cases[] = { { 18, 17 }, { 20, 17 }, { 40, 21 }, { 41, 21 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w = { 0 };
        const uint32_t n = cases[i].alerts, left = n - cases[i].swept_at;
        for (uint32_t slot = 0; slot < n; slot++)
            add(&w, 1, slot);
        for (uint32_t gone = 0; gone < cases[i].swept_at; gone++) {
            assert_int_equal(named(&w, "t1"), n);
            drop(&w, n - 1 - gone);
        }
        assert_int_equal(named(&w, "t1"), left);
        for (uint32_t slot = 0; slot < left; slot++) {
            assert_true(found(&w.x, STR("team"), STR("t1"), slot, &(size_t){ 0 }));
            drop(&w, slot);
        }
        assert_int_equal(named(&w, "t1"), 0);
        alert_label_index_deinit(&w.x);
    }
}

static void sweep_removes_duplicate_and_reused_slots(void **state)
{
    (void)state;
    struct fixture w = { 0 };
    for (uint32_t slot = 0; slot < 4; slot++)
        add(&w, 1, slot);
    drop(&w, 3);
    add(&w, 2, 3);
    for (uint32_t i = 0; i < 15; i++) {
        drop(&w, i % 2);
        add(&w, 1, i % 2);
    }
    assert_int_equal(named(&w, "t1"), 19);
    drop(&w, 2);
    assert_int_equal(named(&w, "t1"), 2);
    drop(&w, 0);
    drop(&w, 1);
    drop(&w, 3);
    alert_label_index_deinit(&w.x);
}

/* Uses enough labels to cause collisions within the shards. */
static void label_removal_keeps_others_and_reuses_lists(void **state)
{
    (void)state;
    static struct fixture w;
    size_t n;
    for (int round = 0; round < 2; round++) {
        for (uint32_t slot = 0; slot < MANY; slot++)
            add(&w, slot / 2, slot);
        assert_int_equal(w.x.lists_count, MANY / 2);
        for (size_t i = 0; i < LABEL_INDEX_SHARDS; i++)
            assert_in_range(w.x.shards[i].count, 1, MANY / 16);
        for (uint32_t slot = 0; slot < MANY; slot++) {
            assert_true(
                found(&w.x, STR("own"), alert_label_value(w.alerts[slot], STR("own")), slot, &n) &&
                n == 1);
            assert_true(found(&w.x, STR("team"), alert_label_value(w.alerts[slot], STR("team")),
                              slot, &n) &&
                        n == 2);
            drop(&w, slot);
        }
    }
    alert_label_index_deinit(&w.x);
}

static void removing_absent_alert_keeps_other_alerts(void **state)
{
    (void)state;
    struct fixture w = { 0 };
    w.alerts[2] = alert_of(1, 2);
    drop(&w, 2);
    add(&w, 1, 1);
    w.alerts[2] = alert_of(1, 2);
    drop(&w, 2);
    assert_int_equal(named(&w, "t1"), 1);
    drop(&w, 1);
    alert_label_index_deinit(&w.x);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_alert_is_found_by_each_of_its_labels),
        cmocka_unit_test(unknown_label_finds_nothing),
        cmocka_unit_test(list_is_swept_when_over_half_and_over_16_are_stale),
        cmocka_unit_test(sweep_removes_duplicate_and_reused_slots),
        cmocka_unit_test(label_removal_keeps_others_and_reuses_lists),
        cmocka_unit_test(removing_absent_alert_keeps_other_alerts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
