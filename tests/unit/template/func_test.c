/* Tests the template functions of Alertmanager and Prometheus. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/template/render.h"

static const struct label a_labels[] = { { STR_INIT("job"), STR_INIT("b") } };
static const struct label b_labels[] = { { STR_INIT("__value__"), STR_INIT("sv") },
                                         { STR_INIT("job"), STR_INIT("a") } };
static const struct template_sample samples[] = {
    { { a_labels, 1 }, { .kind = TVAL_FLOAT, .v.f = 1.5 } },
    { { b_labels, 2 }, { .kind = TVAL_FLOAT, .v.f = 2 } }
};

/* A fake query function. "bad" fails, "none" is empty, and any other query returns both samples. */
static bool query(void *arg, struct tval_call *call, struct str expr, struct tval *out,
                  struct err *err)
{
    (void)arg, (void)call;
    if (str_eq(expr, STR("bad")))
        return err_set(err, ERR_INVALID, "no such query");
    *out = tval_ref(&template_vector_class, samples, str_eq(expr, STR("none")) ? 0 : 2);
    return true;
}

static const struct template_hooks hooks = { .query = query,
                                             .external_url = STR_INIT("http://p/x"),
                                             .path_prefix = STR_INIT("/x") };
static const struct template_run run = { .now = { 1700000000, 500000000 }, .hooks = &hooks };

static void template_case_conversion_follows_unicode(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ \"žluť ß\" | toUpper }}{{ \"ŽÉ\" | toLower }}", .want = "ŽLUŤ ßžé" },
        { .text = "{{ title \"foo_bar a.b c:d e-f a/b 1abc it's x1y FOO\" }}",
          .want = "Foo_bar A.b C:d E-F A/B 1Abc It's X1y Foo" },
        { .text = "{{ title \"v1.0R q.0R a..b x:1Y ΣΑΣ straße ǆx ﬁn\" }}",
          .want = "V1.0r Q.0r A..B X:1y Σας Straße ǅx Fin" },
        { .text = "[{{ \"\\u2003 a \\n\" | trimSpace }}]", .want = "[a]" },
    };
    CHECK_TEXTS(rows, &run);
}

static void template_regular_expressions_match_and_replace(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text =
              "{{ match \"^a.c$\" \"abc\" }}{{ reReplaceAll \"a(x*)b\" \"${1}W\" \"-ab-axxb-\" }}",
          .want = "true-W-xxW-" },
        { .text = "{{ match \"(\" \"\" }}",
          .error = "error calling match: error parsing regexp: missing closing ): `(`" },
        { .text = "{{ reReplaceAll \"(\" \"\" \"\" }}",
          .error = "regexp: Compile(`(`): error parsing regexp" },
    };
    CHECK_TEXTS(rows, &run);
}

static void template_lists_and_dicts_are_values(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ $l := append (list 1) \"x\" }}{{ $l }}{{ len $l }}{{ slice $l 1 }}",
          .want = "[1 x]2[x]" },
        { .text = "{{ dict \"b\" 2 \"a\" 1 \"b\" 3 }}", .want = "map[a:1 b:3]" },
        { .text = "{{ dict \"a\" }}", .error = "dict requires an even number of arguments" },
        { .text = "{{ dict 1 2 }}", .error = "dict keys must be strings" },
        { .text = "{{ append (stringSlice \"a\") 1 }}",
          .error = "expected []interface {}; got []string" },
        { .text = "{{ join \"-\" (stringSlice \"a\" \"b\") }}"
                  "{{ (stringSlice \"a\" \"b\").Join \"+\" }}",
          .want = "a-ba+b" },
        { .text = "{{ toJson (dict \"a\" (list 1 1.5 nil \"<\")) }}",
          .want = "{\"a\":[1,1.5,null,\"\\u003c\"]}" },
        { .text = "{{ \"a?\" | base64encode }}{{ \"YT8=\" | base64decode }}", .want = "YT8=a?" },
        { .text = "{{ \"YT8\" | base64decode }}", .error = "illegal base64 data at input byte 0" },
    };
    CHECK_TEXTS(rows, &run);
}

/* In `run`, now is 2023-11-14 22:13:20.5 UTC. */
static void template_time_methods_match_go(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ now }} {{ now.Unix }} {{ now.Month }} {{ printf \"%d\" now.Month }} "
                  "{{ now.Weekday }}",
          .want = "2023-11-14 22:13:20.5 +0000 UTC 1700000000 November 11 Tuesday" },
        { .text =
              "{{ $t := mustToDate \"2006-01-02T15:04:05Z07:00\" \"2024-02-29T23:00:00+02:00\" }}"
              "{{ $t }} {{ $t.UTC.Day }} {{ ($t.AddDate 1 0 0).Format \"2006-01-02\" }} "
              "{{ ($t.Add 3600000000000).Hour }}",
          .want = "2024-02-29 23:00:00 +0200 +0200 29 2025-03-01 0" },
        { .text = "{{ since (mustToDate \"2006-01-02\" \"2023-11-14\") }}", .want = "22h13m20.5s" },
        { .text = "{{ (toDate \"2006\" \"x\").IsZero }}", .want = "true" },
        { .text = "{{ mustToDate \"2006\" \"x\" }}",
          .error = "parsing time \"x\" as \"2006\": cannot parse \"x\" as \"2006\"" },
        { .text =
              "{{ $t := mustToDate \"2006-01-02T15:04:05Z07:00\" \"2024-02-29T23:00:00+02:00\" }}"
              "{{ $t.GoString }} {{ printf \"%#v\" $t.UTC }}",
          .want = "time.Date(2024, time.February, 29, 23, 0, 0, 0, time.Location(\"\")) "
                  "time.Date(2024, time.February, 29, 21, 0, 0, 0, time.UTC)" },
        { .text = "{{ printf \"%d %t\" now.UTC now.UTC }}",
          .want = "{500000000 63835596800 0} {%!t(uint64=500000000) %!t(int64=63835596800) "
                  "%!t(*time.Location=<nil>)}" },
        { .text = "{{ printf \"%T %T\" now.Unix now.Year }} {{ gt now.Unix 5 }}",
          .want = "int64 int true" },
        { .text = "{{ now.AddDate now.Unix 0 0 }}",
          .error = "wrong type for value; expected int; got int64" },
        { .text = "{{ tz \"No/Where\" now }}", .error = "unknown time zone No/Where" },
    };
    CHECK_TEXTS(rows, &run);
}

static void template_humanize_functions_format_numbers(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ humanizeDuration 90000 }}|{{ humanizeDuration -61 }}|"
                  "{{ humanizeDuration 0.0015 }}|{{ humanizeDuration \"1.25\" }}",
          .want = "1d 1h 0m 0s|-1m 1s|1.5ms|1.25s" },
        { .text = "{{ humanizeDuration \"soon\" }}",
          .error = "strconv.ParseFloat: parsing \"soon\": invalid syntax" },
    };

    CHECK_TEXTS(rows, &run);
    static const struct rendering prometheus[] = {
        { .text = "{{ humanize 48276190 }}|{{ humanize 0.0012 }}|{{ humanize1024 1536 }}|"
                  "{{ humanizePercentage 0.12345 }}",
          .want = "48.28M|1.2m|1.5ki|12.35%" },
        { .text = "{{ (toTime 5400).Unix | humanizeDuration }}", .want = "1h 30m 0s" },
        { .text = "{{ humanizeTimestamp 1709218367.375 }}",
          .want = "2024-02-29 14:52:47.375 +0000 UTC" },
        { .text = "{{ toDuration 1.5 }} {{ now }} {{ parseDuration \"1m30s\" }}",
          .want = "1.5s 1.7000000005e+09 90" },
    };
    for (size_t i = 0; i < ARRAY_LEN(prometheus); i++)
        check_rendering(TEMPLATE_PROMETHEUS, /*html=*/false, &run, &prometheus[i]);
}

/* The fake query "x" returns {job="b"} 1.5 and {__value__="sv", job="a"} 2. The query "none" is
 * empty and "bad" fails. The external URL is http://p/x, and the path prefix is /x. */
static void template_functions_run_queries_and_build_links(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ range query \"x\" }}{{ .Labels.job }}={{ .Value }};{{ end }}",
          .want = "b=1.5;a=2;" },
        { .text = "{{ range sortByLabel \"job\" (query \"x\") }}{{ .Labels.job }}{{ end }}",
          .want = "ab" },
        { .text = "{{ query \"x\" | first | value }}{{ query \"x\" | first | label \"job\" }}",
          .want = "1.5b" },
        { .text = "{{ strvalue (index (query \"x\") 1) }}", .want = "sv" },
        { .text = "{{ query \"none\" | first }}",
          .error = "first() called on vector with no elements" },
        { .text = "{{ query \"bad\" }}", .error = "error calling query: no such query" },
        { .text = "{{ args 1 \"x\" }}", .want = "map[arg0:1 arg1:x]" },
        { .text = "{{ graphLink \"a b\" }} {{ tableLink \"c\" }}",
          .want = "/graph?g0.expr=a+b&g0.tab=0 /graph?g0.expr=c&g0.tab=1" },
        { .text = "{{ externalURL }}{{ pathPrefix }}", .want = "http://p/x/x" },
        { .text =
              "{{ stripDomain \"[fe80::7%bond0.42]:9100\" }} {{ stripDomain \"web%1.example\" }}",
          .want = "[fe80::7%bond0.42]:9100 web%1" },
        { .text = "{{ stripPort \"[::1]:80\" }} {{ stripDomain \"a.b.c:80\" }} "
                  "{{ stripDomain \"10.0.0.1:80\" }}",
          .want = "::1 a:80 10.0.0.1:80" },
        { .text = "{{ title \"aBC dE db.example.org 1h5m\" }}",
          .want = "ABC DE Db.example.org 1H5m" },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        check_rendering(TEMPLATE_PROMETHEUS, /*html=*/false, &run, &rows[i]);
}

static void alertmanager_and_prometheus_template_functions_are_separate(void **state)
{
    (void)state;
    static const struct rendering only_prometheus = { .text = "{{ humanize 1 }}",
                                                      .error =
                                                          "function \"humanize\" not defined" };
    static const struct rendering only_alertmanager = { .text = "{{ list 1 }}",
                                                        .error = "function \"list\" not defined" };
    check_rendering(TEMPLATE_ALERTMANAGER, /*html=*/false, &run, &only_prometheus);
    check_rendering(TEMPLATE_PROMETHEUS, /*html=*/false, &run, &only_alertmanager);
}

/* The first loop grows a string to 20,000 bytes in 500 steps. Separate copies would need 5 MB, far
 * above the limit. */
static void template_accumulating_loop_shares_memory(void **state)
{
    (void)state;
    static const struct template_run small = { .memory_bytes_max = 256 * 1024 };
    static const struct rendering rows[] = {
        { .text = "{{ $s := \"\" }}{{ $l := list }}{{ range 500 }}"
                  "{{ $s = printf \"%s%40d\" $s . }}{{ $l = append $l . }}{{ end }}"
                  "{{ len $s }} {{ slice $s 19997 }} {{ len $l }} {{ index $l 499 }}",
          .want = "20000 499 500 499" },
        /* Values that share a prefix in memory remain unchanged. */
        { .text = "{{ $s := printf \"%2000d\" 1 }}{{ $a := print $s \"a\" }}"
                  "{{ $b := print $a \"b\" }}{{ $c := print $a \"c\" }}"
                  "{{ range list $s $a $b $c (print $s) }}{{ trimSpace . }} {{ end }}",
          .want = "1 1a 1ab 1ac 1 " },
        /* These strings do not extend each other, so they need 1 MB. */
        { .text = "{{ range 500 }}{{ $s := printf \"%-2000d\" . }}{{ end }}",
          .error = "too much memory" },
    };
    CHECK_TEXTS(rows, &small);
}

/* Duration arguments are in nanoseconds: 60000000000 is a minute and 25200000000000 is seven
 * hours. */
static void template_times_and_durations_compare_round_and_count(void **state)
{
    (void)state;
#define T "{{ $t := mustToDate \"2006-01-02T15:04:05Z07:00\" \"2024-02-29T23:10:35.75+02:00\" }}"
    static const struct rendering rows[] = {
        { .text = T
          "{{ $t.UnixMilli }} {{ $t.UnixMicro }} {{ $t.UnixNano }} {{ $t.YearDay }} {{ $t.Second "
          "}} {{ $t.Nanosecond }} {{ $t.IsDST }}",
          .want = "1709241035750 1709241035750000 1709241035750000000 60 35 750000000 false" },
        { .text = T "{{ $u := $t.Add 1 }}{{ $t.Before $u }} {{ $t.After $u }} {{ $t.Before $t }} "
                    "{{ $t.Equal $t.UTC }} {{ $t.Compare $u }} {{ $u.Compare $t }}",
          .want = "true false false true -1 1" },
        { .text = T "{{ $t.Truncate 60000000000 }}, {{ $t.Round 60000000000 }}, "
                    "{{ $t.Truncate 25200000000000 }}, {{ ($t.Round 0).Equal $t }}",
          .want = "2024-02-29 23:10:00 +0200 +0200, 2024-02-29 23:11:00 +0200 +0200, 2024-02-29 "
                  "21:00:00 "
                  "+0200 +0200, true" },
        { .text = T
          "{{ $d := $t.Sub ($t.Add 90500000000) }}{{ $d.Minutes }} {{ $d.Seconds }} {{ "
          "$d.Milliseconds }} {{ $d.Microseconds }} {{ $d.Nanoseconds }}"
          " {{ $d.Abs }} {{ $d.Truncate 1000000000 }} {{ $d.Round 1000000000 }} {{ $d.Abs.Round "
          "60000000000 }}",
          .want = "-1.5083333333333333 -90.5 -90500 -90500000 -90500000000 1m30.5s -1m30s -1m31s "
                  "2m0s" },
    };
#undef T
    CHECK_TEXTS(rows, &run);
}

static void template_without_callbacks_has_no_queries_and_uses_utc(void **state)
{
    (void)state;
    static const struct template_run bare;
    static const struct rendering no_query = {
        .text = "{{ query \"x\" }}", .error = "error calling query: queries are not possible here"
    };
    static const struct rendering local = { .text = "{{ tz \"Local\" now }}",
                                            .want = "1970-01-01 00:00:00 +0000 UTC" };
    check_rendering(TEMPLATE_PROMETHEUS, /*html=*/false, &bare, &no_query);
    check_rendering(TEMPLATE_ALERTMANAGER, /*html=*/false, &bare, &local);
}

static void overflowing_template_duration_is_rejected(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ toDuration 9223372036.854775808 }}",
          .error = "cannot be represented as a nanoseconds duration since it overflows int64" },
        { .text = "{{ toDuration \"NaN\" }}", .error = "value is NaN or Inf" },
        /* humanizeDuration saturates at INT64_MAX seconds instead. */
        { .text = "{{ humanizeDuration 1e19 }}", .want = "106751991167300d 15h 30m 7s" },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        check_rendering(TEMPLATE_PROMETHEUS, /*html=*/false, &run, &rows[i]);
}

/* The results are those of Helm 4.2, except in the last row. Helm reads its strings as 0. */
static void template_helm_functions_take_helms_arguments(void **state)
{
    (void)state;
    static const struct rendering rows[] = {
        { .text = "{{ add 1 2 3 }} {{ 3 | sub 10 }} {{ mul 2 3 4 }} {{ div -7 2 }}",
          .want = "6 7 24 -3" },
        { .text = "{{ add `7` 1 }} {{ add 1.9 1.9 }} {{ add `x` 1 }} {{ add true nil }}",
          .want = "8 2 1 1" },
        { .text = "{{ div (add 9223372036854775807 1) -1 }}", .want = "-9223372036854775808" },
        { .text = "{{ div 1 0 }}", .error = "error calling div" },
        { .text = "{{ splitList `, ` `a, , b, ` | join `|` }} {{ splitList `` `aü` }}",
          .want = "a||b| [a ü]" },
        { .text = "{{ splitList `,` `` | len }} {{ splitList `` `` | len }}", .want = "1 0" },
        { .text = "{{ `` | default 1 }}{{ default 2 0 }}{{ default 3 list }}{{ default 4 `0` }}",
          .want = "1230" },
        { .text = "{{ add `95.7` 0 }} {{ add `08` 0 }} {{ add `1e+06` 0 }} {{ add `NaN` 0 }}",
          .want = "95 8 1000000 0" },
    };
    CHECK_TEXTS(rows, &run);
}

static void write_name(void *arg, struct str name)
{
    buf_printf(arg, "%.*s ", STR_ARG(name));
}

static void alertmanager_template_functions_are_listed(void **state)
{
    (void)state;
    struct buf names = { 0 };
    template_list_functions(TEMPLATE_ALERTMANAGER, write_name, &names);
    assert_string_equal(names.p, "base64decode base64encode join match reReplaceAll safeHtml "
                                 "safeUrl stringSlice title toLower toUpper "
                                 "trimSpace urlUnescape append dict list routeLabels toJson "
                                 "addDuration date mustToDate now since toDate tz "
                                 "humanizeDuration ");
    buf_deinit(&names);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(template_case_conversion_follows_unicode),
        cmocka_unit_test(template_regular_expressions_match_and_replace),
        cmocka_unit_test(template_lists_and_dicts_are_values),
        cmocka_unit_test(template_time_methods_match_go),
        cmocka_unit_test(template_humanize_functions_format_numbers),
        cmocka_unit_test(template_functions_run_queries_and_build_links),
        cmocka_unit_test(alertmanager_and_prometheus_template_functions_are_separate),
        cmocka_unit_test(template_accumulating_loop_shares_memory),
        cmocka_unit_test(template_times_and_durations_compare_round_and_count),
        cmocka_unit_test(template_without_callbacks_has_no_queries_and_uses_utc),
        cmocka_unit_test(overflowing_template_duration_is_rejected),
        cmocka_unit_test(template_helm_functions_take_helms_arguments),
        cmocka_unit_test(alertmanager_template_functions_are_listed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
