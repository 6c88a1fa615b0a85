/* An iterator over the configured providers of one consumer. It is private to src/discovery. */
#ifndef TOCSIN_DISCOVERY_DISCOVERY_CONFIG_INT_H
#define TOCSIN_DISCOVERY_DISCOVERY_CONFIG_INT_H

#include "discovery/discovery_config.h"
#include "discovery/provider.h"

/* Iterator state. Zero it before the first call of discovery_configs_next(). */
struct discovery_walk {
    size_t row, at; /* Private position. */
    const struct discovery_kind *kind;
    const char *key; /* "file_sd_configs" */
    struct provider_config *config;
};

/* Advances to the next provider configuration and sets kind, key and config. Returns false at the
 * end. Skips static_configs. */
bool discovery_configs_next(const struct discovery_configs *configs, struct discovery_walk *walk);

#endif
