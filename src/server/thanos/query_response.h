/* What a querier answers to an instant query, as the rules want it.
 * Thread: any; pure. */
#ifndef TOCSIN_SERVER_THANOS_QUERY_RESPONSE_H
#define TOCSIN_SERVER_THANOS_QUERY_RESPONSE_H

#include "rules/rules.h"

/* The body of an answer of /api/v1/query, whatever its status, into the arena. Histograms are left out: the API does not say all of them.
 * ERR_INVALID: it is none, or says an error. */
MUST_CHECK bool query_answer_read(struct arena *a, struct str body, struct rule_elements *out,
                                  struct str_list *warnings, struct err *err);

#endif
