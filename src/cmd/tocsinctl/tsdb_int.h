/* What promtool's tsdb verbs share. Upstream: prometheus cmd/promtool/tsdb.go, backfill.go, analyze.go. */
#ifndef TOCSIN_CMD_TOCSINCTL_TSDB_INT_H
#define TOCSIN_CMD_TOCSINCTL_TSDB_INT_H

#include "cmd/tocsinctl/ctl.h"

struct str tsdb_verb_dir(const struct ctl *c, size_t i); /* the i-th argument, or the default */
/* Output may be large: what is in c->out is written if it is much, or `all` is asked for. */
MUST_CHECK bool tsdb_verb_flush(struct ctl *c, bool all);
void tsdb_verb_quote(struct buf *out, struct str s); /* an OpenMetrics label value */

/* The largest block length of 2 h, 6 h, 18 h ... that is not above what was asked for; 2 h at least. In ms. */
int64_t tsdb_verb_block_length(int64_t asked);
/* An OpenMetrics text as blocks in `dir`, by --max-block-duration and --label. Aloud: with progress and, unless --quiet, a line each. */
enum import_voice { IMPORT_ALOUD, IMPORT_SILENTLY };
MUST_CHECK bool tsdb_verb_import(struct ctl *c, struct str text, struct str dir,
                                 enum import_voice voice);

#endif
