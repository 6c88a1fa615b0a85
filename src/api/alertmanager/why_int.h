/* Explains a missing alert from the state of the local alerting rules, for GET
 * /api/v2/tocsin/why. */
#ifndef TOCSIN_API_ALERTMANAGER_WHY_INT_H
#define TOCSIN_API_ALERTMANAGER_WHY_INT_H

#include "api/alertmanager/listing_int.h"

struct why_rule {
    /* The labels after alert relabeling. If no rule applies, these are the labels from the filter.
     */
    struct labels labels;

    /* The rule's state, such as "has matched since ...". Empty if no rule could produce the alert.
     */
    struct str description;
    bool is_active; /* True if the labels belong to a pending or firing alert of the rule. */
};

/* Among the rules with the filter's alertname, finds the one that is closest to producing a
 * matching alert. If the metrics process has responded (call->fetched), that is its result.
 * The result is allocated in the request's arena. */
struct why_rule why_rule_find(const struct api_call *call, struct listing *listing);

#endif
