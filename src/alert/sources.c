/* The order, the merge and the status of an alert's records. See sources.h. A set is a small sorted
 * array, and most alerts have between one and three records. */
#include "alert/sources.h"

#include "base/crypto/hash.h"
#include "base/mem.h"

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* Hashes are exchanged between replicas, so this function must not change. It is the finalizer of
 * SplitMix64. */
static uint64_t mix(uint64_t hash, uint64_t value)
{
    uint64_t x = (hash ^ value) + UINT64_C(0x9e3779b97f4a7c15);
    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return x ^ (x >> 31);
}

uint64_t alert_content_hash(const struct alert_spec *spec)
{
    uint64_t hash = mix((uint64_t)spec->starts_at.s, (uint64_t)spec->starts_at.ns << 34);
    hash = mix(mix(hash, (uint64_t)spec->starts_offset_s), (uint64_t)spec->ends_offset_s);
    hash = mix(hash, hash_xxh64(spec->generator_url));
    for (size_t i = 0; i < spec->annotations.n; i++) {
        hash = mix(hash, hash_xxh64(spec->annotations.v[i].name));
        hash = mix(hash, hash_xxh64(spec->annotations.v[i].value));
    }
    return hash;
}

struct alert_version alert_version_of(const struct alert_spec *spec, uint64_t source,
                                      struct wire_time now)
{
    /* The start counts even if it is in the future, because every replica must get the same episode. */
    const bool by_start = source && !spec->group;
    return (struct alert_version){
        .source = source,
        .group = spec->group == ALERT_GROUP_BUILTIN ? 0 : spec->group,
        .episode = wire_time_to_ms(by_start ? spec->starts_at : spec->updated_at),
        .updated_at = spec->updated_at,
        .ends_at = spec->ends_at,
        .keep_until = wire_time_to_ms(spec->ends_at),
        .timeout = spec->timeout,
        .resolved = wire_time_cmp(spec->ends_at, now) <= 0,
    };
}

/* ---- Merging ---- */

int alert_version_compare(const struct alert_version *a, const struct alert_version *b)
{
    int order = COMPARE(a->episode, b->episode);
    order = order ? order : wire_time_cmp(a->updated_at, b->updated_at);
    order = order ? order : wire_time_cmp(a->ends_at, b->ends_at);
    order = order ? order : COMPARE(a->resolved, b->resolved);
    order = order ? order : COMPARE(a->timeout, b->timeout);
    order = order ? order : COMPARE(a->content, b->content);
    order = order ? order : COMPARE(a->group, b->group);
    return order ? order : COMPARE(a->source, b->source);
}

struct alert_source *alert_sources_find(struct alert_sources *set, uint64_t source)
{
    for (size_t i = 0; set && i < set->n; i++)
        if (set->v[i].version.source == source)
            return &set->v[i];
    return NULL;
}

static void remove_record(struct alert_sources *set, struct alert_source *r)
{
    alert_release(r->value);
    set->n--;
    memmove(r, r + 1, (size_t)(set->v + set->n - r) * sizeof *r);
}

/* Removes the least record of a full set if it is less than `version`. A record that loses here can
 * never win later, because the least record of a full set only grows. */
static bool make_room(struct alert_sources *set, const struct alert_version *version)
{
    struct alert_source *least = set->v;
    for (struct alert_source *r = set->v + 1; r < set->v + set->n; r++)
        if (alert_version_compare(&r->version, &least->version) < 0)
            least = r;
    if (alert_version_compare(version, &least->version) < 0)
        return false;
    remove_record(set, least);
    return true;
}

struct alert_source *alert_sources_merge(struct alert_sources **set,
                                         const struct alert_version *version)
{
    struct alert_source *r = alert_sources_find(*set, version->source);
    if (r) {
        wall_ms kept = r->version.keep_until;
        bool wins = alert_version_compare(version, &r->version) > 0;
        if (wins)
            r->version = *version;
        r->version.keep_until = kept > version->keep_until ? kept : version->keep_until;
        return wins ? r : NULL;
    }

    if (*set && (*set)->n == ALERT_SOURCES_MAX && !make_room(*set, version))
        return NULL;

    size_t n = *set ? (*set)->n : 0;
    *set = mem_realloc(*set, sizeof **set + (n + 1) * sizeof *r);
    (*set)->n = n + 1;
    if (n == 0)
        (*set)->first_received = 0;
    for (r = (*set)->v + n; r > (*set)->v && r[-1].version.source > version->source; r--)
        r[0] = r[-1];
    *r = (struct alert_source){ .version = *version };
    return r;
}

void alert_sources_free(struct alert_sources *set)
{
    for (size_t i = 0; set && i < set->n; i++)
        alert_release(set->v[i].value);
    mem_free(set);
}

/* ---- Status ---- */

static bool updated_after(const struct alert_source *a, const struct alert_source *b)
{
    return wire_time_cmp(a->version.updated_at, b->version.updated_at) > 0;
}

/* Returns true if an anonymous resolution has ended the record. Source 0 sorts first. */
static bool is_overruled(const struct alert_sources *set, const struct alert_source *r)
{
    const struct alert_source *first = set->v;
    return first->version.source == 0 && first->version.resolved && updated_after(first, r);
}

/* Returns when a record ends by the local clock. The end of a rule group's resolution comes from the
 * clock of its replica, which may be ahead. */
static struct wire_time end_of(const struct alert_source *r, struct wire_time now)
{
    const struct alert_version *v = &r->version;
    return v->group && v->resolved && wire_time_cmp(v->ends_at, now) > 0 ? now : v->ends_at;
}

static bool is_firing(const struct alert_source *r, struct wire_time now)
{
    return wire_time_cmp(end_of(r, now), now) > 0;
}

static bool leads(const struct alert_source *r, const struct alert_source *lead,
                  struct wire_time now)
{
    if (is_firing(r, now) && is_firing(lead, now))
        return updated_after(r, lead);
    return wire_time_cmp(end_of(r, now), end_of(lead, now)) > 0;
}

static const struct alert_source *latest_resolution(const struct alert_sources *set)
{
    const struct alert_source *latest = NULL;
    for (size_t i = 0; set && i < set->n; i++)
        if (set->v[i].version.resolved && (!latest || updated_after(&set->v[i], latest)))
            latest = &set->v[i];
    return latest;
}

/* Returns true if r is a firing report that is newer than the latest resolution, which may be NULL. */
static bool is_undisputed(const struct alert_source *r, const struct alert_source *resolution)
{
    return !r->version.resolved && (!resolution || updated_after(r, resolution));
}

struct alert_summary alert_sources_summarize(const struct alert_sources *set, struct wire_time now)
{
    ASSERT(set && set->n > 0);
    struct alert_summary sum = { .updated_at = set->v[0].version.updated_at };

    const struct alert_source *resolution = latest_resolution(set);

    for (const struct alert_source *r = set->v; r < set->v + set->n; r++) {
        if (wire_time_cmp(r->version.updated_at, sum.updated_at) > 0)
            sum.updated_at = r->version.updated_at;
        sum.disputed = sum.disputed || (resolution && !r->version.resolved && is_firing(r, now));
        if (is_overruled(set, r))
            continue;
        if (!sum.lead || wire_time_cmp(end_of(r, now), sum.ends_at) > 0)
            sum.ends_at = end_of(r, now);
        if (!sum.lead || leads(r, sum.lead, now))
            sum.lead = r;

        if (!is_undisputed(r, resolution))
            continue;
        wall_ms end = wire_time_to_ms(r->version.ends_at);
        if (end > sum.confirmed_until && !r->cutoff)
            sum.confirmed_until = end;
        if (r->version.group && end + ALERT_HOLD_MS > sum.held_until) {
            sum.holder = r;
            sum.held_until = end + ALERT_HOLD_MS;
        }
    }
    return sum;
}

static bool ends_after(const struct alert_source *r, wall_ms t)
{
    return wire_time_to_ms(r->version.ends_at) > t;
}

bool alert_sources_inhibit(const struct alert_sources *set, struct wire_time now,
                           struct wire_time started)
{
    const struct alert_source *resolution = latest_resolution(set);
    for (size_t i = 0; set && i < set->n; i++) {
        const struct alert_source *r = &set->v[i];
        if (is_undisputed(r, resolution) && is_firing(r, now) &&
            (!r->cutoff || wire_time_to_ms(started) <= r->cutoff))
            return true;
    }
    return false;
}

/* Returns true if r is a resolution that is newer than a firing record which ends after t. */
static bool contradicts_firing(const struct alert_sources *set, const struct alert_source *r,
                               wall_ms t)
{
    for (size_t i = 0; r->version.resolved && i < set->n; i++)
        if (!set->v[i].version.resolved && updated_after(r, &set->v[i]) &&
            ends_after(&set->v[i], t))
            return true;
    return false;
}

static bool holds(const struct alert_summary *sum, const struct alert_source *r, wall_ms now)
{
    return r == sum->holder && now < sum->held_until;
}

uint64_t alert_sources_hash(const struct alert_sources *set, struct wire_time now)
{
    const struct alert_summary sum = alert_sources_summarize(set, now);
    const wall_ms now_ms = wire_time_to_ms(now), recent = now_ms - ALERT_RECENT_MS;
    uint64_t hash = 0;

    for (const struct alert_source *r = set->v; r < set->v + set->n; r++) {
        if (!ends_after(r, recent) && !holds(&sum, r, now_ms) &&
            !contradicts_firing(set, r, recent))
            continue;
        bool firing = is_firing(r, now) && !is_overruled(set, r);
        hash = mix(mix(hash, r->version.source), (uint64_t)firing << 1 | r->version.resolved);
        if (firing)
            hash = mix(hash, r->version.content);
    }
    return hash;
}

/* ---- Garbage collection ---- */

bool alert_sources_prune(struct alert_sources *set, struct wire_time now)
{
    const wall_ms now_ms = wire_time_to_ms(now);
    const size_t before = set->n;

    for (size_t i = set->n; i-- > 0 && set->n > 1;) {
        struct alert_source *r = &set->v[i];
        if (r->version.keep_until > now_ms - ALERT_RECENT_MS ||
            contradicts_firing(set, r, INT64_MIN))
            continue;
        const struct alert_summary sum = alert_sources_summarize(set, now);
        if (r != sum.lead && !holds(&sum, r, now_ms))
            remove_record(set, r);
    }
    return set->n < before;
}

bool alert_sources_must_keep(const struct alert_sources *set, struct wire_time now)
{
    for (size_t i = 0; set && i < set->n; i++)
        if (set->v[i].version.keep_until > wire_time_to_ms(now))
            return true;
    return false;
}
