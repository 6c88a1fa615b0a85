/* Tests the parsing and validation of rule files, and their conversion to group specifications. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "rules/rule_file.h"

#include <string.h>

static const struct rule_file_options options = { .names = NAMES_UTF8 };

/* Checks that parsing fails. `want` holds all error messages, joined with "|". */
static void rejects(const char *text, const char *want)
{
    struct rule_file f;
    struct buf message = { 0 };
    assert_false(rule_file_parse(&f, str_c(text), &options));
    for (size_t i = 0; i < f.errors_count; i++)
        buf_printf(&message, "%s%.*s", i ? "|" : "", STR_ARG(f.errors[i].text));
    buf_byte(&message, '\0');
    assert_string_equal(message.p, want);
    buf_deinit(&message);
    rule_file_deinit(&f);
}

static void parsed_rule_file_converts_to_rule_group_definitions(void **state)
{
    (void)state;
    static const char text[] =
        "groups:\n"
        "- name: a\n"
        "  interval: 30s\n"
        "  query_offset: 0s\n"
        "  limit: 5\n"
        "  labels: {team: x, zone: g}\n"
        "  rules:\n"
        "  - {record: 'a:b', expr: up, labels: {team: y}}\n"
        "  - {alert: Down, expr: up == 0, for: 5m, keep_firing_for: 1m,\n"
        "     annotations: {summary: '{{ $labels.job }} {{ $value | humanize }}'}}\n"
        "- name: b\n";
    struct rule_file f;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(rule_file_parse(&f, str_c(text), &options));
    assert_int_equal(f.groups_count, 2);
    struct rule_group_spec s = rule_file_spec(&f, 0, STR("x.yml"), 60000, &a);
    assert_true(s.interval_ms == 30000 && s.query_offset_ms == 0 && s.limit == 5 &&
                s.rules_count == 2);
    assert_true(str_eq(labels_get(s.rules[0].labels, STR("team")), STR("y")));
    assert_true(str_eq(labels_get(s.rules[0].labels, STR("zone")), STR("g")));
    assert_true(s.rules[1].is_alert && s.rules[1].for_ms == 300000 &&
                s.rules[1].keep_firing_ms == 60000);
    s = rule_file_spec(&f, 1, STR("x.yml"), 60000, &a);
    assert_true(s.interval_ms == 60000 && s.query_offset_ms == RULE_OFFSET_DEFAULT &&
                s.rules_count == 0);
    arena_deinit(&a);
    rule_file_deinit(&f);
}

static void ruler_groups_accept_partial_response_strategy(void **state)
{
    (void)state;
    static const struct rule_file_options of_ruler = { .names = NAMES_UTF8, .of_ruler = true };
    static const char text[] = "groups: [{name: a, partial_response_strategy: Warn}, {name: b, "
                               "partial_response_strategy: ABORT}, {name: c}]";
    struct rule_file f;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(rule_file_parse(&f, str_c(text), &of_ruler));
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(rule_file_spec(&f, i, STR("x.yml"), 60000, &a).partial, i == 0);
    rule_file_deinit(&f);
    assert_false(rule_file_parse(&f, STR("groups: [{name: a, partial_response_strategy: maybe}]"),
                                 &of_ruler));
    rule_file_deinit(&f);

    /* The field is not allowed without the ruler option. */
    assert_false(rule_file_parse(&f, str_c(text), &options));
    rule_file_deinit(&f);
    arena_deinit(&a);
}

static void every_rule_file_error_is_reported_with_its_position(void **state)
{
    (void)state;
    rejects("groups:\n- name: a\n  rules:\n  - {record: x, expr: 'sum('}\n  - {alert: y, expr: up, "
            "annotations: {s: '{{ $x }}'}}\n",
            "line 4: groups[0].rules[0].expr: rule \"x\": could not parse expression: 1:5: parse "
            "error: unclosed left parenthesis|line 5: groups[0].rules[1].annotations: rule \"y\": "
            "\"s\": template: __alert_y:1: undefined variable \"$x\"");
    rejects("groups:\n- name: a\n  rules: [{expr: up}]\n- name: a\n",
            "line 3: groups[0].rules[0].alert: one of 'record' or 'alert' must be set|line 4: "
            "groups[1].name: \"a\" is repeated in the same file");
    rejects("groups:\n- name: a\n  rules: [{record: 'x{}', expr: up, for: 1m, labels: {__name__: "
            "y}}]\n",
            "line 3: groups[0].rules[0].for: rule \"x{}\": invalid field 'for' in recording "
            "rule|line 3: groups[0].rules[0].record: rule \"x{}\": braces present in the recording "
            "rule name; should it be in expr?: x{}|line 3: groups[0].rules[0].labels: rule "
            "\"x{}\": invalid label name: __name__");
    rejects("groups:\n- nam: a\n", "line 2: groups[0].nam: unknown key; did you mean name?");
}

static void rule_file_errors_of_both_passes_are_reported_once(void **state)
{
    (void)state;
    rejects("groups:\n- name: a\n  interval: 5\n  rules: [{alert: A, fro: 1m, expr: (}]\n",
            "line 3: groups[0].interval: not a valid duration string: \"5\"; expected a duration "
            "such as 30s or 1h30m|line 4: groups[0].rules[0].fro: unknown key; did you mean "
            "for?|line 4: groups[0].rules[0].expr: rule \"A\": could not parse expression: 1:2: "
            "parse error: unclosed left parenthesis");
}

static void rule_file_nulls_are_ignored_and_extra_documents_detected(void **state)
{
    (void)state;
    struct rule_file f;
    assert_true(rule_file_parse(
        &f, STR("groups:\n- null\n- name: a\n  rules: [null, {record: x, expr: up}]\n---\n{\n"),
        &options));
    assert_int_equal(f.groups_count, 1);
    assert_int_equal(f.groups[0].rules_count, 1);
    assert_true(f.doc.has_more_documents);
    rule_file_deinit(&f);
}

static void unknown_rule_file_fields_can_be_ignored(void **state)
{
    (void)state;
    struct rule_file f;
    const struct rule_file_options lenient = { .ignores_unknown = true };
    assert_true(rule_file_parse(&f, STR("groups:\n- {name: a, owner: me}\nkind: x\n"), &lenient));
    assert_int_equal(f.groups_count, 1);
    rule_file_deinit(&f);
}

static void rule_group_labels_merge_and_negative_limit_is_ignored(void **state)
{
    (void)state;
    struct rule_file f;
    struct buf got = { 0 };
    assert_true(rule_file_parse(&f,
                                STR("groups:\n"
                                    "- {name: g, limit: 1, labels: {b: g, d: g, e: g}, rules: "
                                    "[{alert: A, expr: x, labels: {a: r, d: ''}}]}\n"
                                    "- {name: h, limit: -1, labels: {a: g}, rules: [{record: r, "
                                    "expr: x, labels: {c: r, d: r}}]}\n"),
                                &options));
    for (size_t i = 0; i < 2; i++) {
        const struct rule_group_spec s = rule_file_spec(&f, i, STR("x.yml"), 1, &f.arena);
        buf_printf(&got, "%zu %d", s.limit, s.rules[0].is_alert);
        labels_write(&got, s.rules[0].labels);
    }

    /* Each group gives its limit, is_alert and the rule's labels, which override the group's. */
    assert_string_equal(got.p,
                        "1 1{a=\"r\", b=\"g\", d=\"\", e=\"g\"}0 0{a=\"g\", c=\"r\", d=\"r\"}");
    buf_deinit(&got);
    rule_file_deinit(&f);
}

/* Parses `head` followed by `rules` copies of `rule`, and returns the number of errors. */
static size_t count_parse_errors(const char *head, const char *rule, size_t rules,
                                 const struct rule_file_options *o)
{
    struct rule_file f;
    struct buf text = { 0 };
    buf_c(&text, head);
    while (rules--)
        buf_printf(&text, "  - %s\n", rule);
    const bool ok = rule_file_parse(&f, buf_view(&text), o);
    const size_t n = f.errors_count;
    assert_int_equal(ok, n == 0);
    rule_file_deinit(&f);
    buf_deinit(&text);
    return n;
}

static void rule_file_errors_are_bounded(void **state)
{
    (void)state;
    assert_int_equal(count_parse_errors("groups:\n- name: g\n  rules:\n", "alert: A",
                                        BIND_ERRORS_MAX + 1, &options),
                     BIND_ERRORS_MAX);
}

/* A regular expression that fails to compile uses an eighth of the budget. A group from the ruler
 * API therefore stops at the ninth of 12 invalid rules. A rule file reports all 12. */
static void regexes_of_ruler_api_group_share_one_cost_limit(void **state)
{
    (void)state;
    const char *rule = "{alert: A, expr: 'x{a=~\"(\"}'}";
    assert_int_equal(count_parse_errors("name: g\nrules:\n", rule, 12,
                                        &(struct rule_file_options){ .is_group = true }),
                     9);
    assert_int_equal(count_parse_errors("groups:\n- name: g\n  rules:\n", rule, 12, &options), 12);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parsed_rule_file_converts_to_rule_group_definitions),
        cmocka_unit_test(ruler_groups_accept_partial_response_strategy),
        cmocka_unit_test(every_rule_file_error_is_reported_with_its_position),
        cmocka_unit_test(rule_file_errors_of_both_passes_are_reported_once),
        cmocka_unit_test(rule_file_nulls_are_ignored_and_extra_documents_detected),
        cmocka_unit_test(unknown_rule_file_fields_can_be_ignored),
        cmocka_unit_test(rule_group_labels_merge_and_negative_limit_is_ignored),
        cmocka_unit_test(rule_file_errors_are_bounded),
        cmocka_unit_test(regexes_of_ruler_api_group_share_one_cost_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
