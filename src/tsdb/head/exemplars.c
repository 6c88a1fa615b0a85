/* Exemplar storage: one circular buffer for all series, in which the entries of each series form a
 * linked list.
 *
 * - E1: Entries are identified by their index in the buffer. A series records its oldest and newest
 *   entry, and each entry links to its neighbors.
 * - E2: The buffer is filled in order of arrival, but the list of a series is in time order. An
 *   exemplar that arrives late, within the out-of-order window, is inserted at its position in the
 *   list.
 *
 * One lock (rank 45) protects the buffer. Labels are copied, so memory is bounded by the capacity
 * and the limit of 128 label characters per exemplar. */
#include "tsdb/head/head_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/refcount.h"
#include "model/storage/interrupt.h"

#define NONE SIZE_MAX

struct ring_series {
    struct refcount refs; /* The buffer holds one reference, and so does each running query. */
    struct labels labels; /* Owned. */
    struct buf key;
    size_t oldest, newest;
};
struct ring_entry {
    struct exemplar e;          /* The entry owns the labels. */
    struct ring_series *series; /* NULL if the entry is unused. */
    size_t prev, next;          /* The neighbors in the series' list, or NONE. */
};
struct exemplar_ring {
    struct mutex lock;
    struct ring_entry *v;
    size_t max, at, count;
    struct map by_labels; /* Maps ring_series.key to its struct ring_series. */
};

struct exemplar_ring *exemplar_ring_new(size_t max)
{
    struct exemplar_ring *r = MEM_NEW(struct exemplar_ring);
    mutex_init(&r->lock);
    r->max = max;
    r->v = mem_alloc_array(max, sizeof *r->v);
    return r;
}

static void ring_series_release(struct ring_series *s)
{
    if (!refcount_release(&s->refs))
        return;
    labels_free(s->labels);
    buf_deinit(&s->key);
    mem_free(s);
}

static void free_entries(struct exemplar_ring *r)
{
    struct ring_series *s;
    for (size_t i = 0; (s = map_next(&r->by_labels, &i)) != NULL;)
        ring_series_release(s);
    map_deinit(&r->by_labels);
    for (size_t i = 0; i < r->count; i++)
        labels_free(r->v[i].e.labels);
    mem_free(r->v);
}

void exemplar_ring_free(struct exemplar_ring *r)
{
    free_entries(r);
    mutex_deinit(&r->lock);
    mem_free(r);
}

size_t exemplar_ring_max(struct exemplar_ring *r)
{
    mutex_lock(&r->lock);
    size_t max = r->max;
    mutex_unlock(&r->lock);
    return max;
}

size_t exemplar_ring_count(struct exemplar_ring *r)
{
    mutex_lock(&r->lock);
    size_t n = r->count;
    mutex_unlock(&r->lock);
    return n;
}

static void make_key(struct labels ls, struct buf *out)
{
    for (size_t i = 0; i < ls.n; i++) {
        buf_str(out, ls.v[i].name);
        buf_byte(out, '\xff');
        buf_str(out, ls.v[i].value);
        buf_byte(out, '\xff');
    }
}

static struct ring_series *find_series(struct exemplar_ring *r, struct labels series)
{
    struct buf key = { 0 };
    make_key(series, &key);
    struct ring_series *s = map_get(&r->by_labels, buf_view(&key));
    buf_deinit(&key);
    return s;
}

/* Compares e with the newest exemplar of its series. Exemplars with equal timestamps are ordered by
 * value and then by label fingerprint. */
static enum append_status check_exemplar(struct exemplar_ring *r, struct labels series,
                                         const struct exemplar *e, int64_t window_ms)
{
    const struct ring_series *s = find_series(r, series);
    if (!s)
        return APPEND_OK;

    ASSERT(r->v[s->newest].series == s); /* E1 */
    const struct exemplar *newest = &r->v[s->newest].e;
    bool same_value = f64_bits(newest->value) == f64_bits(e->value);
    bool same_labels = labels_eq(newest->labels, e->labels);
    if (same_labels && same_value && (newest->t == e->t || !e->has_t))
        return APPEND_EXEMPLAR_DUPLICATE;

    if ((e->t < newest->t && e->t <= newest->t - window_ms) ||
        (e->t == newest->t && e->value < newest->value) ||
        (e->t == newest->t && e->value == newest->value &&
         labels_fingerprint(e->labels) < labels_fingerprint(newest->labels)))
        return APPEND_EXEMPLAR_OUT_OF_ORDER;
    return APPEND_OK;
}

enum append_status exemplar_ring_check(struct exemplar_ring *r, struct labels series,
                                       const struct exemplar *e, int64_t window_ms)
{
    mutex_lock(&r->lock);
    enum append_status s = check_exemplar(r, series, e, window_ms);
    mutex_unlock(&r->lock);
    return s;
}

/* Frees the entry that is about to be overwritten, and its series if it has no other entries. */
static void evict(struct exemplar_ring *r, struct ring_entry *old)
{
    struct ring_series *s = old->series;
    if (!s)
        return;

    /* A used entry is overwritten only when the buffer is full (E2). */
    ASSERT(r->count == r->max);
    *(old->prev == NONE ? &s->oldest : &r->v[old->prev].next) = old->next;
    *(old->next == NONE ? &s->newest : &r->v[old->next].prev) = old->prev;
    ASSERT((s->oldest == NONE) == (s->newest == NONE)); /* E1 */

    if (s->oldest == NONE) {
        map_remove(&r->by_labels, buf_view(&s->key));
        ring_series_release(s);
    }

    labels_free(old->e.labels);
    old->series = NULL;
    r->count--;
}

/* Returns the newest entry of the series at or before t, or NONE. */
static size_t find_predecessor(const struct exemplar_ring *r, const struct ring_series *s,
                               int64_t t)
{
    size_t at = s ? s->newest : NONE;
    while (at != NONE && r->v[at].e.t > t)
        at = r->v[at].prev;
    return at;
}

static struct ring_series *get_or_create_series(struct exemplar_ring *r, struct labels series)
{
    struct ring_series *s = find_series(r, series);
    if (s)
        return s;
    s = MEM_NEW(struct ring_series);
    refcount_init(&s->refs);
    s->labels = labels_dup(series);
    s->oldest = s->newest = NONE;
    make_key(series, &s->key);
    map_put(&r->by_labels, buf_view(&s->key), s);
    return s;
}

/* Inserts a copy of e. Returns false if the series has an exemplar with the same timestamp that is
 * not its newest. */
static bool insert_exemplar(struct exemplar_ring *r, struct labels series, const struct exemplar *e)
{
    ASSERT(r->at < r->max);
    struct ring_entry *at = &r->v[r->at];
    struct ring_series *s = find_series(r, series);
    size_t before = find_predecessor(r, s, e->t);
    if (before != NONE && before != s->newest && r->v[before].e.t == e->t)
        return false;

    /* Eviction may free the series or the predecessor, so both are looked up again. */
    evict(r, at);
    s = get_or_create_series(r, series);
    before = find_predecessor(r, s, e->t);

    at->prev = before;
    at->next = before == NONE ? s->oldest : r->v[before].next;
    ASSERT(at->next == NONE || r->v[at->next].e.t > e->t); /* E2 */
    *(before == NONE ? &s->oldest : &r->v[before].next) = r->at;
    *(at->next == NONE ? &s->newest : &r->v[at->next].prev) = r->at;

    at->e = *e;
    at->e.has_t = true;
    at->e.labels = labels_dup(e->labels);
    at->series = s;

    r->at = (r->at + 1) % r->max;
    r->count++;
    return true;
}

bool exemplar_ring_add(struct exemplar_ring *r, struct labels series, const struct exemplar *e,
                       int64_t window_ms)
{
    mutex_lock(&r->lock);
    bool added = r->max && check_exemplar(r, series, e, window_ms) == APPEND_OK &&
                 insert_exemplar(r, series, e);
    mutex_unlock(&r->lock);
    return added;
}

/* Returns the i-th entry in order of arrival. */
static const struct ring_entry *entry_at(const struct exemplar_ring *r, size_t i)
{
    ASSERT(i < r->count && r->count <= r->max);
    return &r->v[(r->at + r->max - r->count + i) % r->max];
}

void exemplar_ring_resize(struct exemplar_ring *r, size_t max)
{
    mutex_lock(&r->lock);
    if (max != r->max) {
        struct exemplar_ring old = {
            .v = r->v, .max = r->max, .at = r->at, .count = r->count, .by_labels = r->by_labels
        };

        r->v = mem_alloc_array(max, sizeof *r->v);
        r->max = max;
        r->at = r->count = 0;
        r->by_labels = (struct map){ 0 };

        for (size_t i = old.count > max ? old.count - max : 0; i < old.count; i++)
            (void)insert_exemplar(r, entry_at(&old, i)->series->labels, &entry_at(&old, i)->e);
        free_entries(&old);
    }
    mutex_unlock(&r->lock);
}

void exemplar_ring_walk(struct exemplar_ring *r, exemplar_visit *visit, void *arg)
{
    mutex_lock(&r->lock);
    for (size_t i = 0; i < r->count; i++)
        visit(arg, entry_at(r, i)->series->labels, &entry_at(r, i)->e);
    mutex_unlock(&r->lock);
}

static int by_labels(const void *x, const void *y)
{
    const struct exemplar_series *a = x, *b = y;
    return labels_cmp_prometheus(a->labels, b->labels);
}

static bool matches_any(const struct matchers *sets, size_t n, struct labels ls)
{
    for (size_t i = 0; i < n; i++) {
        if (matchers_match(&sets[i], ls))
            return true;
    }
    return false;
}

static bool select_series(struct exemplar_ring *r, const struct ring_series *s, int64_t mint,
                          int64_t maxt, struct arena *a, struct exemplar_series *out)
{
    size_t n = 0, k = 0;
    for (size_t at = s->oldest; at != NONE; at = r->v[at].next)
        n += r->v[at].e.t >= mint && r->v[at].e.t <= maxt;
    if (n == 0)
        return true;

    struct exemplar *v = arena_try_alloc_array(a, n, sizeof *v);
    if (!v)
        return false;

    for (size_t at = s->oldest; at != NONE; at = r->v[at].next) {
        const struct exemplar *e = &r->v[at].e;
        if (e->t < mint || e->t > maxt)
            continue;
        v[k] = *e;
        v[k++].labels = labels_copy(a, e->labels);
    }
    ASSERT(k == n);
    *out = (struct exemplar_series){ .labels = labels_copy(a, s->labels), .v = v, .n = n };
    return true;
}

bool exemplar_ring_select(struct exemplar_ring *r, const struct matchers *sets, size_t sets_count,
                          int64_t mint, int64_t maxt, struct arena *a, struct exemplar_series **out,
                          size_t *n, struct err *err)
{
    /* Matching can take long and scrapes need the lock, so it works on a snapshot of the series. */
    mutex_lock(&r->lock);
    const size_t count = r->by_labels.count;
    struct ring_series **snapshot = mem_alloc_array(count, sizeof(struct ring_series *));
    for (size_t i = 0, cursor = 0; i < count; i++) {
        snapshot[i] = map_next(&r->by_labels, &cursor);
        refcount_retain(&snapshot[i]->refs);
    }
    mutex_unlock(&r->lock);

    *n = 0;
    *out = arena_try_alloc_array(a, count, sizeof **out);
    bool fits = *out != NULL, interrupted = false;
    for (size_t i = 0; fits && !interrupted && i < count; i++) {
        interrupted = !storage_may_continue(err);
        if (!matches_any(sets, sets_count, snapshot[i]->labels))
            continue;

        struct exemplar_series selected = { .n = 0 };
        mutex_lock(&r->lock);
        const struct ring_series *current = map_get(&r->by_labels, buf_view(&snapshot[i]->key));
        fits = !current || select_series(r, current, mint, maxt, a, &selected);
        mutex_unlock(&r->lock);
        if (selected.n)
            (*out)[(*n)++] = selected;
    }

    for (size_t i = 0; i < count; i++)
        ring_series_release(snapshot[i]);
    mem_free(snapshot);
    if (!fits)
        return err_set(err, ERR_LIMIT, "too many series: the query's memory is full");
    mem_sort(*out, *n, sizeof **out, by_labels);
    return !interrupted;
}
