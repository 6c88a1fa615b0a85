/* Tests decoding, deleting, merging and encoding the samples of chunks. */
#include "unit/tsdb/block/text_fixture.h"

#include "tsdb/block/chunkenc/chunk.h"

static struct interval holes[] = { { 20, 30 }, { 50, 50 } };
static const struct intervals gone = { holes, 2, 2 };

static const char *shown_list(struct chunk_list *l)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < l->n; i++)
        assert_true(show_chunk(&b, &l->v[i], &w.err));
    chunk_list_deinit(l);
    assert_true(!l->v && !l->n && !l->capacity);
    return taken(&b);
}

static struct encoded_chunk cut_short(struct encoded_chunk c)
{
    c.bytes.n--;
    return c;
}

/* Samples are written as time=value. The range is 10..60, and `gone` deletes 20..30 and 50. */
static void chunk_decode_skips_deleted_and_out_of_range_samples(void **state)
{
    (void)state;
    static const char *const chunks[] = {
        "9=1 10=2 19=3 20=4 30=5 31=6 50=7 60=8 61=9",
        "9=histogram(1) 10=histogram(2) 20=histogram(3) 60=histogram(4) 61=histogram(5)",
        "10=gauge-float-histogram(1) 50=gauge-float-histogram(2) 51=gauge-float-histogram(3)",
        "20=1 21=2",
        "20=histogram(1) 21=histogram(2)",
        "11=stale",
    };
    struct raw_samples s = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(chunks); i++) {
        const struct encoded_chunk c = chunk_of(chunks[i]);
        assert_true(raw_decode(&c, 10, 60, &gone, &w.arena, &s, &w.err));
    }
    assert_string_equal(shown_samples(&s),
                        "10=2 19=3 31=6 60=8 10=histogram(2),not-reset 60=histogram(4),not-reset "
                        "10=gauge-float-histogram(1) 51=gauge-float-histogram(3) 11=stale");
    raw_samples_deinit(&s);
    assert_true(!s.v && !s.n);
}

static void corrupt_chunk_fails_decode_trim_and_merge(void **state)
{
    (void)state;
    const struct {
        struct encoded_chunk chunk;
        enum err_code code;
        const char *text;
    } cases[] = {
        { { 1, 2, 9, STR("") }, ERR_INVALID, "invalid chunk encoding \"<unknown>\" (9)" },
        { cut_short(chunk_of("1=1 2=2")), ERR_CORRUPT, "chunk ends inside a sample" },
        { cut_short(chunk_of("1=histogram(1) 2=histogram(2)")), ERR_CORRUPT,
          "histogram chunk: ends inside a sample" },
        { { 1, 2, CHUNK_HISTOGRAM, STR("") },
          ERR_CORRUPT,
          "histogram chunk: shorter than its header" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct chunk_list in = chunks_of(STR("0=1 1=1|2=1 3=1")), out = { .arena = &w.arena };
        assert_rejected(chunk_without(&cases[i].chunk, NULL, chunk_list_add, &out, &w.err),
                        cases[i].code, cases[i].text);
        chunk_list_borrow(&in, &cases[i].chunk);
        assert_rejected(chunks_normalize(&in, 0, 9, RAW_MERGE_LIMITS, &out, &w.err), cases[i].code,
                        cases[i].text);
        assert_string_equal(shown_list(&out), "");
        chunk_list_deinit(&in);
    }
}

static struct raw_samples decoded(const char *text)
{
    struct chunk_list l = chunks_of(str_c(text));
    struct raw_samples s = { 0 };
    for (size_t i = 0; i < l.n; i++)
        assert_true(raw_decode(&l.v[i], 1, 9, NULL, &w.arena, &s, &w.err));
    chunk_list_deinit(&l);
    return s;
}

/* Each case is { first input, second input, result } as time=value. Samples at time 0 are not
 * merged and only give the next histogram the hint "not-reset". That hint is cleared wherever the
 * result switches between the inputs. */
static void chunk_merge_prefers_first_input_and_clears_reset_hints(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        { "1=1 3=1 5=1", "2=2 3=2 4=2 6=2 7=2", "1=1 2=2 3=1 4=2 5=1 6=2 7=2" },
        { "2=1 3=1", "1=2 2=2", "1=2 2=1 3=1" },
        { "1=1", "", "1=1" },
        { "", "", "" },
        { "0=histogram(1) 1=histogram(1) 2=histogram(2) 5=histogram(5) 6=histogram(6)",
          "0=float-histogram(1) 3=float-histogram(3) 4=float-histogram(4)",
          "1=histogram(1),not-reset 2=histogram(2),not-reset 3=float-histogram(3) "
          "4=float-histogram(4),not-reset 5=histogram(5) 6=histogram(6),not-reset" },
        { "0=histogram(1) 2=histogram(2)", "0=histogram(1) 1=histogram(1)",
          "1=histogram(1),not-reset 2=histogram(2)" },
        { "1=gauge-histogram(1) 3=gauge-histogram(3)", "2=gauge-float-histogram(2)",
          "1=gauge-histogram(1) 2=gauge-float-histogram(2) 3=gauge-histogram(3)" },
    };
    struct raw_samples out = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct raw_samples x = decoded(cases[i][0]), y = decoded(cases[i][1]);
        const char *before = shown_samples(&y);
        raw_merge(&x, &y, &w.arena, &out);
        assert_string_equal(shown_samples(&out), cases[i][2]);
        assert_string_equal(shown_samples(&y), before);
        raw_samples_deinit(&x);
        raw_samples_deinit(&y);
    }
    raw_samples_deinit(&out);
}

/* With these samples, a float chunk has 11 bytes for one and 13 for two. A histogram chunk has 16
 * and 18. */
static void chunks_end_at_limit_type_change_or_reset(void **state)
{
    (void)state;
    static const struct {
        struct raw_limits limits;
        const char *chunks;
    } cases[] = {
        { { 0 }, "" },
        { { 0 },
          "1=1 2=2|3=histogram(1) 4=histogram(2),not-reset|5=float-histogram(2) "
          "6=float-histogram(3),not-reset|7=3 8=4" },
        { { 0 },
          "1=histogram(2) 2=histogram(3),not-reset|3=histogram(1) "
          "4=histogram(1),not-reset|5=gauge-histogram(1) 6=gauge-histogram(0)" },
        { { .samples = 2 },
          "1=1 2=2|3=3 4=4|5=5|6=gauge-histogram(1) 7=gauge-histogram(2)|8=gauge-histogram(3)" },
        { { .samples = 1 }, "1=1|2=2" },
        { { .float_bytes = 10 }, "1=1|2=1|3=gauge-histogram(1) 4=gauge-histogram(1)" },
        { { .float_bytes = 11 }, "1=1 2=1|3=1" },
        { { .histogram_bytes = 16 }, "1=gauge-histogram(1)|2=gauge-histogram(1)|3=1 4=2 5=3 6=4" },
        { { .histogram_bytes = 17 },
          "1=gauge-histogram(1) 2=gauge-histogram(1)|3=gauge-histogram(1)" },
        { { .histogram_bytes = 1, .histogram_samples = 2 },
          "1=gauge-histogram(1) 2=gauge-histogram(1) 3=gauge-histogram(1)|4=gauge-histogram(1)" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf plain = { 0 }, got = { 0 };

        /* Derive the input from the expected text by removing chunk boundaries ("|") and hints. */
        for (const char *c = cases[i].chunks; *c; c += *c == ',' ? strlen(",not-reset") : 1)
            buf_byte(&plain, *c == '|' || *c == ',' ? ' ' : *c);
        struct raw_samples s = samples_of(str_c(taken(&plain)));
        assert_true(raw_encode(&s, cases[i].limits, show_chunk, &got, &w.err));
        assert_string_equal(taken(&got), cases[i].chunks);
        raw_samples_deinit(&s);
    }
}

/* The count drops from 2 to 1 and then the type changes, which gives three chunks. Byte 2 of a
 * chunk is its flag: 0 for unknown, 0x80 for a reset and 0xc0 for a gauge. */
static void chunk_after_counter_reset_has_reset_flag(void **state)
{
    (void)state;
    struct chunk_list l = chunks_of(STR("1=histogram(2) 2=histogram(1) 3=gauge-histogram(1)"));
    assert_int_equal(l.n, 3);
    assert_true(l.v[0].bytes.p[2] == '\0' && l.v[1].bytes.p[2] == '\x80' &&
                l.v[2].bytes.p[2] == '\xc0');
    chunk_list_deinit(&l);
}

static void chunk_without_limit_ends_at_maximum_sample_count(void **state)
{
    (void)state;
    struct raw_samples s = { 0 };
    struct chunk_list l = { .arena = &w.arena };
    for (int64_t t = 0; t < 65536; t++)
        raw_samples_push(&s, &(struct raw_sample){ .t = t });
    assert_true(raw_encode(&s, (struct raw_limits){ 0 }, chunk_list_add, &l, &w.err));
    assert_true(l.n == 2 && l.v[0].maxt == 65534 && l.v[1].mint == 65535);
    raw_samples_deinit(&s);
    chunk_list_deinit(&l);
}

/* Each sample needs its own chunk. take_few() accepts n chunks and then fails. Its counter wraps to
 * SIZE_MAX at that call, which shows that no further call followed. */
static void callback_error_stops_chunk_encoding(void **state)
{
    (void)state;
    struct raw_samples s = samples_of(STR("1=1 2=histogram(2) 3=histogram(1) 4=histogram(0) 5=1"));
    for (size_t n = 0; n < 5; n++) {
        size_t left = n;
        assert_rejected(raw_encode(&s, (struct raw_limits){ 0 }, take_few, &left, &w.err),
                        ERR_LIMIT, "enough");
        assert_int_equal(left, SIZE_MAX);
    }
    raw_samples_deinit(&s);
}

/* Each case is a chunk (time=value) before and after deleting `gone`, the times 20..30 and 50. */
static void deleting_samples_does_not_split_chunk(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "-5=1 20=2 40=3 50=4", "-5=1 40=3" },
        { "20=1 30=2", "" },
        { "10=histogram(1) 20=histogram(2) 40=histogram(3)",
          "10=histogram(1) 40=histogram(3),not-reset" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct encoded_chunk c = chunk_of(cases[i][0]);
        struct buf b = { 0 };
        assert_true(chunk_without(&c, &gone, show_chunk, &b, &w.err));
        assert_string_equal(taken(&b), cases[i][1]);
    }
}

/* The range is [10, 90]. A limit of two samples per chunk reveals which chunks were encoded again.
 */
static void only_overlapping_or_partial_chunks_are_reencoded(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "", "" },
        { "88=3 89=3 90=3|13=2 14=2 15=2|10=1 11=1 12=1",
          "10=1 11=1 12=1|13=2 14=2 15=2|88=3 89=3 90=3" },
        { "8=1 9=1|91=1 92=1", "" },
        { "9=1 10=2|90=3 91=4", "10=2|90=3" },
        { "9=1 10=1 11=1 12=1|88=2 89=2 90=2 91=2", "10=1 11=1|12=1|88=2 89=2|90=2" },
        { "12=2 13=2|10=1 11=1 12=1", "10=1 11=1|12=1 13=2" },
        { "10=1 11=1 12=1|20=2|10=1 11=1 12=1|10=1 11=1 12=1", "10=1 11=1 12=1|20=2" },
        { "10=1 11=1 12=1|10=2 11=2 12=2", "10=1 11=1|12=1" },
        { "10=1 12=1|10=2 11=2", "10=2 11=2|12=1" },
        { "10=1 11=1|10=2 12=2", "10=1 11=1|12=2" },
        { "10=1 40=1|20=2|30=3 50=3|50=4 60=4|61=5 62=5 63=5",
          "10=1 20=2|30=3 40=1|50=3 60=4|61=5 62=5 63=5" },
        { "10=histogram(1) 12=histogram(3)|11=1", "10=histogram(1)|11=1|12=histogram(3)" },
    };
    for (size_t i = 0; i < 2 * ARRAY_LEN(cases); i++) {
        struct arena other;
        arena_init(&other, ARENA_NO_LIMIT);
        struct chunk_list in = chunks_of(str_c(cases[i / 2][0])),
                          out = { .arena = i % 2 ? &other : &w.arena };
        assert_true(
            chunks_normalize(&in, 10, 90, (struct raw_limits){ .samples = 2 }, &out, &w.err));

        /* An unchanged chunk is copied only if the output uses another arena. */
        if (i / 2 == 1)
            assert_int_equal(out.v[0].bytes.p == in.v[0].bytes.p, out.arena == in.arena);
        assert_string_equal(shown_list(&out), cases[i / 2][1]);
        chunk_list_deinit(&in);
        arena_deinit(&other);
    }
}

static void last_wins(const struct raw_samples *x, const struct raw_samples *y, struct arena *a,
                      struct raw_samples *out)
{
    buf_printf(&w.forgotten, "(%s)+(%s) ", shown_samples(x), shown_samples(y));
    raw_merge(y, x, a, out);
}

/* The callback logs its inputs to w.forgotten as "(merged so far)+(next chunk)" and prefers the
 * second. The chunks arrive sorted, without the duplicate and the one outside the range 1..9. */
static void chunk_merge_callback_receives_merged_samples_and_next_chunk(void **state)
{
    (void)state;
    struct chunk_list in = chunks_of(STR("3=3|2=2 3=2|1=1 2=1|0=1|1=1 2=1")),
                      out = { .arena = &w.arena };
    assert_true(chunks_normalize_with(last_wins, &in, 1, 9, RAW_MERGE_LIMITS, &out, &w.err));
    assert_string_equal(taken(&w.forgotten),
                        "()+(1=1 2=1) (1=1 2=1)+(2=2 3=2) (1=1 2=2 3=2)+(3=3) ");
    assert_string_equal(shown_list(&out), "1=1 2=2 3=3");
    assert_string_equal(shown_list(&in), "1=1 2=1|2=2 3=2|3=3");
}

static void sample_arrays_drop_deleted_samples_from_given_offset(void **state)
{
    (void)state;
    struct columns c = { 0 };
    for (int64_t t = 20; t <= 60; t += 10) {
        columns_push(&c, t, (double)t);
        columns_push_histogram(&c, t, histogram_of(text_of("count=%lld", (long long)t)));
    }
    rechunk_drop_deleted(&c, 0, 0, NULL);

    /* Delete the times 20..30 and 50, but skip the first float and the first two histograms. */
    rechunk_drop_deleted(&c, 1, 2, &gone);
    assert_string_equal(shown_columns(&c),
                        "20=20 40=40 60=60 20=float-histogram(20) 30=float-histogram(30) "
                        "40=float-histogram(40) 60=float-histogram(60)");

    /* Delete 20..30 from the start of both arrays. */
    rechunk_drop_deleted(&c, 0, 0, &(struct intervals){ holes, 1, 1 });
    assert_string_equal(shown_columns(&c),
                        "40=40 60=60 40=float-histogram(40) 60=float-histogram(60)");
    columns_deinit(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(chunk_decode_skips_deleted_and_out_of_range_samples),
        FIXTURE_TEST(corrupt_chunk_fails_decode_trim_and_merge),
        FIXTURE_TEST(chunk_merge_prefers_first_input_and_clears_reset_hints),
        FIXTURE_TEST(chunks_end_at_limit_type_change_or_reset),
        FIXTURE_TEST(chunk_after_counter_reset_has_reset_flag),
        FIXTURE_TEST(chunk_without_limit_ends_at_maximum_sample_count),
        FIXTURE_TEST(callback_error_stops_chunk_encoding),
        FIXTURE_TEST(deleting_samples_does_not_split_chunk),
        FIXTURE_TEST(only_overlapping_or_partial_chunks_are_reencoded),
        FIXTURE_TEST(chunk_merge_callback_receives_merged_samples_and_next_chunk),
        FIXTURE_TEST(sample_arrays_drop_deleted_samples_from_given_offset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
