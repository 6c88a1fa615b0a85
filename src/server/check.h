/* Validation of the configuration and flags for --config.check and --dry-run. The functions must be
 * called on the main thread. */
#ifndef TOCSIN_SERVER_CHECK_H
#define TOCSIN_SERVER_CHECK_H

#include "base/err.h"
#include "config/loader/loader.h"
#include "server/runtime/features.h"
#include "server/runtime/options.h"

#include <stdbool.h>

/* Validates data directories and flags whose errors would otherwise appear only after WAL replay or
 * at the first write. Logs a warning if --cluster.peer has no effect. Both a normal startup and
 * --config.check call this. */
MUST_CHECK bool check_flags(const struct config *config, const struct options *flags,
                            struct err *err);

/* Checks the log files and certificates that the Prometheus sections name. It creates nothing. */
MUST_CHECK bool check_metrics_files(const struct config *config, struct err *err);

/* A config_finding_fn that prints to stderr. It counts errors in the size_t at `errors`. */
void check_print_finding(void *errors, const struct config_finding *finding);

/* Sets the error that follows `count` printed ones, and returns false. */
bool check_fail_with_count(size_t count, struct err *err);

/* Prints `errors` as findings, or err if that list is NULL or empty. Sets err to their count. */
void check_print_load_errors(const struct bind_errors *errors, struct err *err);

/* Validates templates, rule files and the other files that the loaded configuration refers to, and
 * prints the components, sections and listen addresses to stdout. Returns false and sets err if a
 * check fails. */
MUST_CHECK bool check_and_print_config(const struct config *config, const struct options *flags,
                                       const struct features *features, struct err *err);

#endif
