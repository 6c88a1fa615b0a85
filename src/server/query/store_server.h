/* StoreAPI on a gRPC port: calls become jobs of query threads of its own, where longterm/storeapi/serve.h answers them.
 *
 * Thread: start and stop on main. */
#ifndef TOCSIN_SERVER_QUERY_STORE_SERVER_H
#define TOCSIN_SERVER_QUERY_STORE_SERVER_H

#include "base/fs.h"
#include "longterm/storeapi/serve.h"
#include "server/query/query_pool.h"

struct store_server_options {
    struct str address; /* "0.0.0.0:10901" */
    struct str cert_file, key_file, client_ca_file,
        min_tls_version; /* --grpc-server-tls-*; no certificate: plain */
    struct fs *fs;
    struct store_source source;
    size_t concurrency; /* threads that answer */
    size_t memory_max;  /* of one answer's labels */
};
MUST_CHECK bool store_server_check(const struct store_server_options *o,
                                   struct err *err); /* its certificates can be used */
struct store_server;
MUST_CHECK struct store_server *store_server_start(const struct store_server_options *o,
                                                   struct err *err);
void store_server_stop(struct store_server *s); /* calls under way end. NULL is fine */

/* "1.2", as Thanos's flags write it: HTTP_TLS_12. 0: none of them. */
int store_tls_version(struct str text);

#endif
