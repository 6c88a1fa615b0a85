/* Tests the encoding of silences (formats/snapshots.md) as the store receives and writes
 * them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "unit/silence/fixture.h"

#define ID_AND_TIMES   "id: 'id' starts_at: at_s(10) ends_at: at_s(500) updated_at: at_s(10) "
#define B_NOT_Y        "{ type: NOT_EQUAL name: 'b' pattern: 'y' } "
#define LEGACY_B_NOT_Y "legacy_matcher " B_NOT_Y
#define SET_B_NOT_Y    "matcher_set { matcher " B_NOT_Y "} "
#define SET_OF_BOTH    "matcher_set { matcher " A_IS_X "unknown_9: 1 matcher " B_NOT_Y "} "
#define UNKNOWN_FIELDS                                                                             \
    "unknown_6: 'six' unknown_12: 1 unknown_13: fixed64(2) unknown_14: fixed32(3) "

static int setup(void **state)
{
    (void)state;
    silence_fixture_init();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    silence_fixture_deinit();
    return 0;
}

static void reset_fixture(void)
{
    teardown(NULL);
    setup(NULL);
}

/* Loads a silence with these fields besides its ID and times. Returns NULL if it is hidden. */
static const struct silence *load_silence(const char *fields)
{
    load_from_disk(PROTOBUF(
        "record { silence { " ID_AND_TIMES "%s } expires_at: at_s(600) unknown_3: 4 }", fields));
    return silence_store_get(store, STR("id"));
}

static void silence_encoding_matches_upstream(void **state)
{
    (void)state;
    struct silence_spec spec =
        SILENCE_SPEC(.matchers = "a=x, b!= or c=~y, d!~z", .author = "me", .comment = "");
    spec.starts_at = WIRE_TIME_ZERO;
    spec.ends_at = wire_time_add_ns(at_s(500), 7);
    spec.annotations = parse_labels("k=v");

    assert_true(submit(store, at_s(10), spec));

    /* Empty strings and the type EQUAL are omitted. */
    const struct str expected =
        PROTOBUF("silence { id: '%s' "
                 "  legacy_matcher { name: 'a' pattern: 'x' } "
                 "  legacy_matcher { type: NOT_EQUAL name: 'b' } "
                 "  starts_at: at_s(10) ends_at: at_s(500)+7ns updated_at: at_s(10) "
                 "  created_by: 'me' annotation { key: 'k' value: 'v' } "
                 "  matcher_set { matcher { name: 'a' pattern: 'x' } "
                 "                matcher { type: NOT_EQUAL name: 'b' } } "
                 "  matcher_set { matcher { type: REGEXP name: 'c' pattern: 'y' } "
                 "                matcher { type: NOT_REGEXP name: 'd' pattern: 'z' } } } "
                 "expires_at: at_s(%d)+7ns",
                 last_id().p, 500 + RETENTION_S);
    assert_bytes(changes.v[0].silence->record, expected);
}

/* `counted` is the encoding to which the size limit applies, without the legacy copy of the
 * matchers. A limit of exactly its size accepts the silence, and one byte less rejects it. The
 * comment lengths take the message past 127 bytes, where its length prefix grows. */
static void size_limit_is_exact_and_omits_legacy_matchers(void **state)
{
    (void)state;
    for (size_t comment_bytes = 30; comment_bytes < 60; comment_bytes++) {
        const char *comment = repeat("x", comment_bytes);
        const struct str counted =
            PROTOBUF("silence { id: '%s' starts_at: at_s(0) ends_at: at_s(500) "
                     "updated_at: at_s(0) created_by: 'me' comment: '%s' " SET_A_IS_X "} "
                     "expires_at: at_s(%d)",
                     repeat("0", SILENCE_ID_TEXT), comment, 500 + RETENTION_S);

        USE_OPTIONS(.size_bytes_max = (int64_t)counted.n);
        assert_true(IS_ACCEPTED(.comment = comment));

        USE_OPTIONS(.size_bytes_max = (int64_t)counted.n - 1);
        assert_false(IS_ACCEPTED(.comment = comment));
        const struct str error =
            arena_printf(&arena, "silence exceeded maximum size: %zu bytes (limit: %zu bytes)",
                         counted.n, counted.n - 1);
        assert_string_equal(err.text, error.p);
    }
}

/* load_silence() supplies the times: a start and an update at 10 s, and an end at 500 s. */
static void times_author_and_comment_are_read(void **state)
{
    (void)state;
    const struct silence *silence = load_silence(SET_A_IS_X "created_by: 'me' comment: 'why'");

    assert_time_equal(silence->starts_at, at_s(10));
    assert_time_equal(silence->ends_at, at_s(500));
    assert_time_equal(silence->updated_at, at_s(10));
    assert_str(silence->created_by, "me");
    assert_str(silence->comment, "why");
    assert_false(silence->inert);
}

/* SET_OF_BOTH holds a="x" and b!="y". The last matcher repeats its type and its name with the wrong
 * wire types, which must not overwrite the valid values. */
static void matcher_sets_are_read_and_mistyped_fields_ignored(void **state)
{
    (void)state;
    const struct silence *silence = load_silence(
        SET_OF_BOTH "matcher_set { matcher { type: REGEXP name: 'c' pattern: 'z+' } "
                    "matcher { type: NOT_REGEXP type: 'mistyped' name: 'd' name: 5 } }");

    assert_int_equal(silence->sets_count, 2);
    struct buf text = { 0 };
    matchers_write(&text, &silence->sets[0]);
    matchers_write(&text, &silence->sets[1]);
    assert_string_equal(text.p, "{a=\"x\",b!=\"y\"}{c=~\"z+\",d!~\"\"}");
    assert_true(silence_matches(silence, parse_labels("c=zz, d=1")));
    assert_false(silence_matches(silence, parse_labels("c=zz")));
    buf_deinit(&text);
}

static void annotations_are_sorted_and_the_last_duplicate_wins(void **state)
{
    (void)state;
    const struct silence *silence =
        load_silence(SET_A_IS_X "annotation { key: 'm' value: '1' } "
                                "annotation { key: 'z' value: '2' } "
                                "annotation { key: 'a' } "
                                "annotation { key: 'm' value: '3' } "
                                "annotation { key: 'n' value: '4' unknown_3: '\xff' } "
                                "annotation { key: 'a' value: '5' }");

    assert_true(labels_eq(silence->annotations, parse_labels("a=5, m=3, n=4, z=2")));
}

/* Old Alertmanager versions use the legacy fields for matchers and comments. Each case gives the
 * protobuf fields that are loaded from disk and those that the store must then hold. */
static void silence_is_reencoded_only_for_legacy_matchers_and_comments(void **state)
{
    (void)state;
    static const struct {
        const char *loaded, *stored;
    } cases[] = {
        /* The legacy matchers are the only ones, or equal the first set. */
        { .loaded = LEGACY_A_IS_X UNKNOWN_FIELDS,
          .stored = ID_AND_TIMES LEGACY_A_IS_X UNKNOWN_FIELDS },
        { .loaded = SET_OF_BOTH LEGACY_A_IS_X "created_by: 'me' " LEGACY_B_NOT_Y SET_B_NOT_Y,
          .stored = ID_AND_TIMES SET_OF_BOTH LEGACY_A_IS_X
          "created_by: 'me' " LEGACY_B_NOT_Y SET_B_NOT_Y },

        /* Otherwise they are replaced with a copy of the first set. */
        { .loaded = SET_A_IS_X SET_B_NOT_Y "created_by: 'me' " UNKNOWN_FIELDS,
          .stored = LEGACY_A_IS_X ID_AND_TIMES SET_A_IS_X SET_B_NOT_Y
          "created_by: 'me' " UNKNOWN_FIELDS },
        { .loaded = LEGACY_B_NOT_Y SET_A_IS_X, .stored = LEGACY_A_IS_X ID_AND_TIMES SET_A_IS_X },
        { .loaded = LEGACY_A_IS_X SET_OF_BOTH,
          .stored = LEGACY_A_IS_X LEGACY_B_NOT_Y ID_AND_TIMES SET_OF_BOTH },
        { .loaded = LEGACY_A_IS_X LEGACY_B_NOT_Y SET_A_IS_X,
          .stored = LEGACY_A_IS_X ID_AND_TIMES SET_A_IS_X },

        /* The first legacy comment replaces the author and the comment. */
        { .loaded = LEGACY_A_IS_X "created_by: 'x' comment: 'y' "
                                  "legacy_comment { author: 'me' text: 'why' unknown_3 {} } "
                                  "legacy_comment { author: 'other' }",
          .stored = ID_AND_TIMES LEGACY_A_IS_X "created_by: 'me' comment: 'why'" },
        { .loaded = LEGACY_A_IS_X "comment: 'y' legacy_comment { author: 'me' }",
          .stored = ID_AND_TIMES LEGACY_A_IS_X "created_by: 'me'" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();

        const struct silence *silence = load_silence(cases[i].loaded);

        assert_bytes(silence->record, PROTOBUF("silence { %s } expires_at: at_s(600) unknown_3: 4",
                                               cases[i].stored));
    }
}

/* A silence from 10 s to 500 s is expired at 20 s. The new record must keep its other fields,
 * including unknown ones such as the unknown_3 that load_silence() adds. */
static void silence_expiry_preserves_all_fields(void **state)
{
    (void)state;
    /* The size limit does not apply to an expiry. */
    silence_store_free(store);
    store =
        silence_store_new(&(struct silence_options){ .retention_ms = 100000, .size_bytes_max = 1 });
    const char *fields = "created_by: 'me' comment: 'why' "
                         "annotation { key: 'k' value: 'v' } " SET_A_IS_X UNKNOWN_FIELDS;
    load_silence(fields);

    expire(STR("id"), at_s(20));

    /* The record is kept until the original end, which is after the retention of 100 s. */
    const struct str expected =
        PROTOBUF("silence { id: 'id' " LEGACY_A_IS_X "starts_at: at_s(10) ends_at: at_s(20) "
                 "updated_at: at_s(20) %s } expires_at: at_s(500) unknown_3: 4",
                 fields);
    assert_bytes(changes.v[0].silence->record, expected);
    assert_time_equal(changes.v[0].expires_at, at_s(500));
}

static void corruption_anywhere_rejects_silence_record(void **state)
{
    (void)state;
    static const char *const corrupt[] = {
        /* A number where a string or a message belongs. */
        "silence { id: 1 }",
        "silence { legacy_matcher: 1 }",
        "silence { starts_at: 1 }",
        "silence { ends_at: 1 }",
        "silence { updated_at: 1 }",
        "silence { legacy_comment: 1 }",
        "silence { created_by: 1 }",
        "silence { annotation: 1 }",
        "silence { matcher_set: 1 }",

        /* Invalid UTF-8. */
        "silence { id: '\xff' created_by: 'a' }",
        "silence { legacy_matcher { name: '\xff' pattern: 'a' } }",
        "silence { legacy_matcher { pattern: '\xff' } }",
        "silence { legacy_comment { author: '\xff' text: 'a' } }",
        "silence { created_by: '\xff' }",
        "silence { comment: '\xff' }",
        "silence { annotation { value: '\xff' } }",
        "silence { matcher_set { matcher { name: '\xff' } matcher {} } }",

        /* A truncated tag. */
        "silence { legacy_matcher { byte(0xff) } }",
        "silence { starts_at { byte(0xff) } }",
        "silence { ends_at { byte(0xff) } }",
        "silence { updated_at { byte(0xff) } }",
        "silence { legacy_comment { byte(0xff) } }",
        "silence { matcher_set { byte(0xff) } }",
        "silence { byte(0xff) }",
        "expires_at { byte(0xff) } silence {}",
        "silence {} byte(0xff)",

        /* Two silences in one record. */
        "silence {} silence {}",
    };
    for (size_t i = 0; i < ARRAY_LEN(corrupt); i++) {
        if (is_valid_message(PROTOBUF("record { silence {} } record { %s }", corrupt[i])))
            fail_msg("accepted: %s", corrupt[i]);
        assert_string_equal(err.text, "silence: damaged message");
    }
}

static void record_without_a_silence_is_rejected(void **state)
{
    (void)state;
    assert_false(is_valid_message(PROTOBUF("record { silence: 1 expires_at {} }")));
    assert_string_equal(err.text, "record without silence");
}

/* The byte 0xff is invalid both as UTF-8 and as a nested message. */
static void unknown_fields_are_not_validated(void **state)
{
    (void)state;
    assert_true(is_valid_message(PROTOBUF("record { silence { "
                                          "  legacy_matcher { unknown_4: '\xff' } "
                                          "  matcher_set { unknown_2: '\xff' } "
                                          "  unknown_99: '\xff' } expires_at: 1 }")));
}

/* Each case repeats a field `limit` times, which is valid, and then once more, which is not. In the
 * first, the matcher in the set counts towards the same limit as the legacy matchers. */
static void record_has_exact_limits_for_matchers_and_annotations(void **state)
{
    (void)state;
    static const struct {
        const char *before, *repeated, *after;
        size_t limit;
    } cases[] = {
        { .before = "matcher_set { matcher {} }",
          .repeated = "legacy_matcher {}",
          .after = "",
          .limit = SILENCE_MATCHERS_MAX - 1 },
        { .before = "matcher_set {",
          .repeated = "matcher {}",
          .after = "}",
          .limit = SILENCE_MATCHERS_MAX },
        { .before = "", .repeated = "matcher_set {}", .after = "", .limit = SILENCE_SETS_MAX },
        { .before = "",
          .repeated = "annotation {}",
          .after = "",
          .limit = SILENCE_ANNOTATIONS_MAX },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (size_t count = cases[i].limit; count <= cases[i].limit + 1; count++) {
            const struct str record = PROTOBUF("record { silence { %s %s %s } }", cases[i].before,
                                               repeat(cases[i].repeated, count), cases[i].after);
            assert_int_equal(is_valid_message(record), count == cases[i].limit);
        }
        assert_string_equal(err.text, "silence: too many matchers or annotations");
    }
}

static void record_is_limited_to_4_mib(void **state)
{
    (void)state;
    enum { TAG_AND_LENGTH_BYTES = 7 };
    const char *padding = repeat("x", SILENCE_RECORD_BYTES_MAX - TAG_AND_LENGTH_BYTES);

    assert_true(is_valid_message(PROTOBUF("record { silence {} unknown_3: '%s' }", padding)));
    assert_false(is_valid_message(PROTOBUF("record { silence {} unknown_3: '%sx' }", padding)));
    assert_string_equal(err.text, "silence too large: 4194305 bytes");
}

/* Each record has the valid matcher a=x, and one with an unknown type or an invalid regex. It is
 * stored, but cannot be fetched and mutes nothing. */
static void silence_with_one_invalid_matcher_is_hidden(void **state)
{
    (void)state;
    static const char *const invalid[] = {
        "legacy_matcher { type: UNKNOWN_TYPE name: 'a' } " LEGACY_A_IS_X,
        LEGACY_A_IS_X "legacy_matcher { type: NOT_REGEXP name: 'a' pattern: '(' }",
        "matcher_set { matcher { type: REGEXP name: 'a' pattern: '(' } matcher " A_IS_X
        "} " SET_A_IS_X,
    };
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        reset_fixture();

        assert_null(load_silence(invalid[i]));
        assert_int_equal(silence_store_count(store), 1);
        assert_int_equal(count_matching("a=x", at_s(20)), 0);
    }
}

/* A client could not expire a silence whose ID does not fit into a URL path, so the store ignores
 * it. An ID may have 72 bytes, twice as many as a UUID. */
static void id_must_be_usable_in_a_request_path(void **state)
{
    (void)state;
    const char *const invalid_ids[] = { "", ".", "..", repeat("x", 73) };
    for (size_t i = 0; i < ARRAY_LEN(invalid_ids); i++) {
        merge_into(store, at_s(20), RECORD(.id = invalid_ids[i]));
        load_from_disk(RECORD(.id = invalid_ids[i]));
    }
    assert_int_equal(silence_store_count(store), 0);

    merge_into(store, at_s(20), RECORD(.id = repeat("x", 72)));
    assert_int_equal(silence_store_count(store), 1);
}

/* A peer's record is ignored if it is past its expires_at, or was updated at YEAR_9999_S or later.
 * The same record is always loaded from disk. */
static void times_are_checked_for_peers_but_not_for_the_disk(void **state)
{
    (void)state;
    enum { NOW_S = 20 };
    static const struct {
        long long updated_unix_s;
        int expires_s;
        bool is_merged;
    } cases[] = {
        { .updated_unix_s = 10, .expires_s = NOW_S, .is_merged = true },
        { .updated_unix_s = 10, .expires_s = NOW_S - 1, .is_merged = false },
        { .updated_unix_s = YEAR_9999_S - 1, .expires_s = NOW_S, .is_merged = true },
        { .updated_unix_s = YEAR_9999_S, .expires_s = NOW_S, .is_merged = false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        const struct str record =
            PROTOBUF("record { silence { id: 'a' " LEGACY_A_IS_X "updated_at { seconds: %lld } } "
                     "expires_at: at_s(%d) }",
                     cases[i].updated_unix_s, cases[i].expires_s);

        merge_into(store, at_s(NOW_S), record);
        assert_int_equal(silence_store_count(store), cases[i].is_merged);

        load_from_disk(record);
        assert_int_equal(silence_store_count(store), 1);
    }
}

/* Returns a record of the given size, including its length prefix of two bytes. */
static struct str record_of_size(size_t bytes)
{
    enum { OTHER_FIELDS_BYTES = 29 };
    const struct str record =
        PROTOBUF("record { silence { id: '%zu' " LEGACY_A_IS_X "comment: '%s' } "
                 "expires_at: at_s(99) }",
                 bytes, repeat("x", bytes - OTHER_FIELDS_BYTES));
    assert_int_equal(record.n, bytes);
    return record;
}

/* Alertmanager does not gossip a record again if it exceeds half of a 1400-byte packet. */
static void only_records_of_up_to_700_bytes_count_as_propagated(void **state)
{
    (void)state;
    merge_into(store, at_s(20), record_of_size(700));
    assert_int_equal(counter_get(&stats()->propagated), 1);

    merge_into(store, at_s(20), record_of_size(701));
    assert_int_equal(counter_get(&stats()->propagated), 1);
}

/* A peer's message is merged in slices of limited work. merge_slice() returns the bytes
 * consumed. */
static void record_of_512_bytes_counts_twice_in_a_slice(void **state)
{
    (void)state;
    enum { PREFIX_BYTES = 2 };
    const struct str small = record_of_size(PREFIX_BYTES + 511);
    const struct str large = record_of_size(PREFIX_BYTES + 512);

    assert_int_equal(merge_slice(concat(small, concat(small, small)), /*records_max=*/2),
                     2 * small.n);
    assert_int_equal(merge_slice(concat(large, large), /*records_max=*/2), large.n);
}

/* merge_slice() does a limited amount of work and returns the bytes consumed. It must stop after
 * the invalid record, although 100 records are allowed. The error is not counted as a load
 * error. */
static void uncompilable_record_takes_a_whole_slice_and_is_counted(void **state)
{
    (void)state;
    const struct str invalid = RECORD(.id = "a", .fields = "legacy_matcher { type: UNKNOWN_TYPE }");

    assert_int_equal(merge_slice(concat(invalid, RECORD(.id = "b")), /*records_max=*/100),
                     invalid.n);

    assert_int_equal(counter_get(&stats()->compile_errors_index), 1);
    assert_int_equal(counter_get(&stats()->compile_errors_load), 0);
}

/* Both silences have ended by 20 s. state_size counts both, and the other gauges only the valid
 * one. */
static void uncompilable_silence_counts_only_in_the_state_size(void **state)
{
    (void)state;
    load_from_disk(
        RECORD(.id = "invalid", .ends_s = 10, .fields = "legacy_matcher { type: UNKNOWN_TYPE }"));
    load_from_disk(RECORD(.id = "valid", .ends_s = 10));

    silence_store_collect(store, at_s(20));
    assert_int_equal(gauge_get(&stats()->state_size), 2);
    assert_int_equal(gauge_get(&stats()->matcher_index_size), 1);
    assert_int_equal(gauge_get(&stats()->version_index_size), 1);
    assert_int_equal(gauge_get(&stats()->expired), 1);

    collect_garbage(at_s(10 + RETENTION_S));
    silence_store_collect(store, at_s(20));
    assert_int_equal(gauge_get(&stats()->matcher_index_size), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(silence_encoding_matches_upstream),
        TEST(size_limit_is_exact_and_omits_legacy_matchers),
        TEST(times_author_and_comment_are_read),
        TEST(matcher_sets_are_read_and_mistyped_fields_ignored),
        TEST(annotations_are_sorted_and_the_last_duplicate_wins),
        TEST(silence_is_reencoded_only_for_legacy_matchers_and_comments),
        TEST(silence_expiry_preserves_all_fields),
        TEST(corruption_anywhere_rejects_silence_record),
        TEST(record_without_a_silence_is_rejected),
        TEST(unknown_fields_are_not_validated),
        TEST(record_has_exact_limits_for_matchers_and_annotations),
        TEST(record_is_limited_to_4_mib),
        TEST(silence_with_one_invalid_matcher_is_hidden),
        TEST(id_must_be_usable_in_a_request_path),
        TEST(times_are_checked_for_peers_but_not_for_the_disk),
        TEST(only_records_of_up_to_700_bytes_count_as_propagated),
        TEST(record_of_512_bytes_counts_twice_in_a_slice),
        TEST(uncompilable_record_takes_a_whole_slice_and_is_counted),
        TEST(uncompilable_silence_counts_only_in_the_state_size),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
