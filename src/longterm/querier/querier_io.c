/* Implements the storage interface over remote stores. A select calls the matching stores, sorts
 * the returned series by their labels without replica labels, and joins equal ones. Chunks are
 * decoded and deduplicated only when a series is read. */
#include "longterm/querier/querier_io.h"

#include "base/mem.h"
#include "longterm/querier/dedup.h"
#include "longterm/querier/exemplars_int.h"
#include "longterm/querier/metadata_apis_io.h"

#include <stdlib.h>

/* Later times cannot be represented in an exemplar query. */
#define YEAR_10000_MS INT64_C(253402300800000)

struct request_storage {
    struct storage base;
    const struct view *view;
    struct view_options o;
};

/* The calls for one request. Their responses live until the querier is closed, because series point
 * into them. */
struct responses {
    struct responses *next;
    struct grpc_request *v;
    const struct endpoint **of; /* The endpoint of each call. */
    size_t n;
};

struct view_querier {
    struct querier base;
    const struct request_storage *from;
    struct endpoints_view *endpoints;
    struct fanout fanout;
    struct responses *responses;
    struct str *warnings;
    size_t warnings_count, warnings_capacity;
};

struct part { /* A series as one store sent it. */
    struct labels labels;

    /* The fingerprint of the original labels, or 0 if the labels are used unchanged. */
    fingerprint replica;
    struct str message;
};
struct joined_series { /* The parts from all stores that have the same labels. */
    struct series base;
    struct view_querier *q;
    const struct part *parts;
    size_t parts_count;
    enum view_aggregate aggregate;
    bool is_counter;
};
struct joined_set {
    struct series_set base;
    struct joined_series *v;
    size_t n, at;
};

static struct view_querier *querier_of(const struct querier *q)
{
    return (struct view_querier *)(void *)((char *)(uintptr_t)q -
                                           offsetof(struct view_querier, base));
}

/* ---- warnings ---- */

static void warn(struct view_querier *q, struct str text)
{
    if (str_among(q->warnings, q->warnings_count, text))
        return;
    MEM_RESERVE(q->warnings, q->warnings_capacity, q->warnings_count + 1);
    q->warnings[q->warnings_count++] = arena_str(q->base.arena, text);
}

static struct strs view_warnings(const struct querier *base)
{
    const struct view_querier *q = querier_of(base);
    return (struct strs){ q->warnings, q->warnings_count };
}

/* ---- selecting stores ---- */

/* Returns whether series with these external labels could match. Matchers on other labels are left
 * to the store. */
static bool labels_may_match(struct labels external, const struct matchers *ms)
{
    for (size_t i = 0; ms && i < ms->n; i++)
        if (labels_has(external, ms->v[i].name) &&
            !matcher_matches_value(&ms->v[i], labels_get(external, ms->v[i].name)))
            return false;
    return true;
}

static bool is_chosen(const struct view_options *o, struct str address)
{
    const struct label l = { STR("__address__"), address };
    for (size_t i = 0; i < o->store_match_count; i++)
        if (matchers_match(&o->store_match[i], (struct labels){ &l, 1 }))
            return true;
    return o->store_match_count == 0;
}

static bool should_query(const struct view_querier *q, const struct endpoint *e,
                         const struct matchers *ms, int64_t mint, int64_t maxt)
{
    const struct matchers *external = q->from->o.external;
    bool may = e->info.spans_count == 0;
    if (!is_chosen(&q->from->o, e->address))
        return false;
    if (!e->known)
        return e->strict || e->awaited;
    for (size_t i = 0; !may && i < e->info.spans_count; i++)
        may = external ? matchers_match(external, e->info.spans[i].labels)
                       : labels_may_match(e->info.spans[i].labels, ms);
    return may && e->info.has_store && mint <= e->info.maxt && maxt >= e->info.mint;
}

/* ---- sending requests ---- */

/* Reports a failed store as a warning or, if partial responses are disabled, fails. */
static bool report_failure(struct view_querier *q, struct str address, struct str why,
                           struct err *err)
{
    struct str text =
        arena_printf(q->base.arena, "receive from %.*s: %.*s", STR_ARG(address), STR_ARG(why));
    if (!q->from->o.partial)
        return err_set(err, ERR_INVALID, "%.*s", STR_ARG(text));
    warn(q, text);
    return true;
}

/* Encodes the request with additional matchers, in the query's arena. */
static struct str encode_request(struct view_querier *q, enum store_method kind,
                                 struct store_request r, const struct matchers *more)
{
    struct buf message = { 0 };
    struct matcher *v = arena_alloc_array(q->base.arena, r.matchers.n + more->n, sizeof *v);
    for (size_t i = 0; i < r.matchers.n + more->n; i++)
        v[i] = i < r.matchers.n ? r.matchers.v[i] : more->v[i - r.matchers.n];
    r.matchers = (struct matchers){ v, r.matchers.n + more->n };
    store_request_write(&message, kind, &r);
    return arena_str_take(q->base.arena, &message);
}

/* Fails if the querier has no endpoint that it could send a request to. */
static bool require_endpoint(struct view_querier *q, struct err *err)
{
    const struct endpoints_view *all = q->endpoints;
    for (size_t i = 0; i < all->n; i++)
        if (all->v[i].targets.n)
            return true;
    return all->n ? report_failure(q, all->v[0].address, all->v[0].error, err)
                  : err_set(err, ERR_INVALID,
                            "no StoreAPI endpoints are known and partial responses are disabled");
}

/* Sends the request to the selected stores and waits. The responses become the first element of
 * q->responses. */
static bool call_stores(struct view_querier *q, enum store_method kind, struct store_request *r,
                        struct err *err)
{
    struct responses *out = ARENA_NEW(q->base.arena, struct responses);
    const struct endpoints_view *all = q->endpoints;
    *out =
        (struct responses){ q->responses, arena_alloc_array(q->base.arena, all->n, sizeof *out->v),
                            arena_alloc_array(q->base.arena, all->n, sizeof *out->of), 0 };
    q->responses = out;

    const bool had_matchers = r->matchers.n > 0;
    if (!selector_labels_match(q->base.arena, q->from->view->selector_labels, &r->matchers))
        return true;
    if (kind == STORE_METHOD_SERIES && had_matchers && r->matchers.n == 0)
        return err_set(err, ERR_INVALID, "no matchers specified (excluding selector labels)");
    if (!q->from->o.partial && !require_endpoint(q, err))
        return false;

    const struct str common = encode_request(q, kind, *r, &(struct matchers){ 0 });
    for (size_t i = 0; i < all->n; i++) {
        const struct endpoint *e = &all->v[i];
        if (!should_query(q, e, &r->matchers, r->mint, r->maxt))
            continue;

        /* fanout_call() reports the health check's error for an unhealthy endpoint. Without partial
         * responses there must not even be a warning, because a Thanos querier above this one would
         * turn it into an error. */
        if (e->error.n && !e->strict && !q->from->o.partial)
            continue;
        out->of[out->n] = e;
        out->v[out->n++] = (struct grpc_request){
            .message = e->selected.n ? encode_request(q, kind, *r, &e->selected) : common,
            .method = store_method_paths[kind],
            .timeout_ms = q->from->view->timeout_ms,
            .silence_ms = q->from->view->idle_timeout_ms
        };
    }

    return fanout_call(&q->fanout, out->of, out->v, out->n, err);
}

/* Sets *rest to the messages of call i. Fails if the call failed and partial responses are
 * disabled. */
static bool check_response(struct view_querier *q, const struct responses *from, size_t i,
                           struct str *rest, struct err *err)
{
    const struct grpc_request *call = &from->v[i];
    *rest = buf_view(&call->messages);
    return call->ok || report_failure(q, from->of[i]->address, err_text(&call->err), err);
}

/* ---- a series ---- */

static bool chunks_of(const struct part *parts, size_t n, struct store_chunks *out, struct err *err)
{
    bool failed = false;
    for (size_t i = 0; i < n; i++) {
        struct str rest = parts[i].message;
        struct store_chunk c;
        while (store_chunk_next(&rest, &c, &failed))
            store_chunks_add(out, &c);
    }
    store_chunks_order(out);
    return !failed || err_set(err, ERR_INVALID, "a store sent a corrupt chunk");
}

/* Reads a series with interval deduplication. `how` holds the settings that all replicas share. */
static bool read_by_interval(const struct joined_series *s, struct view_series how, int64_t mint,
                             int64_t maxt, struct columns *out, struct err *err)
{
    struct view_series *replicas = mem_alloc_array(s->parts_count, sizeof *replicas);
    struct store_chunks *chunks = mem_alloc_array(s->parts_count, sizeof *chunks);
    size_t n = 0;
    bool ok = true;

    for (size_t i = 0, same; ok && i < s->parts_count; i += same) {
        for (same = 1;
             i + same < s->parts_count && s->parts[i + same].replica == s->parts[i].replica;)
            same++;
        ok = chunks_of(s->parts + i, same, &chunks[n], err);
        how.v = chunks[n].v;
        how.n = chunks[n].n;
        replicas[n++] = how;
    }

    ok = ok && view_replicas_read(replicas, n, mint, maxt, out, err);
    while (n)
        mem_free(chunks[--n].v);
    mem_free(chunks);
    mem_free(replicas);
    return ok;
}

static bool joined_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                        struct err *err)
{
    const struct joined_series *s = container_of(base, struct joined_series, base);
    struct view_series v = { .aggregate = s->aggregate,
                             .mint = s->q->base.mint,
                             .maxt = s->q->base.maxt,
                             .dedup = s->q->from->o.dedup && s->q->from->o.replica_labels.n,
                             .is_counter = s->is_counter };
    if (s->q->from->view->by_interval)
        return read_by_interval(s, v, mint, maxt, out, err);

    struct store_chunks chunks = { 0 };
    bool ok = chunks_of(s->parts, s->parts_count, &chunks, err);
    v.v = chunks.v;
    v.n = chunks.n;
    ok = ok && view_series_read(&v, mint, maxt, out, err);
    mem_free(chunks.v);
    return ok;
}

/* Visits the chunks without decoding them. Aggregates are encoded as in a downsampled block. */
static bool joined_chunks(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                          void *arg, struct err *err)
{
    const struct joined_series *s = container_of(base, struct joined_series, base);
    struct store_chunks chunks = { 0 };
    struct buf aggr = { 0 };
    bool ok = chunks_of(s->parts, s->parts_count, &chunks, err);
    const struct store_chunk *v = chunks.v;

    for (size_t i = 0; ok && i < chunks.n; i++) {
        const struct aggr_part *raw = &v[i].parts[STORE_RAW];
        struct encoded_chunk e = { v[i].mint, v[i].maxt, raw->encoding, raw->bytes };
        if (v[i].maxt < mint || v[i].mint > maxt)
            continue;
        if (raw->encoding == CHUNK_NONE) {
            struct aggr_chunk parts;
            memcpy(parts.parts, &v[i].parts[1], sizeof parts.parts);
            buf_reset(&aggr);
            aggr_chunk_encode(&parts, &aggr);
            e.encoding = CHUNK_AGGR;
            e.bytes = buf_view(&aggr);
        }
        ok = visit(arg, &e, err);
    }

    buf_deinit(&aggr);
    mem_free(chunks.v);
    return ok;
}

static const struct series_ops joined_ops = { .read = joined_read, .chunks = joined_chunks };

/* ---- selecting ---- */

struct gathering {
    struct view_querier *q;
    const struct endpoint *of;
    struct part *v;
    size_t n, capacity;
};

/* Removes replica labels, for stores that cannot remove them or were not asked to. */
static struct labels remove_labels(struct arena *a, struct labels ls, const struct str_list *gone)
{
    struct label *v = arena_alloc_array(a, ls.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (!str_list_has(gone, ls.v[i].name))
            v[n++] = ls.v[i];
    return (struct labels){ v, n };
}

static bool add_series(void *arg, const struct store_series *s, struct err *err)
{
    struct gathering *g = arg;
    const struct view_options *o = &g->q->from->o;
    if (g->q->base.arena->used_bytes >
        g->q->base.arena->limit_bytes - (g->q->base.arena->limit_bytes >> 4))
        return err_set(err, ERR_LIMIT, "too many series: the query exceeds its memory limit");

    MEM_RESERVE(g->v, g->capacity, g->n + 1);
    g->v[g->n] = (struct part){ s->labels, 0, s->message };
    if (o->dedup && (!g->of->info.strips_replicas || g->q->from->view->by_interval))
        g->v[g->n] = (struct part){ remove_labels(g->q->base.arena, s->labels, &o->replica_labels),
                                    labels_fingerprint(s->labels), s->message };
    g->n += store_shard_has(&o->shard, g->v[g->n].labels);
    return true;
}

static void add_warning(void *arg, struct str text)
{
    warn(((struct gathering *)arg)->q, text);
}

static bool gather(struct view_querier *q, const struct responses *a, struct gathering *g,
                   struct err *err)
{
    const struct store_frame_calls calls = { .series = add_series,
                                             .warning = add_warning,
                                             .arg = g };
    bool ok = true;
    for (size_t i = 0; ok && i < a->n; i++) {
        struct str rest, frame;
        g->of = a->of[i];
        ok = check_response(q, a, i, &rest, err);
        while (ok && grpc_next(&rest, &frame))
            ok = store_frame_read(q->base.arena, frame, &calls, err);
    }
    return ok;
}

static int by_labels(const void *x, const void *y)
{
    const struct part *a = x, *b = y;
    const int order = labels_cmp_prometheus(a->labels, b->labels);
    return order ? order : a->replica < b->replica ? -1 : a->replica > b->replica;
}

static bool set_next(struct series_set *base, struct series **s, struct err *err)
{
    struct joined_set *set = container_of(base, struct joined_set, base);
    (void)err;
    *s = set->at < set->n ? &set->v[set->at++].base : NULL;
    return true;
}
static const struct series_set_ops set_ops = { .next = set_next };

static struct series_set *join(struct view_querier *q, struct gathering *g, struct str function)
{
    struct joined_set *set = ARENA_NEW(q->base.arena, struct joined_set);
    struct part *v = arena_alloc_array(q->base.arena, g->n, sizeof *v);
    *set = (struct joined_set){ .base = { .ops = &set_ops },
                                .v = arena_alloc_array(q->base.arena, g->n, sizeof *set->v) };
    if (g->n) {
        qsort(g->v, g->n, sizeof *g->v, by_labels);
        memcpy(v, g->v, g->n * sizeof *v);
    }

    for (size_t i = 0, same; i < g->n; i += same) {
        for (same = 1; i + same < g->n && labels_eq(v[i].labels, v[i + same].labels);)
            same++;
        set->v[set->n++] = (struct joined_series){ .base = { &joined_ops, v[i].labels },
                                                   .q = q,
                                                   .parts = &v[i],
                                                   .parts_count = same,
                                                   .aggregate = view_aggregate_for(function),
                                                   .is_counter = view_aggregate_for(function) ==
                                                                     VIEW_AGGREGATE_COUNTER &&
                                                                 !str_starts(function, STR("x")) };
    }
    return &set->base;
}

static struct store_request request_of(const struct view_querier *q, const struct matchers *ms)
{
    const struct view_options *o = &q->from->o;
    struct store_request r = { .mint = q->base.mint, .maxt = q->base.maxt, .abort = !o->partial };
    if (ms)
        r.matchers = *ms;

    /* Every request for series, label names, label values or exemplars passes through here. */
    if (o->tenant.name.n) {
        struct matcher *v = arena_alloc_array(q->base.arena, r.matchers.n + 1, sizeof *v);
        for (size_t i = 0; i < r.matchers.n; i++)
            v[i] = r.matchers.v[i];
        v[r.matchers.n] =
            (struct matcher){ .op = MATCH_EQ, .name = o->tenant.name, .value = o->tenant.value };
        r.matchers = (struct matchers){ v, r.matchers.n + 1 };
    }

    if (o->dedup)
        r.without =
            (struct strs){ (struct str *)(uintptr_t)o->replica_labels.v, o->replica_labels.n };
    return r;
}

static bool view_select(struct querier *base, const struct matchers *ms,
                        const struct select_hints *hints, struct series_set **out, struct err *err)
{
    struct view_querier *q = querier_of(base);
    const struct view_options *o = &q->from->o;
    struct store_request r = request_of(q, ms);
    struct gathering g = { .q = q };

    if (hints)
        r.hints = *hints;
    if (o->only_samples)
        r.hints.function = STR_EMPTY;
    if (r.hints.mint || r.hints.maxt) {
        r.mint = r.hints.mint > r.mint ? r.hints.mint : r.mint;
        r.maxt = r.hints.maxt < r.maxt ? r.hints.maxt : r.maxt;
    }

    r.limit = r.hints.limit;
    r.skip_chunks = str_eq(r.hints.function, STR("series"));
    if (q->from->view->by_interval && !r.skip_chunks)
        r.without = (struct strs){ 0 };
    r.aggregates =
        o->aggregates ? o->aggregates : view_aggregates(view_aggregate_for(r.hints.function));
    r.resolution_ms = r.skip_chunks
                          ? INT64_MAX
                          : view_resolution(o->resolution_ms, r.hints.function, r.hints.range_ms);

    bool ok = call_stores(q, STORE_METHOD_SERIES, &r, err) && gather(q, q->responses, &g, err);
    if (ok)
        *out = join(q, &g, r.hints.function);
    mem_free(g.v);
    return ok;
}

/* ---- names and values ---- */

static bool query_label_strings(struct view_querier *q, enum store_method kind,
                                struct store_request *r, struct strs *out, struct err *err)
{
    /* Users are also shown the replica labels. */
    if (!q->from->o.aggregates && !q->from->o.external)
        r->without = (struct strs){ 0 };
    size_t count = 0;
    if (!call_stores(q, kind, r, err))
        return false;

    const struct responses a = *q->responses;
    struct strs *parts = arena_alloc_array(q->base.arena, a.n, sizeof *parts);
    for (size_t i = 0; i < a.n; i++) {
        struct str rest, message;
        struct strs warnings = { 0 };
        if (!check_response(q, &a, i, &rest, err) ||
            (grpc_next(&rest, &message) &&
             !store_texts_read(q->base.arena, message, &parts[i], &warnings, err)))
            return false;
        for (size_t k = 0; k < warnings.n; k++)
            warn(q, warnings.v[k]);
        count += parts[i].n;
    }

    *out = (struct strs){ arena_alloc_array(q->base.arena, count, sizeof *out->v), 0 };
    for (size_t i = 0; i < a.n; i++)
        for (size_t k = 0; k < parts[i].n; k++)
            out->v[out->n++] = parts[i].v[k];
    out->n = str_sort_unique(out->v, out->n, r->limit);
    return true;
}

static bool view_values(struct querier *base, struct str name, const struct matchers *ms,
                        size_t limit, struct strs *out, struct err *err)
{
    struct view_querier *q = querier_of(base);
    struct store_request r = request_of(q, ms);
    r.label = name;
    r.limit = limit;
    return query_label_strings(q, STORE_METHOD_LABEL_VALUES, &r, out, err);
}

static bool view_names(struct querier *base, const struct matchers *ms, size_t limit,
                       struct strs *out, struct err *err)
{
    struct view_querier *q = querier_of(base);
    struct store_request r = request_of(q, ms);
    r.limit = limit;
    return query_label_strings(q, STORE_METHOD_LABEL_NAMES, &r, out, err);
}

/* ---- exemplars ---- */

static bool is_external(const struct endpoints_view *all, struct str name)
{
    for (size_t i = 0; i < all->n; i++)
        for (size_t k = 0; k < all->v[i].info.spans_count; k++)
            if (labels_has(all->v[i].info.spans[k].labels, name))
                return true;
    return false;
}

/* Builds an Exemplars request in the query's arena. Prometheus stores series without external
 * labels, so matchers on those are omitted here and applied to the response. */
static Thanos__ExemplarsRequest exemplars_request(const struct view_querier *q,
                                                  const struct matchers *ms)
{
    struct buf query = { 0 };
    buf_c(&query, "{__name__!=\"\"");
    for (size_t i = 0; i < ms->n; i++) {
        if (is_external(q->endpoints, ms->v[i].name))
            continue;
        buf_byte(&query, ',');
        matcher_write(&query, &ms->v[i]);
    }
    buf_byte(&query, '}');

    Thanos__ExemplarsRequest request = THANOS__EXEMPLARS_REQUEST__INIT;
    request.query = proto_from_str(arena_str_take(q->base.arena, &query));
    request.start = q->base.mint > 0 ? q->base.mint : 0;
    request.end = q->base.maxt < YEAR_10000_MS ? q->base.maxt : YEAR_10000_MS;
    return request;
}

static bool view_exemplars(struct querier *base, const struct matchers *sets, size_t sets_count,
                           struct exemplar_series **out, size_t *n, struct err *err)
{
    struct view_querier *q = querier_of(base);
    struct view_exemplars all = { .arena = base->arena,
                                  .replica_labels = q->from->o.dedup ? q->from->o.replica_labels
                                                                     : (struct str_list){ 0 } };
    for (size_t i = 0; i < sets_count && !q->from->o.only_samples; i++) {
        struct matchers ms = request_of(q, &sets[i]).matchers;
        if (!selector_labels_match(base->arena, q->from->view->selector_labels, &ms))
            continue;
        const Thanos__ExemplarsRequest request = exemplars_request(q, &ms);
        struct view_api_result t;
        if (!view_api_request(q->from->view, &q->fanout, METADATA_API_EXEMPLARS, &request.base, &t,
                              err)) {
            mem_free(all.v);
            return false;
        }
        for (size_t k = 0; k < t.n; k++)
            view_exemplars_add(&all, (const Thanos__ExemplarData *)t.v[k], &ms);
        for (size_t k = 0; k < t.warnings.n; k++)
            warn(q, t.warnings.v[k]);
    }

    view_exemplars_finish(&all, out, n);
    return !q->from->view->exemplars_abort || q->warnings_count == 0 ||
           err_set(err, ERR_INVALID, "%.*s", STR_ARG(q->warnings[0]));
}

/* ---- the storage ---- */

static void view_close(struct querier *base)
{
    struct view_querier *q = querier_of(base);
    for (struct responses *a = q->responses; a; a = a->next)
        for (size_t i = 0; i < a->n; i++)
            buf_deinit(&a->v[i].messages);
    mem_free(q->warnings);
    endpoints_release(q->endpoints);
}

static const struct querier_ops querier_ops = {
    .select = view_select,
    .label_values = view_values,
    .label_names = view_names,
    .exemplars = view_exemplars,
    .close = view_close,
    .warnings = view_warnings,
};

static bool view_open(struct storage *base, struct arena *a, int64_t mint, int64_t maxt,
                      struct querier **out, struct err *err)
{
    const struct request_storage *s = container_of(base, struct request_storage, base);
    struct view_querier *q = ARENA_NEW(a, struct view_querier);
    (void)err;
    *q = (struct view_querier){
        .base = { .ops = &querier_ops, .arena = a, .mint = mint, .maxt = maxt },
        .from = s,
        .fanout = view_fanout(s->view, a, s->o.interrupt),
        .endpoints = endpoints_acquire(s->view->endpoints)
    };
    *out = &q->base;
    return true;
}

static bool no_appender(struct storage *st, const struct append_options *o, struct appender **a,
                        struct err *err)
{
    (void)st;
    (void)o;
    (void)a;
    return err_set(err, ERR_UNAVAILABLE, "other stores cannot be written to");
}

static bool view_start_time(struct storage *base, int64_t *t)
{
    const struct request_storage *s = container_of(base, struct request_storage, base);
    struct endpoints_view *v = endpoints_acquire(s->view->endpoints);
    *t = INT64_MAX;
    for (size_t i = 0; i < v->n; i++)
        if (v->v[i].known && v->v[i].info.has_store && v->v[i].info.mint < *t)
            *t = v->v[i].info.mint;
    endpoints_release(v);
    return *t != INT64_MAX;
}

static const struct storage_ops storage_ops = { .querier = view_open,
                                                .appender = no_appender,
                                                .start_time = view_start_time };

struct fanout view_fanout(const struct view *v, struct arena *a, struct fanout_interrupt interrupt)
{
    return (struct fanout){
        .endpoints = v->endpoints, .client = v->client, .arena = a, .interrupt = interrupt
    };
}

struct storage *view_storage(const struct view *v, struct arena *a, const struct view_options *o)
{
    struct request_storage *s = ARENA_NEW(a, struct request_storage);
    *s = (struct request_storage){ .base = { &storage_ops }, .view = v, .o = *o };
    return &s->base;
}
