/* Adapts the Snappy library to struct buf. The compressor requires space for its worst case, so
 * that much is reserved in the output buffer. */
#include "base/wire/snappy.h"

#include "base/wire/varint.h"

#include <snappy-c.h>

void snappy_encode(struct str in, struct buf *out)
{
    size_t n = snappy_max_compressed_length(in.n);
    buf_reserve(out, n);
    snappy_status status = snappy_compress(in.n ? in.p : "", in.n, out->p + out->n, &n);
    ASSERT(status == SNAPPY_OK);
    out->n += n;
    out->p[out->n] = 0;
}

/* A block starts with its uncompressed length and a literal, since there is nothing to copy yet.
 * The literal's length is in the upper six bits of its tag; values from 60 mean that one to four
 * length bytes follow. */
bool snappy_first_byte(struct str in, uint8_t *first)
{
    uint64_t declared_bytes;
    size_t at = uvarint_read(in, &declared_bytes);
    if (at == 0 || declared_bytes == 0 || at >= in.n || (in.p[at] & 3) != 0)
        return false;

    unsigned length = (uint8_t)in.p[at] >> 2;
    at += length < 60 ? 1 : length - 60 + 2;
    if (at >= in.n)
        return false;
    *first = (uint8_t)in.p[at];
    return true;
}

bool snappy_decode(struct str in, size_t limit_bytes, struct buf *out, struct err *err)
{
    uint64_t declared_bytes;
    if (uvarint_read(in, &declared_bytes) == 0 || declared_bytes > UINT32_MAX)
        return err_set(err, ERR_INVALID, "snappy: corrupt input");
    if (declared_bytes > limit_bytes)
        return err_set(err, ERR_LIMIT,
                       "snappy: decoded block of %llu bytes is larger than the limit of %zu",
                       (unsigned long long)declared_bytes, limit_bytes);

    size_t n = (size_t)declared_bytes;
    buf_reserve(out, n);
    if (snappy_uncompress(in.p, in.n, out->p + out->n, &n) != SNAPPY_OK) {
        out->p[out->n] = 0;
        return err_set(err, ERR_INVALID, "snappy: corrupt input");
    }

    ASSERT(n == declared_bytes);
    out->n += n;
    out->p[out->n] = 0;
    return true;
}
