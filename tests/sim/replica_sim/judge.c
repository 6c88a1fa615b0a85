/* Runs the judge and prints its findings. judge.h describes the approach. */
#include "judge.h"

#include <stdarg.h>
#include <stdio.h>

static void print_periods(const struct judge *judge, const char *title, struct periods set)
{
    if (set.n == 0)
        return;
    printf("    %-12s", title);
    FOR_EACH (period, set)
        if (period->start < judge->history->end_ms)
            printf(" %.1f-%.1f", seconds(later(period->start, 0)),
                   seconds(earlier(period->end, judge->history->end_ms)));
    putchar('\n');
}

static void print_model(const struct judge *judge, size_t node, size_t alert)
{
    const struct alert_history *alert_history = &judge->history->alerts[alert];
    const struct alert_model *model = &judge->replicas[node].alerts[alert];
    print_periods(judge, "incidents", alert_history->incidents);
    print_periods(judge, "must fire", model->must_fire);
    print_periods(judge, "unresolved", model->unresolved);
    print_periods(judge, "unbroken", judge->incident_continues[alert]);
    print_periods(judge, "ended", judge->ended[alert]);
    print_periods(judge, "may fire", model->may_fire);
    print_periods(judge, "may linger", model->may_be_unresolved);
    print_periods(judge, "must mute", model->must_mute);
    print_periods(judge, "may mute", model->may_mute);
    print_periods(judge, "must ack", model->must_ack);
    print_periods(judge, "may ack", model->may_ack);
    print_periods(judge, "can send", judge->replicas[node].can_send[alert_history->group]);
}

/* Returns true if a violation is counted instead of failing its seed. Delivery is at least once, so
 * a fault or a race between replicas can cause a duplicate. For example, if a page and a resolution
 * cross, their order at the receiver is unknown and one of them is sent again. */
static bool is_noise(const struct judge *judge, enum check check, int64_t at_ms)
{
    const int faults = model_count_faults(judge, at_ms);
    if (check_is_duplicate(check))
        return faults > 0 || judge->scenario->nodes > 1;
    return check_is_unwanted(check) && faults > 1;
}

void judge_fail(struct judge *judge, enum check check, size_t node, size_t alert, int64_t at_ms,
                const char *format, ...)
{
    const bool is_counted = is_noise(judge, check, at_ms);
    uint64_t *violated = is_counted ? &judge->verdict.counted : &judge->verdict.failed;
    if ((*violated & BIT(check)) || (judge->explain && !(judge->explain & BIT(alert))))
        return;
    *violated |= BIT(check);

    va_list args;
    printf("seed=%#llx %s[%s] %s on n%zu at %.3f s: ", (unsigned long long)judge->scenario->seed,
           is_counted ? "counted " : "", check_name(check), judge->history->alerts[alert].name,
           node, seconds(at_ms));
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
    if (judge->explain)
        print_model(judge, node, alert);
}

/* Checks that no replica lacked a write to a silence at a time when it had to have it. */
static void check_confirmed_writes(struct judge *judge, const struct silence_history *silence)
{
    FOR_EACH (write, silence->writes) {
        FOR_EACH_REPLICA (judge, node) {
            const struct period known = model_has_silence(judge, write, node);
            const int64_t missing_ms = periods_next(write->missing[node], known.start).start;
            if (missing_ms < known.end)
                judge_fail(judge, CHECK_SILENCE_LOST, node, first_alert(silence->alerts),
                           missing_ms, "the write of %.3f s is not listed",
                           seconds(write->sent_ms));
        }
    }
}

struct verdict judge_history(const struct history *history, alert_set explain)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct judge *judge = ARENA_NEW(&arena, struct judge);
    judge->history = history;
    judge->scenario = &history->scenario;
    judge->arena = &arena;
    judge->explain = explain;

    model_cluster(judge);
    model_alerts(judge);
    model_acks(judge);
    check_required(judge);
    check_forbidden(judge);
    check_attempts(judge);
    check_outcomes(judge);
    if (history->scenario.mute_action)
        check_muted(judge);
    FOR_EACH (silence, history->silences)
        check_confirmed_writes(judge, silence);

    const struct verdict verdict = judge->verdict;
    arena_deinit(&arena);
    return verdict;
}
