/* Lets alerts with the same label names share one copy of those names, called a schema. The code
 * maintains these invariants:
 *
 * - F1: Only the table's owner takes references to its schemas, and other threads only release
 *   theirs. A schema in the table with a count of 1 is therefore unused and stays unused.
 * - F2: Each new schema advances the sweep by SWEPT_PER_NEW buckets. The table thus stays within a
 *   small multiple of the live schemas, whatever senders post.
 * - F3: If two schemas have the same hash, the later one is not shared. */
#include "alert/schema_int.h"

#include "base/mem.h"

static const size_t SWEPT_PER_NEW = 4;

static uint64_t hash_names(struct labels ls, uint64_t seed)
{
    for (size_t i = 0; i < ls.n; i++)
        seed = str_hash(ls.v[i].name, seed);
    return seed;
}

static uint64_t hash_of(const struct alert_spec *spec)
{
    uint64_t h = str_hash(spec->generator_url, spec->labels.n);
    return hash_names(spec->annotations, hash_names(spec->labels, h));
}

static size_t names_bytes(struct labels ls)
{
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        n += ls.v[i].name.n;
    return n;
}

static struct str copy_text(char **to, struct str s)
{
    struct str copy = str_of(*to, s.n);
    if (s.n)
        memcpy(*to, s.p, s.n);
    *to += s.n;
    return copy;
}

static struct alert_schema *schema_new(const struct alert_spec *spec, uint64_t hash)
{
    size_t names = spec->labels.n + spec->annotations.n;
    size_t bytes =
        names_bytes(spec->labels) + names_bytes(spec->annotations) + spec->generator_url.n;
    struct alert_schema *f = mem_alloc(sizeof *f + names * sizeof(struct str) + bytes);
    char *text = (char *)(f->names + names);

    f->labels_count = u32_from_size(spec->labels.n);
    f->annotations_count = u32_from_size(spec->annotations.n);
    f->hash = hash;

    for (size_t i = 0; i < spec->labels.n; i++)
        f->names[i] = copy_text(&text, spec->labels.v[i].name);
    for (size_t i = 0; i < spec->annotations.n; i++)
        f->names[spec->labels.n + i] = copy_text(&text, spec->annotations.v[i].name);
    f->generator_url = copy_text(&text, spec->generator_url);
    ASSERT(text == (char *)(f->names + names) + bytes);

    atomic_init(&f->refs, 1);
    return f;
}

static bool names_equal(const struct str *names, struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++)
        if (!str_eq(names[i], ls.v[i].name))
            return false;
    return true;
}

static bool schema_matches(const struct alert_schema *f, const struct alert_spec *spec)
{
    return f->labels_count == spec->labels.n && f->annotations_count == spec->annotations.n &&
           str_eq(f->generator_url, spec->generator_url) && names_equal(f->names, spec->labels) &&
           names_equal(f->names + f->labels_count, spec->annotations);
}

static struct alert_schema *retain(struct alert_schema *f)
{
    unsigned before = atomic_fetch_add_explicit(&f->refs, 1, memory_order_relaxed);
    ASSERT(before > 0);
    return f;
}

void alert_schema_release(struct alert_schema *f)
{
    unsigned before = atomic_fetch_sub_explicit(&f->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1)
        mem_free(f);
}

struct alert_schema *alert_schema_get(struct alert_schema_table *table,
                                      const struct alert_spec *spec)
{
    uint64_t hash = hash_of(spec);
    struct alert_schema *f = table ? map64_get(&table->by_hash, hash) : NULL;
    if (f && schema_matches(f, spec))
        return retain(f);
    if (!table || f) /* F3 */
        return schema_new(spec, hash);

    f = schema_new(spec, hash);
    alert_schema_table_sweep(table, SWEPT_PER_NEW);
    map64_put(&table->by_hash, hash, retain(f));
    return f;
}

void alert_schema_table_sweep(struct alert_schema_table *table, size_t buckets)
{
    if (buckets > table->by_hash.capacity)
        buckets = table->by_hash.capacity;
    for (size_t i = 0; i < buckets; i++) {
        table->cursor = table->cursor + 1 < table->by_hash.capacity ? table->cursor + 1 : 0;
        struct alert_schema *f = table->by_hash.slots[table->cursor].value;
        if (!f || atomic_load_explicit(&f->refs, memory_order_acquire) != 1)
            continue;

        const struct alert_schema *known = map64_remove(&table->by_hash, f->hash);
        ASSERT(known == f); /* F3 */
        alert_schema_release(f);
    }
}

void alert_schema_table_deinit(struct alert_schema_table *table)
{
    struct alert_schema *f;
    for (size_t i = 0; (f = map64_next(&table->by_hash, &i)) != NULL;)
        alert_schema_release(f);
    map64_deinit(&table->by_hash);
}
