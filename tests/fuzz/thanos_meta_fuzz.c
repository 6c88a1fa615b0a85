/* Fuzzes the meta.json of a block in a bucket. It must be rejected or survive a round trip. */
#include "base/mem.h"
#include "longterm/block/thanos_meta.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct block_meta m, again;
    struct thanos_meta t, back;
    struct arena a;
    struct err err;
    struct buf text = { 0 }, key = { 0 }, key_back = { 0 };
    bool present;
    if (!block_meta_decode(str_of((const char *)data, size), &m, &err))
        return 0;
    arena_init(&a, ARENA_NO_LIMIT);
    if (thanos_meta_read(&m, &a, &t, &present, &err) && present) {
        thanos_meta_write(&m, &t);
        block_meta_encode(&m, &text);
        bool ok = block_meta_decode(buf_view(&text), &again, &err) &&
                  thanos_meta_read(&again, &a, &back, &present, &err);
        ASSERT(ok && present);
        ASSERT(back.files_count == t.files_count && back.resolution_ms == t.resolution_ms &&
               labels_eq(back.labels, t.labels));
        thanos_group_key(&t, &key);
        thanos_group_key(&back, &key_back);
        ASSERT(str_eq(buf_view(&key), buf_view(&key_back)));
        block_meta_deinit(&again);
    }
    buf_deinit(&text);
    buf_deinit(&key);
    buf_deinit(&key_back);
    arena_deinit(&a);
    block_meta_deinit(&m);
    return 0;
}
