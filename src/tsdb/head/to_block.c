/* The head's data as blocks.
 *
 * B1  In-order data: nobody may still write below the block's end (db.c waits for it), so no isolation is needed; full
 *     chunks are copied as they are, only what a tombstone or the range's edge cuts is encoded again.
 * B2  Out-of-order data: the chunks in chunks_head, merged where they overlap.
 * B3  Series come in label order; symbols are those of the series that have data, numbered in byte order.
 *
 * Memory: slots and symbols of the series, one series' chunks. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <stdlib.h>

struct block_out {
    struct head *h;
    int64_t mint, maxt; /* closed */
    bool ooo;
    uint32_t *slots;
    size_t n;
    struct str *texts; /* symbols of the block */
    size_t texts_count;
    uint32_t *numbers; /* sym -> number in the block */
    struct arena arena;
    struct buf scratch;
    struct chunk_list found, settled;
    uint32_t *pairs;
    size_t pairs_capacity;
    struct block_writer writer;
};

/* ---- which series, which symbols ---- */

static bool has_data(struct block_out *b, struct head_series *s)
{
    struct lock *lock = &head_stripe(b->h, s)->lock;
    lock_take(lock);
    bool yes =
        b->ooo ? series_ooo_overlaps(s, b->mint, b->maxt) : series_overlaps(s, b->mint, b->maxt);
    lock_give(lock);
    return yes;
}

static int by_text(const void *x, const void *y, void *arg)
{
    const struct head *h = arg;
    return str_cmp(memindex_text(&h->index, *(const sym *)x),
                   memindex_text(&h->index, *(const sym *)y));
}

static void note_sym(uint64_t **seen, size_t *words, sym s, sym **list, size_t *n, size_t *capacity)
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

static void gather(struct block_out *b)
{
    struct head *h = b->h;
    size_t all, words = 0, n = 0, capacity = 0;
    uint64_t *seen = NULL;
    sym *list = NULL, most = 0;
    b->slots = head_sorted_slots(h, &all);
    rwlock_take_read(&h->index_lock);
    for (size_t i = 0; i < all; i++) {
        struct head_series *s = head_at(h, b->slots[i]);
        if (!has_data(b, s))
            continue;
        b->slots[b->n++] = b->slots[i];
        for (size_t k = 0; k < s->labels_count; k++) {
            note_sym(&seen, &words, s->labels[k].name, &list, &n, &capacity);
            note_sym(&seen, &words, s->labels[k].value, &list, &n, &capacity);
        }
    }
    if (n)
        qsort_r(list, n, sizeof *list, by_text, h);
    for (size_t i = 0; i < n; i++)
        most = list[i] > most ? list[i] : most;
    b->texts = mem_alloc_array(n, sizeof *b->texts);
    b->texts_count = n;
    b->numbers = mem_alloc_array((size_t)most + 1, sizeof *b->numbers);
    for (size_t i = 0; i < n; i++) {
        b->texts[i] = memindex_text(&h->index, list[i]);
        b->numbers[list[i]] = (uint32_t)i;
    }
    rwlock_give_read(&h->index_lock);
    mem_free(seen);
    mem_free(list);
}

/* ---- one series ---- */

static bool take_mapped(struct block_out *b, uint64_t ref, int64_t mint, int64_t maxt,
                        const struct intervals *gone, struct err *err)
{
    struct encoded_chunk c = { .mint = mint, .maxt = maxt };
    return mapper_read(&b->h->mapper, ref, &b->scratch, &c.encoding, &c.bytes, err) &&
           head_show_chunk(&c, gone, chunk_list_add, &b->found, err);
}

static bool take_open(struct block_out *b, const struct series_view *v, struct err *err)
{
    ASSERT(!b->ooo && v->open.n > 2); /* B2; the count, and more */
    struct encoded_chunk c = { v->open_mint, v->open_maxt, v->open_encoding, v->open };
    if (!chunk_encoding_is_float(c.encoding) && (uint8_t)c.bytes.p[2] >> 6 != FLAG_GAUGE >> 6) {
        /* What the flag says about the chunk before is not known of a chunk that is still open. */
        char *copy = memcpy(arena_alloc(&b->arena, c.bytes.n), c.bytes.p, c.bytes.n);
        copy[2] = 0;
        c.bytes.p = copy;
    }
    return head_show_chunk(&c, &v->gone, chunk_list_add, &b->found, err);
}

static bool gather_chunks(struct block_out *b, uint32_t slot, struct err *err)
{
    const struct series_view v =
        series_look(b->h, head_at(b->h, slot), slot, NULL, b->mint, b->maxt, &b->arena);
    ASSERT(v.hidden == 0); /* B1 */
    bool ok = true;
    if (b->ooo) {
        for (size_t i = 0; ok && i < v.ooo_count; i++)
            ok = take_mapped(b, v.ooo[i].ref, v.ooo[i].mint, v.ooo[i].maxt, NULL, err);
        return ok;
    }
    for (size_t i = 0; ok && i < v.full_count; i++)
        ok = take_mapped(b, v.full[i].ref, v.full[i].mint, v.full[i].mint + (int64_t)v.full[i].span,
                         &v.gone, err);
    return ok && (v.open_encoding == CHUNK_NONE || take_open(b, &v, err));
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
        !chunks_settle(&b->found, b->mint, b->maxt, b->ooo ? ooo_limits : (struct raw_limits){ 0 },
                       &b->settled, err))
        return false;
    MEM_RESERVE(b->pairs, b->pairs_capacity, 2 * (size_t)s->labels_count);
    for (size_t i = 0; i < s->labels_count; i++) {
        b->pairs[2 * i] = b->numbers[s->labels[i].name];
        b->pairs[2 * i + 1] = b->numbers[s->labels[i].value];
    }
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
    isolation_reader_open(&h->isolation, &user, b.mint); /* keeps texts and files */
    *written = false;
    gather(&b);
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
