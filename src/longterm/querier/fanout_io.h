/* Sends one call to each of several endpoints concurrently, on behalf of one request to the
 * querier.
 *
 * The members of a group receive the calls in turn. If a member is unavailable, the call is
 * repeated on the next one. An address that was unavailable is not called again for the same
 * request, so a query with many selectors waits for a suspended store only once.
 *
 * A struct fanout belongs to the thread of its request. */
#ifndef TOCSIN_LONGTERM_QUERIER_FANOUT_IO_H
#define TOCSIN_LONGTERM_QUERIER_FANOUT_IO_H

#include "longterm/querier/endpoints_io.h"
#include "resource/query_account.h"

struct fanout_failure;

/* The caller sets the first three fields and the arena of the charge, and zeroes the rest. */
struct fanout {
    struct endpoints *endpoints;
    struct grpc_client *client;
    struct arena *arena;
    struct query_charge charge;      /* For the responses. */
    struct fanout_failure *failures; /* The addresses that were unavailable. */
};

/* Sends calls[i] to *to[i] for each i < n, and waits for the results. The caller sets the
 * method, the message and the limits of each call, and calls fanout_free_response() for it in
 * every case. A call that fails reports that in its own result. The function itself fails only if
 * the request was interrupted (resource/query_context.h), or the responses do not fit into its
 * memory. */
MUST_CHECK bool fanout_call(struct fanout *fanout, const struct endpoint *const *to,
                            struct grpc_request *calls, size_t n, struct err *err);

/* Frees the messages of a call, and removes their charge. */
void fanout_free_response(struct grpc_request *call);

#endif
