/* Parses and formats the times and durations of API parameters. Numbers are parsed like Go's
 * ParseFloat and rounded to milliseconds. Date-times take a fast path for RFC 3339; other forms are
 * tried against a list of layouts. */
#include "api/time_param.h"

#include "base/json/reader.h"
#include "base/num.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/gotime.h"

#include <math.h>

#define INT64_BOUND 0x1p63 /* The smallest double that is greater than INT64_MAX. */

static bool seconds_parse(struct str text, double *seconds)
{
    struct buf plain = { 0 };
    for (size_t i = 0; i < text.n; i++) {
        /* Go allows underscores between digits. */
        const bool is_separator = text.p[i] == '_' && i > 0 && i + 1 < text.n &&
                                  ascii_is_digit(text.p[i - 1]) && ascii_is_digit(text.p[i + 1]);
        if (!is_separator)
            buf_byte(&plain, text.p[i]);
    }
    bool ok = num_parse_f64(buf_view(&plain), seconds, NULL);
    buf_deinit(&plain);
    return ok;
}

bool api_duration_parse(struct str text, int64_t *ms, struct err *err)
{
    double seconds;
    bool is_number = seconds_parse(text, &seconds);

    /* Convert through nanoseconds to get upstream's results: 1.025 s becomes 1024 ms. */
    if (is_number && seconds * 1e9 >= -INT64_BOUND && seconds * 1e9 < INT64_BOUND) {
        *ms = (int64_t)(seconds * 1e9) / 1000000;
        return true;
    }
    if (!is_number && duration_parse(text, ms, err))
        return true;
    return err_set(err, ERR_INVALID, "cannot parse %s to a valid duration%s", go_quoted(text).text,
                   is_number ? ". It overflows int64" : "");
}

/* Rounds to milliseconds and clamps the result. NaN counts as 0. */
static wall_ms seconds_to_time(double seconds)
{
    double whole;
    const double fraction = modf(isnan(seconds) ? 0 : seconds, &whole);
    const double ms = round(fraction * 1000) + whole * 1000;

    if (ms <= (double)API_TIME_MIN)
        return API_TIME_MIN;
    if (ms >= (double)API_TIME_MAX)
        return API_TIME_MAX;
    return (int64_t)ms;
}

bool api_time_parse(struct str text, wall_ms *ms)
{
    double seconds;
    struct wire_time t;
    int32_t offset;

    if (seconds_parse(text, &seconds)) {
        *ms = seconds_to_time(seconds);
        return true;
    }

    /* Go clients send these extreme times for an open range. Their years are not valid RFC 3339. */
    if (str_eq(text, STR("-292273086-05-16T16:47:06Z")) ||
        str_eq(text, STR("292277025-08-18T07:12:54.999999999Z"))) {
        *ms = text.p[0] == '-' ? API_TIME_MIN : API_TIME_MAX;
        return true;
    }

    if (!rfc3339_parse(text, &t, &offset))
        return false;
    *ms = wire_time_to_ms(t);
    return true;
}

/* Checks that t lies in the years 0 to 9999. A zone offset can move a time outside them, and
 * clients could not parse a response that contained it. */
static bool in_range(struct wire_time t, struct err *err)
{
    static const int64_t earliest_s = -62167219200, latest_s = 253402300799;
    return (t.s >= earliest_s && t.s <= latest_s) ||
           err_set(err, ERR_INVALID, "year outside of range [0,9999]");
}

bool api_datetime_parse(struct str text, struct wire_time *t, int32_t *offset_s, struct err *err)
{
    static const char *const layouts[] = {
        "2006-01-02T15:04:05.000000Z0700",
        "2006-01-02T15:04:05.000Z0700",
        "2006-01-02T15:04:05",
        "2006-01-02T15:04Z",
        "2006-01-02T15:04",
        "2006-01-02 15:04:05",
        "2006-01-02",
    };
    struct go_time parsed;

    if (text.n == 0) {
        *t = (struct wire_time){ 0, 0 };
        *offset_s = 0;
        return true;
    }

    if (rfc3339_parse(text, t, offset_s))
        return in_range(*t, err);

    for (size_t i = 0; i < ARRAY_LEN(layouts); i++) {
        if (!go_time_parse(str_c(layouts[i]), text, &parsed, err))
            continue;
        *t = parsed.t;
        *offset_s = go_time_offset(&parsed).offset_s;
        return in_range(*t, err);
    }
    return false;
}

bool api_datetime_read(struct json_reader *reader, struct wire_time *t, int32_t *offset_s)
{
    struct str text;
    struct err err;
    return !jr_take_null(reader) && jr_str(reader, &text) &&
           (api_datetime_parse(text, t, offset_s, &err) || jr_fail(reader, "%s", err.text));
}

void api_datetime_write(struct buf *out, struct wire_time t, int32_t offset_s)
{
    rfc3339_write_ms(out, (struct wire_time){ t.s + offset_s, t.ns });
    if (offset_s == 0)
        return;
    int minutes = (offset_s < 0 ? -offset_s : offset_s) / 60;
    buf_truncate(out, out->n - 1); /* Replace the trailing Z. */
    buf_printf(out, "%c%02d:%02d", offset_s < 0 ? '-' : '+', minutes / 60, minutes % 60);
}
