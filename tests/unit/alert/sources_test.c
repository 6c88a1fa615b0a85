#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/store.h"

enum { A = 1, B = 2, NOBODY = 0 };

static struct wire_time at(int64_t s)
{
    return (struct wire_time){ 1000000 + s, 0 };
}

static const struct label name = { STR_INIT("alertname"), STR_INIT("X") };

/* The source says at `now` that the alert lasts until `ends`. */
static enum alert_state say(struct alert_store *st, uint64_t source, int64_t now, int64_t ends)
{
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .starts_at = at(0),
                                     .ends_at = at(ends),
                                     .updated_at = at(now),
                                     .source = source };
    struct alert_slot *s;
    (void)alert_store_put(st, at(now), &spec, &s);
    return alert_slot_state(s, at(now));
}

static struct alert_store *new_store(void)
{
    const struct alert_store_options o = { 0 };
    return alert_store_new(&o);
}

static void one_source_ends_its_alert(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    assert_int_equal(say(st, A, 1, 240), ALERT_FIRING);
    assert_int_equal(say(st, A, 10, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void an_alert_ends_when_nobody_says_any_more_that_it_fires(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)say(st, A, 1, 240);
    (void)say(st, B, 2, 240);
    assert_int_equal(say(st, A, 10, 9), ALERT_FIRING);
    assert_int_equal(say(st, A, 70, 9), ALERT_FIRING);
    assert_int_equal(say(st, B, 80, 79), ALERT_RESOLVED);
    alert_store_free(st);
}

static void who_falls_silent_has_its_say_until_the_end_it_gave(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)say(st, A, 1, 240);
    (void)say(st, B, 2, 100);
    assert_int_equal(say(st, A, 10, 9), ALERT_FIRING);
    assert_int_equal(
        alert_slot_state(alert_store_get(st, labels_fingerprint((struct labels){ &name, 1 })),
                         at(101)),
        ALERT_RESOLVED);
    assert_int_equal(say(st, A, 130, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void the_last_word_wins_if_it_is_nobodys_in_particular(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)say(st, A, 1, 240);
    (void)say(st, B, 2, 240);
    assert_int_equal(say(st, NOBODY, 10, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void a_dead_source_has_no_say(void **state)
{
    struct alert_store *st = new_store();
    uint32_t cursor = 0;
    (void)state;
    (void)say(st, A, 1, 240);
    (void)say(st, B, 2, 240);
    (void)say(st, A, 10, 9);
    assert_non_null(alert_store_silence(st, at(20), B, &cursor));
    alert_store_free(st);
}

static void a_peer_that_has_not_heard_does_not_end_it(void **state)
{
    struct alert_store *st = new_store();
    struct alert_slot *s;
    const struct alert_spec ended = {
        .labels = { &name, 1 }, .starts_at = at(0), .ends_at = at(9), .updated_at = at(10)
    };
    (void)state;
    (void)say(st, A, 1, 240);
    assert_int_equal(alert_store_merge(st, at(10), &ended, &s), ALERT_OLDER);
    (void)say(st, A, 11, 10);
    assert_int_equal(alert_slot_state(s, at(12)), ALERT_RESOLVED);
    alert_store_free(st);
}

/* Each of two nodes ends the alert before it has heard of the other's end. */
static void ends_that_cross_on_the_way_end_it(void **state)
{
    struct alert_store *st = new_store();
    (void)state;
    (void)say(st, A, 1, 240);
    struct alert_voice voice = { alert_store_voice_news(st)->v[0].fp, B, wire_time_to_ms(at(240)) };
    assert_false(alert_store_hear(st, at(2), &voice));
    assert_int_equal(say(st, A, 10, 9), ALERT_FIRING);
    voice.ends_at = wire_time_to_ms(at(10));
    assert_true(alert_store_hear(st, at(11), &voice));
    alert_store_free(st);
}

static void peers_hear_of_beginnings_ends_and_of_what_lasts(void **state)
{
    struct alert_store *st = new_store();
    struct alert_voice_news *news = alert_store_voice_news(st);
    (void)state;
    for (int64_t t = 0; t <= 600; t += 60)
        (void)say(st, A, t, t + 240);
    assert_in_range(news->n, 4, 6);
    size_t before = news->n;
    (void)say(st, A, 610, 609);
    (void)say(st, A, 670, 609);
    assert_int_equal(news->n, before + 1);
    alert_store_free(st);
}

/* With the defaults a rule speaks every second minute, a little late, and for four. */
static void peers_hear_that_a_voice_lasts_well_before_it_runs_out(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    for (int64_t t = 0; t <= 600; t += 120)
        (void)say(st, A, t + (t == 0), t + 240);
    assert_int_equal(alert_store_voice_news(st)->n, 6);
    alert_store_free(st);
}

static bool peer_hears(struct alert_store *st, uint64_t source, int64_t now, int64_t ends)
{
    return alert_store_hear(st, at(now),
                            &(struct alert_voice){ labels_fingerprint((struct labels){ &name, 1 }),
                                                   source, wire_time_to_ms(at(ends)) });
}

static void a_voice_is_told_again_when_a_third_of_what_peers_know_is_over(void **state)
{
    (void)state;
    static const struct {
        int64_t now, ends;
        bool told;
    } words[] = { { 0, 100, true }, { 33, 133, false }, { 34, 134, true },
                  { 60, 60, true }, { 61, 60, false },  { 62, 70, true } };
    struct alert_store *st = new_store();
    struct alert_voice_news *news = alert_store_voice_news(st);
    for (size_t i = 0; i < ARRAY_LEN(words); i++, news->n = 0) {
        (void)say(st, A, words[i].now, words[i].ends);
        assert_int_equal(news->n, words[i].told);
        if (news->n) /* a millisecond more, so that it does not end before its alert */
            assert_int_equal(news->v[0].ends_at,
                             wire_time_to_ms(at(words[i].ends)) + (words[i].ends > words[i].now));
    }
    assert_false(peer_hears(st, A, 63, 500));
    (void)say(st, A, 69, 169); /* they know of more already */
    assert_int_equal(news->n, 0);
    alert_store_free(st);
}

static void an_outvoiced_alert_lasts_as_long_as_the_longest_voice(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    (void)say(st, A, 1, 900);
    assert_false(peer_hears(st, B, 2, 100) || peer_hears(st, 3, 2, 200) ||
                 peer_hears(st, 4, 2, 150) || peer_hears(st, NOBODY, 2, 999));
    assert_int_equal(say(st, NOBODY, 3, 900), ALERT_FIRING); /* silences nobody */
    assert_int_equal(say(st, A, 10, 10), ALERT_FIRING);
    assert_int_equal(wire_time_cmp(alert_store_at(st, 0)->ends_at, at(200)), 0);
    assert_null(alert_store_silence(st, at(20), 3, &(uint32_t){ 0 }));
    assert_false(peer_hears(st, 4, 20, 20));
    assert_null(alert_store_silence(st, at(100), B, &(uint32_t){ 0 })); /* it had ended by itself */
    assert_true(peer_hears(st, 4, 101, 101));
    assert_false(peer_hears(st, 4, 200, 200)); /* so has the alert */
    alert_store_free(st);
}

/* The last node whose rule says that it fires dies at 50. */
static void
a_death_ends_an_alert_only_by_an_end_that_was_said_of_this_time_and_since_the_last_pause(
    void **state)
{
    (void)state;
    static const struct {
        int64_t heard, ends, began, woke;
        bool is_over;
    } rows[] = { { 30, 30, 10, 0, true },  { 30, 40, 10, 0, false },  { 30, 30, 35, 0, false },
                 { 30, 30, 10, 27, true }, { 30, 30, 10, 29, false }, { 30, 30, 10, 45, false } };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct alert_store *st = new_store();
        struct alert_slot *s;
        const struct alert_spec theirs = { .labels = { &name, 1 },
                                           .starts_at = at(rows[i].began),
                                           .ends_at = at(900),
                                           .updated_at = at(48) };
        (void)say(st, A, rows[i].heard, rows[i].ends);
        if (rows[i].woke)
            alert_store_doubt_voices(st, at(rows[i].woke));
        assert_int_equal(alert_store_merge(st, at(48), &theirs, &s), ALERT_CHANGED);
        assert_false(peer_hears(st, B, 48, 900));
        assert_int_equal(alert_store_silence(st, at(50), B, &(uint32_t){ 0 }) != NULL,
                         rows[i].is_over);
        alert_store_free(st);
    }
}

static enum alert_change say_pending(struct alert_store *st, int64_t now, int64_t ends)
{
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .starts_at = at(now),
                                     .ends_at = at(ends),
                                     .updated_at = at(now),
                                     .pending = true,
                                     .source = A };
    struct alert_slot *s;
    return alert_store_put(st, at(now), &spec, &s);
}

static enum alert_change withdraw(struct alert_store *st, int64_t now)
{
    const struct alert_spec spec = { .labels = { &name, 1 },
                                     .starts_at = at(now),
                                     .ends_at = at(now),
                                     .updated_at = at(now),
                                     .pending = true,
                                     .withdrawn = true,
                                     .source = A };
    struct alert_slot *s;
    return alert_store_put(st, at(now), &spec, &s);
}

static void the_end_of_what_is_pending_ends_an_alert_that_nobody_else_says_and_makes_none(
    void **state)
{
    (void)state;
    for (int other = 0; other < 2; other++) {
        struct alert_store *st = new_store();
        assert_int_equal(say_pending(st, 1, 1), ALERT_OLDER);
        assert_int_equal(alert_store_count(st), 0);
        (void)say(st, other ? B : NOBODY, 2, 200);
        (void)say_pending(st, 50, 290);
        (void)withdraw(st, 55);
        assert_int_equal(say_pending(st, 60, 60), other ? ALERT_RESENT : ALERT_CHANGED);
        assert_int_equal(alert_slot_state(alert_store_at(st, 0), at(60)),
                         other ? ALERT_FIRING : ALERT_RESOLVED);
        assert_int_equal(peer_hears(st, B, 70, 70), other);
        alert_store_free(st);
    }
}

static void what_is_pending_keeps_an_alert_going_and_starts_none_and_its_withdrawal_is_no_end(
    void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    assert_int_equal(say_pending(st, 1, 240), ALERT_OLDER);
    assert_int_equal(alert_store_count(st), 0);
    (void)say(st, NOBODY, 2, 100);
    const struct alert_slot *s = alert_store_at(st, 0);
    assert_int_equal(say_pending(st, 50, 290), ALERT_RESENT); /* with the start that it had */
    assert_int_equal(withdraw(st, 60), ALERT_OLDER);
    assert_int_equal(wire_time_cmp(s->ends_at, at(290)), 0);
    const struct alert_voice_news *news = alert_store_voice_news(st);
    assert_true(news->n == 2 && news->v[1].ends_at == wire_time_to_ms(at(60)));
    assert_false(peer_hears(st, B, 70, 70)); /* nobody here has said that it ended */
    assert_int_equal(say_pending(st, 290, 530), ALERT_OLDER);
    assert_int_equal(alert_slot_state(s, at(290)), ALERT_RESOLVED);
    assert_int_equal(alert_store_restored(st, at(100), at(300)), 1);
    assert_int_equal(say_pending(st, 301, 540), ALERT_OLDER);
    alert_store_free(st);
}

static void ends_that_only_peers_heard_are_theirs_to_tell_and_their_end_ends_all_voices(
    void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    (void)say(st, NOBODY, 1, 900);
    assert_false(peer_hears(st, A, 2, 900) || peer_hears(st, A, 3, 3) || peer_hears(st, B, 4, 900));
    assert_int_equal(
        alert_store_merge_times(st, at(5), alert_store_at(st, 0)->fp, at(5), at(5), &s),
        ALERT_CHANGED);
    (void)say(st, A, 6, 900);
    assert_int_equal(alert_store_merge_times(st, at(7), s->fp, at(7), at(7), &s), ALERT_OLDER);
    assert_int_equal(alert_store_merge_times(st, at(7), s->fp, at(800), at(7), &s), ALERT_RESENT);
    assert_int_equal(say(st, A, 8, 8), ALERT_RESOLVED);
    alert_store_free(st);
}

static void a_65th_source_is_heard_only_in_place_of_one_that_has_ended(void **state)
{
    (void)state;
    for (int64_t now = 99; now <= 100; now++) {
        struct alert_store *st = new_store();
        (void)say(st, A, 1, 900);
        for (uint64_t source = 2; source <= 64; source++)
            assert_false(peer_hears(st, source, 2, source == 30 ? 100 : 200));
        assert_false(peer_hears(st, 65, now, 500));
        assert_int_equal(say(st, A, 110, 110), ALERT_FIRING);
        assert_int_equal(alert_store_at(st, 0)->ends_at.s, at(now == 100 ? 500 : 200).s);
        alert_store_free(st);
    }
}

static void what_was_heard_until_a_pause_ended_does_not_contradict_a_peer(void **state)
{
    (void)state;
    for (int64_t heard = 10; heard <= 11; heard++) {
        struct alert_store *st = new_store();
        struct alert_slot *s = NULL;
        (void)say(st, A, heard, 900);
        alert_store_doubt_voices(st, at(10));
        assert_int_equal(
            alert_store_merge_times(st, at(20), alert_store_at(st, 0)->fp, at(20), at(20), &s),
            heard == 10 ? ALERT_CHANGED : ALERT_OLDER);
        alert_store_free(st);
    }
}

static void an_end_that_another_voice_gave_is_no_timeout_and_brings_nothing_back(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    const struct alert_spec guessed = { .labels = { &name, 1 },
                                        .ends_at = at(300),
                                        .updated_at = at(1),
                                        .timeout = true,
                                        .source = A };
    (void)alert_store_put(st, at(1), &guessed, &s);
    assert_false(peer_hears(st, B, 2, 100));
    const struct alert_spec ended = {
        .labels = { &name, 1 }, .ends_at = at(9), .updated_at = at(10), .source = A
    };
    assert_int_equal(alert_store_put(st, at(10), &ended, &s), ALERT_RESENT);
    assert_false(s->timeout);
    assert_false(peer_hears(st, B, 101, 900)); /* too late: it ran out */
    assert_int_equal(say(st, A, 102, 9), ALERT_RESOLVED);
    alert_store_free(st);
}

static void a_dead_source_ends_only_what_it_alone_kept_firing(void **state)
{
    (void)state;
    static const struct {
        int64_t other_ends, dies;
        uint64_t dead;
        bool ends;
    } cases[] = { { 20, 20, B, true },
                  { 21, 20, B, false },
                  { 20, 20, 9, false },
                  { 20, 239, B, true },
                  { 20, 240, B, false } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct alert_store *st = new_store();
        (void)say(st, A, 1, 900);
        assert_false(peer_hears(st, B, 2, 240) || peer_hears(st, 3, 2, cases[i].other_ends));
        (void)say(st, A, 10, 10);
        (void)say(st, NOBODY, 11, 900);
        assert_int_equal(
            alert_store_silence(st, at(cases[i].dies), cases[i].dead, &(uint32_t){ 0 }) != NULL,
            cases[i].ends);
        assert_null(alert_store_silence(st, at(cases[i].dies), cases[i].dead,
                                        &(uint32_t){ 0 })); /* it is forgotten */
        alert_store_free(st);
    }
}

static void a_source_beyond_the_64th_is_no_news(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    for (uint64_t source = 1; source <= 65; source++)
        (void)say(st, source, 1, 900);
    assert_int_equal(alert_store_voice_news(st)->n, 64);
    (void)say(st, 1, 10, 10);
    (void)say(st, 65, 10, 900); /* in its place, and new to the peers */
    assert_int_equal(alert_store_voice_news(st)->n, 66);
    (void)say(st, 65, 11, 900);
    assert_int_equal(alert_store_voice_news(st)->n, 66);
    alert_store_free(st);
}

static void a_peers_end_ends_the_voices_that_were_heard_first_and_last(void **state)
{
    (void)state;
    struct alert_store *st = new_store();
    struct alert_slot *s;
    (void)say(st, NOBODY, 1, 900);
    assert_false(peer_hears(st, A, 2, 900) || peer_hears(st, B, 2, 900));
    assert_int_equal(
        alert_store_merge_times(st, at(5), alert_store_at(st, 0)->fp, at(5), at(5), &s),
        ALERT_CHANGED);
    (void)say(st, 3, 6, 900);
    assert_int_equal(say(st, 3, 8, 8), ALERT_RESOLVED);
    alert_store_free(st);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_source_ends_its_alert),
        cmocka_unit_test(an_alert_ends_when_nobody_says_any_more_that_it_fires),
        cmocka_unit_test(who_falls_silent_has_its_say_until_the_end_it_gave),
        cmocka_unit_test(the_last_word_wins_if_it_is_nobodys_in_particular),
        cmocka_unit_test(a_dead_source_has_no_say),
        cmocka_unit_test(a_peer_that_has_not_heard_does_not_end_it),
        cmocka_unit_test(ends_that_cross_on_the_way_end_it),
        cmocka_unit_test(peers_hear_of_beginnings_ends_and_of_what_lasts),
        cmocka_unit_test(peers_hear_that_a_voice_lasts_well_before_it_runs_out),
        cmocka_unit_test(a_voice_is_told_again_when_a_third_of_what_peers_know_is_over),
        cmocka_unit_test(an_outvoiced_alert_lasts_as_long_as_the_longest_voice),
        cmocka_unit_test(
            a_death_ends_an_alert_only_by_an_end_that_was_said_of_this_time_and_since_the_last_pause),
        cmocka_unit_test(
            the_end_of_what_is_pending_ends_an_alert_that_nobody_else_says_and_makes_none),
        cmocka_unit_test(
            what_is_pending_keeps_an_alert_going_and_starts_none_and_its_withdrawal_is_no_end),
        cmocka_unit_test(
            ends_that_only_peers_heard_are_theirs_to_tell_and_their_end_ends_all_voices),
        cmocka_unit_test(a_65th_source_is_heard_only_in_place_of_one_that_has_ended),
        cmocka_unit_test(what_was_heard_until_a_pause_ended_does_not_contradict_a_peer),
        cmocka_unit_test(an_end_that_another_voice_gave_is_no_timeout_and_brings_nothing_back),
        cmocka_unit_test(a_dead_source_ends_only_what_it_alone_kept_firing),
        cmocka_unit_test(a_source_beyond_the_64th_is_no_news),
        cmocka_unit_test(a_peers_end_ends_the_voices_that_were_heard_first_and_last),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
