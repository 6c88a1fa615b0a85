/* GET /api/v2/tocsin/routes?filter= returns the routing tree in preorder, with the number of alerts
 * on each route and the routes that the filter's labels match. */
#include "api/alertmanager/listing_int.h"

struct route_count {
    size_t direct, subtree; /* The alerts on this route, and the distinct alerts in its subtree. */
    const struct dispatch_alert_row
        *last_counted; /* Keeps an alert from counting twice in a subtree. */
    bool matched;
};

static void count_routes(struct listing *listing, struct route_count *counts)
{
    const struct dispatch_view *view = listing->view;
    for (size_t i = 0; i < view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[i];
        if (!row->routes || !listing_is_firing(listing, row))
            continue;

        for (size_t k = 0; k < row->routes->n; k++) {
            const struct route *route = route_tree_at(view->routes, row->routes->v[k]);
            counts[route->index].direct++;
            for (; route && counts[route->index].last_counted != row; route = route->parent) {
                counts[route->index].subtree++;
                counts[route->index].last_counted = row;
            }
        }
    }
}

static void write_seconds(struct json_writer *w, struct str key, int64_t duration_ms)
{
    jw_kv_f64(w, key, (double)duration_ms / 1000);
}

static void write_grouping(struct json_writer *w, const struct route *route)
{
    jw_key_array(w, STR("groupBy"));
    if (route->group_by_all)
        jw_str(w, STR("..."));
    else
        for (size_t i = 0; i < route->group_by_count; i++)
            jw_str(w, route->group_by[i]);
    jw_array_end(w);
    write_seconds(w, STR("groupWaitSeconds"), route->group_wait_ms);
    write_seconds(w, STR("groupIntervalSeconds"), route->group_interval_ms);
    write_seconds(w, STR("repeatIntervalSeconds"), route->repeat_interval_ms);
}

static void write_intervals(struct listing *listing, struct str key,
                            const struct notify_window *windows, size_t count)
{
    struct json_writer *w = &listing->json;
    if (count == 0)
        return;

    jw_key_array(w, key);
    for (size_t i = 0; i < count; i++) {
        jw_object(w);
        jw_kv(w, STR("name"), windows[i].name);
        jw_kv_bool(w, STR("containsNow"),
                   notify_window_count_matches(&windows[i], listing->now) > 0);
        jw_object_end(w);
    }
    jw_array_end(w);
}

/* Writes the receiver of a configured or derived route, its integrations and its fallbacks. */
static void write_destination(struct listing *listing, const struct route *route)
{
    struct json_writer *w = &listing->json;
    const struct notify_receiver *receiver = &listing->view->receivers->v[route->receiver_index];
    jw_kv(w, STR("receiver"), route->receiver);
    jw_key_array(w, STR("integrations"));
    for (size_t i = 0; i < receiver->n; i++)
        if (receiver->v[i].idx == 0)
            jw_str(w, str_c(receiver->v[i].name));
    jw_array_end(w);
    if (route->rotation)
        jw_kv_strs(w, STR("rotation"), route->rotation->members.v, route->rotation->members.n);

    if (route->fallback) {
        jw_key_object(w, STR("fallback"));
        write_seconds(w, STR("afterSeconds"), route->fallback->fallback_after_ms);
        write_destination(listing, route->fallback);
        jw_object_end(w);
    }
}

static void write_escalation(struct listing *listing, const struct route *route)
{
    struct json_writer *w = &listing->json;
    if (route->steps_count == 0)
        return;

    jw_key_array(w, STR("escalation"));
    for (size_t i = 0; i < route->derived_count; i++) {
        const struct route *step = route_tree_at(listing->view->routes, route->derived_first + i);
        if (step->kind != ROUTE_ESCALATION || route_is_step_of_member(step))
            continue;
        jw_object(w);
        write_seconds(w, STR("afterSeconds"), step->step_after_ms);
        write_destination(listing, step);
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_routes(struct listing *listing)
{
    const struct route_tree *tree = listing->view->routes;
    struct json_writer *w = &listing->json;
    struct buf text = { 0 };
    size_t routes_count = route_tree_count(tree);
    struct route_count *counts =
        arena_alloc_array(listing->arena, route_tree_count_all(tree), sizeof *counts);
    uint32_t *matched = arena_alloc_array(listing->arena, routes_count, sizeof *matched);

    count_routes(listing, counts);
    if (listing->filters.n) {
        const size_t matched_count = route_tree_match(
            tree, api_filter_labels(listing->arena, &listing->filters), matched, routes_count);
        for (size_t i = 0; i < matched_count; i++)
            counts[matched[i]].matched = true;
    }

    jw_key_array(w, STR("routes"));
    for (size_t i = 0; i < routes_count; i++) {
        const struct route *route = route_tree_at(tree, i);
        jw_object(w);
        if (route->parent)
            jw_kv_u64(w, STR("parent"), route->parent->index);
        buf_reset(&text);
        matchers_write(&text, &route->matchers);
        jw_kv(w, STR("matchers"), buf_view(&text));
        write_destination(listing, route);
        write_escalation(listing, route);
        write_grouping(w, route);
        write_intervals(listing, STR("muteTimeIntervals"), route->mute, route->mute_count);
        write_intervals(listing, STR("activeTimeIntervals"), route->active, route->active_count);
        jw_kv_bool(w, STR("continue"), route->continues);
        jw_kv_u64(w, STR("alerts"), counts[i].direct);
        jw_kv_u64(w, STR("subtreeAlerts"), counts[i].subtree);
        jw_kv_bool(w, STR("matched"), counts[i].matched);
        jw_object_end(w);
    }
    jw_array_end(w);
    buf_deinit(&text);
}

static void on_view(struct api_op *op)
{
    listing_respond(op->state, op, write_routes, listing_end);
}

/* Returns true if the filter describes one alert: each label has one `=` matcher. */
static bool is_label_set(struct arena *arena, const struct matchers *filters)
{
    struct str *names = arena_alloc_array(arena, filters->n, sizeof *names);
    for (size_t i = 0; i < filters->n; i++) {
        if (filters->v[i].op != MATCH_EQ)
            return false;
        names[i] = filters->v[i].name;
    }
    return str_sort_unique(names, filters->n, /*limit=*/0) == filters->n;
}

void api_get_routes(struct api_call *call)
{
    struct listing *listing = ARENA_NEW(call->req->arena, struct listing);
    call->op.state = listing;
    if (!listing_begin(call, listing))
        return;

    if (is_label_set(call->req->arena, &listing->filters)) {
        api_submit(call, API_GROUPS, on_view);
    } else {
        listing_end(listing);
        api_respond_bad(
            call, STR("filter: expected the labels of an alert, each once as name=\"value\""));
    }
}
