/* Fuzzes a peer's response to a copy of samples. The input is a sequence of messages, each after
 * its length and without its checksum. A block that results from it must open. The list of
 * targets, which is also the format of the file `targets`, is read as well. */
#include "base/bytes.h"
#include "base/wire/crc.h"
#include "base/wire/varint.h"
#include "lib/memfs.h"
#include "longterm/copy/stream.h"
#include "model/storage/memory.h"
#include "scrape/restart_staleness.h"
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

static void add_scrapes(void *staleness, struct labels up, const wall_ms *times, size_t count)
{
    restart_staleness_add_scrapes(staleness, up, times, count);
}

/* Reads a list of targets after the key of {a="b"}, which a fuzzer could not guess. */
static void check_targets(struct restart_staleness *staleness, struct str list)
{
    const struct label up[] = { { STR("__name__"), STR("up") }, { STR("a"), STR("b") } };
    add_scrapes(staleness, (struct labels){ up, 2 }, (const wall_ms[]){ 130, 140 }, 2);

    struct buf keyed = { 0 };
    buf_le64(&keyed, labels_fingerprint((struct labels){ &up[1], 1 }));
    buf_str(&keyed, list);
    restart_staleness_add_targets(staleness, list);
    restart_staleness_add_targets(staleness, buf_view(&keyed));
    buf_deinit(&keyed);

    struct scrape_pools *pools = scrape_pools_new(&(struct scrape_pools_options){ 0 });
    restart_staleness_step(staleness, pools, /*now=*/200);
    scrape_pools_free(pools);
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
    struct restart_staleness *staleness =
        restart_staleness_new(options.local, options.gaps.started_at, options.gaps.context_ms);
    options.report_scrapes = add_scrapes;
    options.arg = staleness;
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
        if (copy_state_decode(buf_view(&message), &state, &err))
            restart_staleness_add_targets(staleness, state.targets);
        ok = copy_receiver_add(receiver, buf_view(&message), &err);
    }

    uint64_t samples;
    if (ok && copy_receiver_finish(receiver, &samples, &err) && samples > 0) {
        struct block *block = block_open(options.fs, STR("tsdb/" BLOCK), &err);
        ASSERT(block);
        block_release(block);
    }

    copy_receiver_free(receiver);
    check_targets(staleness, str_of((const char *)data, n));
    restart_staleness_free(staleness);
    intervals_deinit(&state.missing);
    buf_deinit(&message);
    memory_storage_free(options.local);
    memfs_free(disk);
    return 0;
}
