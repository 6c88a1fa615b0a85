/* Creates test blocks in a bucket. A block holds the series m{n="0"}, m{n="1"} and so on, with
 * evenly spaced samples. With more than ten series, the numbers are padded: "00", "01".
 *
 * Programs that use this fixture must link the longterm/block module. */
#ifndef TOCSIN_TESTS_LIB_BLOCK_FIXTURE_H
#define TOCSIN_TESTS_LIB_BLOCK_FIXTURE_H

#include "longterm/block/bucketblocks.h"

struct given_block {
    struct labels labels; /* The external labels. */
    int64_t mint, maxt;   /* The time range in ms; maxt is exclusive. */
    int64_t offset_ms, step_ms;
    size_t series;

    /* The value of the first sample. Each further sample adds 1, continuing across series. */
    double value;
};

/* Writes the block with ID u and uploads it as a sidecar would at time maxt. Temporary files in the
 * directory "given" are removed. Returns false and sets err on failure. */
MUST_CHECK bool give_block(struct bucket *b, struct fs *fs, const struct ulid *u,
                           const struct given_block *g, struct err *err);

#endif
