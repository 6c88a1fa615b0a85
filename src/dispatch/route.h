/* The compiled routing tree, equivalent to Alertmanager's dispatch.Route.
 *
 * Compilation resolves inherited settings, computes keys and IDs, and indexes children, so that a
 * thousand siblings that differ in one value or one literal prefix of a regex cost a few lookups.
 * The tree is immutable and reference counted, and any thread may match against it. A router shares
 * equal sets of routes, measures the cost of matching, and belongs to one thread. */
#ifndef TOCSIN_DISPATCH_ROUTE_H
#define TOCSIN_DISPATCH_ROUTE_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"
#include "model/labels.h"
#include "model/matcher.h"
#include "notify/pipeline/pipeline.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct route_config;

#define ROUTES_MAX 1000000

/* The tree also has a derived route for each escalation step of a configured route, and for the
 * fallback and each member of the rotation of every route's receiver, and for a member's own steps.
 * A derived route has the settings of the configured one, with another receiver, key and ID. Its
 * groups therefore have their own timers and log entries. Derived routes are numbered after the
 * configured ones and are not children of any route.
 *
 * Each receiver can also have a route for its pages (alert/page.h). That is a configured route in
 * all respects, but is numbered among the derived ones. */
enum route_kind { ROUTE_CONFIGURED, ROUTE_ESCALATION, ROUTE_FALLBACK, ROUTE_MEMBER };

struct route {
    uint32_t index; /* Preorder index in the tree; the root is 0. */
    uint32_t depth;
    const struct route *parent; /* NULL for the root. */
    const uint32_t *children;
    size_t children_count;

    /* Includes match and match_re; sorted by name, value and operator. */
    struct matchers matchers;
    struct str key, id;         /* For example {}/{a="b"} and {}/{a="b"}/0. */
    struct str receiver;        /* Name of the receiver. */
    size_t receiver_index;      /* Index in route_env.receivers. */
    const struct str *group_by; /* Sorted. */
    size_t group_by_count;
    bool group_by_all;
    bool continues;
    bool names_receiver; /* The receiver is not merely that of the root. */
    bool is_for_pages;   /* It is the route for the pages to a receiver, or derives from that. */
    int64_t group_wait_ms, group_interval_ms, repeat_interval_ms;
    struct labels labels; /* Templates, merged over the parent's labels. */
    const struct notify_window *mute, *active;
    size_t mute_count, active_count;

    enum route_kind kind;
    const struct route *configured; /* For a derived route, the one that it comes from. */

    /* The indexes of all derived routes of a configured route. For a step or a fallback, those that
     * the rotation of its receiver adds. For a member, those of its own steps. */
    uint32_t derived_first, derived_count;
    const struct route
        *fallback;               /* The route for the fallback of this route's receiver, or NULL. */
    const struct route *primary; /* For ROUTE_FALLBACK, the route whose fallback it is. */
    int64_t fallback_after_ms;   /* For ROUTE_FALLBACK. */

    const struct rotation *rotation; /* That of this route's receiver, or NULL. It is borrowed. */
    const struct route *member;      /* The ROUTE_MEMBER that it is or derives from, or NULL. */
    const struct route *owner;       /* For ROUTE_MEMBER, the route that has the rotation. */

    /* For a step, its members and its fallbacks, the step's number from 1 and its `after`. */
    uint32_t step;
    int64_t step_after_ms;
    struct str escalated_from; /* The receiver of the configured route. */

    /* The `after` of each step of the configured route, or for a member's step of that member. */
    const int64_t *steps_after_ms;
    size_t steps_count;

    /* Names the configured route in struct alert_route, or for a member's step that member. It is
     * never 0. */
    uint64_t state_id;
};
struct route_tree;

/* Returns the owner of a member, whose role the member has, and otherwise the route itself. */
static inline const struct route *route_role(const struct route *route)
{
    return route->kind == ROUTE_MEMBER ? route->owner : route;
}

static inline bool route_is_step_of_member(const struct route *route)
{
    return route->kind == ROUTE_ESCALATION && route->member;
}

/* The receivers and time intervals that routes refer to by name. */
struct route_env {
    const struct notify_receiver
        *receivers; /* If NULL, as in tools, receiver_index stays 0 and no routes are derived. */
    size_t receivers_count;
    const struct notify_window *windows; /* If NULL, intervals are not resolved. */
    size_t windows_count;
    bool has_pages; /* Each receiver gets a route for its pages. */
};

/* Compiles a tree and returns it with one reference. It borrows the rotations and the windows' time
 * intervals, and copies the rest. Returns NULL with ERR_INVALID for a name that is not in env, as
 * no validated configuration has, or with ERR_LIMIT for more than ROUTES_MAX routes. */
MUST_CHECK struct route_tree *route_tree_new(const struct route_config *root,
                                             const struct route_env *env, struct err *err);
struct route_tree *route_tree_retain(struct route_tree *tree);
void route_tree_release(struct route_tree *tree);

/* Return the number of configured routes, and the number including the derived routes. */
size_t route_tree_count(const struct route_tree *tree);
size_t route_tree_count_all(const struct route_tree *tree);
const struct route *route_tree_at(const struct route_tree *tree, size_t index);

/* Returns the origin of the route's notifications, without a failure. It points into the tree. */
struct notification_origin route_notification_origin(const struct route *route);

/* Stores in out, in order, the indexes of at most max routes that match labels. Returns the total
 * number of matches, which never exceeds route_tree_count(). A page matches only the route for its
 * receiver, if there is one, whose index is below route_tree_count_all(). */
size_t route_tree_match(const struct route_tree *tree, struct labels labels, uint32_t *out,
                        size_t max);

/* Returns the labels that the route groups by. The result points into labels and the arena. */
struct labels route_group_labels(struct arena *arena, const struct route *route,
                                 struct labels labels);

/* Appends the group key, for example <route key>:{a="x", b="y"}. */
void route_group_key_write(struct buf *out, const struct route *route, struct labels group_labels);

/* Returns the kind of the route that a group key belongs to. For a member, that is the kind of its
 * owner, so the result is never ROUTE_MEMBER. */
enum route_kind route_kind_of_key(struct str group_key);

/* Returns the part of a route key or group key that distinguishes a derived route from its
 * configured one, such as /escalation{to="lead"}. It points into the key, and is empty for a
 * configured route. */
struct str route_derivation_of_key(struct str key);

/* Returns the labels in a group key, in the arena. They are empty if their text is not valid. */
struct labels route_labels_of_key(struct arena *arena, struct str group_key);

struct notify_schedule route_schedule(const struct route *route);

/* Returns true unless the route's time intervals mute it at a time. */
bool route_is_open_at(const struct route *route, struct wire_time at);

/* Returns for how many milliseconds a flush of the route may retry, without the peer wait. */
int64_t route_flush_timeout_ms(const struct route *route);

/* The indexes of the routes that match an alert. Alerts with the same routes share one set, which
 * lives as long as its router. */
struct route_set {
    size_t n;     /* The number of configured routes. */
    size_t n_all; /* The number including their derived routes, which follow them in v. */
    uint32_t v[];
};
struct router;

/* Creates a router with one reference; it retains the tree. Any thread may retain or release a
 * router, for example to keep its route sets alive in a view. */
struct router *router_new(struct route_tree *tree);
struct router *router_retain(struct router *router);
void router_release(struct router *router);

/* Returns the routes that match labels. Only the thread that owns the router may call this. */
const struct route_set *router_match(struct router *router, struct labels labels);

/* Returns the total cost of router_match() so far, in the steps of model/matcher_effort.h. */
uint64_t router_steps(const struct router *router);

#endif
