/* What the checks of configurations and of rules share. */
#ifndef TOCSIN_CMD_TOCSINCTL_PROMTOOL_RULES_INT_H
#define TOCSIN_CMD_TOCSINCTL_PROMTOOL_RULES_INT_H

#include "cmd/tocsinctl/promtool_int.h"

struct promtool_lint {
    bool duplicates;     /* of rules */
    int64_t lookback_ms; /* jobs that are scraped no oftener; 0: not looked at */
};
/* Of --lint. Unknown options are warned of. */
struct promtool_lint promtool_read_lint(struct ctl *c, bool of_config);

struct promtool_verdict {
    bool failed;
    bool errors; /* more than lint */
};
int promtool_code(const struct ctl *c, const struct promtool_verdict *verdict); /* exit code */
/* Says what is wrong with each file, and adds to the verdict. */
void promtool_check_rule_files(struct ctl *c, struct str_list files, bool duplicates,
                               struct promtool_verdict *verdict);

/* ---- targets (promtool_targets.c) ---- */

struct config;
struct scrape_config;
struct alertmanager_config;
/* What static_configs and the files of file_sd_configs name can be targets of the job. */
MUST_CHECK bool promtool_check_targets(struct ctl *c, const struct scrape_config *job,
                                       struct err *err);
/* The same of an Alertmanager section. */
MUST_CHECK bool promtool_check_alertmanagers(struct ctl *c, const struct alertmanager_config *am,
                                             struct err *err);

#endif
