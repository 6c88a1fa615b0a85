/* Finds the changes in the silence store, and collects them in one batch for each subscriber. */
#include "notify/announce/announcer_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "model/matcher_effort.h"
#include "silence/page.h"

#include <stdlib.h>

static constexpr int64_t BATCH_MS = 60000; /* The longest that a change waits for a pause. */
static constexpr int64_t SCAN_INTERVAL_MS = 1000;
static constexpr size_t LISTED_MAX = 50; /* Further changes of a batch are only counted. */

struct batch {
    const struct notify_receiver *receiver;
    mono_ms send_at, send_by;
    struct listed_change {
        struct silence_change change; /* Its silence is retained. */
        size_t alerts_count;
    } listed[LISTED_MAX];
    size_t listed_count, omitted_count;
    const struct silence *last_omitted; /* Retained, or NULL. */

    /* Alerts are counted right after a change, because they may have ended when it is sent. This is
     * the progress: when it is due, the current change, and the cursor in the alert store. */
    mono_ms count_at;
    size_t counted;
    uint32_t cursor;
};

/* ---- Subscriptions ---- */

/* Returns true unless a matcher of the set rules out one of the labels. */
static bool set_may_concern(const struct matchers *set, const struct str_map *labels)
{
    for (size_t i = 0; i < labels->n; i++) {
        const struct label label = { labels->v[i].key, labels->v[i].value };
        for (size_t k = 0; k < set->n; k++)
            if (str_eq(set->v[k].name, label.name) &&
                !matchers_match(&(struct matchers){ &set->v[k], 1 }, (struct labels){ &label, 1 }))
                return false;
    }
    return true;
}

static bool silence_may_concern(const struct silence *silence, const struct str_map *labels)
{
    for (size_t i = 0; !silence->inert && i < silence->sets_count; i++)
        if (set_may_concern(silence_selector(silence, i), labels))
            return true;
    return false;
}

/* An alert that is no longer stored may have had the labels. */
static bool ack_may_concern(const struct announcer *announcer, const struct ack *ack,
                            const struct str_map *labels)
{
    for (size_t i = 0; i < ack->alerts_count; i++) {
        const struct alert_slot *slot = alert_store_get(announcer->alerts, ack_fingerprint(ack, i));
        bool has_all = true;
        for (size_t k = 0; slot && has_all && k < labels->n; k++)
            has_all = str_eq(alert_label_value(slot->value, labels->v[k].key), labels->v[k].value);
        if (has_all)
            return true;
    }
    return false;
}

bool announce_rotation_may_concern(const struct notify_receiver *owner,
                                   const struct announce_config *config)
{
    for (size_t i = 0; i < config->labels.n; i++) {
        const struct str value = labels_get(owner->labels, config->labels.v[i].key);
        if (value.n && !str_eq(value, config->labels.v[i].value))
            return false;
    }
    return true;
}

bool announce_may_concern(const struct announcer *announcer, const struct announce_config *config,
                          const struct silence *silence)
{
    struct ack ack;
    struct rotation_override override;
    if (page_is_record(silence))
        return false;
    if (announce_decode_ack(silence, &ack))
        return ack_may_concern(announcer, &ack, &config->labels);
    if (!override_decode(silence, &override))
        return silence_may_concern(silence, &config->labels);
    const struct notify_receiver *owner = map_get(&announcer->by_name, override.rotation);
    return !owner || announce_rotation_may_concern(owner, config);
}

static enum announced_kind kind_of(const struct silence *silence)
{
    if (announce_decode_ack(silence, &(struct ack){}))
        return ANNOUNCED_ACK;
    return override_decode(silence, &(struct rotation_override){}) ? ANNOUNCED_OVERRIDE
                                                                   : ANNOUNCED_SILENCE;
}

/* Returns the address of the member on duty. It has no receiver if there is no rotation. */
static struct address member_of(const struct announcer *announcer,
                                const struct notify_receiver *subscriber)
{
    if (!subscriber->rotation)
        return (struct address){};
    const struct str member = announce_shift_of(announcer, subscriber).member;
    return (struct address){ .receiver = map_get(&announcer->by_name, member), .is_member = true };
}

void announce_change(struct announcer *announcer, const struct notify_receiver *subscriber,
                     struct alert_spec spec)
{
    outbox_add(announcer, (struct address){ .receiver = subscriber }, spec);
    outbox_add(announcer, member_of(announcer, subscriber), spec);
}

/* ---- Batches ---- */

static void add_to_batch(struct announcer *announcer, const struct notify_receiver *subscriber,
                         const struct silence_change *change)
{
    size_t i = 0;
    while (i < announcer->batches_count && announcer->batches[i].receiver != subscriber)
        i++;
    if (i == announcer->batches_count) {
        MEM_RESERVE(announcer->batches, announcer->batches_capacity, i + 1);
        announcer->batches[announcer->batches_count++] =
            (struct batch){ .receiver = subscriber, .send_by = mono_add(announcer->now, BATCH_MS) };
    }

    struct batch *batch = &announcer->batches[i];
    batch->send_at = mono_min(mono_add(announcer->now, ANNOUNCE_PAUSE_MS), batch->send_by);
    silence_retain(change->silence);
    if (batch->listed_count < LISTED_MAX) {
        batch->count_at = announcer->now;
        batch->listed[batch->listed_count++] = (struct listed_change){ .change = *change };
    } else {
        if (batch->last_omitted)
            silence_release(batch->last_omitted);
        batch->last_omitted = change->silence;
        batch->omitted_count++;
    }
}

static mono_ms batch_deadline(const struct batch *batch)
{
    return batch->counted < batch->listed_count ? batch->count_at : batch->send_at;
}

static void remove_batch(struct announcer *announcer, struct batch *batch)
{
    for (size_t i = 0; i < batch->listed_count; i++)
        silence_release(batch->listed[i].change.silence);
    if (batch->last_omitted)
        silence_release(batch->last_omitted);
    *batch = announcer->batches[--announcer->batches_count];
}

/* Counts a slice of the firing alerts that the silences match. Returns true when that is done. */
static bool count_alerts(struct announcer *announcer, struct batch *batch)
{
    uint64_t steps = 0;
    for (; batch->counted < batch->listed_count; batch->counted++, batch->cursor = 0) {
        struct listed_change *listed = &batch->listed[batch->counted];
        const struct silence *silence = listed->change.silence;
        while (steps < MATCHER_SLICE_STEPS) {
            const struct alert_slot *slot = alert_store_next(announcer->alerts, &batch->cursor);
            if (!slot)
                break;
            steps += MATCHER_STEPS_PER_ALERT + silence->match_steps;
            arena_reset(&announcer->scratch);
            if (alert_slot_state(slot, announcer->wall) == ALERT_FIRING &&
                silence_matches(silence, alert_labels(slot->value, &announcer->scratch)))
                listed->alerts_count++;
        }
        if (steps >= MATCHER_SLICE_STEPS)
            return false;
    }
    return true;
}

static void send_batch(struct announcer *announcer, const struct batch *batch)
{
    /* The first alert gives the message its title, and is never cut from it. */
    if (batch->last_omitted)
        announce_change(
            announcer, batch->receiver,
            announce_describe_omitted(announcer, batch->last_omitted, batch->omitted_count));
    for (size_t i = 0; i < batch->listed_count; i++)
        announce_change(
            announcer, batch->receiver,
            announce_describe(announcer, &batch->listed[i].change, batch->listed[i].alerts_count));
}

/* ---- Watching the store ---- */

struct changes {
    struct silence_change *v;
    size_t n, capacity;
};

static int compare_changes(const void *a, const void *b)
{
    const struct silence *x = ((const struct silence_change *)a)->silence;
    const struct silence *y = ((const struct silence_change *)b)->silence;
    const int order = wire_time_cmp(x->updated_at, y->updated_at);
    return order != 0 ? order : str_cmp(x->id, y->id);
}

/* A record does not say how it has changed. A new one never starts before its creation. */
static struct silence_change change_of(const struct silence *silence, bool is_known)
{
    struct silence_change change = { .kind = SILENCE_CREATED, .silence = silence };
    if (wire_time_cmp(silence->ends_at, silence->updated_at) <= 0)
        change.kind = SILENCE_EXPIRED_NOW;
    else if (is_known || wire_time_cmp(silence->starts_at, silence->updated_at) < 0)
        change.kind = SILENCE_UPDATED;
    return change;
}

/* Returns the recent changes that the previous scan has not seen, oldest first. */
static struct changes find_changes(struct announcer *announcer, const struct silence_view *view)
{
    const wall_ms recent_from = wire_time_to_ms(announcer->wall) - ANNOUNCE_AGE_MS;
    struct changes changes = {};
    struct int_map64 seen = {};
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(view, &cursor)) != nullptr;) {
        const bool is_recent = wire_time_to_ms(silence->updated_at) >= recent_from;
        if (!is_recent && wire_time_cmp(silence->starts_at, announcer->wall) <= 0)
            continue;
        const uint64_t id = str_hash(silence->id, 0);
        const uint64_t before = int_map64_get(&announcer->seen, id);
        const uint64_t version =
            (uint64_t)silence->updated_at.s << 30 | (uint64_t)silence->updated_at.ns;
        int_map64_put(&seen, id, version);
        if (!is_recent || before == version)
            continue;
        ARENA_RESERVE(&announcer->scratch, changes.v, changes.capacity, changes.n + 1);
        changes.v[changes.n++] = change_of(silence, before != 0);
    }
    int_map64_deinit(&announcer->seen);
    announcer->seen = seen;
    if (changes.n > 1)
        qsort(changes.v, changes.n, sizeof *changes.v, compare_changes);
    return changes;
}

static bool knows(struct announcer *announcer, const struct notify_known *known, struct str name,
                  const struct silence *silence)
{
    return notify_known_has(known, labels_nflog_hash(announce_labels(announcer, name, silence)));
}

/* Returns the index of the first change that would be in the log if it had been sent. Before that,
 * the subscriber was new, or an earlier version has announced the changes. */
static size_t first_traceable(struct announcer *announcer, const struct notify_known *known,
                              struct changes changes)
{
    if (!known->notified_at)
        return changes.n;
    for (size_t i = 0; i < changes.n; i++)
        if (knows(announcer, known, announce_name(announcer, &changes.v[i]), changes.v[i].silence))
            return i;
    return 0;
}

/* A change from before the start counts only if the log shows that it has not been sent. */
static void add_changes(struct announcer *announcer, const struct notify_receiver *subscriber,
                        struct changes changes)
{
    struct notify_known known = {};
    outbox_read_known(announcer, (struct address){ .receiver = subscriber }, &known);
    outbox_read_known(announcer, member_of(announcer, subscriber), &known);

    size_t first = changes.n;
    while (first > 0 &&
           !knows(announcer, &known, ANNOUNCE_MANY_CHANGES, changes.v[first - 1].silence))
        first--;
    const struct silence_change *traceable =
        changes.v + first_traceable(announcer, &known, changes);
    for (const struct silence_change *change = changes.v + first; change < changes.v + changes.n;
         change++) {
        const struct silence *silence = change->silence;
        if (subscriber->announce->includes[kind_of(silence)] &&
            (change >= traceable ||
             wire_time_to_ms(silence->updated_at) >= announcer->watched_from) &&
            announce_may_concern(announcer, subscriber->announce, silence) &&
            !knows(announcer, &known, announce_name(announcer, change), silence))
            add_to_batch(announcer, subscriber, change);
    }
}

static void scan(struct announcer *announcer)
{
    struct silence_view *view = silence_store_view(announcer->silences);
    const struct changes changes = find_changes(announcer, view);
    const struct notify_receivers *receivers = announcer->receivers;
    for (size_t i = 0; changes.n > 0 && i < receivers->n; i++)
        if (receivers->v[i].announce)
            add_changes(announcer, &receivers->v[i], changes);
    for (size_t i = 0; i < changes.n; i++)
        if (kind_of(changes.v[i].silence) == ANNOUNCED_OVERRIDE)
            announcer->shifts_at =
                mono_min(announcer->shifts_at, mono_add(announcer->now, ANNOUNCE_PAUSE_MS));
    silence_view_release(view);
    announcer->version = silence_store_version(announcer->silences);
    announcer->scan_from = mono_add(announcer->now, SCAN_INTERVAL_MS);
}

/* ---- Life cycle ---- */

static mono_ms scan_deadline(const struct announcer *announcer)
{
    return announcer->version == silence_store_version(announcer->silences) ? MONO_NEVER
                                                                            : announcer->scan_from;
}

mono_ms announcer_deadline(const struct announcer *announcer)
{
    if (!announcer->receivers)
        return MONO_NEVER;
    mono_ms deadline = mono_min(announcer->shifts_at, announcer->outboxes_at);
    for (size_t i = 0; i < announcer->batches_count; i++)
        deadline = mono_min(deadline, batch_deadline(&announcer->batches[i]));
    return mono_min(deadline, scan_deadline(announcer));
}

void announcer_step(struct announcer *announcer, mono_ms now, struct wire_time wall)
{
    announcer->now = now;
    announcer->wall = wall;
    if (mono_before(now, announcer_deadline(announcer)))
        return;
    arena_reset(&announcer->scratch);
    if (!mono_before(now, scan_deadline(announcer)))
        scan(announcer);
    if (!mono_before(now, announcer->shifts_at))
        announce_shifts(announcer);

    for (size_t i = 0; i < announcer->batches_count; i++) {
        struct batch *batch = &announcer->batches[i];
        if (mono_before(now, batch_deadline(batch)))
            continue;
        if (count_alerts(announcer, batch) && !mono_before(now, batch->send_at)) {
            send_batch(announcer, batch);
            remove_batch(announcer, batch);
        }
        break;
    }
    if (!mono_before(now, announcer->outboxes_at))
        outbox_step(announcer);
}

void announcer_configure(struct announcer *announcer, struct wire_time wall,
                         struct notify_receivers *receivers, struct notify_out *out)
{
    bool has_subscriber = false;
    for (size_t i = 0; receivers && i < receivers->n; i++)
        has_subscriber |= receivers->v[i].announce != nullptr;
    outbox_interrupt(announcer, /*discards=*/!has_subscriber, out);

    map_deinit(&announcer->by_name);
    for (size_t i = 0; has_subscriber && i < receivers->n + receivers->unused_count; i++)
        map_put(&announcer->by_name, receivers->v[i].name, discard_const(&receivers->v[i]));
    for (size_t i = announcer->batches_count; i-- > 0;) {
        struct batch *batch = &announcer->batches[i];
        batch->receiver = map_get(&announcer->by_name, batch->receiver->name);
        if (!batch->receiver || !batch->receiver->announce)
            remove_batch(announcer, batch);
    }

    if (!announcer->receivers) {
        announcer->watched_from = wire_time_to_ms(wall);
        announcer->version = silence_store_version(announcer->silences) - 1;
    }
    notify_receivers_release(announcer->replaced);
    announcer->replaced = announcer->receivers;
    announcer->receivers = has_subscriber ? notify_receivers_retain(receivers) : nullptr;
    announcer->shifts_at = (mono_ms){};
}

struct announcer *announcer_new(const struct alert_store *alerts, struct alert_store *items,
                                struct silence_store *silences, struct notifier *notifier)
{
    struct announcer *announcer = MEM_NEW(struct announcer);
    announcer->alerts = alerts;
    announcer->items = items;
    announcer->silences = silences;
    announcer->notifier = notifier;
    arena_init(&announcer->scratch, ARENA_NO_LIMIT);
    return announcer;
}

void announcer_free(struct announcer *announcer, struct notify_out *out)
{
    announcer_configure(announcer, announcer->wall, /*receivers=*/nullptr, out);
    notify_receivers_release(announcer->replaced);
    int_map64_deinit(&announcer->seen);
    mem_free(announcer->batches);
    arena_deinit(&announcer->scratch);
    mem_free(announcer);
}
