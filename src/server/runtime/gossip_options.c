/* Translates the --cluster.* flags into gossip options, for all components that use gossip, and
 * reloads changed TLS files. */
#include "server/runtime/gossip_options.h"

#include "base/fs.h"
#include "base/log.h"
#include "io/http/web_config.h"
#include "io/net/tls.h"
#include "io/net/web_tls.h"

#include <string.h>

#define KEY_FILE_BYTES_MAX (64 * 1024)

static bool parse_tls_config(struct arena *arena, struct str path, struct fs *fs,
                             struct cluster_tls_config *c, struct err *err)
{
    struct buf text = { 0 };
    bool ok = fs_read_file(fs, path, KEY_FILE_BYTES_MAX, &text, err) &&
              cluster_tls_config_parse(arena, buf_view(&text), fs_dir_of(path), NULL, c, err);
    tls_wipe(&text); /* The file may contain a private key. */
    return ok;
}

static bool load_contexts(const struct cluster_tls_config *c, struct fs *fs,
                          struct gossip_io_options *io, struct err *err)
{
    return (io->tls_server = web_tls_load(fs, &c->server, err)) != NULL &&
           (io->tls_client = tls_client_load(&c->client, fs, err)) != NULL;
}

static bool load_tls(struct str path, struct fs *fs, struct gossip_io_options *io, struct err *err)
{
    struct arena arena;
    struct cluster_tls_config c = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);

    bool ok = parse_tls_config(&arena, path, fs, &c, err) && load_contexts(&c, fs, io, err);
    io->authenticated = ok && c.server.client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY;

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
    tls_wipe(&text);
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

/* A PEM text of the TLS configuration, and the file that provides it if it is empty. */
struct pem_field {
    struct str *text, file;
};
enum { PEM_FIELDS = 6 };

static void list_pem_fields(struct cluster_tls_config *c, struct pem_field fields[PEM_FIELDS])
{
    fields[0] = (struct pem_field){ &c->server.cert, c->server.cert_file };
    fields[1] = (struct pem_field){ &c->server.key, c->server.key_file };
    fields[2] = (struct pem_field){ &c->server.client_ca, c->server.client_ca_file };
    fields[3] = (struct pem_field){ &c->client.cert, c->client.cert_file };
    fields[4] = (struct pem_field){ &c->client.key, c->client.key_file };
    fields[5] = (struct pem_field){ &c->client.ca, c->client.ca_file };
}

/* Puts the content of each file into its field of c, and computes a digest of all fields. */
static bool insert_files(struct cluster_tls_config *c, const struct file_set *files,
                         uint8_t digest[SHA256_BYTES], struct err *err)
{
    struct pem_field fields[PEM_FIELDS];
    uint8_t digests[PEM_FIELDS][SHA256_BYTES];
    list_pem_fields(c, fields);

    for (size_t i = 0; i < PEM_FIELDS; i++) {
        struct pem_field *f = &fields[i];
        if (f->text->n == 0 && f->file.n > 0) {
            if (!file_set_get(files, f->file, f->text, err))
                return false;
            if (f->text->n == 0)
                return err_set(err, ERR_INVALID, "%.*s is empty", STR_ARG(f->file));
        }
        hash_sha256(*f->text, digests[i]);
    }
    hash_sha256(str_of((const char *)digests, sizeof digests), digest);
    return true;
}

/* Replaces the TLS contexts if the files differ from those of the last successful reload. */
static bool reload_tls(struct gossip_service *m, struct err *err)
{
    struct cluster_tls_config c = m->tls;
    uint8_t digest[SHA256_BYTES];
    if (!insert_files(&c, m->tls_files, digest, err))
        return false;
    if (memcmp(digest, m->tls_digest, sizeof digest) == 0)
        return true;

    /* All texts are inline now, so loading needs no file system. */
    struct gossip_io_options loaded = { 0 };
    bool ok = load_contexts(&c, NULL, &loaded, err);
    if (ok && gossip_io_set_tls(m->io, loaded.tls_client, loaded.tls_server))
        memcpy(m->tls_digest, digest, sizeof digest);
    gossip_options_release(&loaded);
    return ok;
}

static void on_tls_files(void *arg)
{
    struct gossip_service *m = arg;
    struct err err = { 0 };
    bool ok = reload_tls(m, &err);
    if (!ok && !m->tls_failed)
        log_error("Failed to reload the changed cluster TLS certificate, keeping the previous one",
                  LOG_ERR(&err));
    m->tls_failed = !ok;

    file_set_free(m->tls_files);
    m->tls_files = NULL;
    loop_timer_in(m->loop, &m->tls_timer, GOSSIP_TLS_RELOAD_MS);
}

static void read_tls_files(void *arg)
{
    struct gossip_service *m = arg;
    struct pem_field fields[PEM_FIELDS];
    struct file_source sources[PEM_FIELDS] = { 0 };
    list_pem_fields(&m->tls, fields);
    for (size_t i = 0; i < PEM_FIELDS; i++)
        if (fields[i].text->n == 0)
            sources[i].path = fields[i].file;
    m->tls_files = file_set_read(m->loop, sources, PEM_FIELDS, on_tls_files, m);
}

/* Starts checking the TLS files. The configuration and the system's CAs are read only now. */
static bool watch_tls_files(struct gossip_service *m, const struct process *p, struct err *err)
{
    if (!parse_tls_config(&m->arena, p->options->cluster_tls_config, p->fs, &m->tls, err))
        return false;

    struct http_tls_config *client = &m->tls.client;
    if (client->ca.n == 0 && client->ca_file.n == 0 && !client->insecure_skip_verify) {
        struct buf pem = { 0 };
        tls_system_authorities.collect(&pem);
        client->ca = arena_str_take(&m->arena, &pem);
    }

    loop_timer_in(m->loop, &m->tls_timer, GOSSIP_TLS_RELOAD_MS);
    return true;
}

bool gossip_service_open(struct gossip_service *m, const struct process *p,
                         struct gossip_io_options *io, struct err *err)
{
    *m = (struct gossip_service){ .loop = io->loop,
                                  .tls_timer = { .fire = read_tls_files, .arg = m } };
    arena_init(&m->arena, ARENA_NO_LIMIT);

    gossip_stats_init(&m->stats);
    io->stats = &m->stats;
    io->peer_stats = &m->peer_stats;
    io->io_stats = &m->io_stats;
    m->io = gossip_io_open(io, err);
    bool with_tls = io->tls_server != NULL;
    tls_client_release(io->tls_client);
    tls_server_release(io->tls_server);
    if (!m->io || (with_tls && !watch_tls_files(m, p, err)))
        return false;

    metric_registry_add(p->registry, gossip_metrics, gossip_metrics_count, &m->stats, NULL, NULL);
    metric_registry_add(p->registry, peer_metrics, peer_metrics_count, &m->peer_stats, NULL, NULL);
    return true;
}

void gossip_service_close(struct gossip_service *m)
{
    if (!m->loop)
        return;
    loop_timer_stop(m->loop, &m->tls_timer);
    file_set_free(m->tls_files);
    arena_deinit(&m->arena);
    gossip_io_free(m->io);
    gossip_stats_deinit(&m->stats);
}
