/* Decides which new series the head accepts when its memory budget runs low.
 *
 * Every series has a source: the target or rule that writes it, or its job and instance labels if
 * it arrives by remote write or OTLP. The budget remembers each source's growth, which is the
 * memory of the series that it created recently. Growth, and not the total, identifies the cause of
 * a shortage, because a large target with stable series is not at fault.
 *
 * - Below three quarters of the budget, every series is accepted.
 * - Above that, a source may create series while its growth is at most a quarter of the free
 *   memory. A source that has caused the shortage is therefore rejected, and always leaves room for
 *   the others. This is the dynamic threshold of Choudhury and Hahne, "Dynamic Queue Length
 *   Thresholds for Shared-Memory Packet Switches" (1998).
 * - Each class has a ceiling, so that a sender that invents instance labels cannot lock out the
 *   targets, and the targets cannot lock out the rules.
 * - Growth halves every SERIES_BUDGET_HALF_LIFE_MS, unless the source was rejected in that period.
 *
 * Samples of existing series are never rejected. The caller serializes all calls. */
#ifndef TOCSIN_TSDB_HEAD_SERIES_BUDGET_INT_H
#define TOCSIN_TSDB_HEAD_SERIES_BUDGET_INT_H

#include "base/clock.h"
#include "base/map.h"

#define SERIES_BUDGET_HALF_LIFE_MS (10 * 60 * 1000)

/* The value of a class is the percentage of the budget up to which it may create series. */
enum series_class { SERIES_RECEIVED = 90, SERIES_SCRAPED = 95, SERIES_ESSENTIAL = 100 };

struct series_origin {
    uint64_t source;
    enum series_class class;
};

/* Zero-initialize the struct and set max_bytes. */
struct series_budget {
    uint64_t max_bytes;  /* 0 accepts everything. */
    struct map64 growth; /* Maps a source to its growth in bytes << 1 | recently rejected. */
    wall_ms aged_at;
};
void series_budget_deinit(struct series_budget *b);

/* Returns whether a new series is accepted while the head uses used_bytes. */
bool series_budget_admit(struct series_budget *b, struct series_origin origin, uint64_t used_bytes);

/* Adds to the growth of a source. */
void series_budget_charge(struct series_budget *b, uint64_t source, uint64_t bytes);

/* Halves the growth of the sources if that is due, and forgets those that have little left. Call it
 * regularly. */
void series_budget_age(struct series_budget *b, wall_ms now);

#endif
