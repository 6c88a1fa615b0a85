/* Maintains an in-memory list of the blocks in a bucket, and filters them.
 *
 * - S1: One recursive listing returns all object names. A meta.json that was read successfully is
 *   assumed not to change and is not read again.
 * - S2: A block is complete only if its meta.json was read. After a failed read it is BLOCK_UNREAD,
 *   not BLOCK_PARTIAL, because the compactor removes partial blocks. */
#include "base/json/reader.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "longterm/block/bucketblocks.h"
#include "tsdb/block/file.h"

#define MARK_BYTES_MAX (1u << 20)

/* ---- listing ---- */

struct listed_block {
    struct ulid ulid; /* It comes first, so that ulid_cmp() can sort these structs. */
    uint64_t size_bytes;
    int64_t modified_ms;
    bool has_meta, marked[BLOCK_MARKS];
};
struct listing {
    struct listed_block *v;
    size_t n, capacity;
};

/* Finds or adds the entry of a block. The objects of one block are listed consecutively, so only
 * the last entry can match. */
static struct listed_block *listed_block_for(struct listing *listing, const struct ulid *ulid)
{
    if (listing->n > 0 && ulid_eq(&listing->v[listing->n - 1].ulid, ulid))
        return &listing->v[listing->n - 1];
    MEM_RESERVE(listing->v, listing->capacity, listing->n + 1);
    listing->v[listing->n] = (struct listed_block){ .ulid = *ulid };
    return &listing->v[listing->n++];
}

/* Records one listed object under its block. Objects outside block directories are ignored. */
static bool on_object(void *arg, const struct bucket_object *object, struct err *err)
{
    struct ulid ulid;
    size_t slash = str_find_byte(object->name, '/');
    (void)err;
    if (slash == STR_NPOS || !ulid_parse(str_sub(object->name, 0, slash), &ulid))
        return true;

    struct listed_block *listed = listed_block_for(arg, &ulid);
    struct str name = str_from(object->name, slash + 1);
    listed->size_bytes += object->size_bytes;
    listed->modified_ms = max_i64(object->modified_ms, listed->modified_ms);
    listed->has_meta |= str_eq(name, STR(NAME_META));
    for (int i = 0; i < BLOCK_MARKS; i++)
        listed->marked[i] |= str_eq(name, str_c(block_mark_names[i]));
    return true;
}

/* ---- reading ---- */

#define READ_META (-1)

/* A meta.json or a mark that has to be fetched. */
struct pending_read {
    struct bucket *bucket;
    struct bucket_block *block;
    struct labels owner;
    int mark; /* An enum block_mark, or READ_META. */
    struct err err;
};
struct read_list {
    struct pending_read *v;
    size_t n, capacity;
    struct labels owner; /* See struct bucket_blocks. */
};

static void queue_read(struct read_list *reads, struct bucket *bucket, struct bucket_block *block,
                       int mark)
{
    MEM_RESERVE(reads->v, reads->capacity, reads->n + 1);
    reads->v[reads->n++] = (struct pending_read){
        .bucket = bucket, .block = block, .owner = reads->owner, .mark = mark
    };
}

/* A deduplicated block names only the compactor's first replica label, which a server need not
 * have. The others are recognized by their usual names, such as prometheus_replica. */
static bool has_only_replica_labels(struct labels external, struct str first)
{
    for (size_t i = 0; i < external.n; i++)
        if (!str_eq(external.v[i].name, first) && !str_contains(external.v[i].name, STR("replica")))
            return false;
    return true;
}

bool block_belongs_to(struct labels block, struct labels external)
{
    if (block.n == 1 && str_eq(block.v[0].value, STR(LABEL_VALUE_DEDUPED)) &&
        has_only_replica_labels(external, block.v[0].name))
        return true;

    for (size_t i = 0; i < block.n; i++)
        if (!str_eq(labels_get(external, block.v[i].name), block.v[i].value))
            return false;
    return true;
}

static void decode_meta(struct bucket_block *block, struct str json, struct labels owner)
{
    ASSERT(block->state == BLOCK_UNREAD); /* S1 */
    struct err err = { 0 };
    bool present;
    bool ok = block_meta_decode(json, &block->meta, &err) &&
              thanos_meta_read(&block->meta, &block->texts, &block->thanos, &present, &err);

    if (ok && !ulid_eq(&block->meta.ulid, &block->ulid))
        ok = err_set(&err, ERR_INVALID, "it is that of block %s", block->meta.ulid.text);

    /* The metadata is freed at once, because the first sync reads that of all servers. */
    block->is_foreign = ok && owner.n > 0 && !block_belongs_to(block->thanos.labels, owner);
    if (block->is_foreign) {
        block_meta_deinit(&block->meta);
        arena_deinit(&block->texts);
        return;
    }

    /* Redundant blocks are detected by their sources, so a block without any becomes its own
     * source. */
    if (ok && block->meta.sources_count == 0)
        block_meta_add_source(&block->meta, &block->ulid);
    block->state = ok ? BLOCK_COMPLETE : BLOCK_BROKEN;
    buf_reset(&block->why);
    if (!ok)
        buf_str(&block->why, err_text(&err));
}

/* Applies a mark to the block. An invalid mark still prevents compaction or downsampling, but never
 * causes deletion. */
static void decode_mark(struct bucket_block *block, int mark, struct str json)
{
    ASSERT(!block->marked[mark]); /* O4: a known mark is not read again. */
    struct json_reader reader;
    struct arena arena;
    struct str key, details = STR_EMPTY;
    struct err ignored;
    int64_t time_s = 0;

    arena_init(&arena, ARENA_NO_LIMIT);
    json_reader_init(&reader, json, &arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        /* The key is deletion_time, no_compact_time or no_downsample_time. */
        if (str_ends(key, STR("_time")))
            jr_i64(&reader, &time_s);
        else if (str_eq(key, STR("details")))
            jr_str(&reader, &details);
        else
            jr_skip(&reader);
    }

    bool ok = jr_finish(&reader, &ignored) && time_s > 0;
    block->marked[mark] = ok || mark != MARK_DELETION;
    block->marked_s[mark] = time_s;
    if (mark == MARK_DELETION)
        block->replaced = str_eq(details, STR(MARK_DETAILS_SOURCE)) ||
                          str_eq(details, STR(MARK_DETAILS_OUTDATED));
    arena_deinit(&arena);
}

/* Fetches and decodes element i of an array of pending reads. May run on a worker thread. */
static void read_one(void *job, size_t i)
{
    struct pending_read *pending = &((struct pending_read *)job)[i];
    ASSERT(pending->err.code == ERR_NONE); /* each is read once */
    struct buf json = { 0 };
    const char *file = pending->mark == READ_META ? NAME_META : block_mark_names[pending->mark];
    size_t limit = pending->mark == READ_META ? META_BYTES_MAX : MARK_BYTES_MAX;

    if (bucket_get(pending->bucket, PATH("%s/%s", pending->block->ulid.text, file), /*offset=*/0,
                   limit, &json, &pending->err)) {
        if (pending->mark == READ_META)
            decode_meta(pending->block, buf_view(&json), pending->owner);
        else
            decode_mark(pending->block, pending->mark, buf_view(&json));
    } else if (pending->err.code == ERR_NOT_FOUND) { /* The object was removed after the listing. */
        pending->err = (struct err){ 0 };
        if (pending->mark == READ_META)
            pending->block->state = BLOCK_PARTIAL;
    }
    buf_deinit(&json);
}

/* Performs the reads and returns the first error. The caller reads all meta.json files before the
 * marks, so that the two never overlap for one block. */
static bool read_all(struct read_list *reads, bucket_parallel *parallel, void *parallel_arg,
                     struct err *err)
{
    if (parallel)
        parallel(parallel_arg, reads->n, read_one, reads->v);
    for (size_t i = 0; i < reads->n; i++) {
        if (!parallel)
            read_one(reads->v, i);
        if (reads->v[i].err.code != ERR_NONE) {
            *err = reads->v[i].err;
            return err_wrap(err, "read block %s", reads->v[i].block->ulid.text);
        }
    }
    return true;
}

/* ---- updating the block list ---- */

static void free_block(struct bucket_block *block)
{
    block_meta_deinit(&block->meta);
    buf_deinit(&block->why);
    arena_deinit(&block->texts);
    mem_free(block);
}

void bucket_blocks_deinit(struct bucket_blocks *all)
{
    for (size_t i = 0; i < all->n; i++)
        free_block(all->v[i]);
    mem_free(all->v);
    map64_deinit(&all->foreign);
    *all = (struct bucket_blocks){ 0 };
}

/* Updates a block from the listing and queues the reads that it needs. */
static void update_block(struct bucket_block *block, const struct listed_block *listed,
                         struct bucket *bucket, struct read_list *metas, struct read_list *marks)
{
    block->size_bytes = listed->size_bytes;
    block->modified_ms = listed->modified_ms;

    if (!listed->has_meta) {
        block->state = BLOCK_PARTIAL;
    } else if (block->state != BLOCK_COMPLETE) {
        block_meta_deinit(&block->meta);
        arena_reset(&block->texts);
        block->thanos = (struct thanos_meta){ 0 };
        block->state = BLOCK_UNREAD;
        queue_read(metas, bucket, block, READ_META);
    }

    for (int i = 0; i < BLOCK_MARKS; i++) {
        if (listed->marked[i] && !block->marked[i])
            queue_read(marks, bucket, block, i);
        /* Forget a mark that was removed. A new mark is set only when it has been read. */
        block->marked[i] &= listed->marked[i];
    }
}

static uint64_t hash_ulid(const struct ulid *ulid)
{
    return str_hash(ulid_str(ulid), /*seed=*/0);
}

/* Moves the blocks of other servers from the list to the set, whose values are unused. */
static void remove_foreign(struct bucket_blocks *all)
{
    size_t kept = 0;
    for (size_t i = 0; i < all->n; i++) {
        if (all->v[i]->is_foreign) {
            map64_put(&all->foreign, hash_ulid(&all->v[i]->ulid), all);
            free_block(all->v[i]);
        } else {
            all->v[kept++] = all->v[i];
        }
    }
    all->n = kept;
}

/* Merges the listing into the block list. Both are sorted by ULID. */
static void merge_listing(struct bucket_blocks *all, const struct listing *listing,
                          struct bucket *bucket, struct read_list *metas, struct read_list *marks)
{
    struct bucket_blocks next = { .v = mem_alloc_array(listing->n, sizeof *next.v),
                                  .owner = all->owner };
    size_t old = 0;

    for (size_t i = 0; i < listing->n; i++) {
        const uint64_t hash = hash_ulid(&listing->v[i].ulid);
        if (map64_get(&all->foreign, hash)) {
            map64_put(&next.foreign, hash, all);
            continue;
        }

        while (old < all->n && ulid_cmp(&all->v[old]->ulid, &listing->v[i].ulid) < 0)
            free_block(all->v[old++]);
        struct bucket_block *block;
        if (old < all->n && ulid_eq(&all->v[old]->ulid, &listing->v[i].ulid)) {
            block = all->v[old++];
        } else {
            block = MEM_NEW(struct bucket_block);
            block->ulid = listing->v[i].ulid;
            arena_init(&block->texts, ARENA_NO_LIMIT);
        }
        update_block(block, &listing->v[i], bucket, metas, marks);
        next.v[next.n++] = block;
    }

    while (old < all->n)
        free_block(all->v[old++]);
    mem_free(all->v);
    map64_deinit(&all->foreign);
    *all = next;
}

bool bucket_blocks_sync(struct bucket_blocks *all, struct bucket *bucket, bucket_parallel *parallel,
                        void *parallel_arg, struct err *err)
{
    struct listing listing = { 0 };
    struct read_list metas = { .owner = all->owner }, marks = { 0 };

    bool ok = bucket_list(bucket, STR_EMPTY, /*recursive=*/true, on_object, &listing, err) ||
              err_wrap(err, "list blocks");
    if (ok) {
        mem_sort(listing.v, listing.n, sizeof *listing.v,
                 ulid_cmp); /* The listing is usually sorted already. */
        merge_listing(all, &listing, bucket, &metas, &marks);
        ok = read_all(&metas, parallel, parallel_arg, err) &&
             read_all(&marks, parallel, parallel_arg, err);
        remove_foreign(all);
    }

    mem_free(listing.v);
    mem_free(metas.v);
    mem_free(marks.v);
    return ok;
}

/* ---- filtering ---- */

/* Returns whether the consistency delay has passed or does not apply to the block. */
static bool is_consistent(const struct bucket_block *block, int64_t delay_ms, wall_ms now)
{
    static const struct str exempt_sources[] = { STR_INIT("compactor"),
                                                 STR_INIT("compactor.repair"),
                                                 STR_INIT("bucket.repair") };
    if (str_among(exempt_sources, ARRAY_LEN(exempt_sources), block->thanos.source))
        return true;
    wall_ms since = wire_time_is_zero(block->thanos.uploaded)
                        ? ulid_time(&block->ulid)
                        : wire_time_to_ms(block->thanos.uploaded);
    return delay_ms <= 0 || now - since >= delay_ms;
}

/* Returns whether the relabeling rules of the filter keep the block. */
static bool is_selected(const struct block_filter *filter, const struct bucket_block *block)
{
    struct arena arena;
    struct labels out;
    if (filter->rules_count == 0)
        return true;

    arena_init(&arena, ARENA_NO_LIMIT);
    struct labels in = block->thanos.labels;
    struct label *v = arena_alloc_array(&arena, in.n + 1, sizeof *v);
    if (in.n)
        memcpy(v, in.v, in.n * sizeof *v);
    v[in.n] = (struct label){ STR("__block_id"), ulid_str(&block->ulid) };
    bool ok = relabel_apply(filter->rules, filter->rules_count, labels_normalize(v, in.n + 1),
                            &arena, &out);
    arena_deinit(&arena);
    return ok;
}

struct block_filter block_filter_at(const struct block_filter *filter, wall_ms now)
{
    struct block_filter absolute = *filter;
    absolute.mint += filter->mint_moves ? now : 0;
    absolute.maxt += filter->maxt_moves ? now : 0;
    absolute.mint_moves = false;
    absolute.maxt_moves = false;
    return absolute;
}

bool block_filter_accepts(const struct block_filter *filter, const struct bucket_block *block,
                          wall_ms now)
{
    const struct block_filter absolute = block_filter_at(filter, now);
    if (block->state != BLOCK_COMPLETE || block->meta.maxt <= absolute.mint ||
        block->meta.mint > absolute.maxt)
        return false;
    if (block->marked[MARK_DELETION] && filter->deletion_delay_s >= 0 &&
        now / 1000 - block->marked_s[MARK_DELETION] > filter->deletion_delay_s)
        return false;
    return is_consistent(block, filter->delay_ms, now) && is_selected(filter, block);
}
