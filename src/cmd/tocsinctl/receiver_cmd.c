/* The subcommand `receiver test`, which prints the server's report of a test notification. */
#include "cmd/tocsinctl/ctl.h"

struct printer {
    struct ctl *c;
    size_t integrations, failed;
};

/* Appends a heading and its text. A text of several lines is indented below the heading. */
static void print_text(struct buf *out, struct str heading, struct str text)
{
    text = str_trim(text);
    if (text.n == 0)
        return;

    const bool is_one_line = str_find_byte(text, '\n') == STR_NPOS;
    struct str line;
    buf_printf(out, "  %.*s:", STR_ARG(heading));
    while (str_split(&text, '\n', &line)) {
        line.n -= str_ends(line, STR("\r"));
        buf_printf(out, "%s%.*s", is_one_line ? " " : "\n    ", STR_ARG(line));
    }
    buf_byte(out, '\n');
}

static void print_request(struct json_reader *r, void *arg)
{
    struct ctl *c = arg;
    struct str method = STR(""), url = STR(""), body = STR(""), status = STR(""),
               response = STR("");
    ctl_read_object(r, (struct ctl_member[]){ { "method", .text = &method },
                                              { "url", .text = &url },
                                              { "body", .text = &body },
                                              { "status", .raw = &status },
                                              { "response", .text = &response },
                                              { 0 } });
    buf_printf(&c->out, "  Request: %.*s %.*s\n", STR_ARG(method), STR_ARG(url));
    print_text(&c->out, STR("Request body"), body);
    print_text(&c->out, STR("Response status"), status);
    print_text(&c->out, STR("Response body"), response);
}

static void print_integration(struct json_reader *r, void *arg)
{
    struct printer *p = arg;
    struct ctl *c = p->c;
    struct str name = STR(""), result = STR(""), error = STR(""), template_error = STR(""),
               requests = STR("[]");
    struct labels fields = { 0 };
    bool send_resolved = true;
    ctl_read_object(r, (struct ctl_member[]){ { "name", .text = &name },
                                              { "result", .text = &result },
                                              { "error", .text = &error },
                                              { "templateError", .text = &template_error },
                                              { "sendResolved", .flag = &send_resolved },
                                              { "fields", .labels = &fields },
                                              { "requests", .raw = &requests },
                                              { 0 } });

    p->failed += error.n || template_error.n;
    buf_printf(&c->out, "%s%.*s: %.*s\n", p->integrations++ ? "\n" : "", STR_ARG(name),
               STR_ARG(result));
    print_text(&c->out, STR("Error"), error);
    print_text(&c->out, STR("Template error"), template_error);
    if (c->f.resolved && !send_resolved)
        buf_c(&c->out, "  Note: send_resolved is false, so real resolutions are not sent.\n");
    for (size_t i = 0; i < fields.n; i++)
        print_text(&c->out, fields.v[i].name, fields.v[i].value);

    struct json_reader list;
    json_reader_init(&list, requests, c->arena);
    jr_array(&list);
    while (jr_element(&list))
        print_request(&list, c);
}

static void write_pairs(struct json_writer *w, struct str key, struct labels pairs)
{
    jw_key_object(w, key);
    for (size_t i = 0; i < pairs.n; i++)
        jw_kv(w, pairs.v[i].name, pairs.v[i].value);
    jw_object_end(w);
}

int ctl_receiver_test(struct ctl *c)
{
    struct labels labels, annotations;
    if (!ctl_parse_pairs(c, ctl_matcher_texts(c), "labels must have the form name=value",
                         &labels) ||
        !ctl_parse_pairs(c, c->f.annotations, "annotations must have the form name=value",
                         &annotations))
        return ctl_fail(c);

    struct buf request = { 0 };
    struct json_writer w;
    json_writer_init(&w, &request);
    jw_object(&w);
    jw_kv(&w, STR("receiver"), c->f.receiver);
    write_pairs(&w, STR("labels"), labels);
    write_pairs(&w, STR("annotations"), annotations);
    jw_kv_bool(&w, STR("resolved"), c->f.resolved);
    jw_kv_bool(&w, STR("send"), c->f.send);
    jw_object_end(&w);

    struct str body;
    struct printer p = { .c = c };
    if (!ctl_api_ok(c, "POST", STR("/tocsin/receivers/test"), arena_str_take(c->arena, &request),
                    "/tocsin/receivers/test", "testReceiver", &body) ||
        !ctl_read_json(c->arena, body,
                       (struct ctl_member[]){
                           { "integrations", .each = print_integration, .arg = &p }, { 0 } },
                       &c->err))
        return ctl_fail(c);

    if (str_eq(c->f.output, STR("json"))) {
        buf_reset(&c->out);
        buf_str(&c->out, body);
    } else if (p.integrations == 0) {
        buf_c(&c->out, "The receiver has no integrations, so it discards notifications.\n");
    } else if (!c->f.send) {
        buf_c(&c->out, "\nNothing was sent. Add --send to send this notification.\n");
    }
    return p.failed ? ctl_failf(c, "%zu of %zu integrations failed", p.failed, p.integrations) : 0;
}
