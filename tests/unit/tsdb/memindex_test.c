/* Tests the in-memory index with thousands of added and removed series. Lookups must find all
 * remaining series, and unused memory must be freed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "tsdb/head/memindex_int.h"

enum { SLOTS = 1600, LABELS = RECENT_PAIRS + 2 };

static struct memindex ix;
static struct series {
    bool live;
    uint32_t id, hash;
    size_t n;
    struct sym_pair pairs[LABELS];
} series[SLOTS];

static int setup(void **state)
{
    (void)state;
    memset(series, 0, sizeof series);
    memindex_init(&ix);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    memindex_deinit(&ix);
    return 0;
}

/* Adds a series and checks that its ID is the last in the postings list of each of its labels. */
static void add(uint32_t slot, uint32_t hash, struct labels ls)
{
    struct series *s = &series[slot];
    *s = (struct series){ .live = true, .id = ix.next_id, .hash = hash, .n = ls.n };
    memindex_intern(&ix, ls, s->pairs);
    assert_int_equal(memindex_add(&ix, slot, hash, s->pairs, s->n), s->id);
    for (size_t i = 0; i < ls.n; i++) {
        const struct index_entry *e = memindex_entry(&ix, ls.v[i].name, ls.v[i].value);
        assert_non_null(e);
        const uint32_t *words = e->ids.capacity ? e->ids.u.many : e->ids.u.few;
        assert_int_equal(postings_run_last(words, e->ids.words_count - 1), s->id);
    }
}

static void add_pair(uint32_t slot, uint32_t hash, const char *name, const char *value)
{
    add(slot, hash, (struct labels){ &(struct label){ str_c(name), str_c(value) }, 1 });
}

static void drop(uint32_t slot)
{
    struct series *s = &series[slot];
    memindex_remove(&ix, s->id, slot, s->hash, s->pairs, s->n);
    assert_int_equal(memindex_slot(&ix, s->id), 0);
    s->live = false;
}

/* Checks that a lookup by hash finds each live series once and no removed one. */
static void check_table(void)
{
    size_t live = 0;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        size_t cursor = 0, found = 0;
        for (uint32_t at; (at = memindex_candidate(&ix, series[slot].hash, &cursor)) != 0;
             found += at == slot + 1)
            assert_true(series[at - 1].live && series[at - 1].hash == series[slot].hash);
        assert_int_equal(found, series[slot].live);
        assert_true(!series[slot].live || memindex_slot(&ix, series[slot].id) == slot + 1);
        live += series[slot].live;
    }
    assert_int_equal(ix.table_count, live);
    assert_int_equal(ix.all.n, live);
}

/* Adds and removes random series with only 1500 distinct hashes. The last assertion confirms that
 * their IDs covered more than two pages. */
static void head_index_hash_lookup_finds_series_despite_collisions(void **state)
{
    struct rng r;
    (void)state;
    rng_seed(&r, /*seed=*/1);
    check_table();
    for (int round = 0; round < 12; round++) {
        for (int i = 0; i < 1500; i++) {
            const uint32_t slot = (uint32_t)rng_below(&r, round < 8 ? 1300 : SLOTS);
            if (series[slot].live)
                drop(slot);
            else
                add_pair(slot, (uint32_t)rng_below(&r, 1500), "a", "b");
        }
        memindex_sweep(&ix);
        assert_int_equal(ix.dirty_count, 0);
        check_table();
    }
    assert_true(ix.next_id > 2 * 4096);
}

static void head_series_table_doubles_when_three_quarters_are_used(void **state)
{
    (void)state;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        add_pair(slot, slot * 7919, "a", "b");
        assert_int_equal(ix.table_capacity, slot < 768 ? 1024 : slot < 1536 ? 2048 : 4096);
    }
    check_table();
}

static void head_series_id_page_is_freed_when_empty_unless_current(void **state)
{
    (void)state;

    /* A page holds 4096 IDs. Page 0 stays while it is empty, because ID 4095 is still to come. */
    ix.next_id = 4094;
    add_pair(0, 0, "a", "b");
    drop(0);
    assert_non_null(ix.pages[0]);

    /* Put one series each on the pages 0, 1 and 40, and remove the first two. */
    add_pair(0, 0, "a", "b");
    add_pair(1, 1, "a", "b");
    ix.next_id = 40 * 4096;
    add_pair(2, 2, "a", "b");
    drop(0);
    assert_true(!ix.pages[0] && ix.pages[1] && !ix.pages[39]);
    drop(1);
    assert_null(ix.pages[1]);
}

static void assert_words(const uint32_t *wanted, size_t words_count, uint32_t ids)
{
    const struct id_list *l = &memindex_entry(&ix, STR("a"), STR("b"))->ids;
    assert_int_equal(l->n, ids);
    assert_int_equal(l->words_count, words_count);
    assert_int_equal(l->capacity == 0, words_count <= 2);
    assert_memory_equal(l->capacity ? l->u.many : l->u.few, wanted, words_count * sizeof *wanted);
}

/* A run of IDs is stored as its last ID followed by its first, and a single ID as one word. The two
 * numbers after each array are the counts of words and of IDs. */
static void postings_list_stores_runs_and_splits_them_on_removal(void **state)
{
    (void)state;
    for (uint32_t n = 0; n < 100; n++)
        add_pair(n, n, "a", "b");
    assert_words((const uint32_t[]){ 99, 0 }, 2, 100);

    drop(1);
    drop(50);
    drop(98);
    memindex_sweep(&ix);
    assert_words((const uint32_t[]){ 0, 49, 2, 97, 51, 99 }, 6, 97);

    for (uint32_t n = 2; n < 98; n++)
        if (n != 50)
            drop(n);
    memindex_sweep(&ix);
    assert_words((const uint32_t[]){ 0, 99 }, 2, 2);
}

static void assert_values(const char *name, const char *wanted)
{
    struct buf b = { 0 };
    size_t n = SIZE_MAX;
    struct index_entry **v = memindex_values(&ix, str_c(name), &n);
    for (size_t i = 0; i < n; i++)
        buf_str(&b, memindex_text(&ix, v[i]->value));
    memindex_values_done(&ix);
    assert_string_equal(buf_view(&b).p, wanted);
    buf_deinit(&b);
}

/* Removes the series n=b, x=d, y=d and n=a. Only the name n remains, with the values c, d, e and f.
 * The four symbols a, b, x and y are freed when the series release them. */
static void label_values_and_names_are_freed_with_last_series(void **state)
{
    static const char *const pairs[][2] = {
        { "n", "d" }, { "n", "b" }, { "n", "f" }, { "x", "d" },
        { "y", "d" }, { "n", "e" }, { "n", "a" }, { "n", "c" }
    };
    static const uint32_t gone[] = { 1, 3, 4, 6 };
    (void)state;
    for (uint32_t i = 0; i < ARRAY_LEN(pairs); i++) {
        add_pair(i, i, pairs[i][0], pairs[i][1]);
        if (i == 2)
            assert_values("n", "bdf");
    }
    for (size_t i = 0; i < ARRAY_LEN(gone); i++)
        drop(gone[i]);
    memindex_sweep(&ix);
    assert_true(ix.names.count == 1 && ix.entries.count == 4);
    const size_t symbols = symtab_count(ix.symbols);
    assert_values("n", "cdef");
    assert_values("x", "");
    assert_values("unknown", "");
    assert_true(!memindex_entry(&ix, STR("n"), STR("b")) &&
                !memindex_entry(&ix, STR("n"), STR("z")) &&
                !memindex_entry(&ix, STR("z"), STR("d")));
    for (size_t i = 0; i < ARRAY_LEN(gone); i++)
        memindex_release_symbols(&ix, series[gone[i]].pairs, 1);
    assert_int_equal(symtab_count(ix.symbols), symbols - 4);
}

/* The index caches the label pairs of the last series. Adding the same labels must still work after
 * a sweep has freed their entries, and after their symbols were released. */
static void head_label_pair_cache_is_used_only_while_valid(void **state)
{
    struct label v[LABELS];
    (void)state;
    for (size_t i = 0; i < LABELS; i++)
        v[i] =
            (struct label){ str_of("abcdefghijklmnopqrstuvwxyz0123456789" + i, 1), STR("value") };
    for (uint32_t slot = 0; slot < 2; slot++)
        add(slot, slot, (struct labels){ v, LABELS });
    for (size_t i = 0; i < RECENT_PAIRS; i++)
        assert_true(ix.recent[i].known &&
                    ix.recent[i].entry == memindex_entry(&ix, v[i].name, v[i].value));
    drop(0);
    drop(1);
    memindex_sweep(&ix);
    add(2, 2, (struct labels){ v, LABELS });
    drop(2);
    memindex_sweep(&ix);
    memindex_intern(&ix, (struct labels){ v, LABELS }, series[3].pairs);
    for (uint32_t slot = 0; slot < 4; slot++)
        memindex_release_symbols(&ix, series[slot].pairs, LABELS);
    assert_int_equal(symtab_count(ix.symbols), 0);
    add_pair(0, 0, "a", "value");

    /* The pairs are interned in one order and added in the other. */
    struct sym_pair first, second;
    memindex_intern(&ix, (struct labels){ &(struct label){ STR("b"), STR("value") }, 1 }, &first);
    memindex_intern(&ix, (struct labels){ &(struct label){ STR("a"), STR("other") }, 1 }, &second);
    add_pair(1, 1, "a", "value");
    memindex_add(&ix, 2, 2, &first, 1);
    memindex_add(&ix, 3, 3, &second, 1);
    assert_int_equal(memindex_entry(&ix, STR("a"), STR("value"))->ids.n, 2);
}

static bool is_long(const void *arg, struct str value)
{
    (void)arg;
    return value.n > 1;
}

/* Series i has n=values[i], and `ids` has one digit per selected series. They come in value order
 * with a prefix, and in insertion order without one. is_long() accepts two or more characters. */
static void head_index_selects_label_values_by_prefix(void **state)
{
    static const char *const values[] = { "c", "ba", "a", "b", "bb", "cb" };
    static const struct {
        const char *name, *prefix;
        value_wanted *wanted;
        const char *ids;
    } cases[] = { { "n", "b", NULL, "314" },   { "n", "b", is_long, "14" },
                  { "n", "a", NULL, "2" },     { "n", "c", NULL, "05" },
                  { "n", "d", NULL, "" },      { "n", "", NULL, "012345" },
                  { "n", "", is_long, "145" }, { "b", "", NULL, "" },
                  { "z", "", NULL, "" },       { "z", "b", NULL, "" } };
    struct arena a;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (uint32_t i = 0; i < ARRAY_LEN(values); i++)
        add_pair(i, i, "n", values[i]);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct value_list l = { .arena = &a };
        char ids[8] = "";
        assert_true(ix.source.ops->values(&ix.source, str_c(cases[i].name), str_c(cases[i].prefix),
                                          cases[i].wanted, NULL, &l, &err));
        for (size_t k = 0; k < l.n && postings_next(l.v[k]); k++)
            ids[k] = (char)('0' + l.v[k]->at);
        assert_string_equal(ids, cases[i].ids);
    }
    arena_deinit(&a);
}

static void label_hash_depends_on_every_name_and_value(void **state)
{
    const struct label v[] = { { STR("a"), STR("b") },
                               { STR("a"), STR("c") },
                               { STR("c"), STR("b") },
                               { STR("a"), STR("b") },
                               { STR("a"), STR("b") } };
    (void)state;
    assert_int_equal(memindex_hash_labels((struct labels){ v, 1 }),
                     memindex_hash_labels((struct labels){ v + 4, 1 }));
    assert_int_not_equal(memindex_hash_labels((struct labels){ v, 1 }),
                         memindex_hash_labels((struct labels){ v + 1, 1 }));
    assert_int_not_equal(memindex_hash_labels((struct labels){ v, 1 }),
                         memindex_hash_labels((struct labels){ v + 2, 1 }));
    assert_int_not_equal(memindex_hash_labels((struct labels){ v, 2 }),
                         memindex_hash_labels((struct labels){ v + 3, 2 }));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(head_index_hash_lookup_finds_series_despite_collisions,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(head_series_table_doubles_when_three_quarters_are_used,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(head_series_id_page_is_freed_when_empty_unless_current,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(postings_list_stores_runs_and_splits_them_on_removal, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(label_values_and_names_are_freed_with_last_series, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(head_label_pair_cache_is_used_only_while_valid, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(head_index_selects_label_values_by_prefix, setup, teardown),
        cmocka_unit_test_setup_teardown(label_hash_depends_on_every_name_and_value, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
