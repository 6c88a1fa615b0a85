/* Fuzzes StoreAPI messages: requests, series frames with their chunks, lists and store information.
 * Also fuzzes the conversion of Prometheus's JSON responses into these messages. */
#include "longterm/querier/dedup.h"
#include "longterm/querier/exemplars_int.h"
#include "longterm/querier/rules.h"
#include "longterm/querier/targets.h"
#include "longterm/storeapi/metadata_apis.h"
#include "longterm/storeapi/reflection.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

struct seen {
    struct store_chunk chunks[64];
    struct columns columns;
};

/* Reads up to 64 chunks of a decoded series as each kind of aggregate. Errors are allowed. */
static bool read_every_aggregate(void *arg, const struct store_series *s, struct err *err)
{
    struct seen *seen = arg;
    struct str rest = s->message;
    bool failed = false;
    size_t n = 0;
    while (n < ARRAY_LEN(seen->chunks) && store_chunk_next(&rest, &seen->chunks[n], &failed))
        n++;
    for (int w = VIEW_AGGREGATE_AVERAGE; w <= VIEW_AGGREGATE_COUNTER; w++) {
        const struct view_series v = { .chunks = seen->chunks,
                                       .chunks_count = n,
                                       .aggregate = (enum view_aggregate)w,
                                       .mint = INT64_MIN,
                                       .maxt = INT64_MAX,
                                       .dedup = true,
                                       .is_counter = w == VIEW_AGGREGATE_COUNTER };
        columns_reset(&seen->columns);
        (void)!view_series_read(&v, INT64_MIN, INT64_MAX, &seen->columns, err);
    }
    return true;
}

static void ignore_warning(void *arg, struct str text)
{
    (void)arg;
    (void)text;
}

static bool discard_message(void *arg, struct str message)
{
    (void)arg;
    (void)message;
    return true;
}

/* Decodes the message twice, as if two replicas had sent it. */
static bool decode_pair(struct arena *a, const ProtobufCMessageDescriptor *type, struct str message,
                        ProtobufCMessage *pair[2])
{
    struct err err;
    for (size_t i = 0; i < 2; i++)
        pair[i] = proto_decode(a, type, message, PROTO_RESPONSE_MEMORY_MAX, &err);
    return pair[0] && pair[1];
}

/* Merges rules, targets, metadata and exemplars into one list each. */
static void show_topics(struct arena *a, struct str message)
{
    const struct view_rules_filter all = { .names = { NULL, 0 } };
    ProtobufCMessage *pair[2];
    struct buf out = { 0 };
    struct json_writer w;
    json_writer_init(&w, &out);

    if (decode_pair(a, &thanos__rule_group__descriptor, message, pair)) {
        view_rules_write(a, pair, 2, &all, false, &w);
        view_rules_write(a, pair, 2, &all, true, &w);
    }
    if (decode_pair(a, &thanos__target_discovery__descriptor, message, pair))
        view_targets_write(a, pair, 2, &all.names, &w);
    if (decode_pair(a, &thanos__metric_metadata__descriptor, message, pair))
        view_metadata_write(a, pair, 2, -1, &w);
    if (decode_pair(a, &thanos__exemplar_data__descriptor, message, pair)) {
        struct view_exemplars exemplars = { .arena = a };
        struct exemplar_series *series;
        size_t count;
        view_exemplars_add(&exemplars, (const Thanos__ExemplarData *)pair[0],
                           &(struct matchers){ 0 });
        view_exemplars_finish(&exemplars, &series, &count);
    }

    struct str warning;
    struct err err;
    for (enum metadata_api t = METADATA_API_RULES; t < METADATA_API_STATISTICS; t++)
        (void)!metadata_api_response_read(a, t, message, pair, &warning, &err);
    store_reflect(message, &out);
    buf_deinit(&out);
}

/* The first byte selects the decoder: requests below 100, series frames below 220, lists and store
 * information below 240, and otherwise the conversions for Prometheus's API. Errors are allowed;
 * crashes and leaks are not. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    if (n == 0)
        return 0;
    struct str message = str_of((const char *)data + 1, n - 1);
    struct seen seen = { 0 };
    const struct store_frame_calls calls = { .series = read_every_aggregate,
                                             .warning = ignore_warning,
                                             .arg = &seen };
    struct store_request q;
    struct store_info info;
    struct strs texts, warnings;
    struct arena a;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    if (data[0] < 100) {
        (void)!store_request_read(&a, (enum store_method)(data[0] % 3), message, &q, &err);
        store_request_deinit(&q);
    } else if (data[0] < 220) {
        (void)!store_frame_read(&a, message, &calls, &err);
    } else if (data[0] >= 240) {
        struct buf path = { 0 };
        enum metadata_api t = (enum metadata_api)(data[0] % METADATA_APIS);
        (void)!metadata_api_path(t, message, &path, &err);
        (void)!metadata_api_send(t, message, (struct labels){ NULL, 0 }, discard_message, NULL,
                                 &err);
        buf_deinit(&path);
    } else {
        (void)!store_texts_read(&a, message, &texts, &warnings, &err);
        (void)!store_info_read(&a, message, &info, &err);
        show_topics(&a, message);
    }
    columns_deinit(&seen.columns);
    arena_deinit(&a);
    return 0;
}
