/* HT1  Requests ask under the lock, which is never held while a file or a peer is spoken to.
 * HT2  Elections are saved a second after they changed: a killed process knows at most that second less. */
#include "server/prometheus/ha_tracker.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "longterm/remote/ha_tracker.h"
#include "server/gossip/gossip_options.h"

#define SAVE_MS        1000
#define LEAVE_MS       5000
#define FILE_BYTES_MAX (16u << 20)

struct ha_tracking {
    const struct process *process;
    struct buf path;
    struct lock lock; /* guards tracker and changed. Rank: 1 */
    struct ha_tracker *tracker;
    bool changed; /* since it was saved */

    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer save, leave;
    struct mesh mesh; /* not open if the alert half has one, or there is none */
    bool closed;      /* it has a secret */
    struct ha_tracking_stats {
        struct counter refused, elections;
    } counts;
};

static const struct metric_desc metrics[] = {
    METRIC(COUNTER, struct ha_tracking_stats, refused, "tocsin_ha_tracker_refused_requests_total",
           "Remote write requests not stored because their sender is not the elected replica."),
    METRIC(COUNTER, struct ha_tracking_stats, elections, "tocsin_ha_tracker_told_total",
           "Broadcasts to peers of an election or of the elected replica's latest activity."),
};

/* ---- elections ---- */

static bool shares(const struct ha_tracking *h)
{
    return mesh_shares(h->process, h->closed);
}

static void tell(struct ha_tracking *h, struct str news)
{
    counter_add_shared(&h->counts.elections, 1);
    if (h->mesh.io && shares(h))
        (void)gossip_io_broadcast(h->mesh.io, STR(HA_TRACKING_MESH_KEY), news, false);
    else if (h->process->alerts.tell)
        h->process->alerts.tell(h->process->alerts.arg, STR(HA_TRACKING_MESH_KEY), news);
}

static bool ask(void *arg, struct str cluster, struct str replica, wall_ms now,
                struct write_verdict *why)
{
    struct ha_tracking *h = arg;
    struct buf news = { 0 };
    struct str elected = STR_EMPTY;
    lock_take(&h->lock);
    enum ha_verdict verdict = ha_tracker_ask(h->tracker, cluster, replica, now, &elected, &news);
    h->changed = h->changed || news.n;
    if (verdict == HA_REFUSE)
        err_set(&why->text, ERR_CONFLICT,
                "replicas did not match, rejecting sample: replica=%.*s, elected=%.*s",
                STR_ARG(replica), STR_ARG(elected));
    lock_give(&h->lock);
    if (verdict == HA_TOO_MANY)
        err_set(&why->text, ERR_LIMIT, "too many HA clusters (limit: %lld)",
                (long long)h->process->options->ha_clusters_max);
    if (verdict == HA_TOO_LONG)
        err_set(&why->text, ERR_LIMIT, "name of HA cluster or replica is longer than %d bytes",
                HA_NAME_BYTES_MAX);
    if (verdict == HA_WAIT)
        err_set(&why->text, ERR_UNAVAILABLE, "waiting for the elected replica to come back");
    why->status = verdict == HA_REFUSE ? 202 : verdict == HA_WAIT ? 503 : 400;
    if (verdict != HA_TAKE)
        counter_add_shared(&h->counts.refused, 1);
    if (news.n)
        tell(h, buf_view(&news));
    buf_deinit(&news);
    return verdict == HA_TAKE;
}

void ha_tracking_join(struct ha_tracking *h, struct receiver_options *r)
{
    static const struct str usual[] = { STR_INIT("__replica__"), STR_INIT("replica") };
    const struct options *o = h->process->options;
    r->elect = ask;
    r->elect_arg = h;
    r->refused_keep_ms =
        o->ha_fill_gap ? o->ha_failover_timeout_ms + 2 * o->ha_update_timeout_ms : 0;
    r->cluster_label = o->ha_cluster_label;
    r->replica_labels = o->ha_replica_labels.n ? o->ha_replica_labels
                                               : (struct str_list){ usual, ARRAY_LEN(usual) };
}

void ha_tracking_heard(struct ha_tracking *h, struct str bytes)
{
    struct err err = { 0 };
    lock_take(&h->lock);
    bool ok = ha_tracker_merge(h->tracker, bytes, clock_wall_ms(), &err);
    h->changed = true;
    lock_give(&h->lock);
    if (!ok)
        log_debug("What a peer says cannot be read", LOG_ERR(&err));
}

/* ---- the file ---- */

static void save(void *arg)
{
    struct ha_tracking *h = arg;
    struct buf text = { 0 };
    struct err err = { 0 };
    lock_take(&h->lock);
    bool changed = h->changed;
    h->changed = false;
    ha_tracker_write(h->tracker, &text);
    lock_give(&h->lock);
    if (changed && !fs_replace_file(h->process->fs, buf_view(&h->path), buf_view(&text), &err))
        log_error("The HA tracker's elections cannot be kept", LOG_ERR(&err));
    buf_deinit(&text);
}

static void load(struct ha_tracking *h)
{
    struct buf text = { 0 };
    struct err err = { 0 };
    if ((!fs_read_file(h->process->fs, buf_view(&h->path), FILE_BYTES_MAX, &text, &err) &&
         err.code != ERR_NOT_FOUND) ||
        !ha_tracker_merge(h->tracker, buf_view(&text), clock_wall_ms(), &err))
        log_warn("The HA tracker's file is damaged: replicas are elected anew", LOG_ERR(&err));
    buf_deinit(&text);
}

/* ---- a mesh of its own ---- */

static void deliver(void *arg, struct str key, struct str bytes, bool full)
{
    (void)full;
    if (str_eq(key, STR(HA_TRACKING_MESH_KEY)) && shares(arg))
        ha_tracking_heard(arg, bytes);
}

/* Elections are told again and again: a state of its own is not needed. */
static void need_state(void *arg, uint64_t tag, bool own)
{
    struct buf nothing = { 0 };
    (void)own;
    gossip_io_state_take(((struct ha_tracking *)arg)->mesh.io, tag, &nothing);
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
        log_error("unable to join gossip mesh", LOG_STR("component", STR("ha-tracker")),
                  LOG_ERR(err));
}

static void left(void *arg)
{
    loop_stop(((struct ha_tracking *)arg)->loop);
}

static bool open_mesh(struct ha_tracking *h, struct err *err)
{
    struct gossip_io_options io = gossip_io_options_default();
    io.loop = h->loop;
    io.events = (struct gossip_io_events){ .deliver = deliver,
                                           .need_state = need_state,
                                           .view = view,
                                           .started = started,
                                           .left = left,
                                           .arg = h };
    if (!mesh_options_fill(h->process->options, h->process->fs, &io, err) ||
        !mesh_open(&h->mesh, h->process, &io, err))
        return err_wrap(err, "unable to initialize gossip mesh");
    h->closed = io.closed;
    if (!shares(h))
        log_warn("The cluster has no secret: elections are neither told nor heard",
                 LOG_STR("component", STR("ha-tracker")),
                 LOG_STR("see", STR("--cluster.secret-key-file, --cluster.tls-config")));
    gossip_io_start(h->mesh.io);
    return true;
}

/* ---- life ---- */

bool ha_tracking_start(const struct process *p, struct ha_tracking **out, struct err *err)
{
    struct ha_tracking *h = MEM_NEW(struct ha_tracking);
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
    lock_init(&h->lock);
    h->tracker = ha_tracker_new(&config);
    h->loop = loop_new_timed("ha-tracker");
    metric_registry_add(p->registry, metrics, ARRAY_LEN(metrics), &h->counts, NULL, NULL);
    load(h);
    h->save = (struct loop_timer){ .fire = save, .arg = h };
    loop_timer_every(h->loop, &h->save, SAVE_MS);
    return (p->alerts.tell || f->cluster_listen_address.n == 0 || open_mesh(h, err)) &&
           loop_thread_start(&h->thread, "ha-tracker", h->loop, err);
}

static void end(void *arg)
{
    struct ha_tracking *h = arg;
    h->leave = (struct loop_timer){ .fire = left, .arg = h };
    loop_timer_in(h->loop, &h->leave, LEAVE_MS);
    if (!h->mesh.io || !gossip_io_leave(h->mesh.io))
        loop_stop(h->loop);
}

void ha_tracking_stop(struct ha_tracking *h)
{
    if (!h)
        return;
    loop_thread_stop_by(&h->thread, end, h);
    save(h);
    mesh_close(&h->mesh);
    loop_free(h->loop);
    ha_tracker_free(h->tracker);
    lock_deinit(&h->lock);
    buf_deinit(&h->path);
    mem_free(h);
}
