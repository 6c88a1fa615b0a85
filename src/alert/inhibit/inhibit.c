/* The inhibitor. Each rule has an index entry for each combination of values of its `equal` labels,
 * which points to the current source alert. Each alert has a cache entry that lists the rules that
 * match it, each with its index entry. The labels of a slot never change, so the cache entry is
 * valid until the rules change.
 *
 *      slot --> cache entry --> match[rule 2: source] --> index entry --> source slot
 *                               match[rule 7: target] --> index entry --> source slot
 *
 * The code maintains these invariants:
 *
 * - I1: A match that is `cached` holds one reference to its slot. It corresponds to a cached source
 *   alert in Alertmanager.
 * - I2: The source of an index entry is NULL, or a slot whose match for that rule is cached.
 * - I3: An index entry lives as long as a match points to it.
 * - I4: A slot's cache pointer is NULL if the alert has not been examined, the odd value stamp << 1
 *   | 1 if no rule of the inhibitor with that stamp matches, or a cache entry in its inhibitor's
 *   list. inhibitor_free() removes all of its cache entries, and the stamp identifies stale odd
 *   values.
 *
 * Garbage collection behaves exactly as in Alertmanager. When a cached source has resolved, the
 * index entry for its values is cleared even if it points to another source. That source is indexed
 * again when it is next received. */
#include "alert/inhibit/inhibit.h"

#include "alert/inhibit/rule_config.h"
#include "base/map.h"
#include "base/mem.h"

struct index_entry {
    uint64_t key;
    struct map64 *home; /* The rule's table, which contains this entry. */
    struct alert_slot *source;
    bool source_is_target; /* The source also matches the rule's target matchers. */
    uint32_t refs;
};
struct rule_match {
    uint32_t rule;
    bool source, target, cached;
    struct index_entry *entry;
};
struct cache_entry {
    struct cache_entry *next, *prev;
    struct inhibitor *owner;
    struct alert_slot *slot;
    size_t n;
    struct rule_match v[];
};
struct compiled_rule {
    const struct inhibit_rule *rule;
    struct map64 index;
};
struct inhibitor {
    struct compiled_rule *rules;
    size_t rules_count;
    struct alert_store *alerts;
    uint64_t stamp;
    struct cache_entry *cache_entries;
    struct rule_match *scratch; /* Has room for rules_count matches. */
    struct arena labels;        /* Holds the labels of the alert that is being examined. */
};

const struct metric_desc inhibit_metrics[] = {
    METRIC(GAUGE, struct inhibit_stats, rules, "alertmanager_inhibition_rules",
           "Entries of inhibit_rules in the active configuration."),
};
const size_t inhibit_metrics_count = ARRAY_LEN(inhibit_metrics);

/* ---- Cache entries ---- */

static bool is_no_match_marker(const void *word)
{
    return ((uintptr_t)word & 1) != 0;
}

static void *no_match_marker(const struct inhibitor *in)
{
    return (void *)(uintptr_t)(in->stamp << 1 | 1);
}

static struct index_entry *index_entry_get(struct compiled_rule *c, struct labels ls)
{
    uint64_t key = c->rule->equal_count;
    for (size_t i = 0; i < c->rule->equal_count; i++)
        key = str_hash(labels_get(ls, c->rule->equal[i]), key);
    struct index_entry *entry = map64_get(&c->index, key);
    if (!entry) {
        entry = MEM_NEW(struct index_entry);
        entry->key = key;
        entry->home = &c->index;
        map64_put(&c->index, key, entry);
    }
    entry->refs++;
    return entry;
}

static void index_entry_release(struct index_entry *entry)
{
    ASSERT(entry->refs > 0); /* I3 */
    if (--entry->refs)
        return;
    ASSERT(!entry->source); /* I2 */
    map64_remove(entry->home, entry->key);
    mem_free(entry);
}

/* Matches the alert against all rules. Returns its new cache entry, or NULL if no rule matches. */
static struct cache_entry *cache_entry_new(struct inhibitor *in, struct alert_slot *s)
{
    arena_reset(&in->labels);
    struct labels ls = alert_labels(s->value, &in->labels);
    size_t n = 0;
    for (size_t i = 0; i < in->rules_count; i++) {
        const struct inhibit_rule *r = in->rules[i].rule;
        bool source = matchers_match(&r->source, ls), target = matchers_match(&r->target, ls);
        if (source || target)
            in->scratch[n++] =
                (struct rule_match){ .rule = u32_from_size(i), .source = source, .target = target };
    }
    if (n == 0)
        return NULL;

    struct cache_entry *m = mem_alloc(sizeof *m + n * sizeof(struct rule_match));
    m->owner = in;
    m->slot = s;
    m->n = n;
    for (size_t i = 0; i < n; i++) {
        m->v[i] = in->scratch[i];
        m->v[i].entry = index_entry_get(&in->rules[m->v[i].rule], ls);
    }

    m->next = in->cache_entries;
    if (in->cache_entries)
        in->cache_entries->prev = m;
    in->cache_entries = m;
    return m;
}

static void cache_entry_free(struct cache_entry *m)
{
    ASSERT(m->slot->cache[ALERT_CACHE_INHIBIT] == m); /* I4 */
    for (size_t i = 0; i < m->n; i++) {
        ASSERT(!m->v[i].cached); /* I1 */
        index_entry_release(m->v[i].entry);
    }
    *(m->prev ? &m->prev->next : &m->owner->cache_entries) = m->next;
    if (m->next)
        m->next->prev = m->prev;
    mem_free(m);
}

/* Removes the alert as a source from all rules. This may free the slot and, with it, the cache
 * entry. */
static void drop_as_source(struct cache_entry *m)
{
    struct inhibitor *in = m->owner;
    struct alert_slot *s = m->slot;
    alert_slot_retain(s);
    for (struct rule_match *p = m->v; p < m->v + m->n; p++) {
        if (!p->cached)
            continue;
        ASSERT(s->refs > 1); /* I1 */
        p->cached = false;
        p->entry->source = NULL;
        alert_slot_release(in->alerts, s);
    }
    alert_slot_release(in->alerts, s);
}

/* Removes the alert's cache entry. This may free the slot. */
static void cache_entry_remove(struct cache_entry *m)
{
    struct inhibitor *in = m->owner;
    struct alert_slot *s = m->slot;
    alert_slot_retain(s);
    drop_as_source(m);
    cache_entry_free(m);
    s->cache[ALERT_CACHE_INHIBIT] = NULL;
    alert_slot_release(in->alerts, s);
}

/* Returns the alert's cache entry and creates it if necessary. Returns NULL if no rule matches. */
static struct cache_entry *cache_entry_get(struct inhibitor *in, struct alert_slot *s)
{
    void *word = s->cache[ALERT_CACHE_INHIBIT];
    if (word == no_match_marker(in))
        return NULL;
    if (word && !is_no_match_marker(word)) {
        struct cache_entry *m = word;
        ASSERT(m->slot == s); /* I4 */
        if (LIKELY(m->owner == in))
            return m;
        cache_entry_remove(m); /* The entry belongs to an inhibitor that is being retired. */
    }

    struct cache_entry *m = cache_entry_new(in, s);
    s->cache[ALERT_CACHE_INHIBIT] = m ? (void *)m : no_match_marker(in);
    return m;
}

static void slot_ended(void *arg, struct alert_slot *s)
{
    (void)arg;
    void *word = s->cache[ALERT_CACHE_INHIBIT];
    if (!is_no_match_marker(word))
        cache_entry_free(word);
}

/* ---- Life cycle ---- */

struct inhibit_rule inhibit_rule_of(const struct inhibit_rule_config *c)
{
    return (struct inhibit_rule){ c->name, c->source, c->target, c->equal.v, c->equal.n };
}

struct inhibitor *inhibitor_new(const struct inhibit_rule *rules, size_t rules_count,
                                struct alert_store *alerts)
{
    struct inhibitor *in = MEM_NEW(struct inhibitor);
    in->alerts = alerts;
    in->stamp = alert_store_stamp(alerts);
    in->rules_count = rules_count;
    in->rules = mem_alloc_array(rules_count, sizeof *in->rules);
    in->scratch = mem_alloc_array(rules_count, sizeof *in->scratch);
    arena_init(&in->labels, ARENA_NO_LIMIT);
    for (size_t i = 0; i < rules_count; i++)
        in->rules[i].rule = &rules[i];
    alert_store_on_end(alerts, ALERT_CACHE_INHIBIT, slot_ended, NULL);
    return in;
}

bool inhibitor_retire(struct inhibitor *in, size_t alerts_max)
{
    for (size_t i = 0; in->cache_entries && i < alerts_max; i++)
        cache_entry_remove(in->cache_entries);
    if (in->cache_entries)
        return true;

    for (size_t i = 0; i < in->rules_count; i++) {
        ASSERT(in->rules[i].index.count == 0); /* I3 */
        map64_deinit(&in->rules[i].index);
    }
    mem_free(in->rules);
    mem_free(in->scratch);
    arena_deinit(&in->labels);
    mem_free(in);
    return false;
}

void inhibitor_free(struct inhibitor *in)
{
    if (in)
        inhibitor_retire(in, SIZE_MAX);
}

/* ---- Sources and targets ---- */

static void index_entry_offer(struct index_entry *entry, const struct rule_match *p,
                              struct alert_slot *s)
{
    /* Keep the current source if it lasts longer. */
    if (entry->source && wire_time_cmp(entry->source->ends_at, s->ends_at) > 0)
        return;
    ASSERT(p->cached); /* I2 */
    entry->source = s;
    entry->source_is_target = p->target;
}

void inhibitor_put(struct inhibitor *in, struct alert_slot *s)
{
    struct cache_entry *m = cache_entry_get(in, s);
    for (size_t i = 0; m && i < m->n; i++) {
        struct rule_match *p = &m->v[i];
        if (!p->source)
            continue;
        if (!p->cached) {
            p->cached = true;
            alert_slot_retain(s);
        }
        index_entry_offer(p->entry, p, s);
    }
}

/* Returns the first match through which the alert is inhibited, or NULL. */
static const struct rule_match *find_inhibiting_match(struct inhibitor *in, struct wire_time now,
                                                      struct alert_slot *s)
{
    const struct cache_entry *m = cache_entry_get(in, s);
    for (size_t i = 0; m && i < m->n; i++) {
        const struct rule_match *p = &m->v[i];
        const struct index_entry *entry = p->entry;
        if (!p->target || !entry->source || alert_slot_state(entry->source, now) == ALERT_RESOLVED)
            continue;

        /* An unconfirmed source may have resolved, so it inhibits only alerts that started before
         * it expired. */
        if (alert_slot_state(entry->source, now) == ALERT_UNCONFIRMED &&
            wire_time_cmp(s->value->starts_at, entry->source->ends_at) > 0)
            continue;

        /* If both alerts match both sides of the rule, neither inhibits the other. */
        if (p->source && entry->source_is_target)
            continue;
        ASSERT(entry->source != s);
        ASSERT(entry->source->refs > 0); /* I1, I2 */
        return p;
    }
    return NULL;
}

bool inhibitor_query(struct inhibitor *in, struct wire_time now, struct alert_slot *s,
                     fingerprint *by)
{
    const struct rule_match *p = find_inhibiting_match(in, now, s);
    if (p)
        *by = p->entry->source->fp;
    return p != NULL;
}

const struct inhibit_rule *inhibitor_rule(struct inhibitor *in, struct wire_time now,
                                          struct alert_slot *s)
{
    const struct rule_match *p = find_inhibiting_match(in, now, s);
    return p ? in->rules[p->rule].rule : NULL;
}

void inhibitor_gc(struct inhibitor *in, struct wire_time now)
{
    for (struct cache_entry *m = in->cache_entries, *next; m; m = next) {
        next = m->next;
        ASSERT(m->owner == in); /* I4 */
        if (alert_slot_state(m->slot, now) == ALERT_RESOLVED)
            drop_as_source(m);
    }
}
