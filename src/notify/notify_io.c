/* Runs notification attempts. An attempt calls its integration's step() and performs the resulting
 * requests until step() returns a final outcome. All its memory is in one arena.
 *
 *   begin -> read files -> step() -> call -> step(response) -> ... -> DONE | RETRY | FAIL
 *   cancellation or deadline -> RETRY, with "context canceled" or the error of the call
 *
 * The HTTP client reserves connection slots for each integration. An email is rendered, and
 * reported as started, when it gets an SMTP session.
 *
 * An attempt can start its integration again with another message, and makes each change once:
 *
 *  - A rejected actionable message is followed by the one in Alertmanager's style.
 *  - A message with an enum content_fault is followed by a substitute (substitute.h).
 *  - A substitute that cannot be rendered or is rejected is followed by the message that it
 *    replaced, if that has not been tried. A substitute thus never costs a notification.
 *
 * Route labels are rendered once per attempt, before the first step. Renderers are cached per
 * template set, so that templates are compiled once; the least recently used renderer is evicted.
 *
 * An attempt makes at most STEPS_MAX requests. Its memory is bounded by the size of the
 * notification, SEND_TEXT_BYTES_MAX of rendered text, and the limit for each response. */
#include "notify/notify_io.h"

#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/minmax.h"
#include "base/stopwatch.h"
#include "base/url/url.h"
#include "io/http/retry_after.h"
#include "io/http/secret_fragments.h"
#include "io/http_client/http_client.h"
#include "io/http_client/http_client_token.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"
#include "io/os/file_set.h"
#include "io/smtp_client/smtp_client.h"
#include "notify/ack_link.h"
#include "notify/public_error.h"
#include "notify/render/render_data.h"
#include "notify/send.h"
#include "notify/substitute.h"
#include "notify/test_report.h"

#include <stdio.h>
#include <time.h>

#define STEPS_MAX     64
#define RENDERERS_MAX 8

/* Minimum time to wait for the response to a request that is sent just before the deadline. Without
 * the response, the next flush would send a duplicate. */
#define RESPONSE_GRACE_MS 1000

/* The longest wait of a request for its turn under max_requests_per_minute. After a peer timeout,
 * which is 15 seconds by default, its attempt would count as stalled, and a peer would send too. */
#define TURN_WAIT_MS_MAX 8000

static struct metric_vec *template_errors;
METRIC_GLOBAL(COUNTER, template_errors, "tocsin_notification_template_errors_total",
              "Number of notification attempts in which a template failed to render.",
              .vec_labels = "integration");

static struct counter style_rejections;
METRIC_GLOBAL(COUNTER, style_rejections, "tocsin_notification_style_rejections_total",
              "Number of notifications that failed in the actionable style and were then delivered "
              "in Alertmanager's.");

static struct metric_vec *substitutes;
METRIC_GLOBAL(COUNTER, substitutes, "tocsin_notification_substitutes_total",
              "Number of substitutes that were delivered because the configured message could not "
              "be rendered, was too large or was rejected.",
              .vec_labels = "integration");

enum message_choice { CHOICE_CONFIGURED, CHOICE_SUBSTITUTE };

/* The state of an attempt, allocated in its arena. */
struct attempt_state {
    struct send_attempt send;
    struct file_set *files; /* Set while the attempt waits for its files. */
    struct send_request request;
    struct http_call http;
    struct smtp_call smtp;
    struct smtp_job smtp_job; /* The job of the request, with render_email() as its callback. */
    int64_t step_began_us;    /* On the CPU clock of the thread. */
    uint32_t requests;
    uint64_t ticket;           /* See struct request_turn. */
    struct loop_timer turn;    /* Starts a request that waits for its turn. */
    bool uses_request_timeout; /* The request's timeout_ms ends before the deadline. */
    bool in_call;              /* A request waits for its turn or its response. */
    bool may_have_arrived;     /* A request was sent, and the receiver has not refused it. */
    bool is_ambiguous;         /* See struct notify_result. */
    bool withdrawn;            /* No further request may follow the one that was sent. */
    struct str style_error; /* Why the actionable message failed, if the default one replaced it. */
    struct str logged_fault;    /* send.fault_error for the log, if that lacks a quotation. */
    struct str token_quotation; /* It belongs to the error of the last request. */
    bool skipped_request;       /* The substitute took the place of a request that was ready. */
    struct str rejected_recipients, rejection; /* See struct smtp_result. */
    const char *redirect_warning;              /* About the last HTTP request, or NULL. */
    enum recipient_fault recipient_fault;      /* That of the last SMTP session. */
    struct smtp_job rendered_job;              /* The job of that session, with its recipients. */
};

/* An attempt, until its result is reported. */
struct active_attempt {
    struct notify_io *io;
    struct notify_attempt spec;
    struct arena arena;
    struct stopwatch watch;
    struct attempt_state *state;
    struct test_report *report;                             /* Set only for a test notification. */
    void (*handle_request)(struct active_attempt *attempt); /* Takes each request of step(). */
    struct active_attempt *next_spare;
};

struct cached_renderer {
    const struct template_set *set;
    struct template_renderer *renderer;
    uint64_t used;
};

#define SPARES_MAX 32

struct notify_io {
    struct loop *loop;
    struct notify_io_options options;
    struct http_client *http;
    struct dns *dns;
    struct smtp_client *smtp;
    struct map64 running; /* Indexed by attempt ID. */

    /* Free list of attempts, which keep the first block of their arena. */
    struct active_attempt *spares;
    size_t spares_count;
    struct cached_renderer renderers[RENDERERS_MAX];
    uint64_t clock; /* Counts the uses of renderers, to find the least recently used one. */
    struct send_cache *cache;
    struct request_rates rates;
};

static void step_attempt(struct active_attempt *attempt, const struct send_response *response);

/* Returns the cached renderer for env's templates, replacing the least recently used one on a miss.
 */
static struct template_renderer *renderer_for(struct notify_io *io, const struct receiver_env *env)
{
    struct cached_renderer *oldest = &io->renderers[0];
    for (size_t i = 0; i < RENDERERS_MAX; i++) {
        struct cached_renderer *cached = &io->renderers[i];
        if (cached->renderer && cached->set == env->templates) {
            cached->used = ++io->clock;
            return cached->renderer;
        }
        if (cached->used < oldest->used)
            oldest = cached;
    }

    if (oldest->renderer)
        template_renderer_free(oldest->renderer);
    *oldest = (struct cached_renderer){ env->templates, template_renderer_new(env->templates),
                                        ++io->clock };
    return oldest->renderer;
}

static struct active_attempt *attempt_new(struct notify_io *io, const struct notify_attempt *spec)
{
    struct active_attempt *attempt = io->spares;
    if (attempt) {
        io->spares = attempt->next_spare;
        io->spares_count--;
        attempt->next_spare = NULL;
    } else {
        attempt = MEM_NEW(struct active_attempt);
        arena_init(&attempt->arena, ARENA_NO_LIMIT);
    }

    attempt->io = io;
    attempt->spec = *spec;
    attempt->watch = stopwatch_start();
    return attempt;
}

static void attempt_free(struct active_attempt *attempt)
{
    struct notify_io *io = attempt->io;
    if (io->spares_count == SPARES_MAX) {
        arena_deinit(&attempt->arena);
        mem_free(attempt);
        return;
    }

    arena_reset(&attempt->arena);
    struct arena arena = attempt->arena;
    *attempt = (struct active_attempt){ .arena = arena, .next_spare = io->spares };
    io->spares = attempt;
    io->spares_count++;
}

static void route_label_failed(void *arg, struct str name, const struct err *err)
{
    struct active_attempt *attempt = arg;
    send_record_template_error(&attempt->state->send,
                               arena_printf(&attempt->arena, "route label %.*s", STR_ARG(name)),
                               err);
}

/* Returns a name such as "slack[0]". */
static struct str integration_name(struct active_attempt *attempt)
{
    const struct notify_integration *integration = attempt->spec.integration;
    return arena_printf(&attempt->arena, "%s[%u]", integration->name, integration->idx);
}

static struct counter *template_errors_of(const char *integration)
{
    const struct str label = str_c(integration);
    return metric_vec_counter(template_errors, &label);
}

/* Appends a separator, unless the texts are empty, an introduction and `more` to the texts. */
static void add_remark(struct arena *arena, struct error_texts *texts, const char *introduction,
                       struct error_texts more)
{
    const char *separator = texts->logged.n > 0 ? "; " : "";
    texts->shown = arena_printf(arena, "%.*s%s%s%.*s", STR_ARG(texts->shown), separator,
                                introduction, STR_ARG(more.shown));
    texts->logged = arena_printf(arena, "%.*s%s%s%.*s", STR_ARG(str_trim(texts->logged)), separator,
                                 introduction, STR_ARG(more.logged));
}

/* Logs and counts the attempt's template error, if it had one, and adds it to the error of the
 * result; the history and `alert why` show that.
 *
 * Most integrations fail the attempt on a template error, but some send what they could render, as
 * Alertmanager does. */
static void report_template_error(struct active_attempt *attempt, struct error_texts *error)
{
    if (attempt->state->send.template_error.n == 0)
        return;

    struct str cause = attempt->state->send.template_error,
               field = attempt->state->send.template_error_field;
    struct str text = arena_printf(&attempt->arena, "%.*s%s%.*s", STR_ARG(field),
                                   field.n ? ": " : "", STR_ARG(cause));
    counter_add_shared(template_errors_of(attempt->spec.integration->name), 1);
    log_error("Failed to render notification template",
              LOG_STR("receiver", attempt->spec.notification->receiver),
              LOG_STR("integration", integration_name(attempt)),
              LOG_STR("aggrGroup", attempt->spec.notification->group_key), LOG_STR("err", text));

    const char *introduction = error->logged.n == 0 ? "with a template error: "
                                                    : "the notification had a template error: ";
    if (!str_contains(error->logged, cause))
        add_remark(&attempt->arena, error, introduction, (struct error_texts){ text, text });
}

static struct counter *substitutes_of(const char *integration)
{
    const struct str label = str_c(integration);
    return metric_vec_counter(substitutes, &label);
}

/* Logs and counts a delivered substitute. Adds the fault of the configured message to `error`,
 * which is empty after a success. */
static void report_substitute(struct active_attempt *attempt, struct error_texts *error)
{
    const struct attempt_state *state = attempt->state;
    const struct error_texts cause = {
        .shown = str_trim(state->send.fault_error),
        .logged =
            str_trim(state->logged_fault.n > 0 ? state->logged_fault : state->send.fault_error),
    };
    if (str_contains(error->logged, cause.logged))
        return;
    if (error->logged.n > 0) {
        add_remark(&attempt->arena, error, "this was a substitute after the error: ", cause);
        return;
    }

    counter_add_shared(substitutes_of(attempt->spec.integration->name), 1);
    log_warn("Sent a substitute because the configured message could not be delivered",
             LOG_STR("receiver", attempt->spec.notification->receiver),
             LOG_STR("integration", integration_name(attempt)),
             LOG_STR("aggrGroup", attempt->spec.notification->group_key),
             LOG_STR("err", cause.logged));
    add_remark(&attempt->arena, error, "as a substitute after the error: ", cause);
}

/* Logs the recipients that did not get a delivered email, and adds them to `error`. */
static void report_rejected_recipients(struct active_attempt *attempt, struct error_texts *error)
{
    const struct attempt_state *state = attempt->state;
    if (state->rejected_recipients.n == 0)
        return;

    log_error("The mail server rejected some recipients of a notification",
              LOG_STR("receiver", attempt->spec.notification->receiver),
              LOG_STR("integration", integration_name(attempt)),
              LOG_STR("recipients", state->rejected_recipients), LOG_STR("err", state->rejection));
    const struct str text =
        arena_printf(&attempt->arena, "%.*s (%.*s)", STR_ARG(state->rejected_recipients),
                     STR_ARG(state->rejection));
    add_remark(&attempt->arena, error, "without the rejected recipients ",
               (struct error_texts){ text, text });
}

/* Logs the redirect of a notification that counts as sent, and adds it to `error`. A retry would
 * duplicate it at the services that redirect to their result. */
static void report_redirect(struct active_attempt *attempt, struct error_texts *error)
{
    const char *warning = attempt->state->redirect_warning;
    if (!warning)
        return;

    log_warn("The receiver redirected a notification. Check its URL",
             LOG_STR("receiver", attempt->spec.notification->receiver),
             LOG_STR("integration", integration_name(attempt)), LOG_CSTR("sent", warning));
    add_remark(&attempt->arena, error, warning, (struct error_texts){ STR_EMPTY, STR_EMPTY });
}

/* Each integration words its own template errors, but all of them are recorded in the attempt. */
static enum err_cause cause_of_failure(const struct send_attempt *send, const struct err *err)
{
    const bool has_template_error =
        send->template_error.n > 0 || send->fault == CONTENT_TEMPLATE_ERROR;
    return err->cause == ERR_CAUSE_NONE && has_template_error ? ERR_CAUSE_TEMPLATE : err->cause;
}

/* Returns notify_result.reached_recipients for an email that was sent without some recipients. */
static struct str list_reached_recipients(struct active_attempt *attempt)
{
    const struct smtp_job *job = &attempt->state->rendered_job;
    struct buf lines = { 0 };
    buf_str(&lines, attempt->spec.recipients.reached);
    for (size_t i = 0; i < job->to_count; i++) {
        if (job->skipped[i])
            continue;
        buf_str(&lines, send_short_hash(&attempt->arena, job->to[i]));
        buf_byte(&lines, '\n');
    }
    return arena_str_take(&attempt->arena, &lines);
}

static void report_result(struct active_attempt *attempt, enum send_outcome outcome,
                          const struct send_error *why, struct error_texts error, double seconds)
{
    if (attempt->state->send.is_substitute) {
        report_substitute(attempt, &error);
    } else if (outcome == SEND_DONE && attempt->state->style_error.n > 0) {
        counter_add_shared(&style_rejections, 1);
        log_warn("Sent the default message because the receiver did not accept the actionable one",
                 LOG_STR("receiver", attempt->spec.notification->receiver),
                 LOG_CSTR("integration", attempt->spec.integration->name),
                 LOG_STR("err", attempt->state->style_error));
    }
    if (outcome == SEND_DONE)
        report_redirect(attempt, &error);
    report_template_error(attempt, &error);
    report_rejected_recipients(attempt, &error);

    struct notify_result result = {
        .attempt = attempt->spec.id,
        .outcome = outcome,
        .reason = why->reason,
        .retry_after_ms = why->retry_after_ms,
        .error = error.shown,
        .logged_error = str_eq(error.logged, error.shown) ? STR_EMPTY : error.logged,
        .cause = cause_of_failure(&attempt->state->send, &why->err),
        .http_status = why->err.http_status,
        .rejected_recipients = attempt->state->rejected_recipients,
        .recipient_fault = attempt->state->recipient_fault,
        .data = attempt->state->send.data,
        .data_count = attempt->state->send.data_count,
        .seconds = seconds,
        .requests = attempt->state->requests,
        .is_unanswered = outcome != SEND_DONE && attempt->state->may_have_arrived,
        .is_ambiguous = outcome != SEND_DONE && attempt->state->is_ambiguous,
    };
    if (outcome == SEND_DONE && result.rejected_recipients.n > 0)
        result.reached_recipients = list_reached_recipients(attempt);
    attempt->io->options.result(attempt->io->options.arg, &result);
}

/* Returns a text without the token of the notification's link, which a service may quote. */
static struct str hide_ack_link(struct active_attempt *attempt, struct str text)
{
    const struct str link = attempt->spec.notification->ack_link;
    if (link.n == 0 || text.n == 0)
        return text;

    struct map64 fragments = { 0 };
    secret_fragments_add(&fragments, str_from(link, link.n - ACK_LINK_TOKEN_BYTES));
    const struct str copy = arena_str(&attempt->arena, text);
    secret_fragments_mask(&fragments, discard_const(copy.p), copy.n);
    map64_deinit(&fragments);
    return copy;
}

/* Removes the values of environment variables and the link from the errors of an attempt. */
static void hide_secrets(struct active_attempt *attempt, struct error_texts *error)
{
    struct attempt_state *state = attempt->state;
    const struct receiver_env *env = state->send.env;
    struct str *const texts[] = { &state->send.template_error,
                                  &state->send.fault_error,
                                  &state->logged_fault,
                                  &state->style_error,
                                  &state->rejected_recipients,
                                  &state->rejection,
                                  &error->shown,
                                  &error->logged };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        if (env && env->hide)
            *texts[i] = env->hide(env->hide_arg, &attempt->arena, *texts[i]);
        *texts[i] = hide_ack_link(attempt, *texts[i]);
    }
}

static struct error_texts texts_of(struct active_attempt *attempt, const struct send_error *why)
{
    return public_error_texts(&attempt->arena, attempt->spec.integration->name, why);
}

/* Tells the limit on requests how the last one has ended. */
static void settle_request(struct active_attempt *attempt, enum request_fate fate)
{
    request_rates_settle(&attempt->io->rates, attempt->state->ticket, fate);
    attempt->state->ticket = 0;
}

/* Reports the result of an attempt, releases its references and frees the attempt. */
static void finish_attempt(struct active_attempt *attempt, enum send_outcome outcome,
                           const struct send_error *why)
{
    struct notify_io *io = attempt->io;
    const double seconds = stopwatch_seconds(attempt->watch);
    (void)map64_remove(&io->running, attempt->spec.id);
    loop_timer_stop(io->loop, &attempt->state->turn);
    const bool may_count = outcome == SEND_DONE || attempt->state->may_have_arrived;
    settle_request(attempt, may_count ? REQUEST_DELIVERED : REQUEST_REFUSED);
    struct send_error shown = *why;
    if (attempt->report && attempt->state->rejected_recipients.n > 0)
        outcome = send_fail(
            &shown, SEND_REASON_OTHER, "sent without the rejected recipients %.*s (%.*s)",
            STR_ARG(attempt->state->rejected_recipients), STR_ARG(attempt->state->rejection));
    struct error_texts error = { STR_EMPTY, STR_EMPTY };
    if (outcome != SEND_DONE)
        error = texts_of(attempt, &shown);
    hide_secrets(attempt, &error);
    if (attempt->report) {
        /* The caller of a test may see the response that has caused a substitute. */
        if (attempt->state->logged_fault.n > 0)
            attempt->state->send.fault_error = attempt->state->logged_fault;
        err_set_text(&shown.err, "%.*s", STR_ARG(error.logged));
        test_report_end(attempt->report, &attempt->state->send, outcome, &shown.err);
    } else {
        report_result(attempt, outcome, &shown, error, seconds);
    }
    notification_release(attempt->spec.notification);
    notify_receivers_release(attempt->spec.receivers);
    attempt_free(attempt);
}

static void finish_cancelled(struct active_attempt *attempt)
{
    struct send_error why = { .reason = SEND_REASON_CANCELED };
    err_set(&why.err, ERR_CANCELLED, "context canceled");
    finish_attempt(attempt, SEND_RETRY, &why);
}

/* ---- the choice of the message ---- */

/* Sets the attempt's receiver data to a copy of `data` without the defect of an earlier message. */
static void inherit_data(struct send_attempt *send, const struct nflog_value *data, size_t count)
{
    send->data = arena_alloc_array(send->arena, count, sizeof *send->data);
    send->data_count = 0;
    for (size_t i = 0; i < count; i++)
        if (!str_eq(data[i].key, STR(SEND_DEFECT_KEY)))
            send->data[send->data_count++] = data[i];
}

/* Resets the integration, so that it renders the chosen message next. The configured one has
 * Alertmanager's style once style_error is set. */
static void choose_message(struct active_attempt *attempt, enum message_choice choice)
{
    struct attempt_state *state = attempt->state;
    struct send_attempt *send = &state->send;
    send->config = attempt->spec.integration->config;
    send->is_substitute = choice == CHOICE_SUBSTITUTE;
    if (send->is_substitute) {
        substitute_begin(send);
        send->may_substitute = false;
    } else {
        send->is_actionable =
            (attempt->spec.receiver->is_actionable || send->notification->origin.is_announcement) &&
            send->type->styled_fields && state->style_error.n == 0;
    }

    /* The integrations of a test share one notification, and a substitute names its cause. */
    const uint64_t style = send->is_substitute ? 2 + (uint64_t)send->fault : send->is_actionable;
    send->delivery_id = notification_delivery_id(send->arena, send->notification,
                                                 notify_io_integration_key(&attempt->spec) + style);

    send->message = NULL;
    send->state = 0;
    send->memory = NULL;
    inherit_data(send, send->data, send->data_count);
}

static bool needs_substitute(const struct attempt_state *state)
{
    return state->send.may_substitute && state->send.fault != CONTENT_OK;
}

/* ---- one request ---- */

/* Returns the milliseconds until the deadline, at least 1, or 0 if there is no deadline. */
static int64_t time_left_ms(struct active_attempt *attempt)
{
    if (attempt->spec.deadline.ms == INT64_MAX)
        return 0;
    return max_i64(attempt->spec.deadline.ms - clock_mono().ms, 1);
}

/* Fails a response that may not be the receiver's, and notes a redirect that is only suspicious. */
static void judge_redirects(struct active_attempt *attempt, const struct http_redirects *redirects,
                            struct send_response *response)
{
    struct attempt_state *state = attempt->state;
    const struct delivery_rules rules = { .is_webhook = state->request.is_webhook };
    if (response->arrived && !delivery_check_redirects(&rules, redirects, &response->err)) {
        response->arrived = false;
        state->is_ambiguous = rules.is_webhook;
        response->is_misdirected = response->status / 100 == 2;

        /* The error status of a login page says nothing about the message. */
        if (!response->is_misdirected)
            response->status = 0;
    }

    state->redirect_warning = redirects->has_moved ? "to a URL that has moved" : NULL;
    if (redirects->body_dropped_by != 0 && !state->request.needs_confirmation) {
        send_data_set(&state->send, STR(SEND_DEFECT_KEY), STR(SEND_DEFECT_REDIRECTED));
        state->redirect_warning = "but redirected without its body";
    }
}

static void http_done(void *arg, const struct http_result *result)
{
    struct active_attempt *attempt = arg;

    /* Status 401 is a permanent error, so a revoked token would cost this notification. */
    struct http_call *call = &attempt->state->http;
    if (result->token_was_stale && !call->follows_stale_token && !attempt->state->withdrawn) {
        call->follows_stale_token = true;
        if (!attempt->state->uses_request_timeout)
            call->timeout_ms = time_left_ms(attempt);
        http_client_send(attempt->io->http, call);
        return;
    }

    struct send_response *response = ARENA_NEW(&attempt->arena, struct send_response);
    attempt->state->in_call = false;
    *response = (struct send_response){ .arrived = result->arrived && result->err.code == ERR_NONE,
                                        .status = result->status,
                                        .err = result->err,
                                        .timed_out = result->timed_out &&
                                                     attempt->state->uses_request_timeout };
    /* A success status suffices even if the body is incomplete, unless the integration parses
     * it. */
    if (result->head_status / 100 == 2 && !attempt->state->send.type->reads_success)
        *response = (struct send_response){ .arrived = true, .status = result->head_status };

    /* A truncated body cannot be parsed, so it counts as no response. err_set() returns false. */
    if (result->body_truncated && result->status / 100 == 2 &&
        attempt->state->send.type->reads_success)
        response->arrived =
            err_set(&response->err, ERR_LIMIT, "the response exceeds the limit of %d bytes",
                    SEND_PARSED_RESPONSE_BYTES_MAX);

    attempt->state->may_have_arrived |= result->was_sent && !response->arrived;
    judge_redirects(attempt, &result->redirects, response);
    attempt->state->token_quotation =
        public_error_cut_token_response(&attempt->arena, &response->err);

    /* Credentials are listed only for a test notification, which has a report. */
    for (size_t i = 0; i < result->credentials_count; i++)
        test_report_secret(attempt->report, result->credentials[i]);

    response->body = arena_str(&attempt->arena, result->body);
    struct http_header *headers =
        arena_alloc_array(&attempt->arena, result->headers_count, sizeof *headers);
    for (size_t i = 0; i < result->headers_count; i++)
        headers[i] = (struct http_header){ arena_str(&attempt->arena, result->headers[i].name),
                                           arena_str(&attempt->arena, result->headers[i].value) };
    response->headers = headers;
    response->headers_count = result->headers_count;

    step_attempt(attempt, response);
}

static enum recipient_fault recipient_fault_of(const struct smtp_result *result)
{
    if (result->has_refusal)
        return RECIPIENTS_REFUSED;
    const bool has_skipped = result->delivered && result->rejected[0];
    return result->all_unknown || has_skipped ? RECIPIENTS_UNKNOWN : RECIPIENTS_OK;
}

static void smtp_done(void *arg, const struct smtp_result *result)
{
    struct active_attempt *attempt = arg;
    struct send_response *response = ARENA_NEW(&attempt->arena, struct send_response);
    attempt->state->in_call = false;
    if (attempt->state->recipient_fault == RECIPIENTS_NONE_LEFT) {
        finish_attempt(attempt, SEND_DONE, &(struct send_error){ .reason = SEND_REASON_OTHER });
        return;
    }

    if (result->is_token_rejected)
        http_client_reject_token(attempt->io->http, attempt->state->smtp_job.auth_token);
    attempt->state->may_have_arrived |= result->is_unanswered;
    attempt->state->recipient_fault = recipient_fault_of(result);
    if (result->delivered) {
        attempt->state->rejected_recipients = arena_str(&attempt->arena, str_c(result->rejected));
        attempt->state->rejection = arena_str(&attempt->arena, str_c(result->rejection));
    }
    *response = (struct send_response){ .arrived = result->delivered,
                                        .smtp_retry = result->retry,
                                        .smtp_content = result->has_content,
                                        .smtp_too_large = result->is_too_large,
                                        .err = result->err };
    if (result->err.cause != ERR_CAUSE_AUTHENTICATION)
        attempt->state->token_quotation = STR_EMPTY;
    step_attempt(attempt, response);
}

/* Called when a request gets a connection slot. */
static void on_request_started(void *arg)
{
    const struct active_attempt *attempt = arg;
    const struct notify_io_options *options = &attempt->io->options;
    if (options->started)
        options->started(options->arg, attempt->spec.id);
}

static int64_t clock_thread_cpu_us(void)
{
    struct timespec used = { 0 };
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (int64_t)used.tv_sec * 1000000 + used.tv_nsec / 1000;
}

/* Reports the CPU time since step_began_us. */
static void report_step(struct active_attempt *attempt, struct notify_step step)
{
    const struct notify_io_options *options = &attempt->io->options;
    step.cpu_us = (uint32_t)(clock_thread_cpu_us() - attempt->state->step_began_us);
    attempt->state->step_began_us += step.cpu_us;
    if (options->stepped)
        options->stepped(options->arg, attempt->spec.id, step);
}

/* Applies notify_attempt.recipients to a rendered email. A test reports all refused recipients. */
static void select_recipients(struct active_attempt *attempt, struct smtp_job *job)
{
    const struct notify_recipients *recipients = &attempt->spec.recipients;
    struct map reached = { 0 };
    for (struct str rest = recipients->reached, line; str_split(&rest, '\n', &line);)
        map_put(&reached, line, attempt);

    struct str *to = arena_alloc_array(&attempt->arena, job->to_count, sizeof *to);
    size_t count = 0;
    for (size_t i = 0; i < job->to_count; i++)
        if (recipients->reached.n == 0 ||
            !map_get(&reached, send_short_hash(&attempt->arena, job->to[i])))
            to[count++] = job->to[i];
    map_deinit(&reached);

    /* The SMTP client rejects an email without a recipient before it connects. */
    if (count == 0 && job->to_count > 0)
        attempt->state->recipient_fault = RECIPIENTS_NONE_LEFT;
    job->to = to;
    job->to_count = count;
    job->skips_refused = recipients->skips_refused || attempt->report;
    job->skipped = arena_alloc_array(&attempt->arena, count, sizeof *job->skipped);
    attempt->state->rendered_job = *job;
}

/* Called when an email gets an SMTP session. */
static bool render_email(void *arg, struct smtp_job *job, struct err *err)
{
    struct active_attempt *attempt = arg;
    struct attempt_state *state = attempt->state;
    const struct smtp_job *original = state->request.smtp;
    state->step_began_us = clock_thread_cpu_us();
    state->send.renderer = renderer_for(attempt->io, state->send.env);
    bool ok = original->render(original->render_arg, job, err);
    if (needs_substitute(state)) {
        choose_message(attempt, CHOICE_SUBSTITUTE);
        ok = original->render(original->render_arg, job, err);

        /* Only an address can fail here, and the configured message has the same error. */
        if (!ok)
            choose_message(attempt, CHOICE_CONFIGURED);
    }
    if (ok)
        select_recipients(attempt, job);
    report_step(attempt, (struct notify_step){ 0 });
    on_request_started(attempt);
    return ok;
}

/* Returns the owner of an attempt's HTTP calls, which is never 0. First notifications have their
 * own, and thus do not queue behind the other calls of their integration. */
static uint64_t http_owner(const struct notify_attempt *attempt)
{
    const uint64_t odd_key = notify_io_integration_key(attempt);
    return attempt->notification->reason == NOTIFY_REASON_FIRST ? odd_key + 2 : odd_key;
}

static void send_email(struct active_attempt *attempt)
{
    struct attempt_state *state = attempt->state;
    state->smtp = (struct smtp_call){ .job = &state->smtp_job,
                                      .timeout_ms = time_left_ms(attempt),
                                      .done = smtp_done,
                                      .arg = attempt };
    smtp_client_send(attempt->io->smtp, &state->smtp);
}

/* The email is tried even without a token, because a relay may not ask for one. */
static void on_email_token(void *arg, const struct http_result *result)
{
    struct active_attempt *attempt = arg;
    struct smtp_job *job = &attempt->state->smtp_job;
    if (result->err.code == ERR_NONE) {
        job->auth_token = arena_str(&attempt->arena, result->body);
    } else {
        struct err err = result->err;
        attempt->state->token_quotation = public_error_cut_token_response(&attempt->arena, &err);
        job->auth_token_error = arena_printf(&attempt->arena, "get a token: %s", err.text);
    }

    if (result->timed_out) {
        struct smtp_result failure = { .retry = true };
        err_set_cause(&failure.err, ERR_IO, ERR_CAUSE_TIMEOUT, "XOAUTH2 auth: %.*s",
                      STR_ARG(job->auth_token_error));
        smtp_done(attempt, &failure);
    } else {
        send_email(attempt);
    }
}

static void start_email(struct active_attempt *attempt)
{
    struct attempt_state *state = attempt->state;
    state->smtp_job = *state->request.smtp;
    state->smtp_job.render = render_email;
    state->smtp_job.render_arg = attempt;
    if (!state->smtp_job.token_config) {
        send_email(attempt);
        return;
    }

    /* A rejected token is always replaced. The pauses between attempts limit how often. */
    state->http = (struct http_call){ .config = state->smtp_job.token_config,
                                      .owner = http_owner(&attempt->spec),
                                      .timeout_ms = time_left_ms(attempt),
                                      .follows_stale_token = true,
                                      .done = on_email_token,
                                      .arg = attempt };
    http_client_get_token(attempt->io->http, &state->http);
}

/* Starts the HTTP or SMTP request that step() has produced. */
static void start_request(void *arg)
{
    struct active_attempt *attempt = arg;
    struct attempt_state *state = attempt->state;
    const struct send_request *request = &state->request;
    int64_t left_ms = time_left_ms(attempt);
    state->requests++;
    state->in_call = true;

    if (request->smtp) {
        start_email(attempt);
        return;
    }

    const bool reads_body = state->send.type->reads_success || request->needs_confirmation;
    state->uses_request_timeout =
        request->timeout_ms > 0 && (left_ms == 0 || request->timeout_ms < left_ms);
    state->http = (struct http_call){
        .method = request->method,
        .url = request->url,
        .headers = request->headers,
        .headers_count = request->headers_count,
        .body = request->body,
        .config = request->http,
        .owner = http_owner(&attempt->spec),
        .timeout_ms = state->uses_request_timeout ? request->timeout_ms : left_ms,
        .response_grace_ms = state->uses_request_timeout ? 0 : RESPONSE_GRACE_MS,
        .response_bytes_max = reads_body ? SEND_PARSED_RESPONSE_BYTES_MAX : SEND_RESPONSE_BYTES_MAX,
        .secret_url = request->secret_url,
        .secret_body = request->secret_body,
        .follows_moves = true,
        .lists_credentials = attempt->report != NULL,
        .secrets = { request->secrets[0], request->secrets[1] },
        .started = on_request_started,
        .done = http_done,
        .arg = attempt
    };
    http_client_send(attempt->io->http, &state->http);
}

/* Handles a request of a real notification. */
static void send_next_request(struct active_attempt *attempt)
{
    struct send_error why = { .reason = SEND_REASON_OTHER };
    if (attempt->state->withdrawn) {
        finish_cancelled(attempt);
        return;
    }
    if (attempt->state->requests >= STEPS_MAX) {
        err_set(&why.err, ERR_LIMIT, "more than %d requests in one attempt", STEPS_MAX);
        finish_attempt(attempt, SEND_FAIL, &why);
        return;
    }

    /* The turn must leave time for the response. */
    struct attempt_state *state = attempt->state;
    const int64_t left_ms = time_left_ms(attempt);
    const int64_t wait_ms_max = left_ms ? min_i64(left_ms / 2, TURN_WAIT_MS_MAX) : TURN_WAIT_MS_MAX;
    settle_request(attempt, REQUEST_DELIVERED);
    const struct request_turn turn =
        request_rates_admit(&attempt->io->rates, state->request.limit, clock_mono(), wait_ms_max);
    state->ticket = turn.ticket;

    if (!turn.is_admitted) {
        why.retry_after_ms = turn.wait_ms;
        send_retry(&why, SEND_REASON_RATE_LIMITED, "max_requests_per_minute has been reached");
        finish_attempt(attempt, SEND_RETRY, &why);
    } else if (turn.wait_ms > 0) {
        state->in_call = true;
        state->turn = (struct loop_timer){ .fire = start_request, .arg = attempt };
        loop_timer_in(attempt->io->loop, &state->turn, turn.wait_ms);
    } else {
        start_request(attempt);
    }
}

/* Handles a request of a test notification. It is reported, and sent unless this is a preview. */
static void report_request(struct active_attempt *attempt)
{
    struct send_error why = { .reason = SEND_REASON_OTHER };
    const bool is_valid = test_report_request(attempt->report, &attempt->state->request, &why.err);
    if (!is_valid || attempt->report->preview) {
        finish_attempt(attempt, is_valid ? SEND_DONE : SEND_FAIL, &why);
    } else if (attempt->io->options.render_only) {
        err_set(&why.err, ERR_INVALID, "this server is a shadow and sends no notifications");
        finish_attempt(attempt, SEND_FAIL, &why);
    } else {
        send_next_request(attempt);
    }
}

/* Renders an email, which the SMTP client otherwise does, and checks its secret files. */
static bool check_email(struct smtp_job job, struct err *err)
{
    const struct str file_error =
        job.auth_password_error.n > 0 ? job.auth_password_error : job.auth_secret_error;
    if (job.auth_username.n > 0 && file_error.n > 0)
        return err_set(err, ERR_IO, "%.*s", STR_ARG(file_error));
    return (!job.render || job.render(job.render_arg, &job, err)) && smtp_check_envelope(&job, err);
}

static void finish_http_check(void *arg)
{
    struct active_attempt *attempt = arg;
    struct attempt_state *state = attempt->state;
    struct send_error why = { .reason = SEND_REASON_OTHER };
    const bool ok =
        !state->files || http_client_check_files(state->request.http, state->files, &why.err);
    file_set_free(state->files);
    state->files = NULL;
    finish_attempt(attempt, ok ? SEND_DONE : SEND_FAIL, &why);
}

/* Handles a request with render_only. It finishes the attempt with the errors that the
 * request would have without a connection. */
static void check_request(struct active_attempt *attempt)
{
    struct attempt_state *state = attempt->state;
    if (state->request.smtp) {
        /* The integration reports an error in the body only after the delivery. */
        struct smtp_result result = { 0 };
        result.delivered = check_email(*state->request.smtp, &result.err);
        smtp_done(attempt, &result);
        return;
    }

    state->files =
        http_client_read_files(attempt->io->loop, state->request.http, finish_http_check, attempt);
    if (!state->files)
        finish_http_check(attempt);
}

/* Masks the parts of a request's secrets in an error that quotes the response. The HTTP client
 * cannot do that for every status, because the integration must still be able to parse the body. */
static void mask_request_secrets(struct arena *arena, const struct send_request *request,
                                 struct send_error *why)
{
    struct map64 fragments = { 0 };
    struct http_url url;
    if (request->secret_url && http_url_parse(arena, request->url, &url, &(struct err){ 0 })) {
        secret_fragments_add(&fragments, url.path);
        secret_fragments_add(&fragments, url.raw_query);
    }
    for (size_t i = 0; i < ARRAY_LEN(request->secrets); i++)
        secret_fragments_add(&fragments, request->secrets[i]);
    secret_fragments_mask(&fragments, why->err.text, err_text(&why->err).n);
    secret_fragments_mask(&fragments, why->quotation, strlen(why->quotation));
    map64_deinit(&fragments);
}

/* Some services report a client error with status 200. A firewall that inspects the content
 * responds with 403. */
static bool is_client_error(const struct send_response *response, enum send_reason reason)
{
    return response->arrived && response->status != 429 &&
           (reason == SEND_REASON_CLIENT || response->status == 403);
}

/* Returns true if a failed request had an actionable message, and the default message might
 * succeed in its place. */
static bool may_reject_style(const struct active_attempt *attempt,
                             const struct send_response *response, enum send_reason reason)
{
    if (!attempt->state->send.message || attempt->state->recipient_fault != RECIPIENTS_OK)
        return false;
    if (is_client_error(response, reason))
        return true;

    /* Other errors are usually temporary, so the actionable message is retried once first. A
     * service that is unavailable then gets the default message only once. */
    if (response->status >= 502 && response->status <= 504)
        return attempt->spec.number == 2;
    const bool is_server_error =
        (response->smtp_content && !response->arrived) || response->status / 100 == 5;
    return is_server_error && attempt->spec.number > 1;
}

/* Chooses another message after the first step, if the rendered one cannot be delivered. Returns
 * false if the outcome of the step stands. */
static bool replace_unsent_message(struct active_attempt *attempt, enum send_outcome outcome)
{
    struct attempt_state *state = attempt->state;
    if (needs_substitute(state)) {
        state->skipped_request = outcome == SEND_REQUEST;
        choose_message(attempt, CHOICE_SUBSTITUTE);
        return true;
    }
    if (state->send.is_substitute && outcome != SEND_REQUEST) {
        choose_message(attempt, CHOICE_CONFIGURED);
        return true;
    }
    return false;
}

/* Chooses another message after a failed request. Returns false if none might succeed. */
static bool replace_failed_message(struct active_attempt *attempt,
                                   const struct send_response *response,
                                   const struct send_error *why)
{
    struct attempt_state *state = attempt->state;
    if (state->withdrawn || why->is_unrelated_to_message ||
        !mono_before(clock_mono(), attempt->spec.deadline))
        return false;

    if (state->send.is_substitute) {
        if (!state->skipped_request || !is_client_error(response, why->reason))
            return false;
        choose_message(attempt, CHOICE_CONFIGURED);
        return true;
    }

    if (may_reject_style(attempt, response, why->reason)) {
        state->style_error = texts_of(attempt, why).logged;
        choose_message(attempt, CHOICE_CONFIGURED);
        return true;
    }

    const bool is_too_large = response->status == 413 || response->smtp_too_large;
    const bool is_rejected = response->status == 400 || response->status == 422;
    if (state->send.fault == CONTENT_OK && (is_too_large || is_rejected)) {
        const struct error_texts texts = texts_of(attempt, why);
        send_record_fault(&state->send, is_too_large ? CONTENT_TOO_LARGE : CONTENT_REJECTED, "%.*s",
                          STR_ARG(texts.shown));
        state->logged_fault = texts.logged;
    }
    if (!needs_substitute(state))
        return false;
    choose_message(attempt, CHOICE_SUBSTITUTE);
    return true;
}

/* Returns the pause that a response asks for, or 0. A date refers to the receiver's clock. */
static int64_t read_retry_after_ms(const struct send_response *response, struct wire_time now)
{
    const struct http_header *headers = response->headers;
    const struct str date = http_header_get(headers, response->headers_count, STR("Date"));
    const struct str value = http_header_get(headers, response->headers_count, STR("Retry-After"));
    return http_retry_after_ms(value, http_date_ms(date, wire_time_to_ms(now)));
}

/* Calls step() with the last response, if any, then starts the next request or finishes the
 * attempt. */
static void step_attempt(struct active_attempt *attempt, const struct send_response *response)
{
    struct send_error why = { .reason = SEND_REASON_OTHER };
    struct attempt_state *state = attempt->state;
    state->send.now = clock_wall();
    if (response)
        state->step_began_us = clock_thread_cpu_us();

    /* The renderer of the previous step may have been evicted during the request. */
    state->send.renderer = renderer_for(attempt->io, state->send.env);

    const struct send_request answered = state->request;
    state->request = (struct send_request){ 0 };
    if (attempt->report && response)
        test_report_response(attempt->report, response);
    enum send_outcome outcome =
        state->send.type->step(&state->send, response, &state->request, &why);
    report_step(attempt, (struct notify_step){ .is_deferred = state->request.smtp != NULL });

    if (response && state->token_quotation.n > 0)
        snprintf(why.quotation, sizeof why.quotation, "%.*s", STR_ARG(state->token_quotation));

    /* The report of a test notification redacts its error itself. */
    if (response && response->status && why.err.code != ERR_NONE && !attempt->report)
        mask_request_secrets(&attempt->arena, &answered, &why);

    const bool has_failed = outcome == SEND_RETRY || outcome == SEND_FAIL;
    if (has_failed && response && response->arrived)
        settle_request(attempt,
                       response->status / 100 == 2 ? REQUEST_REFUSED_IN_BODY : REQUEST_REFUSED);

    /* An integration retries after a success status only if it cannot read the response. */
    state->may_have_arrived |= outcome == SEND_RETRY && response && response->status / 100 == 2;
    const bool has_other_message =
        response ? has_failed && replace_failed_message(attempt, response, &why)
                 : replace_unsent_message(attempt, outcome);
    if (has_other_message) {
        if (attempt->report)
            test_report_begin(attempt->report, &state->send);
        step_attempt(attempt, /*response=*/NULL);
        return;
    }

    if (outcome == SEND_REQUEST) {
        attempt->handle_request(attempt);
        return;
    }

    /* A rate limit with Retry-After is temporary for every integration. Otherwise the integration
     * decides, because blind retries could use up a quota that it shares with other receivers. */
    if (has_failed && response && response->status == 429) {
        why.reason = SEND_REASON_RATE_LIMITED;
        if (why.retry_after_ms == 0)
            why.retry_after_ms = read_retry_after_ms(response, state->send.now);
        if (why.retry_after_ms > 0)
            outcome = SEND_RETRY;
    }
    finish_attempt(attempt, outcome, &why);
}

/* ---- attempts ---- */

static void run_first_step(struct active_attempt *attempt)
{
    struct send_attempt *send = &attempt->state->send;
    send->renderer = renderer_for(attempt->io, send->env);
    send->route_labels =
        send->notification->route_labels.n
            ? render_route_labels(send->renderer, &attempt->arena, send->notification,
                                  send->env->zone, route_label_failed, attempt)
            : (struct labels){ 0 };
    if (attempt->report)
        test_report_begin(attempt->report, send);
    step_attempt(attempt, /*response=*/NULL);
}

/* Passes the files to the integration, which reports their errors. A file that hangs may recover,
 * so it makes the attempt fail with a retry instead. */
static void on_files_read(void *arg)
{
    struct active_attempt *attempt = arg;
    struct attempt_state *state = attempt->state;
    struct send_error timeout = { .reason = SEND_REASON_OTHER };
    state->step_began_us = clock_thread_cpu_us();

    for (struct send_file *file = state->send.files;
         file < state->send.files + state->send.files_count; file++) {
        struct err err = { 0 };
        if (file_set_get(state->files, file->path, &file->text, &err))
            file->text = arena_str(&attempt->arena, file->text);
        else if (err.code == ERR_TIMEOUT)
            timeout.err = err;
        else
            file->err = memcpy(ARENA_NEW(&attempt->arena, struct err), &err, sizeof err);
    }
    file_set_free(state->files);
    state->files = NULL;

    if (timeout.err.code == ERR_NONE)
        run_first_step(attempt);
    else
        finish_attempt(attempt, SEND_RETRY, &timeout);
}

/* Creates the state of an attempt, and reads the files that it needs. */
static void begin_attempt(struct active_attempt *attempt)
{
    struct notify_io *io = attempt->io;
    const struct notify_attempt *spec = &attempt->spec;
    struct attempt_state *state = ARENA_NEW(&attempt->arena, struct attempt_state);
    attempt->state = state;
    state->step_began_us = clock_thread_cpu_us();

    state->send = (struct send_attempt){ .env = io->options.env(spec->receivers),
                                         .type = spec->integration->type,
                                         .notification = spec->notification,
                                         .cache = io->cache,
                                         .rendering = io->options.rendering,
                                         .rendering_arg = io->options.arg,
                                         .ascii_name = dns_ascii_name,
                                         .arena = &attempt->arena };
    choose_message(attempt, CHOICE_CONFIGURED);
    inherit_data(&state->send, spec->notification->data, spec->notification->data_count);

    /* A shadow exists to find the faults that a substitute would work around. */
    state->send.may_substitute =
        spec->receiver->allows_substitute &&
        receiver_has_substitute(state->send.type, spec->integration->config) &&
        (attempt->report || !io->options.render_only);

    struct file_source sources[SEND_FILES_MAX];
    send_list_files(&state->send);
    for (size_t i = 0; i < state->send.files_count; i++)
        sources[i] = (struct file_source){ .path = state->send.files[i].path };
    state->files =
        file_set_read(io->loop, sources, state->send.files_count, on_files_read, attempt);

    /* Without files to read, on_files_read() is not called. */
    if (state->files)
        report_step(attempt, (struct notify_step){ .is_deferred = true });
    else
        run_first_step(attempt);
}

void notify_io_attempt(struct notify_io *io, const struct notify_attempt *spec,
                       struct test_report *report)
{
    struct active_attempt *attempt = attempt_new(io, spec);
    attempt->report = report;
    if (report)
        attempt->handle_request = report_request;
    else
        attempt->handle_request = io->options.render_only ? check_request : send_next_request;

    void *old = map64_put(&io->running, spec->id, attempt);
    ASSERT(!old); /* Attempt IDs are unique. */
    begin_attempt(attempt);
}

uint64_t notify_io_integration_key(const struct notify_attempt *attempt)
{
    const uint64_t seed = str_hash(str_c(attempt->integration->name), attempt->integration->idx);
    return str_hash(attempt->notification->receiver, seed) | 1;
}

size_t notify_io_needed_alerts(const struct notify_attempt *attempt)
{
    const struct notification *notification = attempt->notification;
    const struct notify_integration *integration = attempt->integration;
    const bool may_have_style = attempt->receiver->is_actionable ||
                                notification->origin.is_announcement ||
                                receiver_has_substitute(integration->type, integration->config);
    if (integration->alerts_max == 0 || may_have_style || notification->route_labels.n > 0)
        return notification->alerts_count;
    return (size_t)min_u64(integration->alerts_max, notification->alerts_count);
}

size_t notify_io_estimate_bytes(const struct notification *notification, size_t count)
{
    /* The text is in the sender's alert, in the output of a template and in the request. */
    enum { TEXT_COPIES = 3, BYTES_PER_ALERT = 640, BYTES_PER_LABEL = 64 };
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        const struct alert *alert = notification_visit(notification, i);
        struct alert_walk walks[] = { alert_walk_labels(alert), alert_walk_annotations(alert) };
        bytes += BYTES_PER_ALERT + TEXT_COPIES * alert->schema->generator_url.n;
        for (size_t k = 0; k < ARRAY_LEN(walks); k++)
            for (struct label label; alert_walk_next(&walks[k], &label);)
                bytes += BYTES_PER_LABEL + TEXT_COPIES * (label.name.n + label.value.n);
    }
    return bytes;
}

void notify_io_cancel(struct notify_io *io, uint64_t id)
{
    struct active_attempt *attempt = map64_get(&io->running, id);

    /* An attempt that waits for neither a request nor files is inside a step. */
    if (!attempt || (!attempt->state->in_call && !attempt->state->files))
        return;

    attempt->state->may_have_arrived |= http_call_was_sent(&attempt->state->http);
    if (attempt->state->files)
        file_set_free(attempt->state->files);
    else if (attempt->state->smtp.state)
        smtp_client_cancel(io->smtp, &attempt->state->smtp);
    else
        http_client_cancel(io->http, &attempt->state->http);
    finish_cancelled(attempt);
}

void notify_io_withdraw(struct notify_io *io, uint64_t id)
{
    struct active_attempt *attempt = map64_get(&io->running, id);
    if (attempt && http_call_was_sent(&attempt->state->http))
        attempt->state->withdrawn = true;
    else
        notify_io_cancel(io, id);
}

void notify_io_drop_caches(struct notify_io *io)
{
    http_client_reset(io->http);
    send_cache_drop(io->cache, /*prefix=*/STR(""));
}

struct http_client *notify_io_client(struct notify_io *io)
{
    return io->http;
}

struct notify_io *notify_io_new(struct loop *l, const struct notify_io_options *options)
{
    struct notify_io *io = MEM_NEW(struct notify_io);
    io->loop = l;
    io->options = *options;
    io->http = http_client_new(l, &(struct http_client_options){ .user_agent = options->user_agent,
                                                                 .dns_pool = DNS_POOL_ALERTING });
    io->dns = dns_new(l, DNS_POOL_ALERTING);
    io->smtp = smtp_client_new(l, io->dns);
    io->cache = send_cache_new();
    return io;
}

void notify_io_init_metrics(void)
{
    for (size_t i = 0; i < RECEIVER_KINDS; i++) {
        (void)template_errors_of(receiver_types[i]->name);
        if (receiver_types[i]->substitute_fields)
            (void)substitutes_of(receiver_types[i]->name);
    }
}

void notify_io_free(struct notify_io *io)
{
    size_t cursor = 0;
    struct active_attempt *attempt;

    /* Each cancellation changes the map, so the iteration starts again. */
    while ((attempt = map64_next(&io->running, &cursor)) != NULL) {
        notify_io_cancel(io, attempt->spec.id);
        cursor = 0;
    }

    while ((attempt = io->spares) != NULL) {
        io->spares = attempt->next_spare;
        arena_deinit(&attempt->arena);
        mem_free(attempt);
    }

    smtp_client_free(io->smtp);
    dns_free(io->dns);
    http_client_free(io->http);
    for (size_t i = 0; i < RENDERERS_MAX; i++)
        if (io->renderers[i].renderer)
            template_renderer_free(io->renderers[i].renderer);
    send_cache_free(io->cache);
    request_rates_deinit(&io->rates);
    map64_deinit(&io->running);
    mem_free(io);
}
