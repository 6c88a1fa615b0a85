/* The index of labels beside a plain table, through churn. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/label_index_int.h"
#include "base/rng.h"

#include <stdio.h>

enum { SLOTS = 300, VALUES = 7, MANY = 3000 };

struct world {
    struct label_index x;
    struct alert *alerts[MANY]; /* NULL: not in the index */
};

static bool has(void *arg, uint32_t slot, uint32_t hash)
{
    const struct world *w = arg;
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
    struct world w = { 0 };
    struct rng rng;
    size_t n, living = 0;
    rng_seed(&rng, 5);
    for (int round = 0; round < 20000; round++) {
        uint32_t slot = (uint32_t)rng_below(&rng, SLOTS);
        struct alert *a = w.alerts[slot];
        if (a) {
            w.alerts[slot] = NULL; /* as the store does: off the list first */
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

static void a_label_that_nobody_has_finds_nothing(void **state)
{
    (void)state;
    struct world w = { 0 };
    size_t n;
    assert_false(found(&w.x, STR("team"), STR("t1"), 0, &n));
    w.alerts[3] = alert_of(1, 3);
    alert_label_index_add(&w.x, w.alerts[3], 3);
    assert_true(found(&w.x, STR("team"), STR("t1"), 3, &n));
    assert_int_equal(n, 1);
    (void)found(&w.x, STR("team"), STR("t2"), 3, &n);
    assert_int_equal(n, 0);
    (void)found(&w.x, STR("t1"), STR("team"), 3, &n); /* name and value are not one text */
    assert_int_equal(n, 0);
    alert_release(w.alerts[3]);
    alert_label_index_deinit(&w.x);
}

static void add(struct world *w, unsigned team, uint32_t slot)
{
    w->alerts[slot] = alert_of(team, slot);
    alert_label_index_add(&w->x, w->alerts[slot], slot);
}

static void drop(struct world *w, uint32_t slot)
{
    struct alert *a = w->alerts[slot];
    w->alerts[slot] = NULL;
    alert_label_index_remove(&w->x, a, slot, has, w);
    alert_release(a);
}

static size_t named(const struct world *w, const char *team)
{
    const uint32_t *v;
    return alert_label_index_find(&w->x, STR("team"), str_c(team), &v);
}

static void a_list_is_swept_when_more_than_half_and_more_than_sixteen_are_gone(void **state)
{
    (void)state;
    static const struct {
        uint32_t alerts, swept_at;
    } cases[] = { { 18, 17 }, { 20, 17 }, { 40, 21 }, { 41, 21 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world w = { 0 };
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

static void a_sweep_leaves_each_slot_once_and_none_that_has_another_label_now(void **state)
{
    (void)state;
    struct world w = { 0 };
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

/* Enough of them that they crowd each other in their shards. */
static void labels_that_go_leave_the_others_found_and_their_lists_to_new_ones(void **state)
{
    (void)state;
    static struct world w;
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

static void an_alert_that_is_not_there_takes_no_other_along(void **state)
{
    (void)state;
    struct world w = { 0 };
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
        cmocka_unit_test(a_label_that_nobody_has_finds_nothing),
        cmocka_unit_test(a_list_is_swept_when_more_than_half_and_more_than_sixteen_are_gone),
        cmocka_unit_test(a_sweep_leaves_each_slot_once_and_none_that_has_another_label_now),
        cmocka_unit_test(labels_that_go_leave_the_others_found_and_their_lists_to_new_ones),
        cmocka_unit_test(an_alert_that_is_not_there_takes_no_other_along),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
