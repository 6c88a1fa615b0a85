/* Zstandard compression. All functions append to `out`. The one-shot functions may be called on any
 * thread. They reuse per-thread contexts, which are freed when the thread exits, so they do not
 * allocate in steady state. */
#ifndef TOCSIN_BASE_WIRE_ZSTD_H
#define TOCSIN_BASE_WIRE_ZSTD_H

#include "base/buf.h"
#include "base/err.h"

/* Compresses `in` into one frame. */
void zstd_encode(struct str in, int level, struct buf *out);

/* Decompresses `in`. Fails with ERR_LIMIT if the result exceeds limit_bytes, regardless of the size
 * that the frame declares, and with ERR_INVALID if the input is corrupt. */
MUST_CHECK bool zstd_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err);

/* A streaming compressor for one frame. It must be used by one thread at a time. */
struct zstd_compressor;
struct zstd_compressor *zstd_compressor_new(int level);

/* Compresses `in` and flushes all of it to out. `last` ends the frame. */
void zstd_compressor_write(struct zstd_compressor *compressor, struct str in, bool last,
                           struct buf *out);

void zstd_compressor_free(struct zstd_compressor *compressor);

#endif
