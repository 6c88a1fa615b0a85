/* What the alert thread decides goes to the send thread and the mesh, and their results come back to it as mail. */
#include "server/alertmanager/alertmanager.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "dispatch/notify/render_data.h"
#include "io/os/clock_io.h"
#include "io/os/zones.h"
#include "server/alertmanager/alert_thread.h"
#include "server/alertmanager/compiled_config.h"
#include "server/alertmanager/event_recorder.h"
#include "server/alertmanager/gossip_thread.h"
#include "server/alertmanager/send_thread.h"

#define IN_FLIGHT_POLL_MS 10

struct alert_half_stats {
    struct gauge build_info, reload_ok, reload_time, config_hash, cluster_enabled;
};

struct alert_half {
    const struct process *process;
    struct mesh_thread_options o;
    struct alert_half_stats stats;
    struct alert_thread *alerts;
    struct send_thread *send;
    struct mesh_thread *mesh;        /* NULL: no cluster */
    struct event_recorder *recorder; /* NULL: the feature is off */
    bool joined;
    struct generation *generation, *next; /* in force; being applied by the alert thread */
    struct reload_commit *commit;
};

static const struct metric_desc metrics[] = {
    METRIC(
        GAUGE, struct alert_half_stats, build_info, "alertmanager_build_info",
        "Always 1. The labels give the Alertmanager release that tocsin is compatible with and "
        "tocsin's own revision.",
        "branch=HEAD,goarch=" VERSION_ARCH
        ",goos=linux,goversion=none,revision=tocsin,tags=unknown,version=" VERSION_OF_ALERTMANAGER),
    METRIC(GAUGE, struct alert_half_stats, reload_ok, "alertmanager_config_last_reload_successful",
           "1 if the latest attempt to load the configuration succeeded, 0 if the previous "
           "configuration is still in use."),
    METRIC(GAUGE, struct alert_half_stats, reload_time,
           "alertmanager_config_last_reload_success_timestamp_seconds",
           "Unix time at which the active configuration was loaded."),
    METRIC(GAUGE, struct alert_half_stats, config_hash, "alertmanager_config_hash",
           "Checksum of the active configuration file. Replicas with identical files report the "
           "same value."),
};
/* With clustering the mesh has this one. */
static const struct metric_desc alone_metrics[] = {
    METRIC(GAUGE, struct alert_half_stats, cluster_enabled, "alertmanager_cluster_enabled",
           "1 if this process gossips with peers, 0 if --cluster.listen-address is empty."),
};

/* ---- configuration ---- */

static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct alert_half *h = arg;
    const struct generation_options options = { .external_url = h->process->external_url,
                                                .hostname = h->process->hostname,
                                                .fs = h->process->fs };
    *prepared = generation_new((struct config *)(uintptr_t)config_retain(c), &options, err);
    return *prepared != NULL;
}

static void drop(void *arg, void *prepared)
{
    (void)arg;
    generation_release(prepared);
}

/* On the alert thread: all stored alerts are routed by the new configuration. */
static void applied(void *arg)
{
    reload_committed(((struct alert_half *)arg)->commit);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct alert_half *h = arg;
    struct err err = { 0 };
    h->next = prepared;
    h->commit = rc;
    if (h->recorder)
        event_recorder_configure(h->recorder, h->next->config);
    if (h->mesh && h->joined)
        mesh_thread_reload(h->mesh);
    if (h->mesh && !h->joined && !mesh_thread_join(h->mesh, h->alerts, &err)) {
        log_error("The cluster cannot be joined", LOG_ERR(&err));
        h->o.fatal(h->o.arg);
    }
    h->joined = true;
    alert_thread_configure(h->alerts, &h->next->dispatch, applied, h);
}

static void ended(void *arg, bool ok, wall_ms at)
{
    struct alert_half *h = arg;
    gauge_set(&h->stats.reload_ok, ok);
    gauge_set(&h->stats.reload_time, (double)at / 1000);
    if (!ok)
        return;
    struct generation *old = h->generation;
    h->generation = h->next;
    h->next = NULL;
    gauge_set(&h->stats.config_hash, h->generation->config->hash);
    generation_release(old);
    generation_log(h->generation, h->process->options->data_retention_ns / 1000000);
}

/* ---- start and end ---- */

static void register_metrics(struct alert_half *h)
{
    metric_registry_add(h->process->registry, metrics, ARRAY_LEN(metrics), &h->stats, NULL, NULL);
    if (h->process->options->cluster_listen_address.n == 0)
        metric_registry_add(h->process->registry, alone_metrics, ARRAY_LEN(alone_metrics),
                            &h->stats, NULL, NULL);
    gauge_set(&h->stats.build_info, 1);
}

static bool start(struct alert_half *h, struct err *err)
{
    const struct process *p = h->process;
    if (p->options->cluster_listen_address.n && !(h->mesh = mesh_thread_start(p, &h->o, err)))
        return err_wrap(err, "unable to initialize gossip mesh");
    h->send = send_thread_start(p, &h->alerts, err);
    if (!h->send || (feature_on(&p->features, FEATURE_EVENT_RECORDER) &&
                     !(h->recorder = event_recorder_start(p, err))))
        return false;
    h->alerts = alert_thread_start(p, h->send, h->mesh, h->recorder, err);
    return h->alerts != NULL;
}

bool alert_half_start(const struct process *p, const struct mesh_thread_options *mesh,
                      struct alert_half **out, struct err *err)
{
    struct alert_half *h = *out = MEM_NEW(struct alert_half);
    h->process = p;
    h->o = *mesh;
    register_metrics(h);
    reload_add(p->reload,
               &(struct reload_participant){
                   .arg = h, .prepare = prepare, .commit = commit, .drop = drop, .ended = ended });
    return start(h, err);
}

void alert_half_tell(void *alert_half, struct str key, struct str bytes)
{
    struct alert_half *h = alert_half;
    if (h->mesh)
        mesh_thread_broadcast(h->mesh, key, bytes, false);
}

void alert_half_ask(void *alert_half, struct api_ask *q)
{
    alert_thread_ask(((struct alert_half *)alert_half)->alerts, q);
}

/* A rollout stops the next replica when this one is ready. Where directories do not last, silences live on only by the join. */
bool alert_half_is_ready(struct alert_half *h, struct buf *why)
{
    if (h->mesh && !mesh_thread_has_joined(h->mesh)) {
        buf_c(why, "joining the cluster");
        return false;
    }
    return alert_thread_is_ready(h->alerts, why);
}

uint64_t alert_half_source(const struct alert_half *h)
{
    return alert_source_of_node(h->mesh ? mesh_thread_name(h->mesh) : STR_EMPTY);
}

void alert_half_quiesce(struct alert_half *h, int64_t drain_ms)
{
    if (!h || !h->alerts)
        return;
    alert_thread_quiesce(h->alerts);
    const mono_ms end = mono_add(clock_mono(), drain_ms);
    while (send_thread_in_flight(h->send) > 0 && mono_before(clock_mono(), end))
        loop_turn(h->process->loop, IN_FLIGHT_POLL_MS);
}

void alert_half_stop(struct alert_half *h)
{
    if (!h)
        return;
    send_thread_stop(h->send);
    mesh_thread_leave(h->mesh); /* peers may ask for state until the end, so the stores still run */
    if (h->alerts)
        alert_thread_stop(h->alerts);
    event_recorder_stop(h->recorder);
    h->recorder = NULL;
    send_thread_free(h->send);
    mesh_thread_free(h->mesh);
    h->send = NULL;
    h->mesh = NULL;
}

void alert_half_free(struct alert_half *h)
{
    if (!h)
        return;
    alert_thread_free(h->alerts);
    generation_release(h->generation);
    generation_release(h->next);
    mem_free(h);
}

/* ---- route labels ---- */

/* The route labels of a group as GET /alerts/groups shows them: rendered from the alerts that it holds in this view. */
struct labels alert_half_route_labels(void *arg, struct arena *arena, const struct dispatch_view *v,
                                      const struct dispatch_group_row *g)
{
    (void)arg;
    if (g->route->labels.n == 0)
        return (struct labels){ 0 };
    struct generation *gen = generation_of(v->receivers);
    struct notification *n = notification_new();
    struct notification_alert *alerts =
        arena_alloc_array(&n->arena, g->alerts_count, sizeof *alerts);
    for (size_t i = 0; i < g->alerts_count; i++) {
        const struct dispatch_alert_row *row = &v->alerts[g->alerts[i]];
        alerts[i] =
            (struct notification_alert){ alert_retain(row->alert), row->ends_at,
                                         !row->held && wire_time_cmp(row->ends_at, v->now) <= 0 };
    }
    n->receiver = g->route->receiver;
    n->group_key = g->key;
    n->group_labels = g->labels;
    n->route_labels = g->route->labels;
    n->alerts = alerts;
    n->alerts_count = g->alerts_count;
    n->reason = NOTIFY_REASON_UNKNOWN;
    n->external_url = v->receivers->external_url;
    n->now = v->now;
    struct template_renderer *r = template_renderer_new(gen->templates);
    struct labels out = render_route_labels(r, arena, n, zones_hook, NULL, NULL);
    out = labels_copy(arena, out);
    template_renderer_free(r);
    notification_release(n);
    return out;
}
