/* Helpers for the subcommands that promtool has too. Scripts parse promtool's output, so these
 * subcommands use its wording, and keep its order of messages on stdout and stderr. Results are
 * allocated in ctl->arena. A function without an err parameter reports errors in ctl->err. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_INT_H

#include "cmd/tocsinctl/commands_int.h"

#include <stdbool.h>

#define PROMTOOL_LINT_CODE 3 /* The exit code when only lint checks failed. */

#define PROMTOOL_DEFAULT_URL "http://localhost:9090" /* For the commands that have a default. */
#define LOCAL_SERVER         "Without --url, the server is " PROMTOOL_DEFAULT_URL "."

/* Flushes ctl->out to stdout and then prints a message to stderr, which preserves their order. */
void promtool_eprintf(struct ctl *ctl, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* A growing list of paths in the arena. */
struct promtool_files {
    struct str *v;
    size_t n, capacity;
};

/* Appends the paths that match a glob pattern to files. It is not an error if none match. */
MUST_CHECK bool promtool_glob(struct ctl *ctl, struct str pattern, struct promtool_files *files,
                              struct err *err);

#endif
