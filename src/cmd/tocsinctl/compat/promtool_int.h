/* The promtool subcommands and their shared helpers. Scripts parse promtool's output, so these
 * subcommands use its wording, and keep its order of messages on stdout and stderr. Results are
 * allocated in ctl->arena. A function without an err parameter reports errors in ctl->err. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_INT_H

#include "cmd/tocsinctl/ctl.h"

#include <stdbool.h>

#define PROMTOOL_LINT_CODE 3 /* The exit code when only lint checks failed. */

#define PROMTOOL_DEFAULT_URL "http://localhost:9090" /* For the commands that have a default. */

/* The subcommands. Each returns the exit code. */
int promtool_check_config(struct ctl *ctl);
int promtool_check_rules(struct ctl *ctl);
int promtool_check_web_config(struct ctl *ctl);
int promtool_check_healthy(struct ctl *ctl);
int promtool_check_ready(struct ctl *ctl);
int promtool_check_metrics(struct ctl *ctl);
int promtool_check_sd(struct ctl *ctl);
int promtool_query_analyze(struct ctl *ctl);
int promtool_test_rules(struct ctl *ctl);
int promtool_debug_pprof(struct ctl *ctl);
int promtool_debug_metrics(struct ctl *ctl);
int promtool_debug_all(struct ctl *ctl);
int promtool_push_metrics(struct ctl *ctl);
int promtool_promql_format(struct ctl *ctl);
int promtool_promql_set(struct ctl *ctl);
int promtool_promql_delete(struct ctl *ctl);
int promtool_create_rule_blocks(struct ctl *ctl);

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
