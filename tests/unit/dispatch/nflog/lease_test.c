#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/nflog/lease.h"

#define KEY 7

static const mono_ms start = { 1000 };

static struct claim_message asks(const char *who, uint32_t serial)
{
    return (struct claim_message){
        .kind = CLAIM_ASK, .key = KEY, .holder = str_c(who), .serial = serial, .seen = { 100, 0 }
    };
}

static bool lend(struct claims *c, mono_ms now, const char *who, uint32_t serial)
{
    struct claim_message m = asks(who, serial);
    return claims_lend(c, now, &m, 3000);
}

static void turn_is_lent_to_one_until_it_fails_or_its_time_is_over(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    assert_true(lend(c, start, "b", 1));
    assert_true(claims_lent_until(c, KEY).ms == start.ms + 3000);
    assert_false(lend(c, start, "c", 1));
    assert_true(lend(c, start, "b", 1)); /* its yes was lost */
    claims_failed(c, start, KEY, STR("c"), 1);
    assert_false(lend(c, start, "c", 2)); /* b's turn is not over by c's failure */
    claims_failed(c, start, KEY, STR("b"), 1);
    assert_true(claims_lent_until(c, KEY).ms == 0);
    assert_true(lend(c, start, "c", 3));
    assert_false(lend(c, mono_add(start, 2999), "b", 2));
    assert_true(lend(c, mono_add(start, 3000), "b", 2));
    claims_free(c);
}

static void each_loan_that_runs_out_is_recalled_once(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    assert_false(claims_recall(c, start, KEY, 500));
    for (uint32_t i = 0; i < 2; i++) {
        const mono_ms lent = mono_add(start, 3500 * i);
        assert_true(lend(c, lent, "b", i));
        assert_false(claims_recall(c, mono_add(lent, 2999), KEY, 500));
        assert_true(claims_recall(c, mono_add(lent, 3000), KEY, 500));
        assert_false(lend(c, mono_add(lent, 3499), "c", 1));
        assert_false(claims_recall(c, mono_add(lent, 3500), KEY, 500));
    }
    claims_taken(c, start, &(struct claim_message){ .key = KEY, .holder = STR("b") });
    assert_false(claims_recall(c, mono_add(start, CLAIM_BOUND_MS), KEY, 500));
    assert_true(claims_recall(c, start, KEY, 500));
    assert_true(lend(c, start, "b", 5));
    claims_failed(c, start, KEY, STR("b"), 5);
    assert_false(claims_recall(c, mono_add(start, 3000), KEY, 500));
    claims_free(c);
}

/* Packets overtake each other. */
static void late_packets_change_nothing(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    assert_true(lend(c, start, "b", 5));
    claims_failed(c, start, KEY, STR("b"), 4); /* of the attempt before */
    assert_false(lend(c, start, "c", 1));
    claims_failed(c, start, KEY, STR("b"), 5);
    assert_false(lend(c, start, "b", 5)); /* the question, again, after its failure */
    assert_true(lend(c, start, "b", 6));
    claims_free(c);
}

static void failure_is_an_offer_for_a_while(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    assert_false(claims_offered(c, start, KEY, 7500));
    claims_failed(c, start, KEY, STR("a"), 0);
    assert_true(claims_offered(c, mono_add(start, 7499), KEY, 7500));
    assert_false(claims_offered(c, mono_add(start, 7500), KEY, 7500));
    claims_failed(c, start, KEY, STR("a"), 0);
    claims_logged(c, KEY, (struct wire_time){ 101, 0 });
    assert_false(claims_offered(c, start, KEY, 7500));
    claims_free(c);
}

static void logged_entry_ends_the_turn_of_who_did_not_know_it(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    assert_true(lend(c, start, "b", 1));
    claims_logged(c, KEY, (struct wire_time){ 100, 0 }); /* a copy that comes late */
    assert_false(lend(c, start, "c", 1));
    claims_logged(c, KEY, (struct wire_time){ 100, 1 });
    assert_true(lend(c, start, "c", 1));
    claims_free(c);
}

static void claims_are_bounded_and_forgotten(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    for (uint64_t key = 1; key <= CLAIMS_MAX + 10; key++)
        claims_failed(c, start, key, STR("a"), 0);
    assert_int_equal(claims_count(c), CLAIMS_MAX);
    assert_false(claims_offered(c, start, 10, 7500));
    assert_true(claims_offered(c, start, 11, 7500));
    claims_failed(c, mono_add(start, CLAIM_BOUND_MS), 5, STR("a"), 0);
    assert_int_equal(claims_count(c), 1);
    claims_free(c);
}

static void who_is_at_it_unasked_has_the_turn_until_any_failure_of_its_own_or_any_entry(
    void **state)
{
    (void)state;
    const struct claim_message busy = {
        .kind = CLAIM_BUSY, .key = KEY, .holder = STR("c"), .serial = 9, .wait_ms = 5000
    };
    for (int logged = 0; logged < 2; logged++) {
        struct claims *c = claims_new();
        assert_true(lend(c, start, "b", 5));
        claims_taken(c, start, &busy);
        claims_failed(c, start, KEY, STR("b"), 5);
        assert_int_equal(claims_lent_until(c, KEY).ms, start.ms + 5000);
        if (logged)
            claims_logged(c, KEY, (struct wire_time){ 1, 0 });
        else
            claims_failed(c, start, KEY, STR("c"), 0);
        assert_int_equal(claims_lent_until(c, KEY).ms, 0);
        claims_free(c);
    }
}

static void a_failure_is_remembered_with_its_question_for_a_minute_after_the_last_word(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    claims_failed(c, start, KEY, STR("b"), UINT32_MAX);
    claims_failed(c, start, KEY + 1, STR("b"), 0);
    claims_failed(c, mono_add(start, 10), KEY, STR("b"), UINT32_MAX);
    claims_failed(c, mono_add(start, CLAIM_BOUND_MS), KEY + 2, STR("b"), 0);
    assert_int_equal(claims_count(c), 2);
    assert_false(lend(c, mono_add(start, CLAIM_BOUND_MS + 9), "b", UINT32_MAX - 1));
    assert_true(lend(c, mono_add(start, CLAIM_BOUND_MS + 10), "b", UINT32_MAX));
    claims_failed(c, mono_add(start, CLAIM_BOUND_MS + 10), KEY, STR("c"), 0);
    claims_logged(c, KEY,
                  (struct wire_time){ 100, 0 }); /* b knew it; the offer is over all the same */
    assert_false(claims_offered(c, mono_add(start, CLAIM_BOUND_MS + 10), KEY, 7500));
    claims_failed(c, mono_add(start, CLAIM_BOUND_MS + 10), KEY, STR("b"), UINT32_MAX);
    assert_true(lend(c, mono_add(start, CLAIM_BOUND_MS + 10), "b", 1)); /* serials wrap */
    claims_free(c);
}

static void the_claim_that_was_touched_last_goes_last(void **state)
{
    (void)state;
    static const uint64_t touched[] = { 1, 2, 3, 4, 2, 2, 1, 4 };
    static const uint64_t going[] = { 3, 2, 1, 4 };
    struct claims *c = claims_new();
    for (size_t i = 0; i < ARRAY_LEN(touched); i++)
        claims_failed(c, mono_add(start, (int64_t)i), touched[i], STR("a"), 0);
    for (size_t i = 0; i < ARRAY_LEN(going); i++) {
        assert_true(claims_offered(c, start, going[i], INT64_MAX));
        claims_failed(c, mono_add(start, CLAIM_BOUND_MS + 4 + (int64_t)i), KEY, STR("a"), 0);
        assert_false(claims_offered(c, start, going[i], INT64_MAX));
    }
    claims_free(c);
    claims_free(NULL);
}

static void a_loan_is_no_offer_and_outlasts_a_failure_of_an_earlier_question_only(void **state)
{
    (void)state;
    struct claims *c = claims_new();
    claims_logged(c, KEY, (struct wire_time){ 100, 0 });
    assert_true(lend(c, start, "b", 5));
    assert_false(claims_offered(c, start, KEY, 7500));
    claims_failed(c, start, KEY, STR("b"), 7);
    assert_false(lend(c, start, "b", 7));
    claims_logged(c, KEY, (struct wire_time){ 100, 0 }); /* nobody has the turn: all is over */
    assert_true(lend(c, start, "b", 7));
    claims_failed(c, start, KEY, STR("b"), 7);
    claims_taken(c, start,
                 &(struct claim_message){ .key = KEY, .holder = STR("c"), .wait_ms = 10 });
    assert_false(lend(c, start, "b", 8));
    claims_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(turn_is_lent_to_one_until_it_fails_or_its_time_is_over),
        cmocka_unit_test(each_loan_that_runs_out_is_recalled_once),
        cmocka_unit_test(late_packets_change_nothing),
        cmocka_unit_test(failure_is_an_offer_for_a_while),
        cmocka_unit_test(logged_entry_ends_the_turn_of_who_did_not_know_it),
        cmocka_unit_test(claims_are_bounded_and_forgotten),
        cmocka_unit_test(
            who_is_at_it_unasked_has_the_turn_until_any_failure_of_its_own_or_any_entry),
        cmocka_unit_test(
            a_failure_is_remembered_with_its_question_for_a_minute_after_the_last_word),
        cmocka_unit_test(the_claim_that_was_touched_last_goes_last),
        cmocka_unit_test(a_loan_is_no_offer_and_outlasts_a_failure_of_an_earlier_question_only),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
