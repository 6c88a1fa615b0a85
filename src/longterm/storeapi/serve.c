/* A request's series are gathered first, labels only, put in order, and then written a few at a time while their chunks are read: what is held is
 * labels, not samples. Hundreds of blocks have much the same series: those are joined while they are gathered, so that labels are kept and
 * sorted once. */
#include "longterm/storeapi/serve.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"
#include "tsdb/block/chunkenc/chunk.h"

/* gRPC's codes, which io/grpc/grpc_server.h names. */
enum {
    OK = 0,
    CANCELLED = 1,
    UNKNOWN = 2,
    INVALID_ARGUMENT = 3,
    RESOURCE_EXHAUSTED = 8,
    UNIMPLEMENTED = 12,
    UNAVAILABLE = 14
};

/* Neighbouring rows lie side by side in each part, and the parts far apart: several rows are read at once, part after part. */
#define TILE_ROWS  32
#define TILE_BYTES ((size_t)1 << 20) /* fewer rows, if those before took more */

struct row { /* a series of the answer */
    struct labels labels;
    struct series **series; /* of the parts that have it */
    size_t n, capacity;
    size_t at;            /* among all: of equal ones the first comes first */
    struct row *follower; /* what came after it in the last part that had it */
    struct row *collides; /* another with its fingerprint */
};
struct row_chunks { /* as they go on the wire */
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
    struct arena scratch; /* of one series */
    struct row_chunks tile[TILE_ROWS];
    struct store_chunks chunks;
    uint64_t samples; /* so far */
    struct buf frame;
    size_t batch_mark, batched;
    store_send *send;
    void *arg;
    size_t memory_max;
};

/* What is left to ask of a part once its external labels have answered for themselves. False: they do not match. */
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

/* External labels win over the series' own; those of replicas are gone. */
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
    /* Of a leaf's series that have become equal each is told for itself, in its own order: which samples a reader keeps depends on it. */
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

/* Returns its row; `before` is that of the part's last series, or NULL. */
static struct row *add_series(struct serving *s, struct row *before, struct labels labels,
                              struct series *series)
{
    struct row *row = row_of(s, before, labels);
    if (before)
        before->follower = row;
    if (row->follower)
        __builtin_prefetch(row->follower->series + row->follower->n, 1);
    if (row->n == row->capacity) {
        row->capacity = 2 * row->n + 1; /* not mem_grow(): millions of rows may have one */
        row->series = mem_realloc_array(row->series, row->capacity, sizeof(struct series *));
    }
    row->series[row->n++] = series;
    return row;
}

static size_t rows_answered(const struct serving *s)
{
    return s->q.limit && !s->source->is_leaf && s->q.limit < s->rows_count ? s->q.limit
                                                                           : s->rows_count;
}

static bool has_too_many_series(const struct serving *s)
{
    return s->source->series_max && rows_answered(s) > s->source->series_max;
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
        if (s->q.shard_of.n == 0 || store_request_wants(&s->q, ls))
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

/* What the request wants of it. */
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

/* False: the client has gone. */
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
    for (size_t at = 0, n = 1; at < rows_answered(s);) {
        size_t bytes = 1;
        n = n < TILE_ROWS ? n : TILE_ROWS;
        n = n < rows_answered(s) - at ? n : rows_answered(s) - at;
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

/* What opening the parts has cost, and what they themselves are without. */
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
        add_text(&t, STR_EMPTY); /* as a store answers */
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

static bool serve_store(struct serving *s, enum store_question kind, struct str message,
                        struct err *err)
{
    arena_init(&s->scratch, ARENA_NO_LIMIT);
    bool ok = store_request_read(&s->arena, kind, message, &s->q, err);
    s->q.borrows_labels = true;
    ok = ok &&
         s->source->open(s->source->arg, &s->arena, &s->q, &s->parts, &s->parts_count, &s->warnings,
                         err) &&
         (kind == STORE_ASKS_SERIES ? serve_series(s, err)
                                    : serve_texts(s, kind == STORE_ASKS_NAMES, err));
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
    if (info.is_starting)
        return err_set(err, ERR_UNAVAILABLE, "the store is starting");
    store_info_write(&s->frame, &info);
    flush(s);
    return true;
}

static bool serve_topic(struct serving *s, enum store_topic t, struct str message, struct err *err)
{
    struct str data;
    struct labels external;
    struct buf *path = &s->frame; /* which is not needed otherwise */
    return store_topic_path(t, message, path, err) &&
           s->source->ask(s->source->arg, &s->arena, buf_view(path), &data, &external, err) &&
           store_topic_send(t, data, external, s->send, s->arg, err);
}

void store_serve(const struct store_source *source, struct str method, struct str message,
                 size_t memory_max, const _Atomic int *stop, store_send *send, void *arg,
                 int *status, struct err *err)
{
    const size_t question = str_index(store_question_methods, STORE_QUESTIONS, method),
                 topic = str_index(store_topic_methods, STORE_TOPICS, method);
    struct serving s = { .source = source, .send = send, .arg = arg, .memory_max = memory_max };
    arena_init(&s.arena, ARENA_NO_LIMIT);
    *status = OK;
    if (str_eq(method, STR(STORE_INFO))) {
        *status = serve_info(&s, err) ? OK : status_of(err);
    } else if (question < STORE_QUESTIONS) {
        *status =
            serve_store(&s, (enum store_question)question, message, err) ? OK : status_of(err);
    } else if (source->ask && topic < STORE_TOPICS) {
        *status = serve_topic(&s, (enum store_topic)topic, message, err) ? OK : status_of(err);
    } else if (!source->query ||
               !source->query(source->arg, method, message, stop, send, arg, status, err)) {
        *status = UNIMPLEMENTED;
        err_set(err, ERR_NOT_FOUND, "unknown method %.*s", STR_ARG(method));
    }
    buf_deinit(&s.frame);
    arena_deinit(&s.arena);
}
