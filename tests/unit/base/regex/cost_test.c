/* Tests the cost of patterns. The expected values are calculated by hand from the model in cost.c.
 * Replicas of different versions must agree on them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/regex/effort.h"

/* A literal or a character class costs one step for each input offset at which it can start. The
 * model counts 64 offsets from an unbounded repetition onwards. */
static void states_cost_one_step_for_each_possible_offset(void **state)
{
    (void)state;
    static const struct {
        const char *pattern;
        uint64_t steps;
    } rows[] = {
        { "", 0 },
        { "name", 1 },
        { "ab|cd|ef", 3 },
        { "[a-z]{10}", 10 },
        { ".*", 64 },
        { ".*name", 2 * 64 },
        { ".*[a-z]{10}", 11 * 64 },
        { "a?b", 1 + 2 }, /* b can start at two offsets. */
        { "(.*){1000}", 2000 * 64 },
        { "(?P<n>.*){1000}?", 2000 * 64 },
        { "(.*)(?i){1000}", 2000 * 64 },
        { "(.*)\\Q\\E{1000}", 2000 * 64 },
        /* The repetition operators in these patterns are ordinary characters. */
        { "[(.*){1000}]", 1 },
        { "[][:alpha:]*]", 1 },
        { "\\Q(.*){1000}", 1 },
        { "a{,5}", 1 },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const uint64_t steps = regex_cost(str_c(rows[i].pattern)).match_steps;
        if (steps != rows[i].steps)
            fail_msg("%s: %llu steps", rows[i].pattern, (unsigned long long)steps);
    }
}

static void compact_compilation_fits_large_classes(void **state)
{
    (void)state;
    static const char *const patterns[] = { "\\pL+",
                                            "(?i)\\PL{20}",
                                            "[^\\pL\\pN]{5}",
                                            ".{1000}",
                                            "(?i)\\W{1000}",
                                            "(?i)k{1000}",
                                            "(?i)[\u0100-\U00010fff]{100}" };
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        struct err err;
        struct regex *re = regex_compile_compact(str_c(patterns[i]), REGEX_ANCHORED, &err);
        if (!re)
            fail_msg("%s: %s", patterns[i], err.text);
        regex_release(re);
    }
}

/* The pattern has 3,000 alternatives of up to 167 bytes. Matching a value of about that length
 * must stay within the step limit. */
static void long_list_can_match_a_long_value(void **state)
{
    (void)state;
    struct buf list = { 0 };
    for (int i = 0; i < 3000; i++)
        buf_printf(&list, "%d.example.org/%0150d|", i, 0);

    struct err err;
    struct regex *re = regex_compile_compact(buf_view(&list), REGEX_ANCHORED, &err);
    assert_non_null(re);
    assert_true(regex_steps(re, /*bytes=*/170) < REGEX_STEPS_MAX);
    regex_release(re);
    buf_deinit(&list);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(states_cost_one_step_for_each_possible_offset),
        cmocka_unit_test(compact_compilation_fits_large_classes),
        cmocka_unit_test(long_list_can_match_a_long_value),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
