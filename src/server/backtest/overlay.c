/* Merges the recorded series with a querier that skips the hidden stored series. Label names and
 * values are not filtered, because rules do not read them. */
#include "server/backtest/overlay.h"

#include "model/storage/memory.h"
#include "model/storage/merge.h"

struct filtered_querier {
    struct querier base;
    struct querier *inner;
    const struct overlay *overlay;
};

struct filtered_set {
    struct series_set base;
    struct series_set *inner;
    const struct overlay *overlay;
};

static struct filtered_querier *filtered_of(struct querier *q)
{
    return container_of(q, struct filtered_querier, base);
}

static bool next_series(struct series_set *set, struct series **s, struct err *err)
{
    const struct filtered_set *f = container_of(set, struct filtered_set, base);
    f->inner->may_reuse = set->may_reuse;
    while (series_set_next(f->inner, s, err))
        if (!*s || !map_get(&f->overlay->names, labels_get((*s)->labels, STR("__name__"))))
            return true;
    return false;
}

static bool select_series(struct querier *q, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    static const struct series_set_ops ops = { .next = next_series };
    struct filtered_set *f = ARENA_NEW(q->arena, struct filtered_set);
    *f = (struct filtered_set){ .base.ops = &ops, .overlay = filtered_of(q)->overlay };
    *set = &f->base;
    return querier_select(filtered_of(q)->inner, ms, hints, &f->inner, err);
}

static bool label_values(struct querier *q, struct str name, const struct matchers *ms,
                         size_t limit, struct strs *out, struct err *err)
{
    return querier_label_values(filtered_of(q)->inner, name, ms, limit, out, err);
}

static bool label_names(struct querier *q, const struct matchers *ms, size_t limit,
                        struct strs *out, struct err *err)
{
    return querier_label_names(filtered_of(q)->inner, ms, limit, out, err);
}

static void close_querier(struct querier *q)
{
    querier_close(filtered_of(q)->inner);
}

static bool open_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **q, struct err *err)
{
    static const struct querier_ops ops = { .select = select_series,
                                            .label_values = label_values,
                                            .label_names = label_names,
                                            .close = close_querier };
    const struct overlay *o = container_of(st, struct overlay, view);
    if (o->names.count == 0)
        return storage_querier(o->stored, a, mint, maxt, q, err);

    struct filtered_querier *f = ARENA_NEW(a, struct filtered_querier);
    *f = (struct filtered_querier){ .base = { .ops = &ops, .arena = a, .mint = mint, .maxt = maxt },
                                    .overlay = o };
    struct merge_source sources[] = { { .querier = &f->base }, { .querier = NULL } };
    if (!storage_querier(o->stored, a, mint, maxt, &f->inner, err))
        return false;
    if (!storage_querier(o->recorded, a, mint, maxt, &sources[1].querier, err)) {
        querier_close(f->inner);
        return false;
    }
    *q = merge_querier(a, sources, ARRAY_LEN(sources), mint, maxt);
    return true;
}

static bool reject_appender(struct storage *st, const struct append_options *options,
                            struct appender **a, struct err *err)
{
    (void)st, (void)options, (void)a;
    return err_set(err, ERR_UNAVAILABLE, "the storage of a backtest is read-only");
}

static bool start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(container_of(st, struct overlay, view)->stored, t);
}

void overlay_init(struct overlay *o, struct storage *stored)
{
    static const struct storage_ops ops = { .querier = open_querier,
                                            .appender = reject_appender,
                                            .start_time = start_time };
    *o = (struct overlay){ .view.ops = &ops, .stored = stored, .recorded = memory_storage_new() };
}

void overlay_deinit(struct overlay *o)
{
    memory_storage_free(o->recorded);
    map_deinit(&o->names);
}

void overlay_hide(struct overlay *o, struct str name)
{
    (void)map_put(&o->names, name, o);
}
