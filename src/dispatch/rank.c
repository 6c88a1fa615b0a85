/* Finds out what would happen to an alert that is not stored yet, so that the memory policy rejects
 * the alerts that matter least (alert/budget.h). It runs only while memory is short. */
#include "dispatch/dispatch_int.h"

#include "alert/page.h"
#include "model/matcher_effort.h"

/* Ranking cannot be deferred as routing can. After this much matching in one event, the remaining
 * alerts are judged by their name and origin only. */
static const uint64_t RANK_STEPS_MAX = 4096 * MATCHER_STEPS_PER_ALERT;

static uint64_t matching_steps(const struct dispatch *dispatcher)
{
    return router_steps(dispatcher->router) + inhibitor_steps(dispatcher->inhibitor) +
           silencer_steps(dispatcher->silencer);
}

/* Ranks an alert by the smallest group that would notify somebody of it, or else by its first
 * group. */
static struct alert_rank rank_by_routes(struct dispatch *dispatcher, struct labels labels)
{
    const struct route_set *set = router_match(dispatcher->router, labels);
    struct alert_rank best = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < set->n_all; i++) {
        const struct route *route = route_tree_at(dispatcher->config.routes, set->v[i]);
        const struct map64 *groups = &dispatcher->by_route[route->index];
        const struct group *group =
            map64_get(groups, labels_fingerprint(route_group_labels(&arena, route, labels)));
        const bool notifies = dispatcher->config.receivers->v[route->receiver_index].n > 0;
        const struct alert_rank rank = { .kind = notifies ? ALERT_RANK_NOTIFIED : ALERT_RANK_MUTED,
                                         .group_alerts = group ? group->members.count : 0,
                                         .route_groups = groups->count };
        if (rank.kind > best.kind || (notifies && rank.group_alerts < best.group_alerts))
            best = rank;
    }

    arena_deinit(&arena);
    return best;
}

struct alert_rank dispatch_rank_alert(void *arg, struct labels labels)
{
    struct dispatch *dispatcher = arg;
    if (dispatcher->phase != PHASE_RUNNING || dispatcher->rank_steps > RANK_STEPS_MAX)
        return (struct alert_rank){ .kind = ALERT_RANK_UNKNOWN };

    const uint64_t steps_before = matching_steps(dispatcher);
    struct alert_rank rank = rank_by_routes(dispatcher, labels);
    const enum inhibit_role role =
        inhibitor_predict(dispatcher->inhibitor, dispatcher->wall, labels);
    const bool is_heartbeat = str_eq(labels_get(labels, STR("alertname")), STR("HeartbeatMissed"));
    if (role == INHIBIT_SOURCE || is_heartbeat || page_is_alert(labels))
        rank.kind = ALERT_RANK_PROTECTED;
    else if (role == INHIBIT_MUTED ||
             silencer_predict(dispatcher->silencer, dispatcher->wall, labels))
        rank.kind = ALERT_RANK_MUTED;

    dispatcher->rank_steps += matching_steps(dispatcher) - steps_before;
    return rank;
}
