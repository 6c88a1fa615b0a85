/* Serves local storage through the Thanos StoreAPI. Each StoreAPI request is served from a single
 * source: local storage, with the external labels of the active configuration. */
#include "server/prometheus/store_api.h"

#include "server/services/local_api.h"
#include "server/services/store_server.h"

#define CONCURRENT 20

/* The limit for the labels of one response. */
#define RESPONSE_MEMORY_MAX ((size_t)1 << 30)

static bool open_parts(void *arg, struct arena *a, const struct store_request *q,
                       struct store_part **v, size_t *n, struct strs *warnings, struct err *err)
{
    struct store_api *s = arg;
    struct store_part *part = ARENA_NEW(a, struct store_part);
    (void)warnings;

    if (!reload_external_labels(s->process->reload, a, &part->external))
        return err_set(err, ERR_UNAVAILABLE, "the server is starting");
    if (q->without.n == 1 && str_eq(q->without.v[0], STR(STORE_API_AS_STORED)))
        part->external = (struct labels){ 0 };
    if (!storage_querier(s->api->tsdb.storage, a, q->mint, q->maxt, &part->querier, err))
        return false;

    *v = part;
    *n = 1;
    return true;
}

static void describe_store(void *arg, struct arena *a, struct store_info *out)
{
    struct store_api *s = arg;
    struct store_span *span = ARENA_NEW(a, struct store_span);
    bool known = reload_external_labels(s->process->reload, a, &span->labels);
    span->maxt = INT64_MAX;
    if (!storage_start_time(s->api->tsdb.storage, &span->mint))
        span->mint = INT64_MIN;

    *out = (struct store_info){ .component = STR("sidecar"),
                                .spans = span,
                                .spans_count = known,
                                .mint = span->mint,
                                .maxt = span->maxt,
                                .has_store = known,
                                .strips_replicas = true,
                                .has_rules = true,
                                .has_metadata = true,
                                .has_targets = true,
                                .has_exemplars = true,
                                .has_status = true,
                                .is_unready = !known };
}

/* Serves rules, targets and similar requests from the server's own HTTP API. */
static bool get_from_api(void *arg, struct arena *a, struct str path_and_query, struct str *data,
                         struct labels *external, struct err *err)
{
    struct store_api *s = arg;
    if (!reload_external_labels(s->process->reload, a, external))
        return err_set(err, ERR_UNAVAILABLE, "the server is starting");
    return local_api_get(s->api, reload_config(s->process->reload), a, path_and_query, data, err);
}

/* ---- lifecycle ---- */

static struct store_server_options server_options_of(const struct options *flags, struct fs *fs)
{
    return (struct store_server_options){
        .address = flags->grpc_address,
        .cert_file = flags->grpc_cert_file,
        .key_file = flags->grpc_key_file,
        .client_ca_file = flags->grpc_client_ca_file,
        .min_tls_version = flags->grpc_min_tls_version,
        .fs = fs,
        .concurrency = CONCURRENT,
        .memory_max = RESPONSE_MEMORY_MAX,
    };
}

bool store_api_check(const struct options *flags, struct fs *fs, struct err *err)
{
    const struct store_server_options server = server_options_of(flags, fs);
    return server.address.n == 0 || store_server_check(&server, err) ||
           err_wrap(err, "--grpc-address");
}

bool store_api_start(struct store_api *s, struct err *err)
{
    struct store_server_options server = server_options_of(s->process->options, s->process->fs);
    if (server.address.n == 0)
        return true;
    if (s->api->query.memory_max_bytes < server.memory_max)
        server.memory_max = s->api->query.memory_max_bytes;

    /* A call holds no reservation, so it must fit into the margin above the thresholds. */
    const uint64_t margin_bytes = memory_limit_bytes(s->process->memory) / 10;
    if (margin_bytes < server.memory_max)
        server.memory_max = margin_bytes;
    server.watchdog = s->watchdog;
    server.access = s->process->web;
    server.source = (struct store_source){ .open = open_parts,
                                           .info = describe_store,
                                           .api_get = get_from_api,
                                           .arg = s,
                                           .is_leaf = true };
    s->server = store_server_start(&server, err);
    return s->server || err_wrap(err, "--grpc-address");
}
