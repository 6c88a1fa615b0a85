/* Maintains an in-memory list of the blocks in a bucket, and filters them.
 *
 * - S1: One recursive listing returns all object names. A meta.json that was read successfully is
 *   assumed not to change and is not read again.
 * - S2: A block is complete only if its meta.json was read. After a failed read it is BLOCK_UNREAD,
 *   not BLOCK_PARTIAL, because the compactor removes partial blocks. */
#include "base/json/reader.h"
#include "base/mem.h"
#include "longterm/block/bucketblocks.h"
#include "tsdb/block/file.h"

#define MARK_BYTES_MAX (1u << 20)

/* ---- listing ---- */

struct listed_block {
    struct ulid ulid;
    uint64_t size_bytes;
    int64_t modified_ms;
    bool meta, marked[BLOCK_MARKS];
};
struct listing {
    struct listed_block *v;
    size_t n, capacity;
};

static struct listed_block *listed_block_for(struct listing *w, const struct ulid *u)
{
    if (w->n > 0 && ulid_eq(&w->v[w->n - 1].ulid, u))
        return &w->v[w->n - 1];
    MEM_RESERVE(w->v, w->capacity, w->n + 1);
    w->v[w->n] = (struct listed_block){ .ulid = *u };
    return &w->v[w->n++];
}

/* Records one listed object under its block. Objects outside block directories are ignored. */
static bool on_object(void *arg, const struct bucket_object *o, struct err *err)
{
    struct ulid u;
    size_t slash = str_find_byte(o->name, '/');
    (void)err;
    if (slash == STR_NPOS || !ulid_parse(str_sub(o->name, 0, slash), &u))
        return true;

    struct listed_block *f = listed_block_for(arg, &u);
    struct str name = str_from(o->name, slash + 1);
    f->size_bytes += o->size_bytes;
    f->modified_ms = o->modified_ms > f->modified_ms ? o->modified_ms : f->modified_ms;
    f->meta |= str_eq(name, STR(NAME_META));
    for (int i = 0; i < BLOCK_MARKS; i++)
        f->marked[i] |= str_eq(name, str_c(block_mark_names[i]));
    return true;
}

/* ---- reading ---- */

struct pending_read {
    struct bucket *bucket;
    struct bucket_block *block;
    int mark; /* An enum block_mark, or -1 for meta.json. */
    struct err err;
};
struct read_list {
    struct pending_read *v;
    size_t n, capacity;
};

static void queue_read(struct read_list *r, struct bucket *bucket, struct bucket_block *b, int mark)
{
    MEM_RESERVE(r->v, r->capacity, r->n + 1);
    r->v[r->n++] = (struct pending_read){ .bucket = bucket, .block = b, .mark = mark };
}

static void decode_meta(struct bucket_block *b, struct str json)
{
    ASSERT(b->state == BLOCK_UNREAD); /* S1 */
    struct err err = { 0 };
    bool present;
    bool ok = block_meta_decode(json, &b->meta, &err) &&
              thanos_meta_read(&b->meta, &b->texts, &b->thanos, &present, &err);

    if (ok && !ulid_eq(&b->meta.ulid, &b->ulid))
        ok = err_set(&err, ERR_INVALID, "it is that of block %s", b->meta.ulid.text);

    /* Redundant blocks are detected by their sources, so a block without any becomes its own
     * source. */
    if (ok && b->meta.sources_count == 0)
        block_meta_add_source(&b->meta, &b->ulid);
    b->state = ok ? BLOCK_COMPLETE : BLOCK_BROKEN;
    buf_reset(&b->why);
    if (!ok)
        buf_str(&b->why, err_text(&err));
}

/* Applies a mark to the block. An invalid mark still prevents compaction or downsampling, but never
 * causes deletion. */
static void decode_mark(struct bucket_block *b, int mark, struct str json)
{
    ASSERT(!b->marked[mark]); /* O4: a known mark is not read again. */
    struct json_reader r;
    struct arena a;
    struct str key, details = STR_EMPTY;
    struct err ignored;
    int64_t at = 0;

    arena_init(&a, ARENA_NO_LIMIT);
    json_reader_init(&r, json, &a);
    jr_object(&r);
    while (jr_member(&r, &key)) {
        if (str_ends(key, STR("_time")))
            jr_i64(&r, &at);
        else if (str_eq(key, STR("details")))
            jr_str(&r, &details);
        else
            jr_skip(&r);
    }

    bool ok = jr_finish(&r, &ignored) && at > 0;
    b->marked[mark] = ok || mark != MARK_DELETION;
    b->marked_s[mark] = at;
    if (mark == MARK_DELETION)
        b->replaced = str_eq(details, STR(MARK_DETAILS_SOURCE)) ||
                      str_eq(details, STR(MARK_DETAILS_OUTDATED));
    arena_deinit(&a);
}

static void read_one(void *job, size_t i)
{
    struct pending_read *r = &((struct pending_read *)job)[i];
    ASSERT(r->err.code == ERR_NONE); /* each is read once */
    struct buf json = { 0 };
    const char *file = r->mark < 0 ? NAME_META : block_mark_names[r->mark];
    size_t limit = r->mark < 0 ? META_BYTES_MAX : MARK_BYTES_MAX;

    if (bucket_get(r->bucket, PATH("%s/%s", r->block->ulid.text, file), 0, limit, &json, &r->err)) {
        if (r->mark < 0)
            decode_meta(r->block, buf_view(&json));
        else
            decode_mark(r->block, r->mark, buf_view(&json));
    } else if (r->err.code == ERR_NOT_FOUND) { /* The object was removed after the listing. */
        r->err = (struct err){ 0 };
        if (r->mark < 0)
            r->block->state = BLOCK_PARTIAL;
    }
    buf_deinit(&json);
}

/* Performs the reads and returns the first error. The caller reads all meta.json files before the
 * marks, so that the two never overlap for one block. */
static bool read_all(struct read_list *r, bucket_parallel *parallel, void *parallel_arg,
                     struct err *err)
{
    if (parallel)
        parallel(parallel_arg, r->n, read_one, r->v);
    for (size_t i = 0; i < r->n; i++) {
        if (!parallel)
            read_one(r->v, i);
        if (r->v[i].err.code != ERR_NONE) {
            *err = r->v[i].err;
            return err_wrap(err, "read block %s", r->v[i].block->ulid.text);
        }
    }
    return true;
}

/* ---- updating the block list ---- */

static void free_block(struct bucket_block *b)
{
    block_meta_deinit(&b->meta);
    buf_deinit(&b->why);
    arena_deinit(&b->texts);
    mem_free(b);
}

void bucket_blocks_deinit(struct bucket_blocks *all)
{
    for (size_t i = 0; i < all->n; i++)
        free_block(all->v[i]);
    mem_free(all->v);
    *all = (struct bucket_blocks){ 0 };
}

/* Updates a block from the listing and queues the reads that it needs. */
static void update_block(struct bucket_block *b, const struct listed_block *f,
                         struct bucket *bucket, struct read_list *metas, struct read_list *marks)
{
    b->size_bytes = f->size_bytes;
    b->modified_ms = f->modified_ms;

    if (!f->meta) {
        b->state = BLOCK_PARTIAL;
    } else if (b->state != BLOCK_COMPLETE) {
        block_meta_deinit(&b->meta);
        arena_reset(&b->texts);
        b->thanos = (struct thanos_meta){ 0 };
        b->state = BLOCK_UNREAD;
        queue_read(metas, bucket, b, -1);
    }

    for (int i = 0; i < BLOCK_MARKS; i++) {
        if (f->marked[i] && !b->marked[i])
            queue_read(marks, bucket, b, i);
        b->marked[i] &= f->marked[i];
    }
}

/* Merges the listing into the block list. Both are sorted by ULID. */
static void merge_listing(struct bucket_blocks *all, const struct listing *w, struct bucket *bucket,
                          struct read_list *metas, struct read_list *marks)
{
    struct bucket_blocks next = { .v = mem_alloc_array(w->n, sizeof *next.v), .capacity = w->n };
    size_t old = 0;

    for (size_t i = 0; i < w->n; i++) {
        while (old < all->n && ulid_cmp(&all->v[old]->ulid, &w->v[i].ulid) < 0)
            free_block(all->v[old++]);
        struct bucket_block *b;
        if (old < all->n && ulid_eq(&all->v[old]->ulid, &w->v[i].ulid)) {
            b = all->v[old++];
        } else {
            b = MEM_NEW(struct bucket_block);
            b->ulid = w->v[i].ulid;
            arena_init(&b->texts, ARENA_NO_LIMIT);
        }
        update_block(b, &w->v[i], bucket, metas, marks);
        next.v[next.n++] = b;
    }

    while (old < all->n)
        free_block(all->v[old++]);
    mem_free(all->v);
    *all = next;
}

bool bucket_blocks_sync(struct bucket_blocks *all, struct bucket *b, bucket_parallel *parallel,
                        void *parallel_arg, struct err *err)
{
    struct listing w = { 0 };
    struct read_list metas = { 0 }, marks = { 0 };

    bool ok = bucket_list(b, STR_EMPTY, true, on_object, &w, err) || err_wrap(err, "list blocks");
    if (ok) {
        mem_sort(w.v, w.n, sizeof *w.v, ulid_cmp); /* The listing is usually sorted already. */
        merge_listing(all, &w, b, &metas, &marks);
        ok = read_all(&metas, parallel, parallel_arg, err) &&
             read_all(&marks, parallel, parallel_arg, err);
    }

    mem_free(w.v);
    mem_free(metas.v);
    mem_free(marks.v);
    return ok;
}

/* ---- filtering ---- */

/* Returns whether the consistency delay has passed or does not apply to the block. */
static bool is_consistent(const struct bucket_block *b, int64_t delay_ms, wall_ms now)
{
    static const struct str own[] = { STR_INIT("compactor"), STR_INIT("compactor.repair"),
                                      STR_INIT("bucket.repair") };
    if (str_among(own, ARRAY_LEN(own), b->thanos.source))
        return true;
    wall_ms since = wire_time_is_zero(b->thanos.uploaded) ? ulid_time(&b->ulid)
                                                          : wire_time_to_ms(b->thanos.uploaded);
    return delay_ms <= 0 || now - since >= delay_ms;
}

static bool is_selected(const struct block_filter *f, const struct bucket_block *b)
{
    struct arena a;
    struct labels out;
    if (f->rules_count == 0)
        return true;

    arena_init(&a, ARENA_NO_LIMIT);
    struct labels in = b->thanos.labels;
    struct label *v = arena_alloc_array(&a, in.n + 1, sizeof *v);
    if (in.n)
        memcpy(v, in.v, in.n * sizeof *v);
    v[in.n] = (struct label){ STR("__block_id"), ulid_str(&b->ulid) };
    bool ok = relabel_apply(f->rules, f->rules_count, labels_normalize(v, in.n + 1), &a, &out);
    arena_deinit(&a);
    return ok;
}

struct block_filter block_filter_at(const struct block_filter *f, wall_ms now)
{
    struct block_filter at = *f;
    at.mint += f->mint_moves ? now : 0;
    at.maxt += f->maxt_moves ? now : 0;
    at.mint_moves = at.maxt_moves = false;
    return at;
}

bool block_filter_accepts(const struct block_filter *f, const struct bucket_block *b, wall_ms now)
{
    const struct block_filter at = block_filter_at(f, now);
    if (b->state != BLOCK_COMPLETE || b->meta.maxt <= at.mint || b->meta.mint > at.maxt)
        return false;
    if (b->marked[MARK_DELETION] && f->deletion_delay_s >= 0 &&
        now / 1000 - b->marked_s[MARK_DELETION] > f->deletion_delay_s)
        return false;
    return is_consistent(b, f->delay_ms, now) && is_selected(f, b);
}
