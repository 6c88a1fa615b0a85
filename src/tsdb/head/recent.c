/* Reads the newest samples of a series from a bookmark (see recent_int.h).
 *
 * - R1: The timestamps of a series ascend, so the timestamp of a bookmark identifies its chunk.
 * - R2: Cutting a chunk does not change its bytes, so a bookmark stays valid when its chunk moves
 *   to chunks_head. A range may therefore start in the open chunk or in the last full one.
 * - R3: The stripe lock is held to copy bytes and bookmarks, but not to decode or to read a
 *   file. */
#include "tsdb/head/recent_int.h"

#include "base/mem.h"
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
    /* Nearly all segments are unused, and the sanitizers record a stack trace for each free(). */
    for (size_t i = 0; i < SERIES_SEGMENTS; i++) {
        struct xor_state **segment = atomic_load_explicit(&r->segments[i], memory_order_relaxed);
        if (segment)
            mem_free(segment);
    }
    mem_free(r->segments);
}

static struct xor_state **entry_pointer(struct head *head, uint32_t slot)
{
    struct xor_state **segment = atomic_load_explicit(
        &head->recents.segments[slot / SERIES_PER_SEGMENT], memory_order_acquire);
    return segment ? &segment[slot % SERIES_PER_SEGMENT] : NULL;
}

static struct xor_state *bookmark_of(struct head *head, uint32_t slot)
{
    struct xor_state **entry = entry_pointer(head, slot);
    return entry ? *entry : NULL;
}

/* Allocates the bookmark of a slot. Returns NULL if the bookmarks have reached their limit. */
static struct xor_state *bookmark_new(struct head *head, uint32_t slot)
{
    const uint64_t bytes_max = head->options.series_max_bytes / 16;
    if (bytes_max && atomic_load_explicit(&head->recents.bytes, memory_order_relaxed) >= bytes_max)
        return NULL;

    /* Another thread may allocate the segment concurrently, because its other series have different
     * stripe locks. */
    if (!entry_pointer(head, slot)) {
        struct xor_state **fresh = mem_alloc_array(SERIES_PER_SEGMENT, sizeof *fresh);
        struct xor_state **none = NULL;
        if (!atomic_compare_exchange_strong(&head->recents.segments[slot / SERIES_PER_SEGMENT],
                                            &none, fresh))
            mem_free(fresh);
    }

    size_t got;
    struct xor_state *bookmark = head_pool_alloc(&head->pool, sizeof *bookmark, &got);
    atomic_fetch_add_explicit(&head->recents.bytes, sizeof *bookmark, memory_order_relaxed);

    /* The store is atomic because recent_prefetch() reads the pointer without the stripe lock. */
    __atomic_store_n(entry_pointer(head, slot), bookmark, __ATOMIC_RELAXED);
    return bookmark;
}

static void bookmark_set(struct head *head, uint32_t slot, const struct xor_state *position)
{
    struct mutex *lock = &head_stripe(head, head_at(head, slot))->lock;
    mutex_lock(lock);
    struct xor_state *bookmark = bookmark_of(head, slot);
    if (!bookmark)
        bookmark = bookmark_new(head, slot);
    if (bookmark)
        *bookmark = *position;
    mutex_unlock(lock);
}

void recent_drop(struct head *head, uint32_t slot)
{
    struct xor_state *bookmark = bookmark_of(head, slot);
    if (!bookmark)
        return;
    head_pool_free(&head->pool, bookmark, sizeof *bookmark);
    atomic_fetch_sub_explicit(&head->recents.bytes, sizeof *bookmark, memory_order_relaxed);
    __atomic_store_n(entry_pointer(head, slot), NULL, __ATOMIC_RELAXED);
}

/* ---- Reading ---- */

/* Returns whether the series ends in a float chunk, is fully visible, and has no tombstones or
 * out-of-order samples. */
static bool is_suitable(struct head *head, const struct head_series *series, uint32_t slot,
                        const struct isolation_user *reader)
{
    return series->open == OPEN_FLOAT && !series_needs_merging(series) &&
           series->floats.n <= XOR_RESUME_SAMPLES_MAX &&
           xor_bytes(&series->floats) <= CHUNK_BYTES_MAX &&
           series_all_visible(head, series, slot, reader);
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

/* Copies the bytes after chunk->from from a full chunk. */
static bool copy_full_chunk(struct head *head, uint64_t ref, struct buf *scratch,
                            struct chunk_tail *chunk)
{
    uint8_t encoding;
    struct str bytes;
    struct err ignored;
    const size_t at = chunk->from.bits / 8;
    if (!mapper_read(&head->mapper, ref, scratch, &encoding, &bytes, &ignored) ||
        encoding != CHUNK_XOR || bytes.n < 2 || bytes.n < at || bytes.n > CHUNK_BYTES_MAX)
        return false;

    chunk->samples = get_be16(bytes.p);
    chunk->size = bytes.n;
    memcpy(chunk->bytes + at, bytes.p + at, bytes.n - at);
    return chunk->samples <= XOR_RESUME_SAMPLES_MAX;
}

/* Appends the samples of chunk in [mint, maxt] to out. If it decodes samples before mint, it sets
 * *bookmark to the position after them. Returns false if the chunk is corrupt. */
static bool decode_tail(struct chunk_tail *chunk, int64_t mint, int64_t maxt, struct columns *out,
                        struct xor_state *bookmark)
{
    int64_t t[XOR_RESUME_SAMPLES_MAX];
    double v[XOR_RESUME_SAMPLES_MAX];
    struct xor_state end = chunk->from;
    memset(chunk->bytes + chunk->size, 0, XOR_RESUME_PADDING);
    if (!xor_resume(&end, chunk->bytes, chunk->size, chunk->samples, t, v))
        return false;

    size_t from = chunk->from.n, to = chunk->samples;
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
    if (from == chunk->from.n)
        return true;
    *bookmark = chunk->from;
    return xor_resume(bookmark, chunk->bytes, chunk->size, from, t, v);
}

bool recent_read(struct head *head, uint32_t slot, const struct isolation_user *reader,
                 int64_t mint, int64_t maxt, struct buf *scratch, struct columns *out)
{
    const struct head_series *series = head_at(head, slot);
    struct mutex *lock = &head_stripe(head, series)->lock;
    struct chunk_tail full, open;
    uint64_t full_ref = 0;

    mutex_lock(lock);
    const struct head_chunk *last =
        series->full_count ? &series->full[series->full_count - 1] : NULL;

    /* The range may reach back into the last full chunk, but not beyond its start. */
    const bool needs_full = last && mint < series->chunk_mint && mint <= last->mint + last->span;
    if (!is_suitable(head, series, slot, reader) || (needs_full && mint < last->mint)) {
        mutex_unlock(lock);
        return false;
    }

    const struct xor_state *bookmark = bookmark_of(head, slot);
    if (needs_full) { /* R2 */
        full_ref = last->ref;
        full.from = start_position(bookmark, last->mint, last->mint + last->span, mint);
    }
    open.from = start_position(bookmark, series->chunk_mint, series->floats.t, mint);
    open.samples = series->floats.n;
    open.size = xor_bytes(&series->floats);
    chunk_buffer_copy(series->bytes, open.from.bits / 8, open.size, open.bytes);
    mutex_unlock(lock);

    const size_t before = out->n;
    struct xor_state moved = { 0 };
    const bool ok = !needs_full || (copy_full_chunk(head, full_ref, scratch, &full) &&
                                    decode_tail(&full, mint, maxt, out, &moved));
    if (!ok || !decode_tail(&open, mint, maxt, out, &moved)) {
        out->n = before;
        return false;
    }

    if (moved.n)
        bookmark_set(head, slot, &moved);
    return true;
}
