/* Computes scrape times and aligned timestamps. schedule_int.h describes the approach. */
#include "scrape/schedule_int.h"

#include "base/compiler.h"
#include "base/minmax.h"

#include <stdlib.h>

#define TIME_SLOT_MS (1000 / TIME_SLOTS)
#define DAY_S        INT64_C(86400)

size_t schedule_time_slot(int64_t interval_ms, uint64_t hash)
{
    if (interval_ms % 1000 != 0)
        return hash % TIME_SLOTS;

    const uint64_t offset_in_second_ms = hash % 1000;
    return (offset_in_second_ms + TIME_SLOT_MS / 2) / TIME_SLOT_MS % TIME_SLOTS;
}

static int64_t scrapes_per_day(const struct schedule *schedule)
{
    return DAY_S * 1000 / schedule->interval_ms;
}

void schedule_begin(struct schedule *schedule, struct time_slots *slots, mono_ms now, wall_ms wall,
                    int64_t interval_ms, uint64_t hash)
{
    ASSERT(interval_ms > 0);
    int64_t offset_ms = (int64_t)(hash % (uint64_t)interval_ms);
    int64_t *slot_load = &slots->scrapes_per_day[schedule_time_slot(interval_ms, hash)];
    *schedule = (struct schedule){ .interval_ms = interval_ms };
    if (interval_ms % 1000 == 0 && *slot_load < TIME_SLOT_SCRAPES_MAX * DAY_S) {
        schedule->slot_load = slot_load;
        *slot_load += scrapes_per_day(schedule);
        offset_ms = (offset_ms + TIME_SLOT_MS / 2) / TIME_SLOT_MS * TIME_SLOT_MS;
    }

    /* The first scrape is at the next wall time that has this offset within an interval. */
    int64_t wait_ms = interval_ms - wall % interval_ms + offset_ms;
    schedule->due = mono_add(now, wait_ms > interval_ms ? wait_ms - interval_ms : wait_ms);

    /* Use the shared clock offset, so that the targets of a slot are due in the same millisecond.
 * Ignore a difference of 1 ms, because the two clocks do not tick together. */
    if (llabs(wall - now.ms - slots->clock_offset_ms) > 1)
        slots->clock_offset_ms = wall - now.ms;
    schedule->due.ms += wall - now.ms - slots->clock_offset_ms;
}

void schedule_end(struct schedule *schedule)
{
    if (schedule->slot_load)
        *schedule->slot_load -= scrapes_per_day(schedule);
    ASSERT(!schedule->slot_load || *schedule->slot_load >= 0);
    schedule->slot_load = NULL;
}

wall_ms schedule_start_scrape(struct schedule *schedule, mono_ms now, wall_ms wall,
                              int64_t tolerance_ms)
{
    int64_t late_max_ms = min_i64(schedule->interval_ms / 100, tolerance_ms);

    /* Allow an early start, because the two clocks do not tick together. */
    int64_t early_max_ms = max_i64(late_max_ms, 0);

    /* Subtract the delay. Otherwise a late first scrape would misalign all later ones. */
    if (schedule->aligned == 0 ||
        wall + early_max_ms <
            schedule->aligned) /* This is the first scrape, or the clock was set back. */
        schedule->aligned = wall - (now.ms - schedule->due.ms);
    /* Advance by whole intervals to the ideal time of this scrape. */
    schedule->aligned +=
        (wall + early_max_ms - schedule->aligned) / schedule->interval_ms * schedule->interval_ms;

    schedule->due = mono_add(schedule->due, schedule->interval_ms);

    /* Skip the scrapes that were missed while the process was suspended. */
    if (schedule->due.ms + schedule->interval_ms <= now.ms)
        schedule->due.ms +=
            (now.ms - schedule->due.ms) / schedule->interval_ms * schedule->interval_ms;
    ASSERT(now.ms - schedule->due.ms < schedule->interval_ms); /* At most one scrape is overdue. */
    return wall - schedule->aligned <= late_max_ms ? schedule->aligned : wall;
}

mono_ms schedule_next(struct schedule *schedule, mono_ms now)
{
    int64_t late_ms = now.ms - schedule->due.ms;
    if (late_ms >= schedule->interval_ms)
        /* Advance to the most recent missed scrape. */
        schedule->due.ms += late_ms / schedule->interval_ms * schedule->interval_ms;
    return schedule->due; /* An overdue scrape starts immediately. */
}
