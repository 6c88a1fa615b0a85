/* Computes scrape times and aligned timestamps. schedule_int.h describes the approach. */
#include "scrape/schedule_int.h"

#include "base/compiler.h"

#include <stdlib.h>

#define TIME_SLOT_MS (1000 / TIME_SLOTS)
#define DAY_S        INT64_C(86400)

size_t schedule_time_slot(int64_t interval_ms, uint64_t hash)
{
    return (interval_ms % 1000 ? hash : (hash % 1000 + TIME_SLOT_MS / 2) / TIME_SLOT_MS) %
           TIME_SLOTS;
}

static int64_t scrapes_a_day(const struct schedule *s)
{
    return DAY_S * 1000 / s->interval_ms;
}

void schedule_begin(struct schedule *s, struct time_slots *slots, mono_ms now, wall_ms wall,
                    int64_t interval_ms, uint64_t hash)
{
    ASSERT(interval_ms > 0);
    int64_t offset = (int64_t)(hash % (uint64_t)interval_ms),
            *slot_load = &slots->scrapes_a_day[schedule_time_slot(interval_ms, hash)];
    *s = (struct schedule){ .interval_ms = interval_ms };
    if (interval_ms % 1000 == 0 && *slot_load < TIME_SLOT_SCRAPES_MAX * DAY_S) {
        s->slot_load = slot_load;
        *slot_load += scrapes_a_day(s);
        offset = (offset + TIME_SLOT_MS / 2) / TIME_SLOT_MS * TIME_SLOT_MS;
    }

    int64_t wait = interval_ms - wall % interval_ms + offset;
    s->due = mono_add(now, wait > interval_ms ? wait - interval_ms : wait);
    if (llabs(wall - now.ms - slots->clock_offset_ms) >
        1) /* Ignore a difference of 1 ms, because the two clocks do not tick together. */
        slots->clock_offset_ms = wall - now.ms;
    s->due.ms += wall - now.ms - slots->clock_offset_ms;
}

void schedule_end(struct schedule *s)
{
    if (s->slot_load)
        *s->slot_load -= scrapes_a_day(s);
    ASSERT(!s->slot_load || *s->slot_load >= 0);
    s->slot_load = NULL;
}

wall_ms schedule_start_scrape(struct schedule *s, mono_ms now, wall_ms wall, int64_t tolerance_ms)
{
    int64_t tolerance = s->interval_ms / 100 < tolerance_ms ? s->interval_ms / 100 : tolerance_ms;

    /* Allow an early start, because the two clocks do not tick together. */
    int64_t early = tolerance > 0 ? tolerance : 0;

    /* Subtract the delay. Otherwise a late first scrape would misalign all later ones. */
    if (s->aligned == 0 ||
        wall + early < s->aligned) /* This is the first scrape, or the clock was set back. */
        s->aligned = wall - (now.ms - s->due.ms);
    s->aligned += (wall + early - s->aligned) / s->interval_ms * s->interval_ms;

    s->due = mono_add(s->due, s->interval_ms);

    /* Skip the scrapes that were missed while the process was suspended. */
    if (s->due.ms + s->interval_ms <= now.ms)
        s->due.ms += (now.ms - s->due.ms) / s->interval_ms * s->interval_ms;
    ASSERT(now.ms - s->due.ms < s->interval_ms); /* At most one scrape is overdue. */
    return wall - s->aligned <= tolerance ? s->aligned : wall;
}

mono_ms schedule_next(struct schedule *s, mono_ms now)
{
    int64_t late = now.ms - s->due.ms;
    if (late >= s->interval_ms)
        /* Advance to the most recent missed scrape. */
        s->due.ms += late / s->interval_ms * s->interval_ms;
    return s->due; /* An overdue scrape starts immediately. */
}
