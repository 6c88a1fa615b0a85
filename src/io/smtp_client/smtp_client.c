/* Queues email deliveries, connects to their smarthosts and runs the sessions of io/smtp/session.h.
 *
 *   queued --> TLS files --> [port lookup] --> dial --> session --> done
 *
 * As in Alertmanager, a smarthost gets as many sessions as there are emails. If descriptors run
 * short, the host with the fewest sessions goes first, and one without any may exceed the limit. */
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
    struct loop_timer deadline, report_timer;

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
static void stop_delivery(struct smtp_call_state *delivery)
{
    struct smtp_client *client = delivery->client;
    struct smarthost *host = delivery->host;
    if (!host)
        return; /* The delivery has already been stopped. */

    loop_timer_stop(client->loop, &delivery->deadline);
    file_set_free(delivery->tls_files);
    if (delivery->lookup)
        dns_cancel(delivery->lookup);
    tcp_free(delivery->tcp);

    delivery->host = NULL;
    if (delivery->queued) {
        TAILQ_REMOVE(&host->queue, delivery, in_queue);
    } else {
        host->sessions--;
        client->sessions--;
        loop_timer_in(client->loop, &client->start_timer, 0);
    }

    if (host->sessions == 0 && TAILQ_EMPTY(&host->queue)) {
        map_remove(&client->hosts, buf_view(&host->key));
        buf_deinit(&host->key);
        mem_free(host);
    }
}

static void delivery_free(struct smtp_call_state *delivery)
{
    stop_delivery(delivery);
    loop_timer_stop(delivery->client->loop, &delivery->report_timer);
    tls_client_release(delivery->tls);
    smtp_session_deinit(&delivery->session);
    LIST_REMOVE(delivery, link);
    delivery->call->state = NULL;
    mem_free(delivery);
}

static void report_result(void *arg)
{
    struct smtp_call_state *delivery = arg;
    struct smtp_call *call = delivery->call;
    struct smtp_result result = delivery->result;
    delivery_free(delivery);
    call->done(call->arg, &result);
}

/* Ends the delivery. The result is reported in the next loop iteration, outside any other callback.
 */
static void finish_delivery(struct smtp_call_state *delivery, const struct smtp_result *result)
{
    if (delivery->tcp && !result->delivered)
        dial_report_failure(tcp_remote(delivery->tcp));
    stop_delivery(delivery);
    delivery->result = *result;
    loop_timer_in(delivery->client->loop, &delivery->report_timer, 0);
}

static void fail_to_connect(struct smtp_call_state *delivery, const struct err *why)
{
    struct smtp_result result = { .retry = true };
    err_set_cause(&result.err, ERR_IO, why->cause, "establish %sconnection to server: %s",
                  delivery->job.implicit_tls ? "TLS " : "", why->text);
    finish_delivery(delivery, &result);
}

static void on_deadline(void *arg)
{
    struct smtp_call_state *delivery = arg;
    struct smtp_result result = delivery->session.result;
    /* Once QUIT has been sent, the session's result stands. */
    if (delivery->session.state != SMTP_QUIT) {
        result.retry = true;
        err_set_cause(&result.err, ERR_IO, ERR_CAUSE_TIMEOUT,
                      "send email: context deadline exceeded");
    }
    finish_delivery(delivery, &result);
}

/* ---- The steps of a delivery, from last to first ---- */

/* Sends and frees the output of the session, and does what its state requires. */
static void continue_session(struct smtp_call_state *delivery, struct buf *output)
{
    const bool has_output = output->n > 0;
    do {
        if (output->n > 0 && !tcp_write(delivery->tcp, buf_view(output)))
            smtp_session_abort(&delivery->session, ERR_CAUSE_CLOSED,
                               STR("the connection is closed"));
        tls_wipe(output);
    } while (tcp_write_queued(delivery->tcp) == 0 &&
             smtp_session_continue(&delivery->session, output));

    if (delivery->session.state == SMTP_HANDSHAKE)
        tcp_start_tls(delivery->tcp, delivery->tls);
    else if (delivery->session.state == SMTP_QUIT && has_output)
        loop_timer_in(delivery->client->loop, &delivery->deadline, QUIT_TIMEOUT_MS);
    else if (delivery->session.state == SMTP_DONE)
        finish_delivery(delivery, &delivery->session.result);
}

static void on_data(void *arg, struct str bytes)
{
    struct smtp_call_state *delivery = arg;
    struct buf output = { 0 };
    smtp_session_receive(&delivery->session, bytes, &output);
    continue_session(delivery, &output);
}

static void on_drained(void *arg)
{
    struct smtp_call_state *delivery = arg;
    struct buf output = { 0 };
    if (smtp_session_continue(&delivery->session, &output))
        continue_session(delivery, &output);
}

/* Called after connecting, and again after the handshake of STARTTLS. */
static void on_opened(void *arg)
{
    struct smtp_call_state *delivery = arg;
    struct buf output = { 0 };
    delivery->is_connected = true;
    if (delivery->session.state == SMTP_HANDSHAKE) {
        smtp_session_secured(&delivery->session, &output);
        continue_session(delivery, &output);
    }
}

static void on_closed(void *arg, const struct err *why)
{
    struct smtp_call_state *delivery = arg;
    if (!delivery->is_connected) {
        fail_to_connect(delivery, why);
        return;
    }
    if (why->code == ERR_NONE)
        smtp_session_closed(&delivery->session, ERR_CAUSE_CLOSED, STR("EOF"));
    else
        smtp_session_closed(&delivery->session, why->cause, err_text(why));
    finish_delivery(delivery, &delivery->session.result);
}

static void connect_to_port(struct smtp_call_state *delivery, uint16_t port)
{
    /* A bare port such as ":25" means this machine. */
    const struct dial_target target = { .dns = delivery->client->dns,
                                        .host = delivery->job.host.n > 0 ? delivery->job.host
                                                                         : STR("localhost"),
                                        .address.port = port };
    const struct tcp_options options = {
        .events = { .opened = on_opened,
                    .data = on_data,
                    .closed = on_closed,
                    .drained = on_drained },
        .arg = delivery,
        .deadline = MONO_NEVER,      /* The delivery has its own deadline. */
        .write_bytes_max = SIZE_MAX, /* The limits of templates bound the message. */
        .tls = delivery->job.implicit_tls ? delivery->tls : NULL,
        .server_name = delivery->job.host,
    };
    delivery->tcp = tcp_dial(delivery->client->loop, &target, &options);
}

static void on_port_resolved(void *arg, const struct addr *addrs, size_t count,
                             const struct err *err)
{
    struct smtp_call_state *delivery = arg;
    delivery->lookup = NULL;
    if (count > 0) {
        connect_to_port(delivery, addrs[0].port);
        return;
    }

    struct err why = *err;
    err_wrap(&why, "dial tcp");
    fail_to_connect(delivery, &why);
}

/* Returns the job's TLS settings, or NULL if it does not use TLS. */
static const struct http_tls_config *tls_config_of(const struct smtp_job *job)
{
    static const struct http_tls_config defaults;
    if (!job->implicit_tls && !job->require_tls)
        return NULL;
    return job->tls ? job->tls : &defaults;
}

static bool lacks_system_authorities(const struct smtp_client *client,
                                     const struct http_tls_config *config)
{
    return !client->system_authorities && tls_client_needs_system_authorities(config);
}

static bool load_tls(struct smtp_call_state *delivery, const struct http_tls_config *config,
                     struct err *err)
{
    struct smtp_client *client = delivery->client;
    struct tls_client_texts texts;
    struct str pem;
    if (lacks_system_authorities(client, config)) {
        if (!file_set_get(delivery->tls_files, tls_system_authorities.path, &pem, err))
            return false;
        client->system_authorities = tls_trust_new(pem);
    }

    if (tls_client_texts_get(config, delivery->tls_files, &texts, err))
        delivery->tls = tls_client_new(config, &texts, client->system_authorities, err);
    return delivery->tls != NULL;
}

/* Builds the TLS context from the files that have been read, and connects to the port or looks up
 * its name. */
static void start_connection(void *arg)
{
    struct smtp_call_state *delivery = arg;
    const struct http_tls_config *config = tls_config_of(&delivery->job);
    struct smtp_result result = { 0 };
    if (config && !load_tls(delivery, config, &result.err)) {
        /* A configuration error is not retryable, but a file that hangs may recover. */
        result.retry = result.err.code == ERR_TIMEOUT;
        finish_delivery(delivery, &result);
        return;
    }

    file_set_free(delivery->tls_files);
    delivery->tls_files = NULL;

    uint64_t port;
    if (!num_parse_u64(delivery->job.port, 10, &port)) {
        delivery->lookup = dns_resolve_service(delivery->client->dns, delivery->job.port,
                                               on_port_resolved, delivery);
    } else if (port <= UINT16_MAX) {
        connect_to_port(delivery, (uint16_t)port);
    } else {
        err_set(&result.err, ERR_INVALID, "dial tcp: address %.*s: invalid port",
                STR_ARG(delivery->job.port));
        fail_to_connect(delivery, &result.err);
    }
}

/* Renders the message, and reads the certificate files, which may have changed. */
static void start_delivery(struct smtp_call_state *delivery)
{
    struct smtp_job *job = &delivery->job;
    struct smtp_result result = { 0 };
    if ((job->render && !job->render(job->render_arg, job, &result.err)) ||
        !smtp_check_envelope(job, &result.err)) {
        finish_delivery(delivery, &result);
        return;
    }

    const struct http_tls_config *config = tls_config_of(job);
    struct file_source sources[TLS_CLIENT_SOURCES + 1] = { 0 };
    if (config)
        tls_client_sources(config, sources);
    if (config && lacks_system_authorities(delivery->client, config))
        sources[TLS_CLIENT_SOURCES] = tls_system_authorities;

    delivery->tls_files = file_set_read(delivery->client->loop, sources, ARRAY_LEN(sources),
                                        start_connection, delivery);
    if (!delivery->tls_files)
        start_connection(delivery);
}

/* ---- Queues ---- */

/* Returns the host with the fewest sessions among those that may start one, or NULL. */
static struct smarthost *next_host(const struct smtp_client *client)
{
    struct smarthost *best = NULL;
    size_t cursor = 0;
    struct smarthost *host;
    while ((host = map_next(&client->hosts, &cursor)))
        if (!TAILQ_EMPTY(&host->queue) && (!best || host->sessions < best->sessions))
            best = host;

    bool has_room = best && (client->sessions < client->sessions_max || best->sessions == 0);
    return has_room ? best : NULL;
}

/* Starts one delivery in each loop iteration, because rendering can take milliseconds. */
static void start_next_delivery(void *arg)
{
    struct smtp_client *client = arg;
    struct smarthost *host = next_host(client);
    if (!host)
        return;

    struct smtp_call_state *delivery = TAILQ_FIRST(&host->queue);
    TAILQ_REMOVE(&host->queue, delivery, in_queue);
    delivery->queued = false;
    host->sessions++;
    client->sessions++;
    loop_timer_in(client->loop, &client->start_timer, 0);
    start_delivery(delivery);
}

static void enqueue(struct smtp_call_state *delivery)
{
    struct smtp_client *client = delivery->client;
    struct buf key = { 0 };
    buf_printf(&key, "%.*s %.*s", STR_ARG(delivery->job.host), STR_ARG(delivery->job.port));

    delivery->host = map_get(&client->hosts, buf_view(&key));
    if (delivery->host) {
        buf_deinit(&key);
    } else {
        delivery->host = MEM_NEW(struct smarthost);
        delivery->host->key = key;
        TAILQ_INIT(&delivery->host->queue);
        map_put(&client->hosts, buf_view(&key), delivery->host);
    }

    delivery->queued = true;
    TAILQ_INSERT_TAIL(&delivery->host->queue, delivery, in_queue);
    loop_timer_in(client->loop, &client->start_timer, 0);
}

/* ---- The client ---- */

struct smtp_client *smtp_client_new(struct loop *loop, struct dns *dns)
{
    struct smtp_client *client = MEM_NEW(struct smtp_client);
    client->loop = loop;
    client->dns = dns;
    client->sessions_max = fd_limit_get() / DESCRIPTOR_SHARE;
    client->start_timer = (struct loop_timer){ .fire = start_next_delivery, .arg = client };
    return client;
}

void smtp_client_send(struct smtp_client *client, struct smtp_call *call)
{
    ASSERT(!call->state);
    struct smtp_call_state *delivery = MEM_NEW(struct smtp_call_state);
    delivery->client = client;
    delivery->call = call;
    call->state = delivery;
    LIST_INSERT_HEAD(&client->calls, delivery, link);

    delivery->job = *call->job;
    delivery->session.job = &delivery->job;
    delivery->deadline = (struct loop_timer){ .fire = on_deadline, .arg = delivery };
    delivery->report_timer = (struct loop_timer){ .fire = report_result, .arg = delivery };

    if (call->timeout_ms > 0)
        loop_timer_at(client->loop, &delivery->deadline, mono_add(clock_mono(), call->timeout_ms));
    enqueue(delivery);
}

void smtp_client_cancel(struct smtp_client *client, struct smtp_call *call)
{
    struct smtp_call_state *delivery = call->state;
    if (!delivery)
        return;
    ASSERT(delivery->client == client);
    delivery_free(delivery);
}

void smtp_client_free(struct smtp_client *client)
{
    if (!client)
        return;
    while (!LIST_EMPTY(&client->calls))
        delivery_free(LIST_FIRST(&client->calls));

    loop_timer_stop(client->loop, &client->start_timer);
    map_deinit(&client->hosts);
    tls_trust_release(client->system_authorities);
    mem_free(client);
}
