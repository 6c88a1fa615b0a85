/* Fuzzes a peer's response to a copy of samples. The input is a sequence of messages, each after
 * its length and without its checksum. A block that results from it must open. */
#include "base/bytes.h"
#include "base/wire/crc.h"
#include "base/wire/varint.h"
#include "lib/memfs.h"
#include "longterm/copy/stream.h"
#include "model/storage/memory.h"
#include "tsdb/block/block.h"

#define BLOCK "01HX0000000000000000000001"

/* Returns a storage with the series {a="b"}, which has a gap from 50 to 100. */
static struct storage *local_storage_new(void)
{
    struct storage *storage = memory_storage_new();
    struct label label = { STR("a"), STR("b") };
    struct appender *appender;
    struct err err = { 0 };
    ASSERT(storage_appender(storage, &(struct append_options){ 0 }, &appender, &err));
    for (int64_t t = 0; t < 150; t += t == 50 ? 50 : 10)
        append_sample(appender, &(series_ref){ 0 }, &(struct labels){ &label, 1 }, t, 1);
    ASSERT(append_commit(appender, &err));
    return storage;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    struct memfs *disk = memfs_new();
    struct err err = { 0 };
    struct copy_receiver_options options = {
        .window = { 20, 100000 },
        .gaps = { .context_ms = 100, .started_at = 120, .now = 200 },
        .local = local_storage_new(),
        .fs = memfs_fs(disk),
        .dir = STR("tsdb")
    };
    ASSERT(ulid_parse(STR(BLOCK), &options.ulid) && fs_mkdir_all(options.fs, options.dir, &err));
    struct matcher matcher = { .op = MATCH_NE, .name = STR("a"), .value = STR_EMPTY };
    struct buf message = { 0 };
    struct copy_receiver *receiver =
        copy_receiver_new(&options, &(struct matchers){ &matcher, 1 }, &message);

    struct copy_state state = { 0 };
    struct str rest = str_of((const char *)data, n), content;
    uint32_t checksum = 0;
    bool ok = true;
    while (ok && uvarint_take_str(&rest, &content)) {
        checksum = crc32c(checksum, content.p, content.n);
        buf_reset(&message);
        buf_str(&message, content);
        buf_le32(&message, checksum);
        (void)!copy_state_decode(buf_view(&message), &state, &err);
        ok = copy_receiver_add(receiver, buf_view(&message), &err);
    }

    uint64_t samples;
    if (ok && copy_receiver_finish(receiver, &samples, &err) && samples > 0) {
        struct block *block = block_open(options.fs, STR("tsdb/" BLOCK), &err);
        ASSERT(block);
        block_release(block);
    }

    copy_receiver_free(receiver);
    intervals_deinit(&state.missing);
    buf_deinit(&message);
    memory_storage_free(options.local);
    memfs_free(disk);
    return 0;
}
