/* Native histogram chunks in the Prometheus format, with integer (encoding 2) or float (encoding 3)
 * counts. All samples of a chunk share one schema, zero threshold and bucket layout.
 *
 * A writer or reader belongs to one thread. A writer owns its memory. A reader allocates its state
 * and results in the caller's arena. */
#ifndef TOCSIN_TSDB_BLOCK_CHUNKENC_HISTOGRAM_H
#define TOCSIN_TSDB_BLOCK_CHUNKENC_HISTOGRAM_H

#include "base/arena.h"
#include "base/err.h"
#include "model/histogram.h"
#include "tsdb/block/chunkenc/bits_int.h"

/* The counter reset flag of a chunk, as its header stores it. */
enum reset_flag {
    FLAG_UNKNOWN = 0x00,
    FLAG_NOT_RESET = 0x40,
    FLAG_RESET = 0x80,
    FLAG_GAUGE = 0xc0,
};

enum {
    HISTOGRAM_HEADER_BYTES = 3, /* The sample count and the reset flag. */
    HISTOGRAM_FLAG_MASK = 0xc0,
    /* A zero threshold of 0.5 * 2^e is stored as the byte e + HISTOGRAM_THRESHOLD_BIAS. The byte 0
     * stands for zero, and HISTOGRAM_THRESHOLD_FULL announces all 64 bits. */
    HISTOGRAM_THRESHOLD_BIAS = 243,
    HISTOGRAM_THRESHOLD_FULL = 255,
};

/* One sample. Exactly one of h and fh is set. */
struct histogram_sample {
    int64_t t;
    const struct int_histogram *h;
    const struct float_histogram *fh;
};

/* A chunk that is being written. */
struct histogram_chunk {
    bool is_float;
    bool last_stale;
    enum reset_flag flag;
    uint16_t n;
    int64_t t, t_delta;

    /* The layout. */
    int32_t schema;
    double zero_threshold;
    struct histogram_span *spans; /* The positive spans followed by the negative ones. */
    size_t positive_spans, negative_spans;
    size_t positive_buckets, negative_buckets;
    double *custom; /* The custom bucket bounds. */
    size_t custom_count;

    /* The newest sample, against which the next one is encoded. */
    uint64_t count, zero_count; /* Used only in integer chunks. */
    int64_t count_delta, zero_delta;

    /* In integer chunks, the last value of each bucket and its last change. */
    int64_t *buckets, *bucket_deltas;
    struct xor_column float_count, float_zero_count, sum;
    struct xor_column *columns; /* In float chunks, the absolute count of each bucket. */
    struct bit_writer out;
};

void histogram_chunk_deinit(struct histogram_chunk *chunk);

/* Discards the contents of *chunk, which may be zeroed, and starts a chunk with the sample. */
void histogram_chunk_start(struct histogram_chunk *chunk, const struct histogram_sample *sample,
                           enum reset_flag flag);

/* Appends a sample, which must be newer than the last sample and of the same type. If it has new
 * buckets, the chunk is encoded again with a wider layout. Returns false if it needs a new chunk,
 * and sets *flag to the reset flag for that chunk. */
MUST_CHECK bool histogram_chunk_append(struct histogram_chunk *chunk,
                                       const struct histogram_sample *sample,
                                       enum reset_flag *flag);

/* Returns the reset flag for a new chunk that starts with the sample. `prev` is the preceding full
 * chunk, or NULL if there is none or it has another encoding. */
enum reset_flag histogram_chunk_first_flag(const struct histogram_chunk *prev,
                                           const struct histogram_sample *sample);

/* Return the newest sample. The buckets are copied to the arena, but the spans and bounds are
 * borrowed from the chunk. */
void histogram_chunk_last_int(const struct histogram_chunk *chunk, struct arena *arena,
                              struct int_histogram *out);
void histogram_chunk_last_float(const struct histogram_chunk *chunk, struct arena *arena,
                                struct float_histogram *out);

static inline size_t histogram_chunk_bytes(const struct histogram_chunk *chunk)
{
    return (chunk->out.bits + 7) >> 3;
}

/* ---- Reading ---- */

struct histogram_reader {
    struct arena *arena;
    struct bit_reader bits;
    bool is_float, has_st;
    unsigned st_header;
    enum reset_flag flag;
    size_t n, samples_read; /* The number of samples, and the number read so far. */

    /* The layout. */
    double zero_threshold;
    int32_t schema;
    struct histogram_span *positive_spans, *negative_spans;
    size_t positive_spans_count, negative_spans_count;
    size_t positive_buckets, buckets;
    double *custom;
    size_t custom_count;

    /* The current sample, in the same form as in struct histogram_chunk. */
    int64_t t, t_delta;
    bool stale;
    uint64_t count, zero_count;
    int64_t count_delta, zero_delta;
    struct xor_column float_count, float_zero_count, sum;
    int64_t *ints, *int_deltas;
    struct xor_column *columns;
};

/* Prepares to read the n bytes at p, which are borrowed. `encoding` is 2, 3, 5 or 6. The start
 * timestamps of encodings 5 and 6 are skipped. Fails with ERR_CORRUPT, or with ERR_LIMIT if the
 * arena is full. */
MUST_CHECK bool histogram_reader_init(struct histogram_reader *reader, uint8_t encoding,
                                      const uint8_t *p, size_t n, struct arena *arena,
                                      struct err *err);

/* Advances to the next sample. Returns false at the end, leaving `err` unchanged, or on corruption,
 * with `err` set. */
MUST_CHECK bool histogram_reader_next(struct histogram_reader *reader, struct err *err);

/* Return the current sample. All results of a reader share their spans and bounds. The integer form
 * is available only for encodings 2 and 5. */
void histogram_reader_int(const struct histogram_reader *reader, struct int_histogram *out);
void histogram_reader_float(const struct histogram_reader *reader, struct float_histogram *out);

#endif
