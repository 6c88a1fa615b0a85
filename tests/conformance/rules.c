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
    struct rule_env fixture;
    struct script_line series[GROUPS_MAX * 4];
    size_t series_count;
    int64_t step_ms;
};

static void run_begin(struct run *r)
{
    *r = (struct run){ .step_ms = STEP_MS };
    arena_init(&r->arena, ARENA_NO_LIMIT);
    r->store = memory_storage_new();
    r->fixture = (struct rule_env){ .storage = r->store, .resend_ms = 60000 };
}
static void run_end(struct run *r)
{
    for (size_t i = 0; i < r->groups_count; i++)
        rule_group_release(r->groups[i]);
    memory_storage_free(r->store);
    arena_deinit(&r->arena);
}

/* ---- rules and series of a case ---- */

static struct str text_of(struct arena *a, const json_t *v)
{
    if (json_is_string(v))
        return str_of(json_string_value(v), json_string_length(v));
    char *dumped = json_dumps(v, JSON_ENCODE_ANY);
    struct str text = arena_str(a, str_c(dumped));
    free(dumped);
    return text;
}

static int64_t duration_of(const json_t *o, const char *key)
{
    int64_t ms = 0;
    struct err err;
    struct str text = cases_get_str(o, key);
    ASSERT(!text.p || duration_parse(text, &ms, &err));
    return ms;
}

static struct labels pairs_of(struct arena *a, const json_t *o, const json_t *under)
{
    size_t n = 0;
    struct label *v =
        arena_alloc_array(a, json_object_size(o) + json_object_size(under), sizeof *v);
    const char *key;
    json_t *value, *all = json_object();
    json_object_update(all, (json_t *)(uintptr_t)under);
    json_object_update(all, (json_t *)(uintptr_t)o);
    json_object_foreach (all, key, value)
        v[n++] = (struct label){ arena_str(a, str_c(key)), arena_str(a, text_of(a, value)) };
    json_decref(all);
    for (size_t i = 1; i < n; i++) /* Sort by name and keep empty values. */
        for (size_t k = i; k && str_cmp(v[k - 1].name, v[k].name) > 0; k--) {
            struct label l = v[k];
            v[k] = v[k - 1];
            v[k - 1] = l;
        }
    return (struct labels){ v, n };
}

static bool add_group(struct run *r, const json_t *g, struct err *err)
{
    const json_t *rules = json_object_get(g, "rules");
    size_t n = json_array_size(rules);
    struct rule_spec *v = arena_alloc_array(&r->arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        const json_t *one = json_array_get(rules, i);
        struct str alert = cases_get_str(one, "alert"), record = cases_get_str(one, "record");
        v[i] = (struct rule_spec){
            .is_alert = alert.p != NULL,
            .name = alert.p ? alert : record,
            .expr = text_of(&r->arena, json_object_get(one, "expr")),
            .for_ms = duration_of(one, "for"),
            .keep_firing_ms = duration_of(one, "keep_firing_for"),
            .labels =
                pairs_of(&r->arena, json_object_get(one, "labels"), json_object_get(g, "labels")),
            .annotations = pairs_of(&r->arena, json_object_get(one, "annotations"), NULL),
        };
    }
    int64_t offset_ms = duration_of(g, "query_offset"), interval_ms = duration_of(g, "interval");
    const struct rule_group_spec spec = { .file = STR("rules.yml"),
                                          .name = cases_get_str(g, "name"),
                                          .rules = v,
                                          .rules_count = n,
                                          .limit = (size_t)cases_get_int(g, "limit", 0),
                                          .query_offset_ms =
                                              offset_ms ? offset_ms : RULE_OFFSET_DEFAULT,
                                          .interval_ms = interval_ms ? interval_ms : r->step_ms };
    ASSERT(r->groups_count < GROUPS_MAX);
    r->groups[r->groups_count] = rule_group_new(&spec, err);
    return r->groups[r->groups_count] && ++r->groups_count;
}

static bool add_series(struct run *r, const json_t *list, struct err *err)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *one = json_array_get(list, i);
        struct str parts[] = { cases_get_str(one, "series"), STR(" "),
                               cases_get_str(one, "values") };
        ASSERT(r->series_count < ARRAY_LEN(r->series));
        if (!script_line_parse(&r->arena, arena_concat(&r->arena, parts, 3),
                               &r->series[r->series_count++], err))
            return false;
    }
    return true;
}

static void put(struct run *r, struct labels ls, int64_t t_ms, double v)
{
    struct appender *a;
    struct err err;
    series_ref ref = 0;
    ASSERT(storage_appender(r->store, NULL, &a, &err));
    (void)append_sample(a, &ref, &ls, t_ms, v);
    ASSERT(append_commit(a, &err));
}

static void evaluate(struct run *r, size_t step)
{
    int64_t t_ms = (int64_t)step * r->step_ms;
    for (size_t i = 0; i < r->series_count; i++)
        if (step < r->series[i].n && !r->series[i].v[step].omitted)
            put(r, r->series[i].labels, t_ms, r->series[i].v[step].v);
    const struct rule_tick turn = { .at = t_ms * RULE_NS_PER_MS, .now = t_ms * RULE_NS_PER_MS };
    for (size_t i = 0; i < r->groups_count; i++)
        rule_group_evaluate(r->groups[i], &r->fixture, &turn);
}

/* ---- actual results ---- */

struct lines { /* Lines of text that are sorted and then compared. */
    struct str v[512];
    size_t n;
    struct arena *a;
    struct str error; /* The first rule error. */
    bool errors_only;
};
static void add_line(struct lines *l, struct buf *b)
{
    ASSERT(l->n < ARRAY_LEN(l->v));
    l->v[l->n++] = arena_str(l->a, buf_view(b));
    buf_deinit(b);
}
static int line_order(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}
static struct str joined(struct lines *l)
{
    struct buf b = { 0 };
    if (l->n)
        qsort(l->v, l->n, sizeof *l->v, line_order);
    for (size_t i = 0; i < l->n; i++)
        buf_printf(&b, "%.*s\n", STR_ARG(l->v[i]));
    struct str text = arena_str(l->a, buf_view(&b));
    buf_deinit(&b);
    return text;
}

static void see_rule(void *arg, const struct rule_view *v)
{
    struct lines *l = arg;
    if (v->last_error.n && !l->error.n)
        l->error = arena_str(l->a, v->last_error);
    for (size_t i = 0; i < v->alerts_count && !l->errors_only; i++) {
        struct buf b = { 0 };
        if (v->alerts[i]->state != RULE_FIRING)
            continue;
        labels_write(&b, v->alerts[i]->labels);
        labels_write(&b, v->alerts[i]->annotations);
        add_line(l, &b);
    }
}

static void read_groups(struct run *r, struct lines *l)
{
    const struct rule_reader reader = { .arg = l, .rule = see_rule };
    for (size_t i = 0; i < r->groups_count; i++)
        rule_group_read(r->groups[i], &reader);
}

static struct str alerts_wanted(struct run *r, const json_t *list)
{
    struct lines l = { .a = &r->arena };
    for (size_t i = 0; i < json_array_size(list); i++) {
        struct buf b = { 0 };
        labels_write(&b,
                     pairs_of(&r->arena, json_object_get(json_array_get(list, i), "labels"), NULL));
        labels_write(
            &b, pairs_of(&r->arena, json_object_get(json_array_get(list, i), "annotations"), NULL));
        add_line(&l, &b);
    }
    return joined(&l);
}

static void sample_line(struct lines *l, struct labels ls, double v)
{
    struct buf b = { 0 };
    labels_write(&b, ls);
    buf_byte(&b, ' ');
    promql_write_value(&b, v);
    add_line(l, &b);
}

static struct str samples_wanted(struct run *r, const json_t *list)
{
    struct lines l = { .a = &r->arena };
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *s = json_array_get(list, i), *v = json_object_get(s, "value");
        sample_line(&l, pairs_of(&r->arena, json_object_get(s, "labels"), NULL),
                    json_is_string(v) ? strtod(json_string_value(v), NULL) : json_number_value(v));
    }
    return joined(&l);
}

/* Returns all samples that the rules wrote, as an instant query at t_ms sees them. */
static struct str samples_there(struct run *r, const json_t *rules, int64_t t_ms)
{
    struct lines l = { .a = &r->arena };
    struct buf names = { 0 };
    struct err err;
    const json_t *groups = json_object_get(rules, "groups");
    buf_c(&names, "{__name__=~\"ALERTS|ALERTS_FOR_STATE");
    for (size_t i = 0; i < json_array_size(groups); i++) {
        const json_t *of = json_object_get(json_array_get(groups, i), "rules");
        for (size_t k = 0; k < json_array_size(of); k++)
            if (cases_get_str(json_array_get(of, k), "record").p)
                buf_printf(&names, "|%.*s",
                           STR_ARG(cases_get_str(json_array_get(of, k), "record")));
    }
    buf_c(&names, "\"}");
    struct promql_expr *e = promql_parse(buf_view(&names), 0, &err);
    struct promql_result *result;
    const struct promql_run run = { .storage = r->store, .start_ms = t_ms, .end_ms = t_ms };
    ASSERT(e && promql_run(e, &run, &result, &err));
    for (size_t i = 0; i < result->n; i++)
        sample_line(&l, result->series[i].labels, result->series[i].v[0]);
    struct str text = joined(&l);
    promql_result_free(result);
    promql_expr_free(e);
    buf_deinit(&names);
    return text;
}

/* ---- scenarios ---- */

static void check_at(struct run *r, const char *what, const json_t *rules, const json_t *check,
                     int64_t t_ms)
{
    struct lines l = { .a = &r->arena };
    read_groups(r, &l);
    struct str got[] = { joined(&l), samples_there(r, rules, t_ms) };
    struct str want[] = { alerts_wanted(r, json_object_get(check, "alerts")),
                          samples_wanted(r, json_object_get(check, "samples")) };
    struct str gots = arena_concat(&r->arena, got, 2), wants = arena_concat(&r->arena, want, 2);
    char name[128];
    (void)snprintf(name, sizeof name, "%s at %lld s", what, (long long)t_ms / 1000);
    cases_check_str(name, gots, wants);
}

static void scenario(const json_t *value, size_t line, void *arg)
{
    (void)line, (void)arg;
    struct run r;
    struct err err = { 0 };
    const json_t *rules = json_object_get(value, "rules"),
                 *groups = json_object_get(rules, "groups");
    const json_t *checks = json_object_get(value, "checks"),
                 *errors = json_object_get(value, "evaluation_errors");
    run_begin(&r);
    const char *what = arena_cstr(&r.arena, cases_get_str(value, "id"));
    r.step_ms = cases_get_int(value, "interval_seconds", 60) * 1000;
    bool ok = add_series(&r, json_object_get(value, "input_series"), &err);
    for (size_t i = 0; ok && i < json_array_size(groups); i++)
        ok = add_group(&r, json_array_get(groups, i), &err);
    if (!ok)
        cases_fail(what, "%s", err.text);
    struct lines l = { .a = &r.arena, .errors_only = true };
    for (size_t step = 0, at = 0; ok && step < 200; step++) {
        int64_t t_ms = (int64_t)step * r.step_ms;
        evaluate(&r, step);
        read_groups(&r, &l);
        for (; at < json_array_size(checks) &&
               cases_get_int(json_array_get(checks, at), "time", 0) * 1000 == t_ms;
             at++)
            check_at(&r, what, rules, json_array_get(checks, at), t_ms);
    }
    if (ok && json_array_size(errors)) {
        struct str want =
            text_of(&r.arena, json_array_get(errors, 0)); /* rule: A, time: 0s, err: <text> */
        size_t before = str_find(want, STR("err: "));
        cases_check_str(what, l.error, str_from(want, before == STR_NPOS ? 0 : before + 5));
    }
    run_end(&r);
}

/* ---- templates ---- */

static void template_case(const json_t *value, size_t line, void *arg)
{
    (void)line;
    const json_t *context = arg;
    struct run r;
    struct err err = { 0 };
    run_begin(&r);
    const char *what = arena_cstr(&r.arena, cases_get_str(value, "id"));
    r.fixture.external_url = cases_get_str(context, "external_url");
    r.fixture.path_prefix = STR("/pfx");
    r.fixture.external_labels =
        pairs_of(&r.arena, json_object_get(context, "external_labels"), NULL);
    const struct label annotation = { STR("t"), cases_get_str(value, "template") };
    const struct rule_spec rule = { .is_alert = true,
                                    .name = STR("A"),
                                    .expr = cases_get_str(value, "expr"),
                                    .annotations = { &annotation, 1 } };
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = &rule,
                                          .rules_count = 1,
                                          .interval_ms = STEP_MS,
                                          .query_offset_ms = RULE_OFFSET_DEFAULT };
    struct rule_group *g = add_series(&r, json_object_get(context, "input_series"), &err)
                               ? rule_group_new(&spec, &err)
                               : NULL;
    if (!g) {
        cases_fail(what, "%s", err.text);
        run_end(&r);
        return;
    }
    r.groups[r.groups_count++] = g;
    evaluate(&r, 0);
    struct lines l = { .a = &r.arena };
    read_groups(&r, &l);
    struct str got = joined(&l), want = cases_get_str(value, "expected");
    if (want.p) {
        const struct label rendered = { STR("t"), want };
        struct buf b = { 0 };
        labels_write(&b, (struct labels){ &rendered, 1 });
        bool same = str_ends(str_trim(got), buf_view(&b));
        same ? cases_pass()
             : cases_fail(what, "got %.*s want %.*s", STR_ARG(got), STR_ARG(buf_view(&b)));
        buf_deinit(&b);
    } else {
        struct str prefix = cases_get_str(value, "expected_prefix");
        bool failed =
            str_contains(got, prefix.p ? prefix : STR("<error expanding template: error parsing"));
        failed ? cases_pass() : cases_fail(what, "got %.*s", STR_ARG(got));
    }
    run_end(&r);
}

/* ---- restarts ---- */

static void see_active_at(void *arg, const struct rule_view *v)
{
    *(rule_time *)arg = v->alerts_count ? v->alerts[0]->active_at : RULE_NEVER;
}

static void restore_case(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    struct run r;
    struct err err = { 0 };
    char what[64];
    run_begin(&r);
    (void)snprintf(what, sizeof what, "for_restore.jsonl:%zu", line);
    const struct label state[] = { { STR("__name__"), STR("ALERTS_FOR_STATE") },
                                   { STR("alertname"), STR("A") } };
    const struct rule_spec rule = { .is_alert = true,
                                    .name = STR("A"),
                                    .expr = STR("vector(1)"),
                                    .for_ms = cases_get_int(value, "for_seconds", 0) * 1000 };
    const struct rule_group_spec spec = { .name = STR("g"),
                                          .rules = &rule,
                                          .rules_count = 1,
                                          .interval_ms = 1000,
                                          .query_offset_ms = RULE_OFFSET_DEFAULT,
                                          .restores = true };
    r.fixture.grace_ms = cases_get_int(value, "grace_seconds", 0) * 1000;
    r.fixture.outage_tolerance_ms = cases_get_int(value, "outage_tolerance_seconds", 0) * 1000;
    r.groups[r.groups_count++] = rule_group_new(&spec, &err);
    put(&r, (struct labels){ state, 2 }, cases_get_int(value, "last_sample_at", 0) * 1000,
        (double)cases_get_int(value, "stored_active_at", 0));
    int64_t at = cases_get_int(value, "restore_at", 0);
    for (int64_t t = at - 1; t <= at; t++) {
        const struct rule_tick turn = { .at = t * RULE_NS_PER_SECOND,
                                        .now = t * RULE_NS_PER_SECOND };
        rule_group_evaluate(r.groups[0], &r.fixture, &turn);
    }
    rule_time got = RULE_NEVER;
    const struct rule_reader reader = { .arg = &got, .rule = see_active_at };
    rule_group_read(r.groups[0], &reader);
    int64_t want = cases_get_int(value, "new_active_at", at - 1);
    got == want *RULE_NS_PER_SECOND
        ? cases_pass()
        : cases_fail(what, "active at %lld, not %lld", (long long)(got / RULE_NS_PER_SECOND),
                     (long long)want);
    run_end(&r);
}

int main(void)
{
    cases_begin("rules");
    cases_jsonl("prometheus/rule_scenarios.jsonl", scenario, NULL);
    json_t *context = cases_json("prometheus/templates_context.json");
    if (context)
        cases_jsonl("prometheus/templates.jsonl", template_case, context);
    json_decref(context);
    if (cases_are_external())
        cases_jsonl("prometheus/for_restore.jsonl", restore_case, NULL);
    return cases_finish();
}
