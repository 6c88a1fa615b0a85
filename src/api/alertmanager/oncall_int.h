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

#endif
