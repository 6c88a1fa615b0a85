/* The request, the notification and the response of POST /api/v2/tocsin/receivers/test. tocsinctl
 * also uses them to test a receiver without a server. */
#ifndef TOCSIN_API_ALERTMANAGER_TEST_NOTIFICATION_H
#define TOCSIN_API_ALERTMANAGER_TEST_NOTIFICATION_H

#include "base/arena.h"
#include "base/err.h"
#include "dispatch/dispatch.h"
#include "model/labels.h"
#include "notify/test_report.h"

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

/* One integration of the tested receiver, or of its member on duty. */
struct test_part {
    const struct notify_receiver *receiver;
    const struct notify_integration *integration;
    struct test_report report;
};

struct test_plan {
    struct str member; /* Empty if the receiver has no rotation. */
    struct test_part *parts;
    size_t parts_count;
    bool is_restricted; /* The client may see only whether each part has succeeded. */
};

/* Returns a plan with the integrations of a receiver and of `member`, which may be empty. The parts
 * are in the arena, and point into `receivers`. The caller prepares their reports. */
struct test_plan test_plan_make(struct arena *arena, const struct notify_receivers *receivers,
                                struct str receiver, struct str member);

/* Returns a notification for `receiver` with the request's alert, grouped as a route to the
 * request's receiver would. It copies its inputs, and the caller releases it. It may be called on
 * any thread. */
struct notification *test_request_notification(const struct test_request *request,
                                               struct str receiver, const struct route_tree *routes,
                                               struct str external_url, struct wire_time now);

/* Writes the response from the finished reports. It may be called on any thread. */
void test_response_write(struct json_writer *writer, const struct test_plan *plan);

/* Returns whether the server sends test notifications, instead of only rendering them. */
struct api_call;
bool test_sending_is_enabled(const struct api_call *call);

#endif
