/* Writes and uploads the test blocks that block_fixture.h describes. */
#include "lib/block_fixture.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "tsdb/block/block.h"
#include "tsdb/block/rechunk.h"

static bool write_series(struct block_writer *w, const struct given_block *g, size_t series,
                         double *value, struct err *err)
{
    const uint32_t after = (uint32_t)g->series,
                   names[] = { after, after + 1, after + 2,
                               (uint32_t)series }; /* __name__ m, n <series> */
    struct raw_samples samples = { 0 };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    struct chunk_list chunks = { .arena = &a };
    for (int64_t t = g->mint + g->offset_ms; t < g->maxt; t += g->step_ms)
        raw_samples_push(&samples, &(struct raw_sample){ .t = t, .v = f64_bits((*value)++) });
    bool ok = raw_encode(&samples, RAW_MERGE_LIMITS, chunk_list_add, &chunks, err);
    ok = ok && block_writer_series(w, names, 2, chunks.v, chunks.n, err);
    raw_samples_deinit(&samples);
    chunk_list_deinit(&chunks);
    arena_deinit(&a);
    return ok;
}

/* Returns the symbol table in byte order: the series numbers, followed by the other strings. */
static struct str *symbols_of(struct arena *a, size_t series)
{
    struct str *v = arena_alloc_array(a, series + 3, sizeof *v);
    int digits = 1;
    for (size_t n = 10; n < series; n *= 10)
        digits++;
    for (size_t i = 0; i < series; i++)
        v[i] = arena_printf(a, "%0*zu", digits, i);
    v[series] = STR("__name__");
    v[series + 1] = STR("m");
    v[series + 2] = STR("n");
    return v;
}

bool give_block(struct bucket *b, struct fs *fs, const struct ulid *u, const struct given_block *g,
                struct err *err)
{
    const struct thanos_meta t = { .labels = g->labels,
                                   .source = STR("sidecar"),
                                   .rewrites = STR_EMPTY,
                                   .extensions = STR_EMPTY };
    struct block_meta m = { .ulid = *u, .mint = g->mint, .maxt = g->maxt, .level = 1 };
    struct block_writer w;
    struct buf dir = { 0 };
    struct arena a;
    double value = g->value;
    bool written;
    arena_init(&a, ARENA_NO_LIMIT);
    block_meta_add_source(&m, u);
    bool ok =
        fs_mkdir_all(fs, STR("given"), err) &&
        block_writer_open(&w, fs, STR("given"), u, symbols_of(&a, g->series), g->series + 3, err);
    for (size_t i = 0; ok && i < g->series; i++)
        ok = write_series(&w, g, i, &value, err);
    buf_printf(&dir, "given/%s", u->text);
    ok = ok && block_writer_finish(&w, &m, &written, err) &&
         bucket_block_upload(b, fs, buf_view(&dir), &t, false, g->maxt, err) &&
         fs_remove_tree(fs, STR("given"), err);
    buf_deinit(&dir);
    arena_deinit(&a);
    block_meta_deinit(&m);
    return ok;
}
