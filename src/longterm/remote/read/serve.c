/* Encodes query results as remote read responses. Chunks are sent as stored. Only overlapping
 * chunks are encoded again, because clients rely on the order of samples. */
#include "base/mem.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "longterm/remote/external_int.h"
#include "longterm/remote/histogram.h"
#include "longterm/remote/read.h"
#include "tsdb/block/rechunk.h"

#define OUTPUT_BATCH_BYTES (64u << 10)

/* ---- common to both response types ---- */

/* Stored series do not have the external labels, so a matcher for the value of one becomes a
 * matcher for its absence. */
static struct matchers without_external(struct arena *a, const struct matchers *ms,
                                        struct labels external)
{
    struct matchers out = { arena_alloc_array(a, ms->n, sizeof *out.v), ms->n };
    for (size_t i = 0; i < ms->n; i++) {
        out.v[i] = ms->v[i];
        if (ms->v[i].op == MATCH_EQ && str_eq(ms->v[i].value, labels_get(external, ms->v[i].name)))
            out.v[i].value = STR_EMPTY;
    }
    return out;
}

static bool open_query(const struct read_query *q, const struct read_source *from, struct arena *a,
                       struct querier **querier, struct series_set **set, struct err *err)
{
    struct matchers *ms = ARENA_NEW(a, struct matchers);
    *ms = without_external(a, &q->matchers, from->external);
    return storage_querier(from->storage, a, q->start, q->end, querier, err) &&
           querier_select(*querier, ms, NULL, set, err);
}

/* ---- samples ---- */

static void write_sample(struct buf *b, int64_t t, double v)
{
    size_t at = pb_begin(b, 2);
    pb_write_f64(b, 1, v);
    pb_write_i64(b, 2, t);
    pb_end(b, at);
}

static void write_series(struct buf *out, struct labels ls, const struct columns *c)
{
    size_t at = pb_begin(out, 1);
    labels_write_pb(out, 1, ls);
    for (size_t i = 0; i < c->n; i++)
        write_sample(out, c->t[i], c->v[i]);
    for (size_t i = 0; i < c->hn; i++) {
        size_t h = pb_begin(out, 4);
        histogram_message_write(out, c->ht[i], NULL, c->h[i]);
        pb_end(out, h);
    }
    pb_end(out, at);
}

static bool write_result(const struct read_query *q, const struct read_source *from, uint64_t *left,
                         struct buf *out, struct err *err)
{
    struct arena a;
    struct querier *querier = NULL;
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };

    arena_init(&a, ARENA_NO_LIMIT);
    bool ok = open_query(q, from, &a, &querier, &set, err);
    while (ok && (ok = series_set_next(set, &s, err)) && s) {
        columns_reset(&c);
        ok = (!from->check_continue || from->check_continue(from->arg, out->n, err)) &&
             series_read(s, q->start, q->end, &c, err);
        if (ok && c.n + c.hn > *left)
            ok = err_set(err, ERR_LIMIT, "exceeded sample limit");
        if (!ok || c.n + c.hn == 0)
            continue;
        *left -= c.n + c.hn;
        write_series(out, labels_with_external(&a, s->labels, from->external), &c);
    }

    columns_deinit(&c);
    if (querier)
        querier_close(querier);
    arena_deinit(&a);
    return ok;
}

bool read_samples(struct read_request *q, const struct read_source *from, uint64_t samples_max,
                  struct buf *out, struct err *err)
{
    for (size_t i = 0; i < q->n; i++) {
        /* The limit applies per query, as in Prometheus. */
        uint64_t left = samples_max ? samples_max : UINT64_MAX;
        size_t at = pb_begin(out, 1);
        if (!write_result(&q->queries[i], from, &left, out, err))
            return false;
        pb_end(out, at);
    }
    return true;
}

/* ---- chunks ---- */

struct read_stream {
    struct read_request request;
    struct read_source from;
    size_t frame_bytes;
    size_t query;       /* The index of the current query. */
    struct arena arena; /* Holds its querier. */
    struct querier *querier;
    struct series_set *set;
    struct labels labels;
    struct arena scratch; /* Holds the current series. */
    struct chunk_list chunks;
    size_t chunk;
    struct buf frame;
};

struct read_stream *read_stream_new(struct read_request *q, const struct read_source *from,
                                    size_t frame_bytes)
{
    struct read_stream *s = MEM_NEW(struct read_stream);
    s->request = *q;
    s->from = *from;
    s->frame_bytes = frame_bytes;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    arena_init(&s->scratch, ARENA_NO_LIMIT);
    return s;
}

static void end_query(struct read_stream *s)
{
    if (s->querier)
        querier_close(s->querier);
    s->querier = NULL;
    arena_reset(&s->arena);
}

void read_stream_free(struct read_stream *s)
{
    end_query(s);
    chunk_list_deinit(&s->chunks);
    arena_deinit(&s->arena);
    arena_deinit(&s->scratch);
    buf_deinit(&s->frame);
    read_request_deinit(&s->request);
    mem_free(s);
}

/* Loads the chunks of the next series in time order, or advances to the next query. */
static bool next_series(struct read_stream *s, struct err *err)
{
    const struct read_query *q = &s->request.queries[s->query];
    struct chunk_list found = { .arena = &s->scratch };
    struct series *series;
    if (!series_set_next(s->set, &series, err))
        return false;
    if (!series) {
        end_query(s);
        s->query++;
        return true;
    }

    arena_reset(&s->scratch);
    chunk_list_deinit(&s->chunks);
    s->chunks = (struct chunk_list){ .arena = &s->scratch };
    s->chunk = 0;
    s->labels = labels_with_external(&s->scratch, series->labels, s->from.external);

    bool ok = series_chunks(series, q->start, q->end, chunk_list_add, &found, err) &&
              chunks_normalize(&found, INT64_MIN, INT64_MAX, RAW_MERGE_LIMITS, &s->chunks, err);
    chunk_list_deinit(&found);
    return ok;
}

static void write_frame(struct buf *out, struct str message)
{
    uvarint_write(out, message.n);
    buf_be32(out, crc32c(0, message.p, message.n));
    buf_str(out, message);
}

/* Appends one frame with the labels and at least one chunk of the current series. */
static void write_chunks(struct read_stream *s, struct buf *out)
{
    struct buf *b = &s->frame;
    buf_reset(b);
    size_t at = pb_begin(b, 1);
    labels_write_pb(b, 1, s->labels);

    do {
        const struct encoded_chunk *c = &s->chunks.v[s->chunk++];
        size_t chunk = pb_begin(b, 2);
        pb_write_i64(b, 1, c->mint);
        pb_write_i64(b, 2, c->maxt);
        pb_write_u64(b, 3, c->encoding);
        pb_write_str(b, 4, c->bytes);
        pb_end(b, chunk);
    } while (s->chunk < s->chunks.n && b->n < s->frame_bytes);
    pb_end(b, at);
    pb_write_u64(b, 2, s->query);

    write_frame(out, buf_view(b));
}

bool read_stream_next(struct read_stream *s, struct buf *out, bool *done, struct err *err)
{
    size_t from = out->n;
    while (out->n - from < OUTPUT_BATCH_BYTES && s->query < s->request.n) {
        if (!s->querier && !open_query(&s->request.queries[s->query], &s->from, &s->arena,
                                       &s->querier, &s->set, err))
            return false;
        if (s->chunk < s->chunks.n)
            write_chunks(s, out);
        else if (!next_series(s, err))
            return false;
    }
    *done = s->query == s->request.n;
    return true;
}
