/* Parses request parameters with the same rules and error texts as Prometheus, and submits jobs to
 * the query threads. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"
#include "base/num.h"
#include "base/regex/effort.h"
#include "base/utf8.h"
#include "model/matcher_effort.h"

#define TIMEOUT_DEFAULT_MS 120000

struct str v1_param(const struct api_call *c, const char *name)
{
    return http_param_get(&c->params, str_c(name));
}

bool v1_form_valid(struct api_call *c)
{
    return c->params.error.n == 0 ||
           v1_bad(c, "error parsing form values: %.*s", STR_ARG(c->params.error));
}

bool v1_time_param(struct api_call *c, const char *name, int64_t fallback, int64_t *ms)
{
    struct str s = v1_param(c, name);
    *ms = fallback;
    return s.n == 0 || api_time_parse(s, ms) ||
           v1_bad(c,
                  "invalid parameter \"%s\": invalid time value for '%s': cannot parse %s to a "
                  "valid timestamp",
                  name, name, api_quoted(c->req->arena, s));
}

bool v1_needed_time_param(struct api_call *c, const char *name, int64_t *ms)
{
    struct str s = v1_param(c, name);
    return api_time_parse(s, ms) ||
           v1_bad(c, "invalid parameter \"%s\": cannot parse %s to a valid timestamp", name,
                  api_quoted(c->req->arena, s));
}

bool v1_duration_param(struct api_call *c, const char *name, int64_t *ms)
{
    struct err err = { 0 };
    return api_duration_parse(v1_param(c, name), ms, &err) ||
           v1_bad(c, "invalid parameter \"%s\": %s", name, err.text);
}

bool v1_limit_param(struct api_call *c, size_t *limit)
{
    struct str s = v1_param(c, "limit");
    int64_t v;
    *limit = 0;
    if (s.n == 0)
        return true;

    if (!num_parse_i64(s, 10, &v))
        return v1_bad(c, "invalid parameter \"limit\": strconv.Atoi: parsing %s: invalid syntax",
                      api_quoted(c->req->arena, s));
    if (v < 0)
        return v1_bad(c, "invalid parameter \"limit\": limit must be non-negative");
    *limit = (size_t)v;
    return true;
}

bool v1_add_selector(struct api_call *c, struct str text, size_t *effort, struct err *err)
{
    struct api_v1_job *j = v1_job(c);
    struct matchers *set = &j->sets[j->sets_count];
    if (!promql_parse_selector(c->req->arena, text, set, err))
        return false;
    j->sets_count++;
    api_hold(c, matchers_regex_bytes(set, 1));
    for (size_t i = 0; i < set->n; i++)
        if (!regex_spend(effort, set->v[i].re, err))
            return false;
    return true;
}

bool v1_match_params(struct api_call *c, enum v1_match how)
{
    struct api_v1_job *j = v1_job(c);
    const struct str_list texts = http_param_all(c->req->arena, &c->params, STR("match[]"));
    const char *before_errors = how == V1_MATCH_PLAIN ? "" : "invalid parameter \"match[]\": ";
    struct err err = { 0 };
    size_t effort = 0;

    j->sets = arena_alloc_array(c->req->arena, texts.n, sizeof *j->sets);
    for (size_t i = 0; i < texts.n; i++) {
        if (!v1_add_selector(c, texts.v[i], &effort, &err))
            return v1_bad(c, "%s%s", before_errors, err.text);
        if (how != V1_MATCH_ANY && matchers_match(&j->sets[i], (struct labels){ 0 }))
            return v1_bad(c, "%smatch[] must contain at least one non-empty matcher",
                          before_errors);
    }
    return true;
}

bool v1_has_match(struct api_call *c)
{
    return v1_form_valid(c) && (http_param_has(&c->params, STR("match[]")) ||
                                v1_bad(c, "no match[] parameter provided"));
}

struct api_v1_job *v1_job(struct api_call *c)
{
    if (!c->job) {
        c->job = ARENA_NEW(c->req->arena, struct api_v1_job);
        c->job->storage = c->v1->query.storage;
        c->job->timeout_ms = c->v1->query.timeout_ms ? c->v1->query.timeout_ms : TIMEOUT_DEFAULT_MS;
    }
    return c->job;
}

void v1_run_on(struct api_call *c, enum api_v1_threads threads, void (*work)(struct api_call *c))
{
    v1_job(c)->threads = threads;
    v1_run(c, work);
}

size_t v1_memory_max(const struct api_call *c)
{
    return c->v1->query.memory_max_bytes ? c->v1->query.memory_max_bytes : PROMQL_MEMORY_MAX;
}

void v1_run(struct api_call *c, void (*work)(struct api_call *c))
{
    struct err err = { 0 };
    v1_job(c)->work = work;

    /* The job may wait for a long time, so its parsed parameters are charged now. */
    if (c->job->expr)
        api_hold(c, promql_expr_bytes(c->job->expr));
    if (api_cancelled(c))
        api_v1_reject(c, "the request was cancelled");
    else if (api_v1_serves(c->v1, API_V1_GROUP_STORES) &&
             !c->v1->stores.select_view(c->v1->stores.arg, c, &err))
        v1_bad(c, "%s", err.text);
    else
        c->v1->run(c->v1->run_arg, c);
}
