/* gzip bodies, whole in memory; those and zlib's ("deflate") written piece by piece. Output is appended; never more than
 * limit_bytes of it. Several gzip members in a row are one text, as Go's reader has it. Errors: ERR_LIMIT, ERR_INVALID.
 * Thread: any. */
#ifndef TOCSIN_BASE_WIRE_GZIP_H
#define TOCSIN_BASE_WIRE_GZIP_H

#include "base/buf.h"
#include "base/err.h"

void gzip_encode(struct str in, int level, struct buf *out); /* level 1..9, -1: zlib's default */
MUST_CHECK bool gzip_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err);

/* A body that is written in pieces. One owner; about 256 KiB each. */
enum deflate_format { DEFLATE_GZIP, DEFLATE_ZLIB };
struct deflater;
struct deflater *deflater_new(enum deflate_format format, int level);
void deflater_write(struct deflater *d, struct str in, bool last,
                    struct buf *out); /* all of `in` comes out; nothing after `last` */
void deflater_free(struct deflater *d);

#endif
