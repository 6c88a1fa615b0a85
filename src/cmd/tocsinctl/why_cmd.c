/* The subcommand `alert why`, which prints the server's explanation of how an alert is routed and
 * notified. alerts_explain() reduces the same explanation to a state for the alert table. */
#include "cmd/tocsinctl/alerts_int.h"

#include "base/utf8.h"

/* The alert table needs one request per alert. These limits restrict the requests to the newest
 * alerts, which remain visible on the screen, and bound the delay. */
#define EXPLAINED_MAX 100
#define EXPLAIN_MS    5000

struct step {
    struct str name, text;
    bool passes, stops; /* Both are false for an informational step. */
};

struct explanation {
    struct str summary, steps; /* steps is a JSON array. */
    struct labels labels;
};

static bool next_step(struct json_reader *r, struct step *s)
{
    struct str ok = STR_EMPTY;
    const struct ctl_member members[] = {
        { "step", .text = &s->name }, { "text", .text = &s->text }, { "ok", .raw = &ok }, { 0 }
    };
    *s = (struct step){ .name = STR_EMPTY, .text = STR_EMPTY };
    bool read = jr_element(r) && ctl_read_object(r, members);
    s->passes = str_eq(ok, STR("true"));
    s->stops = str_eq(ok, STR("false"));
    return read;
}

static bool next_explanation(struct json_reader *r, struct explanation *a)
{
    const struct ctl_member members[] = { { "summary", .text = &a->summary },
                                          { "labels", .labels = &a->labels },
                                          { "steps", .raw = &a->steps },
                                          { 0 } };
    *a = (struct explanation){ .summary = STR_EMPTY, .steps = STR("[]") };
    return jr_element(r) && ctl_read_object(r, members);
}

/* Requests the explanations of the alerts that the query selects. Frees the query. */
static bool request_explanations(struct ctl *c, struct buf *query, struct str *body)
{
    struct str path = arena_printf(c->arena, "/tocsin/why?&%.*s", STR_ARG(buf_view(query)));
    buf_deinit(query);
    return ctl_api_ok(c, "GET", path, STR_EMPTY, "/tocsin/why", "getWhy", body);
}

/* Prints one line with unprintable characters escaped. Labels, comments and receiver responses are
 * untrusted, and must not control the terminal or forge a line. */
static void print_line(struct ctl *c, struct str text)
{
    for (size_t size; text.n; text = str_from(text, size)) {
        rune r = utf8_decode(text, &size);
        if (rune_is_printable(r))
            utf8_append(&c->out, r);
        else
            buf_printf(&c->out, "\\u%04x", (unsigned)r);
    }
    buf_byte(&c->out, '\n');
}

/* Prints a line from the server, with its timestamps converted to --date.format. */
static void print_with_dates(struct ctl *c, struct str text)
{
    const size_t length = sizeof "2006-01-02T15:04:05.000Z" - 1;
    struct buf line = { 0 };
    struct go_time at;
    struct err ignored = { 0 };

    for (size_t consumed; text.n; text = str_from(text, consumed)) {
        bool is_time = text.n >= length && text.p[length - 1] == 'Z' &&
                       ctl_parse_time((struct str){ text.p, length }, &at, &ignored);
        if (is_time)
            ctl_write_date(c, &line, &at);
        else
            buf_byte(&line, text.p[0]);
        consumed = is_time ? length : 1;
    }

    print_line(c, buf_view(&line));
    buf_deinit(&line);
}

static void print_explanation(struct ctl *c, const struct explanation *a)
{
    struct json_reader r;
    struct step s;

    if (c->out.n)
        buf_byte(&c->out, '\n');
    print_with_dates(c, a->summary);
    buf_c(&c->out, "  ");
    print_line(c, alerts_map_text(c->arena, a->labels));

    json_reader_init(&r, a->steps, c->arena);
    if (jr_array(&r))
        while (next_step(&r, &s))
            print_with_dates(c, arena_printf(c->arena, "  %s %-9.*s %.*s",
                                             s.passes  ? "+"
                                             : s.stops ? "x"
                                                       : ".",
                                             STR_ARG(s.name), STR_ARG(s.text)));
}

int ctl_alert_why(struct ctl *c)
{
    struct buf q = { 0 };
    struct str body;
    struct json_reader r;
    struct explanation a;

    alerts_filter_query(c, &q);
    if (!(q.n ? request_explanations(c, &q, &body)
              : err_set(&c->err, ERR_INVALID, "no matchers specified")))
        return ctl_fail(c);

    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, body);
        return 0;
    }

    json_reader_init(&r, body, c->arena);
    if (jr_array(&r))
        while (next_explanation(&r, &a))
            print_explanation(c, &a);
    return jr_finish(&r, &c->err) ? 0 : ctl_fail(c);
}

/* Reduces an explanation to the state that the alert table shows. */
static struct str summarize_state(struct ctl *c, const struct explanation *a)
{
    struct json_reader r;
    struct step s;
    bool route_is_open = true, has_integration = false, deliverable = false;

    json_reader_init(&r, a->steps, c->arena);
    if (jr_array(&r))
        /* The steps of a route's integrations follow the step of that route. */
        while (next_step(&r, &s)) {
            if (str_eq(s.name, STR("route")))
                route_is_open = !s.stops;
            if (!str_eq(s.name, STR("sent")))
                continue;
            if (route_is_open && s.stops)
                return STR("failing");
            has_integration = true;
            deliverable = deliverable || route_is_open;
        }

    return deliverable ? STR("active") : has_integration ? STR("muted") : STR("no integration");
}

/* Updates the state of one alert from its explanation. Returns false if the request fails. */
static bool explain(struct ctl *c, struct shown_alert *alert)
{
    struct buf q = { 0 };
    struct str body;
    struct json_reader r;
    struct explanation a;

    struct matchers ms = alerts_matchers(c, alert);
    alerts_matchers_query(&ms, &q);
    if (!request_explanations(c, &q, &body))
        return false;

    json_reader_init(&r, body, c->arena);
    if (jr_array(&r))
        while (next_explanation(&r, &a))
            /* The filter also matches alerts that have additional labels. */
            if (a.labels.n == alert->labels.n)
                alert->state = summarize_state(c, &a);
    return true;
}

void alerts_explain(struct ctl *c, struct shown_alert *v, size_t n)
{
    struct err saved_err = c->err;
    size_t requests = 0;
    ctl_client_limit_deadline(c, EXPLAIN_MS);
    for (size_t i = n; i-- > 0;)
        if (str_eq(v[i].state, STR("active")) &&
            (requests++ == EXPLAINED_MAX || !explain(c, &v[i])))
            break;
    c->err = saved_err;
}
