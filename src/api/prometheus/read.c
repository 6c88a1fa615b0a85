/* The remote read server. It serves only local storage, not the data that this server reads from
 * other remote read endpoints. */
#include "longterm/remote/read.h"
#include "api/prometheus/v1_int.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/snappy.h"
#include "config/config.h"

enum { CHUNK_BYTES = 64 * 1024 };

struct streamed {
    struct read_stream *stream;
    const struct config *config; /* Retained for its external labels. */
    struct arena arena;          /* Holds the decoded request. */
};

static bool pull_streamed(void *arg, struct buf *out, bool *done)
{
    struct streamed *s = arg;
    struct err err = { 0 };
    bool ok = read_stream_next(s->stream, out, done, &err);
    if (!ok)
        log_warn("Failed to stream remote read response", LOG_ERR(&err));
    return ok;
}

static void end_streamed(void *arg)
{
    struct streamed *s = arg;
    read_stream_free(s->stream);
    config_release(s->config);
    arena_deinit(&s->arena);
    mem_free(s);
}

/* A response of type SAMPLES. It stays in memory until the client has read it and counts against
 * the memory limit. */
struct buffered_response {
    struct memory_reservation memory;
    const _Atomic int *stop; /* enum promql_stop */
    struct buf body;
    size_t at;
};

/* Aborts the read if the job was stopped or the response does not fit into memory. */
static bool check_progress(void *arg, size_t response_bytes, struct err *err)
{
    struct buffered_response *w = arg;
    if (atomic_load_explicit(w->stop, memory_order_relaxed) != PROMQL_CONTINUE)
        return err_set(err, ERR_CANCELLED, "remote read was canceled");

    /* The response is compressed into a second buffer. */
    return memory_reserve(&w->memory, 2 * response_bytes) ||
           memory_reject(&w->memory, "the response", err);
}

static bool pull_buffered(void *arg, struct buf *out, bool *done)
{
    struct buffered_response *w = arg;
    struct str chunk = str_sub(buf_view(&w->body), w->at, CHUNK_BYTES);
    buf_str(out, chunk);
    w->at += chunk.n;
    *done = w->at == w->body.n;
    return true;
}

static void end_buffered(void *arg)
{
    struct buffered_response *w = arg;
    memory_release(&w->memory, 0);
    buf_deinit(&w->body);
    mem_free(w);
}

static void respond_samples(struct api_call *c, struct read_request *q,
                            const struct read_source *from)
{
    struct buffered_response *w = MEM_NEW(struct buffered_response);
    struct read_source watched = *from;
    struct buf message = { 0 };
    struct err err = { 0 };

    w->memory = (struct memory_reservation){ .policy = c->v1->memory, .class = MEMORY_QUERIES };
    w->stop = &c->job->stop;
    watched.check_continue = check_progress;
    watched.arg = w;

    bool ok = read_samples(q, &watched, c->v1->tsdb.read_samples_max, &message, &err);
    if (ok)
        snappy_encode(buf_view(&message), &w->body);
    buf_deinit(&message);
    read_request_deinit(q);
    if (!ok) {
        end_buffered(w);
        api_respond_error(c, err.code == ERR_LIMIT ? 400 : 500, err_text(&err));
        return;
    }

    memory_release(&w->memory, w->body.n);
    http_response_header(c->res, STR("Content-Type"), STR("application/x-protobuf"));
    http_response_header(c->res, STR("Content-Encoding"), STR("snappy"));
    api_respond_stream(c, pull_buffered, w, end_buffered);
}

static void handle_read(struct api_call *c)
{
    struct streamed *s = MEM_NEW(struct streamed);
    struct buf message = { 0 };
    struct err err = { 0 };
    struct read_request q;
    const struct read_source from = { .storage = c->v1->tsdb.storage,
                                      .external = c->config->global.prometheus.external };

    arena_init(&s->arena, ARENA_NO_LIMIT);
    bool ok = snappy_decode(c->req->body, REMOTE_READ_REQUEST_BYTES_MAX, &message, &err) &&
              read_request_parse(&s->arena, arena_str(&s->arena, buf_view(&message)), &q, &err);
    buf_deinit(&message);

    if (ok && q.streamed && !c->v1->is_agent) {
        s->stream = read_stream_new(&q, &from, c->v1->tsdb.read_frame_bytes);
        s->config = config_retain(c->config);
        http_response_set_header(
            c->res, STR("Content-Type"),
            STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse"));
        api_respond_stream(c, pull_streamed, s, end_streamed);
        return;
    }

    if (!ok) {
        api_respond_error(c, 400, err_text(&err));
    } else if (c->v1->is_agent) {
        read_request_deinit(&q);
        api_respond_error(c, 500, STR("unsupported operation with WAL-only storage"));
    } else {
        respond_samples(c, &q, &from);
    }
    arena_deinit(&s->arena);
    mem_free(s);
}

void v1_read(struct api_call *c)
{
    c->config = c->api->backend.config(c->api->backend.arg);
    if (c->config)
        v1_run_on(c, API_V1_READS, handle_read);
    else
        api_respond_error(c, 503, STR("Service Unavailable"));
}
