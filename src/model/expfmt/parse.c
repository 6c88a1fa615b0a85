/* The entry points of the exposition parsers, and the lexing, label decoding and fast paths that
 * they share.
 *
 * - A span is relative to the first byte of its series, so it does not depend on the line's
 *   position.
 * - Series bytes that were valid in an earlier scrape are not validated again.
 * - The text parsers allocate only to grow `spans` and `scratch`, which are reused. */
#include "model/expfmt/parse.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "model/expfmt/parse_int.h"

#include <math.h>
#include <stdlib.h>

#define LETTER (CLASS_NAME_START | CLASS_NAME | CLASS_LABEL_START | CLASS_LABEL)
#define DIGIT  (CLASS_NAME | CLASS_LABEL)
#define COLON  (CLASS_NAME_START | CLASS_NAME)

const uint8_t expfmt_class[256] = {
    ['a' ... 'z'] = LETTER, ['A' ... 'Z'] = LETTER, ['_'] = LETTER,
    ['0' ... '9'] = DIGIT,  [':'] = COLON,
};

struct str expfmt_type_text(enum expfmt_type t)
{
    static const struct str texts[] = {
        [EXPFMT_UNKNOWN] = STR_INIT("unknown"),
        [EXPFMT_COUNTER] = STR_INIT("counter"),
        [EXPFMT_GAUGE] = STR_INIT("gauge"),
        [EXPFMT_TYPE_HISTOGRAM] = STR_INIT("histogram"),
        [EXPFMT_GAUGE_HISTOGRAM] = STR_INIT("gaugehistogram"),
        [EXPFMT_SUMMARY] = STR_INIT("summary"),
        [EXPFMT_INFO] = STR_INIT("info"),
        [EXPFMT_STATESET] = STR_INIT("stateset"),
    };
    ASSERT((size_t)t < ARRAY_LEN(texts));
    return texts[t];
}

/* ---- initialization ---- */

void expfmt_parser_init(struct expfmt_parser *p, enum expfmt_syntax syntax, struct str text)
{
    struct expfmt_parser keep = *p;
    proto_free(keep.proto);
    nhcb_free(keep.nhcb);
    buf_reset(&keep.scratch);
    *p = (struct expfmt_parser){
        .syntax = syntax,
        .text = text,
        .spans = keep.spans,
        .spans_capacity = keep.spans_capacity,
        .scratch = keep.scratch,
    };
}

void expfmt_parser_deinit(struct expfmt_parser *p)
{
    proto_free(p->proto);
    nhcb_free(p->nhcb);
    mem_free(p->spans);
    buf_deinit(&p->scratch);
    *p = (struct expfmt_parser){ 0 };
}

void expfmt_parser_native(struct expfmt_parser *p, bool native, bool keep_classic)
{
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF)
        proto_native(p, native, keep_classic);
}

/* ---- errors and tokens ---- */

static struct go_quoted quote_line(const struct expfmt_parser *p, size_t from, size_t to)
{
    return go_quoted(str_sub(str_sub(p->text, 0, to), from, 128));
}

bool expfmt_fail_in(const struct expfmt_parser *p, struct err *err, size_t line_start)
{
    return err_set(err, ERR_INVALID, "%s while parsing: %s", err->text,
                   quote_line(p, line_start, p->at).text);
}

bool expfmt_fail(const struct expfmt_parser *p, struct err *err, size_t line_start,
                 const char *what)
{
    bool ended = p->at >= p->text.n; /* The end of the text is reported as a newline. */
    size_t end = ended ? p->text.n : p->at + 1;
    char c = ended ? '\n' : p->text.p[p->at];
    return err_set(err, ERR_INVALID, "%s, got %s (\"INVALID\") while parsing: %s", what,
                   go_quoted(str_of(&c, 1)).text, quote_line(p, line_start, end).text);
}

static void push_span(struct expfmt_parser *p, size_t from, size_t n, bool escaped, size_t base)
{
    MEM_RESERVE(p->spans, p->spans_capacity, p->spans_count + 1);
    p->spans[p->spans_count++] = (struct expfmt_span){ .at = u32_from_size(from - base),
                                                       .n = u32_from_size(n),
                                                       .escaped = escaped };
}

/* Appends s with \\ and \n decoded, and also \" if `quote` is set. Other backslashes are kept. */
static void unescape(struct buf *out, struct str s, bool quote)
{
    for (size_t i = 0; i < s.n; i++) {
        char c = s.p[i];
        if (c == '\\' && i + 1 < s.n) {
            char next = s.p[i + 1];
            if (next == 'n' || next == '\\' || (next == '"' && quote)) {
                buf_byte(out, next == 'n' ? '\n' : next);
                i++;
                continue;
            }
        }
        buf_byte(out, c);
    }
}

/* Advances *at past the quoted string at text[*at]. `newline` allows raw newlines in it. Returns
 * false if the string is unterminated, or if it is not valid UTF-8; in the second case *at is still
 * advanced. */
static bool skip_quoted(struct str text, size_t *at, bool newline, bool *escaped)
{
    size_t i = *at + 1, from = i;
    uint8_t high = 0;
    *escaped = false;

    for (; i < text.n; i++) {
        char c = text.p[i];
        if (c == '"')
            break;
        if (c == '\\') {
            *escaped = true;
            i++;
            if (i < text.n && text.p[i] == '\n' && !newline)
                return false;
        } else if (c == '\n' && !newline) {
            return false;
        }
        high |= (uint8_t)c;
    }

    if (i >= text.n)
        return false;
    *at = i + 1;
    return high < 0x80 || utf8_valid(str_of(text.p + from, i - from));
}

bool expfmt_family(struct expfmt_parser *p, size_t line_start, bool newline, struct err *err)
{
    size_t from = p->at, n = p->text.n;
    bool escaped;
    buf_reset(&p->scratch);

    if (from < n && p->text.p[from] == '"') {
        if (!skip_quoted(p->text, &p->at, newline, &escaped))
            return expfmt_fail(p, err, line_start, "expected metric name after comment");
        p->family = str_of(p->text.p + from + 1, p->at - from - 2);
        if (escaped) {
            unescape(&p->scratch, p->family, true);
            p->family = buf_view(&p->scratch);
        }
        return true;
    }

    if (from >= n || !(expfmt_class[(uint8_t)p->text.p[from]] & CLASS_NAME_START))
        return expfmt_fail(p, err, line_start, "expected metric name after comment");
    while (p->at < n && expfmt_class[(uint8_t)p->text.p[p->at]] & CLASS_NAME)
        p->at++;
    p->family = str_of(p->text.p + from, p->at - from);
    return true;
}

bool expfmt_meta(struct expfmt_parser *p, struct str text, bool quote, struct err *err)
{
    if (!utf8_valid(text))
        return expfmt_fail_quoted(err, "help text", text, " is not a valid utf8 string");
    size_t from = p->scratch.n;
    unescape(&p->scratch, text, quote);
    p->meta = str_from(buf_view(&p->scratch), from);
    if (from) /* The unescaped family name is also in scratch, which may have been reallocated. */
        p->family = str_of(p->scratch.p, from);
    return true;
}

bool expfmt_fail_quoted(struct err *err, const char *before, struct str s, const char *behind)
{
    return err_set(err, ERR_INVALID, "%s %s%s", before, go_quoted(str_sub(s, 0, 128)).text, behind);
}

static bool float_error(struct err *err, struct str s, bool range)
{
    return expfmt_fail_quoted(err, "strconv.ParseFloat: parsing", s,
                              range ? ": value out of range" : ": invalid syntax");
}

bool expfmt_float(struct str s, double *v, struct err *err)
{
    bool range = false;
    for (size_t i = 0; i < s.n; i++) {
        if (s.p[i] == 'p' || s.p[i] == 'P' || s.p[i] == '_')
            return err_set(err, ERR_INVALID, "unsupported character in float");
        if (s.p[i] == 'x' || s.p[i] == 'X')
            return float_error(err, s, false);
    }

    if (!num_parse_f64(s, v, &range))
        return float_error(err, s, range);
    return true;
}

void expfmt_write_bound(struct buf *out, double v)
{
    size_t from = out->n;
    num_write_f64(out, v == 0 ? 0 : v, 'g', -1); /* -0 is written as 0. */
    if (isnan(v) || isinf(v))
        return;
    for (size_t i = from; i < out->n; i++) {
        if (out->p[i] == '.' || out->p[i] == 'e')
            return;
    }
    buf_c(out, ".0");
}

/* ---- labels in braces ---- */

static void skip_blanks(const struct expfmt_parser *p, size_t *at, bool strict)
{
    while (!strict && *at < p->text.n && (p->text.p[*at] == ' ' || p->text.p[*at] == '\t'))
        ++*at;
}

/* Parses one item in braces: name="value", "name"="value", or a quoted metric name. */
static bool parse_item(struct expfmt_parser *p, size_t *at, size_t base, bool strict, bool exemplar,
                       struct err *err)
{
    struct str text = p->text;
    size_t from = *at;
    bool escaped = false, quoted = text.p[*at] == '"';

    if (quoted ? !skip_quoted(text, at, !strict, &escaped)
               : !(expfmt_class[(uint8_t)text.p[*at]] & CLASS_LABEL_START)) {
        p->at = *at;
        return expfmt_fail(p, err, base, "expected label name");
    }
    while (!quoted && *at < text.n && expfmt_class[(uint8_t)text.p[*at]] & CLASS_LABEL)
        ++*at;

    size_t name_n = *at - from;
    skip_blanks(p, at, strict);
    bool equal = *at < text.n && text.p[*at] == '=';

    if (!equal && quoted && !exemplar) {
        if (p->has_name)
            return expfmt_fail_quoted(err, "metric name already set while parsing:",
                                      str_of(text.p + base, *at - base), "");
        p->has_name = true;
        p->name = (struct expfmt_span){ u32_from_size(from + 1 - base), u32_from_size(name_n - 2),
                                        escaped };
        return true;
    }

    p->at = *at;
    if (!equal)
        return expfmt_fail(p, err, base, "expected equal");
    push_span(p, quoted ? from + 1 : from, quoted ? name_n - 2 : name_n, escaped, base);

    ++*at;
    skip_blanks(p, at, strict);
    from = *at;
    p->at = *at;
    if (*at >= text.n || text.p[*at] != '"')
        return expfmt_fail(p, err, base, "expected label value");

    if (!skip_quoted(text, at, !strict, &escaped)) {
        if (*at == from)
            return expfmt_fail(p, err, base, "expected label value");
        return err_set(err, ERR_INVALID, "invalid UTF-8 label value: %s",
                       go_quoted(str_sub(text, from, *at - from)).text);
    }
    push_span(p, from + 1, *at - from - 2, escaped, base);
    return true;
}

/* Returns the offset of the first quote, backslash, newline or non-ASCII byte at or after `at`. It
 * tests eight bytes at a time and returns text.n if fewer than eight remain. */
static size_t find_special_byte(struct str text, size_t at)
{
    const uint64_t each = 0x0101010101010101u;
    for (; text.n - at >= 8; at += 8) {
        uint64_t x = get_le64(text.p + at);
        uint64_t found = (((x ^ each * '"') - each) | ((x ^ each * '\\') - each) |
                          ((x ^ each * '\n') - each) | x) &
                         each * 0x80;
        if (found)
            return at + (size_t)__builtin_ctzll(found) / 8;
    }
    return text.n;
}

/* The fast path for name="value" in ASCII without escapes. Otherwise it returns false and changes
 * nothing, and parse_item() must be used. */
static bool parse_plain_item(struct expfmt_parser *p, size_t *at, size_t base)
{
    const struct str text = p->text;
    size_t name = *at, equals = name;
    while (equals < text.n && expfmt_class[(uint8_t)text.p[equals]] & CLASS_LABEL)
        equals++;

    if (!(expfmt_class[(uint8_t)text.p[name]] & CLASS_LABEL_START) || text.n - equals < 2 ||
        memcmp(text.p + equals, "=\"", 2) != 0)
        return false;

    size_t value = equals + 2, end = find_special_byte(text, value);
    if (end == text.n || text.p[end] != '"' || end - base > UINT32_MAX ||
        p->spans_capacity - p->spans_count < 2)
        return false;

    p->spans[p->spans_count] =
        (struct expfmt_span){ (uint32_t)(name - base), (uint32_t)(equals - name), false };
    p->spans[p->spans_count + 1] =
        (struct expfmt_span){ (uint32_t)(value - base), (uint32_t)(end - value), false };
    p->spans_count += 2;
    *at = end + 1;
    return true;
}

bool expfmt_braces(struct expfmt_parser *p, size_t *at, size_t base, bool strict, bool exemplar,
                   struct err *err)
{
    struct str text = p->text;
    bool first = true;
    ASSERT(text.p[*at] == '{');
    ++*at;

    for (;;) {
        skip_blanks(p, at, strict);
        if (*at >= text.n)
            break;
        if (text.p[*at] == '}') {
            ++*at;
            return true;
        }

        if (!first && text.p[*at] == ',') {
            ++*at;
            skip_blanks(p, at, strict);
            if (*at < text.n && text.p[*at] == '}') {
                ++*at;
                return true;
            }
        } else if (!first && strict) {
            p->at = *at;
            return expfmt_fail(p, err, base, "expected comma or brace close");
        }

        if (*at >= text.n)
            break;
        if (p->spans_count >= 2 * EXPFMT_LABELS_MAX)
            return err_set(err, ERR_LIMIT, "more than %d labels", EXPFMT_LABELS_MAX);
        if (!parse_plain_item(p, at, base) && !parse_item(p, at, base, strict, exemplar, err))
            return false;
        first = false;
    }

    p->at = *at;
    return expfmt_fail(p, err, base, "expected label name or brace close");
}

/* ---- decoding labels ---- */

static struct str span_text(struct arena *a, struct str base, struct expfmt_span s)
{
    struct str raw = str_sub(base, s.at, s.n);
    struct buf plain = { 0 };
    if (!s.escaped)
        return raw;
    unescape(&plain, raw, true);
    return arena_str_take(a, &plain);
}

/* Normalizes the value of le in a histogram or of quantile in a summary. Other values are returned
 * unchanged. */
static struct str normalize_bound(const struct expfmt_parser *p, struct arena *a, struct str name,
                                  struct str value)
{
    double v;
    struct buf text = { 0 };
    bool is_bound = (p->type == EXPFMT_TYPE_HISTOGRAM && str_eq(name, STR("le"))) ||
                    (p->type == EXPFMT_SUMMARY && str_eq(name, STR("quantile")));

    if (!is_bound || !num_parse_f64(value, &v, NULL))
        return value;

    expfmt_write_bound(&text, v);
    struct str out = str_eq(buf_view(&text), value) ? value : arena_str(a, buf_view(&text));
    buf_deinit(&text);
    return out;
}

static int by_name(const void *x, const void *y)
{
    const struct label *a = x, *b = y;
    return str_cmp(a->name, b->name);
}

struct labels expfmt_sorted(struct label *v, size_t n, bool *duplicate)
{
    bool sorted = true;
    for (size_t i = 1; sorted && i < n; i++)
        sorted = str_cmp(v[i - 1].name, v[i].name) <= 0;
    if (!sorted)
        qsort(v, n, sizeof *v, by_name);
    *duplicate = false;
    for (size_t i = 1; i < n; i++)
        *duplicate |= str_eq(v[i - 1].name, v[i].name);
    return (struct labels){ v, n };
}

/* Parses the spans of the current series if expfmt_next_known() skipped them. */
static bool ensure_spans(struct expfmt_parser *p, struct err *err)
{
    struct expfmt_parser again = { .syntax = p->syntax,
                                   .text = p->series,
                                   .spans = p->spans,
                                   .spans_capacity = p->spans_capacity };
    size_t at = 0;
    if (p->spans_known)
        return true;

    if (p->series.n && p->series.p[0] != '{') {
        while (at < p->series.n && p->series.p[at] != '{')
            at++;
        size_t name_n = at;
        while (name_n && (p->series.p[name_n - 1] == ' ' || p->series.p[name_n - 1] == '\t'))
            name_n--;
        again.has_name = true;
        again.name = (struct expfmt_span){ 0, u32_from_size(name_n), false };
    }

    bool ok = at == p->series.n ||
              expfmt_braces(&again, &at, 0, p->syntax == EXPFMT_SYNTAX_OPENMETRICS, false, err);
    p->spans = again.spans;
    p->spans_capacity = again.spans_capacity;
    p->spans_count = again.spans_count;
    p->name = again.name;
    p->has_name = again.has_name;
    p->spans_known = ok;
    return ok;
}

static bool text_labels(struct expfmt_parser *p, struct arena *a, struct labels *out,
                        bool *duplicate, struct err *err)
{
    if (!ensure_spans(p, err))
        return false;
    if (!p->has_name)
        return err_set(err, ERR_INVALID, "metric name not set while parsing: \"%.*s\"",
                       STR_ARG(p->series));

    struct label *v = arena_alloc_array(a, 1 + p->spans_count / 2, sizeof *v);
    size_t n = 0;
    v[n++] = (struct label){ STR("__name__"), span_text(a, p->series, p->name) };
    for (size_t i = 0; i < p->spans_count; i += 2) {
        struct label l = { span_text(a, p->series, p->spans[i]),
                           span_text(a, p->series, p->spans[i + 1]) };
        l.value = normalize_bound(p, a, l.name, l.value);
        if (l.value.n || p->keep_empty)
            v[n++] = l;
    }

    *out = expfmt_sorted(v, n, duplicate);
    return true;
}

/* Adds __type__ and __unit__ from the metadata, replacing exposed labels of the same names. */
static struct labels with_type_and_unit(const struct expfmt_parser *p, struct arena *a,
                                        struct labels ls)
{
    struct label *v = arena_alloc_array(a, ls.n + 2, sizeof *v);
    size_t n = 0;
    if (p->type != EXPFMT_UNKNOWN)
        v[n++] = (struct label){ STR("__type__"), expfmt_type_text(p->type) };
    if (p->unit.n)
        v[n++] = (struct label){ STR("__unit__"), p->unit };

    const struct labels from_metadata = { v, n };
    for (size_t i = 0; i < ls.n; i++) {
        if (!labels_has(from_metadata, ls.v[i].name))
            v[n++] = ls.v[i];
    }
    return expfmt_sorted(v, n, &(bool){ false });
}

bool expfmt_labels(struct expfmt_parser *p, struct arena *a, struct labels *out, bool *duplicate,
                   struct err *err)
{
    if (nhcb_is_emitting(p)) {
        *out = labels_copy(a, nhcb_labels(p));
        *duplicate = false;
        return true;
    }

    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF)
        *out = proto_labels(p, a, duplicate);
    else if (!text_labels(p, a, out, duplicate, err))
        return false;
    if (p->type_and_unit)
        *out = with_type_and_unit(p, a, *out);
    return true;
}

bool expfmt_exemplar(struct expfmt_parser *p, struct arena *a, struct labels *out, struct err *err)
{
    if (!p->has_exemplar)
        return err_set(err, ERR_INVALID, "no exemplar");
    if (nhcb_is_emitting(p)) {
        *out = labels_copy(a, nhcb_exemplar(p));
        return true;
    }
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF)
        return proto_exemplar(p, a, out, err);

    struct expfmt_parser e = { .syntax = p->syntax, .text = p->exemplar_labels };
    size_t at = 0, n = 0;
    bool ok = expfmt_braces(&e, &at, 0, true, true, err);
    struct label *v = arena_alloc_array(a, e.spans_count / 2, sizeof *v);
    for (size_t i = 0; ok && i + 1 < e.spans_count; i += 2)
        v[n++] = (struct label){ span_text(a, e.text, e.spans[i]),
                                 span_text(a, e.text, e.spans[i + 1]) };

    *out = expfmt_sorted(v, n, &(bool){ false });
    mem_free(e.spans);
    return ok;
}

bool expfmt_next_exemplar(struct expfmt_parser *p)
{
    if (nhcb_is_emitting(p))
        return nhcb_next_exemplar(p);
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF)
        return proto_next_exemplar(p);
    return false;
}

/* ---- entries ---- */

static void entry_reset(struct expfmt_parser *p)
{
    p->has_t = p->has_exemplar = p->exemplar_has_t = p->has_name = false;
    p->spans_count = 0;
    p->spans_known = true;
    p->h = NULL;
    p->fh = NULL;
}

bool expfmt_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    return p->nhcb ? nhcb_next(p, entry, err) : expfmt_next_plain(p, entry, err);
}

bool expfmt_next_plain(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    entry_reset(p);
    switch (p->syntax) {
    case EXPFMT_SYNTAX_TEXT:
        return text_next(p, entry, err);
    case EXPFMT_SYNTAX_OPENMETRICS:
        return openmetrics_next(p, entry, err);
    case EXPFMT_SYNTAX_PROTOBUF:
        return proto_next(p, entry, err);
    }
    return false;
}

/* ---- cached lines ---- */

static struct expfmt_mark mark_of(const struct expfmt_parser *p, struct str s)
{
    return (struct expfmt_mark){ str_hash(s, p->seed), u32_from_size(s.n) };
}

/* Mixes the syntax into a comment's mark, because the two text formats interpret the same comment
 * differently. The function is its own inverse. */
static struct expfmt_mark in_syntax(const struct expfmt_parser *p, struct expfmt_mark comment)
{
    return (struct expfmt_mark){ comment.hash ^ (uint64_t)p->syntax, comment.n };
}

struct expfmt_mark expfmt_mark(const struct expfmt_parser *p, enum expfmt_entry entry)
{
    if (entry == EXPFMT_SERIES || entry == EXPFMT_HISTOGRAM)
        return mark_of(p, p->series);
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF || p->at == 0 || p->text.p[p->at - 1] != '\n')
        return (struct expfmt_mark){ 0 };

    /* A UNIT line must be parsed every time, because a new series after it needs the unit. */
    if (entry == EXPFMT_UNIT && p->type_and_unit)
        return (struct expfmt_mark){ 0 };
    return in_syntax(p, mark_of(p, str_of(p->text.p + p->entry_at, p->at - 1 - p->entry_at)));
}

/* Returns true if the text continues with bytes that have the given mark, followed by `end`. */
static bool continues_with(const struct expfmt_parser *p, struct expfmt_mark known, char end)
{
    const char *s = p->text.p + p->at;
    return known.n > 0 && p->text.n - p->at > known.n && s[known.n] == end &&
           p->syntax != EXPFMT_SYNTAX_PROTOBUF && !p->nhcb &&
           str_hash(str_of(s, known.n), p->seed) == known.hash;
}

bool expfmt_skip_known(struct expfmt_parser *p, struct expfmt_mark known)
{
    if (!continues_with(p, in_syntax(p, known), '\n'))
        return false;
    p->at += known.n + 1;
    return true;
}

/* Appends up to eight decimal digits at s to *m and returns their number. Eight bytes must be
 * readable. The method is from Lemire, "Number Parsing at a Gigabyte per Second", and does not loop
 * over the digits. */
static inline unsigned parse_digits(const char *s, uint64_t *m)
{
    static const uint32_t scale[] = {
        1, 10, 100, 1000, 10000, 100000, 1000000, 10000000, 100000000
    };
    uint64_t x = get_le64(s) ^ 0x3030303030303030u,
             others = ((x + 0x7676767676767676u) | x) & 0x8080808080808080u;
    unsigned n = others ? (unsigned)__builtin_ctzll(others) / 8 : 8;

    x = x << (32 - 4 * n) << (32 - 4 * n);
    x = (x * 10 + (x >> 8)) & 0x00ff00ff00ff00ffu;
    x = (x * 100 + (x >> 16)) & 0x0000ffff0000ffffu;
    *m = *m * scale[n] + (uint32_t)(x * 10000 + (x >> 32));
    return n;
}

static inline unsigned parse_sixteen_digits(const char *s, uint64_t *m)
{
    unsigned n = parse_digits(s, m);
    return n < 8 ? n : n + parse_digits(s + 8, m);
}

/* The most bytes that parse_plain_number() reads, including the byte after the number. */
#define PLAIN_NUMBER_LOOKAHEAD (1 + 16 + 1 + 16 + 2 + 8 + 1)

/* Parses a number such as "123.45" or "1.2345e+06", and returns the address after it. Returns NULL
 * unless it has at most 15 digits and a power of ten up to 22. Both are exact as doubles, so their
 * product or quotient is correctly rounded. */
static const char *parse_plain_number(const char *s, double *value)
{
    static const double powers[] = { 1,    1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                     1e8,  1e9,  1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
                                     1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22 };
    enum { DIGITS_MAX = 15, POWER_MAX = 22 };

    bool negative = *s == '-';
    uint64_t m = 0, exponent = 0;
    unsigned digits = parse_sixteen_digits(s + negative, &m), decimals = 0;
    s += negative + digits;
    if (*s == '.') {
        decimals = parse_sixteen_digits(s + 1, &m);
        s += 1 + decimals;
    }

    int64_t power = -(int64_t)decimals;
    if (*s == 'e' && (s[1] == '+' || s[1] == '-') && parse_digits(s + 2, &exponent) == 2) {
        power += s[1] == '-' ? -(int64_t)exponent : (int64_t)exponent;
        s += 4;
    }

    if (digits == 0 || digits + decimals > DIGITS_MAX || power < -POWER_MAX || power > POWER_MAX)
        return NULL;

    double v = power < 0 ? (double)(int64_t)m / powers[-power] : (double)(int64_t)m * powers[power];
    *value = negative ? -v : v;
    return s;
}

bool expfmt_plain_value(struct expfmt_parser *p, size_t at)
{
    if (p->text.n - at < PLAIN_NUMBER_LOOKAHEAD)
        return false;

    double value;
    const char *end = parse_plain_number(p->text.p + at, &value);
    if (!end || *end != '\n')
        return false;
    p->value = value;
    p->at = (size_t)(end - p->text.p) + 1;
    return true;
}

bool expfmt_skip_plain(struct expfmt_parser *p, struct expfmt_mark known,
                       struct expfmt_plain_sample *out)
{
    enum { INTEGER_LOOKAHEAD = 16 + 1 };
    const char *const line = p->text.p + p->at, *const text_end = p->text.p + p->text.n;
    if (p->text.n - p->at < (size_t)known.n + 1 + INTEGER_LOOKAHEAD || line[known.n] != ' ')
        return false;

    /* Most values are integers. */
    uint64_t integer = 0;
    const char *const value = line + known.n + 1;
    const char *end = value + parse_sixteen_digits(value, &integer);
    if (LIKELY(end > value && (*end == '\n' || *end == ' ')))
        out->value = (double)(int64_t)integer;
    else if (text_end - value < PLAIN_NUMBER_LOOKAHEAD ||
             !(end = parse_plain_number(value, &out->value)))
        return false;

    /* OpenMetrics timestamps are in seconds and are left to its parser. */
    out->has_t = *end == ' ';
    if (out->has_t) {
        uint64_t t = 0;
        const char *const timestamp = end + 1;
        if (p->syntax != EXPFMT_SYNTAX_TEXT || text_end - timestamp < INTEGER_LOOKAHEAD ||
            (end = timestamp + parse_sixteen_digits(timestamp, &t)) == timestamp)
            return false;
        out->t = (int64_t)t;
    }

    if (*end != '\n' || str_hash(str_of(line, known.n), p->seed) != known.hash)
        return false;
    p->at = (size_t)(end - p->text.p) + 1;
    return true;
}

bool expfmt_next_known(struct expfmt_parser *p, struct expfmt_mark known, bool *hit,
                       enum expfmt_entry *entry, struct err *err)
{
    *hit = continues_with(p, known, ' ');
    size_t at = p->at, after = at + known.n + 1;
    const bool plain = LIKELY(*hit) && expfmt_plain_value(p, after);
    while (*hit && after < p->text.n && p->text.p[after] == ' ')
        after++;

    /* The text format allows blanks before the labels, so a brace means that this is a different
     * series. */
    if (!*hit || after >= p->text.n || p->text.p[after] == '{') {
        *hit = false;
        return expfmt_next(p, entry, err);
    }

    entry_reset(p);
    p->spans_known = false;
    p->entry_at = at;
    p->series = str_of(p->text.p + at, known.n);
    *entry = EXPFMT_SERIES;

    if (plain)
        return true;
    p->at += known.n;
    return p->syntax == EXPFMT_SYNTAX_TEXT ? text_rest(p, err) : openmetrics_rest(p, err);
}
