/* Finds mistakes in a configuration that loads successfully.
 *
 * Alertmanager and Prometheus accept a rule file that does not exist and a receiver field that is
 * not a valid template, so tocsin accepts them too. The server logs the findings of config_lint()
 * as warnings.
 *
 * config_review() goes further and examines what a configuration would do. config/loader/check.h
 * runs both, and docs/guides/check-config.md describes the findings. */
#ifndef TOCSIN_CONFIG_ALERTMANAGER_LINT_H
#define TOCSIN_CONFIG_ALERTMANAGER_LINT_H

#include "config/alertmanager/alertmanager_config.h"
#include "config/finding.h"

/* Calls `report`, in document order, for each of these:
 *  - an entry of `rule_files` that is not a pattern and names no file;
 *  - a file of `templates` that cannot be read or parsed;
 *  - a templated field of a receiver or route that cannot be parsed.
 *
 * The warnings about variables that were not expanded follow.
 * Files are read through `fs`; if it is NULL, no file exists. May be called on any thread. */
void config_lint(const struct config *config, struct fs *fs, config_finding_fn *report, void *arg);

/* Calls `report` if the text of a template file cannot be parsed. May be called on any thread. */
void config_lint_template_file(struct str path, struct str text, config_finding_fn *report,
                               void *arg);

/* Calls `report` if a template file uses a function that Alertmanager lacks. May be called on any
 * thread. */
void config_review_template_file(struct str path, struct str text, config_finding_fn *report,
                                 void *arg);

enum config_review {
    /* Routes, receivers, inhibition rules and file patterns that miss their purpose. */
    CONFIG_REVIEW_STRUCTURE = 1,
    /* Templates that fail with sample alerts, or that call an undefined template. */
    CONFIG_REVIEW_RENDERING = 2,
    /* Keys, variables and template features that tocsin has and Alertmanager lacks. */
    CONFIG_REVIEW_ROLLBACK = 4,
    /* Sections that depend on an unsupported setting of the environment. It needs fs, and cannot
 * be combined with other reviews. */
    CONFIG_REVIEW_ENVIRONMENT = 8,
};

struct template_set;

struct config_review_options {
    unsigned reviews; /* A set of enum config_review, which must not be empty. */
    struct fs *fs;    /* If it is NULL, no file exists. */

    /* The templates of the configuration. If it is NULL, they are loaded through fs. */
    struct template_set *templates;

    /* Looks up a time zone for a template, and must ignore `arg`. May be NULL. */
    struct zone *(*zone)(void *arg, struct str name);

    struct str (*environment)(const char *name); /* For CONFIG_REVIEW_ENVIRONMENT. */
};

/* Calls `report` for each finding of the selected reviews. Those of config_lint() are not repeated.
 * The configuration must have loaded without an error. May be called on any thread. */
void config_review(const struct config *config, const struct config_review_options *options,
                   config_finding_fn *report, void *arg);

/* Returns the name of an environment variable that upstream follows and tocsin ignores, or NULL if
 * index is beyond the last one. May be called on any thread. */
const char *config_ignored_variable(size_t index);

#endif
