/* The remote read server. It serves only local storage, not the data that this server reads from
 * other remote read endpoints. */
#include "remote/read.h"
#include "api/prometheus/v1_int.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/snappy.h"
#include "config/prometheus/prometheus_config.h"

enum { CHUNK_BYTES = 64 * 1024 };

/* A response of type STREAMED_XOR_CHUNKS, which is produced as the client reads it. */
struct streamed_response {
    struct read_stream *stream;
    const struct config *config; /* Retained for its external labels. */
    struct arena arena;          /* Holds the decoded request. */
};

static bool pull_streamed(void *arg, struct buf *out, bool *done)
{
    struct streamed_response *response = arg;
    struct err err = { 0 };
    bool ok = read_stream_next(response->stream, out, done, &err);
    if (!ok)
        log_warn("Failed to stream remote read response", LOG_ERR(&err));
    return ok;
}

static void end_streamed(void *arg)
{
    struct streamed_response *response = arg;
    read_stream_free(response->stream);
    config_release(response->config);
    arena_deinit(&response->arena);
    mem_free(response);
}

/* A response of type SAMPLES. It stays in memory until the client has read it and counts against
 * the memory limit. */
struct buffered_response {
    struct memory_reservation memory;
    const _Atomic int *stop; /* enum promql_stop */
    struct buf body;
    size_t sent_bytes;
};

/* Aborts the read if the job was stopped or the response does not fit into memory. */
static bool check_progress(void *arg, size_t response_bytes, struct err *err)
{
    struct buffered_response *response = arg;
    if (atomic_load_explicit(response->stop, memory_order_relaxed) != PROMQL_CONTINUE)
        return err_set(err, ERR_CANCELLED, "remote read was canceled");

    /* The response is compressed into a second buffer. */
    return memory_reserve(&response->memory, 2 * response_bytes) ||
           memory_reject(&response->memory, "the response", err);
}

static bool pull_buffered(void *arg, struct buf *out, bool *done)
{
    struct buffered_response *response = arg;
    struct str chunk = str_sub(buf_view(&response->body), response->sent_bytes, CHUNK_BYTES);
    buf_str(out, chunk);
    response->sent_bytes += chunk.n;
    *done = response->sent_bytes == response->body.n;
    return true;
}

static void end_buffered(void *arg)
{
    struct buffered_response *response = arg;
    memory_release(&response->memory, 0);
    buf_deinit(&response->body);
    mem_free(response);
}

/* Reads all samples into one compressed response, and releases the request. */
static void respond_samples(struct api_call *call, struct read_request *request,
                            const struct read_source *source)
{
    struct buffered_response *response = MEM_NEW(struct buffered_response);
    struct read_source watched = *source;
    struct buf message = { 0 };
    struct err err = { 0 };

    response->memory = (struct memory_reservation){ .policy = call->v1->memory,
                                                    .class = MEMORY_QUERIES,
                                                    .charge = call->charge };
    response->stop = &call->job->stop;
    watched.check_continue = check_progress;
    watched.arg = response;

    bool ok = read_samples(request, &watched, call->v1->tsdb.read_samples_max, &message, &err);
    if (ok)
        snappy_encode(buf_view(&message), &response->body);
    buf_deinit(&message);
    read_request_deinit(request);
    if (!ok) {
        end_buffered(response);
        api_respond_error(call, err.code == ERR_LIMIT ? 400 : 500, err_text(&err));
        return;
    }

    /* Lower the reservation to the size of the compressed body, which is all that remains. */
    memory_release(&response->memory, response->body.n);
    http_response_header(call->res, STR("Content-Type"), STR("application/x-protobuf"));
    http_response_header(call->res, STR("Content-Encoding"), STR("snappy"));
    api_respond_stream(call, pull_buffered, response, end_buffered);
}

/* Decodes the request and responds in the format that it prefers. */
static void handle_read(struct api_call *call)
{
    /* The format is known only after decoding, so the request always goes into this arena. */
    struct streamed_response *response = MEM_NEW(struct streamed_response);
    struct buf message = { 0 };
    struct err err = { 0 };
    struct read_request request;
    const struct read_source source = { .storage = call->v1->tsdb.storage,
                                        .external = call->config->external_labels };

    arena_init(&response->arena, ARENA_NO_LIMIT);
    bool ok = snappy_decode(call->req->body, REMOTE_READ_REQUEST_BYTES_MAX, &message, &err) &&
              read_request_parse(&response->arena, arena_str(&response->arena, buf_view(&message)),
                                 &request, &err);
    buf_deinit(&message);

    if (ok && request.streamed && !call->v1->is_agent) {
        response->stream = read_stream_new(&request, &source, call->v1->tsdb.read_frame_bytes);
        response->config = config_retain(call->config);
        http_response_set_header(
            call->res, STR("Content-Type"),
            STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse"));
        api_respond_stream(call, pull_streamed, response, end_streamed);
        return;
    }

    if (!ok) {
        api_respond_error(call, 400, err_text(&err));
    } else if (call->v1->is_agent) {
        read_request_deinit(&request);
        api_respond_error(call, 500, STR("unsupported operation with WAL-only storage"));
    } else {
        respond_samples(call, &request, &source);
    }
    arena_deinit(&response->arena);
    mem_free(response);
}

void v1_read(struct api_call *call)
{
    if (v1_retain_config(call))
        v1_run_on(call, API_V1_READS, handle_read);
    else
        api_respond_error(call, 503, STR("Service Unavailable"));
}
