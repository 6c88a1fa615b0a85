/* Resolves the addresses of a ruler's queriers and sends queries to them. */
#include "thanos/queriers.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "io/grpc/grpc_client.h"
#include "io/http_client/http_blocking.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "longterm/querier/file_sd.h"
#include "longterm/querier/resolver_io.h"
#include "resource/query_context.h"
#include "thanos/query_message.h"
#include "thanos/query_response.h"
#include "thanos/role.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20)
#define SERIES_PER_MESSAGE 64

/* The queriers of one configuration entry, with their resolved addresses. */
struct peer {
    const struct ruler_peers *config;
    struct resolver names, grpc_names;
};
struct queriers_stats {
    struct metric_vec *evaluations_with_warnings;
    struct counter lookups, lookup_failures;
};
struct queriers {
    struct queriers_options options;
    struct grpc_client *grpc;
    struct arena arena;
    struct peer *peers;
    struct queriers_stats stats;
    atomic_size_t next_index;

    /* Protects the resolved names of all peers, and is held during DNS lookups. Rank 1. */
    struct mutex lock;
};

static const struct metric_desc metrics[] = {
    METRIC_VEC(
        COUNTER, struct queriers_stats, evaluations_with_warnings,
        "thanos_rule_evaluation_with_warnings_total",
        "Rule queries for which the querier returned warnings. Their results may be incomplete.",
        "strategy"),
    METRIC(COUNTER, struct queriers_stats, lookups, "thanos_rule_query_apis_dns_lookups_total",
           "Querier names that the ruler tried to resolve."),
    METRIC(COUNTER, struct queriers_stats, lookup_failures,
           "thanos_rule_query_apis_dns_failures_total",
           "Querier names that the ruler could not resolve."),
};

/* ---- one query ---- */

static void write_form(const struct queriers *queriers, const struct rule_remote_query *query,
                       struct buf *form)
{
    http_form_add(form, "query", query->query);
    buf_printf(form, "&time=%lld.%03lld", (long long)(query->at_ms / 1000),
               (long long)(query->at_ms % 1000));
    if (!queriers->options.only_prometheus_params)
        buf_printf(form, "&dedup=true&partial_response=%s", query->partial ? "true" : "false");
}

/* Logs the warnings of a response. A PromQL annotation does not make it a partial response. */
static void report_warnings(struct queriers *queriers, const struct rule_remote_query *query,
                            const struct str_list *warnings)
{
    bool partial = false;
    for (size_t i = 0; i < warnings->n; i++) {
        log_warn("Querier returned a warning for a rule query", LOG_STR("warning", warnings->v[i]),
                 LOG_STR("query", query->query));
        partial |= !str_starts(warnings->v[i], STR("PromQL "));
    }
    if (partial)
        counter_add_shared(
            metric_vec_counter(queriers->stats.evaluations_with_warnings,
                               (struct str[]){ query->partial ? STR("warn") : STR("abort") }),
            1);
}

/* Sends an instant query to /api/v1/query at one address. The result is in the arena. */
static bool query_http(struct queriers *queriers, const struct peer *peer, struct str address,
                       const struct rule_remote_query *query, struct arena *a,
                       struct rule_elements *out, struct err *err)
{
    static const struct http_header form_type = { STR_INIT("Content-Type"),
                                                  STR_INIT("application/x-www-form-urlencoded") };
    struct buf form = { 0 }, body = { 0 };
    struct str_list warnings;
    struct http_blocking_result result = { 0 };

    write_form(queriers, query, &form);
    struct str prefix = str_trim_set(peer->config->path_prefix, STR("/"));
    struct str url =
        arena_printf(a, "%.*s://%.*s%s%.*s/api/v1/query", STR_ARG(peer->config->scheme),
                     STR_ARG(address), prefix.n ? "/" : "", STR_ARG(prefix));
    struct http_call call = { .method = STR("POST"),
                              .url = url,
                              .headers = &form_type,
                              .headers_count = 1,
                              .body = buf_view(&form),
                              .config = &peer->config->client.http,
                              .timeout_ms = queriers->options.timeout_ms,
                              .fail_if_truncated = true,
                              .response_bytes_max = RESPONSE_BYTES_MAX,
                              .body_into = &body };
    if (queriers->options.use_get) {
        call.method = STR("GET");
        call.url = arena_printf(a, "%.*s?%.*s", STR_ARG(url), STR_ARG(buf_view(&form)));
        call.headers_count = 0;
        call.body = STR_EMPTY;
    }

    bool ended =
        http_blocking_request(queriers->options.client, &call, queriers->options.stop, &result);
    bool ok = false;
    if (!ended)
        query_context_interrupted(err);
    else if (!result.arrived)
        *err = result.err;
    else if (!query_response_read(a, arena_str(a, buf_view(&body)), out, &warnings, err))
        err_wrap(err, "%.*s answers %d", STR_ARG(address), result.status);
    else
        ok = result.status / 100 == 2 ||
             err_set(err, ERR_UNAVAILABLE, "%.*s answers %d", STR_ARG(address), result.status);
    if (ok)
        report_warnings(queriers, query, &warnings);

    buf_deinit(&form);
    buf_deinit(&body);
    return ok;
}

/* Sends an instant query to the thanos.Query service at one address. The result is in the arena. */
static bool query_grpc(struct queriers *queriers, struct str address,
                       const struct rule_remote_query *query, struct arena *a,
                       struct rule_elements *out, struct err *err)
{
    const struct query_request request = { .query = query->query,
                                           .start_s = query->at_ms / 1000,
                                           .timeout_s = queriers->options.timeout_ms / 1000,
                                           .dedup = true,
                                           .partial = query->partial,
                                           .batch = SERIES_PER_MESSAGE };
    struct buf encoded = { 0 };
    query_request_write(&encoded, &request);
    struct grpc_request call = { .target = address,
                                 .method = STR(QUERY_INSTANT),
                                 .message = buf_view(&encoded),
                                 .timeout_ms = queriers->options.timeout_ms,
                                 .bytes_max = RESPONSE_BYTES_MAX };

    struct query_instant_result found = { 0 };
    bool ok = grpc_request_all(queriers->grpc, &call, 1, queriers->options.stop) ||
              query_context_interrupted(err);
    ok = ok && (call.ok || err_copy(err, &call.err));
    struct str rest = buf_view(&call.messages), message;
    while (ok && grpc_next(&rest, &message))
        ok = query_instant_result_read(a, message, &found, err);

    if (ok)
        report_warnings(queriers, query, &found.warnings);
    *out = (struct rule_elements){ found.v, found.n };
    buf_deinit(&call.messages);
    buf_deinit(&encoded);
    return ok;
}

/* ---- addresses ---- */

struct query_target {
    const struct peer *peer; /* NULL for a gRPC querier. */
    struct str address;
};

/* Returns the static addresses and those from discovery files. */
static struct str_list addresses_of(const struct peer *peer, struct arena *a)
{
    struct str_list out = peer->config->addresses;
    struct err err;
    for (size_t i = 0; i < peer->config->files_count; i++)
        if (!sd_files_read_targets(fs_posix(), a, &peer->config->files[i].files, &out, &err))
            log_warn("Failed to read querier discovery file", LOG_ERR(&err));
    return out;
}

static void resolve_names(struct queriers *queriers, struct peer *peer)
{
    struct arena a;
    resolver_refresh(&peer->grpc_names, &peer->config->grpc.addresses, queriers->options.dns_ms);
    /* The interval is checked here, so that the discovery files are not read for every query. */
    if (peer->names.looked_up.ms &&
        clock_mono().ms - peer->names.looked_up.ms < queriers->options.dns_ms)
        return;
    arena_init(&a, ARENA_NO_LIMIT);
    struct str_list all = addresses_of(peer, &a);
    resolver_refresh(&peer->names, &all, /*every_ms=*/0);
    arena_deinit(&a);
}

static void add_targets(struct arena *a, const struct resolver *names, const struct peer *peer,
                        struct query_target *targets, size_t *n)
{
    for (size_t i = 0; i < names->found.n; i++)
        targets[(*n)++] = (struct query_target){ peer, arena_str(a, names->found.v[i]) };
}

/* Returns the addresses of all queriers in the arena, after resolving the names that are due. */
static struct query_target *current_targets(struct queriers *queriers, struct arena *a, size_t *n)
{
    size_t count = 0;
    *n = 0;
    mutex_lock(&queriers->lock);
    for (size_t i = 0; i < queriers->options.peers.n; i++) {
        resolve_names(queriers, &queriers->peers[i]);
        count += queriers->peers[i].names.found.n + queriers->peers[i].grpc_names.found.n;
    }

    struct query_target *targets = arena_alloc_array(a, count, sizeof *targets);
    for (size_t i = 0; i < queriers->options.peers.n; i++) {
        add_targets(a, &queriers->peers[i].names, &queriers->peers[i], targets, n);
        add_targets(a, &queriers->peers[i].grpc_names, /*peer=*/NULL, targets, n);
    }
    mutex_unlock(&queriers->lock);
    return targets;
}

bool queriers_query(void *arg, struct arena *a, const struct rule_remote_query *query,
                    struct rule_elements *out, struct err *err)
{
    struct queriers *queriers = arg;
    size_t targets_count, first = atomic_fetch_add(&queriers->next_index, 1);
    const struct query_target *targets = current_targets(queriers, a, &targets_count);
    /* This error remains only if there is no target. Each failed attempt overwrites it. */
    err_set(err, ERR_UNAVAILABLE, "no address is known");

    for (size_t i = 0; i < targets_count; i++) {
        const struct query_target *target = &targets[(first + i) % targets_count];
        /* Only an HTTP querier has a peer, which supplies its client settings. */
        if (target->peer ? query_http(queriers, target->peer, target->address, query, a, out, err)
                         : query_grpc(queriers, target->address, query, a, out, err))
            return true;
        if (err->code == ERR_CANCELLED)
            return false;
        log_error("Request to querier failed", LOG_STR("address", target->address),
                  LOG_STR("query", query->query), LOG_ERR(err));
    }

    err->code = ERR_UNAVAILABLE;
    return err_wrap(err, "no query API server reachable");
}

/* ---- creation and destruction ---- */

static bool peer_init(struct peer *peer, const struct ruler_peers *config,
                      struct queriers_stats *stats, struct err *err)
{
    peer->config = config;
    peer->names.lookups = &stats->lookups;
    peer->grpc_names.lookups = &stats->lookups;
    peer->names.failures = &stats->lookup_failures;
    peer->grpc_names.failures = &stats->lookup_failures;
    role_client_warn(&config->client);
    return http_client_config_check_build(&config->client.http, err);
}

struct queriers *queriers_new(const struct queriers_options *options, struct err *err)
{
    struct queriers *queriers = MEM_NEW(struct queriers);
    queriers->options = *options;
    arena_init(&queriers->arena, ARENA_NO_LIMIT);
    mutex_init(&queriers->lock);
    queriers->grpc = grpc_client_new();
    metric_stats_init(metrics, ARRAY_LEN(metrics), &queriers->stats);
    metric_registry_add(options->registry, metrics, ARRAY_LEN(metrics), &queriers->stats, NULL,
                        NULL);

    /* rate() does not see the first warning unless the series exists before it. */
    (void)metric_vec_counter(queriers->stats.evaluations_with_warnings, &STR("abort"));
    (void)metric_vec_counter(queriers->stats.evaluations_with_warnings, &STR("warn"));

    queriers->peers =
        arena_alloc_array(&queriers->arena, options->peers.n, sizeof *queriers->peers);
    for (size_t i = 0; i < options->peers.n; i++) {
        if (!peer_init(&queriers->peers[i], &options->peers.v[i], &queriers->stats, err)) {
            queriers_free(queriers);
            return NULL;
        }
    }
    return queriers;
}

void queriers_free(struct queriers *queriers)
{
    if (!queriers)
        return;
    for (size_t i = 0; i < queriers->options.peers.n; i++) {
        resolver_deinit(&queriers->peers[i].names);
        resolver_deinit(&queriers->peers[i].grpc_names);
    }
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &queriers->stats);
    grpc_client_free(queriers->grpc);
    mutex_deinit(&queriers->lock);
    arena_deinit(&queriers->arena);
    mem_free(queriers);
}
