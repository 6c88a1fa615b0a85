/* Writes a syntax tree in the JSON format of Prometheus's /api/v1/parse_query endpoint. */
#include "promql/functions_int.h"
#include "promql/promql.h"

#include "base/num.h"

static void write_labels(struct json_writer *w, struct str key, const struct str_list *l)
{
    jw_key_array(w, key);
    for (size_t i = 0; i < l->n; i++)
        jw_str(w, l->v[i]);
    jw_array_end(w);
}

static void write_number(struct json_writer *w, struct str key, double v)
{
    struct buf b = { 0 };
    num_write_f64(&b, v, 'f', -1);
    jw_kv(w, key, buf_view(&b));
    buf_deinit(&b);
}

/* If n is a number with only signs and parentheses around it, returns the literal and sets *v,
 * because Prometheus reports that as a plain number. Otherwise returns NULL. */
static const struct promql_node *number_of(const struct promql_node *n, double *v)
{
    double sign = 1;
    while (n && n->kind == NODE_DURATION && n->u.duration.what >= DUR_NEG &&
           n->u.duration.what <= DUR_PAREN) {
        sign = n->u.duration.what == DUR_NEG ? -sign : sign;
        n = n->u.duration.l;
    }
    if (!n || n->kind != NODE_NUMBER)
        return NULL;
    *v = sign * n->u.number.value;
    return n;
}

static void write_operand(struct json_writer *w, struct str key, const struct promql_node *n);

static void write_operation(struct json_writer *w, const struct promql_node *n, bool wrapped)
{
    static const struct str names[] = {
        [DUR_NEG] = STR_INIT("-"),      [DUR_POS] = STR_INIT("+"),
        [DUR_STEP] = STR_INIT("step"),  [DUR_RANGE] = STR_INIT("range"),
        [DUR_MIN] = STR_INIT("min_of"), [DUR_MAX] = STR_INIT("max_of")
    };
    enum promql_duration_op what = n->u.duration.what;
    bool unary = what == DUR_NEG || what == DUR_POS;

    jw_object(w);
    jw_kv(w, STR("type"), STR("durationExpr"));
    jw_kv(w, STR("op"), what == DUR_OP ? promql_op_text(n->u.duration.op) : names[what]);
    write_operand(w, STR("lhs"), unary ? NULL : n->u.duration.l);
    write_operand(w, STR("rhs"), unary ? n->u.duration.l : n->u.duration.r);
    jw_kv_bool(w, STR("wrapped"), wrapped);
    jw_object_end(w);
}

/* Writes a duration expression, or null, under key. Parentheses become the "wrapped" flag. */
static void write_operand(struct json_writer *w, struct str key, const struct promql_node *n)
{
    double v;
    const struct promql_node *number = number_of(n, &v);
    bool wrapped = !number && n && n->u.duration.what == DUR_PAREN;
    jw_key(w, key);
    if (number) {
        jw_object(w);
        jw_kv(w, STR("type"), STR("numberLiteral"));
        write_number(w, STR("val"), v);
        jw_kv_bool(w, STR("duration"), number->u.number.is_duration);
        jw_object_end(w);
        return;
    }

    while (n && n->u.duration.what == DUR_PAREN)
        n = n->u.duration.l;
    if (n)
        write_operation(w, n, wrapped);
    else
        jw_null(w);
}

/* Writes a duration as milliseconds under key and as an expression under expr_key. */
static void write_duration(struct json_writer *w, struct str key, struct str expr_key,
                           const struct promql_duration *d)
{
    double v;
    bool is_number = number_of(d->expr, &v);
    jw_kv_i64(w, key, is_number ? (int64_t)(v * 1000) : d->ms);
    write_operand(w, expr_key, is_number ? NULL : d->expr);
}

static void write_modifiers(struct json_writer *w, const struct promql_time_modifiers *p)
{
    write_duration(w, STR("offset"), STR("offsetExpr"), &p->offset);
    jw_key(w, STR("timestamp"));
    if (p->at == AT_TIME)
        jw_i64(w, p->at_ms);
    else
        jw_null(w);

    jw_key(w, STR("startOrEnd"));
    if (p->at == AT_START || p->at == AT_END)
        jw_str(w, p->at == AT_START ? STR("start") : STR("end"));
    else
        jw_null(w);
}

static void write_matchers(struct json_writer *w, const struct matchers *ms)
{
    jw_key_array(w, STR("matchers"));
    for (size_t i = 0; i < ms->n; i++) {
        jw_object(w);
        jw_kv(w, STR("name"), ms->v[i].name);
        jw_kv(w, STR("value"), ms->v[i].value);
        jw_kv(w, STR("type"), match_op_text(ms->v[i].op));
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_selector(struct json_writer *w, const struct promql_selector *s)
{
    write_modifiers(w, &s->modifiers);
    jw_kv_bool(w, STR("anchored"), s->modifiers.anchored);
    jw_kv_bool(w, STR("smoothed"), s->modifiers.smoothed);
    write_matchers(w, &s->matchers);
}

static void write_matching(struct json_writer *w, const struct promql_node *n)
{
    static const struct str cards[] = { STR_INIT("one-to-one"), STR_INIT("many-to-one"),
                                        STR_INIT("one-to-many"), STR_INIT("many-to-many") };
    const struct promql_matching *m = &n->u.binary.matching;
    jw_key(w, STR("matching"));
    if (n->u.binary.l->type != PROMQL_VECTOR || n->u.binary.r->type != PROMQL_VECTOR) {
        jw_null(w);
        return;
    }

    jw_object(w);
    jw_kv(w, STR("card"), cards[m->card]);
    write_labels(w, STR("labels"), &m->labels);
    jw_kv_bool(w, STR("on"), m->on);
    write_labels(w, STR("include"), &m->include);

    jw_key_object(w, STR("fillValues"));
    const struct str keys[] = { STR("lhs"), STR("rhs") };
    const bool has[] = { m->fill_left, m->fill_right };
    const double values[] = { m->fill_left_value, m->fill_right_value };
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        jw_key(w, keys[i]);
        if (has[i])
            jw_f64(w, values[i]);
        else
            jw_null(w);
    }
    jw_object_end(w);
    jw_object_end(w);
}

static void write_function(struct json_writer *w, const struct promql_function *fn)
{
    jw_key_object(w, STR("func"));
    jw_kv(w, STR("name"), str_c(fn->name));
    jw_key_array(w, STR("argTypes"));
    for (size_t i = 0; i < fn->args_count; i++)
        jw_str(w, promql_type_text(fn->args[i]));
    jw_array_end(w);
    jw_kv_i64(w, STR("variadic"), fn->variadic);
    jw_kv(w, STR("returnType"), promql_type_text(fn->returns));
    jw_object_end(w);
}

static void write_child(struct json_writer *w, struct str key, const struct promql_node *n)
{
    jw_key(w, key);
    if (n)
        promql_print_json(w, n);
    else
        jw_null(w);
}

void promql_print_json(struct json_writer *w, const struct promql_node *n)
{
    jw_object(w);
    switch (n->kind) {
    case NODE_NUMBER:
        jw_kv(w, STR("type"), STR("numberLiteral"));
        write_number(w, STR("val"), n->u.number.value);
        break;
    case NODE_STRING:
        jw_kv(w, STR("type"), STR("stringLiteral"));
        jw_kv(w, STR("val"), n->u.string.value);
        break;
    case NODE_SELECTOR:
        jw_kv(w, STR("type"), STR("vectorSelector"));
        jw_kv(w, STR("name"), n->u.selector.name);
        write_selector(w, &n->u.selector);
        break;
    case NODE_MATRIX:
        jw_kv(w, STR("type"), STR("matrixSelector"));
        jw_kv(w, STR("name"), n->u.matrix.selector->u.selector.name);
        write_duration(w, STR("range"), STR("rangeExpr"), &n->u.matrix.range);
        write_selector(w, &n->u.matrix.selector->u.selector);
        break;
    case NODE_SUBQUERY:
        jw_kv(w, STR("type"), STR("subquery"));
        write_child(w, STR("expr"), n->u.subquery.expr);
        write_duration(w, STR("range"), STR("rangeExpr"), &n->u.subquery.range);
        write_duration(w, STR("step"), STR("stepExpr"), &n->u.subquery.step);
        write_modifiers(w, &n->u.subquery.place);
        break;
    case NODE_PAREN:
        jw_kv(w, STR("type"), STR("parenExpr"));
        write_child(w, STR("expr"), n->u.paren.expr);
        break;
    case NODE_UNARY:
        jw_kv(w, STR("type"), STR("unaryExpr"));
        jw_kv(w, STR("op"), n->u.unary.minus ? STR("-") : STR("+"));
        write_child(w, STR("expr"), n->u.unary.expr);
        break;
    case NODE_BINARY:
        jw_kv(w, STR("type"), STR("binaryExpr"));
        jw_kv(w, STR("op"), promql_op_text(n->u.binary.op));
        write_child(w, STR("lhs"), n->u.binary.l);
        write_child(w, STR("rhs"), n->u.binary.r);
        write_matching(w, n);
        jw_kv_bool(w, STR("bool"), n->u.binary.return_bool);
        break;
    case NODE_CALL:
        jw_kv(w, STR("type"), STR("call"));
        write_function(w, n->u.call.fn);
        jw_key_array(w, STR("args"));
        for (size_t i = 0; i < n->u.call.args_count; i++)
            promql_print_json(w, n->u.call.args[i]);
        jw_array_end(w);
        break;
    case NODE_AGGREGATE:
        jw_kv(w, STR("type"), STR("aggregation"));
        jw_kv(w, STR("op"), promql_aggregation_text(n->u.aggregate.op));
        write_child(w, STR("expr"), n->u.aggregate.expr);
        write_child(w, STR("param"), n->u.aggregate.param);
        write_labels(w, STR("grouping"), &n->u.aggregate.grouping);
        jw_kv_bool(w, STR("without"), n->u.aggregate.without);
        break;
    case NODE_DURATION:
        break; /* Occurs only in [] and after `offset`, which write_duration() handles. */
    }
    jw_object_end(w);
}
