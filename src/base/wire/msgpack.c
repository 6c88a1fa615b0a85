/* Implements the MessagePack reader and writer. Every read consumes at least the type byte. Lengths
 * and element counts are checked against the remaining input, so a header cannot announce more data
 * than the message contains. */
#include "base/wire/msgpack.h"

#include "base/mem.h"

/* The first byte of a value. The "fix" ranges hold a small value or length in their low bits. */
enum {
    FIXINT_LAST = 0x7F,
    FIXMAP = 0x80,
    FIXMAP_LAST = 0x8F,
    FIXARRAY = 0x90,
    FIXARRAY_LAST = 0x9F,
    FIXSTR = 0xA0,
    FIXSTR_LAST = 0xBF,
    NIL = 0xC0,
    FALSE_ = 0xC2,
    TRUE_ = 0xC3,
    BIN8 = 0xC4,
    BIN16,
    BIN32,
    EXT8 = 0xC7,
    EXT16,
    EXT32,
    FLOAT32 = 0xCA,
    FLOAT64,
    UINT8 = 0xCC,
    UINT16,
    UINT32,
    UINT64,
    INT8 = 0xD0,
    INT16,
    INT32,
    INT64,
    FIXEXT1 = 0xD4,
    FIXEXT16 = 0xD8,
    STR8 = 0xD9,
    RAW16,
    RAW32,
    ARRAY16 = 0xDC,
    ARRAY32,
    MAP16 = 0xDE,
    MAP32,
    NEGATIVE_FIXINT = 0xE0,
};

void msgpack_reader_init(struct msgpack_reader *r, struct str text)
{
    *r = (struct msgpack_reader){ .rest = text };
}

static bool fail(struct msgpack_reader *r)
{
    r->failed = true;
    return false;
}

static bool read_type(struct msgpack_reader *r, uint8_t *type)
{
    if (r->failed || r->rest.n == 0)
        return fail(r);
    *type = (uint8_t)r->rest.p[0];
    r->rest = str_from(r->rest, 1);
    return true;
}

/* Reads a big-endian integer of 1, 2, 4 or 8 bytes. */
static bool read_be(struct msgpack_reader *r, size_t bytes, uint64_t *v)
{
    if (r->rest.n < bytes)
        return fail(r);
    uint64_t sum = 0;
    for (size_t i = 0; i < bytes; i++)
        sum = sum << 8 | (uint8_t)r->rest.p[i];
    r->rest = str_from(r->rest, bytes);
    *v = sum;
    return true;
}

static bool read_bytes(struct msgpack_reader *r, uint64_t n, struct str *s)
{
    if (n > r->rest.n)
        return fail(r);
    *s = str_of(r->rest.p, (size_t)n);
    r->rest = str_from(r->rest, (size_t)n);
    return true;
}

/* Reads a map or array header and returns its count. `fix` is the type of the short format, and
 * `wide` and wide + 1 are the 16-bit and 32-bit formats. Each entry needs at least bytes_each. */
static size_t read_container_header(struct msgpack_reader *r, uint8_t fix, uint8_t wide,
                                    size_t bytes_each)
{
    uint8_t type;
    if (!read_type(r, &type) || type == NIL)
        return 0;

    uint64_t count = type & 0x0F;
    bool ok = (type & 0xF0) == fix ||
              ((type == wide || type == wide + 1) && read_be(r, type == wide ? 2 : 4, &count));
    if (ok && count <= r->rest.n / bytes_each)
        return (size_t)count;
    fail(r);
    return 0;
}

size_t msgpack_map(struct msgpack_reader *r)
{
    return read_container_header(r, FIXMAP, MAP16, /*bytes_each=*/2);
}

size_t msgpack_array(struct msgpack_reader *r)
{
    return read_container_header(r, FIXARRAY, ARRAY16, /*bytes_each=*/1);
}

/* Returns true if type is a string or binary format with a length field, and sets its size. */
static bool length_field(uint8_t type, size_t *bytes)
{
    switch (type) {
    case STR8:
    case BIN8:
        *bytes = 1;
        return true;
    case RAW16:
    case BIN16:
        *bytes = 2;
        return true;
    case RAW32:
    case BIN32:
        *bytes = 4;
        return true;
    default:
        return false;
    }
}

bool msgpack_str(struct msgpack_reader *r, struct str *s)
{
    uint8_t type;
    if (!read_type(r, &type))
        return false;
    if (type >= FIXSTR && type <= FIXSTR_LAST)
        return read_bytes(r, type & 0x1F, s);
    if (type == NIL) {
        *s = str_of(NULL, 0);
        return true;
    }

    size_t length_bytes;
    uint64_t n;
    return length_field(type, &length_bytes) ? read_be(r, length_bytes, &n) && read_bytes(r, n, s)
                                             : fail(r);
}

static int64_t sign_extend(uint64_t v, size_t bytes)
{
    unsigned shift = 64 - 8 * (unsigned)bytes;
    return (int64_t)(v << shift) >> shift;
}

/* Reads an integer in any format. Sets *v to its two's complement bits and *negative to its sign.
 */
static bool read_integer(struct msgpack_reader *r, uint64_t *v, bool *negative)
{
    uint8_t type;
    *negative = false;
    if (!read_type(r, &type))
        return false;

    if (type <= FIXINT_LAST || type >= NEGATIVE_FIXINT) {
        *v = (uint64_t)(int64_t)(int8_t)type;
        *negative = type >= NEGATIVE_FIXINT;
        return true;
    }

    if (type >= UINT8 && type <= UINT64)
        return read_be(r, (size_t)1 << (type - UINT8), v);
    if (type < INT8 || type > INT64)
        return fail(r);

    size_t bytes = (size_t)1 << (type - INT8);
    if (!read_be(r, bytes, v))
        return false;
    int64_t extended = sign_extend(*v, bytes);
    *v = (uint64_t)extended;
    *negative = extended < 0;
    return true;
}

bool msgpack_u64(struct msgpack_reader *r, uint64_t max, uint64_t *v)
{
    uint64_t bits;
    bool negative;
    if (!read_integer(r, &bits, &negative))
        return false;
    if (negative || bits > max)
        return fail(r);
    *v = bits;
    return true;
}

bool msgpack_i64(struct msgpack_reader *r, int64_t *v)
{
    uint64_t bits;
    bool negative;
    if (!read_integer(r, &bits, &negative))
        return false;
    if (!negative && bits > INT64_MAX)
        return fail(r);
    *v = (int64_t)bits;
    return true;
}

bool msgpack_bool(struct msgpack_reader *r, bool *v)
{
    uint8_t type;
    if (!read_type(r, &type))
        return false;
    /* The integers 0 and 1 are accepted too. */
    if (type != TRUE_ && type != FALSE_ && type > 1)
        return fail(r);
    *v = type == TRUE_ || type == 1;
    return true;
}

/* Sets *n to the payload size of a scalar type, consuming its length field if it has one. Fails for
 * containers and invalid types. */
static bool scalar_bytes(struct msgpack_reader *r, uint8_t type, uint64_t *n)
{
    size_t length_bytes;
    *n = 0;
    if (type <= FIXINT_LAST || type >= NEGATIVE_FIXINT || type == NIL || type == FALSE_ ||
        type == TRUE_)
        return true;

    if (type >= FIXSTR && type <= FIXSTR_LAST)
        *n = type & 0x1F;
    else if (length_field(type, &length_bytes))
        return read_be(r, length_bytes, n);
    else if (type >= EXT8 && type <= EXT32) {
        if (!read_be(r, (size_t)1 << (type - EXT8), n))
            return false;
        *n += 1; /* An extension has a type byte before its data. */
    } else if (type == FLOAT32 || type == FLOAT64)
        *n = type == FLOAT32 ? 4 : 8;
    else if (type >= UINT8 && type <= UINT64)
        *n = (uint64_t)1 << (type - UINT8);
    else if (type >= INT8 && type <= INT64)
        *n = (uint64_t)1 << (type - INT8);
    else if (type >= FIXEXT1 && type <= FIXEXT16)
        *n = ((uint64_t)1 << (type - FIXEXT1)) + 1;
    else
        return fail(r);
    return true;
}

static bool is_container(uint8_t type)
{
    return (type >= FIXMAP && type <= FIXARRAY_LAST) || (type >= ARRAY16 && type <= MAP32);
}

static bool is_map(uint8_t type)
{
    return (type >= FIXMAP && type <= FIXMAP_LAST) || type == MAP16 || type == MAP32;
}

bool msgpack_skip(struct msgpack_reader *r)
{
    /* The number of values that remain in each open container. */
    size_t left[MSGPACK_DEPTH_MAX] = { 1 };
    int depth = 0;
    while (depth >= 0) {
        if (left[depth] == 0) {
            depth--;
            continue;
        }

        left[depth]--;
        if (r->failed || r->rest.n == 0)
            return fail(r);
        uint8_t type = (uint8_t)r->rest.p[0];
        if (is_container(type)) {
            depth++;
            if (depth == MSGPACK_DEPTH_MAX)
                return fail(r);
            left[depth] = is_map(type) ? 2 * msgpack_map(r) : msgpack_array(r);
            if (r->failed)
                return false;
            continue;
        }

        uint64_t n;
        struct str ignored;
        r->rest = str_from(r->rest, 1);
        if (!scalar_bytes(r, type, &n) || !read_bytes(r, n, &ignored))
            return false;
    }
    return true;
}

/* Writer */

static void write_type(struct buf *b, unsigned type)
{
    buf_byte(b, (char)type);
}

/* Writes n with the 16-bit format `wide`, or with the 32-bit format that follows it. */
static void write_wide(struct buf *b, unsigned wide, uint32_t n)
{
    if (n <= UINT16_MAX) {
        write_type(b, wide);
        buf_be16(b, (uint16_t)n);
    } else {
        write_type(b, wide + 1);
        buf_be32(b, n);
    }
}

void msgpack_write_map(struct buf *b, uint32_t pairs)
{
    if (pairs < 16)
        write_type(b, FIXMAP | pairs);
    else
        write_wide(b, MAP16, pairs);
}

void msgpack_write_str(struct buf *b, struct str s)
{
    if (s.n < 32)
        write_type(b, FIXSTR | (unsigned)s.n);
    else
        write_wide(b, RAW16, u32_from_size(s.n));
    buf_str(b, s);
}

void msgpack_write_u64(struct buf *b, uint64_t v)
{
    if (v <= FIXINT_LAST) {
        write_type(b, (unsigned)v);
    } else if (v <= UINT8_MAX) {
        write_type(b, UINT8);
        write_type(b, (unsigned)v);
    } else if (v <= UINT32_MAX) {
        write_wide(b, UINT16, (uint32_t)v);
    } else {
        write_type(b, UINT64);
        buf_be64(b, v);
    }
}

void msgpack_write_bool(struct buf *b, bool v)
{
    write_type(b, v ? TRUE_ : FALSE_);
}

void msgpack_write_nil(struct buf *b)
{
    write_type(b, NIL);
}
