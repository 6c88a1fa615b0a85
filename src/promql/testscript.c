/* Parses and runs PromQL test scripts. Commands run in order on one store, and results are compared
 * with the script's expectations.
 *
 * Each instant query is run in several ways that must agree: as written, and at other evaluation
 * times with `@ T` added to all selectors. Each of these variants is also run as the middle step of
 * a range query. Annotations are compared only for the instant queries. */
#include "promql/testscript.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/storage/memory.h"
#include "promql/eval_int.h"
#include "promql/parse_int.h"

#include <math.h>

#define SCRIPT_FEATURES                                                                            \
    (PROMQL_EXPERIMENTAL_FUNCTIONS | PROMQL_DELAYED_NAME_REMOVAL | PROMQL_EXTENDED_RANGES |        \
     PROMQL_FILL_MODIFIERS | PROMQL_START_TIMES)
#define SCRIPT_SAMPLES_MAX 10000
#define EXPECTS_MAX        64
#define EPSILON            1e-6
#define RANGE_STEP_MS      60000

struct script {
    struct str text; /* The unread input. */
    size_t line_number;
    struct arena arena; /* Reset after each command. */
    struct storage *store;
    struct buf *report;
    struct testscript_counts *counts;
    struct err *err;
};

enum expect_kind { EXPECT_ANY, EXPECT_MESSAGE, EXPECT_REGEX };
struct expect {
    enum expect_kind kind;
    struct str text;
};
struct expects {
    struct expect v[EXPECTS_MAX];
    size_t n;
};

/* One eval command and its expectations. */
struct block {
    struct str query;
    size_t line_number;
    bool is_range, range_vector;
    int64_t from, to, step; /* An instant query has from == to. */
    int64_t vector_from;
    struct expects fail, warn, info;
    bool no_warn, no_info, ordered;
    bool scalar_expected, string_expected;
    double scalar;
    struct str string;
    struct script_line *lines;
    size_t lines_count, lines_capacity;
};

/* ---- Reading lines ---- */

/* Reads the next line and trims it. A comment is returned as an empty line. */
static bool next_line(struct script *s, struct str *line)
{
    if (!str_split(&s->text, '\n', line))
        return false;
    s->line_number++;
    *line = str_trim(*line);
    if (line->n && line->p[0] == '#')
        *line = STR_EMPTY;
    return true;
}

static bool PRINTF_LIKE(2, 3) script_fail(struct script *s, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(s->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    s->err->line = (uint32_t)s->line_number;
    return err_wrap(s->err, "line %zu", s->line_number);
}

static struct str next_word(struct str *line)
{
    size_t n = 0;
    *line = str_trim(*line);
    while (n < line->n && !ascii_is_space(line->p[n]))
        n++;
    struct str word = str_sub(*line, 0, n);
    *line = str_trim(str_from(*line, n));
    return word;
}

/* Consumes a duration or a number of seconds. */
static bool parse_time_ms(struct script *s, struct str *line, int64_t *ms)
{
    struct str word = next_word(line);
    struct err err = { 0 };
    double v;
    if (duration_parse_signed(word, ms, &err))
        return true;
    if (num_parse_f64(word, &v, NULL) && fabs(v) < 1e12) {
        *ms = (int64_t)(v * 1000);
        return true;
    }
    return script_fail(s, "bad time \"%.*s\"", STR_ARG(word));
}

static bool expect_keyword(struct script *s, struct str *line, const char *word)
{
    struct str got = next_word(line);
    return str_eq_nocase(got, str_c(word)) ||
           script_fail(s, "expected \"%s\", got \"%.*s\"", word, STR_ARG(got));
}

/* ---- load ---- */

struct loaded {
    struct script_line line;
    struct script_line starts; /* Valid if is_start_times is set. */
};

/* Stores the samples of one line at intervals of gap milliseconds, starting at 0. */
static bool append_line(struct script *s, const struct loaded *loaded, int64_t gap)
{
    const struct script_line *l = &loaded->line,
                             *starts = loaded->starts.is_start_times ? &loaded->starts : NULL;
    if (starts && starts->n != l->n)
        return script_fail(s, "%zu start times for %zu samples", starts->n, l->n);

    for (size_t i = 0; i < l->n; i++) {
        int64_t t = (int64_t)i * gap;
        struct err err = { 0 };
        if (l->v[i].omitted)
            continue;
        int64_t start = starts && starts->has_start[i] ? t + starts->starts[i] : 0;
        const struct memory_sample sample = {
            .t = t, .start_ms = start, .v = l->v[i].v, .h = l->v[i].h
        };
        if (!memory_storage_load(s->store, l->labels, &sample, &err))
            return script_fail(s, "cannot load: %s", err.text);
    }
    return true;
}

/* ---- load_with_nhcb ---- */

struct classic {
    struct labels labels; /* Has the base name and no `le` label. */
    struct {
        double upper;
        const struct script_line *line;
    } *buckets;
    size_t buckets_count, capacity;
    const struct script_line *count, *sum;
};

static struct classic *classic_of(struct script *s, struct classic *v, size_t *n,
                                  struct labels labels)
{
    for (size_t i = 0; i < *n; i++)
        if (labels_eq(v[i].labels, labels))
            return &v[i];
    struct classic *c = &v[(*n)++];
    *c = (struct classic){ .labels = labels_copy(&s->arena, labels) };
    return c;
}

static struct labels classic_labels(struct script *s, struct labels ls, struct str base)
{
    struct label *v = arena_alloc_array(&s->arena, ls.n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++) {
        if (str_eq(ls.v[i].name, STR("le")))
            continue;
        v[n] = ls.v[i];
        if (str_eq(v[n].name, STR("__name__")))
            v[n].value = base;
        n++;
    }
    return (struct labels){ v, n };
}

/* Groups the _bucket, _count and _sum lines into classic histograms with sorted buckets. */
static void collect_classic(struct script *s, const struct loaded *lines, size_t lines_count,
                            struct classic *v, size_t *n)
{
    for (size_t i = 0; i < lines_count; i++) {
        struct str name = labels_get(lines[i].line.labels, STR("__name__"));
        static const struct str suffixes[] = { STR_INIT("_bucket"), STR_INIT("_count"),
                                               STR_INIT("_sum") };
        for (size_t k = 0; k < ARRAY_LEN(suffixes); k++) {
            if (!str_ends(name, suffixes[k]))
                continue;

            double upper = 0;
            bool range = false;
            if (k == 0 &&
                ((!num_parse_f64(labels_get(lines[i].line.labels, STR("le")), &upper, &range) &&
                  !range) ||
                 isnan(upper)))
                continue;

            struct labels ls =
                classic_labels(s, lines[i].line.labels, str_sub(name, 0, name.n - suffixes[k].n));
            struct classic *c = classic_of(s, v, n, ls);
            if (k == 1)
                c->count = &lines[i].line;
            else if (k == 2)
                c->sum = &lines[i].line;
            if (k != 0)
                continue;

            size_t at = 0;
            while (at < c->buckets_count && c->buckets[at].upper < upper)
                at++;
            if (at < c->buckets_count && c->buckets[at].upper == upper)
                continue;
            ARENA_RESERVE(&s->arena, c->buckets, c->capacity, c->buckets_count + 1);
            for (size_t m = c->buckets_count; m > at; m--)
                c->buckets[m] = c->buckets[m - 1];
            c->buckets[at].upper = upper;
            c->buckets[at].line = &lines[i].line;
            c->buckets_count++;
        }
    }
}

static bool value_at(const struct script_line *l, size_t i, double *v)
{
    if (!l || i >= l->n || l->v[i].omitted || l->v[i].h)
        return false;
    memcpy(v, &l->v[i].v, sizeof *v);
    return true;
}

/* Converts position i of a classic histogram to a native one with custom buckets. Sets *any to
 * false if no series has a sample there. */
static bool convert_step(struct script *s, const struct classic *c, size_t i, bool *any,
                         struct float_histogram *out)
{
    size_t most = c->buckets_count + 1, n = 0;
    double *bounds = arena_alloc_array(&s->arena, most, sizeof *bounds),
           *counts = arena_alloc_array(&s->arena, most, sizeof *counts);
    double cumulative = 0, count = 0, sum = 0, v, inf_count = 0;
    bool has_inf = false, stale = false, has_count = value_at(c->count, i, &count),
         has_sum = value_at(c->sum, i, &sum);
    *any = has_count || has_sum;
    stale = (has_count && is_stale_nan(count)) || (has_sum && is_stale_nan(sum));

    for (size_t k = 0; k < c->buckets_count; k++) {
        if (!value_at(c->buckets[k].line, i, &v))
            continue;
        *any = true;
        stale |= is_stale_nan(v);
        if (isinf(c->buckets[k].upper) && c->buckets[k].upper > 0) {
            has_inf = true;
            inf_count = v;
            continue;
        }

        if (v < cumulative && !stale)
            return script_fail(s, "buckets are not cumulative");
        bounds[n] = c->buckets[k].upper;
        counts[n++] = v - cumulative;
        cumulative = v;
    }

    if (!*any)
        return true;
    double total = has_count ? count : has_inf ? inf_count : cumulative;
    if (!stale && ((has_inf && has_count && inf_count != count) || total < cumulative))
        return script_fail(s, "the count does not agree with the buckets");
    counts[n] = total - cumulative;

    struct histogram_span *span = ARENA_NEW(&s->arena, struct histogram_span);
    *span = (struct histogram_span){ 0, u32_from_size(n + 1) };
    *out = (struct float_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                     .count = total,
                                     .sum = sum,
                                     .positive = { span, 1, counts, n + 1 },
                                     .custom_values = bounds,
                                     .custom_values_count = n };
    if (stale)
        out->sum = stale_nan();
    float_histogram_compact(&s->arena, out);
    return true;
}

static bool load_classic(struct script *s, const struct loaded *lines, size_t n, int64_t gap)
{
    struct classic *v = arena_alloc_array(&s->arena, n + 1, sizeof *v);
    size_t count = 0;
    collect_classic(s, lines, n, v, &count);

    for (size_t k = 0; k < count; k++) {
        const struct classic *c = &v[k];
        size_t steps = c->count ? c->count->n : 0;
        if (c->sum && c->sum->n > steps)
            steps = c->sum->n;
        for (size_t b = 0; b < c->buckets_count; b++)
            if (c->buckets[b].line->n > steps)
                steps = c->buckets[b].line->n;

        for (size_t i = 0; i < steps; i++) {
            bool any;
            struct float_histogram h;
            struct err err = { 0 };
            if (!convert_step(s, c, i, &any, &h))
                return false;
            if (!any)
                continue;
            const struct memory_sample sample = { .t = (int64_t)i * gap, .h = &h };
            if (!memory_storage_load(s->store, c->labels, &sample, &err))
                return script_fail(s, "cannot load: %s", err.text);
        }
    }
    return true;
}

/* Runs a load command. A later line replaces an earlier one that has the same labels. */
static bool run_load(struct script *s, struct str rest, bool nhcb)
{
    int64_t gap;
    struct str line;
    struct loaded *lines = NULL;
    size_t n = 0, capacity = 0;
    if (!parse_time_ms(s, &rest, &gap))
        return false;

    struct script_line starts = { 0 }; /* Applies to the next line. */
    while (next_line(s, &line) && line.n) {
        struct script_line l;
        struct err err = { 0 };
        if (!script_line_parse(&s->arena, line, &l, &err))
            return script_fail(s, "%s", err.text);
        if (l.is_start_times) {
            starts = l;
            continue;
        }

        ARENA_RESERVE(&s->arena, lines, capacity, n + 1);
        size_t at = 0;
        while (at < n && !labels_eq(lines[at].line.labels, l.labels))
            at++;
        lines[at] = (struct loaded){ l, labels_eq(starts.labels, l.labels)
                                            ? starts
                                            : (struct script_line){ .n = 0 } };
        starts = (struct script_line){ .n = 0 };
        n += at == n;
    }

    for (size_t i = 0; i < n; i++)
        if (!append_line(s, &lines[i], gap))
            return false;
    return !nhcb || load_classic(s, lines, n, gap);
}

/* ---- eval: parsing expectations ---- */

static bool add_expect(struct script *s, struct expects *list, struct str rest)
{
    struct expect e = { .kind = EXPECT_ANY };
    if (list->n == EXPECTS_MAX)
        return script_fail(s, "more than %d expectations", EXPECTS_MAX);
    if (str_starts(rest, STR("msg:"))) {
        e.kind = EXPECT_MESSAGE;
        e.text = str_trim(str_from(rest, 4));
    } else if (str_starts(rest, STR("regex:"))) {
        e.kind = EXPECT_REGEX;
        e.text = str_trim(str_from(rest, 6));
    } else if (rest.n) {
        return script_fail(s, "bad expectation \"%.*s\"", STR_ARG(rest));
    }
    list->v[list->n++] = e;
    return true;
}

static bool read_expect(struct script *s, struct block *b, struct str rest)
{
    struct str what = next_word(&rest);
    if (str_eq(what, STR("ordered")))
        b->ordered = true;
    else if (str_eq(what, STR("no_warn")))
        b->no_warn = true;
    else if (str_eq(what, STR("no_info")))
        b->no_info = true;
    else if (str_eq(what, STR("fail")))
        return add_expect(s, &b->fail, rest);
    else if (str_eq(what, STR("warn")))
        return add_expect(s, &b->warn, rest);
    else if (str_eq(what, STR("info")))
        return add_expect(s, &b->info, rest);
    else if (str_eq(what, STR("string"))) {
        struct buf text = { 0 };
        bool ok = go_unquote(&text, rest, true);
        b->string_expected = true;
        b->string = arena_str_take(&s->arena, &text);
        return ok || script_fail(s, "bad string %.*s", STR_ARG(rest));
    } else if (str_eq(what, STR("range"))) {
        b->range_vector = true;
        return expect_keyword(s, &rest, "vector") && expect_keyword(s, &rest, "from") &&
               parse_time_ms(s, &rest, &b->vector_from) && expect_keyword(s, &rest, "to") &&
               parse_time_ms(s, &rest, &b->to) && expect_keyword(s, &rest, "step") &&
               parse_time_ms(s, &rest, &b->step);
    } else {
        return script_fail(s, "unknown expectation \"%.*s\"", STR_ARG(what));
    }
    return true;
}

static bool read_result_line(struct script *s, struct block *b, struct str line)
{
    ARENA_RESERVE(&s->arena, b->lines, b->lines_capacity, b->lines_count + 1);
    struct err err = { 0 };
    return script_line_parse(&s->arena, line, &b->lines[b->lines_count++], &err) ||
           script_fail(s, "%s", err.text);
}

/* Stores a line that can only be the last of its block: a scalar result, or the older notation for
 * an expected error. The latter replaces all earlier expectations of an error. Returns false for
 * any other line. */
static bool read_closing_line(struct block *b, struct str line)
{
    static const struct {
        struct str keyword;
        enum expect_kind kind;
    } errors[] = {
        { STR_INIT("expected_fail_message"), EXPECT_MESSAGE },
        { STR_INIT("expected_fail_regexp"), EXPECT_REGEX },
    };
    struct str text = line, keyword = next_word(&text);

    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        if (str_eq(keyword, errors[i].keyword)) {
            b->fail = (struct expects){ .v = { { errors[i].kind, text } }, .n = 1 };
            return true;
        }
    }

    double number;
    if (!parse_number_text(line, &number))
        return false;
    b->scalar = number;
    b->scalar_expected = true;
    return true;
}

/* Reads the lines after an eval command into b, up to an empty line or a closing line. */
static bool read_block(struct script *s, struct block *b)
{
    struct str line;
    bool ok = true;

    while (ok && next_line(s, &line) && line.n && !read_closing_line(b, line)) {
        struct str rest = line;
        ok = str_eq(next_word(&rest), STR("expect")) ? read_expect(s, b, rest)
                                                     : read_result_line(s, b, line);
    }
    return ok;
}

/* ---- eval: comparing results ---- */

struct outcome {
    struct promql_result *result; /* NULL if the query failed. */
    struct err err;
};

/* Appends a description to why and returns false. */
static bool PRINTF_LIKE(2, 3) mismatch(struct buf *why, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(why, fmt, ap);
    va_end(ap);
    return false;
}

static bool text_matches(const struct expect *e, struct str text)
{
    if (e->kind == EXPECT_ANY)
        return true;
    if (e->kind == EXPECT_MESSAGE)
        return str_eq(e->text, text);
    struct err err = { 0 };
    struct regex *re = regex_compile(e->text, 0, &err);
    bool ok = re && regex_match(re, text);
    regex_release(re);
    return ok;
}

/* Matches an annotation with or without its suffix. The suffix is the position, such as " (1:25)",
 * which in the monotonicity annotation follows details about the buckets. Prometheus's scripts
 * include the suffix in some releases only. */
static bool annotation_matches(const struct expect *e, struct str text)
{
    size_t end = str_find(text, STR(", from buckets ")), position = str_rfind_byte(text, '(');
    if (end == STR_NPOS && position != STR_NPOS &&
        str_eq(str_trim_set(str_from(text, position + 1), STR("0123456789:")), STR(")")))
        end = position - 1;
    return text_matches(e, text) || (end != STR_NPOS && text_matches(e, str_sub(text, 0, end)));
}

/* Checks that every expectation matches an annotation and, if there are expectations, that every
 * annotation matches one. */
static bool check_annotations(const struct expects *want, bool none, const struct str_list *got,
                              const char *what, struct buf *why)
{
    if (none && got->n)
        return mismatch(why, "unexpected %s: %.*s", what, STR_ARG(got->v[0]));

    for (size_t i = 0; i < want->n; i++) {
        bool found = false;
        for (size_t k = 0; k < got->n; k++)
            found |= annotation_matches(&want->v[i], got->v[k]);
        if (!found)
            return mismatch(why, "expected %s \"%.*s\", got %zu: %.*s", what,
                            STR_ARG(want->v[i].text), got->n,
                            STR_ARG(got->n ? got->v[0] : STR_EMPTY));
    }

    for (size_t k = 0; want->n && k < got->n; k++) {
        bool found = false;
        for (size_t i = 0; i < want->n; i++)
            found |= annotation_matches(&want->v[i], got->v[k]);
        if (!found)
            return mismatch(why, "unexpected %s: %.*s", what, STR_ARG(got->v[k]));
    }
    return true;
}

static bool near(double a, double b)
{
    return math_almost_equal(a, b, EPSILON);
}

static bool sides_near(const struct float_side *a, const struct float_side *b)
{
    if (a->buckets_count != b->buckets_count || a->spans_count != b->spans_count)
        return false;
    for (size_t i = 0; i < a->spans_count; i++)
        if (a->spans[i].offset != b->spans[i].offset || a->spans[i].length != b->spans[i].length)
            return false;
    for (size_t i = 0; i < a->buckets_count; i++)
        if (!near(a->buckets[i], b->buckets[i]))
            return false;
    return true;
}

static bool histograms_near(struct script *s, const struct script_item *want,
                            const struct float_histogram *got)
{
    struct float_histogram a, b;
    float_histogram_copy(&s->arena, want->h, &a);
    float_histogram_copy(&s->arena, got, &b);
    float_histogram_compact(&s->arena, &a);
    float_histogram_compact(&s->arena, &b);

    if (a.schema != b.schema || a.custom_values_count != b.custom_values_count)
        return false;
    for (size_t i = 0; i < a.custom_values_count; i++)
        if (a.custom_values[i] != b.custom_values[i])
            return false;
    if (want->hint_stated && a.hint != b.hint)
        return false;

    return a.zero_threshold == b.zero_threshold && near(a.zero_count, b.zero_count) &&
           near(a.count, b.count) && near(a.sum, b.sum) && sides_near(&a.positive, &b.positive) &&
           sides_near(&a.negative, &b.negative);
}

static void show_sample(struct buf *out, bool present, const struct float_histogram *h, double v)
{
    if (!present)
        buf_c(out, "nothing");
    else if (h)
        float_histogram_write(out, h);
    else
        num_write_f64(out, v, 'g', -1);
}

/* Compares the sample of p at time t with want, which is NULL if no sample is expected. */
static bool check_point(struct script *s, const struct promql_series *p, int64_t t,
                        const struct script_item *want, struct buf *why)
{
    size_t i = 0, k = 0;
    while (i < p->n && p->t[i] != t)
        i++;
    while (k < p->hn && p->ht[k] != t)
        k++;

    bool has_float = i < p->n, has_histogram = k < p->hn, ok;
    if (!want || want->omitted)
        ok = !has_float && !has_histogram;
    else if (want->h)
        ok = has_histogram && !has_float && histograms_near(s, want, p->h[k]);
    else
        ok = has_float && !has_histogram && near(want->v, p->v[i]);
    if (ok)
        return true;

    labels_write_prometheus(why, p->labels);
    mismatch(why, " at %lld: want ", (long long)t);
    show_sample(why, want && !want->omitted, want ? want->h : NULL, want ? want->v : 0);
    buf_c(why, ", got ");
    show_sample(why, has_float || has_histogram, !has_float && has_histogram ? p->h[k] : NULL,
                has_float ? p->v[i] : 0);
    return false;
}

static const struct promql_series *find_series(const struct promql_result *r, struct labels ls)
{
    for (size_t i = 0; i < r->n; i++)
        if (labels_eq(r->series[i].labels, ls))
            return &r->series[i];
    return NULL;
}

/* Appends a description and a label set to why and returns false. */
static bool mismatch_of(struct buf *why, const char *what, struct labels ls)
{
    buf_c(why, what);
    labels_write_prometheus(why, ls);
    return false;
}

static bool check_vector(struct script *s, const struct block *b, const struct promql_result *r,
                         int64_t t, bool ordered, struct buf *why)
{
    size_t present = 0;
    for (size_t i = 0; i < r->n; i++) {
        bool here = false;
        for (size_t k = 0; k < r->series[i].n; k++)
            here |= r->series[i].t[k] == t;
        for (size_t k = 0; k < r->series[i].hn; k++)
            here |= r->series[i].ht[k] == t;
        present += here;
    }

    for (size_t i = 0; i < b->lines_count; i++) {
        const struct script_line *l = &b->lines[i];
        const struct promql_series *p = find_series(r, l->labels);
        if (!p) {
            mismatch_of(why, "missing ", l->labels);
            return r->n && mismatch_of(why, ", got ", r->series[0].labels);
        }
        if (ordered && (size_t)(p - r->series) != i)
            return mismatch_of(why, "wrong order at ", l->labels);
        if (!check_point(s, p, t, l->n ? &l->v[0] : NULL, why))
            return false;
    }

    if (present != b->lines_count) {
        mismatch(why, "want %zu elements, got %zu", b->lines_count, present);
        for (size_t i = 0; i < r->n && i < 5; i++)
            mismatch_of(why, " ", r->series[i].labels);
        return false;
    }
    return true;
}

static bool check_matrix(struct script *s, const struct block *b, const struct promql_result *r,
                         struct buf *why)
{
    int64_t from = b->range_vector ? b->vector_from : b->from;
    size_t steps = b->step > 0 ? (size_t)((b->to - from) / b->step) + 1 : 1, expected = 0;

    for (size_t i = 0; i < b->lines_count; i++) {
        const struct script_line *l = &b->lines[i];
        const struct promql_series *p = find_series(r, l->labels);
        size_t count = 0;
        for (size_t k = 0; k < l->n; k++)
            count += !l->v[k].omitted;
        expected += count > 0;

        if (!p && count)
            return mismatch_of(why, "missing ", l->labels);
        for (size_t k = 0; p && k < steps; k++)
            if (!check_point(s, p, from + (int64_t)k * b->step, k < l->n ? &l->v[k] : NULL, why))
                return false;
        if (p && p->n + p->hn != count) {
            labels_write_prometheus(why, l->labels);
            mismatch(why, ": want %zu points, got %zu", count, p->n + p->hn);
            return false;
        }
    }

    if (r->n != expected)
        return mismatch(why, "want %zu series, got %zu", expected, r->n);
    for (size_t i = 1; i < r->n; i++) {
        if (labels_cmp_prometheus(r->series[i - 1].labels, r->series[i].labels) > 0)
            return mismatch(why, "series are not sorted");
    }
    return true;
}

static bool check_result(struct script *s, const struct block *b, const struct promql_result *r,
                         struct buf *why)
{
    if (b->is_range)
        return check_matrix(s, b, r, why);
    if (b->string_expected || r->type == PROMQL_STRING)
        return (b->string_expected && r->type == PROMQL_STRING && str_eq(r->string, b->string)) ||
               mismatch(why, "want string \"%.*s\", got \"%.*s\"", STR_ARG(b->string),
                        STR_ARG(r->string));
    if (b->scalar_expected || r->type == PROMQL_SCALAR)
        return (b->scalar_expected && r->type == PROMQL_SCALAR && near(b->scalar, r->scalar)) ||
               mismatch(why, "want scalar %g, got %.*s %g", b->scalar,
                        STR_ARG(promql_type_text(r->type)), r->scalar);
    if (r->type == PROMQL_MATRIX)
        return check_matrix(s, b, r, why);
    return check_vector(s, b, r, r->t, b->ordered, why);
}

static bool check_failure(const struct block *b, const struct outcome *o, struct buf *why)
{
    if (o->result)
        return mismatch(why, "should fail");
    for (size_t i = 0; i < b->fail.n; i++) {
        if (!text_matches(&b->fail.v[i], err_text(&o->err)))
            return mismatch(why, "want failure \"%.*s\", got \"%s\"", STR_ARG(b->fail.v[i].text),
                            o->err.text);
    }
    return true;
}

static bool check_outcome(struct script *s, const struct block *b, const struct outcome *o,
                          struct buf *why)
{
    if (b->fail.n)
        return check_failure(b, o, why);
    if (!o->result)
        return mismatch(why, "failed: %s", o->err.text);
    return check_annotations(&b->warn, b->no_warn, &o->result->warnings, "warning", why) &&
           check_annotations(&b->info, b->no_info, &o->result->infos, "info", why) &&
           check_result(s, b, o->result, why);
}

/* ---- eval: running queries ---- */

static void run_query(struct script *s, struct str query, int64_t from, int64_t to, int64_t step,
                      bool range, struct outcome *o)
{
    *o = (struct outcome){ 0 };
    struct promql_expr *e = promql_parse(query, SCRIPT_FEATURES, &o->err);
    if (!e)
        return;

    const struct promql_run run = { .storage = s->store,
                                    .start_ms = from,
                                    .end_ms = to,
                                    .step_ms = step,
                                    .is_range = range,
                                    .samples_max = SCRIPT_SAMPLES_MAX,
                                    .features = SCRIPT_FEATURES };
    if (!promql_run(e, &run, &o->result, &o->err))
        o->result = NULL;
    promql_expr_free(e);
}

/* Adds `@ t` to each selector and subquery that has no fixed timestamp, replacing start() and
 * end(). The bodies of subqueries are not changed. */
static void add_at_modifiers(struct promql_node *n, int64_t t)
{
    struct promql_time_modifiers *p = n->kind == NODE_SELECTOR   ? &n->u.selector.modifiers
                                      : n->kind == NODE_SUBQUERY ? &n->u.subquery.place
                                                                 : NULL;
    if (p && p->at != AT_TIME) {
        p->at = AT_TIME;
        p->at_ms = t;
    }
    for (size_t i = 0; n->kind != NODE_SUBQUERY && promql_child(n, i); i++)
        add_at_modifiers(promql_child(n, i), t);
}

static bool find_unsafe(void *arg, const struct promql_node *n)
{
    if (n->kind == NODE_CALL && n->u.call.fn->at_unsafe)
        *(bool *)arg = true;
    return true;
}

/* Writes the query with `@ t` added. Returns false if it is invalid or still depends on the
 * evaluation time. */
static bool pinned_text(struct str query, int64_t t, struct buf *out)
{
    struct err err = { 0 };
    struct promql_expr *e = promql_parse(query, SCRIPT_FEATURES, &err);
    bool unsafe = false;
    if (!e)
        return false;

    promql_walk(e->root, find_unsafe, &unsafe);
    add_at_modifiers(e->root, t);
    promql_print(out, e->root);
    promql_expr_free(e);
    return !unsafe;
}

/* Returns true if the query text calls a function that returns a parameter of the query. Such a
 * function has another value in a range query. */
static bool reads_query_parameters(struct str query)
{
    static const char *const calls[] = { "start()", "end()", "step()", "range()" };
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(calls); i++)
        found |= str_contains(query, str_c(calls[i]));
    return found;
}

/* Compares the step at time t of a range query with the expected result of the instant query, which
 * had the given type. */
static bool check_step(struct script *s, const struct block *b, const struct promql_result *r,
                       int64_t t, enum promql_type type, struct buf *why)
{
    /* A range query sorts its series by labels, so an ordered vector is not compared. */
    if (type == PROMQL_VECTOR)
        return b->ordered || check_vector(s, b, r, t, false, why);

    /* A range query returns a scalar as one series with a sample at each of the three steps. */
    return (r->n == 1 && r->series[0].n == 3 && near(b->scalar, r->series[0].v[1])) ||
           mismatch(why, "another scalar");
}

/* Checks the query as the middle step of a range query. Skips queries for which that comparison is
 * not meaningful. */
static bool check_as_range_step(struct script *s, const struct block *b, struct str query,
                                int64_t t, enum promql_type type, struct buf *why)
{
    bool has_steps = type == PROMQL_SCALAR || type == PROMQL_VECTOR;
    if (!has_steps || b->range_vector || reads_query_parameters(query))
        return true;

    struct outcome o;
    run_query(s, query, t - RANGE_STEP_MS, t + RANGE_STEP_MS, RANGE_STEP_MS, true, &o);

    struct buf difference = { 0 };
    bool ok = o.result ? check_step(s, b, o.result, t, type, &difference)
                       : mismatch(&difference, "failed: %s", o.err.text);
    if (!ok)
        mismatch(why, "as a range query: %.*s", STR_ARG(buf_view(&difference)));

    buf_deinit(&difference);
    promql_result_free(o.result);
    return ok;
}

static bool run_instant(struct script *s, const struct block *b, struct str query, int64_t t,
                        struct buf *why)
{
    struct outcome o;
    run_query(s, query, t, t, 0, false, &o);
    enum promql_type type = o.result ? o.result->type : PROMQL_NONE;
    bool ok = check_outcome(s, b, &o, why);
    promql_result_free(o.result);
    return ok && check_as_range_step(s, b, query, t, type, why);
}

/* Runs an instant query as written, and then with its selectors pinned to that time. The pinned
 * query must have the same result at every evaluation time. Stops at the first difference. */
static bool run_variants(struct script *s, const struct block *b, struct buf *why)
{
    /* The other evaluation times, in fifths of the block's time. They lie on both sides of that
     * time and of the epoch. Multiples of 0 would all be equal, so that time has fixed offsets. */
    static const struct {
        int fifths;
        int64_t at_epoch_ms;
    } shifts[] = { { -50, -1000 }, { 0, 0 }, { 1, 0 }, { 5, 0 }, { 50, 1000 } };

    int64_t t = b->to;
    if (!run_instant(s, b, b->query, t, why))
        return false;

    struct buf pinned = { 0 };
    size_t count = pinned_text(b->query, t, &pinned) ? ARRAY_LEN(shifts) : 0;
    bool ok = true;
    for (size_t i = 0; ok && i < count; i++) {
        int64_t at = t != 0 ? t * shifts[i].fifths / 5 : shifts[i].at_epoch_ms;
        ok = run_instant(s, b, buf_view(&pinned), at, why) ||
             mismatch(why, " [%.*s at %lld]", STR_ARG(buf_view(&pinned)), (long long)at);
    }

    buf_deinit(&pinned);
    return ok;
}

/* Parses and runs an eval block. A failed case is reported and does not cause a false result. */
static bool run_eval(struct script *s, struct str rest, struct str command)
{
    struct block b = { .line_number = s->line_number };
    struct str kind = next_word(&rest);
    if (str_eq_nocase(kind, STR("instant"))) {
        if (!expect_keyword(s, &rest, "at") || !parse_time_ms(s, &rest, &b.from))
            return false;
        b.to = b.from;
    } else if (str_eq_nocase(kind, STR("range"))) {
        b.is_range = true;
        if (!expect_keyword(s, &rest, "from") || !parse_time_ms(s, &rest, &b.from) ||
            !expect_keyword(s, &rest, "to") || !parse_time_ms(s, &rest, &b.to) ||
            !expect_keyword(s, &rest, "step") || !parse_time_ms(s, &rest, &b.step))
            return false;
        if (b.to < b.from || b.step <= 0)
            return script_fail(s, "bad range");
    } else {
        return script_fail(s, "unknown evaluation \"%.*s\"", STR_ARG(kind));
    }

    b.query = rest;
    if (str_eq_nocase(command, STR("eval_fail")))
        b.fail.v[b.fail.n++] = (struct expect){ .kind = EXPECT_ANY };
    else if (str_eq_nocase(command, STR("eval_warn")))
        b.warn.v[b.warn.n++] = (struct expect){ .kind = EXPECT_ANY };
    else if (str_eq_nocase(command, STR("eval_info")))
        b.info.v[b.info.n++] = (struct expect){ .kind = EXPECT_ANY };
    b.ordered = str_eq_nocase(command, STR("eval_ordered"));

    if (!read_block(s, &b))
        return false;
    if ((b.no_warn && b.warn.n) || (b.no_info && b.info.n) || (b.is_range && b.ordered))
        return script_fail(s, "expectations contradict each other");

    struct buf why = { 0 };
    bool ok;
    if (b.is_range) {
        struct outcome o;
        run_query(s, b.query, b.from, b.to, b.step, true, &o);
        ok = check_outcome(s, &b, &o, &why);
        promql_result_free(o.result);
    } else {
        ok = run_variants(s, &b, &why);
    }

    s->counts->passed += ok;
    s->counts->failed += !ok;
    if (!ok)
        buf_printf(s->report, "line %zu: %.*s: %.*s\n", b.line_number, STR_ARG(b.query),
                   STR_ARG(buf_view(&why)));
    buf_deinit(&why);
    return true;
}

static bool run_command(struct script *s, struct str line)
{
    struct str rest = line, word = next_word(&rest);
    if (str_eq_nocase(word, STR("clear"))) {
        memory_storage_free(s->store);
        s->store = memory_storage_new();
        return true;
    }
    if (str_eq_nocase(word, STR("load")))
        return run_load(s, rest, false);
    if (str_eq_nocase(word, STR("load_with_nhcb")))
        return run_load(s, rest, true);

    static const struct str evals[] = { STR_INIT("eval"), STR_INIT("eval_fail"),
                                        STR_INIT("eval_warn"), STR_INIT("eval_info"),
                                        STR_INIT("eval_ordered") };
    for (size_t i = 0; i < ARRAY_LEN(evals); i++)
        if (str_eq_nocase(word, evals[i]))
            return run_eval(s, rest, word);
    return script_fail(s, "unknown command \"%.*s\"", STR_ARG(word));
}

bool testscript_run(struct str text, struct buf *report, struct testscript_counts *counts,
                    struct err *err)
{
    struct script s = {
        .text = text, .store = memory_storage_new(), .report = report, .counts = counts, .err = err
    };
    struct str line;
    bool ok = true;

    arena_init(&s.arena, ARENA_NO_LIMIT);
    while (ok && next_line(&s, &line)) {
        if (line.n == 0)
            continue;
        ok = run_command(&s, line);
        arena_reset(&s.arena);
    }

    arena_deinit(&s.arena);
    memory_storage_free(s.store);
    return ok;
}
