/* The request body of POST /api/v2/tocsin/receivers/test. */
#ifndef TOCSIN_API_ALERTMANAGER_TEST_NOTIFICATION_H
#define TOCSIN_API_ALERTMANAGER_TEST_NOTIFICATION_H

#include "base/arena.h"
#include "base/err.h"
#include "model/labels.h"

#define TEST_REQUEST_BYTES_MAX (64 * 1024)

struct test_request {
    struct str receiver;
    struct labels labels, annotations; /* Normalized, and completed with the defaults. */
    bool resolved, send;
};

/* Parses a JSON body. The result points into the body and the arena. Fails with ERR_INVALID and the
 * name of the member, or with ERR_LIMIT. It may be called on any thread. */
MUST_CHECK bool test_request_parse(struct arena *arena, struct str body,
                                   struct test_request *request, struct err *err);

#endif
