/* alert why: the server's account of an alert's way, for people. */
#include "ctl/alerts_int.h"

#include "base/utf8.h"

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

static bool print_step(struct ctl *c, struct json_reader *r)
{
    struct str key, name = STR_EMPTY, text = STR_EMPTY;
    bool ok = false, known = false;
    if (!jr_object(r))
        return false;
    while (jr_member(r, &key)) {
        bool read = str_eq(key, STR("step"))   ? jr_str(r, &name)
                    : str_eq(key, STR("text")) ? jr_str(r, &text)
                    : str_eq(key, STR("ok"))   ? (known = jr_peek(r) == JR_BOOL) ? jr_bool(r, &ok) : jr_skip(r)
                                               : jr_skip(r);
        if (!read)
            return false;
    }
    buf_printf(&c->out, "  %s %-9.*s ", !known ? "." : ok ? "+" : "x", STR_ARG(name));
    print_line(c, text);
    return !r->failed;
}

static bool print_account(struct ctl *c, struct json_reader *r)
{
    struct str key, answer = STR_EMPTY;
    struct labels labels = { 0 };
    if (!jr_object(r))
        return false;
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("answer"))) {
            if (!jr_str(r, &answer))
                return false;
            print_line(c, answer);
        } else if (str_eq(key, STR("labels"))) {
            if (!alerts_read_labels(c, r, &labels))
                return false;
            buf_c(&c->out, "  ");
            print_line(c, alerts_map_text(c, labels));
        } else if (str_eq(key, STR("steps")) && jr_array(r)) {
            while (jr_element(r))
                if (!print_step(c, r))
                    return false;
        } else if (!jr_skip(r)) {
            return false;
        }
    }
    return !r->failed;
}

int ctl_alert_why(void *program)
{
    struct ctl *c = program;
    struct buf q = { 0 };
    struct str body;
    struct json_reader r;
    buf_c(&q, "/tocsin/why?");
    alerts_filter_query(c, &q);
    struct str path = arena_str(c->arena, buf_view(&q));
    buf_deinit(&q);
    if (!ctl_api_ok(c, "GET", path, STR_EMPTY, "/tocsin/why", "getWhy", &body))
        return ctl_fail(c);
    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, body);
        return 0;
    }
    json_reader_init(&r, body, c->arena);
    if (jr_array(&r))
        while (jr_element(&r) && print_account(c, &r))
            ;
    return jr_finish(&r, &c->err) ? 0 : ctl_fail(c);
}
