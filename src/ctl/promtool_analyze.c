/* promtool query analyze: how many buckets of histograms are in use. Classic histograms are series by `le`, whose neighbours'
 * difference is a bucket; native ones bring theirs. Upstream: prometheus cmd/promtool/analyze.go. */
#include "ctl/promtool_int.h"

#include "base/map.h"
#include "base/num.h"
#include "io/clock_io.h"
#include "model/duration.h"

struct stats {
    size_t min, max, total;
    double avg;
};
struct distribution {
    size_t min, max, count;
    double avg;
};
struct overall {
    struct distribution min, avg, max, total;
};

struct point {
    int64_t t;
    double v;
};

struct bucket_series {
    double le;
    struct point *v;
    size_t n, capacity;
    struct bucket_series *next;
};
struct classic {
    struct str name;
    struct bucket_series *buckets;
    size_t buckets_count;
    struct classic *next;
};
struct analysis {
    struct ctl *ctl;
    struct map classics_by_name;
    struct classic *classics, **end; /* in order of appearance */
    struct overall native, classic;
};

/* ---- numbers ---- */

static void add(struct distribution *d, size_t v)
{
    d->min = d->count == 0 || v < d->min ? v : d->min;
    d->max = v > d->max ? v : d->max;
    d->count++;
    d->avg += (double)v / (double)d->count - d->avg / (double)d->count;
}

static void add_stats(struct overall *o, const struct stats *s)
{
    add(&o->min, s->min);
    add(&o->avg, (size_t)s->avg);
    add(&o->max, s->max);
    add(&o->total, s->total);
}

static void write_stats(struct buf *out, const struct stats *s)
{
    buf_printf(out, "%zu/%.3f/%zu", s->min, s->avg, s->max);
    if (s->max != s->total)
        buf_printf(out, "/%zu", s->total);
    buf_byte(out, '\n');
}

static void write_overall(struct buf *out, const char *kind, const struct overall *o)
{
    const struct {
        const char *name;
        const struct distribution *d;
    } lines[] = { { "min populated", &o->min }, { "avg populated", &o->avg }, { "max populated", &o->max }, { "total", &o->total } };
    bool same = o->max.min == o->total.min && o->max.max == o->total.max;
    if (o->min.count == 0)
        return;
    buf_printf(out, "\n%s histogram series (%zu in total):\n", kind, o->min.count);
    for (size_t i = 0; i < ARRAY_LEN(lines) - same; i++)
        buf_printf(out, "- %s: %zu/%.3f/%zu\n", lines[i].name, lines[i].d->min, lines[i].d->avg, lines[i].d->max);
}

/* ---- reading ---- */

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

/* A bucket is known by its bounds as they are written. */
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
        map_put(seen, arena_printf(a, "%lld %.*s %.*s", (long long)boundaries, STR_ARG(lower), STR_ARG(upper)), seen);
        n++;
    }
    return n;
}

static size_t read_histograms(struct json_reader *r, struct arena *a, struct stats *s)
{
    struct map seen = { 0 };
    struct str key;
    size_t count = 0, sum = 0;
    *s = (struct stats){ .min = SIZE_MAX };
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
        s->min = n < s->min ? n : s->min;
        s->max = n > s->max ? n : s->max;
        sum += n;
        count++;
    }
    s->total = seen.count;
    s->avg = count ? (double)sum / (double)count : 0;
    map_deinit(&seen);
    return count;
}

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

static void read_one(struct analysis *x, struct json_reader *r)
{
    struct arena *a = x->ctl->arena;
    struct bucket_series *s = ARENA_NEW(a, struct bucket_series);
    struct labels ls = { 0 };
    struct stats native;
    struct str key;
    size_t histograms = 0;
    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("metric")))
            labels_read_json(r, a, &ls);
        else if (str_eq(key, STR("values")))
            read_values(r, a, s);
        else if (str_eq(key, STR("histograms")))
            histograms = read_histograms(r, a, &native);
        else
            jr_skip(r);
    }
    if (s->n) {
        add_bucket(x, ls, s);
    } else if (histograms > 1) {
        buf_c(&x->ctl->out, "- ");
        promtool_write_metric(&x->ctl->out, ls);
        buf_c(&x->ctl->out, " (native): ");
        write_stats(&x->ctl->out, &native);
        add_stats(&x->native, &native);
    }
}

/* ---- classic histograms ---- */

static bool count_classic(const struct classic *c, struct stats *s, struct err *err)
{
    size_t samples = c->buckets->n, sum = 0;
    *s = (struct stats){ .min = SIZE_MAX, .total = c->buckets_count };
    for (size_t i = 0; i < samples; i++) {
        size_t populated = 0;
        double before = 0;
        for (const struct bucket_series *b = c->buckets; b && i < b->n; b = b->next) {
            if (b->v[i].t != c->buckets->v[i].t)
                return err_set(err, ERR_INVALID, "matrix result is not time aligned");
            populated += (int64_t)(b->v[i].v - before) != 0;
            before = b->v[i].v;
        }
        s->min = populated < s->min ? populated : s->min;
        s->max = populated > s->max ? populated : s->max;
        sum += populated;
    }
    s->avg = (double)sum / (double)samples;
    return true;
}

static bool write_classics(struct analysis *x)
{
    struct ctl *c = x->ctl;
    for (const struct classic *h = x->classics; h; h = h->next) {
        struct stats s;
        if (h->buckets->n < 2)
            continue;
        if (!count_classic(h, &s, &c->err))
            return false;
        buf_printf(&c->out, "- %.*s (classic): ", STR_ARG(h->name));
        write_stats(&c->out, &s);
        add_stats(&x->classic, &s);
    }
    return true;
}

/* ---- the verb ---- */

static bool analyze(struct analysis *x, struct str matcher, wall_ms end)
{
    struct ctl *c = x->ctl;
    struct buf expr = { 0 };
    struct json_reader r;
    struct promtool_answer answer;
    buf_printf(&expr, "%.*s[", STR_ARG(matcher));
    duration_write(&expr, c->f.p.span_ns / 1000000);
    buf_byte(&expr, ']');
    if (!promtool_ask_instant(c, &(struct promtool_range){ c->f.p.server, arena_str_take(c->arena, &expr), .end = end }, &answer))
        return false;
    x->classics = NULL;
    x->end = &x->classics;
    map_reset(&x->classics_by_name);
    json_reader_init(&r, answer.result, c->arena);
    jr_array(&r);
    while (jr_element(&r))
        read_one(x, &r);
    return jr_finish(&r, &c->err) && write_classics(x);
}

int promtool_query_analyze(struct ctl *c)
{
    struct analysis x = { .ctl = c };
    wall_ms end = clock_wall_ms();
    if (!str_eq(c->f.p.metric_type, STR("histogram")))
        return ctl_refuse(c, "analyze type is %.*s, must be 'histogram'", STR_ARG(c->f.p.metric_type));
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
    buf_c(&c->out, "\nAggregated bucket stats\n-----------------------\nEach line shows min/avg/max over the series above.\n");
    write_overall(&c->out, "Native", &x.native);
    write_overall(&c->out, "Classic", &x.classic);
    return 0;
}
