/* Operations on matchers, and the selection between the classic and the UTF-8 parser.
 *
 * Invariants:
 *
 * - `re` is set if and only if the operator is =~ or !~.
 * - A failed parse releases its regexes and returns an empty list. */
#include "model/matcher.h"

#include "base/mem.h"
#include "base/regex/effort.h"
#include "base/utf8.h"
#include "model/matcher_effort.h"
#include "model/matcher_int.h"

struct str match_op_text(enum match_op op)
{
    static const struct str texts[] = {
        [MATCH_EQ] = STR_INIT("="),
        [MATCH_NE] = STR_INIT("!="),
        [MATCH_RE] = STR_INIT("=~"),
        [MATCH_NRE] = STR_INIT("!~"),
    };
    return texts[op];
}

size_t match_op_parse_prefix(struct str text, enum match_op *op)
{
    static const enum match_op longest_first[] = { MATCH_RE, MATCH_NRE, MATCH_NE, MATCH_EQ };
    for (size_t i = 0; i < ARRAY_LEN(longest_first); i++) {
        struct str spelling = match_op_text(longest_first[i]);
        if (text.n > 0 && text.p[0] == spelling.p[0] && str_starts(text, spelling)) {
            *op = longest_first[i];
            return spelling.n;
        }
    }
    return 0;
}

bool matcher_init(struct matcher *m, enum match_op op, struct str name, struct str value,
                  struct err *err)
{
    *m = (struct matcher){ .op = op, .name = name, .value = value };
    if (op == MATCH_EQ || op == MATCH_NE)
        return true;
    m->re = regex_compile(value, REGEX_ANCHORED, err);
    return m->re != NULL;
}

void matcher_deinit(struct matcher *m)
{
    regex_release(m->re);
    *m = (struct matcher){ 0 };
}

bool matcher_list_add(struct matcher_list *list, enum match_op op, struct str name,
                      struct str value, struct err *err)
{
    struct matcher m;
    if (!matcher_init(&m, op, name, value, err))
        return false;
    ARENA_RESERVE(list->arena, list->ms.v, list->capacity, list->ms.n + 1);
    list->ms.v[list->ms.n++] = m;
    return regex_spend(&list->effort, m.re, err);
}

static void write_list(struct buf *b, const struct matchers *ms)
{
    for (size_t i = 0; i < ms->n; i++) {
        if (i > 0)
            buf_byte(b, ',');
        matcher_write(b, &ms->v[i]);
    }
}

/* Formats the matchers in a syntax that both parsers accept. */
static struct str format_suggestion(struct arena *a, const struct matchers *ms)
{
    struct buf text = { 0 };
    write_list(&text, ms);
    return arena_str_take(a, &text);
}

/* Runs one parser. On failure, *out is empty and no regex is retained. */
static bool parse_with(matcher_parser *parser, struct arena *a, struct str text, bool one,
                       struct matchers *out, struct err *err)
{
    struct matcher_list list = { .arena = a };
    bool ok = parser(&list, text, one, err);
    if (!ok)
        matchers_deinit(&list.ms);
    *out = list.ms;
    return ok;
}

/* Parses a list, or exactly one matcher if `one` is set, according to the mode. */
static bool parse_in_mode(struct arena *a, enum matcher_mode mode, struct str text, bool one,
                          struct matchers *out, struct matcher_notice *notice, struct err *err)
{
    if (notice != NULL)
        *notice = (struct matcher_notice){ .suggestion = STR_EMPTY };
    *out = (struct matchers){ 0 };

    if (one && mode != MATCHER_CLASSIC && (str_starts(text, STR("{")) || str_ends(text, STR("}"))))
        return err_set(err, ERR_INVALID, "unexpected open or close brace: %.*s", STR_ARG(text));

    if (mode != MATCHER_FALLBACK)
        return parse_with(mode == MATCHER_CLASSIC ? matchers_parse_classic : matchers_parse_utf8, a,
                          text, one, out, err);

    /* In fallback mode, both parsers run. One result is kept and the other is released. */
    struct matchers utf8, classic;
    struct err utf8_err = { 0 }, classic_err = { 0 };
    bool utf8_ok = parse_with(matchers_parse_utf8, a, text, one, &utf8, &utf8_err);
    bool classic_ok = parse_with(matchers_parse_classic, a, text, one, &classic, &classic_err);
    if (!utf8_ok && !classic_ok)
        return err_copy(err, &classic_err);

    bool disagreement = utf8_ok && classic_ok && !matchers_eq(&utf8, &classic);
    if (notice != NULL) {
        notice->disagreement = disagreement;
        notice->classic_used = !utf8_ok;
        if (!utf8_ok) {
            notice->utf8_err = utf8_err;
            notice->suggestion = format_suggestion(a, &classic);
        }
    }

    bool use_classic = !utf8_ok || disagreement;
    *out = use_classic ? classic : utf8;
    matchers_deinit(use_classic ? &utf8 : &classic);
    return true;
}

bool matchers_parse(struct arena *a, enum matcher_mode mode, struct str text, struct matchers *out,
                    struct matcher_notice *notice, struct err *err)
{
    return parse_in_mode(a, mode, text, false, out, notice, err);
}

bool matcher_parse(struct arena *a, enum matcher_mode mode, struct str text, struct matcher *out,
                   struct matcher_notice *notice, struct err *err)
{
    struct matchers ms;
    bool ok = parse_in_mode(a, mode, text, true, &ms, notice, err);
    *out = ok ? ms.v[0] : (struct matcher){ 0 };
    return ok;
}

static struct str copy_text(char **to, struct str s)
{
    struct str copy = str_of(*to, s.n);
    if (s.n > 0)
        memcpy(*to, s.p, s.n);
    *to += s.n;
    return copy;
}

struct matchers matchers_dup(const struct matchers *ms)
{
    size_t bytes = ms->n * sizeof *ms->v;
    for (size_t i = 0; i < ms->n; i++)
        bytes += ms->v[i].name.n + ms->v[i].value.n;

    struct matcher *v = mem_alloc(bytes);
    char *texts = (char *)(v + ms->n);
    for (size_t i = 0; i < ms->n; i++) {
        const struct matcher *from = &ms->v[i];
        v[i] = (struct matcher){ .op = from->op,
                                 .re = from->re != NULL ? regex_retain(from->re) : NULL };
        v[i].name = copy_text(&texts, from->name);
        v[i].value = copy_text(&texts, from->value);
    }

    return (struct matchers){ v, ms->n };
}

void matchers_free(struct matchers *ms)
{
    struct matcher *block = ms->v;
    matchers_deinit(ms);
    mem_free(block);
}

void matchers_deinit(struct matchers *ms)
{
    for (size_t i = 0; i < ms->n; i++)
        matcher_deinit(&ms->v[i]);
    *ms = (struct matchers){ 0 };
}

static int by_name_value_op(const void *x, const void *y)
{
    const struct matcher *a = x, *b = y;
    int order = str_cmp(a->name, b->name);
    if (order == 0)
        order = str_cmp(a->value, b->value);
    if (order == 0)
        order = (int)a->op - (int)b->op;
    return order;
}

void matchers_sort(struct matchers *ms)
{
    mem_sort(ms->v, ms->n, sizeof *ms->v, by_name_value_op);
}

bool matcher_matches_value(const struct matcher *m, struct str value)
{
    switch (m->op) {
    case MATCH_EQ:
        return str_eq(m->value, value);
    case MATCH_NE:
        return !str_eq(m->value, value);
    case MATCH_RE:
        return regex_match(m->re, value);
    case MATCH_NRE:
        return !regex_match(m->re, value);
    }
    ASSERT(!"unknown match operator");
    return false;
}

bool matcher_matches(const struct matcher *m, struct labels ls)
{
    return matcher_matches_value(m, labels_get(ls, m->name));
}

bool matchers_match(const struct matchers *ms, struct labels ls)
{
    for (size_t i = 0; i < ms->n; i++)
        if (!matcher_matches(&ms->v[i], ls))
            return false;
    return true;
}

bool matchers_match_counted(const struct matchers *ms, struct labels ls, size_t shares,
                            uint64_t *steps)
{
    const uint64_t lookup_steps = 32;
    uint64_t regex_total = 0;
    for (size_t i = 0; i < ms->n; i++) {
        const struct matcher *m = &ms->v[i];
        struct str value = labels_get(ls, m->name);
        uint64_t regex = regex_steps(m->re, value.n);
        regex_total += regex;
        *steps += lookup_steps;
        if (regex_total * shares > REGEX_STEPS_MAX)
            return false;

        *steps += regex;
        if (!matcher_matches_value(m, value))
            return false;
    }
    return true;
}

bool matchers_match_bounded(const struct matchers *ms, struct labels ls, size_t shares)
{
    return matchers_match_counted(ms, ls, shares, &(uint64_t){ 0 });
}

struct regex_cost matchers_cost(const struct matchers *sets, size_t sets_count)
{
    struct regex_cost sum = { 0 };
    for (size_t i = 0; i < sets_count; i++) {
        for (size_t k = 0; k < sets[i].n; k++) {
            const struct matcher *m = &sets[i].v[k];
            if (m->op != MATCH_RE && m->op != MATCH_NRE)
                continue;
            const struct regex_cost cost = regex_cost(m->value);
            sum.match_steps += cost.match_steps;
            sum.compile_steps += cost.compile_steps;
            sum.instructions += cost.instructions;
        }
    }
    return sum;
}

size_t matchers_regex_bytes(const struct matchers *sets, size_t sets_count)
{
    size_t bytes = 0;
    for (size_t i = 0; i < sets_count; i++)
        for (size_t k = 0; k < sets[i].n; k++)
            bytes += regex_bytes(sets[i].v[k].re);
    return bytes;
}

struct matcher_keys matcher_keys_of(const struct matcher *m)
{
    const size_t literals_max = 256;
    struct matcher_keys keys = { .prefix = STR_EMPTY };
    if (m->op == MATCH_EQ && m->value.n)
        return (struct matcher_keys){ &m->value, 1, STR_EMPTY };
    if (m->op != MATCH_RE || !m->re || regex_matches_empty(m->re))
        return keys;

    size_t n = regex_literals(m->re, &keys.values);
    if (n > 0 && n <= literals_max)
        keys.values_count = n;
    else
        keys.prefix = str_sub(regex_prefix(m->re), 0, MATCHER_PREFIX_BYTES_MAX);
    return keys;
}

bool matcher_eq(const struct matcher *a, const struct matcher *b)
{
    return a->op == b->op && str_eq(a->name, b->name) && str_eq(a->value, b->value);
}

bool matchers_eq(const struct matchers *a, const struct matchers *b)
{
    if (a->n != b->n)
        return false;
    for (size_t i = 0; i < a->n; i++)
        if (!matcher_eq(&a->v[i], &b->v[i]))
            return false;
    return true;
}

bool matcher_rune_is_reserved(uint32_t r)
{
    return rune_is_white_space(r) || (r < 128 && r != 0 && strchr("{}!=~,\\\"'`", (int)r) != NULL);
}

static bool has_reserved(struct str s)
{
    while (s.n > 0) {
        size_t size;
        if (matcher_rune_is_reserved(utf8_decode(s, &size)))
            return true;
        s = str_from(s, size);
    }
    return false;
}

/* Quotes a value as the exposition formats do, escaping only quotes, backslashes and newlines. */
static void write_value(struct buf *b, struct str value)
{
    buf_byte(b, '"');
    for (size_t i = 0; i < value.n; i++) {
        char c = value.p[i];
        if (c == '\n') {
            buf_c(b, "\\n");
            continue;
        }
        if (c == '\\' || c == '"')
            buf_byte(b, '\\');
        buf_byte(b, c);
    }
    buf_byte(b, '"');
}

void matcher_write(struct buf *b, const struct matcher *m)
{
    if (has_reserved(m->name)) {
        go_quote(b, m->name);
        buf_str(b, match_op_text(m->op));
        go_quote(b, m->value);
        return;
    }

    buf_str(b, m->name);
    buf_str(b, match_op_text(m->op));
    write_value(b, m->value);
}

void matchers_write(struct buf *b, const struct matchers *ms)
{
    buf_byte(b, '{');
    write_list(b, ms);
    buf_byte(b, '}');
}
