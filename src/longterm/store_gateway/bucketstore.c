/* BS1  What is known of the bucket is an immutable view, counted: a question reads one, a sync makes the next.
 * BS2  A block is opened by the first question that wants it, while others that want it wait. It is closed only when nobody reads it:
 *      its own count says so, and is looked at with the lock that openers take. */
#include "longterm/store_gateway/bucketstore.h"

#include "base/log.h"
#include "base/mem.h"
#include "longterm/store_gateway/block_cache_int.h"
#include "longterm/store_gateway/block_set.h"

#define FOLDER_BYTES_DEFAULT ((uint64_t)10 << 30)

struct held { /* a block, whichever views have it */
    struct bucket_store *store;
    struct held *next; /* of those that are read still, though no view has them */
    struct ulid ulid;
    _Atomic uint32_t count;
    struct lock lock; /* guards fetched. Rank: 40 */
    struct fetched *fetched;
    _Atomic bool fetched_again; /* since the last sync: the damage may be the bucket's own */
    _Atomic uint64_t used;      /* turn of the last question; 0: it is not open */
    _Atomic uint64_t
        left_bytes; /* of its index, which an earlier process left, until it is opened */
};
struct label_set {
    struct labels labels;
    struct known_block *v;
    size_t n;
};
struct view {
    _Atomic uint32_t count;
    struct arena arena;
    struct block_filter filter; /* as of its sync */
    struct held **blocks;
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
    struct buf folder;
    struct bucket_blocks all; /* of sync */
    struct lock lock;         /* guards view and dying. Rank: 30 */
    struct view *view;
    struct held *dying;
    bool closing; /* what is in the folder stays for the next process */
    _Atomic uint64_t turn;
    struct store_stats stats;
};

/* ---- blocks ---- */

static void remove_below(const struct bucket_store *s, const struct ulid *u, const char *name)
{
    struct err ignored;
    (void)!fs_remove_tree(s->o.fs, PATH("%.*s/%s%s", STR_ARG(s->o.folder), u->text, name),
                          &ignored);
}

/* Returns how many bytes it was. */
static uint64_t drop_left(struct held *h)
{
    if (atomic_load(&h->left_bytes) == 0)
        return 0;
    lock_take(&h->lock);
    const uint64_t n = atomic_exchange(&h->left_bytes, 0);
    if (n)
        remove_below(h->store, &h->ulid, "");
    lock_give(&h->lock);
    return n;
}

static void free_held(struct held *h)
{
    if (!h->store->closing)
        drop_left(h);
    fetched_close(h->fetched, !h->store->closing);
    lock_deinit(&h->lock);
    mem_free(h);
}

static bool is_read(const struct held *h)
{
    return h->fetched && atomic_load(&h->fetched->block->count) > 1;
}

static void let_go(struct held *h)
{
    struct bucket_store *s = h->store;
    if (atomic_fetch_sub(&h->count, 1) != 1)
        return;
    counter_add_shared(&s->stats.dropped, 1);
    if (!is_read(h)) {
        free_held(h);
        return;
    }
    lock_take(&s->lock);
    h->next = s->dying;
    s->dying = h;
    lock_give(&s->lock);
}

static void sweep(struct bucket_store *s)
{
    lock_take(&s->lock);
    for (struct held **at = &s->dying, *h; (h = *at) != NULL;) {
        if (is_read(h)) {
            at = &h->next;
        } else {
            *at = h->next;
            free_held(h);
        }
    }
    lock_give(&s->lock);
}

static struct held *find_held(const struct view *v, const struct ulid *u)
{
    for (size_t i = 0; v && i < v->blocks_count; i++)
        if (ulid_eq(&v->blocks[i]->ulid, u))
            return v->blocks[i];
    return NULL;
}

static struct held *hold(struct bucket_store *s, const struct view *old, const struct ulid *u)
{
    struct held *h = find_held(old, u);
    if (h) {
        atomic_fetch_add(&h->count, 1);
        atomic_store(&h->fetched_again, false);
        return h;
    }
    h = MEM_NEW(struct held);
    h->store = s;
    h->ulid = *u;
    atomic_store(&h->count, 1);
    lock_init(&h->lock);
    return h;
}

/* With its lock; nobody reads it. */
static void drop_fetched(struct held *h)
{
    fetched_close(h->fetched, true);
    h->fetched = NULL;
    atomic_store(&h->used, 0);
}

/* A reference to the open block. */
static struct block *open_held(struct bucket_store *s, struct held *h, struct err *err)
{
    struct block *b = NULL;
    lock_take(&h->lock);
    if (h->fetched && atomic_load(&h->fetched->block->damaged) && !is_read(h) &&
        !atomic_exchange(&h->fetched_again, true))
        drop_fetched(h);
    if (!h->fetched) {
        atomic_store(&h->left_bytes, 0);
        counter_add_shared(&s->stats.loads, 1);
        h->fetched = fetched_open(s->o.bucket, s->o.fs, buf_view(&s->folder), &h->ulid, err);
        if (!h->fetched)
            counter_add_shared(&s->stats.load_failures, 1);
    }
    if (h->fetched) {
        b = block_retain(h->fetched->block);
        atomic_store(&h->used, atomic_fetch_add(&s->turn, 1) + 1);
    }
    lock_give(&h->lock);
    return b;
}

/* False: somebody reads it. */
static bool close_held(struct held *h)
{
    lock_take(&h->lock);
    bool idle = h->fetched && atomic_load(&h->fetched->block->count) == 1;
    if (idle)
        drop_fetched(h);
    lock_give(&h->lock);
    return idle;
}

/* ---- views ---- */

static struct view *take_view(struct bucket_store *s)
{
    lock_take(&s->lock);
    struct view *v = s->view;
    if (v)
        atomic_fetch_add(&v->count, 1);
    lock_give(&s->lock);
    return v;
}

static void release_view(struct view *v)
{
    if (!v || atomic_fetch_sub(&v->count, 1) != 1)
        return;
    for (size_t i = 0; i < v->blocks_count; i++)
        let_go(v->blocks[i]);
    arena_deinit(&v->arena);
    mem_free(v);
}

static uint64_t bytes_of(struct held *h)
{
    if (atomic_load(&h->used) == 0) /* its lock may be held for a whole download */
        return atomic_load(&h->left_bytes);
    lock_take(&h->lock);
    uint64_t n = h->fetched ? atomic_load(&h->fetched->bytes) : 0;
    lock_give(&h->lock);
    return n;
}

/* Closes blocks that nobody reads, the longest unused first, until the folder is small enough. */
static void make_room(struct bucket_store *s, struct view *v)
{
    uint64_t bytes = 0, max = s->o.folder_bytes_max ? s->o.folder_bytes_max : FOLDER_BYTES_DEFAULT;
    for (size_t i = 0; i < v->blocks_count; i++)
        bytes += bytes_of(v->blocks[i]);
    for (size_t i = 0; i < v->blocks_count && bytes > max; i++)
        bytes -= drop_left(v->blocks[i]);
    for (uint64_t newer_than = 0; bytes > max;) {
        struct held *oldest = NULL;
        for (size_t i = 0; i < v->blocks_count; i++) {
            uint64_t used = atomic_load(&v->blocks[i]->used);
            if (used > newer_than && (!oldest || used < atomic_load(&oldest->used)))
                oldest = v->blocks[i];
        }
        if (!oldest)
            return;
        newer_than = atomic_load(&oldest->used);
        uint64_t own = bytes_of(oldest);
        if (close_held(oldest))
            bytes -= own < bytes ? own : bytes;
    }
}

static struct view *build_view(struct bucket_store *s, const struct view *old, wall_ms now)
{
    struct view *v = MEM_NEW(struct view);
    struct bucket_block **taken = mem_alloc_array(s->all.n, sizeof *taken);
    struct block_groups groups = { 0 };
    size_t n = 0;
    atomic_store(&v->count, 1);
    arena_init(&v->arena, ARENA_NO_LIMIT);
    v->filter = block_filter_at(&s->o.filter, now);
    for (size_t i = 0; i < s->all.n; i++)
        if (block_filter_accepts(&s->o.filter, s->all.v[i], now))
            taken[n++] = s->all.v[i];
    block_groups_build(&groups, taken, n, &(struct str_list){ 0 });
    v->blocks = arena_alloc_array(&v->arena, n, sizeof *v->blocks);
    v->sets = arena_alloc_array(&v->arena, groups.n, sizeof *v->sets);
    for (size_t g = 0; g < groups.n;
         g++) { /* resolutions of equal labels are groups of their own */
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
            v->blocks[v->blocks_count++] = hold(s, old, &b->ulid);
        }
    }
    for (size_t i = 0; i < v->sets_count; i++)
        choose_sort(v->sets[i].v, v->sets[i].n);
    block_groups_deinit(&groups);
    mem_free(taken);
    return v;
}

/* Of what an earlier process left, the indexes of blocks that are served stay. */
static void clean_folder(struct bucket_store *s, const struct view *v)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct err ignored;
    bool ok = s->o.fs->list(s->o.fs, s->o.folder, &names, &ignored);
    for (rest = buf_view(&names); ok && names_next(&rest, &name);) {
        struct fs_stat st;
        struct ulid u;
        if (!ulid_parse(name, &u))
            continue;
        struct held *h = find_held(v, &u);
        const bool stays =
            h && s->o.fs->stat(s->o.fs, PATH("%.*s/%s/" NAME_INDEX, STR_ARG(s->o.folder), u.text),
                               &st, &ignored);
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
    struct view *old = take_view(s), *fresh = build_view(s, old, now);
    if (!old)
        clean_folder(s, fresh);
    gauge_set(&s->stats.loaded, (double)fresh->blocks_count);
    make_room(s, fresh);
    lock_take(&s->lock);
    struct view *was = s->view;
    s->view = fresh;
    lock_give(&s->lock);
    release_view(was);
    release_view(old);
    sweep(s);
    return true;
}

/* ---- questions ---- */

static size_t choose(const struct label_set *set, const struct store_request *q,
                     const struct known_block **out)
{
    size_t n = 0;
    if (q->kind == STORE_ASKS_SERIES)
        return choose_blocks(set->v, set->n, q->mint, q->maxt, q->resolution_ms, out);
    for (size_t i = 0; i < set->n; i++) /* names and values are in any */
        if (set->v[i].mint <= q->maxt && set->v[i].maxt > q->mint)
            out[n++] = &set->v[i];
    return n;
}

/* External labels alone may say that nothing in a set can match. */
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
    struct held *held;
    struct block *block; /* a reference; NULL: err says why not */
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
    o->v[i].block = open_held(o->store, o->v[i].held, &o->v[i].err);
}

/* Those that were never read have to be fetched: not one after the other. */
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

/* False: a block cannot be read, and the answer may not be without it. */
static bool take_part(struct arena *a, const struct store_request *q, const struct wanted *w,
                      struct store_part *parts, size_t *n, struct strs *warnings, struct err *err)
{
    if (w->block) {
        struct querier *querier = block_querier(w->block, a, q->mint, q->maxt);
        if (q->borrows_labels)
            block_querier_lend_labels(querier);
        parts[(*n)++] =
            (struct store_part){ labels_copy(a, w->external), querier, w->resolution_ms };
        block_release(w->block); /* the querier has its own reference */
        return true;
    }
    log_warn("a block of the bucket cannot be read", LOG_CSTR("block", w->held->ulid.text),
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
    struct view *v = take_view(s);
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
        ok = take_part(a, &within, &o.v[i], *parts, n, warnings, err) && ok;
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
    struct view *v = take_view(arg);
    *out = (struct store_info){ .component = STR("store"),
                                .has_store = true,
                                .strips_replicas = true,
                                .mint = INT64_MAX,
                                .maxt = INT64_MIN,
                                .is_starting = !v,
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

/* ---- life ---- */

struct bucket_store *bucket_store_new(const struct bucket_store_options *o)
{
    struct bucket_store *s = MEM_NEW(struct bucket_store);
    s->o = *o;
    buf_str(&s->folder, o->folder);
    s->o.folder = buf_view(&s->folder);
    lock_init(&s->lock);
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
    buf_deinit(&s->folder);
    lock_deinit(&s->lock);
    mem_free(s);
}
