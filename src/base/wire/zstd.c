/* Adapts libzstd to struct buf. Each thread has one compression and one decompression context,
 * which a thread-specific destructor frees. */
#include "base/wire/zstd.h"

#include "base/mem.h"
#include "base/wire/decompress.h"

#include <pthread.h>
#include <zstd.h>

enum { OUTPUT_STEP_BYTES = 8 * 1024 };

struct contexts {
    ZSTD_CCtx *compression;
    struct decompressor *decompressor;
};

static pthread_key_t contexts_key;
static pthread_once_t contexts_once = PTHREAD_ONCE_INIT;

static void contexts_free(void *p)
{
    struct contexts *contexts = p;
    ZSTD_freeCCtx(contexts->compression);
    decompressor_free(contexts->decompressor);
    mem_free(contexts);
}

static void contexts_make_key(void)
{
    int rc = pthread_key_create(&contexts_key, contexts_free);
    ASSERT(rc == 0);
}

static struct contexts *contexts_of_thread(void)
{
    pthread_once(&contexts_once, contexts_make_key);
    struct contexts *contexts = pthread_getspecific(contexts_key);
    if (!contexts) {
        contexts = MEM_NEW(struct contexts);
        contexts->compression = ZSTD_createCCtx();
        contexts->decompressor = decompressor_new();
        ASSERT(contexts->compression);
        int rc = pthread_setspecific(contexts_key, contexts);
        ASSERT(rc == 0);
    }
    return contexts;
}

void zstd_encode(struct str in, int level, struct buf *out)
{
    size_t bound = ZSTD_compressBound(in.n);
    buf_reserve(out, bound);
    size_t n = ZSTD_compressCCtx(contexts_of_thread()->compression, out->p + out->n, bound, in.p,
                                 in.n, level);
    ASSERT(!ZSTD_isError(n));
    out->n += n;
    out->p[out->n] = 0;
}

bool zstd_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct decompressor *decompressor = contexts_of_thread()->decompressor;
    decompressor_begin(decompressor, DECOMPRESS_ZSTD, in, limit_bytes);
    return decompressor_step(decompressor, SIZE_MAX, out, err) == DECOMPRESS_DONE;
}

struct zstd_compressor {
    ZSTD_CCtx *compression;
};

struct zstd_compressor *zstd_compressor_new(int level)
{
    struct zstd_compressor *compressor = MEM_NEW(struct zstd_compressor);
    compressor->compression = ZSTD_createCCtx();
    ASSERT(compressor->compression);
    ZSTD_CCtx_setParameter(compressor->compression, ZSTD_c_compressionLevel, level);
    return compressor;
}

void zstd_compressor_write(struct zstd_compressor *compressor, struct str in, bool last,
                           struct buf *out)
{
    ZSTD_inBuffer from = { in.p, in.n, 0 };
    size_t left;
    do {
        buf_reserve(out, OUTPUT_STEP_BYTES);
        ZSTD_outBuffer to = { out->p + out->n, OUTPUT_STEP_BYTES, 0 };
        left = ZSTD_compressStream2(compressor->compression, &to, &from,
                                    last ? ZSTD_e_end : ZSTD_e_flush);
        ASSERT(!ZSTD_isError(left));
        out->n += to.pos;
        out->p[out->n] = 0;
    } while (left > 0 || from.pos < from.size);
}

void zstd_compressor_free(struct zstd_compressor *compressor)
{
    if (compressor)
        ZSTD_freeCCtx(compressor->compression);
    mem_free(compressor);
}
