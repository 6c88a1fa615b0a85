/* The way of a line: expected? -> known? -> new: labels, relabeling, limits -> append -> remember.
 *
 * I1  A line that is refused by the store for itself (out of order, twice in a page, out of bounds) is counted and left out;
 *     everything else that is wrong fails the whole page.
 * I2  Limits on samples and buckets fail the page, too, but only after it was read to its end, for the sake of the counts.
 * I3  A job that names no limit of its own has SAMPLES_USUAL_MAX. Series stay in the store though their page fails, so a text with more
 *     lines than that is not even begun. */
#include "scrape/append_int.h"

#include "base/mem.h"
#include "model/sample.h"
#include "model/storage/start.h"
#include "scrape/series_int.h"

#define SAMPLES_USUAL_MAX                                                                          \
    4000000 /* more than the longest body holds of lines as exporters write them */

void intake_init(struct intake *in, uint64_t seed)
{
    *in = (struct intake){ .seed = seed };
    expfmt_starts_init(&in->starts);
    arena_init(&in->memory, ARENA_NO_LIMIT);
}

void intake_deinit(struct intake *in)
{
    expfmt_parser_deinit(&in->parser);
    expfmt_starts_deinit(&in->starts);
    cache_walk_deinit(&in->walk);
    arena_deinit(&in->memory);
    mem_free(in->exemplars);
}

static bool has_more_lines(struct str text, size_t most)
{
    size_t lines = 0;
    for (size_t end;
         lines <= most && text.n > most - lines && (end = str_find_byte(text, '\n')) != STR_NPOS;
         lines++)
        text = str_from(text, end + 1);
    return lines > most;
}

void intake_begin(struct intake *in, const struct intake_page *page)
{
    const struct intake_rules *r = page->rules;
    ASSERT(histogram_schema_is_exponential(r->schema_max));
    in->page = *page;
    in->counts = (struct intake_counts){ 0 };
    in->appended = 0;
    bool own_limits = r->config->limits.body_size_bytes || r->config->limits.series;
    in->appended_max = r->config->limits.samples ? r->config->limits.samples
                       : own_limits              ? UINT64_MAX
                                                 : SAMPLES_USUAL_MAX;
    in->too_fine = false;
    in->too_many = !r->config->limits.samples && page->syntax != EXPFMT_SYNTAX_PROTOBUF &&
                   has_more_lines(page->body, in->appended_max);
    expfmt_parser_init(&in->parser, page->syntax, page->body);
    in->parser.seed = in->seed;
    in->parser.keep_empty = true;
    in->parser.type_and_unit = r->type_and_unit;
    expfmt_parser_native(&in->parser, r->native_histograms, r->always_classic_histograms);
    if (r->classic_to_nhcb)
        expfmt_parser_nhcb(&in->parser, r->always_classic_histograms);
    in->start = 0;
    in->start_zeros = r->config->settings.start_zeros;
    if (in->start_zeros)
        expfmt_starts_begin(&in->starts, &in->parser);
    cache_walk_begin(&in->walk, page->cache);
}

/* ---- appending ---- */

/* Where samples of an entry go, and the answer. */
static enum append_status append_value(struct intake *in, series_ref *ref, const struct labels *ls,
                                       int64_t t)
{
    const struct expfmt_parser *p = &in->parser;
    append_start(in->page.appender, ref, ls, in->start, t, p->h, p->fh);
    if (p->h || p->fh)
        return append_histogram(in->page.appender, ref, ls, t, p->h, p->fh);
    return append_sample(in->page.appender, ref, ls, t, p->value);
}

static size_t buckets_of(const struct expfmt_parser *p)
{
    return p->h ? p->h->positive.deltas_count + p->h->negative.deltas_count
                : p->fh->positive.buckets_count + p->fh->negative.buckets_count;
}

/* Makes the parser's histogram coarser, and leaves out its empty buckets. */
static void reduce(struct intake *in, struct int_histogram *h, struct float_histogram *fh,
                   int32_t schema)
{
    struct expfmt_parser *p = &in->parser;
    ASSERT(histogram_schema_is_exponential(schema));
    if (p->h) {
        *h = *p->h;
        int_histogram_reduce(&in->memory, h, schema);
        int_histogram_compact(&in->memory, h);
        p->h = h;
    } else {
        *fh = *p->fh;
        float_histogram_reduce(&in->memory, fh, schema);
        float_histogram_compact(&in->memory, fh);
        p->fh = fh;
    }
}

/* Resolution as the job wants it. False: too many buckets whatever the schema. */
static bool fit_histogram(struct intake *in, struct int_histogram *h, struct float_histogram *fh)
{
    struct expfmt_parser *p = &in->parser;
    uint64_t most = in->page.rules->config->limits.native_histogram_buckets;
    int32_t schema = p->h ? p->h->schema : p->fh->schema;
    bool exponential = histogram_schema_is_exponential(schema) ||
                       (schema > HISTOGRAM_SCHEMA_MAX && schema <= HISTOGRAM_SCHEMA_STORED_MAX);
    if (exponential && schema > in->page.rules->schema_max) {
        schema = in->page.rules->schema_max;
        reduce(in, h, fh, schema);
    }
    if (exponential && most &&
        buckets_of(p) > most) /* clients fill short gaps with empty buckets, which do not count */
        reduce(in, h, fh, schema);
    while (most && buckets_of(p) > most) {
        if (!exponential || schema <= HISTOGRAM_SCHEMA_MIN)
            return false;
        reduce(in, h, fh, --schema);
    }
    return true;
}

/* The job's limits: false, with the reason noted, if the sample is one too many. */
static bool within_limits(struct intake *in, struct int_histogram *h, struct float_histogram *fh)
{
    const struct expfmt_parser *p = &in->parser;
    if ((p->h || p->fh) && !fit_histogram(in, h, fh)) {
        in->too_fine = true;
        return false;
    }
    if (++in->appended > in->appended_max) {
        in->too_many = true;
        return false;
    }
    return true;
}

/* ---- exemplars ---- */

static int by_time(const void *x, const void *y)
{
    const struct exemplar *a = x, *b = y;
    if (a->t != b->t)
        return a->t < b->t ? -1 : 1;
    return a->value < b->value ? -1 : a->value > b->value;
}

static void append_exemplars(struct intake *in, series_ref ref, int64_t t, bool native)
{
    struct expfmt_parser *p = &in->parser;
    size_t n = 0, refused = 0;
    struct err ignored;
    for (bool more = p->has_exemplar; more; more = expfmt_next_exemplar(p)) {
        if (native && !p->exemplar_has_t)
            continue;
        MEM_RESERVE(in->exemplars, in->exemplars_capacity, n + 1);
        struct exemplar *e = &in->exemplars[n];
        *e = (struct exemplar){ .value = p->exemplar_value,
                                .t = p->exemplar_has_t ? p->exemplar_t : t,
                                .has_t = p->exemplar_has_t };
        n += expfmt_exemplar(p, &in->memory, &e->labels, &ignored);
    }
    mem_sort(in->exemplars, n, sizeof *in->exemplars, by_time);
    for (size_t i = 0; i < n; i++)
        refused += append_exemplar(in->page.appender, ref, &in->exemplars[i]) ==
                   APPEND_EXEMPLAR_OUT_OF_ORDER;
    if (refused && refused == n) { /* else a part of them was there before, which is usual */
        in->counts.exemplars_out_of_order += refused;
        counter_add_shared(&in->page.stats->exemplars_out_of_order, refused);
    }
}

/* ---- lines ---- */

static enum series_fate labels_for_entry(struct intake *in, struct labels *ls, struct err *err)
{
    bool duplicate;
    struct labels exposed;
    const struct intake_rules *r = in->page.rules;
    if (!expfmt_labels(&in->parser, &in->memory, &exposed, &duplicate, err))
        return SERIES_REFUSED;
    enum series_fate fate =
        series_for(r->config, r->target, exposed, duplicate, &in->memory, ls, err);
    if (fate == SERIES_TOO_WIDE)
        counter_add_shared(&in->page.stats->exceeded_label_limits, 1);
    return fate;
}

/* False: the status fails the page. */
static bool count_refusal(struct intake *in, enum append_status status, struct err *err)
{
    struct scrape_stats *st = in->page.stats;
    switch (status) {
    case APPEND_SERIES_CAPPED: /* the store counts them; the next page tries again */
    case APPEND_OK:
        return true;
    case APPEND_OUT_OF_ORDER:
        in->counts.out_of_order++;
        counter_add_shared(&st->out_of_order, 1);
        return true;
    case APPEND_DUPLICATE:
        in->counts.duplicates++;
        counter_add_shared(&st->duplicates, 1);
        return true;
    case APPEND_OUT_OF_BOUNDS:
        in->counts.out_of_bounds++;
        counter_add_shared(&st->out_of_bounds, 1);
        return true;
    case APPEND_TOO_OLD:
    case APPEND_UNKNOWN_SERIES:
    case APPEND_BAD_LABELS:
    case APPEND_BAD_HISTOGRAM:
    case APPEND_EXEMPLAR_DUPLICATE:
    case APPEND_EXEMPLAR_OUT_OF_ORDER:
    case APPEND_EXEMPLAR_TOO_LONG:
    case APPEND_REFUSED:
        break;
    }
    struct str why = in->page.appender->detail.code ? err_text(&in->page.appender->detail)
                                                    : append_status_text(status);
    return err_set(err, ERR_INVALID, "%.*s", STR_ARG(why));
}

/* Relabeling drops the series: that is remembered. */
static void drop(struct intake *in, struct known *k, struct expfmt_mark mark)
{
    if (k) {
        k->kind = KNOWN_DROPPED;
        k->seen = in->page.cache->round;
        cache_pass(&in->walk, k);
    } else {
        cache_add(&in->walk, mark, KNOWN_DROPPED);
    }
}

static void remember(struct intake *in, struct known *k, struct expfmt_mark mark, series_ref ref,
                     bool taken, bool tracked)
{
    uint32_t round = in->page.cache->round;
    if (k) {
        k->seen = round;
        cache_pass(&in->walk, k);
    } else if (
        taken) { /* else it is new next time, too: there is nothing of it whose end could be marked */
        k = cache_add(&in->walk, mark, KNOWN_SERIES);
        in->counts.added += !in->too_many && !in->too_fine;
    } else {
        return;
    }
    k->ref = ref;
    if (k->tracked != round)
        cache_track(&in->walk, k, taken && tracked);
}

static bool take_sample(struct intake *in, struct known *k, struct expfmt_mark mark,
                        struct err *err)
{
    const struct expfmt_parser *p = &in->parser;
    const struct scrape_config *config = in->page.rules->config;
    bool timed = p->has_t && config->honor_timestamps, native = p->h || p->fh, limited = false;
    bool again = k && k->seen == in->page.cache->round && !timed;
    int64_t t = timed ? p->t : in->page.t;
    series_ref ref = k ? k->ref : 0;
    enum append_status status = APPEND_DUPLICATE;
    enum series_fate fate = SERIES_KEPT;
    struct labels ls;
    struct int_histogram h;
    struct float_histogram fh;
    if (in->start_zeros && !expfmt_start_of(&in->starts, &in->parser, &in->start))
        return true;
    in->counts.scraped++;
    if (k && k->kind == KNOWN_DROPPED) {
        drop(in, k, mark);
        return true;
    }
    if (!k && UNLIKELY(config->limits.series && in->page.cache->series >= config->limits.series)) {
        in->counts
            .left_out++; /* the next page tries again: what the target had before may have ended */
        return true;
    }
    if (in->memory.used_bytes)
        arena_reset(&in->memory);
    if (!k)
        fate = labels_for_entry(in, &ls, err);
    if (fate == SERIES_KEPT && !again) {
        limited = !within_limits(in, &h, &fh);
        status = limited              ? APPEND_OK
                 : t > in->page.t_max ? APPEND_OUT_OF_BOUNDS
                                      : append_value(in, &ref, k ? NULL : &ls, t);
        if (UNLIKELY(status == APPEND_UNKNOWN_SERIES) && k) { /* the store has forgotten it */
            fate = labels_for_entry(in, &ls, err);
            if (fate == SERIES_KEPT)
                status = append_value(in, &ref, &ls, t);
        }
    }
    if (fate == SERIES_DROPPED) {
        drop(in, k, mark);
        return true;
    }
    if (fate != SERIES_KEPT || !count_refusal(in, status, err))
        return false;
    bool taken = status == APPEND_OK && !limited;
    remember(in, k, mark, ref, taken, !timed || config->track_timestamps_staleness);
    in->counts.kept++;
    if (UNLIKELY(p->has_exemplar) && taken)
        append_exemplars(in, ref, t, native);
    return true;
}

/* What take_sample() comes to for nearly every line: the expected series with a plain number, which the store takes. Returns how many
 * such there were, `most` at most. What the store refuses is left to take_sample(), and counted then. */
static size_t take_steady(struct intake *in, size_t most)
{
    struct expfmt_parser *p = &in->parser;
    struct appender *a = in->page.appender;
    const uint32_t round = in->page.cache->round;
    const int64_t t = in->page.t;
    size_t n = 0;
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF || p->nhcb || in->start_zeros || t > in->page.t_max ||
        in->appended >= in->appended_max)
        return 0;
    most =
        most < in->appended_max - in->appended ? most : (size_t)(in->appended_max - in->appended);
    a->options.may_be_refused = true;
    for (struct known *k;
         n < most && (k = cache_expected(&in->walk)) && k->kind == KNOWN_SERIES && k->seen != round;
         n++) {
        const size_t at = p->at;
        double v;
        if (!expfmt_skip_plain(p, (struct expfmt_mark){ k->hash, k->n }, &v) ||
            append_sample(a, &k->ref, NULL, t, v) != APPEND_OK) {
            p->at = at;
            break;
        }
        k->seen = k->tracked = round;
        cache_pass(&in->walk, k);
    }
    a->options.may_be_refused = false;
    in->counts.scraped += n;
    in->counts.kept += n;
    in->appended += n;
    return n;
}

/* The line that the page went on with: the expected one, or wherever it is known. */
static struct known *recognise(struct intake *in, struct expfmt_mark mark, bool comment)
{
    struct known *k = cache_expected(&in->walk);
    if (k && k->hash == mark.hash && k->n == mark.n && (k->kind == KNOWN_COMMENT) == comment)
        return k;
    return cache_find(&in->walk, mark, comment);
}

static void take_comment(struct intake *in, enum expfmt_entry entry)
{
    struct scrape_cache *c = in->page.cache;
    struct expfmt_mark mark = expfmt_mark(&in->parser, entry);
    size_t family = entry == EXPFMT_COMMENT || in->parser.family.n == 0
                        ? 0
                        : 1 + cache_set_metadata(c, entry, &in->parser);
    if (mark.n == 0)
        return;
    struct known *k = recognise(in, mark, true);
    if (k)
        cache_pass(&in->walk, k);
    else
        k = cache_add(&in->walk, mark, KNOWN_COMMENT);
    k->seen = c->round;
    k->ref = family;
    k->type = entry == EXPFMT_TYPE ? (uint8_t)(1 + in->parser.type) : 0;
}

/* Ends the page; what it had and has no more is marked. */
static void mark_ended(void *arg, series_ref ref)
{
    struct intake *in = arg;
    struct appender *a = in->page.appender;
    a->options.discard_out_of_order = true;
    append_sample(a, &ref, NULL, in->page.t,
                  stale_nan()); /* refused: the target has come back in the meantime */
    a->options.discard_out_of_order = false;
}

static enum intake_state finish(struct intake *in, struct err *err)
{
    if (in->too_many) {
        counter_add_shared(&in->page.stats->exceeded_samples, 1);
        err_set(err, ERR_LIMIT, "sample limit exceeded");
    }
    if (in->too_fine) {
        counter_add_shared(&in->page.stats->exceeded_buckets, 1);
        if (!in->too_many)
            err_set(err, ERR_LIMIT, "histogram bucket limit exceeded");
    }
    if (in->too_many || in->too_fine)
        return INTAKE_FAILED;
    ASSERT(in->appended <= in->appended_max); /* I2 */
    ASSERT(in->counts.added <= in->counts.kept &&
           in->counts.kept + in->counts.left_out <= in->counts.scraped);
    cache_each_ended(&in->walk, mark_ended, in);
    cache_round_end(&in->walk, true);
    return INTAKE_DONE;
}

enum intake_state intake_go_on(struct intake *in, size_t lines, struct err *err)
{
    struct expfmt_parser *p = &in->parser;
    enum expfmt_entry entry;
    if (in->too_many && !in->page.rules->config->limits.samples) /* I3 */
        return finish(in, err);
    for (; lines; lines--) {
        lines -= take_steady(in, lines - 1);
        struct known *k = cache_expected(&in->walk);
        struct expfmt_mark mark = { 0 };
        bool hit = false;
        if (k && k->kind == KNOWN_COMMENT) {
            if (expfmt_skip_known(p, (struct expfmt_mark){ k->hash, k->n })) {
                if (k->type)
                    p->type = (enum expfmt_type)(k->type - 1);
                k->seen = in->page.cache->round;
                cache_pass(&in->walk, k);
                continue;
            }
            k = NULL;
        } else if (k) {
            mark = (struct expfmt_mark){ k->hash, k->n };
        }
        if (!expfmt_next_known(p, mark, &hit, &entry, err))
            return INTAKE_FAILED;
        if (entry == EXPFMT_END)
            return finish(in, err);
        if (entry != EXPFMT_SERIES && entry != EXPFMT_HISTOGRAM) {
            take_comment(in, entry);
            continue;
        }
        if (!hit) {
            mark = expfmt_mark(p, entry);
            k = recognise(in, mark, false);
        }
        if (!take_sample(in, k, mark, err))
            return INTAKE_FAILED;
    }
    return INTAKE_MORE;
}

void intake_nothing(struct intake *in, const struct intake_page *page)
{
    in->page = *page;
    cache_walk_begin(&in->walk, page->cache);
    cache_each_ended(&in->walk, mark_ended, in);
    if (cache_round_end(&in->walk, false))
        counter_add_shared(&page->stats->cache_flushed, 1);
}
