/* Resolves the smarthost, connects to it and drives the SMTP state machine.
 *
 * Addresses are tried in the resolver's order, and the last failure is reported. A delivery owns
 * its lookup and its connection. A delivery that needs TLS first reads the certificate files, because
 * they may have changed. */
#include "io/smtp_client/smtp_client.h"

#include "base/mem.h"
#include "base/num.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "io/os/file_set.h"

#include <sys/queue.h>

struct smtp_call_state {
    struct smtp_client *client;
    struct smtp_call *call;
    LIST_ENTRY(smtp_call_state) link;
    struct smtp_dialogue dialogue;
    struct file_set *tls_files;
    struct dns_lookup *lookup;
    uint16_t port;
    struct tcp *tcp;
    struct tls_client *tls;
    struct addr addrs[8];
    size_t addrs_count, addr_at;
    struct loop_timer deadline, later;
    mono_ms ends;
};

struct smtp_client {
    struct loop *loop;
    struct dns *dns;
    LIST_HEAD(, smtp_call_state) calls;
};

static void try_next(struct smtp_call_state *s);

struct smtp_client *smtp_client_new(struct loop *l, struct dns *dns)
{
    struct smtp_client *c = MEM_NEW(struct smtp_client);
    c->loop = l;
    c->dns = dns;
    return c;
}

/* Ends the file reads, the lookup and the connection of a delivery. */
static void stop_io(struct smtp_call_state *s)
{
    file_set_free(s->tls_files);
    if (s->lookup)
        dns_cancel(s->lookup);
    tcp_free(s->tcp);
    s->tls_files = NULL;
    s->lookup = NULL;
    s->tcp = NULL;
}

static void state_free(struct smtp_call_state *s)
{
    struct smtp_client *c = s->client;
    stop_io(s);
    tls_client_release(s->tls);
    loop_timer_stop(c->loop, &s->deadline);
    loop_timer_stop(c->loop, &s->later);
    smtp_dialogue_deinit(&s->dialogue);
    LIST_REMOVE(s, link);
    s->call->state = NULL;
    mem_free(s);
}

static void on_later(void *arg)
{
    struct smtp_call_state *s = arg;
    struct smtp_call *call = s->call;
    struct smtp_result r = s->dialogue.result;
    state_free(s);
    call->done(call->arg, &r);
}

/* Finishes the delivery. The result is reported in the next loop iteration, outside any other
 * callback. */
static void finish_delivery(struct smtp_call_state *s)
{
    if (timer_is_armed(&s->later.entry))
        return;
    stop_io(s);
    loop_timer_in(s->client->loop, &s->later, 0);
}

static void fail_delivery(struct smtp_call_state *s, const struct err *why)
{
    smtp_dialogue_broken(&s->dialogue, why);
    finish_delivery(s);
}

static const struct http_tls_config *tls_config_of(const struct smtp_call_state *s)
{
    static const struct http_tls_config none;
    return s->call->job->tls ? s->call->job->tls : &none;
}

static bool load_tls(struct smtp_call_state *s)
{
    struct err err;
    s->tls = tls_client_from_files(tls_config_of(s), s->tls_files, &err);
    if (s->tls)
        return true;

    /* A configuration error is not retryable, but a file that hangs may recover. */
    s->dialogue.result = (struct smtp_result){ .err = err, .retry = err.code == ERR_TIMEOUT };
    s->dialogue.state = SMTP_QUIT;
    fail_delivery(s, &err);
    return false;
}

/* Sends the state machine's output and performs the action that it requests. */
static void perform_actions(struct smtp_call_state *s)
{
    struct smtp_dialogue *d = &s->dialogue;
    if (d->out.n && !tcp_write(s->tcp, buf_view(&d->out))) {
        struct err err;
        err_set(&err, ERR_IO, "message too large to send");
        fail_delivery(s, &err);
        return;
    }

    buf_reset(&d->out);
    switch (d->want) {
    case SMTP_WANT_READ:
        return;
    case SMTP_WANT_TLS:
        if (load_tls(s))
            tcp_start_tls(s->tcp, s->tls, s->call->job->host);
        return;
    case SMTP_WANT_CLOSE:
        finish_delivery(s);
        return;
    }
}

static void on_opened(void *arg)
{
    struct smtp_call_state *s = arg;
    if (s->dialogue.state == SMTP_HANDSHAKE)
        smtp_dialogue_tls_done(&s->dialogue);
    else
        smtp_dialogue_start(&s->dialogue, s->call->job->implicit_tls);
    perform_actions(s);
}

static void on_data(void *arg, struct str bytes)
{
    struct smtp_call_state *s = arg;
    if (timer_is_armed(&s->later.entry))
        return;
    smtp_dialogue_feed(&s->dialogue, bytes);
    perform_actions(s);
}

static void on_closed(void *arg, const struct err *why)
{
    struct smtp_call_state *s = arg;
    if (s->dialogue.state == SMTP_CONNECT && s->addr_at < s->addrs_count) {
        tcp_free(s->tcp);
        s->tcp = NULL;
        try_next(s);
        return;
    }
    fail_delivery(s, why);
}

static void try_next(struct smtp_call_state *s)
{
    const struct tcp_options o = {
        .events = { .opened = on_opened, .data = on_data, .closed = on_closed },
        .arg = s,
        .deadline = MONO_NEVER, /* The delivery has its own deadline. */
        .tls = s->call->job->implicit_tls ? s->tls : NULL,
        .server_name = s->call->job->host,
    };
    s->tcp = tcp_connect(s->client->loop, &s->addrs[s->addr_at++], &o);
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct smtp_call_state *s = arg;
    s->lookup = NULL;
    if (count == 0) {
        struct err why = *err;
        err_wrap(&why, "dial tcp");
        fail_delivery(s, &why);
        return;
    }
    s->addrs_count = count < ARRAY_LEN(s->addrs) ? count : ARRAY_LEN(s->addrs);
    for (size_t i = 0; i < s->addrs_count; i++)
        s->addrs[i] = addrs[i];
    try_next(s);
}

static void on_deadline(void *arg)
{
    struct smtp_call_state *s = arg;
    struct err err;
    err_set(&err, ERR_TIMEOUT, "context deadline exceeded");
    fail_delivery(s, &err);
}

static void start_lookup(void *arg)
{
    struct smtp_call_state *s = arg;
    if (!s->call->job->implicit_tls || load_tls(s))
        s->lookup =
            dns_resolve(s->client->dns, s->call->job->host, s->port, s->ends, on_resolved, s);
}

void smtp_client_send(struct smtp_client *c, struct smtp_call *call)
{
    ASSERT(!call->state);
    struct smtp_call_state *s = MEM_NEW(struct smtp_call_state);
    uint64_t port;
    s->client = c;
    s->call = call;
    call->state = s;
    LIST_INSERT_HEAD(&c->calls, s, link);
    s->deadline = (struct loop_timer){ .fire = on_deadline, .arg = s };
    s->later = (struct loop_timer){ .fire = on_later, .arg = s };
    smtp_dialogue_init(&s->dialogue, call->job);
    s->ends = MONO_NEVER;

    if (call->timeout_ms > 0) {
        s->ends = mono_add(clock_mono(), call->timeout_ms);
        loop_timer_at(c->loop, &s->deadline, s->ends);
    }

    if (!num_parse_u64(call->job->port, 10, &port) || port > 65535) {
        struct err err;
        err_set(&err, ERR_INVALID, "dial tcp: address %.*s: invalid port",
                STR_ARG(call->job->port));
        fail_delivery(s, &err);
        return;
    }
    s->port = (uint16_t)port;

    struct file_source sources[TLS_CLIENT_SOURCES] = { 0 };
    if (call->job->implicit_tls || call->job->require_tls)
        tls_client_sources(tls_config_of(s), sources);
    s->tls_files = file_set_read(c->loop, sources, TLS_CLIENT_SOURCES, start_lookup, s);
    if (!s->tls_files)
        start_lookup(s);
}

void smtp_client_cancel(struct smtp_client *c, struct smtp_call *call)
{
    struct smtp_call_state *s = call->state;
    if (!s)
        return;
    ASSERT(s->client == c);
    state_free(s);
}

void smtp_client_free(struct smtp_client *c)
{
    if (!c)
        return;
    while (!LIST_EMPTY(&c->calls))
        state_free(LIST_FIRST(&c->calls));
    mem_free(c);
}
