/* Compressed bytes that are whole in memory, decoded a slice at a time: a thread that has other duties does not stand still for a bomb.
 * Several gzip members or zstd frames in a row are one text, as Go's readers have it.
 *
 * An unpacker keeps the libraries' contexts from text to text, so that it allocates nothing once warm. Thread: one owner. */
#ifndef TOCSIN_BASE_WIRE_UNPACK_H
#define TOCSIN_BASE_WIRE_UNPACK_H

#include "base/buf.h"
#include "base/err.h"

enum packing { PACKING_GZIP, PACKING_ZLIB, PACKING_ZSTD };
enum unpack_state { UNPACK_MORE, UNPACK_DONE, UNPACK_FAILED };

struct unpacker;
struct unpacker *unpacker_new(void);
void unpacker_free(struct unpacker *u); /* NULL is fine */

/* `in` is borrowed until the end. What was under way is forgotten. */
void unpacker_begin(struct unpacker *u, enum packing packing, struct str in, size_t limit_bytes);
/* Appends to `out` until about slice_bytes were read or written; SIZE_MAX: to the end. UNPACK_FAILED: ERR_LIMIT if the text is longer than
 * limit_bytes, else ERR_INVALID; all that was appended since the beginning is taken back. */
enum unpack_state unpacker_go_on(struct unpacker *u, size_t slice_bytes, struct buf *out,
                                 struct err *err);

#endif
