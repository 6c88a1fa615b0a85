/* The parser for the OpenMetrics 1.0 text format. The format is strict: tokens are separated by
 * exactly one space, comments are not allowed, and the body must end with "# EOF". */
#include "base/mem.h"
#include "base/utf8.h"
#include "model/expfmt/parse_int.h"

#include <math.h>

static char peek(const struct expfmt_parser *p)
{
    return p->at < p->text.n ? p->text.p[p->at] : '\0';
}

static bool consume(struct expfmt_parser *p, char c)
{
    if (p->at >= p->text.n || p->text.p[p->at] != c)
        return false;
    p->at++;
    return true;
}

/* ---- numbers ---- */

static struct str next_token(struct expfmt_parser *p)
{
    size_t from = p->at;
    while (p->at < p->text.n && p->text.p[p->at] != ' ' && p->text.p[p->at] != '\n')
        p->at++;
    return str_of(p->text.p + from, p->at - from);
}

/* Parses a timestamp in seconds and stores it in milliseconds. */
static bool parse_seconds(struct expfmt_parser *p, size_t line, int64_t *ms, struct err *err)
{
    double s;
    struct str token = next_token(p);
    if (!expfmt_float(token, &s, err))
        return expfmt_fail_in(p, err, line);
    if (isnan(s) || isinf(s))
        return err_set(err, ERR_INVALID, "invalid timestamp %.*s", STR_ARG(token));

    /* Clamp the value, so that an extreme timestamp loses one sample instead of failing the scrape.
     */
    *ms = (int64_t)fmax(-EXPFMT_FARTHEST_MS, fmin(s * 1000, EXPFMT_FARTHEST_MS));
    return true;
}

/* ---- samples ---- */

static bool parse_exemplar(struct expfmt_parser *p, size_t line, struct err *err)
{
    /* The input is at "# {labels} value [time]". */
    p->at++;
    if (!consume(p, ' ') || peek(p) != '{')
        return expfmt_fail(p, err, line, "expected label after exemplar");

    size_t from = p->at, end = p->at, spans = p->spans_count;
    if (!expfmt_braces(p, &end, from, true, true, err))
        return false;
    p->spans_count = spans; /* expfmt_exemplar() parses the labels again on demand. */
    p->at = end;
    p->exemplar_labels = str_of(p->text.p + from, end - from);

    if (!consume(p, ' '))
        return expfmt_fail(p, err, line, "expected value after exemplar labels");
    struct str token = next_token(p);
    if (!expfmt_float(token, &p->exemplar_value, err))
        return expfmt_fail_in(p, err, line);

    if (consume(p, ' ')) {
        if (!parse_seconds(p, line, &p->exemplar_t, err))
            return false;
        p->exemplar_has_t = true;
    }

    p->has_exemplar = true;
    return consume(p, '\n') || expfmt_fail(p, err, line, "expected next entry after exemplar");
}

bool openmetrics_rest(struct expfmt_parser *p, struct err *err)
{
    size_t line = (size_t)(p->series.p - p->text.p);
    if (!consume(p, ' '))
        return expfmt_fail(p, err, line, "expected value after metric");

    if (expfmt_plain_value(p, p->at))
        return true;

    struct str token = next_token(p);
    if (!expfmt_float(token, &p->value, err))
        return expfmt_fail_in(p, err, line);
    if (consume(p, '\n'))
        return true;

    if (!consume(p, ' '))
        return expfmt_fail(p, err, line, "expected timestamp, new record or exemplar");
    if (peek(p) == '#')
        return parse_exemplar(p, line, err);

    /* Prometheus accepts this sample and reports an error for the next entry. */
    if (peek(p) == '\n' || peek(p) == ' ') {
        p->torn = true;
        return true;
    }

    if (!parse_seconds(p, line, &p->t, err))
        return false;
    p->has_t = true;

    if (consume(p, '\n'))
        return true;
    if (consume(p, ' ') && peek(p) == '#')
        return parse_exemplar(p, line, err);
    return expfmt_fail(p, err, line, "expected next entry after timestamp");
}

static bool parse_series(struct expfmt_parser *p, struct err *err)
{
    size_t line = p->at, end = p->at;
    if (peek(p) != '{') {
        if (!(expfmt_class[(uint8_t)peek(p)] & CLASS_NAME_START))
            return expfmt_fail(p, err, line, "expected a valid start token");
        while (p->at < p->text.n && expfmt_class[(uint8_t)p->text.p[p->at]] & CLASS_NAME)
            p->at++;
        p->has_name = true;
        p->name = (struct expfmt_span){ 0, u32_from_size(p->at - line), false };
        end = p->at;
    }

    if (peek(p) == '{') {
        if (!expfmt_braces(p, &end, line, true, false, err))
            return false;
        p->at = end;
    }

    if (!p->has_name)
        return err_set(err, ERR_INVALID, "metric name not set while parsing: \"%.*s\"",
                       STR_ARG(str_of(p->text.p + line, end - line)));
    p->series = str_of(p->text.p + line, end - line);
    return true;
}

/* ---- metadata ---- */

/* Parses a space, the text of a metadata line and its newline. */
static bool parse_metadata_text(struct expfmt_parser *p, size_t line, struct str *text,
                                struct err *err)
{
    if (!consume(p, ' '))
        return expfmt_fail(p, err, line, "expected text in metadata");
    const char *end = memchr(p->text.p + p->at, '\n', p->text.n - p->at);
    if (!end)
        return err_set(err, ERR_INVALID, "data does not end with # EOF");
    *text = str_of(p->text.p + p->at, (size_t)(end - p->text.p) - p->at);
    p->at = (size_t)(end - p->text.p) + 1;
    return true;
}

static bool set_type(struct expfmt_parser *p, struct str text, struct err *err)
{
    for (int t = EXPFMT_UNKNOWN; t <= EXPFMT_STATESET; t++) {
        if (str_eq(text, expfmt_type_text((enum expfmt_type)t))) {
            p->type = (enum expfmt_type)t;
            return true;
        }
    }
    return expfmt_fail_quoted(err, "invalid metric type", text, "");
}

static bool check_unit(const struct expfmt_parser *p, struct str unit, struct err *err)
{
    struct str m = p->family;
    if (unit.n && (!str_ends(m, unit) || m.n < unit.n + 1 || m.p[m.n - unit.n - 1] != '_'))
        return err_set(err, ERR_INVALID, "unit \"%.*s\" not a suffix of metric \"%.*s\"",
                       STR_ARG(unit), STR_ARG(m));
    return true;
}

static bool parse_metadata(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    static const struct {
        struct str word;
        enum expfmt_entry entry;
    } kinds[] = {
        { STR_INIT("# HELP "), EXPFMT_HELP },
        { STR_INIT("# TYPE "), EXPFMT_TYPE },
        { STR_INIT("# UNIT "), EXPFMT_UNIT },
    };

    size_t line = p->at, k = 0;
    struct str text, rest = str_from(p->text, p->at);
    while (k < ARRAY_LEN(kinds) && !str_starts(rest, kinds[k].word))
        k++;
    if (k == ARRAY_LEN(kinds))
        return expfmt_fail(p, err, line, "expected a valid start token");

    p->at += kinds[k].word.n;
    *entry = kinds[k].entry;
    if (!expfmt_family(p, line, false, err) || !parse_metadata_text(p, line, &text, err))
        return false;

    if (*entry == EXPFMT_TYPE)
        return set_type(p, text, err);
    if (*entry == EXPFMT_UNIT && !check_unit(p, text, err))
        return false;
    if (*entry == EXPFMT_UNIT)
        p->unit = text;
    return expfmt_meta(p, text, true, err);
}

static bool fail_trailing_space(const struct expfmt_parser *p, struct err *err)
{
    struct go_quoted got = go_quoted(str_sub(p->text, p->at, 2));
    return err_set(err, ERR_INVALID,
                   "expected a valid start token, got %s (\"%s\") while parsing: %s", got.text,
                   peek(p) == '\n' ? "LINEBREAK" : "TIMESTAMP", got.text);
}

bool openmetrics_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    static const struct str eof = STR_INIT("# EOF");
    struct str rest = str_from(p->text, p->at);
    p->entry_at = p->at;

    if (p->torn)
        return fail_trailing_space(p, err);
    if (p->text.n == 0) { /* An empty body is a scrape without samples in every format. */
        *entry = EXPFMT_END;
        return true;
    }

    if (rest.n == 0)
        return err_set(err, ERR_INVALID, "data does not end with # EOF");
    if (str_starts(rest, eof) && (rest.n == eof.n || rest.p[eof.n] == '\n')) {
        if (rest.n > eof.n + 1)
            return err_set(err, ERR_INVALID, "unexpected data after # EOF");
        p->at = p->text.n;
        *entry = EXPFMT_END;
        return true;
    }

    if (rest.p[0] == '#')
        return parse_metadata(p, entry, err);
    *entry = EXPFMT_SERIES;
    return parse_series(p, err) && openmetrics_rest(p, err);
}
