/* Lets alerts with the same label names share one copy of those names and of their
 * common values, called a schema. The code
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

/* A longer value does not become a default, because a schema can outlive the alert that had it. */
static const size_t DEFAULT_BYTES_MAX = 1024;

static uint64_t hash_names(struct labels labels, uint64_t seed)
{
    for (size_t i = 0; i < labels.n; i++)
        seed = str_hash(labels.v[i].name, seed);
    return seed;
}

static uint64_t hash_of(const struct alert_spec *spec, uint64_t labels_hash)
{
    return hash_names(spec->annotations, str_hash(spec->generator_url, labels_hash));
}

static struct str default_value(struct label pair)
{
    return pair.value.n <= DEFAULT_BYTES_MAX ? pair.value : STR_EMPTY;
}

static size_t pairs_bytes(struct labels labels)
{
    size_t n = 0;
    for (size_t i = 0; i < labels.n; i++)
        n += labels.v[i].name.n + default_value(labels.v[i]).n;
    return n;
}

static void copy_pairs(struct label *to, char **text, struct labels labels)
{
    for (size_t i = 0; i < labels.n; i++) {
        to[i].name = str_copy_to(text, labels.v[i].name);
        to[i].value = str_copy_to(text, default_value(labels.v[i]));
    }
}

static uint32_t position_of(struct labels labels, struct str name)
{
    size_t at = 0;
    while (at < labels.n && !str_eq(labels.v[at].name, name))
        at++;
    return u32_from_size(at);
}

static struct alert_schema *schema_new(const struct alert_schema *previous,
                                       const struct alert_spec *spec, uint64_t hash)
{
    static _Atomic uint64_t last_labels_id;
    const struct labels labels =
        previous ? (struct labels){ previous->pairs, previous->labels_count } : spec->labels;
    size_t count = labels.n + spec->annotations.n;
    size_t bytes = pairs_bytes(labels) + pairs_bytes(spec->annotations) + spec->generator_url.n;
    struct alert_schema *schema = mem_alloc(sizeof *schema + count * sizeof(struct label) + bytes);
    char *text = (char *)(schema->pairs + count);

    schema->labels_count = u32_from_size(labels.n);
    schema->annotations_count = u32_from_size(spec->annotations.n);
    schema->job_at = position_of(labels, STR("job"));
    schema->instance_at = position_of(labels, STR("instance"));
    schema->hash = hash;
    schema->labels_id = previous ? previous->labels_id : ++last_labels_id;

    copy_pairs(schema->pairs, &text, labels);
    copy_pairs(schema->pairs + labels.n, &text, spec->annotations);
    schema->generator_url = str_copy_to(&text, spec->generator_url);
    ASSERT(text == (char *)(schema->pairs + count) + bytes);

    refcount_init(&schema->refs);
    return schema;
}

static bool names_equal(const struct label *pairs, struct labels labels)
{
    for (size_t i = 0; i < labels.n; i++)
        if (!str_eq(pairs[i].name, labels.v[i].name))
            return false;
    return true;
}

static bool schema_matches(const struct alert_schema *schema, const struct alert_schema *previous,
                           const struct alert_spec *spec)
{
    const bool has_labels = previous ? schema->labels_id == previous->labels_id
                                     : schema->labels_count == spec->labels.n &&
                                           names_equal(schema->pairs, spec->labels);
    return has_labels && schema->annotations_count == spec->annotations.n &&
           str_eq(schema->generator_url, spec->generator_url) &&
           names_equal(schema->pairs + schema->labels_count, spec->annotations);
}

static struct alert_schema *retain(struct alert_schema *schema)
{
    refcount_retain(&schema->refs);
    return schema;
}

void alert_schema_release(struct alert_schema *schema)
{
    if (refcount_release(&schema->refs))
        mem_free(schema);
}

/* Finds or creates the schema with a hash. One for a new version has the labels of `previous`. */
static struct alert_schema *intern(struct alert_schema_table *table,
                                   const struct alert_schema *previous,
                                   const struct alert_spec *spec, uint64_t hash)
{
    struct alert_schema *known = table ? map64_get(&table->by_hash, hash) : NULL;
    if (known && schema_matches(known, previous, spec))
        return retain(known);

    struct alert_schema *schema = schema_new(previous, spec, hash);
    if (!table || known) /* F3 */
        return schema;
    alert_schema_table_sweep(table, SWEPT_PER_NEW);
    map64_put(&table->by_hash, hash, retain(schema));
    return schema;
}

struct alert_schema *alert_schema_get(struct alert_schema_table *table,
                                      const struct alert_spec *spec)
{
    return intern(table, /*previous=*/nullptr, spec,
                  hash_of(spec, hash_names(spec->labels, spec->labels.n)));
}

struct alert_schema *alert_schema_get_version(struct alert_schema_table *table,
                                              struct alert_schema *previous,
                                              const struct alert_spec *spec)
{
    if (schema_matches(previous, previous, spec))
        return retain(previous);
    return intern(table, previous, spec, hash_of(spec, previous->labels_id));
}

void alert_schema_table_sweep(struct alert_schema_table *table, size_t buckets)
{
    if (buckets > table->by_hash.capacity)
        buckets = table->by_hash.capacity;
    for (size_t i = 0; i < buckets; i++) {
        table->cursor = table->cursor + 1 < table->by_hash.capacity ? table->cursor + 1 : 0;
        struct alert_schema *schema = table->by_hash.slots[table->cursor].value.pointer;
        if (!schema || refcount_is_shared(&schema->refs))
            continue;

        const struct alert_schema *known = map64_remove(&table->by_hash, schema->hash);
        ASSERT(known == schema); /* F3 */
        alert_schema_release(schema);
    }
}

void alert_schema_table_deinit(struct alert_schema_table *table)
{
    struct alert_schema *schema;
    for (size_t i = 0; (schema = map64_next(&table->by_hash, &i)) != NULL;)
        alert_schema_release(schema);
    map64_deinit(&table->by_hash);
}
