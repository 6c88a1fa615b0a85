/* Template functions that format numbers for display. Like Prometheus, all of them accept numbers,
 * durations (as seconds) and numeric strings. */
#include "template/func_int.h"

#include "base/num.h"
#include "base/utf8.h"

#include <math.h>

static bool parse_text(struct str text, double *value, struct err *err)
{
    bool out_of_range = false;
    if (num_parse_f64(text, value, &out_of_range))
        return true;
    struct buf quoted = { .limit_bytes = 512 };
    go_quote(&quoted, text);
    tval_call_fail(err, "strconv.ParseFloat: parsing %.*s: %s", STR_ARG(buf_view(&quoted)),
                   out_of_range ? "value out of range" : "invalid syntax");
    buf_deinit(&quoted);
    return false;
}

static bool to_float(const struct tval_call *call, const struct tval *arg, double *value,
                     struct err *err)
{
    if (arg->class == &tval_duration_class)
        *value = (double)(arg->v.i / 1000000000) + (double)(arg->v.i % 1000000000) / 1e9;
    else if (arg->class == &tval_int64_class || (!arg->class && arg->kind == TVAL_INT))
        *value = (double)arg->v.i;
    else if (!arg->class && arg->kind == TVAL_FLOAT)
        *value = arg->v.f;
    else if (!arg->class && arg->kind == TVAL_STR)
        return parse_text(arg->v.s, value, err);
    else
        return tval_call_fail(err, "can't convert %s to float", tval_call_type(call, arg));
    return true;
}

/* Formats value as "%.4g", followed by a prefix and a unit. */
static bool write_short(struct tval_call *call, double value, const char *prefix, const char *unit,
                        struct tval *out, struct err *err)
{
    struct buf result;
    tval_call_buf(call, &result);
    num_write_f64(&result, value, 'g', 4);
    buf_c(&result, prefix);
    buf_c(&result, unit);
    return tval_call_result(call, &result, out, err);
}

/* A system of unit prefixes. Each prefix stands for `factor` times the one before it. */
struct prefix_system {
    double factor;
    const char *prefixes[17];
    size_t count;
    size_t none; /* index of the empty prefix */
};

static const struct prefix_system decimal_prefixes = {
    .factor = 1000,
    .prefixes = { "y", "z", "a", "f", "p", "n", "u", "m", "", "k", "M", "G", "T", "P", "E", "Z",
                  "Y" },
    .count = 17,
    .none = 8,
};

static const struct prefix_system binary_prefixes = {
    .factor = 1024,
    .prefixes = { "", "ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi" },
    .count = 9,
    .none = 0,
};

/* Writes value with the prefix that brings its magnitude into [1, factor), or with the outermost
 * prefix if none does. NaN and the infinities get neither a prefix nor the unit.
 *
 * The value is scaled one prefix at a time. A single multiplication by a power of the factor would
 * round differently, and the fourth digit would sometimes differ from Prometheus's. */
static bool write_prefixed(struct tval_call *call, double value, const struct prefix_system *system,
                           const char *unit, struct tval *out, struct err *err)
{
    if (!isfinite(value))
        return write_short(call, value, "", "", out, err);

    size_t at = system->none;
    for (; fabs(value) >= system->factor && at + 1 < system->count; at++)
        value /= system->factor;
    for (; fabs(value) < 1 && value != 0 && at > 0; at--)
        value *= system->factor;
    return write_short(call, value, system->prefixes[at], unit, out, err);
}

FUNC(humanize)
{
    double value;
    return to_float(call, &args[0], &value, err) &&
           write_prefixed(call, value, &decimal_prefixes, "", out, err);
}

FUNC(humanize1024)
{
    double value;
    return to_float(call, &args[0], &value, err) &&
           write_prefixed(call, value, &binary_prefixes, "", out, err);
}

/* Writes a minute or more as whole units, from the largest that occurs down to seconds: "2h 0m 5s".
 * A shorter duration is written as a decimal number of seconds: "12.35s", "100ms". */
FUNC(humanize_duration)
{
    static const struct {
        int64_t seconds;
        const char *suffix;
    } units[] = { { 86400, "d " }, { 3600, "h " }, { 60, "m " }, { 1, "s" } };

    double value;
    if (!to_float(call, &args[0], &value, err))
        return false;
    if (!isfinite(value) || fabs(value) < 60)
        return write_prefixed(call, value, &decimal_prefixes, "s", out, err);

    struct buf result;
    tval_call_buf(call, &result);
    if (value < 0)
        buf_byte(&result, '-');

    int64_t total = fabs(value) < 0x1p63 ? (int64_t)fabs(value) : INT64_MAX, rest = total;
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (total < units[i].seconds)
            continue;
        buf_i64(&result, rest / units[i].seconds);
        buf_c(&result, units[i].suffix);
        rest %= units[i].seconds;
    }
    return tval_call_result(call, &result, out, err);
}

FUNC(humanize_percentage)
{
    double value;
    return to_float(call, &args[0], &value, err) &&
           write_short(call, value * 100, "", "%", out, err);
}

/* Converts seconds to nanoseconds, or fails if the result does not fit. The error names `what`. */
static bool to_nanoseconds(double seconds, const char *what, int64_t *ns, struct err *err)
{
    double scaled = seconds * 1e9;
    if (scaled >= -0x1p63 && scaled < 0x1p63) {
        *ns = (int64_t)scaled;
        return true;
    }

    if (!isfinite(seconds))
        return tval_call_fail(err, "value is NaN or Inf");
    char text[NUM_F64_MAX];
    int length = (int)num_format_f64(text, seconds);
    return tval_call_fail(err,
                          "%.*s cannot be represented as a nanoseconds %s since it overflows int64",
                          length, text, what);
}

static bool time_from_seconds(double seconds, struct tval *out, struct err *err)
{
    int64_t ns = 0;
    if (!to_nanoseconds(seconds, "timestamp", &ns, err))
        return false;

    /* Prometheus timestamps have millisecond precision, truncated towards zero. */
    *out = tval_at_time(wire_time_from_ms(ns / 1000000), /*offset_s=*/0);
    return true;
}

FUNC(humanize_timestamp)
{
    double value;
    struct tval time;
    if (!to_float(call, &args[0], &value, err))
        return false;

    if (isnan(value) || isinf(value))
        return write_short(call, value, "", "", out, err);
    if (!time_from_seconds(value, &time, err))
        return false;

    struct buf result;
    tval_call_buf(call, &result);
    tval_print(&time, &result);
    return tval_call_result(call, &result, out, err);
}

FUNC(to_time)
{
    double value;
    return to_float(call, &args[0], &value, err) && time_from_seconds(value, out, err);
}

FUNC(to_duration)
{
    double value;
    int64_t ns = 0;
    if (!to_float(call, &args[0], &value, err) || !to_nanoseconds(value, "duration", &ns, err))
        return false;
    *out = tval_duration(ns);
    return true;
}

const struct func func_table_number[] = {
    { STR_INIT("humanize"), FUNC_PROMETHEUS, "a", humanize, FUNC_PLAIN },
    { STR_INIT("humanize1024"), FUNC_PROMETHEUS, "a", humanize1024, FUNC_PLAIN },
    { STR_INIT("humanizeDuration"), FUNC_ALERTMANAGER | FUNC_PROMETHEUS, "a", humanize_duration,
      FUNC_PLAIN },
    { STR_INIT("humanizePercentage"), FUNC_PROMETHEUS, "a", humanize_percentage, FUNC_PLAIN },
    { STR_INIT("humanizeTimestamp"), FUNC_PROMETHEUS, "a", humanize_timestamp, FUNC_PLAIN },
    { STR_INIT("toDuration"), FUNC_PROMETHEUS, "a", to_duration, FUNC_PLAIN },
    { STR_INIT("toTime"), FUNC_PROMETHEUS, "a", to_time, FUNC_PLAIN },
    { .name = { 0 } },
};
