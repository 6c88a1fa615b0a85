/* Merges the samples of replicas that scraped the same target, without increasing the sample rate.
 * The merge is a chain of stages in an array.
 *
 * Stage i has two inputs: its own lane i, and stage i - 1 on its left. Every stage holds its
 * current output sample. To advance the last stage, penalty_next() walks along the chain. It steps
 * left while the current sample there is no longer eligible, and steps right after choosing a new
 * sample. Nothing is copied, and the stack use does not depend on the number of lanes. */
#include "tsdb/block/penalty.h"

#include <math.h>

#define FIRST_PENALTY_MS 5000

static inline int64_t time_of(const struct penalty_lane *lane)
{
    return *(const int64_t *)(const void *)((const char *)lane->times +
                                            lane->at * lane->stride_bytes);
}

/* Raises each lane from `first` to `last` whose next counter value is below `floor`. */
static void raise_counters(struct penalty_lane *first, struct penalty_lane *last, double floor)
{
    for (struct penalty_lane *lane = first; lane <= last; lane++) {
        const double value =
            lane->at < lane->count ? lane->counter[lane->at] + lane->offset : (double)NAN;
        if (value < floor)
            lane->offset += floor - value;
    }
}

/* Sets the current sample of a stage to the earlier of the samples of its inputs. */
static inline void choose(struct penalty_lane *lanes, struct penalty_lane *own)
{
    struct penalty_stage *stage = &own->stage;
    const struct penalty_stage *left = own > lanes && own[-1].stage.source ? &own[-1].stage : NULL;

    if (own->at < own->count && (!left || time_of(own) < left->t)) {
        stage->source = own;
        stage->t = time_of(own);
    } else if (left) {
        stage->source = left->source;
        stage->t = left->t;
    } else {
        stage->source = NULL;
        return;
    }

    /* A change of input must not look like a counter reset. */
    if (own->counter &&
        stage->previous_input == (stage->source == own ? PENALTY_LEFT : PENALTY_OWN))
        raise_counters(lanes, own, stage->previous_value);
}

/* Returns the time up to which the input that did not supply the current sample is skipped. */
static inline int64_t penalty_end(const struct penalty_stage *stage)
{
    int64_t penalty_ms = FIRST_PENALTY_MS, end;
    if (stage->previous_input != PENALTY_NEITHER &&
        (__builtin_sub_overflow(stage->t, stage->previous_t, &penalty_ms) ||
         __builtin_mul_overflow(penalty_ms, 2, &penalty_ms)))
        return INT64_MAX;
    return __builtin_add_overflow(stage->t, penalty_ms, &end) ? INT64_MAX : end;
}

/* Consumes the current sample of a stage, and applies the penalty to its other input. */
static inline void consume(struct penalty_lane *own)
{
    struct penalty_stage *stage = &own->stage;
    const int64_t end = penalty_end(stage);
    if (own->counter)
        stage->previous_value = stage->source->counter[stage->source->at] + stage->source->offset;
    stage->previous_t = stage->t;

    if (stage->source == own) {
        stage->previous_input = PENALTY_OWN;
        stage->left_skip_t = end;
        own->at++;
    } else {
        stage->previous_input = PENALTY_LEFT;
        stage->left_skip_t = stage->t;
        while (own->at < own->count && time_of(own) <= end)
            own->at++;
    }
}

const struct penalty_lane *penalty_first(struct penalty_lane *lanes, size_t count)
{
    for (size_t i = 0; i < count; i++)
        choose(lanes, &lanes[i]);
    return lanes[count - 1].stage.source;
}

const struct penalty_lane *penalty_next(struct penalty_lane *lanes, size_t count)
{
    struct penalty_lane *const last = &lanes[count - 1];
    struct penalty_lane *lane = last;
    consume(lane);
    for (;;) {
        if (lane > lanes && lane[-1].stage.source && lane[-1].stage.t <= lane->stage.left_skip_t) {
            lane--;
            consume(lane);
            continue;
        }

        choose(lanes, lane);
        if (lane == last)
            return lane->stage.source;
        lane++;
    }
}

void penalty_merge(const struct raw_samples *a, const struct raw_samples *b, struct arena *arena,
                   struct raw_samples *out)
{
    ASSERT(out != a && out != b);
    _Static_assert(offsetof(struct raw_sample, t) == 0, "a sample begins with its timestamp");
    struct penalty_lane lanes[] = {
        { .times = a->v, .stride_bytes = sizeof *a->v, .count = a->n },
        { .times = b->v, .stride_bytes = sizeof *b->v, .count = b->n }
    };

    out->n = 0;
    const struct penalty_lane *lane = penalty_first(lanes, 2);
    const struct penalty_lane *previous = lane;
    while (lane) {
        const struct raw_samples *input = lane == lanes ? a : b;
        struct raw_sample sample = input->v[lane->at];
        if (lane != previous)
            raw_clear_reset_hint(&sample, arena);
        raw_samples_push(out, &sample);
        previous = lane;
        lane = penalty_next(lanes, 2);
    }
}
