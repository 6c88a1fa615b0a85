/* The scheduler for rule groups.
 *
 * An active group alternates between waiting and working. A reload can end this in two ways:
 *
 * - A replaced group passes its state to its successor and is freed. If it is working, the
 *   successor waits until the evaluation has finished.
 * - A removed group waits for two intervals, works once more to write staleness markers, and is
 *   then freed.
 *
 * The scheduler maintains these invariants:
 *
 * - M1: A group and its successor are never evaluated at the same time.
 * - M2: `at` is the timestamp of the last scheduled evaluation, or of the slot before the first
 *   one. The next evaluation is at `at` + interval.
 * - M3: In a cluster, a group whose evaluation has stalled, for example on a hanging disk, is then
 *   treated as if the process had been suspended. */
#include "rules/manager.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "rules/rules_int.h"

/* The longest wait for the first scrapes. Alerts from before the restart can expire during it. */
#define FIRST_SCRAPE_NS (15 * RULE_NS_PER_SECOND)

/* An evaluation has stalled once it exceeds both this time and the interval. */
#define STALL_NS (15 * RULE_NS_PER_SECOND)

struct schedule {
    struct rule_group *group;
    rule_time at;
    bool working;
    rule_time stuck_at; /* When the running evaluation counts as stalled (M3). */
    bool stuck;

    /* The group is late because of its own evaluation or a deliberate skip, not a suspension. Its
     * next evaluation runs however late it is. */
    bool behind;
    rule_time skip_until;        /* Evaluations before this time are skipped. */
    int64_t suspended_intervals; /* Intervals since the last evaluation, after a suspension. */
    struct schedule *successor;  /* The successor that waits for this evaluation to finish. */
    bool waits;                  /* This group is such a successor. */
    bool removed, retired;       /* `retired` is set once the staleness markers are scheduled. */
    rule_time removed_at;
};

struct rule_manager {
    struct rule_stats *stats;
    bool has_peers;
    struct schedule **v; /* The active groups, sorted by file and name. */
    size_t n;
    struct schedule **old; /* Replaced or removed groups that are not freed yet. */
    size_t old_count, old_capacity;
};

struct rule_manager *rule_manager_new(struct rule_stats *stats, bool has_peers)
{
    struct rule_manager *m = MEM_NEW(struct rule_manager);
    m->stats = stats;
    m->has_peers = has_peers;
    return m;
}

static void schedule_free(struct schedule *s)
{
    ASSERT(!s->working);
    rule_group_release(s->group);
    mem_free(s);
}

void rule_manager_free(struct rule_manager *m)
{
    if (!m)
        return;
    for (size_t i = 0; i < m->n; i++)
        schedule_free(m->v[i]);
    for (size_t i = 0; i < m->old_count; i++)
        schedule_free(m->old[i]);
    mem_free(m->v);
    mem_free(m->old);
    mem_free(m);
}

/* ---- Scheduling ---- */

static int64_t interval_ns(const struct schedule *s)
{
    return s->group->spec.interval_ms * RULE_NS_PER_MS;
}

/* Hashes a string with the length prefix that Prometheus uses in its label encoding. */
static void hash_text(struct xxh64_stream *x, struct str s)
{
    const unsigned char size[] = { 255, (unsigned char)s.n, (unsigned char)(s.n >> 8),
                                   (unsigned char)(s.n >> 16) };
    xxh64_add(x, s.n < 255 ? str_of((const char *)size + 1, 1)
                           : str_of((const char *)size, sizeof size));
    xxh64_add(x, s);
}

/* Computes the same group hash as Prometheus. Prometheus and tocsin replicas therefore query the
 * same timestamps and evaluate their groups in the same order. */
static uint64_t hash_of(const struct rule_group_spec *g)
{
    struct xxh64_stream x;
    xxh64_start(&x);
    hash_text(&x, STR("file"));
    hash_text(&x, g->file);
    hash_text(&x, STR("name"));
    hash_text(&x, g->name);
    return xxh64_value(&x);
}

rule_time rule_tick_before(const struct rule_group_spec *g, rule_time now)
{
    int64_t interval = g->interval_ms * RULE_NS_PER_MS,
            offset = (int64_t)(hash_of(g) % (uint64_t)interval);
    return now - (now - offset) % interval;
}

/* Advances the schedule of an active group to `now`. Returns true and fills *out if an evaluation
 * has to start. */
static bool start_evaluation(struct schedule *s, bool has_peers, rule_time now,
                             struct rule_work *out)
{
    int64_t interval = interval_ns(s);
    ASSERT(!s->removed && !s->successor); /* The group must be active. */

    if (now < s->at)
        /* The clock jumped back. */
        s->skip_until = s->at = rule_tick_before(&s->group->spec, now);

    if (s->working || s->waits || now - s->at < interval)
        return false;

    int64_t intervals = (now - s->at) / interval;
    s->at += intervals * interval;
    ASSERT(s->at <= now); /* M2 */

    /* After a suspension, skip evaluations until new samples can have arrived. */
    bool was_suspended = has_peers && intervals > 1 && (!s->behind || s->stuck);
    if (was_suspended)
        s->skip_until = now + RULE_NS_PER_SECOND;
    if (was_suspended || s->suspended_intervals)
        s->suspended_intervals += intervals;

    s->behind = true;
    s->stuck = false;
    s->stuck_at = now + (interval > STALL_NS ? interval : STALL_NS);
    s->working = s->at >= s->skip_until;
    if (s->working || intervals > 1)
        stats_scheduled(s->group, (size_t)intervals, (size_t)intervals - s->working);

    *out = (struct rule_work){ .group = s->group, .tick = { .at = s->at, .now = now } };
    if (s->working && s->suspended_intervals) {
        out->tick.suspended_ns = (s->suspended_intervals - 1) * interval;
        s->suspended_intervals = 0;
    }
    return s->working;
}

/* Returns true and fills *out if the staleness markers of a removed group are due. */
static bool start_retirement(struct schedule *s, rule_time now, struct rule_work *out)
{
    if (s->working || now - s->removed_at < 2 * interval_ns(s))
        return false;
    ASSERT(s->removed && !s->retired); /* Other old groups are freed when their work ends. */
    s->working = s->retired = true;
    *out = (struct rule_work){ .group = s->group,
                               .retires = true,
                               .tick = { .at = s->removed_at, .now = now } };
    return true;
}

bool rule_manager_next(struct rule_manager *m, rule_time now, struct rule_work *out)
{
    for (size_t i = 0; i < m->n; i++) {
        if (start_evaluation(m->v[i], m->has_peers, now, out))
            return true;
    }

    for (size_t i = 0; i < m->old_count; i++) {
        if (start_retirement(m->old[i], now, out))
            return true;
    }
    return false;
}

rule_time rule_manager_deadline(const struct rule_manager *m)
{
    rule_time first = INT64_MAX;
    for (size_t i = 0; i < m->n; i++) {
        const struct schedule *s = m->v[i];
        if (!s->working && !s->waits && s->at + interval_ns(s) < first)
            first = s->at + interval_ns(s);
    }

    for (size_t i = 0; i < m->old_count; i++) {
        const struct schedule *s = m->old[i];
        if (!s->working && s->removed_at + 2 * interval_ns(s) < first)
            first = s->removed_at + 2 * interval_ns(s);
    }
    return first;
}

/* ---- Reloads ---- */

static int group_order(const struct rule_group *a, const struct rule_group *b)
{
    int c = str_cmp(a->spec.file, b->spec.file);
    return c ? c : str_cmp(a->spec.name, b->spec.name);
}
static int schedule_order(const void *a, const void *b)
{
    const struct schedule *const *x = a, *const *y = b;
    return group_order((*x)->group, (*y)->group);
}

/* Moves the state of `old` to its successor s. */
static void hand_over(struct schedule *old, struct schedule *s, rule_time now)
{
    ASSERT(!old->working && !s->working); /* M1 */
    rule_group_inherit(s->group, old->group);
    if (old->stuck)
        s->skip_until = now + RULE_NS_PER_SECOND;
    s->waits = false;
    s->at = rule_tick_before(&s->group->spec, now);
}

static void keep_old(struct rule_manager *m, struct schedule *s)
{
    ASSERT(s->removed || (s->successor && s->working));
    s->group->superseded = true;
    MEM_RESERVE(m->old, m->old_capacity, m->old_count + 1);
    m->old[m->old_count++] = s;
}

/* Handles a group that is in both configurations. Returns the schedule that is active afterwards.
 */
static struct schedule *replace(struct rule_manager *m, struct schedule *old, struct schedule *s,
                                rule_time now)
{
    ASSERT(!old->waits); /* The manager was settled before the reload. */
    if (rule_group_eq(old->group, s->group)) {
        schedule_free(s);
        return old;
    }

    if (old->working) {
        old->successor = s;
        s->waits = true;
        keep_old(m, old);
    } else {
        hand_over(old, s, now);
        schedule_free(old);
    }
    return s;
}

static void remove_group(struct rule_manager *m, struct schedule *s, rule_time now)
{
    s->removed = true;
    s->removed_at = now;
    keep_old(m, s);
}

/* Removes the metrics of a group unless they are still in use. Their label is "file;name", which
 * two groups can have in common. */
static void forget_metrics(struct rule_manager *m, struct rule_group *g)
{
    bool shared = false;
    for (size_t i = 0; i < m->n; i++)
        shared |= m->v[i]->group->counters.scheduled == g->counters.scheduled;
    for (size_t i = 0; i < m->old_count; i++)
        shared |=
            m->old[i]->working && m->old[i]->group->counters.scheduled == g->counters.scheduled;

    if (m->stats && !shared)
        rule_stats_forget(m->stats, g);
}

void rule_manager_apply(struct rule_manager *m, rule_time now, struct rule_group *const *groups,
                        size_t n)
{
    struct schedule **v = mem_alloc_array(n, sizeof *v), **before = m->v;
    size_t before_count = m->n, old_before = m->old_count, at = 0;
    ASSERT(rule_manager_settled(m));

    for (size_t i = 0; i < n; i++) {
        v[i] = MEM_NEW(struct schedule);
        v[i]->group = groups[i];
        v[i]->at = rule_tick_before(&groups[i]->spec, now);
        if (m->has_peers && groups[i]->spec.restores)
            v[i]->skip_until =
                now + RULE_NS_PER_SECOND +
                (interval_ns(v[i]) < FIRST_SCRAPE_NS ? interval_ns(v[i]) : FIRST_SCRAPE_NS);
    }

    /* Walk both sorted lists to find the removed and the replaced groups. */
    mem_sort(v, n, sizeof *v, schedule_order);
    for (size_t i = 0; i < n; i++) {
        while (at < before_count && group_order(before[at]->group, v[i]->group) < 0)
            remove_group(m, before[at++], now);
        if (at < before_count && group_order(before[at]->group, v[i]->group) == 0)
            v[i] = replace(m, before[at++], v[i], now);
        if (m->stats && !v[i]->working)
            rule_stats_group(m->stats, v[i]->group);
    }
    while (at < before_count)
        remove_group(m, before[at++], now);

    mem_free(before);
    m->v = v;
    m->n = n;

    for (size_t i = old_before; i < m->old_count; i++)
        if (!m->old[i]->working)
            forget_metrics(m, m->old[i]->group);
}

bool rule_manager_settled(const struct rule_manager *m)
{
    for (size_t i = 0; i < m->old_count; i++)
        if (m->old[i]->working)
            return false;
    return true;
}

struct rule_list *rule_manager_list(const struct rule_manager *m)
{
    struct rule_list *l = mem_alloc(sizeof *l + m->n * sizeof(struct rule_group *));
    atomic_init(&l->refs, 1);
    l->n = m->n;
    for (size_t i = 0; i < m->n; i++)
        l->v[i] = rule_group_retain(m->v[i]->group);
    return l;
}

struct rule_list *rule_list_retain(struct rule_list *l)
{
    atomic_fetch_add_explicit(&l->refs, 1, memory_order_relaxed);
    return l;
}

void rule_list_release(struct rule_list *l)
{
    if (!l || atomic_fetch_sub_explicit(&l->refs, 1, memory_order_acq_rel) != 1)
        return;
    for (size_t i = 0; i < l->n; i++)
        rule_group_release(l->v[i]);
    mem_free(l);
}

void rule_manager_done(struct rule_manager *m, rule_time now, struct rule_group *g)
{
    for (size_t i = 0; i < m->n; i++) {
        if (m->v[i]->group == g) {
            ASSERT(m->v[i]->working);
            m->v[i]->working = false;
            m->v[i]->stuck = m->has_peers && now >= m->v[i]->stuck_at;
            m->v[i]->behind = now - m->v[i]->at >= interval_ns(m->v[i]);
            return;
        }
    }

    for (size_t i = 0; i < m->old_count; i++) {
        struct schedule *s = m->old[i];
        if (s->group != g)
            continue;

        ASSERT(s->working);
        s->working = false;
        s->stuck = m->has_peers && now >= s->stuck_at;
        if (s->successor) {
            hand_over(s, s->successor, now);
        } else if (!s->retired) {
            forget_metrics(m, g);
        }

        if (!s->removed || s->retired) {
            m->old[i] = m->old[--m->old_count];
            schedule_free(s);
        }
        return;
    }
    ASSERT(false);
}
