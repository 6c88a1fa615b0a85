/* The index of alerts by rule group. See rule_groups.h.
 *
 * A group maps the fingerprint of each member to the serial number of the last evaluation that
 * published it. Members are added when a record changes and are removed lazily, so the index may
 * name alerts that have ended, but never misses one. */
#include "alert/rule_groups.h"

#include "base/map.h"
#include "base/mem.h"

/* Publications from further groups resolve only the alerts that they report as resolved. */
static const size_t GROUPS_MAX = 100000;

/* The serial number of a member that no evaluation has published. Map values cannot be NULL. */
static const uintptr_t UNPUBLISHED = 1;

/* Two scrapes can have finished after this many evaluations. */
static const uintptr_t WARM_UP_EVALUATIONS = 2;

/* The records of replicas that departed before the last so many simply expire. */
enum { DEPARTED_MAX = 16 };

/* An even group ID has the number of its shard in the bits from this one up. */
enum { SHARD_SHIFT = 48 };

struct group {
    uint64_t id;
    struct map64 members;
    uintptr_t serial;   /* Identifies the current evaluation. */
    uint64_t next_part; /* The batch that continues it, or 0 if one was lost. */
    uint64_t run;
    uintptr_t run_serial; /* The first evaluation of that run, or 0 before any. */
};

struct rule_groups {
    struct alert_store *alerts;
    uint16_t shard;
    struct map64 groups;     /* Maps IDs to struct group. */
    struct map64 configured; /* The set of configured IDs. It is valid if is_configured is set. */
    bool is_configured;
    bool settled; /* See struct alert_publication. */

    uint64_t departed[DEPARTED_MAX]; /* A ring of replica IDs, in which 0 is an empty entry. */
    size_t departed_next;
};

uint64_t rule_groups_id(uint64_t hash, uint16_t shard)
{
    if (shard == 0)
        return hash | 1;
    return (uint64_t)shard << SHARD_SHIFT | (hash & ((UINT64_C(1) << SHARD_SHIFT) - 2));
}

static uint16_t shard_of_group(uint64_t id)
{
    return id & 1 ? 0 : (uint16_t)(id >> SHARD_SHIFT);
}

struct rule_groups *rule_groups_new(struct alert_store *alerts, uint16_t shard)
{
    struct rule_groups *index = MEM_NEW(struct rule_groups);
    index->alerts = alerts;
    index->shard = shard;
    return index;
}

static void group_free(struct group *g)
{
    map64_deinit(&g->members);
    mem_free(g);
}

void rule_groups_free(struct rule_groups *index)
{
    if (!index)
        return;
    struct group *g;
    for (size_t cursor = 0; (g = map64_next(&index->groups, &cursor)) != NULL;)
        group_free(g);
    map64_deinit(&index->groups);
    map64_deinit(&index->configured);
    mem_free(index);
}

void rule_groups_replica_present(struct rule_groups *index, uint64_t replica_id)
{
    for (size_t i = 0; i < DEPARTED_MAX; i++)
        if (index->departed[i] == replica_id)
            index->departed[i] = 0;
}

void rule_groups_replica_departed(struct rule_groups *index, uint64_t replica_id)
{
    rule_groups_replica_present(index, replica_id);
    index->departed[index->departed_next++ % DEPARTED_MAX] = replica_id;
}

/* Returns a group and creates it if necessary, or returns NULL at the limit. */
static struct group *group_for(struct rule_groups *index, uint64_t id)
{
    struct group *g = map64_get(&index->groups, id);
    if (!g && index->groups.count < GROUPS_MAX) {
        g = MEM_NEW(struct group);
        *g = (struct group){ .id = id, .serial = UNPUBLISHED };
        map64_put(&index->groups, id, g);
    }
    return g;
}

void rule_groups_track(struct rule_groups *index, const struct alert_slot *s)
{
    for (size_t i = 0; i < s->sources->n; i++) {
        const struct alert_version *v = &s->sources->v[i].version;
        struct group *g = v->group && !v->resolved ? group_for(index, v->group) : NULL;
        if (g && !map64_get(&g->members, s->fp))
            map64_put(&g->members, s->fp, (void *)UNPUBLISHED);
    }
}

/* ---- Publications ---- */

void rule_groups_begin(struct rule_groups *index, const struct alert_publication *p)
{
    index->settled = p->settled;
    if (p->group == 0) {
        map64_reset(&index->configured);
        for (size_t i = 0; i < p->configured_count; i++)
            map64_put(&index->configured, p->configured[i], index);
        index->is_configured = true;
        return;
    }

    struct group *g = group_for(index, p->group);
    if (!g)
        return;
    g->serial += p->part == 0;
    if (!g->run_serial || g->run != p->run) {
        g->run = p->run;
        g->run_serial = g->serial + (p->part != 0);
    }
    g->next_part = p->part == 0 || p->part == g->next_part ? p->part + 1 : 0;
}

void rule_groups_published(struct rule_groups *index, uint64_t group, fingerprint fp)
{
    struct group *g = map64_get(&index->groups, group);
    if (g && map64_get(&g->members, fp))
        map64_put(&g->members, fp, (void *)g->serial);
}

/* Returns the slot of a member that has not resolved and has a firing record of the group. */
static struct alert_slot *open_member(const struct rule_groups *index, const struct group *g,
                                      fingerprint fp, struct wire_time now)
{
    struct alert_slot *s = alert_store_get(index->alerts, fp);
    if (!s || !s->listed || alert_slot_state(s, now) == ALERT_RESOLVED)
        return NULL;
    for (size_t i = 0; i < s->sources->n; i++)
        if (s->sources->v[i].version.group == g->id && !s->sources->v[i].version.resolved)
            return s;
    return NULL;
}

static bool is_held_by(const struct alert_slot *s, const struct group *g, struct wire_time now)
{
    const struct alert_source *holder = alert_sources_summarize(s->sources, now).holder;
    return alert_slot_state(s, now) != ALERT_FIRING && holder && holder->version.group == g->id;
}

static bool is_resolved_after(const struct alert_slot *s, const struct alert_source *r)
{
    for (size_t i = 0; i < s->sources->n; i++) {
        const struct alert_version *v = &s->sources->v[i].version;
        if (v->resolved && wire_time_cmp(v->updated_at, r->version.updated_at) > 0)
            return true;
    }
    return false;
}

/* Returns true if the group must resolve an alert that it no longer publishes. `is_certain` means
 * that the absence alone is enough to end the group's own record. */
static bool must_resolve(const struct rule_groups *index, const struct group *g,
                         const struct alert_slot *s, struct wire_time now, bool is_certain)
{
    const struct alert_source *own =
        alert_sources_find(s->sources, alert_store_local_source(index->alerts, g->id));
    if (own && !own->version.resolved && (is_certain || is_resolved_after(s, own)))
        return true;
    return index->settled && is_held_by(s, g, now);
}

static void list_add(struct alert_list *list, struct alert_list_entry entry)
{
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n++] = entry;
}

/* Appends the firing records of departed replicas that a later resolution contradicts. */
static void add_departed(const struct rule_groups *index, const struct group *g,
                         const struct alert_slot *s, struct alert_list *ended)
{
    for (size_t i = 0; i < DEPARTED_MAX; i++) {
        if (!index->departed[i])
            continue;
        const uint64_t source = alert_source_of_group(index->departed[i], g->id);
        const struct alert_source *r = alert_sources_find(s->sources, source);
        if (r && !r->version.resolved && is_resolved_after(s, r))
            list_add(ended, (struct alert_list_entry){ s->fp, g->id, source });
    }
}

enum sweep { SWEEP_NOTHING, SWEEP_REMOVED, SWEEP_UNPUBLISHED };

/* Removes the members that have ended, and appends those that the group must resolve. */
static void sweep(struct rule_groups *index, struct group *g, struct wire_time now,
                  enum sweep which, struct alert_list *ended)
{
    struct alert_list closed = { 0 };
    void *serial;
    for (size_t cursor = 0; (serial = map64_next(&g->members, &cursor)) != NULL;) {
        if (which == SWEEP_UNPUBLISHED && (uintptr_t)serial == g->serial)
            continue;

        const fingerprint fp = map64_key_at(&g->members, cursor);
        const struct alert_slot *s = open_member(index, g, fp, now);
        const bool is_certain =
            which == SWEEP_UNPUBLISHED && (index->settled || (uintptr_t)serial >= g->run_serial);
        if (!s)
            list_add(&closed, (struct alert_list_entry){ .fp = fp });
        else if (which != SWEEP_NOTHING && must_resolve(index, g, s, now, is_certain))
            list_add(ended, (struct alert_list_entry){ .fp = fp, .group = g->id });
        if (s && which != SWEEP_NOTHING)
            add_departed(index, g, s, ended);
    }

    for (size_t i = 0; i < closed.n; i++)
        map64_remove(&g->members, closed.v[i].fp);
    if (g->members.count == 0)
        map64_deinit(&g->members);
    mem_free(closed.v);
}

void rule_groups_end(struct rule_groups *index, struct wire_time now,
                     const struct alert_publication *p, struct alert_list *ended)
{
    struct group *g = map64_get(&index->groups, p->group);
    if (!g || !p->complete || g->next_part == 0)
        return;
    g->next_part = 0;
    if (p->settled || g->serial >= g->run_serial + WARM_UP_EVALUATIONS)
        sweep(index, g, now, SWEEP_UNPUBLISHED, ended);
}

/* ---- Maintenance ---- */

bool rule_groups_sweep_removed(struct rule_groups *index, struct wire_time now,
                               struct alert_list *ended)
{
    bool more = false;
    struct group *g;
    for (size_t at = 0; index->is_configured && (g = map64_next(&index->groups, &at)) != NULL;) {
        if (map64_get(&index->configured, g->id) || shard_of_group(g->id) != index->shard)
            continue;
        sweep(index, g, now, SWEEP_REMOVED, ended);
        more = more || g->members.count > 0;
    }
    return more;
}

void rule_groups_prune(struct rule_groups *index, struct wire_time now)
{
    struct map64 kept = { 0 };
    struct group *g;
    for (size_t cursor = 0; (g = map64_next(&index->groups, &cursor)) != NULL;) {
        sweep(index, g, now, SWEEP_NOTHING, NULL);
        if (g->members.count || map64_get(&index->configured, g->id))
            map64_put(&kept, g->id, g);
        else
            group_free(g);
    }
    map64_deinit(&index->groups);
    index->groups = kept;
}
