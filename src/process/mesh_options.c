/* Two parts of a process may want the mesh, and read the same flags. */
#include "process/mesh_options.h"

#include "base/fs.h"
#include "base/log.h"
#include "http/web_config.h"
#include "io/tls.h"
#include "io/web_tls.h"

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

bool mesh_options_fill(const struct options *o, struct fs *fs, struct gossip_io_options *io, struct err *err)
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
    if (o->cluster_tls_config.n && !load_tls(o->cluster_tls_config, fs, io, err))
        return false;
    if (o->cluster_secret_key_file.n == 0)
        return true;
    io->keyring = mesh_options_keys(o, fs, err);
    io->closed = true;
    return io->keyring || err_wrap(err, "cluster secret key file");
}

void mesh_options_release(struct gossip_io_options *io)
{
    tls_server_release(io->tls_server);
    tls_client_release(io->tls_client);
}

bool mesh_options_share(const struct options *o, bool closed, const struct web_access *web)
{
    return closed || !(o->cluster_require_secret || web_access_guarded(web));
}

/* ---- certificates that change ---- */

static void look(void *arg)
{
    struct mesh_tls *t = arg;
    struct gossip_io_options fresh = { 0 };
    struct err err = { 0 };
    if (!tls_client_changed(t->client) && !tls_server_changed(t->server))
        return;
    if (!load_tls(t->options->cluster_tls_config, t->fs, &fresh, &err)) {
        if (!t->failed)
            log_error("a certificate of the cluster has changed, and cannot be read; the old one stays in use", LOG_ERR(&err));
        t->failed = true;
        mesh_options_release(&fresh);
        return;
    }
    (void)gossip_io_set_tls(t->mesh, fresh.tls_client, fresh.tls_server);
    tls_client_release(t->client);
    tls_server_release(t->server);
    t->client = fresh.tls_client;
    t->server = fresh.tls_server;
    t->failed = false;
}

void mesh_tls_start(struct mesh_tls *t, const struct options *o, struct fs *fs, const struct gossip_io_options *io, struct gossip_io *mesh)
{
    if (!io->tls_server)
        return;
    *t = (struct mesh_tls){ .options = o, .fs = fs, .loop = io->loop, .mesh = mesh, .client = tls_client_retain(io->tls_client),
                            .server = tls_server_retain(io->tls_server), .timer = { .fire = look, .arg = t } };
    loop_timer_every(io->loop, &t->timer, MESH_TLS_MS);
}

void mesh_tls_stop(struct mesh_tls *t)
{
    if (t->loop)
        loop_timer_stop(t->loop, &t->timer);
    tls_client_release(t->client);
    tls_server_release(t->server);
}
