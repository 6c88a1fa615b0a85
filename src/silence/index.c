/* The index from labels to silences. The code maintains these invariants:
 *
 * - X1: Each matcher set of an indexed entry is filed under the value of one exact matcher, under
 *   each literal of one finite regular expression, or in `rest`. Among several candidates, the
 *   matcher with the shortest lists is used.
 * - X2: Lists are keyed by a hash of name and value, so a lookup must verify each set that it
 *   finds.
 * - X3: Empty lists are removed.
 * - X4: An entry knows its positions, so removal takes constant time. A client that creates the
 *   same silence repeatedly can produce a list of 100,000 entries. */
#include "silence/store_int.h"

#include "base/mem.h"
#include "model/matcher_effort.h"

/* A regular expression with more literals is not indexed. */
static const size_t LITERALS_MAX = 256;

static uint64_t key_of(struct str name, struct str value)
{
    return str_hash(value, str_hash(name, 0));
}

size_t silence_matcher_values(const struct matcher *m, const struct str **values)
{
    if (m->op == MATCH_EQ && m->value.n) {
        *values = &m->value;
        return 1;
    }
    if (m->op != MATCH_RE || !m->re || regex_matches_empty(m->re))
        return 0;
    size_t n = regex_literals(m->re, values);
    return n <= LITERALS_MAX ? n : 0;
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
        const struct str *values;
        size_t count = silence_matcher_values(&set->v[i], &values), size = 0;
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

static struct index_list *list_get(struct index *x, uint64_t key)
{
    struct index_list *l = map64_get(&x->lists, key);
    if (!l) {
        l = MEM_NEW(struct index_list);
        l->key = key;
        map64_put(&x->lists, key, l);
    }
    return l;
}

void silence_index_add(struct index *x, struct entry *e)
{
    if (e->positions_count || e->value->inert)
        return;

    for (size_t set = 0; set < e->value->sets_count; set++) {
        const struct matcher *m = best_matcher(x, &e->value->sets[set]);
        const struct str *values;
        size_t n = m ? silence_matcher_values(m, &values) : 1;
        e->positions =
            mem_realloc_array(e->positions, e->positions_count + n, sizeof *e->positions);
        for (size_t i = 0; i < n; i++)
            list_add(m ? list_get(x, key_of(m->name, values[i])) : &x->rest, e, set,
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
        if (l->n == 0 && l != &x->rest) {
            map64_remove(&x->lists, l->key);
            mem_free(l->v);
            mem_free(l);
        }
    }

    mem_free(e->positions);
    e->positions = NULL;
    e->positions_count = 0;
}

static size_t match_list(const struct index_list *l, struct labels ls,
                         void (*visit)(void *arg, struct entry *e), void *arg)
{
    for (size_t i = 0; i < l->n; i++) {
        const struct silence *s = l->v[i].entry->value;
        if (matchers_match_bounded(&s->sets[l->v[i].set], ls, s->sets_count))
            visit(arg, l->v[i].entry);
    }
    return l->n;
}

size_t silence_index_match(const struct index *x, struct labels ls,
                           void (*visit)(void *arg, struct entry *e), void *arg)
{
    size_t examined = match_list(&x->rest, ls, visit, arg);
    for (size_t i = 0; x->lists.count && i < ls.n; i++) {
        const struct index_list *l = map64_get(&x->lists, key_of(ls.v[i].name, ls.v[i].value));
        if (l)
            examined += match_list(l, ls, visit, arg);
    }
    return examined;
}
