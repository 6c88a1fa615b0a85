/* The HTTP APIs as pure handlers: request value to response value. An endpoint is a row of a route table (v1.c, v2.c, or
 * server/web/web.c for what is beside them) and a function in a file of its own.
 *
 * A handler answers exactly once, by one of the api_answer_*() and v1_*() functions: at once, from the backend's thread that it
 * asked (backend.h), or on a query thread (v1_run). The call is gone then: nothing of it may be touched afterwards. Large bodies
 * are pulled in pieces.
 *
 * Thread: handlers run on any thread; what they need lives in the request's arena. */
#ifndef TOCSIN_SERVER_API_API_H
#define TOCSIN_SERVER_API_API_H

#include "base/json/writer.h"
#include "io/http/message.h"
#include "io/http/router.h"
#include "model/matcher.h"
#include "server/api/backend.h"
#include "server/api/error.h"

#include <stdbool.h>

struct api_v1;
struct api_v1_job;

/* One request on its way; made by app from an exchange. */
struct api_call {
    const struct http_request *req;
    struct http_response *res;
    struct http_params params;     /* of the query string and of a form */
    struct http_route_match route; /* http_route_param(&c->route, STR("silenceID")) */
    struct str base;               /* what stands before the paths of this API: "/prefix/api/v1" */
    struct wire_time now;          /* one for the whole request */
    struct wire_time
        agreed;      /* the same by the clock that alerts and silences go by (io/os/clock_io.h) */
    struct str user; /* who asks, as a login proxy says (io/http/proxy_auth.h); empty: unknown */
    void (*finish)(struct api_call *c); /* hands the response over; c is gone afterwards */
    void *carrier;                      /* app's: the exchange */
    struct api *api;                    /* the alert half */
    struct api_v1 *v1;                  /* the Prometheus half */
    const struct config *config;        /* retained while the call lasts; may be NULL */
    struct api_ask ask;
    struct api_v1_job *job; /* v1.h; NULL: none */
};

/* A row of a route table: { { "GET,POST", "/query" }, v1_query }. */
struct api_route {
    struct http_route at;
    void (*handle)(struct api_call *c);
    unsigned flags; /* the table's own */
};
static inline const struct api_route *api_call_route(
    const struct api_call *c) /* of a call that was routed */
{
    return (const struct api_route *)(const void *)c->route.route;
}

struct api_stats {
    struct counter received_firing, received_resolved,
        invalid; /* alertmanager_alerts_received_total, _invalid_total */
};
extern const struct metric_desc api_metrics[];
extern const size_t api_metrics_count;

struct api_flag {
    struct str name, value, fallback;
};

struct api {
    struct api_backend backend;
    enum matcher_mode mode;
    struct str version, revision; /* versionInfo: upstream's number, our revision */
    int64_t ack_max_age_ms;       /* the lifetime of a new acknowledgement */
    /* The rendered route labels of a group, from the alerts that it holds now; NULL: none are shown. */
    struct labels (*route_labels)(void *arg, struct arena *a, const struct dispatch_view *v,
                                  const struct dispatch_group_row *g);
    void *route_labels_arg;
    const struct api_flag *flags; /* by name */
    size_t flags_count;
    struct api_stats stats;
};

/* Answers a request below /api/v2; `path` is what follows it, plain (http_path_plain): "/alerts". Every answer carries the CORS
 * and cache headers. */
void api_v2_handle(struct api_call *c, struct str path);

/* ---- shared by the handlers' files ---- */

void api_finish(struct api_call *c); /* releases job and configuration, and finishes */
void api_answer_json(struct api_call *c, int status,
                     struct str body); /* body is JSON already; copied */
/* 200 with the JSON that is written in between, and a newline. */
void api_body_begin(struct api_call *c, struct json_writer *w);
void api_body_end(struct api_call *c);
void api_body_end_tagged(struct api_call *c); /* with an ETag; 304 to who has it */
void api_answer_string(struct api_call *c, int status,
                       struct str text); /* a JSON string and a newline */
void api_answer_empty(struct api_call *c, int status);
bool api_answer_error(struct api_call *c, int status,
                      struct str text); /* plain text, as http_answer_error(); always false */
bool api_answer_bad(struct api_call *c, struct str text); /* 400 with a JSON string; always false */
/* The same as a string, and in the log as `what`: who sends alerts seldom shows why they were refused. */
void api_answer_failure(struct api_call *c, int status, const char *what, struct str why);
void api_answer_refusal(struct api_call *c,
                        const struct api_refusal *r); /* {"code":..,"message":..} */
/* JSON, unless the response has a type already. */
void api_answer_pull(struct api_call *c, http_body_pull *pull, void *arg, void (*end)(void *arg));
void api_write_labels(struct json_writer *w, struct str key, struct labels ls);
void api_write_time(struct json_writer *w, struct str key,
                    struct wire_time t); /* as /api/v2 has them: UTC, milliseconds */
/* Asks the backend; done is called with q->user set to the call. */
void api_ask(struct api_call *c, enum api_question what, void (*done)(struct api_ask *q));
/* False: the backend failed. Then `end` (may be NULL) was given q->state, and the call is answered: 503 if it may pass, else `status`. */
MUST_CHECK bool api_ask_ok(struct api_ask *q, int status, void (*end)(void *state));

/* Parameters of v2 as go-openapi reads them: 1 t true y yes ok on enabled checked selected in any case are true; an empty
 * value counts as absent; of a repeated parameter the last counts. */
bool api_param_bool(const struct api_call *c, struct str name, bool fallback);
/* Every `name` parameter as one matcher. False: *err has upstream's words. */
MUST_CHECK bool api_param_matchers(struct api_call *c, struct str name, struct matchers *out,
                                   struct err *err);
MUST_CHECK bool api_param_filter(struct api_call *c,
                                 struct matchers *out); /* those of `filter`. False: answered */

void api_get_alerts(struct api_call *c);
void api_get_groups(struct api_call *c);
void api_get_silences(struct api_call *c);
void api_get_silence(struct api_call *c);
void api_post_silences(struct api_call *c);
void api_delete_silence(struct api_call *c);
void api_answer_no_silence(struct api_call *c); /* there is none by the id in the path */
void api_post_acks(struct api_call *c);         /* acks.c */
/* summary.c */
void api_get_session(struct api_call *c); /* also without the alert half */
void api_get_flags(struct api_call *c);
void api_get_summary(struct api_call *c);
void api_get_group_alerts(struct api_call *c);
void api_get_match(struct api_call *c);
void api_get_events(struct api_call *c); /* events.c */
void api_get_routes(struct api_call *c); /* counts.c */
void api_get_mutes(struct api_call *c);
void api_get_day(struct api_call *c);
void api_get_why(struct api_call *c);     /* why.c */
void api_get_cluster(struct api_call *c); /* cluster.c */

#endif
