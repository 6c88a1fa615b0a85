/* Calls the process's own HTTP API without a connection, for gRPC services that expose the same
 * data. It may be called on any thread that can block. */
#ifndef TOCSIN_SERVER_SERVICES_LOCAL_API_H
#define TOCSIN_SERVER_SERVICES_LOCAL_API_H

#include "api/prometheus/v1.h"

/* Performs GET /api/v1/<path_and_query> and sets *data to the "data" member of the response,
 * allocated in the arena. Takes over the reference to `config`, which may be NULL. Returns false
 * with err if the request fails. */
MUST_CHECK bool local_api_get(struct api_v1 *api, const struct config *config, struct arena *a,
                              struct str path_and_query, struct str *data, struct err *err);

#endif
