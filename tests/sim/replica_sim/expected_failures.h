/* The seeds that show a fault of the product that has not been fixed. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_EXPECTED_FAILURES_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_EXPECTED_FAILURES_H

#include "verdict.h"

enum { EXPECTED_SEEDS_MAX = 4 };

/* Seeds that fail one check for a known reason. The same failure in any other seed fails the run.
 * Unused elements of the arrays are 0. */
static const struct expected_failure {
    const char *reason;
    enum check check;
    uint64_t seeds[EXPECTED_SEEDS_MAX], mute_action_seeds[EXPECTED_SEEDS_MAX];
} expected_failures[] = {
    { .reason = "an old resolution ends a restored alert that is not shared",
      .check = CHECK_LOST,
      .seeds = { 0x27f3 } },
    { .reason = "the resolution of a moved rule waits for two evaluations",
      .check = CHECK_RESOLUTION_MISSED,
      .seeds = { 0x2086 } },
    { .reason = "replicas that share no alerts forget each other's muted alerts",
      .check = CHECK_LEFT_OPEN,
      .mute_action_seeds = { 0xe6c } },
    { .reason = "after a peer has ended an incident, the steps wait for the next flush",
      .check = CHECK_STEP_LOST,
      .seeds = { 0xf68 },
      .mute_action_seeds = { 0xf68 } },
    { .reason = "a step is repeated late after a false resolution",
      .check = CHECK_STEP_LATE,
      .seeds = { 0x24d8 } },
    { .reason = "steps count from a flush that still waits for its turn",
      .check = CHECK_STEP_EARLY,
      .seeds = { 0x13a2, 0x2fa3 } },
    { .reason = "a replica that misses the renewals of an alert resolves it",
      .check = CHECK_FALSE_RESOLUTION,
      .seeds = { 0x1875, 0x1ed4 },
      .mute_action_seeds = { 0x9a4 } },
    { .reason = "a wrong clock stops copies from inhibiting new alerts",
      .check = CHECK_MUTED,
      .seeds = { 0x2af4, 0x3d37 } },
    { .reason = "a brief end between two flushes of the route ends an acknowledgement",
      .check = CHECK_ACKNOWLEDGED,
      .seeds = { 0x2000 } },
    { .reason = "a failing rule keeps the start of the previous incident",
      .check = CHECK_WRONG_START,
      .seeds = { 0x854, 0x2e26 },
      .mute_action_seeds = { 0x854 } },
    { .reason = "the outcome of a flapping alert omits its failed attempts",
      .check = CHECK_WRONG_OUTCOME,
      .seeds = { 0xccc } },
    { .reason = "the outcome omits a peer's page that has crossed the replica's own message",
      .check = CHECK_WRONG_OUTCOME,
      .mute_action_seeds = { 0xd6a } },
};

#endif
