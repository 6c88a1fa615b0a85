/* --config.check and --dry-run: says what would run, with which sections and ports, and ends. Thread: main. */
#ifndef TOCSIN_SERVER_CHECK_H
#define TOCSIN_SERVER_CHECK_H

#include "base/err.h"
#include "server/config/config.h"
#include "server/options/features.h"
#include "server/options/options.h"

#include <stdbool.h>

/* What a start would else find only after the store's log was read, or at the first write. For a start as for a check. */
MUST_CHECK bool check_flags(const struct config *c, const struct options *o, struct err *err);
/* Writes to stdout. The configuration is valid already; templates and rules are parsed here. */
MUST_CHECK bool check_and_say(const struct config *c, const struct options *o,
                              const struct features *f, struct err *err);

#endif
