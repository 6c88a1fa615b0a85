/* Reads and writes the protobuf wire format without generated code, for messages that are simple or
 * performance critical.
 *
 * The reader iterates over the fields of one message. It does not allocate; bytes and nested
 * messages are slices of the input.
 *
 *      pb_reader_init(&r, bytes);
 *      while (pb_next(&r, &f)) {
 *          if (f.number == 1 && f.type == PB_VARINT)
 *              x = pb_u64(&f);
 *      }
 *      if (r.failed)
 *          return err_set(err, ERR_INVALID, "...");
 *
 * The caller must check the wire type of each field. Groups are skipped, up to a maximum depth.
 * Field number 0 and numbers above 2^29 - 1 are errors.
 *
 * The writer appends to a buffer. To produce proto3 output, the caller omits zero values. The
 * functions may be called on any thread. */
#ifndef TOCSIN_BASE_WIRE_PB_H
#define TOCSIN_BASE_WIRE_PB_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

enum pb_type { PB_VARINT = 0, PB_I64 = 1, PB_LEN = 2, PB_GROUP = 3, PB_GROUP_END = 4, PB_I32 = 5 };

struct pb_reader {
    struct str rest;
    bool failed;
};

struct pb_field {
    uint32_t number;
    enum pb_type type;
    uint64_t value;   /* The raw bits of a PB_VARINT, PB_I64 or PB_I32 field. */
    struct str bytes; /* The contents of a PB_LEN field. */
};

void pb_reader_init(struct pb_reader *r, struct str message);

/* The general case of pb_next(), which is not inlined. */
bool pb_next_any(struct pb_reader *r, struct pb_field *field);

/* Reads the next field. Returns false at the end, or with r->failed set if the message is
 * malformed. Short strings and 64-bit values with field numbers below 16 are decoded inline. */
static inline bool pb_next(struct pb_reader *r, struct pb_field *field)
{
    const uint8_t *p = (const uint8_t *)r->rest.p;
    size_t n = r->rest.n;
    /* A one-byte tag has a field number from 1 to 15 above the three bits of the wire type. */
    if (n >= 2 && p[0] >= 8 && p[0] < 0x80) {
        field->number = p[0] >> 3;
        field->type = (enum pb_type)(p[0] & 7);
        if (field->type == PB_LEN && p[1] < 0x80 && p[1] <= n - 2) {
            field->value = 0;
            field->bytes = str_of(r->rest.p + 2, p[1]);
            r->rest = str_of(r->rest.p + 2 + p[1], n - 2 - p[1]);
            return true;
        }
        if (field->type == PB_I64 && n >= 9) {
            field->value = get_le64(p + 1);
            field->bytes = STR_EMPTY;
            r->rest = str_of(r->rest.p + 9, n - 9);
            return true;
        }
    }
    return pb_next_any(r, field);
}

/* Skips to the next length-delimited field with this number. Returns false if there is none. */
static inline bool pb_next_bytes(struct pb_reader *r, uint32_t number, struct str *bytes)
{
    struct pb_field field;
    while (pb_next(r, &field))
        if (field.number == number && field.type == PB_LEN) {
            *bytes = field.bytes;
            return true;
        }
    return false;
}

/* Decodes a message without repeated fields. Sets v[k], for k < n, to the last field with number k,
 * or to zero and empty. Returns false if the message is malformed; v then holds the earlier fields.
 */
bool pb_last_fields(struct str message, struct pb_field *v, size_t n);

/* Returns the number of fields with this number. Stops counting at a malformed field. */
size_t pb_count(struct str message, uint32_t number);

/* These accessors interpret a field according to its declared type. */
static inline uint64_t pb_u64(const struct pb_field *field)
{
    return field->value;
}

/* For int64, int32 and enum fields, which use two's complement. */
static inline int64_t pb_i64(const struct pb_field *field)
{
    return (int64_t)field->value;
}

/* For sint64 and sint32 fields, which use zigzag encoding. */
static inline int64_t pb_s64(const struct pb_field *field)
{
    return (int64_t)(field->value >> 1) ^ -(int64_t)(field->value & 1);
}

static inline bool pb_bool(const struct pb_field *field)
{
    return field->value != 0;
}

double pb_f64(const struct pb_field *field);

/* Consume one element of a packed repeated field. Return false at the end, and also set *failed if
 * the element is truncated. */
bool pb_packed_varint(struct str *packed, uint64_t *v, bool *failed);
bool pb_packed_f64(struct str *packed, double *v, bool *failed);

/* Append a field with the given number. pb_write_tag() appends only the tag. */
void pb_write_tag(struct buf *b, uint32_t number, enum pb_type type);
void pb_write_u64(struct buf *b, uint32_t number, uint64_t v);
void pb_write_i64(struct buf *b, uint32_t number, int64_t v);
void pb_write_s64(struct buf *b, uint32_t number, int64_t v);
void pb_write_bool(struct buf *b, uint32_t number, bool v);
void pb_write_f64(struct buf *b, uint32_t number, double v);
void pb_write_fixed64(struct buf *b, uint32_t number, uint64_t v);
void pb_write_fixed32(struct buf *b, uint32_t number, uint32_t v);
void pb_write_str(struct buf *b, uint32_t number, struct str s);

/* Starts a length-delimited field whose size is not known yet, and returns a mark for pb_end(). */
size_t pb_begin(struct buf *b, uint32_t number);

/* Ends the field that was started at `mark`. Nested fields must be ended innermost first. */
void pb_end(struct buf *b, size_t mark);

/* Like pb_begin() without a tag, for streams of length-prefixed messages such as snapshots and the
 * parts of a FullState. */
size_t pb_begin_delimited(struct buf *b);

/* Consumes the next length-prefixed message from *s. Returns false at the end, and also sets
 * *failed if the message is truncated. */
bool pb_delimited(struct str *s, struct str *message, bool *failed);

#endif
