/* Formats command-line flags for the status APIs. The functions may be called on any thread. */
#ifndef TOCSIN_SERVER_RUNTIME_FLAG_LIST_H
#define TOCSIN_SERVER_RUNTIME_FLAG_LIST_H

#include "api/api.h"
#include "flags/flag.h"

/* Returns the flags of a command, sorted by name and allocated in the arena. Secret values are
 * masked. `values` is the struct that the command's flag table has filled in. */
const struct http_param *flag_list_values(struct arena *a, const struct command *command,
                                          const void *values, size_t *count);

/* Like flag_list_values(), but with the defaults. A value that equals its default has the same
 * text. The command must have no required flag. */
const struct api_flag *flag_list(struct arena *a, const struct command *command, const void *values,
                                 size_t values_bytes, size_t *count);

#endif
