/* Remote read, served: the storage here only, not what this server itself reads from others. */
#include "longterm/remote/read.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/snappy.h"
#include "server/api/v1/v1_int.h"
#include "server/config/config.h"

enum { PIECE_BYTES = 64 * 1024 };

struct streamed {
    struct read_stream *stream;
    const struct config *config; /* its external labels */
    struct arena arena;          /* the request */
};

static bool pull(void *arg, struct buf *out, bool *done)
{
    struct streamed *s = arg;
    struct err err = { 0 };
    bool ok = read_stream_next(s->stream, out, done, &err);
    if (!ok)
        log_warn("A remote read breaks off", LOG_ERR(&err));
    return ok;
}

static void end(void *arg)
{
    struct streamed *s = arg;
    read_stream_free(s->stream);
    config_release(s->config);
    arena_deinit(&s->arena);
    mem_free(s);
}

/* An answer with samples is held as a whole until its client has read it, and has its share of what queries may hold. */
struct whole {
    struct promql_budget *budget;
    size_t booked;
    const _Atomic int *stop; /* enum promql_stop */
    struct buf body;
    size_t at;
};

static bool go_on(void *arg, size_t answer_bytes, struct err *err)
{
    struct whole *w = arg;
    if (atomic_load_explicit(w->stop, memory_order_relaxed) != PROMQL_GO_ON)
        return err_set(err, ERR_CANCELLED, "remote read was canceled");
    return !w->budget->max_bytes || promql_budget_book(w->budget, &w->booked, answer_bytes, err);
}

static bool pull_whole(void *arg, struct buf *out, bool *done)
{
    struct whole *w = arg;
    struct str piece = str_sub(buf_view(&w->body), w->at, PIECE_BYTES);
    buf_str(out, piece);
    w->at += piece.n;
    *done = w->at == w->body.n;
    return true;
}

static void end_whole(void *arg)
{
    struct whole *w = arg;
    promql_budget_keep(w->budget, &w->booked, 0);
    buf_deinit(&w->body);
    mem_free(w);
}

static void answer_samples(struct api_call *c, struct read_request *q,
                           const struct read_source *from)
{
    struct whole *w = MEM_NEW(struct whole);
    struct read_source watched = *from;
    struct buf message = { 0 };
    struct err err = { 0 };
    w->budget = &c->v1->budget;
    w->stop = &c->job->stop;
    watched.go_on = go_on;
    watched.arg = w;
    bool ok = read_samples(q, &watched, c->v1->read_samples_max, &message, &err);
    if (ok)
        snappy_encode(buf_view(&message), &w->body);
    buf_deinit(&message);
    read_request_deinit(q);
    if (!ok) {
        end_whole(w);
        api_answer_error(c, err.code == ERR_LIMIT ? 400 : 500, err_text(&err));
        return;
    }
    promql_budget_keep(w->budget, &w->booked, w->body.n);
    http_response_header(c->res, STR("Content-Type"), STR("application/x-protobuf"));
    http_response_header(c->res, STR("Content-Encoding"), STR("snappy"));
    api_answer_pull(c, pull_whole, w, end_whole);
}

static void work(struct api_call *c)
{
    struct streamed *s = MEM_NEW(struct streamed);
    struct buf message = { 0 };
    struct err err = { 0 };
    struct read_request q;
    const struct read_source from = { .storage = c->v1->local,
                                      .external = c->config->global.prometheus.external };
    arena_init(&s->arena, ARENA_NO_LIMIT);
    bool ok = snappy_decode(c->req->body, REMOTE_READ_REQUEST_BYTES_MAX, &message, &err) &&
              read_request_parse(&s->arena, arena_str(&s->arena, buf_view(&message)), &q, &err);
    buf_deinit(&message);
    if (ok && q.streamed && !c->v1->is_agent) {
        s->stream = read_stream_new(&q, &from, c->v1->read_frame_bytes);
        s->config = config_retain(c->config);
        http_response_set_header(
            c->res, STR("Content-Type"),
            STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse"));
        api_answer_pull(c, pull, s, end);
        return;
    }
    if (!ok) {
        api_answer_error(c, 400, err_text(&err));
    } else if (c->v1->is_agent) {
        read_request_deinit(&q);
        api_answer_error(c, 500, STR("unsupported operation with WAL-only storage"));
    } else {
        answer_samples(c, &q, &from);
    }
    arena_deinit(&s->arena);
    mem_free(s);
}

void v1_read(struct api_call *c)
{
    c->config = c->api->backend.config(c->api->backend.arg);
    if (c->config)
        v1_run_on(c, API_V1_READS, work);
    else
        api_answer_error(c, 503, STR("Service Unavailable"));
}
