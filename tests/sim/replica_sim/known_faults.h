/* The faults of the product that the simulator finds and that have not been fixed yet. The judge
 * recognizes each by its circumstances, in any seed, and counts it as noise. None loses a page. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_KNOWN_FAULTS_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_KNOWN_FAULTS_H

#include "verdict.h"

/* A seed that shows each fault. */
static const struct known_fault {
    enum check check;
    uint64_t seed;
} known_faults[] = {
    { CHECK_KNOWN_RESUMED_STEPS, 0x8ade5c },
    { CHECK_KNOWN_BACKDATED_OUTCOME, 0x8ae4e9 },
};

#endif
