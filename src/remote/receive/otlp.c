/* OTLP metrics become series: resource and scope give labels to all that is in them, each data point makes one series or, of classic
 * histograms and summaries, several. A request is kept whole or not at all, but for new series that the store has no memory for.
 *
 * OT1  Names of attributes point into the message, unless they are no UTF-8. Texts that were made live in t->arena: the request's, within a point its own.
 * OT2  The batch is not partial while the request is walked, so in_batch_problem() is false, and ends the walk. */
#include "base/base64.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "model/sample.h"
#include "remote/receive/batch_int.h"
#include "remote/receive/otlp_int.h"
#include "remote/receive/receiver_int.h"
#include "wire/pb.h"

#include <math.h>

#define EXEMPLAR_RUNES  128
#define EXEMPLARS_MAX   1024 /* of a point */
#define ZERO_THRESHOLD  1e-128
#define LOOKBACK_MS     (5 * 60 * 1000)
#define INFOS_MAX       10000 /* of a resource: 17 days, if its points are so far apart */
#define FLAG_NO_VALUE   1
#define TEMPORALITY_DELTA 1
#define TEMPORALITY_CUMULATIVE 2

/* Where a kind of metric has what: field numbers of opentelemetry-proto. */
struct kind {
    uint32_t field; /* of Metric */
    uint32_t attributes, flags, exemplars; /* of its data points */
    enum series_type type;
};
static const struct kind kinds[] = {
    [OTLP_GAUGE] = { 5, 7, 8, 0, SERIES_GAUGE },
    [OTLP_SUM] = { 7, 7, 8, 5, SERIES_GAUGE },
    [OTLP_COUNTER] = { 7, 7, 8, 5, SERIES_COUNTER },
    [OTLP_HISTOGRAM] = { 9, 9, 10, 8, SERIES_TYPE_HISTOGRAM },
    [OTLP_EXPONENTIAL] = { 10, 1, 10, 11, SERIES_TYPE_HISTOGRAM },
    [OTLP_SUMMARY] = { 11, 7, 8, 0, SERIES_SUMMARY },
};

struct taking {
    const struct otlp_settings *s;
    const struct otlp_config *c;
    struct arena *arena;
    struct in_batch in;
    struct str job, instance;                /* of the resource */
    struct label_set promoted, scope, all, one; /* all: of a data point; one: of one of its series */
    struct map64 infos; /* target_info that was written: labels and time */
    uint64_t first_ns, last_ns;

    /* the metric */
    enum otlp_kind kind;
    bool delta, described;
    struct str name;
    struct series_metadata metadata;
};

struct point {
    struct str message;
    int64_t t, start;
    bool no_value, has_sum;
    double sum, value;
    uint64_t count;
};

static bool wrong(struct taking *t, const struct err *err)
{
    return in_batch_problem(&t->in, 400, "%s", err->text);
}

static bool damaged(struct taking *t)
{
    return in_batch_problem(&t->in, 400, "proto: illegal wireType or unexpected EOF");
}

/* True: only this series is left out. */
static bool refused(struct taking *t, enum append_status status, struct labels ls)
{
    bool go_on = in_batch_refused(&t->in, status, ls);
    t->in.partial = false; /* OT2 */
    return go_on;
}

/* ---- attributes ---- */

/* Senders cut long texts within a character, and pass on whatever a path or a command line had. */
static struct str valid_text(struct taking *t, struct str s)
{
    struct buf b = { 0 };
    if (utf8_valid(s))
        return s;
    utf8_append_valid(&b, s);
    return arena_str_take(t->arena, &b);
}

static struct label attribute_of(struct taking *t, struct str message)
{
    struct label l = { STR_EMPTY, STR_EMPTY };
    struct buf text = { 0 };
    struct pb_reader pb;
    struct pb_field f;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_LEN)
            l.name = valid_text(t, f.bytes);
        else if (f.number == 2 && f.type == PB_LEN) {
            buf_reset(&text);
            otlp_value_text(&text, f.bytes);
        }
    }
    l.value = valid_text(t, arena_str_take(t->arena, &text));
    return l;
}

/* The order of equal names is that of the message. */
static int by_name(const void *a, const void *b)
{
    const struct label *x = a, *y = b;
    int order = str_cmp(x->name, y->name);
    return order ? order : x->name.p < y->name.p ? -1 : x->name.p > y->name.p;
}

/* The attributes that stand in field `number`, in their order; false: too many, or too large. */
static bool read_attributes(struct taking *t, struct str message, uint32_t number, struct label **v, size_t *n)
{
    struct pb_reader pb;
    struct str one;
    size_t count = 0;
    pb_reader_init(&pb, message);
    for (; pb_next_bytes(&pb, number, &one); count++)
        if (one.n > REMOTE_LABEL_BYTES_MAX)
            return in_batch_problem(&t->in, 400, "attribute too large: %zu bytes, the limit is %zu", one.n, REMOTE_LABEL_BYTES_MAX);
    if (pb.failed)
        return damaged(t);
    if (count > LABEL_SET_MAX)
        return in_batch_problem(&t->in, 400, "more than %d attributes", LABEL_SET_MAX);
    if (!in_batch_spend(&t->in, (count + 1) * COST_ITEM))
        return false;
    *v = arena_alloc_array(t->arena, count, sizeof **v);
    *n = 0;
    pb_reader_init(&pb, message);
    while (pb_next_bytes(&pb, number, &one))
        (*v)[(*n)++] = attribute_of(t, one);
    return true;
}

static const struct label *attribute(const struct label *v, size_t n, struct str name)
{
    for (size_t i = 0; i < n; i++)
        if (str_eq(v[i].name, name))
            return &v[i];
    return NULL;
}

static bool label_name(struct taking *t, struct str name, struct str *out)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    bool ok = otlp_label_name(&b, t->c, name, &err);
    *out = arena_str_take(t->arena, &b);
    return ok || wrong(t, &err);
}

/* Attributes, which are sorted for it, as labels. Those that become equal are put together. */
static bool add_attributes(struct taking *t, struct label_set *s, struct label *v, size_t n, bool (*skip)(struct taking *, struct str))
{
    mem_sort(v, n, sizeof *v, by_name);
    for (size_t i = 0; i < n; i++) {
        struct str name, value = v[i].value;
        if (skip(t, v[i].name))
            continue;
        if (!otlp_escapes(t->c->translation)) {
            if (value.n)
                label_set_insert(s, s->n, v[i].name, value);
            continue;
        }
        if (!label_name(t, v[i].name, &name))
            return false;
        struct str before = label_set_get(s, name);
        if (!in_batch_spend(&t->in, before.n))
            return false;
        label_set_put(s, name, before.n ? arena_printf(t->arena, "%.*s;%.*s", STR_ARG(before), STR_ARG(value)) : value);
    }
    return true;
}

static bool is_name(struct taking *t, struct str attribute_name)
{
    (void)t;
    return str_eq(attribute_name, STR("__name__"));
}

/* What job and instance are made of. */
static bool names_service(struct str name)
{
    return str_eq(name, STR("service.namespace")) || str_eq(name, STR("service.name")) || str_eq(name, STR("service.instance.id"));
}

static bool is_identity(struct taking *t, struct str name)
{
    return !t->c->keep_identifying_resource_attributes && names_service(name);
}

/* What all series of the resource have. */
static void add_common(struct taking *t, struct label_set *s)
{
    if (t->job.n)
        label_set_put(s, STR("job"), t->job);
    if (t->instance.n)
        label_set_put(s, STR("instance"), t->instance);
}

/* ---- series ---- */

static bool ready(struct taking *t, struct label_set *s, struct labels *out)
{
    *out = (struct labels){ s->v, s->n };
    if (!in_batch_spend_labels(&t->in, *out))
        return false;
    if (s->n == LABEL_SET_MAX)
        return in_batch_problem(&t->in, 400, "more than %d labels in one series", LABEL_SET_MAX);
    for (size_t i = 1; i < s->n; i++)
        if (str_eq(s->v[i].name, s->v[i - 1].name))
            return in_batch_problem(&t->in, 400, "label name \"%.*s\" is not unique: invalid sample", STR_ARG(s->v[i].name));
    return series_labels_valid(*out) || in_batch_problem(&t->in, 400, "invalid metric name or labels");
}

/* What follows a sample. One series of a family tells what it means. */
static bool appended(struct taking *t, enum append_status status, series_ref ref, struct labels series, const struct exemplar *v, size_t n)
{
    if (status != APPEND_OK)
        return refused(t, status, series);
    if (!t->described)
        append_metadata(t->in.appender, ref, &t->metadata);
    t->described = true;
    for (size_t i = 0; i < n; i++) {
        if (!in_batch_spend_exemplar(&t->in, series))
            return false;
        t->in.written[WRITE_EXEMPLARS] += append_exemplar(t->in.appender, ref, &v[i]) == APPEND_OK;
    }
    return true;
}

static bool append(struct taking *t, struct label_set *s, const struct point *p, double v, const struct exemplar *exemplars, size_t n)
{
    struct labels ls;
    series_ref ref = 0;
    if (!ready(t, s, &ls))
        return false;
    enum append_status status = in_batch_sample(&t->in, &ref, &ls, p->start, p->t, p->no_value ? stale_nan() : v);
    return appended(t, status, ref, ls, exemplars, n);
}

static bool append_native(struct taking *t, const struct point *p, struct int_histogram *h, const struct exemplar *exemplars, size_t n)
{
    struct labels ls;
    series_ref ref = 0;
    struct histogram_message m = { .t = p->t, .start = p->start, .h = *h };
    if (p->no_value)
        m.h = (struct int_histogram){ .schema = h->schema, .sum = stale_nan(), .custom_values = h->custom_values,
                                      .custom_values_count = h->custom_values_count };
    if (!ready(t, &t->all, &ls))
        return false;
    enum append_status status = in_batch_histogram(&t->in, &ref, &ls, &m);
    return appended(t, status, ref, ls, exemplars, n);
}

/* The series of a point whose name has an ending, and perhaps a label more. */
static struct label_set *variant(struct taking *t, const char *ending, struct str name, struct str value)
{
    label_set_copy(&t->one, &t->all);
    label_set_put(&t->one, STR("__name__"), arena_printf(t->arena, "%.*s%s", STR_ARG(t->name), ending));
    if (name.n)
        label_set_put(&t->one, name, value);
    return &t->one;
}

static struct str number_text(struct taking *t, double v)
{
    struct buf b = { 0 };
    num_write_f64(&b, v, 'f', -1);
    return arena_str_take(t->arena, &b);
}

/* ---- exemplars ---- */

static struct str hex_text(struct taking *t, struct str id)
{
    struct buf b = { 0 };
    bool empty = true;
    for (size_t i = 0; i < id.n; i++)
        empty = empty && id.p[i] == 0;
    if (!empty)
        hex_encode(id, &b);
    return arena_str_take(t->arena, &b);
}

static bool read_exemplar(struct taking *t, struct str message, struct exemplar *e)
{
    struct label *v, ids[2];
    size_t n, ids_count = 0, runes = 0;
    struct pb_reader pb;
    struct pb_field f;
    if (!read_attributes(t, message, 7, &v, &n))
        return false;
    *e = (struct exemplar){ .has_t = true };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 2)
            e->t = (int64_t)(f.value / 1000000);
        else if (f.number == 3)
            e->value = pb_f64(&f);
        else if (f.number == 6)
            e->value = (double)pb_i64(&f);
        else if ((f.number == 4 || f.number == 5) && f.type == PB_LEN && ids_count < 2)
            ids[ids_count++] = (struct label){ f.number == 4 ? STR("span_id") : STR("trace_id"), hex_text(t, f.bytes) };
    }
    for (size_t i = 0; i < ids_count; i++)
        runes += ids[i].value.n ? ids[i].name.n + ids[i].value.n : 0;
    for (size_t i = 0; i < n; i++)
        runes += utf8_count(v[i].name) + utf8_count(v[i].value);
    n = runes <= EXEMPLAR_RUNES ? n : 0;
    struct label *all = arena_alloc_array(t->arena, n + ids_count, sizeof *all);
    memcpy(all, v, n * sizeof *all);
    memcpy(all + n, ids, ids_count * sizeof *all);
    e->labels = labels_normalize(all, n + ids_count);
    return true;
}

static bool read_exemplars(struct taking *t, const struct point *p, struct exemplar **out, size_t *n)
{
    const uint32_t number = kinds[t->kind].exemplars;
    struct pb_reader pb;
    struct str one;
    size_t capacity = *n = 0;
    *out = ARENA_NEW(t->arena, struct exemplar);
    pb_reader_init(&pb, p->message);
    while (number && *n < EXEMPLARS_MAX && pb_next_bytes(&pb, number, &one)) {
        ARENA_RESERVE(t->arena, *out, capacity, *n + 1);
        if (!read_exemplar(t, one, &(*out)[(*n)++]))
            return false;
    }
    return true;
}

/* ---- lists of numbers ---- */

struct numbers { /* 64 bits each, as the message has them */
    uint64_t *v;
    size_t n;
};

/* Field `number`, packed or not; `fixed`: eight bytes each, else varints. */
static bool read_numbers(struct taking *t, struct str message, uint32_t number, bool fixed, struct numbers *out)
{
    for (int pass = 0; pass < 2; pass++) {
        struct pb_reader pb;
        struct pb_field f;
        bool failed = false;
        out->n = 0;
        pb_reader_init(&pb, message);
        while (pb_next(&pb, &f)) {
            if (f.number != number)
                continue;
            if (f.type != PB_LEN) {
                if (pass)
                    out->v[out->n] = f.value;
                out->n++;
                continue;
            }
            for (uint64_t v = 0; fixed ? f.bytes.n >= 8 : pb_packed_varint(&f.bytes, &v, &failed); out->n++) {
                v = fixed ? get_le64(f.bytes.p) : v;
                f.bytes = fixed ? str_from(f.bytes, 8) : f.bytes;
                if (pass)
                    out->v[out->n] = v;
            }
        }
        if (pb.failed || failed)
            return damaged(t);
        if (out->n > REMOTE_BUCKETS_MAX)
            return in_batch_problem(&t->in, 400, "more than %d buckets in one histogram", REMOTE_BUCKETS_MAX);
        if (pass == 0)
            out->v = arena_alloc_array(t->arena, out->n, sizeof *out->v);
    }
    return true;
}

/* ---- data points ---- */

static bool take_number(struct taking *t, const struct point *p)
{
    struct exemplar *exemplars;
    size_t n;
    label_set_put(&t->all, STR("__name__"), t->name);
    return read_exemplars(t, p, &exemplars, &n) && append(t, &t->all, p, p->value, exemplars, n);
}

static bool take_classic(struct taking *t, const struct point *p, const struct numbers *counts, const struct numbers *bounds)
{
    struct exemplar *exemplars;
    size_t n, next = 0;
    uint64_t sum = 0;
    if (!read_exemplars(t, p, &exemplars, &n) ||
        (p->has_sum && !append(t, variant(t, "_sum", STR_EMPTY, STR_EMPTY), p, p->sum, NULL, 0)) ||
        !append(t, variant(t, "_count", STR_EMPTY, STR_EMPTY), p, (double)p->count, NULL, 0))
        return false;
    for (size_t i = 0; i < bounds->n && i < counts->n; i++) {
        double bound = f64_from_bits(bounds->v[i]);
        size_t from = next;
        sum += counts->v[i];
        while (next < n && !(exemplars[next].value > bound))
            next++;
        if (!append(t, variant(t, "_bucket", STR("le"), number_text(t, bound)), p, (double)sum, exemplars + from, next - from))
            return false;
    }
    return append(t, variant(t, "_bucket", STR("le"), STR("+Inf")), p, (double)p->count, exemplars + next, n - next);
}

static enum counter_reset_hint hint_of(const struct taking *t)
{
    return t->delta ? RESET_GAUGE : RESET_UNKNOWN;
}

static bool take_histogram(struct taking *t, const struct point *p)
{
    struct numbers counts, bounds;
    struct exemplar *exemplars;
    size_t n, empty = 0;
    if (!read_numbers(t, p->message, 6, true, &counts) || !read_numbers(t, p->message, 7, true, &bounds))
        return false;
    if (!t->c->convert_histograms_to_nhcb)
        return take_classic(t, p, &counts, &bounds);
    while (empty < counts.n && counts.v[empty] == 0)
        empty++;
    double *custom = arena_alloc_array(t->arena, bounds.n, sizeof *custom);
    memcpy(custom, bounds.v, bounds.n * sizeof *custom);
    struct int_histogram h = { .hint = hint_of(t), .schema = HISTOGRAM_SCHEMA_CUSTOM, .count = p->count, .sum = p->sum,
                               .custom_values = custom, .custom_values_count = bounds.n };
    h.positive = otlp_buckets(t->arena, counts.v + empty, counts.n - empty, (int32_t)empty, 0, false);
    label_set_put(&t->all, STR("__name__"), t->name);
    return read_exemplars(t, p, &exemplars, &n) && append_native(t, p, &h, exemplars, n);
}

static bool take_side(struct taking *t, struct str side, int32_t down, struct int_side *out)
{
    struct numbers counts;
    struct pb_reader pb;
    struct pb_field f;
    int32_t offset = 0;
    pb_reader_init(&pb, side);
    while (pb_next(&pb, &f))
        offset = f.number == 1 && f.type == PB_VARINT ? (int32_t)pb_s64(&f) : offset;
    if (!read_numbers(t, side, 2, false, &counts))
        return false;
    *out = otlp_buckets(t->arena, counts.v, counts.n, offset, down, true);
    return true;
}

static bool take_exponential(struct taking *t, const struct point *p)
{
    struct int_histogram h = { .hint = hint_of(t), .count = p->count, .sum = p->sum, .zero_threshold = ZERO_THRESHOLD };
    struct str positive = STR_EMPTY, negative = STR_EMPTY;
    struct exemplar *exemplars;
    struct pb_reader pb;
    struct pb_field f;
    size_t n;
    pb_reader_init(&pb, p->message);
    while (pb_next(&pb, &f)) {
        h.schema = f.number == 6 && f.type == PB_VARINT ? (int32_t)pb_s64(&f) : h.schema;
        h.zero_count = f.number == 7 ? f.value : h.zero_count;
        positive = f.number == 8 ? f.bytes : positive;
        negative = f.number == 9 ? f.bytes : negative;
    }
    if (h.schema < HISTOGRAM_SCHEMA_MIN)
        return in_batch_problem(&t->in, 400, "cannot convert exponential to native histogram. Scale must be >= %d, was %d",
                                HISTOGRAM_SCHEMA_MIN, h.schema);
    int32_t down = h.schema > HISTOGRAM_SCHEMA_MAX ? h.schema - HISTOGRAM_SCHEMA_MAX : 0;
    h.schema -= down;
    label_set_put(&t->all, STR("__name__"), t->name);
    return take_side(t, positive, down, &h.positive) && take_side(t, negative, down, &h.negative) &&
           read_exemplars(t, p, &exemplars, &n) && append_native(t, p, &h, exemplars, n);
}

static bool take_summary(struct taking *t, const struct point *p)
{
    struct pb_reader pb;
    struct pb_field f[3];
    struct str one;
    if (!append(t, variant(t, "_sum", STR_EMPTY, STR_EMPTY), p, p->sum, NULL, 0) ||
        !append(t, variant(t, "_count", STR_EMPTY, STR_EMPTY), p, (double)p->count, NULL, 0))
        return false;
    pb_reader_init(&pb, p->message);
    while (pb_next_bytes(&pb, 6, &one)) {
        pb_last_fields(one, f, ARRAY_LEN(f));
        if (!append(t, variant(t, "", STR("quantile"), number_text(t, pb_f64(&f[1]))), p, pb_f64(&f[2]), NULL, 0))
            return false;
    }
    return true;
}

/* ---- metrics ---- */

static bool point_labels(struct taking *t, const struct point *p)
{
    struct label *v;
    size_t n;
    t->all.n = 0;
    if (!read_attributes(t, p->message, kinds[t->kind].attributes, &v, &n) || !add_attributes(t, &t->all, v, n, is_name))
        return false;
    label_set_merge(&t->all, &t->promoted, false);
    add_common(t, &t->all);
    label_set_merge(&t->all, &t->scope, true);
    if (t->s->type_and_unit && t->metadata.type != SERIES_UNKNOWN)
        label_set_put(&t->all, STR("__type__"), series_type_text(t->metadata.type));
    if (t->s->type_and_unit && t->metadata.unit.n)
        label_set_put(&t->all, STR("__unit__"), t->metadata.unit);
    return true;
}

static bool take_point(struct taking *t, struct str message)
{
    const struct kind *k = &kinds[t->kind];
    bool is_number = t->kind <= OTLP_COUNTER;
    struct point p = { .message = message };
    struct pb_reader pb;
    struct pb_field f;
    uint64_t ns = 0;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 3 && f.type == PB_I64)
            ns = f.value;
        else if (f.number == 2 && f.type == PB_I64)
            p.start = (int64_t)(f.value / 1000000);
        else if (f.number == k->flags && f.type == PB_VARINT)
            p.no_value = f.value & FLAG_NO_VALUE;
        else if (f.number == 4 && f.type == PB_I64 && is_number)
            p.value = pb_f64(&f);
        else if (f.number == 6 && f.type == PB_I64 && is_number)
            p.value = (double)pb_i64(&f);
        else if (f.number == 4 && f.type == PB_I64)
            p.count = f.value;
        else if (f.number == 5 && f.type == PB_I64 && !is_number) {
            p.sum = pb_f64(&f);
            p.has_sum = true;
        }
    }
    if (pb.failed)
        return damaged(t);
    t->first_ns = ns < t->first_ns ? ns : t->first_ns;
    t->last_ns = ns > t->last_ns ? ns : t->last_ns;
    p.t = (int64_t)(ns / 1000000);
    return point_labels(t, &p) && (is_number                     ? take_number(t, &p)
                                   : t->kind == OTLP_HISTOGRAM   ? take_histogram(t, &p)
                                   : t->kind == OTLP_EXPONENTIAL ? take_exponential(t, &p)
                                                                 : take_summary(t, &p));
}

/* There may be none: senders name instruments that have recorded nothing. */
static bool take_points(struct taking *t, struct str data)
{
    struct pb_reader pb;
    struct str point;
    pb_reader_init(&pb, data);
    while (pb_next_bytes(&pb, 1, &point)) {
        struct arena *kept = t->arena; /* what a point needs goes with it */
        arena_reset(&t->in.scratch);
        t->arena = &t->in.scratch;
        bool ok = take_point(t, point);
        t->arena = kept;
        if (!ok)
            return false;
    }
    return !pb.failed || damaged(t);
}

/* What kind it is, from the field that its data stand in; false: none that is known. */
static bool kind_of(struct taking *t, const struct pb_field *data, uint64_t *temporality)
{
    struct pb_reader pb;
    struct pb_field f;
    bool monotonic = false;
    size_t i = 0;
    while (i < ARRAY_LEN(kinds) && kinds[i].field != data->number)
        i++;
    if (i == ARRAY_LEN(kinds) || data->type != PB_LEN)
        return false;
    t->kind = (enum otlp_kind)i;
    *temporality = i == OTLP_GAUGE || i == OTLP_SUMMARY ? TEMPORALITY_CUMULATIVE : 0;
    pb_reader_init(&pb, data->bytes);
    while (pb_next(&pb, &f)) {
        if (f.number == 2 && f.type == PB_VARINT && *temporality != TEMPORALITY_CUMULATIVE)
            *temporality = f.value;
        else if (f.number == 3 && f.type == PB_VARINT)
            monotonic = f.value;
    }
    if (i == OTLP_SUM && monotonic)
        t->kind = OTLP_COUNTER;
    return true;
}

static bool name_metric(struct taking *t, struct str name, struct str unit, struct str help)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    bool ok = otlp_metric_name(&b, t->c->translation, name, unit, t->kind, &err);
    t->name = valid_text(t, arena_str(t->arena, buf_view(&b)));
    buf_reset(&b);
    otlp_unit_name(&b, unit);
    t->metadata = (struct series_metadata){ t->delta ? SERIES_UNKNOWN : kinds[t->kind].type, arena_str(t->arena, buf_view(&b)), help };
    t->described = false;
    buf_deinit(&b);
    return ok || wrong(t, &err);
}

static bool take_metric(struct taking *t, struct str message)
{
    struct str name = STR_EMPTY, unit = STR_EMPTY, help = STR_EMPTY;
    struct pb_reader pb;
    struct pb_field f, data = { 0 };
    uint64_t temporality;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        name = f.number == 1 ? f.bytes : name;
        help = f.number == 2 ? f.bytes : help;
        unit = f.number == 3 ? f.bytes : unit;
        data = f.number >= 5 && f.number <= 11 ? f : data;
    }
    if (pb.failed)
        return damaged(t);
    if (!kind_of(t, &data, &temporality))
        return in_batch_problem(&t->in, 400, "could not get aggregation temporality for %.*s as it has unsupported metric type Empty",
                                STR_ARG(name));
    t->delta = temporality == TEMPORALITY_DELTA;
    if (temporality != TEMPORALITY_CUMULATIVE && !(t->delta && t->s->delta))
        return in_batch_problem(&t->in, 400, "invalid temporality and type combination for metric \"%.*s\"", STR_ARG(name));
    return name_metric(t, name, unit, valid_text(t, help)) && take_points(t, data.bytes);
}

/* ---- scopes ---- */

static bool take_scope_labels(struct taking *t, struct str scope, struct str schema)
{
    struct pb_field f[3];
    struct str made;
    struct label *v;
    size_t n;
    pb_last_fields(scope, f, ARRAY_LEN(f));
    const struct str name = f[1].bytes, version = f[2].bytes;
    t->scope.n = 0;
    if (!t->c->promote_scope_metadata || name.n == 0)
        return true;
    if (!read_attributes(t, scope, 3, &v, &n))
        return false;
    for (size_t i = 0; i < n; i++) {
        if (!label_name(t, arena_printf(t->arena, "otel_scope_%.*s", STR_ARG(v[i].name)), &made))
            return false;
        label_set_put(&t->scope, made, v[i].value);
    }
    label_set_put(&t->scope, STR("otel_scope_name"), valid_text(t, name));
    label_set_put(&t->scope, STR("otel_scope_version"), valid_text(t, version));
    label_set_put(&t->scope, STR("otel_scope_schema_url"), valid_text(t, schema));
    return true;
}

static bool take_scope(struct taking *t, struct str message)
{
    struct pb_reader pb;
    struct pb_field f[4];
    struct str metric;
    if (!pb_last_fields(message, f, ARRAY_LEN(f)))
        return damaged(t);
    if (!take_scope_labels(t, f[1].bytes, f[3].bytes))
        return false;
    pb_reader_init(&pb, message);
    while (pb_next_bytes(&pb, 2, &metric))
        if (!take_metric(t, metric))
            return false;
    return true;
}

/* ---- resources ---- */

static bool is_promoted(const struct otlp_config *c, struct str name)
{
    const struct str_list *l = c->promote_all_resource_attributes ? &c->ignore_resource_attributes : &c->promote_resource_attributes;
    for (size_t i = 0; i < l->n; i++)
        if (str_eq(l->v[i], name))
            return !c->promote_all_resource_attributes;
    return c->promote_all_resource_attributes;
}

static bool take_resource_labels(struct taking *t, const struct label *v, size_t n)
{
    const struct label *service = attribute(v, n, STR("service.name")), *space = attribute(v, n, STR("service.namespace")),
                       *instance = attribute(v, n, STR("service.instance.id"));
    struct str name;
    t->job = !service ? STR_EMPTY
             : space  ? arena_printf(t->arena, "%.*s/%.*s", STR_ARG(space->value), STR_ARG(service->value))
                      : service->value;
    t->instance = instance ? instance->value : STR_EMPTY;
    t->promoted.n = 0;
    for (size_t i = 0; i < n; i++)
        if (is_promoted(t->c, v[i].name)) {
            if (!label_name(t, v[i].name, &name))
                return false;
            label_set_put(&t->promoted, name, v[i].value);
        }
    return true;
}

/* Once for each time, however many resources of a request are the same. */
static bool append_info(struct taking *t, struct labels ls, uint64_t hash, int64_t at)
{
    series_ref ref = 0;
    if (!in_batch_spend_labels(&t->in, ls))
        return false;
    if (map64_put(&t->infos, hash ^ ((uint64_t)at * 0x9e3779b97f4a7c15u), t))
        return true;
    enum append_status status = in_batch_sample(&t->in, &ref, &ls, 0, at, 1);
    return appended(t, status, ref, ls, NULL, 0);
}

/* target_info has what is not in job and instance, from the first to the last point, so often that a query always finds it. */
static bool add_target_info(struct taking *t, struct label *v, size_t n)
{
    size_t more = n;
    for (size_t i = 0; i < n; i++)
        more -= names_service(v[i].name);
    if (more == 0)
        return true;
    struct labels ls;
    t->one.n = 0;
    if (!add_attributes(t, &t->one, v, n, is_identity))
        return false;
    add_common(t, &t->one);
    label_set_put(&t->one, STR("__name__"), STR("target_info"));
    if (label_set_get(&t->one, STR("job")).n + label_set_get(&t->one, STR("instance")).n == 0)
        return true;
    if (!ready(t, &t->one, &ls))
        return false;
    uint64_t hash = labels_fingerprint(ls), step = (uint64_t)(t->s->lookback_ms ? t->s->lookback_ms : LOOKBACK_MS) * 500000;
    if ((t->last_ns - t->first_ns) / INFOS_MAX > step)
        step = (t->last_ns - t->first_ns) / INFOS_MAX;
    t->metadata = (struct series_metadata){ SERIES_GAUGE, STR_EMPTY, STR("Target metadata") };
    t->described = false;
    for (uint64_t at = t->first_ns; at < t->last_ns; at += step)
        if (!append_info(t, ls, hash, (int64_t)(at / 1000000)))
            return false;
    return append_info(t, ls, hash, (int64_t)(t->last_ns / 1000000));
}

static bool take_resource(struct taking *t, struct str message)
{
    struct str scope;
    struct label *v;
    size_t n;
    struct pb_reader pb;
    struct pb_field f[2];
    if (!pb_last_fields(message, f, ARRAY_LEN(f)))
        return damaged(t);
    t->first_ns = UINT64_MAX;
    t->last_ns = 0;
    if (!read_attributes(t, f[1].bytes, 1, &v, &n) || !take_resource_labels(t, v, n))
        return false;
    pb_reader_init(&pb, message);
    while (pb_next_bytes(&pb, 2, &scope))
        if (!take_scope(t, scope))
            return false;
    return t->first_ns == UINT64_MAX || add_target_info(t, v, n);
}

void receiver_write_otlp(struct receiver *r, const struct otlp_settings *s, struct arena *a, struct str message, wall_ms now,
                         struct write_answer *out)
{
    struct taking t = { .s = s, .c = s->config, .arena = a };
    struct label_set *sets[] = { &t.promoted, &t.scope, &t.all, &t.one };
    struct pb_reader pb;
    struct str resource;
    if (!in_batch_begin(&t.in, receiver_options_of(r), now, false, a, out))
        return;
    for (size_t i = 0; i < ARRAY_LEN(sets); i++)
        sets[i]->v = arena_alloc_array(a, LABEL_SET_MAX, sizeof(struct label));
    pb_reader_init(&pb, message);
    bool whole = true;
    while (whole && pb_next_bytes(&pb, 1, &resource))
        whole = take_resource(&t, resource);
    t.in.partial = pb.failed ? damaged(&t) : whole;
    in_batch_end(&t.in, a, out);
    map64_deinit(&t.infos);
    receiver_count(r, out);
}
