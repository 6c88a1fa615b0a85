/* Fuzzes HTTP/2 and gRPC frames over loopback. Bit 0 of the first byte sends them to the client as
 * a response instead of to the server. Bit 1 makes the input the body of an otherwise valid call
 * instead of raw frames. A successful response must consist of complete messages. */
#include "io/grpc/grpc_client.h"
#include "io/grpc/grpc_server.h"

#include "base/lock.h"
#include "io/os/thread.h"

#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

#define INPUT_BYTES_MAX 16384 /* One frame, which can be written without blocking. */
enum { DATA = 0, HEADERS = 1, SETTINGS = 4, END_STREAM = 1, END_HEADERS = 4 };

static struct grpc_server *server;
static struct buf peer_address;
static struct mutex lock; /* Protects `wire`. */
static struct buf wire;

/* Appends an HTTP/2 frame to `wire`. SETTINGS uses stream 0, and all other frames stream 1. */
static void frame(unsigned type, int flags, struct str payload)
{
    buf_be32(&wire, (uint32_t)payload.n << 8 | type);
    buf_byte(&wire, (char)flags);
    buf_be32(&wire, type != SETTINGS); /* the stream */
    buf_str(&wire, payload);
}

/* Fills `wire` with one side of a connection. After the preface, the input is either raw frames or,
 * with is_body, the DATA frame of a valid request or response. */
static void make_wire(bool is_response, bool is_body, struct str input)
{
    buf_reset(&wire);
    if (!is_response)
        buf_c(&wire, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    frame(SETTINGS, /*flags=*/0, STR_EMPTY);
    if (!is_body) {
        buf_str(&wire, input);
    } else if (is_response) {
        frame(HEADERS, END_HEADERS, STR("\210")); /* HPACK: status 200 */
        frame(DATA, /*flags=*/0, input);
        frame(HEADERS, END_HEADERS | END_STREAM, STR("\0\13grpc-status\0010"));
    } else {
        frame(HEADERS, END_HEADERS,
              /* POST http://h/, and the content type */
              STR("\203\206\204\1\1h\17\20\20application/grpc"));
        frame(DATA, END_STREAM, input);
    }
}

/* Sends all data and then reads until the other side closes the connection. */
static void talk(int fd)
{
    char received[4096];
    mutex_lock(&lock);
    (void)!write(fd, wire.p, wire.n);
    mutex_unlock(&lock);
    shutdown(fd, SHUT_WR);
    while (read(fd, received, sizeof received) > 0)
        continue;
    close(fd);
}

static void respond_all(void *listener)
{
    for (;;) {
        int fd = accept(*(const int *)listener, NULL, NULL);
        if (fd >= 0)
            talk(fd);
    }
}

static void echo(void *arg, struct grpc_call *call)
{
    (void)arg;
    grpc_call_finish(call, grpc_call_send(call, call->message) ? GRPC_OK : GRPC_CANCELLED,
                     call->method);
}

/* Starts the gRPC server under test, and a thread that answers the client under test with the bytes
 * in `wire`. */
static void begin(void)
{
    static struct thread peer;
    static int listener;
    struct sockaddr_storage storage;
    struct sockaddr *place = (struct sockaddr *)&storage;
    struct addr address;
    struct err err;

    signal(SIGPIPE, SIG_IGN);
    mutex_init(&lock);
    server = grpc_server_start(
        &(struct grpc_server_options){ .address = STR("127.0.0.1:0"), .handle = echo }, &err);
    ASSERT(server);

    address = *grpc_server_address(server);
    address.port = 0;
    socklen_t size = addr_to_sockaddr(&address, &storage);
    listener = socket(AF_INET, SOCK_STREAM, 0);
    const bool listens = bind(listener, place, size) == 0 && listen(listener, 16) == 0 &&
                         getsockname(listener, place, &size) == 0 &&
                         addr_from_sockaddr(&address, place) &&
                         thread_start(&peer, "peer", respond_all, &listener, &err);
    ASSERT(listens);
    addr_write(&peer_address, &address);
}

static void try_server(void)
{
    struct sockaddr_storage storage;
    const socklen_t size = addr_to_sockaddr(grpc_server_address(server), &storage);
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(fd, (struct sockaddr *)&storage, size) == 0)
        talk(fd);
    else
        close(fd); /* no port is free for the moment */
}

/* Calls the fake peer, which responds with the fuzz input. A successful call must yield only
 * complete messages. */
static void try_client(void)
{
    struct grpc_client *client = grpc_client_new();
    struct grpc_request request = { .target = buf_view(&peer_address),
                                    .method = STR("/m"),
                                    .message = STR("q") };
    grpc_request_all(client, &request, 1, NULL);
    struct str rest = buf_view(&request.messages), message;
    while (grpc_next(&rest, &message))
        continue;
    ASSERT(!request.ok || rest.n == 0);
    buf_deinit(&request.messages);
    grpc_client_free(client);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    if (n == 0 || n > INPUT_BYTES_MAX)
        return 0;
    if (!server)
        begin();
    mutex_lock(&lock);
    make_wire(data[0] & 1, data[0] & 2, str_of((const char *)data + 1, n - 1));
    mutex_unlock(&lock);
    if (data[0] & 1)
        try_client();
    else
        try_server();
    return 0;
}
