/* Fuzzes a WAL segment summary that has a valid checksum. Reading must terminate, and positions
 * must ascend. */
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
    struct wal_summary o;
    buf_c(&bytes, "tocsinO1");
    buf_append(&bytes, data, size);
    buf_be32(&bytes, crc32c(0, bytes.p, bytes.n));
    if (wal_summary_decode(buf_view(&bytes), &o, &err)) {
        struct tail_position place = { 0 };
        struct tail_batch b;
        struct wal_summary_reader *r = wal_summary_reader_new(st, &o, 1, &place);
        for (bool got; wal_summary_reader_next(r, &b, &got, &err) && got; place = b.next)
            ASSERT(tail_position_cmp(b.at, place) >= 0);
        wal_summary_reader_free(r);
    }
    buf_deinit(&bytes);
    memory_storage_free(st);
    return 0;
}
