/* Keeps the type, help text and unit of each metric family for remote write. A refresh builds a
 * second map and then replaces the first, so that no family is missing in between. */
#include "longterm/remote/send/metadata_int.h"

#include "base/mem.h"
#include "longterm/remote/send/series_int.h"

static void free_families(struct family_table *t, struct map *m)
{
    struct family *f;
    for (size_t i = 0; (f = map_next(m, &i)) != NULL;) {
        symtab_release(t->texts, f->metadata);
        mem_free(f);
    }
    map_deinit(m);
}

void family_table_init(struct family_table *t, struct symtab *texts)
{
    *t = (struct family_table){ .texts = texts };
}

void family_table_deinit(struct family_table *t)
{
    free_families(t, &t->now);
    free_families(t, &t->next);
}

void family_table_add(struct family_table *t, struct str name, enum series_type type,
                      struct str help, struct str unit)
{
    if (name.n == 0 || map_get(&t->next, name))
        return;
    struct family *f = mem_alloc(sizeof *f + name.n);
    memcpy(f + 1, name.p, name.n);
    f->name = str_of((const char *)(f + 1), name.n);
    f->metadata = out_metadata_intern(t->texts, &(struct series_metadata){ type, unit, help });
    map_put(&t->next, f->name, f);
}

static bool is_same(const struct family_table *t)
{
    const struct family *f;
    if (t->now.count != t->next.count)
        return false;
    for (size_t i = 0; (f = map_next(&t->next, &i)) != NULL;) {
        const struct family *was = map_get(&t->now, f->name);
        if (!was || was->metadata != f->metadata)
            return false;
    }
    return true;
}

void family_table_end(struct family_table *t)
{
    if (!is_same(t) || t->generation == 0)
        t->generation = t->generation + 1 == OUT_METADATA_FROM_WAL ? 1 : t->generation + 1;

    /* The generation must fit out_series.looked_up and differ from its two special values. */
    ASSERT(t->generation > 0 && t->generation < OUT_METADATA_FROM_WAL);
    free_families(t, &t->now);
    t->now = t->next;
    t->next = (struct map){ 0 };
    t->missed = false;
}

/* Returns the family of a metric, by its full name or without a type suffix, or NULL. */
static const struct family *find_family(const struct family_table *t, struct str metric)
{
    static const struct str endings[] = { STR_INIT("_total"),  STR_INIT("_bucket"),
                                          STR_INIT("_count"),  STR_INIT("_sum"),
                                          STR_INIT("_info"),   STR_INIT("_created"),
                                          STR_INIT("_gcount"), STR_INIT("_gsum") };

    const struct family *f = map_get(&t->now, metric);
    for (size_t i = 0; !f && i < ARRAY_LEN(endings); i++)
        if (str_ends(metric, endings[i]))
            f = map_get(&t->now, str_sub(metric, 0, metric.n - endings[i].n));
    return f;
}

void family_table_describe(struct family_table *t, struct out_series *s)
{
    if (s->looked_up == OUT_METADATA_FROM_WAL || (s->looked_up == t->generation && t->generation))
        return;

    const struct family *f = find_family(t, out_series_name(t->texts, s));
    s->looked_up = t->generation & OUT_METADATA_FROM_WAL;
    t->missed |= !f;
    if (!f)
        return;
    symtab_retain(t->texts, f->metadata);
    symtab_release(t->texts, s->metadata);
    s->metadata = f->metadata;
}
