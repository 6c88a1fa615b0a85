/* Tracks the evidence about an integration that comes without a notification: a test, or a change
 * of its settings. Only reports read this.
 *
 * Settings can change while the server is stopped, so the history has their hash. It is recorded
 * when an integration fails, and from then on when it changes. */
#include "report/reporter_int.h"

#include "base/bytes.h"
#include "base/minmax.h"

/* Further failures renew the record after this time, so that it expires with them. */
#define RENEWAL_MS (60 * 60 * 1000)

void reporter_note_test(struct reporter *reporter, struct str result, wall_ms at)
{
    struct destinations *all = &reporter->destinations;
    struct destination *to = NULL;
    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;) {
        if (at < to->tested_at || !str_starts(result, to->name.integration))
            continue;
        const struct str rest = str_from(result, to->name.integration.n);
        if (rest.n > 0 && rest.p[0] != '\n')
            continue;

        to->tested_at = at;
        buf_reset(&to->test_error);
        buf_str(&to->test_error, str_trim(rest));
        all->has_unrecorded_settings |= reporter_repairs_needs_record(to);
        all->warnings_changed = true;
    }
}

bool reporter_repairs_is_due(const struct destination *to)
{
    if (to->tested_at > max_i64(to->last.sent_at, to->last.failed_at))
        return to->test_error.n > 0;
    return to->last.failed_at > to->last.sent_at;
}

bool reporter_repairs_needs_record(const struct destination *to)
{
    if (to->recorded_at && to->recorded_hash != to->settings_hash)
        return true;
    wall_ms fault_at = max_i64(to->last.failed_at, to->sent_warning_at);
    if (to->test_error.n > 0)
        fault_at = max_i64(fault_at, to->tested_at);
    return fault_at > to->recorded_at + RENEWAL_MS;
}

void reporter_repairs_adopt_settings(struct reporter *reporter, const struct history_event *event)
{
    if (event->group.n != sizeof(uint16_t))
        return;
    const uint16_t hash = get_be16(event->group.p);

    struct destination *to;
    for (size_t cursor = 0; (to = map64_next(&reporter->destinations.by_id, &cursor)) != NULL;) {
        if (!str_eq(to->name.integration, event->text))
            continue;
        if (to->recorded_at && to->recorded_hash != hash)
            to->changed_at = event->at;
        to->recorded_hash = hash;
        to->recorded_at = event->at;
    }
}

void reporter_repairs_step(struct reporter *reporter)
{
    struct destinations *all = &reporter->destinations;
    if (!all->has_unrecorded_settings || reporter->outcomes.is_restoring)
        return;
    all->has_unrecorded_settings = false;

    const struct destination *to;
    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;) {
        if (!to->is_configured || !reporter_repairs_needs_record(to))
            continue;
        char hash[sizeof(uint16_t)];
        put_be16(hash, to->settings_hash);
        const struct history_event event = { .kind = HISTORY_SETTINGS,
                                             .at = wire_time_to_ms(reporter->wall),
                                             .group = str_of(hash, sizeof hash),
                                             .text = to->name.integration };
        reporter_repairs_adopt_settings(reporter, &event);
        if (reporter->history)
            history_add(reporter->history, &event);
    }
}
