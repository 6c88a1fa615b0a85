/* What the parser makes of a text, and what is printed of it. The verbs of the scenarios in syntax/ take a word or lines:
 *
 *     parse      the canonical text, or the error; --plain: without features
 *     shape      the source with <> around each node, then the type and the depth of the whole
 *     tokens, pretty, json, selector, metric */
#include "lib/scenario.h"

#include "promql/lex_int.h"
#include "promql/promql.h"

#define ALL (PROMQL_EXPERIMENTAL_FUNCTIONS | PROMQL_EXTENDED_RANGES | PROMQL_FILL_MODIFIERS)

static struct str text(void)
{
    return scenario_more().n ? str_sub(scenario_more(), 0, scenario_more().n - 1)
                             : scenario_word(1);
}

static void say(struct buf *b)
{
    scenario_say("%s", arena_str_take(scenario_arena(), b).p);
}

static void say_refusal(const struct err *err)
{
    assert_int_equal(err->code, ERR_INVALID);
    assert_true(text().n == 0 ||
                str_starts(err_text(err),
                           arena_printf(scenario_arena(), "%u:%u: ", err->line, err->column)));
    scenario_say("%s", err->text);
}

static void parse_and(void (*write)(struct buf *b, const struct promql_node *n))
{
    struct err err = { 0 };
    struct buf b = { 0 };
    struct promql_expr *e = promql_parse(text(), scenario_has("plain") ? 0 : ALL, &err);
    if (!e) {
        say_refusal(&err);
        return;
    }
    assert_true(err.code == ERR_NONE && str_eq(promql_text(e), text()));
    write(&b, promql_root(e));
    say(&b);
    promql_expr_free(e);
}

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
    buf_printf(b, " %.*s %u", STR_ARG(promql_type_text(n->type)), n->depth);
}

static void write_json(struct buf *b, const struct promql_node *n)
{
    struct json_writer w;
    json_writer_init(&w, b);
    promql_print_json(&w, n);
}

static void parse(void)
{
    parse_and(promql_print);
}

static void shape(void)
{
    parse_and(write_shape);
}

static void pretty(void)
{
    parse_and(promql_print_pretty);
}

static void json(void)
{
    parse_and(write_json);
}

static void tokens(void)
{
    struct tokens all = { 0 };
    struct buf b = { 0 };
    promql_lex(scenario_arena(), text(), &all);
    for (const struct token *t = all.v; t < all.v + all.n; t++)
        buf_printf(&b, "%s%u-%u %.*s", b.n ? ", " : "", t->start, t->end,
                   STR_ARG(t->kind == T_ERROR ? t->text : promql_token_desc(scenario_arena(), t)));
    say(&b);
}

static void selector(void)
{
    struct err err = { 0 };
    struct buf b = { 0 };
    struct matchers ms = { .n = 1 };
    if (!promql_parse_selector(scenario_arena(), text(), &ms, &err)) {
        assert_int_equal(ms.n, 0);
        say_refusal(&err);
        return;
    }
    matchers_write(&b, &ms);
    buf_c(&b, matchers_match(&ms, scenario_labels(STR("x,a=1"))) ? " selects x{a=\"1\"}" : "");
    say(&b);
    matchers_deinit(&ms);
}

static void metric(void)
{
    struct err err = { 0 };
    struct labels ls = { 0 };
    if (promql_parse_metric(scenario_arena(), text(), &ls, &err))
        scenario_say("%s", scenario_show(ls));
    else
        say_refusal(&err);
    assert_true(err.code == ERR_NONE || !ls.v);
}

static void nothing(void)
{
}

int main(void)
{
#define HERE "tests/unit/promql/syntax/"
    static const struct scenario_verb verbs[] = {
        { "parse", parse },   { "shape", shape },       { "pretty", pretty }, { "json", json },
        { "tokens", tokens }, { "selector", selector }, { "metric", metric }, { NULL, NULL },
    };
    static const char *const paths[] = { HERE "words.scn", HERE "grammar.scn", HERE "printing.scn",
                                         NULL };
    return scenario_main(&(struct scenario_world){ nothing, nothing, verbs }, paths);
}
