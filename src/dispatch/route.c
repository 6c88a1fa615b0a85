/* Compiles the routing tree.
 *
 * Invariants:
 * - R1: Routes are numbered in preorder, so the matches of an alert are found in ascending order.
 * - R2: All data of a route is in the tree's arena, except for regexes, which are reference
 *   counted, and time intervals, which are borrowed.
 * - R3: The YAML parser limits the depth to YAML_DEPTH_MAX, so recursion over the tree is safe. */
#include "dispatch/route_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "dispatch/route_config.h"
#include "model/matcher_effort.h"

static const int64_t GROUP_WAIT_MS = 30 * 1000, GROUP_INTERVAL_MS = 5 * 60 * 1000,
                     REPEAT_INTERVAL_MS = 4 * 3600 * 1000;
static const size_t INDEX_CHILDREN_MIN = 8; /* Fewer children are tried one by one. */

/* What the key and the ID of a derived route append to those of its origin, before a label set. */
static const struct str key_suffixes[] = {
    [ROUTE_ESCALATION] = STR_INIT("/escalation"),
    [ROUTE_FALLBACK] = STR_INIT("/fallback"),
};

struct compiler {
    struct route_tree *tree;
    const struct route_env *env;
    size_t next;
    struct map windows, receivers;
    struct buf text;
    struct err *err;
};

static size_t count_routes(const struct route_config *c)
{
    size_t n = 1;
    for (size_t i = 0; i < c->routes_count && n <= ROUTES_MAX; i++)
        n += count_routes(&c->routes[i]);
    return n;
}

/* ---- One route ---- */

static void set_group_by(struct compiler *c, struct route *r, const struct route_config *rc)
{
    if (rc->group_by_all) {
        r->group_by_all = true;
        return;
    }
    if (!rc->group_by.v && rc->group_by_labels_count == 0)
        return;

    struct str *v = arena_alloc_array(&c->tree->arena, rc->group_by_labels_count, sizeof *v);
    for (size_t i = 0; i < rc->group_by_labels_count; i++)
        v[i] = arena_str(&c->tree->arena, rc->group_by_labels[i]);
    str_sort(v, rc->group_by_labels_count);
    r->group_by = v;
    r->group_by_count = rc->group_by_labels_count;
    r->group_by_all = false;
}

/* Returns the parent's labels overridden by the route's own. Both inputs and the result are sorted
 * by name. */
static struct labels merge_labels(struct arena *a, struct labels parent, struct labels own)
{
    if (own.n == 0)
        return parent;

    struct label *v = arena_alloc_array(a, parent.n + own.n, sizeof *v);
    size_t n = 0, i = 0, k = 0;
    while (i < parent.n || k < own.n) {
        int order = i == parent.n ? 1 : k == own.n ? -1 : str_cmp(parent.v[i].name, own.v[k].name);
        if (order < 0) {
            v[n++] = parent.v[i++];
            continue;
        }
        i += order == 0;
        v[n++] = (struct label){ arena_str(a, own.v[k].name), arena_str(a, own.v[k].value) };
        k++;
    }
    return (struct labels){ v, n };
}

/* Resolves the names of time intervals. */
static bool set_windows(struct compiler *c, const struct str_list *names,
                        const struct notify_window **out, size_t *count)
{
    if (names->n == 0 || !c->env->windows)
        return true;

    struct notify_window *v = arena_alloc_array(&c->tree->arena, names->n, sizeof *v);
    for (size_t i = 0; i < names->n; i++) {
        const struct notify_window *w = map_get(&c->windows, names->v[i]);
        if (!w)
            return err_set(c->err, ERR_INVALID, "undefined time interval \"%.*s\" used in route",
                           STR_ARG(names->v[i]));
        v[i] = *w;
        v[i].name = arena_str(&c->tree->arena, w->name);
    }

    *out = v;
    *count = names->n;
    return true;
}

static bool set_receiver(struct compiler *c, struct route *r)
{
    if (!c->env->receivers)
        return true;
    const struct notify_receiver *found = map_get(&c->receivers, r->receiver);
    if (!found)
        return err_set(c->err, ERR_INVALID, "undefined receiver \"%.*s\" used in route",
                       STR_ARG(r->receiver));
    r->receiver_index = (size_t)(found - c->env->receivers);
    ASSERT(r->receiver_index < c->env->receivers_count);
    return true;
}

static void set_matchers(struct compiler *c, struct route_node *node, const struct matchers *ms)
{
    struct arena *a = &c->tree->arena;
    struct matcher *v = arena_alloc_array(a, ms->n, sizeof *v);
    for (size_t i = 0; i < ms->n; i++)
        v[i] = (struct matcher){ ms->v[i].op, arena_str(a, ms->v[i].name),
                                 arena_str(a, ms->v[i].value),
                                 ms->v[i].re ? regex_retain(ms->v[i].re) : NULL };
    node->route.matchers = (struct matchers){ v, ms->n };
}

/* Sets the key and ID of r. `sibling` is its position among its parent's children. */
static void set_names(struct compiler *c, struct route *r, size_t sibling)
{
    struct arena *a = &c->tree->arena;
    buf_reset(&c->text);
    matchers_write(&c->text, &r->matchers);
    const struct str own = buf_view(&c->text);

    if (!r->parent) {
        r->id = r->key = arena_str(a, own);
        return;
    }

    r->key = arena_concat(a, (const struct str[]){ r->parent->key, STR("/"), own }, 3);
    buf_printf(&c->text, "/%zu", sibling);
    r->id = arena_concat(a, (const struct str[]){ r->parent->id, STR("/"), buf_view(&c->text) }, 3);
}

static void inherit(struct route *r, const struct route *parent)
{
    if (!parent) {
        r->group_wait_ms = GROUP_WAIT_MS;
        r->group_interval_ms = GROUP_INTERVAL_MS;
        r->repeat_interval_ms = REPEAT_INTERVAL_MS;
        return;
    }

    ASSERT(parent->index < r->index); /* R1 */
    r->parent = parent;
    r->depth = parent->depth + 1;
    r->receiver = parent->receiver;
    r->group_by = parent->group_by;
    r->group_by_count = parent->group_by_count;
    r->group_by_all = parent->group_by_all;
    r->group_wait_ms = parent->group_wait_ms;
    r->group_interval_ms = parent->group_interval_ms;
    r->repeat_interval_ms = parent->repeat_interval_ms;
    r->labels = parent->labels;
}

/* ---- Derived routes ---- */

/* Adds a copy of `origin` with another receiver. `distinction` makes its key and ID unique. Returns
 * NULL on failure. */
static struct route *derive(struct compiler *c, const struct route *origin, enum route_kind kind,
                            struct str receiver, struct labels distinction)
{
    struct route_tree *t = c->tree;
    if (t->n + t->derived_count >= ROUTES_MAX) {
        err_set(c->err, ERR_LIMIT, "more than %d routes, counting escalation steps and fallbacks",
                ROUTES_MAX);
        return NULL;
    }

    struct route *r = ARENA_NEW(&t->arena, struct route);
    *r = *origin;
    r->kind = kind;
    r->index = u32_from_size(t->n + t->derived_count);
    r->fallback = NULL;
    r->receiver = arena_str(&t->arena, receiver);
    ARENA_RESERVE(&t->arena, t->derived, t->derived_capacity, t->derived_count + 1);
    t->derived[t->derived_count++] = r;

    buf_reset(&c->text);
    buf_str(&c->text, key_suffixes[kind]);
    labels_write(&c->text, distinction);
    r->key = arena_concat(&t->arena, (const struct str[]){ origin->key, buf_view(&c->text) }, 2);
    r->id = arena_concat(&t->arena, (const struct str[]){ origin->id, buf_view(&c->text) }, 2);
    return set_receiver(c, r) ? r : NULL;
}

/* Derives a route for each receiver in the chain of fallbacks that starts at r's receiver. */
static bool derive_fallbacks(struct compiler *c, struct route *r)
{
    const struct delayed_receiver *config;
    while ((config = c->env->receivers[r->receiver_index].fallback) != NULL) {
        const struct label from = { STR("from"), r->receiver };
        struct route *fallback =
            derive(c, r, ROUTE_FALLBACK, config->receiver, (struct labels){ &from, 1 });
        if (!fallback)
            return false;

        fallback->primary = r;
        fallback->fallback_after_ms = config->after_ms;
        r->fallback = fallback;
        r = fallback;
    }
    return true;
}

/* Derives the routes of r, with the escalation steps of `steps`. A step's key names its receiver
 * instead of its position, so that a reload that adds or delays a step repeats no notification. */
static bool derive_routes(struct compiler *c, struct route *r, const struct route_config *steps)
{
    if (!c->env->receivers)
        return true;

    const size_t first = c->tree->derived_count;
    if (!derive_fallbacks(c, r))
        return false;

    /* The ID is stored and replicated. Sibling routes can have the same key. */
    r->escalation_id =
        steps->escalation_count ? (sender_key(r->key) ^ sender_key(r->receiver)) | 1 : 0;
    for (size_t i = 0; i < steps->escalation_count; i++) {
        const struct delayed_receiver *config = &steps->escalation[i];
        size_t use = 1;
        for (size_t k = 0; k < i; k++)
            use += str_eq(steps->escalation[k].receiver, config->receiver);

        const struct label distinction[] = { { STR("to"), config->receiver },
                                             { STR("use"),
                                               arena_printf(&c->tree->arena, "%zu", use) } };
        struct route *step = derive(c, r, ROUTE_ESCALATION, config->receiver,
                                    (struct labels){ distinction, use > 1 ? 2 : 1 });
        if (!step)
            return false;

        step->step = u32_from_size(i + 1);
        step->step_after_ms = config->after_ms;
        if (!derive_fallbacks(c, step))
            return false;
    }

    r->derived_first = u32_from_size(c->tree->n + first);
    r->derived_count = u32_from_size(c->tree->derived_count - first);
    return true;
}

/* ---- Children ---- */

uint64_t route_child_hash(struct str name, struct str value)
{
    return str_hash(value, str_hash(name, 0));
}

/* Returns the hash of key i of a matcher. The prefix is key 0 of a matcher without values. */
static uint64_t key_hash(const struct matcher *m, const struct matcher_keys *keys, size_t i)
{
    return route_child_hash(m->name, keys->values_count ? keys->values[i] : keys->prefix);
}

static size_t keys_count(const struct matcher_keys *keys)
{
    return keys->values_count ? keys->values_count : keys->prefix.n > 0;
}

/* Returns the matcher of r whose keys the fewest siblings use so far, or NULL if none has keys.
 * `uses` maps the hash of a key to that number, cast to a pointer. */
static const struct matcher *best_matcher(const struct route *r, const struct map64 *uses)
{
    const struct matcher *best = NULL;
    size_t best_uses = SIZE_MAX;
    for (const struct matcher *m = r->matchers.v; m < r->matchers.v + r->matchers.n; m++) {
        const struct matcher_keys keys = matcher_keys_of(m);
        size_t total = 0;
        for (size_t i = 0; i < keys_count(&keys); i++)
            total += 1 + (uintptr_t)map64_get(uses, key_hash(m, &keys, i));
        if (total && total < best_uses) {
            best_uses = total;
            best = m;
        }
    }
    return best;
}

static int compare_refs(const void *a, const void *b)
{
    const struct child_ref *x = a, *y = b;
    if (x->hash != y->hash)
        return x->hash < y->hash ? -1 : 1;
    return x->child < y->child ? -1 : x->child > y->child;
}

/* Builds the child index of node (see struct child_index). */
static void index_children(struct compiler *c, struct route_node *node)
{
    struct arena *a = &c->tree->arena;
    size_t n = node->route.children_count;
    struct child_index *x = &node->index;
    if (n < INDEX_CHILDREN_MIN) {
        x->plain = node->route.children;
        x->plain_count = n;
        return;
    }

    struct child_ref *refs = NULL;
    size_t refs_capacity = 0;
    uint32_t *plain = arena_alloc_array(a, n, sizeof *plain);
    struct child_name *names = arena_alloc_array(a, n, sizeof *names);
    struct map by_name = { 0 };
    struct map64 uses = { 0 };

    for (size_t i = 0; i < n; i++) {
        uint32_t child = node->route.children[i];
        const struct matcher *m = best_matcher(&c->tree->v[child].route, &uses);
        if (!m) {
            plain[x->plain_count++] = child;
            continue;
        }

        const struct matcher_keys keys = matcher_keys_of(m);
        for (size_t k = 0; k < keys_count(&keys); k++) {
            uint64_t hash = key_hash(m, &keys, k);
            ARENA_RESERVE(a, refs, refs_capacity, x->refs_count + 1);
            refs[x->refs_count++] = (struct child_ref){ hash, child };
            map64_put(&uses, hash, (void *)((uintptr_t)map64_get(&uses, hash) + 1));
        }

        struct child_name *name = map_get(&by_name, m->name);
        if (!name) {
            name = &names[x->names_count++];
            *name = (struct child_name){ .name = m->name };
            map_put(&by_name, m->name, name);
        }
        if (keys.prefix.n)
            name->prefix_lengths |= UINT64_C(1) << keys.prefix.n;
    }

    map_deinit(&by_name);
    map64_deinit(&uses);
    mem_sort(refs, x->refs_count, sizeof *refs, compare_refs);
    x->refs = refs;
    x->plain = plain;
    x->names = names;
}

/* Compiles rc and its descendants into the next free nodes, and sets *index to the index of rc's
 * node. `steps` is the route from which rc inherits its escalation. */
static bool compile(struct compiler *c, const struct route_config *rc, const struct route *parent,
                    const struct route_config *steps, size_t sibling, uint32_t *index)
{
    ASSERT(c->next < c->tree->n);
    struct route_node *node = &c->tree->v[c->next];
    struct route *r = &node->route;
    r->index = *index = u32_from_size(c->next++);
    inherit(r, parent);

    if (rc->receiver.n)
        r->receiver = arena_str(&c->tree->arena, rc->receiver);
    set_group_by(c, r, rc);
    set_matchers(c, node, &rc->all_matchers);
    set_names(c, r, sibling);
    r->labels = merge_labels(&c->tree->arena, r->labels, rc->labels);
    r->continues = rc->continues;

    r->group_wait_ms = rc->group_wait.set ? rc->group_wait.v : r->group_wait_ms;
    r->group_interval_ms = rc->group_interval.set ? rc->group_interval.v : r->group_interval_ms;
    r->repeat_interval_ms = rc->repeat_interval.set ? rc->repeat_interval.v : r->repeat_interval_ms;

    steps = rc->escalation ? rc : steps;
    if (!set_receiver(c, r) ||
        !set_windows(c, &rc->mute_time_intervals, &r->mute, &r->mute_count) ||
        !set_windows(c, &rc->active_time_intervals, &r->active, &r->active_count) ||
        !derive_routes(c, r, steps))
        return false;

    uint32_t *children = arena_alloc_array(&c->tree->arena, rc->routes_count, sizeof *children);
    for (size_t i = 0; i < rc->routes_count; i++)
        if (!compile(c, &rc->routes[i], r, steps, i, &children[i]))
            return false;
    r->children = children;
    r->children_count = rc->routes_count;
    index_children(c, node);
    return true;
}

/* ---- The tree ---- */

struct route_tree *route_tree_new(const struct route_config *root, const struct route_env *env,
                                  struct err *err)
{
    size_t n = count_routes(root);
    if (n > ROUTES_MAX) {
        err_set(err, ERR_LIMIT, "more than %d routes", ROUTES_MAX);
        return NULL;
    }

    struct route_tree *t = MEM_NEW(struct route_tree);
    atomic_init(&t->refs, 1);
    arena_init(&t->arena, ARENA_NO_LIMIT);
    t->v = mem_alloc_array(n, sizeof *t->v);
    t->n = n;

    struct compiler c = { .tree = t, .env = env, .err = err };
    for (size_t i = 0; env->windows && i < env->windows_count; i++)
        map_put(&c.windows, env->windows[i].name, (void *)(uintptr_t)&env->windows[i]);
    for (size_t i = 0; env->receivers && i < env->receivers_count; i++)
        map_put(&c.receivers, env->receivers[i].name, (void *)(uintptr_t)&env->receivers[i]);

    uint32_t index;
    bool ok = compile(&c, root, NULL, root, 0, &index);
    ASSERT(!ok || c.next == n);

    map_deinit(&c.windows);
    map_deinit(&c.receivers);
    buf_deinit(&c.text);

    if (!ok) {
        route_tree_release(t);
        return NULL;
    }
    return t;
}

struct route_tree *route_tree_retain(struct route_tree *t)
{
    unsigned before = atomic_fetch_add_explicit(&t->refs, 1, memory_order_relaxed);
    ASSERT(before > 0);
    return t;
}

void route_tree_release(struct route_tree *t)
{
    if (!t || atomic_fetch_sub_explicit(&t->refs, 1, memory_order_acq_rel) != 1)
        return;

    for (size_t i = 0; i < t->n; i++)
        for (size_t k = 0; k < t->v[i].route.matchers.n; k++)
            regex_release(t->v[i].route.matchers.v[k].re);
    mem_free(t->v);
    arena_deinit(&t->arena);
    mem_free(t);
}

size_t route_tree_count(const struct route_tree *t)
{
    return t->n;
}

size_t route_tree_count_all(const struct route_tree *t)
{
    return t->n + t->derived_count;
}

const struct route *route_tree_at(const struct route_tree *t, size_t index)
{
    ASSERT(index < t->n + t->derived_count);
    return index < t->n ? &t->v[index].route : t->derived[index - t->n];
}

struct labels route_group_labels(struct arena *a, const struct route *r, struct labels ls)
{
    if (r->group_by_all)
        return ls;
    struct label *v = arena_alloc_array(a, r->group_by_count, sizeof *v);
    size_t n = 0, k = 0;
    for (size_t i = 0; i < r->group_by_count; i++) { /* Both lists are sorted by name. */
        while (k < ls.n && str_cmp(ls.v[k].name, r->group_by[i]) < 0)
            k++;
        if (k < ls.n && str_eq(ls.v[k].name, r->group_by[i]))
            v[n++] = ls.v[k];
    }
    return (struct labels){ v, n };
}

void route_group_key_write(struct buf *out, const struct route *r, struct labels group_labels)
{
    buf_str(out, r->key);
    buf_byte(out, ':');
    labels_write(out, group_labels);
}

/* The last suffix outside of quoted values decides. */
enum route_kind route_kind_of_key(struct str group_key)
{
    enum route_kind kind = ROUTE_CONFIGURED;
    bool quoted = false;
    for (size_t i = 0; i < group_key.n; i++) {
        if (quoted && group_key.p[i] == '\\')
            i++;
        else if (group_key.p[i] == '"')
            quoted = !quoted;
        else if (!quoted && group_key.p[i] == '{')
            for (enum route_kind k = ROUTE_ESCALATION; k <= ROUTE_FALLBACK; k++)
                if (str_ends(str_sub(group_key, 0, i), key_suffixes[k]))
                    kind = k;
    }
    return kind;
}
