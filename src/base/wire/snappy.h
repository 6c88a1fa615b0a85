/* Snappy block compression, which remote write, remote read and WAL records use. Output is appended
 * to `out`. The functions may be called on any thread. */
#ifndef TOCSIN_BASE_WIRE_SNAPPY_H
#define TOCSIN_BASE_WIRE_SNAPPY_H

#include "base/buf.h"
#include "base/err.h"

void snappy_encode(struct str in, struct buf *out);

/* Sets *first to the first uncompressed byte without decompressing the block. Returns false if the
 * block is empty or its start is corrupt. */
bool snappy_first_byte(struct str in, uint8_t *first);

/* Decompresses a block. Fails with ERR_LIMIT, before allocating, if its declared length exceeds
 * limit_bytes, and with ERR_INVALID if it is corrupt. */
MUST_CHECK bool snappy_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err);

#endif
