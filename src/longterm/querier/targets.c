/* Sorts and deduplicates targets and metadata, and writes them as JSON. */
#include "longterm/querier/targets.h"

#include "base/mem.h"
#include "longterm/storeapi/metadata_apis.h"

/* An active or dropped target, with the fields by which it is ordered. */
struct one_target {
    const ProtobufCMessage *message;
    struct str url, pool;
    struct labels discovered, labels;
    Thanos__ActiveTarget__Health health;
    struct wire_time scraped;
};

static struct one_target active_target(struct arena *a, const Thanos__ActiveTarget *m,
                                       const struct str_list *without)
{
    return (struct one_target){ .message = &m->base,
                                .url = proto_to_str(m->scrape_url),
                                .pool = proto_to_str(m->scrape_pool),
                                .discovered = proto_to_labels(a, m->discovered_labels, without),
                                .labels = proto_to_labels(a, m->labels, without),
                                .health = m->health,
                                .scraped = proto_to_time(m->last_scrape) };
}

static struct one_target dropped_target(struct arena *a, const Thanos__DroppedTarget *m,
                                        const struct str_list *without)
{
    return (struct one_target){ .message = &m->base,
                                .discovered = proto_to_labels(a, m->discovered_labels, without) };
}

/* ---- order ---- */

/* Returns 0 if both are the same target. */
static int compare(const struct one_target *a, const struct one_target *b)
{
    int d = str_cmp(a->url, b->url);
    d = d ? d : str_cmp(a->pool, b->pool);
    d = d ? d : labels_cmp_prometheus(a->discovered, b->discovered);
    return d ? d : labels_cmp_prometheus(a->labels, b->labels);
}

static int compare_targets(const void *x, const void *y)
{
    const struct one_target *a = x, *b = y;
    int d = compare(a, b);
    d = d ? d : (a->health > b->health) - (a->health < b->health);
    return d ? d : wire_time_cmp(b->scraped, a->scraped); /* the newest first */
}

/* ---- writing ---- */

static void write_targets(struct json_writer *w, struct str key, struct one_target *v, size_t n,
                          const struct str_list *without)
{
    mem_sort(v, n, sizeof *v, compare_targets);
    jw_key_array(w, key);
    for (size_t i = 0; i < n; i++)
        if (i == 0 || compare(&v[i - 1], &v[i]) != 0)
            metadata_api_write_json(w, v[i].message, without);
    jw_array_end(w);
}

void view_targets_write(struct arena *a, ProtobufCMessage *const *messages, size_t n,
                        const struct str_list *replica_labels, struct json_writer *w)
{
    struct one_target *active = NULL, *dropped = NULL;
    size_t active_count = 0, active_capacity = 0, dropped_count = 0, dropped_capacity = 0;
    for (size_t i = 0; i < n; i++) {
        const Thanos__TargetDiscovery *m = (const Thanos__TargetDiscovery *)messages[i];
        MEM_RESERVE(active, active_capacity, active_count + m->n_active_targets);
        for (size_t k = 0; k < m->n_active_targets; k++)
            active[active_count++] = active_target(a, m->active_targets[k], replica_labels);
        MEM_RESERVE(dropped, dropped_capacity, dropped_count + m->n_dropped_targets);
        for (size_t k = 0; k < m->n_dropped_targets; k++)
            dropped[dropped_count++] = dropped_target(a, m->dropped_targets[k], replica_labels);
    }

    jw_object(w);
    write_targets(w, STR("activeTargets"), active, active_count, replica_labels);
    write_targets(w, STR("droppedTargets"), dropped, dropped_count, replica_labels);
    jw_object_end(w);
    mem_free(active);
    mem_free(dropped);
}

/* ---- metadata ---- */

struct one_meta {
    struct str metric;
    const Thanos__Meta *message;
};

static int compare_metas(const void *x, const void *y)
{
    const struct one_meta *a = x, *b = y;
    int d = str_cmp(a->metric, b->metric);
    d = d ? d : str_cmp(proto_to_str(a->message->type), proto_to_str(b->message->type));
    d = d ? d : str_cmp(proto_to_str(a->message->help), proto_to_str(b->message->help));
    return d ? d : str_cmp(proto_to_str(a->message->unit), proto_to_str(b->message->unit));
}

void view_metadata_write(struct arena *a, ProtobufCMessage *const *messages, size_t n,
                         int64_t limit, struct json_writer *w)
{
    struct one_meta *v = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < n; i++) {
        const Thanos__MetricMetadata *m = (const Thanos__MetricMetadata *)messages[i];
        for (size_t k = 0; k < m->n_entries; k++) {
            const Thanos__MetaList *list = m->entries[k]->value;
            for (size_t j = 0; list && j < list->n_metas; j++) {
                ARENA_RESERVE(a, v, capacity, count + 1);
                v[count++] = (struct one_meta){ proto_to_str(m->entries[k]->key), list->metas[j] };
            }
        }
    }
    mem_sort(v, count, sizeof *v, compare_metas);

    jw_object(w);
    for (size_t i = 0, end; i < count && limit != 0; i = end, limit -= limit > 0) {
        jw_key_array(w, v[i].metric);
        for (end = i; end < count && str_eq(v[end].metric, v[i].metric); end++)
            if (end == i || compare_metas(&v[end], &v[end - 1]) != 0)
                metadata_api_write_json(w, &v[end].message->base, NULL);
        jw_array_end(w);
    }
    jw_object_end(w);
}
