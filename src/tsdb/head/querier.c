/* The querier of the head.
 *
 * - Q1: A querier is registered as a reader from open to close. The commits that it sees are fixed
 *   when it is opened, and no symbol or file that it may have used is freed before it closes.
 * - Q2: Postings are read and sorted under the index lock. Regular expressions run without it, because
 *   a scrape needs it to create a series. The samples of a series are copied
 *   under its stripe lock when they are requested, and are decoded without any lock.
 * - Q3: Temporary data of a read is allocated in `scratch`, which is reset for each series. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "model/storage/interrupt.h"
#include "model/storage/merge.h"
#include "tsdb/block/chunkenc/chunk.h"

/* The number of series whose labels are resolved per acquisition of the index lock. */
#define LABELS_AHEAD 64

struct head_querier {
    struct querier base;
    struct head *h;
    struct isolation_user user;
    uint64_t ooo_watermark; /* Out-of-order chunks up to this one are read from blocks. */
    struct arena scratch;
    struct buf bytes;
};
struct head_view {
    struct series base;
    struct head_querier *q;
    uint32_t slot;
    bool repeats;

    /* Set if only the newest sample in the range is needed and it is already in these fields. */
    bool has_newest;
    int64_t newest_t;
    double newest_value;
};
struct head_set {
    struct series_set base;
    struct head_querier *q;
    uint32_t *slots;
    size_t n, at, left;
    bool newest; /* A copy of hints->newest. */

    /* This is a repeated instant query with a range selector, so bookmarks are used
     * (recent_int.h). */
    bool repeats;
    struct head_view *ready; /* The prepared series, followed in memory by their labels. */
    size_t ready_n, ready_at, ready_bytes;
};

/* ---- a series ---- */

static void drop_hidden(struct columns *out, size_t hidden)
{
    for (; hidden > 0 && (out->n || out->hn); hidden--) {
        bool h = out->hn && (out->n == 0 || out->ht[out->hn - 1] > out->t[out->n - 1]);
        if (h)
            out->hn--;
        else
            out->n--;
    }
}

/* Reads the full chunks in the rare case that their last samples are invisible to the reader. The
 * chunks are decoded completely, because hidden samples are counted from the end. */
static bool read_full_hidden(struct head_querier *q, const struct series_view *v, int64_t mint,
                             int64_t maxt, struct columns *out, struct err *err)
{
    /* Hidden samples are the newest ones, so the open chunk is hidden entirely. */
    ASSERT(v->open_encoding == CHUNK_NONE);
    struct columns all = { 0 };
    uint8_t encoding;
    struct str bytes;
    bool ok = true;

    for (size_t i = 0; ok && i < v->full_count; i++)
        ok = mapper_read(&q->h->mapper, v->full[i].ref, &q->bytes, &encoding, &bytes, err) &&
             chunk_decode(encoding, bytes, INT64_MIN, INT64_MAX, &all, err);
    if (ok)
        drop_hidden(&all, v->hidden);

    for (size_t i = 0; ok && i < all.n; i++) {
        if (all.t[i] >= mint && all.t[i] <= maxt)
            columns_push(out, all.t[i], all.v[i]);
    }
    for (size_t i = 0; ok && i < all.hn; i++) {
        if (all.ht[i] < mint || all.ht[i] > maxt)
            continue;
        struct float_histogram *h = ARENA_NEW(columns_arena(out), struct float_histogram);
        float_histogram_copy(columns_arena(out), all.h[i], h);
        columns_push_histogram(out, all.ht[i], h);
    }

    columns_deinit(&all);
    return ok;
}

static bool read_in_order(struct head_querier *q, const struct series_view *v, int64_t mint,
                          int64_t maxt, struct columns *out, struct err *err)
{
    uint8_t encoding;
    struct str bytes;
    if (UNLIKELY(v->hidden > 0)) {
        if (!read_full_hidden(q, v, mint, maxt, out, err))
            return false;
    } else {
        for (size_t i = 0; i < v->full_count; i++) {
            if (!mapper_read(&q->h->mapper, v->full[i].ref, &q->bytes, &encoding, &bytes, err) ||
                !chunk_decode(encoding, bytes, mint, maxt, out, err))
                return false;
        }
    }
    return v->open_encoding == CHUNK_NONE ||
           chunk_decode(v->open_encoding, v->open, mint, maxt, out, err);
}

/* Merges the out-of-order samples into those that `out` has from the indexes n0 (floats) and hn0
 * (histograms) onward. */
static bool read_ooo(struct head_querier *q, const struct series_view *v, size_t n0, size_t hn0,
                     int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    uint8_t encoding;
    struct str bytes;
    for (size_t i = 0; i < v->ooo_count; i++) {
        if (v->ooo[i].ref <= q->ooo_watermark)
            continue;
        size_t n1 = out->n, hn1 = out->hn;
        if (!mapper_read(&q->h->mapper, v->ooo[i].ref, &q->bytes, &encoding, &bytes, err) ||
            !chunk_decode(encoding, bytes, mint, maxt, out, err))
            return false;
        columns_join_runs(out, n0, hn0, n1, hn1);
    }

    size_t n1 = out->n, hn1 = out->hn;
    for (size_t i = 0; i < v->ooo_open_count; i++) {
        const struct raw_sample *s = &v->ooo_open[i];
        if (s->t < mint || s->t > maxt)
            continue;
        if (!s->h && !s->fh) {
            columns_push(out, s->t, f64_from_bits(s->v));
            continue;
        }

        struct float_histogram *h = ARENA_NEW(columns_arena(out), struct float_histogram);
        if (s->h)
            float_histogram_from_int(columns_arena(out), s->h, h);
        else
            float_histogram_copy(columns_arena(out), s->fh, h);
        if (h->hint != RESET_GAUGE)
            h->hint = RESET_UNKNOWN;
        columns_push_histogram(out, s->t, h);
    }
    columns_join_runs(out, n0, hn0, n1, hn1);
    return true;
}

static bool out_of_memory(struct err *err)
{
    return err_set(err, ERR_LIMIT, "too many series: the query's memory is full");
}

static void clamp_range(const struct querier *q, int64_t *mint, int64_t *maxt)
{
    *mint = *mint > q->mint ? *mint : q->mint;
    *maxt = *maxt < q->maxt ? *maxt : q->maxt;
}

static struct series_view load_view(const struct head_view *v, int64_t mint, int64_t maxt)
{
    struct head_querier *q = v->q;
    arena_reset(&q->scratch);
    return series_get_view(q->h, head_at(q->h, v->slot), v->slot, &q->user, mint, maxt,
                           &q->scratch);
}

static bool view_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                      struct err *err)
{
    struct head_view *v = container_of(base, struct head_view, base);
    size_t n0 = out->n, hn0 = out->hn;
    clamp_range(&v->q->base, &mint, &maxt);

    if (v->has_newest && v->newest_t <= maxt) {
        if (v->newest_t >= mint)
            columns_push(out, v->newest_t, v->newest_value);
        return true;
    }

    if (v->repeats && recent_read(v->q->h, v->slot, &v->q->user, mint, maxt, &v->q->bytes, out))
        return true;

    const struct series_view view = load_view(v, mint, maxt);
    if (!read_in_order(v->q, &view, mint, maxt, out, err))
        return err_wrap(err, "head");
    columns_drop_intervals(out, n0, hn0, &view.deleted);
    return read_ooo(v->q, &view, n0, hn0, mint, maxt, out, err) || err_wrap(err, "head");
}

bool head_visit_chunk(const struct encoded_chunk *c, const struct intervals *deleted,
                      chunk_visit *visit, void *arg, struct err *err)
{
    if (intervals_contain(deleted, c->mint, c->maxt))
        return true;
    return intervals_overlap(deleted, c->mint, c->maxt) ? chunk_without(c, deleted, visit, arg, err)
                                                        : visit(arg, c, err);
}

static bool visit_mapped(struct head_querier *q, uint64_t ref, int64_t mint, int64_t maxt,
                         const struct intervals *deleted, chunk_visit *visit, void *arg,
                         struct err *err)
{
    struct encoded_chunk c = { .mint = mint, .maxt = maxt };
    return mapper_read(&q->h->mapper, ref, &q->bytes, &c.encoding, &c.bytes, err) &&
           head_visit_chunk(&c, deleted, visit, arg, err);
}

/* Visits the visible part of the full chunks in the rare case that their last samples are hidden
 * from the reader. The samples are decoded and encoded again. */
static bool visit_full_hidden(struct head_querier *q, const struct series_view *v, int64_t mint,
                              int64_t maxt, chunk_visit *visit, void *arg, struct err *err)
{
    struct raw_samples all = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < v->full_count; i++) {
        struct encoded_chunk c = { 0 };
        ok = mapper_read(&q->h->mapper, v->full[i].ref, &q->bytes, &c.encoding, &c.bytes, err) &&
             raw_decode(&c, INT64_MIN, INT64_MAX, NULL, &q->scratch, &all, err);
    }

    const size_t visible = all.n > v->hidden ? all.n - v->hidden : 0;
    all.n = 0;
    for (size_t i = 0; i < visible; i++) {
        const int64_t t = all.v[i].t;
        if (t >= mint && t <= maxt && !intervals_contain(&v->deleted, t, t))
            all.v[all.n++] = all.v[i];
    }

    ok = ok && raw_encode(&all, RAW_MERGE_LIMITS, visit, arg, err);
    raw_samples_deinit(&all);
    return ok;
}

static bool view_chunks(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                        void *arg, struct err *err)
{
    struct head_view *v = container_of(base, struct head_view, base);
    clamp_range(&v->q->base, &mint, &maxt);
    const struct series_view view = load_view(v, mint, maxt);
    bool ok = view.hidden == 0 || visit_full_hidden(v->q, &view, mint, maxt, visit, arg, err);

    for (size_t i = 0; ok && view.hidden == 0 && i < view.full_count; i++) {
        const struct head_chunk *c = &view.full[i];
        ok = visit_mapped(v->q, c->ref, c->mint, c->mint + (int64_t)c->span, &view.deleted, visit,
                          arg, err);
    }

    if (ok && view.open_encoding != CHUNK_NONE) {
        struct encoded_chunk c = { view.open_mint, view.open_maxt, view.open_encoding, view.open };
        ok = head_visit_chunk(&c, &view.deleted, visit, arg, err);
    }

    for (size_t i = 0; ok && i < view.ooo_count; i++)
        if (view.ooo[i].ref > v->q->ooo_watermark)
            ok = visit_mapped(v->q, view.ooo[i].ref, view.ooo[i].mint, view.ooo[i].maxt, NULL,
                              visit, arg, err);
    struct raw_samples open = { .v = view.ooo_open, .n = view.ooo_open_count };
    return ok && raw_encode(&open, (struct raw_limits){ 0 }, visit, arg, err);
}

static const struct series_ops view_ops = { .read = view_read, .chunks = view_chunks };

/* ---- a set ---- */

static bool overlaps(const struct head_series *s, int64_t mint, int64_t maxt)
{
    const struct series_extra *x = s->extra;
    return series_overlaps(s, mint, maxt) || series_ooo_overlaps(s, mint, maxt) ||
           (x && x->ooo.n && x->ooo.v[0].t <= maxt && x->ooo.v[x->ooo.n - 1].t >= mint);
}

/* Returns whether the series has data in the querier's range. If only the newest sample is needed
 * and it requires no decoding, it is stored in v. The caller holds the stripe lock. */
static bool prepare_view(const struct head_set *set, const struct head_series *s,
                         struct head_view *v)
{
    struct head_querier *q = set->q;
    struct raw_sample newest;
    if (!overlaps(s, q->base.mint, q->base.maxt))
        return false;
    v->has_newest = set->newest && series_newest(q->h, s, v->slot, &q->user, q->base.maxt, &newest);
    if (v->has_newest) {
        v->newest_t = newest.t;
        v->newest_value = f64_from_bits(newest.v);
    } else if (set->repeats && s->bytes) {
        __builtin_prefetch(s->bytes);
        series_prefetch(s);
    }
    return true;
}

/* Prefetches the structs of the next n series, which are scattered in memory, and then the data
 * that they point to. It must be inlined for the same reason as series_prefetch(). */
static inline __attribute__((always_inline)) void prefetch(const struct head_set *set, size_t n)
{
    struct head *h = set->q->h;
    const uint32_t *slots = set->slots + set->at;
    for (size_t i = 0; i < n; i++) {
        __builtin_prefetch(head_at(h, slots[i]));
        __builtin_prefetch(&head_at(h, slots[i])->ref);
    }
    for (size_t i = 0; i < n; i++) {
        __builtin_prefetch(head_at(h, slots[i])->labels);
        __builtin_prefetch(head_stripe(h, head_at(h, slots[i])), 1);
        if (set->repeats)
            recent_prefetch(h, slots[i]);
    }
}

/* Copies the views into the query's arena and resolves their labels. Returns false if the arena is
 * full. The caller holds the index lock. */
static bool publish_views(struct head_set *set, const struct head_view *views, size_t n)
{
    const struct head *h = set->q->h;
    size_t bytes = n * sizeof *views;
    for (size_t i = 0; i < n; i++)
        bytes += head_at(h, views[i].slot)->labels_count * sizeof(struct label);

    if (!set->base.may_reuse || !set->ready || bytes > set->ready_bytes) {
        set->ready_bytes = bytes;
        if (!(set->ready = arena_try_alloc(set->q->base.arena, bytes)))
            return false;
    }

    struct label *labels = (struct label *)(void *)(set->ready + n);
    for (size_t i = 0; i < n; labels += set->ready[i++].base.labels.n) {
        set->ready[i] = views[i];
        set->ready[i].base.labels = series_labels_in(h, head_at(h, views[i].slot), labels);
    }
    ASSERT((char *)labels == (char *)set->ready + bytes);
    return true;
}

/* Prepares the series of the next few slots. The result is empty if none of them has data in the
 * range. */
static bool fill_ready(struct head_set *set, struct err *err)
{
    ASSERT(set->ready_at == set->ready_n); /* All prepared series must have been returned. */
    struct head_querier *q = set->q;
    struct stripe *held = NULL;
    size_t n = set->n - set->at < LABELS_AHEAD ? set->n - set->at : LABELS_AHEAD;
    struct head_view views[LABELS_AHEAD];
    set->ready_n = set->ready_at = 0;

    rwlock_read_lock(&q->h->index_lock);
    prefetch(set, n);
    for (; n > 0 && set->ready_n < set->left; n--) {
        struct head_view *v = &views[set->ready_n];
        *v = (struct head_view){ .base = { .ops = &view_ops },
                                 .q = q,
                                 .slot = set->slots[set->at++],
                                 .repeats = set->repeats };
        const struct head_series *s = head_at(q->h, v->slot);
        ASSERT(s->labels != NULL); /* The series may be dead, but it has not been freed (Q1). */
        stripe_change(&held, head_stripe(q->h, s));
        set->ready_n += prepare_view(set, s, v);
    }
    stripe_change(&held, NULL);
    ASSERT(set->ready_n <= set->left);
    set->left -= set->ready_n;

    bool ok = publish_views(set, views, set->ready_n);
    rwlock_read_unlock(&q->h->index_lock);
    set->ready_n = ok ? set->ready_n : 0;
    return ok || out_of_memory(err);
}

static bool set_next(struct series_set *base, struct series **out, struct err *err)
{
    struct head_set *set = container_of(base, struct head_set, base);
    *out = NULL;
    while (set->ready_at == set->ready_n && set->at < set->n && set->left)
        if (!fill_ready(set, err))
            return false;
    if (set->ready_at < set->ready_n)
        *out = &set->ready[set->ready_at++].base;
    return true;
}

static const struct series_set_ops set_ops = { .next = set_next };

/* ---- selecting ---- */

bool head_matching(struct head *h, const struct matchers *ms, uint32_t first_id, struct arena *a,
                   uint32_t **slots, size_t *n, struct err *err)
{
    const uint32_t end_id = h->index.next_id;
    rwlock_read_unlock(&h->index_lock);
    struct postings *p = postings_for_matchers(&h->index.source, a, ms, err);
    rwlock_read_lock(&h->index_lock);
    if (!p)
        return false;

    *slots = arena_try_alloc_array(a, p->estimate + 1, sizeof **slots);
    *n = 0;
    if (!*slots)
        return out_of_memory(err);

    for (bool more = postings_seek(p, first_id); more && p->at < end_id; more = postings_next(p)) {
        uint32_t slot = memindex_slot(&h->index, p->at);
        if (slot)
            (*slots)[(*n)++] = slot - 1;
    }
    return true;
}

uint32_t *head_sorted_slots(struct head *h, size_t *n)
{
    rwlock_read_lock(&h->index_lock);
    uint32_t *slots = mem_alloc_array(h->index.all.n, sizeof *slots);
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    *n = 0;
    for (struct postings *p = id_list_postings(&a, &h->index.all); postings_next(p);) {
        uint32_t slot = memindex_slot(&h->index, p->at);
        if (slot)
            slots[(*n)++] = slot - 1;
    }
    arena_deinit(&a);

    head_sort(h, slots, *n);
    rwlock_read_unlock(&h->index_lock);
    return slots;
}

static struct head_querier *querier_of(struct querier *q)
{
    return container_of(q, struct head_querier, base);
}

static bool head_select(struct querier *base, const struct matchers *ms,
                        const struct select_hints *hints, struct series_set **out, struct err *err)
{
    struct head_querier *q = querier_of(base);
    struct head_set *set = ARENA_NEW(base->arena, struct head_set);
    *set = (struct head_set){ .base = { .ops = &set_ops },
                              .q = q,
                              .left = hints && hints->limit ? hints->limit : SIZE_MAX,
                              .newest = hints && hints->newest };

    rwlock_read_lock(&q->h->index_lock);
    bool known = select_cache_get(q->h, ms, base->arena, &set->slots, &set->n);
    const uint32_t end_id = q->h->index.next_id;
    bool ok = known || head_matching(q->h, ms, 0, base->arena, &set->slots, &set->n, err);
    if (ok && !known && !(hints && hints->unsorted)) {
        head_sort(q->h, set->slots, set->n);
        known = select_cache_put(q->h, ms, end_id, set->slots, set->n);
    }
    set->repeats = known && hints && hints->step_ms == 0 && hints->range_ms > 0;
    rwlock_read_unlock(&q->h->index_lock);
    *out = &set->base;
    return ok;
}

/* ---- names and values ---- */

/* Returns whether the range starts after the newest sample of the head. Out-of-order samples are
 * older than that sample. */
static bool range_is_after_head(const struct head_querier *q)
{
    return time_load(&q->h->maxt) < q->base.mint;
}

static int by_sym(const void *x, const void *y)
{
    sym a = *(const sym *)x, b = *(const sym *)y;
    return a < b ? -1 : a > b;
}

/* Converts symbols to a sorted list of distinct strings, with at most `limit` entries if that is
 * not 0. */
static bool syms_to_strs(struct head_querier *q, sym *v, size_t n, size_t limit, struct strs *out,
                         struct err *err)
{
    size_t unique = 0;
    mem_sort(v, n, sizeof *v, by_sym);
    for (size_t i = 0; i < n; i++) {
        if (unique == 0 || v[unique - 1] != v[i])
            v[unique++] = v[i];
    }

    out->v = arena_try_alloc_array(q->base.arena, unique, sizeof *out->v);
    if (!out->v)
        return out_of_memory(err);
    for (size_t i = 0; i < unique; i++)
        out->v[out->n++] = memindex_text(&q->h->index, v[i]);

    str_sort(out->v, out->n);
    if (limit && out->n > limit)
        out->n = limit;
    return true;
}

/* Returns the sorted values of a label that satisfy the matchers, which all refer to that label. The
 * caller holds no lock. */
static bool values_of_name(struct head_querier *q, struct str name, const struct matchers *ms,
                           size_t limit, struct strs *out, struct err *err)
{
    const size_t matchers_count = ms ? ms->n : 0;
    size_t count;
    rwlock_read_lock(&q->h->index_lock);
    struct index_entry **entries = memindex_values(&q->h->index, name, &count);
    if (limit && matchers_count == 0)
        count = min_size(count, limit);
    out->v = arena_try_alloc_array(q->base.arena, count, sizeof *out->v);
    for (size_t i = 0; out->v && i < count; i++)
        out->v[i] = memindex_text(&q->h->index, entries[i]->value);
    memindex_values_done(&q->h->index);
    rwlock_read_unlock(&q->h->index_lock);
    if (!out->v)
        return out_of_memory(err);

    for (size_t i = 0; i < count && (limit == 0 || out->n < limit); i++) {
        bool wanted = true;
        for (size_t k = 0; wanted && k < matchers_count; k++) {
            if (!storage_may_continue(err))
                return false;
            wanted = matcher_matches_value(&ms->v[k], out->v[i]);
        }
        if (wanted)
            out->v[out->n++] = out->v[i];
    }
    return true;
}

/* Collects from the matching series the symbols of the values of `name`, or of all label names if
 * name.p is NULL. The caller frees *v. */
static bool gather_syms(struct head_querier *q, const struct matchers *ms, struct str name, sym **v,
                        size_t *n, struct err *err)
{
    struct head *h = q->h;
    uint32_t *slots;
    size_t slots_n, capacity = 0;
    sym wanted = name.p ? symtab_find(h->index.symbols, name) : UINT32_MAX;
    *v = NULL;
    *n = 0;

    if (!head_matching(h, ms, 0, q->base.arena, &slots, &slots_n, err))
        return false;
    for (size_t i = 0; i < slots_n; i++) {
        const struct head_series *s = head_at(h, slots[i]);
        for (size_t k = 0; k < s->labels_count; k++) {
            const struct sym_pair pair = series_pair(h, s, k);
            if (name.p && pair.name != wanted)
                continue;
            MEM_RESERVE(*v, capacity, *n + 1);
            sym got = name.p ? pair.value : pair.name;
            if (*n == 0 || (*v)[*n - 1] != got)
                (*v)[(*n)++] = got;
        }
    }
    return true;
}

static bool head_label_values(struct querier *base, struct str name, const struct matchers *ms,
                              size_t limit, struct strs *out, struct err *err)
{
    struct head_querier *q = querier_of(base);
    bool others = false;
    *out = (struct strs){ 0 };
    if (range_is_after_head(q))
        return true;

    for (size_t i = 0; ms && i < ms->n; i++)
        others |= !str_eq(ms->v[i].name, name);

    if (!others)
        return values_of_name(q, name, ms, limit, out, err);

    sym *v;
    size_t n;
    rwlock_read_lock(&q->h->index_lock);
    const bool ok = gather_syms(q, ms, name, &v, &n, err) && syms_to_strs(q, v, n, limit, out, err);
    rwlock_read_unlock(&q->h->index_lock);
    mem_free(v);
    return ok;
}

static bool head_label_names(struct querier *base, const struct matchers *ms, size_t limit,
                             struct strs *out, struct err *err)
{
    struct head_querier *q = querier_of(base);
    sym *v = NULL;
    size_t n = 0;
    bool ok = true;
    *out = (struct strs){ 0 };
    if (range_is_after_head(q))
        return true;

    rwlock_read_lock(&q->h->index_lock);
    if (ms && ms->n) {
        ok = gather_syms(q, ms, (struct str){ 0 }, &v, &n, err);
    } else {
        const struct name_entry *e;
        v = mem_alloc_array(q->h->index.names.count, sizeof *v);
        for (size_t i = 0; (e = map64_next(&q->h->index.names, &i)) != NULL;)
            v[n++] = e->name;
    }
    ok = ok && syms_to_strs(q, v, n, limit, out, err);
    rwlock_read_unlock(&q->h->index_lock);
    mem_free(v);
    return ok;
}

static bool head_exemplars(struct querier *base, const struct matchers *sets, size_t sets_count,
                           struct exemplar_series **out, size_t *n, struct err *err)
{
    struct head_querier *q = querier_of(base);
    return exemplar_ring_select(q->h->exemplars, sets, sets_count, base->mint, base->maxt,
                                base->arena, out, n, err);
}

static bool head_querier_metadata(struct querier *base, struct labels labels,
                                  struct series_metadata *out)
{
    struct head_querier *q = querier_of(base);
    bool created, found = false;
    uint32_t slot;
    struct head_series *s = head_series_get(q->h, labels, 0, false, &created, &slot);
    if (!s)
        return false;

    struct mutex *lock = &head_stripe(q->h, s)->lock;
    mutex_lock(lock);
    if (s->extra && s->extra->metadata) {
        const struct series_metadata *m = s->extra->metadata;
        *out = (struct series_metadata){ m->type, arena_str(base->arena, m->unit),
                                         arena_str(base->arena, m->help) };
        found = true;
    }
    mutex_unlock(lock);
    return found;
}

static void head_querier_close(struct querier *base)
{
    struct head_querier *q = querier_of(base);
    arena_deinit(&q->scratch);
    buf_deinit(&q->bytes);
    isolation_reader_close(&q->h->isolation, &q->user);
}

static const struct querier_ops querier_ops = {
    .select = head_select,
    .label_values = head_label_values,
    .label_names = head_label_names,
    .exemplars = head_exemplars,
    .metadata = head_querier_metadata,
    .close = head_querier_close,
};

struct querier *head_querier(struct head *h, struct arena *a, int64_t mint, int64_t maxt)
{
    struct head_querier *q = ARENA_NEW(a, struct head_querier);
    q->base = (struct querier){ .ops = &querier_ops, .arena = a, .mint = mint, .maxt = maxt };
    q->h = h;
    arena_init(&q->scratch, ARENA_NO_LIMIT);
    isolation_reader_open(&h->isolation, &q->user, mint);
    q->ooo_watermark = atomic_load(&h->ooo_watermark);
    return &q->base;
}
