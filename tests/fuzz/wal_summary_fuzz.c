/* The outline of a segment, with a checksum that fits: whatever it says, reading it comes to an end, at ascending places. */
#include "base/mem.h"
#include "base/wire/crc.h"
#include "model/storage/memory.h"
#include "tsdb/wal_summary_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct storage *st = memory_storage_new();
    struct buf bytes = { 0 };
    struct err err = { 0 };
    struct outline o;
    buf_c(&bytes, "tocsinO1");
    buf_append(&bytes, data, size);
    buf_be32(&bytes, crc32c(0, bytes.p, bytes.n));
    if (outline_decode(buf_view(&bytes), &o, &err)) {
        struct tail_place place = { 0 };
        struct tail_batch b;
        struct outline_reader *r = outline_reader_new(st, &o, 1, &place);
        for (bool got; outline_reader_next(r, &b, &got, &err) && got; place = b.next)
            ASSERT(tail_place_cmp(b.at, place) >= 0);
        outline_reader_free(r);
    }
    buf_deinit(&bytes);
    memory_storage_free(st);
    return 0;
}
