/* What the parts of a server have in common, and those of a ruler. Each keeps the pointer that it is started with; whoever reads the
 * configuration adds itself to `reload` then.
 *
 * Thread: filled on main before the parts start; read on any. */
#ifndef TOCSIN_SERVER_LIFECYCLE_PROCESS_H
#define TOCSIN_SERVER_LIFECYCLE_PROCESS_H

#include "base/fs.h"
#include "io/os/mailbox.h"
#include "server/api/backend.h"
#include "server/lifecycle/reload.h"
#include "server/options/features.h"
#include "server/options/options.h"
#include "server/web/web_access.h"

struct process {
    const struct options *options;
    struct features features;
    bool is_ruler; /* of Thanos's kind */
    struct str hostname, external_url;
    struct str_list
        listen_addresses; /* The bound addresses of the web server, as "ip:port". A ruler has none. */
    uint64_t seed;
    struct fs *fs;
    struct loop *loop; /* main's */
    struct reload *reload;
    const struct web_access *web; /* who may talk to the server; a ruler has none */
    struct metric_registry *registry;
    atomic_bool *
        wants_memory; /* set again and again while it is short; the alert half takes it back, and lets go what it can */

    struct { /* the alert half, for the other one; zeroed if it does not run */
        void (*ask)(void *arg, struct api_ask *q);
        void (*tell)(void *arg, struct str key,
                     struct str bytes); /* to the other replicas, by its mesh */
        void *arg;
        uint64_t source; /* what this node's rules are to it */
    } alerts;
};

#endif
