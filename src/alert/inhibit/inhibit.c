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
 * - I1: A source is freed with its slot at the latest.
 * - I2: The links of a source that has not resolved are in their lists. A query unlinks the
 *   resolved sources that it passes, so each is passed once. The update that makes an alert fire
 *   again restores its links.
 * - I3: A slot's cache pointer is NULL, a source, or an odd marker for an alert that is the source
 *   of no rule. The labels of a slot never change, so a marker is valid until the rules change.
 * - I4: A marker also remembers the source that last inhibited the alert. That is valid only with
 *   the current stamp, which changes whenever sources are freed. */
#include "alert/inhibit/inhibit.h"

#include "alert/builtin.h"
#include "alert/inhibit/rule_config.h"
#include "alert/page.h"
#include "base/heap.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "model/matcher_effort.h"

#include <sys/queue.h>

/* The cost of hashing one label and of one table lookup, in the steps of model/matcher_effort.h. */
static const uint64_t LOOKUP_STEPS = 32;

/* A source is not reported as changed while this many others inhibit the same alerts. Otherwise a
 * storm of sources would report their common targets once for each. */
static const uint64_t REPORTED_SOURCES_MAX = 4;

struct source_link {
    struct source_link *next, *prev;
    struct alert_slot *slot;
    struct map64 *lists; /* The rule's table of list heads for this kind of source. */
    uint64_t key;        /* The hash of the values of the `equal` labels. */
    uint32_t rule;       /* The index of the rule. */
    bool linked;
};
struct source {
    LIST_ENTRY(source) entry; /* In owner->sources. */
    struct inhibitor *owner;
    struct alert_slot *slot;
    struct heap_entry check; /* In owner->checks, unless it is known to have resolved. */
    uint32_t links_count;
    bool is_target;        /* The alert matches the target side of a rule. */
    uint8_t checked_state; /* The enum alert_state that its last check found. */
    struct source_link links[];
};
union marker {
    struct {
        uint64_t is_marker : 1; /* Always set, which distinguishes it from a pointer. */
        uint64_t is_target : 1; /* The alert matches the target side of a rule. */
        uint64_t source : 25;   /* The index of the source's slot plus 1, or 0 (I4). */
        uint64_t stamp : 37;
    };
    void *word;
};
_Static_assert(sizeof(union marker) == sizeof(void *), "A marker replaces a pointer.");
_Static_assert(ALERT_SLOTS_MAX < 1 << 25, "A marker holds a slot index.");

struct compiled_rule {
    const struct inhibit_rule *rule;
    struct map64 one_sided, two_sided; /* Both map a key to the first link of its list. */
    struct compiled_rule *key_owner;   /* The first rule with the same `equal` labels. */
    uint64_t key, key_query;           /* In a key_owner, the key in that call of find_rule(). */
    struct int_map64 lists_by_key;     /* In a key_owner, the number of lists of all its rules. */
    bool has_lists;                    /* In a key_owner, whether `key` has any. */
    uint64_t source_filter, target_filter; /* See filter_of_matchers(). */
    bool shares_target; /* It has the same target matchers as the previous rule. */
};
struct inhibitor {
    struct compiled_rule *rules;
    size_t rules_count;
    struct alert_store *alerts;
    uint64_t first_stamp; /* The markers of earlier configurations have lower stamps. */
    uint64_t stamp, steps, queries;
    LIST_HEAD(, source) sources;
    struct heap checks; /* The sources, by the time at which their state may change. */
    struct int_map64 unresolved_counts; /* The sources of each list, as of their last checks. */
    struct source_link *scratch;        /* Has room for rules_count links. */
    struct arena labels;                /* Holds the labels of the alert that is being examined. */
};

const struct metric_desc inhibit_metrics[] = {
    METRIC(GAUGE, struct inhibit_stats, rules, "alertmanager_inhibition_rules",
           "Entries of inhibit_rules in the active configuration."),
};
const size_t inhibit_metrics_count = ARRAY_LEN(inhibit_metrics);

/* ---- Matching ---- */

static struct labels labels_of(struct inhibitor *inhibitor, const struct alert_slot *slot)
{
    arena_reset(&inhibitor->labels);
    return alert_labels(slot->value, &inhibitor->labels);
}

static bool matches(struct inhibitor *inhibitor, const struct matchers *matchers,
                    struct labels labels)
{
    return matchers_match_counted(matchers, labels, /*shares=*/0, &inhibitor->steps);
}

/* A filter is a set of label pairs, each hashed to one of 63 bits. Every alert has bit 0 too. */
static uint64_t filter_bit(struct str name, struct str value)
{
    return UINT64_C(2) << str_hash(value, str_hash(name, 0)) % 63;
}

static uint64_t filter_of_labels(struct labels labels)
{
    uint64_t filter = 1;
    for (size_t i = 0; i < labels.n; i++)
        filter |= filter_bit(labels.v[i].name, labels.v[i].value);
    return filter;
}

/* Returns a filter that shares a bit with that of every alert which satisfies the matchers. */
static uint64_t filter_of_matchers(const struct matchers *matchers)
{
    for (size_t m = 0; m < matchers->n; m++) {
        const struct matcher *matcher = &matchers->v[m];
        const struct matcher_keys keys = matcher_keys_of(matcher);
        uint64_t filter = 0;
        for (size_t i = 0; i < keys.values_count; i++)
            filter |= filter_bit(matcher->name, keys.values[i]);
        if (filter)
            return filter;
    }
    return 1;
}

/* Returns true if an alert is a source of the rule. A rule that was written for Alertmanager does
 * not expect the built-in alerts, so it has to name one with an = matcher. */
static bool is_source(struct inhibitor *inhibitor, const struct inhibit_rule *rule,
                      struct labels labels)
{
    if (!matches(inhibitor, &rule->source, labels) || page_is_alert(labels))
        return false;
    for (size_t i = 0; i < rule->source.n; i++)
        if (rule->source.v[i].op == MATCH_EQ && str_eq(rule->source.v[i].name, STR("alertname")))
            return true;
    return !builtin_alert_has_name(labels_get(labels, STR("alertname")));
}

static uint64_t equal_key(struct inhibitor *inhibitor, const struct inhibit_rule *rule,
                          struct labels labels)
{
    uint64_t key = rule->equal_count;
    for (size_t i = 0; i < rule->equal_count; i++)
        key = str_hash(labels_get(labels, rule->equal[i]), key);
    inhibitor->steps += LOOKUP_STEPS * (1 + rule->equal_count);
    return key;
}

/* ---- Lists of sources ---- */

static void count_list(struct inhibitor *inhibitor, const struct source_link *link, int64_t amount)
{
    int_map64_add(&inhibitor->rules[link->rule].key_owner->lists_by_key, link->key, amount);
}

static void link_remove(struct inhibitor *inhibitor, struct source_link *link)
{
    if (!link->linked)
        return;
    if (link->next)
        link->next->prev = link->prev;
    if (link->prev)
        link->prev->next = link->next;
    else if (link->next)
        map64_put(link->lists, link->key, link->next);
    else if (map64_remove(link->lists, link->key))
        count_list(inhibitor, link, -1);
    link->linked = false;
}

/* Puts the link first in its list, or second if the first source lasts longer. The API thus names
 * the source that lasts longest, as Alertmanager does. */
static void link_offer(struct inhibitor *inhibitor, struct source_link *link)
{
    if (link->linked && !link->prev)
        return;
    link_remove(inhibitor, link);

    struct source_link *first = map64_get(link->lists, link->key);
    if (!first)
        count_list(inhibitor, link, 1);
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

/* Returns the cache value for an alert that is the source of no rule (I3). `source` inhibits it,
 * and may be NULL. */
static void *marker_new(const struct inhibitor *inhibitor, bool is_target,
                        const struct alert_slot *source)
{
    const union marker marker = { .is_marker = 1,
                                  .is_target = is_target,
                                  .source = (source ? source->index + 1 : 0) & ((1u << 25) - 1),
                                  .stamp = inhibitor->stamp & ((UINT64_C(1) << 37) - 1) };
    return marker.word;
}

/* Returns the marker of a slot, or zeros if it has none from this inhibitor. */
static union marker marker_of(const struct inhibitor *inhibitor, const struct alert_slot *slot)
{
    const union marker marker = { .word = slot->cache[ALERT_CACHE_INHIBIT] };
    return marker.is_marker && marker.stamp >= inhibitor->first_stamp ? marker
                                                                      : (union marker){ 0 };
}

/* Returns the source that a slot points to, which may belong to an older inhibitor, or NULL. */
static struct source *source_of(const struct alert_slot *slot)
{
    const union marker marker = { .word = slot->cache[ALERT_CACHE_INHIBIT] };
    return marker.is_marker ? NULL : marker.word;
}

/* Creates a source from the first n links in the scratch array. */
static struct source *source_new(struct inhibitor *inhibitor, struct alert_slot *slot, size_t n)
{
    struct source *source = mem_alloc(sizeof *source + n * sizeof *source->links);
    source->owner = inhibitor;
    source->slot = slot;
    source->check = (struct heap_entry){ 0 };
    source->checked_state = ALERT_RESOLVED;
    source->links_count = u32_from_size(n);
    memcpy(source->links, inhibitor->scratch, n * sizeof *source->links);

    LIST_INSERT_HEAD(&inhibitor->sources, source, entry);
    return source;
}

/* Adds to the number of unresolved sources in the list of a link, and returns the result. */
static uint64_t count_source(struct inhibitor *inhibitor, const struct source_link *link,
                             int64_t amount)
{
    const uint64_t list = link->key + (uint64_t)((char *)link->lists - (char *)inhibitor->rules);
    return int_map64_add(&inhibitor->unresolved_counts, list, amount);
}

/* Removes a source from its inhibitor. */
static void source_free(struct source *source)
{
    ASSERT(source_of(source->slot) == source); /* I3 */
    for (size_t i = 0; i < source->links_count; i++) {
        link_remove(source->owner, &source->links[i]);
        if (source->checked_state != ALERT_RESOLVED)
            count_source(source->owner, &source->links[i], -1);
    }

    heap_remove(&source->owner->checks, &source->check);
    LIST_REMOVE(source, entry);
    source->slot->cache[ALERT_CACHE_INHIBIT] = NULL;
    mem_free(source);
}

/* Frees the source of an alert that the store collects (I1). */
static void forget_slot(void *arg, struct alert_slot *slot)
{
    struct alert_store *alerts = arg;
    struct source *source = source_of(slot);
    if (!source)
        return;
    source->owner->stamp = alert_store_stamp(alerts); /* I4 */
    source_free(source);
}

/* Matches the alert against all rules and returns the value for its cache pointer (I3). */
static void *examine(struct inhibitor *inhibitor, struct alert_slot *slot)
{
    struct labels labels = labels_of(inhibitor, slot);
    const uint64_t filter = inhibitor->rules_count ? filter_of_labels(labels) : 0;
    inhibitor->steps += 2 * inhibitor->rules_count;
    size_t n = 0;
    for (struct compiled_rule *compiled = inhibitor->rules;
         compiled < inhibitor->rules + inhibitor->rules_count; compiled++) {
        if (!(filter & compiled->source_filter) || !is_source(inhibitor, compiled->rule, labels))
            continue;
        inhibitor->scratch[n++] = (struct source_link){
            .slot = slot,
            .lists = matches(inhibitor, &compiled->rule->target, labels) ? &compiled->two_sided
                                                                         : &compiled->one_sided,
            .key = equal_key(inhibitor, compiled->rule, labels),
            .rule = u32_from_size((size_t)(compiled - inhibitor->rules)),
        };
    }

    bool is_target = false;
    for (size_t i = 0; !is_target && i < inhibitor->rules_count; i++)
        if (!inhibitor->rules[i].shares_target && (filter & inhibitor->rules[i].target_filter))
            is_target = matches(inhibitor, &inhibitor->rules[i].rule->target, labels);
    if (n == 0)
        return marker_new(inhibitor, is_target, /*source=*/NULL);

    struct source *source = source_new(inhibitor, slot, n);
    source->is_target = is_target;
    return source;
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

/* `owners` maps the hash of `equal` labels to the first rule that has them. */
static struct compiled_rule *find_key_owner(struct map64 *owners, struct compiled_rule *compiled)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < compiled->rule->equal_count; i++)
        hash = str_hash(compiled->rule->equal[i], hash);

    struct compiled_rule *owner = map64_get(owners, hash);
    if (owner && have_same_equal_labels(owner->rule, compiled->rule))
        return owner;
    map64_put(owners, hash, compiled);
    return compiled;
}

struct inhibitor *inhibitor_new(const struct inhibit_rule *rules, size_t rules_count,
                                struct alert_store *alerts)
{
    struct inhibitor *inhibitor = MEM_NEW(struct inhibitor);
    inhibitor->alerts = alerts;
    inhibitor->first_stamp = inhibitor->stamp = alert_store_stamp(alerts);
    alert_store_on_end(alerts, ALERT_CACHE_INHIBIT, forget_slot, alerts);
    inhibitor->rules_count = rules_count;
    inhibitor->rules = mem_alloc_array(rules_count, sizeof *inhibitor->rules);
    inhibitor->scratch = mem_alloc_array(rules_count, sizeof *inhibitor->scratch);
    arena_init(&inhibitor->labels, ARENA_NO_LIMIT);

    struct map64 key_owners = { 0 };
    for (size_t i = 0; i < rules_count; i++) {
        inhibitor->rules[i].rule = &rules[i];
        inhibitor->rules[i].key_owner = find_key_owner(&key_owners, &inhibitor->rules[i]);
        inhibitor->rules[i].source_filter = filter_of_matchers(&rules[i].source);
        inhibitor->rules[i].target_filter = filter_of_matchers(&rules[i].target);
        inhibitor->rules[i].shares_target =
            i > 0 && matchers_eq(&rules[i - 1].target, &rules[i].target);
    }
    map64_deinit(&key_owners);
    return inhibitor;
}

bool inhibitor_retire(struct inhibitor *inhibitor, size_t alerts_max)
{
    for (size_t i = 0; !LIST_EMPTY(&inhibitor->sources) && i < alerts_max; i++)
        source_free(LIST_FIRST(&inhibitor->sources));
    if (!LIST_EMPTY(&inhibitor->sources))
        return true;

    for (size_t i = 0; i < inhibitor->rules_count; i++) {
        ASSERT(inhibitor->rules[i].one_sided.count == 0 &&
               inhibitor->rules[i].two_sided.count == 0);
        map64_deinit(&inhibitor->rules[i].one_sided);
        map64_deinit(&inhibitor->rules[i].two_sided);
        int_map64_deinit(&inhibitor->rules[i].lists_by_key);
    }
    heap_deinit(&inhibitor->checks);
    int_map64_deinit(&inhibitor->unresolved_counts);
    mem_free(inhibitor->rules);
    mem_free(inhibitor->scratch);
    arena_deinit(&inhibitor->labels);
    mem_free(inhibitor);
    return false;
}

void inhibitor_free(struct inhibitor *inhibitor)
{
    if (inhibitor)
        inhibitor_retire(inhibitor, SIZE_MAX);
}

uint64_t inhibitor_steps(const struct inhibitor *inhibitor)
{
    return inhibitor->steps;
}

/* ---- Sources and targets ---- */

void inhibitor_put(struct inhibitor *inhibitor, struct alert_slot *slot)
{
    void **word = &slot->cache[ALERT_CACHE_INHIBIT];
    if (marker_of(inhibitor, slot).is_marker)
        return;

    struct source *source = source_of(slot);
    if (!source || source->owner != inhibitor) {
        if (source)
            source_free(source);
        *word = examine(inhibitor, slot);
        source = source_of(slot);
    }
    if (!source)
        return;
    for (size_t i = 0; i < source->links_count; i++)
        link_offer(inhibitor, &source->links[i]);

    /* A renewal leaves the check at the previous end, which costs nothing now. */
    const wall_ms due = source->checked_state == ALERT_FIRING ? wire_time_to_ms(slot->ends_at) : 0;
    if (!source->check.at || due < source->check.key)
        heap_put(&inhibitor->checks, &source->check, due);
}

static void check_source(struct inhibitor *inhibitor, struct wire_time now, struct source *source,
                         inhibit_changed_fn *changed, void *arg)
{
    const struct alert_slot *slot = source->slot;
    const enum alert_state state = alert_slot_state(slot, now), before = source->checked_state;
    source->checked_state = (uint8_t)state;
    if (state != ALERT_RESOLVED) {
        const wall_ms end =
            state == ALERT_STALE ? slot->stale_until : wire_time_to_ms(slot->ends_at);
        heap_put(&inhibitor->checks, &source->check, max_i64(end, wire_time_to_ms(now) + 1));
    }

    const int64_t amount = (before == ALERT_RESOLVED) - (state == ALERT_RESOLVED);
    for (size_t i = 0; state != before && i < source->links_count; i++) {
        const struct source_link *link = &source->links[i];
        if (count_source(inhibitor, link, amount) <= REPORTED_SOURCES_MAX || amount == 0)
            changed(arg, inhibitor->rules[link->rule].rule, labels_of(inhibitor, slot));
    }
}

size_t inhibitor_report_changes(struct inhibitor *inhibitor, struct wire_time now,
                                size_t sources_max, inhibit_changed_fn *changed, void *arg)
{
    size_t count = 0;
    for (; count < sources_max; count++) {
        struct heap_entry *due = heap_pop(&inhibitor->checks, wire_time_to_ms(now));
        if (!due)
            break;
        check_source(inhibitor, now, container_of(due, struct source, check), changed, arg);
    }
    return count;
}

wall_ms inhibitor_next_change(const struct inhibitor *inhibitor)
{
    return heap_min_key(&inhibitor->checks);
}

/* Returns the first source in a list that can inhibit the target at now, or NULL. A target of NULL
 * stands for an alert that is not stored. */
static const struct alert_slot *first_source(struct inhibitor *inhibitor, const struct map64 *lists,
                                             uint64_t key, struct wire_time now,
                                             const struct alert_slot *target)
{
    for (struct source_link *link = map64_get(lists, key), *next; link; link = next) {
        next = link->next;
        inhibitor->steps += LOOKUP_STEPS;
        if (alert_slot_state(link->slot, now) == ALERT_RESOLVED)
            link_remove(inhibitor, link); /* I2 */
        else if (target ? alert_store_may_inhibit(inhibitor->alerts, link->slot, target, now)
                        : alert_slot_state(link->slot, now) == ALERT_FIRING)
            return link->slot;
    }
    return NULL;
}

/* Returns the source that inhibits the alert with these labels through one rule, or NULL. */
static const struct alert_slot *source_by_rule(struct inhibitor *inhibitor,
                                               struct compiled_rule *compiled, struct wire_time now,
                                               const struct alert_slot *slot, struct labels labels,
                                               uint64_t key)
{
    inhibitor->steps += LOOKUP_STEPS;
    const struct alert_slot *one_sided =
                                first_source(inhibitor, &compiled->one_sided, key, now, slot),
                            *two_sided =
                                first_source(inhibitor, &compiled->two_sided, key, now, slot);
    if ((!one_sided && !two_sided) || !matches(inhibitor, &compiled->rule->target, labels) ||
        page_is_alert(labels))
        return NULL;

    /* Prefer the source that lasts longer. A two-sided source cannot inhibit a two-sided target. */
    if (!two_sided || (one_sided && wire_time_cmp(one_sided->ends_at, two_sided->ends_at) >= 0) ||
        matches(inhibitor, &compiled->rule->source, labels))
        return one_sided;
    return two_sided;
}

/* Returns false if examine() has found that the alert is the target of no rule. */
static bool may_be_target(const struct inhibitor *inhibitor, const struct alert_slot *slot)
{
    const struct source *source = source_of(slot);
    if (source)
        return source->owner != inhibitor || source->is_target;
    const union marker marker = marker_of(inhibitor, slot);
    return !marker.is_marker || marker.is_target;
}

/* Returns the first rule that inhibits the alert and sets *by to the source, or returns NULL. */
static const struct inhibit_rule *find_rule(struct inhibitor *inhibitor, struct wire_time now,
                                            const struct alert_slot *slot,
                                            const struct alert_slot **by)
{
    if (LIST_EMPTY(&inhibitor->sources) || !may_be_target(inhibitor, slot))
        return NULL;

    struct labels labels = labels_of(inhibitor, slot);
    const uint64_t query = ++inhibitor->queries;
    for (struct compiled_rule *compiled = inhibitor->rules;
         compiled < inhibitor->rules + inhibitor->rules_count; compiled++) {
        if (compiled->one_sided.count == 0 && compiled->two_sided.count == 0)
            continue;

        /* Rules with the same `equal` labels share the hash of their values. */
        struct compiled_rule *owner = compiled->key_owner;
        if (owner->key_query != query) {
            owner->key = equal_key(inhibitor, owner->rule, labels);
            owner->has_lists = int_map64_get(&owner->lists_by_key, owner->key) > 0;
            owner->key_query = query;
        }
        if (!owner->has_lists)
            continue;

        const struct alert_slot *source =
            source_by_rule(inhibitor, compiled, now, slot, labels, owner->key);
        if (source) {
            *by = source;
            return compiled->rule;
        }
    }
    return NULL;
}

bool inhibitor_query(struct inhibitor *inhibitor, struct wire_time now, struct alert_slot *slot,
                     fingerprint *by)
{
    const struct alert_slot *source;
    if (!find_rule(inhibitor, now, slot, &source))
        return false;
    *by = source->fp;
    return true;
}

bool inhibitor_mutes(struct inhibitor *inhibitor, struct wire_time now, struct alert_slot *slot)
{
    const union marker marker = marker_of(inhibitor, slot);
    const struct alert_slot *source = NULL;
    if (marker.source && marker.stamp == inhibitor->stamp) /* I4 */
        source = alert_store_at(inhibitor->alerts, marker.source - 1u);
    if (source && alert_store_may_inhibit(inhibitor->alerts, source, slot, now))
        return true;

    if (!find_rule(inhibitor, now, slot, &source))
        return false;
    if (marker.is_marker)
        slot->cache[ALERT_CACHE_INHIBIT] = marker_new(inhibitor, /*is_target=*/true, source);
    return true;
}

bool inhibitor_query_labels(struct inhibitor *inhibitor, struct wire_time now, struct labels labels,
                            fingerprint *by)
{
    for (struct compiled_rule *compiled = inhibitor->rules;
         compiled < inhibitor->rules + inhibitor->rules_count; compiled++) {
        const struct alert_slot *source =
            source_by_rule(inhibitor, compiled, now, /*slot=*/NULL, labels,
                           equal_key(inhibitor, compiled->rule, labels));
        if (source) {
            *by = source->fp;
            return true;
        }
    }
    return false;
}

const struct inhibit_rule *inhibitor_rule(struct inhibitor *inhibitor, struct wire_time now,
                                          struct alert_slot *slot)
{
    return find_rule(inhibitor, now, slot, &(const struct alert_slot *){ NULL });
}

static bool starts_with_firing_source(const struct map64 *lists, uint64_t key, struct wire_time now)
{
    const struct source_link *first = map64_get(lists, key);
    return first && alert_slot_state(first->slot, now) == ALERT_FIRING;
}

enum inhibit_role inhibitor_predict(struct inhibitor *inhibitor, struct wire_time now,
                                    struct labels labels)
{
    enum inhibit_role role = INHIBIT_UNAFFECTED;
    for (const struct compiled_rule *compiled = inhibitor->rules;
         compiled < inhibitor->rules + inhibitor->rules_count; compiled++) {
        if (is_source(inhibitor, compiled->rule, labels))
            return INHIBIT_SOURCE;

        const uint64_t key = equal_key(inhibitor, compiled->rule, labels);
        const bool has_source = starts_with_firing_source(&compiled->one_sided, key, now) ||
                                starts_with_firing_source(&compiled->two_sided, key, now);
        if (has_source && matches(inhibitor, &compiled->rule->target, labels))
            role = INHIBIT_MUTED;
    }
    return role;
}
