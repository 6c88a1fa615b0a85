/* Tests the decoding and validation of posted silences. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "api/alertmanager/silence_decode.h"

static struct arena arena;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    return 0;
}

/* Checks the HTTP status, the go-openapi code and, unless it is NULL, the message with which the
 * body is rejected. */
static void assert_rejected(const char *body, int status, int code, const char *message)
{
    struct silence_spec spec;
    struct api_rejection rejection = { 0 };
    assert_false(silence_decode(&arena, str_c(body), &spec, &rejection));
    assert_int_equal(rejection.status, status);
    assert_int_equal(rejection.code, code);
    if (message) {
        assert_int_equal(rejection.message.n, strlen(message));
        assert_memory_equal(rejection.message.p, message, rejection.message.n);
    }
}

#define TIMES "\"startsAt\":\"2024-01-01T00:00:00Z\",\"endsAt\":\"2024-01-02T00:00:00Z\""

/* The bodies supply more and more of the required fields, and each error names the next missing
 * one. The numbers are the HTTP status and the go-openapi code: 602 for a missing value, 612 for
 * too few items. */
static void missing_silence_fields_are_reported_in_upstream_order(void **state)
{
    (void)state;
    assert_rejected("", 422, 602, "silence in body is required");
    assert_rejected("{}", 422, 602, "comment in body is required");
    assert_rejected("null", 422, 602, "comment in body is required");
    assert_rejected("{\"comment\":\"\"}", 422, 602, "createdBy in body is required");
    assert_rejected("{\"comment\":\"\",\"createdBy\":\"\"}", 422, 602,
                    "endsAt in body is required");
    assert_rejected("{\"comment\":\"\",\"createdBy\":\"\"," TIMES "}", 422, 602,
                    "matchers in body is required");
    assert_rejected("{\"comment\":\"\",\"createdBy\":\"\"," TIMES ",\"matchers\":[]}", 422, 612,
                    "matchers in body should have at least 1 items");
    assert_rejected("{\"comment\":\"\",\"createdBy\":\"\"," TIMES
                    ",\"matchers\":[{\"name\":\"a\",\"value\":\"b\"}]}",
                    422, 602, "matchers.0.isRegex in body is required");
    assert_rejected("{\"comment\":\"\",\"createdBy\":\"\"," TIMES
                    ",\"matchers\":[{\"isRegex\":true,\"value\":\"b\"}]}",
                    422, 602, "matchers.0.name in body is required");
    assert_rejected("{", 400, 400, /*message=*/NULL);
    assert_rejected("{\"comment\":1}", 400, 400, /*message=*/NULL);
}

static void complete_silence_is_decoded_with_operators(void **state)
{
    (void)state;
    struct silence_spec spec;
    struct api_rejection rejection = { 0 };
    assert_true(
        silence_decode(&arena,
                       STR("{\"id\":\"x\",\"comment\":\"c\",\"createdBy\":\"me\"," TIMES
                           ",\"annotations\":{\"b\":\"2\",\"a\":\"\"},"
                           "\"matchers\":[{\"name\":\"a\",\"value\":\"b\",\"isRegex\":false},"
                           "{\"name\":\"c\",\"value\":\"d\",\"isRegex\":true,\"isEqual\":false}]}"),
                       &spec, &rejection));
    assert_int_equal(spec.sets_count, 1);
    assert_int_equal(spec.sets[0].n, 2);
    assert_int_equal(spec.sets[0].v[0].op, MATCH_EQ);
    assert_int_equal(spec.sets[0].v[1].op, MATCH_NRE);
    assert_int_equal(spec.annotations.n, 2);
    assert_int_equal(spec.annotations.v[0].name.p[0], 'a');
}

/* Times are { seconds, nanoseconds }. The second argument of the check is the current time. */
static void invalid_silence_time_range_is_rejected(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct silence_spec spec = { .starts_at = { 10, 0 }, .ends_at = { 10, 0 } };
    assert_false(silence_check_times(&spec, (struct wire_time){ 5, 0 }, &err));
    assert_string_equal(err.text, "Failed to create silence: start time must be before end time");

    /* A silence from 10 s to 20 s can be created at 5 s, but not at 21 s. */
    spec.ends_at.s = 20;
    assert_true(silence_check_times(&spec, (struct wire_time){ 5, 0 }, &err));
    assert_false(silence_check_times(&spec, (struct wire_time){ 21, 0 }, &err));
    assert_string_equal(err.text, "Failed to create silence: end time can't be in the past");
}

/* Decodes a body, in which ' stands for ", and describes the complete result. */
static const char *describe_decoded(const char *text)
{
    static const char *const ops[] = {
        [MATCH_EQ] = "=", [MATCH_NE] = "!=", [MATCH_RE] = "=~", [MATCH_NRE] = "!~"
    };
    struct silence_spec spec;
    struct api_rejection rejection = { 0 };
    struct buf b = { 0 };

    for (; *text; text++)
        buf_byte(&b, *text == '\'' ? '"' : *text);
    if (!silence_decode(&arena, arena_str_take(&arena, &b), &spec, &rejection))
        return arena_printf(&arena, "%d %d %.*s", rejection.status, rejection.code,
                            STR_ARG(rejection.message))
            .p;

    assert_int_equal(spec.sets_count, 1);
    buf_printf(&b, "[%.*s] %.*s by %.*s, %lld to %lld:", STR_ARG(spec.id), STR_ARG(spec.comment),
               STR_ARG(spec.created_by), (long long)spec.starts_at.s, (long long)spec.ends_at.s);
    for (const struct matcher *matcher = spec.sets->v; matcher < spec.sets->v + spec.sets->n;
         matcher++)
        buf_printf(&b, " %.*s%s%.*s", STR_ARG(matcher->name), ops[matcher->op],
                   STR_ARG(matcher->value));
    for (size_t i = 0; i < spec.annotations.n; i++)
        buf_printf(&b, ", %.*s: %.*s", STR_ARG(spec.annotations.v[i].name),
                   STR_ARG(spec.annotations.v[i].value));
    return arena_str_take(&arena, &b).p;
}

#define A_IS_B "{'name':'a','value':'b','isRegex':false}"

/* A complete silence, followed by additional members. */
#define WITH(members)                                                                              \
    "{'comment':'c','createdBy':'me','startsAt':'1970-01-01T00:01','endsAt':'1970-01-02','"        \
    "matchers':[" A_IS_B "]," members "}"
#define USUAL   "[] c by me, 60 to 86400:"
#define NO_JSON "400 400 parsing silence body from \"\" failed, because "

/* WITH() appends members to a valid silence with the matcher a=b. A result has the form "[ID]
 * COMMENT by AUTHOR, START to END: MATCHERS, ANNOTATIONS", with times in Unix seconds. */
static void silence_fields_are_decoded_like_go_json(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        /* Member names are case-insensitive, and a repeated member replaces the earlier one. */
        { WITH("'ID':'x','COMMENT':'d','createdby':'you','StartsAt':'','ENDSAT':'1970-01-01T02:00:"
               "00+01:00'"),
          "[x] d by you, 0 to 3600: a=b" },
        /* A null ID and unknown members are ignored. */
        { WITH("'id':null,'status':{'comment':[1]},'comment':'d'"),
          "[] d by me, 60 to 86400: a=b" },
        /* isRegex and isEqual select the operator. A missing or null isEqual means true. */
        { WITH("'Matchers':[{'NAME':'a','x':[{}],'VALUE':'1','isregex':false,'isequal':false},"
               "{'name':'b','value':'2','isRegex':true},{'name':'c','value':'3','isRegex':true,'"
               "isEqual':true},"
               "{'name':'d','value':'4','isRegex':true,'isEqual':false},"
               "{'name':'e','value':'','isRegex':false,'isEqual':false,'isEqual':null}]"),
          USUAL " a!=1 b=~2 c=~3 d!~4 e=" },
        /* Annotations are sorted and merged, the last duplicate is kept, and null clears them. */
        { WITH("'Annotations':{'d':'1','b':'2','e':'3','a':'4','c':null,'d':'5','a':'6','e':'7'}"),
          USUAL " a=b, a: 6, b: 2, c: , d: 5, e: 7" },
        { WITH("'annotations':{'b':'1'},'annotations':{'a':'2'}"), USUAL " a=b, a: 2, b: 1" },
        { WITH("'annotations':{'b':'1'},'annotations':null"), USUAL " a=b" },
        { WITH("'annotations':{'b':'1'},'annotations':null,'annotations':{'c':'2'}"),
          USUAL " a=b, c: 2" },
        /* A value of the wrong JSON type is rejected. */
        { WITH("'annotations':[]"), NO_JSON "annotations: expected an object, got an array" },
        { WITH("'matchers':{}"), NO_JSON "matchers: expected an array, got an object" },
        { WITH("'matchers':[{'isEqual':'no'}]"),
          NO_JSON "matchers[0].isEqual: expected a boolean, got a string" },
        { "1", NO_JSON "expected an object, got a number" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(describe_decoded(cases[i][0]), cases[i][1]);
}

/* Each case is a body and the field that must be reported as missing. WITH() overrides members of a
 * valid silence. A body with two faults checks which of them is reported first. */
static void null_silence_field_counts_as_missing(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { " \n", "silence" },
        { WITH("'comment':null,'matchers':[]"), "comment" },
        { WITH("'createdBy':null,'matchers':[]"), "createdBy" },
        { WITH("'endsAt':null,'matchers':[]"), "endsAt" },
        { WITH("'matchers':null,'startsAt':null"), "matchers" },
        { WITH("'matchers':[" A_IS_B ",{'isRegex':null},{}]"), "matchers.1.isRegex" },
        { WITH("'matchers':[{'isRegex':true,'name':null}]"), "matchers.0.name" },
        { WITH("'matchers':[{'isRegex':true,'name':'a','value':null}],'startsAt':null"),
          "matchers.0.value" },
        { WITH("'startsAt':null"), "startsAt" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(describe_decoded(cases[i][0]),
                            arena_printf(&arena, "422 602 %s in body is required", cases[i][1]).p);
    assert_string_equal(describe_decoded(WITH("'startsAt':null,'matchers':[]")),
                        "422 612 matchers in body should have at least 1 items");
}

/* Grows both lists and decodes them at two sizes: 1000 entries are accepted, and 1001 are
 * rejected. */
static void silence_matchers_and_annotations_are_limited_to_1000(void **state)
{
    (void)state;
    struct buf matchers = { 0 }, annotations = { 0 };
    for (int i = 1; i <= 1001; i++) {
        buf_printf(&matchers, "%s{'name':'n%d','value':'v','isRegex':false}", i > 1 ? "," : "", i);
        buf_printf(&annotations, "%s'n%04d':'v'", i > 1 ? "," : "", i);
        if (i < 1000)
            continue;
        assert_true(str_ends(
            str_c(describe_decoded(arena_printf(&arena, WITH("'matchers':[%s]"), matchers.p).p)),
            i == 1000 ? STR(" n999=v n1000=v") : STR("more than 1000 matchers")));
        assert_true(
            str_ends(str_c(describe_decoded(
                         arena_printf(&arena, WITH("'annotations':{%s}"), annotations.p).p)),
                     i == 1000 ? STR("n0999: v, n1000: v") : STR("more than 1000 annotations")));
    }
    buf_deinit(&matchers);
    buf_deinit(&annotations);
}

/* Times are { seconds, nanoseconds }. The second argument of the check is the current time. Each
 * rejected case is 1 ns beyond the limit. */
static void silence_may_end_now_but_not_before_its_start(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct silence_spec spec = { .starts_at = { 10, 0 }, .ends_at = { 10, 1 } };
    assert_true(silence_check_times(&spec, (struct wire_time){ 10, 1 }, &err));
    assert_false(silence_check_times(&spec, (struct wire_time){ 10, 2 }, &err));
    spec.starts_at.ns = 2;
    assert_false(silence_check_times(&spec, (struct wire_time){ 0, 0 }, &err));
    assert_int_equal(err.code, ERR_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(missing_silence_fields_are_reported_in_upstream_order),
        cmocka_unit_test(complete_silence_is_decoded_with_operators),
        cmocka_unit_test(invalid_silence_time_range_is_rejected),
        cmocka_unit_test(silence_fields_are_decoded_like_go_json),
        cmocka_unit_test(null_silence_field_counts_as_missing),
        cmocka_unit_test(silence_matchers_and_annotations_are_limited_to_1000),
        cmocka_unit_test(silence_may_end_now_but_not_before_its_start),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
