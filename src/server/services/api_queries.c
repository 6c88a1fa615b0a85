/* Adapts calls of the v1 API to jobs of the query pool. */
#include "server/services/api_queries.h"

#include "base/stopwatch.h"
#include "base/url/ip.h"
#include "io/http_server/http_server.h"

/* Allocated in the arena of the request. */
struct api_query {
    struct query_job job;
    struct query_log *log;
    struct api_call *call;
    size_t slot; /* The query's slot in the active query tracker. */
    struct stopwatch queued, running;
    struct active_query active; /* In the monitor's list if the job is a PromQL query. */
};

static struct api_query *query_of(struct query_job *j)
{
    return container_of(j, struct api_query, job);
}

static struct str client_ip(const struct http_request *req)
{
    struct str host, port;
    const char *why;
    return host_port_split(req->peer, &host, &port, &why) ? host : req->peer;
}

static void write_origin(void *arg, struct json_writer *w)
{
    const struct http_request *req = ((const struct api_call *)arg)->req;
    jw_key_object(w, STR("httpRequest"));
    jw_kv(w, STR("clientIP"), client_ip(req));
    jw_kv(w, STR("method"), req->method);
    jw_kv(w, STR("path"), req->path);
    jw_object_end(w);
}

/* Logs the query after its response is complete. The call, and q with it, is freed afterwards. */
static void ended(struct api_call *c)
{
    struct api_query *q = c->job->runner;
    const struct api_v1_job *j = c->job;
    if (j->is_query) {
        const struct query_ran ran = { .description = q->active.description,
                                       .failed = j->error.code == ERR_NONE ? NULL : &j->error,
                                       .stats = &j->query_stats,
                                       .queued_s = j->queued_s,
                                       .running_s = stopwatch_seconds(q->running),
                                       .arg = c,
                                       .origin = write_origin };
        query_monitor_remove(query_log_monitor(q->log), &q->active);
        query_log_end(q->log, q->slot, &ran);
    }
    query_job_ended(&q->job);
}

static void run(struct query_job *job)
{
    struct api_query *q = query_of(job);
    struct api_v1_job *j = q->call->job;
    j->queued_s = stopwatch_seconds(q->queued);
    q->running = stopwatch_start();
    atomic_store(&q->active.running, true);
    j->runner = q;
    j->ended = ended;
    if (j->is_query)
        q->slot = query_log_begin(q->log, promql_text(j->expr));
    api_v1_work(q->call);
}

static void reject(struct query_job *job, const char *why)
{
    struct api_query *q = query_of(job);
    if (q->call->job->is_query)
        query_monitor_remove(query_log_monitor(q->log), &q->active);
    api_v1_reject(q->call, why);
}

static bool is_wanted(struct query_job *job)
{
    if (atomic_load(&query_of(job)->active.cancelled))
        return false;

    /* x is NULL for a call from within this process. */
    struct http_exchange *x = query_of(job)->call->carrier;
    return !x || !http_exchange_client_gone(x);
}

void api_queries_run(void *api_queries, struct api_call *c)
{
    const struct api_queries *to = api_queries;
    struct api_query *q = ARENA_NEW(c->req->arena, struct api_query);
    q->job = (struct query_job){ .run = run,
                                 .reject = reject,
                                 .is_wanted = is_wanted,
                                 .stop = &c->job->stop,
                                 .timeout_ms = c->job->timeout_ms };

    q->log = to->log;
    q->call = c;
    q->queued = stopwatch_start();

    const struct api_v1_job *j = c->job;
    if (j->is_query) {
        q->active.description = (struct query_description){ .expression = promql_text(j->expr),
                                                            .client = client_ip(c->req),
                                                            .start_ms = j->run.start_ms,
                                                            .end_ms = j->run.end_ms,
                                                            .step_ms = j->run.step_ms,
                                                            .started_ms = wire_time_to_ms(c->now) };
        query_monitor_add(query_log_monitor(q->log), &q->active);
    }
    query_pool_submit(to->pools[c->job->threads], &q->job);
}
