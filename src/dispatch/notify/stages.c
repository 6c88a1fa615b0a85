/* The stages of the notification pipeline, and the table that orders them.
 *
 * A per-flush stage processes f->alerts from f->cursor and can stop when the budget is exhausted.
 * Per-delivery stages are short, except for hashing and building the notification, which are
 * charged to the budget per alert.
 *
 * Invariants:
 * - T1: The stages up to "silence" only set `muted`. The set of alerts to notify is known once they
 *   have passed.
 * - T2: An attempt always directly follows a positive decision of "dedup". A delivery that has
 *   waited for anything passes through that stage again.
 * - T3: Only "record" adds a log entry, and only after a success. Skipping an acknowledged repeat
 *   only extends an entry's expiry. */
#include "dispatch/notify/notifier_int.h"

#include "model/matcher_effort.h"
#include "silence/ack.h"

#include <stdlib.h>

/* Number of alerts added to a notification per step, which takes about 0.5 ms. Deduplication runs
 * again between steps. */
static const size_t BUILD_SLICE = 8192;

/* Maximum number of silences per alert for which an event is recorded. */
enum { SILENCE_EVENTS_MAX = 16 };

/* The state, for one delivery, of an uncertain alert that its receiver does not know as firing. */
enum { STATE_OMITTED = ALERT_RESOLVED + 1 };

/* A delivery that has waited this long checks the silences again. */
enum { SILENCES_AGE_MS = 1000 };

static void spend_budget(struct stage_call *c, size_t n)
{
    *c->budget -= n < *c->budget ? n : *c->budget;
}

/* ---- Per flush ---- */

/* Waits until the cluster has settled and the pipeline is not held. notifier_set_peers() and
 * notifier_hold() wake the flush; the deadline ends the wait. */
static enum stage_result stage_settle(struct stage_call *c, struct notify_flush *f)
{
    (void)f;
    bool ready = c->nt->settled && !c->nt->held;
    return ready ? STAGE_PASS : STAGE_WAIT;
}

static int compare_hashes(const void *a, const void *b)
{
    return *(const uint64_t *)a < *(const uint64_t *)b
               ? -1
               : *(const uint64_t *)a > *(const uint64_t *)b;
}

/* Sets f->notified from the log entries of all integrations. */
static void read_notified(struct stage_call *c, struct notify_flush *f)
{
    uint64_t *v = NULL;
    size_t n = 0, capacity = 0;
    for (size_t i = 0; i < f->receiver->n; i++) {
        const struct notify_integration *integration = &f->receiver->v[i];
        buf_reset(&c->nt->text);
        nflog_key_write(&c->nt->text, f->group_key,
                        &(struct nflog_receiver){ f->receiver->name, str_c(integration->name),
                                                  integration->idx });

        /* Check for the entry first, because a query that finds nothing is counted as an error. */
        const struct str key = buf_view(&c->nt->text);
        struct nflog_entry entry;
        if (!nflog_timestamp(c->nt->log, key, &entry.timestamp) ||
            !nflog_query(c->nt->log, &c->nt->scratch, key, &entry) || entry.firing_count == 0)
            continue;

        ARENA_RESERVE(&f->arena, v, capacity, n + entry.firing_count);
        memcpy(v + n, entry.firing, entry.firing_count * sizeof *v);
        n += entry.firing_count;
    }

    notify_sort_hashes(&c->nt->scratch, v, n);
    f->notified = v;
    f->notified_count = n;
    spend_budget(c, n / 4);
}

static bool contains(const uint64_t *sorted, size_t n, uint64_t hash)
{
    return n && bsearch(&hash, sorted, n, sizeof hash, compare_hashes);
}

static bool was_notified(const struct notify_flush *f, uint64_t hash)
{
    return contains(f->notified, f->notified_count, hash);
}

static bool is_selected(const struct notify_flush *f, const struct alert_slot *s)
{
    return !f->select || f->select(f->arg, f->owner, s);
}

/* Leaves an alert out of the flush unless it is selected or the receiver knows it. After crossed
 * notifications, the receiver may know any resolved alert. */
static void apply_selection(const struct stage_call *c, struct notify_flush *f,
                            struct notify_alert *a)
{
    if (a->muted || is_selected(f, a->slot) || was_notified(f, a->slot->value->nflog_hash) ||
        (was_notified(f, nflog_no_alert) && alert_slot_state(a->slot, c->wall) == ALERT_RESOLVED))
        return;
    a->muted = true;
    f->left--;
}

static enum stage_result stage_select(struct stage_call *c, struct notify_flush *f)
{
    if (!f->select)
        return STAGE_PASS;
    if (f->cursor == 0)
        read_notified(c, f);

    /* Each call advances, so that the log is read only once. */
    do
        apply_selection(c, f, &f->alerts[f->cursor]);
    while (++f->cursor < f->alerts_count && *c->budget > 0 && --*c->budget > 0);

    if (f->cursor < f->alerts_count)
        return STAGE_MORE;
    return f->left ? STAGE_PASS : STAGE_END;
}

static void mute_alert(struct notify_flush *f, struct notify_alert *a, struct counter *suppressed)
{
    ASSERT(!a->muted && f->left > 0);
    a->muted = true;
    a->slot->mark = ALERT_SUPPRESSED;
    f->left--;
    counter_add(suppressed, 1);
}

enum mute_result { NOT_MUTED, MUTED, MUTE_UNFINISHED };

/* Mutes the remaining alerts that is_muted selects. Returns STAGE_MORE if the budget runs
 * out, STAGE_WAIT if the flush must wait for costly matching, and STAGE_END if no alert remains. */
static enum stage_result filter_alerts(struct stage_call *c, struct notify_flush *f,
                                       struct counter *suppressed,
                                       enum mute_result (*is_muted)(struct stage_call *c,
                                                                    struct notify_flush *f,
                                                                    struct alert_slot *s))
{
    ASSERT(!f->deliveries && !f->hashes.firing); /* T1 */

    for (; f->cursor < f->alerts_count; f->cursor++) {
        if (*c->budget == 0)
            return STAGE_MORE;
        --*c->budget;
        struct notify_alert *a = &f->alerts[f->cursor];
        if (a->muted)
            continue;
        const enum mute_result result = is_muted(c, f, a->slot);
        if (result == MUTE_UNFINISHED) {
            notify_costly_add(&c->nt->costly, f);
            return STAGE_WAIT;
        }
        if (result == MUTED)
            mute_alert(f, a, suppressed);
        else
            a->slot->mark = ALERT_ACTIVE;
    }

    return f->left ? STAGE_PASS : STAGE_END;
}

static enum mute_result is_inhibited(struct stage_call *c, struct notify_flush *f,
                                     struct alert_slot *s)
{
    struct event_lines *events = c->nt->options.events;
    fingerprint by;
    uint64_t steps_before = inhibitor_steps(f->inhibitor);
    bool muted = inhibitor_query(f->inhibitor, c->wall, s, &by);
    spend_budget(c, (inhibitor_steps(f->inhibitor) - steps_before) / MATCHER_STEPS_PER_ALERT);
    if (muted && events)
        events_inhibition_muted(events, c->wall, inhibitor_rule(f->inhibitor, c->wall, s), s->value,
                                by);
    return muted ? MUTED : NOT_MUTED;
}

static enum stage_result stage_inhibit(struct stage_call *c, struct notify_flush *f)
{
    return filter_alerts(c, f, &c->nt->stats.suppressed_inhibition, is_inhibited);
}

static enum mute_result is_silenced(struct stage_call *c, struct notify_flush *f,
                                    struct alert_slot *s)
{
    struct event_lines *events = c->nt->options.events;
    struct str ids[SILENCE_EVENTS_MAX];
    uint64_t steps_before = silencer_steps(c->nt->silencer);
    size_t n = silencer_query(c->nt->silencer, c->wall, s, ids, events ? SILENCE_EVENTS_MAX : 0);
    spend_budget(c, (silencer_steps(c->nt->silencer) - steps_before) / MATCHER_STEPS_PER_ALERT);
    (void)f;
    if (n == SILENCER_UNFINISHED)
        return MUTE_UNFINISHED;
    for (size_t i = 0; events && i < n && i < SILENCE_EVENTS_MAX; i++)
        events_silence_muted(events, c->wall, silencer_get(c->nt->silencer, ids[i]), s->value);
    return n > 0 ? MUTED : NOT_MUTED;
}

/* Like is_silenced(), but leaves costly matching to the turn of the flush (costly.c). */
static enum mute_result is_silenced_in_turn(struct stage_call *c, struct notify_flush *f,
                                            struct alert_slot *slot)
{
    if (!c->nt->costly.has_turn && silencer_query_is_costly(c->nt->silencer, slot))
        return MUTE_UNFINISHED;
    notify_costly_remove(&c->nt->costly, f);
    return is_silenced(c, f, slot);
}

static enum stage_result stage_silence(struct stage_call *c, struct notify_flush *f)
{
    return filter_alerts(c, f, &c->nt->stats.suppressed_silence, is_silenced_in_turn);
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

/* Applies the route's time intervals at the scheduled flush time. A group outside all its active
 * intervals is muted by each of them. Otherwise a mute interval is listed once for each of its
 * items that matches. */
static enum stage_result stage_time(struct stage_call *c, struct notify_flush *f)
{
    ASSERT(f->muted_by_count == 0 && f->left > 0); /* Otherwise the flush would have ended. */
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
    uint64_t **lists[] = { &l->firing, &l->resolved, &l->uncertain, &l->log_firing,
                           &l->log_resolved };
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
    case ALERT_UNCERTAIN:
        l->uncertain[l->uncertain_count++] = hash;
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
    ASSERT(l->firing_count + l->uncertain_count == l->log_firing_count);
    notify_sort_hashes(scratch, l->firing, l->firing_count);
    notify_sort_hashes(scratch, l->uncertain, l->uncertain_count);
    notify_sort_hashes(scratch, l->resolved, l->resolved_count);
}

/* Collects the hashes of the remaining alerts, which all deliveries initially share. */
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

static const uint64_t *sorted_copy(struct arena *a, const uint64_t *v, size_t n)
{
    uint64_t *copy = arena_alloc_array(a, n, sizeof *copy);
    if (n)
        memcpy(copy, v, n * sizeof *v);
    notify_sort_hashes(a, copy, n);
    return copy;
}

/* Reads the log entry of r, with sorted hash lists in the scratch arena. If there is none, returns
 * false and sets *entry to an empty entry. */
static bool read_entry(struct stage_call *c, const struct delivery *r, struct nflog_entry *entry)
{
    *entry = (struct nflog_entry){ .timestamp = WIRE_TIME_ZERO };
    bool has_entry = nflog_query(c->nt->log, &c->nt->scratch, r->key, entry);
    entry->firing = sorted_copy(&c->nt->scratch, entry->firing, entry->firing_count);
    entry->resolved = sorted_copy(&c->nt->scratch, entry->resolved, entry->resolved_count);
    return has_entry;
}

static bool is_omitted(const struct delivery *r, size_t i)
{
    return r->states && r->states[i] == STATE_OMITTED;
}

static enum alert_state state_seen(const struct delivery *r, size_t i)
{
    if (is_omitted(r, i))
        return ALERT_UNCERTAIN;
    return r->states ? (enum alert_state)r->states[i] : r->flush->alerts[i].state;
}

/* Applies silences that were created after the flush began. A peer wait or retries can take
 * minutes. */
static void apply_new_silences(struct stage_call *c, struct delivery *r)
{
    struct notify_flush *f = r->flush;
    if (mono_before(c->now, mono_add(r->muted_at, SILENCES_AGE_MS)))
        return;

    /* The delivery does not wait for more than one slice of matching. After that, only the matches
     * that silencer_step() has found so far apply. */
    const uint64_t steps_end = silencer_steps(c->nt->silencer) + MATCHER_SLICE_STEPS;
    for (size_t i = 0; i < f->alerts_count; i++) {
        struct notify_alert *a = &f->alerts[i];
        if (a->muted)
            continue;
        enum mute_result result = MUTE_UNFINISHED;
        if (silencer_steps(c->nt->silencer) < steps_end)
            result = is_silenced(c, f, a->slot);
        if (result == MUTED ||
            (result == MUTE_UNFINISHED && silencer_query_cached(c->wall, a->slot, NULL, 0) > 0))
            mute_alert(f, a, &c->nt->stats.suppressed_silence);
    }
    r->muted_at = c->now;
    spend_budget(c, f->alerts_count);
}

/* Leaves out the alerts that are no longer selected, for example after an acknowledgement. */
static void apply_new_selection(struct stage_call *c, struct notify_flush *f)
{
    if (!f->select)
        return;
    for (size_t i = 0; i < f->alerts_count; i++)
        apply_selection(c, f, &f->alerts[i]);
    spend_budget(c, f->alerts_count / 4);
}

/* Returns when the notification of an entry was sent, by the local clock. */
static wall_ms logged_at(const struct stage_call *c, const struct nflog_entry *entry)
{
    const wall_ms at = nflog_entry_local_time(entry, c->nt->order.clock_lag_ms);
    return at <= wire_time_to_ms(c->wall) ? at : 0;
}

/* Returns true if a notification from this time was about an earlier incident of the alert, or
 * belonged to an earlier run of its escalation steps. */
static bool is_news_since(const struct notify_alert *a, wall_ms notified_at)
{
    const wall_ms since = wall_max(a->slot->incident.reopened_at, a->restarted_at);
    return since != 0 && since > notified_at;
}

/* Ends each alert whose resolution a peer has notified since its last report, if this replica only
 * remembers the alert or has it from a peer. It has then missed the resolution. */
static void apply_logged_resolutions(struct stage_call *c, struct delivery *r,
                                     const struct nflog_entry *entry)
{
    for (size_t i = 0; entry->resolved_count && i < r->flush->alerts_count; i++) {
        struct alert_slot *s = r->flush->alerts[i].slot;
        const enum alert_state state = alert_slot_state(s, c->wall);
        if (state == ALERT_RESOLVED || !s->listed ||
            wire_time_to_ms(s->updated_at) >= logged_at(c, entry) ||
            !contains(entry->resolved, entry->resolved_count, s->value->nflog_hash))
            continue;
        if (state == ALERT_UNCERTAIN || alert_store_predates_gap(c->nt->alerts, s)) {
            alert_store_withdraw(c->nt->alerts, c->wall, s, 0);
            r->needs_refresh = true;
        }
    }
}

/* Returns the state in which r would now send alert i. If reread is false, that is the state of the
 * flush, because an alert that has ended during the wait would otherwise never be notified. Only an
 * alert that fires again before the first attempt is then updated. */
static uint8_t current_state(const struct stage_call *c, const struct delivery *r, size_t i,
                             const struct nflog_entry *entry, bool reread)
{
    const struct alert_slot *s = r->flush->alerts[i].slot;
    enum alert_state state = state_seen(r, i);
    if (reread)
        state = alert_slot_state(s, c->wall);
    else if (state != ALERT_FIRING && !r->attempt.number &&
             alert_slot_state(s, c->wall) == ALERT_FIRING)
        state = ALERT_FIRING;

    /* An alert that is not selected stays in the flush only for a receiver that still knows it. */
    const bool is_unselected =
        state == ALERT_FIRING && !r->flush->abandoned && !is_selected(r->flush, s);
    if ((state == ALERT_UNCERTAIN || is_unselected) &&
        !contains(entry->firing, entry->firing_count, s->value->nflog_hash))
        return STATE_OMITTED;
    return (uint8_t)state;
}

static bool any_state_changed(const struct stage_call *c, const struct delivery *r,
                              const struct nflog_entry *entry)
{
    for (size_t i = 0; i < r->flush->alerts_count; i++) {
        const uint8_t seen = r->states ? r->states[i] : (uint8_t)r->flush->alerts[i].state;
        if (seen != ALERT_FIRING && current_state(c, r, i, entry, false) != seen)
            return true;
    }
    return false;
}

/* Rebuilds the hash lists of r from the alerts that are not muted, and discards its notification.
 * See current_state() for reread. */
static void refresh_alerts(struct stage_call *c, struct delivery *r,
                           const struct nflog_entry *entry, bool reread)
{
    struct notify_flush *f = r->flush;
    ASSERT(f->left <= r->left); /* A muted alert stays muted. */
    struct hash_lists *l = arena_alloc(&f->arena, sizeof *l);
    uint8_t *states = arena_alloc(&f->arena, f->alerts_count);
    lists_init(l, &f->arena, f->left);

    for (size_t i = 0; i < f->alerts_count; i++) {
        struct alert_slot *s = f->alerts[i].slot;
        states[i] = current_state(c, r, i, entry, reread);
        if (f->alerts[i].muted || states[i] == STATE_OMITTED)
            continue;
        lists_add(l, (enum alert_state)states[i], s->value->nflog_hash);
        f->alerts[i].ended_later = states[i] == ALERT_RESOLVED;

        /* Alertmanager would still send the resolution, and then notify the new incident. It
         * has no flushes for escalation steps or fallbacks. */
        if (state_seen(r, i) == ALERT_RESOLVED && states[i] == ALERT_FIRING && s->listed &&
            !f->select) {
            s->reports->incident.reopened_at =
                wall_min(s->incident.seen_at, wire_time_to_ms(c->wall));
            alert_store_changed(c->nt->alerts, c->wall, s);
        }
    }

    lists_sort(l, &c->nt->scratch);
    l->taken = reread ? c->wall : r->hashes->taken;
    r->hashes = l;
    r->states = states;
    r->left = f->left;

    notification_release(r->n);
    r->n = NULL;
    spend_budget(c, f->alerts_count);
}

/* Returns the firing alerts of an entry, without those that r has to notify again. The list is
 * sorted and is valid as long as the scratch arena. */
static const uint64_t *still_notified(struct stage_call *c, const struct delivery *r,
                                      const struct nflog_entry *entry, size_t *count)
{
    const struct notify_flush *f = r->flush;
    const wall_ms notified_at = logged_at(c, entry);
    uint64_t *news = NULL;
    size_t news_count = 0, capacity = 0;
    for (size_t i = 0; entry->firing_count && i < f->alerts_count; i++) {
        const struct notify_alert *a = &f->alerts[i];
        if (a->muted || state_seen(r, i) != ALERT_FIRING || !is_news_since(a, notified_at) ||
            (!f->abandoned && !is_selected(f, a->slot)))
            continue;
        ARENA_RESERVE(&c->nt->scratch, news, capacity, news_count + 1);
        news[news_count++] = a->slot->value->nflog_hash;
    }

    *count = entry->firing_count;
    if (news_count == 0)
        return entry->firing;

    notify_sort_hashes(&c->nt->scratch, news, news_count);
    uint64_t *kept = arena_alloc_array(&c->nt->scratch, entry->firing_count, sizeof *kept);
    *count = 0;
    for (size_t i = 0; i < entry->firing_count; i++)
        if (!contains(news, news_count, entry->firing[i]))
            kept[(*count)++] = entry->firing[i];
    return kept;
}

/* Returns true if an uncertain alert of r would cause a notification if it were firing. */
static bool withholds_alert(const struct stage_call *c, const struct delivery *r,
                            const struct nflog_entry *entry)
{
    const struct notify_flush *f = r->flush;
    const bool repeat_is_due =
        wire_time_cmp(entry->timestamp, wire_time_add_ms(f->tick, -f->repeat_interval_ms)) < 0;
    for (size_t i = 0; r->hashes->firing_count < f->left && i < f->alerts_count; i++)
        if (!f->alerts[i].muted && state_seen(r, i) == ALERT_UNCERTAIN &&
            (repeat_is_due || is_omitted(r, i) ||
             is_news_since(&f->alerts[i], logged_at(c, entry))))
            return true;
    return false;
}

/* Compares the alerts of r with the log entry and returns the reason to notify, if any. */
static enum notify_reason compare_with_entry(struct stage_call *c, const struct delivery *r,
                                             bool has_entry, const struct nflog_entry *entry)
{
    const struct notify_flush *f = r->flush;
    const struct hash_lists *l = r->hashes;
    struct notify_dedup_input q = {
        .firing = l->firing,
        .firing_count = l->firing_count,
        .resolved = l->resolved,
        .resolved_count = l->resolved_count,
        .uncertain = l->uncertain,
        .uncertain_count = l->uncertain_count,
        .has_entry = has_entry,
        .entry_resolved = entry->resolved,
        .entry_resolved_count = entry->resolved_count,
        .entry_timestamp = entry->timestamp,
        .entry_is_later = wire_time_cmp(entry->timestamp, f->taken) > 0,
        .send_resolved = r->integration->send_resolved,
        .now = f->tick,
        .repeat_interval_ms = f->repeat_interval_ms,
    };
    q.entry_firing = still_notified(c, r, entry, &q.entry_firing_count);
    spend_budget(c, 1 + (f->left + entry->firing_count + entry->resolved_count) / 4);
    return notify_decide(&q);
}

bool notify_is_superseded(struct stage_call *c, struct delivery *r)
{
    /* Other deliveries use decide(), which also refreshes the alerts. */
    ASSERT(attempt_is_open(&r->attempt));

    struct nflog_entry entry;
    r->undecided = false;
    return read_entry(c, r, &entry) && compare_with_entry(c, r, true, &entry) == NOTIFY_REASON_NONE;
}

/* Passes the notification log record in nt->text, if there is one, to the journal and the peers. */
static void publish_record(struct stage_call *c)
{
    if (c->nt->text.n == 0)
        return;
    struct notify_effect *e = notify_out_add(c->out, NOTIFY_RECORD);
    e->bytes = arena_str(&c->out->arena, buf_view(&c->nt->text));
}

/* Returns true if every firing alert that the delivery would send is acknowledged or not selected. */
static bool all_acknowledged(struct stage_call *c, const struct delivery *r)
{
    const struct notify_flush *f = r->flush;
    const struct ack_index *acks = silencer_acks(c->nt->silencer, c->wall);
    for (size_t i = 0; i < f->alerts_count; i++) {
        const struct notify_alert *a = &f->alerts[i];
        if (!a->muted && state_seen(r, i) == ALERT_FIRING && is_selected(f, a->slot) &&
            !ack_index_find(acks, a->slot->fp, a->slot->incident.began_at, c->wall))
            return false;
        spend_budget(c, 1);
    }
    return true;
}

/* Returns how long a log entry must live to be seen by the following flushes of its group, which can
 * extend it. It is at most two repeat intervals, which is the life of an entry under an ample
 * retention. */
static int64_t entry_min_life_ms(const struct notify_flush *f)
{
    return 2 *
           (f->repeat_interval_ms < 2 * f->timeout_ms ? f->repeat_interval_ms : 2 * f->timeout_ms);
}

static void extend_entry(struct stage_call *c, const struct delivery *r,
                         const struct nflog_entry *entry)
{
    buf_reset(&c->nt->text);
    nflog_extend(c->nt->log, c->wall, entry, entry_min_life_ms(r->flush), &c->nt->text);
    publish_record(c);
}

/* Returns true if the entry of a firing group would expire before its repeat is sent, because
 * --data.retention is shorter than repeat_interval. The group would then be notified early. */
static bool expires_before_repeat(const struct notify_flush *f, const struct nflog_entry *entry)
{
    const struct wire_time due = wire_time_add_ms(entry->timestamp, f->repeat_interval_ms);
    return entry->firing_count > 0 &&
           wire_time_cmp(entry->expires_at, wire_time_add_ms(due, entry_min_life_ms(f) / 2)) < 0;
}

/* Decides whether a repeat that is due is skipped because its alerts are acknowledged.
 *
 * A log entry expires after two repeat intervals unless a repeat replaces it. Without the entry, the group would be notified as new
 * and its resolution would not be notified at all. Skipping a repeat therefore extends the entry. */
static bool skip_acknowledged_repeat(struct stage_call *c, const struct delivery *r,
                                     const struct nflog_entry *entry)
{
    if (!all_acknowledged(c, r))
        return false;

    extend_entry(c, r, entry);
    if (!r->flush->select)
        counter_add(&c->nt->stats.repeats_acknowledged, 1);
    return true;
}

/* Refreshes the alerts of r where necessary and returns the reason to notify according to the
 * current log entry, which is stored in *entry. */
static enum notify_reason decide(struct stage_call *c, struct delivery *r,
                                 struct nflog_entry *entry)
{
    const struct notify_flush *f = r->flush;

    /* An open attempt must be logged as it was sent. */
    ASSERT(!attempt_is_open(&r->attempt));
    bool has_entry = read_entry(c, r, entry);

    /* If a peer has notified since the alerts were read, their states may be older than its
     * notification and would contradict it. Read them again, but only once per entry, because the
     * peer's clock may be ahead. */
    bool overtaken = has_entry && wire_time_cmp(entry->timestamp, r->hashes->taken) > 0 &&
                     wire_time_cmp(entry->timestamp, r->refreshed_for) != 0;
    if (overtaken)
        r->refreshed_for = entry->timestamp;

    apply_new_silences(c, r);
    apply_new_selection(c, r->flush);
    apply_logged_resolutions(c, r, entry);
    if (overtaken || r->needs_refresh || f->left < r->left || any_state_changed(c, r, entry))
        refresh_alerts(c, r, entry, overtaken || r->needs_refresh);
    r->needs_refresh = false;
    if (withholds_alert(c, r, entry))
        notify_report_progress(f, NOTIFY_PROGRESS_WITHHELD);

    const bool has_alerts = r->hashes->log_firing_count || r->hashes->resolved_count;
    enum notify_reason reason =
        has_alerts ? compare_with_entry(c, r, has_entry, entry) : NOTIFY_REASON_NONE;

    /* Uncertain alerts are not repeated, but their resolution still needs the entry. */
    if (reason == NOTIFY_REASON_NONE && r->hashes->log_firing_count > 0 &&
        (r->hashes->firing_count == 0 || expires_before_repeat(f, entry)))
        extend_entry(c, r, entry);
    if (reason == NOTIFY_REASON_NONE ||
        (reason == NOTIFY_REASON_REPEAT && skip_acknowledged_repeat(c, r, entry)))
        return NOTIFY_REASON_NONE;

    notify_report_progress(f, NOTIFY_PROGRESS_NEEDED);
    return reason;
}

static void count_once(struct stage_call *c, struct delivery *r)
{
    if (!r->counted)
        notify_count_notification(c->nt, r);
    r->counted = true;
}

static bool is_redundant(struct stage_call *c, struct delivery *r)
{
    struct nflog_entry entry;
    r->undecided = false;
    return decide(c, r, &entry) == NOTIFY_REASON_NONE;
}

/* Waits for this replica's turn, which includes the backoff, and then for the rate limit. A delivery
 * that has nothing to send ends here without waiting. */
static enum stage_result stage_wait(struct stage_call *c, struct delivery *r)
{
    mono_ms at = notify_turn_time(c, r);
    const bool has_turn = !mono_before(c->now, at);
    if (has_turn)
        at = notify_later(notify_load_wait(r, c->now), notify_turn_share(c, r));
    else
        notify_load_leave(r);

    if (!mono_before(c->now, at))
        return STAGE_PASS;
    if (r->undecided && is_redundant(c, r))
        return STAGE_END;

    if (has_turn && r->last_error.n == 0) {
        count_once(c, r);
        notify_set_error(c, r, SEND_REASON_RATE_LIMITED,
                         STR("the receiver has reported a rate limit"));
    }
    timer_arm(&c->nt->delivery_timers, &r->timer, mono_min(at, r->flush->deadline));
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

/* Creates the notification of r, without alerts. `entry` supplies the receiver data and may be
 * NULL. */
static void begin_build(struct delivery *r, const struct nflog_entry *entry)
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

/* Adds up to BUILD_SLICE alerts to the notification, which is not shared yet. Returns true when it
 * is complete. */
static bool build_notification(struct stage_call *c, struct delivery *r)
{
    struct notify_flush *f = r->flush;
    struct notification *n = r->n;
    ASSERT(r->built == f->alerts_count ||
           atomic_load_explicit(&n->refs, memory_order_relaxed) == 1);
    struct notification_alert *v = (struct notification_alert *)(uintptr_t)n->alerts;

    size_t end =
        f->alerts_count - r->built < BUILD_SLICE ? f->alerts_count : r->built + BUILD_SLICE;
    spend_budget(c, (end - r->built) / 4);
    for (; r->built < end; r->built++) {
        const struct notify_alert *a = &f->alerts[r->built];
        bool resolved = state_seen(r, r->built) == ALERT_RESOLVED;
        if (a->muted || is_omitted(r, r->built) || (resolved && !r->integration->send_resolved))
            continue;
        v[n->alerts_count++] =
            (struct notification_alert){ alert_retain(a->slot->value), a->slot->ends_at, resolved };
    }
    return end == f->alerts_count;
}

/* Ends the delivery if no notification is needed, and otherwise builds the notification. */
static enum stage_result stage_dedup(struct stage_call *c, struct delivery *r)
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

    /* After STAGE_MORE, the decision is repeated before building continues. */
    return build_notification(c, r) ? STAGE_PASS : STAGE_MORE;
}

/* Emits an attempt, provided that this replica may still send. */
static enum stage_result stage_send(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    struct notify_flush *f = r->flush;
    if (!r->n)
        return STAGE_PASS; /* There is nothing to send, but the log is still updated. */

    /* Building takes time, so a peer may have begun an attempt since the wait stage. */
    if (mono_before(c->now, notify_turn_time(c, r))) {
        r->stage = AT_WAIT;
        return STAGE_MORE;
    }

    ASSERT(!attempt_is_open(&r->attempt) && !f->abandoned);              /* E3, E4 */
    ASSERT(r->why != NOTIFY_REASON_NONE && r->built == f->alerts_count); /* T2 */
    ASSERT(!nt->held);
    notify_attempt_start(c, r);

    struct notify_effect *e = notify_out_add(c->out, NOTIFY_ATTEMPT);
    e->attempt = (struct notify_attempt){
        .id = r->attempt.id,
        .n = notification_retain(r->n),
        .receivers = notify_receivers_retain(f->receivers),
        .receiver = f->receiver,
        .integration = r->integration,
        .deadline = f->deadline,
        .number = r->attempt.number,
    };
    return STAGE_WAIT; /* notifier_result() resumes the delivery. */
}

/* Returns true if a peer logged different firing alerts while this attempt was in flight. It is
 * then unknown which notification the receiver got last. */
static bool crossed_with_peer(struct stage_call *c, const struct delivery *r)
{
    const struct hash_lists *l = r->hashes;
    const struct wire_time logged = notify_entry_time(c->nt, r->key);
    struct nflog_entry entry;

    /* A peer that only extends the entry has sent nothing. Each extension adds a nanosecond. */
    const bool same = wire_time_cmp(logged, r->n_entry) >= 0 &&
                      wire_time_cmp(logged, wire_time_add_ms(r->n_entry, 1)) < 0;
    if (same || !read_entry(c, r, &entry))
        return false;
    return entry.firing_count != l->log_firing_count ||
           (entry.firing_count &&
            memcmp(entry.firing, sorted_copy(&c->nt->scratch, l->log_firing, l->log_firing_count),
                   entry.firing_count * sizeof *entry.firing) != 0);
}

/* Returns true if an alert that was sent as uncertain has a new incident by now. The entry must not
 * make that incident look notified. */
static bool was_reopened_in_flight(const struct delivery *r)
{
    const struct notify_flush *f = r->flush;
    for (size_t i = 0; r->hashes->uncertain_count && i < f->alerts_count; i++)
        if (!f->alerts[i].muted && !is_omitted(r, i) && state_seen(r, i) == ALERT_UNCERTAIN &&
            f->alerts[i].slot->incident.reopened_at >= wire_time_to_ms(r->hashes->taken))
            return true;
    return false;
}

/* Logs a successful delivery and publishes the record. */
static enum stage_result stage_record(struct stage_call *c, struct delivery *r)
{
    struct notify_flush *f = r->flush;
    ASSERT(r->counted && !attempt_is_open(&r->attempt)); /* T3 */

    /* A response that is read after a pause is old, so it is logged with the time of the attempt
     * and a newer entry that a peer has logged since then wins. The exception is a request that had
     * stalled before the pause: the kernel kept sending it, so it may have arrived last. */
    bool old = c->nt->held && !r->attempt.stalled;
    struct wire_time sent_at = old ? r->attempt.started_wall : c->wall;
    const struct wire_time logged = notify_entry_time(c->nt, r->key);
    if (old && wire_time_cmp(logged, r->n_entry) > 0 && wire_time_cmp(logged, sent_at) > 0)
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

    if (crossed_with_peer(c, r) || was_reopened_in_flight(r))
        nflog_entry_set_unordered(&entry);

    if (entry.firing_count > 0)
        entry.expires_at = wire_time_add_ms(sent_at, entry_min_life_ms(f));

    buf_reset(&c->nt->text);
    nflog_log(c->nt->log, sent_at, &entry, f->repeat_interval_ms, &c->nt->text);
    publish_record(c);
    return STAGE_END;
}

/* ---- Stage table ---- */

const struct stage notify_stages[STAGES] = {
    [AT_SETTLE].flush = stage_settle,   [AT_SELECT].flush = stage_select,
    [AT_INHIBIT].flush = stage_inhibit, [AT_TIME].flush = stage_time,
    [AT_SILENCE].flush = stage_silence, [AT_HASH].flush = stage_hash,
    [AT_WAIT].run = stage_wait,         [AT_DEDUP].run = stage_dedup,
    [AT_SEND].run = stage_send,         [AT_RECORD].run = stage_record,
};
