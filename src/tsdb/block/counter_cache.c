/* Builds and stores the summaries of counters.
 *
 * A sample is omitted only if it continues the previous sample and the next sample continues it.
 * The remaining samples therefore show the same resets as all samples. A histogram that follows
 * omitted ones is marked as no reset, so that it is not compared with the wrong predecessor. */
#include "tsdb/block/counter_cache.h"

#include "base/lock.h"
#include "base/map.h"
#include "base/mem.h"
#include "model/storage/merge.h"

/* A summary is stored only if it has at most one of this many samples. */
#define REDUCTION_MIN 8

/* The estimated cost of an entry in the table and in the allocator. */
#define ENTRY_OVERHEAD_BYTES 48

struct kept_sample {
    int64_t t;
    union {
        double v;
        struct float_histogram *h; /* Owned. One allocation that includes the arrays. */
    };
};

struct summary {
    struct ulid block;
    bool has_histograms, was_used;
    uint64_t last_ref;
    size_t bytes;
    uint32_t chunks_count, kept_count;
    struct kept_sample kept[]; /* Followed by the array of samples_from_chunk(). */
};

struct counter_cache {
    size_t bytes_max;
    struct mutex lock;      /* Protects the remaining fields and the summaries. Rank 9. */
    struct map64 summaries; /* By key_of(). */
    size_t bytes;
    int64_t sweep_period;
};

/* ---- Summaries ---- */

/* Returns an array that has, for each chunk, the number of samples in it and in all later ones. */
static uint32_t *samples_from_chunk(struct summary *summary)
{
    return (uint32_t *)(summary->kept + summary->kept_count);
}

/* Returns whether sample i follows its predecessor without a reset, a staleness marker or a change
 * of resolution. The samples are either all floats or all histograms. */
static bool continues(struct arena *scratch, const struct columns *samples, size_t i)
{
    if (samples->n > 0)
        return samples->v[i] >= samples->v[i - 1]; /* A staleness marker is a NaN. */

    const struct float_histogram *before = samples->h[i - 1], *after = samples->h[i];
    if (float_histogram_is_stale(before) || float_histogram_is_stale(after) ||
        before->hint == RESET_GAUGE || after->hint == RESET_GAUGE)
        return false;

    const size_t bounds = after->custom_values_count;
    return after->schema == before->schema && after->zero_threshold == before->zero_threshold &&
           bounds == before->custom_values_count &&
           (bounds == 0 ||
            memcmp(after->custom_values, before->custom_values, bounds * sizeof(double)) == 0) &&
           !float_histogram_is_reset(scratch, after, before);
}

/* Copies an array to *next, advances *next and returns the copy. */
static void *place_array(char **next, const void *array, size_t bytes)
{
    void *copy = bytes ? memcpy(*next, array, bytes) : NULL;
    *next += bytes;
    return copy;
}

static void place_side(char **next, struct float_side *side)
{
    _Static_assert(sizeof *side->spans == sizeof(double), "all arrays have one element size");
    side->spans = place_array(next, side->spans, side->spans_count * sizeof(double));
    side->buckets = place_array(next, side->buckets, side->buckets_count * sizeof(double));
}

/* Copies a histogram into one allocation, and adds its size to *bytes. */
static struct float_histogram *dup_histogram(const struct float_histogram *h, size_t *bytes)
{
    const size_t elements = h->positive.spans_count + h->positive.buckets_count +
                            h->negative.spans_count + h->negative.buckets_count +
                            h->custom_values_count;
    const size_t size = sizeof *h + elements * sizeof(double);
    struct float_histogram *copy = mem_alloc(size);
    *bytes += size;

    char *next = (char *)(copy + 1);
    *copy = *h;
    place_side(&next, &copy->positive);
    place_side(&next, &copy->negative);
    copy->custom_values =
        place_array(&next, h->custom_values, h->custom_values_count * sizeof(double));
    return copy;
}

/* Summarizes samples of one type. Returns NULL if too few of them can be omitted. */
static struct summary *summary_new(struct arena *scratch, struct counter_chunks chunks,
                                   const struct columns *samples)
{
    const size_t n = samples->n + samples->hn;
    size_t *indexes = NULL, capacity = 0, count = 0;
    bool continues_previous = false;
    for (size_t i = 0; i < n; i++) {
        const bool next_continues = i + 1 < n && continues(scratch, samples, i + 1);
        if (!continues_previous || !next_continues) {
            if (count == n / REDUCTION_MIN)
                return NULL;
            ARENA_RESERVE(scratch, indexes, capacity, count + 1);
            indexes[count++] = i;
        }
        continues_previous = next_continues;
    }

    const size_t size =
        sizeof(struct summary) + count * sizeof(struct kept_sample) + chunks.n * sizeof(uint32_t);
    struct summary *summary = mem_alloc(size);
    *summary = (struct summary){ .block = *chunks.block,
                                 .has_histograms = samples->hn > 0,
                                 .was_used = true,
                                 .last_ref = chunks.v[chunks.n - 1].ref,
                                 .bytes = size + ENTRY_OVERHEAD_BYTES,
                                 .chunks_count = u32_from_size(chunks.n),
                                 .kept_count = u32_from_size(count) };

    const int64_t *times = summary->has_histograms ? samples->ht : samples->t;
    for (size_t i = 0; i < count; i++) {
        summary->kept[i].t = times[indexes[i]];
        if (summary->has_histograms)
            summary->kept[i].h = dup_histogram(samples->h[indexes[i]], &summary->bytes);
        else
            summary->kept[i].v = samples->v[indexes[i]];
        if (summary->has_histograms && i > 0 && indexes[i] > indexes[i - 1] + 1)
            summary->kept[i].h->hint = RESET_NO;
    }
    for (size_t i = 0; i < chunks.n; i++)
        samples_from_chunk(summary)[i] =
            u32_from_size(n - merge_find_time(times, 0, n, chunks.v[i].mint));
    return summary;
}

/* Appends the kept samples from mint on, and returns their number. */
static size_t summary_read(const struct summary *summary, int64_t mint, struct columns *out)
{
    size_t count = 0;
    for (size_t i = 0; i < summary->kept_count; i++) {
        const struct kept_sample *sample = &summary->kept[i];
        if (sample->t < mint)
            continue;
        count++;
        if (summary->has_histograms) {
            columns_copy_histogram(out, sample->t, sample->h);
        } else {
            columns_push(out, sample->t, sample->v);
        }
    }
    return count;
}

/* ---- The cache ---- */

static uint64_t key_of(struct counter_chunks chunks)
{
    return str_hash(ulid_str(chunks.block), 0) ^ chunks.v[chunks.n - 1].ref;
}

/* Frees a summary that is leaving the table. The caller holds the lock. */
static void discard(struct counter_cache *cache, struct summary *summary)
{
    cache->bytes -= summary->bytes;
    for (size_t i = 0; summary->has_histograms && i < summary->kept_count; i++)
        mem_free(summary->kept[i].h);
    mem_free(summary);
}

struct counter_cache *counter_cache_new(size_t bytes_max)
{
    struct counter_cache *cache = MEM_NEW(struct counter_cache);
    cache->bytes_max = bytes_max;
    mutex_init(&cache->lock);
    return cache;
}

void counter_cache_free(struct counter_cache *cache)
{
    if (!cache)
        return;
    counter_cache_clear(cache);
    mutex_deinit(&cache->lock);
    mem_free(cache);
}

bool counter_cache_get(struct counter_cache *cache, struct counter_chunks chunks,
                       struct columns *out, size_t *omitted)
{
    mutex_lock(&cache->lock);
    struct summary *summary = map64_get(&cache->summaries, key_of(chunks));
    const bool found = summary && ulid_eq(&summary->block, chunks.block) &&
                       summary->last_ref == chunks.v[chunks.n - 1].ref &&
                       summary->chunks_count >= chunks.n;
    if (found) {
        const size_t total = samples_from_chunk(summary)[summary->chunks_count - chunks.n];
        *omitted += total - summary_read(summary, chunks.v[0].mint, out);
        summary->was_used = true;
    }
    mutex_unlock(&cache->lock);
    return found;
}

void counter_cache_put(struct counter_cache *cache, struct counter_chunks chunks,
                       const struct columns *samples, size_t first_float, size_t first_histogram)
{
    struct columns view = { .n = samples->n - first_float, .hn = samples->hn - first_histogram };
    if (view.n > 0 && view.hn == 0) {
        view.t = samples->t + first_float;
        view.v = samples->v + first_float;
    } else if (view.hn > 0 && view.n == 0) {
        view.ht = samples->ht + first_histogram;
        view.h = samples->h + first_histogram;
    } else {
        return;
    }

    /* The summary is built without the lock, so each thread can exceed the limit by one entry. */
    mutex_lock(&cache->lock);
    const bool is_full = cache->bytes >= cache->bytes_max;
    mutex_unlock(&cache->lock);
    if (is_full)
        return;

    struct arena scratch;
    arena_init(&scratch, ARENA_NO_LIMIT);
    struct summary *summary = summary_new(&scratch, chunks, &view);
    arena_deinit(&scratch);
    if (!summary)
        return;

    mutex_lock(&cache->lock);
    cache->bytes += summary->bytes;
    struct summary *replaced = map64_put(&cache->summaries, key_of(chunks), summary);
    if (replaced)
        discard(cache, replaced);
    mutex_unlock(&cache->lock);
}

/* Removes the unused summaries and marks the others as unused. The caller holds the lock. */
static void sweep(struct counter_cache *cache)
{
    uint64_t *unused = mem_alloc_array(cache->summaries.count, sizeof *unused);
    size_t cursor = 0, count = 0;
    for (size_t i = 0; i < cache->summaries.count; i++) {
        struct summary *summary = map64_next(&cache->summaries, &cursor);
        if (!summary->was_used)
            unused[count++] = map64_key_at(&cache->summaries, cursor);
        summary->was_used = false;
    }

    for (size_t i = 0; i < count; i++)
        discard(cache, map64_remove(&cache->summaries, unused[i]));
    mem_free(unused);
}

void counter_cache_expire(struct counter_cache *cache, wall_ms now)
{
    const int64_t period = now / COUNTER_CACHE_SWEEP_MS;
    mutex_lock(&cache->lock);
    if (period != cache->sweep_period)
        sweep(cache);
    cache->sweep_period = period;
    mutex_unlock(&cache->lock);
}

void counter_cache_clear(struct counter_cache *cache)
{
    size_t cursor = 0;
    mutex_lock(&cache->lock);
    for (size_t i = 0; i < cache->summaries.count; i++)
        discard(cache, map64_next(&cache->summaries, &cursor));
    map64_deinit(&cache->summaries);
    mutex_unlock(&cache->lock);
}
