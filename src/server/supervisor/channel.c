/* Carries messages between the main process and the metrics process. Buffers both directions of the
 * socket. A buffer that a large message has grown is freed once it is empty. */
#include "server/supervisor/channel.h"

#include "base/bytes.h"
#include "base/mem.h"

#include <errno.h>
#include <sys/socket.h>

enum { HEADER_BYTES = 5, READ_BYTES = 64 * 1024, KEPT_BYTES = 16 * 1024 };

struct channel {
    struct channel_options o;
    struct loop_poll *poll;
    struct buf in, out;
    size_t sent; /* The bytes at the start of `out` that have been written. */
    bool paused, closed;
};

static void update_poll(struct channel *c)
{
    const unsigned events = (c->paused ? 0 : LOOP_READ) | (c->out.n ? LOOP_WRITE : 0u);
    loop_poll_set(c->poll, c->closed ? 0 : events);
}

static void consume(struct buf *b, size_t n)
{
    if (n == b->n && b->capacity > KEPT_BYTES)
        buf_deinit(b);
    else if (n)
        buf_erase_front(b, n);
}

static void flush(struct channel *c)
{
    while (c->sent < c->out.n) {
        ssize_t n = send(c->o.fd, c->out.p + c->sent, c->out.n - c->sent, MSG_NOSIGNAL);
        if (n < 0 && errno == EAGAIN)
            break;

        /* After an error the output is discarded. Reading then finds the end of the stream. */
        c->sent = n < 0 ? c->out.n : c->sent + (size_t)n;
    }

    /* Moving the rest only when it is the smaller part keeps the total cost linear. */
    if (c->sent >= c->out.n - c->sent) {
        consume(&c->out, c->sent);
        c->sent = 0;
    }
}

/* Reads once and delivers the complete messages. Returns false if the channel must close. */
static bool receive(struct channel *c)
{
    char bytes[READ_BYTES];
    ssize_t n = recv(c->o.fd, bytes, sizeof bytes, 0);
    if (n <= 0)
        return n < 0 && errno == EAGAIN;
    buf_append(&c->in, bytes, (size_t)n);

    struct str rest = buf_view(&c->in);
    while (rest.n >= HEADER_BYTES) {
        const size_t length = get_be32(rest.p);
        if (length > c->o.message_bytes_max)
            return false;
        if (rest.n - HEADER_BYTES < length)
            break;

        c->o.receive(c->o.arg, (enum message_type)(uint8_t)rest.p[HEADER_BYTES - 1],
                     str_sub(rest, HEADER_BYTES, length));
        rest = str_from(rest, HEADER_BYTES + length);
    }
    consume(&c->in, c->in.n - rest.n);
    return true;
}

static void on_ready(void *arg, unsigned events)
{
    struct channel *c = arg;
    flush(c);
    c->closed = (events & (LOOP_READ | LOOP_HANGUP)) && !receive(c);
    update_poll(c);
    if (c->closed)
        c->o.closed(c->o.arg);
}

struct channel *channel_new(const struct channel_options *options)
{
    struct channel *c = MEM_NEW(struct channel);
    c->o = *options;
    c->poll = loop_poll_new(options->loop, options->fd, on_ready, c);
    update_poll(c);
    return c;
}

void channel_free(struct channel *c)
{
    if (!c)
        return;
    loop_poll_free(c->poll);
    buf_deinit(&c->in);
    buf_deinit(&c->out);
    mem_free(c);
}

void channel_send(struct channel *c, enum message_type type, struct str payload)
{
    buf_be32(&c->out, u32_from_size(payload.n));
    buf_byte(&c->out, (char)type);
    buf_str(&c->out, payload);
    flush(c);
    update_poll(c);
}

size_t channel_queued_bytes(const struct channel *c)
{
    return c->out.n - c->sent;
}

void channel_pause(struct channel *c)
{
    c->paused = true;
    update_poll(c);
}

void channel_resume(struct channel *c)
{
    c->paused = false;
    update_poll(c);
}
