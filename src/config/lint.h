/* Finds mistakes in a configuration that loads successfully.
 *
 * Alertmanager and Prometheus accept a rule file that does not exist and a receiver field that is
 * not a valid template, so tocsin accepts them too. The server logs these findings as warnings, and
 * --config.check fails on them.
 *
 * config_review() goes further and examines what a configuration would do. Its findings never fail
 * --config.check. docs/guides/check-config.md describes them. */
#ifndef TOCSIN_CONFIG_LINT_H
#define TOCSIN_CONFIG_LINT_H

#include "config/config.h"

struct config_finding {
    struct str file;    /* The configuration file that contains the field. */
    uint32_t line;      /* Counted from 1. */
    struct str field;   /* For example "receivers[0].slack_configs[0].title". */
    struct str message; /* Never quotes the value of a secret field. */
    const char *remedy; /* What to change. It is a static string. */
};

/* Appends "file:line: field: message", and the remedy on a second line, with a final newline. */
void config_finding_write(struct buf *out, const struct config_finding *finding);

/* The strings of `finding` are valid only during the call. */
typedef void config_finding_fn(void *arg, const struct config_finding *finding);

/* Calls `report`, in document order, for each of these:
 *  - an entry of `rule_files` that is not a pattern and names no file;
 *  - a file of `templates` that cannot be read or parsed;
 *  - a templated field of a receiver or route that cannot be parsed.
 *
 * Files are read through `fs`; if it is NULL, no file exists. May be called on any thread. */
void config_lint(const struct config *config, struct fs *fs, config_finding_fn *report, void *arg);

enum config_review {
    /* Routes, receivers, inhibition rules and file patterns that miss their purpose. */
    CONFIG_REVIEW_STRUCTURE = 1,
    /* Templates that fail with sample alerts, or that call an undefined template. */
    CONFIG_REVIEW_RENDERING = 2,
    /* Keys, template fields and templates that tocsin has and Alertmanager lacks. */
    CONFIG_REVIEW_ROLLBACK = 4,
};

struct template_set;

struct config_review_options {
    unsigned reviews; /* A set of enum config_review, which must not be empty. */
    struct fs *fs;    /* If it is NULL, no file exists. */

    /* The templates of the configuration. If it is NULL, they are loaded through fs. */
    struct template_set *templates;

    /* Looks up a time zone for a template, and must ignore `arg`. May be NULL. */
    struct zone *(*zone)(void *arg, struct str name);
};

/* Calls `report` for each finding of the selected reviews. Those of config_lint() are not repeated.
 * The configuration must have loaded without an error. May be called on any thread. */
void config_review(const struct config *config, const struct config_review_options *options,
                   config_finding_fn *report, void *arg);

#endif
