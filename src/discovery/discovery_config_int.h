/* Every configured mechanism, for the engine. */
#ifndef TOCSIN_DISCOVERY_DISCOVERY_CONFIG_INT_H
#define TOCSIN_DISCOVERY_DISCOVERY_CONFIG_INT_H

#include "discovery/discovery_config.h"
#include "discovery/provider.h"

struct discovery_walk { /* zeroed, then for each call of discovery_configs_next() */
    size_t row, at;     /* its own */
    const struct discovery_kind *kind;
    const char *key; /* "file_sd_configs" */
    struct kind_config *config;
};
bool discovery_configs_next(const struct discovery_configs *c,
                            struct discovery_walk *w); /* static_configs excepted */

#endif
