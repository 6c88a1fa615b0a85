/* The endpoints that start, poll and cancel a backtest. They check the parameters, and
 * api_v1.rules.backtest does the work. */
#include "api/prometheus/v1_int.h"

#define TEXT_BYTES_MAX (1024 * 1024)
#define RANGE_DAYS_MAX 90
#define DAY_MS         INT64_C(86400000)

static void respond(struct api_call *c, const struct api_v1_backtest_request *q)
{
    struct buf status = { 0 };
    struct err err = { 0 };
    if (c->v1->rules.backtest(c->v1->rules.backtest_arg, c, q, &status, &err))
        v1_respond(c, buf_view(&status), NULL);
    else if (err.code == ERR_NOT_FOUND)
        v1_error(c, 404, "not_found", "%s", err.text);
    else
        v1_error(c, 409, "unavailable", "%s", err.text);
    buf_deinit(&status);
}

static bool text_param(struct api_call *c, const char *name, struct str *text)
{
    *text = v1_param(c, name);
    return text->n <= TEXT_BYTES_MAX ||
           v1_bad(c, "invalid parameter \"%s\": it exceeds %d bytes", name, TEXT_BYTES_MAX);
}

/* Reads the range. It ends no later than now, because later evaluations would find no samples. */
static bool range_params(struct api_call *c, struct api_v1_backtest_request *q)
{
    const wall_ms now_ms = wire_time_to_ms(c->now);
    if (!v1_needed_time_param(c, "start", &q->start_ms) ||
        !v1_time_param(c, "end", now_ms, &q->end_ms))
        return false;
    if (q->end_ms > now_ms)
        q->end_ms = now_ms;

    if (q->start_ms <= 0 || q->start_ms >= q->end_ms)
        return v1_bad(c, "invalid parameter \"start\": it must be after 1970, before the end, and "
                         "in the past");
    return q->end_ms - q->start_ms <= RANGE_DAYS_MAX * DAY_MS ||
           v1_bad(c, "invalid parameter \"start\": the range exceeds %d days", RANGE_DAYS_MAX);
}

void v1_backtest_start(struct api_call *c)
{
    struct api_v1_backtest_request q = { .what = BACKTEST_START,
                                         .all_rules = api_param_bool(c, STR("all_rules"), false) };
    if (!v1_form_valid(c) || !range_params(c, &q) || !text_param(c, "rules", &q.rules) ||
        !text_param(c, "config", &q.config))
        return;

    c->config = c->api->backend.config(c->api->backend.arg);
    if (c->config)
        respond(c, &q);
    else
        v1_error(c, 503, "unavailable", "the configuration is not loaded yet");
}

void v1_backtest_get(struct api_call *c)
{
    respond(c, &(struct api_v1_backtest_request){ .what = BACKTEST_GET,
                                                  .id = http_route_param(&c->route, STR("id")) });
}

void v1_backtest_cancel(struct api_call *c)
{
    respond(c, &(struct api_v1_backtest_request){ .what = BACKTEST_CANCEL,
                                                  .id = http_route_param(&c->route, STR("id")) });
}
