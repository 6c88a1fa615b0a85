/* gzip compression of whole bodies, and streaming compression in the gzip and zlib (HTTP "deflate")
 * formats. All functions append to `out` and may be called on any thread. */
#ifndef TOCSIN_BASE_WIRE_GZIP_H
#define TOCSIN_BASE_WIRE_GZIP_H

#include "base/buf.h"
#include "base/err.h"

/* Compresses `in`. level is 1 to 9, or -1 for zlib's default. */
void gzip_encode(struct str in, int level, struct buf *out);

/* Decompresses `in`. As in Go, consecutive gzip members are concatenated. Fails with ERR_LIMIT if
 * the result exceeds limit_bytes, and with ERR_INVALID if the input is corrupt. */
MUST_CHECK bool gzip_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err);

enum deflate_format { DEFLATE_GZIP, DEFLATE_ZLIB };

/* A streaming compressor. It needs about 256 KiB and must be used by one thread at a time. */
struct deflater;
struct deflater *deflater_new(enum deflate_format format, int level);

/* Compresses `in` and flushes all of it to out. `last` ends the stream; no write may follow. */
void deflater_write(struct deflater *deflater, struct str in, bool last, struct buf *out);

void deflater_free(struct deflater *deflater);

#endif
