/* The subcommand `test rules`, which runs unit tests of alerting and recording rules.
 *
 * Each test has its own in-memory storage. For every evaluation time, the input samples up to that
 * time are appended, the rule groups are evaluated, and the firing alerts are compared with the
 * expected ones. The PromQL expressions are checked after the last evaluation.
 *
 * Failure messages are collected and printed when all tests of a file have run. */
#include "cmd/tocsinctl/unit_test_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/regex/regex.h"
#include "base/utf8.h"
#include "config/config.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"
#include "model/storage/memory.h"
#include "promql/testscript.h"
#include "rules/rule_file.h"

#include <math.h>

#define FAILURES_MAX 10000 /* Further failures in a file are dropped. */
#define RED          "\x1b[0;31m"
#define GREEN        "\x1b[0;32m"
#define NO_COLOR     "\x1b[0m"

struct failures {
    struct arena *arena;
    struct str *v;
    size_t n, capacity;
};

static void PRINTF_LIKE(2, 3) add_failure(struct failures *f, const char *fmt, ...)
{
    if (f->n == FAILURES_MAX)
        return;
    ARENA_RESERVE(f->arena, f->v, f->capacity, f->n + 1);
    va_list ap;
    va_start(ap, fmt);
    f->v[f->n++] = arena_vprintf(f->arena, fmt, ap);
    va_end(ap);
}

/* ---- Rule files ---- */

struct loaded_file {
    struct str path;
    struct rule_file rules;
    bool ok;
    bool **had_result; /* By group and rule: whether it fired or recorded in any test. */
};

struct loaded_files {
    struct loaded_file *v;
    size_t n;
};

static bool **no_results(struct arena *a, const struct rule_file *f)
{
    bool **v = arena_alloc_array(a, f->groups_count, sizeof(bool *));
    for (size_t i = 0; i < f->groups_count; i++)
        v[i] = arena_alloc_array(a, f->groups[i].rules_count, sizeof(bool));
    return v;
}

/* Loads the rule files that match the patterns, relative to the directory `base`. Parse errors are
 * kept with each file; see report_rule_errors(). */
static bool load_files(struct ctl *c, struct str base, struct str_list patterns,
                       struct loaded_files *out, struct err *err)
{
    const struct rule_file_options options = { .features = c->promql_features,
                                               .ignores_unknown = c->f.p.ignore_unknown };
    struct promtool_files files = { 0 };

    for (size_t i = 0; i < patterns.n; i++) {
        size_t before = files.n;
        struct str pattern = http_join_dir(c->arena, base, patterns.v[i]);
        if (!promtool_glob(c, pattern, &files, err))
            return false;
        if (files.n == before)
            promtool_eprintf(c, "  WARNING: no file match pattern %.*s\n", STR_ARG(pattern));
    }

    out->v = arena_alloc_array(c->arena, files.n, sizeof *out->v);
    for (; out->n < files.n; out->n++) {
        struct loaded_file *f = &out->v[out->n];
        struct str text;
        f->path = files.v[out->n];
        if (!ctl_read_file(c, f->path, &text, err))
            return false;
        f->ok = rule_file_parse(&f->rules, text, &options);
        f->had_result = no_results(c->arena, &f->rules);
    }
    return true;
}

/* ---- Test setup ---- */

struct input {
    struct script_line line;
    size_t at; /* The index of the next sample to append. */
    series_ref ref;
};

struct tested_group {
    struct rule_group *group;
    bool *had_result; /* Indexed by rule. */
};

struct test {
    struct ctl *ctl;
    const struct test_file *file;
    const struct test_group *t;
    struct arena *arena;
    struct failures *failures;
    struct storage *storage;
    struct input *inputs;
    size_t inputs_count;
    struct tested_group *groups; /* In evaluation order. */
    size_t groups_count;
    struct rule_env env;
};

/* Returns the time of the last check, in milliseconds since the start of the test. */
static int64_t last_eval(const struct test_group *t)
{
    int64_t last = 0;
    for (size_t i = 0; i < t->alerts_count; i++)
        last = t->alerts[i].eval_ms > last ? t->alerts[i].eval_ms : last;
    for (size_t i = 0; i < t->exprs_count; i++)
        last = t->exprs[i].eval_ms > last ? t->exprs[i].eval_ms : last;
    return last;
}

/* Parses one input series. It replaces an earlier series with the same labels. */
static bool add_input(struct test *x, struct str text, struct map *by_labels, struct err *err)
{
    struct script_line line;
    struct buf key = { 0 };
    if (!script_line_parse_first(x->arena, text, (size_t)(last_eval(x->t) / x->t->interval_ms) + 1,
                                 &line, err))
        return false;

    labels_write_prometheus(&key, line.labels);
    struct input *in = map_get(by_labels, buf_view(&key));
    if (!in) {
        in = &x->inputs[x->inputs_count++];
        map_put(by_labels, arena_str(x->arena, buf_view(&key)), in);
    }
    in->line = line;
    buf_deinit(&key);
    return true;
}

/* Parses the input series. promtool treats them as the lines after a "load" command in a test
 * script, and existing tests may depend on the consequences: line numbers in errors start at 2, and
 * the input ends at an empty line or a comment, such as one after the values in a YAML block
 * scalar. */
static bool read_inputs(struct test *x)
{
    struct buf script = { 0 };
    struct map by_labels = { 0 };
    struct err err = { 0 };
    size_t lines = 0, number = 1;
    bool ok = true;

    for (size_t i = 0; i < x->t->series_count; i++) {
        buf_str(&script, x->t->series[i].series);
        buf_byte(&script, ' ');
        buf_str(&script, x->t->series[i].values);
        buf_byte(&script, '\n');
    }

    struct str rest = buf_view(&script), line;
    for (size_t i = 0; i < rest.n; i++)
        lines += rest.p[i] == '\n';
    x->inputs = arena_alloc_array(x->arena, lines, sizeof *x->inputs);

    while (ok && str_split(&rest, '\n', &line) && (line = str_trim(line)).n && line.p[0] != '#') {
        number++;
        ok = add_input(x, line, &by_labels, &err);
    }

    /* Replace the line number in "1:48: parse error: ...". */
    if (!ok && str_starts(err_text(&err), STR("1:")))
        add_failure(x->failures, "%zu%s", number, err.text + 1);
    else if (!ok)
        add_failure(x->failures, "%zu: %s", number, err.text);

    map_deinit(&by_labels);
    buf_deinit(&script);
    return ok;
}

/* Appends the remaining input samples up to time t in one transaction. */
static bool store_until(struct test *x, int64_t t, struct err *err)
{
    struct appender *a;
    if (!storage_appender(x->storage, NULL, &a, err))
        return false;

    for (size_t i = 0; i < x->inputs_count; i++) {
        struct input *in = &x->inputs[i];
        for (; in->at < in->line.n; in->at++) {
            const struct script_item *item = &in->line.v[in->at];
            int64_t at = x->t->start_ms + (int64_t)in->at * x->t->interval_ms;
            if (at > t)
                break;
            enum append_status s =
                item->omitted ? APPEND_OK
                : item->h     ? append_histogram(a, &in->ref, &in->line.labels, at, NULL, item->h)
                              : append_sample(a, &in->ref, &in->line.labels, at, item->v);
            if (s == APPEND_OK)
                continue;
            append_rollback(a);
            return err_set(err, ERR_INVALID, "%.*s", STR_ARG(append_status_text(s)));
        }
    }

    return append_commit(a, err);
}

/* Returns the position of a group in group_eval_order. */
static size_t order_of(const struct test *x, struct str name)
{
    const struct str_list *order = &x->file->group_order;
    for (size_t i = 0; i < order->n; i++)
        if (str_eq(order->v[i], name))
            return i;
    return 0; /* As in promtool, unlisted groups rank with the first. */
}

/* Inserts a group in evaluation order, after all groups of the same rank. */
static void insert_group(struct test *x, struct rule_group *g, bool *had_result)
{
    size_t order = order_of(x, rule_group_name(g)), at = x->groups_count++;
    for (; at > 0 && order_of(x, rule_group_name(x->groups[at - 1].group)) > order; at--)
        x->groups[at] = x->groups[at - 1];
    x->groups[at] = (struct tested_group){ g, had_result };
}

/* Creates the rule groups for one test. Records a failure if a rule file is invalid. */
/* Adds a failure for each parse error in the rule files. Returns whether all files are valid. */
static bool report_rule_errors(struct failures *failures, const struct loaded_files *files)
{
    bool ok = true;
    for (size_t i = 0; i < files->n; i++) {
        const struct rule_file *f = &files->v[i].rules;
        for (size_t k = 0; k < f->errors_count; k++)
            add_failure(failures, "%.*s: %.*s", STR_ARG(files->v[i].path), STR_ARG(f->errors[k]));
        ok &= files->v[i].ok;
    }
    return ok;
}

static bool make_groups(struct test *x, const struct loaded_files *files)
{
    bool ok = report_rule_errors(x->failures, files);
    size_t count = 0;
    for (size_t i = 0; i < files->n; i++)
        count += files->v[i].rules.groups_count;

    x->groups = arena_alloc_array(x->arena, count, sizeof *x->groups);
    for (size_t i = 0; ok && i < files->n; i++)
        for (size_t k = 0; ok && k < files->v[i].rules.groups_count; k++) {
            struct err err = { 0 };
            struct rule_group_spec spec = rule_file_spec(&files->v[i].rules, k, files->v[i].path,
                                                         x->t->interval_ms, x->arena);
            spec.features = x->ctl->promql_features;
            struct rule_group *g = rule_group_new(&spec, &err);
            if (g)
                insert_group(x, g, files->v[i].had_result[k]);
            else
                add_failure(x->failures, "%s", err.text);
            ok = g != NULL;
        }
    return ok;
}

/* ---- Evaluation ---- */

struct last_errors {
    struct test *test;
    int64_t at_ms;
    size_t n;
    bool *had_result; /* Points to the entry of the next rule. */
};

static void record_rule_result(void *arg, const struct rule_view *r)
{
    struct last_errors *e = arg;
    struct buf time = { 0 };
    *e->had_result++ |= r->is_alert && r->state == RULE_FIRING;
    if (r->last_error.n == 0)
        return;

    go_duration_write(&time, e->at_ms * 1000000);
    add_failure(e->test->failures, "    rule: %.*s, time: %.*s, err: %.*s", STR_ARG(r->name),
                STR_ARG(buf_view(&time)), STR_ARG(r->last_error));
    buf_deinit(&time);
    e->n++;
}

/* Evaluates all groups at time t. Returns false if a rule failed, which ends the test. */
static bool evaluate(struct test *x, int64_t t)
{
    struct last_errors errors = { .test = x, .at_ms = t };
    const struct rule_reader reader = { .arg = &errors, .rule = record_rule_result };
    const struct rule_tick tick = { .at = t * RULE_NS_PER_MS, .now = t * RULE_NS_PER_MS };
    struct err err = { 0 };

    if (!store_until(x, t, &err)) {
        add_failure(x->failures, "%s", err.text);
        return true;
    }

    for (size_t i = 0; i < x->groups_count; i++) {
        rule_group_evaluate(x->groups[i].group, &x->env, &tick);
        errors.had_result = x->groups[i].had_result;
        rule_group_read(x->groups[i].group, &reader);
    }
    return errors.n == 0;
}

/* ---- Alert checks ---- */

struct compared_alert {
    struct labels labels, annotations;
};

struct compared_alerts {
    struct arena *arena;
    struct str name;
    struct compared_alert *v;
    size_t n, capacity;
};

static int alert_cmp(const void *a, const void *b)
{
    const struct compared_alert *x = a, *y = b;
    int order = labels_cmp_prometheus(x->labels, y->labels);
    return order ? order : labels_cmp_prometheus(x->annotations, y->annotations);
}

static void add_alert(struct compared_alerts *s, struct labels labels, struct labels annotations)
{
    ARENA_RESERVE(s->arena, s->v, s->capacity, s->n + 1);
    s->v[s->n++] = (struct compared_alert){ labels, annotations };
}

static void collect_firing(void *arg, const struct rule_view *r)
{
    struct compared_alerts *s = arg;
    if (!r->is_alert || !str_eq(r->name, s->name))
        return;
    for (size_t i = 0; i < r->alerts_count; i++)
        if (r->alerts[i]->state == RULE_FIRING)
            add_alert(s, labels_copy(s->arena, r->alerts[i]->labels),
                      labels_copy(s->arena, r->alerts[i]->annotations));
}

/* Converts a sorted map to labels, and sets alertname unless it is empty. Labels with empty values
 * are kept, so that expectations are compared as written. */
static struct labels labels_of(struct arena *a, const struct str_map *m, struct str alertname)
{
    struct label *v = arena_alloc_array(a, m->n + 1, sizeof *v);
    size_t n = 0;
    bool named = alertname.n == 0;

    for (size_t i = 0; i < m->n; i++) {
        int order = named ? 1 : str_cmp(m->v[i].key, STR("alertname"));
        if (!named && order >= 0) {
            v[n++] = (struct label){ STR("alertname"), alertname };
            named = true;
        }
        if (order != 0)
            v[n++] = (struct label){ m->v[i].key, m->v[i].value };
    }
    if (!named)
        v[n++] = (struct label){ STR("alertname"), alertname };
    return (struct labels){ v, n };
}

static void write_alert(struct buf *out, const struct compared_alert *a, const char *indent)
{
    buf_printf(out, "%sLabels:", indent);
    labels_write_prometheus(out, a->labels);
    buf_printf(out, "\n%sAnnotations:", indent);
    labels_write_prometheus(out, a->annotations);
}

static void write_alerts(struct buf *out, const struct compared_alerts *s)
{
    static const char indent[] = "            ";
    if (s->n == 0) {
        buf_c(out, "[]");
        return;
    }

    buf_c(out, "[");
    for (size_t i = 0; i < s->n; i++) {
        buf_printf(out, "%s\n%s%zu:\n", i ? "," : "", indent, i);
        write_alert(out, &s->v[i], "              ");
    }
    buf_printf(out, "\n%s]", indent);
}

/* Prints a diff of two sorted lists. Missing alerts are marked with "-" and unexpected ones with
 * "+". */
static void write_difference(struct buf *out, const struct compared_alerts *want,
                             const struct compared_alerts *got)
{
    size_t i = 0, k = 0;
    while (i < want->n || k < got->n) {
        int order = i == want->n ? 1 : k == got->n ? -1 : alert_cmp(&want->v[i], &got->v[k]);
        const struct compared_alert *a = order <= 0 ? &want->v[i] : &got->v[k];
        buf_c(out, order < 0 ? "\n" RED : order > 0 ? "\n" GREEN : "\n");
        write_alert(out, a,
                    order < 0   ? "          - "
                    : order > 0 ? "          + "
                                : "            ");
        buf_c(out, order ? NO_COLOR : "");
        i += order <= 0;
        k += order >= 0;
    }
}

static bool same_alerts(const struct compared_alerts *a, const struct compared_alerts *b)
{
    bool same = a->n == b->n;
    for (size_t i = 0; same && i < a->n; i++)
        same = alert_cmp(&a->v[i], &b->v[i]) == 0;
    return same;
}

/* Compares the firing alerts of one rule name with the expected ones, and records a failure if they
 * differ. */
static void check_alerts(struct test *x, const struct test_alerts *t)
{
    struct compared_alerts want = { .arena = x->arena },
                           got = { .arena = x->arena, .name = t->alertname };
    const struct rule_reader reader = { .arg = &got, .rule = collect_firing };

    for (size_t i = 0; i < x->groups_count; i++)
        rule_group_read(x->groups[i].group, &reader);
    for (size_t i = 0; i < t->expected_count; i++)
        add_alert(&want, labels_of(x->arena, &t->expected[i].labels, t->alertname),
                  labels_of(x->arena, &t->expected[i].annotations, STR_EMPTY));

    mem_sort(want.v, want.n, sizeof *want.v, alert_cmp);
    mem_sort(got.v, got.n, sizeof *got.v, alert_cmp);
    if (same_alerts(&want, &got))
        return;

    struct buf text = { 0 };
    if (x->t->name.n)
        buf_printf(&text, "    name: %.*s,\n", STR_ARG(x->t->name));
    buf_printf(&text, "    alertname: %.*s, time: ", STR_ARG(t->alertname));
    duration_write(&text, t->eval_ms);
    buf_c(&text, x->ctl->f.p.diff ? ", \n        diff: " : ", \n        exp:");
    if (x->ctl->f.p.diff) {
        write_difference(&text, &want, &got);
    } else {
        write_alerts(&text, &want);
        buf_c(&text, ", \n        got:");
        write_alerts(&text, &got);
    }

    add_failure(x->failures, "%.*s", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
}

/* ---- Expression checks ---- */

struct compared_sample {
    struct labels labels;
    double v;
    struct str histogram;
};

static int sample_cmp(const void *a, const void *b)
{
    return labels_cmp_prometheus(((const struct compared_sample *)a)->labels,
                                 ((const struct compared_sample *)b)->labels);
}

/* Formats a histogram in compacted form, so that equal histograms have equal texts. */
static struct str histogram_text(struct arena *a, const struct float_histogram *h)
{
    struct float_histogram compact;
    struct buf b = { 0 };
    float_histogram_copy(a, h, &compact);
    float_histogram_compact(a, &compact);
    script_histogram_write(&b, &compact);
    return arena_str_take(a, &b);
}

/* Runs an instant query at time t. The caller frees *r. */
static bool run_query(struct test *x, struct str text, int64_t t, struct promql_result **r,
                      struct err *err)
{
    struct promql_run run = x->env.query;
    struct promql_expr *e = promql_parse(text, run.features, err);
    run.storage = x->storage;
    run.start_ms = run.end_ms = t;
    bool ok = e && promql_run(e, &run, r, err);
    promql_expr_free(e);
    return ok;
}

/* Converts a vector or scalar result to samples in the test's arena. */
static bool convert_result(struct test *x, const struct promql_result *r,
                           struct compared_sample **out, size_t *n, struct err *err)
{
    struct compared_sample *v = arena_alloc_array(x->arena, r->n + 1, sizeof *v);
    *out = v;
    *n = 0;

    if (r->type == PROMQL_SCALAR) {
        v[(*n)++].v = r->scalar;
        return true;
    }
    if (r->type != PROMQL_VECTOR)
        return err_set(err, ERR_INVALID, "rule result is not a vector or scalar");

    for (size_t i = 0; i < r->n; i++) {
        const struct promql_series *s = &r->series[i];
        v[*n].labels = labels_copy(x->arena, s->labels);
        if (s->n)
            v[*n].v = s->v[0];
        else
            v[*n].histogram = histogram_text(x->arena, s->h[0]);
        ++*n;
    }
    return true;
}

static bool read_expected(struct test *x, const struct test_sample *s, struct compared_sample *out,
                          struct err *err)
{
    struct script_line line;
    *out = (struct compared_sample){ .v = s->value };
    if (s->labels.n && !promql_parse_metric(x->arena, s->labels, &out->labels, err))
        return false;

    if (s->histogram.n == 0)
        return true;
    if (!script_line_parse(x->arena, arena_printf(x->arena, "{} %.*s", STR_ARG(s->histogram)),
                           &line, err))
        return false;
    if (line.n != 1)
        return err_set(err, ERR_INVALID, "expected 1 value, got %zu", line.n);
    if (!line.v[0].h)
        return err_set(err, ERR_INVALID, "expected histogram, got %g", line.v[0].v);

    out->histogram = histogram_text(x->arena, line.v[0].h);
    return true;
}

/* Compares two samples. NaN equals nothing, not even NaN. With fuzzy_compare, adjacent floats are
 * equal. */
static bool same_value(const struct test *x, const struct compared_sample *a,
                       const struct compared_sample *b)
{
    bool near =
        x->file->fuzzy && (nextafter(a->v, -INFINITY) == b->v || nextafter(a->v, INFINITY) == b->v);
    return str_eq(a->histogram, b->histogram) && (a->v == b->v || near || a->histogram.n);
}

static void write_samples(struct buf *out, const struct compared_sample *v, size_t n)
{
    if (n == 0)
        buf_c(out, "nil");
    for (size_t i = 0; i < n; i++) {
        buf_c(out, i ? ", " : "");
        labels_write_prometheus(out, v[i].labels);
        buf_byte(out, ' ');
        if (v[i].histogram.n)
            buf_str(out, v[i].histogram);
        else
            num_write_f64(out, v[i].v, 'E', -1);
    }
}

static void add_expr_failure(struct test *x, const struct test_expr *t, const char *before,
                             struct str what)
{
    struct buf time = { 0 }, expr = { 0 };
    duration_write(&time, t->eval_ms);
    go_quote(&expr, t->expr);
    add_failure(x->failures, "    expr: %.*s, time: %.*s,%s%.*s", STR_ARG(buf_view(&expr)),
                STR_ARG(buf_view(&time)), before, STR_ARG(what));
    buf_deinit(&time);
    buf_deinit(&expr);
}

static void compare_samples(struct test *x, const struct test_expr *t, struct compared_sample *want,
                            struct compared_sample *got, size_t n)
{
    bool same = n == t->expected_count;

    mem_sort(want, t->expected_count, sizeof *want, sample_cmp);
    mem_sort(got, n, sizeof *got, sample_cmp);
    for (size_t i = 0; same && i < n; i++)
        same = labels_eq(want[i].labels, got[i].labels) && same_value(x, &want[i], &got[i]);
    if (same)
        return;

    struct buf text = { 0 };
    write_samples(&text, want, t->expected_count);
    buf_c(&text, "\n        got: ");
    write_samples(&text, got, n);
    add_expr_failure(x, t, "\n        exp: ", buf_view(&text));
    buf_deinit(&text);
}

static void check_expr(struct test *x, const struct test_expr *t)
{
    struct promql_result *r = NULL;
    struct err err = { 0 };
    struct compared_sample *got = NULL,
                           *want = arena_alloc_array(x->arena, t->expected_count, sizeof *want);
    size_t n = 0;

    bool ok = run_query(x, t->expr, x->t->start_ms + t->eval_ms, &r, &err) &&
              convert_result(x, r, &got, &n, &err);
    for (size_t i = 0; ok && i < t->expected_count; i++) {
        ok = read_expected(x, &t->expected[i], &want[i], &err);
        if (!ok)
            err_wrap(&err, "labels %s", bind_quote(t->expected[i].labels).text);
    }

    if (ok)
        compare_samples(x, t, want, got, n);
    else
        add_expr_failure(x, t, " err: ", err_text(&err));
    promql_result_free(r);
}

/* ---- Running a test ---- */

static bool alerts_are_named(struct test *x)
{
    for (size_t i = 0; i < x->t->alerts_count; i++) {
        struct buf time = { 0 };
        if (x->t->alerts[i].alertname.n)
            continue;
        duration_write(&time, x->t->alerts[i].eval_ms);
        add_failure(
            x->failures,
            "an item under alert_rule_test misses required attribute alertname at eval_time "
            "%.*s%s%.*s%s",
            STR_ARG(buf_view(&time)), x->t->name.n ? " (in TestGroup " : "", STR_ARG(x->t->name),
            x->t->name.n ? ")" : "");
        buf_deinit(&time);
        return false;
    }
    return true;
}

/* Runs all evaluations. Each alert check uses the last evaluation at or before its time. */
static bool run_evaluations(struct test *x)
{
    int64_t last = last_eval(x->t), step = x->file->interval_ms;
    for (int64_t t = 0; t <= last; t += step) {
        if (!evaluate(x, x->t->start_ms + t))
            return false;
        for (size_t i = 0; i < x->t->alerts_count; i++)
            if (x->t->alerts[i].eval_ms >= t && x->t->alerts[i].eval_ms - t < step)
                check_alerts(x, &x->t->alerts[i]);
    }
    return true;
}

/* ---- Coverage ---- */

struct recorded {
    const struct strs *names; /* All metric names in the storage, sorted. */
    bool *had_result;
};

static void mark_if_recorded(void *arg, const struct rule_view *r)
{
    struct recorded *e = arg;
    for (size_t i = 0; !r->is_alert && i < e->names->n; i++)
        *e->had_result |= str_eq(e->names->v[i], r->name);
    e->had_result++;
}

/* Marks the recording rules whose metric is in the storage. Alerting rules are marked during
 * evaluation. */
static void mark_recorded_rules(struct test *x)
{
    struct querier *q;
    struct err err;
    struct strs names = { 0 };
    struct recorded recorded = { .names = &names };
    const struct rule_reader reader = { .arg = &recorded, .rule = mark_if_recorded };

    if (!storage_querier(x->storage, x->arena, INT64_MIN, INT64_MAX, &q, &err))
        return;
    if (querier_label_values(q, STR("__name__"), NULL, 0, &names, &err))
        for (size_t i = 0; i < x->groups_count; i++) {
            recorded.had_result = x->groups[i].had_result;
            rule_group_read(x->groups[i].group, &reader);
        }
    querier_close(q);
}

/* Prints how many rules fired or recorded a sample, and lists the others. */
static void write_coverage(struct ctl *c, const struct loaded_files *files)
{
    struct buf missing = { 0 };
    size_t rules = 0, covered = 0;

    for (size_t i = 0; i < files->n; i++)
        for (size_t k = 0; k < files->v[i].rules.groups_count; k++) {
            const struct rule_file_group *g = &files->v[i].rules.groups[k];
            for (size_t r = 0; r < g->rules_count; r++, rules++) {
                const struct rule_file_rule *rule = &g->rules[r];
                bool is_alert = rule->alert.s.n > 0, had_result = files->v[i].had_result[k][r];
                covered += had_result;
                if (!had_result)
                    buf_printf(&missing, "    %.*s:%u: %s %.*s\n", STR_ARG(files->v[i].path),
                               rule->line, is_alert ? "alert" : "record",
                               STR_ARG(is_alert ? rule->alert.s : rule->record.s));
            }
        }

    buf_printf(&c->out, "  COVERAGE: %zu of %zu rules fired or recorded something\n%.*s", covered,
               rules, STR_ARG(buf_view(&missing)));
    buf_deinit(&missing);
}

static void dump_series(struct buf *out, const struct promql_series *s)
{
    labels_write_prometheus(out, s->labels);
    buf_c(out, " =>\n");
    for (size_t i = 0; i < s->n; i++) {
        num_write_f64(out, s->v[i], 'f', -1);
        buf_printf(out, " @[%lld]\n", (long long)s->t[i]);
    }
    for (size_t i = 0; i < s->hn; i++) {
        float_histogram_write(out, s->h[i]);
        buf_printf(out, " @[%lld]\n", (long long)s->ht[i]);
    }
}

/* Prints all stored series to stderr, for --debug. */
static void dump(struct test *x)
{
    int64_t end = (last_eval(x->t) / 1000 + 1) * 1000;
    struct str text = arena_printf(x->arena, "{__name__=~\".+\"}[%llds]", (long long)end / 1000);
    struct promql_result *r = NULL;
    struct err err = { 0 };
    struct buf out = { 0 }, time = { 0 };
    go_duration_write(&time, end * 1000000);

    if (run_query(x, text, x->t->start_ms + end, &r, &err)) {
        for (size_t i = 0; i < r->n; i++)
            dump_series(&out, &r->series[i]);
        promtool_eprintf(x->ctl, "DEBUG: Dump of all data (input_series and rules) at %.*s:\n",
                         STR_ARG(buf_view(&time)));
        (void)ctl_write(stderr, r->n ? buf_view(&out) : STR("\n"));
    } else {
        promtool_eprintf(x->ctl, "DEBUG: Failed query exec, expr: %.*s, err: %s\n", STR_ARG(text),
                         err.text);
    }

    promql_result_free(r);
    buf_deinit(&out);
    buf_deinit(&time);
}

static void run_test(struct test *x, const struct loaded_files *files)
{
    if (!read_inputs(x) || !make_groups(x, files) || !alerts_are_named(x) || !run_evaluations(x))
        return;
    for (size_t i = 0; i < x->t->exprs_count; i++)
        check_expr(x, &x->t->exprs[i]);
    if (x->ctl->f.p.coverage)
        mark_recorded_rules(x);
    if (x->ctl->f.p.debug)
        dump(x);
}

/* Sets up one test, runs it, and adds its result to the JUnit report. */
static void test_one(struct ctl *c, const struct test_file *file, size_t number,
                     const struct loaded_files *files, struct failures *failures,
                     struct junit *junit)
{
    const struct test_group *t = &file->tests[number];
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    struct str name = t->name.n ? t->name : arena_printf(c->arena, "unnamed#%zu", number);
    struct test x = { .ctl = c,
                      .file = file,
                      .t = t,
                      .arena = &arena,
                      .failures = failures,
                      .storage = memory_storage_new() };
    x.env = (struct rule_env){ .storage = x.storage,
                               .external_url = t->external_url,
                               .external_labels = labels_of(&arena, &t->external_labels, STR_EMPTY),
                               .query = { .subquery_step_ms = file->interval_ms,
                                          .features = c->promql_features } };

    size_t before = failures->n;
    if (c->f.p.debug)
        promtool_eprintf(c, "DEBUG: Starting test %.*s\n", STR_ARG(name));
    run_test(&x, files);
    if (c->f.p.debug)
        promtool_eprintf(c, "DEBUG: Test %.*s finished\n", STR_ARG(name));

    junit_case(
        junit, name,
        (struct str_list){ failures->n ? failures->v + before : NULL, failures->n - before });

    for (size_t i = 0; i < x.groups_count; i++)
        rule_group_release(x.groups[i].group);
    memory_storage_free(x.storage);
    arena_deinit(&arena);
}

/* ---- Subcommand ---- */

static bool read_test_file(struct ctl *c, struct str path, struct yaml_doc *doc,
                           struct test_file *file, struct loaded_files *rules, struct err *err)
{
    struct str text;
    if (!ctl_read_file(c, path, &text, err))
        return false;
    if (!yaml_parse(doc, text, err) || !test_file_bind(c->arena, doc->root, file, err))
        return err_wrap(err, "%.*s", STR_ARG(path));
    return load_files(c, fs_dir_of(path), file->rule_files, rules, err);
}

/* Runs the selected tests of one file and prints the results. Returns whether all passed. */
static bool test_file(struct ctl *c, struct str path, const struct regex *wanted,
                      struct junit *junit)
{
    struct yaml_doc doc = { 0 };
    struct test_file file;
    struct loaded_files rules = { 0 };
    struct failures failures = { .arena = c->arena };
    struct err err = { 0 };
    const struct wire_time started = clock_wall();

    if (!read_test_file(c, path, &doc, &file, &rules, &err)) {
        junit_abort(junit, err_text(&err));
        add_failure(&failures, "%s", err.text);
    } else {
        for (size_t i = 0; i < file.tests_count; i++)
            if (regex_match(wanted, file.tests[i].name))
                test_one(c, &file, i, &rules, &failures, junit);

        /* Each test reports invalid rules, but there may have been no test to run. */
        if (failures.n == 0 && !report_rule_errors(&failures, &rules))
            junit_abort(junit, failures.v[0]);
    }
    junit_end_suite(junit, path, started);

    if (failures.n == 0)
        buf_c(&c->out, "  SUCCESS\n");
    else
        promtool_eprintf(c, "  FAILED:\n");
    if (c->f.p.coverage)
        write_coverage(c, &rules);

    for (size_t i = 0; i < rules.n; i++)
        rule_file_deinit(&rules.v[i].rules);
    yaml_doc_deinit(&doc);

    for (size_t i = 0; i < failures.n; i++) {
        promtool_eprintf(c, "%.*s\n", STR_ARG(failures.v[i]));
        buf_byte(&c->out, '\n');
    }
    buf_byte(&c->out, '\n');
    return failures.n == 0;
}

/* Compiles the --run expressions into one unanchored alternation. Without --run, it matches every
 * name. */
static struct regex *compile_wanted(struct ctl *c)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < c->f.p.run.n; i++)
        buf_printf(&text, "%s%.*s", i ? "|" : "", STR_ARG(c->f.p.run.v[i]));
    struct regex *any = regex_compile(buf_view(&text), 0, &c->err);
    buf_deinit(&text);
    return any;
}

int promtool_test_rules(struct ctl *c)
{
    struct junit junit = { 0 };
    struct regex *wanted = compile_wanted(c);
    bool ok = true;
    if (!wanted)
        return ctl_fail(c);

    for (size_t i = 0; i < c->f.test_files.n; i++)
        ok &= test_file(c, c->f.test_files.v[i], wanted, &junit);
    regex_release(wanted);

    struct str xml = junit_finish(&junit, c->arena);
    if (c->f.p.junit.n && !fs_replace_file(fs_posix(), c->f.p.junit, xml, &c->err))
        return ctl_fail_in(c, "failed to write JUnit XML");
    return ok ? 0 : 1;
}
