/* Stores remote write requests. Series are processed in groups: their labels are hashed, the hashes
 * are looked up in the series cache, and then the samples are appended by reference. Labels are
 * decoded only when needed, as for new series and error messages.
 *
 * Invariants:
 * - W1: The labels of a TimeSeries are contiguous and precede its other fields. gather_labels()
 *   normalizes a message in which they are not.
 * - W2: The cache key determines the series. It covers the encoded labels in 1.0, and the
 *   referenced strings and the metadata in 2.0. A cached series was therefore validated when it was
 *   inserted. */
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "remote/prompb_int.h"
#include "remote/receive/batch_int.h"
#include "remote/receive/metadata_int.h"
#include "remote/receive/otlp_totals_int.h"
#include "remote/receive/receiver_int.h"
#include "remote/receive/series_cache_int.h"
#include "remote/receive/window_int.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>

#define EXEMPLAR_LABELS_MAX    128
#define REFS_TEXT_BYTES_MAX    200 /* An error message shortens a longer list of references. */
#define GROUP_SERIES_MAX       64
#define SPARE_BUFFERS_MAX      8
#define SPARE_BUFFER_BYTES_MAX (4u << 20)

#define DROP_WARNING_INTERVAL_MS 60000

struct receiver {
    struct receiver_options options;
    struct receive_cache cache;
    struct failover_window failover;
    struct otlp_totals totals;

    /* Held while buffered requests are written. Rank 1. */
    struct mutex filling;

    /* Protects `spares`. Rank 9. */
    struct mutex spares_lock;
    struct buf spares[SPARE_BUFFERS_MAX];
    size_t spares_count;

    _Atomic int64_t warned_interval; /* The last warning's time / DROP_WARNING_INTERVAL_MS. */
    struct receive_stats {
        struct counter samples, histograms, exemplars, invalid, dropped_points;
    } stats;
};

/* A TimeSeries of the request. Its parts have been located but not decoded. */
struct in_series {
    struct receive_cache_item *cached;
    struct str labels; /* Label fields in 1.0, or packed symbol references in 2.0. */
    struct str rest;   /* The other fields. Label fields among them are skipped. */
    struct str metadata;
    size_t values, exemplars; /* Counts. The values are the floats and histograms. */
    bool is_single_sample;    /* The series has nothing but the one sample in t and v. */
    int64_t t;
    double v;
};

struct request {
    struct receiver *receiver;
    enum write_version version;
    struct arena *arena;
    wall_ms now;
    struct in_batch batch;
    struct label *labels; /* Scratch space for REMOTE_LABELS_MAX labels. */
    struct str *symbols;
    uint64_t *hashes; /* The hash of each symbol. */
    size_t symbols_count;
    bool has_families;        /* Version 1.0: the request has metadata of metric families. */
    struct str dropped_label; /* The name of the replica label to remove, or empty. */

    /* `group` and `cached` have GROUP_SERIES_MAX elements each. The first group_count are in
     * use. */
    struct in_series *group;
    struct receive_cache_item *cached;
    size_t group_count;
    struct buf key; /* Scratch space for hash_refs(). */
};

static const struct metric_desc metrics[] = {
    METRIC(COUNTER, struct receive_stats, samples, "tocsin_remote_received_samples_total",
           "Float samples that the remote write receiver stored."),
    METRIC(COUNTER, struct receive_stats, histograms, "tocsin_remote_received_histograms_total",
           "Native histogram samples that the remote write receiver stored."),
    METRIC(COUNTER, struct receive_stats, exemplars, "tocsin_remote_received_exemplars_total",
           "Exemplars that the remote write receiver stored."),
    METRIC(
        COUNTER, struct receive_stats, invalid,
        "prometheus_api_remote_write_invalid_labels_samples_total",
        "Samples that the remote write receiver rejected because their series had invalid labels."),
    METRIC(COUNTER, struct receive_stats, dropped_points, "tocsin_otlp_dropped_data_points_total",
           "OTLP data points that could not be translated or stored."),
};

static bool reject_malformed(struct request *request)
{
    request->batch.partial = false;
    return in_batch_problem(&request->batch, 400, "proto: illegal wireType or unexpected EOF");
}

/* ---- field numbers that depend on the version ---- */

static uint32_t series_field(enum write_version version)
{
    if (version == WRITE_V1)
        return V1_REQUEST_SERIES;
    return V2_REQUEST_SERIES;
}

static uint32_t histograms_field(enum write_version version)
{
    if (version == WRITE_V1)
        return V1_SERIES_HISTOGRAMS;
    return V2_SERIES_HISTOGRAMS;
}

static uint32_t exemplars_field(enum write_version version)
{
    if (version == WRITE_V1)
        return V1_SERIES_EXEMPLARS;
    return V2_SERIES_EXEMPLARS;
}

/* ---- labels ---- */

/* Appends a label. Reports an error and returns false if there are too many. */
static bool add_label(struct request *request, size_t *n, struct str name, struct str value)
{
    if (*n == REMOTE_LABELS_MAX) {
        in_batch_allow_oversized_skip(&request->batch);
        (void)in_batch_problem(&request->batch, 400, "more than %d labels in one series",
                               REMOTE_LABELS_MAX);
        return false;
    }
    request->labels[(*n)++] = (struct label){ name, value };
    return true;
}

static size_t without_label(struct label *labels, size_t n, struct str name)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++)
        if (!str_eq(labels[i].name, name))
            labels[kept++] = labels[i];
    return kept;
}

static bool read_label_v1(struct str message, struct label *l)
{
    struct pb_reader pb;
    struct pb_field field;
    *l = (struct label){ STR_EMPTY, STR_EMPTY };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.type == PB_LEN && field.number == PROMPB_LABEL_NAME)
            l->name = field.bytes;
        else if (field.type == PB_LEN && field.number == PROMPB_LABEL_VALUE)
            l->value = field.bytes;
    }
    return !pb.failed;
}

static bool read_labels_v1(struct request *request, struct str fields, size_t *n)
{
    struct pb_reader pb;
    struct label l;
    pb_reader_init(&pb, fields);
    for (struct str message; pb_next_bytes(&pb, PROMPB_SERIES_LABELS, &message);) {
        if (!read_label_v1(message, &l))
            return reject_malformed(request);
        if (!add_label(request, n, l.name, l.value))
            return false;
    }
    return true;
}

/* Copies the scattered labels or references of a series or exemplar into contiguous, packed form.
 */
static struct str gather_labels(const struct request *request, struct arena *arena,
                                struct str message)
{
    struct buf b = { 0 };
    struct pb_reader pb;
    struct pb_field field;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.number != PROMPB_SERIES_LABELS)
            continue;
        if (request->version == WRITE_V1 && field.type == PB_LEN)
            pb_write_str(&b, PROMPB_SERIES_LABELS, field.bytes);
        else if (request->version == WRITE_V2 && field.type == PB_LEN)
            buf_str(&b, field.bytes);
        else if (request->version == WRITE_V2 && field.type == PB_VARINT)
            uvarint_write(&b, field.value);
    }
    return arena_str_take(arena, &b);
}

/* Reads the next symbol reference. A truncated reference ends the list. */
static bool next_ref(struct str *packed, uint64_t *ref)
{
    bool ignored;
    return pb_packed_varint(packed, ref, &ignored);
}

/* Formats references as Go does: [1 2 3]. */
static void write_refs(struct buf *b, struct str packed)
{
    uint64_t ref;
    buf_byte(b, '[');
    while (b->n < REFS_TEXT_BYTES_MAX && next_ref(&packed, &ref))
        buf_printf(b, "%s%" PRIu64, b->p[b->n - 1] == '[' ? "" : " ", ref);
    buf_c(b, packed.n ? " ...]" : "]");
}

/* Returns true and appends the reason to `why` if a list of references is invalid. */
static bool refs_are_bad(const struct request *request, struct str packed, struct buf *why)
{
    uint64_t ref, name = 0;
    size_t n = 0;
    struct str rest = packed;
    while (next_ref(&rest, &ref))
        n++;
    if (n % 2) {
        buf_printf(why, "invalid labelRefs length %zu", n);
        return true;
    }

    /* The references alternate between names and values. A pair is checked at its value. */
    for (size_t i = 0; next_ref(&packed, &ref); i++) {
        if (i % 2 && (name >= request->symbols_count || ref >= request->symbols_count)) {
            buf_printf(why,
                       "labelRefs %" PRIu64 " (name) = %" PRIu64
                       " (value) outside of symbols table (size %zu)",
                       name, ref, request->symbols_count);
            return true;
        }
        name = ref;
    }
    return false;
}

static bool read_labels_v2(struct request *request, struct str packed, size_t *n)
{
    uint64_t name, value;
    while (next_ref(&packed, &name) && next_ref(&packed, &value))
        if (!add_label(request, n, request->symbols[name], request->symbols[value]))
            return false;
    return true;
}

/* ---- metadata of 2.0 ---- */

struct metadata_refs {
    uint64_t type, help, unit;
};
static struct metadata_refs read_metadata(struct str message)
{
    struct metadata_refs refs = { 0 };
    struct pb_reader pb;
    struct pb_field field;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.number == V2_METADATA_TYPE)
            refs.type = field.value;
        else if (field.number == V2_METADATA_HELP)
            refs.help = field.value;
        else if (field.number == V2_METADATA_UNIT)
            refs.unit = field.value;
    }
    return refs;
}

static struct series_metadata metadata_of(const struct request *request,
                                          const struct in_series *series)
{
    struct metadata_refs refs = read_metadata(series->metadata);
    if (series->metadata.n == 0)
        return (struct series_metadata){ .help = STR_EMPTY, .unit = STR_EMPTY };
    return (struct series_metadata){ .type = refs.type <= SERIES_STATESET
                                                 ? (enum series_type)refs.type
                                                 : SERIES_UNKNOWN,
                                     .help = request->symbols[refs.help],
                                     .unit = request->symbols[refs.unit] };
}

static void add_type_and_unit(struct request *request, const struct in_series *series, size_t *n)
{
    struct series_metadata metadata = metadata_of(request, series);
    if (!request->receiver->options.type_and_unit ||
        (metadata.type == SERIES_UNKNOWN && metadata.unit.n == 0) || *n + 2 > REMOTE_LABELS_MAX)
        return;
    *n = without_label(request->labels, *n, STR("__type__"));
    *n = without_label(request->labels, *n, STR("__unit__"));
    if (metadata.type != SERIES_UNKNOWN)
        request->labels[(*n)++] =
            (struct label){ STR("__type__"), series_type_text(metadata.type) };
    if (metadata.unit.n)
        request->labels[(*n)++] = (struct label){ STR("__unit__"), metadata.unit };
}

/* ---- label validation ---- */

static struct str repeated_name(const struct label *labels, size_t n)
{
    for (size_t i = 1; i < n; i++) /* The labels are sorted. */
        if (str_eq(labels[i].name, labels[i - 1].name))
            return labels[i].name;
    return STR_EMPTY;
}

/* Decodes and validates the labels of series into request->labels. Returns false if they are
 * invalid, after reporting or counting the error. */
static bool read_labels(struct request *request, const struct in_series *series, struct labels *out)
{
    size_t n = 0, kept = 0;
    const bool decoded = request->version == WRITE_V1 ? read_labels_v1(request, series->labels, &n)
                                                      : read_labels_v2(request, series->labels, &n);
    if (!decoded)
        return false;
    if (request->version == WRITE_V2)
        add_type_and_unit(request, series, &n);
    if (request->dropped_label.n)
        n = without_label(request->labels, n, request->dropped_label);
    if (!in_batch_spend_labels(&request->batch, (struct labels){ request->labels, n }))
        return false;

    labels_sort(request->labels, n);
    struct str duplicate = repeated_name(request->labels, n);
    *out = (struct labels){ request->labels, n };
    bool valid = in_batch_labels_valid(*out);
    if (valid && duplicate.n == 0) {
        for (size_t i = 0; i < n; i++)
            if (request->labels[i].value.n)
                request->labels[kept++] = request->labels[i];
        out->n = kept;
        return true;
    }

    /* Version 1.0 skips an invalid series without an error. Version 2.0 also reports it. */
    counter_add_shared(&request->receiver->stats.invalid, series->values);
    if (request->version == WRITE_V2) {
        struct str text = in_batch_format_labels(&request->batch, *out);
        if (!valid)
            (void)in_batch_problem(&request->batch, 400, "invalid metric name or labels, got %.*s",
                                   STR_ARG(text));
        else
            (void)in_batch_problem(&request->batch, 400,
                                   "invalid labels for series, labels %.*s, duplicated label %.*s",
                                   STR_ARG(text), STR_ARG(duplicate));
    }
    return false;
}

/* ---- values ---- */

struct series_context {
    struct request *request;
    struct in_series *series;
    struct labels labels; /* Empty until the labels are decoded. */
};

/* Decodes the labels unless that has been done. Returns false if they are invalid. */
static bool need_labels(struct series_context *context)
{
    return context->labels.n > 0 ||
           read_labels(context->request, context->series, &context->labels);
}

static bool report_rejection(struct series_context *context, enum append_status status)
{
    return need_labels(context) &&
           in_batch_rejected(&context->request->batch, status, context->labels);
}

static bool append_float(struct series_context *context, int64_t start, int64_t timestamp,
                         double value)
{
    struct in_batch *batch = &context->request->batch;
    struct receive_cache_item *cached = context->series->cached;
    enum append_status status = in_batch_sample(
        batch, &cached->ref, context->labels.n ? &context->labels : NULL, start, timestamp, value);

    /* If storage has removed the cached series, append again with labels. */
    if (status == APPEND_UNKNOWN_SERIES && context->labels.n == 0) {
        if (!need_labels(context))
            return false;
        cached->ref = 0;
        cached->is_new = true;
        status = in_batch_sample(batch, &cached->ref, &context->labels, start, timestamp, value);
    }
    return status == APPEND_OK || report_rejection(context, status);
}

static bool ingest_sample(struct series_context *context, struct str message)
{
    struct pb_reader pb;
    struct pb_field field;
    double value = 0;
    int64_t timestamp = 0, start = 0;

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.number == PROMPB_SAMPLE_VALUE && field.type == PB_I64)
            value = pb_f64(&field);
        else if (field.number == PROMPB_SAMPLE_TIME && field.type == PB_VARINT)
            timestamp = pb_i64(&field);
        else if (field.number == PROMPB_SAMPLE_START && field.type == PB_VARINT)
            start = pb_i64(&field);
    }

    if (pb.failed)
        return reject_malformed(context->request);
    return append_float(context, start, timestamp, value);
}

static bool ingest_histogram(struct series_context *context, struct str message)
{
    struct in_batch *batch = &context->request->batch;
    struct histogram_message histogram;
    struct err err = { 0 };
    if (!need_labels(context))
        return false;

    arena_reset(&batch->scratch);
    if (!histogram_message_read(&batch->scratch, message, &histogram, &err)) {
        if (err.code != ERR_LIMIT)
            return reject_malformed(context->request);
        in_batch_allow_oversized_skip(batch);
        return in_batch_problem(batch, 400, "%s", err.text);
    }

    struct receive_cache_item *cached = context->series->cached;
    const series_ref before = cached->ref;
    enum append_status status =
        in_batch_histogram(batch, &cached->ref, &context->labels, &histogram);
    cached->is_new |=
        cached->ref != before; /* The reference changes if storage had removed the series. */
    return status == APPEND_OK || report_rejection(context, status);
}

/* Decodes the labels of an exemplar into labels. Returns false if they are invalid. */
static bool exemplar_labels(struct series_context *context, struct str message,
                            struct label *labels, size_t *n, struct buf *why)
{
    struct request *request = context->request;
    struct pb_reader pb;
    struct pb_field field;
    uint64_t name, value;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (request->version != WRITE_V1 || field.number != PROMPB_EXEMPLAR_LABELS ||
            field.type != PB_LEN)
            continue;
        if (*n == EXEMPLAR_LABELS_MAX || !read_label_v1(field.bytes, &labels[*n]))
            return false;
        (*n)++;
    }
    if (pb.failed || request->version == WRITE_V1)
        return !pb.failed;

    arena_reset(&request->batch.scratch);
    struct str refs = gather_labels(request, &request->batch.scratch, message);
    if (refs_are_bad(request, refs, why))
        return false;
    while (*n < EXEMPLAR_LABELS_MAX && next_ref(&refs, &name) && next_ref(&refs, &value))
        labels[(*n)++] = (struct label){ request->symbols[name], request->symbols[value] };
    return true;
}

/* Appends an exemplar. A rejection by storage does not justify a retry, so only out-of-order
 * exemplars are reported, and only in 2.0. */
static bool ingest_exemplar(struct series_context *context, struct str message)
{
    struct request *request = context->request;
    struct label labels[EXEMPLAR_LABELS_MAX];
    struct exemplar exemplar = { .has_t = true };
    struct buf why = { 0 };
    struct pb_reader pb;
    struct pb_field field;
    size_t n = 0;

    if (!need_labels(context) || !in_batch_spend_exemplar(&request->batch, context->labels))
        return false;
    if (!exemplar_labels(context, message, labels, &n, &why)) {
        bool proceed = true;
        if (why.n) {
            struct str text = in_batch_format_labels(&request->batch, context->labels);
            proceed =
                in_batch_problem(&request->batch, 400, "parsing exemplar for series %.*s: %.*s",
                                 STR_ARG(text), STR_ARG(buf_view(&why)));
        }
        buf_deinit(&why);
        return proceed;
    }

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.number == PROMPB_EXEMPLAR_VALUE && field.type == PB_I64)
            exemplar.value = pb_f64(&field);
        else if (field.number == PROMPB_EXEMPLAR_TIME && field.type == PB_VARINT)
            exemplar.t = pb_i64(&field);
    }

    if (!in_batch_spend_labels(&request->batch, (struct labels){ labels, n }))
        return false;
    exemplar.labels = labels_normalize(labels, n);
    enum append_status status =
        exemplar.t > request->batch.latest
            ? APPEND_OUT_OF_BOUNDS
            : append_exemplar(request->batch.appender, context->series->cached->ref, &exemplar);
    if (status == APPEND_OK)
        request->batch.written[WRITE_EXEMPLARS]++;
    return request->version == WRITE_V1 || status != APPEND_EXEMPLAR_OUT_OF_ORDER ||
           report_rejection(context, status);
}

/* Looks up a series that was sent without samples. Its exemplars can be stored only if it exists.
 */
static bool find_series_without_samples(struct series_context *context)
{
    if (!need_labels(context))
        return false;
    context->series->cached->ref = append_find(context->request->batch.appender, &context->labels);
    /* Only version 2.0 reports an error, unless the series exists and has exemplars to store. */
    if (context->request->version == WRITE_V1 ||
        (context->series->exemplars && context->series->cached->ref))
        return context->series->cached->ref != 0;
    struct str text = in_batch_format_labels(&context->request->batch, context->labels);
    (void)in_batch_problem(
        &context->request->batch, 400,
        "TimeSeries must contain at least one sample or histogram for series %.*s", STR_ARG(text));
    return false;
}

static void store_metadata(struct series_context *context)
{
    const struct series_metadata metadata = metadata_of(context->request, context->series);
    if (context->series->cached->ref && context->series->metadata.n &&
        in_batch_spend(&context->request->batch, metadata.help.n + metadata.unit.n) &&
        utf8_valid(metadata.help) && utf8_valid(metadata.unit))
        append_metadata(context->request->batch.appender, context->series->cached->ref, &metadata);
}

/* Appends the samples, histograms, metadata and exemplars of one series. */
static void ingest_series(struct request *request, struct in_series *series)
{
    const uint32_t histograms = histograms_field(request->version);
    const uint32_t exemplars = exemplars_field(request->version);
    struct series_context context = { .request = request, .series = series };
    struct pb_reader pb;
    struct pb_field field;

    series->cached->is_new = series->cached->ref == 0;
    if (series->cached->is_new && !need_labels(&context))
        return;
    if (series->is_single_sample) {
        (void)append_float(&context, /*start=*/0, series->t, series->v);
        return;
    }
    if (series->values == 0 && !find_series_without_samples(&context))
        return;

    pb_reader_init(&pb, series->rest);
    while (pb_next(&pb, &field)) {
        if (field.type != PB_LEN)
            continue;
        if (field.number == PROMPB_SERIES_SAMPLES && !ingest_sample(&context, field.bytes))
            return;
        if (field.number == histograms && !ingest_histogram(&context, field.bytes))
            return;
    }
    if (series->cached->ref ==
        0) /* The values were rejected before storage looked up the series. */
        series->cached->ref = append_find(request->batch.appender, &context.labels);

    /* The cache key includes the metadata (W2), so a change of it makes the series new. */
    if (series->cached->is_new && request->version == WRITE_V2)
        store_metadata(&context);
    if (series->exemplars == 0)
        return;

    pb_reader_init(&pb, series->rest);
    while (series->cached->ref && pb_next(&pb, &field))
        if (field.type == PB_LEN && field.number == exemplars &&
            !ingest_exemplar(&context, field.bytes))
            return;
}

/* ---- groups ---- */

static void hash_key(const struct request *request, struct in_series *series, struct str what)
{
    /* The same encoded labels denote another series if the replica label is removed. */
    uint64_t seed = request->receiver->options.seed ^
                    (request->dropped_label.n ? str_hash(request->dropped_label, 0) : 0);
    series->cached->key = (struct receive_cache_key){ .a = str_hash(what, seed),
                                                      .b = (uint32_t)str_hash(what, ~seed) };
}

/* Reports invalid label or metadata references. The caller skips the series. */
static void report_invalid_refs(struct request *request, const struct in_series *series,
                                struct metadata_refs metadata)
{
    struct buf refs = { 0 }, why = { 0 };
    bool is_help_invalid = metadata.help >= request->symbols_count;
    write_refs(&refs, series->labels);

    if (refs_are_bad(request, series->labels, &why)) {
        counter_add_shared(&request->receiver->stats.invalid, series->values);
        (void)in_batch_problem(&request->batch, 400, "parsing labels for series %.*s: %.*s",
                               STR_ARG(buf_view(&refs)), STR_ARG(buf_view(&why)));
    } else {
        (void)in_batch_problem(&request->batch, 400,
                               "parsing metadata for series %.*s: metadata %s %" PRIu64
                               " outside of symbols table (size %zu)",
                               STR_ARG(buf_view(&refs)), is_help_invalid ? "help_ref" : "unit_ref",
                               is_help_invalid ? metadata.help : metadata.unit,
                               request->symbols_count);
    }
    buf_deinit(&refs);
    buf_deinit(&why);
}

/* Computes the cache key of a 2.0 series from the referenced strings, because symbol numbers change
 * between requests. Returns false if a reference is invalid. */
static bool hash_refs(struct request *request, struct in_series *series)
{
    const struct metadata_refs metadata = read_metadata(series->metadata);
    struct str packed = series->labels;
    uint64_t ref;
    bool failed = false, in_range = true;
    size_t n = 0;

    buf_reset(&request->key);
    while (in_range && pb_packed_varint(&packed, &ref, &failed)) {
        n++;
        in_range = ref < request->symbols_count;
        if (in_range)
            buf_append(&request->key, &request->hashes[ref], sizeof *request->hashes);
    }

    if (!in_range || failed || n % 2 ||
        (series->metadata.n &&
         (metadata.help >= request->symbols_count || metadata.unit >= request->symbols_count))) {
        report_invalid_refs(request, series, metadata);
        return false;
    }

    hash_key(request, series, buf_view(&request->key));
    if (series->metadata.n) {
        buf_reset(&request->key);
        buf_append(&request->key, &metadata.type, sizeof metadata.type);
        buf_append(&request->key, &request->hashes[metadata.help], sizeof *request->hashes);
        buf_append(&request->key, &request->hashes[metadata.unit], sizeof *request->hashes);
        series->cached->key.metadata =
            (uint32_t)str_hash(buf_view(&request->key), series->cached->key.a) | 1;
    }
    return true;
}

/* Returns the length of the leading labels of a 1.0 TimeSeries that are shorter than 128 bytes
 * each. Such labels make up most of a request. */
static size_t short_labels(struct str message)
{
    const uint8_t *bytes = (const uint8_t *)message.p;
    size_t at = 0;

    /* Such a field begins with one byte for its tag and one for its length. */
    while (at + 2 <= message.n && bytes[at] == (PROMPB_SERIES_LABELS << 3 | PB_LEN) &&
           bytes[at + 1] < 0x80 && at + 2 + bytes[at + 1] <= message.n)
        at += 2 + (size_t)bytes[at + 1];
    return at;
}

/* The fast path: returns true if series->rest is exactly one Sample in the usual encoding, which
 * is the value (omitted if 0) and then the timestamp. */
static bool read_single_sample(struct in_series *series)
{
    const uint8_t *bytes = (const uint8_t *)series->rest.p;
    size_t n = series->rest.n, at = 2;
    uint64_t t = 0;

    /* The tag and a length of one byte are followed by a timestamp field of two bytes or more. */
    if (n < 4 || n >= 0x80 || bytes[0] != (PROMPB_SERIES_SAMPLES << 3 | PB_LEN) ||
        bytes[1] != n - 2)
        return false;

    series->v = 0;
    const size_t value_field_bytes = 1 + sizeof(double);
    if (bytes[at] == (PROMPB_SAMPLE_VALUE << 3 | PB_I64) && n >= at + value_field_bytes + 2) {
        series->v = f64_from_bits(get_le64(bytes + at + 1));
        at += value_field_bytes;
    }
    if (bytes[at] != (PROMPB_SAMPLE_TIME << 3 | PB_VARINT))
        return false;
    at++;
    if (uvarint_read(str_of(series->rest.p + at, n - at), &t) != n - at)
        return false;
    series->t = (int64_t)t;
    series->values = 1;
    return true;
}

/* Locates and counts the parts of a TimeSeries. */
static bool scan_series(struct request *request, struct str message, struct in_series *series)
{
    const uint32_t exemplars = exemplars_field(request->version);
    bool scattered = false;
    struct pb_reader pb;
    struct pb_field field;
    size_t labels_bytes = request->version == WRITE_V1 ? short_labels(message) : 0;

    series->labels = str_of(message.p, labels_bytes);
    series->rest = str_of(message.p + labels_bytes, message.n - labels_bytes);
    series->metadata = STR_EMPTY;
    series->values = 0;
    series->exemplars = 0;
    series->is_single_sample = read_single_sample(series);
    if (series->is_single_sample)
        return true;

    pb_reader_init(&pb, series->rest);
    while (pb_next(&pb, &field)) {
        if (field.number == PROMPB_SERIES_LABELS) {
            /* W1: the labels must be copied unless they form one run before the other items. */
            if (series->values + series->exemplars || field.type != PB_LEN ||
                (request->version == WRITE_V2 && series->labels.n))
                scattered = true;
            series->labels = request->version == WRITE_V1
                                 ? str_of(message.p, (size_t)(pb.rest.p - message.p))
                                 : field.bytes;
            series->rest = pb.rest;
        } else if (field.number == V2_SERIES_METADATA && request->version == WRITE_V2) {
            series->metadata = field.bytes;
        } else if (field.type == PB_LEN) {
            if (field.number == exemplars)
                series->exemplars++;
            else if (field.number == PROMPB_SERIES_SAMPLES ||
                     field.number == histograms_field(request->version))
                series->values++;
        }
    }

    if (pb.failed)
        return reject_malformed(request);
    if (scattered) {
        series->labels = gather_labels(request, request->arena, message);
        series->rest = message;
    }
    return true;
}

/* Stores the pending series. The cache is locked once to look them all up, and once to add the
 * new ones. */
static void ingest_group(struct request *request)
{
    receive_cache_find(&request->receiver->cache, request->cached, request->group_count,
                       request->now);
    for (size_t i = 0;
         i < request->group_count && (request->batch.status == 0 || request->batch.partial); i++)
        ingest_series(request, &request->group[i]);
    receive_cache_insert(&request->receiver->cache, request->cached, request->group_count);
    request->group_count = 0;
}

static void add_series(struct request *request, struct str message)
{
    struct in_series *series = &request->group[request->group_count];
    series->cached = &request->cached[request->group_count];
    if (!in_batch_spend(&request->batch, COST_ITEM) || !scan_series(request, message, series))
        return;
    if (request->version == WRITE_V1)
        hash_key(request, series, series->labels);
    else if (!hash_refs(request, series))
        return;
    request->group_count++;
    if (request->group_count == GROUP_SERIES_MAX)
        ingest_group(request);
}

/* ---- HA deduplication ---- */

/* Counts all items of a request in out->written without storing them. */
static void count_all(struct request *request, struct str message, struct write_response *out)
{
    const uint32_t series = series_field(request->version);
    const uint32_t histograms = histograms_field(request->version);
    struct pb_reader pb, fields;
    struct pb_field field;
    pb_reader_init(&pb, message);
    for (struct str bytes; pb_next_bytes(&pb, series, &bytes);) {
        pb_reader_init(&fields, bytes);
        while (pb_next(&fields, &field)) {
            if (field.type != PB_LEN)
                continue;
            if (field.number == PROMPB_SERIES_SAMPLES)
                out->written[WRITE_SAMPLES]++;
            else if (field.number == histograms)
                out->written[WRITE_HISTOGRAMS]++;
            else if (field.number == exemplars_field(request->version))
                out->written[WRITE_EXEMPLARS]++;
        }
    }
}

static void prepare_request(struct request *request, struct str message);
static void write_all(struct request *request, struct str message, struct write_response *out);

/* Writes the buffered requests of a replica that is now elected. Samples of the previous replica
 * take precedence. This runs for every accepted request, because another node may have elected the
 * replica, and because requests from its other shards must not overtake the buffered ones. */
static void fill_gap(struct request *current, struct str cluster, struct str replica)
{
    mutex_lock(&current->receiver->filling);
    struct buffered_request *buffered =
        failover_window_take(&current->receiver->failover, cluster, replica, current->now);
    while (buffered) {
        struct buffered_request *next = buffered->next;
        struct request replay = { .receiver = current->receiver,
                                  .version = buffered->version,
                                  .now = current->now,
                                  .dropped_label = current->dropped_label };
        struct write_response out;
        struct arena arena;
        struct buf message = { 0 };
        struct err err = { 0 };
        arena_init(&arena, ARENA_NO_LIMIT);
        replay.arena = &arena;

        if (snappy_decode(buffered->packed, REMOTE_WRITE_BYTES_MAX, &message, &err) &&
            in_batch_begin(&replay.batch, &replay.receiver->options, replay.now, /*partial=*/true,
                           &arena, &out)) {
            replay.batch.appender->options.discard_out_of_order = true;
            prepare_request(&replay, buf_view(&message));
            write_all(&replay, buf_view(&message), &out);
        }

        buf_deinit(&message);
        arena_deinit(&arena);
        buffered_request_free(buffered);
        buffered = next;
    }
    mutex_unlock(&current->receiver->filling);
}

/* Returns the value of a label of an unvalidated series, or an empty string. Errors are reported
 * later. */
static struct str label_of(const struct request *request, const struct in_series *series,
                           struct str name)
{
    struct str packed = series->labels;
    struct pb_reader pb;
    struct str label;
    struct label l;
    uint64_t key, value;

    pb_reader_init(&pb, series->labels);
    while (request->version == WRITE_V1 && pb_next_bytes(&pb, PROMPB_SERIES_LABELS, &label))
        if (read_label_v1(label, &l) && str_eq(l.name, name))
            return l.value;
    while (request->version == WRITE_V2 && next_ref(&packed, &key) && next_ref(&packed, &value))
        if (key < request->symbols_count && value < request->symbols_count &&
            str_eq(request->symbols[key], name))
            return request->symbols[value];
    return STR_EMPTY;
}

static bool next_series(struct request *request, struct pb_reader *pb, struct in_series *series)
{
    struct str message;
    return pb_next_bytes(pb, series_field(request->version), &message) &&
           scan_series(request, message, series);
}

/* Returns whether a label appears to be an external label. It does if it starts with two
 * underscores, which target labels never do, or if all other series have it too. */
static bool is_external(struct request *request, struct pb_reader others, struct str name)
{
    struct in_series series;
    if (str_starts(name, STR("__")))
        return true;
    while (next_series(request, &others, &series))
        if (label_of(request, &series, name).n == 0)
            return false;
    return true;
}

/* Returns whether to store the request, based on its first series. Otherwise sets *out to the
 * response. */
static bool is_elected(struct request *request, struct str message, struct write_response *out)
{
    const struct receiver_options *options = &request->receiver->options;
    struct write_rejection rejection = { 0 };
    struct in_series first;
    struct pb_reader pb;
    pb_reader_init(&pb, message);
    if (!options->elect || !next_series(request, &pb, &first))
        return true;

    struct str cluster = label_of(request, &first, options->cluster_label);
    struct str replica = STR_EMPTY, name = STR_EMPTY;
    for (size_t i = 0; replica.n == 0 && i < options->replica_labels.n; i++) {
        name = options->replica_labels.v[i];
        replica = label_of(request, &first, name);
    }
    if (cluster.n == 0 || replica.n == 0 || !is_external(request, pb, name))
        return true;

    request->dropped_label = name;
    bool accepted = options->elect(options->elect_arg, cluster, replica, request->now, &rejection);
    if (accepted && options->failover_buffer_ms)
        fill_gap(request, cluster, replica);
    if (accepted) {
        /* As in Mimir, samples that overlap with the previous replica do not cause the rest to be
         * rejected. */
        request->batch.partial |= request->batch.status == 0;
        return true;
    }

    out->status = rejection.status;
    out->text = arena_str(request->arena, err_text(&rejection.text));
    /* Status 202 means that another replica is elected. The response counts all items as written,
     * so that the sender continues. */
    if (rejection.status == 202)
        count_all(request, message, out);
    if (rejection.status == 202 && options->failover_buffer_ms)
        failover_window_add(&request->receiver->failover, cluster, replica, request->version,
                            message, request->now);
    return false;
}

/* ---- requests ---- */

static void read_symbols(struct request *request, struct str message)
{
    struct pb_reader pb;
    size_t n = pb_count(message, V2_REQUEST_SYMBOLS);
    if (!in_batch_spend(&request->batch, n * COST_ITEM))
        return;

    request->symbols = arena_alloc_array(request->arena, n, sizeof *request->symbols);
    request->hashes = arena_alloc_array(request->arena, n, sizeof *request->hashes);
    pb_reader_init(&pb, message);
    for (struct str text; pb_next_bytes(&pb, V2_REQUEST_SYMBOLS, &text); request->symbols_count++) {
        request->symbols[request->symbols_count] = text;
        request->hashes[request->symbols_count] = str_hash(text, request->receiver->options.seed);
    }
}

static void prepare_request(struct request *request, struct str message)
{
    request->batch.skips_oversized = true;

    /* The array is not zeroed, because most requests never use it. */
    request->labels = mem_realloc_array(NULL, REMOTE_LABELS_MAX, sizeof *request->labels);
    request->group = arena_alloc_array(request->arena, GROUP_SERIES_MAX, sizeof *request->group);
    request->cached = arena_alloc_array(request->arena, GROUP_SERIES_MAX, sizeof *request->cached);
    if (request->version == WRITE_V2)
        read_symbols(request, message);
}

/* Appends all series of the request and ends the batch. */
static void write_all(struct request *request, struct str message, struct write_response *out)
{
    const uint32_t series = series_field(request->version);
    struct pb_reader pb;
    struct pb_field field;

    pb_reader_init(&pb, message);
    while ((request->batch.status == 0 || request->batch.partial) && pb_next(&pb, &field)) {
        if (field.number == series && field.type == PB_LEN)
            add_series(request, field.bytes);
        request->has_families |= field.number == V1_REQUEST_METADATA;
    }
    if (pb.failed)
        (void)reject_malformed(request);

    ingest_group(request);
    buf_deinit(&request->key);
    mem_free(request->labels);
    in_batch_end(&request->batch, request->arena, out);
    receiver_count(request->receiver, out);
}

void receiver_write(struct receiver *receiver, enum write_version version, struct arena *arena,
                    struct str message, wall_ms now, struct write_response *out)
{
    struct request request = {
        .receiver = receiver, .version = version, .arena = arena, .now = now
    };
    struct write_response nothing;
    if (!in_batch_begin(&request.batch, &receiver->options, now, /*partial=*/version == WRITE_V2,
                        arena, out))
        return;

    prepare_request(&request, message);
    if (is_elected(&request, message, out)) {
        write_all(&request, message, out);
        if (version == WRITE_V1 && request.has_families && out->status == 204)
            receiver_store_metadata(arena, message, receiver->options.storage, now);
        return;
    }

    /* The status makes in_batch_end() roll back the empty batch. */
    mem_free(request.labels);
    request.batch.status = out->status;
    request.batch.partial = false;
    in_batch_end(&request.batch, arena, &nothing);
}

struct buf receiver_acquire_buffer(struct receiver *receiver)
{
    mutex_lock(&receiver->spares_lock);
    struct buf b =
        receiver->spares_count ? receiver->spares[--receiver->spares_count] : (struct buf){ 0 };
    mutex_unlock(&receiver->spares_lock);
    return b;
}

void receiver_release_buffer(struct receiver *receiver, struct buf *b)
{
    buf_reset(b);
    mutex_lock(&receiver->spares_lock);
    if (receiver->spares_count < SPARE_BUFFERS_MAX && b->capacity <= SPARE_BUFFER_BYTES_MAX) {
        receiver->spares[receiver->spares_count++] = *b;
        *b = (struct buf){ 0 };
    }
    mutex_unlock(&receiver->spares_lock);
    buf_deinit(b);
}

/* ---- lifecycle ---- */

const struct receiver_options *receiver_options_of(const struct receiver *receiver)
{
    return &receiver->options;
}

void receiver_count(struct receiver *receiver, const struct write_response *response)
{
    counter_add_shared(&receiver->stats.samples, response->written[WRITE_SAMPLES]);
    counter_add_shared(&receiver->stats.histograms, response->written[WRITE_HISTOGRAMS]);
    counter_add_shared(&receiver->stats.exemplars, response->written[WRITE_EXEMPLARS]);
}

void receiver_report_dropped(struct receiver *receiver, const struct write_response *response,
                             wall_ms now)
{
    counter_add_shared(&receiver->stats.dropped_points, response->dropped_points);
    const int64_t interval = now / DROP_WARNING_INTERVAL_MS;
    if (atomic_exchange(&receiver->warned_interval, interval) != interval)
        log_warn("Dropped data points of an OTLP request",
                 LOG_INT("count", response->dropped_points), LOG_STR("err", response->text));
}

struct otlp_totals *receiver_totals_of(struct receiver *receiver)
{
    return &receiver->totals;
}

struct receiver *receiver_new(const struct receiver_options *options)
{
    struct receiver *receiver = MEM_NEW(struct receiver);
    receiver->options = *options;
    mutex_init(&receiver->spares_lock);
    mutex_init(&receiver->filling);
    receive_cache_init(&receiver->cache);
    otlp_totals_init(&receiver->totals,
                     options->memory_max_bytes ? options->memory_max_bytes / 2 : SIZE_MAX);
    failover_window_init(&receiver->failover, options->failover_buffer_ms);
    if (options->memory_max_bytes && options->memory_max_bytes < WINDOW_BYTES_MAX)
        receiver->failover.bytes_max = options->memory_max_bytes;
    if (options->registry)
        metric_registry_add(options->registry, metrics, ARRAY_LEN(metrics), &receiver->stats, NULL,
                            NULL);
    return receiver;
}

void receiver_free(struct receiver *receiver)
{
    if (!receiver)
        return;
    while (receiver->spares_count)
        buf_deinit(&receiver->spares[--receiver->spares_count]);
    mutex_deinit(&receiver->spares_lock);
    mutex_deinit(&receiver->filling);
    receive_cache_deinit(&receiver->cache);
    otlp_totals_deinit(&receiver->totals);
    failover_window_deinit(&receiver->failover);
    mem_free(receiver);
}
