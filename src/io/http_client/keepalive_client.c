/*   IDLE --(ask)--> ASKING --(done)--> IDLE      with a connection or without one in each
 *
 * L1  `tcp` is NULL or belongs to the line; it is given up when the server wants no more on it, and when it says something that
 *     it was not asked for.
 * L2  done is called last: the owner may ask or free from within. */
#include "io/http_client/keepalive_client.h"

#include "base/mem.h"
#include "base/utf8.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"

#define KEEP_HEAD_BYTES 1024

struct http_line {
    struct loop *loop;
    struct addr to;
    const struct http_line_events *events;
    void *arg;
    struct tcp *tcp;
    struct http_answer answer;
    bool asking, opened, reused;
};

#define SCHEME STR("http://")

bool http_line_serves(struct str url, const struct http_client_config *c)
{
    for (size_t i = 0; i < url.n; i++)
        if (!ascii_is_alnum(url.p[i]) &&
            str_find_byte(STR("/.:-_~?&=%+,;*[]"), url.p[i]) == STR_NPOS)
            return false;
    if (!str_starts(url, SCHEME) || c->basic_auth || c->authorization || c->oauth2 ||
        c->http_headers_count || c->proxy.proxy_url.n || c->proxy.proxy_from_environment)
        return false;
    const struct str host = http_line_host(url);
    return SCHEME.n + host.n < url.n && str_find_byte(host, '?') == STR_NPOS &&
           str_find_byte(host, '%') == STR_NPOS;
}

struct str http_line_host(struct str url)
{
    const struct str rest = str_from(url, SCHEME.n);
    return str_sub(rest, 0, str_find_byte(rest, '/'));
}

void http_line_head(struct buf *out, struct str method, struct str url, const struct http_header *v,
                    size_t n)
{
    const struct str host = http_line_host(url);
    buf_reset(out);
    buf_printf(out, "%.*s %.*s HTTP/1.1\r\nHost: %.*s\r\n", STR_ARG(method),
               STR_ARG(str_from(url, SCHEME.n + host.n)), STR_ARG(host));
    for (size_t i = 0; i < n; i++) {
        buf_str(out, v[i].name);
        buf_c(out, ": ");
        buf_str(out, v[i].value);
        buf_c(out, "\r\n");
    }
    buf_c(out, "\r\n");
}

bool http_line_is_open(const struct http_line *line)
{
    return line->tcp != NULL;
}

static void drop_connection(struct http_line *line)
{
    tcp_free(line->tcp);
    line->tcp = NULL;
    line->opened = false;
}

static void finish(struct http_line *line, enum http_line_end end, const struct err *why)
{
    line->asking = false;
    if (end != HTTP_LINE_ANSWERED || !line->answer.keep_alive)
        drop_connection(line);
    else
        tcp_set_deadline(line->tcp, MONO_NEVER);
    line->events->done(line->arg, end, &line->answer, why);
}

static void on_opened(void *arg)
{
    ((struct http_line *)arg)->opened = true;
}

static void on_data(void *arg, struct str bytes)
{
    struct http_line *line = arg;
    struct err err = { 0 };
    struct str piece;
    enum http_answer_state state;
    if (!line->asking) {
        drop_connection(line);
        return;
    }
    while ((state = http_answer_take(&line->answer, &bytes, &piece, &err)) == HTTP_ANSWER_PIECE) {
        if (!line->events->piece(line->arg, piece)) {
            err_set(&err, ERR_CANCELLED, "the answer was not wanted to its end");
            state = HTTP_ANSWER_FAILED;
            break;
        }
    }
    if (state == HTTP_ANSWER_DONE && bytes.n) /* more than was asked for */
        line->answer.keep_alive = false;
    if (state == HTTP_ANSWER_DONE)
        finish(line, HTTP_LINE_ANSWERED, &err);
    else if (state == HTTP_ANSWER_FAILED)
        finish(line, HTTP_LINE_BROKEN, &err);
}

static void on_closed(void *arg, const struct err *why)
{
    struct http_line *line = arg;
    struct err err = *why;
    bool timed_out = why->code == ERR_TIMEOUT,
         nothing_came = line->answer.status == 0 && line->answer.head.n == 0;
    if (!line->asking) {
        drop_connection(line);
    } else if (timed_out) {
        err_set(&err, ERR_TIMEOUT, "context deadline exceeded");
        finish(line, HTTP_LINE_BROKEN, &err);
    } else if (!line->opened) {
        finish(line, HTTP_LINE_UNREACHABLE, &err);
    } else if (line->reused && nothing_came) {
        finish(line, HTTP_LINE_STALE, &err);
    } else if (why->code) {
        finish(line, HTTP_LINE_BROKEN, &err);
    } else {
        bool ok = http_answer_end(&line->answer, &err);
        finish(line, ok ? HTTP_LINE_ANSWERED : HTTP_LINE_BROKEN, &err);
    }
}

struct http_line *http_line_new(struct loop *l, const struct addr *to,
                                const struct http_line_events *events, void *arg)
{
    struct http_line *line = MEM_NEW(struct http_line);
    line->loop = l;
    line->to = *to;
    line->events = events;
    line->arg = arg;
    return line;
}

void http_line_ask(struct http_line *line, struct str request, int64_t timeout_ms)
{
    const mono_ms deadline = mono_add(clock_mono(), timeout_ms);
    ASSERT(!line->asking);
    line->asking = true;
    line->reused = line->tcp != NULL;
    if (line->answer.head.capacity > KEEP_HEAD_BYTES)
        buf_deinit(&line->answer.head);
    http_answer_begin(&line->answer);
    if (line->tcp) {
        tcp_set_deadline(line->tcp, deadline);
    } else {
        const struct tcp_options options = {
            .events = { .opened = on_opened, .data = on_data, .closed = on_closed },
            .arg = line,
            .deadline = deadline
        };
        line->tcp = tcp_connect(line->loop, &line->to, &options);
    }
    bool ok = tcp_write(line->tcp, request);
    ASSERT(ok || line->reused); /* closed() has yet to come */
}

void http_line_free(struct http_line *line)
{
    if (!line)
        return;
    drop_connection(line);
    http_answer_deinit(&line->answer);
    mem_free(line);
}
