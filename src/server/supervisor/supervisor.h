/* Runs the Prometheus component in a child process, the metrics process, so that a crash, a hang,
 * memory exhaustion or a long WAL replay there does not affect alerting.
 *
 * The supervisor starts the process through the broker (io/sandbox/broker.h) and restarts it with
 * back-off. It kills the process if the heartbeats stop or if both processes together approach the
 * memory limit. It also connects the process with the rest of the server: it forwards HTTP
 * requests, hands it each configuration, passes its alerts to the Alertmanager component, and
 * relays gossip in both directions. policy.h has the time limits, and protocol.h the messages.
 *
 * The work happens on the supervisor's own thread, which never waits for the metrics process.
 * Unless noted, the functions must be called on the main thread. */
#ifndef TOCSIN_SERVER_SUPERVISOR_SUPERVISOR_H
#define TOCSIN_SERVER_SUPERVISOR_SUPERVISOR_H

#include "api/web/web.h"
#include "server/alertmanager/alertmanager.h"
#include "server/child/file_snapshot.h"
#include "server/child/policy.h"
#include "server/runtime/runtime.h"

/* A starting replica uses this gossip key to find out whether another replica is ready. */
#define SUPERVISOR_GOSSIP_KEY "tocsin.ready"

struct supervisor_options {
    struct runtime *runtime;
    const struct process *process;
    struct alertmanager *alerts;

    /* The gossip keys that belong to the metrics process. */
    struct str_list gossip_keys;

    /* The metrics process is killed when the anonymous memory of all processes nears this limit.
     * Unlike the limit of the memory policy, it has no minimum. */
    const _Atomic uint64_t *memory_limit_bytes;

    /* Called on the main thread about once a second, until `wait` is STARTUP_COMPLETE. */
    void (*report_startup)(void *arg, enum startup_wait wait);
    void *arg;
};

struct supervisor;

/* Starts the thread. *out is set even on failure
 * and must go through supervisor_drain() and supervisor_free(). */
MUST_CHECK bool supervisor_start(const struct supervisor_options *options, struct supervisor **out,
                                 struct err *err);

/* Passes a copy of new configuration files to the metrics process, now or when it next can load
 * them, and does not wait. The result goes to process->load_status. `known_error` is a mistake that
 * the caller has already found in them, or NULL. */
void supervisor_configure(struct supervisor *supervisor, const struct file_snapshot *files,
                          const struct err *known_error);

/* Records a copy of the files that the Alertmanager component has applied, for backtests. */
void supervisor_set_alerting_files(struct supervisor *supervisor,
                                   const struct file_snapshot *files);

/* Works as reload_request() does, but request also waits for the result of a metrics process that
 * is ready. The error names each component that failed. May be called on any thread. */
void supervisor_request_reload(struct supervisor *supervisor, struct api_op *request);

/* Starts the first metrics process. supervisor_configure() must have been called. */
void supervisor_serve(struct supervisor *supervisor);

/* Tells the metrics process to shut down, and waits a bounded time for its last alerts. Afterwards
 * the supervisor no longer uses the Alertmanager component. */
void supervisor_drain(struct supervisor *supervisor);

/* Waits for the metrics process to exit and frees supervisor. If the process fails in the meantime,
 * the server's exit code becomes 1. The HTTP server and the Alertmanager component must have
 * stopped. */
void supervisor_free(struct supervisor *supervisor);

/* Returns the interface through which the HTTP router reaches the metrics process. */
const struct web_metrics_process *supervisor_web(struct supervisor *supervisor);

/* Handles a gossip message with one of options->gossip_keys or SUPERVISOR_GOSSIP_KEY. May be called
 * on any thread. */
void supervisor_receive_gossip(struct supervisor *supervisor, struct str key, struct str bytes);

enum metrics_process_state {
    METRICS_PROCESS_DOWN,
    METRICS_PROCESS_STARTING, /* This includes WAL replay. */
    METRICS_PROCESS_READY,
};

struct supervisor_status {
    enum metrics_process_state state;
    mono_ms since;           /* When the process last became ready or stopped being ready. */
    uint32_t failures;       /* The number of consecutive failures. */
    uint64_t failures_total; /* The number of failures since the server started. */
    struct str last_failure; /* For example "killed by SIGSEGV", or empty if there was none. */
    struct builtin_conditions conditions; /* As reported by the current process. */
};

/* Returns the state of the metrics process, with its strings in the arena. May be called on any
 * thread. */
struct supervisor_status supervisor_status(struct supervisor *supervisor, struct arena *a);

#endif
