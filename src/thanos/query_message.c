/* Converts between thanos.Query messages and the types of the query and rule engines. */
#include "thanos/query_message.h"

#include "longterm/remote/histogram.h"
#include "longterm/storeapi/proto.h"
#include "longterm/storeapi/proto/query.pb-c.h"

#define WARNINGS_MAX 20 /* A response may have a warning for every series. */

/* Sums of times in milliseconds must not overflow. */
#define SECONDS_MAX (INT64_MAX / 1000 / 8)

/* ---- requests ---- */

/* Copies the fields that QueryRequest and QueryRangeRequest share, in either direction. */
#define READ_COMMON_FIELDS(a, m)                                                                   \
    ((struct query_request){                                                                       \
        .query = proto_to_str((m)->query),                                                         \
        .timeout_s = (m)->timeout_seconds,                                                         \
        .resolution_s = (m)->max_resolution_seconds,                                               \
        .lookback_s = (m)->lookback_delta_seconds,                                                 \
        .replica_labels = { proto_to_strs((a), (m)->replica_labels, (m)->n_replica_labels),        \
                            (m)->n_replica_labels },                                               \
        .dedup = (m)->enable_dedup,                                                                \
        .partial = (m)->enable_partial_response,                                                   \
        .batch = (m)->response_batch_size > 0 ? (size_t)(m)->response_batch_size : 0 })

#define SET_COMMON_FIELDS(a, m, q)                                                                 \
    do {                                                                                           \
        (m)->query = proto_from_str((q)->query);                                                   \
        (m)->timeout_seconds = (q)->timeout_s;                                                     \
        (m)->max_resolution_seconds = (q)->resolution_s;                                           \
        (m)->lookback_delta_seconds = (q)->lookback_s;                                             \
        (m)->replica_labels = proto_from_strs((a), (q)->replica_labels.v, (q)->replica_labels.n);  \
        (m)->n_replica_labels = (q)->replica_labels.n;                                             \
        (m)->enable_dedup = (q)->dedup;                                                            \
        (m)->enable_partial_response = (q)->partial;                                               \
        (m)->response_batch_size = (int64_t)(q)->batch;                                            \
    } while (0)

static bool check_request(const struct query_request *q, Thanos__StoreMatchers *const *stores,
                          size_t stores_count, const Thanos__ShardInfo *shard, struct err *err)
{
    for (size_t i = 0; i < stores_count; i++)
        if (stores[i]->n_matchers)
            return err_set(err, ERR_INVALID, "store matchers are not served");
    if (shard && shard->total_shards)
        return err_set(err, ERR_INVALID, "shards of a query are not served");

    const int64_t times[] = { q->start_s, q->end_s, q->step_s, q->resolution_s, q->lookback_s };
    for (size_t i = 0; i < ARRAY_LEN(times); i++)
        if (times[i] > SECONDS_MAX || times[i] < -SECONDS_MAX)
            return err_set(err, ERR_INVALID, "%lld seconds are out of range", (long long)times[i]);
    return true;
}

bool query_request_read(struct arena *a, bool is_range, struct str message,
                        struct query_request *out, struct err *err)
{
    const void *decoded = proto_decode(
        a, is_range ? &thanos__query_range_request__descriptor : &thanos__query_request__descriptor,
        message, PROTO_REQUEST_MEMORY_MAX, err);
    if (!decoded)
        return false;

    if (is_range) {
        const Thanos__QueryRangeRequest *m = decoded;
        *out = READ_COMMON_FIELDS(a, m);
        out->is_range = true;
        out->start_s = m->start_time_seconds;
        out->end_s = m->end_time_seconds;
        out->step_s = m->interval_seconds;
        return check_request(out, m->store_matchers, m->n_store_matchers, m->shard_info, err);
    }
    const Thanos__QueryRequest *m = decoded;
    *out = READ_COMMON_FIELDS(a, m);
    out->start_s = m->time_seconds;
    return check_request(out, m->store_matchers, m->n_store_matchers, m->shard_info, err);
}

void query_request_write(struct buf *out, const struct query_request *q)
{
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    if (q->is_range) {
        Thanos__QueryRangeRequest m = THANOS__QUERY_RANGE_REQUEST__INIT;
        SET_COMMON_FIELDS(&a, &m, q);
        m.start_time_seconds = q->start_s;
        m.end_time_seconds = q->end_s;
        m.interval_seconds = q->step_s;
        proto_encode(out, &m.base);
    } else {
        Thanos__QueryRequest m = THANOS__QUERY_REQUEST__INIT;
        SET_COMMON_FIELDS(&a, &m, q);
        m.time_seconds = q->start_s;
        proto_encode(out, &m.base);
    }
    arena_deinit(&a);
}

/* ---- encoding responses ---- */

static Thanos__TimeSeries *series_message(struct arena *a, const struct promql_series *s)
{
    Thanos__TimeSeries *m = proto_new(a, &thanos__time_series__descriptor);
    m->labels = proto_from_labels(a, s->labels)->labels;
    m->n_labels = s->labels.n;

    m->samples = arena_alloc_array(a, s->n, sizeof(Thanos__Sample *));
    m->n_samples = s->n;
    for (size_t i = 0; i < s->n; i++) {
        m->samples[i] = proto_new(a, &thanos__sample__descriptor);
        m->samples[i]->value = s->v[i];
        m->samples[i]->timestamp_ms = s->t[i];
    }

    m->histograms = arena_alloc_array(a, s->hn, sizeof *m->histograms);
    m->n_histograms = s->hn;
    for (size_t i = 0; i < s->hn; i++) {
        struct buf encoded = { 0 };
        histogram_message_write(&encoded, s->ht[i], NULL, s->h[i]);
        m->histograms[i] = proto_from_str(arena_str_take(a, &encoded));
    }
    return m;
}

void query_result_send(const struct promql_result *r, size_t batch,
                       bool (*send)(void *arg, struct str message), void *arg)
{
    const struct promql_series scalar = { .t = &r->t, .v = &r->scalar, .n = 1 };
    const struct promql_series *v = r->type == PROMQL_SCALAR ? &scalar : r->series;
    const size_t n = r->type == PROMQL_SCALAR ? 1 : r->n;
    Thanos__QueryResponse response;
    struct buf b = { 0 };
    struct arena a;
    bool wanted = true;
    thanos__query_response__init(&response);
    arena_init(&a, ARENA_NO_LIMIT);

    for (size_t i = 0; wanted && i < r->warnings.n; i++, buf_reset(&b)) {
        response.result_case = THANOS__QUERY_RESPONSE__RESULT_WARNING;
        response.warning = proto_from_str(r->warnings.v[i]);
        proto_encode(&b, &response.base);
        wanted = send(arg, buf_view(&b));
    }

    for (size_t i = 0; wanted && i < n; buf_reset(&b), arena_reset(&a)) {
        if (batch <= 1) {
            response.result_case = THANOS__QUERY_RESPONSE__RESULT_SERIES;
            response.series = series_message(&a, &v[i++]);
        } else {
            Thanos__TimeSeriesBatch *m = proto_new(&a, &thanos__time_series_batch__descriptor);
            m->n_series = batch < n - i ? batch : n - i;
            m->series = arena_alloc_array(&a, m->n_series, sizeof(Thanos__TimeSeries *));
            for (size_t k = 0; k < m->n_series; k++)
                m->series[k] = series_message(&a, &v[i++]);
            response.result_case = THANOS__QUERY_RESPONSE__RESULT_BATCH;
            response.batch = m;
        }
        proto_encode(&b, &response.base);
        wanted = send(arg, buf_view(&b));
    }

    arena_deinit(&a);
    buf_deinit(&b);
}

/* ---- decoding responses ---- */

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

/* Adds the series with its last sample or histogram. */
static bool add_series(struct arena *a, struct arena *scratch, const Thanos__TimeSeries *m,
                       struct query_found *out, struct err *err)
{
    const Thanos__ZLabelSet labels = { .labels = m->labels, .n_labels = m->n_labels };
    ARENA_RESERVE(a, out->v, out->capacity, out->n + 1);
    struct rule_element *x = &out->v[out->n++];
    *x = (struct rule_element){ .labels = labels_copy(a, proto_to_labels(scratch, &labels, NULL)),
                                .v = m->n_samples ? m->samples[m->n_samples - 1]->value : 0 };
    return m->n_histograms == 0 ||
           read_histogram(a, proto_to_str(m->histograms[m->n_histograms - 1]), &x->h, err);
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

bool query_found_read(struct arena *a, struct str message, struct query_found *out, struct err *err)
{
    struct arena scratch;
    arena_init(&scratch, ARENA_NO_LIMIT);
    const Thanos__QueryResponse *m = proto_decode(&scratch, &thanos__query_response__descriptor,
                                                  message, PROTO_RESPONSE_MEMORY_MAX, err);
    bool ok = m != NULL;

    if (ok && m->result_case == THANOS__QUERY_RESPONSE__RESULT_WARNING)
        add_warning(a, out, proto_to_str(m->warning));
    else if (ok && m->result_case == THANOS__QUERY_RESPONSE__RESULT_SERIES)
        ok = add_series(a, &scratch, m->series, out, err);
    else if (ok && m->result_case == THANOS__QUERY_RESPONSE__RESULT_BATCH)
        for (size_t i = 0; ok && i < m->batch->n_series; i++)
            ok = add_series(a, &scratch, m->batch->series[i], out, err);

    arena_deinit(&scratch);
    return ok;
}
