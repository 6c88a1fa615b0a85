/* The policy for safe mode. See docs/concepts/overload.md. */
#include "server/lifecycle/load_shedding.h"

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
