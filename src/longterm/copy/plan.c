/* Every decision is derived from sets of periods: what this replica lacks, what each peer lacks,
 * and what has been copied from it or has failed. The sets have a few elements, so they are
 * computed again for each window. */
#include "longterm/copy/plan.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"

static const int64_t LOST_PEER_MS = 15 * 60 * 1000;

/* The windows of this many block ranges before the current one are recent. The head of a lost disk
 * can have reached back that far. */
static const int64_t RECENT_RANGES = 2;

/* The end of the year 9999. Sums of valid times cannot overflow. */
static const wall_ms TIME_MAX = 253402300799999;

/* ---- Sets of periods ---- */

void copy_periods_decode(struct str text, struct intervals *periods)
{
    struct str line, from;
    while (periods->n < COPY_PERIODS_MAX && str_split(&text, '\n', &line)) {
        struct interval period;
        if (str_split(&line, ' ', &from) && num_parse_i64(from, 10, &period.mint) &&
            num_parse_i64(line, 10, &period.maxt))
            intervals_add(periods, (struct interval){ max_i64(period.mint, 0),
                                                      min_i64(period.maxt, TIME_MAX) });
    }
}

void copy_periods_encode(struct buf *out, const struct intervals *periods)
{
    for (size_t i = periods->n - min_size(periods->n, COPY_PERIODS_MAX); i < periods->n; i++)
        buf_printf(out, "%lld %lld\n", (long long)periods->v[i].mint,
                   (long long)periods->v[i].maxt);
}

/* Adds the parts of `other` that lie within `range`. */
static void add_within(struct intervals *periods, const struct intervals *other,
                       struct interval range)
{
    for (size_t i = 0; i < other->n; i++)
        intervals_add(periods, (struct interval){ max_i64(other->v[i].mint, range.mint),
                                                  min_i64(other->v[i].maxt, range.maxt) });
}

static void add_all(struct intervals *periods, const struct intervals *other)
{
    add_within(periods, other, (struct interval){ 0, TIME_MAX });
}

static void remove_period(struct intervals *periods, struct interval period)
{
    if (period.mint > period.maxt)
        return;
    struct intervals rest = { 0 };
    add_within(&rest, periods, (struct interval){ 0, period.mint - 1 });
    add_within(&rest, periods, (struct interval){ period.maxt + 1, TIME_MAX });
    intervals_deinit(periods);
    *periods = rest;
}

static void remove_all(struct intervals *periods, const struct intervals *other)
{
    for (size_t i = 0; i < other->n; i++)
        remove_period(periods, other->v[i]);
}

void copy_plan_forget_before(struct copy_plan *plan, wall_ms time)
{
    remove_period(&plan->missing, (struct interval){ 0, time - 1 });
}

/* ---- Peers ---- */

static void remove_peer(struct copy_plan *plan, size_t index)
{
    struct copy_peer *peer = &plan->peers[index];
    buf_deinit(&peer->host);
    intervals_deinit(&peer->state.missing);
    intervals_deinit(&peer->copied);
    intervals_deinit(&peer->failed);
    *peer = plan->peers[--plan->peers_count];
}

void copy_plan_deinit(struct copy_plan *plan)
{
    while (plan->peers_count > 0)
        remove_peer(plan, 0);
    mem_free(plan->peers);
    intervals_deinit(&plan->missing);
}

static bool has_peer(const struct copy_plan *plan, struct str host)
{
    for (size_t i = 0; i < plan->peers_count; i++)
        if (str_eq(buf_view(&plan->peers[i].host), host))
            return true;
    return false;
}

void copy_plan_set_members(struct copy_plan *plan, mono_ms now, struct str_list hosts)
{
    for (size_t i = 0; i < hosts.n; i++) {
        if (has_peer(plan, hosts.v[i]))
            continue;
        MEM_RESERVE(plan->peers, plan->peers_capacity, plan->peers_count + 1);
        struct copy_peer *peer = &plan->peers[plan->peers_count++];
        *peer = (struct copy_peer){ .probe_at = now };
        buf_str(&peer->host, hosts.v[i]);
    }

    for (size_t i = plan->peers_count; i-- > 0;) {
        struct copy_peer *peer = &plan->peers[i];
        if (str_list_has(&hosts, buf_view(&peer->host)))
            peer->listed_at = now;
        else if (peer->kind != COPY_PEER_REPLICA || now.ms - peer->listed_at.ms > LOST_PEER_MS)
            remove_peer(plan, i);
        else
            peer->is_reachable = false;
    }
}

/* ---- What a peer can supply ---- */

/* A peer has all samples of a COMPLETE period, and may have some of a PARTIAL one. */
enum coverage { COMPLETE, PARTIAL, COVERAGES };

/* Returns the range in which a peer had samples when it last responded. */
static struct interval stored_range(const struct copy_peer *peer)
{
    return (struct interval){ peer->state.oldest, peer->state.now - COPY_COMMIT_MS };
}

/* Returns the missing periods that a replica covers at least to this degree, without those of which
 * it has already supplied the part that it has. The caller frees them. */
static struct intervals offered_by(const struct copy_plan *plan, const struct copy_peer *peer,
                                   enum coverage coverage)
{
    struct intervals offered = { 0 };
    add_within(&offered, &plan->missing, stored_range(peer));
    if (stored_range(peer).maxt < plan->deferred.maxt)
        remove_period(&offered, plan->deferred);
    remove_all(&offered, coverage == COMPLETE ? &peer->state.missing : &peer->copied);
    return offered;
}

/* Returns the newest window of a period. */
static struct interval newest_window(const struct copy_plan *plan, struct interval period)
{
    const int64_t ranges_ago =
        plan->started_at / plan->recent_window_ms - period.maxt / plan->recent_window_ms;
    const int64_t width_ms =
        ranges_ago <= RECENT_RANGES ? plan->recent_window_ms : plan->old_window_ms;
    period.mint = max_i64(period.mint, period.maxt - period.maxt % width_ms);
    return period;
}

struct copy_peer *copy_plan_next(const struct copy_plan *plan, struct interval *window)
{
    struct copy_peer *best = NULL;
    for (enum coverage coverage = COMPLETE; coverage < COVERAGES; coverage++) {
        for (size_t i = 0; i < plan->peers_count; i++) {
            struct copy_peer *peer = &plan->peers[i];
            if (peer->kind != COPY_PEER_REPLICA || !peer->is_reachable)
                continue;

            struct intervals offered = offered_by(plan, peer, coverage);
            remove_all(&offered, &peer->failed);
            if (offered.n > 0 && (!best || offered.v[offered.n - 1].maxt > window->maxt)) {
                best = peer;
                *window = newest_window(plan, offered.v[offered.n - 1]);
            }
            intervals_deinit(&offered);
        }
    }
    return best;
}

void copy_plan_copied(struct copy_plan *plan, struct copy_peer *peer, struct interval window)
{
    struct intervals complete = { 0 };
    add_within(&complete, &(struct intervals){ .v = &window, .n = 1 }, stored_range(peer));
    remove_all(&complete, &peer->state.missing);
    remove_all(&plan->missing, &complete);
    intervals_deinit(&complete);
    intervals_add(&peer->copied, window);
}

/* ---- The outlook ---- */

/* Adds what a replica has, or is about to have, to the outlook. The part that it can supply is also
 * added to `available`. */
static void add_replica(const struct copy_plan *plan, const struct copy_peer *peer,
                        struct copy_outlook *outlook, struct intervals *available)
{
    struct intervals complete = offered_by(plan, peer, COMPLETE);
    struct intervals offered = offered_by(plan, peer, PARTIAL);

    /* A peer that was at work when this replica started will have the deferred period. */
    const bool was_working =
        peer->state.oldest < plan->started_at &&
        !intervals_overlap(&peer->state.missing, plan->started_at, plan->started_at);
    if (peer->is_reachable && was_working && stored_range(peer).maxt < plan->deferred.maxt)
        add_within(&complete, &plan->missing, plan->deferred);

    /* The part of another peer is as good as that of a lost one. */
    for (size_t i = 0; !peer->is_reachable && i < plan->peers_count; i++)
        remove_all(&offered, &plan->peers[i].copied);
    add_all(&offered, &complete);
    add_all(&outlook->remaining, &offered);

    remove_all(&offered, &peer->failed);
    if (peer->is_reachable) {
        add_all(available, &offered);
        outlook->rules_should_wait |= !peer->state.is_waiting && offered.n > 0;
        outlook->has_complete_source |= complete.n > 0;
    }
    intervals_deinit(&complete);
    intervals_deinit(&offered);
}

struct copy_outlook copy_plan_outlook(const struct copy_plan *plan)
{
    struct copy_outlook outlook = { 0 };
    struct intervals available = { 0 };
    for (size_t i = 0; i < plan->peers_count; i++) {
        if (plan->peers[i].kind == COPY_PEER_REPLICA)
            add_replica(plan, &plan->peers[i], &outlook, &available);
        else if (plan->peers[i].kind == COPY_PEER_UNKNOWN)
            add_all(&outlook.remaining, &plan->missing);
    }

    for (size_t i = 0; i < outlook.remaining.n; i++)
        outlook.is_stuck |= !intervals_contain(&available, outlook.remaining.v[i].mint,
                                               outlook.remaining.v[i].maxt);
    intervals_deinit(&available);
    return outlook;
}
