/* Finds the routes that match an alert.
 *
 * The search is depth first and tries children in order. It goes on after a matching child only if
 * that child has `continue` set. A route with no matching child is itself a match.
 *
 * Only children that can match are tried: those that are not indexed, and those whose index key the
 * alert has. The latter are found with one lookup per indexed label name and prefix length.
 *
 * A router keeps one copy of each distinct set of routes. */
#include "dispatch/route_int.h"

#include "alert/page.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/refcount.h"
#include "model/matcher_effort.h"

struct router {
    struct refcount refs;
    struct route_tree *tree;
    struct map sets; /* The bytes of the route indexes to struct route_set. */
    uint32_t *scratch;
    uint64_t steps;
};
struct walk {
    const struct route_tree *tree;
    struct labels labels;
    uint32_t *out;
    size_t n, max;
    uint64_t steps;
};

static bool node_matches(struct walk *walk, const struct route_node *node)
{
    return matchers_match_counted(&node->route.matchers, walk->labels, /*shares=*/0, &walk->steps);
}

static void add_match(struct walk *walk, const struct route *route)
{
    ASSERT(walk->n == 0 || walk->n > walk->max ||
           walk->out[walk->n - 1] < route->index); /* R1 of route.c */
    if (walk->n < walk->max)
        walk->out[walk->n] = route->index;
    walk->n++;
}

static void walk_node(struct walk *walk, const struct route_node *node);

/* Descends into the child if it matches, and then sets *child_matched. Returns false if its later
 * siblings must be skipped. */
static bool try_child(struct walk *walk, uint32_t child, bool *child_matched)
{
    const struct route_node *node = &walk->tree->v[child];
    if (!node_matches(walk, node))
        return true;
    *child_matched = true;
    walk_node(walk, node);
    return node->route.continues;
}

/* Returns the lower of `best` and the first child from `from` on that is indexed under hash. */
static uint32_t first_child(const struct child_index *index, uint64_t hash, uint32_t from,
                            uint32_t best)
{
    size_t lo = 0, hi = index->refs_count;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        const struct child_ref *ref = &index->refs[mid];
        if (ref->hash < hash || (ref->hash == hash && ref->child < from))
            lo = mid + 1;
        else
            hi = mid;
    }
    bool found = lo < index->refs_count && index->refs[lo].hash == hash;
    return found && index->refs[lo].child < best ? index->refs[lo].child : best;
}

/* Returns the first indexed child from `from` on that may match, or UINT32_MAX. */
static uint32_t next_indexed(const struct walk *walk, const struct child_index *index,
                             uint32_t from)
{
    uint32_t best = UINT32_MAX;
    for (size_t i = 0; i < index->names_count; i++) {
        struct str name = index->names[i].name, value = labels_get(walk->labels, name);
        if (value.n == 0)
            continue;

        /* Look up the whole value, and then each shorter prefix whose length is indexed. */
        best = first_child(index, route_child_hash(name, value), from, best);
        for (uint64_t lengths = index->names[i].prefix_lengths; lengths; lengths &= lengths - 1) {
            size_t n = (size_t)__builtin_ctzll(lengths);
            if (n < value.n)
                best = first_child(index, route_child_hash(name, str_sub(value, 0, n)), from, best);
        }
    }
    ASSERT(best >= from); /* The search makes progress. */
    return best;
}

static void walk_node(struct walk *walk, const struct route_node *node)
{
    const struct child_index *index = &node->index;
    bool child_matched = false, more = true;

    /* Merge the plain and the indexed children, which are both in ascending order. */
    uint32_t indexed = next_indexed(walk, index, /*from=*/0);
    for (size_t plain = 0; more && (plain < index->plain_count || indexed != UINT32_MAX);) {
        if (plain < index->plain_count && index->plain[plain] < indexed) {
            more = try_child(walk, index->plain[plain++], &child_matched);
        } else {
            more = try_child(walk, indexed, &child_matched);
            if (more)
                indexed = next_indexed(walk, index, indexed + 1);
        }
    }

    /* A route is a match itself only if none of its children is. */
    if (!child_matched)
        add_match(walk, &node->route);
}

/* A page whose receiver has been removed is routed like any alert, so that it still arrives. */
static void walk_tree(struct walk *walk)
{
    const struct str paged = page_alert_receiver(walk->labels);
    const struct route *route = paged.n ? map_get(&walk->tree->pages, paged) : nullptr;
    if (route)
        add_match(walk, route);
    else if (node_matches(walk, &walk->tree->v[0]))
        walk_node(walk, &walk->tree->v[0]);
}

size_t route_tree_match(const struct route_tree *tree, struct labels labels, uint32_t *out,
                        size_t max)
{
    struct walk walk = { .tree = tree, .labels = labels, .out = out, .max = max };
    walk_tree(&walk);
    return walk.n;
}

/* ---- Router ---- */

struct router *router_new(struct route_tree *tree)
{
    struct router *router = MEM_NEW(struct router);
    refcount_init(&router->refs);
    router->tree = route_tree_retain(tree);
    router->scratch = mem_alloc_array(tree->n, sizeof *router->scratch);
    return router;
}

struct router *router_retain(struct router *router)
{
    refcount_retain(&router->refs);
    return router;
}

void router_release(struct router *router)
{
    if (!router || !refcount_release(&router->refs))
        return;

    mem_free(router->scratch);

    struct route_set *set;
    for (size_t i = 0; (set = map_next(&router->sets, &i)) != NULL;)
        mem_free(set);
    map_deinit(&router->sets);
    route_tree_release(router->tree);
    mem_free(router);
}

const struct route_set *router_match(struct router *router, struct labels labels)
{
    struct walk walk = {
        .tree = router->tree, .labels = labels, .out = router->scratch, .max = router->tree->n
    };
    walk_tree(&walk);
    ASSERT(walk.n <= walk.max); /* Each route is visited at most once. */
    router->steps += walk.steps;

    struct str key = { (const char *)router->scratch, walk.n * sizeof *router->scratch };
    struct route_set *set = map_get(&router->sets, key);
    if (set)
        return set;

    size_t n_all = walk.n;
    for (size_t i = 0; i < walk.n; i++)
        n_all += route_tree_at(router->tree, router->scratch[i])->derived_count;

    set = mem_alloc(sizeof *set + n_all * sizeof *set->v);
    set->n = set->n_all = walk.n;
    memcpy(set->v, key.p, key.n);
    for (size_t i = 0; i < walk.n; i++) {
        const struct route *route = route_tree_at(router->tree, set->v[i]);
        for (uint32_t k = 0; k < route->derived_count; k++)
            set->v[set->n_all++] = route->derived_first + k;
    }
    map_put(&router->sets, str_of((const char *)set->v, key.n), set);
    return set;
}

uint64_t router_steps(const struct router *router)
{
    return router->steps;
}
