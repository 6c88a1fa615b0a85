/* Tests the comparison of rule groups on reload, the limits on template expansion, and the
 * isolation of rule queries from concurrent scrapes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/storage/memory.h"
#include "rules/rules_int.h"

static struct rule_group *group_of(const struct rule_group_spec *spec)
{
    struct err err = { 0 };
    struct rule_group *g = rule_group_new(spec, &err);
    if (!g)
        fail_msg("%s", err.text);
    return g;
}

static void rule_groups_are_equal_only_if_all_settings_match(void **state)
{
    (void)state;
    struct label a[] = { { STR("a"), STR("1") } }, b[] = { { STR("a"), STR("2") } };
    const struct rule_spec one = { .name = STR("r"), .expr = STR("x") },
                           two = { .is_alert = true,
                                   .name = STR("A"),
                                   .expr = STR("y > 1"),
                                   .for_ms = 5,
                                   .keep_firing_ms = 6,
                                   .labels = { a, 1 },
                                   .annotations = { a, 1 } };
    const struct rule_group_spec group = { .file = STR("f"),
                                           .name = STR("g"),
                                           .interval_ms = 10000,
                                           .query_offset_ms = RULE_OFFSET_DEFAULT };
    enum { RULES = 2, OF_RULE = 7, OF_GROUP = 5 };
    struct rule_spec rules[1 + OF_RULE + OF_GROUP][RULES];
    struct rule_group_spec specs[ARRAY_LEN(rules)];
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        rules[i][0] = one;
        rules[i][1] = two;
        specs[i] = group;
        specs[i].rules = rules[i];
        specs[i].rules_count = RULES;
    }

    /* Variant 0 is the original. Variants 1 to 7 change the second rule, and 8 to 12 the group. */
    rules[1][1].is_alert = false, rules[1][1].for_ms = rules[1][1].keep_firing_ms = 0,
    rules[1][1].annotations.n = 0;
    rules[2][1].name = STR("B");
    rules[3][1].expr = STR("y > 2");
    rules[4][1].for_ms = 6;
    rules[5][1].keep_firing_ms = 5;
    rules[6][1].labels.v = b;
    rules[7][1].annotations.v = b;
    specs[8].file = STR("f2");
    specs[9].name = STR("g2");
    specs[10].interval_ms = 10001;
    specs[11].limit = 1;
    specs[12].rules_count = 1;
    struct rule_group *first = group_of(&specs[0]);
    for (size_t i = 0; i < ARRAY_LEN(specs); i++) {
        struct rule_group *g = group_of(&specs[i]);
        if (rule_group_eq(first, g) != (i == 0) || rule_group_eq(g, first) != (i == 0))
            fail_msg("difference %zu", i);
        rule_group_release(g);
    }
    rule_group_release(first);
}

/* Records one letter per rule: 'k' if the alert has the expected label, 'e' if the label is an
 * error, and '-' if there is no alert. */
static void record_outcome(void *arg, const struct rule_view *v)
{
    struct str text = v->alerts_count ? labels_get(v->alerts[0]->labels, STR("a")) : STR_EMPTY;
    buf_byte(arg, str_eq(text, STR("ok"))                          ? 'k'
                  : str_contains(text, STR("combined step limit")) ? 'e'
                  : v->alerts_count                                ? '?'
                                                                   : '-');
}

/* Creates a group with one alerting rule per label template, and evaluates it twice. `want` has one
 * letter per rule: 'k' if the label is "ok", 'e' for a step limit error, and '-' for no alert. */
static void expect_template_outcomes(struct rule_env w, bool of_api, const char *const *texts,
                                     const char *want)
{
    struct label labels[8];
    struct rule_spec rules[8];
    size_t n = strlen(want);
    for (size_t i = 0; i < n; i++) {
        labels[i] = (struct label){ STR("a"), str_c(texts[i]) };
        rules[i] = (struct rule_spec){ .is_alert = true,
                                       .name = str_of(&"ABCDEFGH"[i], 1),
                                       .expr = STR("vector(1)"),
                                       .labels = { &labels[i], 1 } };
    }
    struct rule_group *g = group_of(&(struct rule_group_spec){ .name = STR("g"),
                                                               .rules = rules,
                                                               .rules_count = n,
                                                               .interval_ms = 1000,
                                                               .of_api = of_api });
    w.storage = memory_storage_new();
    for (rule_time at = RULE_NS_PER_SECOND; at <= 2 * RULE_NS_PER_SECOND;
         at += RULE_NS_PER_SECOND) {
        struct buf got = { 0 };
        rule_group_evaluate(g, &w, &(struct rule_tick){ .at = at, .now = at });
        rule_group_read(g, &(struct rule_reader){ .arg = &got, .rule = record_outcome });
        assert_string_equal(got.p, want);
        buf_deinit(&got);
    }
    rule_group_release(g);
    memory_storage_free(w.storage);
}

#define PLAIN "{{ if $value }}ok{{ end }}"
#define LOOP  "{{ range 10000 }}{{ end }}ok"

/* Each letter is the outcome of one template: 'k' for success and 'e' for a step limit error. In an
 * API group, the second heavy template exhausts the shared limit. LOOP (10,000 iterations) then
 * fails too, while PLAIN fits into the 4096 steps that every expansion is allowed. */
static void templates_of_ruler_api_group_share_one_step_limit(void **state)
{
    (void)state;

    /* This template costs about 24 million steps but runs quickly. */
    const char *heavy = "{{ if match \"a.{300}\" (printf \"%320000s\" \"\") }}{{ end }}ok";
    const char *const texts[] = { LOOP, heavy, heavy, LOOP, PLAIN };
    expect_template_outcomes((struct rule_env){ 0 }, /*of_api=*/true, texts, "kkeek");
    expect_template_outcomes((struct rule_env){ 0 }, /*of_api=*/false, texts, "kkkkk");
}

struct stopper {
    _Atomic int stop;
    enum promql_stop how;
};

static void stop_after_a_query(void *arg, const struct rule_report *r)
{
    struct stopper *s = arg;
    (void)r;
    s->stop = (int)s->how;
}

static size_t renew(void *arg, struct str query)
{
    (void)query;
    ((struct stopper *)arg)->stop = PROMQL_CONTINUE;
    return 0;
}

/* The stop flag is set after each rule's query, before its template runs. A timeout fails only the
 * long template of an API group ('e'), and the others succeed ('k'). Cancellation leaves no alert
 * ('-'). */
static void interrupted_rule_templates_create_no_new_alert(void **state)
{
    (void)state;
    const char *const texts[] = { PLAIN, LOOP };
    struct stopper s = { .how = PROMQL_TIMED_OUT };
    const struct rule_env w = {
        .query.stop = &s.stop, .arg = &s, .query_begins = renew, .report = stop_after_a_query
    };
    expect_template_outcomes(w, /*of_api=*/false, texts, "kk");
    expect_template_outcomes(w, /*of_api=*/true, texts, "ke");
    s.how = PROMQL_CANCELLED;
    expect_template_outcomes(w, /*of_api=*/false, texts, "--");
    s.stop = PROMQL_CONTINUE;
    expect_template_outcomes(w, /*of_api=*/false, (const char *const[]){ "{{ query \"1\" }}" },
                             "-"); /* A new alert would replace the existing one. */
}

/* The second heavy template exhausts the group's limit, which leaves each expansion its own 4096
 * steps. A query costs 1024, so three succeed ('k') and five fail ('e'). */
static void template_query_counts_toward_step_limit(void **state)
{
    (void)state;
    const char *heavy = "{{ if match \"a.{300}\" (printf \"%320000s\" \"\") }}{{ end }}ok";
    const char *const texts[] = { heavy, heavy, "{{ range 3 }}{{ $r := query \"1\" }}{{ end }}ok",
                                  "{{ range 5 }}{{ $r := query \"1\" }}{{ end }}ok" };
    expect_template_outcomes((struct rule_env){ 0 }, /*of_api=*/true, texts, "keke");
}

static void rule_group_with_invalid_expression_is_rejected(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { { .name = STR("r"), .expr = STR("x") },
                                       { .name = STR("s"), .expr = STR("(") } };
    struct err err;
    assert_null(rule_group_new(
        &(struct rule_group_spec){ .name = STR("g"), .rules = rules, .rules_count = 2 }, &err));
    assert_string_equal(err.text,
                        "group \"g\", rule \"s\": 1:2: parse error: unclosed left parenthesis");
}

/* A scrape of a and b that starts before the evaluation and commits when a rule's query ends. Both
 * samples have the number of the scrape as their value. */
struct scraper {
    struct storage *storage;
    int64_t scrapes;
};

static void scrape_concurrently(void *arg, const struct rule_report *r)
{
    static const char *const names[] = { "a", "b" };
    struct scraper *s = arg;
    struct appender *a;
    struct err err;
    (void)r;
    assert_true(storage_appender(s->storage, NULL, &a, &err));
    s->scrapes++;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const struct label ls[] = { { STR("__name__"), str_c(names[i]) },
                                    { STR("job"), STR("j") } };
        series_ref ref = 0;
        assert_int_equal(
            append_sample(a, &ref, &(struct labels){ ls, 2 }, s->scrapes, (double)s->scrapes),
            APPEND_OK);
    }
    assert_true(append_commit(a, &err));
}

static void count_alerts(void *arg, const struct rule_view *v)
{
    *(size_t *)arg += v->alerts_count;
}

/* After each rule's query, a scrape commits a new, equal value for a and b. The alert would fire if
 * it saw the old `a`, which the earlier rules have read, together with the new `b`. */
static void rule_sees_all_or_none_of_a_scrape(void **state)
{
    (void)state;
    const struct rule_spec rules[] = {
        { .name = STR("r"), .expr = STR("a") },
        { .name = STR("s"), .expr = STR("a") },
        { .is_alert = true, .name = STR("Torn"), .expr = STR("a != b") }
    };
    struct scraper s = { .storage = memory_storage_new() };
    const struct rule_env w = { .storage = s.storage, .arg = &s, .report = scrape_concurrently };
    struct rule_group *g = group_of(&(struct rule_group_spec){
        .name = STR("g"), .rules = rules, .rules_count = ARRAY_LEN(rules) });
    size_t alerts = 0;
    for (rule_time at = RULE_NS_PER_SECOND; at <= 3 * RULE_NS_PER_SECOND;
         at += RULE_NS_PER_SECOND) {
        rule_group_evaluate(g, &w, &(struct rule_tick){ .at = at, .now = at });
        rule_group_read(g, &(struct rule_reader){ .arg = &alerts, .rule = count_alerts });
    }
    assert_int_equal(alerts, 0);
    rule_group_release(g);
    memory_storage_free(s.storage);
}

static void read_empty_since(void *arg, const struct rule_view *view)
{
    *(rule_time *)arg = view->empty_selectors.n ? view->empty_since : RULE_NEVER;
}

static void empty_since_lasts_until_series_appear_or_the_query_changes(void **state)
{
    (void)state;
    /* The group is reloaded before each evaluation. `x` has one sample, at minute 10. */
    static const struct {
        const char *expr;
        int minute, since_minute; /* 0 if the rule is not marked. */
    } steps[] = { { "y", 1, 1 }, { "y", 2, 1 }, { "x", 3, 3 }, { "x", 10, 0 }, { "x", 20, 20 } };
    const rule_time minute = 60 * RULE_NS_PER_SECOND;
    const struct rule_env env = { .storage = memory_storage_new() };
    const struct label name = { STR("__name__"), STR("x") };
    const struct labels labels = { &name, 1 };
    struct appender *appender;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(env.storage, NULL, &appender, &err));
    assert_int_equal(append_sample(appender, &ref, &labels, 600000, 1), APPEND_OK);
    assert_true(append_commit(appender, &err));

    struct rule_group *previous = NULL;
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        const struct rule_spec rule = { .name = STR("r"), .expr = str_c(steps[i].expr) };
        struct rule_group *group = group_of(&(struct rule_group_spec){
            .name = STR("g"), .rules = &rule, .rules_count = 1, .interval_ms = 60000 });
        if (previous)
            rule_group_inherit(group, previous);
        rule_group_release(previous);
        previous = group;

        const rule_time at = steps[i].minute * minute;
        rule_time since = 0;
        rule_group_evaluate(group, &env, &(struct rule_tick){ .at = at, .now = at });
        rule_group_read(group, &(struct rule_reader){ .arg = &since, .rule = read_empty_since });
        assert_true(since == (steps[i].since_minute ? steps[i].since_minute * minute : RULE_NEVER));
    }
    rule_group_release(previous);
    memory_storage_free(env.storage);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rule_groups_are_equal_only_if_all_settings_match),
        cmocka_unit_test(templates_of_ruler_api_group_share_one_step_limit),
        cmocka_unit_test(interrupted_rule_templates_create_no_new_alert),
        cmocka_unit_test(template_query_counts_toward_step_limit),
        cmocka_unit_test(rule_group_with_invalid_expression_is_rejected),
        cmocka_unit_test(rule_sees_all_or_none_of_a_scrape),
        cmocka_unit_test(empty_since_lasts_until_series_appear_or_the_query_changes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
