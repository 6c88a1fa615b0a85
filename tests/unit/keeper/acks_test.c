/* Acknowledgements last as long as anything fires that they mute. */
#include "world.h"

#include "keeper/acks.h"

static struct question *ack_of(struct world *w, int64_t starts_ms)
{
    static const struct label until = { STR_INIT("until"), STR_INIT("resolved") };
    struct question *q = silence_of(w, STR_EMPTY, starts_ms);
    q->spec.annotations = (struct labels){ &until, 1 };
    q->spec.ends_at = wall_at(w->now_ms + KEEPER_ACK_MS);
    return q;
}

static void make(struct world *w, struct question *q)
{
    ask(w, q);
    run(w, 10, true);
    assert_true(q->ask.ok);
}

static void put(struct world *w, const char *instance, int64_t ends_ms)
{
    put_alert(w, instance, ends_ms);
    run(w, 10, true);
}

/* "p" for each that is to be prolonged, "e" for each that is to end. */
static const char *due(struct world *w, size_t max, size_t acks_wanted)
{
    struct keeper_ack_due v[4];
    size_t acks = 99, n = keeper_acks_due(w->k, now(w).wall, v, max, &acks);
    char *text = arena_alloc(&w->arena, n + 1);
    assert_int_equal(acks, acks_wanted);
    for (size_t i = 0; i < n; i++) {
        text[i] = v[i].end ? 'e' : 'p';
        silence_release(v[i].silence);
    }
    text[n] = 0;
    return text;
}

static void an_acknowledgement_lasts_as_long_as_anything_it_mutes_fires(void **state)
{
    (void)state;
    /* Found by the index, by the second matcher, or by a walk; each is for the instances one and two. */
    struct matcher exact = { .op = MATCH_EQ, .name = STR("a"), .value = STR("b") };
    struct matcher but = { .op = MATCH_NE, .name = STR("instance"), .value = STR("other") };
    struct matcher absent = { .op = MATCH_EQ, .name = STR("c"), .value = STR_EMPTY };
    struct matcher one = { .op = MATCH_EQ, .name = STR("instance"), .value = STR("one") }, two = one;
    two.value = STR("two");
    const struct matchers forms[][2] = {
        { { (struct matcher[]){ exact, but }, 2 } },
        { { (struct matcher[]){ but, exact }, 2 } },
        { { (struct matcher[]){ absent, but }, 2 } },
        { { &one, 1 }, { &two, 1 } },
    };
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        struct world w;
        begin(&w);
        make_silence(&w, 0); /* nobody looks after this one */
        struct question *q = ack_of(&w, 0);
        q->spec.sets = forms[i];
        q->spec.sets_count = forms[i][1].n ? 2 : 1;
        make(&w, q);
        assert_string_equal(due(&w, 4, 1), "");
        put(&w, "one", HOUR_MS);
        put(&w, "other", HOUR_MS);
        put(&w, "two", HOUR_MS);
        run(&w, KEEPER_ACK_MS - KEEPER_ACK_DUE_MS - w.now_ms, true);
        assert_string_equal(due(&w, 4, 1), "");
        run(&w, 1, true);
        assert_string_equal(due(&w, 4, 1), "p");
        put(&w, "two", 0);
        assert_string_equal(due(&w, 4, 1), "p");
        put(&w, "two", HOUR_MS);
        put(&w, "one", 0);
        assert_string_equal(due(&w, 4, 1), "p");
        put(&w, "two", 0);
        assert_string_equal(due(&w, 4, 1), "e");
        end(&w);
    }
}

static void an_end_from_before_both_the_start_and_the_acknowledgement_does_not_end_it(void **state)
{
    (void)state;
    static const struct {
        int64_t made_ms, opened_ms, ended_ms;
        const char *due;
    } cases[] = { { 100, 200, 99, "" }, { 100, 200, 100, "e" }, { 200, 100, 99, "" }, { 200, 100, 100, "e" } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world w;
        begin(&w);
        make(&w, ack_of(&w, cases[i].made_ms));
        restart(&w, cases[i].opened_ms - w.now_ms);
        run(&w, 1000, true);
        put(&w, "one", cases[i].ended_ms - w.now_ms);
        assert_string_equal(due(&w, 4, 1), cases[i].due);
        end(&w);
    }
}

static void only_active_ones_count_and_none_is_due_before_the_peers_are_heard(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    configure(&w, 2);
    make(&w, ack_of(&w, 60000));
    for (int i = 0; i < 3; i++)
        make(&w, ack_of(&w, 0));
    put(&w, "one", 0);
    assert_string_equal(due(&w, 4, 3), "eee");
    assert_string_equal(due(&w, 2, 3), "ee");
    feed(&w, (struct dispatch_event){ .kind = DISPATCH_PAUSED });
    assert_string_equal(due(&w, 4, 3), "");
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_acknowledgement_lasts_as_long_as_anything_it_mutes_fires),
        cmocka_unit_test(an_end_from_before_both_the_start_and_the_acknowledgement_does_not_end_it),
        cmocka_unit_test(only_active_ones_count_and_none_is_due_before_the_peers_are_heard),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
