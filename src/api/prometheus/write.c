/* The remote write receiver. A request of a few megabytes can decompress to many times that size,
 * and a disk write can block, so requests run in a dedicated thread pool. */
#include "api/prometheus/v1_int.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "io/http/header.h"

static const struct str messages[] = {
    [WRITE_V1] = STR_INIT("prometheus.WriteRequest"),
    [WRITE_V2] = STR_INIT("io.prometheus.write.v2.Request"),
};

static bool message_accepted(const struct api_v1 *api, struct str message)
{
    return api->ingestion.accepted_messages.n == 0 ||
           str_list_has(&api->ingestion.accepted_messages, message);
}

/* Determines the protocol version from the Content-Type. On failure, responds with 415 and returns
 * false. */
static bool choose_version(struct api_call *call, struct str type, enum write_version *version)
{
    struct arena *a = call->req->arena;
    struct http_media_type media;
    struct err err = { 0 };
    if (!http_media_type_parse(a, type, &media, &err) ||
        !str_eq(media.type, STR("application/x-protobuf")))
        return api_respond_error(
            call, 415,
            arena_printf(
                a,
                "expected application/x-protobuf as the first (media) part, got %.*s content-type",
                STR_ARG(type)));

    struct str proto = http_media_param(&media, STR("proto"));
    *version = str_eq(proto, messages[WRITE_V2]) ? WRITE_V2 : WRITE_V1;
    if (proto.n && !str_eq(proto, messages[*version]))
        return api_respond_error(
            call, 415,
            arena_printf(a,
                         "got %.*s content type; unknown type for remote write protobuf message "
                         "%.*s, supported: "
                         "prometheus.WriteRequest, io.prometheus.write.v2.Request",
                         STR_ARG(type), STR_ARG(proto)));

    return message_accepted(call->v1, messages[*version]) ||
           api_respond_error(call, 415,
                             arena_printf(a, "%.*s protobuf message is not accepted by this server",
                                          STR_ARG(messages[*version])));
}

static bool content_accepted(struct api_call *call, enum write_version *version)
{
    struct str type = http_request_header(call->req, STR("Content-Type"));
    struct str encoding = http_request_header(call->req, STR("Content-Encoding"));
    if (!choose_version(call, type.n ? type : STR("application/x-protobuf"), version))
        return false;
    return encoding.n == 0 || str_eq(encoding, STR("snappy")) ||
           api_respond_error(call, 415,
                             arena_printf(call->req->arena,
                                          "%.*s encoding (compression) is not accepted by this "
                                          "server; only snappy is acceptable",
                                          STR_ARG(encoding)));
}

/* Sets the response headers that Remote Write 2.0 requires. */
static void set_written_headers(struct api_call *call, const struct write_response *result)
{
    static const struct str names[WRITE_KINDS] = {
        [WRITE_SAMPLES] = STR_INIT("X-Prometheus-Remote-Write-Samples-Written"),
        [WRITE_HISTOGRAMS] = STR_INIT("X-Prometheus-Remote-Write-Histograms-Written"),
        [WRITE_EXEMPLARS] = STR_INIT("X-Prometheus-Remote-Write-Exemplars-Written"),
    };
    for (size_t i = 0; i < WRITE_KINDS; i++)
        http_response_header(
            call->res, names[i],
            arena_printf(call->req->arena, "%llu", (unsigned long long)result->written[i]));
}

/* A request needs its decompressed size, and about as much again until its samples are
 * committed. */
#define MEMORY_PER_BYTE 2

bool v1_write_reserve(struct api_call *call, uint64_t message_bytes,
                      struct memory_reservation *memory, struct write_response *result)
{
    /* The decoder rejects a request above the protocol's limit without allocating. */
    if (message_bytes > REMOTE_WRITE_BYTES_MAX)
        return true;

    const size_t bytes = (size_t)message_bytes * MEMORY_PER_BYTE;
    memory->policy = call->v1->memory;
    memory->class = MEMORY_WRITES;
    if (memory_reserve(memory, bytes))
        return true;

    /* A sender drops the samples after status 413, so that is used only if the request could not
 * fit even after all other memory has been freed. */
    struct err err;
    memory_reject(memory, "the request", &err);
    const bool can_fit =
        bytes <= memory_size_max(MEMORY_WRITES, memory_limit_bytes(memory->policy));
    result->status = can_fit ? 503 : 413;
    result->text = arena_str(call->req->arena, err_text(&err));
    return false;
}

/* Reserves memory, decompresses the body and stores its samples. A step that fails leaves its
 * response in `result`. */
static void handle_write(struct api_call *call, enum write_version version)
{
    struct buf message = receiver_acquire_buffer(call->v1->ingestion.receiver);
    struct err err = { 0 };
    struct write_response result = { .status = 400 };

    /* A snappy block starts with its decompressed length. */
    uint64_t length = 0;
    struct memory_reservation memory = { 0 };
    struct str body = call->req->body;

    /* If the length is malformed, nothing is reserved and snappy_decode() reports the error. */
    bool fits = !uvarint_take(&body, &length) || v1_write_reserve(call, length, &memory, &result);

    bool decoded = fits && snappy_decode(call->req->body, REMOTE_WRITE_BYTES_MAX, &message, &err);
    if (decoded)
        receiver_write(call->v1->ingestion.receiver, version, call->req->arena, buf_view(&message),
                       wire_time_to_ms(call->now), &result);
    else if (fits)
        result.text = err_text(&err);
    receiver_release_buffer(call->v1->ingestion.receiver, &message);
    memory_release(&memory, 0);

    if (decoded && version == WRITE_V2)
        set_written_headers(call, &result);
    if (result.status == 204)
        api_respond_empty(call, 204);
    else
        api_respond_error(call, result.status, result.text);
}

static void work_v1(struct api_call *call)
{
    handle_write(call, WRITE_V1);
}

static void work_v2(struct api_call *call)
{
    handle_write(call, WRITE_V2);
}

void v1_write(struct api_call *call)
{
    enum write_version version;
    if (!call->v1->ingestion.remote_write_enabled)
        api_respond_error(call, 404,
                          STR("remote write receiver needs to be enabled with "
                              "--web.enable-remote-write-receiver"));
    else if (content_accepted(call, &version))
        v1_run_on(call, API_V1_WRITES, version == WRITE_V1 ? work_v1 : work_v2);
}
