/* Tests postings operations against their set definitions, and label matching against a linear scan
 * of all series. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/bytes.h"
#include "base/rng.h"
#include "tsdb/block/index/postings.h"
#include "tsdb/head/memindex_int.h"

#include <stdio.h>

#define NUMBERS 4000

/* ---- set operations ---- */

struct set {
    bool has[NUMBERS];
};

enum form { ARRAY, BIG_ENDIAN_LIST, RUNS, FORMS };

/* Encodes sorted IDs as runs. A run is its last ID followed by its first, and a single ID is one
 * word. */
static struct postings *make_runs(struct arena *a, const uint32_t *v, size_t n)
{
    uint32_t *words = arena_alloc_array(a, n, sizeof *words);
    size_t count = 0;
    for (size_t first = 0, last = 0; first < n; first = ++last) {
        while (last + 1 < n && v[last + 1] == v[last] + 1)
            last++;
        words[count++] = v[last];
        if (last > first)
            words[count++] = v[first];
    }
    return postings_runs(a, words, count, n);
}

static struct postings *postings_from_set(struct arena *a, const struct set *s, uint64_t form)
{
    uint32_t *v = arena_alloc_array(a, NUMBERS, sizeof *v);
    size_t n = 0;
    for (uint32_t i = 0; i < NUMBERS; i++) {
        if (s->has[i])
            v[n++] = i;
    }
    if (form != BIG_ENDIAN_LIST)
        return form == RUNS ? make_runs(a, v, n) : postings_list(a, v, n);
    uint8_t *p = arena_alloc(a, 4 * NUMBERS);
    for (size_t i = 0; i < n; i++)
        put_be32(p + 4 * i, v[i]);
    return postings_be(a, p, n);
}

static void random_set(struct rng *r, struct set *s)
{
    uint64_t of = 1 + rng_below(r, 200), from = rng_below(r, NUMBERS),
             to = from + rng_below(r, NUMBERS);
    const bool is_dense = rng_below(r, 3) == 0;
    for (uint32_t i = 0; i < NUMBERS; i++)
        s->has[i] = i >= from && i < to && (rng_below(r, of) == 0) != is_dense;
}

static void assert_postings_equal_set(struct postings *p, const struct set *want)
{
    uint32_t i = 0;
    while (postings_next(p)) {
        for (; i < p->at; i++)
            assert_false(want->has[i]);
        assert_true(p->at < NUMBERS && want->has[i]);
        i++;
    }
    for (; i < NUMBERS; i++)
        assert_false(want->has[i]);
}

/* Combines up to six random sets by intersection (kind 0), union (1) or subtraction from the first
 * (2), and compares the iterator with the same operation on boolean arrays. */
static void postings_set_operations_match_reference_sets(void **state)
{
    (void)state;
    static struct set sets[6], want;
    struct err err = { 0 };
    struct rng r;
    for (uint64_t seed = 1; seed < 300; seed++) {
        struct arena a;
        struct postings *v[6];
        rng_seed(&r, seed);
        arena_init(&a, ARENA_NO_LIMIT);
        size_t n = 1 + rng_below(&r, 6);
        for (size_t i = 0; i < n; i++)
            random_set(&r, &sets[i]);
        for (size_t i = 0; i < n; i++)
            v[i] = postings_from_set(&a, &sets[i], rng_below(&r, FORMS));
        uint64_t kind = rng_below(&r, 3);
        struct postings *p;
        for (size_t k = 0; k < NUMBERS; k++) {
            want.has[k] = kind == 0 || (kind == 2 && sets[0].has[k]);
            for (size_t i = kind == 2; i < n; i++)
                want.has[k] = kind == 0   ? want.has[k] && sets[i].has[k]
                              : kind == 1 ? want.has[k] || sets[i].has[k]
                                          : want.has[k] && !sets[i].has[k];
        }
        if (kind == 0) {
            p = postings_and(&a, v, n);
        } else if (kind == 1) {
            p = postings_union(&a, v, n, &err);
        } else {
            p = v[0];
            for (size_t i = 1; i < n; i++)
                p = postings_without(&a, p, v[i]);
        }
        assert_postings_equal_set(p, &want);
        arena_deinit(&a);
    }
}

static void postings_seek_finds_next_id_and_never_moves_back(void **state)
{
    (void)state;
    static struct set s, t;
    struct rng r;
    struct err err = { 0 };
    for (uint64_t seed = 1; seed < 200; seed++) {
        struct arena a;
        arena_init(&a, ARENA_NO_LIMIT);
        rng_seed(&r, seed);
        random_set(&r, &s);
        random_set(&r, &t);
        if (seed % 2) /* The union is then the other list itself. */
            s = (struct set){ 0 };
        struct postings *pair[2] = { postings_from_set(&a, &s, BIG_ENDIAN_LIST),
                                     postings_from_set(&a, &t, seed % FORMS) };
        struct postings *p = postings_union(&a, pair, 2, &err);
        uint32_t at = 0;
        while (at < NUMBERS) {
            uint32_t want = at;
            while (want < NUMBERS && !s.has[want] && !t.has[want])
                want++;
            assert_int_equal(postings_seek(p, at), want < NUMBERS);
            if (want == NUMBERS)
                break;
            assert_int_equal(p->at, want);
            assert_true(postings_seek(p, at / 2));
            assert_int_equal(p->at, want);
            at = want + 1 + (uint32_t)rng_below(&r, 50);
        }
        arena_deinit(&a);
    }
}

/* ---- matchers ---- */

#define SERIES 60

static const char *const names[] = { "a", "b", "c" };
static const char *const values[] = { "", "x", "y", "xy", "yx", "x\ny" };
static const char *const texts[] = { "",     "x",      "x|y", ".*", ".+",  "x.*", "|x",
                                     "[xy]", "(x|xy)", "y.+", "x*", ".*y", "z" };

struct table {
    struct memindex ix;
    struct label labels[SERIES][4];
    struct labels sets[SERIES];
    struct sym_pair pairs[SERIES][4];
};

/* Indexes SERIES series named m, whose labels a, b and c are random or absent. */
static void table_init(struct table *t, struct rng *r)
{
    memindex_init(&t->ix);
    for (uint32_t i = 0; i < SERIES; i++) {
        size_t n = 0;
        t->labels[i][n++] = (struct label){ STR("__name__"), STR("m") };
        for (size_t k = 0; k < 3; k++)
            t->labels[i][n++] =
                (struct label){ str_c(names[k]), str_c(values[rng_below(r, ARRAY_LEN(values))]) };
        t->sets[i] = labels_normalize(t->labels[i], n);
        memindex_intern(&t->ix, t->sets[i], t->pairs[i]);
        memindex_add(&t->ix, i, memindex_hash_labels(t->sets[i]), t->pairs[i], t->sets[i].n);
    }
}

static void table_deinit(struct table *t)
{
    memindex_deinit(&t->ix);
}

static void random_matchers(struct rng *r, struct matcher *v, size_t n)
{
    struct err err = { 0 };
    for (size_t i = 0; i < n; i++) {
        enum match_op op = (enum match_op)rng_below(r, 4);
        struct str text = op == MATCH_RE || op == MATCH_NRE
                              ? str_c(texts[rng_below(r, ARRAY_LEN(texts))])
                              : str_c(values[rng_below(r, ARRAY_LEN(values))]);
        v[i] = (struct matcher){ .op = op, .name = str_c(names[rng_below(r, 3)]), .value = text };
        if (op != MATCH_RE && op != MATCH_NRE)
            continue;
        v[i].re = regex_compile(text, REGEX_ANCHORED | REGEX_DOTALL,
                                &err); /* Matchers are compiled as in PromQL. */
        assert_non_null(v[i].re);
    }
}

static void postings_matching_equals_linear_scan(void **state)
{
    (void)state;
    static struct table t;
    struct rng r;
    struct err err = { 0 };
    rng_seed(&r, /*seed=*/5);
    table_init(&t, &r);
    for (int round = 0; round < 3000; round++) {
        struct matcher v[3];
        struct matchers ms = { v, 1 + rng_below(&r, 3) };
        struct arena a;
        arena_init(&a, ARENA_NO_LIMIT);
        random_matchers(&r, v, ms.n);
        struct postings *p = postings_for_matchers(&t.ix.source, &a, &ms, &err);
        assert_non_null(p);
        bool more = postings_next(p);
        for (uint32_t i = 0; i < SERIES; i++) {
            bool want = matchers_match(&ms, t.sets[i]), got = more && p->at == i;
            if (want != got) {
                struct buf text = { 0 };
                matchers_write(&text, &ms);
                labels_write(&text, t.sets[i]);
                fail_msg("%s: by postings %d, by line %d", text.p, got, want);
            }
            if (got)
                more = postings_next(p);
        }
        assert_false(more);
        for (size_t i = 0; i < ms.n; i++)
            matcher_deinit(&v[i]);
        arena_deinit(&a);
    }
    table_deinit(&t);
}

static void removed_series_leave_nothing_in_the_head_index(void **state)
{
    (void)state;
    static struct table t;
    struct rng r;
    struct err err = { 0 };
    size_t n;
    rng_seed(&r, /*seed=*/9);
    table_init(&t, &r);

    /* Remove the odd series. A selection without matchers must return the even ones. */
    for (uint32_t i = 0; i < SERIES; i++) {
        if (i % 2)
            memindex_remove(&t.ix, i, i, memindex_hash_labels(t.sets[i]), t.pairs[i], t.sets[i].n);
    }
    memindex_sweep(&t.ix);
    struct arena a;
    struct matchers none = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    struct postings *p = postings_for_matchers(&t.ix.source, &a, &none, &err);
    size_t left = 0;
    while (postings_next(p)) {
        assert_int_equal(p->at % 2, 0);
        left++;
    }
    assert_int_equal(left, SERIES / 2);

    /* Remove the rest, and release the symbols of all series. */
    for (uint32_t i = 0; i < SERIES; i += 2) {
        memindex_remove(&t.ix, i, i, memindex_hash_labels(t.sets[i]), t.pairs[i], t.sets[i].n);
        memindex_release_symbols(&t.ix, t.pairs[i], t.sets[i].n);
        memindex_release_symbols(&t.ix, t.pairs[i + 1], t.sets[i + 1].n);
    }
    memindex_sweep(&t.ix);
    assert_int_equal(symtab_count(t.ix.symbols), 0);
    assert_int_equal(t.ix.entries.count, 0);
    memindex_values(&t.ix, STR("a"), &n);
    assert_int_equal(n, 0);
    memindex_values_done(&t.ix);
    arena_deinit(&a);
    table_deinit(&t);
}

static void head_label_values_stay_sorted_while_they_grow(void **state)
{
    (void)state;
    struct memindex ix;
    struct rng r;
    char text[16];
    memindex_init(&ix);
    rng_seed(&r, /*seed=*/3);
    for (uint32_t i = 0; i < 2000; i++) {
        snprintf(text, sizeof text, "%llu", (unsigned long long)rng_below(&r, 100000));
        struct label l = { STR("v"), str_c(text) };
        struct sym_pair pair;
        memindex_intern(&ix, (struct labels){ &l, 1 }, &pair);
        memindex_add(&ix, i, 0, &pair, 1);
        if (i % 300 == 0) {
            size_t n;
            struct index_entry **v = memindex_values(&ix, STR("v"), &n);
            for (size_t k = 1; k < n; k++)
                assert_true(str_cmp(memindex_text(&ix, v[k - 1]->value),
                                    memindex_text(&ix, v[k]->value)) < 0);
            memindex_values_done(&ix);
        }
    }
    memindex_deinit(&ix);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(postings_set_operations_match_reference_sets),
        cmocka_unit_test(postings_seek_finds_next_id_and_never_moves_back),
        cmocka_unit_test(postings_matching_equals_linear_scan),
        cmocka_unit_test(removed_series_leave_nothing_in_the_head_index),
        cmocka_unit_test(head_label_values_stay_sorted_while_they_grow),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
