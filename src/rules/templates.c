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
 * of OWN_STEPS, which ordinary templates do not exhaust regardless of the number of alerts. Further
 * steps count against TEMPLATE_STEPS_MAX for the whole evaluation of the group. */
#include "rules/rules_int.h"

#define OWN_STEPS   4096
#define QUERY_STEPS 1024 /* The cost of one query, in steps. */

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
    .kind = TVAL_STRUCT,
    .fields = data_fields,
    .fields_count = ARRAY_LEN(data_fields),
};

/* ---- Callbacks from the template engine ---- */

/* Charges template steps, first to the allowance of this expansion and then to the group. Fails if
 * the evaluation was cancelled or the group's budget is exhausted. */
static bool charge_steps(void *arg, uint64_t steps, struct err *err)
{
    struct rule_eval *e = arg;
    if (rule_is_cancelled(e->env))
        return err_set(err, ERR_CANCELLED, "rendering canceled");

    uint64_t own = steps < e->own_steps ? steps : e->own_steps, shared = steps - own;
    e->own_steps -= own;
    if (shared == 0 || !e->group->spec.of_api)
        return true;

    /* A timeout exhausts the budget, because even a few steps can be slow. */
    if (e->env->query.stop && *e->env->query.stop == PROMQL_TIMED_OUT)
        shared = TEMPLATE_STEPS_MAX;
    return (e->group->template_steps += shared) < TEMPLATE_STEPS_MAX ||
           err_set(err, ERR_LIMIT, "the templates of the group exceed their combined step limit");
}

static struct tval copy_value(struct arena *a, const struct rule_element *x)
{
    if (!x->h)
        return tval_float(x->v);
    struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
    float_histogram_copy(a, x->h, h);
    return tval_ref(&histogram_class, h, 0);
}

/* Implements the `query` template function at the evaluation timestamp, without the query offset.
 */
static bool query(void *arg, struct tval_call *c, struct str text, struct tval *out,
                  struct err *err)
{
    struct rule_eval *e = arg;
    struct promql_result *result = NULL;
    struct rule_elements found;
    if (!charge_steps(e, QUERY_STEPS, err))
        return false;

    struct promql_expr *expr = promql_parse(text, e->env->query.features, err);
    bool ok = expr && rule_query(e, expr, e->tick->at / RULE_NS_PER_MS, &result, &found, err);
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
static struct str *prepare_templates(struct arena *a, struct labels ls, bool *any)
{
    struct str *texts = arena_alloc_array(a, ls.n, sizeof *texts);
    for (size_t i = 0; i < ls.n; i++) {
        const struct str parts[] = { STR(TEMPLATE_VARIABLES), ls.v[i].value };
        if (!str_contains(ls.v[i].value, STR("{{")))
            continue;
        texts[i] = arena_concat(a, parts, ARRAY_LEN(parts));
        *any = true;
    }
    return texts;
}

void rule_templates_init(struct rule *r, struct arena *a)
{
    bool any = false;
    if (!r->spec.is_alert)
        return;

    r->label_texts = prepare_templates(a, r->spec.labels, &any);
    r->annotation_texts = prepare_templates(a, r->spec.annotations, &any);
    if (!any)
        return;

    struct template_set *functions = template_set_new(TEMPLATE_PROMETHEUS);
    r->renderer = template_renderer_new(functions);
    template_set_release(functions);
}

/* Expands one template into e->arena. On failure, reports the error and returns its text. */
static struct str render(struct rule_eval *e, const struct alert_data *data, struct str text)
{
    const struct rule_env *env = e->env;
    const struct template_hooks hooks = { .arg = e,
                                          .spend = charge_steps,
                                          .query = query,
                                          .external_url = env->external_url,
                                          .path_prefix = env->path_prefix };
    const struct str name_parts[] = { STR("__alert_"), e->rule->spec.name };

    /* Temporary values would accumulate across alerts in the arena of the rule. */
    struct arena values;
    arena_init(&values, ARENA_NO_LIMIT);
    const struct template_run run = {
        .data = tval_ref(&data_class, data, 0),
        .now = wire_time_from_ms(e->tick->at / RULE_NS_PER_MS),
        .name = arena_concat(&e->arena, name_parts, ARRAY_LEN(name_parts)),
        .arena = &values,
        .hooks = &hooks,
    };

    struct buf out = { 0 };
    struct err err = { 0 };
    e->own_steps = OWN_STEPS;
    bool ok = template_render_text(e->rule->renderer, &run, text, &out, &err);
    arena_deinit(&values);

    bool failed = !ok && !rule_is_cancelled(env);
    stats_expansion(e->group, failed);
    if (failed) {
        const char *phase =
            str_contains(err_text(&err), STR(": executing \"")) ? "executing" : "parsing";
        err_wrap(&err, "error %s template %.*s", phase, STR_ARG(run.name));
        rule_report(e, "Expanding alert template failed", &err, NULL);
        buf_reset(&out);
        buf_printf(&out, "<error expanding template: %.*s>", STR_ARG(err_text(&err)));
    }
    return arena_str_take(&e->arena, &out);
}

/* Returns `ls` with its templates expanded. It is copied only if it contains a template. */
static struct labels render_all(struct rule_eval *e, const struct rule_element *x, struct labels ls,
                                const struct str *texts)
{
    const struct rule_env *env = e->env;
    const struct alert_data data = { .labels = x->labels,
                                     .external_labels = env->external_labels,
                                     .external_url = env->external_url,
                                     .v = x->v,
                                     .h = x->h };
    struct label *out = NULL;
    ASSERT(e->rule->spec.is_alert); /* Recording rules have no templates. */

    for (size_t i = 0; i < ls.n; i++) {
        if (texts[i].n == 0)
            continue;
        if (!out) {
            out = arena_alloc_array(&e->arena, ls.n, sizeof *out);
            memcpy(out, ls.v, ls.n * sizeof *out);
        }
        out[i].value = render(e, &data, texts[i]);
    }
    return out ? (struct labels){ out, ls.n } : ls;
}

struct labels rule_templates_expand_labels(struct rule_eval *e, const struct rule_element *x)
{
    return render_all(e, x, e->rule->spec.labels, e->rule->label_texts);
}

struct labels rule_templates_expand_annotations(struct rule_eval *e, const struct rule_element *x)
{
    return render_all(e, x, e->rule->spec.annotations, e->rule->annotation_texts);
}
