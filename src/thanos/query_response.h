/* Parses a querier's HTTP response to an instant query for the rule engine. The function does no
 * I/O and may be called on any thread. */
#ifndef TOCSIN_THANOS_QUERY_RESPONSE_H
#define TOCSIN_THANOS_QUERY_RESPONSE_H

#include "rules/rules.h"

/* Parses the body of a /api/v1/query response, whatever its status, into the arena. Histograms are
 * omitted, because the JSON does not describe them completely. Fails with ERR_INVALID if the body
 * is malformed or reports an error. */
MUST_CHECK bool query_response_read(struct arena *a, struct str body, struct rule_elements *out,
                                    struct str_list *warnings, struct err *err);

#endif
