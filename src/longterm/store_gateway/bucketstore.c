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
#include "longterm/store_gateway/block_cache_int.h"
#include "longterm/store_gateway/block_set.h"

#define CACHE_BYTES_DEFAULT ((uint64_t)10 << 30)

struct block_entry { /* A block, shared by all views that contain it. */
    struct bucket_store *store;
    struct block_entry *next; /* Links blocks that are in no view but still have readers. */
    struct ulid ulid;
    _Atomic uint32_t count;
    struct mutex lock; /* Protects `fetched`. Rank: 40. */
    struct cached_block *fetched;

    /* The block was downloaded again since the last sync. Further attempts wait, because the copy
     * in the bucket may be corrupt. */
    _Atomic bool fetched_again;

    /* The sequence number of the last use, or 0 if the block is not open. */
    _Atomic uint64_t used;

    /* The size of an index left by an earlier process, until the block is opened. */
    _Atomic uint64_t left_bytes;
};
struct label_set {
    struct labels labels;
    struct known_block *v;
    size_t n;
};
struct view {
    _Atomic uint32_t count;
    struct arena arena;
    struct block_filter filter; /* The filter as of the sync. */
    struct block_entry **blocks;
    size_t blocks_count;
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
    struct bucket_store_options o;
    struct buf dir;
    struct bucket_blocks all; /* Used only by the sync. */
    struct mutex lock;        /* Protects `view` and `dying`. Rank: 30. */
    struct view *view;
    struct block_entry *dying;
    bool closing; /* The store is being freed, and cached files are kept for the next process. */
    _Atomic uint64_t use_counter;
    struct store_stats stats;
};

/* ---- blocks ---- */

static void remove_below(const struct bucket_store *s, const struct ulid *u, const char *name)
{
    struct err ignored;
    (void)!fs_remove_tree(s->o.fs, PATH("%.*s/%s%s", STR_ARG(s->o.dir), u->text, name), &ignored);
}

/* Deletes the index that an earlier process left, and returns its size. */
static uint64_t drop_left(struct block_entry *h)
{
    if (atomic_load(&h->left_bytes) == 0)
        return 0;
    mutex_lock(&h->lock);
    const uint64_t n = atomic_exchange(&h->left_bytes, 0);
    if (n)
        remove_below(h->store, &h->ulid, "");
    mutex_unlock(&h->lock);
    return n;
}

static void free_entry(struct block_entry *h)
{
    if (!h->store->closing)
        drop_left(h);
    cached_block_close(h->fetched, !h->store->closing);
    mutex_deinit(&h->lock);
    mem_free(h);
}

static bool has_readers(const struct block_entry *h)
{
    return h->fetched && atomic_load(&h->fetched->block->count) > 1;
}

static void release_entry(struct block_entry *h)
{
    struct bucket_store *s = h->store;
    if (atomic_fetch_sub(&h->count, 1) != 1)
        return;
    counter_add_shared(&s->stats.dropped, 1);
    if (!has_readers(h)) {
        free_entry(h);
        return;
    }

    mutex_lock(&s->lock);
    h->next = s->dying;
    s->dying = h;
    mutex_unlock(&s->lock);
}

static void sweep(struct bucket_store *s)
{
    mutex_lock(&s->lock);
    for (struct block_entry **at = &s->dying, *h; (h = *at) != NULL;) {
        if (has_readers(h)) {
            at = &h->next;
        } else {
            *at = h->next;
            free_entry(h);
        }
    }
    mutex_unlock(&s->lock);
}

static struct block_entry *find_entry(const struct view *v, const struct ulid *u)
{
    for (size_t i = 0; v && i < v->blocks_count; i++)
        if (ulid_eq(&v->blocks[i]->ulid, u))
            return v->blocks[i];
    return NULL;
}

static struct block_entry *retain_entry(struct bucket_store *s, const struct view *old,
                                        const struct ulid *u)
{
    struct block_entry *h = find_entry(old, u);
    if (h) {
        atomic_fetch_add(&h->count, 1);
        atomic_store(&h->fetched_again, false);
        return h;
    }

    h = MEM_NEW(struct block_entry);
    h->store = s;
    h->ulid = *u;
    atomic_store(&h->count, 1);
    mutex_init(&h->lock);
    return h;
}

/* Closes and deletes the cached block. The caller holds its lock, and there are no readers. */
static void drop_fetched(struct block_entry *h)
{
    cached_block_close(h->fetched, true);
    h->fetched = NULL;
    atomic_store(&h->used, 0);
}

/* Opens the block if necessary and returns a new reference, or NULL on failure. */
static struct block *open_entry(struct bucket_store *s, struct block_entry *h, struct err *err)
{
    struct block *b = NULL;
    mutex_lock(&h->lock);
    if (h->fetched && atomic_load(&h->fetched->block->corrupt) && !has_readers(h) &&
        !atomic_exchange(&h->fetched_again, true))
        drop_fetched(h);

    if (!h->fetched) {
        atomic_store(&h->left_bytes, 0);
        counter_add_shared(&s->stats.loads, 1);
        h->fetched = cached_block_open(s->o.bucket, s->o.fs, buf_view(&s->dir), &h->ulid, err);
        if (!h->fetched)
            counter_add_shared(&s->stats.load_failures, 1);
    }

    if (h->fetched) {
        b = block_retain(h->fetched->block);
        atomic_store(&h->used, atomic_fetch_add(&s->use_counter, 1) + 1);
    }
    mutex_unlock(&h->lock);
    return b;
}

/* Evicts the block if it is open and has no readers, and returns whether it did. */
static bool evict_entry(struct block_entry *h)
{
    mutex_lock(&h->lock);
    bool idle = h->fetched && atomic_load(&h->fetched->block->count) == 1;
    if (idle)
        drop_fetched(h);
    mutex_unlock(&h->lock);
    return idle;
}

/* ---- views ---- */

static struct view *acquire_view(struct bucket_store *s)
{
    mutex_lock(&s->lock);
    struct view *v = s->view;
    if (v)
        atomic_fetch_add(&v->count, 1);
    mutex_unlock(&s->lock);
    return v;
}

static void release_view(struct view *v)
{
    if (!v || atomic_fetch_sub(&v->count, 1) != 1)
        return;
    for (size_t i = 0; i < v->blocks_count; i++)
        release_entry(v->blocks[i]);
    arena_deinit(&v->arena);
    mem_free(v);
}

static uint64_t bytes_of(struct block_entry *h)
{
    if (atomic_load(&h->used) == 0) /* Avoid the lock, which may be held for a whole download. */
        return atomic_load(&h->left_bytes);
    mutex_lock(&h->lock);
    uint64_t n = h->fetched ? atomic_load(&h->fetched->bytes) : 0;
    mutex_unlock(&h->lock);
    return n;
}

/* Evicts idle blocks, least recently used first, until the cache is within its limit. */
static void make_room(struct bucket_store *s, struct view *v)
{
    uint64_t bytes = 0, max = s->o.dir_bytes_max ? s->o.dir_bytes_max : CACHE_BYTES_DEFAULT;
    for (size_t i = 0; i < v->blocks_count; i++)
        bytes += bytes_of(v->blocks[i]);
    for (size_t i = 0; i < v->blocks_count && bytes > max; i++)
        bytes -= drop_left(v->blocks[i]);

    for (uint64_t newer_than = 0; bytes > max;) {
        struct block_entry *oldest = NULL;
        for (size_t i = 0; i < v->blocks_count; i++) {
            uint64_t used = atomic_load(&v->blocks[i]->used);
            if (used > newer_than && (!oldest || used < atomic_load(&oldest->used)))
                oldest = v->blocks[i];
        }
        if (!oldest)
            return;
        newer_than = atomic_load(&oldest->used);
        uint64_t own = bytes_of(oldest);
        if (evict_entry(oldest))
            bytes -= own < bytes ? own : bytes;
    }
}

static struct view *build_view(struct bucket_store *s, const struct view *old, wall_ms now)
{
    struct view *v = MEM_NEW(struct view);
    struct bucket_block **accepted = mem_alloc_array(s->all.n, sizeof *accepted);
    struct block_groups groups = { 0 };
    size_t n = 0;
    atomic_store(&v->count, 1);
    arena_init(&v->arena, ARENA_NO_LIMIT);
    v->filter = block_filter_at(&s->o.filter, now);

    for (size_t i = 0; i < s->all.n; i++)
        if (block_filter_accepts(&s->o.filter, s->all.v[i], now))
            accepted[n++] = s->all.v[i];
    block_groups_build(&groups, accepted, n, &(struct str_list){ 0 });

    v->blocks = arena_alloc_array(&v->arena, n, sizeof *v->blocks);
    v->sets = arena_alloc_array(&v->arena, groups.n, sizeof *v->sets);

    /* Groups with equal labels and different resolutions form one label set. */
    for (size_t g = 0; g < groups.n; g++) {
        struct label_set *set = v->sets;
        while (set < v->sets + v->sets_count && !labels_eq(set->labels, groups.v[g].labels))
            set++;
        if (set == v->sets + v->sets_count) {
            *set = (struct label_set){ .labels = labels_copy(&v->arena, groups.v[g].labels),
                                       .v = arena_alloc_array(&v->arena, n, sizeof *set->v) };
            v->sets_count++;
        }
        for (size_t i = 0; i < groups.v[g].n; i++) {
            const struct bucket_block *b = groups.v[g].v[i];
            if (block_group_covers(&groups.v[g], b))
                continue;
            set->v[set->n++] = (struct known_block){ b->meta.mint, b->meta.maxt,
                                                     b->thanos.resolution_ms, v->blocks_count };
            v->blocks[v->blocks_count++] = retain_entry(s, old, &b->ulid);
        }
    }

    for (size_t i = 0; i < v->sets_count; i++)
        choose_sort(v->sets[i].v, v->sets[i].n);
    block_groups_deinit(&groups);
    mem_free(accepted);
    return v;
}

/* Deletes the files of an earlier process, except for the indexes of served blocks. */
static void clean_cache_dir(struct bucket_store *s, const struct view *v)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct err ignored;
    bool ok = s->o.fs->list(s->o.fs, s->o.dir, &names, &ignored);
    for (rest = buf_view(&names); ok && names_next(&rest, &name);) {
        struct fs_stat st;
        struct ulid u;
        if (!ulid_parse(name, &u))
            continue;

        struct block_entry *h = find_entry(v, &u);
        const bool stays =
            h && s->o.fs->stat(s->o.fs, PATH("%.*s/%s/" NAME_INDEX, STR_ARG(s->o.dir), u.text), &st,
                               &ignored);
        if (stays)
            atomic_store(&h->left_bytes, st.size_bytes);
        remove_below(s, &u, stays ? "/" NAME_CHUNKS : "");
    }
    buf_deinit(&names);
}

bool bucket_store_sync(struct bucket_store *s, wall_ms now, struct err *err)
{
    if (!bucket_blocks_sync(&s->all, s->o.bucket, s->o.parallel, s->o.parallel_arg, err))
        return false;

    struct view *old = acquire_view(s), *fresh = build_view(s, old, now);
    if (!old)
        clean_cache_dir(s, fresh);
    gauge_set(&s->stats.loaded, (double)fresh->blocks_count);
    make_room(s, fresh);

    mutex_lock(&s->lock);
    struct view *was = s->view;
    s->view = fresh;
    mutex_unlock(&s->lock);

    release_view(was);
    release_view(old);
    sweep(s);
    return true;
}

/* ---- requests ---- */

static size_t choose(const struct label_set *set, const struct store_request *q,
                     const struct known_block **out)
{
    size_t n = 0;
    if (q->kind == STORE_METHOD_SERIES)
        return choose_blocks(set->v, set->n, q->mint, q->maxt, q->resolution_ms, out);

    /* Label names and values are read from blocks of every resolution. */
    for (size_t i = 0; i < set->n; i++)
        if (set->v[i].mint <= q->maxt && set->v[i].maxt > q->mint)
            out[n++] = &set->v[i];
    return n;
}

/* Returns false if the external labels alone rule out a match. */
static bool may_match(const struct label_set *set, const struct matchers *ms)
{
    for (size_t i = 0; i < ms->n; i++)
        if (labels_has(set->labels, ms->v[i].name) &&
            !matcher_matches_value(&ms->v[i], labels_get(set->labels, ms->v[i].name)))
            return false;
    return true;
}

struct wanted {
    struct labels external;
    int64_t resolution_ms;
    struct block_entry *held;
    struct block *block; /* A reference, or NULL with the reason in `err`. */
    struct err err;
};
struct opening {
    struct bucket_store *store;
    struct wanted *v;
    size_t n;
};

static void open_one(void *job, size_t i)
{
    const struct opening *o = job;
    o->v[i].block = open_entry(o->store, o->v[i].held, &o->v[i].err);
}

/* Opens the blocks, in parallel if more than one must be downloaded. */
static void open_all(struct opening *o)
{
    const struct bucket_store_options *s = &o->store->o;
    size_t fresh = 0;
    for (size_t i = 0; i < o->n; i++)
        fresh += atomic_load(&o->v[i].held->used) == 0;
    if (fresh > 1 && s->parallel)
        s->parallel(s->parallel_arg, o->n, open_one, o);
    else
        for (size_t i = 0; i < o->n; i++)
            open_one(o, i);
}

/* Adds an opened block to the parts, or a warning for a failed one. Fails if the block failed and
 * partial responses are disabled. */
static bool add_part(struct arena *a, const struct store_request *q, const struct wanted *w,
                     struct store_part *parts, size_t *n, struct strs *warnings, struct err *err)
{
    if (w->block) {
        struct querier *querier = block_querier(w->block, a, q->mint, q->maxt);
        if (q->borrows_labels)
            block_querier_reuse_labels(querier);
        parts[(*n)++] =
            (struct store_part){ labels_copy(a, w->external), querier, w->resolution_ms };
        block_release(w->block); /* the querier has its own reference */
        return true;
    }

    log_warn("Failed to open block from the bucket", LOG_CSTR("block", w->held->ulid.text),
             LOG_ERR(&w->err));
    warnings->v[warnings->n++] = arena_printf(a, "block %s: %s", w->held->ulid.text, w->err.text);
    if (q->abort)
        *err = w->err;
    return !q->abort;
}

static bool store_open(void *arg, struct arena *a, const struct store_request *q,
                       struct store_part **parts, size_t *n, struct strs *warnings, struct err *err)
{
    struct bucket_store *s = arg;
    struct view *v = acquire_view(s);
    bool ok = true;
    if (!v)
        return err_set(err, ERR_UNAVAILABLE, "the blocks of the bucket are not known yet");

    struct store_request within = *q;
    within.mint = q->mint > v->filter.mint ? q->mint : v->filter.mint;
    within.maxt = q->maxt < v->filter.maxt ? q->maxt : v->filter.maxt;
    struct opening o = { .store = s, .v = arena_alloc_array(a, v->blocks_count, sizeof *o.v) };
    const struct known_block **chosen =
        arena_alloc_array(a, v->blocks_count, sizeof(struct known_block *));
    for (size_t i = 0; i < v->sets_count; i++) {
        size_t count =
            may_match(&v->sets[i], &q->matchers) ? choose(&v->sets[i], &within, chosen) : 0;
        for (size_t k = 0; k < count; k++)
            o.v[o.n++] = (struct wanted){ .external = v->sets[i].labels,
                                          .resolution_ms = chosen[k]->resolution_ms,
                                          .held = v->blocks[chosen[k]->index] };
    }

    open_all(&o);
    make_room(s, v);
    *parts = arena_alloc_array(a, o.n, sizeof **parts);
    warnings->v = arena_alloc_array(a, o.n, sizeof *warnings->v);
    *n = 0;
    for (size_t i = 0; i < o.n; i++)
        ok = add_part(a, &within, &o.v[i], *parts, n, warnings, err) && ok;
    release_view(v);
    return ok;
}

static void add_span(struct store_info *out, size_t first, const struct store_span *span)
{
    for (size_t i = first; i < out->spans_count; i++) {
        struct store_span *x = &out->spans[i];
        if (span->mint >= x->maxt || span->maxt <= x->mint)
            continue;
        x->mint = span->mint < x->mint ? span->mint : x->mint;
        x->maxt = span->maxt > x->maxt ? span->maxt : x->maxt;
        return;
    }
    out->spans[out->spans_count++] = *span;
}

static void store_info(void *arg, struct arena *a, struct store_info *out)
{
    struct view *v = acquire_view(arg);
    *out = (struct store_info){ .component = STR("store"),
                                .has_store = true,
                                .strips_replicas = true,
                                .mint = INT64_MAX,
                                .maxt = INT64_MIN,
                                .is_unready = !v,
                                .spans = arena_alloc_array(a, v ? v->blocks_count : 0,
                                                           sizeof *out->spans) };

    for (size_t i = 0; v && i < v->sets_count; i++) {
        size_t first = out->spans_count;
        struct labels labels = labels_copy(a, v->sets[i].labels);
        for (size_t k = 0; k < v->sets[i].n; k++) {
            const struct known_block *b = &v->sets[i].v[k];
            add_span(out, first, &(struct store_span){ labels, b->mint, b->maxt });
            out->mint = b->mint < out->mint ? b->mint : out->mint;
            out->maxt = b->maxt > out->maxt ? b->maxt : out->maxt;
        }
    }
    release_view(v);
}

struct store_source bucket_store_source(struct bucket_store *s)
{
    return (struct store_source){ .open = store_open, .info = store_info, .arg = s };
}

/* ---- creation and destruction ---- */

struct bucket_store *bucket_store_new(const struct bucket_store_options *o)
{
    struct bucket_store *s = MEM_NEW(struct bucket_store);
    s->o = *o;
    buf_str(&s->dir, o->dir);
    s->o.dir = buf_view(&s->dir);
    mutex_init(&s->lock);
    metric_stats_init(descs, ARRAY_LEN(descs), &s->stats);
    if (o->registry)
        metric_registry_add(o->registry, descs, ARRAY_LEN(descs), &s->stats, NULL, NULL);
    return s;
}

void bucket_store_free(struct bucket_store *s)
{
    if (!s)
        return;
    s->closing = true;
    release_view(s->view);
    sweep(s);
    bucket_blocks_deinit(&s->all);
    metric_stats_deinit(descs, ARRAY_LEN(descs), &s->stats);
    buf_deinit(&s->dir);
    mutex_deinit(&s->lock);
    mem_free(s);
}
