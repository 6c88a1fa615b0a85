/* Initializes and frees the head, creates and looks up its series, and tracks its time range.
 *
 * - H1: A series struct never moves, and its memory is never used for anything else: slots are
 *   reused and segments are not freed. A stale reference can therefore be dereferenced safely and
 *   recognized.
 * - H2: Labels, postings and slots change only under the index lock, held for writing. Samples
 *   change under the stripe lock of their series.
 * - H3: mint and maxt cover all in-order samples in memory. min_valid is the start of the in-order
 *   data that is not in a block. In an empty head, mint is INT64_MAX and maxt is INT64_MIN. In
 *   agent mode, samples may be older than mint until the next truncation.
 * - H4: series_bytes is the sum of series_charged_bytes() over all series and the bytes of the index.
 *   It is an estimate that depends only on the series and not on the state of their chunks, so that
 *   appending a float needs no accounting and replay arrives at the same sum.
 *
 * The head holds at most SERIES_SEGMENTS * SERIES_PER_SEGMENT series at a time. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"

/* A series needs its struct, a full open chunk, the list of its chunks, and entries in the lookup
 * tables and in the cache of its writer. A label needs a pair number and a posting. */
#define SERIES_BYTES 512
#define LABEL_BYTES  14

void head_init(struct head *h, const struct tsdb_options *o, struct str dir)
{
    ASSERT(o->block_ms > 0);
    memset(h, 0, sizeof *h);
    h->fs = o->fs;
    h->o = *o;
    path_set(&h->dir, "%.*s", STR_ARG(dir));

    atomic_init(&h->mint, TIME_NONE_MIN);
    atomic_init(&h->maxt, TIME_NONE_MAX);
    atomic_init(&h->min_valid, INT64_MIN);
    atomic_init(&h->ooo_mint, TIME_NONE_MIN);
    atomic_init(&h->ooo_maxt, TIME_NONE_MAX);
    atomic_init(&h->ooo_window, o->out_of_order_ms);
    h->truncate_pending = INT64_MIN;
    h->next_ref = 1;
    h->budget.memory = o->memory;

    isolation_init(&h->isolation);
    rwlock_init_preferring_writers(&h->index_lock);
    mutex_init(&h->pools_lock);
    rwlock_init(&h->committing);
    change_log_init(&h->changes);
    pool_init(&h->pool);
    memindex_init(&h->index);
    h->index.source.lock = &h->index_lock;
    select_cache_init(&h->select_cache);
    recents_init(&h->recents);
    for (size_t i = 0; i < STRIPES; i++)
        mutex_init(&h->stripes[i].lock);
    h->exemplars = exemplar_ring_new(o->exemplars_max);
}

void series_extra_free(struct series_extra *x)
{
    if (!x)
        return;
    histogram_chunk_deinit(&x->histogram);
    raw_samples_deinit(&x->ooo);
    arena_deinit(&x->ooo_memory);
    mem_free(x->ooo_chunks);
    intervals_deinit(&x->deleted);
    mem_free(x->metadata);
    mem_free(x);
}

/* ---- memory for series structs ---- */

#define SEGMENT_BYTES     (SERIES_PER_SEGMENT * sizeof(struct head_series))
#define SEGMENTS_PER_HUGE (MEM_HUGE_BYTES / SEGMENT_BYTES)
/* From this many segments on, an unused huge page wastes at most an eighth of their memory. */
#define SEGMENTS_LARGE 64

/* Allocates a segment of series structs. They are accessed in random order, so they are placed in
 * huge pages. In a small head, a page is converted only once it is full. */
static void add_segment(struct head *h, size_t segment)
{
    /* Segments are created in order and never freed (H1). */
    ASSERT(segment == 0 || h->segments[segment - 1]);
    bool opens = segment % SEGMENTS_PER_HUGE == 0, fills = (segment + 1) % SEGMENTS_PER_HUGE == 0;
    struct head_series *s = opens ? mem_alloc_aligned(MEM_HUGE_BYTES, MEM_HUGE_BYTES)
                                  : h->segments[segment - 1] + SERIES_PER_SEGMENT;
    if (segment < SEGMENTS_LARGE ? fills : opens)
        mem_make_huge(opens ? s : h->segments[segment + 1 - SEGMENTS_PER_HUGE]);
    memset(s, 0, SEGMENT_BYTES);
    h->segments[segment] = s;
}

/* ---- lifecycle ---- */

void head_deinit(struct head *h)
{
    for (uint32_t slot = 0, n = head_slots(h); slot < n; slot++) {
        struct head_series *s = head_at(h, slot);
        series_extra_free(s->extra);
        if (s->full_capacity * sizeof *s->full > POOL_BLOCK_MAX)
            pool_free(&h->pool, s->full, s->full_capacity * sizeof *s->full);
        if (s->labels_count * sizeof *s->labels > POOL_BLOCK_MAX)
            pool_free(&h->pool, s->labels, s->labels_count * sizeof *s->labels);
    }

    while (h->garbage) {
        struct garbage *g = h->garbage;
        h->garbage = g->next;
        mem_free(g->slots);
        mem_free(g);
    }

    if (h->has_wal)
        wal_close(&h->wal);
    if (h->has_wbl)
        wal_close(&h->wbl);
    wal_times_deinit(&h->checkpoint_times);
    if (h->mapper.fs)
        mapper_close(&h->mapper);

    head_appenders_free(h);
    exemplar_ring_free(h->exemplars);
    for (size_t i = 0; i < SERIES_SEGMENTS; i += SEGMENTS_PER_HUGE)
        mem_free(h->segments[i]);
    for (size_t i = 0; i < STRIPES; i++) {
        mem_free(h->stripes[i].old);
        mutex_deinit(&h->stripes[i].lock);
    }

    mem_free(h->free_slots);
    mem_free(h->pending_deletion);
    map64_deinit(&h->kept_refs);
    series_budget_deinit(&h->budget);
    select_cache_deinit(&h->select_cache);
    recents_deinit(&h->recents);
    memindex_deinit(&h->index);
    mem_free(h->pairs);
    pool_deinit(&h->pool);

    isolation_deinit(&h->isolation);
    rwlock_deinit(&h->index_lock);
    mutex_deinit(&h->pools_lock);
    rwlock_deinit(&h->committing);
    change_log_deinit(&h->changes);
    path_deinit(&h->dir);
}

/* ---- times ---- */

static void atomic_lower(_Atomic int64_t *t, int64_t v)
{
    int64_t was = atomic_load_explicit(t, memory_order_relaxed);
    while (v < was && !atomic_compare_exchange_weak_explicit(t, &was, v, memory_order_relaxed,
                                                             memory_order_relaxed))
        ;
}

static void atomic_raise(_Atomic int64_t *t, int64_t v)
{
    int64_t was = atomic_load_explicit(t, memory_order_relaxed);
    while (v > was && !atomic_compare_exchange_weak_explicit(t, &was, v, memory_order_relaxed,
                                                             memory_order_relaxed))
        ;
}

void head_observe_times(struct head *h, int64_t mint, int64_t maxt)
{
    atomic_lower(&h->mint, mint);
    atomic_raise(&h->maxt, maxt);
}

void head_observe_ooo_times(struct head *h, int64_t mint, int64_t maxt)
{
    ASSERT(mint <= maxt);
    atomic_lower(&h->ooo_mint, mint);
    atomic_raise(&h->ooo_maxt, maxt);
}

bool head_is_empty(struct head *h)
{
    return time_load(&h->mint) == TIME_NONE_MIN;
}

bool head_is_compactable(struct head *h)
{
    int64_t mint = time_load(&h->mint), maxt = time_load(&h->maxt);
    return mint != TIME_NONE_MIN && maxt > mint && maxt - mint > h->o.block_ms / 2 * 3;
}

int64_t head_lowest(struct head *h)
{
    int64_t valid = time_load(&h->min_valid), maxt = time_load(&h->maxt);
    if (maxt == TIME_NONE_MAX || maxt < INT64_MIN + h->o.block_ms)
        return valid;
    int64_t recent = maxt - h->o.block_ms / 2;
    return recent > valid ? recent : valid;
}

/* ---- series ---- */

struct series_extra *series_extra(struct head_series *s)
{
    if (!s->extra) {
        s->extra = MEM_NEW(struct series_extra);
        s->extra->flushed_maxt = INT64_MIN;
        arena_init(&s->extra->ooo_memory, ARENA_NO_LIMIT);
    }
    return s->extra;
}

uint64_t series_charged_bytes(const struct head_series *s)
{
    return SERIES_BYTES + (uint64_t)s->labels_count * LABEL_BYTES +
           (uint64_t)s->extra_units * EXTRA_UNIT_BYTES;
}

void series_charge_extra(struct head *h, struct head_series *s, size_t bytes)
{
    size_t units = (sizeof(struct series_extra) + bytes + EXTRA_UNIT_BYTES - 1) / EXTRA_UNIT_BYTES;
    units = units < UINT8_MAX ? units : UINT8_MAX;
    if (LIKELY(units <= s->extra_units))
        return;

    atomic_fetch_add(&h->series_bytes, (units - s->extra_units) * EXTRA_UNIT_BYTES);
    s->extra_units = (uint8_t)units;
}

void series_charge_histogram(struct head *h, struct head_series *s, const struct int_histogram *ih,
                             const struct float_histogram *fh)
{
    /* The encoder keeps a value and a delta for each bucket, besides the encoded samples. */
    const size_t buckets = ih ? ih->positive.deltas_count + ih->negative.deltas_count
                              : fh->positive.buckets_count + fh->negative.buckets_count;
    series_charge_extra(h, s, HISTOGRAM_CHUNK_BYTES + 32 * buckets);
}

static bool same_labels(const struct head *h, const struct head_series *s, struct labels ls)
{
    if (s->labels_count != ls.n)
        return false;
    for (size_t i = 0; i < ls.n; i++) {
        const struct sym_pair pair = series_pair(h, s, i);
        if (!str_eq(memindex_text(&h->index, pair.value), ls.v[i].value) ||
            !str_eq(memindex_text(&h->index, pair.name), ls.v[i].name))
            return false;
    }
    return true;
}

static struct head_series *find_series(const struct head *h, struct labels ls, uint32_t hash,
                                       uint32_t *slot)
{
    size_t cursor = 0;
    for (uint32_t at; (at = memindex_candidate(&h->index, hash, &cursor)) != 0;) {
        struct head_series *s = head_at(h, at - 1);
        if (s->hash == hash && same_labels(h, s, ls)) {
            *slot = at - 1;
            return s;
        }
    }
    return NULL;
}

/* Allocates a slot, reusing a free one if possible. Returns false if the series limit is reached.
 */
static bool alloc_slot(struct head *h, uint32_t *slot)
{
    if (h->free_count) {
        *slot = h->free_slots[--h->free_count];
        return true;
    }

    *slot = head_slots(h);
    if (*slot == SERIES_SEGMENTS * SERIES_PER_SEGMENT)
        return false;
    if (!h->segments[*slot / SERIES_PER_SEGMENT])
        add_segment(h, *slot / SERIES_PER_SEGMENT);
    atomic_store_explicit(&h->slots_count, *slot + 1, memory_order_release);
    return true;
}

/* Creates a series, or returns NULL if a limit is reached. The caller holds the index lock for
 * writing. */
static struct head_series *create_series(struct head *h, struct labels ls, uint32_t hash,
                                         uint64_t ref, uint32_t *slot)
{
    size_t got;
    if (ls.n > UINT16_MAX || h->index.next_id >= UINT32_MAX - 1 || !alloc_slot(h, slot))
        return NULL;

    struct head_series *s = head_at(h, *slot);
    ASSERT(s->ref == 0 && !s->labels); /* The slot must be unused (H1). */
    uint64_t own_ref = ref ? ref : h->next_ref;
    if (own_ref >= h->next_ref)
        h->next_ref = own_ref + 1;

    const uint64_t index_bytes = h->index.bytes;
    MEM_RESERVE(h->pairs, h->pairs_capacity, ls.n);
    memindex_intern(&h->index, ls, h->pairs);
    s->labels = pool_alloc(&h->pool, ls.n * sizeof *s->labels, &got);
    s->labels_count = (uint16_t)ls.n;
    s->hash = hash;
    s->unlogged_by = UNLOGGED_UNASSIGNED;

    s->id = memindex_add(&h->index, *slot, hash, h->pairs, ls.n);
    memindex_hold_numbers(&h->index, h->pairs, ls.n, s->labels);
    __atomic_store_n(&s->ref, own_ref, __ATOMIC_RELEASE);
    atomic_store_explicit(&s->state, SERIES_LIVE, memory_order_release);

    atomic_fetch_add(&h->series_bytes, series_charged_bytes(s) + h->index.bytes - index_bytes);
    h->series_count++;
    gauge_set(&h->stats.series, (double)h->series_count);
    counter_add_shared(&h->stats.series_created, 1);
    return s;
}

struct head_series *head_series_get(struct head *h, struct labels ls, uint64_t ref, bool make,
                                    bool *created, uint32_t *slot)
{
    ASSERT(make || ref == 0);
    uint32_t hash = labels_hash32(ls);
    *created = false;

    rwlock_read_lock(&h->index_lock);
    struct head_series *s = find_series(h, ls, hash, slot);
    rwlock_read_unlock(&h->index_lock);
    if (s || !make)
        return s;

    /* Look the series up again, because another thread may have created it while the lock was
     * released. */
    rwlock_write_lock(&h->index_lock);
    s = find_series(h, ls, hash, slot);
    if (!s) {
        s = create_series(h, ls, hash, ref, slot);
        *created = s != NULL;
    }
    rwlock_write_unlock(&h->index_lock);
    return s;
}

static struct series_origin origin_of(const struct append_options *o, struct labels ls)
{
    if (o->source)
        return (struct series_origin){ o->source, o->is_essential ? MEMORY_RULES : MEMORY_SERIES };

    uint64_t source = 0;
    for (size_t i = 0; i < ls.n; i++) {
        if (str_eq(ls.v[i].name, STR("job")) || str_eq(ls.v[i].name, STR("instance")))
            source = str_hash(ls.v[i].value, source);
    }
    return (struct series_origin){ source,
                                   o->is_essential ? MEMORY_RULES : MEMORY_RECEIVED_SERIES };
}

struct head_series *head_series_admit(struct head *h, struct labels ls,
                                      const struct append_options *options, uint32_t *slot,
                                      enum append_status *status)
{
    const uint32_t hash = labels_hash32(ls);
    rwlock_read_lock(&h->index_lock);
    struct head_series *s = find_series(h, ls, hash, slot);
    rwlock_read_unlock(&h->index_lock);
    if (s)
        return s;

    const struct series_origin origin = origin_of(options, ls);
    rwlock_write_lock(&h->index_lock);
    const uint64_t used_bytes = head_series_bytes(h), index_bytes = h->index.bytes;
    s = find_series(h, ls, hash, slot); /* Another thread may have created it. */

    const enum memory_verdict verdict =
        s ? MEMORY_GRANT : series_budget_admit(&h->budget, origin, used_bytes);
    if (verdict != MEMORY_GRANT) {
        /* A target or rule tries again by itself. A remote sender needs a status for that. */
        const bool is_retried = verdict == MEMORY_WAIT && origin.class == MEMORY_RECEIVED_SERIES;
        *status = is_retried ? APPEND_MEMORY_BUSY : APPEND_SERIES_CAPPED;
    } else if (!s) {
        s = create_series(h, ls, hash, 0, slot);
        if (s)
            series_budget_charge(&h->budget, origin.source,
                                 series_charged_bytes(s) + h->index.bytes - index_bytes);
        else
            *status = APPEND_STORAGE_FULL;
    }

    rwlock_write_unlock(&h->index_lock);
    return s;
}

struct labels series_labels_in(const struct head *h, const struct head_series *s, struct label *v)
{
    const struct symtab_entry *texts = symtab_entries(h->index.symbols);
    for (size_t i = 0; i < s->labels_count; i++) {
        const struct sym_pair pair = series_pair(h, s, i);
        const struct symtab_entry *name = &texts[pair.name], *value = &texts[pair.value];
        v[i] = (struct label){ { name->p, name->n }, { value->p, value->n } };
    }
    return (struct labels){ v, s->labels_count };
}

struct labels series_labels(const struct head *h, const struct head_series *s, struct arena *a)
{
    return series_labels_in(h, s, arena_alloc_array(a, s->labels_count, sizeof(struct label)));
}
