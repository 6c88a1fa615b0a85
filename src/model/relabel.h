/* Prometheus relabeling rules, which rewrite or drop label sets. The configuration loader fills in
 * the strings of a rule. relabel_rule_prepare() then applies the defaults, validates the rule and
 * compiles its regex, and relabel_apply() runs a list of rules.
 *
 * A rule borrows its strings from the configuration's arena and holds a reference to its regex,
 * which relabel_rule_deinit() releases. Prepared rules may be shared between threads. The behaviour
 * is that of <relabel_config> in the Prometheus manual. */
#ifndef TOCSIN_MODEL_RELABEL_H
#define TOCSIN_MODEL_RELABEL_H

#include "base/arena.h"
#include "base/err.h"
#include "base/regex/regex.h"
#include "base/str.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum relabel_action {
    RELABEL_REPLACE,
    RELABEL_KEEP,
    RELABEL_DROP,
    RELABEL_KEEPEQUAL,
    RELABEL_DROPEQUAL,
    RELABEL_HASHMOD,
    RELABEL_LABELMAP,
    RELABEL_LABELDROP,
    RELABEL_LABELKEEP,
    RELABEL_LOWERCASE,
    RELABEL_UPPERCASE,
};
struct str relabel_action_text(enum relabel_action action);

/* Parses an action name, ignoring case. Fails with ERR_INVALID if the name is unknown. */
MUST_CHECK bool relabel_action_parse(struct str text, enum relabel_action *action, struct err *err);

enum name_validation { NAMES_UTF8, NAMES_LEGACY };

struct relabel_rule {
    const struct str *source_labels;
    size_t source_labels_count;
    struct str separator, target_label, regex_text, replacement, action_text;

    /* These flags mark the fields that were specified. The defaults are ";", "(.*)", "$1" and
     * "replace". */
    bool has_separator, has_regex, has_replacement, has_action;
    uint64_t modulus;
    uint32_t line; /* The line in the configuration file, or 0 if unknown. */
    bool is_null;  /* The list element was null. */

    /* relabel_rule_prepare() sets the following fields. The regex may already be set. */
    struct regex *re;
    enum relabel_action action;
    enum name_validation names;
    bool plain_target, plain_replacement; /* The string contains no $ variables. */
    bool copies;                          /* The replacement is the unchanged source value. */
};

/* Applies the defaults, validates the rule and compiles its regex. Fails with ERR_INVALID and
 * Prometheus's message, or with the error of the regex compiler. */
MUST_CHECK bool relabel_rule_prepare(struct relabel_rule *rule, enum name_validation names,
                                     struct err *err);
void relabel_rule_deinit(struct relabel_rule *rule);

/* Applies the rules to `in`, and returns false if one of them drops the set. If nothing changes,
 * *out is `in`. Otherwise its array is in the arena, and its strings may still point into `in` and
 * into the rules. */
bool relabel_apply(const struct relabel_rule *rules, size_t rules_count, struct labels in,
                   struct arena *arena, struct labels *out);

#endif
