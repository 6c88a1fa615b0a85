/* Jobs, rule groups and replicas have different intervals, so the interval of a series is estimated
 * from its own samples. Each sample of the peer is then judged by the two local samples around
 * it. */
#include "longterm/copy/gaps.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "model/storage/merge.h"

/* A gap and a close pair can be among the distances, so it takes several to find the usual one. */
enum { DISTANCES_MIN = 3, DISTANCES_MAX = 9 };

/* Samples of any type in time order. The value of a histogram is its count. */
struct points {
    int64_t *t;
    double *v;
    size_t n;
    int64_t interval_ms; /* 0 if it is unknown. */
};

static struct points points_new(struct arena *arena, size_t n)
{
    return (struct points){ .t = arena_alloc_array(arena, n, sizeof(int64_t)),
                            .v = arena_alloc_array(arena, n, sizeof(double)),
                            .n = n };
}

/* Returns the median of the last distances between the points, or 0 if there are too few. */
static int64_t estimate_interval_ms(const struct points *points)
{
    int64_t sorted[DISTANCES_MAX];
    size_t count = 0;
    for (size_t i = points->n; i > 1 && count < DISTANCES_MAX; i--) {
        const int64_t distance_ms = points->t[i - 1] - points->t[i - 2];
        size_t at = count++;
        for (; at > 0 && sorted[at - 1] > distance_ms; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = distance_ms;
    }
    return count >= DISTANCES_MIN ? sorted[(count - 1) / 2] : 0;
}

static struct points points_of_columns(struct arena *arena, const struct columns *columns)
{
    struct points points = points_new(arena, columns->n + columns->hn);
    size_t floats = 0, histograms = 0;
    for (size_t i = 0; i < points.n; i++) {
        if (histograms == columns->hn ||
            (floats < columns->n && columns->t[floats] < columns->ht[histograms])) {
            points.t[i] = columns->t[floats];
            points.v[i] = columns->v[floats++];
        } else {
            points.t[i] = columns->ht[histograms];
            points.v[i] = columns->h[histograms++]->count;
        }
    }
    points.interval_ms = estimate_interval_ms(&points);
    return points;
}

static struct points points_of_samples(struct arena *arena, const struct raw_samples *samples)
{
    struct points points = points_new(arena, samples->n);
    for (size_t i = 0; i < points.n; i++) {
        const struct raw_sample *sample = &samples->v[i];
        points.t[i] = sample->t;
        if (sample->h)
            points.v[i] = (double)sample->h->count;
        else if (sample->fh)
            points.v[i] = sample->fh->count;
        else
            memcpy(&points.v[i], &sample->v, sizeof(double));
    }
    points.interval_ms = estimate_interval_ms(&points);
    return points;
}

static bool has_point_within(const struct points *points, int64_t mint, int64_t maxt)
{
    const size_t i = merge_find_time(points->t, 0, points->n, mint);
    return i < points->n && points->t[i] <= maxt;
}

/* Returns true if two samples of different replicas must not follow each other. A timestamp is the
 * start of a scrape by one replica's clock, so close samples can be in the wrong order. */
static bool is_too_close(int64_t distance_ms, double increase, int64_t interval_ms)
{
    return distance_ms < (increase < 0 ? interval_ms / 2 : interval_ms / 10);
}

/* Returns true if the local series lacks sample i of the peer. */
static bool fills_gap(const struct copy_gap_options *options, const struct points *local,
                      const struct points *peer, size_t i)
{
    const int64_t t = peer->t[i];
    const size_t next = merge_find_time(local->t, 0, local->n, t + 1);
    const bool has_previous = next > 0 && t - local->t[next - 1] <= options->context_ms;
    const bool has_next = next < local->n && local->t[next] - t <= options->context_ms;
    const int64_t previous_at = has_previous ? local->t[next - 1] : t;
    const int64_t next_at = has_next ? local->t[next] : t;
    if (has_previous && previous_at == t)
        return false;

    /* Both sides have the same timestamps for recorded, pushed and already copied samples. */
    if (has_point_within(peer, previous_at, previous_at) &&
        has_point_within(peer, next_at, next_at))
        return true;

    /* A peer with an older configuration must not revive a series that this replica has ended. */
    if (has_previous && previous_at >= options->started_at)
        return false;

    int64_t interval_ms = local->interval_ms ? local->interval_ms : peer->interval_ms;
    if (interval_ms == 0)
        interval_ms = options->interval_ms;
    const bool has_missed_scrape = has_next ? next_at - previous_at >= interval_ms * 3 / 2
                                            : options->now - previous_at >= interval_ms;
    if (has_previous &&
        (!has_missed_scrape ||
         is_too_close(t - previous_at, peer->v[i] - local->v[next - 1], interval_ms)))
        return false;
    return !has_next || !is_too_close(next_at - t, local->v[next] - peer->v[i], interval_ms);
}

/* Encodes those of the samples that fill a gap, and empties the list. */
static bool encode_missing(const struct copy_gap_options *options, const struct points *local,
                           struct raw_samples *samples, struct chunk_list *out, struct err *err)
{
    if (samples->n == 0)
        return true;

    const struct points peer = points_of_samples(out->arena, samples);
    samples->n = 0;
    for (size_t i = 0; i < peer.n; i++) {
        if (fills_gap(options, local, &peer, i))
            samples->v[samples->n++] = samples->v[i];
    }

    const bool ok = raw_encode(samples, RAW_MERGE_LIMITS, chunk_list_add, out, err);
    samples->n = 0;
    return ok;
}

bool copy_fill_gaps(const struct copy_gap_options *options, const struct columns *local,
                    const struct chunk_list *peer, struct chunk_list *out, struct err *err)
{
    const struct points points = points_of_columns(out->arena, local);
    struct raw_samples near = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < peer->n; i++) {
        const struct encoded_chunk *chunk = &peer->v[i];
        if (has_point_within(&points, chunk->mint - options->context_ms,
                             chunk->maxt + options->context_ms)) {
            ok = raw_decode(chunk, chunk->mint, chunk->maxt, /*deleted=*/NULL, out->arena, &near,
                            err);
        } else {
            ok = encode_missing(options, &points, &near, out, err);
            chunk_list_borrow(out, chunk);
        }
    }

    ok = ok && encode_missing(options, &points, &near, out, err);
    raw_samples_deinit(&near);
    return ok;
}
