/* Durations as text. The parser walks the text once, in unsigned 64-bit nanoseconds with every step checked, because
 * "999999999999y" is an error and not a small number. */
#include "model/duration.h"

#include "base/num.h"
#include "base/utf8.h"
#include "model/gotime_int.h"

enum { NS_PER_MS = 1000000 };
#define MS_PER_DAY INT64_C(86400000)
#define NS_LIMIT   (UINT64_C(1) << 63)

static const struct duration_unit {
    const char *name;
    int64_t ms;
    bool only_whole; /* printed only if nothing is left over */
} duration_units[] = { /* falling: also the order they must come in */
    { "y", 365 * MS_PER_DAY, true }, { "w", 7 * MS_PER_DAY, true }, { "d", MS_PER_DAY, false },
    { "h", 3600000, false },         { "m", 60000, false },         { "s", 1000, false },
    { "ms", 1, false },
};

static bool not_valid(struct str text, struct err *err)
{
    return err_set(err, ERR_INVALID, "not a valid duration string: %s", go_quoted(text).text);
}

bool duration_parse(struct str text, int64_t *ms, struct err *err)
{
    if (text.n == 0)
        return err_set(err, ERR_INVALID, "empty duration string");
    struct str rest = str_eq(text, STR("0")) ? STR_EMPTY : text;
    uint64_t total_ns = 0, v;
    size_t units_from = 0;
    while (rest.n > 0) {
        size_t n = 0;
        while (n < rest.n && ascii_is_digit(rest.p[n]))
            n++;
        if (!num_parse_u64(str_sub(rest, 0, n), 10, &v))
            return not_valid(text, err);
        rest = str_from(rest, n);
        for (n = 0; n < rest.n && !ascii_is_digit(rest.p[n]);)
            n++;
        struct str unit = str_sub(rest, 0, n);
        rest = str_from(rest, n);
        if (n == 0)
            return not_valid(text, err);
        size_t u = 0;
        while (u < ARRAY_LEN(duration_units) && !str_eq(unit, str_c(duration_units[u].name)))
            u++;
        if (u == ARRAY_LEN(duration_units))
            return err_set(err, ERR_INVALID, "unknown unit %s in duration %s", go_quoted(unit).text, go_quoted(text).text);
        if (u < units_from)
            return not_valid(text, err);
        units_from = u + 1;
        uint64_t unit_ns = (uint64_t)duration_units[u].ms * NS_PER_MS;
        if (v > NS_LIMIT / unit_ns || (total_ns += v * unit_ns) >= NS_LIMIT)
            return err_set(err, ERR_INVALID, "duration out of range");
    }
    *ms = (int64_t)(total_ns / NS_PER_MS);
    return true;
}

bool duration_parse_signed(struct str text, int64_t *ms, struct err *err)
{
    bool negative = str_starts(text, STR("-"));
    if (!duration_parse(str_from(text, negative), ms, err))
        return false;
    *ms = negative ? -*ms : *ms;
    return true;
}

void duration_write(struct buf *b, int64_t ms)
{
    if (ms == 0) {
        buf_c(b, "0s");
        return;
    }
    if (ms < 0)
        buf_byte(b, '-');
    uint64_t left = ms < 0 ? 0 - (uint64_t)ms : (uint64_t)ms;
    for (size_t i = 0; i < ARRAY_LEN(duration_units); i++) {
        const struct duration_unit *unit = &duration_units[i];
        uint64_t unit_ms = (uint64_t)unit->ms;
        if (left < unit_ms || (unit->only_whole && left % unit_ms != 0))
            continue;
        buf_u64(b, left / unit_ms);
        buf_c(b, unit->name);
        left %= unit_ms;
    }
}

static bool parse_go(struct str text, bool long_units, int64_t *ns, struct err *err)
{
    struct str unit = STR_EMPTY;
    enum go_duration_fault fault = go_duration_read(text, long_units, ns, &unit);
    if (fault == GO_DURATION_UNKNOWN_UNIT)
        return err_set(err, ERR_INVALID, "time: unknown unit %s in duration %s", go_time_quoted(unit).text,
                       go_time_quoted(text).text);
    return fault == GO_DURATION_OK || err_set(err, ERR_INVALID, "time: %s duration %s",
                                              fault == GO_DURATION_NO_UNIT ? "missing unit in" : "invalid",
                                              go_time_quoted(text).text);
}

bool go_duration_parse(struct str text, int64_t *ns, struct err *err)
{
    return parse_go(text, false, ns, err);
}

bool flag_duration_parse(struct str text, int64_t *ns, struct err *err)
{
    return parse_go(text, true, ns, err);
}
