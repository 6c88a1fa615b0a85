/* Tells the renewal of a sender whose clock is behind from a resolution. See slow_sender_int.h. */
#include "alert/slow_sender_int.h"

#include "base/minmax.h"

/* The lifetime that Prometheus gives its alerts by default. */
static constexpr int64_t LIFETIME_MS = 240'000;

static bool is_renewal(const struct alert_spec *spec, const struct alert_report *previous,
                       wall_ms now)
{
    const wall_ms end = wire_time_to_ms(spec->ends_at);
    if (previous->resolved) {
        /* The renewals of a backlog arrive together, and a resolution may follow them. */
        const int64_t step_ms = end - wire_time_to_ms(previous->ends_at);
        return step_ms > 0 && now - wire_time_to_ms(previous->updated_at) >= step_ms / 2;
    }

    /* The sender posts to every replica, so a peer may have shared this same report already. */
    const int64_t lag_ms = previous->starts_at - wire_time_to_ms(spec->starts_at);
    const wall_ms previous_end = wire_time_to_ms(previous->ends_at) - lag_ms;
    return lag_ms > 0 && (end > previous_end || (end == previous_end && previous->is_copy));
}

int64_t slow_sender_lag_ms(const struct alert_spec *spec, const struct alert_report *previous,
                           struct wire_time now)
{
    const wall_ms now_ms = wire_time_to_ms(now), end = wire_time_to_ms(spec->ends_at);
    if (!spec->is_from_prometheus || !previous || !alert_source_is_one_firing(spec->source) ||
        end > now_ms || !is_renewal(spec, previous, now_ms))
        return 0;

    /* The start must not move into the future. */
    return now_ms - end + min_i64(end - wire_time_to_ms(spec->starts_at), LIFETIME_MS);
}
