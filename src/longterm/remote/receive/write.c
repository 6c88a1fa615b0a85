/* Stores remote write requests. Series are processed in groups: their labels are hashed, the hashes
 * are looked up in the series cache, and then the samples are appended by reference. Labels are
 * decoded only when needed, as for new series and error messages.
 *
 * Invariants:
 * - W1: The labels of a TimeSeries are contiguous and precede its other fields. gather() normalizes
 *   a message in which they are not.
 * - W2: The cache key determines the series. It covers the encoded labels in 1.0, and the
 *   referenced strings and the metadata in 2.0. A cached series was therefore validated when it was
 *   inserted. */
#include "base/mem.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "longterm/remote/receive/batch_int.h"
#include "longterm/remote/receive/metadata_int.h"
#include "longterm/remote/receive/otlp_totals_int.h"
#include "longterm/remote/receive/receiver_int.h"
#include "longterm/remote/receive/series_cache_int.h"
#include "longterm/remote/receive/window_int.h"

#include <inttypes.h>
#include <stdlib.h>

#define GROUP       64
#define SPARES_MAX  8
#define SPARE_BYTES (4u << 20)

struct receiver {
    struct receiver_options o;
    struct receive_cache known;
    struct failover_window failover;
    struct otlp_totals totals;

    /* Held while buffered requests are written. Lock rank 0, acquired before the locks of storage.
     */
    struct mutex filling;

    /* Protects `spares`. Lock rank 1; no other lock is acquired while it is held. */
    struct mutex spares_lock;
    struct buf spares[SPARES_MAX];
    size_t spares_count;
    struct receive_stats {
        struct counter samples, histograms, exemplars, invalid;
    } stats;
};

struct in_series {
    struct known_item *known;
    struct str labels; /* Label fields in 1.0, or packed symbol references in 2.0. */
    struct str rest;   /* The other fields. Label fields among them are skipped. */
    struct str metadata;
    size_t values, exemplars;
    bool is_plain; /* The series has nothing but the one sample in t and v. */
    int64_t t;
    double v;
};

struct request {
    struct receiver *r;
    enum write_version version;
    struct arena *arena;
    wall_ms now;
    struct in_batch in;
    struct label *labels; /* Scratch space for REMOTE_LABELS_MAX labels. */
    struct str *symbols;
    uint64_t *hashes; /* The hash of each symbol. */
    size_t symbols_count;
    bool has_families;
    struct str dropped_label; /* The name of the replica label to remove, or empty. */

    /* `group` and `known` have GROUP elements each, of which n are in use. */
    struct in_series *group;
    struct known_item *known;
    size_t n;
    struct buf key;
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
};

static bool reject_malformed(struct request *q)
{
    q->in.partial = false;
    return in_batch_problem(&q->in, 400, "proto: illegal wireType or unexpected EOF");
}

/* ---- labels ---- */

/* Appends a label. Reports an error and returns false if there are too many. */
static bool add_label(struct request *q, size_t *n, struct str name, struct str value)
{
    if (*n == REMOTE_LABELS_MAX) {
        in_batch_allow_oversized_skip(&q->in);
        (void)in_batch_problem(&q->in, 400, "more than %d labels in one series", REMOTE_LABELS_MAX);
        return false;
    }
    q->labels[(*n)++] = (struct label){ name, value };
    return true;
}

static size_t without_label(struct label *v, size_t n, struct str name)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++)
        if (!str_eq(v[i].name, name))
            v[kept++] = v[i];
    return kept;
}

static bool read_label_v1(struct str message, struct label *l)
{
    struct pb_reader pb;
    struct pb_field f;
    *l = (struct label){ STR_EMPTY, STR_EMPTY };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.type == PB_LEN && f.number == 1)
            l->name = f.bytes;
        else if (f.type == PB_LEN && f.number == 2)
            l->value = f.bytes;
    }
    return !pb.failed;
}

static bool read_labels_v1(struct request *q, struct str fields, size_t *n)
{
    struct pb_reader pb;
    struct label l;
    pb_reader_init(&pb, fields);
    for (struct str message; pb_next_bytes(&pb, 1, &message);) {
        if (!read_label_v1(message, &l))
            return reject_malformed(q);
        if (!add_label(q, n, l.name, l.value))
            return false;
    }
    return true;
}

/* Copies the scattered labels or references of a series or exemplar into contiguous, packed form.
 */
static struct str gather(const struct request *q, struct arena *a, struct str message)
{
    struct buf b = { 0 };
    struct pb_reader pb;
    struct pb_field f;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number != 1)
            continue;
        if (q->version == WRITE_V1 && f.type == PB_LEN)
            pb_write_str(&b, 1, f.bytes);
        else if (q->version == WRITE_V2 && f.type == PB_LEN)
            buf_str(&b, f.bytes);
        else if (q->version == WRITE_V2 && f.type == PB_VARINT)
            uvarint_write(&b, f.value);
    }
    return arena_str_take(a, &b);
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
    while (b->n < 200 && next_ref(&packed, &ref))
        buf_printf(b, "%s%" PRIu64, b->p[b->n - 1] == '[' ? "" : " ", ref);
    buf_c(b, packed.n ? " ...]" : "]");
}

/* Returns true and appends the reason to `why` if a list of references is invalid. */
static bool refs_are_bad(const struct request *q, struct str packed, struct buf *why)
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

    for (size_t i = 0; next_ref(&packed, &ref); i++) {
        if (i % 2 && (name >= q->symbols_count || ref >= q->symbols_count)) {
            buf_printf(why,
                       "labelRefs %" PRIu64 " (name) = %" PRIu64
                       " (value) outside of symbols table (size %zu)",
                       name, ref, q->symbols_count);
            return true;
        }
        name = ref;
    }
    return false;
}

static bool read_labels_v2(struct request *q, struct str packed, size_t *n)
{
    uint64_t name, value;
    while (next_ref(&packed, &name) && next_ref(&packed, &value))
        if (!add_label(q, n, q->symbols[name], q->symbols[value]))
            return false;
    return true;
}

/* ---- metadata of 2.0 ---- */

struct metadata_refs {
    uint64_t type, help, unit;
};
static struct metadata_refs read_metadata(struct str message)
{
    struct metadata_refs m = { 0 };
    struct pb_reader pb;
    struct pb_field f;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        m.type = f.number == 1 ? f.value : m.type;
        m.help = f.number == 3 ? f.value : m.help;
        m.unit = f.number == 4 ? f.value : m.unit;
    }
    return m;
}

static struct series_metadata metadata_of(const struct request *q, const struct in_series *s)
{
    struct metadata_refs m = read_metadata(s->metadata);
    if (s->metadata.n == 0)
        return (struct series_metadata){ .help = STR_EMPTY, .unit = STR_EMPTY };
    return (struct series_metadata){ .type = m.type <= SERIES_STATESET ? (enum series_type)m.type
                                                                       : SERIES_UNKNOWN,
                                     .help = q->symbols[m.help],
                                     .unit = q->symbols[m.unit] };
}

static void add_type_and_unit(struct request *q, const struct in_series *s, size_t *n)
{
    struct series_metadata m = metadata_of(q, s);
    if (!q->r->o.type_and_unit || (m.type == SERIES_UNKNOWN && m.unit.n == 0) ||
        *n + 2 > REMOTE_LABELS_MAX)
        return;
    *n = without_label(q->labels, *n, STR("__type__"));
    *n = without_label(q->labels, *n, STR("__unit__"));
    if (m.type != SERIES_UNKNOWN)
        q->labels[(*n)++] = (struct label){ STR("__type__"), series_type_text(m.type) };
    if (m.unit.n)
        q->labels[(*n)++] = (struct label){ STR("__unit__"), m.unit };
}

/* ---- label validation ---- */

static struct str repeated_name(const struct label *v, size_t n)
{
    for (size_t i = 1; i < n; i++) /* The labels are sorted. */
        if (str_eq(v[i].name, v[i - 1].name))
            return v[i].name;
    return STR_EMPTY;
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct label *)a)->name, ((const struct label *)b)->name);
}

static void sort(struct label *v, size_t n)
{
    size_t i = 1;
    while (i < n && by_name(&v[i - 1], &v[i]) <= 0) /* Senders normally sort the labels already. */
        i++;
    if (i < n)
        qsort(v, n, sizeof *v, by_name);
}

/* Decodes and validates the labels of s into q->labels. Returns false if they are invalid, after
 * reporting or counting the error. */
static bool read_labels(struct request *q, const struct in_series *s, struct labels *out)
{
    size_t n = 0, kept = 0;
    if (!(q->version == WRITE_V1 ? read_labels_v1(q, s->labels, &n)
                                 : read_labels_v2(q, s->labels, &n)))
        return false;
    if (q->version == WRITE_V2)
        add_type_and_unit(q, s, &n);
    if (q->dropped_label.n)
        n = without_label(q->labels, n, q->dropped_label);
    if (!in_batch_spend_labels(&q->in, (struct labels){ q->labels, n }))
        return false;

    sort(q->labels, n);
    struct str duplicate = repeated_name(q->labels, n);
    *out = (struct labels){ q->labels, n };
    bool valid = series_labels_valid(*out);
    if (valid && duplicate.n == 0) {
        for (size_t i = 0; i < n; i++)
            if (q->labels[i].value.n)
                q->labels[kept++] = q->labels[i];
        out->n = kept;
        return true;
    }

    counter_add_shared(&q->r->stats.invalid, s->values);
    if (q->version == WRITE_V2) {
        struct str text = in_batch_format_labels(&q->in, *out);
        if (!valid)
            (void)in_batch_problem(&q->in, 400, "invalid metric name or labels, got %.*s",
                                   STR_ARG(text));
        else
            (void)in_batch_problem(&q->in, 400,
                                   "invalid labels for series, labels %.*s, duplicated label %.*s",
                                   STR_ARG(text), STR_ARG(duplicate));
    }
    return false;
}

/* ---- values ---- */

struct series_context {
    struct request *q;
    struct in_series *s;
    struct labels labels; /* Empty until the labels are decoded. */
};

/* Decodes the labels unless that has been done. Returns false if they are invalid. */
static bool need_labels(struct series_context *t)
{
    return t->labels.n > 0 || read_labels(t->q, t->s, &t->labels);
}

static bool report_rejection(struct series_context *t, enum append_status status)
{
    return need_labels(t) && in_batch_rejected(&t->q->in, status, t->labels);
}

static bool append_float(struct series_context *t, int64_t start, int64_t at, double value)
{
    struct in_batch *in = &t->q->in;
    struct known_item *k = t->s->known;
    enum append_status status =
        in_batch_sample(in, &k->ref, t->labels.n ? &t->labels : NULL, start, at, value);

    /* If storage has removed the cached series, append again with labels. */
    if (status == APPEND_UNKNOWN_SERIES && t->labels.n == 0) {
        if (!need_labels(t))
            return false;
        k->ref = 0;
        k->is_new = true;
        status = in_batch_sample(in, &k->ref, &t->labels, start, at, value);
    }
    return status == APPEND_OK || report_rejection(t, status);
}

static bool ingest_sample(struct series_context *t, struct str message)
{
    struct pb_reader pb;
    struct pb_field f;
    double value = 0;
    int64_t at = 0, start = 0;

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_I64)
            value = pb_f64(&f);
        else if (f.number == 2 && f.type == PB_VARINT)
            at = pb_i64(&f);
        else if (f.number == 3 && f.type == PB_VARINT)
            start = pb_i64(&f);
    }

    if (pb.failed)
        return reject_malformed(t->q);
    return append_float(t, start, at, value);
}

static bool ingest_histogram(struct series_context *t, struct str message)
{
    struct in_batch *in = &t->q->in;
    struct histogram_message m;
    struct err err = { 0 };
    if (!need_labels(t))
        return false;

    arena_reset(&in->scratch);
    if (!histogram_message_read(&in->scratch, message, &m, &err)) {
        if (err.code != ERR_LIMIT)
            return reject_malformed(t->q);
        in_batch_allow_oversized_skip(in);
        return in_batch_problem(in, 400, "%s", err.text);
    }

    struct known_item *k = t->s->known;
    const series_ref before = k->ref;
    enum append_status status = in_batch_histogram(in, &k->ref, &t->labels, &m);
    k->is_new |= k->ref != before; /* The reference changes if storage had removed the series. */
    return status == APPEND_OK || report_rejection(t, status);
}

/* Decodes the labels of an exemplar into v. Returns false if they are invalid. */
static bool exemplar_labels(struct series_context *t, struct str message, struct label *v,
                            size_t *n, struct buf *why)
{
    struct request *q = t->q;
    struct pb_reader pb;
    struct pb_field f;
    uint64_t name, value;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f))
        if (q->version == WRITE_V1 && f.number == 1 && f.type == PB_LEN &&
            (*n == REMOTE_LABELS_MAX / 8 || !read_label_v1(f.bytes, &v[(*n)++])))
            return false;
    if (pb.failed || q->version == WRITE_V1)
        return !pb.failed;

    arena_reset(&q->in.scratch);
    struct str refs = gather(q, &q->in.scratch, message);
    if (refs_are_bad(q, refs, why))
        return false;
    while (*n < REMOTE_LABELS_MAX / 8 && next_ref(&refs, &name) && next_ref(&refs, &value))
        v[(*n)++] = (struct label){ q->symbols[name], q->symbols[value] };
    return true;
}

/* Appends an exemplar. A rejection by storage does not justify a retry, so only out-of-order
 * exemplars are reported, and only in 2.0. */
static bool ingest_exemplar(struct series_context *t, struct str message)
{
    struct request *q = t->q;
    struct label labels[REMOTE_LABELS_MAX / 8];
    struct exemplar e = { .has_t = true };
    struct buf why = { 0 };
    struct pb_reader pb;
    struct pb_field f;
    size_t n = 0;

    if (!need_labels(t) || !in_batch_spend_exemplar(&q->in, t->labels))
        return false;
    if (!exemplar_labels(t, message, labels, &n, &why)) {
        bool proceed = true;
        if (why.n) {
            struct str text = in_batch_format_labels(&q->in, t->labels);
            proceed = in_batch_problem(&q->in, 400, "parsing exemplar for series %.*s: %.*s",
                                       STR_ARG(text), STR_ARG(buf_view(&why)));
        }
        buf_deinit(&why);
        return proceed;
    }

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 2 && f.type == PB_I64)
            e.value = pb_f64(&f);
        else if (f.number == 3 && f.type == PB_VARINT)
            e.t = pb_i64(&f);
    }

    if (!in_batch_spend_labels(&q->in, (struct labels){ labels, n }))
        return false;
    e.labels = labels_normalize(labels, n);
    enum append_status status = e.t > q->in.latest
                                    ? APPEND_OUT_OF_BOUNDS
                                    : append_exemplar(q->in.appender, t->s->known->ref, &e);
    q->in.written[WRITE_EXEMPLARS] += status == APPEND_OK;
    return q->version == WRITE_V1 || status != APPEND_EXEMPLAR_OUT_OF_ORDER ||
           report_rejection(t, status);
}

/* Looks up a series that was sent without samples. Its exemplars can be stored only if it exists.
 */
static bool find_series_without_samples(struct series_context *t)
{
    if (!need_labels(t))
        return false;
    t->s->known->ref = append_find(t->q->in.appender, &t->labels);
    if (t->q->version == WRITE_V1 || (t->s->exemplars && t->s->known->ref))
        return t->s->known->ref != 0;
    struct str text = in_batch_format_labels(&t->q->in, t->labels);
    (void)in_batch_problem(
        &t->q->in, 400, "TimeSeries must contain at least one sample or histogram for series %.*s",
        STR_ARG(text));
    return false;
}

static void store_metadata(struct series_context *t)
{
    const struct series_metadata m = metadata_of(t->q, t->s);
    if (t->s->known->ref && t->s->metadata.n && in_batch_spend(&t->q->in, m.help.n + m.unit.n) &&
        utf8_valid(m.help) && utf8_valid(m.unit))
        append_metadata(t->q->in.appender, t->s->known->ref, &m);
}

/* Appends the samples, histograms, metadata and exemplars of one series. */
static void ingest_series(struct request *q, struct in_series *s)
{
    const uint32_t histograms = q->version == WRITE_V1 ? 4 : 3,
                   exemplars = q->version == WRITE_V1 ? 3 : 4;
    struct series_context t = { .q = q, .s = s };
    struct pb_reader pb;
    struct pb_field f;

    s->known->is_new = s->known->ref == 0;
    if (s->known->is_new && !need_labels(&t))
        return;
    if (s->is_plain) {
        (void)append_float(&t, 0, s->t, s->v);
        return;
    }
    if (s->values == 0 && !find_series_without_samples(&t))
        return;

    pb_reader_init(&pb, s->rest);
    while (pb_next(&pb, &f))
        if (f.type == PB_LEN && ((f.number == 2 && !ingest_sample(&t, f.bytes)) ||
                                 (f.number == histograms && !ingest_histogram(&t, f.bytes))))
            return;
    if (s->known->ref == 0) /* The values were rejected before storage looked up the series. */
        s->known->ref = append_find(q->in.appender, &t.labels);

    if (s->known->is_new && q->version == WRITE_V2)
        store_metadata(&t);
    if (s->exemplars == 0)
        return;

    pb_reader_init(&pb, s->rest);
    while (s->known->ref && pb_next(&pb, &f))
        if (f.type == PB_LEN && f.number == exemplars && !ingest_exemplar(&t, f.bytes))
            return;
}

/* ---- groups ---- */

static void hash_key(const struct request *q, struct in_series *s, struct str what)
{
    /* The same encoded labels denote another series if the replica label is removed. */
    uint64_t seed = q->r->o.seed ^ (q->dropped_label.n ? str_hash(q->dropped_label, 0) : 0);
    s->known->key = (struct known_key){ str_hash(what, seed), str_hash(what, ~seed) };
}

/* Reports invalid label or metadata references. The caller skips the series. */
static void report_invalid_refs(struct request *q, const struct in_series *s,
                                struct metadata_refs m)
{
    struct buf refs = { 0 }, why = { 0 };
    bool help = m.help >= q->symbols_count;
    write_refs(&refs, s->labels);

    if (refs_are_bad(q, s->labels, &why)) {
        counter_add_shared(&q->r->stats.invalid, s->values);
        (void)in_batch_problem(&q->in, 400, "parsing labels for series %.*s: %.*s",
                               STR_ARG(buf_view(&refs)), STR_ARG(buf_view(&why)));
    } else {
        (void)in_batch_problem(&q->in, 400,
                               "parsing metadata for series %.*s: metadata %s %" PRIu64
                               " outside of symbols table (size %zu)",
                               STR_ARG(buf_view(&refs)), help ? "help_ref" : "unit_ref",
                               help ? m.help : m.unit, q->symbols_count);
    }
    buf_deinit(&refs);
    buf_deinit(&why);
}

/* Computes the cache key of a 2.0 series from the referenced strings, because symbol numbers change
 * between requests. Returns false if a reference is invalid. */
static bool hash_refs(struct request *q, struct in_series *s)
{
    const struct metadata_refs m = read_metadata(s->metadata);
    struct str packed = s->labels;
    uint64_t ref;
    bool failed = false, known = true;
    size_t n = 0;

    buf_reset(&q->key);
    for (; known && pb_packed_varint(&packed, &ref, &failed); n++) {
        known = ref < q->symbols_count;
        if (known)
            buf_append(&q->key, &q->hashes[ref], sizeof *q->hashes);
    }

    if (!known || failed || n % 2 ||
        (s->metadata.n && (m.help >= q->symbols_count || m.unit >= q->symbols_count))) {
        report_invalid_refs(q, s, m);
        return false;
    }

    if (s->metadata.n) {
        buf_append(&q->key, &m.type, sizeof m.type);
        buf_append(&q->key, &q->hashes[m.help], sizeof *q->hashes);
        buf_append(&q->key, &q->hashes[m.unit], sizeof *q->hashes);
    }
    hash_key(q, s, buf_view(&q->key));
    return true;
}

/* Returns the length of the leading labels of a 1.0 TimeSeries that are shorter than 128 bytes
 * each. Such labels make up most of a request. */
static size_t short_labels(struct str message)
{
    const uint8_t *p = (const uint8_t *)message.p;
    size_t at = 0;
    while (at + 2 <= message.n && p[at] == (1 << 3 | PB_LEN) && p[at + 1] < 0x80 &&
           at + 2 + p[at + 1] <= message.n)
        at += 2 + (size_t)p[at + 1];
    return at;
}

/* The fast path: returns true if s->rest is exactly one Sample in the usual encoding, which is the
 * value (omitted if 0) and then the timestamp. */
static bool read_plain(struct in_series *s)
{
    const uint8_t *p = (const uint8_t *)s->rest.p;
    size_t n = s->rest.n, at = 2;
    uint64_t t = 0;
    if (n < 4 || n >= 0x80 || p[0] != (2 << 3 | PB_LEN) || p[1] != n - 2)
        return false;

    s->v = 0;
    if (p[at] == (1 << 3 | PB_I64) && n >= at + 9 + 2) {
        s->v = f64_from_bits(get_le64(p + at + 1));
        at += 9;
    }
    if (p[at++] != (2 << 3 | PB_VARINT) ||
        uvarint_read(str_of(s->rest.p + at, n - at), &t) != n - at)
        return false;
    s->t = (int64_t)t;
    s->values = 1;
    return true;
}

/* Locates and counts the parts of a TimeSeries. */
static bool scan_series(struct request *q, struct str message, struct in_series *s)
{
    const uint32_t exemplars = q->version == WRITE_V1 ? 3 : 4;
    bool scattered = false;
    struct pb_reader pb;
    struct pb_field f;
    size_t passed = q->version == WRITE_V1 ? short_labels(message) : 0;

    s->labels = str_of(message.p, passed);
    s->rest = str_of(message.p + passed, message.n - passed);
    s->metadata = STR_EMPTY;
    s->values = s->exemplars = 0;
    s->is_plain = read_plain(s);
    if (s->is_plain)
        return true;

    pb_reader_init(&pb, s->rest);
    while (pb_next(&pb, &f)) {
        if (f.number == 1) {
            scattered = scattered || s->values + s->exemplars || f.type != PB_LEN ||
                        (q->version == WRITE_V2 && s->labels.n);
            s->labels = q->version == WRITE_V1 ? str_of(message.p, (size_t)(pb.rest.p - message.p))
                                               : f.bytes;
            s->rest = pb.rest;
        } else if (f.number == 5 && q->version == WRITE_V2) {
            s->metadata = f.bytes;
        } else if (f.type == PB_LEN) {
            s->exemplars += f.number == exemplars;
            s->values += f.number != exemplars && f.number <= 4;
        }
    }

    if (pb.failed)
        return reject_malformed(q);
    if (scattered) {
        s->labels = gather(q, q->arena, message);
        s->rest = message;
    }
    return true;
}

static void ingest_group(struct request *q)
{
    receive_cache_find(&q->r->known, q->known, q->n, q->now);
    for (size_t i = 0; i < q->n && (q->in.status == 0 || q->in.partial); i++)
        ingest_series(q, &q->group[i]);
    receive_cache_insert(&q->r->known, q->known, q->n);
    q->n = 0;
}

static void add_series(struct request *q, struct str message)
{
    struct in_series *s = &q->group[q->n];
    s->known = &q->known[q->n];
    if (!in_batch_spend(&q->in, COST_ITEM) || !scan_series(q, message, s))
        return;
    if (q->version == WRITE_V1)
        hash_key(q, s, s->labels);
    else if (!hash_refs(q, s))
        return;
    if (++q->n == GROUP)
        ingest_group(q);
}

/* ---- HA deduplication ---- */

/* Counts all items of a request in out->written without storing them. */
static void count_all(struct request *q, struct str message, struct write_response *out)
{
    const uint32_t series = q->version == WRITE_V1 ? 1 : 5,
                   histograms = q->version == WRITE_V1 ? 4 : 3;
    struct pb_reader pb, one;
    struct pb_field f;
    pb_reader_init(&pb, message);
    for (struct str bytes; pb_next_bytes(&pb, series, &bytes);) {
        pb_reader_init(&one, bytes);
        while (pb_next(&one, &f)) {
            if (f.number < 2 || f.number > 4 || f.type != PB_LEN)
                continue;
            enum write_kind kind = f.number == 2            ? WRITE_SAMPLES
                                   : f.number == histograms ? WRITE_HISTOGRAMS
                                                            : WRITE_EXEMPLARS;
            out->written[kind]++;
        }
    }
}

static void prepare(struct request *q, struct str message);
static void write_all(struct request *q, struct str message, struct write_response *out);

/* Writes the buffered requests of a replica that is now elected. Samples of the previous replica
 * take precedence. This runs for every accepted request, because another node may have elected the
 * replica, and because requests from its other shards must not overtake the buffered ones. */
static void fill_gap(struct request *now, struct str cluster, struct str replica)
{
    mutex_lock(&now->r->filling);
    struct buffered_request *k =
        failover_window_take(&now->r->failover, cluster, replica, now->now);
    while (k) {
        struct buffered_request *next = k->next;
        struct request q = {
            .r = now->r, .version = k->version, .now = now->now, .dropped_label = now->dropped_label
        };
        struct write_response out;
        struct arena a;
        struct buf message = { 0 };
        struct err err = { 0 };
        arena_init(&a, ARENA_NO_LIMIT);
        q.arena = &a;

        if (snappy_decode(k->packed, REMOTE_WRITE_BYTES_MAX, &message, &err) &&
            in_batch_begin(&q.in, &q.r->o, q.now, true, &a, &out)) {
            q.in.appender->options.discard_out_of_order = true;
            prepare(&q, buf_view(&message));
            write_all(&q, buf_view(&message), &out);
        }

        buf_deinit(&message);
        arena_deinit(&a);
        buffered_request_free(k);
        k = next;
    }
    mutex_unlock(&now->r->filling);
}

/* Returns the value of a label of an unvalidated series, or an empty string. Errors are reported
 * later. */
static struct str label_of(const struct request *q, const struct in_series *s, struct str name)
{
    struct str packed = s->labels;
    struct pb_reader pb;
    struct str label;
    struct label l;
    uint64_t key, value;

    pb_reader_init(&pb, s->labels);
    while (q->version == WRITE_V1 && pb_next_bytes(&pb, 1, &label))
        if (read_label_v1(label, &l) && str_eq(l.name, name))
            return l.value;
    while (q->version == WRITE_V2 && next_ref(&packed, &key) && next_ref(&packed, &value))
        if (key < q->symbols_count && value < q->symbols_count && str_eq(q->symbols[key], name))
            return q->symbols[value];
    return STR_EMPTY;
}

static bool next_series(struct request *q, struct pb_reader *pb, struct in_series *s)
{
    struct str message;
    return pb_next_bytes(pb, q->version == WRITE_V1 ? 1 : 5, &message) &&
           scan_series(q, message, s);
}

/* Returns whether a label appears to be an external label. It does if it starts with two
 * underscores, which target labels never do, or if all other series have it too. */
static bool is_external(struct request *q, struct pb_reader others, struct str name)
{
    struct in_series s;
    if (str_starts(name, STR("__")))
        return true;
    while (next_series(q, &others, &s))
        if (label_of(q, &s, name).n == 0)
            return false;
    return true;
}

/* Returns whether to store the request, based on its first series. Otherwise sets *out to the
 * response. */
static bool is_elected(struct request *q, struct str message, struct write_response *out)
{
    const struct receiver_options *o = &q->r->o;
    struct write_rejection rejection = { 0 };
    struct in_series first;
    struct pb_reader pb;
    pb_reader_init(&pb, message);
    if (!o->elect || !next_series(q, &pb, &first))
        return true;

    struct str cluster = label_of(q, &first, o->cluster_label), replica = STR_EMPTY,
               name = STR_EMPTY;
    for (size_t i = 0; replica.n == 0 && i < o->replica_labels.n; i++) {
        name = o->replica_labels.v[i];
        replica = label_of(q, &first, name);
    }
    if (cluster.n == 0 || replica.n == 0 || !is_external(q, pb, name))
        return true;

    q->dropped_label = name;
    bool accepted = o->elect(o->elect_arg, cluster, replica, q->now, &rejection);
    if (accepted && o->failover_buffer_ms)
        fill_gap(q, cluster, replica);
    if (accepted) {
        /* As in Mimir, samples that overlap with the previous replica do not cause the rest to be
         * rejected. */
        q->in.partial |= q->in.status == 0;
        return true;
    }

    out->status = rejection.status;
    out->text = arena_str(q->arena, err_text(&rejection.text));
    if (rejection.status == 202)
        count_all(q, message, out);
    if (rejection.status == 202 && o->failover_buffer_ms)
        failover_window_add(&q->r->failover, cluster, replica, q->version, message, q->now);
    return false;
}

/* ---- requests ---- */

static void read_symbols(struct request *q, struct str message)
{
    struct pb_reader pb;
    size_t n = pb_count(message, 4);
    if (!in_batch_spend(&q->in, n * COST_ITEM))
        return;

    q->symbols = arena_alloc_array(q->arena, n, sizeof *q->symbols);
    q->hashes = arena_alloc_array(q->arena, n, sizeof *q->hashes);
    pb_reader_init(&pb, message);
    for (struct str text; pb_next_bytes(&pb, 4, &text); q->symbols_count++) {
        q->symbols[q->symbols_count] = text;
        q->hashes[q->symbols_count] = str_hash(text, q->r->o.seed);
    }
}

static void prepare(struct request *q, struct str message)
{
    q->in.skips_oversized = true;

    /* The array is not zeroed, because most requests never use it. */
    q->labels = mem_realloc_array(NULL, REMOTE_LABELS_MAX, sizeof *q->labels);
    q->group = arena_alloc_array(q->arena, GROUP, sizeof *q->group);
    q->known = arena_alloc_array(q->arena, GROUP, sizeof *q->known);
    if (q->version == WRITE_V2)
        read_symbols(q, message);
}

/* Appends all series of the request and ends the batch. */
static void write_all(struct request *q, struct str message, struct write_response *out)
{
    const uint32_t series = q->version == WRITE_V1 ? 1 : 5;
    struct pb_reader pb;
    struct pb_field f;

    pb_reader_init(&pb, message);
    while ((q->in.status == 0 || q->in.partial) && pb_next(&pb, &f)) {
        if (f.number == series && f.type == PB_LEN)
            add_series(q, f.bytes);
        q->has_families |= f.number == 3;
    }
    if (pb.failed)
        (void)reject_malformed(q);

    ingest_group(q);
    buf_deinit(&q->key);
    mem_free(q->labels);
    in_batch_end(&q->in, q->arena, out);
    receiver_count(q->r, out);
}

void receiver_write(struct receiver *r, enum write_version version, struct arena *a,
                    struct str message, wall_ms now, struct write_response *out)
{
    struct request q = { .r = r, .version = version, .arena = a, .now = now };
    struct write_response nothing;
    if (!in_batch_begin(&q.in, &r->o, now, version == WRITE_V2, a, out))
        return;

    prepare(&q, message);
    if (is_elected(&q, message, out)) {
        write_all(&q, message, out);
        if (version == WRITE_V1 && q.has_families && out->status == 204)
            store_family_metadata(a, message, r->o.storage, now);
        return;
    }

    mem_free(q.labels);
    q.in.status = out->status;
    q.in.partial = false;
    in_batch_end(&q.in, a, &nothing);
}

struct buf receiver_acquire_buffer(struct receiver *r)
{
    mutex_lock(&r->spares_lock);
    struct buf b = r->spares_count ? r->spares[--r->spares_count] : (struct buf){ 0 };
    mutex_unlock(&r->spares_lock);
    return b;
}

void receiver_release_buffer(struct receiver *r, struct buf *b)
{
    buf_reset(b);
    mutex_lock(&r->spares_lock);
    if (r->spares_count < SPARES_MAX && b->capacity <= SPARE_BYTES) {
        r->spares[r->spares_count++] = *b;
        *b = (struct buf){ 0 };
    }
    mutex_unlock(&r->spares_lock);
    buf_deinit(b);
}

/* ---- lifecycle ---- */

const struct receiver_options *receiver_options_of(const struct receiver *r)
{
    return &r->o;
}

void receiver_count(struct receiver *r, const struct write_response *a)
{
    counter_add_shared(&r->stats.samples, a->written[WRITE_SAMPLES]);
    counter_add_shared(&r->stats.histograms, a->written[WRITE_HISTOGRAMS]);
    counter_add_shared(&r->stats.exemplars, a->written[WRITE_EXEMPLARS]);
}

struct otlp_totals *receiver_totals_of(struct receiver *r)
{
    return &r->totals;
}

struct receiver *receiver_new(const struct receiver_options *o)
{
    struct receiver *r = MEM_NEW(struct receiver);
    r->o = *o;
    mutex_init(&r->spares_lock);
    mutex_init(&r->filling);
    receive_cache_init(&r->known);
    otlp_totals_init(&r->totals, o->memory_max_bytes ? o->memory_max_bytes / 2 : SIZE_MAX);
    failover_window_init(&r->failover, o->failover_buffer_ms);
    if (o->memory_max_bytes && o->memory_max_bytes < WINDOW_BYTES_MAX)
        r->failover.bytes_max = o->memory_max_bytes;
    if (o->registry)
        metric_registry_add(o->registry, metrics, ARRAY_LEN(metrics), &r->stats, NULL, NULL);
    return r;
}

void receiver_free(struct receiver *r)
{
    if (!r)
        return;
    while (r->spares_count)
        buf_deinit(&r->spares[--r->spares_count]);
    mutex_deinit(&r->spares_lock);
    mutex_deinit(&r->filling);
    receive_cache_deinit(&r->known);
    otlp_totals_deinit(&r->totals);
    failover_window_deinit(&r->failover);
    mem_free(r);
}
