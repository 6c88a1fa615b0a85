/* Starts, connects and stops the threads of the Alertmanager component, and takes part in
 * configuration reloads. The alert thread passes its effects to the send and gossip threads, which
 * post their results back to it. */
#include "server/alertmanager/alertmanager.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/os/clock_io.h"
#include "io/os/zones.h"
#include "notify/render/render_data.h"
#include "server/alertmanager/ack_links.h"
#include "server/alertmanager/alert_thread.h"
#include "server/alertmanager/compiled_config.h"
#include "server/alertmanager/event_recorder.h"
#include "server/alertmanager/gossip_thread.h"
#include "server/alertmanager/send_thread.h"
#include "server/alertmanager/shadow_thread.h"

#define IN_FLIGHT_POLL_MS 10

struct alertmanager_stats {
    struct gauge build_info, reload_ok, reload_time, config_hash, cluster_enabled;
};

struct alertmanager {
    const struct process *process;
    struct file_snapshot *files;
    uint64_t configs_count; /* The configurations that have been committed. */
    struct gossip_thread_options gossip_options;
    struct alertmanager_stats stats;
    struct alert_thread *alerts;
    struct send_thread *send;
    struct gossip_thread *gossip;    /* NULL if clustering is disabled. */
    struct event_recorder *recorder; /* NULL if the feature is disabled. */
    struct shadow_thread *shadow;    /* NULL unless the server is a shadow. */
    bool joined;

    /* The active configuration, and the one that the alert thread is applying. */
    struct compiled_config *active, *next;
    struct reload_commit *commit;

    struct guarded link_keys; /* Those of the prepared configuration. */
    bool keeps_link_keys;     /* Their file is unusable. */
};

static const struct metric_desc metrics[] = {
    METRIC(
        GAUGE, struct alertmanager_stats, build_info, "alertmanager_build_info",
        "Always 1. The labels give the Alertmanager release that tocsin is compatible with and "
        "tocsin's own revision.",
        "branch=HEAD,goarch=" VERSION_ARCH
        ",goos=linux,goversion=none,revision=tocsin,tags=unknown,version=" VERSION_OF_ALERTMANAGER),
    METRIC(GAUGE, struct alertmanager_stats, reload_ok,
           "alertmanager_config_last_reload_successful",
           "1 if the latest attempt to load the configuration succeeded, 0 if the previous "
           "configuration is still in use."),
    METRIC(GAUGE, struct alertmanager_stats, reload_time,
           "alertmanager_config_last_reload_success_timestamp_seconds",
           "Unix time at which the active configuration was loaded."),
    METRIC(GAUGE, struct alertmanager_stats, config_hash, "alertmanager_config_hash",
           "Checksum of the active configuration file. Replicas with identical files report the "
           "same value."),
};

/* With clustering enabled, the gossip code registers this metric instead. */
static const struct metric_desc standalone_metrics[] = {
    METRIC(GAUGE, struct alertmanager_stats, cluster_enabled, "alertmanager_cluster_enabled",
           "1 if this process gossips with peers, 0 if --cluster.listen-address is empty."),
};

/* ---- configuration ---- */

/* As for gossip, a key file that has become unusable does not fail a reload. */
static bool prepare_link_keys(struct alertmanager *am, const struct config *config, struct err *err)
{
    const struct process *process = am->process;
    struct err failure = { 0 };
    am->keeps_link_keys =
        !ack_links_load_keys(config, process->options, process->fs, &am->link_keys, &failure);
    if (!am->keeps_link_keys)
        return true;
    if (!ack_link_keys_exist(process->ack_link_keys))
        return err_copy(err, &failure);
    log_error("Failed to reload the keys of acknowledgement links, keeping the current keys",
              LOG_ERR(&failure));
    return true;
}

static bool prepare_config(void *arg, const struct config *config, void **prepared, struct err *err)
{
    struct alertmanager *am = arg;
    if (alertmanager_lacks_gossip_secret(am) && !compiled_config_check_without_secret(config, err))
        return false;
    if (!prepare_link_keys(am, config, err))
        return false;

    const struct compiled_config_options options = { .external_url = am->process->external_url,
                                                     .hostname = am->process->hostname,
                                                     .fs = file_snapshot_fs(am->files) };
    *prepared = compiled_config_new(discard_const(config_retain(config)), &options, err);
    return *prepared != NULL;
}

static void drop_config(void *arg, void *prepared)
{
    (void)arg;
    compiled_config_release(prepared);
}

/* Runs on the alert thread once all stored alerts are routed by the new configuration. */
static void config_applied(void *arg)
{
    reload_committed(((struct alertmanager *)arg)->commit);
}

/* Activates a prepared configuration. The first one also joins the cluster. */
static void commit_config(void *arg, void *prepared, struct reload_commit *commit)
{
    struct alertmanager *am = arg;
    struct err err = { 0 };
    am->next = prepared;
    am->next->dispatch.continues_flushes = reload_is_refresh(am->process->reload);
    am->commit = commit;

    struct buf files = { 0 };
    file_snapshot_encode(am->files, &files);
    am->configs_count++;
    am->next->source =
        (struct sender_config){ am->configs_count, arena_str_take(&am->next->arena, &files) };

    if (!am->keeps_link_keys)
        ack_link_keys_replace(am->process->ack_link_keys, &am->link_keys);
    if (am->recorder)
        event_recorder_configure(am->recorder, am->next->config);
    if (am->gossip && am->joined)
        gossip_thread_reload(am->gossip);

    /* In this order, the first state exchange with a peer already announces the delivery hash. */
    alert_thread_configure(am->alerts, &am->next->dispatch, config_applied, am);
    if (am->gossip && !am->joined && !gossip_thread_join(am->gossip, am->alerts, &err)) {
        log_error("Failed to join the cluster", LOG_ERR(&err));
        am->gossip_options.fatal(am->gossip_options.arg);
    }
    am->joined = true;
}

static void reload_ended(void *arg, bool ok, wall_ms at)
{
    struct alertmanager *am = arg;
    gauge_set(&am->stats.reload_ok, ok);
    gauge_set(&am->stats.reload_time, (double)at / 1000);
    if (!am->next)
        return;

    struct compiled_config *old = am->active;
    am->active = am->next;
    am->next = NULL;
    gauge_set(&am->stats.config_hash, am->active->config->hash);
    compiled_config_release(old);
    compiled_config_log_warnings(am->active);
}

/* ---- lifecycle ---- */

static void register_metrics(struct alertmanager *am)
{
    metric_registry_add(am->process->registry, metrics, ARRAY_LEN(metrics), &am->stats, NULL, NULL);
    if (am->process->options->cluster.listen_address.n == 0)
        metric_registry_add(am->process->registry, standalone_metrics,
                            ARRAY_LEN(standalone_metrics), &am->stats, NULL, NULL);
    gauge_set(&am->stats.build_info, 1);
}

static bool start(struct alertmanager *am, struct err *err)
{
    const struct process *process = am->process;
    if (process->options->cluster.listen_address.n) {
        am->gossip = gossip_thread_start(process, &am->gossip_options, err);
        if (!am->gossip)
            return err_wrap(err, "unable to initialize gossip mesh");
    }

    am->send = send_thread_start(process, &am->alerts, am->gossip_options.fatal,
                                 am->gossip_options.arg, err);
    if (!am->send)
        return false;

    if (feature_on(&process->features, FEATURE_EVENT_RECORDER)) {
        am->recorder = event_recorder_start(process, err);
        if (!am->recorder)
            return false;
    }

    if (options_is_shadow(process->options))
        am->shadow = shadow_thread_new(process);

    am->alerts = alert_thread_start(process, am->send, am->gossip, am->recorder, am->shadow, err);
    return am->alerts && (!am->shadow || shadow_thread_start(am->shadow, am->alerts, err));
}

bool alertmanager_start(const struct process *process, struct file_snapshot *files,
                        const struct gossip_thread_options *gossip, struct alertmanager **out,
                        struct err *err)
{
    struct alertmanager *am = MEM_NEW(struct alertmanager);
    *out = am;
    am->process = process;
    am->files = files;
    am->gossip_options = *gossip;
    register_metrics(am);
    reload_add(process->reload, &(struct reload_participant){ .arg = am,
                                                              .prepare = prepare_config,
                                                              .commit = commit_config,
                                                              .drop = drop_config,
                                                              .ended = reload_ended });
    return start(am, err);
}

void alertmanager_broadcast(void *alertmanager, struct str key, struct str bytes)
{
    struct alertmanager *am = alertmanager;
    if (am->gossip)
        gossip_thread_send(am->gossip, /*to=*/STR_EMPTY, key, bytes);
}

void alertmanager_report_reload(struct alertmanager *am, enum config_scope failing,
                                uint64_t invalid_files)
{
    alert_thread_report_reload(am->alerts, failing != CONFIG_NEITHER, invalid_files);
}

void alertmanager_report_rules(struct alertmanager *am, uint64_t hash, uint64_t count,
                               uint64_t labels_hash)
{
    alert_thread_report_rules(am->alerts, (struct replica_rules){ hash, count, labels_hash });
}

void alertmanager_submit(void *alertmanager, struct api_op *op)
{
    alert_thread_submit(((struct alertmanager *)alertmanager)->alerts, op);
}

void alertmanager_send_test(struct alertmanager *am, const struct notify_attempt *attempt,
                            struct test_report *report)
{
    send_thread_test(am->send, attempt, report);
}

struct sender_pool *alertmanager_senders(struct alertmanager *am)
{
    return send_thread_pool(am->send);
}

void alertmanager_write_shadow_report(struct alertmanager *am, wall_ms since,
                                      struct json_writer *writer)
{
    shadow_thread_write_report(am->shadow, since, writer);
}

/* A rolling update stops the next replica as soon as this one is ready. Without persistent storage,
 * silences survive only if this replica has joined the cluster first. */
bool alertmanager_is_ready(struct alertmanager *am, struct buf *why)
{
    if (am->gossip && !gossip_thread_has_joined(am->gossip)) {
        buf_c(why, "joining the cluster");
        return false;
    }
    return alert_thread_is_ready(am->alerts);
}

bool alertmanager_disk_alert_is_due(struct alertmanager *am)
{
    return alert_thread_disk_alert_is_due(am->alerts);
}

bool alertmanager_alerts_exceed_volume(struct alertmanager *am)
{
    return alert_thread_alerts_exceed_volume(am->alerts);
}

bool alertmanager_disk_is_nearly_full(struct alertmanager *am)
{
    return alert_thread_disk_is_nearly_full(am->alerts);
}

bool alertmanager_lacks_gossip_secret(const struct alertmanager *am)
{
    return am->gossip && !gossip_thread_has_extensions(am->gossip);
}

bool alertmanager_is_in_safe_mode(struct alertmanager *am)
{
    return alert_thread_is_in_safe_mode(am->alerts);
}

bool alertmanager_delivery_differs(struct alertmanager *am)
{
    return alert_thread_delivery_differs(am->alerts);
}

bool alertmanager_delivery_agrees(struct alertmanager *am)
{
    return alert_thread_delivery_agrees(am->alerts);
}

uint64_t alertmanager_alerts_rejected(struct alertmanager *am)
{
    return alert_thread_alerts_rejected(am->alerts);
}

struct builtin_failing_receivers alertmanager_failing_receivers(struct alertmanager *am)
{
    return alert_thread_failing_receivers(am->alerts);
}

void alertmanager_quiesce(struct alertmanager *am, int64_t drain_ms)
{
    if (!am || !am->alerts)
        return;

    /* A peer would repeat a cancelled attempt, and it notifies while this replica waits. */
    enum { DRAIN_WITH_PEERS_MS = 21000 };
    if (am->gossip && alertmanager_delivery_agrees(am))
        drain_ms = DRAIN_WITH_PEERS_MS;

    alert_thread_quiesce(am->alerts);
    const mono_ms end = mono_add(clock_mono(), drain_ms);
    while (send_thread_in_flight(am->send) > 0 && mono_before(clock_mono(), end))
        loop_run_once(am->process->loop, IN_FLIGHT_POLL_MS);
}

void alertmanager_stop(struct alertmanager *am)
{
    if (!am)
        return;
    shadow_thread_stop(am->shadow);
    send_thread_stop(am->send);

    /* Peers may request state until this node has left, so the alert thread must still be running.
     */
    gossip_thread_leave(am->gossip);
    if (am->alerts)
        alert_thread_stop(am->alerts);
    event_recorder_stop(am->recorder);
    am->recorder = NULL;

    gossip_thread_free(am->gossip);
    am->gossip = NULL;
}

void alertmanager_free(struct alertmanager *am)
{
    if (!am)
        return;
    send_thread_free(am->send);
    shadow_thread_free(am->shadow);
    alert_thread_free(am->alerts);
    compiled_config_release(am->active);
    compiled_config_release(am->next);
    guarded_free(&am->link_keys);
    mem_free(am);
}

/* ---- route labels ---- */

/* Renders a group's route labels for GET /alerts/groups, using the group's alerts in this view. */
struct labels alertmanager_route_labels(struct arena *arena, const struct dispatch_view *view,
                                        const struct dispatch_group_row *group)
{
    if (group->route->labels.n == 0)
        return (struct labels){ 0 };

    /* Route labels are templates over a notification, so one is built here but never sent. */
    struct compiled_config *compiled = compiled_config_of(view->receivers);
    struct notification *notification = notification_new();
    struct notification_alert *alerts =
        arena_alloc_array(&notification->arena, group->alerts_count, sizeof *alerts);
    for (size_t i = 0; i < group->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[group->alerts[i]];
        alerts[i] =
            (struct notification_alert){ .alert = alert_retain(row->alert),
                                         .ends_at = row->ends_at,
                                         .resolved = !row->stale &&
                                                     wire_time_cmp(row->ends_at, view->now) <= 0 };
    }

    notification->receiver = group->route->receiver;
    notification->group_key = group->key;
    notification->group_labels = group->labels;
    notification->route_labels = group->route->labels;
    notification->alerts = alerts;
    notification->alerts_count = group->alerts_count;
    notification->reason = NOTIFY_REASON_UNKNOWN;
    notification->external_url = view->receivers->external_url;
    notification->now = view->now;

    struct template_renderer *renderer = template_renderer_new(compiled->templates);
    struct labels out =
        render_route_labels(renderer, arena, notification, zones_hook, /*failed=*/NULL, NULL);
    out = labels_copy(arena, out);
    template_renderer_free(renderer);
    notification_release(notification);
    return out;
}
