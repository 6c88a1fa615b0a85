/* Selects the samples of a peer's series that fill a gap in the local series, so that no period is
 * doubled. The function does no I/O and may be called on any thread. Times are Unix
 * milliseconds. */
#ifndef TOCSIN_LONGTERM_COPY_GAPS_H
#define TOCSIN_LONGTERM_COPY_GAPS_H

#include "base/clock.h"
#include "tsdb/block/rechunk.h"

struct copy_gap_options {
    int64_t context_ms;  /* Samples that are farther apart than this do not affect each other. */
    int64_t interval_ms; /* Assumed for a series with too few samples to show its own. */
    wall_ms started_at;  /* From its first local sample after this time, a series has no gap. */
    wall_ms now;
};

/* Appends chunks with those samples of `peer` that `local` lacks to `out`. The chunks of `peer`
 * must be sorted and must not overlap. One that is far from all local samples is borrowed as it is,
 * and the others are encoded in the arena of `out`. Fails if a chunk is corrupt. */
MUST_CHECK bool copy_fill_gaps(const struct copy_gap_options *options, const struct columns *local,
                               const struct chunk_list *peer, struct chunk_list *out,
                               struct err *err);

#endif
