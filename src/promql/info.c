/* Implements info(v, {matchers}), which adds the labels of info series to the series of v that have
 * the same instance and job.
 *
 * The function collects v and then selects only the info series with an instance and job that occur
 * in v. Those are keyed by name, instance and job. Each series of v is then joined step by step.
 * Its added labels can change over time, so one input may produce several columns, which never have
 * a sample at the same step. */
#include "promql/eval_int.h"

#define IDENTITY_COUNT 2
static const struct str identity[IDENTITY_COUNT] = { STR_INIT("instance"), STR_INIT("job") };

struct info_series {
    struct labels labels;
    struct str key; /* The metric name, instance and job. */
    struct column *values, *times;
};
struct info_call {
    struct eval *ev;
    const struct frame *f;
    const struct promql_node *node;
    struct matcher *names, *data; /* Matchers for __name__ and for the data labels. */
    size_t names_count, data_count;
    struct vector in, out;
    struct info_series *infos;
    size_t infos_count, infos_capacity;
};

static bool all_accept(const struct matcher *v, size_t n, struct str value)
{
    for (size_t i = 0; i < n; i++)
        if (!matcher_matches_value(&v[i], value))
            return false;
    return true;
}

/* Separates the name matchers of the second argument from the data label matchers. The default name
 * is target_info. If all name matchers are negative, .+_info is added, and the caller must release
 * *implied. */
static bool split_matchers(struct info_call *z, struct regex **implied)
{
    struct eval *ev = z->ev;
    const struct promql_node *n = z->node;
    const struct matchers *ms = NULL;
    if (n->u.call.args_count > 1)
        ms = &n->u.call.args[1]->u.selector.matchers;
    size_t count = ms ? ms->n : 0;
    bool positive = false;
    z->names = arena_alloc_array(ev->a, count + 2, sizeof *z->names);
    z->data = arena_alloc_array(ev->a, count + 1, sizeof *z->data);

    for (size_t i = 0; i < count; i++) {
        if (!str_eq(ms->v[i].name, STR("__name__"))) {
            z->data[z->data_count++] = ms->v[i];
            continue;
        }
        positive |= ms->v[i].op == MATCH_EQ || ms->v[i].op == MATCH_RE;
        z->names[z->names_count++] = ms->v[i];
    }

    if (z->names_count == 0) {
        z->names[z->names_count++] = (struct matcher){ .op = MATCH_EQ,
                                                       .name = STR("__name__"),
                                                       .value = STR("target_info") };
    } else if (!positive) {
        struct matcher m = { .op = MATCH_RE, .name = STR("__name__"), .value = STR(".+_info") };
        struct err err = { 0 };
        m.re = *implied = regex_compile(m.value, REGEX_ANCHORED | REGEX_DOTALL, &err);
        if (!m.re)
            return eval_fail(ev, "%s", err.text);
        z->names[z->names_count++] = m;
    }
    return true;
}

/* The modifiers of the first selector in v determine the time at which info series are read. */
struct first_modifiers {
    struct promql_time_modifiers place;
    bool found;
};

static void find_first_modifiers(const struct promql_node *n, int64_t offset,
                                 struct first_modifiers *out)
{
    if (out->found)
        return;
    if (n->kind == NODE_SELECTOR) {
        out->found = true;
        out->place.at = n->u.selector.modifiers.at;
        out->place.at_ms = n->u.selector.modifiers.at_ms;
        out->place.offset.ms = n->u.selector.modifiers.offset.ms +
                               (n->u.selector.modifiers.at == AT_TIME ? 0 : offset);
        return;
    }

    if (n->kind == NODE_SUBQUERY) {
        const struct promql_time_modifiers *p = &n->u.subquery.place;
        find_first_modifiers(n->u.subquery.expr, p->offset.ms + (p->at == AT_TIME ? 0 : offset),
                             out);
        if (out->found && out->place.at != AT_TIME && p->at == AT_TIME) {
            out->place.at = AT_TIME;
            out->place.at_ms = p->at_ms;
        }
        return;
    }

    for (size_t i = 0; promql_child(n, i); i++)
        find_first_modifiers(promql_child(n, i), offset, out);
}

struct promql_time_modifiers info_modifiers(const struct promql_node *call)
{
    struct first_modifiers first = { 0 };
    find_first_modifiers(call->u.call.args[0], 0, &first);
    return first.place;
}

static struct str info_key(struct info_call *z, struct str name, struct labels ls)
{
    struct buf b = { 0 };
    buf_str(&b, name);
    for (size_t i = 0; i < IDENTITY_COUNT; i++) {
        buf_byte(&b, '\xff');
        buf_str(&b, labels_get(ls, identity[i]));
    }
    return arena_str_take(eval_scratch(z->ev), &b);
}

static bool collect_info_series(void *arg, struct column *c)
{
    struct info_call *z = arg;
    struct eval *ev = z->ev;
    for (size_t i = 0; i < z->f->n; i++)
        if (c->kind[i] == CELL_HISTOGRAM)
            return eval_fail(ev, "this should be an info metric, with float samples: %s",
                             eval_format_labels(ev, c->labels));

    if (!(z->infos = eval_grow(ev, z->infos, z->infos_count, &z->infos_capacity, sizeof *z->infos)))
        return false;
    struct info_series *s = &z->infos[z->infos_count++];
    s->labels = labels_copy_array(ev, c->labels);
    s->key = arena_str(ev->a, info_key(z, metric_name(c->labels), c->labels));
    s->values = column_copy(ev, c, z->f->n);
    return s->values != NULL;
}

struct timestamp_collector {
    struct info_call *z;
    size_t at;
};

/* Attaches sample timestamps to the info series, which arrive in the same order as before. */
static bool collect_info_timestamps(void *arg, struct column *c)
{
    struct timestamp_collector *t = arg;
    while (t->at < t->z->infos_count && !labels_eq(t->z->infos[t->at].labels, c->labels))
        t->at++;
    if (t->at == t->z->infos_count)
        return true;
    t->z->infos[t->at].times = column_copy(t->z->ev, c, t->z->f->n);
    return t->z->infos[t->at].times != NULL;
}

/* Builds a matcher for the values that the named label has in the input. *constrained is false if
 * no input series has the label. The caller must release *re. */
static bool identity_pattern(struct info_call *z, struct str name, struct matcher *m,
                             struct regex **re, bool *constrained)
{
    struct buf b = { 0 };
    struct map seen = { 0 };
    bool any = false;

    for (size_t k = 0; k < z->in.n; k++) {
        struct str v = labels_get(z->in.v[k]->labels, name);
        any |= v.n > 0;
        if (map_put(&seen, v, z))
            continue;
        buf_c(&b, seen.count > 1 ? "|" : "");
        for (size_t i = 0; i < v.n; i++) {
            if (!ascii_is_alnum(v.p[i]) && (unsigned char)v.p[i] < 0x80)
                buf_byte(&b, '\\');
            buf_byte(&b, v.p[i]);
        }
    }

    bool ok = true;
    *constrained = any;
    if (any) {
        struct err err = { 0 };
        *m = (struct matcher){ .op = MATCH_RE,
                               .name = name,
                               .value = arena_str(z->ev->a, buf_view(&b)) };
        m->re = *re = regex_compile(m->value, REGEX_ANCHORED | REGEX_DOTALL, &err);
        ok = m->re || eval_fail(z->ev, "%s", err.text);
    }

    map_deinit(&seen);
    buf_deinit(&b);
    return ok;
}

/* Reads the info series twice: first their values, then their sample timestamps. */
static bool select_infos(struct info_call *z, struct regex **res)
{
    struct eval *ev = z->ev;
    struct promql_node sel = { .kind = NODE_SELECTOR,
                               .type = PROMQL_VECTOR,
                               .start = z->node->start };
    struct matcher *v =
        arena_alloc_array(ev->a, z->names_count + z->data_count + IDENTITY_COUNT, sizeof *v);
    size_t n = z->names_count + z->data_count;
    memcpy(v, z->names, z->names_count * sizeof *v);
    memcpy(v + z->names_count, z->data, z->data_count * sizeof *v);

    for (size_t i = 0; i < IDENTITY_COUNT; i++) {
        bool constrained;
        if (!identity_pattern(z, identity[i], &v[n], &res[i], &constrained))
            return false;
        n += constrained;
    }

    sel.u.selector.matchers = (struct matchers){ v, n };
    sel.u.selector.modifiers = info_modifiers(z->node);
    if (!eval_vector(ev, z->f, &sel, collect_info_series, z))
        return false;

    struct timestamp_collector t = { z, 0 };
    sel.u.selector.with_times = true;
    return eval_vector(ev, z->f, &sel, collect_info_timestamps, &t);
}

static bool duplicate_info(struct info_call *z, const struct info_series *a,
                           const struct info_series *b, size_t i)
{
    long long t = (long long)(a->times->v[i] * 1000);
    return eval_fail(
        z->ev, "found duplicate series for info metric: existing %s @ %lld, new %s @ %lld",
        eval_format_labels(z->ev, a->labels), t, eval_format_labels(z->ev, b->labels), t);
}

/* Adds the requested labels of s to *ls, except for those in base. Fails on a conflicting value. */
static bool add_info(struct info_call *z, const struct info_series *s, struct labels base,
                     struct labels *ls)
{
    for (size_t i = 0; i < s->labels.n; i++) {
        const struct label *l = &s->labels.v[i];
        bool wanted = z->data_count == 0;
        for (size_t k = 0; k < z->data_count; k++)
            wanted |= str_eq(z->data[k].name, l->name);
        if (!wanted || str_eq(l->name, STR("__name__")) || labels_has(base, l->name))
            continue;
        struct str old = labels_get(*ls, l->name);
        if (old.n && !str_eq(old, l->value))
            return eval_fail(z->ev, "conflicting label: %.*s", STR_ARG(l->name));
        *ls = labels_set(z->ev, *ls, l->name, l->value);
    }
    return true;
}

/* Computes the labels at step i from the newest candidate of each metric name. Fails if two
 * candidates with one name have the same timestamp. */
static bool join_step(struct info_call *z, const size_t *candidates, size_t count,
                      struct labels base, size_t i, struct labels *ls, bool *matched)
{
    *ls = base;
    *matched = false;
    for (size_t k = 0; k < count; k++) {
        const struct info_series *s = &z->infos[candidates[k]];
        if (s->values->kind[i] == CELL_NONE)
            continue;

        bool superseded = false;
        for (size_t m = 0; m < count && !superseded; m++) {
            const struct info_series *o = &z->infos[candidates[m]];
            if (m == k || o->values->kind[i] == CELL_NONE || !str_eq(o->key, s->key))
                continue;
            if (o->times->v[i] == s->times->v[i])
                return duplicate_info(z, m < k ? o : s, m < k ? s : o, i);
            superseded = o->times->v[i] > s->times->v[i];
        }
        if (superseded)
            continue;

        *matched = true;
        if (!add_info(z, s, base, ls))
            return false;
    }
    return true;
}

/* Joins c with its info series and appends one column per distinct label set to z->out. */
static bool join_series(struct info_call *z, struct column *c)
{
    struct eval *ev = z->ev;
    size_t n = z->f->n, count = 0;
    size_t *candidates = arena_alloc_array(eval_scratch(ev), z->infos_count, sizeof *candidates);
    for (size_t k = 0; k < z->infos_count; k++)
        if (str_eq(info_key(z, metric_name(z->infos[k].labels), c->labels), z->infos[k].key))
            candidates[count++] = k;

    bool keep_unmatched = all_accept(z->data, z->data_count, STR_EMPTY);
    struct column *out = NULL;
    const size_t first = z->out.n; /* Index of this series' first result. */
    for (size_t i = 0; i < n; i++) {
        if (c->kind[i] == CELL_NONE)
            continue;
        struct labels ls;
        bool matched;
        if (!join_step(z, candidates, count, c->labels, i, &ls, &matched))
            return false;
        if (!matched && !keep_unmatched)
            continue;

        if (!out || !labels_eq(out->labels, ls)) {
            out = NULL;
            for (size_t k = first; k < z->out.n && !out; k++)
                if (labels_eq(z->out.v[k]->labels, ls))
                    out = z->out.v[k];
            if (!out) {
                if (!(out = column_new(ev, n)) || !vector_add(ev, &z->out, out))
                    return false;
                out->labels = labels_copy_array(ev, ls);
                out->drop_name = c->drop_name;
            }
        }

        if (c->kind[i] == CELL_FLOAT)
            column_set(out, i, c->v[i]);
        else if (!column_set_histogram(ev, out, n, i, c->h[i]))
            return false;
    }
    return true;
}

bool fn_info(struct eval *ev, const struct frame *f, const struct promql_node *n, column_emit *emit,
             void *arg)
{
    struct info_call z = { .ev = ev, .f = f, .node = n };
    struct regex *res[IDENTITY_COUNT + 1] = { NULL };
    size_t before = ev->samples;
    bool ok =
        split_matchers(&z, &res[IDENTITY_COUNT]) && eval_collect(ev, f, n->u.call.args[0], &z.in);

    bool identified = false;
    for (size_t k = 0; ok && k < z.in.n; k++)
        for (size_t i = 0; i < IDENTITY_COUNT; i++)
            identified |= labels_has(z.in.v[k]->labels, identity[i]);
    if (ok && identified)
        ok = select_infos(&z, res);

    for (size_t k = 0; k < z.in.n && ok; k++) {
        struct column *c = z.in.v[k];
        bool is_info = all_accept(z.names, z.names_count, metric_name(c->labels));
        ok = eval_next_series(ev) && (is_info ? vector_add(ev, &z.out, c) : join_series(&z, c));
    }

    for (size_t i = 0; i < ARRAY_LEN(res); i++)
        regex_release(res[i]);
    eval_uncount(ev, before);
    return ok && vector_count(ev, f->n, &z.out) && vector_merge(ev, f->n, &z.out) &&
           emit_vector(ev, f->n, &z.out, emit, arg);
}
