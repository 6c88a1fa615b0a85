/* Queues email deliveries, connects to their smarthosts and runs each session on a thread.
 *
 *   queued --> TLS files --> lookup --> connect --> session --> done
 *                                          ^           | the server wants the other credential
 *                                          +-----------+
 *
 * libcurl blocks while it waits for the replies to the message and to QUIT, even in its multi
 * interface, so a session cannot run on the event loop. All earlier steps do, and an unreachable
 * server therefore costs no thread. The loop keeps the socket, and ends a session by shutting the
 * socket down, after which the thread returns without further waiting.
 *
 * Each smarthost has its own queue and limit, so a server that hangs delays only its own email. */
#include "io/smtp_client/smtp_client.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "io/http_client/libcurl.h"
#include "io/net/tcp.h"
#include "io/net/tls_client.h"
#include "io/os/clock_io.h"
#include "io/os/file_set.h"
#include "io/os/systemd.h"
#include "io/os/thread.h"
#include "io/smtp_client/smtp_transfer_int.h"

#include <sys/queue.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    SESSION_DESCRIPTORS = 3, /* The socket, and a socket pair that libcurl opens. */
    DESCRIPTOR_SHARE = 8,    /* Sessions use at most an eighth of the descriptor limit. */
};

/* The deliveries to one host and port. It exists only while there are any. */
struct smarthost {
    struct buf key;
    TAILQ_HEAD(, smtp_call_state) queue;
    size_t sessions;
};

struct smtp_call_state {
    struct smtp_client *client;
    struct smtp_call *call;
    LIST_ENTRY(smtp_call_state) link;
    struct smarthost *host;
    TAILQ_ENTRY(smtp_call_state) in_queue;
    bool queued; /* If false, the delivery counts as one of its host's sessions. */
    struct loop_timer deadline, later;
    mono_ms ends;

    struct smtp_job job; /* The call's job after rendering. */
    struct buf message;
    struct file_set *tls_files;
    struct dns_lookup *lookup;
    uint16_t port;
    struct addr addrs[8];
    size_t addrs_count, addr_at;
    struct tcp *tcp;

    /* While the thread runs, the loop only reads the descriptor of the transfer. */
    struct smtp_transfer transfer;
    struct thread thread;
    struct loop_call session_ended;
    bool awaits_session_end; /* The thread has started, and session_ended has not run. */
    bool switched_credential;
};

struct smtp_client {
    struct loop *loop;
    struct dns *dns;
    LIST_HEAD(, smtp_call_state) calls;
    struct map hosts; /* key -> struct smarthost */
    size_t sessions, sessions_max;
    struct loop_timer start_timer;
    struct tls_trust *system_authorities; /* NULL until a delivery needs them. */
};

/* ---- Ending a delivery ---- */

/* Ends the session, if there is one, and waits for its thread. */
static void stop_session(struct smtp_call_state *s)
{
    if (s->transfer.fd < 0)
        return;
    shutdown(s->transfer.fd, SHUT_RDWR);
    thread_join(&s->thread);
    if (s->awaits_session_end)
        loop_post_cancel(s->client->loop, &s->session_ended);
    s->awaits_session_end = false;
    close(s->transfer.fd);
    s->transfer.fd = -1;
}

/* Ends all activity of a delivery, and gives up its place in the queue or its session. */
static void stop_delivery(struct smtp_call_state *s)
{
    struct smtp_client *c = s->client;
    struct smarthost *h = s->host;
    if (!h)
        return;

    loop_timer_stop(c->loop, &s->deadline);
    file_set_free(s->tls_files);
    if (s->lookup)
        dns_cancel(s->lookup);
    tcp_free(s->tcp);
    stop_session(s);

    s->host = NULL;
    if (s->queued) {
        TAILQ_REMOVE(&h->queue, s, in_queue);
    } else {
        h->sessions--;
        c->sessions--;
        loop_timer_in(c->loop, &c->start_timer, 0);
    }

    if (h->sessions == 0 && TAILQ_EMPTY(&h->queue)) {
        map_remove(&c->hosts, buf_view(&h->key));
        buf_deinit(&h->key);
        mem_free(h);
    }
}

static void state_free(struct smtp_call_state *s)
{
    stop_delivery(s);
    loop_timer_stop(s->client->loop, &s->later);
    tls_client_release(s->transfer.tls);
    buf_deinit(&s->message);
    LIST_REMOVE(s, link);
    s->call->state = NULL;
    mem_free(s);
}

static void report_result(void *arg)
{
    struct smtp_call_state *s = arg;
    struct smtp_call *call = s->call;
    struct smtp_result r = s->transfer.result;
    state_free(s);
    call->done(call->arg, &r);
}

/* Ends the delivery. The result is reported in the next loop iteration, outside any other callback.
 */
static void finish_delivery(struct smtp_call_state *s, const struct smtp_result *result)
{
    stop_delivery(s);
    s->transfer.result = *result;
    loop_timer_in(s->client->loop, &s->later, 0);
}

static void fail_to_connect(struct smtp_call_state *s, const struct err *why)
{
    struct smtp_result r = { .retry = true };
    err_set(&r.err, ERR_IO, "establish %sconnection to server: %s",
            s->job.implicit_tls ? "TLS " : "", why->text);
    finish_delivery(s, &r);
}

static void on_deadline(void *arg)
{
    struct smtp_call_state *s = arg;
    stop_session(s);

    /* The server may have accepted the message and then ignored QUIT. */
    struct smtp_result r = { .delivered = s->transfer.result.delivered };
    if (!r.delivered) {
        r.retry = true;
        err_set(&r.err, ERR_IO, "send email: context deadline exceeded");
    }
    finish_delivery(s, &r);
}

/* ---- The steps of a delivery, from last to first ---- */

static void connect_next(struct smtp_call_state *s);

static void on_session_ended(void *arg)
{
    struct smtp_call_state *s = arg;
    s->awaits_session_end = false;
    stop_session(s);
    if (!s->transfer.needs_other_credential || s->switched_credential) {
        finish_delivery(s, &s->transfer.result);
        return;
    }

    s->switched_credential = true;
    s->transfer.use_secret = !s->transfer.use_secret;
    s->addr_at--;
    connect_next(s);
}

static void run_session(void *arg)
{
    struct smtp_call_state *s = arg;
    smtp_transfer_run(&s->transfer);
    loop_post(s->client->loop, &s->session_ended);
}

static void on_connected(void *arg)
{
    struct smtp_call_state *s = arg;
    struct err err;
    s->transfer.fd = tcp_detach(s->tcp);
    s->tcp = NULL;
    s->awaits_session_end = thread_start(&s->thread, "smtp", run_session, s, &err);
    if (!s->awaits_session_end)
        fail_to_connect(s, &err);
}

static void on_connect_failed(void *arg, const struct err *why)
{
    struct smtp_call_state *s = arg;
    if (s->addr_at < s->addrs_count)
        connect_next(s);
    else
        fail_to_connect(s, why);
}

/* Tries the addresses in the resolver's order. The last failure is reported. */
static void connect_next(struct smtp_call_state *s)
{
    const struct tcp_options o = {
        .events = { .opened = on_connected, .closed = on_connect_failed },
        .arg = s,
        .deadline = MONO_NEVER, /* The delivery has its own deadline. */
    };
    tcp_free(s->tcp);
    s->tcp = tcp_connect(s->client->loop, &s->addrs[s->addr_at++], &o);
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct smtp_call_state *s = arg;
    s->lookup = NULL;
    if (count == 0) {
        struct err why = *err;
        err_wrap(&why, "dial tcp");
        fail_to_connect(s, &why);
        return;
    }

    s->addrs_count = count < ARRAY_LEN(s->addrs) ? count : ARRAY_LEN(s->addrs);
    for (size_t i = 0; i < s->addrs_count; i++)
        s->addrs[i] = addrs[i];
    connect_next(s);
}

/* Returns the job's TLS settings, or NULL if it does not use TLS. */
static const struct http_tls_config *tls_config_of(const struct smtp_job *job)
{
    static const struct http_tls_config defaults;
    if (!job->implicit_tls && !job->require_tls)
        return NULL;
    return job->tls ? job->tls : &defaults;
}

static bool lacks_system_authorities(const struct smtp_client *c,
                                     const struct http_tls_config *config)
{
    return !c->system_authorities && tls_client_needs_system_authorities(config);
}

static bool load_tls(struct smtp_call_state *s, const struct http_tls_config *config,
                     struct err *err)
{
    struct smtp_client *c = s->client;
    struct tls_client_texts texts;
    struct str pem;
    if (lacks_system_authorities(c, config)) {
        if (!file_set_get(s->tls_files, tls_system_authorities.path, &pem, err))
            return false;
        c->system_authorities = tls_trust_new(pem);
    }

    if (tls_client_texts_get(config, s->tls_files, &texts, err))
        s->transfer.tls = tls_client_new(config, &texts, c->system_authorities, err);
    return s->transfer.tls != NULL;
}

static void start_lookup(void *arg)
{
    struct smtp_call_state *s = arg;
    const struct http_tls_config *config = tls_config_of(&s->job);
    struct smtp_result r = { 0 };
    if (config && !load_tls(s, config, &r.err)) {
        /* A configuration error is not retryable, but a file that hangs may recover. */
        r.retry = r.err.code == ERR_TIMEOUT;
        finish_delivery(s, &r);
        return;
    }

    file_set_free(s->tls_files);
    s->tls_files = NULL;
    s->lookup = dns_resolve(s->client->dns, s->job.host, s->port, s->ends, on_resolved, s);
}

/* Renders the message, and reads the certificate files, which may have changed. */
static void start_delivery(struct smtp_call_state *s)
{
    struct smtp_job *job = &s->job;
    struct smtp_result r = { 0 };
    uint64_t port;
    if (!num_parse_u64(job->port, 10, &port) || port > UINT16_MAX) {
        err_set(&r.err, ERR_INVALID, "dial tcp: address %.*s: invalid port", STR_ARG(job->port));
        fail_to_connect(s, &r.err);
        return;
    }
    if ((job->render && !job->render(job->render_arg, job, &r.err)) ||
        !smtp_check_envelope(job, &r.err)) {
        finish_delivery(s, &r);
        return;
    }

    s->port = (uint16_t)port;
    smtp_write_message(&s->message, job->message);
    job->message = buf_view(&s->message);
    s->transfer.use_secret = job->auth_password.n == 0;

    const struct http_tls_config *config = tls_config_of(job);
    struct file_source sources[TLS_CLIENT_SOURCES + 1] = { 0 };
    if (config)
        tls_client_sources(config, sources);
    if (config && lacks_system_authorities(s->client, config))
        sources[TLS_CLIENT_SOURCES] = tls_system_authorities;

    s->tls_files = file_set_read(s->client->loop, sources, ARRAY_LEN(sources), start_lookup, s);
    if (!s->tls_files)
        start_lookup(s);
}

/* ---- Queues ---- */

/* Returns the host with the fewest sessions among those that may start one, or NULL. */
static struct smarthost *next_host(const struct smtp_client *c)
{
    struct smarthost *best = NULL;
    size_t cursor = 0;
    for (struct smarthost *h; (h = map_next(&c->hosts, &cursor)) != NULL;)
        if (!TAILQ_EMPTY(&h->queue) && (!best || h->sessions < best->sessions))
            best = h;

    bool has_room = best && best->sessions < SMTP_SESSIONS_PER_HOST_MAX &&
                    (c->sessions < c->sessions_max || best->sessions == 0);
    return has_room ? best : NULL;
}

/* Starts one delivery in each loop iteration, because rendering can take milliseconds. */
static void start_next_delivery(void *arg)
{
    struct smtp_client *c = arg;
    struct smarthost *h = next_host(c);
    if (!h)
        return;

    struct smtp_call_state *s = TAILQ_FIRST(&h->queue);
    TAILQ_REMOVE(&h->queue, s, in_queue);
    s->queued = false;
    h->sessions++;
    c->sessions++;
    loop_timer_in(c->loop, &c->start_timer, 0);
    start_delivery(s);
}

static void enqueue(struct smtp_call_state *s)
{
    struct smtp_client *c = s->client;
    struct buf key = { 0 };
    buf_printf(&key, "%.*s %.*s", STR_ARG(s->job.host), STR_ARG(s->job.port));

    s->host = map_get(&c->hosts, buf_view(&key));
    if (s->host) {
        buf_deinit(&key);
    } else {
        s->host = MEM_NEW(struct smarthost);
        s->host->key = key;
        TAILQ_INIT(&s->host->queue);
        map_put(&c->hosts, buf_view(&key), s->host);
    }

    s->queued = true;
    TAILQ_INSERT_TAIL(&s->host->queue, s, in_queue);
    loop_timer_in(c->loop, &c->start_timer, 0);
}

/* ---- The client ---- */

struct smtp_client *smtp_client_new(struct loop *l, struct dns *dns)
{
    struct smtp_client *c = MEM_NEW(struct smtp_client);
    uint64_t affordable = fd_limit_get() / DESCRIPTOR_SHARE / SESSION_DESCRIPTORS;
    libcurl_start();
    c->loop = l;
    c->dns = dns;
    c->sessions_max = affordable < SMTP_SESSIONS_MAX ? (size_t)affordable : SMTP_SESSIONS_MAX;
    c->start_timer = (struct loop_timer){ .fire = start_next_delivery, .arg = c };
    return c;
}

void smtp_client_send(struct smtp_client *c, struct smtp_call *call)
{
    ASSERT(!call->state);
    struct smtp_call_state *s = MEM_NEW(struct smtp_call_state);
    s->client = c;
    s->call = call;
    call->state = s;
    LIST_INSERT_HEAD(&c->calls, s, link);

    s->job = *call->job;
    s->transfer = (struct smtp_transfer){ .job = &s->job, .fd = -1 };
    s->deadline = (struct loop_timer){ .fire = on_deadline, .arg = s };
    s->later = (struct loop_timer){ .fire = report_result, .arg = s };
    s->session_ended = (struct loop_call){ .run = on_session_ended, .arg = s };

    s->ends = MONO_NEVER;
    if (call->timeout_ms > 0) {
        s->ends = mono_add(clock_mono(), call->timeout_ms);
        loop_timer_at(c->loop, &s->deadline, s->ends);
    }
    enqueue(s);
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

    loop_timer_stop(c->loop, &c->start_timer);
    map_deinit(&c->hosts);
    tls_trust_release(c->system_authorities);
    mem_free(c);
}
