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
static size_t run_length(struct str input, bool (*test)(rune), bool wanted)
{
    size_t length = 0, size;
    while (length < input.n && test(utf8_decode(str_from(input, length), &size)) == wanted)
        length += size;
    return length;
}

/* Returns the double-quoted string that the input starts with. */
static struct token quoted_token(struct str input)
{
    size_t end = 1;
    while (end < input.n && input.p[end] != '"')
        end += input.p[end] == '\\' ? 2 : 1;

    if (end >= input.n)
        return (
            struct token){ .class = TOKEN_MALFORMED, .text = input, .defect = "missing end \"" };
    return (struct token){ .class = TOKEN_TEXT, .text = str_sub(input, 0, end + 1) };
}

/* Returns the first token of input, after any white space. */
static struct token first_token(struct str input)
{
    input = str_from(input, run_length(input, rune_is_white_space, /*wanted=*/true));
    struct token token = { .class = TOKEN_END, .text = input };
    if (input.n == 0)
        return token;

    token.text = str_sub(input, 0, 1);
    switch (input.p[0]) {
    case '"':
        return quoted_token(input);
    case ',':
        token.class = TOKEN_COMMA;
        return token;
    case '{':
        token.class = TOKEN_OPEN;
        return token;
    case '}':
        token.class = TOKEN_CLOSE;
        return token;
    default:
        break;
    }

    const size_t operator_length = match_op_parse_prefix(input, &token.op);
    const size_t text_length = run_length(input, matcher_rune_is_reserved, /*wanted=*/false);
    if (operator_length > 0) {
        token.class = TOKEN_OPERATOR;
        token.text = str_sub(input, 0, operator_length);
    } else if (text_length > 0) {
        token.class = TOKEN_TEXT;
        token.text = str_sub(input, 0, text_length);
    } else {
        token.class = TOKEN_MALFORMED;
        token.defect = input.p[0] == '!' ? "expected one of '=~'" : "invalid input";
    }
    return token;
}

/* Returns the number of characters of the input before position. */
static size_t column_of(struct str input, const char *position)
{
    return utf8_count(str_of(input.p, (size_t)(position - input.p)));
}

/* Puts the range of a token before the message in err. Returns false. */
static bool add_range(struct err *err, struct str input, const struct token *token)
{
    return err_wrap(err, "%zu:%zu", column_of(input, token->text.p),
                    column_of(input, token->text.p + token->text.n));
}

/* Sets the error for a token that has no transition from the given state. Returns false. */
static bool reject(struct str input, enum state state, const struct token *token, struct err *err)
{
    const char *expected = grammar[state].expected;
    if (token->class == TOKEN_END)
        return err_set(err, ERR_INVALID, "end of input: expected %s", expected);

    if (token->class != TOKEN_MALFORMED)
        err_set(err, ERR_INVALID, "%s%.*s: expected %s", state == AFTER_CLOSE ? "" : "unexpected ",
                STR_ARG(token->text), expected);
    else if (state == AT_START || state == AFTER_OPEN)
        err_set(err, ERR_INVALID, "%.*s: %s", STR_ARG(token->text), token->defect);
    else
        err_set(err, ERR_INVALID, "%.*s: %s: expected %s", STR_ARG(token->text), token->defect,
                expected);
    return add_range(err, input, token);
}

/* Tracks in *open whether a brace is open, and fails if the list ends without its counterpart. */
static bool check_braces(struct str input, const struct token *token, bool *open, struct err *err)
{
    const char *problem = NULL;
    if (token->class == TOKEN_CLOSE && !*open)
        problem = "}: expected opening brace";
    if (token->class == TOKEN_END && *open)
        problem = "end of input: expected close brace";
    if (problem)
        return err_set(err, ERR_INVALID, "0:%zu: %s",
                       column_of(input, token->text.p + token->text.n), problem);

    *open = token->class == TOKEN_OPEN || (*open && token->class != TOKEN_CLOSE);
    return true;
}

/* Copies the contents of a TOKEN_TEXT into the arena, without quotes and escapes. */
static bool decode_text(struct arena *arena, struct str input, const struct token *token,
                        struct str *out, struct err *err)
{
    if (token->text.p[0] != '"') {
        *out = arena_str(arena, token->text);
        return true;
    }

    struct buf decoded = { 0 };
    bool ok = go_unquote(&decoded, token->text, /*raw=*/false) && utf8_valid(buf_view(&decoded));
    *out = arena_str_take(arena, &decoded);
    if (ok)
        return true;
    err_set(err, ERR_INVALID, "%.*s: invalid input", STR_ARG(token->text));
    return add_range(err, input, token);
}

bool matchers_parse_utf8(struct matcher_list *list, struct str text, bool single, struct err *err)
{
    struct str rest = text, name = STR_EMPTY, value;
    enum match_op op = MATCH_EQ;
    bool open = false;

    for (enum state state = AT_START; state != ACCEPTED;) {
        const struct token token = first_token(rest);
        rest = str_from(text, (size_t)(token.text.p - text.p) + token.text.n);
        if (grammar[state].next[token.class] == REJECTED)
            return reject(text, state, &token, err);
        if (!check_braces(text, &token, &open, err))
            return false;
        state = grammar[state].next[token.class];

        /* Collect the three parts of a matcher. The value completes it. */
        if (token.class == TOKEN_OPERATOR)
            op = token.op;
        if (token.class == TOKEN_TEXT &&
            !decode_text(list->arena, text, &token, state == AFTER_NAME ? &name : &value, err))
            return false;
        if (state == AFTER_VALUE && !matcher_list_add(list, op, name, value, err))
            return err_wrap(err, "failed to create matcher");
    }

    if (single && list->matchers.n == 0)
        return err_set(err, ERR_INVALID, "no matchers");
    if (single && list->matchers.n > 1)
        return err_set(err, ERR_INVALID, "expected 1 matcher, found %zu", list->matchers.n);
    return true;
}
