/* The template methods of time.Time, time.Duration, time.Month, time.Weekday and *time.Location.
 *
 * A time stores its UTC offset together with its zone, so printing needs no lookup. Every function
 * that changes the zone or the instant must update offset_s. Go methods that return two non-error
 * values cannot be called from a template and are omitted. */
#include "base/minmax.h"
#include "template/func_int.h"
#include "template/value.h"

#include "base/utf8.h"
#include "model/duration.h"
#include "model/gotime.h"

#include <math.h>

#define NS_PER_S INT64_C(1000000000)

void tval_to_go_time(const struct tval *value, struct go_time *out)
{
    const struct tval_time *time = &value->v.time;
    *out = (struct go_time){ .t = time->t };
    switch (time->location) {
    case TVAL_LOCATION_ZONE:
        out->zone = time->zone;
        break;
    case TVAL_LOCATION_NAMED:
        out->fixed = true;
        out->offset_s = time->offset_s;
        out->abbreviation = str_c(time->zone);
        break;
    case TVAL_LOCATION_OFFSET:
        out->fixed = time->offset_s != 0;
        out->offset_s = time->offset_s;
        break;
    }
}

struct tval tval_from_go_time(struct arena *arena, const struct go_time *t)
{
    struct tval value = tval_at_time(t->t, /*offset_s=*/0);
    value.v.time.offset_s = go_time_offset(t).offset_s;
    if (t->fixed && t->abbreviation.n > 0) {
        value.v.time.location = TVAL_LOCATION_NAMED;
        value.v.time.zone = arena_cstr(arena, t->abbreviation);
    } else if (!t->fixed && t->zone) {
        value.v.time.location = TVAL_LOCATION_ZONE;
        value.v.time.zone = t->zone;
    }
    return value;
}

/* Returns the time t in the location of `self`. */
static struct tval with_instant(const struct tval *self, struct wire_time t)
{
    struct tval value = *self;
    value.v.time.t = t;
    if (value.v.time.location == TVAL_LOCATION_ZONE) {
        struct zone_offset offset;
        zone_at(value.v.time.zone, t.s, &offset);
        value.v.time.offset_s = offset.offset_s;
    }
    return value;
}

static struct civil civil_of(const struct tval *value)
{
    struct civil civil;
    civil_from_unix(value->v.time.t.s, value->v.time.t.ns, value->v.time.offset_s, &civil);
    return civil;
}

static void time_string(const struct tval *self, struct buf *out)
{
    struct go_time t;
    tval_to_go_time(self, &t);
    go_time_format(out, GO_TIME_DEFAULT, &t);
}

#define METHOD(name_)                                                                              \
    static bool name_(MAY_IGNORE struct tval_call *call, const struct tval *self,                  \
                      MAY_IGNORE const struct tval *args, MAY_IGNORE size_t args_count,            \
                      struct tval *out, MAY_IGNORE struct err *err)

METHOD(time_format)
{
    struct buf result;
    struct go_time t;
    tval_call_buf(call, &result);
    tval_to_go_time(self, &t);
    go_time_format(&result, args[0].v.s, &t);
    return tval_call_result(call, &result, out, err);
}

METHOD(call_string_method)
{
    struct buf result;
    tval_call_buf(call, &result);
    self->class->string(self, &result);
    return tval_call_result(call, &result, out, err);
}

void tval_time_go_syntax(const struct tval *value, struct buf *out)
{
    const struct tval_time *time = &value->v.time;
    struct civil date = civil_of(value);
    buf_printf(out, "time.Date(%lld, time.%.*s, %d, %d, %d, %d, %d, ", (long long)date.year,
               STR_ARG(go_month_name(date.month)), date.day, date.hour, date.minute, date.second,
               date.ns);

    bool utc = time->location == TVAL_LOCATION_ZONE
                   ? !time->zone
                   : time->location == TVAL_LOCATION_OFFSET && time->offset_s == 0;
    if (utc) {
        buf_c(out, "time.UTC)");
        return;
    }

    struct str name = STR_EMPTY;
    if (time->location == TVAL_LOCATION_ZONE)
        name = zone_name(time->zone);
    else if (time->location == TVAL_LOCATION_NAMED)
        name = str_c(time->zone);

    buf_c(out, "time.Location(");
    go_quote(out, name);
    buf_c(out, "))");
}

METHOD(time_go_string)
{
    struct buf result;
    tval_call_buf(call, &result);
    tval_time_go_syntax(self, &result);
    return tval_call_result(call, &result, out, err);
}

METHOD(time_unix)
{
    *out = tval_int64(self->v.time.t.s);
    return true;
}

/* Converts a time to a count of smaller units. Overflow wraps around, as it does in Go. */
static int64_t unix_time_in(const struct tval *value, uint64_t units_per_s, int64_t unit_ns)
{
    return (int64_t)((uint64_t)value->v.time.t.s * units_per_s +
                     (uint64_t)(value->v.time.t.ns / unit_ns));
}

METHOD(time_unix_milli)
{
    *out = tval_int64(unix_time_in(self, 1000, 1000000));
    return true;
}

METHOD(time_unix_micro)
{
    *out = tval_int64(unix_time_in(self, 1000000, 1000));
    return true;
}

METHOD(time_unix_nano)
{
    *out = tval_int64(unix_time_in(self, 1000000000, 1));
    return true;
}

METHOD(time_utc)
{
    *out = tval_at_time(self->v.time.t, /*offset_s=*/0);
    return true;
}

struct tval tval_in_zone(struct wire_time t, const struct zone *zone)
{
    struct tval value = tval_at_time(t, /*offset_s=*/0);
    value.v.time.location = zone ? TVAL_LOCATION_ZONE : TVAL_LOCATION_OFFSET;
    value.v.time.zone = zone;
    return with_instant(&value, t);
}

METHOD(time_local)
{
    *out = tval_in_zone(self->v.time.t, tval_call_zone(call, STR("Local")));
    return true;
}

/* Returns the fixed offset that a location value represents, or NULL for a real zone. A fixed
 * location has ref.n == 1, and ref.p points to a struct tval_time with that offset. */
static const struct tval_time *fixed_location(const struct tval *zone)
{
    return zone->v.ref.n == 1 ? zone->v.ref.p : NULL;
}

METHOD(time_in)
{
    const struct tval_time *fixed = fixed_location(&args[0]);
    if (!fixed) {
        *out = tval_in_zone(self->v.time.t, args[0].v.ref.p);
        return true;
    }
    *out = tval_at_time(self->v.time.t, fixed->offset_s);
    out->v.time.location = fixed->location;
    out->v.time.zone = fixed->zone;
    return true;
}

METHOD(time_location)
{
    const struct tval_time *t = &self->v.time;
    if (t->location == TVAL_LOCATION_NAMED ||
        (t->location == TVAL_LOCATION_OFFSET && t->offset_s != 0)) {
        /* A fixed offset has no struct zone. A count of 1 marks it for fixed_location(). */
        struct tval_time *fixed = ARENA_NEW(call->arena, struct tval_time);
        *fixed = *t;
        *out = tval_ref(&tval_zone_class, fixed, 1);
    } else {
        *out = tval_ref(&tval_zone_class, t->location == TVAL_LOCATION_ZONE ? t->zone : NULL, 0);
    }
    return true;
}

METHOD(time_year)
{
    *out = tval_int(civil_of(self).year);
    return true;
}

METHOD(time_month)
{
    *out =
        (struct tval){ .kind = TVAL_INT, .class = &tval_month_class, .v.i = civil_of(self).month };
    return true;
}

METHOD(time_weekday)
{
    *out = (struct tval){ .kind = TVAL_INT,
                          .class = &tval_weekday_class,
                          .v.i = civil_of(self).weekday };
    return true;
}

METHOD(time_day)
{
    *out = tval_int(civil_of(self).day);
    return true;
}

METHOD(time_yearday)
{
    *out = tval_int(civil_of(self).yearday);
    return true;
}

METHOD(time_hour)
{
    *out = tval_int(civil_of(self).hour);
    return true;
}

METHOD(time_minute)
{
    *out = tval_int(civil_of(self).minute);
    return true;
}

METHOD(time_second)
{
    *out = tval_int(civil_of(self).second);
    return true;
}

METHOD(time_nanosecond)
{
    *out = tval_int(self->v.time.t.ns);
    return true;
}

METHOD(time_is_zero)
{
    *out = tval_bool(wire_time_is_zero(self->v.time.t));
    return true;
}

METHOD(time_is_dst)
{
    struct go_time t;
    tval_to_go_time(self, &t);
    *out = tval_bool(go_time_offset(&t).dst);
    return true;
}

METHOD(time_before)
{
    *out = tval_bool(wire_time_cmp(self->v.time.t, args[0].v.time.t) < 0);
    return true;
}

METHOD(time_after)
{
    *out = tval_bool(wire_time_cmp(self->v.time.t, args[0].v.time.t) > 0);
    return true;
}

METHOD(time_equal)
{
    *out = tval_bool(wire_time_cmp(self->v.time.t, args[0].v.time.t) == 0);
    return true;
}

METHOD(time_compare)
{
    *out = tval_int(wire_time_cmp(self->v.time.t, args[0].v.time.t));
    return true;
}

METHOD(time_sub)
{
    *out = tval_duration(wire_time_sub_ns(self->v.time.t, args[0].v.time.t));
    return true;
}

METHOD(time_add)
{
    *out = with_instant(self, wire_time_add_ns(self->v.time.t, args[0].v.i));
    return true;
}

/* Limits an AddDate argument so that the calendar arithmetic cannot overflow. Go would wrap around
 * instead. */
static int64_t clamp_date_offset(int64_t v)
{
    const int64_t bound = 1000000000;
    return min_i64(max_i64(v, -bound), bound);
}

METHOD(time_add_date)
{
    struct civil date = civil_of(self);
    date.year += clamp_date_offset(args[0].v.i);
    date.month += (int)clamp_date_offset(args[1].v.i);
    date.day += (int)clamp_date_offset(args[2].v.i);

    struct wire_time t = { civil_to_unix(&date), date.ns };
    if (self->v.time.location == TVAL_LOCATION_ZONE)
        t = zone_from_civil(self->v.time.zone, &date);
    *out = with_instant(self, t);
    return true;
}

/* Returns the nanoseconds since Go's zero time, modulo unit_ns. Go rounds times relative to that
 * instant. */
static uint64_t remainder_since_zero(struct wire_time t, uint64_t unit_ns)
{
    struct wire_time zero = WIRE_TIME_ZERO;
    __int128 ns = (__int128)(t.s - zero.s) * NS_PER_S + t.ns;
    __int128 remainder = ns % (__int128)unit_ns;
    return (uint64_t)(remainder < 0 ? remainder + (__int128)unit_ns : remainder);
}

METHOD(time_truncate)
{
    int64_t unit_ns = args[0].v.i;
    *out = *self;
    if (unit_ns > 0)
        *out = with_instant(
            self, wire_time_add_ns(self->v.time.t, -(int64_t)remainder_since_zero(
                                                       self->v.time.t, (uint64_t)unit_ns)));
    return true;
}

METHOD(time_round)
{
    int64_t unit_ns = args[0].v.i;
    *out = *self;
    if (unit_ns > 0) {
        uint64_t remainder = remainder_since_zero(self->v.time.t, (uint64_t)unit_ns);
        int64_t shift_ns = remainder + remainder < (uint64_t)unit_ns ? -(int64_t)remainder
                                                                     : unit_ns - (int64_t)remainder;
        *out = with_instant(self, wire_time_add_ns(self->v.time.t, shift_ns));
    }
    return true;
}

static const struct tval_method time_methods[] = {
    { STR_INIT("Add"), "d", time_add },
    { STR_INIT("AddDate"), "iii", time_add_date },
    { STR_INIT("After"), "t", time_after },
    { STR_INIT("Before"), "t", time_before },
    { STR_INIT("Compare"), "t", time_compare },
    { STR_INIT("Day"), "", time_day },
    { STR_INIT("Equal"), "t", time_equal },
    { STR_INIT("Format"), "s", time_format },
    { STR_INIT("GoString"), "", time_go_string },
    { STR_INIT("Hour"), "", time_hour },
    { STR_INIT("In"), "p", time_in },
    { STR_INIT("IsDST"), "", time_is_dst },
    { STR_INIT("IsZero"), "", time_is_zero },
    { STR_INIT("Local"), "", time_local },
    { STR_INIT("Location"), "", time_location },
    { STR_INIT("Minute"), "", time_minute },
    { STR_INIT("Month"), "", time_month },
    { STR_INIT("Nanosecond"), "", time_nanosecond },
    { STR_INIT("Round"), "d", time_round },
    { STR_INIT("Second"), "", time_second },
    { STR_INIT("String"), "", call_string_method },
    { STR_INIT("Sub"), "t", time_sub },
    { STR_INIT("Truncate"), "d", time_truncate },
    { STR_INIT("UTC"), "", time_utc },
    { STR_INIT("Unix"), "", time_unix },
    { STR_INIT("UnixMicro"), "", time_unix_micro },
    { STR_INIT("UnixMilli"), "", time_unix_milli },
    { STR_INIT("UnixNano"), "", time_unix_nano },
    { STR_INIT("Weekday"), "", time_weekday },
    { STR_INIT("Year"), "", time_year },
    { STR_INIT("YearDay"), "", time_yearday },
};
const struct tval_class tval_time_class = { .name = STR_INIT("time.Time"),
                                            .description = "a time",
                                            .kind = TVAL_TIME,
                                            .methods = time_methods,
                                            .methods_count = ARRAY_LEN(time_methods),
                                            .string = time_string };

/* ---- durations ---- */

static void duration_string(const struct tval *self, struct buf *out)
{
    go_duration_write(out, self->v.i);
}

/* Converts whole units and the remainder separately, as Go does, to preserve precision. */
static double in_units(int64_t ns, int64_t unit)
{
    return (double)(ns / unit) + (double)(ns % unit) / (double)unit;
}

METHOD(duration_hours)
{
    *out = tval_float(in_units(self->v.i, 3600 * NS_PER_S));
    return true;
}

METHOD(duration_minutes)
{
    *out = tval_float(in_units(self->v.i, 60 * NS_PER_S));
    return true;
}

METHOD(duration_seconds)
{
    *out = tval_float(in_units(self->v.i, NS_PER_S));
    return true;
}

METHOD(duration_milliseconds)
{
    *out = tval_int64(self->v.i / 1000000);
    return true;
}

METHOD(duration_microseconds)
{
    *out = tval_int64(self->v.i / 1000);
    return true;
}

METHOD(duration_nanoseconds)
{
    *out = tval_int64(self->v.i);
    return true;
}

METHOD(duration_abs)
{
    const int64_t ns = max_i64(self->v.i, -INT64_MAX); /* INT64_MIN has no positive counterpart. */
    *out = tval_duration(ns < 0 ? -ns : ns);
    return true;
}

METHOD(duration_truncate)
{
    int64_t unit_ns = args[0].v.i;
    *out = tval_duration(unit_ns <= 0 ? self->v.i : self->v.i - self->v.i % unit_ns);
    return true;
}

METHOD(duration_round)
{
    const int64_t ns = self->v.i, unit_ns = args[0].v.i;
    *out = *self;
    if (unit_ns <= 0)
        return true;

    const int64_t remainder = ns % unit_ns;
    const int64_t distance = remainder < 0 ? -remainder : remainder;
    int64_t rounded = ns - remainder;

    /* Halfway values round away from zero, and the result saturates. */
    if (distance >= unit_ns - distance) {
        const int64_t step = ns < 0 ? -unit_ns : unit_ns;
        const int64_t truncated = rounded;
        if (__builtin_add_overflow(truncated, step, &rounded))
            rounded = ns < 0 ? INT64_MIN : INT64_MAX;
    }
    *out = tval_duration(rounded);
    return true;
}

static const struct tval_method duration_methods[] = {
    { STR_INIT("Abs"), "", duration_abs },
    { STR_INIT("Hours"), "", duration_hours },
    { STR_INIT("Microseconds"), "", duration_microseconds },
    { STR_INIT("Milliseconds"), "", duration_milliseconds },
    { STR_INIT("Minutes"), "", duration_minutes },
    { STR_INIT("Nanoseconds"), "", duration_nanoseconds },
    { STR_INIT("Round"), "d", duration_round },
    { STR_INIT("Seconds"), "", duration_seconds },
    { STR_INIT("String"), "", call_string_method },
    { STR_INIT("Truncate"), "d", duration_truncate },
};
const struct tval_class tval_duration_class = { .name = STR_INIT("time.Duration"),
                                                .description = "a duration",
                                                .kind = TVAL_INT,
                                                .methods = duration_methods,
                                                .methods_count = ARRAY_LEN(duration_methods),
                                                .string = duration_string };

/* ---- months, weekdays, zones ---- */

static void month_string(const struct tval *self, struct buf *out)
{
    if (self->v.i >= 1 && self->v.i <= 12)
        buf_str(out, go_month_name((int)self->v.i));
    else
        buf_printf(out, "%%!Month(%lld)", (long long)self->v.i);
}

static void weekday_string(const struct tval *self, struct buf *out)
{
    if (self->v.i >= 0 && self->v.i <= 6)
        buf_str(out, go_weekday_name((int)self->v.i));
    else
        buf_printf(out, "%%!Weekday(%lld)", (long long)self->v.i);
}

/* Appends the name of a location. An unnamed offset appends nothing. */
static void zone_string(const struct tval *self, struct buf *out)
{
    const struct tval_time *fixed = fixed_location(self);
    if (!fixed)
        buf_str(out, zone_name(self->v.ref.p));
    else if (fixed->location == TVAL_LOCATION_NAMED)
        buf_c(out, fixed->zone);
}

static const struct tval_method string_method[] = { { STR_INIT("String"), "",
                                                      call_string_method } };
const struct tval_class tval_month_class = { .name = STR_INIT("time.Month"),
                                             .description = "a month",
                                             .kind = TVAL_INT,
                                             .methods = string_method,
                                             .methods_count = 1,
                                             .string = month_string };
const struct tval_class tval_weekday_class = { .name = STR_INIT("time.Weekday"),
                                               .description = "a weekday",
                                               .kind = TVAL_INT,
                                               .methods = string_method,
                                               .methods_count = 1,
                                               .string = weekday_string };
const struct tval_class tval_zone_class = { .name = STR_INIT("*time.Location"),
                                            .description = "a time zone",
                                            .kind = TVAL_STRUCT,
                                            .pointer = true,
                                            .methods = string_method,
                                            .methods_count = 1,
                                            .string = zone_string };
