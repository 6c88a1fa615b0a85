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
#include "base/minmax.h"
#include "base/num.h"
#include "base/utf8.h"
#include "template/func_int.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#define NESTING_MAX        63       /* of lists, maps and structs */
#define LITERAL_NUMBER_MAX 10000009 /* the largest width or precision that Go accepts as digits */
#define STAR_NUMBER_MAX    1000000  /* the largest that it accepts from an argument */
#define INDEX_BYTES_MAX    256
#define YEAR_1_TO_1970_S   UINT64_C(62135596800)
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
    STYLE_GO_SYNTAX = 1 << 6,   /* %#v */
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

static bool verb_in(const struct style *style, const char *verbs)
{
    while (*verbs && (rune)*verbs != style->verb)
        verbs++;
    return *verbs != '\0';
}

/* ---- fields ---- */

/* Widens the text from offset `start` to the end of out to the width of the style. Zeros are
 * inserted behind the first sign_bytes bytes of the text. */
static void pad_field(struct buf *out, size_t start, size_t sign_bytes, const struct style *style)
{
    if (style->width == 0 || out->overflow)
        return;
    size_t end = out->n, runes = utf8_count(str_from(buf_view(out), start));
    if (runes >= (size_t)style->width)
        return;

    size_t missing = (size_t)style->width - runes;
    buf_fill(out, ' ', missing);
    if ((style->flags & STYLE_LEFT) || out->overflow)
        return;

    bool zeros = style->flags & STYLE_ZERO;
    size_t gap = start + (zeros ? sign_bytes : 0);
    memmove(out->p + gap + missing, out->p + gap, end - gap);
    memset(out->p + gap, zeros ? '0' : ' ', missing);
}

static void pad_with_spaces(struct buf *out, size_t start, const struct style *style)
{
    const struct style spaces = { .flags = style->flags & STYLE_LEFT, .width = style->width };
    pad_field(out, start, /*sign_bytes=*/0, &spaces);
}

static void write_padded(struct buf *out, struct str text, const struct style *style)
{
    size_t start = out->n;
    buf_str(out, text);
    pad_field(out, start, /*sign_bytes=*/0, style);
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
                          const struct style *style)
{
    if (!(style->flags & STYLE_PLUS)) {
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

static void write_hex_bytes(struct buf *out, struct str bytes, const struct style *style)
{
    bool separate = style->flags & STYLE_SPACE;
    size_t start = out->n;

    for (size_t i = 0; i < bytes.n; i++) {
        if (separate && i > 0)
            buf_byte(out, ' ');
        if ((style->flags & STYLE_ALTERNATE) && (separate || i == 0))
            buf_c(out, "0x");
        buf_byte(out, "0123456789abcdef"[(unsigned char)bytes.p[i] >> 4]);
        buf_byte(out, "0123456789abcdef"[bytes.p[i] & 15]);
    }
    if (style->verb == 'X')
        uppercase_from(out, start);
}

/* Appends a string as it is, quoted or in hexadecimal. The precision truncates the input. */
static void write_string(struct buf *out, struct str text, const struct style *style)
{
    size_t start = out->n;
    bool hex = style->verb == 'x' || style->verb == 'X';
    if (style->precision != UNSET)
        text = hex ? str_sub(text, 0, (size_t)style->precision)
                   : utf8_prefix(text, (size_t)style->precision);

    if (hex) {
        write_hex_bytes(out, text, style);
    } else if (style->verb != 'q' && !(style->flags & STYLE_GO_SYNTAX)) {
        buf_str(out, text);
    } else if ((style->flags & STYLE_ALTERNATE) && fits_raw_literal(text)) {
        buf_byte(out, '`');
        buf_str(out, text);
        buf_byte(out, '`');
    } else {
        write_literal(out, go_quote, text, style);
    }
    pad_field(out, start, /*sign_bytes=*/0, style);
}

/* Formats an integer for %c, %q and %U. */
static void write_code_point(struct buf *out, uint64_t code, const struct style *style)
{
    size_t start = out->n;
    rune r = code <= UNICODE_MAX ? (rune)code : RUNE_ERROR;

    if (style->verb == 'U') {
        buf_printf(out, "U+%.*" PRIX64, max_int(style->precision, 4), code);
        if ((style->flags & STYLE_ALTERNATE) && r == code && rune_is_printable(r)) {
            buf_c(out, " '");
            utf8_append(out, r);
            buf_byte(out, '\'');
        }
        pad_with_spaces(out, start, style);
        return;
    }

    utf8_append(out, r);
    /* Take the encoded character back out of the buffer and write it in quotes. */
    if (style->verb == 'q' && !out->overflow) {
        char encoded[4];
        size_t size = out->n - start;
        memcpy(encoded, out->p + start, size);
        buf_truncate(out, start);
        write_literal(out, go_quote_rune, str_of(encoded, size), style);
    }
    pad_field(out, start, /*sign_bytes=*/0, style);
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
static void write_integer(struct buf *out, bool negative, uint64_t magnitude,
                          const struct style *style)
{
    const struct radix *radix = radix_of(style->verb);
    bool alternate = style->flags & STYLE_ALTERNATE;
    char space[64];
    struct str digits = integer_digits(space, magnitude, radix->digit_bits);
    struct str sign = sign_text(negative, style->flags);

    int places = style->precision;
    if (places == UNSET && (style->flags & (STYLE_ZERO | STYLE_LEFT)) == STYLE_ZERO)
        places = style->width - (int)sign.n;
    size_t zeros = places > (int)digits.n ? (size_t)places - digits.n : 0;
    if (alternate && radix->digit_bits == 3 && zeros == 0 && magnitude != 0)
        zeros = 1; /* The alternate octal form starts with 0. */

    size_t start = out->n;
    /* Zero with a precision of 0 prints only the padding. */
    if (magnitude != 0 || style->precision != 0) {
        const char *prefix = alternate ? radix->alternate_prefix : radix->prefix;
        if (sign.n)
            buf_str(out, sign);
        if (*prefix)
            buf_c(out, prefix);
        if (zeros)
            buf_fill(out, '0', zeros);
        buf_str(out, digits);
    }
    if (style->verb == 'X')
        uppercase_from(out, start);
    pad_with_spaces(out, start, style);
}

/* Appends x >= 0 as its integer significand and binary exponent (%b). */
static void write_binary_float(struct buf *out, double x)
{
    int exponent = (x < DBL_MIN ? DBL_MIN_EXP - 1 : ilogb(x)) - (DBL_MANT_DIG - 1);
    buf_printf(out, "%.0fp%+d", ldexp(x, -exponent), exponent);
}

/* Appends x >= 0 for %x and %X. This is C's %a, except that the leading digit of a nonzero number
 * is always 1, even after rounding, and that the exponent has at least two digits. */
static void write_hex_float(struct buf *out, double x, const struct style *style)
{
    int exponent = x == 0 ? 0 : ilogb(x), places = style->precision;
    double significand = ldexp(x, -exponent);
    bool alternate = style->flags & STYLE_ALTERNATE;

    if (places != UNSET && 4 * places < DBL_MANT_DIG)
        significand = ldexp(nearbyint(ldexp(significand, 4 * places)), -4 * places);
    if (significand == 2) {
        significand = 1;
        exponent++;
    }
    if (alternate && style->verb == 'x' && places == UNSET && fmod(significand, 0x1p-16) == 0)
        places = 4; /* Go shows at least four places for %#x, but not for %#X */

    /* The significand is printed with the exponent "+0", which is then replaced by the real one. */
    buf_printf(out, alternate ? "%#.*a" : "%.*a", places, significand);
    if (!out->overflow)
        buf_truncate(out, out->n - strlen("+0"));
    buf_printf(out, "%+03d", exponent);
}

/* Appends x >= 0 in the notation 'e', 'f' or 'g'. The alternate form is the same as C's, except
 * that %#g without a precision uses more than six digits if the value needs them. */
static void write_decimal_float(struct buf *out, double x, char notation, const struct style *style)
{
    int precision = style->precision == UNSET && notation != 'g' ? 6 : style->precision;
    bool alternate = style->flags & STYLE_ALTERNATE;

    if (alternate && precision == UNSET) {
        char six_digits[NUM_F64_MAX];
        double rounded;
        (void)snprintf(six_digits, sizeof six_digits, "%g", x);
        alternate = num_parse_f64(str_c(six_digits), &rounded, NULL) && rounded == x;
    }
    if (!alternate)
        num_write_f64(out, x, notation, precision);
    else if (notation == 'e')
        buf_printf(out, "%#.*e", precision, x);
    else if (notation == 'f')
        buf_printf(out, "%#.*f", precision, x);
    else
        buf_printf(out, "%#.*g", precision, x);
}

static void write_float(struct buf *out, double x, const struct style *style)
{
    size_t start = out->n;
    struct str sign = sign_text(signbit(x) && !isnan(x), style->flags);

    if (!isfinite(x)) {
        buf_str(out, isinf(x) && sign.n == 0 ? STR("+") : sign);
        buf_c(out, isinf(x) ? "Inf" : "NaN");
        pad_with_spaces(out, start, style);
        return;
    }

    char notation = style->verb == 'v' ? 'g' : ascii_lower((char)style->verb);
    buf_str(out, sign);
    if (notation == 'b')
        write_binary_float(out, fabs(x));
    else if (notation == 'x')
        write_hex_float(out, fabs(x), style);
    else
        write_decimal_float(out, fabs(x), notation, style);
    if (verb_in(style, "EGX"))
        uppercase_from(out, start);
    pad_field(out, start, sign.n, style);
}

/* ---- values ---- */

/* Appends a scalar. Returns false, and appends nothing, if the verb does not apply to its kind. */
static bool write_scalar(struct buf *out, const struct tval *value, const struct style *style)
{
    static const char *const verbs[] = {
        [TVAL_BOOL] = "vt",          [TVAL_INT] = "vdbcoOqxXU",     [TVAL_UINT] = "vdbcoOqxXU",
        [TVAL_FLOAT] = "vfgebFGExX", [TVAL_COMPLEX] = "vfgebFGExX", [TVAL_STR] = "vsqxX",
    };
    if (!verb_in(style, verbs[value->kind]))
        return false;

    struct style adjusted_style = *style;
    if (value->kind == TVAL_STR) {
        write_string(out, value->v.s, style);
    } else if (value->kind == TVAL_BOOL) {
        write_padded(out, value->v.b ? STR("true") : STR("false"), style);
    } else if (value->kind == TVAL_FLOAT) {
        write_float(out, value->v.f, style);
    } else if (value->kind == TVAL_COMPLEX) {
        adjusted_style.flags |= STYLE_PLUS;
        buf_byte(out, '(');
        write_float(out, value->v.c.re, style);
        write_float(out, value->v.c.im, &adjusted_style);
        buf_c(out, "i)");
    } else if (verb_in(style, "cqU")) {
        write_code_point(out, value->v.u, style);
    } else {
        bool negative = value->kind == TVAL_INT && value->v.i < 0;
        if (value->kind == TVAL_UINT && (style->flags & STYLE_GO_SYNTAX)) {
            adjusted_style.verb = 'x';
            adjusted_style.flags |= STYLE_ALTERNATE;
        }
        write_integer(out, negative, negative ? 0 - value->v.u : value->v.u, &adjusted_style);
    }
    return true;
}

/* Appends the address in a pointer, list or map. Returns false if the verb does not apply. */
static bool write_address(struct buf *out, const struct tval *value, const struct style *style)
{
    if (!verb_in(style, "pvbodxX"))
        return false;

    struct style number = *style;
    if (verb_in(style, "pv")) {
        number.verb = 'x';
        /* An address has the prefix 0x by default, and the # flag removes it. */
        number.flags ^= STYLE_ALTERNATE;
    }
    if (style->flags & STYLE_GO_SYNTAX)
        buf_printf(out, "(%.*s)(", STR_ARG(value->class->name));
    if (style->verb == 'v' && !value->v.ref.p)
        write_padded(out, style->flags & STYLE_GO_SYNTAX ? STR("nil") : STR("<nil>"), style);
    else
        write_integer(out, /*negative=*/false, (uintptr_t)value->v.ref.p, &number);
    if (style->flags & STYLE_GO_SYNTAX)
        buf_byte(out, ')');
    return true;
}

/* Appends the text of the value's String or GoString method. Returns false if the value has no
 * such method or the style does not use it. */
static bool write_method_text(struct buf *out, const struct tval *value, const struct style *style)
{
    void (*method)(const struct tval *, struct buf *) = value->class ? value->class->string : NULL;
    if (style->flags & STYLE_GO_SYNTAX)
        method = value->kind == TVAL_TIME ? tval_time_go_syntax : NULL;
    if (!method || (style->flags & STYLE_RAW) || !verb_in(style, "vsqxX"))
        return false;

    if (verb_in(style, "vs") && style->precision == UNSET) {
        size_t start = out->n;
        method(value, out);
        pad_field(out, start, /*sign_bytes=*/0, style);
        return true;
    }

    struct buf text = { .limit_bytes = out->limit_bytes };
    struct style unquoted = *style;
    unquoted.flags &= ~(unsigned)STYLE_GO_SYNTAX;
    method(value, &text);
    write_string(out, buf_view(&text), &unquoted);
    if (text.overflow)
        out->overflow = true;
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
    *out = tval_int64((int64_t)((uint64_t)time->t.s + YEAR_1_TO_1970_S));
}

static void time_location(const void *self, struct tval *out)
{
    const struct tval_time *time = self;
    *out = tval_ref(&tval_zone_class, time->zone, 0);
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

static void write_value(struct buf *out, const struct tval *value, const struct style *style,
                        int depth);

/* Appends the members of a list, map or struct between their brackets. */
static void write_members(struct buf *out, const struct tval *value, const struct style *style,
                          int depth)
{
    bool go_syntax = style->flags & STYLE_GO_SYNTAX, is_struct = value->kind == TVAL_STRUCT;
    const struct tval_class *class = value->class;
    if (depth >= NESTING_MAX) {
        out->overflow = true;
        return;
    }

    /* Skip the * in the name of a pointer type. The caller has written & in its place. */
    if (go_syntax)
        buf_str(out, str_from(class->name, class->pointer ? 1 : 0));
    if (go_syntax && !is_struct && !value->v.ref.p) {
        buf_c(out, "(nil)");
        return;
    }
    if (go_syntax || is_struct)
        buf_c(out, "{");
    else
        buf_c(out, value->kind == TVAL_MAP ? "map[" : "[");

    size_t count = is_struct ? class->fields_count : value->v.ref.n;
    for (size_t i = 0; i < count && !out->overflow; i++) {
        struct tval key = tval_str(STR_EMPTY), member = { 0 };
        if (is_struct)
            class->fields[i].get(value->v.ref.p, &member);
        else
            class->at(value, i, &key.v.s, &member);

        if (i > 0)
            buf_c(out, go_syntax ? ", " : " ");
        if (value->kind == TVAL_MAP) {
            write_value(out, &key, style, depth + 1);
            buf_byte(out, ':');
        } else if (is_struct && (style->flags & (STYLE_GO_SYNTAX | STYLE_FIELD_NAMES))) {
            buf_printf(out, "%.*s:", STR_ARG(class->fields[i].name));
        }
        write_value(out, &member, style, depth + 1);
    }
    buf_byte(out, go_syntax || is_struct ? '}' : ']');
}

static void write_operand(struct buf *out, const struct tval *value, const struct style *style);

static void begin_diagnostic(struct buf *out, rune verb)
{
    buf_c(out, "%!");
    utf8_append(out, verb);
    buf_byte(out, '(');
}

/* Appends "type=value" for a diagnostic. The style's verb must be 'v'. */
static void write_type_and_value(struct buf *out, const struct tval *value,
                                 const struct style *style)
{
    if (tval_is_nil(value)) {
        buf_c(out, "<nil>");
        return;
    }
    buf_str(out, tval_type_name(value));
    buf_byte(out, '=');
    write_operand(out, value, style);
}

/* Appends the diagnostic for a verb that does not apply to the value, such as %!d(string=a). */
static void write_mismatch(struct buf *out, const struct tval *value, const struct style *style)
{
    struct style raw = *style;
    raw.verb = 'v';
    raw.flags |= STYLE_RAW;

    begin_diagnostic(out, style->verb);
    write_type_and_value(out, value, &raw);
    buf_byte(out, ')');
}

/* Appends a value that is nested in `depth` others. Only an outermost pointer is followed. */
static void write_value(struct buf *out, const struct tval *value, const struct style *style,
                        int depth)
{
    if (write_method_text(out, value, style))
        return;

    bool applies = true;
    if (tval_is_nil(value)) {
        buf_c(out, style->flags & STYLE_GO_SYNTAX ? "interface {}(nil)" : "<nil>");
    } else if (value->kind <= TVAL_STR) {
        applies = write_scalar(out, value, style);
    } else if (value->kind == TVAL_TIME) {
        const struct tval fields = tval_ref(&time_fields_class, &value->v.time, 0);
        write_members(out, &fields, style, depth);
    } else if (value->class->pointer && (depth > 0 || !value->v.ref.p)) {
        applies = write_address(out, value, style);
    } else {
        if (value->class->pointer)
            buf_byte(out, '&');
        write_members(out, value, style, depth);
    }
    if (!applies)
        write_mismatch(out, value, style);
}

/* Appends an argument of printf. %T, %p and %w apply to it as a whole, not to its members. */
static void write_operand(struct buf *out, const struct tval *value, const struct style *style)
{
    bool nil = tval_is_nil(value);

    if (nil && verb_in(style, "vT")) {
        write_padded(out, STR("<nil>"), style);
    } else if (style->verb == 'T') {
        write_string(out, tval_type_name(value), style);
    } else if (!nil && style->verb != 'p' && style->verb != 'w') {
        write_value(out, value, style, /*depth=*/0);
    } else {
        bool has_address = value->kind == TVAL_LIST || value->kind == TVAL_MAP ||
                           (value->kind == TVAL_STRUCT && value->class->pointer);
        if (!has_address || !write_address(out, value, style))
            write_mismatch(out, value, style);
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

    /* An index is a few digits. The bound keeps a format of many "%[" from taking quadratic
     * time. */
    size_t close = rest->n < 2 ? STR_NPOS : str_find_byte(str_sub(*rest, 0, INDEX_BYTES_MAX), ']');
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
    struct amount amount = { .index = parse_index(rest), .literal = UNSET };
    amount.star = skip_byte(rest, '*');

    while (!amount.star && rest->n > 0 && ascii_is_digit(rest->p[0])) {
        amount.literal = (amount.literal == UNSET ? 0 : amount.literal * 10) + (rest->p[0] - '0');
        *rest = str_from(*rest, amount.literal > LITERAL_NUMBER_MAX ? rest->n : 1);
    }
    return amount;
}

/* Returns whether the index in front of an amount selects the value to format. */
static bool selects_operand(const struct amount *amount)
{
    return amount->index.form == INDEX_NUMBER && !amount->star;
}

/* Consumes the directive at the start of *rest, which is the text behind a percent sign. */
static struct directive parse_directive(struct str *rest)
{
    struct directive directive = { .width.literal = UNSET, .precision.literal = UNSET };

    /* Most directives are a single letter. */
    if (rest->n > 0 && !ascii_is_alpha(rest->p[0])) {
        while (rest->n > 0) {
            const size_t flag = str_find_byte(STR(FLAG_CHARACTERS), rest->p[0]);
            if (flag == STR_NPOS)
                break;
            directive.flags |= 1u << flag;
            *rest = str_from(*rest, 1);
        }
        directive.width = parse_amount(rest);
        directive.has_precision = rest->n > 1 && skip_byte(rest, '.');
        if (directive.has_precision)
            directive.precision = parse_amount(rest);
        if (!selects_operand(directive.has_precision ? &directive.precision : &directive.width))
            directive.operand = parse_index(rest);
    }

    directive.has_verb = rest->n > 0;
    if (directive.has_verb) {
        size_t size;
        directive.verb = utf8_decode(*rest, &size);
        *rest = str_from(*rest, size);
    }
    return directive;
}

struct arguments {
    const struct tval *values;
    size_t count, next;
    bool indexed; /* the format has an explicit index, so unused arguments are not reported */
};

/* Continues at the argument that an index names. Returns false if there is no such argument. */
static bool arguments_seek(struct arguments *args, struct index index)
{
    if (index.form == INDEX_ABSENT)
        return true;
    args->indexed = true;
    if (index.number == 0 || index.number > args->count)
        return false;
    args->next = (size_t)index.number - 1;
    return true;
}

/* Consumes the argument for a "*". Returns false unless it is an integer of at least `least`. */
static bool arguments_next_amount(struct arguments *args, int least, int *amount)
{
    if (args->next == args->count)
        return false;

    const struct tval *value = &args->values[args->next++];
    if ((value->kind != TVAL_INT && value->kind != TVAL_UINT) || value->v.i < least ||
        value->v.i > STAR_NUMBER_MAX)
        return false;
    *amount = (int)value->v.i;
    return true;
}

/* Computes the style of a directive and moves args to the value to format. Diagnostics for an
 * invalid width or precision are appended to out. Returns false if an index is invalid. */
static bool bind_directive(struct buf *out, const struct directive *directive,
                           struct arguments *args, struct style *style)
{
    *style =
        (struct style){ .verb = directive->verb, .flags = directive->flags, .precision = UNSET };
    /* With these verbs, + and # select another notation instead of changing how numbers look. */
    if (verb_in(style, "vw")) {
        style->flags &= ~(unsigned)(STYLE_PLUS | STYLE_ALTERNATE);
        if (directive->flags & STYLE_PLUS)
            style->flags |= STYLE_FIELD_NAMES;
        if (directive->flags & STYLE_ALTERNATE)
            style->flags |= STYLE_GO_SYNTAX;
    }

    bool valid = arguments_seek(args, directive->width.index);
    if (directive->width.literal != UNSET)
        style->width = directive->width.literal;
    else if (directive->width.star && !arguments_next_amount(args, -STAR_NUMBER_MAX, &style->width))
        buf_c(out, "%!(BADWIDTH)");
    if (style->width < 0) {
        style->width = -style->width;
        style->flags |= STYLE_LEFT;
    }

    if (!arguments_seek(args, directive->precision.index))
        valid = false;
    if (directive->has_precision && !directive->precision.star)
        style->precision = directive->precision.literal == UNSET ? 0 : directive->precision.literal;
    else if (directive->precision.star && !arguments_next_amount(args, 0, &style->precision))
        buf_c(out, "%!(BADPREC)");

    if (!arguments_seek(args, directive->operand))
        valid = false;

    /* The index of the operand may not precede a width or precision, as in %[1]5d. */
    const bool index_misplaced = selects_operand(&directive->width) &&
                                 (directive->width.literal != UNSET || directive->has_precision);
    return valid && !index_misplaced;
}

static void run_directive(struct buf *out, const struct directive *directive,
                          struct arguments *args)
{
    struct style style;
    bool indexes_valid = bind_directive(out, directive, args, &style);

    if (!directive->has_verb) {
        buf_c(out, "%!(NOVERB)");
    } else if (directive->verb == '%') {
        buf_byte(out, '%');
    } else if (indexes_valid && args->next < args->count) {
        write_operand(out, &args->values[args->next++], &style);
    } else {
        begin_diagnostic(out, directive->verb);
        buf_c(out, indexes_valid ? "MISSING)" : "BADINDEX)");
    }
}

/* ---- entry points ---- */

void tval_format_printf(struct buf *out, struct str format, const struct tval *args, size_t count)
{
    struct arguments arguments = { .values = args, .count = count };

    while (format.n > 0 && !out->overflow) {
        if (skip_byte(&format, '%')) {
            const struct directive directive = parse_directive(&format);
            run_directive(out, &directive, &arguments);
        } else {
            struct str text = str_sub(format, 0, str_find_byte(format, '%'));
            buf_str(out, text);
            format = str_from(format, text.n);
        }
    }

    if (arguments.indexed || arguments.next == count)
        return;
    for (size_t i = arguments.next; i < count; i++) {
        buf_c(out, i == arguments.next ? "%!(EXTRA " : ", ");
        write_type_and_value(out, &args[i], &default_style);
    }
    buf_byte(out, ')');
}

void tval_print(const struct tval *value, struct buf *out)
{
    if (value->kind == TVAL_STR && !value->class)
        buf_str(out, value->v.s);
    else if (value->kind == TVAL_INT && !value->class)
        buf_i64(out, value->v.i);
    else
        write_value(out, value, &default_style, /*depth=*/0);
}

void tval_print_plain(const struct tval *value, struct buf *out)
{
    if (value->kind == TVAL_STRUCT && value->v.ref.p && !value->class->string)
        write_members(out, value, &default_style, /*depth=*/0);
    else
        tval_print(value, out);
}

/* Appends values with a space between neighbours of which neither is a string. A nil value is
 * replaced by *missing, or is omitted if that is NULL. */
static void join_values(struct buf *out, const struct tval *args, size_t count,
                        const struct tval *missing,
                        void (*print)(const struct tval *, struct buf *))
{
    const struct tval *previous = NULL;

    for (size_t i = 0; i < count; i++) {
        const struct tval *value = tval_is_nil(&args[i]) ? missing : &args[i];
        if (!value)
            continue;
        if (previous && previous->kind != TVAL_STR && value->kind != TVAL_STR)
            buf_byte(out, ' ');
        print(value, out);
        previous = value;
    }
}

void tval_format_print(struct buf *out, const struct tval *args, size_t count)
{
    static const struct tval nil = { .kind = TVAL_NIL };
    join_values(out, args, count, &nil, tval_print);
}

void tval_format_plain(struct buf *out, const struct tval *args, size_t count,
                       const struct tval *missing)
{
    join_values(out, args, count, missing, tval_print_plain);
}

void tval_format_println(struct buf *out, const struct tval *args, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            buf_byte(out, ' ');
        tval_print(&args[i], out);
    }
    buf_byte(out, '\n');
}
