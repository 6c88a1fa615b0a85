/* Tracks the periods in which this server was down, and merges the samples of replicas into queries
 * that overlap them. */
#include "server/prometheus/replica_storage.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "longterm/querier/querier_io.h"
#include "model/storage/merge.h"
#include "server/prometheus/store_api.h"

#define PERIODS_MAX      64
#define FILE_BYTES_MAX   65536
#define INFO_TIMEOUT_MS  5000
#define QUERY_TIMEOUT_MS 5000

struct period { /* Unix milliseconds, both ends inclusive. */
    int64_t from, to;
};
struct replica_storage {
    struct storage base;
    struct replica_storage_options options;
    struct period downtimes[PERIODS_MAX];
    size_t downtimes_count;
    struct view view;
    struct str port;
};

/* ---- downtime ---- */

static void load_downtime(struct replica_storage *replicas, struct str path, int64_t oldest)
{
    struct buf text = { 0 };
    struct err ignored; /* The file does not exist at the first start. */
    struct str rest, line, from;
    if (!fs_read_file(replicas->options.process->fs, path, FILE_BYTES_MAX, &text, &ignored))
        buf_reset(&text);

    rest = buf_view(&text);
    while (replicas->downtimes_count < PERIODS_MAX && str_split(&rest, '\n', &line)) {
        struct period period;
        if (str_split(&line, ' ', &from) && num_parse_i64(from, 10, &period.from) &&
            num_parse_i64(line, 10, &period.to) && period.to > oldest)
            replicas->downtimes[replicas->downtimes_count++] = period;
    }
    buf_deinit(&text);
}

/* Appends a period, and evicts the oldest if the list is full. If the previous run stored no
 * sample, the periods overlap and the last one is extended. */
static void add_downtime(struct replica_storage *replicas, struct period period)
{
    if (replicas->downtimes_count &&
        replicas->downtimes[replicas->downtimes_count - 1].to >= period.from) {
        replicas->downtimes[replicas->downtimes_count - 1].to = period.to;
        return;
    }
    if (replicas->downtimes_count == PERIODS_MAX) {
        replicas->downtimes_count--;
        memmove(replicas->downtimes, replicas->downtimes + 1,
                replicas->downtimes_count * sizeof *replicas->downtimes);
    }
    replicas->downtimes[replicas->downtimes_count++] = period;
}

/* Loads the earlier periods. Adds and saves the one that ends now, if more than two scrape
 * intervals have passed since the newest sample. */
static void record_downtime(struct replica_storage *replicas)
{
    const int64_t oldest =
        replicas->options.retention_ms ? replicas->options.now - replicas->options.retention_ms : 0;
    struct arena a;
    struct buf text = { 0 };
    struct err err;

    arena_init(&a, ARENA_NO_LIMIT);
    struct str path =
        arena_printf(&a, "%.*s/away", STR_ARG(replicas->options.process->options->tsdb.path));
    load_downtime(replicas, path, oldest);
    bool missed_scrapes =
        replicas->options.last < replicas->options.now - 2 * replicas->options.interval_ms;

    /* The period lasts one more interval, by which time every target has been scraped. */
    if (missed_scrapes)
        add_downtime(replicas,
                     (struct period){ max_i64(replicas->options.last, oldest),
                                      replicas->options.now + replicas->options.interval_ms });

    for (size_t i = 0; i < replicas->downtimes_count; i++)
        buf_printf(&text, "%lld %lld\n", (long long)replicas->downtimes[i].from,
                   (long long)replicas->downtimes[i].to);
    if (missed_scrapes &&
        !fs_replace_file(replicas->options.process->fs, path, buf_view(&text), &err))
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
    struct replica_storage *replicas = arg;
    const struct alerting_link *alerting = replicas->options.process->alerting;
    const struct str_list hosts = alerting->replicas(alerting->arg, a);
    struct str *addresses = arena_alloc_array(a, hosts.n, sizeof *addresses);
    for (size_t i = 0; i < hosts.n; i++)
        addresses[i] = arena_printf(a, "%.*s:%.*s", STR_ARG(hosts.v[i]), STR_ARG(replicas->port));
    *out = (struct str_list){ addresses, hosts.n };
}

/* ---- querying replicas ---- */

/* Returns matchers for the external labels of replicas: the replica labels differ, and all others
 * are equal. */
static struct matchers *replica_matchers(struct arena *a, struct labels external,
                                         struct str_list replica_labels)
{
    struct matchers *matchers = ARENA_NEW(a, struct matchers);
    *matchers =
        (struct matchers){ arena_alloc_array(a, external.n, sizeof *matchers->v), external.n };
    for (size_t i = 0; i < external.n; i++) {
        matchers->v[i] = (struct matcher){ .op = MATCH_EQ,
                                           .name = external.v[i].name,
                                           .value = external.v[i].value };
        if (str_among(replica_labels.v, replica_labels.n, external.v[i].name))
            matchers->v[i].op = MATCH_NE;
    }
    return matchers;
}

/* Returns a storage in the arena for the samples of the replicas. */
static struct storage *storage_of_replicas(struct replica_storage *replicas, struct arena *a,
                                           struct labels external)
{
    static const struct str as_stored = STR_INIT(STORE_API_AS_STORED);

    /* Request plain samples. Counter adjustment across replicas would look like a reset where the
     * local samples resume. */
    const struct view_options options = {
        .replica_labels = { &as_stored, 1 },
        .dedup = true,
        .partial = true,
        .only_samples = true,
        .batches_selects = true,
        .external =
            replica_matchers(a, external, replicas->options.process->options->query.replica_labels)
    };
    return view_storage(&replicas->view, a, &options);
}

/* ---- the storage ---- */

static struct replica_storage *replica_storage_of(struct storage *storage)
{
    return container_of(storage, struct replica_storage, base);
}

/* Merges the inner querier with one replica querier for each period of downtime in the range. */
static bool open_querier(struct storage *storage, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    struct replica_storage *replicas = replica_storage_of(storage);
    struct merge_source sources[1 + PERIODS_MAX];
    struct labels external = { 0 };
    struct err ignored;
    size_t sources_count = 1;

    if (!storage_querier(replicas->options.inner, a, mint, maxt, out, err))
        return false;
    sources[0] = (struct merge_source){ .querier = *out };

    if (replicas->downtimes_count)
        reload_external_labels(replicas->options.process->reload, a, &external);

    /* Without external labels, replicas look like any other member, so none is queried. */
    struct storage *others = external.n ? storage_of_replicas(replicas, a, external) : NULL;
    for (size_t i = 0; others && i < replicas->downtimes_count; i++) {
        const int64_t from = max_i64(replicas->downtimes[i].from, mint);
        const int64_t to = min_i64(replicas->downtimes[i].to, maxt);
        sources[sources_count] =
            (struct merge_source){ .optional = true,
                                   .apart_ms = replicas->options.interval_ms / 2 };
        if (from <= to &&
            storage_querier(others, a, from, to, &sources[sources_count].querier, &ignored))
            sources_count++;
    }
    *out = merge_querier(a, sources, sources_count, mint, maxt);
    return true;
}

static bool open_appender(struct storage *storage, const struct append_options *options,
                          struct appender **out, struct err *err)
{
    return storage_appender(replica_storage_of(storage)->options.inner, options, out, err);
}

static bool start_time(struct storage *storage, int64_t *t)
{
    return storage_start_time(replica_storage_of(storage)->options.inner, t);
}
static const struct storage_ops storage_ops = { .querier = open_querier,
                                                .appender = open_appender,
                                                .start_time = start_time };

struct storage *replica_storage_get(struct replica_storage *replicas)
{
    return &replicas->base;
}

/* ---- lifecycle ---- */

bool replica_storage_start(const struct replica_storage_options *options,
                           struct replica_storage **out, struct err *err)
{
    const struct options *flags = options->process->options;
    *out = NULL;
    if (flags->query.replica_labels.n == 0)
        return true;
    if (!options->process->alerting) {
        log_warn("--query.replica-label has no effect on queries: finding replicas requires the "
                 "Alertmanager component, which is not running (no `route`)");
        return true;
    }

    struct replica_storage *replicas = MEM_NEW(struct replica_storage);
    *replicas =
        (struct replica_storage){ .base = { &storage_ops },
                                  .options = *options,
                                  .port = str_from(flags->grpc.address,
                                                   str_rfind_byte(flags->grpc.address, ':') + 1) };
    const struct endpoints_options endpoints_options = { .find = find_replicas,
                                                         .find_arg = replicas,
                                                         .info_timeout_ms = INFO_TIMEOUT_MS,
                                                         .client = grpc_client_new() };
    replicas->view =
        (struct view){ .client = endpoints_options.client, .timeout_ms = QUERY_TIMEOUT_MS };

    *out = replicas;
    record_downtime(replicas);
    replicas->view.endpoints = endpoints_start(&endpoints_options, err);
    return replicas->view.endpoints != NULL;
}

void replica_storage_stop(struct replica_storage *replicas)
{
    if (!replicas)
        return;
    endpoints_stop(replicas->view.endpoints);
    grpc_client_free(replicas->view.client);
    mem_free(replicas);
}
