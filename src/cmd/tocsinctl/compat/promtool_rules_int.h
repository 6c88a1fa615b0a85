/* Helpers that `check config` and `check rules` share. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_RULES_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_RULES_INT_H

#include "cmd/tocsinctl/compat/promtool_int.h"

struct promtool_lint {
    bool duplicates;     /* Report duplicate rules. */
    int64_t lookback_ms; /* Report scrape intervals of at least this length. 0 disables it. */
};

/* Parses --lint and prints a warning for each unknown option. for_config enables the options that
 * only `check config` has. */
struct promtool_lint promtool_read_lint(struct ctl *ctl, bool for_config);

/* The combined outcome of all checked files. */
struct promtool_outcome {
    /* A file has an error or a lint problem. */
    bool failed;
    bool errors; /* A file has an error. */
};

/* Returns 1 after an error, PROMTOOL_LINT_CODE after a lint problem with --lint-fatal, and 0
 * otherwise. */
int promtool_exit_code(const struct ctl *ctl, const struct promtool_outcome *outcome);

/* Checks each rule file, prints the result and updates *outcome. */
void promtool_check_rule_files(struct ctl *ctl, struct str_list files, bool report_duplicates,
                               struct promtool_outcome *outcome);

#endif
