/* Runs the jobs of the v1 API in the query pools and records them in the query log and the query
 * monitor. It may be called on any thread. */
#ifndef TOCSIN_SERVER_SERVICES_API_QUERIES_H
#define TOCSIN_SERVER_SERVICES_API_QUERIES_H

#include "api/prometheus/v1.h"
#include "server/services/query_log.h"
#include "server/services/query_pool.h"

struct api_queries {
    struct query_pool *pools[API_V1_READS + 1];
    struct query_log *log;
};

/* Takes over an API call that has a job; this is the api_v1.run callback. The job runs on a query
 * thread. It is rejected if the client disconnects, the pool stops or the server is shedding load.
 * `api_queries` points to a struct api_queries. */
void api_queries_run(void *api_queries, struct api_call *call);

#endif
