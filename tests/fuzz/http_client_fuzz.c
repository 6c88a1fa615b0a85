/* Fuzzes a sequence of calls on one HTTP client, so that each meets what the earlier ones left in
 * libcurl. The byte 0xff separates the calls. Each has a byte of options, the number of loop
 * iterations after which it is cancelled, and the response of a server on the same loop. */
#include "io/http_client/http_client.h"
#include "io/net/tcp.h"

#include <signal.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { CALLS_MAX = 6, CONNECTIONS_MAX = 32, SMALL_BYTES = 100, LARGE_BYTES = 1 << 20 };
enum option {
    REFUSED = 1,
    LARGE = 2,
    POST = 4,
    KEEP_OPEN = 8,
    REDIRECTS = 16,
    STREAMED = 32,
    CANCEL_IN_BODY = 64,
    TLS = 128
};

static struct {
    struct loop *loop;
    struct http_client *client;
    struct tcp *connections[CONNECTIONS_MAX];
    size_t connections_count;

    struct http_call call;
    unsigned options;
    struct str response;
    bool is_running;
} run;

static void on_request(void *tcp, struct str bytes)
{
    (void)bytes;
    if (tcp_write(tcp, run.response) && !(run.options & KEEP_OPEN))
        tcp_end(tcp);
}

static void on_closed(void *tcp, const struct err *why)
{
    (void)tcp;
    (void)why;
}

static void on_accepted(void *arg, struct tcp *tcp)
{
    (void)arg;
    if (run.connections_count == CONNECTIONS_MAX) {
        tcp_free(tcp);
        return;
    }
    run.connections[run.connections_count++] = tcp;
    tcp_set_events(tcp, &(struct tcp_events){ .data = on_request, .closed = on_closed }, tcp);
}

static void cancel_call(void)
{
    http_client_cancel(run.client, &run.call);
    run.is_running = false;
}

static bool on_body_chunk(void *copy, struct str bytes)
{
    ASSERT(run.is_running);
    buf_str(copy, bytes);
    if (run.options & CANCEL_IN_BODY)
        cancel_call();
    return true;
}

/* Copies the result, so that the sanitizer checks all of its memory. */
static void on_done(void *copy, const struct http_result *result)
{
    ASSERT(run.is_running && result->body.n <= run.call.response_bytes_max);
    ASSERT(result->arrived || result->err.code != ERR_NONE);
    run.is_running = false;
    buf_str(copy, result->status_text);
    buf_str(copy, result->body);
    buf_str(copy, result->url);
    for (size_t i = 0; i < result->headers_count; i++) {
        buf_str(copy, result->headers[i].name);
        buf_str(copy, result->headers[i].value);
    }
}

/* Makes one call to the fake server. input has a byte of `enum option` flags, the number of loop
 * iterations before the call is cancelled, and the server's response. */
static void make_call(unsigned port, struct str input)
{
    struct buf url = { 0 }, proxy = { 0 }, copy = { 0 };
    run.options = (uint8_t)input.p[0];
    run.response = str_from(input, 2);
    buf_printf(&url, "%s://ann:password@127.0.0.1:%u/secret/path",
               run.options & TLS ? "https" : "http", run.options & REFUSED ? 0 : port);

    /* A redirect can name any host. The server acts as a proxy, which keeps it on loopback. */
    if (run.options & REDIRECTS)
        buf_printf(&proxy, "http://127.0.0.1:%u", port);
    const struct http_client_config config = { .follow_redirects = proxy.n > 0,
                                               .proxy.proxy_url = buf_view(&proxy),
                                               .tls_config.insecure_skip_verify = true };
    run.call = (struct http_call){
        .method = run.options & POST ? STR("POST") : STR("GET"),
        .url = buf_view(&url),
        .body = run.options & POST ? STR("body") : STR_EMPTY,
        .config = &config,
        .response_bytes_max = run.options & LARGE ? LARGE_BYTES : SMALL_BYTES,
        .secret_url = run.options & POST,
        .accept_gzip = true,
        .on_body_chunk = run.options & STREAMED ? on_body_chunk : NULL,
        .done = on_done,
        .arg = &copy,
    };

    run.is_running = true;
    http_client_send(run.client, &run.call);
    for (unsigned i = 0; run.is_running && i < (uint8_t)input.p[1]; i++)
        loop_run_once(run.loop, /*timeout_ms=*/0);
    cancel_call();
    buf_deinit(&url);
    buf_deinit(&proxy);
    buf_deinit(&copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct addr loopback = { .ip = { { 127, 0, 0, 1 }, 4 } };
    signal(SIGPIPE, SIG_IGN);
    run.loop = loop_new("fuzz");
    run.client = http_client_new(run.loop, &(struct http_client_options){ 0 });

    /* This fails while all ports are in TIME_WAIT. */
    struct tcp_listener *listener =
        tcp_listen(run.loop, &loopback, &(struct tcp_listener_options){ .accepted = on_accepted },
                   &(struct err){ 0 });
    struct str rest = str_of((const char *)data, size), input;
    for (int i = 0; listener && i < CALLS_MAX && str_split(&rest, '\xff', &input); i++)
        if (input.n >= 2)
            make_call(tcp_listener_address(listener)->port, input);

    http_client_free(run.client);
    while (run.connections_count > 0)
        tcp_free(run.connections[--run.connections_count]);
    tcp_listener_free(listener);
    loop_free(run.loop);
    return 0;
}
