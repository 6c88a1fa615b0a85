/* Divides the memory of the Prometheus component into shares, and reports their use.
 *
 * Each share is enforced by the module that allocates it, so that an overload fails only its cause:
 *
 * - Series: the TSDB rejects the new series of the source that grows (tsdb/head/series_budget_int.h).
 * - Scrapes: the scrape with the largest response fails (scrape/budget.h).
 * - Rules and queries: the evaluation that needs too much fails (struct promql_budget).
 * - Writes: a remote write or OTLP request is rejected before it is processed.
 *
 * The shares do not borrow from each other, and add up to the component's memory. */
#ifndef TOCSIN_SERVER_PROMETHEUS_MEMORY_SHARES_H
#define TOCSIN_SERVER_PROMETHEUS_MEMORY_SHARES_H

#include "base/clock.h"
#include "base/lock.h"
#include "base/metric.h"

#include <stdbool.h>

enum memory_share { SHARE_SERIES, SHARE_SCRAPES, SHARE_RULES, SHARE_QUERIES, SHARE_WRITES, SHARES };

/* Returns the value of the label `share` for a share, such as "series". */
const char *memory_share_name(enum memory_share share);

/* A smaller total is raised to this, because the component cannot work with less. */
#define MEMORY_SHARES_TOTAL_MIN (UINT64_C(32) << 20)

/* Returns the size of a share if the component may use total_bytes. */
uint64_t memory_share_bytes(uint64_t total_bytes, enum memory_share share);

/* A share counts as shedding load for this long after a rejection. */
#define MEMORY_SHEDDING_MS (5 * 60 * 1000)

struct memory_share_state {
    uint64_t limit_bytes, used_bytes;
    uint64_t
        rejections; /* Samples of new series, scrapes, evaluations or requests, since startup. */
    bool is_shedding;
};

/* Remembers when each share last rejected something. It may be used on any thread. */
struct shedding_tracker {
    struct mutex lock; /* Protects the other fields. Rank: leaf. */
    uint64_t rejections[SHARES];
    mono_ms rejected_at[SHARES];
};
void shedding_tracker_init(struct shedding_tracker *t);
void shedding_tracker_deinit(struct shedding_tracker *t);

/* Sets is_shedding in each state from its count of rejections. A rejection is dated to the first
 * call that sees it, so the function should be called at least once a minute. */
void shedding_tracker_update(struct shedding_tracker *t, mono_ms now,
                             struct memory_share_state states[SHARES]);

#endif
