/* Writes data from the head as a block.
 *
 * - B1: For in-order data, maintenance first makes sure that no appender can write before the end
 *   of the block, so no isolation is needed. Chunks are copied unchanged, and only those that a
 *   tombstone or a boundary of the range cuts are encoded again.
 * - B2: For out-of-order data, the unflushed full chunks are used, and merged where they overlap.
 * - B3: Series are written in label order. The symbol table has only the symbols of series with
 *   data, in byte order.
 *
 * Memory holds the slots and symbols of all written series, and the chunks of one series. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <stdlib.h>

struct block_out {
    struct head *h;
    int64_t mint, maxt; /* Both are inclusive. */
    bool ooo;
    uint32_t *slots;
    size_t n;
    struct str *texts; /* The symbol table of the block. */
    size_t texts_count;
    uint32_t *numbers; /* Maps a head symbol to its number in the block. */
    struct arena arena;
    struct buf scratch;
    struct chunk_list found, settled;
    uint32_t *pairs;
    size_t pairs_capacity;
    struct block_writer writer;
};

/* ---- selecting series and symbols ---- */

static bool has_data(struct block_out *b, struct head_series *s)
{
    struct mutex *lock = &head_stripe(b->h, s)->lock;
    mutex_lock(lock);
    bool overlaps =
        b->ooo ? series_ooo_overlaps(s, b->mint, b->maxt) : series_overlaps(s, b->mint, b->maxt);
    mutex_unlock(lock);
    return overlaps;
}

static int by_text(const void *x, const void *y, void *arg)
{
    const struct head *h = arg;
    return str_cmp(memindex_text(&h->index, *(const sym *)x),
                   memindex_text(&h->index, *(const sym *)y));
}

/* Appends a symbol to the list unless the bitmap `seen` already has it. */
static void add_symbol(uint64_t **seen, size_t *words, sym s, sym **list, size_t *n,
                       size_t *capacity)
{
    if (s / 64 >= *words) {
        size_t more = mem_grow(*words, s / 64 + 1);
        *seen = mem_realloc_array(*seen, more, sizeof **seen);
        memset(*seen + *words, 0, (more - *words) * sizeof **seen);
        *words = more;
    }
    if ((*seen)[s / 64] >> (s % 64) & 1)
        return;
    (*seen)[s / 64] |= UINT64_C(1) << (s % 64);
    MEM_RESERVE(*list, *capacity, *n + 1);
    (*list)[(*n)++] = s;
}

/* Selects the series that have data in the range, and builds the symbol table (B3). */
static void select_series(struct block_out *b)
{
    struct head *h = b->h;
    size_t all, words = 0, n = 0, capacity = 0;
    uint64_t *seen = NULL;
    sym *list = NULL, max_sym = 0;

    b->slots = head_sorted_slots(h, &all);
    rwlock_read_lock(&h->index_lock);
    for (size_t i = 0; i < all; i++) {
        struct head_series *s = head_at(h, b->slots[i]);
        if (!has_data(b, s))
            continue;
        b->slots[b->n++] = b->slots[i];
        for (size_t k = 0; k < s->labels_count; k++) {
            const struct sym_pair pair = series_pair(h, s, k);
            add_symbol(&seen, &words, pair.name, &list, &n, &capacity);
            add_symbol(&seen, &words, pair.value, &list, &n, &capacity);
        }
    }

    if (n)
        qsort_r(list, n, sizeof *list, by_text, h);
    for (size_t i = 0; i < n; i++)
        max_sym = list[i] > max_sym ? list[i] : max_sym;

    b->texts = mem_alloc_array(n, sizeof *b->texts);
    b->texts_count = n;
    b->numbers = mem_alloc_array((size_t)max_sym + 1, sizeof *b->numbers);
    for (size_t i = 0; i < n; i++) {
        b->texts[i] = memindex_text(&h->index, list[i]);
        b->numbers[list[i]] = (uint32_t)i;
    }

    rwlock_read_unlock(&h->index_lock);
    mem_free(seen);
    mem_free(list);
}

/* ---- one series ---- */

static bool add_mapped_chunk(struct block_out *b, uint64_t ref, int64_t mint, int64_t maxt,
                             const struct intervals *deleted, struct err *err)
{
    struct encoded_chunk c = { .mint = mint, .maxt = maxt };
    return mapper_read(&b->h->mapper, ref, &b->scratch, &c.encoding, &c.bytes, err) &&
           head_visit_chunk(&c, deleted, chunk_list_add, &b->found, err);
}

static bool add_open_chunk(struct block_out *b, const struct series_view *v, struct err *err)
{
    /* Open chunks are in-order data only (B2), and contain more than their header. */
    ASSERT(!b->ooo && v->open.n > 2);
    struct encoded_chunk c = { v->open_mint, v->open_maxt, v->open_encoding, v->open };
    if (!chunk_encoding_is_float(c.encoding) && (uint8_t)c.bytes.p[2] >> 6 != FLAG_GAUGE >> 6) {
        /* The counter reset flag relates a chunk to the previous one. It is set to unknown for a
         * chunk that is still open. */
        char *copy = memcpy(arena_alloc(&b->arena, c.bytes.n), c.bytes.p, c.bytes.n);
        copy[2] = 0;
        c.bytes.p = copy;
    }
    return head_visit_chunk(&c, &v->deleted, chunk_list_add, &b->found, err);
}

static bool gather_chunks(struct block_out *b, uint32_t slot, struct err *err)
{
    const struct series_view v =
        series_get_view(b->h, head_at(b->h, slot), slot, NULL, b->mint, b->maxt, &b->arena);
    ASSERT(v.hidden == 0); /* B1 */
    bool ok = true;

    if (b->ooo) {
        for (size_t i = 0; ok && i < v.ooo_count; i++)
            if (v.ooo[i].ref > atomic_load(&b->h->ooo_watermark))
                ok = add_mapped_chunk(b, v.ooo[i].ref, v.ooo[i].mint, v.ooo[i].maxt, NULL, err);
        return ok;
    }

    for (size_t i = 0; ok && i < v.full_count; i++)
        ok = add_mapped_chunk(b, v.full[i].ref, v.full[i].mint,
                              v.full[i].mint + (int64_t)v.full[i].span, &v.deleted, err);
    return ok && (v.open_encoding == CHUNK_NONE || add_open_chunk(b, &v, err));
}

static bool write_series(struct block_out *b, uint32_t slot, struct err *err)
{
    static const struct raw_limits ooo_limits = { .float_bytes = FLOAT_CHUNK_BYTES_MAX,
                                                  .histogram_bytes = HISTOGRAM_CHUNK_BYTES,
                                                  .histogram_samples = HISTOGRAM_SAMPLES_MIN };
    const struct head_series *s = head_at(b->h, slot);
    arena_reset(&b->arena);
    b->found.n = b->settled.n = 0;

    if (!gather_chunks(b, slot, err) ||
        !chunks_normalize(&b->found, b->mint, b->maxt,
                          b->ooo ? ooo_limits : (struct raw_limits){ 0 }, &b->settled, err))
        return false;

    MEM_RESERVE(b->pairs, b->pairs_capacity, 2 * (size_t)s->labels_count);
    rwlock_read_lock(&b->h->index_lock);
    for (size_t i = 0; i < s->labels_count; i++) {
        const struct sym_pair pair = series_pair(b->h, s, i);
        b->pairs[2 * i] = b->numbers[pair.name];
        b->pairs[2 * i + 1] = b->numbers[pair.value];
    }
    rwlock_read_unlock(&b->h->index_lock);
    return block_writer_series(&b->writer, b->pairs, s->labels_count, b->settled.v, b->settled.n,
                               err);
}

bool head_write_block(struct head *h, struct str parent, struct block_meta *meta, bool *written,
                      struct err *err)
{
    struct block_out b = {
        .h = h, .mint = meta->mint, .maxt = meta->maxt - 1, .ooo = meta->from_out_of_order
    };
    struct isolation_user user;
    arena_init(&b.arena, ARENA_NO_LIMIT);
    b.found.arena = b.settled.arena = &b.arena;

    /* Registering as a reader keeps symbols and chunk files from being freed. */
    isolation_reader_open(&h->isolation, &user, b.mint);
    *written = false;
    select_series(&b);

    bool ok = b.n == 0 ||
              block_writer_open(&b.writer, h->fs, parent, &meta->ulid, b.texts, b.texts_count, err);
    for (size_t i = 0; ok && i < b.n; i++)
        ok = write_series(&b, b.slots[i], err);
    ok = ok && (b.n == 0 || block_writer_finish(&b.writer, meta, written, err));
    block_writer_abandon(&b.writer);

    isolation_reader_close(&h->isolation, &user);
    mem_free(b.slots);
    mem_free(b.texts);
    mem_free(b.numbers);
    mem_free(b.pairs);
    chunk_list_deinit(&b.found);
    chunk_list_deinit(&b.settled);
    buf_deinit(&b.scratch);
    arena_deinit(&b.arena);
    return ok;
}
