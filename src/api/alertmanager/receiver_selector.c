/* Traces a delivery to a member back to the route of its rotation. See receiver_selector.h. */
#include "api/alertmanager/receiver_selector.h"

#include "model/rotation.h"

void receiver_selector_bind(struct receiver_selector *selector, struct arena *arena,
                            const struct dispatch_view *view)
{
    size_t capacity = 0;
    for (size_t i = 0; view && selector->name.n && i < route_tree_count_all(view->routes); i++) {
        const struct route *route = route_tree_at(view->routes, i);
        if (!route->rotation || !str_eq(route->receiver, selector->name))
            continue;
        ARENA_RESERVE(arena, selector->owners, capacity, selector->owners_count + 1);
        selector->owners[selector->owners_count++] = route;
    }
}

static bool is_member(const struct receiver_selector *selector, struct str name)
{
    return selector->owners_count > 0 && rotation_has_member(selector->owners[0]->rotation, name);
}

/* Returns true if `key`, a route's key or a derivation, is that of a member directly below `owner`.
 * A quoted name cannot contain the unescaped quote of a further part. */
static bool is_member_key(struct str key, struct str owner)
{
    if (!str_starts(key, owner))
        return false;
    const struct str rest = str_from(key, owner.n);
    return str_starts(rest, DERIVATION_OF_MEMBER) &&
           !str_contains(rest, STR("}/fallback{from=\"")) &&
           !str_contains(rest, STR("}/escalation{to=\""));
}

/* Returns true if a configured route of the incident has this receiver. A record of an earlier
 * version may name none, and then matches every receiver. */
static bool was_routed_to(const struct incident_record *record, struct str receiver)
{
    bool has_routes = false;
    for (size_t i = 0; i < record->deliveries_count; i++) {
        const struct destination_name *to = record->deliveries[i].to;
        if (to->derivation.n == 0 && str_eq(destination_receiver(to->integration), receiver))
            return true;
        has_routes |= to->derivation.n == 0;
    }
    return !has_routes;
}

bool receiver_selector_has_delivery(const struct receiver_selector *selector,
                                    const struct incident_record *record,
                                    const struct incident_delivery *delivery)
{
    const struct str name = destination_receiver(delivery->to->integration);
    if (selector->name.n == 0 || str_eq(selector->name, name))
        return true;
    if (!is_member(selector, name))
        return false;

    for (size_t i = 0; i < selector->owners_count; i++) {
        const struct str owner = route_derivation_of_key(selector->owners[i]->key);
        if (is_member_key(delivery->to->derivation, owner))
            return owner.n > 0 || was_routed_to(record, selector->name);
    }
    return false;
}

bool receiver_selector_has_event(const struct receiver_selector *selector,
                                 const struct history_event *event)
{
    const struct str name = destination_receiver(event->receiver);
    if (selector->name.n == 0 || str_eq(selector->name, name))
        return true;
    if (!is_member(selector, name))
        return false;

    for (size_t i = 0; i < selector->owners_count; i++)
        if (is_member_key(event->group, selector->owners[i]->key))
            return true;
    return false;
}

static bool test_delivery(const void *selector, const struct incident_record *record,
                          const struct incident_delivery *delivery)
{
    return receiver_selector_has_delivery(selector, record, delivery);
}

const struct incident_delivery *receiver_selector_deciding(const struct receiver_selector *selector,
                                                           const struct incident_record *record)
{
    return incident_deciding_among(record, test_delivery, selector);
}
