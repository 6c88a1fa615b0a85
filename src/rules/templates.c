/* Expands the templates in the labels and annotations of alerts.
 *
 * A template has the Prometheus functions and receives one element of the query result. It is
 * prefixed with the definitions of $labels, $value and the other variables, so column numbers in
 * errors include that prefix. If expansion fails, the value becomes the error message and the alert
 * is still generated.
 *
 * Most values contain no template action and are used as they are. Each rule keeps a renderer,
 * which caches its parsed templates.
 *
 * Each expansion is subject to the limits in template.h. In an API group, it also has an allowance
 * of ALLOWANCE_STEPS, which ordinary templates do not exhaust regardless of the number of alerts.
 * Further steps count against TEMPLATE_STEPS_MAX for the whole evaluation of the group. */
#include "rules/rules_int.h"

#include "base/minmax.h"
#include "rules/rule_file.h"

#define ALLOWANCE_STEPS 4096
#define QUERY_STEPS     1024 /* The cost of one query, in steps. */

/* ---- The data that a template sees as "." ---- */

struct alert_data {
    struct labels labels, external_labels;
    struct str external_url;
    double v;
    const struct float_histogram *h;
};

static void get_labels(const void *self, struct tval *out)
{
    *out = tval_labels(((const struct alert_data *)self)->labels);
}
static void get_external_labels(const void *self, struct tval *out)
{
    *out = tval_labels(((const struct alert_data *)self)->external_labels);
}
static void get_external_url(const void *self, struct tval *out)
{
    *out = tval_str(((const struct alert_data *)self)->external_url);
}

static void print_histogram(const struct tval *self, struct buf *out)
{
    float_histogram_write(out, self->v.ref.p);
}
static void get_count(const void *self, struct tval *out)
{
    *out = tval_float(((const struct float_histogram *)self)->count);
}
static void get_sum(const void *self, struct tval *out)
{
    *out = tval_float(((const struct float_histogram *)self)->sum);
}
static const struct tval_field histogram_fields[] = {
    { STR_INIT("Count"), STR_INIT("Count"), get_count, 0 },
    { STR_INIT("Sum"), STR_INIT("Sum"), get_sum, 0 },
};
static const struct tval_class histogram_class = { .name = STR_INIT("*histogram.FloatHistogram"),
                                                   .description = "a histogram",
                                                   .kind = TVAL_STRUCT,
                                                   .pointer = true,
                                                   .string = print_histogram,
                                                   .fields = histogram_fields,
                                                   .fields_count = ARRAY_LEN(histogram_fields) };

static void get_value(const void *self, struct tval *out)
{
    const struct alert_data *d = self;
    *out = d->h ? tval_ref(&histogram_class, d->h, 0) : tval_float(d->v);
}

static const struct tval_field data_fields[] = {
    { STR_INIT("Labels"), STR_INIT("Labels"), get_labels, 0 },
    { STR_INIT("ExternalLabels"), STR_INIT("ExternalLabels"), get_external_labels, 0 },
    { STR_INIT("ExternalURL"), STR_INIT("ExternalURL"), get_external_url, 0 },
    { STR_INIT("Value"), STR_INIT("Value"), get_value, 0 },
};
static const struct tval_class data_class = {
    .name = STR_INIT("struct { Labels map[string]string; ExternalLabels map[string]string; "
                     "ExternalURL string; Value interface {} }"),
    .description = "the data of a rule",
    .kind = TVAL_STRUCT,
    .fields = data_fields,
    .fields_count = ARRAY_LEN(data_fields),
};

/* ---- Callbacks from the template engine ---- */

/* Charges template steps, first to the allowance of this expansion and then to the group. Fails if
 * the evaluation was cancelled or the group's budget is exhausted. */
static bool charge_steps(void *arg, uint64_t steps, struct err *err)
{
    struct rule_eval *eval = arg;
    if (rule_is_cancelled(eval->env))
        return err_set(err, ERR_CANCELLED, "rendering canceled");

    uint64_t from_allowance = min_u64(steps, eval->allowance_steps),
             from_group = steps - from_allowance;
    eval->allowance_steps -= from_allowance;
    if (from_group == 0 || !eval->group->spec.of_api)
        return true;

    /* A timeout exhausts the budget, because even a few steps can be slow. */
    if (eval->env->query.stop && *eval->env->query.stop == PROMQL_TIMED_OUT)
        from_group = TEMPLATE_STEPS_MAX;
    const uint64_t used_before = atomic_fetch_add(&eval->group->template_steps, from_group);
    return used_before + from_group < TEMPLATE_STEPS_MAX ||
           err_set(err, ERR_LIMIT, "the templates of the group exceed their combined step limit");
}

static struct tval copy_value(struct arena *arena, const struct rule_element *element)
{
    if (!element->h)
        return tval_float(element->v);
    struct float_histogram *h = ARENA_NEW(arena, struct float_histogram);
    float_histogram_copy(arena, element->h, h);
    return tval_ref(&histogram_class, h, 0);
}

/* Implements the `query` template function at the evaluation timestamp, without the query offset.
 */
static bool query(void *arg, struct tval_call *c, struct str text, struct tval *out,
                  struct err *err)
{
    struct rule_eval *eval = arg;
    struct promql_result *result = NULL;
    struct rule_elements found;
    if (!charge_steps(eval, QUERY_STEPS, err))
        return false;

    struct promql_expr *expr = promql_parse(text, eval->env->query.features, err);
    bool ok = expr && rule_query(eval, expr, eval->tick->at / RULE_NS_PER_MS, &result, &found, err);
    if (ok) {
        struct template_sample *v = arena_alloc_array(c->arena, found.n, sizeof *v);
        for (size_t i = 0; i < found.n; i++)
            v[i] = (struct template_sample){ labels_copy(c->arena, found.v[i].labels),
                                             copy_value(c->arena, &found.v[i]) };
        *out = tval_ref(&template_vector_class, v, found.n);
    }

    promql_result_free(result);
    promql_expr_free(expr);
    return ok;
}

/* ---- Expansion ---- */

/* Returns the prefixed template for each label, or an empty string for plain values. Sets *any if
 * there is a template. */
static struct str *prepare_templates(struct arena *arena, struct labels labels, bool *any)
{
    struct str *texts = arena_alloc_array(arena, labels.n, sizeof *texts);
    for (size_t i = 0; i < labels.n; i++) {
        const struct str parts[] = { STR(TEMPLATE_VARIABLES), labels.v[i].value };
        if (!str_contains(labels.v[i].value, STR("{{")))
            continue;
        texts[i] = arena_concat(arena, parts, ARRAY_LEN(parts));
        *any = true;
    }
    return texts;
}

void rule_templates_init(struct rule *rule, struct arena *arena)
{
    bool any = false;
    if (!rule->spec.is_alert)
        return;

    rule->label_texts = prepare_templates(arena, rule->spec.labels, &any);
    rule->annotation_texts = prepare_templates(arena, rule->spec.annotations, &any);
    if (!any)
        return;

    struct template_set *functions = template_set_new(TEMPLATE_PROMETHEUS);
    rule->renderer = template_renderer_new(functions);
    template_set_release(functions);
}

/* Expands one template into eval->arena. On failure, reports the error and returns its text. */
static struct str render(struct rule_eval *eval, const struct alert_data *data, struct str text)
{
    const struct rule_env *env = eval->env;
    const struct template_hooks hooks = { .arg = eval,
                                          .spend = charge_steps,
                                          .query = query,
                                          .external_url = env->external_url,
                                          .path_prefix = env->path_prefix };
    const struct str name_parts[] = { STR("__alert_"), eval->rule->spec.name };

    /* Temporary values would accumulate across alerts in the arena of the rule. */
    struct arena values;
    arena_init(&values, ARENA_NO_LIMIT);
    const struct template_run run = {
        .data = tval_ref(&data_class, data, 0),
        .now = wire_time_from_ms(eval->tick->at / RULE_NS_PER_MS),
        .name = arena_concat(&eval->arena, name_parts, ARRAY_LEN(name_parts)),
        .arena = &values,
        .hooks = &hooks,
    };

    struct buf out = { 0 };
    struct err err = { 0 };
    eval->allowance_steps = ALLOWANCE_STEPS;
    bool ok = template_render_text(eval->rule->renderer, &run, text, &out, &err);
    arena_deinit(&values);

    bool failed = !ok && !rule_is_cancelled(env);
    rule_stats_record_expansion(eval->group, failed);
    if (failed) {
        const char *phase = err.cause == ERR_CAUSE_SYNTAX ? "parsing" : "executing";
        err_wrap(&err, "error %s template %.*s", phase, STR_ARG(run.name));
        rule_report(eval, "Expanding alert template failed", &err, NULL);
        buf_reset(&out);
        buf_printf(&out, "<error expanding template: %.*s>", STR_ARG(err_text(&err)));
    }
    return arena_str_take(&eval->arena, &out);
}

/* Returns `labels` with its templates expanded. It is copied only if it contains a template. */
static struct labels render_all(struct rule_eval *eval, const struct rule_element *element,
                                struct labels labels, const struct str *texts)
{
    const struct rule_env *env = eval->env;
    const struct alert_data data = { .labels = element->labels,
                                     .external_labels = env->external_labels,
                                     .external_url = env->external_url,
                                     .v = element->v,
                                     .h = element->h };
    struct label *out = NULL;
    ASSERT(eval->rule->spec.is_alert); /* Recording rules have no templates. */

    for (size_t i = 0; i < labels.n; i++) {
        if (texts[i].n == 0)
            continue;
        if (!out) {
            out = arena_alloc_array(&eval->arena, labels.n, sizeof *out);
            memcpy(out, labels.v, labels.n * sizeof *out);
        }
        out[i].value = render(eval, &data, texts[i]);
    }
    return out ? (struct labels){ out, labels.n } : labels;
}

struct labels rule_templates_expand_labels(struct rule_eval *eval,
                                           const struct rule_element *element)
{
    return render_all(eval, element, eval->rule->spec.labels, eval->rule->label_texts);
}

struct labels rule_templates_expand_annotations(struct rule_eval *eval,
                                                const struct rule_element *element)
{
    return render_all(eval, element, eval->rule->spec.annotations, eval->rule->annotation_texts);
}

/* ---- Trying a template without data ---- */

/* Answers every query with the sample at `arg`. */
static bool query_sample(void *arg, struct tval_call *call, struct str text, struct tval *out,
                         struct err *err)
{
    (void)call;
    (void)text;
    (void)err;
    *out = tval_ref(&template_vector_class, arg, 1);
    return true;
}

/* A function may reject the sample and accept real values, as in `$labels.size | humanize`. A
 * comparison fails only because of its types, as in `gt $value 1`. */
static bool depends_on_data(const struct err *err)
{
    return err->code != ERR_INVALID || err->cause == ERR_CAUSE_CALL;
}

bool rule_template_try(struct str text, struct err *err)
{
    if (!str_contains(text, STR("{{")))
        return true;

    /* Only the template shows whether its author expects a native histogram. */
    static const struct float_histogram histogram = { .count = 1, .sum = 1 };
    struct alert_data data = { .v = 1 };
    if (str_contains(text, STR(".Count")) || str_contains(text, STR(".Sum")))
        data.h = &histogram;
    struct template_sample sample = { 0 };
    get_value(&data, &sample.value);

    const struct template_hooks hooks = { .arg = &sample, .query = query_sample };
    const struct template_run run = { .data = tval_ref(&data_class, &data, 0),
                                      .hooks = &hooks,
                                      .steps_max = ALLOWANCE_STEPS,
                                      .plain_errors = true };
    struct template_set *functions = template_set_new(TEMPLATE_PROMETHEUS);
    struct template_renderer *renderer = template_renderer_new(functions);
    struct buf source = { 0 }, out = { 0 };
    buf_c(&source, TEMPLATE_VARIABLES);
    buf_str(&source, text);
    const bool ok = template_render_text(renderer, &run, buf_view(&source), &out, err);

    buf_deinit(&source);
    buf_deinit(&out);
    template_renderer_free(renderer);
    template_set_release(functions);
    return ok || depends_on_data(err);
}
