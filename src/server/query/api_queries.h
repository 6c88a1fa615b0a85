/* What the API leaves to the query threads: its jobs in the pool, with their line in the query log.
 * Thread: any. */
#ifndef TOCSIN_SERVER_QUERY_API_QUERIES_H
#define TOCSIN_SERVER_QUERY_API_QUERIES_H

#include "server/api/v1.h"
#include "server/lifecycle/crash_loop.h"
#include "server/query/query_log.h"
#include "server/query/query_pool.h"

struct api_queries {
    struct queries *pools[API_V1_READS + 1];
    struct query_log *log;
    struct protection *protection; /* NULL: nothing is ever held back */
};
/* Takes a call with a job over (api_v1.run): it is run, or refused when its client has gone, the pool ends or the server protects
 * itself. `api_queries` is a struct api_queries. */
void api_queries_run(void *api_queries, struct api_call *c);

#endif
