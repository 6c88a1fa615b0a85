/* Prints a syntax tree as PromQL. The canonical form is one line and appears in logs and rule
 * listings. The pretty form breaks expressions that are longer than 100 characters. Both forms
 * parse back to the same tree. */
#include "promql/promql.h"

#include "base/num.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "promql/functions_int.h"

#include <math.h>

#define LINE_MAX_CHARS 100

static void print_label(struct buf *out, struct str name)
{
    if (label_name_is_classic(name))
        buf_str(out, name);
    else
        go_quote(out, name);
}

static void print_labels(struct buf *out, const struct str_list *l)
{
    for (size_t i = 0; i < l->n; i++) {
        buf_c(out, i ? ", " : "");
        print_label(out, l->v[i]);
    }
}

static void print_number(struct buf *out, const struct promql_node *n)
{
    if (n->u.number.is_duration)
        duration_write(out, (int64_t)llround(n->u.number.value * 1000));
    else
        num_write_f64(out, n->u.number.value, 'f', -1);
}

static void print_dur(struct buf *out, const struct promql_node *n)
{
    if (n->kind == NODE_NUMBER) {
        print_number(out, n);
        return;
    }
    const struct promql_node *l = n->u.duration.l, *r = n->u.duration.r;
    switch (n->u.duration.what) {
    case DUR_OP:
        print_dur(out, l);
        buf_byte(out, ' ');
        buf_str(out, promql_op_text(n->u.duration.op));
        buf_byte(out, ' ');
        print_dur(out, r);
        break;
    case DUR_NEG:
    case DUR_POS:
        buf_byte(out, n->u.duration.what == DUR_NEG ? '-' : '+');
        print_dur(out, l);
        break;
    case DUR_PAREN:
        buf_byte(out, '(');
        print_dur(out, l);
        buf_byte(out, ')');
        break;
    case DUR_STEP:
        buf_c(out, "step()");
        break;
    case DUR_RANGE:
        buf_c(out, "range()");
        break;
    case DUR_MIN:
    case DUR_MAX:
        buf_c(out, n->u.duration.what == DUR_MIN ? "min_of(" : "max_of(");
        print_dur(out, l);
        buf_c(out, ", ");
        print_dur(out, r);
        buf_byte(out, ')');
        break;
    }
}

static void print_duration(struct buf *out, const struct promql_duration *d)
{
    if (d->expr)
        print_dur(out, d->expr);
    else
        duration_write(out, d->ms);
}

/* Prints the modifiers. extended_first places `anchored` or `smoothed` before @ instead of after
 * it. */
static void print_modifiers(struct buf *out, const struct promql_time_modifiers *p,
                            bool extended_first)
{
    const char *extended = p->anchored ? " anchored" : p->smoothed ? " smoothed" : "";
    if (extended_first)
        buf_c(out, extended);
    if (p->at == AT_TIME) {
        buf_c(out, " @ ");
        num_write_f64(out, (double)p->at_ms / 1000, 'f', 3);
    } else if (p->at != AT_NONE) {
        buf_c(out, p->at == AT_START ? " @ start()" : " @ end()");
    }
    if (!extended_first)
        buf_c(out, extended);
    if (p->offset.expr || p->offset.ms) {
        buf_c(out, " offset ");
        print_duration(out, &p->offset);
    }
}

/* Prints name{m1,m2}. Up to 64 matchers are sorted by their text; more keep their original order.
 */
static void print_bare_selector(struct buf *out, const struct promql_selector *s)
{
    buf_str(out, s->name);

    struct str texts[64];
    struct buf all = { 0 };
    size_t ends[64], n = 0;
    bool sorted = s->matchers.n <= ARRAY_LEN(texts);
    for (size_t i = 0; i < s->matchers.n; i++) {
        const struct matcher *m = &s->matchers.v[i];
        if (s->name.n && str_eq(m->name, STR("__name__")))
            continue;
        if (!sorted && all.n)
            buf_byte(&all, ',');
        print_label(&all, m->name);
        buf_str(&all, match_op_text(m->op));
        go_quote(&all, m->value);
        if (sorted)
            ends[n++] = all.n;
    }

    for (size_t i = 0; i < n; i++)
        texts[i] = str_of(all.p + (i ? ends[i - 1] : 0), ends[i] - (i ? ends[i - 1] : 0));
    str_sort(texts, n);

    if (all.n || s->name.n == 0) {
        buf_byte(out, '{');
        for (size_t i = 0; i < n; i++) {
            buf_c(out, i ? "," : "");
            buf_str(out, texts[i]);
        }
        if (!sorted)
            buf_str(out, buf_view(&all));
        buf_byte(out, '}');
    }
    buf_deinit(&all);
}

static void print_fill(struct buf *out, const char *opening, double v)
{
    buf_c(out, opening);
    num_write_f64(out, v, 'f', -1);
    buf_byte(out, ')');
}

static void print_matching(struct buf *out, const struct promql_node *n)
{
    const struct promql_matching *m = &n->u.binary.matching;
    bool group = m->card == CARD_MANY_TO_ONE || m->card == CARD_ONE_TO_MANY;
    if (n->u.binary.return_bool)
        buf_c(out, " bool");

    if (m->labels.n || m->on || group) {
        buf_c(out, m->on ? " on (" : " ignoring (");
        print_labels(out, &m->labels);
        buf_byte(out, ')');
    }

    if (group) {
        buf_c(out, m->card == CARD_MANY_TO_ONE ? " group_left (" : " group_right (");
        print_labels(out, &m->include);
        buf_byte(out, ')');
    }

    if (m->fill_left && m->fill_right &&
        f64_bits(m->fill_left_value) == f64_bits(m->fill_right_value)) {
        print_fill(out, " fill (", m->fill_left_value);
        return;
    }
    if (m->fill_left)
        print_fill(out, " fill_left (", m->fill_left_value);
    if (m->fill_right)
        print_fill(out, " fill_right (", m->fill_right_value);
}

/* Prints the text before the opening parenthesis of a call or aggregation. Prints nothing for other
 * nodes. */
static void print_call_prefix(struct buf *out, const struct promql_node *n)
{
    if (n->kind == NODE_CALL)
        buf_c(out, n->u.call.fn->name);
    if (n->kind != NODE_AGGREGATE)
        return;

    buf_str(out, promql_aggregation_text(n->u.aggregate.op));
    if (n->u.aggregate.without || n->u.aggregate.grouping.n) {
        buf_c(out, n->u.aggregate.without ? " without (" : " by (");
        print_labels(out, &n->u.aggregate.grouping);
        buf_c(out, ") ");
    }
}

static void print_subquery_tail(struct buf *out, const struct promql_node *n)
{
    buf_byte(out, '[');
    print_duration(out, &n->u.subquery.range);
    buf_byte(out, ':');
    if (n->u.subquery.has_step)
        print_duration(out, &n->u.subquery.step);
    buf_byte(out, ']');
    print_modifiers(out, &n->u.subquery.place, true);
}

void promql_print(struct buf *out, const struct promql_node *n)
{
    switch (n->kind) {
    case NODE_NUMBER:
        print_number(out, n);
        break;
    case NODE_STRING:
        go_quote(out, n->u.string.value);
        break;
    case NODE_DURATION:
        print_dur(out, n);
        break;
    case NODE_SELECTOR:
        print_bare_selector(out, &n->u.selector);
        print_modifiers(out, &n->u.selector.modifiers, false);
        break;
    case NODE_MATRIX:
        print_bare_selector(out, &n->u.matrix.selector->u.selector);
        buf_byte(out, '[');
        print_duration(out, &n->u.matrix.range);
        buf_byte(out, ']');
        print_modifiers(out, &n->u.matrix.selector->u.selector.modifiers, true);
        break;
    case NODE_SUBQUERY:
        promql_print(out, n->u.subquery.expr);
        print_subquery_tail(out, n);
        break;
    case NODE_UNARY:
        buf_byte(out, n->u.unary.minus ? '-' : '+');
        promql_print(out, n->u.unary.expr);
        break;
    case NODE_BINARY:
        promql_print(out, n->u.binary.l);
        buf_byte(out, ' ');
        buf_str(out, promql_op_text(n->u.binary.op));
        print_matching(out, n);
        buf_byte(out, ' ');
        promql_print(out, n->u.binary.r);
        break;
    case NODE_PAREN:
    case NODE_CALL:
    case NODE_AGGREGATE:
        print_call_prefix(out, n);
        buf_byte(out, '(');
        for (size_t i = 0; promql_child(n, i); i++) {
            buf_c(out, i ? ", " : "");
            promql_print(out, promql_child(n, i));
        }
        buf_byte(out, ')');
        break;
    }
}

/* ---- Pretty printing ---- */

static void indent(struct buf *out, int level)
{
    buf_fill(out, ' ', 2 * (size_t)level);
}

static bool pretty(struct buf *out, const struct promql_node *n, int level);

/* Prints n with each child on separate lines. Returns true if every child fits on one line. */
static bool pretty_multiline(struct buf *out, const struct promql_node *n, int level)
{
    bool fit = true;
    switch (n->kind) {
    case NODE_BINARY:
        fit = pretty(out, n->u.binary.l, level + 1);
        buf_byte(out, '\n');
        indent(out, level);
        buf_str(out, promql_op_text(n->u.binary.op));
        print_matching(out, n);
        buf_byte(out, '\n');
        fit &= pretty(out, n->u.binary.r, level + 1);
        break;
    case NODE_PAREN:
    case NODE_CALL:
    case NODE_AGGREGATE:
        indent(out, level);
        print_call_prefix(out, n);
        buf_c(out, "(\n");
        for (size_t i = 0; promql_child(n, i); i++) {
            buf_c(out, i ? ",\n" : "");
            fit &= pretty(out, promql_child(n, i), level + 1);
        }
        buf_byte(out, '\n');
        indent(out, level);
        buf_byte(out, ')');
        break;
    case NODE_SUBQUERY:
        fit = pretty(out, n->u.subquery.expr, level);
        print_subquery_tail(out, n);
        break;
    case NODE_UNARY: {
        struct buf inner = { .limit_bytes = out->limit_bytes };
        fit = pretty(&inner, n->u.unary.expr, level);
        out->overflow |= inner.overflow;
        indent(out, level);
        buf_byte(out, n->u.unary.minus ? '-' : '+');
        buf_str(out, str_trim(buf_view(&inner)));
        buf_deinit(&inner);
        break;
    }
    case NODE_NUMBER:
    case NODE_STRING:
    case NODE_SELECTOR:
    case NODE_MATRIX:
    case NODE_DURATION:
        indent(out, level);
        promql_print(out, n);
        break;
    }
    return fit;
}

/* Prints n and returns true if it fits on one line. As in Prometheus, the limit applies to the
 * bytes of the text without indentation. Children are printed first, so a long subtree is printed
 * once instead of once per ancestor. */
static bool pretty(struct buf *out, const struct promql_node *n, int level)
{
    const size_t start = out->n;
    if (!pretty_multiline(out, n, level))
        return false;

    struct buf line = { 0 };
    promql_print(&line, n);
    const bool fits = line.n <= LINE_MAX_CHARS;
    if (fits) {
        buf_truncate(out, start);
        indent(out, level);
        buf_str(out, buf_view(&line));
    }
    buf_deinit(&line);
    return fits;
}

void promql_print_pretty(struct buf *out, const struct promql_node *n)
{
    pretty(out, n, 0);
}
