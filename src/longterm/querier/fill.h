/* Lets a selector work on downsampled data that is coarser than it would have chosen.
 *
 * A short range or the lookback of an instant selector would mostly fall between two points, and
 * find nothing. Points are therefore added: a function that compares samples gets interpolated
 * ones, and for most others each point is repeated throughout the window that it ends.
 *
 * The functions keep no state and may be called on any thread. Times are in milliseconds. */
#ifndef TOCSIN_LONGTERM_QUERIER_FILL_H
#define TOCSIN_LONGTERM_QUERIER_FILL_H

#include "longterm/storeapi/messages.h"

struct view_fill {
    enum { VIEW_FILL_NONE, VIEW_FILL_REPEAT, VIEW_FILL_GAUGE, VIEW_FILL_COUNTER } kind;
    int64_t spacing_ms;    /* The distance of the added points. */
    int64_t above_ms;      /* Only data of a coarser resolution gets points. */
    int64_t resolution_ms; /* That of all downsampled chunks, or 0 to derive it from each. */

    /* How far a querier's instant selector looks back. Data of just that resolution gets points
     * where two are further apart. */
    int64_t lookback_ms;
};

/* Returns how to fill the data of a selector whose resolution is coarser than above_ms. */
struct view_fill view_fill_for(const struct select_hints *hints, int64_t above_ms);

/* Returns whether data of this resolution gets points. */
bool view_fill_applies(const struct view_fill *fill, int64_t resolution_ms);

/* Extends a time range by the neighbouring points from which its added points are computed. */
void view_fill_widen(int64_t *mint, int64_t *maxt);

/* Appends the points in [mint, maxt] to `out`, with the added ones that out->needed asks for. The
 * points were read from the chunks, which are sorted by start time. Fails if the account of `out`
 * rejects them. */
[[nodiscard]] bool view_fill_points(const struct view_fill *fill, const struct store_chunks *chunks,
                                    const struct columns *points, int64_t mint, int64_t maxt,
                                    struct columns *out, struct err *err);

/* Returns the resolution of a chunk, which the StoreAPI does not state. A downsampled chunk that
 * is too short to tell counts as one of five minutes. */
int64_t view_chunk_resolution(const struct store_chunk *chunk);

/* Returns the coarsest resolution at which a selector has about the same result as on raw data. */
int64_t view_adequate_resolution(const struct select_hints *hints);

/* Returns the warning for a selector that had to read a resolution that is not adequate. */
struct str view_resolution_warning(int64_t resolution_ms);

#endif
