/* Encodes a batch as a remote write request. The first pass links the items of each series into a
 * chain. The second pass writes one TimeSeries per chain.
 *
 * Invariants:
 * - ME1: During the first pass, out_series.item is the index + 1 of the chain's last item. The
 *   second pass resets it to 0.
 * - ME2: A chain has floats or histograms, never both. Receivers append all of one kind before the
 *   other, which would break the time order.
 * - ME3: Most of a 1.0 message consists of repeated labels, and the encoder knows which they are.
 *   It therefore writes snappy copies and literals directly, without building the uncompressed
 *   message. This takes about half the time, and the result is up to a fifth larger. */
#include "longterm/remote/send/batch_int.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "longterm/remote/send/packer_int.h"

#define KEEP_BYTES (4u << 20)
#define AHEAD      8 /* The prefetch distance, in items. */

/* A message that exceeds 1/PACKED_PART of its uncompressed size is compressed again with the
 * general snappy encoder, which searches for matches. */
#define PACKED_PART 4

enum { /* Protobuf tags that fit in one byte. */
       TAG_SAMPLE = 2 << 3 | PB_LEN,
       TAG_VALUE = 1 << 3 | PB_I64,
       TAG_TIME = 2 << 3 | PB_VARINT,
};

void message_writer_deinit(struct message_writer *w)
{
    buf_deinit(&w->plain);
    buf_deinit(&w->series);
    map_deinit(&w->symbols);
    mem_free(w->of_label);
    mem_free(w->parts);
}

/* ---- the chains ---- */

/* Links the items of each series, omits those that are too old, and counts both groups in *r. */
static void chain_items(const struct message_request *q, struct message_result *r)
{
    struct out_item *v = q->batch->v;
    q->batch->repeats = true;
    *r = (struct message_result){ .highest = INT64_MIN, .lowest = INT64_MAX };

    for (size_t i = 0; i < q->batch->n; i++) {
        struct out_item *one = &v[i];
        struct out_series *s = one->series;
        ASSERT_SLOW(s->item == 0 || (s->item <= i && v[s->item - 1].series == s)); /* ME1 */
        one->next = 0;
        one->follows = true;

        /* An exemplar is omitted if no sample of its series precedes it in the message. */
        if (one->kind == OUT_EXEMPLAR ? s->item == 0 : one->t < q->oldest) {
            r->too_old.of[one->kind]++;
            continue;
        }

        if (one->kind != OUT_EXEMPLAR) {
            r->highest = one->t > r->highest ? one->t : r->highest;
            r->lowest = one->t < r->lowest ? one->t : r->lowest;
        }
        r->sent.of[one->kind]++;

        if (s->item && (one->kind == OUT_EXEMPLAR || (one->kind == OUT_FLOAT) == s->item_is_float))
            v[s->item - 1].next = (uint32_t)i + 1;
        else
            one->follows = false;
        s->item_is_float = one->kind == OUT_EXEMPLAR ? s->item_is_float : one->kind == OUT_FLOAT;
        s->item = (uint32_t)i + 1;
    }
}

static const struct out_item *next_of(const struct out_batch *b, const struct out_item *i)
{
    return i->next ? &b->v[i->next - 1] : NULL;
}

static struct str bytes_of(const struct out_batch *b, const struct out_item *i)
{
    ASSERT(i->kind != OUT_FLOAT);
    ASSERT((size_t)i->u.bytes.at + i->u.bytes.n <= b->bytes.n);
    return str_of(b->bytes.p + i->u.bytes.at, i->u.bytes.n);
}

static char *put_varint(char *p, uint64_t v)
{
    for (; v >= 0x80; v >>= 7)
        *p++ = (char)(v | 0x80);
    *p++ = (char)v;
    return p;
}

/* The encoded timestamp field of a Sample. It is cached, because all samples of a scrape share it.
 */
struct time_field {
    int64_t t;
    size_t n; /* 0 before the first use. */
    char bytes[16];
};

static inline const struct time_field *time_field_of(struct time_field *last, int64_t t)
{
    if (UNLIKELY(last->t != t || last->n == 0)) {
        last->t = t;
        last->bytes[0] = TAG_TIME;
        last->n = (size_t)(put_varint(last->bytes + 1, (uint64_t)t) - last->bytes);
    }
    return last;
}

/* The Sample message is the same in both versions. Encoding one may write up to SAMPLE_BYTES_MAX
 * bytes. */
#define SAMPLE_HEAD_BYTES 3
#define SAMPLE_BYTES_MAX  (SAMPLE_HEAD_BYTES + 8 + 16)
static inline size_t sample_bytes(const struct time_field *time)
{
    return SAMPLE_HEAD_BYTES + sizeof(double) + time->n;
}

static inline char *put_sample_head(char *p, const struct time_field *time)
{
    p[0] = TAG_SAMPLE;
    p[1] = (char)(sample_bytes(time) - 2);
    p[2] = TAG_VALUE;
    return p + SAMPLE_HEAD_BYTES;
}

static inline char *put_sample_rest(char *p, double v, const struct time_field *time)
{
    memcpy(p, &v, sizeof v);
    memcpy(p + sizeof v, time->bytes, sizeof time->bytes);
    return p + sizeof v + time->n;
}

static void grow_labels(struct message_writer *w, sym label)
{
    size_t n = mem_grow(w->of_label_count, (size_t)label + 1);
    w->of_label = mem_realloc_array(w->of_label, n, sizeof *w->of_label);
    memset(w->of_label + w->of_label_count, 0, (n - w->of_label_count) * sizeof *w->of_label);
    w->of_label_count = n;
}

static inline struct written_label *written_label_of(struct message_writer *w, sym label)
{
    if (UNLIKELY(label >= w->of_label_count))
        grow_labels(w, label);
    return &w->of_label[label];
}

static void begin_message(struct message_writer *w, const struct message_request *q,
                          struct message_result *r)
{
    const struct out_batch *b = q->batch;
    if (b->repeats || b->lowest < q->oldest)
        chain_items(q, r);
    else /* In the common case every item is its own chain. */
        *r = (struct message_result){
            .sent.of = { [OUT_FLOAT] = b->n - b->histograms, [OUT_HISTOGRAM] = b->histograms },
            .highest = b->highest,
            .lowest = b->lowest
        };
    ASSERT(out_counts_all(&r->sent) + out_counts_all(&r->too_old) == b->n);

    buf_reset(&w->plain);
    if (++w->stamp == 0) { /* After a wraparound, old stamps would look current. */
        w->of_label_count = 0;
        w->stamp = 1;
    }
}

static void compress_message(struct message_writer *w, struct buf *out)
{
    buf_reset(out);
    snappy_encode(buf_view(&w->plain), out);
    if (w->plain.capacity > KEEP_BYTES)
        buf_deinit(&w->plain);
}

/* ---- version 1.0 ---- */

/* A message is a sequence of parts. Parts with the same key have the same bytes. */
struct message_part {
    uint32_t key; /* The sym of a label, or one of the KEY_ constants combined with a length. */
    uint32_t n;

    /* The uncompressed offset. The part after a KEY_SAMPLE part stores the bits of the value here
     * instead. */
    uint64_t at;
};

/* The tag and length of a TimeSeries. */
#define KEY_SERIES UINT32_C(0x80000000)

/* The bytes of a Sample before its value. */
#define KEY_SAMPLE UINT32_C(0xc0000000)
#define HEADS      256
#define KEY_NONE   0 /* Matches no other part, and so ends any copy that reaches it. */

struct packing {
    struct packer k;
    struct message_part *parts;
    size_t count;

    /* The part that would extend the open copy. Part 0 has KEY_NONE and means that there is none.
     */
    size_t source;

    /* The distance, in parts, at which the previous series found most of its labels. Scrape
     * responses repeat their label sets for each metric. */
    size_t stride;

    /* A hash table with HEADS slots, keyed by length: the first part of the last TimeSeries of that
     * length. */
    uint32_t *heads;

    /* The remaining fields describe the previous float. This is the part after it, or 0 if there
     * was none. */
    size_t after_float;
    size_t float_end;
    uint64_t bits;
    int64_t t;
};

static inline void add_part(struct packing *m, uint32_t key, size_t n)
{
    m->parts[m->count++] = (struct message_part){ key, (uint32_t)n, m->k.at };
}

/* Extends the open copy by one part if the next source part has this key. Returns whether it did.
 */
static inline bool extend_copy(struct packing *m, uint32_t key)
{
    if (m->parts[m->source].key != key)
        return false;
    size_t n = m->parts[m->source++].n;
    add_part(m, key, n);
    m->k.at += n;
    return true;
}

static inline void copy_from(struct packing *m, size_t part)
{
    m->source = part;
    packer_copy(&m->k, m->parts[part].at);
    (void)extend_copy(m, m->parts[part].key);
}

static inline char *pack_new(struct packing *m, uint32_t key, size_t n)
{
    add_part(m, key, n);
    m->source = 0;
    return packer_literal(&m->k, n);
}

/* Opens a copy at an earlier occurrence of a label. If there is none, writes the label as a literal
 * and returns false. */
static inline bool find_label(struct message_writer *w, struct packing *m, sym label)
{
    if (m->parts[m->count - m->stride].key == label) {
        m->source = m->count - m->stride;
    } else {
        struct written_label *l = written_label_of(w, label);
        m->source = l->stamp == w->stamp ? l->part : 0;
        *l = (struct written_label){ .stamp = w->stamp, .part = (uint32_t)m->count };
        if (UNLIKELY(m->source == 0)) {
            struct str text = symtab_str(w->texts, label);
            memcpy(pack_new(m, label, text.n), text.p, text.n);
            return false;
        }
    }
    packer_copy(&m->k, m->parts[m->source].at);
    return true;
}

static inline void pack_labels(struct message_writer *w, struct packing *m, const sym *label,
                               const sym *end)
{
    size_t longest = 1, stride = m->stride;
    for (;;) {
        const struct message_part *from = m->parts + m->source;
        struct message_part *to = m->parts + m->count;
        size_t n = 0, at = m->k.at;

        /* This is copy_goes_on() with its state in registers. */
        for (; label + n < end && from[n].key == label[n]; n++) {
            to[n] = (struct message_part){ from[n].key, from[n].n, at };
            at += from[n].n;
        }

        if (n > longest) {
            longest = n;
            stride = m->count - m->source;
        }

        m->k.at = at;
        m->source += n;
        m->count += n;
        label += n;
        if (label == end)
            break;
        label += !find_label(w, m, *label);
    }
    m->stride = stride;
}

/* Writes a Sample. The high bytes of the value and the timestamp after them usually equal those of
 * the previous float, and the low bytes are usually zero, so both ends are written as copies. */
static inline void pack_float(struct packing *m, double v, const struct time_field *time)
{
    const uint32_t key = KEY_SAMPLE | (uint32_t)time->n;
    const uint64_t bits = f64_bits(v), differ = bits ^ m->bits;
    const size_t after_float = m->count + 2;

    if (!extend_copy(m, key))
        put_sample_head(pack_new(m, key, SAMPLE_HEAD_BYTES), time);
    if (LIKELY(m->after_float && m->t == time->t)) {
        size_t same = differ ? (size_t)__builtin_clzll(differ) / 8 : sizeof bits;
        uint64_t unlike = m->source ? bits ^ m->parts[m->source].at : 1;
        size_t low = unlike ? (size_t)__builtin_ctzll(unlike) / 8 : sizeof bits;
        add_part(m, KEY_NONE, 0);
        m->k.at += low;
        if (low + same < sizeof bits)
            memcpy(packer_literal(&m->k, sizeof bits - low - same), &(uint64_t){ bits >> 8 * low },
                   sizeof bits);
        else
            same = sizeof bits - low;

        packer_copy(&m->k, m->float_end - time->n - same);
        m->k.at += same + time->n;
        m->source = m->after_float;
    } else {
        put_sample_rest(pack_new(m, KEY_NONE, sizeof bits + time->n), v, time);
    }

    m->parts[after_float - 1].at = bits;
    m->after_float = after_float;
    m->float_end = m->k.at;
    m->bits = bits;
    m->t = time->t;
}

static size_t field_bytes(size_t n)
{
    return 1 + (n < 1 << 7 ? 1 : n < 1 << 14 ? 2 : uvarint_size(n)) + n;
}

static char *put_field_head(char *p, unsigned number, size_t n)
{
    *p = (char)(number << 3 | PB_LEN);
    return put_varint(p + 1, n);
}

static inline void pack_series_header(struct packing *m, size_t n)
{
    const uint32_t key = n < KEY_SAMPLE - KEY_SERIES ? KEY_SERIES | (uint32_t)n : KEY_NONE,
                   last = m->heads[n % HEADS];
    m->heads[n % HEADS] = (uint32_t)m->count;
    if (key == KEY_NONE || m->parts[last].key != key)
        put_field_head(pack_new(m, key, field_bytes(n) - n), 1, n);
    else if (!extend_copy(m, key))
        copy_from(m, last);
}

static inline void make_room(struct message_writer *w, struct packing *m, struct buf *out,
                             size_t parts, size_t bytes)
{
    size_t room = PACKER_ROOM(bytes + m->k.at - m->k.copy_at);
    if (UNLIKELY(m->count + parts > w->parts_capacity)) {
        w->parts_capacity = mem_grow(w->parts_capacity, m->count + parts);
        m->parts = w->parts = mem_realloc_array(w->parts, w->parts_capacity, sizeof *w->parts);
    }
    if (UNLIKELY(room >= out->capacity - (size_t)(m->k.p - out->p))) {
        out->n = (size_t)(m->k.p - out->p);
        buf_reserve(out, room);
        m->k.p = out->p + out->n;
    }
}

static inline void pack_series(struct message_writer *w, struct packing *m,
                               const struct out_batch *b, const struct out_item *first,
                               struct time_field *time, struct buf *out)
{
    struct out_series *s = first->series;
    size_t n = s->labels_bytes, parts = 1 + (size_t)s->labels_count;
    s->item = 0;

    for (const struct out_item *i = first; i; i = next_of(b, i), parts += 2)
        n += i->kind == OUT_FLOAT ? sample_bytes(time_field_of(time, i->t))
                                  : field_bytes(i->u.bytes.n);
    make_room(w, m, out, parts, n);

    pack_series_header(m, n);
    pack_labels(w, m, s->labels, s->labels + s->labels_count);

    for (const struct out_item *i = first; i; i = next_of(b, i)) {
        ASSERT_SLOW(i->kind == OUT_EXEMPLAR ? i != first : i->kind == first->kind); /* ME2 */
        if (i->kind == OUT_FLOAT) {
            pack_float(m, i->u.v, time_field_of(time, i->t));
            continue;
        }
        struct str bytes = bytes_of(b, i);
        memcpy(put_field_head(pack_new(m, KEY_NONE, field_bytes(bytes.n)),
                              i->kind == OUT_HISTOGRAM ? 4 : 3, bytes.n),
               bytes.p, bytes.n);
    }
}

/* A snappy block starts with its uncompressed length. This many bytes are reserved for it, and the
 * block is moved if the length needs another number. */
#define LENGTH_BYTES 3
static void put_length(struct buf *out, const char *end, size_t length)
{
    const size_t bytes = uvarint_size(length), n = (size_t)(end - out->p) - LENGTH_BYTES;
    ASSERT(LENGTH_BYTES + n <= out->capacity); /* PACKER_ROOM() must have been sufficient. */
    out->n = LENGTH_BYTES + n;
    buf_reserve(out, bytes);
    if (bytes != LENGTH_BYTES)
        memmove(out->p + bytes, out->p + LENGTH_BYTES, n);
    put_varint(out->p, length);
    out->n = bytes + n;
    out->p[out->n] = 0;
}

/* Inlining everything keeps the packer in registers. */
__attribute__((flatten)) void message_write_v1(struct message_writer *w,
                                               const struct message_request *q, struct buf *out,
                                               struct message_result *r)
{
    const struct out_batch *b = q->batch;
    struct time_field time = { 0 };
    struct err ignored;

    begin_message(w, q, r);
    buf_reset(out);
    buf_fill(out, 0, LENGTH_BYTES);
    uint32_t heads[HEADS] = { 0 };
    struct packing m = { .k.p = out->p + out->n, .parts = w->parts, .heads = heads, .stride = 1 };
    make_room(w, &m, out, 1, 0);
    add_part(&m, KEY_NONE, 0);

    for (size_t i = 0; i < b->n; i++) {
        if (i + AHEAD < b->n)
            __builtin_prefetch(b->v[i + AHEAD].series->labels);
        if (!b->v[i].follows)
            pack_series(w, &m, b, &b->v[i], &time, out);
    }

    ASSERT(m.count <= w->parts_capacity);
    packer_close(&m.k);
    put_length(out, m.k.p, m.k.at);
    if (out->n > m.k.at / PACKED_PART && snappy_decode(buf_view(out), m.k.at, &w->plain, &ignored))
        compress_message(w, out);
}

/* ---- version 2.0 ---- */

/* Returns the symbol number of text, and adds it to the symbol table if necessary. */
static uint32_t symbol(struct message_writer *w, struct str text)
{
    void *known = map_get(&w->symbols, text);
    if (known)
        return (uint32_t)(uintptr_t)known - 1;
    map_put(&w->symbols, text, (void *)(uintptr_t)(w->symbols.count + 1));
    pb_write_str(&w->plain, 4, text);
    return (uint32_t)w->symbols.count - 1;
}

static const struct written_label *symbols_of(struct message_writer *w, sym label)
{
    if (written_label_of(w, label)->stamp != w->stamp) {
        struct str name, value;
        out_label_split(symtab_str(w->texts, label), &name, &value);
        uint32_t n = symbol(w, name), v = symbol(w, value);
        w->of_label[label] = (struct written_label){ .stamp = w->stamp, .name = n, .value = v };
    }
    return &w->of_label[label];
}

static void write_exemplar_v2(struct message_writer *w, struct str exemplar)
{
    struct buf *b = &w->series;
    struct pb_reader r;
    struct pb_field f;
    size_t at = pb_begin(b, 4), refs = pb_begin(b, 1);
    const char *rest = exemplar.p;

    pb_reader_init(&r, exemplar);
    while (pb_next(&r, &f) && f.number == 1) { /* The labels precede the other fields. */
        struct str name, value;
        out_label_split(str_of(rest, (size_t)(r.rest.p - rest)), &name, &value);
        uvarint_write(b, symbol(w, name));
        uvarint_write(b, symbol(w, value));
        rest = r.rest.p;
    }

    pb_end(b, refs);
    buf_append(b, rest, (size_t)(exemplar.p + exemplar.n - rest));
    pb_end(b, at);
}

static void write_metadata_v2(struct message_writer *w, sym metadata)
{
    const struct series_metadata m = out_metadata_of(w->texts, metadata);
    size_t at = pb_begin(&w->series, 5);
    pb_write_u64(&w->series, 1, m.type);
    pb_write_u64(&w->series, 3, symbol(w, m.help));
    pb_write_u64(&w->series, 4, symbol(w, m.unit));
    pb_end(&w->series, at);
}

static void write_series_v2(struct message_writer *w, const struct message_request *q,
                            const struct out_item *first, struct time_field *time)
{
    struct buf *b = &w->series;
    struct out_series *s = first->series;
    size_t at = pb_begin(b, 5), refs = pb_begin(b, 1);
    s->item = 0;

    for (size_t i = 0; i < s->labels_count; i++) {
        const struct written_label *l = symbols_of(w, s->labels[i]);
        buf_reserve(b, 2 * VARINT_BYTES_MAX);
        b->n = (size_t)(put_varint(put_varint(b->p + b->n, l->name), l->value) - b->p);
    }
    pb_end(b, refs);

    for (const struct out_item *i = first; i; i = next_of(q->batch, i)) {
        ASSERT_SLOW(i->kind == OUT_EXEMPLAR ? i != first : i->kind == first->kind); /* ME2 */
        if (i->kind == OUT_FLOAT) {
            buf_reserve(b, SAMPLE_BYTES_MAX);
            b->n = (size_t)(put_sample_rest(put_sample_head(b->p + b->n, time_field_of(time, i->t)),
                                            i->u.v, time) -
                            b->p);
        } else if (i->kind == OUT_HISTOGRAM) {
            pb_write_str(b, 3, bytes_of(q->batch, i));
        } else {
            write_exemplar_v2(w, bytes_of(q->batch, i));
        }
    }

    if (q->families)
        family_table_describe(q->families, s);
    if (s->metadata)
        write_metadata_v2(w, s->metadata);
    pb_end(b, at);
}

void message_write_v2(struct message_writer *w, const struct message_request *q, struct buf *out,
                      struct message_result *r)
{
    struct time_field time = { 0 };
    begin_message(w, q, r);
    buf_reset(&w->series);
    map_reset(&w->symbols);
    (void)symbol(w, STR_EMPTY); /* The protocol requires symbol 0 to be empty. */

    for (size_t i = 0; i < q->batch->n; i++)
        if (!q->batch->v[i].follows)
            write_series_v2(w, q, &q->batch->v[i], &time);

    buf_str(&w->plain, buf_view(&w->series));
    compress_message(w, out);
    if (w->series.capacity > KEEP_BYTES)
        buf_deinit(&w->series);
}
