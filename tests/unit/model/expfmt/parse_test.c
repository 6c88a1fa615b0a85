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

/* Appends the kind and the content of an entry, followed by "|". */
static void describe_entry(struct expfmt_parser *parser, enum expfmt_entry entry, struct buf *out)
{
    switch (entry) {
    case EXPFMT_SERIES:
        buf_printf(out, "series %.*s %g", STR_ARG(parser->series), parser->value);
        if (parser->has_t)
            buf_printf(out, " %lld", (long long)parser->t);
        if (parser->has_exemplar)
            buf_printf(out, " # %.*s %g", STR_ARG(parser->exemplar.labels), parser->exemplar.value);
        break;
    case EXPFMT_TYPE:
        buf_printf(out, "type %.*s %.*s", STR_ARG(parser->family),
                   STR_ARG(expfmt_type_text(parser->type)));
        break;
    case EXPFMT_HELP:
        buf_printf(out, "help %.*s %.*s", STR_ARG(parser->family), STR_ARG(parser->meta));
        break;
    case EXPFMT_UNIT:
        buf_printf(out, "unit %.*s %.*s", STR_ARG(parser->family), STR_ARG(parser->meta));
        break;
    case EXPFMT_COMMENT:
        buf_c(out, "comment");
        break;
    case EXPFMT_HISTOGRAM:
    case EXPFMT_END:
        break;
    }
    buf_byte(out, '|');
}

static void expect_entries(enum expfmt_syntax syntax, const char *body, const char *want)
{
    struct expfmt_parser parser = { 0 };
    struct buf out = { 0 };
    struct err err = { 0 };
    enum expfmt_entry entry = EXPFMT_COMMENT;
    bool ok = true;

    expfmt_parser_init(&parser, syntax, str_c(body));
    while (entry != EXPFMT_END && (ok = expfmt_next(&parser, &entry, &err)))
        if (entry != EXPFMT_END)
            describe_entry(&parser, entry, &out);
    if (!ok)
        buf_printf(&out, "error: %s", err.text);
    buf_byte(&out, '\0');
    assert_string_equal(out.p, want);
    expfmt_parser_deinit(&parser);
    buf_deinit(&out);
}

/* Each case has a scrape body and the expected entries, each followed by "|". */
static void exposition_text_format_allows_blanks_between_tokens(void **state)
{
    (void)state;
    const enum expfmt_syntax text = EXPFMT_SYNTAX_TEXT;
    expect_entries(text, "a 1\nb{x=\"1\" , } 2.5 7\n", "series a 1|series b{x=\"1\" , } 2.5 7|");
    expect_entries(text, "# HELP a x\\\\y\\nz\n# TYPE a counter\n# any\na 1 ",
                   "help a x\\y\nz|type a counter|comment|series a 1|");
    expect_entries(text, "# HELP \"a.b\" text\n# TYPE \"q\\\"\" gauge\n{\"a.b\",c=\"d\"} 3\n",
                   "help a.b text|type q\" gauge|series {\"a.b\",c=\"d\"} 3|");
    expect_entries(text, "a{x=\"}\\\"\"} NaN\n", "series a{x=\"}\\\"\"} nan|");

    /* These are invalid: a hexadecimal value, CRLF, invalid UTF-8, an unquoted label value, and a
     * name that starts with a digit. */
    expect_entries(text, "a 1\na 0x1\n",
                   "series a 1|error: strconv.ParseFloat: parsing \"0x1\": invalid syntax while "
                   "parsing: \"a 0x1\"");
    expect_entries(text, "# TYPE a gauge\r\n", "error: invalid metric type \"gauge\\r\"");
    expect_entries(text, "# HELP a \xe9\n",
                   "error: help text \"\\xe9\" is not a valid utf8 string");
    expect_entries(text, "a{x=1} 1\n",
                   "error: expected label value, got \"1\" (\"INVALID\") while parsing: \"a{x=1\"");
    expect_entries(text, "# TYPE 1 gauge\n",
                   "error: expected metric name after comment, got \"1\" (\"INVALID\") while "
                   "parsing: \"# TYPE "
                   "1\"");
}

static void openmetrics_rejects_extra_tokens(void **state)
{
    (void)state;
    const enum expfmt_syntax openmetrics = EXPFMT_SYNTAX_OPENMETRICS;
    expect_entries(
        openmetrics,
        "# TYPE a_s counter\n# UNIT a_s s\n# HELP a_s b\na_s_total{x=\"1\"} 2 1.5 # {t=\"i\"} "
        "0.5 1\n# EOF\n",
        "type a_s counter|unit a_s s|help a_s b|series a_s_total{x=\"1\"} 2 1500 # {t=\"i\"} 0.5|");

    /* The timestamp is in nanoseconds by mistake. The store rejects it later. */
    expect_entries(openmetrics, "a 1 1790000000000000000\n# EOF\n",
                   "series a 1 9200000000000000000|");
    expect_entries(openmetrics, "a 1\n", "series a 1|error: data does not end with # EOF");
    expect_entries(openmetrics, "a 1\n# EOF\nb 2\n",
                   "series a 1|error: unexpected data after # EOF");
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
        struct expfmt_parser parser = { 0 };
        struct buf body = { 0 };
        struct err err = { 0 };
        enum expfmt_entry entry;
        buf_printf(&body, "%s# EOF\n", bad[i]);
        expfmt_parser_init(&parser, EXPFMT_SYNTAX_OPENMETRICS, buf_view(&body));
        if (expfmt_next(&parser, &entry, &err) || err.code != ERR_INVALID)
            fail_msg("taken: %s", bad[i]);
        expfmt_parser_deinit(&parser);
        buf_deinit(&body);
    }
}

static void scraped_labels_are_sorted_and_duplicates_reported(void **state)
{
    (void)state;
    struct expfmt_parser parser = { 0 };
    struct arena arena;
    struct labels labels;
    struct err err = { 0 };
    enum expfmt_entry entry;
    bool has_duplicate;
    arena_init(&arena, ARENA_NO_LIMIT);

    expfmt_parser_init(&parser, EXPFMT_SYNTAX_TEXT,
                       STR("m{z=\"1\",b=\"x\\ny\",empty=\"\"} 1\nm{a=\"1\",a=\"2\"} 1\n"));
    assert_true(expfmt_next(&parser, &entry, &err));
    assert_true(expfmt_labels(&parser, &arena, &labels, &has_duplicate, &err));
    assert_false(has_duplicate);
    assert_int_equal(labels.n, 3);
    assert_true(str_eq(labels.v[0].name, STR("__name__")));
    assert_true(str_eq(labels.v[1].value, STR("x\ny")));
    assert_true(str_eq(labels.v[2].name, STR("z")));
    assert_true(expfmt_next(&parser, &entry, &err));
    assert_true(expfmt_labels(&parser, &arena, &labels, &has_duplicate, &err));
    assert_true(has_duplicate);
    expfmt_parser_deinit(&parser);
    arena_deinit(&arena);
}

/* The mark of the first line is the hash and length of its series text. It matches the second line,
 * which has another value, but not the third, which has other labels. */
static void cached_exposition_line_is_recognized_by_its_hash(void **state)
{
    (void)state;
    struct expfmt_parser parser = { 0 };
    struct err err = { 0 };
    enum expfmt_entry entry;
    bool hit;

    expfmt_parser_init(&parser, EXPFMT_SYNTAX_TEXT,
                       STR("m{a=\"1\"} 1\nm{a=\"1\"} 2\nm{a=\"2\"} 3\n"));
    assert_true(expfmt_next(&parser, &entry, &err));

    struct expfmt_mark known = expfmt_mark(&parser, entry);
    assert_true(expfmt_next_known(&parser, known, &hit, &entry, &err));
    assert_true(hit);
    assert_true(parser.value == 2);
    assert_true(expfmt_next_known(&parser, known, &hit, &entry, &err));
    assert_false(hit);
    assert_true(parser.value == 3);
    expfmt_parser_deinit(&parser);
}

/* The parser must return the same bits as num_parse_f64() for random decimal numbers. The trailing
 * newlines provide the room that its fast path needs. */
static void exposition_fast_path_values_are_correctly_rounded(void **state)
{
    (void)state;
    struct expfmt_parser parser = { 0 };
    struct buf body = { 0 };
    struct err err;
    enum expfmt_entry entry;
    struct rng r;

    rng_seed(&r, 1);
    for (int i = 0; i < 100000; i++) {
        double wanted;
        buf_reset(&body);

        /* Write up to 18 random digits, with or without a sign, a point and an exponent. */
        buf_c(&body, i % 3 ? "m " : "m -");
        for (uint64_t digits = 1 + rng_u64(&r) % 18, dot = rng_u64(&r) % 20, k = 0; k < digits; k++)
            buf_printf(&body, "%c%s", (int)('0' + rng_u64(&r) % 10), k == dot ? "." : "");
        if (i % 2)
            buf_printf(&body, "e%+03d", (int)(rng_u64(&r) % 80) - 40);
        assert_true(num_parse_f64(str_from(buf_view(&body), 2), &wanted, NULL));
        buf_fill(&body, '\n', 64);
        expfmt_parser_init(&parser, EXPFMT_SYNTAX_TEXT, buf_view(&body));
        assert_true(expfmt_next(&parser, &entry, &err));
        assert_memory_equal(&parser.value, &wanted, sizeof wanted);
    }
    buf_deinit(&body);
    expfmt_parser_deinit(&parser);
}

/* Parses an exact copy of the body, so that the sanitizer detects reads beyond its end. */
static struct expfmt_parser parser_of(enum expfmt_syntax syntax, struct str body)
{
    struct expfmt_parser parser = { 0 };
    expfmt_parser_init(&parser, syntax, str_of(mem_dup(body.p, body.n), body.n));
    return parser;
}

static void parser_end(struct expfmt_parser *parser)
{
    mem_free(discard_const(parser->text.p));
    expfmt_parser_deinit(parser);
}

/* Returns the mark of an entry: the hash and length by which the next scrape recognizes its
 * line. */
static struct expfmt_mark mark_of(enum expfmt_syntax syntax, struct str body, int index,
                                  bool type_and_unit)
{
    struct expfmt_parser parser = parser_of(syntax, body);
    struct err err;
    enum expfmt_entry entry = EXPFMT_END;
    parser.type_and_unit = type_and_unit;
    for (int i = 0; i <= index; i++)
        assert_true(expfmt_next(&parser, &entry, &err));
    const struct expfmt_mark mark = expfmt_mark(&parser, entry);
    parser_end(&parser);
    return mark;
}

/* The previous scrape had the 11-byte line "# HELP a b\n". The parser skips a line only if it is
 * identical, complete and in the same format. */
static void cached_exposition_comment_matches_only_in_same_format(void **state)
{
    (void)state;
    const enum expfmt_syntax text = EXPFMT_SYNTAX_TEXT, openmetrics = EXPFMT_SYNTAX_OPENMETRICS;
    const struct {
        enum expfmt_syntax syntax;
        struct str body;
        size_t skipped_bytes;
    } cases[] = {
        { .syntax = text, .body = STR("# HELP a b\n"), .skipped_bytes = 11 },
        { .syntax = openmetrics, .body = STR("# HELP a b\nc"), .skipped_bytes = 11 },
        { .syntax = text, .body = STR("# HELP a b"), .skipped_bytes = 0 },
        { .syntax = text, .body = STR("# HELP a bc\n"), .skipped_bytes = 0 },
        { .syntax = text, .body = STR("# HELP a c\n"), .skipped_bytes = 0 },
    };

    /* Each case runs twice: after a scrape in the text format, and after one in OpenMetrics. */
    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct expfmt_parser parser = parser_of(cases[i / 2].syntax, cases[i / 2].body);
        const enum expfmt_syntax before = i % 2 ? openmetrics : text;
        const size_t skipped_bytes = before == parser.syntax ? cases[i / 2].skipped_bytes : 0;
        assert_int_equal(expfmt_skip_known(&parser, mark_of(before, STR("x 1\n# HELP a b\n"),
                                                            /*index=*/1, /*type_and_unit=*/true)),
                         skipped_bytes > 0);
        assert_int_equal(parser.at, skipped_bytes);
        parser_end(&parser);
    }

    /* A mark's length excludes the newline. It is 0 for what cannot be skipped: an unterminated
     * line, a UNIT line that is needed for type and unit labels, and protobuf. */
    assert_int_equal(mark_of(text, STR("# HELP a b"), /*index=*/0, /*type_and_unit=*/false).n, 0);
    assert_int_equal(mark_of(text, STR("#\n"), /*index=*/0, /*type_and_unit=*/false).n, 1);
    assert_int_equal(
        mark_of(openmetrics, STR("# UNIT a_s s\n"), /*index=*/0, /*type_and_unit=*/false).n, 12);
    assert_int_equal(
        mark_of(openmetrics, STR("# UNIT a_s s\n"), /*index=*/0, /*type_and_unit=*/true).n, 0);
    assert_int_equal(mark_of(EXPFMT_SYNTAX_PROTOBUF, STR("\x05\x22\x00\x0a\x01\n"), /*index=*/0,
                             /*type_and_unit=*/false)
                         .n,
                     0);
}

/* The series "m" is cached. A line is a hit only if "m" is followed by spaces and a value. Hit or
 * not, the line at offset 6 must give the value 1, and must not inherit the timestamp of the line
 * before it. */
static void cached_exposition_line_matches_only_if_value_follows(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        bool hit;
    } cases[] = { { "m 1", true },   { "m   1 2", true }, { "m  {a=\"1\"} 1", false },
                  { "mm 1", false }, { "n 1", false },    { "m\t1", false } };
    const struct expfmt_mark known =
        mark_of(EXPFMT_SYNTAX_TEXT, STR("m 0"), /*index=*/0, /*type_and_unit=*/false);

    /* Each case runs twice: at the end of the body, and followed by 64 more bytes. */
    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct buf body = { 0 };
        struct err err;
        enum expfmt_entry entry;
        bool hit;
        buf_printf(&body, "x 0 5\n%s\n%*s", cases[i / 2].line, i % 2 ? 64 : 0, "");
        struct expfmt_parser parser = parser_of(EXPFMT_SYNTAX_TEXT, buf_view(&body));
        assert_true(expfmt_next(&parser, &entry, &err));
        assert_true(expfmt_next_known(&parser, known, &hit, &entry, &err));
        assert_true(hit == cases[i / 2].hit);
        assert_true(entry == EXPFMT_SERIES);
        assert_true(parser.value == 1);
        assert_true(parser.entry_at == 6);
        assert_true(parser.has_t == (i / 2 == 1));
        parser_end(&parser);
        buf_deinit(&body);
    }
}

/* The series "m" is cached. expfmt_skip_plain() must either consume the line and return its sample,
 * or leave the position unchanged for the general parser. */
static void exposition_fast_path_needs_cached_series_and_plain_number(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        size_t room;  /* Bytes from the value onwards. */
        double value; /* 0 if the line must not be skipped. */
        int64_t t;    /* 0 if the line has no timestamp. */
    } cases[] = {
        /* An integer needs 17 bytes of room and has at most 16 digits. */
        { .line = "m 7", .room = 17, .value = 7, .t = 0 },
        { .line = "m 7", .room = 16, .value = 0, .t = 0 },
        { .line = "m 1234567890123456", .room = 17, .value = 1234567890123456, .t = 0 },
        { .line = "m 12345678901234567", .room = 64, .value = 0, .t = 0 },
        /* Other numbers need 45 bytes of room and have at most 15 digits. */
        { .line = "m -1.5", .room = 45, .value = -1.5, .t = 0 },
        { .line = "m -1.5", .room = 44, .value = 0, .t = 0 },
        { .line = "m 1234567.12345678", .room = 64, .value = 1234567.12345678, .t = 0 },
        { .line = "m 12345678.12345678", .room = 64, .value = 0, .t = 0 },
        /* An exponent needs a sign and two digits, and the power of ten is limited to 22. */
        { .line = "m 2e+22", .room = 64, .value = 2e22, .t = 0 },
        { .line = "m 2e+23", .room = 64, .value = 0, .t = 0 },
        { .line = "m 0.2e-21", .room = 64, .value = 2e-22, .t = 0 },
        { .line = "m 0.2e-22", .room = 64, .value = 0, .t = 0 },
        { .line = "m 2e+1", .room = 64, .value = 0, .t = 0 },
        { .line = "m 2e101", .room = 64, .value = 0, .t = 0 },
        { .line = "m -", .room = 64, .value = 0, .t = 0 },
        { .line = "m ", .room = 64, .value = 0, .t = 0 },
        /* A timestamp must be a short unsigned integer that ends the line. */
        { .line = "m 1 2", .room = 64, .value = 1, .t = 2 },
        { .line = "m 1.5e+03 1700000000123", .room = 64, .value = 1500, .t = 1700000000123 },
        { .line = "m 1 12345678901234567", .room = 64, .value = 0, .t = 0 },
        { .line = "m 1 -2", .room = 64, .value = 0, .t = 0 },
        { .line = "m 1 2.5", .room = 64, .value = 0, .t = 0 },
        { .line = "m 1 2 ", .room = 64, .value = 0, .t = 0 },
        { .line = "m 1 ", .room = 64, .value = 0, .t = 0 },
        /* Extra spaces and other series are left to the general parser. */
        { .line = "m  1", .room = 64, .value = 0, .t = 0 },
        { .line = "m:12", .room = 64, .value = 0, .t = 0 },
        { .line = "n 1", .room = 64, .value = 0, .t = 0 },
        { .line = "n 1.5", .room = 64, .value = 0, .t = 0 },
    };
    const struct expfmt_mark known =
        mark_of(EXPFMT_SYNTAX_TEXT, STR("m 0"), /*index=*/0, /*type_and_unit=*/false);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const size_t line_bytes = strlen(cases[i].line);
        struct buf body = { 0 };
        struct expfmt_plain_sample sample = { 0 };
        buf_printf(&body, "\n%s", cases[i].line);
        buf_fill(&body, '\n', cases[i].room + 2 - line_bytes);
        struct expfmt_parser parser = parser_of(EXPFMT_SYNTAX_TEXT, buf_view(&body));
        parser.at = 1;
        const bool is_skipped = expfmt_skip_plain(&parser, known, &sample);
        if (is_skipped != (cases[i].value != 0) || (is_skipped && sample.value != cases[i].value) ||
            (is_skipped && (sample.has_t ? sample.t : 0) != cases[i].t) ||
            parser.at != (is_skipped ? line_bytes + 2 : 1))
            fail_msg("%s in %zu", cases[i].line, cases[i].room);
        parser_end(&parser);
        buf_deinit(&body);
    }
}

static void exposition_label_count_and_error_length_are_limited(void **state)
{
    (void)state;
    struct buf body = { 0 };
    struct err err;
    enum expfmt_entry entry;

    /* The first line has the maximum number of labels, and the second has one more. */
    for (int line = 0; line < 2; line++) {
        buf_c(&body, "m{");
        for (int i = 0; i < EXPFMT_LABELS_MAX + line; i++)
            buf_c(&body, "a=\"\",");
        buf_c(&body, "} 1\n");
    }

    struct expfmt_parser parser = parser_of(EXPFMT_SYNTAX_TEXT, buf_view(&body));
    assert_true(expfmt_next(&parser, &entry, &err));
    assert_false(expfmt_next(&parser, &entry, &err));
    assert_true(err.code == ERR_LIMIT);
    assert_string_equal(err.text, "more than 4096 labels");
    parser_end(&parser);

    /* The error quotes only the first 128 bytes of a long value and of its line. */
    char line[256], wanted[512];
    snprintf(line, sizeof line, "m %0200dz", 0);
    snprintf(
        wanted, sizeof wanted,
        "error: strconv.ParseFloat: parsing \"%0128d\": invalid syntax while parsing: \"m %0126d\"",
        0, 0);
    expect_entries(EXPFMT_SYNTAX_TEXT, line, wanted);
    buf_deinit(&body);
}

/* Counts the allocations for a body that consists of `head` and repetitions of `pair`. */
static uint64_t allocations(enum expfmt_syntax syntax, struct str head, struct str pair, int times)
{
    struct expfmt_parser parser = { 0 };
    struct expfmt_starts starts;
    struct buf body = { 0 };
    struct err err;
    enum expfmt_entry entry = EXPFMT_COMMENT;

    buf_str(&body, head);
    while (times--)
        buf_str(&body, pair);
    buf_c(&body, syntax == EXPFMT_SYNTAX_OPENMETRICS ? "# EOF\n" : "");
    const uint64_t before = alloc_count();
    expfmt_starts_init(&starts);
    expfmt_parser_init(&parser, syntax, buf_view(&body));
    expfmt_parser_nhcb(&parser, false);
    expfmt_starts_begin(&starts, &parser);
    while (entry != EXPFMT_END)
        assert_true(expfmt_next(&parser, &entry, &err));
    const uint64_t n = alloc_count() - before;
    const size_t times_bytes = starts.times.used_bytes;
    expfmt_starts_begin(&starts, &parser);
    assert_int_equal(starts.times.used_bytes, times_bytes);
    expfmt_starts_deinit(&starts);
    expfmt_parser_deinit(&parser);
    buf_deinit(&body);
    return n;
}

/* `pair` encodes two series. Parsing 2000 copies of it must allocate as often as parsing two. */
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
    struct buf body = { 0 };
    struct err err;
    enum expfmt_entry entry = EXPFMT_COMMENT;

    /* A MetricFamily of type histogram, whose one histogram has an unknown field of 1 MiB. */
    const size_t family = pb_begin_delimited(&body);
    pb_write_str(&body, 1, STR("h"));
    pb_write_u64(&body, 3, 4);
    const size_t metric = pb_begin(&body, 4), histogram = pb_begin(&body, 7),
                 unknown = pb_begin(&body, 20);
    buf_fill(&body, 0, 1 << 20);
    pb_end(&body, unknown);
    pb_end(&body, histogram);
    pb_end(&body, metric);
    pb_end(&body, family);

    struct expfmt_parser parser = parser_of(EXPFMT_SYNTAX_PROTOBUF, buf_view(&body));
    const size_t before = alloc_live_bytes();
    while (entry != EXPFMT_SERIES)
        assert_true(expfmt_next(&parser, &entry, &err) && entry != EXPFMT_END);
    assert_true(alloc_live_bytes() < before + body.n);
    parser_end(&parser);
    buf_deinit(&body);
}

/* Simulates a hash collision with a mark that matches the 7-byte series text of an invalid line.
 * The line counts as cached, but reading its labels must report the syntax error. */
static void exposition_line_hash_collision_yields_a_parse_error(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "{a=\"1\"} 1\n", "metric name not set while parsing: \"{a=\"1\"}\"" },
        { "m{abc=} 1\n",
          "expected label value, got \"}\" (\"INVALID\") while parsing: \"m{abc=}\"" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct expfmt_parser parser = parser_of(EXPFMT_SYNTAX_TEXT, str_c(cases[i][0]));
        const struct expfmt_mark mark = { str_hash(str_of(cases[i][0], 7), parser.seed), 7 };
        struct labels labels;
        struct err err;
        enum expfmt_entry entry;
        bool hit, has_duplicate;
        assert_true(expfmt_next_known(&parser, mark, &hit, &entry, &err));
        assert_true(hit);
        assert_false(expfmt_labels(&parser, NULL, &labels, &has_duplicate, &err));
        assert_string_equal(err.text, cases[i][1]);
        parser_end(&parser);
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
