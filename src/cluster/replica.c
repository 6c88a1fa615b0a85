/* The replica's step function. A step has three parts:
 *
 * 1. It checks the clocks, so that a replica that was suspended holds its notifications before it
 *    acts on stale state.
 * 2. It passes the event to the component that it concerns.
 * 3. It converts the engine's output into effects. Records and statuses become events for the
 *    gossip side here, so the driver never decides what is sent to peers. */
#include "cluster/replica_int.h"

#include "cluster/engine_int.h"

#define PHASE_METRIC(value, name)                                                                  \
    METRIC(GAUGE, struct replica_stats, phase[value], "tocsin_replica_phase",                      \
           "1 for the phase of the startup sequence that this replica is in, otherwise 0.",        \
           "phase=" name)
#define PEERS_METRIC(sharing, name)                                                                \
    METRIC(GAUGE, struct replica_stats, peers[sharing], "tocsin_cluster_peers",                    \
           "Other members of the cluster, by whether this replica exchanges alerts with them.",    \
           "alert_sharing=" name)
#define PROBLEM_METRIC(problem, name)                                                              \
    METRIC(GAUGE, struct replica_stats, problems[problem], "tocsin_cluster_misconfigured",         \
           "1 if gossip of the last minute showed a wrong label or key or a duplicate address, "   \
           "otherwise 0.",                                                                         \
           "setting=" name)
static const struct metric_desc replica_metrics[] = {
    PHASE_METRIC(REPLICA_STARTING, "starting"),
    PHASE_METRIC(REPLICA_SYNCING, "syncing"),
    PHASE_METRIC(REPLICA_ACTIVE, "active"),
    METRIC(COUNTER, struct replica_stats, syncs, "tocsin_replica_syncs_total",
           "Times that this replica held its notifications to fetch the state of its peers, after "
           "a start, a suspension or isolation."),
    METRIC(GAUGE, struct replica_stats, clock_skew_seconds, "tocsin_peer_clock_skew_seconds",
           "Largest difference, in either direction, between the local clock and the clock of a "
           "tocsin peer."),
    METRIC(COUNTER, struct replica_stats, messages_dropped, "tocsin_alert_sync_dropped_total",
           "Alert messages from peers that were dropped because too many were waiting."),
    METRIC(COUNTER, struct replica_stats, messages_mistimed, "tocsin_alert_sync_mistimed_total",
           "Alert messages from peers that were discarded because they were delayed or the clocks "
           "differ."),
    PEERS_METRIC(GOSSIP_SHARING_ACTIVE, "active"),
    PEERS_METRIC(GOSSIP_SHARING_CONFIG_DIFFERS, "different-configuration"),
    PEERS_METRIC(GOSSIP_SHARING_DISABLED, "disabled"),
    PEERS_METRIC(GOSSIP_SHARING_UNSUPPORTED, "unsupported"),
    METRIC(GAUGE, struct replica_stats, tcp_fallback_peers, "tocsin_cluster_tcp_fallback_peers",
           "Members that do not respond to UDP, so that messages to them are sent over TCP."),
    PROBLEM_METRIC(GOSSIP_PROBLEM_ADDRESS, "address"),
    PROBLEM_METRIC(GOSSIP_PROBLEM_KEY, "key"),
    PROBLEM_METRIC(GOSSIP_PROBLEM_LABEL, "label"),
};

/* ---- Effects ---- */

struct replica_effect *replica_add_effect(struct replica *r, enum replica_effect_kind kind)
{
    MEM_RESERVE(r->effects, r->effects_capacity, r->effects_count + 1);
    struct replica_effect *e = &r->effects[r->effects_count++];
    *e = (struct replica_effect){ .kind = kind };
    return e;
}

void replica_to_gossip(struct replica *r, struct gossip_event ev)
{
    if (r->o.engine.clustered && (r->o.extensions || !gossip_key_is_own(ev.key)))
        replica_add_effect(r, REPLICA_EFFECT_GOSSIP)->gossip = ev;
}

void replica_send(struct replica *r, struct str to, struct str key, struct str bytes)
{
    replica_to_gossip(r, (struct gossip_event){ .kind = to.n ? GOSSIP_SEND : GOSSIP_BROADCAST,
                                                .name = arena_str(&r->effects_arena, to),
                                                .key = key,
                                                .bytes = arena_str(&r->effects_arena, bytes) });
}

static void collect_notify_effect(struct replica *r, struct notify_effect *e)
{
    switch (e->kind) {
    case NOTIFY_RECORD:
        replica_exchange_logged(r);
        replica_to_gossip(r, (struct gossip_event){
                                 .kind = GOSSIP_BROADCAST, .key = STR("nfl"), .bytes = e->bytes });
        break;
    case NOTIFY_STATUS:
        replica_send(r, STR_EMPTY, STR(SENDER_STATUS_GOSSIP_KEY), e->bytes);
        break;
    case NOTIFY_ATTEMPT:
    case NOTIFY_CANCEL:
    case NOTIFY_WITHDRAW:
    case NOTIFY_NOTICE:
        replica_add_effect(r, REPLICA_EFFECT_NOTIFY)->notify = e;
        break;
    }
}

static void collect_engine_effect(struct replica *r, struct engine_effect *e)
{
    if (e->kind == ENGINE_EFFECT_BROADCAST || e->kind == ENGINE_EFFECT_RELAY) {
        if (str_eq(e->key, STR(ALERT_SYNC_RECORDS)))
            e->bytes = replica_alerts_stamp(r, e->bytes);
        replica_to_gossip(r, (struct gossip_event){ .kind = GOSSIP_BROADCAST,
                                                    .key = e->key,
                                                    .bytes = e->bytes,
                                                    .relay = e->kind == ENGINE_EFFECT_RELAY });
        return;
    }
    if (e->kind == ENGINE_EFFECT_SILENCE)
        replica_status_changed(r);
    replica_add_effect(r, REPLICA_EFFECT_ENGINE)->engine = e;
}

/* Converts the engine's output. The effects point into it, so the engine must not run again in this
 * step. */
static void collect_engine_output(struct replica *r)
{
    struct engine_output *out = alert_engine_output(r->engine);
    for (size_t i = 0; i < out->notify.n; i++)
        collect_notify_effect(r, &out->notify.v[i]);
    for (size_t i = 0; i < out->n; i++)
        collect_engine_effect(r, &out->v[i]);
}

static void reset_effects(struct replica *r)
{
    alert_engine_output_reset(r->engine);
    arena_reset(&r->effects_arena);
    buf_deinit(&r->state);
    r->effects_count = 0;
}

/* ---- Startup sequence ---- */

static void dispatch(struct replica *r, struct dispatch_event ev)
{
    alert_engine_dispatch_event(r->engine, r->now, &ev);
}

static void publish_phase(struct replica *r)
{
    for (size_t i = 0; i < ARRAY_LEN(r->stats.phase); i++)
        gauge_set(&r->stats.phase[i], i == r->startup.phase);
    replica_status_changed(r);
}

void replica_advance_startup(struct replica *r, struct startup_event ev)
{
    const enum startup_action action = startup_transition(&r->startup, r->now.mono, ev);
    const bool hold = r->startup.phase == REPLICA_SYNCING;
    if (ev.kind == STARTUP_ON_SUSPENDED)
        dispatch(r, (struct dispatch_event){
                        .kind = DISPATCH_PAUSED, .hold = hold, .paused_at = ev.suspended_at });
    else if (action != STARTUP_CONTINUE)
        dispatch(r, (struct dispatch_event){ .kind = DISPATCH_HOLD, .hold = hold });

    if (action == STARTUP_PULL) {
        counter_add(&r->stats.syncs, 1);
        replica_alerts_sync(r, &(struct alert_sync_event){ .kind = ALERT_SYNC_RESUMED });
        replica_to_gossip(
            r, (struct gossip_event){ .kind = GOSSIP_COMPARE, .tag = r->startup.pull_id });
    }
    if (action != STARTUP_CONTINUE)
        publish_phase(r);
}

static void check_clocks(struct replica *r)
{
    const wall_ms previous_step = r->startup.stepped_wall;
    const struct startup_clocks clocks =
        startup_observe_clocks(&r->startup, r->now.mono, wire_time_to_ms(r->now.wall));
    if (clocks.set_back) {
        silence_store_clock_set_back(alert_engine_silences(r->engine), r->now.wall);
        alert_store_clock_set_back(alert_engine_alerts(r->engine), r->now.wall);
    }
    if (clocks.suspended)
        replica_advance_startup(r, (struct startup_event){ .kind = STARTUP_ON_SUSPENDED,
                                                           .suspended_at = previous_step });
}

/* ---- Messages from the gossip side ---- */

/* Performs one slice of a message. If more remain, the message goes to the end of the task queue,
 * so that other events are processed in between. Otherwise it is freed. */
static void run_task(struct replica *r, struct replica_message *m)
{
    bool more = m->kind == MESSAGE_NEED_STATE ? replica_exchange_encode(r, m)
                                              : replica_alerts_receive(r, m);
    if (more) {
        m->next = NULL;
        *r->tasks_last = m;
        r->tasks_last = &m->next;
        return;
    }
    if (m->kind == MESSAGE_ALERT_DATA)
        atomic_fetch_sub(&r->queued_bytes, m->bytes.n);
    replica_message_free(m);
}

static struct replica_message *pop_task(struct replica *r)
{
    struct replica_message *m = r->tasks;
    if (m && (r->tasks = m->next) == NULL)
        r->tasks_last = &r->tasks;
    return m;
}

/* Routes a peer's message by its key. */
static void receive_data(struct replica *r, struct replica_message *m)
{
    if (str_eq(m->key, STR(PEER_STATUS_GOSSIP_KEY))) {
        replica_status_receive(r, buf_view(&m->bytes));
    } else if (str_eq(m->key, STR(SENDER_STATUS_GOSSIP_KEY))) {
        dispatch(r,
                 (struct dispatch_event){ .kind = DISPATCH_STATUS, .status = buf_view(&m->bytes) });
    } else if (alert_engine_replicated_state(r->engine, m->key)) {
        if (str_eq(m->key, STR("sil")))
            replica_status_changed(r);
        alert_engine_receive(r->engine, r->now, m->key, &m->bytes);
    } else {
        struct replica_effect *e = replica_add_effect(r, REPLICA_EFFECT_DELIVER);
        e->key = arena_str(&r->effects_arena, m->key);
        e->bytes = arena_str(&r->effects_arena, buf_view(&m->bytes));
    }
}

static void on_message(struct replica *r, struct replica_message *m)
{
    switch (m->kind) {
    case MESSAGE_ALERT_DATA:
    case MESSAGE_NEED_STATE:
        run_task(r, m);
        return;
    case MESSAGE_VIEW:
        replica_view_changed(r, m);
        return;
    case MESSAGE_DATA:
        receive_data(r, m);
        break;
    case MESSAGE_MALFORMED:
        ENGINE_LOG(r->engine, LOG_WARN, "Failed to merge state received from peer",
                   LOG_STR("component", STR("cluster")), LOG_STR("key", m->key),
                   LOG_STR("err", buf_view(&m->bytes)));
        break;
    case MESSAGE_MEMBER:
        replica_member_changed(r, m);
        break;
    case MESSAGE_COMPARED:
        replica_advance_startup(
            r, (struct startup_event){ .kind = STARTUP_ON_PULLED, .pull_id = m->tag });
        break;
    }
    replica_message_free(m);
}

/* ---- Steps ---- */

static void on_start(struct replica *r)
{
    r->started = true;
    startup_init(&r->startup, r->now.mono, wire_time_to_ms(r->now.wall));
    if (!r->o.engine.clustered)
        r->startup.tick_ms = STARTUP_STANDALONE_TICK_MS;
    publish_phase(r);
    if (r->o.engine.clustered)
        replica_status_start(r);
    else
        replica_stand_alone(r);
}

static void on_timer(struct replica *r)
{
    if (r->tasks)
        run_task(r, pop_task(r));
    if (replica_is_due(r, alert_engine_deadline(r->engine)))
        alert_engine_step(r->engine, r->now);

    const bool merging = r->tasks || alert_engine_is_merging(r->engine);
    replica_advance_startup(r,
                            (struct startup_event){ .kind = STARTUP_ON_TIMER, .merging = merging });
    replica_alerts_step(r);
    replica_exchange_step(r);
    replica_status_step(r);
}

static void on_event(struct replica *r, const struct replica_event *ev)
{
    switch (ev->kind) {
    case REPLICA_START:
        on_start(r);
        break;
    case REPLICA_TIMER:
        on_timer(r);
        break;
    case REPLICA_FLUSH:
        alert_engine_flush(r->engine, r->now);
        break;
    case REPLICA_MESSAGE:
        on_message(r, ev->message);
        break;
    case REPLICA_CONFIG:
        r->config_hash = ev->config->hash;
        replica_announce(r, ev->config->delivery_hash);
        replica_status_changed(r);
        dispatch(r, (struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = ev->config });
        break;
    case REPLICA_RELOADED:
        r->reload_failed = ev->reload_failed;
        replica_status_changed(r);
        break;
    case REPLICA_RULES:
        r->rules = ev->rules;
        replica_status_changed(r);
        break;
    case REPLICA_REQUEST:
        alert_engine_submit(r->engine, r->now, ev->request);
        break;
    case REPLICA_RESULT:
        dispatch(r, (struct dispatch_event){ .kind = DISPATCH_RESULT, .result = ev->result });
        break;
    case REPLICA_DISK_DONE:
        alert_engine_job_done(r->engine, r->now, ev->job);
        break;
    case REPLICA_PROBE_DISK:
        alert_engine_probe_disk(r->engine, r->now);
        break;
    case REPLICA_QUIESCE:
        replica_status_stop(r);
        dispatch(r, (struct dispatch_event){ .kind = DISPATCH_STOP });
        break;
    case REPLICA_STOP:
        alert_engine_stop(r->engine, r->now);
        break;
    case REPLICA_CLOSE:
        alert_engine_reject_pending(r->engine);
        break;
    }
}

struct replica_effects replica_step(struct replica *r, struct engine_time now,
                                    const struct replica_event *ev)
{
    ASSERT(r->started == (ev->kind != REPLICA_START));
    r->now = now;
    if (r->started) { /* The first step keeps the output of replica_open(). */
        reset_effects(r);
        check_clocks(r);
    }

    on_event(r, ev);
    collect_engine_output(r);
    return (struct replica_effects){ r->effects, r->effects_count };
}

mono_ms replica_deadline(const struct replica *r)
{
    if (r->tasks)
        return (mono_ms){ 0 };
    mono_ms at = mono_min(alert_engine_deadline(r->engine), startup_deadline(&r->startup));
    at = mono_min(at, replica_alerts_deadline(r));
    return mono_min(at, mono_min(replica_exchange_deadline(r), replica_status_deadline(r)));
}

/* ---- Lifecycle ---- */

struct replica *replica_new(const struct replica_options *options, mono_ms now)
{
    struct replica *r = MEM_NEW(struct replica);
    arena_init(&r->strings, ARENA_NO_LIMIT);
    arena_init(&r->effects_arena, ARENA_NO_LIMIT);
    r->o = *options;
    r->o.name = arena_str(&r->strings, options->name);
    r->o.hostname = arena_str(&r->strings, options->hostname);
    r->o.version = arena_str(&r->strings, options->version);

    r->now.mono = now;
    r->engine = alert_engine_new(&options->engine, now);
    r->tasks_last = &r->tasks;
    r->view.name = r->o.name;
    r->push_log_at = r->status_at = r->early_status_at = MONO_NEVER;
    r->peer_status = peer_status_table_new(options->missing_ms);
    replica_alerts_init(r);
    return r;
}

bool replica_open(struct replica *r, struct fs *fs, struct str dir, struct str owner,
                  struct engine_time now, struct err *err)
{
    return alert_engine_open(r->engine, fs, dir, owner, now, err);
}

void replica_free(struct replica *r)
{
    if (!r)
        return;
    while (r->tasks)
        replica_message_free(pop_task(r));
    replica_alerts_deinit(r);
    replica_members_deinit(r);
    peer_status_table_free(r->peer_status);
    alert_engine_free(r->engine);

    buf_deinit(&r->state);
    mem_free(r->effects);
    arena_deinit(&r->effects_arena);
    arena_deinit(&r->strings);
    mem_free(r);
}

/* ---- Queries ---- */

bool replica_is_done(const struct replica *r)
{
    return alert_engine_is_done(r->engine);
}

enum replica_phase replica_phase(const struct replica *r)
{
    return r->startup.phase;
}

struct alert_engine *replica_engine(const struct replica *r)
{
    return r->engine;
}

void replica_register_metrics(struct replica *r, struct metric_registry *registry)
{
    metric_registry_add(registry, replica_metrics, ARRAY_LEN(replica_metrics), &r->stats, NULL,
                        NULL);
    if (r->o.engine.clustered)
        metric_registry_add(registry, alert_sync_metrics, alert_sync_metrics_count, &r->sync_stats,
                            NULL, NULL);
}
