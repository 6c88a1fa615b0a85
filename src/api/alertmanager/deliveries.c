/* Joins the groups of a view with the notification log and the history; see deliveries_int.h. The
 * index is built at its first use, so a request that matches no alert does not read the history. */
#include "api/alertmanager/deliveries_int.h"

#include "base/mem.h"
#include "base/minmax.h"

#define RESULTS_MAX 12

struct last_attempt {
    wall_ms at;
    struct str error;
    bool failed, has_firing;
};
struct integration_status {
    struct str name; /* For example "pager/webhook[0]". */
    struct last_attempt last;
    size_t failing_groups;
};

void delivery_index_deinit(struct delivery_index *index)
{
    mem_free(index->logged.v);
    history_view_free(index->history);
    map64_deinit(&index->attempts);
    map_deinit(&index->integrations);
    buf_deinit(&index->group_key);
    buf_deinit(&index->text);
}

/* ---- Building the index ---- */

static void add_attempt(struct delivery_index *index, uint64_t key, struct last_attempt attempt)
{
    struct last_attempt *last = map64_get(&index->attempts, key);
    if (!last) {
        last = ARENA_NEW(index->listing->arena, struct last_attempt);
        map64_put(&index->attempts, key, last);
    }
    if (attempt.at > last->at)
        *last = attempt;
}

static struct integration_status *status_of(struct delivery_index *index, struct str name)
{
    struct integration_status *status = map_get(&index->integrations, name);
    if (!status) {
        status = ARENA_NEW(index->listing->arena, struct integration_status);
        status->name = arena_str(index->listing->arena, name);
        map_put(&index->integrations, status->name, status);
    }
    return status;
}

static void add_event(struct delivery_index *index, const struct history_event *event)
{
    const size_t bracket = str_rfind_byte(event->receiver, '[');
    if (bracket >= event->receiver.n || !str_ends(event->receiver, STR("]")))
        return;

    /* The history has "pager/webhook[0]" where a key of the log has "pager/webhook/0". */
    buf_reset(&index->text);
    buf_str(&index->text, event->group);
    buf_byte(&index->text, ':');
    buf_str(&index->text, str_sub(event->receiver, 0, bracket));
    buf_byte(&index->text, '/');
    buf_str(&index->text, str_sub(event->receiver, bracket + 1, event->receiver.n - bracket - 2));

    const struct last_attempt attempt = { .at = event->at,
                                          .error = event->text,
                                          .failed = event->kind == HISTORY_FAILED,
                                          .has_firing = event->count > event->resolved };
    add_attempt(index, nflog_key_hash(buf_view(&index->text)), attempt);

    struct integration_status *status = status_of(index, event->receiver);
    if (attempt.at > status->last.at)
        status->last = attempt;
}

static void build_index(struct delivery_index *index)
{
    struct listing *listing = index->listing;
    if (index->is_built)
        return;
    index->is_built = true;

    for (size_t i = 0; i < index->logged.n; i++) {
        const struct nflog_digest_entry *entry = &index->logged.v[i];
        add_attempt(index, entry->key_hash,
                    (struct last_attempt){ .at = entry->at, .has_firing = entry->has_firing });
    }

    struct history_event event;
    while (!api_cancelled(listing->call) &&
           history_view_next(index->history, &listing->scratch, &event)) {
        if (event.kind == HISTORY_SENT || event.kind == HISTORY_FAILED)
            add_event(index, &event);
        arena_reset(&listing->scratch);
    }
    api_hold(listing->call, index->attempts.capacity * sizeof *index->attempts.slots);
}

/* ---- The results of a group ---- */

/* Returns when the oldest firing alert of the group began, or INT64_MAX if none is firing. */
static wall_ms firing_since(const struct listing *listing, const struct dispatch_group_row *group)
{
    wall_ms since = INT64_MAX;
    for (size_t i = 0; i < group->alerts_count; i++) {
        const struct dispatch_alert_row *row = &listing->view->alerts[group->alerts[i]];
        if (wire_time_cmp(row->ends_at, listing->now) >= 0)
            since = min_i64(since, row->began_at);
    }
    return since;
}

static enum delivery_state state_of(const struct last_attempt *last, wall_ms since)
{
    if (last && last->failed)
        return last->at >= since ? DELIVERY_STATE_FAILED : DELIVERY_STATE_NONE;
    if (last && last->has_firing)
        return last->at >= since ? DELIVERY_STATE_SENT : DELIVERY_STATE_EARLIER;
    return DELIVERY_STATE_NONE;
}

/* Appends the results of the integrations of one route to `out`, which must have room for them. */
static void add_route(struct delivery_index *index, const struct route *route, struct labels labels,
                      wall_ms since, struct group_deliveries *out)
{
    const struct notify_receiver *receiver =
        &index->listing->view->receivers->v[route->receiver_index];
    buf_reset(&index->group_key);
    route_group_key_write(&index->group_key, route, labels);

    for (size_t i = 0; i < receiver->n; i++) {
        const struct notify_integration *integration = &receiver->v[i];
        buf_reset(&index->text);
        nflog_key_write(
            &index->text, buf_view(&index->group_key),
            &(struct nflog_receiver){ receiver->name, str_c(integration->name), integration->idx });
        const struct last_attempt *last =
            map64_get(&index->attempts, nflog_key_hash(buf_view(&index->text)));

        struct delivery_result result = { .route = route,
                                          .integration = integration,
                                          .state = state_of(last, since) };
        const bool failed = result.state == DELIVERY_STATE_FAILED;
        if (route->kind != ROUTE_CONFIGURED && !failed && result.state != DELIVERY_STATE_SENT)
            continue;
        if (result.state != DELIVERY_STATE_NONE) {
            result.at = last->at;
            result.error = last->error;
        }
        out->v[out->n++] = result;

        /* The failure of a fallback does not matter once its primary has recovered. */
        out->flags[DELIVERY_UNDELIVERED] |= failed && route->kind != ROUTE_FALLBACK;
        out->flags[DELIVERY_ESCALATED] |= route->step > 0;
        out->flags[DELIVERY_FALLBACK] |= route->kind == ROUTE_FALLBACK;
        if (index->listing->selected.routes[route->index])
            out->last_at = max_i64(out->last_at, result.at);
    }
}

const struct group_deliveries *delivery_index_find(struct delivery_index *index,
                                                   const struct dispatch_group_row *group)
{
    const struct dispatch_view *view = index->listing->view;
    const struct route *route = group->route;
    const uint32_t derived_end = route->derived_first + route->derived_count;
    const wall_ms since = firing_since(index->listing, group);
    build_index(index);

    size_t capacity = view->receivers->v[route->receiver_index].n;
    for (uint32_t i = route->derived_first; i < derived_end; i++)
        capacity += view->receivers->v[route_tree_at(view->routes, i)->receiver_index].n;
    struct group_deliveries *found = ARENA_NEW(index->listing->arena, struct group_deliveries);
    found->v = arena_alloc_array(index->listing->arena, capacity, sizeof *found->v);

    add_route(index, route, group->labels, since, found);
    for (uint32_t i = route->derived_first; i < derived_end; i++)
        add_route(index, route_tree_at(view->routes, i), group->labels, since, found);
    return found;
}

/* ---- Encoding ---- */

/* Returns the name of the result's integration, which is valid until the index is used again. */
static struct str integration_name(struct delivery_index *index,
                                   const struct delivery_result *result)
{
    buf_reset(&index->text);
    buf_printf(&index->text, "%.*s/%s[%u]", STR_ARG(result->route->receiver),
               result->integration->name, result->integration->idx);
    return buf_view(&index->text);
}

static void write_result(struct delivery_index *index, const struct delivery_result *result)
{
    static const char *const state_names[] = { [DELIVERY_STATE_FAILED] = "failed",
                                               [DELIVERY_STATE_NONE] = "none",
                                               [DELIVERY_STATE_EARLIER] = "earlier",
                                               [DELIVERY_STATE_SENT] = "sent" };
    struct json_writer *w = &index->listing->json;
    jw_object(w);
    jw_kv(w, STR("integration"), integration_name(index, result));
    jw_kv(w, STR("result"), str_c(state_names[result->state]));
    if (result->at)
        api_write_time(w, STR("at"), wire_time_from_ms(result->at));
    if (result->state == DELIVERY_STATE_FAILED)
        jw_kv(w, STR("error"), listing_shorten(index->listing, result->error));
    if (result->route->step)
        jw_kv_u64(w, STR("step"), result->route->step);
    if (result->route->kind == ROUTE_FALLBACK)
        jw_kv(w, STR("fallbackFor"), result->route->primary->receiver);
    jw_object_end(w);
}

/* Puts failures first and then the results of derived routes, so that the limit omits them last. */
static int by_importance(const void *a, const void *b)
{
    const struct delivery_result *x = a, *y = b;
    if ((x->state == DELIVERY_STATE_FAILED) != (y->state == DELIVERY_STATE_FAILED))
        return x->state == DELIVERY_STATE_FAILED ? -1 : 1;
    if (x->route != y->route)
        return x->route->index > y->route->index ? -1 : 1;
    return (x->integration > y->integration) - (x->integration < y->integration);
}

static bool has_same_destination(const struct delivery_result *a, const struct delivery_result *b)
{
    return a->integration == b->integration && a->route->kind == b->route->kind &&
           a->route->step == b->route->step;
}

void delivery_index_write_results(struct delivery_index *index,
                                  const struct group_deliveries *const *groups, size_t n)
{
    struct delivery_result *merged = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < n && !api_cancelled(index->listing->call); i++) {
        for (size_t k = 0; k < groups[i]->n; k++) {
            const struct delivery_result *result = &groups[i]->v[k];
            size_t at = 0;
            while (at < count && !has_same_destination(&merged[at], result))
                at++;

            if (at == count) {
                MEM_RESERVE(merged, capacity, count + 1);
                merged[count++] = *result;
            } else if (result->state < merged[at].state ||
                       (result->state == merged[at].state && result->at > merged[at].at)) {
                merged[at] = *result;
            }
        }
    }
    mem_sort(merged, count, sizeof *merged, by_importance);

    struct json_writer *w = &index->listing->json;
    jw_key_array(w, STR("deliveries"));
    for (size_t i = 0; i < count && i < RESULTS_MAX; i++)
        write_result(index, &merged[i]);
    jw_array_end(w);
    jw_kv_u64(w, STR("deliveriesTotal"), count);
    mem_free(merged);
}

void delivery_index_write_integrations(struct delivery_index *index)
{
    struct listing *listing = index->listing;
    const size_t groups_count = listing->view ? listing->view->groups_count : 0;
    build_index(index);

    for (size_t i = 0; i < groups_count && !api_cancelled(listing->call); i++) {
        const struct group_deliveries *group =
            delivery_index_find(index, &listing->view->groups[i]);
        for (size_t k = 0; k < group->n; k++) {
            const struct delivery_result *result = &group->v[k];
            if (result->state == DELIVERY_STATE_NONE)
                continue;

            /* A success may be in the notification log only. */
            struct integration_status *status = status_of(index, integration_name(index, result));
            if (result->state != DELIVERY_STATE_FAILED && result->at > status->last.at)
                status->last = (struct last_attempt){ .at = result->at };
            if (result->state == DELIVERY_STATE_FAILED && group->flags[DELIVERY_UNDELIVERED])
                status->failing_groups++;
        }
    }

    struct json_writer *w = &listing->json;
    size_t cursor = 0;
    jw_key_array(w, STR("integrations"));
    for (size_t i = 0; i < index->integrations.count; i++) {
        const struct integration_status *status = map_next(&index->integrations, &cursor);
        jw_object(w);
        jw_kv(w, STR("name"), status->name);
        api_write_time(w, STR("at"), wire_time_from_ms(status->last.at));
        jw_kv_bool(w, STR("ok"), !status->last.failed);
        if (status->last.failed)
            jw_kv(w, STR("error"), listing_shorten(listing, status->last.error));
        jw_kv_u64(w, STR("failingGroups"), status->failing_groups);
        jw_object_end(w);
    }
    jw_array_end(w);
}
