/* Reads the newest samples of a series from a bookmark (see recent_int.h).
 *
 * - R1: The timestamps of a series ascend, so the timestamp of a bookmark identifies its chunk.
 * - R2: Cutting a chunk does not change its bytes, so a bookmark stays valid when its chunk moves
 *   to chunks_head. A range may therefore start in the open chunk or in the last full one.
 * - R3: The stripe lock is held to copy bytes and bookmarks, but not to decode or to read a file. */
#include "tsdb/head/recent_int.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/head/append_fast_int.h"

#define CHUNK_BYTES_MAX (FLOAT_CHUNK_BYTES_MAX + XOR_SAMPLE_BYTES_MAX)
_Static_assert(FLOAT_SAMPLES_MAX <= XOR_RESUME_SAMPLES_MAX, "every open chunk can be resumed");

/* A copy of a chunk. Only the bytes after the position `from` are initialized. */
struct chunk_tail {
    struct xor_state from;
    size_t samples, size;
    uint8_t bytes[CHUNK_BYTES_MAX + XOR_RESUME_PADDING];
};

/* ---- The table of bookmarks ---- */

void recents_init(struct recents *r)
{
    *r = (struct recents){ .segments = mem_alloc_array(SERIES_SEGMENTS, sizeof *r->segments) };
}

void recents_deinit(struct recents *r)
{
    for (size_t i = 0; i < SERIES_SEGMENTS; i++)
        mem_free(atomic_load_explicit(&r->segments[i], memory_order_relaxed));
    mem_free(r->segments);
}

static struct xor_state **entry_pointer(struct head *h, uint32_t slot)
{
    struct xor_state **segment =
        atomic_load_explicit(&h->recents.segments[slot / SERIES_PER_SEGMENT], memory_order_acquire);
    return segment ? &segment[slot % SERIES_PER_SEGMENT] : NULL;
}

static struct xor_state *bookmark_of(struct head *h, uint32_t slot)
{
    struct xor_state **entry = entry_pointer(h, slot);
    return entry ? *entry : NULL;
}

/* Allocates the bookmark of a slot. Returns NULL if the bookmarks have reached their limit. */
static struct xor_state *bookmark_new(struct head *h, uint32_t slot)
{
    const uint64_t bytes_max = h->o.series_max_bytes / 16;
    if (bytes_max && atomic_load_explicit(&h->recents.bytes, memory_order_relaxed) >= bytes_max)
        return NULL;

    /* Another thread may allocate the segment concurrently, because its other series have different
     * stripe locks. */
    if (!entry_pointer(h, slot)) {
        struct xor_state **fresh = mem_alloc_array(SERIES_PER_SEGMENT, sizeof *fresh),
                         **none = NULL;
        if (!atomic_compare_exchange_strong(&h->recents.segments[slot / SERIES_PER_SEGMENT], &none,
                                            fresh))
            mem_free(fresh);
    }

    size_t got;
    struct xor_state *bookmark = pool_alloc(&h->pool, sizeof *bookmark, &got);
    atomic_fetch_add_explicit(&h->recents.bytes, sizeof *bookmark, memory_order_relaxed);

    /* The store is atomic because recent_prefetch() reads the pointer without the stripe lock. */
    __atomic_store_n(entry_pointer(h, slot), bookmark, __ATOMIC_RELAXED);
    return bookmark;
}

static void bookmark_set(struct head *h, uint32_t slot, const struct xor_state *position)
{
    struct mutex *lock = &head_stripe(h, head_at(h, slot))->lock;
    mutex_lock(lock);
    struct xor_state *bookmark = bookmark_of(h, slot);
    if (bookmark || (bookmark = bookmark_new(h, slot)))
        *bookmark = *position;
    mutex_unlock(lock);
}

void recent_drop(struct head *h, uint32_t slot)
{
    struct xor_state *bookmark = bookmark_of(h, slot);
    if (!bookmark)
        return;
    pool_free(&h->pool, bookmark, sizeof *bookmark);
    atomic_fetch_sub_explicit(&h->recents.bytes, sizeof *bookmark, memory_order_relaxed);
    __atomic_store_n(entry_pointer(h, slot), NULL, __ATOMIC_RELAXED);
}

/* ---- Reading ---- */

/* Returns whether the series ends in a float chunk, is fully visible, and has no tombstones or
 * out-of-order samples. */
static bool is_suitable(struct head *h, const struct head_series *s, uint32_t slot,
                        const struct isolation_user *reader)
{
    const struct series_extra *x = s->extra;
    return s->open == OPEN_FLOAT && (!x || x->deleted.n + x->ooo.n + x->ooo_chunks_count == 0) &&
           s->floats.n <= XOR_RESUME_SAMPLES_MAX && xor_bytes(&s->floats) <= CHUNK_BYTES_MAX &&
           series_all_visible(h, s, slot, reader);
}

/* Returns the position from which to decode a range that begins at mint, in the chunk with the
 * samples from `first` to `last`. It is the start of the chunk unless the bookmark applies (R1). */
static struct xor_state start_position(const struct xor_state *bookmark, int64_t first,
                                       int64_t last, int64_t mint)
{
    if (bookmark && bookmark->t >= first && bookmark->t <= last && bookmark->t < mint)
        return *bookmark;
    return (struct xor_state){ 0 };
}

/* Copies the bytes after c->from from a full chunk. */
static bool copy_full_chunk(struct head *h, uint64_t ref, struct buf *scratch, struct chunk_tail *c)
{
    uint8_t encoding;
    struct str bytes;
    struct err ignored;
    const size_t at = c->from.bits / 8;
    if (!mapper_read(&h->mapper, ref, scratch, &encoding, &bytes, &ignored) ||
        encoding != CHUNK_XOR || bytes.n < 2 || bytes.n < at || bytes.n > CHUNK_BYTES_MAX)
        return false;

    c->samples = get_be16(bytes.p);
    c->size = bytes.n;
    memcpy(c->bytes + at, bytes.p + at, bytes.n - at);
    return c->samples <= XOR_RESUME_SAMPLES_MAX;
}

/* Appends the samples of c in [mint, maxt] to out. If it decodes samples before mint, it sets
 * *bookmark to the position after them. Returns false if the chunk is corrupt. */
static bool decode_tail(struct chunk_tail *c, int64_t mint, int64_t maxt, struct columns *out,
                        struct xor_state *bookmark)
{
    int64_t t[XOR_RESUME_SAMPLES_MAX];
    double v[XOR_RESUME_SAMPLES_MAX];
    struct xor_state end = c->from;
    memset(c->bytes + c->size, 0, XOR_RESUME_PADDING);
    if (!xor_resume(&end, c->bytes, c->size, c->samples, t, v))
        return false;

    size_t from = c->from.n, to = c->samples;
    while (from < to && t[from] < mint)
        from++;
    while (to > from && t[to - 1] > maxt)
        to--;

    if (from < to) {
        columns_reserve(out, to - from);
        memcpy(out->t + out->n, t + from, (to - from) * sizeof *t);
        memcpy(out->v + out->n, v + from, (to - from) * sizeof *v);
        out->n += to - from;
    }

    /* The range usually advances by one sample, so decoding up to it again is cheap. */
    if (from == c->from.n)
        return true;
    *bookmark = c->from;
    return xor_resume(bookmark, c->bytes, c->size, from, t, v);
}

bool recent_read(struct head *h, uint32_t slot, const struct isolation_user *reader, int64_t mint,
                 int64_t maxt, struct buf *scratch, struct columns *out)
{
    const struct head_series *s = head_at(h, slot);
    struct mutex *lock = &head_stripe(h, s)->lock;
    struct chunk_tail full, open;
    uint64_t full_ref = 0;

    mutex_lock(lock);
    const struct head_chunk *last = s->full_count ? &s->full[s->full_count - 1] : NULL;
    const bool needs_full = last && mint < s->chunk_mint && mint <= last->mint + last->span;
    if (!is_suitable(h, s, slot, reader) || (needs_full && mint < last->mint)) {
        mutex_unlock(lock);
        return false;
    }

    const struct xor_state *bookmark = bookmark_of(h, slot);
    if (needs_full) { /* R2 */
        full_ref = last->ref;
        full.from = start_position(bookmark, last->mint, last->mint + last->span, mint);
    }
    open.from = start_position(bookmark, s->chunk_mint, s->floats.t, mint);
    open.samples = s->floats.n;
    open.size = xor_bytes(&s->floats);
    chunk_buffer_copy(s->bytes, open.from.bits / 8, open.size, open.bytes);
    mutex_unlock(lock);

    const size_t before = out->n;
    struct xor_state moved = { 0 };
    if ((needs_full && !(copy_full_chunk(h, full_ref, scratch, &full) &&
                         decode_tail(&full, mint, maxt, out, &moved))) ||
        !decode_tail(&open, mint, maxt, out, &moved)) {
        out->n = before;
        return false;
    }

    if (moved.n)
        bookmark_set(h, slot, &moved);
    return true;
}
