/* Relabeling rules as configuration objects: relabel_configs, metric_relabel_configs, alert_relabel_configs and
 * write_relabel_configs are lists of `struct relabel_rule` bound by this table. What a rule says on its own is checked and
 * its regex compiled when it is read; the names that are valid depend on the object that holds the list, which finishes it.
 *
 * Memory: the binding's arena; regexes go with its cleanups. Upstream: prometheus model/relabel. */
#ifndef TOCSIN_MODEL_RELABEL_CONFIG_H
#define TOCSIN_MODEL_RELABEL_CONFIG_H

#include "base/yaml/bind.h"
#include "model/relabel.h"

/* A row for a list of rules: `struct relabel_rule *relabel; size_t relabel_count;`. */
#define BIND_RELABEL(struct_, field_, key_, doc_)                                                  \
    BIND_LIST(struct_, field_, key_, doc_, &relabel_rule_bind, .go_type = "[]*relabel.Config")

extern const struct bind_type relabel_rule_bind;
/* struct str: which names are valid, "utf8" or "legacy"; empty: not given. */
extern const struct bind_scalar name_validation_scalar;

/* For the check of the object that was read: no element may be null. `text` is what upstream says to one. */
MUST_CHECK bool relabel_rules_check_null(const struct relabel_rule *rules, size_t n,
                                         const char *text, struct err *err);
/* Makes every rule ready for relabel_apply(). Errors: ERR_INVALID in upstream's words, with the rule's line. */
MUST_CHECK bool relabel_rules_finish(struct relabel_rule *rules, size_t n,
                                     enum name_validation names, struct err *err);

#endif
