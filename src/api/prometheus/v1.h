/* Prometheus's HTTP API v1 (upstream: web/api/v1). struct api_v1 holds the dependencies of the
 * endpoints, and struct api_v1_job holds the state of a request that runs on a query thread.
 *
 * A slow endpoint parses its parameters and calls v1_run() (v1_int.h), which attaches a job to
 * the call and passes it to the `run` callback. The runner calls api_v1_work() on one of its
 * threads. It sets job->stop (enum promql_stop) when job->timeout_ms has elapsed or the client has
 * disconnected.
 *
 * Handlers may run on any thread. A job runs on one thread. */
#ifndef TOCSIN_API_PROMETHEUS_V1_H
#define TOCSIN_API_PROMETHEUS_V1_H

#include "api/api.h"
#include "base/json/writer.h"
#include "base/regex/regex.h"
#include "longterm/remote/receive.h"
#include "model/storage/admin.h"
#include "promql/promql.h"
#include "rules/manager.h"
#include "rules/notifier/notifier.h"
#include "scrape/scrape.h"

#include <stdatomic.h>
#include <stdbool.h>

/* The endpoints that a querier serves by merging the responses of its stores. */
enum api_v1_others { API_V1_RULES, API_V1_ALERTS, API_V1_TARGETS, API_V1_METADATA };

/* A request to the ruler configuration API. An empty group selects the whole namespace, and an
 * empty namespace selects all rules. RULER_EXPORT returns the contents of the file `groups`. */
struct api_v1_ruler_request {
    enum { RULER_READ, RULER_SET, RULER_DELETE, RULER_EXPORT } what;
    struct str space, group;
    struct str body; /* For RULER_SET: the rule group as YAML. */
};

/* A request to /backtests. */
struct api_v1_backtest_request {
    enum { BACKTEST_START, BACKTEST_GET, BACKTEST_CANCEL } what;
    struct str id;

    /* For BACKTEST_START; see server/backtest/backtest.h. */
    struct str rules, config;
    bool all_rules;
    wall_ms start_ms, end_ms;
};

struct api_v1 {
    struct storage *storage; /* Local storage combined with remote read. */
    struct storage *local;
    uint64_t read_samples_max; /* --storage.remote.read-sample-limit */
    size_t read_frame_bytes;   /* --storage.remote.read-max-bytes-in-frame */

    /* Selects the data that a request reads, based on additional parameters. It sets job->storage
     * and may change job->run. It returns false if a parameter is invalid. If the callback is NULL,
     * requests read `storage`. */
    bool (*view)(void *arg, struct api_call *c, struct err *err);
    void *view_arg;

    /* Takes ownership of a call that has a job, and runs the job. */
    void (*run)(void *arg, struct api_call *c);
    void *run_arg;
    bool no_cors;              /* --web.disable-cors */
    struct regex *cors_origin; /* --web.cors.origin, anchored. NULL allows any origin. */

    /* For a querier: writes the list of its stores as JSON. NULL if the process has its own
     * storage, targets and receiver. */
    void (*stores)(void *arg, struct json_writer *w);
    void *stores_arg;

    /* For a querier: writes the merged responses of its stores as the "data" member. It runs on a
     * query thread, and fails with ERR_INVALID if a parameter is invalid. */
    bool (*others)(void *arg, struct api_call *c, enum api_v1_others what, struct json_writer *w,
                   struct str_list *warnings, struct err *err);

    /* Query limits. A value of 0 selects the default that follows the flag name. */
    unsigned features;       /* enum promql_features */
    int64_t lookback_ms;     /* --query.lookback-delta; 0: 5m */
    int64_t timeout_ms;      /* --query.timeout; 0: 2m */
    size_t samples_max;      /* --query.max-samples; 0: 50 million */
    size_t memory_max_bytes; /* The limit per query; 0: PROMQL_MEMORY_MAX */

    /* Defaults of a querier. If min_step_ms is 0, a range query must have a step. If
     * metadata_range_ms is 0, a request for labels or series without times covers all data. */
    int64_t min_step_ms;       /* --query.default-step */
    int64_t metadata_range_ms; /* --query.metadata.default-time-range */

    struct memory_policy *memory; /* Limits reads and writes. May be NULL. */
    struct result_cache *cache;   /* Optional. It belongs to the owner of this struct. */

    /* The active and the most expensive queries (query_monitor.h). Optional and borrowed. */
    struct query_monitor *monitor;

    /* The global evaluation_interval, which is the default subquery step; 0: 1m. A reload updates
     * it. */
    _Atomic int64_t interval_ms;

    /* Storage and ingestion. */
    bool is_agent;        /* Agent mode has no data to query. */
    bool receive_enabled; /* --web.enable-remote-write-receiver */
    bool admin_enabled;   /* --web.enable-admin-api */
    atomic_int backups_running;
    struct receiver *receiver;

    bool otlp_enabled; /* --web.enable-otlp-receiver */
    bool otlp_delta;   /* otlp-native-delta-ingestion */

    /* --web.remote-write-receiver.accepted-protobuf-messages. An empty list accepts all. */
    struct str_list receive_messages;

    /* Returns the active rule groups, which the caller releases. NULL if there are no rules. */
    struct rule_list *(*rules)(void *arg);
    void *rules_arg;

    /* Reads or changes the rule groups that clients manage through the API. A read appends YAML to
     * out. The call may block on disk I/O. NULL without --ruler.path. */
    bool (*client_rules)(void *arg, const struct api_v1_ruler_request *q, struct buf *out,
                         struct err *err);
    void *client_rules_arg;

    /* Starts, reads or cancels a backtest, and appends its status as JSON. A start needs c->config. Fails with
     * ERR_NOT_FOUND for an unknown ID, or with ERR_LIMIT while another backtest runs. */
    bool (*backtest)(void *arg, struct api_call *c, const struct api_v1_backtest_request *q,
                     struct buf *out, struct err *err);
    void *backtest_arg;

    /* The external labels of a ruler, or NULL in other roles. A ruler serves /rules and /alerts in
     * the Thanos format: sorted, with these labels and with the partial response strategy. */
    const struct labels *ruler;

    /* Lists the Alertmanagers that receive alerts. It may be NULL. */
    void (*alertmanagers)(void *arg, struct arena *a, struct notifier_targets *out);
    void *alertmanagers_arg;

    /* Scrape targets. */
    struct scrape_pools *pools;

    /* The port and external address of this server, used to build globalUrl. */
    struct str own_port, external_scheme, external_host;

    /* Status information. */
    struct metric_registry *registry;
    struct str version, revision, cwd, hostname;
    struct wire_time started;
    atomic_bool reload_ok;            /* Whether the last reload succeeded. */
    _Atomic wall_ms reloaded_at;      /* The time of the last successful reload. */
    _Atomic wall_ms reload_failed_at; /* The time of the last reload if it failed, otherwise 0. */
    struct str features_json;         /* The feature list as {category: {feature: enabled}}. */

    /* The progress of WAL replay. NULL in the Thanos roles. */
    const struct storage_opening *replay;
    bool is_starting; /* True until the storage is open. Most endpoints return 503 meanwhile. */
    _Atomic int64_t retention_ms, retention_bytes; /* A value of 0 means no limit. */
    _Atomic double retention_percentage;           /* A percentage of the disk size. */
    const struct http_param *flags;                /* Flag names and values, sorted by name. */
    size_t flags_count;
};

/* Thread pools. Slow jobs in one pool do not delay the others. */
enum api_v1_threads { API_V1_QUERIES, API_V1_WRITES, API_V1_READS };
struct api_v1_job {
    void (*work)(struct api_call *c); /* Runs the job and responds to the call. */
    struct storage *storage;          /* The storage that the job reads. */

    /* Matchers that api_v1.view added. They are released with the job. */
    const struct matchers *view_sets;
    size_t view_sets_count;
    struct str_list warnings; /* Storage warnings for list responses, in the request's arena. */

    /* An optional callback of the runner. It is called when the response is ready, just before the
     * call ends. */
    void (*ended)(struct api_call *c);
    void *runner; /* Private state of the runner. */
    enum api_v1_threads threads;
    int64_t timeout_ms;
    _Atomic int stop;

    /* The time spent in the queue. The runner sets it for the query statistics. */
    double queued_s;

    struct promql_expr *expr;
    struct promql_run run;
    size_t limit;
    struct str stats;
    struct str label;
    int64_t mint, maxt;
    struct matchers *sets;
    size_t sets_count;
    int64_t per_metric_limit;

    size_t held_bytes; /* The part of the reservation that is in use. */
    struct memory_reservation memory;

    /* The outcome, for logs and metrics. */
    bool is_query;           /* True for /query and /query_range. */
    struct err failed;       /* The code is ERR_NONE if the query succeeded. */
    struct promql_stats ran; /* The statistics of a successful query, without per_step. */
};

/* Handles a request below /api/v1. path is the normalized remainder, such as "/query". c->v1 and
 * c->params must be set. */
void api_v1_handle(struct api_call *c, struct str path);

/* Handles a request below /config/v1, the path of Mimir's ruler configuration API. Requires
 * v1->client_rules. */
void api_v1_handle_ruler(struct api_call *c, struct str path);

/* Return the route tables of the two functions above. Their entries are of type struct api_route. */
struct http_routes api_v1_routes(void);
struct http_routes api_v1_ruler_routes(void);

/* Handles GET /federate, which returns the newest sample of each selected series in an exposition
 * format. */
void api_v1_federate(struct api_call *c);

/* Runs the call's job. The call has ended when this function returns. */
void api_v1_work(struct api_call *c);

/* Responds with 503 instead of running the job, for example when the queue is full. */
void api_v1_reject(struct api_call *c, const char *why);

/* Frees the job's resources. api_finish() calls this function. */
void api_v1_end(struct api_call *c);

/* Writes the build information that /version returns. */
void api_v1_write_build(struct json_writer *w, const struct api_v1 *v);

/* Writes the stats object of a completed job, for responses and the query log. */
void api_v1_write_stats(struct json_writer *w, const struct api_v1_job *job);

#endif
