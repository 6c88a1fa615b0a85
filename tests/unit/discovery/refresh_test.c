/* The bounds of a look, and what it keeps, with a kind that does what the test says. */
#include "discovery/refresh.h"
#include "unit/discovery/mechanism_fixture.h"

struct config {
    struct kind_config common;
};
static const struct bind fields[] = { KIND_REFRESH(struct config, "1m") };
static struct discovery_kind kind = { KIND_BIND("test", struct config, fields, "test", NULL),
                                      .name = "test" };

static size_t asks_wanted;
static struct err seen;

static void begin(struct hand *h, enum refresh_next (*step)(struct refresh *r, struct err *err),
                  size_t asks)
{
    kind.refresh = step;
    asks_wanted = asks;
    seen = (struct err){ 0 };
    hand_begin(h, &kind, "{}");
    hand_start(h);
}

static size_t count(const struct ask *a)
{
    return a ? 1 + count(a->next) : 0;
}

/* A round without requests, one with them, and the end. */
static enum refresh_next ask_many(struct refresh *r, struct err *err)
{
    struct str body;
    (void)err;
    for (size_t i = 0; r->round == 1 && i < asks_wanted; i++)
        refresh_getf(r, "/%zu/", i);
    for (size_t i = 0; r->round == 2 && i < r->answers_count; i++)
        assert_true(refresh_body(r, i, &body, &seen) || i == 1);
    return r->round < 2 ? REFRESH_ASK : REFRESH_DONE;
}

static void sixteen_requests_are_under_way_at_once_in_their_order(void **state)
{
    struct hand h;
    (void)state;
    begin(&h, ask_many, 19);
    assert_int_equal(count(h.m->asks), 16);
    hand_reply(&h, "/3/", "");
    assert_int_equal(count(h.m->asks), 16);
    assert_true(str_eq(h.m->asks->url, STR("/16/")));
    struct ask *flying = hand_take(&h, "/0/");
    mechanism_stop(h.m);
    assert_true(!h.m->asks && h.m->dropped == flying && !flying->next);
    h.m->type = &(struct mechanism_type){ 0 }; /* it has stopped */
    hand_end(&h);
}

static void a_look_that_needs_too_many_requests_fails(void **state)
{
    (void)state;
    for (size_t more = 0; more < 2; more++) {
        struct hand h;
        begin(&h, ask_many, REFRESH_ASKS_MAX + more);
        const struct str labels[] = { STR("job"), STR("test") };
        assert_int_equal(count(h.m->asks), more ? 0 : 16);
        assert_int_equal(counter_get(metric_vec_counter(h.world.stats->refresh_failures, labels)),
                         more);
        hand_end(&h);
    }
}

/* The bytes are never looked at. */
static void answer_with(struct hand *h, const char *part, size_t bytes)
{
    struct ask *a = hand_take(h, part);
    a->answer = (struct answer){ .arrived = true, .status = 200 };
    buf_byte(&a->answer.body, 'x');
    a->answer.body.n = bytes;
    h->m->type->answer(hand_enter(h), a);
}

static void the_answers_of_one_look_are_bounded_together(void **state)
{
    struct hand h;
    (void)state;
    begin(&h, ask_many, 2);
    for (size_t look = 0; look < 3; look++) {
        answer_with(&h, "/0/", REFRESH_BYTES_MAX - 1);
        answer_with(&h, "/1/", look < 2 ? 1 : 2);
        assert_string_equal(seen.text, look < 2 ? "" : "the answers hold more than 256 MiB");
        hand_wake(&h);
    }
    hand_end(&h);
}

static enum refresh_next keep_many(struct refresh *r, struct err *err)
{
    (void)err;
    for (size_t i = 0; i <= REFRESH_KEPT_MAX; i++)
        refresh_keep(r, arena_printf(r->arena, "%zu", i), STR("first"));
    refresh_keep(r, STR("0"), STR("second"));
    assert_true(str_eq(refresh_kept(r, STR("0")), STR("second")));
    for (size_t i = 1; i <= REFRESH_KEPT_MAX; i++)
        assert_int_equal(refresh_kept(r, arena_printf(r->arena, "%zu", i)).n,
                         i == REFRESH_KEPT_MAX - 1 ? 0 : 5);
    return REFRESH_DONE;
}

static void of_too_many_texts_the_last_gives_way(void **state)
{
    struct hand h;
    (void)state;
    begin(&h, keep_many, 0);
    assert_true(h.m->received);
    hand_end(&h);
}

static enum refresh_next find_too_much(struct refresh *r, struct err *err)
{
    (void)err;
    label_put(refresh_target(r), "a", str_of("", DRAFT_BYTES_MAX));
    return REFRESH_DONE;
}

static void a_look_that_finds_too_much_fails(void **state)
{
    struct hand h;
    (void)state;
    begin(&h, find_too_much, 0);
    assert_true(!h.m->received && h.m->groups.count == 0 && h.m->wake.ms == 61000);
    hand_end(&h);
}

static void nothing_may_be_freed(void **state)
{
    (void)state;
    ask_free(NULL);
    mechanism_free(NULL);
    discovery_stats_free(NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sixteen_requests_are_under_way_at_once_in_their_order),
        cmocka_unit_test(a_look_that_needs_too_many_requests_fails),
        cmocka_unit_test(the_answers_of_one_look_are_bounded_together),
        cmocka_unit_test(of_too_many_texts_the_last_gives_way),
        cmocka_unit_test(a_look_that_finds_too_much_fails),
        cmocka_unit_test(nothing_may_be_freed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
