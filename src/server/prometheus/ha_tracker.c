/* Connects the HA tracker to the receiver, gossip and the state file.
 *
 * Invariants:
 * - Requests consult the tracker under the lock, which is never held during file or network
 *   I/O.
 * - Elections are saved within a second of a change, so a crash loses at most that second. */
#include "server/prometheus/ha_tracker.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/net/addr.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "remote/ha_tracker.h"
#include "server/runtime/gossip_options.h"

#define SAVE_MS        1000
#define LEAVE_MS       5000
#define FILE_BYTES_MAX (16u << 20)

struct ha_service {
    const struct process *process;
    struct buf path;
    struct mutex lock; /* Protects `tracker` and `changed`. Rank 9. */
    struct ha_tracker *tracker;
    bool changed; /* The elections have changed since the last save. */

    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer save_timer, leave_timer;
    bool save_failed; /* The last save failed and must be retried. */

    /* Not open if the Alertmanager component provides gossip or clustering is disabled. */
    struct gossip_service gossip;
    bool authenticated; /* Gossip is authenticated. */
    struct ha_service_stats {
        struct counter rejected, elections;
    } stats;
};

static const struct metric_desc metrics[] = {
    METRIC(COUNTER, struct ha_service_stats, rejected, "tocsin_ha_tracker_rejected_requests_total",
           "Remote write requests not stored because their sender is not the elected replica."),
    METRIC(COUNTER, struct ha_service_stats, elections, "tocsin_ha_tracker_broadcasts_total",
           "Broadcasts to peers of an election or of the elected replica's latest activity."),
};

/* ---- elections ---- */

static bool may_share_state(const struct ha_service *service)
{
    return gossip_may_share_state(service->process, service->authenticated);
}

static void broadcast_updates(struct ha_service *service, struct str updates)
{
    counter_add_shared(&service->stats.elections, 1);
    if (service->gossip.io && may_share_state(service))
        (void)gossip_io_broadcast(service->gossip.io, STR(HA_SERVICE_GOSSIP_KEY), updates,
                                  /*relay=*/false);
    else if (service->process->alerting)
        service->process->alerting->broadcast(service->process->alerting->arg,
                                              STR(HA_SERVICE_GOSSIP_KEY), updates);
}

/* A standby replica gets a success, so that it does not retry. */
static int rejection_status(enum ha_result result)
{
    if (result == HA_REJECT)
        return 202;
    return result == HA_WAIT ? 503 : 400;
}

/* The receiver's election callback. Returns whether to accept the request, and otherwise sets the
 * status and error in *why. */
static bool check_replica(void *arg, struct str cluster, struct str replica, wall_ms now,
                          struct write_rejection *why)
{
    struct ha_service *service = arg;
    struct buf updates = { 0 };
    struct str elected = STR_EMPTY;

    mutex_lock(&service->lock);
    enum ha_result result =
        ha_tracker_check(service->tracker, cluster, replica, now, &elected, &updates);
    service->changed = service->changed || updates.n;

    /* `elected` points into the tracker, so this message is formatted under the lock. */
    if (result == HA_REJECT)
        err_set(&why->text, ERR_CONFLICT,
                "replicas did not match, rejecting sample: replica=%.*s, elected=%.*s",
                STR_ARG(replica), STR_ARG(elected));
    mutex_unlock(&service->lock);

    if (result == HA_TOO_MANY)
        err_set(&why->text, ERR_LIMIT, "too many HA clusters (limit: %lld)",
                (long long)service->process->options->ha.clusters_max);
    if (result == HA_TOO_LONG)
        err_set(&why->text, ERR_LIMIT, "name of HA cluster or replica is longer than %d bytes",
                HA_NAME_BYTES_MAX);
    if (result == HA_WAIT)
        err_set(&why->text, ERR_UNAVAILABLE, "waiting for the elected replica to come back");
    why->status = rejection_status(result);
    if (result != HA_ACCEPT)
        counter_add_shared(&service->stats.rejected, 1);

    if (updates.n)
        broadcast_updates(service, buf_view(&updates));
    buf_deinit(&updates);
    return result == HA_ACCEPT;
}

void ha_service_attach(struct ha_service *service, struct receiver_options *receiver)
{
    static const struct str default_labels[] = { STR_INIT("__replica__"), STR_INIT("replica") };
    const struct options *flags = service->process->options;
    receiver->elect = check_replica;
    receiver->elect_arg = service;

    /* Peers learn of the elected replica's activity late, which can delay a failover. */
    receiver->failover_buffer_ms =
        flags->ha.fill_gap ? flags->ha.failover_timeout_ms + 2 * flags->ha.update_timeout_ms : 0;
    receiver->cluster_label = flags->ha.cluster_label;
    receiver->replica_labels = flags->ha.replica_labels.n
                                   ? flags->ha.replica_labels
                                   : (struct str_list){ default_labels, ARRAY_LEN(default_labels) };
}

void ha_service_receive(struct ha_service *service, struct str bytes)
{
    struct err err = { 0 };
    mutex_lock(&service->lock);
    bool ok = ha_tracker_merge(service->tracker, bytes, clock_wall_ms(), &err);
    service->changed = true;
    mutex_unlock(&service->lock);
    if (!ok)
        log_debug("Failed to decode HA tracker elections from peer", LOG_ERR(&err));
}

/* ---- the file ---- */

static void save_elections(void *arg)
{
    struct ha_service *service = arg;
    struct buf text = { 0 };
    struct err err = { 0 };

    mutex_lock(&service->lock);
    bool changed = service->changed;
    service->changed = false;
    ha_tracker_write(service->tracker, &text);
    mutex_unlock(&service->lock);

    if (changed || service->save_failed) {
        service->save_failed =
            !fs_replace_file(service->process->fs, buf_view(&service->path), buf_view(&text), &err);

        /* Retries are not logged, because they happen every second. */
        if (service->save_failed && changed)
            log_error("Failed to save HA tracker elections", LOG_ERR(&err));
    }
    buf_deinit(&text);
}

static void load_elections(struct ha_service *service)
{
    struct buf text = { 0 };
    struct err err = { 0 };
    if ((!fs_read_file(service->process->fs, buf_view(&service->path), FILE_BYTES_MAX, &text,
                       &err) &&
         err.code != ERR_NOT_FOUND) ||
        !ha_tracker_merge(service->tracker, buf_view(&text), clock_wall_ms(), &err))
        log_warn("Failed to load HA tracker elections, electing replicas again", LOG_ERR(&err));
    buf_deinit(&text);
}

/* ---- standalone gossip ---- */

static void receive_gossip(void *arg, struct str key, struct str bytes, bool full)
{
    (void)full;
    if (str_eq(key, STR(HA_SERVICE_GOSSIP_KEY)) && may_share_state(arg))
        ha_service_receive(arg, bytes);
}

/* Provides an empty state. A full state exchange is unnecessary, because elections are broadcast
 * periodically. */
static void provide_state(void *arg, uint64_t tag, struct gossip_page page)
{
    struct buf nothing = { 0 };
    (void)page;
    gossip_io_provide_state(((struct ha_service *)arg)->gossip.io, tag, &nothing,
                            /*next_cursor=*/0);
}

static void ignore_members(void *arg, const struct peer_view *v)
{
    (void)arg;
    (void)v;
}

static void on_joined(void *arg, const struct err *err)
{
    (void)arg;
    if (err && err->code != ERR_NONE)
        log_error("Failed to join the cluster", LOG_STR("component", STR("ha-tracker")),
                  LOG_ERR(err));
}

static void stop_loop(void *arg)
{
    loop_stop(((struct ha_service *)arg)->loop);
}

/* Joins a gossip cluster that carries only elections, for a server without the Alertmanager
 * component. */
static bool open_gossip(struct ha_service *service, struct err *err)
{
    struct gossip_io_options io = gossip_io_options_default();
    io.meta.hostname = service->process->hostname;
    io.loop = service->loop;
    io.events = (struct gossip_node_events){ .deliver = receive_gossip,
                                             .need_state = provide_state,
                                             .view = ignore_members,
                                             .started = on_joined,
                                             .left = stop_loop,
                                             .arg = service };

    if (!gossip_options_fill(service->process->options, service->process->fs, &io, err) ||
        !gossip_service_open(&service->gossip, service->process, &io, err))
        return err_wrap(err, "unable to initialize gossip mesh");

    struct addr bind;
    const bool is_local = addr_parse(&bind, io.bind) && ip_is_loopback(&bind.ip);
    service->authenticated = io.authenticated;
    if (!may_share_state(service))
        log_warn("The cluster has no secret: HA tracker elections are not shared with peers",
                 LOG_STR("component", STR("ha-tracker")),
                 LOG_STR("see", STR("TOCSIN_CLUSTER_SECRET_KEY_FILE, --cluster.tls-config")));
    else if (!io.authenticated && !is_local)
        log_warn("The cluster has no secret: anyone who can reach its port can change HA tracker "
                 "elections",
                 LOG_STR("component", STR("ha-tracker")), LOG_STR("address", io.bind),
                 LOG_STR("see", STR("TOCSIN_CLUSTER_SECRET_KEY_FILE, --cluster.tls-config")));
    gossip_io_start(service->gossip.io);
    return true;
}

/* ---- lifecycle ---- */

bool ha_service_start(const struct process *process, struct ha_service **out, struct err *err)
{
    struct ha_service *service = MEM_NEW(struct ha_service);
    const struct options *flags = process->options;
    const int64_t jitter_ms =
        flags->ha.update_jitter_ms > 0
            ? (int64_t)(process->seed % (uint64_t)(flags->ha.update_jitter_ms + 1))
            : 0;
    const struct ha_tracker_config config = { .update_ms = flags->ha.update_timeout_ms + jitter_ms,
                                              .failover_ms = flags->ha.failover_timeout_ms,
                                              .clusters_max = flags->ha.clusters_max > 0
                                                                  ? (size_t)flags->ha.clusters_max
                                                                  : SIZE_MAX };

    *out = service;
    service->process = process;
    buf_printf(&service->path, "%.*s/ha_tracker", STR_ARG(flags->tsdb.path));
    mutex_init(&service->lock);
    service->tracker = ha_tracker_new(&config);
    service->loop = loop_new_timed("ha-tracker");
    metric_registry_add(process->registry, metrics, ARRAY_LEN(metrics), &service->stats, NULL,
                        NULL);

    load_elections(service);
    service->save_timer = (struct loop_timer){ .fire = save_elections, .arg = service };
    loop_timer_every(service->loop, &service->save_timer, SAVE_MS);

    /* The tracker needs its own gossip only in a cluster without the Alertmanager component. */
    return (process->alerting || flags->cluster.listen_address.n == 0 ||
            open_gossip(service, err)) &&
           loop_thread_start(&service->thread, "ha-tracker", service->loop, err);
}

static void begin_leave(void *arg)
{
    struct ha_service *service = arg;
    service->leave_timer = (struct loop_timer){ .fire = stop_loop, .arg = service };
    loop_timer_in(service->loop, &service->leave_timer, LEAVE_MS);
    if (!service->gossip.io || !gossip_io_leave(service->gossip.io))
        loop_stop(service->loop);
}

void ha_service_stop(struct ha_service *service)
{
    if (!service)
        return;
    loop_thread_stop_by(&service->thread, begin_leave, service);
    save_elections(service);
    gossip_service_close(&service->gossip);
    loop_free(service->loop);
    ha_tracker_free(service->tracker);
    mutex_deinit(&service->lock);
    buf_deinit(&service->path);
    mem_free(service);
}
