/* Collects the inputs of the built-in alerts and delivers the result. At most one request to the
 * alert thread is in progress. Evaluations pause meanwhile, which loses no fault, because brief ones
 * are detected from counters. */
#include "server/self_monitor.h"

#include "alert/builtin.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "dispatch/route.h"
#include "io/os/clock_io.h"
#include "io/os/periodic_task.h"

#define EVALUATION_INTERVAL_MS 1000

/* The time that is allowed for storing an alert and for a flush that starts late. */
#define FLUSH_MARGIN_MS 5000

struct self_monitor {
    struct self_monitor_options o;
    struct periodic_task task;
    struct builtin_alerts *builtin;
    struct buf replica;

    /* The current evaluation. The alert thread uses these fields while is_sending is set. */
    struct arena arena;
    struct alert_spec specs[BUILTIN_KINDS];
    struct api_op request;
    atomic_bool is_sending, has_failed;
};

/* An alert waits for group_wait if it creates a group, and up to group_interval if it joins one.
 * The routes of other Alertmanagers are unknown. */
static int64_t flush_delay_ms(void *arg, struct labels labels)
{
    const struct self_monitor *m = arg;
    const struct config *c = reload_config(m->o.process->reload);
    struct err err = { 0 };
    struct route_tree *tree =
        c->route ? route_tree_new(c->route, &(struct route_env){ 0 }, &err) : NULL;
    int64_t longest_ms = 0;

    if (tree) {
        uint32_t *matches = mem_alloc_array(route_tree_count(tree), sizeof *matches);
        const size_t n = route_tree_match(tree, labels, matches, route_tree_count(tree));
        for (size_t i = 0; i < n; i++) {
            const struct route *r = route_tree_at(tree, matches[i]);
            if (r->group_wait_ms > longest_ms)
                longest_ms = r->group_wait_ms;
            if (r->group_interval_ms > longest_ms)
                longest_ms = r->group_interval_ms;
        }
        mem_free(matches);
        route_tree_release(tree);
    }

    config_release(c);
    return longest_ms + m->o.process->options->dispatch_start_delay_ns / 1000000 + FLUSH_MARGIN_MS;
}

static struct str describe_config_errors(struct self_monitor *m)
{
    struct err all = { 0 };
    for (enum config_scope component = CONFIG_ALERTMANAGER; component < CONFIG_BOTH; component++) {
        const struct load_result last =
            load_status_get(m->o.process->load_status, component, &m->arena);
        if (last.error.n)
            load_error_add(&all, component, last.error);
    }

    /* Shortening may have split a character. */
    struct buf text = { 0 };
    utf8_append_valid(&text, err_text(&all));
    return arena_str_take(&m->arena, &text);
}

static struct builtin_inputs collect_inputs(struct self_monitor *m)
{
    struct builtin_inputs in = { .config_error = describe_config_errors(m) };
    if (m->o.alerts) {
        in.alerts_rejected = alertmanager_alerts_rejected(m->o.alerts);
        in.storage_nearly_full = alertmanager_disk_is_nearly_full(m->o.alerts);
    }

    if (m->o.supervisor) {
        const struct supervisor_status status = supervisor_status(m->o.supervisor, &m->arena);
        in.metrics_ready = status.state == METRICS_PROCESS_READY;
        in.metrics = status.conditions;
        in.unready_ms = in.metrics_ready ? 0 : clock_mono().ms - status.since.ms;
        in.failures = status.failures_total;
        in.last_failure = status.last_failure;
    } else if (m->o.prometheus) {
        in.metrics_ready = true;
        in.metrics = prometheus_get_conditions(m->o.prometheus, &m->arena);
    }
    return in;
}

/* Runs on any thread. */
static void request_done(struct api_op *op)
{
    struct self_monitor *m = op->user;
    atomic_store(&m->has_failed, !op->ok);
    atomic_store(&m->is_sending, false);
}

/* Submits the first n alerts as those of this replica. */
static void submit(struct self_monitor *m, struct wire_time now, size_t n)
{
    for (size_t i = 0; i < n; i++)
        m->specs[i].group = ALERT_GROUP_BUILTIN;

    m->request = (struct api_op){ .type = API_PUT_ALERTS,
                                  .done = request_done,
                                  .user = m,
                                  .arena = &m->arena,
                                  .now = now,
                                  .specs = m->specs,
                                  .specs_count = n };
    atomic_store(&m->is_sending, true);
    alertmanager_submit(m->o.alerts, &m->request);
}

static int64_t evaluate(void *arg)
{
    struct self_monitor *m = arg;
    if (atomic_load(&m->is_sending) || runtime_is_quitting(m->o.runtime))
        return EVALUATION_INTERVAL_MS;
    if (atomic_exchange(&m->has_failed, false))
        builtin_alerts_retry(m->builtin);

    arena_reset(&m->arena);
    const struct builtin_inputs inputs = collect_inputs(m);
    const struct wire_time now = clock_wall();
    const size_t n =
        builtin_alerts_evaluate(m->builtin, clock_mono(), now, &inputs, &m->arena, m->specs);

    if (n && m->o.alerts)
        submit(m, now, n);
    else if (n)
        prometheus_send_alerts(m->o.prometheus, m->specs, n);
    return EVALUATION_INTERVAL_MS;
}

bool self_monitor_start(const struct self_monitor_options *options, struct self_monitor **out,
                        struct err *err)
{
    const struct process *p = options->process;
    struct self_monitor *m = *out = MEM_NEW(struct self_monitor);
    m->o = *options;
    arena_init(&m->arena, ARENA_NO_LIMIT);

    /* A generated peer name would mean nothing to an operator. */
    utf8_append_valid(&m->replica, p->options->cluster_peer_name.n ? p->options->cluster_peer_name
                                                                   : p->hostname);
    m->builtin = builtin_alerts_new(
        &(struct builtin_options){ .replica = buf_view(&m->replica),
                                   .external_url = p->external_url,
                                   .has_query_page = options->supervisor || options->prometheus,
                                   .keep_firing_ms = p->options->builtin_keep_firing_ms,
                                   .flush_delay_ms = flush_delay_ms,
                                   .arg = m });

    return periodic_task_start(&m->task, "self-monitor", evaluate, m, err);
}

void self_monitor_stop(struct self_monitor *m)
{
    if (m)
        periodic_task_stop(&m->task);
}

void self_monitor_free(struct self_monitor *m)
{
    if (!m)
        return;
    builtin_alerts_free(m->builtin);
    buf_deinit(&m->replica);
    arena_deinit(&m->arena);
    mem_free(m);
}
