/* From a series as a target exposes it to the series as it is stored: target labels, relabeling, what upstream refuses.
 * Pure. Upstream: prometheus scrape/scrape.go (mutateSampleLabels, verifyLabelLimits). */
#ifndef TOCSIN_SCRAPE_SERIES_INT_H
#define TOCSIN_SCRAPE_SERIES_INT_H

#include "scrape/scrape_config.h"

enum series_fate {
    SERIES_KEPT,
    SERIES_DROPPED,  /* by relabeling */
    SERIES_REFUSED,  /* the scrape fails */
    SERIES_TOO_WIDE, /* the same, by a limit on labels */
};
/* exposed: sorted, with labels whose value is empty; duplicate: a name is there twice. target: its public labels. *out lives
 * in the arena, and in what the others point to. */
enum series_fate series_for(const struct scrape_config *config, struct labels target,
                            struct labels exposed, bool duplicate, struct arena *a,
                            struct labels *out, struct err *err);
/* Target labels and a name; a report series of that target. */
struct labels series_of_report(struct labels target, struct str name, struct arena *a);

#endif
