/* Maintains the replica's view of the cluster. The gossip side reports each member and then the
 * complete view. This file remembers which peers run tocsin, and derives the list of members that
 * the dispatcher uses to decide when it sends.
 *
 * It also decides what the replica shares with each peer, from the metadata of both (gossip/meta.h).
 * A peer that delivers differently gets no alerts.
 * The gossip side applies the same rule to each
 * message that carries alerts. */
#include "cluster/replica_int.h"

#include "base/mem.h"
#include "cluster/engine_int.h"

/* ---- Sharing ---- */

void replica_announce(struct replica *r, uint64_t delivery_hash)
{
    if (!r->o.extensions)
        return;
    r->meta = (struct gossip_meta){ .tocsin = true,
                                    .hostname = r->o.hostname,
                                    .capabilities = GOSSIP_CAPABILITIES,
                                    .delivery_hash =
                                        delivery_hash ? delivery_hash : 1, /* 0 means none. */
                                    .sharing_disabled = r->o.sharing_disabled };

    /* If the metadata has changed, the gossip side responds with a new view. */
    struct buf bytes = { 0 };
    gossip_meta_encode(&bytes, &r->meta);
    replica_to_gossip(
        r, (struct gossip_event){ .kind = GOSSIP_SET_META,
                                  .bytes = arena_str(&r->effects_arena, buf_view(&bytes)) });
    buf_deinit(&bytes);
}

static void set_sharing(struct replica *r, struct tocsin_member *t, bool shares_alerts)
{
    if (t->shares_alerts == shares_alerts)
        return;
    t->shares_alerts = shares_alerts;
    if (!shares_alerts)
        alert_store_sharing_ended(alert_engine_alerts(r->engine), r->now.wall, ALERT_PEER_LOST);
    replica_alerts_sync(r, &(struct alert_sync_event){ .kind = shares_alerts ? ALERT_SYNC_PEER_UP
                                                                             : ALERT_SYNC_PEER_DOWN,
                                                       .name = buf_view(&t->name) });
}

/* Starts or ends the exchange of alerts with a member of a new view. */
static void update_sharing(struct replica *r, const struct replica_member *member,
                           const struct gossip_meta *meta)
{
    struct tocsin_member *t = map_get(&r->tocsin, member->name);
    if (!t)
        return;

    /* A peer has no hash for a moment while it starts. */
    const bool differs = member->sharing == GOSSIP_SHARING_CONFIG_DIFFERS && meta->delivery_hash;
    set_sharing(r, t, member->sharing == GOSSIP_SHARING_ACTIVE);
    if (differs && !t->differs) {
        /* The peers that still share alerts restore the copies that came from them. */
        alert_store_sharing_ended(alert_engine_alerts(r->engine), r->now.wall, ALERT_PEER_DIFFERS);
        replica_alerts_sync(r, &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED });
    }

    if (differs && !t->differs)
        ENGINE_LOG(r->engine, LOG_WARN,
                   "Not sharing alerts with a peer because its routes, receivers, inhibition "
                   "rules, time intervals or templates differ",
                   LOG_STR("peer", member->host));
    else if (t->differs && t->shares_alerts)
        ENGINE_LOG(r->engine, LOG_INFO,
                   "Sharing alerts with a peer whose configuration now matches",
                   LOG_STR("peer", member->host));
    t->differs = differs;
}

/* ---- Members ---- */

static void tocsin_member_free(struct tocsin_member *t)
{
    buf_deinit(&t->name);
    mem_free(t);
}

void replica_member_changed(struct replica *r, const struct replica_message *m)
{
    struct tocsin_member *known = map_get(&r->tocsin, m->name);
    if (m->up && !known) { /* The view that follows decides whether it shares alerts. */
        known = MEM_NEW(struct tocsin_member);
        buf_str(&known->name, m->name);
        map_put(&r->tocsin, buf_view(&known->name), known);
    } else if (!m->up && known) {
        set_sharing(r, known, false);
        map_remove(&r->tocsin, m->name);
        tocsin_member_free(known);
    }
}

static void store_view(struct replica *r, struct replica_message *m)
{
    const struct peer_view *v = &m->view;
    struct replica_member *members =
        arena_alloc_array(&m->arena, v->members_count, sizeof *members);
    for (size_t i = 0; i < v->members_count; i++) {
        members[i] = (struct replica_member){
            .name = v->members[i].name,
            .address = v->members[i].address,
            .host = v->display_names[i],
            .capabilities = v->members[i].meta.capabilities,
            .sharing = gossip_meta_sharing(&r->meta, &v->members[i].meta),
            .tcp_fallback = v->members[i].tcp_fallback,
        };
    }

    replica_message_free(r->view_message);
    r->view_message = m;
    r->view = (struct replica_view){ .name = r->o.name,
                                     .ready = v->ready,
                                     .members = members,
                                     .members_count = v->members_count,
                                     .failed_count = v->failed_count };
    memcpy(r->view.problems, v->problems, sizeof v->problems);
}

static void update_gauges(struct replica *r)
{
    size_t peers[ARRAY_LEN(r->stats.peers)] = { 0 }, tcp_fallback_peers = 0;
    for (size_t i = 0; i < r->view.members_count; i++) {
        const struct replica_member *member = &r->view.members[i];
        peers[member->sharing] += !str_eq(member->name, r->o.name);
        tcp_fallback_peers += member->tcp_fallback;
    }

    for (size_t i = 0; i < ARRAY_LEN(peers); i++)
        gauge_set(&r->stats.peers[i], (double)peers[i]);
    gauge_set(&r->stats.tcp_fallback_peers, (double)tcp_fallback_peers);
    for (size_t i = 0; i < GOSSIP_PROBLEMS; i++)
        gauge_set(&r->stats.problems[i], r->view.problems[i].n > 0);
}

/* Passes the members to the startup sequence and then to the dispatcher. In this order, the
 * dispatcher is already held when it learns that gossip has settled. */
static void apply_members(struct replica *r, const struct sender_members *members, bool settled)
{
    replica_advance_startup(r, (struct startup_event){ .kind = STARTUP_ON_VIEW,
                                                       .settled = settled,
                                                       .has_peers = members->n > 1 });
    alert_engine_dispatch_event(
        r->engine, r->now,
        &(struct dispatch_event){ .kind = DISPATCH_PEERS, .members = members, .settled = settled });
}

void replica_view_changed(struct replica *r, struct replica_message *m)
{
    const struct peer_view *v = &m->view;
    store_view(r, m);
    update_gauges(r);
    if (v->members_count == 0)
        return;

    for (size_t i = 0; i < v->members_count; i++)
        update_sharing(r, &r->view.members[i], &v->members[i].meta);

    struct sender_member *members = arena_alloc_array(&m->arena, v->members_count, sizeof *members);
    r->has_upstream = false;
    for (size_t i = 0; i < v->members_count; i++) {
        const struct tocsin_member *t = map_get(&r->tocsin, v->members[i].name);
        const bool self = i == v->position;
        members[i] = (struct sender_member){
            .name = v->members[i].name,
            .sends_status =
                t && (v->members[i].meta.capabilities & GOSSIP_CAPABILITY_SENDER_STATUS),
            .differs = gossip_meta_differs(&r->meta, &v->members[i].meta),
        };
        r->has_upstream = r->has_upstream || (!self && !t);
    }

    struct sender_members *all = ARENA_NEW(&m->arena, struct sender_members);
    *all = (struct sender_members){ members, v->members_count, v->position };
    struct replica_effect *e = replica_add_effect(r, REPLICA_EFFECT_MEMBERS);
    e->members = all;
    e->display_names = v->display_names;

    replica_status_changed(r);
    apply_members(r, all, v->ready);
}

void replica_stand_alone(struct replica *r)
{
    const struct sender_member self = { .name = STR("self") };
    apply_members(r, &(struct sender_members){ &self, 1, 0 }, true);
}

const struct replica_view *replica_view(const struct replica *r)
{
    return &r->view;
}

void replica_members_deinit(struct replica *r)
{
    struct tocsin_member *t;
    for (size_t cursor = 0; (t = map_next(&r->tocsin, &cursor)) != NULL;)
        tocsin_member_free(t);
    map_deinit(&r->tocsin);
    replica_message_free(r->view_message);
}
