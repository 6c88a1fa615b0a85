/* Decodes the HTTP "deflate" content coding for tests. The server only encodes it. */
#ifndef TOCSIN_TESTS_ZLIB_DECODE_H
#define TOCSIN_TESTS_ZLIB_DECODE_H

#include "base/wire/unpack.h"

/* Decompresses all of `in` into out. Returns false and sets err if the input is corrupt or the
 * output exceeds limit_bytes. */
static inline bool zlib_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct unpacker *u = unpacker_new();
    unpacker_begin(u, PACKING_ZLIB, in, limit_bytes);
    bool ok = unpacker_step(u, SIZE_MAX, out, err) == UNPACK_DONE;
    unpacker_free(u);
    return ok;
}

#endif
