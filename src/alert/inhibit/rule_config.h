/* An entry of inhibit_rules as it is configured. It is immutable after binding and lives in the
 * configuration's arena. */
#ifndef TOCSIN_ALERT_INHIBIT_RULE_CONFIG_H
#define TOCSIN_ALERT_INHIBIT_RULE_CONFIG_H

#include "base/yaml/bind.h"
#include "model/config_types.h"

struct inhibit_rule_config {
    struct str name;
    uint32_t line;

    /* The deprecated forms. */
    struct match_map source_match, source_match_re, target_match, target_match_re;
    struct matchers source_matchers, target_matchers; /* Only the matchers of the current form. */

    /* All forms combined. They borrow their regular expressions from the fields above. */
    struct matchers source, target;
    struct str_list equal;
};
extern const struct bind_type inhibit_rule_config_bind;

#endif
