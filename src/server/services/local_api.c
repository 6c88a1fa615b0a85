/* Calls the process's own HTTP API without a connection, for the gRPC services. Builds an in-memory
 * HTTP request, passes it to the v1 API and waits for the response. */
#include "server/services/local_api.h"

#include "io/os/clock_io.h"
#include "longterm/storeapi/metadata_apis.h"

#include <semaphore.h>

struct local_call {
    struct api_call call;
    struct http_request req;
    struct http_response res;
    sem_t finished;
};

static void finish(struct api_call *c)
{
    sem_post(&container_of(c, struct local_call, call)->finished);
}

/* Appends the response body to out, including any streamed part. */
static bool read_body(struct http_response *res, struct buf *out, struct err *err)
{
    bool done = !res->pull, ok = true;
    buf_str(out, buf_view(&res->body));
    while (ok && !done)
        ok = res->pull(res->pull_arg, out, &done);
    if (res->pull && res->pull_end)
        res->pull_end(res->pull_arg);
    return ok || err_set(err, ERR_UNAVAILABLE, "the response is truncated");
}

bool local_api_get(struct api_v1 *api, const struct config *config, struct arena *a,
                   struct str path_and_query, struct str *data, struct err *err)
{
    size_t question_mark = str_find_byte(path_and_query, '?');
    struct str path = arena_printf(a, "/%.*s", STR_ARG(str_sub(path_and_query, 0, question_mark)));
    struct str query = str_from(path_and_query, question_mark + 1);
    struct local_call local = {
        .req = { .method = STR("GET"), .path = path, .target = path, .query = query, .arena = a }
    };
    struct buf body = { 0 };

    local.call = (struct api_call){ .req = &local.req,
                                    .res = &local.res,
                                    .now = clock_wall(),
                                    .finish = finish,
                                    .v1 = api,
                                    .config = config };
    http_params_parse(a, query, &local.call.params);

    sem_init(&local.finished, 0, 0);
    api_v1_handle(&local.call, path);

    /* Retry if a signal interrupts the wait. */
    while (sem_wait(&local.finished) != 0)
        continue;

    bool ok = read_body(&local.res, &body, err) &&
              metadata_api_data(a, arena_str(a, buf_view(&body)), local.res.status, data, err);
    buf_deinit(&body);
    buf_deinit(&local.res.body);
    return ok;
}
