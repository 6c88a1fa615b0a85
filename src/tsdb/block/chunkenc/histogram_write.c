/* Encodes native histogram chunks.
 *
 * - W1: All samples of a chunk have the same schema, zero threshold, custom bounds and bucket
 *   layout. A sample that differs in any of the first three starts a new chunk. If an appendable
 *   sample has new buckets, the chunk is encoded again with the wider layout. Buckets that the
 *   sample lacks are added to it as empty ones. For a counter, only empty buckets may be missing.
 * - W2: check_counter_append() decides whether a counter sample is appendable, with an ordered list
 *   of tests. The first test that applies determines the reset flag of the new chunk.
 * - W3: A staleness marker has no layout and no counts. Only further staleness markers may follow
 *   it in a chunk.
 * - W4: Layouts are compared by bucket index. Their division into spans is irrelevant, and the
 *   chunk keeps its own. */
#include "tsdb/block/chunkenc/histogram.h"

#include "model/sample.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <math.h>

/* The positive or negative buckets of an integer or float histogram. If there are no buckets, all
 * three arrays may be NULL, so they do not indicate the type. */
struct side {
    const struct histogram_span *spans;
    size_t spans_count;
    const int64_t *deltas;            /* Set for integer histograms. */
    const double *absolute;           /* Set for float samples. */
    const struct xor_column *columns; /* Set for float chunks. */
    size_t buckets;
};
struct view { /* The layout and buckets of a sample, independent of its type. */
    bool stale;
    int32_t schema;
    double zero_threshold;
    const double *custom;
    size_t custom_count;
    struct side positive, negative;
};

static struct view view_of(const struct histogram_sample *sample)
{
    if (sample->h) {
        const struct int_histogram *h = sample->h;
        return (struct view){
            .stale = is_stale_nan(h->sum),
            .schema = h->schema,
            .zero_threshold = h->zero_threshold,
            .custom = h->custom_values,
            .custom_count = h->custom_values_count,
            .positive = { h->positive.spans, h->positive.spans_count, h->positive.deltas, NULL,
                          NULL, h->positive.deltas_count },
            .negative = { h->negative.spans, h->negative.spans_count, h->negative.deltas, NULL,
                          NULL, h->negative.deltas_count },
        };
    }
    const struct float_histogram *h = sample->fh;
    return (struct view){
        .stale = is_stale_nan(h->sum),
        .schema = h->schema,
        .zero_threshold = h->zero_threshold,
        .custom = h->custom_values,
        .custom_count = h->custom_values_count,
        .positive = { h->positive.spans, h->positive.spans_count, NULL, h->positive.buckets, NULL,
                      h->positive.buckets_count },
        .negative = { h->negative.spans, h->negative.spans_count, NULL, h->negative.buckets, NULL,
                      h->negative.buckets_count },
    };
}

static enum counter_reset_hint hint_of(const struct histogram_sample *sample)
{
    return sample->h ? sample->h->hint : sample->fh->hint;
}

static struct side chunk_side(const struct histogram_chunk *chunk, bool negative)
{
    size_t from = negative ? chunk->positive_buckets : 0;
    return (struct side){
        .spans = chunk->spans + (negative ? chunk->positive_spans : 0),
        .spans_count = negative ? chunk->negative_spans : chunk->positive_spans,
        .deltas = chunk->buckets ? chunk->buckets + from : NULL,
        .columns = chunk->columns ? chunk->columns + from : NULL,
        .buckets = negative ? chunk->negative_buckets : chunk->positive_buckets,
    };
}

/* ---- Bucket iteration ---- */

struct bucket_walk {
    const struct side *side;
    size_t span, in_span, bucket;
    int64_t index; /* The index of the current bucket. */
    int64_t next_index;
    int64_t sum; /* The sum of the deltas so far, which is the current count. */
};

static void walk_start(struct bucket_walk *walk, const struct side *side)
{
    *walk = (struct bucket_walk){ .side = side };
    if (side->spans_count)
        walk->next_index = side->spans[0].offset;
}

static bool walk_next(struct bucket_walk *walk)
{
    const struct side *side = walk->side;
    while (walk->span < side->spans_count && walk->in_span == side->spans[walk->span].length) {
        walk->span++;
        walk->in_span = 0;
        if (walk->span < side->spans_count)
            walk->next_index += side->spans[walk->span].offset;
    }
    if (walk->span == side->spans_count || walk->bucket == side->buckets)
        return false;
    if (side->deltas)
        walk->sum = (int64_t)((uint64_t)walk->sum + (uint64_t)side->deltas[walk->bucket]);
    walk->index = walk->next_index++;
    walk->in_span++;
    walk->bucket++;
    return true;
}

static double walk_value(const struct bucket_walk *walk)
{
    const struct side *side = walk->side;
    if (side->absolute)
        return side->absolute[walk->bucket - 1];
    return side->columns ? f64_from_bits(side->columns[walk->bucket - 1].v) : (double)walk->sum;
}

/* Compares the counts of two buckets. Integer counts are compared as integers, because a conversion
 * to double could round them. */
static bool value_less(const struct bucket_walk *a, const struct bucket_walk *b)
{
    return a->side->deltas && b->side->deltas ? a->sum < b->sum : walk_value(a) < walk_value(b);
}

/* The differences between the buckets of a sample and those of the chunk. */
struct layout_diff {
    bool adds_buckets;  /* The sample has buckets that the chunk lacks. */
    bool lacks_buckets; /* The chunk has buckets that the sample lacks. */
    bool shrinks;       /* A count decreased, or a non-empty bucket is missing. */
    bool gap_too_large; /* The combined layout has a gap that is too large for a span offset. */
};

/* Compares one side of the chunk and the sample in bucket order, and accumulates the result in
 * *diff. */
static void diff_side(const struct side *chunk, const struct side *sample, struct layout_diff *diff)
{
    struct bucket_walk in_chunk, in_sample;
    walk_start(&in_chunk, chunk);
    walk_start(&in_sample, sample);
    bool chunk_has_more = walk_next(&in_chunk);
    bool sample_has_more = walk_next(&in_sample);

    for (int64_t next = 0; chunk_has_more || sample_has_more;) {
        const int64_t index =
            chunk_has_more && (!sample_has_more || in_chunk.index < in_sample.index)
                ? in_chunk.index
                : in_sample.index;
        diff->gap_too_large |= index - next > INT32_MAX;
        next = index + 1;

        if (!sample_has_more || in_sample.index != index) {
            diff->lacks_buckets = true;
            diff->shrinks |= walk_value(&in_chunk) != 0;
            chunk_has_more = walk_next(&in_chunk);
        } else if (!chunk_has_more || in_chunk.index != index) {
            diff->adds_buckets = true;
            sample_has_more = walk_next(&in_sample);
        } else {
            diff->shrinks |= value_less(&in_sample, &in_chunk);
            chunk_has_more = walk_next(&in_chunk);
            sample_has_more = walk_next(&in_sample);
        }
    }
}

/* ---- Deciding whether a sample is appendable ---- */

enum append_check { APPENDABLE, NEW_CHUNK_UNKNOWN, NEW_CHUNK_NOT_RESET, NEW_CHUNK_RESET };

static bool has_chunk_bounds(const struct histogram_chunk *chunk, const struct view *view)
{
    if (chunk->custom_count != view->custom_count)
        return false;
    for (size_t i = 0; i < chunk->custom_count; i++) {
        if (f64_bits(chunk->custom[i]) != f64_bits(view->custom[i]))
            return false;
    }
    return true;
}

static bool count_shrinks(const struct histogram_chunk *chunk,
                          const struct histogram_sample *sample)
{
    return chunk->is_float ? sample->fh->count < f64_from_bits(chunk->float_count.v)
                           : sample->h->count < chunk->count;
}

static bool zero_count_shrinks(const struct histogram_chunk *chunk,
                               const struct histogram_sample *sample)
{
    return chunk->is_float ? sample->fh->zero_count < f64_from_bits(chunk->float_zero_count.v)
                           : sample->h->zero_count < chunk->zero_count;
}

static void diff_layout(const struct histogram_chunk *chunk, const struct view *view,
                        struct layout_diff *diff)
{
    struct side positive = chunk_side(chunk, /*negative=*/false);
    struct side negative = chunk_side(chunk, /*negative=*/true);
    *diff = (struct layout_diff){ 0 };
    diff_side(&positive, &view->positive, diff);
    diff_side(&negative, &view->negative, diff);
}

/* Returns whether a counter sample can be appended and, if not, why (W2). */
static enum append_check check_counter_append(const struct histogram_chunk *chunk,
                                              const struct histogram_sample *sample,
                                              const struct view *view, struct layout_diff *diff)
{
    *diff = (struct layout_diff){ 0 };
    if (chunk->flag == FLAG_GAUGE)
        return chunk->is_float ? NEW_CHUNK_UNKNOWN : NEW_CHUNK_NOT_RESET;
    if (hint_of(sample) == RESET_YES)
        return NEW_CHUNK_RESET;

    if (view->stale)
        return APPENDABLE;
    if (chunk->last_stale)
        return NEW_CHUNK_UNKNOWN;
    if (count_shrinks(chunk, sample))
        return NEW_CHUNK_RESET;

    if (view->schema != chunk->schema ||
        f64_bits(view->zero_threshold) != f64_bits(chunk->zero_threshold))
        return NEW_CHUNK_UNKNOWN;
    if (view->schema == HISTOGRAM_SCHEMA_CUSTOM && !has_chunk_bounds(chunk, view))
        return NEW_CHUNK_RESET;
    if (zero_count_shrinks(chunk, sample))
        return NEW_CHUNK_RESET;

    diff_layout(chunk, view, diff);
    return diff->shrinks ? NEW_CHUNK_RESET : APPENDABLE;
}

static bool gauge_is_appendable(const struct histogram_chunk *chunk, const struct view *view,
                                struct layout_diff *diff)
{
    *diff = (struct layout_diff){ 0 };
    if (chunk->flag != FLAG_GAUGE)
        return false;

    if (view->stale)
        return true;
    if (chunk->last_stale || view->schema != chunk->schema ||
        f64_bits(view->zero_threshold) != f64_bits(chunk->zero_threshold) ||
        (view->schema == HISTOGRAM_SCHEMA_CUSTOM && !has_chunk_bounds(chunk, view)))
        return false;

    diff_layout(chunk, view, diff);
    return true;
}

static enum reset_flag flag_of(enum append_check check)
{
    if (check == NEW_CHUNK_RESET)
        return FLAG_RESET;
    return check == NEW_CHUNK_NOT_RESET ? FLAG_NOT_RESET : FLAG_UNKNOWN;
}

enum reset_flag histogram_chunk_first_flag(const struct histogram_chunk *prev,
                                           const struct histogram_sample *sample)
{
    if (hint_of(sample) == RESET_GAUGE)
        return FLAG_GAUGE;
    if (hint_of(sample) == RESET_YES)
        return FLAG_RESET;
    if (!prev)
        return FLAG_UNKNOWN;

    struct view view = view_of(sample);
    struct layout_diff diff;
    enum append_check check = check_counter_append(prev, sample, &view, &diff);

    if (check == APPENDABLE)
        return FLAG_NOT_RESET;

    /* After a float chunk, the flag says only whether a reset was detected. After an integer chunk,
     * it can also be unknown. */
    if (prev->is_float)
        return check == NEW_CHUNK_RESET ? FLAG_RESET : FLAG_NOT_RESET;
    return flag_of(check);
}

/* ---- Encoding ---- */

static void put_threshold(struct bit_writer *w, double threshold)
{
    int exponent = 0;
    if (threshold == 0) {
        bit_writer_put(w, 0, 8);
    } else if (frexp(threshold, &exponent) == 0.5 && exponent + HISTOGRAM_THRESHOLD_BIAS > 0 &&
               exponent + HISTOGRAM_THRESHOLD_BIAS < HISTOGRAM_THRESHOLD_FULL) {
        bit_writer_put(w, (uint64_t)(exponent + HISTOGRAM_THRESHOLD_BIAS), 8);
    } else {
        bit_writer_put(w, HISTOGRAM_THRESHOLD_FULL, 8);
        bit_writer_put(w, f64_bits(threshold), 64);
    }
}

static void put_spans(struct bit_writer *w, const struct histogram_span *spans, size_t n)
{
    bit_writer_varbit_uint(w, n);
    for (size_t i = 0; i < n; i++) {
        bit_writer_varbit_uint(w, spans[i].length);
        bit_writer_varbit_int(w, spans[i].offset);
    }
}

/* Writes a custom bound as its thousandths plus 1 if that is exact, or as 0 and all 64 bits. */
static void put_bound(struct bit_writer *w, double bound)
{
    enum { THOUSANDTHS_MAX = (1 << 25) - 2 }; /* The stored value fits a 25-bit field. */
    double thousandths = bound * 1000;
    if (thousandths >= 0 && thousandths <= THOUSANDTHS_MAX && round(thousandths) / 1000 == bound) {
        bit_writer_varbit_uint(w, (uint64_t)round(thousandths) + 1);
    } else {
        bit_writer_put(w, 0, 1);
        bit_writer_put(w, f64_bits(bound), 64);
    }
}

static void put_header(struct histogram_chunk *chunk)
{
    struct bit_writer *w = &chunk->out;
    w->bits = 0;
    bit_writer_put(w, 0, 16); /* The sample count, which put_sample() updates. */
    bit_writer_put(w, chunk->flag, 8);

    put_threshold(w, chunk->zero_threshold);
    bit_writer_varbit_int(w, chunk->schema);
    put_spans(w, chunk->spans, chunk->positive_spans);
    put_spans(w, chunk->spans + chunk->positive_spans, chunk->negative_spans);

    if (chunk->schema == HISTOGRAM_SCHEMA_CUSTOM) {
        bit_writer_varbit_uint(w, chunk->custom_count);
        for (size_t i = 0; i < chunk->custom_count; i++)
            put_bound(w, chunk->custom[i]);
    }
}

static void layout_free(struct histogram_chunk *chunk)
{
    mem_free(chunk->spans);
    mem_free(chunk->custom);
    mem_free(chunk->buckets);
    mem_free(chunk->columns);
    chunk->spans = NULL;
    chunk->custom = NULL;
    chunk->buckets = NULL;
    chunk->bucket_deltas = NULL;
    chunk->columns = NULL;
}

void histogram_chunk_deinit(struct histogram_chunk *chunk)
{
    layout_free(chunk);
    mem_free(chunk->out.p);
    *chunk = (struct histogram_chunk){ 0 };
}

/* Replaces the layout of the chunk with a copy of that of the view, and allocates the per-bucket
 * state. */
static void layout_set(struct histogram_chunk *chunk, const struct view *view)
{
    size_t spans = view->positive.spans_count + view->negative.spans_count;
    size_t buckets = view->positive.buckets + view->negative.buckets;
    layout_free(chunk);

    chunk->schema = view->schema;
    chunk->zero_threshold = view->zero_threshold;
    chunk->positive_spans = view->positive.spans_count;
    chunk->negative_spans = view->negative.spans_count;
    chunk->positive_buckets = view->positive.buckets;
    chunk->negative_buckets = view->negative.buckets;

    chunk->spans = mem_alloc_array(spans, sizeof *chunk->spans);
    if (chunk->positive_spans)
        memcpy(chunk->spans, view->positive.spans, chunk->positive_spans * sizeof *chunk->spans);
    if (chunk->negative_spans)
        memcpy(chunk->spans + chunk->positive_spans, view->negative.spans,
               chunk->negative_spans * sizeof *chunk->spans);

    chunk->custom_count = view->schema == HISTOGRAM_SCHEMA_CUSTOM ? view->custom_count : 0;
    chunk->custom = mem_alloc_array(chunk->custom_count, sizeof *chunk->custom);
    if (chunk->custom_count)
        memcpy(chunk->custom, view->custom, chunk->custom_count * sizeof *chunk->custom);

    if (chunk->is_float) {
        chunk->columns = mem_alloc_array(buckets, sizeof *chunk->columns);
    } else {
        chunk->buckets = mem_alloc_array(2 * buckets, sizeof *chunk->buckets);
        chunk->bucket_deltas = chunk->buckets + buckets;
    }
}

/* Writes the first sample, whose values are stored in full. */
static void put_first(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                      const struct view *view)
{
    struct bit_writer *w = &chunk->out;
    bit_writer_varbit_int(w, sample->t);
    size_t n = chunk->positive_buckets + chunk->negative_buckets;
    chunk->sum.v = f64_bits(chunk->is_float ? sample->fh->sum : sample->h->sum);

    if (chunk->is_float) {
        chunk->float_count.v = view->stale ? 0 : f64_bits(sample->fh->count);
        chunk->float_zero_count.v = view->stale ? 0 : f64_bits(sample->fh->zero_count);
        bit_writer_put(w, chunk->float_count.v, 64);
        bit_writer_put(w, chunk->float_zero_count.v, 64);
        bit_writer_put(w, chunk->sum.v, 64);
        for (size_t i = 0; i < n; i++) {
            double bucket = i < chunk->positive_buckets
                                ? view->positive.absolute[i]
                                : view->negative.absolute[i - chunk->positive_buckets];
            chunk->columns[i].v = f64_bits(bucket);
            bit_writer_put(w, chunk->columns[i].v, 64);
        }
    } else {
        chunk->count = view->stale ? 0 : sample->h->count;
        chunk->zero_count = view->stale ? 0 : sample->h->zero_count;
        bit_writer_varbit_uint(w, chunk->count);
        bit_writer_varbit_uint(w, chunk->zero_count);
        bit_writer_put(w, chunk->sum.v, 64);
        for (size_t i = 0; i < n; i++) {
            chunk->buckets[i] = i < chunk->positive_buckets
                                    ? view->positive.deltas[i]
                                    : view->negative.deltas[i - chunk->positive_buckets];
            bit_writer_varbit_int(w, chunk->buckets[i]);
        }
    }
}

/* Writes the counts of a later sample as deltas of deltas. The arithmetic is unsigned so that it
 * can wrap. */
static void put_later_int(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                          const struct view *view)
{
    struct bit_writer *w = &chunk->out;
    uint64_t count = view->stale ? 0 : sample->h->count;
    uint64_t zero = view->stale ? 0 : sample->h->zero_count;
    int64_t count_delta = (int64_t)(count - chunk->count);
    int64_t zero_delta = (int64_t)(zero - chunk->zero_count);

    bit_writer_varbit_int(
        w, view->stale ? 0 : (int64_t)((uint64_t)count_delta - (uint64_t)chunk->count_delta));
    bit_writer_varbit_int(
        w, view->stale ? 0 : (int64_t)((uint64_t)zero_delta - (uint64_t)chunk->zero_delta));
    xor_column_write(&chunk->sum, w, f64_bits(sample->h->sum));

    chunk->count = count;
    chunk->zero_count = zero;
    chunk->count_delta = count_delta;
    chunk->zero_delta = zero_delta;

    size_t n = view->stale ? 0 : chunk->positive_buckets + chunk->negative_buckets;
    for (size_t i = 0; i < n; i++) {
        int64_t bucket = i < chunk->positive_buckets
                             ? view->positive.deltas[i]
                             : view->negative.deltas[i - chunk->positive_buckets];
        int64_t delta = (int64_t)((uint64_t)bucket - (uint64_t)chunk->buckets[i]);
        bit_writer_varbit_int(w, (int64_t)((uint64_t)delta - (uint64_t)chunk->bucket_deltas[i]));
        chunk->bucket_deltas[i] = delta;
        chunk->buckets[i] = bucket;
    }
}

static void put_later_float(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                            const struct view *view)
{
    struct bit_writer *w = &chunk->out;
    xor_column_write(&chunk->float_count, w, view->stale ? 0 : f64_bits(sample->fh->count));
    xor_column_write(&chunk->float_zero_count, w,
                     view->stale ? 0 : f64_bits(sample->fh->zero_count));
    xor_column_write(&chunk->sum, w, f64_bits(sample->fh->sum));

    size_t n = view->stale ? 0 : chunk->positive_buckets + chunk->negative_buckets;
    for (size_t i = 0; i < n; i++) {
        double bucket = i < chunk->positive_buckets
                            ? view->positive.absolute[i]
                            : view->negative.absolute[i - chunk->positive_buckets];
        xor_column_write(&chunk->columns[i], w, f64_bits(bucket));
    }
}

/* Encodes a sample that has exactly the layout of the chunk. */
static void put_sample(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                       const struct view *view)
{
    ASSERT(chunk->n < UINT16_MAX);
    if (chunk->n == 0) {
        put_first(chunk, sample, view);
    } else {
        ASSERT(sample->t > chunk->t);
        int64_t delta = (int64_t)((uint64_t)sample->t - (uint64_t)chunk->t);
        bit_writer_varbit_int(&chunk->out, (int64_t)((uint64_t)delta - (uint64_t)chunk->t_delta));
        chunk->t_delta = delta;
        if (chunk->is_float)
            put_later_float(chunk, sample, view);
        else
            put_later_int(chunk, sample, view);
    }

    chunk->t = sample->t;
    chunk->last_stale = view->stale;
    chunk->n++;
    put_be16(chunk->out.p, chunk->n);
}

/* Resets the chunk, keeping its output buffer, and writes a header with the layout of the view. */
static void chunk_begin(struct histogram_chunk *chunk, const struct view *view, bool is_float,
                        enum reset_flag flag)
{
    struct view empty = { .stale = true };
    struct histogram_chunk fresh = { .is_float = is_float, .flag = flag, .out = chunk->out };
    layout_free(chunk);
    *chunk = fresh;
    chunk->float_count.lead = XOR_NO_WINDOW;
    chunk->float_zero_count.lead = XOR_NO_WINDOW;
    chunk->sum.lead = XOR_NO_WINDOW;
    layout_set(chunk, view->stale ? &empty : view);
    for (size_t i = 0; is_float && i < chunk->positive_buckets + chunk->negative_buckets; i++)
        chunk->columns[i].lead = XOR_NO_WINDOW;
    put_header(chunk);
}

void histogram_chunk_start(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                           enum reset_flag flag)
{
    ASSERT((sample->h == NULL) != (sample->fh == NULL));
    struct view view = view_of(sample);
    chunk_begin(chunk, &view, sample->fh != NULL, flag);
    put_sample(chunk, sample, &view);
}

/* ---- Widening the layout ---- */

/* Returns the buckets of `side` in the layout `spans`, which must include all of them. The
 * additional buckets are empty. */
static struct side expand_side(struct arena *arena, const struct side *side,
                               const struct histogram_span *spans, size_t spans_count,
                               size_t buckets, bool is_float)
{
    struct side target = { .spans = spans, .spans_count = spans_count, .buckets = buckets };
    int64_t *deltas = is_float ? NULL : arena_alloc_array(arena, buckets, sizeof *deltas);
    double *absolute = is_float ? arena_alloc_array(arena, buckets, sizeof *absolute) : NULL;
    struct bucket_walk from, to;
    int64_t before = 0;

    walk_start(&from, side);
    walk_start(&to, &target);
    bool more = walk_next(&from);

    for (size_t i = 0; walk_next(&to); i++) {
        bool hit = more && from.index == to.index;
        if (deltas) {
            int64_t count = hit ? from.sum : 0;
            deltas[i] = (int64_t)((uint64_t)count - (uint64_t)before);
            before = count;
        } else {
            absolute[i] = hit ? walk_value(&from) : 0;
        }
        if (hit)
            more = walk_next(&from);
    }

    ASSERT(!more);
    target.deltas = deltas;
    target.absolute = absolute;
    return target;
}

/* Appends the bucket with the given index to a layout. *last is the index of the previous one. */
static void spans_push(struct side *side, struct histogram_span *spans, int64_t index,
                       int64_t *last)
{
    if (side->spans_count && index == *last + 1) {
        spans[side->spans_count - 1].length++;
    } else {
        int64_t offset = side->spans_count ? index - *last - 1 : index;
        spans[side->spans_count++] =
            (struct histogram_span){ .offset = (int32_t)offset, .length = 1 };
    }
    *last = index;
    side->buckets++;
}

/* Returns a layout with the buckets of both inputs. It has no adjacent or empty spans. */
static struct side union_layout(struct arena *arena, const struct side *x, const struct side *y)
{
    struct side out = { 0 };
    struct histogram_span *spans = arena_alloc_array(arena, x->buckets + y->buckets, sizeof *spans);
    struct bucket_walk in_x, in_y;
    int64_t last = 0;

    walk_start(&in_x, x);
    walk_start(&in_y, y);
    bool more_x = walk_next(&in_x);
    bool more_y = walk_next(&in_y);

    while (more_x || more_y) {
        bool take_x = more_x && (!more_y || in_x.index <= in_y.index);
        bool take_y = more_y && (!more_x || in_y.index <= in_x.index);
        spans_push(&out, spans, take_x ? in_x.index : in_y.index, &last);
        if (take_x)
            more_x = walk_next(&in_x);
        if (take_y)
            more_y = walk_next(&in_y);
    }

    out.spans = spans;
    return out;
}

/* Returns the layout for one side of a rewritten chunk. It is the sample's own layout unless the
 * chunk has additional buckets. */
static struct side wider_side(struct arena *arena, const struct side *chunk,
                              const struct side *sample)
{
    struct layout_diff diff = { 0 };
    diff_side(chunk, sample, &diff);
    return diff.lacks_buckets ? union_layout(arena, chunk, sample) : *sample;
}

/* Expands a sample to the layout of the chunk and encodes it. */
static void put_expanded(struct histogram_chunk *chunk, struct arena *arena,
                         const struct histogram_sample *sample, const struct view *view)
{
    struct view wide = *view;
    if (!view->stale) {
        wide.positive = expand_side(arena, &view->positive, chunk->spans, chunk->positive_spans,
                                    chunk->positive_buckets, chunk->is_float);
        wide.negative =
            expand_side(arena, &view->negative, chunk->spans + chunk->positive_spans,
                        chunk->negative_spans, chunk->negative_buckets, chunk->is_float);
    }
    put_sample(chunk, sample, &wide);
}

/* Decodes the chunk and encodes it again with the layout of `wide`. */
static void reencode_chunk(struct histogram_chunk *chunk, struct arena *arena,
                           const struct view *wide)
{
    struct histogram_reader reader;
    struct err err = { 0 };
    size_t bytes = histogram_chunk_bytes(chunk);
    uint8_t *old = arena_alloc(arena, bytes);
    memcpy(old, chunk->out.p, bytes);

    bool ok =
        histogram_reader_init(&reader, chunk->is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM,
                              old, bytes, arena, &err);
    ASSERT(ok); /* This writer produced the bytes. */

    chunk_begin(chunk, wide, chunk->is_float, chunk->flag);
    while (histogram_reader_next(&reader, &err)) {
        struct int_histogram h;
        struct float_histogram fh;
        struct histogram_sample sample = { .t = reader.t };
        if (chunk->is_float) {
            histogram_reader_float(&reader, &fh);
            sample.fh = &fh;
        } else {
            histogram_reader_int(&reader, &h);
            sample.h = &h;
        }
        struct view view = view_of(&sample);
        put_expanded(chunk, arena, &sample, &view);
    }
    ASSERT(err.code == ERR_NONE);
}

bool histogram_chunk_append(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                            enum reset_flag *flag)
{
    ASSERT(chunk->n > 0 && (sample->fh != NULL) == chunk->is_float);
    struct view view = view_of(sample);
    struct layout_diff diff;

    if (hint_of(sample) == RESET_GAUGE) {
        *flag = FLAG_GAUGE;
        if (!gauge_is_appendable(chunk, &view, &diff))
            return false;
    } else {
        enum append_check check = check_counter_append(chunk, sample, &view, &diff);
        *flag = flag_of(check);
        if (check != APPENDABLE)
            return false;
    }

    if (chunk->n == UINT16_MAX || (diff.adds_buckets && diff.gap_too_large))
        return false;
    if (!diff.adds_buckets && !diff.lacks_buckets) {
        put_sample(chunk, sample, &view);
        return true;
    }

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (diff.adds_buckets) {
        struct side positive = chunk_side(chunk, /*negative=*/false);
        struct side negative = chunk_side(chunk, /*negative=*/true);
        struct view wide = view;
        wide.positive = wider_side(&arena, &positive, &view.positive);
        wide.negative = wider_side(&arena, &negative, &view.negative);
        reencode_chunk(chunk, &arena, &wide);
    }
    put_expanded(chunk, &arena, sample, &view);
    arena_deinit(&arena);
    return true;
}

/* ---- the newest sample ---- */

static int64_t *dup_deltas(struct arena *arena, const int64_t *v, size_t n)
{
    int64_t *out = arena_alloc_array(arena, n, sizeof *out);
    if (n)
        memcpy(out, v, n * sizeof *out);
    return out;
}

void histogram_chunk_last_int(const struct histogram_chunk *chunk, struct arena *arena,
                              struct int_histogram *out)
{
    ASSERT(!chunk->is_float);
    *out = (struct int_histogram){ .hint = chunk->flag == FLAG_GAUGE ? RESET_GAUGE : RESET_UNKNOWN,
                                   .sum = f64_from_bits(chunk->sum.v) };
    if (chunk->last_stale)
        return;

    out->schema = chunk->schema;
    out->zero_threshold = chunk->zero_threshold;
    out->zero_count = chunk->zero_count;
    out->count = chunk->count;
    out->positive = (struct int_side){ chunk->spans, chunk->positive_spans,
                                       dup_deltas(arena, chunk->buckets, chunk->positive_buckets),
                                       chunk->positive_buckets };
    out->negative = (struct int_side){ chunk->spans + chunk->positive_spans, chunk->negative_spans,
                                       dup_deltas(arena, chunk->buckets + chunk->positive_buckets,
                                                  chunk->negative_buckets),
                                       chunk->negative_buckets };
    out->custom_values = chunk->custom;
    out->custom_values_count = chunk->custom_count;
}

static double *dup_columns(struct arena *arena, const struct xor_column *v, size_t n)
{
    double *out = arena_alloc_array(arena, n, sizeof *out);
    for (size_t i = 0; i < n; i++)
        out[i] = f64_from_bits(v[i].v);
    return out;
}

void histogram_chunk_last_float(const struct histogram_chunk *chunk, struct arena *arena,
                                struct float_histogram *out)
{
    ASSERT(chunk->is_float);
    *out =
        (struct float_histogram){ .hint = chunk->flag == FLAG_GAUGE ? RESET_GAUGE : RESET_UNKNOWN,
                                  .sum = f64_from_bits(chunk->sum.v) };
    if (chunk->last_stale)
        return;

    out->schema = chunk->schema;
    out->zero_threshold = chunk->zero_threshold;
    out->zero_count = f64_from_bits(chunk->float_zero_count.v);
    out->count = f64_from_bits(chunk->float_count.v);
    out->positive =
        (struct float_side){ chunk->spans, chunk->positive_spans,
                             dup_columns(arena, chunk->columns, chunk->positive_buckets),
                             chunk->positive_buckets };
    out->negative =
        (struct float_side){ chunk->spans + chunk->positive_spans, chunk->negative_spans,
                             dup_columns(arena, chunk->columns + chunk->positive_buckets,
                                         chunk->negative_buckets),
                             chunk->negative_buckets };
    out->custom_values = chunk->custom;
    out->custom_values_count = chunk->custom_count;
}
