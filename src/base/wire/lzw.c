/* Compresses and decompresses gossip messages. LZW (Welch, 1984) in the variable-width form of
 * GIF89a, appendix F.
 *
 * The data consists of segments that are separated by clear codes. Within a segment, codes are
 * numbered from 1, and everything follows from that position: the width of the code, and the
 * dictionary entry that it defines. Entry CODE_END + j is the text of the code at position j plus
 * the byte that follows it.
 *
 * Every entry is therefore a substring of the uncompressed text. The decoder stores only the offset
 * at which the text of each position begins, and expands a code by copying from its own output. The
 * encoder stores the entries as a trie whose edges are in a hash table. */
#include "base/wire/lzw.h"

#include "base/bytes.h"
#include "base/mem.h"

#include <string.h>

enum {
    CODE_CLEAR = 256,
    CODE_END = 257,
    CODE_MAX = 4095,
    WIDTH_MAX = 12,
    /* The position that defines the last entry. The encoder ends a segment after it. */
    POSITION_MAX = CODE_MAX - CODE_END,
};

/* Returns the width in bits of the code at a position. It fits the highest entry defined so far. */
static inline unsigned code_width(unsigned position)
{
    const unsigned highest = CODE_END + position - 1;
    return highest > CODE_MAX ? WIDTH_MAX : 32 - (unsigned)__builtin_clz(highest);
}

/* ---- encoding ---- */

#define SLOT_BITS_MAX 14

struct trie {
    uint32_t edge[CODE_MAX + 1];       /* of each entry: parent code << 8 | last byte */
    uint16_t slot[1 << SLOT_BITS_MAX]; /* entries by the hash of their edge; 0 is a free slot */
    unsigned slot_bits;
};

/* Empties the trie for a segment of at most text_bytes. A packet needs only a part of the table,
 * and clearing all of it would take longer than compressing the packet. */
static void trie_reset(struct trie *trie, size_t text_bytes)
{
    trie->slot_bits = 6;
    while (trie->slot_bits < SLOT_BITS_MAX && (size_t)1 << trie->slot_bits < 4 * text_bytes)
        trie->slot_bits++;
    memset(trie->slot, 0, sizeof trie->slot[0] << trie->slot_bits);
}

/* Consumes the longest prefix of the text at *next that has a code, and returns that code. If a
 * byte follows the prefix, their concatenation becomes the entry `new_code`. */
static inline unsigned trie_match(struct trie *trie, const uint8_t **next, const uint8_t *end,
                                  unsigned new_code)
{
    const uint32_t shift = 32 - trie->slot_bits, mask = UINT32_MAX >> shift;
    const uint8_t *p = *next;
    unsigned code = *p++;

    for (; p < end; p++) {
        const uint32_t edge = code << 8 | *p;
        uint32_t i = edge * 0x9e3779b1u >> shift; /* Fibonacci hashing */
        while (trie->slot[i] != 0 && trie->edge[trie->slot[i]] != edge)
            i = (i + 1) & mask;

        if (trie->slot[i] == 0) {
            trie->slot[i] = (uint16_t)new_code;
            trie->edge[new_code] = edge;
            break;
        }
        code = trie->slot[i];
    }

    *next = p;
    return code;
}

/* Appends codes to a buffer. The caller reserves the space. */
struct code_writer {
    char *next;
    uint32_t bits; /* of the incomplete byte at `next`, which is already stored there */
    unsigned bits_count;
};

static inline void write_code(struct code_writer *writer, unsigned code, unsigned position)
{
    writer->bits |= code << writer->bits_count;
    writer->bits_count += code_width(position);
    put_le32(writer->next, writer->bits);

    writer->next += writer->bits_count / 8;
    writer->bits >>= writer->bits_count & ~7u;
    writer->bits_count %= 8;
}

void lzw_encode(struct str in, struct buf *out)
{
    ASSERT(out->limit_bytes == 0);

    /* At worst each byte takes a code of 12 bits. The rest covers the clear codes, the end code and
     * the four bytes that write_code() stores. */
    buf_reserve(out, in.n + in.n / 2 + in.n / 1024 + 16);
    struct code_writer writer = { .next = out->p + out->n };
    const uint8_t *next = (const uint8_t *)in.p, *end = in.n > 0 ? next + in.n : next;

    struct trie trie;
    unsigned position = 1;
    do {
        write_code(&writer, CODE_CLEAR, position);
        trie_reset(&trie, (size_t)(end - next));
        for (position = 1; position <= POSITION_MAX && next != end; position++)
            write_code(&writer, trie_match(&trie, &next, end, CODE_END + position), position);
    } while (position > POSITION_MAX);
    write_code(&writer, CODE_END, position);

    out->n = (size_t)(writer.next - out->p);
    if (writer.bits_count > 0)
        out->n++;
    out->p[out->n] = '\0';
}

/* ---- decoding ---- */

struct lzw_decoder {
    size_t bit;        /* offset of the next code in the input */
    unsigned position; /* of the next code; it stops growing once the dictionary is full */
    size_t budget_bytes;
    size_t text_at[POSITION_MAX + 3]; /* by position: offset of its text in the output buffer */
};

static void decoder_init(struct lzw_decoder *decoder, size_t limit_bytes)
{
    decoder->bit = 0;
    decoder->position = 1;
    decoder->budget_bytes = limit_bytes;
}

struct lzw_decoder *lzw_decoder_new(size_t limit_bytes)
{
    struct lzw_decoder *decoder = MEM_NEW(struct lzw_decoder);
    decoder_init(decoder, limit_bytes);
    return decoder;
}

void lzw_decoder_free(struct lzw_decoder *decoder)
{
    mem_free(decoder);
}

/* Returns the code at a bit offset. The caller has checked that it lies within the input. */
static inline unsigned read_code(struct str in, size_t bit, unsigned width)
{
    const uint8_t *p = (const uint8_t *)in.p + bit / 8;
    uint32_t bits = p[0] | (uint32_t)p[1] << 8;
    if (bit / 8 + 2 < in.n)
        bits |= (uint32_t)p[2] << 16;
    return bits >> bit % 8 & ((1u << width) - 1);
}

static enum lzw_result failed(struct err *err, enum err_code code, const char *text)
{
    (void)err_set(err, code, "lzw: %s", text);
    return LZW_FAILED;
}

/* Most entries are short, so they are copied as one block of this size. */
#define COPY_BYTES 16

/* Appends out->p[from, from + length). The last byte may be the first one that is appended. */
static inline void copy_entry(struct buf *out, size_t from, size_t length)
{
    char *to = out->p + out->n;
    const char *text = out->p + from;
    if (length <= COPY_BYTES)
        memmove(to, text, COPY_BYTES);
    else
        memcpy(to, text, length - 1);
    to[length - 1] = text[length - 1];
}

/* Implements lzw_decoder_step(), except that it does not terminate the output with a NUL. */
static enum lzw_result decode_slice(struct lzw_decoder *decoder, struct str in, size_t slice_bytes,
                                    struct buf *out, struct err *err)
{
    for (const size_t start = out->n; out->n - start < slice_bytes;) {
        const unsigned position = decoder->position, width = code_width(position);
        if (decoder->bit + width > in.n * 8)
            return failed(err, ERR_INVALID, "unexpected EOF");
        const unsigned code = read_code(in, decoder->bit, width);
        decoder->bit += width;

        if (code == CODE_END)
            return LZW_DONE;
        if (code == CODE_CLEAR) {
            decoder->position = 1;
            continue;
        }

        /* An entry reaches from the text of its position to the first byte of the next one. */
        decoder->text_at[position] = out->n;
        size_t from = 0, length = 1;
        if (code > CODE_END) {
            const unsigned defined_at = code - CODE_END;
            if (defined_at >= position)
                return failed(err, ERR_INVALID, "invalid code");
            from = decoder->text_at[defined_at];
            length = decoder->text_at[defined_at + 1] - from + 1;
        }

        if (length > decoder->budget_bytes)
            return failed(err, ERR_LIMIT, "decompressed data exceeds the size limit");
        if (out->capacity - out->n <= length + COPY_BYTES)
            buf_reserve(out, length + COPY_BYTES);

        if (code > CODE_END)
            copy_entry(out, from, length);
        else
            out->p[out->n] = (char)code;
        out->n += length;
        decoder->budget_bytes -= length;
        /* With a full dictionary, the position stops at a spare slot of text_at. The slot before it
         * marks the end of the last entry and must not be overwritten. */
        if (position <= POSITION_MAX + 1)
            decoder->position++;
    }
    return LZW_MORE;
}

enum lzw_result lzw_decoder_step(struct lzw_decoder *decoder, struct str in, size_t slice_bytes,
                                 struct buf *out, struct err *err)
{
    ASSERT(out->limit_bytes == 0);
    const enum lzw_result result = decode_slice(decoder, in, slice_bytes, out, err);
    if (out->p)
        out->p[out->n] = '\0';
    return result;
}

bool lzw_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct lzw_decoder decoder;
    decoder_init(&decoder, limit_bytes);

    const size_t before = out->n;
    if (lzw_decoder_step(&decoder, in, SIZE_MAX, out, err) == LZW_DONE)
        return true;
    buf_truncate(out, before);
    return false;
}
