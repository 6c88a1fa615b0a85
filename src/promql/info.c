/* Implements info(v, {matchers}), which adds the labels of info series to the series of v that have
 * the same instance and job.
 *
 * The function collects v and then selects only the info series with an instance and job that occur
 * in v. Those are keyed by name, instance and job. Each series of v is then joined step by step.
 * Its added labels can change over time, so one input may produce several columns, which never have
 * a sample at the same step. */
#include "promql/eval_int.h"

/* The identifying labels, on which a series is joined with its info series. */
#define IDENTITY_COUNT 2
static const struct str identity[IDENTITY_COUNT] = { STR_INIT("instance"), STR_INIT("job") };

struct info_series {
    struct labels labels;
    struct str key; /* The metric name, instance and job. */
    struct column *values, *times;
};
struct info_call {
    struct eval *ev;
    const struct frame *frame;
    const struct promql_node *node;
    struct matcher *names, *data; /* Matchers for __name__ and for the data labels. */
    size_t names_count, data_count;
    struct vector inputs, results;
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
static bool split_matchers(struct info_call *call, struct regex **implied)
{
    struct eval *ev = call->ev;
    const struct promql_node *node = call->node;
    const struct matchers *ms = NULL;
    if (node->u.call.args_count > 1)
        ms = &node->u.call.args[1]->u.selector.matchers;
    size_t count = ms ? ms->n : 0;
    bool positive = false;
    call->names = arena_alloc_array(ev->arena, count + 2, sizeof *call->names);
    call->data = arena_alloc_array(ev->arena, count + 1, sizeof *call->data);

    for (size_t i = 0; i < count; i++) {
        if (!str_eq(ms->v[i].name, STR("__name__"))) {
            call->data[call->data_count++] = ms->v[i];
            continue;
        }
        positive |= ms->v[i].op == MATCH_EQ || ms->v[i].op == MATCH_RE;
        call->names[call->names_count++] = ms->v[i];
    }

    if (call->names_count == 0) {
        call->names[call->names_count++] = (struct matcher){ .op = MATCH_EQ,
                                                             .name = STR("__name__"),
                                                             .value = STR("target_info") };
    } else if (!positive) {
        struct matcher m = { .op = MATCH_RE, .name = STR("__name__"), .value = STR(".+_info") };
        struct err err = { 0 };
        *implied = regex_compile(m.value, REGEX_ANCHORED | REGEX_DOTALL, &err);
        m.re = *implied;
        if (!m.re)
            return eval_fail(ev, "%s", err.text);
        call->names[call->names_count++] = m;
    }
    return true;
}

/* Info series are read at the same time as the series of v, if all of those are read at one time.
 * Otherwise they are read at the time of the step. */
struct common_time {
    struct promql_time_modifiers modifiers;
    bool found, is_ambiguous;
};

/* Applies the modifiers of a node to those of its ancestors. The result has either a fixed time or
 * an offset, so that two results can be compared. */
static struct promql_time_modifiers nest_modifiers(struct promql_time_modifiers outer,
                                                   const struct promql_time_modifiers *inner)
{
    if (inner->at == AT_TIME)
        outer = (struct promql_time_modifiers){ .at = AT_TIME, .at_ms = inner->at_ms };
    if (outer.at == AT_TIME)
        outer.at_ms -= inner->offset.ms;
    else
        outer.offset.ms += inner->offset.ms;
    return outer;
}

/* Adds the time of each selector that supplies series to the node. `outer` combines the modifiers
 * of the enclosing subqueries. */
static void find_common_time(const struct promql_node *node, struct promql_time_modifiers outer,
                             struct common_time *common)
{
    if (node->kind == NODE_SELECTOR) {
        const struct promql_time_modifiers own = nest_modifiers(outer, &node->u.selector.modifiers);
        const bool is_same = own.at == common->modifiers.at &&
                             own.at_ms == common->modifiers.at_ms &&
                             own.offset.ms == common->modifiers.offset.ms;
        common->is_ambiguous |= common->found && !is_same;
        common->modifiers = own;
        common->found = true;
        return;
    }
    /* The second argument of a nested info() is only a list of matchers. */
    if (node->kind == NODE_CALL && node->u.call.fn->vector == fn_info) {
        find_common_time(node->u.call.args[0], outer, common);
        return;
    }
    if (node->kind == NODE_SUBQUERY)
        outer = nest_modifiers(outer, &node->u.subquery.modifiers);

    bool has_input = false;
    for (size_t i = 0; promql_child(node, i); i++) {
        const struct promql_node *child = promql_child(node, i);
        if (child->type == PROMQL_VECTOR || child->type == PROMQL_MATRIX) {
            has_input = true;
            find_common_time(child, outer, common);
        }
    }
    /* A series that is not read from the storage, such as vector(1), has no such time. */
    common->is_ambiguous |= !has_input;
}

struct promql_time_modifiers info_modifiers(const struct promql_node *call)
{
    const struct promql_time_modifiers none = { 0 };
    struct common_time common = { 0 };
    find_common_time(call->u.call.args[0], none, &common);
    return common.is_ambiguous ? none : common.modifiers;
}

static struct str info_key(struct info_call *call, struct str name, struct labels ls)
{
    struct buf b = { 0 };
    buf_str(&b, name);
    for (size_t i = 0; i < IDENTITY_COUNT; i++) {
        buf_byte(&b, '\xff');
        buf_str(&b, labels_get(ls, identity[i]));
    }
    return arena_str_take(eval_scratch(call->ev), &b);
}

static bool collect_info_series(void *arg, struct column *column)
{
    struct info_call *call = arg;
    struct eval *ev = call->ev;
    for (size_t i = 0; i < call->frame->n; i++)
        if (column->kind[i] == CELL_HISTOGRAM)
            return eval_fail(ev, "this should be an info metric, with float samples: %s",
                             eval_format_labels(ev, column->labels));

    call->infos =
        eval_grow(ev, call->infos, call->infos_count, &call->infos_capacity, sizeof *call->infos);
    if (!call->infos)
        return false;
    struct info_series *info = &call->infos[call->infos_count++];
    info->labels = eval_labels_copy_array(ev, column->labels);
    info->key =
        arena_str(ev->arena, info_key(call, eval_metric_name(column->labels), column->labels));
    info->values = column_copy(ev, column, call->frame->n);
    return info->values != NULL;
}

struct timestamp_collector {
    struct info_call *call;
    size_t next;
};

/* Attaches sample timestamps to the info series, which arrive in the same order as before. */
static bool collect_info_timestamps(void *arg, struct column *column)
{
    struct timestamp_collector *collector = arg;
    while (collector->next < collector->call->infos_count &&
           !labels_eq(collector->call->infos[collector->next].labels, column->labels))
        collector->next++;
    if (collector->next == collector->call->infos_count)
        return true;
    collector->call->infos[collector->next].times =
        column_copy(collector->call->ev, column, collector->call->frame->n);
    return collector->call->infos[collector->next].times != NULL;
}

/* Builds a matcher for the values that the named label has in the input. *constrained is false if
 * no input series has the label. The caller must release *re. */
static bool identity_pattern(struct info_call *call, struct str name, struct matcher *m,
                             struct regex **re, bool *constrained)
{
    struct buf b = { 0 };
    struct map seen = { 0 };
    bool any = false;

    for (size_t k = 0; k < call->inputs.n; k++) {
        struct str v = labels_get(call->inputs.v[k]->labels, name);
        any |= v.n > 0;
        /* The map is a set of the values so far; `call` only serves as a non-NULL entry. */
        if (map_put(&seen, v, call))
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
                               .value = arena_str(call->ev->arena, buf_view(&b)) };
        *re = regex_compile(m->value, REGEX_ANCHORED | REGEX_DOTALL, &err);
        m->re = *re;
        ok = m->re || eval_fail(call->ev, "%s", err.text);
    }

    map_deinit(&seen);
    buf_deinit(&b);
    return ok;
}

/* Reads the info series twice: first their values, then their sample timestamps. */
static bool select_infos(struct info_call *call, struct regex **regexes)
{
    struct eval *ev = call->ev;
    struct promql_node sel = { .kind = NODE_SELECTOR,
                               .type = PROMQL_VECTOR,
                               .start = call->node->start };
    struct matcher *matchers = arena_alloc_array(
        ev->arena, call->names_count + call->data_count + IDENTITY_COUNT, sizeof *matchers);
    size_t n = call->names_count + call->data_count;
    memcpy(matchers, call->names, call->names_count * sizeof *matchers);
    memcpy(matchers + call->names_count, call->data, call->data_count * sizeof *matchers);

    for (size_t i = 0; i < IDENTITY_COUNT; i++) {
        bool constrained;
        if (!identity_pattern(call, identity[i], &matchers[n], &regexes[i], &constrained))
            return false;
        if (constrained)
            n++;
    }

    sel.u.selector.matchers = (struct matchers){ matchers, n };
    sel.u.selector.modifiers = info_modifiers(call->node);
    if (!eval_vector(ev, call->frame, &sel, collect_info_series, call))
        return false;

    struct timestamp_collector collector = { call, 0 };
    sel.u.selector.with_times = true;
    return eval_vector(ev, call->frame, &sel, collect_info_timestamps, &collector);
}

static bool fail_duplicate_info(struct info_call *call, const struct info_series *a,
                                const struct info_series *b, size_t i)
{
    long long t = (long long)(a->times->v[i] * 1000);
    return eval_fail(
        call->ev, "found duplicate series for info metric: existing %s @ %lld, new %s @ %lld",
        eval_format_labels(call->ev, a->labels), t, eval_format_labels(call->ev, b->labels), t);
}

/* Adds the requested labels of info to *ls, except for those in base. Fails on a conflicting
 * value. */
static bool add_info(struct info_call *call, const struct info_series *info, struct labels base,
                     struct labels *ls)
{
    for (size_t i = 0; i < info->labels.n; i++) {
        const struct label *l = &info->labels.v[i];
        bool wanted = call->data_count == 0;
        for (size_t k = 0; k < call->data_count; k++)
            wanted |= str_eq(call->data[k].name, l->name);
        if (!wanted || eval_is_name_type_or_unit(l->name) || labels_has(base, l->name))
            continue;
        struct str old = labels_get(*ls, l->name);
        if (old.n && !str_eq(old, l->value))
            return eval_fail(call->ev, "conflicting label: %.*s", STR_ARG(l->name));
        *ls = eval_labels_set(call->ev, *ls, l->name, l->value);
    }
    return true;
}

/* Computes the labels at step i from the newest candidate of each metric name. Fails if two
 * candidates with one name have the same timestamp. */
static bool join_step(struct info_call *call, const size_t *candidates, size_t count,
                      struct labels base, size_t i, struct labels *ls, bool *matched)
{
    *ls = base;
    *matched = false;
    for (size_t k = 0; k < count; k++) {
        const struct info_series *info = &call->infos[candidates[k]];
        if (info->values->kind[i] == CELL_NONE)
            continue;

        bool superseded = false;
        for (size_t m = 0; m < count && !superseded; m++) {
            const struct info_series *other = &call->infos[candidates[m]];
            if (m == k || other->values->kind[i] == CELL_NONE || !str_eq(other->key, info->key))
                continue;
            if (other->times->v[i] == info->times->v[i])
                return fail_duplicate_info(call, m < k ? other : info, m < k ? info : other, i);
            superseded = other->times->v[i] > info->times->v[i];
        }
        if (superseded)
            continue;

        *matched = true;
        if (!add_info(call, info, base, ls))
            return false;
    }
    return true;
}

/* Joins the column with its info series and appends one column per distinct label set to the
 * results. */
static bool join_series(struct info_call *call, struct column *column)
{
    struct eval *ev = call->ev;
    size_t steps = call->frame->n, count = 0;
    size_t *candidates = arena_alloc_array(eval_scratch(ev), call->infos_count, sizeof *candidates);
    for (size_t k = 0; k < call->infos_count; k++)
        if (str_eq(info_key(call, eval_metric_name(call->infos[k].labels), column->labels),
                   call->infos[k].key))
            candidates[count++] = k;

    /* A sample without an info series is dropped if a matcher requires a data label. */
    bool keep_unmatched = all_accept(call->data, call->data_count, STR_EMPTY);
    struct column *out = NULL;
    const size_t first = call->results.n; /* Index of this series' first result. */
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] == CELL_NONE)
            continue;
        struct labels ls;
        bool matched;
        if (!join_step(call, candidates, count, column->labels, i, &ls, &matched))
            return false;
        if (!matched && !keep_unmatched)
            continue;

        if (!out || !labels_eq(out->labels, ls)) {
            out = NULL;
            for (size_t k = first; k < call->results.n && !out; k++)
                if (labels_eq(call->results.v[k]->labels, ls))
                    out = call->results.v[k];
            if (!out) {
                out = column_new(ev, steps);
                if (!out || !eval_vector_add(ev, &call->results, out))
                    return false;
                out->labels = eval_labels_copy_array(ev, ls);
                out->drop_name = column->drop_name;
            }
        }

        if (column->kind[i] == CELL_FLOAT)
            column_set(out, i, column->v[i]);
        else if (!column_set_histogram(ev, out, steps, i, column->h[i]))
            return false;
    }
    return true;
}

bool fn_info(struct eval *ev, const struct frame *frame, const struct promql_node *node,
             column_emit *emit, void *arg)
{
    struct info_call call = { .ev = ev, .frame = frame, .node = node };
    /* One regex per identifying label, and one for the implied name matcher. */
    struct regex *regexes[IDENTITY_COUNT + 1] = { NULL };
    size_t before = ev->samples.held;
    bool ok = split_matchers(&call, &regexes[IDENTITY_COUNT]) &&
              eval_collect(ev, frame, node->u.call.args[0], &call.inputs);

    bool has_instance_or_job = false;
    for (size_t k = 0; ok && k < call.inputs.n; k++)
        for (size_t i = 0; i < IDENTITY_COUNT; i++)
            has_instance_or_job |= labels_has(call.inputs.v[k]->labels, identity[i]);
    if (ok && has_instance_or_job)
        ok = select_infos(&call, regexes);

    for (size_t k = 0; k < call.inputs.n && ok; k++) {
        struct column *column = call.inputs.v[k];
        /* An input that is itself an info series passes through unchanged. */
        bool is_info = all_accept(call.names, call.names_count, eval_metric_name(column->labels));
        ok = eval_next_series(ev) &&
             (is_info ? eval_vector_add(ev, &call.results, column) : join_series(&call, column));
    }

    for (size_t i = 0; i < ARRAY_LEN(regexes); i++)
        regex_release(regexes[i]);
    eval_uncount(ev, before);
    return ok && eval_vector_count(ev, frame->n, &call.results) &&
           eval_vector_merge(ev, frame->n, &call.results) &&
           eval_emit_vector(ev, frame->n, &call.results, emit, arg);
}
