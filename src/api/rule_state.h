/* What the alerting rules know about an alert that is missing, for GET /api/v2/tocsin/why. The main
 * process requests it from the metrics process, with the parameters of that endpoint. */
#ifndef TOCSIN_API_RULE_STATE_H
#define TOCSIN_API_RULE_STATE_H

#define API_RULE_STATE_PATH "/tocsin-internal/rule-state"

/* The fields of the response, which is a protobuf message. It describes the rule with the filter's
 * alertname that is closest to producing a matching alert. */
enum rule_state_field {
    RULE_STATE_LABEL = 1,   /* After alert relabeling, or else those of the filter. */
    RULE_STATE_DESCRIPTION, /* Such as "has matched since ...". Empty if no rule applies. */
    RULE_STATE_IS_ACTIVE,   /* The labels belong to a pending or firing alert of the rule. */
    RULE_STATE_FIELDS
};

#endif
