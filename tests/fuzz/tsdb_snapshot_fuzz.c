/* Opens a TSDB whose head snapshot was modified. The TSDB must open, serve queries, accept writes
 * and compact its head. Unless the checksum was corrected, it must also have all its samples.
 *
 * The first byte of the input selects the modification, and the rest is its data. */
#include "base/log.h"
#include "base/wire/crc.h"
#include "lib/memfs.h"
#include "tsdb/head/snapshot_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum modification { XOR_FILE, XOR_ITEMS, INSERT_ITEMS, MODIFICATIONS };
#define SNAPSHOT STR("d/" NAME_HEAD_SNAPSHOT)

/* Appends to a float series and to a histogram series of each type, which may reject the time. */
static void append_at(struct tsdb *db, int64_t t)
{
    const struct label names[] = { { STR("n"), STR("a") },
                                   { STR("n"), STR("h") },
                                   { STR("n"), STR("f") } };
    const struct int_histogram ih = { .count = 1, .zero_count = 1 };
    const struct float_histogram fh = { .count = 1, .zero_count = 1 };
    series_ref refs[3] = { 0 };
    struct appender *appender;
    struct err err = { 0 };
    ASSERT(storage_appender(tsdb_storage(db), NULL, &appender, &err));
    (void)!append_sample(appender, &refs[0], &(struct labels){ &names[0], 1 }, t, (double)t);
    (void)!append_histogram(appender, &refs[1], &(struct labels){ &names[1], 1 }, t, &ih, NULL);
    (void)!append_histogram(appender, &refs[2], &(struct labels){ &names[2], 1 }, t, NULL, &fh);
    ASSERT(append_commit(appender, &err));
}

static size_t count_samples(struct tsdb *db)
{
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    struct series_set *set;
    struct series *series;
    struct columns columns = { 0 };
    struct matcher any = { .op = MATCH_NE, .name = STR("no such label"), .value = STR("x") };
    size_t total = 0;

    arena_init(&arena, ARENA_NO_LIMIT);
    ASSERT(storage_querier(tsdb_storage(db), &arena, INT64_MIN, INT64_MAX, &querier, &err));
    ASSERT(querier_select(querier, &(struct matchers){ &any, 1 }, NULL, &set, &err));
    while (series_set_next(set, &series, &err) && series) {
        columns_reset(&columns);
        if (series_read(series, INT64_MIN, INT64_MAX, &columns, &err))
            total += columns.n + columns.hn;
    }

    querier_close(querier);
    columns_deinit(&columns);
    arena_deinit(&arena);
    return total;
}

/* Modifies a snapshot that consists of two frames. XOR_FILE applies the data from the start of the
 * file and leaves the checksums stale. The other modes change the items in the second frame and
 * correct its length and checksum. */
static void modify(struct memfs *disk, enum modification how, struct str data)
{
    struct buf valid = { 0 }, file = { 0 };
    ASSERT(memfs_get(disk, SNAPSHOT, &valid));
    const size_t header_at = SNAPSHOT_FRAME_HEADER + get_be32(valid.p);
    const size_t items_at = header_at + SNAPSHOT_FRAME_HEADER;

    buf_append(&file, valid.p, items_at);
    if (how == INSERT_ITEMS)
        buf_str(&file, data);
    buf_str(&file, str_from(buf_view(&valid), items_at));

    const size_t from = how == XOR_FILE ? 0 : items_at;
    for (size_t i = 0; how != INSERT_ITEMS && i < data.n && from + i < file.n; i++)
        file.p[from + i] ^= data.p[i];

    if (how != XOR_FILE) {
        const size_t size = file.n - items_at;
        put_be32(file.p + header_at, (uint32_t)size);
        put_be32(file.p + header_at + 4, crc32c(get_be32(file.p + 4), file.p + items_at, size));
    }
    memfs_put(disk, SNAPSHOT, buf_view(&file));
    buf_deinit(&valid);
    buf_deinit(&file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* These times give each series a full chunk, an open chunk and an out-of-order sample. */
    static const int64_t times[] = { 900, 1000, 1010, 1020, 950 };
    if (size == 0)
        return 0;

    struct memfs *disk = memfs_new();
    struct tsdb *db;
    struct err err = { 0 };
    const struct tsdb_options options = { .fs = memfs_fs(disk),
                                          .dir = STR("d"),
                                          .block_ms = 1000,
                                          .out_of_order_ms = 1000,
                                          .exemplars_max = 4,
                                          .snapshot_on_shutdown = true };
    log_set_fd(-1);
    ASSERT(tsdb_open(&options, /*now=*/1, &db, &err));
    for (size_t i = 0; i < ARRAY_LEN(times); i++)
        append_at(db, times[i]);
    tsdb_close(db);

    const enum modification how = data[0] % MODIFICATIONS;
    modify(disk, how, str_of((const char *)data + 1, size - 1));
    ASSERT(tsdb_open(&options, /*now=*/2, &db, &err));
    const size_t samples = count_samples(db);
    ASSERT(how != XOR_FILE || samples == 3 * ARRAY_LEN(times));

    append_at(db, 1030);
    append_at(db, 3000);
    count_samples(db);
    tsdb_maintain(db, /*now=*/3, NULL);
    tsdb_close(db);
    memfs_free(disk);
    return 0;
}
