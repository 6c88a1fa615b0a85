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
 * - M2: tick_at is the timestamp of the last scheduled evaluation, or of the slot before the first
 *   one. The next evaluation is at tick_at + interval.
 * - M3: In a cluster, a group whose evaluation has stalled, for example on a hanging disk, is then
 *   treated as if the process had been suspended.
 * - M4: A group's overdue_at is the end of the interval of its first evaluation since the last one
 *   that finished within its interval, or INT64_MAX if none has started. It is set before the
 *   evaluation, so it also reveals one that is blocked or never gets a thread. */
#include "rules/manager.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "rules/rules_int.h"

/* The longest wait for the first scrapes. Alerts from before the restart can expire during it. */
#define FIRST_SCRAPE_NS (15 * RULE_NS_PER_SECOND)

/* An evaluation has stalled once it exceeds both this time and the interval. */
#define STALL_NS (15 * RULE_NS_PER_SECOND)

/* A group is reported once it has been overdue for this long, which tolerates a brief delay. */
#define OVERDUE_NS (30 * RULE_NS_PER_SECOND)

struct schedule {
    struct rule_group *group;
    rule_time tick_at; /* See M2. */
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
    struct rule_manager *manager = MEM_NEW(struct rule_manager);
    manager->stats = stats;
    manager->has_peers = has_peers;
    return manager;
}

static void schedule_free(struct schedule *schedule)
{
    ASSERT(!schedule->working);
    rule_group_release(schedule->group);
    mem_free(schedule);
}

void rule_manager_free(struct rule_manager *manager)
{
    if (!manager)
        return;
    for (size_t i = 0; i < manager->n; i++)
        schedule_free(manager->v[i]);
    for (size_t i = 0; i < manager->old_count; i++)
        schedule_free(manager->old[i]);
    mem_free(manager->v);
    mem_free(manager->old);
    mem_free(manager);
}

/* ---- Scheduling ---- */

static int64_t interval_ns(const struct schedule *schedule)
{
    return schedule->group->spec.interval_ms * RULE_NS_PER_MS;
}

/* Hashes a string with the length prefix that Prometheus uses in its label encoding: one byte for a
 * length below 255, and otherwise 255 followed by three little-endian bytes. */
static void hash_text(struct xxh64_stream *stream, struct str s)
{
    const unsigned char size[] = { 255, (unsigned char)s.n, (unsigned char)(s.n >> 8),
                                   (unsigned char)(s.n >> 16) };
    xxh64_add(stream, s.n < 255 ? str_of((const char *)size + 1, 1)
                                : str_of((const char *)size, sizeof size));
    xxh64_add(stream, s);
}

/* Computes the same group hash as Prometheus. Prometheus and tocsin replicas therefore query the
 * same timestamps and evaluate their groups in the same order. */
static uint64_t hash_of(const struct rule_group_spec *spec)
{
    struct xxh64_stream stream;
    xxh64_start(&stream);
    hash_text(&stream, STR("file"));
    hash_text(&stream, spec->file);
    hash_text(&stream, STR("name"));
    hash_text(&stream, spec->name);
    return xxh64_value(&stream);
}

rule_time rule_tick_before(const struct rule_group_spec *spec, rule_time now)
{
    int64_t interval = spec->interval_ms * RULE_NS_PER_MS,
            offset = (int64_t)(hash_of(spec) % (uint64_t)interval);
    return now - (now - offset) % interval;
}

/* Advances the schedule of an active group to `now`. Returns true and fills *out if an evaluation
 * has to start. */
static bool start_evaluation(struct schedule *schedule, bool has_peers, rule_time now,
                             struct rule_work *out)
{
    int64_t interval = interval_ns(schedule);
    ASSERT(!schedule->removed && !schedule->successor); /* The group must be active. */

    if (now < schedule->tick_at)
        /* The clock jumped back. */
        schedule->skip_until = schedule->tick_at = rule_tick_before(&schedule->group->spec, now);

    if (schedule->working || schedule->waits || now - schedule->tick_at < interval)
        return false;

    int64_t intervals = (now - schedule->tick_at) / interval;
    schedule->tick_at += intervals * interval;
    ASSERT(schedule->tick_at <= now); /* M2 */

    /* Missed intervals mean that the process was suspended, unless the group's own slow evaluation
     * explains them (`behind`). A stalled one (`stuck`) counts as a suspension (M3). Evaluations
     * are then skipped until new samples can have arrived. */
    bool was_suspended = has_peers && intervals > 1 && (!schedule->behind || schedule->stuck);
    if (was_suspended)
        schedule->skip_until = now + RULE_NS_PER_SECOND;
    if (was_suspended || schedule->suspended_intervals)
        schedule->suspended_intervals += intervals;

    /* If this evaluation is skipped, the flag stays set, so that the next one does not detect
     * another suspension. Otherwise rule_manager_done() computes it again. */
    schedule->behind = true;
    schedule->stuck = false;
    schedule->stuck_at = now + (max_i64(interval, STALL_NS));
    schedule->working = schedule->tick_at >= schedule->skip_until;
    if (schedule->working)
        schedule->group->overdue_at =
            min_i64(schedule->group->overdue_at, schedule->tick_at + interval);
    /* A deliberate skip of a single evaluation is not counted as missed. */
    if (schedule->working || intervals > 1)
        rule_stats_record_scheduled(schedule->group, (size_t)intervals,
                                    (size_t)(schedule->working ? intervals - 1 : intervals));

    *out = (struct rule_work){ .group = schedule->group,
                               .tick = { .at = schedule->tick_at, .now = now } };
    if (schedule->working && schedule->suspended_intervals) {
        out->tick.suspended_ns = (schedule->suspended_intervals - 1) * interval;
        schedule->suspended_intervals = 0;
    }
    return schedule->working;
}

/* Returns true and fills *out if the staleness markers of a removed group are due. */
static bool start_retirement(struct schedule *schedule, rule_time now, struct rule_work *out)
{
    if (schedule->working || now - schedule->removed_at < 2 * interval_ns(schedule))
        return false;
    ASSERT(schedule->removed &&
           !schedule->retired); /* Other old groups are freed when their work ends. */
    schedule->working = schedule->retired = true;
    *out = (struct rule_work){ .group = schedule->group,
                               .retires = true,
                               .tick = { .at = schedule->removed_at, .now = now } };
    return true;
}

void rule_manager_skip_due(struct rule_manager *manager, rule_time now)
{
    for (size_t i = 0; i < manager->n; i++)
        manager->v[i]->skip_until = max_i64(manager->v[i]->skip_until, now + 1);
}

bool rule_manager_next(struct rule_manager *manager, rule_time now, struct rule_work *out)
{
    for (size_t i = 0; i < manager->n; i++) {
        if (start_evaluation(manager->v[i], manager->has_peers, now, out))
            return true;
    }

    for (size_t i = 0; i < manager->old_count; i++) {
        if (start_retirement(manager->old[i], now, out))
            return true;
    }
    return false;
}

rule_time rule_manager_deadline(const struct rule_manager *manager)
{
    rule_time first = INT64_MAX;
    for (size_t i = 0; i < manager->n; i++) {
        const struct schedule *schedule = manager->v[i];
        if (!schedule->working && !schedule->waits &&
            schedule->tick_at + interval_ns(schedule) < first)
            first = schedule->tick_at + interval_ns(schedule);
    }

    for (size_t i = 0; i < manager->old_count; i++) {
        const struct schedule *schedule = manager->old[i];
        if (!schedule->working && schedule->removed_at + 2 * interval_ns(schedule) < first)
            first = schedule->removed_at + 2 * interval_ns(schedule);
    }
    return first;
}

bool rule_group_is_behind(const struct rule_group *group, rule_time now)
{
    return now - OVERDUE_NS >= group->overdue_at;
}

bool rule_group_has_kept_up(const struct rule_group *group)
{
    return group->has_kept_up;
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

/* Moves the state of `old` to its successor schedule. */
static void hand_over(struct schedule *old, struct schedule *schedule, rule_time now)
{
    ASSERT(!old->working && !schedule->working); /* M1 */
    rule_group_inherit(schedule->group, old->group);
    if (old->stuck)
        schedule->skip_until = now + RULE_NS_PER_SECOND;
    schedule->waits = false;
    schedule->group->overdue_at = INT64_MAX;
    schedule->tick_at = rule_tick_before(&schedule->group->spec, now);
}

static void keep_old(struct rule_manager *manager, struct schedule *schedule)
{
    ASSERT(schedule->removed || (schedule->successor && schedule->working));
    schedule->group->superseded = true;
    MEM_RESERVE(manager->old, manager->old_capacity, manager->old_count + 1);
    manager->old[manager->old_count++] = schedule;
}

/* Handles a group that is in both configurations. Returns the schedule that is active afterwards.
 */
static struct schedule *replace(struct rule_manager *manager, struct schedule *old,
                                struct schedule *schedule, rule_time now)
{
    ASSERT(!old->waits); /* The manager was settled before the reload. */
    if (rule_group_eq(old->group, schedule->group)) {
        schedule_free(schedule);
        return old;
    }

    if (old->working) {
        old->successor = schedule;
        schedule->waits = true;
        schedule->group->overdue_at = old->group->overdue_at;
        keep_old(manager, old);
    } else {
        hand_over(old, schedule, now);
        schedule_free(old);
    }
    return schedule;
}

static void remove_group(struct rule_manager *manager, struct schedule *schedule, rule_time now)
{
    schedule->removed = true;
    schedule->removed_at = now;
    keep_old(manager, schedule);
}

/* Removes the metrics of a group unless they are still in use. Their label is "file;name", which
 * two groups can have in common. */
static void forget_metrics(struct rule_manager *manager, struct rule_group *group)
{
    /* Groups with the same label point to the same counters. */
    bool shared = false;
    for (size_t i = 0; i < manager->n; i++)
        shared |= manager->v[i]->group->counters.scheduled == group->counters.scheduled;
    for (size_t i = 0; i < manager->old_count; i++)
        shared |= manager->old[i]->working &&
                  manager->old[i]->group->counters.scheduled == group->counters.scheduled;

    if (manager->stats && !shared)
        rule_stats_forget(manager->stats, group);
}

void rule_manager_apply(struct rule_manager *manager, rule_time now,
                        struct rule_group *const *groups, size_t n)
{
    struct schedule **schedules = mem_alloc_array(n, sizeof *schedules), **before = manager->v;
    size_t before_count = manager->n, old_before = manager->old_count, before_index = 0;
    ASSERT(rule_manager_settled(manager));

    for (size_t i = 0; i < n; i++) {
        schedules[i] = MEM_NEW(struct schedule);
        schedules[i]->group = groups[i];
        schedules[i]->tick_at = rule_tick_before(&groups[i]->spec, now);
        /* `restores` marks the groups that are loaded at startup. They wait for the first
         * scrapes. */
        if (manager->has_peers && groups[i]->spec.restores)
            schedules[i]->skip_until =
                now + RULE_NS_PER_SECOND +
                (interval_ns(schedules[i]) < FIRST_SCRAPE_NS ? interval_ns(schedules[i])
                                                             : FIRST_SCRAPE_NS);
    }

    /* Walk both sorted lists to find the removed and the replaced groups. */
    mem_sort(schedules, n, sizeof *schedules, schedule_order);
    for (size_t i = 0; i < n; i++) {
        while (before_index < before_count &&
               group_order(before[before_index]->group, schedules[i]->group) < 0)
            remove_group(manager, before[before_index++], now);
        if (before_index < before_count &&
            group_order(before[before_index]->group, schedules[i]->group) == 0)
            schedules[i] = replace(manager, before[before_index++], schedules[i], now);
        if (manager->stats && !schedules[i]->working)
            rule_stats_group(manager->stats, schedules[i]->group);
    }
    while (before_index < before_count)
        remove_group(manager, before[before_index++], now);

    mem_free(before);
    manager->v = schedules;
    manager->n = n;

    /* A removed group that is still being evaluated keeps its metrics until rule_manager_done(). */
    for (size_t i = old_before; i < manager->old_count; i++)
        if (!manager->old[i]->working)
            forget_metrics(manager, manager->old[i]->group);
}

bool rule_manager_settled(const struct rule_manager *manager)
{
    for (size_t i = 0; i < manager->old_count; i++)
        if (manager->old[i]->working)
            return false;
    return true;
}

struct rule_list *rule_manager_list(const struct rule_manager *manager)
{
    struct rule_list *list = mem_alloc(sizeof *list + manager->n * sizeof(struct rule_group *));
    refcount_init(&list->refs);
    list->n = manager->n;
    for (size_t i = 0; i < manager->n; i++)
        list->v[i] = rule_group_retain(manager->v[i]->group);
    return list;
}

struct rule_list *rule_list_retain(struct rule_list *list)
{
    refcount_retain(&list->refs);
    return list;
}

void rule_list_release(struct rule_list *list)
{
    if (!list || !refcount_release(&list->refs))
        return;
    for (size_t i = 0; i < list->n; i++)
        rule_group_release(list->v[i]);
    mem_free(list);
}

void rule_manager_done(struct rule_manager *manager, rule_time now, struct rule_group *group)
{
    for (size_t i = 0; i < manager->n; i++) {
        if (manager->v[i]->group == group) {
            ASSERT(manager->v[i]->working);
            manager->v[i]->working = false;
            manager->v[i]->stuck = manager->has_peers && now >= manager->v[i]->stuck_at;
            manager->v[i]->behind = now - manager->v[i]->tick_at >= interval_ns(manager->v[i]);
            if (!manager->v[i]->behind) {
                group->overdue_at = INT64_MAX;
                group->has_kept_up = true;
            }
            return;
        }
    }

    for (size_t i = 0; i < manager->old_count; i++) {
        struct schedule *schedule = manager->old[i];
        if (schedule->group != group)
            continue;

        ASSERT(schedule->working);
        schedule->working = false;
        schedule->stuck = manager->has_peers && now >= schedule->stuck_at;
        if (schedule->successor) {
            hand_over(schedule, schedule->successor, now);
        } else if (!schedule->retired) {
            forget_metrics(manager, group);
        }

        /* A replaced group is finished now. A removed one stays until it has written its staleness
         * markers. */
        if (!schedule->removed || schedule->retired) {
            manager->old[i] = manager->old[--manager->old_count];
            schedule_free(schedule);
        }
        return;
    }
    ASSERT(false); /* The group did not come from rule_manager_next(). */
}
