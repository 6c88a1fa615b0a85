/* Groups and who is in them.
 *
 *             first alert                    timer                     flush ended
 *   (none) ---------------->  waiting  ----------------->  flushing  ---------------->  waiting
 *                                                              |  ended well, no alert left
 *                                                              +------------------------------>  (none)
 *
 * G1  A group of this generation is in `groups`, and in the table of its route under the fingerprint of its labels.
 * G2  A slot is a member of a group exactly if its memo of this generation names the group; the membership holds one
 *     reference of the slot.
 * G3  A group has at most one flush under way. A timer that fires meanwhile makes it due, and the flush's end starts the
 *     next one at once, with the instant at which the timer fired.
 * G4  A group has members: it is made for one, and ends with the flush that lets the last one go.
 * G5  Replicas flush a group at the same instants, and their turns are counted from there. One that catches up on a flush after its
 *     restart goes back to that beat: off it, it tells an end while an Alertmanager still waits with the older view, and then says "firing".
 * G6  A group of this generation is due, or its timer is armed: none is forgotten. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"

static const int64_t FLUSH_TIMEOUT_MIN_MS = 10000; /* upstream's floor of a flush's context */

/* ---- Memos ---- */

static struct group **memo_groups(struct route_memo *m)
{
    return m->is_many ? m->u.many : &m->u.one;
}

struct route_memo *dispatch_group_memo(const struct dispatch *d, const struct alert_slot *s)
{
    struct route_memo *m = s->memo[ALERT_MEMO_DISPATCH];
    return m && m->stamp == d->stamp ? m : NULL;
}

void dispatch_group_memo_end(void *arg, struct alert_slot *s)
{
    (void)arg;
    struct route_memo *m = s->memo[ALERT_MEMO_DISPATCH];
    if (!m)
        return;
    if (m->is_many)
        mem_free(m->u.many);
    *m = (struct route_memo){ 0 };
    s->memo[ALERT_MEMO_DISPATCH] = NULL;
}

static struct route_memo *memo_place(struct dispatch *d, const struct alert_slot *s)
{
    size_t chunk = s->index / ROUTE_MEMO_CHUNK;
    if (chunk >= d->memos_count) {
        d->memos = mem_realloc_array(d->memos, chunk + 1, sizeof(struct route_memo *));
        for (; d->memos_count <= chunk; d->memos_count++)
            d->memos[d->memos_count] = mem_alloc_array(ROUTE_MEMO_CHUNK, sizeof(struct route_memo));
    }
    return &d->memos[chunk][s->index % ROUTE_MEMO_CHUNK];
}

static struct route_memo *memo_make(struct dispatch *d, struct alert_slot *s)
{
    dispatch_group_memo_end(NULL, s); /* of a generation before */
    struct route_memo *m = memo_place(d, s);
    ASSERT(!m->set); /* who had this index before has given it back */
    m->stamp = d->stamp;
    m->set = router_match(d->router, alert_labels(s->value, &d->scratch));
    m->is_many = m->set->n > 1;
    if (m->is_many)
        m->u.many = mem_alloc_array(m->set->n, sizeof(struct group *));
    s->memo[ALERT_MEMO_DISPATCH] = m;
    return m;
}

/* ---- Making and ending groups ---- */

static mono_ms first_tick(const struct dispatch *d, const struct route *r,
                          const struct alert_slot *first)
{
    struct wire_time over = wire_time_add_ms(first->value->starts_at, r->group_wait_ms);
    return wire_time_cmp(over, d->wall) < 0 ? d->now : mono_add(d->now, r->group_wait_ms);
}

uint64_t dispatch_group_id(struct str route_id, fingerprint labels)
{
    uint64_t h = UINT64_C(14695981039346656037); /* FNV-1a: it stands in files */
    for (size_t i = 0; i < route_id.n; i++)
        h = (h ^ (uint8_t)route_id.p[i]) * UINT64_C(1099511628211);
    return (h ^ labels) * UINT64_C(1099511628211);
}

/* The timer that the group had before the restart or reload, if it is known. It never waits longer than a new one would, and
 * after a reload or a start with another configuration, which may have given it another receiver, lifted a mute or shortened
 * group_wait, not longer than upstream lets it. */
static bool take_restored(struct dispatch *d, struct group *g, const struct alert_slot *first,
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
    g->has_beat = !t->reload && ahead_ms <= longest_ms;
    g->beat = mono_add(d->now, ahead_ms);
    mem_free(t);
    return true;
}

/* For the journal: when the group is due next, or that it is gone. */
static void tell_timer(struct dispatch *d, const struct group *g, bool gone)
{
    ASSERT(g->due || timer_is_armed(&g->timer)); /* G6 */
    mono_ms due = g->due ? g->tick : g->timer.deadline;
    const struct alert_timer t = { g->route->id, g->fp,
                                   gone ? WIRE_TIME_ZERO
                                        : wire_time_add_ms(d->wall, due.ms - d->now.ms),
                                   g->flushed, d->config.hash };
    buf_reset(&d->text);
    alert_record_write_timer(&d->text, &t);
    alert_snapshot_add(&d->timer_news, buf_view(&d->text));
}

/* A copy at *text, which moves on. */
static struct str put_text(char **text, struct str s)
{
    memcpy(*text, s.p, s.n);
    *text += s.n;
    return str_of(*text - s.n, s.n);
}

static struct group_head *head_new(struct labels labels, struct str key)
{
    size_t bytes = key.n;
    for (size_t i = 0; i < labels.n; i++)
        bytes += labels.v[i].name.n + labels.v[i].value.n;
    struct group_head *h = mem_alloc(sizeof *h + labels.n * sizeof(struct label) + bytes);
    struct label *v = (struct label *)(void *)(h + 1);
    char *text = (char *)(v + labels.n);
    for (size_t i = 0; i < labels.n; i++) {
        v[i].name = put_text(&text, labels.v[i].name);
        v[i].value = put_text(&text, labels.v[i].value);
    }
    h->labels = (struct labels){ v, labels.n };
    h->key = put_text(&text, key);
    ASSERT(text == (char *)(v + labels.n) + bytes);
    atomic_init(&h->refs, 1);
    return h;
}

void dispatch_group_head_release(struct group_head *h)
{
    unsigned before = atomic_fetch_sub_explicit(&h->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1)
        mem_free(h);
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
    g->head = head_new(labels, buf_view(&d->text));
    MEM_RESERVE(d->groups, d->groups_capacity, d->groups_count + 1);
    g->at = d->groups_count;
    d->groups[d->groups_count++] = g;
    const struct group *twin = map64_put(&d->by_route[r->index], fp, g);
    ASSERT(!twin); /* G1 */
    mono_ms tick;
    if (!take_restored(d, g, first, &tick))
        tick = first_tick(d, r, first);
    timer_arm(&d->timers, &g->timer, tick);
    tell_timer(d, g, false);
    return g;
}

static void group_free(struct group *g)
{
    ASSERT(!g->flush && !g->queued && !timer_is_armed(&g->timer));
    group_members_deinit(&g->members);
    dispatch_group_head_release(g->head);
    mem_free(g->muted_by);
    mem_free(g);
}

/* A group without members, of this generation. */
static void group_end(struct dispatch *d, struct group *g)
{
    ASSERT(g->members.count == 0); /* G4 */
    tell_timer(d, g, true);
    timer_disarm(&d->timers, &g->timer);
    const struct group *listed = map64_remove(&d->by_route[g->route->index], g->fp);
    ASSERT(listed == g && d->groups[g->at] == g); /* G1 */
    struct group *last = d->groups[--d->groups_count];
    d->groups[g->at] = last;
    last->at = g->at;
    group_free(g);
}

void dispatch_group_let_go(struct dispatch *d, struct group *g)
{
    ASSERT(g->members.count > 0); /* G4 */
    struct restored_timer *t = MEM_NEW(struct restored_timer);
    *t = (struct restored_timer){ .due = wire_time_add_ms(d->wall, g->tick.ms - d->now.ms),
                                  .flushed = g->flushed,
                                  .reload = true };
    mem_free(map64_put(&d->timers_restored, g->id, t));
    struct member_at at = { 0 };
    struct alert_slot *s;
    while ((s = group_members_next(&g->members, &at)) != NULL)
        alert_slot_release(d->alerts, s);
    group_free(g);
}

/* ---- Membership ---- */

/* It left this group before the restart or reload, and nothing was heard of it since. */
static bool was_told(const struct dispatch *d, const struct alert_slot *s, const struct route *r,
                     fingerprint labels)
{
    return alert_slot_state(s, d->wall) == ALERT_RESOLVED &&
           alert_store_was_told(d->alerts, s, dispatch_group_id(r->id, labels));
}

static struct event_group told_as(const struct group *g)
{
    return (struct event_group){ .key = g->head->key,
                                 .receiver = g->route->receiver,
                                 .labels = g->head->labels };
}

void dispatch_group_route(struct dispatch *d, struct alert_slot *s)
{
    struct route_memo *m = dispatch_group_memo(d, s);
    if (!m)
        m = memo_make(d, s);
    if (m->groups == 0)
        s->mark = ALERT_UNPROCESSED;
    struct group **groups = memo_groups(m);
    for (size_t i = 0; i < m->set->n && m->groups != m->set->n; i++) {
        if (groups[i])
            continue;
        const struct route *r = route_tree_at(d->config.routes, m->set->v[i]);
        arena_reset(&d->scratch);
        struct labels labels =
            route_group_labels(&d->scratch, r, alert_labels(s->value, &d->scratch));
        fingerprint fp = labels_fingerprint(labels);
        if (was_told(d, s, r, fp))
            continue;
        struct group *g = map64_get(&d->by_route[r->index], fp);
        if (!g)
            g = group_new(d, r, fp, labels, s);
        ASSERT(g->route == r && g->fp == fp); /* G1 */
        group_members_add(&g->members, s);
        g->gained |= !g->flushed || d->phase == PHASE_RUNNING;
        alert_slot_retain(s);
        groups[i] = g;
        const struct event_group told = told_as(g);
        events_alert_grouped(d->options.events, d->wall, &told, s->value, s->ends_at);
        m->groups++;
        d->version++;
    }
}

static void leave(struct dispatch *d, struct group *g, struct alert_slot *s)
{
    struct route_memo *m = dispatch_group_memo(d, s);
    ASSERT(m && m->groups > 0); /* G2 */
    struct group **at = memo_groups(m);
    for (; *at != g; at++)
        ASSERT(at + 1 < memo_groups(m) + m->set->n); /* G2 */
    *at = NULL;
    m->groups--;
    bool was_in = group_members_remove(&g->members, s);
    ASSERT(was_in); /* G2 */
    d->version++;
    const struct event_group told = told_as(g);
    events_alert_resolved(d->options.events, d->wall, &told, s->value, s->ends_at);
    alert_store_tell(d->alerts, s, g->id);
    alert_slot_release(d->alerts, s);
}

/* ---- Ticks ---- */

void dispatch_group_make_due(struct dispatch *d, struct group *g, mono_ms tick)
{
    ASSERT(!g->due && !g->queued);
    g->due = true;
    g->tick = tick;
    if (g->flush)
        return; /* G3 */
    ASSERT(!d->due_first == !d->due_last);
    g->queued = true;
    g->next_due = NULL;
    *(d->due_last ? &d->due_last->next_due : &d->due_first) = g;
    d->due_last = g;
}

struct group *dispatch_group_pop_due(struct dispatch *d)
{
    struct group *g = d->due_first;
    if (!g)
        return NULL;
    ASSERT(g->due && g->queued);
    d->due_first = g->next_due;
    if (!d->due_first)
        d->due_last = NULL;
    g->queued = false;
    return g;
}

mono_ms dispatch_next_flush(const struct dispatch *d, const struct route *r,
                            fingerprint group_labels)
{
    if (d->phase != PHASE_RUNNING || r->index >= route_tree_count(d->config.routes) ||
        route_tree_at(d->config.routes, r->index) != r)
        return MONO_NEVER;
    const struct group *g = map64_get(&d->by_route[r->index], group_labels);
    ASSERT(!g || g->due || timer_is_armed(&g->timer)); /* G6 */
    return !g ? MONO_NEVER : g->due || g->flush ? g->tick : g->timer.deadline;
}

void dispatch_group_start_flush(struct dispatch *d, struct group *g)
{
    ASSERT(g->due && !g->flush && !g->queued); /* G3 */
    ASSERT(g->members.count > 0);              /* G4 */
    const struct route *r = g->route;
    g->due = false;
    g->flushed = true;
    int64_t late_ms = g->has_beat && d->has_peers ? (d->now.ms - g->beat.ms) % r->group_interval_ms
                                                  : 0; /* G5; < 0: early */
    g->has_beat = false;
    timer_arm(&d->timers, &g->timer,
              mono_add(d->now, late_ms < 0 ? -late_ms : r->group_interval_ms - late_ms));
    struct notify_alert *alerts = mem_alloc_array(g->members.count, sizeof *alerts);
    size_t n = 0;
    struct member_at at = { 0 };
    struct alert_slot *s;
    while ((s = group_members_next(&g->members, &at)) != NULL) {
        alert_slot_retain(s);
        alerts[n++] =
            (struct notify_alert){ s, s->updated_at, alert_slot_state(s, d->wall), false };
    }
    ASSERT(n == g->members.count);
    if (g->gained)
        dispatch_tell_due(d, g, alerts, n);
    g->gained = false;
    struct notify_flush_spec spec = {
        .owner = g,
        .receivers = d->config.receivers,
        .receiver = r->receiver_index,
        .group_key = g->head->key,
        .group_labels = g->head->labels,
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
    };
    g->flush = notifier_flush(d->notifier, d->now, &spec, alerts, n);
}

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
        g->muted_by[i] = put_text(&text, names[i]);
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
    ASSERT(n <= g->members.count); /* nobody leaves but here */
    dispatch_tell_findings(d, g, alerts, n);
    for (size_t i = 0; notify_flush_ok(f) && i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        if (alerts[i].state == ALERT_RESOLVED &&
            wire_time_cmp(alerts[i].updated_at, s->updated_at) == 0)
            leave(d, g, s);
    }
    if (g->members.count == 0) {
        group_end(d, g);
        return;
    }
    g->failed = !notify_flush_ok(f);
    if (!g->failed)
        tell_timer(d, g, false);
    if (g->due) {
        g->due = false;
        dispatch_group_make_due(d, g, g->tick);
    }
}
