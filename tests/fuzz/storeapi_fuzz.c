/* Fuzzes StoreAPI messages: requests, series frames with their chunks, lists and store information.
 * Also fuzzes the conversion of Prometheus's JSON responses into these messages. */
#include "longterm/querier/dedup.h"
#include "longterm/querier/rules.h"
#include "longterm/querier/targets.h"
#include "longterm/storeapi/metadata_apis.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

struct seen {
    struct store_chunk chunks[64];
    struct columns columns;
};

static bool look(void *arg, const struct store_series *s, struct err *err)
{
    struct seen *seen = arg;
    struct str rest = s->message;
    bool failed = false;
    size_t n = 0;
    while (n < ARRAY_LEN(seen->chunks) && store_chunk_next(&rest, &seen->chunks[n], &failed))
        n++;
    for (int w = VIEW_AGGREGATE_AVERAGE; w <= VIEW_AGGREGATE_COUNTER; w++) {
        const struct view_series v = { .v = seen->chunks,
                                       .n = n,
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

static void receive(void *arg, struct str text)
{
    (void)arg;
    (void)text;
}

static bool take(void *arg, struct str message)
{
    (void)arg;
    (void)message;
    return true;
}

/* Merges rules, targets and metadata messages into one list. */
static void show_topics(struct arena *a, struct str message)
{
    const struct view_rules_filter all = { .names = { NULL, 0 } };
    const struct str groups[] = { message, message };
    struct buf out = { 0 };
    struct json_writer w;
    json_writer_init(&w, &out);
    view_rules_write(a, groups, ARRAY_LEN(groups), &all, false, &w);
    view_targets_write(a, groups, ARRAY_LEN(groups), &all.names, &w);
    view_metadata_write(a, groups, ARRAY_LEN(groups), -1, &w);
    buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    if (n == 0)
        return 0;
    struct str message = str_of((const char *)data + 1, n - 1);
    struct seen seen = { 0 };
    const struct store_frame_calls calls = { .series = look, .warning = receive, .arg = &seen };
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
        (void)!metadata_api_send(t, message, (struct labels){ NULL, 0 }, take, NULL, &err);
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
