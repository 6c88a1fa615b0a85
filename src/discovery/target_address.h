/* Checks that target addresses are hosts rather than URLs, like CheckTargetAddress in Prometheus's
 * config/config.go. The functions may be called on any thread. */
#ifndef TOCSIN_DISCOVERY_TARGET_ADDRESS_H
#define TOCSIN_DISCOVERY_TARGET_ADDRESS_H

#include "base/err.h"
#include "base/str.h"
#include "discovery/discovery_config.h"

#include <stdbool.h>

/* Rejects an address that contains a slash with ERR_INVALID, "... is not a valid hostname". */
MUST_CHECK bool target_address_check(struct str address, struct err *err);

/* Checks all addresses in static_configs and reports the line of an invalid one. Call it only for
 * targets that are not relabeled. */
MUST_CHECK bool target_address_check_static(const struct discovery_configs *configs,
                                            struct err *err);

#endif
