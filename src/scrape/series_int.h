/* Turns the labels that a target exposes into the labels that are stored. It adds the target's
 * labels, applies metric relabeling, and validates names and limits. The functions keep no state.
 * The behaviour matches mutateSampleLabels and verifyLabelLimits in Prometheus's scrape/scrape.go.
 */
#ifndef TOCSIN_SCRAPE_SERIES_INT_H
#define TOCSIN_SCRAPE_SERIES_INT_H

#include "scrape/scrape_config.h"

enum series_outcome {
    SERIES_KEPT,
    SERIES_DROPPED,              /* Relabeling dropped the series. */
    SERIES_REJECTED,             /* The series is invalid, and the scrape fails. */
    SERIES_LABEL_LIMIT_EXCEEDED, /* The series exceeds a label limit, and the scrape fails. */
};

/* Computes the stored labels of a series. exposed is sorted and may contain empty values; duplicate
 * is true if it contains a name twice. target holds the target's public labels. *out is allocated
 * in the arena and borrows strings from the inputs. Sets err for the outcomes that fail the scrape.
 */
enum series_outcome scrape_series_labels(const struct scrape_config *config, struct labels target,
                                         struct labels exposed, bool duplicate, struct arena *arena,
                                         struct labels *out, struct err *err);

/* Returns the labels of a report series such as "up": the target's labels and the metric name. */
struct labels scrape_series_report_labels(struct labels target, struct str name,
                                          struct arena *arena);

#endif
