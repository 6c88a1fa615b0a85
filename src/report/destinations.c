/* Tracks the current state of each destination (internals/outcomes.md): its metrics, its last
 * attempt overall and for each group, and the warning about a receiver that keeps failing. */
#include "report/reporter_int.h"

#include "base/mem.h"
#include "base/minmax.h"

/* Failures for this long raise the warning, which then lasts as long after the last one. */
static const int64_t WARNING_MS = 5 * 60 * 1000;

/* A group that still fails does so again within its flush timeout and this time. */
static const int64_t NEXT_FAILURE_MS = 2 * 60 * 1000;

static const double delay_bounds[] = { 1, 5, 15, 35, 60, 120, 300, 360, 600, 1800, 3600 };

const struct metric_desc outcome_metrics[] = {
    METRIC_VEC(COUNTER, struct outcome_stats, incidents, "tocsin_incidents_total",
               "Incidents by their outcome at an integration: notified, muted, brief, missed or "
               "unknown. A delivery by any replica counts. An idle receiver has no series.",
               "receiver,integration,outcome"),
    METRIC_VEC(COUNTER, struct outcome_stats, undelivered, "tocsin_incidents_undelivered_total",
               "Incidents that ended while their delivery to an integration was failing.",
               "receiver,integration"),
    METRIC_HIST_VEC(struct outcome_stats, delay, "tocsin_incident_notification_delay_seconds",
                    "Time from the first report of an incident to its first accepted notification.",
                    "receiver,integration", delay_bounds),
};
const size_t outcome_metrics_count = ARRAY_LEN(outcome_metrics);

/* ---- Destinations ---- */

/* The result is valid until the next call. */
static struct destination_name name_of(struct destinations *all, struct str key,
                                       const struct nflog_receiver *receiver)
{
    buf_reset(&all->text);
    buf_printf(&all->text, "%.*s/%.*s[%u]", STR_ARG(receiver->name), STR_ARG(receiver->integration),
               (unsigned)receiver->idx);
    return (struct destination_name){ buf_view(&all->text), route_derivation_of_key(key) };
}

struct destination *reporter_destination_find(struct destinations *all, struct str key,
                                              const struct nflog_receiver *receiver)
{
    return map64_get(&all->by_id, destination_id(name_of(all, key, receiver)));
}

/* Returns the destination of an integration on a route, with a new reference. */
static struct destination *acquire(struct destinations *all, const struct route *route,
                                   const struct notify_integration *integration)
{
    const struct nflog_receiver parts = { route->receiver, str_c(integration->name),
                                          integration->idx };
    const struct destination_name name = name_of(all, route->key, &parts);
    struct destination *to = map64_get(&all->by_id, destination_id(name));
    if (!to) {
        to = mem_alloc_array(1, sizeof *to + name.integration.n + name.derivation.n);
        char *text = (char *)(to + 1);
        to->name.integration = str_copy_to(&text, name.integration);
        to->name.derivation = str_copy_to(&text, name.derivation);
        to->receiver = destination_receiver(to->name.integration);
        to->type = str_sub(to->name.integration, to->receiver.n + 1, parts.integration.n);
        map64_put(&all->by_id, destination_id(name), to);
    }
    to->refs++;
    to->is_configured = true;
    to->alerts_max = integration->alerts_max;
    to->send_resolved = integration->send_resolved;
    to->settings_hash = integration->settings_hash;
    return to;
}

void reporter_destination_expose(struct destinations *all, struct destination *to)
{
    ASSERT(to->is_configured); /* Only a configuration removes series. */
    if (to->is_exposed)
        return;
    to->is_exposed = true;

    struct str labels[] = { to->receiver, to->type, STR_EMPTY };
    to->delay = metric_vec_histogram(all->stats.delay, labels);
    to->undelivered = metric_vec_counter(all->stats.undelivered, labels);
    for (enum outcome outcome = 0; outcome < OUTCOMES; outcome++) {
        labels[2] = outcome_name(outcome);
        to->counts[outcome] = metric_vec_counter(all->stats.incidents, labels);
    }
}

void reporter_destination_release(struct destinations *all, struct destination *to)
{
    to->refs--;
    if (to->refs > 0)
        return;
    map64_remove(&all->by_id, destination_id(to->name));
    buf_deinit(&to->last.error);
    buf_deinit(&to->sent_warning);
    buf_deinit(&to->test_error);
    mem_free(to);
}

static void release_routes(struct destinations *all, struct route_destinations *routes, size_t n)
{
    for (size_t r = 0; r < n; r++) {
        for (size_t i = 0; i < routes[r].n; i++)
            reporter_destination_release(all, routes[r].v[i]);
        mem_free(routes[r].v);
    }
    mem_free(routes);
}

static void remove_unused_series(struct destinations *all)
{
    struct map64 used = { 0 };
    struct destination *to;
    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;)
        if (to->is_configured)
            map64_put(&used, str_hash(to->type, str_hash(to->receiver, 0)), to);

    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;) {
        if (map64_get(&used, str_hash(to->type, str_hash(to->receiver, 0))))
            continue;
        struct str labels[] = { to->receiver, to->type, STR_EMPTY };
        metric_vec_remove(all->stats.delay, labels);
        metric_vec_remove(all->stats.undelivered, labels);
        for (enum outcome outcome = 0; outcome < OUTCOMES; outcome++) {
            labels[2] = outcome_name(outcome);
            metric_vec_remove(all->stats.incidents, labels);
        }
    }
    map64_deinit(&used);
}

void reporter_destinations_configure(struct destinations *all, const struct dispatch_config *config)
{
    static const struct notify_integration none = { .name = "none" };
    struct destination *to;
    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;) {
        to->is_configured = false;
        to->is_exposed = false;
    }

    const size_t routes_count = route_tree_count_all(config->routes);
    struct route_destinations *by_route = mem_alloc_array(routes_count, sizeof *by_route);
    for (size_t r = 0; r < routes_count; r++) {
        const struct route *route = route_tree_at(config->routes, r);
        const struct notify_receiver *receiver = &config->receivers->v[route->receiver_index];
        by_route[r].n = max_size(receiver->n, 1);
        by_route[r].v = mem_alloc_array(by_route[r].n, sizeof(struct destination *));
        for (size_t i = 0; i < by_route[r].n; i++)
            by_route[r].v[i] = acquire(all, route, receiver->n ? &receiver->v[i] : &none);
    }

    remove_unused_series(all);
    release_routes(all, all->by_route, all->routes_count);
    all->by_route = by_route;
    all->routes_count = routes_count;
    all->has_unrecorded_settings = true;
    map64_deinit(&all->groups);
}

void reporter_destinations_init(struct destinations *all)
{
    arena_init(&all->arena, ARENA_NO_LIMIT);
    metric_stats_init(outcome_metrics, outcome_metrics_count, &all->stats);
}

void reporter_destinations_deinit(struct destinations *all)
{
    release_routes(all, all->by_route, all->routes_count);
    ASSERT(all->by_id.count == 0);
    map64_deinit(&all->by_id);
    map64_deinit(&all->groups);
    map_deinit(&all->failing);
    arena_deinit(&all->arena);
    buf_deinit(&all->text);
    metric_stats_deinit(outcome_metrics, outcome_metrics_count, &all->stats);
}

struct outcome_stats *reporter_outcome_stats(struct reporter *reporter)
{
    return &reporter->destinations.stats;
}

/* ---- Last attempts ---- */

/* The warning of a delivered notification is listed for this long. */
#define SENT_WARNING_MS (24 * 60 * 60 * 1000)

static void update_times(struct attempt_times *times, struct last_attempt attempt)
{
    times->sent_at = max_i64(times->sent_at, attempt.sent_at);
    if (attempt.failed_at > times->failed_at) {
        times->failed_at = attempt.failed_at;
        buf_reset(&times->error);
        buf_str(&times->error, attempt.error);
    }
}

/* Returns the last attempt of a group at a destination, or NULL if there is no such group. */
static struct attempt_times *times_of(const struct destinations *all, struct str group_key,
                                      const struct destination *to)
{
    struct observed_group *group =
        map64_get(&all->groups, notification_group_id(group_key, to->receiver));
    for (size_t i = 0; group && i < group->attempts_count; i++)
        if (all->by_route[group->route->index].v[i] == to)
            return &group->attempts[i];
    return NULL;
}

void reporter_destination_attempted(struct destinations *all, struct destination *to,
                                    struct str group_key, struct last_attempt attempt)
{
    struct attempt_times *of_group = times_of(all, group_key, to);
    if (of_group)
        update_times(of_group, attempt);
    const bool was_failing = reporter_repairs_is_due(to);
    update_times(&to->last, attempt);
    all->warnings_changed |= all->failing.count > 0 && was_failing != reporter_repairs_is_due(to);
    all->has_unrecorded_settings |= reporter_repairs_needs_record(to);
    if (to->last.sent_at >= to->last.failed_at) {
        to->failing_until = (mono_ms){ 0 };
        to->has_warned = false;
    }
}

static struct last_attempt copy_times(const struct attempt_times *times, struct arena *arena)
{
    if (times->sent_at >= times->failed_at)
        return (struct last_attempt){ .sent_at = times->sent_at };
    return (struct last_attempt){ times->sent_at, times->failed_at,
                                  arena_str(arena, buf_view(&times->error)) };
}

struct last_attempt reporter_last_attempt(const struct reporter *reporter, struct str group_key,
                                          struct str integration, struct arena *arena)
{
    const struct destinations *all = &reporter->destinations;
    const struct destination_name name = { integration, route_derivation_of_key(group_key) };
    const struct destination *to = map64_get(&all->by_id, destination_id(name));
    const struct attempt_times *times = to ? times_of(all, group_key, to) : NULL;
    return times ? copy_times(times, arena) : (struct last_attempt){ 0 };
}

struct reporter_attempts reporter_list_attempts(const struct reporter *reporter,
                                                struct arena *arena)
{
    const struct destinations *all = &reporter->destinations;
    struct reporter_attempts list = { 0 };
    size_t capacity = 0;
    const struct destination *to;
    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;) {
        const bool has_test =
            to->tested_at && (!to->test_error.n || to->tested_at >= to->changed_at);
        if (!to->is_configured || (!to->last.sent_at && !to->last.failed_at && !has_test))
            continue;
        ARENA_RESERVE(arena, list.integrations, capacity, list.integrations_count + 1);
        struct integration_attempt row = { .name = arena_str(arena, to->name.integration),
                                           .last = copy_times(&to->last, arena) };
        if (has_test) {
            row.tested_at = to->tested_at;
            row.test_error = arena_str(arena, buf_view(&to->test_error));
        }
        row.is_outdated = row.last.failed_at && row.last.failed_at < to->changed_at;
        if (to->sent_warning_at > wire_time_to_ms(reporter->wall) - SENT_WARNING_MS &&
            to->sent_warning_at >= to->changed_at) {
            row.warning = arena_str(arena, buf_view(&to->sent_warning));
            row.warning_at = to->sent_warning_at;
        }
        list.integrations[list.integrations_count++] = row;
    }

    capacity = 0;
    const struct observed_group *group;
    for (size_t cursor = 0; (group = map64_next(&all->groups, &cursor)) != NULL;) {
        for (size_t i = 0; i < group->attempts_count; i++) {
            const struct attempt_times *times = &group->attempts[i];
            if (!times->sent_at && !times->failed_at)
                continue;
            to = all->by_route[group->route->index].v[i];
            struct group_attempt row = { .id = str_hash(to->name.integration, group->api_id),
                                         .last = copy_times(times, arena) };
            if (times->sent_at)
                reporter_outcomes_of_group(reporter, group, to, arena, &row);
            ARENA_RESERVE(arena, list.groups, capacity, list.groups_count + 1);
            list.groups[list.groups_count++] = row;
        }
    }
    return list;
}

/* ---- Warnings ---- */

static struct builtin_failing_receiver *failing_receiver(struct destinations *all, struct str name)
{
    struct builtin_failing_receiver *receiver = map_get(&all->failing, name);
    if (!receiver) {
        receiver = ARENA_NEW(&all->arena, struct builtin_failing_receiver);
        receiver->name = arena_str(&all->arena, name);
        map_put(&all->failing, receiver->name, receiver);
    }
    return receiver;
}

static struct builtin_delivery_error describe_error(const struct destination *to)
{
    return builtin_delivery_error_of(str_from(to->name.integration, to->receiver.n + 1),
                                     to->failure_cause, to->failure_http_status);
}

void reporter_destination_warn(struct destinations *all, struct destination *to, mono_ms now)
{
    struct builtin_failing_receiver *receiver = failing_receiver(all, to->receiver);
    receiver->until = mono_add(now, WARNING_MS);
    receiver->error = describe_error(to);
    to->has_warned = to->last.failed_at > to->last.sent_at;
    all->warnings_changed = true;
}

void reporter_destination_failed(struct destinations *all, struct destination *to, mono_ms now,
                                 const struct notify_failed_attempt *attempt)
{
    /* After a permanent error, the next attempt is made by the next flush. */
    const uint64_t group = str_hash(attempt->group_key, 0);
    if (!mono_before(now, to->failing_until)) {
        to->failing_group = group;
        to->failing_since = now;
    }
    const bool continues = group == to->failing_group;
    if (continues)
        to->failing_until = mono_add(now, attempt->flush_timeout_ms + NEXT_FAILURE_MS);

    struct builtin_failing_receiver *receiver = failing_receiver(all, to->receiver);
    to->failure_cause = attempt->cause;
    to->failure_http_status = attempt->http_status;
    receiver->local_error = describe_error(to);
    all->warnings_changed |= receiver->failing_integrations > 0;

    /* Once a peer delivers again, the failures of this replica must not prolong the warning. */
    if ((to->has_warned && mono_before(now, receiver->until)) ||
        (continues && now.ms - to->failing_since.ms >= WARNING_MS))
        reporter_destination_warn(all, to, now);
}

void reporter_destination_health_changed(void *arg, struct str name, bool is_failing)
{
    struct reporter *reporter = arg;
    struct destinations *all = &reporter->destinations;
    struct builtin_failing_receiver *receiver = failing_receiver(all, name);
    if (is_failing) {
        receiver->failing_integrations++;
        all->failing_integrations++;
    } else {
        receiver->failing_integrations--;
        all->failing_integrations--;
    }
    all->warnings_changed = true;
}

/* Returns true if the receiver has a success, and none of its destinations is failing. */
static bool works_again(const struct destinations *all, struct str receiver)
{
    bool has_success = false;
    const struct destination *to;
    for (size_t cursor = 0; (to = map64_next(&all->by_id, &cursor)) != NULL;) {
        if (!to->is_configured || !str_eq(to->receiver, receiver))
            continue;
        if (reporter_repairs_is_due(to))
            return false;
        has_success |= to->last.sent_at || to->tested_at;
    }
    return has_success;
}

bool reporter_take_failing_receivers(struct reporter *reporter,
                                     struct builtin_failing_receivers *out)
{
    struct destinations *all = &reporter->destinations;
    if (!all->warnings_changed)
        return false;
    all->warnings_changed = false;

    out->n = 0;
    const struct builtin_failing_receiver *receiver;
    for (size_t cursor = 0; (receiver = map_next(&all->failing, &cursor)) != NULL;) {
        const bool has_warning =
            mono_before(reporter->now, receiver->until) || receiver->failing_integrations > 0;
        if (!has_warning || out->n == BUILTIN_RECEIVERS_MAX)
            continue;
        out->v[out->n] = *receiver;
        out->v[out->n++].works_again = works_again(all, receiver->name);
    }
    return true;
}

size_t reporter_failing_integrations(const struct reporter *reporter)
{
    return reporter->destinations.failing_integrations;
}
