/* The storage interface. Samples are written through an appender and read through a querier. The
 * TSDB, remote read, peers and object storage implement it, and merge.h combines them. Scraping,
 * rules, PromQL and the API use this interface and do not access files.
 *
 * A querier is a snapshot of a time range. It sees exactly the commits that completed before it was
 * opened. Otherwise a query could combine the buckets of a histogram from two scrapes. The series,
 * labels and lists that it returns are in its arena and are valid until it is closed. Each querier
 * belongs to one thread, and any number of them may be open.
 *
 *     querier = storage_querier(st, arena, mint, maxt)
 *     set = querier_select(querier, matchers, hints)
 *     while (series_set_next(set, &series))
 *         columns_reset(&c); series_read(series, mint, maxt, &c)     decoded samples, or
 *         series_chunks(series, mint, maxt, visit)                   encoded chunks
 *     querier_close(querier)
 *
 * An appender is one atomic batch, such as a scrape, a rule evaluation or a remote write request. A
 * commit makes all samples visible at once, and a rollback discards them. A rejected sample is left
 * out of the batch with a status that gives the reason, and the batch continues. Otherwise one bad
 * sample would cost the whole scrape. Callers cache series references to avoid label lookups. A
 * reference becomes invalid when its series is dropped, and the store then uses the labels again.
 *
 * Times are Unix milliseconds, and ranges [mint, maxt] include both ends. Values are preserved bit
 * for bit, including staleness markers and NaN payloads. A marker is a particular NaN, so a series
 * would not end if its bits changed. */
#ifndef TOCSIN_MODEL_STORAGE_STORAGE_H
#define TOCSIN_MODEL_STORAGE_STORAGE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"
#include "model/histogram.h"
#include "model/labels.h"
#include "model/matcher.h"
#include "model/sample.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* ---- samples ---- */

/* The memory of all columns that one reader and its sources decode into. */
struct columns_account {
    size_t bytes;

    /* Called after `bytes` has grown. It fails the read by setting err and returning false. */
    bool (*approve)(struct columns_account *account, struct err *err);
};

/* The periods [start + i * step_ms, start + i * step_ms + length_ms] for all i >= 0. If step_ms is
 * 0, the struct stands for all times. */
struct time_windows {
    int64_t start, step_ms, length_ms;
};

/* Returns whether [mint, maxt] overlaps one of the windows. */
static inline bool time_windows_overlap(const struct time_windows *windows, int64_t mint,
                                        int64_t maxt)
{
    if (windows->step_ms == 0)
        return true;
    if (maxt < windows->start)
        return false;
    const uint64_t into_step =
        ((uint64_t)maxt - (uint64_t)windows->start) % (uint64_t)windows->step_ms;
    const int64_t last_start = maxt - (int64_t)into_step;
    return mint <= last_start || mint - last_start <= windows->length_ms;
}

/* The samples of one series, in separate arrays for floats and histograms, each in ascending time
 * order. The caller owns the struct and reuses it for the next series to avoid allocations. A
 * zeroed struct is valid and empty. */
struct columns {
    int64_t *t; /* The timestamps and values of float samples. */
    double *v;
    size_t n, capacity;
    int64_t *ht;                /* Histogram samples, converted to float counts. */
    struct float_histogram **h; /* Allocated in `memory`; valid until columns_reset(). */
    size_t hn, h_capacity;
    /* Start times, parallel to t and ht and allocated in `memory`. A value of 0 means unknown. The
     * pointers are NULL if the source has no start times. */
    const int64_t *st, *hst;
    struct arena memory; /* Holds the histograms and start times. */
    bool memory_ready;

    /* The reader may set the next two fields. A source may omit samples outside of `needed`, and
     * gives the account to any temporary columns that grow with the series. */
    struct time_windows needed;
    struct columns_account *account;
    size_t charged_bytes; /* The share of these columns in the account, until columns_deinit(). */
};
void columns_deinit(struct columns *c);

/* Removes all samples and frees the histograms, but keeps the capacity of the arrays. */
void columns_reset(struct columns *c);

/* Ensures that there is capacity for `extra` more float samples. */
void columns_reserve(struct columns *c, size_t extra);
static inline void columns_push(struct columns *c, int64_t t, double v)
{
    if (UNLIKELY(c->n == c->capacity))
        columns_reserve(c, 1);
    c->t[c->n] = t;
    c->v[c->n++] = v;
}

/* Charges the growth of the columns to their account, if they have one, and fails if that rejects
 * it. A source calls it after each chunk of floats and after each histogram. */
MUST_CHECK bool columns_charge_growth(struct columns *c, size_t bytes, struct err *err);
MUST_CHECK static inline bool columns_charge(struct columns *c, struct err *err)
{
    const size_t bytes =
        (c->capacity + c->h_capacity) * (sizeof *c->t + sizeof *c->v) + c->memory.used_bytes;
    return bytes <= c->charged_bytes || !c->account || columns_charge_growth(c, bytes, err);
}

/* Returns the arena for histograms, initializing it on first use. */
struct arena *columns_arena(struct columns *c);

/* Appends a histogram, which must be allocated in columns_arena(c). */
void columns_push_histogram(struct columns *c, int64_t t, struct float_histogram *h);

/* Like columns_push_histogram(), but first copies the histogram into columns_arena(). */
void columns_copy_histogram(struct columns *c, int64_t t, const struct float_histogram *h);

/* ---- reading ---- */

/* Chunk encodings, with the numeric values that Prometheus uses. */
enum chunk_encoding {
    CHUNK_NONE = 0,
    CHUNK_XOR = 1,
    CHUNK_HISTOGRAM = 2,
    CHUNK_FLOAT_HISTOGRAM = 3,
};
struct encoded_chunk {
    int64_t mint, maxt;
    uint8_t encoding;
    struct str bytes; /* The chunk data, starting with the sample count. */
};

/* Receives one chunk. To stop the iteration, it sets err and returns false. */
typedef bool chunk_visit(void *arg, const struct encoded_chunk *c, struct err *err);

struct series {
    const struct series_ops *ops;
    struct labels labels;
};
struct series_ops {
    bool (*read)(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                 struct err *err);
    bool (*chunks)(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit, void *arg,
                   struct err *err);

    /* May be NULL. */
    bool (*read_counter)(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                         size_t *omitted, struct err *err);

    /* The source decodes the whole series in each read, so reading it in parts saves nothing. Such
     * a series should not be merged with others. */
    bool reads_whole;

    /* The samples depend on the end of the read, so a query must read each of its steps alone. */
    bool reads_steps;
};

/* Appends the samples with mint <= t <= maxt to `out`, including staleness markers. Fails with
 * ERR_CORRUPT if a chunk is corrupt. */
MUST_CHECK static inline bool series_read(struct series *s, int64_t mint, int64_t maxt,
                                          struct columns *out, struct err *err)
{
    return s->ops->read(s, mint, maxt, out, err);
}

/* Like series_read(), for a caller that needs only the increase of a counter over the whole range.
 * The source may omit samples, and adds their number to *omitted. It keeps the first and the last
 * sample, and those on both sides of a reset, a staleness marker or a change of type or schema. */
MUST_CHECK static inline bool series_read_counter(struct series *s, int64_t mint, int64_t maxt,
                                                  struct columns *out, size_t *omitted,
                                                  struct err *err)
{
    if (!s->ops->read_counter)
        return series_read(s, mint, maxt, out, err);
    return s->ops->read_counter(s, mint, maxt, out, omitted, err);
}

/* Visits the chunks that overlap the range, in order of mint. Chunks are passed as stored, so they
 * may contain samples outside the range. Chunks of merged sources may overlap, and the caller must
 * merge them. Temporary chunks are encoded where samples were deleted or are not yet encoded. The
 * bytes are valid only during the callback. */
MUST_CHECK static inline bool series_chunks(struct series *s, int64_t mint, int64_t maxt,
                                            chunk_visit *visit, void *arg, struct err *err)
{
    return s->ops->chunks(s, mint, maxt, visit, arg, err);
}

/* Describes how the caller will use the result. A source may use the hints to save work, but must
 * return all requested data. */
struct select_hints {
    int64_t step_ms, range_ms;  /* From the enclosing expression, or 0. */
    struct str function;        /* The innermost function or aggregation, if any. */
    const struct str *grouping; /* The labels of the enclosing by or without clause. */
    size_t grouping_count;
    bool by;
    int64_t mint, maxt; /* The part of the querier's range to read; both 0 for all. */
    bool unsorted;      /* The caller does not need label order. */
    bool newest;        /* Only the newest sample of each series is needed. */
    size_t limit;       /* The maximum number of series, or 0 for no limit. */
};

/* An iterator over the series of one select, in the order of labels_cmp_prometheus(). */
struct series_set {
    const struct series_set_ops *ops;

    /* The caller sets this if it no longer uses a series or its label array after requesting the
     * next one. The label strings remain valid. */
    bool may_reuse;
};
struct series_set_ops {
    bool (*next)(struct series_set *set, struct series **s, struct err *err);
};

/* Stores the next series in *s, or NULL at the end. After a failure, all later calls fail too. The
 * set may include series that have no sample in the querier's range. */
MUST_CHECK static inline bool series_set_next(struct series_set *set, struct series **s,
                                              struct err *err)
{
    return set->ops->next(set, s, err);
}

struct strs {
    struct str *v;
    size_t n;
};
struct exemplar {
    struct labels labels;
    double value;
    int64_t t;
    bool has_t; /* False if the exposition had no timestamp; the sample's time applies. */
};
struct exemplar_series {
    struct labels labels;
    const struct exemplar *v; /* In ascending time order. */
    size_t n;
};
enum series_type { /* Metric types, with the numeric values that the WAL uses. */
                   SERIES_UNKNOWN,
                   SERIES_COUNTER,
                   SERIES_GAUGE,
                   SERIES_TYPE_HISTOGRAM,
                   SERIES_GAUGE_HISTOGRAM,
                   SERIES_SUMMARY,
                   SERIES_INFO,
                   SERIES_STATESET,
};

/* Returns the name of a type as the API and the exposition formats spell it, such as "counter". */
struct str series_type_text(enum series_type t);
struct series_metadata {
    enum series_type type;
    struct str unit, help;
};
static inline bool series_metadata_eq(const struct series_metadata *a,
                                      const struct series_metadata *b)
{
    return a->type == b->type && str_eq(a->unit, b->unit) && str_eq(a->help, b->help);
}

/* Receives a value of __name__ and its metadata, which are valid only during the call. It may run
 * under a lock of the storage, so it must be brief and must not use the storage. */
typedef void metadata_visit(void *arg, struct str metric, const struct series_metadata *metadata);

struct change_log;
struct querier {
    const struct querier_ops *ops;
    struct arena *arena; /* The caller's arena, which holds all results. */
    int64_t mint, maxt;

    /* The log of all modifications of the querier's data (change_log.h), and its version when the
     * querier was opened. The pointer is NULL if the source cannot track its modifications. */
    struct change_log *changes;
    uint64_t version;
};
struct querier_ops {
    bool (*select)(struct querier *q, const struct matchers *ms, const struct select_hints *hints,
                   struct series_set **set, struct err *err);
    bool (*label_values)(struct querier *q, struct str name, const struct matchers *ms,
                         size_t limit, struct strs *out, struct err *err);
    bool (*label_names)(struct querier *q, const struct matchers *ms, size_t limit,
                        struct strs *out, struct err *err);

    /* The next three operations may be NULL if the source has no such data. */
    bool (*exemplars)(struct querier *q, const struct matchers *sets, size_t sets_count,
                      struct exemplar_series **out, size_t *n, struct err *err);
    void (*metadata)(struct querier *q, metadata_visit *visit, void *arg);
    struct strs (*warnings)(const struct querier *q);
    void (*close)(struct querier *q);
};

/* Selects the series that match all matchers. hints may be NULL. Fails with ERR_LIMIT if the arena
 * is full. */
MUST_CHECK static inline bool querier_select(struct querier *q, const struct matchers *matchers,
                                             const struct select_hints *hints,
                                             struct series_set **set, struct err *err)
{
    return q->ops->select(q, matchers, hints, set, err);
}

/* Returns the sorted, unique values of a label among the matching series. If matchers is NULL or
 * empty, all series match. A limit of 0 means no limit. A source whose time range overlaps the
 * querier's may return values that have no sample in that range. */
MUST_CHECK static inline bool querier_label_values(struct querier *q, struct str name,
                                                   const struct matchers *matchers, size_t limit,
                                                   struct strs *out, struct err *err)
{
    return q->ops->label_values(q, name, matchers, limit, out, err);
}

/* Like querier_label_values(), but returns label names. */
MUST_CHECK static inline bool querier_label_names(struct querier *q,
                                                  const struct matchers *matchers, size_t limit,
                                                  struct strs *out, struct err *err)
{
    return q->ops->label_names(q, matchers, limit, out, err);
}

/* Returns the exemplars in [q->mint, q->maxt] of the series that match any of the sets, sorted by
 * series labels. */
MUST_CHECK static inline bool querier_exemplars(struct querier *q, const struct matchers *sets,
                                                size_t sets_count, struct exemplar_series **out,
                                                size_t *n, struct err *err)
{
    *out = NULL;
    *n = 0;
    return !q->ops->exemplars || q->ops->exemplars(q, sets, sets_count, out, n, err);
}

/* Visits the most recently appended metadata of the named series that have data in the querier's
 * range, in no particular order. Series with the same name and metadata may be visited as one. */
static inline void querier_metadata(struct querier *q, metadata_visit *visit, void *arg)
{
    if (q->ops->metadata)
        q->ops->metadata(q, visit, arg);
}

/* Returns the error messages of the sources that are missing from the results so far, in the
 * arena. */
static inline struct strs querier_warnings(const struct querier *q)
{
    return q->ops->warnings ? q->ops->warnings(q) : (struct strs){ 0 };
}
static inline void querier_close(struct querier *q)
{
    q->ops->close(q);
}

/* ---- writing ---- */

/* Identifies a series within one store and one process. 0 means that no reference is known yet. */
typedef uint64_t series_ref;

enum append_status {
    APPEND_OK,
    APPEND_OUT_OF_BOUNDS,  /* The sample is older than the store accepts. */
    APPEND_OUT_OF_ORDER,   /* The sample is older than the last of its series. */
    APPEND_TOO_OLD,        /* The sample is outside the out-of-order window. */
    APPEND_DUPLICATE,      /* The timestamp exists with a different value. */
    APPEND_UNKNOWN_SERIES, /* The reference is invalid and no labels were given. */
    APPEND_BAD_LABELS,     /* The label set is empty or has a duplicate name. */
    APPEND_BAD_HISTOGRAM,  /* The histogram is inconsistent. */
    APPEND_EXEMPLAR_DUPLICATE,
    APPEND_EXEMPLAR_OUT_OF_ORDER,
    APPEND_EXEMPLAR_TOO_LONG,
    /* The store rejects all samples, because the disk is full and its memory limit is reached. */
    APPEND_STORAGE_FULL,
    /* The series is new and the memory budget has no room for it, or it has too many chunks. Other
     * series are still accepted. */
    APPEND_SERIES_CAPPED,
    /* The series is new, and other work holds the memory for it. The sender should retry. */
    APPEND_MEMORY_BUSY,
};

struct append_options {
    /* Rejects out-of-order samples even if there is a window. Rules and staleness markers use
     * this. */
    bool discard_out_of_order;
    bool may_be_rejected; /* Rejections are expected and are not counted in metrics. */

    /* Alerts depend on the sample (rules, `up`). It may use the last part of the memory budget, and
     * the limit on chunks does not apply. */
    bool is_essential;

    /* Identifies the target or rule that writes, so that the store can reject the new series of one
     * that creates too many. With 0, the store uses the job and instance labels of each series. */
    uint64_t source;

    /* Set for a target, so that the store also notices when many create too many together. */
    struct append_target {
        uint64_t job;             /* Identifies the scrape job. It is 0 for other sources. */
        bool is_new;              /* No scrape of the target has succeeded yet. */
        uint64_t rejected_series; /* The new series that the store rejected in its last scrape. */
    } target;
};

struct appender {
    const struct appender_ops *ops;

    /* The options for subsequent samples. The caller may change them within a batch. */
    struct append_options options;
    struct err detail; /* Prometheus's message for the last rejection. */
};
struct appender_ops {
    enum append_status (*sample)(struct appender *a, series_ref *ref, const struct labels *ls,
                                 int64_t t, double v);
    enum append_status (*histogram)(struct appender *a, series_ref *ref, const struct labels *ls,
                                    int64_t t, const struct int_histogram *h,
                                    const struct float_histogram *fh);
    enum append_status (*exemplar)(struct appender *a, series_ref ref, const struct exemplar *e);
    series_ref (*find)(struct appender *a, const struct labels *ls);
    enum append_status (*metadata)(struct appender *a, series_ref ref,
                                   const struct series_metadata *m);
    bool (*commit)(struct appender *a, struct err *err);
    void (*rollback)(struct appender *a);
};

/* Adds a sample. If *ref is valid, ls is ignored and may be NULL. Otherwise the store finds or
 * creates the series from ls, which must be normalized, and sets *ref. The store copies the data
 * that it keeps. */
static inline enum append_status append_sample(struct appender *appender, series_ref *ref,
                                               const struct labels *ls, int64_t t, double v)
{
    return appender->ops->sample(appender, ref, ls, t, v);
}

/* Like append_sample(). Exactly one of h (integer counts) and fh (float counts) must be given. */
static inline enum append_status append_histogram(struct appender *appender, series_ref *ref,
                                                  const struct labels *ls, int64_t t,
                                                  const struct int_histogram *h,
                                                  const struct float_histogram *fh)
{
    return appender->ops->histogram(appender, ref, ls, t, h, fh);
}
static inline enum append_status append_exemplar(struct appender *appender, series_ref ref,
                                                 const struct exemplar *e)
{
    return appender->ops->exemplar(appender, ref, e);
}

/* Returns the reference of an existing series, or 0 if the series does not exist. */
static inline series_ref append_find(struct appender *appender, const struct labels *ls)
{
    return appender->ops->find(appender, ls);
}
static inline enum append_status append_metadata(struct appender *appender, series_ref ref,
                                                 const struct series_metadata *m)
{
    return appender->ops->metadata(appender, ref, m);
}

/* Makes the batch visible and writes it to the WAL, so that it survives a process crash. Fails with
 * ERR_LIMIT or ERR_IO, in which case nothing is stored. The appender is freed in both cases. */
MUST_CHECK static inline bool append_commit(struct appender *appender, struct err *err)
{
    return appender->ops->commit(appender, err);
}

/* Discards the batch and frees the appender. */
static inline void append_rollback(struct appender *appender)
{
    appender->ops->rollback(appender);
}

/* Returns the error message for a status, which is Prometheus's where it has one. */
struct str append_status_text(enum append_status s);

/* ---- the store ---- */

struct storage {
    const struct storage_ops *ops;
};
struct storage_admin_ops;
struct storage_ops {
    bool (*querier)(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                    struct querier **q, struct err *err);
    bool (*appender)(struct storage *st, const struct append_options *o, struct appender **a,
                     struct err *err);
    bool (*start_time)(struct storage *st, int64_t *t);
    const struct storage_admin_ops *admin; /* See admin.h. NULL if unsupported. */
};

/* Opens a snapshot of [mint, maxt]. The arena must outlive the querier. */
MUST_CHECK static inline bool storage_querier(struct storage *storage, struct arena *arena,
                                              int64_t mint, int64_t maxt, struct querier **q,
                                              struct err *err)
{
    return storage->ops->querier(storage, arena, mint, maxt, q, err);
}

/* Starts a batch. options may be NULL. Fails with ERR_UNAVAILABLE if the store is read-only or not
 * ready. */
MUST_CHECK static inline bool storage_appender(struct storage *storage,
                                               const struct append_options *options,
                                               struct appender **appender, struct err *err)
{
    return storage->ops->appender(storage, options, appender, err);
}

/* Stores the timestamp of the oldest sample in *t. Returns false if the store is empty. */
static inline bool storage_start_time(struct storage *storage, int64_t *t)
{
    return storage->ops->start_time(storage, t);
}

#endif
