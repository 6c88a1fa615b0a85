/* The configuration schema of inhibition rules. Errors in a rule are reported in the same order as
 * in Alertmanager: match_re during parsing, then the names in source_match and target_match, then
 * `equal`. */
#include "alert/inhibit/rule_config.h"

static const struct bind rule_fields[] = {
    BIND_STR(struct inhibit_rule_config, name, "name",
             "A name for logs and metrics. It should be unique."),
    BIND_SCALAR(struct inhibit_rule_config, source_match, "source_match",
                "Deprecated form of source_matchers for equality matchers.", &match_scalar),
    BIND_SCALAR(struct inhibit_rule_config, source_match_re, "source_match_re",
                "Deprecated form of source_matchers for regular expressions.", &match_re_scalar),
    BIND_SCALAR(struct inhibit_rule_config, source_matchers, "source_matchers",
                "Matchers that an alert must satisfy to inhibit other alerts.", &matchers_scalar),
    BIND_SCALAR(struct inhibit_rule_config, target_match, "target_match",
                "Deprecated form of target_matchers for equality matchers.", &match_scalar),
    BIND_SCALAR(struct inhibit_rule_config, target_match_re, "target_match_re",
                "Deprecated form of target_matchers for regular expressions.", &match_re_scalar),
    BIND_SCALAR(struct inhibit_rule_config, target_matchers, "target_matchers",
                "Matchers that an alert must satisfy to be inhibited.", &matchers_scalar),
    BIND_STRS(struct inhibit_rule_config, equal, "equal",
              "Labels that must have the same value in the source and the target alert."),
};

static struct matchers merge_forms(struct arena *arena, const struct match_map *m,
                                   const struct match_map *re, const struct matchers *matchers)
{
    const struct matchers *lists[] = { &m->matchers, &re->matchers, matchers };
    return matchers_merge(arena, lists, ARRAY_LEN(lists));
}

static bool rule_check(struct binding *b, void *object, struct err *err)
{
    struct inhibit_rule_config *r = object;
    if (!match_map_check(b, &r->source_match, err))
        return err_add_key(err, "source_match");
    if (!match_map_check(b, &r->target_match, err))
        return err_add_key(err, "target_match");
    for (size_t i = 0; i < r->equal.n; i++)
        if (!config_label_name_ok(b, r->equal.v[i]))
            return err_set_key(err, "equal", "invalid label name %s in equal list",
                               bind_quote(r->equal.v[i]).text);

    r->source = merge_forms(b->arena, &r->source_match, &r->source_match_re, &r->source_matchers);
    r->target = merge_forms(b->arena, &r->target_match, &r->target_match_re, &r->target_matchers);
    return true;
}

const struct bind_type inhibit_rule_config_bind =
    BIND_TYPE(struct inhibit_rule_config, rule_fields, .title = "inhibit_rules",
              .check = rule_check, .line_offset = offsetof(struct inhibit_rule_config, line));
