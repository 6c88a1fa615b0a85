/* Monitors a connection through the kernel's TCP_INFO, so that it costs nothing for each read or write
 * and also works for sockets that a library uses.
 *
 * TCP keepalive makes a live peer send a packet at least every KEEPALIVE_IDLE_S, and ends a dead
 * connection that is idle. While data is unacknowledged, the kernel would instead retransmit for
 * 15 minutes, so this file ends the connection. TCP_USER_TIMEOUT is not suitable, because it also
 * ends a connection whose peer is alive but slow to read. */
#include "io/net/liveness.h"

#include "io/os/clock_io.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

enum {
    KEEPALIVE_IDLE_S = 15,
    KEEPALIVE_INTERVAL_S = 3,
    KEEPALIVE_PROBES = 5,
    SILENCE_MS_MAX = (KEEPALIVE_IDLE_S + KEEPALIVE_PROBES * KEEPALIVE_INTERVAL_S) * 1000,
    PING_TIMEOUT_MS = 15000,
    UNANSWERED_MIN = 3, /* Fewer lost retransmissions or window probes are ordinary packet loss. */
    TICK_MS = 1000,     /* Checks are aligned to this, so that many share one wake-up. */
};

static void schedule_check(struct liveness *l, int64_t delay_ms)
{
    mono_ms due = mono_add(clock_mono(), delay_ms > 0 ? delay_ms : 0);
    due.ms += TICK_MS - due.ms % TICK_MS;
    loop_timer_at(l->loop, &l->timer, due);
}

static void check(void *arg)
{
    struct liveness *l = arg;
    struct tcp_info info = { 0 };
    if (getsockopt(l->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof info }) != 0 ||
        info.tcpi_state == TCP_CLOSE)
        return;

    const int64_t no_data_ms = info.tcpi_last_data_recv, no_ack_ms = info.tcpi_last_ack_recv;
    const int64_t no_packet_ms = no_data_ms < no_ack_ms ? no_data_ms : no_ack_ms;
    const bool is_unreachable = no_packet_ms >= SILENCE_MS_MAX &&
                                info.tcpi_retransmits + info.tcpi_probes >= UNANSWERED_MIN;
    const bool ignored_ping =
        l->awaits_response && no_data_ms > clock_mono().ms - l->pinged_at.ms + TICK_MS;
    if (is_unreachable || ignored_ping) {
        /* This also discards unsent data, which could otherwise arrive after a newer request. */
        const struct sockaddr disconnect = { .sa_family = AF_UNSPEC };
        if (connect(l->fd, &disconnect, sizeof disconnect) != 0)
            shutdown(l->fd, SHUT_RDWR);
        l->lost(l->arg);
        return;
    }

    l->awaits_response = l->ping && no_data_ms >= SILENCE_MS_MAX && l->ping(l->arg);
    if (l->awaits_response) {
        l->pinged_at = clock_mono();
        schedule_check(l, PING_TIMEOUT_MS);
    } else {
        schedule_check(l, SILENCE_MS_MAX - (l->ping ? no_data_ms : no_packet_ms));
    }
}

static void set_option(int fd, int level, int name, int value)
{
    setsockopt(fd, level, name, &value, sizeof value);
}

void liveness_start(struct liveness *l, struct loop *loop, int fd)
{
    set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_PROBES);
    set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);

    l->loop = loop;
    l->fd = fd;
    l->timer = (struct loop_timer){ .fire = check, .arg = l };
    schedule_check(l, SILENCE_MS_MAX);
}

void liveness_stop(struct liveness *l)
{
    if (l->loop)
        loop_timer_stop(l->loop, &l->timer);
}
