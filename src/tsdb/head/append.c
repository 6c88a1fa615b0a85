/* The appender of the head. It collects a batch of samples, writes the batch to the WAL at commit
 * and then applies it to the series.
 *
 * - A1: A sample is checked when it is appended, against the newest timestamp that can be read
 *   without a lock. It is checked again at commit under the stripe lock, because another batch may
 *   have committed first. A sample that fails the second check is dropped and counted.
 * - A2: Samples are staged for the WAL as they are appended. A commit writes the series, the
 *   metadata, each part of the batch and then the exemplars. A part consists of floats and then
 *   histograms (integer, custom-bucket integer, float, custom-bucket float). A new part starts when
 *   a series changes its sample type, so that replay sees its samples in order.
 * - A3: A series record is in the WAL before the first commit that uses the series. Every appender
 *   that finds the series unlogged writes the record.
 * - A4: A batch becomes visible atomically, because its commit number stays open while the samples
 *   are applied.
 * - A5: Appenders are reused with their buffers, so they do not allocate in steady state.
 *
 * Records are split at about RECORD_BYTES. Samples are rejected when the disk is full and the
 * buffers of the WAL or chunks_head have reached their limit. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "tsdb/head/append_fast_int.h"
#include "tsdb/wal/packed_samples_int.h"

#define RECORD_BYTES    (1u << 20)
#define PREFETCH_SERIES 12 /* The prefetch distance, in series. */

/* The chunk buffer limit is checked for the first sample of a batch, and then once per this many
 * samples. */
#define LIMIT_CHECK_INTERVAL 256
#define EXEMPLAR_RUNES       128

/* The oldest time at which an empty head may begin. Its difference from the present does not
 * overflow. */
#define TIME_OLDEST (INT64_MIN / 2)
/* Larger buffers are freed before an appender is reused. */
#define KEEP_BYTES (1u << 20)
/* A burst of concurrent scrapes leaves many spare appenders. Only this many keep their buffers. */
#define SPARES_WITH_BUFFERS 4

enum { PART_FLOATS, PART_INTS, PART_CUSTOM_INTS, PART_HFLOATS, PART_CUSTOM_HFLOATS, PARTS };
static const enum record_type part_types[PARTS] = { RECORD_SAMPLES, RECORD_HISTOGRAMS,
                                                    RECORD_CUSTOM_HISTOGRAMS,
                                                    RECORD_FLOAT_HISTOGRAMS,
                                                    RECORD_CUSTOM_FLOAT_HISTOGRAMS };

enum pending_kind { PENDING_FLOAT, PENDING_INT, PENDING_HFLOAT };
struct pending {
    struct head_series *series;
    uint32_t slot;
    uint8_t kind; /* enum pending_kind */
    bool in_order_only;
    int64_t t;
    union {
        uint64_t v;
        struct int_histogram *h;
        struct float_histogram *fh;
    } u;
};
struct pending_exemplar {
    struct head_series *series;
    struct exemplar e;
};
struct pending_metadata {
    struct head_series *series;
    struct series_metadata m;
};
struct packed { /* A finished record in `packed_bytes`. */
    size_t at, n;
    uint8_t compression;
};
struct part { /* A record that is being built. */
    struct buf bytes;
    uint64_t ref0;
    int64_t t0;
};

struct head_appender {
    struct appender base;
    struct head *h;
    struct head_appender *next_spare;
    struct isolation_user user;
    uint16_t number;

    /* Whether the time limits are final. In an empty head, the first sample sets them. */
    bool opened;
    int64_t lowest, head_maxt, window;
    struct pending *v;
    size_t n, capacity;
    uint32_t *new_series; /* The slots of the series that this batch must write to the WAL. */
    size_t new_count, new_capacity;

    /* The floats of the current part, not yet encoded. The array has the same capacity as v. */
    struct record_sample *floats;
    size_t floats_count;
    struct part parts[PARTS];
    struct map64 kinds; /* Maps a slot to its part type + 1, once the part has histograms. */
    struct packed *packed;
    size_t packed_count, packed_capacity;
    struct buf packed_bytes, scratch;
    struct wal_item *items;
    size_t items_capacity;
    struct arena memory; /* Holds the histograms, exemplars and metadata of this batch. */
    struct pending_exemplar *exemplars;
    size_t exemplars_count, exemplars_capacity;
    struct pending_metadata *metadata;
    size_t metadata_count, metadata_capacity;
    struct buf wbl; /* The WBL record for the out-of-order samples of this batch. */
    uint64_t wbl_ref0;
    int64_t wbl_t0;
};

static struct head_appender *appender_of(struct appender *a)
{
    return container_of(a, struct head_appender, base);
}

/* ---- statuses ---- */

/* Sets the error detail for a rejected sample and returns the status. The rejection is counted
 * unless the caller's options declare it as expected. */
static enum append_status reject(struct head_appender *a, enum append_status s)
{
    ASSERT(s != APPEND_OK);
    struct str text = append_status_text(s);
    struct head_stats *st = &a->h->stats;
    err_set(&a->base.detail, ERR_INVALID, "%.*s", STR_ARG(text));

    if (a->base.options.may_be_rejected)
        return s;

    switch (s) {
    case APPEND_OUT_OF_BOUNDS:
        counter_add_shared(&st->out_of_bounds, 1);
        break;
    case APPEND_OUT_OF_ORDER:
        counter_add_shared(&st->out_of_order, 1);
        break;
    case APPEND_TOO_OLD:
        counter_add_shared(&st->too_old, 1);
        break;
    case APPEND_DUPLICATE:
        counter_add_shared(&st->duplicates, 1);
        break;
    case APPEND_SERIES_CAPPED:
    case APPEND_MEMORY_BUSY:
    case APPEND_STORAGE_FULL:
        counter_add_shared(&st->rejected, 1);
        break;
    case APPEND_EXEMPLAR_OUT_OF_ORDER:
        counter_add_shared(&st->exemplars_out_of_order, 1);
        break;
    case APPEND_OK:
    case APPEND_UNKNOWN_SERIES:
    case APPEND_BAD_LABELS:
    case APPEND_BAD_HISTOGRAM:
    case APPEND_EXEMPLAR_DUPLICATE:
    case APPEND_EXEMPLAR_TOO_LONG:
        break;
    }
    return s;
}

static void write_g(struct buf *b, uint64_t v)
{
    num_write_f64(b, f64_from_bits(v), 'g', -1);
}

static enum append_status reject_duplicate(struct head_appender *a, const struct head_series *s,
                                           int64_t t, uint64_t v)
{
    struct buf text = { 0 };
    reject(a, APPEND_DUPLICATE);
    if (t == 0)
        return APPEND_DUPLICATE;

    buf_printf(&text, "duplicate sample for timestamp %lld; overrides not allowed: existing ",
               (long long)t);
    if (s->open == OPEN_HISTOGRAM) {
        buf_c(&text, "is a histogram");
    } else {
        write_g(&text, s->floats.v);
    }
    buf_c(&text, ", new value ");
    write_g(&text, v);
    err_set(&a->base.detail, ERR_INVALID, "%.*s", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
    return APPEND_DUPLICATE;
}

/* ---- times ---- */

/* Copies the time limits from the head and registers the appender. An agent writes no blocks, so no
 * sample is too old for it and only the order within a series matters. */
static void load_time_limits(struct head_appender *a)
{
    struct head *h = a->h;
    int64_t lowest = head_lowest(h);
    a->lowest = h->o.agent_mode ? TIME_OLDEST : lowest;
    a->head_maxt = time_load(&h->maxt);
    a->window = time_load(&h->ooo_window);
    isolation_appender_open(&h->isolation, &a->user, lowest);
}

/* Initializes the time range of an empty head from the first sample, and refreshes the appender's
 * limits. */
static void init_time_limits(struct head_appender *a, int64_t t)
{
    struct head *h = a->h;
    if (a->opened)
        return;
    a->opened = true;

    t = t < TIME_OLDEST ? TIME_OLDEST : t;
    if (head_is_empty(h))
        head_observe_times(h, t, t);
    isolation_appender_close(&h->isolation, &a->user);
    load_time_limits(a);
}

static bool in_window(const struct head_appender *a, int64_t t)
{
    return a->window > 0 && (a->head_maxt < INT64_MIN + a->window || t >= a->head_maxt - a->window);
}

/* Decides whether a sample at t is accepted, given the newest timestamp of its series. Sets
 * *same_time if the two are equal, and *ooo if the sample falls into the out-of-order window. */
static inline enum append_status check_timestamp(const struct head_appender *a, bool in_order_only,
                                                 bool has_last, int64_t last, int64_t t,
                                                 bool *same_time, bool *ooo)
{
    *ooo = *same_time = false;
    if (t >= a->lowest) {
        if (!has_last || t > last)
            return APPEND_OK;
        if (t == last) {
            *same_time = true;
            return APPEND_OK;
        }
    }

    if (in_window(a, t)) {
        *ooo = true;
        return in_order_only ? APPEND_OUT_OF_ORDER : APPEND_OK;
    }
    if (a->window > 0)
        return APPEND_TOO_OLD;
    return t < a->lowest ? APPEND_OUT_OF_BOUNDS : APPEND_OUT_OF_ORDER;
}

/* ---- series ---- */

static bool labels_are_valid(struct labels ls)
{
    for (size_t i = 1; i < ls.n; i++) {
        if (str_eq(ls.v[i - 1].name, ls.v[i].name))
            return false;
    }
    return ls.n > 0;
}

static void log_series(struct head_appender *a, struct head_series *s, uint32_t slot)
{
    /* Both values are reserved in unlogged_by (A3). */
    ASSERT(a->number != 0 && a->number != UNLOGGED_UNASSIGNED);
    MEM_RESERVE(a->new_series, a->new_capacity, a->new_count + 1);
    a->new_series[a->new_count++] = slot;
    __atomic_store_n(&s->unlogged_by, a->number, __ATOMIC_RELAXED);
}

/* Resolves a reference, or returns NULL if its series no longer exists. A series that is pending
 * deletion becomes live again. */
static inline struct head_series *series_by_ref(struct head *h, series_ref ref, uint32_t *slot)
{
    uint32_t at = (uint32_t)(ref >> 32) - 1;
    if (ref == 0 || at >= SERIES_SEGMENTS * SERIES_PER_SEGMENT ||
        !h->segments[at / SERIES_PER_SEGMENT])
        return NULL;

    struct head_series *s = head_at(h, at);
    if ((uint32_t)__atomic_load_n(&s->ref, __ATOMIC_ACQUIRE) != (uint32_t)ref)
        return NULL;

    uint8_t state = atomic_load_explicit(&s->state, memory_order_acquire);
    if (UNLIKELY(state == SERIES_PENDING_DELETION)) {
        uint8_t expected = SERIES_PENDING_DELETION;
        if (!atomic_compare_exchange_strong(&s->state, &expected, SERIES_LIVE) &&
            expected != SERIES_LIVE)
            return NULL;
    } else if (UNLIKELY(state == SERIES_DEAD)) {
        return NULL;
    }

    *slot = at;
    return s;
}

/* May be called without the stripe lock. */
static inline bool has_many_chunks(const struct head_series *s)
{
    return __atomic_load_n(&s->full_count, __ATOMIC_RELAXED) >= FULL_CHUNKS_SOFT_LIMIT;
}

/* Returns the series for a sample: by reference if possible, and otherwise by labels, creating it
 * if necessary and updating *ref. On failure, returns NULL and sets *status. */
static struct head_series *resolve_series(struct head_appender *a, series_ref *ref,
                                          const struct labels *ls, uint32_t *slot,
                                          enum append_status *status)
{
    struct head *h = a->h;
    *status = APPEND_OK;
    struct head_series *s = series_by_ref(h, *ref, slot);
    if (!s) {
        if (!ls) {
            *status = reject(a, APPEND_UNKNOWN_SERIES);
            return NULL;
        }
        if (!labels_are_valid(*ls)) {
            *status = reject(a, APPEND_BAD_LABELS);
            return NULL;
        }

        do { /* Retry if the series that was found is dead; it is about to leave the index. */
            s = head_series_admit(h, *ls, &a->base.options, slot, status);
            if (!s) {
                reject(a, *status);
                return NULL;
            }
            *ref = head_handle(*slot, s->ref);
        } while (!series_by_ref(h, *ref, slot));
    }

    if (UNLIKELY(has_many_chunks(s)) && !a->base.options.is_essential) {
        *status = reject(a, APPEND_SERIES_CAPPED);
        err_set(&a->base.detail, ERR_INVALID, "too many chunks in the head");
        return NULL;
    }

    uint16_t unlogged_by = __atomic_load_n(&s->unlogged_by, __ATOMIC_RELAXED);
    if (UNLIKELY(unlogged_by != 0 && unlogged_by != a->number))
        log_series(a, s, *slot);
    return s;
}

/* ---- records ---- */

/* Registers the contents of packed_bytes from offset `from` onward as one record. */
static void add_packed(struct head_appender *a, size_t from, uint8_t compression)
{
    ASSERT(from < a->packed_bytes.n);
    MEM_RESERVE(a->packed, a->packed_capacity, a->packed_count + 1);
    a->packed[a->packed_count++] = (struct packed){ from, a->packed_bytes.n - from, compression };
}

static void pack(struct head_appender *a, struct str record)
{
    ASSERT(record.n > 1); /* The record must have more than its type byte. */
    static const enum wal_compression how[] = {
        [TSDB_SNAPPY] = WAL_SNAPPY, [TSDB_PLAIN] = WAL_PLAIN, [TSDB_ZSTD] = WAL_ZSTD
    };
    size_t from = a->packed_bytes.n;
    struct wal_item item = wal_pack(record, how[a->h->o.compression], &a->packed_bytes);
    if (item.compression == WAL_PLAIN)
        buf_str(&a->packed_bytes, record);
    add_packed(a, from, item.compression);
}

static void part_close(struct head_appender *a, struct part *p)
{
    if (p->bytes.n)
        pack(a, buf_view(&p->bytes));
    buf_reset(&p->bytes);
}

static void pack_floats(struct head_appender *a, const struct record_sample *v, size_t n)
{
    struct part *p = &a->parts[PART_FLOATS];
    size_t from = a->packed_bytes.n;
    if (a->h->o.compression == TSDB_SNAPPY) {
        packed_samples_write(&a->packed_bytes, v, n);
        add_packed(a, from, WAL_SNAPPY);
        return;
    }
    record_samples_begin(&p->bytes, RECORD_SAMPLES, v[0].ref, v[0].t);
    for (size_t i = 0; i < n; i++)
        record_sample_item(&p->bytes, v[0].ref, v[0].t, v[i].ref, v[i].t, v[i].v);
    part_close(a, p);
}

/* Ends the current part of the batch and compresses its records. */
static void parts_close(struct head_appender *a)
{
    ASSERT(a->floats_count <= a->n); /* This ensures that `floats` was large enough. */
    for (size_t i = 0; i < a->floats_count; i += PACKED_SAMPLES_MAX)
        pack_floats(a, a->floats + i,
                    a->floats_count - i < PACKED_SAMPLES_MAX ? a->floats_count - i
                                                             : PACKED_SAMPLES_MAX);
    a->floats_count = 0;
    for (size_t i = 0; i < PARTS; i++)
        part_close(a, &a->parts[i]);
    map64_reset(&a->kinds);
}

static struct part *part_for(struct head_appender *a, size_t i, uint64_t ref, int64_t t)
{
    ASSERT(i != PART_FLOATS); /* Floats are staged in `floats` instead. */
    struct part *p = &a->parts[i];
    if (p->bytes.n == 0) {
        p->ref0 = ref;
        p->t0 = t;
        record_samples_begin(&p->bytes, part_types[i], ref, t);
    }
    return p;
}

static inline struct pending *push_pending(struct head_appender *a, struct head_series *s,
                                           uint32_t slot, int64_t t)
{
    if (a->n == a->capacity) {
        a->capacity = mem_grow(a->capacity, a->n + 1);
        a->v = mem_realloc_array(a->v, a->capacity, sizeof *a->v);
        a->floats = mem_realloc_array(a->floats, a->capacity, sizeof *a->floats);
    }
    a->v[a->n] = (struct pending){
        .series = s, .slot = slot, .t = t, .in_order_only = a->base.options.discard_out_of_order
    };
    return &a->v[a->n++];
}

/* Records the sample type of a series in this part. If the type has changed, a new part starts
 * (A2). */
static void track_sample_type(struct head_appender *a, uint32_t slot, uintptr_t kind)
{
    void *was = map64_get(&a->kinds, slot);
    if (was && was != (void *)kind)
        parts_close(a);
    map64_put(&a->kinds, slot, (void *)kind);
}

/* ---- samples ---- */

static bool chunk_buffer_is_full(struct head_appender *a)
{
    struct head *h = a->h;
    uint64_t limit = h->o.stalled_max_bytes;
    return UNLIKELY(mapper_pending_bytes(&h->mapper) > limit + MAPPER_BUFFER_BYTES);
}

static inline __attribute__((always_inline)) enum append_status stage_float(
    struct head_appender *a, struct head_series *s, uint32_t slot, int64_t t, uint64_t bits)
{
    struct pending *n = push_pending(a, s, slot, t);
    n->kind = PENDING_FLOAT;
    n->u.v = bits;
    a->floats[a->floats_count++] = (struct record_sample){ s->ref, t, bits };
    return APPEND_OK;
}

static __attribute__((noinline)) enum append_status append_float_slow(struct head_appender *a,
                                                                      series_ref *ref,
                                                                      const struct labels *ls,
                                                                      int64_t t, double v)
{
    uint32_t slot;
    bool same_time, ooo;
    enum append_status status;
    uint64_t bits = f64_bits(v);

    if (chunk_buffer_is_full(a))
        return reject(a, APPEND_STORAGE_FULL);
    init_time_limits(a, t);
    if (UNLIKELY(a->window == 0 && t < a->lowest))
        return reject(a, APPEND_OUT_OF_BOUNDS);

    struct head_series *s = resolve_series(a, ref, ls, &slot, &status);
    if (!s)
        return status;

    enum open_kind open = (enum open_kind)__atomic_load_n(&s->open, __ATOMIC_RELAXED);
    int64_t last = __atomic_load_n(&s->floats.t, __ATOMIC_RELAXED);
    status = check_timestamp(a, a->base.options.discard_out_of_order, open != OPEN_NONE, last, t,
                             &same_time, &ooo);
    if (status != APPEND_OK)
        return reject(a, status);

    if (UNLIKELY(same_time)) {
        struct mutex *lock = &head_stripe(a->h, s)->lock;
        mutex_lock(lock);
        bool conflicts =
            series_last(s, &last) && last == t && !series_last_equals(s, bits, NULL, NULL);
        if (conflicts)
            status = reject_duplicate(a, s, t, bits);
        mutex_unlock(lock);
        return status; /* An exact duplicate is accepted and has no effect. */
    }

    if (UNLIKELY(a->kinds.count > 0))
        track_sample_type(a, slot, 1 + PART_FLOATS);
    return stage_float(a, s, slot, t, bits);
}

/* Appends a float. The fast path handles the usual case: a new sample for a known, logged series in
 * a batch without histograms. */
static enum append_status head_sample(struct appender *base, series_ref *ref,
                                      const struct labels *ls, int64_t t, double v)
{
    struct head_appender *a = appender_of(base);
    uint32_t slot;
    bool fast_path = a->n % LIMIT_CHECK_INTERVAL != 0 && a->n != a->capacity && t >= a->lowest &&
                     a->kinds.count == 0;
    struct head_series *s = fast_path ? series_by_ref(a->h, *ref, &slot) : NULL;
    if (UNLIKELY(!s || __atomic_load_n(&s->unlogged_by, __ATOMIC_RELAXED) != 0 ||
                 t <= __atomic_load_n(&s->floats.t, __ATOMIC_RELAXED) || has_many_chunks(s)))
        return append_float_slow(a, ref, ls, t, v);

    /* Series that were created together are usually appended to together. */
    if (slot % SERIES_PER_SEGMENT < SERIES_PER_SEGMENT - PREFETCH_SERIES) {
        __builtin_prefetch(s + PREFETCH_SERIES, 1);
        __builtin_prefetch(&s[PREFETCH_SERIES].ref, 1);
    }

    return stage_float(a, s, slot, t, f64_bits(v));
}

static size_t histogram_part(const struct int_histogram *h, const struct float_histogram *fh)
{
    if (h)
        return h->schema == HISTOGRAM_SCHEMA_CUSTOM ? PART_CUSTOM_INTS : PART_INTS;
    return fh->schema == HISTOGRAM_SCHEMA_CUSTOM ? PART_CUSTOM_HFLOATS : PART_HFLOATS;
}

static enum append_status head_histogram(struct appender *base, series_ref *ref,
                                         const struct labels *ls, int64_t t,
                                         const struct int_histogram *h,
                                         const struct float_histogram *fh)
{
    struct head_appender *a = appender_of(base);
    uint32_t slot;
    bool same_time, ooo;
    enum append_status status;
    int64_t last;

    if (chunk_buffer_is_full(a))
        return reject(a, APPEND_STORAGE_FULL);
    if (h ? !int_histogram_check(h, &base->detail) : !float_histogram_check(fh, &base->detail))
        return APPEND_BAD_HISTOGRAM;
    init_time_limits(a, t);
    if (a->window == 0 && t < a->lowest)
        return reject(a, APPEND_OUT_OF_BOUNDS);

    struct head_series *s = resolve_series(a, ref, ls, &slot, &status);
    if (!s)
        return status;

    struct mutex *lock = &head_stripe(a->h, s)->lock;
    mutex_lock(lock);
    bool has_last = series_last(s, &last);
    status = check_timestamp(a, a->base.options.discard_out_of_order, has_last, last, t, &same_time,
                             &ooo);
    bool repeated = status == APPEND_OK && same_time;
    bool conflicts = repeated && !series_last_equals(s, 0, h, fh);

    /* Charge now and not at commit, so that the next new series of this batch sees the cost. */
    series_charge_histogram(a->h, s, h, fh);
    mutex_unlock(lock);

    if (conflicts)
        return reject(a, APPEND_DUPLICATE);
    if (status != APPEND_OK)
        return reject(a, status);
    if (repeated)
        return APPEND_OK;

    size_t part = histogram_part(h, fh);

    /* This must come before track_sample_type(), because it clears the recorded types. */
    if (a->parts[part].bytes.n > RECORD_BYTES)
        parts_close(a);
    track_sample_type(a, slot, 1 + part);
    struct part *p = part_for(a, part, s->ref, t);
    record_histogram_item(&p->bytes, p->ref0, p->t0, s->ref, t, h, fh);

    struct pending *n = push_pending(a, s, slot, t);
    if (h) {
        n->kind = PENDING_INT;
        n->u.h = ARENA_NEW(&a->memory, struct int_histogram);
        int_histogram_copy(&a->memory, h, n->u.h);
    } else {
        n->kind = PENDING_HFLOAT;
        n->u.fh = ARENA_NEW(&a->memory, struct float_histogram);
        float_histogram_copy(&a->memory, fh, n->u.fh);
    }
    return APPEND_OK;
}

/* ---- exemplars and metadata ---- */

static struct labels copy_series_labels(struct head_appender *a, const struct head_series *s)
{
    rwlock_read_lock(&a->h->index_lock);
    const struct labels labels = series_labels(a->h, s, &a->memory);
    rwlock_read_unlock(&a->h->index_lock);
    return labels;
}

static enum append_status head_exemplar(struct appender *base, series_ref ref,
                                        const struct exemplar *e)
{
    struct head_appender *a = appender_of(base);
    uint32_t slot;
    size_t runes = 0;

    if (exemplar_ring_max(a->h->exemplars) == 0)
        return APPEND_OK;
    struct head_series *s = series_by_ref(a->h, ref, &slot);
    if (!s)
        return reject(a, APPEND_UNKNOWN_SERIES);

    for (size_t i = 0; i < e->labels.n; i++)
        runes += utf8_count(e->labels.v[i].name) + utf8_count(e->labels.v[i].value);
    if (runes > EXEMPLAR_RUNES)
        return reject(a, APPEND_EXEMPLAR_TOO_LONG);

    enum append_status status =
        exemplar_ring_check(a->h->exemplars, copy_series_labels(a, s), e, a->window);
    if (status == APPEND_EXEMPLAR_DUPLICATE)
        return APPEND_OK;
    if (status != APPEND_OK)
        return reject(a, status);

    MEM_RESERVE(a->exemplars, a->exemplars_capacity, a->exemplars_count + 1);
    struct pending_exemplar *p = &a->exemplars[a->exemplars_count++];
    *p = (struct pending_exemplar){ .series = s, .e = *e };
    p->e.labels = labels_copy(&a->memory, e->labels);
    return APPEND_OK;
}

static bool same_metadata(const struct series_metadata *x, const struct series_metadata *y)
{
    return x->type == y->type && str_eq(x->unit, y->unit) && str_eq(x->help, y->help);
}

static series_ref head_find(struct appender *base, const struct labels *ls)
{
    bool created;
    uint32_t slot;
    const struct head_series *s =
        head_series_get(appender_of(base)->h, *ls, 0, false, &created, &slot);
    return s ? head_handle(slot, series_ref_load(s)) : 0;
}

static enum append_status head_metadata(struct appender *base, series_ref ref,
                                        const struct series_metadata *m)
{
    struct head_appender *a = appender_of(base);
    uint32_t slot;
    struct head_series *s = series_by_ref(a->h, ref, &slot);
    if (!s)
        return reject(a, APPEND_UNKNOWN_SERIES);

    struct mutex *lock = &head_stripe(a->h, s)->lock;
    mutex_lock(lock);
    bool same = s->extra && s->extra->metadata && same_metadata(s->extra->metadata, m);
    mutex_unlock(lock);
    if (same)
        return APPEND_OK;

    MEM_RESERVE(a->metadata, a->metadata_capacity, a->metadata_count + 1);
    a->metadata[a->metadata_count++] = (struct pending_metadata){
        .series = s,
        .m = { m->type, arena_str(&a->memory, m->unit), arena_str(&a->memory, m->help) },
    };
    return APPEND_OK;
}

/* ---- WAL ---- */

static void pack_series(struct head_appender *a)
{
    struct head *h = a->h;
    if (a->new_count == 0)
        return;

    rwlock_read_lock(&h->index_lock);
    buf_reset(&a->scratch);
    record_begin(&a->scratch, RECORD_SERIES);
    for (size_t i = 0; i < a->new_count; i++) {
        const struct head_series *s = head_at(h, a->new_series[i]);
        buf_be64(&a->scratch, s->ref);
        buf_uvarint(&a->scratch, s->labels_count);
        for (size_t k = 0; k < s->labels_count; k++) {
            const struct sym_pair pair = series_pair(h, s, k);
            buf_uvarint_str(&a->scratch, memindex_text(&h->index, pair.name));
            buf_uvarint_str(&a->scratch, memindex_text(&h->index, pair.value));
        }
        if (a->scratch.n > RECORD_BYTES) {
            pack(a, buf_view(&a->scratch));
            buf_reset(&a->scratch);
            record_begin(&a->scratch, RECORD_SERIES);
        }
    }

    rwlock_read_unlock(&h->index_lock);
    if (a->scratch.n > 1)
        pack(a, buf_view(&a->scratch));
}

static void pack_metadata(struct head_appender *a)
{
    if (a->metadata_count == 0)
        return;
    buf_reset(&a->scratch);
    record_begin(&a->scratch, RECORD_METADATA);
    for (size_t i = 0; i < a->metadata_count; i++)
        record_metadata_item(&a->scratch, a->metadata[i].series->ref, &a->metadata[i].m);
    pack(a, buf_view(&a->scratch));
}

static void pack_exemplars(struct head_appender *a)
{
    if (a->exemplars_count == 0)
        return;
    const struct pending_exemplar *first = &a->exemplars[0];
    buf_reset(&a->scratch);
    record_samples_begin(&a->scratch, RECORD_EXEMPLARS, first->series->ref, first->e.t);
    for (size_t i = 0; i < a->exemplars_count; i++)
        record_exemplar_item(&a->scratch, first->series->ref, first->e.t,
                             a->exemplars[i].series->ref, &a->exemplars[i].e);
    pack(a, buf_view(&a->scratch));
}

static struct wal_bounds batch_bounds(const struct head_appender *a)
{
    struct wal_bounds b = WAL_BOUNDS_NONE;
    for (size_t i = 0; i < a->n; i++)
        wal_bounds_add(&b, a->v[i].t);
    for (size_t i = 0; i < a->exemplars_count; i++)
        wal_bounds_add(&b, a->exemplars[i].e.t);
    return b;
}

/* Writes the batch to the WAL in three ranges: series and metadata, samples, and exemplars (A2).
 * The samples were compressed first, so the records have to be reordered. */
static bool write_batch_to_wal(struct head_appender *a, struct err *err)
{
    size_t samples = a->packed_count;
    pack_series(a);
    pack_metadata(a);
    size_t head = a->packed_count;
    pack_exemplars(a);
    size_t n = a->packed_count, k = 0;

    if (n == 0)
        return true;

    struct wal_bounds bounds = batch_bounds(a);
    MEM_RESERVE(a->items, a->items_capacity, n);
    for (size_t round = 0; round < 3; round++) {
        size_t from = round == 0   ? samples
                      : round == 1 ? 0
                                   : head,
               to = round == 0   ? head
                    : round == 1 ? samples
                                 : n;
        for (size_t i = from; i < to; i++) {
            const struct packed *p = &a->packed[i];
            a->items[k++] = (struct wal_item){ str_of(a->packed_bytes.p + p->at, p->n),
                                               p->compression, &bounds };
        }
    }
    ASSERT(k == n); /* Each record is written exactly once (A2). */
    return !a->h->has_wal || wal_log(&a->h->wal, a->items, n, err);
}

static void mark_logged(struct head_appender *a, uint16_t as)
{
    for (size_t i = 0; i < a->new_count; i++)
        __atomic_store_n(&head_at(a->h, a->new_series[i])->unlogged_by, as, __ATOMIC_RELAXED);
}

/* ---- applying ---- */

struct applied {
    uint64_t floats, histograms, ooo;
    struct wal_bounds times, ooo_times;
};

static void wbl_sample(struct head_appender *a, const struct head_series *s,
                       const struct raw_sample *r)
{
    enum record_type type = r->h    ? RECORD_HISTOGRAMS
                            : r->fh ? RECORD_FLOAT_HISTOGRAMS
                                    : RECORD_SAMPLES;
    if (a->wbl.n && (uint8_t)a->wbl.p[0] != type) {
        pack(a, buf_view(&a->wbl));
        buf_reset(&a->wbl);
    }
    if (a->wbl.n == 0) {
        a->wbl_ref0 = s->ref;
        a->wbl_t0 = r->t;
        record_samples_begin(&a->wbl, type, s->ref, r->t);
    }
    if (type == RECORD_SAMPLES)
        record_sample_item(&a->wbl, a->wbl_ref0, a->wbl_t0, s->ref, r->t, r->v);
    else
        record_histogram_item(&a->wbl, a->wbl_ref0, a->wbl_t0, s->ref, r->t, r->h, r->fh);
}

/* Adds a WBL marker record, after the series' earlier samples, to state that those samples are now
 * in the given chunks. */
static void wbl_markers(struct head_appender *a, const struct head_series *s, struct buf *refs)
{
    ASSERT(refs->n % 8 == 0);
    if (a->wbl.n)
        pack(a, buf_view(&a->wbl));
    buf_reset(&a->wbl);
    buf_reset(&a->scratch);
    record_begin(&a->scratch, RECORD_MMAP_MARKERS);
    for (size_t i = 0; i < refs->n; i += 8)
        record_marker_item(&a->scratch, s->ref, get_be64(refs->p + i));
    pack(a, buf_view(&a->scratch));
}

static void apply_ooo(struct head_appender *a, const struct pending *p, struct applied *done)
{
    ASSERT(a->window > 0 && !p->in_order_only); /* A1 */
    struct buf markers = { 0 };
    struct raw_sample r = { .t = p->t };
    if (p->kind == PENDING_FLOAT)
        r.v = p->u.v;
    else if (p->kind == PENDING_INT)
        r.h = p->u.h;
    else
        r.fh = p->u.fh;

    bool added = series_append_ooo(a->h, p->series, &r, &markers);
    if (markers.n)
        wbl_markers(a, p->series, &markers);
    if (added) {
        wbl_sample(a, p->series, &r);
        done->ooo++;
        wal_bounds_add(&done->ooo_times, p->t);
    }
    buf_deinit(&markers);
}

static bool append_in_order(struct head_appender *a, const struct pending *p, uint32_t commit)
{
    struct head *h = a->h;
    struct head_series *s = p->series;
    if (p->kind == PENDING_INT)
        return series_append_histogram(h, s, p->slot, p->t, p->u.h, NULL, commit);
    if (p->kind == PENDING_HFLOAT)
        return series_append_histogram(h, s, p->slot, p->t, NULL, p->u.fh, commit);
    return series_append_float(h, s, p->slot, p->t, p->u.v, commit);
}

/* Checks one sample again and applies it (A1). The caller holds the stripe lock. */
static __attribute__((noinline)) void apply_sample(struct head_appender *a, const struct pending *p,
                                                   uint32_t commit, struct applied *done)
{
    int64_t last;
    bool same_time, ooo;
    bool has_last = series_last(p->series, &last);
    enum append_status status =
        check_timestamp(a, p->in_order_only, has_last, last, p->t, &same_time, &ooo);
    if (status != APPEND_OK) {
        reject(a, status);
    } else if (same_time) {
        if (!series_last_equals(p->series, p->kind == PENDING_FLOAT ? p->u.v : 0,
                                p->kind == PENDING_INT ? p->u.h : NULL,
                                p->kind == PENDING_HFLOAT ? p->u.fh : NULL))
            reject(a, APPEND_DUPLICATE);
    } else if (ooo) {
        apply_ooo(a, p, done);
    } else if (append_in_order(a, p, commit)) {
        done->floats += p->kind == PENDING_FLOAT;
        done->histograms += p->kind != PENDING_FLOAT;
        wal_bounds_add(&done->times, p->t);
    } else if (series_at_chunk_limit(p->series)) {
        reject(a, APPEND_STORAGE_FULL);
    }
}

static struct applied apply_batch(struct head_appender *a)
{
    ASSERT(a->opened);
    struct head *h = a->h;
    struct applied done = { .times = WAL_BOUNDS_NONE, .ooo_times = WAL_BOUNDS_NONE };
    struct stripe *held = NULL;
    uint32_t commit = isolation_commit_begin(&h->isolation);

    for (const struct pending *p = a->v, *end = p + a->n; p < end; p++) {
        if (end - p > PREFETCH_SERIES)
            series_prefetch(p[PREFETCH_SERIES].series);
        stripe_change(&held, head_stripe(h, p->series));

        /* If an earlier sample had the same timestamp, that timestamp is known to be within bounds.
         */
        if (LIKELY(p->kind == PENDING_FLOAT && p->t == done.times.maxt &&
                   series_append_fast(h, p->series, p->slot, p->t, p->u.v, commit)))
            done.floats++;
        else
            apply_sample(a, p, commit, &done);
    }
    stripe_change(&held, NULL);

    ASSERT(done.floats + done.histograms + done.ooo <= a->n);
    ASSERT(done.times.mint >= a->lowest); /* Invariant B1 in to_block.c relies on this. */

    /* An agent does not lower mint, because every old sample would then cause another truncation of
     * the head and the WAL (invariant H3 in head.c). */
    if (done.floats + done.histograms)
        head_observe_times(h, h->o.agent_mode ? time_load(&h->mint) : done.times.mint,
                           done.times.maxt);
    if (done.ooo)
        head_observe_ooo_times(h, done.ooo_times.mint, done.ooo_times.maxt);
    isolation_commit_end(&h->isolation, commit);
    if (done.floats + done.histograms)
        change_log_record(&h->changes, done.times.mint);
    if (done.ooo)
        change_log_record(&h->changes, done.ooo_times.mint);

    counter_add_shared(&h->stats.appended_floats, done.floats);
    counter_add_shared(&h->stats.appended_histograms, done.histograms);
    counter_add_shared(&h->stats.ooo_appended, done.ooo);
    return done;
}

static void apply_metadata_and_exemplars(struct head_appender *a)
{
    for (size_t i = 0; i < a->metadata_count; i++) {
        struct mutex *lock = &head_stripe(a->h, a->metadata[i].series)->lock;
        mutex_lock(lock);
        series_set_metadata(a->h, a->metadata[i].series, &a->metadata[i].m);
        mutex_unlock(lock);
    }
    for (size_t i = 0; i < a->exemplars_count; i++) {
        const struct pending_exemplar *p = &a->exemplars[i];
        if (exemplar_ring_add(a->h->exemplars, copy_series_labels(a, p->series), &p->e, a->window))
            counter_add_shared(&a->h->stats.exemplars_appended, 1);
    }
}

/* ---- lifecycle ---- */

static void packed_reset(struct head_appender *a)
{
    a->packed_count = 0;
    buf_reset(&a->packed_bytes);
}

static void appender_free(struct head_appender *a)
{
    for (size_t i = 0; i < PARTS; i++)
        buf_deinit(&a->parts[i].bytes);
    buf_deinit(&a->packed_bytes);
    buf_deinit(&a->scratch);
    buf_deinit(&a->wbl);
    mem_free(a->v);
    mem_free(a->floats);
    mem_free(a->new_series);
    mem_free(a->packed);
    mem_free(a->items);
    mem_free(a->exemplars);
    mem_free(a->metadata);
    map64_deinit(&a->kinds);
    arena_deinit(&a->memory);
    mem_free(a);
}

void head_appenders_free(struct head *h)
{
    while (h->spare) {
        struct head_appender *a = h->spare;
        h->spare = a->next_spare;
        appender_free(a);
    }
}

/* Returns whether the spare appenders that would be reused first already have enough buffers. */
static bool has_enough_spares(struct head *h)
{
    size_t n = 0;
    mutex_lock(&h->pools_lock);
    for (const struct head_appender *a = h->spare; a && n < SPARES_WITH_BUFFERS; a = a->next_spare)
        n++;
    mutex_unlock(&h->pools_lock);
    return n == SPARES_WITH_BUFFERS;
}

/* Returns the appender to the spare list, and frees buffers that an unusually large batch has
 * grown. */
static void appender_end(struct head_appender *a)
{
    struct head *h = a->h;
    isolation_appender_close(&h->isolation, &a->user);

    a->n = a->floats_count = a->new_count = a->exemplars_count = a->metadata_count = 0;
    for (size_t i = 0; i < PARTS; i++)
        buf_reset(&a->parts[i].bytes);
    buf_reset(&a->wbl);
    packed_reset(a);
    map64_reset(&a->kinds);
    arena_reset(&a->memory);

    const size_t keep_bytes = has_enough_spares(h) ? 0 : KEEP_BYTES;
    if (a->packed_bytes.capacity > keep_bytes)
        buf_deinit(&a->packed_bytes);
    if (a->scratch.capacity > keep_bytes)
        buf_deinit(&a->scratch);
    if (a->capacity * sizeof *a->v > keep_bytes) {
        mem_free(a->v);
        mem_free(a->floats);
        a->v = NULL;
        a->floats = NULL;
        a->capacity = 0;
    }

    mutex_lock(&h->pools_lock);
    ASSERT(h->spare != a); /* The appender must not be ended twice. */
    a->next_spare = h->spare;
    h->spare = a;
    mutex_unlock(&h->pools_lock);
}

static bool head_commit(struct appender *base, struct err *err)
{
    struct head_appender *a = appender_of(base);
    parts_close(a);
    ASSERT(a->floats_count == 0 && a->wbl.n == 0);

    rwlock_read_lock(&a->h->committing);
    bool ok = write_batch_to_wal(a, err);
    mark_logged(a, ok ? 0 : UNLOGGED_UNASSIGNED);

    struct applied done = { .times = WAL_BOUNDS_NONE };
    const uint64_t exemplars = a->exemplars_count;
    if (ok) {
        packed_reset(a);
        if (a->n)
            done = apply_batch(a);
        apply_metadata_and_exemplars(a);

        if (a->wbl.n)
            pack(a, buf_view(&a->wbl));
        for (size_t i = 0; i < a->packed_count && a->h->has_wbl; i++) {
            const struct packed *p = &a->packed[i];
            struct wal_item item = { str_of(a->packed_bytes.p + p->at, p->n), p->compression,
                                     NULL };
            struct err ignored;
            if (!wal_log(&a->h->wbl, &item, 1, &ignored))
                /* The samples are in memory only, and a crash would lose them. */
                counter_add_shared(&a->h->stats.rejected, 1);
        }
    }

    struct head *h = a->h;
    rwlock_read_unlock(&h->committing);
    appender_end(a);
    if (ok && h->committed)
        h->committed(h->committed_arg,
                     &(struct tsdb_commit){ done.floats + done.ooo, done.histograms, exemplars,
                                            done.times.maxt });
    return ok;
}

static void head_rollback(struct appender *base)
{
    struct head_appender *a = appender_of(base);
    struct err ignored;
    packed_reset(a);
    a->exemplars_count = a->metadata_count = 0;

    /* Series that the batch created stay in the head, so their records are still written. */
    bool ok = write_batch_to_wal(a, &ignored);
    mark_logged(a, ok ? 0 : UNLOGGED_UNASSIGNED);
    appender_end(a);
}

static const struct appender_ops head_appender_ops = {
    .sample = head_sample,
    .histogram = head_histogram,
    .exemplar = head_exemplar,
    .find = head_find,
    .metadata = head_metadata,
    .commit = head_commit,
    .rollback = head_rollback,
};

bool head_appender(struct head *h, const struct append_options *o, struct appender **out,
                   struct err *err)
{
    mutex_lock(&h->pools_lock);
    struct head_appender *a = h->spare;
    if (a)
        h->spare = a->next_spare;
    const uint16_t number =
        !a && h->appenders_made < UNLOGGED_UNASSIGNED - 2 ? ++h->appenders_made : 0;
    mutex_unlock(&h->pools_lock);

    if (!a) {
        if (number == 0)
            return err_set(err, ERR_LIMIT, "too many appenders are open");
        a = MEM_NEW(struct head_appender);
        a->h = h;
        a->number = number;
        a->base.ops = &head_appender_ops;
        arena_init(&a->memory, ARENA_NO_LIMIT);
    }

    /* A reused appender has nothing left of its last batch (A5). */
    ASSERT(a->n == 0 && a->new_count == 0 && a->packed_count == 0);

    a->base.options = o ? *o : (struct append_options){ 0 };
    a->base.detail.code = ERR_NONE;
    load_time_limits(a);
    a->opened = !head_is_empty(h);
    *out = &a->base;
    return true;
}
