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
    (PROMQL_EXPERIMENTAL_FUNCTIONS | PROMQL_DELAYED_NAME_REMOVAL | PROMQL_FILL_MODIFIERS |         \
     PROMQL_START_TIMES)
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
static bool next_line(struct script *script, struct str *line)
{
    if (!str_split(&script->text, '\n', line))
        return false;
    script->line_number++;
    *line = str_trim(*line);
    if (line->n && line->p[0] == '#')
        *line = STR_EMPTY;
    return true;
}

static bool PRINTF_LIKE(2, 3) script_fail(struct script *script, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(script->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    script->err->line = (uint32_t)script->line_number;
    return err_wrap(script->err, "line %zu", script->line_number);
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
static bool parse_time_ms(struct script *script, struct str *line, int64_t *ms)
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
    return script_fail(script, "bad time \"%.*s\"", STR_ARG(word));
}

static bool expect_keyword(struct script *script, struct str *line, const char *word)
{
    struct str got = next_word(line);
    return str_eq_nocase(got, str_c(word)) ||
           script_fail(script, "expected \"%s\", got \"%.*s\"", word, STR_ARG(got));
}

/* ---- load ---- */

struct loaded {
    struct script_line line;
    struct script_line starts; /* Valid if is_start_times is set. */
};

/* Stores the samples of one line at a fixed interval, starting at 0. */
static bool append_line(struct script *script, const struct loaded *loaded, int64_t interval_ms)
{
    const struct script_line *line = &loaded->line;
    const struct script_line *starts = loaded->starts.is_start_times ? &loaded->starts : NULL;
    if (starts && starts->n != line->n)
        return script_fail(script, "%zu start times for %zu samples", starts->n, line->n);

    for (size_t i = 0; i < line->n; i++) {
        int64_t t = (int64_t)i * interval_ms;
        struct err err = { 0 };
        if (line->v[i].omitted)
            continue;
        int64_t start = starts && starts->has_start[i] ? t + starts->starts[i] : 0;
        const struct memory_sample sample = {
            .t = t, .start_ms = start, .v = line->v[i].v, .h = line->v[i].h
        };
        if (!memory_storage_load(script->store, line->labels, &sample, &err))
            return script_fail(script, "cannot load: %s", err.text);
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

static struct classic *classic_of(struct script *script, struct classic *histograms, size_t *n,
                                  struct labels labels)
{
    for (size_t i = 0; i < *n; i++)
        if (labels_eq(histograms[i].labels, labels))
            return &histograms[i];
    struct classic *classic = &histograms[(*n)++];
    *classic = (struct classic){ .labels = labels_copy(&script->arena, labels) };
    return classic;
}

static struct labels classic_labels(struct script *script, struct labels ls, struct str base)
{
    struct label *v = arena_alloc_array(&script->arena, ls.n + 1, sizeof *v);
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
static void collect_classic(struct script *script, const struct loaded *lines, size_t lines_count,
                            struct classic *histograms, size_t *n)
{
    for (size_t i = 0; i < lines_count; i++) {
        struct str name = labels_get(lines[i].line.labels, STR("__name__"));
        enum { BUCKET, COUNT, SUM };
        static const struct str suffixes[] = { STR_INIT("_bucket"), STR_INIT("_count"),
                                               STR_INIT("_sum") };
        for (size_t suffix = 0; suffix < ARRAY_LEN(suffixes); suffix++) {
            if (!str_ends(name, suffixes[suffix]))
                continue;

            double upper = 0;
            bool out_of_range = false;
            /* Skip a bucket whose bound is malformed or NaN. A bound that overflows is accepted. */
            if (suffix == BUCKET && ((!num_parse_f64(labels_get(lines[i].line.labels, STR("le")),
                                                     &upper, &out_of_range) &&
                                      !out_of_range) ||
                                     isnan(upper)))
                continue;

            struct labels ls = classic_labels(script, lines[i].line.labels,
                                              str_sub(name, 0, name.n - suffixes[suffix].n));
            struct classic *classic = classic_of(script, histograms, n, ls);
            if (suffix == COUNT)
                classic->count = &lines[i].line;
            else if (suffix == SUM)
                classic->sum = &lines[i].line;
            if (suffix != BUCKET)
                continue;

            /* Insert the bucket in order. Of two lines with the same bound, the first is used. */
            size_t at = 0;
            while (at < classic->buckets_count && classic->buckets[at].upper < upper)
                at++;
            if (at < classic->buckets_count && classic->buckets[at].upper == upper)
                continue;
            ARENA_RESERVE(&script->arena, classic->buckets, classic->capacity,
                          classic->buckets_count + 1);
            for (size_t m = classic->buckets_count; m > at; m--)
                classic->buckets[m] = classic->buckets[m - 1];
            classic->buckets[at].upper = upper;
            classic->buckets[at].line = &lines[i].line;
            classic->buckets_count++;
        }
    }
}

static bool value_at(const struct script_line *line, size_t i, double *v)
{
    if (!line || i >= line->n || line->v[i].omitted || line->v[i].h)
        return false;
    memcpy(v, &line->v[i].v, sizeof *v);
    return true;
}

/* Converts position i of a classic histogram to a native one with custom buckets. Sets *any to
 * false if no series has a sample there. */
static bool convert_step(struct script *script, const struct classic *classic, size_t i, bool *any,
                         struct float_histogram *out)
{
    size_t buckets_max = classic->buckets_count + 1, n = 0;
    double *bounds = arena_alloc_array(&script->arena, buckets_max, sizeof *bounds);
    double *counts = arena_alloc_array(&script->arena, buckets_max, sizeof *counts);
    double cumulative = 0, count = 0, sum = 0, v, inf_count = 0;
    bool has_inf = false;
    bool stale = false;
    bool has_count = value_at(classic->count, i, &count);
    bool has_sum = value_at(classic->sum, i, &sum);
    *any = has_count || has_sum;
    stale = (has_count && is_stale_nan(count)) || (has_sum && is_stale_nan(sum));

    for (size_t k = 0; k < classic->buckets_count; k++) {
        if (!value_at(classic->buckets[k].line, i, &v))
            continue;
        *any = true;
        stale |= is_stale_nan(v);
        if (isinf(classic->buckets[k].upper) && classic->buckets[k].upper > 0) {
            has_inf = true;
            inf_count = v;
            continue;
        }

        if (v < cumulative && !stale)
            return script_fail(script, "buckets are not cumulative");
        bounds[n] = classic->buckets[k].upper;
        counts[n++] = v - cumulative;
        cumulative = v;
    }

    if (!*any)
        return true;
    double total = cumulative;
    if (has_count)
        total = count;
    else if (has_inf)
        total = inf_count;
    if (!stale && ((has_inf && has_count && inf_count != count) || total < cumulative))
        return script_fail(script, "the count does not agree with the buckets");
    counts[n] = total - cumulative;

    struct histogram_span *span = ARENA_NEW(&script->arena, struct histogram_span);
    *span = (struct histogram_span){ 0, u32_from_size(n + 1) };
    *out = (struct float_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                     .count = total,
                                     .sum = sum,
                                     .positive = { span, 1, counts, n + 1 },
                                     .custom_values = bounds,
                                     .custom_values_count = n };
    if (stale)
        out->sum = stale_nan();
    float_histogram_compact(&script->arena, out);
    return true;
}

/* Stores a native histogram with custom buckets for each classic histogram among the lines. */
static bool load_classic(struct script *script, const struct loaded *lines, size_t n,
                         int64_t interval_ms)
{
    struct classic *histograms = arena_alloc_array(&script->arena, n + 1, sizeof *histograms);
    size_t count = 0;
    collect_classic(script, lines, n, histograms, &count);

    for (size_t k = 0; k < count; k++) {
        const struct classic *classic = &histograms[k];
        size_t steps = classic->count ? classic->count->n : 0;
        if (classic->sum && classic->sum->n > steps)
            steps = classic->sum->n;
        for (size_t b = 0; b < classic->buckets_count; b++)
            if (classic->buckets[b].line->n > steps)
                steps = classic->buckets[b].line->n;

        for (size_t i = 0; i < steps; i++) {
            bool any;
            struct float_histogram h;
            struct err err = { 0 };
            if (!convert_step(script, classic, i, &any, &h))
                return false;
            if (!any)
                continue;
            const struct memory_sample sample = { .t = (int64_t)i * interval_ms, .h = &h };
            if (!memory_storage_load(script->store, classic->labels, &sample, &err))
                return script_fail(script, "cannot load: %s", err.text);
        }
    }
    return true;
}

/* Runs a load command. A later line replaces an earlier one that has the same labels. */
static bool run_load(struct script *script, struct str rest, bool nhcb)
{
    int64_t interval_ms;
    struct str line;
    struct loaded *lines = NULL;
    size_t n = 0, capacity = 0;
    if (!parse_time_ms(script, &rest, &interval_ms))
        return false;

    struct script_line starts = { 0 }; /* Applies to the next line. */
    while (next_line(script, &line) && line.n) {
        struct script_line parsed;
        struct err err = { 0 };
        if (!script_line_parse_load(&script->arena, line, &parsed, &err))
            return script_fail(script, "%s", err.text);
        if (parsed.is_start_times) {
            starts = parsed;
            continue;
        }

        ARENA_RESERVE(&script->arena, lines, capacity, n + 1);
        size_t at = 0;
        while (at < n && !labels_eq(lines[at].line.labels, parsed.labels))
            at++;
        lines[at] = (struct loaded){ parsed, labels_eq(starts.labels, parsed.labels)
                                                 ? starts
                                                 : (struct script_line){ .n = 0 } };
        starts = (struct script_line){ .n = 0 };
        if (at == n)
            n++;
    }

    for (size_t i = 0; i < n; i++)
        if (!append_line(script, &lines[i], interval_ms))
            return false;
    return !nhcb || load_classic(script, lines, n, interval_ms);
}

/* ---- eval: parsing expectations ---- */

static bool add_expect(struct script *script, struct expects *list, struct str rest)
{
    struct expect e = { .kind = EXPECT_ANY };
    if (list->n == EXPECTS_MAX)
        return script_fail(script, "more than %d expectations", EXPECTS_MAX);
    if (str_starts(rest, STR("msg:"))) {
        e.kind = EXPECT_MESSAGE;
        e.text = str_trim(str_from(rest, 4));
    } else if (str_starts(rest, STR("regex:"))) {
        e.kind = EXPECT_REGEX;
        e.text = str_trim(str_from(rest, 6));
    } else if (rest.n) {
        return script_fail(script, "bad expectation \"%.*s\"", STR_ARG(rest));
    }
    list->v[list->n++] = e;
    return true;
}

/* Parses the rest of a line that starts with `expect`. */
static bool read_expect(struct script *script, struct block *block, struct str rest)
{
    struct str what = next_word(&rest);
    if (str_eq(what, STR("ordered")))
        block->ordered = true;
    else if (str_eq(what, STR("no_warn")))
        block->no_warn = true;
    else if (str_eq(what, STR("no_info")))
        block->no_info = true;
    else if (str_eq(what, STR("fail")))
        return add_expect(script, &block->fail, rest);
    else if (str_eq(what, STR("warn")))
        return add_expect(script, &block->warn, rest);
    else if (str_eq(what, STR("info")))
        return add_expect(script, &block->info, rest);
    else if (str_eq(what, STR("string"))) {
        struct buf text = { 0 };
        bool ok = go_unquote(&text, rest, /*raw=*/true);
        block->string_expected = true;
        block->string = arena_str_take(&script->arena, &text);
        return ok || script_fail(script, "bad string %.*s", STR_ARG(rest));
    } else if (str_eq(what, STR("range"))) {
        block->range_vector = true;
        return expect_keyword(script, &rest, "vector") && expect_keyword(script, &rest, "from") &&
               parse_time_ms(script, &rest, &block->vector_from) &&
               expect_keyword(script, &rest, "to") && parse_time_ms(script, &rest, &block->to) &&
               expect_keyword(script, &rest, "step") && parse_time_ms(script, &rest, &block->step);
    } else {
        return script_fail(script, "unknown expectation \"%.*s\"", STR_ARG(what));
    }
    return true;
}

static bool read_result_line(struct script *script, struct block *block, struct str line)
{
    ARENA_RESERVE(&script->arena, block->lines, block->lines_capacity, block->lines_count + 1);
    struct err err = { 0 };
    return script_line_parse(&script->arena, line, &block->lines[block->lines_count++], &err) ||
           script_fail(script, "%s", err.text);
}

/* Stores a line that can only be the last of its block: a scalar result, or the older notation for
 * an expected error. The latter replaces all earlier expectations of an error. Returns false for
 * any other line. */
static bool read_closing_line(struct block *block, struct str line)
{
    static const struct {
        struct str keyword;
        enum expect_kind kind;
    } errors[] = {
        { STR_INIT("expected_fail_message"), EXPECT_MESSAGE },
        { STR_INIT("expected_fail_regexp"), EXPECT_REGEX },
    };
    struct str text = line;
    struct str keyword = next_word(&text);

    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        if (str_eq(keyword, errors[i].keyword)) {
            block->fail = (struct expects){ .v = { { errors[i].kind, text } }, .n = 1 };
            return true;
        }
    }

    double number;
    if (!parse_number_text(line, &number))
        return false;
    block->scalar = number;
    block->scalar_expected = true;
    return true;
}

/* Reads the lines after an eval command into block, up to an empty line or a closing line. */
static bool read_block(struct script *script, struct block *block)
{
    struct str line;
    bool ok = true;

    while (ok && next_line(script, &line) && line.n && !read_closing_line(block, line)) {
        struct str rest = line;
        ok = str_eq(next_word(&rest), STR("expect")) ? read_expect(script, block, rest)
                                                     : read_result_line(script, block, line);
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
    struct regex *re = regex_compile(e->text, /*flags=*/0, &err);
    bool ok = re && regex_match(re, text);
    regex_release(re);
    return ok;
}

/* Matches an annotation with or without its suffix. The suffix is the position, such as " (1:25)",
 * which in the monotonicity annotation follows details about the buckets. Prometheus's scripts
 * include the suffix in some releases only. */
static bool annotation_matches(const struct expect *e, struct str text)
{
    size_t end = str_find(text, STR(", from buckets "));
    size_t position = str_rfind_byte(text, '(');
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

static bool histograms_near(struct script *script, const struct script_item *want,
                            const struct float_histogram *got)
{
    struct float_histogram a, b;
    float_histogram_copy(&script->arena, want->h, &a);
    float_histogram_copy(&script->arena, got, &b);
    float_histogram_compact(&script->arena, &a);
    float_histogram_compact(&script->arena, &b);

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

/* Compares the sample of series at time t with want, which is NULL if no sample is expected. */
static bool check_point(struct script *script, const struct promql_series *series, int64_t t,
                        const struct script_item *want, struct buf *why)
{
    size_t i = 0, k = 0;
    while (i < series->n && series->t[i] != t)
        i++;
    while (k < series->hn && series->ht[k] != t)
        k++;

    bool has_float = i < series->n;
    bool has_histogram = k < series->hn;
    bool ok;
    if (!want || want->omitted)
        ok = !has_float && !has_histogram;
    else if (want->h)
        ok = has_histogram && !has_float && histograms_near(script, want, series->h[k]);
    else
        ok = has_float && !has_histogram && near(want->v, series->v[i]);
    if (ok)
        return true;

    labels_write_prometheus(why, series->labels);
    mismatch(why, " at %lld: want ", (long long)t);
    show_sample(why, want && !want->omitted, want ? want->h : NULL, want ? want->v : 0);
    buf_c(why, ", got ");
    show_sample(why, has_float || has_histogram, !has_float && has_histogram ? series->h[k] : NULL,
                has_float ? series->v[i] : 0);
    return false;
}

static const struct promql_series *find_series(const struct promql_result *result, struct labels ls)
{
    for (size_t i = 0; i < result->n; i++)
        if (labels_eq(result->series[i].labels, ls))
            return &result->series[i];
    return NULL;
}

/* Appends a description and a label set to why and returns false. */
static bool mismatch_of(struct buf *why, const char *what, struct labels ls)
{
    buf_c(why, what);
    labels_write_prometheus(why, ls);
    return false;
}

/* Compares the samples that the result has at time t with the expected lines. */
static bool check_vector(struct script *script, const struct block *block,
                         const struct promql_result *result, int64_t t, bool ordered,
                         struct buf *why)
{
    size_t present = 0;
    for (size_t i = 0; i < result->n; i++) {
        bool here = false;
        for (size_t k = 0; k < result->series[i].n; k++)
            here |= result->series[i].t[k] == t;
        for (size_t k = 0; k < result->series[i].hn; k++)
            here |= result->series[i].ht[k] == t;
        if (here)
            present++;
    }

    for (size_t i = 0; i < block->lines_count; i++) {
        const struct script_line *line = &block->lines[i];
        const struct promql_series *series = find_series(result, line->labels);
        if (!series) {
            mismatch_of(why, "missing ", line->labels);
            /* Name one actual series if there is any. The result is false either way. */
            return result->n && mismatch_of(why, ", got ", result->series[0].labels);
        }
        if (ordered && (size_t)(series - result->series) != i)
            return mismatch_of(why, "wrong order at ", line->labels);
        if (!check_point(script, series, t, line->n ? &line->v[0] : NULL, why))
            return false;
    }

    if (present != block->lines_count) {
        mismatch(why, "want %zu elements, got %zu", block->lines_count, present);
        for (size_t i = 0; i < result->n && i < 5; i++)
            mismatch_of(why, " ", result->series[i].labels);
        return false;
    }
    return true;
}

/* Compares each step of each series with the expected lines, and checks the order of the series. */
static bool check_matrix(struct script *script, const struct block *block,
                         const struct promql_result *result, struct buf *why)
{
    int64_t from = block->range_vector ? block->vector_from : block->from;
    size_t steps = block->step > 0 ? (size_t)((block->to - from) / block->step) + 1 : 1;
    size_t expected = 0;

    for (size_t i = 0; i < block->lines_count; i++) {
        const struct script_line *line = &block->lines[i];
        const struct promql_series *series = find_series(result, line->labels);
        size_t count = 0;
        for (size_t k = 0; k < line->n; k++)
            if (!line->v[k].omitted)
                count++;
        if (count > 0)
            expected++;

        if (!series && count)
            return mismatch_of(why, "missing ", line->labels);
        for (size_t k = 0; series && k < steps; k++)
            if (!check_point(script, series, from + (int64_t)k * block->step,
                             k < line->n ? &line->v[k] : NULL, why))
                return false;
        if (series && series->n + series->hn != count) {
            labels_write_prometheus(why, line->labels);
            mismatch(why, ": want %zu points, got %zu", count, series->n + series->hn);
            return false;
        }
    }

    if (result->n != expected)
        return mismatch(why, "want %zu series, got %zu", expected, result->n);
    for (size_t i = 1; i < result->n; i++) {
        if (labels_cmp_prometheus(result->series[i - 1].labels, result->series[i].labels) > 0)
            return mismatch(why, "series are not sorted");
    }
    return true;
}

static bool check_result(struct script *script, const struct block *block,
                         const struct promql_result *result, struct buf *why)
{
    if (block->is_range)
        return check_matrix(script, block, result, why);
    if (block->string_expected || result->type == PROMQL_STRING)
        return (block->string_expected && result->type == PROMQL_STRING &&
                str_eq(result->string, block->string)) ||
               mismatch(why, "want string \"%.*s\", got \"%.*s\"", STR_ARG(block->string),
                        STR_ARG(result->string));
    if (block->scalar_expected || result->type == PROMQL_SCALAR)
        return (block->scalar_expected && result->type == PROMQL_SCALAR &&
                near(block->scalar, result->scalar)) ||
               mismatch(why, "want scalar %g, got %.*s %g", block->scalar,
                        STR_ARG(promql_type_text(result->type)), result->scalar);
    if (result->type == PROMQL_MATRIX)
        return check_matrix(script, block, result, why);
    return check_vector(script, block, result, result->t, block->ordered, why);
}

static bool check_failure(const struct block *block, const struct outcome *outcome, struct buf *why)
{
    if (outcome->result)
        return mismatch(why, "should fail");
    for (size_t i = 0; i < block->fail.n; i++) {
        if (!text_matches(&block->fail.v[i], err_text(&outcome->err)))
            return mismatch(why, "want failure \"%.*s\", got \"%s\"",
                            STR_ARG(block->fail.v[i].text), outcome->err.text);
    }
    return true;
}

static bool check_outcome(struct script *script, const struct block *block,
                          const struct outcome *outcome, struct buf *why)
{
    if (block->fail.n)
        return check_failure(block, outcome, why);
    if (!outcome->result)
        return mismatch(why, "failed: %s", outcome->err.text);
    return check_annotations(&block->warn, block->no_warn, &outcome->result->warnings, "warning",
                             why) &&
           check_annotations(&block->info, block->no_info, &outcome->result->infos, "info", why) &&
           check_result(script, block, outcome->result, why);
}

/* ---- eval: running queries ---- */

static void run_query(struct script *script, struct str query, int64_t from, int64_t to,
                      int64_t step, bool range, struct outcome *outcome)
{
    *outcome = (struct outcome){ 0 };
    struct promql_expr *expr = promql_parse(query, SCRIPT_FEATURES, &outcome->err);
    if (!expr)
        return;

    const struct promql_run run = { .storage = script->store,
                                    .start_ms = from,
                                    .end_ms = to,
                                    .step_ms = step,
                                    .is_range = range,
                                    .samples_max = SCRIPT_SAMPLES_MAX,
                                    .features = SCRIPT_FEATURES };
    if (!promql_run(expr, &run, &outcome->result, &outcome->err))
        outcome->result = NULL;
    promql_expr_free(expr);
}

/* Adds `@ t` to each selector and subquery that has no fixed timestamp, replacing start() and
 * end(). The bodies of subqueries are not changed. */
static void add_at_modifiers(struct promql_node *node, int64_t t)
{
    struct promql_time_modifiers *modifiers = NULL;
    if (node->kind == NODE_SELECTOR)
        modifiers = &node->u.selector.modifiers;
    else if (node->kind == NODE_SUBQUERY)
        modifiers = &node->u.subquery.modifiers;
    if (modifiers && modifiers->at != AT_TIME) {
        modifiers->at = AT_TIME;
        modifiers->at_ms = t;
    }
    for (size_t i = 0; node->kind != NODE_SUBQUERY && promql_child(node, i); i++)
        add_at_modifiers(promql_child(node, i), t);
}

static bool find_time_dependent_call(void *arg, const struct promql_node *node)
{
    if (node->kind == NODE_CALL && node->u.call.fn->at_unsafe)
        *(bool *)arg = true;
    return true;
}

/* Writes the query with `@ t` added. Returns false if it is invalid or still depends on the
 * evaluation time. */
static bool pinned_text(struct str query, int64_t t, struct buf *out)
{
    struct err err = { 0 };
    struct promql_expr *expr = promql_parse(query, SCRIPT_FEATURES, &err);
    bool depends_on_time = false;
    if (!expr)
        return false;

    promql_walk(expr->root, find_time_dependent_call, &depends_on_time);
    add_at_modifiers(expr->root, t);
    promql_print(out, expr->root);
    promql_expr_free(expr);
    return !depends_on_time;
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
static bool check_step(struct script *script, const struct block *block,
                       const struct promql_result *result, int64_t t, enum promql_type type,
                       struct buf *why)
{
    /* A range query sorts its series by labels, so an ordered vector is not compared. */
    if (type == PROMQL_VECTOR)
        return block->ordered || check_vector(script, block, result, t, /*ordered=*/false, why);

    /* A range query returns a scalar as one series with a sample at each of the three steps. */
    return (result->n == 1 && result->series[0].n == 3 &&
            near(block->scalar, result->series[0].v[1])) ||
           mismatch(why, "another scalar");
}

/* Checks the query as the middle step of a range query. Skips queries for which that comparison is
 * not meaningful. */
static bool check_as_range_step(struct script *script, const struct block *block, struct str query,
                                int64_t t, enum promql_type type, struct buf *why)
{
    bool has_steps = type == PROMQL_SCALAR || type == PROMQL_VECTOR;
    if (!has_steps || block->range_vector || reads_query_parameters(query))
        return true;

    struct outcome outcome;
    run_query(script, query, t - RANGE_STEP_MS, t + RANGE_STEP_MS, RANGE_STEP_MS, /*range=*/true,
              &outcome);

    struct buf difference = { 0 };
    bool ok = outcome.result ? check_step(script, block, outcome.result, t, type, &difference)
                             : mismatch(&difference, "failed: %s", outcome.err.text);
    if (!ok)
        mismatch(why, "as a range query: %.*s", STR_ARG(buf_view(&difference)));

    buf_deinit(&difference);
    promql_result_free(outcome.result);
    return ok;
}

static bool run_instant(struct script *script, const struct block *block, struct str query,
                        int64_t t, struct buf *why)
{
    struct outcome outcome;
    run_query(script, query, t, t, /*step=*/0, /*range=*/false, &outcome);
    enum promql_type type = outcome.result ? outcome.result->type : PROMQL_NONE;
    bool ok = check_outcome(script, block, &outcome, why);
    promql_result_free(outcome.result);
    return ok && check_as_range_step(script, block, query, t, type, why);
}

/* Runs an instant query as written, and then with its selectors pinned to that time. The pinned
 * query must have the same result at every evaluation time. Stops at the first difference. */
static bool run_variants(struct script *script, const struct block *block, struct buf *why)
{
    /* The other evaluation times, in fifths of the block's time. They lie on both sides of that
     * time and of the epoch. Multiples of 0 would all be equal, so that time has fixed offsets. */
    static const struct {
        int fifths;
        int64_t at_epoch_ms;
    } shifts[] = { { -50, -1000 }, { 0, 0 }, { 1, 0 }, { 5, 0 }, { 50, 1000 } };

    int64_t t = block->to;
    if (!run_instant(script, block, block->query, t, why))
        return false;

    struct buf pinned = { 0 };
    size_t count = pinned_text(block->query, t, &pinned) ? ARRAY_LEN(shifts) : 0;
    bool ok = true;
    for (size_t i = 0; ok && i < count; i++) {
        int64_t at = t != 0 ? t * shifts[i].fifths / 5 : shifts[i].at_epoch_ms;
        ok = run_instant(script, block, buf_view(&pinned), at, why) ||
             mismatch(why, " [%.*s at %lld]", STR_ARG(buf_view(&pinned)), (long long)at);
    }

    buf_deinit(&pinned);
    return ok;
}

/* Parses and runs an eval block. A failed case is reported and does not cause a false result. */
static bool run_eval(struct script *script, struct str rest, struct str command)
{
    struct block block = { .line_number = script->line_number };
    struct str kind = next_word(&rest);
    if (str_eq_nocase(kind, STR("instant"))) {
        if (!expect_keyword(script, &rest, "at") || !parse_time_ms(script, &rest, &block.from))
            return false;
        block.to = block.from;
    } else if (str_eq_nocase(kind, STR("range"))) {
        block.is_range = true;
        if (!expect_keyword(script, &rest, "from") || !parse_time_ms(script, &rest, &block.from) ||
            !expect_keyword(script, &rest, "to") || !parse_time_ms(script, &rest, &block.to) ||
            !expect_keyword(script, &rest, "step") || !parse_time_ms(script, &rest, &block.step))
            return false;
        if (block.to < block.from || block.step <= 0)
            return script_fail(script, "bad range");
    } else {
        return script_fail(script, "unknown evaluation \"%.*s\"", STR_ARG(kind));
    }

    block.query = rest;
    if (str_eq_nocase(command, STR("eval_fail")))
        block.fail.v[block.fail.n++] = (struct expect){ .kind = EXPECT_ANY };
    else if (str_eq_nocase(command, STR("eval_warn")))
        block.warn.v[block.warn.n++] = (struct expect){ .kind = EXPECT_ANY };
    else if (str_eq_nocase(command, STR("eval_info")))
        block.info.v[block.info.n++] = (struct expect){ .kind = EXPECT_ANY };
    block.ordered = str_eq_nocase(command, STR("eval_ordered"));

    if (!read_block(script, &block))
        return false;
    if ((block.no_warn && block.warn.n) || (block.no_info && block.info.n) ||
        (block.is_range && block.ordered))
        return script_fail(script, "expectations contradict each other");

    struct buf why = { 0 };
    bool ok;
    if (block.is_range) {
        struct outcome outcome;
        run_query(script, block.query, block.from, block.to, block.step, /*range=*/true, &outcome);
        ok = check_outcome(script, &block, &outcome, &why);
        promql_result_free(outcome.result);
    } else {
        ok = run_variants(script, &block, &why);
    }

    if (ok) {
        script->counts->passed++;
    } else {
        script->counts->failed++;
        buf_printf(script->report, "line %zu: %.*s: %.*s\n", block.line_number,
                   STR_ARG(block.query), STR_ARG(buf_view(&why)));
    }
    buf_deinit(&why);
    return true;
}

static bool run_command(struct script *script, struct str line)
{
    struct str rest = line;
    struct str word = next_word(&rest);
    if (str_eq_nocase(word, STR("clear"))) {
        memory_storage_free(script->store);
        script->store = memory_storage_new();
        return true;
    }
    if (str_eq_nocase(word, STR("load")))
        return run_load(script, rest, /*nhcb=*/false);
    if (str_eq_nocase(word, STR("load_with_nhcb")))
        return run_load(script, rest, /*nhcb=*/true);

    static const struct str evals[] = { STR_INIT("eval"), STR_INIT("eval_fail"),
                                        STR_INIT("eval_warn"), STR_INIT("eval_info"),
                                        STR_INIT("eval_ordered") };
    for (size_t i = 0; i < ARRAY_LEN(evals); i++)
        if (str_eq_nocase(word, evals[i]))
            return run_eval(script, rest, word);
    return script_fail(script, "unknown command \"%.*s\"", STR_ARG(word));
}

bool testscript_run(struct str text, struct buf *report, struct testscript_counts *counts,
                    struct err *err)
{
    struct script script = {
        .text = text, .store = memory_storage_new(), .report = report, .counts = counts, .err = err
    };
    struct str line;
    bool ok = true;

    arena_init(&script.arena, ARENA_NO_LIMIT);
    while (ok && next_line(&script, &line)) {
        if (line.n == 0)
            continue;
        ok = run_command(&script, line);
        arena_reset(&script.arena);
    }

    arena_deinit(&script.arena);
    memory_storage_free(script.store);
    return ok;
}
