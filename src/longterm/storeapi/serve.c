/* Serves StoreAPI calls. A Series call first collects and sorts the labels of all series. It then
 * reads and sends their chunks a few series at a time, so that memory use depends on labels and not
 * on samples. Hundreds of blocks may contain the same series, so equal series are joined during
 * collection, and their labels are stored and sorted once. */
#include "longterm/storeapi/serve.h"

#include "base/map.h"
#include "base/mem.h"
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
    size_t at;            /* The insertion order, which keeps the sort stable. */
    struct row *follower; /* The row that followed this one in the last part that contained it. */
    struct row *collides; /* The next row with the same fingerprint. */
};
struct row_chunks { /* The encoded chunks of a row. */
    struct serving *serving;
    struct buf bytes;
    int64_t last_mint;
    bool out_of_order;
};
struct serving {
    const struct store_source *source;
    struct store_request q;
    struct arena arena;
    struct store_part *parts;
    size_t parts_count;
    struct strs warnings;
    struct row **rows;
    size_t rows_count, capacity;
    struct map64 by_fingerprint;
    struct arena scratch; /* Reset for each series. */
    struct row_chunks tile[TILE_ROWS];
    struct store_chunks chunks;
    uint64_t samples; /* The number of samples read so far. */
    struct buf frame;
    size_t batch_mark, batched;
    store_send *send;
    void *arg;
    size_t memory_max;
};

/* Stores in *own the matchers that are not on external labels. Returns false if the external labels
 * do not match. */
static bool matchers_of_part(struct arena *a, const struct matchers *ms, struct labels external,
                             struct matchers *own)
{
    *own = (struct matchers){ arena_alloc_array(a, ms->n, sizeof *own->v), 0 };
    for (size_t i = 0; i < ms->n; i++) {
        if (!labels_has(external, ms->v[i].name))
            own->v[own->n++] = ms->v[i];
        else if (!matcher_matches_value(&ms->v[i], labels_get(external, ms->v[i].name)))
            return false;
    }
    return true;
}

/* ---- series ---- */

/* Merges the labels of a series with the external labels, which take precedence, and removes the
 * replica labels. */
static struct labels final_labels(struct arena *a, struct labels own, struct labels external,
                                  const struct strs *without)
{
    struct label *v = arena_alloc_array(a, own.n + external.n, sizeof *v);
    size_t n = 0, i = 0, k = 0;
    while (i < own.n || k < external.n) {
        int order = i == own.n        ? 1
                    : k == external.n ? -1
                                      : str_cmp(own.v[i].name, external.v[k].name);
        const struct label *l = order < 0 ? &own.v[i] : &external.v[k];
        i += order <= 0;
        k += order >= 0;
        if (!str_among(without->v, without->n, l->name))
            v[n++] = *l;
    }
    return (struct labels){ v, n };
}

static struct row *add_row(struct serving *s, struct labels labels)
{
    struct row *row = ARENA_NEW(&s->arena, struct row);
    struct label *v = arena_alloc_array(&s->arena, labels.n, sizeof *v);
    for (size_t i = 0; i < labels.n; i++)
        v[i] = labels.v[i];
    *row = (struct row){ .labels = { v, labels.n }, .at = s->rows_count };
    MEM_RESERVE(s->rows, s->capacity, s->rows_count + 1);
    return s->rows[s->rows_count++] = row;
}

static struct row *row_of(struct serving *s, const struct row *before, struct labels labels)
{
    /* A leaf sends equal series separately and in its own order, because that order determines
     * which samples a reader keeps. */
    if (s->source->is_leaf)
        return add_row(s, labels);
    if (before && before->follower && labels_eq(before->follower->labels, labels))
        return before->follower;

    const fingerprint key = labels_fingerprint(labels);
    struct row *row = map64_get(&s->by_fingerprint, key);
    while (row && !labels_eq(row->labels, labels))
        row = row->collides;
    if (!row) {
        row = add_row(s, labels);
        row->collides = map64_put(&s->by_fingerprint, key, row);
    }
    return row;
}

/* Adds a series to its row and returns the row. `before` is the row of the part's previous series,
 * or NULL. */
static struct row *add_series(struct serving *s, struct row *before, struct labels labels,
                              struct series *series)
{
    struct row *row = row_of(s, before, labels);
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

static size_t response_rows(const struct serving *s)
{
    return s->q.limit && !s->source->is_leaf && s->q.limit < s->rows_count ? s->q.limit
                                                                           : s->rows_count;
}

static bool has_too_many_series(const struct serving *s)
{
    return s->source->series_max && response_rows(s) > s->source->series_max;
}

static bool gather_part(struct serving *s, const struct store_part *p, struct err *err)
{
    struct matchers own;
    struct series_set *set;
    struct series *series = NULL;
    struct row *row = NULL;
    const struct select_hints hints = { .mint = p->querier->mint,
                                        .maxt = p->querier->maxt,
                                        .function = s->q.skip_chunks ? STR("series") : STR_EMPTY };

    if (!matchers_of_part(&s->arena, &s->q.matchers, p->external, &own))
        return true;
    if (own.n == 0)
        return !s->source->is_leaf ||
               err_set(err, ERR_INVALID, "no matchers specified (excluding external labels)");

    if (!querier_select(p->querier, &own, &hints, &set, err))
        return false;
    while (series_set_next(set, &series, err)) {
        if (!series)
            return true;
        arena_reset(&s->scratch);
        struct labels ls = final_labels(&s->scratch, series->labels, p->external, &s->q.without);
        if (s->arena.used_bytes > s->memory_max)
            return err_set(err, ERR_LIMIT, "too many series; use narrower matchers");
        if (store_shard_has(&s->q.shard, ls))
            row = add_series(s, row, ls, series);
        if (has_too_many_series(s))
            return err_set(err, ERR_LIMIT, "more than the limit of %llu series in one request",
                           (unsigned long long)s->source->series_max);
    }
    return false;
}

static int by_labels(const void *x, const void *y)
{
    const struct row *a = *(struct row *const *)x, *b = *(struct row *const *)y;
    int order = labels_cmp_prometheus(a->labels, b->labels);
    return order ? order : a->at < b->at ? -1 : 1;
}

/* Extracts the requested parts of a chunk and enforces the sample limit. */
static bool read_chunk(struct serving *s, const struct encoded_chunk *e, struct store_chunk *out,
                       struct err *err)
{
    const uint64_t samples_max = s->source->samples_max;
    struct aggr_chunk aggr;
    *out = (struct store_chunk){ .mint = e->mint, .maxt = e->maxt };
    if (samples_max && (s->samples += chunk_samples(e->encoding, e->bytes)) > samples_max)
        return err_set(err, ERR_LIMIT, "more than the limit of %llu samples in one request",
                       (unsigned long long)samples_max);

    if (e->encoding != CHUNK_AGGR) {
        out->parts[STORE_RAW] = (struct aggr_part){ e->encoding, e->bytes };
        return true;
    }

    if (!aggr_chunk_decode(e->bytes, &aggr, err))
        return false;
    for (size_t i = 0; i < AGGREGATES; i++)
        if (s->q.aggregates & 2u << i)
            out->parts[1 + i] = aggr.parts[i];
    return true;
}

static bool add_chunk(void *arg, const struct encoded_chunk *e, struct err *err)
{
    struct row_chunks *r = arg;
    struct store_chunk chunk;
    if (!read_chunk(r->serving, e, &chunk, err))
        return false;
    r->out_of_order |= r->bytes.n && e->mint <= r->last_mint;
    r->last_mint = e->mint;
    store_chunk_write(&r->bytes, &chunk);
    return true;
}

static bool read_tile(struct serving *s, struct row *const *rows, size_t n, struct err *err)
{
    size_t deepest = 0;
    for (size_t i = 0; i < n; i++) {
        buf_reset(&s->tile[i].bytes);
        s->tile[i] = (struct row_chunks){ .serving = s, .bytes = s->tile[i].bytes };
        deepest = rows[i]->n > deepest ? rows[i]->n : deepest;
    }

    for (size_t k = 0; k < deepest; k++) {
        for (size_t i = 0; i < n; i++) {
            if (k + 1 < rows[i]->n)
                __builtin_prefetch(rows[i]->series[k + 1]);
            if (k < rows[i]->n && !series_chunks(rows[i]->series[k], s->q.mint, s->q.maxt,
                                                 add_chunk, &s->tile[i], err))
                return false;
        }
    }
    return true;
}

static void write_in_order(struct serving *s, struct str chunks)
{
    struct store_chunk chunk;
    bool failed = false;
    s->chunks.n = 0;
    while (store_chunk_next(&chunks, &chunk, &failed))
        store_chunks_add(&s->chunks, &chunk);
    ASSERT(!failed);

    store_chunks_order(&s->chunks);
    for (size_t i = 0; i < s->chunks.n; i++)
        store_chunk_write(&s->frame, &s->chunks.v[i]);
}

/* Sends the pending message. Returns false if the client has gone away. */
static bool flush(struct serving *s)
{
    if (s->batched && s->q.batch > 1)
        pb_end(&s->frame, s->batch_mark);
    const bool wanted = s->frame.n == 0 || s->send(s->arg, buf_view(&s->frame));
    buf_reset(&s->frame);
    s->batched = 0;
    return wanted;
}

static bool write_series(struct serving *s, const struct row *row, const struct row_chunks *chunks,
                         struct err *err)
{
    if (s->q.batch > 1 && s->batched == 0)
        s->batch_mark = pb_begin(&s->frame, 4);
    size_t mark = store_series_begin(&s->frame, row->labels);
    if (row->n > 1 && chunks->out_of_order)
        write_in_order(s, buf_view(&chunks->bytes));
    else
        buf_str(&s->frame, buf_view(&chunks->bytes));
    store_series_end(&s->frame, mark);
    s->batched++;
    return s->batched < s->q.batch || flush(s) ||
           err_set(err, ERR_CANCELLED, "the client has gone");
}

static bool write_rows(struct serving *s, struct err *err)
{
    for (size_t at = 0, n = 1; at < response_rows(s);) {
        size_t bytes = 1;
        n = n < TILE_ROWS ? n : TILE_ROWS;
        n = n < response_rows(s) - at ? n : response_rows(s) - at;
        if (!s->q.skip_chunks && !read_tile(s, s->rows + at, n, err))
            return false;

        for (size_t i = 0; i < n; i++) {
            if (!write_series(s, s->rows[at++], &s->tile[i], err))
                return false;
            bytes += s->tile[i].bytes.n;
        }
        n = 1 + n * TILE_BYTES / bytes;
    }
    return true;
}

/* Returns the warnings from opening the parts, followed by those of their queriers. */
static struct strs all_warnings(struct serving *s)
{
    size_t n = s->warnings.n;
    for (size_t i = 0; i < s->parts_count; i++)
        n += querier_warnings(s->parts[i].querier).n;

    struct strs all = { arena_alloc_array(&s->arena, n, sizeof *all.v), 0 };
    for (size_t i = 0; i <= s->parts_count; i++) {
        const struct strs some = i ? querier_warnings(s->parts[i - 1].querier) : s->warnings;
        for (size_t k = 0; k < some.n; k++)
            all.v[all.n++] = some.v[k];
    }
    return all;
}

static bool warn(struct serving *s)
{
    const struct strs warnings = all_warnings(s);
    for (size_t i = 0; i < warnings.n; i++) {
        store_warning_write(&s->frame, warnings.v[i]);
        if (!flush(s))
            return false;
    }
    return true;
}

static bool serve_series(struct serving *s, struct err *err)
{
    for (size_t i = 0; i < s->parts_count; i++)
        if (!gather_part(s, &s->parts[i], err))
            return false;
    mem_sort(s->rows, s->rows_count, sizeof(struct row *), by_labels);
    if (!write_rows(s, err))
        return false;
    return (flush(s) && warn(s)) || err_set(err, ERR_CANCELLED, "the client has gone");
}

/* ---- names and values ---- */

struct texts {
    struct str *v;
    size_t n, capacity;
};

static void add_text(struct texts *t, struct str s)
{
    MEM_RESERVE(t->v, t->capacity, t->n + 1);
    t->v[t->n++] = s;
}

static bool names_of_part(struct serving *s, const struct store_part *p, const struct matchers *own,
                          struct texts *out, struct err *err)
{
    struct strs names;
    if (!querier_label_names(p->querier, own, 0, &names, err))
        return false;
    for (size_t i = 0; i < names.n; i++)
        if (!str_among(s->q.without.v, s->q.without.n, names.v[i]))
            add_text(out, names.v[i]);
    for (size_t i = 0; names.n && i < p->external.n; i++)
        if (!str_among(s->q.without.v, s->q.without.n, p->external.v[i].name))
            add_text(out, p->external.v[i].name);
    return true;
}

static bool values_of_part(struct serving *s, const struct store_part *p,
                           const struct matchers *own, struct texts *out, struct err *err)
{
    struct strs found;
    bool external = labels_has(p->external, s->q.label);
    if (str_among(s->q.without.v, s->q.without.n, s->q.label))
        return true;
    if (external ? !querier_label_names(p->querier, own, 1, &found, err)
                 : !querier_label_values(p->querier, s->q.label, own, s->q.limit, &found, err))
        return false;
    for (size_t i = 0; !external && i < found.n; i++)
        add_text(out, found.v[i]);
    if (external && found.n)
        add_text(out, labels_get(p->external, s->q.label));
    return true;
}

static bool gather_texts(struct serving *s, bool names, struct texts *t, struct err *err)
{
    for (size_t i = 0; i < s->parts_count; i++) {
        const struct store_part *p = &s->parts[i];
        struct matchers own;
        if (matchers_of_part(&s->arena, &s->q.matchers, p->external, &own) &&
            !(names ? names_of_part(s, p, &own, t, err) : values_of_part(s, p, &own, t, err)))
            return false;
    }
    return true;
}

static bool serve_texts(struct serving *s, bool names, struct err *err)
{
    struct texts t = { 0 };
    bool ok = true;
    if (!names && s->q.label.n == 0 && s->source->is_leaf)
        return err_set(err, ERR_INVALID, "label name parameter cannot be empty");
    if (!names && s->q.label.n == 0)
        add_text(&t, STR_EMPTY); /* A Thanos store gateway responds the same way. */
    else
        ok = gather_texts(s, names, &t, err);

    if (ok) {
        const struct strs unique = { t.v, str_sort_unique(t.v, t.n, s->q.limit) };
        const struct strs warnings = all_warnings(s);
        store_texts_write(&s->frame, &unique, &warnings);
        (void)s->send(s->arg, buf_view(&s->frame));
    }
    mem_free(t.v);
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

static bool serve_store(struct serving *s, enum store_method kind, struct str message,
                        const _Atomic int *stop, struct err *err)
{
    arena_init(&s->scratch, ARENA_NO_LIMIT);
    bool ok = store_request_read(&s->arena, kind, message, &s->q, err);
    s->q.borrows_labels = true;
    s->q.stop = stop;
    ok = ok &&
         s->source->open(s->source->arg, &s->arena, &s->q, &s->parts, &s->parts_count, &s->warnings,
                         err) &&
         (kind == STORE_METHOD_SERIES ? serve_series(s, err)
                                      : serve_texts(s, kind == STORE_METHOD_LABEL_NAMES, err));

    for (size_t i = 0; i < s->parts_count; i++)
        querier_close(s->parts[i].querier);
    store_request_deinit(&s->q);
    for (size_t i = 0; i < s->rows_count; i++)
        mem_free(s->rows[i]->series);
    for (size_t i = 0; i < TILE_ROWS; i++)
        buf_deinit(&s->tile[i].bytes);
    mem_free(s->rows);
    mem_free(s->chunks.v);
    map64_deinit(&s->by_fingerprint);
    arena_deinit(&s->scratch);
    return ok;
}

static bool serve_info(struct serving *s, struct err *err)
{
    struct store_info info = { 0 };
    s->source->info(s->source->arg, &s->arena, &info);
    if (info.is_unready)
        return err_set(err, ERR_UNAVAILABLE, "the store is not ready");
    store_info_write(&s->frame, &info);
    flush(s);
    return true;
}

static bool serve_metadata_api(struct serving *s, enum metadata_api t, struct str message,
                               struct err *err)
{
    struct str data;
    struct labels external;
    struct buf *path = &s->frame; /* The frame buffer is otherwise unused in this call. */
    return metadata_api_path(t, message, path, err) &&
           s->source->api_get(s->source->arg, &s->arena, buf_view(path), &data, &external, err) &&
           metadata_api_send(t, data, external, s->send, s->arg, err);
}

void store_serve(const struct store_source *source, struct str method, struct str message,
                 size_t memory_max, const _Atomic int *stop, store_send *send, void *arg,
                 int *status, struct err *err)
{
    const size_t store_index = str_index(store_method_paths, STORE_METHODS, method),
                 api_index = str_index(metadata_api_methods, METADATA_APIS, method);
    struct serving s = { .source = source, .send = send, .arg = arg, .memory_max = memory_max };
    arena_init(&s.arena, ARENA_NO_LIMIT);
    *status = OK;

    if (str_eq(method, STR(STORE_INFO))) {
        *status = serve_info(&s, err) ? OK : status_of(err);
    } else if (store_index < STORE_METHODS) {
        *status = serve_store(&s, (enum store_method)store_index, message, stop, err)
                      ? OK
                      : status_of(err);
    } else if (source->api_get && api_index < METADATA_APIS) {
        *status = serve_metadata_api(&s, (enum metadata_api)api_index, message, err)
                      ? OK
                      : status_of(err);
    } else if (!source->query ||
               !source->query(source->arg, method, message, stop, send, arg, status, err)) {
        *status = UNIMPLEMENTED;
        err_set(err, ERR_NOT_FOUND, "unknown method %.*s", STR_ARG(method));
    }

    buf_deinit(&s.frame);
    arena_deinit(&s.arena);
}
