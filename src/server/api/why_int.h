/* What the rules of this process add to the account of an alert that the alert half does not have. */
#ifndef TOCSIN_SERVER_API_WHY_INT_H
#define TOCSIN_SERVER_API_WHY_INT_H

#include "server/api/listing_int.h"

struct why_rule {
    struct labels
        labels; /* as they would come to the alert half; without a rule, those that the filter spells */
    struct str
        words; /* "holds since ...", "fails: ..."; empty: no rule of that name makes such an alert */
    bool holds; /* the labels are those of an alert that the rule has */
};

/* Of the rules that have the filter's alertname, the one that comes nearest to an alert that matches. In the request's arena. */
struct why_rule why_rule_find(const struct api_call *c, struct listing *l);

#endif
