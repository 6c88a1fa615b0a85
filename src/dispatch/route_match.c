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

#include "base/map.h"
#include "base/mem.h"
#include "model/matcher_effort.h"

struct router {
    atomic_uint refs;
    struct route_tree *tree;
    struct map sets; /* The bytes of the route indexes to struct route_set. */
    uint32_t *scratch;
    uint64_t steps;
};
struct walk {
    const struct route_tree *tree;
    struct labels ls;
    uint32_t *out;
    size_t n, max;
    uint64_t steps;
};

static bool node_matches(struct walk *w, const struct route_node *node)
{
    return matchers_match_counted(&node->route.matchers, w->ls, 0, &w->steps);
}

static void walk_node(struct walk *w, const struct route_node *node);

/* Descends into the child if it matches, and then sets *any. Returns false if its later siblings
 * must be skipped. */
static bool try_child(struct walk *w, uint32_t child, bool *any)
{
    const struct route_node *node = &w->tree->v[child];
    if (!node_matches(w, node))
        return true;
    *any = true;
    walk_node(w, node);
    return node->route.continues;
}

/* Returns the lower of `best` and the first child from `from` on that is indexed under hash. */
static uint32_t first_child(const struct child_index *x, uint64_t hash, uint32_t from,
                            uint32_t best)
{
    size_t lo = 0, hi = x->refs_count;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        const struct child_ref *ref = &x->refs[mid];
        if (ref->hash < hash || (ref->hash == hash && ref->child < from))
            lo = mid + 1;
        else
            hi = mid;
    }
    bool found = lo < x->refs_count && x->refs[lo].hash == hash;
    return found && x->refs[lo].child < best ? x->refs[lo].child : best;
}

/* Returns the first indexed child from `from` on that may match, or UINT32_MAX. */
static uint32_t next_indexed(const struct walk *w, const struct child_index *x, uint32_t from)
{
    uint32_t best = UINT32_MAX;
    for (size_t i = 0; i < x->names_count; i++) {
        struct str name = x->names[i].name, value = labels_get(w->ls, name);
        if (value.n == 0)
            continue;

        /* A prefix that equals the whole value has the hash of that value. */
        best = first_child(x, route_child_hash(name, value), from, best);
        for (uint64_t lengths = x->names[i].prefix_lengths; lengths; lengths &= lengths - 1) {
            size_t n = (size_t)__builtin_ctzll(lengths);
            if (n < value.n)
                best = first_child(x, route_child_hash(name, str_sub(value, 0, n)), from, best);
        }
    }
    ASSERT(best >= from); /* The search makes progress. */
    return best;
}

static void walk_node(struct walk *w, const struct route_node *node)
{
    const struct child_index *x = &node->index;
    bool any = false, more = true;

    /* Merge the plain and the indexed children, which are both in ascending order. */
    uint32_t indexed = next_indexed(w, x, 0);
    for (size_t plain = 0; more && (plain < x->plain_count || indexed != UINT32_MAX);) {
        if (plain < x->plain_count && x->plain[plain] < indexed)
            more = try_child(w, x->plain[plain++], &any);
        else if ((more = try_child(w, indexed, &any)))
            indexed = next_indexed(w, x, indexed + 1);
    }

    if (any)
        return;

    ASSERT(w->n == 0 || w->n > w->max || w->out[w->n - 1] < node->route.index); /* R1 of route.c */
    if (w->n < w->max)
        w->out[w->n] = node->route.index;
    w->n++;
}

size_t route_tree_match(const struct route_tree *t, struct labels ls, uint32_t *out, size_t max)
{
    struct walk w = { .tree = t, .ls = ls, .out = out, .max = max };
    if (node_matches(&w, &t->v[0]))
        walk_node(&w, &t->v[0]);
    return w.n;
}

/* ---- Router ---- */

struct router *router_new(struct route_tree *t)
{
    struct router *r = MEM_NEW(struct router);
    atomic_init(&r->refs, 1);
    r->tree = route_tree_retain(t);
    r->scratch = mem_alloc_array(t->n, sizeof *r->scratch);
    return r;
}

struct router *router_retain(struct router *r)
{
    unsigned before = atomic_fetch_add_explicit(&r->refs, 1, memory_order_relaxed);
    ASSERT(before > 0);
    return r;
}

void router_release(struct router *r)
{
    if (!r || atomic_fetch_sub_explicit(&r->refs, 1, memory_order_acq_rel) != 1)
        return;

    mem_free(r->scratch);

    struct route_set *s;
    for (size_t i = 0; (s = map_next(&r->sets, &i)) != NULL;)
        mem_free(s);
    map_deinit(&r->sets);
    route_tree_release(r->tree);
    mem_free(r);
}

const struct route_set *router_match(struct router *r, struct labels ls)
{
    struct walk w = { .tree = r->tree, .ls = ls, .out = r->scratch, .max = r->tree->n };
    if (node_matches(&w, &r->tree->v[0]))
        walk_node(&w, &r->tree->v[0]);
    ASSERT(w.n <= w.max); /* Each route is visited at most once. */
    r->steps += w.steps;

    struct str key = { (const char *)r->scratch, w.n * sizeof *r->scratch };
    struct route_set *s = map_get(&r->sets, key);
    if (s)
        return s;

    size_t n_all = w.n;
    for (size_t i = 0; i < w.n; i++)
        n_all += r->tree->v[r->scratch[i]].route.derived_count;

    s = mem_alloc(sizeof *s + n_all * sizeof *s->v);
    s->n = s->n_all = w.n;
    memcpy(s->v, key.p, key.n);
    for (size_t i = 0; i < w.n; i++) {
        const struct route *route = &r->tree->v[s->v[i]].route;
        for (uint32_t k = 0; k < route->derived_count; k++)
            s->v[s->n_all++] = route->derived_first + k;
    }
    map_put(&r->sets, str_of((const char *)s->v, key.n), s);
    return s;
}

uint64_t router_steps(const struct router *r)
{
    return r->steps;
}
