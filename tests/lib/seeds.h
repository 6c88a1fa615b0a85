/* main() of a simulation that runs many seeds, on all processors, and one seed again with its story.
 *
 *     PROGRAM [--seeds N] [--seed S] [--jobs J] */
#ifndef TOCSIN_TESTS_LIB_SEEDS_H
#define TOCSIN_TESTS_LIB_SEEDS_H

#include <stdbool.h>
#include <stdint.h>

/* simulate(): true if all held; it has said otherwise what did not. Returns the exit code. */
int seeds_main(int argc, char **argv, const char *program, uint64_t seeds,
               bool (*simulate)(uint64_t seed, bool verbose));

#endif
