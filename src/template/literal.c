/* The literals of the template language. They have the syntax that the Go language specification
 * gives to integer, floating-point, imaginary, rune and string literals, with an optional sign
 * before a number.
 *
 * This file only finds the end of a literal and decides its type. The conversions are those of
 * base/num.h and base/utf8.h. */
#include "template/program_int.h"

#include "base/num.h"
#include "base/utf8.h"

static bool is_sign(char c)
{
    return c == '+' || c == '-';
}

static size_t sign_length(struct str text)
{
    return text.n > 0 && is_sign(text.p[0]) ? 1 : 0;
}

/* Like num_parse_f64(), but rejects the words for infinity and NaN. */
static bool parse_real(struct str text, double *value)
{
    size_t first = sign_length(text);
    return first < text.n && !ascii_is_alpha(text.p[first]) && num_parse_f64(text, value, NULL);
}

/* Parses "2" or "1+2", which is an imaginary or complex literal without its final i. */
static bool parse_complex(struct str text, struct tval *value)
{
    *value = (struct tval){ .kind = TVAL_COMPLEX };
    if (parse_real(text, &value->v.c.im))
        return true;

    /* The imaginary part starts at the last sign, unless that sign belongs to its exponent. */
    size_t signs = 0;
    for (size_t end = text.n; end > 1 && signs < 2; end--) {
        const size_t i = end - 1;
        if (!is_sign(text.p[i]))
            continue;
        if (parse_real(str_sub(text, 0, i), &value->v.c.re) &&
            parse_real(str_from(text, i), &value->v.c.im))
            return true;
        signs++;
    }
    return false;
}

/* Implements literal_read() for an integer, floating-point or complex literal. */
static bool read_number(struct str text, size_t *length, struct tval *value, struct err *err)
{
    size_t end = 0, digits = 0;
    bool fractional = false;
    for (; end < text.n; end++) {
        char c = text.p[end];
        if (!ascii_is_alnum(c) && !is_sign(c) && c != '.' && c != '_')
            break;
        if (ascii_is_digit(c))
            digits++;
        if (c == '.' || ascii_lower(c) == 'e' || ascii_lower(c) == 'p')
            fractional = true;
    }
    *length = end;
    text.n = end;

    int64_t integer;
    double real;
    if (num_parse_i64(text, /*base=*/0, &integer)) {
        *value = tval_int(integer);
        return true;
    }
    if (fractional && parse_real(text, &real)) {
        *value = tval_float(real);
        return true;
    }
    if (text.p[end - 1] == 'i' && parse_complex(str_sub(text, 0, end - 1), value))
        return true;

    /* Every number of up to 18 decimal digits fits into an int64_t. */
    bool too_large = digits > 18 && digits + sign_length(text) == end;
    return err_set(err, ERR_INVALID, "%s: \"%.*s\"",
                   too_large ? "integer overflow" : "bad number syntax", STR_ARG(text));
}

/* Returns the length of the quoted literal at the start of text, or 0 if it is not closed. */
static size_t quoted_length(struct str text)
{
    char quote = text.p[0];
    bool raw = quote == '`', escaped = false;
    for (size_t i = 1; i < text.n && (raw || text.p[i] != '\n'); i++) {
        if (text.p[i] == quote && !escaped)
            return i + 1;
        escaped = !raw && !escaped && text.p[i] == '\\';
    }
    return 0;
}

/* Converts a character literal, including its quotes, to the integer that it denotes. */
static bool parse_character(struct str quoted, struct buf *scratch, struct tval *value)
{
    struct str rest = str_sub(quoted, 1, quoted.n - 2);
    if (rest.n == 0 || !go_unquote_char(scratch, &rest, '\'') || rest.n > 0)
        return false;

    /* An escape such as \xff gives one byte, which need not be valid UTF-8. */
    size_t size;
    *value =
        tval_int(scratch->n == 1 ? (uint8_t)scratch->p[0] : utf8_decode(buf_view(scratch), &size));
    return true;
}

bool literal_read(struct arena *arena, struct str text, size_t *length, struct tval *value,
                  struct err *err)
{
    char quote = text.p[0];
    if (quote != '"' && quote != '`' && quote != '\'')
        return read_number(text, length, value, err);

    const char *what = quote == '\'' ? "character constant" : "quoted string";
    *length = quoted_length(text);
    text.n = *length;
    if (text.n == 0)
        return err_set(err, ERR_INVALID, "unterminated %s", what);

    struct buf decoded = { 0 };
    bool ok = quote == '\'' ? parse_character(text, &decoded, value)
                            : go_unquote(&decoded, text, /*raw=*/true);
    if (ok && quote != '\'')
        *value = tval_str(arena_str(arena, buf_view(&decoded)));
    buf_deinit(&decoded);
    return ok || err_set(err, ERR_INVALID, "invalid syntax in %s %.*s", what, STR_ARG(text));
}
