/* Sorts and deduplicates targets and metadata, and writes them as JSON. */
#include "longterm/querier/targets.h"

#include "base/mem.h"
#include "longterm/storeapi/metadata_apis.h"

/* An active or dropped target, with the fields by which it is ordered. */
struct target_entry {
    const ProtobufCMessage *message;
    struct str url, pool;
    struct labels discovered, labels;
    Thanos__ActiveTarget__Health health;
    struct wire_time scraped;
};

static struct target_entry active_target(struct arena *arena, const Thanos__ActiveTarget *message,
                                         const struct str_list *without)
{
    return (struct target_entry){ .message = &message->base,
                                  .url = proto_to_str(message->scrape_url),
                                  .pool = proto_to_str(message->scrape_pool),
                                  .discovered =
                                      proto_to_labels(arena, message->discovered_labels, without),
                                  .labels = proto_to_labels(arena, message->labels, without),
                                  .health = message->health,
                                  .scraped = proto_to_time(message->last_scrape) };
}

static struct target_entry dropped_target(struct arena *arena, const Thanos__DroppedTarget *message,
                                          const struct str_list *without)
{
    return (struct target_entry){ .message = &message->base,
                                  .discovered =
                                      proto_to_labels(arena, message->discovered_labels, without) };
}

/* ---- order ---- */

/* Returns 0 if both are the same target. */
static int compare_identity(const struct target_entry *a, const struct target_entry *b)
{
    int order = str_cmp(a->url, b->url);
    if (order == 0)
        order = str_cmp(a->pool, b->pool);
    if (order == 0)
        order = labels_cmp_prometheus(a->discovered, b->discovered);
    return order ? order : labels_cmp_prometheus(a->labels, b->labels);
}

/* Orders the copies of a target so that the one to keep is first: by health (down, up, unknown),
 * and then by the time of the scrape. */
static int compare_targets(const void *x, const void *y)
{
    const struct target_entry *a = x, *b = y;
    int order = compare_identity(a, b);
    if (order == 0 && a->health != b->health)
        order = a->health < b->health ? -1 : 1;
    return order ? order : wire_time_cmp(b->scraped, a->scraped); /* the newest first */
}

/* ---- writing ---- */

static void write_targets(struct json_writer *writer, struct str key, struct target_entry *v,
                          size_t n, const struct str_list *without)
{
    mem_sort(v, n, sizeof *v, compare_targets);
    jw_key_array(writer, key);
    for (size_t i = 0; i < n; i++)
        if (i == 0 || compare_identity(&v[i - 1], &v[i]) != 0)
            metadata_api_write_json(writer, v[i].message, without);
    jw_array_end(writer);
}

void view_targets_write(struct arena *arena, ProtobufCMessage *const *messages, size_t n,
                        const struct str_list *replica_labels, struct json_writer *writer)
{
    struct target_entry *active = NULL, *dropped = NULL;
    size_t active_count = 0, active_capacity = 0, dropped_count = 0, dropped_capacity = 0;
    for (size_t i = 0; i < n; i++) {
        const Thanos__TargetDiscovery *message = (const Thanos__TargetDiscovery *)messages[i];
        MEM_RESERVE(active, active_capacity, active_count + message->n_active_targets);
        for (size_t k = 0; k < message->n_active_targets; k++)
            active[active_count++] =
                active_target(arena, message->active_targets[k], replica_labels);
        MEM_RESERVE(dropped, dropped_capacity, dropped_count + message->n_dropped_targets);
        for (size_t k = 0; k < message->n_dropped_targets; k++)
            dropped[dropped_count++] =
                dropped_target(arena, message->dropped_targets[k], replica_labels);
    }

    jw_object(writer);
    write_targets(writer, STR("activeTargets"), active, active_count, replica_labels);
    write_targets(writer, STR("droppedTargets"), dropped, dropped_count, replica_labels);
    jw_object_end(writer);
    mem_free(active);
    mem_free(dropped);
}

/* ---- metadata ---- */

struct metadata_entry {
    struct str metric;
    const Thanos__Meta *message;
};

static int compare_metas(const void *x, const void *y)
{
    const struct metadata_entry *a = x, *b = y;
    int order = str_cmp(a->metric, b->metric);
    if (order == 0)
        order = str_cmp(proto_to_str(a->message->type), proto_to_str(b->message->type));
    if (order == 0)
        order = str_cmp(proto_to_str(a->message->help), proto_to_str(b->message->help));
    return order ? order : str_cmp(proto_to_str(a->message->unit), proto_to_str(b->message->unit));
}

void view_metadata_write(struct arena *arena, ProtobufCMessage *const *messages, size_t n,
                         int64_t limit, struct json_writer *writer)
{
    struct metadata_entry *entries = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < n; i++) {
        const Thanos__MetricMetadata *message = (const Thanos__MetricMetadata *)messages[i];
        for (size_t k = 0; k < message->n_entries; k++) {
            const Thanos__MetaList *list = message->entries[k]->value;
            for (size_t j = 0; list && j < list->n_metas; j++) {
                ARENA_RESERVE(arena, entries, capacity, count + 1);
                entries[count++] = (struct metadata_entry){ proto_to_str(message->entries[k]->key),
                                                            list->metas[j] };
            }
        }
    }
    mem_sort(entries, count, sizeof *entries, compare_metas);

    jw_object(writer);
    for (size_t i = 0, end; i < count && limit != 0; i = end) {
        if (limit > 0)
            limit--;
        jw_key_array(writer, entries[i].metric);
        for (end = i; end < count && str_eq(entries[end].metric, entries[i].metric); end++)
            if (end == i || compare_metas(&entries[end], &entries[end - 1]) != 0)
                metadata_api_write_json(writer, &entries[end].message->base, /*without=*/NULL);
        jw_array_end(writer);
    }
    jw_object_end(writer);
}
