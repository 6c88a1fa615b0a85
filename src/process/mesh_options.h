/* The flags --cluster.* as options of the mesh, with its secrets read from their files. Thread: any. */
#ifndef TOCSIN_PROCESS_MESH_OPTIONS_H
#define TOCSIN_PROCESS_MESH_OPTIONS_H

#include "base/fs.h"
#include "gossip/gossip_io.h"
#include "io/loop.h"
#include "process/options.h"
#include "process/web_access.h"

/* All that flags say; the caller adds loop, statistics and events. ERR_*: a key or TLS file is bad. */
MUST_CHECK bool mesh_options_fill(const struct options *o, struct fs *fs, struct gossip_io_options *io, struct err *err);
void mesh_options_release(struct gossip_io_options *io); /* once the mesh is open, or when it is not to be */
/* Whether tocsin's own records are told to members and heard from them: the mesh must be no way around the web port's passwords.
 * closed: as in struct gossip_io_options. */
bool mesh_options_share(const struct options *o, bool closed, const struct web_access *web);

/* Certificates, keys and CAs of --cluster.tls-config whose files change are in use within MESH_TLS_MS: rotation needs no restart, as
 * upstream, which reads the pair for each handshake. */
#define MESH_TLS_MS 2000
struct mesh_tls {
    const struct options *options;
    struct fs *fs;
    struct loop *loop;
    struct gossip_io *mesh;
    struct tls_client *client;
    struct tls_server *server;
    bool failed; /* the last look, and the log knows */
    struct loop_timer timer;
};
/* `io` is what the mesh was opened with, before mesh_options_release(); its loop does not run yet. Without TLS nothing happens. */
void mesh_tls_start(struct mesh_tls *t, const struct options *o, struct fs *fs, const struct gossip_io_options *io, struct gossip_io *mesh);
void mesh_tls_stop(struct mesh_tls *t); /* the loop runs no more, and is still there; zeroed is fine */
MUST_CHECK struct gossip_keyring *mesh_options_keys(const struct options *o, struct fs *fs, struct err *err);

#endif
