/* Tests the encoding of alert records and snapshots (docs/formats/alerts.md). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/record.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "lib/alert_records.h"

static struct alert_spec sample(struct label *labels, struct label *annotations)
{
    labels[0] = (struct label){ STR("alertname"), STR("A") };
    labels[1] = (struct label){ STR("instance"), STR("host:9100") };
    annotations[0] = (struct label){ STR("summary"), STR("it is \xe2\x98\x83") };
    return (struct alert_spec){
        .labels = { labels, 2 },
        .annotations = { annotations, 1 },
        .generator_url = STR("http://prom/graph?g0.expr=up"),
        .starts_at = { 1767225600, 123456789 },
        .ends_at = { 1767229200, 999999999 },
        .updated_at = { 1767225661, 1 },
        .starts_offset_s = 7200,
        .ends_offset_s = -3600,
        .timeout = true,
    };
}

/* Appends the record of an alert without its length prefix. */
static void write_whole(struct buf *b, const struct alert_spec *spec)
{
    struct buf framed = { 0 };
    struct str record;
    write_spec(&framed, spec);
    assert_true(alert_snapshot_next(&(struct str){ framed.p, framed.n }, &record));
    buf_str(b, record);
    buf_deinit(&framed);
}

static void whole_alert_survives_the_round_trip(void **state)
{
    (void)state;
    struct label l[2], an[1];
    struct alert_spec spec = sample(l, an);
    struct buf b = { 0 };
    struct arena a;
    struct alert_record r;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    spec.source = 5;
    spec.group = 7;
    write_whole(&b, &spec);
    assert_true(alert_record_parse(&a, buf_view(&b), &r, &err));
    assert_int_equal(r.kind, ALERT_RECORD_SOURCES);
    const struct alert_report *got = r.update.reports, want = report_of_spec(&spec);
    assert_int_equal(alert_version_compare(&got->version, &want.version), 0);
    assert_int_equal(got->version.keep_until, want.version.keep_until);
    assert_true(labels_eq(got->content.labels, spec.labels));
    assert_true(labels_eq(got->content.annotations, spec.annotations));
    assert_true(str_eq(got->content.generator_url, spec.generator_url));
    assert_int_equal(wire_time_cmp(got->content.starts_at, spec.starts_at), 0);
    assert_int_equal(got->content.starts_offset_s, 7200);
    assert_int_equal(got->content.ends_offset_s, -3600);
    for (size_t n = 0; n < b.n; n++) /* Every truncation must be detected. */
        assert_false(alert_record_parse(&a, str_of(b.p, n), &r, &err));

    /* A later version may add fields. */
    pb_write_str(&b, 99, STR("unknown"));
    assert_true(alert_record_parse(&a, buf_view(&b), &r, &err));
    b.p[2] ^= 1; /* The fingerprint must match the labels. */
    assert_false(alert_record_parse(&a, buf_view(&b), &r, &err));
    buf_deinit(&b);
    arena_deinit(&a);
}

static void unsorted_or_empty_labels_are_rejected(void **state)
{
    (void)state;
    struct label l[2], an[1];
    struct alert_spec spec = sample(l, an);
    struct buf b = { 0 };
    struct arena a;
    struct alert_record r;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    struct label swapped = l[0];
    l[0] = l[1];
    l[1] = swapped;
    write_whole(&b, &spec);
    assert_false(alert_record_parse(&a, buf_view(&b), &r, &err));
    assert_int_equal(err.code, ERR_CORRUPT);
    buf_reset(&b);
    spec = sample(l, an);
    l[1].value = STR_EMPTY;
    write_whole(&b, &spec);
    assert_false(alert_record_parse(&a, buf_view(&b), &r, &err));
    buf_reset(&b);
    spec = sample(l, an);
    spec.labels.n = 0;
    write_whole(&b, &spec);
    assert_false(alert_record_parse(&a, buf_view(&b), &r, &err));
    buf_deinit(&b);
    arena_deinit(&a);
}

/* API clients cannot parse a list that contains such a year. */
static void years_without_four_digits_are_rejected(void **state)
{
    (void)state;
    enum { STARTS, ENDS, UPDATED };
    static const struct {
        int what;
        struct wire_time t;
        int32_t offset_s;
        bool ok;
    } cases[] = {
        { STARTS, { -62135596800, 0 }, 0, true },
        { STARTS, { -62167219200, 0 }, 0, true },
        { STARTS, { -62167219201, 0 }, 0, false },
        { STARTS, { -62167219200, 0 }, -3600, false },
        { STARTS, { 253402300800, 0 }, 0, false },
        { STARTS, { INT64_MIN, 0 }, 0, false },
        { ENDS, { 253402300799, 999999999 }, 0, true },
        { ENDS, { 253402300800, 0 }, -3600, false },
        { UPDATED, { 253370764799, 0 }, 0, true },
        { STARTS, { -62167215600, 0 }, -3600, true },
        { ENDS, { 253402297199, 0 }, 3600, true },
        { UPDATED, { -62167219201, 0 }, 0, false },
        { UPDATED, { 253370764800, 0 }, 0, false },
        { UPDATED, { 253402300799, 0 }, 0, false }, /* No later update would be possible. */
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct label l[2], an[1];
        struct alert_spec spec = sample(l, an);
        struct buf b = { 0 };
        struct arena a;
        struct alert_record r;
        struct err err;
        *(cases[i].what == STARTS ? &spec.starts_at
          : cases[i].what == ENDS ? &spec.ends_at
                                  : &spec.updated_at) = cases[i].t;
        if (cases[i].what != UPDATED)
            *(cases[i].what == STARTS ? &spec.starts_offset_s : &spec.ends_offset_s) =
                cases[i].offset_s;
        arena_init(&a, ARENA_NO_LIMIT);
        write_whole(&b, &spec);
        if (alert_record_parse(&a, buf_view(&b), &r, &err) != cases[i].ok)
            fail_msg("case %zu", i);
        buf_deinit(&b);
        arena_deinit(&a);
    }
}

static void records_of_format_version_1_are_read(void **state)
{
    (void)state;
    struct arena a;
    struct alert_record r;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);

    assert_true(
        alert_record_parse(&a, STR("\1\1\2\0\6\0\4\0\0\0\1\1a\1b\0\20u/graph?g0.expr="), &r, &err));
    const struct alert_version *v = &r.update.reports->version;
    assert_int_equal(v->source, alert_source_of_url(STR("u/graph?g0.expr=")));
    assert_true(v->timeout && !v->resolved && v->ends_at.s == 3 && v->updated_at.s == 2);

    assert_true(alert_record_parse(
        &a, STR("\2\52\0\0\0\0\0\0\0\5\0\0\0\0\0\0\0\377\377\377\377\377\377\377\377"), &r, &err));
    const struct alert_times t = alert_times_at(&r, 0);
    assert_true(alert_times_count(&r) == 1 && t.fp == 42 && t.ends_at.ns == 5);
    assert_true(t.updated_at.s == -1 && t.updated_at.ns == 999999999);
    arena_deinit(&a);
}

static void snapshot_notices_a_flipped_bit(void **state)
{
    (void)state;
    struct buf file = { 0 }, record = { 0 };
    struct alert_timer timer = { STR("{}/{a=\"b\"}/0"), 7, { 1767229200, 0 }, true, 0xc0ffee, 0 };
    struct str records, one;
    struct arena a;
    struct alert_record r;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    alert_snapshot_begin(&file);
    alert_record_write_saved(&record, (struct wire_time){ 1767225600, 3 });
    alert_snapshot_add(&file, buf_view(&record));
    buf_reset(&record);
    alert_record_write_timer(&record, &timer);
    alert_snapshot_add(&file, buf_view(&record));
    alert_snapshot_end(&file);
    assert_true(alert_snapshot_open(buf_view(&file), &records, &err));
    assert_true(alert_snapshot_next(&records, &one));
    assert_true(alert_record_parse(&a, one, &r, &err));
    assert_int_equal(r.kind, ALERT_RECORD_SAVED);
    assert_int_equal(r.saved_at.ns, 3);
    assert_true(alert_snapshot_next(&records, &one));
    assert_true(alert_record_parse(&a, one, &r, &err));
    assert_int_equal(r.kind, ALERT_RECORD_TIMER);
    assert_true(str_eq(r.timer.route_id, timer.route_id));
    assert_int_equal(r.timer.labels, 7);
    assert_true(r.timer.flushed && r.timer.config == 0xc0ffee);
    assert_false(alert_snapshot_next(&records, &one));
    for (size_t i = 0; i < file.n; i++) {
        file.p[i] = (char)(file.p[i] ^ 1);
        assert_false(alert_snapshot_open(buf_view(&file), &records, &err));
        file.p[i] = (char)(file.p[i] ^ 1);
    }
    buf_deinit(&file);
    buf_deinit(&record);
    arena_deinit(&a);
}

static void record_fields_are_accepted_up_to_their_limits(void **state)
{
    (void)state;
#define TIMES "\2\0\4\0\6\0" /* starts, ends, updated: 1, 2 and 3 s */
#define A_IS  "\1\1a\1b"     /* one label */
#define FP    "\7\0\0\0\0\0\0\0"
    static const struct {
        struct str bytes;
        bool ok;
    } cases[] = {
        { STR_INIT("\1\0" TIMES "\0\0" A_IS "\0\0"), true },
        { STR_INIT("\1\2" TIMES "\0\0" A_IS "\0\0"), false },
        { STR_INIT("\1\0" TIMES "\x80\xc6\x0a\xff\xc5\x0a" A_IS "\1\1k\0\0"),
          true }, /* a day east and west */
        { STR_INIT("\1\0" TIMES "\x82\xc6\x0a\0" A_IS "\0\0"), false },
        { STR_INIT("\1\0" TIMES "\0\x81\xc6\x0a" A_IS "\0\0"), false },
        { STR_INIT("\1\0" TIMES "\0\0\2\1a\1b\1a\1c\0\0"), false },
        { STR_INIT("\1\0" TIMES "\0\0\1\0\1b\0\0"), false },
        { STR_INIT("\1\0" TIMES "\0\0" A_IS "\0\1\xff"), false },
        { STR_INIT("\1\0\2\0\xff\xdb\x8f\xf9\xce\x03\0\6\0\0\0" A_IS "\0\0"), false }, /* no end */
        { STR_INIT("\2"), true },
        { STR_INIT("\2" FP), false },
        { STR_INIT("\3\0\1r" FP "\2\0"), true },
        { STR_INIT("\3\2\1r" FP "\2\0"), false },
        { STR_INIT("\3\0\1r" FP "\2\0\0"), false },
        { STR_INIT("\3\0\1\xff" FP "\2\0"), false },
        { STR_INIT("\3\0\1r\7\0\0\0\0\0\0"), false },
        { STR_INIT("\4\2\xff\x93\xeb\xdc\x03"), true },
        { STR_INIT("\4\2\x80\x94\xeb\xdc\x03"), false }, /* a whole second of nanoseconds */
        { STR_INIT("\4\2\0\0"), false },
        { STR_INIT("\5" FP), true },
        { STR_INIT("\5" FP "\0"), false },
        { STR_INIT("\10"), false },
        { STR_INIT("\11" FP), true },
        { STR_INIT("\11"), false },
        { STR_INIT("\77a later kind"), true },
        { STR_INIT("\7"), false },
    };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct alert_record r;
        struct err err;
        if (alert_record_parse(&a, cases[i].bytes, &r, &err) != cases[i].ok)
            fail_msg("case %zu", i);
        assert_false(r.timer.flushed);
    }
    arena_deinit(&a);
}

static void each_record_kind_has_expected_bytes(void **state)
{
    (void)state;
    static const struct str want = STR_INIT("\52\10\11" FP "\32\36\11" FP
                                            "\30\2\42\4\6\0\4\0\50\5\60\2\71" FP "\3\0\1r" FP "\2\0"
                                            "\4\2\0"
                                            "\5" FP "\11" FP);
    struct buf b = { 0 };
    struct err err;
    struct alert_reports *tombstone = NULL;
    (void)alert_sources_merge(&tombstone, &(struct alert_version){ .source = 7,
                                                                   .episode = 1,
                                                                   .updated_at = { 3, 0 },
                                                                   .ends_at = { 2, 0 },
                                                                   .keep_until = 2005,
                                                                   .content = 7,
                                                                   .resolved = true });
    alert_record_write(&b, 7, tombstone, ALERT_WRITE_ALL);
    alert_sources_free(tombstone);
    alert_record_write_timer(&b, &(struct alert_timer){ STR("r"), 7, { 1, 0 }, false, 0, 0 });
    alert_record_write_saved(&b, (struct wire_time){ 1, 0 });
    alert_record_write_notified(&b, STR(FP));
    alert_record_write_replica(&b, 7);
    assert_int_equal(b.n, want.n);
    assert_memory_equal(b.p, want.p, want.n);
    buf_reset(&b);
    alert_snapshot_begin(&b);
    alert_snapshot_end(&b);
    struct str records;
    assert_true(b.n == 19 && str_starts(buf_view(&b), STR("tocsin-alerts\n\2")) &&
                alert_snapshot_open(buf_view(&b), &records, &err) && records.n == 0);
    b.p[14] = 3;
    assert_false(alert_snapshot_open(buf_view(&b), &records, &err));
    assert_string_equal(err.text, "snapshot of alerts: unknown version 3");
    buf_deinit(&b);
}

static void record_is_limited_to_4_mib_and_4096_labels(void **state)
{
    (void)state;
    static struct label l[ALERT_RECORD_LABELS_MAX + 1];
    struct buf b = { 0 };
    struct arena a;
    struct alert_record r;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(l); i++)
        l[i] = (struct label){ arena_printf(&a, "%04zu", i), STR("v") };
    for (size_t more = 0; more < 2; more++) {
        buf_reset(&b);
        write_whole(&b, &(struct alert_spec){ .labels = { l, ALERT_RECORD_LABELS_MAX + more } });
        assert_int_equal(alert_record_parse(&a, buf_view(&b), &r, &err), !more);
    }
    assert_string_equal(err.text, "record of an alert: damaged, kind 8");
    char *route = mem_alloc(ALERT_RECORD_BYTES_MAX);
    for (size_t more = 0; more < 2; more++) {
        buf_reset(&b);
        alert_record_write_timer(
            &b,
            &(struct alert_timer){ .route_id = str_of(route, ALERT_RECORD_BYTES_MAX - 16 + more) });
        assert_int_equal(alert_record_parse(&a, buf_view(&b), &r, &err), !more);
    }
    assert_string_equal(err.text, "record of an alert: 4194305 bytes");
    assert_false(alert_record_parse(&a, STR_EMPTY, &r, &err));
    assert_string_equal(err.text, "record of an alert: 0 bytes");
    assert_true(alert_record_parse(&a, STR("\7\1\0\0\0\2\0\0\0"), &r, &err) &&
                r.sums.silences == 1 && r.sums.nflog == 2);
    assert_false(alert_record_parse(&a, STR("\7\1\0\0\0\2\0\0"), &r, &err));
    assert_true(alert_record_parse(&a, STR("\5" FP), &r, &err) && str_eq(r.notified, STR(FP)) &&
                alert_times_count(&r) == 0);
    mem_free(route);
    buf_deinit(&b);
    arena_deinit(&a);
}

static void foreign_file_and_corrupt_snapshot_have_distinct_errors(void **state)
{
    (void)state;
    static const char *const cases[][2] = { { "tocsin-alerts\n\1abc", "no snapshot of alerts" },
                                            { "tocsin-alerts \1abcd", "no snapshot of alerts" },
                                            { "tocsin-alerts\n\1abcd",
                                              "snapshot of alerts: checksum mismatch" } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct str records;
        struct err err;
        assert_false(alert_snapshot_open(str_c(cases[i][0]), &records, &err));
        assert_string_equal(err.text, cases[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(whole_alert_survives_the_round_trip),
        cmocka_unit_test(unsorted_or_empty_labels_are_rejected),
        cmocka_unit_test(years_without_four_digits_are_rejected),
        cmocka_unit_test(records_of_format_version_1_are_read),
        cmocka_unit_test(snapshot_notices_a_flipped_bit),
        cmocka_unit_test(record_fields_are_accepted_up_to_their_limits),
        cmocka_unit_test(each_record_kind_has_expected_bytes),
        cmocka_unit_test(record_is_limited_to_4_mib_and_4096_labels),
        cmocka_unit_test(foreign_file_and_corrupt_snapshot_have_distinct_errors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
