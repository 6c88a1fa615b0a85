/* Finds the start timestamps of the counters, summaries and histograms in a scrape response.
 * Protobuf has one in each metric. OpenMetrics has a `<family>_created` line after the series that
 * it describes, so a response with such lines is parsed in an extra pass first.
 *
 * Memory use is one entry per such line. The state belongs to one thread. */
#ifndef TOCSIN_MODEL_EXPFMT_STARTS_H
#define TOCSIN_MODEL_EXPFMT_STARTS_H

#include "base/map.h"
#include "model/expfmt/parse.h"

struct expfmt_starts {
    struct map64 by_metric; /* The values are int64_t, allocated in `times`. */
    struct arena times, line;
};
void expfmt_starts_init(struct expfmt_starts *starts);
void expfmt_starts_deinit(struct expfmt_starts *starts);

/* Collects the start times from the body that the parser is about to parse. Syntax errors are left
 * for it to report. */
void expfmt_starts_begin(struct expfmt_starts *starts, const struct expfmt_parser *parser);

/* Stores the start time of the parser's current series or histogram in Unix milliseconds, or 0 if
 * it has none. Returns false if the entry is itself a `_created` line and is not a sample. */
bool expfmt_start_of(struct expfmt_starts *starts, struct expfmt_parser *parser, int64_t *start);

#endif
