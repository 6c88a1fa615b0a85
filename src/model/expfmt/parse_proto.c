/* The parser for delimited protobuf, which is a sequence of length-prefixed
 * io.prometheus.client.MetricFamily messages.
 *
 * The parser first records the metadata of a family and the location of each metric. It then
 * expands one metric at a time into items: the series that the text formats would show, or a native
 * histogram. The memory of a metric is valid until the next metric is read.
 *
 * Protobuf has no series text, so `series` is built in scratch from the name, labels and bound. It
 * is unambiguous and is the same in every scrape. */
#include "model/expfmt/parse_int.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "model/expfmt/classic_int.h"
#include "model/sample.h"

#include <math.h>
#include <stdlib.h>

enum proto_kind { ITEM_VALUE, ITEM_NATIVE };
struct item { /* One series or native histogram of a metric. */
    enum proto_kind kind;
    struct str suffix;             /* Appended to the family name. */
    struct str extra, extra_value; /* The le or quantile label, if extra.n > 0. */
    double value;
    const struct str *exemplars; /* Encoded Exemplar messages. */
    size_t exemplars_count;
};
enum proto_stage { STAGE_HELP, STAGE_TYPE, STAGE_UNIT, STAGE_METRICS };
enum { PB_COUNTER, PB_GAUGE, PB_SUMMARY, PB_UNTYPED, PB_HISTOGRAM, PB_GAUGE_HISTOGRAM };

struct expfmt_proto {
    bool native, keep_classic, to_nhcb;
    struct arena metric_memory;
    struct str name, help, unit;
    uint64_t type;
    struct str *metrics;
    size_t metrics_count, metrics_capacity, at;
    enum proto_stage stage;
    bool open; /* The current family has metrics. */

    /* The following fields describe the current metric. */
    struct label *labels;
    size_t labels_count;
    bool has_t;
    int64_t t;
    struct str unsearched; /* The value message, until proto_start() has searched it. */
    int64_t start;
    struct item *items;
    size_t items_count, items_capacity, item_at;
    size_t exemplar_at;
    struct int_histogram ih;
    struct float_histogram fh;
    bool native_is_float;
};

void proto_free(struct expfmt_proto *m)
{
    if (!m)
        return;
    arena_deinit(&m->metric_memory);
    mem_free(m->metrics);
    mem_free(m->items);
    mem_free(m);
}

static struct expfmt_proto *get_state(struct expfmt_parser *p)
{
    if (!p->proto) {
        p->proto = MEM_NEW(struct expfmt_proto);
        arena_init(&p->proto->metric_memory, ARENA_NO_LIMIT);
    }
    return p->proto;
}

void proto_native(struct expfmt_parser *p, bool native, bool keep_classic)
{
    get_state(p)->native = native;
    get_state(p)->keep_classic = keep_classic;
}

void proto_nhcb(struct expfmt_parser *p)
{
    get_state(p)->to_nhcb = true;
}

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID, "proto: illegal wire format");
}

/* ---- families ---- */

/* Reads the metadata and the metric locations of the next family. *more is false at the end of the
 * body. */
static bool next_family(struct expfmt_parser *p, struct expfmt_proto *m, bool *more,
                        struct err *err)
{
    struct str rest = str_from(p->text, p->at);
    uint64_t n;
    struct pb_reader r;
    struct pb_field f;

    *more = rest.n > 0;
    if (!*more)
        return true;

    if (!uvarint_take(&rest, &n))
        return err_set(err, ERR_INVALID, "clientpb: invalid encoded length");
    size_t before = p->text.n - p->at, prefix = before - rest.n;
    if (n > rest.n)
        return err_set(
            err, ERR_INVALID,
            "clientpb: insufficient length of buffer, expected at least %llu bytes, got %zu bytes",
            (unsigned long long)n + prefix, before);

    p->at = p->text.n - rest.n + (size_t)n;
    m->name = m->help = m->unit = STR_EMPTY;
    m->type = PB_COUNTER;
    m->metrics_count = m->at = 0;
    m->items_count = m->item_at = 0;

    pb_reader_init(&r, str_of(rest.p, (size_t)n));
    while (pb_next(&r, &f)) {
        switch (f.number) {
        case 1:
            m->name = f.bytes;
            break;
        case 2:
            m->help = f.bytes;
            break;
        case 3:
            m->type = f.value;
            break;
        case 5:
            m->unit = f.bytes;
            break;
        case 4:
            MEM_RESERVE(m->metrics, m->metrics_capacity, m->metrics_count + 1);
            m->metrics[m->metrics_count++] = f.bytes;
            break;
        default:
            break;
        }
    }

    m->stage = STAGE_HELP;
    m->open = m->metrics_count > 0;
    return !r.failed || fail_malformed(err);
}

static enum expfmt_type type_of(const struct expfmt_proto *m)
{
    switch (m->type) {
    case PB_COUNTER:
        return EXPFMT_COUNTER;
    case PB_GAUGE:
        return EXPFMT_GAUGE;
    case PB_SUMMARY:
        return EXPFMT_SUMMARY;
    case PB_HISTOGRAM:
        return EXPFMT_TYPE_HISTOGRAM;
    case PB_GAUGE_HISTOGRAM:
        return EXPFMT_GAUGE_HISTOGRAM;
    default:
        return EXPFMT_UNKNOWN;
    }
}

/* ---- metrics ---- */

static struct item *push_item(struct expfmt_proto *m, struct str suffix, double value)
{
    MEM_RESERVE(m->items, m->items_capacity, m->items_count + 1);
    struct item *i = &m->items[m->items_count++];
    *i = (struct item){ .suffix = suffix, .value = value };
    return i;
}

static void set_exemplar(struct expfmt_proto *m, struct item *i, struct str message)
{
    struct str *copy = ARENA_NEW(&m->metric_memory, struct str);
    *copy = message;
    i->exemplars = copy;
    i->exemplars_count = 1;
}

static struct str bound_text(struct expfmt_proto *m, double v)
{
    struct buf text = { 0 };
    expfmt_write_bound(&text, v);
    return arena_str_take(&m->metric_memory, &text);
}

/* Reads a counter, gauge or untyped metric. */
static bool read_simple(struct expfmt_proto *m, struct str message, bool counter, struct err *err)
{
    struct pb_reader r;
    struct pb_field f;
    struct item *i = push_item(m, STR_EMPTY, 0);

    pb_reader_init(&r, message);
    while (pb_next(&r, &f)) {
        if (f.number == 1)
            i->value = pb_f64(&f);
        else if (f.number == 2 && counter)
            set_exemplar(m, i, f.bytes);
    }
    return !r.failed || fail_malformed(err);
}

static bool read_quantile(struct expfmt_proto *m, struct str message, struct err *err)
{
    struct pb_field f[3];
    bool valid = pb_last_fields(message, f, ARRAY_LEN(f));
    struct item *i = push_item(m, STR_EMPTY, pb_f64(&f[2]));
    i->extra = STR("quantile");
    i->extra_value = bound_text(m, pb_f64(&f[1]));
    return valid || fail_malformed(err);
}

static bool read_summary(struct expfmt_proto *m, struct str message, struct err *err)
{
    struct pb_reader r;
    struct pb_field f;
    ASSERT(m->items_count == 0);
    push_item(m, STR("_count"), 0);
    push_item(m, STR("_sum"), 0);

    pb_reader_init(&r, message);
    while (pb_next(&r, &f)) {
        if (f.number == 1)
            m->items[0].value = (double)pb_u64(&f);
        else if (f.number == 2)
            m->items[1].value = pb_f64(&f);
        else if (f.number == 3 && !read_quantile(m, f.bytes, err))
            return false;
    }
    return !r.failed || fail_malformed(err);
}

/* ---- histograms ---- */

/* The decoded fields of a Histogram message. */
struct raw_histogram {
    uint64_t count;
    double count_float, sum;
    struct str *buckets, *exemplars;
    size_t buckets_count, exemplars_count;
    int64_t schema;
    double zero_threshold;
    uint64_t zero_count;
    double zero_count_float;
    struct histogram_span *spans[2]; /* positive, negative */
    size_t spans_count[2];
    int64_t *deltas[2];
    size_t deltas_count[2];
    double *counts[2];
    size_t counts_count[2];
};

/* Allocates the arrays for read_raw(). A field is either one element or a packed array, in which a
 * delta takes at least one byte and a count takes eight. */
static void raw_init(struct raw_histogram *h, struct arena *a, struct str message)
{
    struct pb_reader r;
    struct pb_field f;
    size_t fields[17] = { 0 }, bytes[17] = { 0 }; /* Both arrays are indexed by field number. */
    for (pb_reader_init(&r, message); pb_next(&r, &f);)
        if (f.number < ARRAY_LEN(fields)) {
            fields[f.number]++;
            bytes[f.number] += f.bytes.n;
        }

    *h = (struct raw_histogram){ 0 };
    h->buckets = arena_alloc_array(a, fields[3], sizeof *h->buckets);
    h->exemplars = arena_alloc_array(a, fields[16] ? fields[16] : fields[3], sizeof *h->exemplars);
    for (int side = 0; side < 2; side++) {
        const size_t spans = side ? 9 : 12, deltas = spans + 1, counts = spans + 2;
        h->spans[side] = arena_alloc_array(a, fields[spans], sizeof *h->spans[side]);
        h->deltas[side] =
            arena_alloc_array(a, fields[deltas] + bytes[deltas], sizeof *h->deltas[side]);
        h->counts[side] =
            arena_alloc_array(a, fields[counts] + bytes[counts] / 8, sizeof *h->counts[side]);
    }
}

static bool read_span(struct str message, struct histogram_span *out)
{
    struct pb_field f[3];
    bool valid = pb_last_fields(message, f, ARRAY_LEN(f));
    *out = (struct histogram_span){ (int32_t)pb_s64(&f[1]), (uint32_t)pb_u64(&f[2]) };
    return valid;
}

static void read_delta(struct raw_histogram *h, int side, const struct pb_field *f, bool *failed)
{
    struct str packed = f->bytes;
    uint64_t v;
    if (f->type != PB_LEN) {
        h->deltas[side][h->deltas_count[side]++] = pb_s64(f);
        return;
    }
    while (pb_packed_varint(&packed, &v, failed))
        h->deltas[side][h->deltas_count[side]++] = zigzag_decode(v);
}

static void read_count(struct raw_histogram *h, int side, const struct pb_field *f, bool *failed)
{
    struct str packed = f->bytes;
    double v;
    if (f->type == PB_I64) {
        h->counts[side][h->counts_count[side]++] = pb_f64(f);
        return;
    }
    *failed = f->type != PB_LEN;
    while (pb_packed_f64(&packed, &v, failed))
        h->counts[side][h->counts_count[side]++] = v;
}

static bool read_raw(struct str message, struct arena *a, struct raw_histogram *h, struct err *err)
{
    struct pb_reader r;
    struct pb_field f;
    bool failed = false;
    raw_init(h, a, message);

    pb_reader_init(&r, message);
    while (!failed && pb_next(&r, &f)) {
        switch (f.number) {
        case 1:
            h->count = pb_u64(&f);
            break;
        case 2:
            h->sum = pb_f64(&f);
            break;
        case 3:
            h->buckets[h->buckets_count++] = f.bytes;
            break;
        case 4:
            h->count_float = pb_f64(&f);
            break;
        case 5:
            h->schema = pb_s64(&f);
            break;
        case 6:
            h->zero_threshold = pb_f64(&f);
            break;
        case 7:
            h->zero_count = pb_u64(&f);
            break;
        case 8:
            h->zero_count_float = pb_f64(&f);
            break;
        case 9:
            failed = !read_span(f.bytes, &h->spans[1][h->spans_count[1]++]);
            break;
        case 10:
            read_delta(h, 1, &f, &failed);
            break;
        case 11:
            read_count(h, 1, &f, &failed);
            break;
        case 12:
            failed = !read_span(f.bytes, &h->spans[0][h->spans_count[0]++]);
            break;
        case 13:
            read_delta(h, 0, &f, &failed);
            break;
        case 14:
            read_count(h, 0, &f, &failed);
            break;
        case 16:
            h->exemplars[h->exemplars_count++] = f.bytes;
            break;
        default:
            break;
        }
    }

    return (!failed && !r.failed) || fail_malformed(err);
}

static bool is_native(const struct raw_histogram *h)
{
    return h->spans_count[0] > 0 || h->spans_count[1] > 0 || h->zero_threshold > 0 ||
           h->zero_count > 0;
}

static void make_native(struct expfmt_proto *m, const struct raw_histogram *h)
{
    m->native_is_float = h->count_float > 0 || h->zero_count_float > 0;
    if (m->native_is_float) {
        m->fh = (struct float_histogram){
            .schema = (int32_t)h->schema,
            .zero_threshold = h->zero_threshold,
            .zero_count = h->zero_count_float,
            .count = h->count_float,
            .sum = h->sum,
            .positive = { h->spans[0], h->spans_count[0], h->counts[0], h->counts_count[0] },
            .negative = { h->spans[1], h->spans_count[1], h->counts[1], h->counts_count[1] },
        };
    } else {
        m->ih = (struct int_histogram){
            .schema = (int32_t)h->schema,
            .zero_threshold = h->zero_threshold,
            .zero_count = h->zero_count,
            .count = h->count,
            .sum = h->sum,
            .positive = { h->spans[0], h->spans_count[0], h->deltas[0], h->deltas_count[0] },
            .negative = { h->spans[1], h->spans_count[1], h->deltas[1], h->deltas_count[1] },
        };
    }
}

struct raw_bucket {
    double count, bound;
    struct str exemplar; /* p is NULL if there is no exemplar. */
};

static bool read_raw_bucket(struct str message, struct raw_bucket *b, struct err *err)
{
    struct pb_reader r;
    struct pb_field f;
    double count_float = 0;
    *b = (struct raw_bucket){ 0 };

    pb_reader_init(&r, message);
    while (pb_next(&r, &f)) {
        if (f.number == 1)
            b->count = (double)pb_u64(&f);
        else if (f.number == 2)
            b->bound = pb_f64(&f);
        else if (f.number == 3)
            b->exemplar = f.bytes;
        else if (f.number == 4)
            count_float = pb_f64(&f);
    }

    if (count_float > 0)
        b->count = count_float;
    return !r.failed || fail_malformed(err);
}

static bool read_bucket(struct expfmt_proto *m, struct str message, bool *infinite, struct err *err)
{
    struct raw_bucket b;
    if (!read_raw_bucket(message, &b, err))
        return false;
    struct item *i = push_item(m, STR("_bucket"), b.count);
    i->extra = STR("le");
    i->extra_value = bound_text(m, b.bound);
    if (b.exemplar.p)
        set_exemplar(m, i, b.exemplar);
    *infinite |= isinf(b.bound) && b.bound > 0;
    return true;
}

/* Adds the _count, _sum and _bucket series, including a +Inf bucket if the message has none. */
static bool push_classic(struct expfmt_proto *m, const struct raw_histogram *h, struct err *err)
{
    double count = h->count_float > 0 ? h->count_float : (double)h->count;
    bool infinite = false;
    push_item(m, STR("_count"), count);
    push_item(m, STR("_sum"), h->sum);

    for (size_t i = 0; i < h->buckets_count; i++) {
        if (!read_bucket(m, h->buckets[i], &infinite, err))
            return false;
    }

    if (!infinite) {
        struct item *i = push_item(m, STR("_bucket"), count);
        i->extra = STR("le");
        i->extra_value = STR("+Inf");
    }
    return true;
}

/* Adds the item for m->ih or m->fh. A histogram without exemplars of its own uses those of its
 * classic buckets. */
static bool push_native(struct expfmt_proto *m, const struct raw_histogram *h, struct err *err)
{
    struct item *i = push_item(m, STR_EMPTY, 0);
    m->ih.hint = m->fh.hint = m->type == PB_GAUGE_HISTOGRAM ? RESET_GAUGE : RESET_UNKNOWN;
    i->kind = ITEM_NATIVE;
    i->exemplars = h->exemplars;
    i->exemplars_count = h->exemplars_count;

    for (size_t k = 0; h->exemplars_count == 0 && k < h->buckets_count; k++) {
        struct raw_bucket b;
        if (!read_raw_bucket(h->buckets[k], &b, err))
            return false;
        if (b.exemplar.p)
            /* raw_init() reserved one exemplar per bucket. */
            h->exemplars[i->exemplars_count++] = b.exemplar;
    }
    return true;
}

/* Adds the classic histogram as a native one with custom buckets. Fails if its counts are
 * inconsistent. */
static bool push_converted(struct expfmt_proto *m, const struct raw_histogram *h, struct err *err)
{
    struct classic c = { 0 };
    const struct int_histogram *ih;
    const struct float_histogram *fh;
    classic_count(&c, h->count_float != 0 ? h->count_float : (double)h->count);
    c.sum = h->sum;

    struct raw_bucket b;
    size_t read = 0;
    for (; read < h->buckets_count && read_raw_bucket(h->buckets[read], &b, err); read++)
        classic_bucket(&c, b.bound, b.count);

    bool ok = classic_convert(&c, &m->metric_memory, &ih, &fh);
    classic_deinit(&c);
    if (read < h->buckets_count)
        return false;
    if (!ok)
        return err_set(err, ERR_INVALID, "count mismatch");

    m->native_is_float = fh != NULL;
    if (fh)
        m->fh = *fh;
    else
        m->ih = *ih;
    return push_native(m, h, err);
}

static bool read_histogram(struct expfmt_proto *m, struct str message, struct err *err)
{
    struct raw_histogram h;
    if (!read_raw(message, &m->metric_memory, &h, err))
        return false;

    bool native = m->native && is_native(&h);
    if (native)
        make_native(m, &h);
    if (native && !push_native(m, &h, err))
        return false;
    if (native && !(m->keep_classic && h.buckets_count > 0))
        return true;

    bool convert = m->to_nhcb && !native;
    return ((convert && !m->keep_classic) || push_classic(m, &h, err)) &&
           (!convert || push_converted(m, &h, err));
}

static bool read_pair(struct str message, struct label *l)
{
    struct pb_reader r;
    struct pb_field f;
    *l = (struct label){ STR_EMPTY, STR_EMPTY };
    pb_reader_init(&r, message);
    while (pb_next(&r, &f)) {
        if (f.number == 1)
            l->name = f.bytes;
        else if (f.number == 2)
            l->value = f.bytes;
    }
    return !r.failed;
}

/* Decodes a Metric message into m->labels and m->items. */
static bool read_metric(struct expfmt_proto *m, struct str message, struct err *err)
{
    static const uint32_t body_of[] = {
        [PB_COUNTER] = 3, [PB_GAUGE] = 2,     [PB_SUMMARY] = 4,
        [PB_UNTYPED] = 5, [PB_HISTOGRAM] = 7, [PB_GAUGE_HISTOGRAM] = 7
    };
    struct pb_reader r;
    struct pb_field f;
    struct str body = STR_EMPTY;
    bool ok = true;

    if (m->type >= ARRAY_LEN(body_of))
        return err_set(err, ERR_INVALID, "unknown metric type %llu", (unsigned long long)m->type);

    arena_reset(&m->metric_memory);
    m->items_count = m->item_at = m->labels_count = 0;
    m->has_t = false;
    m->labels = arena_alloc_array(&m->metric_memory, pb_count(message, 1), sizeof *m->labels);

    pb_reader_init(&r, message);
    while (ok && pb_next(&r, &f)) {
        if (f.number == 1) {
            ok = read_pair(f.bytes, &m->labels[m->labels_count++]);
        } else if (f.number == 6) {
            m->has_t = pb_i64(&f) != 0;
            m->t = pb_i64(&f);
        } else if (f.number == body_of[m->type]) {
            body = f.bytes;
        }
    }
    if (!ok || r.failed)
        return fail_malformed(err);

    m->unsearched = body;
    m->start = 0;
    switch (m->type) {
    case PB_COUNTER:
        return read_simple(m, body, true, err);
    case PB_SUMMARY:
        return read_summary(m, body, err);
    case PB_HISTOGRAM:
    case PB_GAUGE_HISTOGRAM:
        return read_histogram(m, body, err);
    default:
        return read_simple(m, body, false, err);
    }
}

/* Converts a Timestamp message to milliseconds. The arithmetic is unsigned, so corrupt values wrap
 * around. */
static int64_t read_time_ms(struct str message)
{
    struct pb_field f[3];
    (void)pb_last_fields(message, f, ARRAY_LEN(f));
    return (int64_t)(pb_u64(&f[1]) * 1000 + (uint64_t)(pb_i64(&f[2]) / 1000000));
}

int64_t proto_start(struct expfmt_parser *p)
{
    static const uint32_t field_of[] = {
        [PB_COUNTER] = 3, [PB_SUMMARY] = 4, [PB_HISTOGRAM] = 15, [PB_GAUGE_HISTOGRAM] = 15
    };
    struct expfmt_proto *m = p->proto;
    struct pb_reader r;
    struct pb_field f;

    pb_reader_init(&r, m->unsearched);
    m->unsearched = STR_EMPTY;
    while (pb_next(&r, &f))
        if (f.number == field_of[m->type])
            m->start = read_time_ms(f.bytes);
    return m->start;
}

/* ---- entries ---- */

/* Builds the cache key of an item in scratch and sets p->series. */
static void make_series(struct expfmt_parser *p, const struct expfmt_proto *m, const struct item *i)
{
    struct buf *b = &p->scratch;
    buf_reset(b);
    buf_byte(b, i->kind == ITEM_NATIVE ? 'n' : 's');
    buf_str(b, m->name);
    buf_str(b, i->suffix);

    for (size_t k = 0; k < m->labels_count; k++) {
        buf_byte(b, '\xff');
        buf_str(b, m->labels[k].name);
        buf_byte(b, '\xff');
        buf_str(b, m->labels[k].value);
    }

    buf_byte(b, '\xff');
    buf_str(b, i->extra_value);
    if (p->type_and_unit)
        buf_printf(b, "\xff%d%.*s", (int)p->type, STR_ARG(p->unit));
    p->series = buf_view(b);
}

static bool read_exemplar(struct expfmt_parser *p, struct str message)
{
    struct pb_field f[4];
    bool valid = pb_last_fields(message, f, ARRAY_LEN(f));
    p->has_exemplar = true;
    p->exemplar_labels = message; /* The labels are decoded on demand. */
    p->exemplar_value = pb_f64(&f[2]);
    p->exemplar_has_t = f[3].number != 0;
    p->exemplar_t = read_time_ms(f[3].bytes);
    return valid;
}

bool proto_next_exemplar(struct expfmt_parser *p)
{
    struct expfmt_proto *m = p->proto;
    const struct item *i = &m->items[m->item_at - 1];
    while (m->exemplar_at < i->exemplars_count) {
        bool good = read_exemplar(p, i->exemplars[m->exemplar_at++]);

        /* An exemplar of a native histogram must have a timestamp. */
        if (good && (i->kind == ITEM_VALUE || p->exemplar_has_t))
            return true;
    }
    p->has_exemplar = false;
    return false;
}

static void emit_item(struct expfmt_parser *p, struct expfmt_proto *m, enum expfmt_entry *entry)
{
    const struct item *i = &m->items[m->item_at++];
    *entry = i->kind == ITEM_NATIVE ? EXPFMT_HISTOGRAM : EXPFMT_SERIES;
    make_series(p, m, i);
    p->value = i->value != i->value ? normal_nan() : i->value;
    p->has_t = m->has_t;
    p->t = m->t;

    if (i->kind == ITEM_NATIVE && m->native_is_float)
        p->fh = &m->fh;
    else if (i->kind == ITEM_NATIVE)
        p->h = &m->ih;

    m->exemplar_at = 0;
    proto_next_exemplar(p);
}

/* Returns the next of the family's HELP, TYPE and UNIT entries, which precede its metrics. Returns
 * false if none remains. */
static bool emit_metadata(struct expfmt_parser *p, struct expfmt_proto *m, enum expfmt_entry *entry)
{
    p->family = m->name;
    while (m->stage != STAGE_METRICS) {
        enum proto_stage stage = m->stage;
        m->stage = (enum proto_stage)(stage + 1);
        if (stage == STAGE_HELP && m->help.n) {
            *entry = EXPFMT_HELP;
            p->meta = m->help;
            return true;
        }
        if (stage == STAGE_TYPE) {
            *entry = EXPFMT_TYPE;
            p->type = type_of(m);
            p->unit = m->unit;
            return true;
        }
        if (stage == STAGE_UNIT && m->unit.n) {
            *entry = EXPFMT_UNIT;
            p->meta = m->unit;
            return true;
        }
    }
    return false;
}

bool proto_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    struct expfmt_proto *m = get_state(p);
    for (;;) {
        bool more;
        if (m->open && emit_metadata(p, m, entry))
            return true;
        if (m->item_at < m->items_count) {
            emit_item(p, m, entry);
            return true;
        }

        if (m->at < m->metrics_count) {
            if (!read_metric(m, m->metrics[m->at++], err))
                return false;
            continue;
        }

        if (!next_family(p, m, &more, err))
            return false;
        if (!more) {
            *entry = EXPFMT_END;
            return true;
        }
        if (m->open && !label_name_is_utf8(m->name))
            return err_set(err, ERR_INVALID, "invalid metric name: %.*s", STR_ARG(m->name));
    }
}

/* ---- labels ---- */

struct labels proto_labels(struct expfmt_parser *p, struct arena *a, bool *duplicate)
{
    const struct expfmt_proto *m = p->proto;
    const struct item *i = &m->items[m->item_at - 1];
    struct label *v = arena_alloc_array(a, m->labels_count + 2, sizeof *v);
    size_t n = 0;
    v[n++] = (struct label){ STR("__name__"),
                             arena_printf(a, "%.*s%.*s", STR_ARG(m->name), STR_ARG(i->suffix)) };

    for (size_t k = 0; k < m->labels_count; k++) {
        if (m->labels[k].value.n || p->keep_empty)
            v[n++] = m->labels[k];
    }

    if (i->extra.n)
        v[n++] = (struct label){ i->extra, arena_str(a, i->extra_value) };
    return expfmt_sorted(v, n, duplicate);
}

bool proto_exemplar(struct expfmt_parser *p, struct arena *a, struct labels *out, struct err *err)
{
    struct pb_reader r;
    struct pb_field f;
    bool duplicate, ok = true;
    size_t n = 0;
    struct label *v = arena_alloc_array(a, p->exemplar_labels.n / 2, sizeof *v);

    pb_reader_init(&r, p->exemplar_labels);
    while (ok && pb_next(&r, &f)) {
        if (f.number == 1)
            ok = read_pair(f.bytes, &v[n++]);
    }

    if (!ok || r.failed)
        return fail_malformed(err);
    *out = expfmt_sorted(v, n, &duplicate);
    return true;
}
