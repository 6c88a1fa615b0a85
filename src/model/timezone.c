/* Reads time zones from TZif files (RFC 8536) and looks up the offset at a given time.
 *
 * A file lists the times at which the offset changed. From the last of them on, the POSIX TZ string
 * in the footer applies, which describes daylight saving time as two yearly dates. A zone keeps a
 * copy of the file and searches the big-endian tables in place. zone_parse() validates the tables
 * once, so lookups cannot fail and need no lock. Leap second records are ignored, because Unix time
 * does not count leap seconds.
 *
 * libc supports only one zone per process. cctz 2.3 computes wrong offsets for some zones, such as
 * Europe/Lisbon, from files in the "slim" format that zic writes by default. */
#include "model/timezone.h"

#include "base/bytes.h"
#include "base/mem.h"

#include <stdatomic.h>

#define HOUR_S           3600
#define DAY_S            86400
#define OFFSET_HOURS_MAX 168
#define LOCAL_ZONE_PATH  "/etc/localtime"

/* Dates and weekdays of the Gregorian calendar repeat after 400 years. */
#define CALENDAR_CYCLE_S (INT64_C(146097) * DAY_S)

#define HEADER_BYTES 44
#define TYPE_BYTES   6 /* a 32-bit offset, a DST flag and the index of the abbreviation */

/* The tables of one TZif data block (RFC 8536, section 3.2). */
struct tables {
    size_t time_bytes; /* 4 in the version 1 block, 8 in the second block */
    size_t transition_count, type_count;
    const uint8_t *transition_times, *transition_types, *types;
    struct str abbreviations; /* NUL-terminated strings */
};

/* A yearly change between standard time and daylight saving time. */
struct yearly_change {
    enum {
        DATE_WEEKDAY_OF_MONTH, /* Mm.w.d: weekday d of week w of month m; week 5 is the last */
        DATE_WITHOUT_LEAP_DAY, /* Jn: day n from 1, not counting 29 February */
        DATE_DAY_OF_YEAR,      /* n: day n from 0 */
    } form;
    int month, week, day;
    int32_t time_s; /* since midnight, in the local time before the change */
};

/* A parsed TZ string. The fields after `standard` are valid if daylight.dst is set. */
struct tz_rule {
    struct zone_offset standard, daylight;
    struct yearly_change daylight_start, daylight_end;
};

struct zone {
    atomic_size_t references;
    struct str name;
    struct tables tables;
    bool has_rule;
    struct tz_rule rule;
    char storage[]; /* the file followed by the name; the fields above point into it */
};

static struct zone utc = {
    .name = STR_INIT("UTC"),
    .has_rule = true,
    .rule.standard.abbreviation = STR_INIT("UTC"),
};

/* ---- TZ strings (POSIX.1-2017 section 8.3, with the extensions of RFC 8536 section 3.3.1) ---- */

/* After a syntax error, scanning continues harmlessly and the caller checks `failed` once. */
struct scanner {
    struct str rest;
    bool failed;
};

static bool scan_optional(struct scanner *s, char c)
{
    bool present = s->rest.n > 0 && s->rest.p[0] == c;
    s->rest = str_from(s->rest, present);
    return present;
}

static void scan_required(struct scanner *s, char c)
{
    s->failed |= !scan_optional(s, c);
}

static struct str scan_while(struct scanner *s, bool (*accept)(char))
{
    struct str run = str_of(s->rest.p, 0);
    while (run.n < s->rest.n && accept(run.p[run.n]))
        run.n++;
    s->rest = str_from(s->rest, run.n);
    return run;
}

static int scan_number(struct scanner *s, int min, int max)
{
    struct str digits = scan_while(s, ascii_is_digit);
    int value = 0;
    for (size_t i = 0; i < digits.n && value <= max; i++)
        value = value * 10 + (digits.p[i] - '0');
    s->failed |= digits.n == 0 || value < min || value > max;
    return value;
}

/* Scans [+|-]hh[:mm[:ss]] and returns seconds. */
static int32_t scan_clock(struct scanner *s)
{
    int sign = !scan_optional(s, '+') && scan_optional(s, '-') ? -1 : 1;
    int32_t seconds = scan_number(s, 0, OFFSET_HOURS_MAX) * HOUR_S;
    for (int unit_s = 60; unit_s > 0 && scan_optional(s, ':'); unit_s /= 60)
        seconds += scan_number(s, 0, 59) * unit_s;
    return sign * seconds;
}

static bool is_quoted_abbreviation_char(char c)
{
    return ascii_is_alnum(c) || c == '+' || c == '-';
}

/* Scans "CET" or "<+03>". */
static struct str scan_abbreviation(struct scanner *s)
{
    bool quoted = scan_optional(s, '<');
    struct str name = scan_while(s, quoted ? is_quoted_abbreviation_char : ascii_is_alpha);
    s->failed |= quoted ? !scan_optional(s, '>') : name.n < 3;
    return name;
}

/* Scans ",date[/time]". */
static struct yearly_change scan_change(struct scanner *s)
{
    struct yearly_change change = { .form = DATE_DAY_OF_YEAR };
    scan_required(s, ',');

    if (scan_optional(s, 'M')) {
        change.form = DATE_WEEKDAY_OF_MONTH;
        change.month = scan_number(s, 1, 12);
        scan_required(s, '.');
        change.week = scan_number(s, 1, 5);
        scan_required(s, '.');
        change.day = scan_number(s, 0, 6);
    } else if (scan_optional(s, 'J')) {
        change.form = DATE_WITHOUT_LEAP_DAY;
        change.day = scan_number(s, 1, 365);
    } else {
        change.day = scan_number(s, 0, 365);
    }

    change.time_s = scan_optional(s, '/') ? scan_clock(s) : 2 * HOUR_S;
    return change;
}

static bool at_end_of_field(const struct scanner *s)
{
    return s->rest.n == 0 || s->rest.p[0] == ',';
}

/* Parses "std offset [dst [offset] [,start,end]]". The offsets count west of UTC. */
static bool parse_rule(struct str text, struct tz_rule *rule)
{
    struct scanner s = { .rest = text };
    rule->standard.abbreviation = scan_abbreviation(&s);
    rule->standard.offset_s = -scan_clock(&s);
    if (at_end_of_field(&s))
        return !s.failed;

    rule->daylight.dst = true;
    rule->daylight.abbreviation = scan_abbreviation(&s);
    rule->daylight.offset_s =
        at_end_of_field(&s) ? rule->standard.offset_s + HOUR_S : -scan_clock(&s);

    /* POSIX leaves the default dates open. The tz database uses those of the United States. */
    if (s.rest.n == 0)
        s.rest = STR(",M3.2.0,M11.1.0");
    rule->daylight_start = scan_change(&s);
    rule->daylight_end = scan_change(&s);
    return !s.failed && s.rest.n == 0;
}

/* Returns the Unix time of a change in the given year. */
static int64_t change_time(const struct yearly_change *change, int64_t year,
                           const struct zone_offset *before)
{
    /* civil_to_unix() carries excess days into the following months. */
    struct civil date = { .year = year, .month = 1, .day = change->day + 1 };

    if (change->form == DATE_WITHOUT_LEAP_DAY) {
        const int days_before_march = 31 + 28;
        date.month = change->day > days_before_march ? 3 : 1;
        date.day = change->day > days_before_march ? change->day - days_before_march : change->day;
    } else if (change->form == DATE_WEEKDAY_OF_MONTH) {
        /* Find the weekday among the seven days that begin at date.day. */
        struct civil week_start;
        date.month = change->month;
        date.day = change->week < 5 ? 7 * change->week - 6 : days_in_month(year, date.month) - 6;
        civil_from_unix(civil_to_unix(&date), 0, 0, &week_start);
        date.day += (change->day - week_start.weekday + 7) % 7;
    }
    return civil_to_unix(&date) + change->time_s - before->offset_s;
}

/* Returns the offset that the most recent change selected. */
static struct zone_offset rule_offset_at(const struct tz_rule *rule, int64_t unix_s)
{
    if (!rule->daylight.dst)
        return rule->standard;

    /* An equivalent time near the epoch keeps the arithmetic from overflowing. */
    struct civil now;
    unix_s %= CALENDAR_CYCLE_S;
    civil_from_unix(unix_s, 0, 0, &now);

    /* A change of the next year can fall into this UTC year. Search backwards from there. */
    for (int64_t year = now.year + 1;; year--) {
        int64_t start = change_time(&rule->daylight_start, year, &rule->standard);
        int64_t end = change_time(&rule->daylight_end, year, &rule->daylight);
        if (start <= unix_s && (end > unix_s || end < start))
            return rule->daylight;
        if (end <= unix_s)
            return rule->standard;
    }
}

/* ---- TZif data blocks ---- */

static int64_t transition_time(const struct tables *t, size_t i)
{
    const uint8_t *p = t->transition_times + i * t->time_bytes;
    return t->time_bytes == 8 ? (int64_t)get_be64(p) : (int32_t)get_be32(p);
}

static struct zone_offset local_time_type(const struct tables *t, size_t i)
{
    const uint8_t *p = t->types + i * TYPE_BYTES;
    return (struct zone_offset){ .offset_s = (int32_t)get_be32(p),
                                 .dst = p[4] != 0,
                                 .abbreviation = str_c(t->abbreviations.p + p[5]) };
}

/* Locates the tables of the header and data block at the front of *rest, and consumes both. */
static bool locate_tables(struct str *rest, size_t time_bytes, struct tables *t)
{
    if (rest->n < HEADER_BYTES || !str_starts(*rest, STR("TZif")))
        return false;

    const uint8_t *header = (const uint8_t *)rest->p;
    uint64_t indicators = (uint64_t)get_be32(header + 20) + get_be32(header + 24);
    uint64_t leap_seconds = get_be32(header + 28);
    uint64_t transitions = get_be32(header + 32);
    uint64_t types = get_be32(header + 36);
    uint64_t abbreviation_bytes = get_be32(header + 40);

    uint64_t types_at = HEADER_BYTES + transitions * (time_bytes + 1);
    uint64_t abbreviations_at = types_at + types * TYPE_BYTES;
    uint64_t end =
        abbreviations_at + abbreviation_bytes + leap_seconds * (time_bytes + 4) + indicators;
    if (end > rest->n)
        return false;

    *t = (struct tables){
        .time_bytes = time_bytes,
        .transition_count = transitions,
        .type_count = types,
        .transition_times = header + HEADER_BYTES,
        .transition_types = header + types_at - transitions,
        .types = header + types_at,
        .abbreviations = str_sub(*rest, abbreviations_at, abbreviation_bytes),
    };
    *rest = str_from(*rest, end);
    return true;
}

/* Checks what lookups rely on: indexes in range, bounded offsets and ascending times. */
static bool tables_valid(const struct tables *t)
{
    if (t->type_count == 0 || !str_ends(t->abbreviations, STR("\0")))
        return false;

    for (size_t i = 0; i < t->type_count; i++) {
        const uint8_t *type = t->types + i * TYPE_BYTES;
        int32_t offset_s = (int32_t)get_be32(type);
        if (type[5] >= t->abbreviations.n || offset_s > OFFSET_HOURS_MAX * HOUR_S ||
            offset_s < -OFFSET_HOURS_MAX * HOUR_S)
            return false;
    }

    for (size_t i = 0; i < t->transition_count; i++) {
        if (t->transition_types[i] >= t->type_count ||
            (i > 0 && transition_time(t, i) <= transition_time(t, i - 1)))
            return false;
    }
    return true;
}

/* Fills in the tables and the rule. A missing or malformed footer leaves the zone without a rule. */
static bool parse_file(struct str file, struct zone *z)
{
    struct str rest = file;
    if (!locate_tables(&rest, 4, &z->tables))
        return false;

    bool is_version_1 = file.p[4] == '\0';
    if (!is_version_1) {
        if (!locate_tables(&rest, 8, &z->tables))
            return false;

        size_t length = str_find_byte(str_from(rest, 1), '\n');
        z->has_rule = str_starts(rest, STR("\n")) && length != STR_NPOS &&
                      parse_rule(str_sub(rest, 1, length), &z->rule);
    }
    return tables_valid(&z->tables);
}

/* ---- Loading and ownership ---- */

struct zone *zone_parse(struct str name, struct str tzif, struct err *err)
{
    if (tzif.n >= HEADER_BYTES && tzif.n <= ZONE_BYTES_MAX) {
        struct zone *z = mem_alloc(sizeof *z + tzif.n + name.n + 1);
        atomic_init(&z->references, 1);
        memcpy(z->storage, tzif.p, tzif.n);
        if (name.n > 0)
            memcpy(z->storage + tzif.n, name.p, name.n);
        z->name = str_of(z->storage + tzif.n, name.n);

        if (parse_file(str_of(z->storage, tzif.n), z))
            return z;
        mem_free(z);
    }
    err_set(err, ERR_CORRUPT, "malformed time zone information");
    return NULL;
}

/* Loads the file at directory + file as the zone `name`. */
static struct zone *load_file(struct fs *fs, const char *directory, struct str file,
                              struct str name, struct err *err)
{
    struct buf path = { 0 }, contents = { 0 };
    struct zone *z = NULL;
    buf_c(&path, directory);
    buf_str(&path, file);

    if (fs_read_file(fs, buf_view(&path), ZONE_BYTES_MAX, &contents, err))
        z = zone_parse(name, buf_view(&contents), err);
    else
        err_set(err, ERR_INVALID, "unknown time zone %.*s", STR_ARG(name));

    buf_deinit(&path);
    buf_deinit(&contents);
    return z;
}

struct zone *zone_load(struct fs *fs, struct str name, struct zone *local, struct err *err)
{
    if (str_eq(name, STR("Local")))
        return local ? zone_retain(local) : &utc;
    if (name.n == 0 || str_eq(name, utc.name))
        return &utc;

    /* Names come from templates, so they must not select a file outside the database. */
    if (name.p[0] == '/' || name.p[0] == '\\' || str_contains(name, STR("..")) ||
        str_contains(name, STR("\0"))) {
        err_set(err, ERR_INVALID, "time: invalid location name");
        return NULL;
    }
    return load_file(fs, ZONE_DIR "/", name, name, err);
}

struct zone *zone_load_local(struct fs *fs, bool tz_set, struct str tz_env)
{
    struct str source = STR(LOCAL_ZONE_PATH);
    if (tz_set)
        source = str_from(tz_env, str_starts(tz_env, STR(":")));

    struct err ignored;
    struct str name = str_eq(source, STR(LOCAL_ZONE_PATH)) ? STR("Local") : source;
    struct zone *z = str_starts(source, STR("/")) ? load_file(fs, "", source, name, &ignored)
                                                  : zone_load(fs, source, NULL, &ignored);
    return z ? z : &utc;
}

struct zone *zone_utc(void)
{
    return &utc;
}

struct zone *zone_retain(struct zone *z)
{
    if (z != NULL && z != &utc)
        atomic_fetch_add(&z->references, 1);
    return z;
}

void zone_release(struct zone *z)
{
    if (z != NULL && z != &utc && atomic_fetch_sub(&z->references, 1) == 1)
        mem_free(z);
}

/* ---- Lookups ---- */

struct str zone_name(const struct zone *z)
{
    return z ? z->name : utc.name;
}

void zone_at(const struct zone *z, int64_t unix_s, struct zone_offset *out)
{
    z = z ? z : &utc;
    const struct tables *t = &z->tables;

    /* Count the transitions up to and including unix_s. */
    size_t passed = 0;
    for (size_t limit = t->transition_count; passed < limit;) {
        size_t middle = (passed + limit) / 2;
        if (transition_time(t, middle) <= unix_s)
            passed = middle + 1;
        else
            limit = middle;
    }

    /* Type 0 applies before the first transition (RFC 8536, section 3.2). */
    if (passed == t->transition_count && z->has_rule)
        *out = rule_offset_at(&z->rule, unix_s);
    else
        *out = local_time_type(t, passed > 0 ? t->transition_types[passed - 1] : 0);
}

void zone_civil(const struct zone *z, struct wire_time t, struct civil *out)
{
    struct zone_offset offset;
    zone_at(z, t.s, &offset);
    civil_from_unix(t.s, t.ns, offset.offset_s, out);
}

struct wire_time zone_from_civil(const struct zone *z, const struct civil *c)
{
    /* The offset depends on the result. Starting from zero, the first round comes within a few
     * hours of the result, and the second corrects for a transition in those hours. */
    struct civil local = *c;
    local.offset_s = 0;
    for (int round = 0; round < 2; round++) {
        struct zone_offset offset;
        zone_at(z, civil_to_unix(&local), &offset);
        local.offset_s = offset.offset_s;
    }
    return wire_time_add_ns((struct wire_time){ civil_to_unix(&local), 0 }, c->ns);
}
