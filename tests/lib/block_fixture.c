/* Writes and uploads the test blocks that block_fixture.h describes. */
#include "lib/block_fixture.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "tsdb/block/block.h"
#include "tsdb/block/rechunk.h"

/* Writes the series m{n="<number>"}. *value is that of its first sample, and is advanced. */
static bool write_series(struct block_writer *writer, const struct given_block *spec, size_t number,
                         double *value, struct err *err)
{
    /* The labels are indexes into the table of symbols_of(). */
    const uint32_t name_symbol = (uint32_t)spec->series;
    const uint32_t m_symbol = name_symbol + 1;
    const uint32_t n_symbol = name_symbol + 2;
    const uint32_t labels[] = { name_symbol, m_symbol, n_symbol, (uint32_t)number };

    struct raw_samples samples = { 0 };
    for (int64_t t = spec->mint + spec->offset_ms; t < spec->maxt; t += spec->step_ms) {
        raw_samples_push(&samples, &(struct raw_sample){ .t = t, .v = f64_bits(*value) });
        *value += 1;
    }

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct chunk_list chunks = { .arena = &arena };
    const bool ok =
        raw_encode(&samples, RAW_MERGE_LIMITS, chunk_list_add, &chunks, err) &&
        block_writer_series(writer, labels, ARRAY_LEN(labels) / 2, chunks.v, chunks.n, err);

    raw_samples_deinit(&samples);
    chunk_list_deinit(&chunks);
    arena_deinit(&arena);
    return ok;
}

/* Returns the symbol table in byte order: the series numbers, followed by the other strings. */
static struct str *symbols_of(struct arena *arena, size_t series)
{
    struct str *symbols = arena_alloc_array(arena, series + 3, sizeof *symbols);
    int digits = 1;
    for (size_t n = 10; n < series; n *= 10)
        digits++;
    for (size_t i = 0; i < series; i++)
        symbols[i] = arena_printf(arena, "%0*zu", digits, i);
    symbols[series] = STR("__name__");
    symbols[series + 1] = STR("m");
    symbols[series + 2] = STR("n");
    return symbols;
}

/* Writes a block with the series m{n="0"}, m{n="1"} and so on into the temporary directory "given",
 * and uploads it as a Thanos sidecar would at the block's end time. */
bool give_block(struct bucket *bucket, struct fs *fs, const struct ulid *ulid,
                const struct given_block *spec, struct err *err)
{
    const struct thanos_meta thanos = { .labels = spec->labels,
                                        .source = STR("sidecar"),
                                        .rewrites = STR_EMPTY,
                                        .extensions = STR_EMPTY };
    struct block_meta meta = { .ulid = *ulid, .mint = spec->mint, .maxt = spec->maxt, .level = 1 };
    struct block_writer writer;
    struct buf dir = { 0 };
    struct arena arena;
    double value = spec->value;
    bool written;

    arena_init(&arena, ARENA_NO_LIMIT);
    block_meta_add_source(&meta, ulid);

    /* The symbol table has each series number and three more strings: __name__, m and n. */
    bool ok = fs_mkdir_all(fs, STR("given"), err) &&
              block_writer_open(&writer, fs, STR("given"), ulid, symbols_of(&arena, spec->series),
                                spec->series + 3, err);

    for (size_t i = 0; ok && i < spec->series; i++)
        ok = write_series(&writer, spec, i, &value, err);
    buf_printf(&dir, "given/%s", ulid->text);
    ok = ok && block_writer_finish(&writer, &meta, &written, err) &&
         bucket_block_upload(bucket, fs, buf_view(&dir), &thanos, /*hashes=*/false, spec->maxt,
                             err) &&
         fs_remove_tree(fs, STR("given"), err);

    buf_deinit(&dir);
    arena_deinit(&arena);
    block_meta_deinit(&meta);
    return ok;
}
