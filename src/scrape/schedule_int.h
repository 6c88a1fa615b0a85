/* When a target is scraped, and which time its samples get. Targets are spread over the interval by their hash, at the same
 * place of the wall clock's grid after every start. A scrape that takes longer than the interval loses turns; none is
 * made up for, but one that came meanwhile is taken at once.
 *
 * A thread that wakes for a single page finds nothing of its code, nor of the kernel's, in the caches: that is a third of what the page
 * costs. So a target whose interval is whole seconds is moved to the nearest of BEATS a second, while that has few others.
 *
 * Pure. Upstream: prometheus scrape/scrape.go (scrapeLoop.run), scrape/target.go (offset). */
#ifndef TOCSIN_SCRAPE_SCHEDULE_INT_H
#define TOCSIN_SCRAPE_SCHEDULE_INT_H

#include "base/clock.h"

#define BEATS 8
#define BEAT_SCRAPES                                                                               \
    8 /* on average, at most: they are all asked within the tolerance of their time */

struct beats { /* of one thread; zeroed: nobody is on any */
    int64_t scrapes_a_day[BEATS];
    int64_t
        clocks_apart_ms; /* wall less monotonic, the same for all, so that one wake-up serves a beat */
};
struct schedule {
    int64_t interval_ms;
    mono_ms due;     /* the next turn */
    wall_ms aligned; /* the ideal time of the last one; 0: there was none */
    int64_t *beat;   /* where it is counted; NULL: it is on none */
};
/* The beat that is nearest to a target; those of one belong on the same thread. `hash` is the target's, mixed with a seed that differs
 * between replicas, so that they do not scrape at the same moment. */
size_t schedule_beat(int64_t interval_ms, uint64_t hash);
void schedule_begin(struct schedule *s, struct beats *beats, mono_ms now, wall_ms wall,
                    int64_t interval_ms, uint64_t hash);
void schedule_end(struct schedule *s); /* leaves its beat */
/* A turn begins: moves `due` to the next one and returns the samples' time: the ideal one if it is at most tolerance_ms
 * (and 1 % of the interval) ago, because equal distances take less room in the store. tolerance_ms < 0: never. */
wall_ms schedule_turn(struct schedule *s, mono_ms now, wall_ms wall, int64_t tolerance_ms);
/* The scrape is over: when the next one begins. */
mono_ms schedule_next(struct schedule *s, mono_ms now);

#endif
