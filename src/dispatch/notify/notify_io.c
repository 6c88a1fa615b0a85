/* Runs notification attempts. An attempt calls its integration's step() and performs the resulting
 * requests until step() returns a final outcome. All its memory is in one arena.
 *
 *   begin -> read files -> step() -> SEND_REQUEST -> call -> step(response) -> ... -> DONE | RETRY | FAIL
 *   cancellation or deadline -> RETRY, with "context canceled" or the error of the call
 *
 * Each integration has a queue. An attempt begins only when fewer than READY_MAX attempts of its
 * integration are rendered and waiting for a connection slot, so a burst of ten thousand groups is
 * rendered gradually. An attempt that has a slot no longer counts, so a slow response does not
 * block the queue. The HTTP client reserves slots for each integration. Email has a shared budget of
 * slots; without one, a delivery still starts but keeps counting towards READY_MAX.
 *
 * Route labels are rendered once per attempt, before the first step. Renderers are cached per
 * template set, so that templates are compiled once; the least recently used renderer is evicted.
 *
 * An attempt makes at most STEPS_MAX requests. Its memory is bounded by the size of the
 * notification, SEND_TEXT_BYTES_MAX of rendered text, and the limit for each response. */
#include "dispatch/notify/notify_io.h"

#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/stopwatch.h"
#include "base/url/url.h"
#include "dispatch/notify/render_data.h"
#include "dispatch/notify/send.h"
#include "dispatch/notify/test_report.h"
#include "io/http/retry_after.h"
#include "io/http/secret_fragments.h"
#include "io/http_client/http_client.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"
#include "io/os/fd_limit.h"
#include "io/os/file_set.h"
#include "io/smtp_client/smtp_client.h"

#define READY_MAX     32 /* Per integration; as many as the client starts per loop iteration. */
#define STEPS_MAX     64
#define RENDERERS_MAX 8

/* Minimum time to wait for the response to a request that is sent just before the deadline. Without
 * the response, the next flush would send a duplicate. */
#define RESPONSE_GRACE_MS 1000

#define TEST_TIMEOUT_MS 10000

static struct metric_vec *template_errors;
METRIC_GLOBAL(COUNTER, template_errors, "tocsin_notification_template_errors_total",
              "Number of notification attempts in which a template failed to render.",
              .vec_labels = "integration");

/* State of an attempt that has begun, allocated in its arena. */
struct attempt_state {
    struct send_attempt at;
    struct file_set *files; /* Set while the attempt waits for its files. */
    struct send_request request;
    struct http_call http;
    struct smtp_call smtp;
    uint32_t requests;
    bool own_timeout; /* The request's timeout_ms ends before the deadline. */
    bool in_call;
    bool has_smtp_slot;
    bool withdrawn; /* No further request may follow the one that was sent. */
};

/* An attempt, from the time it is queued until its result is reported. */
struct active_attempt {
    struct notify_io *io;
    struct notify_attempt a;
    struct arena arena;
    struct stopwatch watch;
    struct attempt_state *work; /* NULL while the attempt is queued. */
    struct test_report *report; /* Set only for a test notification. */

    /* The queue that counts this attempt; NULL once its first request has a slot. */
    struct attempt_queue *queue;
    struct active_attempt *prev, *next; /* Links in the queue. */
};

/* The attempts of one integration in FIFO order. The queue is freed when it becomes empty. */
struct attempt_queue {
    uint64_t key;
    struct active_attempt *head, *last;
    uint32_t ready; /* Attempts that have begun and wait for their first connection slot. */

    /* advance_queue() is running. */
    bool advancing;
};

struct cached_renderer {
    const struct template_set *set;
    struct template_renderer *renderer;
    uint64_t used;
};

#define SPARES_MAX READY_MAX

struct notify_io {
    struct loop *loop;
    struct notify_io_options o;
    struct http_client *http;
    struct dns *dns;
    struct smtp_client *smtp;
    uint64_t smtp_slots_free;
    struct map64 running; /* Indexed by attempt ID. */
    struct map64 queues;  /* Indexed by the address of the integration's configuration. */
    size_t queued_count;  /* Total length of all queues. */

    /* Free list of attempts, which keep the first block of their arena. */
    struct active_attempt *spares;
    size_t spares_count;
    struct cached_renderer renderers[RENDERERS_MAX];
    uint64_t clock;
    struct send_cache *cache;
    uint64_t tests_count;
};

static void step_attempt(struct active_attempt *r, const struct send_response *res);
static void leave_queue(struct active_attempt *r);

/* Returns the cached renderer for env's templates, replacing the least recently used one on a miss.
 */
static struct template_renderer *renderer_for(struct notify_io *io, const struct receiver_env *env)
{
    struct cached_renderer *oldest = &io->renderers[0];
    for (size_t i = 0; i < RENDERERS_MAX; i++) {
        struct cached_renderer *c = &io->renderers[i];
        if (c->renderer && c->set == env->templates) {
            c->used = ++io->clock;
            return c->renderer;
        }
        if (c->used < oldest->used)
            oldest = c;
    }

    if (oldest->renderer)
        template_renderer_free(oldest->renderer);
    *oldest = (struct cached_renderer){ env->templates, template_renderer_new(env->templates),
                                        ++io->clock };
    return oldest->renderer;
}

static struct active_attempt *attempt_new(struct notify_io *io, const struct notify_attempt *a)
{
    struct active_attempt *r = io->spares;
    if (r) {
        io->spares = r->next;
        io->spares_count--;
        r->next = NULL;
    } else {
        r = MEM_NEW(struct active_attempt);
        arena_init(&r->arena, ARENA_NO_LIMIT);
    }

    r->io = io;
    r->a = *a;
    r->watch = stopwatch_start();
    return r;
}

static void attempt_free(struct active_attempt *r)
{
    struct notify_io *io = r->io;
    if (io->spares_count == SPARES_MAX) {
        arena_deinit(&r->arena);
        mem_free(r);
        return;
    }

    arena_reset(&r->arena);
    struct arena arena = r->arena;
    *r = (struct active_attempt){ .arena = arena, .next = io->spares };
    io->spares = r;
    io->spares_count++;
}

static void route_label_failed(void *arg, struct str name, const struct err *err)
{
    struct active_attempt *r = arg;
    send_record_template_error(&r->work->at,
                               arena_printf(&r->arena, "route label %.*s", STR_ARG(name)), err);
}

static struct counter *template_errors_of(const char *integration)
{
    const struct str label = str_c(integration);
    return metric_vec_counter(template_errors, &label);
}

/* Logs and counts the attempt's template error, if it had one. Returns `error`, the error text of the result, with the template error
 * added; the history and `alert why` show that text.
 *
 * Most integrations fail the attempt on a template error, but some send what they could render, as Alertmanager does. */
static struct str report_template_error(struct active_attempt *r, struct str error)
{
    if (!r->work || r->work->at.template_error.n == 0)
        return error;

    struct str cause = r->work->at.template_error, field = r->work->at.template_error_field;
    struct str text =
        arena_printf(&r->arena, "%.*s%s%.*s", STR_ARG(field), field.n ? ": " : "", STR_ARG(cause));
    const struct notify_integration *integration = r->a.integration;
    counter_add_shared(template_errors_of(integration->name), 1);
    log_error("Failed to render notification template", LOG_STR("receiver", r->a.n->receiver),
              LOG_STR("integration",
                      arena_printf(&r->arena, "%s[%u]", integration->name, integration->idx)),
              LOG_STR("aggrGroup", r->a.n->group_key), LOG_STR("err", text));

    if (error.n == 0)
        return arena_printf(&r->arena, "with a template error: %.*s", STR_ARG(text));
    if (str_contains(error, cause))
        return error;
    return arena_printf(&r->arena, "%.*s; the notification had a template error: %.*s",
                        STR_ARG(error), STR_ARG(text));
}

static void report_result(struct active_attempt *r, enum send_outcome outcome,
                          const struct send_error *why, double seconds)
{
    struct notify_result result = {
        .attempt = r->a.id,
        .outcome = outcome,
        .reason = why->reason,
        .retry_after_ms = why->retry_after_ms,
        .error = report_template_error(r, outcome == SEND_DONE ? STR_EMPTY : err_text(&why->err)),
        .data = r->work ? r->work->at.data : NULL,
        .data_count = r->work ? r->work->at.data_count : 0,
        .seconds = seconds,
        .requests = r->work ? r->work->requests : 0,
    };
    r->io->o.result(r->io->o.arg, &result);
}

/* Reports the result of an attempt, releases its references and frees r. */
static void finish_attempt(struct active_attempt *r, enum send_outcome outcome,
                           const struct send_error *why)
{
    struct notify_io *io = r->io;
    const double seconds = stopwatch_seconds(r->watch);
    if (r->work && r->work->has_smtp_slot)
        io->smtp_slots_free++;
    (void)map64_remove(&io->running, r->a.id);
    leave_queue(r);
    if (r->report)
        test_report_end(r->report, r->work ? &r->work->at : NULL, outcome, &why->err);
    else
        report_result(r, outcome, why, seconds);
    notification_release(r->a.n);
    notify_receivers_release(r->a.receivers);
    attempt_free(r);
}

static void finish_cancelled(struct active_attempt *r)
{
    struct send_error why = { .reason = SEND_REASON_CANCELED };
    err_set(&why.err, ERR_CANCELLED, "context canceled");
    finish_attempt(r, SEND_RETRY, &why);
}

/* ---- one request ---- */

static void http_done(void *arg, const struct http_result *res)
{
    struct active_attempt *r = arg;
    struct send_response *out = ARENA_NEW(&r->arena, struct send_response);
    r->work->in_call = false;
    *out = (struct send_response){ .arrived = res->arrived && res->err.code == ERR_NONE,
                                   .status = res->status,
                                   .err = res->err,
                                   .timed_out = res->timed_out && r->work->own_timeout };
    if (res->head_status / 100 == 2 && !r->work->at.type->reads_success)
        *out = (struct send_response){ .arrived = true, .status = res->head_status };
    if (res->body_truncated && res->status / 100 == 2 && r->work->at.type->reads_success)
        out->arrived = err_set(&out->err, ERR_LIMIT, "the response exceeds the limit of %d bytes",
                               SEND_PARSED_RESPONSE_BYTES_MAX);

    for (size_t i = 0; i < res->credentials_count; i++)
        test_report_secret(r->report, res->credentials[i]);

    out->body = arena_str(&r->arena, res->body);
    struct http_header *headers = arena_alloc_array(&r->arena, res->headers_count, sizeof *headers);
    for (size_t i = 0; i < res->headers_count; i++)
        headers[i] = (struct http_header){ arena_str(&r->arena, res->headers[i].name),
                                           arena_str(&r->arena, res->headers[i].value) };
    out->headers = headers;
    out->headers_count = res->headers_count;

    step_attempt(r, out);
}

static void smtp_done(void *arg, const struct smtp_result *res)
{
    struct active_attempt *r = arg;
    struct send_response *out = ARENA_NEW(&r->arena, struct send_response);
    r->work->in_call = false;
    *out = (struct send_response){ .arrived = res->delivered,
                                   .smtp_retry = res->retry,
                                   .err = res->err };
    step_attempt(r, out);
}

/* Returns the milliseconds until the deadline, at least 1, or 0 if there is no deadline. */
static int64_t time_left_ms(struct active_attempt *r)
{
    int64_t left = r->a.deadline.ms == INT64_MAX ? 0 : r->a.deadline.ms - clock_mono().ms;
    return r->a.deadline.ms == INT64_MAX ? 0 : left > 0 ? left : 1;
}

/* Called when a request gets a connection slot, which lets the next queued attempt begin. */
static void on_request_started(void *arg)
{
    leave_queue(arg);
}

/* Returns a number other than 0 that identifies the attempt's integration, also across reloads. */
static uint64_t owner_of(const struct active_attempt *r)
{
    const struct notify_integration *integration = r->a.integration;
    return str_hash(r->a.n->receiver, str_hash(str_c(integration->name), integration->idx)) | 1;
}

/* Starts the HTTP or SMTP request that step() has produced. */
static void start_request(struct active_attempt *r)
{
    struct attempt_state *w = r->work;
    const struct send_request *q = &w->request;
    int64_t left = time_left_ms(r);
    w->requests++;
    w->in_call = true;

    if (q->smtp) {
        w->smtp =
            (struct smtp_call){ .job = q->smtp, .timeout_ms = left, .done = smtp_done, .arg = r };
        smtp_client_send(r->io->smtp, &w->smtp);
        if (!w->has_smtp_slot && r->io->smtp_slots_free > 0) {
            r->io->smtp_slots_free--;
            w->has_smtp_slot = true;
            leave_queue(r);
        }
        return;
    }

    w->own_timeout = q->timeout_ms > 0 && (left == 0 || q->timeout_ms < left);
    w->http = (struct http_call){ .method = q->method,
                                  .url = q->url,
                                  .headers = q->headers,
                                  .headers_count = q->headers_count,
                                  .body = q->body,
                                  .config = q->http,
                                  .owner = owner_of(r),
                                  .timeout_ms = w->own_timeout ? q->timeout_ms : left,
                                  .response_grace_ms = w->own_timeout ? 0 : RESPONSE_GRACE_MS,
                                  .response_bytes_max = w->at.type->reads_success
                                                            ? SEND_PARSED_RESPONSE_BYTES_MAX
                                                            : SEND_RESPONSE_BYTES_MAX,
                                  .secret_url = q->secret_url,
                                  .lists_credentials = r->report != NULL,
                                  .secrets = { q->secrets[0], q->secrets[1] },
                                  .started = on_request_started,
                                  .done = http_done,
                                  .arg = r };
    http_client_send(r->io->http, &w->http);
}

/* Masks the parts of a request's secrets in an error that quotes the response. The HTTP client cannot
 * do that for every status, because the integration must still be able to parse the body. */
static void mask_request_secrets(struct arena *arena, const struct send_request *request,
                                 struct err *err)
{
    struct map64 fragments = { 0 };
    struct http_url url;
    if (request->secret_url && http_url_parse(arena, request->url, &url, &(struct err){ 0 })) {
        secret_fragments_add(&fragments, url.path);
        secret_fragments_add(&fragments, url.raw_query);
    }
    for (size_t i = 0; i < ARRAY_LEN(request->secrets); i++)
        secret_fragments_add(&fragments, request->secrets[i]);
    secret_fragments_mask(&fragments, err->text, err_text(err).n);
    map64_deinit(&fragments);
}

/* Calls step() with the last response, if any, then starts the next request or finishes the
 * attempt. */
static void step_attempt(struct active_attempt *r, const struct send_response *res)
{
    struct send_error why = { .reason = SEND_REASON_OTHER };
    struct attempt_state *w = r->work;
    w->at.now = clock_wall();
    const struct send_request answered = w->request;
    w->request = (struct send_request){ 0 };
    if (r->report && res)
        test_report_response(r->report, res);
    enum send_outcome outcome = w->at.type->step(&w->at, res, &w->request, &why);
    if (res && res->status && why.err.code != ERR_NONE && !r->report)
        mask_request_secrets(&r->arena, &answered, &why.err);

    if (r->report && outcome == SEND_REQUEST) {
        if (!test_report_request(r->report, &w->request, &why.err))
            outcome = SEND_FAIL;
        else if (r->report->preview)
            outcome = SEND_DONE;
    }

    if (outcome == SEND_REQUEST && w->withdrawn) {
        finish_cancelled(r);
        return;
    }

    if (outcome == SEND_REQUEST && w->requests < STEPS_MAX) {
        start_request(r);
        return;
    }

    if (outcome == SEND_REQUEST) {
        err_set(&why.err, ERR_LIMIT, "more than %d requests in one attempt", STEPS_MAX);
        outcome = SEND_FAIL;
    }

    /* A rate limit is temporary for every integration. */
    if (outcome != SEND_DONE && res && res->status == 429) {
        outcome = SEND_RETRY;
        why.reason = SEND_REASON_RATE_LIMITED;
        if (why.retry_after_ms == 0)
            why.retry_after_ms = http_retry_after_ms(
                http_header_get(res->headers, res->headers_count, STR("Retry-After")),
                wire_time_to_ms(w->at.now));
    }
    finish_attempt(r, outcome, &why);
}

/* ---- attempts ---- */

static void run_first_step(struct active_attempt *r)
{
    struct send_attempt *at = &r->work->at;
    at->renderer = renderer_for(r->io, at->env);
    at->route_labels = at->n->route_labels.n
                           ? render_route_labels(at->renderer, &r->arena, at->n, at->env->zone,
                                                 route_label_failed, r)
                           : (struct labels){ 0 };
    if (r->report)
        test_report_begin(r->report, at);
    step_attempt(r, NULL);
}

/* Passes the files to the integration, which reports their errors. A file that hangs may recover,
 * so it makes the attempt fail with a retry instead. */
static void on_files_read(void *arg)
{
    struct active_attempt *r = arg;
    struct attempt_state *w = r->work;
    struct send_error timeout = { .reason = SEND_REASON_OTHER };

    for (struct send_file *f = w->at.files; f < w->at.files + w->at.files_count; f++) {
        struct err err = { 0 };
        if (file_set_get(w->files, f->path, &f->text, &err))
            f->text = arena_str(&r->arena, f->text);
        else if (err.code == ERR_TIMEOUT)
            timeout.err = err;
        else
            f->err = memcpy(ARENA_NEW(&r->arena, struct err), &err, sizeof err);
    }
    file_set_free(w->files);
    w->files = NULL;

    if (timeout.err.code == ERR_NONE)
        run_first_step(r);
    else
        finish_attempt(r, SEND_RETRY, &timeout);
}

static void begin_attempt(struct active_attempt *r)
{
    struct notify_io *io = r->io;
    const struct notify_attempt *a = &r->a;
    struct attempt_state *w = ARENA_NEW(&r->arena, struct attempt_state);
    r->work = w;
    r->watch = stopwatch_start();

    w->at = (struct send_attempt){ .env = io->o.env(a->receivers),
                                   .type = a->integration->type,
                                   .config = a->integration->config,
                                   .n = a->n,
                                   .cache = io->cache,
                                   .arena = &r->arena };

    w->at.data_count = a->n->data_count;
    w->at.data = arena_alloc_array(&r->arena, a->n->data_count, sizeof *w->at.data);
    if (a->n->data_count)
        memcpy(w->at.data, a->n->data, a->n->data_count * sizeof *w->at.data);

    struct file_source sources[SEND_FILES_MAX];
    send_list_files(&w->at);
    for (size_t i = 0; i < w->at.files_count; i++)
        sources[i] = (struct file_source){ .path = w->at.files[i].path };
    w->files = file_set_read(io->loop, sources, w->at.files_count, on_files_read, r);
    if (!w->files)
        run_first_step(r);
}

/* ---- queues ---- */

static void unlink_waiting(struct attempt_queue *l, struct active_attempt *r)
{
    struct notify_io *io = r->io;
    http_client_held_back(io->http, --io->queued_count);
    *(r->prev ? &r->prev->next : &l->head) = r->next;
    *(r->next ? &r->next->prev : &l->last) = r->prev;
    r->prev = r->next = NULL;
}

/* Begins queued attempts while there is room, and frees the queue if it is empty. An attempt may
 * finish inside begin_attempt() and re-enter this function; `advancing` prevents the recursion. */
static void advance_queue(struct notify_io *io, struct attempt_queue *l)
{
    if (l->advancing)
        return;
    l->advancing = true;

    while (l->head && l->ready < READY_MAX) {
        struct active_attempt *r = l->head;
        unlink_waiting(l, r);
        l->ready++;
        begin_attempt(r);
    }

    l->advancing = false;
    if (l->ready == 0) {
        (void)map64_remove(&io->queues, l->key);
        mem_free(l);
    }
}

static void leave_queue(struct active_attempt *r)
{
    struct attempt_queue *l = r->queue;
    if (!l)
        return;

    r->queue = NULL;
    if (!r->work) {
        unlink_waiting(l, r);
    } else {
        ASSERT(l->ready > 0);
        l->ready--;
    }
    advance_queue(r->io, l);
}

static void join_queue(struct active_attempt *r)
{
    struct notify_io *io = r->io;
    uint64_t key = (uint64_t)(uintptr_t)r->a.integration->config;
    struct attempt_queue *l = map64_get(&io->queues, key);
    if (!l) {
        l = MEM_NEW(struct attempt_queue);
        l->key = key;
        (void)map64_put(&io->queues, key, l);
    }

    r->queue = l;
    r->prev = l->last;
    *(l->last ? &l->last->next : &l->head) = r;
    l->last = r;
    http_client_held_back(io->http, ++io->queued_count);
    advance_queue(io, l);
}

void notify_io_attempt(struct notify_io *io, const struct notify_attempt *a)
{
    struct active_attempt *r = attempt_new(io, a);
    void *old = map64_put(&io->running, a->id, r);
    ASSERT(!old); /* Attempt IDs are unique. */
    join_queue(r);
}

void notify_io_test(struct notify_io *io, const struct notify_attempt *a,
                    struct test_report *report)
{
    struct active_attempt *r = attempt_new(io, a);
    r->report = report;
    r->a.id = UINT64_MAX - ++io->tests_count; /* The pipeline counts its IDs upward. */
    r->a.deadline = mono_add(clock_mono(), TEST_TIMEOUT_MS);
    (void)map64_put(&io->running, r->a.id, r);
    join_queue(r);
}

void notify_io_cancel(struct notify_io *io, uint64_t attempt)
{
    struct active_attempt *r = map64_get(&io->running, attempt);
    if (!r || (r->work && !r->work->in_call && !r->work->files))
        return;

    if (r->work && r->work->files)
        file_set_free(r->work->files);
    else if (r->work && r->work->request.smtp)
        smtp_client_cancel(io->smtp, &r->work->smtp);
    else if (r->work)
        http_client_cancel(io->http, &r->work->http);
    finish_cancelled(r);
}

void notify_io_withdraw(struct notify_io *io, uint64_t attempt)
{
    struct active_attempt *r = map64_get(&io->running, attempt);
    if (r && r->work && http_call_was_sent(&r->work->http))
        r->work->withdrawn = true;
    else
        notify_io_cancel(io, attempt);
}

struct http_client *notify_io_client(struct notify_io *io)
{
    return io->http;
}

struct notify_io *notify_io_new(struct loop *l, const struct notify_io_options *options)
{
    struct notify_io *io = MEM_NEW(struct notify_io);
    io->loop = l;
    io->o = *options;
    io->http = http_client_new(l, &(struct http_client_options){ .user_agent = options->user_agent,
                                                                 .dns_pool = DNS_POOL_ALERTING });
    io->dns = dns_new(l, DNS_POOL_ALERTING);
    io->smtp = smtp_client_new(l, io->dns);
    io->smtp_slots_free = fd_limit_get() / 8; /* HTTP may use half of the descriptors. */
    io->cache = send_cache_new();
    for (size_t i = 0; i < RECEIVER_KINDS;
         i++) /* Series that start at zero let increase() see the first error. */
        (void)template_errors_of(receiver_types[i]->name);
    return io;
}

void notify_io_free(struct notify_io *io)
{
    size_t cursor = 0;
    struct active_attempt *r;
    while ((r = map64_next(&io->running, &cursor)) != NULL) {
        notify_io_cancel(io, r->a.id);
        cursor = 0;
    }

    while ((r = io->spares) != NULL) {
        io->spares = r->next;
        arena_deinit(&r->arena);
        mem_free(r);
    }

    smtp_client_free(io->smtp);
    dns_free(io->dns);
    http_client_free(io->http);
    for (size_t i = 0; i < RENDERERS_MAX; i++)
        if (io->renderers[i].renderer)
            template_renderer_free(io->renderers[i].renderer);
    send_cache_free(io->cache);
    map64_deinit(&io->running);
    map64_deinit(&io->queues);
    mem_free(io);
}
