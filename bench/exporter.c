/* The exporter that ./dev bench remote uses.
 *
 *      exporter PORT TARGETS SERIES
 *
 * Target i has the address 127.1.0.0 + 1 + i. A tenth of the values change between responses.
 * /stats returns the number of samples served. The exporter exits with its parent. */
#include "base/buf.h"
#include "base/mem.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { FIRST = 0x7f010001, DIGITS = 10, CHANGING = 10, WAITING = 256 };

struct page {
    struct buf text;
    size_t *values; /* The end offsets of the values that change. */
    size_t n;
    uint64_t responses;
};

static struct page *pages;
static size_t targets, series;
static uint64_t served;

static void write_page(struct page *p, size_t target)
{
    static const char *const methods[] = { "GET", "POST", "PUT", "DELETE" };
    p->values = mem_alloc_array(series / CHANGING + 1, sizeof *p->values);
    for (size_t i = 0; i < series; i++) {
        size_t family = i / 40;
        if (i % 40 == 0)
            buf_printf(&p->text,
                       "# HELP http_requests_%zu_total Requests.\n# TYPE http_requests_%zu_total "
                       "counter\n",
                       family, family);
        buf_printf(&p->text,
                   "http_requests_%zu_total{code=\"%zu\",handler=\"/api/v1/users/"
                   "%zu\",method=\"%s\"} %zu\n",
                   family, 200 + i % 10, i % 40, methods[i % 4], 1000000000 + target * 1000 + i);
        if (i % CHANGING == 0)
            p->values[p->n++] = p->text.n - 1;
    }
}

static void change(struct page *p)
{
    for (size_t i = 0; i < p->n; i++) {
        char *end = p->text.p + p->values[i];
        for (int d = 1; d < DIGITS && ++end[-d] > '9'; d++)
            end[-d] = '0';
    }
}

static bool send_all(int fd, struct str s)
{
    while (s.n) {
        ssize_t n = send(fd, s.p, s.n, MSG_NOSIGNAL);
        if (n <= 0)
            return false;
        s = str_from(s, (size_t)n);
    }
    return true;
}

static bool respond(int fd)
{
    char request[8192], head[160];
    struct sockaddr_in own = { 0 };
    socklen_t len = sizeof own;
    ssize_t got = recv(fd, request, sizeof request - 1, 0);
    if (got <= 0 || getsockname(fd, (struct sockaddr *)&own, &len) < 0)
        return false;
    request[got] = 0; /* A scrape request arrives in a single read. */
    size_t target = ntohl(own.sin_addr.s_addr) - (size_t)FIRST;
    struct str body = { head, 0 };
    if (strncmp(request, "GET /stats", 10) == 0) {
        snprintf(head, sizeof head, "HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\n%020llu",
                 (unsigned long long)served);
    } else if (target < targets) {
        if (pages[target].responses++)
            change(&pages[target]);
        served += series;
        body = buf_view(&pages[target].text);
        snprintf(head, sizeof head,
                 "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: "
                 "%zu\r\n\r\n",
                 body.n);
    } else {
        return false;
    }
    return send_all(fd, str_c(head)) && send_all(fd, body);
}

static void serve(int listener)
{
    int poll = epoll_create1(0), on = 1;
    struct epoll_event events[WAITING], e = { .events = EPOLLIN, .data.fd = listener };
    epoll_ctl(poll, EPOLL_CTL_ADD, listener, &e);
    for (;;) {
        int n = epoll_wait(poll, events, WAITING, -1);
        for (int i = 0; i < n; i++) {
            int fd = events[i].data.fd;
            if (fd != listener) {
                if (!respond(fd))
                    close(fd);
                continue;
            }
            e.data.fd = accept(listener, NULL, NULL);
            setsockopt(e.data.fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
            epoll_ctl(poll, EPOLL_CTL_ADD, e.data.fd, &e);
        }
    }
}

int main(int argc, char **argv)
{
    if (argc != 4)
        return 2;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    targets = strtoul(argv[2], NULL, 10);
    series = strtoul(argv[3], NULL, 10);
    pages = mem_alloc_array(targets, sizeof *pages);
    for (size_t i = 0; i < targets; i++)
        write_page(&pages[i], i);
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    struct sockaddr_in any = { .sin_family = AF_INET,
                               .sin_port = htons((uint16_t)strtoul(argv[1], NULL, 10)) };
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(listener, (struct sockaddr *)&any, sizeof any) < 0 || listen(listener, 4096) < 0) {
        perror("exporter");
        return 1;
    }
    serve(listener);
}
