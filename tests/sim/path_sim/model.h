/* What must be true of the alerts of a story in each second, and what may be, according to its
 * facts alone. The two differ only where a fault or the phase of a timer leaves a choice. */
#ifndef TOCSIN_TESTS_SIM_PATH_SIM_MODEL_H
#define TOCSIN_TESTS_SIM_PATH_SIM_MODEL_H

#include "story.h"

/* Each set has a bit for each enum subject. */
struct moment {
    uint8_t must_fire, may_fire;
    uint8_t may_linger; /* It may fire or be stale, so it need not be resolved. */
    uint8_t may_await;  /* A replica has started, and its rule may not have reported it yet. */
    uint8_t must_ack, may_ack;
    bool is_down; /* A replica is restarting. */
};

struct model {
    struct moment at[MINUTES_MAX * MINUTE_S];
};

/* Fills in a zeroed model. */
void model_derive(const struct story *story, struct model *model);

struct muting {
    unsigned must, may;
};

/* Returns the alerts that are muted for a person, or that no route sends to that person. With
 * PERSONS, it asks about the team, whichever member is on duty. */
struct muting model_muting(const struct story *story, const struct model *model, enum person person,
                           int second);

#endif
