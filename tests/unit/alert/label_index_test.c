/* Tests the label index while alerts are added and removed. Each alert has a `team` label, which it
 * shares with others, and an `instance` label of its own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/label_index_int.h"
#include "base/rng.h"

#include <stdio.h>

enum { SLOTS_MAX = 3000, RED_TEAM = 1, BLUE_TEAM = 2 };

static struct label_index label_index;
static struct alert *alerts[SLOTS_MAX]; /* The alert in each slot, or NULL. */

static struct alert *new_alert(uint32_t slot, unsigned team)
{
    char instance_text[12], team_text[12];
    snprintf(instance_text, sizeof instance_text, "%u", slot);
    snprintf(team_text, sizeof team_text, "%u", team);
    const struct label labels[] = { { STR("instance"), str_c(instance_text) },
                                    { STR("team"), str_c(team_text) } };
    return alert_new(NULL, &(struct alert_spec){ .labels = { labels, 2 } });
}

static void add_to_slot(uint32_t slot, unsigned team)
{
    alerts[slot] = new_alert(slot, team);
    alert_label_index_add(&label_index, alerts[slot], slot);
}

static bool slot_has_label(void *arg, uint32_t slot, uint32_t label_hash)
{
    (void)arg;
    return alerts[slot] && alert_label_index_has(alerts[slot], label_hash);
}

/* Like the store, this empties the slot before it updates the index. */
static void clear_slot(uint32_t slot)
{
    struct alert *alert = alerts[slot];
    alerts[slot] = NULL;
    alert_label_index_remove(&label_index, alert, slot, slot_has_label, NULL);
    alert_release(alert);
}

static void clear_all_slots(void)
{
    for (uint32_t slot = 0; slot < SLOTS_MAX; slot++)
        if (alerts[slot])
            clear_slot(slot);
}

static int setup(void **state)
{
    (void)state;
    label_index = (struct label_index){ 0 };
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    clear_all_slots();
    alert_label_index_deinit(&label_index);
    return 0;
}

/* Returns the length of the team's list, which may include stale entries. */
static size_t count_candidates(unsigned team)
{
    char text[12];
    snprintf(text, sizeof text, "%u", team);
    const uint32_t *slots;
    return alert_label_index_find(&label_index, STR("team"), str_c(text), &slots);
}

static void assert_found_by(const char *name, uint32_t slot, size_t candidates_max)
{
    const struct str value = alert_label_value(alerts[slot], str_c(name));
    const uint32_t *slots;
    const size_t count = alert_label_index_find(&label_index, str_c(name), value, &slots);
    assert_in_range(count, 1, candidates_max);
    for (size_t i = 0; i < count; i++)
        if (slots[i] == slot)
            return;
    fail_msg("slot %u is not found by %s", slot, name);
}

/* Adds and removes alerts at random. A lookup may also return stale entries, but their number must
 * stay bounded. Removing all alerts empties the index. */
static void every_alert_is_found_by_each_of_its_labels(void **state)
{
    (void)state;
    enum { SLOTS = 300, TEAMS = 7 };
    struct rng rng;
    rng_seed(&rng, 5);
    for (int round = 0; round < 20000; round++) {
        const uint32_t slot = (uint32_t)rng_below(&rng, SLOTS);
        if (alerts[slot])
            clear_slot(slot);
        else
            add_to_slot(slot, (unsigned)rng_below(&rng, TEAMS));
    }

    size_t stored = 0;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        if (!alerts[slot])
            continue;
        stored++;
        assert_found_by("team", slot, /*candidates_max=*/2 * SLOTS);
        assert_found_by("instance", slot, /*candidates_max=*/2 * SLOTS);
    }
    assert_true(stored > SLOTS / 4);

    clear_all_slots();
    for (size_t i = 0; i < LABEL_INDEX_SHARDS; i++)
        assert_int_equal(label_index.shards[i].count, 0);
}

static void unknown_label_finds_nothing(void **state)
{
    (void)state;
    assert_int_equal(count_candidates(RED_TEAM), 0);

    add_to_slot(3, RED_TEAM);
    assert_found_by("team", /*slot=*/3, /*candidates_max=*/1);
    assert_int_equal(count_candidates(BLUE_TEAM), 0);

    /* Swapping the name and the value gives another label. */
    const uint32_t *slots;
    assert_int_equal(alert_label_index_find(&label_index, STR("3"), STR("instance"), &slots), 0);
}

/* A removed alert leaves a stale entry in the list of its label, until a sweep compacts the
 * list. */
static void list_is_swept_when_over_half_and_over_16_are_stale(void **state)
{
    (void)state;
    static const struct {
        uint32_t alerts, removals_until_sweep;
    } cases[] = {
        { .alerts = 18, .removals_until_sweep = 17 },
        { .alerts = 20, .removals_until_sweep = 17 },
        { .alerts = 40, .removals_until_sweep = 21 },
        { .alerts = 41, .removals_until_sweep = 21 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (uint32_t slot = 0; slot < cases[i].alerts; slot++)
            add_to_slot(slot, RED_TEAM);

        const uint32_t left = cases[i].alerts - cases[i].removals_until_sweep;
        for (uint32_t slot = left; slot < cases[i].alerts; slot++) {
            assert_int_equal(count_candidates(RED_TEAM), cases[i].alerts);
            clear_slot(slot);
        }
        assert_int_equal(count_candidates(RED_TEAM), left);

        for (uint32_t slot = 0; slot < left; slot++) {
            assert_found_by("team", slot, /*candidates_max=*/left);
            clear_slot(slot);
        }
        assert_int_equal(count_candidates(RED_TEAM), 0);
    }
}

/* A removal leaves a stale entry in the red team's list. Slot 3 moves to the blue team, and slots 0
 * and 1 are added again 15 times in total. That makes 16 stale entries, one too few for a sweep. */
static void sweep_removes_duplicate_and_reused_slots(void **state)
{
    (void)state;
    for (uint32_t slot = 0; slot < 4; slot++)
        add_to_slot(slot, RED_TEAM);
    clear_slot(3);
    add_to_slot(3, BLUE_TEAM);
    for (uint32_t i = 0; i < 15; i++) {
        clear_slot(i % 2);
        add_to_slot(i % 2, RED_TEAM);
    }
    assert_int_equal(count_candidates(RED_TEAM), 4 + 15);

    /* The 17th stale entry causes the sweep, which leaves the slots 0 and 1. */
    clear_slot(2);
    assert_int_equal(count_candidates(RED_TEAM), 2);
}

/* Uses enough labels to cause collisions within the shards. Each team has two alerts. Only a shared
 * label needs a list, so there is one per team. The second round must reuse the lists of the
 * first. */
static void label_removal_keeps_others_and_reuses_lists(void **state)
{
    (void)state;
    for (int round = 0; round < 2; round++) {
        for (uint32_t slot = 0; slot < SLOTS_MAX; slot++)
            add_to_slot(slot, /*team=*/slot / 2);
        assert_int_equal(label_index.lists_count, SLOTS_MAX / 2);
        for (size_t i = 0; i < LABEL_INDEX_SHARDS; i++)
            assert_in_range(label_index.shards[i].count, 1, SLOTS_MAX / 16);

        for (uint32_t slot = 0; slot < SLOTS_MAX; slot++) {
            assert_found_by("instance", slot, /*candidates_max=*/1);
            assert_found_by("team", slot, /*candidates_max=*/2);
            assert_int_equal(count_candidates(/*team=*/slot / 2), 2);
            clear_slot(slot);
        }
    }
}

/* Removes an alert that was never indexed, first from an empty index and then from one in which
 * another alert has the same team. */
static void removing_absent_alert_keeps_other_alerts(void **state)
{
    (void)state;
    enum { INDEXED = 1, NOT_INDEXED = 2 };
    alerts[NOT_INDEXED] = new_alert(NOT_INDEXED, RED_TEAM);
    clear_slot(NOT_INDEXED);

    add_to_slot(INDEXED, RED_TEAM);
    alerts[NOT_INDEXED] = new_alert(NOT_INDEXED, RED_TEAM);
    clear_slot(NOT_INDEXED);

    assert_int_equal(count_candidates(RED_TEAM), 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_alert_is_found_by_each_of_its_labels),
        TEST(unknown_label_finds_nothing),
        TEST(list_is_swept_when_over_half_and_over_16_are_stale),
        TEST(sweep_removes_duplicate_and_reused_slots),
        TEST(label_removal_keeps_others_and_reuses_lists),
        TEST(removing_absent_alert_keeps_other_alerts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
