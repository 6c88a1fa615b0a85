#include "server/alertmanager/peer_status.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { HOUR_MS = 3600000 };

struct world {
    struct node_cards *cards;
    struct arena arena;
    struct api_peer peers[3];
    struct api_cluster members;
    mono_ms now;
    bool agreed; /* in the cards that are heard */
};

static void begin(struct world *w)
{
    *w = (struct world){
        .cards = node_cards_new(HOUR_MS),
        .now = { 1000 },
        .peers = { { STR("a"), STR("1:1") }, { STR("b"), STR("2:2") }, { STR("c"), STR("3:3") } }
    };
    arena_init(&w->arena, ARENA_NO_LIMIT);
    w->members = (struct api_cluster){ .name = STR("a"), .peers = w->peers, .peers_count = 3 };
}

static void end(struct world *w)
{
    node_cards_free(w->cards);
    arena_deinit(&w->arena);
}

static void hear(struct world *w, struct str name, struct str address, wall_ms clock, bool leaving)
{
    struct buf card = { 0 };
    const struct api_node n = { .name = name,
                                .address = address,
                                .version = STR("1"),
                                .config = 7,
                                .silences = 8,
                                .silences_count = 9,
                                .alerts_count = 10 };
    node_card_write(&card, &n, clock, w->agreed, leaving);
    node_cards_hear(w->cards, w->now, 50000, STR("a"), buf_view(&card));
    buf_deinit(&card);
}

static struct api_ask list(struct world *w)
{
    const struct api_node self = { .name = STR("a"), .self = true, .tocsin = true };
    struct api_ask q = { 0 };
    node_cards_list(w->cards, &w->arena, w->now, &w->members, &self, &q);
    return q;
}

static void each_member_is_listed_with_what_it_told(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    hear(&w, STR("b"), STR("2:2"), 52000, false);
    w.now.ms += 300;
    const struct api_ask q = list(&w);
    assert_int_equal(q.nodes_count, 3);
    assert_true(q.nodes[0].self && q.nodes[0].here && str_eq(q.nodes[0].address, STR("1:1")));
    const struct api_node *b = &q.nodes[1];
    assert_true(b->tocsin && b->here && b->config == 7 && b->silences == 8 &&
                b->silences_count == 9 && b->alerts_count == 10);
    assert_int_equal(b->clock_ms, 2000);
    assert_int_equal(b->heard_ms, 300);
    assert_true(q.nodes[2].here && !q.nodes[2].tocsin); /* an Alertmanager */
    end(&w);
}

static void who_falls_silent_is_missed_unless_it_said_good_bye(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    hear(&w, STR("b"), STR("2:2"), 50000, false);
    hear(&w, STR("c"), STR("3:3"), 50000, false);
    w.members.peers_count = 1;
    assert_int_equal(list(&w).nodes_count, 3);
    assert_false(list(&w).nodes[1].here);
    hear(&w, STR("c"), STR("3:3"), 50000, true);
    assert_int_equal(list(&w).nodes_count, 2);
    w.now.ms += HOUR_MS + 1;
    assert_int_equal(list(&w).nodes_count, 1);
    end(&w);
}

static void time_is_what_most_clocks_say(void **state)
{
    struct world w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    assert_false(
        node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero)); /* nobody to compare with */
    hear(&w, STR("b"), STR("2:2"), 650000, false);
    assert_false(
        node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero)); /* one says this, one that */
    hear(&w, STR("c"), STR("3:3"), 650100, false);
    assert_true(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    assert_in_range(at_zero + w.now.ms, 650000, 650100);
    w.now.ms +=
        30000; /* cards that lay about together are no jump; one that comes later and agrees with them is */
    hear(&w, STR("b"), STR("2:2"), 660000, false);
    w.now.ms += 4999;
    hear(&w, STR("b"), STR("2:2"), 665000, false);
    assert_true(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    w.now.ms += 1;
    hear(&w, STR("b"), STR("2:2"), 665000, false);
    assert_false(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    w.now.ms += 61000; /* who is silent has no say */
    assert_false(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    end(&w);
}

static void one_who_remembers_what_most_said_tells_it(void **state)
{
    struct world w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    hear(&w, STR("b"), STR("2:2"), 90000, false);
    assert_false(node_cards_agreed_clock(w.cards, w.now, &at_zero));
    w.agreed = true;
    hear(&w, STR("b"), STR("2:2"), 70000, false); /* not of the clock that it is believed to have */
    assert_false(node_cards_agreed_clock(w.cards, w.now, &at_zero));
    hear(&w, STR("b"), STR("2:2"), 90000, false);
    assert_true(node_cards_agreed_clock(w.cards, w.now, &at_zero));
    assert_int_equal(at_zero + w.now.ms, 90000);
    w.now.ms += 61000;
    assert_false(node_cards_agreed_clock(w.cards, w.now, &at_zero));
    end(&w);
}

static void no_clock_counts_twice(void **state)
{
    struct world w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    hear(&w, STR("b"), STR("2:2"), 90000, false);
    hear(&w, STR("a"), STR("1:1"), 50000, false);
    assert_false(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    hear(&w, STR("b again"), STR("2:2"), 90000, false);
    assert_false(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    hear(&w, STR("c"), STR("3:3"), 90000, false);
    assert_true(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    end(&w);
}

static void who_comes_back_under_another_name_is_not_missed_under_the_old_one(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    hear(&w, STR("old"), STR("3:3"), 50000, false);
    const struct api_ask q = list(&w);
    assert_int_equal(q.nodes_count, 3);
    assert_true(str_eq(q.nodes[2].name, STR("c")));
    end(&w);
}

static void alone_it_lists_itself(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    w.members = (struct api_cluster){ .status = STR("disabled") };
    assert_int_equal(list(&w).nodes_count, 1);
    assert_true(list(&w).nodes[0].here);
    end(&w);
}

static void cards_are_bounded_and_the_longest_silent_goes(void **state)
{
    struct world w;
    (void)state;
    begin(&w);
    for (int i = 0; i < NODE_CARDS_MAX + 5; i++) {
        char name[16] = { 'n', (char)('0' + i / 1000), (char)('0' + i / 100 % 10),
                          (char)('0' + i / 10 % 10), (char)('0' + i % 10) };
        w.now.ms++;
        hear(&w, str_c(name), STR_EMPTY, 50000, false);
    }
    const struct api_ask q = list(&w);
    assert_int_equal(q.nodes_count, NODE_CARDS_MAX + 3);
    assert_true(str_eq(q.nodes[3].name, STR("n0005")));
    end(&w);
}

static void first_cards_that_are_read_after_a_pause_tell_no_other_time(void **state)
{
    struct world w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    node_cards_paused(w.cards, w.now);
    w.now.ms += 4999;
    for (int late = 0; late < 2; late++, w.now.ms++) {
        hear(&w, STR("b"), STR("2:2"), 10000, false);
        hear(&w, STR("c"), STR("3:3"), 10000, false);
        assert_int_equal(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero), late);
    }
    end(&w);
}

static void an_impossible_clock_has_no_say(void **state)
{
    static const wall_ms clocks[] = { -1, INT64_MIN, INT64_MAX };
    struct world w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    for (size_t i = 0; i < ARRAY_LEN(clocks); i++) {
        hear(&w, STR("b"), STR("2:2"), clocks[i], false);
        hear(&w, STR("c"), STR("3:3"), clocks[i], false);
        assert_false(node_cards_clock(w.cards, w.now, 50000, 5000, &at_zero));
    }
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_member_is_listed_with_what_it_told),
        cmocka_unit_test(who_falls_silent_is_missed_unless_it_said_good_bye),
        cmocka_unit_test(time_is_what_most_clocks_say),
        cmocka_unit_test(first_cards_that_are_read_after_a_pause_tell_no_other_time),
        cmocka_unit_test(one_who_remembers_what_most_said_tells_it),
        cmocka_unit_test(no_clock_counts_twice),
        cmocka_unit_test(an_impossible_clock_has_no_say),
        cmocka_unit_test(who_comes_back_under_another_name_is_not_missed_under_the_old_one),
        cmocka_unit_test(alone_it_lists_itself),
        cmocka_unit_test(cards_are_bounded_and_the_longest_silent_goes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
