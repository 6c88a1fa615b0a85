/* The request body of POST /api/v2/tocsin/acks. The handler is declared in api.h. */
#ifndef TOCSIN_API_ALERTMANAGER_ACKS_H
#define TOCSIN_API_ALERTMANAGER_ACKS_H

#include "base/arena.h"
#include "base/err.h"
#include "model/labels.h"

struct ack_request {
    fingerprint *alerts; /* in ascending order */
    size_t alerts_count;
    struct str id;       /* of the acknowledgement to change; empty for a new one */
    int64_t duration_ms; /* 0 if it is not given */
    struct str created_by, comment;
    bool has_comment;
};

/* Parses a JSON object with the members fingerprints, id, duration, createdBy and comment. Only one
 * of the first two is required here, and fingerprints must have 1 to ACK_ALERTS_MAX elements. The
 * result borrows from body and arena. On failure, err names the invalid member. May be called on
 * any thread. */
MUST_CHECK bool ack_request_parse(struct arena *arena, struct str body, struct ack_request *request,
                                  struct err *err);

/* Reads a JSON array of fingerprints, and appends them to the *count in `alerts`, up to `max` in
 * all. On failure, the reader has the error. */
struct json_reader;
bool ack_read_fingerprints(struct json_reader *reader, fingerprint *alerts, size_t *count,
                           size_t max);

#endif
