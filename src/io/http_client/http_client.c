/* Runs HTTP calls from send to completion: connection slots, fair queueing, redirects and
 * deadlines.
 *
 *   FILES --(files read)--> TOKEN --(token ready)--> QUEUED --(slot)--> RUNNING --> done
 *   RUNNING includes dials and redirects, during which the call keeps its slot.
 *   any --> FAILED --(next loop iteration)--> done
 *   RUNNING --(cancelled inside libcurl)--> ZOMBIE --> freed
 *
 * - C1: done is called from a timer or after libcurl has returned, never from http_client_send() or
 *   from inside libcurl. The callback may therefore send, cancel and free calls.
 * - C2: A call that is not RUNNING holds no socket and no libcurl handle. It holds no arena block
 *   either, unless its URL has escapes or its state was reused. Thousands of calls can therefore
 *   wait cheaply.
 * - C3: Hosts with queued calls form a ring, and a free slot goes to the next one. A host gets a
 *   slot only while it has fewer than are free. One dead host thus ends up with half of the slots,
 *   a second with half of the rest, and a host with none is not starved. A quarter of the slots is
 *   reserved for hosts that responded to their last request, so thousands of dead hosts cannot
 *   exclude working ones. The last eighth is reserved for first calls: that of an owner without a
 *   slot, whatever happened to its last request, or for calls without an owner, that of a host.
 * - C4: At most STARTS_PER_ITERATION transfers start per loop iteration. A TLS transfer can cost
 *   milliseconds of CPU to open and counts as TLS_WEIGHT transfers.
 * - C5: Each host has a window of concurrent calls, so a burst reuses connections instead of
 *   opening one per call. While calls are queued, a full window is checked every WINDOW_CHECK_MS.
 *   It quadruples if no call completed, and doubles if the last increase raised completions by
 *   half. A high-latency host thus gets thousands of concurrent calls within a fraction of a
 *   second, while a saturated host gets no more than it can handle. The window is discarded when
 *   the host has no calls.
 * - C6: Many owners can share a host with TLS, such as all channels of a chat service. A call waits
 *   for one of their connections while SHARED_CALLS are in use, because a handshake costs more than
 *   many requests. That number doubles with each SHARED_WAIT_MS that the call has waited. */
#include "io/http_client/http_client.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "io/http/header.h"
#include "io/http/secret_fragments.h"
#include "io/http_client/http_client_int.h"
#include "io/http_client/http_client_token.h"
#include "io/os/fd_limit.h"

#include <string.h>
#include <unistd.h>

enum {
    STARTS_PER_ITERATION = 32,
    TLS_WEIGHT = 4,
    /* The last of these redirects is not followed. */
    REDIRECTS_MAX = 10
};
enum { CONNECTIONS_MIN = 8, CONNECTIONS_MAX = 16384 };
enum {
    /* This many simultaneous calls count as a burst. */
    BURST_CALLS_MIN = 256,
    /* The number of spares kept after a burst. */
    SPARES_IDLE = 8
};
enum { WINDOW_START = 64, WINDOW_CHECK_MS = 50 };
enum { SHARED_CALLS = 32, SHARED_WAIT_MS = 100, SHARED_DOUBLINGS_MAX = 8 };

const struct metric_desc http_client_metric_descs[] = {
    METRIC(GAUGE, struct http_client_stats, waiting, "tocsin_http_client_requests_queued",
           "Outgoing HTTP requests waiting for a connection slot."),
    METRIC(GAUGE, struct http_client_stats, connections, "tocsin_http_client_requests_in_flight",
           "Outgoing HTTP requests in flight."),
};
const size_t http_client_metric_descs_count = ARRAY_LEN(http_client_metric_descs);

static void start_queued_calls(void *arg);
static bool redirect(struct http_call_state *state, long status, struct str location,
                     struct err *err);
static void adjust_windows(void *arg);
static void schedule_start(struct http_client *client);

/* ---- libcurl on the loop ---- */

static void deliver_result(struct http_call_state *state);
static void complete_transfer(struct http_call_state *state, CURLcode code);
static void state_free(struct http_call_state *state);

static void free_zombies(struct http_client *client)
{
    struct http_call_state *state;
    while ((state = LIST_FIRST(&client->zombies))) {
        LIST_REMOVE(state, link);
        state_free(state);
    }
}

/* Completes the transfers that libcurl has finished. A completion may start or cancel other calls.
 */
static void read_messages(struct connection_pool *pool)
{
    struct http_client *client = pool->client;
    free_zombies(client);
    CURLMsg *message;
    int left;
    while ((message = curl_multi_info_read(pool->multi, &left)) != NULL) {
        if (message->msg != CURLMSG_DONE)
            continue;
        struct http_call_state *state = NULL;
        CURLcode code = message->data.result;
        curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &state);
        complete_transfer(state, code);
        free_zombies(client);
    }
}

void http_client_socket_action(struct connection_pool *pool, curl_socket_t fd, int events)
{
    int running;
    http_pool_retain(pool); /* A completion may reset the client. */
    pool->client->in_curl = true;
    curl_multi_socket_action(pool->multi, fd, events, &running);
    pool->client->in_curl = false;
    read_messages(pool);
    http_pool_release(pool);
}

struct http_client *http_client_new(struct loop *loop, const struct http_client_options *options)
{
    libcurl_start();

    struct http_client *client = MEM_NEW(struct http_client);
    client->loop = loop;
    arena_init(&client->arena, ARENA_NO_LIMIT);
    client->user_agent = arena_str(&client->arena, options->user_agent);
    http_proxy_rules_from_environ(
        &client->env_proxy, options->environ ? options->environ : (const char *const *)environ);
    client->env_proxy.http_proxy = arena_str(&client->arena, client->env_proxy.http_proxy);
    client->env_proxy.https_proxy = arena_str(&client->arena, client->env_proxy.https_proxy);
    client->env_proxy.no_proxy = arena_str(&client->arena, client->env_proxy.no_proxy);

    client->connections_max = options->connections_max;
    if (client->connections_max == 0) {
        uint64_t half = fd_limit_get() / 2;
        client->connections_max =
            (unsigned)min_u64(max_u64(half, CONNECTIONS_MIN), CONNECTIONS_MAX);
    }

    client->many_hosts = options->many_hosts;
    TAILQ_INIT(&client->ring);
    client->start_timer = (struct loop_timer){ .fire = start_queued_calls, .arg = client };
    client->window_timer = (struct loop_timer){ .fire = adjust_windows, .arg = client };
    client->dns = dns_new(loop, options->dns_pool);
    http_pool_replace(client);
    return client;
}

struct http_client_stats *http_client_stats(struct http_client *client)
{
    return &client->stats;
}

void http_client_reset(struct http_client *client)
{
    client->resets++;
    http_tokens_drop_idle(client);
    http_profiles_drop_idle(client);
    http_pool_replace(client);
}

/* ---- Slots and queues ---- */

/* Turns the ring until the host is last. */
static void rotate_ring_past(struct http_client *client, const struct host_queue *host)
{
    while (TAILQ_NEXT(host, in_ring)) {
        struct host_queue *first = TAILQ_FIRST(&client->ring);
        TAILQ_REMOVE(&client->ring, first, in_ring);
        TAILQ_INSERT_TAIL(&client->ring, first, in_ring);
    }
}

static void update_gauges(struct http_client *client)
{
    gauge_set(&client->stats.waiting, (double)client->waiting);
    gauge_set(&client->stats.connections, (double)client->active);
}

static void free_host_if_idle(struct http_client *client, struct host_queue *host)
{
    if (host->active || host->waiting)
        return;
    map_remove(&client->hosts, str_c(host->key));
    mem_free(host->key);
    mem_free(host);
}

/* Adds the call to the queue for its host and owner, and creates that queue if necessary. */
static void enqueue(struct http_call_state *state)
{
    struct http_client *client = state->client;

    /* The key is built in the client's buffer, so that a queued call allocates no arena block
     * (C2). */
    struct buf *key = &client->key;
    buf_reset(key);
    buf_str(key, state->request.url.scheme);
    buf_c(key, "://");
    buf_str(key, state->request.url.host);
    buf_byte(key, ' ');
    buf_str(key, state->call->unix_socket);
    const bool is_shared = state->call->owner && str_eq(state->request.url.scheme, STR("https"));
    const uint64_t server = is_shared ? host_set_hash(buf_view(key)) | 1 : 0;
    buf_byte(key, ' ');
    buf_u64(key, state->call->owner);

    struct host_queue *host = map_get(&client->hosts, buf_view(key));
    if (!host) {
        host = MEM_NEW(struct host_queue);
        host->key = mem_dup(key->p, key->n + 1);
        TAILQ_INIT(&host->queue);
        host->owner = state->call->owner;
        host->window = WINDOW_START;
        host->server = server;
        host->hash = host_set_hash(buf_view(key));
        map_put(&client->hosts, str_c(host->key), host);
    }

    state->host = host;
    state->stage = CALL_QUEUED;
    state->queued_at = loop_now(client->loop);
    TAILQ_INSERT_TAIL(&host->queue, state, in_queue);
    host->waiting++;
    client->waiting++;
    if (host->waiting == 1)
        TAILQ_INSERT_TAIL(&client->ring, host, in_ring);
    update_gauges(client);
    schedule_start(client);
}

static void unlink_queued(struct http_call_state *state)
{
    struct http_client *client = state->client;
    struct host_queue *host = state->host;
    TAILQ_REMOVE(&host->queue, state, in_queue);
    host->waiting--;
    client->waiting--;
    if (!host->waiting)
        TAILQ_REMOVE(&client->ring, host, in_ring);
}

static void leave_queue(struct http_call_state *state)
{
    struct http_client *client = state->client;
    struct host_queue *host = state->host;
    unlink_queued(state);
    state->host = NULL;
    free_host_if_idle(client, host);
    update_gauges(client);
}

static size_t owner_slots(const struct http_client *client, uint64_t owner)
{
    return int_map64_get(&client->owners, owner);
}

/* Adds change, which is 1 or -1, to the slots of a queue's owner and server. */
static void count_slot(struct http_client *client, const struct host_queue *host, int change)
{
    if (host->owner != 0)
        int_map64_add(&client->owners, host->owner, change);
    if (host->server != 0)
        int_map64_add(&client->servers, host->server, change);
}

static void release_slot(struct http_call_state *state)
{
    struct http_client *client = state->client;
    struct host_queue *host = state->host;
    if (state->transfer.easy)
        http_call_teardown(state);
    client->active--;
    host->active--;
    count_slot(client, host, -1);
    host->finished++;
    state->host = NULL;
    free_host_if_idle(client, host);
    update_gauges(client);
    if (client->waiting)
        schedule_start(client);
}

/* Fails the call in the next loop iteration, because done must not be called from here (C1). */
static void fail_later(struct http_call_state *state)
{
    if (state->stage == CALL_QUEUED)
        leave_queue(state);
    else if (state->stage == CALL_RUNNING)
        release_slot(state);
    file_set_free(state->credentials.files);
    state->credentials.files = NULL;
    state->stage = CALL_FAILED;
    loop_timer_in(state->client->loop, &state->failure_timer, 0);
}

static void add_to_curl(struct http_call_state *state)
{
    CURLMcode rc = curl_multi_add_handle(state->transfer.pool->multi, state->transfer.easy);
    ASSERT(rc == CURLM_OK);
}

static void on_dialed(void *arg, int fd, const struct addr *remote, const struct err *err)
{
    struct http_call_state *state = arg;
    state->dial.pending = NULL;
    if (fd >= 0) {
        http_call_set_socket(state, fd, remote);
        add_to_curl(state);
        return;
    }

    host_set_put(&state->client->healthy_hosts, state->host->hash, /*is_member=*/false);
    state->err = *err;
    if (err->code == ERR_UNAVAILABLE)
        state->err.code = ERR_IO;
    if (state->transfer.proxied && err->code != ERR_LIMIT)
        http_error_from_proxy(&state->err);
    fail_later(state);
}

/* Takes the transfer from libcurl until there is a new connection for it. */
static void start_dial(struct http_call_state *state)
{
    const struct dial_target target = { .dns = state->client->dns,
                                        .host = state->dial.host,
                                        .address.port = state->dial.port,
                                        .any_address = state->call->any_address,
                                        .files_share = state->call->files_share };
    curl_multi_remove_handle(state->transfer.pool->multi, state->transfer.easy);
    state->dial.is_needed = false;
    state->connection.is_lost = false;
    state->connection.remote = (struct addr){ 0 };
    state->dial.count++;
    state->dial.pending = dial_start(state->client->loop, &target, on_dialed, state);
}

static void start_transfer(struct http_call_state *state);

static void on_system_authorities(void *arg)
{
    struct http_call_state *state = arg;
    struct str pem;
    if (!file_set_get(state->transfer.system_authorities, tls_system_authorities.path, &pem,
                      &state->err)) {
        fail_later(state);
        return;
    }

    if (!state->client->system_authorities)
        state->client->system_authorities = tls_trust_new(pem);
    file_set_free(state->transfer.system_authorities);
    state->transfer.system_authorities = NULL;
    start_transfer(state);
}

/* Hands the current request to libcurl. If it needs the system's CAs and they are not loaded, reads
 * them first; on_system_authorities() then calls this function again. */
static void start_transfer(struct http_call_state *state)
{
    struct http_client *client = state->client;

    /* Each transfer gets a new handle. curl_easy_reset() keeps the receive buffer and the
     * CURLOPT_RESOLVE list of a transfer that ended early, so reuse would corrupt memory. */
    if (!state->transfer.easy)
        state->transfer.easy = curl_easy_init();
    ASSERT(state->transfer.easy != NULL);

    if (!client->system_authorities && http_call_needs_system_authorities(state))
        state->transfer.system_authorities =
            file_set_read(client->loop, &tls_system_authorities, 1, on_system_authorities, state);
    else if (http_call_setup(state, &state->err))
        add_to_curl(state);
    else
        fail_later(state);
}

static void start_call(struct http_call_state *state)
{
    struct http_client *client = state->client;
    struct host_queue *host = state->host;
    unlink_queued(state);
    state->stage = CALL_RUNNING;
    host->active++;
    count_slot(client, host, 1);
    client->active++;
    update_gauges(client);
    if (state->call->started)
        state->call->started(state->call->arg);
    start_transfer(state);
}

static bool awaits_shared_connection(const struct http_client *client,
                                     const struct host_queue *host)
{
    const int64_t waited_ms = loop_now(client->loop).ms - TAILQ_FIRST(&host->queue)->queued_at.ms;
    const int64_t doublings = waited_ms / SHARED_WAIT_MS;
    return host->server != 0 && doublings < SHARED_DOUBLINGS_MAX &&
           int_map64_get(&client->servers, host->server) >= (uint64_t)SHARED_CALLS << doublings;
}

/* Returns whether a queue may take one of the free slots (C3, C5, C6). */
static bool may_take_slot(const struct http_client *client, const struct host_queue *host)
{
    size_t free_slots = client->connections_max - client->active;
    size_t held = host->owner ? owner_slots(client, host->owner) : host->active;
    if (awaits_shared_connection(client, host))
        return false;
    /* An owner's first call may take any slot. */
    if (host->owner && held == 0)
        return true;
    /* A host stays within its window, and leaves about as many slots free as it holds. */
    if (host->active >= free_slots || host->active >= host->window)
        return false;
    /* The last eighth of the slots is for first calls, and the last quarter for responding
     * hosts. */
    if (held > 0 && free_slots <= client->connections_max / 8)
        return false;
    return free_slots > client->connections_max / 4 ||
           host_set_contains(&client->healthy_hosts, host->hash);
}

/* Returns the next host in the ring that may take a slot, or NULL. */
static struct host_queue *next_host(struct http_client *client)
{
    for (struct host_queue *host = TAILQ_FIRST(&client->ring); host;
         host = TAILQ_NEXT(host, in_ring))
        if (may_take_slot(client, host))
            return host;
    return NULL;
}

static void start_queued_calls(void *arg)
{
    struct http_client *client = arg;
    unsigned started = 0;
    while (!TAILQ_EMPTY(&client->ring) && client->active < client->connections_max) {
        if (started >= STARTS_PER_ITERATION) {
            schedule_start(client);
            return;
        }

        struct host_queue *host = next_host(client);
        if (!host)
            break; /* Releasing a slot schedules another attempt. */
        rotate_ring_past(client, host);
        started +=
            str_eq(TAILQ_FIRST(&host->queue)->request.url.scheme, STR("https")) ? TLS_WEIGHT : 1;
        start_call(TAILQ_FIRST(&host->queue));
    }

    if (!TAILQ_EMPTY(&client->ring) && !timer_is_armed(&client->window_timer.entry))
        loop_timer_in(client->loop, &client->window_timer, WINDOW_CHECK_MS);
}

/* Grows the windows of hosts that would benefit (C5). */
static void adjust_windows(void *arg)
{
    struct http_client *client = arg;
    if (TAILQ_EMPTY(&client->ring))
        return;

    /* On a busy machine, responses may be waiting unread. Run one more loop iteration before
     * counting completions. */
    client->window_check_due = !client->window_check_due;
    if (client->window_check_due) {
        loop_timer_in(client->loop, &client->window_timer, 0);
        return;
    }

    for (struct host_queue *host = TAILQ_FIRST(&client->ring); host;
         host = TAILQ_NEXT(host, in_ring)) {
        /* A full window grows if no call has completed since the last check, which suggests high
         * latency, or if completions have risen by half since it last grew. */
        if (host->active >= host->window &&
            (host->finished == 0 ||
             host->finished >= host->finished_before_growth + host->finished_before_growth / 2)) {
            host->finished_before_growth = host->finished;
            host->window *= host->finished == 0 ? 4 : 2;
        }
        host->finished = 0;
    }
    start_queued_calls(client);
}

static void schedule_start(struct http_client *client)
{
    if (!timer_is_armed(&client->start_timer.entry))
        loop_timer_in(client->loop, &client->start_timer, 0);
}

/* ---- Call lifecycle ---- */

static void limit_spares(struct http_client *client, size_t limit)
{
    struct spares *spares = &client->spare;
    while (spares->states_count > limit) {
        struct http_call_state *state = spares->states[--spares->states_count];
        arena_deinit(&state->arena);
        mem_free(state);
    }
}

/* Returns heap memory to the operating system once a burst of calls has ended. */
static void trim_after_burst(struct http_client *client)
{
    if (client->calls_count > 0 || client->calls_count_peak < BURST_CALLS_MIN)
        return;
    client->calls_count_peak = 0;
    limit_spares(client, SPARES_IDLE);
    mem_trim();
}

static struct http_call_state *state_new(struct http_client *client)
{
    struct http_call_state *state;
    if (client->spare.states_count) {
        state = client->spare.states[--client->spare.states_count];
    } else {
        state = MEM_NEW(struct http_call_state);
        arena_init(&state->arena, ARENA_NO_LIMIT);
    }
    state->client = client;
    return state;
}

static void state_unlink(struct http_call_state *state)
{
    state->client->calls_count--;
    LIST_REMOVE(state, link);
}

static void state_free(struct http_call_state *state)
{
    struct http_client *client = state->client;
    if (state->stage == CALL_QUEUED)
        leave_queue(state);
    else if (state->stage == CALL_RUNNING || state->stage == CALL_ZOMBIE)
        release_slot(state);
    http_token_remove_waiter(state);
    file_set_free(state->credentials.files);
    loop_timer_stop(client->loop, &state->deadline);
    loop_timer_stop(client->loop, &state->failure_timer);
    mem_free(state->response.headers);
    buf_deinit(&state->response.body);

    if (client->spare.states_count == SPARES_MAX) {
        arena_deinit(&state->arena);
        mem_free(state);
        return;
    }
    arena_reset(&state->arena);
    struct arena arena = state->arena;
    *state = (struct http_call_state){ .arena = arena };
    client->spare.states[client->spare.states_count++] = state;
}

/* Writes a URL with its password masked as in Go's errors: "http://user:***@host/". */
static void write_without_password(struct buf *out, const struct http_url *url)
{
    if (!url->has_password) {
        http_url_write(out, url);
        return;
    }
    struct buf redacted = { 0 };
    http_url_write_redacted(&redacted,
                            url); /* The first ":xxxxx@" in the result is the password. */
    struct str text = buf_view(&redacted);
    size_t at = str_find(text, STR(":xxxxx@"));
    ASSERT(at != STR_NPOS);
    buf_str(out, str_sub(text, 0, at));
    buf_c(out, ":***@");
    buf_str(out, str_from(text, at + strlen(":xxxxx@")));
    buf_deinit(&redacted);
}

/* Prefixes the error with the method and URL, as Go's url.Error does. Returns the previous text, in
 * the arena. */
static struct str add_request_context(struct http_call_state *state)
{
    struct str cause = arena_str(&state->arena, err_text(&state->err));
    struct buf prefix = { 0 };
    struct str method = state->request.method;
    for (size_t i = 0; i < method.n; i++)
        buf_byte(&prefix, i == 0 ? method.p[i] : ascii_lower(method.p[i]));
    buf_byte(&prefix, ' ');

    struct buf shown_url = { 0 };
    if (state->call->secret_url)
        buf_c(&shown_url, "<redacted>");
    else if (state->request.failed_url.n)
        buf_str(&shown_url, state->request.failed_url);
    else
        write_without_password(&shown_url, &state->request.url);

    go_quote(&prefix, buf_view(&shown_url));
    err_wrap(&state->err, "%.*s", STR_ARG(buf_view(&prefix)));
    buf_deinit(&shown_url);
    buf_deinit(&prefix);
    return cause;
}

/* Overwrites a secret in a response body. Error responses often quote the request, as in "Cannot
 * POST /T0KEN", and end up in logs and events. A short string could match by coincidence. */
static void mask_secret(struct buf *body, struct str secret)
{
    enum { SECRET_BYTES_MIN = 7 };
    if (secret.n < SECRET_BYTES_MIN)
        return;

    size_t from = 0, distance;
    while ((distance = str_find(str_from(buf_view(body), from), secret)) != STR_NPOS) {
        memset(body->p + from + distance, 'x', secret.n);
        from += distance + secret.n;
    }
}

/* Overwrites a credential of any length in an error response, and adds its fragments to a set. */
static void mask_credential(struct buf *body, struct str secret, struct map64 *fragments)
{
    mask_secret(body, secret);
    secret_mask_words(secret, body->p, body->n);
    secret_fragments_add(fragments, secret);
}

/* Overwrites the secrets of the request in the response body. */
static void mask_response(struct http_call_state *state, long status)
{
    const struct http_call *call = state->call;
    struct buf *body = call->body_into ? call->body_into : &state->response.body;

    /* A successful download, such as a bucket listing, may contain the path as data. */
    if (call->body_into && status < 400)
        return;

    /* This applies to any status, because Slack reports errors with 200. */
    if (call->secret_url && body->n) {
        struct buf sent = { 0 };
        http_url_escaped_path(&sent, &state->request.url);
        mask_secret(body, arena_str_take(&state->arena, &sent));
        mask_secret(body, state->request.url.path);
        mask_secret(body, state->request.url.raw_query);
    }

    /* Other responses are data, which may contain the password by coincidence. */
    if (status >= 400) {
        struct map64 fragments = { 0 };
        for (size_t i = 0; i < ARRAY_LEN(call->secrets); i++) {
            struct buf in_form = { 0 };
            http_query_escape(&in_form, call->secrets[i]);
            mask_secret(body, arena_str_take(&state->arena, &in_form));
            mask_credential(body, call->secrets[i], &fragments);
        }
        for (const struct curl_slist *secret = state->credentials.secrets; secret;
             secret = secret->next)
            mask_credential(body, str_c(secret->data), &fragments);
        secret_fragments_mask(&fragments, body->p, body->n);
        map64_deinit(&fragments);
    }
}

static bool is_same_path(const struct http_url *a, const struct http_url *b)
{
    return str_eq(str_trim_set(a->path, STR("/")), str_trim_set(b->path, STR("/")));
}

/* Flask, Express and PHP declare every text as HTML, even "ok" and JSON. A page also has markup. */
static bool is_html_page(struct arena *arena, const struct http_result *result)
{
    const struct str content_type =
        http_header_get(result->headers, result->headers_count, STR("Content-Type"));
    struct http_media_type media = { 0 };
    (void)!http_media_type_parse(arena, content_type, &media, &(struct err){ 0 });
    if (!str_eq(media.type, STR("text/html")) && !str_eq(media.type, STR("application/xhtml+xml")))
        return false;

    const bool is_complete = !result->body_truncated && result->err.code == ERR_NONE;
    return !str_starts(str_trim(result->body), STR("{")) &&
           (!is_complete || str_contains(result->body, STR("<")));
}

static struct http_redirects describe_redirects(struct http_call_state *state,
                                                const struct http_result *result)
{
    const struct call_request *request = &state->request;
    return (struct http_redirects){
        .were_followed = true,
        .body_dropped_by = request->body_dropped_by,
        .has_moved = request->has_moved,
        .changed_path = !is_same_path(&request->first_url, &request->url),
        .changed_host = !str_eq_nocase(http_url_hostname(&request->first_url),
                                       http_url_hostname(&request->url)),
        .ends_in_html = is_html_page(&state->arena, result),
    };
}

/* Passes the result to the done callback and frees the call state. */
static void deliver_result(struct http_call_state *state)
{
    struct http_call *call = state->call;
    long status = 0;
    if (state->transfer.easy)
        curl_easy_getinfo(state->transfer.easy, CURLINFO_RESPONSE_CODE, &status);

    mask_response(state, status);

    bool failed = state->err.code != ERR_NONE;
    struct str cause =
        failed && state->request.has_url ? add_request_context(state) : err_text(&state->err);
    struct http_result result = {
        /* A response that failed within its body counts too, unless the call timed out. */
        .arrived = status >= 200 && (!failed || (state->response.body_bytes && !state->timed_out)),
        .status = (int)status,
        .status_text = state->response.status_text,
        .headers = state->response.headers,
        .headers_count = state->response.headers_count,
        .body = buf_view(call->body_into ? call->body_into : &state->response.body),
        .body_truncated = state->response.truncated,
        .url = state->request.url_text,
        .was_sent = state->request.was_sent,
        .timed_out = state->timed_out,
        .err = state->err,
        .head_status = failed ? (int)state->response.head_status : 0,
        .cause = cause,
    };
    if (state->request.redirects > 0)
        result.redirects = describe_redirects(state, &result);
    else if (call->body.n > 0 && status / 100 == 2)
        result.redirects.ends_in_html = is_html_page(&state->arena, &result);
    if (state->credentials.is_token_only)
        result.body = state->credentials.authorization;
    if (status == 401 && state->credentials.authorization.n > 0 && !state->request.cross_host) {
        http_token_reject(state);
        result.token_was_stale = state->credentials.token_was_cached;
    }

    size_t capacity = 0;
    for (const struct curl_slist *secret = state->credentials.secrets;
         secret && call->lists_credentials; secret = secret->next) {
        ARENA_RESERVE(&state->arena, result.credentials, capacity, result.credentials_count + 1);
        result.credentials[result.credentials_count++] = str_c(secret->data);
    }

    if (state->stage == CALL_RUNNING) {
        /* Even after a success, CALL_FAILED tells state_free() that the call holds no slot. */
        release_slot(state);
        state->stage = CALL_FAILED;
    }
    loop_timer_stop(state->client->loop, &state->deadline);
    state_unlink(state);
    struct http_client *client = state->client;

    call->state = NULL;
    call->done(call->arg, &result);
    state_free(state);
    trim_after_burst(client);
}

static void on_failure_timer(void *arg)
{
    deliver_result(arg);
}

static void on_deadline(void *arg)
{
    struct http_call_state *state = arg;
    err_set(&state->err, ERR_TIMEOUT, "context deadline exceeded");
    state->timed_out = true;
    if (state->stage == CALL_TOKEN)
        http_token_remove_waiter(state);
    if (state->stage == CALL_RUNNING && state->response.head_status == 0)
        host_set_put(&state->client->healthy_hosts, state->host->hash, /*is_member=*/false);
    if (state->stage != CALL_FAILED)
        fail_later(state);
}

static bool parse_target(struct http_call_state *state, struct str text, struct err *err)
{
    if (!http_url_parse(&state->arena, text, &state->request.url, err)) {
        if (state->call->secret_url)
            err_set(err, ERR_INVALID, "parse \"<redacted>\": invalid URL");
        return false;
    }
    state->request.has_url = true;
    const struct str scheme = state->request.url.scheme;
    if (!str_eq(scheme, STR("http")) && !str_eq(scheme, STR("https"))) {
        /* If the scheme was left out, this is the text before the first colon, such as a token. */
        const bool is_secret = state->call->secret_url && scheme.n > 0;
        return err_set(err, ERR_INVALID, "unsupported protocol scheme %s",
                       go_quoted(is_secret ? STR("<redacted>") : scheme).text);
    }
    return state->request.url.host.n > 0 ||
           err_set(err, ERR_INVALID, "http: no Host in request URL");
}

static void continue_authorized(struct http_call_state *state)
{
    if (state->credentials.is_token_only)
        fail_later(state); /* Without an error, this delivers the token. */
    else
        enqueue(state);
}

static void authorize_and_enqueue(void *arg)
{
    struct http_call_state *state = arg;
    state->stage = CALL_TOKEN;
    enum token_result token_state = state->call->config && state->call->config->oauth2
                                        ? http_token_get(state, &state->err)
                                        : TOKEN_READY;
    if (token_state == TOKEN_READY)
        continue_authorized(state);
    else if (token_state == TOKEN_FAIL)
        fail_later(state);
}

void http_call_token_done(struct http_call_state *state, const struct err *err)
{
    ASSERT(state->stage == CALL_TOKEN);
    if (err) {
        state->err = *err;
        fail_later(state);
    } else {
        continue_authorized(state);
    }
}

static struct http_call_state *begin_call(struct http_client *client, struct http_call *call)
{
    ASSERT(!call->state);
    ASSERT(call->done != NULL);
    struct http_call_state *state = state_new(client);
    state->call = call;
    call->state = state;
    state->deadline = (struct loop_timer){ .fire = on_deadline, .arg = state };
    state->failure_timer = (struct loop_timer){ .fire = on_failure_timer, .arg = state };
    LIST_INSERT_HEAD(&client->calls, state, link);
    client->calls_count++;
    client->calls_count_peak = max_size(client->calls_count_peak, client->calls_count);

    state->request.method = call->method.n ? call->method : STR("GET");
    state->request.body = call->body;
    state->request.url_text = call->url;
    if (call->timeout_ms > 0)
        loop_timer_in(client->loop, &state->deadline, call->timeout_ms);
    return state;
}

static void read_credential_files(struct http_call_state *state)
{
    state->credentials.files = http_client_read_files(state->client->loop, state->call->config,
                                                      authorize_and_enqueue, state);
    if (!state->credentials.files)
        authorize_and_enqueue(state);
}

void http_client_send(struct http_client *client, struct http_call *call)
{
    struct http_call_state *state = begin_call(client, call);
    if (!parse_target(state, state->request.url_text, &state->err)) {
        fail_later(state);
        return;
    }
    state->request.first_url = state->request.url;
    read_credential_files(state);
}

void http_client_get_token(struct http_client *client, struct http_call *call)
{
    ASSERT(call->config->oauth2);
    struct http_call_state *state = begin_call(client, call);
    state->credentials.is_token_only = true;
    read_credential_files(state);
}

bool http_call_was_sent(const struct http_call *call)
{
    return call->state && call->state->request.was_sent;
}

void http_client_cancel(struct http_client *client, struct http_call *call)
{
    struct http_call_state *state = call->state;
    if (!state)
        return;
    ASSERT(state->client == client);
    call->state = NULL;
    state_unlink(state);

    /* libcurl does not allow removing a handle from inside a callback. */
    if (client->in_curl && state->stage == CALL_RUNNING) {
        state->call = NULL;
        state->stage = CALL_ZOMBIE;
        loop_timer_stop(client->loop, &state->deadline);
        LIST_INSERT_HEAD(&client->zombies, state, link);
        return;
    }
    state_free(state);
}

void http_client_free(struct http_client *client)
{
    if (!client)
        return;
    struct http_call_state *state;
    while ((state = LIST_FIRST(&client->calls))) {
        err_set(&state->err, ERR_CANCELLED, "context canceled");
        http_token_remove_waiter(state);
        if (state->stage == CALL_QUEUED) {
            leave_queue(state);
            state->stage = CALL_FAILED;
        }
        deliver_result(state);
    }

    free_zombies(client);
    http_tokens_free(client);
    dns_free(client->dns);
    loop_timer_stop(client->loop, &client->start_timer);
    loop_timer_stop(client->loop, &client->window_timer);
    limit_spares(client, 0);
    buf_deinit(&client->key);

    http_pools_free(client);
    http_profiles_drop_idle(client);
    ASSERT(client->profiles.count == 0);
    map_deinit(&client->profiles);
    map64_deinit(&client->watches);
    map64_deinit(&client->connections);
    tls_trust_release(client->system_authorities);
    map_deinit(&client->hosts);
    int_map64_deinit(&client->owners);
    int_map64_deinit(&client->servers);
    arena_deinit(&client->arena);
    mem_free(client);
}

/* ---- Completion and redirects ---- */

static bool same_or_subdomain(struct str host, struct str domain)
{
    return str_eq_nocase(host, domain) ||
           (host.n > domain.n && host.p[host.n - domain.n - 1] == '.' &&
            str_find_byte(host, ':') == STR_NPOS &&
            str_eq_nocase(str_from(host, host.n - domain.n), domain));
}

/* Returns the Referer for a redirect. As in Go, it omits credentials and is empty from https to
 * http. */
static struct str referer_of(struct http_call_state *state, const struct http_url *from,
                             const struct http_url *to)
{
    if (str_eq(from->scheme, STR("https")) && str_eq(to->scheme, STR("http")))
        return STR_EMPTY;
    struct http_url url = *from;
    url.has_user = false;
    url.has_password = false;
    url.fragment = STR_EMPTY;
    url.raw_fragment = STR_EMPTY;
    return http_url_text(&state->arena, &url);
}

/* Returns true if a redirect says that the request belongs elsewhere (RFC 9110, sections 15.4.2 and
 * 15.4.3). Status 302 also leads to a login page, or to the result of a request that has been
 * processed. It therefore counts only if it changes the scheme, the host or a final slash. */
static bool is_move(long status, const struct http_url *from, const struct http_url *to)
{
    const bool is_elsewhere = !str_eq(from->scheme, to->scheme) ||
                              !str_eq_nocase(from->host, to->host) || !str_eq(from->path, to->path);
    const bool is_same_resource = is_same_path(from, to) && str_eq(from->raw_query, to->raw_query);
    return is_elsewhere && (status == 301 || (status == 302 && is_same_resource));
}

/* Points the call at a redirect's location. 307 and 308 keep the method and body. Other statuses
 * switch to GET, as browsers and Go do, unless http_call.follows_moves applies. */
static bool redirect(struct http_call_state *state, long status, struct str location,
                     struct err *err)
{
    struct http_url to, from = state->request.url;
    state->request.redirects++;
    if (state->request.redirects == REDIRECTS_MAX) {
        state->request.failed_url = location;
        return err_set(err, ERR_IO, "stopped after %d redirects", REDIRECTS_MAX);
    }

    struct err why;

    /* The location may repeat the secret URL. */
    if (!http_url_parse(&state->arena, location, &to, &why))
        return state->call->secret_url
                   ? err_set(err, ERR_IO, "failed to parse Location header")
                   : err_set(err, ERR_IO, "failed to parse Location header \"%.*s\": %s",
                             STR_ARG(location), why.text);

    http_url_resolve(&state->arena, &from, &to, &to);
    state->request.url_text = http_url_text(&state->arena, &to);
    bool downgrade = str_eq(from.scheme, STR("https")) && str_eq(to.scheme, STR("http"));
    if (!parse_target(state, state->request.url_text, err))
        return false;
    state->request.referer = referer_of(state, &from, &state->request.url);

    if (downgrade || !same_or_subdomain(http_url_hostname(&state->request.url),
                                        http_url_hostname(&state->request.first_url)))
        /* Credentials stay withheld even if a later redirect returns to the first host. */
        state->request.cross_host = true;

    const struct str *secrets = state->call->secrets;
    const bool has_key = secrets[0].n > 0 || secrets[1].n > 0;
    const bool repeats_body = (status == 307 || status == 308) && state->request.body.n > 0;
    if (state->request.cross_host && (has_key || (state->call->secret_body && repeats_body)))
        return err_set(err, ERR_IO,
                       "the request has %s, so it does not follow a redirect to another host or "
                       "from https to http",
                       has_key ? "a key" : "a custom body");
    if (state->request.cross_host && state->call->secret_url)
        state->request.referer = STR_EMPTY;

    /* Any body can contain a key, so it moves only where the credentials go too. */
    const bool may_move = state->call->follows_moves && !state->request.cross_host;
    if (may_move && state->request.body.n > 0 && is_move(status, &from, &to)) {
        state->request.has_moved = true;
    } else if (status != 307 && status != 308) {
        if (!str_eq(state->request.method, STR("HEAD")))
            state->request.method = STR("GET");
        if (state->request.body.n > 0)
            state->request.body_dropped_by = (int)status;
        state->request.body = STR_EMPTY;
    }
    return true;
}

/* Returns whether to retry on a new connection, as Go's Transport does. This applies to a GET that
 * got no valid response on a reused connection, which the server had closed or left extra data on.
 * It also applies to any request that found a 408 there (see on_header()). */
static bool was_stale(struct http_call_state *state, long status)
{
    return http_call_may_be_stale(state) && state->response.head_status == 0 &&
           !state->response.has_body && state->err.code == ERR_NONE &&
           (status == 408 || str_eq(state->request.method, STR("GET")));
}

/* Retries, redirects or finishes a call whose transfer has ended. */
static void complete_transfer(struct http_call_state *state, CURLcode code)
{
    long status = 0;
    if (state->stage == CALL_ZOMBIE)
        return; /* free_zombies() frees it. */
    ASSERT(state->stage == CALL_RUNNING);
    /* before_lookup() or open_socket() aborted the transfer, because it needs a new connection. */
    if (state->dial.is_needed) {
        start_dial(state);
        return;
    }

    curl_easy_getinfo(state->transfer.easy, CURLINFO_RESPONSE_CODE, &status);
    host_set_put(&state->client->healthy_hosts, state->host->hash, status != 0);

    /* Go accepts larger headers than libcurl does, so the status is kept. */
    if (http_call_has_oversized_headers(state, code) && status >= 200)
        state->response.head_status = status;

    /* The body callback aborted the transfer at the size limit. */
    bool size_limit_hit = code == CURLE_WRITE_ERROR && state->response.truncated;

    const bool shortcut_failed =
        (code == CURLE_SSL_CONNECT_ERROR || code == CURLE_PEER_FAILED_VERIFICATION) &&
        tls_handshake_abandon_shortcuts(state->transfer.handshake);
    if (shortcut_failed || (code != CURLE_OK && was_stale(state, status))) {
        http_call_teardown(state);
        state->request.retried = true;
        state->request.is_cautious |= shortcut_failed;
        start_transfer(state);
        return;
    }

    bool moved = status == 301 || status == 302 || status == 303 || status == 307 || status == 308;
    bool follow = !state->call->config || state->call->config->follow_redirects;
    struct str location = http_call_response_header(state, STR("Location"));
    if ((code == CURLE_OK || size_limit_hit) && moved && follow && location.n &&
        !state->response.has_body) {
        http_call_teardown(state);
        state->response.head_status = 0;
        if (redirect(state, status, location, &state->err))
            start_transfer(state);
        else
            fail_later(state);
        return;
    }

    if (size_limit_hit && state->call->fail_if_truncated)
        err_set(&state->err, ERR_LIMIT, "body size limit exceeded");
    else if (code != CURLE_OK && !size_limit_hit && state->err.code == ERR_NONE)
        http_call_explain(state, code, &state->err);
    /* libcurl treats truncated headers as a response without a body. */
    else if (code == CURLE_OK && status != 0 && state->response.head_status == 0)
        err_set_cause(&state->err, ERR_IO, ERR_CAUSE_TRUNCATED,
                      "net/http: HTTP/1.x transport connection broken: unexpected EOF");
    else if (status < 200 && state->err.code == ERR_NONE)
        err_set(&state->err, ERR_IO, "malformed HTTP response: it has no final status code");
    deliver_result(state);
}
