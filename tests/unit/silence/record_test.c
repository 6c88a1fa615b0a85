/* Tests the encoding of silences (docs/formats/snapshots.md) as the store receives and writes them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/pb_literal.h"
#include "lib/silence_match.h"
#include "silence/silence.h"

#define TIMES "3{1=10} 4{1=500} 5{1=10} "
#define A     "{2'a' 3'x'} "
#define B     "{1=2 2'b' 3'y'} "

struct fixture {
    struct silence_store *st;
    struct replicated_state row;
    struct arena arena;
    struct err err;
};

static void begin(struct fixture *w, int64_t size_bytes_max)
{
    *w = (struct fixture){ .st = silence_store_new(&(struct silence_options){
                               .retention_ms = 100000, .size_bytes_max = size_bytes_max }) };
    w->row = silence_store_replica(w->st);
    arena_init(&w->arena, ARENA_NO_LIMIT);
}

static void end(struct fixture *w)
{
    silence_store_free(w->st);
    arena_deinit(&w->arena);
}

/* Merges the silence "i" with extra fields inside it and next to it in the record. */
static const struct silence *take(struct fixture *w, const char *fields, const char *beside)
{
    assert_true(silence_store_load(
        w->st, pb_literal(&w->arena, "{1{1'i' " TIMES "%s} 2{1=600} %s}", fields, beside), NULL,
        NULL, &w->err));
    return silence_store_get(w->st, STR("i"));
}

static void expect_bytes(struct str got, struct str want)
{
    assert_int_equal(got.n, want.n);
    assert_memory_equal(got.p, want.p, want.n);
}

static void silence_encoding_matches_upstream_and_size_omits_legacy(void **state)
{
    (void)state;
    struct matcher v[] = { { MATCH_EQ, STR("a"), STR("x"), NULL },
                           { MATCH_NE, STR("b"), STR(""), NULL },
                           { MATCH_RE, STR("c"), STR("y"), NULL },
                           { MATCH_NRE, STR("d"), STR("z"), NULL } };
    const struct label note = { STR("k"), STR("v") };
    struct silence_spec spec = { .sets = (struct matchers[]){ { v, 2 }, { v + 2, 2 } },
                                 .sets_count = 2,
                                 .starts_at = WIRE_TIME_ZERO,
                                 .ends_at = { 500, 7 },
                                 .created_by = STR("me"),
                                 .annotations = { &note, 1 } };
    for (int comment = 0; comment < 24;
         comment++) /* around the size at which the length of the message gets longer */
        for (int64_t less = 0; less < 2; less++) {
            struct fixture w;
            struct silence_changes c;
            struct rng rng;
            char id[SILENCE_ID_TEXT] = { 0 };
            begin(&w, 0);
            spec.comment = arena_printf(&w.arena, "%*s", comment, "");
            const char *rest =
                arena_printf(&w.arena,
                             "3{1=10} 4{1=500 2=7} 5{1=10} 8'me' %s%*s%s 10{1'k' 2'v'} 11{1" A
                             "1{1=2 2'b'}} "
                             "11{1{1=1 2'c' 3'y'} 1{1=3 2'd' 3'z'}}} 2{1=600 2=7}%c",
                             comment ? "9'" : "", comment, "", comment ? "'" : "", 0)
                    .p;
            const int64_t size = (int64_t)pb_literal(&w.arena, "1{1'%36s' %s", "", rest).n;
            silence_store_free(w.st);
            w.st = silence_store_new(
                &(struct silence_options){ .retention_ms = 100000, .size_bytes_max = size - less });
            rng_seed(&rng, 1);
            assert_int_equal(
                silence_store_set(w.st, (struct wire_time){ 10, 0 }, &spec, &rng, id, &c, &w.err),
                !less);
            if (less)
                expect_bytes(
                    err_text(&w.err),
                    arena_printf(&w.arena,
                                 "silence exceeded maximum size: %d bytes (limit: %d bytes)",
                                 (int)size, (int)size - 1));
            else
                expect_bytes(c.v[0].silence->record,
                             pb_literal(&w.arena, "1{1'%.36s' 2" A "2{1=2 2'b'} %s", id, rest));
            silence_changes_deinit(&c);
            end(&w);
        }
}

static void every_field_of_a_silence_record_is_read(void **state)
{
    (void)state;
    struct fixture w;
    struct buf text = { 0 };
    begin(&w, 0);
    const struct silence *s = take(
        &w,
        "8'me' 9'why' 11{1" A "9=1 1" B "} 11{1{1=1 2'c' 3'z+'} 1{1=3 1'no type' 2'd' 2=5}} "
        "10{1'm' 2'1'} 10{1'z' 2'2'} 10{1'a'} 10{1'm' 2'3'} 10{1'n' 2'4' 3'\xff'} 10{1'a' 2'5'}",
        "");
    assert_true(s->starts_at.s == 10 && s->ends_at.s == 500 && s->updated_at.s == 10 && !s->inert &&
                s->sets_count == 2);
    buf_printf(&text, "%.*s %.*s ", STR_ARG(s->created_by), STR_ARG(s->comment));
    matchers_write(&text, &s->sets[0]);
    matchers_write(&text, &s->sets[1]);
    labels_write(&text, s->annotations);
    assert_string_equal(
        text.p, "me why {a=\"x\",b!=\"y\"}{c=~\"z+\",d!~\"\"}{a=\"5\", m=\"3\", n=\"4\", z=\"2\"}");
    assert_true(silence_matches(
        s,
        (struct labels){ (struct label[]){ { STR("c"), STR("zz") }, { STR("d"), STR("1") } }, 2 }));
    assert_false(
        silence_matches(s, (struct labels){ (struct label[]){ { STR("c"), STR("zz") } }, 1 }));
    assert_true(silence_has_matchers(s, &s->sets[1]));
    assert_false(silence_has_matchers(
        s, &(struct matchers){
               (struct matcher[]){ s->sets[0].v[0], { MATCH_EQ, STR("e"), STR("x"), NULL } }, 2 }));
    buf_deinit(&text);
    end(&w);
}

static void silence_is_reencoded_only_for_legacy_matchers_and_comments(void **state)
{
    (void)state;
#define UNKNOWN "6'six' 12=1 13#2 14%3 "
    static const char *const cases[][2] = {
        { "2" A UNKNOWN, NULL },
        { "11{9=1 1" A "1" B "} 2" A "8'me' 2" B "11{1" B "}", NULL },
        { "11{1" A "} 11{1" B "} 8'me' " UNKNOWN,
          "2" A "1'i' " TIMES "11{1" A "} 11{1" B "} 8'me' " UNKNOWN },
        { "2" B "11{1" A "}", "2" A "1'i' " TIMES "11{1" A "}" },
        { "2" A "11{1" A "1" B "}", "2" A "2" B "1'i' " TIMES "11{1" A "1" B "}" },
        { "2" A "2" B "11{1" A "}", "2" A "1'i' " TIMES "11{1" A "}" },
        { "2" A "8'x' 9'y' 7{1'me' 2'why' 3{1=5}} 7{1'other'}",
          "1'i' " TIMES "2" A "8'me' 9'why'" },
        { "2" A "9'y' 7{1'me'}", "1'i' " TIMES "2" A "8'me'" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w;
        begin(&w, 0);
        const struct silence *s = take(&w, cases[i][0], "3=4");
        expect_bytes(s->record,
                     cases[i][1]
                         ? pb_literal(&w.arena, "1{%s} 2{1=600} 3=4", cases[i][1])
                         : pb_literal(&w.arena, "1{1'i' " TIMES "%s} 2{1=600} 3=4", cases[i][0]));
        end(&w);
    }
}

static void silence_expiry_preserves_all_fields(void **state)
{
    (void)state;
    struct fixture w;
    struct silence_changes c;
    begin(&w, 1); /* The size limit does not apply to an expiry. */
    take(&w, "2" A "8'me' 9'why' 10{1'k' 2'v'} 11{1" A "} " UNKNOWN, "3=4");
    assert_true(silence_store_expire(w.st, (struct wire_time){ 20, 0 }, STR("i"), &c, &w.err));
    expect_bytes(c.v[0].silence->record,
                 pb_literal(&w.arena,
                            "1{1'i' 2" A "3{1=10} 4{1=20} 5{1=20} 8'me' 9'why' 10{1'k' 2'v'} 11{1" A
                            "} %s} 2{1=500} 3=4",
                            UNKNOWN));
    assert_int_equal(c.v[0].expires_at.s, 500); /* The record is kept until the original end. */
    silence_changes_deinit(&c);
    end(&w);
}

static void corruption_anywhere_rejects_silence_record(void **state)
{
    (void)state;
    static const char *const corrupted[] = {
        "1{1=1}",
        "1{1'\xff' 8'a'}",
        "1{2=1}",
        "1{2{2'\xff' 3'a'}}",
        "1{2{3'\xff'}}",
        "1{2{!ff}}",
        "1{3=1}",
        "1{3{!ff}}",
        "1{4=1}",
        "1{4{!ff}}",
        "1{5=1}",
        "1{5{!ff}}",
        "1{7=1}",
        "1{7{1'\xff' 2'a'}}",
        "1{7{!ff}}",
        "1{8=1}",
        "1{8'\xff'}",
        "1{9'\xff'}",
        "1{10=1}",
        "1{10{2'\xff'}}",
        "1{11=1}",
        "1{11{!ff}}",
        "1{11{1{2'\xff'} 1{}}}",
        "1{!ff}",
        "1{} 1{}",
        "2{!ff} 1{}",
        "1{} !ff",
    };
    struct fixture w;
    begin(&w, 0);
    for (size_t i = 0; i < ARRAY_LEN(corrupted); i++) {
        if (w.row.check(pb_literal(&w.arena, "{1{}} {%s}", corrupted[i]), &w.err))
            fail_msg("taken: %s", corrupted[i]);
        assert_string_equal(w.err.text, "silence: damaged message");
    }
    assert_false(w.row.check(pb_literal(&w.arena, "{1=1 2{}}"), &w.err));
    assert_string_equal(w.err.text, "record without silence");
    assert_true(
        w.row.check(pb_literal(&w.arena, "{1{2{4'\xff'} 11{2'\xff'} 99'\xff'} 2=1}"), &w.err));
    end(&w);
}

static void silence_record_limits_are_exact(void **state)
{
    (void)state;
    static const struct {
        const char *before, *each, *after;
        size_t most;
    } cases[] = { { "11{1{}}", "2{}", "", SILENCE_MATCHERS_MAX - 1 },
                  { "11{", "1{}", "}", SILENCE_MATCHERS_MAX },
                  { "", "11{}", "", SILENCE_SETS_MAX },
                  { "", "10{}", "", SILENCE_ANNOTATIONS_MAX } };
    struct fixture w;
    struct buf text = { 0 };
    begin(&w, 0);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        buf_reset(&text);
        for (size_t n = 1; n <= cases[i].most + 1; n++) {
            buf_c(&text, cases[i].each);
            if (n >= cases[i].most)
                assert_int_equal(w.row.check(pb_literal(&w.arena, "{1{%s%s%s}}", cases[i].before,
                                                        text.p, cases[i].after),
                                             &w.err),
                                 n == cases[i].most);
        }
        assert_string_equal(w.err.text, "silence: too many matchers or annotations");
    }
    assert_true(w.row.check(pb_literal(&w.arena, "{1{} 3'%*s'}", SILENCE_RECORD_BYTES_MAX - 7, ""),
                            &w.err));
    assert_false(w.row.check(pb_literal(&w.arena, "{1{} 3'%*s'}", SILENCE_RECORD_BYTES_MAX - 6, ""),
                             &w.err));
    assert_string_equal(w.err.text, "silence too large: 4194305 bytes");
    buf_deinit(&text);
    end(&w);
}

static void silence_with_one_invalid_matcher_is_hidden(void **state)
{
    (void)state;
    static const char *const bad[] = { "2{1=4 2'a'} 2" A, "11{1{1=1 2'a' 3'('} 1" A "} 11{1" A "}",
                                       "2" A "2{1=3 2'a' 3'('}" };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct fixture w;
        begin(&w, 0);
        assert_null(take(&w, bad[i], ""));
        assert_int_equal(silence_store_count(w.st), 1);
        assert_int_equal(silence_store_match(
                             w.st, (struct wire_time){ 20, 0 },
                             (struct labels){ &(struct label){ STR("a"), STR("x") }, 1 }, NULL, 0),
                         0);
        end(&w);
    }
}

static void silence_from_peer_needs_valid_id_and_times(void **state)
{
    (void)state;
    static const struct {
        int id_bytes;
        long long updated_s, expires_s;
        bool merged, loaded;
    } cases[] = { { 72, 10, 20, true, true },
                  { 73, 10, 20, false, false },
                  { 1, 10, 19, false, true },
                  { 1, 253370764799, 20, true, true },
                  { 1, 253370764800, 20, false, true } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fixture w;
        begin(&w, 0);
        struct str bytes =
            pb_literal(&w.arena, "{1{1'%*s' 2" A "5{1=%lld}} 2{1=%lld}} {1{1'.' 2" A "} 2{1=99}}",
                       cases[i].id_bytes, "", cases[i].updated_s, cases[i].expires_s);
        w.row.merge(w.st, (struct wire_time){ 20, 0 }, bytes, 10, NULL, NULL);
        assert_int_equal(silence_store_count(w.st), cases[i].merged);
        assert_true(silence_store_load(w.st, bytes, NULL, NULL, &w.err));
        assert_int_equal(silence_store_count(w.st), cases[i].loaded);
        end(&w);
    }
}

static void silences_from_peer_are_merged_in_batches_of_limited_cost(void **state)
{
    (void)state;
    struct fixture w;
    const struct wire_time now = { 20, 0 };
    begin(&w, 0);
    const struct silence_stats *stats = silence_store_stats(w.st);
    for (int bytes = 700; bytes <= 701; bytes++) {
        struct str record =
            pb_literal(&w.arena, "{1{1'%d' 2" A "9'%*s'} 2{1=99}}", bytes, bytes - 25, "");
        assert_int_equal(record.n, bytes);
        w.row.merge(w.st, now, record, 1, NULL, NULL);
        assert_int_equal(counter_get(&stats->propagated), 1);
    }
    for (int bytes = 511; bytes <= 512; bytes++) { /* from there on it counts twice */
        struct str three = pb_literal(&w.arena, "{1{9'%*s'}} {1{9'%*s'}} {1{9'%*s'}}", bytes - 6,
                                      "", bytes - 6, "", bytes - 6, "");
        assert_int_equal(w.row.merge(w.st, now, three, 2, NULL, NULL),
                         (bytes == 511 ? 2 : 1) * (bytes + 2));
    }
    struct str bad = pb_literal(&w.arena, "{1{1'a' 2{1=9}} 2{1=99}} {1{1'b' 2{1=9}} 2{1=99}}");
    assert_int_equal(w.row.merge(w.st, now, bad, 100, NULL, NULL), bad.n / 2);
    assert_true(counter_get(&stats->compile_errors_index) == 1 &&
                counter_get(&stats->compile_errors_load) == 0);
    silence_store_collect(w.st, now);
    assert_true(gauge_get(&stats->state_size) == 3 && gauge_get(&stats->matcher_index_size) == 2 &&
                gauge_get(&stats->version_index_size) == 2);
    assert_true(gauge_get(&stats->expired) == 2);
    silence_store_gc(w.st, (struct wire_time){ 99, 0 }, &(size_t){ 0 }, 10);
    silence_store_collect(w.st, now);
    assert_true(gauge_get(&stats->matcher_index_size) == 0);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(silence_encoding_matches_upstream_and_size_omits_legacy),
        cmocka_unit_test(every_field_of_a_silence_record_is_read),
        cmocka_unit_test(silence_is_reencoded_only_for_legacy_matchers_and_comments),
        cmocka_unit_test(silence_expiry_preserves_all_fields),
        cmocka_unit_test(corruption_anywhere_rejects_silence_record),
        cmocka_unit_test(silence_record_limits_are_exact),
        cmocka_unit_test(silence_with_one_invalid_matcher_is_hidden),
        cmocka_unit_test(silence_from_peer_needs_valid_id_and_times),
        cmocka_unit_test(silences_from_peer_are_merged_in_batches_of_limited_cost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
