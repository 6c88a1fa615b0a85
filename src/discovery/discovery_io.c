/* The edge: does what mechanisms ask for (HTTP, packets, folders, timers) and tells consumers. One flight for each ask that is
 * under way.
 *
 * After every event of a mechanism, and never inside one, its notes are acted on by settle(). */
#include "base/bytes.h"
#include "base/mem.h"
#include "discovery/discovery.h"
#include "discovery/manager_int.h"
#include "io/http_client/http_client.h"
#include "io/net/addr.h"
#include "io/net/tcp.h"
#include "io/net/udp.h"
#include "io/os/clock_io.h"
#include "io/os/dir_watch.h"
#include "io/os/loop.h"

#include <sys/queue.h>
#include <unistd.h>

#define SETTLE_MS_USUAL 5000
#define CONNECTIONS_MAX 1024

struct flight {
    struct discovery *d;
    struct provider *p;
    struct ask *ask;
    LIST_ENTRY(flight) link; /* of its provider */
    struct http_call call;
    struct udp *udp;
    struct tcp *tcp;
    struct folder_watch *folder;
    struct loop_timer timeout;
};
struct runner { /* provider.edge */
    struct discovery *d;
    struct provider *p;
    LIST_HEAD(, flight) flights;
    struct loop_timer timer;
};
struct discovery {
    struct manager manager;
    struct discovery_options options;
    struct http_client *http;
    struct loop_timer tell;
    char host[256];
    struct discovery_stats *own_stats; /* NULL: somebody else's */
};

static void settle(struct provider *p);

/* Before each event of a mechanism. */
static struct mechanism *enter(struct provider *p)
{
    struct runner *r = p->edge;
    p->m->now = loop_now(r->d->options.loop);
    p->m->wall = clock_wall();
    return p->m;
}

/* ---- Flights ---- */

static void end_flight(struct flight *f)
{
    http_client_cancel(f->d->http, &f->call);
    udp_close(f->udp);
    tcp_free(f->tcp);
    folder_watch_free(f->folder);
    loop_timer_stop(f->d->options.loop, &f->timeout);
    LIST_REMOVE(f, link);
    f->ask->flight = NULL;
    mem_free(f);
}

static void answered(struct flight *f)
{
    struct provider *p = f->p;
    struct ask *a = f->ask;
    end_flight(f);
    struct mechanism *m = enter(p);
    m->type->answer(m, a);
    settle(p);
}

static void failed(struct flight *f, const struct err *err)
{
    f->ask->answer.arrived = false;
    f->ask->answer.err = *err;
    answered(f);
}

static void timed_out(void *arg)
{
    struct flight *f = arg;
    struct err err = { 0 };
    err_set(&err, ERR_TIMEOUT, "read %s %.*s: i/o timeout", f->ask->kind == ASK_UDP ? "udp" : "tcp",
            STR_ARG(f->ask->url));
    failed(f, &err);
}

/* ---- HTTP ---- */

static void http_done(void *arg, const struct http_result *r)
{
    struct flight *f = arg;
    struct ask *a = f->ask;
    struct answer *out = &a->answer;
    out->arrived = r->arrived && r->err.code == ERR_NONE;
    out->status = r->status;
    out->err = r->err;
    out->url = arena_str(&a->arena, r->url);
    struct http_header *headers = arena_alloc_array(&a->arena, r->headers_count, sizeof *headers);
    for (size_t i = 0; i < r->headers_count; i++)
        headers[i] = (struct http_header){ arena_str(&a->arena, r->headers[i].name),
                                           arena_str(&a->arena, r->headers[i].value) };
    out->headers = headers;
    out->headers_count = r->headers_count;
    answered(f);
}

static bool http_piece(void *arg, struct str bytes)
{
    struct flight *f = arg;
    struct provider *p = f->p;
    struct mechanism *m = enter(p);
    bool more = m->type->piece(m, f->ask, bytes);
    settle(p);
    return more;
}

static void fly_http(struct flight *f)
{
    struct ask *a = f->ask;
    f->call = (struct http_call){
        .method = a->method,
        .url = a->url,
        .headers = a->headers,
        .headers_count = a->headers_count,
        .files_share = FILES_SHARE_MAX,
        .body = a->body,
        .unix_socket = a->unix_socket,
        .config = a->http,
        .timeout_ms = a->timeout_ms,
        .response_bytes_max = ANSWER_BYTES_MAX,
        .endless = a->streamed,
        .fail_if_cut = true,
        .body_into = a->streamed ? NULL : &a->answer.body,
        .piece = a->streamed ? http_piece : NULL,
        .done = http_done,
        .arg = f,
    };
    http_client_send(f->d->http, &f->call);
}

/* ---- Packets: DNS ---- */

static void udp_packet(void *arg, const struct addr *from, struct str bytes)
{
    struct flight *f = arg;
    struct addr asked;
    if (!addr_parse(&asked, f->ask->url) || !addr_eq(from, &asked) || bytes.n < 2 ||
        memcmp(bytes.p, f->ask->body.p, 2) != 0)
        return; /* late, or forged */
    buf_str(&f->ask->answer.body, bytes);
    f->ask->answer.arrived = true;
    answered(f);
}

static void fly_udp(struct flight *f, const struct addr *to, struct err *err)
{
    const struct addr any = { .ip.n = to->ip.n };
    f->udp = udp_open(f->d->options.loop, &any, 0, udp_packet, f, err);
    if (f->udp)
        (void)!udp_send(f->udp, to, f->ask->body, err);
}

static void tcp_data(void *arg, struct str bytes)
{
    struct flight *f = arg;
    struct buf *b = &f->ask->answer.body;
    buf_str(b, bytes);
    if (b->n < 2)
        return;
    size_t n = get_be16(b->p);
    if (b->n < n + 2)
        return;
    buf_erase_front(b, 2);
    buf_truncate(b, n);
    f->ask->answer.arrived = true;
    answered(f);
}

static void tcp_closed(void *arg, const struct err *why)
{
    struct flight *f = arg;
    struct err err = *why;
    if (err.code == ERR_NONE)
        err_set(&err, ERR_IO, "EOF");
    failed(f, &err);
}

static void fly_tcp(struct flight *f, const struct addr *to, struct err *err)
{
    struct buf b = { 0 };
    struct tcp_options options = { .events = { .data = tcp_data, .closed = tcp_closed },
                                   .arg = f,
                                   .deadline = MONO_NEVER };
    f->tcp = tcp_connect(f->d->options.loop, to, &options);
    buf_be16(&b, (uint16_t)f->ask->body.n);
    buf_str(&b, f->ask->body);
    if (!tcp_write(f->tcp, buf_view(&b)))
        err_set(err, ERR_IO, "write tcp %.*s: closed", STR_ARG(f->ask->url));
    buf_deinit(&b);
}

static void fly_packet(struct flight *f, struct err *err)
{
    struct addr to;
    if (!addr_parse(&to, f->ask->url)) {
        err_set(err, ERR_INVALID, "%.*s is no address", STR_ARG(f->ask->url));
        return;
    }
    if (f->ask->kind == ASK_UDP)
        fly_udp(f, &to, err);
    else
        fly_tcp(f, &to, err);
}

/* ---- Folders ---- */

static void folder_changed(void *arg)
{
    struct flight *f = arg;
    struct provider *p = f->p;
    struct mechanism *m = enter(p);
    (void)m->type->piece(m, f->ask, STR_EMPTY);
    settle(p);
}

/* ---- What a mechanism wants ---- */

static void fail_soon(void *arg)
{
    struct flight *f = arg;
    answered(f);
}

static void take_off(struct provider *p, struct ask *a)
{
    struct runner *r = p->edge;
    struct flight *f = MEM_NEW(struct flight);
    struct err err = { 0 };
    *f = (struct flight){ .d = r->d, .p = p, .ask = a };
    LIST_INSERT_HEAD(&r->flights, f, link);
    a->flight = f;
    f->timeout = (struct loop_timer){ .fire = timed_out, .arg = f };
    switch (a->kind) {
    case ASK_HTTP:
        fly_http(f);
        return;
    case ASK_UDP:
    case ASK_TCP:
        fly_packet(f, &err);
        if (err.code == ERR_NONE && a->timeout_ms)
            loop_timer_in(r->d->options.loop, &f->timeout, a->timeout_ms);
        break;
    case ASK_FOLDER:
        f->folder = folder_watch_new(r->d->options.loop, a->url, folder_changed, f, &err);
        break;
    }
    if (err.code == ERR_NONE)
        return;
    a->answer.err = err;
    f->timeout.fire = fail_soon; /* never from within the mechanism's event */
    loop_timer_in(r->d->options.loop, &f->timeout, 0);
}

static void land(struct provider *p)
{
    for (struct ask *a; (a = p->m->dropped) != NULL;) {
        p->m->dropped = a->next;
        if (a->flight)
            end_flight(a->flight);
        ask_free(a);
    }
}

static void arm(struct discovery *d, struct loop_timer *timer, mono_ms at)
{
    if (at.ms == MONO_NEVER.ms)
        loop_timer_stop(d->options.loop, timer);
    else
        loop_timer_at(d->options.loop, timer, at);
}

static void settle(struct provider *p)
{
    struct runner *r = p->edge;
    struct mechanism *m = p->m;
    land(p);
    struct ask *oldest_first = NULL;
    for (struct ask *a; (a = m->asks) != NULL;) {
        m->asks = a->next;
        a->next = oldest_first;
        oldest_first = a;
    }
    for (struct ask *a; (a = oldest_first) != NULL;) {
        oldest_first = a->next;
        a->next = NULL;
        take_off(p, a);
    }
    arm(r->d, &r->timer, m->wake);
    if (m->changed || m->received) {
        manager_heard(&r->d->manager, p, m->now);
        arm(r->d, &r->d->tell, manager_deadline(&r->d->manager));
    }
}

static void wake(void *arg)
{
    struct runner *r = arg;
    struct mechanism *m = enter(r->p);
    m->wake = MONO_NEVER;
    m->type->wake(m);
    settle(r->p);
}

/* ---- Providers ---- */

static void start_provider(struct discovery *d, struct provider *p)
{
    struct runner *r = MEM_NEW(struct runner);
    *r = (struct runner){ .d = d, .p = p, .timer = { .fire = wake, .arg = r } };
    p->edge = r;
    p->started = true;
    struct mechanism *m = enter(p);
    m->type->start(m);
    settle(p);
}

static void stop_provider(struct discovery *d, struct provider *p)
{
    struct runner *r = p->edge;
    if (r) {
        mechanism_stop(p->m);
        land(p);
        ASSERT(LIST_EMPTY(&r->flights));
        loop_timer_stop(d->options.loop, &r->timer);
        mem_free(r);
    }
    manager_free_provider(&d->manager, p);
}

static void tell(void *arg)
{
    struct discovery *d = arg;
    manager_tell(&d->manager, loop_now(d->options.loop),
                 (double)wire_time_to_ms(clock_wall()) / 1e3, d->options.updated, d->options.arg);
    arm(d, &d->tell, manager_deadline(&d->manager));
}

struct discovery *discovery_new(const struct discovery_options *options)
{
    struct discovery *d = MEM_NEW(struct discovery);
    d->options = *options;
    d->tell = (struct loop_timer){ .fire = tell, .arg = d };
    if (!options->stats)
        d->own_stats = d->options.stats = discovery_stats_new(NULL);
    if (gethostname(d->host, sizeof d->host - 1) != 0)
        memcpy(d->host, "prometheus", sizeof "prometheus");
    struct http_client_options http = { .connections_max = CONNECTIONS_MAX,
                                        .user_agent = options->user_agent };
    d->http = http_client_new(options->loop, &http);
    struct mechanism_world world = { .fs = options->fs,
                                     .environ = (const char *const *)environ,
                                     .host_name = str_c(d->host),
                                     .stats = d->options.stats,
                                     .seed = (uint64_t)clock_mono_ns() };
    manager_init(&d->manager, &world, str_c(options->purpose),
                 options->settle_ms ? options->settle_ms : SETTLE_MS_USUAL);
    return d;
}

void discovery_apply(struct discovery *d, const struct discovery_consumer *consumers, size_t n)
{
    manager_apply(&d->manager, loop_now(d->options.loop), consumers, n);
    for (struct provider *p = d->manager.providers, *next; p; p = next) {
        next = p->next;
        if (!p->wanted)
            stop_provider(d, p);
        else if (!p->started)
            start_provider(d, p);
    }
    arm(d, &d->tell, manager_deadline(&d->manager));
}

void discovery_free(struct discovery *d)
{
    if (!d)
        return;
    while (d->manager.providers)
        stop_provider(d, d->manager.providers);
    manager_deinit(&d->manager);
    loop_timer_stop(d->options.loop, &d->tell);
    http_client_free(d->http);
    discovery_stats_free(d->own_stats);
    mem_free(d);
}
