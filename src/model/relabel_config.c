/* The configuration table of a relabeling rule.
 *
 * An explicit regex must be distinguished from the default, because `keepequal` forbids one and the
 * dump shows only explicit ones. The default is recognized by the address of its text. */
#include "model/relabel_config.h"

static const char default_regex[] = "(.*)";

static bool regex_is_default(const void *value)
{
    return ((const struct str *)value)->p == default_regex;
}

static bool read_text(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    (void)err;
    *(struct str *)out = text;
    return true;
}

static bool read_action(struct binding *binding, struct str text, void *out, struct err *err)
{
    enum relabel_action action;
    (void)binding;
    if (!relabel_action_parse(text, &action, err))
        return false;
    *(struct str *)out = relabel_action_text(action);
    return true;
}

static bool read_label_name(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    if (!label_name_is_utf8(text))
        return err_set(err, ERR_INVALID, "%s is not a valid label name", bind_quote(text).text);
    *(struct str *)out = text;
    return true;
}

static bool read_name_validation(struct binding *binding, struct str text, void *out,
                                 struct err *err)
{
    (void)binding;
    if (text.n && !str_eq(text, STR("utf8")) && !str_eq(text, STR("legacy")))
        return err_set(err, ERR_INVALID, "unrecognized ValidationScheme: %s",
                       bind_quote(text).text);
    *(struct str *)out = text;
    return true;
}

const struct bind_scalar name_validation_scalar = {
    .size = sizeof(struct str),
    .parse = read_name_validation,
};

static const struct bind_scalar regex_scalar = {
    .size = sizeof(struct str),
    .parse = read_text,
    .is_zero = regex_is_default,
};

static const struct bind_scalar action_scalar = {
    .size = sizeof(struct str),
    .parse = read_action,
};

static const struct bind_scalar label_name_scalar = {
    .size = sizeof(struct str),
    .parse = read_label_name,
};

static const struct bind rule_fields[] = {
    BIND_SCALARS(struct relabel_rule, source_labels, "source_labels",
                 "Labels whose values are joined.", &label_name_scalar, .flow = true),
    BIND_STR(struct relabel_rule, separator, "separator",
             "The string that separates the joined values.", .fallback = ";", .always = true),
    BIND_SCALAR(
        struct relabel_rule, regex_text, "regex",
        "The regex that the joined values or the label names must match. The default is (.*).",
        &regex_scalar),
    BIND_U64(struct relabel_rule, modulus, "modulus",
             "The modulus to apply to the hash of the joined values."),
    BIND_STR(struct relabel_rule, target_label, "target_label", "The label that is written."),
    BIND_STR(struct relabel_rule, replacement, "replacement",
             "The value to write. Capture groups are available as $1, $2 and so on.",
             .fallback = "$1", .always = true),
    BIND_SCALAR(struct relabel_rule, action_text, "action", "The action to perform.",
                &action_scalar, .fallback = "replace"),
};

static void rule_init(void *object)
{
    ((struct relabel_rule *)object)->regex_text = str_c(default_regex);
}

static void release_regex(void *re)
{
    regex_release(re);
}

/* Compiles the regex. The other checks run later, in relabel_rules_finish(). */
static bool rule_check(struct binding *binding, void *object, struct err *err)
{
    struct relabel_rule *rule = object;
    rule->has_regex = !regex_is_default(&rule->regex_text);
    /* The field table has already supplied the defaults of these fields. */
    rule->has_separator = rule->has_replacement = rule->has_action = true;
    rule->re = regex_compile(rule->regex_text, REGEX_ANCHORED | REGEX_DOTALL | REGEX_LARGE, err);
    if (rule->re)
        bind_cleanup_add(binding, release_regex, rule->re);
    return rule->re != NULL || err_add_key(err, "regex");
}

const struct bind_type relabel_rule_bind =
    BIND_TYPE(struct relabel_rule, rule_fields, .title = "relabel_config", .init = rule_init,
              .check = rule_check, .line_offset = offsetof(struct relabel_rule, line),
              .null_offset = offsetof(struct relabel_rule, is_null));

bool relabel_rules_check_null(const struct relabel_rule *rules, size_t count, const char *text,
                              struct err *err)
{
    for (size_t i = 0; i < count; i++)
        if (rules[i].is_null)
            return err_set_at(err, ERR_INVALID, rules[i].line, 0, "%s", text);
    return true;
}

bool relabel_rules_finish(struct relabel_rule *rules, size_t count, enum name_validation names,
                          struct err *err)
{
    for (size_t i = 0; i < count; i++)
        if (!relabel_rule_prepare(&rules[i], names, err)) {
            err->line = rules[i].line;
            return false;
        }
    return true;
}
