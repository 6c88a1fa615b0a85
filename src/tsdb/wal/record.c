/* Encodes and decodes WAL records.
 *
 * - R1: The decoders do not check each read. The cursor remembers an error, and a body is valid if
 *   the cursor ends exactly at its end without one.
 * - R2: A count in a body is checked against the remaining bytes before memory is allocated for it.
 * - R3: References and timestamps are stored as signed differences from those of the first item of
 *   the batch, which need not be in the record. */
#include "tsdb/wal/record_int.h"

#include "base/mem.h"

enum {
    SLOT_SERIES,
    SLOT_SAMPLES,
    SLOT_HISTOGRAMS,
    SLOT_TOMBSTONES,
    SLOT_EXEMPLARS,
    SLOT_MARKERS,
    SLOT_METADATA
};

/* Returns the array, grown if necessary to hold one more item. */
static void *reserve_item(struct record *r, unsigned slot, void *array, size_t size)
{
    ASSERT(r->n <= r->capacity[slot]);
    if (r->n < r->capacity[slot])
        return array;
    r->capacity[slot] = mem_grow(r->capacity[slot], r->n + 1);
    return mem_realloc_array(array, r->capacity[slot], size);
}

void record_deinit(struct record *r)
{
    mem_free(r->series);
    mem_free(r->samples);
    mem_free(r->histograms);
    mem_free(r->tombstones);
    mem_free(r->exemplars);
    mem_free(r->markers);
    mem_free(r->metadata);
    arena_deinit(&r->arena);
    *r = (struct record){ 0 };
}

/* ---- labels and histograms ---- */

/* Reads the count of items that take at least each_bytes each, and fails the cursor if they cannot
 * fit (R2). */
static size_t read_count(struct cursor *c, size_t each_bytes)
{
    uint64_t count = take_uvarint(c);
    if (count > cursor_left(c) / each_bytes)
        cursor_fail(c);
    return c->bad ? 0 : (size_t)count;
}

void record_put_labels(struct buf *b, struct labels ls)
{
    buf_uvarint(b, ls.n);
    for (size_t i = 0; i < ls.n; i++) {
        buf_uvarint_str(b, ls.v[i].name);
        buf_uvarint_str(b, ls.v[i].value);
    }
}

bool record_read_labels(struct cursor *c, struct arena *a, struct labels *out)
{
    const size_t n = read_count(c, 2);
    struct label *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        v[i].name = take_str(c);
        v[i].value = take_str(c);
    }
    *out = (struct labels){ v, n };
    return !c->bad;
}

static void write_f64(struct buf *b, double v)
{
    buf_be64(b, f64_bits(v));
}

static void write_spans(struct buf *b, const struct histogram_span *s, size_t n)
{
    buf_uvarint(b, n);
    for (size_t i = 0; i < n; i++) {
        buf_varint(b, s[i].offset);
        buf_uvarint(b, s[i].length);
    }
}

static void write_custom_bounds(struct buf *b, int32_t schema, const double *v, size_t n)
{
    if (schema != HISTOGRAM_SCHEMA_CUSTOM)
        return;
    buf_uvarint(b, n);
    for (size_t i = 0; i < n; i++)
        write_f64(b, v[i]);
}

static void write_int_histogram(struct buf *b, const struct int_histogram *h)
{
    buf_byte(b, (char)h->hint);
    buf_varint(b, h->schema);
    write_f64(b, h->zero_threshold);
    buf_uvarint(b, h->zero_count);
    buf_uvarint(b, h->count);
    write_f64(b, h->sum);
    write_spans(b, h->positive.spans, h->positive.spans_count);
    write_spans(b, h->negative.spans, h->negative.spans_count);
    buf_uvarint(b, h->positive.deltas_count);
    for (size_t i = 0; i < h->positive.deltas_count; i++)
        buf_varint(b, h->positive.deltas[i]);
    buf_uvarint(b, h->negative.deltas_count);
    for (size_t i = 0; i < h->negative.deltas_count; i++)
        buf_varint(b, h->negative.deltas[i]);
    write_custom_bounds(b, h->schema, h->custom_values, h->custom_values_count);
}

static void write_float_histogram(struct buf *b, const struct float_histogram *h)
{
    buf_byte(b, (char)h->hint);
    buf_varint(b, h->schema);
    write_f64(b, h->zero_threshold);
    write_f64(b, h->zero_count);
    write_f64(b, h->count);
    write_f64(b, h->sum);
    write_spans(b, h->positive.spans, h->positive.spans_count);
    write_spans(b, h->negative.spans, h->negative.spans_count);
    buf_uvarint(b, h->positive.buckets_count);
    for (size_t i = 0; i < h->positive.buckets_count; i++)
        write_f64(b, h->positive.buckets[i]);
    buf_uvarint(b, h->negative.buckets_count);
    for (size_t i = 0; i < h->negative.buckets_count; i++)
        write_f64(b, h->negative.buckets[i]);
    write_custom_bounds(b, h->schema, h->custom_values, h->custom_values_count);
}

void record_put_histogram(struct buf *b, const struct int_histogram *h,
                          const struct float_histogram *fh)
{
    if (h)
        write_int_histogram(b, h);
    else
        write_float_histogram(b, fh);
}

static const struct histogram_span *read_spans(struct cursor *c, struct arena *a, size_t *n)
{
    *n = read_count(c, 2);
    struct histogram_span *s = arena_alloc_array(a, *n, sizeof *s);
    for (size_t i = 0; i < *n; i++) {
        int64_t offset = take_varint(c);
        uint64_t length = take_uvarint(c);
        if (offset < INT32_MIN || offset > INT32_MAX || length > UINT32_MAX)
            cursor_fail(c);
        s[i] = (struct histogram_span){ (int32_t)offset, (uint32_t)length };
    }
    return s;
}

static int64_t *read_deltas(struct cursor *c, struct arena *a, size_t *n)
{
    *n = read_count(c, 1);
    int64_t *v = arena_alloc_array(a, *n, sizeof *v);
    for (size_t i = 0; i < *n; i++)
        v[i] = take_varint(c);
    return v;
}

static double read_f64(struct cursor *c)
{
    return f64_from_bits(take_be64(c));
}

static double *read_f64s(struct cursor *c, struct arena *a, size_t *n)
{
    *n = read_count(c, 8);
    double *v = arena_alloc_array(a, *n, sizeof *v);
    for (size_t i = 0; i < *n; i++)
        v[i] = read_f64(c);
    return v;
}

static enum counter_reset_hint read_hint(struct cursor *c)
{
    uint8_t h = get_u8(c);
    return h <= RESET_GAUGE ? (enum counter_reset_hint)h : RESET_UNKNOWN;
}

static int32_t read_schema(struct cursor *c)
{
    int64_t s = take_varint(c);
    return s < INT32_MIN || s > INT32_MAX ? INT32_MAX : (int32_t)s;
}

struct int_histogram *record_read_int_histogram(struct cursor *c, struct arena *a)
{
    struct int_histogram *h = ARENA_NEW(a, struct int_histogram);
    h->hint = read_hint(c);
    h->schema = read_schema(c);
    h->zero_threshold = read_f64(c);
    h->zero_count = take_uvarint(c);
    h->count = take_uvarint(c);
    h->sum = read_f64(c);
    h->positive.spans = read_spans(c, a, &h->positive.spans_count);
    h->negative.spans = read_spans(c, a, &h->negative.spans_count);
    h->positive.deltas = read_deltas(c, a, &h->positive.deltas_count);
    h->negative.deltas = read_deltas(c, a, &h->negative.deltas_count);
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM)
        h->custom_values = read_f64s(c, a, &h->custom_values_count);
    return h;
}

struct float_histogram *record_read_float_histogram(struct cursor *c, struct arena *a)
{
    struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
    h->hint = read_hint(c);
    h->schema = read_schema(c);
    h->zero_threshold = read_f64(c);
    h->zero_count = read_f64(c);
    h->count = read_f64(c);
    h->sum = read_f64(c);
    h->positive.spans = read_spans(c, a, &h->positive.spans_count);
    h->negative.spans = read_spans(c, a, &h->negative.spans_count);
    h->positive.buckets = read_f64s(c, a, &h->positive.buckets_count);
    h->negative.buckets = read_f64s(c, a, &h->negative.buckets_count);
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM)
        h->custom_values = read_f64s(c, a, &h->custom_values_count);
    return h;
}

/* ---- decoding ---- */

static void decode_series(struct record *r, struct cursor *c)
{
    while (cursor_more(c)) {
        r->series = reserve_item(r, SLOT_SERIES, r->series, sizeof *r->series);
        struct record_series *s = &r->series[r->n];
        s->ref = take_be64(c);
        if (record_read_labels(c, &r->arena, &s->labels))
            r->n++;
    }
}

static void decode_samples(struct record *r, struct cursor *c)
{
    if (!cursor_more(c))
        return;
    uint64_t ref0 = take_be64(c), t0 = take_be64(c);
    size_t max_samples = cursor_left(c) / 10 + 1; /* The shortest encoded sample has 10 bytes. */
    MEM_RESERVE(r->samples, r->capacity[SLOT_SAMPLES], max_samples);
    struct record_sample *s = r->samples;

    while (cursor_more(c)) {
        const uint8_t *p = c->p;

        /* This loop is a fast path for most samples of a scrape: a two-byte reference delta and a
         * timestamp delta of zero. */
        for (const uint8_t *end = c->end; end - p > 11 && p[0] >= 0x80 && p[1] < 0x80 && p[2] == 0;
             p += 11)
            *s++ = (struct record_sample){ ref0 + (uint64_t)unzigzag((p[0] & 0x7fu) | (uint64_t)p[1]
                                                                                          << 7),
                                           (int64_t)t0, get_be64(p + 3) };

        c->p = p;
        s->ref = ref0 + (uint64_t)take_varint(c);
        s->t = (int64_t)(t0 + (uint64_t)take_varint(c));
        s->v = take_be64(c);
        s += !c->bad;
    }

    r->n = (size_t)(s - r->samples);
    ASSERT(r->n < max_samples); /* R2 */
}

struct prefix_v2 {
    bool follows; /* Set after the first item. */
    uint64_t ref;
    int64_t t0, t;
};

/* Reads the reference and timestamp of an item in a V2 record. The reference is relative to the
 * previous item and the timestamp to the first. Start timestamps are discarded. */
static void read_prefix_v2(struct cursor *c, struct prefix_v2 *p)
{
    p->ref += (uint64_t)take_varint(c);
    p->t = (int64_t)((uint64_t)p->t0 + (uint64_t)take_varint(c));
    if (!p->follows || get_u8(c) == 2)
        take_varint(c);
    p->t0 = p->follows ? p->t0 : p->t;
    p->follows = true;
}

static void decode_samples_v2(struct record *r, struct cursor *c)
{
    for (struct prefix_v2 p = { 0 }; cursor_more(c); r->n++) {
        read_prefix_v2(c, &p);
        r->samples = reserve_item(r, SLOT_SAMPLES, r->samples, sizeof *r->samples);
        r->samples[r->n] = (struct record_sample){ p.ref, p.t, take_be64(c) };
    }
}

static bool schema_known(int32_t schema)
{
    return schema == HISTOGRAM_SCHEMA_CUSTOM ||
           (schema >= HISTOGRAM_SCHEMA_MIN && schema <= HISTOGRAM_SCHEMA_STORED_MAX);
}

/* Checks the span invariants that chunk encoding relies on. Observation counts are not validated,
 * because older versions accepted some that are rejected today. */
static bool spans_fit(const struct histogram_span *v, size_t n, size_t buckets)
{
    uint64_t total = 0;
    for (size_t i = 0; i < n; i++) {
        if (i > 0 && v[i].offset < 0)
            return false;
        total += v[i].length;
    }
    return total == buckets;
}

static bool layout_fits(const struct int_histogram *h, const struct float_histogram *fh)
{
    if (h)
        return spans_fit(h->positive.spans, h->positive.spans_count, h->positive.deltas_count) &&
               spans_fit(h->negative.spans, h->negative.spans_count, h->negative.deltas_count);
    return spans_fit(fh->positive.spans, fh->positive.spans_count, fh->positive.buckets_count) &&
           spans_fit(fh->negative.spans, fh->negative.spans_count, fh->negative.buckets_count);
}

/* Decodes one histogram and adds it to the record, unless its schema or layout is invalid. A
 * resolution that is too high is reduced. */
static void push_histogram(struct record *r, struct cursor *c, uint64_t ref, int64_t t,
                           bool is_float)
{
    r->histograms = reserve_item(r, SLOT_HISTOGRAMS, r->histograms, sizeof *r->histograms);
    struct record_histogram *s = &r->histograms[r->n];
    *s = (struct record_histogram){ .ref = ref, .t = t };
    if (is_float)
        s->fh = record_read_float_histogram(c, &r->arena);
    else
        s->h = record_read_int_histogram(c, &r->arena);

    if (c->bad)
        return;
    int32_t schema = is_float ? s->fh->schema : s->h->schema;
    if (!schema_known(schema) || !layout_fits(s->h, s->fh))
        return;

    if (schema > HISTOGRAM_SCHEMA_MAX && is_float)
        float_histogram_reduce(&r->arena, s->fh, HISTOGRAM_SCHEMA_MAX);
    else if (schema > HISTOGRAM_SCHEMA_MAX)
        int_histogram_reduce(&r->arena, s->h, HISTOGRAM_SCHEMA_MAX);
    r->n++;
}

static void decode_histograms(struct record *r, struct cursor *c, bool is_float)
{
    if (!cursor_more(c))
        return;
    uint64_t ref0 = take_be64(c), t0 = take_be64(c);
    while (cursor_more(c)) {
        uint64_t ref = ref0 + (uint64_t)take_varint(c);
        int64_t t = (int64_t)(t0 + (uint64_t)take_varint(c));
        push_histogram(r, c, ref, t, is_float);
    }
}

static void decode_histograms_v2(struct record *r, struct cursor *c, bool is_float)
{
    for (struct prefix_v2 p = { 0 }; cursor_more(c);) {
        read_prefix_v2(c, &p);
        push_histogram(r, c, p.ref, p.t, is_float);
    }
}

static void decode_tombstones(struct record *r, struct cursor *c)
{
    while (cursor_more(c)) {
        r->tombstones = reserve_item(r, SLOT_TOMBSTONES, r->tombstones, sizeof *r->tombstones);
        struct record_tombstone *t = &r->tombstones[r->n];
        t->ref = take_be64(c);
        t->interval.mint = take_varint(c);
        t->interval.maxt = take_varint(c);
        r->n += !c->bad;
    }
}

static void decode_exemplars(struct record *r, struct cursor *c)
{
    if (!cursor_more(c))
        return;
    uint64_t ref0 = take_be64(c), t0 = take_be64(c);
    while (cursor_more(c)) {
        r->exemplars = reserve_item(r, SLOT_EXEMPLARS, r->exemplars, sizeof *r->exemplars);
        struct record_exemplar *e = &r->exemplars[r->n];
        e->ref = ref0 + (uint64_t)take_varint(c);
        e->e.t = (int64_t)(t0 + (uint64_t)take_varint(c));
        e->e.has_t = true;
        e->e.value = read_f64(c);
        if (record_read_labels(c, &r->arena, &e->e.labels))
            r->n++;
    }
}

static void decode_markers(struct record *r, struct cursor *c)
{
    while (cursor_more(c)) {
        r->markers = reserve_item(r, SLOT_MARKERS, r->markers, sizeof *r->markers);
        struct record_marker *m = &r->markers[r->n];
        m->ref = take_be64(c);
        m->chunk_ref = take_be64(c);
        r->n += !c->bad;
    }
}

static void decode_metadata(struct record *r, struct cursor *c)
{
    while (cursor_more(c)) {
        r->metadata = reserve_item(r, SLOT_METADATA, r->metadata, sizeof *r->metadata);
        struct record_metadata *m = &r->metadata[r->n];
        *m = (struct record_metadata){ .ref = take_uvarint(c) };
        uint8_t type = get_u8(c);
        m->m.type = type <= SERIES_STATESET ? (enum series_type)type : SERIES_UNKNOWN;
        m->m.unit = m->m.help = STR_EMPTY;

        uint64_t fields = take_uvarint(c);
        for (uint64_t i = 0; i < fields && !c->bad; i++) {
            struct str name = take_str(c), value = take_str(c);
            if (str_eq(name, STR("UNIT")))
                m->m.unit = value;
            else if (str_eq(name, STR("HELP")))
                m->m.help = value;
        }
        r->n += !c->bad;
    }
}

bool record_decode(struct record *r, struct str bytes, struct err *err)
{
    r->n = 0;
    if (r->arena.limit_bytes == 0) /* The arena is initialized on first use. */
        arena_init(&r->arena, ARENA_NO_LIMIT);
    arena_reset(&r->arena);
    r->type = RECORD_UNKNOWN;

    if (bytes.n == 0)
        return true;
    struct cursor c = cursor_of(bytes.p + 1, bytes.n - 1);
    uint8_t type = (uint8_t)bytes.p[0];

    switch (type) {
    case RECORD_SERIES:
        decode_series(r, &c);
        break;
    case RECORD_SAMPLES:
        decode_samples(r, &c);
        break;
    case RECORD_TOMBSTONES:
        decode_tombstones(r, &c);
        break;
    case RECORD_EXEMPLARS:
        decode_exemplars(r, &c);
        break;
    case RECORD_MMAP_MARKERS:
        decode_markers(r, &c);
        break;
    case RECORD_METADATA:
        decode_metadata(r, &c);
        break;
    case RECORD_HISTOGRAMS:
    case RECORD_CUSTOM_HISTOGRAMS:
        decode_histograms(r, &c, false);
        break;
    case RECORD_FLOAT_HISTOGRAMS:
    case RECORD_CUSTOM_FLOAT_HISTOGRAMS:
        decode_histograms(r, &c, true);
        break;
    case RECORD_SAMPLES_V2:
        decode_samples_v2(r, &c);
        break;
    case RECORD_HISTOGRAMS_V2:
        decode_histograms_v2(r, &c, false);
        break;
    case RECORD_FLOAT_HISTOGRAMS_V2:
        decode_histograms_v2(r, &c, true);
        break;
    default:
        return true;
    }

    if (c.bad) {
        r->n = 0;
        return err_set(err, ERR_CORRUPT, "decode record of type %u: invalid size", type);
    }
    ASSERT(cursor_left(&c) == 0); /* R1 */

    static const enum record_type plain[] = {
        [RECORD_CUSTOM_HISTOGRAMS] = RECORD_HISTOGRAMS,
        [RECORD_CUSTOM_FLOAT_HISTOGRAMS] = RECORD_FLOAT_HISTOGRAMS,
        [RECORD_SAMPLES_V2] = RECORD_SAMPLES,
        [RECORD_HISTOGRAMS_V2] = RECORD_HISTOGRAMS,
        [RECORD_FLOAT_HISTOGRAMS_V2] = RECORD_FLOAT_HISTOGRAMS,
    };
    r->type = plain[type] ? plain[type] : (enum record_type)type;
    return true;
}

struct wal_bounds record_bounds(const struct record *r)
{
    struct wal_bounds b = WAL_BOUNDS_NONE;
    for (size_t i = 0; i < r->n && r->type == RECORD_SAMPLES; i++)
        wal_bounds_add(&b, r->samples[i].t);
    for (size_t i = 0;
         i < r->n && (r->type == RECORD_HISTOGRAMS || r->type == RECORD_FLOAT_HISTOGRAMS); i++)
        wal_bounds_add(&b, r->histograms[i].t);
    for (size_t i = 0; i < r->n && r->type == RECORD_EXEMPLARS; i++)
        wal_bounds_add(&b, r->exemplars[i].e.t);
    return b;
}

bool record_has_times(uint8_t type)
{
    switch ((enum record_type)type) {
    case RECORD_SAMPLES:
    case RECORD_EXEMPLARS:
    case RECORD_HISTOGRAMS:
    case RECORD_FLOAT_HISTOGRAMS:
    case RECORD_CUSTOM_HISTOGRAMS:
    case RECORD_CUSTOM_FLOAT_HISTOGRAMS:
    case RECORD_SAMPLES_V2:
    case RECORD_HISTOGRAMS_V2:
    case RECORD_FLOAT_HISTOGRAMS_V2:
        return true;
    case RECORD_UNKNOWN:
    case RECORD_SERIES:
    case RECORD_TOMBSTONES:
    case RECORD_MMAP_MARKERS:
    case RECORD_METADATA:
        break;
    }
    return false;
}

/* ---- encoding ---- */

void record_begin(struct buf *b, enum record_type type)
{
    ASSERT(!record_has_times((uint8_t)type));
    buf_byte(b, (char)type);
}

void record_series_item(struct buf *b, uint64_t ref, struct labels ls)
{
    ASSERT(b->n > 0 && b->p[0] == RECORD_SERIES);
    buf_be64(b, ref);
    record_put_labels(b, ls);
}

void record_samples_begin(struct buf *b, enum record_type type, uint64_t ref0, int64_t t0)
{
    ASSERT(record_has_times((uint8_t)type));
    buf_byte(b, (char)type);
    buf_be64(b, ref0);
    buf_be64(b, (uint64_t)t0);
}

static void write_prefix(struct buf *b, uint64_t ref0, int64_t t0, uint64_t ref, int64_t t)
{
    buf_varint(b, (int64_t)(ref - ref0));
    buf_varint(b, (int64_t)((uint64_t)t - (uint64_t)t0));
}

void record_histogram_item(struct buf *b, uint64_t ref0, int64_t t0, uint64_t ref, int64_t t,
                           const struct int_histogram *h, const struct float_histogram *fh)
{
    write_prefix(b, ref0, t0, ref, t);
    record_put_histogram(b, h, fh);
}

void record_exemplar_item(struct buf *b, uint64_t ref0, int64_t t0, uint64_t ref,
                          const struct exemplar *e)
{
    ASSERT(b->n > 0 && b->p[0] == RECORD_EXEMPLARS);
    write_prefix(b, ref0, t0, ref, e->t);
    write_f64(b, e->value);
    record_put_labels(b, e->labels);
}

void record_tombstone_item(struct buf *b, uint64_t ref, struct interval i)
{
    ASSERT(b->n > 0 && b->p[0] == RECORD_TOMBSTONES);
    buf_be64(b, ref);
    buf_varint(b, i.mint);
    buf_varint(b, i.maxt);
}

void record_metadata_item(struct buf *b, uint64_t ref, const struct series_metadata *m)
{
    ASSERT(b->n > 0 && b->p[0] == RECORD_METADATA);
    buf_uvarint(b, ref);
    buf_byte(b, (char)m->type);
    buf_uvarint(b, 2);
    buf_uvarint_str(b, STR("UNIT"));
    buf_uvarint_str(b, m->unit);
    buf_uvarint_str(b, STR("HELP"));
    buf_uvarint_str(b, m->help);
}

struct series_metadata *record_metadata_dup(const struct series_metadata *m)
{
    struct series_metadata *copy = mem_alloc(sizeof *copy + m->unit.n + m->help.n);
    char *text = (char *)(copy + 1);
    *copy = (struct series_metadata){ m->type, str_of(text, m->unit.n),
                                      str_of(text + m->unit.n, m->help.n) };

    if (m->unit.n)
        memcpy(text, m->unit.p, m->unit.n);
    if (m->help.n)
        memcpy(text + m->unit.n, m->help.p, m->help.n);
    return copy;
}

void record_marker_item(struct buf *b, uint64_t ref, uint64_t chunk_ref)
{
    ASSERT(b->n > 0 && b->p[0] == RECORD_MMAP_MARKERS);
    buf_be64(b, ref);
    buf_be64(b, chunk_ref);
}
