/* listen: a webhook receiver that shows what it is sent, for trying out routes, groupings and templates without a chat or a pager.
 *
 * The server's threads print; the verb itself only waits, until enough notifications came or nobody reads any more. One line on
 * stdout is one write, so lines of two notifications do not mix. */
#include "ctl/alerts_int.h"

#include "io/clock_io.h"
#include "io/http_server.h"

#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

struct listener {
    struct ctl *c;
    _Atomic int64_t left; /* notifications until the end; 0: without end */
    int ended[2];         /* a pipe: written when `left` has come to 1 */
};

struct heard {
    struct str status, receiver, reason;
    struct labels group;
};

static bool read_alerts(struct ctl *c, struct json_reader *r, struct buf *out)
{
    struct str key;
    if (!jr_array(r))
        return false;
    while (jr_element(r)) {
        struct labels labels = { 0 }, annotations = { 0 };
        struct str status = STR_EMPTY, summary = STR_EMPTY;
        if (!jr_object(r))
            return false;
        while (jr_member(r, &key))
            if (!(str_eq(key, STR("status"))        ? jr_str(r, &status)
                  : str_eq(key, STR("labels"))      ? alerts_read_labels(c, r, &labels)
                  : str_eq(key, STR("annotations")) ? alerts_read_labels(c, r, &annotations)
                                                    : jr_skip(r)))
                return false;
        for (size_t i = 0; i < annotations.n; i++)
            if (str_eq(annotations.v[i].name, STR("summary")))
                summary = annotations.v[i].value;
        buf_printf(out, "    %-8.*s %.*s%s%.*s\n", STR_ARG(status), STR_ARG(alerts_map_text(c, labels)), summary.n ? "  " : "",
                   STR_ARG(summary));
    }
    return !r->failed;
}

static bool read_notification(struct ctl *c, struct str body, struct heard *h, struct buf *alerts, struct err *err)
{
    struct json_reader r;
    struct str key;
    json_reader_init(&r, body, c->arena);
    if (jr_object(&r))
        while (jr_member(&r, &key))
            if (!(str_eq(key, STR("status"))                ? jr_str(&r, &h->status)
                  : str_eq(key, STR("receiver"))            ? jr_str(&r, &h->receiver)
                  : str_eq(key, STR("notification_reason")) ? jr_str(&r, &h->reason)
                  : str_eq(key, STR("groupLabels"))         ? alerts_read_labels(c, &r, &h->group)
                  : str_eq(key, STR("alerts"))              ? read_alerts(c, &r, alerts)
                                                            : jr_skip(&r)))
                break;
    return jr_finish(&r, err);
}

static void show_notification(struct ctl *c, const struct heard *h, struct str alerts, struct buf *out)
{
    go_time_format(out, STR("15:04:05"), &(struct go_time){ .t = clock_wall() });
    buf_printf(out, "  NOTIFICATION  %.*s  %.*s  to %.*s", STR_ARG(h->status), STR_ARG(alerts_map_text(c, h->group)),
               STR_ARG(h->receiver));
    if (h->reason.n)
        buf_printf(out, "  (%.*s)", STR_ARG(h->reason));
    buf_byte(out, '\n');
    buf_str(out, alerts);
}

static void count_down(struct listener *l)
{
    int64_t left = atomic_load(&l->left);
    while (left > 0 && !atomic_compare_exchange_weak(&l->left, &left, left - 1))
        ;
    if (left == 1 && write(l->ended[1], "", 1) < 0)
        perror("tocsinctl"); /* a pipe of one byte is never full */
}

/* On the server's threads. */
static void handle(void *arg, struct http_exchange *x)
{
    struct listener *l = arg;
    struct ctl own = { .arena = x->request.arena }; /* what the readers need of it */
    struct heard h = { .reason = STR_EMPTY };
    struct buf alerts = { 0 }, out = { 0 };
    struct err err = { 0 };
    if (!str_eq(x->request.method, STR("POST"))) {
        http_response_text(&x->response, 405, STR("text/plain"), STR("Notifications are posted here.\n"));
    } else if (!read_notification(&own, x->request.body, &h, &alerts, &err)) {
        fprintf(stderr, "%s: not a notification of a webhook: %s\n", l->c->name, err.text);
        http_response_text(&x->response, 400, STR("text/plain"), str_c(err.text));
    } else {
        if (str_eq(l->c->f.output, STR("json"))) {
            buf_str(&out, str_trim(x->request.body));
            buf_byte(&out, '\n');
        } else {
            show_notification(&own, &h, buf_view(&alerts), &out);
        }
        (void)ctl_write(stdout, buf_view(&out));
        http_response_text(&x->response, 200, STR("text/plain"), STR_EMPTY);
        count_down(l);
    }
    buf_deinit(&alerts);
    buf_deinit(&out);
    http_exchange_finish(x);
}

int ctl_listen(void *program)
{
    struct ctl *c = program;
    struct listener l = { .c = c, .left = c->f.listen_count };
    struct http_listener address = { .address = c->f.listen_address.n ? c->f.listen_address : STR("127.0.0.1:5001"), .fd = -1 };
    struct http_server_config config = { .listeners = &address, .listeners_count = 1, .limits = { .threads = 1 }, .handle = handle,
                                         .arg = &l };
    if (pipe(l.ended) != 0) {
        err_set(&c->err, ERR_IO, "no pipe can be made");
        return ctl_fail(c);
    }
    struct http_server *server = http_server_new(&config, &c->err);
    bool ok = server && http_server_start(server, &c->err);
    if (ok) {
        fprintf(stderr, "%s: listening for notifications on http://%.*s/\n", c->name, STR_ARG(http_server_address(server, 0)));
        struct pollfd ends[] = { { .fd = l.ended[0], .events = POLLIN }, { .fd = 1 } }; /* stdout: its reader has gone */
        while (poll(ends, ARRAY_LEN(ends), -1) < 0)
            ;
        http_server_stop(server, 1000);
    }
    if (server)
        http_server_free(server);
    close(l.ended[0]);
    close(l.ended[1]);
    return ok ? 0 : ctl_fail(c);
}
