/* Binary operators between two instant vectors, including the set operators.
 *
 * The signature of a series is the set of labels on which it is matched. The "one" side is collected
 * and indexed by signature. Columns with the same signature share an entry, which records the
 * column that is present at each step. Each column of the "many" side is then matched and emitted
 * as it arrives, so that side is never held in memory. The set operators likewise index their right
 * operand and stream the left one.
 *
 * Invariants:
 * - M1: An entry has at most one column per step. A second one is an error if the other side has
 *   any sample at that step, or if a fill modifier is used.
 * - M2: An entry produces at most one result per step for one-to-one matching, and at most one per
 *   step and label set for group_left and group_right.
 * - M3: The columns of the "many" side are distinct (E2). Their results can therefore only be equal
 *   if they differ in the labels that the results lose. The results of an entry are indexed to
 *   check M2 only from the first such difference. */
#include "promql/eval_int.h"

#include "base/utf8.h"

#include <stdlib.h>

/* A result of group_left or group_right that is not indexed yet (M3). */
struct result {
    struct result *next;
    struct labels labels;
    uint8_t steps[]; /* Per step, whether it has a sample. */
};

struct entry {
    struct column *first; /* The first column of the "one" side, or NULL. */
    struct column **at;   /* If there are more: per step, the column that is present, or NULL. */
    struct labels base;   /* The matching labels. */
    struct labels lost;   /* The labels that the first result lost. */
    struct result *unindexed;
    bool is_indexed;
    uint8_t matched[]; /* Per step, whether the "many" side matched. */
};

/* Two columns of the "one" side that violate M1 at some step. */
struct duplicate {
    const struct column *first, *second;
};

struct matching {
    struct eval *ev;
    const struct frame *f;
    const struct promql_node *node;
    const struct promql_matching *m;
    bool swapped; /* The left operand is the "one" side (group_right). */
    struct label_filter signature, kept, lost, included;
    struct label_index by_signature;
    struct entry **entries;
    size_t entries_count, entries_capacity;
    struct duplicate *duplicates; /* One per step, or NULL if there are none. */
    struct label_index results;   /* Per entry and result labels, the steps that have a result. */
    struct uniqueness unique;
    struct column *out;
    size_t out_cells;
    uint8_t *out_steps; /* The steps of the result with out->labels, or NULL until it is needed. */
    size_t samples;     /* The samples of the results, and those that their consumer holds. */
    bool failed;        /* An error is postponed until the "many" side has been evaluated. */
    struct err error;
    bool (*match)(struct matching *z, struct column *c); /* Processes a streamed column. */
    struct vector alternatives;                          /* The right operand of `or`. */
    column_emit *emit;
    void *arg;
};

static bool is_in_signature(const void *arg, struct str name)
{
    const struct promql_matching *m = arg;
    return label_is_projected(name, &m->labels, m->on);
}

static bool fail_duplicate_series(struct matching *z, const struct duplicate *d)
{
    const struct labels before = d->first->labels, now = d->second->labels;
    const struct labels sig = labels_project(z->ev, before, &z->m->labels, z->m->on);
    const char *a = eval_format_labels(z->ev, before), *b = eval_format_labels(z->ev, now);

    /* Like Prometheus, order the series so that the message is deterministic. */
    const bool in_order = strcmp(a, b) <= 0;
    return eval_fail(z->ev,
                     "found duplicate series for the match group %s on the %s hand-side of the "
                     "operation: [%s, %s];many-to-many "
                     "matching not allowed: matching labels must be unique on one side",
                     eval_format_labels(z->ev, sig), z->swapped ? "left" : "right",
                     in_order ? a : b, in_order ? b : a);
}

/* Returns the entry for the signature of ls. Returns NULL if it is absent and create is false, or
 * if allocation fails. */
static struct entry *entry_get(struct matching *z, struct labels ls, bool create)
{
    struct eval *ev = z->ev;
    struct label_entry *found =
        label_filter_lookup(ev, &z->signature, &z->by_signature, ls, create);
    if (!found || found->value)
        return found ? found->value : NULL;

    struct entry *e;
    z->entries =
        eval_grow(ev, z->entries, z->entries_count, &z->entries_capacity, sizeof(struct entry *));
    if (!z->entries || !(e = eval_alloc(ev, sizeof *e + z->f->n, 1)))
        return NULL;
    e->base = found->labels;
    found->value = e;
    return z->entries[z->entries_count++] = e;
}

/* Returns the column of the "one" side that has a sample at step i, or NULL. */
static inline const struct column *partner_at(const struct entry *e, size_t i)
{
    if (!e || !e->first)
        return NULL;
    return e->at ? e->at[i] : e->first->kind[i] != CELL_NONE ? e->first : NULL;
}

/* Adds a further column to an entry, and records the steps at which that violates M1. */
static bool add_to_entry(struct matching *z, struct entry *e, struct column *c)
{
    const size_t n = z->f->n;
    if (!e->at) {
        if (!(e->at = eval_alloc(z->ev, n, sizeof(struct column *))))
            return false;
        for (size_t i = 0; i < n; i++)
            e->at[i] = e->first->kind[i] != CELL_NONE ? e->first : NULL;
    }

    for (size_t i = 0; i < n; i++) {
        if (c->kind[i] == CELL_NONE)
            continue;
        const struct duplicate found = { e->at[i], c };
        e->at[i] = c;
        if (!found.first)
            continue;
        if (z->m->fill_left || z->m->fill_right)
            return fail_duplicate_series(z, &found);
        if (!z->duplicates && !(z->duplicates = eval_alloc(z->ev, n, sizeof *z->duplicates)))
            return false;
        if (!z->duplicates[i].first)
            z->duplicates[i] = found;
    }
    return true;
}

/* Returns whether a signature has a label that the result may lose. Only then can the results of two
 * entries have equal labels. */
static bool signature_has_identity(struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++)
        if (label_is_metric_identity(ls.v[i].name))
            return true;
    return false;
}

static bool index_column(void *arg, struct column *c)
{
    struct matching *z = arg;
    struct entry *e = entry_get(z, c->labels, true);
    if (!e || !(c = column_copy(z->ev, c, z->f->n)))
        return false;

    z->unique.armed |= !z->ev->delayed && signature_has_identity(e->base);
    if (e->first)
        return add_to_entry(z, e, c);
    e->first = c;
    return true;
}

/* Returns whether a label of the "one" side appears in the result. */
static bool result_includes(const void *arg, struct str name)
{
    const struct matching *z = arg;
    return label_is_projected(name, &z->m->include, true);
}

/* Returns whether a label of the "many" side appears in the result. */
static bool result_keeps(const void *arg, struct str name)
{
    const struct matching *z = arg;
    const struct promql_node *n = z->node;
    if (result_includes(z, name))
        return false;
    if (label_is_metric_identity(name)) {
        bool filters = promql_op_is_comparison(n->u.binary.op) || promql_op_is_trim(n->u.binary.op);
        if (!filters || (n->u.binary.return_bool && !z->ev->delayed))
            return false;
    }
    return z->m->card != CARD_ONE_TO_ONE ||
           label_is_projected(name, &z->m->labels, true) == z->m->on;
}

static bool result_loses(const void *arg, struct str name)
{
    return !result_keeps(arg, name);
}

/* Computes the labels of a result from those of the two matched series. The array is new. */
static struct labels result_labels(struct matching *z, struct labels many, struct labels one)
{
    const struct labels kept = label_filter_apply(z->ev, &z->kept, many);
    const struct labels included = label_filter_apply(z->ev, &z->included, one);
    struct label *v = arena_alloc_array(z->ev->a, kept.n + included.n, sizeof *v);
    size_t n = kept.n;
    if (n)
        memcpy(v, kept.v, n * sizeof *v);

    for (size_t i = 0; i < included.n; i++) {
        size_t at = n++;
        for (; at > 0 && str_cmp(v[at - 1].name, included.v[i].name) > 0; at--)
            v[at] = v[at - 1];
        v[at] = included.v[i];
    }
    return (struct labels){ v, n };
}

/* Returns the steps at which the indexed result with these labels has a sample, or NULL if
 * allocation fails. */
static uint8_t *indexed_steps(struct matching *z, const struct entry *e, struct labels labels)
{
    struct label_entry *result = label_index_get(z->ev, &z->results, labels, e);
    return result->value ? result->value : (result->value = eval_alloc(z->ev, z->f->n, 1));
}

static bool index_results(struct matching *z, struct entry *e)
{
    for (const struct result *r = e->unindexed; r; r = r->next) {
        uint8_t *steps = indexed_steps(z, e, r->labels);
        if (!steps)
            return false;
        for (size_t i = 0; i < z->f->n; i++)
            steps[i] |= r->steps[i];
    }
    e->is_indexed = true;
    return true;
}

/* Returns the steps at which earlier results could have the labels of z->out, which derive from
 * `many`. Returns NULL if allocation fails. */
static uint8_t *result_steps(struct matching *z, struct entry *e, struct labels many)
{
    /* With delayed name removal, some functions do not enforce E2. */
    if (e->is_indexed || z->ev->delayed)
        return indexed_steps(z, e, z->out->labels);

    const struct labels lost = label_filter_apply(z->ev, &z->lost, many);
    if (!e->unindexed)
        e->lost = labels_copy_array(z->ev, lost);
    else if (!labels_eq(lost, e->lost)) /* M3 */
        return index_results(z, e) ? indexed_steps(z, e, z->out->labels) : NULL;

    struct result *r = eval_alloc(z->ev, sizeof *r + z->f->n, 1);
    if (!r)
        return NULL;
    r->next = e->unindexed;
    r->labels = z->out->labels;
    e->unindexed = r;
    return r->steps;
}

/* Records a match at step i and enforces M2. */
static bool check_unique_result(struct matching *z, struct entry *e, struct labels many, size_t i)
{
    if (z->m->card == CARD_ONE_TO_ONE) {
        if (e->matched[i])
            return eval_fail(z->ev, "multiple matches for labels: many-to-one matching must be "
                                    "explicit (group_left/group_right)");
        e->matched[i] = 1;
        return true;
    }

    if (!z->out_steps && !(z->out_steps = result_steps(z, e, many)))
        return false;
    if (z->out_steps[i])
        return eval_fail(z->ev,
                         "multiple matches for labels: grouping labels must ensure unique matches");
    e->matched[i] = z->out_steps[i] = 1;
    return true;
}

static struct point cell_of(const struct column *c, size_t i)
{
    return (struct point){ c->kind[i], c->v[i], c->kind[i] == CELL_HISTOGRAM ? c->h[i] : NULL };
}

/* Computes cell i of z->out. *valid is false if the
 * operands are incompatible. */
static bool combine(struct matching *z, size_t i, const struct point *many, const struct point *one,
                    bool *valid)
{
    struct column *out = z->out;
    const struct promql_node *n = z->node;
    const struct point *l = z->swapped ? one : many, *r = z->swapped ? many : one;
    struct point p;
    bool keep;
    binary_points(z->ev, n, l, r, &p, &keep);
    *valid = p.kind != CELL_NONE;
    if (!*valid)
        return true;

    if (promql_op_is_comparison(n->u.binary.op)) {
        if (n->u.binary.return_bool)
            p = (struct point){ CELL_FLOAT, keep, NULL };
        else if (!keep)
            return true;
    }

    z->out_cells++;
    if (p.kind == CELL_HISTOGRAM)
        return column_set_histogram(z->ev, out, z->f->n, i, p.h);
    out->kind[i] = CELL_FLOAT;
    memcpy(&out->v[i], &p.v, sizeof p.v);
    return true;
}

/* Emits the result column if it has samples, and empties it. */
static bool flush_result(struct matching *z)
{
    struct eval *ev = z->ev;
    struct column *out = z->out;
    const size_t before = ev->samples, n = z->f->n;
    bool ok = true;
    if (z->out_cells > 0) {
        out->drop_name = z->node->u.binary.return_bool && ev->delayed;
        const size_t cost = out->h ? column_cost(out, n) : z->out_cells;
        ok = eval_count(ev, cost) && uniqueness_check(ev, &z->unique, out, n) &&
             z->emit(z->arg, out);

        /* What the consumer holds counts only once the operands have been released. */
        z->samples += ev->samples - before;
        eval_uncount(ev, before + cost);
        column_clear(out, n);
    }

    z->out_cells = 0;
    z->out_steps = NULL;
    return ok;
}

/* Continues the result column if its labels stay the same with a new partner, or starts another. */
static bool change_partner(struct matching *z, struct labels many, struct labels one, bool is_first)
{
    const struct labels labels = result_labels(z, many, one);
    if (!is_first && labels_eq(labels, z->out->labels))
        return true;
    bool ok = flush_result(z);
    z->out->labels = labels;
    return ok;
}

/* Matches a column of the "many" side. The partner can differ between steps. */
static bool match_column(struct matching *z, struct column *c)
{
    const struct point filled = { CELL_FLOAT, z->m->fill_right_value, NULL };
    for (size_t i = 0; z->duplicates && i < z->f->n; i++)
        if (c->kind[i] != CELL_NONE && z->duplicates[i].first)
            return fail_duplicate_series(z, &z->duplicates[i]);

    struct entry *e = entry_get(z, c->labels, z->m->fill_right);
    if (!e)
        return !z->m->fill_right;

    const struct column *partner = NULL;
    bool is_first = true;
    for (size_t i = 0; i < z->f->n; i++) {
        if (c->kind[i] == CELL_NONE)
            continue;
        const struct column *one = partner_at(e, i);
        if (!one && !z->m->fill_right)
            continue;
        if ((is_first || one != partner) &&
            !change_partner(z, c->labels, one ? one->labels : e->base, is_first))
            return false;
        partner = one;
        is_first = false;

        const struct point many = cell_of(c, i), other = one ? cell_of(one, i) : filled;
        bool valid;
        if (!combine(z, i, &many, &other, &valid) ||
            (valid && !check_unique_result(z, e, c->labels, i)))
            return false;
    }
    return flush_result(z);
}

/* Combines the unmatched samples of an entry with the fill value of the "many" side. */
static bool fill_unmatched(struct matching *z, const struct entry *e)
{
    const struct point filled = { CELL_FLOAT, z->m->fill_left_value, NULL };
    const struct column *partner = NULL;
    for (size_t i = 0; i < z->f->n; i++) {
        const struct column *one = partner_at(e, i);
        if (!one || e->matched[i])
            continue;
        if (one != partner && !change_partner(z, e->base, one->labels, partner == NULL))
            return false;
        partner = one;

        const struct point other = cell_of(one, i);
        bool valid;
        if (!combine(z, i, &filled, &other, &valid))
            return false;
    }
    return flush_result(z);
}

/* Postpones an execution error, because Prometheus reports an error of the left operand first, then
 * one of the right operand, and only then one of the operation. Returns false for other errors,
 * which end the query at once. */
static bool postpone_error(struct matching *z)
{
    z->failed = true;
    z->error = *z->ev->err;
    return z->error.code == ERR_INVALID;
}

static bool report_postponed_error(struct matching *z)
{
    return !z->failed || err_copy(z->ev->err, &z->error);
}

static bool match_or_postpone(void *arg, struct column *c)
{
    struct matching *z = arg;
    return z->failed || z->match(z, c) || postpone_error(z);
}

/* Passes the columns of the "one" side to `index`, and then those of the other side to z->match. */
static bool evaluate_operands(struct matching *z, column_emit *index)
{
    struct eval *ev = z->ev;
    const struct promql_node *l = z->node->u.binary.l, *r = z->node->u.binary.r;
    if (z->swapped)
        return eval_vector(ev, z->f, l, index, z) && eval_vector(ev, z->f, r, match_or_postpone, z);

    /* The annotations of the right operand are added last, since the last position of a repeated
     * message is the one that is reported. */
    const struct query_annotations earlier = ev->annotations;
    const size_t before = ev->samples;
    ev->annotations = (struct query_annotations){ 0 };
    bool ok = eval_vector(ev, z->f, r, index, z) || postpone_error(z);
    struct query_annotations of_right = ev->annotations;
    ev->annotations = earlier;

    /* For the sample limit, the right operand also counts as if it had been evaluated last. */
    const size_t right_samples = ev->samples - before;
    eval_uncount(ev, before);
    ok = ok && eval_vector(ev, z->f, l, match_or_postpone, z) && eval_count(ev, right_samples);
    annotations_merge(ev, &of_right);
    map_deinit(&of_right.by_key);
    return ok;
}

bool matching_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                   column_emit *emit, void *arg)
{
    const struct promql_matching *m = &n->u.binary.matching;
    struct matching z = { .ev = ev,
                          .f = f,
                          .node = n,
                          .m = m,
                          .swapped = m->card == CARD_ONE_TO_MANY,
                          .unique.armed = !ev->delayed && (m->fill_left || m->fill_right),
                          .out = column_new(ev, f->n),
                          .match = match_column,
                          .emit = emit,
                          .arg = arg };
    z.signature = (struct label_filter){ .keeps = is_in_signature, .arg = m };
    z.kept = (struct label_filter){ .keeps = result_keeps, .arg = &z };
    z.lost = (struct label_filter){ .keeps = result_loses, .arg = &z };
    z.included = (struct label_filter){ .keeps = result_includes, .arg = &z };
    const size_t before = ev->samples;

    bool ok = z.out && evaluate_operands(&z, index_column) && report_postponed_error(&z);
    for (size_t k = 0; ok && m->fill_left && k < z.entries_count; k++)
        ok = eval_next_series(ev) && fill_unmatched(&z, z.entries[k]);

    eval_uncount(ev, before);
    ok = ok && eval_count(ev, z.samples);
    label_index_deinit(&z.by_signature);
    label_index_deinit(&z.results);
    uniqueness_deinit(&z.unique);
    return ok;
}

/* ---- and, or, unless ---- */

/* The set operators map each signature of the right operand to an array with one element per step.
 * An element is non-zero if the operand that filters the other one has a sample at that step. That
 * operand is the left one for `or`, and otherwise the right one. */

/* Returns the array for the signature of c, or NULL if the right operand lacks the signature. */
static uint8_t *find_presence(struct matching *z, const struct column *c)
{
    const struct label_entry *entry =
        label_filter_lookup(z->ev, &z->signature, &z->by_signature, c->labels, false);
    return entry ? entry->value : NULL;
}

static void mark_presence(uint8_t *present, const struct column *c, size_t n)
{
    for (size_t i = 0; i < n; i++)
        present[i] |= c->kind[i];
}

static bool index_right_column(void *arg, struct column *c)
{
    struct matching *z = arg;
    struct label_entry *entry =
        label_filter_lookup(z->ev, &z->signature, &z->by_signature, c->labels, true);
    if (!entry->value && !(entry->value = eval_alloc(z->ev, z->f->n, 1)))
        return false;

    if (z->node->u.binary.op == OP_OR)
        return vector_add(z->ev, &z->alternatives, column_copy(z->ev, c, z->f->n));
    mark_presence(entry->value, c, z->f->n);
    return true;
}

/* Emits c if it has samples. They count towards the limit once the operands have been released. */
static bool emit_member(struct matching *z, struct column *c)
{
    const size_t before = z->ev->samples, cost = column_cost(c, z->f->n);
    const bool ok = cost == 0 || z->emit(z->arg, c);
    z->samples += cost + z->ev->samples - before;
    eval_uncount(z->ev, before);
    return ok;
}

/* Emits the samples of c whose signature is present at their step for `and`, or absent otherwise. */
static bool emit_filtered(struct matching *z, struct column *c)
{
    const bool wanted = z->node->u.binary.op == OP_AND;
    const uint8_t *present = find_presence(z, c);
    if (!present)
        return wanted || emit_member(z, c);

    for (size_t i = 0; i < z->f->n; i++)
        if ((present[i] != 0) != wanted)
            c->kind[i] = CELL_NONE;
    return emit_member(z, c);
}

/* Emits a column of the left operand of `or`. */
static bool emit_preferred(struct matching *z, struct column *c)
{
    uint8_t *present = find_presence(z, c);
    if (present)
        mark_presence(present, c, z->f->n);
    return emit_member(z, c);
}

bool sets_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
               column_emit *emit, void *arg)
{
    struct matching z = { .ev = ev,
                          .f = f,
                          .node = n,
                          .m = &n->u.binary.matching,
                          .match = n->u.binary.op == OP_OR ? emit_preferred : emit_filtered,
                          .emit = emit,
                          .arg = arg };
    z.signature = (struct label_filter){ .keeps = is_in_signature, .arg = z.m };
    const size_t before = ev->samples;

    bool ok = evaluate_operands(&z, index_right_column) && report_postponed_error(&z);
    for (size_t k = 0; ok && k < z.alternatives.n; k++)
        ok = eval_next_series(ev) && emit_filtered(&z, z.alternatives.v[k]);

    label_index_deinit(&z.by_signature);
    eval_uncount(ev, before);
    return ok && eval_count(ev, z.samples);
}
