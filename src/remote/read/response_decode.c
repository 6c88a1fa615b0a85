/* Presents a remote read response as a series set. In both response types, a series keeps its
 * encoded Sample, Histogram or Chunk messages and decodes them when it is read.
 *
 * Memory use is proportional to the size of the body. */
#include "base/mem.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "model/storage/merge.h"
#include "remote/histogram.h"
#include "remote/prompb_int.h"
#include "remote/read/client_int.h"
#include "resource/query_account.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/rechunk.h"

#define CHECKSUM_BYTES 4

struct response_series {
    struct series base;

    /* A TimeSeries or ChunkedSeries, whose framing read_labels() has validated. */
    struct str message;
    bool chunks;
    struct response_series *next_frame; /* The next frame of the same series. */
};

struct response_set {
    struct series_set base;
    struct series **v;
    size_t n, at;
};

/* ---- samples ---- */

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID,
                   "error reading response: proto: illegal wireType or unexpected EOF");
}

static bool decode_histogram(struct arena *arena, struct str message, int64_t mint, int64_t maxt,
                             struct columns *out, struct err *err)
{
    struct histogram_message histogram;

    if (!histogram_message_read(arena, message, &histogram, err))
        return false;
    if (histogram.t < mint || histogram.t > maxt)
        return true;

    histogram_message_reduce(arena, &histogram);
    if (histogram.is_float ? !float_histogram_check(&histogram.fh, err)
                           : !int_histogram_check(&histogram.h, err))
        return false;

    if (!histogram.is_float)
        float_histogram_from_int(arena, &histogram.h, &histogram.fh);
    columns_copy_histogram(out, histogram.t, &histogram.fh);
    return columns_charge(out, err);
}

/* Appends the sample in a field of a TimeSeries to `out`, if the field is one and lies in the
 * range. */
static bool decode_field(struct arena *scratch, const struct pb_field *field, int64_t mint,
                         int64_t maxt, struct columns *out, struct err *err)
{
    if (field->number == V1_SERIES_HISTOGRAMS && field->type == PB_LEN) {
        arena_reset(scratch);
        return decode_histogram(scratch, field->bytes, mint, maxt, out, err);
    }
    if (field->number != PROMPB_SERIES_SAMPLES || field->type != PB_LEN)
        return true;

    struct pb_reader sample;
    struct pb_field part;
    double v = 0;
    int64_t t = 0;
    pb_reader_init(&sample, field->bytes);
    while (pb_next(&sample, &part)) {
        if (part.number == PROMPB_SAMPLE_VALUE)
            v = pb_f64(&part);
        else if (part.number == PROMPB_SAMPLE_TIME)
            t = pb_i64(&part);
    }
    if (t >= mint && t <= maxt)
        columns_push(out, t, v);
    return columns_charge(out, err);
}

static bool read_messages(const struct response_series *series, int64_t mint, int64_t maxt,
                          struct columns *out, struct err *err)
{
    struct pb_reader pb;
    struct pb_field field;
    struct arena scratch;
    bool ok = true;
    arena_init(&scratch, ARENA_NO_LIMIT);
    pb_reader_init(&pb, series->message);
    while (ok && pb_next(&pb, &field))
        ok = decode_field(&scratch, &field, mint, maxt, out, err);
    arena_deinit(&scratch);
    return ok;
}

/* ---- chunks ---- */

static bool each_chunk(const struct response_series *series, int64_t mint, int64_t maxt,
                       chunk_visit *visit, void *arg, struct err *err)
{
    for (; series; series = series->next_frame) {
        struct pb_reader pb;
        struct pb_field fields[READ_CHUNK_DATA + 1];
        struct str message;
        pb_reader_init(&pb, series->message);
        while (pb_next_bytes(&pb, READ_SERIES_CHUNKS, &message)) {
            if (!pb_last_fields(message, fields, ARRAY_LEN(fields)))
                return fail_malformed(err);
            const struct encoded_chunk chunk = { pb_i64(&fields[READ_CHUNK_MINT]),
                                                 pb_i64(&fields[READ_CHUNK_MAXT]),
                                                 (uint8_t)fields[READ_CHUNK_ENCODING].value,
                                                 fields[READ_CHUNK_DATA].bytes };
            if (chunk.maxt >= mint && chunk.mint <= maxt && !visit(arg, &chunk, err))
                return false;
        }
    }
    return true;
}

struct decoding {
    int64_t mint, maxt;
    struct columns *out;
};

static bool decode_chunk(void *arg, const struct encoded_chunk *chunk, struct err *err)
{
    const struct decoding *decoding = arg;
    size_t n = decoding->out->n, hn = decoding->out->hn;
    if (!chunk_decode(chunk->encoding, chunk->bytes, decoding->mint, decoding->maxt, decoding->out,
                      err))
        return false;

    /* Other implementations may send overlapping chunks. */
    columns_join_runs(decoding->out, /*first_run=*/0, /*first_h_run=*/0, n, hn);
    return true;
}

static bool series_read_all(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                            struct err *err)
{
    const struct response_series *series = container_of(base, struct response_series, base);

    /* decode_chunk() merges with all samples of its output, so that must start empty. */
    struct columns scratch = { .account = out->account };
    struct decoding decoding = { mint, maxt, out->n + out->hn ? &scratch : out };
    if (!series->chunks)
        return read_messages(series, mint, maxt, out, err);

    bool ok = each_chunk(series, mint, maxt, decode_chunk, &decoding, err);
    for (size_t i = 0; ok && i < scratch.n; i++)
        columns_push(out, scratch.t[i], scratch.v[i]);
    for (size_t i = 0; ok && i < scratch.hn; i++)
        columns_copy_histogram(out, scratch.ht[i], scratch.h[i]);

    columns_deinit(&scratch);
    return ok;
}

/* Encodes the samples of a sample response as chunks. */
static bool chunks_of_messages(const struct response_series *series, int64_t mint, int64_t maxt,
                               chunk_visit *visit, void *arg, struct err *err)
{
    struct columns samples = { 0 };
    struct raw_samples raw = { 0 };
    bool ok = read_messages(series, mint, maxt, &samples, err);

    for (size_t i = 0, k = 0; ok && (i < samples.n || k < samples.hn);) {
        if (k == samples.hn || (i < samples.n && samples.t[i] <= samples.ht[k])) {
            raw_samples_push(
                &raw, &(struct raw_sample){ .t = samples.t[i], .v = f64_bits(samples.v[i]) });
            i++;
        } else {
            raw_samples_push(&raw, &(struct raw_sample){ .t = samples.ht[k], .fh = samples.h[k] });
            k++;
        }
    }

    ok = ok && (raw.n == 0 || raw_encode(&raw, RAW_MERGE_LIMITS, visit, arg, err));
    raw_samples_deinit(&raw);
    columns_deinit(&samples);
    return ok;
}

static bool series_chunks_all(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                              void *arg, struct err *err)
{
    const struct response_series *series = container_of(base, struct response_series, base);
    return series->chunks ? each_chunk(series, mint, maxt, visit, arg, err)
                          : chunks_of_messages(series, mint, maxt, visit, arg, err);
}

static const struct series_ops ops = { .read = series_read_all, .chunks = series_chunks_all };

/* ---- series ---- */

static bool read_labels(struct arena *arena, struct str message,
                        const struct read_selector *selector, struct labels *out)
{
    struct pb_reader pb;
    struct pb_field fields[PROMPB_LABEL_VALUE + 1];
    struct str label;
    struct label *v = arena_alloc_array(arena, pb_count(message, PROMPB_SERIES_LABELS), sizeof *v);
    size_t n = 0;

    pb_reader_init(&pb, message);
    while (pb_next_bytes(&pb, PROMPB_SERIES_LABELS, &label)) {
        pb_last_fields(label, fields, ARRAY_LEN(fields));
        if (!str_among(selector->added, selector->added_count, fields[PROMPB_LABEL_NAME].bytes))
            v[n++] =
                (struct label){ fields[PROMPB_LABEL_NAME].bytes, fields[PROMPB_LABEL_VALUE].bytes };
    }

    /* The labels are copied, because they outlive the message. */
    *out = labels_copy(arena, labels_normalize(v, n));
    return !pb.failed;
}

static bool set_next(struct series_set *base, struct series **series, struct err *err)
{
    struct response_set *set = container_of(base, struct response_set, base);
    (void)err;
    *series = set->at < set->n ? set->v[set->at++] : NULL;
    return true;
}
static const struct series_set_ops set_ops = { .next = set_next };

static int by_labels(const void *a, const void *b)
{
    return labels_cmp_prometheus((*(struct series *const *)a)->labels,
                                 (*(struct series *const *)b)->labels);
}

/* Sorts the series and merges those that are equal without the added external labels. */
static struct series_set *build_set(struct arena *arena, struct series **series, size_t n)
{
    struct response_set *set = ARENA_NEW(arena, struct response_set);
    *set = (struct response_set){ .base = { .ops = &set_ops }, .v = series };
    mem_sort(series, n, sizeof *series, by_labels);
    for (size_t i = 0; i < n;) {
        size_t same = 1;
        while (i + same < n && labels_eq(series[i]->labels, series[i + same]->labels))
            same++;
        series[set->n++] = same == 1 ? series[i] : merge_series(arena, series + i, same);
        i += same;
    }
    return &set->base;
}

struct series_list {
    struct series **v;
    size_t n, capacity;
    struct response_series *frame; /* The last frame of the last series. */
};

/* Adds the series of a QueryResult or, if `chunks` is set, of a ChunkedReadResponse. */
static bool add_series(struct arena *arena, struct series_list *list, struct str result,
                       bool chunks, const struct read_selector *selector, struct err *err)
{
    struct pb_reader pb;
    struct str message;
    pb_reader_init(&pb, result);
    while (pb_next_bytes(&pb, READ_RESULT_SERIES, &message)) {
        struct response_series *series = ARENA_NEW(arena, struct response_series);
        *series = (struct response_series){ .base = { .ops = &ops },
                                            .message = message,
                                            .chunks = chunks };
        if (!read_labels(arena, message, selector, &series->base.labels))
            return fail_malformed(err);
        if (!query_account_poll(arena, err))
            return false;

        ARENA_RESERVE(arena, list->v, list->capacity, list->n + 1);
        /* A long series is streamed as consecutive frames that repeat its labels. */
        if (chunks && list->frame && labels_eq(list->frame->base.labels, series->base.labels))
            list->frame->next_frame = series;
        else
            list->v[list->n++] = &series->base;
        list->frame = series;
    }
    return !pb.failed || fail_malformed(err);
}

/* The timestamp of the previous float or histogram of a series. */
struct previous_time {
    bool is_set;
    int64_t t;
};

static bool check_ascending(struct previous_time *previous, int64_t t, struct err *err)
{
    if (previous->is_set && t <= previous->t)
        return err_set(err, ERR_INVALID, "samples of a remote series are out of order");
    *previous = (struct previous_time){ true, t };
    return true;
}

/* Validates all samples in advance, holding one at a time. An error here affects only this
 * endpoint, whereas a later one would fail the whole query. */
static bool check_samples(const struct series_list *list, struct err *err)
{
    struct columns sample = { 0 };
    struct arena scratch;
    bool ok = true;
    arena_init(&scratch, ARENA_NO_LIMIT);

    for (size_t i = 0; ok && i < list->n; i++) {
        struct previous_time of_floats = { 0 }, of_histograms = { 0 };
        struct pb_reader pb;
        struct pb_field field;
        pb_reader_init(&pb, container_of(list->v[i], struct response_series, base)->message);
        while (ok && pb_next(&pb, &field)) {
            columns_reset(&sample);
            ok = decode_field(&scratch, &field, INT64_MIN, INT64_MAX, &sample, err) &&
                 (sample.n == 0 || check_ascending(&of_floats, sample.t[0], err)) &&
                 (sample.hn == 0 || check_ascending(&of_histograms, sample.ht[0], err));
        }
    }

    arena_deinit(&scratch);
    columns_deinit(&sample);
    return ok;
}

bool read_response_samples(struct arena *arena, struct str body,
                           const struct read_selector *selector, struct series_set **out,
                           struct err *err)
{
    struct series_list list = { 0 };
    struct pb_reader pb;
    struct str result;
    if (pb_count(body, READ_RESPONSE_RESULTS) == 0)
        return err_set(err, ERR_INVALID, "the response has no result");

    pb_reader_init(&pb, body);
    while (pb_next_bytes(&pb, READ_RESPONSE_RESULTS, &result))
        if (!add_series(arena, &list, result, /*chunks=*/false, selector, err))
            return false;

    if (pb.failed)
        return fail_malformed(err);
    if (!check_samples(&list, err))
        return false;
    *out = build_set(arena, list.v, list.n);
    return true;
}

/* Removes one frame from *body, verifies its checksum and sets *message to its contents. */
static bool read_frame(struct str *body, uint64_t bytes_max, struct str *message, struct err *err)
{
    uint64_t n;
    if (!uvarint_take(body, &n))
        return fail_malformed(err);
    if (n > bytes_max)
        return err_set(err, ERR_LIMIT,
                       "chunkedReader: message size exceeded the limit %llu bytes; got: %llu bytes",
                       (unsigned long long)bytes_max, (unsigned long long)n);

    if (body->n < CHECKSUM_BYTES || n > body->n - CHECKSUM_BYTES)
        return err_set(err, ERR_INVALID, "error reading response: unexpected EOF");
    uint32_t sum = get_be32(body->p);
    *message = str_sub(*body, CHECKSUM_BYTES, (size_t)n);
    *body = str_from(*body, CHECKSUM_BYTES + (size_t)n);
    return crc32c(0, message->p, message->n) == sum ||
           err_set(err, ERR_CORRUPT, "chunkedReader: corrupted frame; checksum mismatch");
}

bool read_response_frames(struct arena *arena, struct str body,
                          const struct read_selector *selector, uint64_t frame_bytes_max,
                          struct series_set **out, struct err *err)
{
    struct series_list list = { 0 };
    struct str message;
    while (body.n)
        if (!read_frame(&body, frame_bytes_max, &message, err) ||
            !add_series(arena, &list, message, /*chunks=*/true, selector, err))
            return false;
    *out = build_set(arena, list.v, list.n);
    return true;
}
