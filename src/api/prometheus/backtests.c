/* The endpoints that start, poll and cancel a backtest. They check the parameters, and
 * api_v1.rules.backtest does the work. */
#include "api/prometheus/v1_int.h"

#define TEXT_BYTES_MAX (1024 * 1024)
#define RANGE_DAYS_MAX 90
#define DAY_MS         INT64_C(86400000)

static void call_backtest_service(struct api_call *call,
                                  const struct api_v1_backtest_request *request)
{
    struct buf status = { 0 };
    struct err err = { 0 };
    if (call->v1->rules.backtest(call->v1->rules.backtest_arg, call, request, &status, &err))
        v1_respond(call, buf_view(&status), /*warnings=*/NULL);
    else if (err.code == ERR_NOT_FOUND)
        v1_error(call, 404, "not_found", "%s", err.text);
    else
        v1_error(call, 409, "unavailable", "%s", err.text);
    buf_deinit(&status);
}

static bool text_param(struct api_call *call, const char *name, struct str *text)
{
    *text = v1_param(call, name);
    return text->n <= TEXT_BYTES_MAX ||
           v1_bad_request(call, "invalid parameter \"%s\": it exceeds %d bytes", name,
                          TEXT_BYTES_MAX);
}

/* Reads the range. It ends no later than now, because later evaluations would find no samples. */
static bool range_params(struct api_call *call, struct api_v1_backtest_request *request)
{
    const wall_ms now_ms = wire_time_to_ms(call->now);
    if (!v1_required_time_param(call, "start", &request->start_ms) ||
        !v1_time_param(call, "end", now_ms, &request->end_ms))
        return false;
    if (request->end_ms > now_ms)
        request->end_ms = now_ms;

    if (request->start_ms <= 0 || request->start_ms >= request->end_ms)
        return v1_bad_request(
            call, "invalid parameter \"start\": it must be after 1970, before the end, and "
                  "in the past");
    return request->end_ms - request->start_ms <= RANGE_DAYS_MAX * DAY_MS ||
           v1_bad_request(call, "invalid parameter \"start\": the range exceeds %d days",
                          RANGE_DAYS_MAX);
}

void v1_backtest_start(struct api_call *call)
{
    struct api_v1_backtest_request request = { .action = BACKTEST_START,
                                               .all_rules = api_param_bool(call, STR("all_rules"),
                                                                           /*fallback=*/false) };
    if (!v1_form_valid(call) || !range_params(call, &request) ||
        !text_param(call, "rules", &request.rules) || !text_param(call, "config", &request.config))
        return;

    if (v1_retain_config(call))
        call_backtest_service(call, &request);
    else
        v1_error(call, 503, "unavailable", "the configuration is not loaded yet");
}

void v1_backtest_get(struct api_call *call)
{
    call_backtest_service(
        call, &(struct api_v1_backtest_request){ .action = BACKTEST_GET,
                                                 .id = http_route_param(&call->route, STR("id")) });
}

void v1_backtest_cancel(struct api_call *call)
{
    call_backtest_service(
        call, &(struct api_v1_backtest_request){ .action = BACKTEST_CANCEL,
                                                 .id = http_route_param(&call->route, STR("id")) });
}
