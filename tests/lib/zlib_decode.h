/* HTTP's "deflate", whole: the program only writes it. */
#ifndef TOCSIN_TESTS_ZLIB_DECODE_H
#define TOCSIN_TESTS_ZLIB_DECODE_H

#include "base/wire/unpack.h"

static inline bool zlib_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    struct unpacker *u = unpacker_new();
    unpacker_begin(u, PACKING_ZLIB, in, limit_bytes);
    bool ok = unpacker_go_on(u, SIZE_MAX, out, err) == UNPACK_DONE;
    unpacker_free(u);
    return ok;
}

#endif
