/* The subcommands of the tocsin executable. Each one runs a role that replaces a Thanos component.
 * Without a subcommand, tocsin runs the server. These functions run on the main thread. */
#ifndef TOCSIN_CMD_TOCSIN_ROLES_H
#define TOCSIN_CMD_TOCSIN_ROLES_H

#include "base/str.h"
#include "thanos/role.h"

#define FLAG_VARIABLE_PREFIX "TOCSIN_" /* See struct command_line. */

/* Returns the role that argv names, or NULL if it names none. Flags that all roles accept may
 * precede the name. Parsing allocates from the arena. */
const struct role *role_find(struct arena *arena, int argc, char **argv);

/* Parses argv, in which role_find() found the role, and runs the role. Returns the exit code. */
int role_main(const struct role *role, struct arena *arena, int argc, char **argv);

/* Appends one line with the name and summary of each role, for --help. */
void roles_write(struct buf *out);

/* Configures logging for a role or the server, and logs a warning for each flag that was given but
 * has no effect. The level and format must have been validated by the flag parser. */
void roles_setup_logging(const struct command_line *line, struct str level_name,
                         struct str format_name);

/* Returns the name of the role that `word` is a misspelling of, or an empty string. */
struct str roles_similar(struct str word);

/* Prints a command-line error and its hint to stderr, and returns the exit code. */
int roles_usage_error(const char *program, const struct command_line *line, const struct err *err);

#endif
