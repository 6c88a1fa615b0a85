/* What the alert thread does now and then. A round tells the other replicas how this one is (peer_status.h) and which alerts its rules
 * have ended in vain. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/log.h"
#include "io/os/clock_io.h"
#include "server/alertmanager/gossip_thread.h"

#include <stdlib.h>

#define CLOCK_HOLDS_MS 3600000
#define CLOCK_FIRST_MS 10000 /* for peers to say what time it is */
#define NEWCOMER_MS    1000  /* for a new member to fetch the alerts that voices are of */

/* ---- how this replica is ---- */

/* Of the silences that are not over: equal where the same are known, in whatever order they came. */
static void count_silences(struct alert_thread *t, struct api_node *n)
{
    struct wire_time now = clock_agreed();
    struct silence_view *v = silence_store_view(keeper_silences(t->keeper));
    for (size_t i = 0; i < v->n; i++) {
        const struct silence *s = v->v[i];
        if (silence_state_at(s, now) == SILENCE_EXPIRED)
            continue;
        n->silences ^= str_hash(s->id, (uint64_t)wire_time_to_ms(s->updated_at));
        n->silences_count++;
    }
    silence_view_release(v);
}

static struct api_node self(struct alert_thread *t, const struct api_cluster *cluster)
{
    struct api_node n = { .name = cluster->name,
                          .self = true,
                          .tocsin = true,
                          .version = STR(TOCSIN_VERSION),
                          .config = t->config_hash,
                          .alerts_count = alert_store_count(keeper_alerts(t->keeper)),
                          .trouble = keeper_trouble(t->keeper) };
    count_silences(t, &n);
    for (size_t i = 0; i < cluster->peers_count; i++)
        if (str_eq(cluster->peers[i].name, n.name))
            n.address = cluster->peers[i].address;
    return n;
}

static void send_card(struct alert_thread *t, bool leaving)
{
    struct buf card = { 0 };
    struct api_cluster cluster;
    struct arena a;
    if (!t->mesh)
        return;
    arena_init(&a, ARENA_NO_LIMIT);
    mesh_thread_status(t->mesh, &a, &cluster);
    const struct api_node n = self(t, &cluster);
    if (cluster.peers_count > 1) {
        wall_ms now = wire_time_to_ms(clock_machine());
        bool agreed = t->clock_compared && mono_before(loop_now(t->loop), t->clock_holds) &&
                      llabs(clock_agreed_ms() - now) < CLOCK_DIFFERS_MS;
        node_card_write(&card, &n, now, agreed, leaving);
        mesh_thread_broadcast(t->mesh, STR(NODE_CARDS_MESH_KEY), buf_view(&card), false);
    }
    buf_deinit(&card);
    arena_deinit(&a);
}

void alert_rounds_nodes(struct alert_thread *t, struct api_ask *q)
{
    alert_thread_cluster(t, q->arena, &q->cluster);
    const struct api_node n = self(t, &q->cluster);
    node_cards_list(t->cards, q->arena, loop_now(t->loop), &q->cluster, &n, q);
}

/* ---- clocks ---- */

/* What most agreed on holds when others fall silent, or when two are left of whom one has jumped; but not for ever. Who has just
 * started, and finds no majority, takes it from one who remembers it. */
void alert_rounds_clock(struct alert_thread *t)
{
    mono_ms now = loop_now(t->loop);
    wall_ms at_zero;
    if (node_cards_clock(t->cards, now, wire_time_to_ms(clock_machine()), CLOCK_DIFFERS_MS,
                         &at_zero) ||
        (!t->clock_compared && node_cards_agreed_clock(t->cards, now, &at_zero))) {
        t->clock_compared = true;
        t->clock_holds = mono_add(now, CLOCK_HOLDS_MS);
        clock_agree(at_zero);
    } else if (mono_before(t->clock_holds, now)) {
        clock_agree(CLOCK_UNKNOWN);
    }
    int64_t off_ms = clock_agreed_ms() - wire_time_to_ms(clock_machine());
    off_ms = llabs(off_ms) < CLOCK_DIFFERS_MS ? 0 : off_ms;
    gauge_set(&keeper_stats(t->keeper)->clock_off_seconds, (double)off_ms / 1000);
    if (off_ms && !t->clock_off_ms)
        log_warn("This machine's clock differs from that of most replicas; alerts and silences go "
                 "by theirs. Run NTP on all",
                 LOG_F64("seconds", -(double)off_ms / 1000));
    else if (!off_ms && t->clock_off_ms)
        log_info("This machine's clock agrees with that of most replicas again");
    t->clock_off_ms = off_ms;
}

/* ---- rounds ---- */

/* A silence that begins or ends by itself changes the card: it is told then, not at the next round. */
static void mind_next_edge(struct alert_thread *t)
{
    struct wire_time now = clock_agreed(),
                     edge = silence_store_next_edge(keeper_silences(t->keeper), now);
    if (wire_time_cmp(edge, wire_time_add_ms(now, NODE_CARD_MS)) < 0 &&
        !timer_is_armed(&t->soon_timer.entry))
        loop_timer_in(t->loop, &t->soon_timer, wire_time_sub_ns(edge, now) / 1000000 + 1);
}

static void round_tick(void *arg)
{
    struct alert_thread *t = arg;
    alert_rounds_clock(t);
    send_card(t, false);
    mind_next_edge(t);
    if (atomic_exchange(t->process->wants_memory, false)) {
        keeper_feed(t->keeper, alert_thread_now(t),
                    &(struct dispatch_event){ .kind = DISPATCH_SHORT });
        alert_thread_perform(t);
    }
}

static void repeat_voice(struct alert_thread *t, enum alert_repeat which)
{
    if (!t->mesh)
        return;
    keeper_repeat_voice(t->keeper, alert_thread_now(t),
                        alert_source_of_node(mesh_thread_name(t->mesh)), which);
    alert_thread_perform(t);
}

static void regular_tick(void *arg)
{
    round_tick(arg);
    repeat_voice(arg, ALERT_REPEAT_ENDS);
}

static void newcomer_tick(void *arg)
{
    repeat_voice(arg, ALERT_REPEAT_ALL);
}

void alert_rounds_begin(struct alert_thread *t)
{
    t->round_timer = (struct loop_timer){ .fire = regular_tick, .arg = t };
    t->soon_timer = (struct loop_timer){ .fire = round_tick, .arg = t };
    t->newcomer_timer = (struct loop_timer){ .fire = newcomer_tick, .arg = t };
    loop_timer_every(t->loop, &t->round_timer, NODE_CARD_MS);
    if (t->mesh &&
        t->process->options->cluster_peers.n) { /* a jump before they are heard is one, too */
        t->clock_holds = mono_add(clock_mono(), CLOCK_FIRST_MS);
        clock_agree(clock_wall_ms() - clock_mono().ms);
    }
}

void alert_rounds_soon(struct alert_thread *t)
{
    if (t->soon_timer.fire && !timer_is_armed(&t->soon_timer.entry))
        loop_timer_in(t->loop, &t->soon_timer, NODE_CARD_SOON_MS);
}

void alert_rounds_newcomer(struct alert_thread *t)
{
    alert_rounds_soon(t);
    if (t->soon_timer.fire)
        loop_timer_in(t->loop, &t->newcomer_timer, NEWCOMER_MS);
}

void alert_rounds_end(struct alert_thread *t)
{
    if (!t->soon_timer.fire)
        return;
    loop_timer_stop(t->loop, &t->round_timer);
    loop_timer_stop(t->loop, &t->soon_timer);
    loop_timer_stop(t->loop, &t->newcomer_timer);
    t->soon_timer.fire = NULL;
    send_card(t, true);
}
