#include "server/prometheus/replica_storage.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "io/os/clock_io.h"
#include "longterm/querier/querier_io.h"
#include "model/storage/merge.h"
#include "server/prometheus/store_api.h"

#include <pthread.h>
#include <semaphore.h>

#define PERIODS_MAX     64
#define FILE_BYTES_MAX  65536
#define INFO_TIMEOUT_MS 5000
#define UNHEALTHY_MS    (24 * 3600 * 1000) /* the mesh says who is gone for good */
#define ASK_TIMEOUT_MS  5000

struct period { /* closed, ms */
    int64_t from, to;
};
struct replica_reading {
    struct storage base;
    struct replica_reading_options o;
    struct period away[PERIODS_MAX];
    size_t away_count;
    struct view view;
    struct str port;
    pthread_mutex_t lock; /* guards has_ended, and is held while the alert half is asked. Rank: 1 */
    bool has_ended;
};

/* ---- when this server was away ---- */

static void read_away(struct replica_reading *r, struct str path, int64_t oldest)
{
    struct buf text = { 0 };
    struct err ignored; /* there is none yet */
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

/* Periods follow each other; the oldest go. A start that brought no sample only makes the last one longer. */
static void add_away(struct replica_reading *r, struct period p)
{
    if (r->away_count && r->away[r->away_count - 1].to >= p.from) {
        r->away[r->away_count - 1].to = p.to;
        return;
    }
    if (r->away_count == PERIODS_MAX)
        memmove(r->away, r->away + 1, --r->away_count * sizeof *r->away);
    r->away[r->away_count++] = p;
}

static void note_away(struct replica_reading *r)
{
    const int64_t oldest = r->o.retention_ms ? r->o.now - r->o.retention_ms : 0;
    struct arena a;
    struct buf text = { 0 };
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    struct str path = arena_printf(&a, "%.*s/away", STR_ARG(r->o.process->options->tsdb_path));
    read_away(r, path, oldest);
    bool is_long = r->o.last < r->o.now - 2 * r->o.interval_ms;
    if (is_long) /* by its end each target has been scraped */
        add_away(r, (struct period){ r->o.last > oldest ? r->o.last : oldest,
                                     r->o.now + r->o.interval_ms });
    for (size_t i = 0; i < r->away_count; i++)
        buf_printf(&text, "%lld %lld\n", (long long)r->away[i].from, (long long)r->away[i].to);
    if (is_long && !fs_replace_file(r->o.process->fs, path, buf_view(&text), &err))
        log_warn("when this server was away is forgotten with the next start", LOG_ERR(&err));
    buf_deinit(&text);
    arena_deinit(&a);
}

/* ---- who the replicas are ---- */

static void answered(struct api_ask *q)
{
    sem_post(q->user);
}

/* The hosts of whoever is or should be there, with our port, in the arena. */
static void find_replicas(void *arg, struct arena *a, struct str_list *out)
{
    struct replica_reading *r = arg;
    sem_t is_answered;
    struct api_ask ask = {
        .what = API_NODES, .done = answered, .user = &is_answered, .arena = a, .now = clock_wall()
    };
    *out = (struct str_list){ 0 };
    sem_init(&is_answered, 0, 0);
    pthread_mutex_lock(&r->lock);
    if (!r->has_ended) {
        r->o.process->alerts.ask(r->o.process->alerts.arg, &ask);
        while (sem_wait(&is_answered) != 0)
            continue;
    }
    pthread_mutex_unlock(&r->lock);
    if (!ask.ok)
        return;
    struct str *v = arena_alloc_array(a, ask.nodes_count, sizeof *v);
    for (size_t i = 0; i < ask.nodes_count; i++) {
        const struct api_node *n = &ask.nodes[i];
        if (!n->self && n->tocsin)
            v[out->n++] = arena_printf(
                a, "%.*s:%.*s", STR_ARG(str_sub(n->address, 0, str_rfind_byte(n->address, ':'))),
                STR_ARG(r->port));
    }
    out->v = v;
}

/* ---- their samples, as if they were here ---- */

/* Replicas have the same external labels, but for those that tell them apart. */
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

static bool open_there(struct replica_reading *r, struct arena *a, struct labels external,
                       int64_t mint, int64_t maxt, struct querier **out, struct err *err)
{
    static const struct str as_stored = STR_INIT(STORE_API_AS_STORED);
    /* Only samples: else counters of several would be made to go on, and fall back where ours do. */
    const struct view_options o = { .replica_labels = { &as_stored, 1 },
                                    .dedup = true,
                                    .partial = true,
                                    .only_samples = true,
                                    .external = replicas_of(
                                        a, external, r->o.process->options->query_replica_labels) };
    return storage_querier(view_storage(&r->view, a, &o), a, mint, maxt, out, err);
}

/* ---- the storage ---- */

static struct replica_reading *reading_of(struct storage *st)
{
    return container_of(st, struct replica_reading, base);
}

static bool open_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    struct replica_reading *r = reading_of(st);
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
        n += from <= to && open_there(r, a, external, from, to, &sources[n].querier, &ignored);
    }
    *out = merge_querier(a, sources, n, mint, maxt);
    return true;
}

static bool open_appender(struct storage *st, const struct append_options *o, struct appender **out,
                          struct err *err)
{
    return storage_appender(reading_of(st)->o.inner, o, out, err);
}

static bool start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(reading_of(st)->o.inner, t);
}
static const struct storage_ops storage_ops = { .querier = open_querier,
                                                .appender = open_appender,
                                                .start_time = start_time };

struct storage *replica_reading_storage(struct replica_reading *r)
{
    return &r->base;
}

/* ---- life ---- */

bool replica_reading_start(const struct replica_reading_options *o, struct replica_reading **out,
                           struct err *err)
{
    const struct options *flags = o->process->options;
    *out = NULL;
    if (flags->query_replica_labels.n == 0)
        return true;
    if (!o->process->alerts.ask) {
        log_warn("--query.replica-label has no effect on queries: replicas are found by the mesh "
                 "of the alert half, which does not run (no `route`)");
        return true;
    }
    struct replica_reading *r = MEM_NEW(struct replica_reading);
    *r = (struct replica_reading){ .base = { &storage_ops },
                                   .o = *o,
                                   .port = str_from(flags->grpc_address,
                                                    str_rfind_byte(flags->grpc_address, ':') + 1),
                                   .lock = PTHREAD_MUTEX_INITIALIZER };
    const struct endpoints_options e = { .find = find_replicas,
                                         .find_arg = r,
                                         .info_timeout_ms = INFO_TIMEOUT_MS,
                                         .unhealthy_ms = UNHEALTHY_MS,
                                         .client = grpc_client_new() };
    r->view = (struct view){ .client = e.client, .timeout_ms = ASK_TIMEOUT_MS };
    *out = r;
    note_away(r);
    r->view.endpoints = endpoints_start(&e, err);
    return r->view.endpoints != NULL;
}

void replica_reading_quiesce(struct replica_reading *r)
{
    if (!r)
        return;
    pthread_mutex_lock(&r->lock);
    r->has_ended = true;
    pthread_mutex_unlock(&r->lock);
}

void replica_reading_stop(struct replica_reading *r)
{
    if (!r)
        return;
    replica_reading_quiesce(r);
    endpoints_stop(r->view.endpoints);
    grpc_client_free(r->view.client);
    mem_free(r);
}
