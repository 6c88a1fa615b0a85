/* When the counters, summaries and histograms of a page began. Protobuf says it with each metric. OpenMetrics says it in a line
 * `<family>_created` behind the series that it is about, so a page that has such lines is read once more, beforehand.
 *
 * Bounds: one entry for each such line. Thread: one owner. Upstream: prometheus model/textparse, StartTimestamp(). */
#ifndef TOCSIN_MODEL_EXPFMT_STARTS_H
#define TOCSIN_MODEL_EXPFMT_STARTS_H

#include "base/map.h"
#include "model/expfmt/parse.h"

struct expfmt_starts {
    struct map64 by_metric; /* int64_t, in `times` */
    struct arena times, line;
};
void expfmt_starts_init(struct expfmt_starts *s);
void expfmt_starts_deinit(struct expfmt_starts *s);
/* For the page that `p` is about to read. What is wrong with it is left for `p` to find. */
void expfmt_starts_begin(struct expfmt_starts *s, const struct expfmt_parser *p);
/* Of p's current series or histogram, in ms; 0: not said. False: the entry is a `_created` line, and no sample. */
bool expfmt_start_of(struct expfmt_starts *s, struct expfmt_parser *p, int64_t *start);

#endif
