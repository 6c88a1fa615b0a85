/* The process asks its own HTTP API, as anybody would, without a connection: for those who show over gRPC what it says.
 * Thread: any, which waits. */
#ifndef TOCSIN_SERVER_QUERY_LOCAL_API_H
#define TOCSIN_SERVER_QUERY_LOCAL_API_H

#include "server/api/v1.h"

/* What GET /api/v1/<path> answers, its member "data", in the arena. The reference to `config`, which may be NULL, is taken over. */
MUST_CHECK bool own_api_get(struct api_v1 *api, const struct config *config, struct arena *a,
                            struct str path_and_query, struct str *data, struct err *err);

#endif
