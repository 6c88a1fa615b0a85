/* Converts native histograms with custom buckets to classic series for remote write.
 *
 * A source keeps a series for every bound that it has had since the last WAL truncation. Queued
 * batches may still point to the series of a former bound, and a target that recovers from a failed
 * scrape uses the same series again. */
#include "remote/send/classic_int.h"

#include "base/mem.h"
#include "model/expfmt/parse.h"
#include "model/sample.h"

#include <math.h>

struct classic_part {
    struct out_series *series;
    double bound;   /* Only buckets have one. */
    bool is_active; /* The last sample was not a staleness marker. */
};

/* The classic series of one source. */
struct classic_set {
    struct classic_part count, sum;
    struct classic_part *buckets; /* Sorted by bound. */
    size_t buckets_count;
};

/* ---- series ---- */

/* Creates a series from the source's labels, a suffix for its name, and `le` unless it is empty. */
static struct out_series *derive_series(struct series_table *table, const struct out_series *source,
                                        struct str suffix, struct str le)
{
    const struct str name[] = { out_series_name(table->texts, source), suffix };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    size_t count = source->labels_count;
    struct label *items = arena_alloc_array(&arena, count + 2, sizeof *items);
    for (size_t i = 0; i < count; i++)
        out_label_split(symtab_str(table->texts, source->labels[i]), &items[i].name,
                        &items[i].value);

    /* Normalization keeps the last of two labels with the same name. */
    items[count++] = (struct label){ STR("__name__"), arena_concat(&arena, name, ARRAY_LEN(name)) };
    if (le.n)
        items[count++] = (struct label){ STR("le"), le };
    const struct labels labels = labels_copy(&arena, labels_normalize(items, count));

    struct out_series *series = out_series_new(table->texts, labels, source->hash);
    arena_deinit(&arena);
    return series;
}

static struct classic_set *find_set(const struct series_table *table,
                                    const struct out_series *source)
{
    return map64_get(&table->classic, (uintptr_t)source);
}

static struct classic_set *find_or_add_set(struct series_table *table,
                                           const struct out_series *source)
{
    struct classic_set *set = find_set(table, source);
    if (set)
        return set;

    set = MEM_NEW(struct classic_set);
    set->count.series = derive_series(table, source, STR("_count"), /*le=*/STR_EMPTY);
    set->sum.series = derive_series(table, source, STR("_sum"), /*le=*/STR_EMPTY);
    map64_put(&table->classic, (uintptr_t)source, set);
    return set;
}

static struct classic_part new_bucket(struct series_table *table, const struct out_series *source,
                                      double bound)
{
    struct buf le = { 0 };
    expfmt_write_bound(&le, bound);
    struct out_series *series = derive_series(table, source, STR("_bucket"), buf_view(&le));
    buf_deinit(&le);
    return (struct classic_part){ .series = series, .bound = bound };
}

/* ---- samples ---- */

/* Returns an empty list with room for a sample of _count, _sum and each bucket. */
static struct classic_samples new_samples(struct series_table *table, size_t buckets_count)
{
    return (struct classic_samples){ .v = arena_alloc_array(&table->scratch, buckets_count + 2,
                                                            sizeof(struct classic_sample)) };
}

static void add_sample(struct classic_samples *samples, struct classic_part *part, double value)
{
    samples->v[samples->n++] = (struct classic_sample){ part->series, value };
    part->is_active = !is_stale_nan(value);
}

static void mark_stale(struct classic_samples *samples, struct classic_part *part)
{
    if (part->is_active)
        add_sample(samples, part, stale_nan());
}

/* Returns the cumulative count at each bound of the histogram and, as the last element, at +Inf. */
static const double *cumulative_counts(struct arena *arena, const struct float_histogram *histogram)
{
    const size_t bounds_count = histogram->custom_values_count;
    double *counts = arena_alloc_array(arena, bounds_count + 1, sizeof *counts);
    memset(counts, 0, bounds_count * sizeof *counts);

    struct histogram_walk walk;
    histogram_walk_start(&walk, histogram, /*descending=*/false);
    for (struct histogram_bucket bucket; histogram_walk_next(&walk, &bucket);)
        if ((size_t)bucket.index < bounds_count)
            counts[bucket.index] = bucket.count;
    for (size_t i = 1; i < bounds_count; i++)
        counts[i] += counts[i - 1];

    /* The total includes observations of NaN, which are in no bucket. */
    counts[bounds_count] = histogram->count;
    return counts;
}

/* Merges the bounds of the histogram into the known buckets, and adds their samples. Both lists are
 * sorted, and no known bucket follows the histogram's last bound, which is +Inf. */
static void convert_buckets(struct series_table *table, const struct out_series *source,
                            struct classic_set *set, const struct float_histogram *histogram,
                            struct classic_samples *samples)
{
    const size_t bounds_count = histogram->custom_values_count;
    const double *counts = cumulative_counts(&table->scratch, histogram);
    const bool is_stale = float_histogram_is_stale(histogram);
    struct classic_part *merged =
        arena_alloc_array(&table->scratch, set->buckets_count + bounds_count + 1, sizeof *merged);
    size_t merged_count = 0, known = 0;

    for (size_t i = 0; i <= bounds_count; i++) {
        const double bound = i < bounds_count ? histogram->custom_values[i] : HUGE_VAL;
        for (; known < set->buckets_count && set->buckets[known].bound < bound; known++) {
            mark_stale(samples, &set->buckets[known]);
            merged[merged_count++] = set->buckets[known];
        }

        struct classic_part *bucket = &merged[merged_count++];
        if (known < set->buckets_count && set->buckets[known].bound == bound)
            *bucket = set->buckets[known++];
        else
            *bucket = new_bucket(table, source, bound);
        add_sample(samples, bucket, is_stale ? stale_nan() : counts[i]);
    }

    if (merged_count > set->buckets_count)
        set->buckets = mem_realloc_array(set->buckets, merged_count, sizeof *merged);
    memcpy(set->buckets, merged, merged_count * sizeof *merged);
    set->buckets_count = merged_count;
}

/* Passes on metadata from the WAL. Without it, the family table finds the metadata by name. */
static void inherit_metadata(struct symtab *texts, const struct out_series *source,
                             struct out_series *series)
{
    if (source->metadata_generation != OUT_METADATA_FROM_WAL)
        return;
    symtab_retain(texts, source->metadata);
    symtab_release(texts, series->metadata);
    series->metadata = source->metadata;
    series->metadata_generation = OUT_METADATA_FROM_WAL;
}

struct classic_samples out_classic_convert(struct series_table *table,
                                           const struct out_series *source,
                                           const struct tail_histogram *sample)
{
    struct float_histogram histogram;
    arena_reset(&table->scratch);
    if (sample->h)
        float_histogram_from_int(&table->scratch, sample->h, &histogram);
    else
        histogram = *sample->fh;

    struct classic_set *set = find_or_add_set(table, source);
    struct classic_samples samples =
        new_samples(table, set->buckets_count + histogram.custom_values_count + 1);
    convert_buckets(table, source, set, &histogram, &samples);
    add_sample(&samples, &set->count,
               float_histogram_is_stale(&histogram) ? stale_nan() : histogram.count);
    add_sample(&samples, &set->sum, histogram.sum);

    for (size_t i = 0; i < samples.n; i++)
        inherit_metadata(table->texts, source, samples.v[i].series);
    return samples;
}

bool out_classic_is_active(const struct series_table *table, const struct out_series *source)
{
    const struct classic_set *set = find_set(table, source);
    return set && set->count.is_active;
}

struct classic_samples out_classic_end(struct series_table *table, const struct out_series *source)
{
    struct classic_set *set = find_set(table, source);
    arena_reset(&table->scratch);
    struct classic_samples samples = new_samples(table, set->buckets_count);

    for (size_t i = 0; i < set->buckets_count; i++)
        mark_stale(&samples, &set->buckets[i]);
    mark_stale(&samples, &set->count);
    mark_stale(&samples, &set->sum);
    return samples;
}

struct out_series *out_classic_bucket(const struct series_table *table,
                                      const struct out_series *source, double value)
{
    const struct classic_set *set = find_set(table, source);
    for (size_t i = 0; i < set->buckets_count; i++)
        if (set->buckets[i].is_active && value <= set->buckets[i].bound)
            return set->buckets[i].series;
    return set->buckets[set->buckets_count - 1].series; /* NaN belongs to +Inf. */
}

/* ---- collection ---- */

bool out_classic_collect(struct series_table *table, const struct out_series *source,
                         uint64_t before)
{
    struct classic_set *set = find_set(table, source);
    if (!set)
        return false;

    /* Only out_batch_hold() advances the segment of a classic series. */
    bool is_needed = source->segment >= before || set->count.series->segment >= before ||
                     set->sum.series->segment >= before;
    for (size_t i = 0; i < set->buckets_count; i++)
        is_needed |= set->buckets[i].series->segment >= before;

    size_t kept = 0;
    for (size_t i = 0; i < set->buckets_count; i++) {
        const struct classic_part bucket = set->buckets[i];
        if ((is_needed && bucket.is_active) || bucket.series->segment >= before)
            set->buckets[kept++] = bucket;
        else
            out_series_free(table, bucket.series);
    }
    set->buckets_count = kept;
    if (is_needed)
        return true;

    out_series_free(table, set->count.series);
    out_series_free(table, set->sum.series);
    mem_free(set->buckets);
    mem_free(map64_remove(&table->classic, (uintptr_t)source));
    return false;
}
