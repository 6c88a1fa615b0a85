/* Predicts the next notification of each group that has a selected alert, and takes the earliest.
 *
 * It mirrors two decisions. A repeat is skipped while all alerts of the group are acknowledged
 * (notify/pipeline/stages.c). A step that falls due during an acknowledgement is postponed, and the
 * first flush after its end notifies the route's receiver again (dispatch/derived.c). */
#include "api/alertmanager/forecast_int.h"

#include "base/minmax.h"

#define NEVER INT64_MAX

/* These bound the work of one request. Reading a log entry takes time in proportion to the size of
 * its group, so that is done only once for each group and step. */
#define GROUPS_MAX           500
#define TIMERS_MAX           20000
#define SCHEDULE_CHANGES_MAX 16

/* One question to the alert thread, about a group's route or one of its steps. */
struct question {
    struct api_alert_route lookup;
    const struct api_alert_route *primary; /* The lookup that has the timer of the group. */

    /* When the acknowledgement of the alert ends, or for a question about log entries the first
     * one in the group. It is 0 if there is none. */
    wall_ms acknowledged_until;
    struct question *next;
};

struct forecast {
    struct listing *listing;
    const struct ack_index *acks;
    struct question *questions;
    size_t groups_count, timers_count, questions_count;
};

/* ---- Questions ---- */

static bool can_be_notified(const struct dispatch_alert_row *row, struct wire_time now)
{
    return wire_time_cmp(row->ends_at, now) > 0 && !row->stale && !row->inhibited &&
           row->silenced_by_count == 0;
}

static wall_ms acknowledged_until(const struct forecast *forecast,
                                  const struct dispatch_alert_row *row)
{
    const struct ack *ack =
        ack_index_find(forecast->acks, row->alert->fp, row->ack_period, forecast->listing->now);
    return ack ? wire_time_to_ms(ack->expires_at) : 0;
}

static struct question *add_question(struct forecast *forecast, const struct route *route,
                                     const struct dispatch_group_row *group,
                                     const struct dispatch_alert_row *row)
{
    struct question *question = ARENA_NEW(forecast->listing->arena, struct question);
    question->lookup = (struct api_alert_route){ .alert = row->alert->nflog_hash,
                                                 .fp = row->alert->fp,
                                                 .route = route,
                                                 .group = group->labels };
    question->next = forecast->questions;
    forecast->questions = question;
    forecast->questions_count++;
    return question;
}

static void add_group(struct forecast *forecast, const struct dispatch_group_row *group,
                      const struct map64 *alerts)
{
    struct listing *listing = forecast->listing;
    const struct dispatch_view *view = listing->view;

    /* If a selected alert still awaits its first notification, it is the one that began last. */
    const struct dispatch_alert_row *newest = NULL;
    wall_ms repeats_from = NEVER;
    for (size_t i = 0; i < group->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[group->alerts[i]];
        if (!can_be_notified(row, listing->now))
            continue;
        repeats_from = min_i64(repeats_from, acknowledged_until(forecast, row));
        if (map64_get(alerts, row->alert->fp) && (!newest || row->began_at > newest->began_at))
            newest = row;
    }
    if (!newest || ++forecast->groups_count > GROUPS_MAX)
        return;

    struct question *primary = add_question(forecast, group->route, group, newest);
    primary->primary = &primary->lookup;
    primary->acknowledged_until = repeats_from;
    listing_ask_for_log(listing, &primary->lookup);

    for (size_t k = 0; k < group->route->derived_count; k++) {
        const struct route *step = route_tree_at(view->routes, group->route->derived_first + k);
        if (step->kind != ROUTE_ESCALATION)
            continue;
        struct question *repeat = add_question(forecast, step, group, newest);
        repeat->primary = &primary->lookup;
        repeat->acknowledged_until = repeats_from;
        listing_ask_for_log(listing, &repeat->lookup);

        for (size_t i = 0; i < group->alerts_count; i++) {
            const struct dispatch_alert_row *row = &view->alerts[group->alerts[i]];
            if (!can_be_notified(row, listing->now) || !map64_get(alerts, row->alert->fp) ||
                ++forecast->timers_count > TIMERS_MAX)
                continue;
            struct question *timer = add_question(forecast, step, group, row);
            timer->primary = &primary->lookup;
            timer->acknowledged_until = acknowledged_until(forecast, row);
        }
    }
}

struct forecast *forecast_begin(struct listing *listing, const struct ack_index *acks,
                                const struct map64 *alerts, struct api_deliveries_op *op)
{
    struct forecast *forecast = ARENA_NEW(listing->arena, struct forecast);
    *forecast = (struct forecast){ .listing = listing, .acks = acks };
    for (size_t i = 0; i < listing->view->groups_count && !api_cancelled(listing->call); i++)
        add_group(forecast, &listing->view->groups[i], alerts);
    if (forecast->groups_count > GROUPS_MAX || forecast->timers_count > TIMERS_MAX) {
        forecast->questions = NULL;
        return forecast;
    }

    struct api_alert_route **lookups = arena_alloc_array(
        listing->arena, op->alert_routes_count + forecast->questions_count, sizeof *lookups);
    for (size_t i = 0; i < op->alert_routes_count; i++)
        lookups[i] = op->alert_routes[i];
    for (struct question *question = forecast->questions; question; question = question->next)
        lookups[op->alert_routes_count++] = &question->lookup;
    op->alert_routes = lookups;
    return forecast;
}

/* ---- Prediction ---- */

static bool is_open(const struct route *route, wall_ms t)
{
    return notify_schedule_at(route_schedule(route), wire_time_from_ms(t), /*arena=*/NULL,
                              /*names=*/NULL) == SCHEDULE_OPEN;
}

/* Returns the first time after t at which one of the windows begins or ends, or NEVER. */
static wall_ms next_change(const struct notify_window *windows, size_t count, wall_ms t)
{
    wall_ms next = NEVER;
    int64_t change_s;
    for (size_t i = 0; i < count; i++)
        if (time_intervals_next_change(windows[i].v, windows[i].n, t / 1000, &change_s))
            next = min_i64(next, change_s * 1000);
    return next;
}

/* Returns the group's first flush at or after t that no time interval mutes, or NEVER. */
static wall_ms first_flush_from(const struct api_alert_route *primary, wall_ms t)
{
    const struct route *route = primary->route;
    const int64_t interval_ms = route->group_interval_ms;
    for (int i = 0; primary->next_flush && t != NEVER && i < SCHEDULE_CHANGES_MAX; i++) {
        const int64_t ahead_ms = max_i64(t - primary->next_flush, 0);
        const wall_ms flush =
            primary->next_flush + (ahead_ms + interval_ms - 1) / interval_ms * interval_ms;
        if (is_open(route, flush))
            return flush;
        t = min_i64(next_change(route->active, route->active_count, flush),
                    next_change(route->mute, route->mute_count, flush));
    }
    return NEVER;
}

/* Predicts the first notification or the repeat that follows from the log entries. */
static wall_ms predict_from_log(const struct question *question)
{
    const struct api_alert_route *lookup = &question->lookup;
    wall_ms from = NEVER;
    for (size_t i = 0; i < lookup->logged_count; i++) {
        const struct api_nflog_entry *entry = &lookup->logged[i];
        if (entry->has_alert)
            from = min_i64(from, max_i64(entry->logged_at + lookup->route->repeat_interval_ms + 1,
                                         question->acknowledged_until));
        else if (lookup == question->primary)
            from = 0;
    }
    return first_flush_from(question->primary, from);
}

/* Predicts the notification that an escalation timer causes. */
static wall_ms predict_from_timer(const struct question *question, wall_ms now)
{
    const wall_ms due = question->lookup.due;
    if (question->lookup.is_postponed)
        return first_flush_from(question->primary, question->acknowledged_until);
    if (due <= now)
        return NEVER;
    if (due >= question->acknowledged_until && is_open(question->primary->route, due))
        return due;
    return first_flush_from(question->primary, max_i64(due, question->acknowledged_until));
}

wall_ms forecast_next(const struct forecast *forecast)
{
    const wall_ms now = wire_time_to_ms(forecast->listing->now);
    wall_ms next = NEVER;
    for (const struct question *question = forecast->questions;
         question && !api_cancelled(forecast->listing->call); question = question->next) {
        if (question->lookup.group_key.n)
            next = min_i64(next, predict_from_log(question));
        else
            next = min_i64(next, predict_from_timer(question, now));
    }

    /* Whole seconds hide the jitter of monotonic timers, which would change the entity tag. */
    return next == NEVER ? 0 : next / 1000 * 1000;
}
