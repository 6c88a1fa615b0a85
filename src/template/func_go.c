/* The functions that every template has: comparisons, access to strings, lists and maps, printing
 * and escaping. The documentation of Go's text/template package specifies them under "Functions".
 *
 * All six comparisons use compare_values(), which finds the one relation that holds between two
 * values. Each function is then the set of relations for which it returns true.
 *
 * The executor has checked the number and the types of the arguments against func_table_go. It also
 * evaluates "and" and "or" itself, because they do not evaluate all of their arguments. */
#include "base/url/url.h"
#include "base/utf8.h"
#include "template/func_int.h"

#include <inttypes.h>

/* ---- comparisons ---- */

enum relation {
    LESS = 1 << 0,
    EQUAL = 1 << 1,
    GREATER = 1 << 2,
    UNORDERED = 1 << 3,    /* different values without an order, or a NaN */
    INCOMPATIBLE = 1 << 4, /* the types cannot be compared with each other */
    OPAQUE = 1 << 5,       /* the values are lists or maps, or contain them */
};

static enum relation compare_integers(int64_t a, int64_t b)
{
    if (a == b)
        return EQUAL;
    return a < b ? LESS : GREATER;
}

static enum relation compare_floats(double a, double b)
{
    if (a < b)
        return LESS;
    if (a > b)
        return GREATER;
    return a == b ? EQUAL : UNORDERED;
}

static enum relation equal_if(bool same)
{
    return same ? EQUAL : UNORDERED;
}

static bool is_integer(const struct tval *value)
{
    return value->kind == TVAL_INT || value->kind == TVAL_UINT;
}

static bool is_collection(const struct tval *value)
{
    return value->kind == TVAL_LIST || value->kind == TVAL_MAP;
}

static bool is_scalar(const struct tval *value)
{
    return value->kind >= TVAL_BOOL && value->kind <= TVAL_STR;
}

static bool equals_nil(const struct tval *value)
{
    return tval_is_nil(value) || (is_collection(value) && !value->v.ref.p);
}

static enum relation compare_values(const struct tval *a, const struct tval *b);

/* Compares structs of one type. Fields are equal only if their types are the same, too. */
static enum relation compare_fields(const struct tval *a, const struct tval *b)
{
    enum relation result = EQUAL;

    for (size_t i = 0; i < a->class->fields_count; i++) {
        struct tval x = { 0 }, y = { 0 };
        a->class->fields[i].get(a->v.ref.p, &x);
        b->class->fields[i].get(b->v.ref.p, &y);

        enum relation field = x.class == y.class ? compare_values(&x, &y) : UNORDERED;
        if (field == OPAQUE)
            return OPAQUE;
        if (field != EQUAL)
            result = UNORDERED;
    }
    return result;
}

/* Two times are equal if they are the same instant in the same location. */
static bool same_time(const struct tval_time *a, const struct tval_time *b)
{
    return a->t.s == b->t.s && a->t.ns == b->t.ns && a->offset_s == b->offset_s &&
           a->location == b->location && a->zone == b->zone;
}

static enum relation compare_values(const struct tval *a, const struct tval *b)
{
    /* The only unsigned values are the bytes of strings, so they fit the signed member. */
    if (is_integer(a) && is_integer(b))
        return compare_integers(a->v.i, b->v.i);
    if (a->kind != b->kind && (is_scalar(a) || is_scalar(b)))
        return tval_is_nil(a) || tval_is_nil(b) ? UNORDERED : INCOMPATIBLE;

    if (a->kind == TVAL_STR) {
        int order = str_cmp(a->v.s, b->v.s);
        return compare_integers(order, 0);
    }
    if (a->kind == TVAL_FLOAT)
        return compare_floats(a->v.f, b->v.f);
    if (a->kind == TVAL_BOOL)
        return equal_if(a->v.b == b->v.b);
    if (a->kind == TVAL_COMPLEX)
        return equal_if(a->v.c.re == b->v.c.re && a->v.c.im == b->v.c.im);

    if (equals_nil(a) || equals_nil(b))
        return equal_if(equals_nil(a) && equals_nil(b));
    if (is_collection(a) || is_collection(b))
        return a->kind == b->kind ? OPAQUE : INCOMPATIBLE;
    if (a->class != b->class)
        return UNORDERED;
    if (a->kind == TVAL_TIME)
        return equal_if(same_time(&a->v.time, &b->v.time));
    return a->class->pointer ? equal_if(a->v.ref.p == b->v.ref.p) : compare_fields(a, b);
}

/* Sets *out to whether one of the relations in `accepted` holds between a and b. */
static bool test_relation(const struct tval_call *call, const struct tval *a, const struct tval *b,
                          unsigned accepted, struct tval *out, struct err *err)
{
    enum relation relation = compare_values(a, b);

    if (relation == INCOMPATIBLE) {
        tval_call_fail(err, "incompatible types for comparison: %s and %s", tval_call_type(call, a),
                       tval_call_type(call, b));
        return err_add_cause(err, ERR_CAUSE_COMPARISON);
    }
    if (relation == OPAQUE) {
        struct buf shown = { .limit_bytes = ERR_TEXT_MAX };
        tval_format_printf(&shown, STR("%s"), b, 1);
        tval_call_fail(err, "non-comparable type %.*s: %s", STR_ARG(buf_view(&shown)),
                       tval_call_type(call, b));
        buf_deinit(&shown);
        return false;
    }

    *out = tval_bool(relation & accepted);
    return true;
}

/* As test_relation(call, ), for two arguments that must be numbers or strings. */
static bool test_order(const struct tval_call *call, const struct tval *args, unsigned accepted,
                       struct tval *out, struct err *err)
{
    enum tval_kind kind = args[0].kind;
    bool unordered_kind = kind == args[1].kind && (kind == TVAL_BOOL || kind == TVAL_COMPLEX);

    if (unordered_kind || !is_scalar(&args[0]) || !is_scalar(&args[1])) {
        tval_call_fail(err, "invalid type for comparison");
        return err_add_cause(err, ERR_CAUSE_COMPARISON);
    }
    return test_relation(call, &args[0], &args[1], accepted, out, err);
}

FUNC(equals_any)
{
    if (args_count < 2) {
        tval_call_fail(err, "missing argument for comparison");
        return err_add_cause(err, ERR_CAUSE_COMPARISON);
    }

    *out = tval_bool(false);
    for (size_t i = 1; i < args_count && !out->v.b; i++)
        if (!test_relation(call, &args[0], &args[i], EQUAL, out, err))
            return false;
    return true;
}

FUNC(differs)
{
    return test_relation(call, &args[0], &args[1], LESS | GREATER | UNORDERED, out, err);
}

FUNC(is_less)
{
    return test_order(call, args, LESS, out, err);
}

FUNC(is_at_most)
{
    return test_order(call, args, LESS | EQUAL, out, err);
}

/* In Go, gt and ge are true if an operand is NaN. */
FUNC(is_greater)
{
    return test_order(call, args, GREATER | UNORDERED, out, err);
}

FUNC(is_at_least)
{
    return test_order(call, args, GREATER | EQUAL | UNORDERED, out, err);
}

FUNC(negate)
{
    *out = tval_bool(!tval_truth(&args[0]));
    return true;
}

/* ---- strings, lists and maps ---- */

static bool is_sequence(const struct tval *value)
{
    return value->kind == TVAL_STR || value->kind == TVAL_LIST;
}

/* Returns the number of bytes in a string, or of elements in a list or map. */
static size_t size_of(const struct tval *value)
{
    return value->kind == TVAL_STR ? value->v.s.n : value->v.ref.n;
}

FUNC(length)
{
    if (tval_is_nil(&args[0]))
        return tval_call_fail(err, "len of untyped nil");
    if (args[0].kind != TVAL_STR && !is_collection(&args[0]))
        return tval_call_fail(err, "len of %s", tval_call_type_phrase(call, &args[0]));

    *out = tval_int((int64_t)size_of(&args[0]));
    return true;
}

/* Checks that `position` is an integer from 0 to the size of the sequence, inclusive. It is
 * compared as unsigned, which also rejects negative values. */
static bool check_position(const struct tval_call *call, const struct tval *sequence,
                           const struct tval *position, struct err *err)
{
    if (is_integer(position))
        return position->v.u <= size_of(sequence) ||
               tval_call_fail(err, "index out of range: %" PRId64, position->v.i);

    if (tval_is_nil(position))
        return tval_call_fail(err, "cannot index slice/array with nil");
    return tval_call_fail(err, "cannot index slice/array with %s",
                          tval_call_type_phrase(call, position));
}

static bool get_map_entry(const struct tval_call *call, const struct tval *map,
                          const struct tval *key, struct tval *out, struct err *err)
{
    if (tval_is_nil(key))
        return tval_call_fail(err, "value is nil; should be of type string");
    if (key->kind != TVAL_STR || key->class)
        return tval_call_fail(err, "value has %s; should be string",
                              tval_call_type_phrase(call, key));

    if (!map->class->get(map, key->v.s, out))
        *out = map->class->nil_missing ? tval_nil() : tval_str(STR_EMPTY);
    return true;
}

static bool get_element(const struct tval_call *call, const struct tval *sequence,
                        const struct tval *position, struct tval *out, struct err *err)
{
    if (tval_is_nil(sequence))
        return tval_call_fail(err, "index of nil pointer");
    if (!is_sequence(sequence))
        return tval_call_fail(err, "can't index item of %s", tval_call_type_phrase(call, sequence));
    if (!check_position(call, sequence, position, err))
        return false;

    /* Users search for this message, which `index .Alerts 0` produces for an empty list. */
    size_t i = (size_t)position->v.u;
    if (i == size_of(sequence))
        return tval_call_fail(err, "reflect: %s index out of range",
                              sequence->kind == TVAL_STR ? "string" : "slice");

    struct str no_key;
    if (sequence->kind == TVAL_STR)
        *out = (struct tval){ .kind = TVAL_UINT, .v.u = (unsigned char)sequence->v.s.p[i] };
    else
        sequence->class->at(sequence, i, &no_key, out);
    return true;
}

/* Implements index. Each further argument selects an element of the previous result. */
FUNC(follow_path)
{
    if (tval_is_nil(&args[0]))
        return tval_call_fail(err, "index of untyped nil");

    *out = args[0];
    for (size_t i = 1; i < args_count; i++) {
        const struct tval parent = *out;
        const bool ok = parent.kind == TVAL_MAP ? get_map_entry(call, &parent, &args[i], out, err)
                                                : get_element(call, &parent, &args[i], out, err);
        if (!ok)
            return false;
    }
    return true;
}

/* Implements slice. The result shares the memory of the first argument. A third position is only
 * checked, because a list has no capacity apart from its length. */
FUNC(subsequence)
{
    const struct tval *sequence = &args[0], *positions = &args[1];
    size_t count = args_count - 1;

    if (tval_is_nil(sequence))
        return tval_call_fail(err, "slice of untyped nil");
    if (!is_sequence(sequence))
        return tval_call_fail(err, "can't slice item of %s", tval_call_type_phrase(call, sequence));
    if (count > 3)
        return tval_call_fail(err, "too many slice indexes: %zu", count);
    if (count == 3 && sequence->kind == TVAL_STR)
        return tval_call_fail(err, "cannot 3-index slice a string");

    for (size_t i = 0; i < count; i++) {
        if (!check_position(call, sequence, &positions[i], err))
            return false;
        if (i > 0 && positions[i - 1].v.i > positions[i].v.i)
            return tval_call_fail(err, "invalid slice index: %" PRId64 " > %" PRId64,
                                  positions[i - 1].v.i, positions[i].v.i);
    }

    size_t from = count > 0 ? (size_t)positions[0].v.u : 0;
    size_t to = count > 1 ? (size_t)positions[1].v.u : size_of(sequence);
    *out = *sequence;
    if (sequence->kind == TVAL_STR)
        out->v.s = str_sub(sequence->v.s, from, to - from);
    else if (sequence->v.ref.p)
        *out =
            tval_ref(sequence->class,
                     (const char *)sequence->v.ref.p + from * sequence->class->stride, to - from);
    return true;
}

/* No value that a template can reach is a function, so "call" always fails. */
FUNC(reject_call)
{
    if (tval_is_nil(&args[0]))
        return tval_call_fail(err, "call of nil");
    return tval_call_fail(err, "non-function of %s", tval_call_type_phrase(call, &args[0]));
}

/* ---- printing and escaping ---- */

FUNC(print_values)
{
    struct buf text;
    tval_call_buf(call, &text);
    tval_format_print(&text, args, args_count);
    return tval_call_result(call, &text, out, err);
}

FUNC(print_line)
{
    struct buf text;
    tval_call_buf(call, &text);
    tval_format_println(&text, args, args_count);
    return tval_call_result(call, &text, out, err);
}

FUNC(print_formatted)
{
    struct buf text;
    tval_call_buf(call, &text);
    tval_format_printf(&text, args[0].v.s, args + 1, args_count - 1);
    return tval_call_result(call, &text, out, err);
}

/* Escapes text for a JavaScript string literal that may be embedded in HTML. */
static void escape_javascript(struct buf *out, struct str text)
{
    for (size_t at = 0, size; at < text.n; at += size) {
        rune r = utf8_decode(str_from(text, at), &size);

        if (r == '<' || r == '>' || r == '&' || r == '=' || (r != 0x7F && !rune_is_printable(r))) {
            buf_printf(out, "\\u%04X", r);
            continue;
        }
        if (r == '\\' || r == '\'' || r == '"')
            buf_byte(out, '\\');
        buf_append(out, text.p + at, size);
    }
}

/* Joins the arguments as print does and returns the result of `escape` for that text. */
static bool print_escaped(struct tval_call *call, const struct tval *args, size_t args_count,
                          void (*escape)(struct buf *, struct str), struct tval *out,
                          struct err *err)
{
    const struct tval missing = tval_str(STR("<no value>"));
    struct buf plain, escaped;
    tval_call_buf(call, &plain);
    tval_call_buf(call, &escaped);

    tval_format_plain(&plain, args, args_count, &missing);
    escape(&escaped, buf_view(&plain));
    if (plain.overflow)
        escaped.overflow = true;

    tval_call_buf_end(call, &plain);
    return tval_call_result(call, &escaped, out, err);
}

FUNC(print_html)
{
    return print_escaped(call, args, args_count, html_escape, out, err);
}

FUNC(print_javascript)
{
    return print_escaped(call, args, args_count, escape_javascript, out, err);
}

FUNC(print_query)
{
    return print_escaped(call, args, args_count, http_query_escape, out, err);
}

const struct func func_table_go[] = {
    { STR_INIT("and"), FUNC_GO, "aa*", NULL, FUNC_AND },
    { STR_INIT("or"), FUNC_GO, "aa*", NULL, FUNC_OR },
    { STR_INIT("not"), FUNC_GO, "a", negate, FUNC_PLAIN },
    { STR_INIT("eq"), FUNC_GO, "aa*", equals_any, FUNC_PLAIN },
    { STR_INIT("ne"), FUNC_GO, "aa", differs, FUNC_PLAIN },
    { STR_INIT("lt"), FUNC_GO, "aa", is_less, FUNC_PLAIN },
    { STR_INIT("le"), FUNC_GO, "aa", is_at_most, FUNC_PLAIN },
    { STR_INIT("gt"), FUNC_GO, "aa", is_greater, FUNC_PLAIN },
    { STR_INIT("ge"), FUNC_GO, "aa", is_at_least, FUNC_PLAIN },
    { STR_INIT("len"), FUNC_GO, "a", length, FUNC_PLAIN },
    { STR_INIT("index"), FUNC_GO, "aa*", follow_path, FUNC_PLAIN },
    { STR_INIT("slice"), FUNC_GO, "aa*", subsequence, FUNC_PLAIN },
    { STR_INIT("call"), FUNC_GO, "aa*", reject_call, FUNC_PLAIN },
    { STR_INIT("print"), FUNC_GO, "a*", print_values, FUNC_PLAIN },
    { STR_INIT("println"), FUNC_GO, "a*", print_line, FUNC_PLAIN },
    { STR_INIT("printf"), FUNC_GO, "sa*", print_formatted, FUNC_PLAIN },
    { STR_INIT("html"), FUNC_GO, "a*", print_html, FUNC_PLAIN },
    { STR_INIT("js"), FUNC_GO, "a*", print_javascript, FUNC_PLAIN },
    { STR_INIT("urlquery"), FUNC_GO, "a*", print_query, FUNC_PLAIN },
    { .call = NULL },
};
