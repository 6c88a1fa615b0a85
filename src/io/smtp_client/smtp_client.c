/* Queues email deliveries, connects to their smarthosts and runs the sessions of io/smtp/session.h.
 *
 *   queued --> TLS files --> [port lookup] --> dial --> session --> done
 *
 * Each smarthost has its own queue and limit, so a server that hangs delays only its own email. */
#include "io/smtp_client/smtp_client.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "io/net/tcp.h"
#include "io/net/tls_client.h"
#include "io/os/clock_io.h"
#include "io/os/fd_limit.h"
#include "io/os/file_set.h"
#include "io/smtp/session.h"

#include <sys/queue.h>

enum {
    QUIT_TIMEOUT_MS = 500, /* The result does not depend on the reply to QUIT. */
    DESCRIPTOR_SHARE = 8,  /* Sessions use at most an eighth of the descriptor limit. */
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

    struct smtp_job job; /* The call's job after rendering. */
    struct file_set *tls_files;
    struct tls_client *tls; /* NULL if the job does not use TLS. */
    struct dns_lookup *lookup;
    struct tcp *tcp;
    bool is_connected;
    struct smtp_session session;
    struct smtp_result result;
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
    tls_client_release(s->tls);
    smtp_session_deinit(&s->session);
    LIST_REMOVE(s, link);
    s->call->state = NULL;
    mem_free(s);
}

static void report_result(void *arg)
{
    struct smtp_call_state *s = arg;
    struct smtp_call *call = s->call;
    struct smtp_result r = s->result;
    state_free(s);
    call->done(call->arg, &r);
}

/* Ends the delivery. The result is reported in the next loop iteration, outside any other callback.
 */
static void finish_delivery(struct smtp_call_state *s, const struct smtp_result *result)
{
    if (s->tcp && !result->delivered)
        dial_report_failure(tcp_remote(s->tcp));
    stop_delivery(s);
    s->result = *result;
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
    struct smtp_result r = s->session.result;
    if (s->session.state != SMTP_QUIT) {
        r.retry = true;
        err_set(&r.err, ERR_IO, "send email: context deadline exceeded");
    }
    finish_delivery(s, &r);
}

/* ---- The steps of a delivery, from last to first ---- */

/* Sends and frees the output of the session, and does what its state requires. */
static void continue_session(struct smtp_call_state *s, struct buf *output)
{
    const bool has_output = output->n > 0;
    if (has_output && !tcp_write(s->tcp, buf_view(output)))
        smtp_session_abort(&s->session, STR("the connection is closed"));
    tls_wipe(output);

    if (s->session.state == SMTP_HANDSHAKE)
        tcp_start_tls(s->tcp, s->tls);
    else if (s->session.state == SMTP_QUIT && has_output)
        loop_timer_in(s->client->loop, &s->deadline, QUIT_TIMEOUT_MS);
    else if (s->session.state == SMTP_DONE)
        finish_delivery(s, &s->session.result);
}

static void on_data(void *arg, struct str bytes)
{
    struct smtp_call_state *s = arg;
    struct buf output = { 0 };
    smtp_session_receive(&s->session, bytes, &output);
    continue_session(s, &output);
}

/* Called after connecting, and again after the handshake of STARTTLS. */
static void on_opened(void *arg)
{
    struct smtp_call_state *s = arg;
    struct buf output = { 0 };
    s->is_connected = true;
    if (s->session.state == SMTP_HANDSHAKE) {
        smtp_session_secured(&s->session, &output);
        continue_session(s, &output);
    }
}

static void on_closed(void *arg, const struct err *why)
{
    struct smtp_call_state *s = arg;
    if (!s->is_connected) {
        fail_to_connect(s, why);
        return;
    }
    smtp_session_closed(&s->session, why->code == ERR_NONE ? STR("EOF") : err_text(why));
    finish_delivery(s, &s->session.result);
}

static void connect_to_port(struct smtp_call_state *s, uint16_t port)
{
    /* A bare port such as ":25" means this machine. */
    const struct dial_target target = { .dns = s->client->dns,
                                        .host = s->job.host.n > 0 ? s->job.host : STR("localhost"),
                                        .address.port = port };
    const struct tcp_options options = {
        .events = { .opened = on_opened, .data = on_data, .closed = on_closed },
        .arg = s,
        .deadline = MONO_NEVER,      /* The delivery has its own deadline. */
        .write_bytes_max = SIZE_MAX, /* The limits of templates bound the message. */
        .tls = s->job.implicit_tls ? s->tls : NULL,
        .server_name = s->job.host,
    };
    s->tcp = tcp_dial(s->client->loop, &target, &options);
}

static void on_port_resolved(void *arg, const struct addr *addrs, size_t count,
                             const struct err *err)
{
    struct smtp_call_state *s = arg;
    s->lookup = NULL;
    if (count > 0) {
        connect_to_port(s, addrs[0].port);
        return;
    }

    struct err why = *err;
    err_wrap(&why, "dial tcp");
    fail_to_connect(s, &why);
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
        s->tls = tls_client_new(config, &texts, c->system_authorities, err);
    return s->tls != NULL;
}

static void start_connection(void *arg)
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

    uint64_t port;
    if (!num_parse_u64(s->job.port, 10, &port)) {
        s->lookup = dns_resolve_service(s->client->dns, s->job.port, on_port_resolved, s);
    } else if (port <= UINT16_MAX) {
        connect_to_port(s, (uint16_t)port);
    } else {
        err_set(&r.err, ERR_INVALID, "dial tcp: address %.*s: invalid port", STR_ARG(s->job.port));
        fail_to_connect(s, &r.err);
    }
}

/* Renders the message, and reads the certificate files, which may have changed. */
static void start_delivery(struct smtp_call_state *s)
{
    struct smtp_job *job = &s->job;
    struct smtp_result r = { 0 };
    if ((job->render && !job->render(job->render_arg, job, &r.err)) ||
        !smtp_check_envelope(job, &r.err)) {
        finish_delivery(s, &r);
        return;
    }

    const struct http_tls_config *config = tls_config_of(job);
    struct file_source sources[TLS_CLIENT_SOURCES + 1] = { 0 };
    if (config)
        tls_client_sources(config, sources);
    if (config && lacks_system_authorities(s->client, config))
        sources[TLS_CLIENT_SOURCES] = tls_system_authorities;

    s->tls_files = file_set_read(s->client->loop, sources, ARRAY_LEN(sources), start_connection, s);
    if (!s->tls_files)
        start_connection(s);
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
    uint64_t affordable = fd_limit_get() / DESCRIPTOR_SHARE;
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
    s->session.job = &s->job;
    s->deadline = (struct loop_timer){ .fire = on_deadline, .arg = s };
    s->later = (struct loop_timer){ .fire = report_result, .arg = s };

    if (call->timeout_ms > 0)
        loop_timer_at(c->loop, &s->deadline, mono_add(clock_mono(), call->timeout_ms));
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
