/* Models the replicas: when each can send, how long it waits, and which writes it must have.
 *
 * Alertmanager flushes a group every group_interval. A flush waits one peer timeout for each member
 * with an earlier name, and then retries until its timeout. The next flush cannot start before that
 * one has ended. Silences and the notification log are broadcast, and are also exchanged with a
 * random peer from time to time. */
#include "judge.h"

enum {
    FLUSH_TIMEOUT_MIN_MS = 10000,
    SYNC_MS = 2500,           /* A write that needs no confirmation is durable after this time. */
    DISK_RECOVERY_MS = 10000, /* A replica has written its state this long after a disk fault. */
    REPAIR_MS = 60000,        /* Connected replicas exchange missed writes at this interval. */
};

struct periods model_faults(const struct judge *judge, size_t node, fault_set kinds)
{
    struct periods result = { 0 };
    kinds &= judge->scenario->faults;
    for (enum fault_kind kind = 0; BIT(kind) <= kinds; kind++)
        if (kinds & BIT(kind))
            FOR_EACH (period, judge->history->machines[node].faults[kind])
                periods_add(judge->arena, &result, period->start, period->end);
    return result;
}

bool model_has_fault(const struct judge *judge, fault_set kinds, int64_t from, int64_t to)
{
    kinds &= judge->scenario->faults;
    for (enum fault_kind kind = 0; BIT(kind) <= kinds; kind++)
        if (kinds & BIT(kind))
            FOR_EACH_REPLICA (judge, node)
                if (periods_overlap(judge->history->machines[node].faults[kind], from, to))
                    return true;
    return false;
}

/* ---- Timing ---- */

static int64_t flush_timeout_ms(const struct scenario *scenario, int64_t wait_ms)
{
    return later(scenario->group_interval_ms, FLUSH_TIMEOUT_MIN_MS) + wait_ms;
}

static int64_t longest_flush_ms(const struct scenario *scenario)
{
    return flush_timeout_ms(scenario, (int64_t)scenario->nodes * scenario->peer_timeout_ms);
}

/* Returns true if the cluster has settled after its first start, and has no wrong clock and no
 * fault other than `tolerated` from `from` to `to`. An earlier fault also counts for as long as a
 * flush or the recovery of the membership can last. */
bool model_is_fault_free_except(const struct judge *judge, fault_set tolerated, int64_t from,
                                int64_t to)
{
    const int64_t since_ms = from - later(longest_flush_ms(judge->scenario), RECOVERY_MS);
    return from > SETTLE_MS + GUARANTEE_MS && !periods_overlap(judge->wrong_clock, since_ms, to) &&
           !model_has_fault(judge, ~tolerated, since_ms, to);
}

/* Counts the kinds of fault that can affect a notification at at_ms: those within the preceding
 * alert lifetime plus the longest flush. */
int model_count_faults(const struct judge *judge, int64_t at_ms)
{
    const int64_t since_ms =
        at_ms - judge->scenario->lifetime_ms - longest_flush_ms(judge->scenario);
    int count = 0;
    for (enum fault_kind kind = 0; kind < FAULT_KINDS; kind++)
        count += model_has_fault(judge, BIT(kind), since_ms, at_ms);
    return count;
}

/* Returns the longest wait of a replica before it sends: one peer timeout for each member whose
 * name sorts earlier. Generated names sort by the start of the process, and a process that has
 * ended remains a member until its failure is detected, so one machine can count several times. */
static int64_t peer_wait_ms(const struct judge *judge, size_t node, int64_t at_ms)
{
    const struct scenario *scenario = judge->scenario;
    if (scenario->stable_names)
        return (int64_t)node * scenario->peer_timeout_ms;

    const int64_t started_ms = periods_next(judge->history->machines[node].running, at_ms).start;
    int64_t wait_ms = 0;
    FOR_EACH_REPLICA (judge, other) {
        FOR_EACH (process, judge->history->machines[other].running) {
            const bool is_earlier =
                process->start < started_ms || (process->start == started_ms && other < node);
            const bool is_member =
                process->end + RECOVERY_MS + longest_flush_ms(scenario) > at_ms ||
                model_has_fault(judge, PAUSES | NETWORK_FAULTS, process->end, at_ms);
            if (is_earlier && is_member)
                wait_ms += scenario->peer_timeout_ms;
        }
    }
    return wait_ms;
}

int64_t model_send_delay_ms(const struct judge *judge, size_t node, int64_t at_ms)
{
    /* Faults matter during the flush in progress and the next one. */
    const int64_t until_ms = at_ms + 2 * longest_flush_ms(judge->scenario);
    /* Alertmanager sends after its peer wait, and tocsin may be GUARANTEE_MS later. */
    int64_t limit_ms = peer_wait_ms(judge, node, at_ms) + GUARANTEE_MS;

    /* A pause can precede the report, the flush and the end of the peer wait. */
    if (periods_overlap(judge->history->machines[node].faults[FAULT_STARVATION], at_ms, until_ms))
        limit_ms += 3 * STARVED_MS;
    if (model_has_fault(judge, BIT(FAULT_SINGLE_ERROR), at_ms, until_ms))
        limit_ms += judge->scenario->receiver_latency_ms + RETRY_MS;
    return limit_ms;
}

/* Returns true if a flush of the group at at_ms may be retrying a failed attempt. */
static bool may_retry(const struct judge *judge, size_t group, int64_t at_ms)
{
    const fault_set kinds = RECEIVER_FAULTS | BIT(FAULT_GROUP_ERRORS) | BIT(FAULT_SINGLE_ERROR);
    const int64_t since_ms = at_ms - longest_flush_ms(judge->scenario);
    return model_has_fault(judge, kinds, since_ms, at_ms) ||
           periods_overlap(judge->history->groups[group].outages, since_ms, at_ms);
}

/* Returns the longest time from a change of a group until the replica must have sent it. The next
 * flush waits for group_interval and for the current flush, which may retry until its timeout. */
int64_t model_notify_delay_ms(const struct judge *judge, size_t node, size_t group, int64_t at_ms)
{
    const struct scenario *scenario = judge->scenario;
    const int64_t wait_ms = peer_wait_ms(judge, node, at_ms);
    const int64_t next_flush_ms =
        may_retry(judge, group, at_ms)
            ? flush_timeout_ms(scenario, wait_ms)
            : later(scenario->group_interval_ms, wait_ms + scenario->receiver_latency_ms);
    return next_flush_ms + model_send_delay_ms(judge, node, at_ms);
}

/* Returns the first part of `set` after `from` that is so long that the replica must have sent a
 * notification for the group by its end, or NO_PERIOD. */
struct period model_first_send_window(const struct judge *judge, size_t node, size_t group,
                                      struct periods set, int64_t from)
{
    FOR_EACH (period, set) {
        if (period->end <= from)
            continue;
        const int64_t start = later(period->start, from);
        const int64_t end = start + model_notify_delay_ms(judge, node, group, start);
        if (end < period->end)
            return (struct period){ start, end };
    }
    return NO_PERIOD;
}

/* Returns the earliest time at which the flush that produced a message can have begun. Without
 * faults, that is about one peer wait before the send. Otherwise it can be a whole flush
 * timeout. */
int64_t model_earliest_flush_ms(const struct judge *judge, const struct message *message)
{
    const int64_t wait_ms = peer_wait_ms(judge, message->node, message->sent_ms);
    if (model_is_fault_free_except(judge, SENDER_FAULTS, message->sent_ms, message->sent_ms) &&
        !may_retry(judge, message->group, message->sent_ms)) {
        if (wait_ms > 0)
            return message->sent_ms - wait_ms - GUARANTEE_MS;
        return message->sent_ms - PROPAGATION_MS - judge->scenario->receiver_latency_ms;
    }

    /* The timeout of a flush does not necessarily run during a pause. */
    const struct periods pauses = model_faults(judge, message->node, PAUSES);
    int64_t flushed_ms =
        message->sent_ms - flush_timeout_ms(judge->scenario, wait_ms) - GUARANTEE_MS;
    for (size_t i = pauses.n; i-- > 0;)
        if (pauses.v[i].start < message->sent_ms && pauses.v[i].end > flushed_ms)
            flushed_ms -= pauses.v[i].end - pauses.v[i].start;
    return flushed_ms;
}

/* ---- Replication and durability ---- */

/* Returns when the replica can lose a write that is durable from durable_ms on. */
static int64_t kept_until_ms(const struct judge *judge, size_t node, int64_t at_ms,
                             int64_t durable_ms)
{
    const int64_t exit_ms = next_exit_ms(judge, node, at_ms);
    if (exit_ms < durable_ms)
        return exit_ms;
    return periods_next(judge->replicas[node].data_loss, at_ms).start;
}

/* Returns the period in which replica `node` must have a write that replica `origin` accepted at
 * at_ms, or NO_PERIOD if nothing guarantees its arrival. */
struct period model_has_write(const struct judge *judge, enum write_kind kind, size_t origin,
                              int64_t at_ms, size_t node)
{
    if (at_ms == NEVER || !runs_throughout(judge, origin, at_ms, at_ms))
        return NO_PERIOD;

    /* A confirmed silence is durable at once, and any other write after the next sync. */
    struct period at_origin = { at_ms, kept_until_ms(judge, origin, at_ms, at_ms + SYNC_MS) };
    if (kind == WRITE_SILENCE)
        at_origin.end = periods_next(model_faults(judge, origin, REPLACED_DISKS), at_ms).start;
    if (node == origin)
        return at_origin;

    /* A peer gets the write by broadcast, or by a repair once the link has worked for a while. */
    const struct replica_model *replica = &judge->replicas[origin];
    const struct periods link =
        kind == WRITE_REPORT ? replica->sharing[node] : replica->connected[node];
    int64_t arrival_ms = at_ms + PROPAGATION_MS;
    if (!periods_cover(link, at_ms, arrival_ms)) {
        /* With several peers, chance decides with which one Alertmanager exchanges its state. */
        if (kind != WRITE_REPORT && judge->scenario->nodes > 2)
            return NO_PERIOD;
        arrival_ms =
            periods_held_for(link, at_ms, kind == WRITE_REPORT ? REPAIR_MS : 2 * REPAIR_MS);
    }
    if (arrival_ms >= at_origin.end)
        return NO_PERIOD;
    return (struct period){ arrival_ms,
                            kept_until_ms(judge, node, arrival_ms, arrival_ms + SYNC_MS) };
}

struct period model_has_silence(const struct judge *judge, const struct silence_write *write,
                                size_t node)
{
    if (write->confirmed_ms == NEVER)
        return NO_PERIOD;
    const enum write_kind kind = write->has_warning ? WRITE_UNSAVED_SILENCE : WRITE_SILENCE;
    return model_has_write(judge, kind, write->node, write->sent_ms, node);
}

/* Returns the period in which `node` must have the notification log entry of a message. That
 * requires that the sender ran without a pause until it read the receiver's confirmation. */
struct period model_has_logged(const struct judge *judge, const struct message *message,
                               size_t node)
{
    if (!periods_cover(judge->replicas[message->node].awake, message->sent_ms,
                       message->confirmed_ms))
        return NO_PERIOD;
    return model_has_write(judge, WRITE_LOG_ENTRY, message->node, message->confirmed_ms, node);
}

bool model_may_drop_resolution(const struct judge *judge, size_t node, int64_t from, int64_t to)
{
    /* In combined mode, a reload with the same delivery stands for one of Prometheus. */
    const struct machine_history *machine = &judge->history->machines[node];
    const bool reloads_alerting =
        !judge->scenario->is_combined || periods_overlap(machine->faults[FAULT_ROLLOUT], 0, to);
    const bool is_rebuilt = (reloads_alerting && periods_overlap(machine->reloads, from, to)) ||
                            !runs_throughout(judge, node, from - 1, to);

    /* Time starts at 0, so no collection runs before alerts_gc_ms. */
    return is_rebuilt && to > judge->scenario->alerts_gc_ms;
}

/* ---- Availability ---- */

/* Returns the periods in which a replica has certainly finished waiting for gossip to settle. That
 * takes SETTLE_MS with a stable membership. Three times as long is allowed if members change. */
static struct periods settled(const struct judge *judge, size_t node)
{
    struct periods changes = { 0 }, result = { 0 };
    FOR_EACH_REPLICA (judge, other) {
        const struct periods faults = model_faults(judge, other, PROCESS_FAULTS | NETWORK_FAULTS);
        changes = periods_or(judge->arena, changes, faults);
    }

    FOR_EACH (process, judge->history->machines[node].running) {
        /* The previous process is a member until its failure is detected. */
        const bool has_predecessor =
            !judge->scenario->stable_names &&
            periods_overlap(judge->history->machines[node].running, process->start - RECOVERY_MS,
                            process->start - 1);
        const bool is_stable = judge->scenario->nodes == 1 ||
                               (!has_predecessor && !periods_overlap(changes, process->start,
                                                                     process->start + SETTLE_MS));
        const int64_t ready_ms = periods_held_for(judge->replicas[node].awake, process->start,
                                                  is_stable ? SETTLE_MS : 3 * SETTLE_MS);
        periods_add(judge->arena, &result, ready_ms, process->end);
    }
    return result;
}

/* Derives the periods of struct replica_model that concern one replica alone. */
static void model_replica(struct judge *judge, size_t node)
{
    struct arena *arena = judge->arena;
    const struct scenario *scenario = judge->scenario;
    const struct machine_history *machine = &judge->history->machines[node];
    struct replica_model *replica = &judge->replicas[node];

    replica->awake = periods_without(arena, machine->running, model_faults(judge, node, PAUSES));
    replica->wrong_clock = periods_shift(
        arena, machine->faults[FAULT_CLOCK_SKEW], 0,
        scenario->skew_max_ms + later(scenario->lifetime_ms, scenario->resolve_timeout_ms));
    judge->wrong_clock = periods_or(arena, judge->wrong_clock, replica->wrong_clock);

    /* For a replica with an old disk, the downtime began when the backup was taken. */
    struct periods gaps =
        periods_or(arena, replica->wrong_clock, machine->faults[FAULT_STARVATION]);
    FOR_EACH (period, machine->faults[FAULT_OLD_DISK])
        periods_add(arena, &gaps, 0, period->end);
    replica->observing = periods_without(arena, replica->awake, gaps);

    /* Writes can be lost with the disk, or at an exit shortly after the disk was unusable. */
    const struct periods bad_disk = model_faults(judge, node, DISK_FAULTS | PAUSES);
    replica->data_loss = model_faults(judge, node, REPLACED_DISKS);
    FOR_EACH (process, machine->running)
        if (periods_overlap(bad_disk, process->end - DISK_RECOVERY_MS, process->end))
            periods_add(arena, &replica->data_loss, process->end, process->end + 1);

    /* A reload cancels the flushes, so that their waits start again. */
    replica->settled = settled(judge, node);
    struct periods ready =
        periods_and(arena, replica->settled, periods_of(arena, 0, judge->history->end_ms));
    ready = periods_without(arena, ready, model_faults(judge, node, PAUSES | RECEIVER_FAULTS));
    ready =
        periods_without(arena, ready, periods_or(arena, replica->wrong_clock, machine->reloads));
    for (size_t group = 0; group < GROUPS; group++) {
        replica->can_send[group] = ready;
        if (scenario->failing_groups & BIT(group))
            replica->can_send[group] =
                periods_without(arena, ready, machine->faults[FAULT_GROUP_ERRORS]);
    }
}

/* Returns the periods in which the peers can rely on reaching a replica. A member with a network
 * fault can cause any other member to be declared dead. */
static struct periods reachable(const struct judge *judge, size_t node)
{
    struct arena *arena = judge->arena;
    struct periods faults = model_faults(judge, node, PAUSES | BIT(FAULT_STARVATION));
    FOR_EACH_REPLICA (judge, other)
        faults = periods_or(arena, faults, model_faults(judge, other, NETWORK_FAULTS));
    faults = periods_shift(arena, faults, 0, RECOVERY_MS);
    faults = periods_or(arena, faults, model_faults(judge, node, BIT(FAULT_LIGHT_LOSS)));
    return periods_without(
        arena, periods_shift(arena, judge->history->machines[node].running, SETTLE_MS, 0), faults);
}

/* Derives when two replicas certainly exchange gossip, and when they also share alerts. */
static void model_link(struct judge *judge, size_t from, size_t to)
{
    struct arena *arena = judge->arena;
    struct replica_model *replica = &judge->replicas[from];
    replica->connected[to] = periods_and(arena, reachable(judge, from), reachable(judge, to));
    if (judge->scenario->alertmanagers & (BIT(from) | BIT(to)))
        return;

    const struct periods rollout =
        periods_or(arena, model_faults(judge, from, separating_changes(judge)),
                   model_faults(judge, to, separating_changes(judge)));
    replica->sharing[to] =
        periods_without(arena, replica->connected[to], periods_shift(arena, rollout, 0, SETTLE_MS));
}

void model_cluster(struct judge *judge)
{
    FOR_EACH_REPLICA (judge, node) {
        model_replica(judge, node);
        FOR_EACH_REPLICA (judge, other)
            model_link(judge, node, other);
    }
}
