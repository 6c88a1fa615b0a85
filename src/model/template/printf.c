/* Formats template values for printf, print, println and actions. The format language and the
 * "%!" diagnostics are those that the documentation of Go's fmt package specifies, because users'
 * templates depend on them.
 *
 * The work has three stages. parse_directive() reads the syntax of one "%..." directive without
 * looking at the arguments. bind_directive() fetches the arguments that the directive refers to
 * and produces a struct style. write_value() then walks the value and applies the style to every
 * scalar in it.
 *
 * A scalar is appended to the output without padding, and pad_field() widens it in place. The
 * common cases therefore need no temporary memory. The size limit of the output buffer bounds the
 * work: the walk stops when the buffer has overflowed. A value that is nested too deeply marks the
 * buffer as overflowed, too. There are no other failures.
 *
 * The functions keep no state and may be called on any thread. */
#include "base/num.h"
#include "base/utf8.h"
#include "model/template/func_int.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#define NESTING_MAX        63       /* of lists, maps and structs */
#define LITERAL_NUMBER_MAX 10000009 /* the largest width or precision that Go accepts as digits */
#define STAR_NUMBER_MAX    1000000  /* the largest that it accepts from an argument */
#define UNICODE_MAX        0x10FFFF
#define UNSET              (-1)

enum style_flag {
    /* These five are in the order of FLAG_CHARACTERS. */
    STYLE_LEFT = 1 << 0,
    STYLE_ZERO = 1 << 1,
    STYLE_PLUS = 1 << 2,
    STYLE_SPACE = 1 << 3,
    STYLE_ALTERNATE = 1 << 4,

    STYLE_FIELD_NAMES = 1 << 5, /* %+v */
    STYLE_SOURCE = 1 << 6,      /* %#v */
    STYLE_RAW = 1 << 7,         /* String methods are not called */
};
#define FLAG_CHARACTERS "-0+ #"

struct style {
    rune verb;
    unsigned flags;
    int width;     /* in runes; 0 if there is none */
    int precision; /* or UNSET */
};

static const struct style default_style = { .verb = 'v', .precision = UNSET };

static bool verb_in(const struct style *s, const char *verbs)
{
    while (*verbs && (rune)*verbs != s->verb)
        verbs++;
    return *verbs != '\0';
}

/* ---- fields ---- */

/* Widens the text from offset `start` to the end of out to the width of the style. Zeros are
 * inserted behind the first sign_bytes bytes of the text. */
static void pad_field(struct buf *out, size_t start, size_t sign_bytes, const struct style *s)
{
    if (s->width == 0 || out->overflow)
        return;
    size_t end = out->n, runes = utf8_count(str_from(buf_view(out), start));
    if (runes >= (size_t)s->width)
        return;

    size_t missing = (size_t)s->width - runes;
    buf_fill(out, ' ', missing);
    if ((s->flags & STYLE_LEFT) || out->overflow)
        return;

    bool zeros = s->flags & STYLE_ZERO;
    size_t gap = start + (zeros ? sign_bytes : 0);
    memmove(out->p + gap + missing, out->p + gap, end - gap);
    memset(out->p + gap, zeros ? '0' : ' ', missing);
}

static void pad_with_spaces(struct buf *out, size_t start, const struct style *s)
{
    const struct style spaces = { .flags = s->flags & STYLE_LEFT, .width = s->width };
    pad_field(out, start, 0, &spaces);
}

static void write_padded(struct buf *out, struct str text, const struct style *s)
{
    size_t start = out->n;
    buf_str(out, text);
    pad_field(out, start, 0, s);
}

static void uppercase_from(struct buf *out, size_t start)
{
    for (size_t i = start; i < out->n; i++)
        out->p[i] = ascii_upper(out->p[i]);
}

static struct str sign_text(bool negative, unsigned flags)
{
    if (negative)
        return STR("-");
    if (flags & STYLE_PLUS)
        return STR("+");
    return flags & STYLE_SPACE ? STR(" ") : STR_EMPTY;
}

/* ---- strings and characters ---- */

/* Appends text as a literal that `quote` produces. With the plus flag, the literal is ASCII. */
static void write_literal(struct buf *out, void (*quote)(struct buf *, struct str), struct str text,
                          const struct style *s)
{
    if (!(s->flags & STYLE_PLUS)) {
        quote(out, text);
        return;
    }

    struct buf literal = { 0 };
    quote(&literal, text);
    for (size_t at = 0, size; at < literal.n; at += size) {
        rune r = utf8_decode(str_from(buf_view(&literal), at), &size);
        if (r < 0x80)
            buf_byte(out, (char)r);
        else
            buf_printf(out, r <= 0xFFFF ? "\\u%04x" : "\\U%08x", r);
    }
    buf_deinit(&literal);
}

/* Returns whether text can stand between backquotes on one line. */
static bool fits_raw_literal(struct str text)
{
    for (size_t i = 0; i < text.n; i++) {
        unsigned char c = (unsigned char)text.p[i];
        if (c == '`' || c == 0x7F || (c < ' ' && c != '\t'))
            return false;
    }
    return utf8_valid(text) && !str_contains(text, STR("\uFEFF"));
}

static void write_hex_bytes(struct buf *out, struct str bytes, const struct style *s)
{
    bool separate = s->flags & STYLE_SPACE;
    size_t start = out->n;

    for (size_t i = 0; i < bytes.n; i++) {
        if (separate && i > 0)
            buf_byte(out, ' ');
        if ((s->flags & STYLE_ALTERNATE) && (separate || i == 0))
            buf_c(out, "0x");
        buf_byte(out, "0123456789abcdef"[(unsigned char)bytes.p[i] >> 4]);
        buf_byte(out, "0123456789abcdef"[bytes.p[i] & 15]);
    }
    if (s->verb == 'X')
        uppercase_from(out, start);
}

static void write_string(struct buf *out, struct str text, const struct style *s)
{
    size_t start = out->n;
    bool hex = s->verb == 'x' || s->verb == 'X';
    if (s->precision != UNSET)
        text =
            hex ? str_sub(text, 0, (size_t)s->precision) : utf8_prefix(text, (size_t)s->precision);

    if (hex) {
        write_hex_bytes(out, text, s);
    } else if (s->verb != 'q' && !(s->flags & STYLE_SOURCE)) {
        buf_str(out, text);
    } else if ((s->flags & STYLE_ALTERNATE) && fits_raw_literal(text)) {
        buf_byte(out, '`');
        buf_str(out, text);
        buf_byte(out, '`');
    } else {
        write_literal(out, go_quote, text, s);
    }
    pad_field(out, start, 0, s);
}

/* Formats an integer for %c, %q and %U. */
static void write_code_point(struct buf *out, uint64_t code, const struct style *s)
{
    size_t start = out->n;
    rune r = code <= UNICODE_MAX ? (rune)code : RUNE_ERROR;

    if (s->verb == 'U') {
        buf_printf(out, "U+%.*" PRIX64, s->precision > 4 ? s->precision : 4, code);
        if ((s->flags & STYLE_ALTERNATE) && r == code && rune_is_printable(r)) {
            buf_c(out, " '");
            utf8_append(out, r);
            buf_byte(out, '\'');
        }
        pad_with_spaces(out, start, s);
        return;
    }

    utf8_append(out, r);
    if (s->verb == 'q' && !out->overflow) {
        char encoded[4];
        size_t size = out->n - start;
        memcpy(encoded, out->p + start, size);
        buf_truncate(out, start);
        write_literal(out, go_quote_rune, str_of(encoded, size), s);
    }
    pad_field(out, start, 0, s);
}

/* ---- numbers ---- */

static const struct radix {
    char verb;
    unsigned digit_bits; /* 0 for decimal */
    const char *prefix, *alternate_prefix;
} radixes[] = {
    { 'd', 0, "", "" },   { 'x', 4, "", "0x" }, { 'X', 4, "", "0x" },
    { 'b', 1, "", "0b" }, { 'o', 3, "", "" },   { 'O', 3, "0o", "0o" },
};

static const struct radix *radix_of(rune verb)
{
    for (size_t i = 0; i < ARRAY_LEN(radixes); i++)
        if ((rune)radixes[i].verb == verb)
            return &radixes[i];
    return &radixes[0];
}

static struct str integer_digits(char space[64], uint64_t value, unsigned digit_bits)
{
    if (digit_bits == 0)
        return str_of(space, (size_t)(num_put_u64(space, value) - space));

    size_t first = 64;
    do {
        space[--first] = "0123456789abcdef"[value & ((1u << digit_bits) - 1)];
        value >>= digit_bits;
    } while (value);
    return str_of(space + first, 64 - first);
}

/* An integer consists of a sign, a prefix, leading zeros and digits. Unlike in C, the prefix does
 * not count towards the width when the field is filled with zeros. */
static void write_integer(struct buf *out, bool negative, uint64_t magnitude, const struct style *s)
{
    const struct radix *radix = radix_of(s->verb);
    bool alternate = s->flags & STYLE_ALTERNATE;
    char space[64];
    struct str digits = integer_digits(space, magnitude, radix->digit_bits);
    struct str sign = sign_text(negative, s->flags);

    int places = s->precision;
    if (places == UNSET && (s->flags & (STYLE_ZERO | STYLE_LEFT)) == STYLE_ZERO)
        places = s->width - (int)sign.n;
    size_t zeros = places > (int)digits.n ? (size_t)places - digits.n : 0;
    if (alternate && radix->digit_bits == 3 && zeros == 0 && magnitude != 0)
        zeros = 1;

    size_t start = out->n;
    if (magnitude != 0 || s->precision != 0) {
        const char *prefix = alternate ? radix->alternate_prefix : radix->prefix;
        if (sign.n)
            buf_str(out, sign);
        if (*prefix)
            buf_c(out, prefix);
        if (zeros)
            buf_fill(out, '0', zeros);
        buf_str(out, digits);
    }
    if (s->verb == 'X')
        uppercase_from(out, start);
    pad_with_spaces(out, start, s);
}

/* Appends x >= 0 as its integer significand and binary exponent (%b). */
static void write_binary_float(struct buf *out, double x)
{
    int exponent = (x < DBL_MIN ? DBL_MIN_EXP - 1 : ilogb(x)) - (DBL_MANT_DIG - 1);
    buf_printf(out, "%.0fp%+d", ldexp(x, -exponent), exponent);
}

/* Appends x >= 0 for %x and %X. This is C's %a, except that the leading digit of a nonzero number
 * is always 1, even after rounding, and that the exponent has at least two digits. */
static void write_hex_float(struct buf *out, double x, const struct style *s)
{
    int exponent = x == 0 ? 0 : ilogb(x), places = s->precision;
    double significand = ldexp(x, -exponent);
    bool alternate = s->flags & STYLE_ALTERNATE;

    if (places != UNSET && 4 * places < DBL_MANT_DIG)
        significand = ldexp(nearbyint(ldexp(significand, 4 * places)), -4 * places);
    if (significand == 2) {
        significand = 1;
        exponent++;
    }
    if (alternate && s->verb == 'x' && places == UNSET && fmod(significand, 0x1p-16) == 0)
        places = 4; /* Go shows at least four places for %#x, but not for %#X */

    buf_printf(out, alternate ? "%#.*a" : "%.*a", places, significand);
    if (!out->overflow)
        buf_truncate(out, out->n - strlen("+0"));
    buf_printf(out, "%+03d", exponent);
}

/* Appends x >= 0 in the notation 'e', 'f' or 'g'. The alternate form is the same as C's, except
 * that %#g without a precision uses more than six digits if the value needs them. */
static void write_decimal_float(struct buf *out, double x, char notation, const struct style *s)
{
    int precision = s->precision == UNSET && notation != 'g' ? 6 : s->precision;
    bool alternate = s->flags & STYLE_ALTERNATE;

    if (alternate && precision == UNSET) {
        char six_digits[NUM_F64_MAX];
        double rounded;
        (void)snprintf(six_digits, sizeof six_digits, "%g", x);
        alternate = num_parse_f64(str_c(six_digits), &rounded, NULL) && rounded == x;
    }
    if (alternate)
        buf_printf(out,
                   notation == 'e'   ? "%#.*e"
                   : notation == 'f' ? "%#.*f"
                                     : "%#.*g",
                   precision, x);
    else
        num_write_f64(out, x, notation, precision);
}

static void write_float(struct buf *out, double x, const struct style *s)
{
    size_t start = out->n;
    struct str sign = sign_text(signbit(x) && !isnan(x), s->flags);

    if (!isfinite(x)) {
        buf_str(out, isinf(x) && sign.n == 0 ? STR("+") : sign);
        buf_c(out, isinf(x) ? "Inf" : "NaN");
        pad_with_spaces(out, start, s);
        return;
    }

    char notation = s->verb == 'v' ? 'g' : ascii_lower((char)s->verb);
    buf_str(out, sign);
    if (notation == 'b')
        write_binary_float(out, fabs(x));
    else if (notation == 'x')
        write_hex_float(out, fabs(x), s);
    else
        write_decimal_float(out, fabs(x), notation, s);
    if (verb_in(s, "EGX"))
        uppercase_from(out, start);
    pad_field(out, start, sign.n, s);
}

/* ---- values ---- */

/* Appends a scalar. Returns false, and appends nothing, if the verb does not apply to its kind. */
static bool write_scalar(struct buf *out, const struct tval *v, const struct style *s)
{
    static const char *const verbs[] = {
        [TVAL_BOOL] = "vt",          [TVAL_INT] = "vdbcoOqxXU",     [TVAL_UINT] = "vdbcoOqxXU",
        [TVAL_FLOAT] = "vfgebFGExX", [TVAL_COMPLEX] = "vfgebFGExX", [TVAL_STR] = "vsqxX",
    };
    if (!verb_in(s, verbs[v->kind]))
        return false;

    struct style changed = *s;
    if (v->kind == TVAL_STR) {
        write_string(out, v->v.s, s);
    } else if (v->kind == TVAL_BOOL) {
        write_padded(out, v->v.b ? STR("true") : STR("false"), s);
    } else if (v->kind == TVAL_FLOAT) {
        write_float(out, v->v.f, s);
    } else if (v->kind == TVAL_COMPLEX) {
        changed.flags |= STYLE_PLUS;
        buf_byte(out, '(');
        write_float(out, v->v.c.re, s);
        write_float(out, v->v.c.im, &changed);
        buf_c(out, "i)");
    } else if (verb_in(s, "cqU")) {
        write_code_point(out, v->v.u, s);
    } else {
        bool negative = v->kind == TVAL_INT && v->v.i < 0;
        if (v->kind == TVAL_UINT && (s->flags & STYLE_SOURCE)) {
            changed.verb = 'x';
            changed.flags |= STYLE_ALTERNATE;
        }
        write_integer(out, negative, negative ? 0 - v->v.u : v->v.u, &changed);
    }
    return true;
}

/* Appends the address in a pointer, list or map. Returns false if the verb does not apply. */
static bool write_address(struct buf *out, const struct tval *v, const struct style *s)
{
    if (!verb_in(s, "pvbodxX"))
        return false;

    struct style number = *s;
    if (verb_in(s, "pv")) {
        number.verb = 'x';
        number.flags ^= STYLE_ALTERNATE;
    }
    if (s->flags & STYLE_SOURCE)
        buf_printf(out, "(%.*s)(", STR_ARG(v->class->name));
    if (s->verb == 'v' && !v->v.ref.p)
        write_padded(out, s->flags & STYLE_SOURCE ? STR("nil") : STR("<nil>"), s);
    else
        write_integer(out, false, (uintptr_t)v->v.ref.p, &number);
    if (s->flags & STYLE_SOURCE)
        buf_byte(out, ')');
    return true;
}

/* Appends the text of the value's String or GoString method. Returns false if the value has no
 * such method or the style does not use it. */
static bool write_method_text(struct buf *out, const struct tval *v, const struct style *s)
{
    void (*method)(const struct tval *, struct buf *) = v->class ? v->class->string : NULL;
    if (s->flags & STYLE_SOURCE)
        method = v->kind == TVAL_TIME ? tval_time_go_syntax : NULL;
    if (!method || (s->flags & STYLE_RAW) || !verb_in(s, "vsqxX"))
        return false;

    if (verb_in(s, "vs") && s->precision == UNSET) {
        size_t start = out->n;
        method(v, out);
        pad_field(out, start, 0, s);
        return true;
    }

    struct buf text = { .limit_bytes = out->limit_bytes };
    struct style unquoted = *s;
    unquoted.flags &= ~(unsigned)STYLE_SOURCE;
    method(v, &text);
    write_string(out, buf_view(&text), &unquoted);
    out->overflow |= text.overflow;
    buf_deinit(&text);
    return true;
}

/* A verb such as %d shows the private fields of Go's time.Time. This class describes them. */
static void time_nanoseconds(const void *self, struct tval *out)
{
    static const struct tval_class uint64 = { .name = STR_INIT("uint64"), .kind = TVAL_UINT };
    const struct tval_time *time = self;
    *out = (struct tval){ .kind = TVAL_UINT, .class = &uint64, .v.u = (uint64_t)time->t.ns };
}

static void time_seconds_since_year_1(const void *self, struct tval *out)
{
    const struct tval_time *time = self;
    *out = tval_int64((int64_t)((uint64_t)time->t.s + UINT64_C(62135596800)));
}

static void time_location(const void *self, struct tval *out)
{
    const struct tval_time *time = self;
    *out = tval_ref(&tval_zone_class, time->in, 0);
}

static const struct tval_field time_fields[] = {
    { .name = STR_INIT("wall"), .get = time_nanoseconds },
    { .name = STR_INIT("ext"), .get = time_seconds_since_year_1 },
    { .name = STR_INIT("loc"), .get = time_location },
};
static const struct tval_class time_fields_class = {
    .name = STR_INIT("time.Time"),
    .kind = TVAL_STRUCT,
    .fields = time_fields,
    .fields_count = ARRAY_LEN(time_fields),
};

static void write_value(struct buf *out, const struct tval *v, const struct style *s, int depth);

/* Appends the members of a list, map or struct between their brackets. */
static void write_members(struct buf *out, const struct tval *v, const struct style *s, int depth)
{
    bool source = s->flags & STYLE_SOURCE, is_struct = v->kind == TVAL_STRUCT;
    const struct tval_class *class = v->class;
    if (depth >= NESTING_MAX) {
        out->overflow = true;
        return;
    }

    if (source)
        buf_str(out, str_from(class->name, class->pointer ? 1 : 0));
    if (source && !is_struct && !v->v.ref.p) {
        buf_c(out, "(nil)");
        return;
    }
    buf_c(out, source || is_struct ? "{" : v->kind == TVAL_MAP ? "map[" : "[");

    size_t count = is_struct ? class->fields_count : v->v.ref.n;
    for (size_t i = 0; i < count && !out->overflow; i++) {
        struct tval key = tval_str(STR_EMPTY), member = { 0 };
        if (is_struct)
            class->fields[i].get(v->v.ref.p, &member);
        else
            class->at(v, i, &key.v.s, &member);

        if (i > 0)
            buf_c(out, source ? ", " : " ");
        if (v->kind == TVAL_MAP) {
            write_value(out, &key, s, depth + 1);
            buf_byte(out, ':');
        } else if (is_struct && (s->flags & (STYLE_SOURCE | STYLE_FIELD_NAMES))) {
            buf_printf(out, "%.*s:", STR_ARG(class->fields[i].name));
        }
        write_value(out, &member, s, depth + 1);
    }
    buf_byte(out, source || is_struct ? '}' : ']');
}

static void write_operand(struct buf *out, const struct tval *v, const struct style *s);

static void begin_diagnostic(struct buf *out, rune verb)
{
    buf_c(out, "%!");
    utf8_append(out, verb);
    buf_byte(out, '(');
}

/* Appends "type=value" for a diagnostic. The style's verb must be 'v'. */
static void write_type_and_value(struct buf *out, const struct tval *v, const struct style *s)
{
    if (tval_is_nil(v)) {
        buf_c(out, "<nil>");
        return;
    }
    buf_str(out, tval_type_name(v));
    buf_byte(out, '=');
    write_operand(out, v, s);
}

/* Appends the diagnostic for a verb that does not apply to the value, such as %!d(string=a). */
static void write_mismatch(struct buf *out, const struct tval *v, const struct style *s)
{
    struct style raw = *s;
    raw.verb = 'v';
    raw.flags |= STYLE_RAW;

    begin_diagnostic(out, s->verb);
    write_type_and_value(out, v, &raw);
    buf_byte(out, ')');
}

/* Appends a value that is nested in `depth` others. Only an outermost pointer is followed. */
static void write_value(struct buf *out, const struct tval *v, const struct style *s, int depth)
{
    if (write_method_text(out, v, s))
        return;

    bool applies = true;
    if (tval_is_nil(v)) {
        buf_c(out, s->flags & STYLE_SOURCE ? "interface {}(nil)" : "<nil>");
    } else if (v->kind <= TVAL_STR) {
        applies = write_scalar(out, v, s);
    } else if (v->kind == TVAL_TIME) {
        const struct tval fields = tval_ref(&time_fields_class, &v->v.time, 0);
        write_members(out, &fields, s, depth);
    } else if (v->class->pointer && (depth > 0 || !v->v.ref.p)) {
        applies = write_address(out, v, s);
    } else {
        if (v->class->pointer)
            buf_byte(out, '&');
        write_members(out, v, s, depth);
    }
    if (!applies)
        write_mismatch(out, v, s);
}

/* Appends an argument of printf. %T, %p and %w apply to it as a whole, not to its members. */
static void write_operand(struct buf *out, const struct tval *v, const struct style *s)
{
    bool nil = tval_is_nil(v);

    if (nil && verb_in(s, "vT")) {
        write_padded(out, STR("<nil>"), s);
    } else if (s->verb == 'T') {
        write_string(out, tval_type_name(v), s);
    } else if (!nil && s->verb != 'p' && s->verb != 'w') {
        write_value(out, v, s, 0);
    } else {
        bool has_address = v->kind == TVAL_LIST || v->kind == TVAL_MAP ||
                           (v->kind == TVAL_STRUCT && v->class->pointer);
        if (!has_address || !write_address(out, v, s))
            write_mismatch(out, v, s);
    }
}

/* ---- directives ---- */

/* An explicit argument index, "[n]". */
struct index {
    enum { INDEX_ABSENT, INDEX_MALFORMED, INDEX_NUMBER } form;
    uint64_t number; /* counted from 1; 0 if malformed */
};

/* A width or precision: an optional index, and then "*", digits or nothing. */
struct amount {
    struct index index;
    bool star;
    int literal; /* or UNSET */
};

struct directive {
    unsigned flags;
    struct amount width, precision;
    bool has_precision;
    struct index operand;
    bool has_verb; /* false if the format ends within the directive */
    rune verb;
};

static bool skip_byte(struct str *rest, char c)
{
    if (rest->n == 0 || rest->p[0] != c)
        return false;
    *rest = str_of(rest->p + 1, rest->n - 1);
    return true;
}

static struct index parse_index(struct str *rest)
{
    if (!skip_byte(rest, '['))
        return (struct index){ INDEX_ABSENT, 0 };

    /* An index is a few digits. The bound keeps a format of many "%[" from taking quadratic time. */
    size_t close = rest->n < 2 ? STR_NPOS : str_find_byte(str_sub(*rest, 0, 256), ']');
    if (close == STR_NPOS)
        return (struct index){ INDEX_MALFORMED, 0 };

    uint64_t number;
    bool valid = num_parse_u64(str_sub(*rest, 0, close), 10, &number);
    *rest = str_from(*rest, close + 1);
    return valid ? (struct index){ INDEX_NUMBER, number } : (struct index){ INDEX_MALFORMED, 0 };
}

/* A number above LITERAL_NUMBER_MAX discards the rest of the format. */
static struct amount parse_amount(struct str *rest)
{
    struct amount a = { .index = parse_index(rest), .literal = UNSET };
    a.star = skip_byte(rest, '*');

    while (!a.star && rest->n > 0 && ascii_is_digit(rest->p[0])) {
        a.literal = (a.literal == UNSET ? 0 : a.literal * 10) + (rest->p[0] - '0');
        *rest = str_from(*rest, a.literal > LITERAL_NUMBER_MAX ? rest->n : 1);
    }
    return a;
}

/* Returns whether the index in front of an amount selects the value to format. */
static bool selects_operand(const struct amount *a)
{
    return a->index.form == INDEX_NUMBER && !a->star;
}

/* Consumes the directive at the start of *rest, which is the text behind a percent sign. */
static struct directive parse_directive(struct str *rest)
{
    struct directive d = { .width.literal = UNSET, .precision.literal = UNSET };

    /* Most directives are a single letter. */
    if (rest->n > 0 && !ascii_is_alpha(rest->p[0])) {
        for (size_t flag; rest->n > 0; *rest = str_from(*rest, 1)) {
            if ((flag = str_find_byte(STR(FLAG_CHARACTERS), rest->p[0])) == STR_NPOS)
                break;
            d.flags |= 1u << flag;
        }
        d.width = parse_amount(rest);
        d.has_precision = rest->n > 1 && skip_byte(rest, '.');
        if (d.has_precision)
            d.precision = parse_amount(rest);
        if (!selects_operand(d.has_precision ? &d.precision : &d.width))
            d.operand = parse_index(rest);
    }

    d.has_verb = rest->n > 0;
    if (d.has_verb) {
        size_t size;
        d.verb = utf8_decode(*rest, &size);
        *rest = str_from(*rest, size);
    }
    return d;
}

struct arguments {
    const struct tval *v;
    size_t n, next;
    bool indexed; /* the format has an explicit index, so unused arguments are not reported */
};

/* Continues at the argument that an index names. Returns false if there is no such argument. */
static bool arguments_seek(struct arguments *args, struct index index)
{
    if (index.form == INDEX_ABSENT)
        return true;
    args->indexed = true;
    if (index.number == 0 || index.number > args->n)
        return false;
    args->next = (size_t)index.number - 1;
    return true;
}

/* Consumes the argument for a "*". Returns false unless it is an integer of at least `least`. */
static bool arguments_next_amount(struct arguments *args, int least, int *amount)
{
    if (args->next == args->n)
        return false;

    const struct tval *v = &args->v[args->next++];
    if ((v->kind != TVAL_INT && v->kind != TVAL_UINT) || v->v.i < least || v->v.i > STAR_NUMBER_MAX)
        return false;
    *amount = (int)v->v.i;
    return true;
}

/* Computes the style of a directive and moves args to the value to format. Diagnostics for an
 * invalid width or precision are appended to out. Returns false if an index is invalid. */
static bool bind_directive(struct buf *out, const struct directive *d, struct arguments *args,
                           struct style *s)
{
    *s = (struct style){ .verb = d->verb, .flags = d->flags, .precision = UNSET };
    if (verb_in(s, "vw")) {
        s->flags &= ~(unsigned)(STYLE_PLUS | STYLE_ALTERNATE);
        s->flags |= (d->flags & STYLE_PLUS ? STYLE_FIELD_NAMES : 0u) |
                    (d->flags & STYLE_ALTERNATE ? STYLE_SOURCE : 0u);
    }

    bool valid = arguments_seek(args, d->width.index);
    if (d->width.literal != UNSET)
        s->width = d->width.literal;
    else if (d->width.star && !arguments_next_amount(args, -STAR_NUMBER_MAX, &s->width))
        buf_c(out, "%!(BADWIDTH)");
    if (s->width < 0) {
        s->width = -s->width;
        s->flags |= STYLE_LEFT;
    }

    valid &= arguments_seek(args, d->precision.index);
    if (d->has_precision && !d->precision.star)
        s->precision = d->precision.literal == UNSET ? 0 : d->precision.literal;
    else if (d->precision.star && !arguments_next_amount(args, 0, &s->precision))
        buf_c(out, "%!(BADPREC)");

    valid &= arguments_seek(args, d->operand);
    return valid &&
           !(selects_operand(&d->width) && (d->width.literal != UNSET || d->has_precision));
}

static void run_directive(struct buf *out, const struct directive *d, struct arguments *args)
{
    struct style style;
    bool indexes_valid = bind_directive(out, d, args, &style);

    if (!d->has_verb) {
        buf_c(out, "%!(NOVERB)");
    } else if (d->verb == '%') {
        buf_byte(out, '%');
    } else if (indexes_valid && args->next < args->n) {
        write_operand(out, &args->v[args->next++], &style);
    } else {
        begin_diagnostic(out, d->verb);
        buf_c(out, indexes_valid ? "MISSING)" : "BADINDEX)");
    }
}

/* ---- entry points ---- */

void format_printf(struct buf *out, struct str format, const struct tval *args, size_t n)
{
    struct arguments arguments = { .v = args, .n = n };

    while (format.n > 0 && !out->overflow) {
        if (skip_byte(&format, '%')) {
            const struct directive d = parse_directive(&format);
            run_directive(out, &d, &arguments);
        } else {
            struct str text = str_sub(format, 0, str_find_byte(format, '%'));
            buf_str(out, text);
            format = str_from(format, text.n);
        }
    }

    if (arguments.indexed || arguments.next == n)
        return;
    for (size_t i = arguments.next; i < n; i++) {
        buf_c(out, i == arguments.next ? "%!(EXTRA " : ", ");
        write_type_and_value(out, &args[i], &default_style);
    }
    buf_byte(out, ')');
}

void tval_print(const struct tval *v, struct buf *out)
{
    if (v->kind == TVAL_STR && !v->class)
        buf_str(out, v->v.s);
    else if (v->kind == TVAL_INT && !v->class)
        buf_i64(out, v->v.i);
    else
        write_value(out, v, &default_style, 0);
}

void tval_print_plain(const struct tval *v, struct buf *out)
{
    if (v->kind == TVAL_STRUCT && v->v.ref.p && !v->class->string)
        write_members(out, v, &default_style, 0);
    else
        tval_print(v, out);
}

/* Appends values with a space between neighbours of which neither is a string. A nil value is
 * replaced by *missing, or is omitted if that is NULL. */
static void join_values(struct buf *out, const struct tval *args, size_t n,
                        const struct tval *missing,
                        void (*print)(const struct tval *, struct buf *))
{
    const struct tval *previous = NULL;

    for (size_t i = 0; i < n; i++) {
        const struct tval *v = tval_is_nil(&args[i]) ? missing : &args[i];
        if (!v)
            continue;
        if (previous && previous->kind != TVAL_STR && v->kind != TVAL_STR)
            buf_byte(out, ' ');
        print(v, out);
        previous = v;
    }
}

void format_print(struct buf *out, const struct tval *args, size_t n)
{
    static const struct tval nil = { .kind = TVAL_NIL };
    join_values(out, args, n, &nil, tval_print);
}

void format_plain(struct buf *out, const struct tval *args, size_t n, const struct tval *missing)
{
    join_values(out, args, n, missing, tval_print_plain);
}

void format_println(struct buf *out, const struct tval *args, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (i > 0)
            buf_byte(out, ' ');
        tval_print(&args[i], out);
    }
    buf_byte(out, '\n');
}
