/* Zstandard frames, whole in memory or written piece by piece. Output is appended; never more than limit_bytes of it, whatever the frame claims.
 * Contexts are kept per thread, so that a hot path allocates nothing once warm; they go with their thread.
 * Errors: ERR_LIMIT, ERR_INVALID. */
#ifndef TOCSIN_BASE_WIRE_ZSTD_H
#define TOCSIN_BASE_WIRE_ZSTD_H

#include "base/buf.h"
#include "base/err.h"

void zstd_encode(struct str in, int level, struct buf *out);
MUST_CHECK bool zstd_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err);

/* A frame that is written in pieces. One owner. */
struct zstd_packer;
struct zstd_packer *zstd_packer_new(int level);
void zstd_packer_write(struct zstd_packer *z, struct str in, bool last,
                       struct buf *out); /* all of `in` comes out */
void zstd_packer_free(struct zstd_packer *z);

#endif
