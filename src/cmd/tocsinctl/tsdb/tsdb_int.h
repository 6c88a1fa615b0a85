/* Helpers that the `tsdb` subcommands share. Errors are reported in ctl->err. */
#ifndef TOCSIN_CMD_TOCSINCTL_TSDB_INT_H
#define TOCSIN_CMD_TOCSINCTL_TSDB_INT_H

#include "cmd/tocsinctl/ctl.h"

#define DB_PATH_HELP "TSDB directory. The default is data/."

/* Returns positional argument i, or the default directory "data/" if it is absent. */
struct str tsdb_cmd_dir(struct str_list args, size_t i);

/* Writes ctl->out to stdout if it has reached 64 KiB or `all` is true. This bounds the memory that
 * large outputs need. */
MUST_CHECK bool tsdb_cmd_flush(struct ctl *ctl, bool all);

/* Appends text as a quoted OpenMetrics label value. */
void tsdb_cmd_quote(struct buf *out, struct str text);

struct create_blocks_flags; /* The flags of the group `tsdb create-blocks-from`. */

/* Returns the length of new blocks in milliseconds: the largest of 2h, 6h, ..., 2h * 3^9 that does
 * not exceed --max-block-duration, and at least 2h. With --allow-incompatible-block-duration, a
 * positive duration is not rounded. */
int64_t tsdb_cmd_block_length(const struct create_blocks_flags *flags);

/* A verbose import shows progress, adds line numbers to errors and, without --quiet, lists each
 * block that it writes. */
enum import_verbosity { IMPORT_VERBOSE, IMPORT_SILENT };

/* Writes the samples of an OpenMetrics text as blocks in `dir`, which is created if necessary.
 * Adds the labels, of the form NAME=VALUE, to every series. Blocks that were written before a
 * failure remain. */
MUST_CHECK bool tsdb_cmd_import(struct ctl *ctl, const struct create_blocks_flags *flags,
                                struct str_list labels, struct str text, struct str dir,
                                enum import_verbosity verbosity);

#endif
