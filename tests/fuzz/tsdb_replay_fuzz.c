/* Opens a TSDB on a fuzzed directory. The WAL, the write-behind log and a checkpoint
 * hold correctly framed records with arbitrary content. chunks_head holds arbitrary chunks
 * with valid checksums, and a log may end in raw bytes. The TSDB must open, serve queries, accept
 * writes, close, and reopen with the same data.
 *
 * The input is a list of items, each with a destination byte, a length byte and data. */
#include "base/bytes.h"
#include "base/log.h"
#include "base/wire/crc.h"
#include "lib/memfs.h"
#include "tsdb/block/bytes.h"
#include "tsdb/tsdb.h"
#include "tsdb/wal/wal_int.h"

#include <fcntl.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { TO_WAL, TO_WBL, TO_CHECKPOINT, TO_NOWHERE, TO_CHUNKS, TO_RAW, DESTINATIONS };
#define NOW INT64_C(1700006400000)

/* Writes the input items for `dest` as records of a log in `dir`. In an item's destination byte,
 * bit 7 compresses the record and bit 6 starts a new segment after it. */
static void put_records(struct memfs *disk, struct str dir, struct str in, uint8_t dest)
{
    struct wal w;
    struct err err = { 0 };
    struct wal_options options = { .segment_bytes = 4 * WAL_PAGE_BYTES };
    struct buf packed = { 0 };
    bool open = false;

    for (size_t at = 0; at + 2 <= in.n;) {
        uint8_t to = (uint8_t)in.p[at];
        struct str bytes = str_sub(in, at + 2, (uint8_t)in.p[at + 1]);
        at += 2 + bytes.n;
        if (to % DESTINATIONS != dest || bytes.n == 0)
            continue;
        if (!open) {
            ASSERT(fs_mkdir_all(memfs_fs(disk), dir, &err) &&
                   wal_open(&w, memfs_fs(disk), dir, &options, &err));
            open = true;
        }
        struct wal_item item = wal_pack(bytes, to & 0x80 ? WAL_SNAPPY : WAL_PLAIN, &packed);
        ASSERT(wal_log(&w, &item, 1, &err));
        if (to & 0x40)
            ASSERT(wal_cut(&w, &err));
        buf_reset(&packed);
    }

    if (open)
        wal_close(&w, &err);
    buf_deinit(&packed);
}

/* Writes chunks whose fields, except for the checksum, come from the input. A chunk with incomplete
 * data is omitted. */
static void put_chunks(struct memfs *disk, struct str in)
{
    static const char head[8] = { 0x01, 0x30, (char)0xBC, (char)0x91, 1 };
    struct buf file = { 0 };
    buf_append(&file, head, sizeof head);
    for (size_t at = 0; at + 2 <= in.n;) {
        uint8_t to = (uint8_t)in.p[at];
        struct str bytes = str_sub(in, at + 2, (uint8_t)in.p[at + 1]);
        at += 2 + bytes.n;
        if (to % DESTINATIONS != TO_CHUNKS || bytes.n < 26)
            continue;
        size_t from = file.n;
        buf_str(&file, str_sub(bytes, 0, 25)); /* series, times, encoding */
        uvarint_write(&file, bytes.n - 25);
        buf_str(&file, str_from(bytes, 25));
        buf_be32(&file, crc32c(0, file.p + from, file.n - from));
    }

    if (file.n > sizeof head)
        memfs_put(disk, STR("d/chunks_head/000001"), buf_view(&file));
    buf_deinit(&file);
}

/* Writes the TO_RAW items of the input, without framing, as an additional WAL segment. */
static void put_raw(struct memfs *disk, struct str in)
{
    struct buf file = { 0 };
    for (size_t at = 0; at + 2 <= in.n;) {
        uint8_t to = (uint8_t)in.p[at];
        struct str bytes = str_sub(in, at + 2, (uint8_t)in.p[at + 1]);
        at += 2 + bytes.n;
        if (to % DESTINATIONS == TO_RAW)
            buf_str(&file, bytes);
    }
    if (file.n)
        memfs_put(disk, STR("d/wal/00000040"), buf_view(&file));
    buf_deinit(&file);
}

/* Reads every series, checks that float timestamps ascend, and returns the number of samples. */
static uint64_t count_readable_samples(struct tsdb *db)
{
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    struct series_set *set;
    struct series *series;
    struct columns columns = { 0 };
    struct matchers none = { 0 };
    struct exemplar_series *e;
    size_t n;
    struct strs names;
    uint64_t total = 0;
    arena_init(&arena, ARENA_NO_LIMIT);

    ASSERT(storage_querier(tsdb_storage(db), &arena, INT64_MIN, INT64_MAX, &querier, &err));
    struct matcher matcher = { .op = MATCH_NE, .name = STR("no such label"), .value = STR("x") };
    struct matchers ms = { &matcher, 1 };
    ASSERT(querier_select(querier, &ms, NULL, &set, &err));

    while (series_set_next(set, &series, &err) && series) {
        columns_reset(&columns);
        if (!series_read(series, INT64_MIN, INT64_MAX, &columns, &err))
            continue; /* The chunk is corrupt. */
        for (size_t i = 1; i < columns.n; i++)
            ASSERT(columns.t[i - 1] < columns.t[i]);
        total += columns.n + columns.hn;
    }
    ASSERT(querier_exemplars(querier, &ms, 1, &e, &n, &err) &&
           querier_label_names(querier, &none, 0, &names, &err));
    querier_close(querier);
    columns_deinit(&columns);
    arena_deinit(&arena);
    return total;
}

/* Appends three samples and commits. The fuzzed data may cause them to be rejected, but only
 * because of their timestamps. */
static void write_some(struct tsdb *db)
{
    struct appender *app;
    struct err err = { 0 };
    series_ref ref = 0;
    struct label label = { STR("__name__"), STR("a") };
    struct labels ls = { &label, 1 };
    ASSERT(storage_appender(tsdb_storage(db), NULL, &app, &err));

    for (int i = 0; i < 3; i++) {
        enum append_status st = append_sample(app, &ref, &ls, NOW + i, i);
        ASSERT(st == APPEND_OK || st == APPEND_OUT_OF_BOUNDS || st == APPEND_OUT_OF_ORDER ||
               st == APPEND_TOO_OLD || st == APPEND_DUPLICATE);
    }
    ASSERT(append_commit(app, &err));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool quiet;
    struct memfs *disk = memfs_new();
    struct str in = str_of((const char *)data, size);
    struct tsdb *db;
    struct err err = { 0 };
    struct tsdb_options options = { .fs = memfs_fs(disk),
                                    .dir = STR("d"),
                                    .exemplars_max = 10,
                                    .snapshot_on_shutdown = size % 3 == 0,
                                    .out_of_order_ms = size % 2 ? 3600000 : 0 };

    if (!quiet)
        log_set_fd(open("/dev/null", O_WRONLY | O_CLOEXEC));
    quiet = true;
    put_records(disk, STR("d/wal"), in, TO_WAL);
    put_records(disk, STR("d/wbl"), in, TO_WBL);
    put_records(disk, STR("d/wal/checkpoint.00000000"), in, TO_CHECKPOINT);
    put_chunks(disk, in);
    put_raw(disk, in);
    if (!tsdb_open(&options, NOW, &db, &err)) {
        ASSERT(err.code != ERR_NONE);
        memfs_free(disk);
        return 0;
    }

    /* A restart must not change the number of samples. */
    count_readable_samples(db);
    write_some(db);
    uint64_t before = count_readable_samples(db);
    tsdb_close(db);
    ASSERT(tsdb_open(&options, NOW, &db, &err));
    ASSERT(count_readable_samples(db) == before);

    /* The TSDB must also remain usable after maintenance. */
    tsdb_maintain(db, NOW, NULL);
    count_readable_samples(db);
    write_some(db);
    tsdb_close(db);
    ASSERT(tsdb_open(&options, NOW, &db, &err));
    tsdb_close(db);
    memfs_free(disk);
    return 0;
}
