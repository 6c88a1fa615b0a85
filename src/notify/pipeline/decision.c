/* Chooses the alerts of a notification, compares them with the log entry, and derives the next
 * entry. See decision.h. */
#include "notify/pipeline/decision.h"

#include "notify/pipeline/hashes.h"

/* ---- Choosing the alerts ---- */

/* `closes` says that the other alerts would close the group. */
static enum alert_state state_to_send(const struct decision_input *input,
                                      const struct decision_alert *alert, bool closes)
{
    const bool fires = alert->state == ALERT_FIRING;
    if (alert->state == ALERT_STALE || (fires && alert->is_muted))
        return ALERT_STALE;
    if (input->sends_once &&
        open_alerts_standing(&input->entry, alert->hash) & (STANDING_PAGED | STANDING_CURRENT))
        return ALERT_STALE;
    if (fires ? alert->may_page : alert->end == ALERT_END_ORIGINAL && !alert->is_muted)
        return alert->state;

    /* The others go only to an integration that knows them. */
    const enum standing standing = open_alerts_standing(&input->entry, alert->hash);
    if (fires)
        return standing == STANDING_CURRENT ? ALERT_FIRING : ALERT_STALE;
    if (alert->end == ALERT_END_FORGOTTEN && !closes)
        return ALERT_STALE;

    /* No notification would correct the resolution of a muted alert that fires again. */
    if (alert->is_muted && (!input->resolves_muted || alert->fires_again))
        return ALERT_STALE;
    const bool may_be_open = !alert->is_muted && nflog_entry_is_unordered(&input->entry);
    return standing != STANDING_CLOSED || may_be_open ? ALERT_RESOLVED : ALERT_STALE;
}

struct decision decision_make(struct arena *arena, const struct decision_input *input)
{
    uint8_t *states = arena_alloc(arena, input->alerts_count);
    size_t counts[ALERT_RESOLVED + 1] = {};
    for (size_t i = 0; i < input->alerts_count; i++) {
        states[i] = (uint8_t)state_to_send(input, &input->alerts[i], /*closes=*/false);
        counts[states[i]]++;
    }

    const bool closes = counts[ALERT_FIRING] == 0 && counts[ALERT_RESOLVED] > 0;
    for (size_t i = 0; closes && i < input->alerts_count; i++)
        if (states[i] == ALERT_STALE)
            states[i] = (uint8_t)state_to_send(input, &input->alerts[i], closes);

    const struct decision decision = decision_review(input, states);
    ASSERT(decision.firing_count == counts[ALERT_FIRING]);
    return decision;
}

/* ---- Comparing them with the entry ---- */

struct comparison {
    size_t paged_again; /* The firing alerts that are listed and open, but are news. */
    bool has_news, wants_repeats;
    bool has_unmuted;      /* Otherwise Alertmanager would have nothing to compare. */
    bool has_unlogged_end; /* The last notification does not name one of the resolutions. */
    unsigned ended;        /* The standings of the resolved alerts. */
};

static void compare_firing(const struct decision_input *input, const struct decision_alert *alert,
                           struct comparison *found)
{
    enum standing standing = open_alerts_standing(&input->entry, alert->hash);
    if (standing == STANDING_CURRENT && alert->may_page && alert->counts_from > input->notified_at)
        standing = STANDING_PAGED;
    found->has_news |= standing != STANDING_CURRENT;
    found->wants_repeats |= alert->wants_repeats;
    if (standing == STANDING_PAGED && open_alerts_was_listed(&input->entry, alert->hash))
        found->paged_again++;
}

static enum notify_reason reason_while_firing(const struct decision_input *input,
                                              const struct comparison *found,
                                              struct wire_time repeats_after)
{
    /* A group continues if its last notification has an open alert that is not paged again. */
    if (found->has_news)
        return open_alerts_count_listed(&input->entry) > found->paged_again
                   ? NOTIFY_REASON_NEW_ALERTS
                   : NOTIFY_REASON_FIRST;
    if (input->send_resolved &&
        (found->has_unlogged_end || found->ended & (STANDING_ATTEMPTED | STANDING_PAGED)))
        return NOTIFY_REASON_SOME_RESOLVED;
    return wire_time_cmp(input->tick, repeats_after) > 0 ? NOTIFY_REASON_REPEAT
                                                         : NOTIFY_REASON_NONE;
}

static void decide_resolved(const struct decision_input *input, const struct comparison *found,
                            struct decision *decision)
{
    /* The writer of an entry from after the flush may know of newer alerts. */
    const bool entry_is_later =
        wire_time_cmp(input->entry.timestamp, input->taken) > 0 &&
        (found->has_unmuted || input->notified_at > wire_time_to_ms(input->taken));
    if (found->has_unmuted && input->entry.firing_count > 0 &&
        (!entry_is_later || found->has_unlogged_end)) {
        decision->reason = NOTIFY_REASON_ALL_RESOLVED;
    } else if (found->ended & STANDINGS_OPEN && input->send_resolved && !entry_is_later) {
        decision->reason = NOTIFY_REASON_ALL_RESOLVED;
        decision->is_additional = true;
    }
}

/* Timestamps never decrease, so one from a wrong clock would postpone every later repeat. */
static struct wire_time next_repeat(const struct decision_input *input)
{
    const struct wire_time logged = input->entry.timestamp;
    const bool is_far_ahead =
        wire_time_to_ms(logged) - wire_time_to_ms(input->now) > input->repeat_interval_ms;
    return wire_time_add_ms(is_far_ahead ? wire_time_from_ms(input->notified_at) : logged,
                            input->repeat_interval_ms);
}

struct decision decision_review(const struct decision_input *input, const uint8_t *states)
{
    ASSERT(input->send_resolved || !input->resolves_muted);
    struct decision decision = { .states = states, .repeats_after = next_repeat(input) };
    struct comparison found = {};
    for (size_t i = 0; i < input->alerts_count; i++) {
        const struct decision_alert *alert = &input->alerts[i];
        found.has_unmuted |= states[i] != ALERT_STALE && !alert->is_muted;
        if (states[i] == ALERT_FIRING) {
            decision.firing_count++;
            compare_firing(input, alert, &found);
        } else if (states[i] == ALERT_RESOLVED) {
            decision.resolved_count++;
            found.ended |= open_alerts_standing(&input->entry, alert->hash);
            found.has_unlogged_end |= !open_alerts_was_resolved(&input->entry, alert->hash);
        }
    }

    if (decision.firing_count == 0) {
        decide_resolved(input, &found, &decision);
        ASSERT(decision.reason == NOTIFY_REASON_NONE || decision.resolved_count > 0);
        return decision;
    }
    const enum notify_reason reason = reason_while_firing(input, &found, decision.repeats_after);
    decision.skips_repeat = reason == NOTIFY_REASON_REPEAT && !found.wants_repeats;
    decision.reason = decision.skips_repeat ? NOTIFY_REASON_NONE : reason;
    return decision;
}

/* Without firing alerts, a notification keeps those that are open. */
static bool is_dropped(const struct decision_input *input, const struct decision *decision,
                       const struct decision_alert *resolved, enum dropped_resolutions drops)
{
    if (decision->firing_count == 0)
        return drops == DROPS_ALL && !open_alerts_has(&input->entry, resolved->hash);
    return drops == DROPS_ALL || (drops == DROPS_COPIES && resolved->end == ALERT_END_COPY);
}

enum mention decision_mention(const struct decision_input *input, const struct decision *decision,
                              size_t i, enum dropped_resolutions drops)
{
    const struct decision_alert *alert = &input->alerts[i];
    const bool is_resolved = decision->states[i] == ALERT_RESOLVED;
    if (decision->states[i] == ALERT_STALE ||
        (is_resolved && (!input->send_resolved || is_dropped(input, decision, alert, drops))))
        return MENTION_NONE;
    if (decision->reason != NOTIFY_REASON_NEW_ALERTS &&
        decision->reason != NOTIFY_REASON_SOME_RESOLVED)
        return MENTION_KNOWN;
    const enum standing known = is_resolved ? STANDING_CLOSED : STANDING_CURRENT;
    return open_alerts_standing(&input->entry, alert->hash) == known ? MENTION_KNOWN
                                                                     : MENTION_CHANGE;
}

/* ---- The next entry ---- */

/* Returns the alerts that a notification has in one state, in the order of the flush. */
static struct nflog_hashes sent_as(struct arena *arena, const struct decision_input *input,
                                   const uint8_t *states, enum alert_state state)
{
    uint64_t *v = arena_alloc_array(arena, input->alerts_count, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < input->alerts_count; i++)
        if (states[i] == state)
            v[n++] = input->alerts[i].hash;
    return (struct nflog_hashes){ v, n };
}

typedef bool alert_test(const struct decision_alert *alert);

/* Returns the alerts that pass a test and are open in the entry, in ascending order. */
static struct nflog_hashes find_open(struct arena *arena, const struct decision_input *input,
                                     const struct nflog_entry *entry, alert_test *test)
{
    uint64_t *v = nullptr;
    size_t n = 0, capacity = 0;
    for (size_t i = 0; i < input->alerts_count; i++) {
        if (!test(&input->alerts[i]) || !open_alerts_has(entry, input->alerts[i].hash))
            continue;
        ARENA_RESERVE(arena, v, capacity, n + 1);
        v[n++] = input->alerts[i].hash;
    }
    notify_sort_hashes(arena, v, n);
    return (struct nflog_hashes){ v, n };
}

static bool is_present([[maybe_unused]] const struct decision_alert *alert)
{
    return true;
}

struct nflog_entry decision_after_success(struct arena *arena, const struct decision_input *input,
                                          const uint8_t *states, bool is_crossed)
{
    const struct nflog_entry *logged = &input->entry;
    const struct nflog_hashes firing = sent_as(arena, input, states, ALERT_FIRING);
    const struct nflog_hashes resolved = sent_as(arena, input, states, ALERT_RESOLVED);
    struct nflog_entry next = { .group_key = logged->group_key,
                                .receiver = logged->receiver,
                                .firing = firing.v,
                                .firing_count = firing.n,
                                .resolved = resolved.v,
                                .resolved_count = resolved.n };
    const struct message_alerts sent = { notify_sorted_hashes(arena, firing),
                                         notify_sorted_hashes(arena, resolved) };

    /* If the two notifications differ, it is unknown which the receiver got last. */
    if (is_crossed &&
        (logged->firing_count != firing.n ||
         (firing.n > 0 && memcmp(logged->firing, sent.firing.v, firing.n * sizeof *firing.v) != 0)))
        nflog_entry_set_unordered(&next);
    if (input->send_resolved || input->sends_once)
        open_alerts_carry_over(arena, logged, sent, &next);
    if (open_alerts_are_many(&next))
        open_alerts_drop_absent(arena, &next, find_open(arena, input, logged, is_present),
                                sent.firing);
    return next;
}

static bool is_old_end(const struct decision_alert *alert)
{
    return alert->is_old_end;
}

struct amendment decision_after_failure(struct arena *arena, const struct decision_input *input,
                                        const uint8_t *states, bool is_refused)
{
    const struct nflog_hashes firing =
        notify_sorted_hashes(arena, sent_as(arena, input, states, ALERT_FIRING));
    const struct nflog_hashes resolved =
        notify_sorted_hashes(arena, sent_as(arena, input, states, ALERT_RESOLVED));

    struct nflog_entry entry = input->entry;
    bool changes = open_alerts_move(arena, &entry, resolved, STANDING_CURRENT, STANDING_PAGED);
    if (is_refused)
        changes |= open_alerts_move(arena, &entry, firing, STANDING_ATTEMPTED, STANDING_CLOSED);
    else if (input->send_resolved)
        changes |= open_alerts_move(arena, &entry, firing, STANDING_CLOSED, STANDING_ATTEMPTED);

    const struct nflog_hashes given_up =
        is_refused ? resolved : find_open(arena, input, &entry, is_old_end);
    changes |= open_alerts_move(arena, &entry, given_up, STANDING_ATTEMPTED, STANDING_CLOSED);
    return (struct amendment){ .entry = entry,
                               .changes = changes,
                               .extends = open_alerts_has_unlisted(&entry) };
}

static bool is_muted_end(const struct decision_alert *alert)
{
    return alert->is_muted && alert->state == ALERT_RESOLVED && alert->end != ALERT_END_FORGOTTEN;
}

static bool is_muted_firing(const struct decision_alert *alert)
{
    return alert->is_muted && alert->state == ALERT_FIRING;
}

/* Returns true for an alert that no notification repeats, although it has not ended. */
static bool is_unrepeated(const struct decision_alert *alert)
{
    return alert->state == ALERT_STALE || is_muted_firing(alert);
}

struct amendment decision_after_muting(struct arena *arena, const struct decision_input *input,
                                       int64_t retention_ms)
{
    struct amendment amendment = { .entry = input->entry };
    struct nflog_entry *entry = &amendment.entry;
    const struct nflog_hashes ends = find_open(arena, input, entry, is_muted_end);
    if (input->resolves_muted)
        amendment.is_owed = ends.n > 0;
    else
        amendment.changes = open_alerts_move(arena, entry, ends, STANDINGS_OPEN, STANDING_CLOSED);

    for (size_t i = 0; i < input->alerts_count; i++)
        if (input->alerts[i].state == ALERT_FIRING && !input->alerts[i].is_muted)
            return amendment;

    /* No repeat renews the entry, but a resolution will need it. */
    amendment.extends = find_open(arena, input, entry, is_unrepeated).n > 0;

    /* Alertmanager forgets it after the retention, and then pages when the muting ends. */
    if (amendment.extends && retention_ms < input->repeat_interval_ms &&
        wire_time_cmp(wire_time_add_ms(entry->timestamp, retention_ms), input->now) <= 0)
        amendment.changes |=
            open_alerts_move(arena, entry, find_open(arena, input, entry, is_muted_firing),
                             STANDING_CURRENT, STANDING_PAGED);
    return amendment;
}
