/* Keeps one pool of targets per job. A sync relabels and validates every discovered target. If its
 * hash matches an active target, that target keeps running; otherwise a new one starts. Active
 * targets without a match are stopped.
 *
 * - P1: Each hash occurs once in the active list. A duplicate target keeps its last position, as in
 *   Prometheus.
 * - P2: The lists are swapped under the lock, and callbacks run outside it. Stops come first, so
 *   that a flapping target's old scrape ends before the new one starts.
 * - P3: In Kubernetes every job sees all pods and keeps only a few. A group whose targets were all
 *   dropped is not relabeled again until the group or the job changes. */
#include "scrape/scrape.h"

#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "scrape/cache_int.h"
#include "scrape/job_int.h"

struct pool {
    struct scrape_job *job;
    const struct target_set *set;
    bool *all_dropped; /* One flag for each group of the set (P3). */
    struct pool_target *active;
    size_t active_count;
    struct target_position *dropped;
    size_t dropped_count, dropped_total;
    bool gone;
};
struct scrape_pools {
    struct scrape_pools_options o;

    /* Protects the pools and their lists against readers. It is acquired before a target's lock. */
    struct mutex lock;
    struct pool **v; /* Sorted by name. */
    size_t n;
};

struct scrape_pools *scrape_pools_new(const struct scrape_pools_options *options)
{
    struct scrape_pools *p = MEM_NEW(struct scrape_pools);
    p->o = *options;
    mutex_init(&p->lock);
    return p;
}

static void pool_free(struct pool *pool)
{
    for (size_t i = 0; i < pool->active_count; i++)
        target_release(pool->active[i].target);
    mem_free(pool->active);
    mem_free(pool->dropped);
    mem_free(pool->all_dropped);
    target_set_release(pool->set);
    scrape_job_release(pool->job);
    mem_free(pool);
}

void scrape_pools_free(struct scrape_pools *p)
{
    if (!p)
        return;
    for (size_t i = 0; i < p->n; i++)
        pool_free(p->v[i]);
    mem_free(p->v);
    mutex_deinit(&p->lock);
    mem_free(p);
}

static struct str pool_name(const struct pool *pool)
{
    return pool->job->config->job_name;
}

/* ---- Syncing targets ---- */

struct sync {
    const struct scrape_config *config;
    struct map64 old;       /* Maps a hash to its struct pool_target in the running list. */
    struct map64 positions; /* Maps a hash to 1 + its index in active. */
    struct pool_target *active;
    size_t active_count, active_capacity;
    struct target_position *dropped;
    size_t dropped_count, dropped_capacity, dropped_total;
    size_t failed;
    struct arena memory; /* Scratch memory for one target. */
};

static void add_target(struct sync *s, struct labels ls, struct target_position position)
{
    uint64_t hash = target_hash(s->config, ls, &s->memory);
    uintptr_t existing = (uintptr_t)map64_get(&s->positions, hash);
    if (existing) {
        s->active[existing - 1].position = position;
        return;
    }

    struct pool_target *running = map64_get(&s->old, hash);
    struct target *t = running ? target_retain(running->target) : target_new(s->config, ls);
    ASSERT(t->hash == hash); /* P1 */
    MEM_RESERVE(s->active, s->active_capacity, s->active_count + 1);
    s->active[s->active_count++] = (struct pool_target){ t, position };
    map64_put(&s->positions, hash, (void *)(uintptr_t)s->active_count);
}

static void drop_target(struct sync *s, struct target_position position)
{
    uint64_t limit = s->config->limits.keep_dropped_targets;
    s->dropped_total++;
    if (limit && s->dropped_count >= limit)
        return;
    MEM_RESERVE(s->dropped, s->dropped_capacity, s->dropped_count + 1);
    s->dropped[s->dropped_count++] = position;
}

static void sync_target(struct sync *s, const struct target_set *set,
                        struct target_position position)
{
    const struct target_group *g = set->groups[position.group];
    struct labels ls;
    struct err err = { 0 };
    bool dropped;

    arena_reset(&s->memory);
    struct labels discovered = target_discovered(s->config, g, position.at, &s->memory);
    if (!target_labels(s->config, discovered, &s->memory, &ls, &dropped, &err)) {
        s->failed++;
        err_wrap(&err, "instance %u in group %.*s", position.at, STR_ARG(g->source));
        log_error("Failed to create scrape target from discovered labels",
                  LOG_STR("scrape_pool", s->config->job_name), LOG_ERR(&err));
    } else if (dropped) {
        drop_target(s, position);
    } else {
        add_target(s, ls, position);
    }
}

static void sync_groups(struct sync *s, struct pool *pool, const struct target_set *set,
                        bool job_changed)
{
    /* P3: groups are keyed by address, which is safe because the old set still holds them. */
    struct map64 unwanted = { 0 };
    for (size_t g = 0; pool->set && !job_changed && g < pool->set->groups_count; g++)
        if (pool->all_dropped[g])
            map64_put(&unwanted, (uintptr_t)pool->set->groups[g], pool);

    pool->all_dropped =
        mem_realloc_array(pool->all_dropped, set->groups_count, sizeof *pool->all_dropped);
    for (size_t g = 0; g < set->groups_count; g++) {
        const size_t n = set->groups[g]->targets_count, dropped_before = s->dropped_total;
        const bool known = map64_get(&unwanted, (uintptr_t)set->groups[g]) != NULL;
        for (struct target_position position = { u32_from_size(g), 0 }; position.at < n;
             position.at++) {
            if (known)
                drop_target(s, position);
            else
                sync_target(s, set, position);
        }
        pool->all_dropped[g] = s->dropped_total - dropped_before == n;
    }
    map64_deinit(&unwanted);
}

static void check_target_limit(struct scrape_pools *p, const struct pool *pool)
{
    uint64_t limit = pool->job->config->limits.targets;
    struct buf why = { 0 };
    if (limit && pool->active_count > limit) {
        counter_add_shared(&p->o.stats->exceeded_target_limit, 1);
        buf_printf(&why, "target_limit exceeded (number of targets: %zu, limit: %llu)",
                   pool->active_count, (unsigned long long)limit);
    }
    for (size_t i = 0; i < pool->active_count; i++)
        target_force_error(pool->active[i].target, buf_view(&why));
    buf_deinit(&why);
}

static void count_sync(struct scrape_pools *p, const struct pool *pool, size_t failed,
                       struct stopwatch watch)
{
    const struct str name = pool_name(pool);
    struct scrape_stats *st = p->o.stats;
    gauge_set(metric_vec_gauge(st->targets, &name), (double)pool->active_count);
    gauge_set(metric_vec_gauge(st->target_limit, &name), (double)pool->job->config->limits.targets);
    counter_add(metric_vec_counter(st->syncs, &name), 1);
    counter_add(metric_vec_counter(st->sync_failed, &name), failed);
    histogram_observe(metric_vec_histogram(st->sync_length, &name), stopwatch_seconds(watch));
}

/* Makes set the pool's target set, and starts, changes and stops targets accordingly. before is the
 * job's previous configuration if it has changed, otherwise NULL. */
static void sync_pool(struct scrape_pools *p, struct pool *pool, const struct target_set *set,
                      const struct scrape_config *before)
{
    struct stopwatch watch = stopwatch_start();
    struct sync s = { .config = pool->job->config };
    arena_init(&s.memory, ARENA_NO_LIMIT);

    for (size_t i = 0; i < pool->active_count; i++)
        map64_put(&s.old, pool->active[i].target->hash, &pool->active[i]);
    if (set)
        sync_groups(&s, pool, set, before != NULL);
    ASSERT(s.old.count == pool->active_count && s.positions.count == s.active_count); /* P1 */
    ASSERT(s.dropped_count <= s.dropped_total);

    struct pool_target *old = pool->active;
    struct target_position *old_dropped = pool->dropped;
    size_t old_count = pool->active_count;
    mutex_lock(&p->lock);
    pool->set = set;
    pool->active = s.active;
    pool->active_count = s.active_count;
    pool->dropped = s.dropped;
    pool->dropped_count = s.dropped_count;
    pool->dropped_total = s.dropped_total;
    mutex_unlock(&p->lock);

    for (size_t i = 0; i < old_count; i++) {
        if (!map64_get(&s.positions, old[i].target->hash))
            p->o.stop(p->o.arg, old[i].target, true);
    }

    check_target_limit(p, pool);
    bool keep = before && job_gives_same_series(before, s.config);
    for (size_t i = 0; i < s.active_count; i++) {
        if (!map64_get(&s.old, s.active[i].target->hash))
            p->o.start(p->o.arg, s.active[i].target, pool->job);
        else if (before)
            p->o.change(p->o.arg, s.active[i].target, pool->job, keep);
    }

    for (size_t i = 0; i < old_count; i++)
        target_release(old[i].target);
    count_sync(p, pool, s.failed, watch);
    mem_free(old);
    mem_free(old_dropped);
    map64_deinit(&s.old);
    map64_deinit(&s.positions);
    arena_deinit(&s.memory);
}

/* ---- Jobs ---- */

static struct pool *find_pool(const struct scrape_pools *p, struct str name)
{
    for (size_t i = 0; i < p->n; i++) {
        if (str_eq(pool_name(p->v[i]), name))
            return p->v[i];
    }
    return NULL;
}

static void remove_metrics(struct scrape_pools *p, struct str name)
{
    struct scrape_stats *st = p->o.stats;
    struct metric_vec *const vecs[] = { st->targets,     st->target_limit, st->syncs,
                                        st->sync_failed, st->sync_length,  st->left_out };
    for (size_t i = 0; i < ARRAY_LEN(vecs); i++)
        metric_vec_remove(vecs[i], &name);
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(pool_name(*(struct pool *const *)a), pool_name(*(struct pool *const *)b));
}

void scrape_pools_apply(struct scrape_pools *p, struct scrape_job *const *jobs, size_t n)
{
    struct pool **now = mem_alloc_array(n, sizeof(struct pool *)), **old = p->v;
    struct scrape_job **before = mem_alloc_array(n, sizeof(struct scrape_job *));
    size_t old_count = p->n;
    for (size_t i = 0; i < old_count; i++)
        old[i]->gone = true;

    mutex_lock(&p->lock);
    for (size_t i = 0; i < n; i++) {
        now[i] = find_pool(p, jobs[i]->config->job_name);
        if (now[i]) {
            before[i] = now[i]->job;
        } else {
            now[i] = MEM_NEW(struct pool);
            counter_add_shared(&p->o.stats->pools, 1);
        }
        now[i]->gone = false;
    }
    for (size_t i = 0; i < n; i++)
        /* This must follow the last lookup, because a pool gets its name from its job. */
        now[i]->job = jobs[i];
    p->v = mem_dup(now, n * sizeof(struct pool *));
    p->n = n;
    mem_sort(p->v, n, sizeof(struct pool *), by_name);
    mutex_unlock(&p->lock);

    for (size_t i = 0; i < old_count; i++) {
        if (!old[i]->gone)
            continue;
        for (size_t k = 0; k < old[i]->active_count; k++)
            /* As in Prometheus, a job that a reload removes gets no staleness markers. */
            p->o.stop(p->o.arg, old[i]->active[k].target, false);
        remove_metrics(p, pool_name(old[i]));
        pool_free(old[i]);
    }

    for (size_t i = 0; i < n; i++) {
        if (!before[i])
            continue;
        counter_add_shared(&p->o.stats->pool_reloads, 1);
        sync_pool(p, now[i], now[i]->set, before[i]->config);
        scrape_job_release(before[i]);
    }

    mem_free(now);
    mem_free(before);
    mem_free(old);
}

void scrape_pools_update(struct scrape_pools *p, struct str job, const struct target_set *set)
{
    struct pool *pool = find_pool(p, job);
    if (!pool)
        return;
    const struct target_set *old = pool->set;
    sync_pool(p, pool, target_set_retain(set), NULL);
    target_set_release(old);
}

/* ---- Reading ---- */

void scrape_pools_read(struct scrape_pools *p, scrape_pool_visit *visit, void *arg)
{
    mutex_lock(&p->lock);
    for (size_t i = 0; i < p->n; i++) {
        const struct pool *pool = p->v[i];
        const struct scrape_pool_view view = {
            .name = pool_name(pool),
            .config = pool->job->config,
            .set = pool->set,
            .active = pool->active,
            .active_count = pool->active_count,
            .dropped = pool->dropped,
            .dropped_count = pool->dropped_count,
            .dropped_total = pool->dropped_total,
        };
        visit(arg, &view);
    }
    mutex_unlock(&p->lock);
}

void target_metadata_read(struct target *t, struct str only, target_metadata_visit *visit,
                          void *arg)
{
    mutex_lock(&t->lock); /* The cache is detached only under this lock. */
    if (t->cache)
        cache_read_metadata(t->cache, only, visit, arg);
    mutex_unlock(&t->lock);
}

struct metadata_size {
    double entries, bytes;
};

static void add_size(void *arg, const struct target_metadata *m)
{
    struct metadata_size *size = arg;
    size->entries++;
    size->bytes += (double)(series_type_text(m->type).n + m->help.n + m->unit.n);
}

static void collect_pool(void *arg, const struct scrape_pool_view *v)
{
    struct scrape_stats *st = arg;
    struct metadata_size size = { 0 };
    for (size_t i = 0; i < v->active_count; i++)
        target_metadata_read(v->active[i].target, STR_EMPTY, add_size, &size);
    gauge_set(metric_vec_gauge(st->metadata_entries, &v->name), size.entries);
    gauge_set(metric_vec_gauge(st->metadata_bytes, &v->name), size.bytes);
}

void scrape_pools_collect(struct scrape_pools *p, struct scrape_stats *stats)
{
    metric_vec_clear(stats->metadata_entries);
    metric_vec_clear(stats->metadata_bytes);
    scrape_pools_read(p, collect_pool, stats);
}
