/* Detects that a request would undo a change that its client has not seen, and names the cause.
 *
 * A change of the matchers replaces a silence: it expires, and another one begins. The expired
 * record keeps the ID of its successor, so that a client can tell this from an end.
 *
 * The functions are pure, and may be called on any thread. */
#ifndef TOCSIN_SILENCE_CONFLICT_H
#define TOCSIN_SILENCE_CONFLICT_H

#include "silence/silence.h"

/* Returns the ID of the silence that has replaced this one, or an empty string. The result belongs
 * to the silence. */
struct str silence_replaced_by(const struct silence *silence);

/* Fails with ERR_CONFLICT if the silence has expired or been replaced. */
[[nodiscard]] bool silence_check_unexpired(const struct silence *silence, struct wire_time now,
                                           struct err *err);

/* Fails with ERR_CONFLICT unless prev is the version that the client has seen, or already is what
 * the request asks for. */
[[nodiscard]] bool silence_check_unchanged(const struct silence *prev,
                                           const struct silence_spec *spec, struct wire_time now,
                                           struct err *err);

/* Returns a borrowed silence, or NULL. */
typedef const struct silence *silence_lookup_fn(const void *arg, struct str id);

/* Returns what the latest attempt of a request with this silence_spec.new_id has stored, or NULL.
 * An attempt with other matchers replaces the one before it, so their IDs form a sequence that
 * begins with new_id. Sets unused_id to the next one, unless new_id is empty. */
const struct silence *silence_find_attempt(struct str new_id, silence_lookup_fn *lookup,
                                           const void *arg, char unused_id[SILENCE_ID_TEXT]);

/* Fails with ERR_CONFLICT if the result of silence_find_attempt() has expired, has been replaced,
 * or has another author by now. */
[[nodiscard]] bool silence_check_attempt(const struct silence *earlier, struct str author,
                                         struct wire_time now, struct err *err);

#endif
