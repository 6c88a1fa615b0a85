/* The random numbers of the simulator.
 *
 * A seed must stand for the same scenario after a change to the replicas' code. With one generator,
 * a single additional packet would change every later decision. Each sender, machine and network
 * link therefore has its own stream. A stream is also seeded again for each occasion, which is
 * usually the time, so an additional draw does not change its later numbers either. */
#include "sim.h"

struct rng random_for(const struct sim *sim, enum part part, size_t stream, uint64_t occasion)
{
    /* This is the multiplier of Knuth's MMIX generator. rng_seed() mixes the bits of the key. */
    const uint64_t multiplier = 6364136223846793005u;
    uint64_t key = sim->scenario.seed;
    key = key * multiplier + part;
    key = key * multiplier + stream;
    key = key * multiplier + occasion;

    struct rng rng;
    rng_seed(&rng, key);
    return rng;
}

struct rng *random_now(struct sim *sim, enum part part, size_t stream)
{
    ASSERT(stream < PART_STREAMS_MAX);
    struct random_stream *state = &sim->random[part][stream];
    if (sim->now_ms >= state->expires_ms) {
        state->rng = random_for(sim, part, stream, (uint64_t)sim->now_ms);
        state->expires_ms = sim->now_ms + 1;
    }
    return &state->rng;
}

int64_t random_between(struct rng *rng, int64_t low, int64_t high)
{
    return low + (int64_t)rng_below(rng, (uint64_t)(high - low + 1));
}

bool random_one_in(struct rng *rng, uint64_t n)
{
    return rng_below(rng, n) == 0;
}
