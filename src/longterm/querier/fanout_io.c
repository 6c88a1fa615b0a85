/* Runs the calls in rounds. Each round sends the calls that have no final result to an address
 * that has not failed yet. Every repetition excludes one more address, so the number of rounds
 * is bounded by the size of the largest group. */
#include "longterm/querier/fanout_io.h"

#include "base/mem.h"
#include "resource/query_context.h"

struct fanout_failure {
    struct fanout_failure *next;
    struct str target, authority;
    struct err err;
};

static const struct fanout_failure *find_failure(const struct fanout *fanout,
                                                 const struct grpc_request *call)
{
    const struct fanout_failure *failure = fanout->failures;
    while (failure &&
           !(str_eq(failure->target, call->target) && str_eq(failure->authority, call->authority)))
        failure = failure->next;
    return failure;
}

static void add_failure(struct fanout *fanout, const struct grpc_request *call)
{
    struct fanout_failure *failure = ARENA_NEW(fanout->arena, struct fanout_failure);
    *failure = (struct fanout_failure){ .next = fanout->failures,
                                        .target = arena_str(fanout->arena, call->target),
                                        .authority = arena_str(fanout->arena, call->authority),
                                        .err = call->err };
    fanout->failures = failure;
}

/* Directs the call to the next address of the endpoint that has not failed. If there is none,
 * sets the error of the call and returns false. */
static bool choose_target(const struct fanout *fanout, const struct endpoint *endpoint,
                          size_t rotation, struct grpc_request *call)
{
    call->authority = endpoint->authority;
    call->tls = endpoint->tls;
    /* An unhealthy endpoint may have no addresses. Its call fails with the error of the probe. */
    err_set(&call->err, ERR_UNAVAILABLE, "%.*s", STR_ARG(endpoint->error));

    for (size_t i = 0; i < endpoint->targets.n; i++) {
        call->target = endpoint->targets.v[(rotation + i) % endpoint->targets.n];
        const struct fanout_failure *failure = find_failure(fanout, call);
        call->err = failure ? failure->err : (struct err){ 0 };
        if (!failure)
            return true;
    }
    return false;
}

void fanout_free_response(struct grpc_request *call)
{
    if (call->charge)
        query_charge_remove(call->charge, call->messages.n);
    buf_deinit(&call->messages);
}

bool fanout_call(struct fanout *fanout, const struct endpoint *const *to,
                 struct grpc_request *calls, size_t n, struct err *err)
{
    const size_t rotation = endpoints_next_rotation(fanout->endpoints);
    struct grpc_request *round = mem_alloc_array(n, sizeof *round);
    size_t *pending = mem_alloc_array(n, sizeof *pending); /* Indexes into `calls`. */
    size_t count = 0;
    bool completed = true;

    for (size_t i = 0; i < n; i++)
        if (choose_target(fanout, to[i], rotation, &calls[i]))
            pending[count++] = i;

    while (completed && count) {
        /* The next member sends the whole response again, so an incomplete one is discarded. */
        for (size_t k = 0; k < count; k++) {
            fanout_free_response(&calls[pending[k]]);
            calls[pending[k]].charge = &fanout->charge;
            round[k] = calls[pending[k]];
        }
        completed = grpc_request_all(fanout->client, round, count, /*stop=*/NULL);

        const size_t sent = count;
        count = 0;
        for (size_t k = 0; k < sent; k++) {
            const size_t i = pending[k];
            calls[i] = round[k];
            if (calls[i].ok || calls[i].err.code != ERR_UNAVAILABLE)
                continue;
            add_failure(fanout, &calls[i]);
            if (choose_target(fanout, to[i], rotation, &calls[i]))
                pending[count++] = i;
        }
    }

    mem_free(pending);
    mem_free(round);
    if (completed)
        return query_account_check(err);
    query_context_interrupted(err);
    return err_wrap(err, "while waiting for the stores");
}
