/* Ranks the alerts that match a request for an explanation. People ask because a notification did
 * not arrive, so the alerts that were notified come last. */
#include "api/alertmanager/why_ranking_int.h"

/* From the worst to the best. */
enum rank { RANK_MISSED, RANK_UNKNOWN, RANK_MUTED, RANK_NOT_FLUSHED, RANK_NOTIFIED };

static enum rank rank_of_record(const struct incident_record *record)
{
    static const enum rank ranks[OUTCOMES] = {
        [OUTCOME_MISSED] = RANK_MISSED,     [OUTCOME_UNKNOWN] = RANK_UNKNOWN,
        [OUTCOME_MUTED] = RANK_MUTED,       [OUTCOME_BRIEF] = RANK_NOT_FLUSHED,
        [OUTCOME_NOTIFIED] = RANK_NOTIFIED,
    };
    const struct incident_delivery *deciding =
        record ? incident_deciding(record, /*receiver=*/STR_EMPTY) : nullptr;
    if (!deciding)
        return RANK_UNKNOWN;

    /* A notification of one receiver does not make up for a failure at another. */
    for (size_t i = 0; i < record->deliveries_count; i++)
        if (outcome_reason_is_failure(record->deliveries[i].reason))
            return RANK_MISSED;
    if (incident_is_waiting(record, deciding))
        return RANK_NOT_FLUSHED;
    return ranks[incident_outcome(record, deciding)];
}

static enum rank rank_of(const struct why_match *match, const struct incident_set *records,
                         wall_ms time)
{
    const struct incident_record *record = map64_get(&records->latest, match->fp);
    while (record && record->began_at > time)
        record = record->older;
    const enum rank rank = rank_of_record(record);

    /* The record does not have a muting that began after the notification or the last flush. */
    const bool is_muted =
        match->firing && (match->firing->silenced_by_count > 0 || match->firing->inhibited);
    return is_muted && rank > RANK_MUTED ? RANK_MUTED : rank;
}

void why_rank_matches(struct why_match *matches, size_t count, size_t wanted,
                      const struct incident_set *records, wall_ms time)
{
    for (size_t place = 0; place < wanted && place < count; place++) {
        size_t worst = place;
        enum rank worst_rank = rank_of(&matches[place], records, time);
        for (size_t i = place + 1; i < count; i++) {
            const enum rank rank = rank_of(&matches[i], records, time);
            const bool state_decides = place == 0 && !matches[i].firing != !matches[worst].firing;
            if (state_decides ? matches[i].firing != nullptr : rank < worst_rank) {
                worst = i;
                worst_rank = rank;
            }
        }

        const struct why_match chosen = matches[worst];
        memmove(&matches[place + 1], &matches[place], (worst - place) * sizeof *matches);
        matches[place] = chosen;
    }
}
