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
#include "base/minmax.h"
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
/* Larger buffers are freed before an appender is reused, unless its last batch has needed them. A
 * backfill would otherwise fault them in again for each request. */
#define KEEP_BYTES        (1u << 20)
#define KEEP_NEEDED_BYTES (8u << 20)
/* A burst of concurrent scrapes leaves many spare appenders. Only this many keep their buffers. */
#define SPARES_WITH_BUFFERS 4

/* The sample types, each with its own WAL record. INTS are integer histograms, HFLOATS are float
 * histograms, and CUSTOM means custom buckets. */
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
    struct exemplar exemplar;
};
struct pending_metadata {
    uint32_t slot;
    struct series_metadata metadata;
};
struct packed { /* A finished record in `packed_bytes`. */
    size_t at, n;
    uint8_t compression;
};
struct part { /* A record that is being built. */
    struct buf bytes;
    uint64_t base_ref;
    int64_t base_t;
};

/* The limits on timestamps, as copied from the head. */
struct time_limits {
    bool are_final; /* In an empty head, the first sample sets them. */
    int64_t lowest; /* The oldest time that counts as in order. */
    int64_t head_maxt, ooo_window_ms;
};

struct head_appender {
    struct appender base;
    struct head *head;
    struct head_appender *next_spare;
    struct isolation_user user;
    uint16_t number;

    struct time_limits limits;

    struct pending *pending;
    size_t pending_count, pending_capacity;
    uint32_t *new_series; /* The slots of the series that this batch must write to the WAL. */
    size_t new_count, new_capacity;

    /* The floats of the current part, not yet encoded. The array has the same capacity as
     * `pending`. */
    struct record_sample *floats;
    size_t floats_count;
    struct part parts[PARTS];
    struct int_map64 kinds; /* Maps a slot to its part type + 1, once the part has histograms. */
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
    struct part wbl; /* The WBL record for the out-of-order samples of this batch. */
};

static struct head_appender *appender_of(struct appender *a)
{
    return container_of(a, struct head_appender, base);
}

/* ---- statuses ---- */

/* Sets the error detail for a rejected sample and returns the status. The rejection is counted
 * unless the caller's options declare it as expected. */
static enum append_status reject(struct head_appender *appender, enum append_status status)
{
    ASSERT(status != APPEND_OK);
    struct str text = append_status_text(status);
    struct head_stats *stats = &appender->head->stats;
    err_set(&appender->base.detail, ERR_INVALID, "%.*s", STR_ARG(text));

    if (appender->base.options.may_be_rejected)
        return status;

    switch (status) {
    case APPEND_OUT_OF_BOUNDS:
        counter_add_shared(&stats->out_of_bounds, 1);
        break;
    case APPEND_OUT_OF_ORDER:
        counter_add_shared(&stats->out_of_order, 1);
        break;
    case APPEND_TOO_OLD:
        counter_add_shared(&stats->too_old, 1);
        break;
    case APPEND_DUPLICATE:
        counter_add_shared(&stats->duplicates, 1);
        break;
    case APPEND_SERIES_CAPPED:
    case APPEND_MEMORY_BUSY:
    case APPEND_STORAGE_FULL:
        counter_add_shared(&stats->rejected, 1);
        break;
    case APPEND_EXEMPLAR_OUT_OF_ORDER:
        counter_add_shared(&stats->exemplars_out_of_order, 1);
        break;
    case APPEND_OK:
    case APPEND_UNKNOWN_SERIES:
    case APPEND_BAD_LABELS:
    case APPEND_BAD_HISTOGRAM:
    case APPEND_EXEMPLAR_DUPLICATE:
    case APPEND_EXEMPLAR_TOO_LONG:
        break;
    }
    return status;
}

static void write_value(struct buf *b, uint64_t v)
{
    num_write_f64(b, f64_from_bits(v), 'g', -1);
}

/* Rejects a float that conflicts with the newest sample of its series. The error names both values,
 * except that the timestamp 0 gets only the general text. The caller holds the stripe lock. */
static enum append_status reject_duplicate(struct head_appender *appender,
                                           const struct head_series *series, int64_t t, uint64_t v)
{
    struct buf text = { 0 };
    reject(appender, APPEND_DUPLICATE);
    if (t == 0)
        return APPEND_DUPLICATE;

    buf_printf(&text, "duplicate sample for timestamp %lld; overrides not allowed: existing ",
               (long long)t);
    if (series->open == OPEN_HISTOGRAM) {
        buf_c(&text, "is a histogram");
    } else {
        write_value(&text, series->floats.v);
    }
    buf_c(&text, ", new value ");
    write_value(&text, v);
    err_set(&appender->base.detail, ERR_INVALID, "%.*s", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
    return APPEND_DUPLICATE;
}

/* ---- times ---- */

/* Copies the time limits from the head and registers the appender. An agent writes no blocks, so no
 * sample is too old for it and only the order within a series matters. */
static void load_time_limits(struct head_appender *appender)
{
    struct head *head = appender->head;
    int64_t lowest = head_lowest(head);
    appender->limits.lowest = head->options.agent_mode ? TIME_OLDEST : lowest;
    appender->limits.head_maxt = time_load(&head->maxt);
    appender->limits.ooo_window_ms = time_load(&head->ooo.window_ms);
    isolation_appender_open(&head->isolation, &appender->user, lowest);
}

/* Initializes the time range of an empty head from the first sample, and refreshes the appender's
 * limits. */
static void init_time_limits(struct head_appender *appender, int64_t t)
{
    struct head *head = appender->head;
    if (appender->limits.are_final)
        return;
    appender->limits.are_final = true;

    t = max_i64(t, TIME_OLDEST);
    if (head_is_empty(head))
        head_observe_times(head, t, t);
    isolation_appender_close(&head->isolation, &appender->user);
    load_time_limits(appender);
}

/* Returns whether t is within the out-of-order window. If the start of the window would underflow,
 * every timestamp is. */
static bool in_ooo_window(const struct head_appender *appender, int64_t t)
{
    return appender->limits.ooo_window_ms > 0 &&
           (appender->limits.head_maxt < INT64_MIN + appender->limits.ooo_window_ms ||
            t >= appender->limits.head_maxt - appender->limits.ooo_window_ms);
}

/* Decides whether a sample at t is accepted, given the newest timestamp of its series. Sets
 * *same_time if the two are equal, and *ooo if the sample falls into the out-of-order window. */
static inline enum append_status check_timestamp(const struct head_appender *appender,
                                                 bool in_order_only, bool has_last, int64_t last,
                                                 int64_t t, bool *same_time, bool *ooo)
{
    *ooo = false;
    *same_time = false;
    if (t >= appender->limits.lowest) {
        if (!has_last || t > last)
            return APPEND_OK;
        if (t == last) {
            *same_time = true;
            return APPEND_OK;
        }
    }

    if (in_ooo_window(appender, t)) {
        *ooo = true;
        return in_order_only ? APPEND_OUT_OF_ORDER : APPEND_OK;
    }
    if (appender->limits.ooo_window_ms > 0)
        return APPEND_TOO_OLD;
    return t < appender->limits.lowest ? APPEND_OUT_OF_BOUNDS : APPEND_OUT_OF_ORDER;
}

/* ---- series ---- */

/* Returns whether the sorted label set is non-empty and has no repeated name. */
static bool labels_are_valid(struct labels ls)
{
    for (size_t i = 1; i < ls.n; i++) {
        if (str_eq(ls.v[i - 1].name, ls.v[i].name))
            return false;
    }
    return ls.n > 0;
}

/* Makes this batch write the series record to the WAL. The series is marked with the appender's
 * number, so that its further samples in the batch do not queue it again. */
static void queue_series_record(struct head_appender *appender, struct head_series *series,
                                uint32_t slot)
{
    /* Both values are reserved in unlogged_by (A3). */
    ASSERT(appender->number != 0 && appender->number != UNLOGGED_UNASSIGNED);
    MEM_RESERVE(appender->new_series, appender->new_capacity, appender->new_count + 1);
    appender->new_series[appender->new_count++] = slot;
    __atomic_store_n(&series->unlogged_by, appender->number, __ATOMIC_RELAXED);
}

/* Resolves a reference, or returns NULL if its series no longer exists. A series that is pending
 * deletion becomes live again. */
static inline struct head_series *series_by_ref(struct head *head, series_ref ref, uint32_t *slot)
{
    /* The upper half is the slot + 1. The lower half repeats the low bits of the series' WAL ref,
     * which differ once the slot has been reused (see head_handle()). */
    uint32_t at = (uint32_t)(ref >> 32) - 1;
    if (ref == 0 || at >= SERIES_SEGMENTS * SERIES_PER_SEGMENT ||
        !head->segments[at / SERIES_PER_SEGMENT])
        return NULL;

    struct head_series *series = head_at(head, at);
    if ((uint32_t)__atomic_load_n(&series->ref, __ATOMIC_ACQUIRE) != (uint32_t)ref)
        return NULL;

    uint8_t state = atomic_load_explicit(&series->state, memory_order_acquire);
    if (UNLIKELY(state == SERIES_PENDING_DELETION)) {
        uint8_t expected = SERIES_PENDING_DELETION;
        if (!atomic_compare_exchange_strong(&series->state, &expected, SERIES_LIVE) &&
            expected != SERIES_LIVE)
            return NULL;
    } else if (UNLIKELY(state == SERIES_DEAD)) {
        return NULL;
    }

    *slot = at;
    return series;
}

/* May be called without the stripe lock. */
static inline bool has_many_chunks(const struct head_series *series)
{
    return __atomic_load_n(&series->full_count, __ATOMIC_RELAXED) >= FULL_CHUNKS_SOFT_LIMIT;
}

/* Returns the series for a sample: by reference if possible, and otherwise by labels, creating it
 * if necessary and updating *ref. On failure, returns NULL and sets *status. */
static struct head_series *resolve_series(struct head_appender *appender, series_ref *ref,
                                          const struct labels *ls, uint32_t *slot,
                                          enum append_status *status)
{
    struct head *head = appender->head;
    *status = APPEND_OK;
    struct head_series *series = series_by_ref(head, *ref, slot);
    if (!series) {
        if (!ls) {
            *status = reject(appender, APPEND_UNKNOWN_SERIES);
            return NULL;
        }
        if (!labels_are_valid(*ls)) {
            *status = reject(appender, APPEND_BAD_LABELS);
            return NULL;
        }

        do { /* Retry if the series that was found is dead; it is about to leave the index. */
            series = head_series_admit(head, *ls, &appender->base.options, slot, status);
            if (!series) {
                reject(appender, *status);
                return NULL;
            }
            *ref = head_handle(*slot, series->ref);
        } while (!series_by_ref(head, *ref, slot));
    }

    if (UNLIKELY(has_many_chunks(series)) && !appender->base.options.is_essential) {
        *status = reject(appender, APPEND_SERIES_CAPPED);
        err_set(&appender->base.detail, ERR_INVALID, "too many chunks in the head");
        return NULL;
    }

    /* If the series is not in the WAL yet, write its record even if another appender has queued it,
     * because that appender may commit later than this one (A3). */
    uint16_t unlogged_by = __atomic_load_n(&series->unlogged_by, __ATOMIC_RELAXED);
    if (UNLIKELY(unlogged_by != 0 && unlogged_by != appender->number))
        queue_series_record(appender, series, *slot);
    return series;
}

/* ---- records ---- */

/* Registers the contents of packed_bytes from offset `from` onward as one record. */
static void add_packed(struct head_appender *appender, size_t from, uint8_t compression)
{
    ASSERT(from < appender->packed_bytes.n);
    MEM_RESERVE(appender->packed, appender->packed_capacity, appender->packed_count + 1);
    appender->packed[appender->packed_count++] =
        (struct packed){ from, appender->packed_bytes.n - from, compression };
}

/* Compresses a record and adds it to the finished ones. */
static void pack_record(struct head_appender *appender, struct str record)
{
    ASSERT(record.n > 1); /* The record must have more than its type byte. */
    static const enum wal_compression how[] = {
        [TSDB_SNAPPY] = WAL_SNAPPY, [TSDB_PLAIN] = WAL_PLAIN, [TSDB_ZSTD] = WAL_ZSTD
    };
    size_t from = appender->packed_bytes.n;
    struct wal_item item =
        wal_pack(record, how[appender->head->options.compression], &appender->packed_bytes);

    /* wal_pack() appends nothing if it leaves the record uncompressed. */
    if (item.compression == WAL_PLAIN)
        buf_str(&appender->packed_bytes, record);
    add_packed(appender, from, item.compression);
}

static void part_close(struct head_appender *appender, struct part *part)
{
    if (part->bytes.n)
        pack_record(appender, buf_view(&part->bytes));
    buf_reset(&part->bytes);
}

/* Returns whether the timestamp rarely changes between samples, as in a scrape. Only then is the
 * output of packed_samples_write() as small as that of the general compressor. */
static bool shares_timestamps(const struct record_sample *v, size_t n)
{
    size_t changes = 0;
    for (size_t i = 1; i < n; i++)
        changes += v[i].t != v[i - 1].t;
    return changes <= n / 8;
}

static void pack_floats(struct head_appender *appender, const struct record_sample *v, size_t n)
{
    struct part *part = &appender->parts[PART_FLOATS];
    size_t from = appender->packed_bytes.n;
    if (appender->head->options.compression == TSDB_SNAPPY && shares_timestamps(v, n)) {
        packed_samples_write(&appender->packed_bytes, v, n);
        add_packed(appender, from, WAL_SNAPPY);
        return;
    }
    record_samples_begin(&part->bytes, RECORD_SAMPLES, v[0].ref, v[0].t);
    for (size_t i = 0; i < n; i++)
        record_sample_item(&part->bytes, v[0].ref, v[0].t, v[i].ref, v[i].t, v[i].v);
    part_close(appender, part);
}

/* Ends the current part of the batch and compresses its records. */
static void parts_close(struct head_appender *appender)
{
    ASSERT(appender->floats_count <=
           appender->pending_count); /* This ensures that `floats` was large enough. */
    for (size_t i = 0; i < appender->floats_count; i += PACKED_SAMPLES_MAX)
        pack_floats(appender, appender->floats + i,
                    min_size(appender->floats_count - i, PACKED_SAMPLES_MAX));
    appender->floats_count = 0;
    for (size_t i = 0; i < PARTS; i++)
        part_close(appender, &appender->parts[i]);
    int_map64_reset(&appender->kinds);
}

static struct part *part_for(struct head_appender *appender, size_t i, uint64_t ref, int64_t t)
{
    ASSERT(i != PART_FLOATS); /* Floats are staged in `floats` instead. */
    struct part *part = &appender->parts[i];
    if (part->bytes.n == 0) {
        part->base_ref = ref;
        part->base_t = t;
        record_samples_begin(&part->bytes, part_types[i], ref, t);
    }
    return part;
}

static inline struct pending *push_pending(struct head_appender *appender,
                                           struct head_series *series, uint32_t slot, int64_t t)
{
    if (appender->pending_count == appender->pending_capacity) {
        appender->pending_capacity =
            mem_grow(appender->pending_capacity, appender->pending_count + 1);
        appender->pending = mem_realloc_array(appender->pending, appender->pending_capacity,
                                              sizeof *appender->pending);
        appender->floats = mem_realloc_array(appender->floats, appender->pending_capacity,
                                             sizeof *appender->floats);
    }
    appender->pending[appender->pending_count] =
        (struct pending){ .series = series,
                          .slot = slot,
                          .t = t,
                          .in_order_only = appender->base.options.discard_out_of_order };
    return &appender->pending[appender->pending_count++];
}

/* Records the sample type of a series in this part. If the type has changed, a new part starts
 * (A2). */
static void track_sample_type(struct head_appender *appender, uint32_t slot, uint64_t kind)
{
    const uint64_t was = int_map64_get(&appender->kinds, slot);
    if (was && was != kind)
        parts_close(appender);
    int_map64_put(&appender->kinds, slot, kind);
}

/* ---- samples ---- */

static bool chunk_buffer_is_full(struct head_appender *appender)
{
    struct head *head = appender->head;
    uint64_t limit = head->options.stalled_max_bytes;
    return UNLIKELY(mapper_pending_bytes(&head->mapper) > limit + MAPPER_BUFFER_BYTES);
}

static inline __attribute__((always_inline)) enum append_status stage_float(
    struct head_appender *appender, struct head_series *series, uint32_t slot, int64_t t,
    uint64_t bits)
{
    struct pending *pending = push_pending(appender, series, slot, t);
    pending->kind = PENDING_FLOAT;
    pending->u.v = bits;
    appender->floats[appender->floats_count++] = (struct record_sample){ series->ref, t, bits };
    return APPEND_OK;
}

/* The general case of head_sample(). It checks the limits, finds or creates the series, and detects
 * duplicates. */
static __attribute__((noinline)) enum append_status append_float_slow(
    struct head_appender *appender, series_ref *ref, const struct labels *ls, int64_t t, double v)
{
    uint32_t slot;
    bool same_time, ooo;
    enum append_status status;
    uint64_t bits = f64_bits(v);

    if (chunk_buffer_is_full(appender))
        return reject(appender, APPEND_STORAGE_FULL);
    init_time_limits(appender, t);
    if (UNLIKELY(appender->limits.ooo_window_ms == 0 && t < appender->limits.lowest))
        return reject(appender, APPEND_OUT_OF_BOUNDS);

    struct head_series *series = resolve_series(appender, ref, ls, &slot, &status);
    if (!series)
        return status;

    enum open_kind open = (enum open_kind)__atomic_load_n(&series->open, __ATOMIC_RELAXED);
    int64_t last = __atomic_load_n(&series->floats.t, __ATOMIC_RELAXED);
    status = check_timestamp(appender, appender->base.options.discard_out_of_order,
                             open != OPEN_NONE, last, t, &same_time, &ooo);
    if (status != APPEND_OK)
        return reject(appender, status);

    if (UNLIKELY(same_time)) {
        struct mutex *lock = &head_stripe(appender->head, series)->lock;
        mutex_lock(lock);
        bool conflicts = series_last(series, &last) && last == t &&
                         !series_last_equals(series, bits, /*ih=*/NULL, /*fh=*/NULL);
        if (conflicts)
            status = reject_duplicate(appender, series, t, bits);
        mutex_unlock(lock);
        return status; /* An exact duplicate is accepted and has no effect. */
    }

    /* Floats are written before histograms, so their type matters only after a histogram (A2). */
    if (UNLIKELY(appender->kinds.table.count > 0))
        track_sample_type(appender, slot, 1 + PART_FLOATS);
    return stage_float(appender, series, slot, t, bits);
}

/* Appends a float. The fast path handles the usual case: a new sample for a known, logged series in
 * a batch without histograms. */
static enum append_status head_sample(struct appender *base, series_ref *ref,
                                      const struct labels *ls, int64_t t, double v)
{
    struct head_appender *appender = appender_of(base);
    uint32_t slot;

    /* The first sample, and every LIMIT_CHECK_INTERVAL-th after it, takes the slow path, which
     * checks the limit of the chunk buffer. */
    bool fast_path = appender->pending_count % LIMIT_CHECK_INTERVAL != 0 &&
                     appender->pending_count != appender->pending_capacity &&
                     t >= appender->limits.lowest && appender->kinds.table.count == 0;
    struct head_series *series = fast_path ? series_by_ref(appender->head, *ref, &slot) : NULL;
    if (UNLIKELY(!series || __atomic_load_n(&series->unlogged_by, __ATOMIC_RELAXED) != 0 ||
                 t <= __atomic_load_n(&series->floats.t, __ATOMIC_RELAXED) ||
                 has_many_chunks(series)))
        return append_float_slow(appender, ref, ls, t, v);

    /* Series that were created together are usually appended to together. */
    if (slot % SERIES_PER_SEGMENT < SERIES_PER_SEGMENT - PREFETCH_SERIES) {
        __builtin_prefetch(series + PREFETCH_SERIES, 1);
        __builtin_prefetch(&series[PREFETCH_SERIES].ref, 1);
    }

    return stage_float(appender, series, slot, t, f64_bits(v));
}

static size_t histogram_part(const struct int_histogram *h, const struct float_histogram *fh)
{
    if (h)
        return h->schema == HISTOGRAM_SCHEMA_CUSTOM ? PART_CUSTOM_INTS : PART_INTS;
    return fh->schema == HISTOGRAM_SCHEMA_CUSTOM ? PART_CUSTOM_HFLOATS : PART_HFLOATS;
}

/* Checks a histogram like a float, encodes it for the WAL, and keeps a copy for the commit. */
static enum append_status head_histogram(struct appender *base, series_ref *ref,
                                         const struct labels *ls, int64_t t,
                                         const struct int_histogram *h,
                                         const struct float_histogram *fh)
{
    struct head_appender *appender = appender_of(base);
    uint32_t slot;
    bool same_time, ooo;
    enum append_status status;
    int64_t last;

    if (chunk_buffer_is_full(appender))
        return reject(appender, APPEND_STORAGE_FULL);
    const bool is_valid =
        h ? int_histogram_check(h, &base->detail) : float_histogram_check(fh, &base->detail);
    if (!is_valid)
        return APPEND_BAD_HISTOGRAM;
    init_time_limits(appender, t);
    if (appender->limits.ooo_window_ms == 0 && t < appender->limits.lowest)
        return reject(appender, APPEND_OUT_OF_BOUNDS);

    struct head_series *series = resolve_series(appender, ref, ls, &slot, &status);
    if (!series)
        return status;

    struct mutex *lock = &head_stripe(appender->head, series)->lock;
    mutex_lock(lock);
    bool has_last = series_last(series, &last);
    status = check_timestamp(appender, appender->base.options.discard_out_of_order, has_last, last,
                             t, &same_time, &ooo);
    bool repeated = status == APPEND_OK && same_time;
    bool conflicts = repeated && !series_last_equals(series, /*v=*/0, h, fh);

    /* Charge now and not at commit, so that the next new series of this batch sees the cost. */
    series_charge_histogram(appender->head, series, h, fh);
    mutex_unlock(lock);

    if (conflicts)
        return reject(appender, APPEND_DUPLICATE);
    if (status != APPEND_OK)
        return reject(appender, status);
    if (repeated)
        return APPEND_OK;

    size_t part_index = histogram_part(h, fh);

    /* parts_close() clears the recorded types, so it must come before track_sample_type(). */
    if (appender->parts[part_index].bytes.n > RECORD_BYTES)
        parts_close(appender);
    track_sample_type(appender, slot, 1 + part_index);
    struct part *part = part_for(appender, part_index, series->ref, t);
    record_histogram_item(&part->bytes, part->base_ref, part->base_t, series->ref, t, h, fh);

    struct pending *pending = push_pending(appender, series, slot, t);
    if (h) {
        pending->kind = PENDING_INT;
        pending->u.h = ARENA_NEW(&appender->memory, struct int_histogram);
        int_histogram_copy(&appender->memory, h, pending->u.h);
    } else {
        pending->kind = PENDING_HFLOAT;
        pending->u.fh = ARENA_NEW(&appender->memory, struct float_histogram);
        float_histogram_copy(&appender->memory, fh, pending->u.fh);
    }
    return APPEND_OK;
}

/* ---- exemplars and metadata ---- */

static struct labels copy_series_labels(struct head_appender *appender,
                                        const struct head_series *series)
{
    rwlock_read_lock(&appender->head->index_lock);
    const struct labels labels = series_labels(appender->head, series, &appender->memory);
    rwlock_read_unlock(&appender->head->index_lock);
    return labels;
}

static enum append_status head_exemplar(struct appender *base, series_ref ref,
                                        const struct exemplar *exemplar)
{
    struct head_appender *appender = appender_of(base);
    uint32_t slot;
    size_t runes = 0;

    if (exemplar_ring_max(appender->head->exemplars) == 0)
        return APPEND_OK;
    struct head_series *series = series_by_ref(appender->head, ref, &slot);
    if (!series)
        return reject(appender, APPEND_UNKNOWN_SERIES);

    for (size_t i = 0; i < exemplar->labels.n; i++)
        runes += utf8_count(exemplar->labels.v[i].name) + utf8_count(exemplar->labels.v[i].value);
    if (runes > EXEMPLAR_RUNES)
        return reject(appender, APPEND_EXEMPLAR_TOO_LONG);
    for (size_t i = 1; i < exemplar->labels.n; i++)
        if (str_eq(exemplar->labels.v[i - 1].name, exemplar->labels.v[i].name))
            return reject(appender, APPEND_BAD_LABELS);

    enum append_status status =
        exemplar_ring_check(appender->head->exemplars, copy_series_labels(appender, series),
                            exemplar, appender->limits.ooo_window_ms);
    if (status == APPEND_EXEMPLAR_DUPLICATE)
        return APPEND_OK;
    if (status != APPEND_OK)
        return reject(appender, status);

    MEM_RESERVE(appender->exemplars, appender->exemplars_capacity, appender->exemplars_count + 1);
    struct pending_exemplar *pending = &appender->exemplars[appender->exemplars_count++];
    *pending = (struct pending_exemplar){ .series = series, .exemplar = *exemplar };
    pending->exemplar.labels = labels_copy(&appender->memory, exemplar->labels);
    return APPEND_OK;
}

static series_ref head_find(struct appender *base, const struct labels *ls)
{
    bool created;
    uint32_t slot;
    const struct head_series *series =
        head_series_get(appender_of(base)->head, *ls, /*ref=*/0, /*create=*/false, &created, &slot);
    return series ? head_handle(slot, series_ref_load(series)) : 0;
}

static enum append_status head_metadata(struct appender *base, series_ref ref,
                                        const struct series_metadata *metadata)
{
    struct head_appender *appender = appender_of(base);
    uint32_t slot;
    struct head_series *series = series_by_ref(appender->head, ref, &slot);
    if (!series)
        return reject(appender, APPEND_UNKNOWN_SERIES);

    struct mutex *lock = &head_stripe(appender->head, series)->lock;
    mutex_lock(lock);
    const struct series_metadata *stored = series_get_metadata(appender->head, slot);
    const bool same = stored && series_metadata_eq(stored, metadata);
    mutex_unlock(lock);
    if (same)
        return APPEND_OK;

    MEM_RESERVE(appender->metadata, appender->metadata_capacity, appender->metadata_count + 1);
    appender->metadata[appender->metadata_count++] = (struct pending_metadata){
        .slot = slot,
        .metadata = { metadata->type, arena_str(&appender->memory, metadata->unit),
                      arena_str(&appender->memory, metadata->help) },
    };
    return APPEND_OK;
}

/* ---- WAL ---- */

/* Encodes the records of the series that are not in the WAL yet (A3). */
static void pack_series(struct head_appender *appender)
{
    struct head *head = appender->head;
    if (appender->new_count == 0)
        return;

    rwlock_read_lock(&head->index_lock);
    buf_reset(&appender->scratch);
    record_begin(&appender->scratch, RECORD_SERIES);
    for (size_t i = 0; i < appender->new_count; i++) {
        const struct head_series *series = head_at(head, appender->new_series[i]);
        buf_be64(&appender->scratch, series->ref);
        uvarint_write(&appender->scratch, series->labels_count);
        for (size_t k = 0; k < series->labels_count; k++) {
            const struct sym_pair pair = series_pair(head, series, k);
            buf_uvarint_str(&appender->scratch, memindex_text(&head->index, pair.name));
            buf_uvarint_str(&appender->scratch, memindex_text(&head->index, pair.value));
        }
        if (appender->scratch.n > RECORD_BYTES) {
            pack_record(appender, buf_view(&appender->scratch));
            buf_reset(&appender->scratch);
            record_begin(&appender->scratch, RECORD_SERIES);
        }
    }

    rwlock_read_unlock(&head->index_lock);
    if (appender->scratch.n > 1)
        pack_record(appender, buf_view(&appender->scratch));
}

static void pack_metadata(struct head_appender *appender)
{
    if (appender->metadata_count == 0)
        return;
    buf_reset(&appender->scratch);
    record_begin(&appender->scratch, RECORD_METADATA);
    for (size_t i = 0; i < appender->metadata_count; i++)
        record_metadata_item(&appender->scratch,
                             head_at(appender->head, appender->metadata[i].slot)->ref,
                             &appender->metadata[i].metadata);
    pack_record(appender, buf_view(&appender->scratch));
}

static void pack_exemplars(struct head_appender *appender)
{
    if (appender->exemplars_count == 0)
        return;
    const struct pending_exemplar *first = &appender->exemplars[0];
    buf_reset(&appender->scratch);
    record_samples_begin(&appender->scratch, RECORD_EXEMPLARS, first->series->ref,
                         first->exemplar.t);
    for (size_t i = 0; i < appender->exemplars_count; i++)
        record_exemplar_item(&appender->scratch, first->series->ref, first->exemplar.t,
                             appender->exemplars[i].series->ref, &appender->exemplars[i].exemplar);
    pack_record(appender, buf_view(&appender->scratch));
}

static struct wal_bounds batch_bounds(const struct head_appender *appender)
{
    struct wal_bounds bounds = WAL_BOUNDS_NONE;
    for (size_t i = 0; i < appender->pending_count; i++)
        wal_bounds_add(&bounds, appender->pending[i].t);
    for (size_t i = 0; i < appender->exemplars_count; i++)
        wal_bounds_add(&bounds, appender->exemplars[i].exemplar.t);
    return bounds;
}

/* Stores a WAL item for each of the finished records [from, to), and returns the end of the
 * items. */
static struct wal_item *list_records(const struct head_appender *appender, size_t from, size_t to,
                                     const struct wal_bounds *bounds, struct wal_item *out)
{
    for (size_t i = from; i < to; i++) {
        const struct packed *record = &appender->packed[i];
        *out++ = (struct wal_item){ str_of(appender->packed_bytes.p + record->at, record->n),
                                    record->compression, bounds };
    }
    return out;
}

/* Writes the batch to the WAL in three ranges: series and metadata, samples, and exemplars (A2).
 * The samples were compressed first, so the records have to be reordered. */
static bool write_batch_to_wal(struct head_appender *appender, struct err *err)
{
    size_t samples_end = appender->packed_count;
    pack_series(appender);
    pack_metadata(appender);
    size_t metadata_end = appender->packed_count;
    pack_exemplars(appender);
    size_t n = appender->packed_count;

    if (n == 0)
        return true;

    struct wal_bounds bounds = batch_bounds(appender);
    MEM_RESERVE(appender->items, appender->items_capacity, n);
    struct wal_item *next = appender->items;
    next = list_records(appender, samples_end, metadata_end, &bounds, next);
    next = list_records(appender, 0, samples_end, &bounds, next);
    next = list_records(appender, metadata_end, n, &bounds, next);
    ASSERT(next == appender->items + n); /* Each record is written exactly once (A2). */
    return !appender->head->has_wal || wal_log(&appender->head->wal, appender->items, n, err);
}

/* Records the outcome of writing the new series to the WAL. unlogged_by is 0 after a success, or
 * UNLOGGED_UNASSIGNED to make the next appender that uses a series try again. */
static void mark_logged(struct head_appender *appender, uint16_t unlogged_by)
{
    for (size_t i = 0; i < appender->new_count; i++)
        __atomic_store_n(&head_at(appender->head, appender->new_series[i])->unlogged_by,
                         unlogged_by, __ATOMIC_RELAXED);
}

/* ---- applying ---- */

struct applied {
    uint64_t floats, histograms, ooo;
    struct wal_bounds times, ooo_times;
};

/* Adds an out-of-order sample to the WBL record. A change of type starts a new record. */
static void wbl_sample(struct head_appender *appender, const struct head_series *series,
                       const struct raw_sample *sample)
{
    enum record_type type = head_record_type(sample);
    if (appender->wbl.bytes.n && (uint8_t)appender->wbl.bytes.p[0] != type)
        part_close(appender, &appender->wbl);
    if (appender->wbl.bytes.n == 0) {
        appender->wbl.base_ref = series->ref;
        appender->wbl.base_t = sample->t;
        record_samples_begin(&appender->wbl.bytes, type, series->ref, sample->t);
    }
    if (type == RECORD_SAMPLES)
        record_sample_item(&appender->wbl.bytes, appender->wbl.base_ref, appender->wbl.base_t,
                           series->ref, sample->t, sample->v);
    else
        record_histogram_item(&appender->wbl.bytes, appender->wbl.base_ref, appender->wbl.base_t,
                              series->ref, sample->t, sample->h, sample->fh);
}

/* Adds a WBL marker record, after the series' earlier samples, to state that those samples are now
 * in the given chunks. */
static void wbl_markers(struct head_appender *appender, const struct head_series *series,
                        struct buf *refs)
{
    ASSERT(refs->n % 8 == 0);
    part_close(appender, &appender->wbl);
    buf_reset(&appender->scratch);
    record_begin(&appender->scratch, RECORD_MMAP_MARKERS);
    for (size_t i = 0; i < refs->n; i += 8)
        record_marker_item(&appender->scratch, series->ref, get_be64(refs->p + i));
    pack_record(appender, buf_view(&appender->scratch));
}

static struct raw_sample raw_sample_of(const struct pending *pending)
{
    struct raw_sample sample = { .t = pending->t };
    if (pending->kind == PENDING_FLOAT)
        sample.v = pending->u.v;
    else if (pending->kind == PENDING_INT)
        sample.h = pending->u.h;
    else
        sample.fh = pending->u.fh;
    return sample;
}

static void apply_ooo(struct head_appender *appender, const struct pending *pending,
                      struct applied *done)
{
    ASSERT(appender->limits.ooo_window_ms > 0 && !pending->in_order_only); /* A1 */
    struct buf markers = { 0 };
    const struct raw_sample sample = raw_sample_of(pending);

    bool added = series_append_ooo(appender->head, pending->series, &sample, &markers);
    if (markers.n)
        wbl_markers(appender, pending->series, &markers);
    if (added) {
        wbl_sample(appender, pending->series, &sample);
        done->ooo++;
        wal_bounds_add(&done->ooo_times, pending->t);
    }
    buf_deinit(&markers);
}

static bool append_in_order(struct head_appender *appender, const struct pending *pending,
                            uint32_t commit)
{
    struct head *head = appender->head;
    struct head_series *series = pending->series;
    if (pending->kind == PENDING_INT)
        return series_append_histogram(head, series, pending->slot, pending->t, pending->u.h, NULL,
                                       commit);
    if (pending->kind == PENDING_HFLOAT)
        return series_append_histogram(head, series, pending->slot, pending->t, NULL, pending->u.fh,
                                       commit);
    return series_append_float(head, series, pending->slot, pending->t, pending->u.v, commit);
}

/* Checks one sample again and applies it (A1). The caller holds the stripe lock. */
static __attribute__((noinline)) void apply_sample(struct head_appender *appender,
                                                   const struct pending *pending, uint32_t commit,
                                                   struct applied *done)
{
    int64_t last;
    bool same_time, ooo;
    bool has_last = series_last(pending->series, &last);
    enum append_status status = check_timestamp(appender, pending->in_order_only, has_last, last,
                                                pending->t, &same_time, &ooo);
    if (status != APPEND_OK) {
        reject(appender, status);
    } else if (same_time) {
        const struct raw_sample sample = raw_sample_of(pending);
        if (!series_last_equals(pending->series, sample.v, sample.h, sample.fh))
            reject(appender, APPEND_DUPLICATE);
    } else if (ooo) {
        apply_ooo(appender, pending, done);
    } else if (append_in_order(appender, pending, commit)) {
        if (pending->kind == PENDING_FLOAT)
            done->floats++;
        else
            done->histograms++;
        wal_bounds_add(&done->times, pending->t);
    } else if (series_at_chunk_limit(pending->series)) {
        reject(appender, APPEND_STORAGE_FULL);
    }
}

/* Adds the samples to their series under one commit number (A4), and extends the time ranges of the
 * head. */
static struct applied apply_batch(struct head_appender *appender)
{
    ASSERT(appender->limits.are_final);
    struct head *head = appender->head;
    struct applied done = { .times = WAL_BOUNDS_NONE, .ooo_times = WAL_BOUNDS_NONE };
    struct stripe *held = NULL;
    uint32_t commit = isolation_commit_begin(&head->isolation);

    const struct pending *end = appender->pending + appender->pending_count;
    for (const struct pending *pending = appender->pending; pending < end; pending++) {
        if (end - pending > PREFETCH_SERIES)
            series_prefetch(pending[PREFETCH_SERIES].series);
        stripe_change(&held, head_stripe(head, pending->series));

        /* If an earlier sample had the same timestamp, that timestamp is known to be within
         * bounds. */
        if (LIKELY(pending->kind == PENDING_FLOAT && pending->t == done.times.maxt &&
                   series_append_fast(head, pending->series, pending->slot, pending->t,
                                      pending->u.v, commit)))
            done.floats++;
        else
            apply_sample(appender, pending, commit, &done);
    }
    stripe_change(&held, NULL);

    ASSERT(done.floats + done.histograms + done.ooo <= appender->pending_count);
    ASSERT(done.times.mint >=
           appender->limits.lowest); /* Invariant B1 in to_block.c relies on this. */

    /* An agent does not lower mint, because every old sample would then cause another truncation of
     * the head and the WAL (invariant H3 in head.c). */
    if (done.floats + done.histograms)
        head_observe_times(head,
                           head->options.agent_mode ? time_load(&head->mint) : done.times.mint,
                           done.times.maxt);
    if (done.ooo)
        head_observe_ooo_times(head, done.ooo_times.mint, done.ooo_times.maxt);
    isolation_commit_end(&head->isolation, commit);
    if (done.floats + done.histograms)
        change_log_record(&head->changes, done.times.mint);
    if (done.ooo)
        change_log_record(&head->changes, done.ooo_times.mint);

    counter_add_shared(&head->stats.appended_floats, done.floats);
    counter_add_shared(&head->stats.appended_histograms, done.histograms);
    counter_add_shared(&head->stats.ooo_appended, done.ooo);
    return done;
}

static void apply_metadata_and_exemplars(struct head_appender *appender)
{
    if (appender->metadata_count > 0) {
        rwlock_write_lock(&appender->head->index_lock);
        for (size_t i = 0; i < appender->metadata_count; i++)
            series_set_metadata(appender->head, appender->metadata[i].slot,
                                &appender->metadata[i].metadata);
        rwlock_write_unlock(&appender->head->index_lock);
    }
    for (size_t i = 0; i < appender->exemplars_count; i++) {
        const struct pending_exemplar *pending = &appender->exemplars[i];
        if (exemplar_ring_add(appender->head->exemplars,
                              copy_series_labels(appender, pending->series), &pending->exemplar,
                              appender->limits.ooo_window_ms))
            counter_add_shared(&appender->head->stats.exemplars_appended, 1);
    }
}

/* ---- lifecycle ---- */

static void packed_reset(struct head_appender *appender)
{
    appender->packed_count = 0;
    buf_reset(&appender->packed_bytes);
}

static void appender_free(struct head_appender *appender)
{
    for (size_t i = 0; i < PARTS; i++)
        buf_deinit(&appender->parts[i].bytes);
    buf_deinit(&appender->packed_bytes);
    buf_deinit(&appender->scratch);
    buf_deinit(&appender->wbl.bytes);
    mem_free(appender->pending);
    mem_free(appender->floats);
    mem_free(appender->new_series);
    mem_free(appender->packed);
    mem_free(appender->items);
    mem_free(appender->exemplars);
    mem_free(appender->metadata);
    int_map64_deinit(&appender->kinds);
    arena_deinit(&appender->memory);
    mem_free(appender);
}

void head_appenders_free(struct head *head)
{
    while (head->appenders.spare) {
        struct head_appender *appender = head->appenders.spare;
        head->appenders.spare = appender->next_spare;
        appender_free(appender);
    }
}

/* Returns whether the spare appenders that would be reused first already have enough buffers. */
static bool has_enough_spares(struct head *head)
{
    size_t n = 0;
    mutex_lock(&head->appenders.lock);
    for (const struct head_appender *appender = head->appenders.spare;
         appender && n < SPARES_WITH_BUFFERS; appender = appender->next_spare)
        n++;
    mutex_unlock(&head->appenders.lock);
    return n == SPARES_WITH_BUFFERS;
}

/* Returns the appender to the spare list, and frees buffers that an unusually large batch has
 * grown. */
static void appender_end(struct head_appender *appender)
{
    struct head *head = appender->head;
    isolation_appender_close(&head->isolation, &appender->user);

    const size_t needed_bytes =
        min_size(3 * appender->pending_count * sizeof *appender->pending, KEEP_NEEDED_BYTES);
    appender->pending_count = 0;
    appender->floats_count = 0;
    appender->new_count = 0;
    appender->exemplars_count = 0;
    appender->metadata_count = 0;
    for (size_t i = 0; i < PARTS; i++)
        buf_reset(&appender->parts[i].bytes);
    buf_reset(&appender->wbl.bytes);
    packed_reset(appender);
    int_map64_reset(&appender->kinds);
    arena_reset(&appender->memory);

    const size_t keep_bytes = has_enough_spares(head) ? 0 : max_size(needed_bytes, KEEP_BYTES);
    if (appender->packed_bytes.capacity > keep_bytes)
        buf_deinit(&appender->packed_bytes);
    if (appender->scratch.capacity > keep_bytes)
        buf_deinit(&appender->scratch);
    if (appender->pending_capacity * sizeof *appender->pending > keep_bytes) {
        mem_free(appender->pending);
        mem_free(appender->floats);
        appender->pending = NULL;
        appender->floats = NULL;
        appender->pending_capacity = 0;
    }

    mutex_lock(&head->appenders.lock);
    ASSERT(head->appenders.spare != appender); /* The appender must not be ended twice. */
    appender->next_spare = head->appenders.spare;
    head->appenders.spare = appender;
    mutex_unlock(&head->appenders.lock);
}

static bool head_commit(struct appender *base, struct err *err)
{
    struct head_appender *appender = appender_of(base);
    parts_close(appender);
    ASSERT(appender->floats_count == 0 && appender->wbl.bytes.n == 0);

    rwlock_read_lock(&appender->head->committing);
    bool ok = write_batch_to_wal(appender, err);
    mark_logged(appender, ok ? 0 : UNLOGGED_UNASSIGNED);

    struct applied done = { .times = WAL_BOUNDS_NONE };
    const uint64_t exemplars = appender->exemplars_count;
    if (ok) {
        /* The record buffers now collect the WBL records, which applying the samples produces. */
        packed_reset(appender);
        if (appender->pending_count)
            done = apply_batch(appender);
        apply_metadata_and_exemplars(appender);

        if (appender->wbl.bytes.n)
            pack_record(appender, buf_view(&appender->wbl.bytes));
        for (size_t i = 0; i < appender->packed_count && appender->head->has_wbl; i++) {
            const struct packed *record = &appender->packed[i];
            struct wal_item item = { str_of(appender->packed_bytes.p + record->at, record->n),
                                     record->compression, NULL };
            struct err ignored;
            if (!wal_log(&appender->head->wbl, &item, 1, &ignored))
                /* The samples are in memory only, and a crash would lose them. */
                counter_add_shared(&appender->head->stats.rejected, 1);
        }
    }

    struct head *head = appender->head;
    rwlock_read_unlock(&head->committing);
    appender_end(appender);
    if (ok && head->committed)
        head->committed(head->committed_arg,
                        &(struct tsdb_commit){ done.floats + done.ooo, done.histograms, exemplars,
                                               done.times.maxt });
    return ok;
}

static void head_rollback(struct appender *base)
{
    struct head_appender *appender = appender_of(base);
    struct err ignored;
    packed_reset(appender);
    appender->exemplars_count = 0;
    appender->metadata_count = 0;

    /* Series that the batch created stay in the head, so their records are still written. */
    bool ok = write_batch_to_wal(appender, &ignored);
    mark_logged(appender, ok ? 0 : UNLOGGED_UNASSIGNED);
    appender_end(appender);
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

bool head_appender(struct head *head, const struct append_options *options, struct appender **out,
                   struct err *err)
{
    mutex_lock(&head->appenders.lock);
    struct head_appender *appender = head->appenders.spare;
    uint16_t number = 0; /* The number for a new appender. It stays 0 if all are in use. */
    if (appender) {
        head->appenders.spare = appender->next_spare;
    } else if (head->appenders.created < UNLOGGED_UNASSIGNED - 2) {
        head->appenders.created++;
        number = head->appenders.created;
    }
    mutex_unlock(&head->appenders.lock);

    if (!appender) {
        if (number == 0)
            return err_set(err, ERR_LIMIT, "too many appenders are open");
        appender = MEM_NEW(struct head_appender);
        appender->head = head;
        appender->number = number;
        appender->base.ops = &head_appender_ops;
        arena_init(&appender->memory, ARENA_NO_LIMIT);
    }

    /* A reused appender has nothing left of its last batch (A5). */
    ASSERT(appender->pending_count == 0 && appender->new_count == 0 && appender->packed_count == 0);

    appender->base.options = options ? *options : (struct append_options){ 0 };
    appender->base.detail.code = ERR_NONE;
    load_time_limits(appender);
    appender->limits.are_final = !head_is_empty(head);

    /* This comes after the registration, so a rewind that begins later waits for the appender. */
    if (UNLIKELY(atomic_load(&head->is_rewinding))) {
        head_rollback(&appender->base);
        return err_set(err, ERR_UNAVAILABLE, "the TSDB is adjusting to a clock that was set back");
    }
    *out = &appender->base;
    return true;
}
