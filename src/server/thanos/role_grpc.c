/* Starts the StoreAPI server of a role from its flags. */
#include "server/thanos/role_grpc.h"

#include "io/os/fs_posix.h"

/* The limit for the labels of one response. */
#define RESPONSE_MEMORY_MAX ((size_t)4 << 30)

struct store_server *role_grpc_start(const struct role_grpc_options *o, struct store_source source,
                                     int64_t concurrency, struct err *err)
{
    if (o->series_max < 0 || o->samples_max < 0) {
        err_set(err, ERR_INVALID, "--store.limits.* may not be negative");
        return NULL;
    }

    source.series_max = (uint64_t)o->series_max;
    source.samples_max = (uint64_t)o->samples_max;
    const struct store_server_options s = {
        .address = o->address,
        .cert_file = o->cert_file,
        .key_file = o->key_file,
        .client_ca_file = o->client_ca_file,
        .min_tls_version = o->min_tls_version,
        .fs = fs_posix(),
        .source = source,
        .concurrency = concurrency > 0 ? (size_t)concurrency : QUERIES_RUNNING_MAX,
        .memory_max = RESPONSE_MEMORY_MAX,
    };
    return store_server_start(&s, err);
}
