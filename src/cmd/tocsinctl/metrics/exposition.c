/* A line-by-line parser of the Prometheus text format for `check metrics` and `push metrics`. The
 * header describes how it differs from the scrape parser. Syntax errors have promtool's wording. */
#include "cmd/tocsinctl/metrics/exposition_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "base/yaml/bind.h"

#include <math.h>

struct reader {
    struct arena *arena;
    struct err *err;
    struct str rest; /* The unread part of the current line. */

    /* compounds indexes histograms and summaries by name and labels. */
    struct map families, compounds;
    struct exposition_family **end; /* Receives the next family that gets a sample. */
    struct label *labels;           /* The labels of the current line. */
    size_t labels_count, labels_capacity;
    struct buf scratch;
};

/* ---- Tokens ---- */

/* Returns the next character, or a newline at the end of the line. */
static char peek(const struct reader *reader)
{
    return reader->rest.n ? reader->rest.p[0] : '\n';
}

static struct str consume(struct reader *reader, size_t n)
{
    struct str consumed = str_sub(reader->rest, 0, n);
    reader->rest = str_from(reader->rest, n);
    return consumed;
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* Skips spaces and tabs, and returns the next character without consuming it. */
static char skip_blanks(struct reader *reader)
{
    while (is_blank(peek(reader)))
        consume(reader, 1);
    return peek(reader);
}

static struct str read_word(struct reader *reader)
{
    size_t n = 0;
    while (n < reader->rest.n && !is_blank(reader->rest.p[n]))
        n++;
    return consume(reader, n);
}

/* Reads and unescapes text up to the character `end`, which is not consumed, or to the end of the
 * line. */
static bool read_escaped(struct reader *reader, char end, struct str *out)
{
    buf_reset(&reader->scratch);
    for (; reader->rest.n && peek(reader) != end; consume(reader, 1)) {
        char c = peek(reader);
        if (c == '\\') {
            consume(reader, 1);
            c = peek(reader);
            if (c != '\\' && c != '"' && c != 'n')
                return err_set(reader->err, ERR_INVALID, "invalid escape sequence '\\%c'", c);
            c = c == 'n' ? '\n' : c;
        }
        buf_byte(&reader->scratch, c);
    }
    *out = arena_str(reader->arena, buf_view(&reader->scratch));
    return true;
}

static bool read_quoted(struct reader *reader, const char *what, struct str *out)
{
    consume(reader, 1);
    if (!read_escaped(reader, '"', out))
        return false;
    if (consume(reader, 1).n == 0)
        return err_set(reader->err, ERR_INVALID, "%s %s contains unescaped new-line", what,
                       bind_quote(*out).text);
    return utf8_valid(*out) ||
           err_set(reader->err, ERR_INVALID, "invalid %s %s", what, bind_quote(*out).text);
}

enum name_of { OF_METRIC, OF_LABEL };

/* Reads a quoted or unquoted name. *out is empty if no name starts here. */
static bool read_name(struct reader *reader, enum name_of of, struct str *out)
{
    size_t n = 0;
    if (peek(reader) == '"')
        return read_quoted(reader, of == OF_METRIC ? "metric name" : "label name", out);

    for (; n < reader->rest.n; n++) {
        char c = reader->rest.p[n];
        if (!ascii_is_alpha(c) && c != '_' && !(n && ascii_is_digit(c)) &&
            !(of == OF_METRIC && c == ':'))
            break;
    }
    *out = consume(reader, n);
    return true;
}

/* Parses a float, but rejects the hexadecimal form. */
static bool parse_float(struct str text, double *value)
{
    return str_find_byte(text, 'p') == STR_NPOS && str_find_byte(text, 'P') == STR_NPOS &&
           num_parse_f64(text, value, /*range=*/NULL);
}

/* ---- Families ---- */

struct str exposition_bound_label(const struct exposition_family *family)
{
    if (family->type == EXPFMT_TYPE_HISTOGRAM || family->type == EXPFMT_GAUGE_HISTOGRAM)
        return STR("le");
    return family->type == EXPFMT_SUMMARY ? STR("quantile") : STR_EMPTY;
}

/* Returns the family of a metric name, and creates it if necessary. x_count and x_sum belong to a
 * histogram or summary x, and x_bucket belongs to a histogram x. */
static struct exposition_family *family_of(struct reader *reader, struct str name)
{
    static const struct str suffixes[] = { STR_INIT("_bucket"), STR_INIT("_count"),
                                           STR_INIT("_sum") };
    struct exposition_family *family = map_get(&reader->families, name);
    for (size_t i = 0; !family && i < ARRAY_LEN(suffixes); i++) {
        family = str_ends(name, suffixes[i])
                     ? map_get(&reader->families, str_sub(name, 0, name.n - suffixes[i].n))
                     : NULL;
        if (family && (exposition_bound_label(family).n == 0 ||
                       (family->type == EXPFMT_SUMMARY && str_ends(name, STR("_bucket")))))
            family = NULL;
    }

    if (!family) {
        family = ARENA_NEW(reader->arena, struct exposition_family);
        family->name = name;
        map_put(&reader->families, name, family);
    }
    return family;
}

static bool read_type(struct reader *reader, struct exposition_family *family)
{
    static const struct {
        struct str word;
        enum expfmt_type type;
    } types[] = {
        { STR_INIT("counter"), EXPFMT_COUNTER },
        { STR_INIT("gauge"), EXPFMT_GAUGE },
        { STR_INIT("summary"), EXPFMT_SUMMARY },
        { STR_INIT("untyped"), EXPFMT_UNKNOWN },
        { STR_INIT("histogram"), EXPFMT_TYPE_HISTOGRAM },
        { STR_INIT("gaugehistogram"), EXPFMT_GAUGE_HISTOGRAM },
        { STR_INIT("gauge_histogram"), EXPFMT_GAUGE_HISTOGRAM },
    };

    if (family->has_type)
        return err_set(reader->err, ERR_INVALID,
                       "second TYPE line for metric name %s, or TYPE reported after samples",
                       bind_quote(family->name).text);

    family->has_type = true;
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        family->type = types[i].type;
        if (str_eq_nocase(reader->rest, types[i].word))
            return true;
    }
    return err_set(reader->err, ERR_INVALID, "unknown metric type %s",
                   bind_quote(reader->rest).text);
}

/* Reads a line that starts with "#". Comments other than HELP and TYPE are ignored. */
static bool read_comment(struct reader *reader)
{
    consume(reader, 1);
    skip_blanks(reader);
    struct str keyword = read_word(reader), name;
    bool is_help = str_eq(keyword, STR("HELP"));
    if (!is_help && !str_eq(keyword, STR("TYPE")))
        return true;

    skip_blanks(reader);
    if (!read_name(reader, OF_METRIC, &name))
        return false;
    if (reader->rest.n && (name.n == 0 || !is_blank(peek(reader))))
        return err_set(reader->err, ERR_INVALID, "invalid metric name in comment");
    if (skip_blanks(reader) == '\n')
        return true;

    struct exposition_family *family = family_of(reader, name);
    if (!is_help)
        return read_type(reader, family);
    if (family->has_help)
        return err_set(reader->err, ERR_INVALID, "second HELP line for metric name %s",
                       bind_quote(family->name).text);
    family->has_help = true;
    return read_escaped(reader, '\n', &family->help);
}

/* ---- Samples ---- */

/* Sets an error that quotes the next character, and returns false. */
static bool unexpected(struct reader *reader, const char *what)
{
    const char c = peek(reader);
    struct str quoted = arena_printf(reader->arena, "%s", bind_quote(str_of(&c, 1)).text);
    return err_set(reader->err, ERR_INVALID, "%s '%.*s'", what,
                   STR_ARG(c == '"' ? STR("\"") : str_sub(quoted, 1, quoted.n - 2)));
}

/* Reads the value of a label, starting at the "=" after its name. */
static bool read_label(struct reader *reader, struct str metric, struct str name)
{
    struct str value;
    if (str_eq(name, STR("__name__")))
        return err_set(reader->err, ERR_INVALID, "label name \"__name__\" is reserved");
    if (reader->labels_count == EXPFMT_LABELS_MAX)
        return err_set(reader->err, ERR_LIMIT, "more than %d labels", EXPFMT_LABELS_MAX);
    for (size_t i = 0; i < reader->labels_count; i++)
        if (str_eq(reader->labels[i].name, name))
            return err_set(reader->err, ERR_INVALID, "duplicate label names for metric %s",
                           bind_quote(metric).text);

    consume(reader, 1);
    if (skip_blanks(reader) != '"')
        return unexpected(reader, "expected '\"' at start of label value, found");
    if (!read_quoted(reader, "label value", &value))
        return false;

    MEM_RESERVE(reader->labels, reader->labels_capacity, reader->labels_count + 1);
    reader->labels[reader->labels_count++] = (struct label){ name, value };
    return skip_blanks(reader) == ',' || peek(reader) == '}' ||
           err_set(reader->err, ERR_INVALID, "unexpected end of label value %s",
                   bind_quote(value).text);
}

/* Reads the label list. It may contain the metric name if none preceded the brace. */
static bool read_braces(struct reader *reader, struct str *metric)
{
    /* Each round consumes the brace or comma at which the previous one stopped. */
    while (consume(reader, 1).p[0] != '}') {
        struct str name;
        if (skip_blanks(reader) == '}')
            continue;
        if (!read_name(reader, OF_LABEL, &name))
            return false;
        if (name.n == 0)
            return err_set(reader->err, ERR_INVALID, "invalid label name for metric %s",
                           bind_quote(*metric).text);

        char next = skip_blanks(reader);
        if (metric->n == 0 && (next == ',' || next == '}'))
            *metric = name;
        else if (next != '=')
            return unexpected(reader, "expected '=' after label name, found");
        else if (!read_label(reader, *metric, name))
            return false;
    }
    return true;
}

/* Removes the "le" or "quantile" label from the current labels and parses it into *bound. *bound is
 * NaN if the label is absent. */
static bool extract_bound(struct reader *reader, struct str bound_label, double *bound)
{
    size_t n = 0;
    *bound = NAN;
    for (size_t i = 0; i < reader->labels_count; i++) {
        struct label label = reader->labels[i];
        if (!str_eq(label.name, bound_label))
            reader->labels[n++] = label;
        else if (!parse_float(label.value, bound))
            return err_set(reader->err, ERR_INVALID,
                           "expected float as value for '%.*s' label, got %s", STR_ARG(bound_label),
                           bind_quote(label.value).text);
    }
    reader->labels_count = n;
    return true;
}

/* Returns the metric for the current labels. The lines of one histogram or summary share a metric,
 * and every other line creates a new one. */
static struct exposition_metric *metric_of(struct reader *reader, struct exposition_family *family)
{
    struct labels labels =
        labels_copy(reader->arena, (struct labels){ reader->labels, reader->labels_count });
    bool compound = exposition_bound_label(family).n > 0;

    buf_reset(&reader->scratch);
    go_quote(&reader->scratch, family->name);
    labels_write_prometheus(&reader->scratch,
                            labels_normalize(reader->labels, reader->labels_count));
    struct exposition_metric *metric =
        compound ? map_get(&reader->compounds, buf_view(&reader->scratch)) : NULL;
    if (metric)
        return metric;

    metric = ARENA_NEW(reader->arena, struct exposition_metric);
    metric->labels = labels;
    if (compound)
        map_put(&reader->compounds, arena_str(reader->arena, buf_view(&reader->scratch)), metric);

    /* A family joins the result list with its first sample. */
    family->metrics_count++;
    if (family->metrics_count == 1) {
        *reader->end = family;
        reader->end = &family->next;
    }
    if (family->metrics)
        family->last_metric->next = metric;
    else
        family->metrics = metric;
    family->last_metric = metric;
    return metric;
}

static bool read_time(struct reader *reader, wall_ms *t)
{
    skip_blanks(reader);
    struct str word = read_word(reader);
    if (!num_parse_i64(word, 10, t))
        return err_set(reader->err, ERR_INVALID, "expected integer as timestamp, got %s",
                       bind_quote(word).text);
    return reader->rest.n == 0 ||
           err_set(reader->err, ERR_INVALID, "spurious string after timestamp: %s",
                   bind_quote(reader->rest).text);
}

/* Reads a sample line and adds it to its family. */
static bool read_sample(struct reader *reader)
{
    struct str name;
    double value, bound;
    reader->labels_count = 0;

    if (!read_name(reader, OF_METRIC, &name) ||
        (skip_blanks(reader) == '{' && !read_braces(reader, &name)))
        return false;
    if (name.n == 0)
        return err_set(reader->err, ERR_INVALID, "invalid metric name");

    struct exposition_family *family = family_of(reader, name);
    struct str bound_label = exposition_bound_label(family),
               suffix = str_from(name, family->name.n);
    /* A sample fixes the type of its family, so that a later TYPE line is an error. */
    family->has_type = true;
    if (!extract_bound(reader, bound_label, &bound))
        return false;

    skip_blanks(reader);
    struct str word = read_word(reader);
    if (!parse_float(word, &value))
        return err_set(reader->err, ERR_INVALID, "expected float as value, got %s",
                       bind_quote(word).text);

    struct exposition_metric *metric = metric_of(reader, family);
    bool is_histogram = str_eq(bound_label, STR("le"));
    if (bound_label.n == 0 || str_eq(suffix, STR("_sum"))) {
        metric->value = value;
    } else if (str_eq(suffix, STR("_count"))) {
        if (is_histogram && value < 0)
            return err_set(reader->err, ERR_INVALID, "negative count for histogram %s",
                           bind_quote(family->name).text);
        metric->count = value;
    } else if (!isnan(bound)) {
        if (is_histogram && value < 0)
            return err_set(reader->err, ERR_INVALID, "negative bucket population for histogram %s",
                           bind_quote(family->name).text);
        struct exposition_part *part = ARENA_NEW(reader->arena, struct exposition_part);
        *part = (struct exposition_part){ .bound = bound, .value = value };
        if (metric->parts)
            metric->last_part->next = part;
        else
            metric->parts = part;
        metric->last_part = part;
        metric->parts_count++;
    }

    return reader->rest.n == 0 || read_time(reader, &metric->t);
}

bool exposition_parse(struct arena *arena, struct str text, struct exposition_family **out,
                      struct err *err)
{
    struct reader reader = { .arena = arena, .err = err, .end = out };
    const char *end = text.p + text.n;
    size_t line_number = 0;
    bool ok = true;
    *out = NULL;

    while (ok && str_split(&text, '\n', &reader.rest)) {
        line_number++;
        if (skip_blanks(&reader) == '\n')
            continue;
        /* A line that reaches the end of the text lacks its final newline. */
        if (reader.rest.p + reader.rest.n == end)
            ok = err_set(err, ERR_INVALID, "unexpected end of input stream");
        else
            ok = peek(&reader) == '#' ? read_comment(&reader) : read_sample(&reader);
    }

    map_deinit(&reader.families);
    map_deinit(&reader.compounds);
    mem_free(reader.labels);
    buf_deinit(&reader.scratch);
    return ok || err_wrap(err, "text format parsing error in line %zu", line_number);
}
