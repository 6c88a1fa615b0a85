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

static bool seconds_parse(struct str s, double *v)
{
    struct buf plain = { 0 };
    for (size_t i = 0; i < s.n; i++) /* Go allows underscores between digits. */
        if (s.p[i] != '_' || i == 0 || i + 1 == s.n || !ascii_is_digit(s.p[i - 1]) ||
            !ascii_is_digit(s.p[i + 1]))
            buf_byte(&plain, s.p[i]);
    bool ok = num_parse_f64(buf_view(&plain), v, NULL);
    buf_deinit(&plain);
    return ok;
}

bool api_duration_parse(struct str s, int64_t *ms, struct err *err)
{
    double v;
    bool is_number = seconds_parse(s, &v);

    /* Convert through nanoseconds to get upstream's results on amd64: 1.025 s becomes 1024 ms, and
     * NaN becomes negative. */
    if (is_number && !(fabs(v * 1e9) > 0x1p63)) {
        *ms = (fabs(v * 1e9) < 0x1p63 ? (int64_t)(v * 1e9) : INT64_MIN) / 1000000;
        return true;
    }
    if (!is_number && duration_parse(s, ms, err))
        return true;
    return err_set(err, ERR_INVALID, "cannot parse %s to a valid duration%s", go_quoted(s).text,
                   is_number ? ". It overflows int64" : "");
}

bool api_time_parse(struct str s, wall_ms *ms)
{
    double v, whole;
    struct wire_time t;
    int32_t offset;

    if (seconds_parse(s, &v)) {
        v = round(modf(isnan(v) ? 0 : v, &whole) * 1000);
        v += whole * 1000;
        *ms = v <= (double)API_TIME_MIN   ? API_TIME_MIN
              : v >= (double)API_TIME_MAX ? API_TIME_MAX
                                          : (int64_t)v;
        return true;
    }

    /* Go clients send these extreme times for an open range. Their years are not valid RFC 3339. */
    if (str_eq(s, STR("-292273086-05-16T16:47:06Z")) ||
        str_eq(s, STR("292277025-08-18T07:12:54.999999999Z"))) {
        *ms = s.p[0] == '-' ? API_TIME_MIN : API_TIME_MAX;
        return true;
    }

    if (!rfc3339_parse(s, &t, &offset))
        return false;
    *ms = wire_time_to_ms(t);
    return true;
}

/* Checks that t lies in the years 0 to 9999. A zone offset can move a time outside them, and
 * clients could not parse a response that contained it. */
static bool in_range(struct wire_time t, struct err *err)
{
    static const int64_t least = -62167219200, most = 253402300799;
    return (t.s >= least && t.s <= most) ||
           err_set(err, ERR_INVALID, "year outside of range [0,9999]");
}

bool api_datetime_parse(struct str s, struct wire_time *t, int32_t *offset_s, struct err *err)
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

    if (s.n == 0) {
        *t = (struct wire_time){ 0, 0 };
        *offset_s = 0;
        return true;
    }

    if (rfc3339_parse(s, t, offset_s))
        return in_range(*t, err);

    for (size_t i = 0; i < ARRAY_LEN(layouts); i++) {
        if (!go_time_parse(str_c(layouts[i]), s, &parsed, err))
            continue;
        *t = parsed.t;
        *offset_s = go_time_offset(&parsed).offset_s;
        return in_range(*t, err);
    }
    return false;
}

bool api_datetime_read(struct json_reader *j, struct wire_time *t, int32_t *offset_s)
{
    struct str text;
    struct err err;
    return !jr_take_null(j) && jr_str(j, &text) &&
           (api_datetime_parse(text, t, offset_s, &err) || jr_fail(j, "%s", err.text));
}

void api_datetime_write(struct buf *b, struct wire_time t, int32_t offset_s)
{
    rfc3339_write_ms(b, (struct wire_time){ t.s + offset_s, t.ns });
    if (offset_s == 0)
        return;
    int minutes = (offset_s < 0 ? -offset_s : offset_s) / 60;
    buf_truncate(b, b->n - 1); /* Replace the trailing Z. */
    buf_printf(b, "%c%02d:%02d", offset_s < 0 ? '-' : '+', minutes / 60, minutes % 60);
}
