/* Parses time interval fields and tests whether an interval contains a time.
 *
 * Every field is a list of integer ranges. All fields except `times` use parse_range(), which
 * converts the text to lower case, splits it at the colon and parses each end with a field-specific
 * function. The caller then validates the pair. */
#include "model/timeinterval.h"

#include "base/minmax.h"
#include "base/num.h"
#include "base/utf8.h"
#include "model/gotime.h"

#include <unicase.h>

#define TIMES_OUT_OF_ORDER "start time cannot be equal or greater than end time"

enum { DAY_MINUTES = 24 * 60, SEARCH_SECONDS = 366 * 24 * 3600, SEARCH_STEPS = 2000 };

/* Parses "HH:MM", from 00:00 to 24:00, into minutes since midnight. */
static bool parse_minute(struct str text, int64_t *minute, struct err *err)
{
    bool well_formed = text.n == 5 && text.p[2] == ':' && ascii_is_digit(text.p[0]) &&
                       ascii_is_digit(text.p[1]) && ascii_is_digit(text.p[3]) &&
                       ascii_is_digit(text.p[4]);
    int64_t hours = 0, minutes = 0;
    if (well_formed) {
        hours = (text.p[0] - '0') * 10 + (text.p[1] - '0');
        minutes = (text.p[3] - '0') * 10 + (text.p[4] - '0');
    }

    if (!well_formed || hours > 24 || minutes > 59 || (hours == 24 && minutes > 0))
        return err_set(err, ERR_INVALID, "couldn't parse timestamp %.*s, invalid format",
                       STR_ARG(text));

    *minute = hours * 60 + minutes;
    return true;
}

bool interval_parse_times(struct str start, struct str end, struct interval_range *range,
                          struct err *err)
{
    if (start.n == 0 || end.n == 0)
        return err_set(err, ERR_INVALID, "both start and end times must be provided");
    if (!parse_minute(start, &range->begin, err))
        return err_add_key(err, "start_time");
    if (!parse_minute(end, &range->end, err))
        return err_add_key(err, "end_time");
    if (range->begin < range->end)
        return true;

    if (range->begin == range->end || range->begin == DAY_MINUTES)
        return err_set_key(err, "start_time", TIMES_OUT_OF_ORDER);
    if (range->end == 0)
        return err_set_key(err, "start_time",
                           TIMES_OUT_OF_ORDER "; write the end of the day as 24:00");
    return err_set_key(err, "start_time",
                       TIMES_OUT_OF_ORDER
                       "; to cross midnight, write two ranges: %.*s to 24:00, and "
                       "00:00 to %.*s on the next day",
                       STR_ARG(start), STR_ARG(end));
}

/* Parses one end of a range. */
typedef bool bound_reader(struct str text, int64_t *value, struct err *err);

static bool read_integer(struct str text, int64_t *value, struct err *err)
{
    if (num_parse_i64(text, 10, value))
        return true;

    return err_set(err, ERR_INVALID, "expected an integer, got %s", go_quoted(text).text);
}

static bool read_weekday(struct str text, int64_t *value, struct err *err)
{
    for (int day = 0; day < 7; day++)
        if (str_eq_nocase(text, go_weekday_name(day))) {
            *value = day;
            return true;
        }
    return err_set(err, ERR_INVALID, "%.*s is not a valid weekday", STR_ARG(text));
}

static bool read_month(struct str text, int64_t *value, struct err *err)
{
    for (int month = 1; month <= 12; month++)
        if (str_eq_nocase(text, go_month_name(month))) {
            *value = month;
            return true;
        }
    return num_parse_i64(text, 10, value) ||
           err_set(err, ERR_INVALID, "%.*s is not a valid month", STR_ARG(text));
}

static void append_lower(struct buf *out, struct str text)
{
    while (text.n > 0) {
        size_t size;
        rune r = utf8_decode(text, &size);
        utf8_append(out, uc_tolower(r));
        text = str_from(text, size);
    }
}

/* Parses "a" or "a:b" from text that is already in lower case. */
static bool parse_lower(struct str text, bound_reader *read, struct interval_range *range,
                        struct err *err)
{
    struct str rest = text, head, tail;
    (void)str_split(&rest, ':', &head);
    if (!str_split(&rest, ':', &tail)) {
        if (!read(head, &range->begin, err))
            return false;
        range->end = range->begin;
        return true;
    }

    if (str_split(&rest, ':', &tail))
        return err_set(err, ERR_INVALID, "couldn't parse range %.*s, invalid format",
                       STR_ARG(text));
    return read(head, &range->begin, err) && read(tail, &range->end, err);
}

static bool parse_range(struct str text, bound_reader *read, struct interval_range *range,
                        struct err *err)
{
    struct buf lower = { 0 };
    append_lower(&lower, text);
    bool ok = parse_lower(buf_view(&lower), read, range, err);
    buf_deinit(&lower);
    return ok;
}

bool interval_parse_weekdays(struct str text, struct interval_range *range, struct err *err)
{
    return parse_range(text, read_weekday, range, err);
}

static bool check_day(int64_t day, struct err *err)
{
    if (day == 0 || day < -31 || day > 31)
        return err_set(err, ERR_INVALID, "%lld is not a valid day of the month: out of range",
                       (long long)day);
    return true;
}

bool interval_parse_days_of_month(struct str text, struct interval_range *range, struct err *err)
{
    if (!parse_range(text, read_integer, range, err) || !check_day(range->begin, err) ||
        !check_day(range->end, err))
        return false;
    if (range->begin < 0 && range->end > 0)
        return err_set(err, ERR_INVALID, "end day must be negative if start day is negative");

    /* Negative days count from the end of the month. The order is checked against the shortest
     * month. */
    int64_t begin = range->begin < 0 ? 28 + range->begin : range->begin;
    int64_t end = range->end < 0 ? 28 + range->end : range->end;
    if (begin > end)
        return err_set(err, ERR_INVALID, "end day %lld is always before start day %lld",
                       (long long)range->end, (long long)range->begin);
    return true;
}

static bool check_month(int64_t month, struct err *err)
{
    if (month < 1 || month > 12)
        return err_set(err, ERR_INVALID, "%lld is not a valid month: out of range",
                       (long long)month);
    return true;
}

bool interval_parse_months(struct str text, struct interval_range *range, struct err *err)
{
    if (!parse_range(text, read_month, range, err) || !check_month(range->begin, err) ||
        !check_month(range->end, err))
        return false;
    if (range->begin <= range->end)
        return true;

    struct buf message = { 0 };
    buf_c(&message, "end month ");
    append_lower(&message, go_month_name((int)range->end));
    buf_c(&message, " is before start month ");
    append_lower(&message, go_month_name((int)range->begin));

    err_set(err, ERR_INVALID, "%s", message.p);
    buf_deinit(&message);
    return false;
}

bool interval_parse_years(struct str text, struct interval_range *range, struct err *err)
{
    if (!parse_range(text, read_integer, range, err))
        return false;
    if (range->begin > range->end)
        return err_set(err, ERR_INVALID, "end year %lld is before start year %lld",
                       (long long)range->end, (long long)range->begin);
    return true;
}

/* Returns true if the field is absent or one of its ranges contains all of [from, to]. */
static bool in_ranges(const struct interval_ranges *ranges, int64_t from, int64_t to)
{
    if (!ranges->present)
        return true;
    for (size_t i = 0; i < ranges->n; i++)
        if (from >= ranges->v[i].begin && to <= ranges->v[i].end)
            return true;
    return false;
}

/* Counts days from the start of each range, so that a range may continue into the next week. */
static bool in_weekdays(const struct interval_ranges *ranges, int weekday)
{
    for (size_t i = 0; i < ranges->n; i++) {
        const struct interval_range range = ranges->v[i];
        if ((weekday - range.begin + 7) % 7 <= (range.end - range.begin + 7) % 7)
            return true;
    }
    return !ranges->present;
}

static bool in_days_of_month(const struct interval_ranges *ranges, const struct civil *civil)
{
    if (!ranges->present)
        return true;

    int length = days_in_month(civil->year, civil->month);
    for (size_t i = 0; i < ranges->n; i++) {
        struct interval_range range = ranges->v[i];
        int64_t begin = range.begin < 0 ? length + range.begin + 1 : range.begin;
        int64_t end = range.end < 0 ? length + range.end + 1 : range.end;
        if (civil->day >= begin && civil->day <= end)
            return true;
    }
    return false;
}

bool time_interval_contains(const struct time_interval *interval, int64_t unix_s)
{
    struct civil civil;
    zone_civil(interval->zone, (struct wire_time){ unix_s, 0 }, &civil);
    int minute = civil.hour * 60 + civil.minute;
    /* A range of times excludes its end, so the whole minute must fit into it. */
    return in_ranges(&interval->times, minute, minute + 1) &&
           in_days_of_month(&interval->days_of_month, &civil) &&
           in_ranges(&interval->months, civil.month, civil.month) &&
           in_weekdays(&interval->weekdays, civil.weekday) &&
           in_ranges(&interval->years, civil.year, civil.year);
}

bool time_intervals_contain(const struct time_interval *intervals, size_t count, int64_t unix_s)
{
    for (size_t i = 0; i < count; i++)
        if (time_interval_contains(&intervals[i], unix_s))
            return true;
    return false;
}

static int32_t utc_offset_s(const struct zone *zone, int64_t unix_s)
{
    struct zone_offset offset;
    zone_at(zone, unix_s, &offset);
    return offset.offset_s;
}

/* Returns a positive number of minutes from unix_s for which the interval neither begins nor
 * ends. */
static int64_t minutes_without_change(const struct time_interval *interval, int64_t unix_s)
{
    struct civil civil;
    zone_civil(interval->zone, (struct wire_time){ unix_s, 0 }, &civil);
    const int64_t minute = civil.hour * 60 + civil.minute;
    int64_t boundary = DAY_MINUTES;
    for (size_t i = 0; i < interval->times.n; i++) {
        const struct interval_range range = interval->times.v[i];
        if (range.end > minute)
            boundary = min_i64(boundary, range.begin > minute ? range.begin : range.end);
    }

    /* The local time jumps when the offset changes, so a step must not go beyond that. */
    const int32_t offset_s = utc_offset_s(interval->zone, unix_s);
    int64_t minutes = boundary - minute;
    while (minutes > 1 && utc_offset_s(interval->zone, unix_s + minutes * 60) != offset_s)
        minutes /= 2;
    return minutes;
}

bool time_intervals_next_change(const struct time_interval *intervals, size_t count, int64_t unix_s,
                                int64_t *change_s)
{
    const bool is_inside = time_intervals_contain(intervals, count, unix_s);
    int64_t at_s = unix_s - unix_s % 60;
    for (int step = 0; step < SEARCH_STEPS && at_s - unix_s < SEARCH_SECONDS; step++) {
        int64_t minutes = DAY_MINUTES;
        for (size_t i = 0; i < count; i++)
            minutes = min_i64(minutes, minutes_without_change(&intervals[i], at_s));
        at_s += minutes * 60;
        if (time_intervals_contain(intervals, count, at_s) != is_inside) {
            *change_s = at_s;
            return true;
        }
    }
    return false;
}

void interval_write_minute(struct buf *out, int64_t minute)
{
    buf_printf(out, "%02d:%02d", (int)(minute / 60), (int)(minute % 60));
}

void interval_write_weekdays(struct buf *out, struct interval_range range)
{
    append_lower(out, go_weekday_name((int)range.begin));
    if (range.end != range.begin) {
        buf_byte(out, ':');
        append_lower(out, go_weekday_name((int)range.end));
    }
}

void interval_write_numbers(struct buf *out, struct interval_range range)
{
    buf_i64(out, range.begin);
    if (range.end != range.begin) {
        buf_byte(out, ':');
        buf_i64(out, range.end);
    }
}
