/* Validation of the configuration and flags for --config.check and --dry-run. The functions must be
 * called on the main thread. */
#ifndef TOCSIN_SERVER_CHECK_H
#define TOCSIN_SERVER_CHECK_H

#include "base/err.h"
#include "server/config/config.h"
#include "server/options/features.h"
#include "server/options/options.h"

#include <stdbool.h>

/* Validates data directories and flags whose errors would otherwise appear only after WAL replay or
 * at the first write. Both a normal startup and --config.check call this. */
MUST_CHECK bool check_flags(const struct config *c, const struct options *o, struct err *err);

/* Validates templates, rule files and the other files that the loaded configuration refers to, and
 * prints the components, sections and listen addresses to stdout. Returns false and sets err if a
 * check fails. */
MUST_CHECK bool check_and_print_config(const struct config *c, const struct options *o,
                                       const struct features *f, struct err *err);

#endif
