/* The environment of the process, for cores that are given a function. */
#ifndef TOCSIN_IO_OS_ENV_H
#define TOCSIN_IO_OS_ENV_H

#include "base/str.h"

struct str env_get(
    const char *name); /* empty, with p NULL, if it is not set; lives as long as the process */

#endif
