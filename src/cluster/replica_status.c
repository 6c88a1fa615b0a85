/* Broadcasts this replica's status (peer_status.h) and evaluates the clocks that peers report.
 * This measurement serves only the log, the metrics and the status API. */
#include "cluster/replica_int.h"

#include "cluster/engine_int.h"

#define SKEW_WARN_MS 5000

/* A status message that was delayed looks like one from a clock that is behind, so skew is logged
 * only when this many consecutive rounds have found it. */
#define SKEW_WARN_ROUNDS 2

/* Counts and hashes the silences that have not expired. The hash does not depend on their order. */
static void count_silences(struct replica *r, struct wire_time now, struct replica_status *status)
{
    struct silence_view *v = silence_store_view(alert_engine_silences(r->engine));
    for (size_t i = 0; i < v->n; i++) {
        const struct silence *s = v->v[i];
        if (silence_state_at(s, now) == SILENCE_EXPIRED)
            continue;
        status->silences ^= str_hash(s->id, (uint64_t)wire_time_to_ms(s->updated_at));
        status->silences_count++;
    }
    silence_view_release(v);
}

/* The strings of the result are valid until the next step. */
static struct replica_status local_status(struct replica *r, struct wire_time now)
{
    struct replica_status status = {
        .name = r->o.name,
        .self = true,
        .tocsin = true,
        .version = r->o.version,
        .config = r->config_hash,
        .rules = r->rules,
        .reload_failed = r->reload_failed,
        .shard = r->o.engine.shard,
        .alerts_count = alert_store_count(alert_engine_alerts(r->engine)),
        .problem = alert_engine_disk_error(r->engine),
        .phase = replica_phase_name(r->startup.phase),
        .replica_id = alert_store_replica_id(alert_engine_alerts(r->engine)),
    };
    count_silences(r, now, &status);
    for (size_t i = 0; i < r->view.members_count; i++)
        if (str_eq(r->view.members[i].name, status.name))
            status.address = r->view.members[i].address;
    return status;
}

struct replica_status *replica_statuses(struct replica *r, struct engine_time now, struct arena *a,
                                        size_t *count)
{
    const struct replica_status self = local_status(r, now.wall);
    return peer_status_list(r->peer_status, a, now.mono, wire_time_to_ms(now.wall), &r->view, &self,
                            count);
}

static void broadcast_status(struct replica *r, enum peer_status_intent intent)
{
    if (r->view.members_count < 2)
        return;
    struct buf message = { 0 };
    const struct replica_status status = local_status(r, r->now.wall);
    peer_status_encode(&message, &status, wire_time_to_ms(r->now.wall), intent);
    replica_send(r, STR_EMPTY, STR(PEER_STATUS_GOSSIP_KEY), buf_view(&message));
    buf_deinit(&message);
}

/* ---- Clock skew ---- */

static int64_t measure_skew_ms(struct replica *r)
{
    int64_t ms = peer_status_skew_ms(r->peer_status, r->now.mono, wire_time_to_ms(r->now.wall));
    gauge_set(&r->stats.clock_skew_seconds, (double)ms / 1000);
    return ms;
}

static void report_skew(struct replica *r)
{
    const int64_t ms = measure_skew_ms(r);
    if (ms < SKEW_WARN_MS) {
        if (r->skewed_rounds == SKEW_WARN_ROUNDS)
            ENGINE_LOG(r->engine, LOG_INFO, "The clocks of the replicas agree again",
                       LOG_F64("seconds", (double)ms / 1000));
        r->skewed_rounds = 0;
    } else if (r->skewed_rounds < SKEW_WARN_ROUNDS && ++r->skewed_rounds == SKEW_WARN_ROUNDS) {
        ENGINE_LOG(r->engine, LOG_WARN,
                   "The local clock differs from the clock of a peer; run NTP on all replicas",
                   LOG_F64("seconds", (double)ms / 1000));
    }
}

void replica_status_receive(struct replica *r, struct str bytes)
{
    peer_status_receive(r->peer_status, r->now.mono, r->o.name, bytes);
    (void)measure_skew_ms(r);
}

/* ---- Schedule ---- */

static void schedule_early_status(struct replica *r, int64_t delay_ms)
{
    if (mono_before(r->status_at, MONO_NEVER))
        r->early_status_at = mono_min(r->early_status_at, mono_add(r->now.mono, delay_ms));
}

void replica_status_changed(struct replica *r)
{
    schedule_early_status(r, PEER_STATUS_DELAY_MS);
}

void replica_status_start(struct replica *r)
{
    r->status_at = mono_add(r->now.mono, PEER_STATUS_INTERVAL_MS);
}

void replica_status_stop(struct replica *r)
{
    if (mono_before(r->status_at, MONO_NEVER))
        broadcast_status(r, PEER_STATUS_LEAVING);
    r->status_at = r->early_status_at = MONO_NEVER;
}

mono_ms replica_status_deadline(const struct replica *r)
{
    return mono_min(r->status_at, r->early_status_at);
}

void replica_status_step(struct replica *r)
{
    if (!replica_is_due(r, replica_status_deadline(r)))
        return;
    if (replica_is_due(r, r->status_at)) {
        r->status_at = mono_add(r->now.mono, PEER_STATUS_INTERVAL_MS);
        report_skew(r);
    }
    r->early_status_at = MONO_NEVER;
    broadcast_status(r, PEER_STATUS_STAYING);

    /* The status changes if a silence starts or ends before the next regular broadcast. */
    const struct wire_time now = r->now.wall;
    const struct wire_time transition =
        silence_store_next_transition(alert_engine_silences(r->engine), now);
    if (wire_time_cmp(transition, wire_time_add_ms(now, PEER_STATUS_INTERVAL_MS)) < 0)
        schedule_early_status(r, wire_time_sub_ns(transition, now) / 1000000 + 1);
}
