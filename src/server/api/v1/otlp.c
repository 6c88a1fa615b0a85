/* The OTLP metrics receiver. It uses the remote write thread pool, because decompression and disk
 * writes can be slow. */
#include "base/wire/gzip.h"
#include "server/api/v1/v1_int.h"
#include "server/config/config.h"

static bool is_json(const struct api_call *c)
{
    return str_eq(http_request_header(c->req, STR("Content-Type")), STR("application/json"));
}

/* Decompresses the body and converts JSON to protobuf as needed. *out points into the request body,
 * plain or message. */
static bool decode_body(struct api_call *c, struct buf *plain, struct buf *message, struct str *out,
                        struct err *err)
{
    *out = c->req->body;
    if (http_request_header(c->req, STR("Content-Encoding")).n) {
        if (!gzip_decode(c->req->body, v1_write_bytes_max(c), plain, err))
            return false;
        *out = buf_view(plain);
    }

    if (!is_json(c))
        return true;
    if (!otlp_from_json(c->req->arena, *out, message, err))
        return false;
    *out = buf_view(message);
    return true;
}

static void handle_otlp(struct api_call *c)
{
    struct buf plain = { 0 }, message = { 0 };
    struct err err = { 0 };
    struct str bytes;
    struct write_response result = { .status = 400 };
    const struct otlp_settings s = { .config = &c->config->prometheus.otlp,
                                     .lookback_ms = c->v1->lookback_ms,
                                     .type_and_unit = c->v1->features & PROMQL_TYPE_AND_UNIT,
                                     .delta = c->v1->otlp_delta };

    size_t reserved = 0;
    if (!decode_body(c, &plain, &message, &bytes, &err))
        result.text = err_text(&err);
    else if (v1_write_reserve(c, bytes.n, &reserved, &result))
        receiver_write_otlp(c->v1->receiver, &s, c->req->arena, bytes, wire_time_to_ms(c->now),
                            &result);
    promql_budget_shrink(&c->v1->write_budget, &reserved, 0);
    buf_deinit(&plain);
    buf_deinit(&message);

    if (result.status < 300)
        api_respond_empty(c, 200);
    else
        api_respond_error(c, result.status, result.text);
}

void v1_otlp(struct api_call *c)
{
    struct arena *a = c->req->arena;
    struct str type = http_request_header(c->req, STR("Content-Type")),
               encoding = http_request_header(c->req, STR("Content-Encoding"));
    if (!c->v1->otlp_enabled)
        api_respond_error(
            c, 404, STR("otlp write receiver needs to be enabled with --web.enable-otlp-receiver"));
    else if (!is_json(c) && !str_eq(type, STR("application/x-protobuf")))
        api_respond_error(c, 400,
                          arena_printf(a,
                                       "unsupported content type: %.*s, supported: "
                                       "[application/json, application/x-protobuf]",
                                       STR_ARG(type)));
    else if (encoding.n && !str_eq(encoding, STR("gzip")))
        api_respond_error(
            c, 400,
            arena_printf(a,
                         "unsupported compression: %.*s. Only \"gzip\" or no compression supported",
                         STR_ARG(encoding)));
    else if (!(c->config = c->api->backend.config(c->api->backend.arg)))
        api_respond_error(c, 503, STR("Service Unavailable"));
    else
        v1_run_on(c, API_V1_WRITES, handle_otlp);
}
