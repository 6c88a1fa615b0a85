/* A line-by-line parser of the Prometheus text format for `check metrics` and `push metrics`. The
 * header describes how it differs from the scrape parser. Syntax errors have promtool's wording. */
#include "cmd/tocsinctl/promtool_exposition_int.h"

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
    struct exposition_family **end;
    struct label *labels; /* The labels of the current line. */
    size_t labels_count, labels_capacity;
    struct buf scratch;
};

/* ---- Tokens ---- */

static char peek(const struct reader *r)
{
    return r->rest.n ? r->rest.p[0] : '\n';
}

static struct str consume(struct reader *r, size_t n)
{
    struct str consumed = str_sub(r->rest, 0, n);
    r->rest = str_from(r->rest, n);
    return consumed;
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* Skips spaces and tabs, and returns the next character without consuming it. */
static char skip_blanks(struct reader *r)
{
    while (is_blank(peek(r)))
        consume(r, 1);
    return peek(r);
}

static struct str read_word(struct reader *r)
{
    size_t n = 0;
    while (n < r->rest.n && !is_blank(r->rest.p[n]))
        n++;
    return consume(r, n);
}

/* Reads and unescapes text up to the character `end`, which is not consumed, or to the end of the
 * line. */
static bool read_escaped(struct reader *r, char end, struct str *out)
{
    buf_reset(&r->scratch);
    for (; r->rest.n && peek(r) != end; consume(r, 1)) {
        char c = peek(r);
        if (c == '\\') {
            consume(r, 1);
            c = peek(r);
            if (c != '\\' && c != '"' && c != 'n')
                return err_set(r->err, ERR_INVALID, "invalid escape sequence '\\%c'", c);
            c = c == 'n' ? '\n' : c;
        }
        buf_byte(&r->scratch, c);
    }
    *out = arena_str(r->arena, buf_view(&r->scratch));
    return true;
}

static bool read_quoted(struct reader *r, const char *what, struct str *out)
{
    consume(r, 1);
    if (!read_escaped(r, '"', out))
        return false;
    if (consume(r, 1).n == 0)
        return err_set(r->err, ERR_INVALID, "%s %s contains unescaped new-line", what,
                       bind_quote(*out).text);
    return utf8_valid(*out) ||
           err_set(r->err, ERR_INVALID, "invalid %s %s", what, bind_quote(*out).text);
}

enum name_of { OF_METRIC, OF_LABEL };

/* Reads a quoted or unquoted name. *out is empty if no name starts here. */
static bool read_name(struct reader *r, enum name_of of, struct str *out)
{
    size_t n = 0;
    if (peek(r) == '"')
        return read_quoted(r, of == OF_METRIC ? "metric name" : "label name", out);

    for (; n < r->rest.n; n++) {
        char c = r->rest.p[n];
        if (!ascii_is_alpha(c) && c != '_' && !(n && ascii_is_digit(c)) &&
            !(of == OF_METRIC && c == ':'))
            break;
    }
    *out = consume(r, n);
    return true;
}

/* Parses a float, but rejects the hexadecimal form. */
static bool parse_float(struct str s, double *v)
{
    return str_find_byte(s, 'p') == STR_NPOS && str_find_byte(s, 'P') == STR_NPOS &&
           num_parse_f64(s, v, NULL);
}

/* ---- Families ---- */

struct str exposition_bound_label(const struct exposition_family *f)
{
    if (f->type == EXPFMT_TYPE_HISTOGRAM || f->type == EXPFMT_GAUGE_HISTOGRAM)
        return STR("le");
    return f->type == EXPFMT_SUMMARY ? STR("quantile") : STR_EMPTY;
}

/* Returns the family of a metric name, and creates it if necessary. x_count and x_sum belong to a
 * histogram or summary x, and x_bucket belongs to a histogram x. */
static struct exposition_family *family_of(struct reader *r, struct str name)
{
    static const struct str suffixes[] = { STR_INIT("_bucket"), STR_INIT("_count"),
                                           STR_INIT("_sum") };
    struct exposition_family *f = map_get(&r->families, name);
    for (size_t i = 0; !f && i < ARRAY_LEN(suffixes); i++) {
        f = str_ends(name, suffixes[i])
                ? map_get(&r->families, str_sub(name, 0, name.n - suffixes[i].n))
                : NULL;
        if (f && (exposition_bound_label(f).n == 0 || (f->type == EXPFMT_SUMMARY && i == 0)))
            f = NULL;
    }

    if (!f) {
        f = ARENA_NEW(r->arena, struct exposition_family);
        f->name = name;
        map_put(&r->families, name, f);
    }
    return f;
}

static bool read_type(struct reader *r, struct exposition_family *f)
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

    if (f->has_type)
        return err_set(r->err, ERR_INVALID,
                       "second TYPE line for metric name %s, or TYPE reported after samples",
                       bind_quote(f->name).text);

    f->has_type = true;
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        f->type = types[i].type;
        if (str_eq_nocase(r->rest, types[i].word))
            return true;
    }
    return err_set(r->err, ERR_INVALID, "unknown metric type %s", bind_quote(r->rest).text);
}

/* Reads a line that starts with "#". Comments other than HELP and TYPE are ignored. */
static bool read_comment(struct reader *r)
{
    consume(r, 1);
    skip_blanks(r);
    struct str keyword = read_word(r), name;
    bool is_help = str_eq(keyword, STR("HELP"));
    if (!is_help && !str_eq(keyword, STR("TYPE")))
        return true;

    skip_blanks(r);
    if (!read_name(r, OF_METRIC, &name))
        return false;
    if (r->rest.n && (name.n == 0 || !is_blank(peek(r))))
        return err_set(r->err, ERR_INVALID, "invalid metric name in comment");
    if (skip_blanks(r) == '\n')
        return true;

    struct exposition_family *f = family_of(r, name);
    if (!is_help)
        return read_type(r, f);
    if (f->has_help)
        return err_set(r->err, ERR_INVALID, "second HELP line for metric name %s",
                       bind_quote(f->name).text);
    f->has_help = true;
    return read_escaped(r, '\n', &f->help);
}

/* ---- Samples ---- */

/* Sets an error that quotes the next character, and returns false. */
static bool unexpected(struct reader *r, const char *what)
{
    const char c = peek(r);
    struct str quoted = arena_printf(r->arena, "%s", bind_quote(str_of(&c, 1)).text);
    return err_set(r->err, ERR_INVALID, "%s '%.*s'", what,
                   STR_ARG(c == '"' ? STR("\"") : str_sub(quoted, 1, quoted.n - 2)));
}

/* Reads the value of a label, starting at the "=" after its name. */
static bool read_label(struct reader *r, struct str metric, struct str name)
{
    struct str value;
    if (str_eq(name, STR("__name__")))
        return err_set(r->err, ERR_INVALID, "label name \"__name__\" is reserved");
    if (r->labels_count == EXPFMT_LABELS_MAX)
        return err_set(r->err, ERR_LIMIT, "more than %d labels", EXPFMT_LABELS_MAX);
    for (size_t i = 0; i < r->labels_count; i++)
        if (str_eq(r->labels[i].name, name))
            return err_set(r->err, ERR_INVALID, "duplicate label names for metric %s",
                           bind_quote(metric).text);

    consume(r, 1);
    if (skip_blanks(r) != '"')
        return unexpected(r, "expected '\"' at start of label value, found");
    if (!read_quoted(r, "label value", &value))
        return false;

    MEM_RESERVE(r->labels, r->labels_capacity, r->labels_count + 1);
    r->labels[r->labels_count++] = (struct label){ name, value };
    return skip_blanks(r) == ',' || peek(r) == '}' ||
           err_set(r->err, ERR_INVALID, "unexpected end of label value %s", bind_quote(value).text);
}

/* Reads the label list. It may contain the metric name if none preceded the brace. */
static bool read_braces(struct reader *r, struct str *metric)
{
    while (consume(r, 1).p[0] != '}') {
        struct str name;
        if (skip_blanks(r) == '}')
            continue;
        if (!read_name(r, OF_LABEL, &name))
            return false;
        if (name.n == 0)
            return err_set(r->err, ERR_INVALID, "invalid label name for metric %s",
                           bind_quote(*metric).text);

        char next = skip_blanks(r);
        if (metric->n == 0 && (next == ',' || next == '}'))
            *metric = name;
        else if (next != '=')
            return unexpected(r, "expected '=' after label name, found");
        else if (!read_label(r, *metric, name))
            return false;
    }
    return true;
}

/* Removes the "le" or "quantile" label from the current labels and parses it into *bound. *bound is
 * NaN if the label is absent. */
static bool extract_bound(struct reader *r, struct str bound_label, double *bound)
{
    size_t n = 0;
    *bound = NAN;
    for (size_t i = 0; i < r->labels_count; i++) {
        struct label l = r->labels[i];
        if (!str_eq(l.name, bound_label))
            r->labels[n++] = l;
        else if (!parse_float(l.value, bound))
            return err_set(r->err, ERR_INVALID, "expected float as value for '%.*s' label, got %s",
                           STR_ARG(bound_label), bind_quote(l.value).text);
    }
    r->labels_count = n;
    return true;
}

/* Returns the metric for the current labels. The lines of one histogram or summary share a metric,
 * and every other line creates a new one. */
static struct exposition_metric *metric_of(struct reader *r, struct exposition_family *f)
{
    struct labels labels = labels_copy(r->arena, (struct labels){ r->labels, r->labels_count });
    bool compound = exposition_bound_label(f).n > 0;

    buf_reset(&r->scratch);
    go_quote(&r->scratch, f->name);
    labels_write_prometheus(&r->scratch, labels_normalize(r->labels, r->labels_count));
    struct exposition_metric *m = compound ? map_get(&r->compounds, buf_view(&r->scratch)) : NULL;
    if (m)
        return m;

    m = ARENA_NEW(r->arena, struct exposition_metric);
    m->labels = labels;
    if (compound)
        map_put(&r->compounds, arena_str(r->arena, buf_view(&r->scratch)), m);

    if (f->metrics_count++ == 0) {
        *r->end = f;
        r->end = &f->next;
    }
    *(f->metrics ? &f->last_metric->next : &f->metrics) = m;
    return f->last_metric = m;
}

static bool read_time(struct reader *r, wall_ms *t)
{
    skip_blanks(r);
    struct str word = read_word(r);
    if (!num_parse_i64(word, 10, t))
        return err_set(r->err, ERR_INVALID, "expected integer as timestamp, got %s",
                       bind_quote(word).text);
    return r->rest.n == 0 || err_set(r->err, ERR_INVALID, "spurious string after timestamp: %s",
                                     bind_quote(r->rest).text);
}

static bool read_sample(struct reader *r)
{
    struct str name;
    double v, bound;
    r->labels_count = 0;

    if (!read_name(r, OF_METRIC, &name) || (skip_blanks(r) == '{' && !read_braces(r, &name)))
        return false;
    if (name.n == 0)
        return err_set(r->err, ERR_INVALID, "invalid metric name");

    struct exposition_family *f = family_of(r, name);
    struct str bound_label = exposition_bound_label(f), suffix = str_from(name, f->name.n);
    f->has_type = true;
    if (!extract_bound(r, bound_label, &bound))
        return false;

    skip_blanks(r);
    struct str word = read_word(r);
    if (!parse_float(word, &v))
        return err_set(r->err, ERR_INVALID, "expected float as value, got %s",
                       bind_quote(word).text);

    struct exposition_metric *m = metric_of(r, f);
    bool counts = str_eq(bound_label, STR("le"));
    if (bound_label.n == 0 || str_eq(suffix, STR("_sum"))) {
        m->value = v;
    } else if (str_eq(suffix, STR("_count"))) {
        if (counts && v < 0)
            return err_set(r->err, ERR_INVALID, "negative count for histogram %s",
                           bind_quote(f->name).text);
        m->count = v;
    } else if (!isnan(bound)) {
        if (counts && v < 0)
            return err_set(r->err, ERR_INVALID, "negative bucket population for histogram %s",
                           bind_quote(f->name).text);
        struct exposition_part *part = ARENA_NEW(r->arena, struct exposition_part);
        *part = (struct exposition_part){ .bound = bound, .value = v };
        *(m->parts ? &m->last_part->next : &m->parts) = part;
        m->last_part = part;
        m->parts_count++;
    }

    return r->rest.n == 0 || read_time(r, &m->t);
}

bool exposition_parse(struct arena *a, struct str text, struct exposition_family **out,
                      struct err *err)
{
    struct reader r = { .arena = a, .err = err, .end = out };
    const char *end = text.p + text.n;
    size_t number = 0;
    bool ok = true;
    *out = NULL;

    while (ok && str_split(&text, '\n', &r.rest)) {
        number++;
        if (skip_blanks(&r) == '\n')
            continue;
        if (r.rest.p + r.rest.n == end)
            ok = err_set(err, ERR_INVALID, "unexpected end of input stream");
        else
            ok = peek(&r) == '#' ? read_comment(&r) : read_sample(&r);
    }

    map_deinit(&r.families);
    map_deinit(&r.compounds);
    mem_free(r.labels);
    buf_deinit(&r.scratch);
    return ok || err_wrap(err, "text format parsing error in line %zu", number);
}
