/* The first word of the command line: Thanos's roles in this program. `tocsin` without one is the server. */
#ifndef TOCSIN_CMD_TOCSIN_ROLES_H
#define TOCSIN_CMD_TOCSIN_ROLES_H

#include "base/str.h"
#include "server/thanos/role.h"

/* The one that argv names, behind flags that all of them have if any. NULL: none. */
const struct role *role_find(struct arena *a, int argc, char **argv);
/* Parses argv, in which it was found, and runs it; the exit code. */
int role_main(const struct role *role, struct arena *a, int argc, char **argv);
/* For the help of the program: a line each. */
void roles_write(struct buf *out);

/* Of a role or the server, by its flags. Those that were given and have no effect are told. */
void begin_log(const struct command_line *cl, struct str level_name, struct str format_name);

#endif
