/* Checks rule evaluation over simulated time: alert state transitions, recorded series, templates,
 * and restoring `for` after a restart. */
#include "rules/rules.h"
#include "lib/cases.h"
#include "model/duration.h"
#include "model/storage/memory.h"
#include "promql/promql.h"
#include "promql/testscript.h"

#define GROUPS_MAX 16
#define STEP_MS    60000

/* A store, the rule groups that use it, and the results of the latest evaluations. */
struct run {
    struct arena arena;
    struct storage *store;
    struct rule_group *groups[GROUPS_MAX];
    size_t groups_count;
    struct rule_env env;
    struct script_line series[GROUPS_MAX * 4];
    size_t series_count;
    int64_t step_ms;
};

static void run_begin(struct run *run)
{
    *run = (struct run){ .step_ms = STEP_MS };
    arena_init(&run->arena, ARENA_NO_LIMIT);
    run->store = memory_storage_new();
    run->env = (struct rule_env){ .storage = run->store, .resend_ms = 60000 };
}

static void run_end(struct run *run)
{
    for (size_t i = 0; i < run->groups_count; i++)
        rule_group_release(run->groups[i]);
    memory_storage_free(run->store);
    arena_deinit(&run->arena);
}

/* ---- rules and series of a case ---- */

/* Returns the content of a string, or the JSON text of any other value. */
static struct str text_of(struct arena *arena, const json_t *value)
{
    if (json_is_string(value))
        return str_of(json_string_value(value), json_string_length(value));
    char *dumped = json_dumps(value, JSON_ENCODE_ANY);
    struct str text = arena_str(arena, str_c(dumped));
    free(dumped);
    return text;
}

static int64_t get_duration_ms(const json_t *object, const char *key)
{
    int64_t ms = 0;
    struct err err;
    struct str text = cases_get_str(object, key);
    ASSERT(!text.p || duration_parse(text, &ms, &err));
    return ms;
}

static int compare_label_names(const void *a, const void *b)
{
    return str_cmp(((const struct label *)a)->name, ((const struct label *)b)->name);
}

/* Converts a JSON object to sorted labels, and keeps empty values. Its members override those of
 * defaults. Either may be NULL. */
static struct labels labels_with_defaults(struct arena *arena, const json_t *object,
                                          const json_t *defaults)
{
    json_t *merged = json_object();
    json_object_update(merged, discard_const(defaults));
    json_object_update(merged, discard_const(object));

    struct label *labels = arena_alloc_array(arena, json_object_size(merged), sizeof *labels);
    size_t count = 0;
    const char *name;
    json_t *value;
    json_object_foreach (merged, name, value)
        labels[count++] = (struct label){ .name = arena_str(arena, str_c(name)),
                                          .value = arena_str(arena, text_of(arena, value)) };
    json_decref(merged);

    if (count)
        qsort(labels, count, sizeof *labels, compare_label_names);
    return (struct labels){ labels, count };
}

static struct labels get_labels(struct arena *arena, const json_t *object, const char *key)
{
    return labels_with_defaults(arena, json_object_get(object, key), NULL);
}

static bool add_group(struct run *run, const json_t *group, struct err *err)
{
    const json_t *rules = json_object_get(group, "rules");
    size_t count = json_array_size(rules);
    struct rule_spec *specs = arena_alloc_array(&run->arena, count, sizeof *specs);
    for (size_t i = 0; i < count; i++) {
        const json_t *rule = json_array_get(rules, i);
        struct str alert = cases_get_str(rule, "alert"), record = cases_get_str(rule, "record");
        specs[i] = (struct rule_spec){
            .is_alert = alert.p != NULL,
            .name = alert.p ? alert : record,
            .expr = text_of(&run->arena, json_object_get(rule, "expr")),
            .for_ms = get_duration_ms(rule, "for"),
            .keep_firing_ms = get_duration_ms(rule, "keep_firing_for"),
            .labels = labels_with_defaults(&run->arena, json_object_get(rule, "labels"),
                                           json_object_get(group, "labels")),
            .annotations = get_labels(&run->arena, rule, "annotations"),
        };
    }

    int64_t offset_ms = get_duration_ms(group, "query_offset"),
            interval_ms = get_duration_ms(group, "interval");
    const struct rule_group_spec spec = { .file = STR("rules.yml"),
                                          .name = cases_get_str(group, "name"),
                                          .rules = specs,
                                          .rules_count = count,
                                          .limit = (size_t)cases_get_int(group, "limit", 0),
                                          .query_offset_ms =
                                              offset_ms ? offset_ms : RULE_OFFSET_DEFAULT,
                                          .interval_ms = interval_ms ? interval_ms : run->step_ms };
    ASSERT(run->groups_count < GROUPS_MAX);

    run->groups[run->groups_count] = rule_group_new(&spec, err);
    if (!run->groups[run->groups_count])
        return false;
    run->groups_count++;
    return true;
}

static bool add_series(struct run *run, const json_t *list, struct err *err)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *input = json_array_get(list, i);
        struct str parts[] = { cases_get_str(input, "series"), STR(" "),
                               cases_get_str(input, "values") };
        ASSERT(run->series_count < ARRAY_LEN(run->series));
        if (!script_line_parse(&run->arena, arena_concat(&run->arena, parts, 3),
                               &run->series[run->series_count++], err))
            return false;
    }
    return true;
}

static void store_sample(struct run *run, struct labels labels, int64_t t_ms, double value)
{
    struct appender *a;
    struct err err;
    series_ref ref = 0;
    ASSERT(storage_appender(run->store, NULL, &a, &err));
    (void)append_sample(a, &ref, &labels, t_ms, value);
    ASSERT(append_commit(a, &err));
}

/* Appends the input samples of a step and evaluates all groups at its time. */
static void evaluate(struct run *run, size_t step)
{
    int64_t t_ms = (int64_t)step * run->step_ms;
    for (size_t i = 0; i < run->series_count; i++)
        if (step < run->series[i].n && !run->series[i].v[step].omitted)
            store_sample(run, run->series[i].labels, t_ms, run->series[i].v[step].v);
    const struct rule_tick tick = { .at = t_ms * RULE_NS_PER_MS, .now = t_ms * RULE_NS_PER_MS };
    for (size_t i = 0; i < run->groups_count; i++)
        rule_group_evaluate(run->groups[i], &run->env, &tick);
}

/* ---- actual results ---- */

/* Results are compared as sorted text, with one line for each alert or sample. */
struct lines {
    struct str items[512];
    size_t count;
    struct arena *arena;
    struct str error; /* The first rule error. */
    bool errors_only;
};

/* Adds a line and frees its buffer. */
static void add_line(struct lines *lines, struct buf *line)
{
    ASSERT(lines->count < ARRAY_LEN(lines->items));
    lines->items[lines->count++] = arena_str(lines->arena, buf_view(line));
    buf_deinit(line);
}

static int compare_lines(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static struct str sort_and_join(struct lines *lines)
{
    struct buf all = { 0 };
    if (lines->count)
        qsort(lines->items, lines->count, sizeof *lines->items, compare_lines);
    for (size_t i = 0; i < lines->count; i++)
        buf_printf(&all, "%.*s\n", STR_ARG(lines->items[i]));
    struct str text = arena_str(lines->arena, buf_view(&all));
    buf_deinit(&all);
    return text;
}

static void collect_firing_alerts(void *arg, const struct rule_view *rule)
{
    struct lines *lines = arg;
    if (rule->last_error.n && !lines->error.n)
        lines->error = arena_str(lines->arena, rule->last_error);
    for (size_t i = 0; i < rule->alerts_count && !lines->errors_only; i++) {
        struct buf line = { 0 };
        if (rule->alerts[i]->state != RULE_FIRING)
            continue;
        labels_write(&line, rule->alerts[i]->labels);
        labels_write(&line, rule->alerts[i]->annotations);
        add_line(lines, &line);
    }
}

static void read_groups(struct run *run, struct lines *lines)
{
    const struct rule_reader reader = { .arg = lines, .rule = collect_firing_alerts };
    for (size_t i = 0; i < run->groups_count; i++)
        rule_group_read(run->groups[i], &reader);
}

static struct str expected_alerts(struct run *run, const json_t *list)
{
    struct lines lines = { .arena = &run->arena };
    for (size_t i = 0; i < json_array_size(list); i++) {
        struct buf line = { 0 };
        labels_write(&line, get_labels(&run->arena, json_array_get(list, i), "labels"));
        labels_write(&line, get_labels(&run->arena, json_array_get(list, i), "annotations"));
        add_line(&lines, &line);
    }
    return sort_and_join(&lines);
}

static void add_sample_line(struct lines *lines, struct labels labels, double value)
{
    struct buf line = { 0 };
    labels_write(&line, labels);
    buf_byte(&line, ' ');
    promql_write_value(&line, value);
    add_line(lines, &line);
}

static struct str expected_samples(struct run *run, const json_t *list)
{
    struct lines lines = { .arena = &run->arena };
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *sample = json_array_get(list, i), *value = json_object_get(sample, "value");
        add_sample_line(&lines, get_labels(&run->arena, sample, "labels"),
                        json_is_string(value) ? strtod(json_string_value(value), NULL)
                                              : json_number_value(value));
    }
    return sort_and_join(&lines);
}

/* Returns all samples that the rules wrote, as an instant query at t_ms sees them. */
static struct str stored_samples(struct run *run, const json_t *rules, int64_t t_ms)
{
    struct lines lines = { .arena = &run->arena };
    struct buf selector = { 0 };
    struct err err;
    const json_t *groups = json_object_get(rules, "groups");
    buf_c(&selector, "{__name__=~\"ALERTS|ALERTS_FOR_STATE");
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *group_rules = json_object_get(json_array_get(groups, i), "rules");
        for (size_t k = 0; k < json_array_size(group_rules); k++)
            if (cases_get_str(json_array_get(group_rules, k), "record").p)
                buf_printf(&selector, "|%.*s",
                           STR_ARG(cases_get_str(json_array_get(group_rules, k), "record")));
    }

    buf_c(&selector, "\"}");
    struct promql_expr *expr = promql_parse(buf_view(&selector), 0, &err);
    struct promql_result *result;
    const struct promql_run query = { .storage = run->store, .start_ms = t_ms, .end_ms = t_ms };
    ASSERT(expr && promql_run(expr, &query, &result, &err));

    for (size_t i = 0; i < result->n; i++)
        add_sample_line(&lines, result->series[i].labels, result->series[i].v[0]);
    struct str text = sort_and_join(&lines);
    promql_result_free(result);
    promql_expr_free(expr);
    buf_deinit(&selector);
    return text;
}

/* ---- scenarios ---- */

/* Compares the firing alerts and the samples that the rules wrote with those expected at t_ms. */
static void check_at(struct run *run, const char *case_name, const json_t *rules,
                     const json_t *check, int64_t t_ms)
{
    struct lines lines = { .arena = &run->arena };
    read_groups(run, &lines);
    struct str got[] = { sort_and_join(&lines), stored_samples(run, rules, t_ms) };
    struct str want[] = { expected_alerts(run, json_object_get(check, "alerts")),
                          expected_samples(run, json_object_get(check, "samples")) };
    struct str got_text = arena_concat(&run->arena, got, 2),
               expected_text = arena_concat(&run->arena, want, 2);
    char name[128];
    (void)snprintf(name, sizeof name, "%s at %lld s", case_name, (long long)t_ms / 1000);
    cases_check_str(name, got_text, expected_text);
}

static void run_scenario(const json_t *test_case, size_t line, void *arg)
{
    (void)line, (void)arg;
    struct run run;
    struct err err = { 0 };
    const json_t *rules = json_object_get(test_case, "rules"),
                 *groups = json_object_get(rules, "groups");
    const json_t *checks = json_object_get(test_case, "checks"),
                 *errors = json_object_get(test_case, "evaluation_errors");

    run_begin(&run);
    const char *case_name = arena_cstr(&run.arena, cases_get_str(test_case, "id"));
    run.step_ms = cases_get_int(test_case, "interval_seconds", 60) * 1000;
    bool ok = add_series(&run, json_object_get(test_case, "input_series"), &err);
    for (size_t i = 0; ok && i < json_array_size(groups); i++)
        ok = add_group(&run, json_array_get(groups, i), &err);
    if (!ok)
        cases_fail(case_name, "%s", err.text);

    /* Evaluate step by step, and run the checks that are due after each. */
    struct lines lines = { .arena = &run.arena, .errors_only = true };
    for (size_t step = 0, next_check = 0; ok && step < 200; step++) {
        int64_t t_ms = (int64_t)step * run.step_ms;
        evaluate(&run, step);
        read_groups(&run, &lines);
        for (; next_check < json_array_size(checks); next_check++) {
            const json_t *check = json_array_get(checks, next_check);
            if (cases_get_int(check, "time", 0) * 1000 != t_ms)
                break;
            check_at(&run, case_name, rules, check, t_ms);
        }
    }

    /* A recorded error has the form "rule: A, time: 0s, err: <text>". Only its text is compared. */
    if (ok && json_array_size(errors)) {
        struct str want = text_of(&run.arena, json_array_get(errors, 0));
        size_t before = str_find(want, STR("err: "));
        cases_check_str(case_name, lines.error,
                        str_from(want, before == STR_NPOS ? 0 : before + 5));
    }
    run_end(&run);
}

/* ---- templates ---- */

/* Expands the template of a case by evaluating a rule once, and compares the text with the recorded
 * one. arg holds the input series and external labels that all cases share. */
static void run_template_case(const json_t *test_case, size_t line, void *arg)
{
    (void)line;
    const json_t *context = arg;
    struct run run;
    struct err err = { 0 };
    run_begin(&run);
    const char *case_name = arena_cstr(&run.arena, cases_get_str(test_case, "id"));
    run.env.external_url = cases_get_str(context, "external_url");
    run.env.path_prefix = STR("/pfx");
    run.env.external_labels = get_labels(&run.arena, context, "external_labels");

    /* The template is the annotation "t" of an alerting rule. */
    const struct label annotation = { STR("t"), cases_get_str(test_case, "template") };
    const struct rule_spec rule = { .is_alert = true,
                                    .name = STR("A"),
                                    .expr = cases_get_str(test_case, "expr"),
                                    .annotations = { &annotation, 1 } };
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = &rule,
                                          .rules_count = 1,
                                          .interval_ms = STEP_MS,
                                          .query_offset_ms = RULE_OFFSET_DEFAULT };
    struct rule_group *group = add_series(&run, json_object_get(context, "input_series"), &err)
                                   ? rule_group_new(&spec, &err)
                                   : NULL;

    if (!group) {
        cases_fail(case_name, "%s", err.text);
        run_end(&run);
        return;
    }

    run.groups[run.groups_count++] = group;
    evaluate(&run, 0);
    struct lines lines = { .arena = &run.arena };
    read_groups(&run, &lines);
    struct str got = sort_and_join(&lines), want = cases_get_str(test_case, "expected");
    if (want.p) {
        const struct label rendered = { STR("t"), want };
        struct buf want_text = { 0 };
        labels_write(&want_text, (struct labels){ &rendered, 1 });
        if (str_ends(str_trim(got), buf_view(&want_text)))
            cases_pass();
        else
            cases_fail(case_name, "got %.*s want %.*s", STR_ARG(got),
                       STR_ARG(buf_view(&want_text)));
        buf_deinit(&want_text);
    } else {
        /* The template must fail. Prometheus then puts the error into the annotation. */
        struct str error = cases_get_str(test_case, "expected_prefix");
        if (!error.p)
            error = STR("<error expanding template: error parsing");
        if (str_contains(got, error))
            cases_pass();
        else
            cases_fail(case_name, "got %.*s", STR_ARG(got));
    }
    run_end(&run);
}

/* ---- restarts ---- */

static void copy_active_at(void *arg, const struct rule_view *rule)
{
    *(rule_time *)arg = rule->alerts_count ? rule->alerts[0]->active_at : RULE_NEVER;
}

/* Checks from when an alert counts as active after a restart. */
static void run_restore_case(const json_t *test_case, size_t line, void *arg)
{
    (void)arg;
    struct run run;
    struct err err = { 0 };
    char case_name[64];
    run_begin(&run);
    (void)snprintf(case_name, sizeof case_name, "for_restore.jsonl:%zu", line);
    const struct label state_labels[] = { { STR("__name__"), STR("ALERTS_FOR_STATE") },
                                          { STR("alertname"), STR("A") } };
    const struct rule_spec rule = { .is_alert = true,
                                    .name = STR("A"),
                                    .expr = STR("vector(1)"),
                                    .for_ms = cases_get_int(test_case, "for_seconds", 0) * 1000 };
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = &rule,
                                          .rules_count = 1,
                                          .interval_ms = 1000,
                                          .query_offset_ms = RULE_OFFSET_DEFAULT,
                                          .restores = true };
    run.env.grace_ms = cases_get_int(test_case, "grace_seconds", 0) * 1000;
    run.env.outage_tolerance_ms = cases_get_int(test_case, "outage_tolerance_seconds", 0) * 1000;
    run.groups[run.groups_count++] = rule_group_new(&spec, &err);

    /* Store the sample that the server wrote before it stopped. */
    store_sample(&run, (struct labels){ state_labels, 2 },
                 cases_get_int(test_case, "last_sample_at", 0) * 1000,
                 (double)cases_get_int(test_case, "stored_active_at", 0));

    /* A group restores its alerts at its second evaluation. */
    int64_t restore_s = cases_get_int(test_case, "restore_at", 0);
    for (int64_t now_s = restore_s - 1; now_s <= restore_s; now_s++) {
        const struct rule_tick tick = { .at = now_s * RULE_NS_PER_SECOND,
                                        .now = now_s * RULE_NS_PER_SECOND };
        rule_group_evaluate(run.groups[0], &run.env, &tick);
    }

    /* An alert that is not restored is active from the first evaluation. */
    rule_time got = RULE_NEVER;
    const struct rule_reader reader = { .arg = &got, .rule = copy_active_at };
    rule_group_read(run.groups[0], &reader);
    int64_t want = cases_get_int(test_case, "new_active_at", restore_s - 1);
    if (got == want * RULE_NS_PER_SECOND)
        cases_pass();
    else
        cases_fail(case_name, "active at %lld, not %lld", (long long)(got / RULE_NS_PER_SECOND),
                   (long long)want);
    run_end(&run);
}

int main(void)
{
    cases_begin("rules");
    cases_jsonl("prometheus/rule_scenarios.jsonl", run_scenario, NULL);
    json_t *context = cases_json("prometheus/templates_context.json");
    if (context)
        cases_jsonl("prometheus/templates.jsonl", run_template_case, context);
    json_decref(context);
    if (cases_are_external())
        cases_jsonl("prometheus/for_restore.jsonl", run_restore_case, NULL);
    return cases_finish();
}
