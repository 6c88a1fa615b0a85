/* The page is one response without scripts or further requests, so that a proxy has to publish only
 * its path. It does not repeat the token: a form without an action posts to its own URL.
 *
 * An app that posts the link shows only whether the status is 2xx. That is therefore the case only
 * while the alerts are acknowledged. Status 503 makes a proxy ask another replica. */
#include "api/web/ack_page.h"

#include "base/log.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/gotime.h"
#include "silence/ack.h"
#include "template/html_escape.h"

static constexpr size_t NAME_RUNES_MAX = 200;

static const char page_start[] =
    "<!DOCTYPE html>\n"
    "<html lang=\"en\">\n"
    "<meta charset=\"utf-8\">\n"
    "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
    "<meta name=\"color-scheme\" content=\"light dark\">\n"
    "<link rel=\"icon\" href=\"data:,\">\n"
    "<style>"
    "body{font:1.2rem/1.4 system-ui,sans-serif;max-width:28rem;margin:2rem auto;padding:0 1rem;"
    "overflow-wrap:anywhere}"
    "h1{font-size:1.6rem}"
    "button{font:inherit;font-weight:bold;width:100%;padding:1.2rem;border:0;border-radius:.5rem;"
    "color:#fff;background:#0b57d0}"
    "</style>\n";

struct page {
    int status;
    struct str heading, text; /* Both are plain text. */
    bool has_button;
};

static void write_element(struct buf *out, const char *tag, struct str text)
{
    buf_printf(out, "<%s>", tag);
    html_escape(out, text);
    buf_printf(out, "</%s>\n", tag);
}

static void write_page(struct http_response *res, struct page page)
{
    http_response_text(res, page.status, STR("text/html; charset=utf-8"), str_c(page_start));
    write_element(&res->body, "title", page.heading);
    write_element(&res->body, "h1", page.heading);
    write_element(&res->body, "p", page.text);
    if (page.has_button)
        buf_c(&res->body, "<form method=\"post\"><button>Acknowledge</button></form>\n");

    http_response_set_header(res, STR("Cache-Control"), STR("no-store"));
    http_response_set_header(res, STR("Referrer-Policy"), STR("no-referrer"));
    http_response_set_header(res, STR("X-Robots-Tag"), STR("noindex"));
    http_response_set_header(res, STR("X-Content-Type-Options"), STR("nosniff"));
    http_response_set_header(res, STR("Content-Security-Policy"),
                             STR("default-src 'none'; style-src 'unsafe-inline'; img-src data:; "
                                 "form-action 'self'; frame-ancestors 'none'"));
}

bool ack_page_verify(const struct http_request *req, struct ack_link_keys *keys, wall_ms now,
                     struct ack_link_claim *claim)
{
    /* An app may append parameters of its own. */
    const struct str start = STR(ACK_LINK_PARAMETER "=");
    const struct str first = str_sub(req->query, 0, str_find_byte(req->query, '&'));
    return str_starts(first, start) && ack_link_verify(keys, str_from(first, start.n), now, claim);
}

void ack_page_refuse(struct http_response *res)
{
    write_page(res, (struct page){ .status = 403,
                                   .heading = STR("This link is not valid"),
                                   .text = STR("Nothing was acknowledged. A link lasts a day. Use "
                                               "that of a newer message, or the web UI.") });
}

static struct str name_of(struct arena *arena, const struct api_ack_link_op *link)
{
    const struct str name = link->name.n > 0 ? link->name : STR("Alerts");
    return arena_printf(arena, "%.*s%s", STR_ARG(utf8_prefix(name, NAME_RUNES_MAX)),
                        link->has_other_names ? " and others" : "");
}

/* The reader's time zone is unknown, so the text also has the remaining time. */
static struct str until_text(struct arena *arena, struct wire_time end, struct wire_time now)
{
    constexpr int64_t MINUTE_MS = 60'000;
    const int64_t left_ms = wire_time_to_ms(end) - wire_time_to_ms(now);
    struct buf text = {};
    go_time_format(&text, STR("Mon 2 Jan 15:04"), &(struct go_time){ .t = end });
    buf_c(&text, " UTC, in ");
    duration_write(&text, left_ms < MINUTE_MS ? (left_ms + 999) / 1000 * 1000
                                              : (left_ms + MINUTE_MS / 2) / MINUTE_MS * MINUTE_MS);
    return arena_str_take(arena, &text);
}

static struct str acknowledged_text(const struct api_op *op)
{
    const struct api_ack_link_op *link = &op->ack_link;
    struct buf text = {};
    buf_printf(&text, "%.*s: acknowledged by %.*s. ", STR_ARG(name_of(op->arena, link)),
               STR_ARG(utf8_prefix(link->responder, NAME_RUNES_MAX)));
    if (link->is_page)
        buf_c(&text, "The page has ended. Its incident is acknowledged separately.");
    else
        buf_printf(&text, "That ends with the incident, or on %.*s.",
                   STR_ARG(until_text(op->arena, link->expires_at, op->now)));
    if (link->omitted_count > 0)
        buf_printf(&text, " %zu of the alerts are not acknowledged. Use the web UI for those.",
                   link->omitted_count);
    if (op->silence.is_unsaved)
        buf_c(&text, " The server could not write it to its disk.");
    return arena_str_take(op->arena, &text);
}

static struct page page_of(const struct api_op *op)
{
    const struct api_ack_link_op *link = &op->ack_link;
    switch (op->ok ? link->outcome : API_LINK_UNKNOWN) {
    case API_LINK_FIRING:
        return (struct page){ .status = 200,
                              .heading = name_of(op->arena, link),
                              .text =
                                  arena_printf(op->arena, "%zu %s firing.", link->alerts_count,
                                               link->alerts_count == 1 ? "alert is" : "alerts are"),
                              .has_button = true };
    case API_LINK_STORED:
    case API_LINK_REPEATED:
        return (struct page){ .status = 200,
                              .heading = STR("Acknowledged"),
                              .text = acknowledged_text(op) };
    case API_LINK_TAKEN:
        return (struct page){ .status = 200,
                              .heading = STR("Already acknowledged"),
                              .text = acknowledged_text(op) };
    case API_LINK_ENDED:
        return (struct page){ .status = 409,
                              .heading = STR("This link has been used"),
                              .text = STR("Its acknowledgement has ended, and nothing was changed. "
                                          "Use the link of a newer message, or the web UI.") };
    case API_LINK_OVER:
        if (link->is_page)
            return (struct page){ .status = 410,
                                  .heading = STR("This page has ended"),
                                  .text =
                                      STR("It was answered or withdrawn, or it has expired. Its "
                                          "incident may still be firing.") };
        return (struct page){ .status = 410,
                              .heading = STR("This incident is over"),
                              .text = STR("Nothing was acknowledged. If its alerts fire again, use "
                                          "the link of the new message.") };
    case API_LINK_UNKNOWN:
        break;
    }
    return (struct page){ .status = 503,
                          .heading = STR("Nothing was acknowledged"),
                          .text = STR("The server cannot act on the alerts of this link now. They "
                                      "may still be firing. Try again, or use the web UI.") };
}

static void on_link_checked(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct api_ack_link_op *link = &op->ack_link;
    const struct page page = page_of(op);
    if (!op->ok && op->err.code != ERR_UNAVAILABLE)
        log_error("Failed to create acknowledgement", LOG_STR("receiver", link->receiver),
                  LOG_ERR(&op->err));

    call->user = link->receiver;
    api_audit_detail(call, "result", page.heading);
    if (op->ok && link->outcome == API_LINK_STORED) {
        api_audit_detail(call, "fingerprints", ack_submitted_alerts(&op->silence.spec));
        api_audit_detail(call, "silence_id", str_of(op->silence.stored_id, SILENCE_ID_TEXT));
    }
    write_page(call->res, page);
    api_finish(call);
}

void ack_page_serve(struct api_call *call, struct ack_link_keys *keys)
{
    struct ack_link_claim claim;
    if (!ack_page_verify(call->req, keys, wire_time_to_ms(call->now), &claim)) {
        ack_page_refuse(call->res);
        api_finish(call);
        return;
    }

    call->op.ack_link =
        (struct api_ack_link_op){ .entry = claim.entry,
                                  .flushed_at = claim.flushed_at,
                                  .acknowledges = str_eq(call->req->method, STR("POST")) };
    api_submit(call, API_ACK_LINK, on_link_checked);
}
