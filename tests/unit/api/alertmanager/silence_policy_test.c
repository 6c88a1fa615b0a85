/* Tests the silence policy. The expected values come from docs/reference/roles.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "api/alertmanager/silence_policy.h"

#define HOUR_MS INT64_C(3600000)

static const struct wire_time now = { .s = 1800000000 };

/* Returns whether a policy with the maximum duration max_ms permits a silence that ends ends_in_ms
 * from now. */
static bool permits_times(int64_t max_ms, struct wire_time starts_at, int64_t ends_in_ms)
{
    struct err err = { 0 };
    const struct silence_policy policy = { .max_duration_ms = max_ms };
    const struct silence_spec spec = { .starts_at = starts_at,
                                       .ends_at = wire_time_add_ms(now, ends_in_ms) };
    return silence_policy_check(&policy, &spec, now, &err);
}

/* The policy allows one hour, plus a tolerance for clock skew. */
static void duration_counts_from_the_later_of_start_and_now(void **state)
{
    (void)state;
    const int64_t limit_ms = HOUR_MS + SILENCE_POLICY_SKEW_MS;
    const struct wire_time past = wire_time_add_ms(now, -5 * HOUR_MS);
    const struct wire_time future = wire_time_add_ms(now, 5 * HOUR_MS);

    assert_true(permits_times(HOUR_MS, past, limit_ms));
    assert_false(permits_times(HOUR_MS, past, limit_ms + 1));
    assert_true(permits_times(HOUR_MS, future, 5 * HOUR_MS + limit_ms));
    assert_false(permits_times(HOUR_MS, future, 5 * HOUR_MS + limit_ms + 1));

    /* A maximum of 0 means no limit. */
    assert_true(permits_times(0, now, 100000 * HOUR_MS));
}

/* Returns whether a policy that requires matchers on alertname and team permits a silence with
 * alertname="A" and the given matcher. */
static bool permits_matcher(enum match_op op, const char *name, const char *value)
{
    static const struct str required[] = { STR_INIT("alertname"), STR_INIT("team") };
    struct err err = { 0 };
    struct matcher list[] = { { .op = MATCH_EQ, .name = STR("alertname"), .value = STR("A") },
                              { .op = op, .name = str_c(name), .value = str_c(value) } };
    const struct matchers set = { list, 2 };
    const struct silence_policy policy = { .required_matchers = { required, 2 } };
    const struct silence_spec spec = { .sets = &set, .sets_count = 1 };
    return silence_policy_check(&policy, &spec, now, &err);
}

/* The helper's policy requires a matcher on the label team. */
static void required_label_needs_an_equality_with_a_value(void **state)
{
    (void)state;
    assert_true(permits_matcher(MATCH_EQ, "team", "db"));
    assert_false(permits_matcher(MATCH_EQ, "job", "db"));
    assert_false(permits_matcher(MATCH_EQ, "team", ""));
    assert_false(permits_matcher(MATCH_NE, "team", "db"));
    assert_false(permits_matcher(MATCH_RE, "team", ".*"));
    assert_false(permits_matcher(MATCH_NRE, "team", "db"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(duration_counts_from_the_later_of_start_and_now),
        cmocka_unit_test(required_label_needs_an_equality_with_a_value),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
