/* Prometheus's HTTP API v1: what its endpoints know (struct api_v1), and queries on their way to a query thread.
 *
 * An endpoint that takes long reads its parameters, then calls v1_run() (v1/v1_int.h), which gives the call a job and hands it to
 * `run`: whoever that is calls api_v1_work() on a thread of its own, and sets job->stop (enum promql_stop) when job->timeout_ms
 * have passed, or when the client has gone.
 *
 * Thread: handlers on any; a job on one thread. Upstream: prometheus web/api/v1. */
#ifndef TOCSIN_SERVER_API_V1_H
#define TOCSIN_SERVER_API_V1_H

#include "base/json/writer.h"
#include "base/regex/regex.h"
#include "longterm/remote/receive.h"
#include "model/storage/admin.h"
#include "promql/promql.h"
#include "rules/manager.h"
#include "rules/notifier/notifier.h"
#include "scrape/scrape.h"
#include "server/api/api.h"

#include <stdatomic.h>
#include <stdbool.h>

enum api_v1_others { API_V1_RULES, API_V1_ALERTS, API_V1_TARGETS, API_V1_METADATA };

/* Rules over the API. Without a group: all of the namespace; without a namespace: everything. */
struct api_v1_ruler_ask {
    enum { RULER_READ, RULER_SET, RULER_DELETE } what;
    struct str space, group;
    struct str body; /* RULER_SET: the group, YAML */
};

struct api_v1 {
    struct storage *storage; /* with what is read from others */
    struct storage *local;
    uint64_t read_samples_max; /* --storage.remote.read-sample-limit */
    size_t read_frame_bytes;   /* --storage.remote.read-max-bytes-in-frame */
    /* Chooses what a request reads, by parameters of its own: sets job->storage, and may change job->run. NULL: `storage`. False: one is bad. */
    bool (*view)(void *arg, struct api_call *c, struct err *err);
    void *view_arg;
    void (*run)(void *arg, struct api_call *c); /* takes a call with a job over */
    void *run_arg;
    bool no_cors;              /* --web.disable-cors */
    struct regex *cors_origin; /* --web.cors.origin, anchored; NULL: any */

    /* A querier over other stores: who they are, as JSON. NULL: this is none, and has a store, targets and a receiver of its own. */
    void (*stores)(void *arg, struct json_writer *w);
    void *stores_arg;
    /* Of such a one: what others say, as the member "data" of an answer. On a query thread. False: a parameter is bad. */
    bool (*others)(void *arg, struct api_call *c, enum api_v1_others what, struct json_writer *w,
                   struct str_list *warnings, struct err *err);

    /* queries */
    unsigned features;           /* enum promql_features */
    int64_t lookback_ms;         /* --query.lookback-delta; 0: 5m */
    int64_t timeout_ms;          /* --query.timeout; 0: 2m */
    size_t samples_max;          /* --query.max-samples; 0: 50 million */
    size_t memory_max_bytes;     /* of one query; 0: PROMQL_MEMORY_MAX */
    struct promql_budget budget; /* of all queries; max_bytes 0: none */
    _Atomic int64_t
        interval_ms; /* global evaluation_interval, default step of subqueries; 0: 1m. Changes with a reload */

    /* the store */
    bool is_agent;        /* it has nothing to be asked for */
    bool receive_enabled; /* --web.enable-remote-write-receiver */
    bool admin_enabled;   /* --web.enable-admin-api */
    struct receiver *receiver;
    bool otlp_enabled; /* --web.enable-otlp-receiver */
    bool otlp_delta;   /* otlp-native-delta-ingestion */
    struct str_list
        receive_messages; /* --web.remote-write-receiver.accepted-protobuf-messages; none: all */

    /* rules */
    struct rule_list *(*rules)(
        void *arg); /* in force; the caller releases them. NULL: there are none */
    void *rules_arg;
    /* Groups of rules that clients keep here; YAML of what is read goes to `out`. It may wait for the disk. NULL: without --ruler.path. */
    bool (*client_rules)(void *arg, const struct api_v1_ruler_ask *q, struct buf *out,
                         struct err *err);
    void *client_rules_arg;
    /* The external labels of a ruler, whose /rules and /alerts have Thanos's form: rules sorted, with these labels, and with what a
     * partial answer is to them. NULL: this is a server. */
    const struct labels *ruler;
    void (*alertmanagers)(void *arg, struct arena *a,
                          struct forward_places *out); /* who is told; NULL: nobody */
    void *alertmanagers_arg;
    /* targets */
    struct scrape_pools *pools;
    struct str own_port, external_scheme,
        external_host; /* how the outside calls this machine: globalUrl */

    /* what the server says of itself */
    struct metric_registry *registry;
    struct str version, revision, cwd, hostname;
    struct wire_time started;
    atomic_bool reload_ok;            /* the last reload */
    _Atomic wall_ms reloaded_at;      /* the last one that succeeded */
    _Atomic wall_ms reload_failed_at; /* the last one, if it failed; 0: it did not */
    struct str features_json;         /* {category: {feature: whether it is on}} */
    const struct storage_opening *
        replay; /* of the store's opening; NULL: this is no Prometheus, but one of Thanos's roles */
    bool is_starting; /* the store is not there yet: most endpoints refuse */
    _Atomic int64_t retention_ms, retention_bytes; /* 0: no bound */
    _Atomic double retention_percentage;           /* of the disk */
    const struct http_param *flags;                /* name -> text, sorted */
    size_t flags_count;
};

enum api_v1_threads {
    API_V1_QUERIES,
    API_V1_WRITES,
    API_V1_READS
}; /* slow ones of a kind do not hold up the others */
struct api_v1_job {
    void (*work)(struct api_call *c); /* answers the call */
    struct storage *storage;          /* what it reads */
    const struct matchers *view_sets; /* of api_v1.view; released with the job */
    size_t view_sets_count;
    struct str_list warnings; /* of what it read, for lists; in the arena of the request */
    void (*ended)(
        struct api_call *
            c); /* of whoever runs it: the answer is there, the call is about to go; NULL: nothing to do */
    void *runner; /* theirs */
    enum api_v1_threads threads;
    bool is_upkeep; /* an operator needs it most when queries are shed */
    int64_t timeout_ms;
    _Atomic int stop;
    double queued_s; /* how long it waited; set by whoever runs it, for stats */

    struct promql_expr *expr;
    struct promql_run run;
    size_t limit;
    struct str stats;
    struct str label;
    int64_t mint, maxt;
    struct matchers *sets;
    size_t sets_count;
    int64_t per_metric_limit;
    size_t held_bytes, booked_bytes; /* v1_hold() */

    /* how it went, for logs and metrics */
    bool is_query;           /* query or query_range: it has an expression */
    struct err failed;       /* ERR_NONE: it was answered with a result */
    struct promql_stats ran; /* of a result; per_step is gone */
};

/* Answers a request below /api/v1; `path` is what follows it, plain: "/query". c->v1 and c->params are there. */
void api_v1_handle(struct api_call *c, struct str path);

/* The same below /config/v1, Mimir's place for the rules that its ruler keeps: "/rules/{namespace}/{group}". Only if v1->client_rules is there. */
void api_v1_handle_ruler(struct api_call *c, struct str path);

/* GET /federate: the newest sample of each series that is asked for, as an exposition. c->api is there. */
void api_v1_federate(struct api_call *c);

void api_v1_work(struct api_call *c); /* runs its job; the call is gone afterwards */
void api_v1_refuse(struct api_call *c,
                   const char *why); /* instead, when there is no place for it */
void api_v1_end(struct api_call *c); /* api_finish() calls it: the job's things are freed */
void api_v1_write_build(struct json_writer *w, const struct api_v1 *v); /* what /version says */
/* The stats object as answers and the query log have it, of a job that was run. */
void api_v1_write_stats(struct json_writer *w, const struct api_v1_job *job);

#endif
