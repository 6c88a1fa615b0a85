/* Translates the --cluster.* flags into gossip options, for all components that use gossip, and
 * reloads changed TLS files. */
#include "server/runtime/gossip_options.h"

#include "base/fs.h"
#include "base/log.h"
#include "base/text_file.h"
#include "io/http/web_config.h"
#include "io/net/addr.h"
#include "io/net/tls.h"
#include "io/net/web_tls.h"

#include <string.h>

#define KEY_FILE_BYTES_MAX (64 * 1024)

static bool parse_tls_config(struct arena *arena, struct str path, struct fs *fs,
                             struct cluster_tls_config *config, struct err *err)
{
    struct buf text = { 0 };
    bool ok = fs_read_file(fs, path, KEY_FILE_BYTES_MAX, &text, err) &&
              cluster_tls_config_parse(arena, buf_view(&text), fs_dir_of(path), /*notices=*/NULL,
                                       config, err);
    tls_wipe(&text); /* The file may contain a private key. */
    return ok;
}

static bool load_contexts(const struct cluster_tls_config *config, struct fs *fs,
                          struct gossip_io_options *io, struct err *err)
{
    io->tls_server = web_tls_load(fs, &config->server, err);
    if (!io->tls_server)
        return false;
    io->tls_client = tls_client_load(&config->client, fs, err);
    return io->tls_client != NULL;
}

static bool load_tls(struct str path, struct fs *fs, struct gossip_io_options *io, struct err *err)
{
    struct arena arena;
    struct cluster_tls_config config = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);

    bool ok =
        parse_tls_config(&arena, path, fs, &config, err) && load_contexts(&config, fs, io, err);
    io->authenticated = ok && config.server.client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY;

    arena_deinit(&arena);
    return ok;
}

struct gossip_keyring *gossip_options_load_keyring(struct str path, struct fs *fs, struct err *err)
{
    struct buf text = { 0 };
    struct gossip_keyring *keyring = NULL;
    if (text_file_read_checked(fs, path, KEY_FILE_BYTES_MAX, &text, err))
        keyring = gossip_keyring_parse(buf_view(&text), err);
    tls_wipe(&text);
    return keyring;
}

bool gossip_options_fill(const struct options *flags, struct fs *fs, struct gossip_io_options *io,
                         struct err *err)
{
    const int64_t ns_per_ms = 1000000;
    io->bind = flags->cluster.listen_address;
    io->advertise = flags->cluster.advertise_address;
    io->allow_public_advertise = flags->cluster.allow_insecure_public;
    io->name = flags->cluster.peer_name;
    io->label = flags->cluster.label;
    io->peers = flags->cluster.peers.v;
    io->peers_count = flags->cluster.peers.n;
    io->gossip_interval_ms = flags->cluster.gossip_interval_ns / ns_per_ms;
    io->pushpull_interval_ms = flags->cluster.pushpull_interval_ns / ns_per_ms;
    io->tcp_timeout_ms = flags->cluster.tcp_timeout_ns / ns_per_ms;
    io->probe_timeout_ms = flags->cluster.probe_timeout_ns / ns_per_ms;
    io->probe_interval_ms = flags->cluster.probe_interval_ns / ns_per_ms;
    io->resolve_timeout_ms = flags->cluster.peers_resolve_timeout_ns / ns_per_ms;
    io->settle_timeout_ms = flags->cluster.settle_timeout_ns / ns_per_ms;
    io->reconnect_interval_ms = flags->cluster.reconnect_interval_ns / ns_per_ms;
    io->reconnect_timeout_ms = flags->cluster.reconnect_timeout_ns / ns_per_ms;

    bool ok = flags->cluster.tls_config.n == 0 || load_tls(flags->cluster.tls_config, fs, io, err);
    if (ok && flags->cluster.secret_key_file.n) {
        io->keyring = gossip_options_load_keyring(flags->cluster.secret_key_file, fs, err);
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

bool gossip_options_have_peers(const struct options *flags)
{
    if (flags->cluster.listen_address.n == 0)
        return false;
    for (size_t i = 0; i < flags->cluster.peers.n; i++) {
        const struct str peer = flags->cluster.peers.v[i];
        if (!str_eq(peer, flags->cluster.listen_address) &&
            !str_eq(peer, flags->cluster.advertise_address))
            return true;
    }
    return false;
}

/* Returns true if there are addresses, and no other host can connect to any of them. */
static bool are_on_loopback(struct str_list addresses)
{
    for (size_t i = 0; i < addresses.n; i++) {
        struct addr addr;
        if (!str_starts(addresses.v[i], STR("localhost:")) &&
            !(addr_parse(&addr, addresses.v[i]) && ip_is_loopback(&addr.ip)))
            return false;
    }
    return addresses.n > 0;
}

struct str gossip_options_listen_address(const struct options *flags, struct str_list web_addresses)
{
    const struct cluster_flag_values *cluster = &flags->cluster;
    const bool has_cluster_flags = cluster->listen_address_given || cluster->advertise_address.n ||
                                   cluster->peers.n || cluster->secret_key_file.n ||
                                   cluster->tls_config.n;
    if (cluster->listen_address.n && !has_cluster_flags && are_on_loopback(web_addresses))
        return STR("127.0.0.1:9094");
    return cluster->listen_address;
}

bool gossip_may_share_state(const struct process *process, bool authenticated)
{
    return authenticated ||
           !(process->options->cluster.require_secret || web_access_requires_auth(process->web));
}

/* ---- the gossip service ---- */

/* A PEM text of the TLS configuration, and the file that provides it if it is empty. */
struct pem_field {
    struct str *text, file;
};
enum { PEM_FIELDS = 6 };

static void list_pem_fields(struct cluster_tls_config *config, struct pem_field fields[PEM_FIELDS])
{
    fields[0] = (struct pem_field){ &config->server.cert, config->server.cert_file };
    fields[1] = (struct pem_field){ &config->server.key, config->server.key_file };
    fields[2] = (struct pem_field){ &config->server.client_ca, config->server.client_ca_file };
    fields[3] = (struct pem_field){ &config->client.cert, config->client.cert_file };
    fields[4] = (struct pem_field){ &config->client.key, config->client.key_file };
    fields[5] = (struct pem_field){ &config->client.ca, config->client.ca_file };
}

/* Puts the content of each file into its field of config, and computes a digest of all fields. */
static bool insert_files(struct cluster_tls_config *config, const struct file_set *files,
                         uint8_t digest[SHA256_BYTES], struct err *err)
{
    struct pem_field fields[PEM_FIELDS];
    uint8_t digests[PEM_FIELDS][SHA256_BYTES];
    list_pem_fields(config, fields);

    for (size_t i = 0; i < PEM_FIELDS; i++) {
        struct pem_field *field = &fields[i];
        if (field->text->n == 0 && field->file.n > 0) {
            if (!file_set_get(files, field->file, field->text, err))
                return false;
            if (field->text->n == 0)
                return err_set(err, ERR_INVALID, "%.*s is empty", STR_ARG(field->file));
        }
        hash_sha256(*field->text, digests[i]);
    }
    hash_sha256(str_of((const char *)digests, sizeof digests), digest);
    return true;
}

/* Replaces the TLS contexts if the files differ from those of the last successful reload. */
static bool reload_tls(struct gossip_service *service, struct err *err)
{
    struct cluster_tls_config config = service->tls;
    uint8_t digest[SHA256_BYTES];
    if (!insert_files(&config, service->tls_files, digest, err))
        return false;
    if (memcmp(digest, service->tls_digest, sizeof digest) == 0)
        return true;

    /* All texts are inline now, so loading needs no file system. */
    struct gossip_io_options loaded = { 0 };
    bool ok = load_contexts(&config, /*fs=*/NULL, &loaded, err);
    if (ok && gossip_io_set_tls(service->io, loaded.tls_client, loaded.tls_server))
        memcpy(service->tls_digest, digest, sizeof digest);
    gossip_options_release(&loaded);
    return ok;
}

static void on_tls_files(void *arg)
{
    struct gossip_service *service = arg;
    struct err err = { 0 };
    bool ok = reload_tls(service, &err);
    if (!ok && !service->tls_failed)
        log_error("Failed to reload the changed cluster TLS certificate, keeping the previous one",
                  LOG_ERR(&err));
    service->tls_failed = !ok;

    file_set_free(service->tls_files);
    service->tls_files = NULL;
    loop_timer_in(service->loop, &service->tls_timer, GOSSIP_TLS_RELOAD_MS);
}

static void read_tls_files(void *arg)
{
    struct gossip_service *service = arg;
    struct pem_field fields[PEM_FIELDS];
    struct file_source sources[PEM_FIELDS] = { 0 };
    list_pem_fields(&service->tls, fields);
    for (size_t i = 0; i < PEM_FIELDS; i++)
        if (fields[i].text->n == 0)
            sources[i].path = fields[i].file;
    service->tls_files = file_set_read(service->loop, sources, PEM_FIELDS, on_tls_files, service);
}

/* Starts checking the TLS files. The configuration and the system's CAs are read only now. */
static bool watch_tls_files(struct gossip_service *service, const struct process *process,
                            struct err *err)
{
    if (!parse_tls_config(&service->arena, process->options->cluster.tls_config, process->fs,
                          &service->tls, err))
        return false;

    struct http_tls_config *client = &service->tls.client;
    if (client->ca.n == 0 && client->ca_file.n == 0 && !client->insecure_skip_verify) {
        struct buf pem = { 0 };
        tls_system_authorities.collect(&pem);
        client->ca = arena_str_take(&service->arena, &pem);
    }

    loop_timer_in(service->loop, &service->tls_timer, GOSSIP_TLS_RELOAD_MS);
    return true;
}

bool gossip_service_open(struct gossip_service *service, const struct process *process,
                         struct gossip_io_options *io, struct err *err)
{
    *service = (struct gossip_service){ .loop = io->loop,
                                        .tls_timer = { .fire = read_tls_files, .arg = service } };
    arena_init(&service->arena, ARENA_NO_LIMIT);

    gossip_stats_init(&service->stats);
    io->stats = &service->stats;
    io->peer_stats = &service->peer_stats;
    io->io_stats = &service->io_stats;
    io->memory = process->memory;
    io->is_restricted =
        io->meta.tocsin && !io->authenticated && are_on_loopback(process->listen_addresses);
    service->io = gossip_io_open(io, err);

    /* The driver has its own references to the TLS contexts. */
    bool with_tls = io->tls_server != NULL;
    tls_client_release(io->tls_client);
    tls_server_release(io->tls_server);
    if (!service->io || (with_tls && !watch_tls_files(service, process, err)))
        return false;

    metric_registry_add(process->registry, gossip_metrics, gossip_metrics_count, &service->stats,
                        NULL, NULL);
    metric_registry_add(process->registry, peer_metrics, peer_metrics_count, &service->peer_stats,
                        NULL, NULL);
    return true;
}

void gossip_service_close(struct gossip_service *service)
{
    if (!service->loop)
        return;
    loop_timer_stop(service->loop, &service->tls_timer);
    file_set_free(service->tls_files);
    arena_deinit(&service->arena);
    gossip_io_free(service->io);
    gossip_stats_deinit(&service->stats);
}
