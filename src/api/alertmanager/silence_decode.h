/* Decodes and validates the body of POST /api/v2/silences, with the same error texts as
 * Alertmanager (postSilencesHandler in api/v2/api.go). The functions may be called on any thread.
 */
#ifndef TOCSIN_API_ALERTMANAGER_SILENCE_DECODE_H
#define TOCSIN_API_ALERTMANAGER_SILENCE_DECODE_H

#include "api/error.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "silence/silence.h"

#include <stdbool.h>

/* Decodes body and checks the schema: JSON syntax, required members and formats. *spec borrows from
 * the body and the arena. On failure, sets *rejection. */
MUST_CHECK bool silence_decode(struct arena *arena, struct str body, struct silence_spec *spec,
                               struct api_rejection *rejection);

/* Checks that the silence starts before it ends and does not end in the past. Fails with
 * ERR_INVALID. */
MUST_CHECK bool silence_check_times(const struct silence_spec *spec, struct wire_time now,
                                    struct err *err);

#endif
