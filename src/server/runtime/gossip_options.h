/* Configures and opens the gossip driver from the --cluster.* flags, and loads the key and TLS
 * files that they name. The functions may be called on any thread. */
#ifndef TOCSIN_SERVER_RUNTIME_GOSSIP_OPTIONS_H
#define TOCSIN_SERVER_RUNTIME_GOSSIP_OPTIONS_H

#include "base/arena.h"
#include "base/crypto/hash.h"
#include "base/fs.h"
#include "gossip/gossip_io.h"
#include "io/http/web_config.h"
#include "io/os/file_set.h"
#include "io/os/loop.h"
#include "server/runtime/options.h"
#include "server/runtime/process.h"

/* Fills *io from the flags and loads the secrets. If a key or TLS file is invalid, it returns false
 * with err, and nothing needs to be released. */
MUST_CHECK bool gossip_options_fill(const struct options *flags, struct fs *fs,
                                    struct gossip_io_options *io, struct err *err);

/* Releases the secrets of options that were not used to open a driver. */
void gossip_options_release(struct gossip_io_options *io);

/* Returns true if gossip is on and --cluster.peer has a value other than the server's own address.
 * Names are not resolved. May be called on any thread. */
bool gossip_options_have_peers(const struct options *flags);

/* Returns the address on which to gossip. That is on loopback if all web addresses are and no flag
 * suggests a cluster, because another host could otherwise join the server and silence it. */
struct str gossip_options_listen_address(const struct options *flags,
                                         struct str_list web_addresses);

/* Returns whether tocsin's own records may be exchanged with peers. Unauthenticated gossip must not
 * offer a way around the web server's authentication. `authenticated` is the field of struct
 * gossip_io_options. */
bool gossip_may_share_state(const struct process *process, bool authenticated);

/* How often the TLS files are checked for changes. */
#define GOSSIP_TLS_RELOAD_MS 2000

/* A gossip driver with its statistics. It reloads the certificates, keys and CAs of
 * --cluster.tls-config when their files change, so rotation needs no restart. Alertmanager achieves
 * that by reading them for each handshake. */
struct gossip_service {
    struct gossip_io *io; /* NULL until the driver is open. */
    struct gossip_stats stats;
    struct peer_stats peer_stats;
    struct gossip_io_stats io_stats;

    struct loop *loop;
    struct arena arena;               /* Owns tls. */
    struct cluster_tls_config tls;    /* The content of --cluster.tls-config at startup. */
    struct file_set *tls_files;       /* Set while the files are being read. */
    uint8_t tls_digest[SHA256_BYTES]; /* Identifies the files of the last successful reload. */
    bool tls_failed; /* The last TLS reload failed, and the error has been logged. */
    struct loop_timer tls_timer;
};

/* Binds the gossip port and registers the metrics, without sending anything. `io` must have its
 * flags, its callbacks and a loop that is not running yet. Takes ownership of its secrets. */
MUST_CHECK bool gossip_service_open(struct gossip_service *service, const struct process *process,
                                    struct gossip_io_options *io, struct err *err);

/* Frees the driver. The loop must have stopped but still exist. *service may be zeroed. */
void gossip_service_close(struct gossip_service *service);

/* Loads a file of gossip keys. Returns a keyring that the caller owns, or NULL with err. */
MUST_CHECK struct gossip_keyring *gossip_options_load_keyring(struct str path, struct fs *fs,
                                                              struct err *err);

#endif
