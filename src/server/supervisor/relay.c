/* Carries alerts, gossip, cluster state and HTTP requests between the metrics process and the rest
 * of the main process. Every buffer has a limit, so the metrics process cannot exhaust the memory
 * of this one, whether it sends too much or reads nothing. */
#include "server/supervisor/supervisor_int.h"

#include "alert/rule_groups.h"
#include "base/dropped.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/pb.h"
#include "io/os/clock_io.h"

#include <stdio.h>

/* The channel is not read while the alert thread works on this many bytes of alerts. */
#define ALERT_BYTES_MAX ((size_t)2 << 20)

/* Gossip for the child is dropped while this much is queued. Peers repeat their state later. */
#define GOSSIP_BYTES_MAX ((size_t)8 << 20)

/* A hung child delays /metrics and the explanation of an alert by at most this long. */
#define FETCH_TIMEOUT_MS 2000

#define READY_QUESTION "?"
#define READY_ANSWER   "!"
#define READY_END      "-"
#define READY_FAULTS   "="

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
    struct request *request = op->user;
    loop_post(request->supervisor->loop, &request->done_call);
}

static struct request *request_new(struct supervisor *supervisor, enum api_op_type type,
                                   void (*done)(void *arg))
{
    struct request *request = MEM_NEW(struct request);
    request->supervisor = supervisor;
    request->done_call = (struct loop_call){ .run = done, .arg = request };
    request->op = (struct api_op){ .type = type,
                                   .done = request_done,
                                   .user = request,
                                   .arena = &request->arena,
                                   .now = clock_wall() };
    arena_init(&request->arena, ARENA_NO_LIMIT);
    return request;
}

static void request_free(struct request *request)
{
    arena_deinit(&request->arena);
    mem_free(request);
}

/* ---- alerts ---- */

bool relay_is_paused(const struct supervisor *supervisor)
{
    return supervisor->relay.alert_bytes > ALERT_BYTES_MAX;
}

static void alerts_stored(void *arg)
{
    struct request *request = arg;
    struct supervisor *supervisor = request->supervisor;
    if (!request->op.ok && request->op.err.code != ERR_UNAVAILABLE)
        log_warn("Failed to store alerts from rules", LOG_ERR(&request->op.err));

    supervisor->relay.alert_bytes -= request->bytes;
    if (supervisor->child.channel && !relay_is_paused(supervisor))
        channel_resume(supervisor->child.channel);
    request_free(request);
}

/* Submits a request to the alert thread. The channel is paused while too many are unfinished. */
static void submit_publication(struct supervisor *supervisor, struct request *request,
                               size_t message_bytes)
{
    request->op.put_alerts.publication = &request->publication;
    request->bytes = sizeof *request + message_bytes;
    supervisor->relay.alert_bytes += request->bytes;
    if (relay_is_paused(supervisor))
        channel_pause(supervisor->child.channel);
    alertmanager_submit(supervisor->options.alerts, &request->op);
}

/* Adds the shard to the hash by which the metrics process names a rule group. The result is never
 * one of the IDs that are reserved for the main process. */
static uint64_t group_id(const struct supervisor *supervisor, uint64_t hash)
{
    return rule_groups_id(hash, (uint16_t)supervisor->options.process->options->cluster.shard);
}

void relay_alerts(struct supervisor *supervisor, struct str message)
{
    if (supervisor->phase >= SUPERVISOR_DETACHED)
        return;

    struct request *request = request_new(supervisor, API_PUT_ALERTS, alerts_stored);
    const struct group_alerts decoded =
        protocol_alerts_read(&request->arena, arena_str(&request->arena, message));
    if (decoded.invalid_count)
        log_warn("Dropping alerts from rules because they have no labels after relabeling or an "
                 "invalid time",
                 LOG_INT("count", decoded.invalid_count));

    request->publication =
        (struct alert_publication){ .group = group_id(supervisor, decoded.group),
                                    .complete = decoded.complete,
                                    .run = supervisor->run,
                                    .fresh = supervisor->child.state == CHILD_SETTLED };

    for (struct alert_spec *alert = decoded.alerts; alert < decoded.alerts + decoded.alerts_count;
         alert++) {
        alert->updated_at = request->op.now;
        alert->group = request->publication.group;
    }

    request->op.put_alerts.specs = decoded.alerts;
    request->op.put_alerts.specs_count = decoded.alerts_count;
    submit_publication(supervisor, request, message.n);
}

void relay_groups(struct supervisor *supervisor)
{
    if (supervisor->phase >= SUPERVISOR_DETACHED || !supervisor->child.has_groups)
        return;

    /* A publication without a group and without alerts only reports the configured groups. */
    struct request *request = request_new(supervisor, API_PUT_ALERTS, alerts_stored);
    const size_t n = supervisor->groups.n / sizeof(uint64_t);
    uint64_t *ids = arena_alloc_array(&request->arena, n, sizeof *ids);
    for (size_t i = 0; i < n; i++)
        ids[i] = group_id(supervisor, get_le64(supervisor->groups.p + i * sizeof *ids));

    request->publication =
        (struct alert_publication){ .fresh = supervisor->child.state == CHILD_SETTLED,
                                    .run = supervisor->run,
                                    .configured = ids,
                                    .configured_count = n };
    submit_publication(supervisor, request, supervisor->groups.n);
}

void relay_rules(struct supervisor *supervisor, struct str message)
{
    struct pb_field fields[RULES_FIELDS];
    if (supervisor->phase < SUPERVISOR_DETACHED &&
        pb_last_fields(message, fields, ARRAY_LEN(fields)))
        alertmanager_report_rules(supervisor->options.alerts, pb_u64(&fields[RULES_FIELD_HASH]),
                                  pb_u64(&fields[RULES_FIELD_COUNT]),
                                  pb_u64(&fields[RULES_FIELD_LABELS_HASH]));
}

/* ---- gossip ---- */

struct gossip_message {
    struct supervisor *supervisor;
    struct buf encoded; /* As in MESSAGE_GOSSIP. */
    struct loop_call call;
};

void relay_gossip_from_child(struct supervisor *supervisor, struct str message)
{
    struct pb_field fields[GOSSIP_FIELDS];
    if (supervisor->phase < SUPERVISOR_DETACHED &&
        pb_last_fields(message, fields, ARRAY_LEN(fields)) &&
        str_list_has(&supervisor->options.gossip_keys, fields[GOSSIP_FIELD_KEY].bytes))
        alertmanager_broadcast(supervisor->options.alerts, fields[GOSSIP_FIELD_KEY].bytes,
                               fields[GOSSIP_FIELD_BYTES].bytes);
}

static void broadcast_readiness(struct supervisor *supervisor, const char *message)
{
    alertmanager_broadcast(supervisor->options.alerts, STR(SUPERVISOR_GOSSIP_KEY), str_c(message));
}

void relay_ask_peers(struct supervisor *supervisor)
{
    broadcast_readiness(supervisor, READY_QUESTION);
}

/* Records a peer's answer. Those from this shard start with `prefix`. */
static void record_answer(struct supervisor *supervisor, struct str answer, struct str prefix)
{
    const mono_ms until = mono_add(loop_now(supervisor->loop), PEER_ANSWER_MS);
    supervisor->startup.peer_ready_until = until;
    if (!str_starts(answer, prefix))
        return;

    const struct str detail = str_from(answer, prefix.n);
    uint64_t faults;
    if (detail.n == 0 || str_eq(detail, STR(READY_END)))
        supervisor->startup.shard_ready_until = until;
    if (str_starts(detail, STR(READY_FAULTS)) &&
        num_parse_u64(str_from(detail, 1), /*base=*/10, &faults) && faults < STARTUP_FAULTS_MAX)
        supervisor->startup.shard_faults_until[faults] = until;
}

static void send_answers(struct supervisor *supervisor, const char *prefix)
{
    const struct startup_state state = supervisor_child_state(supervisor);
    char answer[48];
    snprintf(answer, sizeof answer, "%s" READY_END, prefix);
    broadcast_readiness(supervisor, answer);
    if (state.metrics_ready) {
        snprintf(answer, sizeof answer, "%s" READY_FAULTS "%zu", prefix,
                 policy_startup_faults(&state));
        broadcast_readiness(supervisor, answer);
    }
}

/* Records that a peer is ready, or answers a peer's question. One broadcast answers all peers,
 * so answers are rate-limited. */
static void receive_readiness(struct supervisor *supervisor, struct str message)
{
    const mono_ms now = loop_now(supervisor->loop);
    const unsigned shard = (unsigned)supervisor->options.process->options->cluster.shard;
    char prefix[16] = READY_ANSWER;
    if (shard)
        snprintf(prefix, sizeof prefix, READY_ANSWER "%u", shard);

    if (str_starts(message, STR(READY_ANSWER))) {
        record_answer(supervisor, message, str_c(prefix));
    } else if (supervisor->phase == SUPERVISOR_SERVING &&
               now.ms - supervisor->startup.answered_at.ms >= HEARTBEAT_INTERVAL_MS / 2) {
        supervisor->startup.answered_at = now;
        send_answers(supervisor, prefix);
    }
}

static void deliver_gossip(void *arg)
{
    struct gossip_message *message = arg;
    struct supervisor *supervisor = message->supervisor;
    struct pb_field fields[GOSSIP_FIELDS];
    (void)pb_last_fields(buf_view(&message->encoded), fields, ARRAY_LEN(fields));
    if (str_eq(fields[GOSSIP_FIELD_KEY].bytes, STR(SUPERVISOR_GOSSIP_KEY)))
        receive_readiness(supervisor, fields[GOSSIP_FIELD_BYTES].bytes);
    else if (supervisor->child.channel &&
             channel_queued_bytes(supervisor->child.channel) < GOSSIP_BYTES_MAX)
        supervisor_send(supervisor, MESSAGE_GOSSIP, buf_view(&message->encoded));
    else if (supervisor->child.channel)
        dropped_count(DROPPED_PROCESS_MESSAGE);

    atomic_fetch_sub(&supervisor->relay.gossip_bytes, sizeof *message + message->encoded.n);
    buf_deinit(&message->encoded);
    mem_free(message);
}

void supervisor_receive_gossip(struct supervisor *supervisor, struct str key, struct str bytes)
{
    if (atomic_load(&supervisor->relay.gossip_bytes) >= GOSSIP_BYTES_MAX) {
        dropped_count(DROPPED_PROCESS_MESSAGE);
        return;
    }

    struct gossip_message *message = MEM_NEW(struct gossip_message);
    message->supervisor = supervisor;
    message->call = (struct loop_call){ .run = deliver_gossip, .arg = message };
    pb_write_str(&message->encoded, GOSSIP_FIELD_KEY, key);
    pb_write_str(&message->encoded, GOSSIP_FIELD_BYTES, bytes);
    atomic_fetch_add(&supervisor->relay.gossip_bytes, sizeof *message + message->encoded.n);
    loop_post(supervisor->loop, &message->call);
}

/* ---- cluster state ---- */

/* A peer announces the hash of its rules once its metrics process has started. */
static void send_replicas(void *arg)
{
    struct request *request = arg;
    const uint64_t shard = (uint64_t)request->supervisor->options.process->options->cluster.shard;
    struct buf message = { 0 };
    for (size_t i = 0; i < request->op.nodes.n; i++) {
        const struct api_node *node = &request->op.nodes.v[i];
        if (!node->self && node->up && node->rules && node->shard == shard)
            pb_write_str(&message, REPLICAS_FIELD_HOST,
                         str_sub(node->address, 0, str_rfind_byte(node->address, ':')));
    }

    if (request->op.ok)
        supervisor_send(request->supervisor, MESSAGE_REPLICAS, buf_view(&message));
    request->supervisor->relay.replicas_requested = false;
    buf_deinit(&message);
    request_free(request);
}

void relay_cluster_state(struct supervisor *supervisor)
{
    const struct options *flags = supervisor->options.process->options;
    if (supervisor->phase >= SUPERVISOR_DRAINING || !supervisor->child.channel ||
        flags->cluster.listen_address.n == 0)
        return;

    if (flags->query.replica_labels.n && !supervisor->relay.replicas_requested) {
        supervisor->relay.replicas_requested = true;
        alertmanager_submit(supervisor->options.alerts,
                            &request_new(supervisor, API_NODES, send_replicas)->op);
    }
}

/* ---- HTTP ---- */

static void forward_request(void *arg, struct api_call *api_call, void (*done)(void *call, bool ok))
{
    http_forward(((struct supervisor *)arg)->relay.forwarder, api_call->carrier, done, api_call);
}

static void fetch(void *arg, struct api_call *api_call, struct str target,
                  void (*done)(void *call, struct str body))
{
    http_fetch(((struct supervisor *)arg)->relay.forwarder, api_call->carrier, target,
               FETCH_TIMEOUT_MS, done, api_call);
}

static void merge_metrics(void *arg, struct str own, struct str child, struct buf *out)
{
    struct supervisor *supervisor = arg;
    mutex_lock(&supervisor->merge_lock);
    metrics_merge_write(&supervisor->merge, own, child, out);
    mutex_unlock(&supervisor->merge_lock);
}

/* If the server has several listeners, the one on Prometheus's port is ready only while queries
 * can be served, so that a load balancer in front of it sends them to another replica. */
static bool blocks_readiness(void *arg, struct api_call *api_call)
{
    struct supervisor *supervisor = arg;
    return supervisor->options.process->listen_addresses.n > 1 &&
           http_exchange_local_port(api_call->carrier) == PROMETHEUS_PORT &&
           gauge_get(&supervisor->stats.up) < 1;
}

void relay_init(struct supervisor *supervisor)
{
    const struct options *flags = supervisor->options.process->options;
    supervisor->relay.web =
        (struct web_metrics_process){ .arg = supervisor,
                                      .has_ruler_api =
                                          flags->rules.ruler_path.n && !flags->agent.enabled,
                                      .forward = forward_request,
                                      .fetch = fetch,
                                      .merge_metrics = merge_metrics,
                                      .blocks_readiness = blocks_readiness };
}

const struct web_metrics_process *supervisor_web(struct supervisor *supervisor)
{
    return &supervisor->relay.web;
}
