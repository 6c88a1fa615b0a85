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

static bool message_accepted(const struct api_v1 *v, struct str message)
{
    return v->ingestion.accepted_messages.n == 0 ||
           str_list_has(&v->ingestion.accepted_messages, message);
}

/* Determines the protocol version from the Content-Type. On failure, responds with 415 and returns
 * false. */
static bool choose_version(struct api_call *c, struct str type, enum write_version *version)
{
    struct arena *a = c->req->arena;
    struct http_media_type media;
    struct err err = { 0 };
    if (!http_media_type_parse(a, type, &media, &err) ||
        !str_eq(media.type, STR("application/x-protobuf")))
        return api_respond_error(
            c, 415,
            arena_printf(
                a,
                "expected application/x-protobuf as the first (media) part, got %.*s content-type",
                STR_ARG(type)));

    struct str proto = http_media_param(&media, STR("proto"));
    *version = str_eq(proto, messages[WRITE_V2]) ? WRITE_V2 : WRITE_V1;
    if (proto.n && !str_eq(proto, messages[*version]))
        return api_respond_error(
            c, 415,
            arena_printf(a,
                         "got %.*s content type; unknown type for remote write protobuf message "
                         "%.*s, supported: "
                         "prometheus.WriteRequest, io.prometheus.write.v2.Request",
                         STR_ARG(type), STR_ARG(proto)));

    return message_accepted(c->v1, messages[*version]) ||
           api_respond_error(c, 415,
                             arena_printf(a, "%.*s protobuf message is not accepted by this server",
                                          STR_ARG(messages[*version])));
}

static bool content_accepted(struct api_call *c, enum write_version *version)
{
    struct str type = http_request_header(c->req, STR("Content-Type"));
    struct str encoding = http_request_header(c->req, STR("Content-Encoding"));
    if (!choose_version(c, type.n ? type : STR("application/x-protobuf"), version))
        return false;
    return encoding.n == 0 || str_eq(encoding, STR("snappy")) ||
           api_respond_error(c, 415,
                             arena_printf(c->req->arena,
                                          "%.*s encoding (compression) is not accepted by this "
                                          "server; only snappy is acceptable",
                                          STR_ARG(encoding)));
}

/* Sets the response headers that Remote Write 2.0 requires. */
static void set_written_headers(struct api_call *c, const struct write_response *result)
{
    static const struct str names[WRITE_KINDS] = {
        [WRITE_SAMPLES] = STR_INIT("X-Prometheus-Remote-Write-Samples-Written"),
        [WRITE_HISTOGRAMS] = STR_INIT("X-Prometheus-Remote-Write-Histograms-Written"),
        [WRITE_EXEMPLARS] = STR_INIT("X-Prometheus-Remote-Write-Exemplars-Written"),
    };
    for (size_t i = 0; i < WRITE_KINDS; i++)
        http_response_header(
            c->res, names[i],
            arena_printf(c->req->arena, "%llu", (unsigned long long)result->written[i]));
}

/* A request needs its decompressed size, and about as much again until its samples are committed. */
#define MEMORY_PER_BYTE 2

bool v1_write_reserve(struct api_call *c, uint64_t message_bytes, struct memory_reservation *memory,
                      struct write_response *result)
{
    /* The decoder rejects a request above the protocol's limit without allocating. */
    if (message_bytes > REMOTE_WRITE_BYTES_MAX)
        return true;

    const size_t bytes = (size_t)message_bytes * MEMORY_PER_BYTE;
    memory->policy = c->v1->memory;
    memory->class = MEMORY_WRITES;
    if (memory_reserve(memory, bytes))
        return true;

    /* A sender drops the samples after status 413, and even series leave the memory in time. */
    struct err err;
    memory_reject(memory, "the request", &err);
    const bool can_fit =
        bytes <= memory_size_max(MEMORY_WRITES, memory_limit_bytes(memory->policy));
    result->status = can_fit ? 503 : 413;
    result->text = arena_str(c->req->arena, err_text(&err));
    return false;
}

static void handle_write(struct api_call *c, enum write_version version)
{
    struct buf message = receiver_acquire_buffer(c->v1->ingestion.receiver);
    struct err err = { 0 };
    struct write_response result = { .status = 400 };

    /* A snappy block starts with its decompressed length. */
    uint64_t length = 0;
    struct memory_reservation memory = { 0 };
    struct str body = c->req->body;
    bool fits = !uvarint_take(&body, &length) || v1_write_reserve(c, length, &memory, &result);

    bool decoded = fits && snappy_decode(c->req->body, REMOTE_WRITE_BYTES_MAX, &message, &err);
    if (decoded)
        receiver_write(c->v1->ingestion.receiver, version, c->req->arena, buf_view(&message),
                       wire_time_to_ms(c->now), &result);
    else if (fits)
        result.text = err_text(&err);
    receiver_release_buffer(c->v1->ingestion.receiver, &message);
    memory_release(&memory, 0);

    if (decoded && version == WRITE_V2)
        set_written_headers(c, &result);
    if (result.status == 204)
        api_respond_empty(c, 204);
    else
        api_respond_error(c, result.status, result.text);
}

static void work_v1(struct api_call *c)
{
    handle_write(c, WRITE_V1);
}

static void work_v2(struct api_call *c)
{
    handle_write(c, WRITE_V2);
}

void v1_write(struct api_call *c)
{
    enum write_version version;
    if (!c->v1->ingestion.remote_write_enabled)
        api_respond_error(c, 404,
                          STR("remote write receiver needs to be enabled with "
                              "--web.enable-remote-write-receiver"));
    else if (content_accepted(c, &version))
        v1_run_on(c, API_V1_WRITES, version == WRITE_V1 ? work_v1 : work_v2);
}
