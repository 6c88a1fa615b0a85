/* Tests the decision whether a group needs a notification, given its notification log entry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/pipeline/decision.h"

enum { ALERT_A = 1, ALERT_B = 2, LIST_MAX = 4, REPEAT_INTERVAL_S = 3600 };

/* Each list has sorted alert hashes and ends at the first 0. The logged lists are those of
 * the notification log entry. */
struct group_state {
    uint64_t firing[LIST_MAX], resolved[LIST_MAX];
    uint64_t logged_firing[LIST_MAX], logged_resolved[LIST_MAX], logged_unresolved[LIST_MAX];
    int64_t entry_age_s;
    bool without_send_resolved;
};

static size_t list_length(const uint64_t *hashes)
{
    size_t length = 0;
    while (hashes[length] != 0)
        length++;
    return length;
}

static enum notify_reason decide(struct group_state group)
{
    const struct wire_time now = { .s = 1767225600 };
    const struct nflog_entry entry = {
        .timestamp = wire_time_add_ms(now, -group.entry_age_s * 1000),
        .firing = group.logged_firing,
        .firing_count = list_length(group.logged_firing),
        .resolved = group.logged_resolved,
        .resolved_count = list_length(group.logged_resolved),
        .unresolved = { group.logged_unresolved, list_length(group.logged_unresolved) }
    };
    struct decision_alert alerts[2 * LIST_MAX];
    size_t n = 0;
    for (const uint64_t *hash = group.firing; *hash; hash++)
        alerts[n++] = (struct decision_alert){
            .hash = *hash, .state = ALERT_FIRING, .may_page = true, .wants_repeats = true
        };
    for (const uint64_t *hash = group.resolved; *hash; hash++)
        alerts[n++] = (struct decision_alert){ .hash = *hash, .state = ALERT_RESOLVED };

    const struct decision_input input = { .entry = entry,
                                          .alerts = alerts,
                                          .alerts_count = n,
                                          .send_resolved = !group.without_send_resolved,
                                          .repeat_interval_ms = REPEAT_INTERVAL_S * 1000,
                                          .tick = now,
                                          .taken = now,
                                          .now = now };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const enum notify_reason reason = decision_make(&arena, &input).reason;
    arena_deinit(&arena);
    return reason;
}
#define EXPECT_DECISION(reason, ...)                                                               \
    assert_int_equal(decide((struct group_state){ __VA_ARGS__ }), reason)

static void firing_group_without_logged_firing_is_a_first_notification(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_FIRST, .firing = { ALERT_A });
    EXPECT_DECISION(NOTIFY_REASON_FIRST, .firing = { ALERT_A }, .logged_resolved = { ALERT_A });
}

static void firing_alert_that_is_not_logged_is_new(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_NEW_ALERTS, .firing = { ALERT_A, ALERT_B },
                    .logged_firing = { ALERT_A });
    EXPECT_DECISION(NOTIFY_REASON_NEW_ALERTS, .firing = { ALERT_B }, .resolved = { ALERT_A },
                    .logged_firing = { ALERT_A });
}

static void resolution_without_logged_firing_is_not_notified(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_NONE, .resolved = { ALERT_A });
    EXPECT_DECISION(NOTIFY_REASON_NONE, .resolved = { ALERT_A }, .logged_resolved = { ALERT_B });
}

/* Without send_resolved, the log must still be updated so that the next firing is notified. */
static void resolution_of_the_whole_group_is_always_a_reason(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_ALL_RESOLVED, .resolved = { ALERT_A },
                    .logged_firing = { ALERT_A });
    EXPECT_DECISION(NOTIFY_REASON_ALL_RESOLVED, .resolved = { ALERT_A },
                    .logged_firing = { ALERT_A }, .without_send_resolved = true);
}

static void partial_resolution_is_notified_once_with_send_resolved(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_SOME_RESOLVED, .firing = { ALERT_A }, .resolved = { ALERT_B },
                    .logged_firing = { ALERT_A, ALERT_B });
    EXPECT_DECISION(NOTIFY_REASON_NONE, .firing = { ALERT_A }, .resolved = { ALERT_B },
                    .logged_firing = { ALERT_A, ALERT_B }, .without_send_resolved = true);
    EXPECT_DECISION(NOTIFY_REASON_NONE, .firing = { ALERT_A }, .resolved = { ALERT_B },
                    .logged_firing = { ALERT_A, ALERT_B }, .logged_resolved = { ALERT_B });
}

/* An Alertmanager copies the data of the previous entry, which has the unresolved alerts, also to
 * the entry of a notification that resolves them. */
static void resolution_that_alertmanager_has_sent_is_not_owed(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_ALL_RESOLVED, .resolved = { ALERT_A },
                    .logged_unresolved = { ALERT_A });
    EXPECT_DECISION(NOTIFY_REASON_NONE, .resolved = { ALERT_A }, .logged_resolved = { ALERT_A },
                    .logged_unresolved = { ALERT_A });
    EXPECT_DECISION(NOTIFY_REASON_NONE, .firing = { ALERT_B }, .resolved = { ALERT_A },
                    .logged_firing = { ALERT_B }, .logged_resolved = { ALERT_A },
                    .logged_unresolved = { ALERT_A });
}

static void alert_that_vanishes_without_resolving_is_not_notified(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_NONE, .firing = { ALERT_A },
                    .logged_firing = { ALERT_A, ALERT_B });
}

static void unchanged_group_is_repeated_after_repeat_interval(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_NONE, .firing = { ALERT_A }, .logged_firing = { ALERT_A },
                    .entry_age_s = REPEAT_INTERVAL_S);
    EXPECT_DECISION(NOTIFY_REASON_REPEAT, .firing = { ALERT_A }, .logged_firing = { ALERT_A },
                    .entry_age_s = REPEAT_INTERVAL_S + 1);
}

static void duplicate_alert_hashes_do_not_affect_notify_decision(void **state)
{
    (void)state;
    EXPECT_DECISION(NOTIFY_REASON_NONE, .firing = { ALERT_A, ALERT_A, ALERT_B },
                    .logged_firing = { ALERT_A, ALERT_B, ALERT_B });
}

static void notification_reason_texts_match_alertmanager(void **state)
{
    (void)state;
    static const char *const texts[] = {
        [NOTIFY_REASON_FIRST] = "first notification",
        [NOTIFY_REASON_NEW_ALERTS] = "new alerts added",
        [NOTIFY_REASON_ALL_RESOLVED] = "all alerts resolved",
        [NOTIFY_REASON_SOME_RESOLVED] = "some alerts resolved",
        [NOTIFY_REASON_REPEAT] = "repeat interval elapsed",
    };
    for (enum notify_reason reason = NOTIFY_REASON_FIRST; reason < ARRAY_LEN(texts); reason++)
        assert_true(str_eq(notify_reason_text(reason), str_c(texts[reason])));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(firing_group_without_logged_firing_is_a_first_notification),
        cmocka_unit_test(firing_alert_that_is_not_logged_is_new),
        cmocka_unit_test(resolution_without_logged_firing_is_not_notified),
        cmocka_unit_test(resolution_of_the_whole_group_is_always_a_reason),
        cmocka_unit_test(partial_resolution_is_notified_once_with_send_resolved),
        cmocka_unit_test(resolution_that_alertmanager_has_sent_is_not_owed),
        cmocka_unit_test(alert_that_vanishes_without_resolving_is_not_notified),
        cmocka_unit_test(unchanged_group_is_repeated_after_repeat_interval),
        cmocka_unit_test(duplicate_alert_hashes_do_not_affect_notify_decision),
        cmocka_unit_test(notification_reason_texts_match_alertmanager),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
