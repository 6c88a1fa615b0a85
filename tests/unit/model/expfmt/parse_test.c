/* Tests the text parsers on small inputs. tests/conformance/exposition.c compares many more with a
 * real Prometheus server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/skip.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/rng.h"
#include "base/wire/pb.h"
#include "lib/alloc_count.h"
#include "model/expfmt/parse.h"
#include "model/expfmt/starts.h"

#include <stdio.h>

/* Describes one entry: "S <series> <value> [time] [# <exemplar> <value>]", "T family type", "H
 * family text" and so on. */
static void describe_entry(struct expfmt_parser *p, enum expfmt_entry e, struct buf *out)
{
    switch (e) {
    case EXPFMT_SERIES:
        buf_printf(out, "S %.*s %g", STR_ARG(p->series), p->value);
        if (p->has_t)
            buf_printf(out, " %lld", (long long)p->t);
        if (p->has_exemplar)
            buf_printf(out, " # %.*s %g", STR_ARG(p->exemplar.labels), p->exemplar.value);
        break;
    case EXPFMT_TYPE:
        buf_printf(out, "T %.*s %.*s", STR_ARG(p->family), STR_ARG(expfmt_type_text(p->type)));
        break;
    case EXPFMT_HELP:
        buf_printf(out, "H %.*s %.*s", STR_ARG(p->family), STR_ARG(p->meta));
        break;
    case EXPFMT_UNIT:
        buf_printf(out, "U %.*s %.*s", STR_ARG(p->family), STR_ARG(p->meta));
        break;
    case EXPFMT_COMMENT:
        buf_c(out, "C");
        break;
    case EXPFMT_HISTOGRAM:
    case EXPFMT_END:
        break;
    }
    buf_byte(out, '|');
}

static void expect(enum expfmt_syntax syntax, const char *page, const char *want)
{
    struct expfmt_parser p = { 0 };
    struct buf out = { 0 };
    struct err err = { 0 };
    enum expfmt_entry e = EXPFMT_COMMENT;
    bool ok = true;
    expfmt_parser_init(&p, syntax, str_c(page));
    while (e != EXPFMT_END && (ok = expfmt_next(&p, &e, &err)))
        if (e != EXPFMT_END)
            describe_entry(&p, e, &out);
    if (!ok)
        buf_printf(&out, "! %s", err.text);
    buf_byte(&out, '\0');
    assert_string_equal(out.p, want);
    expfmt_parser_deinit(&p);
    buf_deinit(&out);
}

static void exposition_text_format_allows_blanks_between_tokens(void **state)
{
    (void)state;
    const enum expfmt_syntax text = EXPFMT_SYNTAX_TEXT;
    expect(text, "a 1\nb{x=\"1\" , } 2.5 7\n", "S a 1|S b{x=\"1\" , } 2.5 7|");
    expect(text, "# HELP a x\\\\y\\nz\n# TYPE a counter\n# any\na 1 ",
           "H a x\\y\nz|T a counter|C|S a 1|");
    expect(text, "# HELP \"a.b\" text\n# TYPE \"q\\\"\" gauge\n{\"a.b\",c=\"d\"} 3\n",
           "H a.b text|T q\" gauge|S {\"a.b\",c=\"d\"} 3|");
    expect(text, "a{x=\"}\\\"\"} NaN\n", "S a{x=\"}\\\"\"} nan|");
    expect(text, "a 1\na 0x1\n",
           "S a 1|! strconv.ParseFloat: parsing \"0x1\": invalid syntax while parsing: \"a 0x1\"");
    expect(text, "# TYPE a gauge\r\n", "! invalid metric type \"gauge\\r\"");
    expect(text, "# HELP a \xe9\n", "! help text \"\\xe9\" is not a valid utf8 string");
    expect(text, "a{x=1} 1\n",
           "! expected label value, got \"1\" (\"INVALID\") while parsing: \"a{x=1\"");
    expect(text, "# TYPE 1 gauge\n",
           "! expected metric name after comment, got \"1\" (\"INVALID\") while parsing: \"# TYPE "
           "1\"");
}

static void openmetrics_rejects_extra_tokens(void **state)
{
    (void)state;
    const enum expfmt_syntax om = EXPFMT_SYNTAX_OPENMETRICS;
    expect(om,
           "# TYPE a_s counter\n# UNIT a_s s\n# HELP a_s b\na_s_total{x=\"1\"} 2 1.5 # {t=\"i\"} "
           "0.5 1\n# EOF\n",
           "T a_s counter|U a_s s|H a_s b|S a_s_total{x=\"1\"} 2 1500 # {t=\"i\"} 0.5|");

    /* The timestamp is in nanoseconds by mistake. The store rejects it later. */
    expect(om, "a 1 1790000000000000000\n# EOF\n", "S a 1 9200000000000000000|");
    expect(om, "a 1\n", "S a 1|! data does not end with # EOF");
    expect(om, "a 1\n# EOF\nb 2\n", "S a 1|! unexpected data after # EOF");
}

static void openmetrics_validates_every_token(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "a\n",
        "a x\n",
        "a  1\n",
        "a 1 x\n",
        "a 1 NaN\n",
        "a 1 1 \n",
        "a 1 1 x\n",
        "a 1 #\n",
        "a 1 # x\n",
        "a 1 # {b=1} 1\n",
        "a 1 # {b=\"1\"}\n",
        "a 1 # {b=\"1\"} x\n",
        "a 1 # {b=\"1\"} 1 x\n",
        "a 1 # {b=\"1\"} 1 Inf\n",
        "a 1 # {b=\"1\"} 1 1 1\n",
        "a{b=\"1\" 1\n",
        "a{b=\"1\"c=\"1\"} 1\n",
        "{b=\"1\"} 1\n",
        "#\n",
        "# any\n",
        "# TYPE\n",
        "# TYPE a\n",
        "# TYPE a nothing\n",
        "# TYPE 1 gauge\n",
        "# UNIT a s\n",
        "# HELP a \xff\n",
        "a{b=\"\\\xff\"} 1\n",
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct expfmt_parser p = { 0 };
        struct buf page = { 0 };
        struct err err = { 0 };
        enum expfmt_entry e;
        buf_printf(&page, "%s# EOF\n", bad[i]);
        expfmt_parser_init(&p, EXPFMT_SYNTAX_OPENMETRICS, buf_view(&page));
        if (expfmt_next(&p, &e, &err) || err.code != ERR_INVALID)
            fail_msg("taken: %s", bad[i]);
        expfmt_parser_deinit(&p);
        buf_deinit(&page);
    }
}

static void scraped_labels_are_sorted_and_duplicates_reported(void **state)
{
    (void)state;
    struct expfmt_parser p = { 0 };
    struct arena a;
    struct labels ls;
    struct err err = { 0 };
    enum expfmt_entry e;
    bool twice;
    arena_init(&a, ARENA_NO_LIMIT);
    expfmt_parser_init(&p, EXPFMT_SYNTAX_TEXT,
                       STR("m{z=\"1\",b=\"x\\ny\",empty=\"\"} 1\nm{a=\"1\",a=\"2\"} 1\n"));
    assert_true(expfmt_next(&p, &e, &err) && expfmt_labels(&p, &a, &ls, &twice, &err));
    assert_false(twice);
    assert_int_equal(ls.n, 3);
    assert_true(str_eq(ls.v[0].name, STR("__name__")) && str_eq(ls.v[1].value, STR("x\ny")) &&
                str_eq(ls.v[2].name, STR("z")));
    assert_true(expfmt_next(&p, &e, &err) && expfmt_labels(&p, &a, &ls, &twice, &err));
    assert_true(twice);
    expfmt_parser_deinit(&p);
    arena_deinit(&a);
}

static void cached_exposition_line_is_recognized_by_its_hash(void **state)
{
    (void)state;
    struct expfmt_parser p = { 0 };
    struct err err = { 0 };
    enum expfmt_entry e;
    bool hit;
    expfmt_parser_init(&p, EXPFMT_SYNTAX_TEXT, STR("m{a=\"1\"} 1\nm{a=\"1\"} 2\nm{a=\"2\"} 3\n"));
    assert_true(expfmt_next(&p, &e, &err));
    struct expfmt_mark known = expfmt_mark(&p, e);
    assert_true(expfmt_next_known(&p, known, &hit, &e, &err));
    assert_true(hit && p.value == 2);
    assert_true(expfmt_next_known(&p, known, &hit, &e, &err));
    assert_true(!hit && p.value == 3);
    expfmt_parser_deinit(&p);
}

static void exposition_fast_path_values_are_correctly_rounded(void **state)
{
    (void)state;
    struct expfmt_parser p = { 0 };
    struct buf page = { 0 };
    struct err err;
    enum expfmt_entry e;
    struct rng r;
    rng_seed(&r, 1);
    for (int i = 0; i < 100000; i++) {
        double wanted;
        buf_reset(&page);
        buf_c(&page, i % 3 ? "m " : "m -");
        for (uint64_t digits = 1 + rng_u64(&r) % 18, dot = rng_u64(&r) % 20, k = 0; k < digits; k++)
            buf_printf(&page, "%c%s", (int)('0' + rng_u64(&r) % 10), k == dot ? "." : "");
        if (i % 2)
            buf_printf(&page, "e%+03d", (int)(rng_u64(&r) % 80) - 40);
        assert_true(num_parse_f64(str_from(buf_view(&page), 2), &wanted, NULL));
        buf_fill(&page, '\n', 64);
        expfmt_parser_init(&p, EXPFMT_SYNTAX_TEXT, buf_view(&page));
        assert_true(expfmt_next(&p, &e, &err));
        assert_memory_equal(&p.value, &wanted, sizeof wanted);
    }
    buf_deinit(&page);
    expfmt_parser_deinit(&p);
}

static struct expfmt_parser parser_of(enum expfmt_syntax syntax, struct str page)
{
    struct expfmt_parser p = { 0 };
    expfmt_parser_init(&p, syntax, str_of(mem_dup(page.p, page.n), page.n));
    return p;
}

static void parser_end(struct expfmt_parser *p)
{
    mem_free((void *)(uintptr_t)p->text.p);
    expfmt_parser_deinit(p);
}

/* Returns the mark of the entry that follows `others` earlier entries. */
static struct expfmt_mark mark_of(enum expfmt_syntax syntax, struct str page, int others,
                                  bool type_and_unit)
{
    struct expfmt_parser p = parser_of(syntax, page);
    struct err err;
    enum expfmt_entry e = EXPFMT_END;
    p.type_and_unit = type_and_unit;
    for (int i = 0; i <= others; i++)
        assert_true(expfmt_next(&p, &e, &err));
    const struct expfmt_mark mark = expfmt_mark(&p, e);
    parser_end(&p);
    return mark;
}

static void cached_exposition_comment_matches_only_in_same_format(void **state)
{
    (void)state;
    const enum expfmt_syntax text = EXPFMT_SYNTAX_TEXT, om = EXPFMT_SYNTAX_OPENMETRICS;
    const struct {
        enum expfmt_syntax syntax;
        struct str page;
        size_t passed;
    } cases[] = {
        { text, STR("# HELP a b\n"), 11 }, { om, STR("# HELP a b\nc"), 11 },
        { text, STR("# HELP a b"), 0 },    { text, STR("# HELP a bc\n"), 0 },
        { text, STR("# HELP a c\n"), 0 },
    };
    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct expfmt_parser p = parser_of(cases[i / 2].syntax, cases[i / 2].page);
        const enum expfmt_syntax before = i % 2 ? om : text;
        const size_t passed = before == p.syntax ? cases[i / 2].passed : 0;
        assert_int_equal(expfmt_skip_known(&p, mark_of(before, STR("x 1\n# HELP a b\n"), 1, true)),
                         passed > 0);
        assert_int_equal(p.at, passed);
        parser_end(&p);
    }
    assert_int_equal(mark_of(text, STR("# HELP a b"), 0, false).n, 0);
    assert_int_equal(mark_of(text, STR("#\n"), 0, false).n, 1);
    assert_int_equal(mark_of(om, STR("# UNIT a_s s\n"), 0, false).n, 12);
    assert_int_equal(mark_of(om, STR("# UNIT a_s s\n"), 0, true).n, 0);
    assert_int_equal(mark_of(EXPFMT_SYNTAX_PROTOBUF, STR("\x05\x22\x00\x0a\x01\n"), 0, false).n, 0);
}

static void cached_exposition_line_matches_only_if_value_follows(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        bool hit;
    } cases[] = { { "m 1", true },   { "m   1 2", true }, { "m  {a=\"1\"} 1", false },
                  { "mm 1", false }, { "n 1", false },    { "m\t1", false } };
    const struct expfmt_mark known = mark_of(EXPFMT_SYNTAX_TEXT, STR("m 0"), 0, false);
    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct buf page = { 0 };
        struct err err;
        enum expfmt_entry e;
        bool hit;
        buf_printf(&page, "x 0 5\n%s\n%*s", cases[i / 2].line, i % 2 ? 64 : 0, "");
        struct expfmt_parser p = parser_of(EXPFMT_SYNTAX_TEXT, buf_view(&page));
        assert_true(expfmt_next(&p, &e, &err) && expfmt_next_known(&p, known, &hit, &e, &err));
        assert_true(hit == cases[i / 2].hit && e == EXPFMT_SERIES && p.value == 1 &&
                    p.entry_at == 6 && p.has_t == (i / 2 == 1));
        parser_end(&p);
        buf_deinit(&page);
    }
}

static void exposition_fast_path_needs_cached_series_and_plain_number(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        size_t room;  /* Bytes from the value onwards. */
        double value; /* 0 if the line must not be skipped. */
        int64_t t;    /* 0 if the line has no timestamp. */
    } cases[] = {
        { "m 7", 17, 7, 0 },
        { "m 7", 16, 0, 0 },
        { "m 1234567890123456", 17, 1234567890123456, 0 },
        { "m 12345678901234567", 64, 0, 0 },
        { "m -1.5", 45, -1.5, 0 },
        { "m -1.5", 44, 0, 0 },
        { "m 1234567.12345678", 64, 1234567.12345678, 0 },
        { "m 12345678.12345678", 64, 0, 0 },
        { "m 2e+22", 64, 2e22, 0 },
        { "m 2e+23", 64, 0, 0 },
        { "m 0.2e-21", 64, 2e-22, 0 },
        { "m 0.2e-22", 64, 0, 0 },
        { "m 2e+1", 64, 0, 0 },
        { "m 2e101", 64, 0, 0 },
        { "m -", 64, 0, 0 },
        { "m ", 64, 0, 0 },
        { "m 1 2", 64, 1, 2 },
        { "m 1.5e+03 1700000000123", 64, 1500, 1700000000123 },
        { "m 1 12345678901234567", 64, 0, 0 },
        { "m 1 -2", 64, 0, 0 },
        { "m 1 2.5", 64, 0, 0 },
        { "m 1 2 ", 64, 0, 0 },
        { "m 1 ", 64, 0, 0 },
        { "m  1", 64, 0, 0 },
        { "m:12", 64, 0, 0 },
        { "n 1", 64, 0, 0 },
        { "n 1.5", 64, 0, 0 },
    };
    const struct expfmt_mark known = mark_of(EXPFMT_SYNTAX_TEXT, STR("m 0"), 0, false);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const size_t n = strlen(cases[i].line);
        struct buf page = { 0 };
        struct expfmt_plain_sample sample = { 0 };
        buf_printf(&page, "\n%s", cases[i].line);
        buf_fill(&page, '\n', cases[i].room + 2 - n);
        struct expfmt_parser p = parser_of(EXPFMT_SYNTAX_TEXT, buf_view(&page));
        p.at = 1;
        const bool passed = expfmt_skip_plain(&p, known, &sample);
        if (passed != (cases[i].value != 0) || (passed && sample.value != cases[i].value) ||
            (passed && (sample.has_t ? sample.t : 0) != cases[i].t) || p.at != (passed ? n + 2 : 1))
            fail_msg("%s in %zu", cases[i].line, cases[i].room);
        parser_end(&p);
        buf_deinit(&page);
    }
}

static void exposition_label_count_and_error_length_are_limited(void **state)
{
    (void)state;
    struct buf page = { 0 };
    struct err err;
    enum expfmt_entry e;
    for (int line = 0; line < 2; line++) {
        buf_c(&page, "m{");
        for (int i = 0; i < EXPFMT_LABELS_MAX + line; i++)
            buf_c(&page, "a=\"\",");
        buf_c(&page, "} 1\n");
    }
    struct expfmt_parser p = parser_of(EXPFMT_SYNTAX_TEXT, buf_view(&page));
    assert_true(expfmt_next(&p, &e, &err) && !expfmt_next(&p, &e, &err) && err.code == ERR_LIMIT);
    assert_string_equal(err.text, "more than 4096 labels");
    parser_end(&p);
    char line[256], wanted[512];
    snprintf(line, sizeof line, "m %0200dz", 0);
    snprintf(wanted, sizeof wanted,
             "! strconv.ParseFloat: parsing \"%0128d\": invalid syntax while parsing: \"m %0126d\"",
             0, 0);
    expect(EXPFMT_SYNTAX_TEXT, line, wanted);
    buf_deinit(&page);
}

/* Counts the allocations for a body that consists of `head` and repetitions of `pair`. */
static uint64_t allocations(enum expfmt_syntax syntax, struct str head, struct str pair, int times)
{
    struct expfmt_parser p = { 0 };
    struct expfmt_starts starts;
    struct buf page = { 0 };
    struct err err;
    enum expfmt_entry e = EXPFMT_COMMENT;
    buf_str(&page, head);
    while (times--)
        buf_str(&page, pair);
    buf_c(&page, syntax == EXPFMT_SYNTAX_OPENMETRICS ? "# EOF\n" : "");
    const uint64_t before = alloc_count();
    expfmt_starts_init(&starts);
    expfmt_parser_init(&p, syntax, buf_view(&page));
    expfmt_parser_nhcb(&p, false);
    expfmt_starts_begin(&starts, &p);
    while (e != EXPFMT_END)
        assert_true(expfmt_next(&p, &e, &err));
    const uint64_t n = alloc_count() - before;
    const size_t times_bytes = starts.times.used_bytes;
    expfmt_starts_begin(&starts, &p);
    assert_int_equal(starts.times.used_bytes, times_bytes);
    expfmt_starts_deinit(&starts);
    expfmt_parser_deinit(&p);
    buf_deinit(&page);
    return n;
}

static void exposition_parser_allocations_do_not_grow_with_body_size(void **state)
{
    (void)state;
    static const struct {
        enum expfmt_syntax syntax;
        struct str head, pair;
    } cases[] = {
        { EXPFMT_SYNTAX_OPENMETRICS, STR_INIT("# TYPE h histogram\nh_created 1\n"),
          STR_INIT("h_count{a=\"1\"} 1\nh_count{a=\"2\"} 1\n") },
        { EXPFMT_SYNTAX_PROTOBUF, STR_INIT(""), STR_INIT("\x07\x0a\x01m\x22\x00\x22\x00") },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(allocations(cases[i].syntax, cases[i].head, cases[i].pair, 2),
                         allocations(cases[i].syntax, cases[i].head, cases[i].pair, 2000));
}

static void scraped_histogram_allocation_depends_on_field_counts(void **state)
{
    (void)state;
    struct buf page = { 0 };
    struct err err;
    enum expfmt_entry e = EXPFMT_COMMENT;
    const size_t family = pb_begin_delimited(&page);
    pb_write_str(&page, 1, STR("h"));
    pb_write_u64(&page, 3, 4);
    const size_t metric = pb_begin(&page, 4), histogram = pb_begin(&page, 7),
                 unknown = pb_begin(&page, 20);
    buf_fill(&page, 0, 1 << 20);
    pb_end(&page, unknown);
    pb_end(&page, histogram);
    pb_end(&page, metric);
    pb_end(&page, family);
    struct expfmt_parser p = parser_of(EXPFMT_SYNTAX_PROTOBUF, buf_view(&page));
    const size_t before = alloc_live_bytes();
    while (e != EXPFMT_SERIES)
        assert_true(expfmt_next(&p, &e, &err) && e != EXPFMT_END);
    assert_true(alloc_live_bytes() < before + page.n);
    parser_end(&p);
    buf_deinit(&page);
}

static void exposition_line_hash_collision_yields_a_parse_error(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "{a=\"1\"} 1\n", "metric name not set while parsing: \"{a=\"1\"}\"" },
        { "m{abc=} 1\n",
          "expected label value, got \"}\" (\"INVALID\") while parsing: \"m{abc=}\"" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct expfmt_parser p = parser_of(EXPFMT_SYNTAX_TEXT, str_c(cases[i][0]));
        const struct expfmt_mark mark = { str_hash(str_of(cases[i][0], 7), p.seed), 7 };
        struct labels ls;
        struct err err;
        enum expfmt_entry e;
        bool hit, twice;
        assert_true(expfmt_next_known(&p, mark, &hit, &e, &err) && hit);
        assert_false(expfmt_labels(&p, NULL, &ls, &twice, &err));
        assert_string_equal(err.text, cases[i][1]);
        parser_end(&p);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exposition_text_format_allows_blanks_between_tokens),
        cmocka_unit_test(openmetrics_rejects_extra_tokens),
        cmocka_unit_test(openmetrics_validates_every_token),
        cmocka_unit_test(scraped_labels_are_sorted_and_duplicates_reported),
        cmocka_unit_test(cached_exposition_line_is_recognized_by_its_hash),
        cmocka_unit_test(exposition_fast_path_values_are_correctly_rounded),
        cmocka_unit_test(cached_exposition_comment_matches_only_in_same_format),
        cmocka_unit_test(cached_exposition_line_matches_only_if_value_follows),
        cmocka_unit_test(exposition_fast_path_needs_cached_series_and_plain_number),
        cmocka_unit_test(exposition_label_count_and_error_length_are_limited),
        cmocka_unit_test(exposition_parser_allocations_do_not_grow_with_body_size),
        cmocka_unit_test(scraped_histogram_allocation_depends_on_field_counts),
        cmocka_unit_test(exposition_line_hash_collision_yields_a_parse_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
