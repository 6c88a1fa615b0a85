/* Tests the querier of a block. */
#include "unit/tsdb/block/text_fixture.h"

#define NAMED "block " ULID("A") ": "

static const char series[] =
    "a=1,b=1: 10=1 20=2|30=3 40=4|50=gauge-histogram(5) 60=gauge-histogram(6); a=1,c=1: 70=7; "
    "a=2,b=2,d=1: 20=2 40=4; a=3: 10=1";

struct query {
    const char *matchers;

    /* The range of the querier, and the range that is read from each series. */
    int64_t mint, maxt, from, to;
    size_t limit;
    bool lends, reuses, encoded;
};

/* Runs a query and returns its series as text, followed by any error. */
static const char *run_query(struct block *block, struct query x)
{
    struct querier *q = block_querier(block, &w.arena, x.mint, x.maxt);
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };
    struct buf b = { 0 };
    if (x.lends)
        block_querier_reuse_labels(q);
    bool ok = querier_select(q, matchers_of(x.matchers), &(struct select_hints){ .limit = x.limit },
                             &set, &w.err);
    if (ok)
        set->may_reuse = x.reuses;
    while (ok && (ok = series_set_next(set, &s, &w.err)) && s) {
        show_labels(&b, s->labels);
        buf_c(&b, ": ");
        columns_reset(&c);
        ok = x.encoded ? series_chunks(s, x.from, x.to, show_chunk, &b, &w.err)
                       : series_read(s, x.from, x.to, &c, &w.err);
        buf_c(&b, shown_columns(&c));
    }
    assert_true(!ok || (series_set_next(set, &s, &w.err) && !s));
    buf_c(&b, ok ? "" : w.err.text);
    columns_deinit(&c);
    querier_close(q);
    return taken(&b);
}

static const struct query everything = { "", 0, 99, 0, 99, 0, false, false, false };

/* Runs a query with every combination of label reuse, series reuse and output form. `samples` is
 * the expected decoded output, and `chunks` the expected output as whole chunks. */
static void expect(struct block *b, struct query x, const char *samples, const char *chunks)
{
    for (int i = 0; i < 8; i++) {
        x.lends = i & 1;
        x.reuses = i & 2;
        x.encoded = i & 4;
        assert_string_equal(run_query(b, x), x.encoded ? chunks : samples);
    }
}

#define QUERY(m, a, b, c, d, ...)                                                                  \
    (struct query)                                                                                 \
    {                                                                                              \
        .matchers = m, .mint = a, .maxt = b, .from = c, .to = d, __VA_ARGS__                       \
    }

/* QUERY takes the matchers, the querier's range and the range to read. The two strings are the
 * result as samples (time=value) and as whole chunks, separated by "|". The first query shows all
 * data of the block. */
static void block_select_returns_matching_series_in_range(void **state)
{
    (void)state;
    struct block *b = given_block('A', series);
    expect(b, everything,
           "a=1,b=1: 10=1 20=2 30=3 40=4 50=gauge-float-histogram(5) 60=gauge-float-histogram(6); "
           "a=1,c=1: 70=7; a=2,b=2,d=1: 20=2 40=4; a=3: "
           "10=1",
           series);
    expect(b, QUERY("b=1", 20, 30, 0, 99), "a=1,b=1: 20=2 30=3", "a=1,b=1: 10=1 20=2|30=3 40=4");
    expect(b, QUERY("b=1", 0, 99, 20, 30), "a=1,b=1: 20=2 30=3", "a=1,b=1: 10=1 20=2|30=3 40=4");
    expect(b, QUERY("b=1", 0, 99, 21, 49), "a=1,b=1: 30=3 40=4", "a=1,b=1: 30=3 40=4");
    expect(b, QUERY("", 21, 29, 0, 99), "a=2,b=2,d=1: ", "a=2,b=2,d=1: 20=2 40=4");
    expect(b, QUERY("", 60, 70, 0, 99), "a=1,b=1: 60=gauge-float-histogram(6); a=1,c=1: 70=7",
           "a=1,b=1: 50=gauge-histogram(5) 60=gauge-histogram(6); a=1,c=1: 70=7");
    expect(b, QUERY("", 71, 99, 0, 99), "", "");
    expect(b, QUERY("a=4", 0, 99, 0, 99), "", "");
    expect(b, QUERY("", 0, 40, 0, 10, .limit = 2),
           "a=1,b=1: 10=1; a=2,b=2,d=1: ", "a=1,b=1: 10=1 20=2; a=2,b=2,d=1: ");
    block_release(b);
}

/* Deletes the times 20 to 50 from all series, and the series with c=1 completely. Only the samples
 * at 10 and 60 remain. The two strings are the result as samples and as chunks. */
static void block_querier_hides_deleted_samples(void **state)
{
    (void)state;
    struct block *b = given_block('A', series);
    delete (b, "", 20, 50);
    delete (b, "c=1", 0, 99);
    expect(b, everything, "a=1,b=1: 10=1 60=gauge-float-histogram(6); a=3: 10=1",
           "a=1,b=1: 10=1|60=gauge-histogram(6); a=3: 10=1");
    expect(b, QUERY("", 30, 40, 0, 99), "", "");
    expect(b, QUERY("", 30, 60, 0, 99), "a=1,b=1: 60=gauge-float-histogram(6)",
           "a=1,b=1: 60=gauge-histogram(6)");
    block_release(b);
}

/* The querier sees the deletion before its creation but not the one after it, and outlives the
 * caller's reference to the block. */
static void block_querier_retains_block_and_appends_to_sample_arrays(void **state)
{
    (void)state;
    struct block *b = given_block('A', series);
    struct series_set *set;
    struct series *first, *s;
    struct columns c = { 0 };
    delete (b, "b=1", 20, 50);
    struct querier *q = block_querier(b, &w.arena, 0, 99);
    delete (b, "", 0, 99);
    block_release(b);
    assert_true(querier_select(q, matchers_of(""), NULL, &set, &w.err) &&
                series_set_next(set, &first, &w.err));

    /* Read time 20 from the other series, and then all of the first, into the same arrays. */
    while (series_set_next(set, &s, &w.err) && s)
        assert_true(series_read(s, 20, 20, &c, &w.err));
    assert_true(series_read(first, 0, 99, &c, &w.err));
    assert_string_equal(shown_columns(&c), "20=2 10=1 60=gauge-float-histogram(6)");

    /* An error from the callback is returned at either of the two remaining chunks. */
    for (size_t n = 0; n < 2; n++)
        assert_rejected(series_chunks(first, 0, 99, take_few, &(size_t){ n }, &w.err), ERR_LIMIT,
                        "enough");
    columns_deinit(&c);
    querier_close(q);
}

static void chunks_are_read_lazily_and_corruption_marks_block(void **state)
{
    (void)state;
    struct block *b = given_block('A', "a=1: 10=1|20=2|30=3");

    /* Corrupt the chunk at time 20, after the 8-byte header and a 17-byte chunk. Queries that do
     * not read it succeed. */
    b = with_damage(b, "chunks/000001", 8 + 17 + 3);
    expect(b, QUERY("", 0, 99, 0, 19), "a=1: 10=1", "a=1: 10=1");
    expect(b, QUERY("", 0, 99, 21, 99), "a=1: 30=3", "a=1: 30=3");
    assert_false(b->corrupt);
    for (int encoded = 0; encoded < 2; encoded++) {
        assert_true(str_starts(str_c(run_query(b, QUERY("", 20, 20, 0, 99, .encoded = encoded))),
                               STR("a=1: " NAMED "checksum mismatch")));
        assert_true(atomic_exchange(&b->corrupt, false));
    }

    /* A completely deleted chunk is not read. */
    delete (b, "", 20, 20);
    expect(b, everything, "a=1: 10=1 30=3", "a=1: 10=1|30=3");
    block_release(b);
}

/* Returns the values of the label `name`, or the label names if it is NULL. */
static const char *list_labels(struct block *block, const char *name, const char *matchers,
                               size_t limit)
{
    struct querier *q = block_querier(block, &w.arena, 0, 99);
    const struct matchers *ms = matchers ? matchers_of(matchers) : NULL;
    struct strs v = { NULL, 9 };
    struct buf b = { 0 };
    const bool ok = name ? querier_label_values(q, str_c(name), ms, limit, &v, &w.err)
                         : querier_label_names(q, ms, limit, &v, &w.err);
    for (size_t i = 0; ok && i < v.n; i++)
        buf_printf(&b, "%s%.*s", i ? " " : "", STR_ARG(v.v[i]));
    buf_c(&b, ok ? "" : w.err.text);
    querier_close(q);
    return taken(&b);
}

/* The series are {a=1,b=1}, {a=1,c=1}, {a=2,b=2,d=1} and {a=3}. A case without a name lists label
 * names, and a limit of 0 means no limit. */
static void block_label_names_and_values_respect_matchers(void **state)
{
    (void)state;
    static const struct {
        const char *name, *matchers;
        size_t limit;
        const char *wanted;
    } cases[] = {
        { NULL, NULL, 0, "a b c d" }, { NULL, "", 3, "a b c" },     { NULL, "", 5, "a b c d" },
        { NULL, "a=1", 0, "a b c" },  { NULL, "b!=1", 3, "a b c" }, { NULL, "a=4", 0, "" },
        { "a", NULL, 0, "1 2 3" },    { "a", "", 2, "1 2" },        { "a", "", 1, "1" },
        { "a", "a!=1", 0, "2 3" },    { "a", "a!=1 a!=3", 0, "2" }, { "a", "b!=", 0, "1 2" },
        { "a", "d=1", 0, "2" },       { "a", "d= a!=1", 0, "3" },   { "a", "b=3", 0, "" },
        { "e", NULL, 0, "" },
    };
    struct block *b = given_block('A', series);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(list_labels(b, cases[i].name, cases[i].matchers, cases[i].limit),
                            cases[i].wanted);
    block_release(b);
}

/* Builds 200 series. Series i has {iii="z", a="iii"}, where iii is its number. */
static struct block *wide_block(struct buf *numbers)
{
    struct buf text = { 0 };
    for (int i = 0; i < 200; i++) {
        buf_printf(&text, "%03d=z,a=%03d: 1=1;", i, i);
        buf_printf(numbers, "%s%03d", i ? " " : "", i);
    }
    return given_block('A', taken(&text));
}

/* Each of 200 series has its number both as a label name and as the value of a. The matcher b=""
 * selects them all. */
static void block_querier_returns_long_label_lists_completely(void **state)
{
    (void)state;
    struct buf numbers = { 0 };
    struct block *b = wide_block(&numbers);
    assert_string_equal(list_labels(b, "a", "b=", /*limit=*/0), numbers.p);
    buf_c(&numbers, " a");
    assert_string_equal(list_labels(b, NULL, "b=", /*limit=*/0), taken(&numbers));
    block_release(b);
}

/* The block has 200 series, each with its own label name and value of a. Listing these does not fit
 * in 700 bytes, and the failure must not mark the block as corrupt. */
static void block_query_over_memory_limit_fails(void **state)
{
    (void)state;
    static const char series_rejected[] = "too many series: the query's memory is full";
    static const char values_rejected[] = "too many label values: the query's memory is full";
    struct block *b = wide_block(&w.forgotten);
    struct series_set *set;
    struct series *s;
    struct strs v;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    struct querier *q = block_querier(b, &a, 0, 99);
    assert_true(querier_select(q, matchers_of(""), NULL, &set, &w.err));
    a.limit_bytes = a.used_bytes + 700;
    assert_rejected(querier_label_names(q, NULL, /*limit=*/0, &v, &w.err), ERR_LIMIT,
                    series_rejected);
    assert_rejected(querier_label_names(q, matchers_of("b="), /*limit=*/0, &v, &w.err), ERR_LIMIT,
                    values_rejected);
    a.limit_bytes = a.used_bytes + 700;
    assert_rejected(querier_label_values(q, STR("a"), NULL, /*limit=*/0, &v, &w.err), ERR_LIMIT,
                    values_rejected);
    assert_rejected(querier_label_values(q, STR("a"), matchers_of("b="), /*limit=*/0, &v, &w.err),
                    ERR_LIMIT, series_rejected);

    /* Iterating over series fits only if the set may reuse their memory. */
    a.limit_bytes = a.used_bytes + 700;
    set->may_reuse = true;
    for (int i = 0; i < 100; i++)
        assert_true(series_set_next(set, &s, &w.err) && s);
    set->may_reuse = false;
    a.limit_bytes = a.used_bytes;
    assert_rejected(series_set_next(set, &s, &w.err), ERR_LIMIT, series_rejected);
    assert_false(b->corrupt);
    querier_close(q);
    arena_deinit(&a);
    block_release(b);
}

/* SMALL_INDEX has the series {a=x} and {a=y,b=x}. Byte 34 is in the entry of the first. */
static void corrupt_block_index_is_reported_by_each_operation(void **state)
{
    (void)state;
    struct block *b = with_index(given_block('A', series), (struct index_parts)SMALL_INDEX);
    b = with_damage(b, "index", 34);
    assert_string_equal(run_query(b, everything), NAMED "index: read series: invalid checksum");
    assert_true(atomic_exchange(&b->corrupt, false));
    assert_string_equal(list_labels(b, NULL, "c=", /*limit=*/0),
                        "index: read series: invalid checksum");

    /* Byte 95 is in the postings list of a=x. */
    b = with_damage(b, "index", 95);
    assert_string_equal(run_query(b, QUERY("a=x", 0, 9, 0, 9)),
                        NAMED "read postings: index: invalid checksum");
    assert_true(b->corrupt);
    assert_string_equal(list_labels(b, NULL, "a=x", /*limit=*/0),
                        "read postings: index: invalid checksum");
    assert_string_equal(list_labels(b, "b", "a=x", /*limit=*/0),
                        "read postings: index: invalid checksum");
    assert_string_equal(list_labels(b, "a", "b=x", /*limit=*/0),
                        "read postings: index: invalid checksum");

    /* These two requests do not read that list. */
    assert_string_equal(list_labels(b, "a", "a!=y", /*limit=*/0), "x");
    assert_string_equal(list_labels(b, "a", "b=z", /*limit=*/0), "");

    /* Truncate the last entry for label a in the offset table. */
    b->index.names[0].end--;
    assert_string_equal(list_labels(b, "a", NULL, /*limit=*/0),
                        "index: postings table ends inside an entry");

    /* The only series refers to symbol 0x7f, which does not exist. */
    b = with_index(b, (struct index_parts){ 2, 16, SMALL_SYMBOLS, "01 7f 02 01 00 00 08",
                                            "00000001 00000002", "00000001 02 00 00 2c" });
    assert_string_equal(run_query(b, everything), "index: unknown symbol");
    assert_string_equal(list_labels(b, NULL, "c=", /*limit=*/0), "index: unknown symbol");
    block_release(b);
}

/* Two chunks are 1 MiB apart. A querier for exactly two hours evicts nothing, and one for 1 ms more
 * evicts up to the second chunk. w.forgotten lists the ranges as "offset+length". */
static void block_query_over_two_hours_evicts_mapped_pages(void **state)
{
    (void)state;
    enum { HOURS_2 = 7200000 };
    w.padding_bytes = 1 << 20;
    struct block *b = given_block('A', "a=1: 10=1|20=2");
    run_query(b, QUERY("", 5, 5 + HOURS_2, 0, 99));
    assert_string_equal(taken(&w.forgotten), "");
    run_query(b, QUERY("", 5, 6 + HOURS_2, 0, 99));
    assert_string_equal(taken(&w.forgotten), "0+1048603 786459+262144 ");
    block_release(b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(block_select_returns_matching_series_in_range),
        FIXTURE_TEST(block_querier_hides_deleted_samples),
        FIXTURE_TEST(block_querier_retains_block_and_appends_to_sample_arrays),
        FIXTURE_TEST(chunks_are_read_lazily_and_corruption_marks_block),
        FIXTURE_TEST(block_label_names_and_values_respect_matchers),
        FIXTURE_TEST(block_querier_returns_long_label_lists_completely),
        FIXTURE_TEST(block_query_over_memory_limit_fails),
        FIXTURE_TEST(corrupt_block_index_is_reported_by_each_operation),
        FIXTURE_TEST(block_query_over_two_hours_evicts_mapped_pages),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
