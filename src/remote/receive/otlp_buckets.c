/* Converts the dense bucket arrays of OTLP to the sparse layout of native histograms.
 *
 * Only buckets with observations are considered. Each is mapped to its index at the target
 * resolution and then added to the last bucket of the output, appended to the last span, or made
 * the start of a new span. */
#include "remote/receive/otlp_int.h"

#include "base/minmax.h"

/* Up to this many empty buckets are stored, because they take less space than a new span. */
#define GAP_FILLED_MAX 2

struct int_side otlp_buckets(struct arena *arena, const uint64_t *counts, size_t n, int32_t offset,
                             int32_t down, bool exponential)
{
    /* Every span but the last is followed by a gap, which bounds the number of spans. */
    struct histogram_span *spans =
        arena_alloc_array(arena, n / (GAP_FILLED_MAX + 2) + 1, sizeof *spans);
    uint64_t *buckets = arena_alloc_array(arena, n, sizeof *buckets);
    size_t spans_count = 0, buckets_count = 0;
    int64_t end = 0; /* the index behind the last bucket of the output */

    for (size_t i = 0; i < n; i++) {
        if (counts[i] == 0)
            continue;
        int64_t index = (offset + (int64_t)i) >> min_int(down, 63);
        if (exponential)
            index++;

        if (spans_count == 0 || index - end > GAP_FILLED_MAX) {
            spans[spans_count++].offset = (int32_t)(index - end);
            end = index;
        }
        /* This is 0 if the index falls into the last bucket, and more than 1 if a gap is filled. */
        uint32_t added = (uint32_t)(index + 1 - end);
        spans[spans_count - 1].length += added;
        buckets_count += added;
        buckets[buckets_count - 1] += counts[i];
        end = index + 1;
    }

    /* Counts become differences in place. A count that wraps is rejected by the storage. */
    for (size_t i = buckets_count; i > 1; i--)
        buckets[i - 1] -= buckets[i - 2];
    return (struct int_side){ spans, spans_count, (int64_t *)buckets, buckets_count };
}
