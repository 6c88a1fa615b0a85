#include "server/thanos/queriers.h"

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
#include "server/thanos/query_message.h"
#include "server/thanos/query_response.h"
#include "server/thanos/role.h"

#define ANSWER_BYTES_MAX ((size_t)256 << 20)
#define SERIES_A_MESSAGE 64

struct peer {
    const struct ruler_peers *given;
    struct role_client client;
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
    atomic_size_t turn;
    struct lock
        lock; /* guards the names of all peers. Held while names are looked up, twice a minute. Rank: 20 */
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

/* ---- one question ---- */

static void write_form(const struct queriers *s, const struct rule_question *q, struct buf *form)
{
    http_form_add(form, "query", q->query);
    buf_printf(form, "&time=%lld.%03lld", (long long)(q->at_ms / 1000),
               (long long)(q->at_ms % 1000));
    if (!s->o.plain)
        buf_printf(form, "&dedup=true&partial_response=%s", q->partial ? "true" : "false");
}

static void tell_warnings(struct queriers *s, const struct rule_question *q,
                          const struct str_list *warnings)
{
    bool partial = false;
    for (size_t i = 0; i < warnings->n; i++) {
        log_warn("a query has warnings", LOG_STR("warning", warnings->v[i]),
                 LOG_STR("query", q->query));
        partial |= !str_starts(warnings->v[i], STR("PromQL "));
    }
    if (partial)
        counter_add_shared(
            metric_vec_counter(s->stats.warned,
                               (struct str[]){ q->partial ? STR("warn") : STR("abort") }),
            1);
}

static bool ask_one(struct queriers *s, const struct peer *p, struct str address,
                    const struct rule_question *q, struct arena *a, struct rule_elements *out,
                    struct err *err)
{
    static const struct http_header form_type = { STR_INIT("Content-Type"),
                                                  STR_INIT("application/x-www-form-urlencoded") };
    struct buf form = { 0 }, body = { 0 };
    struct str_list warnings;
    struct http_ending asking = { 0 };
    write_form(s, q, &form);
    struct str prefix = str_trim_set(p->given->path_prefix, STR("/"));
    struct str url = arena_printf(a, "%.*s://%.*s%s%.*s/api/v1/query", STR_ARG(p->given->scheme),
                                  STR_ARG(address), prefix.n ? "/" : "", STR_ARG(prefix));
    struct http_call call = { .method = STR("POST"),
                              .url = url,
                              .headers = &form_type,
                              .headers_count = 1,
                              .body = buf_view(&form),
                              .config = &p->client.http,
                              .timeout_ms = s->o.timeout_ms,
                              .fail_if_cut = true,
                              .response_bytes_max = ANSWER_BYTES_MAX,
                              .body_into = &body };
    if (s->o.get) {
        call.method = STR("GET");
        call.url = arena_printf(a, "%.*s?%.*s", STR_ARG(url), STR_ARG(buf_view(&form)));
        call.headers_count = 0;
        call.body = STR_EMPTY;
    }
    bool ended = http_blocking_ask(s->o.line, &call, s->o.stop, &asking), ok = false;
    if (!ended)
        err_set(err, ERR_CANCELLED, "the process ends");
    else if (!asking.arrived)
        *err = asking.err;
    else if (!query_answer_read(a, arena_str(a, buf_view(&body)), out, &warnings, err))
        err_wrap(err, "%.*s answers %d", STR_ARG(address), asking.status);
    else
        ok = asking.status / 100 == 2 ||
             err_set(err, ERR_UNAVAILABLE, "%.*s answers %d", STR_ARG(address), asking.status);
    if (ok)
        tell_warnings(s, q, &warnings);
    buf_deinit(&form);
    buf_deinit(&body);
    return ok;
}

static bool ask_grpc(struct queriers *s, struct str address, const struct rule_question *q,
                     struct arena *a, struct rule_elements *out, struct err *err)
{
    const struct query_request given = { .query = q->query,
                                         .start_s = q->at_ms / 1000,
                                         .timeout_s = s->o.timeout_ms / 1000,
                                         .dedup = true,
                                         .partial = q->partial,
                                         .batch = SERIES_A_MESSAGE };
    struct buf request = { 0 };
    query_request_write(&request, &given);
    struct grpc_ask ask = { .target = address,
                            .method = STR(QUERY_INSTANT),
                            .message = buf_view(&request),
                            .timeout_ms = s->o.timeout_ms,
                            .bytes_max = ANSWER_BYTES_MAX };
    struct query_found found = { 0 };
    bool ok = grpc_ask_all(s->grpc, &ask, 1, s->o.stop) ||
              err_set(err, ERR_CANCELLED, "the process ends");
    ok = ok && (ask.ok || err_copy(err, &ask.err));
    struct str rest = buf_view(&ask.messages), message;
    while (ok && grpc_next(&rest, &message))
        ok = query_found_read(a, message, &found, err);
    if (ok)
        tell_warnings(s, q, &found.warnings);
    *out = (struct rule_elements){ found.v, found.n };
    buf_deinit(&ask.messages);
    buf_deinit(&request);
    return ok;
}

/* ---- whom ---- */

struct place {
    const struct peer *peer; /* NULL: by gRPC */
    struct str address;
};

/* What is configured and what the files say. */
static struct str_list addresses_of(const struct peer *p, struct arena *a)
{
    struct str_list out = p->given->addresses;
    struct err err;
    for (size_t i = 0; i < p->given->files_count; i++)
        if (!listed_targets(fs_posix(), a, &p->given->files[i].files, &out, &err))
            log_warn("a file of queriers cannot be read", LOG_ERR(&err));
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

static void add_places(struct arena *a, const struct names *names, const struct peer *peer,
                       struct place *v, size_t *n)
{
    for (size_t i = 0; i < names->found.n; i++)
        v[(*n)++] = (struct place){ peer, arena_str(a, names->found.v[i]) };
}

static struct place *places_now(struct queriers *s, struct arena *a, size_t *n)
{
    size_t count = 0;
    *n = 0;
    lock_take(&s->lock);
    for (size_t i = 0; i < s->o.peers.n; i++) {
        refresh(s, &s->peers[i]);
        count += s->peers[i].names.found.n + s->peers[i].grpc_names.found.n;
    }
    struct place *v = arena_alloc_array(a, count, sizeof *v);
    for (size_t i = 0; i < s->o.peers.n; i++) {
        add_places(a, &s->peers[i].names, &s->peers[i], v, n);
        add_places(a, &s->peers[i].grpc_names, NULL, v, n);
    }
    lock_give(&s->lock);
    return v;
}

bool queriers_ask(void *queriers, struct arena *a, const struct rule_question *q,
                  struct rule_elements *out, struct err *err)
{
    struct queriers *s = queriers;
    size_t n, first = atomic_fetch_add(&s->turn, 1);
    const struct place *places = places_now(s, a, &n);
    err_set(err, ERR_UNAVAILABLE, "no address is known");
    for (size_t i = 0; i < n; i++) {
        const struct place *p = &places[(first + i) % n];
        if (p->peer ? ask_one(s, p->peer, p->address, q, a, out, err)
                    : ask_grpc(s, p->address, q, a, out, err))
            return true;
        if (err->code == ERR_CANCELLED)
            return false;
        log_error("a querier does not answer", LOG_STR("address", p->address),
                  LOG_STR("query", q->query), LOG_ERR(err));
    }
    err->code = ERR_UNAVAILABLE;
    return err_wrap(err, "no query API server reachable");
}

/* ---- life ---- */

static bool peer_init(struct peer *p, const struct ruler_peers *given, struct queriers_stats *stats,
                      struct arena *a, struct err *err)
{
    struct binding b = { .arena = a };
    p->given = given;
    p->names.lookups = p->grpc_names.lookups = &stats->lookups;
    p->names.failures = p->grpc_names.failures = &stats->lookup_failures;
    if (!bind_document(&b, &role_client_bind, given->http, &p->client, err))
        return false;
    if (given->user.n) {
        p->client.http.basic_auth = ARENA_NEW(a, struct http_basic_auth);
        p->client.http.basic_auth->username = given->user;
        p->client.http.basic_auth->password = given->password;
    }
    return http_client_config_check(&b, &p->client.http, err) &&
           http_client_config_check_build(&p->client.http, err);
}

struct queriers *queriers_new(const struct queriers_options *o, struct err *err)
{
    struct queriers *s = MEM_NEW(struct queriers);
    s->o = *o;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    lock_init(&s->lock);
    s->grpc = grpc_client_new();
    metric_stats_init(descs, ARRAY_LEN(descs), &s->stats);
    metric_registry_add(o->registry, descs, ARRAY_LEN(descs), &s->stats, NULL, NULL);
    s->peers = arena_alloc_array(&s->arena, o->peers.n, sizeof *s->peers);
    for (size_t i = 0; i < o->peers.n; i++) {
        if (!peer_init(&s->peers[i], &o->peers.v[i], &s->stats, &s->arena, err)) {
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
    lock_deinit(&s->lock);
    arena_deinit(&s->arena);
    mem_free(s);
}
