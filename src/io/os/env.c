/* Wraps getenv(3). */
#include "io/os/env.h"

#include <stdlib.h>

struct str env_get(const char *name)
{
    const char *value = getenv(name);
    return value ? str_c(value) : (struct str){ 0 };
}
