/* The body of POST /api/v2/silences: bytes to what the store takes, refused in upstream's words.
 * Thread: any. Upstream: api/v2/api.go postSilencesHandler. */
#ifndef TOCSIN_SERVER_API_SILENCE_DECODE_H
#define TOCSIN_SERVER_API_SILENCE_DECODE_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "server/api/error.h"
#include "silence/silence.h"

#include <stdbool.h>

/* The framework's half: JSON, required members, formats. *spec borrows from the body and the arena. */
MUST_CHECK bool silence_in_parse(struct arena *a, struct str body, struct silence_spec *spec,
                                 struct api_refusal *refusal);
/* The handler's checks before the store is asked: "Failed to create silence: ...". */
MUST_CHECK bool silence_in_check(const struct silence_spec *spec, struct wire_time now,
                                 struct err *err);

#endif
