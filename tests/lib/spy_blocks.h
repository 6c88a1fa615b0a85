/* Blocks in the bucket of spy_bucket.h. A block `a` is <a> in steps and in what they say; those that the program under test makes are <1>, <2> ...
 *
 *     block a 0h 2h [LABELS]      server=x unless it is said; made at its end, or --made=, and uploaded then, or --uploaded=
 *           [--series=1] [--step=1h] [--offset=0s] [--value=0]            as in block_fixture.h
 *           [--bare]                                                      nothing but meta.json
 *           [--in=FOLDER]                                                 on the disk, as Prometheus has it, with files of one word
 *           [--resolution=5m] [--level=2] [--sources=a,b] [--parent=a] [--samples=N] [--tombstones=N] [--source=ruler] [--rewrites=JSON]
 *           [--says-until=]                                               its meta.json has this end
 *     name a [--made=]            a name alone
 *     mark a deletion|no-compact|no-downsample TIME [DETAILS] [--reason=]
 *     blocks [--made]             what the bucket has
 *
 * Programs that use it link bucketblocks/. */
#ifndef TOCSIN_TESTS_LIB_SPY_BLOCKS_H
#define TOCSIN_TESTS_LIB_SPY_BLOCKS_H

#include "lib/spy_bucket.h"
#include "longterm/block/bucketblocks.h"

void spy_blocks_begin(void); /* in the place of spy_bucket_begin() */
void spy_blocks_block(void);
void spy_blocks_name(void);
void spy_blocks_mark(void);
void spy_blocks_list(void);
#define SPY_BLOCKS_VERBS                                                                           \
    SPY_BUCKET_VERBS, { "block", spy_blocks_block }, { "name", spy_blocks_name },                  \
        { "mark", spy_blocks_mark },                                                               \
    {                                                                                              \
        "blocks", spy_blocks_list                                                                  \
    }

struct ulid spy_ulid(struct str name);
enum block_mark spy_mark_kind(struct str word);
const char *spy_time(int64_t ms); /* "2h" */
void spy_blocks_say(const struct bucket_blocks *all);
/* Of the options --mint= --maxt= --mint-moves --maxt-moves --delay= --deletion-delay=SECONDS; what is not said lets all pass. */
struct block_filter spy_filter(void);

#endif
