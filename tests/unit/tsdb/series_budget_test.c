/* Tests the admission of new series. The expected values are calculated from the thresholds in
 * internals/admission.md, for a limit of one million bytes and series of 1,000 bytes. */
#include "tsdb/head/series_budget_int.h"

#include "lib/fake_memory.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define SERIES 1000

static struct fixture {
    struct series_budget budget;
    struct fake_memory memory;
    uint64_t head_bytes;
} f;

static void begin(uint64_t other_bytes)
{
    f = (struct fixture){ .memory.live_bytes = other_bytes };
    f.budget.memory = fake_memory_policy(&f.memory, 1000000);
}

static void end(void)
{
    memory_policy_free(f.budget.memory);
    series_budget_deinit(&f.budget);
}

/* Offers up to `count` series of one source, and returns the number that were accepted. */
static unsigned offer_series(uint64_t source, enum memory_class class, unsigned count)
{
    const struct series_origin origin = { .source = source, .class = class };
    unsigned n = 0;
    for (; n < count && series_budget_admit(&f.budget, origin, f.head_bytes) == MEMORY_GRANT; n++) {
        series_budget_charge(&f.budget, origin, SERIES);
        f.head_bytes += SERIES;
        f.memory.live_bytes += SERIES;
    }
    return n;
}

/* A series takes 1 kB, and 240 of 1000 kB are in use. A target may add series while the usage plus
 * a quarter of its own growth is within 740 kB. Sources that have not grown therefore still find
 * room. */
static void growing_target_leaves_series_memory_for_others(void **state)
{
    (void)state;
    begin(/*other_bytes=*/240000);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 5000), 400); /* 240 + n + n / 4 <= 740 */
    assert_int_equal(offer_series(2, MEMORY_SERIES, 5000), 80);
    assert_int_equal(offer_series(3, MEMORY_SERIES, 10), 10);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 1), 0);
    assert_int_equal(offer_series(4, MEMORY_RECEIVED_SERIES, 1), 1);
    assert_int_equal(offer_series(5, MEMORY_RULES, 40), 40);

    /* The memory of removed series is still measured, but can be used again. */
    assert_int_equal(offer_series(6, MEMORY_SERIES, 1), 0);
    f.head_bytes = 0;
    assert_int_equal(offer_series(6, MEMORY_SERIES, 10), 10);
    end();
}

/* A series takes 1 kB, and 240 of 1000 kB are in use. Received series from 1900 different sources
 * stop at 720 kB, which leaves room for a scrape target. */
static void sender_with_many_names_leaves_series_memory_for_targets(void **state)
{
    (void)state;
    begin(/*other_bytes=*/240000);
    unsigned accepted = 0;
    for (uint64_t source = 100; source < 2000; source++) {
        accepted += offer_series(source, MEMORY_RECEIVED_SERIES, 1);
        series_budget_age(&f.budget, (wall_ms)source * SERIES_BUDGET_HALF_LIFE_MS / 100);
    }
    assert_in_range(accepted, 479, 481); /* 240 + n <= 720 */
    assert_int_equal(offer_series(1, MEMORY_SERIES, 10), 10);
    end();
}

/* No memory is measured as used yet, but the head's series are already charged 700 of the 1000
 * kB. */
static void series_that_will_outgrow_the_limit_are_rejected(void **state)
{
    (void)state;
    begin(/*other_bytes=*/0);
    f.head_bytes = 700000;
    assert_int_equal(offer_series(1, MEMORY_SERIES, 1), 0);
    end();
}

/* Two sources add 200 series of 1 kB each. A quarter of a source's growth counts against the
 * threshold of 740 kB. Three half-lives reduce that growth to 25 kB, but only for the source that
 * was not rejected meanwhile. */
static void series_growth_of_a_target_decays_unless_it_is_rejected(void **state)
{
    wall_ms now = 1000;
    (void)state;
    begin(/*other_bytes=*/200000);
    series_budget_age(&f.budget, now);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 200) + offer_series(2, MEMORY_SERIES, 200),
                     400);
    f.memory.live_bytes = 720000;

    /* Source 1 is stable and source 2 keeps trying. */
    for (int i = 0; i < 3; i++) {
        assert_int_equal(offer_series(2, MEMORY_SERIES, 1), 0);
        series_budget_age(&f.budget, now + SERIES_BUDGET_HALF_LIFE_MS - 1);
        series_budget_age(&f.budget, now += SERIES_BUDGET_HALF_LIFE_MS);
    }
    assert_int_equal(offer_series(2, MEMORY_SERIES, 1), 0);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 100), 11); /* 720 + n + (25 + n) / 4 <= 740 */

    for (int i = 0; i < 12; i++)
        series_budget_age(&f.budget, now += SERIES_BUDGET_HALF_LIFE_MS);
    assert_int_equal(f.budget.growth.table.count, 0);
    end();
}

/* Many small rules reach the largest head. The metrics process is killed at a use of 900 kB. */
static void admitted_series_are_replayed_unless_memory_is_short(void **state)
{
    (void)state;
    begin(/*other_bytes=*/80000);
    uint64_t source = 1;
    while (offer_series(source, MEMORY_RULES, 1) == 1)
        source++;
    assert_true(series_budget_allows_replay(&f.budget, f.head_bytes));

    f.memory.live_bytes = 870000;
    assert_false(series_budget_allows_replay(&f.budget, f.head_bytes));
    end();
}

/* ---- Many targets. The limit is 100 MB, of which 20 MB are in use at first. ---- */

enum { MB = 1000000, PODS = 200, SHOP = 1, DATABASE = 3 };

struct pod {
    uint64_t source;
    struct append_target target;
};

static struct pod new_pod(uint64_t job)
{
    static uint64_t last_source = 1000;
    return (struct pod){ .source = ++last_source, .target = { .job = job, .is_new = true } };
}

static void begin_with_pods(struct pod *pods, size_t count)
{
    f = (struct fixture){ .memory.live_bytes = 20 * MB };
    f.budget.memory = fake_memory_policy(&f.memory, 100 * MB);
    for (size_t i = 0; i < count; i++)
        pods[i] = new_pod(SHOP);
}

/* Offers the new series of one scrape. If metric is NULL, each has a name of its own. Returns true
 * if all were accepted. */
static bool scrape(struct pod *pod, const char *metric, unsigned count)
{
    static uint64_t last_name;
    uint64_t rejected = 0;
    for (unsigned i = 0; i < count; i++) {
        last_name++;
        const struct series_origin origin = {
            .source = pod->source,
            .class = MEMORY_SERIES,
            .target = pod->target,
            .metric = metric ? str_c(metric) : str_of((const char *)&last_name, sizeof last_name),
        };
        if (series_budget_admit(&f.budget, origin, f.head_bytes) != MEMORY_GRANT) {
            rejected++;
            continue;
        }
        series_budget_charge(&f.budget, origin, SERIES);
        f.head_bytes += SERIES;
        f.memory.live_bytes += SERIES;
    }
    pod->target.rejected_series = rejected;
    pod->target.is_new &= rejected > 0;
    return rejected == 0;
}

/* Returns true if all pods stored all their series. */
static bool scrape_all(struct pod *pods, size_t count, const char *metric, unsigned series)
{
    bool stored = true;
    for (size_t i = 0; i < count; i++)
        stored &= scrape(&pods[i], metric, series);
    return stored;
}

/* Returns true if a new target has all its series after at most two scrapes. */
static bool admits_target(uint64_t job, const char *metric, unsigned count)
{
    struct pod pod = new_pod(job);
    return scrape(&pod, metric, count) ||
           scrape(&pod, metric, (unsigned)pod.target.rejected_series);
}

/* Each scrape has 1,500 new series, so only about 30 of the first scrapes fit. */
static void explosion_in_new_pods_leaves_room_for_healthy_targets(void **state)
{
    (void)state;
    struct pod pods[PODS];
    begin_with_pods(pods, PODS);
    for (int round = 0; round < 3; round++)
        assert_false(scrape_all(pods, PODS, "requests", 1500));

    struct pod other_job = new_pod(DATABASE), same_job = new_pod(SHOP);
    assert_true(admits_target(SHOP, "requests", 20));
    assert_true(scrape(&same_job, "rows", 1500));
    assert_true(scrape(&other_job, "requests", 1500));
    end();
}

/* Each scrape brings 20 more series, for an hour after the memory has become short. */
static void continuing_explosion_leaves_room_for_healthy_targets(void **state)
{
    (void)state;
    const char *const metrics[] = { "requests", NULL };
    for (size_t i = 0; i < ARRAY_LEN(metrics); i++) {
        struct pod pods[PODS], established = new_pod(SHOP);
        begin_with_pods(pods, PODS);
        assert_true(scrape(&established, "requests", 1500));
        while (scrape_all(pods, PODS, metrics[i], 20))
            continue;
        for (wall_ms period = 1; period <= 7; period++) {
            assert_false(scrape_all(pods, PODS, metrics[i], 20));
            series_budget_age(&f.budget, period * SERIES_BUDGET_HALF_LIFE_MS);
        }

        struct pod other_job = new_pod(DATABASE), same_job = new_pod(SHOP);
        assert_true(scrape(&established, "requests", 5));
        assert_true(scrape(&same_job, "requests", 1500));
        assert_true(scrape(&other_job, "rows", 1500));
        end();
    }
}

static void explosion_of_names_in_new_pods_leaves_room_for_other_jobs(void **state)
{
    (void)state;
    struct pod pods[PODS], other_job = new_pod(DATABASE);
    begin_with_pods(pods, PODS);
    for (int round = 0; round < 3; round++)
        assert_false(scrape_all(pods, PODS, /*metric=*/NULL, 1500));
    assert_true(admits_target(SHOP, "requests", 20));
    assert_true(scrape(&other_job, "rows", 1500));
    end();
}

static void one_exploding_target_leaves_room_for_same_metric(void **state)
{
    (void)state;
    struct pod pods[PODS];
    begin_with_pods(pods, PODS);
    assert_true(scrape_all(pods, PODS, "requests", 20));
    assert_false(scrape(&pods[0], "requests", 100000));
    assert_true(scrape(&pods[1], "requests", 1000));
    end();
}

/* The rollout ends at 68% of the limit, where queries still run. A few series follow later. */
static void rollout_of_healthy_pods_is_not_rejected(void **state)
{
    (void)state;
    struct pod pods[PODS];
    begin_with_pods(pods, PODS);
    for (size_t i = 0; i < PODS; i++)
        assert_true(scrape(&pods[i], /*metric=*/NULL, 240));
    assert_true(scrape_all(pods, PODS, "errors", 5));
    end();
}

static void pools_are_forgotten_after_the_explosion(void **state)
{
    (void)state;
    struct pod pods[PODS];
    begin_with_pods(pods, PODS);
    assert_false(scrape_all(pods, PODS, "requests", 1500));
    for (wall_ms period = 1; period <= 20; period++)
        series_budget_age(&f.budget, period * SERIES_BUDGET_HALF_LIFE_MS);
    assert_int_equal(f.budget.growth.table.count + f.budget.shares.count, 0);
    assert_true(admits_target(SHOP, "requests", 1500));
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(explosion_in_new_pods_leaves_room_for_healthy_targets),
        cmocka_unit_test(continuing_explosion_leaves_room_for_healthy_targets),
        cmocka_unit_test(explosion_of_names_in_new_pods_leaves_room_for_other_jobs),
        cmocka_unit_test(one_exploding_target_leaves_room_for_same_metric),
        cmocka_unit_test(rollout_of_healthy_pods_is_not_rejected),
        cmocka_unit_test(pools_are_forgotten_after_the_explosion),
        cmocka_unit_test(growing_target_leaves_series_memory_for_others),
        cmocka_unit_test(sender_with_many_names_leaves_series_memory_for_targets),
        cmocka_unit_test(series_that_will_outgrow_the_limit_are_rejected),
        cmocka_unit_test(series_growth_of_a_target_decays_unless_it_is_rejected),
        cmocka_unit_test(admitted_series_are_replayed_unless_memory_is_short),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
