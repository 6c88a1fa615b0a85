/* Decodes chunks to samples and encodes them again.
 *
 * This is needed where samples were deleted, where chunks from several sources overlap, and where
 * out-of-order samples are merged. The conversion is lossless, and integer histograms remain
 * integer histograms. The functions keep all state in their arguments. Time ranges are inclusive
 * and in milliseconds. */
#ifndef TOCSIN_TSDB_BLOCK_RECHUNK_H
#define TOCSIN_TSDB_BLOCK_RECHUNK_H

#include "model/storage/storage.h"
#include "tsdb/block/tombstones.h"

/* A sample of any type. For a histogram, h or fh is set. Otherwise v holds the bits of a float. */
struct raw_sample {
    int64_t t;
    uint64_t v;
    const struct int_histogram *h;
    const struct float_histogram *fh;
};

/* Returns the encoding of a chunk that can hold the sample. */
static inline uint8_t raw_sample_encoding(const struct raw_sample *sample)
{
    if (sample->h)
        return CHUNK_HISTOGRAM;
    return sample->fh ? CHUNK_FLOAT_HISTOGRAM : CHUNK_XOR;
}

/* Samples in ascending time order. The struct owns the array, and the histograms live in the
 * caller's arena. */
struct raw_samples {
    struct raw_sample *v;
    size_t n, capacity;
    struct columns decoded; /* Scratch space for raw_decode(). */
};
void raw_samples_push(struct raw_samples *samples, const struct raw_sample *sample);
void raw_samples_deinit(struct raw_samples *samples);

/* Appends the samples of a chunk that are in [mint, maxt] and not in the `deleted` intervals, which
 * may be NULL. Fails for a corrupt chunk or an unknown encoding. */
MUST_CHECK bool raw_decode(const struct encoded_chunk *chunk, int64_t mint, int64_t maxt,
                           const struct intervals *deleted, struct arena *arena,
                           struct raw_samples *out, struct err *err);

/* Replaces the contents of *out with the merge of x and y. For equal timestamps, the sample of x
 * wins. A histogram that follows a change of input loses its counter reset hint. */
void raw_merge(const struct raw_samples *x, const struct raw_samples *y, struct arena *arena,
               struct raw_samples *out);

/* Replaces a counter histogram with a copy whose reset hint is unknown. This is necessary when the
 * preceding sample changes. */
void raw_clear_reset_hint(struct raw_sample *sample, struct arena *arena);

/* A function that merges two inputs, such as raw_merge(). */
typedef void raw_merger(const struct raw_samples *x, const struct raw_samples *y,
                        struct arena *arena, struct raw_samples *out);

/* The conditions for starting a new chunk. A limit of 0 is disabled. */
struct raw_limits {
    size_t samples;     /* The maximum number of samples. */
    size_t float_bytes; /* A float chunk ends once it is larger than this. */
    /* A histogram chunk ends once it has at least histogram_bytes and more than
     * histogram_samples. */
    size_t histogram_bytes, histogram_samples;
};
#define RAW_MERGE_LIMITS ((struct raw_limits){ .samples = 120 })

/* Encodes the samples and calls `visit` for each chunk. The bytes are valid only during that call.
 * Fails if `visit` fails. */
MUST_CHECK bool raw_encode(const struct raw_samples *samples, struct raw_limits limits,
                           chunk_visit *visit, void *arg, struct err *err);

/* Encodes a chunk again without its deleted samples and passes the result to `visit`. A histogram
 * chunk can turn into several chunks. */
MUST_CHECK bool chunk_without(const struct encoded_chunk *chunk, const struct intervals *deleted,
                              chunk_visit *visit, void *arg, struct err *err);

/* A list of chunks whose bytes are either borrowed or copied to `arena`. */
struct chunk_list {
    struct arena *arena;
    struct encoded_chunk *v; /* On the heap. chunk_list_deinit() frees it. */
    size_t n, capacity;
};
/* Appends a chunk without copying its bytes. */
void chunk_list_borrow(struct chunk_list *list, const struct encoded_chunk *chunk);
void chunk_list_deinit(struct chunk_list *list);

/* Appends a chunk and copies its bytes. It has the signature of a chunk_visit and never fails. */
MUST_CHECK bool chunk_list_add(void *list, const struct encoded_chunk *chunk, struct err *err);

/* Appends the chunks of one series to `out` so that they are within [mint, maxt], sorted and
 * non-overlapping, as a block requires. A chunk that already qualifies is passed through, and exact
 * duplicates are dropped. The others are merged and encoded again within `limits`. For equal
 * timestamps, the chunk that starts first wins. `in` is sorted and filtered in place. */
MUST_CHECK bool chunks_normalize(struct chunk_list *in, int64_t mint, int64_t maxt,
                                 struct raw_limits limits, struct chunk_list *out, struct err *err);

/* Like chunks_normalize(), with another merge function. It is called for each overlapping chunk in
 * time order, with the samples merged so far, initially none, as its first input. */
MUST_CHECK bool chunks_normalize_with(raw_merger *merge, struct chunk_list *in, int64_t mint,
                                      int64_t maxt, struct raw_limits limits,
                                      struct chunk_list *out, struct err *err);

/* Removes the deleted samples among the floats and the histograms from the given indexes on.
 * `deleted` may be NULL. */
void rechunk_drop_deleted(struct columns *c, size_t first_float, size_t first_histogram,
                          const struct intervals *deleted);

#endif
