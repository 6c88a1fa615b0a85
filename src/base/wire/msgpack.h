/* Reads and writes the MessagePack encoding of gossip messages, which follows the old specification
 * that go-msgpack implements. A message is a map with string keys.
 *
 * The reader is a cursor whose strings point into the input. It accepts strings in the raw, str8
 * and bin formats, every integer format, and 0 and 1 as booleans. After the first error, `failed`
 * is set and all reads fail.
 *
 *      msgpack_reader_init(&r, body);
 *      for (size_t pairs = msgpack_map(&r); pairs > 0 && msgpack_str(&r, &key); pairs--) {
 *          if (str_eq(key, STR("SeqNo")))
 *              msgpack_u64(&r, UINT32_MAX, &seq);
 *          else
 *              msgpack_skip(&r);
 *      }
 *
 * The writer uses only raw strings (never str8 or bin) and the smallest unsigned integer format.
 * The caller must write keys in byte order. The functions may be called on any thread. */
#ifndef TOCSIN_BASE_WIRE_MSGPACK_H
#define TOCSIN_BASE_WIRE_MSGPACK_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define MSGPACK_DEPTH_MAX 32

struct msgpack_reader {
    /* The input that has not been read yet. */
    struct str rest;
    bool failed;
};

void msgpack_reader_init(struct msgpack_reader *r, struct str text);

/* Reads a map header and returns the number of pairs. Returns 0 for nil and on error. */
size_t msgpack_map(struct msgpack_reader *r);

/* Reads an array header and returns the number of elements. Returns 0 for nil and on error. */
size_t msgpack_array(struct msgpack_reader *r);

/* Reads a string or binary value. nil yields an empty slice with a NULL pointer. */
bool msgpack_str(struct msgpack_reader *r, struct str *s);

/* Reads an integer. A negative value or one above max is an error. */
bool msgpack_u64(struct msgpack_reader *r, uint64_t max, uint64_t *v);

bool msgpack_i64(struct msgpack_reader *r, int64_t *v);
bool msgpack_bool(struct msgpack_reader *r, bool *v);

/* Skips one value of any type, nested at most MSGPACK_DEPTH_MAX deep. */
bool msgpack_skip(struct msgpack_reader *r);

/* Writes a map header. The caller then writes the keys and values alternately. */
void msgpack_write_map(struct buf *b, uint32_t pairs);

void msgpack_write_str(struct buf *b, struct str s);
void msgpack_write_u64(struct buf *b, uint64_t v);
void msgpack_write_bool(struct buf *b, bool v);
void msgpack_write_nil(struct buf *b);

#endif
