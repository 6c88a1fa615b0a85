/* Blocks in a bucket, made for a test: series m{n="0"}, m{n="1"} ... (of more than ten: "00", "01" ...) of evenly spaced samples.
 *
 * Programs that use it link bucketblocks/. */
#ifndef TOCSIN_TESTS_LIB_BLOCK_FIXTURE_H
#define TOCSIN_TESTS_LIB_BLOCK_FIXTURE_H

#include "longterm/block/bucketblocks.h"

struct given_block {
    struct labels labels; /* external */
    int64_t mint, maxt;   /* [mint, maxt) */
    int64_t offset_ms, step_ms;
    size_t series;
    double value; /* of the first sample; each next one, series after series, is 1 more */
};
/* Uploaded as a sidecar would at maxt. What is written on the way, in the folder "given", is removed. */
MUST_CHECK bool give_block(struct bucket *b, struct fs *fs, const struct ulid *u,
                           const struct given_block *g, struct err *err);

#endif
