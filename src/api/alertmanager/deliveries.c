/* See deliveries_int.h. */
#include "api/alertmanager/deliveries_int.h"

#include "base/mem.h"
#include "base/minmax.h"

#define RESULTS_MAX 12

struct delivery_index delivery_index_of(struct listing *listing, struct reporter_attempts attempts)
{
    struct delivery_index index = { .listing = listing, .attempts = attempts };
    for (size_t i = 0; i < attempts.groups_count; i++) {
        struct group_attempt *attempt = &attempts.groups[i];
        map64_put(&index.by_id, attempt->id, attempt);
        for (size_t k = 0; k < attempt->alerts_count; k++)
            if (attempt->alerts[k].reason != REASON_NOT_DUE)
                int_map64_put(&index.reasons, attempt->id ^ attempt->alerts[k].fp,
                              attempt->alerts[k].reason);
    }
    api_hold(listing->call, index.by_id.capacity * sizeof *index.by_id.slots +
                                index.reasons.table.capacity * sizeof *index.reasons.table.slots);
    return index;
}

void delivery_index_deinit(struct delivery_index *index)
{
    map64_deinit(&index->by_id);
    int_map64_deinit(&index->reasons);
    buf_deinit(&index->text);
}

/* ---- The results of a group ---- */

struct str delivery_index_name(struct delivery_index *index, const struct route *route,
                               const struct notify_integration *integration)
{
    buf_reset(&index->text);
    buf_printf(&index->text, "%.*s/%s[%u]", STR_ARG(route->receiver), integration->name,
               integration->idx);
    return buf_view(&index->text);
}

/* Returns true if an alert of the group had begun by a time, is firing, and is not muted. */
static bool has_alert_since(const struct listing *listing, const struct dispatch_group_row *group,
                            wall_ms time)
{
    for (size_t i = 0; group->muted_by_count == 0 && i < group->alerts_count; i++) {
        const struct dispatch_alert_row *row = &listing->view->alerts[group->alerts[i]];
        if (row->began_at <= time && wire_time_cmp(row->ends_at, listing->now) >= 0 &&
            row->silenced_by_count == 0 && !row->inhibited)
            return true;
    }
    return false;
}

static struct delivery_result result_of(const struct delivery_index *index,
                                        const struct dispatch_group_row *group,
                                        const struct group_attempt *attempt)
{
    const struct listing *listing = index->listing;
    if (attempt->last.failed_at && has_alert_since(listing, group, attempt->last.failed_at))
        return (struct delivery_result){ .state = DELIVERY_STATE_FAILED,
                                         .at = attempt->last.failed_at,
                                         .error = attempt->last.error };

    enum outcome_reason strongest = REASON_NOT_DUE;
    size_t notified_count = 0;
    for (size_t i = 0; attempt->alerts_count > 0 && i < group->alerts_count; i++) {
        const fingerprint fp =
            dispatch_view_visit(listing->view, group->alerts, i, group->alerts_count)->alert->fp;
        const enum outcome_reason reason =
            (enum outcome_reason)int_map64_get(&index->reasons, attempt->id ^ fp);
        if (reason > strongest)
            strongest = reason;
        notified_count += reason == REASON_NOTIFIED;
    }

    struct delivery_result result = { .at = attempt->last.sent_at };
    if (strongest == REASON_NOTIFIED) {
        result.state = DELIVERY_STATE_SENT;
        result.is_partial = notified_count < group->alerts_count;
    } else if (strongest == REASON_LISTED_EARLIER) {
        result.state = DELIVERY_STATE_EARLIER;
    } else if (strongest >= REASON_TOO_LONG) {
        result.state = DELIVERY_STATE_UNKNOWN;
        result.error = str_c(outcome_reason_text(strongest));
    } else {
        result = (struct delivery_result){ .state = DELIVERY_STATE_NONE };
    }
    return result;
}

/* Appends the results of the integrations of one route to `out`, which must have room for them. */
static void add_route(struct delivery_index *index, const struct route *route,
                      const struct dispatch_group_row *group, struct group_deliveries *out)
{
    static const struct group_attempt none;
    const struct notify_receiver *receiver =
        &index->listing->view->receivers->v[route->receiver_index];
    const bool *selected = index->listing->selected.routes;
    buf_reset(&index->text);
    route_group_key_write(&index->text, route, group->labels);
    const uint64_t group_id = notification_group_id(buf_view(&index->text), route->receiver);

    for (size_t i = 0; i < receiver->n; i++) {
        const struct str name = delivery_index_name(index, route, &receiver->v[i]);
        const struct group_attempt *attempt = map64_get(&index->by_id, str_hash(name, group_id));
        struct delivery_result result = result_of(index, group, attempt ? attempt : &none);
        if (route->kind != ROUTE_CONFIGURED && result.state == DELIVERY_STATE_NONE)
            continue;
        result.route = route;
        result.integration = &receiver->v[i];
        out->v[out->n++] = result;

        /* The failure of a fallback does not matter once its primary has recovered. */
        out->flags[DELIVERY_UNDELIVERED] |=
            result.state == DELIVERY_STATE_FAILED && route_role(route)->kind != ROUTE_FALLBACK;
        out->flags[DELIVERY_ESCALATED] |= route->step > 0;
        out->flags[DELIVERY_FALLBACK] |= route_role(route)->kind == ROUTE_FALLBACK;
        if (selected && selected[route->index])
            out->last_at = max_i64(out->last_at, result.at);
    }
}

struct group_deliveries *delivery_index_find(struct delivery_index *index,
                                             const struct dispatch_group_row *group)
{
    const struct dispatch_view *view = index->listing->view;
    const struct route *route = group->route;
    const uint32_t derived_end = route->derived_first + route->derived_count;

    size_t capacity = view->receivers->v[route->receiver_index].n;
    for (uint32_t i = route->derived_first; i < derived_end; i++)
        capacity += view->receivers->v[route_tree_at(view->routes, i)->receiver_index].n;
    struct group_deliveries *found = ARENA_NEW(index->listing->arena, struct group_deliveries);
    found->group = group;
    found->v = arena_alloc_array(index->listing->arena, capacity, sizeof *found->v);

    add_route(index, route, group, found);
    for (uint32_t i = route->derived_first; i < derived_end; i++)
        add_route(index, route_tree_at(view->routes, i), group, found);
    return found;
}

/* Returns the results for the alerts of a group that index->is_shown marks. */
static const struct group_deliveries *find_shown(struct delivery_index *index,
                                                 const struct dispatch_group_row *group)
{
    uint32_t *alerts = mem_alloc_array(group->alerts_count, sizeof *alerts);
    struct dispatch_group_row shown = *group;
    shown.alerts = alerts;
    shown.alerts_count = 0;
    for (size_t i = 0; i < group->alerts_count; i++)
        if (index->is_shown[group->alerts[i]])
            alerts[shown.alerts_count++] = group->alerts[i];

    struct group_deliveries *found = delivery_index_find(index, &shown);
    found->group = group;
    mem_free(alerts);
    return found;
}

/* ---- Encoding ---- */

static void write_result(struct delivery_index *index, const struct delivery_result *result)
{
    static const char *const state_names[] = { [DELIVERY_STATE_FAILED] = "failed",
                                               [DELIVERY_STATE_UNKNOWN] = "unknown",
                                               [DELIVERY_STATE_NONE] = "none",
                                               [DELIVERY_STATE_EARLIER] = "earlier",
                                               [DELIVERY_STATE_SENT] = "sent" };
    struct json_writer *w = &index->listing->json;
    jw_object(w);
    jw_kv(w, STR("integration"), delivery_index_name(index, result->route, result->integration));
    jw_kv(w, STR("result"), str_c(state_names[result->state]));
    if (result->at)
        api_write_time(w, STR("at"), wire_time_from_ms(result->at));
    if (result->state <= DELIVERY_STATE_UNKNOWN)
        jw_kv(w, STR("error"), listing_shorten(index->listing, result->error));
    if (result->is_partial)
        jw_kv_bool(w, STR("partial"), true);
    if (result->route->step)
        jw_kv_u64(w, STR("step"), result->route->step);
    if (route_role(result->route)->kind == ROUTE_FALLBACK)
        jw_kv(w, STR("fallbackFor"), route_role(result->route)->primary->receiver);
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

/* Among equal results, the later one counts. */
static bool is_worse(const struct delivery_result *a, const struct delivery_result *b)
{
    if (a->state != b->state)
        return a->state < b->state;
    return a->is_partial != b->is_partial ? a->is_partial : a->at > b->at;
}

void delivery_index_write_results(struct delivery_index *index,
                                  const struct group_deliveries *const *groups, size_t n,
                                  const uint32_t *alerts, size_t alerts_count)
{
    if (!index->is_shown)
        index->is_shown = arena_alloc_array(index->listing->arena,
                                            index->listing->view->alerts_count, sizeof(bool));
    for (size_t i = 0; i < alerts_count; i++)
        index->is_shown[alerts[i]] = true;

    struct delivery_result *merged = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < n && !api_cancelled(index->listing->call); i++) {
        const struct group_deliveries *shown = find_shown(index, groups[i]->group);
        for (size_t k = 0; k < shown->n; k++) {
            const struct delivery_result *result = &shown->v[k];
            size_t at = 0;
            while (at < count && !has_same_destination(&merged[at], result))
                at++;

            if (at == count) {
                MEM_RESERVE(merged, capacity, count + 1);
                merged[count++] = *result;
            } else if (is_worse(result, &merged[at])) {
                merged[at] = *result;
            }
        }
    }
    for (size_t i = 0; i < alerts_count; i++)
        index->is_shown[alerts[i]] = false;
    mem_sort(merged, count, sizeof *merged, by_importance);

    struct json_writer *w = &index->listing->json;
    jw_key_array(w, STR("deliveries"));
    for (size_t i = 0; i < count && i < RESULTS_MAX; i++)
        write_result(index, &merged[i]);
    jw_array_end(w);
    jw_kv_u64(w, STR("deliveriesTotal"), count);
    mem_free(merged);
}

struct integration_status {
    const struct integration_attempt *attempt; /* The last one of any of its destinations. */
    const struct integration_attempt *warned; /* The one with the latest warning, if any has one. */
    wall_ms at, tested_at;
    struct str test_error;
    size_t failing_groups;
};

void delivery_index_write_integrations(struct delivery_index *index)
{
    struct listing *listing = index->listing;
    struct map statuses = { 0 };
    struct integration_status *status;
    for (size_t i = 0; i < index->attempts.integrations_count; i++) {
        const struct integration_attempt *attempt = &index->attempts.integrations[i];
        const wall_ms at = max_i64(attempt->last.sent_at, attempt->last.failed_at);
        status = map_get(&statuses, attempt->name);
        if (!status) {
            status = ARENA_NEW(listing->arena, struct integration_status);
            *status =
                (struct integration_status){ .attempt = attempt, .warned = attempt, .at = at };
            map_put(&statuses, attempt->name, status);
        }
        if (at > status->at) {
            status->attempt = attempt;
            status->at = at;
        }
        if (attempt->tested_at > status->tested_at) {
            status->tested_at = attempt->tested_at;
            status->test_error = attempt->test_error;
        }
        if (attempt->warning_at > status->warned->warning_at)
            status->warned = attempt;
    }

    const size_t groups_count = listing->view ? listing->view->groups_count : 0;
    for (size_t i = 0; i < groups_count && !api_cancelled(listing->call); i++) {
        const struct group_deliveries *group =
            delivery_index_find(index, &listing->view->groups[i]);
        for (size_t k = 0; group->flags[DELIVERY_UNDELIVERED] && k < group->n; k++) {
            const struct delivery_result *result = &group->v[k];
            status =
                map_get(&statuses, delivery_index_name(index, result->route, result->integration));
            if (status && result->state == DELIVERY_STATE_FAILED)
                status->failing_groups++;
        }
    }

    struct json_writer *w = &listing->json;
    jw_key_array(w, STR("integrations"));
    for (size_t cursor = 0; (status = map_next(&statuses, &cursor)) != NULL;) {
        const struct last_attempt *last = &status->attempt->last;
        const bool is_test = status->tested_at > status->at;
        if (!is_test && status->attempt->is_outdated && status->failing_groups == 0)
            continue;

        jw_object(w);
        jw_kv(w, STR("name"), status->attempt->name);
        api_write_time(w, STR("at"), wire_time_from_ms(max_i64(status->at, status->tested_at)));
        const bool is_ok = is_test ? status->test_error.n == 0 : !last->failed_at;
        jw_kv_bool(w, STR("ok"), is_ok);
        if (is_test)
            jw_kv_bool(w, STR("test"), true);
        if (!is_ok)
            jw_kv(w, STR("error"),
                  listing_shorten(listing, is_test ? status->test_error : last->error));
        if (status->warned->warning_at) {
            jw_kv(w, STR("warning"), listing_shorten(listing, status->warned->warning));
            api_write_time(w, STR("warningAt"), wire_time_from_ms(status->warned->warning_at));
        }
        jw_kv_u64(w, STR("failingGroups"), status->failing_groups);
        jw_object_end(w);
    }
    jw_array_end(w);
    map_deinit(&statuses);
}

/* ---- Records ---- */

struct record_reader {
    const struct api_call *call;
    const struct map64 *only;
    struct incident_set *set;
};

static bool read_record(void *arg, const struct history_event *event)
{
    const struct record_reader *reader = arg;
    incident_set_add_event(reader->set, event, reader->only);
    return !api_cancelled(reader->call);
}

void api_read_incidents(const struct api_op *op, const struct map64 *only, struct incident_set *set)
{
    for (size_t cursor = 0; only && map64_next(only, &cursor);)
        history_view_select_alert(op->history, map64_key_at(only, cursor));
    history_view_narrow(op->history,
                        (struct history_needs){ .kinds = HISTORY_KIND_BIT(HISTORY_OUTCOME) });
    history_view_visit(op->history, read_record, &(struct record_reader){ op->user, only, set });
    history_view_narrow(op->history, (struct history_needs){ 0 });
    for (size_t i = 0; i < op->deliveries.incident_alerts_count && !api_cancelled(op->user); i++)
        if (op->deliveries.incidents[i].deliveries_count)
            incident_set_add(set, &op->deliveries.incidents[i]);
}

struct str api_filter_longest_value(const struct matchers *filter)
{
    struct str longest = STR_EMPTY;
    for (size_t i = 0; i < filter->n; i++)
        if (filter->v[i].op == MATCH_EQ && filter->v[i].value.n > longest.n)
            longest = filter->v[i].value;
    return longest;
}

struct str api_outcome_name(const struct incident_record *record,
                            const struct incident_delivery *delivery)
{
    if (incident_is_waiting(record, delivery))
        return STR("waiting");
    return outcome_name(incident_outcome(record, delivery));
}

static void write_delivery(struct json_writer *w, const struct incident_record *record,
                           const struct incident_delivery *delivery)
{
    struct buf reason = { 0 };
    incident_write_reason(&reason, record, delivery);
    jw_kv(w, STR("receiver"), delivery->to->integration);
    jw_kv(w, STR("outcome"), api_outcome_name(record, delivery));
    if (delivery->notified_at)
        api_write_time(w, STR("notifiedAt"), wire_time_from_ms(delivery->notified_at));
    else
        jw_kv(w, STR("reason"), buf_view(&reason));
    buf_deinit(&reason);
}

/* Writes the repeats and the failures of a delivery that was notified. */
static void write_other_attempts(struct json_writer *w, const struct incident_delivery *delivery,
                                 const struct last_attempt *last)
{
    if (api_is_repeat(delivery, last->sent_at))
        api_write_time(w, STR("lastSentAt"), wire_time_from_ms(last->sent_at));
    if (last->failed_at) {
        api_write_time(w, STR("failedAt"), wire_time_from_ms(last->failed_at));
        jw_kv(w, STR("error"), last->error);
    }
}

void api_write_incident(struct json_writer *w, const struct incident_record *record,
                        const struct incident_delivery *deciding,
                        const struct last_attempt *attempts)
{
    api_write_time(w, STR("beganAt"), wire_time_from_ms(incident_shown_start(record, deciding)));
    if (record->ended_at)
        api_write_time(w, STR("endedAt"), wire_time_from_ms(record->ended_at));
    if (record->is_firing)
        jw_kv_bool(w, STR("firing"), true);
    write_delivery(w, record, deciding);

    jw_key_array(w, STR("deliveries"));
    for (size_t i = 0; i < record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &record->deliveries[i];
        if (delivery->reason == REASON_NOT_DUE)
            continue;
        jw_object(w);
        write_delivery(w, record, delivery);
        const enum route_kind kind = route_kind_of_key(delivery->to->derivation);
        if (kind != ROUTE_CONFIGURED)
            jw_kv(w, STR("kind"), kind == ROUTE_FALLBACK ? STR("fallback") : STR("escalation"));
        if (attempts && delivery->notified_at)
            write_other_attempts(w, delivery, &attempts[i]);
        jw_object_end(w);
    }
    jw_array_end(w);
}

void api_write_text(struct json_writer *w, const struct history_text_query *recorded,
                    const struct alert *alert, struct arena *arena)
{
    struct history_text text = recorded->text;
    if (recorded->written_at) {
        api_write_time(w, STR("capturedAt"), wire_time_from_ms(text.captured_at));
    } else if (alert) {
        text.annotations = alert_annotations(alert, arena);
        text.generator_url = alert->schema->generator_url;
    } else {
        return;
    }
    api_write_labels(w, STR("annotations"), text.annotations);
    if (text.omitted_count)
        jw_kv_u64(w, STR("annotationsOmitted"), text.omitted_count);
    if (text.generator_url.n)
        jw_kv(w, STR("generatorURL"), text.generator_url);
}

/* ---- Omissions ---- */

void api_omissions_add(struct history_omissions *omissions, const struct history_event *event)
{
    if (event->kind != HISTORY_DROPPED || event->at < omissions->from ||
        history_happened_at(event) > omissions->to)
        return;
    if (omissions->dropped_count == 0)
        omissions->dropped_from = history_happened_at(event);
    omissions->dropped_to = event->at;
    omissions->dropped_count += event->count;
}

static const char *time_text(struct arena *arena, wall_ms time)
{
    struct buf text = { 0 };
    rfc3339_write_ms(&text, wire_time_from_ms(time));
    return arena_str_take(arena, &text).p;
}

void api_omissions_write(const struct history_omissions *omissions, struct arena *arena,
                         struct json_writer *w)
{
    const struct history_extent *extent = &omissions->extent;
    const bool begins_later = omissions->from < extent->oldest;
    const bool is_damaged = extent->damaged_until && omissions->from <= extent->damaged_until;
    if (!begins_later && !is_damaged && !extent->is_catching_up && omissions->dropped_count == 0)
        return;

    jw_key_array(w, STR("warnings"));
    if (extent->oldest == INT64_MAX)
        jw_str(w, STR("The history is empty or disabled."));
    else if (begins_later && extent->is_full)
        jw_str(
            w,
            arena_printf(
                arena,
                "The history is full, and has dropped the period before %s (--history.max-size).",
                time_text(arena, extent->oldest)));
    else if (begins_later)
        jw_str(w,
               arena_printf(arena, "The history is incomplete before %s, when its records begin.",
                            time_text(arena, extent->oldest)));

    if (is_damaged)
        jw_str(w, arena_printf(arena,
                               "A file of this replica's history is damaged, so records and texts "
                               "from before %s may be missing.",
                               time_text(arena, extent->damaged_until)));
    if (extent->is_catching_up)
        jw_str(w, STR("This replica is still fetching the history from its peers."));
    if (omissions->dropped_count > 0)
        jw_str(w, arena_printf(arena,
                               "Alerts may be missing: --alerts.per-alertname-limit or the memory "
                               "limit dropped %llu alert%s, counting resends, between %s and %s.",
                               (unsigned long long)omissions->dropped_count,
                               omissions->dropped_count == 1 ? "" : "s",
                               time_text(arena, omissions->dropped_from),
                               time_text(arena, omissions->dropped_to)));
    jw_array_end(w);
}
