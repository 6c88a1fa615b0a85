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

/* Logs the query after its response is complete. The call, and the query with it, is freed
 * afterwards. */
static void end_query(struct api_call *call)
{
    struct api_query *query = call->job->runner;
    const struct api_v1_job *job = call->job;
    if (job->is_query) {
        const struct query_ran ran = { .description = query->active.description,
                                       .failed = job->error.code == ERR_NONE ? NULL : &job->error,
                                       .stats = &job->query_stats,
                                       .queued_s = job->queued_s,
                                       .running_s = stopwatch_seconds(query->running),
                                       .arg = call,
                                       .origin = write_origin };
        query_monitor_remove(query_log_monitor(query->log), &query->active);
        query_log_end(query->log, query->slot, &ran);
    }
    query_job_ended(&query->job);
}

static void run_query(struct query_job *pool_job)
{
    struct api_query *query = query_of(pool_job);
    struct api_v1_job *job = query->call->job;
    job->queued_s = stopwatch_seconds(query->queued);
    query->running = stopwatch_start();
    atomic_store(&query->active.running, true);
    job->runner = query;
    job->ended = end_query;
    if (job->is_query)
        query->slot = query_log_begin(query->log, promql_text(job->expr));
    api_v1_work(query->call);
}

static void reject_query(struct query_job *job, const char *why)
{
    struct api_query *query = query_of(job);
    if (query->call->job->is_query)
        query_monitor_remove(query_log_monitor(query->log), &query->active);
    api_v1_reject(query->call, why);
}

static bool is_wanted(struct query_job *job)
{
    if (atomic_load(&query_of(job)->active.cancelled))
        return false;

    /* The exchange is NULL for a call from within this process. */
    struct http_exchange *exchange = query_of(job)->call->carrier;
    return !exchange || !http_exchange_client_gone(exchange);
}

void api_queries_run(void *api_queries, struct api_call *call)
{
    const struct api_queries *queries = api_queries;
    struct api_query *query = ARENA_NEW(call->req->arena, struct api_query);
    query->job = (struct query_job){ .run = run_query,
                                     .reject = reject_query,
                                     .is_wanted = is_wanted,
                                     .stop = &call->job->stop,
                                     .timeout_ms = call->job->timeout_ms };

    query->log = queries->log;
    query->call = call;
    query->queued = stopwatch_start();

    const struct api_v1_job *job = call->job;
    if (job->is_query) {
        query->active.description =
            (struct query_description){ .expression = promql_text(job->expr),
                                        .client = client_ip(call->req),
                                        .start_ms = job->run.start_ms,
                                        .end_ms = job->run.end_ms,
                                        .step_ms = job->run.step_ms,
                                        .started_ms = wire_time_to_ms(call->now) };
        query_monitor_add(query_log_monitor(query->log), &query->active);
    }
    query_pool_submit(queries->pools[call->job->threads], &query->job);
}
