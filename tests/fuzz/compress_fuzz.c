/* Fuzzes the snappy, zstd, gzip and deflate decoders. The first byte selects one. Input must decode
 * within the size limit or be rejected. */
#include "base/base64.h"
#include "base/wire/decompress.h"
#include "base/wire/gzip.h"
#include "base/wire/snappy.h"
#include "base/wire/zstd.h"
#include "lib/zlib_decode.h"

#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Checks that the scraper's gzip decoder keeps the limit, and agrees with zlib if both succeed. */
static void compare_sliced(struct str in, size_t limit, bool valid, struct str expected)
{
    struct decompressor *u = decompressor_new_sliced();
    struct buf out = { 0 };
    struct err err;
    decompressor_begin(u, DECOMPRESS_GZIP, in, limit);
    const bool ok = decompressor_step(u, SIZE_MAX, &out, &err) == DECOMPRESS_DONE;
    if (out.n > limit || (ok && valid && !str_eq(buf_view(&out), expected)))
        abort();
    decompressor_free(u);
    buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const size_t limit = 1u << 18;
    if (size == 0)
        return 0;
    struct str in = str_of((const char *)data + 1, size - 1);
    struct buf out = { 0 };
    struct err err;
    bool ok = false;
    switch (data[0] % 5) {
    case 0:
        ok = snappy_decode(in, limit, &out, &err);
        break;
    case 1:
        ok = zstd_decode(in, limit, &out, &err);
        break;
    case 2:
        ok = gzip_decode(in, limit, &out, &err);
        compare_sliced(in, limit, ok, buf_view(&out));
        break;
    case 3:
        ok = zlib_decode(in, limit, &out, &err);
        break;
    default:
        ok = base64_decode(in, (enum base64_shape)(data[0] / 5 % 4), &out);
        break;
    }

    /* A failure must leave no output. A success must keep the limit, except for base64, which has
     * none. */
    if (ok ? out.n > limit && data[0] % 5 != 4 : out.n != 0)
        abort();
    buf_deinit(&out);
    return 0;
}
