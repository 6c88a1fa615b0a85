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
    { CHECK_KNOWN_BACKDATED_OUTCOME, 0x8ae4e9 },
};

enum { EXPECTED_SEEDS_MAX = 12 };

/* Seeds that fail one check because of a violation that docs/concepts/guarantees.md lists. The same
 * failure in any other seed fails the run. Unused elements of the arrays are 0. */
static const struct expected_failure {
    const char *violation;
    enum check check;
    uint64_t seeds[EXPECTED_SEEDS_MAX], mute_action_seeds[EXPECTED_SEEDS_MAX];
} expected_failures[] = {
    { .violation = "an alert without an end time fires longer after a clock is set back",
      .check = CHECK_LOST,
      .seeds = { 0x7b8 },
      .mute_action_seeds = { 0x7b8 } },
    { .violation = "an old resolution ends a restored alert that is not shared",
      .check = CHECK_LOST,
      .seeds = { 0x27f3 } },
    { .violation = "the resolution of a moved rule waits for two evaluations",
      .check = CHECK_RESOLUTION_MISSED,
      .seeds = { 0x2086 } },
    { .violation = "replicas that share no alerts forget each other's muted alerts",
      .check = CHECK_LEFT_OPEN,
      .mute_action_seeds = { 0x9d4, 0xe6c } },
    { .violation = "a delayed flush makes the group forget a muted alert",
      .check = CHECK_CLOSED_EARLY,
      .mute_action_seeds = { 0x875 } },
    { .violation = "a flush that finds an alert resolved resets its escalation",
      .check = CHECK_STEP_LOST,
      .seeds = { 0xf68, 0x3242, 0x3e16 },
      .mute_action_seeds = { 0xf68 } },
    { .violation = "a step is repeated late after a false resolution",
      .check = CHECK_STEP_LATE,
      .seeds = { 0x24d8, 0x4838, 0x4d60 } },
    { .violation = "a step is repeated late after a silence and a suspension",
      .check = CHECK_STEP_LOST,
      .seeds = { 0x32ff } },
    { .violation = "steps count from a flush that still waits for its turn",
      .check = CHECK_STEP_EARLY,
      .seeds = { 0x13a2, 0x2fa3 } },
    { .violation = "a replica that misses the renewals of an alert resolves it",
      .check = CHECK_FALSE_RESOLUTION,
      .seeds = { 0x1875, 0x1ed4 },
      .mute_action_seeds = { 0x656 } },
    { .violation = "a resolution dated by a fast clock ends a later firing",
      .check = CHECK_FALSE_RESOLUTION,
      .seeds = { 0x453a } },
    { .violation = "a wrong clock stops copies from inhibiting new alerts",
      .check = CHECK_MUTED,
      .seeds = { 0x2af4, 0x3557, 0x3d37 } },
    { .violation = "an acknowledged alert is notified after its repeats have failed",
      .check = CHECK_ACKNOWLEDGED,
      .seeds = { 0xe69, 0x416b } },
    { .violation = "replicas that share no alerts disagree about the acknowledged incident",
      .check = CHECK_ACKNOWLEDGED,
      .seeds = { 0x2ebd } },
    { .violation = "a failing rule keeps the start of the previous incident",
      .check = CHECK_WRONG_START,
      .seeds = { 0x854, 0x2e26 },
      .mute_action_seeds = { 0x854 } },
    { .violation = "an attempt that coincides with a resolution is not credited",
      .check = CHECK_WRONG_OUTCOME,
      .seeds = { 0xd6a, 0x1778, 0x3aea, 0x3b1f, 0x4680, 0x4c00 },
      .mute_action_seeds = { 0xd6a } },
    { .violation = "the outcome of a backdated incident is unknown",
      .check = CHECK_WRONG_OUTCOME,
      .seeds = { 0x18b3, 0x1b3b, 0x2233, 0x2664, 0x2c92, 0x33af, 0x41af, 0x456e, 0x45b6, 0x49bf,
                 0x4d71 } },
    { .violation = "the outcome is unknown if an older log entry arrives during the incident",
      .check = CHECK_WRONG_OUTCOME,
      .seeds = { 0x4066, 0x42a9, 0x47b5 },
      .mute_action_seeds = { 0x48f, 0x4fa, 0x54c, 0x5c3, 0x6af, 0xecc, 0xff6, 0x1167, 0x119e,
                             0x134b } },
};

#endif
