/* The TSDB admin endpoints, which require --web.enable-admin-api. They can take minutes, so they
 * run as jobs. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"
#include "base/num.h"

static bool check_admin_enabled(struct api_call *c)
{
    return c->v1->tsdb.admin_enabled || v1_error(c, 500, "unavailable", "admin APIs disabled");
}

static void respond_with_outcome(struct api_call *c, bool ok, const struct err *err)
{
    if (ok)
        api_respond_empty(c, 204);
    else
        v1_error(c, 500, "internal", "%s", err->text);
}

static void work_clean(struct api_call *c)
{
    struct err err = { 0 };
    respond_with_outcome(
        c, storage_clean_tombstones(c->v1->tsdb.storage, wire_time_to_ms(c->now), &err), &err);
}

void v1_clean_tombstones(struct api_call *c)
{
    if (check_admin_enabled(c))
        v1_run(c, work_clean);
}

static void work_delete(struct api_call *c)
{
    const struct api_v1_job *j = c->job;
    struct err err = { 0 };
    respond_with_outcome(
        c, storage_delete(c->v1->tsdb.storage, j->sets, j->sets_count, j->mint, j->maxt, &err),
        &err);
}

void v1_delete_series(struct api_call *c)
{
    if (check_admin_enabled(c) && v1_has_match(c) &&
        v1_time_param(c, "start", API_TIME_MIN, &v1_job(c)->mint) &&
        v1_time_param(c, "end", API_TIME_MAX, &c->job->maxt) && v1_match_params(c, V1_MATCH_ANY))
        v1_run(c, work_delete);
}

static void work_snapshot(struct api_call *c)
{
    struct err err = { 0 };
    struct buf name = { 0 };
    struct json_writer w;
    bool skip = false; /* v1_snapshot() has already validated the parameter. */
    (void)!num_parse_bool(v1_param(c, "skip_head"), &skip);

    if (!storage_snapshot(c->v1->tsdb.storage, wire_time_to_ms(c->now), skip, &name, &err)) {
        respond_with_outcome(c, false, &err);
    } else {
        v1_begin(c, &w);
        jw_object(&w);
        jw_kv(&w, STR("name"), buf_view(&name));
        jw_object_end(&w);
        v1_end(c, &w);
    }
    buf_deinit(&name);
}

void v1_snapshot(struct api_call *c)
{
    struct str skip = v1_param(c, "skip_head");
    bool ignored;
    if (!check_admin_enabled(c))
        return;
    if (skip.n && !num_parse_bool(skip, &ignored))
        v1_bad(c,
               "invalid parameter \"skip_head\": unable to parse boolean: strconv.ParseBool: "
               "parsing \"%.*s\": invalid syntax",
               STR_ARG(skip));
    else
        v1_run(c, work_snapshot);
}
