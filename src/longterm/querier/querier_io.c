/* Implements the storage interface over remote stores. A select calls the matching stores, sorts
 * the returned series by their labels without replica labels, and joins equal ones. Chunks are
 * decoded and deduplicated only when a series is read. */
#include "longterm/querier/querier_io.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "longterm/querier/dedup.h"
#include "longterm/querier/exemplars_int.h"
#include "longterm/querier/fill.h"
#include "longterm/querier/metadata_apis_io.h"

#include <stdlib.h>

/* Later times cannot be represented in an exemplar query. */
#define YEAR_10000_MS INT64_C(253402300800000)

struct request_storage {
    struct storage base;
    const struct view *view;
    struct view_options options;
    struct responses *unsent; /* The requests that have been prepared but not sent. */
};

/* The calls for one request. Their responses live until the querier is closed, because series point
 * into them. */
struct responses {
    struct responses *next, *next_unsent;
    struct grpc_request *calls;
    const struct endpoint **endpoints; /* The endpoint of each call. */
    size_t n;
};

struct view_querier {
    struct querier base;
    struct request_storage *storage;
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
struct selector_needs { /* How the series of one select are read. */
    enum view_aggregate aggregate;
    bool is_counter;
    struct view_fill fill;
    int64_t warn_above_ms; /* A coarser resolution was not requested, and changes the result. */
};
struct joined_series { /* The parts from all stores that have the same labels. */
    struct series base;
    struct view_querier *querier;
    const struct part *parts;
    size_t parts_count;
    const struct selector_needs *needs;
};
struct joined_set {
    struct series_set base;
    struct joined_series *v;
    size_t n, position;
};

static struct view_querier *querier_of(const struct querier *q)
{
    return (struct view_querier *)(void *)((char *)discard_const(q) -
                                           offsetof(struct view_querier, base));
}

/* ---- warnings ---- */

static void record_warning(struct view_querier *querier, struct str text)
{
    if (str_among(querier->warnings, querier->warnings_count, text))
        return;
    MEM_RESERVE(querier->warnings, querier->warnings_capacity, querier->warnings_count + 1);
    querier->warnings[querier->warnings_count++] = arena_str(querier->base.arena, text);
}

static struct strs view_warnings(const struct querier *base)
{
    const struct view_querier *querier = querier_of(base);
    return (struct strs){ querier->warnings, querier->warnings_count };
}

/* ---- selecting stores ---- */

static bool matches_store_filter(const struct view_options *options, struct str address)
{
    const struct label l = { STR("__address__"), address };
    for (size_t i = 0; i < options->store_match_count; i++)
        if (matchers_match(&options->store_match[i], (struct labels){ &l, 1 }))
            return true;
    return options->store_match_count == 0;
}

/* Returns whether the endpoint may have matching series in [mint, maxt]. An endpoint that has
 * not announced its data is included, to report its failure. */
static bool should_query(const struct view_querier *querier, const struct endpoint *endpoint,
                         const struct matchers *matchers, int64_t mint, int64_t maxt)
{
    /* An endpoint that announces no label sets may have any series. */
    bool may_match = endpoint->info.spans_count == 0;
    if (!matches_store_filter(&querier->storage->options, endpoint->address))
        return false;
    if (!endpoint->known)
        return true;
    for (size_t i = 0; !may_match && i < endpoint->info.spans_count; i++)
        may_match = !matchers || matchers_allow_external(matchers, endpoint->info.spans[i].labels);
    return may_match && endpoint->info.has_store && mint <= endpoint->info.maxt &&
           maxt >= endpoint->info.mint;
}

/* ---- sending requests ---- */

/* Reports a failed store as a warning or, if partial responses are disabled, fails. */
static bool report_failure(struct view_querier *querier, struct str address, struct str reason,
                           struct err *err)
{
    struct str text = arena_printf(querier->base.arena, "receive from %.*s: %.*s", STR_ARG(address),
                                   STR_ARG(reason));
    if (!querier->storage->options.partial)
        return err_set(err, ERR_INVALID, "%.*s", STR_ARG(text));
    record_warning(querier, text);
    return true;
}

/* Encodes the request with additional matchers, in the query's arena. */
static struct str encode_request(struct view_querier *querier, enum store_method method,
                                 struct store_request request, const struct matchers *more)
{
    struct buf message = { 0 };
    struct matcher *combined =
        arena_alloc_array(querier->base.arena, request.matchers.n + more->n, sizeof *combined);
    for (size_t i = 0; i < request.matchers.n + more->n; i++)
        combined[i] =
            i < request.matchers.n ? request.matchers.v[i] : more->v[i - request.matchers.n];
    request.matchers = (struct matchers){ combined, request.matchers.n + more->n };
    store_request_write(&message, method, &request);
    return arena_str_take(querier->base.arena, &message);
}

/* Fails if the querier has no endpoint that it could send a request to. */
static bool require_endpoint(struct view_querier *querier, struct err *err)
{
    const struct endpoints_view *all = querier->endpoints;
    for (size_t i = 0; i < all->n; i++)
        if (all->v[i].targets.n)
            return true;
    return all->n ? report_failure(querier, all->v[0].address, all->v[0].error, err)
                  : err_set(err, ERR_INVALID,
                            "no StoreAPI endpoints are known and partial responses are disabled");
}

/* Prepares the calls to the selected stores, as the first element of querier->responses. */
static bool prepare_calls(struct view_querier *querier, enum store_method method,
                          struct store_request *request, struct err *err)
{
    struct responses *out = ARENA_NEW(querier->base.arena, struct responses);
    const struct endpoints_view *all = querier->endpoints;
    *out = (struct responses){
        .next = querier->responses,
        .calls = arena_alloc_array(querier->base.arena, all->n, sizeof *out->calls),
        .endpoints = arena_alloc_array(querier->base.arena, all->n, sizeof *out->endpoints)
    };
    querier->responses = out;

    const bool had_matchers = request->matchers.n > 0;
    /* If the matchers exclude this querier's --selector-label, the result is empty. */
    if (!matchers_strip_external(querier->base.arena, &request->matchers,
                                 querier->storage->view->selector_labels, &request->matchers))
        return true;
    if (method == STORE_METHOD_SERIES && had_matchers && request->matchers.n == 0)
        return err_set(err, ERR_INVALID, "no matchers specified (excluding selector labels)");
    if (!querier->storage->options.partial && !require_endpoint(querier, err))
        return false;

    const struct str common = encode_request(querier, method, *request, &(struct matchers){ 0 });
    for (size_t i = 0; i < all->n; i++) {
        const struct endpoint *endpoint = &all->v[i];
        if (!should_query(querier, endpoint, &request->matchers, request->mint, request->maxt))
            continue;

        /* fanout_call() reports the health check's error for an unhealthy endpoint. Without partial
         * responses, one that is not strict must not even cause a warning, because a Thanos
         * querier above this one would turn it into an error. */
        if (endpoint->error.n && !querier->storage->options.partial && !endpoint->strict)
            continue;
        out->endpoints[out->n] = endpoint;
        out->calls[out->n++] =
            (struct grpc_request){ .message = endpoint->selected.n
                                                  ? encode_request(querier, method, *request,
                                                                   &endpoint->selected)
                                                  : common,
                                   .method = store_method_paths[method],
                                   .timeout_ms = querier->storage->view->timeout_ms,
                                   .idle_timeout_ms = querier->storage->view->idle_timeout_ms };
    }

    out->next_unsent = querier->storage->unsent;
    querier->storage->unsent = out;
    return true;
}

/* Sends all prepared calls of the querier's storage concurrently, and waits for them. */
static bool send_calls(struct view_querier *querier, struct err *err)
{
    struct responses *unsent = querier->storage->unsent;
    if (!unsent)
        return true;
    querier->storage->unsent = NULL;

    size_t count = 0, at = 0;
    for (const struct responses *r = unsent; r; r = r->next_unsent)
        count += r->n;
    struct grpc_request *calls = arena_alloc_array(querier->base.arena, count, sizeof *calls);
    const struct endpoint **to = arena_alloc_array(querier->base.arena, count, sizeof *to);
    for (struct responses *r = unsent; r; r = r->next_unsent) {
        for (size_t i = 0; i < r->n; i++) {
            calls[at + i] = r->calls[i];
            to[at + i] = r->endpoints[i];
        }
        r->calls = calls + at;
        at += r->n;
    }
    return fanout_call(&querier->fanout, to, calls, count, err);
}

/* Sets *rest to the messages of call i. Fails if the call failed and partial responses are
 * disabled. */
static bool check_response(struct view_querier *querier, const struct responses *from, size_t i,
                           struct str *rest, struct err *err)
{
    const struct grpc_request *call = &from->calls[i];
    *rest = buf_view(&call->messages);
    return call->ok ||
           report_failure(querier, from->endpoints[i]->address, err_text(&call->err), err);
}

/* ---- a series ---- */

/* Collects the chunks of the parts, sorted and without duplicates. The caller frees out->v. */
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

/* Reads a series with interval deduplication. `settings` holds the settings that all replicas
 * share. */
static bool read_by_interval(const struct joined_series *series, struct view_series settings,
                             int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    struct view_series *replicas = mem_alloc_array(series->parts_count, sizeof *replicas);
    struct store_chunks *chunks = mem_alloc_array(series->parts_count, sizeof *chunks);
    size_t n = 0;
    bool ok = true;

    /* The parts are sorted by replica. */
    for (size_t i = 0, same; ok && i < series->parts_count; i += same) {
        same = 1;
        while (i + same < series->parts_count &&
               series->parts[i + same].replica == series->parts[i].replica)
            same++;
        ok = chunks_of(series->parts + i, same, &chunks[n], err);
        settings.chunks = chunks[n].v;
        settings.chunks_count = chunks[n].n;
        replicas[n++] = settings;
    }

    ok = ok && view_replicas_read(replicas, n, mint, maxt, out, err);
    while (n)
        mem_free(chunks[--n].v);
    mem_free(chunks);
    mem_free(replicas);
    return ok;
}

/* Reads the samples of all replicas as one series. `input` has the chunks of all of them. */
static bool read_replicas(const struct joined_series *series, const struct view_series *input,
                          int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    return series->querier->storage->view->by_interval
               ? read_by_interval(series, *input, mint, maxt, out, err)
               : view_series_read(input, mint, maxt, out, err);
}

static bool joined_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                        struct err *err)
{
    const struct joined_series *series = container_of(base, struct joined_series, base);
    struct view_querier *querier = series->querier;
    const struct selector_needs *needs = series->needs;
    struct store_chunks chunks = { 0 };
    bool ok = chunks_of(series->parts, series->parts_count, &chunks, err);
    struct view_series input = { .chunks = chunks.v,
                                 .chunks_count = chunks.n,
                                 .aggregate = needs->aggregate,
                                 .mint = querier->base.mint,
                                 .maxt = querier->base.maxt,
                                 .dedup = querier->storage->options.dedup &&
                                          querier->storage->options.replica_labels.n,
                                 .is_counter = needs->is_counter };

    /* A store sends coarser data than was requested if it has no other. */
    int64_t coarsest_ms = 0;
    for (size_t i = 0; i < chunks.n; i++)
        coarsest_ms = max_i64(view_chunk_resolution(&chunks.v[i]), coarsest_ms);
    if (coarsest_ms > needs->warn_above_ms)
        record_warning(querier, view_resolution_warning(coarsest_ms));

    if (ok && view_fill_applies(&needs->fill, coarsest_ms)) {
        struct columns points = { .account = out->account };
        view_fill_widen(&input.mint, &input.maxt);
        ok = read_replicas(series, &input, input.mint, input.maxt, &points, err) &&
             view_fill_points(&needs->fill, &chunks, &points, max_i64(mint, querier->base.mint),
                              min_i64(maxt, querier->base.maxt), out, err);
        columns_deinit(&points);
    } else if (ok) {
        ok = read_replicas(series, &input, mint, maxt, out, err);
    }
    mem_free(chunks.v);
    return ok;
}

/* Visits the chunks without decoding them. Aggregates are encoded as in a downsampled block. */
static bool joined_chunks(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                          void *arg, struct err *err)
{
    const struct joined_series *series = container_of(base, struct joined_series, base);
    struct store_chunks chunks = { 0 };
    struct buf aggr = { 0 };
    bool ok = chunks_of(series->parts, series->parts_count, &chunks, err);
    const struct store_chunk *sorted = chunks.v;

    for (size_t i = 0; ok && i < chunks.n; i++) {
        const struct aggr_part *raw = &sorted[i].parts[STORE_RAW];
        struct encoded_chunk encoded = { sorted[i].mint, sorted[i].maxt, raw->encoding,
                                         raw->bytes };
        if (sorted[i].maxt < mint || sorted[i].mint > maxt)
            continue;
        if (raw->encoding == CHUNK_NONE) {
            struct aggr_chunk parts;
            memcpy(parts.parts, &sorted[i].parts[1], sizeof parts.parts);
            buf_reset(&aggr);
            aggr_chunk_encode(&parts, &aggr);
            encoded.encoding = CHUNK_AGGR;
            encoded.bytes = buf_view(&aggr);
        }
        ok = visit(arg, &encoded, err);
    }

    buf_deinit(&aggr);
    mem_free(chunks.v);
    return ok;
}

/* Counter values and the choice of a replica depend on all earlier samples, as in Thanos. */
static const struct series_ops joined_ops = { .read = joined_read,
                                              .chunks = joined_chunks,
                                              .reads_whole = true };

/* ---- selecting ---- */

/* Collects the series of all responses to one request. */
struct collector {
    struct view_querier *querier;
    const struct endpoint *endpoint; /* The sender of the response that is being read. */
    struct part *parts;
    size_t n, capacity;
    struct query_charge charge; /* For the parts and for what join_series() will allocate. */
};

static bool on_series(void *arg, const struct store_series *series, struct err *err)
{
    struct collector *collector = arg;
    const struct view_options *options = &collector->querier->storage->options;
    struct arena *arena = collector->querier->base.arena;

    /* Stop a sixteenth short of the limit, so that the next series can still be decoded. */
    if (arena->used_bytes > arena->limit_bytes - arena->limit_bytes / 16)
        return err_set(err, ERR_LIMIT, "too many series: the query exceeds its memory limit");

    struct part part = { .labels = series->labels, .message = series->message };
    /* The series still has its replica labels if the store cannot remove them, or if deduplication
     * by interval did not ask it to. */
    if (options->dedup && (!collector->endpoint->info.strips_replicas ||
                           collector->querier->storage->view->by_interval)) {
        part.labels = labels_without(arena, series->labels, options->replica_labels);
        part.replica = labels_fingerprint(series->labels);
    }
    if (!query_charge_add(&collector->charge, 2 * sizeof part + sizeof(struct joined_series), err))
        return false;
    if (store_shard_has(&options->shard, part.labels)) {
        MEM_RESERVE(collector->parts, collector->capacity, collector->n + 1);
        collector->parts[collector->n++] = part;
    }
    return true;
}

static void on_warning(void *arg, struct str text)
{
    record_warning(((struct collector *)arg)->querier, text);
}

static bool collect_series(struct view_querier *querier, const struct responses *responses,
                           struct collector *collector, struct err *err)
{
    const struct store_frame_calls calls = { .series = on_series,
                                             .warning = on_warning,
                                             .arg = collector };
    bool ok = true;
    for (size_t i = 0; ok && i < responses->n; i++) {
        struct str rest, frame;
        collector->endpoint = responses->endpoints[i];
        ok = check_response(querier, responses, i, &rest, err);
        while (ok && grpc_next(&rest, &frame))
            ok = store_frame_read(querier->base.arena, frame, &calls, err);
    }
    return ok;
}

static int compare_parts(const void *x, const void *y)
{
    const struct part *a = x, *b = y;
    const int order = labels_cmp_prometheus(a->labels, b->labels);
    if (order != 0)
        return order;
    return a->replica < b->replica ? -1 : a->replica > b->replica;
}

static bool set_next(struct series_set *base, struct series **s, struct err *err)
{
    struct joined_set *set = container_of(base, struct joined_set, base);
    (void)err;
    *s = set->position < set->n ? &set->v[set->position++].base : NULL;
    return true;
}
static const struct series_set_ops set_ops = { .next = set_next };

/* Sorts the collected parts, and returns a set with one series for each distinct label set. */
static struct series_set *join_series(struct view_querier *querier, struct collector *collector,
                                      const struct selector_needs *needs)
{
    struct joined_set *set = ARENA_NEW(querier->base.arena, struct joined_set);
    struct part *parts = arena_alloc_array(querier->base.arena, collector->n, sizeof *parts);
    *set = (struct joined_set){ .base = { .ops = &set_ops },
                                .v = arena_alloc_array(querier->base.arena, collector->n,
                                                       sizeof *set->v) };
    if (collector->n) {
        qsort(collector->parts, collector->n, sizeof *collector->parts, compare_parts);
        memcpy(parts, collector->parts, collector->n * sizeof *parts);
    }

    for (size_t i = 0, same; i < collector->n; i += same) {
        same = 1;
        while (i + same < collector->n && labels_eq(parts[i].labels, parts[i + same].labels))
            same++;
        set->v[set->n++] = (struct joined_series){ .base = { &joined_ops, parts[i].labels },
                                                   .querier = querier,
                                                   .parts = &parts[i],
                                                   .parts_count = same,
                                                   .needs = needs };
    }
    return &set->base;
}

static struct store_request request_of(const struct view_querier *querier,
                                       const struct matchers *matchers)
{
    const struct view_options *options = &querier->storage->options;
    struct store_request request = { .mint = querier->base.mint,
                                     .maxt = querier->base.maxt,
                                     .abort = !options->partial };
    if (matchers)
        request.matchers = *matchers;

    /* Every request for series, label names, label values or exemplars passes through here. */
    if (options->tenant.name.n) {
        struct matcher *combined =
            arena_alloc_array(querier->base.arena, request.matchers.n + 1, sizeof *combined);
        for (size_t i = 0; i < request.matchers.n; i++)
            combined[i] = request.matchers.v[i];
        combined[request.matchers.n] = (struct matcher){ .op = MATCH_EQ,
                                                         .name = options->tenant.name,
                                                         .value = options->tenant.value };
        request.matchers = (struct matchers){ combined, request.matchers.n + 1 };
    }

    if (options->dedup)
        request.without =
            (struct strs){ discard_const(options->replica_labels.v), options->replica_labels.n };
    return request;
}

/* The result of a select, whose responses may not have arrived yet. */
struct requested_set {
    struct series_set base;
    struct view_querier *querier;
    struct responses *responses;
    struct selector_needs needs;
    struct series_set *joined; /* NULL until the responses have been read. */
    struct err failure;
};

/* Waits for the responses of the set and joins their series, unless that has been done. */
static bool await_series(struct requested_set *set, struct err *err)
{
    if (!set->joined && set->failure.code == ERR_NONE) {
        struct collector collector = { .querier = set->querier,
                                       .charge.arena = set->querier->base.arena };
        if (send_calls(set->querier, &set->failure) &&
            collect_series(set->querier, set->responses, &collector, &set->failure))
            set->joined = join_series(set->querier, &collector, &set->needs);
        mem_free(collector.parts);
        query_charge_remove(&collector.charge, collector.charge.bytes);
    }
    return set->joined || err_copy(err, &set->failure);
}

static bool requested_set_next(struct series_set *base, struct series **series, struct err *err)
{
    struct requested_set *set = container_of(base, struct requested_set, base);
    *series = NULL;
    return await_series(set, err) && series_set_next(set->joined, series, err);
}
static const struct series_set_ops requested_set_ops = { .next = requested_set_next };

/* The values for xrate() and xincrease() are not adjusted between replicas. */
static struct selector_needs needs_of(const struct store_request *request)
{
    const struct select_hints *hints = &request->hints;
    const enum view_aggregate aggregate = view_aggregate_for(hints->function);
    return (struct selector_needs){
        .aggregate = aggregate,
        .is_counter = aggregate == VIEW_AGGREGATE_COUNTER && !str_starts(hints->function, STR("x")),
        .fill = view_fill_for(hints, request->resolution_ms),
        .warn_above_ms = max_i64(request->resolution_ms, view_adequate_resolution(hints)),
    };
}

static bool view_select(struct querier *base, const struct matchers *matchers,
                        const struct select_hints *hints, struct series_set **out, struct err *err)
{
    struct view_querier *querier = querier_of(base);
    const struct view_options *options = &querier->storage->options;
    struct store_request request = request_of(querier, matchers);

    if (hints)
        request.hints = *hints;
    /* The hints have no time range if both bounds are 0. */
    if (request.hints.mint || request.hints.maxt) {
        request.mint = max_i64(request.hints.mint, request.mint);
        request.maxt = min_i64(request.hints.maxt, request.maxt);
    }

    request.limit = request.hints.limit;
    /* The pseudo-function "series" marks a request that needs only labels. */
    request.skip_chunks = str_eq(request.hints.function, STR("series"));
    /* Deduplication by interval needs the replica labels to tell the replicas apart. */
    if (querier->storage->view->by_interval && !request.skip_chunks)
        request.without = (struct strs){ 0 };
    request.aggregates = options->aggregates
                             ? options->aggregates
                             : view_aggregates(view_aggregate_for(request.hints.function));
    request.resolution_ms = request.skip_chunks
                                ? INT64_MAX
                                : view_resolution(options->resolution_ms, request.hints.function,
                                                  request.hints.range_ms);

    if (!prepare_calls(querier, STORE_METHOD_SERIES, &request, err))
        return false;

    struct requested_set *set = ARENA_NEW(base->arena, struct requested_set);
    *set = (struct requested_set){ .base.ops = &requested_set_ops,
                                   .querier = querier,
                                   .responses = querier->responses,
                                   .needs = needs_of(&request) };
    *out = &set->base;
    return options->batches_selects || await_series(set, err);
}

/* ---- names and values ---- */

/* Sends a LabelNames or LabelValues request, and returns the sorted union of the responses. */
static bool query_label_strings(struct view_querier *querier, enum store_method method,
                                struct store_request *request, struct strs *out, struct err *err)
{
    /* Users see the replica labels among the names and values. They are removed only for a
     * higher-level querier (`aggregates` is set). */
    if (!querier->storage->options.aggregates)
        request->without = (struct strs){ 0 };
    size_t count = 0;
    if (!prepare_calls(querier, method, request, err) || !send_calls(querier, err))
        return false;

    const struct responses responses = *querier->responses;
    struct strs *parts = arena_alloc_array(querier->base.arena, responses.n, sizeof *parts);
    for (size_t i = 0; i < responses.n; i++) {
        struct str rest, message;
        struct strs warnings = { 0 };
        if (!check_response(querier, &responses, i, &rest, err) ||
            (grpc_next(&rest, &message) &&
             !store_texts_read(querier->base.arena, message, &parts[i], &warnings, err)))
            return false;
        for (size_t k = 0; k < warnings.n; k++)
            record_warning(querier, warnings.v[k]);
        count += parts[i].n;
    }

    *out = (struct strs){ arena_alloc_array(querier->base.arena, count, sizeof *out->v), 0 };
    for (size_t i = 0; i < responses.n; i++)
        for (size_t k = 0; k < parts[i].n; k++)
            out->v[out->n++] = parts[i].v[k];
    out->n = str_sort_unique(out->v, out->n, request->limit);
    return true;
}

static bool view_values(struct querier *base, struct str name, const struct matchers *matchers,
                        size_t limit, struct strs *out, struct err *err)
{
    struct view_querier *querier = querier_of(base);
    struct store_request request = request_of(querier, matchers);
    request.label = name;
    request.limit = limit;
    return query_label_strings(querier, STORE_METHOD_LABEL_VALUES, &request, out, err);
}

static bool view_names(struct querier *base, const struct matchers *matchers, size_t limit,
                       struct strs *out, struct err *err)
{
    struct view_querier *querier = querier_of(base);
    struct store_request request = request_of(querier, matchers);
    request.limit = limit;
    return query_label_strings(querier, STORE_METHOD_LABEL_NAMES, &request, out, err);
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
static Thanos__ExemplarsRequest exemplars_request(const struct view_querier *querier,
                                                  const struct matchers *matchers)
{
    struct buf query = { 0 };
    /* This matcher keeps the selector valid even if all others are omitted. */
    buf_c(&query, "{__name__!=\"\"");
    for (size_t i = 0; i < matchers->n; i++) {
        if (is_external(querier->endpoints, matchers->v[i].name))
            continue;
        buf_byte(&query, ',');
        matcher_write(&query, &matchers->v[i]);
    }
    buf_byte(&query, '}');

    Thanos__ExemplarsRequest request = THANOS__EXEMPLARS_REQUEST__INIT;
    request.query = proto_from_str(arena_str_take(querier->base.arena, &query));
    request.start = max_i64(querier->base.mint, 0);
    request.end = min_i64(querier->base.maxt, YEAR_10000_MS);
    return request;
}

static bool view_exemplars(struct querier *base, const struct matchers *sets, size_t sets_count,
                           struct exemplar_series **out, size_t *n, struct err *err)
{
    struct view_querier *querier = querier_of(base);
    struct view_exemplars all = { .arena = base->arena,
                                  .replica_labels = querier->storage->options.dedup
                                                        ? querier->storage->options.replica_labels
                                                        : (struct str_list){ 0 } };
    for (size_t i = 0; i < sets_count; i++) {
        struct matchers matchers = request_of(querier, &sets[i]).matchers;
        if (!matchers_strip_external(base->arena, &matchers,
                                     querier->storage->view->selector_labels, &matchers))
            continue;
        const Thanos__ExemplarsRequest request = exemplars_request(querier, &matchers);
        struct view_api_result result;
        if (!view_api_request(querier->storage->view, &querier->fanout, METADATA_API_EXEMPLARS,
                              &request.base, &result, err)) {
            mem_free(all.v);
            return false;
        }
        for (size_t k = 0; k < result.n; k++)
            view_exemplars_add(&all, (const Thanos__ExemplarData *)result.v[k], &matchers);
        for (size_t k = 0; k < result.warnings.n; k++)
            record_warning(querier, result.warnings.v[k]);
    }

    view_exemplars_finish(&all, out, n);
    if (querier->storage->view->exemplars_abort && querier->warnings_count > 0)
        return err_set(err, ERR_INVALID, "%.*s", STR_ARG(querier->warnings[0]));
    return true;
}

/* ---- the storage ---- */

static void view_close(struct querier *base)
{
    struct view_querier *querier = querier_of(base);
    for (struct responses *responses = querier->responses; responses; responses = responses->next)
        for (size_t i = 0; i < responses->n; i++)
            fanout_free_response(&responses->calls[i]);
    mem_free(querier->warnings);
    endpoints_release(querier->endpoints);
}

static const struct querier_ops querier_ops = {
    .select = view_select,
    .label_values = view_values,
    .label_names = view_names,
    .exemplars = view_exemplars,
    .close = view_close,
    .warnings = view_warnings,
};

static bool view_open(struct storage *base, struct arena *arena, int64_t mint, int64_t maxt,
                      struct querier **out, struct err *err)
{
    struct request_storage *s = container_of(base, struct request_storage, base);
    struct view_querier *querier = ARENA_NEW(arena, struct view_querier);
    (void)err;
    *querier = (struct view_querier){
        .base = { .ops = &querier_ops, .arena = arena, .mint = mint, .maxt = maxt },
        .storage = s,
        .fanout = view_fanout(s->view, arena),
        .endpoints = endpoints_acquire(s->view->endpoints)
    };
    *out = &querier->base;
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
    struct endpoints_view *snapshot = endpoints_acquire(s->view->endpoints);
    *t = INT64_MAX;
    for (size_t i = 0; i < snapshot->n; i++)
        if (snapshot->v[i].known && snapshot->v[i].info.has_store && snapshot->v[i].info.mint < *t)
            *t = snapshot->v[i].info.mint;
    endpoints_release(snapshot);
    return *t != INT64_MAX;
}

static const struct storage_ops storage_ops = { .querier = view_open,
                                                .appender = no_appender,
                                                .start_time = view_start_time };

struct fanout view_fanout(const struct view *view, struct arena *arena)
{
    return (struct fanout){
        .endpoints = view->endpoints, .client = view->client, .arena = arena, .charge.arena = arena
    };
}

struct storage *view_storage(const struct view *view, struct arena *arena,
                             const struct view_options *options)
{
    struct request_storage *s = ARENA_NEW(arena, struct request_storage);
    *s = (struct request_storage){ .base = { &storage_ops }, .view = view, .options = *options };
    return &s->base;
}
