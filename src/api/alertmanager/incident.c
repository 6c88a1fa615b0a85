/* GET /api/v2/tocsin/incident reports what became of a set of alerts: the state of each, the
 * integrations that were notified, the next escalation step and the next notification.
 *
 * The parameters alerts, filter, receiver and group select the alerts, which this file calls
 * members. receiver and group also match escalation steps and fallbacks, so that the link in any
 * notification can use them. Such a link has both alerts and group. It selects the listed alerts
 * and every other alert of the group that is firing now.
 *
 * The handler fetches the groups, the silences, the last attempts, and then the records and the
 * history together with the timers of the members' escalation steps. The history supplies the
 * alerts that have left the store. */
#include "api/alertmanager/incident.h"

#include "api/alertmanager/deliveries_int.h"
#include "api/alertmanager/incident_pages_int.h"
#include "api/alertmanager/silence_proposal_int.h"
#include "api/alertmanager/silence_scope.h"
#include "base/map.h"
#include "base/minmax.h"
#include "base/regex/regex.h"
#include "model/severity.h"
#include "silence/ack.h"
#include "silence/override.h"

#include <stdlib.h>

#define LIMIT_DEFAULT  50
#define DELIVERIES_MAX 100
#define PAST_MAX       5000 /* Members that only the history has. */

/* This bounds the work of one request on the alert thread. */
#define LOOKUPS_MAX 20000

/* The response lists the members in this order. */
enum state { ACTIVE, ACKNOWLEDGED, SILENCED, INHIBITED, MUTED, RESOLVED, STATES };
static const char *const state_names[STATES] = { "active",    "acknowledged", "silenced",
                                                 "inhibited", "muted",        "resolved" };

static const char *const route_kind_names[] = {
    [ROUTE_CONFIGURED] = "route",
    [ROUTE_ESCALATION] = "escalation",
    [ROUTE_FALLBACK] = "fallback",
};

struct member {
    fingerprint fp;
    const struct dispatch_alert_row *row; /* NULL if only the history has the alert. */
    struct labels past_labels;            /* Set if row is NULL. */
    const struct ack *ack;
    enum state state;
    enum severity severity;
    wall_ms began_at; /* Earlier notifications concern another incident. 0 if not known yet. */
    wall_ms resolved_at;
    const struct history_text_query *text; /* Set for the resolved members that are shown. */
};

/* The last success and the last failure of one integration. A time is 0 if there was none. */
struct delivery {
    struct str integration; /* For example "pager/webhook[0]". */
    enum route_kind kind;
    wall_ms sent_at, failed_at;
    struct str error;
};

/* The state of one request. */
struct incident {
    struct listing listing;
    struct map64 wanted;   /* The set of requested fingerprints. If it is empty, all match. */
    uint64_t wanted_group; /* A value of 0 matches any group. */
    int64_t limit;
    struct ack_index *acks;
    struct silence_view *silences;
    struct override_list overrides; /* They borrow from the silences. */
    struct dispatch_forecast forecast;
    uint32_t *route_indexes; /* Space for the result of route_tree_match(). */

    struct member **members;
    size_t members_count, members_capacity;
    size_t firing_count, past_count;
    struct map64 by_fingerprint;

    struct api_alert_route **lookups;
    size_t lookups_count, lookups_capacity;
    bool has_steps;    /* A firing member is on a route with escalation steps. */
    bool is_truncated; /* One of the limits above was reached. */

    struct delivery_index index;
    struct incident_set records;
    struct delivery deliveries[DELIVERIES_MAX];
    size_t deliveries_count;
};

static void incident_end(void *arg)
{
    struct incident *incident = arg;
    map64_deinit(&incident->wanted);
    map64_deinit(&incident->by_fingerprint);
    delivery_index_deinit(&incident->index);
    incident_set_deinit(&incident->records);
    ack_index_free(incident->acks);
    if (incident->silences)
        silence_view_release(incident->silences);
    listing_end(&incident->listing);
}

/* Returns true if count is below max, and otherwise marks the response as truncated. */
static bool has_room(struct incident *incident, size_t count, size_t max)
{
    if (count >= max)
        incident->is_truncated = true;
    return count < max;
}

/* ---- Selecting the members ---- */

static bool route_passes(struct incident *incident, const struct route *route, struct labels labels)
{
    struct listing *listing = &incident->listing;
    if (api_cancelled(listing->call) ||
        (listing->receiver && !regex_match(listing->receiver, route->receiver)))
        return false;
    if (!incident->wanted_group)
        return true;

    struct buf key = { 0 };
    route_group_key_write(&key, route, route_group_labels(&listing->scratch, route, labels));
    return notification_group_id(arena_str_take(&listing->scratch, &key), route->receiver) ==
           incident->wanted_group;
}

/* Applies the parameters filter, receiver and group to the labels of an alert. */
static bool labels_pass(struct incident *incident, struct labels labels)
{
    struct listing *listing = &incident->listing;
    if (!api_matches(listing->call, &listing->filters, labels))
        return false;
    if (!listing->receiver && !incident->wanted_group)
        return true;

    const struct route_tree *tree = listing->view->routes;
    const size_t count =
        route_tree_match(tree, labels, incident->route_indexes, route_tree_count(tree));
    for (size_t i = 0; i < count; i++) {
        const struct route *route = route_tree_at(tree, incident->route_indexes[i]);
        if (route_passes(incident, route, labels))
            return true;
        for (size_t k = 0; k < route->derived_count; k++)
            if (route_passes(incident, route_tree_at(tree, route->derived_first + k), labels))
                return true;
    }
    return false;
}

/* Applies all parameters. A listed alert stays a member if a reload has changed its group's ID. */
static bool is_selected(struct incident *incident, fingerprint fp, struct labels labels,
                        enum state state)
{
    const bool is_listed = map64_get(&incident->wanted, fp);
    if (incident->wanted.count > 0 && incident->wanted_group)
        return is_listed || (state != RESOLVED && labels_pass(incident, labels));
    return (is_listed || incident->wanted.count == 0) && labels_pass(incident, labels);
}

static void add_member(struct incident *incident, struct member value)
{
    struct arena *arena = incident->listing.arena;
    struct member *member = ARENA_NEW(arena, struct member);
    *member = value;
    member->severity =
        severity_rank(value.row ? alert_label_value(value.row->alert, STR("severity"))
                                : labels_get(value.past_labels, STR("severity")));

    ARENA_RESERVE(arena, incident->members, incident->members_capacity,
                  incident->members_count + 1);
    incident->members[incident->members_count++] = member;
    map64_put(&incident->by_fingerprint, member->fp, member);
    if (member->state != RESOLVED)
        incident->firing_count++;
}

/* A stale alert counts as firing, as it does for an acknowledgement. */
static struct member member_of_row(const struct incident *incident,
                                   const struct dispatch_alert_row *row)
{
    struct member member = { .fp = row->alert->fp, .row = row, .began_at = row->began_at };
    if (!row->stale && wire_time_cmp(row->ends_at, incident->listing.now) <= 0) {
        member.state = RESOLVED;
        member.resolved_at = wire_time_to_ms(row->ends_at);
        return member;
    }

    member.ack = ack_index_find(incident->acks, member.fp, row->ack_period, incident->listing.now);
    if (row->silenced_by_count)
        member.state = SILENCED;
    else if (member.ack)
        member.state = ACKNOWLEDGED;
    else if (row->inhibited)
        member.state = INHIBITED;
    return member;
}

/* Returns all acknowledgements of a member, of which `ack` is the first. */
static struct ack_set acks_of(const struct incident *incident, const struct member *member)
{
    if (!member->ack)
        return (struct ack_set){ 0 };
    return ack_index_find_all(incident->acks, member->fp, member->row->ack_period,
                              incident->listing.now);
}

static void select_stored_alerts(struct incident *incident)
{
    struct listing *listing = &incident->listing;
    for (size_t i = 0; i < listing->view->alerts_count && !api_cancelled(listing->call); i++) {
        const struct dispatch_alert_row *row = &listing->view->alerts[i];
        arena_reset(&listing->scratch);
        const struct member member = member_of_row(incident, row);
        if (is_selected(incident, member.fp, alert_labels(row->alert, &listing->scratch),
                        member.state))
            add_member(incident, member);
    }
}

/* Returns the member for the group's alert i, or NULL if that alert is not selected. */
static struct member *member_at(const struct incident *incident,
                                const struct dispatch_group_row *group, size_t i)
{
    return map64_get(&incident->by_fingerprint,
                     incident->listing.view->alerts[group->alerts[i]].alert->fp);
}

static void change_states(struct incident *incident, const struct dispatch_group_row *group,
                          enum state from, enum state to)
{
    for (size_t i = 0; i < group->alerts_count; i++) {
        struct member *member = member_at(incident, group, i);
        if (member && member->state == from)
            member->state = to;
    }
}

/* Marks a member as muted if time intervals mute all of its groups. */
static void apply_time_intervals(struct incident *incident)
{
    const struct dispatch_view *view = incident->listing.view;
    for (size_t i = 0; i < view->groups_count; i++)
        if (view->groups[i].muted_by_count > 0)
            change_states(incident, &view->groups[i], ACTIVE, MUTED);
    for (size_t i = 0; i < view->groups_count; i++)
        if (view->groups[i].muted_by_count == 0)
            change_states(incident, &view->groups[i], MUTED, ACTIVE);
}

/* ---- Lookups on the alert thread ---- */

/* Asks when a step is due for each member of the group that can escalate. */
static void add_timer_lookups(struct incident *incident, const struct route *step,
                              const struct dispatch_group_row *group)
{
    struct arena *arena = incident->listing.arena;
    for (size_t i = 0; i < group->alerts_count; i++) {
        const struct member *member = member_at(incident, group, i);
        if (!member || member->state == RESOLVED)
            continue;
        incident->has_steps = true;
        if (member->state != ACTIVE || group->muted_by_count > 0 ||
            !has_room(incident, incident->lookups_count, LOOKUPS_MAX))
            continue;

        struct api_alert_route *lookup = ARENA_NEW(arena, struct api_alert_route);
        *lookup =
            (struct api_alert_route){ .fp = member->fp, .route = step, .group = group->labels };
        ARENA_RESERVE(arena, incident->lookups, incident->lookups_capacity,
                      incident->lookups_count + 1);
        incident->lookups[incident->lookups_count++] = lookup;
    }
}

static void add_group_lookups(struct incident *incident, const struct dispatch_group_row *group)
{
    for (size_t i = 0; i < group->route->derived_count; i++) {
        const struct route *derived =
            route_tree_at(incident->listing.view->routes, group->route->derived_first + i);
        if (derived->kind == ROUTE_ESCALATION)
            add_timer_lookups(incident, derived, group);
    }
}

/* ---- Deliveries and past alerts ---- */

static struct delivery *find_delivery(struct incident *incident, enum route_kind kind,
                                      struct str integration)
{
    for (size_t i = 0; i < incident->deliveries_count; i++)
        if (incident->deliveries[i].kind == kind &&
            str_eq(incident->deliveries[i].integration, integration))
            return &incident->deliveries[i];
    return NULL;
}

/* Merges an attempt into the entry of its integration, and copies the strings that it keeps. */
static void add_attempt(struct incident *incident, struct delivery attempt)
{
    struct arena *arena = incident->listing.arena;
    struct delivery *delivery = find_delivery(incident, attempt.kind, attempt.integration);
    if (!delivery) {
        if (!has_room(incident, incident->deliveries_count, DELIVERIES_MAX))
            return;
        delivery = &incident->deliveries[incident->deliveries_count++];
        delivery->integration = arena_str(arena, attempt.integration);
        delivery->kind = attempt.kind;
    }

    delivery->sent_at = max_i64(delivery->sent_at, attempt.sent_at);
    if (attempt.failed_at > delivery->failed_at) {
        delivery->failed_at = attempt.failed_at;
        delivery->error = arena_str(arena, attempt.error);
    }
}

/* Adds the integrations for which the group of a firing member is failing. */
static void add_failures(struct incident *incident)
{
    const struct dispatch_view *view = incident->listing.view;
    for (size_t i = 0; i < view->groups_count && !api_cancelled(incident->listing.call); i++) {
        const struct dispatch_group_row *group = &view->groups[i];
        bool has_member = false;
        for (size_t k = 0; !has_member && k < group->alerts_count; k++) {
            const struct member *member = member_at(incident, group, k);
            has_member = member && member->state != RESOLVED;
        }
        if (!has_member)
            continue;

        const struct group_deliveries *found = delivery_index_find(&incident->index, group);
        for (const struct delivery_result *r = found->v; r < found->v + found->n; r++)
            if (r->state == DELIVERY_STATE_FAILED)
                add_attempt(incident,
                            (struct delivery){ .integration = delivery_index_name(
                                                   &incident->index, r->route, r->integration),
                                               .kind = route_role(r->route)->kind,
                                               .failed_at = r->at,
                                               .error = r->error });
    }
}

/* Returns the record of a member's last incident, or NULL. */
static const struct incident_record *last_record_of(const struct incident *incident,
                                                    const struct member *member)
{
    const struct incident_record *record = map64_get(&incident->records.latest, member->fp);
    return record && record->ended_at && record->ended_at < member->began_at ? NULL : record;
}

/* Adds the notifications of a member's last incident, and its failures if it has ended. */
static void add_record(struct incident *incident, const struct member *member)
{
    const struct incident_record *record = last_record_of(incident, member);
    for (size_t i = 0; record && i < record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &record->deliveries[i];
        struct delivery attempt = { .integration = delivery->to->integration,
                                    .kind = route_kind_of_key(delivery->to->derivation),
                                    .sent_at = delivery->notified_at };
        if (delivery->error) {
            attempt.failed_at = member->resolved_at;
            attempt.error = str_c(delivery->error);
        }
        if (attempt.sent_at || attempt.failed_at)
            add_attempt(incident, attempt);
    }
}

/* While a member fires, the resolved ones do not show who knows about the problem. */
static bool has_relevant_deliveries(const struct incident *incident, const struct member *member)
{
    return member->state != RESOLVED || incident->firing_count == 0;
}

/* A record has only the first notification, so a later one comes from its event. */
static bool add_repeat(void *arg, const struct history_event *event)
{
    struct incident *incident = arg;
    if (event->kind != HISTORY_SENT)
        return !api_cancelled(incident->listing.call);

    const enum route_kind kind = route_kind_of_key(route_derivation_of_key(event->group));
    struct delivery *delivery = find_delivery(incident, kind, event->receiver);
    for (size_t i = 0; delivery && delivery->sent_at && i < history_list_count(event); i++) {
        fingerprint fp;
        const bool was_firing = history_list_at(event, i, &fp) == HISTORY_PART_FIRING;
        const struct member *member = map64_get(&incident->by_fingerprint, fp);
        if (was_firing && member && has_relevant_deliveries(incident, member))
            delivery->sent_at = max_i64(delivery->sent_at, event->at);
    }
    return !api_cancelled(incident->listing.call);
}

/* Events are read newest first. A past alert therefore becomes a member at its last resolution,
 * and then gets its start time. */
static void read_alert_event(struct incident *incident, const struct history_event *event)
{
    const fingerprint fp = labels_fingerprint(event->labels);
    struct member *member = map64_get(&incident->by_fingerprint, fp);
    if (event->kind == HISTORY_FIRING) {
        if (member && member->began_at == 0)
            member->began_at = history_happened_at(event);
        return;
    }
    if (member || !is_selected(incident, fp, event->labels, RESOLVED) ||
        !has_room(incident, incident->past_count, PAST_MAX))
        return;

    incident->past_count++;
    add_member(incident,
               (struct member){ .fp = fp,
                                .past_labels = labels_copy(incident->listing.arena, event->labels),
                                .state = RESOLVED,
                                .resolved_at = history_happened_at(event) });
}

static void read_history(struct incident *incident, struct history_view *history)
{
    struct listing *listing = &incident->listing;
    for (size_t cursor = 0; map64_next(&incident->wanted, &cursor);)
        history_view_select_alert(history, map64_key_at(&incident->wanted, cursor));

    struct history_event event;
    const uint32_t kinds = HISTORY_KIND_BIT(HISTORY_FIRING) | HISTORY_KIND_BIT(HISTORY_RESOLVED);
    history_view_narrow(history, (struct history_needs){ .kinds = kinds });
    while (!api_cancelled(listing->call) && history_view_next(history, &listing->scratch, &event)) {
        if (event.kind == HISTORY_FIRING || event.kind == HISTORY_RESOLVED)
            read_alert_event(incident, &event);
        arena_reset(&listing->scratch);
    }
    history_view_rewind(history);
}

/* Finds the texts of the resolved members that are shown. The members must be sorted. */
static void find_texts(struct incident *incident, const struct history_view *history)
{
    const size_t shown = min_size(incident->members_count, (size_t)incident->limit);
    const size_t count = shown - min_size(shown, incident->firing_count);
    struct history_text_query *queries =
        arena_alloc_array(incident->listing.arena, count, sizeof *queries);
    for (size_t i = 0; i < count; i++) {
        struct member *member = incident->members[incident->firing_count + i];
        const struct incident_record *record = last_record_of(incident, member);
        if (record)
            queries[i] = incident_text_query(record, /*next_began_at=*/INT64_MAX);
        member->text = &queries[i];
    }
    history_texts_find(history_view_texts(history), incident->listing.arena, queries, count);
}

/* ---- The response ---- */

/* Orders members by state and severity, so that the limits of the response omit the least urgent
 * ones. Ties are listed as in a message if they are firing, and otherwise latest first. */
static int compare_members(const void *a, const void *b)
{
    const struct member *x = *(struct member *const *)a, *y = *(struct member *const *)b;
    if (x->state != y->state)
        return x->state < y->state ? -1 : 1;
    if (x->severity != y->severity)
        return x->severity < y->severity ? -1 : 1;
    if (x->state != RESOLVED)
        return alert_compare(x->row->alert, y->row->alert);
    if (x->resolved_at != y->resolved_at)
        return x->resolved_at > y->resolved_at ? -1 : 1;
    if (x->began_at != y->began_at)
        return x->began_at < y->began_at ? -1 : 1;
    return (x->fp > y->fp) - (x->fp < y->fp);
}

static void write_fingerprint(struct listing *listing, fingerprint fp)
{
    jw_str(&listing->json, arena_printf(&listing->scratch, "%016llx", (unsigned long long)fp));
}

static void write_member(struct incident *incident, const struct member *member)
{
    struct listing *listing = &incident->listing;
    struct json_writer *w = &listing->json;
    arena_reset(&listing->scratch);
    jw_object(w);
    jw_key(w, STR("fingerprint"));
    write_fingerprint(listing, member->fp);
    jw_kv(w, STR("state"), str_c(state_names[member->state]));
    api_write_labels(w, STR("labels"),
                     member->row ? alert_labels(member->row->alert, &listing->scratch)
                                 : member->past_labels);
    if (member->state == RESOLVED)
        api_write_time(w, STR("resolvedAt"), wire_time_from_ms(member->resolved_at));
    else if (member->row->stale)
        api_write_time(w, STR("staleUntil"), wire_time_from_ms(member->row->stale_until));
    if (member->ack) {
        const struct ack_set acks = acks_of(incident, member);
        jw_kv(w, STR("ackId"), member->ack->silence->id);
        jw_key_array(w, STR("ackIds"));
        for (size_t i = 0; i < acks.n; i++)
            jw_str(w, acks.v[i]->silence->id);
        jw_array_end(w);
    }
    if (member->text) {
        if (member->began_at)
            api_write_time(w, STR("beganAt"), wire_time_from_ms(member->began_at));
        api_write_text(w, member->text, member->row ? member->row->alert : NULL, &listing->scratch);
    }
    if (member->row) {
        jw_key(w, STR("alert"));
        listing_write_alert(listing, (uint32_t)(member->row - listing->view->alerts),
                            /*group=*/NULL);
    }
    jw_object_end(w);
}

/* Writes the first members, the counts of all, and the fingerprints for an acknowledgement. */
static void write_members(struct incident *incident, struct json_writer *w)
{
    struct listing *listing = &incident->listing;
    const size_t shown = min_size(incident->members_count, (size_t)incident->limit);
    jw_key_array(w, STR("members"));
    for (size_t i = 0; i < shown && !api_cancelled(listing->call); i++)
        write_member(incident, incident->members[i]);
    jw_array_end(w);

    size_t counts[STATES] = { 0 };
    size_t unknown = incident->wanted.count, acked_count = 0;
    for (size_t i = 0; i < incident->members_count; i++) {
        counts[incident->members[i]->state]++;
        acked_count += incident->members[i]->ack != NULL;
        if (map64_get(&incident->wanted, incident->members[i]->fp))
            unknown--;
    }
    jw_key_object(w, STR("counts"));
    for (size_t i = 0; i < STATES; i++)
        jw_kv_u64(w, str_c(state_names[i]), counts[i]);
    jw_kv_u64(w, STR("unknown"), unknown);
    jw_object_end(w);
    jw_kv_u64(w, STR("ackedCount"), acked_count);

    const struct access_scopes scopes = access_scopes_of(&listing->call->access, listing->arena);
    size_t written = 0;
    jw_key_array(w, STR("unacknowledged"));
    for (size_t i = 0; i < incident->firing_count && written < ACK_ALERTS_MAX; i++) {
        const struct member *member = incident->members[i];
        if (member->ack || !silence_scope_permits_alert(&scopes, member->row->alert))
            continue;
        write_fingerprint(listing, member->fp);
        written++;
    }
    jw_array_end(w);
}

/* Writes the labels that all firing members share. The members must be sorted. */
static void write_common_labels(struct incident *incident, struct json_writer *w)
{
    struct labels first = { 0 };
    if (incident->firing_count)
        first = alert_labels(incident->members[0]->row->alert, incident->listing.arena);

    jw_key_object(w, STR("common"));
    for (size_t i = 0; i < first.n && !api_cancelled(incident->listing.call); i++) {
        bool is_common = true;
        for (size_t k = 1; is_common && k < incident->firing_count; k++)
            is_common = str_eq(alert_label_value(incident->members[k]->row->alert, first.v[i].name),
                               first.v[i].value);
        if (is_common)
            jw_kv(w, first.v[i].name, first.v[i].value);
    }
    jw_object_end(w);
}

/* Proposes the silences for the firing members. The members must be sorted. */
static void write_silence_proposal(struct incident *incident)
{
    struct listing *listing = &incident->listing;
    uint32_t *rows = arena_alloc_array(listing->arena, incident->firing_count, sizeof *rows);
    for (size_t i = 0; i < incident->firing_count; i++)
        rows[i] = (uint32_t)(incident->members[i]->row - listing->view->alerts);
    silence_proposal_write(listing, rows, incident->firing_count,
                           /*grouping=*/(struct str_list){ 0 });
}

struct ack_tally {
    size_t alerts, members;
    bool is_outside_scope; /* One of the alerts is. */
};

static void write_ack(struct json_writer *w, const struct ack *ack, const struct ack_tally *tally)
{
    jw_key_object(w, ack->silence->id);
    jw_kv(w, STR("createdBy"), ack->silence->created_by);
    jw_kv(w, STR("comment"), ack->silence->comment);
    api_write_time(w, STR("createdAt"), ack->created_at);
    api_write_time(w, STR("expiresAt"), ack->expires_at);
    jw_kv_u64(w, STR("alerts"), tally->alerts);
    jw_kv_u64(w, STR("members"), tally->members);
    if (tally->is_outside_scope)
        jw_kv_bool(w, STR("outsideScope"), true);
    jw_object_end(w);
}

/* Writes the members' acknowledgements, each with the number of all alerts that it covers. */
static void write_acks(struct incident *incident, struct json_writer *w)
{
    const struct dispatch_view *view = incident->listing.view;
    const struct access_scopes scopes =
        access_scopes_of(&incident->listing.call->access, incident->listing.arena);
    struct map tallies = { 0 };
    for (size_t i = 0; i < view->alerts_count; i++) {
        const struct member alert = member_of_row(incident, &view->alerts[i]);
        const struct ack_set acks = acks_of(incident, &alert);
        for (size_t k = 0; k < acks.n; k++) {
            struct ack_tally *tally = map_get(&tallies, acks.v[k]->silence->id);
            if (!tally) {
                tally = ARENA_NEW(incident->listing.arena, struct ack_tally);
                map_put(&tallies, acks.v[k]->silence->id, tally);
            }
            tally->alerts++;
            if (!silence_scope_permits_alert(&scopes, view->alerts[i].alert))
                tally->is_outside_scope = true;
            if (map64_get(&incident->by_fingerprint, alert.fp))
                tally->members++;
        }
    }

    jw_key_object(w, STR("acks"));
    for (size_t i = 0; i < incident->firing_count; i++) {
        const struct ack_set acks = acks_of(incident, incident->members[i]);
        for (size_t k = 0; k < acks.n; k++) {
            const struct ack_tally *tally = map_remove(&tallies, acks.v[k]->silence->id);
            if (tally)
                write_ack(w, acks.v[k], tally);
        }
    }
    jw_object_end(w);
    map_deinit(&tallies);
}

static void write_deliveries(const struct incident *incident, struct json_writer *w)
{
    jw_key_array(w, STR("deliveries"));
    for (size_t i = 0; i < incident->deliveries_count; i++) {
        const struct delivery *delivery = &incident->deliveries[i];
        jw_object(w);
        jw_kv(w, STR("integration"), delivery->integration);
        jw_kv(w, STR("kind"), str_c(route_kind_names[delivery->kind]));
        if (delivery->sent_at)
            api_write_time(w, STR("sentAt"), wire_time_from_ms(delivery->sent_at));
        if (delivery->failed_at > delivery->sent_at) {
            api_write_time(w, STR("failedAt"), wire_time_from_ms(delivery->failed_at));
            jw_kv(w, STR("error"), delivery->error);
        }
        jw_object_end(w);
    }
    jw_array_end(w);
}

/* Returns the member that a step to a rotation will reach. */
static struct str member_when_due(const struct incident *incident,
                                  const struct api_alert_route *step)
{
    const struct roster roster = { step->route->receiver, step->route->rotation,
                                   incident->overrides.v, incident->overrides.n };
    return roster_shift_at(&roster, step->due).member;
}

/* Writes the earliest step that is still ahead for any member, or the reason why there is none. */
static void write_escalation(const struct incident *incident, struct json_writer *w)
{
    const struct api_alert_route *next = NULL;
    bool awaits_timer = false, is_postponed = false;
    for (size_t i = 0; i < incident->lookups_count; i++) {
        const struct api_alert_route *lookup = incident->lookups[i];
        if (!lookup->next_flush && route_is_step_of_member(lookup->route))
            continue; /* That member is off duty. */
        is_postponed |= lookup->is_postponed;
        if (lookup->due == 0)
            awaits_timer = true;
        if (lookup->due > wire_time_to_ms(incident->listing.now) &&
            (!next || lookup->due < next->due))
            next = lookup;
    }

    jw_key_object(w, STR("escalation"));
    if (next) {
        jw_kv(w, STR("state"), STR("scheduled"));
        jw_kv(w, STR("receiver"), next->route->receiver);
        if (next->route->rotation)
            jw_kv(w, STR("member"), member_when_due(incident, next));
        jw_kv_u64(w, STR("step"), next->route->step);
        api_write_time(w, STR("at"), wire_time_from_ms(next->due));
    } else if (is_postponed) {
        jw_kv(w, STR("state"), STR("postponed"));
    } else if (incident->lookups_count > 0) {
        jw_kv(w, STR("state"), awaits_timer ? STR("waiting") : STR("finished"));
    } else {
        jw_kv(w, STR("state"), incident->has_steps ? STR("stopped") : STR("none"));
    }
    jw_object_end(w);
}

static bool look_up_member(const void *arg, fingerprint fp, wall_ms *began_at)
{
    const struct incident *incident = arg;
    const struct member *member = map64_get(&incident->by_fingerprint, fp);
    if (member)
        *began_at = member->began_at;
    return member != nullptr;
}

/* ---- Requests ---- */

static void on_history(struct api_op *op)
{
    struct incident *incident = op->state;
    struct json_writer *w = &incident->listing.json;
    if (!api_op_ok(op, 503, incident_end))
        return;

    read_history(incident, op->history);
    api_read_incidents(op, &incident->by_fingerprint, &incident->records);
    add_failures(incident);

    for (size_t i = 0; i < incident->members_count; i++)
        if (has_relevant_deliveries(incident, incident->members[i]))
            add_record(incident, incident->members[i]);
    history_view_narrow(op->history,
                        (struct history_needs){ .kinds = HISTORY_KIND_BIT(HISTORY_SENT) });
    history_view_visit(op->history, add_repeat, incident);
    if (incident->members_count > 1)
        qsort(incident->members, incident->members_count, sizeof *incident->members,
              compare_members);
    find_texts(incident, op->history);
    history_view_free(op->history);

    api_body_begin(op->user, w);
    jw_object(w);
    write_members(incident, w);
    write_common_labels(incident, w);
    if (incident->listing.silence.is_wanted)
        write_silence_proposal(incident);
    write_acks(incident, w);
    write_deliveries(incident, w);
    write_escalation(incident, w);
    incident_pages_write(&incident->listing, incident->silences, &incident->overrides,
                         look_up_member, incident);
    const wall_ms next_notification = incident->forecast.next_at;
    if (next_notification)
        api_write_time(w, STR("nextNotificationAt"), wire_time_from_ms(next_notification));
    jw_kv_bool(w, STR("truncated"), incident->is_truncated);
    jw_object_end(w);
    incident_end(incident);
    api_body_end_tagged(op->user);
}

static void on_attempts(struct api_op *op)
{
    struct incident *incident = op->state;
    if (!api_op_ok(op, 503, incident_end))
        return;
    incident->index = delivery_index_of(&incident->listing, op->attempts);

    const size_t count = min_size(incident->members_count, LOOKUPS_MAX);
    uint64_t *alerts = arena_alloc_array(incident->listing.arena, count, sizeof *alerts);
    for (size_t i = 0; i < count; i++)
        alerts[i] = incident->members[i]->row->alert->nflog_hash;
    op->deliveries.incident_alerts = alerts;
    op->deliveries.incident_alerts_count = count;
    api_submit(op->user, API_DELIVERIES, on_history);
}

static void on_silences(struct api_op *op)
{
    struct incident *incident = op->state;
    const struct listing *listing = &incident->listing;
    if (!api_op_ok(op, 503, incident_end))
        return;
    incident->acks = ack_index_new(op->silences, listing->now);
    api_hold(listing->call, ack_index_bytes(incident->acks));
    incident->overrides = override_list_of_view(listing->arena, op->silences);
    incident->silences = op->silences;

    incident->route_indexes = arena_alloc_array(
        listing->arena, route_tree_count(listing->view->routes), sizeof *incident->route_indexes);
    select_stored_alerts(incident);
    apply_time_intervals(incident);
    for (size_t i = 0; i < listing->view->groups_count && !api_cancelled(listing->call); i++)
        add_group_lookups(incident, &listing->view->groups[i]);

    op->deliveries.alert_routes = incident->lookups;
    op->deliveries.alert_routes_count = incident->lookups_count;

    fingerprint *fps = arena_alloc_array(listing->arena, incident->members_count, sizeof *fps);
    for (size_t i = 0; i < incident->members_count; i++)
        fps[i] = incident->members[i]->fp;
    incident->forecast =
        (struct dispatch_forecast){ .alerts = fps, .alerts_count = incident->members_count };
    op->deliveries.forecasts = &incident->forecast;
    op->deliveries.forecasts_count = 1;
    api_submit(op->user, API_ATTEMPTS, on_attempts);
}

static void on_groups(struct api_op *op)
{
    struct incident *incident = op->state;
    if (listing_take_groups(&incident->listing, op, incident_end))
        api_submit(op->user, API_SILENCES, on_silences);
}

/* Parses a comma-separated list of fingerprints. Returns false if it is invalid or too long. */
static bool read_wanted(struct incident *incident, struct str list)
{
    struct str text;
    while (list.n && str_split(&list, ',', &text)) {
        fingerprint fp;
        if (incident->wanted.count == ACK_ALERTS_MAX || !listing_parse_id(text, &fp))
            return false;
        map64_put(&incident->wanted, fp, incident);
    }
    return true;
}

void api_get_incident(struct api_call *call)
{
    struct incident *incident = ARENA_NEW(call->req->arena, struct incident);
    incident->limit = LIMIT_DEFAULT;
    if (!listing_param_limit(call, &incident->limit) ||
        !listing_param_id(call, STR("group"), &incident->wanted_group) ||
        !listing_begin(call, &incident->listing) ||
        !silence_proposal_begin(call, &incident->listing))
        return;

    incident_set_init(&incident->records, call->req->arena);
    if (!read_wanted(incident, http_param_get(&call->params, STR("alerts")))) {
        incident_end(incident);
        api_respond_bad(call, STR("alerts: expected up to 5000 fingerprints, separated by commas"));
        return;
    }
    call->op.state = incident;
    api_submit(call, API_GROUPS, on_groups);
}
