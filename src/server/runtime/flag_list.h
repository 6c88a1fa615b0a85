/* Formats command-line flags for the status APIs. The functions may be called on any thread. */
#ifndef TOCSIN_SERVER_RUNTIME_FLAG_LIST_H
#define TOCSIN_SERVER_RUNTIME_FLAG_LIST_H

#include "api/api.h"
#include "server/runtime/options.h"

/* Returns the flags of a command, sorted by name and allocated in the arena. Secret values are
 * masked. `values` is the struct that the command's flag table has filled in. */
const struct http_param *flag_values(struct arena *a, const struct command *c, const void *values,
                                     size_t *count);

/* Like flag_values(), for the server's flags and with their defaults. A value that equals its
 * default has the same text. */
const struct api_flag *flag_list(struct arena *a, const struct command *c, const struct options *o,
                                 size_t *count);

#endif
