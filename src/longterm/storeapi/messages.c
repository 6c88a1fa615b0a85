/* Encodes and decodes StoreAPI messages with base/wire/pb.h. A chunk encoding on the wire is one
 * less than the same encoding in a block. */
#include "longterm/storeapi/messages.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/regex/effort.h"
#include "base/wire/pb.h"
#include "model/matcher_message.h"
#include "tsdb/block/bytes.h"

#include <stdlib.h>

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
}

/* ---- requests ---- */

enum {
    WITHOUT_MAX = 512,
    SHARD_BYTES_MAX = 8192
}; /* Both lists are bounded because they are searched for every label of every series. */

const struct str store_method_paths[STORE_METHODS] = {
    [STORE_METHOD_SERIES] = STR_INIT("/thanos.Store/Series"),
    [STORE_METHOD_LABEL_NAMES] = STR_INIT("/thanos.Store/LabelNames"),
    [STORE_METHOD_LABEL_VALUES] = STR_INIT("/thanos.Store/LabelValues"),
};

/* The field numbers of the three requests; 0 means that the field does not exist. */
static const struct numbers {
    uint8_t mint, maxt, matchers, disabled, strategy, without, limit, label;
} numbers[] = {
    [STORE_METHOD_SERIES] = { 1, 2, 3, 6, 7, 14, 15, 0 },
    [STORE_METHOD_LABEL_NAMES] = { 3, 4, 6, 1, 2, 7, 8, 0 },
    [STORE_METHOD_LABEL_VALUES] = { 4, 5, 7, 2, 3, 8, 9, 1 },
};

static unsigned read_aggregates(struct pb_field *f)
{
    unsigned mask = 0;
    bool ignored;
    uint64_t v = f->value;
    if (f->type == PB_VARINT)
        return v < STORE_PARTS ? 1u << v : 0;
    while (pb_packed_varint(&f->bytes, &v, &ignored))
        mask |= v < STORE_PARTS ? 1u << v : 0;
    return mask;
}

static void read_series_field(struct pb_field *f, struct store_request *q)
{
    if (f->number == 4)
        q->resolution_ms = pb_i64(f);
    else if (f->number == 5)
        q->aggregates |= read_aggregates(f);
    else if (f->number == 8)
        q->skip_chunks = pb_bool(f);
    else if (f->number == 13)
        q->shard_of = f->bytes;
    else if (f->number == 16)
        q->batch = f->value < 100000 ? (size_t)f->value : 100000;
}

bool store_request_read(struct arena *a, enum store_method kind, struct str message,
                        struct store_request *out, struct err *err)
{
    const struct numbers *n = &numbers[kind];
    struct pb_reader pb;
    struct pb_field f;
    size_t effort = 0;
    *out = (struct store_request){
        .kind = kind,
        .matchers.v = arena_alloc_array(a, pb_count(message, n->matchers), sizeof *out->matchers.v),
        .without.v = arena_alloc_array(a, pb_count(message, n->without), sizeof *out->without.v)
    };

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == n->matchers && f.type == PB_LEN) {
            if (!matcher_message_read(f.bytes, &out->matchers.v[out->matchers.n], err) ||
                !regex_spend(&effort, out->matchers.v[out->matchers.n++].re, err))
                return false;
        } else if (f.number == n->without && f.type == PB_LEN) {
            out->without.v[out->without.n++] = f.bytes;
        } else if (f.number == n->mint) {
            out->mint = pb_i64(&f);
        } else if (f.number == n->maxt) {
            out->maxt = pb_i64(&f);
        } else if (f.number == n->disabled || f.number == n->strategy) {
            out->abort |= pb_bool(&f);
        } else if (f.number == n->limit) {
            out->limit = pb_i64(&f) > 0 ? (size_t)f.value : 0;
        } else if (f.number == n->label) {
            out->label = f.bytes;
        } else if (kind == STORE_METHOD_SERIES) {
            read_series_field(&f, out);
        }
    }

    if (out->without.n > WITHOUT_MAX || out->shard_of.n > SHARD_BYTES_MAX)
        return err_set(err, ERR_INVALID, "too many labels in without_replica_labels or shard_info");
    return !pb.failed || fail_malformed(err);
}

void store_request_deinit(struct store_request *q)
{
    matchers_deinit(&q->matchers);
}

static void write_hints(struct buf *b, const struct select_hints *h)
{
    size_t all = pb_begin(b, 12), part;
    pb_write_i64(b, 1, h->step_ms);

    part = pb_begin(b, 2);
    pb_write_str(b, 1, h->function);
    pb_end(b, part);
    part = pb_begin(b, 4);
    pb_write_bool(b, 1, h->by);
    for (size_t i = 0; i < h->grouping_count; i++)
        pb_write_str(b, 3, h->grouping[i]);
    pb_end(b, part);
    part = pb_begin(b, 5);
    pb_write_i64(b, 1, h->range_ms);
    pb_end(b, part);
    pb_end(b, all);
}

void store_request_write(struct buf *out, enum store_method kind, const struct store_request *q)
{
    const struct numbers *n = &numbers[kind];
    pb_write_i64(out, n->mint, q->mint);
    pb_write_i64(out, n->maxt, q->maxt);
    for (size_t i = 0; i < q->matchers.n; i++)
        matcher_message_write(out, n->matchers, &q->matchers.v[i]);

    if (q->abort) {
        pb_write_bool(out, n->disabled, true);
        pb_write_u64(out, n->strategy, 1);
    }
    for (size_t i = 0; i < q->without.n; i++)
        pb_write_str(out, n->without, q->without.v[i]);
    if (q->limit)
        pb_write_u64(out, n->limit, q->limit);
    if (kind == STORE_METHOD_LABEL_VALUES)
        pb_write_str(out, n->label, q->label);
    if (kind != STORE_METHOD_SERIES)
        return;

    pb_write_i64(out, 4, q->resolution_ms);
    size_t at = pb_begin(out, 5);
    for (unsigned i = 0; i < STORE_PARTS; i++)
        if (q->aggregates & 1u << i)
            buf_byte(out, (char)i);
    pb_end(out, at);
    if (q->skip_chunks)
        pb_write_bool(out, 8, true);
    write_hints(out, &q->hints);
}

/* ---- shards ---- */

static bool shard_has_label(struct str shard, struct str name)
{
    struct pb_reader pb;
    pb_reader_init(&pb, shard);
    for (struct str one; pb_next_bytes(&pb, 4, &one);)
        if (str_eq(one, name))
            return true;
    return false;
}

bool store_request_wants(const struct store_request *q, struct labels series)
{
    struct pb_field f[4];
    (void)pb_last_fields(q->shard_of, f, ARRAY_LEN(f));
    const uint64_t index = f[1].value, total = f[2].value;
    const bool by = pb_bool(&f[3]);
    if (total == 0 || total > INT64_MAX)
        return true;

    struct xxh64_stream x;
    xxh64_start(&x);
    for (size_t i = 0; i < series.n; i++) {
        if (shard_has_label(q->shard_of, series.v[i].name) != by)
            continue;
        xxh64_add(&x, series.v[i].name);
        xxh64_add(&x, STR("\xff"));
        xxh64_add(&x, series.v[i].value);
        xxh64_add(&x, STR("\xff"));
    }
    return xxh64_value(&x) % total == index;
}

/* ---- series ---- */

size_t store_series_begin(struct buf *out, struct labels labels)
{
    size_t mark = pb_begin(out, 1);
    labels_write_pb(out, 1, labels);
    return mark;
}

void store_series_end(struct buf *out, size_t mark)
{
    pb_end(out, mark);
}

/* Writes the tag of a field numbered below 16, followed by a value or length. */
static uint8_t *write_field_header(uint8_t *p, unsigned number, enum pb_type type, uint64_t v)
{
    *p++ = (uint8_t)(number << 3 | type);
    return p + put_uvarint(p, v);
}

static size_t field_header_bytes(uint64_t v)
{
    return 1 + uvarint_len(v);
}

static size_t part_bytes(const struct aggr_part *p)
{
    return (p->encoding != CHUNK_XOR ? field_header_bytes(p->encoding - 1u) : 0) +
           field_header_bytes(p->bytes.n) + p->bytes.n;
}

/* This runs millions of times per response, so it computes the lengths first and writes in place.
 */
void store_chunk_write(struct buf *out, const struct store_chunk *c)
{
    size_t n = field_header_bytes((uint64_t)c->mint) + field_header_bytes((uint64_t)c->maxt);
    for (size_t i = 0; i < STORE_PARTS; i++)
        if (c->parts[i].encoding != CHUNK_NONE)
            n += field_header_bytes(part_bytes(&c->parts[i])) + part_bytes(&c->parts[i]);
    buf_reserve(out, field_header_bytes(n) + n);

    uint8_t *p = write_field_header((uint8_t *)out->p + out->n, 2, PB_LEN, n);
    p = write_field_header(p, 1, PB_VARINT, (uint64_t)c->mint);
    p = write_field_header(p, 2, PB_VARINT, (uint64_t)c->maxt);
    for (unsigned i = 0; i < STORE_PARTS; i++) {
        const struct aggr_part *part = &c->parts[i];
        if (part->encoding == CHUNK_NONE)
            continue;
        p = write_field_header(p, 3 + i, PB_LEN, part_bytes(part));
        if (part->encoding != CHUNK_XOR)
            p = write_field_header(p, 1, PB_VARINT, part->encoding - 1u);
        p = write_field_header(p, 2, PB_LEN, part->bytes.n);
        if (part->bytes.n)
            p = mempcpy(p, part->bytes.p, part->bytes.n);
    }
    *p = 0;
    out->n += field_header_bytes(n) + n;
}

void store_warning_write(struct buf *out, struct str text)
{
    pb_write_str(out, 2, text);
}

static bool read_labels(struct arena *a, struct str message, struct labels *out)
{
    struct pb_reader pb, one;
    struct pb_field f;
    struct label *v = arena_alloc_array(a, pb_count(message, 1), sizeof *v);
    size_t n = 0;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number != 1 || f.type != PB_LEN)
            continue;
        v[n] = (struct label){ STR_EMPTY, STR_EMPTY };
        pb_reader_init(&one, f.bytes);
        while (pb_next(&one, &f)) {
            v[n].name = f.number == 1 ? f.bytes : v[n].name;
            v[n].value = f.number == 2 ? f.bytes : v[n].value;
        }
        n++;
    }
    *out = labels_normalize(v, n);
    return !pb.failed;
}

static bool visit_series(struct arena *a, struct str message, const struct store_frame_calls *calls,
                         struct err *err)
{
    struct store_series s = { .message = message };
    return read_labels(a, message, &s.labels) ? calls->series(calls->arg, &s, err)
                                              : fail_malformed(err);
}

bool store_frame_read(struct arena *a, struct str message, const struct store_frame_calls *calls,
                      struct err *err)
{
    struct pb_reader pb, batch;
    struct pb_field f;
    bool ok = true;
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.type != PB_LEN)
            continue;
        if (f.number == 1)
            ok = visit_series(a, f.bytes, calls, err);
        if (f.number == 2)
            calls->warning(calls->arg, f.bytes);
        if (f.number != 4)
            continue;
        pb_reader_init(&batch, f.bytes);
        while (ok && pb_next(&batch, &f))
            ok = f.number != 1 || f.type != PB_LEN || visit_series(a, f.bytes, calls, err);
        ok = ok && (!batch.failed || fail_malformed(err));
    }
    return ok && (!pb.failed || fail_malformed(err));
}

static struct aggr_part read_part(struct str message)
{
    struct aggr_part p = { CHUNK_XOR, STR_EMPTY };
    struct pb_reader pb;
    struct pb_field f;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1)
            p.encoding = f.value < 200 ? (uint8_t)(f.value + 1) : 200;
        if (f.number == 2)
            p.bytes = f.bytes;
    }
    return p;
}

bool store_chunk_next(struct str *rest, struct store_chunk *c, bool *failed)
{
    struct pb_reader pb, chunk;
    struct pb_field f;
    struct str message;
    pb_reader_init(&pb, *rest);
    if (pb_next_bytes(&pb, 2, &message)) {
        *rest = pb.rest;
        *c = (struct store_chunk){ 0 };
        pb_reader_init(&chunk, message);
        while (pb_next(&chunk, &f)) {
            c->mint = f.number == 1 ? pb_i64(&f) : c->mint;
            c->maxt = f.number == 2 ? pb_i64(&f) : c->maxt;
            if (f.number >= 3 && f.number < 3 + STORE_PARTS && f.type == PB_LEN)
                c->parts[f.number - 3] = read_part(f.bytes);
        }
        *failed |= chunk.failed;
        return !chunk.failed;
    }
    *failed |= pb.failed;
    *rest = STR_EMPTY;
    return false;
}

int store_chunk_cmp(const struct store_chunk *a, const struct store_chunk *b)
{
    int order = 0;
    if (a->mint != b->mint)
        return a->mint < b->mint ? -1 : 1;
    if (a->maxt != b->maxt)
        return a->maxt < b->maxt ? -1 : 1;
    for (size_t i = 0; order == 0 && i < STORE_PARTS; i++) {
        const struct aggr_part *p = &a->parts[i], *q = &b->parts[i];
        bool both = p->encoding != CHUNK_NONE && q->encoding != CHUNK_NONE;
        order = both ? (int)p->encoding - (int)q->encoding : (int)q->encoding - (int)p->encoding;
        order = order ? order : str_cmp(q->bytes, p->bytes);
    }
    return order;
}

void store_chunks_add(struct store_chunks *all, const struct store_chunk *c)
{
    MEM_RESERVE(all->v, all->capacity, all->n + 1);
    all->v[all->n++] = *c;
}

static int by_time(const void *x, const void *y)
{
    return store_chunk_cmp(x, y);
}

void store_chunks_order(struct store_chunks *all)
{
    size_t ordered = 1, kept = 1;

    while (ordered < all->n && store_chunk_cmp(&all->v[ordered - 1], &all->v[ordered]) < 0)
        ordered++;
    if (ordered >= all->n)
        return;

    qsort(all->v, all->n, sizeof *all->v, by_time);
    for (size_t i = 1; i < all->n; i++)
        if (store_chunk_cmp(&all->v[kept - 1], &all->v[i]) != 0)
            all->v[kept++] = all->v[i];
    all->n = kept;
}

/* ---- names and values ---- */

void store_texts_write(struct buf *out, const struct strs *texts, const struct strs *warnings)
{
    for (size_t i = 0; i < texts->n; i++)
        pb_write_str(out, 1, texts->v[i]);
    for (size_t i = 0; i < warnings->n; i++)
        pb_write_str(out, 2, warnings->v[i]);
}

bool store_texts_read(struct arena *a, struct str message, struct strs *texts,
                      struct strs *warnings, struct err *err)
{
    struct pb_reader pb;
    struct pb_field f;
    *texts = (struct strs){ arena_alloc_array(a, pb_count(message, 1), sizeof *texts->v), 0 };
    *warnings = (struct strs){ arena_alloc_array(a, pb_count(message, 2), sizeof *warnings->v), 0 };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_LEN)
            texts->v[texts->n++] = f.bytes;
        if (f.number == 2 && f.type == PB_LEN)
            warnings->v[warnings->n++] = f.bytes;
    }
    return !pb.failed || fail_malformed(err);
}

/* ---- Info ---- */

static void write_label_set(struct buf *out, uint32_t field, struct labels ls)
{
    size_t all = pb_begin(out, field);
    labels_write_pb(out, 1, ls);
    pb_end(out, all);
}

static void write_empty(struct buf *out, uint32_t field, bool there)
{
    if (there)
        pb_end(out, pb_begin(out, field));
}

void store_info_write(struct buf *out, const struct store_info *i)
{
    for (size_t k = 0; k < i->spans_count; k++) {
        bool again = false;
        for (size_t j = 0; j < k; j++)
            again |= labels_eq(i->spans[j].labels, i->spans[k].labels);
        if (!again)
            write_label_set(out, 1, i->spans[k].labels);
    }

    pb_write_str(out, 2, i->component);
    if (i->has_store) {
        size_t store = pb_begin(out, 3);
        pb_write_i64(out, 1, i->mint);
        pb_write_i64(out, 2, i->maxt);
        pb_write_bool(out, 3, true);
        pb_write_bool(out, 5, i->strips_replicas);
        for (size_t k = 0; k < i->spans_count; k++) {
            size_t at = pb_begin(out, 6);
            write_label_set(out, 1, i->spans[k].labels);
            pb_write_i64(out, 2, i->spans[k].mint);
            pb_write_i64(out, 3, i->spans[k].maxt);
            pb_end(out, at);
        }
        pb_end(out, store);
    }

    write_empty(out, 4, i->has_rules);
    write_empty(out, 5, i->has_metadata);
    write_empty(out, 6, i->has_targets);
    write_empty(out, 7, i->has_exemplars);
    write_empty(out, 8, i->has_query);
    write_empty(out, 9, i->has_status);
}

static bool read_store(struct str message, struct store_info *out)
{
    struct pb_reader pb;
    struct pb_field f;
    out->has_store = true;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        out->mint = f.number == 1 ? pb_i64(&f) : out->mint;
        out->maxt = f.number == 2 ? pb_i64(&f) : out->maxt;
        out->strips_replicas = f.number == 5 ? pb_bool(&f) : out->strips_replicas;
    }
    return !pb.failed;
}

bool store_info_read(struct arena *a, struct str message, struct store_info *out, struct err *err)
{
    struct pb_reader pb;
    struct pb_field f;
    bool ok = true;
    *out = (struct store_info){ .spans = arena_alloc_array(a, pb_count(message, 1),
                                                           sizeof *out->spans) };

    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_LEN)
            ok = read_labels(a, f.bytes, &out->spans[out->spans_count++].labels);
        out->component = f.number == 2 ? f.bytes : out->component;
        if (f.number == 3 && f.type == PB_LEN)
            ok = read_store(f.bytes, out);
        out->has_rules |= f.number == 4;
        out->has_metadata |= f.number == 5;
        out->has_targets |= f.number == 6;
        out->has_exemplars |= f.number == 7;
        out->has_query |= f.number == 8;
        out->has_status |= f.number == 9;
    }

    for (size_t i = 0; i < out->spans_count; i++) {
        out->spans[i].mint = out->mint;
        out->spans[i].maxt = out->maxt;
    }
    return (ok && !pb.failed) || fail_malformed(err);
}
