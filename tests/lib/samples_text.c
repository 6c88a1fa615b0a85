/* Parses and formats the sample notation of samples_text.h. */
#include "lib/samples_text.h"

#include "lib/scenario.h"

/* Consumes and returns the text before `end`. */
static struct str cut(struct str *text, const char *end)
{
    const struct str head = str_sub(*text, 0, str_find(*text, str_c(end)));
    *text = str_from(*text, head.n + strlen(end));
    return head;
}

static double number(struct str text, double fallback)
{
    return text.n ? scenario_f64(text) : fallback;
}

static double setting(struct str settings, const char *name, double fallback)
{
    (void)cut(&settings, name);
    return number(cut(&settings, ":"), fallback);
}

static void make_histogram(struct raw_sample *s, char kind, double n, struct str settings)
{
    static const struct histogram_span span = { 0, 2 };
    struct arena *a = scenario_arena();
    struct int_histogram *h = ARENA_NEW(a, struct int_histogram);
    struct float_histogram *fh = ARENA_NEW(a, struct float_histogram);
    int64_t *deltas = arena_alloc_array(a, 2, sizeof *deltas);
    double *bounds = arena_alloc_array(a, 2, sizeof *bounds);
    bounds[0] = 0.5;
    bounds[1] = setting(settings, "bound=", 0);
    deltas[0] = isnan(n) ? 0 : (int64_t)n;
    *h = (struct int_histogram){ .hint = str_contains(settings, STR("gauge"))   ? RESET_GAUGE
                                         : str_contains(settings, STR("reset")) ? RESET_YES
                                                                                : RESET_UNKNOWN,
                                 .schema = bounds[1] > 0 ? HISTOGRAM_SCHEMA_CUSTOM
                                                         : (int32_t)setting(settings, "schema=", 0),
                                 .zero_threshold = setting(settings, "zero=", 0),
                                 .count = 2 * (uint64_t)deltas[0],
                                 .sum = n,
                                 .positive = { &span, 1, deltas, 2 },
                                 .custom_values = bounds,
                                 .custom_values_count = bounds[1] > 0 ? 2 : 0 };
    float_histogram_from_int(a, h, fh);
    s->h = kind == 'i' ? h : NULL;
    s->fh = kind == 'h' ? fh : NULL;
}

static void push_word(struct raw_samples *out, struct str word)
{
    struct str times = cut(&word, "="), values = cut(&word, ":");
    const char kind = values.p[0] == 'h' || values.p[0] == 'i' ? values.p[0] : 0;
    values = str_from(values, kind != 0);
    const double from = number(cut(&times, ".."), 0), to = number(cut(&times, "/"), from),
                 step = number(times, 1);
    const double first = number(cut(&values, "+"), 0), more = number(values, 0);
    for (int i = 0; from + i * step <= to; i++) {
        const double v = more != 0 ? first + i * more : first;
        struct raw_sample s = { .t = llround((from + i * step) * 1000), .v = f64_bits(v) };
        if (kind)
            make_histogram(&s, kind, v, word);
        raw_samples_push(out, &s);
    }
}

static bool keep(void *arg, const struct encoded_chunk *c, struct err *err)
{
    struct encoded_chunk *out = arg;
    const bool is_first = out->encoding == CHUNK_NONE;
    *out = *c;
    out->bytes = arena_str(scenario_arena(), c->bytes);
    return is_first || err_set(err, ERR_INVALID, "they are no one chunk");
}

struct encoded_chunk chunk_of_text(struct str text)
{
    struct encoded_chunk c = { 0 };
    struct raw_samples s = { 0 };
    struct err err;
    if (str_starts(text, STR("damaged")))
        return (struct encoded_chunk){ .encoding = str_ends(text, STR("histograms"))
                                                       ? CHUNK_FLOAT_HISTOGRAM
                                                       : CHUNK_XOR,
                                       .bytes = STR("\0\x09") };
    while (text.n)
        push_word(&s, cut(&text, " "));
    if (!raw_encode(&s, (struct raw_limits){ 0 }, keep, &c, &err))
        fail_msg("%s", err.text);
    raw_samples_deinit(&s);
    return c;
}

const char *columns_as_text(const struct columns *c)
{
    static const char *const hints[] = { ":unknown", ":reset", "", ":gauge" };
    struct buf b = { 0 };
    for (size_t i = 0; i < c->n; i++)
        buf_printf(&b, is_stale_nan(c->v[i]) ? " %.15g=stale" : " %.15g=%.15g",
                   (double)c->t[i] / 1000, c->v[i]);
    for (size_t i = 0; i < c->hn; i++) {
        const struct float_histogram *h = c->h[i];
        buf_printf(&b, " %.15g=h%g%s", (double)c->ht[i] / 1000,
                   float_histogram_is_stale(h) ? h->sum : h->count / 2, hints[h->hint]);
        if (h->schema)
            buf_printf(&b, ":schema=%d", h->schema);
        if (h->zero_threshold != 0)
            buf_printf(&b, ":zero=%g", h->zero_threshold);
    }
    return b.n ? arena_str_take(scenario_arena(), &b).p + 1 : "none";
}
