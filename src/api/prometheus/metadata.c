/* The /metadata endpoint returns the type, unit and help text of metric families. It combines the
 * metadata of scrape targets with that of series that had samples in the last hour. */
#include "api/prometheus/v1_int.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"

#define METADATA_AGE_MS 3600000

static bool number_param(struct api_call *c, const char *name, int64_t *v)
{
    struct str s = v1_param(c, name);
    *v = -1;
    return s.n == 0 || num_parse_i64(s, 10, v) || v1_bad(c, "%s must be a number", name);
}

/* The distinct metadata entries of each family. */
struct families {
    struct api_call *c;
    struct arena *arena;
    struct map by_name;    /* Maps a name to its struct family. */
    struct family **order; /* Sorted by name before the response is written. */
    size_t n, capacity;
};
struct family {
    struct str name;
    struct series_metadata *rows;
    size_t n, capacity;
};

/* Returns the family name of a series by removing a histogram or summary suffix. */
static struct str family_name(struct str series, enum series_type type)
{
    static const struct str suffixes[] = { STR_INIT("_bucket"), STR_INIT("_count"),
                                           STR_INIT("_sum") };
    if (type != SERIES_TYPE_HISTOGRAM && type != SERIES_GAUGE_HISTOGRAM && type != SERIES_SUMMARY)
        return series;
    for (size_t i = 0; i < ARRAY_LEN(suffixes); i++)
        if (str_ends(series, suffixes[i]))
            return str_sub(series, 0, series.n - suffixes[i].n);
    return series;
}

static void add_metadata(struct families *f, struct str name, const struct series_metadata *m)
{
    struct family *family = map_get(&f->by_name, name);
    if (!family) {
        family = ARENA_NEW(f->arena, struct family);
        family->name = arena_str(f->arena, name);
        map_put(&f->by_name, family->name, family);
        ARENA_RESERVE(f->arena, f->order, f->capacity, f->n + 1);
        f->order[f->n++] = family;
    }

    for (size_t i = 0; i < family->n; i++)
        if (family->rows[i].type == m->type && str_eq(family->rows[i].unit, m->unit) &&
            str_eq(family->rows[i].help, m->help))
            return;
    ARENA_RESERVE(f->arena, family->rows, family->capacity, family->n + 1);
    family->rows[family->n++] = (struct series_metadata){ m->type, arena_str(f->arena, m->unit),
                                                          arena_str(f->arena, m->help) };
}

static void add_target_metadata(void *arg, const struct target_metadata *m)
{
    const struct series_metadata row = { m->type, m->unit, m->help };
    add_metadata(arg, m->family, &row);
}

static void collect_pool(void *arg, const struct scrape_pool_view *v)
{
    const struct families *f = arg;
    for (size_t i = 0; i < v->active_count; i++)
        target_metadata_read(v->active[i].target, f->c->job->label, add_target_metadata, arg);
}

/* Adds the metadata of recent series in local storage. */
static bool collect_families(struct families *f, struct err *err)
{
    struct api_call *c = f->c;
    struct querier *q;
    struct series_set *set;
    struct series *s = NULL;
    struct matcher named = { .op = MATCH_NE, .name = STR("__name__"), .value = STR_EMPTY };
    const struct matchers ms = { &named, 1 };
    const wall_ms now = wire_time_to_ms(c->now);

    if (!storage_querier(c->v1->tsdb.storage, f->arena, now - METADATA_AGE_MS,
                         now + METADATA_AGE_MS, &q, err))
        return false;

    bool ok = querier_select(q, &ms, NULL, &set, err);
    while (ok && (ok = series_set_next(set, &s, err)) && s && (ok = v1_account_memory(c, 0, err))) {
        struct series_metadata m;
        struct str name = labels_get(s->labels, STR("__name__"));
        if (querier_metadata(q, s->labels, &m) &&
            (c->job->label.n == 0 || str_eq(family_name(name, m.type), c->job->label)))
            add_metadata(f, family_name(name, m.type), &m);
    }
    querier_close(q);
    return ok;
}

static int family_order(const void *a, const void *b)
{
    const struct family *const *x = a, *const *y = b;
    return str_cmp((*x)->name, (*y)->name);
}

static void respond_families(struct api_call *c, const struct families *f)
{
    struct json_writer w;
    v1_begin(c, &w);
    jw_object(&w);
    for (size_t i = 0; i < f->n && i < c->job->limit; i++) {
        const struct family *family = f->order[i];
        jw_key_array(&w, family->name);
        for (size_t k = 0; k < family->n &&
                           (c->job->per_metric_limit <= 0 || (int64_t)k < c->job->per_metric_limit);
             k++) {
            jw_object(&w);
            jw_kv(&w, STR("type"), series_type_text(family->rows[k].type));
            jw_kv(&w, STR("unit"), family->rows[k].unit);
            jw_kv(&w, STR("help"), family->rows[k].help);
            jw_object_end(&w);
        }
        jw_array_end(&w);
    }
    jw_object_end(&w);
    v1_end(c, &w);
}

static void work_metadata(struct api_call *c)
{
    struct arena arena;
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    struct families f = { .c = c, .arena = &arena };

    if (c->v1->targets.pools)
        scrape_pools_read(c->v1->targets.pools, collect_pool, &f);
    bool ok = collect_families(&f, &err);
    mem_sort(f.order, f.n, sizeof(struct family *), family_order);

    if (ok)
        respond_families(c, &f);
    map_deinit(&f.by_name);
    arena_deinit(&arena);
    if (!ok)
        v1_storage_error(c, &err);
}

void v1_metadata(struct api_call *c)
{
    int64_t limit;
    struct api_v1_job *j = v1_job(c);
    if (!number_param(c, "limit", &limit) ||
        !number_param(c, "limit_per_metric", &j->per_metric_limit))
        return;
    j->limit = limit < 0 ? SIZE_MAX : (size_t)limit;
    j->label = v1_param(c, "metric");
    v1_run(c, work_metadata);
}
