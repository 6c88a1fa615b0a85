/* Determines which rules of a group can be evaluated concurrently.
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
    const struct rule_group *g;
    size_t rule;
    bool unclear;
    bool *depends, *needed;
};

static const struct matcher *matcher_of(const struct matchers *ms, struct str name)
{
    for (size_t i = 0; i < ms->n; i++)
        if (str_eq(ms->v[i].name, name))
            return &ms->v[i];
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
static bool on_node(void *arg, const struct promql_node *n)
{
    struct dependencies *d = arg;
    if (n->kind != NODE_SELECTOR)
        return true;

    const struct matchers *ms = &n->u.selector.matchers;
    const struct matcher *name = matcher_of(ms, STR("__name__")),
                         *alertname = matcher_of(ms, STR("alertname"));
    d->unclear = d->unclear || !name;

    for (size_t i = 0; name && i < d->rule; i++) {
        if (may_read_output(name, alertname, &d->g->rules[i]))
            d->depends[d->rule] = d->needed[i] = true;
    }
    return true;
}

void batches_plan(struct rule_group *g)
{
    size_t n = g->spec.rules_count, placed = 0;
    struct dependencies d = { .g = g,
                              .depends = mem_alloc_array(n, sizeof(bool)),
                              .needed = mem_alloc_array(n, sizeof(bool)) };

    for (; d.rule < n; d.rule++)
        promql_walk(promql_root(g->rules[d.rule].expr), on_node, &d);

    g->order = arena_alloc_array(&g->arena, n, sizeof *g->order);
    for (enum batch b = FIRST; b <= LAST; b++) {
        g->first_batch = g->last_batch;
        g->last_batch = placed;
        for (size_t i = 0; i < n; i++)
            if (b == (d.unclear ? BETWEEN : !d.depends[i] ? FIRST : d.needed[i] ? BETWEEN : LAST))
                g->order[placed++] = i;
    }

    ASSERT(placed == n);
    mem_free(d.depends);
    mem_free(d.needed);
}
