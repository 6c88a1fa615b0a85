/* Loads the rule files of a configuration into rule groups, like LoadGroups in Prometheus's
 * rules/manager.go. The functions may be called on any thread. */
#ifndef TOCSIN_SERVER_SERVICES_RULES_LOAD_H
#define TOCSIN_SERVER_SERVICES_RULES_LOAD_H

#include "config/prometheus/prometheus_config.h"
#include "rules/manager.h"
#include "server/services/api_rules.h"

struct rules_loaded {
    const struct config *config; /* Retained. */
    struct rule_group **groups;  /* Holds a reference to each of the n groups. */
    size_t n, capacity;
    struct err first_error; /* The first error that was found in a file. */
    size_t skipped_files;   /* The number of invalid files that skip_invalid has left out. */
    size_t missing_files;   /* The number of paths without wildcards that name no file. */
};

struct rules_load_options {
    struct fs *fs;
    unsigned features; /* A set of enum promql_features. */
    uint64_t seed;
    bool restores;     /* The process has just started, so groups restore their alert state. */
    bool of_ruler;     /* Accepts the rule file extensions of the Thanos ruler. */
    bool skip_invalid; /* An invalid file is left out as a whole and does not fail the load. */
};

/* Loads each file that matches a rule_files pattern once. A pattern may match nothing, and a
 * missing file is only logged and counted. If a file is invalid, it logs every error and, unless
 * skip_invalid is set, returns NULL with the first in err. The caller frees the result. */
MUST_CHECK struct rules_loaded *rules_load(const struct config *config,
                                           const struct rules_load_options *options,
                                           struct err *err);

/* Returns the active groups that came from files, without reading the files again. */
struct rules_loaded *rules_load_from_active(const struct config *config,
                                            const struct rule_list *active);

/* Adds the groups of the ruler API, with their namespace as the file name. A group that another
 * replica accepted but that is invalid here is logged and skipped. */
void rules_load_api(struct rules_loaded *loaded, struct api_rules *api,
                    const struct rules_load_options *options);

/* Releases the groups and the configuration, and frees the list. */
void rules_loaded_free(struct rules_loaded *loaded);

#endif
