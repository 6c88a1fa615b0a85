/* Translates the --cluster.* flags into gossip options, for all components that use gossip, and
 * reloads changed TLS files. */
#include "server/gossip/gossip_options.h"

#include "base/fs.h"
#include "base/log.h"
#include "io/http/web_config.h"
#include "io/net/tls.h"
#include "io/net/web_tls.h"

#define KEY_FILE_BYTES_MAX (64 * 1024)

static bool load_tls(struct str path, struct fs *fs, struct gossip_io_options *io, struct err *err)
{
    struct arena arena;
    struct buf text = { 0 };
    struct cluster_tls_config c = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);

    bool ok = fs_read_file(fs, path, KEY_FILE_BYTES_MAX, &text, err) &&
              cluster_tls_config_parse(&arena, buf_view(&text), fs_dir_of(path), NULL, &c, err);
    ok = ok && (io->tls_server = web_tls_load(fs, &c.server, err)) != NULL &&
         (io->tls_client = tls_client_load(&c.client, fs, err)) != NULL;
    io->authenticated = ok && c.server.client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY;

    buf_deinit(&text);
    arena_deinit(&arena);
    return ok;
}

struct gossip_keyring *gossip_options_load_keyring(const struct options *o, struct fs *fs,
                                                   struct err *err)
{
    struct buf text = { 0 };
    struct gossip_keyring *k = NULL;
    if (fs_read_file(fs, o->cluster_secret_key_file, KEY_FILE_BYTES_MAX, &text, err))
        k = gossip_keyring_parse(buf_view(&text), err);
    buf_deinit(&text);
    return k;
}

bool gossip_options_fill(const struct options *o, struct fs *fs, struct gossip_io_options *io,
                         struct err *err)
{
    const int64_t ms = 1000000;
    io->bind = o->cluster_listen_address;
    io->advertise = o->cluster_advertise_address;
    io->allow_public_advertise = o->cluster_allow_insecure_public;
    io->name = o->cluster_peer_name;
    io->label = o->cluster_label;
    io->peers = o->cluster_peers.v;
    io->peers_count = o->cluster_peers.n;
    io->gossip_interval_ms = o->cluster_gossip_interval_ns / ms;
    io->pushpull_interval_ms = o->cluster_pushpull_interval_ns / ms;
    io->tcp_timeout_ms = o->cluster_tcp_timeout_ns / ms;
    io->probe_timeout_ms = o->cluster_probe_timeout_ns / ms;
    io->probe_interval_ms = o->cluster_probe_interval_ns / ms;
    io->resolve_timeout_ms = o->cluster_peers_resolve_timeout_ns / ms;
    io->settle_timeout_ms = o->cluster_settle_timeout_ns / ms;
    io->reconnect_interval_ms = o->cluster_reconnect_interval_ns / ms;
    io->reconnect_timeout_ms = o->cluster_reconnect_timeout_ns / ms;
    io->peer_timeout_ms = o->cluster_peer_timeout_ns / ms;

    bool ok = o->cluster_tls_config.n == 0 || load_tls(o->cluster_tls_config, fs, io, err);
    if (ok && o->cluster_secret_key_file.n) {
        io->keyring = gossip_options_load_keyring(o, fs, err);
        io->authenticated = true;
        ok = io->keyring || err_wrap(err, "cluster secret key file");
    }

    if (!ok)
        gossip_options_release(io);
    return ok;
}

void gossip_options_release(struct gossip_io_options *io)
{
    tls_server_release(io->tls_server);
    tls_client_release(io->tls_client);
    gossip_keyring_free(io->keyring);
}

bool gossip_may_share_state(const struct process *p, bool authenticated)
{
    return authenticated ||
           !(p->options->cluster_require_secret || web_access_requires_auth(p->web));
}

/* ---- the gossip service ---- */

/* Reloads the TLS contexts if their files have changed. On failure, the previous ones stay in use.
 */
static void reload_tls(void *arg)
{
    struct gossip_service *m = arg;
    struct gossip_io_options loaded = { 0 };
    struct err err = { 0 };
    if (!tls_client_changed(m->tls_client) && !tls_server_changed(m->tls_server))
        return;

    if (!load_tls(m->process->options->cluster_tls_config, m->process->fs, &loaded, &err)) {
        if (!m->tls_failed)
            log_error(
                "Failed to reload the changed cluster TLS certificate, keeping the previous one",
                LOG_ERR(&err));
        m->tls_failed = true;
        gossip_options_release(&loaded);
        return;
    }

    (void)gossip_io_set_tls(m->io, loaded.tls_client, loaded.tls_server);
    tls_client_release(m->tls_client);
    tls_server_release(m->tls_server);
    m->tls_client = loaded.tls_client;
    m->tls_server = loaded.tls_server;
    m->tls_failed = false;
}

bool gossip_service_open(struct gossip_service *m, const struct process *p,
                         struct gossip_io_options *io, struct err *err)
{
    *m = (struct gossip_service){ .process = p,
                                  .loop = io->loop,
                                  .tls_client = io->tls_client,
                                  .tls_server = io->tls_server,
                                  .tls_timer = { .fire = reload_tls, .arg = m } };

    gossip_stats_init(&m->stats);
    io->stats = &m->stats;
    io->peer_stats = &m->peer_stats;
    io->io_stats = &m->io_stats;
    m->io = gossip_io_open(io, err);
    if (!m->io)
        return false;

    metric_registry_add(p->registry, gossip_metrics, gossip_metrics_count, &m->stats, NULL, NULL);
    metric_registry_add(p->registry, peer_metrics, peer_metrics_count, &m->peer_stats, NULL, NULL);
    if (m->tls_server)
        loop_timer_every(m->loop, &m->tls_timer, GOSSIP_TLS_RELOAD_MS);
    return true;
}

void gossip_service_close(struct gossip_service *m)
{
    if (!m->loop)
        return;
    loop_timer_stop(m->loop, &m->tls_timer);
    tls_client_release(m->tls_client);
    tls_server_release(m->tls_server);
    gossip_io_free(m->io);
    gossip_stats_deinit(&m->stats);
}
