/* Tests the JSON pull parser. Syntax errors must use the wording of Go's encoding/json. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/json/reader.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/rng.h"
#include "lib/alloc_count.h"

#include <jansson.h>
#include <math.h>

/* Reads any value and writes it to w. */
static void copy_value(struct json_reader *r, struct json_writer *w)
{
    struct str s;
    bool b;
    switch (jr_peek(r)) {
    case JR_OBJECT:
        jr_object(r);
        jw_object(w);
        while (jr_member(r, &s)) {
            jw_key(w, s);
            copy_value(r, w);
        }
        jw_object_end(w);
        break;
    case JR_ARRAY:
        jr_array(r);
        jw_array(w);
        while (jr_element(r))
            copy_value(r, w);
        jw_array_end(w);
        break;
    case JR_STRING:
        if (jr_str(r, &s))
            jw_str(w, s);
        break;
    case JR_NUMBER:
        if (jr_number(r, &s))
            jw_raw(w, s);
        break;
    case JR_BOOL:
        if (jr_bool(r, &b))
            jw_bool(w, b);
        break;
    case JR_NULL:
        if (jr_null(r))
            jw_null(w);
        break;
    case JR_NONE:
        jr_skip(r); /* This records the error. */
        break;
    }
}

static bool copy_text(struct str text, struct buf *out, struct err *err)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct json_reader r;
    struct json_writer w;
    json_reader_init(&r, text, &arena);
    json_writer_init(&w, out);
    w.html = false;
    copy_value(&r, &w);
    bool ok = jr_finish(&r, err);
    arena_deinit(&arena);
    return ok;
}

static bool skip_text(struct str text, struct err *err)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct json_reader r;
    json_reader_init(&r, text, &arena);
    jr_skip(&r);
    bool ok = jr_finish(&r, err);
    arena_deinit(&arena);
    return ok;
}

static void json_reader_returns_all_values_in_order(void **state)
{
    (void)state;
    const struct str text =
        STR(" { \"a\" : [ 1 , -2.5e3, true, false, null, \"x\" ] ,\"b\":{},\"c\":[] } \n");
    struct buf out = { 0 };
    struct err err;
    assert_true(copy_text(text, &out, &err));
    assert_string_equal(out.p, "{\"a\":[1,-2.5e3,true,false,null,\"x\"],\"b\":{},\"c\":[]}");
    buf_deinit(&out);
}

static void json_strings_unescape_as_in_go(void **state)
{
    (void)state;
    static const struct {
        struct str text, want;
    } cases[] = {
        { STR_INIT("\"\""), STR_INIT("") },
        { STR_INIT("\"plain \x7f text\""), STR_INIT("plain \x7f text") },
        { STR_INIT("\"\\\"\\\\\\/\\b\\f\\n\\r\\t\""), STR_INIT("\"\\/\b\f\n\r\t") },
        { STR_INIT("\"\\u0041\\u00e9\\u2603\\u0000\""), STR_INIT("A\xc3\xa9\xe2\x98\x83\0") },
        { STR_INIT("\"\\ud83d\\ude00\""), STR_INIT("\xf0\x9f\x98\x80") },
        /* An unpaired surrogate and each byte of invalid UTF-8 become U+FFFD, which is ef bf bd. */
        { STR_INIT("\"\\ud83d\""), STR_INIT("\xef\xbf\xbd") },
        { STR_INIT("\"\\ud83dx\""), STR_INIT("\xef\xbf\xbdx") },
        { STR_INIT("\"\\ud83d\\u0041\""), STR_INIT("\xef\xbf\xbd"
                                                   "A") },
        { STR_INIT("\"\\ude00\\ud83d\""), STR_INIT("\xef\xbf\xbd\xef\xbf\xbd") },
        { STR_INIT("\"\\ud83d\\ud83d\\ude00\""), STR_INIT("\xef\xbf\xbd\xf0\x9f\x98\x80") },
        { STR_INIT("\"a\xff\xe2\x98z\""), STR_INIT("a\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbdz") },
        { STR_INIT("\"\xc3\xa9\xe2\x98\x83 long enough to be scanned by words \xf0\x9f\x98\x80\""),
          STR_INIT("\xc3\xa9\xe2\x98\x83 long enough to be scanned by words \xf0\x9f\x98\x80") },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct arena arena;
        arena_init(&arena, ARENA_NO_LIMIT);
        struct json_reader r;
        struct str s;
        struct err err;
        json_reader_init(&r, cases[i].text, &arena);
        assert_true(jr_str(&r, &s));
        assert_true(str_eq(s, cases[i].want));
        assert_true(jr_finish(&r, &err));
        arena_deinit(&arena);
    }
}

static void json_plain_strings_are_slices_of_the_text(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, /*limit_bytes=*/0);
    const struct str text = STR("[\"alertname\",\"h\xc3\xa9llo\",\"\"]");
    struct json_reader r;
    struct str s;
    struct err err;
    uint64_t before = alloc_count();
    json_reader_init(&r, text, &arena);
    assert_true(jr_array(&r));
    while (jr_element(&r)) {
        assert_true(jr_str(&r, &s));
        assert_true(s.p > text.p && s.p < text.p + text.n);
    }
    assert_true(jr_finish(&r, &err));
    assert_int_equal(alloc_count() - before, 0);
    arena_deinit(&arena);
}

/* The escape forces a copy of the 41-byte string, which does not fit in the arena. */
static void json_reader_fails_when_arena_limit_is_exceeded(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, /*limit_bytes=*/16);
    struct json_reader r;
    struct str s;
    struct err err;
    json_reader_init(&r, STR("\"\\n0123456789012345678901234567890123456789\""), &arena);
    assert_false(jr_str(&r, &s));
    assert_false(jr_finish(&r, &err));
    assert_int_equal(err.code, ERR_LIMIT);
    arena_deinit(&arena);
}

static void json_syntax_errors_use_go_wording(void **state)
{
    (void)state;
    static const struct {
        struct str text;
        const char *want;
        uint32_t line, column;
    } cases[] = {
        { STR_INIT(""), "unexpected end of JSON input", 1, 1 },
        { STR_INIT("  "), "unexpected end of JSON input", 1, 3 },
        { STR_INIT("{"), "unexpected end of JSON input", 1, 2 },
        { STR_INIT("{\n\"a\":1,}"),
          "invalid character '}' looking for beginning of object key string", 2, 7 },
        { STR_INIT("{a:1}"), "invalid character 'a' looking for beginning of object key string", 1,
          2 },
        { STR_INIT("{\"a\" 1}"), "invalid character '1' after object key", 1, 6 },
        { STR_INIT("{\"a\":1 \"b\":2}"), "invalid character '\"' after object key:value pair", 1,
          8 },
        { STR_INIT("[1 2]"), "invalid character '2' after array element", 1, 4 },
        { STR_INIT("[1,]"), "invalid character ']' looking for beginning of value", 1, 4 },
        { STR_INIT("[1}"), "invalid character '}' after array element", 1, 3 },
        { STR_INIT("'a'"), "invalid character '\\'' looking for beginning of value", 1, 1 },
        { STR_INIT("\xff"), "invalid character 'ÿ' looking for beginning of value", 1, 1 },
        { STR_INIT("1 x"), "invalid character 'x' after top-level value", 1, 3 },
        { STR_INIT("01"), "invalid character '1' after top-level value", 1, 2 },
        { STR_INIT("-"), "invalid character ' ' in numeric literal", 1, 2 },
        { STR_INIT("-x"), "invalid character 'x' in numeric literal", 1, 2 },
        { STR_INIT("1.x"), "invalid character 'x' after decimal point in numeric literal", 1, 3 },
        { STR_INIT("1e+x"), "invalid character 'x' in exponent of numeric literal", 1, 4 },
        { STR_INIT("+1"), "invalid character '+' looking for beginning of value", 1, 1 },
        { STR_INIT("tru "), "invalid character ' ' in literal true (expecting 'e')", 1, 4 },
        { STR_INIT("fax"), "invalid character 'x' in literal false (expecting 'l')", 1, 3 },
        { STR_INIT("nul"), "invalid character ' ' in literal null (expecting 'l')", 1, 4 },
        { STR_INIT("\"a\nb\""), "invalid character '\\n' in string literal", 1, 3 },
        { STR_INIT("\"0123456\x01\""), "invalid character '\\x01' in string literal", 1, 9 },
        { STR_INIT("\"\\q\""), "invalid character 'q' in string escape code", 1, 3 },
        { STR_INIT("\"\\u12g4\""), "invalid character 'g' in \\u hexadecimal character escape", 1,
          6 },
        { STR_INIT("\"abc"), "unexpected end of JSON input", 1, 5 },
        { STR_INIT("\"abc\\"), "invalid character ' ' in string escape code", 1, 6 },
        { STR_INIT("{\"a\":1,"), "unexpected end of JSON input", 1, 8 },
        { STR_INIT("{\"a\""), "unexpected end of JSON input", 1, 5 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 }, again = { 0 };
        struct buf out = { 0 };
        assert_false(skip_text(cases[i].text, &err));
        assert_string_equal(err.text, cases[i].want);
        assert_int_equal(err.line, cases[i].line);
        assert_int_equal(err.column, cases[i].column);
        assert_false(copy_text(cases[i].text, &out, &again));
        assert_string_equal(again.text, err.text);
        buf_deinit(&out);
    }
}

static void json_type_error_includes_the_path(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct json_reader r;
    struct err err;
    struct str key, s;
    json_reader_init(&r,
                     STR("{\"n\":[{\"x\":\"a,]\"}],\"alerts\":[{\"labels\":{}},\n{\"q\":1,"
                         "\"labels\":{\"a\":5}}]}"),
                     &arena);

    /* Skip the member n and alerts[0]. */
    assert_true(jr_object(&r));
    assert_true(jr_member(&r, &key));
    assert_true(jr_skip(&r));
    assert_true(jr_member(&r, &key));
    assert_true(jr_array(&r));
    assert_true(jr_element(&r));
    assert_true(jr_skip(&r));

    /* In alerts[1], skip q, enter labels, and try to read the number 5 as a string. */
    assert_true(jr_element(&r));
    assert_true(jr_object(&r));
    assert_true(jr_member(&r, &key));
    assert_true(jr_skip(&r));
    assert_true(jr_member(&r, &key));
    assert_true(jr_object(&r));
    assert_true(jr_member(&r, &key));
    assert_false(jr_str(&r, &s));
    assert_false(jr_member(&r, &key)); /* The error persists. */
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "alerts[1].labels.a: expected a string, got a number");
    assert_int_equal(err.line, 2);
    assert_int_equal(err.column, 22);
    arena_deinit(&arena);
}

/* Reading 1 as a string is a type error, but the syntax error later in the text is reported. */
static void json_syntax_error_takes_precedence_over_type_error(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct json_reader r;
    struct err err;
    struct str s;
    json_reader_init(&r, STR("[1, x]"), &arena);
    assert_true(jr_array(&r));
    assert_true(jr_element(&r));
    assert_false(jr_str(&r, &s));
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "invalid character 'x' looking for beginning of value");

    /* If the syntax is valid, the caller's own error is reported. */
    json_reader_init(&r, STR("5"), &arena);
    assert_false(jr_fail(&r, "not %s", "good"));
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "not good");
    arena_deinit(&arena);
}

static void json_numbers_convert_or_report_an_error(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct json_reader r;
    struct err err;
    int64_t i = 0;
    double f = 0;
    json_reader_init(&r, STR("[-9223372036854775808, 1e3, 0.1]"), &arena);
    assert_true(jr_array(&r) && jr_element(&r) && jr_i64(&r, &i));
    assert_true(i == INT64_MIN);
    assert_true(jr_element(&r) && jr_f64(&r, &f));
    assert_true(fabs(f - 1000) < 1e-9);
    assert_true(jr_element(&r));
    assert_false(jr_i64(&r, &i));
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "[2]: number 0.1 is not a 64-bit integer");
    json_reader_init(&r, STR("1e400"), &arena);
    assert_false(jr_f64(&r, &f));
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "number 1e400 is out of range");
    arena_deinit(&arena);
}

static void json_nesting_depth_is_bounded(void **state)
{
    (void)state;
    struct buf text = { 0 };
    struct err err;
    buf_fill(&text, '[', JSON_DEPTH_MAX);
    buf_fill(&text, ']', JSON_DEPTH_MAX);
    assert_true(skip_text(buf_view(&text), &err));
    buf_reset(&text);
    buf_fill(&text, '[', 100000);
    assert_false(skip_text(buf_view(&text), &err));
    assert_non_null(strstr(err.text, "exceeded max depth"));
    buf_deinit(&text);
}

static void json_raw_value_returns_its_source_bytes(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct json_reader r;
    struct err err;
    struct str key, raw = STR_EMPTY;
    json_reader_init(&r, STR("{\"a\" : {\"b\" : [1 ,2]} , \"c\":3}"), &arena);
    assert_true(jr_object(&r) && jr_member(&r, &key) && jr_raw(&r, &raw));
    assert_true(str_eq(raw, STR("{\"b\" : [1 ,2]}")));
    assert_true(jr_member(&r, &key) && jr_raw(&r, &raw));
    assert_true(str_eq(raw, STR("3")));
    assert_false(jr_member(&r, &key));
    assert_true(jr_finish(&r, &err));
    arena_deinit(&arena);
}

/* Returns true for input that jansson rejects but Go accepts: unpaired surrogates, very large
 * numbers and invalid UTF-8. */
static bool is_jansson_only_error(const char *text)
{
    return strstr(text, "\\u") || strstr(text, "surrogate") || strstr(text, "overflow") ||
           strstr(text, "too big") || strstr(text, "UTF-8");
}

/* Compares the reader with jansson on truncated and mutated documents. */
static void mutated_json_documents_validate_as_in_jansson(void **state)
{
    (void)state;
    static const char *const seeds[] = {
        "{\"alerts\":[{\"labels\":{\"a\":\"b\",\"c\":\"d\\n\"},\"n\":-1.5e+3,\"t\":true,\"z\":null}"
        "],\"x\":[[],{},0]}",
        "[\"\\u00e9\\ud83d\\ude00\", 1e5, -0, 0.25, false, {\"k\":{\"k\":[1,2,3]}}]",
        "\"just a string with \\\"quotes\\\" and \\\\ slashes\"",
    };
    static const char bytes[] = "{}[]\",:\\ue0159.-+ tfn\n x";
    struct rng rng;
    rng_seed(&rng, 99);
    size_t good = 0;
    for (int i = 0; i < 60000; i++) {
        struct str seed = str_c(seeds[rng_below(&rng, ARRAY_LEN(seeds))]);
        struct buf text = { 0 }, out = { 0 };
        buf_str(&text, seed);
        for (uint64_t k = rng_below(&rng, 4); k > 0; k--)
            text.p[rng_below(&rng, text.n)] = bytes[rng_below(&rng, sizeof bytes - 1)];
        if (rng_below(&rng, 8) == 0)
            buf_truncate(&text, (size_t)rng_below(&rng, text.n));
        struct err err;
        json_error_t jerr;
        json_t *want = json_loadb(text.p, text.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, &jerr);
        bool ok = copy_text(buf_view(&text), &out, &err);
        if (ok != (want != NULL) && !(ok && is_jansson_only_error(jerr.text)))
            fail_msg("%s: %s / %s", text.p, ok ? "ok" : err.text, want ? "ok" : jerr.text);
        if (ok && want) {
            json_t *got = json_loadb(out.p, out.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, &jerr);
            assert_non_null(got);
            assert_true(json_equal(got, want));
            json_decref(got);
            good++;
        }
        json_decref(want);
        buf_deinit(&text);
        buf_deinit(&out);
    }

    /* Enough documents must have remained valid for the comparison of values to be meaningful. */
    assert_true(good > 5000);
}

static void finishing_json_inside_an_array_or_object_fails(void **state)
{
    struct json_reader r;
    struct arena a;
    struct str key;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    json_reader_init(&r, STR("{\"a\":[1,2]}"), &a);
    assert_true(jr_object(&r) && jr_member(&r, &key) && jr_array(&r) && jr_element(&r));
    assert_false(jr_finish(&r, &err));
    assert_int_equal(err.code, ERR_INVALID);
    json_reader_init(&r, STR("{\"a\":[1,2"), &a); /* A syntax error is still reported as such. */
    assert_true(jr_object(&r));
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "unexpected end of JSON input");
    arena_deinit(&a);
}

/* Descends to the first null and reports an error there. */
static void find_null(struct json_reader *r)
{
    struct str key;
    enum jr_type type = jr_peek(r);
    if (jr_take_null(r))
        assert_false(jr_fail(r, "null"));
    else if (type == JR_OBJECT)
        for (jr_object(r); jr_member(r, &key);)
            find_null(r);
    else if (type == JR_ARRAY)
        for (jr_array(r); jr_element(r);)
            find_null(r);
    else
        jr_skip(r);
}

/* Raises the error "null" at the first null in the text, and compares the message, including its
 * path, with `want`. A second error must not replace it. */
static void expect_error_at_first_null(struct str text, const char *want)
{
    struct arena a;
    struct json_reader r;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    json_reader_init(&r, text, &a);
    find_null(&r);
    assert_false(jr_fail(&r, "the first objection stays"));
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, want);
    arena_deinit(&a);
}

/* Each row is a document and the message of an error raised at its null, in the form "PATH:
 * null". */
static void json_error_path_ignores_closed_containers_and_strings(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        { "null", "null" },
        { "[null]", "[0]: null" },
        { "{\"a\":null}", "a: null" },
        { "[\"a\",[1,2],{\"b\":1,\"c\":2},[null]]", "[3][0]: null" },
        { "{\"a\":\"b\",\"c\":{\"d\":{}},\"e\":{\"f\":[0,{\"g\":null}]}}", "e.f[1].g: null" },
        { "[{\"a\":1},{\"b\":null}]", "[1].b: null" },
        { "[\"\\\",[{\",\"\\\\\",\"\",null]", "[3]: null" },
        { "{\"a\\\"\xff\":null}", "a\\\"\xef\xbf\xbd: null" },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        expect_error_at_first_null(str_c(rows[i][0]), rows[i][1]);

    /* A key in the path is truncated to 128 bytes. */
    struct buf text = { 0 }, want = { 0 };
    buf_printf(&text, "{\"%0129d\":null}", 0);
    buf_printf(&want, "%0128d: null", 0);
    expect_error_at_first_null(buf_view(&text), want.p);
    buf_deinit(&text);
    buf_deinit(&want);
}

/* Reads one value with the accessor that `kind` selects. An array or object must be empty. */
static bool read_as(struct json_reader *r, int kind)
{
    struct str s;
    bool b;
    double f;
    int64_t i;
    return kind == 0   ? jr_null(r)
           : kind == 1 ? jr_bool(r, &b)
           : kind == 2 ? jr_i64(r, &i)
           : kind == 3 ? jr_str(r, &s)
           : kind == 4 ? jr_array(r) && !jr_element(r)
           : kind == 5 ? jr_object(r) && !jr_member(r, &s)
           : kind == 6 ? jr_f64(r, &f)
           : kind == 7 ? jr_raw(r, &s)
                       : jr_skip(r);
}

/* Tries each accessor on each type of value. Kinds 0 to 5 accept only texts[kind]. Kind 6 reads a
 * double and accepts the number. Kinds 7 and 8, raw and skip, accept everything. */
static void json_accessors_reject_wrong_types_and_truncated_values(void **state)
{
    (void)state;
    static const char *const texts[] = { "null", "false", "-1", "\"\\u00e9\"", "[]", "{}" };
    static const char *const names[] = { "null",     "a boolean", "a number", "a string",
                                         "an array", "an object", "a number" };
    struct arena a;
    struct json_reader r;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int kind = 0; kind < 9; kind++)
        for (int t = 0; t < 6; t++) {
            struct err err = { 0 };
            bool fits = kind == t || kind > 6 || (kind == 6 && t == 2);
            json_reader_init(&r, str_c(texts[t]), &a);
            assert_int_equal(read_as(&r, kind), fits);
            assert_int_equal(jr_finish(&r, &err), fits);
            assert_string_equal(
                err.text,
                fits ? "" : arena_printf(&a, "expected %s, got %s", names[kind], names[t]).p);

            /* Every proper prefix is a syntax error at its end. For a lone "[" or "{", read_as()
             * still returns true, because it cannot tell the error from the end of the
             * container. */
            for (size_t n = 0; fits && n < strlen(texts[t]); n++) {
                json_reader_init(&r, str_of(texts[t], n), &a);
                assert_int_equal(read_as(&r, kind), n == 1 && (kind == 4 || kind == 5));
                assert_true(r.failed && r.syntax && jr_peek(&r) == JR_NONE);
                assert_false(jr_finish(&r, &err));
                assert_int_equal(err.column, n + 1);
            }
        }
    arena_deinit(&a);
}

/* Parses every prefix from an allocation of its exact size, so that the sanitizer detects a read
 * past the end. Only the complete document is valid. */
static void json_reader_does_not_read_past_the_input(void **state)
{
    (void)state;
    const struct str whole = STR("{ \"a long key, in words\"\t:\r\n[-10.25E-10, true, "
                                 "\"\\ud83d\\ude00\xc3\xa9\\n\", 0, null] }");
    for (size_t n = 1; n <= whole.n; n++) {
        struct buf out = { 0 };
        struct err err = { 0 };
        char *exact = memcpy(mem_alloc(n), whole.p, n);
        assert_int_equal(copy_text(str_of(exact, n), &out, &err), n == whole.n);
        assert_int_equal(skip_text(str_of(exact, n), &err), n == whole.n);
        mem_free(exact);
        buf_deinit(&out);
    }
}

/* Each row is the content of a JSON string and its UTF-8 value. High surrogates are d800 to dbff
 * and low ones dc00 to dfff. An unpaired one becomes U+FFFD, which is ef bf bd. */
static void json_surrogate_pair_requires_high_then_low(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        { "\\ud7ff\\ue000", "\xed\x9f\xbf\xee\x80\x80" },
        { "\\ud800\\udc00", "\xf0\x90\x80\x80" },
        { "\\uDBFF\\uDFFF", "\xf4\x8f\xbf\xbf" },
        { "\\udc00\\udc00", "\xef\xbf\xbd\xef\xbf\xbd" },
        { "\\ud800\\udbff", "\xef\xbf\xbd\xef\xbf\xbd" },
        { "\\ud800\\ue000", "\xef\xbf\xbd\xee\x80\x80" },
        { "\\udfff", "\xef\xbf\xbd" },
        { "\\ud800\\/dc00", "\xef\xbf\xbd/dc00" },
        { "\\ud800xudc00", "\xef\xbf\xbdxudc00" },
        { "\x80\x80\x80", "\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd" },
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct buf text = { 0 }, out = { 0 };
        buf_printf(&text, "\"%s\"", rows[i][0]);
        assert_true(copy_text(buf_view(&text), &out, &(struct err){ 0 }));
        assert_true(str_eq(str_sub(buf_view(&out), 1, out.n - 2), str_c(rows[i][1])));
        buf_deinit(&text);
        buf_deinit(&out);
    }
}

/* Puts each byte value at each position of a 19-byte string. Control characters and a stray
 * backslash are errors. A quote ends the string early. A byte above 127 becomes the three bytes of
 * U+FFFD, which makes 21. */
static void json_string_bytes_are_handled_alike_at_every_offset(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int c = 0; c < 256; c++)
        for (size_t at = 1; at < 20; at++) {
            char text[] = "\"xxxxxxxxxxxxxxxxxxx\"";
            struct json_reader r;
            struct str s;
            text[at] = (char)c;
            json_reader_init(&r, str_of(text, 21), &a);
            assert_int_equal(jr_str(&r, &s), c >= ' ' && c != '\\');
            assert_true(r.failed || s.n == (c == '"' ? at - 1 : c < 128 ? 19 : 21));
        }
    arena_deinit(&a);
}

static void reading_only_first_json_value_ignores_trailing_text(void **state)
{
    (void)state;
    struct json_reader r;
    struct err err = { 0 };
    json_reader_init(&r, STR("[] x"), /*arena=*/NULL);
    assert_true(jr_skip(&r) && jr_finish_first(&r, &err));

    /* After a type error, only jr_finish() reports the trailing text instead. */
    json_reader_init(&r, STR("[] x"), /*arena=*/NULL);
    assert_false(jr_object(&r) || jr_finish_first(&r, &err));
    assert_string_equal(err.text, "expected an object, got an array");
    assert_false(jr_finish(&r, &err));
    assert_string_equal(err.text, "invalid character 'x' after top-level value");

    /* The first value must still be read to its end. */
    json_reader_init(&r, STR("{\"a\":1}"), /*arena=*/NULL);
    assert_true(jr_object(&r));
    assert_false(jr_finish_first(&r, &err));
    assert_string_equal(err.text, "unexpected value");
}

/* Every prefix of the text is read both ways, from an allocation of exactly its size. */
static void string_member_equals_a_key_followed_by_a_string(void **state)
{
    (void)state;
    const struct str whole =
        STR("{\"a\":\"b\", \"longer than sixteen bytes\": \"\",\"c\" :\"d\","
            "\"\\n\":\"e\",\"f\":\"\\\"\xc3\xa9\",\"g\":null,\"h\":\"i\"\"j\"}");
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    size_t members_count = 0;
    for (size_t n = 1; n <= whole.n; n++) {
        char *text = memcpy(mem_alloc(n), whole.p, n);
        struct json_reader one, other;
        json_reader_init(&one, str_of(text, n), &arena);
        json_reader_init(&other, str_of(text, n), &arena);
        assert_true(jr_object(&one) && jr_object(&other));

        for (members_count = 0;; members_count++) {
            struct str key, value, other_key, other_value = STR_EMPTY;
            const bool ok = jr_member(&other, &other_key) &&
                            (jr_take_null(&other) || jr_str(&other, &other_value));
            assert_int_equal(jr_string_member(&one, &key, &value), ok);
            if (!ok)
                break;
            assert_true(str_eq(key, other_key) && str_eq(value, other_value));
        }
        assert_string_equal(one.err.text, other.err.text);
        mem_free(text);
    }
    assert_int_equal(members_count, 7);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(json_reader_returns_all_values_in_order),
        cmocka_unit_test(json_strings_unescape_as_in_go),
        cmocka_unit_test(json_plain_strings_are_slices_of_the_text),
        cmocka_unit_test(json_reader_fails_when_arena_limit_is_exceeded),
        cmocka_unit_test(json_syntax_errors_use_go_wording),
        cmocka_unit_test(json_type_error_includes_the_path),
        cmocka_unit_test(json_syntax_error_takes_precedence_over_type_error),
        cmocka_unit_test(json_numbers_convert_or_report_an_error),
        cmocka_unit_test(json_nesting_depth_is_bounded),
        cmocka_unit_test(json_raw_value_returns_its_source_bytes),
        cmocka_unit_test(finishing_json_inside_an_array_or_object_fails),
        cmocka_unit_test(mutated_json_documents_validate_as_in_jansson),
        cmocka_unit_test(json_error_path_ignores_closed_containers_and_strings),
        cmocka_unit_test(json_accessors_reject_wrong_types_and_truncated_values),
        cmocka_unit_test(json_reader_does_not_read_past_the_input),
        cmocka_unit_test(json_surrogate_pair_requires_high_then_low),
        cmocka_unit_test(json_string_bytes_are_handled_alike_at_every_offset),
        cmocka_unit_test(reading_only_first_json_value_ignores_trailing_text),
        cmocka_unit_test(string_member_equals_a_key_followed_by_a_string),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
