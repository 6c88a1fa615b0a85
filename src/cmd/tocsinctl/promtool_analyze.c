/* The subcommand `query analyze`, which reports how many buckets of each histogram are populated. A
 * native histogram sample lists its buckets. A classic histogram is assembled from its series,
 * ordered by the `le` label. The output format is promtool's. */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/map.h"
#include "base/num.h"
#include "io/os/clock_io.h"
#include "model/duration.h"

/* The count, sum and range of some numbers. The zero value describes no numbers. */
struct summary {
    size_t count, sum, min, max;
};

/* How one histogram series uses its buckets. */
struct usage {
    struct summary populated; /* of the number of non-empty buckets in each sample */
    size_t buckets;           /* all buckets that occur in the series */
};

/* The lines of the final report. Each summarizes one figure over all series of a kind. */
enum figure { FIGURE_MIN, FIGURE_AVG, FIGURE_MAX, FIGURE_BUCKETS, FIGURES };

struct point {
    int64_t t;
    double v;
};

/* One `le` series of a classic histogram. */
struct bucket_series {
    double le;
    struct point *v;
    size_t n, capacity;
    struct bucket_series *next;
};

/* A classic histogram. Its buckets are sorted by upper bound. */
struct classic {
    struct str name;
    struct bucket_series *buckets;
    size_t buckets_count;
    struct classic *next;
};

struct analysis {
    struct ctl *ctl;
    struct map classics_by_name;
    struct classic *classics, **end; /* In order of appearance. */
    struct summary native[FIGURES], classic[FIGURES];
};

/* ---- Statistics ---- */

static void summary_observe(struct summary *s, size_t value)
{
    if (s->count == 0 || value < s->min)
        s->min = value;
    if (value > s->max)
        s->max = value;
    s->sum += value;
    s->count++;
}

static void summary_write(struct buf *out, const struct summary *s)
{
    buf_printf(out, "%zu/%.3f/%zu", s->min, (double)s->sum / (double)s->count, s->max);
}

/* Ends the line of a series with its figures, and adds those to the final report. */
static void report_series(struct buf *out, const struct usage *u, struct summary report[FIGURES])
{
    summary_write(out, &u->populated);
    if (u->populated.max != u->buckets)
        buf_printf(out, "/%zu", u->buckets);
    buf_byte(out, '\n');

    const size_t figures[FIGURES] = {
        [FIGURE_MIN] = u->populated.min,
        [FIGURE_AVG] = u->populated.sum / u->populated.count,
        [FIGURE_MAX] = u->populated.max,
        [FIGURE_BUCKETS] = u->buckets,
    };
    for (size_t i = 0; i < FIGURES; i++)
        summary_observe(&report[i], figures[i]);
}

static void write_report(struct buf *out, const char *kind, const struct summary report[FIGURES])
{
    static const char *const names[FIGURES] = { "min populated", "avg populated", "max populated",
                                                "total" };
    const struct summary *populated = &report[FIGURE_MAX], *buckets = &report[FIGURE_BUCKETS];
    if (buckets->count == 0)
        return;

    bool redundant = populated->min == buckets->min && populated->max == buckets->max;
    buf_printf(out, "\n%s histogram series (%zu in total):\n", kind, buckets->count);
    for (size_t i = 0; i < (redundant ? FIGURE_BUCKETS : FIGURES); i++) {
        buf_printf(out, "- %s: ", names[i]);
        summary_write(out, &report[i]);
        buf_byte(out, '\n');
    }
}

/* ---- Reading the query result ---- */

static void read_values(struct json_reader *r, struct arena *a, struct bucket_series *s)
{
    jr_array(r);
    while (jr_element(r)) {
        double t = 0, v = 0;
        struct str text = STR_EMPTY;
        jr_array(r);
        if (jr_element(r))
            jr_f64(r, &t);
        if (jr_element(r) && jr_str(r, &text) && !num_parse_f64(text, &v, NULL))
            v = 0;
        while (jr_element(r))
            jr_skip(r);

        ARENA_RESERVE(a, s->v, s->capacity, s->n + 1);
        s->v[s->n++] = (struct point){ (int64_t)(t * 1000), v };
    }
}

/* Adds the buckets of one native histogram sample to `seen`, and returns their number. A bucket is
 * identified by the text of its bounds. */
static size_t read_buckets(struct json_reader *r, struct arena *a, struct map *seen)
{
    size_t n = 0;
    jr_array(r);
    while (jr_element(r)) {
        struct str lower = STR_EMPTY, upper = STR_EMPTY;
        int64_t boundaries = 0;
        jr_array(r);
        if (jr_element(r))
            jr_i64(r, &boundaries);
        if (jr_element(r))
            jr_str(r, &lower);
        if (jr_element(r))
            jr_str(r, &upper);
        while (jr_element(r))
            jr_skip(r);

        map_put(seen,
                arena_printf(a, "%lld %.*s %.*s", (long long)boundaries, STR_ARG(lower),
                             STR_ARG(upper)),
                seen);
        n++;
    }
    return n;
}

/* Measures the bucket usage of a native histogram series. */
static void read_histograms(struct json_reader *r, struct arena *a, struct usage *u)
{
    struct map seen = { 0 };
    struct str key;
    jr_array(r);
    while (jr_element(r)) {
        size_t n = 0;
        jr_array(r);
        if (jr_element(r))
            jr_skip(r);
        if (jr_element(r) && jr_object(r))
            while (jr_member(r, &key)) {
                if (str_eq(key, STR("buckets")))
                    n = read_buckets(r, a, &seen);
                else
                    jr_skip(r);
            }
        while (jr_element(r))
            jr_skip(r);
        summary_observe(&u->populated, n);
    }

    u->buckets = seen.count;
    map_deinit(&seen);
}

/* Adds a float series to its classic histogram. Ignores a series that is not a bucket. */
static void add_bucket(struct analysis *x, struct labels ls, struct bucket_series *s)
{
    struct arena *a = x->ctl->arena;
    struct str name = labels_get(ls, STR("__name__")), le = labels_get(ls, STR("le"));
    struct label *v = arena_alloc_array(a, ls.n, sizeof *v);
    struct buf key = { 0 };
    size_t n = 0;

    if (le.n == 0 || !str_ends(name, STR("_bucket")) || !num_parse_f64(le, &s->le, NULL))
        return;

    for (size_t i = 0; i < ls.n; i++)
        if (!str_eq(ls.v[i].name, STR("__name__")) && !str_eq(ls.v[i].name, STR("le")))
            v[n++] = ls.v[i];
    buf_str(&key, name);
    labels_write(&key, (struct labels){ v, n });

    struct classic *c = map_get(&x->classics_by_name, buf_view(&key));
    if (!c) {
        c = ARENA_NEW(a, struct classic);
        c->name = arena_str(a, buf_view(&key));
        map_put(&x->classics_by_name, c->name, c);
        *x->end = c;
        x->end = &c->next;
    }
    buf_deinit(&key);

    struct bucket_series **at = &c->buckets;
    while (*at && (*at)->le <= s->le)
        at = &(*at)->next;
    s->next = *at;
    *at = s;
    c->buckets_count++;
}

/* Reads one series. A native histogram is reported immediately, and a classic bucket is stored. */
static void read_series(struct analysis *x, struct json_reader *r)
{
    struct arena *a = x->ctl->arena;
    struct bucket_series *s = ARENA_NEW(a, struct bucket_series);
    struct labels ls = { 0 };
    struct usage native = { 0 };
    struct str key;

    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("metric")))
            labels_read_json(r, a, &ls);
        else if (str_eq(key, STR("values")))
            read_values(r, a, s);
        else if (str_eq(key, STR("histograms")))
            read_histograms(r, a, &native);
        else
            jr_skip(r);
    }

    if (s->n) {
        add_bucket(x, ls, s);
    } else if (native.populated.count > 1) {
        buf_c(&x->ctl->out, "- ");
        promtool_write_metric(&x->ctl->out, ls);
        buf_c(&x->ctl->out, " (native): ");
        report_series(&x->ctl->out, &native, x->native);
    }
}

/* ---- Classic histograms ---- */

/* Returns whether two bucket series have samples at the same times. */
static bool same_times(const struct bucket_series *a, const struct bucket_series *b)
{
    size_t i = 0;
    while (i < a->n && i < b->n && a->v[i].t == b->v[i].t)
        i++;
    return i == a->n && i == b->n;
}

/* Classic buckets are cumulative, so a bucket is populated if its value differs from that of the
 * bucket below it. Fails unless all buckets have samples at the same times. */
static bool measure_classic(struct ctl *c, const struct classic *h, struct usage *u)
{
    size_t samples = h->buckets->n;
    size_t *populated = arena_alloc_array(c->arena, samples, sizeof *populated);

    for (const struct bucket_series *b = h->buckets, *below = NULL; b; below = b, b = b->next) {
        if (!same_times(b, h->buckets))
            return err_set(&c->err, ERR_INVALID, "the buckets of %.*s have different timestamps",
                           STR_ARG(h->name));
        for (size_t i = 0; i < samples; i++)
            populated[i] += b->v[i].v != (below ? below->v[i].v : 0);
    }

    *u = (struct usage){ .buckets = h->buckets_count };
    for (size_t i = 0; i < samples; i++)
        summary_observe(&u->populated, populated[i]);
    return true;
}

static bool write_classics(struct analysis *x)
{
    struct ctl *c = x->ctl;
    for (const struct classic *h = x->classics; h; h = h->next) {
        struct usage usage;
        if (h->buckets->n < 2)
            continue;
        if (!measure_classic(c, h, &usage))
            return false;
        buf_printf(&c->out, "- %.*s (classic): ", STR_ARG(h->name));
        report_series(&c->out, &usage, x->classic);
    }
    return true;
}

/* ---- Subcommand ---- */

/* Queries the samples of one selector up to `end` and prints a line for each histogram. */
static bool analyze(struct analysis *x, struct str matcher, wall_ms end)
{
    struct ctl *c = x->ctl;
    struct buf expr = { 0 };
    struct json_reader r;
    struct promtool_result response;

    buf_printf(&expr, "%.*s[", STR_ARG(matcher));
    duration_write(&expr, c->f.p.span_ns / 1000000);
    buf_byte(&expr, ']');
    if (!promtool_fetch_instant(
            c,
            &(struct promtool_range){ c->f.p.server, arena_str_take(c->arena, &expr), .end = end },
            &response))
        return false;

    x->classics = NULL;
    x->end = &x->classics;
    map_reset(&x->classics_by_name);

    json_reader_init(&r, response.result, c->arena);
    jr_array(&r);
    while (jr_element(&r))
        read_series(x, &r);
    return jr_finish(&r, &c->err) && write_classics(x);
}

int promtool_query_analyze(struct ctl *c)
{
    struct analysis x = { .ctl = c };
    wall_ms end = clock_wall_ms();

    if (!ctl_default_server(c, &c->f.p.server, NULL, "required flag(s) '--server' not provided"))
        return ctl_fail(c);
    if (!str_eq(c->f.p.metric_type, STR("histogram")))
        return ctl_failf(c, "analyze type is %.*s, must be 'histogram'",
                         STR_ARG(c->f.p.metric_type));
    if (c->f.query_time.n && !promtool_parse_time(c->f.query_time, &end, &c->err))
        return ctl_fail(c);

    buf_c(&c->out, "Bucket stats for each histogram series over time\n"
                   "------------------------------------------------\n"
                   "Each line gives the lowest, mean and highest count of non-empty buckets. A\n"
                   "fourth value, if present, counts all buckets including the empty ones.\n\n");

    bool ok = true;
    for (size_t i = 0; ok && i < c->f.matchers.n; i++)
        ok = analyze(&x, c->f.matchers.v[i], end);
    map_deinit(&x.classics_by_name);
    if (!ok)
        return ctl_fail(c);

    buf_c(&c->out, "\nAggregated bucket stats\n-----------------------\nEach line shows "
                   "min/avg/max over the series above.\n");
    write_report(&c->out, "Native", x.native);
    write_report(&c->out, "Classic", x.classic);
    return 0;
}
