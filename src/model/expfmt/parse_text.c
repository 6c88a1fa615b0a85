/* The parser for the Prometheus text format. Like Prometheus, it allows blanks between all tokens
 * and treats commas between labels as optional. It is strict about the characters of a value, the
 * digits of a timestamp and the end of a line. */
#include "model/expfmt/parse_int.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

static void skip_blanks(struct expfmt_parser *p)
{
    while (p->at < p->text.n && is_blank(p->text.p[p->at]))
        p->at++;
}

static char peek(const struct expfmt_parser *p)
{
    /* The end of the text acts as a newline. */
    return p->at < p->text.n ? p->text.p[p->at] : '\n';
}

static void skip_line(struct expfmt_parser *p)
{
    const char *end = memchr(p->text.p + p->at, '\n', p->text.n - p->at);
    p->at = end ? (size_t)(end - p->text.p) + 1 : p->text.n;
}

/* ---- samples ---- */

static bool parse_timestamp(struct expfmt_parser *p, size_t line, struct err *err)
{
    size_t from = p->at;
    while (ascii_is_digit(peek(p)))
        p->at++;
    if (p->at == from)
        return expfmt_fail(p, err, line, "expected timestamp or new record");

    struct str digits = str_of(p->text.p + from, p->at - from);
    if (!num_parse_i64(digits, 10, &p->t))
        return err_set(err, ERR_INVALID, "strconv.ParseInt: parsing \"%.*s\": value out of range",
                       STR_ARG(digits)) ||
               expfmt_fail_in(p, err, line);

    p->has_t = true;
    skip_blanks(p);
    if (peek(p) != '\n')
        return expfmt_fail(p, err, line, "expected next entry after timestamp");
    return true;
}

bool text_rest(struct expfmt_parser *p, struct err *err)
{
    size_t line = (size_t)(p->series.p - p->text.p);
    skip_blanks(p);
    size_t from = p->at;
    if (expfmt_plain_value(p, from))
        return true;

    while (p->at < p->text.n && !is_blank(p->text.p[p->at]) && p->text.p[p->at] != '\n' &&
           p->text.p[p->at] != '{')
        p->at++;
    if (p->at == from)
        return expfmt_fail(p, err, line, "expected value after metric");
    if (!expfmt_float(str_of(p->text.p + from, p->at - from), &p->value, err))
        return expfmt_fail_in(p, err, line);

    skip_blanks(p);
    if (peek(p) != '\n' && !parse_timestamp(p, line, err))
        return false;
    p->at += p->at < p->text.n;
    return true;
}

/* Parses the name and labels of the line that starts at `line`. As in Prometheus, leading blanks
 * are part of an unquoted name. */
static bool parse_series(struct expfmt_parser *p, size_t line, struct err *err)
{
    size_t end;
    if (peek(p) == '{') {
        line = p->at;
        end = p->at;
        if (!expfmt_braces(p, &end, line, false, false, err))
            return false;
        p->at = end;
        if (!p->has_name) {
            for (skip_blanks(p); !is_blank(peek(p)) && peek(p) != '\n' && peek(p) != '{';)
                p->at++; /* Prometheus's message also quotes the value. */
            err_set(err, ERR_INVALID, "metric name not set");
            return expfmt_fail_in(p, err, line);
        }
    } else {
        if (!(expfmt_class[(uint8_t)peek(p)] & CLASS_NAME_START))
            return expfmt_fail(p, err, line, "expected a valid start token");
        for (end = p->at; end < p->text.n && expfmt_class[(uint8_t)p->text.p[end]] & CLASS_NAME;)
            end++;
        p->at = end;
        p->has_name = true;
        p->name = (struct expfmt_span){ 0, u32_from_size(p->at - line), false };

        size_t brace = p->at;
        while (brace < p->text.n && is_blank(p->text.p[brace]))
            brace++;
        if (brace < p->text.n && p->text.p[brace] == '{') {
            if (!expfmt_braces(p, &brace, line, false, false, err))
                return false;
            p->at = end = brace;
        }
    }

    p->series = str_of(p->text.p + line, end - line);
    return true;
}

/* ---- comments ---- */

static bool consume_keyword(struct expfmt_parser *p, struct str word)
{
    if (!str_starts(str_from(p->text, p->at), word) || p->at + word.n >= p->text.n ||
        !is_blank(p->text.p[p->at + word.n]))
        return false;
    p->at += word.n;
    skip_blanks(p);
    return true;
}

/* Consumes the rest of the line and returns it without its first character. */
static struct str rest_of_line(struct expfmt_parser *p)
{
    size_t from = p->at;
    skip_line(p);
    size_t to = p->at > from && p->text.p[p->at - 1] == '\n' ? p->at - 1 : p->at;
    return str_from(str_of(p->text.p + from, to - from), 1);
}

static bool parse_type(struct expfmt_parser *p, struct err *err)
{
    static const struct {
        struct str word;
        enum expfmt_type type;
    } types[] = {
        { STR_INIT("counter"), EXPFMT_COUNTER },          { STR_INIT("gauge"), EXPFMT_GAUGE },
        { STR_INIT("histogram"), EXPFMT_TYPE_HISTOGRAM }, { STR_INIT("summary"), EXPFMT_SUMMARY },
        { STR_INIT("untyped"), EXPFMT_UNKNOWN },
    };

    struct str text = rest_of_line(p);
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (str_eq(text, types[i].word)) {
            p->type = types[i].type;
            return true;
        }
    }
    return expfmt_fail_quoted(err, "invalid metric type", text, "");
}

static bool parse_comment(struct expfmt_parser *p, size_t line, enum expfmt_entry *entry,
                          struct err *err)
{
    p->at++;
    size_t after = p->at;
    skip_blanks(p);
    bool spaced = p->at > after;

    if (spaced && consume_keyword(p, STR("HELP"))) {
        *entry = EXPFMT_HELP;
        return expfmt_family(p, line, true, err) && expfmt_meta(p, rest_of_line(p), false, err);
    }
    if (spaced && consume_keyword(p, STR("TYPE"))) {
        *entry = EXPFMT_TYPE;
        return expfmt_family(p, line, true, err) && parse_type(p, err);
    }

    *entry = EXPFMT_COMMENT;
    skip_line(p);
    return true;
}

bool text_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    size_t line;
    for (;;) {
        line = p->at;
        skip_blanks(p);

        /* A NUL byte ends the input, because some clients send the terminator of a C string. */
        if (p->at >= p->text.n || p->text.p[p->at] == '\0') {
            *entry = EXPFMT_END;
            return true;
        }
        if (p->text.p[p->at] != '\n')
            break;
        p->at++;
    }

    p->entry_at = line;
    if (p->text.p[p->at] == '#')
        return parse_comment(p, line, entry, err);
    *entry = EXPFMT_SERIES;
    return parse_series(p, line, err) && text_rest(p, err);
}
