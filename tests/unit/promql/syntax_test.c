/* Runs the scenarios in syntax/, which check parsing and printing. Each command accepts a word or
 * several lines:
 *
 * - `parse` prints the canonical text or the error. --no-features disables all features.
 * - `bracket-nodes` prints the source with <> around each node, followed by the type and depth of
 *   the expression.
 * - `tokens`, `pretty` and `json` print those representations.
 * - `selector` and `metric` use the parsers for a single selector and a single metric. */
#include "lib/scenario.h"

#include "promql/lex_int.h"
#include "promql/promql.h"

#define ALL (PROMQL_EXPERIMENTAL_FUNCTIONS | PROMQL_FILL_MODIFIERS)

static struct str text(void)
{
    return scenario_more().n ? str_sub(scenario_more(), 0, scenario_more().n - 1)
                             : scenario_word(1);
}

static void print_buffer(struct buf *b)
{
    scenario_print("%s", arena_str_take(scenario_arena(), b).p);
}

static void print_parse_error(const struct err *err)
{
    assert_int_equal(err->code, ERR_INVALID);
    assert_true(text().n == 0 ||
                str_starts(err_text(err),
                           arena_printf(scenario_arena(), "%u:%u: ", err->line, err->column)));
    scenario_print("%s", err->text);
}

static void parse_and_print(void (*write)(struct buf *b, const struct promql_node *n))
{
    struct err err = { 0 };
    struct buf b = { 0 };
    struct promql_expr *e = promql_parse(text(), scenario_has("no-features") ? 0 : ALL, &err);
    if (!e) {
        print_parse_error(&err);
        return;
    }
    assert_true(err.code == ERR_NONE && str_eq(promql_text(e), text()));
    write(&b, promql_root(e));
    print_buffer(&b);
    promql_expr_free(e);
}

/* Writes the source text of a node with <> around it and each descendant, and checks its depth. */
static void write_node(struct buf *b, const struct promql_node *n)
{
    size_t at = n->start;
    uint32_t deepest = 0;
    buf_byte(b, '<');
    for (size_t i = 0; promql_child(n, i); i++) {
        const struct promql_node *child = promql_child(n, i);
        buf_str(b, str_sub(text(), at, child->start - at));
        write_node(b, child);
        at = child->end;
        deepest = child->depth > deepest ? child->depth : deepest;
    }
    assert_true(n->depth == deepest + 1 && at <= n->end);
    buf_str(b, str_sub(text(), at, n->end - at));
    buf_byte(b, '>');
}

static void write_shape(struct buf *b, const struct promql_node *n)
{
    write_node(b, n);
    buf_printf(b, " type=%.*s depth=%u", STR_ARG(promql_type_text(n->type)), n->depth);
}

static void write_json(struct buf *b, const struct promql_node *n)
{
    struct json_writer w;
    json_writer_init(&w, b);
    promql_print_json(&w, n);
}

static void parse(void)
{
    parse_and_print(promql_print);
}

static void shape(void)
{
    parse_and_print(write_shape);
}

static void pretty(void)
{
    parse_and_print(promql_print_pretty);
}

static void json(void)
{
    parse_and_print(write_json);
}

static void tokens(void)
{
    struct tokens all = { 0 };
    struct buf b = { 0 };
    promql_lex(scenario_arena(), text(), &all);
    for (const struct token *t = all.v; t < all.v + all.n; t++)
        buf_printf(&b, "%s%u-%u %.*s", b.n ? ", " : "", t->start, t->end,
                   STR_ARG(t->kind == T_ERROR ? t->text : promql_token_desc(scenario_arena(), t)));
    print_buffer(&b);
}

/* selector TEXT: prints the matchers and whether they select x{a="1"}. A failure must empty the
 * list. */
static void selector(void)
{
    struct err err = { 0 };
    struct buf b = { 0 };
    struct matchers ms = { .n = 1 };
    if (!promql_parse_selector(scenario_arena(), text(), &ms, &err)) {
        assert_int_equal(ms.n, 0);
        print_parse_error(&err);
        return;
    }
    matchers_write(&b, &ms);
    buf_c(&b, matchers_match(&ms, scenario_labels(STR("x,a=1"))) ? " selects x{a=\"1\"}" : "");
    print_buffer(&b);
    matchers_deinit(&ms);
}

static void metric(void)
{
    struct err err = { 0 };
    struct labels ls = { 0 };
    if (promql_parse_metric(scenario_arena(), text(), &ls, &err))
        scenario_print("%s", scenario_show(ls));
    else
        print_parse_error(&err);
    assert_true(err.code == ERR_NONE || !ls.v);
}

static void no_op(void)
{
}

int main(void)
{
#define HERE "tests/unit/promql/syntax/"
    static const struct scenario_command commands[] = {
        { "parse", parse },   { "bracket-nodes", shape }, { "pretty", pretty }, { "json", json },
        { "tokens", tokens }, { "selector", selector },   { "metric", metric }, { NULL, NULL },
    };
    static const char *const paths[] = { HERE "words.scn", HERE "grammar.scn", HERE "printing.scn",
                                         NULL };
    return scenario_main(&(struct scenario_fixture){ no_op, no_op, commands }, paths);
}
