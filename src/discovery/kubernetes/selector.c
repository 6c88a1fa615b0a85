/* Checks the syntax of Kubernetes selectors. The API server evaluates them, so this file builds no
 * syntax tree. */
#include "discovery/kubernetes/selector.h"

#include "base/num.h"

#define NAME_BYTES_MAX   63
#define PREFIX_BYTES_MAX 253

/* ---- Names and values ---- */

/* Returns true if s consists of letters, digits and characters from `inner`. The latter may not be
 * first or last. */
static bool is_word(struct str s, const char *inner, size_t bytes_max)
{
    if (s.n == 0 || s.n > bytes_max)
        return false;
    for (size_t i = 0; i < s.n; i++) {
        bool inside = i > 0 && i + 1 < s.n && str_find_byte(str_c(inner), s.p[i]) != STR_NPOS;
        if (!ascii_is_alnum(s.p[i]) && !inside)
            return false;
    }
    return true;
}

static bool is_subdomain(struct str s)
{
    struct str rest = s, label;
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] != ascii_lower(s.p[i]))
            return false;
    while (rest.n && str_split(&rest, '.', &label))
        if (!is_word(label, "-", PREFIX_BYTES_MAX))
            return false;
    return s.n && s.n <= PREFIX_BYTES_MAX && !str_ends(s, STR("."));
}

static bool check_key(struct str key, struct err *err)
{
    size_t slash = str_find_byte(key, '/');
    struct str name = slash == STR_NPOS ? key : str_from(key, slash + 1);
    if (is_word(name, "-_.", NAME_BYTES_MAX) &&
        (slash == STR_NPOS || is_subdomain(str_sub(key, 0, slash))))
        return true;
    return err_set(err, ERR_INVALID,
                   "unable to parse requirement: Invalid value: \"%.*s\": no label key",
                   STR_ARG(key));
}

static bool check_value(struct str value, struct err *err)
{
    return value.n == 0 || is_word(value, "-_.", NAME_BYTES_MAX) ||
           err_set(err, ERR_INVALID,
                   "unable to parse requirement: Invalid value: \"%.*s\": no label value",
                   STR_ARG(value));
}

/* ---- Label selectors ---- */

/* Consumes and returns the next operator, parenthesis, comma or word. Returns an empty string at
 * the end. */
static struct str next_token(struct str *rest)
{
    static const struct str operators[] = { STR_INIT("=="), STR_INIT("!="), STR_INIT("="),
                                            STR_INIT("!"),  STR_INIT("("),  STR_INIT(")"),
                                            STR_INIT(","),  STR_INIT("<"),  STR_INIT(">") };

    *rest = str_trim(*rest);
    size_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(operators); i++)
        if (str_starts(*rest, operators[i])) {
            *rest = str_from(*rest, operators[i].n);
            return operators[i];
        }

    while (n < rest->n && !ascii_is_space(rest->p[n]) &&
           str_find_byte(STR("=!(),<>"), rest->p[n]) == STR_NPOS)
        n++;
    struct str word = str_sub(*rest, 0, n);
    *rest = str_from(*rest, n);
    return word;
}

static struct str peek(struct str rest)
{
    return next_token(&rest);
}

static bool starts_with_any(struct str token, struct str set)
{
    return token.n && str_find_byte(set, token.p[0]) != STR_NPOS;
}

static bool expected(struct str found, const char *what, struct err *err)
{
    return err_set(err, ERR_INVALID, "unable to parse requirement: found '%.*s', expected: %s",
                   STR_ARG(found), what);
}

/* Checks a parenthesized value list. Values may be empty, as in "(a,,b)". */
static bool check_set(struct str *rest, struct err *err)
{
    struct str token = next_token(rest);
    if (!str_eq(token, STR("(")))
        return expected(token, "'('", err);
    for (bool after_value = false;;) {
        token = next_token(rest);
        if (str_eq(token, STR(")")))
            return true;
        if (str_eq(token, STR(","))) {
            after_value = false;
            continue;
        }
        if (token.n == 0 || after_value || starts_with_any(token, STR("=!(<>")))
            return expected(token, "',' or ')'", err);
        if (!check_value(token, err))
            return false;
        after_value = true;
    }
}

/* Checks one requirement, such as "a", "!a", "a=b" or "a in (b,c)". */
static bool check_requirement(struct str *rest, struct err *err)
{
    struct str key = next_token(rest);
    bool absent = str_eq(key, STR("!"));
    if (absent)
        key = next_token(rest);
    if (key.n == 0 || starts_with_any(key, STR("=!(),<>")))
        return expected(key, "identifier", err);
    if (!check_key(key, err))
        return false;

    struct str next = peek(*rest);
    if (next.n == 0 || str_eq(next, STR(",")))
        return true;

    struct str op = next_token(rest);
    if (str_eq(op, STR("in")) || str_eq(op, STR("notin")))
        return check_set(rest, err);
    if (!starts_with_any(op, STR("=!<>")) || str_eq(op, STR("!")))
        return expected(op, "in, notin, =, ==, !=, gt, lt", err);

    next = peek(*rest);
    if (next.n && starts_with_any(next, STR("=!()<>")))
        return expected(next, "identifier", err);
    struct str value = next.n == 0 || str_eq(next, STR(",")) ? STR_EMPTY : next_token(rest);
    int64_t number;
    if (starts_with_any(op, STR("<>")) && !num_parse_i64(value, 10, &number))
        return err_set(
            err, ERR_INVALID,
            "unable to parse requirement: for 'Gt', 'Lt' operators, the value must be an integer");
    return check_value(value, err);
}

bool k8s_label_selector_check(struct str text, struct err *err)
{
    while (peek(text).n) {
        if (!check_requirement(&text, err))
            return false;
        struct str token = next_token(&text);
        if (token.n == 0)
            return true;
        if (!str_eq(token, STR(",")))
            return err_set(err, ERR_INVALID, "found '%.*s', expected: ',' or 'end of string'",
                           STR_ARG(token));
        if (peek(text).n == 0)
            return err_set(err, ERR_INVALID, "found '', expected: identifier after ','");
    }
    return true;
}

/* ---- Field selectors ---- */

/* Checks one term of a field selector, including the escapes in its value. */
static bool check_term(struct str all, struct str term, struct err *err)
{
    size_t eq = str_find_byte(term, '=');
    if (eq == STR_NPOS)
        return err_set(err, ERR_INVALID, "invalid selector: '%.*s'; can't understand '%.*s'",
                       STR_ARG(all), STR_ARG(term));

    struct str value = str_from(term, eq + 1);
    bool not_equal = eq > 0 && term.p[eq - 1] == '!';
    if (!not_equal && str_starts(value, STR("=")))
        value = str_from(value, 1);

    for (size_t i = 0; i < value.n; i++) {
        if (value.p[i] == '=')
            return err_set(err, ERR_INVALID,
                           "invalid field selector: unescaped character in value: =");
        if (value.p[i] != '\\')
            continue;
        i++;
        if (i == value.n || str_find_byte(STR("\\,="), value.p[i]) == STR_NPOS)
            return err_set(err, ERR_INVALID,
                           "invalid field selector: invalid escape sequence: %.*s",
                           STR_ARG(str_sub(value, i - 1, 2)));
    }
    return true;
}

bool k8s_field_selector_check(struct str text, struct err *err)
{
    size_t start = 0;
    for (size_t i = 0; i <= text.n; i++) {
        if (i < text.n && text.p[i] == '\\') {
            i++;
            continue;
        }
        if (i < text.n && text.p[i] != ',')
            continue;
        struct str term = str_sub(text, start, i - start);
        if (term.n && !check_term(text, term, err))
            return false;
        start = i + 1;
    }
    /* A final backslash makes the loop step over the end, which leaves the last term unchecked. */
    return start >= text.n || check_term(text, str_from(text, start), err);
}
