/* The flags of `tocsin` as the APIs show them.
 *
 * Thread: any. */
#ifndef TOCSIN_SERVER_OPTIONS_FLAG_LIST_H
#define TOCSIN_SERVER_OPTIONS_FLAG_LIST_H

#include "server/api/api.h"
#include "server/options/options.h"

/* By name, in the arena; secrets are hidden. `values` is what the command's table has filled. */
const struct http_param *flag_values(struct arena *a, const struct command *c, const void *values,
                                     size_t *count);
/* The same of the server, with the defaults. A value and its default are spelled alike if they are equal. */
const struct api_flag *flag_list(struct arena *a, const struct command *c, const struct options *o,
                                 size_t *count);

#endif
