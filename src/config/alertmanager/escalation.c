/* Applies the steps of receivers to routes, and finds rotations that back each other up. See
 * escalation.h. */
#include "config/alertmanager/escalation.h"

/* ---- Steps of receivers ---- */

/* The empty list that keeps a route from inheriting the steps of its parent's receiver. Its address
 * distinguishes it from a list in the file. It is never written to. */
static const struct delayed_receiver no_steps;

/* What a route inherits from its parent. */
struct inherited {
    struct str receiver;
    const struct config_receiver *written_for; /* The receiver of the route that has the steps. */
    bool has_receiver_steps;                   /* The parent runs the steps of its receiver. */
};

static void apply_to_route(struct config *config, struct route_config *route,
                           struct inherited inherited)
{
    if (route->receiver.n)
        inherited.receiver = route->receiver;
    struct config_receiver *receiver =
        map_get(&config->alertmanager->receivers_by_name, inherited.receiver);
    const bool has_steps = receiver->escalation_count > 0;

    /* Undo an earlier call. */
    if (route->escalation == &no_steps || route->escalation == receiver->escalation) {
        route->escalation = nullptr;
        route->escalation_count = 0;
    }

    const bool is_turned_off = route->escalation && route->escalation_count == 0;
    if (route->escalation)
        inherited.written_for = receiver;
    else if (has_steps && !receiver->has_extension_steps && inherited.written_for != receiver)
        inherited.written_for = nullptr;

    receiver->has_route |= has_steps;
    if (inherited.written_for) {
        receiver->has_replaced_steps |= has_steps && !is_turned_off;
    } else if (has_steps) {
        route->escalation = receiver->escalation;
        route->escalation_count = receiver->escalation_count;
    } else if (inherited.has_receiver_steps) {
        route->escalation = discard_const(&no_steps);
    }

    inherited.has_receiver_steps = has_steps && !inherited.written_for;
    for (size_t i = 0; i < route->routes_count; i++)
        apply_to_route(config, &route->routes[i], inherited);
}

void config_apply_receiver_steps(struct config *config)
{
    bool has_steps = false;
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
        has_steps |= config->alertmanager->receivers[i].escalation_count > 0;
    if (!has_steps || !config->alertmanager->route || config->excluded == CONFIG_ALERTMANAGER)
        return;

    struct buf dump = { 0 };
    config_dump(config, &dump);
    config->dump = arena_str_take(&config->arena, &dump);

    apply_to_route(config, config->alertmanager->route, (struct inherited){ 0 });
    config_mark_used(config);
}

/* ---- Linked rotations ---- */

struct link_search {
    struct arena *arena;
    const struct config *config;
    struct str name;
    struct str *found;
    size_t found_count, found_capacity;
};

/* Adds the rotations among a receiver and its fallbacks. Returns true if search->name is one. */
static bool add_rotations(struct link_search *search, struct str name)
{
    bool has_name = false;
    const struct config_receiver *receiver = config_receiver_find(search->config, name);
    while (receiver) {
        if (str_eq(receiver->name, search->name)) {
            has_name = true;
        } else if (receiver->rotation &&
                   !str_among(search->found, search->found_count, receiver->name)) {
            ARENA_RESERVE(search->arena, search->found, search->found_capacity,
                          search->found_count + 1);
            search->found[search->found_count++] = receiver->name;
        }
        if (!receiver->fallback)
            break;
        receiver = config_receiver_find(search->config, receiver->fallback->receiver);
    }
    return has_name;
}

static void search_route(struct link_search *search, const struct route_config *route,
                         struct str receiver, const struct route_config *inherited)
{
    if (route->receiver.n)
        receiver = route->receiver;
    const struct route_config *steps =
        route_config_steps(route, inherited, config_integrations_count(search->config, receiver));

    const size_t count_before = search->found_count;
    bool has_name = add_rotations(search, receiver);
    for (size_t i = 0; i < steps->escalation_count; i++)
        has_name |= add_rotations(search, steps->escalation[i].receiver);
    if (!has_name)
        search->found_count = count_before;

    for (size_t i = 0; i < route->routes_count; i++)
        search_route(search, &route->routes[i], receiver, route->escalation ? route : inherited);
}

struct str_list config_linked_rotations(struct arena *arena, const struct config *config,
                                        struct str name)
{
    struct link_search search = { .arena = arena, .config = config, .name = name };
    const struct route_config *root = config->alertmanager->route;
    search_route(&search, root, /*receiver=*/STR_EMPTY, root);
    return (struct str_list){ search.found, search.found_count };
}
