/* Manages aggregation groups, their members and their timers.
 *
 *            first alert              timer               flush ended
 *   (none) --------------> waiting ---------> flushing ---------------> waiting
 *                                                | success, no alert left
 *                                                +----------------------> (none)
 *
 * Invariants:
 * - G1: A group of the current configuration is in `groups` and, under the fingerprint of its
 *   labels, in the table of its route.
 * - G2: A slot is a member of a group exactly if its current route cache entry points to that
 *   group. Membership holds one reference to the slot.
 * - G3: A group has at most one flush in progress. If the timer fires during a flush, the next one
 *   starts when it ends, with the timer's scheduled time.
 * - G4: A group is never empty. It is created for an alert and freed by the flush that removes the
 *   last one.
 * - G5: Replicas flush a group at the same times, from which their peer waits are counted. A
 *   replica that catches up on a flush after a restart returns to that schedule. Otherwise it could
 *   notify a resolution while an Alertmanager peer still waits with older state, and that peer
 *   would then notify "firing".
 * - G6: A group of the current configuration is always either due or has its timer armed. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"

/* Alertmanager's minimum timeout for a flush. */
static const int64_t FLUSH_TIMEOUT_MIN_MS = 10000;

/* ---- Route cache ---- */

static struct group **cached_groups(struct route_cache_entry *m)
{
    return m->is_many ? m->u.many : &m->u.one;
}

struct route_cache_entry *dispatch_route_cache_get(const struct dispatch *d,
                                                   const struct alert_slot *s)
{
    struct route_cache_entry *m = s->cache[ALERT_CACHE_DISPATCH];
    return m && m->stamp == d->stamp ? m : NULL;
}

void dispatch_route_cache_clear(void *arg, struct alert_slot *s)
{
    (void)arg;
    struct route_cache_entry *m = s->cache[ALERT_CACHE_DISPATCH];
    if (!m)
        return;
    if (m->is_many)
        mem_free(m->u.many);
    *m = (struct route_cache_entry){ 0 };
    s->cache[ALERT_CACHE_DISPATCH] = NULL;
}

/* Returns the storage for the cache entry of s, growing the cache if necessary. */
static struct route_cache_entry *cache_entry_storage(struct dispatch *d, const struct alert_slot *s)
{
    size_t chunk = s->index / ROUTE_CACHE_CHUNK;
    if (chunk >= d->route_cache_chunks) {
        d->route_cache =
            mem_realloc_array(d->route_cache, chunk + 1, sizeof(struct route_cache_entry *));
        for (; d->route_cache_chunks <= chunk; d->route_cache_chunks++)
            d->route_cache[d->route_cache_chunks] =
                mem_alloc_array(ROUTE_CACHE_CHUNK, sizeof(struct route_cache_entry));
    }
    return &d->route_cache[chunk][s->index % ROUTE_CACHE_CHUNK];
}

/* Matches the alert against the routing tree and caches the result. */
static struct route_cache_entry *cache_entry_new(struct dispatch *d, struct alert_slot *s)
{
    dispatch_route_cache_clear(NULL, s); /* Clear an entry of a previous configuration. */
    struct route_cache_entry *m = cache_entry_storage(d, s);
    ASSERT(!m->set); /* The previous owner of this slot index has cleared it. */
    m->stamp = d->stamp;
    if (!d->next.router && s->index < d->next.matched_count &&
        d->next.matched[s->index].fp == s->fp)
        m->set = d->next.matched[s->index].set;
    if (!m->set)
        m->set = router_match(d->router, alert_labels(s->value, &d->scratch));
    m->is_many = m->set->n_all > 1;
    if (m->is_many)
        m->u.many = mem_alloc_array(m->set->n_all, sizeof(struct group *));
    s->cache[ALERT_CACHE_DISPATCH] = m;
    return m;
}

/* ---- Creating and freeing groups ---- */

/* Returns the first flush time of a new group: after group_wait, or now if its first alert is older
 * than that. */
static mono_ms first_tick(const struct dispatch *d, const struct route *r,
                          const struct alert_slot *first)
{
    struct wire_time over = wire_time_add_ms(first->value->starts_at, r->group_wait_ms);
    return wire_time_cmp(over, d->wall) < 0 ? d->now : mono_add(d->now, r->group_wait_ms);
}

uint64_t dispatch_group_id(struct str route_id, fingerprint labels)
{
    uint64_t h = UINT64_C(14695981039346656037); /* FNV-1a; the result is stored in files. */
    for (size_t i = 0; i < route_id.n; i++)
        h = (h ^ (uint8_t)route_id.p[i]) * UINT64_C(1099511628211);
    return (h ^ labels) * UINT64_C(1099511628211);
}

/* Consumes the timer that the group had before a restart or reload and sets *tick. Returns false if
 * there is none.
 *
 * The wait never exceeds that of a new timer. After a reload or a restart with a different
 * configuration, it also does not exceed Alertmanager's, because the change may have replaced the
 * receiver, removed a mute interval or shortened group_wait. */
static bool restore_timer(struct dispatch *d, struct group *g, const struct alert_slot *first,
                          mono_ms *tick)
{
    struct restored_timer *t = map64_remove(&d->timers_restored, g->id);
    if (!t)
        return false;

    int64_t ahead_ms = wire_time_sub_ns(t->due, d->wall) / 1000000;
    int64_t longest_ms = t->flushed ? g->route->group_interval_ms : g->route->group_wait_ms;
    *tick = ahead_ms > 0 ? mono_add(d->now, ahead_ms < longest_ms ? ahead_ms : longest_ms) : d->now;
    if ((t->reload || t->config != d->config.hash) && (t->flushed || ahead_ms > longest_ms))
        *tick = mono_min(*tick, first_tick(d, g->route, first));

    g->flushed = t->flushed;
    g->failing_since = t->failing_since;
    g->has_restored_tick = !t->reload && ahead_ms <= longest_ms;
    g->restored_tick = mono_add(d->now, ahead_ms);
    mem_free(t);
    return true;
}

/* Appends a journal record with the group's next flush time, or with its removal if `gone` is true.
 */
static void journal_timer(struct dispatch *d, const struct group *g, bool gone)
{
    ASSERT(g->due || timer_is_armed(&g->timer)); /* G6 */
    mono_ms due = g->due ? g->tick : g->timer.deadline;

    const struct alert_timer t = {
        g->route->id,
        g->fp,
        gone ? WIRE_TIME_ZERO : wire_time_add_ms(d->wall, due.ms - d->now.ms),
        g->flushed,
        d->config.hash,
        g->failing_since
    };

    buf_reset(&d->text);
    alert_record_write_timer(&d->text, &t);
    alert_snapshot_add(&d->timer_records, buf_view(&d->text));
}

void dispatch_group_save(struct dispatch *d, const struct group *g)
{
    journal_timer(d, g, false);
}

/* Copies s to *text, advances *text and returns the copy. */
static struct str copy_text(char **text, struct str s)
{
    memcpy(*text, s.p, s.n);
    *text += s.n;
    return str_of(*text - s.n, s.n);
}

static struct group_identity *identity_new(struct labels labels, struct str key)
{
    size_t bytes = key.n;
    for (size_t i = 0; i < labels.n; i++)
        bytes += labels.v[i].name.n + labels.v[i].value.n;

    struct group_identity *h = mem_alloc(sizeof *h + labels.n * sizeof(struct label) + bytes);
    struct label *v = (struct label *)(void *)(h + 1);
    char *text = (char *)(v + labels.n);
    for (size_t i = 0; i < labels.n; i++) {
        v[i].name = copy_text(&text, labels.v[i].name);
        v[i].value = copy_text(&text, labels.v[i].value);
    }

    h->labels = (struct labels){ v, labels.n };
    h->key = copy_text(&text, key);
    ASSERT(text == (char *)(v + labels.n) + bytes);
    atomic_init(&h->refs, 1);
    return h;
}

void dispatch_group_identity_release(struct group_identity *h)
{
    unsigned before = atomic_fetch_sub_explicit(&h->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1)
        mem_free(h);
}

static size_t integrations_count(const struct dispatch *d, const struct group *g)
{
    return d->config.receivers->v[g->route->receiver_index].n;
}

/* Returns the estimated peak bytes of a group without its members. The key contains the labels, and
 * both are copied into the flush and into each delivery and notification. */
static size_t group_cost(const struct dispatch *d, const struct group *g)
{
    size_t integrations = integrations_count(d, g);
    return (1 + integrations) * (ALERT_GROUP_BYTES / 2 + 4 * g->identity->key.n);
}

static struct group *group_new(struct dispatch *d, const struct route *r, fingerprint fp,
                               struct labels labels, const struct alert_slot *first)
{
    struct group *g = MEM_NEW(struct group);
    g->route = r;
    g->fp = fp;
    g->id = dispatch_group_id(r->id, fp);

    buf_reset(&d->text);
    route_group_key_write(&d->text, r, labels);
    g->identity = identity_new(labels, buf_view(&d->text));
    d->groups_bytes += group_cost(d, g);

    MEM_RESERVE(d->groups, d->groups_capacity, d->groups_count + 1);
    g->at = d->groups_count;
    d->groups[d->groups_count++] = g;
    const struct group *previous = map64_put(&d->by_route[r->index], fp, g);
    ASSERT(!previous); /* G1 */

    mono_ms tick;
    if (!restore_timer(d, g, first, &tick))
        tick = first_tick(d, r, first);
    timer_arm(&d->timers, &g->timer, tick);
    journal_timer(d, g, false);
    return g;
}

static void group_free(struct group *g)
{
    ASSERT(!g->flush && !g->queued && !timer_is_armed(&g->timer));
    group_members_deinit(&g->members);
    dispatch_group_identity_release(g->identity);
    mem_free(g->muted_by);
    mem_free(g);
}

/* Unlinks and frees an empty group of the current configuration. */
static void group_end(struct dispatch *d, struct group *g)
{
    ASSERT(g->members.count == 0); /* G4 */

    journal_timer(d, g, true);
    timer_disarm(&d->timers, &g->timer);

    const struct group *listed = map64_remove(&d->by_route[g->route->index], g->fp);
    ASSERT(listed == g && d->groups[g->at] == g); /* G1 */
    struct group *last = d->groups[--d->groups_count];
    d->groups[g->at] = last;
    last->at = g->at;
    d->groups_bytes -= group_cost(d, g);
    group_free(g);
}

void dispatch_group_free_retired(struct dispatch *d, struct group *g)
{
    ASSERT(g->members.count > 0); /* G4 */
    struct restored_timer *t = MEM_NEW(struct restored_timer);
    *t = (struct restored_timer){ .due = wire_time_add_ms(d->wall, g->tick.ms - d->now.ms),
                                  .flushed = g->flushed,
                                  .reload = true,
                                  .failing_since = g->failing_since };
    mem_free(map64_put(&d->timers_restored, g->id, t));

    struct member_cursor at = { 0 };
    struct alert_slot *s;
    while ((s = group_members_next(&g->members, &at)) != NULL)
        alert_slot_release(d->alerts, s);
    group_free(g);
}

/* ---- Membership ---- */

/* Returns true if the alert is resolved and left this group before the restart or reload. */
static bool resolution_was_notified(const struct dispatch *d, const struct alert_slot *s,
                                    const struct route *r, fingerprint labels)
{
    return alert_slot_state(s, d->wall) == ALERT_RESOLVED &&
           alert_store_was_notified(d->alerts, s, dispatch_group_id(r->id, labels));
}

static struct event_group event_group_of(const struct group *g)
{
    return (struct event_group){ .key = g->identity->key,
                                 .receiver = g->route->receiver,
                                 .labels = g->identity->labels };
}

/* Flushes g no later than Alertmanager would flush a group that it creates for this update. */
static void flush_like_new_group(struct dispatch *d, struct group *g, const struct alert_slot *s,
                                 enum alert_origin origin, enum alert_change change)
{
    const bool starts_firing = change == ALERT_NEW || change == ALERT_FIRES_AGAIN;
    const bool is_awaited = g->awaits_firing && starts_firing;
    const bool creates_upstream =
        !g->exists_upstream && origin != ALERT_FROM_PEER && alert_store_was_received(d->alerts, s);
    g->exists_upstream |= creates_upstream;
    if (is_awaited || (creates_upstream && origin == ALERT_FROM_SENDER))
        dispatch_group_flush_by(d, g, first_tick(d, g->route, s));
}

void dispatch_group_route(struct dispatch *d, struct alert_slot *s, enum alert_origin origin,
                          enum alert_change change)
{
    struct route_cache_entry *m = dispatch_route_cache_get(d, s);
    if (!m)
        m = cache_entry_new(d, s);

    if (m->groups == 0)
        s->mark = ALERT_UNPROCESSED;

    struct group **groups = cached_groups(m);
    for (size_t i = m->set->n; i < m->set->n_all; i++)
        if (groups[i])
            dispatch_derived_alert_updated(d, groups[i], s,
                                           change == ALERT_NEW || change == ALERT_FIRES_AGAIN);

    for (size_t i = 0; i < m->set->n_all && m->groups != m->set->n_all; i++) {
        if (groups[i])
            continue;

        const struct route *r = route_tree_at(d->config.routes, m->set->v[i]);
        arena_reset(&d->scratch);
        struct labels labels =
            route_group_labels(&d->scratch, r, alert_labels(s->value, &d->scratch));
        fingerprint fp = labels_fingerprint(labels);
        if (origin != ALERT_FROM_SENDER && resolution_was_notified(d, s, r, fp))
            continue;

        struct group *g = map64_get(&d->by_route[r->index], fp);
        if (!g)
            g = group_new(d, r, fp, labels, s);
        ASSERT(g->route == r && g->fp == fp); /* G1 */

        group_members_add(&g->members, s);
        d->renderings += integrations_count(d, g);
        g->gained |= !g->flushed || d->phase == PHASE_RUNNING;
        alert_slot_retain(s);
        groups[i] = g;

        const struct event_group event_group = event_group_of(g);
        if (r->kind == ROUTE_CONFIGURED)
            events_alert_grouped(d->options.events, d->wall, &event_group, s->value, s->ends_at);
        else
            dispatch_derived_alert_updated(d, g, s, true);
        m->groups++;
        d->version++;
    }

    for (size_t i = 0; i < m->set->n_all; i++)
        if (groups[i])
            flush_like_new_group(d, groups[i], s, origin, change);
}

/* Removes a resolved alert from g. */
static void remove_member(struct dispatch *d, struct group *g, struct alert_slot *s)
{
    struct route_cache_entry *m = dispatch_route_cache_get(d, s);
    ASSERT(m && m->groups > 0); /* G2 */

    struct group **at = cached_groups(m);
    for (; *at != g; at++)
        ASSERT(at + 1 < cached_groups(m) + m->set->n_all); /* G2 */
    *at = NULL;
    m->groups--;

    bool was_in = group_members_remove(&g->members, s);
    ASSERT(was_in); /* G2 */
    d->renderings -= integrations_count(d, g);
    d->version++;

    const struct event_group event_group = event_group_of(g);
    if (g->route->kind == ROUTE_CONFIGURED)
        events_alert_resolved(d->options.events, d->wall, &event_group, s->value, s->ends_at);
    alert_slot_release(d->alerts, s);
}

/* ---- Flushes ---- */

/* Makes q the last queue in the round-robin order. */
static void due_queue_schedule(struct dispatch *d, struct due_queue *q)
{
    ASSERT(!d->due_first == !d->due_last);
    q->next = NULL;
    *(d->due_last ? &d->due_last->next : &d->due_first) = q;
    d->due_last = q;
}

void dispatch_group_make_due(struct dispatch *d, struct group *g, mono_ms tick)
{
    ASSERT(!g->due && !g->queued);
    g->due = true;
    g->tick = tick;
    if (g->flush)
        return; /* G3 */

    struct due_queue *q = &d->due_queues[2 * g->route->index + g->flushed];
    if (!q->first)
        due_queue_schedule(d, q);
    g->queued = true;
    g->next_due = NULL;
    *(q->first ? &q->last->next_due : &q->first) = g;
    q->last = g;
}

struct group *dispatch_group_pop_due(struct dispatch *d)
{
    struct due_queue *q = d->due_first;
    if (!q)
        return NULL;
    d->due_first = q->next;
    if (!d->due_first)
        d->due_last = NULL;

    struct group *g = q->first;
    ASSERT(g->due && g->queued);
    q->first = g->next_due;
    if (q->first)
        due_queue_schedule(d, q);
    g->queued = false;
    return g;
}

void dispatch_group_flush_by(struct dispatch *d, struct group *g, mono_ms at)
{
    if (!g->due && mono_before(at, g->timer.deadline))
        timer_arm(&d->timers, &g->timer, at);
}

struct group *dispatch_group_find(const struct dispatch *d, const struct route *r,
                                  fingerprint labels)
{
    if (d->phase != PHASE_RUNNING || r->index >= route_tree_count_all(d->config.routes) ||
        route_tree_at(d->config.routes, r->index) != r)
        return NULL;
    return map64_get(&d->by_route[r->index], labels);
}

mono_ms dispatch_next_flush(const struct dispatch *d, const struct route *r,
                            fingerprint group_labels)
{
    const struct group *g = dispatch_group_find(d, r, group_labels);
    ASSERT(!g || g->due || timer_is_armed(&g->timer)); /* G6 */
    return !g ? MONO_NEVER : g->due || g->flush ? g->tick : g->timer.deadline;
}

/* Notes how the flush that is starting differs from Alertmanager's, which would have resolved the
 * uncertain alerts and would lack those that no sender has reported to this process. */
static void note_uncertain_alerts(struct dispatch *d, struct group *g,
                                  const struct notify_alert *alerts, size_t n)
{
    bool any_firing = false, any_received = false, any_uncertain = false;
    for (size_t i = 0; i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        if (alerts[i].state == ALERT_FIRING) {
            any_firing = true;
            any_received = any_received || alert_store_was_received(d->alerts, s);
        } else if (alerts[i].state == ALERT_UNCERTAIN) {
            any_uncertain = true;
            s->reports->local.withheld |= g->route->kind == ROUTE_CONFIGURED;
        }
    }

    g->awaits_firing = any_uncertain && !any_firing;
    if (any_firing || any_uncertain)
        g->exists_upstream = any_received;
}

void dispatch_group_progress(void *arg, void *owner, enum notify_progress progress)
{
    struct group *g = owner;
    g->awaits_firing |= progress == NOTIFY_PROGRESS_WITHHELD;
    dispatch_derived_progress(arg, g, progress);
}

void dispatch_group_start_flush(struct dispatch *d, struct group *g)
{
    ASSERT(g->due && !g->flush && !g->queued); /* G3 */
    ASSERT(g->members.count > 0);              /* G4 */

    const struct route *r = g->route;
    g->due = false;
    g->flushed = true;

    /* Return to the schedule from before the restart (G5). late_ms is negative if this flush is
     * early. */
    int64_t late_ms = g->has_restored_tick && d->has_peers
                          ? (d->now.ms - g->restored_tick.ms) % r->group_interval_ms
                          : 0;
    g->has_restored_tick = false;
    timer_arm(&d->timers, &g->timer,
              mono_add(d->now, late_ms < 0 ? -late_ms : r->group_interval_ms - late_ms));

    struct notify_alert *alerts = mem_alloc_array(g->members.count, sizeof *alerts);
    size_t n = 0;
    struct member_cursor at = { 0 };
    struct alert_slot *s;
    while ((s = group_members_next(&g->members, &at)) != NULL) {
        alert_slot_retain(s);
        alerts[n++] = (struct notify_alert){ .slot = s,
                                             .updated_at = s->updated_at,
                                             .state = alert_slot_state(s, d->wall) };
    }
    ASSERT(n == g->members.count);
    note_uncertain_alerts(d, g, alerts, n);
    dispatch_escalation_stop_resolved(d, g, alerts, n);

    const bool is_derived = r->kind != ROUTE_CONFIGURED;
    if (is_derived)
        dispatch_history_derived_due(d, g, dispatch_derived_flush_started(d, g, alerts, n));
    else if (g->gained)
        dispatch_history_flush_due(d, g, alerts, n);
    g->gained = false;

    struct notify_flush_spec spec = {
        .owner = g,
        .receivers = d->config.receivers,
        .receiver = r->receiver_index,
        .group_key = g->identity->key,
        .group_labels = g->identity->labels,
        .route_labels = r->labels,
        .matchers = &r->matchers,
        .active = r->active,
        .active_count = r->active_count,
        .mute = r->mute,
        .mute_count = r->mute_count,
        .repeat_interval_ms = r->repeat_interval_ms,
        .timeout_ms = r->group_interval_ms > FLUSH_TIMEOUT_MIN_MS ? r->group_interval_ms
                                                                  : FLUSH_TIMEOUT_MIN_MS,
        .tick = wire_time_add_ms(d->wall, g->tick.ms - d->now.ms),
        .taken = d->wall,
        .inhibitor = d->inhibitor,
        .select = is_derived ? dispatch_derived_select : NULL,
        .progress = dispatch_group_progress,
        .arg = d,
    };
    g->flush = notifier_flush(d->notifier, d->now, &spec, alerts, n);
}

/* Replaces the names of the time intervals that mute g with a copy of `names`. */
static void set_muted_by(struct dispatch *d, struct group *g, const struct str *names, size_t n)
{
    ASSERT(!g->muted_by == !g->muted_by_count);
    if (n == 0 && !g->muted_by)
        return;

    mem_free(g->muted_by);
    g->muted_by = NULL;
    g->muted_by_count = n;
    d->version++;
    if (n == 0)
        return;

    size_t bytes = 0;
    for (size_t i = 0; i < n; i++)
        bytes += names[i].n;
    g->muted_by = mem_alloc(n * sizeof *names + bytes);
    char *text = (char *)(g->muted_by + n);
    for (size_t i = 0; i < n; i++)
        g->muted_by[i] = copy_text(&text, names[i]);
}

/* Returns true if a resolved alert was updated during its flush. A peer's copy of the resolution does
 * not count, because Alertmanager would not keep the group for it. */
static bool was_updated(const struct notify_alert *a)
{
    const struct alert_slot *s = a->slot;
    if (wire_time_cmp(a->updated_at, s->updated_at) == 0)
        return false;
    return !s->listed || !alert_reports_newest(s->reports)->is_copy ||
           s->incident.seen_at > wire_time_to_ms(a->updated_at);
}

/* If only a peer has received a muted resolution, Alertmanager would keep the alert until it expires,
 * and could notify its end then. */
static void note_muted_resolution(struct alert_slot *s)
{
    if (s->listed && alert_reports_newest(s->reports)->resolved &&
        s->reports->local.received_at < wire_time_to_ms(s->ends_at))
        s->reports->local.withheld = true;
}

void dispatch_group_flush_done(struct dispatch *d, struct group *g, struct notify_flush *f)
{
    ASSERT(g->flush == f && !g->queued); /* G3 */
    g->flush = NULL;

    bool ran;
    size_t n;
    const struct str *names = notify_flush_muted_by(f, &n, &ran);
    if (ran)
        set_muted_by(d, g, names, n);

    const struct notify_alert *alerts = notify_flush_alerts(f, &n);
    ASSERT(n <= g->members.count); /* Members are removed only in this function. */
    if (g->route->kind == ROUTE_CONFIGURED)
        dispatch_history_flush_done(d, g, alerts, n);
    dispatch_derived_flush_done(d, g, f);

    /* After a success, remove the resolved alerts that were not updated during the flush. */
    for (size_t i = 0; notify_flush_ok(f) && i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        if (alerts[i].state != ALERT_RESOLVED || alert_slot_state(s, d->wall) != ALERT_RESOLVED ||
            was_updated(&alerts[i]))
            continue;
        remove_member(d, g, s);

        /* A muted resolution was not sent. As in Alertmanager, a reload gives it another chance. */
        if (alerts[i].muted || g->muted_by_count) {
            note_muted_resolution(s);
            continue;
        }
        alert_store_mark_notified(d->alerts, s, g->id);
        if (s->listed && dispatch_route_cache_get(d, s)->groups == 0)
            s->reports->local.withheld = false;
    }

    if (g->members.count == 0) {
        group_end(d, g);
        return;
    }

    g->failed = !notify_flush_ok(f);
    if (!g->failed)
        journal_timer(d, g, false);
    if (g->due) {
        g->due = false;
        dispatch_group_make_due(d, g, g->tick);
    }
}
