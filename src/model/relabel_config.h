/* The configuration binding for relabel_configs, metric_relabel_configs, alert_relabel_configs and
 * write_relabel_configs, which are lists of struct relabel_rule.
 *
 * Reading a rule checks its fields and compiles its regex. The valid label names depend on the
 * enclosing object, so that object calls relabel_rules_finish(). Rules are in the binding's arena,
 * and the binding releases their regexes. */
#ifndef TOCSIN_MODEL_RELABEL_CONFIG_H
#define TOCSIN_MODEL_RELABEL_CONFIG_H

#include "base/yaml/bind.h"
#include "model/relabel.h"

/* Declares a field that is a list of rules: `struct relabel_rule *relabel; size_t relabel_count;`.
 */
#define BIND_RELABEL(struct_, field_, key_, doc_)                                                  \
    BIND_LIST(struct_, field_, key_, doc_, &relabel_rule_bind)

extern const struct bind_type relabel_rule_bind;

/* A name validation scheme, stored as a struct str: "utf8", "legacy", or empty if unspecified. */
extern const struct bind_scalar name_validation_scalar;

/* Fails with ERR_INVALID and the message `text` if an element of the list is null. */
MUST_CHECK bool relabel_rules_check_null(const struct relabel_rule *rules, size_t count,
                                         const char *text, struct err *err);

/* Prepares every rule for relabel_apply(). On failure, err has Prometheus's message and the rule's
 * line. */
MUST_CHECK bool relabel_rules_finish(struct relabel_rule *rules, size_t count,
                                     enum name_validation names, struct err *err);

#endif
