/* What the endpoints that show rotations and those that change them share. The functions run on the
 * thread of the call. */
#ifndef TOCSIN_API_ALERTMANAGER_ONCALL_INT_H
#define TOCSIN_API_ALERTMANAGER_ONCALL_INT_H

#include "api/alertmanager/oncall.h"
#include "api/alertmanager/v2.h"
#include "silence/override.h"

/* Returns a receiver of the call's configuration, or NULL. */
const struct config_receiver *oncall_find_receiver(const struct api_call *call, struct str name);

/* Formats a time with the offset that the rotation's location has then, in the call's arena. */
struct str oncall_local_time(const struct api_call *call, const struct rotation *rotation,
                             wall_ms time);

/* Parses the field `key` of a request. Leaves *time unchanged if the text is empty. */
[[nodiscard]] bool oncall_parse_time(const struct rotation *rotation, const char *key,
                                     struct str text, wall_ms *time, struct err *err);

/* The overrides of a view, including those that have ended. */
struct oncall_overrides {
    struct silence_view *view;
    struct override_list list; /* By start, in the call's arena. */
    struct map silences;       /* From the ID of each override to its silence. */
};

/* Takes over the view, which oncall_overrides_close() releases. */
struct oncall_overrides oncall_overrides_open(const struct api_call *call,
                                              struct silence_view *view);
void oncall_overrides_close(struct oncall_overrides *overrides);

/* Writes a shift as an object. */
void oncall_write_shift(const struct api_call *call, struct json_writer *writer,
                        const struct rotation *rotation, struct shift shift);

/* Writes the members of the JSON object for an override that is stored as `silence`. */
void oncall_write_record(const struct api_call *call, struct json_writer *writer,
                         const struct rotation *rotation, const struct silence *silence);

/* Writes the members that say what becomes of one of the roster's overrides from `time` on: whether
 * it is ignored or replaced, or doubles a duty. `linked` is from config_linked_rotations(). */
void oncall_write_effect(const struct api_call *call, struct json_writer *writer,
                         const struct roster *roster, const struct rotation_override *override,
                         struct str_list linked, wall_ms time);

/* A request to create or change an override, and what it would store. */
struct override_plan {
    struct override_request request;
    const struct config_receiver *receiver;
    struct silence_spec spec;
    bool is_edit; /* The request changes `edited`, which is named or is its earlier attempt. */
    struct rotation_override edited;
};

/* Finds the rotation and the member of plan->request, and fills in the parts of plan->spec that
 * depend on no stored override. Otherwise responds with an error. */
[[nodiscard]] bool override_plan_begin(struct api_call *call, struct override_plan *plan);

/* Completes the plan. `edited` borrows from the overrides, and `spec` does not. Fails with
 * ERR_INVALID, ERR_NOT_FOUND or ERR_CONFLICT. */
[[nodiscard]] bool override_plan_finish(const struct api_call *call,
                                        const struct oncall_overrides *overrides,
                                        struct override_plan *plan, struct err *err);

/* Responds with the error of override_plan_finish(). */
void override_plan_respond_failure(struct api_call *call, const struct err *err);

#endif
