/* Decodes targets and metadata, then sorts and deduplicates them and writes them as JSON. */
#include "longterm/querier/targets.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"

struct one_target {
    struct str message, url, pool;
    struct labels discovered, labels;
    uint64_t health;
    struct wire_time scraped;
};

/* ---- decoding (field numbers are in longterm/storeapi/metadata_apis.c) ---- */

static void read_target(struct arena *a, struct str message, const struct str_list *without,
                        struct one_target *t)
{
    struct pb_field f[10];
    (void)pb_last_fields(message, f, ARRAY_LEN(f));
    *t = (struct one_target){ .message = message,
                              .pool = f[3].bytes,
                              .url = f[4].bytes,
                              .health = f[9].value,
                              .scraped = metadata_api_time(f[7].bytes) };
    metadata_api_labels(a, f[1].bytes, without, &t->discovered);
    metadata_api_labels(a, f[2].bytes, without, &t->labels);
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

static void write_targets(struct arena *a, const struct str *messages, size_t n,
                          const struct str_list *without, bool active, struct json_writer *w)
{
    const uint32_t number = active ? 1 : 2;
    struct pb_reader pb;
    struct pb_field f;
    size_t count = 0;
    for (size_t i = 0; i < n; i++)
        count += pb_count(messages[i], number);

    struct one_target *v = arena_alloc_array(a, count, sizeof *v);
    count = 0;
    for (size_t i = 0; i < n; i++)
        for (pb_reader_init(&pb, messages[i]); pb_next(&pb, &f);)
            if (f.number == number)
                read_target(a, f.bytes, without, &v[count++]);
    mem_sort(v, count, sizeof *v, compare_targets);

    jw_key_array(w, active ? STR("activeTargets") : STR("droppedTargets"));
    for (size_t i = 0; i < count; i++)
        if (i == 0 || compare(&v[i - 1], &v[i]) != 0)
            store_target_write_json(w, v[i].message, active, without);
    jw_array_end(w);
}

void view_targets_write(struct arena *a, const struct str *messages, size_t n,
                        const struct str_list *replica_labels, struct json_writer *w)
{
    jw_object(w);
    write_targets(a, messages, n, replica_labels, true, w);
    write_targets(a, messages, n, replica_labels, false, w);
    jw_object_end(w);
}

/* ---- metadata ---- */

struct one_meta {
    struct str metric, message;
};

static int compare_metas(const void *x, const void *y)
{
    const struct one_meta *a = x, *b = y;
    int d = str_cmp(a->metric, b->metric);
    return d ? d : str_cmp(a->message, b->message);
}

struct metas {
    struct one_meta *v;
    size_t n, capacity;
};

/* Reads one map entry. Field 1 is the metric name, and field 2 is a message that lists its
 * metadata. */
static void read_entry(struct arena *a, struct str entry, struct metas *all)
{
    struct str metric = STR_EMPTY, metas = STR_EMPTY;
    struct pb_reader pb;
    struct pb_field f;
    for (pb_reader_init(&pb, entry); pb_next(&pb, &f);)
        *(f.number == 1 ? &metric : &metas) = f.bytes;
    for (pb_reader_init(&pb, metas); pb_next(&pb, &f);
         all->v[all->n++] = (struct one_meta){ metric, f.bytes })
        ARENA_RESERVE(a, all->v, all->capacity, all->n + 1);
}

void view_metadata_write(struct arena *a, const struct str *messages, size_t n, int64_t limit,
                         struct json_writer *w)
{
    struct metas all = { 0 };
    struct pb_reader pb;
    struct pb_field f;
    for (size_t i = 0; i < n; i++)
        for (pb_reader_init(&pb, messages[i]); pb_next(&pb, &f);)
            read_entry(a, f.bytes, &all);

    struct one_meta *v = all.v;
    const size_t count = all.n;
    mem_sort(v, count, sizeof *v, compare_metas);

    jw_object(w);
    for (size_t i = 0, end; i < count && limit != 0; i = end, limit -= limit > 0) {
        jw_key_array(w, v[i].metric);
        for (end = i; end < count && str_eq(v[end].metric, v[i].metric); end++)
            if (end == i || !str_eq(v[end].message, v[end - 1].message))
                store_meta_write_json(w, v[end].message);
        jw_array_end(w);
    }
    jw_object_end(w);
}
