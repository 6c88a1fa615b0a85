/* Provides main() for simulations. It runs many seeds on all processors, or replays one seed with a
 * trace.
 *
 *      PROGRAM [--seeds N] [--first-seed S] [--jobs J] [--max-failures N]
 *      PROGRAM --seed S
 *
 * Seeds are consecutive and start at 1 by default. Each job stops after 10 failures by default. */
#ifndef TOCSIN_TESTS_LIB_SEEDS_H
#define TOCSIN_TESTS_LIB_SEEDS_H

#include <stdbool.h>
#include <stdint.h>

/* Calls simulate() for each seed and returns the exit status. `seeds` is the default number of
 * seeds. simulate() returns true if all checks passed; otherwise it prints the failure. */
int seeds_main(int argc, char **argv, const char *program, uint64_t seeds,
               bool (*simulate)(uint64_t seed, bool verbose));

#endif
