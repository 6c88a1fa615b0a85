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
#include "remote/send/batch_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "remote/prompb_int.h"
#include "remote/send/packer_int.h"

/* A scratch buffer that has grown beyond this size is freed after its message. */
#define KEEP_BYTES     (4u << 20)
#define PREFETCH_ITEMS 8 /* The prefetch distance, in items. */

/* A message with a lower compression ratio is compressed again with the general snappy encoder,
 * which searches for matches. */
#define COMPRESSION_RATIO_MIN 4

enum { /* Protobuf tags that fit in one byte. */
       TAG_SAMPLE = PROMPB_SERIES_SAMPLES << 3 | PB_LEN,
       TAG_VALUE = PROMPB_SAMPLE_VALUE << 3 | PB_I64,
       TAG_TIME = PROMPB_SAMPLE_TIME << 3 | PB_VARINT,
};

void message_writer_deinit(struct message_writer *writer)
{
    buf_deinit(&writer->plain);
    buf_deinit(&writer->series);
    int_map_deinit(&writer->symbols);
    mem_free(writer->of_label);
    mem_free(writer->parts);
}

/* ---- the chains ---- */

/* Links the items of each series, omits those that are too old, and counts both groups in
 * *result. */
static void chain_items(const struct message_request *request, struct message_result *result)
{
    struct out_item *items = request->batch->v;
    /* The items are modified here, so a retry must not skip this pass. */
    request->batch->repeats = true;
    *result = (struct message_result){ .highest = INT64_MIN, .lowest = INT64_MAX };

    for (size_t i = 0; i < request->batch->n; i++) {
        struct out_item *item = &items[i];
        struct out_series *series = item->series;
        ASSERT_SLOW(series->item == 0 ||
                    (series->item <= i && items[series->item - 1].series == series)); /* ME1 */
        item->next = 0;
        item->follows = true;

        /* An exemplar is omitted if no sample of its series precedes it in the message. */
        if (item->kind == OUT_EXEMPLAR ? series->item == 0 : item->t < request->oldest) {
            result->too_old.of[item->kind]++;
            continue;
        }

        if (item->kind != OUT_EXEMPLAR) {
            result->highest = max_i64(item->t, result->highest);
            result->lowest = min_i64(item->t, result->lowest);
        }
        result->sent.of[item->kind]++;

        /* ME2: a change between floats and histograms starts a new chain. */
        if (series->item &&
            (item->kind == OUT_EXEMPLAR || (item->kind == OUT_FLOAT) == series->item_is_float))
            items[series->item - 1].next = (uint32_t)i + 1;
        else
            item->follows = false;
        if (item->kind != OUT_EXEMPLAR)
            series->item_is_float = item->kind == OUT_FLOAT;
        series->item = (uint32_t)i + 1;
    }
}

static const struct out_item *next_of(const struct out_batch *batch, const struct out_item *item)
{
    return item->next ? &batch->v[item->next - 1] : NULL;
}

static struct str bytes_of(const struct out_batch *batch, const struct out_item *item)
{
    ASSERT(item->kind != OUT_FLOAT);
    ASSERT((size_t)item->u.bytes.at + item->u.bytes.n <= batch->bytes.n);
    return str_of(batch->bytes.p + item->u.bytes.at, item->u.bytes.n);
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
    /* The length excludes the tag and the length byte itself. */
    p[1] = (char)(sample_bytes(time) - 2);
    p[2] = TAG_VALUE;
    return p + SAMPLE_HEAD_BYTES;
}

/* Writes the value and the timestamp. All of time->bytes is copied, because a fixed size is faster;
 * the returned address excludes the surplus. */
static inline char *put_sample_rest(char *p, double v, const struct time_field *time)
{
    memcpy(p, &v, sizeof v);
    memcpy(p + sizeof v, time->bytes, sizeof time->bytes);
    return p + sizeof v + time->n;
}

static void grow_labels(struct message_writer *writer, sym label)
{
    size_t n = mem_grow(writer->of_label_count, (size_t)label + 1);
    writer->of_label = mem_realloc_array(writer->of_label, n, sizeof *writer->of_label);
    memset(writer->of_label + writer->of_label_count, 0,
           (n - writer->of_label_count) * sizeof *writer->of_label);
    writer->of_label_count = n;
}

static inline struct written_label *written_label_of(struct message_writer *writer, sym label)
{
    if (UNLIKELY(label >= writer->of_label_count))
        grow_labels(writer, label);
    return &writer->of_label[label];
}

/* Chains and counts the items, and advances the stamp, which invalidates what writer->of_label has
 * recorded about the previous message. */
static void begin_message(struct message_writer *writer, const struct message_request *request,
                          struct message_result *result)
{
    const struct out_batch *batch = request->batch;
    if (batch->repeats || batch->lowest < request->oldest)
        chain_items(request, result);
    else /* In the common case every item is its own chain. */
        *result = (struct message_result){ .sent.of = { [OUT_FLOAT] = batch->n - batch->histograms,
                                                        [OUT_HISTOGRAM] = batch->histograms },
                                           .highest = batch->highest,
                                           .lowest = batch->lowest };
    ASSERT(out_counts_all(&result->sent) + out_counts_all(&result->too_old) == batch->n);

    buf_reset(&writer->plain);
    writer->stamp++;
    if (writer->stamp == 0) { /* After a wraparound, old stamps would look current. */
        writer->of_label_count = 0;
        writer->stamp = 1;
    }
}

static void compress_message(struct message_writer *writer, struct buf *out)
{
    buf_reset(out);
    snappy_encode(buf_view(&writer->plain), out);
    if (writer->plain.capacity > KEEP_BYTES)
        buf_deinit(&writer->plain);
}

/* ---- version 1.0 ---- */

/* A message is a sequence of parts, such as a label or the header of a TimeSeries. Parts with the
 * same key have the same bytes, so a later one can be a snappy copy of an earlier one. The "open
 * copy" is the latest such copy, which grows while the parts continue to match. */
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
#define HEAD_SLOTS 256
#define KEY_NONE   0 /* Matches no other part, and so ends any copy that reaches it. */

struct packing {
    struct packer packer;
    struct message_part *parts;
    size_t count;

    /* The part that would extend the open copy. Part 0 has KEY_NONE and means that there is none.
     */
    size_t source;

    /* The distance, in parts, at which the previous series found most of its labels. Scrape
     * responses repeat their label sets for each metric. */
    size_t stride;

    /* A hash table of size HEAD_SLOTS, keyed by length: the first part of the last TimeSeries of
     * that length. */
    uint32_t *heads;

    /* The remaining fields describe the previous float. This is the part after it, or 0 if there
     * was none. */
    size_t after_float;
    size_t float_end;
    uint64_t bits;
    int64_t t;
};

static inline void add_part(struct packing *packing, uint32_t key, size_t n)
{
    packing->parts[packing->count++] =
        (struct message_part){ key, (uint32_t)n, packing->packer.at };
}

/* Extends the open copy by one part if the next source part has this key. Returns whether it did.
 */
static inline bool extend_copy(struct packing *packing, uint32_t key)
{
    if (packing->parts[packing->source].key != key)
        return false;
    size_t n = packing->parts[packing->source++].n;
    add_part(packing, key, n);
    packing->packer.at += n;
    return true;
}

static inline void copy_from(struct packing *packing, size_t part)
{
    packing->source = part;
    packer_copy(&packing->packer, packing->parts[part].at);
    (void)extend_copy(packing, packing->parts[part].key);
}

/* Adds a part of n bytes as a literal, and returns where the caller must write them. */
static inline char *pack_literal(struct packing *packing, uint32_t key, size_t n)
{
    add_part(packing, key, n);
    packing->source = 0;
    return packer_literal(&packing->packer, n);
}

/* Opens a copy at an earlier occurrence of a label. If there is none, writes the label as a literal
 * and returns false. */
static inline bool find_label(struct message_writer *writer, struct packing *packing, sym label)
{
    /* Try the distance that suited the previous series first, and then the table of labels. */
    if (packing->parts[packing->count - packing->stride].key == label) {
        packing->source = packing->count - packing->stride;
    } else {
        struct written_label *written = written_label_of(writer, label);
        packing->source = written->stamp == writer->stamp ? written->part : 0;
        *written =
            (struct written_label){ .stamp = writer->stamp, .part = (uint32_t)packing->count };
        if (UNLIKELY(packing->source == 0)) {
            struct str text = symtab_str(writer->texts, label);
            memcpy(pack_literal(packing, label, text.n), text.p, text.n);
            return false;
        }
    }
    packer_copy(&packing->packer, packing->parts[packing->source].at);
    return true;
}

/* Writes labels as runs that are copied from earlier series. The distance of the longest run
 * becomes the first guess for the next series. */
static inline void pack_labels(struct message_writer *writer, struct packing *packing,
                               const sym *label, const sym *end)
{
    size_t longest = 1, stride = packing->stride;
    for (;;) {
        const struct message_part *from = packing->parts + packing->source;
        struct message_part *to = packing->parts + packing->count;
        size_t n = 0, at = packing->packer.at;

        /* This is extend_copy() with its state in registers. */
        for (; label + n < end && from[n].key == label[n]; n++) {
            to[n] = (struct message_part){ from[n].key, from[n].n, at };
            at += from[n].n;
        }

        if (n > longest) {
            longest = n;
            stride = packing->count - packing->source;
        }

        packing->packer.at = at;
        packing->source += n;
        packing->count += n;
        label += n;
        if (label == end)
            break;
        if (!find_label(writer, packing, *label))
            label++;
    }
    packing->stride = stride;
}

/* Writes a Sample. The high bytes of the value and the timestamp after them usually equal those of
 * the previous float, and the low bytes are usually zero, so both ends are written as copies. */
static inline void pack_float(struct packing *packing, double value, const struct time_field *time)
{
    const uint32_t key = KEY_SAMPLE | (uint32_t)time->n;
    const uint64_t bits = f64_bits(value), previous_xor = bits ^ packing->bits;
    /* A Sample adds two parts: its head, and its value together with the timestamp. */
    const size_t after_float = packing->count + 2;

    if (!extend_copy(packing, key))
        put_sample_head(pack_literal(packing, key, SAMPLE_HEAD_BYTES), time);
    if (LIKELY(packing->after_float && packing->t == time->t)) {
        /* The value is little-endian. Its low bytes extend the open copy as far as they match the
         * source of that copy. Its high bytes start a copy of the previous float. The bytes in
         * between are a literal. */
        size_t high_bytes = previous_xor ? (size_t)__builtin_clzll(previous_xor) / 8 : sizeof bits;
        /* The `at` of a value part holds the value's bits. Without an open copy, the 1 makes no low
         * byte match. */
        uint64_t source_xor = packing->source ? bits ^ packing->parts[packing->source].at : 1;
        size_t low_bytes = source_xor ? (size_t)__builtin_ctzll(source_xor) / 8 : sizeof bits;
        add_part(packing, KEY_NONE, 0);
        packing->packer.at += low_bytes;
        if (low_bytes + high_bytes < sizeof bits)
            memcpy(packer_literal(&packing->packer, sizeof bits - low_bytes - high_bytes),
                   &(uint64_t){ bits >> 8 * low_bytes }, sizeof bits);
        else
            high_bytes = sizeof bits - low_bytes;

        packer_copy(&packing->packer, packing->float_end - time->n - high_bytes);
        packing->packer.at += high_bytes + time->n;
        packing->source = packing->after_float;
    } else {
        put_sample_rest(pack_literal(packing, KEY_NONE, sizeof bits + time->n), value, time);
    }

    packing->parts[after_float - 1].at = bits;
    packing->after_float = after_float;
    packing->float_end = packing->packer.at;
    packing->bits = bits;
    packing->t = time->t;
}

/* Returns the size of a field with n bytes of content, including its tag and length. */
static size_t field_bytes(size_t n)
{
    if (n < 1 << 7)
        return 2 + n;
    if (n < 1 << 14)
        return 3 + n;
    return 1 + uvarint_size(n) + n;
}

static char *put_field_head(char *p, unsigned number, size_t n)
{
    *p = (char)(number << 3 | PB_LEN);
    return put_varint(p + 1, n);
}

/* Writes the tag and the length n of a TimeSeries, as a copy if an earlier one had the same
 * length. */
static inline void pack_series_header(struct packing *packing, size_t n)
{
    /* A length that would reach into the type bits of the key is always written as a literal. */
    const uint32_t key = n < KEY_SAMPLE - KEY_SERIES ? KEY_SERIES | (uint32_t)n : KEY_NONE;
    const uint32_t last = packing->heads[n % HEAD_SLOTS];
    packing->heads[n % HEAD_SLOTS] = (uint32_t)packing->count;
    if (key == KEY_NONE || packing->parts[last].key != key)
        put_field_head(pack_literal(packing, key, field_bytes(n) - n), V1_REQUEST_SERIES, n);
    else if (!extend_copy(packing, key))
        copy_from(packing, last);
}

/* Reserves space for further parts, and output for `bytes` more uncompressed bytes. */
static inline void make_room(struct message_writer *writer, struct packing *packing,
                             struct buf *out, size_t parts, size_t bytes)
{
    size_t room = PACKER_ROOM(bytes + packing->packer.at - packing->packer.copy_at);
    if (UNLIKELY(packing->count + parts > writer->parts_capacity)) {
        writer->parts_capacity = mem_grow(writer->parts_capacity, packing->count + parts);
        writer->parts =
            mem_realloc_array(writer->parts, writer->parts_capacity, sizeof *writer->parts);
        packing->parts = writer->parts;
    }
    if (UNLIKELY(room >= out->capacity - (size_t)(packing->packer.p - out->p))) {
        out->n = (size_t)(packing->packer.p - out->p);
        buf_reserve(out, room);
        packing->packer.p = out->p + out->n;
    }
}

/* Writes the chain that begins at `first` as one TimeSeries. Its length comes first, so the
 * chain is measured before it is written. */
static inline void pack_series(struct message_writer *writer, struct packing *packing,
                               const struct out_batch *batch, const struct out_item *first,
                               struct time_field *time, struct buf *out)
{
    struct out_series *series = first->series;
    size_t n = series->labels_bytes, parts = 1 + (size_t)series->labels_count;
    series->item = 0;

    for (const struct out_item *item = first; item; item = next_of(batch, item)) {
        n += item->kind == OUT_FLOAT ? sample_bytes(time_field_of(time, item->t))
                                     : field_bytes(item->u.bytes.n);
        parts += 2; /* A float needs two parts, and any other item one. */
    }
    make_room(writer, packing, out, parts, n);

    pack_series_header(packing, n);
    pack_labels(writer, packing, series->labels, series->labels + series->labels_count);

    for (const struct out_item *item = first; item; item = next_of(batch, item)) {
        ASSERT_SLOW(item->kind == OUT_EXEMPLAR ? item != first
                                               : item->kind == first->kind); /* ME2 */
        if (item->kind == OUT_FLOAT) {
            pack_float(packing, item->u.v, time_field_of(time, item->t));
            continue;
        }
        struct str bytes = bytes_of(batch, item);
        const unsigned number =
            item->kind == OUT_HISTOGRAM ? V1_SERIES_HISTOGRAMS : V1_SERIES_EXEMPLARS;
        char *literal = pack_literal(packing, KEY_NONE, field_bytes(bytes.n));
        memcpy(put_field_head(literal, number, bytes.n), bytes.p, bytes.n);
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
__attribute__((flatten)) void message_write_v1(struct message_writer *writer,
                                               const struct message_request *request,
                                               struct buf *out, struct message_result *result)
{
    const struct out_batch *batch = request->batch;
    struct time_field time = { 0 };
    struct err ignored;

    begin_message(writer, request, result);
    buf_reset(out);
    buf_fill(out, 0, LENGTH_BYTES);
    uint32_t heads[HEAD_SLOTS] = { 0 };
    struct packing packing = {
        .packer.p = out->p + out->n, .parts = writer->parts, .heads = heads, .stride = 1
    };
    /* Part 0 is a sentinel that matches nothing, so that a source of 0 means no open copy. */
    make_room(writer, &packing, out, /*parts=*/1, /*bytes=*/0);
    add_part(&packing, KEY_NONE, 0);

    for (size_t i = 0; i < batch->n; i++) {
        if (i + PREFETCH_ITEMS < batch->n)
            __builtin_prefetch(batch->v[i + PREFETCH_ITEMS].series->labels);
        if (!batch->v[i].follows)
            pack_series(writer, &packing, batch, &batch->v[i], &time, out);
    }

    ASSERT(packing.count <= writer->parts_capacity);
    packer_close(&packing.packer);
    put_length(out, packing.packer.p, packing.packer.at);
    if (out->n > packing.packer.at / COMPRESSION_RATIO_MIN &&
        snappy_decode(buf_view(out), packing.packer.at, &writer->plain, &ignored))
        compress_message(writer, out);
}

/* ---- version 2.0 ---- */

/* Returns the symbol number of text, and adds it to the symbol table if necessary. */
static uint32_t intern_symbol(struct message_writer *writer, struct str text)
{
    const uint64_t known = int_map_get(&writer->symbols, text);
    if (known)
        return (uint32_t)known - 1;
    int_map_put(&writer->symbols, text, writer->symbols.table.count + 1);
    pb_write_str(&writer->plain, V2_REQUEST_SYMBOLS, text);
    return (uint32_t)writer->symbols.table.count - 1;
}

static const struct written_label *symbols_of(struct message_writer *writer, sym label)
{
    if (written_label_of(writer, label)->stamp != writer->stamp) {
        struct str name, value;
        out_label_split(symtab_str(writer->texts, label), &name, &value);
        uint32_t name_ref = intern_symbol(writer, name), value_ref = intern_symbol(writer, value);
        writer->of_label[label] =
            (struct written_label){ .stamp = writer->stamp, .name = name_ref, .value = value_ref };
    }
    return &writer->of_label[label];
}

/* Converts an Exemplar of version 1.0 by replacing its labels with symbol references. */
static void write_exemplar_v2(struct message_writer *writer, struct str exemplar)
{
    struct buf *out = &writer->series;
    struct pb_reader r;
    struct pb_field field;
    size_t at = pb_begin(out, V2_SERIES_EXEMPLARS);
    size_t refs = pb_begin(out, PROMPB_EXEMPLAR_LABELS);
    const char *rest = exemplar.p;

    pb_reader_init(&r, exemplar);
    while (pb_next(&r, &field) &&
           field.number == PROMPB_EXEMPLAR_LABELS) { /* The labels precede the other fields. */
        struct str name, value;
        out_label_split(str_of(rest, (size_t)(r.rest.p - rest)), &name, &value);
        uvarint_write(out, intern_symbol(writer, name));
        uvarint_write(out, intern_symbol(writer, value));
        rest = r.rest.p;
    }

    pb_end(out, refs);
    buf_append(out, rest, (size_t)(exemplar.p + exemplar.n - rest));
    pb_end(out, at);
}

static void write_metadata_v2(struct message_writer *writer, sym metadata)
{
    const struct series_metadata m = out_metadata_of(writer->texts, metadata);
    size_t at = pb_begin(&writer->series, V2_SERIES_METADATA);
    pb_write_u64(&writer->series, V2_METADATA_TYPE, m.type);
    pb_write_u64(&writer->series, V2_METADATA_HELP, intern_symbol(writer, m.help));
    pb_write_u64(&writer->series, V2_METADATA_UNIT, intern_symbol(writer, m.unit));
    pb_end(&writer->series, at);
}

/* Writes the chain that begins at `first` as one TimeSeries, and adds its strings to the symbol
 * table. */
static void write_series_v2(struct message_writer *writer, const struct message_request *request,
                            const struct out_item *first, struct time_field *time)
{
    struct buf *out = &writer->series;
    struct out_series *series = first->series;
    size_t at = pb_begin(out, V2_REQUEST_SERIES);
    size_t refs = pb_begin(out, PROMPB_SERIES_LABELS);
    series->item = 0;

    for (size_t i = 0; i < series->labels_count; i++) {
        const struct written_label *written = symbols_of(writer, series->labels[i]);
        buf_reserve(out, 2 * VARINT_BYTES_MAX);
        char *end = put_varint(out->p + out->n, written->name);
        end = put_varint(end, written->value);
        out->n = (size_t)(end - out->p);
    }
    pb_end(out, refs);

    for (const struct out_item *item = first; item; item = next_of(request->batch, item)) {
        ASSERT_SLOW(item->kind == OUT_EXEMPLAR ? item != first
                                               : item->kind == first->kind); /* ME2 */
        if (item->kind == OUT_FLOAT) {
            buf_reserve(out, SAMPLE_BYTES_MAX);
            char *end = put_sample_head(out->p + out->n, time_field_of(time, item->t));
            end = put_sample_rest(end, item->u.v, time);
            out->n = (size_t)(end - out->p);
        } else if (item->kind == OUT_HISTOGRAM) {
            pb_write_str(out, V2_SERIES_HISTOGRAMS, bytes_of(request->batch, item));
        } else {
            write_exemplar_v2(writer, bytes_of(request->batch, item));
        }
    }

    if (request->families)
        family_table_describe(request->families, series);
    if (series->metadata)
        write_metadata_v2(writer, series->metadata);
    pb_end(out, at);
}

void message_write_v2(struct message_writer *writer, const struct message_request *request,
                      struct buf *out, struct message_result *result)
{
    struct time_field time = { 0 };
    begin_message(writer, request, result);
    buf_reset(&writer->series);
    int_map_reset(&writer->symbols);
    (void)intern_symbol(writer, STR_EMPTY); /* The protocol requires symbol 0 to be empty. */

    for (size_t i = 0; i < request->batch->n; i++)
        if (!request->batch->v[i].follows)
            write_series_v2(writer, request, &request->batch->v[i], &time);

    buf_str(&writer->plain, buf_view(&writer->series));
    compress_message(writer, out);
    if (writer->series.capacity > KEEP_BYTES)
        buf_deinit(&writer->series);
}
