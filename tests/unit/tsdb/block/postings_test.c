/* Compares trees of postings iterators with plain arrays, under random sequences of steps and
 * seeks. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/index/postings.h"

enum { NUMBERS = 200, BASE = 1000 };

struct model {
    struct postings *p;
    bool has[NUMBERS]; /* Whether the set contains BASE + i. */
};

static struct postings *list_of(const uint32_t *v, size_t n, bool big_endian)
{
    uint8_t *bytes = arena_alloc(&w.arena, 4 * n);
    for (size_t i = 0; big_endian && i < n; i++)
        put_be32(bytes + 4 * i, v[i]);
    return big_endian ? postings_be(&w.arena, bytes, n) : postings_list(&w.arena, v, n);
}

static struct postings *list_of_set(const bool has[NUMBERS], bool big_endian)
{
    uint32_t *v = arena_alloc_array(&w.arena, NUMBERS, sizeof *v);
    size_t n = 0;
    for (uint32_t i = 0; i < NUMBERS; i++)
        if (has[i])
            v[n++] = BASE + i;
    return list_of(v, n, big_endian);
}

/* Returns the n references from, from + step, and so on. */
static struct postings *series_of(uint32_t from, uint32_t step, size_t n)
{
    uint32_t *v = arena_alloc_array(&w.arena, n, sizeof *v);
    for (uint32_t i = 0; i < n; i++)
        v[i] = from + i * step;
    return postings_list(&w.arena, v, n);
}

static struct model random_list(struct rng *r)
{
    struct model m = { 0 };
    const uint64_t percent = rng_below(r, 101), from = rng_below(r, NUMBERS / 2),
                   to = from + rng_below(r, 2 * NUMBERS);
    for (size_t i = from; i < to && i < NUMBERS; i++)
        m.has[i] = rng_below(r, 100) < percent;
    m.p = list_of_set(m.has, rng_below(r, 2));
    return m;
}

/* Builds a union that repeats its two lists often enough that it can become a bitmap. */
static struct model random_union(struct rng *r)
{
    struct model x = random_list(r), y = random_list(r);
    const size_t n = rng_below(r, 2) ? 2 : 120;
    struct postings **v = arena_alloc_array(&w.arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        *(v[i] = ARENA_NEW(&w.arena, struct postings)) = i % 2 ? *x.p : *y.p;
    for (size_t i = 0; i < NUMBERS; i++)
        x.has[i] |= y.has[i];
    x.p = postings_union(&w.arena, v, n, &w.err);
    return x;
}

/* Builds a random iterator and its expected set. The kinds are 0 for a list, 1 for a union, 2 for
 * an intersection and 3 for a difference. */
static struct model random_tree(struct rng *r, int depth)
{
    const uint64_t kind = rng_below(r, depth ? 4 : 2);
    if (kind < 2)
        return kind ? random_union(r) : random_list(r);
    struct model m = random_tree(r, depth - 1);
    struct postings **v = arena_alloc_array(&w.arena, 3, sizeof *v);
    const size_t n = kind == 2 ? 1 + rng_below(r, 3) : 2;
    v[0] = m.p;
    for (size_t k = 1; k < n; k++) {
        const struct model other = random_tree(r, depth - 1);
        v[k] = other.p;
        for (size_t i = 0; i < NUMBERS; i++)
            m.has[i] &= other.has[i] == (kind == 2);
    }
    m.p = kind == 2 ? postings_and(&w.arena, v, n) : postings_without(&w.arena, v[0], v[1]);
    return m;
}

/* Walks each random iterator tree with a mix of next and seek calls. `at` is the position that the
 * model expects. A seek to an earlier target must not move the iterator. */
static void random_postings_expressions_return_their_set_in_order(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 500; seed++) {
        struct rng r;
        rng_seed(&r, seed);
        const struct model m = random_tree(&r, 2);
        const uint64_t leap = 1 + rng_below(&r, 90);
        for (uint32_t at = 0; at < BASE + NUMBERS;) {
            const bool seeks = rng_below(&r, 3) == 0;
            const uint32_t target = (at ? at : BASE - 50) - 3 + (uint32_t)rng_below(&r, leap);
            at = !seeks ? at + 1 : target > at ? target : at;
            while (at < BASE || (at < BASE + NUMBERS && !m.has[at - BASE]))
                at++;
            assert_int_equal(seeks ? postings_seek(m.p, target) : postings_next(m.p),
                             at < BASE + NUMBERS);
            assert_true(at >= BASE + NUMBERS || m.p->at == at);
        }
        assert_false(postings_seek(m.p, 0) && m.p->kind <= POSTINGS_BITS);
        assert_false(postings_next(m.p));
        arena_reset(&w.arena);
    }
}

/* The list is 1, 3, ..., 2n - 1, in native and in big-endian form. A seek to each target i / 2 must
 * find the first odd number at or above it, and fail for 2n. */
static void postings_seek_finds_every_position_within_bounds(void **state)
{
    (void)state;
    for (uint32_t n = 1; n < 20; n++) {
        uint32_t *v = mem_alloc_array(n, sizeof *v), *bytes = mem_alloc_array(n, sizeof *v);
        for (uint32_t i = 0; i < n; i++)
            put_be32(&bytes[i], v[i] = 2 * i + 1);
        for (uint32_t i = 0; i < 2 * (2 * n + 1); i++) {
            struct postings *p = i % 2 ? postings_list(&w.arena, v, n)
                                       : postings_be(&w.arena, (const uint8_t *)bytes, n);
            assert_int_equal(postings_seek(p, i / 2), i / 2 < 2 * n);
            assert_true(i / 2 == 2 * n || p->at == (i / 2 | 1));
        }
        mem_free(v);
        mem_free(bytes);
    }
}

/* two, three and four are lists of that length. An operation with an empty or a single operand
 * returns an existing iterator. An intersection sorts its operands by length. */
static void postings_skip_trivial_operands_and_start_with_shortest(void **state)
{
    (void)state;
    struct postings *none = postings_empty(&w.arena), *two = series_of(1, 1, 2),
                    *three = series_of(1, 1, 3), *four = series_of(1, 1, 4);
    assert_true(none->estimate == 0 && !postings_seek(none, 0) && !postings_seek(none, 0) &&
                !postings_next(none));
    assert_ptr_equal(postings_and(&w.arena, (struct postings *[]){ two }, 1), two);
    assert_ptr_equal(postings_and(&w.arena, (struct postings *[]){ two, none }, 2), none);
    assert_ptr_equal(postings_without(&w.arena, two, none), two);
    assert_ptr_equal(postings_without(&w.arena, none, two), none);
    assert_ptr_equal(postings_union(&w.arena, (struct postings *[]){ none, two }, 2, &w.err), two);
    assert_int_equal(postings_union(&w.arena, &none, 1, &w.err)->kind, POSTINGS_EMPTY);
    assert_int_equal(postings_without(&w.arena, three, two)->estimate, 3);
    struct postings *v[] = { three, four, two };
    assert_int_equal(postings_and(&w.arena, v, 3)->estimate, 2);
    assert_true(v[0] == two && v[1] == three && v[2] == four);
}

/* Each union has n references: consecutive ones from 191, and `last`. It becomes a bitmap above
 * 4096 references, unless that takes more than about four 64-bit words per reference. It fails in
 * an arena that is one byte smaller than `bytes`. */
static void large_dense_postings_union_uses_a_bitmap(void **state)
{
    (void)state;
    static const struct {
        size_t n;
        uint32_t last;
        enum postings_kind kind;
        size_t bytes;
    } cases[] = {
        { 4096, 5000, POSTINGS_LIST, 4 * 4096 },
        { 4097, 128 + 66 * 64 - 1, POSTINGS_BITS, 8 * 66 },
        { 4100, 128 + 4101 * 256 - 65, POSTINGS_BITS, 8 * (4 * 4101 - 1) },
        { 4100, 128 + 4101 * 256 - 64, POSTINGS_LIST, 4 * 4100 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct postings *v[] = { series_of(cases[i].last, 0, 1),
                                 series_of(191, 1, cases[i].n - 1) };
        struct arena small;
        arena_init(&small, cases[i].bytes - 1);
        assert_rejected(postings_union(&small, v, 2, &w.err), ERR_LIMIT,
                        "too many series: the query's memory is full");
        struct postings *p = postings_union(&w.arena, v, 2, &w.err);
        assert_true(p->kind == cases[i].kind && p->estimate == cases[i].n);
        assert_true(p->kind != POSTINGS_BITS || 8 * p->u.bits.n == cases[i].bytes);
        assert_true(postings_next(p) && p->at == 191);
        assert_true(postings_seek(p, cases[i].last) && p->at == cases[i].last);
        assert_false(postings_seek(p, cases[i].last + 1));
        arena_deinit(&small);
    }
}

/* A corrupt index can have unsorted lists. The bitmap is sized from the first and last entries,
 * here 64 to 66, and entries outside it must be ignored. */
static void unsorted_postings_list_stays_within_bitmap(void **state)
{
    (void)state;
    static const uint32_t wild[] = { 64, 128, 0, UINT32_MAX, 65 }, backwards[] = { 640, 1 };
    struct postings *v[] = { list_of(wild, 5, /*big_endian=*/true), series_of(66, 0, 5000) };
    struct postings *p = postings_union(&w.arena, v, 2, &w.err);
    for (uint32_t i = 64; i < 67; i++)
        assert_true(postings_next(p) && p->at == i);
    assert_false(postings_next(p));

    /* Lists that end below their start give a bitmap of one word. */
    struct postings *many[2100];
    for (size_t i = 0; i < ARRAY_LEN(many); i++)
        many[i] = list_of(backwards, 2, /*big_endian=*/false);
    assert_int_equal(postings_union(&w.arena, many, ARRAY_LEN(many), &w.err)->u.bits.n, 1);
}

/* The arena has room for arrays of 16 and 32 entries, so the 33rd list is rejected. NULL is an
 * error, and an empty list is not stored. */
static void label_value_list_grows_until_memory_limit(void **state)
{
    (void)state;
    struct arena small;
    struct value_list l = { .arena = &small };
    arena_init(&small, (16 + 32) * sizeof *l.v);
    assert_false(value_list_add(&l, NULL, &w.err));
    assert_true(value_list_add(&l, postings_empty(&w.arena), &w.err) && l.n == 0);
    for (size_t n = 1; n <= 32; n++)
        assert_true(value_list_add(&l, series_of(0, 1, n), &w.err));
    assert_rejected(value_list_add(&l, series_of(0, 1, 1), &w.err), ERR_LIMIT,
                    "too many label values: the query's memory is full");
    for (size_t i = 0; i < 32; i++)
        assert_int_equal(l.v[i]->estimate, i + 1);
    arena_deinit(&small);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(random_postings_expressions_return_their_set_in_order),
        FIXTURE_TEST(postings_seek_finds_every_position_within_bounds),
        FIXTURE_TEST(postings_skip_trivial_operands_and_start_with_shortest),
        FIXTURE_TEST(large_dense_postings_union_uses_a_bitmap),
        FIXTURE_TEST(unsorted_postings_list_stays_within_bitmap),
        FIXTURE_TEST(label_value_list_grows_until_memory_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
