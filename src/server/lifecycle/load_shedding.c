/* The policies for load shedding and safe mode. See docs/concepts/overload.md. */
#include "server/lifecycle/load_shedding.h"

#define MARGIN_PERCENT 5

static const double begins_at_percent[] = { [SHED_QUERIES] = 80, [SHED_SERIES] = 90 };

bool shedding_step(struct shedding *s, mono_ms now, uint64_t used_bytes, uint64_t vacant_bytes)
{
    uint64_t discounted = vacant_bytes < s->limit_bytes / 5 ? vacant_bytes : s->limit_bytes / 5;
    double percent = 100 * ((double)used_bytes - (double)discounted) / (double)s->limit_bytes;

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

struct startup_policy startup_policy_choose(const struct server_run_state *last, uint64_t oom_kills)
{
    bool killed = last->stage == RUN_STAGE_STARTING || last->stage == RUN_STAGE_RUNNING;
    bool oom_killed = killed && oom_kills > last->oom_kills;
    struct startup_policy r = { .crashes = last->crashes + 1 };

    if (!oom_killed && last->stage != RUN_STAGE_CRASHED) {
        /* Rules and queries do not run during startup, so pausing them would not help. */
        r.cause = "killed while starting";
        return last->stage == RUN_STAGE_STARTING ? r : (struct startup_policy){ 0 };
    }

    r.cause = oom_killed ? "out of memory" : "crash";
    if (r.crashes >= SAFE_MODE_CRASHES) {
        r.queries_ms = SAFE_MODE_QUERIES_MS;
        r.rules_ms = (r.crashes - SAFE_MODE_CRASHES) % 2 == 0 ? SAFE_MODE_RULES_MS : 0;
    }
    return r;
}
