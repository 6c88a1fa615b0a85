/* The transitions of the startup sequence. See startup.h for the diagram. */
#include "cluster/startup.h"

struct str replica_phase_name(enum replica_phase phase)
{
    static const struct str names[] = { [REPLICA_STARTING] = STR_INIT("starting"),
                                        [REPLICA_SYNCING] = STR_INIT("syncing"),
                                        [REPLICA_ACTIVE] = STR_INIT("active") };
    return names[phase];
}

void startup_init(struct startup *startup, mono_ms now, wall_ms wall)
{
    *startup = (struct startup){ .phase = REPLICA_STARTING,
                                 .timeout_at = MONO_NEVER,
                                 .complete_at = MONO_NEVER,
                                 .next_sync_at = now,
                                 .tick_ms = STARTUP_TICK_MS,
                                 .stepped_at = now,
                                 .stepped_wall = wall };
}

struct startup_clocks startup_observe_clocks(struct startup *startup, mono_ms now, wall_ms wall)
{
    const int64_t elapsed_ms = now.ms - startup->stepped_at.ms,
                  wall_elapsed_ms = wall - startup->stepped_wall;
    startup->stepped_at = now;
    startup->stepped_wall = wall;
    return (struct startup_clocks){
        .suspended = elapsed_ms - startup->tick_ms > STARTUP_LATE_MS ||
                     wall_elapsed_ms - elapsed_ms > STARTUP_JUMP_MS,
        .set_back_ms = wall_elapsed_ms < 0 ? elapsed_ms - wall_elapsed_ms : 0,
    };
}

/* Enters SYNCING. The result of an earlier pull no longer counts. */
static enum startup_action begin_pull(struct startup *startup, mono_ms now)
{
    startup->timeout_at = mono_add(now, STARTUP_SYNC_MS);
    startup->phase = REPLICA_SYNCING;
    startup->complete_at = MONO_NEVER;
    startup->pull_id++;
    return STARTUP_PULL;
}

static enum startup_action activate(struct startup *startup)
{
    startup->phase = REPLICA_ACTIVE;
    startup->timeout_at = startup->complete_at = MONO_NEVER;
    return STARTUP_ACTIVATE;
}

/* Interrupts ACTIVE, because the replica may have missed the updates of its peers. */
static enum startup_action catch_up(struct startup *startup, mono_ms now)
{
    if (startup->phase != REPLICA_ACTIVE || !startup->has_peers ||
        mono_before(now, startup->next_sync_at))
        return STARTUP_CONTINUE;
    startup->next_sync_at = mono_add(now, STARTUP_SYNC_GAP_MS);
    return begin_pull(startup, now);
}

static enum startup_action on_view(struct startup *startup, mono_ms now, struct startup_event event)
{
    const bool rejoined = event.has_peers && !startup->has_peers;
    startup->has_peers = event.has_peers;

    if (startup->phase == REPLICA_STARTING && event.settled)
        return startup->has_peers ? begin_pull(startup, now) : activate(startup);
    return rejoined ? catch_up(startup, now) : STARTUP_CONTINUE;
}

enum startup_action startup_transition(struct startup *startup, mono_ms now,
                                       struct startup_event event)
{
    ASSERT((startup->phase == REPLICA_SYNCING) == mono_before(startup->timeout_at, MONO_NEVER));
    switch (event.kind) {
    case STARTUP_ON_VIEW:
        return on_view(startup, now, event);
    case STARTUP_ON_SUSPENDED:
        return catch_up(startup, now);
    case STARTUP_ON_PULLED:
        if (startup->phase == REPLICA_SYNCING && event.pull_id == startup->pull_id)
            startup->complete_at = mono_add(now, STARTUP_ALERTS_MS);
        break;
    case STARTUP_ON_TIMER:
        if (!mono_before(now, startup->timeout_at) ||
            (!mono_before(now, startup->complete_at) && !event.merging))
            return activate(startup);
        break;
    }
    return STARTUP_CONTINUE;
}

mono_ms startup_deadline(const struct startup *startup)
{
    return mono_min(mono_add(startup->stepped_at, startup->tick_ms),
                    mono_min(startup->timeout_at, startup->complete_at));
}
