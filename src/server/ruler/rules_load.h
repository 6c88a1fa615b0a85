/* From the rule files that a configuration names to groups that can run.
 * Thread: any. Upstream: prometheus rules/manager.go (LoadGroups). */
#ifndef TOCSIN_SERVER_RULER_RULES_LOAD_H
#define TOCSIN_SERVER_RULER_RULES_LOAD_H

#include "rules/manager.h"
#include "server/config/config.h"
#include "server/ruler/api_rules.h"

struct rules_loaded {
    const struct config *config; /* retained */
    struct rule_group **groups;  /* n references */
    size_t n, capacity;
    struct err first; /* that was found in a file */
};
struct rules_load_options {
    struct fs *fs;
    unsigned features; /* enum promql_features */
    uint64_t seed;
    bool restores; /* the process has just started */
    bool of_ruler; /* rule_file_options */
    /* If set, receives each error in a rule file, which is then not logged. The strings are valid during the call. */
    void (*report)(void *arg, struct str file, struct str error);
    void *report_arg;
};
/* All files of all patterns, each once; a file that is not there is fine. Every error is logged; *err has the first. */
MUST_CHECK struct rules_loaded *rules_load(const struct config *c,
                                           const struct rules_load_options *options,
                                           struct err *err);
/* What files have brought into force, without reading them again. */
struct rules_loaded *rules_load_again(const struct config *c, const struct rule_list *in_force);
/* Adds the groups of the API, whose file is their namespace. One that is wrong here, though its replica took it, is logged and left out. */
void rules_load_api(struct rules_loaded *l, struct api_rules *api,
                    const struct rules_load_options *options);
void rules_loaded_free(struct rules_loaded *l);

#endif
