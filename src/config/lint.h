/* Finds mistakes in a configuration that loads successfully.
 *
 * Alertmanager and Prometheus accept a rule file that does not exist and a receiver field that is
 * not a valid template, so tocsin accepts them too. The server logs these findings as warnings, and
 * --config.check fails on them. */
#ifndef TOCSIN_CONFIG_LINT_H
#define TOCSIN_CONFIG_LINT_H

#include "config/config.h"

struct config_finding {
    struct str file;    /* The configuration file that contains the field. */
    uint32_t line;      /* Counted from 1. */
    struct str field;   /* For example "receivers[0].slack_configs[0].title". */
    struct str message; /* Never quotes the value of a secret field. */
};

/* The strings of `finding` are valid only during the call. */
typedef void config_finding_fn(void *arg, const struct config_finding *finding);

/* Calls `report`, in document order, for each of these:
 *  - an entry of `rule_files` that is not a pattern and names no file;
 *  - a file of `templates` that cannot be read or parsed;
 *  - a templated field of a receiver or route that cannot be parsed.
 *
 * Files are read through `fs`; if it is NULL, no file exists. May be called on any thread. */
void config_lint(const struct config *config, struct fs *fs, config_finding_fn *report, void *arg);

#endif
