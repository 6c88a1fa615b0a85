/* Labels and annotations of alerts are templates: Prometheus's functions over the element that was found. Each text begins with
 * definitions of $labels, $value and so on, which errors count in their columns. A text that fails is replaced by what went
 * wrong, and the alert goes on.
 *
 * Most texts have no action; they are not rendered at all. A rule keeps a renderer, and with it the parsed form of its texts.
 *
 * Bounds: each rendering has those of template.h. In a group of the API it has OWN_STEPS for itself, which ordinary texts do not
 * use up however many alerts there are; what goes beyond comes out of TEMPLATE_STEPS_MAX for the whole turn. */
#include "rules/rules_int.h"

#define OWN_STEPS   4096
#define QUERY_STEPS 1024 /* what a query is worth */

/* ---- the dot ---- */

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

/* ---- what templates ask of the rule ---- */

static bool spend(void *arg, uint64_t steps, struct err *err)
{
    struct rule_eval *e = arg;
    if (rule_stopped(e->world))
        return err_set(err, ERR_CANCELLED, "rendering canceled");
    uint64_t own = steps < e->own_steps ? steps : e->own_steps, shared = steps - own;
    e->own_steps -= own;
    if (shared == 0 || !e->group->spec.of_api)
        return true;
    if (e->world->query.stop &&
        *e->world->query.stop == PROMQL_TIMED_OUT) /* few steps, but slow ones */
        shared = TEMPLATE_STEPS_MAX;
    return (e->group->template_steps += shared) < TEMPLATE_STEPS_MAX ||
           err_set(err, ERR_LIMIT, "the templates of the group take too many steps together");
}

static struct tval copy_value(struct arena *a, const struct rule_element *x)
{
    if (!x->h)
        return tval_float(x->v);
    struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
    float_histogram_copy(a, x->h, h);
    return tval_ref(&histogram_class, h, 0);
}

static bool query(void *arg, struct tval_call *c, struct str text, struct tval *out,
                  struct err *err)
{
    struct rule_eval *e = arg;
    struct promql_result *result = NULL;
    struct rule_elements found;
    if (!spend(e, QUERY_STEPS, err))
        return false;
    struct promql_expr *expr = promql_parse(text, e->world->query.features, err);
    bool ok = expr && rule_query(e, expr, e->turn->at / RULE_NS_PER_MS, &result, &found, err);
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

/* ---- rendering ---- */

static struct str *texts_of(struct arena *a, struct labels ls, bool *any)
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

void texts_init(struct rule *r, struct arena *a)
{
    bool any = false;
    if (!r->spec.is_alert)
        return;
    r->label_texts = texts_of(a, r->spec.labels, &any);
    r->annotation_texts = texts_of(a, r->spec.annotations, &any);
    if (!any)
        return;
    struct template_set *functions = template_set_new(TEMPLATE_PROMETHEUS);
    r->renderer = template_renderer_new(functions);
    template_set_release(functions);
}

static struct str render(struct rule_eval *e, const struct alert_data *data, struct str text)
{
    const struct rule_world *w = e->world;
    const struct template_hooks hooks = { .arg = e,
                                          .spend = spend,
                                          .query = query,
                                          .external_url = w->external_url,
                                          .path_prefix = w->path_prefix };
    const struct str name_parts[] = { STR("__alert_"), e->rule->spec.name };
    struct arena values; /* not the rule's: there they would add up, alert by alert */
    arena_init(&values, ARENA_NO_LIMIT);
    const struct template_run run = {
        .data = tval_ref(&data_class, data, 0),
        .now = wire_time_from_ms(e->turn->at / RULE_NS_PER_MS),
        .name = arena_concat(&e->arena, name_parts, ARRAY_LEN(name_parts)),
        .arena = &values,
        .hooks = &hooks,
    };
    struct buf out = { 0 };
    struct err err = { 0 };
    e->own_steps = OWN_STEPS;
    bool ok = template_render_text(e->rule->renderer, &run, text, &out, &err);
    arena_deinit(&values);
    bool failed = !ok && !rule_stopped(w);
    stats_expansion(e->group, failed);
    if (failed) {
        const char *doing =
            str_contains(err_text(&err), STR(": executing \"")) ? "executing" : "parsing";
        err_wrap(&err, "error %s template %.*s", doing, STR_ARG(run.name));
        rule_report(e, "Expanding alert template failed", &err, NULL);
        buf_reset(&out);
        buf_printf(&out, "<error expanding template: %.*s>", STR_ARG(err_text(&err)));
    }
    return arena_str_take(&e->arena, &out);
}

static struct labels render_all(struct rule_eval *e, const struct rule_element *x, struct labels ls,
                                const struct str *texts)
{
    const struct rule_world *w = e->world;
    const struct alert_data data = { .labels = x->labels,
                                     .external_labels = w->external_labels,
                                     .external_url = w->external_url,
                                     .v = x->v,
                                     .h = x->h };
    struct label *out = NULL;
    ASSERT(e->rule->spec.is_alert); /* others have no texts */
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

struct labels texts_labels(struct rule_eval *e, const struct rule_element *x)
{
    return render_all(e, x, e->rule->spec.labels, e->rule->label_texts);
}

struct labels texts_annotations(struct rule_eval *e, const struct rule_element *x)
{
    return render_all(e, x, e->rule->spec.annotations, e->rule->annotation_texts);
}
