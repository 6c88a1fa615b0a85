/* The lexer. One pass over the bytes with three modes: top level, inside {} and inside []; each character is looked at
 * once. Numbers follow upstream's scanner step by step, because what it refuses is visible to users.
 *
 * L1  Tokens ascend and do not overlap; the last is T_EOF or T_ERROR.
 * Bounds: the caller has bounded the text (PROMQL_TEXT_MAX). */
#include "promql/lex_int.h"

#include "base/utf8.h"

#define END_OF_TEXT (-1)

struct lexer {
    struct arena *a;
    struct str text;
    size_t start, pos;
    struct tokens *out;
    int parens;
    bool bracket, colon, number_seen, brace;
    bool failed;
};

static const struct {
    struct str word;
    enum token_kind kind;
} keywords[] = {
    { STR_INIT("and"), T_AND }, { STR_INIT("or"), T_OR }, { STR_INIT("unless"), T_UNLESS }, { STR_INIT("atan2"), T_ATAN2 },
    { STR_INIT("sum"), T_SUM }, { STR_INIT("avg"), T_AVG }, { STR_INIT("count"), T_COUNT }, { STR_INIT("min"), T_MIN },
    { STR_INIT("max"), T_MAX }, { STR_INIT("group"), T_GROUP }, { STR_INIT("stddev"), T_STDDEV },
    { STR_INIT("stdvar"), T_STDVAR }, { STR_INIT("topk"), T_TOPK }, { STR_INIT("bottomk"), T_BOTTOMK },
    { STR_INIT("count_values"), T_COUNT_VALUES }, { STR_INIT("quantile"), T_QUANTILE }, { STR_INIT("limitk"), T_LIMITK },
    { STR_INIT("limit_ratio"), T_LIMIT_RATIO },
    { STR_INIT("offset"), T_OFFSET }, { STR_INIT("smoothed"), T_SMOOTHED }, { STR_INIT("anchored"), T_ANCHORED },
    { STR_INIT("by"), T_BY }, { STR_INIT("without"), T_WITHOUT }, { STR_INIT("on"), T_ON },
    { STR_INIT("ignoring"), T_IGNORING }, { STR_INIT("group_left"), T_GROUP_LEFT },
    { STR_INIT("group_right"), T_GROUP_RIGHT }, { STR_INIT("fill"), T_FILL }, { STR_INIT("fill_left"), T_FILL_LEFT },
    { STR_INIT("fill_right"), T_FILL_RIGHT }, { STR_INIT("bool"), T_BOOL },
    { STR_INIT("start"), T_START }, { STR_INIT("end"), T_END }, { STR_INIT("step"), T_STEP },
    { STR_INIT("range"), T_RANGE }, { STR_INIT("max_of"), T_MAX_OF }, { STR_INIT("min_of"), T_MIN_OF },
    { STR_INIT("inf"), T_NUMBER }, { STR_INIT("nan"), T_NUMBER },
};

static int peek(const struct lexer *l)
{
    return l->pos < l->text.n ? (unsigned char)l->text.p[l->pos] : END_OF_TEXT;
}
static bool is_digit(int c)
{
    return c >= '0' && c <= '9';
}
static bool is_alpha(int c)
{
    return c == '_' || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}
static bool is_alnum(int c)
{
    return is_alpha(c) || is_digit(c);
}
static bool is_space(int c)
{
    return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}
static bool in_set(const struct lexer *l, const char *set)
{
    int c = peek(l);
    return c > 0 && strchr(set, c) != NULL;
}
static bool accept_one(struct lexer *l, const char *set)
{
    if (!in_set(l, set))
        return false;
    l->pos++;
    return true;
}

static void push(struct lexer *l, enum token_kind kind, struct str text)
{
    struct tokens *o = l->out;
    ARENA_RESERVE(l->a, o->v, o->capacity, o->n + 1);
    o->v[o->n++] = (struct token){ kind, (uint32_t)l->start, (uint32_t)l->pos, text };
    l->start = l->pos;
}
static void emit(struct lexer *l, enum token_kind kind)
{
    push(l, kind, str_of(l->text.p + l->start, l->pos - l->start));
}
/* Always false. */
static bool PRINTF_LIKE(2, 3) fail(struct lexer *l, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str text = arena_vprintf(l->a, fmt, ap);
    va_end(ap);
    push(l, T_ERROR, text);
    l->failed = true;
    return false;
}
/* The character at byte `at` as Go's %q of a rune. */
static struct str quoted_rune(struct lexer *l, size_t at)
{
    if (at >= l->text.n)
        return STR("'\xef\xbf\xbd'"); /* upstream's end marker is no valid rune */
    struct buf b = { 0 };
    go_quote_rune(&b, str_from(l->text, at));
    return arena_str_take(l->a, &b);
}
#define RUNE_AT(l, at) STR_ARG(quoted_rune((l), (at)))

static bool scan_number(struct lexer *l)
{
    size_t initial = l->pos;
    const char *digits = "0123456789", *body = "0123456789._eE";
    bool hex = false, dot = false, exponent = false;
    if (accept_one(l, "0") && accept_one(l, "xX")) {
        accept_one(l, "_");
        digits = "0123456789abcdefABCDEF";
        body = "0123456789abcdefABCDEF._";
        hex = true;
    }
    accept_one(l, ".");
    accept_one(l, digits);
    while (in_set(l, body)) {
        if (accept_one(l, ".")) {
            if (dot || accept_one(l, "_.") || hex)
                return false;
            dot = true;
        } else if (accept_one(l, "eE")) {
            if (exponent)
                return false;
            exponent = true;
            accept_one(l, "+-");
            if (accept_one(l, "._eE") || peek(l) == END_OF_TEXT)
                return false;
        } else if (accept_one(l, "_")) {
            if (accept_one(l, "._eE") || peek(l) == END_OF_TEXT)
                return false;
        } else {
            while (accept_one(l, digits))
                continue;
        }
    }
    return l->pos != initial && !is_alnum(peek(l));
}

static bool rest_of_duration(struct lexer *l)
{
    if (!accept_one(l, "smhdwy"))
        return false;
    accept_one(l, "s");
    while (accept_one(l, "0123456789")) {
        while (accept_one(l, "0123456789"))
            continue;
        if (!accept_one(l, "smhdw"))
            return false;
        accept_one(l, "s");
    }
    bool ends = !is_alnum(peek(l));
    l->pos += !ends; /* what follows shows in the error */
    return ends;
}

static void lex_number(struct lexer *l)
{
    if (scan_number(l))
        emit(l, T_NUMBER);
    else if (rest_of_duration(l))
        emit(l, T_DURATION);
    else
        fail(l, "bad number or duration syntax: %s", go_quoted(str_sub(l->text, l->start, l->pos - l->start)).text);
}

/* Go's %#U of the character at the cursor. */
static struct str named_rune(struct lexer *l)
{
    size_t size;
    rune r = utf8_decode(str_from(l->text, l->pos), &size);
    if (!rune_is_printable(r))
        return arena_printf(l->a, "U+%04X", (unsigned)r);
    return arena_printf(l->a, "U+%04X '%.*s'", (unsigned)r, (int)size, l->text.p + l->pos);
}

/* After the backslash. False: failed. */
static bool lex_escape(struct lexer *l, char quote)
{
    int c = peek(l), digits = 0;
    uint32_t base = 16, max = 0x10FFFF, v = 0;
    if (c == END_OF_TEXT)
        return fail(l, "escape sequence not terminated");
    if ((c && strchr("abfnrtv\\", c)) || c == quote)
        return l->pos++, true;
    if (c >= '0' && c <= '7') {
        digits = 3;
        base = 8;
        max = 255;
    } else if (c == 'x' || c == 'u' || c == 'U') {
        digits = c == 'x' ? 2 : c == 'u' ? 4 : 8;
        max = c == 'x' ? 255 : max;
        l->pos++;
    } else {
        return fail(l, "unknown escape sequence %.*s", STR_ARG(named_rune(l)));
    }
    for (; digits > 0; digits--, l->pos++) {
        c = peek(l);
        int d = c == END_OF_TEXT ? -1 : ascii_xdigit_value((char)c);
        if (c == END_OF_TEXT)
            return fail(l, "escape sequence not terminated");
        if (d < 0 || (uint32_t)d >= base)
            return fail(l, "illegal character %.*s in escape sequence", STR_ARG(named_rune(l)));
        v = v * base + (uint32_t)d;
    }
    if (v > max || (v >= 0xD800 && v < 0xE000))
        return fail(l, "escape sequence is an invalid Unicode code point");
    return true;
}

static void lex_string(struct lexer *l, char quote)
{
    l->pos++;
    for (;;) {
        int c = peek(l);
        if (c == END_OF_TEXT || (c == '\n' && quote != '`')) {
            fail(l, quote == '`' ? "unterminated raw string" : "unterminated quoted string");
            return;
        }
        if (c == '\\' && quote != '`') {
            l->pos++;
            if (!lex_escape(l, quote))
                return;
            continue;
        }
        if (c >= 0x80) {
            size_t size;
            rune r = utf8_decode(str_from(l->text, l->pos), &size);
            if (r == RUNE_ERROR && size == 1) {
                fail(l, "invalid UTF-8 rune");
                return;
            }
            l->pos += size;
            continue;
        }
        l->pos++;
        if (c == quote)
            break;
    }
    emit(l, T_STRING);
}

static void lex_word(struct lexer *l)
{
    bool has_colon = false;
    while (is_alnum(peek(l)) || peek(l) == ':') {
        has_colon |= peek(l) == ':';
        l->pos++;
    }
    struct str word = str_of(l->text.p + l->start, l->pos - l->start);
    for (size_t i = 0; i < ARRAY_LEN(keywords) && !has_colon; i++) {
        if (!str_eq_nocase(word, keywords[i].word))
            continue;
        enum token_kind k = keywords[i].kind;
        if (k == T_FILL || k == T_FILL_LEFT || k == T_FILL_RIGHT) {
            size_t at = l->pos;
            while (at < l->text.n && is_space((unsigned char)l->text.p[at]))
                at++;
            if (at >= l->text.n || l->text.p[at] != '(')
                break;
        }
        emit(l, k);
        return;
    }
    emit(l, has_colon ? T_METRIC_IDENTIFIER : T_IDENTIFIER);
}

/* Skips white space and comments. */
static void skip_space(struct lexer *l)
{
    for (;;) {
        int c = peek(l);
        if (is_space(c)) {
            l->pos++;
        } else if (c == '#') {
            while (peek(l) != END_OF_TEXT && peek(l) != '\n' && peek(l) != '\r')
                l->pos++;
        } else {
            break;
        }
    }
    l->start = l->pos;
}

static void one(struct lexer *l, enum token_kind kind)
{
    l->pos++;
    emit(l, kind);
}
static void two(struct lexer *l, enum token_kind kind)
{
    l->pos += 2;
    emit(l, kind);
}
static int second(const struct lexer *l)
{
    return l->pos + 1 < l->text.n ? (unsigned char)l->text.p[l->pos + 1] : END_OF_TEXT;
}

static bool lex_arithmetic(struct lexer *l, int c)
{
    switch (c) {
    case ',': one(l, T_COMMA); return true;
    case '+': one(l, T_ADD); return true;
    case '-': one(l, T_SUB); return true;
    case '*': one(l, T_MUL); return true;
    case '/': one(l, T_DIV); return true;
    case '%': one(l, T_MOD); return true;
    case '^': one(l, T_POW); return true;
    case '(':
        l->parens++;
        one(l, T_LPAREN);
        return true;
    case ')':
        if (--l->parens >= 0)
            return one(l, T_RPAREN), true;
        l->start = ++l->pos; /* upstream points behind it */
        return !fail(l, "unexpected right parenthesis ')'");
    default: return false;
    }
}

static void lex_top(struct lexer *l)
{
    int c = peek(l), d = second(l);
    if (lex_arithmetic(l, c))
        return;
    switch (c) {
    case END_OF_TEXT:
        if (l->parens != 0)
            fail(l, "unclosed left parenthesis");
        else
            emit(l, T_EOF);
        return;
    case '=':
        if (d == '=')
            two(l, T_EQLC);
        else if (d == '~')
            fail(l, "unexpected character after '=': '~'");
        else
            one(l, T_ASSIGN);
        return;
    case '!':
        if (d == '=')
            two(l, T_NEQ);
        else
            fail(l, "unexpected character after '!': %.*s", RUNE_AT(l, l->pos + 1));
        return;
    case '<':
        d == '=' ? two(l, T_LTE) : d == '/' ? two(l, T_TRIM_UPPER) : one(l, T_LSS);
        return;
    case '>':
        d == '=' ? two(l, T_GTE) : d == '/' ? two(l, T_TRIM_LOWER) : one(l, T_GTR);
        return;
    case '"':
    case '\'':
    case '`': lex_string(l, (char)c); return;
    case '{':
        l->brace = true;
        one(l, T_LBRACE);
        return;
    case '[':
        l->bracket = true;
        l->colon = l->number_seen = false;
        one(l, T_LBRACKET);
        return;
    case ']': fail(l, "unexpected right bracket ']'"); return;
    case '@': one(l, T_AT); return;
    default: break;
    }
    if (is_digit(c) || (c == '.' && is_digit(d)))
        lex_number(l);
    else if (is_alpha(c) || c == ':')
        lex_word(l);
    else
        fail(l, "unexpected character: %.*s", RUNE_AT(l, l->pos));
}

static void lex_braces(struct lexer *l)
{
    int c = peek(l), d = second(l);
    switch (c) {
    case END_OF_TEXT: fail(l, "unexpected end of input inside braces"); return;
    case ',': one(l, T_COMMA); return;
    case '"':
    case '\'':
    case '`': lex_string(l, (char)c); return;
    case '=': d == '~' ? two(l, T_EQL_REGEX) : one(l, T_ASSIGN); return;
    case '!':
        if (d == '~' || d == '=')
            two(l, d == '=' ? T_NEQ : T_NEQ_REGEX);
        else
            fail(l, "unexpected character after '!' inside braces: %.*s", RUNE_AT(l, l->pos + 1));
        return;
    case '{': fail(l, "unexpected left brace '{'"); return;
    case '}':
        l->brace = false;
        one(l, T_RBRACE);
        return;
    default: break;
    }
    if (!is_alpha(c)) {
        fail(l, "unexpected character inside braces: %.*s", RUNE_AT(l, l->pos));
        return;
    }
    while (is_alnum(peek(l)))
        l->pos++;
    emit(l, T_IDENTIFIER);
}

static void lex_brackets(struct lexer *l)
{
    int c = peek(l);
    if (lex_arithmetic(l, c))
        return;
    switch (c) {
    case END_OF_TEXT:
        fail(l, l->number_seen ? "unclosed left bracket" : "unexpected end of input in duration expression");
        return;
    case '[': fail(l, "unexpected left bracket '['"); return;
    case ']':
        l->bracket = false;
        one(l, T_RBRACKET);
        return;
    case ':':
        if (!l->number_seen) {
            fail(l, "unexpected colon before duration in duration expression");
        } else if (l->colon) {
            fail(l, "unexpected repeated colon in duration expression");
        } else {
            l->colon = true;
            one(l, T_COLON);
        }
        return;
    default: break;
    }
    if (is_digit(c) || (c == '.' && is_digit(second(l)))) {
        l->number_seen = true;
        lex_number(l);
        return;
    }
    size_t end = l->pos;
    while (end < l->text.n && is_alnum((unsigned char)l->text.p[end]))
        end++;
    struct str word = str_of(l->text.p + l->pos, end - l->pos);
    for (size_t i = 0; i < ARRAY_LEN(keywords); i++) {
        enum token_kind k = keywords[i].kind;
        if ((k == T_STEP || k == T_RANGE || k == T_MAX_OF || k == T_MIN_OF) && str_eq_nocase(word, keywords[i].word)) {
            l->pos = end;
            l->number_seen = true;
            emit(l, k);
            return;
        }
    }
    fail(l, "unexpected character in duration expression: %.*s", RUNE_AT(l, l->pos));
}

void promql_lex(struct arena *a, struct str text, struct tokens *out)
{
    struct lexer l = { .a = a, .text = text, .out = out };
    do {
        skip_space(&l);
        if (l.brace)
            lex_braces(&l);
        else if (l.bracket)
            lex_brackets(&l);
        else
            lex_top(&l);
    } while (!l.failed && out->v[out->n - 1].kind != T_EOF);
}

/* ---- descriptions ---- */

struct str promql_token_desc(struct arena *a, const struct token *t)
{
    if (t->kind == T_EOF)
        return STR("end of input");
    if (t->kind == T_IDENTIFIER)
        return arena_printf(a, "identifier \"%.*s\"", STR_ARG(t->text));
    if (t->kind == T_METRIC_IDENTIFIER)
        return arena_printf(a, "metric identifier \"%.*s\"", STR_ARG(t->text));
    if (t->kind == T_STRING || t->kind == T_NUMBER || t->kind == T_DURATION) {
        const char *what = t->kind == T_STRING ? "string" : t->kind == T_NUMBER ? "number" : "duration";
        return arena_printf(a, "%s %s%s", what, go_quoted(utf8_prefix(t->text, 10)).text, t->text.n > 10 ? "..." : "");
    }
    const char *word = arena_lower(a, t->text).p;
    if ((t->kind >= T_ADD && t->kind <= T_ATAN2) || t->kind == T_AT)
        return arena_printf(a, "<op:%s>", word);
    if (t->kind >= T_SUM && t->kind <= T_LIMIT_RATIO)
        return arena_printf(a, "<aggr:%s>", word);
    return arena_printf(a, t->kind >= T_OFFSET && t->kind <= T_BOOL ? "<%s>" : "\"%s\"", word);
}

/* ---- strings ---- */

struct str promql_unquote(struct arena *a, struct str quoted)
{
    ASSERT(quoted.n >= 2);
    char quote = quoted.p[0];
    struct str body = str_sub(quoted, 1, quoted.n - 2);
    if (quote == '`' || str_find_byte(body, '\\') == STR_NPOS)
        return arena_str(a, body);

    struct buf b = { 0 };
    while (body.n > 0) {
        bool ok = go_unquote_char(&b, &body, quote);
        ASSERT(ok); /* lex_string() has looked */
    }
    return arena_str_take(a, &b);
}
