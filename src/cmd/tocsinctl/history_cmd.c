/* The subcommand `alert history`, which lists the events that a tocsin server has recorded. The
 * server returns the newest events first. The table reverses them, so that it reads like a log. */
#include "cmd/tocsinctl/alerts_int.h"

#include "base/url/url.h"
#include "io/os/clock_io.h"

static struct str request_path(struct ctl *c)
{
    struct buf path = { 0 }, from = { 0 };
    buf_printf(&path, "/tocsin/events?limit=%lld", (long long)c->f.limit);
    rfc3339_write_ms(&from, wire_time_from_ms(clock_wall_ms() - c->f.within_ns / 1000000));
    http_form_add(&path, "from", arena_str_take(c->arena, &from));

    alerts_filter_query(c, &path);
    if (c->f.receiver.n)
        http_form_add(&path, "receiver", c->f.receiver);
    if (c->f.failed)
        buf_c(&path, "&failed=true");
    return arena_str_take(c->arena, &path);
}

/* Appends the table. The text is not padded, because an error message can make it very long. */
static bool print_events(struct ctl *c, const json_t *events)
{
    struct ctl_table t;
    ctl_table_init(&t, c->arena, 3);
    ctl_table_cell(&t, STR("Time"));
    ctl_table_cell(&t, STR("Replica"));
    ctl_table_cell(&t, STR("Event"));

    for (size_t i = json_array_size(events); i-- > 0;) {
        const json_t *event = json_array_get(events, i);
        struct go_time time;
        if (!ctl_json_time(event, "at", &time, &c->err))
            return false;
        const struct str host = js_str(event, "host");
        const struct str replica = host.n ? host : js_str(event, "node");

        ctl_table_date(c, &t, &time);
        ctl_table_cell(&t, replica.n ? ctl_one_line(c->arena, replica) : STR("-"));
        ctl_table_cell(&t, ctl_one_line(c->arena, js_str(event, "text")));
    }
    ctl_table_write_plain(&t, 2, 0, 2, &c->out);
    return true;
}

int ctl_alert_history(struct ctl *c)
{
    struct str body;
    if (c->f.within_ns <= 0 || c->f.limit <= 0)
        return ctl_failf(c, "--since and --limit must be greater than 0");
    if (!ctl_api_ok(c, "GET", request_path(c), STR_EMPTY, "/tocsin/events", "getEvents", &body))
        return ctl_fail(c);

    json_t *response = ctl_json_parse(body, &c->err);
    if (!response)
        return ctl_fail(c);

    const json_t *events = js_at(response, "events");
    if (json_array_size(events) == (size_t)c->f.limit)
        ctl_warn(c, STR("older events may be missing; raise --limit to list them"));

    bool ok = true;
    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, ctl_json_member_text(c->arena, body, "events", STR("[]")));
        buf_byte(&c->out, '\n');
    } else {
        ok = print_events(c, events);
    }
    json_decref(response);
    return ok ? 0 : ctl_fail(c);
}
