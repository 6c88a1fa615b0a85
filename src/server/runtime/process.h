/* The context that all components of a server share. A component keeps the pointer that
 * it was started with. If it uses the configuration, it registers with `reload` at startup.
 *
 * The main thread fills in the struct before the components start. After that, any thread may read
 * it. */
#ifndef TOCSIN_SERVER_RUNTIME_PROCESS_H
#define TOCSIN_SERVER_RUNTIME_PROCESS_H

#include "api/access/web_access.h"
#include "api/backend.h"
#include "base/fs.h"
#include "config/load_status.h"
#include "io/os/mailbox.h"
#include "resource/memory_policy.h"
#include "server/runtime/alerting_link.h"
#include "server/runtime/features.h"
#include "server/runtime/options.h"
#include "server/runtime/reload.h"

struct ack_link_keys;

struct process {
    const struct options *options;
    struct features features;
    struct str hostname, external_url;
    struct str_list listen_addresses; /* The bound addresses of the web server, as "ip:port". */
    bool is_combined;                 /* The server runs both components. */
    uint64_t seed;
    struct fs *fs;
    struct loop *loop; /* The main thread's loop. */
    struct reload *reload;
    struct load_status *load_status;     /* NULL in the metrics process. */
    struct web_access *web;              /* The web configuration. */
    struct ack_link_keys *ack_link_keys; /* NULL without the Alertmanager component. */
    struct metric_registry *registry;
    struct memory_policy *memory;

    /* The size from which the limits of the queues and the history of alerts are derived. */
    size_t alerts_bytes_max;

    /* If this is set, rule and template files are read through it instead of `fs`, on the main
     * thread. It returns the files of the configuration that is being loaded
     * (server/child/file_snapshot.h). */
    struct fs *config_fs;

    /* The remaining fields are set only in the metrics process of a combined server. */
    const struct alerting_link *alerting;

    /* Loads the configuration that the Alertmanager component is running. The caller releases *c.
     * May be called on any thread. */
    bool (*load_alerting_config)(const struct process *p, struct config **c, struct err *err);
};

#endif
