/* Applies the `silence_policy` of the web configuration to a silence that a client posts. The
 * policy does not apply to acknowledgements, to expiring a silence, or to silences that arrive from
 * peers. */
#ifndef TOCSIN_API_ALERTMANAGER_SILENCE_POLICY_H
#define TOCSIN_API_ALERTMANAGER_SILENCE_POLICY_H

#include "io/http/access.h"
#include "silence/silence.h"

/* A client computes the end of a silence with its own clock, so a silence of exactly the maximum
 * duration may appear longer. This much excess is accepted. */
#define SILENCE_POLICY_SKEW_MS 10000

/* Returns true if the policy permits the silence. Its duration counts from its start or from now,
 * whichever is later. Fails with ERR_INVALID and a message for the client. May be called on any
 * thread. */
MUST_CHECK bool silence_policy_check(const struct silence_policy *policy,
                                     const struct silence_spec *spec, struct wire_time now,
                                     struct err *err);

#endif
