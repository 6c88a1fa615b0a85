/* Keeps the type, help text and unit of each metric family for remote write. A refresh builds a
 * second map and then replaces the first, so that no family is missing in between. */
#include "remote/send/metadata_int.h"

#include "base/mem.h"
#include "remote/send/series_int.h"

static void free_families(struct family_table *table, struct map *m)
{
    struct family *family;
    for (size_t i = 0; (family = map_next(m, &i)) != NULL;) {
        symtab_release(table->texts, family->metadata);
        mem_free(family);
    }
    map_deinit(m);
}

void family_table_init(struct family_table *table, struct symtab *texts)
{
    *table = (struct family_table){ .texts = texts };
}

void family_table_deinit(struct family_table *table)
{
    free_families(table, &table->now);
    free_families(table, &table->next);
}

void family_table_add(struct family_table *table, struct str name, enum series_type type,
                      struct str help, struct str unit)
{
    if (name.n == 0 || map_get(&table->next, name))
        return;
    struct family *family = mem_alloc(sizeof *family + name.n);
    memcpy(family + 1, name.p, name.n);
    family->name = str_of((const char *)(family + 1), name.n);
    family->metadata =
        out_metadata_intern(table->texts, &(struct series_metadata){ type, unit, help });
    map_put(&table->next, family->name, family);
}

static bool is_same(const struct family_table *table)
{
    const struct family *family;
    if (table->now.count != table->next.count)
        return false;
    for (size_t i = 0; (family = map_next(&table->next, &i)) != NULL;) {
        const struct family *was = map_get(&table->now, family->name);
        if (!was || was->metadata != family->metadata)
            return false;
    }
    return true;
}

void family_table_end(struct family_table *table)
{
    if (!is_same(table) || table->generation == 0)
        table->generation =
            table->generation + 1 == OUT_METADATA_FROM_WAL ? 1 : table->generation + 1;

    /* The generation must fit out_series.metadata_generation and differ from its two special
     * values. */
    ASSERT(table->generation > 0 && table->generation < OUT_METADATA_FROM_WAL);
    free_families(table, &table->now);
    table->now = table->next;
    table->next = (struct map){ 0 };
    table->missed = false;
}

/* Returns the family of a metric, by its full name or without a type suffix, or NULL. */
static const struct family *find_family(const struct family_table *table, struct str metric)
{
    static const struct str endings[] = { STR_INIT("_total"),  STR_INIT("_bucket"),
                                          STR_INIT("_count"),  STR_INIT("_sum"),
                                          STR_INIT("_info"),   STR_INIT("_created"),
                                          STR_INIT("_gcount"), STR_INIT("_gsum") };

    const struct family *family = map_get(&table->now, metric);
    for (size_t i = 0; !family && i < ARRAY_LEN(endings); i++)
        if (str_ends(metric, endings[i]))
            family = map_get(&table->now, str_sub(metric, 0, metric.n - endings[i].n));
    return family;
}

void family_table_describe(struct family_table *table, struct out_series *series)
{
    if (series->metadata_generation == OUT_METADATA_FROM_WAL ||
        (series->metadata_generation == table->generation && table->generation))
        return;

    const struct family *family = find_family(table, out_series_name(table->texts, series));
    /* The constant has all 14 bits set, and serves here only as the mask of the bit field. */
    series->metadata_generation = table->generation & OUT_METADATA_FROM_WAL;
    table->missed |= !family;
    if (!family)
        return;
    symtab_retain(table->texts, family->metadata);
    symtab_release(table->texts, series->metadata);
    series->metadata = family->metadata;
}
