/* Determines which rules of a group can be evaluated concurrently, and which rules must wait for
 * one that is skipped.
 *
 * A rule depends on an earlier rule if one of its selectors can match that rule's output. The
 * output of an alerting rule includes ALERTS and ALERTS_FOR_STATE. The rules are divided into three
 * batches:
 *
 * 1. Rules without dependencies run concurrently.
 * 2. Rules that have both dependencies and dependents run sequentially.
 * 3. The remaining rules run concurrently.
 *
 * A selector without a metric name can match anything, so it makes all rules run sequentially.
 * Prometheus divides a group in the same way. */
#include "rules/rules_int.h"

#include "base/mem.h"

enum batch { FIRST, BETWEEN, LAST };
struct dependencies {
    const struct rule_group *group;
    size_t rule;
    bool has_unnamed_selector;
    bool *has_dependency, *has_dependent; /* Indexed by rule. */
};

static const struct matcher *matcher_of(const struct matchers *matchers, struct str name)
{
    for (size_t i = 0; i < matchers->n; i++)
        if (str_eq(matchers->v[i].name, name))
            return &matchers->v[i];
    return NULL;
}

/* Returns true if a selector with these matchers can match the output of `other`. `alertname` may
 * be NULL. */
static bool may_read_output(const struct matcher *name, const struct matcher *alertname,
                            const struct rule *other)
{
    if (matcher_matches_value(name, other->spec.name))
        return true;
    return other->spec.is_alert &&
           (matcher_matches_value(name, STR("ALERTS")) ||
            matcher_matches_value(name, STR("ALERTS_FOR_STATE"))) &&
           (!alertname || matcher_matches_value(alertname, other->spec.name));
}

/* Records the dependencies of the current rule that arise from one node of its expression. */
static bool on_node(void *arg, const struct promql_node *node)
{
    struct dependencies *dependencies = arg;
    if (node->kind != NODE_SELECTOR)
        return true;

    const struct matchers *matchers = &node->u.selector.matchers;
    const struct matcher *name = matcher_of(matchers, STR("__name__")),
                         *alertname = matcher_of(matchers, STR("alertname"));
    dependencies->has_unnamed_selector = dependencies->has_unnamed_selector || !name;

    for (size_t i = 0; name && i < dependencies->rule; i++) {
        if (may_read_output(name, alertname, &dependencies->group->rules[i]))
            dependencies->has_dependency[dependencies->rule] = dependencies->has_dependent[i] =
                true;
    }
    return true;
}

static enum batch batch_of(const struct dependencies *dependencies, size_t rule)
{
    if (dependencies->has_unnamed_selector)
        return BETWEEN;
    if (!dependencies->has_dependency[rule])
        return FIRST;
    return dependencies->has_dependent[rule] ? BETWEEN : LAST;
}

void rule_group_plan_batches(struct rule_group *group)
{
    size_t n = group->spec.rules_count, placed = 0;
    struct dependencies dependencies = { .group = group,
                                         .has_dependency = mem_alloc_array(n, sizeof(bool)),
                                         .has_dependent = mem_alloc_array(n, sizeof(bool)) };

    for (; dependencies.rule < n; dependencies.rule++)
        promql_walk(promql_root(group->rules[dependencies.rule].expr), on_node, &dependencies);

    group->order = arena_alloc_array(&group->arena, n, sizeof *group->order);
    for (enum batch batch = FIRST; batch <= LAST; batch++) {
        if (batch == BETWEEN)
            group->sequential_begin = placed;
        else if (batch == LAST)
            group->sequential_end = placed;
        for (size_t i = 0; i < n; i++)
            if (batch == batch_of(&dependencies, i))
                group->order[placed++] = i;
    }

    ASSERT(placed == n);
    mem_free(dependencies.has_dependency);
    mem_free(dependencies.has_dependent);
}

/* ---- Rules that wait for their history ---- */

struct output_search {
    const struct rule *writer;
    bool is_found;
};

/* A selector without a metric name is usually meant for scraped series, so it does not count. */
static bool find_output(void *arg, const struct promql_node *node)
{
    struct output_search *search = arg;
    if (node->kind != NODE_SELECTOR)
        return true;

    const struct matchers *matchers = &node->u.selector.matchers;
    const struct matcher *name = matcher_of(matchers, STR("__name__"));
    search->is_found |=
        name && may_read_output(name, matcher_of(matchers, STR("alertname")), search->writer);
    return true;
}

static bool reads_output(const struct rule *reader, const struct rule *writer)
{
    struct output_search search = { .writer = writer };
    promql_walk(promql_root(reader->expr), find_output, &search);
    return search.is_found;
}

/* All rules, of which the first `waiting` ones wait. */
struct partition {
    struct rule **rules;
    size_t count, capacity, waiting;
};

static void move_to_waiting(struct partition *partition, size_t index)
{
    struct rule *rule = partition->rules[index];
    partition->rules[index] = partition->rules[partition->waiting];
    partition->rules[partition->waiting++] = rule;
}

void rule_groups_await_history(struct rule_group *const *groups, size_t count,
                               const struct rule_env *env, rule_time now, wall_ms until)
{
    struct partition all = { 0 };
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < groups[i]->spec.rules_count; k++) {
            struct rule *rule = &groups[i]->rules[k];
            MEM_RESERVE(all.rules, all.capacity, all.count + 1);
            all.rules[all.count++] = rule;
            if (until != INT64_MIN && rule_oldest_time(groups[i], rule, env, now) <= until)
                move_to_waiting(&all, all.count - 1);
        }
    }

    /* The waiting part grows during this loop, which therefore finds indirect readers too. */
    for (size_t writer = 0; writer < all.waiting; writer++)
        for (size_t reader = all.waiting; reader < all.count; reader++)
            if (reads_output(all.rules[reader], all.rules[writer]))
                move_to_waiting(&all, reader);

    for (size_t i = 0; i < all.count; i++)
        all.rules[i]->awaits_history = i < all.waiting;
    mem_free(all.rules);
}
