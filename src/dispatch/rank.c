/* Finds out what would happen to an alert that is not stored yet, so that the memory policy rejects the
 * alerts that matter least (alert/budget.h). It runs only while memory is short. */
#include "dispatch/dispatch_int.h"

#include "model/matcher_effort.h"

/* Ranking cannot be deferred as routing can. After this much matching in one event, the remaining
 * alerts are judged by their name and origin only. */
static const uint64_t RANK_STEPS_MAX = 4096 * MATCHER_STEPS_PER_ALERT;

static uint64_t matching_steps(const struct dispatch *d)
{
    return router_steps(d->router) + inhibitor_steps(d->inhibitor) + silencer_steps(d->silencer);
}

/* Ranks an alert by the smallest group that would notify somebody of it, or else by its first group. */
static struct alert_rank rank_by_routes(struct dispatch *d, struct labels labels)
{
    const struct route_set *set = router_match(d->router, labels);
    struct alert_rank best = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < set->n_all; i++) {
        const struct route *r = route_tree_at(d->config.routes, set->v[i]);
        const struct map64 *groups = &d->by_route[r->index];
        const struct group *g =
            map64_get(groups, labels_fingerprint(route_group_labels(&arena, r, labels)));
        const bool notifies = d->config.receivers->v[r->receiver_index].n > 0;
        const struct alert_rank rank = { .kind = notifies ? ALERT_RANK_NOTIFIED : ALERT_RANK_MUTED,
                                         .group_alerts = g ? g->members.count : 0,
                                         .route_groups = groups->count };
        if (rank.kind > best.kind || (notifies && rank.group_alerts < best.group_alerts))
            best = rank;
    }

    arena_deinit(&arena);
    return best;
}

struct alert_rank dispatch_rank_alert(void *arg, struct labels labels)
{
    struct dispatch *d = arg;
    if (d->phase != PHASE_RUNNING || d->rank_steps > RANK_STEPS_MAX)
        return (struct alert_rank){ .kind = ALERT_RANK_UNKNOWN };

    const uint64_t steps_before = matching_steps(d);
    struct alert_rank rank = rank_by_routes(d, labels);
    const enum inhibit_role role = inhibitor_predict(d->inhibitor, d->wall, labels);
    const bool is_heartbeat = str_eq(labels_get(labels, STR("alertname")), STR("HeartbeatMissed"));
    if (role == INHIBIT_SOURCE || is_heartbeat)
        rank.kind = ALERT_RANK_PROTECTED;
    else if (role == INHIBIT_MUTED || silencer_predict(d->silencer, d->wall, labels))
        rank.kind = ALERT_RANK_MUTED;

    d->rank_steps += matching_steps(d) - steps_before;
    return rank;
}
