/* Compiles the routing tree.
 *
 * Invariants:
 * - R1: Routes are numbered in preorder, so the matches of an alert are found in ascending order.
 * - R2: All data of a route is in the tree's arena, except for regexes, which are reference
 *   counted, and time intervals and rotations, which are borrowed.
 * - R3: The YAML parser limits the depth to YAML_DEPTH_MAX, so recursion over the tree is safe. */
#include "dispatch/route_int.h"

#include "alert/builtin.h"
#include "alert/page.h"
#include "base/map.h"
#include "base/mem.h"
#include "dispatch/route_config.h"
#include "model/matcher_effort.h"
#include "model/rotation.h"

static const int64_t GROUP_WAIT_MS = 30 * 1000, GROUP_INTERVAL_MS = 5 * 60 * 1000,
                     REPEAT_INTERVAL_MS = 4 * 3600 * 1000;
static const size_t INDEX_CHILDREN_MIN = 8; /* Fewer children are tried one by one. */

/* What the key and the ID of a derived route append to those of its origin, before a label set. */
static const struct str key_suffixes[] = {
    [ROUTE_CONFIGURED] = STR_INIT("/page"),
    [ROUTE_ESCALATION] = STR_INIT("/escalation"),
    [ROUTE_FALLBACK] = STR_INIT("/fallback"),
    [ROUTE_MEMBER] = STR_INIT("/rotation"),
};

struct compiler {
    struct route_tree *tree;
    const struct route_env *env;
    size_t next;
    struct map windows, receivers;
    struct buf text;
    struct err *err;
};

static size_t count_routes(const struct route_config *config)
{
    size_t n = 1;
    for (size_t i = 0; i < config->routes_count && n <= ROUTES_MAX; i++)
        n += count_routes(&config->routes[i]);
    return n;
}

/* ---- One route ---- */

static void set_group_by(struct compiler *compiler, struct route *route,
                         const struct route_config *config)
{
    if (config->group_by_all) {
        route->group_by_all = true;
        return;
    }

    /* An absent group_by keeps the inherited value. An empty list replaces it. */
    if (!config->group_by.v && config->group_by_labels_count == 0)
        return;

    struct str *v =
        arena_alloc_array(&compiler->tree->arena, config->group_by_labels_count, sizeof *v);
    for (size_t i = 0; i < config->group_by_labels_count; i++)
        v[i] = arena_str(&compiler->tree->arena, config->group_by_labels[i]);
    str_sort(v, config->group_by_labels_count);
    route->group_by = v;
    route->group_by_count = config->group_by_labels_count;
    route->group_by_all = false;
}

/* Resolves the names of time intervals. */
static bool set_windows(struct compiler *compiler, const struct str_list *names,
                        const struct notify_window **out, size_t *count)
{
    if (names->n == 0 || !compiler->env->windows)
        return true;

    struct notify_window *v = arena_alloc_array(&compiler->tree->arena, names->n, sizeof *v);
    for (size_t i = 0; i < names->n; i++) {
        const struct notify_window *window = map_get(&compiler->windows, names->v[i]);
        if (!window)
            return err_set(compiler->err, ERR_INVALID,
                           "undefined time interval \"%.*s\" used in route", STR_ARG(names->v[i]));
        v[i] = *window;
        v[i].name = arena_str(&compiler->tree->arena, window->name);
    }

    *out = v;
    *count = names->n;
    return true;
}

static bool set_receiver(struct compiler *compiler, struct route *route)
{
    if (!compiler->env->receivers)
        return true;
    const struct notify_receiver *found = map_get(&compiler->receivers, route->receiver);
    if (!found)
        return err_set(compiler->err, ERR_INVALID, "undefined receiver \"%.*s\" used in route",
                       STR_ARG(route->receiver));
    route->receiver_index = (size_t)(found - compiler->env->receivers);
    ASSERT(route->receiver_index < compiler->env->receivers_count);
    route->rotation = found->rotation;
    return true;
}

static void set_matchers(struct compiler *compiler, struct route_node *node,
                         const struct matchers *matchers)
{
    struct arena *arena = &compiler->tree->arena;
    struct matcher *v = arena_alloc_array(arena, matchers->n, sizeof *v);
    for (size_t i = 0; i < matchers->n; i++)
        v[i] = (struct matcher){ matchers->v[i].op, arena_str(arena, matchers->v[i].name),
                                 arena_str(arena, matchers->v[i].value),
                                 matchers->v[i].re ? regex_retain(matchers->v[i].re) : NULL };
    node->route.matchers = (struct matchers){ v, matchers->n };
}

/* Sets the key and ID of the route. `sibling` is its position among its parent's children. */
static void set_names(struct compiler *compiler, struct route *route, size_t sibling)
{
    struct arena *arena = &compiler->tree->arena;
    buf_reset(&compiler->text);
    matchers_write(&compiler->text, &route->matchers);
    const struct str matchers_text = buf_view(&compiler->text);

    if (!route->parent) {
        route->id = route->key = arena_str(arena, matchers_text);
        return;
    }

    route->key =
        arena_concat(arena, (const struct str[]){ route->parent->key, STR("/"), matchers_text }, 3);
    buf_printf(&compiler->text, "/%zu", sibling);
    route->id = arena_concat(
        arena, (const struct str[]){ route->parent->id, STR("/"), buf_view(&compiler->text) }, 3);
}

static void inherit(struct route *route, const struct route *parent)
{
    if (!parent) {
        route->group_wait_ms = GROUP_WAIT_MS;
        route->group_interval_ms = GROUP_INTERVAL_MS;
        route->repeat_interval_ms = REPEAT_INTERVAL_MS;
        return;
    }

    ASSERT(parent->index < route->index); /* R1 */
    route->parent = parent;
    route->depth = parent->depth + 1;
    route->receiver = parent->receiver;
    route->group_by = parent->group_by;
    route->group_by_count = parent->group_by_count;
    route->group_by_all = parent->group_by_all;
    route->group_wait_ms = parent->group_wait_ms;
    route->group_interval_ms = parent->group_interval_ms;
    route->repeat_interval_ms = parent->repeat_interval_ms;
    route->labels = parent->labels;
}

/* ---- Derived routes ---- */

/* Adds a copy of `origin` with another receiver. `distinction` makes its key and ID unique. Returns
 * NULL on failure. */
static struct route *derive(struct compiler *compiler, const struct route *origin,
                            enum route_kind kind, struct str receiver, struct labels distinction)
{
    struct route_tree *tree = compiler->tree;
    if (tree->n + tree->derived_count >= ROUTES_MAX) {
        err_set(compiler->err, ERR_LIMIT,
                "more than %d routes, counting steps, fallbacks and members", ROUTES_MAX);
        return NULL;
    }

    struct route *route = ARENA_NEW(&tree->arena, struct route);
    *route = *origin;
    route->kind = kind;
    route->configured = origin->kind == ROUTE_CONFIGURED ? origin : origin->configured;
    route->index = u32_from_size(tree->n + tree->derived_count);
    route->fallback = NULL;
    route->derived_count = 0;
    route->receiver = arena_str(&tree->arena, receiver);
    ARENA_RESERVE(&tree->arena, tree->derived, tree->derived_capacity, tree->derived_count + 1);
    tree->derived[tree->derived_count++] = route;

    buf_reset(&compiler->text);
    buf_str(&compiler->text, key_suffixes[kind]);
    labels_write(&compiler->text, distinction);
    route->key = arena_concat(&tree->arena,
                              (const struct str[]){ origin->key, buf_view(&compiler->text) }, 2);
    route->id = arena_concat(&tree->arena,
                             (const struct str[]){ origin->id, buf_view(&compiler->text) }, 2);
    return set_receiver(compiler, route) ? route : NULL;
}

static bool derive_members(struct compiler *compiler, struct route *owner);

/* Derives a route for each receiver in the chain of fallbacks that starts at the route's receiver,
 * and for the members of all of them. At its end, the chain continues with `last`, unless that is
 * NULL or was in it. */
static bool derive_fallbacks(struct compiler *compiler, struct route *route,
                             const struct delayed_receiver *last)
{
    while (derive_members(compiler, route)) {
        const struct delayed_receiver *config =
            compiler->env->receivers[route->receiver_index].fallback;
        if (last && str_eq(last->receiver, route->receiver))
            last = NULL;
        if (!config) {
            config = last;
            last = NULL;
        }
        if (!config)
            return true;

        const struct label from = { STR("from"), route->receiver };
        struct route *fallback =
            derive(compiler, route, ROUTE_FALLBACK, config->receiver, (struct labels){ &from, 1 });
        if (!fallback)
            return false;

        fallback->primary = route;
        fallback->fallback_after_ms = config->after_ms;
        route->fallback = fallback;
        route = fallback;
    }
    return false;
}

/* The ID is stored and replicated, so it needs a stable hash. It includes the receiver because
 * sibling routes can have the same key. */
static uint64_t state_id_of(const struct route *route)
{
    return (sender_key(route->key) ^ sender_key(route->receiver)) | 1;
}

/* Derives the steps of a configured route or a member, and fills in after_ms. A step's key names
 * its receiver instead of its position, so that a reload that adds or delays a step repeats no
 * notification. */
static bool derive_steps(struct compiler *compiler, const struct route *route,
                         const struct delayed_receiver *steps, size_t count, int64_t *after_ms)
{
    for (size_t i = 0; i < count; i++) {
        const struct delayed_receiver *config = &steps[i];

        /* If several steps have the same receiver, the keys of the later ones also get a number. */
        size_t occurrence = 1;
        for (size_t k = 0; k < i; k++)
            if (str_eq(steps[k].receiver, config->receiver))
                occurrence++;

        const struct label distinction[] = { { STR("to"), config->receiver },
                                             { STR("use"), arena_printf(&compiler->tree->arena,
                                                                        "%zu", occurrence) } };
        struct route *step = derive(compiler, route, ROUTE_ESCALATION, config->receiver,
                                    (struct labels){ distinction, occurrence > 1 ? 2 : 1 });
        if (!step)
            return false;

        step->step = u32_from_size(i + 1);
        step->step_after_ms = after_ms[i] = config->after_ms;
        step->steps_after_ms = after_ms;
        step->steps_count = count;
        step->state_id = state_id_of(route);
        step->escalated_from = route->receiver;
        if (!derive_fallbacks(compiler, step, /*last=*/NULL))
            return false;
    }
    return true;
}

/* Derives a route for each member of the owner's rotation. A member counts as an integration of the
 * owner, so the owner's fallback follows its own. */
static bool derive_members(struct compiler *compiler, struct route *owner)
{
    if (!owner->rotation)
        return true;

    const struct str_list members = owner->rotation->members;
    const size_t first = route_tree_count_all(compiler->tree);
    for (size_t i = 0; i < members.n; i++) {
        if (str_among(members.v, i, members.v[i]))
            continue;
        const struct label to = { STR("to"), members.v[i] };
        struct route *member =
            derive(compiler, owner, ROUTE_MEMBER, members.v[i], (struct labels){ &to, 1 });
        if (!member)
            return false;

        member->member = member;
        member->owner = owner;
        if (!derive_fallbacks(compiler, member,
                              compiler->env->receivers[owner->receiver_index].fallback))
            return false;

        const struct notify_receiver *receiver = &compiler->env->receivers[member->receiver_index];
        const size_t first_step = route_tree_count_all(compiler->tree);
        if (!derive_steps(
                compiler, member, receiver->steps, receiver->steps_count,
                arena_alloc_array(&compiler->tree->arena, receiver->steps_count, sizeof(int64_t))))
            return false;
        member->derived_first = u32_from_size(first_step);
        member->derived_count = u32_from_size(route_tree_count_all(compiler->tree) - first_step);
    }

    owner->derived_first = u32_from_size(first);
    owner->derived_count = u32_from_size(route_tree_count_all(compiler->tree) - first);
    return true;
}

/* Derives the fallbacks, the members and the steps of a route of the kind ROUTE_CONFIGURED. */
static bool derive_all(struct compiler *compiler, struct route *route,
                       const struct delayed_receiver *steps, size_t steps_count)
{
    route->state_id = state_id_of(route);
    route->steps_count = steps_count;
    int64_t *after_ms =
        arena_alloc_array(&compiler->tree->arena, route->steps_count, sizeof *after_ms);
    route->steps_after_ms = after_ms;

    const size_t first = compiler->tree->derived_count;
    if (!derive_fallbacks(compiler, route, /*last=*/NULL))
        return false;

    if (!derive_steps(compiler, route, steps, steps_count, after_ms))
        return false;

    route->derived_first = u32_from_size(compiler->tree->n + first);
    route->derived_count = u32_from_size(compiler->tree->derived_count - first);
    return true;
}

/* Derives the routes of the route, whose configuration is `own`. */
static bool derive_routes(struct compiler *compiler, struct route *route,
                          const struct route_config *own, const struct route_config *inherited)
{
    if (!compiler->env->receivers)
        return true;
    const size_t integrations_count =
        compiler->env->receivers[route->receiver_index].n + (route->rotation ? 1 : 0);
    const struct route_config *steps = route_config_steps(own, inherited, integrations_count);
    return derive_all(compiler, route, steps->escalation, steps->escalation_count);
}

/* Adds the route for the pages to each receiver that can notify somebody. */
static bool add_page_routes(struct compiler *compiler)
{
    static const struct str group_by[] = { STR_INIT(PAGE_LABEL), STR_INIT("alertname") };
    const struct route *root = &compiler->tree->v[0].route;
    const struct route pattern = { .key = root->key,
                                   .id = root->id,
                                   .labels = root->labels,
                                   .group_by = group_by,
                                   .group_by_count = ARRAY_LEN(group_by),
                                   .names_receiver = true,
                                   .is_for_pages = true,
                                   .group_interval_ms = 60 * 1000,
                                   .repeat_interval_ms = 30 * 60 * 1000 };

    for (size_t i = 0; i < compiler->env->receivers_count; i++) {
        const struct notify_receiver *receiver = &compiler->env->receivers[i];
        if (receiver->n == 0 && !receiver->rotation)
            continue;
        const struct label to = { STR("to"), receiver->name };
        struct route *route =
            derive(compiler, &pattern, ROUTE_CONFIGURED, receiver->name, (struct labels){ &to, 1 });
        if (!route)
            return false;
        route->configured = nullptr;
        map_put(&compiler->tree->pages, route->receiver, route);
        if (!derive_all(compiler, route, receiver->steps, receiver->steps_count))
            return false;
    }
    return true;
}

/* ---- Children ---- */

uint64_t route_child_hash(struct str name, struct str value)
{
    return str_hash(value, str_hash(name, 0));
}

/* Returns the hash of key i of a matcher. The prefix is key 0 of a matcher without values. */
static uint64_t key_hash(const struct matcher *matcher, const struct matcher_keys *keys, size_t i)
{
    return route_child_hash(matcher->name, keys->values_count ? keys->values[i] : keys->prefix);
}

static size_t keys_count(const struct matcher_keys *keys)
{
    if (keys->values_count)
        return keys->values_count;
    return keys->prefix.n > 0 ? 1 : 0;
}

/* Returns the matcher of the route whose keys the fewest siblings use so far, or NULL if none has
 * keys. `uses` maps the hash of a key to that number. */
static const struct matcher *best_matcher(const struct route *route, const struct int_map64 *uses)
{
    const struct matcher *best = NULL;
    size_t best_uses = SIZE_MAX;
    for (const struct matcher *matcher = route->matchers.v;
         matcher < route->matchers.v + route->matchers.n; matcher++) {
        const struct matcher_keys keys = matcher_keys_of(matcher);
        size_t total = 0;
        for (size_t i = 0; i < keys_count(&keys); i++)
            total += 1 + int_map64_get(uses, key_hash(matcher, &keys, i));
        if (total && total < best_uses) {
            best_uses = total;
            best = matcher;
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
static void index_children(struct compiler *compiler, struct route_node *node)
{
    struct arena *arena = &compiler->tree->arena;
    size_t n = node->route.children_count;
    struct child_index *index = &node->index;
    if (n < INDEX_CHILDREN_MIN) {
        index->plain = node->route.children;
        index->plain_count = n;
        return;
    }

    struct child_ref *refs = NULL;
    size_t refs_capacity = 0;
    uint32_t *plain = arena_alloc_array(arena, n, sizeof *plain);
    struct child_name *names = arena_alloc_array(arena, n, sizeof *names);
    struct map by_name = { 0 };
    struct int_map64 uses = { 0 };

    for (size_t i = 0; i < n; i++) {
        uint32_t child = node->route.children[i];
        const struct matcher *matcher = best_matcher(&compiler->tree->v[child].route, &uses);
        if (!matcher) {
            plain[index->plain_count++] = child;
            continue;
        }

        const struct matcher_keys keys = matcher_keys_of(matcher);
        for (size_t k = 0; k < keys_count(&keys); k++) {
            uint64_t hash = key_hash(matcher, &keys, k);
            ARENA_RESERVE(arena, refs, refs_capacity, index->refs_count + 1);
            refs[index->refs_count++] = (struct child_ref){ hash, child };
            int_map64_add(&uses, hash, 1);
        }

        struct child_name *name = map_get(&by_name, matcher->name);
        if (!name) {
            name = &names[index->names_count++];
            *name = (struct child_name){ .name = matcher->name };
            map_put(&by_name, matcher->name, name);
        }
        if (keys.prefix.n)
            name->prefix_lengths |= UINT64_C(1) << keys.prefix.n;
    }

    map_deinit(&by_name);
    int_map64_deinit(&uses);
    mem_sort(refs, index->refs_count, sizeof *refs, compare_refs);
    index->refs = refs;
    index->plain = plain;
    index->names = names;
}

/* Compiles config and its descendants into the next free nodes, and sets *index to the index of its
 * node. `steps` is the route from which config inherits its escalation. */
static bool compile(struct compiler *compiler, const struct route_config *config,
                    const struct route *parent, const struct route_config *steps, size_t sibling,
                    uint32_t *index)
{
    ASSERT(compiler->next < compiler->tree->n);
    struct route_node *node = &compiler->tree->v[compiler->next];
    struct route *route = &node->route;
    route->index = u32_from_size(compiler->next++);
    *index = route->index;
    inherit(route, parent);

    if (config->receiver.n)
        route->receiver = arena_str(&compiler->tree->arena, config->receiver);
    route->names_receiver = parent && (config->receiver.n > 0 || parent->names_receiver);
    set_group_by(compiler, route, config);
    set_matchers(compiler, node, &config->all_matchers);
    set_names(compiler, route, sibling);
    if (config->labels.n > 0)
        route->labels = labels_merge(&compiler->tree->arena, route->labels,
                                     labels_copy(&compiler->tree->arena, config->labels));
    route->continues = config->continues;

    route->group_wait_ms = config->group_wait.set ? config->group_wait.v : route->group_wait_ms;
    route->group_interval_ms =
        config->group_interval.set ? config->group_interval.v : route->group_interval_ms;
    route->repeat_interval_ms =
        config->repeat_interval.set ? config->repeat_interval.v : route->repeat_interval_ms;

    steps = config->escalation ? config : steps;
    if (!set_receiver(compiler, route) ||
        !set_windows(compiler, &config->mute_time_intervals, &route->mute, &route->mute_count) ||
        !set_windows(compiler, &config->active_time_intervals, &route->active,
                     &route->active_count) ||
        !derive_routes(compiler, route, config, steps))
        return false;

    uint32_t *children =
        arena_alloc_array(&compiler->tree->arena, config->routes_count, sizeof *children);
    for (size_t i = 0; i < config->routes_count; i++)
        if (!compile(compiler, &config->routes[i], route, steps, i, &children[i]))
            return false;
    route->children = children;
    route->children_count = config->routes_count;
    index_children(compiler, node);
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

    struct route_tree *tree = MEM_NEW(struct route_tree);
    refcount_init(&tree->refs);
    arena_init(&tree->arena, ARENA_NO_LIMIT);
    tree->v = mem_alloc_array(n, sizeof *tree->v);
    tree->n = n;

    struct compiler compiler = { .tree = tree, .env = env, .err = err };
    for (size_t i = 0; env->windows && i < env->windows_count; i++)
        map_put(&compiler.windows, env->windows[i].name, discard_const(&env->windows[i]));
    for (size_t i = 0; env->receivers && i < env->receivers_count; i++)
        map_put(&compiler.receivers, env->receivers[i].name, discard_const(&env->receivers[i]));

    uint32_t index;
    bool ok = compile(&compiler, root, /*parent=*/NULL, root, /*sibling=*/0, &index);
    ASSERT(!ok || compiler.next == n);
    ok = ok && (!env->has_pages || add_page_routes(&compiler));

    map_deinit(&compiler.windows);
    map_deinit(&compiler.receivers);
    buf_deinit(&compiler.text);

    if (!ok) {
        route_tree_release(tree);
        return NULL;
    }
    return tree;
}

struct route_tree *route_tree_retain(struct route_tree *tree)
{
    refcount_retain(&tree->refs);
    return tree;
}

void route_tree_release(struct route_tree *tree)
{
    if (!tree || !refcount_release(&tree->refs))
        return;

    for (size_t i = 0; i < tree->n; i++)
        for (size_t k = 0; k < tree->v[i].route.matchers.n; k++)
            regex_release(tree->v[i].route.matchers.v[k].re);
    map_deinit(&tree->pages);
    mem_free(tree->v);
    arena_deinit(&tree->arena);
    mem_free(tree);
}

size_t route_tree_count(const struct route_tree *tree)
{
    return tree->n;
}

size_t route_tree_count_all(const struct route_tree *tree)
{
    return tree->n + tree->derived_count;
}

struct notification_origin route_notification_origin(const struct route *route)
{
    route = route_role(route);
    return (struct notification_origin){
        .step = route->step,
        .step_after_ms = route->step_after_ms,
        .escalated_from = route->escalated_from,
        .failed_receiver = route->kind == ROUTE_FALLBACK ? route->primary->receiver : STR_EMPTY,
    };
}

const struct route *route_tree_at(const struct route_tree *tree, size_t index)
{
    ASSERT(index < tree->n + tree->derived_count);
    return index < tree->n ? &tree->v[index].route : tree->derived[index - tree->n];
}

struct labels route_group_labels(struct arena *arena, const struct route *route,
                                 struct labels labels)
{
    if (route->group_by_all)
        return labels;
    struct label *v = arena_alloc_array(arena, route->group_by_count, sizeof *v);
    size_t n = 0, k = 0;
    for (size_t i = 0; i < route->group_by_count; i++) { /* Both lists are sorted by name. */
        while (k < labels.n && str_cmp(labels.v[k].name, route->group_by[i]) < 0)
            k++;
        if (k < labels.n && str_eq(labels.v[k].name, route->group_by[i]))
            v[n++] = labels.v[k];
    }
    const struct labels grouped = { v, n };

    /* A built-in alert gets a group of its own. An alert that joined it would wait for
     * group_interval, where Alertmanager would create a group and wait only for group_wait. */
    const struct label name = { STR("alertname"), labels_get(labels, STR("alertname")) };
    if (builtin_alert_has_name(name.value))
        return labels_merge(arena, grouped, (struct labels){ &name, 1 });
    return grouped;
}

void route_group_key_write(struct buf *out, const struct route *route, struct labels group_labels)
{
    buf_str(out, route->key);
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

struct str route_derivation_of_key(struct str key)
{
    size_t start = key.n, end = key.n;
    bool quoted = false;
    for (size_t i = 0; i < end; i++) {
        if (quoted && key.p[i] == '\\')
            i++;
        else if (key.p[i] == '"')
            quoted = !quoted;
        else if (!quoted && i > 0 && key.p[i - 1] == '}' && key.p[i] == ':')
            end = i;
        else if (!quoted && i > 0 && key.p[i - 1] == '}' && start == key.n &&
                 (str_starts(str_from(key, i), key_suffixes[ROUTE_ESCALATION]) ||
                  str_starts(str_from(key, i), key_suffixes[ROUTE_FALLBACK]) ||
                  str_starts(str_from(key, i), key_suffixes[ROUTE_MEMBER])))
            start = i;
    }
    return start < end ? str_sub(key, start, end - start) : STR_EMPTY;
}

struct labels route_labels_of_key(struct arena *arena, struct str group_key)
{
    size_t start = 0;
    for (bool quoted = false; start < group_key.n; start++) {
        if (quoted && group_key.p[start] == '\\')
            start++;
        else if (group_key.p[start] == '"')
            quoted = !quoted;
        else if (!quoted && start > 1 && str_starts(str_from(group_key, start - 2), STR("}:{")))
            break;
    }

    struct matchers parsed;
    struct err err = { 0 };
    if (start >= group_key.n || !matchers_parse(arena, MATCHER_UTF8, str_from(group_key, start),
                                                &parsed, /*notice=*/NULL, &err))
        return (struct labels){ 0 };
    struct label *labels = arena_alloc_array(arena, parsed.n, sizeof *labels);
    const size_t count = parsed.n;
    for (size_t i = 0; i < count; i++)
        labels[i] = (struct label){ arena_str(arena, parsed.v[i].name),
                                    arena_str(arena, parsed.v[i].value) };
    matchers_deinit(&parsed);
    return labels_normalize(labels, count);
}

struct notify_schedule route_schedule(const struct route *route)
{
    return (struct notify_schedule){ route->active, route->mute, route->active_count,
                                     route->mute_count };
}

bool route_is_open_at(const struct route *route, struct wire_time at)
{
    return notify_schedule_at(route_schedule(route), at, /*arena=*/NULL, /*names=*/NULL) ==
           SCHEDULE_OPEN;
}

int64_t route_flush_timeout_ms(const struct route *route)
{
    const int64_t timeout_min_ms = 10000; /* As in Alertmanager. */
    return route->group_interval_ms > timeout_min_ms ? route->group_interval_ms : timeout_min_ms;
}
