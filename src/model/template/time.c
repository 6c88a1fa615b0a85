/* The template methods of time.Time, time.Duration, time.Month, time.Weekday and *time.Location.
 *
 * A time stores its UTC offset together with its zone, so printing needs no lookup. Every function
 * that changes the zone or the instant must update offset_s. Go methods that return two non-error
 * values cannot be called from a template and are omitted. */
#include "model/template/func_int.h"
#include "model/template/value.h"

#include "base/num.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/gotime.h"

#include <math.h>

#define NS_PER_S INT64_C(1000000000)

void tval_to_go_time(const struct tval *v, struct go_time *out)
{
    const struct tval_time *t = &v->v.time;
    *out = (struct go_time){ .t = t->t };
    switch (t->location) {
    case TVAL_LOCATION_ZONE:
        out->zone = t->in;
        break;
    case TVAL_LOCATION_NAMED:
        out->fixed = true;
        out->offset_s = t->offset_s;
        out->abbreviation = str_c(t->in);
        break;
    case TVAL_LOCATION_OFFSET:
        out->fixed = t->offset_s != 0;
        out->offset_s = t->offset_s;
        break;
    }
}

struct tval tval_from_go_time(struct arena *a, const struct go_time *t)
{
    struct tval v = tval_at_time(t->t, 0);
    v.v.time.offset_s = go_time_offset(t).offset_s;
    if (t->fixed && t->abbreviation.n > 0) {
        v.v.time.location = TVAL_LOCATION_NAMED;
        v.v.time.in = arena_cstr(a, t->abbreviation);
    } else if (!t->fixed && t->zone) {
        v.v.time.location = TVAL_LOCATION_ZONE;
        v.v.time.in = t->zone;
    }
    return v;
}

/* Returns the time t in the location of `self`. */
static struct tval with_instant(const struct tval *self, struct wire_time t)
{
    struct tval v = *self;
    v.v.time.t = t;
    if (v.v.time.location == TVAL_LOCATION_ZONE) {
        struct zone_offset o;
        zone_at(v.v.time.in, t.s, &o);
        v.v.time.offset_s = o.offset_s;
    }
    return v;
}

static struct civil civil_of(const struct tval *v)
{
    struct civil c;
    civil_from_unix(v->v.time.t.s, v->v.time.t.ns, v->v.time.offset_s, &c);
    return c;
}

static void time_string(const struct tval *self, struct buf *out)
{
    struct go_time t;
    tval_to_go_time(self, &t);
    go_time_format(out, GO_TIME_DEFAULT, &t);
}

#define METHOD(name_)                                                                              \
    static bool name_(MAY_IGNORE struct tval_call *c, const struct tval *self,                     \
                      MAY_IGNORE const struct tval *args, MAY_IGNORE size_t args_count,            \
                      struct tval *out, MAY_IGNORE struct err *err)

METHOD(time_format)
{
    struct buf b;
    struct go_time t;
    call_buf(c, &b);
    tval_to_go_time(self, &t);
    go_time_format(&b, args[0].v.s, &t);
    return call_result(c, &b, out, err);
}

METHOD(time_text)
{
    struct buf b;
    call_buf(c, &b);
    self->class->string(self, &b);
    return call_result(c, &b, out, err);
}

void tval_time_go_syntax(const struct tval *v, struct buf *out)
{
    const struct tval_time *t = &v->v.time;
    struct civil d = civil_of(v);
    buf_printf(out, "time.Date(%lld, time.%.*s, %d, %d, %d, %d, %d, ", (long long)d.year,
               STR_ARG(go_month_name(d.month)), d.day, d.hour, d.minute, d.second, d.ns);

    bool utc = t->location == TVAL_LOCATION_ZONE
                   ? !t->in
                   : t->location == TVAL_LOCATION_OFFSET && t->offset_s == 0;
    if (utc) {
        buf_c(out, "time.UTC)");
        return;
    }

    struct str name = STR_EMPTY;
    if (t->location == TVAL_LOCATION_ZONE)
        name = zone_name(t->in);
    else if (t->location == TVAL_LOCATION_NAMED)
        name = str_c(t->in);

    buf_c(out, "time.Location(");
    go_quote(out, name);
    buf_c(out, "))");
}

METHOD(time_go_string)
{
    struct buf b;
    call_buf(c, &b);
    tval_time_go_syntax(self, &b);
    return call_result(c, &b, out, err);
}

METHOD(time_unix)
{
    *out = tval_int64(self->v.time.t.s);
    return true;
}

/* Converts a time to a count of smaller units. Overflow wraps around, as it does in Go. */
static int64_t scaled(const struct tval *v, uint64_t per_s, int64_t ns_each)
{
    return (int64_t)((uint64_t)v->v.time.t.s * per_s + (uint64_t)(v->v.time.t.ns / ns_each));
}

METHOD(time_unix_milli)
{
    *out = tval_int64(scaled(self, 1000, 1000000));
    return true;
}

METHOD(time_unix_micro)
{
    *out = tval_int64(scaled(self, 1000000, 1000));
    return true;
}

METHOD(time_unix_nano)
{
    *out = tval_int64(scaled(self, 1000000000, 1));
    return true;
}

METHOD(time_utc)
{
    *out = tval_at_time(self->v.time.t, 0);
    return true;
}

struct tval tval_in_zone(struct wire_time t, const struct zone *z)
{
    struct tval v = tval_at_time(t, 0);
    v.v.time.location = z ? TVAL_LOCATION_ZONE : TVAL_LOCATION_OFFSET;
    v.v.time.in = z;
    return with_instant(&v, t);
}

METHOD(time_local)
{
    *out = tval_in_zone(self->v.time.t, call_zone(c, STR("Local")));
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
    out->v.time.in = fixed->in;
    return true;
}

METHOD(time_location)
{
    const struct tval_time *t = &self->v.time;
    if (t->location == TVAL_LOCATION_NAMED ||
        (t->location == TVAL_LOCATION_OFFSET && t->offset_s != 0)) {
        struct tval_time *fixed = ARENA_NEW(c->arena, struct tval_time);
        *fixed = *t;
        *out = tval_ref(&tval_zone_class, fixed, 1);
    } else {
        *out = tval_ref(&tval_zone_class, t->location == TVAL_LOCATION_ZONE ? t->in : NULL, 0);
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
static int64_t clamp(int64_t v, int64_t bound)
{
    return v > bound ? bound : v < -bound ? -bound : v;
}

METHOD(time_add_date)
{
    struct civil d = civil_of(self);
    d.year += clamp(args[0].v.i, 1000000000);
    d.month += (int)clamp(args[1].v.i, 1000000000);
    d.day += (int)clamp(args[2].v.i, 1000000000);

    struct wire_time t = { civil_to_unix(&d), d.ns };
    if (self->v.time.location == TVAL_LOCATION_ZONE)
        t = zone_from_civil(self->v.time.in, &d);
    *out = with_instant(self, t);
    return true;
}

/* Returns the nanoseconds since Go's zero time, modulo d. Go rounds times relative to that instant.
 */
static uint64_t remainder_since_zero(struct wire_time t, uint64_t d)
{
    struct wire_time zero = WIRE_TIME_ZERO;
    __int128 ns = (__int128)(t.s - zero.s) * NS_PER_S + t.ns;
    __int128 r = ns % (__int128)d;
    return (uint64_t)(r < 0 ? r + (__int128)d : r);
}

METHOD(time_truncate)
{
    int64_t d = args[0].v.i;
    *out = *self;
    if (d > 0)
        *out = with_instant(
            self, wire_time_add_ns(self->v.time.t,
                                   -(int64_t)remainder_since_zero(self->v.time.t, (uint64_t)d)));
    return true;
}

METHOD(time_round)
{
    int64_t d = args[0].v.i;
    *out = *self;
    if (d > 0) {
        uint64_t r = remainder_since_zero(self->v.time.t, (uint64_t)d);
        int64_t by = r + r < (uint64_t)d ? -(int64_t)r : d - (int64_t)r;
        *out = with_instant(self, wire_time_add_ns(self->v.time.t, by));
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
    { STR_INIT("String"), "", time_text },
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
    int64_t d = self->v.i;
    *out = tval_duration(d >= 0 ? d : d == INT64_MIN ? INT64_MAX : -d);
    return true;
}

METHOD(duration_truncate)
{
    int64_t m = args[0].v.i;
    *out = tval_duration(m <= 0 ? self->v.i : self->v.i - self->v.i % m);
    return true;
}

METHOD(duration_round)
{
    int64_t d = self->v.i, m = args[0].v.i;
    *out = *self;
    if (m <= 0)
        return true;

    int64_t r = d % m;
    uint64_t abs = r < 0 ? 0 - (uint64_t)r : (uint64_t)r;
    bool up = abs + abs >= (uint64_t)m;

    int64_t rounded;
    if (!up)
        rounded = d - r;
    else if (d < 0)
        rounded = __builtin_sub_overflow(d - r, m, &rounded) ? INT64_MIN : rounded;
    else
        rounded = __builtin_add_overflow(d - r, m, &rounded) ? INT64_MAX : rounded;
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
    { STR_INIT("String"), "", time_text },
    { STR_INIT("Truncate"), "d", duration_truncate },
};
const struct tval_class tval_duration_class = { .name = STR_INIT("time.Duration"),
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
        buf_c(out, fixed->in);
}

static const struct tval_method string_method[] = { { STR_INIT("String"), "", time_text } };
const struct tval_class tval_month_class = { .name = STR_INIT("time.Month"),
                                             .kind = TVAL_INT,
                                             .methods = string_method,
                                             .methods_count = 1,
                                             .string = month_string };
const struct tval_class tval_weekday_class = { .name = STR_INIT("time.Weekday"),
                                               .kind = TVAL_INT,
                                               .methods = string_method,
                                               .methods_count = 1,
                                               .string = weekday_string };
const struct tval_class tval_zone_class = { .name = STR_INIT("*time.Location"),
                                            .kind = TVAL_STRUCT,
                                            .pointer = true,
                                            .methods = string_method,
                                            .methods_count = 1,
                                            .string = zone_string };
