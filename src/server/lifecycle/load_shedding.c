/* The numbers are told in docs/operate.md. */
#include "server/lifecycle/load_shedding.h"

#define MARGIN_PERCENT 5

static const double begins_at_percent[] = { [SHED_QUERIES] = 80, [SHED_SERIES] = 90 };

bool shedding_step(struct shedding *s, mono_ms now, uint64_t used_bytes, uint64_t vacant_bytes)
{
    uint64_t forgiven = vacant_bytes < s->limit_bytes / 5 ? vacant_bytes : s->limit_bytes / 5;
    double percent = 100 * ((double)used_bytes - (double)forgiven) / (double)s->limit_bytes;
    enum shed_level before = s->level;
    if (s->level < SHED_SERIES && percent >= begins_at_percent[s->level + 1]) {
        s->level++;
    } else if (s->level > SHED_NOTHING && percent < begins_at_percent[s->level] - MARGIN_PERCENT) {
        if (now.ms - s->needed_at.ms < SHED_CALM_MS)
            return false;
        s->level--;
    }
    s->needed_at = now;
    return s->level != before;
}

struct rebirth rebirth_after(const struct life *last, uint64_t oom_kills)
{
    bool killed = last->stage == LIFE_STARTING || last->stage == LIFE_RUNNING;
    bool starved = killed && oom_kills > last->oom_kills;
    struct rebirth r = { .deaths = last->deaths + 1 };
    if (!starved && last->stage != LIFE_CRASHED) {
        r.cause = "killed while starting"; /* rules and queries had no part in that */
        return last->stage == LIFE_STARTING ? r : (struct rebirth){ 0 };
    }
    r.cause = starved ? "out of memory" : "crash";
    if (r.deaths >= PROTECT_DEATHS) {
        r.queries_ms = PROTECT_QUERIES_MS;
        r.rules_ms = (r.deaths - PROTECT_DEATHS) % 2 == 0 ? PROTECT_RULES_MS : 0;
    }
    return r;
}
