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
 *   the host has no calls. */
#include "io/http_client/http_client.h"

#include "base/mem.h"
#include "base/utf8.h"
#include "io/http/secret_fragments.h"
#include "io/http_client/http_client_int.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"

#include <malloc.h>
#include <string.h>
#include <unistd.h>

enum {
    STARTS_PER_ITERATION = 32,
    TLS_WEIGHT = 4,
    /* The last of these redirects is not followed. */
    REDIRECTS_MAX = 10
};
enum { CONNECTIONS_MAX = 16384, IDLE_CONNECTIONS_MAX = 256 };
enum {
    /* This many simultaneous calls count as a burst. */
    TRIM_CALLS = 256,
    /* The number of spares kept after a burst. */
    SPARES_IDLE = 8
};
enum { WINDOW_START = 64, WINDOW_CHECK_MS = 50 };

const struct metric_desc http_client_metric_descs[] = {
    METRIC(GAUGE, struct http_client_stats, waiting, "tocsin_http_client_requests_queued",
           "Outgoing HTTP requests waiting for a connection slot."),
    METRIC(GAUGE, struct http_client_stats, connections, "tocsin_http_client_requests_in_flight",
           "Outgoing HTTP requests in flight."),
};
const size_t http_client_metric_descs_count = ARRAY_LEN(http_client_metric_descs);

static void start_queued_calls(void *arg);
static bool redirect(struct http_call_state *s, long status, struct str location, struct err *err);
static void adjust_windows(void *arg);
static void schedule_start(struct http_client *c);

/* ---- libcurl on the loop ---- */

static void deliver_result(struct http_call_state *s);
static void complete_transfer(struct http_call_state *s, CURLcode code);
static void state_free(struct http_call_state *s);

static void free_zombies(struct http_client *c)
{
    for (struct http_call_state *s; (s = LIST_FIRST(&c->zombies)) != NULL;) {
        LIST_REMOVE(s, link);
        state_free(s);
    }
}

/* Completes the transfers that libcurl has finished. A completion may start or cancel other calls.
 */
static void read_messages(struct connection_pool *p)
{
    struct http_client *c = p->client;
    free_zombies(c);
    CURLMsg *m;
    int left;
    while ((m = curl_multi_info_read(p->multi, &left)) != NULL) {
        if (m->msg != CURLMSG_DONE)
            continue;
        struct http_call_state *s = NULL;
        CURLcode code = m->data.result;
        curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, &s);
        complete_transfer(s, code);
        free_zombies(c);
    }
}

void http_client_socket_action(struct connection_pool *p, curl_socket_t fd, int events)
{
    int running;
    pool_retain(p); /* A completion may start a transfer that closes idle pools. */
    p->client->in_curl = true;
    curl_multi_socket_action(p->multi, fd, events, &running);
    p->client->in_curl = false;
    read_messages(p);
    pool_release(p);
}

struct http_client *http_client_new(struct loop *l, const struct http_client_options *options)
{
    libcurl_start();

    struct http_client *c = MEM_NEW(struct http_client);
    c->loop = l;
    arena_init(&c->arena, ARENA_NO_LIMIT);
    c->user_agent = arena_str(&c->arena, options->user_agent);
    http_proxy_rules_from_environ(&c->env_proxy, options->environ ? options->environ
                                                                  : (const char *const *)environ);
    c->env_proxy.http_proxy = arena_str(&c->arena, c->env_proxy.http_proxy);
    c->env_proxy.https_proxy = arena_str(&c->arena, c->env_proxy.https_proxy);
    c->env_proxy.no_proxy = arena_str(&c->arena, c->env_proxy.no_proxy);

    c->connections_max = options->connections_max;
    if (c->connections_max == 0) {
        uint64_t half = fd_limit_get() / 2;
        c->connections_max = half > CONNECTIONS_MAX ? CONNECTIONS_MAX
                             : half < 8             ? 8
                                                    : (unsigned)half;
    }

    c->idle_connections_max = options->many_hosts ? CONNECTIONS_MAX : IDLE_CONNECTIONS_MAX;
    TAILQ_INIT(&c->idle_pools);
    c->start_timer = (struct loop_timer){ .fire = start_queued_calls, .arg = c };
    c->window_timer = (struct loop_timer){ .fire = adjust_windows, .arg = c };
    c->dns = dns_new(l, options->dns_pool);

    /* Opening the pool's descriptors now keeps them out of the reserve that short-lived connections
     * need once kept connections have used their share of the limit. */
    c->plain_pool = pool_get(c, &(struct pool_settings){ 0 }, &(struct err){ 0 });
    return c;
}

struct http_client_stats *http_client_stats(struct http_client *c)
{
    return &c->stats;
}

/* ---- Slots and queues ---- */

static void ring_add(struct http_client *c, struct host_queue *h)
{
    if (h->next)
        return;
    if (!c->ring) {
        h->prev = h->next = h;
        c->ring = h;
        return;
    }
    h->next = c->ring; /* Insert the host at the end of the round. */
    h->prev = c->ring->prev;
    h->prev->next = h;
    h->next->prev = h;
}

static void ring_remove(struct http_client *c, struct host_queue *h)
{
    if (!h->next)
        return;
    if (c->ring == h)
        c->ring = h->next == h ? NULL : h->next;
    h->prev->next = h->next;
    h->next->prev = h->prev;
    h->prev = h->next = NULL;
}

static void update_gauges(struct http_client *c)
{
    gauge_set(&c->stats.waiting, (double)(c->waiting + c->held_back));
    gauge_set(&c->stats.connections, (double)c->active);
}

void http_client_held_back(struct http_client *c, size_t n)
{
    c->held_back = n;
    update_gauges(c);
}

static void free_host_if_idle(struct http_client *c, struct host_queue *h)
{
    if (h->active || h->waiting)
        return;
    ring_remove(c, h);
    map_remove(&c->hosts, str_c(h->key));
    mem_free(h->key);
    mem_free(h);
}

static void enqueue(struct http_call_state *s)
{
    struct http_client *c = s->client;
    struct buf *key =
        &c->key; /* A shared buffer keeps the arena of a queued call untouched (C2). */
    buf_reset(key);
    buf_str(key, s->url.scheme);
    buf_c(key, "://");
    buf_str(key, s->url.host);
    buf_byte(key, ' ');
    buf_u64(key, s->call->owner);

    struct host_queue *h = map_get(&c->hosts, buf_view(key));
    if (!h) {
        h = MEM_NEW(struct host_queue);
        h->key = mem_dup(key->p, key->n + 1);
        TAILQ_INIT(&h->queue);
        h->owner = s->call->owner;
        h->window = WINDOW_START;
        h->hash = host_set_hash(buf_view(key));
        map_put(&c->hosts, str_c(h->key), h);
    }

    s->host = h;
    s->stage = CALL_QUEUED;
    TAILQ_INSERT_TAIL(&h->queue, s, in_queue);
    h->waiting++;
    c->waiting++;
    ring_add(c, h);
    update_gauges(c);
    schedule_start(c);
}

static void unlink_queued(struct http_call_state *s)
{
    struct http_client *c = s->client;
    struct host_queue *h = s->host;
    TAILQ_REMOVE(&h->queue, s, in_queue);
    h->waiting--;
    c->waiting--;
    if (!h->waiting)
        ring_remove(c, h);
}

static void leave_queue(struct http_call_state *s)
{
    struct http_client *c = s->client;
    struct host_queue *h = s->host;
    unlink_queued(s);
    s->host = NULL;
    free_host_if_idle(c, h);
    update_gauges(c);
}

static CURL *acquire_easy(struct http_client *c)
{
    if (c->spare.easy_count)
        return c->spare.easy[--c->spare.easy_count];
    CURL *e = curl_easy_init();
    ASSERT(e != NULL);
    return e;
}

/* Removes the call's handle from libcurl and keeps it for reuse if there is room. */
static void release_easy(struct http_call_state *s)
{
    struct http_client *c = s->client;
    if (!s->easy)
        return;
    call_teardown(s);
    if (c->spare.easy_count < SPARES_MAX)
        c->spare.easy[c->spare.easy_count++] = s->easy;
    else
        curl_easy_cleanup(s->easy);
    s->easy = NULL;
}

static size_t owner_slots(const struct http_client *c, uint64_t owner)
{
    return (uintptr_t)map64_get(&c->owners, owner);
}

/* Adds change, which is 1 or -1, to the slots of an owner. */
static void count_owner_slot(struct http_client *c, uint64_t owner, int change)
{
    if (owner == 0)
        return;
    uintptr_t slots = owner_slots(c, owner) + (size_t)change;
    if (slots > 0)
        map64_put(&c->owners, owner, (void *)slots);
    else
        map64_remove(&c->owners, owner);
}

static void release_slot(struct http_call_state *s)
{
    struct http_client *c = s->client;
    struct host_queue *h = s->host;
    release_easy(s);
    c->active--;
    h->active--;
    count_owner_slot(c, h->owner, -1);
    h->finished++;
    s->host = NULL;
    free_host_if_idle(c, h);
    update_gauges(c);
    if (c->waiting)
        schedule_start(c);
}

/* Fails the call in the next loop iteration, because done must not be called from here (C1). */
static void fail_later(struct http_call_state *s)
{
    if (s->stage == CALL_QUEUED)
        leave_queue(s);
    else if (s->stage == CALL_RUNNING)
        release_slot(s);
    file_set_free(s->files);
    s->files = NULL;
    s->stage = CALL_FAILED;
    loop_timer_in(s->client->loop, &s->later, 0);
}

static void add_to_curl(struct http_call_state *s)
{
    CURLMcode rc = curl_multi_add_handle(s->pool->multi, s->easy);
    ASSERT(rc == CURLM_OK);
}

static void on_dialed(void *arg, int fd, const struct addr *remote, const struct err *err)
{
    struct http_call_state *s = arg;
    s->dial = NULL;
    pool_count_dial(s->pool, -1);
    if (fd >= 0) {
        call_set_socket(s, fd, remote);
        add_to_curl(s);
        return;
    }

    host_set_put(&s->client->healthy_hosts, s->host->hash, false);
    s->err = *err;
    if (err->code == ERR_UNAVAILABLE)
        s->err.code = ERR_IO;
    if (s->proxied && err->code != ERR_LIMIT)
        err_wrap(&s->err, "proxyconnect tcp");
    fail_later(s);
}

/* Takes the transfer from libcurl until there is a new connection for it. */
static void start_dial(struct http_call_state *s)
{
    const struct dial_target target = { .dns = s->client->dns,
                                        .host = s->dial_host,
                                        .address.port = s->dial_port,
                                        .any_address = s->call->any_address,
                                        .files_share = s->call->files_share };
    curl_multi_remove_handle(s->pool->multi, s->easy);
    s->needs_dial = s->connection_lost = false;
    s->remote = (struct addr){ 0 };
    s->dials++;
    pool_count_dial(s->pool, 1);
    s->dial = dial_start(s->client->loop, &target, on_dialed, s);
}

static void start_transfer(struct http_call_state *s);

static void on_system_authorities(void *arg)
{
    struct http_call_state *s = arg;
    struct str pem;
    if (!file_set_get(s->system_authorities, tls_system_authorities.path, &pem, &s->err)) {
        fail_later(s);
        return;
    }

    if (!s->client->system_authorities)
        s->client->system_authorities = tls_trust_new(pem);
    file_set_free(s->system_authorities);
    s->system_authorities = NULL;
    start_transfer(s);
}

static void start_transfer(struct http_call_state *s)
{
    struct http_client *c = s->client;
    if (!c->system_authorities && call_needs_system_authorities(s))
        s->system_authorities =
            file_set_read(c->loop, &tls_system_authorities, 1, on_system_authorities, s);
    else if (call_setup(s, &s->err))
        add_to_curl(s);
    else
        fail_later(s);
}

static void start_call(struct http_call_state *s)
{
    struct http_client *c = s->client;
    struct host_queue *h = s->host;
    unlink_queued(s);
    s->stage = CALL_RUNNING;
    h->active++;
    count_owner_slot(c, h->owner, 1);
    c->active++;
    s->easy = acquire_easy(c);
    update_gauges(c);
    if (s->call->started)
        s->call->started(s->call->arg);
    start_transfer(s);
}

/* Returns whether a queue may take one of the free slots (C3, C5). */
static bool may_take_slot(const struct http_client *c, const struct host_queue *h)
{
    size_t free_slots = c->connections_max - c->active;
    size_t held = h->owner ? owner_slots(c, h->owner) : h->active;
    if (h->owner && held == 0)
        return true;
    if (h->active >= free_slots || h->active >= h->window)
        return false;
    if (held > 0 && free_slots <= c->connections_max / 8)
        return false;
    return free_slots > c->connections_max / 4 || host_set_contains(&c->healthy_hosts, h->hash);
}

/* Returns the next host in the ring that may take a slot, or NULL. */
static struct host_queue *next_host(struct http_client *c)
{
    struct host_queue *h = c->ring;
    do {
        if (may_take_slot(c, h))
            return h;
        h = h->next;
    } while (h != c->ring);
    return NULL;
}

static void start_queued_calls(void *arg)
{
    struct http_client *c = arg;
    unsigned started = 0;
    while (c->ring && c->active < c->connections_max) {
        if (started >= STARTS_PER_ITERATION) {
            schedule_start(c);
            return;
        }

        struct host_queue *h = next_host(c);
        if (!h)
            break; /* Releasing a slot schedules another attempt. */
        c->ring = h->next;
        started += str_eq(TAILQ_FIRST(&h->queue)->url.scheme, STR("https")) ? TLS_WEIGHT : 1;
        start_call(TAILQ_FIRST(&h->queue));
    }

    if (c->ring && !timer_is_armed(&c->window_timer.entry))
        loop_timer_in(c->loop, &c->window_timer, WINDOW_CHECK_MS);
}

/* Grows the windows of hosts that would benefit (C5). */
static void adjust_windows(void *arg)
{
    struct http_client *c = arg;
    struct host_queue *h = c->ring;
    if (!h)
        return;

    /* On a busy machine, responses may be waiting unread. Run one more loop iteration before
     * counting completions. */
    c->window_check_due = !c->window_check_due;
    if (c->window_check_due) {
        loop_timer_in(c->loop, &c->window_timer, 0);
        return;
    }

    do {
        if (h->active >= h->window && (h->finished == 0 || h->finished >= h->best + h->best / 2)) {
            h->best = h->finished;
            h->window *= h->finished == 0 ? 4 : 2;
        }
        h->finished = 0;
        h = h->next;
    } while (h != c->ring);
    start_queued_calls(c);
}

static void schedule_start(struct http_client *c)
{
    if (!timer_is_armed(&c->start_timer.entry))
        loop_timer_in(c->loop, &c->start_timer, 0);
}

/* ---- Call lifecycle ---- */

static void limit_spares(struct http_client *c, size_t limit)
{
    struct spares *s = &c->spare;
    while (s->easy_count > limit)
        curl_easy_cleanup(s->easy[--s->easy_count]);
    while (s->states_count > limit) {
        struct http_call_state *state = s->states[--s->states_count];
        arena_deinit(&state->arena);
        mem_free(state);
    }
}

/* Returns heap memory to the operating system once a burst of calls has ended. */
static void trim_after_burst(struct http_client *c)
{
    if (c->open > 0 || c->open_peak < TRIM_CALLS)
        return;
    c->open_peak = 0;
    limit_spares(c, SPARES_IDLE);
    malloc_trim(0);
}

static struct http_call_state *state_new(struct http_client *c)
{
    struct http_call_state *s;
    if (c->spare.states_count) {
        s = c->spare.states[--c->spare.states_count];
    } else {
        s = MEM_NEW(struct http_call_state);
        arena_init(&s->arena, ARENA_NO_LIMIT);
    }
    s->client = c;
    return s;
}

static void state_unlink(struct http_call_state *s)
{
    s->client->open--;
    LIST_REMOVE(s, link);
}

static void state_free(struct http_call_state *s)
{
    struct http_client *c = s->client;
    if (s->stage == CALL_QUEUED)
        leave_queue(s);
    else if (s->stage == CALL_RUNNING || s->stage == CALL_ZOMBIE)
        release_slot(s);
    token_remove_waiter(s);
    file_set_free(s->files);
    loop_timer_stop(c->loop, &s->deadline);
    loop_timer_stop(c->loop, &s->later);
    mem_free(s->response_headers);
    buf_deinit(&s->body_own);

    if (c->spare.states_count == SPARES_MAX) {
        arena_deinit(&s->arena);
        mem_free(s);
        return;
    }
    arena_reset(&s->arena);
    struct arena arena = s->arena;
    *s = (struct http_call_state){ .arena = arena };
    c->spare.states[c->spare.states_count++] = s;
}

/* Writes a URL with its password masked as in Go's errors: "http://user:***@host/". */
static void write_without_password(struct buf *b, const struct http_url *u)
{
    if (!u->has_password) {
        http_url_write(b, u);
        return;
    }
    struct buf redacted = { 0 };
    http_url_write_redacted(&redacted, u); /* The first ":xxxxx@" in the result is the password. */
    struct str text = buf_view(&redacted);
    size_t at = str_find(text, STR(":xxxxx@"));
    ASSERT(at != STR_NPOS);
    buf_str(b, str_sub(text, 0, at));
    buf_c(b, ":***@");
    buf_str(b, str_from(text, at + 7));
    buf_deinit(&redacted);
}

/* Prefixes the error with the method and URL, as Go's url.Error does. Returns the previous text, in
 * the arena. */
static struct str add_request_context(struct http_call_state *s)
{
    struct str cause = arena_str(&s->arena, err_text(&s->err));
    struct buf b = { 0 };
    struct str m = s->method;
    for (size_t i = 0; i < m.n; i++)
        buf_byte(&b, i == 0 ? m.p[i] : ascii_lower(m.p[i]));
    buf_byte(&b, ' ');

    struct buf url = { 0 };
    if (s->call->secret_url)
        buf_c(&url, "<redacted>");
    else if (s->failed_url.n)
        buf_str(&url, s->failed_url);
    else
        write_without_password(&url, &s->url);

    go_quote(&b, buf_view(&url));
    err_wrap(&s->err, "%.*s", STR_ARG(buf_view(&b)));
    buf_deinit(&url);
    buf_deinit(&b);
    return cause;
}

/* Overwrites a secret in a response body. Error responses often quote the request, as in "Cannot
 * POST /T0KEN", and end up in logs and events. Very short strings are not treated as secrets. */
static void mask_secret(struct buf *body, struct str secret)
{
    enum { SECRET_BYTES_MIN = 7 };
    for (size_t from = 0, at; secret.n >= SECRET_BYTES_MIN &&
                              (at = str_find(str_from(buf_view(body), from), secret)) != STR_NPOS;
         from += at + secret.n)
        memset(body->p + from + at, 'x', secret.n);
}

/* Passes the result to the done callback and frees the call state. */
static void deliver_result(struct http_call_state *s)
{
    struct http_call *call = s->call;
    long status = 0;
    if (s->easy)
        curl_easy_getinfo(s->easy, CURLINFO_RESPONSE_CODE, &status);

    /* This applies to any status, because Slack reports errors with 200. */
    if (call->secret_url && s->body_own.n) {
        struct buf sent = { 0 };
        http_url_escaped_path(&sent, &s->url);
        mask_secret(&s->body_own, arena_str_take(&s->arena, &sent));
        mask_secret(&s->body_own, s->url.path);
        mask_secret(&s->body_own, s->url.raw_query);
    }

    /* Other responses are data, which may contain the password by coincidence. */
    if (status >= 400) {
        struct map64 fragments = { 0 };
        for (size_t i = 0; i < ARRAY_LEN(call->secrets); i++) {
            struct buf in_form = { 0 };
            http_query_escape(&in_form, call->secrets[i]);
            mask_secret(&s->body_own, arena_str_take(&s->arena, &in_form));
            mask_secret(&s->body_own, call->secrets[i]);
            secret_fragments_add(&fragments, call->secrets[i]);
        }
        for (const struct curl_slist *secret = s->secrets; secret; secret = secret->next) {
            mask_secret(&s->body_own, str_c(secret->data));
            secret_fragments_add(&fragments, str_c(secret->data));
        }
        secret_fragments_mask(&fragments, s->body_own.p, s->body_own.n);
        map64_deinit(&fragments);
    }

    bool failed = s->err.code != ERR_NONE;
    struct str cause = failed && s->has_url ? add_request_context(s) : err_text(&s->err);
    struct http_result r = {
        .arrived = status >= 200 && (!failed || (s->body_bytes && !s->timed_out)),
        .status = (int)status,
        .status_text = s->status_text,
        .headers = s->response_headers,
        .headers_count = s->response_headers_count,
        .body = buf_view(call->body_into ? call->body_into : &s->body_own),
        .body_truncated = s->truncated,
        .url = s->url_text,
        .timed_out = s->timed_out,
        .err = s->err,
        .head_status = failed ? (int)s->head_status : 0,
        .cause = cause,
    };
    size_t capacity = 0;
    for (const struct curl_slist *c = s->secrets; c && call->lists_credentials; c = c->next) {
        ARENA_RESERVE(&s->arena, r.credentials, capacity, r.credentials_count + 1);
        r.credentials[r.credentials_count++] = str_c(c->data);
    }
    if (call->reached)
        *call->reached = r.arrived && s->redirects == 0 ? s->remote : (struct addr){ 0 };

    if (s->stage == CALL_RUNNING) {
        release_slot(s);
        s->stage = CALL_FAILED;
    }
    loop_timer_stop(s->client->loop, &s->deadline);
    state_unlink(s);
    struct http_client *c = s->client;

    call->state = NULL;
    call->done(call->arg, &r);
    state_free(s);
    trim_after_burst(c);
}

static void on_later(void *arg)
{
    deliver_result(arg);
}

static void on_deadline(void *arg)
{
    struct http_call_state *s = arg;
    err_set(&s->err, ERR_TIMEOUT, "context deadline exceeded");
    s->timed_out = true;
    if (s->stage == CALL_TOKEN)
        token_remove_waiter(s);
    if (s->stage == CALL_RUNNING && s->head_status == 0)
        host_set_put(&s->client->healthy_hosts, s->host->hash, false);
    if (s->stage != CALL_FAILED)
        fail_later(s);
}

static bool parse_target(struct http_call_state *s, struct str text, struct err *err)
{
    if (!http_url_parse(&s->arena, text, &s->url, err)) {
        if (s->call->secret_url)
            err_set(err, ERR_INVALID, "parse \"<redacted>\": invalid URL");
        return false;
    }
    s->has_url = true;
    if (!str_eq(s->url.scheme, STR("http")) && !str_eq(s->url.scheme, STR("https")))
        return err_set(err, ERR_INVALID, "unsupported protocol scheme %s",
                       go_quoted(s->url.scheme).text);
    return s->url.host.n > 0 || err_set(err, ERR_INVALID, "http: no Host in request URL");
}

static void authorize_and_enqueue(void *arg)
{
    struct http_call_state *s = arg;
    s->stage = CALL_TOKEN;
    enum token_result token_state =
        s->call->config && s->call->config->oauth2 ? token_get(s, &s->err) : TOKEN_READY;
    if (token_state == TOKEN_READY)
        enqueue(s);
    else if (token_state == TOKEN_FAIL)
        fail_later(s);
}

void call_token_done(struct http_call_state *s, const struct err *err)
{
    ASSERT(s->stage == CALL_TOKEN);
    if (err) {
        s->err = *err;
        fail_later(s);
    } else {
        enqueue(s);
    }
}

void http_client_send(struct http_client *c, struct http_call *call)
{
    ASSERT(!call->state);
    ASSERT(call->done != NULL);
    struct http_call_state *s = state_new(c);
    s->call = call;
    call->state = s;
    s->deadline = (struct loop_timer){ .fire = on_deadline, .arg = s };
    s->later = (struct loop_timer){ .fire = on_later, .arg = s };
    LIST_INSERT_HEAD(&c->calls, s, link);
    if (++c->open > c->open_peak)
        c->open_peak = c->open;

    s->method = call->method.n ? call->method : STR("GET");
    s->body = call->body;
    s->url_text = call->url;
    if (call->timeout_ms > 0)
        loop_timer_in(c->loop, &s->deadline, call->timeout_ms);

    if (!parse_target(s, s->url_text, &s->err)) {
        fail_later(s);
        return;
    }
    s->first_url = s->url;

    if (call->redirected_to.n &&
        !redirect(s, call->redirect_status, call->redirected_to, &s->err)) {
        fail_later(s);
        return;
    }

    s->files = call_read_files(s, authorize_and_enqueue);
    if (!s->files)
        authorize_and_enqueue(s);
}

bool http_call_was_sent(const struct http_call *call)
{
    return call->state && call->state->request_sent;
}

void http_client_cancel(struct http_client *c, struct http_call *call)
{
    struct http_call_state *s = call->state;
    if (!s)
        return;
    ASSERT(s->client == c);
    call->state = NULL;
    state_unlink(s);

    /* libcurl does not allow removing a handle from inside a callback. */
    if (c->in_curl && s->stage == CALL_RUNNING) {
        s->call = NULL;
        s->stage = CALL_ZOMBIE;
        loop_timer_stop(c->loop, &s->deadline);
        LIST_INSERT_HEAD(&c->zombies, s, link);
        return;
    }
    state_free(s);
}

void http_client_free(struct http_client *c)
{
    if (!c)
        return;
    for (struct http_call_state *s; (s = LIST_FIRST(&c->calls)) != NULL;) {
        err_set(&s->err, ERR_CANCELLED, "context canceled");
        token_remove_waiter(s);
        if (s->stage == CALL_QUEUED) {
            leave_queue(s);
            s->stage = CALL_FAILED;
        }
        deliver_result(s);
    }

    free_zombies(c);
    tokens_free(c);
    dns_free(c->dns);
    loop_timer_stop(c->loop, &c->start_timer);
    loop_timer_stop(c->loop, &c->window_timer);
    limit_spares(c, 0);
    buf_deinit(&c->key);

    pool_release(c->plain_pool);
    pools_free(c);
    map64_deinit(&c->watches);
    tls_trust_release(c->system_authorities);
    map_deinit(&c->hosts);
    map64_deinit(&c->owners);
    arena_deinit(&c->arena);
    mem_free(c);
}

/* ---- Completion and redirects ---- */

static bool same_or_subdomain(struct str host, struct str of)
{
    return str_eq_nocase(host, of) || (host.n > of.n && host.p[host.n - of.n - 1] == '.' &&
                                       str_find_byte(host, ':') == STR_NPOS &&
                                       str_eq_nocase(str_from(host, host.n - of.n), of));
}

/* Returns the Referer for a redirect. As in Go, it omits credentials and is empty from https to
 * http. */
static struct str referer_of(struct http_call_state *s, const struct http_url *from,
                             const struct http_url *to)
{
    if (str_eq(from->scheme, STR("https")) && str_eq(to->scheme, STR("http")))
        return STR_EMPTY;
    struct http_url u = *from;
    u.has_user = u.has_password = false;
    u.fragment = u.raw_fragment = STR_EMPTY;
    return http_url_text(&s->arena, &u);
}

/* Points the call at a redirect's location. 307 and 308 keep the method and body. Other statuses
 * switch to GET, as browsers and Go do. */
static bool redirect(struct http_call_state *s, long status, struct str location, struct err *err)
{
    struct http_url to, from = s->url;
    if (++s->redirects == REDIRECTS_MAX) {
        s->failed_url = location;
        return err_set(err, ERR_IO, "stopped after %d redirects", REDIRECTS_MAX);
    }

    struct err why;

    /* The location may repeat the secret URL. */
    if (!http_url_parse(&s->arena, location, &to, &why))
        return s->call->secret_url
                   ? err_set(err, ERR_IO, "failed to parse Location header")
                   : err_set(err, ERR_IO, "failed to parse Location header \"%.*s\": %s",
                             STR_ARG(location), why.text);

    http_url_resolve(&s->arena, &from, &to, &to);
    s->url_text = http_url_text(&s->arena, &to);
    bool downgrade = str_eq(from.scheme, STR("https")) && str_eq(to.scheme, STR("http"));
    if (!parse_target(s, s->url_text, err))
        return false;
    s->referer = referer_of(s, &from, &s->url);

    if (downgrade ||
        !same_or_subdomain(http_url_hostname(&s->url), http_url_hostname(&s->first_url)))
        /* Credentials stay withheld even if a later redirect returns to the first host. */
        s->cross_host = true;
    if (status != 307 && status != 308) {
        if (!str_eq(s->method, STR("HEAD")))
            s->method = STR("GET");
        s->body = STR_EMPTY;
    }
    return true;
}

/* Returns whether to retry on a new connection, as Go's Transport does. This applies to a GET that
 * got no valid response on a reused connection, which the server had closed or left extra data on.
 * It also applies to any request that found a 408 there (see on_header()). */
static bool was_stale(struct http_call_state *s, long status)
{
    return call_may_be_stale(s) && s->head_status == 0 && s->err.code == ERR_NONE &&
           (status == 408 || str_eq(s->method, STR("GET")));
}

/* Retries, redirects or finishes a call whose transfer has ended. */
static void complete_transfer(struct http_call_state *s, CURLcode code)
{
    long status = 0;
    if (s->stage == CALL_ZOMBIE)
        return; /* free_zombies() frees it. */
    ASSERT(s->stage == CALL_RUNNING);
    if (s->needs_dial) {
        start_dial(s);
        return;
    }

    curl_easy_getinfo(s->easy, CURLINFO_RESPONSE_CODE, &status);
    host_set_put(&s->client->healthy_hosts, s->host->hash, status != 0);

    /* Go accepts larger headers than libcurl does, so the status is kept. */
    if (call_has_oversized_headers(s, code) && status >= 200)
        s->head_status = status;

    /* The body callback aborted the transfer at the size limit. */
    bool size_limit_hit = code == CURLE_WRITE_ERROR && s->truncated;

    bool resumption_failed =
        code == CURLE_SSL_CONNECT_ERROR && tls_handshake_abandon_resumption(s->handshake);
    if (resumption_failed || (code != CURLE_OK && was_stale(s, status))) {
        call_teardown(s);
        s->retried = true;
        start_transfer(s);
        return;
    }

    bool moved = status == 301 || status == 302 || status == 303 || status == 307 || status == 308;
    bool follow = !s->call->config || s->call->config->follow_redirects;
    struct str location = call_response_header(s, STR("Location"));
    if ((code == CURLE_OK || size_limit_hit) && moved && follow && location.n) {
        call_teardown(s);
        s->head_status = 0;
        if (redirect(s, status, location, &s->err))
            start_transfer(s);
        else
            fail_later(s);
        return;
    }

    if (size_limit_hit && s->call->fail_if_truncated)
        err_set(&s->err, ERR_LIMIT, "body size limit exceeded");
    else if (code != CURLE_OK && !size_limit_hit && s->err.code == ERR_NONE)
        call_explain(s, code, &s->err);
    /* libcurl treats truncated headers as a response without a body. */
    else if (code == CURLE_OK && status != 0 && s->head_status == 0)
        err_set(&s->err, ERR_IO, "net/http: HTTP/1.x transport connection broken: unexpected EOF");
    deliver_result(s);
}
