#include "scrape/schedule_int.h"

#include "base/compiler.h"

#include <stdlib.h>

#define BEAT_MS (1000 / BEATS)
#define DAY_S   INT64_C(86400)

size_t schedule_beat(int64_t interval_ms, uint64_t hash)
{
    return (interval_ms % 1000 ? hash : (hash % 1000 + BEAT_MS / 2) / BEAT_MS) % BEATS;
}

static int64_t scrapes_a_day(const struct schedule *s)
{
    return DAY_S * 1000 / s->interval_ms;
}

void schedule_begin(struct schedule *s, struct beats *beats, mono_ms now, wall_ms wall,
                    int64_t interval_ms, uint64_t hash)
{
    ASSERT(interval_ms > 0);
    int64_t offset = (int64_t)(hash % (uint64_t)interval_ms),
            *beat = &beats->scrapes_a_day[schedule_beat(interval_ms, hash)];
    *s = (struct schedule){ .interval_ms = interval_ms };
    if (interval_ms % 1000 == 0 && *beat < BEAT_SCRAPES * DAY_S) {
        s->beat = beat;
        *beat += scrapes_a_day(s);
        offset = (offset + BEAT_MS / 2) / BEAT_MS * BEAT_MS;
    }
    int64_t wait = interval_ms - wall % interval_ms + offset;
    s->due = mono_add(now, wait > interval_ms ? wait - interval_ms : wait);
    if (llabs(wall - now.ms - beats->clocks_apart_ms) >
        1) /* the two do not change their milliseconds together */
        beats->clocks_apart_ms = wall - now.ms;
    s->due.ms += wall - now.ms - beats->clocks_apart_ms;
}

void schedule_end(struct schedule *s)
{
    if (s->beat)
        *s->beat -= scrapes_a_day(s);
    ASSERT(!s->beat || *s->beat >= 0);
    s->beat = NULL;
}

wall_ms schedule_turn(struct schedule *s, mono_ms now, wall_ms wall, int64_t tolerance_ms)
{
    int64_t tolerance = s->interval_ms / 100 < tolerance_ms ? s->interval_ms / 100 : tolerance_ms;
    int64_t early = tolerance > 0
                        ? tolerance
                        : 0; /* the two clocks do not change their milliseconds together */
    if (s->aligned == 0 ||
        wall + early < s->aligned) /* the first turn, or the clock was set back */
        s->aligned =
            wall - (now.ms -
                    s->due.ms); /* were this one late, no later one would ever seem to be in time */
    s->aligned += (wall + early - s->aligned) / s->interval_ms * s->interval_ms;
    s->due = mono_add(s->due, s->interval_ms);
    if (s->due.ms + s->interval_ms <= now.ms) /* we slept: the turns in between are lost */
        s->due.ms += (now.ms - s->due.ms) / s->interval_ms * s->interval_ms;
    ASSERT(now.ms - s->due.ms < s->interval_ms); /* one turn at most has passed */
    return wall - s->aligned <= tolerance ? s->aligned : wall;
}

mono_ms schedule_next(struct schedule *s, mono_ms now)
{
    int64_t late = now.ms - s->due.ms;
    if (late >= s->interval_ms)
        s->due.ms += late / s->interval_ms * s->interval_ms; /* the last one that has passed */
    return s->due;                                           /* if it has passed, it is taken now */
}
