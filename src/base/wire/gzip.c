/* Adapts zlib's compressor to struct buf. Decompression is implemented in unpack.c. */
#include "base/wire/gzip.h"

#include "base/mem.h"
#include "base/wire/unpack.h"

#include <zlib.h>

enum { WINDOW_GZIP = 15 + 16, WINDOW_ZLIB = 15, OUTPUT_STEP_BYTES = 8 * 1024 };

void gzip_encode(struct str in, int level, struct buf *out)
{
    struct deflater *d = deflater_new(DEFLATE_GZIP, level);
    deflater_write(d, in, true, out);
    deflater_free(d);
}

bool gzip_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct unpacker *u = unpacker_new();
    unpacker_begin(u, PACKING_GZIP, in, limit_bytes);
    bool ok = unpacker_step(u, SIZE_MAX, out, err) == UNPACK_DONE;
    unpacker_free(u);
    return ok;
}

struct deflater {
    z_stream z;
};

struct deflater *deflater_new(enum deflate_format format, int level)
{
    struct deflater *d = MEM_NEW(struct deflater);
    int rc =
        deflateInit2(&d->z, level, Z_DEFLATED, format == DEFLATE_GZIP ? WINDOW_GZIP : WINDOW_ZLIB,
                     8, Z_DEFAULT_STRATEGY);
    ASSERT(rc == Z_OK);
    return d;
}

void deflater_write(struct deflater *d, struct str in, bool last, struct buf *out)
{
    ASSERT(in.n <= UINT32_MAX);
    d->z.next_in = (z_const Bytef *)(uintptr_t)in.p;
    d->z.avail_in = (uInt)in.n;

    do {
        buf_reserve(out, OUTPUT_STEP_BYTES);
        d->z.next_out = (Bytef *)out->p + out->n;
        d->z.avail_out = OUTPUT_STEP_BYTES;
        int rc = deflate(&d->z, last ? Z_FINISH : Z_SYNC_FLUSH);
        ASSERT(rc == Z_OK || rc == Z_STREAM_END || rc == Z_BUF_ERROR);
        out->n += OUTPUT_STEP_BYTES - d->z.avail_out;
        out->p[out->n] = 0;
    } while (d->z.avail_out == 0);
}

void deflater_free(struct deflater *d)
{
    if (d)
        deflateEnd(&d->z);
    mem_free(d);
}
