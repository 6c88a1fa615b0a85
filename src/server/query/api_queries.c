#include "server/query/api_queries.h"

#include "base/stopwatch.h"
#include "base/url/ip.h"
#include "io/http_server/http_server.h"

/* In the arena of the request. */
struct api_query {
    struct query_job job;
    struct query_log *log;
    const struct protection *protection; /* NULL: it is never shed */
    struct api_call *call;
    size_t place; /* in the log */
    struct stopwatch queued;
};

static struct api_query *query_of(struct query_job *j)
{
    return container_of(j, struct api_query, job);
}

static void write_origin(void *arg, struct json_writer *w)
{
    const struct http_request *req = ((const struct api_call *)arg)->req;
    struct str host, port;
    const char *why;
    jw_key_object(w, STR("httpRequest"));
    jw_kv(w, STR("clientIP"), host_port_split(req->peer, &host, &port, &why) ? host : req->peer);
    jw_kv(w, STR("method"), req->method);
    jw_kv(w, STR("path"), req->path);
    jw_object_end(w);
}

/* The call has its answer and is about to go, and with it q. */
static void ended(struct api_call *c)
{
    struct api_query *q = c->job->runner;
    const struct api_v1_job *j = c->job;
    if (j->is_query) {
        const struct query_ran ran = { .query = promql_text(j->expr),
                                       .start_ms = j->run.start_ms,
                                       .end_ms = j->run.end_ms,
                                       .step_ms = j->run.step_ms,
                                       .failed = j->failed.code == ERR_NONE ? NULL : &j->failed,
                                       .stats = &j->ran,
                                       .queued_s = j->queued_s,
                                       .arg = c,
                                       .origin = write_origin };
        query_log_end(q->log, q->place, &ran);
    }
    query_job_ended(&q->job);
}

static void run(struct query_job *job)
{
    struct api_query *q = query_of(job);
    struct api_v1_job *j = q->call->job;
    j->queued_s = stopwatch_seconds(q->queued);
    j->runner = q;
    j->ended = ended;
    if (j->is_query)
        q->place = query_log_begin(q->log, promql_text(j->expr));
    api_v1_work(q->call);
}

static void refuse(struct query_job *job, const char *why)
{
    api_v1_refuse(query_of(job)->call, why);
}

static bool is_wanted(struct query_job *job)
{
    struct http_exchange *x = query_of(job)->call->carrier; /* NULL: this process asks itself */
    return (!x || !http_exchange_gone(x)) && !protection_refuses_queries(query_of(job)->protection);
}

void api_queries_run(void *api_queries, struct api_call *c)
{
    const struct api_queries *to = api_queries;
    struct api_query *q = ARENA_NEW(c->req->arena, struct api_query);
    q->job = (struct query_job){ .run = run,
                                 .refuse = refuse,
                                 .is_wanted = is_wanted,
                                 .stop = &c->job->stop,
                                 .timeout_ms = c->job->timeout_ms };
    q->log = to->log;
    q->call = c;
    q->queued = stopwatch_start();
    q->protection = c->job->threads == API_V1_WRITES || c->job->is_upkeep ? NULL : to->protection;
    const char *refusal = protection_refuses_queries(q->protection);
    if (refusal)
        refuse(&q->job, refusal);
    else
        queries_submit(to->pools[c->job->threads], &q->job);
}
