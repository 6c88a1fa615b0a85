/* Tests time zones. The TZif files are generated here, so the tests do not depend on the system's
 * tzdata. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/timezone.h"

struct shape {
    const int64_t *times;
    const uint8_t *time_types;
    size_t times_count;
    const char *rule; /* NULL: version 1 only */
};

static void header(struct buf *b, char version, uint32_t times, uint32_t types, uint32_t chars)
{
    buf_c(b, "TZif");
    buf_byte(b, version);
    buf_fill(b, '\0', 15);
    buf_be32(b, 0);
    buf_be32(b, 0);
    buf_be32(b, 0);
    buf_be32(b, times);
    buf_be32(b, types);
    buf_be32(b, chars);
}

/* Types: 0 LMT +0:53:28, 1 CET +1, 2 CEST +2 summer. */
static void types(struct buf *b)
{
    static const struct {
        int32_t offset_s;
        char dst, name;
    } rows[] = { { 3208, 0, 0 }, { 3600, 0, 4 }, { 7200, 1, 8 } };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        buf_be32(b, (uint32_t)rows[i].offset_s);
        buf_byte(b, rows[i].dst);
        buf_byte(b, rows[i].name);
    }
    buf_append(b, "LMT\0CET\0CEST\0", 13);
}

static void make(struct buf *b, const struct shape *s)
{
    if (s->rule == NULL) {
        header(b, '\0', (uint32_t)s->times_count, 3, 13);
        for (size_t i = 0; i < s->times_count; i++)
            buf_be32(b, (uint32_t)s->times[i]);
        buf_append(b, s->time_types, s->times_count);
        types(b);
        return;
    }
    header(b, '2', 0, 1, 4);
    buf_append(b, "\0\0\0\0\0\0XXX\0", 10);
    header(b, '2', (uint32_t)s->times_count, 3, 13);
    for (size_t i = 0; i < s->times_count; i++)
        buf_be64(b, (uint64_t)s->times[i]);
    buf_append(b, s->time_types, s->times_count);
    types(b);
    buf_printf(b, "\n%s\n", s->rule);
}

static const int64_t berlin_times[] = { -2422054408, 828234000, 846378000 };
static const uint8_t berlin_types[] = { 1, 2, 1 };

static struct zone *berlin(const char *rule)
{
    size_t skip = rule == NULL; /* the first transition does not fit version 1 */
    struct shape shape = { berlin_times + skip, berlin_types + skip, 3 - skip, rule };
    struct buf b = { 0 };
    struct err err = { 0 };
    make(&b, &shape);
    struct zone *z = zone_parse(STR("Europe/Berlin"), buf_view(&b), &err);
    buf_deinit(&b);
    assert_non_null(z);
    return z;
}

static void offset_is(const struct zone *z, int64_t unix_s, int32_t offset_s,
                      const char *abbreviation)
{
    struct zone_offset o;
    zone_at(z, unix_s, &o);
    assert_int_equal(o.offset_s, offset_s);
    assert_true(str_eq(o.abbreviation, str_c(abbreviation)));
}

static void time_zone_offset_comes_from_transitions_then_rule(void **state)
{
    (void)state;
    struct zone *z = berlin("CET-1CEST,M3.5.0,M10.5.0/3");
    offset_is(z, -3000000000, 3208, "LMT");
    offset_is(z, -2422054408, 3600, "CET");
    offset_is(z, 828234000, 7200, "CEST");
    offset_is(z, 846377999, 7200, "CEST");
    offset_is(z, 1711846799, 3600, "CET"); /* 2024-03-31 00:59:59 UTC */
    offset_is(z, 1711846800, 7200, "CEST");
    offset_is(z, 1729990799, 7200, "CEST");
    offset_is(z, 1729990800, 3600, "CET");
    offset_is(z, 4102444800, 3600, "CET"); /* 2100 */
    zone_release(z);
}

static void tzif_version_1_file_ends_with_its_last_transition(void **state)
{
    (void)state;
    struct zone *z = berlin(NULL);
    offset_is(z, 846377999, 7200, "CEST");
    offset_is(z, 1720000000, 3600, "CET");
    zone_release(z);
}

static void southern_hemisphere_dst_spans_new_year(void **state)
{
    (void)state;
    struct zone *z = berlin("AEST-10AEDT,M10.1.0,M4.1.0/3");
    offset_is(z, 1704067200, 39600, "AEDT"); /* 2024-01-01 */
    offset_is(z, 1719792000, 36000, "AEST"); /* 2024-07-01 */
    offset_is(z, 1735603200, 39600, "AEDT"); /* 2024-12-31 */
    zone_release(z);
}

static void unusual_posix_tz_rules_are_parsed(void **state)
{
    (void)state;
    struct zone *z = berlin("<+0330>-3:30<+0430>,J79/24,J263/24");
    offset_is(z, 1711000000, 16200, "+0430"); /* 2024-03-21 05:46 UTC, from J79 24:00 local on */
    offset_is(z, 1709251200, 12600, "+0330");
    zone_release(z);
    z = berlin("<-03>3");
    offset_is(z, 1711000000, -10800, "-03");
    zone_release(z);
    z = berlin("no rule"); /* An invalid rule is ignored. */
    offset_is(z, 1711000000, 3600, "CET");
    zone_release(z);
}

static void local_times_in_dst_gaps_and_overlaps_follow_go(void **state)
{
    (void)state;
    struct zone *z = berlin("CET-1CEST,M3.5.0,M10.5.0/3");
    struct civil gap = { .year = 2024, .month = 3, .day = 31, .hour = 2, .minute = 30 };
    assert_int_equal(zone_from_civil(z, &gap).s,
                     1711848600); /* The skipped time resolves to 03:30 CEST. */
    struct civil twice = { .year = 2024, .month = 10, .day = 27, .hour = 2, .minute = 30 };
    assert_int_equal(zone_from_civil(z, &twice).s, 1729992600);
    struct civil carried = { .year = 2024, .month = 13, .day = 32, .ns = 5 };
    struct wire_time t = zone_from_civil(z, &carried);
    assert_int_equal(t.s, 1738364400);
    assert_int_equal(t.ns, 5);
    zone_release(z);
}

static void truncated_or_corrupt_time_zone_file_is_rejected(void **state)
{
    (void)state;
    struct shape shape = { berlin_times, berlin_types, 3, "CET-1" };
    struct buf b = { 0 };
    make(&b, &shape);
    size_t data_end = b.n - strlen("\nCET-1\n");
    for (size_t n = 0; n < data_end; n++) {
        struct err err = { 0 };
        assert_null(zone_parse(STR("x"), str_of(b.p, n), &err));
        assert_int_equal(err.code, ERR_CORRUPT);
    }
    struct err err = { 0 };
    struct zone *z =
        zone_parse(STR("x"), str_of(b.p, data_end), &err); /* the rule may be missing */
    assert_non_null(z);
    zone_release(z);
    b.p[44 + 10 + 44 + 3 * 8] = 3; /* a transition to a type that is not there */
    assert_null(zone_parse(STR("x"), buf_view(&b), &err));
    buf_deinit(&b);
}

/* A file system that has one file. */
struct one_file {
    struct fs fs;
    struct str path, bytes;
};

static bool one_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **f,
                     struct err *err)
{
    struct one_file *one = container_of(fs, struct one_file, fs);
    (void)flags;
    if (!str_eq(path, one->path))
        return err_set(err, ERR_NOT_FOUND, "open %.*s: no such file or directory", STR_ARG(path));
    *f = (struct fs_file *)(void *)one;
    return true;
}

static void one_close(struct fs *fs, struct fs_file *f)
{
    (void)fs;
    (void)f;
}

static bool one_size(struct fs *fs, struct fs_file *f, uint64_t *size, struct err *err)
{
    (void)f;
    (void)err;
    *size = container_of(fs, struct one_file, fs)->bytes.n;
    return true;
}

static bool one_read(struct fs *fs, struct fs_file *f, uint64_t at, void *p, size_t n, size_t *got,
                     struct err *err)
{
    (void)f;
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
    struct shape shape = { berlin_times, berlin_types, 3, "CET-1CEST,M3.5.0,M10.5.0/3" };
    struct buf b = { 0 };
    make(&b, &shape);
    struct one_file one = {
        .fs = { .open = one_open, .close = one_close, .size = one_size, .read = one_read },
        .path = STR(ZONE_DIR "/Europe/Berlin"),
        .bytes = buf_view(&b)
    };
    struct err err = { 0 };
    struct zone *z = zone_load(&one.fs, STR("Europe/Berlin"), NULL, &err);
    assert_non_null(z);
    assert_true(str_eq(zone_name(z), STR("Europe/Berlin")));
    struct zone *local = zone_load(&one.fs, STR("Local"), z, &err);
    assert_ptr_equal(local, z);
    zone_release(local);
    zone_release(z);
    assert_ptr_equal(zone_load(&one.fs, STR(""), NULL, &err), zone_utc());
    assert_null(zone_load(&one.fs, STR("Mars/Phobos"), NULL, &err));
    assert_string_equal(err.text, "unknown time zone Mars/Phobos");
    assert_null(zone_load(&one.fs, STR("../etc/passwd"), NULL, &err));
    z = zone_load_local(&one.fs, true, STR(":Europe/Berlin"));
    offset_is(z, 1720000000, 7200, "CEST");
    zone_release(z);
    assert_ptr_equal(zone_load_local(&one.fs, false, STR_EMPTY), zone_utc());
    buf_deinit(&b);
}

static void null_time_zone_is_utc(void **state)
{
    (void)state;
    offset_is(NULL, 0, 0, "UTC");
    assert_true(str_eq(zone_name(NULL), STR("UTC")));
}

static void inconsistent_time_zone_file_is_rejected(void **state)
{
    (void)state;
    enum { HEADER = 44 + 10, TIMES = HEADER + 44, TYPES = TIMES + 3 * 9, NAMES = TYPES + 3 * 6 };
    static const struct {
        size_t at;
        struct str bytes;
        bool good;
    } rows[] = {
        { 3, STR_INIT("F"), false },
        { HEADER + 3, STR_INIT("F"), false },
        { HEADER + 39, STR_INIT("\0"), false },              /* no types */
        { TIMES + 20, STR_INIT("\x31\x5d\xd9\x10"), false }, /* a repeated transition time */
        { TIMES + 20, STR_INIT("\x31\x5d\xd9\x11"), true },
        { TIMES + 8, STR_INIT("\xff\xff\xff\xff\0\0\0\0"), false }, /* before the first */
        { TYPES, STR_INIT("\x00\x09\x3a\x81"), false },             /* more than a week ahead */
        { TYPES, STR_INIT("\xff\xf6\xc5\x7f"), false },             /* or behind */
        { TYPES + 5, STR_INIT("\14"), true },
        { TYPES + 5, STR_INIT("\15"), false }, /* an abbreviation index out of range */
        { NAMES + 12, STR_INIT("x"), false },  /* an unterminated abbreviation */
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct buf b = { 0 };
        struct err err = { 0 };
        make(&b, &(struct shape){ berlin_times, berlin_types, 3, "CET-1" });
        memcpy(b.p + rows[i].at, rows[i].bytes.p, rows[i].bytes.n);
        struct zone *z = zone_parse(STR("x"), buf_view(&b), &err);
        assert_string_equal(err.text, rows[i].good ? "" : "malformed time zone information");
        assert_int_equal(z != NULL, rows[i].good);
        zone_release(z);
        buf_deinit(&b);
    }
}

static void tzif_footer_needs_newlines_and_file_size_is_limited(void **state)
{
    (void)state;
    static const struct {
        const char *footer, *abbreviation;
    } rows[] = { { "\nRULE-1\n", "RULE" }, { "\nRULE-1", "CET" }, { "RULE-1\n", "CET" } };
    struct buf b = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        buf_reset(&b);
        make(&b, &(struct shape){ berlin_times, berlin_types, 3, "" });
        buf_truncate(&b, b.n - 2);
        buf_c(&b, rows[i].footer);
        buf_fill(&b, 'x', ZONE_BYTES_MAX - b.n);
        struct zone *z = zone_parse(STR("x"), buf_view(&b), &(struct err){ 0 });
        offset_is(z, 1720000000, 3600, rows[i].abbreviation);
        zone_release(z);
    }
    buf_byte(&b, 'x');
    assert_null(zone_parse(STR("x"), buf_view(&b), &(struct err){ 0 }));
    buf_deinit(&b);
}

static void local_time_zone_follows_tz_or_defaults_to_utc(void **state)
{
    (void)state;
    static const struct {
        const char *tz, *path, *name;
    } rows[] = {
        { NULL, "/etc/localtime", "Local" },
        { "/etc/localtime", "/etc/localtime", "Local" },
        { ":/z", "/z", "/z" },
        { "Z", ZONE_DIR "/Z", "Z" },
        { "Z", "/etc/zoneinfo/Z", "Z" },
        { "", ZONE_DIR "/", NULL },
        { "UTC", ZONE_DIR "/UTC", NULL },
        { "../z", ZONE_DIR "/../z", NULL },
        { "Z", "/etc/localtime", NULL },
    };
    struct buf b = { 0 };
    make(&b, &(struct shape){ berlin_times, berlin_types, 3, "" });
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct one_file one = {
            .fs = { .open = one_open, .close = one_close, .size = one_size, .read = one_read },
            .path = str_c(rows[i].path),
            .bytes = buf_view(&b)
        };
        struct zone *z =
            zone_load_local(&one.fs, rows[i].tz != NULL, str_c(rows[i].tz ? rows[i].tz : ""));
        assert_true(rows[i].name ? str_eq(zone_name(z), str_c(rows[i].name)) : z == zone_utc());
        zone_release(z);
    }
    buf_deinit(&b);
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
        assert_null(zone_load(&one.fs, str_c(rows[i][0]), NULL, &err));
        assert_string_equal(err.text, rows[i][1]);
    }
    assert_ptr_equal(zone_load(&one.fs, STR("UTC"), NULL, &err), zone_utc());
    assert_ptr_equal(zone_load(&one.fs, STR("Local"), NULL, &err), zone_retain(zone_utc()));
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
