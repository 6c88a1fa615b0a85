/* The periodic tasks of the alert thread. They maintain the cluster time, broadcast this replica's
 * status (peer_status.h), react to memory pressure, and rebroadcast resolutions from local rules
 * for alerts that other sources keep firing. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/log.h"
#include "io/os/clock_io.h"
#include "server/alertmanager/gossip_thread.h"

#include <stdlib.h>

#define CLOCK_HOLDS_MS 3600000
#define CLOCK_FIRST_MS 10000 /* The time that peers have after startup to report their clocks. */

/* The time that a new peer gets to fetch the alerts that source updates refer to. */
#define NEW_PEER_DELAY_MS 1000

/* ---- status of this replica ---- */

/* Counts and hashes the silences that have not expired. The hash does not depend on their order. */
static void count_silences(struct alert_thread *t, struct api_node *n)
{
    struct wire_time now = clock_cluster();
    struct silence_view *v = silence_store_view(alert_engine_silences(t->engine));
    for (size_t i = 0; i < v->n; i++) {
        const struct silence *s = v->v[i];
        if (silence_state_at(s, now) == SILENCE_EXPIRED)
            continue;
        n->silences ^= str_hash(s->id, (uint64_t)wire_time_to_ms(s->updated_at));
        n->silences_count++;
    }
    silence_view_release(v);
}

static struct api_node local_status(struct alert_thread *t, const struct api_cluster *cluster)
{
    struct api_node n = { .name = cluster->name,
                          .self = true,
                          .tocsin = true,
                          .version = STR(TOCSIN_VERSION),
                          .config = t->config_hash,
                          .alerts_count = alert_store_count(alert_engine_alerts(t->engine)),
                          .problem = alert_engine_disk_error(t->engine) };
    count_silences(t, &n);
    for (size_t i = 0; i < cluster->peers_count; i++)
        if (str_eq(cluster->peers[i].name, n.name))
            n.address = cluster->peers[i].address;
    return n;
}

static void broadcast_status(struct alert_thread *t, bool leaving)
{
    struct buf message = { 0 };
    struct api_cluster cluster;
    struct arena a;
    if (!t->gossip)
        return;

    arena_init(&a, ARENA_NO_LIMIT);
    gossip_thread_status(t->gossip, &a, &cluster);
    const struct api_node n = local_status(t, &cluster);

    if (cluster.peers_count > 1) {
        wall_ms now = wire_time_to_ms(clock_system());
        bool agreed = t->clock_compared && mono_before(loop_now(t->loop), t->cluster_time_until) &&
                      llabs(clock_cluster_ms() - now) < CLOCK_DIFFERS_MS;
        peer_status_encode(&message, &n, now, agreed, leaving);
        gossip_thread_broadcast(t->gossip, STR(PEER_STATUS_GOSSIP_KEY), buf_view(&message), false);
    }

    buf_deinit(&message);
    arena_deinit(&a);
}

void periodic_list_nodes(struct alert_thread *t, struct api_op *q)
{
    alert_thread_cluster(t, q->arena, &q->cluster);
    const struct api_node n = local_status(t, &q->cluster);
    peer_status_list(t->peer_status, q->arena, loop_now(t->loop), &q->cluster, &n, q);
}

/* ---- clocks ---- */

/* The last cluster time stays valid for CLOCK_HOLDS_MS without a majority, for example when peers
 * fail or one of two remaining clocks jumps. A node that has just started and finds no majority
 * adopts the cluster time of a peer that still has it. */
void periodic_update_clock(struct alert_thread *t)
{
    mono_ms now = loop_now(t->loop);
    wall_ms at_zero;
    if (peer_status_majority_clock(t->peer_status, now, wire_time_to_ms(clock_system()),
                                   CLOCK_DIFFERS_MS, &at_zero) ||
        (!t->clock_compared && peer_status_cluster_time(t->peer_status, now, &at_zero))) {
        t->clock_compared = true;
        t->cluster_time_until = mono_add(now, CLOCK_HOLDS_MS);
        clock_cluster_set(at_zero);
    } else if (mono_before(t->cluster_time_until, now)) {
        clock_cluster_set(CLOCK_UNKNOWN);
    }

    int64_t off_ms = clock_cluster_ms() - wire_time_to_ms(clock_system());
    off_ms = llabs(off_ms) < CLOCK_DIFFERS_MS ? 0 : off_ms;
    gauge_set(&alert_engine_stats(t->engine)->clock_off_seconds, (double)off_ms / 1000);
    if (off_ms && !t->clock_off_ms)
        log_warn("Local clock differs from the majority of replicas, using the cluster time for "
                 "alerts and silences. Run NTP on all replicas",
                 LOG_F64("seconds", -(double)off_ms / 1000));
    else if (!off_ms && t->clock_off_ms)
        log_info("Local clock agrees with the majority of replicas again");
    t->clock_off_ms = off_ms;
}

/* ---- timers ---- */

/* Schedules an early status broadcast if a silence starts or ends before the next regular one. */
static void schedule_silence_transition(struct alert_thread *t)
{
    struct wire_time now = clock_cluster(),
                     transition =
                         silence_store_next_transition(alert_engine_silences(t->engine), now);
    if (wire_time_cmp(transition, wire_time_add_ms(now, PEER_STATUS_INTERVAL_MS)) < 0 &&
        !timer_is_armed(&t->soon_timer.entry))
        loop_timer_in(t->loop, &t->soon_timer, wire_time_sub_ns(transition, now) / 1000000 + 1);
}

static void status_tick(void *arg)
{
    struct alert_thread *t = arg;
    periodic_update_clock(t);
    broadcast_status(t, false);
    schedule_silence_transition(t);
}

static void rebroadcast_source(struct alert_thread *t, enum alert_repeat which)
{
    if (!t->gossip)
        return;
    alert_engine_rebroadcast_source(t->engine, alert_thread_now(t),
                                    alert_source_of_node(gossip_thread_name(t->gossip)), which);
    alert_thread_perform(t);
}

static void regular_tick(void *arg)
{
    status_tick(arg);
    rebroadcast_source(arg, ALERT_REPEAT_ENDS);
}

static void new_peer_tick(void *arg)
{
    rebroadcast_source(arg, ALERT_REPEAT_ALL);
}

void periodic_start(struct alert_thread *t)
{
    t->round_timer = (struct loop_timer){ .fire = regular_tick, .arg = t };
    t->soon_timer = (struct loop_timer){ .fire = status_tick, .arg = t };
    t->new_peer_timer = (struct loop_timer){ .fire = new_peer_tick, .arg = t };
    loop_timer_every(t->loop, &t->round_timer, PEER_STATUS_INTERVAL_MS);

    /* Pin the current time, so that a clock jump before the first peer message is also detected. */
    if (t->gossip && t->process->options->cluster_peers.n) {
        t->cluster_time_until = mono_add(clock_mono(), CLOCK_FIRST_MS);
        clock_cluster_set(clock_wall_ms() - clock_mono().ms);
    }
}

void periodic_status_changed(struct alert_thread *t)
{
    if (t->soon_timer.fire && !timer_is_armed(&t->soon_timer.entry))
        loop_timer_in(t->loop, &t->soon_timer, PEER_STATUS_DELAY_MS);
}

void periodic_peer_joined(struct alert_thread *t)
{
    periodic_status_changed(t);
    if (t->soon_timer.fire)
        loop_timer_in(t->loop, &t->new_peer_timer, NEW_PEER_DELAY_MS);
}

void periodic_stop(struct alert_thread *t)
{
    if (!t->soon_timer.fire)
        return;
    loop_timer_stop(t->loop, &t->round_timer);
    loop_timer_stop(t->loop, &t->soon_timer);
    loop_timer_stop(t->loop, &t->new_peer_timer);
    t->soon_timer.fire = NULL;
    broadcast_status(t, true);
}
