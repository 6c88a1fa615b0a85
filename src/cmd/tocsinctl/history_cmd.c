/* The subcommand `alert history`, which lists the events that a tocsin server has recorded. The
 * server returns the newest events first. The table reverses them, so that it reads like a log. */
#include "cmd/tocsinctl/alerts_int.h"

#include "base/url/url.h"
#include "io/os/clock_io.h"

static struct str request_path(struct ctl *ctl)
{
    struct buf path = { 0 }, from = { 0 };
    buf_printf(&path, "/tocsin/events?limit=%lld", (long long)ctl->flags.limit);
    rfc3339_write_ms(&from,
                     wire_time_from_ms(clock_wall_ms() - ctl->flags.within_ns / CTL_NS_PER_MS));
    http_form_add(&path, "from", arena_str_take(ctl->arena, &from));

    alerts_filter_query(ctl, &path);
    if (ctl->flags.receiver.n)
        http_form_add(&path, "receiver", ctl->flags.receiver);
    if (ctl->flags.alert.failed)
        buf_c(&path, "&failed=true");
    return arena_str_take(ctl->arena, &path);
}

/* Appends the table. The text is not padded, because an error message can make it very long. */
static bool print_events(struct ctl *ctl, const json_t *events)
{
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, /*columns=*/3);
    ctl_table_cell(&table, STR("Time"));
    ctl_table_cell(&table, STR("Replica"));
    ctl_table_cell(&table, STR("Event"));

    for (size_t i = json_array_size(events); i-- > 0;) {
        const json_t *event = json_array_get(events, i);
        struct go_time time;
        if (!ctl_json_time(event, "at", &time, &ctl->err))
            return false;
        const struct str host = js_str(event, "host");
        const struct str replica = host.n ? host : js_str(event, "node");

        ctl_table_date(ctl, &table, &time);
        ctl_table_cell(&table, replica.n ? ctl_one_line(ctl->arena, replica) : STR("-"));
        ctl_table_cell(&table, ctl_one_line(ctl->arena, js_str(event, "text")));
    }
    ctl_table_write_plain(&table, /*gap=*/2, /*width_min=*/0, /*padded_columns=*/2, &ctl->out);
    return true;
}

int ctl_alert_history(struct ctl *ctl)
{
    struct str body;
    if (ctl->flags.within_ns <= 0 || ctl->flags.limit <= 0)
        return ctl_failf(ctl, "--since and --limit must be greater than 0");
    if (!ctl_api_ok(ctl, "GET", request_path(ctl), /*body=*/STR_EMPTY, "/tocsin/events",
                    "getEvents", &body))
        return ctl_fail(ctl);

    json_t *response = ctl_json_parse(body, &ctl->err);
    if (!response)
        return ctl_fail(ctl);

    const json_t *events = js_at(response, "events");
    if (json_array_size(events) == (size_t)ctl->flags.limit)
        ctl_warn(ctl, STR("older events may be missing; raise --limit to list them"));

    bool ok = true;
    if (str_eq(ctl->flags.output, STR("json"))) {
        buf_str(&ctl->out, ctl_json_member_text(ctl->arena, body, "events", STR("[]")));
        buf_byte(&ctl->out, '\n');
    } else {
        ok = print_events(ctl, events);
    }
    json_decref(response);
    return ok ? 0 : ctl_fail(ctl);
}
