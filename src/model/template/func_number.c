/* Template functions that format numbers for display. Like Prometheus, all of them accept numbers,
 * durations (as seconds) and numeric strings. */
#include "model/template/func_int.h"

#include "base/num.h"
#include "base/utf8.h"

#include <math.h>

static bool parse_text(struct str s, double *v, struct err *err)
{
    bool range = false;
    if (num_parse_f64(s, v, &range))
        return true;
    struct buf b = { .limit_bytes = 512 };
    go_quote(&b, s);
    call_fail(err, "strconv.ParseFloat: parsing %.*s: %s", STR_ARG(buf_view(&b)),
              range ? "value out of range" : "invalid syntax");
    buf_deinit(&b);
    return false;
}

static bool to_float(const struct tval *a, double *v, struct err *err)
{
    if (a->class == &tval_duration_class)
        *v = (double)(a->v.i / 1000000000) + (double)(a->v.i % 1000000000) / 1e9;
    else if (a->class == &tval_int64_class || (!a->class && a->kind == TVAL_INT))
        *v = (double)a->v.i;
    else if (!a->class && a->kind == TVAL_FLOAT)
        *v = a->v.f;
    else if (!a->class && a->kind == TVAL_STR)
        return parse_text(a->v.s, v, err);
    else
        return call_fail(err, "can't convert %.*s to float", STR_ARG(tval_type_name(a)));
    return true;
}

/* Formats v as "%.4g", followed by a prefix and a unit. */
static bool write_short(struct tval_call *c, double v, const char *prefix, const char *unit,
                        struct tval *out, struct err *err)
{
    struct buf b;
    call_buf(c, &b);
    num_write_f64(&b, v, 'g', 4);
    buf_c(&b, prefix);
    buf_c(&b, unit);
    return call_result(c, &b, out, err);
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

/* Writes v with the prefix that brings its magnitude into [1, factor), or with the outermost prefix
 * if none does. NaN and the infinities get neither a prefix nor the unit.
 *
 * The value is scaled one prefix at a time. A single multiplication by a power of the factor would
 * round differently, and the fourth digit would sometimes differ from Prometheus's. */
static bool write_prefixed(struct tval_call *c, double v, const struct prefix_system *system,
                           const char *unit, struct tval *out, struct err *err)
{
    if (!isfinite(v))
        return write_short(c, v, "", "", out, err);

    size_t at = system->none;
    for (; fabs(v) >= system->factor && at + 1 < system->count; at++)
        v /= system->factor;
    for (; fabs(v) < 1 && v != 0 && at > 0; at--)
        v *= system->factor;
    return write_short(c, v, system->prefixes[at], unit, out, err);
}

FUNC(humanize)
{
    double v;
    return to_float(&args[0], &v, err) && write_prefixed(c, v, &decimal_prefixes, "", out, err);
}

FUNC(humanize1024)
{
    double v;
    return to_float(&args[0], &v, err) && write_prefixed(c, v, &binary_prefixes, "", out, err);
}

/* Writes a minute or more as whole units, from the largest that occurs down to seconds: "2h 0m 5s".
 * A shorter duration is written as a decimal number of seconds: "12.35s", "100ms". */
FUNC(humanize_duration)
{
    static const struct {
        int64_t seconds;
        const char *suffix;
    } units[] = { { 86400, "d " }, { 3600, "h " }, { 60, "m " }, { 1, "s" } };

    double v;
    if (!to_float(&args[0], &v, err))
        return false;
    if (!isfinite(v) || fabs(v) < 60)
        return write_prefixed(c, v, &decimal_prefixes, "s", out, err);

    struct buf b;
    call_buf(c, &b);
    if (v < 0)
        buf_byte(&b, '-');

    int64_t total = fabs(v) < 0x1p63 ? (int64_t)fabs(v) : INT64_MAX, rest = total;
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (total < units[i].seconds)
            continue;
        buf_i64(&b, rest / units[i].seconds);
        buf_c(&b, units[i].suffix);
        rest %= units[i].seconds;
    }
    return call_result(c, &b, out, err);
}

FUNC(humanize_percentage)
{
    double v;
    return to_float(&args[0], &v, err) && write_short(c, v * 100, "", "%", out, err);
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
        return call_fail(err, "value is NaN or Inf");
    char text[NUM_F64_MAX];
    int length = (int)num_format_f64(text, seconds);
    return call_fail(err, "%.*s cannot be represented as a nanoseconds %s since it overflows int64",
                     length, text, what);
}

static bool timestamp(double v, struct tval *out, struct err *err)
{
    int64_t ns = 0;
    if (!to_nanoseconds(v, "timestamp", &ns, err))
        return false;

    /* Prometheus timestamps have millisecond precision, truncated towards zero. */
    *out = tval_at_time(wire_time_from_ms(ns / 1000000), 0);
    return true;
}

FUNC(humanize_timestamp)
{
    double v;
    struct tval t;
    if (!to_float(&args[0], &v, err))
        return false;

    if (isnan(v) || isinf(v))
        return write_short(c, v, "", "", out, err);
    if (!timestamp(v, &t, err))
        return false;

    struct buf b;
    call_buf(c, &b);
    tval_print(&t, &b);
    return call_result(c, &b, out, err);
}

FUNC(to_time)
{
    double v;
    return to_float(&args[0], &v, err) && timestamp(v, out, err);
}

FUNC(to_duration)
{
    double v;
    int64_t ns = 0;
    if (!to_float(&args[0], &v, err) || !to_nanoseconds(v, "duration", &ns, err))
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
