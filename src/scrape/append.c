/* Appends a scrape response line by line. A line is compared with the expected cache entry and then
 * looked up in the cache. A new series is decoded, relabeled and checked against the limits before
 * its sample is appended and the line is cached.
 *
 * - I1: A sample that storage rejects as out of order, duplicate or out of bounds is counted and
 *   skipped. Other errors fail the whole scrape.
 * - I2: The sample and bucket limits also fail the scrape, but only after the whole response was
 *   read, so that the counts are complete.
 * - I3: A job without limits of its own gets default_sample_limit(). Series remain in storage even if
 *   their scrape fails, so a text response with more lines than that is rejected before parsing.
 * - I4: A series for which storage has no room is counted and skipped, and the next scrape tries it
 *   again. The other samples are stored, because alerts may depend on them. The caller reports the
 *   target as down. */
#include "scrape/append_int.h"

#include "base/mem.h"
#include "model/sample.h"
#include "model/storage/start.h"
#include "scrape/series_int.h"

#define DEFAULT_SAMPLE_LIMIT_MIN 4000000

/* The memory of a sample in an open storage appender, and of a cache entry in the index and the
 * copy that are built when a response differs from the previous one. */
#define PENDING_SAMPLE_BYTES 64
#define REORDERED_LINE_BYTES 52

/* Returns a number of samples that one scrape could not exceed within the memory budget anyway. */
static uint64_t default_sample_limit(size_t budget_bytes)
{
    const uint64_t affordable = budget_bytes / (PENDING_SAMPLE_BYTES + REORDERED_LINE_BYTES);
    return affordable > DEFAULT_SAMPLE_LIMIT_MIN ? affordable : DEFAULT_SAMPLE_LIMIT_MIN;
}

void scrape_append_init(struct scrape_appender *in, uint64_t seed)
{
    *in = (struct scrape_appender){ .seed = seed };
    expfmt_starts_init(&in->starts);
    arena_init(&in->memory, ARENA_NO_LIMIT);
}

void scrape_append_deinit(struct scrape_appender *in)
{
    expfmt_parser_deinit(&in->parser);
    expfmt_starts_deinit(&in->starts);
    cache_walk_deinit(&in->walk);
    arena_deinit(&in->memory);
    mem_free(in->exemplars);
}

static bool has_more_lines(struct str text, size_t limit)
{
    size_t lines = 0;
    for (size_t end;
         lines <= limit && text.n > limit - lines && (end = str_find_byte(text, '\n')) != STR_NPOS;
         lines++)
        text = str_from(text, end + 1);
    return lines > limit;
}

void scrape_append_begin(struct scrape_appender *in, const struct scrape_append_input *input)
{
    const struct scrape_append_rules *r = input->rules;
    ASSERT(histogram_schema_is_exponential(r->schema_max));
    in->input = *input;
    in->counts = (struct scrape_append_counts){ 0 };
    in->appended = 0;

    bool own_limits = r->config->limits.body_size_bytes || r->config->limits.series;
    in->appended_max = r->config->limits.samples ? r->config->limits.samples
                       : own_limits              ? UINT64_MAX
                                                 : default_sample_limit(input->budget_bytes);
    in->bucket_limit_hit = false;
    in->sample_limit_hit = !r->config->limits.samples && input->syntax != EXPFMT_SYNTAX_PROTOBUF &&
                           has_more_lines(input->body, in->appended_max);

    expfmt_parser_init(&in->parser, input->syntax, input->body);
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
    cache_walk_begin(&in->walk, input->cache);
}

/* ---- Appending ---- */

/* Appends the parser's current sample or histogram, preceded by its start sample if there is one.
 */
static enum append_status append_value(struct scrape_appender *in, series_ref *ref,
                                       const struct labels *ls, int64_t t)
{
    const struct expfmt_parser *p = &in->parser;
    append_start(in->input.appender, ref, ls, in->start, t, p->h, p->fh);
    if (p->h || p->fh)
        return append_histogram(in->input.appender, ref, ls, t, p->h, p->fh);
    return append_sample(in->input.appender, ref, ls, t, p->value);
}

static size_t buckets_of(const struct expfmt_parser *p)
{
    return p->h ? p->h->positive.deltas_count + p->h->negative.deltas_count
                : p->fh->positive.buckets_count + p->fh->negative.buckets_count;
}

/* Reduces the parser's histogram to the given schema and removes empty buckets. *h or *fh receives
 * the result. */
static void reduce_histogram(struct scrape_appender *in, struct int_histogram *h,
                             struct float_histogram *fh, int32_t schema)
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

/* Reduces the histogram to the job's resolution and bucket limit. Returns false if no schema makes
 * it fit. */
static bool fit_histogram(struct scrape_appender *in, struct int_histogram *h,
                          struct float_histogram *fh)
{
    struct expfmt_parser *p = &in->parser;
    uint64_t limit = in->input.rules->config->limits.native_histogram_buckets;
    int32_t schema = p->h ? p->h->schema : p->fh->schema;
    bool exponential = histogram_schema_is_exponential(schema) ||
                       (schema > HISTOGRAM_SCHEMA_MAX && schema <= HISTOGRAM_SCHEMA_STORED_MAX);

    if (exponential && schema > in->input.rules->schema_max) {
        schema = in->input.rules->schema_max;
        reduce_histogram(in, h, fh, schema);
    }

    /* Clients fill short gaps with empty buckets, which should not count. */
    if (exponential && limit && buckets_of(p) > limit)
        reduce_histogram(in, h, fh, schema);
    while (limit && buckets_of(p) > limit) {
        if (!exponential || schema <= HISTOGRAM_SCHEMA_MIN)
            return false;
        reduce_histogram(in, h, fh, --schema);
    }
    return true;
}

/* Counts the sample against the job's limits. Returns false and records the reason if one is
 * exceeded. */
static bool within_limits(struct scrape_appender *in, struct int_histogram *h,
                          struct float_histogram *fh)
{
    const struct expfmt_parser *p = &in->parser;
    if ((p->h || p->fh) && !fit_histogram(in, h, fh)) {
        in->bucket_limit_hit = true;
        return false;
    }
    if (++in->appended > in->appended_max) {
        in->sample_limit_hit = true;
        return false;
    }
    return true;
}

/* ---- Exemplars ---- */

static int by_time(const void *x, const void *y)
{
    const struct exemplar *a = x, *b = y;
    if (a->t != b->t)
        return a->t < b->t ? -1 : 1;
    return a->value < b->value ? -1 : a->value > b->value;
}

static void append_exemplars(struct scrape_appender *in, series_ref ref, int64_t t, bool native)
{
    struct expfmt_parser *p = &in->parser;
    size_t n = 0, rejected = 0;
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
        rejected += append_exemplar(in->input.appender, ref, &in->exemplars[i]) ==
                    APPEND_EXEMPLAR_OUT_OF_ORDER;

    /* It is normal for only some to be rejected, because they were already in the previous scrape.
     */
    if (rejected && rejected == n) {
        in->counts.exemplars_out_of_order += rejected;
        counter_add_shared(&in->input.stats->exemplars_out_of_order, rejected);
    }
}

/* ---- Lines ---- */

static enum series_outcome labels_for_entry(struct scrape_appender *in, struct labels *ls,
                                            struct err *err)
{
    bool duplicate;
    struct labels exposed;
    const struct scrape_append_rules *r = in->input.rules;
    if (!expfmt_labels(&in->parser, &in->memory, &exposed, &duplicate, err))
        return SERIES_REJECTED;
    enum series_outcome outcome =
        series_for(r->config, r->target, exposed, duplicate, &in->memory, ls, err);
    if (outcome == SERIES_LABEL_LIMIT_EXCEEDED)
        counter_add_shared(&in->input.stats->exceeded_label_limits, 1);
    return outcome;
}

/* Counts a rejected sample. Returns false if the status fails the whole scrape. */
static bool count_rejection(struct scrape_appender *in, enum append_status status, struct err *err)
{
    struct scrape_stats *st = in->input.stats;
    switch (status) {
    case APPEND_OK:
        return true;
    case APPEND_MEMORY_BUSY:
    case APPEND_SERIES_CAPPED: /* I4 */
        in->counts.capped++;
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
    case APPEND_STORAGE_FULL:
        break;
    }
    struct str why = in->input.appender->detail.code ? err_text(&in->input.appender->detail)
                                                     : append_status_text(status);
    return err_set(err, ERR_INVALID, "%.*s", STR_ARG(why));
}

/* Records in the cache that relabeling drops this series. */
static void cache_as_dropped(struct scrape_appender *in, struct scrape_cache_entry *cached,
                             struct expfmt_mark mark)
{
    if (cached) {
        cached->kind = CACHE_ENTRY_DROPPED;
        cached->seen = in->input.cache->round;
        cache_advance(&in->walk, cached);
    } else {
        cache_add(&in->walk, mark, CACHE_ENTRY_DROPPED);
    }
}

/* Updates the cache after a sample. A new series is cached only if its sample was accepted, because
 * otherwise there is nothing to mark stale later. */
static void cache_series(struct scrape_appender *in, struct scrape_cache_entry *cached,
                         struct expfmt_mark mark, series_ref ref, bool accepted, bool tracked)
{
    uint32_t round = in->input.cache->round;
    if (cached) {
        cached->seen = round;
        cache_advance(&in->walk, cached);
    } else if (accepted) {
        cached = cache_add(&in->walk, mark, CACHE_ENTRY_SERIES);
        in->counts.added += !in->sample_limit_hit && !in->bucket_limit_hit;
    } else {
        return;
    }
    cached->ref = ref;
    if (cached->tracked != round)
        cache_track(&in->walk, cached, accepted && tracked);
}

/* Processes the parser's current sample. cached is its cache entry, or NULL for a new line. Returns
 * false if the scrape fails. */
static bool process_sample(struct scrape_appender *in, struct scrape_cache_entry *cached,
                           struct expfmt_mark mark, struct err *err)
{
    const struct expfmt_parser *p = &in->parser;
    const struct scrape_config *config = in->input.rules->config;
    bool has_timestamp = p->has_t && config->honor_timestamps, native = p->h || p->fh,
         limited = false;
    bool repeated = cached && cached->seen == in->input.cache->round && !has_timestamp;
    int64_t t = has_timestamp ? p->t : in->input.t;
    series_ref ref = cached ? cached->ref : 0;
    enum append_status status = APPEND_DUPLICATE;
    enum series_outcome outcome = SERIES_KEPT;
    struct labels ls;
    struct int_histogram h;
    struct float_histogram fh;

    if (in->start_zeros && !expfmt_start_of(&in->starts, &in->parser, &in->start))
        return true;
    in->counts.scraped++;
    if (cached && cached->kind == CACHE_ENTRY_DROPPED) {
        cache_as_dropped(in, cached, mark);
        return true;
    }

    if (!cached &&
        UNLIKELY(config->limits.series && in->input.cache->series >= config->limits.series)) {
        /* The next scrape tries again, because other series may have disappeared by then. */
        in->counts.series_limit_dropped++;
        return true;
    }

    if (in->memory.used_bytes)
        arena_reset(&in->memory);
    if (!cached)
        outcome = labels_for_entry(in, &ls, err);
    if (outcome == SERIES_KEPT && !repeated) {
        limited = !within_limits(in, &h, &fh);
        status = limited               ? APPEND_OK
                 : t > in->input.t_max ? APPEND_OUT_OF_BOUNDS
                                       : append_value(in, &ref, cached ? NULL : &ls, t);

        /* Storage no longer knows the reference, so append with labels. */
        if (UNLIKELY(status == APPEND_UNKNOWN_SERIES) && cached) {
            outcome = labels_for_entry(in, &ls, err);
            if (outcome == SERIES_KEPT)
                status = append_value(in, &ref, &ls, t);
        }
    }

    if (outcome == SERIES_DROPPED) {
        cache_as_dropped(in, cached, mark);
        return true;
    }
    if (outcome != SERIES_KEPT || !count_rejection(in, status, err))
        return false;

    bool accepted = status == APPEND_OK && !limited;
    cache_series(in, cached, mark, ref, accepted,
                 !has_timestamp || config->track_timestamps_staleness);
    in->counts.kept++;
    if (UNLIKELY(p->has_exemplar) && accepted)
        append_exemplars(in, ref, t, native);
    return true;
}

/* Appends the plain sample of an expected series. Returns false if process_sample() must handle it. */
static inline bool append_plain_sample(struct scrape_appender *in,
                                       struct scrape_cache_entry *cached,
                                       const struct expfmt_plain_sample *sample)
{
    const struct scrape_config *config = in->input.rules->config;
    const bool has_timestamp = sample->has_t && config->honor_timestamps;
    const int64_t t = has_timestamp ? sample->t : in->input.t;
    if (t > in->input.t_max ||
        append_sample(in->input.appender, &cached->ref, NULL, t, sample->value) != APPEND_OK)
        return false;

    cache_track(&in->walk, cached, !has_timestamp || config->track_timestamps_staleness);
    return true;
}

/* Handles the common case of expected series with plain float values, which relabeling drops or
 * storage accepts. Returns the number of lines processed, at most limit. A rejected sample is left
 * for process_sample() to retry and count. */
static size_t append_fast_path(struct scrape_appender *in, size_t limit)
{
    struct expfmt_parser *p = &in->parser;
    struct appender *a = in->input.appender;
    const uint32_t round = in->input.cache->round;
    size_t n = 0, kept = 0;
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF || p->nhcb || in->start_zeros ||
        in->appended >= in->appended_max)
        return 0;

    limit =
        limit < in->appended_max - in->appended ? limit : (size_t)(in->appended_max - in->appended);
    a->options.may_be_rejected = true;
    for (struct scrape_cache_entry *cached;
         n < limit && (cached = cache_expected(&in->walk)) && cached->kind != CACHE_ENTRY_COMMENT &&
         cached->seen != round;
         n++) {
        const size_t at = p->at;
        const bool is_kept = cached->kind == CACHE_ENTRY_SERIES;
        struct expfmt_plain_sample sample;
        if (!expfmt_skip_plain(p, (struct expfmt_mark){ cached->hash, cached->n }, &sample) ||
            (is_kept && !append_plain_sample(in, cached, &sample))) {
            p->at = at;
            break;
        }
        kept += is_kept;
        cached->seen = round;
        cache_advance(&in->walk, cached);
    }

    a->options.may_be_rejected = false;
    in->counts.scraped += n;
    in->counts.kept += kept;
    in->appended += kept;
    return n;
}

/* Returns the cache entry for a line, trying the expected one first. Returns NULL for a new line.
 */
static struct scrape_cache_entry *lookup_line(struct scrape_appender *in, struct expfmt_mark mark,
                                              bool comment)
{
    struct scrape_cache_entry *cached = cache_expected(&in->walk);
    if (cached && cached->hash == mark.hash && cached->n == mark.n &&
        (cached->kind == CACHE_ENTRY_COMMENT) == comment)
        return cached;
    return cache_find(&in->walk, mark, comment);
}

static void process_comment(struct scrape_appender *in, enum expfmt_entry entry)
{
    struct scrape_cache *c = in->input.cache;
    struct expfmt_mark mark = expfmt_mark(&in->parser, entry);
    size_t family = entry == EXPFMT_COMMENT || in->parser.family.n == 0
                        ? 0
                        : 1 + cache_set_metadata(c, entry, &in->parser);

    if (mark.n == 0)
        return;
    struct scrape_cache_entry *cached = lookup_line(in, mark, true);
    if (cached)
        cache_advance(&in->walk, cached);
    else
        cached = cache_add(&in->walk, mark, CACHE_ENTRY_COMMENT);

    cached->seen = c->round;
    cached->ref = family;
    cached->type = entry == EXPFMT_TYPE ? (uint8_t)(1 + in->parser.type) : 0;
}

/* Appends a staleness marker for a series that has disappeared. */
static void append_stale_marker(void *arg, series_ref ref)
{
    struct scrape_appender *in = arg;
    struct appender *a = in->input.appender;
    a->options.discard_out_of_order = true;

    /* Storage rejects the marker if the target has returned and written newer samples. */
    append_sample(a, &ref, NULL, in->input.t, stale_nan());
    a->options.discard_out_of_order = false;
}

static enum scrape_append_state finish_response(struct scrape_appender *in, struct err *err)
{
    if (in->sample_limit_hit) {
        counter_add_shared(&in->input.stats->exceeded_samples, 1);
        err_set(err, ERR_LIMIT, "sample limit exceeded");
    }
    if (in->bucket_limit_hit) {
        counter_add_shared(&in->input.stats->exceeded_buckets, 1);
        if (!in->sample_limit_hit)
            err_set(err, ERR_LIMIT, "histogram bucket limit exceeded");
    }

    if (in->sample_limit_hit || in->bucket_limit_hit)
        return SCRAPE_APPEND_FAILED;
    ASSERT(in->appended <= in->appended_max); /* I2 */
    ASSERT(in->counts.added <= in->counts.kept &&
           in->counts.kept + in->counts.series_limit_dropped <= in->counts.scraped);

    cache_each_stale(&in->walk, append_stale_marker, in);
    cache_round_end(&in->walk, true);
    return SCRAPE_APPEND_DONE;
}

enum scrape_append_state scrape_append_step(struct scrape_appender *in, size_t lines,
                                            struct err *err)
{
    struct expfmt_parser *p = &in->parser;
    enum expfmt_entry entry;
    if (in->sample_limit_hit && !in->input.rules->config->limits.samples) /* I3 */
        return finish_response(in, err);

    for (; lines; lines--) {
        lines -= append_fast_path(in, lines - 1);

        struct scrape_cache_entry *cached = cache_expected(&in->walk);
        struct expfmt_mark mark = { 0 };
        bool hit = false;
        if (cached && cached->kind == CACHE_ENTRY_COMMENT) {
            if (expfmt_skip_known(p, (struct expfmt_mark){ cached->hash, cached->n })) {
                if (cached->type)
                    p->type = (enum expfmt_type)(cached->type - 1);
                cached->seen = in->input.cache->round;
                cache_advance(&in->walk, cached);
                continue;
            }
            cached = NULL;
        } else if (cached) {
            mark = (struct expfmt_mark){ cached->hash, cached->n };
        }

        if (!expfmt_next_known(p, mark, &hit, &entry, err))
            return SCRAPE_APPEND_FAILED;
        if (entry == EXPFMT_END)
            return finish_response(in, err);
        if (entry != EXPFMT_SERIES && entry != EXPFMT_HISTOGRAM) {
            process_comment(in, entry);
            continue;
        }

        if (!hit) {
            mark = expfmt_mark(p, entry);
            cached = lookup_line(in, mark, false);
        }
        if (!process_sample(in, cached, mark, err))
            return SCRAPE_APPEND_FAILED;
    }
    return SCRAPE_APPEND_MORE;
}

size_t scrape_append_bytes(const struct scrape_appender *in)
{
    const size_t pending = (size_t)(in->appended - in->counts.capped) * PENDING_SAMPLE_BYTES;
    if (!in->walk.differs)
        return pending;
    return pending + in->input.cache->n * REORDERED_LINE_BYTES +
           in->walk.order_n * sizeof *in->walk.order;
}

void scrape_append_mark_all_stale(struct scrape_appender *in,
                                  const struct scrape_append_input *input)
{
    in->input = *input;
    cache_walk_begin(&in->walk, input->cache);
    cache_each_stale(&in->walk, append_stale_marker, in);
    if (cache_round_end(&in->walk, false))
        counter_add_shared(&input->stats->cache_flushed, 1);
}
