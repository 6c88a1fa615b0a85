/* Encodes and decodes thanos.Query requests and responses with base/wire/pb.h. */
#include "server/thanos/query_message.h"

#include "base/wire/pb.h"
#include "longterm/remote/histogram.h"

#define WARNINGS_MAX 20 /* A response may have a warning for every series. */

/* ---- requests ---- */

/* The numbers of equal fields in QueryRequest and QueryRangeRequest. */
struct request_fields {
    uint32_t start, end, step, timeout, resolution, replica_label, stores, dedup, partial, shard,
        lookback, batch;
};
static const struct request_fields instant_fields = { .start = 2,
                                                      .timeout = 3,
                                                      .resolution = 4,
                                                      .replica_label = 5,
                                                      .stores = 6,
                                                      .dedup = 7,
                                                      .partial = 8,
                                                      .shard = 11,
                                                      .lookback = 12,
                                                      .batch = 15 };
static const struct request_fields range_fields = { .start = 2,
                                                    .end = 3,
                                                    .step = 4,
                                                    .timeout = 5,
                                                    .resolution = 6,
                                                    .replica_label = 7,
                                                    .stores = 8,
                                                    .dedup = 9,
                                                    .partial = 10,
                                                    .shard = 13,
                                                    .lookback = 14,
                                                    .batch = 17 };

static void decode_varint_field(const struct request_fields *n, const struct pb_field *f,
                                struct query_request *out)
{
    const struct {
        uint32_t number;
        int64_t *to;
    } numbers[] = { { n->start, &out->start_s },
                    { n->end, &out->end_s },
                    { n->step, &out->step_s },
                    { n->timeout, &out->timeout_s },
                    { n->resolution, &out->resolution_s },
                    { n->lookback, &out->lookback_s } };
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        if (f->number == numbers[i].number)
            *numbers[i].to = pb_i64(f);
    if (f->number == n->dedup)
        out->dedup = pb_bool(f);
    else if (f->number == n->partial)
        out->partial = pb_bool(f);
    else if (f->number == n->batch && pb_i64(f) > 0)
        out->batch = (size_t)f->value;
}

/* Sums of times in milliseconds must not overflow. */
#define SECONDS_MAX (INT64_MAX / 1000 / 8)

bool query_request_read(struct arena *a, bool is_range, struct str message,
                        struct query_request *out, struct err *err)
{
    const struct request_fields *n = is_range ? &range_fields : &instant_fields;
    struct pb_reader pb;
    struct pb_field f;
    *out = (struct query_request){ .is_range = is_range };
    struct str *v = arena_alloc_array(a, pb_count(message, n->replica_label), sizeof *v);
    out->replica_labels.v = v;

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.type == PB_VARINT)
            decode_varint_field(n, &f, out);
        else if (f.type != PB_LEN)
            continue;
        else if (f.number == 1)
            out->query = f.bytes;
        else if (f.number == n->replica_label)
            v[out->replica_labels.n++] = f.bytes;
        else if (f.bytes.n && (f.number == n->stores || f.number == n->shard))
            return err_set(err, ERR_INVALID, "%s are not served",
                           f.number == n->stores ? "store matchers" : "shards of a query");
    }

    const int64_t times[] = { out->start_s, out->end_s, out->step_s, out->resolution_s,
                              out->lookback_s };
    for (size_t i = 0; i < ARRAY_LEN(times); i++)
        if (times[i] > SECONDS_MAX || times[i] < -SECONDS_MAX)
            return err_set(err, ERR_INVALID, "%lld seconds are out of range", (long long)times[i]);
    return !pb.failed || err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
}

void query_request_write(struct buf *out, const struct query_request *q)
{
    const struct request_fields *n = q->is_range ? &range_fields : &instant_fields;
    const struct {
        uint32_t number;
        int64_t v;
    } numbers[] = { { n->start, q->start_s },
                    { n->end, q->end_s },
                    { n->step, q->step_s },
                    { n->timeout, q->timeout_s },
                    { n->resolution, q->resolution_s },
                    { n->lookback, q->lookback_s },
                    { n->dedup, q->dedup },
                    { n->partial, q->partial },
                    { n->batch, (int64_t)q->batch } };

    pb_write_str(out, 1, q->query);
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        if (numbers[i].number && numbers[i].v)
            pb_write_i64(out, numbers[i].number, numbers[i].v);
    for (size_t i = 0; i < q->replica_labels.n; i++)
        pb_write_str(out, n->replica_label, q->replica_labels.v[i]);
}

/* ---- encoding responses ---- */

enum { RESPONSE_WARNING = 1, RESPONSE_SERIES = 2, RESPONSE_BATCH = 4 };

static void write_series(struct buf *out, uint32_t number, const struct promql_series *s)
{
    size_t series = pb_begin(out, number), at;
    labels_write_pb(out, 1, s->labels);
    for (size_t i = 0; i < s->n; i++) {
        at = pb_begin(out, 2);
        pb_write_f64(out, 1, s->v[i]);
        pb_write_i64(out, 2, s->t[i]);
        pb_end(out, at);
    }
    for (size_t i = 0; i < s->hn; i++) {
        at = pb_begin(out, 4);
        histogram_message_write(out, s->ht[i], NULL, s->h[i]);
        pb_end(out, at);
    }
    pb_end(out, series);
}

void query_result_send(const struct promql_result *r, size_t batch,
                       bool (*send)(void *arg, struct str message), void *arg)
{
    const struct promql_series scalar = { .t = &r->t, .v = &r->scalar, .n = 1 };
    const struct promql_series *v = r->type == PROMQL_SCALAR ? &scalar : r->series;
    size_t n = r->type == PROMQL_SCALAR ? 1 : r->n;
    struct buf b = { 0 };
    bool wanted = true;

    for (size_t i = 0; wanted && i < r->warnings.n; i++, buf_reset(&b)) {
        pb_write_str(&b, RESPONSE_WARNING, r->warnings.v[i]);
        wanted = send(arg, buf_view(&b));
    }

    for (size_t i = 0; wanted && i < n; buf_reset(&b)) {
        if (batch <= 1) {
            write_series(&b, RESPONSE_SERIES, &v[i++]);
        } else {
            size_t at = pb_begin(&b, RESPONSE_BATCH);
            for (size_t k = 0; k < batch && i < n; k++)
                write_series(&b, 1, &v[i++]);
            pb_end(&b, at);
        }
        wanted = send(arg, buf_view(&b));
    }
    buf_deinit(&b);
}

/* ---- decoding responses ---- */

static bool read_label(struct arena *a, struct str message, struct label *out)
{
    struct pb_reader pb;
    struct pb_field f;
    *out = (struct label){ 0 };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f))
        if (f.type == PB_LEN && (f.number == 1 || f.number == 2))
            *(f.number == 1 ? &out->name : &out->value) = arena_str(a, f.bytes);
    return !pb.failed;
}

static bool read_float(struct str message, double *out)
{
    struct pb_reader pb;
    struct pb_field f;
    *out = 0;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f))
        if (f.number == 1 && f.type == PB_I64)
            *out = pb_f64(&f);
    return !pb.failed;
}

static bool read_histogram(struct arena *a, struct str message, const struct float_histogram **out,
                           struct err *err)
{
    struct histogram_message m;
    struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
    if (!histogram_message_read(a, message, &m, err))
        return false;
    if (m.is_float)
        float_histogram_copy(a, &m.fh, h);
    else
        float_histogram_from_int(a, &m.h, h);
    *out = h;
    return float_histogram_check(h, err);
}

static bool read_series(struct arena *a, struct str message, struct query_found *out,
                        struct err *err)
{
    struct pb_reader pb;
    struct pb_field f;
    ARENA_RESERVE(a, out->v, out->capacity, out->n + 1);
    struct rule_element *x = memset(&out->v[out->n++], 0, sizeof *x);
    size_t n = 0;
    bool ok = true;
    struct label *v = arena_alloc_array(a, pb_count(message, 1), sizeof *v);

    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.type != PB_LEN)
            continue;
        if (f.number == 1)
            ok = read_label(a, f.bytes, &v[n++]);
        else if (f.number == 2)
            ok = read_float(f.bytes, &x->v);
        else if (f.number == 4 && !read_histogram(a, f.bytes, &x->h, err))
            return false;
    }

    x->labels = labels_normalize(v, n);
    return (ok && !pb.failed) || err_set(err, ERR_INVALID, "malformed series in query response");
}

static void add_warning(struct arena *a, struct query_found *out, struct str text)
{
    if (out->warnings.n == WARNINGS_MAX)
        return;
    struct str *v = out->warnings.n ? (struct str *)(uintptr_t)out->warnings.v
                                    : arena_alloc_array(a, WARNINGS_MAX, sizeof *v);
    v[out->warnings.n++] = arena_str(a, text);
    out->warnings.v = v;
}

static bool read_batch(struct arena *a, struct str message, struct query_found *out,
                       struct err *err)
{
    struct pb_reader pb;
    pb_reader_init(&pb, message);
    for (struct str series; pb_next_bytes(&pb, 1, &series);)
        if (!read_series(a, series, out, err))
            return false;
    return !pb.failed || err_set(err, ERR_INVALID, "malformed series batch in query response");
}

bool query_found_read(struct arena *a, struct str message, struct query_found *out, struct err *err)
{
    struct pb_reader pb;
    struct pb_field f;
    bool ok = true;
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.type == PB_LEN && f.number == RESPONSE_WARNING)
            add_warning(a, out, f.bytes);
        else if (f.type == PB_LEN && f.number == RESPONSE_SERIES)
            ok = read_series(a, f.bytes, out, err);
        else if (f.type == PB_LEN && f.number == RESPONSE_BATCH)
            ok = read_batch(a, f.bytes, out, err);
    }
    return ok &&
           (!pb.failed || err_set(err, ERR_INVALID, "the response is not a valid QueryResponse"));
}
