/* Parses and formats the sample notation of tsdb_fixture.h. */
#include "lib/tsdb_fixture/fixture.h"

enum { WIDE_BUCKETS = 40 };

static uint64_t mixed(int64_t t)
{
    uint64_t x = (uint64_t)t * UINT64_C(0x9e3779b97f4a7c15);
    return (x ^ x >> 29) * UINT64_C(0xbf58476d1ce4e5b9);
}

static uint64_t noise(int64_t t)
{
    return mixed(t) & ~(UINT64_C(1) << 62); /* never NaN */
}

bool given_is_sample(struct str word)
{
    return word.n && (ascii_is_digit(word.p[0]) || word.p[0] == '-');
}

struct given_samples given_parse(struct str word)
{
    struct str times = store_cut(&word, "="), range = store_cut(&times, "/");
    struct given_samples g = { .t = store_int(store_cut(&range, "..")),
                               .step = times.n ? store_int(times) : 1,
                               .value = word };
    g.last = range.n ? store_int(range) : g.t;
    if (word.n && strchr("nhfcdgwe", word.p[0])) {
        g.kind = word.p[0];
        g.value = str_from(word, 1);
    }
    return g;
}

static struct int_histogram *histogram_of(char kind, double sum)
{
    static const double bound = 5;
    static const struct histogram_span narrow = { 0, 1 }, wide = { 0, WIDE_BUCKETS };
    struct int_histogram *h = ARENA_NEW(scenario_arena(), struct int_histogram);
    h->sum = sum;
    if (is_stale_nan(sum))
        return h;
    const size_t n = kind == 'w' ? WIDE_BUCKETS : 1;
    h->hint = kind == 'g' ? RESET_GAUGE : RESET_UNKNOWN;
    h->positive = (struct int_side){ kind == 'w' ? &wide : &narrow, 1,
                                     arena_alloc_array(scenario_arena(), n, sizeof(int64_t)), n };
    for (int64_t i = 0, before = 0; i < (int64_t)n; i++) {
        const int64_t count =
            kind == 'w' ? (int64_t)sum * 1000 + (int64_t)(mixed((int64_t)sum * 64 + i) % 997)
                        : (int64_t)sum;
        h->positive.deltas[i] = count - before;
        h->count += (uint64_t)count;
        before = count;
    }
    if (kind == 'c' || kind == 'd') {
        h->schema = HISTOGRAM_SCHEMA_CUSTOM;
        h->custom_values = &bound;
        h->custom_values_count = 1;
    }
    return h;
}

bool given_next(struct given_samples *g, struct raw_sample *out)
{
    if (g->step == 0)
        return false;
    const double v = g->value.n ? scenario_f64(g->value) : (double)g->t;
    *out = (struct raw_sample){ .t = g->t, .v = g->kind == 'n' ? noise(g->t) : f64_bits(v) };
    if (g->kind && strchr("hcgw", g->kind)) {
        out->h = histogram_of(g->kind, v);
    } else if (g->kind == 'f' || g->kind == 'd') {
        struct float_histogram *fh = ARENA_NEW(scenario_arena(), struct float_histogram);
        float_histogram_from_int(scenario_arena(), histogram_of(g->kind, v), fh);
        out->fh = fh;
    }
    if (g->last - g->t < g->step)
        g->step = 0;
    g->t += g->step;
    return true;
}

/* ---- formatting ---- */

static void write_number(struct buf *out, int64_t t, double v)
{
    if (is_stale_nan(v))
        buf_c(out, "stale");
    else if (f64_bits(v) == noise(t) && t != 0)
        buf_c(out, "n");
    else if (v != (double)t)
        buf_printf(out, "%g", v);
}

/* Returns the text that follows the timestamp. */
static const char *value_of(const struct raw_sample *s, bool was_read)
{
    struct buf b = { 0 };
    struct float_histogram converted;
    const struct float_histogram *h = s->h ? &converted : s->fh;
    if (s->h)
        float_histogram_from_int(scenario_arena(), s->h, &converted);
    buf_byte(&b, '=');
    if (h) {
        const char *kinds = h->hint == RESET_GAUGE          ? "gg"
                            : h->positive.buckets_count > 1 ? "ww"
                            : h->custom_values_count        ? "cd"
                                                            : "hf";
        buf_byte(&b, kinds[s->fh && !was_read]);
    }
    write_number(&b, s->t, h ? h->sum : f64_from_bits(s->v));
    if (h && h->positive.buckets_count == 1)
        assert_true(h->count == h->sum && h->positive.buckets[0] == h->sum);
    if (h && was_read)
        buf_c(&b, h->hint == RESET_UNKNOWN ? "?" : h->hint == RESET_YES ? "!" : "");
    if (b.n == 1)
        buf_reset(&b);
    return arena_str_take(scenario_arena(), &b).p;
}

void given_write(struct buf *out, const struct raw_sample *s)
{
    buf_printf(out, "%lld%s", (long long)s->t, value_of(s, false));
}

struct shown {
    int64_t t;
    const char *value;
};

static void write_runs(struct buf *out, const struct shown *v, size_t n)
{
    for (size_t i = 0, end; i < n; i = end) {
        end = i + 1;
        while (end < n && strcmp(v[end].value, v[i].value) == 0 &&
               v[end].t - v[end - 1].t == v[i + 1].t - v[i].t)
            end++;
        end = end - i < 4 ? i + 1 : end;
        buf_printf(out, " %lld", (long long)v[i].t);
        if (end > i + 1)
            buf_printf(out, "..%lld/%lld", (long long)v[end - 1].t,
                       (long long)(v[i + 1].t - v[i].t));
        buf_c(out, v[i].value);
    }
}

void given_write_columns(struct buf *out, const struct columns *c)
{
    struct shown *v = mem_alloc_array(c->n + c->hn, sizeof *v);
    for (size_t f = 0, h = 0, i = 0; i < c->n + c->hn; i++) {
        const bool is_float = f < c->n && (h == c->hn || c->t[f] <= c->ht[h]);
        const struct raw_sample s =
            is_float ? (struct raw_sample){ .t = c->t[f], .v = f64_bits(c->v[f]) }
                     : (struct raw_sample){ .t = c->ht[h], .fh = c->h[h] };
        v[i] = (struct shown){ s.t, value_of(&s, true) };
        *(is_float ? &f : &h) += 1;
    }
    write_runs(out, v, c->n + c->hn);
    mem_free(v);
}
