/* The request body of POST /api/v2/tocsin/oncall/overrides, and the scope of a rotation. The
 * handlers are declared in v2.h. */
#ifndef TOCSIN_API_ALERTMANAGER_ONCALL_H
#define TOCSIN_API_ALERTMANAGER_ONCALL_H

#include "base/arena.h"
#include "base/err.h"

/* A member that is absent is empty. The times are texts, because they depend on the rotation. */
struct override_request {
    struct str id; /* The override to change. */
    struct str receiver, member;
    struct str starts_at, ends_at;
    struct str created_by, comment;
    bool has_comment;
};

/* Parses a JSON object. The result borrows from body and arena. On failure, err names the invalid
 * member. May be called on any thread. */
[[nodiscard]] bool override_request_parse(struct arena *arena, struct str body,
                                          struct override_request *request, struct err *err);

/* Returns true if the client has no scope, or one that includes the labels of the receiver, which
 * may be NULL. */
struct api_call;
struct config_receiver;
bool oncall_is_in_scope(const struct api_call *call, const struct config_receiver *receiver);

#endif
