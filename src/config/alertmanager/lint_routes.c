/* Finds routes, receivers, heartbeats and inhibition rules that cannot do what they were written
 * for.
 *
 * A finding must be certain, so the checks of matchers are incomplete. They all rest on one
 * question: can any value of a label satisfy a list of matchers? The answer is no if the list has a
 * matcher and its negation, or if one matcher allows a finite set of values and the others reject
 * each of them. A list implies a matcher if it contradicts the negation of that matcher. Label
 * values are assumed to have no line breaks, so that ".*" matches all of them. */
#include "config/alertmanager/linter.h"

#include "base/mem.h"
#include "config/alertmanager/route_index.h"

/* Bounds the comparisons of matchers, whose number grows with the square of the matchers on one
 * path. Beyond it, all matchers count as satisfiable. */
#define COMPARISONS_MAX (50 * 1000 * 1000)

struct checker {
    struct linter *linter;
    struct matchers path; /* The matchers of the current route and its ancestors, borrowed. */
    size_t path_capacity;
    size_t comparisons;

    /* The matchers that unanchored() has compiled, and their index plus 1 by the original's
     * address. */
    struct matchers compiled;
    size_t compiled_capacity;
    struct int_map64 unanchored;
};

/* ---- Matchers ---- */

static bool is_valid_regex(struct str text)
{
    struct regex *regex = regex_compile(text, /*flags=*/0, &(struct err){ 0 });
    regex_release(regex);
    return regex != NULL;
}

/* Removes a prefix and a suffix from an expression, if it has both and remains valid. */
static struct str strip_regex(struct str text, struct str prefix, struct str suffix)
{
    if (text.n < prefix.n + suffix.n || !str_starts(text, prefix) || !str_ends(text, suffix))
        return text;
    const struct str inner = str_sub(text, prefix.n, text.n - prefix.n - suffix.n);
    return is_valid_regex(inner) ? inner : text;
}

bool lint_remove_anchors(const struct matcher *matcher, struct matcher *result)
{
    if (!matcher->re || !str_starts(matcher->value, STR("^")))
        return false;
    struct str value = strip_regex(matcher->value, STR("^(?:"), STR(")$"));
    value = strip_regex(value, STR("^"), STR("$"));
    return matcher_init(result, matcher->op, matcher->name, value, &(struct err){ 0 });
}

/* Returns the matcher without anchors. The checker owns what has to be compiled for that. */
static struct matcher unanchored(struct checker *checker, const struct matcher *matcher)
{
    struct matchers *compiled = &checker->compiled;
    const size_t number = int_map64_get(&checker->unanchored, (uintptr_t)matcher);
    if (number)
        return compiled->v[number - 1];

    struct matcher result;
    if (!lint_remove_anchors(matcher, &result))
        return *matcher;

    MEM_RESERVE(compiled->v, checker->compiled_capacity, compiled->n + 1);
    compiled->v[compiled->n++] = result;
    int_map64_put(&checker->unanchored, (uintptr_t)matcher, compiled->n);
    return result;
}

static struct matcher negated(const struct matcher *matcher)
{
    static const enum match_op opposites[] = {
        [MATCH_EQ] = MATCH_NE, [MATCH_NE] = MATCH_EQ, [MATCH_RE] = MATCH_NRE, [MATCH_NRE] = MATCH_RE
    };
    struct matcher result = *matcher;
    result.op = opposites[matcher->op];
    return result;
}

/* Returns true if the matcher is known to allow only a finite set of values, and stores the set. */
static bool list_allowed_values(const struct matcher *matcher, struct str_list *values)
{
    static const struct str empty = STR_INIT("");

    *values = (struct str_list){ 0 };
    if (matcher->op == MATCH_NRE && str_eq(matcher->value, STR(".*")))
        return true;

    if (matcher->op == MATCH_NRE && str_eq(matcher->value, STR(".+")))
        *values = (struct str_list){ &empty, 1 };
    else if (matcher->op == MATCH_EQ)
        *values = (struct str_list){ &matcher->value, 1 };
    else if (matcher->op == MATCH_RE)
        values->n = regex_literals(matcher->re, &values->v);
    return values->n > 0;
}

/* Accounts for one pass over the path. Returns false if the limit has been reached. */
static bool spend_pass(struct checker *checker)
{
    checker->comparisons += checker->path.n;
    return checker->comparisons < COMPARISONS_MAX;
}

static bool path_rejects(struct checker *checker, struct str name, struct str value)
{
    if (!spend_pass(checker))
        return false;
    for (size_t i = 0; i < checker->path.n; i++) {
        const struct matcher *matcher = &checker->path.v[i];
        if (str_eq(matcher->name, name) && !matcher_matches_value(matcher, value))
            return true;
    }
    return false;
}

/* Appends a matcher to the path. Returns false if no value of its label can match any longer. */
static bool path_add(struct checker *checker, struct matcher added)
{
    MEM_RESERVE(checker->path.v, checker->path_capacity, checker->path.n + 1);
    checker->path.v[checker->path.n++] = added;
    if (!spend_pass(checker))
        return true;

    const struct matcher opposite = negated(&added);
    for (size_t i = 0; i < checker->path.n; i++) {
        const struct matcher *matcher = &checker->path.v[i];
        if (matcher_eq(matcher, &opposite))
            return false;

        struct str_list values;
        if (!str_eq(matcher->name, added.name) || !list_allowed_values(matcher, &values))
            continue;
        for (size_t k = 0; k < values.n; k++)
            if (!path_rejects(checker, added.name, values.v[k]))
                return true;
        return false;
    }
    return true;
}

/* Returns true if every alert that matches the path also matches `matchers`. */
static bool path_implies(struct checker *checker, const struct matchers *matchers)
{
    for (size_t i = 0; i < matchers->n; i++) {
        const struct matcher matcher = unanchored(checker, &matchers->v[i]);
        const bool can_differ = path_add(checker, negated(&matcher));
        checker->path.n--;
        if (can_differ)
            return false;
    }
    return true;
}

static void report_contradiction(const struct checker *checker, uint32_t line, struct str name)
{
    struct buf list = { 0 };
    for (size_t i = 0; i < checker->path.n; i++) {
        if (str_eq(checker->path.v[i].name, name)) {
            buf_c(&list, list.n ? " and " : "");
            matcher_write(&list, &checker->path.v[i]);
        }
    }
    lint_report_as(checker->linter, FINDING_IMPOSSIBLE_MATCH, line,
                   "remove or correct a matcher, or allow several values with one matcher such as "
                   "label=~\"a|b\"",
                   "no alert can match %.*s", STR_ARG(buf_view(&list)));
    buf_deinit(&list);
}

/* Reports a value that is compared literally but looks like a quoted string or a pattern. */
static void check_literal_value(const struct linter *linter, const struct matcher *matcher,
                                uint32_t line)
{
    const struct str value = matcher->value;
    if (lint_pasted_text(linter, line, matcher->name) || lint_pasted_text(linter, line, value))
        return;

    const bool is_quoted = value.n >= 2 && value.p[0] == '\'' && value.p[value.n - 1] == '\'';
    const bool is_pattern = str_contains(value, STR("|")) || str_contains(value, STR(".*")) ||
                            str_contains(value, STR(".+")) || str_starts(value, STR("*")) ||
                            str_ends(value, STR("*"));
    if (is_quoted)
        lint_report_as(linter, FINDING_LITERAL_VALUE, line, "put the value in double quotes",
                       "the single quotes of %s are part of the value of label %s",
                       bind_quote(value).text, bind_quote(matcher->name).text);
    else if (is_pattern && !matcher->re)
        lint_report_as(linter, FINDING_LITERAL_VALUE, line,
                       "use =~ or !~ with a regular expression, such as \"a|b\" or \".*\"",
                       "label %s is compared with the literal text %s, which looks like a pattern",
                       bind_quote(matcher->name).text, bind_quote(value).text);
}

/* Appends matchers to the path. Reports a contradiction and returns false if one arises. */
static bool check_matchers(struct checker *checker, const struct matchers *matchers, uint32_t line)
{
    for (size_t i = 0; i < matchers->n; i++) {
        const struct matcher matcher = unanchored(checker, &matchers->v[i]);
        check_literal_value(checker->linter, &matcher, line);
        if (!path_add(checker, matcher)) {
            report_contradiction(checker, line, matchers->v[i].name);
            return false;
        }
    }
    return true;
}

/* ---- Receivers ---- */

/* Checks an escalation step or a fallback. If the YAML object `owner` has no value for `key`, the
 * setting comes from the extensions file. */
static void check_delayed_receiver(const struct linter *linter, const struct yaml_node *owner,
                                   const char *key, const struct delayed_receiver *delayed)
{
    if (config_integrations_count(linter->config, delayed->receiver) > 0)
        return;

    const struct config_source extensions = { .path = linter->config->extensions.path };
    const struct yaml_node *value = yaml_get(owner, str_c(key));
    struct linter place = *linter;
    place.field = (struct buf){ 0 };
    if (extensions.path.n && (!value || bind_is_null(value)))
        place.source = &extensions;
    else
        buf_printf(&place.field, "%.*s.", STR_ARG(buf_view(&linter->field)));
    buf_c(&place.field, key);

    lint_report_as(&place, FINDING_NOTIFIES_NOBODY, delayed->line,
                   "add an integration to that receiver, or name another one",
                   "the %s notifies nobody, because receiver %s has no integrations", key,
                   bind_quote(delayed->receiver).text);
    buf_deinit(&place.field);
}

/* Returns a linter for the rotation of receiver i, whose file is *extensions unless the main
 * configuration has the key. Its field belongs to `linter`. */
static struct linter enter_rotation(struct linter *linter, size_t i,
                                    struct config_source *extensions)
{
    const struct yaml_node *node = lint_item(lint_enter_section(linter, "receivers"), i);
    const struct yaml_node *value = yaml_get(node, STR("rotation"));
    const bool is_inline = value && !bind_is_null(value);
    if (is_inline)
        buf_printf(&linter->field, "[%zu]", i);
    buf_c(&linter->field, ".rotation");

    struct linter place = *linter;
    *extensions = (struct config_source){ .path = linter->config->extensions.path };
    if (!is_inline)
        place.source = extensions;
    return place;
}

static void check_schedule(const struct linter *linter, const struct rotation *rotation)
{
    constexpr int64_t HOUR_MS = 3'600'000;
    if (rotation->every_ms < HOUR_MS)
        lint_report(linter, rotation->line, "m means minutes; write about a month as 4w or 30d",
                    "a shift lasts less than an hour, and each hand-over pages the next member");
    if (str_eq(rotation->location, STR("Local")))
        lint_report(linter, rotation->line, "name a time zone, such as Europe/Berlin",
                    "with location Local, replicas in different time zones page different members");
}

void lint_rotations(struct linter *linter)
{
    const struct config *config = linter->config;
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++) {
        const struct config_receiver *receiver = &config->alertmanager->receivers[i];
        const struct rotation *rotation = receiver->rotation;
        if (!rotation || !receiver->used)
            continue;

        struct config_source extensions;
        const struct linter place = enter_rotation(linter, i, &extensions);
        for (size_t k = 0; k < rotation->members.n; k++)
            if ((linter->reviews & CONFIG_REVIEW_STRUCTURE) &&
                config_integrations_count(config, rotation->members.v[k]) == 0)
                lint_report_as(&place, FINDING_NOTIFIES_NOBODY, rotation->line,
                               "add an integration to that receiver, or name another one",
                               "a shift notifies nobody, because receiver %s has no integrations",
                               bind_quote(rotation->members.v[k]).text);
        if (linter->reviews & CONFIG_REVIEW_STRUCTURE)
            check_schedule(&place, rotation);
        if (!(linter->reviews & CONFIG_REVIEW_ROLLBACK))
            continue;

        const bool has_own = config_integrations_count(config, receiver->name) > 1;
        struct buf members = { 0 };
        buf_join(&members, rotation->members, ", ");
        lint_report_as(
            &place, has_own ? FINDING_IGNORED_SETTING : FINDING_BLOCKS_ROLLBACK, rotation->line,
            "give the receiver an integration of its own that reaches the whole team",
            "Alertmanager does not notify the members %.*s, so receiver %s would reach %s",
            STR_ARG(buf_view(&members)), bind_quote(receiver->name).text,
            has_own ? "only its own integrations" : "nobody");
        buf_deinit(&members);
    }
}

static bool is_step_that_runs(const struct config *config, struct str name)
{
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++) {
        const struct config_receiver *receiver = &config->alertmanager->receivers[i];
        for (size_t k = 0; receiver->has_route && k < receiver->escalation_count; k++)
            if (str_eq(receiver->escalation[k].receiver, name))
                return true;
    }
    return false;
}

/* A rotation without a route runs its steps only for a responder's page. That is taken to be the
 * intent if alerts escalate to the same receivers by other steps. */
static bool has_steps_for_pages(const struct config *config, const struct config_receiver *receiver)
{
    for (size_t i = 0; receiver->rotation && i < receiver->escalation_count; i++)
        if (!is_step_that_runs(config, receiver->escalation[i].receiver))
            return false;
    return receiver->rotation != nullptr;
}

static void check_receivers(struct linter *linter)
{
    for (size_t i = 0; i < linter->config->alertmanager->receivers_count; i++) {
        const struct config_receiver *receiver = &linter->config->alertmanager->receivers[i];
        const struct yaml_node *node = lint_item(lint_enter_section(linter, "receivers"), i);
        buf_printf(&linter->field, "[%zu]", i);
        if (!receiver->used)
            lint_report_as(linter, FINDING_UNUSED_RECEIVER, node ? node->line : receiver->line,
                           "name it in a route, or remove it", "no route leads to receiver %s",
                           bind_quote(receiver->name).text);
        else if (receiver->fallback)
            check_delayed_receiver(linter, node, "fallback", receiver->fallback);

        if (receiver->announce && config_integrations_count(linter->config, receiver->name) == 0)
            lint_report(linter, node ? node->line : receiver->line, "give it an integration",
                        "receiver %s has announce, but reaches nobody",
                        bind_quote(receiver->name).text);

        for (size_t k = 0; receiver->has_route && k < receiver->escalation_count; k++)
            check_delayed_receiver(linter, node, "escalation", &receiver->escalation[k]);

        /* The loader warns about the steps of the extensions file. */
        if (receiver->escalation_count == 0 || receiver->has_extension_steps)
            continue;
        if (receiver->has_replaced_steps)
            lint_report(linter, receiver->line,
                        "keep the steps either on the receiver or on routes",
                        "the escalation of a route replaces that of receiver %s",
                        bind_quote(receiver->name).text);
        else if (receiver->used && !receiver->has_route &&
                 !has_steps_for_pages(linter->config, receiver))
            lint_report(linter, receiver->line, "move the steps to the receiver of the route",
                        "the escalation has no effect, because no route has receiver %s",
                        bind_quote(receiver->name).text);
    }
}

/* Returns the name of a paging service that the receiver notifies, or NULL. */
static const char *paging_service(const struct config *config, struct str name)
{
    const struct config_receiver *receiver = config_receiver_find(config, name);
    if (receiver && receiver->kinds[RECEIVER_PAGERDUTY].n > 0)
        return "PagerDuty";
    return receiver && receiver->kinds[RECEIVER_OPSGENIE].n > 0 ? "Opsgenie" : NULL;
}

/* Reports the first of the steps that follows a paging service. `receiver` is that of the route.
 * Returns false if there is one. */
static bool check_steps_behind_pager(const struct linter *linter, uint32_t line,
                                     struct str receiver, const struct route_config *steps)
{
    for (size_t i = 0; i < steps->escalation_count; i++) {
        const char *service = paging_service(linter->config, receiver);
        if (service) {
            lint_report(
                linter, line, "escalate either in tocsin or in the paging service",
                "escalation step %zu follows receiver %s, but an acknowledgement in %s does "
                "not stop it",
                i + 1, bind_quote(receiver).text, service);
            return false;
        }
        receiver = steps->escalation[i].receiver;
    }
    return true;
}

/* ---- Routes ---- */

/* What a route inherits: a receiver, and the nearest ancestor that sets `escalation`. */
struct inherited {
    struct str receiver;
    const struct route_config *steps;
    struct str steps_receiver; /* The receiver of that ancestor. */
};

static bool takes_all_alerts(void *arg, const struct route_config *route)
{
    return path_implies(arg, &route->all_matchers);
}

/* Reports a route and returns false if an earlier sibling takes all its alerts. Otherwise adds it
 * to `siblings`. The path must end with the route's matchers. */
static bool check_reachable(struct checker *checker, struct route_index *siblings,
                            const struct route_config *route)
{
    const struct route_config *earlier =
        route_index_find(siblings, &checker->path, takes_all_alerts, checker);
    if (earlier) {
        lint_report_as(checker->linter, FINDING_UNREACHABLE_ROUTE, route->line,
                       "move it above that route, or set continue: true on that route",
                       "the route is unreachable, because the route at line %u takes all its "
                       "alerts",
                       earlier->line);
        return false;
    }

    struct matchers own = { .n = route->all_matchers.n };
    if (own.n > 0)
        own.v = &checker->path.v[checker->path.n - own.n];
    if (!route->continues)
        route_index_add(siblings, route, &own);
    return true;
}

/* Checks a route and its descendants, except for those below a route that gets no alerts. */
static void check_route(struct checker *checker, const struct route_config *route,
                        const struct yaml_node *node, struct inherited inherited)
{
    struct linter *linter = checker->linter;
    if (route->receiver.n > 0)
        inherited.receiver = route->receiver;
    if (route->escalation) {
        inherited.steps = route;
        inherited.steps_receiver = inherited.receiver;
    }
    const struct route_config *steps = route_config_steps(
        route, inherited.steps, config_integrations_count(linter->config, inherited.receiver));
    if (check_steps_behind_pager(linter, route->line, inherited.receiver, steps) &&
        steps->escalation_count > 0 && route->receiver.n > 0 &&
        !str_eq(route->receiver, inherited.steps_receiver))
        lint_report(
            linter, route->line,
            "move the steps to that receiver, or give this route its own escalation, such as []",
            "alerts for receiver %s escalate to %s, because the route inherits the steps "
            "of the route at line %u, whose receiver is %s",
            bind_quote(route->receiver).text, bind_quote(steps->escalation[0].receiver).text,
            steps->line, bind_quote(inherited.steps_receiver).text);
    if (route->escalation != config_receiver_find(linter->config, inherited.receiver)->escalation)
        for (size_t i = 0; i < route->escalation_count; i++)
            check_delayed_receiver(linter, node, "escalation", &route->escalation[i]);

    struct route_index siblings;
    route_index_init(&siblings);
    const size_t field_length = linter->field.n, path_length = checker->path.n;
    for (size_t i = 0; i < route->routes_count; i++) {
        const struct route_config *child = &route->routes[i];
        buf_printf(&linter->field, ".routes[%zu]", i);
        if (check_matchers(checker, &child->all_matchers, child->line) &&
            check_reachable(checker, &siblings, child))
            check_route(checker, child, lint_item(yaml_get(node, STR("routes")), i), inherited);
        buf_truncate(&linter->field, field_length);
        checker->path.n = path_length;
    }
    route_index_deinit(&siblings);
}

/* ---- Time intervals ---- */

static bool has_intervals(const struct route_config *route)
{
    return route->mute_time_intervals.n > 0 || route->active_time_intervals.n > 0;
}

/* Returns a child without time intervals that makes those of its parent useless, or NULL. It does
 * so if it takes all alerts, or if the parent notifies nobody. The path must be that of the
 * parent. */
static const struct route_config *find_bypass(struct checker *checker,
                                              const struct route_config *route, struct str receiver)
{
    const bool notifies =
        config_integrations_count(checker->linter->config, receiver) || route->escalation_count;
    for (size_t i = 0; i < route->routes_count; i++) {
        const struct route_config *child = &route->routes[i];
        if (!has_intervals(child) && (!notifies || path_implies(checker, &child->all_matchers)))
            return child;
    }
    return NULL;
}

/* Checks the time intervals of a route and its descendants. `receiver` is that of the parent. */
static void check_intervals(struct checker *checker, const struct route_config *route,
                            struct str receiver)
{
    struct linter *linter = checker->linter;
    const size_t field_length = linter->field.n, path_length = checker->path.n;
    if (route->receiver.n)
        receiver = route->receiver;

    bool gets_alerts = true;
    for (size_t i = 0; gets_alerts && i < route->all_matchers.n; i++)
        gets_alerts = path_add(checker, unanchored(checker, &route->all_matchers.v[i]));

    const struct route_config *bypass =
        gets_alerts && has_intervals(route) ? find_bypass(checker, route, receiver) : NULL;
    if (bypass)
        lint_report_as(linter, FINDING_UNUSED_INTERVAL, route->line,
                       "repeat the time intervals in each child route that they should apply to",
                       "the time intervals have no effect, because the route itself sends no "
                       "notifications and its child at line %u does not inherit them",
                       bypass->line);

    for (size_t i = 0; gets_alerts && i < route->routes_count; i++) {
        buf_printf(&linter->field, ".routes[%zu]", i);
        check_intervals(checker, &route->routes[i], receiver);
        buf_truncate(&linter->field, field_length);
    }
    checker->path.n = path_length;
}

/* ---- Heartbeats ---- */

/* Returns true if an alert that has reached `route` is sent to an integration or escalates.
 * `receiver` is that of the parent. */
static bool is_notified(const struct config *config, const struct route_config *route,
                        struct str receiver, struct labels labels)
{
    if (route->receiver.n)
        receiver = route->receiver;

    bool stays = true;
    for (size_t i = 0; i < route->routes_count; i++) {
        const struct route_config *child = &route->routes[i];
        if (!matchers_match(&child->all_matchers, labels))
            continue;
        if (is_notified(config, child, receiver, labels))
            return true;
        stays = false;
        if (!child->continues)
            break;
    }
    return stays && (config_integrations_count(config, receiver) || route->escalation_count);
}

static void check_heartbeats(struct linter *linter)
{
    const struct config *config = linter->config;
    const struct config_source extensions = { .path = config->extensions.path };
    for (size_t i = 0; i < config->alertmanager->heartbeats_count; i++) {
        const struct heartbeat_config *heartbeat = &config->alertmanager->heartbeats[i];

        /* The heartbeats of the extensions file follow those of the main file. */
        const bool is_in_main_file = lint_item(lint_enter_section(linter, "heartbeats"), i) != NULL;
        struct linter place = *linter;
        if (!is_in_main_file)
            place.source = &extensions;

        for (size_t k = 0; k < heartbeat->matchers.n; k++)
            check_literal_value(&place, &heartbeat->matchers.v[k], heartbeat->line);
        if (is_notified(config, config->alertmanager->route, STR_EMPTY, heartbeat->alert_labels))
            continue;
        lint_report_as(&place, FINDING_NOTIFIES_NOBODY, heartbeat->line,
                       "give the heartbeat labels that a route matches, or add a route for "
                       "alertname=\"HeartbeatMissed\"",
                       "if heartbeat %s is missed, its alert reaches only receivers without "
                       "integrations",
                       bind_quote(heartbeat->name).text);
    }
}

/* ---- Inhibition ---- */

/* Reports the first label of `equal` for which no value satisfies both sides. The path must have
 * the source matchers. */
static void check_equal_labels(struct checker *checker, const struct inhibit_rule_config *rule,
                               uint32_t line)
{
    for (size_t i = 0; i < rule->target.n; i++) {
        const struct matcher *matcher = &rule->target.v[i];
        if (str_list_has(&rule->equal, matcher->name) &&
            !path_add(checker, unanchored(checker, matcher))) {
            lint_report_as(checker->linter, FINDING_IMPOSSIBLE_MATCH, line,
                           "remove the label from equal",
                           "the rule never applies, because equal lists label %s, in which its "
                           "source and its target must differ",
                           bind_quote(matcher->name).text);
            return;
        }
    }
}

static void check_inhibit_rules(struct checker *checker)
{
    struct linter *linter = checker->linter;
    for (size_t i = 0; i < linter->config->alertmanager->inhibit_rules_count; i++) {
        const struct inhibit_rule_config *rule = &linter->config->alertmanager->inhibit_rules[i];
        const struct yaml_node *node = lint_item(lint_enter_section(linter, "inhibit_rules"), i);
        const uint32_t line = node ? node->line : rule->line;
        buf_printf(&linter->field, "[%zu]", i);

        const bool has_targets = check_matchers(checker, &rule->target, line);
        checker->path.n = 0;
        if (check_matchers(checker, &rule->source, line) && has_targets)
            check_equal_labels(checker, rule, line);
        checker->path.n = 0;
        if (rule->target.n == 0)
            lint_report_as(linter, FINDING_INHIBITS_EVERYTHING, line,
                           "add target_matchers, or ['alertname=~\".*\"'] if all alerts are meant",
                           "the rule has no target matchers, so every alert is a target");
    }
}

void lint_routes(struct linter *linter)
{
    struct checker checker = { .linter = linter };
    check_route(&checker, linter->config->alertmanager->route, lint_enter_section(linter, "route"),
                (struct inherited){ .steps = linter->config->alertmanager->route });
    check_receivers(linter);
    check_heartbeats(linter);
    lint_enter_section(linter, "route");
    check_intervals(&checker, linter->config->alertmanager->route, /*receiver=*/STR_EMPTY);

    checker.comparisons = 0;
    check_inhibit_rules(&checker);
    mem_free(checker.path.v);
    int_map64_deinit(&checker.unanchored);
    for (size_t i = 0; i < checker.compiled.n; i++)
        matcher_deinit(&checker.compiled.v[i]);
    mem_free(checker.compiled.v);
}
