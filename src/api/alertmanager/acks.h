/* The request body of POST /api/v2/tocsin/acks. The handler is declared in api.h. */
#ifndef TOCSIN_API_ALERTMANAGER_ACKS_H
#define TOCSIN_API_ALERTMANAGER_ACKS_H

#include "base/arena.h"
#include "base/err.h"
#include "model/labels.h"

struct ack_request {
    fingerprint *alerts; /* in ascending order */
    size_t alerts_count;
    struct str created_by, comment;
};

/* Parses a JSON object with the members fingerprints, createdBy and comment. Only fingerprints is
 * required here; it must have 1 to ACK_ALERTS_MAX elements. The result borrows from body and
 * arena. On failure, err names the invalid member. May be called on any thread. */
MUST_CHECK bool ack_request_parse(struct arena *arena, struct str body, struct ack_request *request,
                                  struct err *err);

#endif
