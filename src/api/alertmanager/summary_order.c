/* Sorts the groups and alerts of a summary. A response has only the first ones, so the server must
 * know which are the most severe. */
#include "api/alertmanager/summary_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"

#include <string.h>

enum severity summary_severity_of(const struct alert *alert)
{
    return severity_rank(alert_label_value(alert, STR("severity")));
}

/* ---- Groups ---- */

bool summary_param_order(struct api_call *call, enum summary_order *order)
{
    static const struct str names[] = {
        [SUMMARY_BY_SEVERITY] = STR_INIT("severity"), [SUMMARY_BY_NEWEST] = STR_INIT("newest"),
        [SUMMARY_BY_OLDEST] = STR_INIT("oldest"),     [SUMMARY_BY_COUNT] = STR_INIT("count"),
        [SUMMARY_BY_NAME] = STR_INIT("name"),         [SUMMARY_BY_NOTIFIED] = STR_INIT("notified"),
    };
    const struct str text = http_param_get(&call->params, STR("sort"));
    const size_t index = text.n ? str_index(names, ARRAY_LEN(names), text) : SUMMARY_BY_SEVERITY;
    if (index >= ARRAY_LEN(names))
        return api_respond_bad(call,
                               STR("sort: severity, newest, oldest, count, name or notified"));
    *order = (enum summary_order)index;
    return true;
}

/* Returns the alert name if all alerts share it, followed by the group's labels, in lower case. */
static const char *sort_name_of(struct listing *listing, const struct summary_group *group)
{
    const struct dispatch_alert_row *rows = listing->view->alerts;
    struct str name = alert_label_value(rows[group->alerts[0]].alert, STR("alertname"));
    for (size_t i = 1; i < group->alerts_count && name.n; i++)
        if (!str_eq(name, alert_label_value(summary_visit(listing, group, i), STR("alertname"))))
            name = STR_EMPTY;

    struct buf text = { 0 };
    buf_str(&text, name);
    for (size_t i = 0; i < group->labels.n; i++)
        buf_printf(&text, "%s%.*s=%.*s", text.n ? " " : "", STR_ARG(group->labels.v[i].name),
                   STR_ARG(group->labels.v[i].value));
    arena_reset(&listing->scratch);
    const char *lower = arena_cstr(listing->arena, arena_lower(&listing->scratch, buf_view(&text)));
    buf_deinit(&text);
    return lower;
}

static void set_sort_keys(struct listing *listing, struct summary_group *group,
                          enum summary_order order)
{
    int64_t severity = SEVERITY_NONE;
    for (size_t i = 0; i < group->alerts_count; i++) {
        const struct alert *alert = summary_visit(listing, group, i);
        if (i == 0 || wire_time_cmp(alert->starts_at, group->since) < 0)
            group->since = alert->starts_at;
        severity = min_i64(severity, summary_severity_of(alert));
    }

    group->sort_name = "";
    group->sort_rank = 0;
    switch (order) {
    case SUMMARY_BY_SEVERITY:
        /* Groups without an active alert follow those that need a response. An alert with the
         * severity none, such as Watchdog, never needs one. */
        group->sort_rank = group->states[ACTIVE] && severity != SEVERITY_NONE
                               ? severity
                               : SEVERITY_NONE + severity;
        break;
    case SUMMARY_BY_NEWEST: /* This is the order of groups with equal keys. */
        break;
    case SUMMARY_BY_OLDEST:
        group->sort_rank = wire_time_to_ms(group->since);
        break;
    case SUMMARY_BY_COUNT:
        group->sort_rank = -(int64_t)group->alerts_count;
        break;
    case SUMMARY_BY_NAME:
        group->sort_name = sort_name_of(listing, group);
        break;
    case SUMMARY_BY_NOTIFIED:
        for (size_t i = 0; i < group->deliveries_count; i++)
            group->sort_rank = min_i64(group->sort_rank, -group->deliveries[i]->last_at);
        break;
    }
}

static int compare_groups(const void *a, const void *b)
{
    const struct summary_group *x = a, *y = b;
    if (x->sort_rank != y->sort_rank)
        return x->sort_rank < y->sort_rank ? -1 : 1;
    int order = strverscmp(x->sort_name, y->sort_name);
    if (order == 0)
        order = wire_time_cmp(y->since, x->since);
    return order ? order : (x->id > y->id) - (x->id < y->id);
}

void summary_sort_groups(struct listing *listing, struct summary_group *groups, size_t n,
                         enum summary_order order)
{
    for (size_t i = 0; i < n; i++) {
        if (api_cancelled(listing->call))
            return;
        set_sort_keys(listing, &groups[i], order);
    }
    mem_sort(groups, n, sizeof *groups, compare_groups);
}

/* ---- Alerts ---- */

struct alert_key {
    enum severity severity;
    uint32_t row;
    const struct str *name; /* Equal names share it, so that sorting does not read each alert. */
};

static int compare_alerts(const void *a, const void *b)
{
    const struct alert_key *x = a, *y = b;
    if (x->severity != y->severity)
        return x->severity < y->severity ? -1 : 1;
    const int order = x->name == y->name ? 0 : str_cmp(*x->name, *y->name);
    return order ? order : (x->row > y->row) - (x->row < y->row);
}

void summary_sort_alerts(const struct listing *listing, struct summary_group *group)
{
    struct alert_key *keys = mem_alloc_array(group->alerts_count, sizeof *keys);
    struct str *names = mem_alloc_array(group->alerts_count, sizeof *names);
    struct map known = { 0 };
    for (size_t i = 0; i < group->alerts_count; i++) {
        const struct alert *alert = summary_visit(listing, group, i);
        const struct str text = alert_label_value(alert, STR("alertname"));
        struct str *name = map_get(&known, text);
        if (!name) {
            name = &names[known.count];
            *name = text;
            map_put(&known, text, name);
        }
        keys[i] = (struct alert_key){ summary_severity_of(alert), group->alerts[i], name };
    }
    mem_sort(keys, group->alerts_count, sizeof *keys, compare_alerts);
    for (size_t i = 0; i < group->alerts_count; i++)
        group->alerts[i] = keys[i].row;
    map_deinit(&known);
    mem_free(names);
    mem_free(keys);
}
