/* Tests the ranking, replacement and pruning of the broadcast queue. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buf.h"
#include "base/rng.h"
#include "gossip/queue_int.h"

#include <stdio.h>

static struct buf selected_names; /* The messages that fill() selected, each as "name/". */

/* Transmits one packet and returns the bytes used. */
static size_t fill(struct queue *q, size_t limit, size_t overhead, size_t parts, uint32_t transmits)
{
    struct queue_item *items[100];
    size_t room = limit, count = queue_select(q, &room, overhead, items, parts);
    buf_reset(&selected_names);
    for (size_t i = 0; i < count; i++) {
        buf_str(&selected_names, items[i]->bytes);
        buf_byte(&selected_names, '/');
        queue_sent(q, items[i], transmits);
    }
    return limit - room;
}
#define assert_taken(want) assert_true(str_eq(buf_view(&selected_names), STR(want)))

static void put(struct queue *q, const char *name, const char *bytes)
{
    (void)queue_put(q, str_c(name), str_c(bytes));
}

static void rank_is_fewest_transmits_then_longest_then_newest(void **state)
{
    (void)state;
    struct queue q = { 0 };
    put(&q, "", "bb");
    put(&q, "", "cc");
    put(&q, "", "aaa");
    (void)fill(&q, 100, 2, 10, 3);
    assert_taken("aaa/cc/bb/");
    put(&q, "", "d");
    (void)fill(&q, 100, 2, 10, 3);
    assert_taken("d/aaa/cc/bb/");
    queue_deinit(&q);
}

static void oversized_item_is_skipped_for_shorter_ones(void **state)
{
    (void)state;
    struct queue q = { 0 };
    put(&q, "", "aaaaaaaaaa");
    put(&q, "", "bbbb");
    put(&q, "", "cc");
    assert_int_equal(fill(&q, 10, 2, 10, 3), 10); /* 4 + 2, then 2 + 2 */
    assert_taken("bbbb/cc/");
    assert_int_equal(fill(&q, 2, 2, 10, 3), 0);
    assert_int_equal(fill(&q, 1000, 2, 1, 3), 12);
    assert_taken("aaaaaaaaaa/");
    queue_deinit(&q);
}

static void item_is_removed_at_transmit_limit(void **state)
{
    (void)state;
    struct queue q = { 0 };
    put(&q, "", "a");
    for (int i = 0; i < 3; i++) {
        (void)fill(&q, 100, 2, 10, 3);
        assert_taken("a/");
    }
    assert_int_equal(q.count, 0);
    assert_int_equal(q.bytes, 0);
    queue_deinit(&q);
}

static void message_with_same_subject_is_replaced(void **state)
{
    (void)state;
    struct queue q = { 0 };
    put(&q, "n", "old");
    put(&q, "m", "other");
    (void)fill(&q, 100, 2, 10, 9);
    put(&q, "n", "new");
    assert_int_equal(q.count, 2);
    (void)fill(&q, 100, 2, 10, 9);
    assert_taken("new/other/");
    queue_cancel(&q, STR("n"));
    assert_true(!queue_has(&q, STR("n")) && queue_has(&q, STR("m")) && q.count == 1);
    queue_deinit(&q);
}

static void pruning_drops_the_most_sent_and_shortest(void **state)
{
    (void)state;
    struct queue q = { 0 };
    put(&q, "", "sent long");
    put(&q, "", "sent");
    (void)fill(&q, 100, 2, 10, 9);
    put(&q, "", "x");
    assert_int_equal(queue_prune(&q, 2), 1);
    (void)fill(&q, 100, 2, 10, 9);
    assert_taken("x/sent long/");
    assert_int_equal(queue_prune(&q, 2), 0);
    queue_deinit(&q);
}

static void random_operations_keep_counts_consistent(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    struct queue q = { 0 };
    char name[16], bytes[64];
    memset(bytes, 'x', sizeof bytes);
    for (unsigned i = 0; i < 20000; i++) {
        switch (rng_below(&rng, 5)) {
        case 0:
        case 1:
            snprintf(name, sizeof name, "%u", (unsigned)rng_below(&rng, 50));
            (void)queue_put(&q, rng_below(&rng, 2) ? str_c(name) : STR_EMPTY,
                            str_of(bytes, 1 + rng_below(&rng, 60)));
            break;
        case 2:
            (void)fill(&q, rng_below(&rng, 500), 3, 1 + rng_below(&rng, 100), 4);
            break;
        case 3:
            if (q.count)
                queue_sent(&q, q.items[rng_below(&rng, q.count)], 4);
            break;
        default:
            (void)queue_prune(&q, 200);
        }
        size_t total = 0;
        for (size_t k = 0; k < q.count; k++) {
            const struct queue_item *it = q.items[k], *lower = q.items[k ? k - 1 : 0];
            assert_true(lower->transmits > it->transmits ||
                        (lower->transmits == it->transmits && lower->bytes.n <= it->bytes.n));
            total += it->bytes.n;
        }
        assert_int_equal(total, q.bytes);
    }
    queue_deinit(&q);
}

static void item_copies_strings_and_counts_direct_sends(void **state)
{
    (void)state;
    struct queue q = { 0 };
    struct queue_item *item = queue_put(&q, STR("n"), STR("b"));
    assert_true(str_eq(item->subject, STR("n")) && str_eq(item->bytes, STR("b")));
    queue_sent(&q, item, 2);
    assert_true(q.count == 1 && item->transmits == 1);
    queue_sent(&q, item, 2);
    assert_int_equal(q.count, 0);
    put(&q, "n", "");
    assert_int_equal(fill(&q, 2, 2, 10, 3), 0); /* Only the overhead would fit. */
    assert_int_equal(fill(&q, 3, 2, 10, 3), 2);
    queue_deinit(&q);
    assert_true(q.count == 0 && q.items == NULL);
}

static void pruning_spans_transmission_counts(void **state)
{
    (void)state;
    struct queue q = { 0 };
    put(&q, "", "sent");
    (void)fill(&q, 100, 2, 10, 9);
    put(&q, "", "old");
    put(&q, "", "new");
    assert_int_equal(queue_prune(&q, 1), 2);
    (void)fill(&q, 100, 2, 10, 9);
    assert_taken("new/");
    assert_int_equal(queue_prune(&q, 0), 1);
    queue_deinit(&q);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rank_is_fewest_transmits_then_longest_then_newest),
        cmocka_unit_test(oversized_item_is_skipped_for_shorter_ones),
        cmocka_unit_test(item_is_removed_at_transmit_limit),
        cmocka_unit_test(message_with_same_subject_is_replaced),
        cmocka_unit_test(pruning_drops_the_most_sent_and_shortest),
        cmocka_unit_test(random_operations_keep_counts_consistent),
        cmocka_unit_test(item_copies_strings_and_counts_direct_sends),
        cmocka_unit_test(pruning_spans_transmission_counts),
    };
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    buf_deinit(&selected_names);
    return failed;
}
