/* What the parser's files share. */
#ifndef TOCSIN_PROMQL_PARSE_INT_H
#define TOCSIN_PROMQL_PARSE_INT_H

#include "promql/lex_int.h"
#include "promql/promql.h"

struct promql_expr {
    struct arena arena;
    struct str text;
    unsigned features;
    struct promql_node *root;
    struct regex **regexes; /* released with the expression */
    size_t regexes_count, regexes_capacity;
};

struct parser {
    struct promql_expr *e;
    struct arena *a;
    struct tokens tokens;
    size_t at;
    int depth;
    size_t nodes, regex_effort;
    bool failed;
    struct err *err;
};

/* The first error counts; always returns NULL, which is false as well. */
void *parse_fail(struct parser *p, uint32_t at, const char *fmt, ...) PRINTF_LIKE(3, 4);
struct promql_node *parse_node(struct parser *p, enum promql_kind kind, enum promql_type type,
                               uint32_t start);
/* An anchored expression that lives as long as p->e; *re NULL and *why if it does not compile. False: all together are too large. */
MUST_CHECK bool parse_regex(struct parser *p, struct str text, unsigned flags, uint32_t at,
                            struct regex **re, struct err *why);
/* Types and arguments of the whole tree, upstream's checkAST. */
MUST_CHECK bool parse_check(struct parser *p, struct promql_node *n);
/* Durations: duration_expr.c. `offset` reads what may follow offset, else what may stand in []. */
MUST_CHECK bool parse_duration(struct parser *p, bool offset, struct promql_duration *out);
MUST_CHECK bool parse_number_text(struct str text, double *v);
struct promql_node *parse_number(
    struct parser *p,
    bool in_duration); /* the next token; upstream's words differ within durations */
/* Consumes one token of this kind. Returns false and consumes nothing if another kind follows. */
bool parse_take(struct parser *p, enum token_kind kind);
/* Ends a node with the text read so far, one deeper than its child (may be NULL). NULL: too deep. */
struct promql_node *parse_close(struct parser *p, struct promql_node *n,
                                const struct promql_node *child);
void *parse_too_deep(struct parser *p, uint32_t at);

struct binary_row {
    enum token_kind token;
    enum promql_op op;
    int level;
    bool right;
};

const struct binary_row *parse_binary_row(enum token_kind k); /* NULL: it is no binary operator */

static inline const struct token *parse_peek(const struct parser *p)
{
    return &p->tokens.v[p->at];
}
static inline const struct token *parse_next(struct parser *p)
{
    const struct token *t = &p->tokens.v[p->at];
    if (p->at + 1 < p->tokens.n)
        p->at++;
    return t;
}
/* `unexpected X[ in context][, expected what]`; a lexer's error goes first. */
void *parse_unexpected(struct parser *p, const char *context, const char *expected);

#endif
