/* The subcommand `alert history`, which lists the events that a tocsin server has recorded. The
 * server returns the newest events first. The table reverses them, so that it reads like a log. */
#include "cmd/tocsinctl/alerts_int.h"

#include "base/url/url.h"
#include "io/os/clock_io.h"

struct event {
    struct go_time at;
    struct str text, replica;
};

struct events {
    struct event *v;
    size_t n, capacity;
};

static void read_event(struct json_reader *r, void *arg)
{
    struct events *all = arg;
    struct event e = { .text = STR_EMPTY, .replica = STR_EMPTY };
    struct str host = STR_EMPTY;
    ctl_read_object(r, (struct ctl_member[]){ { "at", .time = &e.at },
                                              { "text", .text = &e.text },
                                              { "node", .text = &e.replica },
                                              { "host", .text = &host },
                                              { 0 } });
    if (host.n)
        e.replica = host;

    ARENA_RESERVE(r->arena, all->v, all->capacity, all->n + 1);
    all->v[all->n++] = e;
}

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
static void print_events(struct ctl *c, const struct events *events)
{
    struct ctl_table t;
    ctl_table_init(&t, c->arena, 3);
    ctl_table_cell(&t, STR("Time"));
    ctl_table_cell(&t, STR("Replica"));
    ctl_table_cell(&t, STR("Event"));

    for (size_t i = events->n; i-- > 0;) {
        const struct event *e = &events->v[i];
        ctl_table_date(c, &t, &e->at);
        ctl_table_cell(&t, e->replica.n ? ctl_one_line(c->arena, e->replica) : STR("-"));
        ctl_table_cell(&t, ctl_one_line(c->arena, e->text));
    }
    ctl_table_write_plain(&t, 2, 0, 2, &c->out);
}

int ctl_alert_history(struct ctl *c)
{
    struct events events = { .n = 0 };
    struct str body, list = STR("[]");
    if (c->f.within_ns <= 0 || c->f.limit <= 0)
        return ctl_failf(c, "--since and --limit must be greater than 0");
    if (!ctl_api_ok(c, "GET", request_path(c), STR_EMPTY, "/tocsin/events", "getEvents", &body))
        return ctl_fail(c);

    if (!ctl_read_json(
            c->arena, body,
            (struct ctl_member[]){ { "events", .each = read_event, .arg = &events }, { 0 } },
            &c->err) ||
        !ctl_read_json(c->arena, body, (struct ctl_member[]){ { "events", .raw = &list }, { 0 } },
                       &c->err))
        return ctl_fail(c);

    if (events.n == (size_t)c->f.limit)
        ctl_warn(c, STR("older events may be missing; raise --limit to list them"));
    if (str_eq(c->f.output, STR("json")))
        buf_printf(&c->out, "%.*s\n", STR_ARG(list));
    else
        print_events(c, &events);
    return 0;
}
