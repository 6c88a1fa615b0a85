/* The parser for the OpenMetrics 1.0 text format. The format is strict: tokens are separated by
 * exactly one space, comments are not allowed, and the body must end with "# EOF". */
#include "base/mem.h"
#include "base/utf8.h"
#include "model/expfmt/parse_int.h"

#include <math.h>

static char peek(const struct expfmt_parser *parser)
{
    return parser->at < parser->text.n ? parser->text.p[parser->at] : '\0';
}

static bool consume(struct expfmt_parser *parser, char c)
{
    if (parser->at >= parser->text.n || parser->text.p[parser->at] != c)
        return false;
    parser->at++;
    return true;
}

/* ---- numbers ---- */

static struct str next_token(struct expfmt_parser *parser)
{
    size_t from = parser->at;
    while (parser->at < parser->text.n && parser->text.p[parser->at] != ' ' &&
           parser->text.p[parser->at] != '\n')
        parser->at++;
    return str_of(parser->text.p + from, parser->at - from);
}

/* Parses a timestamp in seconds and stores it in milliseconds. */
static bool parse_seconds(struct expfmt_parser *parser, size_t line_start, int64_t *ms,
                          struct err *err)
{
    double seconds;
    struct str token = next_token(parser);
    if (!expfmt_parse_float(token, &seconds, err))
        return expfmt_fail_in(parser, err, line_start);
    if (isnan(seconds) || isinf(seconds))
        return err_set(err, ERR_INVALID, "invalid timestamp %.*s", STR_ARG(token));

    /* Clamp the value, so that an extreme timestamp loses one sample instead of failing the scrape.
     */
    *ms = (int64_t)fmax(-EXPFMT_FARTHEST_MS, fmin(seconds * 1000, EXPFMT_FARTHEST_MS));
    return true;
}

/* ---- samples ---- */

static bool parse_exemplar(struct expfmt_parser *parser, size_t line_start, struct err *err)
{
    /* The input is at "# {labels} value [time]". */
    parser->at++;
    if (!consume(parser, ' ') || peek(parser) != '{')
        return expfmt_fail(parser, err, line_start, "expected label after exemplar");

    size_t from = parser->at, end = parser->at, series_spans = parser->spans_count;
    if (!expfmt_parse_braces(parser, &end, from, /*openmetrics=*/true, /*exemplar=*/true, err))
        return false;
    parser->spans_count = series_spans; /* expfmt_exemplar() parses the labels again on demand. */
    parser->at = end;
    parser->exemplar.labels = str_of(parser->text.p + from, end - from);

    if (!consume(parser, ' '))
        return expfmt_fail(parser, err, line_start, "expected value after exemplar labels");
    struct str token = next_token(parser);
    if (!expfmt_parse_float(token, &parser->exemplar.value, err))
        return expfmt_fail_in(parser, err, line_start);

    if (consume(parser, ' ')) {
        if (!parse_seconds(parser, line_start, &parser->exemplar.t, err))
            return false;
        parser->exemplar.has_t = true;
    }

    parser->has_exemplar = true;
    return consume(parser, '\n') ||
           expfmt_fail(parser, err, line_start, "expected next entry after exemplar");
}

bool expfmt_openmetrics_rest(struct expfmt_parser *parser, struct err *err)
{
    size_t line_start = (size_t)(parser->series.p - parser->text.p);
    if (!consume(parser, ' '))
        return expfmt_fail(parser, err, line_start, "expected value after metric");

    if (expfmt_plain_value(parser, parser->at))
        return true;

    struct str token = next_token(parser);
    if (!expfmt_parse_float(token, &parser->value, err))
        return expfmt_fail_in(parser, err, line_start);
    if (consume(parser, '\n'))
        return true;

    if (!consume(parser, ' '))
        return expfmt_fail(parser, err, line_start, "expected timestamp, new record or exemplar");
    if (peek(parser) == '#')
        return parse_exemplar(parser, line_start, err);

    /* Prometheus accepts this sample and reports an error for the next entry. */
    if (peek(parser) == '\n' || peek(parser) == ' ') {
        parser->trailing_space = true;
        return true;
    }

    if (!parse_seconds(parser, line_start, &parser->t, err))
        return false;
    parser->has_t = true;

    if (consume(parser, '\n'))
        return true;
    if (consume(parser, ' ') && peek(parser) == '#')
        return parse_exemplar(parser, line_start, err);
    return expfmt_fail(parser, err, line_start, "expected next entry after timestamp");
}

/* Parses the name and labels of a sample line into parser->series and its spans. */
static bool parse_series(struct expfmt_parser *parser, struct err *err)
{
    size_t line_start = parser->at, end = parser->at;
    if (peek(parser) != '{') {
        if (!(expfmt_class[(uint8_t)peek(parser)] & CLASS_NAME_START))
            return expfmt_fail(parser, err, line_start, "expected a valid start token");
        while (parser->at < parser->text.n &&
               expfmt_class[(uint8_t)parser->text.p[parser->at]] & CLASS_NAME)
            parser->at++;
        parser->has_name = true;
        parser->name = (struct expfmt_span){ 0, u32_from_size(parser->at - line_start), false };
        end = parser->at;
    }

    if (peek(parser) == '{') {
        if (!expfmt_parse_braces(parser, &end, line_start, /*openmetrics=*/true, /*exemplar=*/false,
                                 err))
            return false;
        parser->at = end;
    }

    if (!parser->has_name)
        return err_set(err, ERR_INVALID, "metric name not set while parsing: \"%.*s\"",
                       STR_ARG(str_of(parser->text.p + line_start, end - line_start)));
    parser->series = str_of(parser->text.p + line_start, end - line_start);
    return true;
}

/* ---- metadata ---- */

/* Parses a space, the text of a metadata line and its newline. */
static bool parse_metadata_text(struct expfmt_parser *parser, size_t line_start, struct str *text,
                                struct err *err)
{
    if (!consume(parser, ' '))
        return expfmt_fail(parser, err, line_start, "expected text in metadata");
    const char *end = memchr(parser->text.p + parser->at, '\n', parser->text.n - parser->at);
    if (!end)
        return err_set(err, ERR_INVALID, "data does not end with # EOF");
    *text = str_of(parser->text.p + parser->at, (size_t)(end - parser->text.p) - parser->at);
    parser->at = (size_t)(end - parser->text.p) + 1;
    return true;
}

static bool set_type(struct expfmt_parser *parser, struct str text, struct err *err)
{
    for (int t = EXPFMT_UNKNOWN; t <= EXPFMT_STATESET; t++) {
        if (str_eq(text, expfmt_type_text((enum expfmt_type)t))) {
            parser->type = (enum expfmt_type)t;
            return true;
        }
    }
    return expfmt_fail_quoted(err, "invalid metric type", text, "");
}

static bool check_unit(const struct expfmt_parser *parser, struct str unit, struct err *err)
{
    struct str family = parser->family;
    if (unit.n && (!str_ends(family, unit) || family.n < unit.n + 1 ||
                   family.p[family.n - unit.n - 1] != '_'))
        return err_set(err, ERR_INVALID, "unit \"%.*s\" not a suffix of metric \"%.*s\"",
                       STR_ARG(unit), STR_ARG(family));
    return true;
}

/* Parses a HELP, TYPE or UNIT line. */
static bool parse_metadata(struct expfmt_parser *parser, enum expfmt_entry *entry, struct err *err)
{
    static const struct {
        struct str word;
        enum expfmt_entry entry;
    } kinds[] = {
        { STR_INIT("# HELP "), EXPFMT_HELP },
        { STR_INIT("# TYPE "), EXPFMT_TYPE },
        { STR_INIT("# UNIT "), EXPFMT_UNIT },
    };

    size_t line_start = parser->at, kind = 0;
    struct str text, rest = str_from(parser->text, parser->at);
    while (kind < ARRAY_LEN(kinds) && !str_starts(rest, kinds[kind].word))
        kind++;
    if (kind == ARRAY_LEN(kinds))
        return expfmt_fail(parser, err, line_start, "expected a valid start token");

    parser->at += kinds[kind].word.n;
    *entry = kinds[kind].entry;
    if (!expfmt_parse_family(parser, line_start, /*allow_newline=*/false, err) ||
        !parse_metadata_text(parser, line_start, &text, err))
        return false;

    if (*entry == EXPFMT_TYPE)
        return set_type(parser, text, err);
    if (*entry == EXPFMT_UNIT && !check_unit(parser, text, err))
        return false;
    if (*entry == EXPFMT_UNIT)
        parser->unit = text;
    return expfmt_set_meta(parser, text, /*quote=*/true, err);
}

static bool fail_trailing_space(const struct expfmt_parser *parser, struct err *err)
{
    struct go_quoted got = go_quoted(str_sub(parser->text, parser->at, 2));
    return err_set(err, ERR_INVALID,
                   "expected a valid start token, got %s (\"%s\") while parsing: %s", got.text,
                   peek(parser) == '\n' ? "LINEBREAK" : "TIMESTAMP", got.text);
}

bool expfmt_openmetrics_next(struct expfmt_parser *parser, enum expfmt_entry *entry,
                             struct err *err)
{
    static const struct str eof = STR_INIT("# EOF");
    struct str rest = str_from(parser->text, parser->at);
    parser->entry_at = parser->at;

    if (parser->trailing_space)
        return fail_trailing_space(parser, err);
    if (parser->text.n == 0) { /* An empty body is a scrape without samples in every format. */
        *entry = EXPFMT_END;
        return true;
    }

    if (rest.n == 0)
        return err_set(err, ERR_INVALID, "data does not end with # EOF");
    if (str_starts(rest, eof) && (rest.n == eof.n || rest.p[eof.n] == '\n')) {
        if (rest.n > eof.n + 1)
            return err_set(err, ERR_INVALID, "unexpected data after # EOF");
        parser->at = parser->text.n;
        *entry = EXPFMT_END;
        return true;
    }

    if (rest.p[0] == '#')
        return parse_metadata(parser, entry, err);
    *entry = EXPFMT_SERIES;
    return parse_series(parser, err) && expfmt_openmetrics_rest(parser, err);
}
