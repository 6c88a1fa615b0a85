/* The index from labels to silences. The code maintains these invariants:
 *
 * - X1: Each matcher set of an indexed entry is filed under the value of one exact matcher, under
 *   each literal of one finite regular expression, under the literal prefix of another one, or in `rest`. Among several candidates, the
 *   matcher with the shortest lists is used.
 * - X2: Lists are keyed by a hash of name and value, so a lookup must verify each set that it
 *   finds.
 * - X3: Empty lists are removed.
 * - X4: An entry knows its positions, so removal takes constant time. A client that creates the
 *   same silence repeatedly can produce a list of 100,000 entries. */
#include "silence/store_int.h"

#include "base/mem.h"

static uint64_t key_of(struct str name, struct str value)
{
    return str_hash(value, str_hash(name, 0));
}

/* Sets *texts to the values or the prefix in keys, and returns their number. */
static size_t key_texts(const struct matcher_keys *keys, const struct str **texts)
{
    *texts = keys->values_count ? keys->values : &keys->prefix;
    return keys->values_count ? keys->values_count : keys->prefix.n > 0;
}

void silence_index_deinit(struct index *x)
{
    ASSERT(x->lists.count == 0 && x->rest.n == 0); /* X3 */
    map64_deinit(&x->lists);
    mem_free(x->rest.v);
}

static void list_add(struct index_list *l, struct entry *e, size_t set, size_t position)
{
    if (l->n == l->capacity) {
        l->capacity = l->capacity ? mem_grow(l->capacity, l->n + 1) : 1;
        l->v = mem_realloc_array(l->v, l->capacity, sizeof *l->v);
    }
    e->positions[position] = (struct index_position){ l, l->n };
    l->v[l->n++] = (struct index_ref){ e, set, position };
}

/* Removes an element by moving the last one into its position. */
static void list_remove(struct index_list *l, size_t at)
{
    ASSERT(at < l->n); /* X4 */
    struct index_ref last = l->v[--l->n];
    l->v[at] = last;
    last.entry->positions[last.position].at = at;
}

/* Returns the indexable matcher with the shortest lists, or NULL if the set has none. */
static const struct matcher *best_matcher(const struct index *x, const struct matchers *set)
{
    const struct matcher *best = NULL;
    size_t best_size = SIZE_MAX;
    for (size_t i = 0; i < set->n; i++) {
        const struct matcher_keys keys = matcher_keys_of(&set->v[i]);
        const struct str *values;
        size_t count = key_texts(&keys, &values), size = 0;
        for (size_t k = 0; k < count; k++) {
            const struct index_list *l = map64_get(&x->lists, key_of(set->v[i].name, values[k]));
            size += 1 + (l ? l->n : 0);
        }
        if (count && size < best_size) {
            best_size = size;
            best = &set->v[i];
        }
    }
    return best;
}

/* Returns the list for a key, creating it if necessary. prefix_bytes is 0 for an exact value. */
static struct index_list *list_get(struct index *x, uint64_t key, size_t prefix_bytes)
{
    struct index_list *l = map64_get(&x->lists, key);
    if (!l) {
        l = MEM_NEW(struct index_list);
        l->key = key;
        map64_put(&x->lists, key, l);
    }

    if (prefix_bytes && !l->prefix_bytes) {
        l->prefix_bytes = prefix_bytes;
        x->prefix_lists[prefix_bytes]++;
        x->prefix_lengths |= UINT64_C(1) << prefix_bytes;
    }
    return l;
}

static void list_free(struct index *x, struct index_list *l)
{
    if (l->prefix_bytes && --x->prefix_lists[l->prefix_bytes] == 0)
        x->prefix_lengths &= ~(UINT64_C(1) << l->prefix_bytes);
    map64_remove(&x->lists, l->key);
    mem_free(l->v);
    mem_free(l);
}

void silence_index_add(struct index *x, struct entry *e)
{
    if (e->positions_count || e->value->inert)
        return;

    for (size_t set = 0; set < e->value->sets_count; set++) {
        const struct matcher *m = best_matcher(x, &e->value->sets[set]);
        const struct matcher_keys keys = m ? matcher_keys_of(m) : (struct matcher_keys){ 0 };
        const struct str *values = NULL;
        size_t n = m ? key_texts(&keys, &values) : 1;
        e->positions =
            mem_realloc_array(e->positions, e->positions_count + n, sizeof *e->positions);
        for (size_t i = 0; i < n; i++)
            list_add(m ? list_get(x, key_of(m->name, values[i]), keys.prefix.n) : &x->rest, e, set,
                     e->positions_count++);
    }
    ASSERT(e->positions_count >= e->value->sets_count && e->positions_count > 0); /* X1 */
}

void silence_index_remove(struct index *x, struct entry *e)
{
    for (size_t i = 0; i < e->positions_count; i++) {
        struct index_list *l = e->positions[i].list;
        ASSERT(l->v[e->positions[i].at].entry == e); /* X4 */
        list_remove(l, e->positions[i].at);
        if (l->n == 0 && l != &x->rest)
            list_free(x, l);
    }

    mem_free(e->positions);
    e->positions = NULL;
    e->positions_count = 0;
}

/* Visits the sets of a list, which may be NULL, and returns its length. */
static size_t visit_list(const struct index_list *l,
                         void (*visit)(void *arg, struct entry *e, size_t set), void *arg)
{
    for (size_t i = 0; l && i < l->n; i++)
        visit(arg, l->v[i].entry, l->v[i].set);
    return l ? l->n : 0;
}

size_t silence_index_visit(const struct index *x, struct labels ls,
                           void (*visit)(void *arg, struct entry *e, size_t set), void *arg)
{
    size_t examined = visit_list(&x->rest, visit, arg);
    for (size_t i = 0; x->lists.count && i < ls.n; i++) {
        struct str name = ls.v[i].name, value = ls.v[i].value;
        examined += visit_list(map64_get(&x->lists, key_of(name, value)), visit, arg);

        /* A prefix that equals the whole value has the key of that value. */
        for (uint64_t lengths = x->prefix_lengths; lengths; lengths &= lengths - 1) {
            size_t n = (size_t)__builtin_ctzll(lengths);
            if (n >= value.n)
                break;
            const struct index_list *l = map64_get(&x->lists, key_of(name, str_sub(value, 0, n)));
            if (l && l->prefix_bytes)
                examined += visit_list(l, visit, arg);
        }
    }
    return examined;
}
