/* The alert value. The header and the packed values share one allocation. The code maintains these
 * invariants:
 *
 * - A1: Only `refs` changes after alert_new() returns, so the count is the only synchronisation.
 * - A2: An alert owns its bytes and one reference to its schema, and points to nothing else.
 * - A3: `values` holds one value for each pair of the schema, in the same order. */
#include "alert/alert.h"

#include "alert/schema_int.h"
#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/wire/varint.h"

static size_t values_bytes(struct labels labels, const struct label *defaults)
{
    size_t n = 0;
    for (size_t i = 0; i < labels.n; i++) {
        const struct str value = labels.v[i].value;
        n += str_eq(value, defaults[i].value) ? 1 : uvarint_size(value.n + 1) + value.n;
    }
    return n;
}

static char *pack_values(char *to, struct labels labels, const struct label *defaults)
{
    for (size_t i = 0; i < labels.n; i++) {
        const struct str value = labels.v[i].value;
        if (str_eq(value, defaults[i].value)) {
            *to++ = 0;
            continue;
        }
        to += uvarint_put((uint8_t *)to, value.n + 1);
        if (value.n)
            memcpy(to, value.p, value.n);
        to += value.n;
    }
    return to;
}

/* Decodes the next pair of a walk that has not ended. The bytes come from pack_values() and need no
 * bounds checks. Most values are shorter than 127 bytes. */
static struct label unpack_pair(struct alert_walk *walk)
{
    const uint8_t *p = (const uint8_t *)walk->value;
    size_t prefix = *p & 0x7f;
    for (unsigned shift = 7; UNLIKELY(*p++ >= 0x80); shift += 7)
        prefix |= (size_t)(*p & 0x7f) << shift;
    walk->value = (const char *)p;

    struct label pair = *walk->pair++;
    if (prefix > 0) {
        pair.value = str_of(walk->value, prefix - 1);
        walk->value += pair.value.n;
    }
    return pair;
}

/* Creates an alert, except for its labels and their hashes. It takes over the schema. */
static struct alert *pack_content(struct alert_schema *schema, size_t labels_bytes,
                                  const struct alert_spec *spec)
{
    ASSERT(schema->annotations_count == spec->annotations.n); /* A3 */
    const struct label *annotations = schema->pairs + schema->labels_count;
    const size_t bytes = labels_bytes + values_bytes(spec->annotations, annotations);

    struct alert *alert = mem_alloc(sizeof *alert + bytes);
    alert->schema = schema;
    alert->annotations_at = u32_from_size(labels_bytes);
    const char *end = pack_values(alert->values + labels_bytes, spec->annotations, annotations);
    ASSERT(end == alert->values + bytes);

    alert->starts_at = spec->starts_at;
    alert->starts_offset_s = spec->starts_offset_s;
    alert->ends_offset_s = spec->ends_offset_s;
    refcount_init(&alert->refs);
    return alert;
}

fingerprint alert_spec_fingerprint(const struct alert_spec *spec)
{
    ASSERT_SLOW(spec->fp == 0 || spec->fp == labels_fingerprint(spec->labels));
    return spec->fp ? spec->fp : labels_fingerprint(spec->labels);
}

struct alert *alert_new(struct alert_schema_table *schemas, const struct alert_spec *spec)
{
    struct alert_schema *schema = alert_schema_get(schemas, spec);
    ASSERT(schema->labels_count == spec->labels.n); /* A3 */
    struct alert *alert = pack_content(schema, values_bytes(spec->labels, schema->pairs), spec);
    pack_values(alert->values, spec->labels, schema->pairs);
    alert->fp = alert_spec_fingerprint(spec);
    alert->nflog_hash = labels_nflog_hash(spec->labels);
    return alert;
}

struct alert *alert_new_version(struct alert_schema_table *schemas, const struct alert *previous,
                                const struct alert_spec *spec)
{
    struct alert_schema *schema = alert_schema_get_version(schemas, previous->schema, spec);
    struct alert *alert = pack_content(schema, previous->annotations_at, spec);
    memcpy(alert->values, previous->values, previous->annotations_at);
    alert->fp = previous->fp;
    alert->nflog_hash = previous->nflog_hash;
    return alert;
}

struct alert *alert_retain(const struct alert *alert)
{
    /* The reference count is the only mutable field. */
    struct alert *counted = discard_const(alert);
    refcount_retain(&counted->refs);
    return counted;
}

void alert_release(const struct alert *alert)
{
    if (!alert)
        return;
    struct alert *counted = discard_const(alert);
    if (!refcount_release(&counted->refs))
        return;
    alert_schema_release(counted->schema);
    mem_free(counted);
}

/* ---- Reading ---- */

void alert_prefetch_names(const struct alert *alert)
{
    constexpr size_t USUAL_SCHEMA_BYTES = 640;
    mem_prefetch(alert->schema, USUAL_SCHEMA_BYTES);
}

struct alert_walk alert_walk_labels(const struct alert *alert)
{
    const struct alert_schema *schema = alert->schema;
    return (struct alert_walk){ schema->pairs, schema->pairs + schema->labels_count,
                                alert->values };
}

struct alert_walk alert_walk_annotations(const struct alert *alert)
{
    const struct alert_schema *schema = alert->schema;
    const struct label *pairs = schema->pairs + schema->labels_count;
    return (struct alert_walk){ pairs, pairs + schema->annotations_count,
                                alert->values + alert->annotations_at };
}

bool alert_walk_next(struct alert_walk *walk, struct label *l)
{
    if (walk->pair == walk->end)
        return false;
    *l = unpack_pair(walk);
    return true;
}

static struct labels unpack(struct alert_walk walk, struct arena *arena)
{
    size_t n = (size_t)(walk.end - walk.pair);
    if (n == 0)
        return (struct labels){ 0 };
    struct label *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = unpack_pair(&walk);
    return (struct labels){ v, n };
}

struct labels alert_labels(const struct alert *alert, struct arena *arena)
{
    return unpack(alert_walk_labels(alert), arena);
}

struct labels alert_annotations(const struct alert *alert, struct arena *arena)
{
    return unpack(alert_walk_annotations(alert), arena);
}

struct str alert_label_value(const struct alert *alert, struct str name)
{
    struct label l;
    for (struct alert_walk walk = alert_walk_labels(alert); alert_walk_next(&walk, &l);)
        if (str_eq(l.name, name))
            return l.value;
    return STR_EMPTY;
}

uint64_t alert_annotations_hash(const struct alert *alert)
{
    uint64_t hash = 0;
    struct label annotation;
    for (struct alert_walk walk = alert_walk_annotations(alert);
         alert_walk_next(&walk, &annotation);)
        hash = 31 * hash + hash_xxh64(annotation.value);
    return hash;
}

/* ---- Order ---- */

static struct str label_value_at(const struct alert *alert, uint32_t position)
{
    if (position == alert->schema->labels_count)
        return STR_EMPTY;
    struct alert_walk walk = alert_walk_labels(alert);
    for (uint32_t i = 0; i < position; i++)
        (void)unpack_pair(&walk);
    return unpack_pair(&walk).value;
}

/* Compares by one label. An alert that has it sorts before one that does not. */
static int compare_label(const struct alert *a, uint32_t in_a, const struct alert *b, uint32_t in_b)
{
    const struct str x = label_value_at(a, in_a), y = label_value_at(b, in_b);
    if (x.n == 0 || y.n == 0)
        return (x.n == 0) - (y.n == 0);
    return str_cmp(x, y);
}

/* Performs labels_cmp() on the packed labels. */
static int compare_labels(const struct alert *a, const struct alert *b)
{
    uint32_t x = a->schema->labels_count, y = b->schema->labels_count;
    if (x != y)
        return x < y ? -1 : 1;

    struct alert_walk in_a = alert_walk_labels(a), in_b = alert_walk_labels(b);
    struct label l, m;
    while (alert_walk_next(&in_a, &l) && alert_walk_next(&in_b, &m)) {
        int order = labels_cmp((struct labels){ &l, 1 }, (struct labels){ &m, 1 });
        if (order != 0)
            return order;
    }
    return 0;
}

int alert_compare(const struct alert *a, const struct alert *b)
{
    int order = compare_label(a, a->schema->job_at, b, b->schema->job_at);
    if (order == 0)
        order = compare_label(a, a->schema->instance_at, b, b->schema->instance_at);
    return order ? order : compare_labels(a, b);
}

/* ---- Sources ---- */

static uint64_t source_of_firing(uint64_t sender, struct wire_time starts_at)
{
    return (sender ^ (uint64_t)wire_time_to_ms(starts_at) << 1) | 1;
}

uint64_t alert_source_of_group(uint64_t process_id, uint64_t group, struct wire_time starts_at)
{
    if (group == ALERT_GROUP_BUILTIN)
        return process_id | 1;
    return source_of_firing(process_id ^ group * UINT64_C(0x9e3779b97f4a7c15), starts_at);
}

uint64_t alert_source_of_sender(struct str generator_url, struct str address,
                                struct wire_time starts_at)
{
    /* Prometheus, vmalert and Loki keep the start of a firing, and link to these pages. Loki and
     * the rulers have no external URL by default, so only the address tells them apart. */
    static const char *const pages[] = { "/graph?g0.expr=", "/alert?group_id=", "/explore?left=" };
    for (size_t i = 0; i < ARRAY_LEN(pages); i++) {
        const size_t at = str_find(generator_url, str_c(pages[i]));
        if (at == STR_NPOS)
            continue;
        const struct label server = { str_sub(generator_url, 0, at), address };
        return source_of_firing(labels_fingerprint((struct labels){ &server, 1 }), starts_at);
    }
    return ALERT_SOURCE_CLIENTS;
}

/* ---- Merging ---- */

/* Returns true if the start or the end of fresh lies strictly inside the stored time range. */
static bool overlaps(const struct alert_spec *stored, const struct alert_spec *fresh)
{
    return (wire_time_cmp(fresh->ends_at, stored->starts_at) > 0 &&
            wire_time_cmp(fresh->ends_at, stored->ends_at) < 0) ||
           (wire_time_cmp(fresh->starts_at, stored->starts_at) > 0 &&
            wire_time_cmp(fresh->starts_at, stored->ends_at) < 0);
}

static bool is_resolved(const struct alert_spec *s, struct wire_time now)
{
    return !wire_time_is_zero(s->ends_at) && wire_time_cmp(s->ends_at, now) <= 0;
}

struct alert_spec alert_spec_merge(const struct alert_spec *stored, const struct alert_spec *fresh,
                                   struct wire_time now)
{
    ASSERT(wire_time_cmp(fresh->updated_at, stored->updated_at) >= 0);
    struct alert_spec merged = *fresh;
    if (!overlaps(stored, fresh))
        return merged;

    if (wire_time_cmp(stored->starts_at, fresh->starts_at) < 0) {
        merged.starts_at = stored->starts_at;
        merged.starts_offset_s = stored->starts_offset_s;
    }

    /* A later stored end is kept if both are resolutions, or if the update is firing and that end
     * was set by a sender and not by resolve_timeout. */
    bool stored_ends_later = wire_time_cmp(stored->ends_at, fresh->ends_at) > 0;
    bool keep_stored_end = is_resolved(fresh, now) ? is_resolved(stored, now) && stored_ends_later
                                                   : stored_ends_later && !stored->timeout;
    if (keep_stored_end) {
        merged.ends_at = stored->ends_at;
        merged.ends_offset_s = stored->ends_offset_s;
    }

    /* Merging never moves the end before the one that the sender specified. */
    ASSERT(wire_time_cmp(merged.ends_at, fresh->ends_at) >= 0);
    return merged;
}

void alert_describe_no_data(struct buf *out, wall_ms since)
{
    buf_c(out, "no data since ");
    rfc3339_write_ms(out, wire_time_from_ms(since));
    buf_c(out, ", because a scrape failed");
}
