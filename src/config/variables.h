/* Implements --config.expand-env, which replaces ${NAME} and ${NAME:-default} in the values of the
 * alerting configuration. It works on the parsed tree, so a variable cannot change the structure.
 *
 * Values that decide the routing or muting of alerts are public. All others are treated as secrets:
 * the configuration that the server displays is loaded a second time, with placeholders, and
 * config_variables_hide() removes the values from messages.
 *
 * The functions do no I/O and may be called on any thread. */
#ifndef TOCSIN_CONFIG_VARIABLES_H
#define TOCSIN_CONFIG_VARIABLES_H

#include "base/map.h"
#include "config/finding.h"
#include "config/sources.h"

enum variables_mode {
    VARIABLES_LITERAL, /* The references are only listed. */
    VARIABLES_EXPANDED,

    /* A reference remains if its field accepts that text, and otherwise gives way to an arbitrary
     * valid value. Only public values are expanded. */
    VARIABLES_PLACEHOLDERS,
};

/* A YAML value that has a reference. */
struct variable_use {
    const struct config_source *source;
    uint32_t line;
    struct str field;
    struct str name;   /* Of its first variable, or of the one that `error` concerns. */
    const char *error; /* Why it was not expanded, as a predicate of the reference, or NULL. */
    bool is_replaced;  /* Its placeholder does not show the reference. */
    bool is_public;    /* Its value is displayed. */
    bool is_unset;     /* It has a placeholder because of allows_unset, and `name` is the cause. */
};

/* To create it, zero it and set the first four members. */
struct config_variables {
    const struct bind_type *table; /* Of the alerting sections. */
    enum variables_mode mode;
    struct str (*environment)(const char *name); /* If NULL, all variables are unset. */
    bool allows_unset;                           /* See config_options.allows_unset_variables. */

    /* The values that VARIABLES_EXPANDED did not expand, although they have no error. */
    struct config_finding *warnings;
    size_t warnings_count, warnings_capacity;

    struct variable_use *uses;
    size_t uses_count, uses_capacity;

    size_t bytes;      /* The size of all rewritten values, which YAML_BYTES_MAX limits. */
    struct map values; /* The set of texts to hide. */
    struct map64 fragments;
};
void config_variables_deinit(struct config_variables *variables);

/* Records the references in a parsed file and replaces source->doc.root as the mode requires. A
 * tree without references is unchanged. A value that cannot be expanded gets a placeholder, and the
 * caller must report the error of its use. The arena and the source must outlive *variables. */
void config_variables_apply(struct config_variables *variables, struct config_source *source,
                            struct arena *arena);

/* Returns the first use at the line and within the field of an error, or NULL. */
const struct variable_use *config_variables_use_at(const struct config_variables *variables,
                                                   const struct bind_error *error);

/* Changes an error into FINDING_NOT_CHECKED if it concerns the placeholder of an unset variable. */
void config_variables_allow_for_unset(const struct config_variables *variables,
                                      struct config_finding *finding);

/* Returns the message with "<secret>" for each hidden value, and for long parts of one. The hosts
 * of URLs remain, and secret fields are left to the redaction that their literal values get. The
 * result is the message itself or is allocated in the arena. */
struct str config_variables_hide(const struct config_variables *variables, struct arena *arena,
                                 struct str message);

/* Like config_variables_hide(), for a parser's message about an expanded value. That can quote any
 * part of the value, so all quotations are hidden. */
struct str config_variables_hide_quotations(const struct config_variables *variables,
                                            struct arena *arena, struct str message);

/* Applies config_variables_hide() to the text of an error. */
void config_variables_hide_in_error(const struct config_variables *variables, struct err *err);

/* Returns true if the text has a reference such as ${NAME}. */
bool config_text_has_variable(struct str text);

#endif
