/* Scenario commands that create blocks in the bucket of spy_bucket.h. The ID of a block named `a`
 * appears as <a> in steps and output. Blocks that the code under test creates appear as <1>, <2>
 * and so on.
 *
 *      block a 0h 2h [LABELS]      creates a block; the default labels are server=x
 *            [--made=] [--uploaded=]    default to the block's end and to its creation time
 *            [--series=1] [--step=1h] [--offset=0s] [--value=0]    see block_fixture.h
 *            [--bare]              writes only meta.json
 *            [--in=DIRECTORY]      writes to disk in Prometheus's layout, with stub files
 *            [--resolution=5m] [--level=2] [--sources=a,b] [--parent=a] [--samples=N]
 *            [--tombstones=N] [--source=ruler]
 *            [--meta-until=]       overrides the end time in meta.json
 *      name a [--made=]            defines an ID without creating a block
 *      mark a deletion|no-compact|no-downsample TIME [DETAILS] [--reason=]
 *      blocks [--made]             lists the blocks in the bucket
 *
 * Programs that use this fixture must link the longterm/block module. */
#ifndef TOCSIN_TESTS_LIB_SPY_BLOCKS_H
#define TOCSIN_TESTS_LIB_SPY_BLOCKS_H

#include "lib/spy_bucket.h"
#include "longterm/block/bucketblocks.h"

/* Sets up the fixture. Call it instead of spy_bucket_begin(). */
void spy_blocks_begin(void);

/* These functions implement the commands. */
void spy_blocks_block(void);
void spy_blocks_name(void);
void spy_blocks_mark(void);
void spy_blocks_list(void);
#define SPY_BLOCKS_COMMANDS                                                                        \
    SPY_BUCKET_COMMANDS, { "block", spy_blocks_block }, { "name", spy_blocks_name },               \
        { "mark", spy_blocks_mark },                                                               \
    {                                                                                              \
        "blocks", spy_blocks_list                                                                  \
    }

/* Returns the ID of the block with this name. */
struct ulid spy_ulid(struct str name);

/* Parses the kind of a marker, as the `mark` command takes it. */
enum block_mark spy_mark_kind(struct str word);

/* Formats a time as a duration, such as "2h". */
const char *spy_time(int64_t ms);
void spy_blocks_print(const struct bucket_blocks *all);

/* Builds a filter from the options --mint=, --maxt=, --mint-moves, --maxt-moves, --delay= and
 * --deletion-delay=SECONDS. An absent option excludes no blocks. */
struct block_filter spy_filter(void);

#endif
