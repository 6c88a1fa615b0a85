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
    struct gossip_thread_options options;
    struct loop *loop;
    struct loop_thread thread;
    struct gossip_service service;
    struct replica_port port;
    struct alert_thread *alerts;
    atomic_bool has_joined;
    bool is_authenticated; /* Peers must authenticate. This is fixed at startup. */
    struct loop_timer leave_timer;
};

bool gossip_thread_has_extensions(const struct gossip_thread *gossip)
{
    return gossip_may_share_state(gossip->process, gossip->is_authenticated);
}

/* Returns false for tocsin's own keys while they would bypass the authentication of the web API.
 * The check applies to each message because the web configuration can change at any time. */
static bool is_permitted(const struct gossip_thread *gossip, struct str key)
{
    return !gossip_key_is_tocsin(key) || gossip_thread_has_extensions(gossip);
}

/* ---- sending ---- */

struct str gossip_thread_name(const struct gossip_thread *gossip)
{
    return gossip_io_name(gossip->service.io);
}

/* If the mailbox is full, the event is dropped like a lost packet. */
void gossip_thread_perform(struct gossip_thread *gossip, const struct replica_effect *effect)
{
    /* A response to a state exchange comes with its buffer, which is passed on without a copy. */
    if (effect->state)
        gossip_io_provide_state(gossip->service.io, effect->gossip.tag, effect->state,
                                effect->gossip.next_cursor);
    else if (is_permitted(gossip, effect->gossip.key))
        (void)gossip_io_submit(gossip->service.io, &effect->gossip);
}

void gossip_thread_send(void *gossip_thread, struct str to, struct str key, struct str bytes)
{
    struct gossip_thread *gossip = gossip_thread;
    if (!is_permitted(gossip, key))
        return;
    if (to.n)
        (void)gossip_io_send(gossip->service.io, to, key, bytes);
    else
        (void)gossip_io_broadcast(gossip->service.io, key, bytes, /*relay=*/false);
}

/* ---- the replica's port, on the gossip thread ---- */

static void post_message(void *arg, struct replica_message *message)
{
    struct gossip_thread *gossip = arg;
    alert_thread_post(gossip->alerts, message);
}

/* Returns true if a message must not reach the replica, because it is forbidden or belongs to
 * another component. */
static bool intercept(void *arg, struct str key, struct str bytes)
{
    struct gossip_thread *gossip = arg;
    if (!is_permitted(gossip, key))
        return true;

    for (size_t i = 0; i < gossip->options.other_keys.n; i++) {
        if (str_eq(key, gossip->options.other_keys.v[i])) {
            gossip->options.other(gossip->options.arg, key, bytes);
            return true;
        }
    }
    return false;
}

static void on_started(void *arg, const struct err *err)
{
    struct gossip_thread *gossip = arg;
    if (!err || err->code == ERR_NONE) {
        atomic_store(&gossip->has_joined, true);
        return;
    }
    log_error("Failed to join the cluster", LOG_STR("component", STR("cluster")), LOG_ERR(err));
    gossip->options.fatal(gossip->options.arg);
}

bool gossip_thread_has_joined(struct gossip_thread *gossip)
{
    return atomic_load(&gossip->has_joined);
}

static void on_left(void *arg)
{
    struct gossip_thread *gossip = arg;
    loop_stop(gossip->loop);
}

static void leave_timed_out(void *arg)
{
    struct gossip_thread *gossip = arg;
    log_warn("Timed out leaving the cluster, shutting down anyway",
             LOG_STR("component", STR("cluster")));
    loop_stop(gossip->loop);
}

/* ---- lifecycle ---- */

/* Logs that the cluster port is unauthenticated. This is a warning if other hosts can reach the
 * port, or if the web API requires authentication. */
static void log_unauthenticated(const struct gossip_thread *gossip)
{
    struct str host, port;
    struct ip ip;
    const char *why;
    bool is_loopback =
        host_port_split(gossip->process->options->cluster.listen_address, &host, &port, &why) &&
        ip_parse(host, &ip) && ip_is_loopback(&ip);

    LOG_AT(!is_loopback || web_access_requires_auth(gossip->process->web) ? LOG_WARN : LOG_INFO,
           gossip_thread_has_extensions(gossip)
               ? "The cluster has no secret: anyone who can reach its port can read "
                 "and change alerts, silences and the notification log"
               : "The cluster has no secret: alerts are not shared with peers, and "
                 "anyone who can reach its port can read and change silences and the "
                 "notification log",
           LOG_STR("component", STR("cluster")),
           LOG_STR("address", gossip->process->options->cluster.listen_address),
           LOG_STR("see", STR("--cluster.tls-config, or TOCSIN_CLUSTER_SECRET_KEY_FILE once all "
                              "members run tocsin")));
}

/* Binds the gossip port and connects its events to the replica's port. */
static bool open_gossip(struct gossip_thread *gossip, struct err *err)
{
    const struct process *process = gossip->process;
    struct gossip_io_options io = gossip_io_options_default();
    io.backlog_bytes_max = process->alerts_bytes_max / 8;
    if (!gossip_options_fill(process->options, process->fs, &io, err))
        return false;

    gossip->is_authenticated = io.authenticated;
    io.meta = (struct gossip_meta){ .tocsin = gossip_thread_has_extensions(gossip),
                                    .hostname = process->hostname,
                                    .capabilities = GOSSIP_CAPABILITIES };
    io.loop = gossip->loop;
    gossip->port = (struct replica_port){ .post = post_message,
                                          .intercept = intercept,
                                          .started = on_started,
                                          .left = on_left,
                                          .arg = gossip };
    io.events = replica_port_events(&gossip->port);

    if (!gossip->is_authenticated)
        log_unauthenticated(gossip);
    if (!gossip_service_open(&gossip->service, process, &io, err))
        return false;

    if (io.tls_server)
        metric_registry_add(process->registry, gossip_io_metrics, gossip_io_metrics_count,
                            &gossip->service.io_stats, NULL, NULL);

    struct str warning = gossip_io_warning(gossip->service.io);
    if (warning.n)
        log_warn("the advertised address may not be reachable by the peers",
                 LOG_STR("component", STR("cluster")), LOG_STR("warning", warning));
    return true;
}

struct gossip_thread *gossip_thread_start(const struct process *process,
                                          const struct gossip_thread_options *options,
                                          struct err *err)
{
    struct gossip_thread *gossip = MEM_NEW(struct gossip_thread);
    gossip->process = process;
    gossip->options = *options;
    gossip->loop = loop_new_monitored("gossip");

    if (open_gossip(gossip, err))
        return gossip;
    gossip_thread_free(gossip);
    return NULL;
}

bool gossip_thread_join(struct gossip_thread *gossip, struct alert_thread *alerts, struct err *err)
{
    gossip->alerts = alerts;
    gossip->port.replica = alert_thread_replica(alerts);
    gossip_io_start(gossip->service.io);
    return loop_thread_start(&gossip->thread, "gossip", gossip->loop, err);
}

void gossip_thread_reload(struct gossip_thread *gossip)
{
    struct err err = { 0 };
    if (gossip->process->options->cluster.secret_key_file.n == 0)
        return;
    struct gossip_keyring *keyring = gossip_options_load_keyring(
        gossip->process->options->cluster.secret_key_file, gossip->process->fs, &err);
    if (!keyring)
        log_error("Failed to reload the cluster key file, keeping the current keys", LOG_ERR(&err));
    else if (!gossip_io_set_keyring(gossip->service.io, keyring))
        gossip_keyring_free(keyring);
}

static void begin_leave(void *arg)
{
    struct gossip_thread *gossip = arg;
    gossip->leave_timer = (struct loop_timer){ .fire = leave_timed_out, .arg = gossip };
    loop_timer_in(gossip->loop, &gossip->leave_timer, LEAVE_MS);
    if (!gossip_io_leave(gossip->service.io))
        loop_stop(gossip->loop);
}

void gossip_thread_leave(struct gossip_thread *gossip)
{
    if (gossip)
        loop_thread_stop_by(&gossip->thread, begin_leave, gossip);
}

void gossip_thread_free(struct gossip_thread *gossip)
{
    if (!gossip)
        return;
    gossip_service_close(&gossip->service);
    loop_free(gossip->loop);
    mem_free(gossip);
}
