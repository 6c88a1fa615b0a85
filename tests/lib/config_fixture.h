/* Loads a configuration from the body of a scenario step. */
#ifndef TOCSIN_TESTS_LIB_CONFIG_FIXTURE_H
#define TOCSIN_TESTS_LIB_CONFIG_FIXTURE_H

#include "config/loader/loader.h"
#include "lib/scenario.h"

/* Replaces *c, which may be NULL, with the configuration of the current step and releases the old
 * one. The caller releases the new one. An invalid configuration fails the test. */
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
