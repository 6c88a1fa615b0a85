/* Merges sources that each return their series in label order.
 *
 * Invariants:
 *
 * - The merged set is in strictly ascending label order. Equal label sets from different sources
 *   become one series.
 * - At equal timestamps, the sample of the earlier source is kept, whether it is a float or a
 *   histogram.
 * - A histogram that follows one from another source gets the hint RESET_UNKNOWN, because no source
 *   checked for a reset between them. A gauge remains a gauge.
 * - An optional source that fails is not read further, but the series that it already returned are
 *   kept.
 *
 * A binary heap of sources yields the next series. A source advances only when the caller requests
 * the following series, so it may reuse its buffers whenever the merged set may. Only samples that
 * interleave are moved. */
#include "model/storage/merge.h"

#include "base/mem.h"

/* ---- columns ---- */

/* The read position in a run of samples. */
struct cursor {
    const int64_t *t, *ht;
    const double *v;
    struct float_histogram **h;
    size_t at, n, h_at, hn;
};

static bool cursor_peek(const struct cursor *k, int64_t *t, bool *histogram)
{
    bool f = k->at < k->n, h = k->h_at < k->hn;
    if (!f && !h)
        return false;
    *histogram = h && (!f || k->ht[k->h_at] < k->t[k->at]);
    *t = *histogram ? k->ht[k->h_at] : k->t[k->at];
    return true;
}

static void cursor_skip(struct cursor *k, bool histogram)
{
    if (histogram)
        k->h_at++;
    else
        k->at++;
}

static void clear_hint(struct float_histogram *h)
{
    if (h->hint != RESET_GAUGE)
        h->hint = RESET_UNKNOWN;
}

static void move_sample(struct columns *c, struct cursor *k, bool histogram)
{
    if (histogram)
        columns_push_histogram(c, k->ht[k->h_at], k->h[k->h_at]);
    else
        columns_push(c, k->t[k->at], k->v[k->at]);
    cursor_skip(k, histogram);
}

/* Appends the samples of both runs to c in time order, preferring a. `last` is the run of the
 * preceding sample, or NULL. */
static void interleave(struct columns *c, struct cursor *a, struct cursor *b,
                       const struct cursor *last)
{
    for (;;) {
        int64_t ta = INT64_MAX, tb = INT64_MAX;
        bool ha = false, hb = false;
        bool more_a = cursor_peek(a, &ta, &ha), more_b = cursor_peek(b, &tb, &hb);
        if (!more_a && !more_b)
            return;

        bool first = more_a && (!more_b || ta <= tb);
        struct cursor *k = first ? a : b;
        bool histogram = first ? ha : hb;

        if (histogram && last && last != k)
            clear_hint(k->h[k->h_at]);
        move_sample(c, k, histogram);
        last = k;

        if (first && more_b && ta == tb)
            cursor_skip(b, hb);
    }
}

size_t times_find_from(const int64_t *times, size_t low, size_t high, int64_t t)
{
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (times[mid] < t)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

void columns_join_runs(struct columns *c, size_t n0, size_t hn0, size_t n1, size_t hn1)
{
    ASSERT(n0 <= n1 && n1 <= c->n);
    ASSERT(hn0 <= hn1 && hn1 <= c->hn);

    if ((n0 == n1 && hn0 == hn1) || (n1 == c->n && hn1 == c->hn))
        return;

    int64_t last = INT64_MIN, first = INT64_MAX;
    if (n1 > n0)
        last = c->t[n1 - 1];
    if (hn1 > hn0 && c->ht[hn1 - 1] > last)
        last = c->ht[hn1 - 1];
    if (c->n > n1)
        first = c->t[n1];
    if (c->hn > hn1 && c->ht[hn1] < first)
        first = c->ht[hn1];

    /* If the runs do not overlap, they are already in order. */
    if (last < first) {
        if (c->hn > hn1)
            clear_hint(c->h[hn1]);
        return;
    }

    /* Samples that precede the second run stay in place. */
    size_t from = times_find_from(c->t, n0, n1, first),
           h_from = times_find_from(c->ht, hn0, hn1, first);
    bool stay = from > n0 || h_from > hn0;
    n0 = from;
    hn0 = h_from;

    /* Move the remainder of both runs to a temporary buffer and merge it back. */
    struct columns old = { 0 };
    size_t n = c->n - n0, hn = c->hn - hn0;
    columns_reserve(&old, n);
    if (n) {
        memcpy(old.t, c->t + n0, n * sizeof *old.t);
        memcpy(old.v, c->v + n0, n * sizeof *old.v);
    }
    for (size_t i = 0; i < hn; i++)
        columns_push_histogram(&old, c->ht[hn0 + i], c->h[hn0 + i]);

    struct cursor a = { old.t, old.ht, old.v, old.h, 0, n1 - n0, 0, hn1 - hn0 };
    struct cursor b = { old.t, old.ht, old.v, old.h, n1 - n0, n, hn1 - hn0, hn };
    c->n = n0;
    c->hn = hn0;
    interleave(c, &a, &b, stay ? &a : NULL);
    columns_deinit(&old);
}

/* ---- one series from several ---- */

struct part {
    struct series *series;
    int64_t apart_ms; /* See struct merge_source. */
    size_t order;     /* The position of the source in the caller's list. */
};
struct merged_series {
    struct series base;
    struct part *v;
    size_t n;
};

static bool is_near(const int64_t *times, size_t low, size_t high, int64_t t, int64_t apart_ms)
{
    size_t i = times_find_from(times, low, high, t - apart_ms + 1);
    return i < high && times[i] < t + apart_ms;
}

/* Removes the samples of the second run that are less than apart_ms from a sample of the first. */
static void drop_nearby_samples(struct columns *c, size_t n0, size_t hn0, size_t n1, size_t hn1,
                                int64_t apart_ms)
{
    size_t n = n1, hn = hn1;
    for (size_t i = n1; i < c->n; i++) {
        if (is_near(c->t, n0, n1, c->t[i], apart_ms) || is_near(c->ht, hn0, hn1, c->t[i], apart_ms))
            continue;
        c->t[n] = c->t[i];
        c->v[n++] = c->v[i];
    }

    for (size_t i = hn1; i < c->hn; i++) {
        if (is_near(c->t, n0, n1, c->ht[i], apart_ms) ||
            is_near(c->ht, hn0, hn1, c->ht[i], apart_ms))
            continue;
        struct float_histogram *dropped = c->h[hn];
        c->ht[hn] = c->ht[i];
        c->h[hn++] = c->h[i];
        c->h[i] = dropped;
    }

    c->n = n;
    c->hn = hn;
}

static bool merged_read(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                        struct err *err)
{
    struct merged_series *m = container_of(s, struct merged_series, base);
    size_t n0 = out->n, hn0 = out->hn;
    bool ok = true;

    for (size_t i = 0; ok && i < m->n; i++) {
        size_t n1 = out->n, hn1 = out->hn;
        ok = series_read(m->v[i].series, mint, maxt, out, err);
        if (ok && m->v[i].apart_ms)
            drop_nearby_samples(out, n0, hn0, n1, hn1, m->v[i].apart_ms);
        if (ok)
            columns_join_runs(out, n0, hn0, n1, hn1);
    }
    return ok;
}

/* The chunks of several sources, copied and sorted by mint. */
struct chunk_list {
    struct encoded_chunk *v;
    size_t n, capacity;
};

static bool gather_chunk(void *arg, const struct encoded_chunk *c, struct err *err)
{
    (void)err;
    struct chunk_list *list = arg;
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    struct encoded_chunk copy = *c;
    copy.bytes.p = mem_dup(c->bytes.p, c->bytes.n);

    size_t at = list->n++;
    while (at > 0 && list->v[at - 1].mint > copy.mint) {
        list->v[at] = list->v[at - 1];
        at--;
    }
    list->v[at] = copy;
    return true;
}

static bool merged_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit,
                          void *arg, struct err *err)
{
    struct merged_series *m = container_of(s, struct merged_series, base);
    struct chunk_list list = { 0 };
    bool ok = true;

    for (size_t i = 0; ok && i < m->n; i++)
        ok = series_chunks(m->v[i].series, mint, maxt, gather_chunk, &list, err);
    for (size_t i = 0; ok && i < list.n; i++)
        ok = visit(arg, &list.v[i], err);

    for (size_t i = 0; i < list.n; i++)
        mem_free((void *)(uintptr_t)list.v[i].bytes.p);
    mem_free(list.v);
    return ok;
}

static const struct series_ops merged_series_ops = { .read = merged_read, .chunks = merged_chunks };

static struct series *merge_parts(struct arena *a, const struct part *v, size_t n)
{
    ASSERT(n > 0);
    if (n == 1)
        return v[0].series;
    struct merged_series *m = ARENA_NEW(a, struct merged_series);
    struct part *copy = arena_alloc_array(a, n, sizeof *copy);
    memcpy(copy, v, n * sizeof *copy);
    *m = (struct merged_series){
        .base = { .ops = &merged_series_ops, .labels = v[0].series->labels }, .v = copy, .n = n
    };
    return &m->base;
}

struct series *merge_series(struct arena *a, struct series **v, size_t n)
{
    struct part *parts = arena_alloc_array(a, n, sizeof *parts);
    for (size_t i = 0; i < n; i++)
        parts[i] = (struct part){ .series = v[i], .order = i };
    return merge_parts(a, parts, n);
}

/* ---- one set from several ---- */

struct source_head {
    struct series_set *set;
    struct series *series; /* The next series, or NULL at the end. */
    size_t order;          /* The position in the caller's list. */
    int64_t apart_ms;

    /* Receives the error of an optional source. If NULL, an error fails the set. A
     * cancellation always does. */
    struct str *warning;
};

struct merged_set {
    struct series_set base;
    struct arena *arena;
    struct source_head *heads; /* A heap ordered by (labels, order), with exhausted sources last. */
    size_t n;
    struct err failed;

    /* The ascending heap positions of the sources that must advance before the next series. */
    size_t *consumed;
    size_t consumed_count;
    struct merged_series current; /* Has room for a part from every source. */
};

static bool head_less(const struct source_head *a, const struct source_head *b)
{
    if (!a->series || !b->series)
        return a->series != NULL;
    int c = labels_cmp_prometheus(a->series->labels, b->series->labels);
    return c != 0 ? c < 0 : a->order < b->order;
}

static void sift_down(struct merged_set *m, size_t i)
{
    for (;;) {
        size_t least = i, left = 2 * i + 1, right = 2 * i + 2;
        if (left < m->n && head_less(&m->heads[left], &m->heads[least]))
            least = left;
        if (right < m->n && head_less(&m->heads[right], &m->heads[least]))
            least = right;
        if (least == i)
            return;

        struct source_head tmp = m->heads[i];
        m->heads[i] = m->heads[least];
        m->heads[least] = tmp;
        i = least;
    }
}

/* Reads the next series of a source. A tolerated error exhausts the source. */
static bool head_advance(struct merged_set *m, struct source_head *h, struct err *err)
{
    h->set->may_reuse = m->base.may_reuse;
    if (series_set_next(h->set, &h->series, err))
        return true;

    h->series = NULL;
    if (!h->warning || err->code == ERR_CANCELLED)
        return false;
    if (h->warning->n == 0)
        *h->warning = arena_str(m->arena, err_text(err));
    *err = (struct err){ 0 };
    return true;
}

/* Advances the consumed sources and restores the heap from the bottom up. */
static bool advance_consumed(struct merged_set *m, struct err *err)
{
    for (size_t i = 0; i < m->consumed_count; i++)
        if (!head_advance(m, &m->heads[m->consumed[i]], err))
            return false;
    while (m->consumed_count > 0)
        sift_down(m, m->consumed[--m->consumed_count]);
    return true;
}

/* Collects the series with the smallest labels in m->current. Their sources form a subtree at the
 * root of the heap, which is traversed breadth first. */
static void consume_smallest(struct merged_set *m)
{
    const struct labels labels = m->heads[0].series->labels;
    struct part *parts = m->current.v;
    m->consumed[m->consumed_count++] = 0;

    for (size_t i = 0; i < m->consumed_count; i++) {
        const struct source_head *h = &m->heads[m->consumed[i]];
        size_t at = i;
        for (; at > 0 && parts[at - 1].order > h->order; at--)
            parts[at] = parts[at - 1];
        parts[at] = (struct part){ h->series, h->apart_ms, h->order };

        const size_t left = 2 * m->consumed[i] + 1;
        for (size_t child = left; child <= left + 1 && child < m->n; child++)
            if (m->heads[child].series && labels_eq(labels, m->heads[child].series->labels))
                m->consumed[m->consumed_count++] = child;
    }

    m->current.base.labels = labels;
    m->current.n = m->consumed_count;
}

static bool merged_next(struct series_set *set, struct series **out, struct err *err)
{
    struct merged_set *m = container_of(set, struct merged_set, base);
    *out = NULL;
    if (m->failed.code != ERR_NONE || !advance_consumed(m, &m->failed))
        return err_copy(err, &m->failed);
    if (m->n == 0 || !m->heads[0].series)
        return true;

    consume_smallest(m);
    if (set->may_reuse && m->current.n > 1)
        *out = &m->current.base;
    else
        *out = merge_parts(m->arena, m->current.v, m->current.n);
    return true;
}

static const struct series_set_ops merged_set_ops = { .next = merged_next };

/* Creates an empty set with capacity for n sources. */
static struct merged_set *merged_set_new(struct arena *a, size_t n)
{
    struct merged_set *m = ARENA_NEW(a, struct merged_set);
    *m = (struct merged_set){ .base = { .ops = &merged_set_ops }, .arena = a };
    m->heads = arena_alloc_array(a, n, sizeof *m->heads);
    m->consumed = arena_alloc_array(a, n, sizeof *m->consumed);
    m->current.base.ops = &merged_series_ops;
    m->current.v = arena_alloc_array(a, n, sizeof *m->current.v);
    return m;
}

static void merged_set_add(struct merged_set *m, struct series_set *set, int64_t apart_ms,
                           struct str *warning)
{
    m->heads[m->n] =
        (struct source_head){ .set = set, .order = m->n, .apart_ms = apart_ms, .warning = warning };
    m->consumed[m->consumed_count++] = m->n++;
}

struct series_set *merge_series_sets(struct arena *a, struct series_set **v, size_t n)
{
    if (n == 1)
        return v[0];
    struct merged_set *m = merged_set_new(a, n);
    for (size_t i = 0; i < n; i++)
        merged_set_add(m, v[i], 0, NULL);
    return &m->base;
}

/* ---- one querier from several ---- */

struct merged_source {
    struct querier *querier;
    bool optional;
    int64_t apart_ms;
    struct str warning; /* The source's first error, or empty. */
};
struct merged_querier {
    struct querier base;
    struct merged_source *v;
    size_t n;
};

static struct merged_querier *merged_of(struct querier *q)
{
    return container_of(q, struct merged_querier, base);
}

/* Handles an error of source s. Returns true if the query can continue without the source, which
 * requires that it is optional and was not cancelled. An optional source's error is recorded as a
 * warning. */
static bool handle_source_error(struct merged_querier *m, struct merged_source *s,
                                const struct err *source_err, struct err *err)
{
    if (s->optional && s->warning.n == 0)
        s->warning = arena_str(m->base.arena, err_text(source_err));
    return (s->optional && source_err->code != ERR_CANCELLED) || err_copy(err, source_err);
}

static bool merged_select(struct querier *q, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct merged_querier *m = merged_of(q);
    struct select_hints own_hints = hints ? *hints : (struct select_hints){ 0 };
    own_hints.unsorted = false; /* Merging requires label order. */

    struct merged_set *all = merged_set_new(q->arena, m->n);
    for (size_t i = 0; i < m->n; i++) {
        struct merged_source *s = &m->v[i];
        struct series_set *one;
        struct err source_err = { 0 };
        if (querier_select(s->querier, ms, &own_hints, &one, &source_err))
            merged_set_add(all, one, s->apart_ms, s->optional ? &s->warning : NULL);
        else if (!handle_source_error(m, s, &source_err, err))
            return false;
    }

    *set = &all->base;
    return true;
}

/* Returns the union of two sorted lists, with at most `limit` entries. A limit of 0 means no limit.
 */
static struct strs strs_union(struct arena *a, struct strs x, struct strs y, size_t limit)
{
    if (y.n == 0)
        return x;
    if (x.n == 0)
        return y;

    struct strs out = { .v = arena_alloc_array(a, x.n + y.n, sizeof(struct str)) };
    size_t i = 0, j = 0;
    while ((i < x.n || j < y.n) && (limit == 0 || out.n < limit)) {
        int c = i == x.n ? 1 : j == y.n ? -1 : str_cmp(x.v[i], y.v[j]);
        out.v[out.n++] = c <= 0 ? x.v[i] : y.v[j];
        i += c <= 0;
        j += c >= 0;
    }
    return out;
}

/* Returns the merged values of the label *name, or the merged label names if name is NULL. */
static bool merged_labels(struct querier *q, const struct str *name, const struct matchers *ms,
                          size_t limit, struct strs *out, struct err *err)
{
    struct merged_querier *m = merged_of(q);
    *out = (struct strs){ 0 };

    for (size_t i = 0; i < m->n; i++) {
        struct querier *source = m->v[i].querier;
        struct strs part = { 0 };
        struct err source_err = { 0 };
        if (name ? querier_label_values(source, *name, ms, limit, &part, &source_err)
                 : querier_label_names(source, ms, limit, &part, &source_err))
            *out = strs_union(q->arena, *out, part, limit);
        else if (!handle_source_error(m, &m->v[i], &source_err, err))
            return false;
    }
    return true;
}

static bool merged_label_values(struct querier *q, struct str name, const struct matchers *ms,
                                size_t limit, struct strs *out, struct err *err)
{
    return merged_labels(q, &name, ms, limit, out, err);
}

static bool merged_label_names(struct querier *q, const struct matchers *ms, size_t limit,
                               struct strs *out, struct err *err)
{
    return merged_labels(q, NULL, ms, limit, out, err);
}

/* Merges the exemplars of one series by time and drops duplicates. */
static struct exemplar_series exemplars_join(struct arena *a, const struct exemplar_series *x,
                                             const struct exemplar_series *y)
{
    struct exemplar *v = arena_alloc_array(a, x->n + y->n, sizeof *v);
    size_t n = 0, i = 0, j = 0;
    while (i < x->n || j < y->n) {
        bool from_x = j == y->n || (i < x->n && x->v[i].t <= y->v[j].t);
        const struct exemplar *e = from_x ? &x->v[i++] : &y->v[j++];
        if (n == 0 || v[n - 1].t != e->t || f64_bits(v[n - 1].value) != f64_bits(e->value) ||
            !labels_eq(v[n - 1].labels, e->labels))
            v[n++] = *e;
    }
    return (struct exemplar_series){ .labels = x->labels, .v = v, .n = n };
}

static bool merged_exemplars(struct querier *q, const struct matchers *sets, size_t sets_count,
                             struct exemplar_series **out, size_t *n, struct err *err)
{
    struct merged_querier *m = merged_of(q);
    *out = NULL;
    *n = 0;

    for (size_t s = 0; s < m->n; s++) {
        struct exemplar_series *part = NULL;
        size_t part_n = 0;
        struct err source_err = { 0 };
        if (!querier_exemplars(m->v[s].querier, sets, sets_count, &part, &part_n, &source_err)) {
            if (!handle_source_error(m, &m->v[s], &source_err, err))
                return false;
            continue;
        }

        struct exemplar_series *both = arena_alloc_array(q->arena, *n + part_n, sizeof *both);
        size_t k = 0, i = 0, j = 0;
        while (i < *n || j < part_n) {
            int c = i == *n       ? 1
                    : j == part_n ? -1
                                  : labels_cmp_prometheus((*out)[i].labels, part[j].labels);
            both[k++] = c < 0   ? (*out)[i]
                        : c > 0 ? part[j]
                                : exemplars_join(q->arena, &(*out)[i], &part[j]);
            i += c <= 0;
            j += c >= 0;
        }

        *out = both;
        *n = k;
    }
    return true;
}

static bool merged_metadata(struct querier *q, struct labels series, struct series_metadata *out)
{
    struct merged_querier *m = merged_of(q);
    for (size_t i = 0; i < m->n; i++) {
        if (querier_metadata(m->v[i].querier, series, out))
            return true;
    }
    return false;
}

static void merged_close(struct querier *q)
{
    struct merged_querier *m = merged_of(q);
    for (size_t i = 0; i < m->n; i++)
        querier_close(m->v[i].querier);
}

static void add_warning(struct strs *to, struct str text)
{
    if (!str_among(to->v, to->n, text))
        to->v[to->n++] = text;
}

/* Returns the errors and warnings of all sources, without duplicates. */
static struct strs merged_warnings(const struct querier *q)
{
    const struct merged_querier *m =
        (const struct merged_querier *)(const void *)((const char *)q -
                                                      offsetof(struct merged_querier, base));

    struct strs out = { 0 };
    size_t count = m->n;
    for (size_t i = 0; i < m->n; i++)
        count += querier_warnings(m->v[i].querier).n;
    out.v = arena_alloc_array(q->arena, count, sizeof(struct str));

    for (size_t i = 0; i < m->n; i++) {
        struct strs source_warnings = querier_warnings(m->v[i].querier);
        if (m->v[i].warning.n)
            add_warning(&out, m->v[i].warning);
        for (size_t k = 0; k < source_warnings.n; k++)
            add_warning(&out, source_warnings.v[k]);
    }
    return out;
}

static const struct querier_ops merged_querier_ops = {
    .select = merged_select,
    .label_values = merged_label_values,
    .label_names = merged_label_names,
    .exemplars = merged_exemplars,
    .metadata = merged_metadata,
    .warnings = merged_warnings,
    .close = merged_close,
};

struct querier *merge_querier(struct arena *a, const struct merge_source *sources, size_t n,
                              int64_t mint, int64_t maxt)
{
    if (n == 1 && !sources[0].optional)
        return sources[0].querier;

    struct merged_querier *m = ARENA_NEW(a, struct merged_querier);
    *m = (struct merged_querier){
        .base = { .ops = &merged_querier_ops, .arena = a, .mint = mint, .maxt = maxt },
        .v = arena_alloc_array(a, n, sizeof *m->v),
        .n = n,
    };

    for (size_t i = 0; i < n; i++)
        m->v[i] = (struct merged_source){ .querier = sources[i].querier,
                                          .optional = sources[i].optional,
                                          .apart_ms = sources[i].apart_ms };
    return &m->base;
}
