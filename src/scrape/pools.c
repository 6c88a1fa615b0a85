/* One pool a job. A set of groups becomes candidates (labels, relabeling, checks); a candidate whose hash is among the active
 * targets is that target, another is new, and targets that no candidate claimed go.
 *
 * P1  `active` has each hash once; a repeated target counts with its last place, as upstream shows it.
 * P2  The lists are exchanged under the lock; hooks are called outside of it, stops first, so that a flapping target's old
 *     scrape ends before the new one begins.
 * P3  In Kubernetes each job is shown all pods and keeps a few. A group of which the job dropped every target is not relabeled again
 *     until it or the job changes. */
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
    bool *all_dropped; /* by group of the set */
    struct pool_target *active;
    size_t active_count;
    struct target_place *dropped;
    size_t dropped_count, dropped_total;
    bool gone;
};
struct scrape_pools {
    struct scrape_pools_options o;
    struct lock
        lock;        /* guards the pools and their lists against readers; taken before a target's */
    struct pool **v; /* by name */
    size_t n;
};

struct scrape_pools *scrape_pools_new(const struct scrape_pools_options *options)
{
    struct scrape_pools *p = MEM_NEW(struct scrape_pools);
    p->o = *options;
    lock_init(&p->lock);
    return p;
}

static void pool_free(struct pool *l)
{
    for (size_t i = 0; i < l->active_count; i++)
        target_release(l->active[i].target);
    mem_free(l->active);
    mem_free(l->dropped);
    mem_free(l->all_dropped);
    target_set_release(l->set);
    scrape_job_release(l->job);
    mem_free(l);
}

void scrape_pools_free(struct scrape_pools *p)
{
    if (!p)
        return;
    for (size_t i = 0; i < p->n; i++)
        pool_free(p->v[i]);
    mem_free(p->v);
    lock_deinit(&p->lock);
    mem_free(p);
}

static struct str pool_name(const struct pool *l)
{
    return l->job->config->job_name;
}

/* ---- from groups to targets ---- */

struct sync {
    const struct scrape_config *config;
    struct map64 old;    /* hash -> struct pool_target of the running list */
    struct map64 places; /* hash -> 1 + place in `active` */
    struct pool_target *active;
    size_t active_count, active_capacity;
    struct target_place *dropped;
    size_t dropped_count, dropped_capacity, dropped_total;
    size_t failed;
    struct arena memory; /* of one target */
};

static void take_target(struct sync *s, struct labels ls, struct target_place place)
{
    uint64_t hash = target_hash(s->config, ls, &s->memory);
    uintptr_t there = (uintptr_t)map64_get(&s->places, hash);
    if (there) {
        s->active[there - 1].place = place;
        return;
    }
    struct pool_target *running = map64_get(&s->old, hash);
    struct target *t = running ? target_retain(running->target) : target_new(s->config, ls);
    ASSERT(t->hash == hash); /* P1 */
    MEM_RESERVE(s->active, s->active_capacity, s->active_count + 1);
    s->active[s->active_count++] = (struct pool_target){ t, place };
    map64_put(&s->places, hash, (void *)(uintptr_t)s->active_count);
}

static void drop_target(struct sync *s, struct target_place place)
{
    uint64_t most = s->config->limits.keep_dropped_targets;
    s->dropped_total++;
    if (most && s->dropped_count >= most)
        return;
    MEM_RESERVE(s->dropped, s->dropped_capacity, s->dropped_count + 1);
    s->dropped[s->dropped_count++] = place;
}

static void look_at_target(struct sync *s, const struct target_set *set, struct target_place place)
{
    const struct target_group *g = set->groups[place.group];
    struct labels ls;
    struct err err = { 0 };
    bool dropped;
    arena_reset(&s->memory);
    struct labels discovered = target_discovered(s->config, g, place.at, &s->memory);
    if (!target_labels(s->config, discovered, &s->memory, &ls, &dropped, &err)) {
        s->failed++;
        err_wrap(&err, "instance %u in group %.*s", place.at, STR_ARG(g->source));
        log_error("Creating target failed", LOG_STR("scrape_pool", s->config->job_name),
                  LOG_ERR(&err));
    } else if (dropped) {
        drop_target(s, place);
    } else {
        take_target(s, ls, place);
    }
}

static void look_at_groups(struct sync *s, struct pool *l, const struct target_set *set,
                           bool job_changed)
{
    struct map64 unwanted = { 0 }; /* P3, by address: the old set still holds them */
    for (size_t g = 0; l->set && !job_changed && g < l->set->groups_count; g++)
        if (l->all_dropped[g])
            map64_put(&unwanted, (uintptr_t)l->set->groups[g], l);
    l->all_dropped = mem_realloc_array(l->all_dropped, set->groups_count, sizeof *l->all_dropped);
    for (size_t g = 0; g < set->groups_count; g++) {
        const size_t n = set->groups[g]->targets_count, dropped_before = s->dropped_total;
        const bool known = map64_get(&unwanted, (uintptr_t)set->groups[g]) != NULL;
        for (struct target_place place = { u32_from_size(g), 0 }; place.at < n; place.at++) {
            if (known)
                drop_target(s, place);
            else
                look_at_target(s, set, place);
        }
        l->all_dropped[g] = s->dropped_total - dropped_before == n;
    }
    map64_deinit(&unwanted);
}

static void check_target_limit(struct scrape_pools *p, const struct pool *l)
{
    uint64_t most = l->job->config->limits.targets;
    struct buf why = { 0 };
    if (most && l->active_count > most) {
        counter_add_shared(&p->o.stats->exceeded_target_limit, 1);
        buf_printf(&why, "target_limit exceeded (number of targets: %zu, limit: %llu)",
                   l->active_count, (unsigned long long)most);
    }
    for (size_t i = 0; i < l->active_count; i++)
        target_force_error(l->active[i].target, buf_view(&why));
    buf_deinit(&why);
}

static void count_sync(struct scrape_pools *p, const struct pool *l, size_t failed,
                       struct stopwatch watch)
{
    const struct str name = pool_name(l);
    struct scrape_stats *st = p->o.stats;
    gauge_set(metric_vec_gauge(st->targets, &name), (double)l->active_count);
    gauge_set(metric_vec_gauge(st->target_limit, &name), (double)l->job->config->limits.targets);
    counter_add(metric_vec_counter(st->syncs, &name), 1);
    counter_add(metric_vec_counter(st->sync_failed, &name), failed);
    histogram_observe(metric_vec_histogram(st->sync_length, &name), stopwatch_seconds(watch));
}

/* `set` is l's from now on. before: the job as it was for the running targets, if it has changed. */
static void sync_pool(struct scrape_pools *p, struct pool *l, const struct target_set *set,
                      const struct scrape_config *before)
{
    struct stopwatch watch = stopwatch_start();
    struct sync s = { .config = l->job->config };
    arena_init(&s.memory, ARENA_NO_LIMIT);
    for (size_t i = 0; i < l->active_count; i++)
        map64_put(&s.old, l->active[i].target->hash, &l->active[i]);
    if (set)
        look_at_groups(&s, l, set, before != NULL);
    ASSERT(s.old.count == l->active_count && s.places.count == s.active_count); /* P1 */
    ASSERT(s.dropped_count <= s.dropped_total);
    struct pool_target *old = l->active;
    struct target_place *old_dropped = l->dropped;
    size_t old_count = l->active_count;
    lock_take(&p->lock);
    l->set = set;
    l->active = s.active;
    l->active_count = s.active_count;
    l->dropped = s.dropped;
    l->dropped_count = s.dropped_count;
    l->dropped_total = s.dropped_total;
    lock_give(&p->lock);
    for (size_t i = 0; i < old_count; i++) {
        if (!map64_get(&s.places, old[i].target->hash))
            p->o.stop(p->o.arg, old[i].target, true);
    }
    check_target_limit(p, l);
    bool keep = before && job_gives_same_series(before, s.config);
    for (size_t i = 0; i < s.active_count; i++) {
        if (!map64_get(&s.old, s.active[i].target->hash))
            p->o.start(p->o.arg, s.active[i].target, l->job);
        else if (before)
            p->o.change(p->o.arg, s.active[i].target, l->job, keep);
    }
    for (size_t i = 0; i < old_count; i++)
        target_release(old[i].target);
    count_sync(p, l, s.failed, watch);
    mem_free(old);
    mem_free(old_dropped);
    map64_deinit(&s.old);
    map64_deinit(&s.places);
    arena_deinit(&s.memory);
}

/* ---- jobs ---- */

static struct pool *find(const struct scrape_pools *p, struct str name)
{
    for (size_t i = 0; i < p->n; i++) {
        if (str_eq(pool_name(p->v[i]), name))
            return p->v[i];
    }
    return NULL;
}

static void forget_metrics(struct scrape_pools *p, struct str name)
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
    lock_take(&p->lock);
    for (size_t i = 0; i < n; i++) {
        now[i] = find(p, jobs[i]->config->job_name);
        if (now[i]) {
            before[i] = now[i]->job;
        } else {
            now[i] = MEM_NEW(struct pool);
            counter_add_shared(&p->o.stats->pools, 1);
        }
        now[i]->gone = false;
    }
    for (size_t i = 0; i < n; i++)
        now[i]->job = jobs[i]; /* after the last find(): a name belongs to its job */
    p->v = mem_dup(now, n * sizeof(struct pool *));
    p->n = n;
    mem_sort(p->v, n, sizeof(struct pool *), by_name);
    lock_give(&p->lock);
    for (size_t i = 0; i < old_count; i++) {
        if (!old[i]->gone)
            continue;
        for (size_t k = 0; k < old[i]->active_count; k++)
            p->o.stop(p->o.arg, old[i]->active[k].target,
                      false); /* upstream: what a reload removes gets no marks */
        forget_metrics(p, pool_name(old[i]));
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
    struct pool *l = find(p, job);
    if (!l)
        return;
    const struct target_set *old = l->set;
    sync_pool(p, l, target_set_retain(set), NULL);
    target_set_release(old);
}

/* ---- reading ---- */

void scrape_pools_read(struct scrape_pools *p, scrape_pool_visit *visit, void *arg)
{
    lock_take(&p->lock);
    for (size_t i = 0; i < p->n; i++) {
        const struct pool *l = p->v[i];
        const struct scrape_pool_view view = {
            .name = pool_name(l),
            .config = l->job->config,
            .set = l->set,
            .active = l->active,
            .active_count = l->active_count,
            .dropped = l->dropped,
            .dropped_count = l->dropped_count,
            .dropped_total = l->dropped_total,
        };
        visit(arg, &view);
    }
    lock_give(&p->lock);
}

void target_metadata_read(struct target *t, struct str only, target_metadata_visit *visit,
                          void *arg)
{
    lock_take(&t->lock); /* the cache goes only under it */
    if (t->cache)
        cache_read_metadata(t->cache, only, visit, arg);
    lock_give(&t->lock);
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
