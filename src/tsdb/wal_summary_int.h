/* The outline of a segment of the log: for each series that has samples in it, the times of the first and the last. The samples
 * themselves are in the store, so the outline can stand in for the segment when that is removed before it was sent: reading it gives
 * the same samples, series by series, a few minutes at a time. Histograms come as float histograms; exemplars do not come.
 *
 * Format: docs/remote.md. Memory: 32 bytes a series; a reader also has what one metric selects and a million samples. One owner. */
#ifndef TOCSIN_TSDB_WAL_SUMMARY_INT_H
#define TOCSIN_TSDB_WAL_SUMMARY_INT_H

#include "model/storage/tail.h"

#define OUTLINE_BYTES_MAX  ((size_t)1 << 30)
#define OUTLINE_HEAD_BYTES 16

struct outline_series {
    fingerprint labels;
    uint64_t ref; /* of the log */
    int64_t first, last;
};
struct outline { /* zero-initialised is empty */
    struct outline_series *v;
    size_t n, capacity;
};
void outline_add(struct outline *o, struct outline_series s);
void outline_deinit(struct outline *o); /* empty afterwards */

void outline_encode(const struct outline *o, struct buf *out);
MUST_CHECK bool outline_decode(struct str bytes, struct outline *out,
                               struct err *err); /* ERR_CORRUPT; *out is empty then */
int64_t outline_newest(const uint8_t head[OUTLINE_HEAD_BYTES]); /* the time of its last sample */

/* The batches of a reader have places in the segment, behind those of all real records, and the same in every process. */
struct outline_reader;
/* Takes the outline. What is before `from` is left out; from NULL: all samples are, and only the series are told. */
struct outline_reader *outline_reader_new(struct storage *st, struct outline *o, uint32_t segment,
                                          const struct tail_place *from);
void outline_reader_free(struct outline_reader *r); /* NULL is fine */
/* As tail_next(); *got false: the end. Between two calls nothing of the store is held. */
MUST_CHECK bool outline_reader_next(struct outline_reader *r, struct tail_batch *out, bool *got,
                                    struct err *err);

#endif
