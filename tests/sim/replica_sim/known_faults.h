/* The faults of the product that the simulator finds and that have not been fixed yet. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_KNOWN_FAULTS_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_KNOWN_FAULTS_H

#include "verdict.h"

/* A seed that shows each fault that loses no page. The judge recognizes these by their
 * circumstances, in any seed, and counts them as noise. */
static const struct known_fault {
    enum check check;
    uint64_t seed;
} known_faults[] = {
    { CHECK_KNOWN_RESUMED_STEPS, 0x8ade5c },
    { CHECK_KNOWN_BACKDATED_OUTCOME, 0x8ae4e9 },
};

/* Seeds that fail one check because of a violation that docs/concepts/guarantees.md lists. The same
 * failure in any other seed fails the run. */
static const struct expected_failure {
    uint64_t seed;
    enum check check;
    const char *violation;
} expected_failures[] = {
    { 0x7b8, CHECK_LOST, "an alert without an end time fires longer after a clock is set back" },
};

#endif
