/* The flags --cluster.* as options of the mesh, with its secrets read from their files. Thread: any. */
#ifndef TOCSIN_SERVER_GOSSIP_GOSSIP_OPTIONS_H
#define TOCSIN_SERVER_GOSSIP_GOSSIP_OPTIONS_H

#include "base/fs.h"
#include "gossip/gossip_io.h"
#include "io/os/loop.h"
#include "server/lifecycle/process.h"
#include "server/options/options.h"

/* All that flags say. ERR_*: a key or TLS file is bad, and nothing has to be released. */
MUST_CHECK bool mesh_options_fill(const struct options *o, struct fs *fs,
                                  struct gossip_io_options *io, struct err *err);
void mesh_options_release(struct gossip_io_options *io); /* if no mesh is opened with them */
/* Whether tocsin's own records are told to members and heard from them: the mesh must be no way around the web port's passwords.
 * closed: as in struct gossip_io_options. */
bool mesh_shares(const struct process *p, bool closed);

/* A mesh by these flags, with its statistics. Certificates, keys and CAs of --cluster.tls-config whose files change are in use within
 * MESH_TLS_MS: rotation needs no restart, as upstream, which reads the pair for each handshake. */
#define MESH_TLS_MS 2000
struct mesh {
    struct gossip_io *io; /* NULL: not open */
    struct gossip_stats stats;
    struct peer_stats peer_stats;
    struct gossip_io_stats io_stats;

    const struct process *process;
    struct loop *loop;
    struct tls_client *tls_client;
    struct tls_server *tls_server;
    bool tls_failed; /* the last look, and the log knows */
    struct loop_timer tls_timer;
};
/* Takes over `io`, which has its flags, its events and a loop that does not run yet. Binds; sends nothing. */
MUST_CHECK bool mesh_open(struct mesh *m, const struct process *p, struct gossip_io_options *io,
                          struct err *err);
void mesh_close(struct mesh *m); /* the loop runs no more, and is still there; zeroed is fine */
MUST_CHECK struct gossip_keyring *mesh_options_keys(const struct options *o, struct fs *fs,
                                                    struct err *err);

#endif
