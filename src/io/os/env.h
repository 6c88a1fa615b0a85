/* Access to environment variables. Modules that do no I/O receive this function as a callback. */
#ifndef TOCSIN_IO_OS_ENV_H
#define TOCSIN_IO_OS_ENV_H

#include "base/str.h"

/* Returns the value, which is valid for the life of the process. If the variable is not set, the
 * result is empty and its p is NULL. */
struct str env_get(const char *name);

#endif
