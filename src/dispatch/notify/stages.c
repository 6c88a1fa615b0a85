/* The stages, and the table that puts them in order.
 *
 * A stage of the flush works on f->alerts from f->cursor on and may stop at the end of a slice; a stage of a run is short,
 * but for hashing and building, which cost a little per alert and are charged to the slice.
 *
 * T1  Stages up to "silence" only set `muted`; what is left of the flush is known when the last of them has passed.
 * T2  No attempt is made without the dedup stage having said so at this moment: a run that waited for anything comes back
 *     through "dedup".
 * T3  An entry is logged only by "record", only after a success. Skipping an acknowledged repeat changes only the
 *     expiry of an entry. */
#include "dispatch/notify/notifier_int.h"

#include "silence/ack.h"

#include <stdlib.h>

/* Alerts put into a notification at a time: about half a millisecond. The decision is made again in between. */
static const size_t BUILD_SLICE = 8192;

/* Logged as all that fires, it differs from whatever a group has: the next flush of any replica tells it, an Alertmanager's too. */
static const uint64_t NO_ALERT = 0;

enum { SILENCES_TOLD_MAX = 16 }; /* of one alert, to the recorder of events */
enum { SILENCES_AGE_MS = 1000 }; /* a run that has waited for longer looks at the silences again */

/* ---- Per flush ---- */

static enum stage_result stage_settle(struct stage_call *c, struct notify_flush *f)
{
    (void)f;
    bool may = c->nt->settled && !c->nt->held;
    return may ? STAGE_PASS
               : STAGE_WAIT; /* woken by notifier_set_peers() and notifier_hold(), ended by the deadline */
}

static void mute(struct notify_flush *f, struct notify_alert *a, struct counter *suppressed)
{
    ASSERT(!a->muted && f->left > 0);
    a->muted = true;
    a->slot->mark = ALERT_SUPPRESSED;
    f->left--;
    counter_add(suppressed, 1);
}

/* Walks the alerts that are left, a slice at a time, and mutes those that `is_muted` says. */
static enum stage_result filter(struct stage_call *c, struct notify_flush *f,
                                struct counter *suppressed,
                                bool (*is_muted)(struct stage_call *c, struct notify_flush *f,
                                                 struct alert_slot *s))
{
    ASSERT(!f->runs && !f->hashes.firing); /* T1 */
    for (; f->cursor < f->alerts_count; f->cursor++) {
        if (*c->budget == 0)
            return STAGE_MORE;
        --*c->budget;
        struct notify_alert *a = &f->alerts[f->cursor];
        if (a->muted)
            continue;
        if (is_muted(c, f, a->slot))
            mute(f, a, suppressed);
        else
            a->slot->mark = ALERT_ACTIVE;
    }
    return f->left ? STAGE_PASS : STAGE_END;
}

static bool is_inhibited(struct stage_call *c, struct notify_flush *f, struct alert_slot *s)
{
    struct event_lines *events = c->nt->options.events;
    fingerprint by;
    bool muted = inhibitor_query(f->inhibitor, c->wall, s, &by);
    if (muted && events)
        events_inhibition_muted(events, c->wall, inhibitor_rule(f->inhibitor, c->wall, s), s->value,
                                by);
    return muted;
}

static enum stage_result stage_inhibit(struct stage_call *c, struct notify_flush *f)
{
    return filter(c, f, &c->nt->stats.suppressed_inhibition, is_inhibited);
}

static bool is_silenced(struct stage_call *c, struct notify_flush *f, struct alert_slot *s)
{
    struct event_lines *events = c->nt->options.events;
    struct str ids[SILENCES_TOLD_MAX];
    size_t n = silencer_query(c->nt->silencer, c->wall, s, ids, events ? SILENCES_TOLD_MAX : 0);
    (void)f;
    for (size_t i = 0; events && i < n && i < SILENCES_TOLD_MAX; i++)
        events_silence_muted(events, c->wall, silencer_get(c->nt->silencer, ids[i]), s->value);
    return n > 0;
}

static enum stage_result stage_silence(struct stage_call *c, struct notify_flush *f)
{
    return filter(c, f, &c->nt->stats.suppressed_silence, is_silenced);
}

static size_t items_containing(const struct notify_window *w, struct wire_time t)
{
    size_t count = 0;
    for (size_t i = 0; i < w->n; i++)
        count += time_interval_contains(&w->v[i], t.s);
    return count;
}

static void add_muted_by(struct notify_flush *f, const struct notify_window *w)
{
    ARENA_RESERVE(&f->arena, f->muted_by, f->muted_by_capacity, f->muted_by_count + 1);
    f->muted_by[f->muted_by_count++] = arena_str(&f->arena, w->name);
}

/* Outside of its active windows a group is muted by all of them; else by a mute window once for each item that contains the tick. */
static enum stage_result stage_time(struct stage_call *c, struct notify_flush *f)
{
    ASSERT(f->muted_by_count == 0 && f->left > 0); /* else it had ended */
    f->time_ran = true;
    bool inactive = f->active_count != 0;
    for (size_t i = 0; inactive && i < f->active_count; i++)
        inactive = !items_containing(&f->active[i], f->tick);
    for (size_t i = 0; inactive && i < f->active_count; i++)
        add_muted_by(f, &f->active[i]);
    for (size_t i = 0; !inactive && i < f->mute_count; i++)
        for (size_t n = items_containing(&f->mute[i], f->tick); n > 0; n--)
            add_muted_by(f, &f->mute[i]);
    if (f->muted_by_count == 0)
        return STAGE_PASS;
    counter_add(inactive ? &c->nt->stats.suppressed_active_time
                         : &c->nt->stats.suppressed_mute_time,
                f->left);
    return STAGE_END;
}

static void lists_init(struct hash_lists *l, struct arena *a, size_t n)
{
    uint64_t **lists[] = { &l->firing, &l->resolved, &l->held, &l->log_firing, &l->log_resolved };
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        *lists[i] = arena_alloc_array(a, n, sizeof(uint64_t));
}

static void lists_add(struct hash_lists *l, enum alert_state state, uint64_t hash)
{
    switch (state) {
    case ALERT_FIRING:
        l->firing[l->firing_count++] = hash;
        l->log_firing[l->log_firing_count++] = hash;
        break;
    case ALERT_HELD:
        l->held[l->held_count++] = hash;
        l->log_firing[l->log_firing_count++] = hash;
        break;
    case ALERT_RESOLVED:
        l->log_resolved[l->resolved_count] = hash;
        l->resolved[l->resolved_count++] = hash;
        break;
    }
}

static void lists_sort(struct hash_lists *l, struct arena *scratch)
{
    ASSERT(l->firing_count + l->held_count == l->log_firing_count);
    notify_sort_hashes(scratch, l->firing, l->firing_count);
    notify_sort_hashes(scratch, l->held, l->held_count);
    notify_sort_hashes(scratch, l->resolved, l->resolved_count);
}

static enum stage_result stage_hash(struct stage_call *c, struct notify_flush *f)
{
    if (!f->hashes.firing)
        lists_init(&f->hashes, &f->arena, f->left);
    for (; f->cursor < f->alerts_count; f->cursor++) {
        if (*c->budget == 0)
            return STAGE_MORE;
        --*c->budget;
        const struct notify_alert *a = &f->alerts[f->cursor];
        if (!a->muted)
            lists_add(&f->hashes, a->state, a->slot->value->nflog_hash);
    }
    ASSERT(f->hashes.log_firing_count + f->hashes.resolved_count == f->left); /* T1 */
    lists_sort(&f->hashes, &c->nt->scratch);
    f->hashes.taken = f->taken;
    return STAGE_PASS;
}

/* ---- Per integration ---- */

static void spend(struct stage_call *c, size_t n)
{
    *c->budget -= n < *c->budget ? n : *c->budget;
}

static const uint64_t *sorted_copy(struct arena *a, const uint64_t *v, size_t n)
{
    uint64_t *copy = arena_alloc_array(a, n, sizeof *copy);
    if (n)
        memcpy(copy, v, n * sizeof *v);
    notify_sort_hashes(a, copy, n);
    return copy;
}

/* With its hashes ascending; *entry is zero if nothing is logged. */
static bool read_entry(struct stage_call *c, const struct run *r, struct nflog_entry *entry)
{
    *entry = (struct nflog_entry){ .timestamp = WIRE_TIME_ZERO };
    bool has_entry = nflog_query(c->nt->log, &c->nt->scratch, r->key, entry);
    entry->firing = sorted_copy(&c->nt->scratch, entry->firing, entry->firing_count);
    entry->resolved = sorted_copy(&c->nt->scratch, entry->resolved, entry->resolved_count);
    return has_entry;
}

static enum alert_state state_seen(const struct run *r, size_t i)
{
    return r->states ? (enum alert_state)r->states[i] : r->flush->alerts[i].state;
}

/* Silences that have come since the flush began: it waited for its turn, or for a receiver, and may do so for minutes. */
static void mute_again(struct stage_call *c, struct run *r)
{
    struct notify_flush *f = r->flush;
    if (mono_before(c->now, mono_add(r->muted_at, SILENCES_AGE_MS)))
        return;
    for (size_t i = 0; i < f->alerts_count; i++)
        if (!f->alerts[i].muted && is_silenced(c, f, f->alerts[i].slot))
            mute(f, &f->alerts[i], &c->nt->stats.suppressed_silence);
    r->muted_at = c->now;
    spend(c, f->alerts_count);
}

/* The alerts that the last message told as resolved. */
struct told_ends {
    struct wire_time at;
    const uint64_t *hashes; /* ascending */
    size_t n;
};

static int by_hash(const void *a, const void *b)
{
    return *(const uint64_t *)a < *(const uint64_t *)b
               ? -1
               : *(const uint64_t *)a > *(const uint64_t *)b;
}

static bool end_was_told(const struct told_ends *told, const struct alert_slot *s)
{
    return told->n &&
           bsearch(&s->value->nflog_hash, told->hashes, told->n, sizeof *told->hashes, by_hash);
}

/* A replica that was away may have a later re-send than the one that ran out with its peers, or have missed the end where no alerts
 * travel. That is no news after their "resolved": rules repeat what still fires, and that is waited for. Not of a sender that may say
 * it only once, not of what was heard since the start and is too young to have run out (it fires anew), and not by a clock that is
 * ahead, which no re-send would catch up with. */
static bool fires_by_older_word(const struct stage_call *c, const struct told_ends *told,
                                const struct alert_slot *s)
{
    if (wire_time_cmp(s->updated_at, told->at) >= 0 || wire_time_cmp(told->at, c->wall) > 0)
        return false;
    int64_t lasts_ms = wire_time_to_ms(s->ends_at) - wire_time_to_ms(s->updated_at);
    bool young = wire_time_to_ms(told->at) - wire_time_to_ms(s->value->starts_at) < lasts_ms;
    return (!young || alert_store_is_from_before(c->nt->alerts, s)) && end_was_told(told, s) &&
           alert_source_of_url(s->value->family->generator_url);
}

/* Since the flush, while the run waited for its turn. The other way round it stays as it was seen, or it would never be told. */
static bool fires_again(const struct stage_call *c, const struct run *r, size_t i)
{
    return !r->attempts && state_seen(r, i) == ALERT_RESOLVED &&
           alert_slot_state(r->flush->alerts[i].slot, c->wall) == ALERT_FIRING;
}

static bool any_fires_again(const struct stage_call *c, const struct run *r)
{
    for (size_t i = 0; r->hashes->resolved_count && i < r->flush->alerts_count; i++)
        if (fires_again(c, r, i))
            return true;
    return false;
}

/* The alerts that are left are looked at again, for this integration. `anew`: also whether they fire. */
static void look_again(struct stage_call *c, struct run *r, const struct told_ends *told, bool anew)
{
    struct notify_flush *f = r->flush;
    ASSERT(f->left <= r->left); /* what a run has muted stays so */
    struct hash_lists *l = arena_alloc(&f->arena, sizeof *l);
    uint8_t *states = arena_alloc(&f->arena, f->alerts_count);
    lists_init(l, &f->arena, f->left);
    for (size_t i = 0; i < f->alerts_count; i++) {
        const struct notify_alert *a = &f->alerts[i];
        enum alert_state state =
            anew || fires_again(c, r, i) ? alert_slot_state(a->slot, c->wall) : state_seen(r, i);
        if (state == ALERT_FIRING && fires_by_older_word(c, told, a->slot))
            state = ALERT_HELD;
        states[i] = (uint8_t)state;
        if (!a->muted)
            lists_add(l, state, a->slot->value->nflog_hash);
    }
    ASSERT(l->log_firing_count + l->resolved_count == f->left);
    lists_sort(l, &c->nt->scratch);
    l->taken = anew ? c->wall : r->hashes->taken;
    r->hashes = l;
    r->states = states;
    r->left = f->left;
    notification_release(r->n);
    r->n = NULL;
    spend(c, f->alerts_count);
}

/* What is left to say, of what was seen, after this entry. */
static enum notify_reason compare(struct stage_call *c, const struct run *r, bool has_entry,
                                  const struct nflog_entry *entry)
{
    const struct notify_flush *f = r->flush;
    const struct hash_lists *l = r->hashes;
    struct notify_question q = {
        .firing = l->firing,
        .firing_count = l->firing_count,
        .resolved = l->resolved,
        .resolved_count = l->resolved_count,
        .held = l->held,
        .held_count = l->held_count,
        .has_entry = has_entry,
        .entry_firing = entry->firing,
        .entry_firing_count = entry->firing_count,
        .entry_resolved = entry->resolved,
        .entry_resolved_count = entry->resolved_count,
        .entry_timestamp = entry->timestamp,
        .entry_is_later = wire_time_cmp(entry->timestamp, f->taken) > 0,
        .send_resolved = r->integration->send_resolved,
        .now = f->tick,
        .repeat_interval_ms = f->repeat_interval_ms,
    };
    spend(c, 1 + (f->left + entry->firing_count + entry->resolved_count) / 4);
    return notify_decide(&q);
}

bool notify_is_said(struct stage_call *c, struct run *r)
{
    ASSERT(r->attempt); /* of any other run decide() says it, which looks again */
    struct nflog_entry entry;
    r->undecided = false;
    return read_entry(c, r, &entry) && compare(c, r, true, &entry) == NOTIFY_REASON_NONE;
}

/* An alert is held since nobody listened when it ran out. A peer that told its end afterwards did listen. */
static void mind_what_ended(struct stage_call *c, struct run *r, const struct told_ends *told)
{
    for (size_t i = 0; told->n && i < r->flush->alerts_count; i++) {
        struct alert_slot *s = r->flush->alerts[i].slot;
        enum alert_state seen = state_seen(r, i);
        bool released =
            seen == ALERT_HELD && wire_time_cmp(told->at, s->ends_at) >= 0 && end_was_told(told, s);
        if (released)
            alert_store_release(c->nt->alerts, s);
        r->look = r->look || released || (seen == ALERT_FIRING && fires_by_older_word(c, told, s));
    }
}

/* Passes the notification log record in nt->text, if there is one, to the journal and the peers. */
static void publish_record(struct stage_call *c)
{
    if (c->nt->text.n == 0)
        return;
    struct notify_effect *e = notify_out_add(c->out, NOTIFY_RECORD);
    e->bytes = arena_str(&c->out->arena, buf_view(&c->nt->text));
}

/* Returns true if every firing alert that the run would send is acknowledged. */
static bool all_acknowledged(struct stage_call *c, const struct run *r)
{
    const struct notify_flush *f = r->flush;
    const struct ack_index *acks = silencer_acks(c->nt->silencer, c->wall);
    for (size_t i = 0; i < f->alerts_count; i++) {
        const struct notify_alert *a = &f->alerts[i];
        if (!a->muted && state_seen(r, i) == ALERT_FIRING &&
            !ack_index_find(acks, a->slot->value, c->wall))
            return false;
        spend(c, 1);
    }
    return true;
}

/* Decides whether a repeat that is due is skipped because its alerts are acknowledged.
 *
 * A log entry expires after two repeat intervals unless a repeat replaces it. Without the entry, the group would be notified as new
 * and its resolution would not be notified at all. Skipping a repeat therefore extends the entry. */
static bool skip_acknowledged_repeat(struct stage_call *c, const struct run *r,
                                     const struct nflog_entry *entry)
{
    if (!all_acknowledged(c, r))
        return false;

    buf_reset(&c->nt->text);
    nflog_extend(c->nt->log, c->wall, entry, &c->nt->text);
    publish_record(c);
    counter_add(&c->nt->stats.repeats_acknowledged, 1);
    return true;
}

/* What the log says now. */
static enum notify_reason decide(struct stage_call *c, struct run *r, struct nflog_entry *entry)
{
    const struct notify_flush *f = r->flush;
    ASSERT(r->begun && !r->attempt); /* what is in flight is logged as it was seen */
    bool has_entry = read_entry(c, r, entry);
    /* A peer has said something since we looked: what we saw may be older than that, and would take it back. Once per entry,
     * also if its writer's clock is ahead of ours. */
    bool overtaken = has_entry && wire_time_cmp(entry->timestamp, r->hashes->taken) > 0 &&
                     wire_time_cmp(entry->timestamp, r->looked_for) != 0;
    if (overtaken)
        r->looked_for = entry->timestamp;
    mute_again(c, r);
    const struct told_ends told = { entry->timestamp, entry->resolved, entry->resolved_count };
    mind_what_ended(c, r, &told);
    if (overtaken || r->look || f->left < r->left || any_fires_again(c, r))
        look_again(c, r, &told, overtaken || r->look);
    r->look = false;
    enum notify_reason reason = f->left ? compare(c, r, has_entry, entry) : NOTIFY_REASON_NONE;
    return reason == NOTIFY_REASON_REPEAT && skip_acknowledged_repeat(c, r, entry)
               ? NOTIFY_REASON_NONE
               : reason;
}

static void count_once(struct stage_call *c, struct run *r)
{
    if (!r->counted)
        notify_count_notification(c->nt, r);
    r->counted = true;
}

/* It is the run's turn. Does the state of the integration forbid an attempt? */
static bool is_spared(struct stage_call *c, struct run *r)
{
    r->admitted = r->admitted || r->serial || notify_outage_admits(c->nt, c->now, r);
    return !r->admitted;
}

static bool nothing_to_say(struct stage_call *c, struct run *r)
{
    struct nflog_entry entry;
    r->undecided = false;
    return decide(c, r, &entry) == NOTIFY_REASON_NONE;
}

/* Who has nothing to say neither waits nor asks for a turn. */
static enum stage_result stage_wait(struct stage_call *c, struct run *r)
{
    if (!r->begun) {
        r->begun = r->undecided = true;
        r->begun_at = r->muted_at = c->now;
        r->place = c->nt->place;
        r->left = r->flush->left;
    }
    mono_ms turn = notify_turn_due(c, r);
    bool due = !mono_before(c->now, turn), spared = due && is_spared(c, r);
    bool waits = !due || spared || notify_turn_asks(c, r) || notify_turn_is_offered_first(c, r);
    if (waits && (r->undecided || spared) && nothing_to_say(c, r))
        return STAGE_END;
    if (!due) {
        r->admitted = false;
    } else if (spared) {
        count_once(c, r);
        notify_spare(c, r);
        turn = r->next_at;
    } else {
        turn = notify_turn_ask(c, r);
    }
    if (!mono_before(c->now, turn))
        return STAGE_PASS;
    timer_arm(&c->nt->run_timers, &r->timer, mono_min(turn, r->flush->deadline));
    return STAGE_WAIT;
}

const struct nflog_value *notify_data_copy(struct arena *a, const struct nflog_value *data,
                                           size_t n)
{
    struct nflog_value *v = arena_alloc_array(a, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = (struct nflog_value){ arena_str(a, data[i].key), data[i].kind,
                                     arena_str(a, data[i].s), data[i].i, data[i].d };
    return v;
}

/* The view of the group that the sender gets, still without alerts; entry is the one whose data the receiver sees, or
 * NULL. */
static void begin_build(struct run *r, const struct nflog_entry *entry)
{
    struct notify_flush *f = r->flush;
    struct notification *n = notification_new();
    size_t count = r->integration->send_resolved ? f->left : r->hashes->log_firing_count;
    ASSERT(count > 0);
    n->alerts = arena_alloc_array(&n->arena, count, sizeof *n->alerts);
    n->receiver = arena_str(&n->arena, f->receiver->name);
    n->group_key = arena_str(&n->arena, f->group_key);
    n->group_labels = labels_copy(&n->arena, f->group_labels);
    n->route_labels = labels_copy(&n->arena, f->route_labels);
    n->external_url = arena_str(&n->arena, f->receivers->external_url);
    n->reason = r->why;
    n->now = f->tick;
    if (entry) {
        n->data = notify_data_copy(&n->arena, entry->data, entry->data_count);
        n->data_count = entry->data_count;
    }
    r->n = n;
    r->built = 0;
}

/* Puts alerts in, a slice at a time; true when all are. Nobody else has seen the notification yet. */
static bool build(struct stage_call *c, struct run *r)
{
    struct notify_flush *f = r->flush;
    struct notification *n = r->n;
    ASSERT(r->built == f->alerts_count ||
           atomic_load_explicit(&n->refs, memory_order_relaxed) == 1);
    struct notification_alert *v = (struct notification_alert *)(uintptr_t)n->alerts;
    size_t end =
        f->alerts_count - r->built < BUILD_SLICE ? f->alerts_count : r->built + BUILD_SLICE;
    spend(c, (end - r->built) / 4);
    for (; r->built < end; r->built++) {
        const struct notify_alert *a = &f->alerts[r->built];
        bool resolved = state_seen(r, r->built) == ALERT_RESOLVED;
        if (a->muted || (resolved && !r->integration->send_resolved))
            continue;
        v[n->alerts_count++] =
            (struct notification_alert){ alert_retain(a->slot->value), a->slot->ends_at, resolved };
    }
    return end == f->alerts_count;
}

static enum stage_result stage_dedup(struct stage_call *c, struct run *r)
{
    struct nflog_entry entry;
    enum notify_reason why = decide(c, r, &entry);
    if (why == NOTIFY_REASON_NONE)
        return STAGE_END;
    count_once(c, r);
    bool stale = r->n && (why != r->why || wire_time_cmp(entry.timestamp, r->n_entry) != 0);
    r->why = why;
    r->n_entry = entry.timestamp;
    if (stale) {
        notification_release(r->n);
        r->n = NULL;
    }
    bool nothing_to_send = !r->integration->send_resolved && r->hashes->log_firing_count == 0;
    if (nothing_to_send)
        return STAGE_PASS;
    if (!r->n)
        begin_build(r, why == NOTIFY_REASON_FIRST ? NULL : &entry);
    return build(c, r) ? STAGE_PASS : STAGE_MORE; /* more: it is decided again, then built on */
}

static enum stage_result stage_send(struct stage_call *c, struct run *r)
{
    struct notifier *nt = c->nt;
    struct notify_flush *f = r->flush;
    if (!r->n)
        return STAGE_PASS; /* nothing may be sent; it is logged all the same */
    /* It may be somebody else's since it was decided: building takes its time. */
    if (mono_before(c->now, notify_turn_due(c, r)) || notify_turn_asks(c, r)) {
        r->stage = AT_WAIT;
        return STAGE_MORE;
    }
    ASSERT(!r->attempt && !f->abandoned);                                /* E3, E4 */
    ASSERT(r->why != NOTIFY_REASON_NONE && r->built == f->alerts_count); /* T2 */
    ASSERT(!nt->held);
    ASSERT(r->admitted); /* O1 of circuit_breaker.c */
    notify_turn_begin(c, r);
    r->attempt = ++nt->last_attempt;
    r->attempts++;
    r->admitted = false;
    notify_outage_leave(r);
    r->attempt_at = c->now;
    r->attempt_wall = c->wall;
    map64_put(&nt->by_attempt, r->attempt, r);
    gauge_set(&nt->stats.in_flight, (double)nt->by_attempt.count);
    struct notify_effect *e = notify_out_add(c->out, NOTIFY_ATTEMPT);
    e->attempt = (struct notify_attempt){
        .id = r->attempt,
        .n = notification_retain(r->n),
        .receivers = notify_receivers_retain(f->receivers),
        .receiver = f->receiver,
        .integration = r->integration,
        .deadline = f->deadline,
        .begin_by = !nt->alone ? mono_add(c->now, CLAIM_BOUND_MS / 4) : (mono_ms){ 0 },
        .number = r->attempts,
    };
    return STAGE_WAIT; /* for notifier_result() */
}

/* A peer has told something else while the request was on its way. Nobody knows which of the two the receiver took last. */
static bool has_crossed(struct stage_call *c, const struct run *r)
{
    const struct hash_lists *l = r->hashes;
    struct nflog_entry entry;
    if (wire_time_cmp(notify_entry_time(c->nt, r->key), r->n_entry) == 0 ||
        !read_entry(c, r, &entry))
        return false;
    return entry.firing_count != l->log_firing_count ||
           (entry.firing_count &&
            memcmp(entry.firing, sorted_copy(&c->nt->scratch, l->log_firing, l->log_firing_count),
                   entry.firing_count * sizeof *entry.firing) != 0);
}

static enum stage_result stage_record(struct stage_call *c, struct run *r)
{
    struct notify_flush *f = r->flush;
    ASSERT(r->counted && !r->attempt); /* T3 */
    /* After a pause the answer is old. Others may have said something since, and that counts. Not so of a request that hung before:
     * the kernel went on sending it, and it may have arrived last. */
    bool old = c->nt->held && (!r->overdue || r->slept);
    struct wire_time said = old ? r->attempt_wall : c->wall;
    if (old && wire_time_cmp(notify_entry_time(c->nt, r->key), said) > 0)
        return STAGE_END;
    struct nflog_entry entry = {
        .group_key = f->group_key,
        .receiver = { f->receiver->name, str_c(r->integration->name), r->integration->idx },
        .firing = r->hashes->log_firing,
        .firing_count = r->hashes->log_firing_count,
        .resolved = r->hashes->log_resolved,
        .resolved_count = r->hashes->resolved_count,
        .data = r->data,
        .data_count = r->data_count,
    };
    if (has_crossed(c, r)) {
        entry.firing = &NO_ALERT;
        entry.firing_count = 1;
        entry.resolved_count = 0;
    }
    buf_reset(&c->nt->text);
    nflog_log(c->nt->log, said, &entry, f->repeat_interval_ms, &c->nt->text);
    publish_record(c);
    claims_logged(c->nt->claims, r->claim, notify_entry_time(c->nt, r->key));
    return STAGE_END;
}

/* ---- The order ---- */

const struct stage notify_stages[STAGES] = {
    [AT_SETTLE].flush = stage_settle, [AT_INHIBIT].flush = stage_inhibit,
    [AT_TIME].flush = stage_time,     [AT_SILENCE].flush = stage_silence,
    [AT_HASH].flush = stage_hash,     [AT_WAIT].run = stage_wait,
    [AT_DEDUP].run = stage_dedup,     [AT_SEND].run = stage_send,
    [AT_RECORD].run = stage_record,
};
