/*                 its turn                 done
 *     waiting ----------------> working ---------> waiting          a group in force
 *        |                         |
 *        | replaced                | replaced: its successor is held until it is done
 *        v                         v
 *      gone (its successor has what it knew)
 *        | removed
 *        v                 2 intervals
 *     retiring ------------------------------> working (stale markers) --> gone
 *
 * M1  A group and its successor are never worked on at the same time.
 * M2  `at` is the instant of the last turn, or the one before the first: the next is at + interval.
 * M3  Among peers, a group that is stuck (on a disk that hangs) withdraws its alerts: else its last word would overrule those who still
 *     evaluate, for as long as alerts last. Afterwards it is as one that has slept. */
#include "rules/manager.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "rules/rules_int.h"

#define FIRST_SCRAPE_NS                                                                            \
    (15 *                                                                                          \
     RULE_NS_PER_SECOND) /* waited for at most: alerts from before the start run out meanwhile */
#define STUCK_NS (15 * RULE_NS_PER_SECOND) /* at work for so long, and for an interval */

struct schedule {
    struct rule_group *group;
    rule_time at;
    bool working;
    rule_time stuck_at; /* M3, while it is working */
    bool stuck;
    bool
        behind; /* for its own work, or it has been waited for: its next turn is taken however late */
    rule_time blind_until; /* turns before it pass */
    int64_t slept_turns;   /* since the last that it took */
    struct schedule *held; /* its successor, which waits for it */
    bool waits;            /* it is such a successor */
    bool removed, retired; /* retired: its series have ended */
    rule_time removed_at;
};

struct rule_manager {
    struct rule_stats *stats;
    const struct alert_sink *sink;
    bool has_peers;
    struct schedule **v; /* in force, by file and name */
    size_t n;
    struct schedule **old; /* replaced or removed, and not yet gone */
    size_t old_count, old_capacity;
};

struct rule_manager *rule_manager_new(struct rule_stats *stats, const struct alert_sink *sink,
                                      bool has_peers)
{
    struct rule_manager *m = MEM_NEW(struct rule_manager);
    m->stats = stats;
    m->sink = sink;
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

/* ---- turns ---- */

static int64_t interval_ns(const struct schedule *s)
{
    return s->group->spec.interval_ms * RULE_NS_PER_MS;
}

static void hash_text(struct xxh64_stream *x, struct str s)
{
    const unsigned char size[] = { 255, (unsigned char)s.n, (unsigned char)(s.n >> 8),
                                   (unsigned char)(s.n >> 16) };
    xxh64_add(x, s.n < 255 ? str_of((const char *)size + 1, 1)
                           : str_of((const char *)size, sizeof size));
    xxh64_add(x, s);
}

/* Upstream's hash, so that its replicas and ours ask for the same instants, and groups follow each other in the same order. */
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

rule_time rule_turn_before(const struct rule_group_spec *g, rule_time now)
{
    int64_t interval = g->interval_ms * RULE_NS_PER_MS,
            offset = (int64_t)(hash_of(g) % (uint64_t)interval);
    return now - (now - offset) % interval;
}

static bool take_turn(struct schedule *s, bool has_peers, rule_time now, struct rule_work *out)
{
    int64_t interval = interval_ns(s);
    ASSERT(!s->removed && !s->held); /* it is in force */
    if (now < s->at)
        s->blind_until = s->at = rule_turn_before(&s->group->spec, now); /* the clock went back */
    if (s->working || s->waits || now - s->at < interval)
        return false;
    int64_t turns = (now - s->at) / interval;
    s->at += turns * interval;
    ASSERT(s->at <= now); /* M2 */
    bool slept = has_peers && turns > 1 && (!s->behind || s->stuck);
    if (slept)
        s->blind_until = now + RULE_NS_PER_SECOND;
    if (slept || s->slept_turns)
        s->slept_turns += turns;
    s->behind = true;
    s->stuck = false;
    s->stuck_at = now + (interval > STUCK_NS ? interval : STUCK_NS);
    s->working = s->at >= s->blind_until;
    if (s->working || turns > 1)
        stats_scheduled(s->group, (size_t)turns, (size_t)turns - s->working);
    *out = (struct rule_work){ .group = s->group, .turn = { .at = s->at, .now = now } };
    if (s->working && s->slept_turns) {
        out->turn.slept_ns = (s->slept_turns - 1) * interval;
        s->slept_turns = 0;
    }
    return s->working;
}

static bool take_retired(struct schedule *s, rule_time now, struct rule_work *out)
{
    if (s->working || now - s->removed_at < 2 * interval_ns(s))
        return false;
    ASSERT(s->removed && !s->retired); /* the others go when they are done */
    s->working = s->retired = true;
    *out = (struct rule_work){ .group = s->group,
                               .retires = true,
                               .turn = { .at = s->removed_at, .now = now } };
    return true;
}

static bool may_get_stuck(const struct rule_manager *m, const struct schedule *s)
{
    return m->has_peers && s->working && !s->stuck && !s->retired;
}

static void mind_if_stuck(const struct rule_manager *m, struct schedule *s, rule_time now)
{
    if (may_get_stuck(m, s) && now >= s->stuck_at) {
        s->stuck = true;
        alerting_withdraw(s->group, NULL, m->sink, now);
    }
}

bool rule_manager_next(struct rule_manager *m, rule_time now, struct rule_work *out)
{
    for (size_t i = 0; i < m->n; i++) {
        mind_if_stuck(m, m->v[i], now);
        if (take_turn(m->v[i], m->has_peers, now, out))
            return true;
    }
    for (size_t i = 0; i < m->old_count; i++) {
        mind_if_stuck(m, m->old[i], now);
        if (take_retired(m->old[i], now, out))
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
        if (may_get_stuck(m, s) && s->stuck_at < first)
            first = s->stuck_at;
    }
    for (size_t i = 0; i < m->old_count; i++) {
        const struct schedule *s = m->old[i];
        if (!s->working && s->removed_at + 2 * interval_ns(s) < first)
            first = s->removed_at + 2 * interval_ns(s);
        if (may_get_stuck(m, s) && s->stuck_at < first)
            first = s->stuck_at;
    }
    return first;
}

/* ---- reloads ---- */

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

static void succeed(const struct rule_manager *m, struct schedule *old, struct schedule *s,
                    rule_time now)
{
    ASSERT(!old->working && !s->working); /* M1 */
    rule_group_inherit(s->group, old->group);
    alerting_withdraw(old->group, NULL, m->sink, now);
    if (old->stuck)
        s->blind_until = now + RULE_NS_PER_SECOND;
    s->waits = false;
    s->at = rule_turn_before(&s->group->spec, now);
}

static void keep_old(struct rule_manager *m, struct schedule *s)
{
    ASSERT(s->removed || (s->held && s->working));
    s->group->superseded = true;
    MEM_RESERVE(m->old, m->old_capacity, m->old_count + 1);
    m->old[m->old_count++] = s;
}

static struct schedule *replace(struct rule_manager *m, struct schedule *old, struct schedule *s,
                                rule_time now)
{
    ASSERT(!old->waits); /* all was settled */
    if (rule_group_eq(old->group, s->group)) {
        schedule_free(s);
        return old;
    }
    if (old->working) {
        old->held = s;
        s->waits = true;
        keep_old(m, old);
    } else {
        succeed(m, old, s, now);
        schedule_free(old);
    }
    return s;
}

static void remove_group(struct rule_manager *m, struct schedule *s, rule_time now)
{
    s->removed = true;
    s->removed_at = now;
    if (!s->working)
        alerting_withdraw(s->group, NULL, m->sink, now);
    keep_old(m, s);
}

/* Metrics go by "file;name", which two groups can have in common: then they go with the last. */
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
        v[i]->at = rule_turn_before(&groups[i]->spec, now);
        if (m->has_peers && groups[i]->spec.restores)
            v[i]->blind_until =
                now + RULE_NS_PER_SECOND +
                (interval_ns(v[i]) < FIRST_SCRAPE_NS ? interval_ns(v[i]) : FIRST_SCRAPE_NS);
    }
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
        if (s->held) {
            succeed(m, s, s->held, now);
        } else if (!s->retired) {
            alerting_withdraw(s->group, NULL, m->sink, now);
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
