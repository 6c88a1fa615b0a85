/* Serves StoreAPI calls. A Series call first collects and sorts the labels of all series. It then
 * reads and sends their chunks a few series at a time, so that memory use depends on labels and not
 * on samples. Hundreds of blocks may contain the same series, so equal series are joined during
 * collection, and their labels are stored and sorted once. */
#include "longterm/storeapi/serve.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"
#include "tsdb/block/chunkenc/chunk.h"

/* gRPC status codes, as in io/grpc/grpc_server.h. */
enum {
    OK = 0,
    CANCELLED = 1,
    UNKNOWN = 2,
    INVALID_ARGUMENT = 3,
    RESOURCE_EXHAUSTED = 8,
    UNIMPLEMENTED = 12,
    UNAVAILABLE = 14
};

/* Consecutive series are adjacent within a part, so a tile of several rows is read from one part
 * before the next. */
#define TILE_ROWS 32

/* A tile has fewer rows if the previous one exceeded this size. */
#define TILE_BYTES ((size_t)1 << 20)

struct row { /* One series of the response. */
    struct labels labels;
    struct series **series; /* The series in each part that has it. */
    size_t n, capacity;
    size_t sequence;      /* The insertion order, which keeps the sort stable. */
    struct row *follower; /* The row that followed this one in the last part that contained it. */
    struct row *next_collision; /* The next row with the same fingerprint. */
};
struct row_chunks { /* The encoded chunks of a row. */
    struct store_call *call;
    struct buf bytes;
    int64_t last_mint;
    bool out_of_order;
};

/* The state of one call. */
struct store_call {
    const struct store_source *source;
    struct store_request request;
    struct arena arena;
    struct store_part *parts;
    size_t parts_count;
    struct strs warnings;

    /* Collecting the series. */
    struct row **rows;
    size_t rows_count, rows_capacity;
    struct map64 by_fingerprint;
    struct arena scratch; /* Reset for each series. */

    /* Reading the chunks. */
    struct row_chunks tile[TILE_ROWS];
    struct store_chunks chunks;
    uint64_t samples; /* The number of samples read so far. */

    /* Sending the response. */
    struct buf frame;
    size_t batch_mark; /* The result of pb_begin() for the open batch. */
    size_t batched;    /* The number of series in `frame`. */

    store_send *send;
    void *arg;
    size_t memory_max;
};

/* ---- series ---- */

/* Merges the labels of a series with the external labels, which take precedence, and removes the
 * replica labels. */
static struct labels final_labels(struct arena *arena, struct labels stored, struct labels external,
                                  const struct strs *without)
{
    return labels_without(arena, labels_merge(arena, stored, external),
                          (struct str_list){ without->v, without->n });
}

static struct row *add_row(struct store_call *call, struct labels labels)
{
    struct row *row = ARENA_NEW(&call->arena, struct row);
    struct label *v = arena_alloc_array(&call->arena, labels.n, sizeof *v);
    for (size_t i = 0; i < labels.n; i++)
        v[i] = labels.v[i];
    *row = (struct row){ .labels = { v, labels.n }, .sequence = call->rows_count };
    MEM_RESERVE(call->rows, call->rows_capacity, call->rows_count + 1);
    call->rows[call->rows_count++] = row;
    return row;
}

/* Finds or adds the row with these labels. Parts mostly list the same series in the same order,
 * so the follower of the previous row is tried before the hash table. */
static struct row *row_of(struct store_call *call, const struct row *before, struct labels labels)
{
    /* A leaf sends equal series separately and in its own order, because that order determines
     * which samples a reader keeps. */
    if (call->source->is_leaf)
        return add_row(call, labels);
    if (before && before->follower && labels_eq(before->follower->labels, labels))
        return before->follower;

    const fingerprint key = labels_fingerprint(labels);
    struct row *row = map64_get(&call->by_fingerprint, key);
    while (row && !labels_eq(row->labels, labels))
        row = row->next_collision;
    if (!row) {
        row = add_row(call, labels);
        row->next_collision = map64_put(&call->by_fingerprint, key, row);
    }
    return row;
}

/* Adds a series to its row and returns the row. `before` is the row of the part's previous series,
 * or NULL. */
static struct row *add_series(struct store_call *call, struct row *before, struct labels labels,
                              struct series *series)
{
    struct row *row = row_of(call, before, labels);
    if (before)
        before->follower = row;
    if (row->follower)
        __builtin_prefetch(row->follower->series + row->follower->n, 1);

    if (row->n == row->capacity) {
        /* mem_grow() would waste memory when millions of rows have a single series. */
        row->capacity = 2 * row->n + 1;
        row->series = mem_realloc_array(row->series, row->capacity, sizeof(struct series *));
    }
    row->series[row->n++] = series;
    return row;
}

/* Returns the number of series to send. A leaf ignores the limit of the request. */
static size_t response_rows(const struct store_call *call)
{
    return call->request.limit && !call->source->is_leaf && call->request.limit < call->rows_count
               ? call->request.limit
               : call->rows_count;
}

static bool has_too_many_series(const struct store_call *call)
{
    return call->source->series_max && response_rows(call) > call->source->series_max;
}

/* Selects the matching series of one part and adds them to the rows, within the limits of the
 * request. */
static bool gather_part(struct store_call *call, const struct store_part *part, struct err *err)
{
    struct matchers series_matchers;
    struct series_set *set;
    struct series *series = NULL;
    struct row *row = NULL;
    const struct select_hints hints = { .mint = part->querier->mint,
                                        .maxt = part->querier->maxt,
                                        .function =
                                            call->request.skip_chunks ? STR("series") : STR_EMPTY };

    if (!matchers_strip_external(&call->arena, &call->request.matchers, part->external,
                                 &series_matchers))
        return true;
    /* Matchers on external labels alone select nothing. For a leaf, they are an error. */
    if (series_matchers.n == 0)
        return !call->source->is_leaf ||
               err_set(err, ERR_INVALID, "no matchers specified (excluding external labels)");

    if (!querier_select(part->querier, &series_matchers, &hints, &set, err))
        return false;
    while (series_set_next(set, &series, err)) {
        if (!series)
            return true;
        arena_reset(&call->scratch);
        struct labels labels =
            final_labels(&call->scratch, series->labels, part->external, &call->request.without);
        if (call->arena.used_bytes > call->memory_max)
            return err_set(err, ERR_LIMIT, "too many series; use narrower matchers");
        if (store_shard_has(&call->request.shard, labels))
            row = add_series(call, row, labels, series);
        if (has_too_many_series(call))
            return err_set(err, ERR_LIMIT, "more than the limit of %llu series in one request",
                           (unsigned long long)call->source->series_max);
    }
    return false;
}

static int compare_rows(const void *x, const void *y)
{
    const struct row *a = *(struct row *const *)x, *b = *(struct row *const *)y;
    int order = labels_cmp_prometheus(a->labels, b->labels);
    if (order != 0)
        return order;
    return a->sequence < b->sequence ? -1 : 1;
}

/* Extracts the requested parts of a chunk and enforces the sample limit. */
static bool read_chunk(struct store_call *call, const struct encoded_chunk *encoded,
                       struct store_chunk *out, struct err *err)
{
    const uint64_t samples_max = call->source->samples_max;
    struct aggr_chunk aggr;
    *out = (struct store_chunk){ .mint = encoded->mint, .maxt = encoded->maxt };
    if (samples_max)
        call->samples += chunk_samples(encoded->encoding, encoded->bytes);
    if (samples_max && call->samples > samples_max)
        return err_set(err, ERR_LIMIT, "more than the limit of %llu samples in one request",
                       (unsigned long long)samples_max);

    if (encoded->encoding != CHUNK_AGGR) {
        out->parts[STORE_RAW] = (struct aggr_part){ encoded->encoding, encoded->bytes };
        return true;
    }

    if (!aggr_chunk_decode(encoded->bytes, &aggr, err))
        return false;

    /* A reader finds the resets within the counter of a histogram by its other two aggregates. */
    const bool sends_all = call->request.aggregates & (1u << (1 + AGGR_COUNTER)) &&
                           aggr.parts[AGGR_COUNTER].encoding == CHUNK_FLOAT_HISTOGRAM;
    for (size_t i = 0; i < AGGREGATES; i++)
        if (sends_all || call->request.aggregates & (1u << (1 + i)))
            out->parts[1 + i] = aggr.parts[i];
    return true;
}

static bool encode_chunk(void *arg, const struct encoded_chunk *encoded, struct err *err)
{
    struct row_chunks *chunks = arg;
    struct store_chunk chunk;
    if (!read_chunk(chunks->call, encoded, &chunk, err))
        return false;
    chunks->out_of_order |= chunks->bytes.n && encoded->mint <= chunks->last_mint;
    chunks->last_mint = encoded->mint;
    store_chunk_write(&chunks->bytes, &chunk);
    return true;
}

/* Encodes the chunks of n consecutive rows (a tile) into call->tile. It reads the first series of
 * every row, then the second and so on, because those mostly lie next to each other in one part. */
static bool read_tile(struct store_call *call, struct row *const *rows, size_t n, struct err *err)
{
    size_t parts_max = 0;
    for (size_t i = 0; i < n; i++) {
        buf_reset(&call->tile[i].bytes);
        call->tile[i] = (struct row_chunks){ .call = call, .bytes = call->tile[i].bytes };
        parts_max = max_size(rows[i]->n, parts_max);
    }

    for (size_t k = 0; k < parts_max; k++) {
        for (size_t i = 0; i < n; i++) {
            if (k + 1 < rows[i]->n)
                __builtin_prefetch(rows[i]->series[k + 1]);
            if (k < rows[i]->n &&
                !series_chunks(rows[i]->series[k], call->request.mint, call->request.maxt,
                               encode_chunk, &call->tile[i], err))
                return false;
        }
    }
    return true;
}

/* Appends encoded chunks to the frame, sorted and without duplicates. */
static void write_in_order(struct store_call *call, struct str chunks)
{
    struct store_chunk chunk;
    bool failed = false;
    call->chunks.n = 0;
    while (store_chunk_next(&chunks, &chunk, &failed))
        store_chunks_add(&call->chunks, &chunk);
    ASSERT(!failed);

    store_chunks_order(&call->chunks);
    for (size_t i = 0; i < call->chunks.n; i++)
        store_chunk_write(&call->frame, &call->chunks.v[i]);
}

/* Sends the pending message. Returns false if the client has gone away. */
static bool flush_frame(struct store_call *call)
{
    if (call->batched && call->request.batch > 1)
        pb_end(&call->frame, call->batch_mark);
    const bool sent = call->frame.n == 0 || call->send(call->arg, buf_view(&call->frame));
    buf_reset(&call->frame);
    call->batched = 0;
    return sent;
}

static bool write_series(struct store_call *call, const struct row *row,
                         const struct row_chunks *chunks, struct err *err)
{
    if (call->request.batch > 1 && call->batched == 0)
        call->batch_mark = pb_begin(&call->frame, STORE_RESPONSE_BATCH);
    size_t mark = store_series_begin(&call->frame, row->labels);
    /* Only chunks from several parts are sorted. Those of a single part keep their order. */
    if (row->n > 1 && chunks->out_of_order)
        write_in_order(call, buf_view(&chunks->bytes));
    else
        buf_str(&call->frame, buf_view(&chunks->bytes));
    store_series_end(&call->frame, mark);
    call->batched++;
    if (call->batched < call->request.batch)
        return true;
    return flush_frame(call) || err_set(err, ERR_CANCELLED, "the client has gone");
}

/* Reads and sends all rows, a tile at a time. The size of each tile determines the number of
 * rows in the next. */
static bool write_rows(struct store_call *call, struct err *err)
{
    for (size_t first = 0, tile_rows = 1; first < response_rows(call);) {
        size_t bytes = 1; /* It must not be 0 in the division below. */
        tile_rows = min_size(tile_rows, TILE_ROWS);
        tile_rows = min_size(tile_rows, response_rows(call) - first);
        if (!call->request.skip_chunks && !read_tile(call, call->rows + first, tile_rows, err))
            return false;

        for (size_t i = 0; i < tile_rows; i++) {
            if (!write_series(call, call->rows[first + i], &call->tile[i], err))
                return false;
            bytes += call->tile[i].bytes.n;
        }
        first += tile_rows;
        tile_rows = 1 + tile_rows * TILE_BYTES / bytes;
    }
    return true;
}

/* Returns the warnings from opening the parts, followed by those of their queriers. */
static struct strs all_warnings(struct store_call *call)
{
    size_t n = call->warnings.n;
    for (size_t i = 0; i < call->parts_count; i++)
        n += querier_warnings(call->parts[i].querier).n;

    struct strs all = { arena_alloc_array(&call->arena, n, sizeof *all.v), 0 };
    for (size_t i = 0; i <= call->parts_count; i++) {
        const struct strs some = i ? querier_warnings(call->parts[i - 1].querier) : call->warnings;
        for (size_t k = 0; k < some.n; k++)
            all.v[all.n++] = some.v[k];
    }
    return all;
}

static bool send_warnings(struct store_call *call)
{
    const struct strs warnings = all_warnings(call);
    for (size_t i = 0; i < warnings.n; i++) {
        store_warning_write(&call->frame, warnings.v[i]);
        if (!flush_frame(call))
            return false;
    }
    return true;
}

static bool serve_series(struct store_call *call, struct err *err)
{
    for (size_t i = 0; i < call->parts_count; i++) {
        const struct store_part *part = &call->parts[i];
        if (!gather_part(call, part, err))
            return false;

        /* A block that is coarser than requested also supplies the points next to the range. */
        if (part->resolution_ms > call->request.resolution_ms) {
            call->request.mint = min_i64(part->querier->mint, call->request.mint);
            call->request.maxt = max_i64(part->querier->maxt, call->request.maxt);
        }
    }
    mem_sort(call->rows, call->rows_count, sizeof(struct row *), compare_rows);
    if (!write_rows(call, err))
        return false;
    return (flush_frame(call) && send_warnings(call)) ||
           err_set(err, ERR_CANCELLED, "the client has gone");
}

/* ---- names and values ---- */

struct texts {
    struct str *v;
    size_t n, capacity;
};

static void add_text(struct texts *texts, struct str s)
{
    MEM_RESERVE(texts->v, texts->capacity, texts->n + 1);
    texts->v[texts->n++] = s;
}

static bool names_of_part(struct store_call *call, const struct store_part *part,
                          const struct matchers *series_matchers, struct texts *out,
                          struct err *err)
{
    struct strs names;
    if (!querier_label_names(part->querier, series_matchers, /*limit=*/0, &names, err))
        return false;
    for (size_t i = 0; i < names.n; i++)
        if (!str_among(call->request.without.v, call->request.without.n, names.v[i]))
            add_text(out, names.v[i]);
    /* The external labels count only if the part has a matching series. */
    for (size_t i = 0; names.n && i < part->external.n; i++)
        if (!str_among(call->request.without.v, call->request.without.n, part->external.v[i].name))
            add_text(out, part->external.v[i].name);
    return true;
}

static bool values_of_part(struct store_call *call, const struct store_part *part,
                           const struct matchers *series_matchers, struct texts *out,
                           struct err *err)
{
    struct strs found;
    bool external = labels_has(part->external, call->request.label);
    if (str_among(call->request.without.v, call->request.without.n, call->request.label))
        return true;

    if (!external) {
        if (!querier_label_values(part->querier, call->request.label, series_matchers,
                                  call->request.limit, &found, err))
            return false;
        for (size_t i = 0; i < found.n; i++)
            add_text(out, found.v[i]);
        return true;
    }

    /* The value of an external label counts only if the part has a matching series. */
    if (!querier_label_names(part->querier, series_matchers, /*limit=*/1, &found, err))
        return false;
    if (found.n)
        add_text(out, labels_get(part->external, call->request.label));
    return true;
}

static bool gather_texts(struct store_call *call, bool wants_names, struct texts *texts,
                         struct err *err)
{
    for (size_t i = 0; i < call->parts_count; i++) {
        const struct store_part *part = &call->parts[i];
        struct matchers series_matchers;
        if (!matchers_strip_external(&call->arena, &call->request.matchers, part->external,
                                     &series_matchers))
            continue;
        const bool ok = wants_names ? names_of_part(call, part, &series_matchers, texts, err)
                                    : values_of_part(call, part, &series_matchers, texts, err);
        if (!ok)
            return false;
    }
    return true;
}

static bool serve_texts(struct store_call *call, bool wants_names, struct err *err)
{
    struct texts texts = { 0 };
    bool ok = true;
    if (!wants_names && call->request.label.n == 0 && call->source->is_leaf)
        return err_set(err, ERR_INVALID, "label name parameter cannot be empty");
    if (!wants_names && call->request.label.n == 0)
        add_text(&texts, STR_EMPTY); /* A Thanos store gateway responds the same way. */
    else
        ok = gather_texts(call, wants_names, &texts, err);

    if (ok) {
        const struct strs unique = { texts.v,
                                     str_sort_unique(texts.v, texts.n, call->request.limit) };
        const struct strs warnings = all_warnings(call);
        store_texts_write(&call->frame, &unique, &warnings);
        (void)call->send(call->arg, buf_view(&call->frame));
    }
    mem_free(texts.v);
    return ok;
}

/* ---- calls ---- */

static int status_of(const struct err *err)
{
    static const uint8_t codes[ERR_CANCELLED + 1] = { [ERR_INVALID] = INVALID_ARGUMENT,
                                                      [ERR_LIMIT] = RESOURCE_EXHAUSTED,
                                                      [ERR_CANCELLED] = CANCELLED,
                                                      [ERR_UNAVAILABLE] = UNAVAILABLE };
    return codes[err->code] ? codes[err->code] : UNKNOWN;
}

/* Serves a Series, LabelNames or LabelValues call. */
static bool serve_store(struct store_call *call, enum store_method kind, struct str message,
                        struct err *err)
{
    arena_init(&call->scratch, ARENA_NO_LIMIT);
    bool ok = store_request_read(&call->arena, kind, message, &call->request, err);
    call->request.borrows_labels = true;
    ok = ok && call->source->open(call->source->arg, &call->arena, &call->request, &call->parts,
                                  &call->parts_count, &call->warnings, err);
    if (ok && kind == STORE_METHOD_SERIES)
        ok = serve_series(call, err);
    else if (ok)
        ok = serve_texts(call, kind == STORE_METHOD_LABEL_NAMES, err);

    for (size_t i = 0; i < call->parts_count; i++)
        querier_close(call->parts[i].querier);
    store_request_deinit(&call->request);
    for (size_t i = 0; i < call->rows_count; i++)
        mem_free(call->rows[i]->series);
    for (size_t i = 0; i < TILE_ROWS; i++)
        buf_deinit(&call->tile[i].bytes);
    mem_free(call->rows);
    mem_free(call->chunks.v);
    map64_deinit(&call->by_fingerprint);
    arena_deinit(&call->scratch);
    return ok;
}

static bool serve_info(struct store_call *call, struct err *err)
{
    struct store_info info = { 0 };
    call->source->info(call->source->arg, &call->arena, &info);
    if (info.is_unready)
        return err_set(err, ERR_UNAVAILABLE, "the store is not ready");
    store_info_write(&call->frame, &info);
    flush_frame(call);
    return true;
}

static bool serve_metadata_api(struct store_call *call, enum metadata_api api, struct str message,
                               struct err *err)
{
    struct str data;
    struct labels external;
    struct buf *path = &call->frame; /* The frame buffer is otherwise unused in this call. */
    return metadata_api_path(api, message, path, err) &&
           call->source->api_get(call->source->arg, &call->arena, buf_view(path), &data, &external,
                                 err) &&
           metadata_api_send(api, data, external, call->send, call->arg, err);
}

void store_serve(const struct store_source *source, struct str method, struct str message,
                 size_t memory_max, const _Atomic int *stop, store_send *send, void *arg,
                 int *status, struct err *err)
{
    const size_t store_index = str_index(store_method_paths, STORE_METHODS, method);
    const size_t api_index = str_index(metadata_api_methods, METADATA_APIS, method);
    struct store_call call = {
        .source = source, .send = send, .arg = arg, .memory_max = memory_max
    };
    arena_init(&call.arena, ARENA_NO_LIMIT);
    *status = OK;

    if (str_eq(method, STR(STORE_INFO))) {
        *status = serve_info(&call, err) ? OK : status_of(err);
    } else if (store_index < STORE_METHODS) {
        *status =
            serve_store(&call, (enum store_method)store_index, message, err) ? OK : status_of(err);
    } else if (source->api_get && api_index < METADATA_APIS) {
        *status = serve_metadata_api(&call, (enum metadata_api)api_index, message, err)
                      ? OK
                      : status_of(err);
    } else if (!source->query ||
               !source->query(source->arg, method, message, stop, send, arg, status, err)) {
        *status = UNIMPLEMENTED;
        err_set(err, ERR_NOT_FOUND, "unknown method %.*s", STR_ARG(method));
    }

    buf_deinit(&call.frame);
    arena_deinit(&call.arena);
}
