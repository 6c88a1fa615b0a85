/* Tests which windows a replica requests, and what it then still lacks. The expectations come from
 * docs/developers/internals/sample-copy.md. */
#include "longterm/copy/plan.h"

#include "base/mem.h"
#include "base/rng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { MINUTE = 60000, HOUR = 60 * MINUTE, START = 49 * HOUR, SCRAPED = START + 20000 };

static const struct str hosts[] = { STR_INIT("a"), STR_INIT("b") };

/* Returns the plan of a replica with an empty disk. Its two peers have had all samples since 0. */
static struct copy_plan plan_at(wall_ms now)
{
    const struct copy_start start = { .at = START,
                                      .newest_sample = INT64_MIN,
                                      .first_scrapes_ms = SCRAPED - START,
                                      .recent_window_ms = 2 * HOUR,
                                      .old_window_ms = 18 * HOUR };
    struct copy_plan plan;
    copy_plan_init(&plan, &start, STR_EMPTY);
    copy_plan_set_members(&plan, (mono_ms){ 0 }, (struct str_list){ hosts, 2 });
    for (size_t i = 0; i < 2; i++) {
        plan.peers[i].kind = COPY_PEER_REPLICA;
        plan.peers[i].is_reachable = true;
        plan.peers[i].state.now = now;
    }
    return plan;
}

static void expect_copy(struct copy_plan *plan, size_t peer, int64_t mint, int64_t maxt)
{
    struct interval window;
    assert_ptr_equal(copy_plan_next(plan, (mono_ms){ 0 }, &window), &plan->peers[peer]);
    assert_int_equal(window.mint, mint);
    assert_int_equal(window.maxt, maxt);
    copy_plan_copied(plan, (mono_ms){ 0 }, window);
}

static bool rules_wait(struct copy_plan *plan)
{
    copy_plan_update(plan, (mono_ms){ 0 });
    return copy_status_recent(&plan->status, (mono_ms){ 0 }) == COPY_RECENT_AWAITED;
}

static bool is_stuck(struct copy_plan *plan)
{
    copy_plan_update(plan, (mono_ms){ 0 });
    return copy_status_is_failing(&plan->status, (mono_ms){ HOUR });
}

static void windows_are_aligned_and_newest_first(void **state)
{
    (void)state;
    struct copy_plan plan = plan_at(START);
    expect_copy(&plan, 0, 48 * HOUR, START - MINUTE - 1);
    expect_copy(&plan, 0, 46 * HOUR, 48 * HOUR - 1);
    expect_copy(&plan, 0, 44 * HOUR, 46 * HOUR - 1);
    expect_copy(&plan, 0, 36 * HOUR, 44 * HOUR - 1);

    plan.peers[0].state.now = SCRAPED + COPY_COMMIT_MS;
    expect_copy(&plan, 0, START - MINUTE, SCRAPED);
    expect_copy(&plan, 0, 18 * HOUR, 36 * HOUR - 1);
    assert_true(rules_wait(&plan));
    expect_copy(&plan, 0, 0, 18 * HOUR - 1);
    assert_false(rules_wait(&plan));
    assert_int_equal(plan.missing.n, 0);
    copy_plan_deinit(&plan);
}

static void replicas_that_start_together_do_not_wait(void **state)
{
    (void)state;
    struct copy_plan plan = plan_at(START);
    copy_plan_forget_before(&plan, START - 30000);
    assert_true(rules_wait(&plan));

    for (size_t i = 0; i < 2; i++)
        intervals_add(&plan.peers[i].state.missing,
                      (struct interval){ START - 31000, SCRAPED - 1000 });
    assert_false(rules_wait(&plan));
    assert_false(is_stuck(&plan));
    copy_plan_deinit(&plan);
}

static void rules_do_not_wait_for_a_waiting_peer(void **state)
{
    (void)state;
    struct copy_plan plan = plan_at(START);
    plan.peers[0].state.is_waiting = plan.peers[1].state.is_waiting = true;
    assert_false(rules_wait(&plan));
    copy_plan_deinit(&plan);
}

static void window_that_fails_everywhere_does_not_block_older_ones(void **state)
{
    (void)state;
    struct copy_plan plan = plan_at(START);
    intervals_add(&plan.peers[0].failed, (struct interval){ 46 * HOUR, START });
    assert_false(is_stuck(&plan));
    expect_copy(&plan, 1, 48 * HOUR, START - MINUTE - 1);

    intervals_add(&plan.peers[1].failed, (struct interval){ 46 * HOUR, START });
    assert_true(is_stuck(&plan));
    expect_copy(&plan, 0, 44 * HOUR, 46 * HOUR - 1);
    copy_plan_deinit(&plan);
}

static void lost_peers_are_reported_for_15_minutes(void **state)
{
    (void)state;
    struct copy_plan plan = plan_at(START);
    copy_plan_set_members(&plan, (mono_ms){ 14 * MINUTE }, (struct str_list){ 0 });
    assert_true(is_stuck(&plan));
    assert_false(rules_wait(&plan));

    copy_plan_set_members(&plan, (mono_ms){ 16 * MINUTE }, (struct str_list){ 0 });
    assert_false(is_stuck(&plan));
    assert_true(intervals_contain(&plan.missing, 0, SCRAPED));
    copy_plan_deinit(&plan);
}

static void member_that_is_listed_again_is_one_peer(void **state)
{
    (void)state;
    struct copy_plan plan = plan_at(START);
    copy_plan_set_members(&plan, (mono_ms){ 0 }, (struct str_list){ hosts, 2 });
    assert_int_equal(plan.peers_count, 2);
    copy_plan_deinit(&plan);
}

static bool lacks(const struct copy_peer *peer, wall_ms t)
{
    return t < peer->state.oldest || intervals_overlap(&peer->state.missing, t, t);
}

static void only_what_all_peers_lack_stays_missing(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        struct copy_plan plan = plan_at(START + HOUR);
        for (size_t i = 0; i < 12; i++) {
            const wall_ms from = (wall_ms)rng_below(&rng, START);
            struct copy_state *peer = &plan.peers[i % 2].state;
            intervals_add(&peer->missing,
                          (struct interval){ from, from + (int64_t)rng_below(&rng, 9 * HOUR) });
            peer->oldest = (wall_ms)rng_below(&rng, 5 * HOUR);
        }

        struct interval window;
        for (size_t windows = 0; copy_plan_next(&plan, (mono_ms){ 0 }, &window); windows++) {
            assert_true(windows < 100);
            copy_plan_copied(&plan, (mono_ms){ 0 }, window);
        }

        for (wall_ms t = 0; t <= START; t += MINUTE)
            assert_int_equal(intervals_overlap(&plan.missing, t, t),
                             lacks(&plan.peers[0], t) && lacks(&plan.peers[1], t));
        assert_false(rules_wait(&plan) || is_stuck(&plan));
        copy_plan_deinit(&plan);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(windows_are_aligned_and_newest_first),
        cmocka_unit_test(replicas_that_start_together_do_not_wait),
        cmocka_unit_test(rules_do_not_wait_for_a_waiting_peer),
        cmocka_unit_test(window_that_fails_everywhere_does_not_block_older_ones),
        cmocka_unit_test(lost_peers_are_reported_for_15_minutes),
        cmocka_unit_test(member_that_is_listed_again_is_one_peer),
        cmocka_unit_test(only_what_all_peers_lack_stays_missing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
