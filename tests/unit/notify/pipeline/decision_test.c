/* Checks the rules of decision.h for every combination of two alerts, their standings in the log
 * entry, and the settings of the integration. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/pipeline/decision.h"

static constexpr size_t ALERTS = 2;
static constexpr int64_t NOW_MS = 1767225600000;
static constexpr int64_t REPEAT_MS = 3600000;

static const struct decision_alert kinds[] = {
    { .state = ALERT_FIRING, .may_page = true, .wants_repeats = true },
    { .state = ALERT_FIRING, .may_page = true, .wants_repeats = true, .counts_from = NOW_MS },
    { .state = ALERT_FIRING, .may_page = true },
    { .state = ALERT_FIRING },
    { .state = ALERT_FIRING, .is_muted = true },
    { .state = ALERT_STALE },
    { .state = ALERT_RESOLVED },
    { .state = ALERT_RESOLVED, .is_old_end = true },
    { .state = ALERT_RESOLVED, .end = ALERT_END_COPY },
    { .state = ALERT_RESOLVED, .end = ALERT_END_FORGOTTEN },
    { .state = ALERT_RESOLVED, .is_muted = true },
    { .state = ALERT_RESOLVED, .is_muted = true, .fires_again = true },
};

/* The lists of an entry that can have an alert together, and the standing that this means. */
enum list { FIRING = 1, RESOLVED = 2, UNRESOLVED = 4, ATTEMPTED = 8, ENDED = 16 };
static constexpr size_t LISTS = 5;
static const struct {
    unsigned lists;
    enum standing standing;
} places[] = {
    { 0, STANDING_CLOSED },
    { RESOLVED, STANDING_CLOSED },
    { RESOLVED | UNRESOLVED, STANDING_CLOSED }, /* Alertmanager has resolved it. */
    { FIRING | ENDED, STANDING_CLOSED },
    { ATTEMPTED, STANDING_ATTEMPTED },
    { RESOLVED | ATTEMPTED, STANDING_ATTEMPTED },
    { FIRING | ENDED | ATTEMPTED, STANDING_ATTEMPTED },
    { UNRESOLVED, STANDING_PAGED },
    { FIRING | ENDED | UNRESOLVED, STANDING_PAGED },
    { FIRING, STANDING_CURRENT },
};

struct combination {
    struct arena *arena;
    struct decision_input input;
    struct decision decision;
    enum standing standings[ALERTS];
    bool is_repeat_due;
};

static size_t take_digit(size_t *number, size_t base)
{
    const size_t digit = *number % base;
    *number /= base;
    return digit;
}

/* Returns false once the number is beyond the last combination. */
static bool combine(struct combination *c, size_t number)
{
    struct decision_alert *alerts = arena_alloc_array(c->arena, ALERTS, sizeof *alerts);
    uint64_t(*lists)[ALERTS] = arena_alloc_array(c->arena, LISTS, sizeof *lists);
    size_t counts[LISTS] = {};
    for (size_t i = 0; i < ALERTS; i++) {
        alerts[i] = kinds[take_digit(&number, ARRAY_LEN(kinds))];
        alerts[i].hash = i + 1;
        const size_t place = take_digit(&number, ARRAY_LEN(places));
        c->standings[i] = places[place].standing;
        for (size_t k = 0; k < LISTS; k++)
            if (places[place].lists & 1u << k)
                lists[k][counts[k]++] = alerts[i].hash;
    }

    const size_t resolutions = take_digit(&number, 3);
    c->is_repeat_due = take_digit(&number, 2);
    const wall_ms notified_at = NOW_MS - REPEAT_MS - (int64_t)c->is_repeat_due;
    const struct wire_time now = wire_time_from_ms(NOW_MS);
    c->input = (struct decision_input){ .entry = { .timestamp = wire_time_from_ms(notified_at),
                                                   .firing = lists[0],
                                                   .firing_count = counts[0],
                                                   .resolved = lists[1],
                                                   .resolved_count = counts[1],
                                                   .unresolved = { lists[2], counts[2] },
                                                   .attempted = { lists[3], counts[3] },
                                                   .ended = { lists[4], counts[4] } },
                                        .notified_at = notified_at,
                                        .alerts = alerts,
                                        .alerts_count = ALERTS,
                                        .send_resolved = resolutions > 0,
                                        .resolves_muted = resolutions > 1,
                                        .repeat_interval_ms = REPEAT_MS,
                                        .tick = now,
                                        .taken = now,
                                        .now = now };
    c->decision = decision_make(c->arena, &c->input);
    return number == 0;
}

/* Calls a check for each alert of each combination. */
static void check_all(void (*check)(const struct combination *c, size_t i))
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct combination c = { .arena = &arena };
    size_t number = 0;
    for (; combine(&c, number); number++) {
        for (size_t i = 0; i < ALERTS; i++)
            check(&c, i);
        arena_reset(&arena);
    }
    assert_int_equal(number, 86400);
    arena_deinit(&arena);
}

static bool is_named(const struct combination *c, size_t i, enum dropped_resolutions drops)
{
    return c->decision.reason != NOTIFY_REASON_NONE &&
           decision_mention(&c->input, &c->decision, i, drops) != MENTION_NONE;
}

static bool is_news(const struct combination *c, size_t i)
{
    const struct decision_alert *alert = &c->input.alerts[i];
    return alert->may_page && (c->standings[i] != STANDING_CURRENT || alert->counts_from);
}

static void check_page(const struct combination *c, size_t i)
{
    const struct decision_alert *alert = &c->input.alerts[i];
    assert_int_equal(open_alerts_standing(&c->input.entry, alert->hash), c->standings[i]);
    if (is_news(c, i) || (alert->wants_repeats && c->is_repeat_due))
        assert_true(is_named(c, i, DROPS_ALL));

    const enum notify_reason reason = c->decision.reason;
    const bool has_news = is_news(c, 0) || is_news(c, 1);
    assert_int_equal(reason == NOTIFY_REASON_FIRST || reason == NOTIFY_REASON_NEW_ALERTS, has_news);
    if (reason == NOTIFY_REASON_REPEAT)
        assert_true(c->is_repeat_due &&
                    (c->input.alerts[0].wants_repeats || c->input.alerts[1].wants_repeats));
    if (reason == NOTIFY_REASON_FIRST)
        assert_true(c->standings[i] != STANDING_CURRENT || is_news(c, i));
}

static void exactly_news_and_repeats_page([[maybe_unused]] void **state)
{
    check_all(check_page);
}

static void check_mention(const struct combination *c, size_t i)
{
    const struct decision_alert *alert = &c->input.alerts[i];
    const bool is_open = c->standings[i] != STANDING_CLOSED;
    const bool may_be_sent = c->input.send_resolved &&
                             (!alert->is_muted || (c->input.resolves_muted && !alert->fires_again));
    if (alert->state == ALERT_RESOLVED && is_open && may_be_sent &&
        alert->end != ALERT_END_FORGOTTEN)
        assert_true(is_named(c, i, DROPS_NONE));
    if (!is_named(c, i, DROPS_NONE))
        return;

    assert_int_equal(c->decision.states[i], alert->state);
    if (alert->state == ALERT_FIRING)
        assert_true(!alert->is_muted && (alert->may_page || c->standings[i] == STANDING_CURRENT));
    else
        assert_true(alert->state == ALERT_RESOLVED && may_be_sent &&
                    (is_open || (!alert->is_muted && alert->end == ALERT_END_ORIGINAL)));
    assert_int_equal(c->decision.reason == NOTIFY_REASON_ALL_RESOLVED,
                     c->decision.firing_count == 0);
}

static void open_alerts_are_resolved_and_muted_ones_never_page([[maybe_unused]] void **state)
{
    check_all(check_mention);
}

static void check_success(const struct combination *c, size_t i)
{
    if (c->decision.reason == NOTIFY_REASON_NONE)
        return;
    struct decision_input next = c->input;
    next.entry = decision_after_success(c->arena, &c->input, c->decision.states, false);
    next.entry.timestamp = next.now;
    next.notified_at = NOW_MS;
    open_alerts_sort(c->arena, &next.entry);

    enum standing expected = c->standings[i] == STANDING_CURRENT ? STANDING_PAGED : c->standings[i];
    if (c->decision.states[i] == ALERT_FIRING)
        expected = STANDING_CURRENT;
    else if (c->decision.states[i] == ALERT_RESOLVED || !c->input.send_resolved)
        expected = STANDING_CLOSED;
    assert_int_equal(open_alerts_standing(&next.entry, i + 1), expected);
    assert_int_equal(decision_make(c->arena, &next).reason, NOTIFY_REASON_NONE);
}

static void success_records_the_message_and_leaves_no_news([[maybe_unused]] void **state)
{
    check_all(check_success);
}

static void check_crossing(const struct combination *c, size_t i)
{
    if (c->decision.reason == NOTIFY_REASON_NONE || !c->input.send_resolved)
        return;
    struct nflog_entry next = decision_after_success(c->arena, &c->input, c->decision.states, true);
    open_alerts_sort(c->arena, &next);
    const bool fires = c->decision.states[i] == ALERT_FIRING;
    if (fires != open_alerts_was_listed(&c->input.entry, i + 1))
        assert_true(nflog_entry_is_unordered(&next));
    if (nflog_entry_is_unordered(&next) && (fires || c->standings[i] >= STANDING_PAGED))
        assert_int_equal(open_alerts_standing(&next, i + 1), STANDING_PAGED);
}

static void crossed_notifications_close_nothing([[maybe_unused]] void **state)
{
    check_all(check_crossing);
}

static void check_failure(const struct combination *c, size_t i, bool is_refused)
{
    const struct amendment amendment =
        decision_after_failure(c->arena, &c->input, c->decision.states, is_refused);
    const enum standing before = c->standings[i];
    const enum standing after = open_alerts_standing(&amendment.entry, i + 1);
    const unsigned sent = c->decision.states[i];

    enum standing expected = before;
    if (before == STANDING_CURRENT && sent == ALERT_RESOLVED)
        expected = STANDING_PAGED;
    else if (before == STANDING_CLOSED && sent == ALERT_FIRING && !is_refused &&
             c->input.send_resolved)
        expected = STANDING_ATTEMPTED;
    else if (before == STANDING_ATTEMPTED &&
             (is_refused ? sent != ALERT_STALE : c->input.alerts[i].is_old_end))
        expected = STANDING_CLOSED;
    assert_int_equal(after, expected);
    assert_true(amendment.changes || after == before);
    assert_ptr_equal(amendment.entry.firing, c->input.entry.firing);
}

static void check_failures(const struct combination *c, size_t i)
{
    if (c->decision.reason == NOTIFY_REASON_NONE)
        return;
    check_failure(c, i, /*is_refused=*/false);
    check_failure(c, i, /*is_refused=*/true);
}

static void failure_confirms_nothing([[maybe_unused]] void **state)
{
    check_all(check_failures);
}

static void check_muting(const struct combination *c, size_t i)
{
    const struct decision_alert *alert = &c->input.alerts[i];
    const struct amendment amendment = decision_after_muting(c->arena, &c->input, 10 * REPEAT_MS);
    const bool has_ended = alert->is_muted && alert->state == ALERT_RESOLVED;
    assert_int_equal(open_alerts_standing(&amendment.entry, i + 1),
                     has_ended && !c->input.resolves_muted ? STANDING_CLOSED : c->standings[i]);
    if (has_ended && c->input.resolves_muted && c->standings[i] != STANDING_CLOSED)
        assert_true(amendment.is_owed);
}

static void muted_end_is_owed_or_recorded([[maybe_unused]] void **state)
{
    check_all(check_muting);
}

int main()
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exactly_news_and_repeats_page),
        cmocka_unit_test(open_alerts_are_resolved_and_muted_ones_never_page),
        cmocka_unit_test(success_records_the_message_and_leaves_no_news),
        cmocka_unit_test(crossed_notifications_close_nothing),
        cmocka_unit_test(failure_confirms_nothing),
        cmocka_unit_test(muted_end_is_owed_or_recorded),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
