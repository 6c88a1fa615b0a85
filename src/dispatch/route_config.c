/* Defines the schema of a route and validates routes and the tree. The checks run in the same order
 * as in Alertmanager, so that both report the same first error. The YAML parser bounds the depth of
 * the recursion. */
#include "dispatch/route_config.h"

#include "base/map.h"

#define GROUP_BY_ALL STR("...")

static const struct bind escalation_step_fields[] = {
    BIND_SCALAR(struct delayed_receiver, after_ms, "after",
                "Time from an alert's first notification to this step.", &duration_scalar),
    BIND_STR(struct delayed_receiver, receiver, "receiver", "Name of the receiver to notify."),
};
const struct bind_type escalation_step_bind =
    BIND_TYPE(struct delayed_receiver, escalation_step_fields,
              .line_offset = offsetof(struct delayed_receiver, line));

static bool fallback_check(struct binding *b, void *object, struct err *err)
{
    const struct delayed_receiver *fallback = object;
    (void)b;
    if (fallback->receiver.n == 0)
        return err_set_key(err, "receiver", "missing receiver in fallback");
    return fallback->after_ms > 0 ||
           err_set_key(err, "after", "fallback needs a positive duration in after");
}

static const struct bind fallback_fields[] = {
    BIND_STR(struct delayed_receiver, receiver, "receiver", "Name of the receiver to notify."),
    BIND_SCALAR(struct delayed_receiver, after_ms, "after",
                "How long delivery may stay unsuccessful. A permanent error ends the wait.",
                &duration_scalar),
};
const struct bind_type fallback_bind =
    BIND_TYPE(struct delayed_receiver, fallback_fields, .check = fallback_check,
              .line_offset = offsetof(struct delayed_receiver, line));

static const struct bind route_fields[] = {
    BIND_STR(struct route_config, receiver, "receiver", "Name of the receiver to notify.",
             .inherit = true),
    BIND_STRS(struct route_config, group_by, "group_by",
              "Labels whose values make a group; '...' for all labels; [] for one group.",
              .inherit = true),
    BIND_SCALAR(struct route_config, match, "match", "Deprecated form of equality matchers.",
                &match_scalar),
    BIND_SCALAR(struct route_config, match_re, "match_re",
                "Deprecated form of regular expression matchers.", &match_re_scalar),
    BIND_SCALAR(struct route_config, matchers, "matchers",
                "Matchers that an alert must satisfy to use this route.", &matchers_scalar),
    BIND_STRS(struct route_config, mute_time_intervals, "mute_time_intervals",
              "Time intervals during which no notifications are sent."),
    BIND_STRS(struct route_config, active_time_intervals, "active_time_intervals",
              "Time intervals outside of which no notifications are sent."),
    BIND_BOOL(struct route_config, continues, "continue",
              "Whether later siblings are tried after this one matched.", .always = true),
    BIND_LIST(struct route_config, routes, "routes",
              "Child routes; the first that matches is taken.", &route_config_bind),
    BIND_SCALAR(struct route_config, group_wait, "group_wait",
                "How long a new group waits for more alerts; 30s.", &opt_duration_scalar,
                .inherit = true),
    BIND_SCALAR(struct route_config, group_interval, "group_interval",
                "How often a changed group is notified; 5m.", &opt_duration_scalar,
                .inherit = true),
    BIND_SCALAR(struct route_config, repeat_interval, "repeat_interval",
                "How often an unchanged group is notified again; 4h.", &opt_duration_scalar,
                .inherit = true),
    BIND_STR_MAP(struct route_config, labels_map, "labels",
                 "Labels of the route, for templates; merged over the parent's.", .inherit = true,
                 .templated = true),
    BIND_LIST(struct route_config, escalation, "escalation",
              "Further receivers for alerts that stay unacknowledged; [] for none.",
              &escalation_step_bind, .inherit = true),
};

/* Validates group_by and derives group_by_labels. As in Alertmanager, a root route that is decoded
 * a second time through a YAML merge adds to its labels, and an empty list clears them. */
static bool check_group_by(struct binding *b, struct route_config *route, struct err *err)
{
    if (route->group_by.v && route->group_by.n == 0) {
        route->group_by_labels_count = 0;
        route->group_by_all = false;
    }

    struct str *labels = arena_alloc_array(
        b->arena, route->group_by_labels_count + route->group_by.n, sizeof *labels);
    for (size_t i = 0; i < route->group_by_labels_count; i++)
        labels[i] = route->group_by_labels[i];

    struct map seen = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < route->group_by.n; i++) {
        struct str name = route->group_by.v[i];
        if (str_eq(name, GROUP_BY_ALL))
            route->group_by_all = true;
        else if (config_label_name_ok(b, name))
            labels[route->group_by_labels_count++] = name;
        else
            ok = err_set_key(err, "group_by", "invalid label name %s in group_by list",
                             bind_quote(name).text);
    }

    if (ok && route->group_by_all && route->group_by_labels_count)
        ok = err_set_key(err, "group_by",
                         "cannot have wildcard group_by (`...`) and other labels at the same time");

    /* `seen` is a set with an arbitrary value. map_put() returns the previous one for a
     * duplicate. */
    for (size_t i = 0; ok && i < route->group_by_labels_count; i++)
        if (map_put(&seen, labels[i], labels))
            ok = err_set_key(err, "group_by", "duplicated label %s in group_by",
                             bind_quote(labels[i]).text);

    map_deinit(&seen);
    route->group_by_labels = labels;
    return ok;
}

static bool check_labels(struct binding *b, struct route_config *route, struct err *err)
{
    struct label *v = arena_alloc_array(b->arena, route->labels_map.n, sizeof *v);
    for (size_t i = 0; i < route->labels_map.n; i++) {
        if (!config_label_name_ok(b, route->labels_map.v[i].key))
            return err_set_key(err, "labels", "invalid label name %s in route labels",
                               bind_quote(route->labels_map.v[i].key).text);
        v[i] = (struct label){ route->labels_map.v[i].key, route->labels_map.v[i].value };
    }
    route->labels = (struct labels){ v, route->labels_map.n };
    return true;
}

static bool route_check(struct binding *b, void *object, struct err *err)
{
    struct route_config *route = object;
    if (!match_map_check(b, &route->match, err))
        return err_add_key(err, "match");
    if (!check_group_by(b, route, err) || !check_labels(b, route, err))
        return false;

    if (route->group_interval.set && route->group_interval.v == 0)
        return err_set_key(err, "group_interval", "group_interval cannot be zero");
    if (route->repeat_interval.set && route->repeat_interval.v == 0)
        return err_set_key(err, "repeat_interval", "repeat_interval cannot be zero");
    for (size_t i = 0; i < route->routes_count; i++)
        if (route->routes[i].is_null)
            return err_set_key(err, "routes", "empty or null route in routes");

    const struct matchers *lists[] = { &route->match.matchers, &route->match_re.matchers,
                                       &route->matchers };
    route->all_matchers = matchers_merge(b->arena, lists, ARRAY_LEN(lists));
    return true;
}

const struct bind_type route_config_bind =
    BIND_TYPE(struct route_config, route_fields, .title = "route", .check = route_check,
              .line_offset = offsetof(struct route_config, line),
              .null_offset = offsetof(struct route_config, is_null));

/* ---- Escalation ---- */

const struct route_config *route_config_steps(const struct route_config *route,
                                              const struct route_config *inherited,
                                              size_t integrations_count)
{
    return route->escalation || integrations_count == 0 ? route : inherited;
}

bool route_config_check_escalation(const struct route_config *route, route_name_known *known,
                                   const void *arg, struct err *err)
{
    if (route->escalation_count > ESCALATION_STEPS_MAX) {
        err_set_at(err, ERR_INVALID, route->line, /*column=*/0, "escalation has more than %d steps",
                   ESCALATION_STEPS_MAX);
        return err_add_key(err, "escalation");
    }

    for (size_t i = 0; i < route->escalation_count; i++) {
        const struct delayed_receiver *step = &route->escalation[i];
        const uint32_t line = step->line ? step->line : route->line;
        if (step->receiver.n == 0) {
            err_set_at(err, ERR_INVALID, line, /*column=*/0,
                       "missing receiver in escalation step %zu", i + 1);
            return err_add_key(err, "receiver");
        }
        if (!known(arg, step->receiver)) {
            err_set_at(err, ERR_INVALID, line, /*column=*/0,
                       "undefined receiver %s used in escalation step %zu",
                       bind_quote(step->receiver).text, i + 1);
            return err_add_key(err, "receiver");
        }
        if (step->after_ms <= 0) {
            err_set_at(err, ERR_INVALID, line, /*column=*/0,
                       "escalation step %zu needs a positive duration in after", i + 1);
            return err_add_key(err, "after");
        }
        if (i > 0 && step->after_ms <= step[-1].after_ms) {
            err_set_at(err, ERR_INVALID, line, /*column=*/0,
                       "escalation steps are out of order: after must be longer in step %zu "
                       "than in step %zu",
                       i + 1, i);
            return err_add_key(err, "after");
        }
    }
    return true;
}
