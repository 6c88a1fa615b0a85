/* Writing goes over the items twice: the first pass chains those of each series behind its first one, the second writes a
 * TimeSeries for each chain.
 *
 * ME1  out_series.item is a scratch of the first pass: the chain's last item, + 1. The second makes it 0 again.
 * ME2  A chain has samples or histograms, never both: receivers take all of one kind before the other, which would be out of order. */
#include "remote/send/batch_int.h"

#include "base/mem.h"
#include "wire/pb.h"
#include "wire/snappy.h"
#include "wire/varint.h"

#define KEEP_BYTES (4u << 20)
#define COPY_BYTES 32

enum { /* tags of one byte */
    TAG_SERIES_V1 = 1 << 3 | PB_LEN,
    TAG_SERIES_V2 = 5 << 3 | PB_LEN,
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
}

/* ---- the chains ---- */

static void chain(const struct message_request *q, struct message_result *r)
{
    struct out_item *v = q->batch->v;
    *r = (struct message_result){ .highest = INT64_MIN, .lowest = INT64_MAX };
    for (size_t i = 0; i < q->batch->n; i++) {
        struct out_item *one = &v[i];
        struct out_series *s = one->series;
        one->next = 0;
        one->leads = false;
        if (one->kind == OUT_EXEMPLAR ? s->item == 0 : one->t < q->oldest) { /* an exemplar goes with its sample */
            r->too_old.of[one->kind]++;
            continue;
        }
        if (one->kind != OUT_EXEMPLAR) {
            r->highest = one->t > r->highest ? one->t : r->highest;
            r->lowest = one->t < r->lowest ? one->t : r->lowest;
        }
        r->sent.of[one->kind]++;
        if (s->item && (one->kind == OUT_EXEMPLAR || one->kind == s->item_kind))
            v[s->item - 1].next = (uint32_t)i + 1;
        else
            one->leads = true;
        s->item_kind = one->kind == OUT_EXEMPLAR ? s->item_kind : one->kind;
        s->item = (uint32_t)i + 1;
    }
}

static const struct out_item *next_of(const struct out_batch *b, const struct out_item *i)
{
    return i->next ? &b->v[i->next - 1] : NULL;
}

static struct str bytes_of(const struct out_batch *b, const struct out_item *i)
{
    return str_of(b->bytes.p + i->u.bytes.at, i->u.bytes.n);
}

static char *put_varint(char *p, uint64_t v)
{
    for (; v >= 0x80; v >>= 7)
        *p++ = (char)(v | 0x80);
    *p++ = (char)v;
    return p;
}

/* A time as its field of a Sample. The samples of a scrape all have the same. */
struct time_field {
    int64_t t;
    size_t n; /* 0: none yet */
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

/* A Sample: the same in both versions. Writes up to SAMPLE_BYTES_MAX. */
#define SAMPLE_HEAD_BYTES 11
#define SAMPLE_BYTES_MAX  (SAMPLE_HEAD_BYTES + 16)
static inline char *put_sample(char *p, double v, const struct time_field *time)
{
    p[0] = TAG_SAMPLE;
    p[1] = (char)(SAMPLE_HEAD_BYTES - 2 + time->n);
    p[2] = TAG_VALUE;
    memcpy(p + 3, &v, sizeof v);
    memcpy(p + SAMPLE_HEAD_BYTES, time->bytes, sizeof time->bytes);
    return p + SAMPLE_HEAD_BYTES + time->n;
}

static void grow_labels(struct message_writer *w, sym label)
{
    size_t n = mem_grow(w->of_label_count, (size_t)label + 1);
    w->of_label = mem_realloc_array(w->of_label, n, sizeof *w->of_label);
    memset(w->of_label + w->of_label_count, 0, (n - w->of_label_count) * sizeof *w->of_label);
    w->of_label_count = n;
}

static inline struct written_label *written(struct message_writer *w, sym label)
{
    if (UNLIKELY(label >= w->of_label_count))
        grow_labels(w, label);
    return &w->of_label[label];
}

static void begin(struct message_writer *w, const struct message_request *q, struct message_result *r)
{
    chain(q, r);
    buf_reset(&w->plain);
    if (++w->stamp == 0) { /* old stamps would be taken for new ones */
        w->of_label_count = 0;
        w->stamp = 1;
    }
}

/* ---- version 1.0 ---- */

/* A label that the message has already is copied from there, in pieces of one size: up to COPY_BYTES too many. */
static inline char *put_label(struct message_writer *w, char *p, sym label)
{
    struct written_label *l = written(w, label);
    if (UNLIKELY(l->stamp != w->stamp)) {
        struct str text = symtab_str(w->texts, label);
        *l = (struct written_label){ .stamp = w->stamp, .at = u32_from_size((size_t)(p - w->plain.p)), .n = (uint32_t)text.n };
        return (char *)memcpy(p, text.p, text.n) + text.n;
    }
    const char *from = w->plain.p + l->at;
    size_t n = l->n;
    for (size_t i = 0; i < n; i += COPY_BYTES) {
        char piece[COPY_BYTES];
        memcpy(piece, from + i, sizeof piece);
        memcpy(p + i, piece, sizeof piece);
    }
    return p + n;
}

static void write_series_v1(struct message_writer *w, const struct out_batch *b, const struct out_item *first, struct time_field *time)
{
    struct out_series *s = first->series;
    size_t n = s->labels_bytes;
    s->item = 0;
    for (const struct out_item *i = first; i; i = next_of(b, i))
        n += i->kind == OUT_FLOAT ? SAMPLE_HEAD_BYTES + time_field_of(time, i->t)->n : 1 + uvarint_size(i->u.bytes.n) + i->u.bytes.n;
    buf_reserve(&w->plain, n + 1 + VARINT_BYTES_MAX + COPY_BYTES);
    char *p = w->plain.p + w->plain.n;
    *p++ = TAG_SERIES_V1;
    p = put_varint(p, n);
    for (size_t i = 0, count = s->labels_count; i < count; i++)
        p = put_label(w, p, s->labels[i]);
    for (const struct out_item *i = first; i; i = next_of(b, i)) {
        if (i->kind == OUT_FLOAT) {
            p = put_sample(p, i->u.v, time_field_of(time, i->t));
            continue;
        }
        struct str bytes = bytes_of(b, i);
        *p++ = (char)((i->kind == OUT_HISTOGRAM ? 4 : 3) << 3 | PB_LEN);
        p = put_varint(p, bytes.n);
        memcpy(p, bytes.p, bytes.n);
        p += bytes.n;
    }
    w->plain.n = (size_t)(p - w->plain.p);
}

static void finish(struct message_writer *w, struct buf *out)
{
    buf_reset(out);
    snappy_encode(buf_view(&w->plain), out);
    if (w->plain.capacity > KEEP_BYTES)
        buf_deinit(&w->plain);
}

void message_write_v1(struct message_writer *w, const struct message_request *q, struct buf *out, struct message_result *r)
{
    struct time_field time = { 0 };
    begin(w, q, r);
    for (size_t i = 0; i < q->batch->n; i++)
        if (q->batch->v[i].leads)
            write_series_v1(w, q->batch, &q->batch->v[i], &time);
    finish(w, out);
}

/* ---- version 2.0 ---- */

static uint32_t symbol(struct message_writer *w, struct str text)
{
    void *known = map_get(&w->symbols, text);
    if (known)
        return (uint32_t)(uintptr_t)known - 1;
    map_put(&w->symbols, text, (void *)(uintptr_t)(w->symbols_count + 1));
    pb_write_str(&w->plain, 4, text);
    return w->symbols_count++;
}

static const struct written_label *symbols_of(struct message_writer *w, sym label)
{
    if (written(w, label)->stamp != w->stamp) {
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
    while (pb_next(&r, &f) && f.number == 1) { /* labels stand in front */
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

static void write_metadata_v2(struct message_writer *w, const struct out_metadata *m)
{
    struct str help = symtab_str(w->texts, m->help), unit = symtab_str(w->texts, m->unit);
    if (m->type == SERIES_UNKNOWN && help.n == 0 && unit.n == 0)
        return;
    size_t at = pb_begin(&w->series, 5);
    pb_write_u64(&w->series, 1, m->type);
    pb_write_u64(&w->series, 3, symbol(w, help));
    pb_write_u64(&w->series, 4, symbol(w, unit));
    pb_end(&w->series, at);
}

static void write_series_v2(struct message_writer *w, const struct message_request *q, const struct out_item *first, struct time_field *time)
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
        if (i->kind == OUT_FLOAT) {
            buf_reserve(b, SAMPLE_BYTES_MAX);
            b->n = (size_t)(put_sample(b->p + b->n, i->u.v, time_field_of(time, i->t)) - b->p);
        } else if (i->kind == OUT_HISTOGRAM) {
            pb_write_str(b, 3, bytes_of(q->batch, i));
        } else {
            write_exemplar_v2(w, bytes_of(q->batch, i));
        }
    }
    if (q->families)
        family_table_describe(q->families, w->texts, s);
    write_metadata_v2(w, &s->metadata);
    pb_end(b, at);
}

void message_write_v2(struct message_writer *w, const struct message_request *q, struct buf *out, struct message_result *r)
{
    struct time_field time = { 0 };
    begin(w, q, r);
    buf_reset(&w->series);
    map_reset(&w->symbols);
    w->symbols_count = 0;
    (void)symbol(w, STR_EMPTY); /* number 0, as the format has it */
    for (size_t i = 0; i < q->batch->n; i++)
        if (q->batch->v[i].leads)
            write_series_v2(w, q, &q->batch->v[i], &time);
    buf_str(&w->plain, buf_view(&w->series));
    finish(w, out);
    if (w->series.capacity > KEEP_BYTES)
        buf_deinit(&w->series);
}
