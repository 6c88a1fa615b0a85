/* Checks the timing of attempts in a healthy cluster, as formats/sender-order.md promises it.
 *
 * Only the first attempt of a notification is judged. After several failures, backoffs are long and
 * deadlines may make attempts overlap. */
#include "judge.h"

/* Checks that the first attempt of a firing notification does not overlap the next attempt, and is
 * retried promptly after a temporary failure. `next` is NULL if none follows. Only a healthy
 * cluster of tocsin replicas is judged. */
static void check_attempt(struct judge *judge, const struct message *message,
                          const struct message *next)
{
    const struct scenario *scenario = judge->scenario;
    const int64_t retry_ms = message->ended_ms + RETRY_MS + GUARANTEE_MS;
    const int64_t next_ms = next ? next->sent_ms : NEVER;
    if (!message->firing || scenario->alertmanagers || retry_ms > judge->history->end_ms ||
        !model_is_fault_free_except(judge, SENDER_FAULTS | BIT(FAULT_SINGLE_ERROR),
                                    message->sent_ms, retry_ms))
        return;

    const size_t alert = first_alert(message->firing);
    /* The same notification must not start again before the response, unless another replica
     * starts it too soon to know of this attempt. */
    if (next && next_ms < message->ended_ms && next->firing == message->firing &&
        (next->node == message->node ||
         next_ms > message->sent_ms + RACE_MS + scenario->network_delay_max_ms))
        judge_fail(judge, CHECK_OVERLAP, next->node, alert, next_ms,
                   "%s has not yet responded to n%zu", receiver_name(message->receiver),
                   message->node);

    /* A fallback needs no retry once the pager works again. */
    if (message->receiver == RECEIVER_FALLBACK &&
        !periods_cover(judge->history->groups[message->group].outages, message->sent_ms, retry_ms))
        return;

    /* A temporary failure is retried promptly while the alert certainly has to be sent. */
    const struct alert_model *model = &judge->replicas[message->node].alerts[alert];
    if (message->response == RESPONSE_UNAVAILABLE && next_ms > retry_ms && !message->resolved &&
        periods_cover(model->must_fire, message->sent_ms, retry_ms) &&
        !periods_overlap(judge->may_be_muted_or_acked[alert], message->sent_ms, retry_ms))
        judge_fail(judge, CHECK_SLOW_RETRY, message->node, alert, retry_ms,
                   "%s has had no attempt since the failure at %.3f s",
                   receiver_name(message->receiver), seconds(message->ended_ms));
}

/* Judges each attempt that is certainly no retry, because the previous one had succeeded before its
 * flush began. */
void check_attempts(struct judge *judge)
{
    for (size_t group = 0; group < GROUPS; group++) {
        for (enum receiver receiver = 0; receiver < RECEIVERS; receiver++) {
            const struct message *messages = judge->history->groups[group].messages[receiver].v;
            const size_t count = judge->history->groups[group].messages[receiver].n;
            for (size_t i = 0; i < count; i++)
                if (i == 0 ||
                    messages[i - 1].confirmed_ms < model_earliest_flush_ms(judge, &messages[i]))
                    check_attempt(judge, &messages[i], i + 1 < count ? &messages[i + 1] : NULL);
        }
    }
}
