/* Collects the inputs of the built-in alerts and delivers the result. At most one request to the
 * alert thread is in progress. Evaluations pause meanwhile, which loses no fault, because brief
 * ones are detected from counters. */
#include "server/self_monitor.h"

#include "alert/builtin.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "config/alertmanager/alertmanager_config.h"
#include "dispatch/route.h"
#include "io/os/clock_io.h"
#include "io/os/periodic_task.h"
#include "server/certificate_watch.h"
#include "server/runtime/gossip_options.h"
#include "server/secret_watch.h"

#define EVALUATION_INTERVAL_MS 1000

/* The time that is allowed for storing an alert and for a flush that starts late. */
#define FLUSH_MARGIN_MS 5000

struct self_monitor {
    struct self_monitor_options options;
    struct periodic_task task;
    struct builtin_alerts *builtin;
    struct secret_watch *secrets;           /* NULL if unreadable secrets are not reported. */
    struct certificate_watch *certificates; /* NULL if only losses are reported. */
    struct buf replica;
    uint64_t checked_loads; /* The loads whose secret files the last evaluation covers. */

    /* The current evaluation. The alert thread uses these fields while is_sending is set. */
    struct arena arena;
    struct alert_spec specs[BUILTIN_ALERTS_MAX];
    struct api_op request;
    atomic_bool is_sending, has_failed;
};

/* An alert waits for group_wait if it creates a group, and up to group_interval if it joins one.
 * The routes of other Alertmanagers are unknown. */
static int64_t flush_delay_ms(void *arg, struct labels labels)
{
    const struct self_monitor *monitor = arg;
    const struct config *config = reload_config(monitor->options.process->reload);
    struct err err = { 0 };
    struct route_tree *tree =
        config->alertmanager->route
            ? route_tree_new(config->alertmanager->route, &(struct route_env){ 0 }, &err)
            : NULL;
    int64_t longest_ms = 0;

    if (tree) {
        uint32_t *matches = mem_alloc_array(route_tree_count(tree), sizeof *matches);
        const size_t n = route_tree_match(tree, labels, matches, route_tree_count(tree));
        for (size_t i = 0; i < n; i++) {
            const struct route *route = route_tree_at(tree, matches[i]);
            longest_ms =
                max_i64(longest_ms, max_i64(route->group_wait_ms, route->group_interval_ms));
        }
        mem_free(matches);
        route_tree_release(tree);
    }

    config_release(config);
    return longest_ms +
           monitor->options.process->options->alerting.dispatch_start_delay_ns / 1000000 +
           FLUSH_MARGIN_MS;
}

static struct str describe_config_errors(struct self_monitor *monitor)
{
    struct err all = { 0 };
    for (enum load_part part = 0; part < LOAD_PARTS; part++) {
        const struct load_result last =
            load_status_get(monitor->options.process->load_status, part, &monitor->arena);
        if (last.error.n)
            load_error_add(&all, part, last.error);
    }

    /* Shortening may have split a character. */
    struct buf text = { 0 };
    utf8_append_valid(&text, err_text(&all));
    if (monitor->secrets)
        monitor->checked_loads = secret_watch_describe(monitor->secrets, &text);
    return arena_str_take(&monitor->arena, &text);
}

/* Without a secret, gossip does not name the replicas, which looks like a complete copy. */
static bool copy_lacks_gossip_secret(const struct self_monitor *monitor)
{
    const struct options *flags = monitor->options.process->options;
    return flags->query.replica_labels.n > 0 && gossip_options_have_peers(flags) &&
           alertmanager_lacks_gossip_secret(monitor->options.alerts);
}

static struct builtin_inputs collect_inputs(struct self_monitor *monitor)
{
    struct builtin_inputs inputs = { 0 };
    if (monitor->options.alerts) {
        inputs.storage_not_writable = alertmanager_disk_alert_is_due(monitor->options.alerts);
        inputs.alerts_rejected = alertmanager_alerts_rejected(monitor->options.alerts) +
                                 counter_get(monitor->options.posts_rejected);
        inputs.failing = alertmanager_failing_receivers(monitor->options.alerts);
    }
    if (monitor->options.reports_only_losses) {
        /* Nothing is lost at an integration to which a peer can send. */
        for (size_t i = 0; i < inputs.failing.n; i++)
            inputs.failing.v[i].failing_integrations = 0;
        return inputs;
    }

    inputs.config_error = describe_config_errors(monitor);
    inputs.expiring_certificates =
        certificate_watch_describe(monitor->certificates, &monitor->arena);
    if (monitor->options.alerts) {
        inputs.sender_failure = sender_pool_take_failure(
            alertmanager_senders(monitor->options.alerts), &monitor->arena);
        inputs.rejections = sender_pool_take_rejections(
            alertmanager_senders(monitor->options.alerts), &monitor->arena);
        inputs.delivery_differs = alertmanager_delivery_differs(monitor->options.alerts);
        inputs.delivery_agrees = alertmanager_delivery_agrees(monitor->options.alerts);
        inputs.safe_mode = alertmanager_is_in_safe_mode(monitor->options.alerts);
        inputs.storage_nearly_full = alertmanager_disk_is_nearly_full(monitor->options.alerts);
        inputs.alerts_exceed_volume = alertmanager_alerts_exceed_volume(monitor->options.alerts);
    }

    if (monitor->options.supervisor) {
        const struct supervisor_status status =
            supervisor_status(monitor->options.supervisor, &monitor->arena);
        inputs.metrics_ready = status.state == METRICS_PROCESS_READY;
        inputs.metrics = status.conditions;
        inputs.unready_ms = inputs.metrics_ready ? 0 : clock_mono().ms - status.since.ms;
        inputs.failures = status.failures_total;
        inputs.last_failure = status.last_failure;
        if (copy_lacks_gossip_secret(monitor))
            inputs.metrics.text[BUILTIN_SAMPLE_COPY_FAILING] = STR(
                "This replica cannot copy samples, because it requires authentication and gossip "
                "has none. Set --cluster.secret-key-file, and do not delete another disk.");
    } else if (monitor->options.prometheus) {
        inputs.metrics_ready = true;
        inputs.metrics = prometheus_get_conditions(monitor->options.prometheus, &monitor->arena);
    }
    return inputs;
}

/* Runs on any thread. */
static void request_done(struct api_op *op)
{
    struct self_monitor *monitor = op->user;
    atomic_store(&monitor->has_failed, !op->ok);
    atomic_store(&monitor->is_sending, false);
}

/* Submits the first n alerts as those of this replica. */
static void submit(struct self_monitor *monitor, struct wire_time now, size_t n)
{
    for (size_t i = 0; i < n; i++)
        monitor->specs[i].group = ALERT_GROUP_BUILTIN;

    monitor->request = (struct api_op){ .type = API_PUT_ALERTS,
                                        .done = request_done,
                                        .user = monitor,
                                        .arena = &monitor->arena,
                                        .now = now,
                                        .put_alerts.specs = monitor->specs,
                                        .put_alerts.specs_count = n };
    atomic_store(&monitor->is_sending, true);
    alertmanager_submit(monitor->options.alerts, &monitor->request);
}

/* Must be called only when the alerts of the last evaluation are stored. */
static void publish_checked_loads(struct self_monitor *monitor)
{
    if (monitor->secrets)
        load_status_set_checked(monitor->options.process->load_status, monitor->checked_loads);
}

static int64_t evaluate(void *arg)
{
    struct self_monitor *monitor = arg;
    if (atomic_load(&monitor->is_sending) || runtime_is_quitting(monitor->options.runtime))
        return EVALUATION_INTERVAL_MS;
    if (atomic_exchange(&monitor->has_failed, false))
        builtin_alerts_retry(monitor->builtin);
    else
        publish_checked_loads(monitor);

    arena_reset(&monitor->arena);
    const struct builtin_inputs inputs = collect_inputs(monitor);
    const struct wire_time now = clock_wall();
    const size_t alerts_count = builtin_alerts_evaluate(monitor->builtin, clock_mono(), now,
                                                        &inputs, &monitor->arena, monitor->specs);

    if (alerts_count && monitor->options.alerts)
        submit(monitor, now, alerts_count);
    else if (alerts_count)
        prometheus_send_alerts(monitor->options.prometheus, monitor->specs, alerts_count);
    else
        publish_checked_loads(monitor);
    return EVALUATION_INTERVAL_MS;
}

bool self_monitor_start(const struct self_monitor_options *options, struct self_monitor **out,
                        struct err *err)
{
    const struct process *process = options->process;
    struct self_monitor *monitor = MEM_NEW(struct self_monitor);
    *out = monitor;
    monitor->options = *options;
    arena_init(&monitor->arena, ARENA_NO_LIMIT);

    /* A generated peer name would mean nothing to an operator. */
    utf8_append_valid(&monitor->replica, process->options->cluster.peer_name.n
                                             ? process->options->cluster.peer_name
                                             : process->hostname);
    monitor->builtin = builtin_alerts_new(&(struct builtin_options){
        .replica = buf_view(&monitor->replica),
        .external_url = process->external_url,
        .has_query_page = options->supervisor || options->prometheus,
        .has_metrics = options->supervisor || options->prometheus,
        .resolves_restored = options->alerts != NULL,
        .keep_firing_ms = process->options->alerting.builtin_keep_firing_ms,
        .flush_delay_ms = flush_delay_ms,
        .arg = monitor });

    if (options->alerts && !options->reports_only_losses &&
        !secret_watch_start(process, &monitor->secrets, err))
        return false;
    publish_checked_loads(monitor);
    if (!options->reports_only_losses &&
        !certificate_watch_start(process->options, &monitor->certificates, err))
        return false;
    return periodic_task_start(&monitor->task, "self-monitor", evaluate, monitor, err);
}

void self_monitor_stop(struct self_monitor *monitor)
{
    if (!monitor)
        return;
    periodic_task_stop(&monitor->task);
    secret_watch_free(monitor->secrets);
    monitor->secrets = NULL;
    certificate_watch_free(monitor->certificates);
    monitor->certificates = NULL;
}

void self_monitor_free(struct self_monitor *monitor)
{
    if (!monitor)
        return;
    builtin_alerts_free(monitor->builtin);
    buf_deinit(&monitor->replica);
    arena_deinit(&monitor->arena);
    mem_free(monitor);
}
