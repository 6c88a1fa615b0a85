/* Helpers that `check config` and `check rules` share. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_RULES_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_RULES_INT_H

#include "cmd/tocsinctl/compat/promtool_int.h"

/* The flags that both commands have. */
struct rule_check_flags {
    struct str lint;
    bool lint_fatal, ignore_unknown;
};

/* The flags --lint and --lint-fatal, for a struct that has these values in its field `rules`. */
#define LINT(type_, checks_)                                                                       \
    CTL_FLAG(STR, type_, rules.lint, "lint", 0, "duplicate-rules",                                 \
             "Additional checks to run, separated by commas: " checks_ ", all or none.",           \
             .placeholder = "CHECK,..."),                                                          \
        CTL_FLAG(BOOL, type_, rules.lint_fatal, "lint-fatal", 0, "false",                          \
                 "Exit with 3 when a --lint check finds a problem.")

struct promtool_lint {
    bool duplicates;     /* Report duplicate rules. */
    int64_t lookback_ms; /* Report scrape intervals of at least this length. 0 disables it. */
};

/* Parses --lint of a subcommand of `check`, and prints a warning for each unknown option.
 * for_config enables the options that only `check config` has. */
struct promtool_lint promtool_read_lint(struct ctl *ctl, struct str checks, bool for_config);

/* The combined outcome of all checked files. */
struct promtool_outcome {
    /* A file has an error or a lint problem. */
    bool failed;
    bool errors; /* A file has an error. */
};

/* Returns 1 after an error, PROMTOOL_LINT_CODE after a lint problem with --lint-fatal, and 0
 * otherwise. */
int promtool_exit_code(const struct rule_check_flags *flags,
                       const struct promtool_outcome *outcome);

/* Checks each rule file, prints the result and updates *outcome. */
void promtool_check_rule_files(struct ctl *ctl, const struct rule_check_flags *flags,
                               struct str_list files, bool report_duplicates,
                               struct promtool_outcome *outcome);

#endif
