/* A seeded pseudorandom number generator (xoshiro256**). Code receives the generator as an argument
 * so that simulations are reproducible. It is not suitable for secrets; use crypto/ for those. A
 * generator must be used by one thread at a time. */
#ifndef TOCSIN_BASE_RNG_H
#define TOCSIN_BASE_RNG_H

#include <stddef.h>
#include <stdint.h>

struct rng {
    uint64_t s[4];
};

/* Initializes the generator. Equal seeds produce equal sequences. */
void rng_seed(struct rng *r, uint64_t seed);
uint64_t rng_u64(struct rng *r);

/* Returns a uniformly distributed integer in [0, n). n must not be 0. */
uint64_t rng_below(struct rng *r, uint64_t n);

/* Returns a uniformly distributed number in [0, 1). */
double rng_unit(struct rng *r);

/* Fills the n bytes at p. */
void rng_bytes(struct rng *r, void *p, size_t n);

#endif
