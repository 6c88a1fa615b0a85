/* Converts between thanos.Query messages and the types of the query and rule engines. */
#include "thanos/query_message.h"

#include "base/minmax.h"
#include "longterm/storeapi/proto.h"
#include "longterm/storeapi/proto/query.pb-c.h"
#include "remote/histogram.h"

#define WARNINGS_MAX 20 /* A response may have a warning for every series. */

/* Sums of times in milliseconds must not overflow. */
#define SECONDS_MAX (INT64_MAX / 1000 / 8)

/* ---- requests ---- */

/* These macros copy the fields that QueryRequest and QueryRangeRequest share between such a message
 * m and a struct query_request q. Lists are allocated in the arena a. */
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

static bool check_request(const struct query_request *request, Thanos__StoreMatchers *const *stores,
                          size_t stores_count, const Thanos__ShardInfo *shard, struct err *err)
{
    for (size_t i = 0; i < stores_count; i++)
        if (stores[i]->n_matchers)
            return err_set(err, ERR_INVALID, "store matchers are not served");
    if (shard && shard->total_shards)
        return err_set(err, ERR_INVALID, "shards of a query are not served");

    const int64_t times[] = { request->start_s, request->end_s, request->step_s,
                              request->resolution_s, request->lookback_s };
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
        const Thanos__QueryRangeRequest *request = decoded;
        *out = READ_COMMON_FIELDS(a, request);
        out->is_range = true;
        out->start_s = request->start_time_seconds;
        out->end_s = request->end_time_seconds;
        out->step_s = request->interval_seconds;
        return check_request(out, request->store_matchers, request->n_store_matchers,
                             request->shard_info, err);
    }
    const Thanos__QueryRequest *request = decoded;
    *out = READ_COMMON_FIELDS(a, request);
    out->start_s = request->time_seconds;
    return check_request(out, request->store_matchers, request->n_store_matchers,
                         request->shard_info, err);
}

void query_request_write(struct buf *out, const struct query_request *request)
{
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    if (request->is_range) {
        Thanos__QueryRangeRequest message = THANOS__QUERY_RANGE_REQUEST__INIT;
        SET_COMMON_FIELDS(&a, &message, request);
        message.start_time_seconds = request->start_s;
        message.end_time_seconds = request->end_s;
        message.interval_seconds = request->step_s;
        proto_encode(out, &message.base);
    } else {
        Thanos__QueryRequest message = THANOS__QUERY_REQUEST__INIT;
        SET_COMMON_FIELDS(&a, &message, request);
        message.time_seconds = request->start_s;
        proto_encode(out, &message.base);
    }
    arena_deinit(&a);
}

/* ---- encoding responses ---- */

static Thanos__TimeSeries *series_message(struct arena *a, const struct promql_series *series)
{
    Thanos__TimeSeries *message = proto_new(a, &thanos__time_series__descriptor);
    message->labels = proto_from_labels(a, series->labels)->labels;
    message->n_labels = series->labels.n;

    message->samples = arena_alloc_array(a, series->n, sizeof(Thanos__Sample *));
    message->n_samples = series->n;
    for (size_t i = 0; i < series->n; i++) {
        message->samples[i] = proto_new(a, &thanos__sample__descriptor);
        message->samples[i]->value = series->v[i];
        message->samples[i]->timestamp_ms = series->t[i];
    }

    message->histograms = arena_alloc_array(a, series->hn, sizeof *message->histograms);
    message->n_histograms = series->hn;
    for (size_t i = 0; i < series->hn; i++) {
        struct buf encoded = { 0 };
        histogram_message_write(&encoded, series->ht[i], /*h=*/NULL, series->h[i]);
        message->histograms[i] = proto_from_str(arena_str_take(a, &encoded));
    }
    return message;
}

void query_result_send(const struct promql_result *result, size_t batch,
                       bool (*send)(void *arg, struct str message), void *arg)
{
    /* A scalar is sent as one series without labels. */
    const struct promql_series scalar = { .t = &result->t, .v = &result->scalar, .n = 1 };
    const struct promql_series *series = result->type == PROMQL_SCALAR ? &scalar : result->series;
    const size_t series_count = result->type == PROMQL_SCALAR ? 1 : result->n;
    Thanos__QueryResponse response;
    struct buf encoded = { 0 };
    struct arena a;
    bool is_connected = true;
    thanos__query_response__init(&response);
    arena_init(&a, ARENA_NO_LIMIT);

    for (size_t i = 0; is_connected && i < result->warnings.n; i++) {
        buf_reset(&encoded);
        response.result_case = THANOS__QUERY_RESPONSE__RESULT_WARNING;
        response.warning = proto_from_str(result->warnings.v[i]);
        proto_encode(&encoded, &response.base);
        is_connected = send(arg, buf_view(&encoded));
    }

    for (size_t i = 0; is_connected && i < series_count;) {
        buf_reset(&encoded);
        arena_reset(&a);
        if (batch <= 1) {
            response.result_case = THANOS__QUERY_RESPONSE__RESULT_SERIES;
            response.series = series_message(&a, &series[i++]);
        } else {
            Thanos__TimeSeriesBatch *m = proto_new(&a, &thanos__time_series_batch__descriptor);
            m->n_series = min_size(batch, series_count - i);
            m->series = arena_alloc_array(&a, m->n_series, sizeof(Thanos__TimeSeries *));
            for (size_t k = 0; k < m->n_series; k++)
                m->series[k] = series_message(&a, &series[i++]);
            response.result_case = THANOS__QUERY_RESPONSE__RESULT_BATCH;
            response.batch = m;
        }
        proto_encode(&encoded, &response.base);
        is_connected = send(arg, buf_view(&encoded));
    }

    arena_deinit(&a);
    buf_deinit(&encoded);
}

/* ---- decoding responses ---- */

static bool read_histogram(struct arena *a, struct str message, const struct float_histogram **out,
                           struct err *err)
{
    struct histogram_message decoded;
    struct float_histogram *histogram = ARENA_NEW(a, struct float_histogram);
    if (!histogram_message_read(a, message, &decoded, err))
        return false;
    if (decoded.is_float)
        float_histogram_copy(a, &decoded.fh, histogram);
    else
        float_histogram_from_int(a, &decoded.h, histogram);
    *out = histogram;
    return float_histogram_check(histogram, err);
}

/* Adds the series with its last sample or histogram. */
static bool add_series(struct arena *a, struct arena *scratch, const Thanos__TimeSeries *message,
                       struct query_instant_result *out, struct err *err)
{
    const Thanos__ZLabelSet labels = { .labels = message->labels, .n_labels = message->n_labels };
    ARENA_RESERVE(a, out->v, out->capacity, out->n + 1);
    struct rule_element *element = &out->v[out->n++];
    *element = (struct rule_element){
        .labels = labels_copy(a, proto_to_labels(scratch, &labels, /*without=*/NULL)),
        .v = message->n_samples ? message->samples[message->n_samples - 1]->value : 0
    };
    return message->n_histograms == 0 ||
           read_histogram(a, proto_to_str(message->histograms[message->n_histograms - 1]),
                          &element->h, err);
}

static void add_warning(struct arena *a, struct query_instant_result *out, struct str text)
{
    if (out->warnings.n == WARNINGS_MAX)
        return;
    struct str *warnings = out->warnings.n ? discard_const(out->warnings.v)
                                           : arena_alloc_array(a, WARNINGS_MAX, sizeof *warnings);
    warnings[out->warnings.n++] = arena_str(a, text);
    out->warnings.v = warnings;
}

bool query_instant_result_read(struct arena *a, struct str message,
                               struct query_instant_result *out, struct err *err)
{
    struct arena scratch;
    arena_init(&scratch, ARENA_NO_LIMIT);
    const Thanos__QueryResponse *response = proto_decode(
        &scratch, &thanos__query_response__descriptor, message, PROTO_RESPONSE_MEMORY_MAX, err);
    bool ok = response != NULL;

    if (ok && response->result_case == THANOS__QUERY_RESPONSE__RESULT_WARNING)
        add_warning(a, out, proto_to_str(response->warning));
    else if (ok && response->result_case == THANOS__QUERY_RESPONSE__RESULT_SERIES)
        ok = add_series(a, &scratch, response->series, out, err);
    else if (ok && response->result_case == THANOS__QUERY_RESPONSE__RESULT_BATCH)
        for (size_t i = 0; ok && i < response->batch->n_series; i++)
            ok = add_series(a, &scratch, response->batch->series[i], out, err);

    arena_deinit(&scratch);
    return ok;
}
