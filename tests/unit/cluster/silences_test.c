/* Commands about silences: planned, written, and only then in force. */
#include "unit/cluster/engine_fixture.h"

static enum silence_state state_of(struct world *w, struct str id)
{
    return silence_state_at(silence_store_get(keeper_silences(w->k), id), now(w).wall);
}

static void a_silence_is_in_force_passed_on_and_answered_at_once(void **state)
{
    (void)state;
    struct world w;
    struct buf record = { 0 };
    begin(&w);
    const struct question *q = ask_silence(&w, STR_EMPTY, 0);
    EXPECT(&w, "@0 commit(silence)");
    assert_int_equal(count(&w), 0);
    run_job(&w);
    EXPECT(&w, "@0 created; broadcast sil; ok");
    silence_record_append(&record, silence_store_get(keeper_silences(w.k), id_of(q)));
    assert_true(str_eq(buf_view(&w.said), buf_view(&record)));
    assert_true(deadline(&w) > 0); /* the dispatcher has heard of it */
    buf_deinit(&record);
    end(&w);
}

static void a_replacement_is_one_record_and_two_messages(void **state)
{
    (void)state;
    struct world w;
    struct buf record = { 0 };
    begin(&w);
    struct str old = make_silence(&w, 0);
    run(&w, 10, true);
    struct question *q = silence_of(&w, old, 0);
    q->matcher.value = STR("other");
    ask(&w, q);
    run(&w, 10, true);
    EXPECT(&w, "@10 commit(silence); expired; broadcast sil; created; broadcast sil; ok");
    silence_record_append(&record, silence_store_get(keeper_silences(w.k), id_of(q)));
    assert_true(str_eq(buf_view(&w.said), buf_view(&record)));
    memfs_crash(w.disk, NULL);
    restart(&w, 0);
    assert_int_equal(state_of(&w, old), SILENCE_EXPIRED);
    assert_int_equal(state_of(&w, id_of(q)), SILENCE_ACTIVE);
    buf_deinit(&record);
    end(&w);
}

static void what_changes_nothing_is_answered_without_the_disk(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct str id = make_silence(&w, 0);
    run(&w, 10, true);
    ask_expire(&w, id);
    run(&w, 10, true);
    EXPECT(&w, "@10 commit(silence); expired; broadcast sil; ok");
    ask_expire(&w, id);
    assert_int_equal(ask_expire(&w, STR("unknown"))->err.code, ERR_NOT_FOUND);
    assert_int_equal(ask_silence(&w, STR_EMPTY, 2 * HOUR_MS)->err.code, ERR_INVALID);
    EXPECT(&w, "@20 ok; refused: silence not found; refused: invalid silence: end time must not be "
               "before start time");
    end(&w);
}

static void changes_of_one_silence_wait_for_each_other(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct str id = make_silence(&w, 0);
    run(&w, 1, true);
    ask_expire(&w, id);
    const struct question *edit = ask_silence(&w, id, 0);
    ask_expire(&w, id);
    run(&w, 1, false);
    run(&w, 10, true);
    EXPECT(&w, "@1 commit(silence); @2 expired; broadcast sil; ok; commit(silence); created; "
               "broadcast sil; ok; ok");
    assert_false(str_eq(id_of(edit), id)); /* it was over: a new one */
    end(&w);
}

static void a_refused_command_gives_back_its_id_and_its_place_under_the_limit(void **state)
{
    (void)state;
    struct world w;
    prepare(&w);
    w.options.silences.silences_max = 2;
    start(&w);
    struct str id = make_silence(&w, 0);
    memfs_set_faults(w.disk, &(struct memfs_faults){ .fail_write_at = 1 });
    struct question *replace = silence_of(&w, id, 0);
    replace->matcher.value = STR("other");
    ask(&w, replace);
    assert_int_equal(ask_silence(&w, STR_EMPTY, 0)->err.code, ERR_LIMIT);
    const struct question *edit = ask_silence(&w, id, 0);
    run(&w, 0, true);
    assert_true(!replace->ask.ok && edit->ask.ok);
    assert_true(str_eq(id_of(edit), id));
    make_silence(&w, 0);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_silence_is_in_force_passed_on_and_answered_at_once),
        cmocka_unit_test(a_replacement_is_one_record_and_two_messages),
        cmocka_unit_test(what_changes_nothing_is_answered_without_the_disk),
        cmocka_unit_test(changes_of_one_silence_wait_for_each_other),
        cmocka_unit_test(a_refused_command_gives_back_its_id_and_its_place_under_the_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
