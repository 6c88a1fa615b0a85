/* Adapts the compressors of zlib and ISA-L to struct buf. On amd64, level 1 uses ISA-L, which is
 * several times faster. Decompression is implemented in unpack.c. */
#include "base/wire/gzip.h"

#include "base/mem.h"
#include "base/wire/unpack.h"

#include <zlib.h>
#ifdef __x86_64__
#include <isa-l/igzip_lib.h>
#endif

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
    struct isal_zstream *isal; /* If it is not NULL, it is used instead of z. */
};

#ifdef __x86_64__
static struct isal_zstream *new_isal_stream(enum deflate_format format)
{
    struct isal_zstream *stream = mem_alloc(sizeof *stream + ISAL_DEF_LVL1_SMALL);
    isal_deflate_init(stream);
    stream->level = 1;
    stream->level_buf = (uint8_t *)(stream + 1);
    stream->level_buf_size = ISAL_DEF_LVL1_SMALL;
    stream->gzip_flag = format == DEFLATE_GZIP ? IGZIP_GZIP : IGZIP_ZLIB;
    return stream;
}

static void write_with_isal(struct isal_zstream *stream, struct str in, bool last, struct buf *out)
{
    stream->next_in = (uint8_t *)(uintptr_t)(in.n ? in.p : "");
    stream->avail_in = (uint32_t)in.n;
    stream->end_of_stream = last;
    stream->flush = last ? NO_FLUSH : SYNC_FLUSH;

    do {
        buf_reserve(out, OUTPUT_STEP_BYTES);
        stream->next_out = (uint8_t *)out->p + out->n;
        stream->avail_out = OUTPUT_STEP_BYTES;
        int rc = isal_deflate(stream);
        ASSERT(rc == COMP_OK);
        out->n += OUTPUT_STEP_BYTES - stream->avail_out;
        out->p[out->n] = 0;
    } while (last ? stream->internal_state.state != ZSTATE_END
                  : stream->avail_in > 0 || stream->avail_out == 0);
}
#endif

struct deflater *deflater_new(enum deflate_format format, int level)
{
    struct deflater *d = MEM_NEW(struct deflater);
#ifdef __x86_64__
    if (level == 1) {
        d->isal = new_isal_stream(format);
        return d;
    }
#endif
    int rc =
        deflateInit2(&d->z, level, Z_DEFLATED, format == DEFLATE_GZIP ? WINDOW_GZIP : WINDOW_ZLIB,
                     8, Z_DEFAULT_STRATEGY);
    ASSERT(rc == Z_OK);
    return d;
}

void deflater_write(struct deflater *d, struct str in, bool last, struct buf *out)
{
    ASSERT(in.n <= UINT32_MAX);
#ifdef __x86_64__
    if (d->isal) {
        write_with_isal(d->isal, in, last, out);
        return;
    }
#endif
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
    if (!d)
        return;
    if (!d->isal)
        deflateEnd(&d->z);
    mem_free(d->isal);
    mem_free(d);
}
