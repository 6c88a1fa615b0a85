/* The life cycle of a gossip instance and the dispatch of its events. A step passes the event to
 * its handler in one of the files that gossip_int.h lists, and then runs all timers that are due.
 *
 * Membership follows SWIM (Das, Gupta and Motivala, 2002) with the Lifeguard extensions (Dadgar,
 * Phillips and Currey, 2018). The wire format is that of HashiCorp's memberlist.
 *
 * - G1: Time never goes backwards. A step runs all due timers before it returns, so a deadline is
 *   in the past only until the next step.
 * - G2: Before GOSSIP_START, all events except GOSSIP_KEYRING and GOSSIP_SET_META are ignored, and there are no
 *   effects.
 * - G3: g->out is NULL between steps, so effects can be added only during a step. */
#include "gossip/gossip_int.h"

#include "base/utf8.h"

struct gossip_config gossip_config_default(void)
{
    return (struct gossip_config){
        .meta = STR(GOSSIP_META),
        .label = STR_EMPTY,
        .gossip_interval_ms = 200,
        .probe_interval_ms = 1000,
        .probe_timeout_ms = 500,
        .pushpull_interval_ms = 60000,
        .tcp_timeout_ms = 10000,
    };
}

static bool config_check(const struct gossip_config *c, struct err *err)
{
    if (c->name.n == 0 || c->name.n > GOSSIP_NAME_BYTES_MAX || !utf8_valid(c->name))
        return err_set(err, ERR_INVALID, "node name must be 1 to %d bytes of UTF-8",
                       GOSSIP_NAME_BYTES_MAX);
    if (c->meta.n > GOSSIP_META_BYTES_MAX)
        return err_set(err, ERR_INVALID, "node meta data is longer than %d bytes",
                       GOSSIP_META_BYTES_MAX);
    if (c->label.n > GOSSIP_LABEL_BYTES_MAX)
        return err_set(err, ERR_INVALID, "label is longer than %d bytes", GOSSIP_LABEL_BYTES_MAX);
    if (c->advertise.ip_bytes != 4 && c->advertise.ip_bytes != 16)
        return err_set(err, ERR_INVALID, "no advertise address");
    if (c->gossip_interval_ms <= 0 || c->probe_interval_ms <= 0 || c->probe_timeout_ms <= 0 ||
        c->tcp_timeout_ms <= 0)
        return err_set(err, ERR_INVALID, "intervals and timeouts of the cluster must be positive");
    if (c->keyring && !c->nonce)
        return err_set(err, ERR_INVALID, "encryption without a source of nonces");
    return true;
}

struct gossip *gossip_new(const struct gossip_config *config, struct gossip_stats *stats,
                          struct err *err)
{
    if (!config_check(config, err))
        return NULL;

    struct gossip *g = MEM_NEW(struct gossip);
    g->config = *config;
    arena_init(&g->texts, ARENA_NO_LIMIT);
    g->config.name = arena_str(&g->texts, config->name);
    g->config.meta = arena_str(&g->texts, config->meta);
    g->config.label = arena_str(&g->texts, config->label);
    g->stats = stats;

    g->seal = (struct seal){ .label = g->config.label,
                             .keyring = config->keyring,
                             .nonce = config->nonce,
                             .nonce_arg = config->nonce_arg };
    rng_seed(&g->rng, config->seed);
    g->hash_seed = rng_u64(&g->rng);

    size_t half = config->peers_configured / 2;
    g->gossip_nodes = half <= 3                      ? 3
                      : half > GOSSIP_DIRECT_MEMBERS ? GOSSIP_DIRECT_MEMBERS
                                                     : (unsigned)half;
    g->next_stream = 1;

    gauge_set(&stats->enabled, 1);
    if (stats->peer_info)
        gauge_set(metric_vec_gauge(stats->peer_info, &g->config.name), 1);
    return g;
}

void gossip_free(struct gossip *g)
{
    if (!g)
        return;

    /* The heap must be freed before the objects that contain its timers. */
    timer_heap_deinit(&g->timers);
    streams_deinit(g);
    ping_deinit(g);
    nodes_deinit(g);
    admission_deinit(g);
    broadcast_deinit(g);

    packet_scratch_deinit(&g->scratch);
    packet_parts_deinit(&g->parts);
    buf_deinit(&g->message);
    buf_deinit(&g->packet);
    buf_deinit(&g->body);
    buf_deinit(&g->sealed);

    gossip_keyring_free(g->seal.keyring);
    arena_deinit(&g->texts);
    mem_free(g);
}

static void start(struct gossip *g)
{
    if (g->started)
        return;
    g->started = true;
    members_start(g);
    broadcast_start(g);
    probe_start(g);
    admission_start(g);
    streams_start(g);
}

static void replace_keyring(struct gossip *g, struct gossip_keyring *keyring)
{
    ASSERT(keyring == NULL || g->seal.nonce != NULL);
    gossip_keyring_free(g->seal.keyring);
    g->seal.keyring = keyring;
}

static void handle_event(struct gossip *g, const struct gossip_event *ev)
{
    switch (ev->kind) {
    case GOSSIP_START:
    case GOSSIP_TIMER:
        break;
    case GOSSIP_PACKET:
        broadcast_receive_packet(g, ev->addr, ev->bytes);
        break;
    case GOSSIP_PACKET_FAILED:
        probe_packet_failed(g, ev->addr);
        break;
    case GOSSIP_STREAM_ACCEPTED:
        stream_handle_accepted(g, ev->stream, ev->addr);
        break;
    case GOSSIP_STREAM_OPENED:
        stream_handle_opened(g, ev->stream);
        break;
    case GOSSIP_STREAM_BYTES:
        stream_handle_bytes(g, ev->stream, ev->bytes);
        break;
    case GOSSIP_STREAM_EOF:
        stream_handle_eof(g, ev->stream);
        break;
    case GOSSIP_STREAM_CLOSED:
        stream_handle_closed(g, ev->stream, ev->bytes);
        break;
    case GOSSIP_STREAM_REFUSED:
        stream_handle_refused(g, ev->stream, ev->bytes);
        break;
    case GOSSIP_BROADCAST:
        broadcast_submit(g, ev->key, ev->bytes, ev->relay);
        break;
    case GOSSIP_SEND:
        broadcast_send_direct(g, ev);
        break;
    case GOSSIP_STATE:
        stream_handle_state(g, ev->tag, ev->bytes);
        break;
    case GOSSIP_JOIN:
        stream_join(g, ev->addr, ev->tag);
        break;
    case GOSSIP_COMPARE:
        stream_compare_states(g, ev->tag);
        break;
    case GOSSIP_LEAVE:
        members_leave(g);
        break;
    case GOSSIP_KEYRING:
        replace_keyring(g, ev->keyring);
        break;
    case GOSSIP_SET_META:
        members_set_meta(g, ev->bytes);
        break;
    }
}

#ifdef TOCSIN_ASSERT_SLOW
/* Checks the invariants of the node table, the membership state and the probe. */
static bool consistent(const struct gossip *g)
{
    size_t members = 0;
    for (size_t i = 0; i < g->nodes_count; i++) {
        const struct node *n = g->nodes[i];
        bool suspicion = n->extra && n->extra->suspicion;
        members += node_is_member(n);
        if (n->at != i || node_find(g, node_name(n)) != n ||
            suspicion != (n->state == GOSSIP_SUSPECT))
            return false;
    }
    return members == g->members_count && (g->probe.phase == PROBE_IDLE) == (g->probe.node == NULL);
}
#endif

void gossip_step(struct gossip *g, mono_ms now, const struct gossip_event *ev,
                 struct gossip_out *out)
{
    ASSERT(g->out == NULL);            /* G3 */
    ASSERT(!mono_before(now, g->now)); /* G1 */

    g->now = now;
    g->logs = 0;
    g->sliced = false;
    out_begin(g, out);

    if (ev->kind == GOSSIP_START)
        start(g);
    if (g->started || ev->kind == GOSSIP_KEYRING || ev->kind == GOSSIP_SET_META)
        handle_event(g, ev); /* G2 */

    struct timer_entry *t;
    while ((t = timer_pop(&g->timers, now)) != NULL) {
        struct gtimer *timer = container_of(t, struct gtimer, entry);
        timer->fire(g, timer);
    }

    if (g->started) {
        members_poll_leave(g);
        broadcast_schedule_tick(g);
    }

    ASSERT_SLOW(consistent(g));
    g->out = NULL;
}

mono_ms gossip_deadline(const struct gossip *g)
{
    return timer_next(&g->timers);
}

/* ---- queries ------------------------------------------------------------------------------------------------------------ */

size_t gossip_nodes_count(const struct gossip *g)
{
    return g->nodes_count;
}

size_t gossip_members_count(const struct gossip *g)
{
    return g->members_count;
}

uint64_t gossip_status_version(const struct gossip *g)
{
    return g->status_version;
}

bool gossip_node_find(const struct gossip *g, struct str name, struct gossip_member *m)
{
    const struct node *n = node_find(g, name);
    if (n)
        gossip_node_at(g, n->at, m);
    return n != NULL;
}

void gossip_node_at(const struct gossip *g, size_t i, struct gossip_member *m)
{
    ASSERT(i < g->nodes_count);
    const struct node *n = g->nodes[i];
    *m = (struct gossip_member){
        .name = node_name(n),
        .meta = node_meta(n),
        .addr = n->addr,
        .state = (enum gossip_state)n->state,
        .incarnation = n->incarnation,
        .tocsin = n->tocsin,
        .is_self = n == g->self,
        .tcp_fallback = node_needs_tcp(n),
    };
}
