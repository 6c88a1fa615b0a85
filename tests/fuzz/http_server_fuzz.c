/* Sends arbitrary bytes to the HTTP server over loopback. A request that reaches the handler must
 * be within the limits and have valid headers, and the server must close the connection. The length
 * of the path selects the class of a request, and a query makes the response a stream. */
#include "io/http/header.h"
#include "io/http_server/http_server.h"

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_BYTES_MAX = 32768, HEADER_BYTES_MAX = 1024, BODY_BYTES_MAX = 256, TIMEOUT_MS = 20 };

static enum request_class admit(void *arg, struct http_exchange *exchange)
{
    static const enum request_class classes[] = { CLASS_NONE, CLASS_READ, CLASS_WRITE,
                                                  CLASS_CRITICAL };
    const enum request_class class = classes[exchange->request.path.n % ARRAY_LEN(classes)];
    (void)arg;
    if (class == CLASS_NONE)
        http_response_text(&exchange->response, 403, STR("text/plain"), STR("denied"));
    return class;
}

static bool pull_parameter(void *rest, struct buf *out, bool *done)
{
    struct str parameter = STR_EMPTY;
    *done = !str_split(rest, '&', &parameter);
    buf_str(out, parameter);
    return true;
}

/* Checks that the request is within the limits and has valid headers. Echoes its body, and streams
 * its query parameters if it has any. */
static void handle(void *arg, struct http_exchange *exchange)
{
    const struct http_request *request = &exchange->request;
    (void)arg;
    ASSERT(request->target.n <= HEADER_BYTES_MAX && request->body.n <= BODY_BYTES_MAX);
    ASSERT(exchange->announced_bytes == UINT64_MAX || exchange->announced_bytes == request->body.n);
    for (size_t i = 0; i < request->headers_count; i++)
        ASSERT(http_header_name_valid(request->headers[i].name) &&
               http_header_value_valid(request->headers[i].value));

    http_response_text(&exchange->response, 200, STR("text/plain"), request->body);
    if (request->query.n) {
        struct str *rest = ARENA_NEW(request->arena, struct str);
        *rest = request->query;
        exchange->response.pull = pull_parameter;
        exchange->response.pull_arg = rest;
    }
    http_exchange_finish(exchange);
}

static struct http_server *start_server(void)
{
    const struct http_listener listener = { .address = STR("127.0.0.1:0"), .fd = -1 };
    const struct http_server_config config = {
        .listeners = &listener,
        .listeners_count = 1,
        .limits = { .threads = 1,
                    .header_bytes_max = HEADER_BYTES_MAX,
                    .body_bytes_max = BODY_BYTES_MAX,
                    .header_timeout_ms = TIMEOUT_MS,
                    .stall_timeout_ms = TIMEOUT_MS,
                    .idle_timeout_ms = TIMEOUT_MS },
        .admit = admit,
        .handle = handle,
    };
    struct err err;
    struct http_server *server = http_server_new(&config, &err);
    const bool started = server && http_server_start(server, &err);
    ASSERT(started);
    return server;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct http_server *server;
    if (size > INPUT_BYTES_MAX)
        return 0;
    if (!server)
        server = start_server();

    const struct sockaddr_in address = { .sin_family = AF_INET,
                                         .sin_port = htons(http_server_port(server, 0)),
                                         .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(fd, (const struct sockaddr *)&address, sizeof address) == 0) {
        char received[4096];
        send(fd, data, size, MSG_NOSIGNAL);

        /* An end of file that arrives with the data would be noticed only at a timeout. */
        poll(&(struct pollfd){ .fd = fd, .events = POLLIN }, 1, /*timeout=*/1);
        shutdown(fd, SHUT_WR);
        while (recv(fd, received, sizeof received, 0) > 0)
            continue;
    }
    close(fd);
    return 0;
}
