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
#include "thanos/query_message.h"
#include "thanos/query_response.h"
#include "thanos/role.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20)
#define SERIES_PER_MESSAGE 64

struct peer {
    const struct ruler_peers *given;
    struct names names, grpc_names;
};
struct queriers_stats {
    struct metric_vec *warned;
    struct counter lookups, lookup_failures;
};
struct queriers {
    struct queriers_options o;
    struct grpc_client *grpc;
    struct arena arena;
    struct peer *peers;
    struct queriers_stats stats;
    atomic_size_t next_index;

    /* Protects the resolved names of all peers, and is held during DNS lookups. Rank: 20. */
    struct mutex lock;
};

static const struct metric_desc descs[] = {
    METRIC_VEC(
        COUNTER, struct queriers_stats, warned, "thanos_rule_evaluation_with_warnings_total",
        "Rule queries for which the querier returned warnings. Their results may be incomplete.",
        "strategy"),
    METRIC(COUNTER, struct queriers_stats, lookups, "thanos_rule_query_apis_dns_lookups_total",
           "Querier names that the ruler tried to resolve."),
    METRIC(COUNTER, struct queriers_stats, lookup_failures,
           "thanos_rule_query_apis_dns_failures_total",
           "Querier names that the ruler could not resolve."),
};

/* ---- one query ---- */

static void write_form(const struct queriers *s, const struct rule_remote_query *q,
                       struct buf *form)
{
    http_form_add(form, "query", q->query);
    buf_printf(form, "&time=%lld.%03lld", (long long)(q->at_ms / 1000),
               (long long)(q->at_ms % 1000));
    if (!s->o.plain)
        buf_printf(form, "&dedup=true&partial_response=%s", q->partial ? "true" : "false");
}

static void report_warnings(struct queriers *s, const struct rule_remote_query *q,
                            const struct str_list *warnings)
{
    bool partial = false;
    for (size_t i = 0; i < warnings->n; i++) {
        log_warn("Querier returned a warning for a rule query", LOG_STR("warning", warnings->v[i]),
                 LOG_STR("query", q->query));
        partial |= !str_starts(warnings->v[i], STR("PromQL "));
    }
    if (partial)
        counter_add_shared(
            metric_vec_counter(s->stats.warned,
                               (struct str[]){ q->partial ? STR("warn") : STR("abort") }),
            1);
}

static bool query_http(struct queriers *s, const struct peer *p, struct str address,
                       const struct rule_remote_query *q, struct arena *a,
                       struct rule_elements *out, struct err *err)
{
    static const struct http_header form_type = { STR_INIT("Content-Type"),
                                                  STR_INIT("application/x-www-form-urlencoded") };
    struct buf form = { 0 }, body = { 0 };
    struct str_list warnings;
    struct http_blocking_result result = { 0 };

    write_form(s, q, &form);
    struct str prefix = str_trim_set(p->given->path_prefix, STR("/"));
    struct str url = arena_printf(a, "%.*s://%.*s%s%.*s/api/v1/query", STR_ARG(p->given->scheme),
                                  STR_ARG(address), prefix.n ? "/" : "", STR_ARG(prefix));
    struct http_call call = { .method = STR("POST"),
                              .url = url,
                              .headers = &form_type,
                              .headers_count = 1,
                              .body = buf_view(&form),
                              .config = &p->given->client.http,
                              .timeout_ms = s->o.timeout_ms,
                              .fail_if_truncated = true,
                              .response_bytes_max = RESPONSE_BYTES_MAX,
                              .body_into = &body };
    if (s->o.get) {
        call.method = STR("GET");
        call.url = arena_printf(a, "%.*s?%.*s", STR_ARG(url), STR_ARG(buf_view(&form)));
        call.headers_count = 0;
        call.body = STR_EMPTY;
    }

    bool ended = http_blocking_request(s->o.client, &call, s->o.stop, &result), ok = false;
    if (!ended)
        err_set(err, ERR_CANCELLED, "the process ends");
    else if (!result.arrived)
        *err = result.err;
    else if (!query_response_read(a, arena_str(a, buf_view(&body)), out, &warnings, err))
        err_wrap(err, "%.*s answers %d", STR_ARG(address), result.status);
    else
        ok = result.status / 100 == 2 ||
             err_set(err, ERR_UNAVAILABLE, "%.*s answers %d", STR_ARG(address), result.status);
    if (ok)
        report_warnings(s, q, &warnings);

    buf_deinit(&form);
    buf_deinit(&body);
    return ok;
}

static bool query_grpc(struct queriers *s, struct str address, const struct rule_remote_query *q,
                       struct arena *a, struct rule_elements *out, struct err *err)
{
    const struct query_request given = { .query = q->query,
                                         .start_s = q->at_ms / 1000,
                                         .timeout_s = s->o.timeout_ms / 1000,
                                         .dedup = true,
                                         .partial = q->partial,
                                         .batch = SERIES_PER_MESSAGE };
    struct buf request = { 0 };
    query_request_write(&request, &given);
    struct grpc_request call = { .target = address,
                                 .method = STR(QUERY_INSTANT),
                                 .message = buf_view(&request),
                                 .timeout_ms = s->o.timeout_ms,
                                 .bytes_max = RESPONSE_BYTES_MAX };

    struct query_found found = { 0 };
    bool ok = grpc_request_all(s->grpc, &call, 1, s->o.stop) ||
              err_set(err, ERR_CANCELLED, "the process ends");
    ok = ok && (call.ok || err_copy(err, &call.err));
    struct str rest = buf_view(&call.messages), message;
    while (ok && grpc_next(&rest, &message))
        ok = query_found_read(a, message, &found, err);

    if (ok)
        report_warnings(s, q, &found.warnings);
    *out = (struct rule_elements){ found.v, found.n };
    buf_deinit(&call.messages);
    buf_deinit(&request);
    return ok;
}

/* ---- addresses ---- */

struct query_target {
    const struct peer *peer; /* NULL for a gRPC querier. */
    struct str address;
};

/* Returns the static addresses and those from discovery files. */
static struct str_list addresses_of(const struct peer *p, struct arena *a)
{
    struct str_list out = p->given->addresses;
    struct err err;
    for (size_t i = 0; i < p->given->files_count; i++)
        if (!sd_files_read_targets(fs_posix(), a, &p->given->files[i].files, &out, &err))
            log_warn("Failed to read querier discovery file", LOG_ERR(&err));
    return out;
}

static void refresh(struct queriers *s, struct peer *p)
{
    struct arena a;
    names_refresh(&p->grpc_names, &p->given->grpc.addresses, s->o.dns_ms);
    if (p->names.looked_up.ms && clock_mono().ms - p->names.looked_up.ms < s->o.dns_ms)
        return;
    arena_init(&a, ARENA_NO_LIMIT);
    struct str_list all = addresses_of(p, &a);
    names_refresh(&p->names, &all, 0);
    arena_deinit(&a);
}

static void add_targets(struct arena *a, const struct names *names, const struct peer *peer,
                        struct query_target *v, size_t *n)
{
    for (size_t i = 0; i < names->found.n; i++)
        v[(*n)++] = (struct query_target){ peer, arena_str(a, names->found.v[i]) };
}

static struct query_target *current_targets(struct queriers *s, struct arena *a, size_t *n)
{
    size_t count = 0;
    *n = 0;
    mutex_lock(&s->lock);
    for (size_t i = 0; i < s->o.peers.n; i++) {
        refresh(s, &s->peers[i]);
        count += s->peers[i].names.found.n + s->peers[i].grpc_names.found.n;
    }

    struct query_target *v = arena_alloc_array(a, count, sizeof *v);
    for (size_t i = 0; i < s->o.peers.n; i++) {
        add_targets(a, &s->peers[i].names, &s->peers[i], v, n);
        add_targets(a, &s->peers[i].grpc_names, NULL, v, n);
    }
    mutex_unlock(&s->lock);
    return v;
}

bool queriers_query(void *queriers, struct arena *a, const struct rule_remote_query *q,
                    struct rule_elements *out, struct err *err)
{
    struct queriers *s = queriers;
    size_t n, first = atomic_fetch_add(&s->next_index, 1);
    const struct query_target *targets = current_targets(s, a, &n);
    err_set(err, ERR_UNAVAILABLE, "no address is known");

    for (size_t i = 0; i < n; i++) {
        const struct query_target *p = &targets[(first + i) % n];
        if (p->peer ? query_http(s, p->peer, p->address, q, a, out, err)
                    : query_grpc(s, p->address, q, a, out, err))
            return true;
        if (err->code == ERR_CANCELLED)
            return false;
        log_error("Request to querier failed", LOG_STR("address", p->address),
                  LOG_STR("query", q->query), LOG_ERR(err));
    }

    err->code = ERR_UNAVAILABLE;
    return err_wrap(err, "no query API server reachable");
}

/* ---- creation and destruction ---- */

static bool peer_init(struct peer *p, const struct ruler_peers *given, struct queriers_stats *stats,
                      struct err *err)
{
    p->given = given;
    p->names.lookups = p->grpc_names.lookups = &stats->lookups;
    p->names.failures = p->grpc_names.failures = &stats->lookup_failures;
    role_client_warn(&given->client);
    return http_client_config_check_build(&given->client.http, err);
}

struct queriers *queriers_new(const struct queriers_options *o, struct err *err)
{
    struct queriers *s = MEM_NEW(struct queriers);
    s->o = *o;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    mutex_init(&s->lock);
    s->grpc = grpc_client_new();
    metric_stats_init(descs, ARRAY_LEN(descs), &s->stats);
    metric_registry_add(o->registry, descs, ARRAY_LEN(descs), &s->stats, NULL, NULL);

    /* rate() does not see the first warning unless the series exists before it. */
    (void)metric_vec_counter(s->stats.warned, &STR("abort"));
    (void)metric_vec_counter(s->stats.warned, &STR("warn"));

    s->peers = arena_alloc_array(&s->arena, o->peers.n, sizeof *s->peers);
    for (size_t i = 0; i < o->peers.n; i++) {
        if (!peer_init(&s->peers[i], &o->peers.v[i], &s->stats, err)) {
            queriers_free(s);
            return NULL;
        }
    }
    return s;
}

void queriers_free(struct queriers *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->o.peers.n; i++) {
        names_deinit(&s->peers[i].names);
        names_deinit(&s->peers[i].grpc_names);
    }
    metric_stats_deinit(descs, ARRAY_LEN(descs), &s->stats);
    grpc_client_free(s->grpc);
    mutex_deinit(&s->lock);
    arena_deinit(&s->arena);
    mem_free(s);
}
