/* Implements the offline block operations of tools.h: listing, analysis and building. */
#include "tsdb/tools.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"
#include "tsdb/db_int.h"

/* ---- list ---- */

static struct tsdb_block_info info_of(const struct block *b, struct arena *a)
{
    return (struct tsdb_block_info){
        .ulid = arena_str(a, ulid_str(&b->meta.ulid)),
        .mint = b->meta.mint,
        .maxt = b->meta.maxt,
        .samples = b->meta.stats.samples,
        .series = b->meta.stats.series,
        .chunks = b->meta.stats.chunks,
        .size_bytes = b->size_bytes,
    };
}

static bool open_blocks(struct fs *fs, struct str dir, struct block_list *l, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct ulid u;
    bool ok = fs->list(fs, dir, &names, err);

    for (rest = buf_view(&names); ok && names_next(&rest, &name);) {
        if (!ulid_parse(name, &u))
            continue;
        struct block *b = block_open(fs, PATH("%.*s/%.*s", STR_ARG(dir), STR_ARG(name)), err);
        ok = b != NULL;
        if (ok) {
            l->v = mem_realloc_array(l->v, l->n + 1, sizeof(struct block *));
            l->v[l->n++] = b;
        }
    }

    mem_sort(l->v, l->n, sizeof(struct block *), block_cmp);
    buf_deinit(&names);
    return ok;
}

bool tsdb_list_blocks(struct fs *fs, struct str dir, struct arena *a, struct tsdb_block_info **out,
                      size_t *n, struct err *err)
{
    struct block_list l = { 0 };
    bool ok = open_blocks(fs, dir, &l, err);
    *out = arena_alloc_array(a, l.n, sizeof **out);
    *n = l.n;
    for (size_t i = 0; i < l.n; i++)
        (*out)[i] = info_of(l.v[i], a);
    block_list_release(&l);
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

static struct tally *tally_of(struct tallies *t, struct str key)
{
    struct tally *x = map_get(&t->by_key, key);
    if (!x) {
        x = ARENA_NEW(&t->arena, struct tally);
        x->key = arena_str(&t->arena, key);
        map_put(&t->by_key, x->key, x);
    }
    return x;
}

/* Sorts v and copies its first `limit` entries, with their names, into the arena. */
static void finish_list(struct storage_count *v, size_t n, size_t limit, struct arena *a,
                        struct storage_count **out, size_t *out_n)
{
    mem_sort(v, n, sizeof *v, storage_count_cmp);
    *out_n = n < limit ? n : limit;
    *out = arena_alloc_array(a, *out_n, sizeof **out);
    for (size_t i = 0; i < *out_n; i++)
        (*out)[i] = (struct storage_count){ arena_str(a, v[i].name), v[i].value };
}

static void list_tallies(const struct tallies *t, bool churn, int64_t span, size_t limit,
                         struct arena *a, struct storage_count **out, size_t *out_n)
{
    struct storage_count *v = mem_alloc_array(t->by_key.count, sizeof *v);
    const struct tally *x;
    size_t n = 0;
    for (size_t i = 0; (x = map_next(&t->by_key, &i)) != NULL;) {
        uint64_t value =
            churn ? (uint64_t)((double)x->uncovered / (double)(span ? span : 1)) : x->count;
        v[n++] = (struct storage_count){ x->key, value };
    }
    finish_list(v, n, limit, a, out, out_n);
    mem_free(v);
}

struct analysis {
    struct block *block;
    struct tallies names, pairs;
    struct index_series series;
    struct arena *arena;
    struct tsdb_analysis *out;
};

static void size_push(struct tsdb_sizes *s, size_t v)
{
    MEM_RESERVE(s->v, s->capacity, s->n + 1);
    s->v[s->n++] = u32_from_size(v);
}

static bool measure_chunk(struct analysis *x, const struct chunk_bytes *c, struct err *err)
{
    size_t kind = chunk_encoding_is_float(c->encoding)   ? 0
                  : c->encoding == CHUNK_FLOAT_HISTOGRAM ? 1
                                                         : 2;
    size_push(&x->out->samples[kind], chunk_samples(c->encoding, c->bytes));
    size_push(&x->out->bytes[kind], c->bytes.n);
    x->out->chunks++;

    if (kind == 0)
        return true;
    struct histogram_reader r;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    bool ok =
        histogram_reader_init(&r, c->encoding, (const uint8_t *)c->bytes.p, c->bytes.n, &a, err);
    if (ok)
        size_push(&x->out->buckets[kind], r.buckets);
    arena_deinit(&a);
    return ok;
}

/* Adds one series to the totals and, if with_chunks is set, measures its chunks. */
static bool count_series(struct analysis *x, uint32_t ref, bool with_chunks, struct err *err)
{
    const struct block *b = x->block;
    struct buf key = { 0 };
    if (!index_series_read(&b->index, ref, &x->series, err))
        return false;

    struct label *v = mem_alloc_array(x->series.labels_count + 1, sizeof *v);
    const struct labels ls = { v, x->series.labels_count };
    bool ok = index_series_labels(&b->index, &x->series, v, err);

    if (ok && x->series.chunks_count) {
        const struct index_chunk *c = x->series.chunks;
        uint64_t covered = (uint64_t)(c[x->series.chunks_count - 1].maxt - c[0].mint);
        uint64_t span = (uint64_t)(b->meta.maxt - b->meta.mint),
                 uncovered = span > covered ? span - covered : 0;
        for (size_t i = 0; i < ls.n; i++) {
            buf_reset(&key);
            buf_str(&key, ls.v[i].name);
            tally_of(&x->names, buf_view(&key))->uncovered += uncovered;
            buf_byte(&key, '=');
            buf_str(&key, ls.v[i].value);
            struct tally *pair = tally_of(&x->pairs, buf_view(&key));
            pair->uncovered += uncovered;
            pair->count++;
            x->out->entries++;
        }
    }

    for (size_t i = 0; ok && with_chunks && i < x->series.chunks_count; i++) {
        struct chunk_bytes c;
        ok = segments_chunk(&b->chunks, x->series.chunks[i].ref, &c, err) &&
             measure_chunk(x, &c, err);
    }

    buf_deinit(&key);
    mem_free(v);
    return ok;
}

static bool count_all(struct analysis *x, const struct matchers *ms, bool with_chunks,
                      struct err *err)
{
    struct arena a;
    struct matchers none = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    struct postings *p = postings_for_matchers(&x->block->index.source, &a, ms ? ms : &none, err);
    bool ok = p != NULL;

    while (ok && postings_next(p)) {
        x->out->matched++;
        ok = count_series(x, p->at, with_chunks, err);
    }
    arena_deinit(&a);
    return ok;
}

/* Builds three lists: label names by the total length of their values, label names by their number
 * of values, and metric names by their number of series. */
static bool count_values(struct analysis *x, const struct matchers *ms, size_t limit,
                         struct err *err)
{
    struct arena a;
    struct strs names, values;
    arena_init(&a, ARENA_NO_LIMIT);

    struct querier *q = block_querier(x->block, &a, INT64_MIN, INT64_MAX);
    bool ok = querier_label_names(q, ms, 0, &names, err);
    x->out->names = ok ? names.n : 0;

    struct storage_count *lengths = arena_alloc_array(&a, x->out->names, sizeof *lengths);
    struct storage_count *counts = arena_alloc_array(&a, x->out->names, sizeof *counts);
    struct storage_count *metrics = NULL;
    size_t metrics_n = 0;

    for (size_t i = 0; ok && i < names.n; i++) {
        ok = querier_label_values(q, names.v[i], ms, 0, &values, err);
        lengths[i] = (struct storage_count){ names.v[i], 0 };
        counts[i] = (struct storage_count){ names.v[i], ok ? values.n : 0 };
        for (size_t k = 0; ok && k < values.n; k++)
            lengths[i].value += values.v[k].n;

        if (!ok || !str_eq(names.v[i], STR("__name__")))
            continue;
        metrics = arena_alloc_array(&a, values.n, sizeof *metrics);
        for (size_t k = 0; k < values.n; k++) {
            struct str key = arena_printf(&a, "__name__=%.*s", STR_ARG(values.v[k]));
            const struct tally *t = map_get(&x->pairs.by_key, key);
            metrics[metrics_n++] = (struct storage_count){ values.v[k], t ? t->count : 0 };
        }
    }

    if (ok) {
        finish_list(lengths, names.n, limit, x->arena, &x->out->value_lengths,
                    &x->out->value_lengths_count);
        finish_list(counts, names.n, limit, x->arena, &x->out->cardinality,
                    &x->out->cardinality_count);
        finish_list(metrics, metrics_n, limit, x->arena, &x->out->metrics, &x->out->metrics_count);
    }

    querier_close(q);
    arena_deinit(&a);
    return ok;
}

static struct block *find_block(const struct block_list *l, struct str name, struct err *err)
{
    if (name.n == 0 && l->n)
        return l->v[l->n - 1];
    for (size_t i = 0; i < l->n; i++) {
        if (str_eq(ulid_str(&l->v[i]->meta.ulid), name))
            return l->v[i];
    }
    if (name.n == 0)
        err_set(err, ERR_NOT_FOUND, "no blocks found");
    else
        err_set(err, ERR_NOT_FOUND, "block %.*s not found", STR_ARG(name));
    return NULL;
}

bool tsdb_analyze_block(struct fs *fs, struct str dir, struct str name, const struct matchers *ms,
                        size_t limit, bool with_chunks, struct arena *a, struct tsdb_analysis *out,
                        struct err *err)
{
    struct block_list l = { 0 };
    struct analysis x = { .arena = a, .out = out };
    *out = (struct tsdb_analysis){ 0 };
    arena_init(&x.names.arena, ARENA_NO_LIMIT);
    arena_init(&x.pairs.arena, ARENA_NO_LIMIT);

    bool ok = open_blocks(fs, dir, &l, err) && (x.block = find_block(&l, name, err)) != NULL &&
              count_all(&x, ms, with_chunks, err) && count_values(&x, ms, limit, err);
    if (ok) {
        int64_t span = x.block->meta.maxt - x.block->meta.mint;
        out->block = info_of(x.block, a);
        out->pairs = x.pairs.by_key.count;
        list_tallies(&x.pairs, true, span, limit, a, &out->churn_pairs, &out->churn_pairs_count);
        list_tallies(&x.names, true, span, limit, a, &out->churn_names, &out->churn_names_count);
        list_tallies(&x.pairs, false, span, limit, a, &out->common_pairs, &out->common_pairs_count);
    }

    map_deinit(&x.names.by_key);
    map_deinit(&x.pairs.by_key);
    arena_deinit(&x.names.arena);
    arena_deinit(&x.pairs.arena);
    index_series_deinit(&x.series);
    block_list_release(&l);
    return ok;
}

void tsdb_analysis_deinit(struct tsdb_analysis *out)
{
    for (size_t i = 0; i < 3; i++) {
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
};

struct tsdb_builder *tsdb_builder_new(struct fs *fs, struct str dir, int64_t block_ms, wall_ms now,
                                      struct rng *rng, struct err *err)
{
    struct tsdb_builder *b = MEM_NEW(struct tsdb_builder);
    b->fs = fs;
    b->ulid = ulid_new(now, rng);
    path_set(&b->dir, "%.*s", STR_ARG(dir));

    /* Full chunks are stored in a directory that is named like an unfinished block, so that the
     * TSDB removes it if it is left behind. */
    struct ulid tmp = ulid_new(now, rng);
    path_set(&b->tmp, "%.*s/%s" SUFFIX_CREATION, STR_ARG(dir), tmp.text);
    const struct tsdb_options o = { .fs = fs,
                                    .block_ms = block_ms,
                                    .stalled_max_bytes = UINT64_MAX / 2 };
    head_init(&b->head, &o, dir);

    if (fs_mkdir_all(fs, dir, err) &&
        mapper_open(&b->head.mapper, fs, buf_view(&b->tmp.text), false, err))
        return b;
    b->head.mapper.fs = NULL;
    tsdb_builder_abandon(b);
    return NULL;
}

bool tsdb_builder_appender(struct tsdb_builder *b, struct appender **out, struct err *err)
{
    return head_appender(&b->head, NULL, out, err);
}

void tsdb_builder_abandon(struct tsdb_builder *b)
{
    struct err ignored;
    struct str tmp = buf_view(&b->tmp.text);
    head_deinit(&b->head);

    /* If this fails, the next tsdb_open() removes the directory. */
    (void)!fs_remove_tree(b->fs, tmp, &ignored);
    path_deinit(&b->dir);
    path_deinit(&b->tmp);
    mem_free(b);
}

bool tsdb_builder_finish(struct tsdb_builder *b, struct arena *a, struct tsdb_block_info *info,
                         struct err *err)
{
    struct block_meta meta = { 0 };
    bool written = false, ok = true;
    *info = (struct tsdb_block_info){ .ulid = STR_EMPTY };

    if (!head_is_empty(&b->head)) {
        meta = block_meta_first(b->ulid, time_load(&b->head.mint), time_load(&b->head.maxt) + 1);
        ok = head_write_block(&b->head, buf_view(&b->dir.text), &meta, &written, err);
    }

    if (ok && written) {
        struct block *block =
            block_open(b->fs, PATH("%.*s/%s", STR_ARG(buf_view(&b->dir.text)), b->ulid.text), err);
        ok = block != NULL;
        if (ok)
            *info = info_of(block, a);
        block_release(block);
    }

    block_meta_deinit(&meta);
    tsdb_builder_abandon(b);
    return ok;
}
