/* Decodes the HTTP "deflate" content coding for tests. The server only encodes it. */
#ifndef TOCSIN_TESTS_ZLIB_DECODE_H
#define TOCSIN_TESTS_ZLIB_DECODE_H

#include "base/wire/decompress.h"

/* Decompresses all of `in` into out. Returns false and sets err if the input is corrupt or the
 * output exceeds limit_bytes. */
static inline bool zlib_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct decompressor *u = decompressor_new();
    decompressor_begin(u, DECOMPRESS_ZLIB, in, limit_bytes);
    bool ok = decompressor_step(u, SIZE_MAX, out, err) == DECOMPRESS_DONE;
    decompressor_free(u);
    return ok;
}

#endif
