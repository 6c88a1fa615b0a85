/* The transitions of the startup sequence. See startup.h for the diagram. */
#include "cluster/startup.h"

struct str replica_phase_name(enum replica_phase phase)
{
    static const struct str names[] = { [REPLICA_STARTING] = STR_INIT("starting"),
                                        [REPLICA_SYNCING] = STR_INIT("syncing"),
                                        [REPLICA_ACTIVE] = STR_INIT("active") };
    return names[phase];
}

void startup_init(struct startup *s, mono_ms now, wall_ms wall)
{
    *s = (struct startup){ .phase = REPLICA_STARTING,
                           .timeout_at = MONO_NEVER,
                           .complete_at = MONO_NEVER,
                           .next_sync_at = now,
                           .tick_ms = STARTUP_TICK_MS,
                           .stepped_at = now,
                           .stepped_wall = wall };
}

struct startup_clocks startup_observe_clocks(struct startup *s, mono_ms now, wall_ms wall)
{
    const int64_t elapsed_ms = now.ms - s->stepped_at.ms, wall_elapsed_ms = wall - s->stepped_wall;
    s->stepped_at = now;
    s->stepped_wall = wall;
    return (struct startup_clocks){
        .suspended = elapsed_ms - s->tick_ms > STARTUP_SUSPENSION_MS ||
                     wall_elapsed_ms - elapsed_ms > STARTUP_SUSPENSION_MS,
        .set_back = wall_elapsed_ms < 0,
    };
}

/* Enters SYNCING. The result of an earlier pull no longer counts. */
static enum startup_action begin_pull(struct startup *s, mono_ms now)
{
    s->timeout_at = mono_add(now, STARTUP_SYNC_MS);
    s->phase = REPLICA_SYNCING;
    s->complete_at = MONO_NEVER;
    s->pull_id++;
    return STARTUP_PULL;
}

static enum startup_action activate(struct startup *s)
{
    s->phase = REPLICA_ACTIVE;
    s->timeout_at = s->complete_at = MONO_NEVER;
    return STARTUP_ACTIVATE;
}

/* Interrupts ACTIVE, because the replica may have missed the updates of its peers. */
static enum startup_action catch_up(struct startup *s, mono_ms now)
{
    if (s->phase != REPLICA_ACTIVE || !s->has_peers || mono_before(now, s->next_sync_at))
        return STARTUP_CONTINUE;
    s->next_sync_at = mono_add(now, STARTUP_SYNC_GAP_MS);
    return begin_pull(s, now);
}

static enum startup_action on_view(struct startup *s, mono_ms now, struct startup_event ev)
{
    const bool rejoined = ev.has_peers && !s->has_peers;
    s->has_peers = ev.has_peers;

    if (s->phase == REPLICA_STARTING && ev.settled)
        return s->has_peers ? begin_pull(s, now) : activate(s);
    return rejoined ? catch_up(s, now) : STARTUP_CONTINUE;
}

enum startup_action startup_transition(struct startup *s, mono_ms now, struct startup_event ev)
{
    ASSERT((s->phase == REPLICA_SYNCING) == mono_before(s->timeout_at, MONO_NEVER));
    switch (ev.kind) {
    case STARTUP_ON_VIEW:
        return on_view(s, now, ev);
    case STARTUP_ON_SUSPENDED:
        return catch_up(s, now);
    case STARTUP_ON_PULLED:
        if (s->phase == REPLICA_SYNCING && ev.pull_id == s->pull_id)
            s->complete_at = mono_add(now, STARTUP_ALERTS_MS);
        break;
    case STARTUP_ON_TIMER:
        if (!mono_before(now, s->timeout_at) || (!mono_before(now, s->complete_at) && !ev.merging))
            return activate(s);
        break;
    }
    return STARTUP_CONTINUE;
}

mono_ms startup_deadline(const struct startup *s)
{
    return mono_min(mono_add(s->stepped_at, s->tick_ms), mono_min(s->timeout_at, s->complete_at));
}
