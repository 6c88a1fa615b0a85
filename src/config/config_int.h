/* The steps of the loader in config.c that extensions.c repeats after it has added its settings. */
#ifndef TOCSIN_CONFIG_CONFIG_INT_H
#define TOCSIN_CONFIG_CONFIG_INT_H

#include "config/config.h"

/* Records an error at `line` if the receiver's chain of fallbacks is a cycle or is too long. */
void config_check_fallback_chain(const struct config *config,
                                 const struct config_receiver *receiver, uint32_t line,
                                 struct config_cursor *cursor);

/* Sets `used` in each receiver that the route or a descendant reaches, and prepares the
 * integrations of those that were not marked before. The fallbacks must have no cycle. */
void config_mark_used(struct config *config, const struct route_config *route);

#endif
