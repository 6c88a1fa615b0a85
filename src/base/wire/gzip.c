/* Adapts the compressors of zlib and ISA-L to struct buf. On amd64, level 1 uses ISA-L, which is
 * several times faster. Decompression is implemented in decompress.c. */
#include "base/wire/gzip.h"

#include "base/mem.h"
#include "base/wire/decompress.h"

#include <zlib.h>
#ifdef __x86_64__
#include <isa-l/igzip_lib.h>
#endif

enum {
    WINDOW_ZLIB = 15,
    WINDOW_GZIP = WINDOW_ZLIB + 16, /* zlib selects the gzip format through this offset. */
    MEMORY_LEVEL = 8,               /* zlib's default. */
    OUTPUT_STEP_BYTES = 8 * 1024,
};

void gzip_encode(struct str in, int level, struct buf *out)
{
    struct deflater *deflater = deflater_new(DEFLATE_GZIP, level);
    deflater_write(deflater, in, /*last=*/true, out);
    deflater_free(deflater);
}

bool gzip_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct decompressor *decompressor = decompressor_new();
    decompressor_begin(decompressor, DECOMPRESS_GZIP, in, limit_bytes);
    bool ok = decompressor_step(decompressor, SIZE_MAX, out, err) == DECOMPRESS_DONE;
    decompressor_free(decompressor);
    return ok;
}

struct deflater {
    z_stream zlib;
    struct isal_zstream *isal; /* If it is not NULL, it is used instead of zlib. */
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
    stream->next_in = discard_const(in.n ? in.p : "");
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
    struct deflater *deflater = MEM_NEW(struct deflater);
#ifdef __x86_64__
    if (level == 1) {
        deflater->isal = new_isal_stream(format);
        return deflater;
    }
#endif
    int rc = deflateInit2(&deflater->zlib, level, Z_DEFLATED,
                          format == DEFLATE_GZIP ? WINDOW_GZIP : WINDOW_ZLIB, MEMORY_LEVEL,
                          Z_DEFAULT_STRATEGY);
    ASSERT(rc == Z_OK);
    return deflater;
}

void deflater_write(struct deflater *deflater, struct str in, bool last, struct buf *out)
{
    ASSERT(in.n <= UINT32_MAX);
#ifdef __x86_64__
    if (deflater->isal) {
        write_with_isal(deflater->isal, in, last, out);
        return;
    }
#endif
    deflater->zlib.next_in = discard_const(in.p);
    deflater->zlib.avail_in = (uInt)in.n;

    do {
        buf_reserve(out, OUTPUT_STEP_BYTES);
        deflater->zlib.next_out = (Bytef *)out->p + out->n;
        deflater->zlib.avail_out = OUTPUT_STEP_BYTES;
        int rc = deflate(&deflater->zlib, last ? Z_FINISH : Z_SYNC_FLUSH);
        ASSERT(rc == Z_OK || rc == Z_STREAM_END || rc == Z_BUF_ERROR);
        out->n += OUTPUT_STEP_BYTES - deflater->zlib.avail_out;
        out->p[out->n] = 0;
    } while (deflater->zlib.avail_out == 0);
}

void deflater_free(struct deflater *deflater)
{
    if (!deflater)
        return;
    if (!deflater->isal)
        deflateEnd(&deflater->zlib);
    mem_free(deflater->isal);
    mem_free(deflater);
}
