/* Tracks the periods in which this server was down, and merges the samples of replicas into queries
 * that overlap them. */
#include "server/prometheus/replica_storage.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "io/os/clock_io.h"
#include "longterm/querier/querier_io.h"
#include "model/storage/merge.h"
#include "server/prometheus/store_api.h"

#define PERIODS_MAX     64
#define FILE_BYTES_MAX  65536
#define INFO_TIMEOUT_MS 5000

/* This is long, because the cluster membership already removes departed replicas. */
#define UNHEALTHY_MS     (24 * 3600 * 1000)
#define QUERY_TIMEOUT_MS 5000

struct period { /* Unix milliseconds, both ends inclusive. */
    int64_t from, to;
};
struct replica_storage {
    struct storage base;
    struct replica_storage_options o;
    struct period away[PERIODS_MAX];
    size_t away_count;
    struct view view;
    struct str port;
};

/* ---- downtime ---- */

static void load_downtime(struct replica_storage *r, struct str path, int64_t oldest)
{
    struct buf text = { 0 };
    struct err ignored; /* The file does not exist at the first start. */
    struct str rest, line, from;
    if (!fs_read_file(r->o.process->fs, path, FILE_BYTES_MAX, &text, &ignored))
        buf_reset(&text);

    rest = buf_view(&text);
    while (r->away_count < PERIODS_MAX && str_split(&rest, '\n', &line)) {
        struct period p;
        if (str_split(&line, ' ', &from) && num_parse_i64(from, 10, &p.from) &&
            num_parse_i64(line, 10, &p.to) && p.to > oldest)
            r->away[r->away_count++] = p;
    }
    buf_deinit(&text);
}

/* Appends a period, and evicts the oldest if the list is full. If the previous run stored no
 * sample, the periods overlap and the last one is extended. */
static void add_downtime(struct replica_storage *r, struct period p)
{
    if (r->away_count && r->away[r->away_count - 1].to >= p.from) {
        r->away[r->away_count - 1].to = p.to;
        return;
    }
    if (r->away_count == PERIODS_MAX)
        memmove(r->away, r->away + 1, --r->away_count * sizeof *r->away);
    r->away[r->away_count++] = p;
}

static void record_downtime(struct replica_storage *r)
{
    const int64_t oldest = r->o.retention_ms ? r->o.now - r->o.retention_ms : 0;
    struct arena a;
    struct buf text = { 0 };
    struct err err;

    arena_init(&a, ARENA_NO_LIMIT);
    struct str path = arena_printf(&a, "%.*s/away", STR_ARG(r->o.process->options->tsdb_path));
    load_downtime(r, path, oldest);
    bool is_long = r->o.last < r->o.now - 2 * r->o.interval_ms;

    /* The period lasts one more interval, by which time every target has been scraped. */
    if (is_long)
        add_downtime(r, (struct period){ r->o.last > oldest ? r->o.last : oldest,
                                         r->o.now + r->o.interval_ms });

    for (size_t i = 0; i < r->away_count; i++)
        buf_printf(&text, "%lld %lld\n", (long long)r->away[i].from, (long long)r->away[i].to);
    if (is_long && !fs_replace_file(r->o.process->fs, path, buf_view(&text), &err))
        log_warn("Failed to save this replica's downtime periods, queries may show a gap after a "
                 "restart",
                 LOG_ERR(&err));
    buf_deinit(&text);
    arena_deinit(&a);
}

/* ---- replica discovery ---- */

/* Lists the StoreAPI addresses of the other tocsin members, present or expected, in the arena. */
static void find_replicas(void *arg, struct arena *a, struct str_list *out)
{
    struct replica_storage *r = arg;
    const struct alerting_link *alerting = r->o.process->alerting;
    const struct str_list hosts = alerting->replicas(alerting->arg, a);
    struct str *v = arena_alloc_array(a, hosts.n, sizeof *v);
    for (size_t i = 0; i < hosts.n; i++)
        v[i] = arena_printf(a, "%.*s:%.*s", STR_ARG(hosts.v[i]), STR_ARG(r->port));
    *out = (struct str_list){ v, hosts.n };
}

/* ---- querying replicas ---- */

/* Returns matchers for the external labels of replicas: the replica labels differ, and all others
 * are equal. */
static struct matchers *replicas_of(struct arena *a, struct labels external,
                                    struct str_list replica_labels)
{
    struct matchers *ms = ARENA_NEW(a, struct matchers);
    *ms = (struct matchers){ arena_alloc_array(a, external.n, sizeof *ms->v), external.n };
    for (size_t i = 0; i < external.n; i++) {
        ms->v[i] = (struct matcher){ .op = MATCH_EQ,
                                     .name = external.v[i].name,
                                     .value = external.v[i].value };
        if (str_among(replica_labels.v, replica_labels.n, external.v[i].name))
            ms->v[i].op = MATCH_NE;
    }
    return ms;
}

static bool open_replica_querier(struct replica_storage *r, struct arena *a, struct labels external,
                                 int64_t mint, int64_t maxt, struct querier **out, struct err *err)
{
    static const struct str as_stored = STR_INIT(STORE_API_AS_STORED);

    /* Request plain samples. Counter adjustment across replicas would look like a reset where the
     * local samples resume. */
    const struct view_options o = { .replica_labels = { &as_stored, 1 },
                                    .dedup = true,
                                    .partial = true,
                                    .only_samples = true,
                                    .external = replicas_of(
                                        a, external, r->o.process->options->query_replica_labels) };
    return storage_querier(view_storage(&r->view, a, &o), a, mint, maxt, out, err);
}

/* ---- the storage ---- */

static struct replica_storage *replica_storage_of(struct storage *st)
{
    return container_of(st, struct replica_storage, base);
}

static bool open_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    struct replica_storage *r = replica_storage_of(st);
    struct merge_source sources[1 + PERIODS_MAX];
    struct labels external = { 0 };
    struct err ignored;
    size_t n = 1;

    if (!storage_querier(r->o.inner, a, mint, maxt, out, err))
        return false;
    sources[0] = (struct merge_source){ .querier = *out };

    if (r->away_count)
        reload_external_labels(r->o.process->reload, a, &external);
    for (size_t i = 0; external.n && i < r->away_count; i++) {
        int64_t from = r->away[i].from > mint ? r->away[i].from : mint,
                to = r->away[i].to < maxt ? r->away[i].to : maxt;
        sources[n] = (struct merge_source){ .optional = true, .apart_ms = r->o.interval_ms / 2 };
        n += from <= to &&
             open_replica_querier(r, a, external, from, to, &sources[n].querier, &ignored);
    }
    *out = merge_querier(a, sources, n, mint, maxt);
    return true;
}

static bool open_appender(struct storage *st, const struct append_options *o, struct appender **out,
                          struct err *err)
{
    return storage_appender(replica_storage_of(st)->o.inner, o, out, err);
}

static bool start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(replica_storage_of(st)->o.inner, t);
}
static const struct storage_ops storage_ops = { .querier = open_querier,
                                                .appender = open_appender,
                                                .start_time = start_time };

struct storage *replica_storage_get(struct replica_storage *r)
{
    return &r->base;
}

/* ---- lifecycle ---- */

bool replica_storage_start(const struct replica_storage_options *o, struct replica_storage **out,
                           struct err *err)
{
    const struct options *flags = o->process->options;
    *out = NULL;
    if (flags->query_replica_labels.n == 0)
        return true;
    if (!o->process->alerting) {
        log_warn("--query.replica-label has no effect on queries: finding replicas requires the "
                 "Alertmanager component, which is not running (no `route`)");
        return true;
    }

    struct replica_storage *r = MEM_NEW(struct replica_storage);
    *r = (struct replica_storage){ .base = { &storage_ops },
                                   .o = *o,
                                   .port = str_from(flags->grpc_address,
                                                    str_rfind_byte(flags->grpc_address, ':') + 1) };
    const struct endpoints_options e = { .find = find_replicas,
                                         .find_arg = r,
                                         .info_timeout_ms = INFO_TIMEOUT_MS,
                                         .unhealthy_ms = UNHEALTHY_MS,
                                         .client = grpc_client_new() };
    r->view = (struct view){ .client = e.client, .timeout_ms = QUERY_TIMEOUT_MS };

    *out = r;
    record_downtime(r);
    r->view.endpoints = endpoints_start(&e, err);
    return r->view.endpoints != NULL;
}

void replica_storage_stop(struct replica_storage *r)
{
    if (!r)
        return;
    endpoints_stop(r->view.endpoints);
    grpc_client_free(r->view.client);
    mem_free(r);
}
