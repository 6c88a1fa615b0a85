/* Connects the code that protobuf-c generates from the files in proto/ with arenas, strings and
 * label sets.
 *
 * Every message lives in an arena and is never freed by itself. Text fields are ProtobufCBinaryData
 * and may contain any bytes. A pointer to a nested message is NULL if the field is absent. The
 * functions do no I/O and may be called on any thread. */
#ifndef TOCSIN_LONGTERM_STOREAPI_PROTO_H
#define TOCSIN_LONGTERM_STOREAPI_PROTO_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "longterm/storeapi/proto/types.pb-c.h"
#include "model/labels.h"

/* The most memory that a decoded request or response may occupy. */
#define PROTO_REQUEST_MEMORY_MAX  ((size_t)64 << 20)
#define PROTO_RESPONSE_MEMORY_MAX ((size_t)1 << 30)

/* Decodes a message of the given type into the arena. The result does not point into `bytes`.
 *
 * Returns NULL with ERR_INVALID if the message is malformed. Returns NULL with ERR_LIMIT if it
 * needs more than memory_max bytes, more than half of what the arena has left, or far more than
 * any real message of its size. */
void *proto_decode(struct arena *arena, const ProtobufCMessageDescriptor *type, struct str bytes,
                   size_t memory_max, struct err *err);

/* Appends the encoded message. */
void proto_encode(struct buf *out, const ProtobufCMessage *message);

/* Returns a message of the given type whose fields are all absent. */
void *proto_new(struct arena *arena, const ProtobufCMessageDescriptor *type);

/* These functions convert texts. The results borrow the bytes. */
static inline struct str proto_to_str(ProtobufCBinaryData text)
{
    return text.len ? str_of((const char *)text.data, text.len) : STR_EMPTY;
}

static inline ProtobufCBinaryData proto_from_str(struct str text)
{
    return (ProtobufCBinaryData){ .len = text.n, .data = discard_const(text.p) };
}

struct str *proto_to_strs(struct arena *arena, const ProtobufCBinaryData *texts, size_t n);
ProtobufCBinaryData *proto_from_strs(struct arena *arena, const struct str *texts, size_t n);

/* Returns the labels sorted, without empty values and without the names in `without`. Both `set`
 * and `without` may be NULL. The result borrows the texts. */
struct labels proto_to_labels(struct arena *arena, const Thanos__ZLabelSet *set,
                              const struct str_list *without);

/* Returns a message that borrows the texts of the labels. */
Thanos__ZLabelSet *proto_from_labels(struct arena *arena, struct labels labels);

/* Returns the time, or WIRE_TIME_ZERO if it is absent or RFC 3339 cannot express it. */
struct wire_time proto_to_time(const Thanos__Timestamp *timestamp);

#endif
