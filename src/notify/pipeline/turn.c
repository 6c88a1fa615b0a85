/* Decides when it is this replica's turn to attempt a delivery. The file keeps the last sender
 * status of each peer, broadcasts this replica's own, and applies rules 1 to 4 of
 * docs/developers/formats/sender-order.md. Rule 5 is in attempt.c.
 *
 * Statuses are frequent only while some member is not idle. A replica stops being idle as soon as a
 * decision may depend on a peer, which then has five frequent statuses to respond to.
 *
 * Invariants, of which notify_turn_check() verifies O2 to O4:
 * - O1: Whatever peers report, notify_turn_time() is at most TURN_DELAY_MS_MAX after Alertmanager's
 *   send time or the time of a retry, and one peer timeout more behind a peer's queue. A wrong or
 *   missing status can therefore cause a duplicate or a short delay, but no loss.
 * - O2: The table has at most POSITION_MAX + 1 members, so a set of them fits into a bit mask.
 * - O3: The state of a peer equals observed_state(). Every change to it wakes all deliveries.
 *   Otherwise they would go on waiting for a peer that has failed.
 * - O4: Only another member can have a known state. While one has, this replica's regular statuses
 *   are scheduled, because only they find a peer that has become unresponsive. Without them, a dead
 *   peer would keep its turn.
 * - O5: A delivery's sets of peers are indexes into one generation of the table. They are cleared
 *   before its turn is computed with another. Otherwise one peer's failure could count for another,
 *   which would be skipped while it sends. */
#include "base/mem.h"
#include "base/minmax.h"
#include "notify/pipeline/notifier_int.h"

enum {
    /* At 5% loss, all messages of one failover timeout are lost less than once in 100,000. */
    STATUSES_PER_TIMEOUT = 6,
    STATUS_GAP_MS_MIN = 10,

    /* The phases of two idle replicas can put two statuses of one between those of the other. */
    MISSED_WHILE_IDLE_MAX = 2,

    /* The statuses that have waited during a suspension are read within this time after it. */
    BACKLOG_MS = 1000,

    /* The items of a status that are set aside for integrations and for open attempts. Failures get
     * the rest. */
    LOAD_ITEMS_MAX = SENDER_ITEMS_MAX / 4,
    ATTEMPT_ITEMS_MAX = SENDER_ITEMS_MAX / 2,
};

/* ---- Peers ---- */

static enum sender_peer_state observed_state(const struct sender_peer *peer)
{
    if (!peer->sends_status)
        return SENDER_PEER_UNKNOWN;
    if (peer->missed >= STATUSES_PER_TIMEOUT)
        return SENDER_PEER_UNRESPONSIVE;
    return peer->status.ready ? SENDER_PEER_READY : SENDER_PEER_NOT_READY;
}

/* Makes every change to the state of a peer. A change can move the turn of any delivery. */
static void update_peer_state(struct notifier *notifier, struct sender_peer *peer)
{
    if (peer->state != observed_state(peer))
        notify_wake_all(notifier);
    peer->state = observed_state(peer);
}

static bool is_responsive(const struct sender_peer *peer)
{
    return peer->state == SENDER_PEER_READY || peer->state == SENDER_PEER_NOT_READY;
}

static struct sender_peer *find_peer(const struct sender_order *order, struct str name)
{
    for (size_t i = 0; i < order->peers_count; i++)
        if (str_eq(buf_view(&order->peers[i].name), name))
            return &order->peers[i];
    return NULL;
}

/* Updates what is derived from the whole table of peers. */
static void summarize_peers(struct notifier *notifier)
{
    struct sender_order *order = &notifier->order;
    size_t unresponsive = 0;
    order->clock_lag_ms = order->clock_lead_ms = 0;
    for (size_t i = 0; i < order->peers_count; i++) {
        const struct sender_peer *peer = &order->peers[i];
        if (peer->state == SENDER_PEER_UNRESPONSIVE)
            unresponsive++;

        /* A status that waited while this replica was stalled looks like one from a slow clock.
         * Only the next status corrects that, so the last one of an unresponsive peer does not
         * count. */
        if (is_responsive(peer) && peer->clock_lag_ms > ALERT_CLOCK_TOLERANCE_MS &&
            peer->clock_lag_ms > order->clock_lag_ms)
            order->clock_lag_ms = peer->clock_lag_ms;
        if (peer->clock_lag_ms < -ALERT_CLOCK_TOLERANCE_MS)
            order->clock_lead_ms = max_i64(order->clock_lead_ms, -peer->clock_lag_ms);
    }
    alert_store_set_clock_lag(notifier->alerts, order->clock_lag_ms);
    gauge_set(&notifier->stats.unresponsive_peers, (double)unresponsive);
}

static void free_peers(struct sender_order *order)
{
    for (size_t i = 0; i < order->peers_count; i++)
        buf_deinit(&order->peers[i].name);
    mem_free(order->peers);
}

void notify_turn_deinit(struct sender_order *order)
{
    mono_ms *listed_until;
    for (size_t cursor = 0; (listed_until = map64_next(&order->failed, &cursor)) != NULL;)
        mem_free(listed_until);
    map64_deinit(&order->failed);
    free_peers(order);
}

void notify_turn_check(const struct sender_order *order)
{
    ASSERT(order->peers_count <= POSITION_MAX + 1); /* O2 */
    for (size_t i = 0; i < order->peers_count; i++) {
        const struct sender_peer *peer = &order->peers[i];
        ASSERT(peer->state == observed_state(peer)); /* O3 */
        if (peer->state != SENDER_PEER_UNKNOWN)
            ASSERT(i != order->position && mono_before(order->regular_at, MONO_NEVER)); /* O4 */
    }
}

void notify_turn_set_members(struct notifier *notifier, mono_ms now,
                             const struct sender_members *members)
{
    struct sender_order *order = &notifier->order;
    const size_t count = members->n <= POSITION_MAX ? members->n : POSITION_MAX + 1;
    struct sender_peer *peers = mem_alloc_array(count, sizeof *peers);
    for (size_t i = 0; i < count; i++) {
        const struct sender_member *member = &members->v[i];
        const struct sender_peer *known = find_peer(order, member->name);

        /* A new member gets one failover timeout to send its first status. Skipping it at once
         * would duplicate what it sends. */
        peers[i] = known ? *known : (struct sender_peer){ .status.ready = true };
        peers[i].name = (struct buf){ 0 };
        buf_str(&peers[i].name, member->name);
        peers[i].sends_status = member->sends_status && i != members->self;
        peers[i].differs = member->differs;
        update_peer_state(notifier, &peers[i]);
        if (!known || known != &order->peers[i])
            order->generation++;
    }

    free_peers(order);
    order->peers = peers;
    order->peers_count = count;
    order->position = members->self;
    summarize_peers(notifier);

    /* Statuses are sent only while a peer uses them. Otherwise regular_at is MONO_NEVER. */
    bool has_status_peers = false;
    for (size_t i = 0; i < members->n; i++)
        has_status_peers |= members->v[i].sends_status && i != members->self;
    if (!has_status_peers)
        order->regular_at = order->extra_at = MONO_NEVER;
    else if (!mono_before(order->regular_at, MONO_NEVER))
        order->regular_at = now;
    order->busy_statuses = STATUSES_PER_TIMEOUT;
}

/* Wakes the deliveries for which `status` has an item that `other` lacks or has differently. */
static void wake_changed(struct notifier *notifier, const struct sender_status *status,
                         const struct sender_status *other)
{
    bool queue_changed = false;
    for (size_t i = 0; i < status->items_count; i++) {
        const struct sender_item *item = &status->items[i];
        const struct sender_item *same = sender_status_find(other, item->key);
        if (same && same->state == item->state)
            continue;
        queue_changed |= item->state == SENDER_QUEUE || item->state == SENDER_UNLISTED;
        notify_wake_deliveries(notifier, item->key);
    }
    if (queue_changed)
        notify_wake_all(notifier);
}

void notifier_receive_status(struct notifier *notifier, struct wire_time wall, struct str bytes)
{
    struct sender_status status;
    if (!sender_status_decode(bytes, &status))
        return;
    struct sender_peer *peer = find_peer(&notifier->order, status.name);
    if (!peer || !peer->sends_status)
        return;

    peer->missed = 0;
    peer->status.ready = status.ready;
    update_peer_state(notifier, peer);
    wake_changed(notifier, &status, &peer->status);
    wake_changed(notifier, &peer->status, &status);
    for (size_t i = 0; i < status.items_count; i++)
        if (status.items[i].state == SENDER_FAILED)
            notify_health_peer_failed(notifier, status.items[i].key,
                                      (size_t)(peer - notifier->order.peers));

    peer->status = status;
    peer->status.name = STR_EMPTY; /* It points into the message. */

    /* Taken for a slow clock, the age of a status would make an old heartbeat seem recent. */
    const int64_t since_resumed_ms = wire_time_to_ms(wall) - notifier->order.resumed_at;
    if (since_resumed_ms < 0 || since_resumed_ms >= BACKLOG_MS)
        peer->clock_lag_ms = wire_time_to_ms(wall) - status.clock;
    summarize_peers(notifier);
}

void notifier_resumed(struct notifier *notifier, struct wire_time wall)
{
    notifier->order.resumed_at = wire_time_to_ms(wall);
}

/* ---- This replica's status ---- */

void notify_turn_announce(struct notifier *notifier)
{
    struct sender_order *order = &notifier->order;
    if (mono_before(order->regular_at, MONO_NEVER))
        order->extra_at = mono_add(order->extra_sent_at, STATUS_GAP_MS_MIN);
}

void notifier_set_ready(struct notifier *notifier, bool ready)
{
    if (notifier->order.ready != ready)
        notify_turn_announce(notifier);
    notifier->order.ready = ready;
}

mono_ms notifier_lookahead(const struct notifier *notifier, mono_ms now)
{
    /* One timeout may pass until the next step, and detecting a failure takes another. */
    const struct sender_order *order = &notifier->order;
    const bool may_be_idle =
        order->busy_statuses <= 1 && mono_before(order->regular_at, MONO_NEVER);
    return may_be_idle ? mono_add(now, 2 * notifier->options.failover_timeout_ms) : (mono_ms){ 0 };
}

void notifier_expect_alert(struct notifier *notifier)
{
    notifier->order.busy_statuses = STATUSES_PER_TIMEOUT + 1;
}

void notify_turn_failed(struct stage_call *call, struct delivery *delivery)
{
    struct sender_order *order = &call->notifier->order;
    const mono_ms until = mono_add(call->now, call->notifier->options.failover_timeout_ms);
    delivery->turn.has_failed = true;
    delivery->turn.handover_until = until;

    /* List the failure only if this replica sends statuses: a peer must use them, and this replica
     * must be among the members that take turns. */
    if (mono_before(order->regular_at, MONO_NEVER) && order->position < order->peers_count) {
        mono_ms *listed_until = MEM_NEW(mono_ms);
        *listed_until = until;
        mem_free(map64_put(&order->failed, delivery->key_hash, listed_until));
    }
    notify_turn_announce(call->notifier);
}

void notify_turn_clear_failure(struct notifier *notifier, uint64_t key_hash)
{
    mem_free(map64_remove(&notifier->order.failed, key_hash));
}

/* Adds an item unless the status has `limit` items already. Returns true if it was added. */
static bool add_item(struct sender_status *status, size_t limit, struct sender_item item)
{
    if (status->items_count >= limit)
        return false;
    status->items[status->items_count++] = item;
    return true;
}

/* Fills the rest of the status with recent failures, and forgets those that are no longer recent.
 * If they do not all fit, another status follows at once. */
static void list_failures(struct stage_call *call, struct sender_status *status)
{
    struct sender_order *order = &call->notifier->order;
    uint64_t expired[SENDER_ITEMS_MAX];
    size_t expired_count = 0, unvisited = order->failed.count;

    while (unvisited > 0 && status->items_count + expired_count < SENDER_ITEMS_MAX) {
        const mono_ms *listed_until = map64_next(&order->failed, &order->failed_cursor);

        /* At the end of the map, continue from its start. */
        if (!listed_until) {
            order->failed_cursor = 0;
            continue;
        }
        const uint64_t key = map64_key_at(&order->failed, order->failed_cursor);
        if (mono_before(call->now, *listed_until))
            status->items[status->items_count++] = (struct sender_item){ key, SENDER_FAILED };
        else
            expired[expired_count++] = key;
        unvisited--;
    }

    while (expired_count > 0)
        notify_turn_clear_failure(call->notifier, expired[--expired_count]);
    if (unvisited > 0)
        notify_turn_announce(call->notifier);
}

/* Returns the enum sender_state of an integration, or 0 if there is nothing to report. */
static uint8_t load_state(const struct stage_call *call, const struct integration_load *load)
{
    if (notify_load_queue_advances(load, call->now))
        return SENDER_QUEUE;
    return load->open > 0 && call->notifier->by_attempt.count > ATTEMPT_ITEMS_MAX ? SENDER_UNLISTED
                                                                                  : 0;
}

static void broadcast_status(struct stage_call *call)
{
    struct notifier *notifier = call->notifier;
    struct sender_status status = { .name = buf_view(
                                        &notifier->order.peers[notifier->order.position].name),
                                    .ready = notifier->order.ready,
                                    .is_idle = notifier->order.busy_statuses == 0,
                                    .clock = wire_time_to_ms(call->wall) };

    const struct integration_load *load;
    for (size_t at = 0; notifier->by_key.count && (load = map64_next(&notifier->loads, &at));) {
        const struct sender_item item = { load->key, load_state(call, load) };
        if (item.state)
            (void)add_item(&status, LOAD_ITEMS_MAX, item);
    }

    const struct delivery *delivery;
    for (size_t at = 0;
         notifier->by_attempt.count && (delivery = map64_next(&notifier->by_attempt, &at));) {
        const struct sender_item item = { .key = delivery->key_hash, .state = SENDER_SENDING };
        const bool is_last = map64_key_at(&notifier->by_attempt, at) == delivery->attempt.id;
        if (is_last && !delivery->attempt.stalled &&
            !add_item(&status, LOAD_ITEMS_MAX + ATTEMPT_ITEMS_MAX, item))
            break;
    }
    list_failures(call, &status);

    buf_reset(&notifier->text);
    sender_status_encode(&notifier->text, &status);
    notify_out_add(call->out, NOTIFY_STATUS)->bytes =
        arena_str(&call->out->arena, buf_view(&notifier->text));
}

/* Returns true if this replica has something to report, or needs to know what its peers do. */
static bool is_busy(const struct notifier *notifier)
{
    const struct sender_order *order = &notifier->order;
    for (size_t i = 0; i < order->peers_count; i++)
        if (order->peers[i].sends_status && order->peers[i].missed > MISSED_WHILE_IDLE_MAX)
            return true;
    return mono_before(order->extra_at, MONO_NEVER) || order->failed.count > 0 ||
           notifier->by_attempt.count > 0 || notifier->delivery_timers.queue.count > 0 ||
           notifier->health_timers.queue.count > 0 || notifier->owed_timers.queue.count > 0;
}

static bool are_all_idle(const struct sender_order *order)
{
    for (size_t i = 0; i < order->peers_count; i++)
        if (is_responsive(&order->peers[i]) && !order->peers[i].status.is_idle)
            return false;

    /* A member that takes no turn cannot say that it is busy. */
    return order->busy_statuses == 0 && order->peers_count <= POSITION_MAX;
}

/* A peer's missing statuses are counted against this replica's own and not against the clock. If
 * this thread was stalled, the statuses of the peers are still in its mailbox. */
static void begin_regular_status(struct stage_call *call)
{
    struct sender_order *order = &call->notifier->order;
    const bool was_slow = order->is_slow;
    if (order->busy_statuses > 0)
        order->busy_statuses--;
    order->is_slow = are_all_idle(order);

    const int64_t interval_ms =
        call->notifier->options.failover_timeout_ms / (order->is_slow ? 1 : STATUSES_PER_TIMEOUT);
    order->regular_at = mono_add(call->now, max_i64(interval_ms, STATUS_GAP_MS_MIN));
    for (size_t i = 0; i < order->peers_count; i++) {
        struct sender_peer *peer = &order->peers[i];
        if (!is_responsive(peer))
            continue;
        peer->missed = was_slow && !order->is_slow ? 1 : peer->missed + 1;
        update_peer_state(call->notifier, peer);
    }
    summarize_peers(call->notifier);
}

void notify_turn_step(struct stage_call *call)
{
    struct sender_order *order = &call->notifier->order;
    if (!mono_before(order->regular_at, MONO_NEVER))
        return;
    if (is_busy(call->notifier))
        notifier_expect_alert(call->notifier);
    if (order->is_slow && !are_all_idle(order))
        order->regular_at = call->now;
    if (mono_before(call->now, mono_min(order->regular_at, order->extra_at)))
        return;

    if (!mono_before(call->now, order->regular_at))
        begin_regular_status(call);
    if (mono_before(order->extra_at, MONO_NEVER))
        order->extra_sent_at = call->now;
    order->extra_at = MONO_NEVER;
    if (order->position < order->peers_count)
        broadcast_status(call);
}

/* ---- The rules ---- */

int64_t notify_peer_wait_ms(const struct notifier *notifier, size_t position)
{
    return notifier->options.peer_timeout_ms * (int64_t)(min_size(position, POSITION_MAX));
}

mono_ms notify_scheduled_time(const struct delivery *delivery)
{
    const struct notify_flush *flush = delivery->flush;
    return mono_add(flush->wait_from,
                    notify_peer_wait_ms(flush->notifier, delivery->turn.position));
}

/* Returns true if a peer reports this state for the integration of a delivery. */
static bool reports_load(const struct sender_peer *peer, const struct delivery *delivery,
                         enum sender_state state)
{
    const struct sender_item *item = sender_status_find(&peer->status, delivery->load->key);
    return item && item->state == state;
}

/* What the peers report about one delivery. */
struct peer_reports {
    bool has_queue; /* An earlier peer is working through a queue that may include it. */
    bool any_ready; /* Another replica may attempt it. */
};

/* Returns true if the last status of a peer listed an attempt for the delivery, and no notification
 * has been logged since. */
static bool left_attempt_open(const struct sender_peer *peer, const struct delivery *delivery)
{
    const struct sender_item *item = sender_status_find(&peer->status, delivery->key_hash);
    return item && item->state == SENDER_SENDING &&
           wire_time_to_ms(notify_entry_time(delivery->flush->notifier, delivery->key)) <
               peer->status.clock;
}

/* Reads the statuses of the peers, and notes in the delivery which of them are busy or have
 * failed. */
static struct peer_reports observe_peers(const struct stage_call *call, struct delivery *delivery)
{
    const struct sender_order *order = &call->notifier->order;
    struct delivery_turn *turn = &delivery->turn;
    struct peer_reports reports = { 0 };

    /* The bits are indexes of peers, which a change of membership invalidates (O5). */
    if (turn->generation != order->generation)
        turn->failed_peers = turn->busy_peers = 0;
    turn->generation = order->generation;

    const mono_ms soon = mono_add(call->now, call->notifier->options.failover_timeout_ms / 2);
    const unsigned were_busy = turn->busy_peers;
    turn->busy_peers = 0;
    for (size_t i = 0; i < order->peers_count; i++) {
        const struct sender_peer *peer = &order->peers[i];
        const unsigned bit = 1u << i;
        if (peer->state == SENDER_PEER_UNRESPONSIVE)
            turn->keeps_schedule |= (were_busy & bit) || left_attempt_open(peer, delivery);
        if (!is_responsive(peer))
            continue;

        const struct sender_item *item = sender_status_find(&peer->status, delivery->key_hash);
        const bool has_failed = item && item->state == SENDER_FAILED;
        if (has_failed && !peer->differs)
            turn->failed_peers |= bit;

        /* A peer that cannot list all its attempts may have one open if its turn has come. */
        const bool has_turn =
            !(turn->failed_peers & bit) && (i < order->position || turn->has_failed);
        const bool has_queue = has_turn && reports_load(peer, delivery, SENDER_QUEUE);
        const bool has_unlisted = has_turn && reports_load(peer, delivery, SENDER_UNLISTED);
        reports.has_queue |= has_queue && i < order->position;
        reports.any_ready |= peer->state == SENDER_PEER_READY;

        /* A peer is busy while it may have an attempt open. If it stops without reporting a
         * failure, it has probably succeeded, so its log entry is awaited. */
        if (has_queue || has_unlisted || (item && item->state == SENDER_SENDING))
            turn->busy_peers |= bit;
        else if ((were_busy & bit) && !has_failed)
            turn->entry_due_by = soon;
    }

    if (were_busy & ~turn->busy_peers)
        turn->handover_until = mono_max(turn->handover_until, soon);
    return reports;
}

/* Returns true if the delivery need not wait for member i, because that member cannot send it. */
static bool is_skipped(const struct sender_order *order, const struct delivery *delivery, size_t i)
{
    if (i >= order->peers_count || order->peers[i].state == SENDER_PEER_UNKNOWN)
        return false;
    return order->peers[i].state != SENDER_PEER_READY || (delivery->turn.failed_peers >> i & 1);
}

/* Returns the number of turns for which a first attempt waits by rule 1. */
static size_t turns_to_wait(const struct sender_order *order, const struct delivery *delivery)
{
    size_t skipped = 0;
    while (skipped < order->position && is_skipped(order, delivery, order->position - 1 - skipped))
        skipped++;
    if (skipped == order->position)
        return 0;

    /* A member that may still send keeps the wait with which it began, even if others have left
     * since, so the position at the start of the delivery counts. */
    const size_t position = delivery->turn.position;
    return position > skipped ? position - skipped : position;
}

/* Returns the start of this replica's first time slot from `at` on. The slots follow the wall
 * clock, which replicas share, and are shifted by the key, which spreads the attempts of many
 * groups. */
static mono_ms next_slot(const struct stage_call *call, const struct delivery *delivery, mono_ms at)
{
    const struct sender_order *order = &call->notifier->order;
    const uint64_t period_ms = (uint64_t)call->notifier->options.failover_timeout_ms;
    const uint64_t slot_ms =
        delivery->key_hash % period_ms + order->position * period_ms / order->peers_count;
    const uint64_t wall_at_ms = (uint64_t)(wire_time_to_ms(call->wall) + at.ms - call->now.ms);
    return mono_add(at, (int64_t)((slot_ms + period_ms - wall_at_ms % period_ms) % period_ms));
}

mono_ms notify_turn_time(struct stage_call *call, struct delivery *delivery)
{
    const struct notify_options *options = &call->notifier->options;
    const struct delivery_turn *turn = &delivery->turn;
    const struct peer_reports reports = observe_peers(call, delivery);

    /* Rule 1: a first attempt waits for the earlier replicas that can send. */
    const size_t turns = turns_to_wait(&call->notifier->order, delivery);
    const mono_ms turn_at =
        mono_add(delivery->flush->wait_from, notify_peer_wait_ms(call->notifier, turns));
    mono_ms due = turn->has_failed ? delivery->retry_at : turn_at;
    if (delivery->attempt.number > 0)
        due = mono_max(due, delivery->load->paused_until);

    /* Rule 2: the receiver probably has the request of a peer that fell silent while sending. */
    if (turn->keeps_schedule && !turn->failed_peers && !turn->has_failed)
        due = mono_max(due, notify_scheduled_time(delivery));

    /* Rule 4: the delay beyond Alertmanager's schedule is bounded (O1). */
    mono_ms deadline = mono_add(mono_max(due, notify_scheduled_time(delivery)), TURN_DELAY_MS_MAX);
    if (reports.has_queue)
        deadline = mono_add(deadline, options->peer_timeout_ms);

    /* Rule 2: wait for an open attempt, including one of this replica from before a reload. If both
     * succeeded, the receiver would get a duplicate. */
    if (turn->busy_peers || notify_concurrent_attempt(delivery))
        return deadline;
    mono_ms at = mono_max(due, turn->entry_due_by);

    /* Timers are round numbers, so the end of a peer wait often coincides with that of an
     * earlier replica. Wait for two more statuses than it does, which would list its attempt (rule
     * 1). */
    if (reports.any_ready && turns > 0 && !turn->has_failed)
        at = mono_max(at, mono_add(due, (int64_t)turns * (options->failover_timeout_ms / 3)));

    /* Rule 3: after an attempt of any replica, each starts only in its own time slot. Otherwise two
     * could retry at once, and both succeed. */
    if (reports.any_ready && (turn->has_failed || (turns > 0 && turn->handover_until.ms != 0)))
        at = next_slot(call, delivery, mono_max(at, turn->handover_until));
    return mono_min(at, deadline);
}

bool notify_turn_has_ready_peer(const struct sender_order *order)
{
    for (size_t i = 0; i < order->peers_count; i++)
        if (order->peers[i].state == SENDER_PEER_READY)
            return true;
    return false;
}

bool notify_turn_all_peers_failed(const struct notifier *notifier, unsigned failed_peers,
                                  int64_t waited_ms)
{
    const struct sender_order *order = &notifier->order;
    for (size_t i = 0; i < order->peers_count; i++) {
        if (i == order->position || (failed_peers >> i & 1))
            continue;

        /* An Alertmanager sends only after its peer wait, which may have begun a little earlier. */
        const bool has_waited = waited_ms >= notify_peer_wait_ms(notifier, i) - TURN_DELAY_MS_MAX;
        const enum sender_peer_state state = order->peers[i].state;
        if (state == SENDER_PEER_READY || (state == SENDER_PEER_UNKNOWN && has_waited))
            return false;
    }
    return true;
}
