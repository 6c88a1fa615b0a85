/* Fuzzes a block's meta.json and its tombstones file, which is given a valid checksum. Accepted
 * input must survive a round trip. */
#include "base/bytes.h"
#include "base/wire/crc.h"
#include "tsdb/block/meta.h"
#include "tsdb/block/tombstones.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_meta(struct str in)
{
    struct block_meta m = { 0 }, again = { 0 };
    struct buf once = { 0 }, twice = { 0 };
    struct err err = { 0 };
    if (block_meta_decode(in, &m, &err)) {
        block_meta_encode(&m, &once);
        ASSERT(block_meta_decode(buf_view(&once), &again, &err));
        block_meta_encode(&again, &twice);
        ASSERT(str_eq(buf_view(&once), buf_view(&twice)));
    } else {
        ASSERT(err.code != ERR_NONE);
    }
    block_meta_deinit(&m);
    block_meta_deinit(&again);
    buf_deinit(&once);
    buf_deinit(&twice);
}

static void check_tombstones(struct str in)
{
    struct tombstones t = { 0 }, again = { 0 };
    struct buf once = { 0 }, twice = { 0 };
    struct err err = { 0 };

    /* The input is the version and the entries. The magic number and the checksum are added. */
    const struct str entries = str_from(in, 1);
    buf_be32(&once, 0x0130BA30);
    buf_str(&once, in);
    buf_be32(&once, crc32c(0, entries.p, entries.n));
    const bool decoded = tombstones_decode(buf_view(&once), &t, &err);
    buf_reset(&once);
    if (decoded) {
        tombstones_encode(&t, &once);
        ASSERT(tombstones_decode(buf_view(&once), &again, &err));
        tombstones_encode(&again, &twice);
        ASSERT(once.n == twice.n && tombstones_count(&t) == tombstones_count(&again));
        for (size_t i = 0; i < once.n; i += 1 + once.n / 16) { /* A flipped bit must be detected. */
            struct tombstones bad = { 0 };
            once.p[i] ^= 0x10;
            ASSERT(!tombstones_decode(buf_view(&once), &bad, &err));
            once.p[i] ^= 0x10;
            tombstones_deinit(&bad);
        }
    }
    tombstones_deinit(&t);
    tombstones_deinit(&again);
    buf_deinit(&once);
    buf_deinit(&twice);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str in = str_of((const char *)data, size);
    check_meta(in);
    check_tombstones(in);
    return 0;
}
