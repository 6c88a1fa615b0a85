/* The configuration that a step of a scenario has in its further lines. */
#ifndef TOCSIN_TESTS_LIB_CONFIG_FIXTURE_H
#define TOCSIN_TESTS_LIB_CONFIG_FIXTURE_H

#include "lib/scenario.h"
#include "server/config/config.h"

/* Takes the place of *c, which may be NULL; the caller releases it. */
static inline void given_config(const struct config **c)
{
    const struct config_options options = { .path = STR("tocsin.yml"),
                                            .start_zeros = scenario_has("start-zeros") };
    struct config *loaded;
    struct err err = { 0 };
    if (!config_load(scenario_more(), &options, &loaded, NULL, &err))
        fail_msg("%s", err.text);
    if (*c)
        config_release(*c);
    *c = loaded;
}

#endif
