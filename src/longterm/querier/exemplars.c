/* Collects exemplars from the responses of stores, then sorts and deduplicates them. */
#include "longterm/querier/exemplars_int.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "longterm/storeapi/metadata_apis.h"

struct view_exemplar {
    struct labels series;
    struct exemplar x;
};

static void add_one(struct view_exemplars *all, struct labels series, struct str message)
{
    struct pb_field f[4];
    (void)pb_last_fields(message, f, ARRAY_LEN(f));
    struct exemplar x = { .value = pb_f64(&f[2]), .t = pb_i64(&f[3]), .has_t = true };
    metadata_api_labels(all->arena, f[1].bytes, NULL, &x.labels);
    MEM_RESERVE(all->v, all->capacity, all->n + 1);
    all->v[all->n++] = (struct view_exemplar){ series, x };
}

void view_exemplars_add(struct view_exemplars *all, struct str message, const struct matchers *ms)
{
    struct labels series;
    struct pb_reader pb;
    struct pb_field f, last[2];

    message = arena_str(all->arena, message);
    (void)pb_last_fields(message, last, ARRAY_LEN(last));
    metadata_api_labels(all->arena, last[1].bytes, NULL, &series);
    if (!matchers_match(ms, series))
        return;

    metadata_api_labels(all->arena, last[1].bytes, &all->replica_labels, &series);
    for (pb_reader_init(&pb, message); pb_next(&pb, &f);)
        if (f.number == 2)
            add_one(all, series, f.bytes);
}

static int by_series_and_time(const void *x, const void *y)
{
    const struct view_exemplar *a = x, *b = y;
    int order = labels_cmp_prometheus(a->series, b->series);
    order = order ? order : a->x.t < b->x.t ? -1 : a->x.t > b->x.t;
    return order ? order : labels_cmp_prometheus(a->x.labels, b->x.labels);
}

void view_exemplars_finish(struct view_exemplars *all, struct exemplar_series **out, size_t *n)
{
    struct exemplar *next = arena_alloc_array(all->arena, all->n, sizeof *next);
    *out = arena_alloc_array(all->arena, all->n, sizeof **out);
    *n = 0;

    mem_sort(all->v, all->n, sizeof *all->v, by_series_and_time);
    for (size_t i = 0; i < all->n; i++) {
        if (i && by_series_and_time(&all->v[i - 1], &all->v[i]) == 0)
            continue;
        if (i == 0 || !labels_eq(all->v[i - 1].series, all->v[i].series))
            (*out)[(*n)++] = (struct exemplar_series){ .labels = all->v[i].series, .v = next };
        *next++ = all->v[i].x;
        (*out)[*n - 1].n++;
    }

    mem_free(all->v);
}
