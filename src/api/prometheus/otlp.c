/* The OTLP metrics receiver. It uses the remote write thread pool, because decompression and disk
 * writes can be slow. */
#include "api/prometheus/v1_int.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "base/wire/gzip.h"
#include "base/wire/pb.h"
#include "config/prometheus/prometheus_config.h"

static bool is_json(const struct api_call *call)
{
    return str_eq(http_request_header(call->req, STR("Content-Type")), STR("application/json"));
}

/* Decompresses the body into plain. Its size is not known in advance, so the reservation doubles
 * until it is enough. On failure, it sets *result. */
static bool decompress(struct api_call *call, struct memory_reservation *memory, struct buf *plain,
                       struct write_response *result)
{
    enum { USUAL_RATIO = 16, FIRST_BYTES_MAX = 2 << 20 };
    struct err err = { 0 };
    size_t limit = min_size((call->req->body.n + 1) * USUAL_RATIO, FIRST_BYTES_MAX);

    while (v1_write_reserve(call, limit, memory, result)) {
        buf_reset(plain);
        if (gzip_decode(call->req->body, limit, plain, &err))
            return true;
        if (err.code != ERR_LIMIT || limit == REMOTE_WRITE_BYTES_MAX) {
            result->text = arena_str(call->req->arena, err_text(&err));
            break;
        }
        limit = min_size(limit * 2, REMOTE_WRITE_BYTES_MAX);
    }
    return false;
}

/* Responds with a message in the encoding of the request, and frees it. */
static void respond_message(struct api_call *call, int status, struct buf *body)
{
    const struct str type = is_json(call) ? STR("application/json") : STR("application/x-protobuf");
    http_response_text(call->res, status, type, buf_view(body));
    buf_deinit(body);
    api_respond_empty(call, status);
}

/* Responds with an ExportMetricsServiceResponse, which is empty after a full success. */
static void respond_stored(struct api_call *call, const struct write_response *result)
{
    enum { PARTIAL_SUCCESS = 1, REJECTED_DATA_POINTS = 1, ERROR_MESSAGE = 2 };
    const struct str text = utf8_repair(call->req->arena, result->text);
    struct buf body = { 0 };
    if (is_json(call)) {
        struct json_writer w;
        json_writer_init(&w, &body);
        jw_object(&w);
        if (text.n > 0) {
            jw_key(&w, STR("partialSuccess"));
            jw_object(&w);
            jw_kv(
                &w, STR("rejectedDataPoints"),
                arena_printf(call->req->arena, "%llu", (unsigned long long)result->dropped_points));
            jw_kv(&w, STR("errorMessage"), text);
            jw_object_end(&w);
        }
        jw_object_end(&w);
    } else if (text.n > 0) {
        const size_t at = pb_begin(&body, PARTIAL_SUCCESS);
        pb_write_u64(&body, REJECTED_DATA_POINTS, result->dropped_points);
        pb_write_str(&body, ERROR_MESSAGE, text);
        pb_end(&body, at);
    }
    respond_message(call, 200, &body);
}

/* Responds with a google.rpc.Status, from which a client takes the reason that it logs. OTLP lets a
 * server omit its code. */
static void respond_failed(struct api_call *call, int status, struct str reason)
{
    enum { MESSAGE = 2 };
    const struct str text = utf8_repair(call->req->arena, reason);
    struct buf body = { 0 };
    if (is_json(call)) {
        struct json_writer w;
        json_writer_init(&w, &body);
        jw_object(&w);
        jw_kv(&w, STR("message"), text);
        jw_object_end(&w);
    } else {
        pb_write_str(&body, MESSAGE, text);
    }
    respond_message(call, status, &body);
}

/* Converts the body to uncompressed protobuf and stores its samples. A step that fails leaves
 * its response in `result`. */
static void handle_otlp(struct api_call *call)
{
    struct buf plain = { 0 }, message = { 0 };
    struct err err = { 0 };
    struct str bytes = call->req->body;
    struct write_response result = { .status = 400 };
    const struct otlp_settings settings = { .config = &call->config->prometheus->otlp,
                                            .lookback_ms = call->v1->query.lookback_ms,
                                            .type_and_unit =
                                                call->v1->query.features & PROMQL_TYPE_AND_UNIT,
                                            .delta = call->v1->ingestion.otlp_delta };

    struct memory_reservation memory = { 0 };
    bool ok = true;
    if (http_request_header(call->req, STR("Content-Encoding")).n) {
        ok = decompress(call, &memory, &plain, &result);
        bytes = buf_view(&plain);
    }
    ok = ok && v1_write_reserve(call, bytes.n, &memory, &result);

    if (ok && is_json(call)) {
        ok = otlp_from_json(call->req->arena, bytes, &message, &err);
        result.text = err_text(&err);
        bytes = buf_view(&message);
    }
    if (ok)
        receiver_write_otlp(call->v1->ingestion.receiver, &settings, call->req->arena, bytes,
                            wire_time_to_ms(call->now), &result);
    memory_release(&memory, 0);
    buf_deinit(&plain);
    buf_deinit(&message);

    if (result.status < 300)
        respond_stored(call, &result);
    else
        respond_failed(call, result.status, result.text);
}

void v1_otlp(struct api_call *call)
{
    struct arena *a = call->req->arena;
    struct str type = http_request_header(call->req, STR("Content-Type")),
               encoding = http_request_header(call->req, STR("Content-Encoding"));
    if (!call->v1->ingestion.otlp_enabled)
        api_respond_error(
            call, 404,
            STR("otlp write receiver needs to be enabled with --web.enable-otlp-receiver"));
    else if (!is_json(call) && !str_eq(type, STR("application/x-protobuf")))
        api_respond_error(call, 400,
                          arena_printf(a,
                                       "unsupported content type: %.*s, supported: "
                                       "[application/json, application/x-protobuf]",
                                       STR_ARG(type)));
    else if (encoding.n && !str_eq(encoding, STR("gzip")))
        respond_failed(
            call, 400,
            arena_printf(a,
                         "unsupported compression: %.*s. Only \"gzip\" or no compression supported",
                         STR_ARG(encoding)));
    else if (!v1_retain_config(call))
        respond_failed(call, 503, STR("Service Unavailable"));
    else
        v1_run_on(call, API_V1_WRITES, handle_otlp);
}
