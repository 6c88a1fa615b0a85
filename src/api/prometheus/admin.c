/* The TSDB admin endpoints, which require --web.enable-admin-api. They can take minutes, so they
 * run as jobs. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"
#include "base/num.h"

static bool check_admin_enabled(struct api_call *call)
{
    return call->v1->tsdb.admin_enabled ||
           v1_error(call, 500, "unavailable", "admin APIs disabled");
}

static void respond_with_outcome(struct api_call *call, bool ok, const struct err *err)
{
    if (ok)
        api_respond_empty(call, 204);
    else
        v1_error(call, 500, "internal", "%s", err->text);
}

static void work_clean(struct api_call *call)
{
    struct err err = { 0 };
    respond_with_outcome(
        call, storage_clean_tombstones(call->v1->tsdb.storage, wire_time_to_ms(call->now), &err),
        &err);
}

void v1_clean_tombstones(struct api_call *call)
{
    if (check_admin_enabled(call))
        v1_run(call, work_clean);
}

static void work_delete(struct api_call *call)
{
    const struct api_v1_job *job = call->job;
    struct err err = { 0 };
    respond_with_outcome(call,
                         storage_delete(call->v1->tsdb.storage, job->sets, job->sets_count,
                                        job->mint, job->maxt, &err),
                         &err);
}

void v1_delete_series(struct api_call *call)
{
    if (check_admin_enabled(call) && v1_has_match(call) &&
        v1_time_param(call, "start", API_TIME_MIN, &v1_job(call)->mint) &&
        v1_time_param(call, "end", API_TIME_MAX, &call->job->maxt) &&
        v1_match_params(call, V1_MATCH_ANY))
        v1_run(call, work_delete);
}

static void work_snapshot(struct api_call *call)
{
    struct err err = { 0 };
    struct buf name = { 0 };
    struct json_writer w;
    bool skip_head = false; /* v1_snapshot() has already validated the parameter. */
    (void)!num_parse_bool(v1_param(call, "skip_head"), &skip_head);

    if (!storage_snapshot(call->v1->tsdb.storage, wire_time_to_ms(call->now), skip_head, &name,
                          &err)) {
        respond_with_outcome(call, /*ok=*/false, &err);
    } else {
        v1_begin(call, &w);
        jw_object(&w);
        jw_kv(&w, STR("name"), buf_view(&name));
        jw_object_end(&w);
        v1_end(call, &w);
    }
    buf_deinit(&name);
}

void v1_snapshot(struct api_call *call)
{
    struct str skip_head = v1_param(call, "skip_head");
    bool ignored;
    if (!check_admin_enabled(call))
        return;
    if (skip_head.n && !num_parse_bool(skip_head, &ignored))
        v1_bad_request(
            call,
            "invalid parameter \"skip_head\": unable to parse boolean: strconv.ParseBool: "
            "parsing \"%.*s\": invalid syntax",
            STR_ARG(skip_head));
    else
        v1_run(call, work_snapshot);
}
