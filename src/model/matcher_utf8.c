/* The parser for Alertmanager's UTF-8 matcher syntax:
 *
 *     list    = "{" items "}" | items
 *     items   = [ matcher { "," matcher } [ "," ] ]
 *     matcher = text ( "=" | "!=" | "=~" | "!~" ) text
 *     text    = a run of characters that are not reserved | a double-quoted string with Go escapes
 *
 * White space between tokens is ignored. The grammar has no recursion, so the parser is a finite
 * automaton over tokens, defined by the table `grammar`. A token without a transition is an error.
 *
 * The API returns the error messages to clients, so they use Alertmanager's wording. They
 * start with the range of the offending token, counted in characters from 0.
 *
 * The syntax is described under "UTF-8 matchers" in Alertmanager's configuration reference. */
#include "model/matcher_int.h"

#include "base/utf8.h"

enum token_class {
    TOKEN_TEXT,
    TOKEN_OPERATOR,
    TOKEN_COMMA,
    TOKEN_OPEN,
    TOKEN_CLOSE,
    TOKEN_END,
    TOKEN_MALFORMED,
    TOKEN_CLASSES,
};

struct token {
    enum token_class class;
    struct str text;    /* a slice of the input */
    enum match_op op;   /* for TOKEN_OPERATOR */
    const char *defect; /* for TOKEN_MALFORMED */
};

/* States are named after what has just been read. */
enum state {
    REJECTED,
    AT_START,
    AFTER_OPEN,
    AFTER_NAME,
    AFTER_OPERATOR,
    AFTER_VALUE,
    AFTER_COMMA,
    AFTER_CLOSE,
    ACCEPTED,
};

/* The table does not check that braces are paired; check_braces() does. */
static const struct {
    enum state next[TOKEN_CLASSES];
    const char *expected;
} grammar[] = {
    /* clang-format off */
    [AT_START] = {
        { [TOKEN_OPEN] = AFTER_OPEN, [TOKEN_TEXT] = AFTER_NAME,
          [TOKEN_CLOSE] = AFTER_CLOSE, [TOKEN_END] = ACCEPTED },
        "label name" },
    [AFTER_OPEN] = {
        { [TOKEN_TEXT] = AFTER_NAME, [TOKEN_CLOSE] = AFTER_CLOSE, [TOKEN_END] = ACCEPTED },
        "label name" },
    [AFTER_NAME] = {
        { [TOKEN_OPERATOR] = AFTER_OPERATOR },
        "an operator such as '=', '!=', '=~' or '!~'" },
    [AFTER_OPERATOR] = {
        { [TOKEN_TEXT] = AFTER_VALUE },
        "label value" },
    [AFTER_VALUE] = {
        { [TOKEN_COMMA] = AFTER_COMMA, [TOKEN_CLOSE] = AFTER_CLOSE, [TOKEN_END] = ACCEPTED },
        "a comma or close brace" },
    [AFTER_COMMA] = {
        { [TOKEN_TEXT] = AFTER_NAME, [TOKEN_CLOSE] = AFTER_CLOSE, [TOKEN_END] = ACCEPTED },
        "a matcher or close brace after comma" },
    [AFTER_CLOSE] = {
        { [TOKEN_END] = ACCEPTED },
        "end of input" },
    /* clang-format on */
};

/* Returns the length in bytes of the longest prefix whose characters all give `wanted`. */
static size_t run_length(struct str s, bool (*test)(rune), bool wanted)
{
    size_t n = 0, size;
    while (n < s.n && test(utf8_decode(str_from(s, n), &size)) == wanted)
        n += size;
    return n;
}

/* Returns the first token of s, after any white space. */
static struct token first_token(struct str s)
{
    s = str_from(s, run_length(s, rune_is_white_space, true));
    struct token t = { .class = TOKEN_END, .text = s };
    if (s.n == 0)
        return t;

    size_t length = 1;
    if (s.p[0] == '"') {
        while (length < s.n && s.p[length] != '"')
            length += s.p[length] == '\\' ? 2 : 1;
        t.class = length < s.n ? TOKEN_TEXT : TOKEN_MALFORMED;
        t.defect = "missing end \"";
        length++;
    } else if (s.p[0] == ',' || s.p[0] == '{' || s.p[0] == '}') {
        t.class = s.p[0] == ',' ? TOKEN_COMMA : s.p[0] == '{' ? TOKEN_OPEN : TOKEN_CLOSE;
    } else if ((length = match_op_parse_prefix(s, &t.op)) > 0) {
        t.class = TOKEN_OPERATOR;
    } else if ((length = run_length(s, matcher_rune_is_reserved, false)) > 0) {
        t.class = TOKEN_TEXT;
    } else {
        t.class = TOKEN_MALFORMED;
        t.defect = s.p[0] == '!' ? "expected one of '=~'" : "invalid input";
        length = 1;
    }
    t.text = str_sub(s, 0, length);
    return t;
}

/* Returns the number of characters of the input before p. */
static size_t column_of(struct str input, const char *p)
{
    return utf8_count(str_of(input.p, (size_t)(p - input.p)));
}

/* Puts the range of a token before the message in err. Returns false. */
static bool add_range(struct err *err, struct str input, const struct token *t)
{
    return err_wrap(err, "%zu:%zu", column_of(input, t->text.p),
                    column_of(input, t->text.p + t->text.n));
}

/* Sets the error for a token that has no transition from the given state. Returns false. */
static bool reject(struct str input, enum state state, const struct token *t, struct err *err)
{
    const char *expected = grammar[state].expected;
    if (t->class == TOKEN_END)
        return err_set(err, ERR_INVALID, "end of input: expected %s", expected);

    if (t->class != TOKEN_MALFORMED)
        err_set(err, ERR_INVALID, "%s%.*s: expected %s", state == AFTER_CLOSE ? "" : "unexpected ",
                STR_ARG(t->text), expected);
    else if (state == AT_START || state == AFTER_OPEN)
        err_set(err, ERR_INVALID, "%.*s: %s", STR_ARG(t->text), t->defect);
    else
        err_set(err, ERR_INVALID, "%.*s: %s: expected %s", STR_ARG(t->text), t->defect, expected);
    return add_range(err, input, t);
}

/* Tracks in *open whether a brace is open, and fails if the list ends without its counterpart. */
static bool check_braces(struct str input, const struct token *t, bool *open, struct err *err)
{
    const char *problem = NULL;
    if (t->class == TOKEN_CLOSE && !*open)
        problem = "}: expected opening brace";
    if (t->class == TOKEN_END && *open)
        problem = "end of input: expected close brace";
    if (problem)
        return err_set(err, ERR_INVALID, "0:%zu: %s", column_of(input, t->text.p + t->text.n),
                       problem);

    *open = t->class == TOKEN_OPEN || (*open && t->class != TOKEN_CLOSE);
    return true;
}

/* Copies the contents of a TOKEN_TEXT into the arena, without quotes and escapes. */
static bool decode_text(struct arena *a, struct str input, const struct token *t, struct str *out,
                        struct err *err)
{
    if (t->text.p[0] != '"') {
        *out = arena_str(a, t->text);
        return true;
    }

    struct buf decoded = { 0 };
    bool ok = go_unquote(&decoded, t->text, false) && utf8_valid(buf_view(&decoded));
    *out = arena_str_take(a, &decoded);
    if (ok)
        return true;
    err_set(err, ERR_INVALID, "%.*s: invalid input", STR_ARG(t->text));
    return add_range(err, input, t);
}

bool matchers_parse_utf8(struct matcher_list *list, struct str text, bool one, struct err *err)
{
    struct str rest = text, name = STR_EMPTY, value;
    enum match_op op = MATCH_EQ;
    bool open = false;

    for (enum state state = AT_START; state != ACCEPTED;) {
        const struct token t = first_token(rest);
        rest = str_from(text, (size_t)(t.text.p - text.p) + t.text.n);
        if (grammar[state].next[t.class] == REJECTED)
            return reject(text, state, &t, err);
        if (!check_braces(text, &t, &open, err))
            return false;
        state = grammar[state].next[t.class];

        /* Collect the three parts of a matcher. The value completes it. */
        if (t.class == TOKEN_OPERATOR)
            op = t.op;
        if (t.class == TOKEN_TEXT &&
            !decode_text(list->arena, text, &t, state == AFTER_NAME ? &name : &value, err))
            return false;
        if (state == AFTER_VALUE && !matcher_list_add(list, op, name, value, err))
            return err_wrap(err, "failed to create matcher");
    }

    if (one && list->ms.n == 0)
        return err_set(err, ERR_INVALID, "no matchers");
    if (one && list->ms.n > 1)
        return err_set(err, ERR_INVALID, "expected 1 matcher, found %zu", list->ms.n);
    return true;
}
