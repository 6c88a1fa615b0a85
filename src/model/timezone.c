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
#include "base/refcount.h"

#define HOUR_S           3600
#define DAY_S            86400
#define OFFSET_HOURS_MAX 168
#define LOCAL_ZONE_PATH  "/etc/localtime"
#define NIXOS_ZONE_DIR   "/etc/zoneinfo"

/* Dates and weekdays of the Gregorian calendar repeat after 400 years. */
#define CALENDAR_CYCLE_S (INT64_C(146097) * DAY_S)

#define HEADER_BYTES 44
#define TYPE_BYTES   6 /* a 32-bit offset, a DST flag and the index of the abbreviation */
enum { TYPE_DST_AT = 4, TYPE_ABBREVIATION_AT = 5 };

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
    struct refcount refs;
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

static bool scan_optional(struct scanner *scanner, char c)
{
    bool present = scanner->rest.n > 0 && scanner->rest.p[0] == c;
    if (present)
        scanner->rest = str_from(scanner->rest, 1);
    return present;
}

static void scan_required(struct scanner *scanner, char c)
{
    if (!scan_optional(scanner, c))
        scanner->failed = true;
}

static struct str scan_while(struct scanner *scanner, bool (*accept)(char))
{
    struct str run = str_of(scanner->rest.p, 0);
    while (run.n < scanner->rest.n && accept(run.p[run.n]))
        run.n++;
    scanner->rest = str_from(scanner->rest, run.n);
    return run;
}

static int scan_number(struct scanner *scanner, int min, int max)
{
    struct str digits = scan_while(scanner, ascii_is_digit);
    int value = 0;
    for (size_t i = 0; i < digits.n && value <= max; i++)
        value = value * 10 + (digits.p[i] - '0');
    if (digits.n == 0 || value < min || value > max)
        scanner->failed = true;
    return value;
}

/* Scans [+|-]hh[:mm[:ss]] and returns seconds. */
static int32_t scan_clock(struct scanner *scanner)
{
    int sign = !scan_optional(scanner, '+') && scan_optional(scanner, '-') ? -1 : 1;
    int32_t seconds = scan_number(scanner, 0, OFFSET_HOURS_MAX) * HOUR_S;
    for (int unit_s = 60; unit_s > 0 && scan_optional(scanner, ':'); unit_s /= 60)
        seconds += scan_number(scanner, 0, 59) * unit_s;
    return sign * seconds;
}

static bool is_quoted_abbreviation_char(char c)
{
    return ascii_is_alnum(c) || c == '+' || c == '-';
}

/* Scans "CET" or "<+03>". */
static struct str scan_abbreviation(struct scanner *scanner)
{
    bool quoted = scan_optional(scanner, '<');
    struct str name = scan_while(scanner, quoted ? is_quoted_abbreviation_char : ascii_is_alpha);
    if (quoted)
        scan_required(scanner, '>');
    else if (name.n < 3)
        scanner->failed = true;
    return name;
}

/* Scans ",date[/time]". */
static struct yearly_change scan_change(struct scanner *scanner)
{
    struct yearly_change change = { .form = DATE_DAY_OF_YEAR };
    scan_required(scanner, ',');

    if (scan_optional(scanner, 'M')) {
        change.form = DATE_WEEKDAY_OF_MONTH;
        change.month = scan_number(scanner, 1, 12);
        scan_required(scanner, '.');
        change.week = scan_number(scanner, 1, 5);
        scan_required(scanner, '.');
        change.day = scan_number(scanner, 0, 6);
    } else if (scan_optional(scanner, 'J')) {
        change.form = DATE_WITHOUT_LEAP_DAY;
        change.day = scan_number(scanner, 1, 365);
    } else {
        change.day = scan_number(scanner, 0, 365);
    }

    change.time_s = scan_optional(scanner, '/') ? scan_clock(scanner) : 2 * HOUR_S;
    return change;
}

static bool at_end_of_field(const struct scanner *scanner)
{
    return scanner->rest.n == 0 || scanner->rest.p[0] == ',';
}

/* Parses "std offset [dst [offset] [,start,end]]". The offsets count west of UTC. */
static bool parse_rule(struct str text, struct tz_rule *rule)
{
    struct scanner scanner = { .rest = text };
    rule->standard.abbreviation = scan_abbreviation(&scanner);
    rule->standard.offset_s = -scan_clock(&scanner);
    if (at_end_of_field(&scanner))
        return !scanner.failed;

    rule->daylight.dst = true;
    rule->daylight.abbreviation = scan_abbreviation(&scanner);
    rule->daylight.offset_s =
        at_end_of_field(&scanner) ? rule->standard.offset_s + HOUR_S : -scan_clock(&scanner);

    /* POSIX leaves the default dates open. The tz database uses those of the United States. */
    if (scanner.rest.n == 0)
        scanner.rest = STR(",M3.2.0,M11.1.0");
    rule->daylight_start = scan_change(&scanner);
    rule->daylight_end = scan_change(&scanner);
    return !scanner.failed && scanner.rest.n == 0;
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
        civil_from_unix(civil_to_unix(&date), /*ns=*/0, /*offset_s=*/0, &week_start);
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
    civil_from_unix(unix_s, /*ns=*/0, /*offset_s=*/0, &now);

    /* A change of the next year can fall into this UTC year. Search backwards from there. */
    for (int64_t year = now.year + 1;; year--) {
        int64_t start = change_time(&rule->daylight_start, year, &rule->standard);
        int64_t end = change_time(&rule->daylight_end, year, &rule->daylight);
        /* In the southern hemisphere, daylight saving time ends earlier in the year than it
         * starts. */
        if (start <= unix_s && (end > unix_s || end < start))
            return rule->daylight;
        if (end <= unix_s)
            return rule->standard;
    }
}

/* ---- TZif data blocks ---- */

static int64_t transition_time(const struct tables *tables, size_t i)
{
    const uint8_t *entry = tables->transition_times + i * tables->time_bytes;
    return tables->time_bytes == 8 ? (int64_t)get_be64(entry) : (int32_t)get_be32(entry);
}

static struct zone_offset local_time_type(const struct tables *tables, size_t i)
{
    const uint8_t *entry = tables->types + i * TYPE_BYTES;
    return (struct zone_offset){ .offset_s = (int32_t)get_be32(entry),
                                 .dst = entry[TYPE_DST_AT] != 0,
                                 .abbreviation =
                                     str_c(tables->abbreviations.p + entry[TYPE_ABBREVIATION_AT]) };
}

/* Locates the tables of the header and data block at the front of *rest, and consumes both. */
static bool locate_tables(struct str *rest, size_t time_bytes, struct tables *tables)
{
    if (rest->n < HEADER_BYTES || !str_starts(*rest, STR("TZif")))
        return false;

    /* The header ends with six 32-bit counts (RFC 8536, section 3.1). */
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

    *tables = (struct tables){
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
static bool tables_valid(const struct tables *tables)
{
    if (tables->type_count == 0 || !str_ends(tables->abbreviations, STR("\0")))
        return false;

    for (size_t i = 0; i < tables->type_count; i++) {
        const uint8_t *type = tables->types + i * TYPE_BYTES;
        int32_t offset_s = (int32_t)get_be32(type);
        if (type[TYPE_ABBREVIATION_AT] >= tables->abbreviations.n ||
            offset_s > OFFSET_HOURS_MAX * HOUR_S || offset_s < -OFFSET_HOURS_MAX * HOUR_S)
            return false;
    }

    for (size_t i = 0; i < tables->transition_count; i++) {
        if (tables->transition_types[i] >= tables->type_count ||
            (i > 0 && transition_time(tables, i) <= transition_time(tables, i - 1)))
            return false;
    }
    return true;
}

/* Fills in the tables and the rule. A missing or malformed footer leaves the zone without a
 * rule. */
static bool parse_file(struct str file, struct zone *zone)
{
    struct str rest = file;
    if (!locate_tables(&rest, 4, &zone->tables))
        return false;

    /* The version follows "TZif". Later versions add a block with 64-bit times, and the footer. */
    bool is_version_1 = file.p[4] == '\0';
    if (!is_version_1) {
        if (!locate_tables(&rest, 8, &zone->tables))
            return false;

        size_t length = str_find_byte(str_from(rest, 1), '\n');
        zone->has_rule = str_starts(rest, STR("\n")) && length != STR_NPOS &&
                         parse_rule(str_sub(rest, 1, length), &zone->rule);
    }
    return tables_valid(&zone->tables);
}

/* ---- Loading and ownership ---- */

struct zone *zone_parse(struct str name, struct str tzif, struct err *err)
{
    if (tzif.n >= HEADER_BYTES && tzif.n <= ZONE_BYTES_MAX) {
        struct zone *zone = mem_alloc(sizeof *zone + tzif.n + name.n + 1);
        refcount_init(&zone->refs);
        memcpy(zone->storage, tzif.p, tzif.n);
        if (name.n > 0)
            memcpy(zone->storage + tzif.n, name.p, name.n);
        zone->name = str_of(zone->storage + tzif.n, name.n);

        if (parse_file(str_of(zone->storage, tzif.n), zone))
            return zone;
        mem_free(zone);
    }
    err_set(err, ERR_CORRUPT, "malformed time zone information");
    return NULL;
}

/* Loads the file at directory + file as the zone `name`. */
static struct zone *load_file(struct fs *fs, const char *directory, struct str file,
                              struct str name, struct err *err)
{
    struct buf path = { 0 }, contents = { 0 };
    struct zone *zone = NULL;
    buf_c(&path, directory);
    buf_str(&path, file);

    if (fs_read_file(fs, buf_view(&path), ZONE_BYTES_MAX, &contents, err))
        zone = zone_parse(name, buf_view(&contents), err);
    else
        err_set(err, ERR_INVALID, "unknown time zone %.*s", STR_ARG(name));

    buf_deinit(&path);
    buf_deinit(&contents);
    return zone;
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

    struct err ignored;
    struct zone *zone = load_file(fs, ZONE_DIR "/", name, name, err);
    return zone ? zone : load_file(fs, NIXOS_ZONE_DIR "/", name, name, &ignored);
}

struct zone *zone_load_local(struct fs *fs, bool tz_set, struct str tz_env)
{
    struct str source = STR(LOCAL_ZONE_PATH);
    if (tz_set)
        source = str_starts(tz_env, STR(":")) ? str_from(tz_env, 1) : tz_env;

    struct err ignored;
    struct str name = str_eq(source, STR(LOCAL_ZONE_PATH)) ? STR("Local") : source;
    struct zone *zone = str_starts(source, STR("/")) ? load_file(fs, "", source, name, &ignored)
                                                     : zone_load(fs, source, NULL, &ignored);
    return zone ? zone : &utc;
}

struct zone *zone_utc(void)
{
    return &utc;
}

struct zone *zone_retain(struct zone *zone)
{
    if (zone != NULL && zone != &utc)
        refcount_retain(&zone->refs);
    return zone;
}

void zone_release(struct zone *zone)
{
    if (zone != NULL && zone != &utc && refcount_release(&zone->refs))
        mem_free(zone);
}

/* ---- Lookups ---- */

struct str zone_name(const struct zone *zone)
{
    return zone ? zone->name : utc.name;
}

void zone_at(const struct zone *zone, int64_t unix_s, struct zone_offset *out)
{
    if (!zone)
        zone = &utc;
    const struct tables *tables = &zone->tables;

    /* Count the transitions up to and including unix_s. */
    size_t passed = 0;
    for (size_t limit = tables->transition_count; passed < limit;) {
        size_t middle = (passed + limit) / 2;
        if (transition_time(tables, middle) <= unix_s)
            passed = middle + 1;
        else
            limit = middle;
    }

    /* Type 0 applies before the first transition (RFC 8536, section 3.2). */
    if (passed == tables->transition_count && zone->has_rule)
        *out = rule_offset_at(&zone->rule, unix_s);
    else
        *out = local_time_type(tables, passed > 0 ? tables->transition_types[passed - 1] : 0);
}

void zone_civil(const struct zone *zone, struct wire_time t, struct civil *out)
{
    struct zone_offset offset;
    zone_at(zone, t.s, &offset);
    civil_from_unix(t.s, t.ns, offset.offset_s, out);
}

struct wire_time zone_from_civil(const struct zone *zone, const struct civil *civil)
{
    /* The offset depends on the result. Starting from zero, the first round comes within a few
     * hours of the result, and the second corrects for a transition in those hours. */
    struct civil local = *civil;
    local.offset_s = 0;
    for (int round = 0; round < 2; round++) {
        struct zone_offset offset;
        zone_at(zone, civil_to_unix(&local), &offset);
        local.offset_s = offset.offset_s;
    }
    return wire_time_add_ns((struct wire_time){ civil_to_unix(&local), 0 }, civil->ns);
}
