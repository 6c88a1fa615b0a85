/* The inhibitor. It indexes source alerts only. A source has one link for each rule whose source
 * matchers it satisfies, and a rule lists its links by the values of its `equal` labels.
 *
 *      slot --> source --> link[rule 2] <--> link of another source with the same values
 *                          link[rule 7]
 *
 * Two alerts that both match both sides of a rule do not inhibit each other. Such two-sided sources
 * have lists of their own, so that a two-sided target can skip them all at once.
 *
 * The code maintains these invariants:
 *
 * - I1: A source holds one reference to its slot.
 * - I2: The links of a source that has not resolved are in their lists. A query unlinks the
 *   resolved sources that it passes, so each is passed once. The update that makes an alert fire
 *   again restores its links.
 * - I3: A slot's cache pointer is NULL, a source, or an odd marker for an alert that is the source
 *   of no rule. A marker holds the inhibitor's stamp and whether any rule targets the alert. The
 *   labels of a slot never change, so both are valid until the rules change. */
#include "alert/inhibit/inhibit.h"

#include "alert/inhibit/rule_config.h"
#include "base/map.h"
#include "base/mem.h"
#include "model/matcher_effort.h"

/* The cost of hashing one label and of one table lookup, in the steps of model/matcher_effort.h. */
static const uint64_t LOOKUP_STEPS = 32;

struct source_link {
    struct source_link *next, *prev;
    struct alert_slot *slot;
    struct map64 *lists; /* The rule's table of list heads for this kind of source. */
    uint64_t key;        /* The hash of the values of the `equal` labels. */
    bool linked;
};
struct source {
    struct source *next, *prev;
    struct inhibitor *owner;
    struct alert_slot *slot;
    size_t links_count;
    struct source_link links[];
};
struct compiled_rule {
    const struct inhibit_rule *rule;
    struct map64 one_sided, two_sided; /* Both map a key to the first link of its list. */
    bool shares_key;                   /* It has the same `equal` labels as the previous rule. */
};
struct inhibitor {
    struct compiled_rule *rules;
    size_t rules_count;
    struct alert_store *alerts;
    uint64_t stamp, steps;
    struct source *sources;
    size_t links_count;
    struct source_link *scratch; /* Has room for rules_count links. */
    struct arena labels;         /* Holds the labels of the alert that is being examined. */
};

const struct metric_desc inhibit_metrics[] = {
    METRIC(GAUGE, struct inhibit_stats, rules, "alertmanager_inhibition_rules",
           "Entries of inhibit_rules in the active configuration."),
};
const size_t inhibit_metrics_count = ARRAY_LEN(inhibit_metrics);

/* ---- Matching ---- */

static struct labels labels_of(struct inhibitor *in, const struct alert_slot *s)
{
    arena_reset(&in->labels);
    return alert_labels(s->value, &in->labels);
}

static bool matches(struct inhibitor *in, const struct matchers *ms, struct labels ls)
{
    return matchers_match_counted(ms, ls, 0, &in->steps);
}

static uint64_t equal_key(struct inhibitor *in, const struct inhibit_rule *rule, struct labels ls)
{
    uint64_t key = rule->equal_count;
    for (size_t i = 0; i < rule->equal_count; i++)
        key = str_hash(labels_get(ls, rule->equal[i]), key);
    in->steps += LOOKUP_STEPS * (1 + rule->equal_count);
    return key;
}

/* ---- Lists of sources ---- */

static void link_remove(struct source_link *link)
{
    if (!link->linked)
        return;
    if (link->next)
        link->next->prev = link->prev;
    if (link->prev)
        link->prev->next = link->next;
    else if (link->next)
        map64_put(link->lists, link->key, link->next);
    else
        map64_remove(link->lists, link->key);
    link->linked = false;
}

/* Puts the link first in its list, or second if the first source lasts longer. The API thus names
 * the source that lasts longest, as Alertmanager does. */
static void link_offer(struct source_link *link)
{
    if (link->linked && !link->prev)
        return;
    link_remove(link);

    struct source_link *first = map64_get(link->lists, link->key);
    if (first && wire_time_cmp(first->slot->ends_at, link->slot->ends_at) > 0) {
        link->prev = first;
        link->next = first->next;
        first->next = link;
    } else {
        link->prev = NULL;
        link->next = first;
        map64_put(link->lists, link->key, link);
    }
    if (link->next)
        link->next->prev = link;
    link->linked = true;
}

/* ---- Sources and markers ---- */

static void *marker(const struct inhibitor *in, bool is_target)
{
    return (void *)(uintptr_t)(in->stamp << 2 | (uint64_t)is_target << 1 | 1);
}

/* Returns the source that a slot points to, which may belong to an older inhibitor, or NULL. */
static struct source *source_of(const struct alert_slot *s)
{
    void *word = s->cache[ALERT_CACHE_INHIBIT];
    return (uintptr_t)word & 1 ? NULL : word;
}

/* Creates a source from the first n links in the scratch array. */
static struct source *source_new(struct inhibitor *in, struct alert_slot *s, size_t n)
{
    struct source *source = mem_alloc(sizeof *source + n * sizeof *source->links);
    source->owner = in;
    source->slot = s;
    source->links_count = n;
    memcpy(source->links, in->scratch, n * sizeof *source->links);
    in->links_count += n;
    alert_slot_retain(s);

    source->next = in->sources;
    if (in->sources)
        in->sources->prev = source;
    in->sources = source;
    return source;
}

/* Removes a source from its inhibitor. This may free the slot. */
static void source_free(struct source *source)
{
    struct inhibitor *in = source->owner;
    ASSERT(source_of(source->slot) == source); /* I3 */
    for (size_t i = 0; i < source->links_count; i++)
        link_remove(&source->links[i]);
    in->links_count -= source->links_count;

    *(source->prev ? &source->prev->next : &in->sources) = source->next;
    if (source->next)
        source->next->prev = source->prev;

    source->slot->cache[ALERT_CACHE_INHIBIT] = NULL;
    alert_slot_release(in->alerts, source->slot);
    mem_free(source);
}

/* Matches the alert against all rules and returns the value for its cache pointer (I3). */
static void *examine(struct inhibitor *in, struct alert_slot *s)
{
    struct labels ls = labels_of(in, s);
    size_t n = 0;
    for (struct compiled_rule *c = in->rules; c < in->rules + in->rules_count; c++) {
        if (!matches(in, &c->rule->source, ls))
            continue;
        in->scratch[n++] = (struct source_link){
            .slot = s,
            .lists = matches(in, &c->rule->target, ls) ? &c->two_sided : &c->one_sided,
            .key = equal_key(in, c->rule, ls),
        };
    }
    if (n)
        return source_new(in, s, n);

    bool is_target = false;
    for (size_t i = 0; !is_target && i < in->rules_count; i++)
        is_target = matches(in, &in->rules[i].rule->target, ls);
    return marker(in, is_target);
}

/* ---- Life cycle ---- */

struct inhibit_rule inhibit_rule_of(const struct inhibit_rule_config *c)
{
    return (struct inhibit_rule){ c->name, c->source, c->target, c->equal.v, c->equal.n };
}

static bool have_same_equal_labels(const struct inhibit_rule *a, const struct inhibit_rule *b)
{
    bool same = a->equal_count == b->equal_count;
    for (size_t i = 0; same && i < a->equal_count; i++)
        same = str_eq(a->equal[i], b->equal[i]);
    return same;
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
    for (size_t i = 0; i < rules_count; i++) {
        in->rules[i].rule = &rules[i];
        in->rules[i].shares_key = i > 0 && have_same_equal_labels(&rules[i - 1], &rules[i]);
    }
    return in;
}

bool inhibitor_retire(struct inhibitor *in, size_t alerts_max)
{
    for (size_t i = 0; in->sources && i < alerts_max; i++)
        source_free(in->sources);
    if (in->sources)
        return true;

    for (size_t i = 0; i < in->rules_count; i++) {
        ASSERT(in->rules[i].one_sided.count == 0 && in->rules[i].two_sided.count == 0);
        map64_deinit(&in->rules[i].one_sided);
        map64_deinit(&in->rules[i].two_sided);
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

uint64_t inhibitor_steps(const struct inhibitor *in)
{
    return in->steps;
}

size_t inhibitor_bytes(const struct inhibitor *in)
{
    /* A link may have a list of its own, in a table that is about half full. */
    return in->links_count * (sizeof(struct source_link) + 2 * sizeof(struct map64_slot));
}

/* ---- Sources and targets ---- */

void inhibitor_put(struct inhibitor *in, struct alert_slot *s)
{
    void **word = &s->cache[ALERT_CACHE_INHIBIT];
    if (*word == marker(in, false) || *word == marker(in, true))
        return;

    struct source *source = source_of(s);
    if (!source || source->owner != in) {
        ASSERT(s->listed); /* The slot survives the release of an older source. */
        if (source)
            source_free(source);
        *word = examine(in, s);
        source = source_of(s);
    }
    for (size_t i = 0; source && i < source->links_count; i++)
        link_offer(&source->links[i]);
}

/* Returns the first source in a list that can inhibit the target at now, or NULL. */
static const struct alert_slot *first_source(struct inhibitor *in, const struct map64 *lists,
                                             uint64_t key, struct wire_time now,
                                             const struct alert_slot *target)
{
    for (struct source_link *link = map64_get(lists, key), *next; link; link = next) {
        next = link->next;
        in->steps += LOOKUP_STEPS;
        if (alert_slot_state(link->slot, now) == ALERT_RESOLVED)
            link_remove(link); /* I2 */
        else if (alert_store_may_inhibit(in->alerts, link->slot, target, now))
            return link->slot;
    }
    return NULL;
}

/* Returns the source that inhibits the alert with labels ls through one rule, or NULL. */
static const struct alert_slot *source_by_rule(struct inhibitor *in, struct compiled_rule *c,
                                               struct wire_time now, const struct alert_slot *s,
                                               struct labels ls, uint64_t key)
{
    in->steps += LOOKUP_STEPS;
    const struct alert_slot *one = first_source(in, &c->one_sided, key, now, s),
                            *two = first_source(in, &c->two_sided, key, now, s);
    if ((!one && !two) || !matches(in, &c->rule->target, ls))
        return NULL;

    if (!two || (one && wire_time_cmp(one->ends_at, two->ends_at) >= 0) ||
        matches(in, &c->rule->source, ls))
        return one;
    return two;
}

/* Returns the first rule that inhibits the alert and sets *by to the source, or returns NULL. */
static const struct inhibit_rule *find_rule(struct inhibitor *in, struct wire_time now,
                                            const struct alert_slot *s, fingerprint *by)
{
    if (!in->sources || s->cache[ALERT_CACHE_INHIBIT] == marker(in, false))
        return NULL;

    struct labels ls = labels_of(in, s);
    uint64_t key = 0;
    bool has_key = false;
    for (struct compiled_rule *c = in->rules; c < in->rules + in->rules_count; c++) {
        has_key = has_key && c->shares_key;
        if (c->one_sided.count == 0 && c->two_sided.count == 0)
            continue;
        if (!has_key)
            key = equal_key(in, c->rule, ls);
        has_key = true;

        const struct alert_slot *source = source_by_rule(in, c, now, s, ls, key);
        if (source) {
            *by = source->fp;
            return c->rule;
        }
    }
    return NULL;
}

bool inhibitor_query(struct inhibitor *in, struct wire_time now, struct alert_slot *s,
                     fingerprint *by)
{
    return find_rule(in, now, s, by) != NULL;
}

const struct inhibit_rule *inhibitor_rule(struct inhibitor *in, struct wire_time now,
                                          struct alert_slot *s)
{
    return find_rule(in, now, s, &(fingerprint){ 0 });
}

void inhibitor_gc(struct inhibitor *in, struct wire_time now)
{
    for (struct source *source = in->sources, *next; source; source = next) {
        next = source->next;
        if (alert_slot_state(source->slot, now) == ALERT_RESOLVED)
            source_free(source);
    }
}

static bool starts_with_firing_source(const struct map64 *lists, uint64_t key, struct wire_time now)
{
    const struct source_link *first = map64_get(lists, key);
    return first && alert_slot_state(first->slot, now) == ALERT_FIRING;
}

enum inhibit_role inhibitor_predict(struct inhibitor *in, struct wire_time now, struct labels ls)
{
    enum inhibit_role role = INHIBIT_UNAFFECTED;
    for (const struct compiled_rule *c = in->rules; c < in->rules + in->rules_count; c++) {
        if (matches(in, &c->rule->source, ls))
            return INHIBIT_SOURCE;

        const uint64_t key = equal_key(in, c->rule, ls);
        const bool has_source = starts_with_firing_source(&c->one_sided, key, now) ||
                                starts_with_firing_source(&c->two_sided, key, now);
        if (has_source && matches(in, &c->rule->target, ls))
            role = INHIBIT_MUTED;
    }
    return role;
}
