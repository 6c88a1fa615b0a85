/* Tests rule validation, and behaviour that the recorded cases do not cover: memory sharing, order
 * and limits on names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/relabel.h"

static struct arena arena;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    return 0;
}

static const struct str one_source[] = { STR_INIT("a") };
#define FROM_A            .source_labels = one_source, .source_labels_count = 1
#define ACTION(name)      .action_text = STR_INIT(name), .has_action = true
#define REGEX(text)       .regex_text = STR_INIT(text), .has_regex = true
#define REPLACEMENT(text) .replacement = STR_INIT(text), .has_replacement = true
#define TARGET(text)      .target_label = STR_INIT(text)

static void invalid_relabel_rules_fail_with_prometheus_messages(void **state)
{
    (void)state;
    static const struct {
        struct relabel_rule rule;
        enum name_validation names;
        const char *error;
    } cases[] = {
        { { .action_text = STR_INIT(""), .has_action = true },
          NAMES_UTF8,
          "relabel action cannot be empty" },
        { { ACTION("foo") }, NAMES_UTF8, "unknown relabel action \"foo\"" },
        { { ACTION("hashmod"), TARGET("x") },
          NAMES_UTF8,
          "relabel configuration for hashmod requires non-zero modulus" },
        { { FROM_A },
          NAMES_UTF8,
          "relabel configuration for replace action requires 'target_label' value" },
        { { ACTION("DropEqual") },
          NAMES_UTF8,
          "relabel configuration for dropequal action requires 'target_label' value" },
        { { TARGET("a-b") }, NAMES_LEGACY, "\"a-b\" is invalid 'target_label' for replace action" },
        { { TARGET("${1}-b") },
          NAMES_LEGACY,
          "\"${1}-b\" is invalid 'target_label' for replace action" },
        { { ACTION("lowercase"), TARGET("x"), REPLACEMENT("y") },
          NAMES_UTF8,
          "'replacement' can not be set for lowercase action" },
        { { ACTION("labelmap"), REPLACEMENT("a b") },
          NAMES_LEGACY,
          "\"a b\" is invalid 'replacement' for labelmap action" },
        { { ACTION("labelmap"), REPLACEMENT("") },
          NAMES_UTF8,
          "\"\" is invalid 'replacement' for labelmap action" },
        { { ACTION("keepequal"), TARGET("x"), REGEX("(.*)") },
          NAMES_UTF8,
          "keepequal action requires only 'source_labels' and `target_label`, and no other "
          "fields" },
        { { ACTION("labeldrop"), FROM_A, REGEX("x") },
          NAMES_UTF8,
          "labeldrop action requires only 'regex', and no other fields" },
        { { ACTION("keep"), REGEX("a(") },
          NAMES_UTF8,
          "error parsing regexp: missing closing ): `^(?s:a()$`" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct relabel_rule rule = cases[i].rule;
        struct err err = { 0 };
        assert_false(relabel_rule_prepare(&rule, cases[i].names, &err));
        assert_string_equal(err.text, cases[i].error);
        assert_null(rule.re);
    }
}

static void relabel_legacy_label_names_may_hold_variables(void **state)
{
    (void)state;
    struct relabel_rule rule = { TARGET("x_${1}_$name") };
    struct err err = { 0 };
    assert_true(relabel_rule_prepare(&rule, NAMES_LEGACY, &err));
    relabel_rule_deinit(&rule);
}

static struct labels apply(struct relabel_rule rule, enum name_validation names, struct labels in,
                           bool *kept)
{
    struct err err = { 0 };
    struct labels out = { 0 };
    if (!relabel_rule_prepare(&rule, names, &err))
        fail_msg("%s", err.text);
    *kept = relabel_apply(&rule, 1, in, &arena, &out);
    relabel_rule_deinit(&rule);
    return out;
}

static void text_is(struct labels ls, const char *want)
{
    struct buf b = { 0 };
    labels_write_prometheus(&b, ls);
    assert_string_equal(b.p, want);
    buf_deinit(&b);
}

static struct label input_v[] = { { STR_INIT("a"), STR_INIT("x") },
                                  { STR_INIT("c"), STR_INIT("x") } };
static const struct labels input = { input_v, 2 };

/* `input` is {a="x", c="x"}, and neither rule changes it. */
static void relabeling_returns_unchanged_labels_without_copy(void **state)
{
    (void)state;
    bool kept;
    struct labels out = apply((struct relabel_rule){ ACTION("keep"), FROM_A, REGEX("x|y") },
                              NAMES_UTF8, input, &kept);
    assert_true(kept);
    assert_ptr_equal(out.v, input.v);
    out = apply((struct relabel_rule){ FROM_A, TARGET("c") }, NAMES_UTF8, input, &kept);
    assert_ptr_equal(out.v, input.v); /* Setting the same value does not copy. */
}

/* Three rules add a label, remove a label and remove all labels. `input` stays {a="x", c="x"}. */
static void relabel_input_is_not_modified(void **state)
{
    (void)state;
    bool kept;
    text_is(apply((struct relabel_rule){ FROM_A, TARGET("b") }, NAMES_UTF8, input, &kept),
            "{a=\"x\", b=\"x\", c=\"x\"}");
    text_is(apply((struct relabel_rule){ TARGET("a"), REPLACEMENT("") }, NAMES_UTF8, input, &kept),
            "{c=\"x\"}");
    text_is(
        apply((struct relabel_rule){ ACTION("labeldrop"), REGEX(".") }, NAMES_UTF8, input, &kept),
        "{}");
    text_is(input, "{a=\"x\", c=\"x\"}");
}

/* `input` is {a="x", c="x"}. The first target expands to "x-y", a valid UTF-8 name. The second
 * expands to an empty name, because the default regex has only one group. */
static void relabeling_skips_invalid_expanded_target_label(void **state)
{
    (void)state;
    bool kept;
    struct relabel_rule rule = { FROM_A, TARGET("${1}-y") };
    text_is(apply(rule, NAMES_UTF8, input, &kept), "{a=\"x\", c=\"x\", \"x-y\"=\"x\"}");
    struct relabel_rule empty = { FROM_A, TARGET("$2") };
    text_is(apply(empty, NAMES_UTF8, input, &kept), "{a=\"x\", c=\"x\"}");
}

/* The regex has 10,000 long alternatives, followed by "x", which is the value of label a. */
static void relabel_regex_may_exceed_query_regex_limit(void **state)
{
    (void)state;
    bool kept;
    struct buf names = { 0 };
    for (unsigned i = 0; i < 10000; i++)
        buf_printf(&names, "m%x_requests_in_flight_total|", i * 2654435761u);
    buf_c(&names, "x");
    struct relabel_rule rule = { ACTION("keep"), FROM_A, .regex_text = buf_view(&names),
                                 .has_regex = true };
    apply(rule, NAMES_UTF8, input, &kept);
    assert_true(kept);
    buf_deinit(&names);
}

static void relabel_hashmod_uses_last_eight_md5_bytes(void **state)
{
    (void)state;
    bool kept;
    struct relabel_rule rule = { ACTION("hashmod"), FROM_A, TARGET("h"), .modulus = 1000 };
    /* md5("x") = 9dd4e461268c8034 f5c8564e155c67a6 */
    text_is(apply(rule, NAMES_UTF8, input, &kept), "{a=\"x\", c=\"x\", h=\"726\"}");
}

/* The value is "straße İǆ". Each character maps to exactly one character, so ß does not become
 * SS. */
static void relabel_case_actions_convert_each_character(void **state)
{
    (void)state;
    bool kept;
    struct label v[] = { { STR_INIT("a"), STR_INIT("stra\xC3\x9F"
                                                   "e \xC4\xB0\xC7\x86") } };
    struct labels in = { v, 1 };

    text_is(apply((struct relabel_rule){ ACTION("uppercase"), FROM_A, TARGET("a") }, NAMES_UTF8, in,
                  &kept),
            "{a=\"STRA\xC3\x9F"
            "E \xC4\xB0\xC7\x84\"}");
    text_is(apply((struct relabel_rule){ ACTION("lowercase"), FROM_A, TARGET("a") }, NAMES_UTF8, in,
                  &kept),
            "{a=\"stra\xC3\x9F"
            "e i\xC7\x86\"}");
}

/* `input` has a="x", so the first rule drops it. With only the second rule, or none, it is kept. */
static void relabeling_stops_at_first_drop(void **state)
{
    (void)state;
    struct relabel_rule rules[] = { { ACTION("drop"), FROM_A, REGEX("x") },
                                    { TARGET("z"), REPLACEMENT("1") } };
    struct err err = { 0 };
    struct labels out;

    for (size_t i = 0; i < ARRAY_LEN(rules); i++)
        assert_true(relabel_rule_prepare(&rules[i], NAMES_UTF8, &err));
    assert_false(relabel_apply(rules, 2, input, &arena, &out));
    assert_true(relabel_apply(rules + 1, 1, input, &arena, &out));
    assert_true(relabel_apply(rules, 0, input, &arena, &out));
    for (size_t i = 0; i < ARRAY_LEN(rules); i++)
        relabel_rule_deinit(&rules[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(invalid_relabel_rules_fail_with_prometheus_messages),
        cmocka_unit_test(relabel_legacy_label_names_may_hold_variables),
        cmocka_unit_test(relabeling_returns_unchanged_labels_without_copy),
        cmocka_unit_test(relabel_input_is_not_modified),
        cmocka_unit_test(relabeling_skips_invalid_expanded_target_label),
        cmocka_unit_test(relabel_regex_may_exceed_query_regex_limit),
        cmocka_unit_test(relabel_hashmod_uses_last_eight_md5_bytes),
        cmocka_unit_test(relabel_case_actions_convert_each_character),
        cmocka_unit_test(relabeling_stops_at_first_drop),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
