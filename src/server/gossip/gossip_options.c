/* Two parts of a process may want the mesh, and read the same flags. */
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
    io->closed = ok && c.server.client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    buf_deinit(&text);
    arena_deinit(&arena);
    return ok;
}

struct gossip_keyring *mesh_options_keys(const struct options *o, struct fs *fs, struct err *err)
{
    struct buf text = { 0 };
    struct gossip_keyring *k = NULL;
    if (fs_read_file(fs, o->cluster_secret_key_file, KEY_FILE_BYTES_MAX, &text, err))
        k = gossip_keyring_parse(buf_view(&text), err);
    buf_deinit(&text);
    return k;
}

bool mesh_options_fill(const struct options *o, struct fs *fs, struct gossip_io_options *io,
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
        io->keyring = mesh_options_keys(o, fs, err);
        io->closed = true;
        ok = io->keyring || err_wrap(err, "cluster secret key file");
    }
    if (!ok)
        mesh_options_release(io);
    return ok;
}

void mesh_options_release(struct gossip_io_options *io)
{
    tls_server_release(io->tls_server);
    tls_client_release(io->tls_client);
    gossip_keyring_free(io->keyring);
}

bool mesh_shares(const struct process *p, bool closed)
{
    return closed || !(p->options->cluster_require_secret || web_access_guarded(p->web));
}

/* ---- a mesh ---- */

static void look(void *arg)
{
    struct mesh *m = arg;
    struct gossip_io_options fresh = { 0 };
    struct err err = { 0 };
    if (!tls_client_changed(m->tls_client) && !tls_server_changed(m->tls_server))
        return;
    if (!load_tls(m->process->options->cluster_tls_config, m->process->fs, &fresh, &err)) {
        if (!m->tls_failed)
            log_error("a certificate of the cluster has changed, and cannot be read; the old one "
                      "stays in use",
                      LOG_ERR(&err));
        m->tls_failed = true;
        mesh_options_release(&fresh);
        return;
    }
    (void)gossip_io_set_tls(m->io, fresh.tls_client, fresh.tls_server);
    tls_client_release(m->tls_client);
    tls_server_release(m->tls_server);
    m->tls_client = fresh.tls_client;
    m->tls_server = fresh.tls_server;
    m->tls_failed = false;
}

bool mesh_open(struct mesh *m, const struct process *p, struct gossip_io_options *io,
               struct err *err)
{
    *m = (struct mesh){ .process = p,
                        .loop = io->loop,
                        .tls_client = io->tls_client,
                        .tls_server = io->tls_server,
                        .tls_timer = { .fire = look, .arg = m } };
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
        loop_timer_every(m->loop, &m->tls_timer, MESH_TLS_MS);
    return true;
}

void mesh_close(struct mesh *m)
{
    if (!m->loop)
        return;
    loop_timer_stop(m->loop, &m->tls_timer);
    tls_client_release(m->tls_client);
    tls_server_release(m->tls_server);
    gossip_io_free(m->io);
    gossip_stats_deinit(&m->stats);
}
