/* Encodes query results as remote read responses. Chunks are sent as stored. Only overlapping
 * chunks are encoded again, because clients rely on the order of samples. */
#include "base/mem.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "remote/external_int.h"
#include "remote/histogram.h"
#include "remote/prompb_int.h"
#include "remote/read.h"
#include "tsdb/block/rechunk.h"

#define OUTPUT_BATCH_BYTES (64u << 10)

/* ---- common to both response types ---- */

/* Stored series do not have the external labels, so a matcher for the value of one becomes a
 * matcher for its absence. */
static struct matchers without_external(struct arena *arena, const struct matchers *matchers,
                                        struct labels external)
{
    struct matchers out = { arena_alloc_array(arena, matchers->n, sizeof *out.v), matchers->n };
    for (size_t i = 0; i < matchers->n; i++) {
        out.v[i] = matchers->v[i];
        if (matchers->v[i].op == MATCH_EQ &&
            str_eq(matchers->v[i].value, labels_get(external, matchers->v[i].name)))
            out.v[i].value = STR_EMPTY;
    }
    return out;
}

static bool open_query(const struct read_query *query, const struct read_source *from,
                       struct arena *arena, struct querier **querier, struct series_set **set,
                       struct err *err)
{
    struct matchers *matchers = ARENA_NEW(arena, struct matchers);
    *matchers = without_external(arena, &query->matchers, from->external);
    return storage_querier(from->storage, arena, query->start, query->end, querier, err) &&
           querier_select(*querier, matchers, /*hints=*/NULL, set, err);
}

/* ---- samples ---- */

static void write_sample(struct buf *b, int64_t t, double v)
{
    size_t at = pb_begin(b, PROMPB_SERIES_SAMPLES);
    pb_write_f64(b, PROMPB_SAMPLE_VALUE, v);
    pb_write_i64(b, PROMPB_SAMPLE_TIME, t);
    pb_end(b, at);
}

static void write_series(struct buf *out, struct labels labels, const struct columns *samples)
{
    size_t at = pb_begin(out, READ_RESULT_SERIES);
    labels_write_pb(out, PROMPB_SERIES_LABELS, labels);
    for (size_t i = 0; i < samples->n; i++)
        write_sample(out, samples->t[i], samples->v[i]);
    for (size_t i = 0; i < samples->hn; i++) {
        size_t histogram_mark = pb_begin(out, V1_SERIES_HISTOGRAMS);
        histogram_message_write(out, samples->ht[i], /*h=*/NULL, samples->h[i]);
        pb_end(out, histogram_mark);
    }
    pb_end(out, at);
}

/* Appends the series of one query, and subtracts their samples from *samples_left. */
static bool write_result(const struct read_query *query, const struct read_source *from,
                         uint64_t *samples_left, struct buf *out, struct err *err)
{
    struct arena arena;
    struct querier *querier = NULL;
    struct series_set *set;
    struct series *series;
    struct columns samples = { 0 };

    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = open_query(query, from, &arena, &querier, &set, err);
    while (ok) {
        ok = series_set_next(set, &series, err);
        if (!ok || !series)
            break;

        columns_reset(&samples);
        ok = (!from->check_continue || from->check_continue(from->arg, out->n, err)) &&
             series_read(series, query->start, query->end, &samples, err);
        if (ok && samples.n + samples.hn > *samples_left)
            ok = err_set(err, ERR_LIMIT, "exceeded sample limit");
        if (!ok || samples.n + samples.hn == 0)
            continue;
        *samples_left -= samples.n + samples.hn;
        write_series(out, remote_add_external_labels(&arena, series->labels, from->external),
                     &samples);
    }

    columns_deinit(&samples);
    if (querier)
        querier_close(querier);
    arena_deinit(&arena);
    return ok;
}

bool read_samples(struct read_request *request, const struct read_source *from,
                  uint64_t samples_max, struct buf *out, struct err *err)
{
    for (size_t i = 0; i < request->n; i++) {
        /* The limit applies per query, as in Prometheus. */
        uint64_t samples_left = samples_max ? samples_max : UINT64_MAX;
        size_t at = pb_begin(out, READ_RESPONSE_RESULTS);
        if (!write_result(&request->queries[i], from, &samples_left, out, err))
            return false;
        pb_end(out, at);
    }
    return true;
}

/* ---- chunks ---- */

struct read_stream {
    struct read_request request;
    struct read_source source;
    size_t frame_bytes;
    size_t query;       /* The index of the current query. */
    struct arena arena; /* Holds its querier. */
    struct querier *querier;
    struct series_set *set;
    struct labels labels;
    struct arena scratch; /* Holds the current series. */
    struct chunk_list chunks;
    size_t next_chunk;
    struct buf frame;
};

struct read_stream *read_stream_new(struct read_request *request, const struct read_source *from,
                                    size_t frame_bytes)
{
    struct read_stream *stream = MEM_NEW(struct read_stream);
    stream->request = *request;
    stream->source = *from;
    stream->frame_bytes = frame_bytes;
    arena_init(&stream->arena, ARENA_NO_LIMIT);
    arena_init(&stream->scratch, ARENA_NO_LIMIT);
    return stream;
}

static void end_query(struct read_stream *stream)
{
    if (stream->querier)
        querier_close(stream->querier);
    stream->querier = NULL;
    arena_reset(&stream->arena);
}

void read_stream_free(struct read_stream *stream)
{
    end_query(stream);
    chunk_list_deinit(&stream->chunks);
    arena_deinit(&stream->arena);
    arena_deinit(&stream->scratch);
    buf_deinit(&stream->frame);
    read_request_deinit(&stream->request);
    mem_free(stream);
}

/* Loads the chunks of the next series in time order, or advances to the next query. */
static bool next_series(struct read_stream *stream, struct err *err)
{
    const struct read_query *query = &stream->request.queries[stream->query];
    struct chunk_list found = { .arena = &stream->scratch };
    struct series *series;
    if (!series_set_next(stream->set, &series, err))
        return false;
    if (!series) {
        end_query(stream);
        stream->query++;
        return true;
    }

    arena_reset(&stream->scratch);
    chunk_list_deinit(&stream->chunks);
    stream->chunks = (struct chunk_list){ .arena = &stream->scratch };
    stream->next_chunk = 0;
    stream->labels =
        remote_add_external_labels(&stream->scratch, series->labels, stream->source.external);

    bool ok =
        series_chunks(series, query->start, query->end, chunk_list_add, &found, err) &&
        chunks_normalize(&found, INT64_MIN, INT64_MAX, RAW_MERGE_LIMITS, &stream->chunks, err);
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
static void write_chunks(struct read_stream *stream, struct buf *out)
{
    struct buf *frame = &stream->frame;
    buf_reset(frame);
    size_t at = pb_begin(frame, READ_RESULT_SERIES);
    labels_write_pb(frame, PROMPB_SERIES_LABELS, stream->labels);

    do {
        const struct encoded_chunk *chunk = &stream->chunks.v[stream->next_chunk++];
        size_t chunk_mark = pb_begin(frame, READ_SERIES_CHUNKS);
        pb_write_i64(frame, READ_CHUNK_MINT, chunk->mint);
        pb_write_i64(frame, READ_CHUNK_MAXT, chunk->maxt);
        pb_write_u64(frame, READ_CHUNK_ENCODING, chunk->encoding);
        pb_write_str(frame, READ_CHUNK_DATA, chunk->bytes);
        pb_end(frame, chunk_mark);
    } while (stream->next_chunk < stream->chunks.n && frame->n < stream->frame_bytes);
    pb_end(frame, at);
    pb_write_u64(frame, READ_RESULT_QUERY_INDEX, stream->query);

    write_frame(out, buf_view(frame));
}

bool read_stream_next(struct read_stream *stream, struct buf *out, bool *done, struct err *err)
{
    size_t from = out->n;
    while (out->n - from < OUTPUT_BATCH_BYTES && stream->query < stream->request.n) {
        if (!stream->querier &&
            !open_query(&stream->request.queries[stream->query], &stream->source, &stream->arena,
                        &stream->querier, &stream->set, err))
            return false;
        if (stream->next_chunk < stream->chunks.n)
            write_chunks(stream, out);
        else if (!next_series(stream, err))
            return false;
    }
    *done = stream->query == stream->request.n;
    return true;
}
