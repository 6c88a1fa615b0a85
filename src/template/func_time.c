/* Template functions for times and durations. The current time comes from struct template_run, and
 * zones come from the hooks. */
#include "template/func_int.h"

#include "model/duration.h"
#include "model/gotime.h"

#include <math.h>

FUNC(date)
{
    struct buf result;
    struct go_time time;
    tval_call_buf(call, &result);
    tval_to_go_time(&args[1], &time);
    go_time_format(&result, args[0].v.s, &time);
    return tval_call_result(call, &result, out, err);
}

FUNC(tz)
{
    struct str name = args[0].v.s;
    const struct zone *zone = NULL;
    if (name.n > 0 && !str_eq(name, STR("UTC"))) {
        zone = tval_call_zone(call, name);
        /* If no local zone is known, "Local" means UTC. */
        if (!zone && !str_eq(name, STR("Local")))
            return tval_call_fail(err, "unknown time zone %.*s", STR_ARG(name));
    }
    *out = tval_in_zone(args[1].v.time.t, zone);
    return true;
}

FUNC(now)
{
    *out = tval_in_zone(tval_call_run(call)->now, tval_call_zone(call, STR("Local")));
    return true;
}

FUNC(now_seconds)
{
    *out = tval_float((double)wire_time_to_ms(tval_call_run(call)->now) / 1000.0);
    return true;
}

FUNC(since)
{
    *out = tval_duration(wire_time_sub_ns(tval_call_run(call)->now, args[0].v.time.t));
    return true;
}

/* Shifts a time by a Go duration, and returns Unix milliseconds. */
FUNC(add_duration)
{
    int64_t shift_ns;
    if (!go_duration_parse(args[0].v.s, &shift_ns, err))
        return false;
    *out = tval_int64(wire_time_to_ms(wire_time_add_ns(args[1].v.time.t, shift_ns)));
    return true;
}

FUNC(must_to_date)
{
    struct go_time time;
    if (!go_time_parse(args[0].v.s, args[1].v.s, &time, err))
        return false;
    *out = tval_from_go_time(call->arena, &time);
    return true;
}

FUNC(to_date)
{
    struct err ignored = { 0 };
    if (!must_to_date(call, args, args_count, out, &ignored))
        *out = tval_at_time(WIRE_TIME_ZERO, /*offset_s=*/0);
    return true;
}

FUNC(parse_duration)
{
    int64_t ms;
    if (!duration_parse_signed(args[0].v.s, &ms, err))
        return false;
    *out = tval_float((double)ms / 1000.0);
    return true;
}

const struct func func_table_time[] = {
    { STR_INIT("addDuration"), FUNC_ALERTMANAGER, "st", add_duration, FUNC_PLAIN },
    { STR_INIT("date"), FUNC_ALERTMANAGER, "st", date, FUNC_PLAIN },
    { STR_INIT("mustToDate"), FUNC_ALERTMANAGER, "ss", must_to_date, FUNC_PLAIN },
    { STR_INIT("now"), FUNC_ALERTMANAGER, "", now, FUNC_PLAIN },
    { STR_INIT("now"), FUNC_PROMETHEUS, "", now_seconds, FUNC_PLAIN },
    { STR_INIT("parseDuration"), FUNC_PROMETHEUS, "s", parse_duration, FUNC_PLAIN },
    { STR_INIT("since"), FUNC_ALERTMANAGER, "t", since, FUNC_PLAIN },
    { STR_INIT("toDate"), FUNC_ALERTMANAGER, "ss", to_date, FUNC_PLAIN },
    { STR_INIT("tz"), FUNC_ALERTMANAGER, "st", tz, FUNC_PLAIN },
    { .name = { 0 } },
};
