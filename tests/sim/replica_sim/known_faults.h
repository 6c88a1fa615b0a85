/* The faults of the product that the simulator finds and that have not been fixed yet. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_KNOWN_FAULTS_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_KNOWN_FAULTS_H

#include "verdict.h"

#include <stddef.h>

/* A seed that is expected to fail one check. Its other checks apply as usual. */
struct known_fault {
    const char *name;
    uint64_t seed;
    enum check check;
    bool mute_action; /* The seed runs with --mute-action. */
};

static const struct known_fault known_faults[] = {
    { "a missed incident lacks a failure from before the replica learned of it", .seed = 0x8ae4e9,
      .check = CHECK_WRONG_OUTCOME },
    { .name = NULL },
};

#endif
