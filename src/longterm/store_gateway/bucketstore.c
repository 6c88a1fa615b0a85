/* Tracks the served blocks, opens them on demand and evicts them from the cache.
 *
 * - BS1: The set of blocks is an immutable, reference-counted view. A request uses one view, and a
 *   sync builds the next.
 * - BS2: The first request that needs a block opens it while other requests wait. A block is closed
 *   only if its reference count shows no readers, which is checked under the lock that opening also
 *   holds. */
#include "longterm/store_gateway/bucketstore.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/refcount.h"
#include "longterm/store_gateway/block_cache_int.h"
#include "longterm/store_gateway/block_set.h"
#include "resource/query_context.h"

#include <stdckdint.h>

#define CACHE_BYTES_DEFAULT ((uint64_t)10 << 30)

struct block_entry { /* A block, shared by all views that contain it. */
    struct bucket_store *store;
    struct block_entry *next; /* Links blocks that are in no view but still have readers. */
    struct ulid ulid;
    struct refcount refs;
    struct mutex lock; /* Protects `fetched`. Rank 2. */
    struct cached_block *fetched;

    /* The block was downloaded again since the last sync. Further attempts wait, because the copy
     * in the bucket may be corrupt. */
    _Atomic bool fetched_again;

    /* The sequence number of the last use, or 0 if the block is not open. */
    _Atomic uint64_t last_use;

    /* The size of an index that an earlier process or an interrupted download has left, until the
     * block is opened. */
    _Atomic uint64_t leftover_bytes;
    _Atomic uint64_t interrupted_use; /* Like last_use, for the files of an interrupted download. */
};
struct label_set {
    struct labels labels;

    /* Imported and late samples are a set of their own. Their blocks have only some samples of
     * their time, so they neither hide another resolution nor are hidden by one. */
    bool is_out_of_order;
    struct known_block *blocks;
    size_t blocks_count, blocks_capacity;
};
struct view {
    struct refcount refs;
    struct arena arena;
    struct block_filter filter; /* The filter as of the sync. */
    struct block_entry **blocks;
    size_t blocks_count;
    struct map blocks_by_ulid;
    struct label_set *sets;
    size_t sets_count;
};
struct store_stats {
    struct gauge loaded;
    struct counter loads, load_failures, dropped;
};
static const struct metric_desc descs[] = {
    METRIC(GAUGE, struct store_stats, loaded, "thanos_bucket_store_blocks_loaded",
           "Blocks of the bucket that the store gateway serves."),
    METRIC(COUNTER, struct store_stats, loads, "thanos_bucket_store_block_loads_total",
           "Attempts to open a block of the bucket because a query needed it."),
    METRIC(COUNTER, struct store_stats, load_failures,
           "thanos_bucket_store_block_load_failures_total",
           "Attempts to open a block of the bucket that ended in an error."),
    METRIC(COUNTER, struct store_stats, dropped, "thanos_bucket_store_block_drops_total",
           "Blocks that the store gateway stopped serving."),
};

struct bucket_store {
    struct bucket_store_options options;
    struct buf dir;
    struct bucket_blocks all; /* Used only by the sync. */
    struct arena owner_arena; /* Holds all.owner. */
    struct mutex lock;        /* Protects `view` and `retired`. Rank 1. */
    struct view *view;
    struct block_entry *retired;
    bool closing; /* The store is being freed, and cached files are kept for the next process. */
    _Atomic uint64_t use_counter;
    struct store_stats stats;
};

/* ---- blocks ---- */

/* Deletes a path such as "/chunks" in the cache directory of a block, or with "" all of it. */
static void remove_below(const struct bucket_store *store, const struct ulid *ulid,
                         const char *name)
{
    struct err ignored;
    (void)!fs_remove_tree(store->options.fs,
                          PATH("%.*s/%s%s", STR_ARG(store->options.dir), ulid->text, name),
                          &ignored);
}

/* Deletes the files of a block that is not open, and returns its size. */
static uint64_t drop_leftover(struct block_entry *entry)
{
    if (atomic_load(&entry->leftover_bytes) == 0)
        return 0;
    mutex_lock(&entry->lock);
    const uint64_t n = atomic_exchange(&entry->leftover_bytes, 0);
    atomic_store(&entry->interrupted_use, 0);
    if (n)
        remove_below(entry->store, &entry->ulid, "");
    mutex_unlock(&entry->lock);
    return n;
}

static void free_entry(struct block_entry *entry)
{
    if (!entry->store->closing)
        drop_leftover(entry);
    cached_block_close(entry->fetched, /*remove=*/!entry->store->closing);
    mutex_deinit(&entry->lock);
    mem_free(entry);
}

static bool has_readers(const struct block_entry *entry)
{
    return entry->fetched && refcount_is_shared(&entry->fetched->block->refs);
}

static void release_entry(struct block_entry *entry)
{
    struct bucket_store *store = entry->store;
    if (!refcount_release(&entry->refs))
        return;
    counter_add_shared(&store->stats.dropped, 1);
    if (!has_readers(entry)) {
        free_entry(entry);
        return;
    }

    /* A query still reads the block, so free_retired() frees it after a later sync. */
    mutex_lock(&store->lock);
    entry->next = store->retired;
    store->retired = entry;
    mutex_unlock(&store->lock);
}

/* Frees the entries that are in no view and whose last reader has finished. */
static void free_retired(struct bucket_store *store)
{
    mutex_lock(&store->lock);
    struct block_entry **link = &store->retired;
    while (*link) {
        struct block_entry *entry = *link;
        if (has_readers(entry)) {
            link = &entry->next;
        } else {
            *link = entry->next;
            free_entry(entry);
        }
    }
    mutex_unlock(&store->lock);
}

static struct block_entry *find_entry(const struct view *view, const struct ulid *ulid)
{
    return view ? map_get(&view->blocks_by_ulid, ulid_str(ulid)) : NULL;
}

static struct block_entry *retain_entry(struct bucket_store *store, const struct view *old,
                                        const struct ulid *ulid)
{
    struct block_entry *entry = find_entry(old, ulid);
    if (entry) {
        refcount_retain(&entry->refs);
        atomic_store(&entry->fetched_again, false);
        return entry;
    }

    entry = MEM_NEW(struct block_entry);
    entry->store = store;
    entry->ulid = *ulid;
    refcount_init(&entry->refs);
    mutex_init(&entry->lock);
    return entry;
}

/* Closes and deletes the cached block. The caller holds its lock, and there are no readers. */
static void drop_fetched(struct block_entry *entry)
{
    cached_block_close(entry->fetched, /*remove=*/true);
    entry->fetched = NULL;
    atomic_store(&entry->last_use, 0);
}

/* Estimates the size of the files that an interrupted download has left. */
static uint64_t unfinished_bytes(const struct bucket_store *store, const struct ulid *ulid)
{
    static const char *const names[] = { NAME_INDEX, NAME_INDEX SUFFIX_TMP };
    struct fs *fs = store->options.fs;
    uint64_t bytes = FETCH_PAGE_BYTES; /* The first page of a chunk file. */
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct fs_stat st;
        struct err ignored;
        if (fs->stat(fs, PATH("%.*s/%s/%s", STR_ARG(store->options.dir), ulid->text, names[i]), &st,
                     &ignored))
            bytes += st.size_bytes;
    }
    return bytes;
}

/* Opens the block if necessary and returns a new reference, or NULL on failure. */
static struct block *open_entry(struct bucket_store *store, struct block_entry *entry,
                                struct err *err)
{
    struct block *block = NULL;
    if (!query_context_lock(&entry->lock, err))
        return NULL;

    /* Download a corrupt block again, but at most once between two syncs. */
    if (entry->fetched && atomic_load(&entry->fetched->block->corrupt) && !has_readers(entry) &&
        !atomic_exchange(&entry->fetched_again, true))
        drop_fetched(entry);

    if (!entry->fetched) {
        atomic_store(&entry->leftover_bytes, 0);
        atomic_store(&entry->interrupted_use, 0);
        counter_add_shared(&store->stats.loads, 1);
        entry->fetched = cached_block_open(store->options.bucket, store->options.fs,
                                           buf_view(&store->dir), &entry->ulid, err);
        if (!entry->fetched && query_context_is_done()) {
            atomic_store(&entry->interrupted_use, atomic_fetch_add(&store->use_counter, 1) + 1);
            atomic_store(&entry->leftover_bytes, unfinished_bytes(store, &entry->ulid));
        } else if (!entry->fetched) {
            counter_add_shared(&store->stats.load_failures, 1);
        }
    }

    if (entry->fetched) {
        block = block_retain(entry->fetched->block);
        atomic_store(&entry->last_use, atomic_fetch_add(&store->use_counter, 1) + 1);
    }
    mutex_unlock(&entry->lock);
    return block;
}

/* Evicts the block if it is open and has no readers, and returns whether it did. */
static bool evict_entry(struct block_entry *entry)
{
    mutex_lock(&entry->lock);
    bool idle = entry->fetched && !has_readers(entry);
    if (idle)
        drop_fetched(entry);
    mutex_unlock(&entry->lock);
    return idle;
}

/* ---- views ---- */

static struct view *acquire_view(struct bucket_store *store)
{
    mutex_lock(&store->lock);
    struct view *view = store->view;
    if (view)
        refcount_retain(&view->refs);
    mutex_unlock(&store->lock);
    return view;
}

static void release_view(struct view *view)
{
    if (!view || !refcount_release(&view->refs))
        return;
    for (size_t i = 0; i < view->blocks_count; i++)
        release_entry(view->blocks[i]);
    map_deinit(&view->blocks_by_ulid);
    arena_deinit(&view->arena);
    mem_free(view);
}

static uint64_t bytes_of(struct block_entry *entry)
{
    if (atomic_load(&entry->last_use) ==
        0) /* Avoid the lock, which may be held for a whole download. */
        return atomic_load(&entry->leftover_bytes);
    mutex_lock(&entry->lock);
    uint64_t n = entry->fetched ? atomic_load(&entry->fetched->bytes) : 0;
    mutex_unlock(&entry->lock);
    return n;
}

static uint64_t use_of(struct block_entry *entry)
{
    return max_u64(atomic_load(&entry->last_use), atomic_load(&entry->interrupted_use));
}

/* Evicts idle blocks, least recently used first, until the cache is within its limit. */
static void make_room(struct bucket_store *store, struct view *view)
{
    uint64_t bytes = 0;
    uint64_t bytes_max =
        store->options.dir_bytes_max ? store->options.dir_bytes_max : CACHE_BYTES_DEFAULT;
    for (size_t i = 0; i < view->blocks_count; i++)
        bytes += bytes_of(view->blocks[i]);
    for (size_t i = 0; i < view->blocks_count && bytes > bytes_max; i++)
        if (use_of(view->blocks[i]) == 0)
            bytes -= drop_leftover(view->blocks[i]);

    /* A block with readers stays open, so each search starts after the previous candidate. */
    for (uint64_t newer_than = 0; bytes > bytes_max;) {
        struct block_entry *oldest = NULL;
        for (size_t i = 0; i < view->blocks_count; i++) {
            uint64_t used = use_of(view->blocks[i]);
            if (used > newer_than && (!oldest || used < use_of(oldest)))
                oldest = view->blocks[i];
        }
        if (!oldest)
            return;
        newer_than = use_of(oldest);
        uint64_t oldest_bytes = bytes_of(oldest);
        if (atomic_load(&oldest->last_use) ? evict_entry(oldest) : drop_leftover(oldest) > 0)
            bytes -= min_u64(oldest_bytes, bytes);
    }
}

static struct label_set *find_or_add_set(struct view *view, struct labels labels,
                                         bool is_out_of_order)
{
    for (size_t i = view->sets_count; i-- > 0;)
        if (view->sets[i].is_out_of_order == is_out_of_order &&
            labels_eq(view->sets[i].labels, labels))
            return &view->sets[i];
    view->sets[view->sets_count] = (struct label_set){ .labels = labels_copy(&view->arena, labels),
                                                       .is_out_of_order = is_out_of_order };
    return &view->sets[view->sets_count++];
}

/* Builds a view of the accepted blocks, without redundant ones. It shares the entries of `old`,
 * which may be NULL, so that cached blocks stay open. */
static struct view *build_view(struct bucket_store *store, const struct view *old, wall_ms now)
{
    struct view *view = MEM_NEW(struct view);
    struct bucket_block **accepted = mem_alloc_array(store->all.n, sizeof *accepted);
    struct block_groups groups = { 0 };
    size_t n = 0;
    refcount_init(&view->refs);
    arena_init(&view->arena, ARENA_NO_LIMIT);
    view->filter = block_filter_at(&store->options.filter, now);

    for (size_t i = 0; i < store->all.n; i++)
        if (block_filter_accepts(&store->options.filter, store->all.v[i], now))
            accepted[n++] = store->all.v[i];
    block_groups_build(&groups, accepted, n, &(struct str_list){ 0 });

    view->blocks = arena_alloc_array(&view->arena, n, sizeof *view->blocks);
    view->sets = arena_alloc_array(&view->arena, 2 * groups.n, sizeof *view->sets);

    /* Groups with equal labels and different resolutions form one label set. */
    for (size_t g = 0; g < groups.n; g++) {
        struct label_set *sets[2] = { nullptr };
        for (size_t i = 0; i < groups.v[g].n; i++) {
            const struct bucket_block *block = groups.v[g].v[i];
            if (block_group_covers(&groups.v[g], block))
                continue;
            const bool is_out_of_order = block->meta.from_out_of_order;
            if (!sets[is_out_of_order])
                sets[is_out_of_order] = find_or_add_set(view, groups.v[g].labels, is_out_of_order);

            struct label_set *set = sets[is_out_of_order];
            ARENA_RESERVE(&view->arena, set->blocks, set->blocks_capacity, set->blocks_count + 1);
            set->blocks[set->blocks_count++] =
                (struct known_block){ block->meta.mint, block->meta.maxt,
                                      block->thanos.resolution_ms, view->blocks_count };
            struct block_entry *entry = retain_entry(store, old, &block->ulid);
            view->blocks[view->blocks_count++] = entry;
            map_put(&view->blocks_by_ulid, ulid_str(&entry->ulid), entry);
        }
    }

    for (size_t i = 0; i < view->sets_count; i++)
        block_set_sort(view->sets[i].blocks, view->sets[i].blocks_count);
    block_groups_deinit(&groups);
    mem_free(accepted);
    return view;
}

/* Deletes the files of an earlier process, except for the indexes of served blocks. */
static void clean_cache_dir(struct bucket_store *store, const struct view *view)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct err ignored;
    bool ok = store->options.fs->list(store->options.fs, store->options.dir, &names, &ignored);
    rest = buf_view(&names);
    while (ok && file_names_next(&rest, &name)) {
        struct fs_stat st;
        struct ulid ulid;
        if (!ulid_parse(name, &ulid))
            continue;

        struct block_entry *entry = find_entry(view, &ulid);
        const bool stays =
            entry &&
            store->options.fs->stat(
                store->options.fs,
                PATH("%.*s/%s/" NAME_INDEX, STR_ARG(store->options.dir), ulid.text), &st, &ignored);
        if (stays)
            atomic_store(&entry->leftover_bytes, st.size_bytes);
        remove_below(store, &ulid, stays ? "/" NAME_CHUNKS : "");
    }
    buf_deinit(&names);
}

bool bucket_store_set_owner(struct bucket_store *store, struct labels external)
{
    if (labels_eq(external, store->all.owner))
        return false;
    bucket_blocks_deinit(&store->all);
    arena_reset(&store->owner_arena);
    store->all.owner = labels_copy(&store->owner_arena, external);
    return true;
}

bool bucket_store_sync(struct bucket_store *store, wall_ms now, struct err *err)
{
    if (!bucket_blocks_sync(&store->all, store->options.bucket, store->options.parallel,
                            store->options.parallel_arg, err))
        return false;

    struct view *old = acquire_view(store), *fresh = build_view(store, old, now);
    if (!old)
        clean_cache_dir(store, fresh);
    gauge_set(&store->stats.loaded, (double)fresh->blocks_count);
    make_room(store, fresh);

    mutex_lock(&store->lock);
    struct view *was = store->view;
    store->view = fresh;
    mutex_unlock(&store->lock);

    /* Both are the previous view: the store's reference, and the one acquired above. */
    release_view(was);
    release_view(old);
    free_retired(store);
    return true;
}

/* ---- requests ---- */

/* Returns whether a block was selected only because none has an acceptable resolution. */
static bool is_fallback(const struct store_request *request, const struct chosen_block *chosen)
{
    return request->kind == STORE_METHOD_SERIES &&
           chosen->block->resolution_ms > request->resolution_ms;
}

static size_t choose_for_request(const struct label_set *set, const struct store_request *request,
                                 struct chosen_block *out)
{
    size_t n = 0;
    if (request->kind != STORE_METHOD_SERIES) {
        /* Label names and values are read from blocks of every resolution. */
        for (size_t i = 0; i < set->blocks_count; i++)
            if (set->blocks[i].mint <= request->maxt && set->blocks[i].maxt > request->mint)
                out[n++] = (struct chosen_block){ &set->blocks[i], request->mint, request->maxt };
        return n;
    }

    /* A client that asks for no aggregate cannot read a downsampled chunk. */
    const bool reads_aggregates = request->skip_chunks || request->aggregates > 1u << STORE_RAW;
    const size_t count = block_set_choose(set->blocks, set->blocks_count, request->mint,
                                          request->maxt, request->resolution_ms, out);
    for (size_t i = 0; i < count; i++)
        if (reads_aggregates || !is_fallback(request, &out[i]))
            out[n++] = out[i];
    return n;
}

/* A block that a request needs. */
struct needed_block {
    struct labels external;
    struct chosen_block chosen;
    struct block_entry *entry;
    struct block *block; /* A reference, or NULL with the reason in `err`. */
    struct err err;
};
struct needed_blocks {
    struct bucket_store *store;
    struct needed_block *v;
    size_t n;
};

static void open_one(void *job, size_t i)
{
    const struct needed_blocks *needed = job;
    needed->v[i].block = open_entry(needed->store, needed->v[i].entry, &needed->v[i].err);
}

/* Opens the blocks, in parallel if more than one must be downloaded. */
static void open_all(struct needed_blocks *needed)
{
    const struct bucket_store_options *options = &needed->store->options;
    /* A block whose last_use is 0 is not open. */
    size_t unopened = 0;
    for (size_t i = 0; i < needed->n; i++)
        if (atomic_load(&needed->v[i].entry->last_use) == 0)
            unopened++;
    if (unopened > 1 && options->parallel)
        options->parallel(options->parallel_arg, needed->n, open_one, needed);
    else
        for (size_t i = 0; i < needed->n; i++)
            open_one(needed, i);
}

/* Adds an opened block to the parts, or a warning for a failed one. Fails if the block failed and
 * partial responses are disabled. */
static bool add_part(struct arena *arena, const struct store_request *request,
                     const struct needed_block *needed, struct store_part *parts, size_t *n,
                     struct strs *warnings, struct err *err)
{
    if (needed->block) {
        const struct chosen_block *chosen = &needed->chosen;
        const struct known_block *known = chosen->block;
        int64_t mint = request->mint, maxt = request->maxt;

        /* Such a block is read only where it is needed, up to the next point on each side. */
        if (is_fallback(request, chosen)) {
            if (ckd_sub(&mint, chosen->mint, known->resolution_ms))
                mint = INT64_MIN;
            if (ckd_add(&maxt, chosen->maxt, known->resolution_ms))
                maxt = INT64_MAX;
        }

        struct querier *querier = block_querier(needed->block, arena, mint, maxt);
        if (request->borrows_labels)
            block_querier_reuse_labels(querier);
        parts[(*n)++] = (struct store_part){ .external = labels_copy(arena, needed->external),
                                             .querier = querier,
                                             .resolution_ms = known->resolution_ms,
                                             .mint = known->mint,
                                             .maxt = known->maxt - 1 };
        block_release(needed->block); /* the querier has its own reference */
        return true;
    }

    if (!query_context_check(err))
        return false;
    log_warn("Failed to open block from the bucket", LOG_CSTR("block", needed->entry->ulid.text),
             LOG_ERR(&needed->err));
    warnings->v[warnings->n++] =
        arena_printf(arena, "block %s: %s", needed->entry->ulid.text, needed->err.text);
    if (request->abort)
        *err = needed->err;
    return !request->abort;
}

/* Implements store_source.open with one part for each block that the request needs. */
static bool store_open(void *arg, struct arena *arena, const struct store_request *request,
                       struct store_part **parts, size_t *n, struct strs *warnings, struct err *err)
{
    struct bucket_store *store = arg;
    struct view *view = acquire_view(store);
    bool ok = true;
    if (!view)
        return err_set(err, ERR_UNAVAILABLE, "the blocks of the bucket are not known yet");

    struct store_request clamped = *request;
    clamped.mint = max_i64(request->mint, view->filter.mint);
    clamped.maxt = min_i64(request->maxt, view->filter.maxt);
    struct needed_blocks needed = {
        .store = store, .v = arena_alloc_array(arena, view->blocks_count, sizeof *needed.v)
    };
    struct chosen_block *chosen = arena_alloc_array(arena, view->blocks_count, sizeof *chosen);
    for (size_t i = 0; i < view->sets_count; i++) {
        size_t count = matchers_allow_external(&request->matchers, view->sets[i].labels)
                           ? choose_for_request(&view->sets[i], &clamped, chosen)
                           : 0;
        for (size_t k = 0; k < count; k++)
            needed.v[needed.n++] =
                (struct needed_block){ .external = view->sets[i].labels,
                                       .chosen = chosen[k],
                                       .entry = view->blocks[chosen[k].block->index] };
    }

    open_all(&needed);
    make_room(store, view);
    *parts = arena_alloc_array(arena, needed.n, sizeof **parts);
    warnings->v = arena_alloc_array(arena, needed.n, sizeof *warnings->v);
    *n = 0;
    for (size_t i = 0; i < needed.n; i++)
        ok = add_part(arena, &clamped, &needed.v[i], *parts, n, warnings, err) && ok;
    release_view(view);
    return ok;
}

/* Merges the span into one that it overlaps, searching from the index `first`, or else appends
 * it. */
static void add_span(struct store_info *out, size_t first, const struct store_span *span)
{
    for (size_t i = first; i < out->spans_count; i++) {
        struct store_span *existing = &out->spans[i];
        if (span->mint >= existing->maxt || span->maxt <= existing->mint)
            continue;
        existing->mint = min_i64(span->mint, existing->mint);
        existing->maxt = max_i64(span->maxt, existing->maxt);
        return;
    }
    out->spans[out->spans_count++] = *span;
}

static void store_info(void *arg, struct arena *arena, struct store_info *out)
{
    struct view *view = acquire_view(arg);
    *out = (struct store_info){ .component = STR("store"),
                                .has_store = true,
                                .strips_replicas = true,
                                .mint = INT64_MAX,
                                .maxt = INT64_MIN,
                                .is_unready = !view,
                                .spans = arena_alloc_array(arena, view ? view->blocks_count : 0,
                                                           sizeof *out->spans) };

    for (size_t i = 0; view && i < view->sets_count; i++) {
        size_t first = out->spans_count;
        struct labels labels = labels_copy(arena, view->sets[i].labels);
        for (size_t k = 0; k < view->sets[i].blocks_count; k++) {
            const struct known_block *block = &view->sets[i].blocks[k];
            add_span(out, first, &(struct store_span){ labels, block->mint, block->maxt });
            out->mint = min_i64(block->mint, out->mint);
            out->maxt = max_i64(block->maxt, out->maxt);
        }
    }
    release_view(view);
}

struct store_source bucket_store_source(struct bucket_store *store)
{
    return (struct store_source){ .open = store_open, .info = store_info, .arg = store };
}

/* ---- creation and destruction ---- */

struct bucket_store *bucket_store_new(const struct bucket_store_options *options)
{
    struct bucket_store *store = MEM_NEW(struct bucket_store);
    store->options = *options;
    buf_str(&store->dir, options->dir);
    store->options.dir = buf_view(&store->dir);
    arena_init(&store->owner_arena, ARENA_NO_LIMIT);
    mutex_init(&store->lock);
    metric_stats_init(descs, ARRAY_LEN(descs), &store->stats);
    if (options->registry)
        metric_registry_add(options->registry, descs, ARRAY_LEN(descs), &store->stats, NULL, NULL);
    return store;
}

void bucket_store_free(struct bucket_store *store)
{
    if (!store)
        return;
    store->closing = true;
    release_view(store->view);
    free_retired(store);
    bucket_blocks_deinit(&store->all);
    metric_stats_deinit(descs, ARRAY_LEN(descs), &store->stats);
    buf_deinit(&store->dir);
    arena_deinit(&store->owner_arena);
    mutex_deinit(&store->lock);
    mem_free(store);
}
