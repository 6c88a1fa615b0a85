/* Tests time zones. The TZif files are generated here, so the tests do not depend on the system's
 * tzdata. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/assert_values.h"
#include "model/timezone.h"

struct shape {
    const int64_t *times;
    const uint8_t *time_types;
    size_t times_count;
    const char *rule; /* NULL: version 1 only */
};

/* Writes a TZif header (RFC 8536, section 3.1). */
static void write_header(struct buf *tzif, char version, uint32_t transitions_count,
                         uint32_t types_count, uint32_t names_bytes)
{
    buf_c(tzif, "TZif");
    buf_byte(tzif, version);
    buf_fill(tzif, '\0', 15);
    buf_be32(tzif, 0); /* isutcnt */
    buf_be32(tzif, 0); /* isstdcnt */
    buf_be32(tzif, 0); /* leapcnt */
    buf_be32(tzif, transitions_count);
    buf_be32(tzif, types_count);
    buf_be32(tzif, names_bytes);
}

/* Types: 0 LMT +0:53:28, 1 CET +1, 2 CEST +2 summer. */
static void write_types(struct buf *tzif)
{
    static const struct {
        int32_t offset_s;
        char dst, name;
    } rows[] = { { .offset_s = 3208, .dst = 0, .name = 0 },
                 { .offset_s = 3600, .dst = 0, .name = 4 },
                 { .offset_s = 7200, .dst = 1, .name = 8 } };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        buf_be32(tzif, (uint32_t)rows[i].offset_s);
        buf_byte(tzif, rows[i].dst);
        buf_byte(tzif, rows[i].name);
    }
    buf_append(tzif, "LMT\0CET\0CEST\0", 13);
}

static void write_tzif(struct buf *tzif, const struct shape *shape)
{
    if (shape->rule == NULL) {
        write_header(tzif, '\0', (uint32_t)shape->times_count, /*types_count=*/3,
                     /*names_bytes=*/13);
        for (size_t i = 0; i < shape->times_count; i++)
            buf_be32(tzif, (uint32_t)shape->times[i]);
        buf_append(tzif, shape->time_types, shape->times_count);
        write_types(tzif);
        return;
    }

    /* A version 2 file begins with a version 1 block, which the parser must skip. */
    write_header(tzif, '2', 0, /*types_count=*/1, /*names_bytes=*/4);
    buf_append(tzif, "\0\0\0\0\0\0XXX\0", 10);
    write_header(tzif, '2', (uint32_t)shape->times_count, /*types_count=*/3, /*names_bytes=*/13);
    for (size_t i = 0; i < shape->times_count; i++)
        buf_be64(tzif, (uint64_t)shape->times[i]);
    buf_append(tzif, shape->time_types, shape->times_count);
    write_types(tzif);
    buf_printf(tzif, "\n%s\n", shape->rule);
}

static const int64_t berlin_times[] = { -2422054408, 828234000, 846378000 };
static const uint8_t berlin_types[] = { 1, 2, 1 };

/* Writes three transitions of Berlin, and a POSIX TZ rule for later times. */
static void write_berlin(struct buf *tzif, const char *rule)
{
    size_t skip = rule == NULL; /* the first transition does not fit version 1 */
    struct shape shape = { .times = berlin_times + skip,
                           .time_types = berlin_types + skip,
                           .times_count = 3 - skip,
                           .rule = rule };
    write_tzif(tzif, &shape);
}

static struct zone *berlin_with_rule(const char *rule)
{
    struct buf tzif = { 0 };
    struct err err = { 0 };
    write_berlin(&tzif, rule);
    struct zone *zone = zone_parse(STR("Europe/Berlin"), buf_view(&tzif), &err);
    buf_deinit(&tzif);
    assert_non_null(zone);
    return zone;
}

static int64_t unix_time(const char *rfc3339)
{
    struct wire_time parsed;
    int32_t offset_s;
    assert_true(rfc3339_parse(str_c(rfc3339), &parsed, &offset_s));
    return parsed.s;
}

static void expect_offset(const struct zone *zone, int64_t unix_s, int32_t offset_s,
                          const char *abbreviation)
{
    struct zone_offset offset;
    zone_at(zone, unix_s, &offset);
    assert_int_equal(offset.offset_s, offset_s);
    assert_str(offset.abbreviation, abbreviation);
}

/* The zone changes from local mean time to CET in 1893 (-2422054408), and has two transitions in
 * 1996. Later times follow the rule: summer time from the last Sunday of March to that of
 * October. */
static void time_zone_offset_comes_from_transitions_then_rule(void **state)
{
    (void)state;
    struct zone *zone = berlin_with_rule("CET-1CEST,M3.5.0,M10.5.0/3");
    expect_offset(zone, -3000000000, 3208, "LMT");
    expect_offset(zone, -2422054408, 3600, "CET");
    expect_offset(zone, unix_time("1996-03-31T01:00:00Z"), 7200, "CEST");
    expect_offset(zone, unix_time("1996-10-27T00:59:59Z"), 7200, "CEST");
    expect_offset(zone, unix_time("2024-03-31T00:59:59Z"), 3600, "CET");
    expect_offset(zone, unix_time("2024-03-31T01:00:00Z"), 7200, "CEST");
    expect_offset(zone, unix_time("2024-10-27T00:59:59Z"), 7200, "CEST");
    expect_offset(zone, unix_time("2024-10-27T01:00:00Z"), 3600, "CET");
    expect_offset(zone, unix_time("2100-01-01T00:00:00Z"), 3600, "CET");
    zone_release(zone);
}

/* Version 1 has no rule. The last transition is to CET in October 1996, so July 2024 is still
 * CET. */
static void tzif_version_1_file_ends_with_its_last_transition(void **state)
{
    (void)state;
    struct zone *zone = berlin_with_rule(/*rule=*/NULL);
    expect_offset(zone, unix_time("1996-10-27T00:59:59Z"), 7200, "CEST");
    expect_offset(zone, unix_time("2024-07-03T09:46:40Z"), 3600, "CET");
    zone_release(zone);
}

static void southern_hemisphere_dst_spans_new_year(void **state)
{
    (void)state;
    struct zone *zone = berlin_with_rule("AEST-10AEDT,M10.1.0,M4.1.0/3");
    expect_offset(zone, unix_time("2024-01-01T00:00:00Z"), 39600, "AEDT");
    expect_offset(zone, unix_time("2024-07-01T00:00:00Z"), 36000, "AEST");
    expect_offset(zone, unix_time("2024-12-31T00:00:00Z"), 39600, "AEDT");
    zone_release(zone);
}

static void unusual_posix_tz_rules_are_parsed(void **state)
{
    (void)state;
    struct zone *zone = berlin_with_rule("<+0330>-3:30<+0430>,J79/24,J263/24");
    expect_offset(zone, unix_time("2024-03-21T05:46:40Z"), 16200, "+0430"); /* After day 79. */
    expect_offset(zone, unix_time("2024-03-01T00:00:00Z"), 12600, "+0330");
    zone_release(zone);
    zone = berlin_with_rule("<-03>3");
    expect_offset(zone, unix_time("2024-03-21T05:46:40Z"), -10800, "-03");
    zone_release(zone);
    zone = berlin_with_rule("no rule"); /* An invalid rule is ignored. */
    expect_offset(zone, unix_time("2024-03-21T05:46:40Z"), 3600, "CET");
    zone_release(zone);
}

static void local_times_in_dst_gaps_and_overlaps_follow_go(void **state)
{
    (void)state;
    struct zone *zone = berlin_with_rule("CET-1CEST,M3.5.0,M10.5.0/3");

    /* The skipped time resolves to 03:30 CEST. */
    struct civil gap = { .year = 2024, .month = 3, .day = 31, .hour = 2, .minute = 30 };
    assert_int_equal(zone_from_civil(zone, &gap).s, unix_time("2024-03-31T01:30:00Z"));

    /* The repeated time resolves to its second occurrence, in CET. */
    struct civil twice = { .year = 2024, .month = 10, .day = 27, .hour = 2, .minute = 30 };
    assert_int_equal(zone_from_civil(zone, &twice).s, unix_time("2024-10-27T01:30:00Z"));

    /* Fields that are out of range carry over, here to February 1, 2025. */
    struct civil carried = { .year = 2024, .month = 13, .day = 32, .ns = 5 };
    struct wire_time moment = zone_from_civil(zone, &carried);
    assert_int_equal(moment.s, unix_time("2025-01-31T23:00:00Z"));
    assert_int_equal(moment.ns, 5);
    zone_release(zone);
}

static void truncated_or_corrupt_time_zone_file_is_rejected(void **state)
{
    (void)state;
    struct buf tzif = { 0 };
    write_berlin(&tzif, /*rule=*/"CET-1");
    size_t data_end = tzif.n - strlen("\nCET-1\n");
    for (size_t n = 0; n < data_end; n++) {
        struct err err = { 0 };
        assert_null(zone_parse(STR("x"), str_of(tzif.p, n), &err));
        assert_int_equal(err.code, ERR_CORRUPT);
    }

    struct err err = { 0 };
    struct zone *zone =
        zone_parse(STR("x"), str_of(tzif.p, data_end), &err); /* the rule may be missing */
    assert_non_null(zone);
    zone_release(zone);

    /* Skip the version 1 header and data (44 + 10), the second header and three transition
     * times. */
    tzif.p[44 + 10 + 44 + 3 * 8] = 3; /* a transition to a type that is not there */
    assert_null(zone_parse(STR("x"), buf_view(&tzif), &err));
    buf_deinit(&tzif);
}

/* A file system that has one file. */
struct one_file {
    struct fs fs;
    struct str path, bytes;
};

static bool one_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **file,
                     struct err *err)
{
    struct one_file *one = container_of(fs, struct one_file, fs);
    (void)flags;
    if (!str_eq(path, one->path))
        return err_set(err, ERR_NOT_FOUND, "open %.*s: no such file or directory", STR_ARG(path));
    *file = (struct fs_file *)(void *)one;
    return true;
}

static void one_close(struct fs *fs, struct fs_file *file)
{
    (void)fs;
    (void)file;
}

static bool one_size(struct fs *fs, struct fs_file *file, uint64_t *size, struct err *err)
{
    (void)file;
    (void)err;
    *size = container_of(fs, struct one_file, fs)->bytes.n;
    return true;
}

static bool one_read(struct fs *fs, struct fs_file *file, uint64_t at, void *p, size_t n,
                     size_t *got, struct err *err)
{
    (void)file;
    (void)err;
    struct str piece = str_sub(container_of(fs, struct one_file, fs)->bytes, (size_t)at, n);
    if (piece.n > 0)
        memcpy(p, piece.p, piece.n);
    *got = piece.n;
    return true;
}

static void time_zone_names_are_looked_up_as_go_does(void **state)
{
    (void)state;
    struct buf tzif = { 0 };
    write_berlin(&tzif, /*rule=*/"CET-1CEST,M3.5.0,M10.5.0/3");
    struct one_file one = {
        .fs = { .open = one_open, .close = one_close, .size = one_size, .read = one_read },
        .path = STR(ZONE_DIR "/Europe/Berlin"),
        .bytes = buf_view(&tzif)
    };
    struct err err = { 0 };
    struct zone *zone = zone_load(&one.fs, STR("Europe/Berlin"), /*local=*/NULL, &err);
    assert_non_null(zone);
    assert_str(zone_name(zone), "Europe/Berlin");

    struct zone *local = zone_load(&one.fs, STR("Local"), zone, &err);
    assert_ptr_equal(local, zone);
    zone_release(local);
    zone_release(zone);

    assert_ptr_equal(zone_load(&one.fs, STR(""), /*local=*/NULL, &err), zone_utc());
    assert_null(zone_load(&one.fs, STR("Mars/Phobos"), /*local=*/NULL, &err));
    assert_string_equal(err.text, "unknown time zone Mars/Phobos");
    assert_null(zone_load(&one.fs, STR("../etc/passwd"), /*local=*/NULL, &err));

    zone = zone_load_local(&one.fs, /*tz_set=*/true, STR(":Europe/Berlin"));
    expect_offset(zone, unix_time("2024-07-03T09:46:40Z"), 7200, "CEST");
    zone_release(zone);
    assert_ptr_equal(zone_load_local(&one.fs, /*tz_set=*/false, STR_EMPTY), zone_utc());
    buf_deinit(&tzif);
}

static void null_time_zone_is_utc(void **state)
{
    (void)state;
    expect_offset(NULL, 0, 0, "UTC");
    assert_str(zone_name(NULL), "UTC");
}

static void inconsistent_time_zone_file_is_rejected(void **state)
{
    (void)state;
    /* Each row overwrites bytes of a valid file. These are the offsets of its sections. */
    enum { HEADER = 44 + 10, TIMES = HEADER + 44, TYPES = TIMES + 3 * 9, NAMES = TYPES + 3 * 6 };
    static const struct {
        size_t at;
        struct str bytes;
        bool is_valid;
    } rows[] = {
        { .at = 3, .bytes = STR_INIT("F"), .is_valid = false },
        { .at = HEADER + 3, .bytes = STR_INIT("F"), .is_valid = false },
        { .at = HEADER + 39, .bytes = STR_INIT("\0"), .is_valid = false }, /* no types */
        { .at = TIMES + 20,
          .bytes = STR_INIT("\x31\x5d\xd9\x10"),
          .is_valid = false }, /* a repeated transition time */
        { .at = TIMES + 20, .bytes = STR_INIT("\x31\x5d\xd9\x11"), .is_valid = true },
        { .at = TIMES + 8,
          .bytes = STR_INIT("\xff\xff\xff\xff\0\0\0\0"),
          .is_valid = false }, /* before the first */
        { .at = TYPES,
          .bytes = STR_INIT("\x00\x09\x3a\x81"),
          .is_valid = false }, /* more than a week ahead */
        { .at = TYPES, .bytes = STR_INIT("\xff\xf6\xc5\x7f"), .is_valid = false }, /* or behind */
        { .at = TYPES + 5, .bytes = STR_INIT("\14"), .is_valid = true },
        { .at = TYPES + 5,
          .bytes = STR_INIT("\15"),
          .is_valid = false }, /* an abbreviation index out of range */
        { .at = NAMES + 12,
          .bytes = STR_INIT("x"),
          .is_valid = false }, /* an unterminated abbreviation */
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct buf tzif = { 0 };
        struct err err = { 0 };
        write_berlin(&tzif, /*rule=*/"CET-1");
        memcpy(tzif.p + rows[i].at, rows[i].bytes.p, rows[i].bytes.n);
        struct zone *zone = zone_parse(STR("x"), buf_view(&tzif), &err);
        assert_string_equal(err.text, rows[i].is_valid ? "" : "malformed time zone information");
        assert_int_equal(zone != NULL, rows[i].is_valid);
        zone_release(zone);
        buf_deinit(&tzif);
    }
}

/* A footer is used only between two newlines. Otherwise CET, from the last transition, applies.
 * Each file is padded to the maximum size, and one more byte makes it invalid. */
static void tzif_footer_needs_newlines_and_file_size_is_limited(void **state)
{
    (void)state;
    static const struct {
        const char *footer, *abbreviation;
    } rows[] = { { "\nRULE-1\n", "RULE" }, { "\nRULE-1", "CET" }, { "RULE-1\n", "CET" } };
    struct buf tzif = { 0 };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        buf_reset(&tzif);
        write_berlin(&tzif, /*rule=*/"");
        buf_truncate(&tzif, tzif.n - 2);
        buf_c(&tzif, rows[i].footer);
        buf_fill(&tzif, 'x', ZONE_BYTES_MAX - tzif.n);
        struct zone *zone = zone_parse(STR("x"), buf_view(&tzif), &(struct err){ 0 });
        expect_offset(zone, unix_time("2024-07-03T09:46:40Z"), 3600, rows[i].abbreviation);
        zone_release(zone);
    }

    buf_byte(&tzif, 'x');
    assert_null(zone_parse(STR("x"), buf_view(&tzif), &(struct err){ 0 }));
    buf_deinit(&tzif);
}

/* `tz` is the TZ variable, or NULL if it is unset. `path` is the only file that exists. `name` is
 * the expected zone name, or NULL for UTC. */
static void local_time_zone_follows_tz_or_defaults_to_utc(void **state)
{
    (void)state;
    static const struct {
        const char *tz, *path, *name;
    } rows[] = {
        { .path = "/etc/localtime", .name = "Local" },
        { .tz = "/etc/localtime", .path = "/etc/localtime", .name = "Local" },
        { .tz = ":/z", .path = "/z", .name = "/z" },
        { .tz = "Z", .path = ZONE_DIR "/Z", .name = "Z" },
        { .tz = "Z", .path = "/etc/zoneinfo/Z", .name = "Z" },
        { .tz = "", .path = ZONE_DIR "/" },
        { .tz = "UTC", .path = ZONE_DIR "/UTC" },
        { .tz = "../z", .path = ZONE_DIR "/../z" },
        { .tz = "Z", .path = "/etc/localtime" },
    };
    struct buf tzif = { 0 };

    write_berlin(&tzif, /*rule=*/"");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct one_file one = {
            .fs = { .open = one_open, .close = one_close, .size = one_size, .read = one_read },
            .path = str_c(rows[i].path),
            .bytes = buf_view(&tzif)
        };
        struct zone *zone =
            zone_load_local(&one.fs, rows[i].tz != NULL, str_c(rows[i].tz ? rows[i].tz : ""));
        assert_true(rows[i].name ? str_eq(zone_name(zone), str_c(rows[i].name))
                                 : zone == zone_utc());
        zone_release(zone);
    }
    buf_deinit(&tzif);
}

static void time_zone_load_failure_reports_cause(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        { "a..b", "time: invalid location name" },
        { "/a", "time: invalid location name" },
        { "\\a", "time: invalid location name" },
        { "Z", "malformed time zone information" },
    };
    struct one_file one = {
        .fs = { .open = one_open, .close = one_close, .size = one_size, .read = one_read },
        .path = STR(ZONE_DIR "/Z"),
        .bytes = STR("text")
    };
    struct err err = { 0 };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_null(zone_load(&one.fs, str_c(rows[i][0]), /*local=*/NULL, &err));
        assert_string_equal(err.text, rows[i][1]);
    }
    assert_ptr_equal(zone_load(&one.fs, STR("UTC"), /*local=*/NULL, &err), zone_utc());
    assert_ptr_equal(zone_load(&one.fs, STR("Local"), /*local=*/NULL, &err),
                     zone_retain(zone_utc()));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(time_zone_offset_comes_from_transitions_then_rule),
        cmocka_unit_test(tzif_version_1_file_ends_with_its_last_transition),
        cmocka_unit_test(southern_hemisphere_dst_spans_new_year),
        cmocka_unit_test(unusual_posix_tz_rules_are_parsed),
        cmocka_unit_test(local_times_in_dst_gaps_and_overlaps_follow_go),
        cmocka_unit_test(truncated_or_corrupt_time_zone_file_is_rejected),
        cmocka_unit_test(time_zone_names_are_looked_up_as_go_does),
        cmocka_unit_test(null_time_zone_is_utc),
        cmocka_unit_test(inconsistent_time_zone_file_is_rejected),
        cmocka_unit_test(tzif_footer_needs_newlines_and_file_size_is_limited),
        cmocka_unit_test(local_time_zone_follows_tz_or_defaults_to_utc),
        cmocka_unit_test(time_zone_load_failure_reports_cause),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
