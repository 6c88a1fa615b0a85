/* Parses and formats Prometheus durations, and words the errors for Go durations.
 *
 * The syntax is that of <duration> in the Prometheus configuration reference: every unit is
 * optional, and those that are present appear in descending order. Both directions are therefore
 * one pass over the table of units. */
#include "model/duration.h"

#include "base/num.h"
#include "base/utf8.h"
#include "model/gotime_int.h"

#define DAY_MS UINT64_C(86400000)

static const struct unit {
    struct str symbol;
    uint64_t ms;
} units[] = {
    { STR_INIT("y"), 365 * DAY_MS }, { STR_INIT("w"), 7 * DAY_MS }, { STR_INIT("d"), DAY_MS },
    { STR_INIT("h"), 3600000 },      { STR_INIT("m"), 60000 },      { STR_INIT("s"), 1000 },
    { STR_INIT("ms"), 1 },
};

/* A count and the text between it and the next digit. */
struct term {
    uint64_t count;
    struct str symbol; /* empty if the term is malformed */
    struct str rest;   /* the text after the term */
};

static struct term first_term(struct str text)
{
    size_t digits = 0;
    while (digits < text.n && ascii_is_digit(text.p[digits]))
        digits++;
    size_t end = digits;
    while (end < text.n && !ascii_is_digit(text.p[end]))
        end++;

    struct term term = { .symbol = STR_EMPTY, .rest = str_from(text, end) };
    if (num_parse_u64(str_sub(text, 0, digits), 10, &term.count))
        term.symbol = str_sub(text, digits, end - digits);
    return term;
}

/* Reports why a term of the text could not be consumed. API clients see these messages. */
static bool reject_term(struct str text, struct str symbol, struct err *err)
{
    bool known = false;
    for (size_t i = 0; i < ARRAY_LEN(units); i++)
        known = known || str_eq(symbol, units[i].symbol);

    if (text.n == 0)
        return err_set(err, ERR_INVALID, "empty duration string");
    if (known || symbol.n == 0) {
        err_set(err, ERR_INVALID, "not a valid duration string: %s", go_quoted(text).text);
        return err_add_hint(err, "A duration needs a unit, as in 90m, 2h or 7d.");
    }
    return err_set(err, ERR_INVALID, "unknown unit %s in duration %s", go_quoted(symbol).text,
                   go_quoted(text).text);
}

bool duration_parse(struct str text, int64_t *ms, struct err *err)
{
    struct term term = first_term(str_eq(text, STR("0")) ? STR("0s") : text);
    unsigned __int128 sum_ms = 0;

    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (!str_eq(term.symbol, units[i].symbol))
            continue;

        sum_ms += (unsigned __int128)term.count * units[i].ms;
        if (sum_ms > DURATION_MS_MAX)
            return err_set(err, ERR_INVALID, "duration out of range");
        if (term.rest.n == 0) {
            *ms = (int64_t)sum_ms;
            return true;
        }
        term = first_term(term.rest);
    }
    return reject_term(text, term.symbol, err);
}

bool duration_parse_signed(struct str text, int64_t *ms, struct err *err)
{
    if (!str_starts(text, STR("-")))
        return duration_parse(text, ms, err);
    if (!duration_parse(str_from(text, 1), ms, err))
        return false;
    *ms = -*ms;
    return true;
}

void duration_write(struct buf *out, int64_t ms)
{
    uint64_t remaining_ms = ms < 0 ? -(uint64_t)ms : (uint64_t)ms;
    if (ms <= 0)
        buf_c(out, ms < 0 ? "-" : "0s");

    for (const struct unit *unit = units; remaining_ms > 0; unit++) {
        /* Years and weeks are used only if they express the whole duration: 90d, not 12w6d. */
        bool usable = unit->ms > DAY_MS ? remaining_ms % unit->ms == 0 : remaining_ms >= unit->ms;
        if (usable) {
            buf_u64(out, remaining_ms / unit->ms);
            buf_str(out, unit->symbol);
            remaining_ms %= unit->ms;
        }
    }
}

static bool report_go_fault(enum go_duration_fault fault, struct str text, struct str unit,
                            struct err *err)
{
    if (fault == GO_DURATION_UNKNOWN_UNIT)
        return err_set(err, ERR_INVALID, "time: unknown unit %s in duration %s",
                       go_time_quoted(unit).text, go_time_quoted(text).text);
    return err_set(err, ERR_INVALID, "time: %s duration %s",
                   fault == GO_DURATION_NO_UNIT ? "missing unit in" : "invalid",
                   go_time_quoted(text).text);
}

bool go_duration_parse(struct str text, int64_t *ns, struct err *err)
{
    struct str unit = STR_EMPTY;
    enum go_duration_fault fault = go_duration_read(text, /*long_units=*/false, ns, &unit);
    return fault == GO_DURATION_OK || report_go_fault(fault, text, unit, err);
}

bool flag_duration_parse(struct str text, int64_t *ns, struct err *err)
{
    struct str unit = STR_EMPTY;
    enum go_duration_fault fault = go_duration_read(text, /*long_units=*/true, ns, &unit);
    return fault == GO_DURATION_OK || report_go_fault(fault, text, unit, err);
}
