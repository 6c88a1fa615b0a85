/* The server's account of an alert's way, for people: in full by `alert why`, in a word in the table of alerts. */
#include "cmd/tocsinctl/alerts_int.h"

#include "base/utf8.h"

/* A table asks once for each alert: for the newest, which stay on the screen, and no longer than a person waits for a list. */
#define EXPLAINED_MAX 100
#define EXPLAIN_MS    5000

struct step {
    struct str name, text;
    bool passes, stops; /* neither: it only tells */
};

struct account {
    struct str answer, steps; /* steps: JSON */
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

static bool next_account(struct json_reader *r, struct account *a)
{
    const struct ctl_member members[] = { { "answer", .text = &a->answer },
                                          { "labels", .labels = &a->labels },
                                          { "steps", .raw = &a->steps },
                                          { 0 } };
    *a = (struct account){ .answer = STR_EMPTY, .steps = STR("[]") };
    return jr_element(r) && ctl_read_object(r, members);
}

/* Takes the query over. */
static bool ask(struct ctl *c, struct buf *query, struct str *body)
{
    struct str path = arena_printf(c->arena, "/tocsin/why?&%.*s", STR_ARG(buf_view(query)));
    buf_deinit(query);
    return ctl_api_ok(c, "GET", path, STR_EMPTY, "/tocsin/why", "getWhy", body);
}

/* Labels, comments and the answers of receivers are strangers' texts: none may steer the terminal, or forge a line. */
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

/* The server's words, with their times as --date.format has them. */
static void print_words(struct ctl *c, struct str text)
{
    const size_t length = sizeof "2006-01-02T15:04:05.000Z" - 1;
    struct buf line = { 0 };
    struct go_time at;
    struct err ignored = { 0 };
    for (size_t taken; text.n; text = str_from(text, taken)) {
        bool is_time = text.n >= length && text.p[length - 1] == 'Z' &&
                       ctl_parse_time((struct str){ text.p, length }, &at, &ignored);
        if (is_time)
            ctl_write_date(c, &line, &at);
        else
            buf_byte(&line, text.p[0]);
        taken = is_time ? length : 1;
    }
    print_line(c, buf_view(&line));
    buf_deinit(&line);
}

static void print_account(struct ctl *c, const struct account *a)
{
    struct json_reader r;
    struct step s;
    if (c->out.n)
        buf_byte(&c->out, '\n');
    print_words(c, a->answer);
    buf_c(&c->out, "  ");
    print_line(c, alerts_map_text(c->arena, a->labels));
    json_reader_init(&r, a->steps, c->arena);
    if (jr_array(&r))
        while (next_step(&r, &s))
            print_words(c, arena_printf(c->arena, "  %s %-9.*s %.*s",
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
    struct account a;
    alerts_filter_query(c, &q);
    if (!(q.n ? ask(c, &q, &body) : err_set(&c->err, ERR_INVALID, "no matchers specified")))
        return ctl_fail(c);
    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, body);
        return 0;
    }
    json_reader_init(&r, body, c->arena);
    if (jr_array(&r))
        while (next_account(&r, &a))
            print_account(c, &a);
    return jr_finish(&r, &c->err) ? 0 : ctl_fail(c);
}

static struct str in_a_word(struct ctl *c, const struct account *a)
{
    struct json_reader r;
    struct step s;
    bool route_is_open = true, has_integration = false, gets_through = false;
    json_reader_init(&r, a->steps, c->arena);
    if (jr_array(&r))
        while (next_step(&r, &s)) { /* each route is followed by its integrations */
            if (str_eq(s.name, STR("route")))
                route_is_open = !s.stops;
            if (!str_eq(s.name, STR("sent")))
                continue;
            if (route_is_open && s.stops)
                return STR("failing");
            has_integration = true;
            gets_through = gets_through || route_is_open;
        }
    return gets_through ? STR("active") : has_integration ? STR("muted") : STR("to nobody");
}

static bool explain(struct ctl *c, struct shown_alert *alert)
{
    struct buf q = { 0 };
    struct str body;
    struct json_reader r;
    struct account a;
    struct matchers ms = alerts_matchers(c, alert);
    alerts_matchers_query(&ms, &q);
    if (!ask(c, &q, &body))
        return false;
    json_reader_init(&r, body, c->arena);
    if (jr_array(&r))
        while (next_account(&r, &a))
            if (a.labels.n == alert->labels.n) /* others have these labels and more */
                alert->state = in_a_word(c, &a);
    return true;
}

void alerts_explain(struct ctl *c, struct shown_alert *v, size_t n)
{
    struct err kept = c->err;
    size_t asked = 0;
    ctl_client_hurry(c, EXPLAIN_MS);
    for (size_t i = n; i-- > 0;)
        if (str_eq(v[i].state, STR("active")) && (asked++ == EXPLAINED_MAX || !explain(c, &v[i])))
            break;
    c->err = kept;
}
