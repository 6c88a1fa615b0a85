/* Series that came before, by the hash of their labels. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "longterm/remote/receive/series_cache_int.h"

#define TURN_MS (30 * 60 * 1000)

/* Many share a slot, the last one too, and some half of their key. */
static struct known_key key_of(uint64_t i)
{
    return (struct known_key){ i % 2 ? ~(i / 8) << 6 | 63 : i / 8 * 7, i % 8 };
}

static series_ref find(struct known_series *k, uint64_t i, wall_ms now)
{
    struct known_item item = { .key = key_of(i), .ref = 99 };
    known_series_find(k, &item, 1, now);
    return item.ref;
}

static void learn(struct known_series *k, uint64_t i, series_ref ref, bool is_new)
{
    known_series_learn(k, &(struct known_item){ key_of(i), ref, is_new }, 1);
}

static void thousands_are_told_apart_by_both_halves_of_their_keys(void **state)
{
    enum { N = 2100 };
    struct known_series k;
    (void)state;
    known_series_init(&k);
    for (uint64_t i = 0; i < N; i++) {
        assert_int_equal(find(&k, i, 0), 0);
        learn(&k, i, i + 1, true);
    }
    for (wall_ms turn = 0; turn < 3; turn++)
        for (uint64_t i = 0; i <= N; i++)
            assert_int_equal(find(&k, i, turn * (TURN_MS + 1)), i < N ? i + 1 : 0);
    assert_int_equal(k.now.count, N);
    known_series_deinit(&k);
}

static void only_what_is_new_and_has_a_reference_is_learned(void **state)
{
    struct known_series k;
    (void)state;
    known_series_init(&k);
    learn(&k, 1, 5, true);
    learn(&k, 1, 6, true);
    learn(&k, 1, 7, false);
    learn(&k, 1, 0, true);
    assert_int_equal(k.now.count, 1);
    assert_int_equal(find(&k, 1, 0), 6);
    known_series_deinit(&k);
}

static void what_is_not_asked_for_in_a_whole_turn_is_forgotten(void **state)
{
    (void)state;
    for (wall_ms late = 0; late < 2; late++) {
        struct known_series k;
        known_series_init(&k);
        learn(&k, 1, 5, true);
        assert_int_equal(find(&k, 2, TURN_MS + 1), 0);
        assert_int_equal(find(&k, 1, 2 * TURN_MS + 1 + late), late ? 0 : 5);
        known_series_deinit(&k);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thousands_are_told_apart_by_both_halves_of_their_keys),
        cmocka_unit_test(only_what_is_new_and_has_a_reference_is_learned),
        cmocka_unit_test(what_is_not_asked_for_in_a_whole_turn_is_forgotten),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
