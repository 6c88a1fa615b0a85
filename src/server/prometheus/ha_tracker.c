/* Connects the HA tracker to the receiver, gossip and the state file.
 *
 * Invariants:
 * - HT1: Requests consult the tracker under the lock, which is never held during file or network
 *   I/O.
 * - HT2: Elections are saved within a second of a change, so a crash loses at most that second. */
#include "server/prometheus/ha_tracker.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/net/addr.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "longterm/remote/ha_tracker.h"
#include "server/runtime/gossip_options.h"

#define SAVE_MS        1000
#define LEAVE_MS       5000
#define FILE_BYTES_MAX (16u << 20)

struct ha_service {
    const struct process *process;
    struct buf path;
    struct mutex lock; /* Protects `tracker` and `changed`. Lock rank 1. */
    struct ha_tracker *tracker;
    bool changed; /* The elections have changed since the last save. */

    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer save, leave;

    /* Not open if the Alertmanager component provides gossip or clustering is disabled. */
    struct gossip_service gossip;
    bool authenticated; /* Gossip is authenticated. */
    struct ha_service_stats {
        struct counter rejected, elections;
    } counts;
};

static const struct metric_desc metrics[] = {
    METRIC(COUNTER, struct ha_service_stats, rejected, "tocsin_ha_tracker_rejected_requests_total",
           "Remote write requests not stored because their sender is not the elected replica."),
    METRIC(COUNTER, struct ha_service_stats, elections, "tocsin_ha_tracker_broadcasts_total",
           "Broadcasts to peers of an election or of the elected replica's latest activity."),
};

/* ---- elections ---- */

static bool may_share_state(const struct ha_service *h)
{
    return gossip_may_share_state(h->process, h->authenticated);
}

static void broadcast_updates(struct ha_service *h, struct str updates)
{
    counter_add_shared(&h->counts.elections, 1);
    if (h->gossip.io && may_share_state(h))
        (void)gossip_io_broadcast(h->gossip.io, STR(HA_SERVICE_GOSSIP_KEY), updates, false);
    else if (h->process->alerting)
        h->process->alerting->broadcast(h->process->alerting->arg, STR(HA_SERVICE_GOSSIP_KEY),
                                        updates);
}

/* The receiver's election callback. Returns whether to accept the request, and otherwise sets the
 * status and error in *why. */
static bool check_replica(void *arg, struct str cluster, struct str replica, wall_ms now,
                          struct write_rejection *why)
{
    struct ha_service *h = arg;
    struct buf updates = { 0 };
    struct str elected = STR_EMPTY;

    mutex_lock(&h->lock);
    enum ha_result result = ha_tracker_check(h->tracker, cluster, replica, now, &elected, &updates);
    h->changed = h->changed || updates.n;
    if (result == HA_REJECT)
        err_set(&why->text, ERR_CONFLICT,
                "replicas did not match, rejecting sample: replica=%.*s, elected=%.*s",
                STR_ARG(replica), STR_ARG(elected));
    mutex_unlock(&h->lock);

    if (result == HA_TOO_MANY)
        err_set(&why->text, ERR_LIMIT, "too many HA clusters (limit: %lld)",
                (long long)h->process->options->ha_clusters_max);
    if (result == HA_TOO_LONG)
        err_set(&why->text, ERR_LIMIT, "name of HA cluster or replica is longer than %d bytes",
                HA_NAME_BYTES_MAX);
    if (result == HA_WAIT)
        err_set(&why->text, ERR_UNAVAILABLE, "waiting for the elected replica to come back");
    why->status = result == HA_REJECT ? 202 : result == HA_WAIT ? 503 : 400;
    if (result != HA_ACCEPT)
        counter_add_shared(&h->counts.rejected, 1);

    if (updates.n)
        broadcast_updates(h, buf_view(&updates));
    buf_deinit(&updates);
    return result == HA_ACCEPT;
}

void ha_service_attach(struct ha_service *h, struct receiver_options *r)
{
    static const struct str default_labels[] = { STR_INIT("__replica__"), STR_INIT("replica") };
    const struct options *o = h->process->options;
    r->elect = check_replica;
    r->elect_arg = h;
    r->failover_buffer_ms =
        o->ha_fill_gap ? o->ha_failover_timeout_ms + 2 * o->ha_update_timeout_ms : 0;
    r->cluster_label = o->ha_cluster_label;
    r->replica_labels = o->ha_replica_labels.n
                            ? o->ha_replica_labels
                            : (struct str_list){ default_labels, ARRAY_LEN(default_labels) };
}

void ha_service_receive(struct ha_service *h, struct str bytes)
{
    struct err err = { 0 };
    mutex_lock(&h->lock);
    bool ok = ha_tracker_merge(h->tracker, bytes, clock_wall_ms(), &err);
    h->changed = true;
    mutex_unlock(&h->lock);
    if (!ok)
        log_debug("Failed to decode HA tracker elections from peer", LOG_ERR(&err));
}

/* ---- the file ---- */

static void save(void *arg)
{
    struct ha_service *h = arg;
    struct buf text = { 0 };
    struct err err = { 0 };

    mutex_lock(&h->lock);
    bool changed = h->changed;
    h->changed = false;
    ha_tracker_write(h->tracker, &text);
    mutex_unlock(&h->lock);

    if (changed && !fs_replace_file(h->process->fs, buf_view(&h->path), buf_view(&text), &err))
        log_error("Failed to save HA tracker elections", LOG_ERR(&err));
    buf_deinit(&text);
}

static void load(struct ha_service *h)
{
    struct buf text = { 0 };
    struct err err = { 0 };
    if ((!fs_read_file(h->process->fs, buf_view(&h->path), FILE_BYTES_MAX, &text, &err) &&
         err.code != ERR_NOT_FOUND) ||
        !ha_tracker_merge(h->tracker, buf_view(&text), clock_wall_ms(), &err))
        log_warn("Failed to load HA tracker elections, electing replicas again", LOG_ERR(&err));
    buf_deinit(&text);
}

/* ---- standalone gossip ---- */

static void deliver(void *arg, struct str key, struct str bytes, bool full)
{
    (void)full;
    if (str_eq(key, STR(HA_SERVICE_GOSSIP_KEY)) && may_share_state(arg))
        ha_service_receive(arg, bytes);
}

/* Provides an empty state. A full state exchange is unnecessary, because elections are broadcast
 * periodically. */
static void need_state(void *arg, uint64_t tag, bool own)
{
    struct buf nothing = { 0 };
    (void)own;
    gossip_io_provide_state(((struct ha_service *)arg)->gossip.io, tag, &nothing);
}

static void view(void *arg, const struct peer_view *v)
{
    (void)arg;
    (void)v;
}

static void started(void *arg, const struct err *err)
{
    (void)arg;
    if (err && err->code != ERR_NONE)
        log_error("Failed to join the cluster", LOG_STR("component", STR("ha-tracker")),
                  LOG_ERR(err));
}

static void left(void *arg)
{
    loop_stop(((struct ha_service *)arg)->loop);
}

static bool open_gossip(struct ha_service *h, struct err *err)
{
    struct gossip_io_options io = gossip_io_options_default();
    io.meta.hostname = h->process->hostname;
    io.loop = h->loop;
    io.events = (struct gossip_node_events){ .deliver = deliver,
                                             .need_state = need_state,
                                             .view = view,
                                             .started = started,
                                             .left = left,
                                             .arg = h };

    if (!gossip_options_fill(h->process->options, h->process->fs, &io, err) ||
        !gossip_service_open(&h->gossip, h->process, &io, err))
        return err_wrap(err, "unable to initialize gossip mesh");

    struct addr bind;
    const bool is_local = addr_parse(&bind, io.bind) && ip_is_loopback(&bind.ip);
    h->authenticated = io.authenticated;
    if (!may_share_state(h))
        log_warn("The cluster has no secret: HA tracker elections are not shared with peers",
                 LOG_STR("component", STR("ha-tracker")),
                 LOG_STR("see", STR("--cluster.secret-key-file, --cluster.tls-config")));
    else if (!io.authenticated && !is_local)
        log_warn("The cluster has no secret: anyone who can reach its port can change HA tracker "
                 "elections",
                 LOG_STR("component", STR("ha-tracker")), LOG_STR("address", io.bind),
                 LOG_STR("see", STR("--cluster.secret-key-file, --cluster.tls-config")));
    gossip_io_start(h->gossip.io);
    return true;
}

/* ---- lifecycle ---- */

bool ha_service_start(const struct process *p, struct ha_service **out, struct err *err)
{
    struct ha_service *h = MEM_NEW(struct ha_service);
    const struct options *f = p->options;
    const int64_t jitter = f->ha_update_jitter_ms > 0
                               ? (int64_t)(p->seed % (uint64_t)(f->ha_update_jitter_ms + 1))
                               : 0;
    const struct ha_tracker_config config = { .update_ms = f->ha_update_timeout_ms + jitter,
                                              .failover_ms = f->ha_failover_timeout_ms,
                                              .clusters_max = f->ha_clusters_max > 0
                                                                  ? (size_t)f->ha_clusters_max
                                                                  : SIZE_MAX };

    *out = h;
    h->process = p;
    buf_printf(&h->path, "%.*s/ha_tracker", STR_ARG(f->tsdb_path));
    mutex_init(&h->lock);
    h->tracker = ha_tracker_new(&config);
    h->loop = loop_new_timed("ha-tracker");
    metric_registry_add(p->registry, metrics, ARRAY_LEN(metrics), &h->counts, NULL, NULL);

    load(h);
    h->save = (struct loop_timer){ .fire = save, .arg = h };
    loop_timer_every(h->loop, &h->save, SAVE_MS);
    return (p->alerting || f->cluster_listen_address.n == 0 || open_gossip(h, err)) &&
           loop_thread_start(&h->thread, "ha-tracker", h->loop, err);
}

static void end(void *arg)
{
    struct ha_service *h = arg;
    h->leave = (struct loop_timer){ .fire = left, .arg = h };
    loop_timer_in(h->loop, &h->leave, LEAVE_MS);
    if (!h->gossip.io || !gossip_io_leave(h->gossip.io))
        loop_stop(h->loop);
}

void ha_service_stop(struct ha_service *h)
{
    if (!h)
        return;
    loop_thread_stop_by(&h->thread, end, h);
    save(h);
    gossip_service_close(&h->gossip);
    loop_free(h->loop);
    ha_tracker_free(h->tracker);
    mutex_deinit(&h->lock);
    buf_deinit(&h->path);
    mem_free(h);
}
