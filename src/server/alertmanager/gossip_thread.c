/* Runs the gossip side of the replica (cluster/replica.h) on its own thread. The messages of the
 * replica's port are posted to the alert thread, and its effects return through gossip_io's
 * mailbox. */
#include "server/alertmanager/gossip_thread.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/url/ip.h"
#include "gossip/gossip_io.h"
#include "io/os/loop_thread.h"
#include "server/runtime/gossip_options.h"

#include <stdatomic.h>

#define LEAVE_MS 12000

struct gossip_thread {
    const struct process *process;
    struct gossip_thread_options o;
    struct loop *loop;
    struct loop_thread thread;
    struct gossip_service service;
    struct replica_port port;
    struct alert_thread *alerts;
    atomic_bool started;
    bool closed; /* Peers must authenticate. This is fixed at startup. */
    struct loop_timer leave_timer;
};

bool gossip_thread_has_extensions(const struct gossip_thread *m)
{
    return gossip_may_share_state(m->process, m->closed);
}

/* Returns false for tocsin's own keys while they would bypass the authentication of the web API.
 * The check applies to each message because the web configuration can change at any time. */
static bool is_permitted(const struct gossip_thread *m, struct str key)
{
    return !gossip_key_is_own(key) || gossip_thread_has_extensions(m);
}

/* ---- sending ---- */

struct str gossip_thread_name(const struct gossip_thread *m)
{
    return gossip_io_name(m->service.io);
}

/* If the mailbox is full, the event is dropped like a lost packet. */
void gossip_thread_perform(struct gossip_thread *m, const struct replica_effect *e)
{
    if (e->state)
        gossip_io_provide_state(m->service.io, e->gossip.tag, e->state);
    else if (is_permitted(m, e->gossip.key))
        (void)gossip_io_submit(m->service.io, &e->gossip);
}

void gossip_thread_send(void *gossip_thread, struct str to, struct str key, struct str bytes)
{
    struct gossip_thread *m = gossip_thread;
    if (!is_permitted(m, key))
        return;
    if (to.n)
        (void)gossip_io_send(m->service.io, to, key, bytes);
    else
        (void)gossip_io_broadcast(m->service.io, key, bytes, false);
}

/* ---- the replica's port, on the gossip thread ---- */

static void post_message(void *arg, struct replica_message *message)
{
    struct gossip_thread *m = arg;
    alert_thread_post(m->alerts, message);
}

static bool intercept(void *arg, struct str key, struct str bytes)
{
    struct gossip_thread *m = arg;
    if (!is_permitted(m, key))
        return true;

    for (size_t i = 0; i < m->o.other_keys.n; i++) {
        if (str_eq(key, m->o.other_keys.v[i])) {
            m->o.other(m->o.arg, key, bytes);
            return true;
        }
    }
    return false;
}

static void on_started(void *arg, const struct err *err)
{
    struct gossip_thread *m = arg;
    if (!err || err->code == ERR_NONE) {
        atomic_store(&m->started, true);
        return;
    }
    log_error("Failed to join the cluster", LOG_STR("component", STR("cluster")), LOG_ERR(err));
    m->o.fatal(m->o.arg);
}

bool gossip_thread_has_joined(struct gossip_thread *m)
{
    return atomic_load(&m->started);
}

static void on_left(void *arg)
{
    struct gossip_thread *m = arg;
    loop_stop(m->loop);
}

static void leave_timed_out(void *arg)
{
    struct gossip_thread *m = arg;
    log_warn("Timed out leaving the cluster, shutting down anyway",
             LOG_STR("component", STR("cluster")));
    loop_stop(m->loop);
}

/* ---- lifecycle ---- */

/* Logs that the cluster port is unauthenticated. This is a warning if other hosts can reach the
 * port, or if the web API requires authentication. */
static void log_unauthenticated(const struct gossip_thread *m)
{
    struct str host, port;
    struct ip ip;
    const char *why;
    bool local = host_port_split(m->process->options->cluster_listen_address, &host, &port, &why) &&
                 ip_parse(host, &ip) && ip_is_loopback(&ip);

    LOG_AT(!local || web_access_requires_auth(m->process->web) ? LOG_WARN : LOG_INFO,
           gossip_thread_has_extensions(m)
               ? "The cluster has no secret: anyone who can reach its port can read "
                 "and change alerts, silences and the notification log"
               : "The cluster has no secret: alerts are not shared with peers, and "
                 "anyone who can reach its port can read and change silences and the "
                 "notification log",
           LOG_STR("component", STR("cluster")),
           LOG_STR("address", m->process->options->cluster_listen_address),
           LOG_STR("see", STR("--cluster.secret-key-file, --cluster.tls-config")));
}

static bool open_gossip(struct gossip_thread *m, struct err *err)
{
    const struct process *p = m->process;
    struct gossip_io_options io = gossip_io_options_default();
    io.backlog_bytes_max = p->alerts_bytes_max / 8;
    if (!gossip_options_fill(p->options, p->fs, &io, err))
        return false;

    m->closed = io.authenticated;
    io.meta = (struct gossip_meta){ .tocsin = gossip_thread_has_extensions(m),
                                    .hostname = p->hostname,
                                    .capabilities = GOSSIP_CAPABILITIES };
    io.loop = m->loop;
    m->port = (struct replica_port){ .post = post_message,
                                     .intercept = intercept,
                                     .started = on_started,
                                     .left = on_left,
                                     .arg = m };
    io.events = replica_port_events(&m->port);

    if (!m->closed)
        log_unauthenticated(m);
    if (!gossip_service_open(&m->service, p, &io, err))
        return false;

    if (io.tls_server)
        metric_registry_add(p->registry, gossip_io_metrics, gossip_io_metrics_count,
                            &m->service.io_stats, NULL, NULL);

    struct str warning = gossip_io_warning(m->service.io);
    if (warning.n)
        log_warn("the advertised address may not be reachable by the peers",
                 LOG_STR("component", STR("cluster")), LOG_STR("warning", warning));
    return true;
}

struct gossip_thread *gossip_thread_start(const struct process *p,
                                          const struct gossip_thread_options *options,
                                          struct err *err)
{
    struct gossip_thread *m = MEM_NEW(struct gossip_thread);
    m->process = p;
    m->o = *options;
    m->loop = loop_new_monitored("gossip");

    if (open_gossip(m, err))
        return m;
    gossip_thread_free(m);
    return NULL;
}

bool gossip_thread_join(struct gossip_thread *m, struct alert_thread *alerts, struct err *err)
{
    m->alerts = alerts;
    m->port.replica = alert_thread_replica(alerts);
    gossip_io_start(m->service.io);
    return loop_thread_start(&m->thread, "gossip", m->loop, err);
}

void gossip_thread_reload(struct gossip_thread *m)
{
    struct err err = { 0 };
    if (m->process->options->cluster_secret_key_file.n == 0)
        return;
    struct gossip_keyring *k =
        gossip_options_load_keyring(m->process->options, m->process->fs, &err);
    if (!k)
        log_error("Failed to reload the cluster key file, keeping the current keys", LOG_ERR(&err));
    else if (!gossip_io_set_keyring(m->service.io, k))
        gossip_keyring_free(k);
}

static void begin_leave(void *arg)
{
    struct gossip_thread *m = arg;
    m->leave_timer = (struct loop_timer){ .fire = leave_timed_out, .arg = m };
    loop_timer_in(m->loop, &m->leave_timer, LEAVE_MS);
    if (!gossip_io_leave(m->service.io))
        loop_stop(m->loop);
}

void gossip_thread_leave(struct gossip_thread *m)
{
    if (m)
        loop_thread_stop_by(&m->thread, begin_leave, m);
}

void gossip_thread_free(struct gossip_thread *m)
{
    if (!m)
        return;
    gossip_service_close(&m->service);
    loop_free(m->loop);
    mem_free(m);
}
