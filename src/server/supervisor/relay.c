/* Carries alerts, gossip, cluster state and HTTP requests between the metrics process and the rest
 * of the main process. Every buffer has a limit, so the metrics process cannot exhaust the memory
 * of this one, whether it sends too much or reads nothing. */
#include "server/supervisor/supervisor_int.h"

#include "alert/rule_groups.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "io/os/clock_io.h"

/* The channel is not read while the alert thread works on this many bytes of alerts. */
#define ALERT_BYTES_MAX ((size_t)2 << 20)

/* Gossip for the child is dropped while this much is queued. Peers repeat their state later. */
#define GOSSIP_BYTES_MAX ((size_t)8 << 20)

/* A hung child delays /metrics and the explanation of an alert by at most this long. */
#define FETCH_TIMEOUT_MS 2000

/* A replica counts as ready for this long after it said so. */
#define PEER_READY_MS 10000

#define READY_QUESTION "?"
#define READY_ANSWER   "!"

#define PROMETHEUS_PORT 9090

/* A request to the alert thread. The result is handled on the supervisor's thread. */
struct request {
    struct supervisor *supervisor;
    struct api_op op;
    struct arena arena;
    struct alert_publication publication;
    size_t bytes;
    struct loop_call done_call;
};

static void request_done(struct api_op *op)
{
    struct request *r = op->user;
    loop_post(r->supervisor->loop, &r->done_call);
}

static struct request *request_new(struct supervisor *s, enum api_op_type type,
                                   void (*done)(void *request))
{
    struct request *r = MEM_NEW(struct request);
    r->supervisor = s;
    r->done_call = (struct loop_call){ .run = done, .arg = r };
    r->op = (struct api_op){
        .type = type, .done = request_done, .user = r, .arena = &r->arena, .now = clock_wall()
    };
    arena_init(&r->arena, ARENA_NO_LIMIT);
    return r;
}

static void request_free(struct request *r)
{
    arena_deinit(&r->arena);
    mem_free(r);
}

/* ---- alerts ---- */

bool relay_is_paused(const struct supervisor *s)
{
    return s->alert_bytes > ALERT_BYTES_MAX;
}

static void alerts_stored(void *arg)
{
    struct request *r = arg;
    struct supervisor *s = r->supervisor;
    if (!r->op.ok && r->op.err.code != ERR_UNAVAILABLE)
        log_warn("Failed to store alerts from rules", LOG_ERR(&r->op.err));

    s->alert_bytes -= r->bytes;
    if (s->child.channel && !relay_is_paused(s))
        channel_resume(s->child.channel);
    request_free(r);
}

static void submit_publication(struct supervisor *s, struct request *r, size_t message_bytes)
{
    r->op.publication = &r->publication;
    r->bytes = sizeof *r + message_bytes;
    s->alert_bytes += r->bytes;
    if (relay_is_paused(s))
        channel_pause(s->child.channel);
    alertmanager_submit(s->o.alerts, &r->op);
}

/* Adds the shard to the hash by which the metrics process names a rule group. The result is never
 * one of the IDs that are reserved for the main process. */
static uint64_t group_id(const struct supervisor *s, uint64_t hash)
{
    return rule_groups_id(hash, (uint16_t)s->o.process->options->cluster_shard);
}

void relay_alerts(struct supervisor *s, struct str message)
{
    if (s->detached)
        return;

    struct request *r = request_new(s, API_PUT_ALERTS, alerts_stored);
    const struct group_alerts g = protocol_alerts_read(&r->arena, arena_str(&r->arena, message));
    if (g.invalid_count)
        log_warn("Dropping alerts from rules because they have no labels after relabeling or an "
                 "invalid time",
                 LOG_INT("count", g.invalid_count));

    r->publication = (struct alert_publication){ .group = group_id(s, g.group),

                                                 .complete = g.complete,
                                                 .run = s->run,
                                                 .fresh = s->child.is_settled };

    for (struct alert_spec *a = g.alerts; a < g.alerts + g.alerts_count; a++) {
        a->updated_at = r->op.now;
        a->group = r->publication.group;
    }

    r->op.specs = g.alerts;
    r->op.specs_count = g.alerts_count;
    submit_publication(s, r, message.n);
}

void relay_groups(struct supervisor *s)
{
    if (s->detached || !s->child.has_groups)
        return;

    struct request *r = request_new(s, API_PUT_ALERTS, alerts_stored);
    const size_t n = s->groups.n / sizeof(uint64_t);
    uint64_t *ids = arena_alloc_array(&r->arena, n, sizeof *ids);
    for (size_t i = 0; i < n; i++)
        ids[i] = group_id(s, get_le64(s->groups.p + i * sizeof *ids));

    r->publication = (struct alert_publication){
        .fresh = s->child.is_settled, .run = s->run, .configured = ids, .configured_count = n
    };
    submit_publication(s, r, s->groups.n);
}

void relay_rules(struct supervisor *s, struct str message)
{
    struct pb_field f[3];
    if (!s->detached && pb_last_fields(message, f, ARRAY_LEN(f)))
        alertmanager_report_rules(s->o.alerts, pb_u64(&f[1]), pb_u64(&f[2]));
}

/* ---- gossip ---- */

struct gossip_message {
    struct supervisor *supervisor;
    struct buf encoded; /* As in MESSAGE_GOSSIP. */
    struct loop_call call;
};

void relay_gossip_from_child(struct supervisor *s, struct str message)
{
    struct pb_field f[3];
    if (!s->detached && pb_last_fields(message, f, ARRAY_LEN(f)) &&
        str_list_has(&s->o.gossip_keys, f[1].bytes))
        alertmanager_broadcast(s->o.alerts, f[1].bytes, f[2].bytes);
}

void relay_ask_peers(struct supervisor *s)
{
    alertmanager_broadcast(s->o.alerts, STR(SUPERVISOR_GOSSIP_KEY), STR(READY_QUESTION));
}

static void receive_readiness(struct supervisor *s, struct str message)
{
    const mono_ms now = loop_now(s->loop);
    if (str_eq(message, STR(READY_ANSWER))) {
        s->peer_ready_until = mono_add(now, PEER_READY_MS);
    } else if (s->startup_over && !s->stopping &&
               now.ms - s->answered_at.ms >= HEARTBEAT_INTERVAL_MS / 2) {
        s->answered_at = now;
        alertmanager_broadcast(s->o.alerts, STR(SUPERVISOR_GOSSIP_KEY), STR(READY_ANSWER));
    }
}

static void deliver_gossip(void *arg)
{
    struct gossip_message *m = arg;
    struct supervisor *s = m->supervisor;
    struct pb_field f[3];
    (void)pb_last_fields(buf_view(&m->encoded), f, ARRAY_LEN(f));
    if (str_eq(f[1].bytes, STR(SUPERVISOR_GOSSIP_KEY)))
        receive_readiness(s, f[2].bytes);
    else if (s->child.channel && channel_queued_bytes(s->child.channel) < GOSSIP_BYTES_MAX)
        supervisor_send(s, MESSAGE_GOSSIP, buf_view(&m->encoded));

    atomic_fetch_sub(&s->gossip_bytes, sizeof *m + m->encoded.n);
    buf_deinit(&m->encoded);
    mem_free(m);
}

void supervisor_receive_gossip(struct supervisor *s, struct str key, struct str bytes)
{
    if (atomic_load(&s->gossip_bytes) >= GOSSIP_BYTES_MAX)
        return;

    struct gossip_message *m = MEM_NEW(struct gossip_message);
    m->supervisor = s;
    m->call = (struct loop_call){ .run = deliver_gossip, .arg = m };
    pb_write_str(&m->encoded, 1, key);
    pb_write_str(&m->encoded, 2, bytes);
    atomic_fetch_add(&s->gossip_bytes, sizeof *m + m->encoded.n);
    loop_post(s->loop, &m->call);
}

/* ---- cluster state ---- */

static void send_replicas(void *arg)
{
    struct request *r = arg;
    struct buf message = { 0 };
    for (size_t i = 0; i < r->op.nodes_count; i++) {
        const struct api_node *n = &r->op.nodes[i];
        if (!n->self && n->tocsin)
            pb_write_str(&message, 1, str_sub(n->address, 0, str_rfind_byte(n->address, ':')));
    }

    if (r->op.ok)
        supervisor_send(r->supervisor, MESSAGE_REPLICAS, buf_view(&message));
    r->supervisor->replicas_requested = false;
    buf_deinit(&message);
    request_free(r);
}

void relay_cluster_state(struct supervisor *s)
{
    const struct options *o = s->o.process->options;
    if (s->stopping || !s->child.channel || o->cluster_listen_address.n == 0)
        return;

    if (o->query_replica_labels.n && !s->replicas_requested) {
        s->replicas_requested = true;
        alertmanager_submit(s->o.alerts, &request_new(s, API_NODES, send_replicas)->op);
    }
}

/* ---- HTTP ---- */

static void forward_request(void *arg, struct api_call *c, void (*done)(void *call, bool ok))
{
    http_forward(((struct supervisor *)arg)->forwarder, c->carrier, done, c);
}

static void fetch(void *arg, struct api_call *c, struct str target,
                  void (*done)(void *call, struct str body))
{
    http_fetch(((struct supervisor *)arg)->forwarder, c->carrier, target, FETCH_TIMEOUT_MS, done,
               c);
}

static void merge_metrics(void *arg, struct str own, struct str child, struct buf *out)
{
    struct supervisor *s = arg;
    mutex_lock(&s->merge_lock);
    metrics_merge_write(&s->merge, own, child, out);
    mutex_unlock(&s->merge_lock);
}

/* If the server has several listeners, the one on Prometheus's port is ready only while queries
 * can be served, so that a load balancer in front of it sends them to another replica. */
static bool blocks_readiness(void *arg, struct api_call *c)
{
    struct supervisor *s = arg;
    return s->o.process->listen_addresses.n > 1 &&
           http_exchange_local_port(c->carrier) == PROMETHEUS_PORT && gauge_get(&s->stats.up) < 1;
}

void relay_init(struct supervisor *s)
{
    const struct options *o = s->o.process->options;
    s->web = (struct web_metrics_process){ .arg = s,
                                           .has_ruler_api = o->ruler_path.n && !o->agent,
                                           .forward = forward_request,
                                           .fetch = fetch,
                                           .merge_metrics = merge_metrics,
                                           .blocks_readiness = blocks_readiness };
}

const struct web_metrics_process *supervisor_web(struct supervisor *s)
{
    return &s->web;
}
