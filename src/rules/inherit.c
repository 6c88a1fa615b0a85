/* Passes the state of rules to their successors at a reload.
 *
 * As in Prometheus, a rule first looks for its predecessor in the group with the same file and
 * name. Unlike there, a rule without one may then take the state of a rule that has left another
 * group. Otherwise moving a rule would resolve its alerts, and notify them again after `for`. */
#include "rules/rules_int.h"

#include "base/mem.h"
#include "base/minmax.h"

#define NO_RULE SIZE_MAX

static bool has_same_identity(const struct rule *a, const struct rule *b)
{
    return str_eq(a->spec.name, b->spec.name) && labels_eq(a->spec.labels, b->spec.labels);
}

/* Returns the index of the first rule of `from` with the same name and labels as `rule` that is not
 * taken yet, and marks it as taken. Returns NO_RULE if there is none. */
static size_t take_predecessor(const struct rule_group *from, bool *is_taken,
                               const struct rule *rule)
{
    for (size_t i = 0; i < from->spec.rules_count; i++) {
        if (!is_taken[i] && has_same_identity(&from->rules[i], rule)) {
            is_taken[i] = true;
            return i;
        }
    }
    return NO_RULE;
}

/* ---- Passing the state ---- */

/* A group with several predecessors restores its alerts when the last of them would have. */
static void continue_restore(struct rule_group *group, const struct rule_group *from)
{
    if (from->evaluations_until_restore > group->evaluations_until_restore)
        group->evaluations_until_restore = from->evaluations_until_restore;
}

void rule_group_inherit_rule(struct rule_group *group, size_t index, struct rule_group *from,
                             size_t from_index)
{
    struct rule *rule = &group->rules[index], *old = &from->rules[from_index];
    ASSERT(group != from && rule->active.n == 0);
    rule->leftovers_round = old->leftovers_round;
    rule->queried_at = old->queried_at;
    rule->written = old->written;
    old->written = (struct written_series){ 0 };
    continue_restore(group, from);

    /* Both groups may have readers, and only one of their locks may be held at a time. */
    struct active_alerts alerts = { 0 };
    if (rule->spec.is_alert && old->spec.is_alert) {
        rule->restored = old->restored;
        mutex_lock(&from->lock);
        alerts = old->active;
        old->active = (struct active_alerts){ 0 };
        mutex_unlock(&from->lock);
    }

    mutex_lock(&group->lock);
    rule->active = alerts;
    if (str_eq(rule->spec.expr, old->spec.expr)) {
        rule->empty_selectors = rule_copy_selectors(old->empty_selectors);
        rule->empty_since = old->empty_since;
    }
    mutex_unlock(&group->lock);
}

void rule_group_inherit(struct rule_group *group, struct rule_group *from)
{
    mutex_lock(&group->lock);
    group->evaluation_s = from->evaluation_s;
    group->evaluated_at = from->evaluated_at;
    mutex_unlock(&group->lock);
    continue_restore(group, from);

    bool *is_taken = mem_alloc_array(from->spec.rules_count, sizeof *is_taken);
    for (size_t i = 0; i < group->spec.rules_count; i++) {
        const size_t old = take_predecessor(from, is_taken, &group->rules[i]);
        if (old != NO_RULE)
            rule_group_inherit_rule(group, i, from, old);
    }
    mem_free(is_taken);

    /* Only the rules without a successor still have series. These become stale at the next
     * evaluation (G1 of group.c). */
    series_cache_list_append(&group->stale, from->stale.v, from->stale.n);
    from->stale.n = 0;
    for (size_t i = 0; i < from->spec.rules_count; i++)
        series_cache_list_append(&group->stale, from->rules[i].written.last.v,
                                 from->rules[i].written.last.n);
}

/* ---- Finding moved rules ---- */

/* A rule that has no counterpart in the other version of its group. */
struct unmatched_rule {
    const struct rule *rule; /* NULL once it is part of a move. */
    struct rule_position position;
};

struct unmatched_rules {
    struct unmatched_rule *v;
    size_t n, capacity;
};

struct search {
    struct unmatched_rules removed, added;
    struct rule_move *moves;
    size_t moves_count;
};

static void add_unmatched(struct unmatched_rules *list, const struct rule_group *group,
                          struct rule_position position)
{
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n++] = (struct unmatched_rule){ &group->rules[position.rule], position };
}

static void collect_unmatched(struct search *search, struct rule_group_change change, size_t index)
{
    const size_t before_count = change.before ? change.before->spec.rules_count : 0;
    bool *is_taken = mem_alloc_array(before_count, sizeof *is_taken);
    for (size_t i = 0; change.after && i < change.after->spec.rules_count; i++) {
        if (!change.before ||
            take_predecessor(change.before, is_taken, &change.after->rules[i]) == NO_RULE)
            add_unmatched(&search->added, change.after, (struct rule_position){ index, i });
    }

    for (size_t i = 0; i < before_count; i++) {
        if (!is_taken[i])
            add_unmatched(&search->removed, change.before, (struct rule_position){ index, i });
    }
    mem_free(is_taken);
}

static uint64_t hash_identity(const struct rule *rule)
{
    return str_hash(rule->spec.name, labels_fingerprint(rule->spec.labels) + rule->spec.is_alert);
}

static uint64_t hash_identity_and_expr(const struct rule *rule)
{
    return str_hash(rule->spec.expr, hash_identity(rule));
}

/* Pairs the remaining removed and added rules that have the same hash, in order. */
static void pair_by(struct search *search, uint64_t (*hash)(const struct rule *rule))
{
    /* The removed rules with one hash form a list. A link is an index + 1, or 0 at the end. */
    struct int_map64 first = { 0 };
    uint64_t *next = mem_alloc_array(search->removed.n, sizeof *next);
    for (size_t i = search->removed.n; i-- > 0;) {
        if (!search->removed.v[i].rule)
            continue;
        const uint64_t key = hash(search->removed.v[i].rule);
        next[i] = int_map64_get(&first, key);
        int_map64_put(&first, key, i + 1);
    }

    for (size_t i = 0; i < search->added.n; i++) {
        struct unmatched_rule *added = &search->added.v[i];
        if (!added->rule)
            continue;
        const uint64_t key = hash(added->rule);
        const uint64_t link = int_map64_get(&first, key);
        if (link == 0 || !has_same_identity(search->removed.v[link - 1].rule, added->rule))
            continue;

        struct unmatched_rule *removed = &search->removed.v[link - 1];
        int_map64_put(&first, key, next[link - 1]);
        search->moves[search->moves_count++] =
            (struct rule_move){ .from = removed->position, .to = added->position };
        removed->rule = added->rule = NULL;
    }
    int_map64_deinit(&first);
    mem_free(next);
}

size_t rule_moves_find(const struct rule_group_change *changes, size_t count,
                       struct rule_move **moves)
{
    struct search search = { 0 };
    for (size_t i = 0; i < count; i++)
        collect_unmatched(&search, changes[i], i);

    search.moves = mem_alloc_array(min_size(search.removed.n, search.added.n), sizeof **moves);
    pair_by(&search, hash_identity_and_expr);
    pair_by(&search, hash_identity);
    mem_free(search.removed.v);
    mem_free(search.added.v);
    *moves = search.moves;
    return search.moves_count;
}
