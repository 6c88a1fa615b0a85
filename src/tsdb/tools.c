/* Implements the offline block operations of tools.h: listing, analysis and building. */
#include "tsdb/tools.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/varint.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"
#include "tsdb/db_int.h"

/* ---- list ---- */

static struct tsdb_block_info info_of(const struct block *block, struct arena *arena)
{
    return (struct tsdb_block_info){
        .ulid = arena_str(arena, ulid_str(&block->meta.ulid)),
        .mint = block->meta.mint,
        .maxt = block->meta.maxt,
        .samples = block->meta.stats.samples,
        .series = block->meta.stats.series,
        .chunks = block->meta.stats.chunks,
        .size_bytes = block->size_bytes,
    };
}

static bool open_blocks(struct fs *fs, struct str dir, struct block_list *blocks, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct ulid ulid;
    bool ok = fs->list(fs, dir, &names, err);

    for (rest = buf_view(&names); ok && file_names_next(&rest, &name);) {
        if (!ulid_parse(name, &ulid))
            continue;
        struct block *block = block_open(fs, PATH("%.*s/%.*s", STR_ARG(dir), STR_ARG(name)), err);
        ok = block != NULL;
        if (ok) {
            blocks->v = mem_realloc_array(blocks->v, blocks->n + 1, sizeof(struct block *));
            blocks->v[blocks->n++] = block;
        }
    }

    mem_sort(blocks->v, blocks->n, sizeof(struct block *), block_cmp);
    buf_deinit(&names);
    return ok;
}

bool tsdb_list_blocks(struct fs *fs, struct str dir, struct arena *arena,
                      struct tsdb_block_info **out, size_t *n, struct err *err)
{
    struct block_list blocks = { 0 };
    bool ok = open_blocks(fs, dir, &blocks, err);
    *out = arena_alloc_array(arena, blocks.n, sizeof **out);
    *n = blocks.n;
    for (size_t i = 0; i < blocks.n; i++)
        (*out)[i] = info_of(blocks.v[i], arena);
    tsdb_blocks_release(&blocks);
    return ok;
}

/* ---- analysis ---- */

/* The totals for one label name or pair. `uncovered` sums the milliseconds of the block's range
 * that its series do not cover, which measures churn. */
struct tally {
    struct str key;
    uint64_t uncovered, count;
};
struct tallies {
    struct map by_key;
    struct arena arena;
};

static struct tally *tally_of(struct tallies *tallies, struct str key)
{
    struct tally *tally = map_get(&tallies->by_key, key);
    if (!tally) {
        tally = ARENA_NEW(&tallies->arena, struct tally);
        tally->key = arena_str(&tallies->arena, key);
        map_put(&tallies->by_key, tally->key, tally);
    }
    return tally;
}

/* Sorts v and copies its first `limit` entries, with their names, into the arena. */
static void finish_list(struct storage_count *v, size_t n, size_t limit, struct arena *arena,
                        struct storage_count **out, size_t *out_n)
{
    mem_sort(v, n, sizeof *v, tsdb_count_cmp);
    *out_n = min_size(n, limit);
    *out = arena_alloc_array(arena, *out_n, sizeof **out);
    for (size_t i = 0; i < *out_n; i++)
        (*out)[i] = (struct storage_count){ arena_str(arena, v[i].name), v[i].value };
}

/* Lists the largest tallies by their number of series or, with churn, by their uncovered time in
 * units of the block's span. */
static void list_tallies(const struct tallies *tallies, bool churn, int64_t span, size_t limit,
                         struct arena *arena, struct storage_count **out, size_t *out_n)
{
    struct storage_count *v = mem_alloc_array(tallies->by_key.count, sizeof *v);
    const struct tally *tally;
    size_t n = 0;
    for (size_t i = 0; (tally = map_next(&tallies->by_key, &i)) != NULL;) {
        uint64_t value = tally->count;
        if (churn)
            value = (uint64_t)((double)tally->uncovered / (double)(span ? span : 1));
        v[n++] = (struct storage_count){ tally->key, value };
    }
    finish_list(v, n, limit, arena, out, out_n);
    mem_free(v);
}

struct analysis {
    struct block *block;
    struct tallies names, pairs;
    struct tallies disk; /* The count of a metric name is the size of its chunks in bytes. */
    struct index_series series;
    struct arena *arena;
    struct tsdb_analysis *out;
};

static void size_push(struct tsdb_sizes *s, size_t v)
{
    MEM_RESERVE(s->v, s->capacity, s->n + 1);
    s->v[s->n++] = u32_from_size(v);
}

static bool measure_chunk(struct analysis *analysis, const struct chunk_bytes *chunk,
                          struct err *err)
{
    size_t kind = TSDB_INT_HISTOGRAMS;
    if (chunk_encoding_is_float(chunk->encoding))
        kind = TSDB_FLOATS;
    else if (chunk->encoding == CHUNK_FLOAT_HISTOGRAM)
        kind = TSDB_FLOAT_HISTOGRAMS;
    size_push(&analysis->out->samples[kind], chunk_samples(chunk->encoding, chunk->bytes));
    size_push(&analysis->out->bytes[kind], chunk->bytes.n);
    analysis->out->chunks++;

    if (kind == TSDB_FLOATS)
        return true;
    struct histogram_reader reader;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = histogram_reader_init(&reader, chunk->encoding, (const uint8_t *)chunk->bytes.p,
                                    chunk->bytes.n, &arena, err);
    if (ok)
        size_push(&analysis->out->buckets[kind], reader.buckets);
    arena_deinit(&arena);
    return ok;
}

/* In a segment file, a chunk also has a length, an encoding and a checksum. */
static uint64_t stored_bytes(const struct chunk_bytes *chunk)
{
    return uvarint_size(chunk->bytes.n) + 1 + chunk->bytes.n + sizeof(uint32_t);
}

/* Adds one series to the totals and, if with_chunks is set, measures its chunks. */
static bool count_series(struct analysis *analysis, uint32_t ref, bool with_chunks, struct err *err)
{
    const struct block *block = analysis->block;
    struct buf key = { 0 };
    if (!index_series_read(&block->index, ref, &analysis->series, err))
        return false;

    struct label *v = mem_alloc_array(analysis->series.labels_count + 1, sizeof *v);
    const struct labels ls = { v, analysis->series.labels_count };
    bool ok = index_series_labels(&block->index, &analysis->series, v, err);

    if (ok && analysis->series.chunks_count) {
        const struct index_chunk *chunks = analysis->series.chunks;
        uint64_t covered =
            (uint64_t)(chunks[analysis->series.chunks_count - 1].maxt - chunks[0].mint);
        uint64_t span = (uint64_t)(block->meta.maxt - block->meta.mint);
        uint64_t uncovered = span > covered ? span - covered : 0;
        for (size_t i = 0; i < ls.n; i++) {
            buf_reset(&key);
            buf_str(&key, ls.v[i].name);
            tally_of(&analysis->names, buf_view(&key))->uncovered += uncovered;
            buf_byte(&key, '=');
            buf_str(&key, ls.v[i].value);
            struct tally *pair = tally_of(&analysis->pairs, buf_view(&key));
            pair->uncovered += uncovered;
            pair->count++;
            analysis->out->entries++;
        }
    }

    for (size_t i = 0; ok && with_chunks && i < analysis->series.chunks_count; i++) {
        struct chunk_bytes chunks;
        ok = segments_chunk(&block->chunks, analysis->series.chunks[i].ref, &chunks, err) &&
             measure_chunk(analysis, &chunks, err);
        if (ok) {
            const uint64_t bytes = stored_bytes(&chunks);
            tally_of(&analysis->disk, labels_get(ls, STR("__name__")))->count += bytes;
            analysis->out->disk_bytes += bytes;
        }
    }

    buf_deinit(&key);
    mem_free(v);
    return ok;
}

static bool count_all(struct analysis *analysis, const struct matchers *matchers, bool with_chunks,
                      struct err *err)
{
    struct arena arena;
    struct matchers none = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    struct postings *p = postings_for_matchers(&analysis->block->index.source, &arena,
                                               matchers ? matchers : &none, err);
    bool ok = p != NULL;

    while (ok && postings_next(p)) {
        analysis->out->matched++;
        ok = count_series(analysis, p->at, with_chunks, err);
    }
    arena_deinit(&arena);
    return ok;
}

/* Builds three lists: label names by the total length of their values, label names by their number
 * of values, and metric names by their number of series. */
static bool count_values(struct analysis *analysis, const struct matchers *matchers, size_t limit,
                         struct err *err)
{
    struct arena arena;
    struct strs names, values;
    arena_init(&arena, ARENA_NO_LIMIT);

    struct querier *q = block_querier(analysis->block, &arena, INT64_MIN, INT64_MAX);
    bool ok = querier_label_names(q, matchers, /*limit=*/0, &names, err);
    analysis->out->names = ok ? names.n : 0;

    struct storage_count *lengths =
        arena_alloc_array(&arena, analysis->out->names, sizeof *lengths);
    struct storage_count *counts = arena_alloc_array(&arena, analysis->out->names, sizeof *counts);
    struct storage_count *metrics = NULL;
    size_t metrics_n = 0;

    for (size_t i = 0; ok && i < names.n; i++) {
        ok = querier_label_values(q, names.v[i], matchers, /*limit=*/0, &values, err);
        lengths[i] = (struct storage_count){ names.v[i], 0 };
        counts[i] = (struct storage_count){ names.v[i], ok ? values.n : 0 };
        for (size_t k = 0; ok && k < values.n; k++)
            lengths[i].value += values.v[k].n;

        if (!ok || !str_eq(names.v[i], STR("__name__")))
            continue;
        metrics = arena_alloc_array(&arena, values.n, sizeof *metrics);
        for (size_t k = 0; k < values.n; k++) {
            struct str key = arena_printf(&arena, "__name__=%.*s", STR_ARG(values.v[k]));
            const struct tally *t = map_get(&analysis->pairs.by_key, key);
            metrics[metrics_n++] = (struct storage_count){ values.v[k], t ? t->count : 0 };
        }
    }

    if (ok) {
        finish_list(lengths, names.n, limit, analysis->arena, &analysis->out->value_lengths,
                    &analysis->out->value_lengths_count);
        finish_list(counts, names.n, limit, analysis->arena, &analysis->out->cardinality,
                    &analysis->out->cardinality_count);
        finish_list(metrics, metrics_n, limit, analysis->arena, &analysis->out->metrics,
                    &analysis->out->metrics_count);
    }

    querier_close(q);
    arena_deinit(&arena);
    return ok;
}

static struct block *find_block(const struct block_list *blocks, struct str name, struct err *err)
{
    if (name.n == 0 && blocks->n)
        return blocks->v[blocks->n - 1];
    for (size_t i = 0; i < blocks->n; i++) {
        if (str_eq(ulid_str(&blocks->v[i]->meta.ulid), name))
            return blocks->v[i];
    }
    if (name.n == 0)
        err_set(err, ERR_NOT_FOUND, "no blocks found");
    else
        err_set(err, ERR_NOT_FOUND, "block %.*s not found", STR_ARG(name));
    return NULL;
}

bool tsdb_analyze_block(struct fs *fs, struct str dir, struct str name,
                        const struct matchers *matchers, size_t limit, bool with_chunks,
                        struct arena *arena, struct tsdb_analysis *out, struct err *err)
{
    struct block_list blocks = { 0 };
    struct analysis analysis = { .arena = arena, .out = out };
    *out = (struct tsdb_analysis){ 0 };
    arena_init(&analysis.names.arena, ARENA_NO_LIMIT);
    arena_init(&analysis.pairs.arena, ARENA_NO_LIMIT);
    arena_init(&analysis.disk.arena, ARENA_NO_LIMIT);

    if (open_blocks(fs, dir, &blocks, err))
        analysis.block = find_block(&blocks, name, err);
    bool ok = analysis.block && count_all(&analysis, matchers, with_chunks, err) &&
              count_values(&analysis, matchers, limit, err);
    if (ok) {
        int64_t span = analysis.block->meta.maxt - analysis.block->meta.mint;
        out->block = info_of(analysis.block, arena);
        out->pairs = analysis.pairs.by_key.count;
        list_tallies(&analysis.pairs, /*churn=*/true, span, limit, arena, &out->churn_pairs,
                     &out->churn_pairs_count);
        list_tallies(&analysis.names, /*churn=*/true, span, limit, arena, &out->churn_names,
                     &out->churn_names_count);
        list_tallies(&analysis.pairs, /*churn=*/false, span, limit, arena, &out->common_pairs,
                     &out->common_pairs_count);
        out->disk_names = analysis.disk.by_key.count;
        list_tallies(&analysis.disk, /*churn=*/false, span, limit, arena, &out->disk_usage,
                     &out->disk_usage_count);
    }

    map_deinit(&analysis.names.by_key);
    map_deinit(&analysis.pairs.by_key);
    arena_deinit(&analysis.names.arena);
    arena_deinit(&analysis.pairs.arena);
    map_deinit(&analysis.disk.by_key);
    arena_deinit(&analysis.disk.arena);
    index_series_deinit(&analysis.series);
    tsdb_blocks_release(&blocks);
    return ok;
}

void tsdb_analysis_deinit(struct tsdb_analysis *out)
{
    for (size_t i = 0; i < TSDB_CHUNK_KINDS; i++) {
        mem_free(out->samples[i].v);
        mem_free(out->bytes[i].v);
        mem_free(out->buckets[i].v);
    }
}

/* ---- building ---- */

struct tsdb_builder {
    struct fs *fs;
    struct path dir, tmp;
    struct ulid ulid;
    struct head head;
    bool is_out_of_order;
};

struct tsdb_builder *tsdb_builder_new(struct fs *fs, struct str dir, int64_t block_ms, wall_ms now,
                                      struct rng *rng, struct err *err)
{
    struct tsdb_builder *builder = MEM_NEW(struct tsdb_builder);
    builder->fs = fs;
    builder->ulid = ulid_new(now, rng);
    path_set(&builder->dir, "%.*s", STR_ARG(dir));

    /* Full chunks are stored in a directory that is named like an unfinished block, so that the
     * TSDB removes it if it is left behind. */
    struct ulid tmp = ulid_new(now, rng);
    path_set(&builder->tmp, "%.*s/%s" SUFFIX_CREATION, STR_ARG(dir), tmp.text);
    const struct tsdb_options options = { .fs = fs,
                                          .block_ms = block_ms,
                                          .stalled_max_bytes = UINT64_MAX / 2 };
    head_init(&builder->head, &options, dir);

    if (fs_mkdir_all(fs, dir, err) &&
        mapper_open(&builder->head.mapper, fs, buf_view(&builder->tmp.text), /*read_only=*/false,
                    err))
        return builder;
    builder->head.mapper.fs = NULL; /* The mapper is not open, so head_deinit() must skip it. */
    tsdb_builder_abandon(builder);
    return NULL;
}

void tsdb_builder_mark_out_of_order(struct tsdb_builder *builder)
{
    builder->is_out_of_order = true;
}

bool tsdb_builder_appender(struct tsdb_builder *builder, struct appender **out, struct err *err)
{
    return head_appender(&builder->head, /*options=*/NULL, out, err);
}

void tsdb_builder_abandon(struct tsdb_builder *builder)
{
    struct err ignored;
    struct str tmp = buf_view(&builder->tmp.text);
    head_deinit(&builder->head);

    /* If this fails, the next tsdb_open() removes the directory. */
    (void)!fs_remove_tree(builder->fs, tmp, &ignored);
    path_deinit(&builder->dir);
    path_deinit(&builder->tmp);
    mem_free(builder);
}

bool tsdb_builder_finish(struct tsdb_builder *builder, struct arena *arena,
                         struct tsdb_block_info *info, struct err *err)
{
    struct block_meta meta = { 0 };
    bool written = false, ok = true;
    *info = (struct tsdb_block_info){ .ulid = STR_EMPTY };

    if (!head_is_empty(&builder->head)) {
        meta = block_meta_first(builder->ulid, time_load(&builder->head.mint),
                                time_load(&builder->head.maxt) + 1);
        ok = head_write_block(&builder->head, buf_view(&builder->dir.text), &meta, &written, err);
    }

    /* With the hint, head_write_block() would have written only out-of-order samples. */
    const struct str dir =
        PATH("%.*s/%s", STR_ARG(buf_view(&builder->dir.text)), builder->ulid.text);
    meta.from_out_of_order = builder->is_out_of_order;
    if (ok && written && meta.from_out_of_order)
        ok = block_meta_write(builder->fs, dir, &meta, err);

    if (ok && written) {
        struct block *block = block_open(builder->fs, dir, err);
        ok = block != NULL;
        if (ok)
            *info = info_of(block, arena);
        block_release(block);
    }

    block_meta_deinit(&meta);
    tsdb_builder_abandon(builder);
    return ok;
}
