/* Starts the StoreAPI server of a role from its flags. */
#include "thanos/role_grpc.h"

#include "io/os/fs_posix.h"

/* The limit for the labels of one response. */
#define RESPONSE_MEMORY_MAX ((size_t)4 << 30)

bool role_grpc_start(void *grpc, struct err *err)
{
    struct role_grpc *g = grpc;
    const struct role_grpc_options *o = &g->options;
    if (o->series_max < 0 || o->samples_max < 0)
        return err_set(err, ERR_INVALID, "--store.limits.* may not be negative");

    struct store_source source = g->source;
    source.series_max = (uint64_t)o->series_max;
    source.samples_max = (uint64_t)o->samples_max;
    g->calls = call_metrics_new(g->context->registry, CALL_SERVER);
    const struct store_server_options s = {
        .address = o->address,
        .cert_file = o->cert_file,
        .key_file = o->key_file,
        .client_ca_file = o->client_ca_file,
        .min_tls_version = o->min_tls_version,
        .ciphers = o->ciphers,
        .curves = o->curves,
        .fs = fs_posix(),
        .access = g->context->access,
        .source = source,
        .watchdog = g->context->watchdog,
        .concurrency = g->concurrency > 0 ? (size_t)g->concurrency : QUERIES_RUNNING_MAX,
        .memory_max = RESPONSE_MEMORY_MAX,
        .calls = g->calls,
        .series_wait = g->series_wait,
    };
    g->server = store_server_start(&s, err);
    return g->server != NULL;
}

void role_grpc_stop(void *grpc)
{
    struct role_grpc *g = grpc;
    store_server_stop(g->server);
    g->server = NULL;
}

void role_grpc_free(void *grpc)
{
    call_metrics_free(((struct role_grpc *)grpc)->calls);
}

struct component role_grpc_component(struct role_grpc *g)
{
    return (struct component){ g, .serve = role_grpc_start, .drain = role_grpc_stop,
                               .free = role_grpc_free };
}
